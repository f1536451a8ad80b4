//! The transactional producer against a scripted cluster: which requests it sends, and how it reports failures.

use tidelog_client::TransactionProtocol::{self, V1, V2};
use tidelog_client::{
    Config, Failure, GroupMetadata, OffsetToCommit, Operation, Outcome, TransactionConfig, TransactionFailure,
};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::kafka::ApiKey::{
    self, AddOffsetsToTxn, AddPartitionsToTxn, EndTxn, InitProducerId, Produce, TxnOffsetCommit,
};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::Duration;

use super::fake::{Cluster, Deed};
use super::world::{World, config, produce};
use Operation::{AbortTransaction, BeginTransaction, CommitTransaction};

fn init(protocol: Option<TransactionProtocol>) -> Operation {
    let mut config = TransactionConfig::new("id");
    config.protocol = protocol;
    Operation::InitTransactions { config }
}

fn new_world(config: Config) -> World {
    let mut cluster = Cluster::new(3);
    cluster.topic("t", 3);
    World::new(config, cluster)
}

/// Returns a world whose producer has an open transaction with one acknowledged record.
fn open_transaction(protocol: TransactionProtocol) -> World {
    let mut world = new_world(config());
    for operation in [init(Some(protocol)), BeginTransaction, produce("t", 0, "first")] {
        world.run(operation).unwrap();
    }
    world
}

/// Applies each fault once, to the next request of its API, and records the transactional requests.
fn inject(world: &mut World, faults: &[(ApiKey, Deed)]) {
    let mut faults = faults.to_vec();
    world.script = Box::new(move |cluster, _, request| {
        let api = request.header.api_key;
        if !matches!(api, ApiKey::ApiVersions | ApiKey::Metadata | ApiKey::FindCoordinator) {
            cluster.recorded.push((api, request.header.api_version));
        }
        faults.iter().position(|(of, _)| *of == api).map_or(Deed::Answer, |at| faults.remove(at).1)
    });
}

/// Returns the APIs of the requests that were recorded since the last call.
fn apis(world: &mut World) -> Vec<ApiKey> {
    world.cluster.recorded.drain(..).map(|(api, _)| api).collect()
}

fn send_offsets(topic: &str) -> Operation {
    let offset = OffsetToCommit { topic: topic.to_owned(), topic_id: TopicId::ZERO, partition: 1, next: Offset(7) };
    Operation::SendOffsetsToTransaction { offsets: vec![offset], group: GroupMetadata::new("g") }
}

fn failure_of(world: &mut World, operation: Operation) -> TransactionFailure {
    world.run(operation).unwrap_err().transaction_failure()
}

/// Commits a transaction, and returns the epoch under which partition 0 appended its record.
fn epoch_of_next_transaction(world: &mut World) -> i16 {
    for operation in [BeginTransaction, produce("t", 0, "next"), CommitTransaction] {
        world.run(operation).unwrap();
    }
    assert_eq!(world.cluster.partition("t", 0).values().last().unwrap(), "next");
    world.cluster.partition("t", 0).epochs()[0]
}

#[test]
fn protocol_follows_the_finalized_feature_unless_configured() {
    let v1 = vec![(AddPartitionsToTxn, 3), (Produce, 11), (AddOffsetsToTxn, 4), (TxnOffsetCommit, 4), (EndTxn, 4)];
    let v2 = vec![(Produce, 12), (TxnOffsetCommit, 5), (EndTxn, 5)];
    for (feature, configured, expected, epoch) in
        [(0, None, &v1, 0), (1, None, &v1, 0), (2, Some(V1), &v1, 0), (2, None, &v2, 1)]
    {
        let mut world = new_world(config());
        world.cluster.transaction_version = feature;
        world.run(init(configured)).unwrap();
        inject(&mut world, &[]);
        for operation in [BeginTransaction, produce("t", 0, "a"), send_offsets("t"), CommitTransaction] {
            world.run(operation).unwrap();
        }
        assert_eq!(&world.cluster.recorded, expected, "transaction.version {feature}");
        assert_eq!(epoch_of_next_transaction(&mut world), epoch);
    }
}

