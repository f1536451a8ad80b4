//! The coordinator's in-memory state for one partition of `__transaction_state`. It lasts for one term of its leader.
//!
//! The operations on a transactional id run in arrival order, one *round* at a time. A round runs the queued operations
//! on a [`Draft`], and then proposes the draft's write. If there is nothing to write, it runs a read barrier instead,
//! because a deposed coordinator must neither confirm nor refuse a client's request. The results are sent when the
//! round ends. Only a successful verification needs no barrier: the partition rejects a batch of an ended transaction.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::markers::PendingMarkers;
use super::validate_id;
use crate::collections::CollectTree;
use crate::controller::command::TopicKind;
use crate::coordinator::TransactionMetrics;
use crate::coordinator::transactions::draft::{Conditions, Draft, NewProducerId, Refusal};
use crate::coordinator::transactions::metadata::{Partitions, ProducerIdAndEpoch, State};
use crate::coordinator::transactions::table::{Transaction, Transactions};
use crate::coordinator::transactions::write::TxnWrite;
use crate::coverage;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{Index, NodeId, ProducerId, RaftGroupId, Term};
use crate::kafka::ErrorCode;
use crate::limits::{TRANSACTION_PARTITIONS_MAX, TRANSACTION_REQUESTS_MAX};
use crate::mutants::Mutant;
use crate::peer_protocol::{CallId, CoordinatorMessage};
use crate::requests::coordinator::partition_of;
use crate::requests::coordinator::stale_connections::NewestConnections;
use crate::requests::producer_ids::IdBlock;
use crate::requests::{Action, Cx, Key, Kind, Outcome, Waiter};
use crate::retention_settings;
use crate::time::{Duration, Instant, Timestamp};
use crate::work_limits::WorkLimit;

/// How long an operation may be queued before it fails with CONCURRENT_TRANSACTIONS. Waiting for the previous
/// transaction's markers is faster than a client's backoff (KAFKA-18654).
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);
/// The time that a new coordinator gives a transaction at least, so that its producer can find the coordinator.
const FAILOVER_GRACE_MS: i64 = 1_000;
const LIMIT_REACHED: &str = "rejected a transactional request: the coordinator has reached its limit on transactional \
                             ids, open transactions or memory. Reuse transactional ids, or lower \
                             transactional.id.expiration.ms.";

/// A request to read or change one transactional id. [`Draft`] has a method for each.
#[derive(Debug)]
pub(super) enum Operation {
    Init {
        current: Option<ProducerIdAndEpoch>,
        timeout_ms: i32,
    },
    Add {
        producer: ProducerIdAndEpoch,
        partitions: Partitions,
    },
    /// Adds the partition of `__consumer_offsets` that holds this group.
    AddOffsets {
        producer: ProducerIdAndEpoch,
        group: String,
    },
    Verify {
        producer: ProducerIdAndEpoch,
        partitions: Vec<RaftGroupId>,
    },
    End {
        producer: ProducerIdAndEpoch,
        commit: bool,
        bumps_epoch: bool,
    },
}

/// The recipient of an operation's result.
#[derive(Debug)]
pub(super) enum Recipient {
    /// A client request, and the position of the transactional id in it.
    Client(Key, usize),
    /// The partition leader that sent a verification. `message` names the producer and the partition.
    Leader { to: NodeId, call: CallId, message: CoordinatorMessage },
}

/// The result of a successful operation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Success {
    /// The producer id and epoch that the client must use from now on.
    pub(super) producer: ProducerIdAndEpoch,
    /// The sequence number of the current transaction.
    pub(super) sequence: Index,
}

/// The state that all shards of a broker share.
#[derive(Debug, Default)]
pub(super) struct Shared {
    pub(super) producer_ids: IdBlock,
    /// The partition and the transactional id of each round in flight.
    pub(super) rounds: BTreeMap<Key, (RaftGroupId, Arc<str>)>,
    last_round: u64,
    /// The results that the caller must send.
    pub(super) results: Vec<(Recipient, Result<Success, ErrorCode>)>,
    pub(super) counters: TransactionMetrics,
}

