//! Commits the offsets of one group both in transactions and outside them, and reads them back. The `groups` oracle
//! checks that the later commit wins, however late the transaction of an earlier one ends.

use tidelog_client::{Config, GroupMetadata, OffsetToCommit, Operation, TransactionConfig};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::{MIXED_ID, RETRY_BACKOFF};
use crate::scenario::SECOND;
use crate::workload::process::{Process, Workload};

/// The longest pause between two calls, in microseconds.
const PAUSE: u64 = SECOND / 5;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Uninitialized,
    Idle,
    Open,
}

/// Creates the client. Each incarnation must end the transaction that its predecessor may have left open.
pub(super) fn workload((config, rng): (Config, Rng)) -> Box<Workload> {
    let workload = Workload::new("client with plain and transactional commits", config, rng, run);
    workload.until_draining().unfinished_after_kill(true)
}

async fn run(rng: &mut Rng, process: Process) {
    process.waits_for("the end of a transaction with offsets");
    let mut state = State::Uninitialized;
    while state != State::Idle || !process.is_draining() {
        process.set_unfinished(true);
        // The first topic is never deleted.
        let Some(partition) = process.shared(|shared| shared.partitions()).into_iter().next() else {
            process.wait(PAUSE).await;
            continue;
        };
        let (next_state, operation) = draw_call(state, partition, rng, &process);
        let result = process.call(operation).await;
        state = next_state;
        process.set_unfinished(result.is_err() || state != State::Idle);
        process.wait(rng.between(1, PAUSE)).await;
        if result.is_err() {
            process.exit(RETRY_BACKOFF).await;
        }
    }
    // A function that has returned would not start again after a kill.
    std::future::pending().await
}

/// Draws the next call, and returns it with the state that follows it.
fn draw_call(state: State, (topic, partition): (String, i32), rng: &mut Rng, process: &Process) -> (State, Operation) {
    let next = Offset(process.time().cast_signed());
    let roll = if process.is_draining() { 0 } else { rng.below(8) };
    match (state, roll) {
        (State::Uninitialized, _) => {
            let mut config = TransactionConfig::new(MIXED_ID);
            config.timeout = Duration::from_secs(2);
            (State::Idle, Operation::InitTransactions { config })
        }
        (State::Idle, 0..4) => (State::Open, Operation::BeginTransaction),
        (State::Open, 0 | 1) if rng.per_mille(800) => (State::Idle, Operation::CommitTransaction),
        (State::Open, 0 | 1) => (State::Idle, Operation::AbortTransaction),
        (State::Open, 2..5) => {
            let offsets = vec![OffsetToCommit { topic, topic_id: TopicId::ZERO, partition, next }];
            (state, Operation::SendOffsetsToTransaction { offsets, group: GroupMetadata::new(MIXED_ID) })
        }
        (State::Open, 5 | 6) | (State::Idle, 4) => {
            let positions = vec![(topic, partition, next)];
            (state, Operation::SetGroupPositions { group: MIXED_ID.to_owned(), positions })
        }
        _ => (state, Operation::GroupPositions { group: MIXED_ID.to_owned() }),
    }
}
