//! Proposes the operations on one partition's share state, and runs its lock timers.
//!
//! One entry is in flight at a time, and the operations that arrive meanwhile share the next. Each is first applied to
//! a *projection*: a copy of the state that includes all pending operations. An acquisition can therefore use the locks
//! that an acknowledgement in the same entry frees. No response depends on an operation that is only projected, except
//! the error for an invalid one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::metrics::SharePartitionMetrics;
use super::request::PendingRequests;
use crate::collections::CollectTree;
use crate::controller::dead_letters;
use crate::id::{Index, NodeId, Offset, RaftGroupId, Term};
use crate::kafka::ErrorCode;
use crate::partition::share::{
    Changes, LockId, OffsetRange, Operation, OperationKind, OperationResult, ShareRecords, ShareState,
};
use crate::peer_protocol::{ShareBody, ShareMessage};
use crate::requests::coordinator::batcher::ProposalBatcher;
use crate::requests::pending::Key;
use crate::requests::view::PartitionView;
use crate::requests::{Action, Cx, Kind, Waiter};
use crate::time::{Duration, Instant};
use crate::work_limits::WorkLimit;

/// Receives the result of an operation.
#[derive(Debug)]
pub(super) enum Owner {
    Broker,
    /// A request, and the position of the partition in it.
    Acknowledgement(Key, usize),
    Acquisition(Key, usize),
    /// The sender of this share state request.
    Coordinator(NodeId, Box<ShareMessage>),
}

impl Owner {
    /// Reports that the operation was lost or refused. A coordinator repeats its request by itself.
    fn fail(self, error: ErrorCode, requests: &mut PendingRequests) {
        match self {
            Self::Acknowledgement(key, slot) => requests.acknowledged(key, slot, Err(error)),
            Self::Acquisition(key, slot) => requests.acquired(key, slot, Err(error)),
            Self::Broker | Self::Coordinator(..) => {}
        }
    }
}

/// Returns a waiter for work on a partition, which no outcome of an earlier term matches.
pub(super) fn new_waiter(cx: &mut Cx<'_>, kind: Kind, partition: RaftGroupId) -> Waiter {
    Waiter { kind, key: Key(partition.0), slot: cx.ids.next_call_id().1 as u32 }
}

/// Sends the result of a coordinator's change.
pub(super) fn report_change(cx: &mut Cx<'_>, to: NodeId, request: &ShareMessage, result: Result<(), ErrorCode>) {
    if let ShareBody::Change { epoch, .. } = request.body {
        cx.actions.push(Action::Send { to, message: request.with(ShareBody::Changed { epoch, result }).into() });
    }
}

/// The operations of one term in which this broker leads a partition.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) partition: RaftGroupId,
    batcher: ProposalBatcher<Operation, Owner>,
    projected: ShareState,
    pub(super) log: OffsetRange,
    /// Earlier leaders created the locks below this one.
    first_lock: LockId,
    next_lock: LockId,
    /// The waiter of the entry in flight.
    pub(super) entry: Option<Waiter>,
    /// When to propose again after an entry was refused.
    blocked_until: Option<Instant>,
    /// When each lock expires. It may have finished in the meantime.
    timers: BTreeMap<LockId, Instant>,
    /// Not later than any of the timers.
    next_expiry: Option<Instant>,
}

impl Writer {
    /// Takes over the applied state. The timers of its locks start in full.
    pub(super) fn new(cx: &Cx<'_>, partition: RaftGroupId, view: &PartitionView) -> Self {
        let projected = cx.view.shares(partition).cloned().unwrap_or_default();
        let mut writer = Self {
            partition,
            batcher: ProposalBatcher::new(view.term),
            log: OffsetRange::new(view.log_start, view.next_offset),
            first_lock: projected.next_lock(),
            next_lock: projected.next_lock(),
            projected,
            entry: None,
            blocked_until: None,
            timers: BTreeMap::new(),
            next_expiry: None,
        };
        writer.start_missing_timers(cx);
        writer
    }

    pub(super) fn term(&self) -> Term {
        self.batcher.term
    }

    /// Follows the entries that the partition has applied for producers and for retention.
    pub(super) fn follow_log(&mut self, view: &PartitionView) {
        if view.log_start > self.log.start {
            self.projected.advance_log_start(view.log_start);
        }
        self.log = OffsetRange::new(view.log_start, view.next_offset);
    }

    /// Returns the group's records as they will be once all pending operations are applied.
    pub(super) fn records(&self, group: &str) -> Option<&ShareRecords> {
        self.projected.records(group)
    }

    pub(super) fn capacity(&self, group: &str) -> u64 {
        self.projected.capacity(group)
    }

