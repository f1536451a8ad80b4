//! Produce and InitProducerId: what is refused before it is proposed, what `acks` waits for, and what a producer may ask for.

use bytes::Bytes;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::effect::Input;
use tidelog_protocol::id::{FileKind, ProducerId};
use tidelog_protocol::kafka::batch::Builder;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::limits::{BATCHES_BEHIND_MAX, RECORD_ERRORS_MAX};
use tidelog_protocol::time::Timestamp;

use super::{CONN, Client, Place, T0, T1, ms, writing};
use crate::support::requests::{batch, body_of, error_of};

const VERSION: i16 = 11;
const ALL: i16 = -1;

fn partitions(answer: ResponseBody) -> Vec<PartitionProduceResponse> {
    body_of!(Produce, answer).responses.into_iter().flat_map(|topic| topic.partition_responses).collect()
}

fn errors(answer: ResponseBody) -> Vec<ErrorCode> {
    partitions(answer).iter().map(|partition| error_of(partition.error_code)).collect()
}

fn one() -> Bytes {
    batch(None, &["a"], 1)
}

#[test]
fn a_batch_that_its_topic_cannot_take_is_refused_and_the_others_are_written() {
    let mut client = Client::of_one();
    client.create(("small", 1, 1), &[("max.message.bytes", &one().len().to_string())]);
    client.create(("safe", 1, 1), &[("min.insync.replicas", "2")]);
    client.create_offsets_topic();
    let mut transactional = Builder::new().producer(ProducerId(7), 0, 0).transactional();
    transactional.push(Timestamp(1), None, Some(b"a"), &[]);
    let transactional = transactional.build();
    for (acks, place, records, refusal) in [
        (ALL, ("small", 0), batch(None, &["ab"], 1), ErrorCode::MessageTooLarge),
        (1, ("__consumer_offsets", 0), one(), ErrorCode::InvalidTopicException),
        (1, T0, transactional, ErrorCode::TransactionalIdAuthorizationFailed),
    ] {
        let told = partitions(client.ask(VERSION, writing(acks, &[(place, records), (("small", 0), one())])));
        assert_eq!((error_of(told[0].error_code), error_of(told[1].error_code)), (refusal, ErrorCode::None));
        assert_eq!([told[0].base_offset, told[0].log_append_time_ms, told[0].log_start_offset], [-1; 3]);
    }
    let capped = errors(client.ask(VERSION, writing(ALL, &[(("safe", 0), one())])));
    assert_eq!(capped, [ErrorCode::None], "min.insync.replicas is capped at the number of replicas");
    assert_eq!(errors(client.ask(VERSION, writing(2, &[(T0, one())]))), [ErrorCode::InvalidRequiredAcks]);
    let response =
        body_of!(Produce, client.ask(VERSION, writing(1, &[(T0, one()), (T1, one()), (("safe", 0), one())])));
    let topics: Vec<_> = response.responses.iter().map(|it| (it.name.as_str(), it.partition_responses.len())).collect();
    assert_eq!(topics, [("t", 2), ("safe", 1)]);
}

/// By it a producer tells whether what it wrote before was deleted or lost (KIP-360).
#[test]
fn a_producer_is_told_where_the_log_starts() {
    let mut client = Client::of_one();
    client.write(T0, batch(None, &["a", "b", "c"], 1));
    client.trim(T0, 2);
    let told = partitions(client.ask(VERSION, writing(ALL, &[(T0, one())]))).remove(0);
    assert_eq!((told.base_offset, told.log_start_offset), (3, 2));
}

#[test]
fn a_producer_that_wants_no_answer_hears_of_a_refusal_by_the_end_of_its_connection() {
    let mut client = Client::of_one();
    for (place, connections) in [(T0, 2), (("u", 0), 1)] {
        client.send(VERSION, writing(0, &[(T1, one()), (place, one())]));
        client.waits();
        assert_eq!(client.cluster.nodes[&client.node].broker.status().connections, connections);
    }
}

/// Up to a limit; the message has the first three, as Kafka's has.
#[test]
fn each_record_without_a_key_is_named_to_the_producer_of_a_compacted_topic() {
    let mut client = Client::of_one();
    client.create(("keyed", 1, 1), &[("cleanup.policy", "compact")]);
    let told =
        partitions(client.ask(VERSION, writing(1, &[(("keyed", 0), batch(None, &["a"; RECORD_ERRORS_MAX + 1], 1))])))
            .remove(0);
    assert_eq!((error_of(told.error_code), told.base_offset), (ErrorCode::InvalidRecord, -1));
    assert!(told.record_errors.iter().map(|it| it.batch_index as usize).eq(0..RECORD_ERRORS_MAX));
    assert_eq!(told.error_message.unwrap_or_default().matches("RecordError(").count(), 3);
}