#[derive(Debug)]
struct Queued {
    operation: Operation,
    recipient: Recipient,
    until: Instant,
}

/// A write or a read barrier in flight, with the results that depend on it.
#[derive(Debug)]
struct Round {
    key: Key,
    results: Vec<(Recipient, Result<ProducerIdAndEpoch, ErrorCode>)>,
    /// When the results fail, because the round takes too long.
    until: Instant,
    /// What the write adds to the counters.
    counts: TransactionMetrics,
}

/// Work that the coordinator itself starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Task {
    /// Aborts the transaction with this sequence number, which has timed out.
    TimeOut(Index),
    /// Aborts it for an operator.
    Abort(Index),
    /// Deletes the id, unless it was written after this entry.
    Expire(Index),
}

/// A transactional id with an open transaction or with pending work.
#[derive(Debug, Default)]
struct Active {
    queue: VecDeque<Queued>,
    round: Option<Round>,
    task: Option<Task>,
    /// The ongoing transaction's sequence number, and its deadline on [`Shard::clock`].
    timeout: Option<(Index, Instant)>,
    markers: Option<PendingMarkers>,
}

/// The coordinator of one partition.
#[derive(Debug)]
pub(super) struct Shard {
    partition: RaftGroupId,
    term: Term,
    active: BTreeMap<Arc<str>, Active>,
    /// The active ids that the next poll must visit: those with any work other than a timeout.
    busy: BTreeSet<Arc<str>>,
    timeouts: BTreeSet<(Instant, Arc<str>)>,
    /// For how long the broker was paused during this term.
    paused: Duration,
    pub(super) connections: NewestConnections,
}

impl Operation {
    /// The producer that the request names, if it is not InitProducerId.
    pub(super) fn producer(&self) -> Option<ProducerIdAndEpoch> {
        match *self {
            Self::Init { .. } => None,
            Self::Add { producer, .. }
            | Self::AddOffsets { producer, .. }
            | Self::Verify { producer, .. }
            | Self::End { producer, .. } => Some(producer),
        }
    }

    fn run(
        &self,
        draft: &mut Draft<'_>,
        offsets_partition: impl Fn(&str) -> Option<Partitions>,
        new_id: NewProducerId<'_>,
    ) -> Result<ProducerIdAndEpoch, Refusal> {
        match *self {
            Self::Init { current, timeout_ms } => draft.init(current, timeout_ms, new_id),
            Self::Add { producer, ref partitions } => draft.add(producer, partitions).map(|()| producer),
            Self::AddOffsets { producer, ref group } => {
                draft.add(producer, &offsets_partition(group).ok_or(Refusal::Wait)?).map(|()| producer)
            }
            Self::Verify { producer, ref partitions } => {
                partitions.iter().try_for_each(|partition| draft.verify(producer, *partition)).map(|()| producer)
            }
            Self::End { producer, commit, bumps_epoch: true } => draft.end_and_bump(producer, commit, new_id),
            Self::End { producer, commit, bumps_epoch: false } => draft.end(producer, commit).map(|()| producer),
        }
    }
}

impl Recipient {
    fn is_client(&self) -> bool {
        matches!(self, Self::Client(..))
    }
}

impl Active {
    fn is_busy(&self) -> bool {
        !self.queue.is_empty() || self.round.is_some() || self.task.is_some() || self.markers.is_some()
    }

    /// Whether the queue has space for another operation. A transaction may need one verification per partition.
    fn has_space(&self, recipient: &Recipient) -> bool {
        let clients = || self.queue.iter().filter(|queued| queued.recipient.is_client()).count();
        self.queue.len() < 2 * TRANSACTION_PARTITIONS_MAX
            && (!recipient.is_client() || clients() < TRANSACTION_REQUESTS_MAX)
    }

