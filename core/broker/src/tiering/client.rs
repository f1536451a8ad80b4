//! Issues commands to the object store, remembers their owners, and reports the failures.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Cx;
use super::health::{Operation, Operations};
use crate::effect::Effect;
use crate::event::Event;
use crate::id::OpId;
use crate::object_store::names::ObjectHash;
use crate::object_store::{StoreCommand, StoreError, StoreResult};
use crate::time::{Duration, Instant};

/// The shortest time between two warnings about failed requests.
const WARN_EVERY: Duration = Duration::from_secs(60);
/// The review intervals between two probes, and their number after a reader's last failure. They must end, because the
/// fault may lie in one object.
const PROBE_EVERY: u64 = 10;
const PROBES: u32 = 50;

/// Identifies a range of an object.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Key {
    pub(super) object: ObjectHash,
    pub(super) at: u64,
    pub(super) len: u64,
    /// The checksum of a block. A summary has none, and is verified by its hash.
    pub(super) crc: Option<u32>,
}

impl Key {
    pub(super) fn range(self) -> Range<u64> {
        self.at..self.at + self.len
    }
}

/// The component that receives the result of a command.
#[derive(Clone, Copy, Debug)]
pub(super) enum Owner {
    Marker,
    Counter,
    Cache(Key),
    /// Repeats a download that has failed. A broker that has given up its leaderships gets no other reads.
    Probe,
    /// Repeats a download whose object was missing or damaged.
    Check(Key),
    Task(u64),
}

/// The requests of this incarnation.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct StoreTraffic {
    pub(crate) puts: u64,
    pub(crate) gets: u64,
    pub(crate) lists: u64,
    pub(crate) deletes: u64,
    /// The requests that failed or returned damaged data.
    pub(crate) errors: u64,
    pub(crate) uploaded_bytes: u64,
    pub(crate) downloaded_bytes: u64,
    pub(crate) last_error: Option<(Instant, String)>,
}

/// A command in flight.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) owner: Owner,
    operation: Operation,
    /// The name or prefix that it concerns.
    pub(super) name: String,
    /// When it began, or when the host has last reported its progress.
    last_progress: Instant,
}

#[derive(Default, Debug)]
pub(super) struct Client {
    in_flight: BTreeMap<OpId, Pending>,
    last_op: u64,
    next_warning: Instant,
    /// A request for the last byte of the last download that has failed.
    probe: Option<StoreCommand>,
    probes_left: u32,
    next_probe: Instant,
    pub(super) operations: Operations,
    pub(super) traffic: StoreTraffic,
}

fn operation(owner: Owner, command: &StoreCommand) -> Operation {
    match (owner, command) {
        (Owner::Marker, StoreCommand::Get { .. }) => Operation::ReadMarker,
        (Owner::Counter, StoreCommand::Put { .. }) => Operation::StoreCount,
        (Owner::Counter, StoreCommand::List { .. }) => Operation::ListCounts,
        (Owner::Marker | Owner::Counter, _) => Operation::Other,
        (Owner::Cache(_) | Owner::Probe | Owner::Check(_), _) => Operation::Download,
        (Owner::Task(_), StoreCommand::Put { .. }) => Operation::Upload,
        (Owner::Task(_), StoreCommand::Get { .. }) => Operation::ReadSummary,
        (Owner::Task(_), StoreCommand::List { .. }) => Operation::List,
        (Owner::Task(_), StoreCommand::Delete { .. }) => Operation::Delete,
    }
}

impl Client {
    pub(super) fn begin(&mut self, owner: Owner, command: StoreCommand, cx: &mut Cx<'_>) {
        self.begin_as(operation(owner, &command), owner, command, cx);
    }

    /// Downloads a whole chunk, which should have `len` bytes.
    pub(super) fn reread(&mut self, owner: Owner, name: String, len: u64, cx: &mut Cx<'_>) {
        self.traffic.downloaded_bytes += len;
        self.begin_as(Operation::Reread, owner, StoreCommand::Get { name, range: None }, cx);
    }

    fn begin_as(&mut self, operation: Operation, owner: Owner, command: StoreCommand, cx: &mut Cx<'_>) {
        let (count, name) = match &command {
            StoreCommand::Put { name, bytes } => {
                self.traffic.uploaded_bytes += bytes.len() as u64;
                (&mut self.traffic.puts, name)
            }
            StoreCommand::Get { name, range } => {
                self.traffic.downloaded_bytes += range.as_ref().map_or(0, |range| range.end - range.start);
                (&mut self.traffic.gets, name)
            }
            StoreCommand::List { prefix, .. } => (&mut self.traffic.lists, prefix),
            StoreCommand::Delete { name } => (&mut self.traffic.deletes, name),
        };
        *count += 1;
        self.last_op += 1;
        let op = OpId(self.last_op);
        self.in_flight.insert(op, Pending { owner, operation, name: name.clone(), last_progress: cx.now });
        cx.out.push(Effect::Store { op, command });
    }

    pub(super) fn progressed(&mut self, op: OpId, now: Instant) {
        if let Some(pending) = self.in_flight.get_mut(&op) {
            pending.last_progress = now;
        }
    }

    /// Records whether the store has served a command. It has if it reports that the object is missing.
    pub(super) fn end(&mut self, op: OpId, result: &StoreResult, cx: &Cx<'_>) -> Pending {
        let pending = self.in_flight.remove(&op).expect("each store command completes exactly once");
        if matches!(result, Err(StoreError::Failed(_))) {
            self.operations.failed(pending.operation, cx.now, &cx.settings());
            if let Owner::Cache(key) = pending.owner {
                let end = key.range().end;
                self.probe = Some(StoreCommand::Get { name: pending.name.clone(), range: Some(end - 1..end) });
                self.probes_left = PROBES;
            }
            if pending.operation == Operation::Download {
                self.next_probe = cx.now + cx.settings().reviews(PROBE_EVERY);
            }
        } else {
            self.operations.succeeded(pending.operation, cx.now);
        }
        pending
    }

    /// Runs in each review interval. Finds the requests that hang, and starts a probe if one is due.
    pub(super) fn review(&mut self, cx: &mut Cx<'_>) {
        let settings = cx.settings();
        self.operations.forget_old_failures(cx.now, &settings);
        let mut hanging = None;
        for pending in self.in_flight.values() {
            if self.operations.check_pending(pending.operation, pending.last_progress, cx.now, &settings) {
                hanging = Some((pending.name.clone(), cx.now.since(pending.last_progress)));
            }
        }
        if let Some((name, wait)) = hanging {
            self.report(&name, &format!("no response for {} s", wait.as_millis() / 1_000), cx);
        }
        if cx.now >= self.next_probe
            && self.probes_left > 0
            && self.operations.failing().any(|operation| operation == Operation::Download)
            && self.in_flight.values().all(|pending| pending.operation != Operation::Download)
            && let Some(probe) = self.probe.clone()
        {
            self.probes_left -= 1;
            self.begin(Owner::Probe, probe, cx);
        }
    }

    pub(super) fn report_failure(&mut self, pending: &Pending, reason: &str, cx: &mut Cx<'_>) {
        self.traffic.errors += 1;
        self.report(&pending.name, reason, cx);
    }

    fn report(&mut self, name: &str, reason: &str, cx: &mut Cx<'_>) {
        self.traffic.last_error = Some((cx.now, format!("{reason} ({name})")));
        if cx.now >= self.next_warning {
            self.next_warning = cx.now + WARN_EVERY;
            cx.out.event(Event::Note(format!("a request to the object store for {name} failed: {reason}")));
        }
    }
}
