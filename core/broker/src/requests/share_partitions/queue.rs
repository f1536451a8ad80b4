//! The fetches of one share group that wait for one partition, and the reads that serve them.
//!
//! Fetches are served in the order of their arrival. Records are acquired only after they have been read, so a fetch
//! that gets nothing proposes nothing, and an idle partition stays quiescent.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use tidelog_protocol::security::ResourceType;

use super::buffer::{Buffer, Choice, Demand};
use super::request::{Acquisition, FetchLimits, PendingRequests, Phase, Request};
use super::writer::{Owner, Writer, new_waiter};
use crate::controller::group_configs::GroupConfig;
use crate::disk::DiskError;
use crate::id::{Offset, RaftGroupId};
use crate::kafka::ErrorCode;
use crate::log::{Fetched, Read, ReadError, ReadId};
use crate::mutants::Mutant;
use crate::partition::share::{Lock, OffsetRange, OperationKind};
use crate::requests::Miss;
use crate::requests::pending::{Key, Wait};
use crate::requests::view::PartitionView;
use crate::requests::{Action, Cx, Kind, Outcome, Waiter, authorize, fetch, throttle};
use crate::time::{Duration, Instant};
use crate::work_limits::WorkLimit;

/// How long a buffer is kept after its last use.
const BUFFER_LIFETIME: Duration = Duration::from_secs(1);

#[derive(Debug)]
struct PendingRead {
    waiter: Waiter,
    /// `None` until the immediate outcome has arrived, which it does in the same step.
    disk: Option<ReadId>,
    offsets: OffsetRange,
    bytes: u64,
    is_committed: bool,
}

/// The outcome of a fetch's turn in a queue.
enum Offer {
    /// The fetch leaves the queue.
    Done,
    /// The fetch keeps waiting, and the next one has its turn.
    Declined,
    /// Offsets without records were archived, and more may follow.
    Archived,
    NeedsRead,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The waiting requests, each with the position of this partition in it.
    waiters: BTreeMap<Key, usize>,
    /// The requests that continue with their next partition once this one has nothing more to offer.
    visitors: Vec<(Key, usize)>,
    read: Option<PendingRead>,
    buffer: Option<Buffer>,
    /// Whether the buffer has just been read.
    is_fresh: bool,
    /// Whether the last read waits for the object store, until the timer repeats it.
    is_loading: bool,
    /// When the buffer is dropped, or when a read that returned nothing is repeated.
    timer: Option<Instant>,
}

/// Returns the error if the client has lost the right to read the partition since its request arrived.
pub(super) fn recheck_access(cx: &mut Cx<'_>, request: &Request, slot: usize) -> Result<(), ErrorCode> {
    if !cx.config.settings.security.authorizer || cx.planted(Mutant::ShareSessionUnauthorized) {
        return Ok(());
    }
    let view = cx.view;
    let topic =
        view.image().and_then(|image| image.topic(request.parts[slot].id.0)).ok_or(ErrorCode::UnknownTopicId)?;
    // Clients do not expect the group's error for a partition. Their next request gets it.
    let group = authorize::check_read(cx, &request.caller, (ResourceType::Group, &request.group));
    group.map_err(|_| ErrorCode::None)?;
    authorize::check_read(cx, &request.caller, (ResourceType::Topic, &topic.name))
}

impl Queue {
    pub(super) fn visit(&mut self, key: Key, slot: usize) {
        self.waiters.insert(key, slot);
        self.visitors.push((key, slot));
    }

    pub(super) fn leave(&mut self, key: Key) {
        self.waiters.remove(&key);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.waiters.is_empty() && self.visitors.is_empty() && self.read.is_none() && self.timer.is_none()
    }

    /// Returns whether the outcome of a read is about to arrive in this step.
    pub(super) fn awaits_outcome(&self) -> bool {
        self.read.as_ref().is_some_and(|read| read.disk.is_none())
    }

    pub(super) fn is_reading_for(&self, waiter: Waiter) -> bool {
        self.read.as_ref().is_some_and(|read| read.waiter == waiter)
    }

    /// Returns the memory that the buffer takes or will take.
    pub(super) fn bytes(&self) -> u64 {
        self.buffer.as_ref().map_or(0, |buffer| buffer.bytes) + self.read.as_ref().map_or(0, |read| read.bytes)
    }

    pub(super) fn next_timer(&self) -> Option<Instant> {
        self.timer
    }

    pub(super) fn run_timer(&mut self, now: Instant) {
        if self.timer.take_if(|at| *at <= now).is_some() {
            self.buffer = None;
            self.is_loading = false;
        }
    }