    /// Fails the operations that have waited too long. The write of a round may still be applied.
    fn expire(&mut self, now: Instant, shared: &mut Shared, out: &mut Effects) {
        if let Some(round) = self.round.as_mut().filter(|round| round.until <= now) {
            if !round.results.is_empty() {
                out.event(Event::Sometimes(coverage::TXN_ROUND_TIMED_OUT));
            }
            shared.fail(round.results.drain(..).map(|(recipient, _)| recipient), ErrorCode::CoordinatorNotAvailable);
        }
        let expired = self.queue.iter().take_while(|queued| queued.until <= now).count();
        if expired > 0 {
            out.event(Event::Sometimes(coverage::TXN_QUEUE_TIMED_OUT));
        }
        shared.fail(self.queue.drain(..expired).map(|queued| queued.recipient), ErrorCode::ConcurrentTransactions);
    }
}

impl Shared {
    fn fail(&mut self, recipients: impl IntoIterator<Item = Recipient>, error: ErrorCode) {
        self.results.extend(recipients.into_iter().map(|recipient| (recipient, Err(error))));
    }

    fn release(
        &mut self,
        results: Vec<(Recipient, Result<ProducerIdAndEpoch, ErrorCode>)>,
        stored: Option<&Transaction>,
    ) {
        let sequence = stored.map_or(Index(0), |stored| stored.sequence);
        let success = |producer| Success { producer, sequence };
        self.results.extend(results.into_iter().map(|(recipient, result)| (recipient, result.map(success))));
    }
}

impl Shard {
    /// Creates the shard of a new leader. Its first poll resumes the open transactions.
    pub(super) fn new(cx: &Cx<'_>, partition: RaftGroupId, term: Term, table: &Transactions) -> Self {
        Self {
            partition,
            term,
            active: table.open().map(|id| (id.clone(), Active::default())).collect_map(),
            busy: table.open().cloned().collect_set(),
            timeouts: BTreeSet::new(),
            paused: Duration::ZERO,
            connections: NewestConnections::new(cx),
        }
    }

    pub(super) fn term(&self) -> Term {
        self.term
    }

    pub(super) fn paused(&mut self, gap: Duration) {
        self.paused.0 += gap.0;
    }

    /// The time for transaction timeouts. It stands still while the broker is paused.
    fn clock(&self, cx: &Cx<'_>) -> Instant {
        Instant(cx.now.mono.0.saturating_sub(self.paused.0))
    }

    /// The time for the start of a transaction. It never goes back, not even after a failover.
    fn wall(&self, cx: &Cx<'_>) -> Timestamp {
        cx.time.stamp.max(cx.view.group_time(self.partition))
    }

    /// Whether the prepared transaction of `id` is known to have its marker in a partition.
    pub(super) fn has_marker(&self, id: &str, partition: RaftGroupId) -> bool {
        self.active.get(id).and_then(|active| active.markers.as_ref()).is_some_and(|it| !it.contains(partition))
    }

    /// Fails all operations, because leadership is lost.
    pub(super) fn resign(self, shared: &mut Shared) {
        for Active { queue, round, .. } in self.active.into_values() {
            let in_flight = round.into_iter().flat_map(|round| round.results).map(|(recipient, _)| recipient);
            shared.fail(in_flight.chain(queue.into_iter().map(|queued| queued.recipient)), ErrorCode::NotCoordinator);
        }
    }

    /// Queues an operation on a transactional id.
    pub(super) fn submit(
        &mut self,
        cx: &mut Cx<'_>,
        shared: &mut Shared,
        id: &str,
        operation: Operation,
        recipient: Recipient,
    ) {
        if let Err(error) = validate_id(id) {
            return shared.fail([recipient], error);
        }
        let id: Arc<str> = self.active.get_key_value(id).map_or_else(|| id.into(), |(id, _)| id.clone());
        let active = self.active.entry(id.clone()).or_default();
        if !active.has_space(&recipient) {
            return shared.fail([recipient], ErrorCode::ConcurrentTransactions);
        }
        active.queue.push_back(Queued { operation, recipient, until: cx.now.mono + QUEUE_TIMEOUT });
        self.advance(cx, shared, &id);
    }

    /// Records that a partition has ended a transaction.
    pub(super) fn marker_applied(
        &mut self,
        cx: &mut Cx<'_>,
        shared: &mut Shared,
        producer: ProducerId,
        sequence: Index,
        partition: RaftGroupId,
    ) {
        let Some(id) = cx.view.transactions(self.partition).and_then(|table| table.open_of(producer)) else { return };
        let markers = self.active.get_mut(id).and_then(|active| active.markers.as_mut());
        let Some(markers) = markers else { return };
        if markers.sequence != sequence {
            return cx.out.event(Event::Sometimes(coverage::MARKER_RESPONSE_STALE));
        }
        markers.applied(partition);
        self.advance(cx, shared, id);
    }

