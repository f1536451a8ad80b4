//! The transaction coordinator. It parses client requests in [`clients`], and serves read-only ones in [`queries`].
//! Each partition of `__transaction_state` that this broker leads has a [`Shard`], which runs the operations on its
//! transactional ids and sends their markers.

mod clients;
mod markers;
mod queries;
mod shard;

use std::collections::BTreeMap;

use super::coordinator::partitions;
use super::handler::Handler;
use super::pending::{Key, NEXT_SLICE, Table, Wait};
use super::producer_ids::IdBlock;
use super::unfinished::Unfinished;
use super::view::View;
use super::{Action, Cx, Kind, Outcome, Waiter};
use crate::controller::command::TopicKind;
use crate::coordinator::TransactionMetrics;
use crate::coordinator::transactions::metadata::{Partitions, ProducerIdAndEpoch};
use crate::coverage;
use crate::event::Event;
use crate::id::{NodeId, RaftGroupId};
use crate::kafka::ErrorCode;
use crate::limits::TRANSACTIONAL_ID_BYTES_MAX;
use crate::peer_protocol::{CoordinatorBody, CoordinatorMessage};
use crate::time::{Duration, Instant, Timestamp};
use clients::ClientRequest;
pub(super) use clients::{partition_result, topic_result};
use queries::Query;
use shard::{Operation, Recipient, Shard, Shared};

/// The handler for the transaction APIs, apart from TxnOffsetCommit and WriteTxnMarkers.
#[derive(Debug, Default)]
pub(super) struct TransactionCoordinator {
    shards: BTreeMap<RaftGroupId, Shard>,
    shared: Shared,
    /// The client requests whose operations are queued or in flight. The shards time them out.
    requests: BTreeMap<Key, ClientRequest>,
    queries: Table<Query>,
    /// Confirmed listings of many ids. A read barrier can confirm hundreds at once, so they are built in slices.
    listings: Unfinished<Query>,
}