#[test]
fn commit_flushes_lingering_records_and_offsets_first() {
    let mut world = new_world(Config { linger: Duration::from_secs(3_600), ..config() });
    world.run(init(Some(V2))).unwrap();
    inject(&mut world, &[(Produce, Deed::Refuse(ErrorCode::ConcurrentTransactions))]);
    let calls = [BeginTransaction, produce("t", 0, "a"), send_offsets("t")].map(|operation| world.call(operation));
    assert_eq!(world.run(CommitTransaction), Ok(Outcome::TransactionCommitted));
    assert!(calls.iter().all(|call| world.results[call].is_ok()));
    assert_eq!(apis(&mut world).last(), Some(&EndTxn));
    assert_eq!(world.cluster.partition("t", 0).values(), ["a"]);
}

#[test]
fn empty_transaction_sends_no_request() {
    let mut world = new_world(config());
    world.run(init(None)).unwrap();
    inject(&mut world, &[]);
    for operation in [BeginTransaction, CommitTransaction, BeginTransaction, AbortTransaction] {
        world.run(operation).unwrap();
    }
    assert_eq!(apis(&mut world), []);
}

#[test]
fn clean_abort_keeps_the_epoch_and_the_sequence_in_v1() {
    let mut world = open_transaction(V1);
    assert_eq!(world.run(AbortTransaction), Ok(Outcome::TransactionAborted));
    assert_eq!(epoch_of_next_transaction(&mut world), 0);
    assert_eq!(world.cluster.produced, [(0, 0), (0, 1)]);
}

#[test]
fn failed_record_prevents_the_commit_and_the_coordinator_assigns_the_next_epoch() {
    let errors = [ErrorCode::OutOfOrderSequenceNumber, ErrorCode::InvalidProducerEpoch, ErrorCode::MessageTooLarge];
    for (protocol, abort) in [(V1, &[EndTxn, InitProducerId][..]), (V2, &[EndTxn])] {
        for error in errors {
            let mut world = open_transaction(protocol);
            inject(&mut world, &[(Produce, Deed::Refuse(error))]);
            let record = world.call(produce("t", 0, "rejected"));
            assert_eq!(failure_of(&mut world, CommitTransaction), TransactionFailure::Abortable);
            assert!(
                matches!(world.results[&record], Err(Failure::Definite { error: reported, .. }) if reported == error)
            );
            assert!(world.run(produce("t", 0, "later")).is_err());
            assert_eq!(apis(&mut world), [Produce], "the record is not retried under another epoch");
            world.run(AbortTransaction).unwrap();
            assert_eq!(apis(&mut world), abort);
            assert_eq!(epoch_of_next_transaction(&mut world), 1);
        }
    }
}

#[test]
fn invalid_record_or_offset_prevents_the_commit() {
    for invalid in [produce("", 0, "a"), produce("t", -1, "a"), send_offsets("")] {
        let mut world = open_transaction(V2);
        assert!(world.run(invalid).is_err());
        assert_eq!(failure_of(&mut world, CommitTransaction), TransactionFailure::Abortable);
    }
}

#[test]
fn abort_gives_up_a_record_in_flight_and_bumps_the_epoch() {
    let mut world = open_transaction(V1);
    inject(&mut world, &[(Produce, Deed::Ignore)]);
    let record = world.call(produce("t", 0, "delayed"));
    world.run(AbortTransaction).unwrap();
    assert!(matches!(world.results[&record], Err(Failure::Unknown { .. })));
    assert_eq!(epoch_of_next_transaction(&mut world), 1);
}

#[test]
fn closed_connections_and_busy_coordinators_are_retried() {
    for api in [InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit, EndTxn] {
        let busy = [ErrorCode::ConcurrentTransactions, ErrorCode::NotCoordinator].map(Deed::Refuse);
        for fault in busy.into_iter().chain([Deed::Close, Deed::CarryOutAndClose]) {
            let mut world = new_world(config());
            inject(&mut world, &[(api, fault)]);
            for operation in
                [init(Some(V1)), BeginTransaction, produce("t", 0, "a"), send_offsets("t"), CommitTransaction]
            {
                world.run(operation).unwrap();
            }
            assert_eq!(apis(&mut world).iter().filter(|sent| **sent == api).count(), 2);
        }
    }
}

