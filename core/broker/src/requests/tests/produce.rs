//! Produce: acknowledgements, recompression and the order of batches.

use super::{Harness, applied_at, proposed};
use crate::id::{Index, Term};
use crate::kafka::ErrorCode;
use crate::requests::{Action, Outcome, Requests, Waiter};
use crate::work_limits::{WorkLimit, WorkLimits};

#[test]
fn produce_responds_when_its_batch_is_applied() {
    let mut harness = Harness::new();
    let waiter = proposed(harness.produce(1, 0));
    assert_eq!(harness.resume(waiter, applied_at(100)).produced(), (0, 100));
}

#[test]
fn acks_all_waits_for_min_insync_replicas() {
    let mut harness = Harness::with_brokers(3);
    harness.partition().config.min_insync_replicas = 3;
    let waiter = proposed(harness.produce(-1, 0));
    harness.resume(waiter, applied_at(100)).assert_empty();
    harness.with(Requests::replication_advanced).assert_empty();
    harness.view.replicas_holding = 3;
    assert_eq!(harness.with(Requests::replication_advanced).produced(), (0, 100));
}

#[test]
fn acks_all_waits_for_replicas_of_a_batch_that_fewer_voters_have_committed() {
    let mut harness = Harness::with_brokers(3);
    harness.partition().config.min_insync_replicas = 2;
    harness.view.replicas_holding = 1;
    let waiter = proposed(harness.produce(-1, 0));
    harness.resume(waiter, applied_at(100)).assert_empty();
    harness.view.replicas_holding = 2;
    assert_eq!(harness.with(Requests::replication_advanced).produced(), (0, 100));
}

#[test]
fn acks_all_fails_as_soon_as_the_isr_is_too_small() {
    let mut harness = Harness::with_brokers(3);
    harness.partition().config.min_insync_replicas = 3;
    let waiter = proposed(harness.produce(-1, 0));
    harness.resume(waiter, applied_at(100)).assert_empty();
    harness.partition().in_sync = 2;
    let waiting = harness.with(Requests::replication_advanced).produced();
    assert_eq!(waiting.0, ErrorCode::NotEnoughReplicasAfterAppend.code());
    assert_eq!(harness.produce(-1, 1).produced().0, ErrorCode::NotEnoughReplicas.code(), "nothing is proposed");
    proposed(harness.produce(1, 1));
}

/// Produces a batch to a topic that is recompressed. Returns the waiter and the result of its job.
fn recompressed(harness: &mut Harness, sequence: i32) -> (Waiter, Outcome) {
    harness.config.settings.topics.insert("compression.type".into(), "gzip".into());
    let action = harness.produce(1, sequence).action();
    let Action::Compute { waiter, job } = action else { panic!("{action:?}") };
    (waiter, Outcome::Computed(job.run()))
}

#[test]
fn batches_are_proposed_in_arrival_order_whichever_job_finishes_first() {
    let mut harness = Harness::new();
    let [first, second] = [0, 1].map(|sequence| recompressed(&mut harness, sequence));
    // This batch needs no job, and comes from another connection.
    harness.config.settings.topics.clear();
    harness.connect(2);
    harness.produce(1, 2).assert_empty();
    harness.resume(second.0, second.1).assert_empty();
    harness.advance(5_000).assert_empty();
    let actions = harness.resume(first.0, first.1).actions.into_iter().map(|action| match action {
        Action::Propose { batch, .. } => (batch.base_sequence(), batch.compression().name()),
        other => panic!("{other:?}"),
    });
    assert_eq!(actions.collect::<Vec<_>>(), [(0, "gzip"), (1, "gzip"), (2, "none")]);
    proposed(harness.produce(1, 3));
}

#[test]
fn batch_that_waits_for_the_recompression_of_others_times_out() {
    let mut harness = Harness::new();
    let one_job = |limit: WorkLimit| if limit == WorkLimit::RecompressionJobs { 1 } else { limit.server() };
    harness.config.settings.limits = WorkLimits::new(&one_job);
    let (waiter, result) = recompressed(&mut harness, 0);
    harness.connect(2);
    harness.produce(1, 1).assert_empty();
    // The request whose job runs is due first, and keeps waiting.
    harness.advance(5_000).assert_empty();
    assert_eq!(harness.advance(0).produced().0, ErrorCode::RequestTimedOut.code());
    proposed(harness.resume(waiter, result));
}

#[test]
fn recompressed_batch_behind_a_rejected_one_gets_the_same_error() {
    let mut harness = Harness::new();
    let [first, second] = [0, 1].map(|sequence| recompressed(&mut harness, sequence));
    harness.partition().full = true;
    assert_eq!(harness.resume(first.0, first.1).produced().0, ErrorCode::KafkaStorageError.code());
    harness.partition().full = false;
    let waiter = proposed(harness.resume(second.0, second.1));
    let gap = Outcome::Applied { index: Index(1), result: Err(ErrorCode::OutOfOrderSequenceNumber) };
    assert_eq!(harness.resume(waiter, gap).produced().0, ErrorCode::KafkaStorageError.code());
}

#[test]
fn a_produce_that_times_out_may_still_be_applied() {
    let mut harness = Harness::new();
    let waiter = proposed(harness.produce(-1, 0));
    harness.advance(999).assert_empty();
    assert_eq!(harness.advance(1).produced(), (ErrorCode::RequestTimedOut.code(), -1));
    harness.resume(waiter, applied_at(100)).assert_empty();
}

/// The second batch has a gap only because the first was rejected, so the producer must resend both.
#[test]
fn batch_behind_a_rejected_one_gets_the_same_error() {
    let mut harness = Harness::new();
    let not_leader = ErrorCode::NotLeaderOrFollower;
    harness.partition().serving_term = Err(not_leader);
    assert_eq!(harness.produce(1, 0).produced().0, not_leader.code());
    harness.partition().serving_term = Ok(Term(4));
    let waiter = proposed(harness.produce(1, 1));
    let gap = Outcome::Applied { index: Index(51), result: Err(ErrorCode::OutOfOrderSequenceNumber) };
    assert_eq!(harness.resume(waiter, gap).produced().0, not_leader.code());
}