#[test]
fn acks_all_is_answered_when_enough_replicas_have_the_batch_or_cannot_be_waited_for() {
    let safe: Place = ("safe", 0);
    let mut client = Client::new(3, 1, |_| {});
    client.create(("safe", 1, 3), &[("min.insync.replicas", "3")]);
    client.cluster.ready();
    client.node.0 = client.leader(safe).leader_id.cast_unsigned();
    let (away, request) = (client.other(), writing(ALL, &[(safe, one())]));
    client.cluster.cut_off.insert(away);
    client.write(safe, one());
    client.send(VERSION, ProduceRequest { timeout_ms: 30, ..request.clone() });
    assert_eq!(errors(client.answer_after(ms(30))), [ErrorCode::NotEnoughReplicasAfterAppend]);

    client.send(VERSION, writing(ALL, &[(safe, one()), (("u", 0), one()), (safe, one())]));
    client.cluster.pass(ms(30));
    client.waits();
    client.cluster.cut_off.clear();
    client.cluster.pass(ms(300));
    assert_eq!(errors(client.answer()), [ErrorCode::None, ErrorCode::UnknownTopicOrPartition, ErrorCode::None]);

    // Who leads no more cannot count replicas.
    client.cluster.cut_off.insert(away);
    client.send(VERSION, ProduceRequest { timeout_ms: 30_000, ..request });
    client.cluster.cut_off.insert(client.node);
    client.cluster.pass(ms(1_000));
    assert_eq!(errors(client.answer()), [ErrorCode::NotEnoughReplicasAfterAppend]);
}

#[test]
fn a_producer_id_is_waited_for_no_longer_than_a_request_may_take() {
    let mut client = Client::new(3, 1, |settings| settings.request_timeout = ms(100));
    let request = InitProducerIdRequest { producer_id: -1, producer_epoch: -1, ..InitProducerIdRequest::default() };
    client.cluster.cut_off.insert(client.node);
    client.send(4, request.clone());
    client.cluster.pass(ms(40));
    client.send(4, request.clone());
    client.cluster.pass(ms(50));
    // Each at its own time, to within a tick.
    for _ in 0..2 {
        client.waits();
        client.cluster.pass(ms(40));
        assert_eq!(error_of(body_of!(InitProducerId, client.answer()).error_code), ErrorCode::RequestTimedOut);
    }
    client.cluster.cut_off.clear();
    client.cluster.pass(ms(500));
    let id = body_of!(InitProducerId, client.ask(4, request));
    assert!(id.error_code == 0 && id.producer_id >= 0 && id.producer_epoch == 0, "{id:?}");
}

/// KIP-951.
#[test]
fn a_follower_names_the_leader_only_where_the_leader_would_take_the_batch() {
    let mut client = Client::new(3, 1, |_| {});
    let leader = client.leader(T0);
    client.node = client.other();
    for (acks, hint) in [(1, leader), (2, LeaderIdAndEpoch::default())] {
        assert_eq!(partitions(client.ask(VERSION, writing(acks, &[(T0, one())])))[0].current_leader, hint);
    }
}

/// The topic was made anew, and would take any batch for the producer's first. With five under way the producer has heard of the last
/// refusal, and if it goes on it has given that batch up.
#[test]
fn a_batch_that_found_no_topic_has_its_place_kept_until_five_more_have_come() {
    let unknown = ErrorCode::UnknownTopicOrPartition;
    for (refused, between, verdict) in [
        (1, BATCHES_BEHIND_MAX - 1, unknown),
        (2, BATCHES_BEHIND_MAX - 1, unknown),
        (1, BATCHES_BEHIND_MAX, ErrorCode::None),
    ] {
        let mut client = Client::of_one();
        let id = body_of!(InitProducerId, client.ask(4, InitProducerIdRequest::default())).producer_id;
        let mut sequences = 3..;
        let mut send = |client: &mut Client, value: &str| {
            let records = batch(sequences.next().map(|sequence| (id, 0, sequence)), &[value], 1);
            errors(client.ask(VERSION, writing(1, &[(T0, records)])))[0]
        };
        client.delete_t();
        (0..refused).for_each(|_| assert_eq!(send(&mut client, "a"), unknown));
        client.create(("t", 1, 1), &[("max.message.bytes", "100")]);
        (0..between).for_each(|_| assert_eq!(send(&mut client, &"a".repeat(100)), ErrorCode::MessageTooLarge));
        assert_eq!(send(&mut client, "a"), verdict, "{refused} and {between} before it");
        // What is remembered of a connection goes with it.
        client.cluster.inputs.push_back((client.node, Input::Closed { conn: CONN }));
        client.cluster.settle();
        client.cluster.nodes[&client.node].broker.check();
    }
}

#[test]
fn a_producer_that_hangs_up_while_it_is_held_back_is_forgotten() {
    let mut client = Client::new(1, 1, |settings| settings.unwritten_bytes_max = 0);
    client.cluster.slow =
        |command| matches!(command, DiskCommand::Write { file, .. } if file.kind() == FileKind::Segment);
    (0..3).for_each(|_| client.send(VERSION, writing(1, &[(T0, batch(None, &[&"a".repeat(3_000)], 1))])));
    assert!(client.cluster.muted.contains(&(client.node, CONN)));
    client.cluster.inputs.push_back((client.node, Input::Closed { conn: CONN }));
    client.cluster.settle();
    client.cluster.nodes[&client.node].broker.check();
    client.cluster.release_disk_commands();
    client.write(T0, one());
}