impl TransactionCoordinator {
    /// Runs `work` on the shard of a partition that this broker leads, and sends the results that it produced. Returns
    /// false if there is no such shard.
    fn with_shard(
        &mut self,
        cx: &mut Cx<'_>,
        partition: RaftGroupId,
        work: impl FnOnce(&mut Shard, &mut Cx<'_>, &mut Shared),
    ) -> bool {
        self.update_leadership(cx, partition);
        let shard = self.shards.get_mut(&partition);
        let is_leader = shard.map(|shard| work(shard, cx, &mut self.shared)).is_some();
        for (recipient, result) in std::mem::take(&mut self.shared.results) {
            match recipient {
                Recipient::Client(key, slot) => self.finish(cx, key, slot, result.map(|it| it.producer)),
                Recipient::Leader { to, call, message } => {
                    let body = CoordinatorBody::Verified { call, result: result.map(|it| it.sequence) };
                    cx.actions.push(Action::Send { to, message: CoordinatorMessage { body, ..message } });
                }
            }
        }
        is_leader
    }

    /// Drops the partition's shard if its term has ended, and creates one if this broker has started to lead it.
    fn update_leadership(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId) {
        let term = cx.view.partition(partition).and_then(|replica| replica.serving_term).ok();
        if self.shards.get(&partition).map(Shard::term) == term {
            return;
        }
        if let Some(shard) = self.shards.remove(&partition) {
            shard.resign(&mut self.shared);
            if !self.shared.results.is_empty() {
                cx.out.event(Event::Sometimes(coverage::TXN_COORDINATOR_DEPOSED));
            }
        }
        if let Some((term, table)) = term.zip(cx.view.transactions(partition)) {
            if table.open().next().is_some() {
                cx.out.event(Event::Sometimes(coverage::TXN_RESUMED));
            }
            self.shards.insert(partition, Shard::new(cx, partition, term, table));
        }
    }

    /// Handles a verification, a marker's response or an abort from a partition's leader. A broker that is not the
    /// coordinator ignores it, and the sender repeats it.
    pub(super) fn receive(&mut self, cx: &mut Cx<'_>, from: NodeId, message: CoordinatorMessage) {
        let CoordinatorMessage { coordinator, partition, producer, .. } = message;
        if let Some(marker) = markers::for_orphan(cx.view, &message) {
            return cx.actions.push(Action::Send { to: from, message: marker });
        }
        self.with_shard(cx, coordinator, |shard, cx, shared| match message.body {
            CoordinatorBody::Verify { call, ref transactional_id, epoch, ref add } => {
                let producer = ProducerIdAndEpoch { id: producer, epoch };
                let operation = match add {
                    Some(name) => {
                        Operation::Add { producer, partitions: Partitions::from([(partition, name.clone())]) }
                    }
                    None => Operation::Verify { producer, partitions: vec![partition] },
                };
                let response = message.with(CoordinatorBody::Verified { call, result: Err(ErrorCode::None) });
                let recipient = Recipient::Leader { to: from, call, message: response };
                shard.submit(cx, shared, transactional_id, operation, recipient);
            }
            CoordinatorBody::MarkerApplied { sequence } => {
                shard.marker_applied(cx, shared, producer, sequence, partition)
            }
            CoordinatorBody::Abort { sequence } => shard.abort(cx, shared, producer, sequence),
            CoordinatorBody::Verified { .. }
            | CoordinatorBody::Marker { .. }
            | CoordinatorBody::Share { .. }
            | CoordinatorBody::DeadLetters { .. }
            | CoordinatorBody::DeadLettersWritten { .. } => {}
        });
    }

    /// Extends all transaction timeouts after a broker pause, during which the producers' requests went unread.
    pub(super) fn paused(&mut self, gap: Duration) {
        self.shards.values_mut().for_each(|shard| shard.paused(gap));
    }

    /// Statistics on the transactions that this broker coordinates. Visits only the open ones.
    pub(super) fn metrics(&self, view: &dyn View, now: Timestamp) -> TransactionMetrics {
        let mut metrics = self.shared.counters;
        for table in self.shards.keys().filter_map(|partition| view.transactions(*partition)) {
            metrics.ids += table.len() as u64;
            metrics.open += table.open().len() as u64;
            let oldest = table.open().filter_map(|id| table.get(id)).map(|it| it.metadata.started).min();
            let age = oldest.and_then(|started| u64::try_from(now.0.saturating_sub(started.0)).ok());
            metrics.oldest_age_ms = metrics.oldest_age_ms.max(age.unwrap_or(0));
        }
        metrics
    }
}

/// Checks the name of a transactional id.
pub(super) fn validate_id(id: &str) -> Result<(), ErrorCode> {
    if (1..=TRANSACTIONAL_ID_BYTES_MAX).contains(&id.len()) { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
}

impl Handler for TransactionCoordinator {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        match waiter.kind {
            Kind::TransactionsQuery => self.resume_query(cx, waiter, &outcome),
            Kind::TransactionalIds => {
                if self.shared.producer_ids.allocated(cx, &outcome) {
                    self.metadata_changed(cx);
                }
            }
            _ => {
                let Some((partition, id)) = self.shared.rounds.remove(&waiter.key) else { return };
                self.with_shard(cx, partition, |shard, cx, shared| shard.resume(cx, shared, &id, waiter.key, &outcome));
            }
        }
    }

    /// Only queries have exact deadlines. The shards check their timers on every tick.
    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.queries.first_deadline().into_iter().chain(self.listings.deadline()).min()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        if key == NEXT_SLICE { self.continue_listings(cx) } else { self.finish_query(cx, key) }
    }

    fn metadata_changed(&mut self, cx: &mut Cx<'_>) {
        let all = partitions(cx.view, TopicKind::Transactions).iter().map(|partition| partition.group);
        let listed: Vec<RaftGroupId> =
            if all.len() > 0 { all.collect() } else { self.shards.keys().copied().collect() };
        for partition in listed {
            self.with_shard(cx, partition, Shard::poll);
        }
    }

    fn closed(&mut self, conn: crate::id::ConnId) {
        self.queries.closed(conn);
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        self.queries.check(now, Query::waits, all);
        all.extend(self.listings.iter().map(|_| Wait::Slice));
        let rounds = self.shared.rounds.iter();
        all.extend(
            rounds.map(|(key, (partition, _))| Wait::Group(Waiter::new(Kind::Transactions, *key, 0), *partition)),
        );
        all.extend(self.shared.producer_ids.wait(IdBlock::waiter(Kind::TransactionalIds)));
        let operations: usize = self.shards.values().map(|shard| shard.check(&self.shared)).sum();
        let awaited: usize = self.requests.values().map(ClientRequest::unfinished).sum();
        assert_eq!(operations, awaited, "each unfinished part of a request must be an operation of a shard");
    }
}
