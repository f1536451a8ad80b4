//! Ties the producer's queues to the open transaction.
//!
//! The coordinator owns the epoch of a transactional producer. A partition whose sequence breaks therefore sends nothing
//! more, and its records fail with the transaction. The exception is a batch whose every attempt the broker has
//! rejected. No copy of it can arrive late, so the following batches may take over its sequence numbers.

use std::collections::BTreeSet;

use super::{Completion, Identity, Producer, Queue, TopicPartition};
use crate::api::{Failure, TransactionProtocol};
use tidelog_protocol::kafka::ErrorCode;

/// The transaction to which the queued records belong.
#[derive(Debug)]
pub(crate) struct TransactionScope {
    pub(crate) transactional_id: String,
    pub(crate) protocol: TransactionProtocol,
    pub(super) identity: Identity,
    /// The partitions that AddPartitionsToTxn has added.
    added: BTreeSet<TopicPartition>,
    /// Whether a commit is waiting for the records, so that batches do not linger.
    flushing: bool,
}

impl Queue {
    /// Continues the sequence where a rejected batch began, once no batch is in flight. If a later batch may still
    /// arrive with its old numbers, it fails as unknown instead, and so does the transaction. Returns the number of
    /// buffer bytes freed.
    pub(super) fn rewind(&mut self, tp: &TopicPartition, done: &mut Vec<Completion>) -> usize {
        let Some(sequence) = self.rewind_to.take_if(|_| self.batches.iter().all(|batch| !batch.in_flight)) else {
            return 0;
        };
        let in_doubt = self.batches.iter().position(|batch| batch.maybe_appended);
        if let Some(batch) = in_doubt.and_then(|at| self.batches.remove(at)) {
            let failure = batch.failure(tp, "an earlier record was rejected");
            done.extend(batch.entries.into_iter().map(|entry| (entry.call, Err(failure.clone()))));
            return batch.bytes;
        }
        self.batches.iter_mut().for_each(|batch| batch.sealed = None);
        self.next_sequence = sequence;
        self.draining = false;
        0
    }
}

impl Producer {
    /// Returns the latest transaction, if the producer is transactional.
    pub(crate) fn transaction(&self) -> Option<&TransactionScope> {
        self.transaction.as_ref()
    }

    /// Whether every record has completed.
    pub(crate) fn is_idle(&self) -> bool {
        self.buffered == 0
    }

    /// Starts a transaction. The producer must be idle. Sequence numbers continue only within the same epoch.
    pub(crate) fn begin_transaction(
        &mut self,
        transactional_id: &str,
        identity: Identity,
        protocol: TransactionProtocol,
    ) {
        if self.transaction.as_ref().is_none_or(|last| last.identity != identity) {
            self.queues.clear();
        }
        // A partition may have forgotten the producer since its last marker, and would then accept a sequence gap.
        self.queues.values_mut().for_each(|queue| queue.epoch_acked = false);
        let transactional_id = transactional_id.to_owned();
        self.transaction =
            Some(TransactionScope { transactional_id, protocol, identity, added: BTreeSet::new(), flushing: false });
    }

    /// Whether the partition must be added to the transaction before its batches are sent.
    pub(crate) fn must_add(&self, tp: &TopicPartition) -> bool {
        self.transaction.as_ref().is_some_and(|it| it.protocol == TransactionProtocol::V1 && !it.added.contains(tp))
    }

    pub(crate) fn on_partitions_added(&mut self, partitions: Vec<TopicPartition>) {
        if let Some(transaction) = &mut self.transaction {
            transaction.added.extend(partitions);
        }
    }

    /// Stops the transaction's batches from lingering.
    pub(crate) fn flush_transaction(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.flushing = true;
        }
    }

    /// Closes the open batches if a commit is waiting for them.
    pub(crate) fn close_flushed_batches(&mut self) {
        if self.transaction.as_ref().is_some_and(|transaction| transaction.flushing) {
            let open = self.queues.values_mut().filter_map(|queue| queue.batches.back_mut());
            open.for_each(|batch| batch.closed = true);
        }
    }

    /// Fails all pending records. If there were any, the next transaction needs a new epoch.
    pub(crate) fn fail_all(&mut self, error: ErrorCode, reason: &str, done: &mut Vec<Completion>) {
        for (topic, entries) in std::mem::take(&mut self.unassigned) {
            let failure = Failure::definite(error, format!("a record was not appended to {topic}: {reason}"));
            done.extend(entries.into_iter().map(|(_, entry)| (entry.call, Err(failure.clone()))));
        }
        for (tp, queue) in &mut self.queues {
            for batch in queue.batches.drain(..) {
                let failure = match batch.failure(tp, reason) {
                    Failure::Definite { message, .. } => Failure::Definite { error, message },
                    unknown @ Failure::Unknown { .. } => unknown,
                };
                done.extend(batch.entries.into_iter().map(|entry| (entry.call, Err(failure.clone()))));
            }
        }
        self.buffered = 0;
    }
}