    /// Aborts a transaction for an operator, if it is still ongoing.
    pub(super) fn abort(&mut self, cx: &mut Cx<'_>, shared: &mut Shared, producer: ProducerId, sequence: Index) {
        if let Some(id) = cx.view.transactions(self.partition).and_then(|table| table.open_of(producer)) {
            self.active.entry(id.clone()).or_default().task.get_or_insert(Task::Abort(sequence));
            self.advance(cx, shared, id);
        }
    }

    /// Runs the timers, and retries the work that was blocked or lost.
    pub(super) fn poll(&mut self, cx: &mut Cx<'_>, shared: &mut Shared) {
        let now = self.clock(cx);
        for (_, id) in self.timeouts.iter().take_while(|(at, _)| *at <= now) {
            let active = self.active.get_mut(id).expect("an id with a timeout is active");
            active.task = active.timeout.map(|(sequence, _)| Task::TimeOut(sequence));
            self.busy.insert(id.clone());
        }
        self.schedule_expiries(cx);
        for id in self.busy.clone() {
            let active = self.active.get_mut(&id).expect("a busy id is active");
            active.expire(cx.now.mono, shared, cx.out);
            if let Some(markers) = &mut active.markers {
                markers.poll(cx);
            }
            self.advance(cx, shared, &id);
        }
    }

    /// Marks a few ids that have been unused for `transactional.id.expiration.ms` for deletion.
    fn schedule_expiries(&mut self, cx: &Cx<'_>) {
        let (Some(now), Some(table)) = (cx.time.expiry, cx.view.transactions(self.partition)) else { return };
        let Some(image) = cx.view.image() else { return };
        let since = Timestamp(now.0.saturating_sub(retention_settings::id_expiration_ms(image, cx.config)));
        // No producer could use its id between a backup and the restore.
        if since < image.retention.resumed_at {
            return;
        }
        for id in cx.config.settings.limits.take(WorkLimit::ExpiriesPerPoll, table.idle_since(since)) {
            let task = table.get(id).map(|stored| Task::Expire(stored.version));
            self.active.entry(id.clone()).or_insert_with(|| Active { task, ..Active::default() });
            self.busy.insert(id.clone());
        }
    }

    /// Ends a round.
    pub(super) fn resume(&mut self, cx: &mut Cx<'_>, shared: &mut Shared, id: &Arc<str>, key: Key, outcome: &Outcome) {
        let round = self.active.get_mut(id).and_then(|active| active.round.take_if(|round| round.key == key));
        let Some(Round { results, counts, .. }) = round else { return };
        let error = match outcome {
            Outcome::TransactionApplied(Ok(())) | Outcome::Confirmed(true) => {
                shared.counters.commits += counts.commits;
                shared.counters.aborts += counts.aborts;
                shared.counters.timeouts += counts.timeouts;
                if counts.timeouts > 0 {
                    // Clients report only that they are fenced.
                    let reason = "it exceeded its producer's transaction.timeout.ms";
                    cx.out.event(Event::Note(format!("aborted the transaction of transactional id {id:?}: {reason}")));
                }
                shared.release(results, cx.view.transactions(self.partition).and_then(|table| table.get(id)));
                return self.advance(cx, shared, id);
            }
            Outcome::TransactionApplied(Err(ErrorCode::PolicyViolation)) => {
                cx.out.event(Event::Note(LIMIT_REACHED.to_owned()));
                ErrorCode::PolicyViolation
            }
            _ => {
                cx.out.event(Event::Sometimes(coverage::TXN_WRITE_LOST));
                ErrorCode::NotCoordinator
            }
        };
        // The id stays busy, so the next poll continues. An immediate retry would fail again during a leader transfer.
        shared.fail(results.into_iter().map(|(recipient, _)| recipient), error);
    }

