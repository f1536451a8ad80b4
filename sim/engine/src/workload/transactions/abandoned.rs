//! A producer that leaves a transaction with a record and an offset open, so that only the timeout can end it.

use tidelog_client::{CallId, Config, Failure, GroupMetadata, OffsetToCommit, Operation, Outcome, TransactionConfig};
use tidelog_properties::transactions::{Content, Session};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::{ABANDONED_ID, LEDGER, RETRY_BACKOFF, record};
use crate::scenario::SECOND;
use crate::workload::program::{PendingCalls, Program, WorkloadContext};

/// The transaction's timeout, in microseconds. It is long enough that a timer which restarts at a failover misses the
/// deadline.
pub(crate) const ABANDONED_TIMEOUT: u64 = 10 * SECOND;

#[derive(Debug)]
pub(super) struct AbandoningProducer {
    config: Config,
    rng: Rng,
    pending: PendingCalls<()>,
    session: Option<Session>,
    began: u64,
    /// The downtime before another attempt, after a call has failed.
    exits_for: Option<u64>,
    last_failure: String,
    finished: bool,
}

impl AbandoningProducer {
    pub(super) fn new((config, rng): (Config, Rng)) -> Self {
        let (pending, last_failure) = (PendingCalls::default(), "no call has failed".to_owned());
        Self { config, rng, pending, session: None, began: 0, exits_for: None, last_failure, finished: false }
    }

    /// Returns the call that follows one with this outcome.
    fn next(&mut self, outcome: Outcome, cx: &mut WorkloadContext<'_>) -> Option<Operation> {
        let (topic, session) = (LEDGER.to_owned(), self.session?);
        Some(match outcome {
            Outcome::TransactionsInitialized { .. } => Operation::BeginTransaction,
            Outcome::TransactionBegun => {
                let (value, transaction) = (cx.recorder.value(), cx.transactions().begin(session));
                cx.transactions().write(transaction, value, (topic.clone(), 0), Content::Plain);
                self.began = cx.now;
                Operation::Produce { topic, partition: Some(0), record: record(None, value, 0, &mut self.rng) }
            }
            Outcome::Produced { .. } => {
                let offset = OffsetToCommit { topic, topic_id: TopicId::ZERO, partition: 0, next: Offset(1) };
                Operation::SendOffsetsToTransaction { offsets: vec![offset], group: GroupMetadata::new(ABANDONED_ID) }
            }
            Outcome::OffsetsSent => Operation::DescribeTransaction { transactional_id: ABANDONED_ID.to_owned() },
            Outcome::Transaction { description } => {
                cx.shared.transactions.abandoned = Some((description.coordinator, self.began));
                self.finished = true;
                return None;
            }
            other => panic!("unexpected outcome for the abandoned transaction: {other:?}"),
        })
    }
}

impl Program for AbandoningProducer {
    fn label(&self) -> String {
        "transactional producer".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, _incarnation: u64) -> Config {
        (self.pending, self.session, self.exits_for) = Default::default();
        self.config.clone()
    }

    fn exits_for(&self) -> Option<u64> {
        self.exits_for
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.session.is_none() && !self.finished {
            let mut config = TransactionConfig::new(ABANDONED_ID);
            config.timeout = Duration::from_micros(ABANDONED_TIMEOUT);
            self.session = Some(cx.transactions().initializing(ABANDONED_ID));
            self.pending.begin((), Operation::InitTransactions { config }, cx);
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.pending.end(call);
        match result.map(|outcome| self.next(outcome, cx)) {
            Ok(Some(operation)) => self.pending.begin((), operation, cx),
            Ok(None) => {}
            Err(failure) => {
                (self.last_failure, self.exits_for) = (failure.to_string(), Some(RETRY_BACKOFF));
                cx.wake = Some(cx.now + 1);
            }
        }
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.finished
    }

    fn waiting_for(&self) -> String {
        format!("a transaction to open ({})", self.last_failure)
    }
}