    /// Fails all waiting fetches.
    pub(super) fn fail(&mut self, error: ErrorCode, requests: &mut PendingRequests) {
        self.visitors.clear();
        for (key, slot) in std::mem::take(&mut self.waiters) {
            requests.fail_fetch(key, slot, error);
        }
    }

    /// Handles an outcome of the pending read.
    pub(super) fn on_read(&mut self, cx: &Cx<'_>, outcome: Outcome, requests: &mut PendingRequests) {
        let Some(mut read) = self.read.take() else { return };
        self.is_loading = matches!(outcome, Outcome::Remote(Miss::Loading));
        let result = match outcome {
            Outcome::Read(Read::Pending(id), _) => {
                read.disk = Some(id);
                self.read = Some(read);
                return;
            }
            Outcome::Read(Read::Ready(batches), aborted) => Ok(Fetched { batches, aborted }),
            Outcome::ReadDone(_, result) => result,
            Outcome::Remote(Miss::Failed) => Err(ReadError::Disk(DiskError::Missing)),
            _ => Err(ReadError::OutOfRange),
        };
        match result {
            Ok(fetched) => self.buffer = Buffer::new(read.offsets, read.is_committed, fetched),
            // Retention has overtaken the read, or it waits for the object store. The timer repeats it.
            Err(ReadError::OutOfRange) => {}
            Err(error) => self.fail(fetch::read_error(&error), requests),
        }
        self.is_fresh = true;
        let lifetime = if self.buffer.is_some() { BUFFER_LIFETIME } else { cx.config.settings.tick };
        self.timer = Some(cx.now.mono + lifetime);
    }

    /// Acquires records for the waiting fetches, or starts the read that must come first.
    pub(super) fn serve(
        &mut self,
        cx: &mut Cx<'_>,
        (group, view): (&Arc<str>, &PartitionView),
        writer: &mut Writer,
        requests: &mut PendingRequests,
    ) {
        if self.read.is_some() {
            return;
        }
        let awaits_retry = self.buffer.is_none() && self.timer.is_some();
        if !self.waiters.is_empty() && !writer.is_blocked() && !awaits_retry {
            self.serve_waiters(cx, (group, view), writer, requests);
        }
        self.is_fresh = false;
        if self.is_loading {
            for key in self.waiters.keys() {
                requests.table.get_mut(*key).into_iter().for_each(|request| request.is_loading = true);
            }
        }
        if self.read.is_none() {
            self.visitors.drain(..).for_each(|(key, slot)| requests.visited(key, slot));
        }
    }

    fn serve_waiters(
        &mut self,
        cx: &mut Cx<'_>,
        (group, view): (&Arc<str>, &PartitionView),
        writer: &mut Writer,
        requests: &mut PendingRequests,
    ) {
        let config = cx.group_config(group);
        let below = if config.read_committed { view.last_stable } else { view.next_offset };
        let mut after = Bound::Unbounded;
        while let Some((&key, &slot)) = self.waiters.range((after, Bound::Unbounded)).next() {
            let Some(next) = writer.next_available(group, config.record_locks_max.into()).filter(|next| *next < below)
            else {
                return;
            };
            let readable = OffsetRange::new(next, below);
            match self.offer(cx, (key, slot), (readable, config), writer, requests) {
                Offer::Done => {
                    self.waiters.remove(&key);
                    requests.visited(key, slot);
                }
                Offer::Declined => after = Bound::Excluded(key),
                Offer::Archived => {}
                Offer::NeedsRead => {
                    let budget = requests.memory.budget(cx.config.settings.fetch_bytes);
                    let bytes = cx.config.settings.limits.cap(WorkLimit::ShareReadBytes, budget as usize) as u64;
                    return self.start_read(cx, writer.partition, (readable, config.read_committed), bytes);
                }
            }
        }
    }

    fn start_read(
        &mut self,
        cx: &mut Cx<'_>,
        partition: RaftGroupId,
        (offsets, is_committed): (OffsetRange, bool),
        bytes: u64,
    ) {
        let waiter = new_waiter(cx, Kind::ShareRead, partition);
        self.buffer = None;
        self.timer = None;
        self.read = Some(PendingRead { waiter, disk: None, offsets, bytes, is_committed });
        cx.actions.push(Action::Read {
            group: partition,
            waiter,
            from: offsets.start,
            below: offsets.end,
            max_bytes: bytes,
            at_least_one: true,
            committed: is_committed,
        });
    }

