//! Commits the offsets of one group both in transactions and outside them, and reads them back. The `groups` oracle
//! checks that the later commit wins, however late the transaction of an earlier one ends.

use tidelog_client::{CallId, Config, Failure, GroupMetadata, OffsetToCommit, Operation, Outcome, TransactionConfig};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::{MIXED_ID, RETRY_BACKOFF};
use crate::scenario::SECOND;
use crate::workload::program::{PendingCalls, Program, WorkloadContext, config_for_incarnation};

/// The longest pause between two calls, in microseconds.
const PAUSE: u64 = SECOND / 5;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Uninitialized,
    Idle,
    Open,
    Failed,
}

#[derive(Debug)]
pub(super) struct MixedCommits {
    config: Config,
    rng: Rng,
    pending: PendingCalls<()>,
    state: State,
    is_draining: bool,
}

impl MixedCommits {
    pub(super) fn new((config, rng): (Config, Rng)) -> Self {
        Self { config, rng, pending: PendingCalls::default(), state: State::Uninitialized, is_draining: false }
    }

    fn next(&mut self, (topic, partition): (String, i32), now: u64) -> Operation {
        let next = Offset(now.cast_signed());
        let (state, operation) = match (self.state, if self.is_draining { 0 } else { self.rng.below(8) }) {
            (State::Uninitialized | State::Failed, _) => {
                let mut config = TransactionConfig::new(MIXED_ID);
                config.timeout = Duration::from_secs(2);
                (State::Idle, Operation::InitTransactions { config })
            }
            (State::Idle, 0..4) => (State::Open, Operation::BeginTransaction),
            (State::Open, 0 | 1) if self.rng.per_mille(800) => (State::Idle, Operation::CommitTransaction),
            (State::Open, 0 | 1) => (State::Idle, Operation::AbortTransaction),
            (State::Open, 2..5) => {
                let offsets = vec![OffsetToCommit { topic, topic_id: TopicId::ZERO, partition, next }];
                (State::Open, Operation::SendOffsetsToTransaction { offsets, group: GroupMetadata::new(MIXED_ID) })
            }
            (State::Open, 5 | 6) | (State::Idle, 4) => (
                self.state,
                Operation::SetGroupPositions { group: MIXED_ID.to_owned(), positions: vec![(topic, partition, next)] },
            ),
            (state, _) => (state, Operation::GroupPositions { group: MIXED_ID.to_owned() }),
        };
        self.state = state;
        operation
    }
}

impl Program for MixedCommits {
    fn label(&self) -> String {
        "client with plain and transactional commits".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.pending = PendingCalls::default();
        self.state = State::Uninitialized;
        config_for_incarnation(&self.config, incarnation)
    }

    fn exits_for(&self) -> Option<u64> {
        (self.state == State::Failed).then_some(RETRY_BACKOFF)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if !self.pending.is_idle() || self.state == State::Failed || self.idle() {
            return;
        }
        // The first topic is never deleted.
        match cx.shared.partitions().into_iter().next() {
            Some(partition) => {
                let operation = self.next(partition, cx.now);
                self.pending.begin((), operation, cx);
            }
            None => cx.wake = Some(cx.now + PAUSE),
        }
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        self.pending.end(call);
        if result.is_err() {
            self.state = State::Failed;
        }
        cx.wake = Some(cx.now + self.rng.between(1, PAUSE));
    }

    fn drain(&mut self) {
        self.is_draining = true;
    }

    fn idle(&self) -> bool {
        self.is_draining && self.state == State::Idle && self.pending.is_idle()
    }

    fn waiting_for(&self) -> String {
        "the end of a transaction with offsets".to_owned()
    }
}