    /// Returns how many more records the lock limit lets the group receive for the first time.
    ///
    /// Locks from earlier terms do not count. Most clients abandon their records when the leader changes, and those
    /// would otherwise stop the whole group until they expire.
    pub(super) fn free_locks(&self, records: &ShareRecords, limit: u64) -> u64 {
        let inherited = records.locks().filter(|(_, lock)| lock.id < self.first_lock);
        limit.saturating_sub(records.unfinished() - inherited.map(|(range, _)| range.len()).sum::<u64>())
    }

    /// Returns the first offset that a fetch of the group could acquire, if the log has it.
    pub(super) fn next_available(&self, group: &str, lock_limit: u64) -> Option<Offset> {
        let records = self.records(group)?;
        if let Some((released, _)) = records.ranges().find(|(_, state)| state.is_available()) {
            return Some(released.start);
        }
        let has_new = records.end() < self.log.end;
        (has_new && self.free_locks(records, lock_limit) > 0 && self.capacity(group) > 0).then(|| records.end())
    }

    pub(super) fn new_lock(&mut self) -> LockId {
        let lock = self.next_lock;
        self.next_lock = lock.next();
        lock
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.blocked_until.is_some()
    }

    /// Returns whether an operation for this share state request is pending.
    pub(super) fn is_pending(&self, message: &ShareMessage) -> bool {
        self.batcher.waiters().any(|owner| matches!(owner, Owner::Coordinator(_, pending) if **pending == *message))
    }

    /// Returns the index of a metadata image in which the group has a dead letter topic, unless a later one has none.
    pub(super) fn dead_letters(&self, cx: &Cx<'_>, group: &str) -> Option<Index> {
        let image = cx.view.image();
        let applied = image.map_or(Index(0), |image| image.applied());
        if image.is_some_and(|image| dead_letters::config(image, group).is_some()) {
            return Some(applied);
        }
        // An earlier leader may have had a newer image than this broker.
        self.records(group)?.dead_letters.filter(|known| applied < *known)
    }

    /// Queues an operation for the next entry. If it is invalid, returns the error and does not notify the owner.
    pub(super) fn submit(
        &mut self,
        cx: &Cx<'_>,
        group: &Arc<str>,
        kind: OperationKind,
        owner: Owner,
    ) -> Result<(), ErrorCode> {
        let delivery_limit = cx.group_config(group).delivery_count_limit;
        let dead_letters = self.dead_letters(cx, group);
        let operation = Operation { group: Arc::clone(group), delivery_limit, dead_letters, kind };
        let changes = self.projected.apply(&operation, self.log, cx.config.mutants)?;
        if changes.released > 0 || !frees_locks(&operation.kind) {
            self.batcher.enqueue(operation, owner);
        }
        Ok(())
    }

    /// Queues an operation that frees locks, if there are any, or that archives records.
    pub(super) fn free(&mut self, cx: &Cx<'_>, group: &Arc<str>, kind: OperationKind) {
        // It fails only if the group has no state, and thus no locks.
        _ = self.submit(cx, group, kind, Owner::Broker);
    }

    /// Proposes the queued operations, unless an entry is in flight.
    pub(super) fn propose(&mut self, cx: &mut Cx<'_>, view: &PartitionView, requests: &mut PendingRequests) {
        if self.is_blocked() {
            return;
        }
        let mut bytes = 0;
        let fits = |operation: &Operation| {
            bytes += operation.encoded_bytes_max();
            !cx.config.settings.limits.is_exceeded(WorkLimit::ShareEntryBytes, bytes)
        };
        let Some(operations) = self.batcher.take_batch(fits).map(|batch| Operation::encode(&batch)) else { return };
        if view.full || !cx.view.has_space_for(operations.len()) {
            return self.refuse(cx, ErrorCode::KafkaStorageError, requests);
        }
        let waiter = new_waiter(cx, Kind::ShareEntry, self.partition);
        self.entry = Some(waiter);
        cx.actions.push(Action::ProposeShareOperations { group: self.partition, waiter, operations });
    }

    /// Reports the results of the entry in flight to their owners.
    pub(super) fn applied(
        &mut self,
        cx: &mut Cx<'_>,
        results: Vec<OperationResult>,
        requests: &mut PendingRequests,
        metrics: &mut SharePartitionMetrics,
    ) {
        self.entry = None;
        let mut is_projection_wrong = false;
        for ((operation, owner), result) in self.batcher.on_applied().into_iter().zip(results) {
            is_projection_wrong |= result.changes.is_err();
            if let Ok(changes) = &result.changes {
                metrics.count(&operation.kind, changes);
                if let Some(lock) = operation.kind.renewal() {
                    self.start_timer(cx, &operation.group, lock);
                }
            }
            match owner {
                Owner::Broker => {}
                Owner::Acknowledgement(key, slot) => requests.acknowledged(key, slot, result.changes.map(drop)),
                Owner::Acquisition(key, slot) => {
                    let deliveries = result.changes.map(|Changes { deliveries, .. }| deliveries);
                    requests.acquired(key, slot, deliveries.map_err(|_| ErrorCode::NotLeaderOrFollower));
                }
                Owner::Coordinator(to, request) => report_change(cx, to, &request, result.changes.map(drop)),
            }
        }
        if is_projection_wrong {
            self.refuse(cx, ErrorCode::NotLeaderOrFollower, requests);
        }
    }