    /// Offers one fetch the available records, which lie in `readable`.
    fn offer(
        &mut self,
        cx: &mut Cx<'_>,
        (key, slot): (Key, usize),
        (readable, config): (OffsetRange, GroupConfig),
        writer: &mut Writer,
        requests: &mut PendingRequests,
    ) -> Offer {
        let budget = requests.memory.budget(cx.config.settings.fetch_bytes);
        let Some(request) = requests.table.get_mut(key) else { return Offer::Done };
        if request.phase == Phase::Ended
            || !request.parts[slot].is_fetched
            || requests.memory.is_backlogged(request.caller.conn)
        {
            return Offer::Done;
        }
        let Some(quota) = throttle::share_fetch_allowance(cx, &request.caller) else {
            request.phase = Phase::Ended;
            return Offer::Done;
        };
        if let Err(error) = recheck_access(cx, request, slot) {
            requests.fail_fetch(key, slot, error);
            return Offer::Done;
        }
        let is_usable = |it: &&Buffer| it.contains(readable.start) && it.is_committed == config.read_committed;
        let Some(buffer) = self.buffer.as_ref().filter(is_usable) else { return Offer::NeedsRead };
        let max_records = request.limits.max_records.saturating_sub(request.records);
        let has_log_grown = !buffer.is_partial && buffer.offsets.end < readable.end;
        if !has_min_bytes(request, slot, buffer, readable.start) {
            return if has_log_grown { Offer::NeedsRead } else { Offer::Declined };
        }
        if has_log_grown && !self.is_fresh && readable.below(buffer.offsets.end).len() < max_records {
            return Offer::NeedsRead;
        }
        let Some(records) = writer.records(&request.group) else { return Offer::Declined };
        let max_bytes = request.limits.max_bytes.min(quota).saturating_sub(request.bytes).min(budget);
        let demand = Demand {
            limits: FetchLimits { max_records, max_bytes, ..request.limits },
            is_first: request.records == 0,
            free_locks: writer.free_locks(records, config.record_locks_max.into()),
            capacity: writer.capacity(&request.group),
            delivery_limit: config.delivery_count_limit,
        };
        let choice = buffer.choose(records, demand);
        self.timer = Some(cx.now.mono + BUFFER_LIFETIME);
        requests.memory.bytes += choice.bytes;
        acquire(cx, (key, slot), request, choice, writer)
    }

    pub(super) fn waits(&self, partition: RaftGroupId, all: &mut Vec<Wait>) {
        if let Some(read) = &self.read {
            all.push(Wait::Disk(read.waiter, partition, read.disk.expect("a read's first outcome arrives at once")));
        }
        assert!(self.visitors.is_empty() || self.read.is_some(), "a visit waits only for a read");
        assert!(self.buffer.is_none() || self.timer.is_some(), "a buffer expires");
    }
}

/// Returns whether the fetch's partitions have enough records for its `min_bytes`. Until then it acquires nothing, so
/// that it keeps no records from other members.
fn has_min_bytes(request: &mut Request, slot: usize, buffer: &Buffer, next: Offset) -> bool {
    if request.limits.min_bytes <= 1 {
        return true;
    }
    let available = buffer.bytes_from(next);
    request.available_bytes -= std::mem::replace(&mut request.parts[slot].available_bytes, available);
    request.available_bytes += available;
    let is_enough = buffer.is_partial || request.available_bytes >= request.limits.min_bytes;
    if is_enough {
        request.drop_min_bytes();
    }
    is_enough
}

/// Queues the acquisition of the chosen records.
fn acquire(
    cx: &Cx<'_>,
    (key, slot): (Key, usize),
    request: &mut Request,
    choice: Choice,
    writer: &mut Writer,
) -> Offer {
    if choice.steps.is_empty() {
        return Offer::Done;
    }
    request.bytes += choice.bytes;
    let lock = writer.new_lock();
    let kind =
        OperationKind::Acquire { lock: Lock { id: lock, member: Arc::clone(&request.member) }, steps: choice.steps };
    let owner = if choice.records == 0 { Owner::Broker } else { Owner::Acquisition(key, slot) };
    if writer.submit(cx, &request.group, kind, owner).is_err() {
        return Offer::Done;
    }
    if choice.records == 0 {
        return Offer::Archived;
    }
    request.pending += 1;
    request.records += choice.records;
    request.parts[slot].is_fetched = false;
    request.parts[slot].acquisition =
        Some(Acquisition { term: writer.term(), lock, batches: choice.slices, deliveries: Vec::new() });
    let limits = request.limits;
    if choice.is_exclusive || request.records >= limits.max_records || request.bytes >= limits.max_bytes {
        request.phase = Phase::Ended;
    }
    Offer::Done
}