#[test]
fn new_connection_carries_nothing_until_api_versions_has_a_response() {
    let mut world = open_transaction(V1);
    inject(&mut world, &[(EndTxn, Deed::Close), (ApiKey::ApiVersions, Deed::Ignore)]);
    let commit = world.call(CommitTransaction);
    world.run_for(Duration::from_secs(1));
    assert_eq!(apis(&mut world), [EndTxn]);
    assert_eq!(world.wait(commit), Ok(Outcome::TransactionCommitted));
}

#[test]
fn unreachable_coordinator_is_looked_up_again() {
    let fence = Operation::FenceProducers { transactional_ids: vec!["a".to_owned(), "b".to_owned()] };
    for operation in [CommitTransaction, fence] {
        let mut world = open_transaction(V2);
        world.kill(world.cluster.coordinator);
        let call = world.call(operation);
        world.run_for(Duration::from_secs(1));
        world.cluster.coordinator = 3;
        assert!(world.wait(call).is_ok());
    }
}

#[test]
fn unknown_commit_can_only_be_repeated() {
    let mut world = open_transaction(V2);
    inject(&mut world, &vec![(EndTxn, Deed::Close); 100]);
    assert_eq!(failure_of(&mut world, CommitTransaction), TransactionFailure::Unknown);
    for refused in [AbortTransaction, BeginTransaction, produce("t", 0, "a")] {
        assert!(world.run(refused).unwrap_err().to_string().contains("commit again"));
    }
    inject(&mut world, &[]);
    assert_eq!(world.run(CommitTransaction), Ok(Outcome::TransactionCommitted));
}

#[test]
fn commit_that_never_reached_a_coordinator_is_abortable() {
    let mut world = open_transaction(V2);
    world.kill(world.cluster.coordinator);
    world.run_for(Duration::from_secs(1));
    assert_eq!(failure_of(&mut world, CommitTransaction), TransactionFailure::Abortable);
    assert_eq!(failure_of(&mut world, AbortTransaction), TransactionFailure::Unknown);
    world.down.clear();
    assert_eq!(world.run(AbortTransaction), Ok(Outcome::TransactionAborted));
}

#[test]
fn fenced_commit_is_fatal_and_is_unknown_if_an_earlier_attempt_was_lost() {
    let fenced = (EndTxn, Deed::Refuse(ErrorCode::ProducerFenced));
    let lost = (EndTxn, Deed::CarryOutAndClose);
    for (faults, expected) in
        [(vec![fenced.clone()], TransactionFailure::Fatal), (vec![lost, fenced], TransactionFailure::Unknown)]
    {
        let mut world = open_transaction(V1);
        inject(&mut world, &faults);
        assert_eq!(failure_of(&mut world, CommitTransaction), expected);
        for operation in [CommitTransaction, AbortTransaction, BeginTransaction] {
            assert!(matches!(world.run(operation), Err(Failure::Definite { error: ErrorCode::ProducerFenced, .. })));
        }
        world.run(init(Some(V1))).unwrap();
        assert_eq!(epoch_of_next_transaction(&mut world), 1);
    }
}

#[test]
fn rejected_offsets_make_the_transaction_abortable() {
    let mut world = open_transaction(V2);
    inject(&mut world, &[(TxnOffsetCommit, Deed::Refuse(ErrorCode::IllegalGeneration))]);
    assert_eq!(failure_of(&mut world, send_offsets("t")), TransactionFailure::Abortable);
    assert!(world.run(CommitTransaction).unwrap_err().to_string().contains("ILLEGAL_GENERATION"));
    assert_eq!(world.run(AbortTransaction), Ok(Outcome::TransactionAborted));
}

#[test]
fn calls_in_the_wrong_state_are_refused_and_change_nothing() {
    let refusal = |world: &mut World, operation| world.run(operation).unwrap_err().to_string();
    let mut world = new_world(config());
    assert!(refusal(&mut world, BeginTransaction).contains("not initialized"));
    let pending = world.call(produce("t", 1, "plain"));
    assert!(refusal(&mut world, init(None)).contains("while records are pending"));
    world.wait(pending).unwrap();
    world.run(init(None)).unwrap();
    for operation in [produce("t", 0, "a"), send_offsets("t"), CommitTransaction, AbortTransaction] {
        assert!(refusal(&mut world, operation).contains("no transaction is open"));
    }
    assert_eq!(epoch_of_next_transaction(&mut world), 0);
    assert!(refusal(&mut new_world(Config { acks: 1, ..config() }), init(None)).contains("idempotent"));
}