    /// Fails all pending operations, none of which may be in the log. The broker's own are kept for a later entry.
    pub(super) fn refuse(&mut self, cx: &Cx<'_>, error: ErrorCode, requests: &mut PendingRequests) {
        let mut pending = self.batcher.on_applied();
        self.batcher.take_batch(|_| true);
        pending.extend(self.batcher.on_applied());
        self.entry = None;
        self.projected = cx.view.shares(self.partition).cloned().unwrap_or_default();
        for (operation, owner) in pending {
            if frees_locks(&operation.kind) || matches!(operation.kind, OperationKind::Archive { .. }) {
                self.free(cx, &operation.group, operation.kind);
            } else {
                owner.fail(error, requests);
            }
        }
        // A lock may have lost its timer while the failed acknowledgement of its records was pending (KAFKA-19476).
        self.start_missing_timers(cx);
        self.blocked_until = Some(cx.now.mono + cx.config.settings.tick);
    }

    /// Fails all pending operations because the term has ended. They may still be applied.
    pub(super) fn resign(self, error: ErrorCode, requests: &mut PendingRequests) {
        self.batcher.into_waiters().for_each(|owner| owner.fail(error, requests));
    }

    /// Starts or restarts the timer of a lock.
    pub(super) fn start_timer(&mut self, cx: &Cx<'_>, group: &str, lock: LockId) {
        let expiry = cx.now.mono + cx.group_config(group).record_lock_duration;
        self.timers.insert(lock, expiry);
        self.next_expiry = Some(self.next_expiry.map_or(expiry, |next| next.min(expiry)));
        let stale = self.timers.len().saturating_sub(2 * self.projected.size());
        if cx.config.settings.limits.is_exceeded(WorkLimit::StaleLockTimers, stale) {
            self.drop_finished_timers();
        }
    }

    fn locks(&self) -> BTreeMap<LockId, Arc<str>> {
        let groups = self.projected.groups();
        groups.flat_map(|(group, records)| records.locks().map(|(_, lock)| (lock.id, Arc::clone(group)))).collect_map()
    }

    fn start_missing_timers(&mut self, cx: &Cx<'_>) {
        for (lock, group) in self.locks() {
            if !self.timers.contains_key(&lock) {
                self.start_timer(cx, &group, lock);
            }
        }
    }

    /// Returns the remaining locks, with their groups.
    fn drop_finished_timers(&mut self) -> BTreeMap<LockId, Arc<str>> {
        let locks = self.locks();
        self.timers.retain(|lock, _| locks.contains_key(lock));
        locks
    }

    /// Returns when [`Self::run_timers`] may have work.
    pub(super) fn next_timer(&self) -> Option<Instant> {
        self.next_expiry.into_iter().chain(self.blocked_until).min()
    }

    /// Expires the locks that are due. The expiry follows every acknowledgement that is already queued.
    pub(super) fn run_timers(&mut self, cx: &Cx<'_>) {
        let now = cx.now.mono;
        self.blocked_until.take_if(|until| *until <= now);
        if self.next_expiry.is_none_or(|next| next > now) {
            return;
        }
        let mut expired: BTreeMap<Arc<str>, BTreeSet<LockId>> = BTreeMap::new();
        for (lock, group) in self.drop_finished_timers() {
            if self.timers.get(&lock).is_some_and(|expiry| *expiry <= now) {
                self.timers.remove(&lock);
                expired.entry(group).or_default().insert(lock);
            }
        }
        self.next_expiry = self.timers.values().min().copied();
        for (group, locks) in expired {
            self.free(cx, &group, OperationKind::ExpireLocks { locks });
        }
    }

    /// Postpones all expiries, because acknowledgements went unread while the broker was paused.
    pub(super) fn paused(&mut self, gap: Duration) {
        self.timers.values_mut().for_each(|expiry| *expiry = *expiry + gap);
    }

    pub(super) fn check(&self) {
        if !self.is_blocked() {
            self.batcher.check();
        }
        assert_eq!(self.entry.is_some(), self.batcher.is_in_flight(), "an entry in flight has a waiter");
        let earliest = self.timers.values().min();
        assert!(earliest.is_none_or(|at| self.next_expiry.is_some_and(|next| next <= *at)), "no lock expires late");
    }
}

/// Returns whether the broker itself makes the operation, to free locks that no client will acknowledge.
fn frees_locks(kind: &OperationKind) -> bool {
    matches!(kind, OperationKind::Release { .. } | OperationKind::ExpireLocks { .. } | OperationKind::Withdraw { .. })
}
