//! Issues commands to the object store, and remembers who waits for each.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::effect::{Effect, Effects};
use crate::event::Event;
use crate::id::OpId;
use crate::store::StoreCommand;
use crate::store::names::ObjectHash;
use crate::time::{Duration, Instant};

/// The shortest time between two warnings about failed requests.
const WARN_EVERY: Duration = Duration::from_secs(60);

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
    Cache(Key),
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

#[derive(Default, Debug)]
pub(super) struct Client {
    /// The owner of each command in flight, with the name or prefix that it concerns.
    in_flight: BTreeMap<OpId, (Owner, String)>,
    last_op: u64,
    next_warning: Instant,
    pub(super) traffic: StoreTraffic,
}

impl Client {
    pub(super) fn begin(&mut self, owner: Owner, command: StoreCommand, out: &mut Effects) {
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
        self.in_flight.insert(op, (owner, name.clone()));
        out.push(Effect::Store { op, command });
    }

    pub(super) fn end(&mut self, op: OpId) -> (Owner, String) {
        self.in_flight.remove(&op).expect("each store command completes exactly once")
    }

    pub(super) fn report_failure(&mut self, name: &str, reason: &str, now: Instant, out: &mut Effects) {
        self.traffic.errors += 1;
        self.traffic.last_error = Some((now, format!("{reason} ({name})")));
        if now >= self.next_warning {
            self.next_warning = now + WARN_EVERY;
            out.event(Event::Note(format!("a request to the object store for {name} failed: {reason}")));
        }
    }
}