    /// Starts the id's next round if it can, and drops the id from memory once it has nothing left to do.
    fn advance(&mut self, cx: &mut Cx<'_>, shared: &mut Shared, id: &Arc<str>) {
        let Some((id, mut active)) = self.active.remove_entry(id) else { return };
        if active.round.is_none() {
            let stored = cx.view.transactions(self.partition).and_then(|table| table.get(&id));
            self.update_timeout(cx, &id, &mut active, stored);
            match stored.filter(|stored| stored.metadata.state.is_prepared()) {
                // One write can complete a transaction, and begin and abort the next.
                Some(stored) if active.markers.as_ref().is_some_and(|it| it.sequence == stored.sequence) => {}
                Some(Transaction { metadata, sequence, partitions, .. }) => {
                    let (coordinator, partitions) = ((self.partition, self.term), partitions.keys().copied());
                    active.markers = Some(PendingMarkers::start(cx, coordinator, metadata, *sequence, partitions));
                }
                None => active.markers = None,
            }
            self.start_round(cx, shared, &id, &mut active, stored);
        }
        if active.is_busy() {
            self.busy.insert(id.clone());
        } else {
            self.busy.remove(&id);
        }
        if active.is_busy() || active.timeout.is_some() {
            self.active.insert(id, active);
        }
    }

    /// Starts the timer of a transaction that has begun, or stops that of one that has ended. After a failover, the
    /// transaction gets only the rest of its timeout, so failovers cannot prolong it (KAFKA-8803).
    fn update_timeout(&mut self, cx: &Cx<'_>, id: &Arc<str>, active: &mut Active, stored: Option<&Transaction>) {
        let ongoing = stored.filter(|stored| stored.metadata.state == State::Ongoing);
        if active.timeout.map(|(sequence, _)| sequence) == ongoing.map(|stored| stored.sequence) {
            return;
        }
        if let Some((_, at)) = active.timeout.take() {
            self.timeouts.remove(&(at, id.clone()));
        }
        if let Some(Transaction { metadata, sequence, .. }) = ongoing {
            let timeout = i64::from(metadata.timeout_ms);
            let age = self.wall(cx).0.saturating_sub(metadata.started.0);
            let age = if cx.planted(Mutant::TimeoutRestartsOnFailover) { 0 } else { age };
            let remaining = timeout.saturating_sub(age).max(FAILOVER_GRACE_MS).min(timeout);
            let at = self.clock(cx) + Duration::from_millis(remaining.unsigned_abs());
            active.timeout = Some((*sequence, at));
            self.timeouts.insert((at, id.clone()));
        }
    }

    /// Runs the coordinator's own work and the queued operations on a draft. Then proposes it, or confirms leadership.
    fn start_round(
        &self,
        cx: &mut Cx<'_>,
        shared: &mut Shared,
        id: &Arc<str>,
        active: &mut Active,
        stored: Option<&Transaction>,
    ) {
        let is_full = cx.view.partition(self.partition).is_ok_and(|replica| replica.full);
        let (epoch_max, mutants) =
            (cx.config.settings.transactions.epoch_max.clamp(0, i16::MAX - 1), cx.config.mutants);
        let mut draft = Draft::new(stored, Conditions { now: self.wall(cx), epoch_max, is_full, mutants });
        if active.markers.as_ref().is_some_and(PendingMarkers::is_empty) {
            draft.complete();
        }
        let task = active.task.take();
        let is_ongoing = |sequence| active.timeout.is_some_and(|(ongoing, _)| ongoing == sequence);
        let timed_out = matches!(task, Some(Task::TimeOut(sequence)) if is_ongoing(sequence));
        match task {
            Some(Task::TimeOut(sequence) | Task::Abort(sequence)) if is_ongoing(sequence) => draft.abort(),
            Some(Task::Expire(_)) if !active.queue.is_empty() || is_full => {}
            Some(Task::Expire(version)) if stored.is_some_and(|it| it.version == version) => {
                draft.delete();
                cx.out.event(Event::Sometimes(coverage::TXN_ID_EXPIRED));
            }
            Some(_) => cx.out.event(Event::Sometimes(coverage::TXN_TASK_OUTDATED)),
            None => {}
        }
        let results = run_queue(cx, shared, &mut active.queue, &mut draft);
        let write = draft.into_write(id);
        if write.is_none() && results.iter().all(|(recipient, result)| !recipient.is_client() && result.is_ok()) {
            return shared.release(results, stored);
        }
        shared.last_round += 1;
        let key = Key(shared.last_round);
        shared.rounds.insert(key, (self.partition, id.clone()));
        let (group, waiter) = (self.partition, Waiter::new(Kind::Transactions, key, 0));
        let mut counts = TransactionMetrics { timeouts: timed_out.into(), ..TransactionMetrics::default() };
        if let Some(write) = write {
            let was_prepared = stored.is_some_and(|stored| stored.metadata.state.is_prepared()) && !write.begins;
            let decided = write.metadata.filter(|metadata| metadata.state.is_prepared() && !was_prepared);
            let committed = decided.and_then(|metadata| metadata.state.committed());
            (counts.commits, counts.aborts) = ((committed == Some(true)).into(), (committed == Some(false)).into());
            if let (Some(metadata), Some(stored), true) = (decided, stored, cx.planted(Mutant::MarkerBeforePrepare)) {
                let partitions = stored.partitions.keys().copied();
                PendingMarkers::start(cx, (group, self.term), &metadata, stored.sequence, partitions);
            }
            if is_full {
                cx.out.event(Event::Sometimes(coverage::TXN_WRITTEN_ON_FULL_DISK));
            }
            let ends = only_ends_transaction(&write, stored);
            cx.actions.push(Action::ProposeTxnWrite { group, waiter, write: write.encode(), ends });
        } else {
            cx.actions.push(Action::Barrier { group, waiter });
        }
        active.round = Some(Round { key, results, until: cx.now.mono + cx.config.settings.request_timeout, counts });
    }

    /// Panics if an id has work that no poll or outcome will continue. Returns the number of clients' operations.
    pub(super) fn check(&self, shared: &Shared) -> usize {
        let mut operations = 0;
        for (id, active) in &self.active {
            let is_timed = active.timeout.is_some_and(|(_, at)| self.timeouts.contains(&(at, id.clone())));
            let is_polled = self.busy.contains(id);
            assert!(is_polled || (is_timed && !active.is_busy()), "transactional id {id} must be polled or timed");
            let round = active.round.iter();
            assert!(round.clone().all(|round| shared.rounds.contains_key(&round.key)), "a round must be in flight");
            operations += round.flat_map(|round| &round.results).filter(|(recipient, _)| recipient.is_client()).count();
            operations += active.queue.iter().filter(|queued| queued.recipient.is_client()).count();
        }
        operations
    }
}

/// Runs the queued operations up to the first that must wait, and returns their results.
fn run_queue(
    cx: &mut Cx<'_>,
    shared: &mut Shared,
    queue: &mut VecDeque<Queued>,
    draft: &mut Draft<'_>,
) -> Vec<(Recipient, Result<ProducerIdAndEpoch, ErrorCode>)> {
    let view = cx.view;
    let offsets_partition = |group: &str| {
        let partition = partition_of(view, TopicKind::Offsets, group)?;
        let (topic, index, _) = view.image()?.partition_of(partition)?;
        Some(Partitions::from([(partition, (topic.name.clone(), index))]))
    };
    let mut new_id = || shared.producer_ids.take_or_request(cx, IdBlock::waiter(Kind::TransactionalIds));
    let mut results = Vec::new();
    while let Some(next) = queue.front() {
        let result = match next.operation.run(draft, offsets_partition, &mut new_id) {
            Ok(producer) => Ok(producer),
            Err(Refusal::Error(error)) => Err(error),
            Err(Refusal::Wait) => break,
        };
        results.extend(queue.pop_front().map(|queued| (queued.recipient, result)));
    }
    results
}

/// Whether a write does nothing but prepare or complete a transaction.
fn only_ends_transaction(write: &TxnWrite, stored: Option<&Transaction>) -> bool {
    !write.begins && write.added.is_empty() && stored.is_some_and(|stored| stored.metadata.state.is_open())
}
