//! Dead letter topics (KIP-1191).

use std::sync::OnceLock;

use tidelog_broker::broker::SharePartitionMetrics;
use tidelog_broker::effect::Input;
use tidelog_broker::event::Event;
use tidelog_broker::peer_protocol::Envelope;
use tidelog_protocol::id::{NodeId, RaftGroupId};
use tidelog_protocol::kafka::batch::{Builder, Check, Compression, Compressor, Record, views};
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::level::{FeatureLevel, UPGRADE_HINT};
use tidelog_protocol::time::Timestamp;

use super::faults::{fill, move_topic};
use super::support::*;
use crate::support::test_cluster::{Seen, TestCluster};

const DLQ: &str = "dlq.g";
const NAME: &str = "errors.deadletterqueue.topic.name";
const COPY: &str = "errors.deadletterqueue.copy.record.enable";
const ENABLE: &str = "errors.deadletterqueue.group.enable";
const PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const AUTO_CREATE: &str = "errors.deadletterqueue.auto.create.topics.enable";
const TOPIC: i8 = 2;
const CLUSTER: (i8, &str) = (4, "");
/// Longer than the wait for a response and the delay before the next attempt.
const RETRY_MS: u64 = 4_000;

/// Returns a queue with the records `a`, `b` and `c`, whose dead letter topic does not exist.
fn without_topic(nodes: u32, prepare: impl FnOnce(&mut TestCluster)) -> Queue {
    let mut queue = Queue::new(nodes, |cluster| {
        cluster.watch = Some(|_, _, seen| match seen {
            Seen::Event(Event::DeadLetterWarning { message, .. }) => Some(message.clone()),
            _ => None,
        });
        prepare(cluster);
    });
    queue.configure(NAME, DLQ);
    queue.configure(COPY, "true");
    queue.append_values("t", &["a", "b", "c"], 1);
    queue
}

fn create_topic(queue: &mut Queue) {
    queue.create(DLQ);
    queue.alter_config((TOPIC, DLQ), ENABLE, "true");
    queue.pass(1_000);
}

fn with_topic(nodes: u32) -> Queue {
    let mut queue = without_topic(nodes, |_| {});
    create_topic(&mut queue);
    queue
}

/// Rejects `b`, and accepts the others.
fn reject_one(queue: &mut Queue) -> Member {
    let mut member = queue.member("a");
    assert_eq!(queue.fetch(&mut member, 3, &[]), "0-2x1");
    assert_eq!(queue.acknowledge(&mut member, &[(0, 2, &[ACCEPT, REJECT, ACCEPT])]), "");
    member
}

fn records(queue: &mut Queue, topic: &str) -> Vec<Record> {
    let mut records = Vec::new();
    loop {
        let data = crate::transactions::support::Fixture::fetch(queue, topic, records.len() as i64, 0);
        if data.high_watermark == records.len() as i64 {
            return records;
        }
        let batches = views(data.records.unwrap().0.concat().into(), Check::Crc);
        records.extend(batches.flat_map(|batch| batch.unwrap().records().unwrap()));
    }
}

fn text(bytes: Option<&bytes::Bytes>) -> &str {
    bytes.map_or("-", |bytes| str::from_utf8(bytes).unwrap())
}

/// Describes each letter as `OFFSETxCOUNT=VALUE`.
fn letters(queue: &mut Queue) -> Vec<String> {
    let describe = |it: &Record| {
        format!("{}x{}={}", text(it.headers[2].1.as_ref()), text(it.headers[4].1.as_ref()), text(it.value.as_ref()))
    };
    records(queue, DLQ).iter().map(describe).collect()
}

fn metrics(queue: &mut Queue) -> SharePartitionMetrics {
    let leader = queue.leader("t");
    queue.cluster.metrics(leader).share_partitions
}

#[track_caller]
fn assert_warned(queue: &mut Queue, words: &str) {
    queue.pass(RETRY_MS);
    let log = std::mem::take(&mut queue.cluster.log);
    assert!(matches!(&log[..], [line] if line.contains(words)), "{log:?}");
}

#[test]
fn letters_have_kafkas_headers_and_only_the_key_and_value_of_their_record() {
    let mut queue = with_topic(1);
    let mut batch = Builder::new();
    batch.push(Timestamp(1), Some(b"key"), Some(b"d"), &[("own".into(), None)]);
    queue.append_batch("t", batch.build_with(Compressor::new(Compression::Gzip)));
    let mut member = reject_one(&mut queue);
    for count in 1..=5 {
        assert_eq!(queue.fetch(&mut member, 1, &[]), format!("3-3x{count}"));
        assert_eq!(queue.acknowledge(&mut member, &[(3, 3, &[RELEASE])]), "");
    }
    assert_eq!(queue.progress(), (4, 0));
    let records = records(&mut queue, DLQ);
    let headers = |at: usize| -> Vec<_> {
        records[at].headers.iter().map(|(name, value)| format!("{name}={}", text(value.as_ref()))).collect()
    };
    let expected = |offset, count, message| {
        ["topic=t", "partition=0", offset, "group=g", count, message].map(|it| format!("__dlq.errors.{it}"))
    };
    assert_eq!(headers(0), expected("offset=1", "delivery.count=1", "message=Offset rejected by client."));
    let message = "message=Offset delivery count exceeded the threshold.";
    assert_eq!(headers(1), expected("offset=3", "delivery.count=5", message));
    assert_eq!([text(records[1].key.as_ref()), text(records[1].value.as_ref())], ["key", "d"]);
    assert!(records[1].timestamp > Timestamp(1), "a letter has the time of its writing");
    assert_eq!((records.len(), metrics(&mut queue).dead_letters_written), (2, 2));
}

#[test]
fn expired_locks_and_a_lowered_limit_give_letters_without_copies_by_default() {
    let mut queue = with_topic(1);
    queue.configure(COPY, "false");
    let mut member = queue.member("a");
    assert_eq!(queue.fetch(&mut member, 3, &[]), "0-2x1");
    assert_eq!(queue.fetch(&mut member, 3, &[(0, 2, &[RELEASE])]), "0-2x2");
    assert_eq!(queue.acknowledge(&mut member, &[(0, 1, &[RELEASE, ACCEPT])]), "");
    queue.configure("share.delivery.count.limit", "2");
    assert_eq!(queue.fetch(&mut member, 3, &[]), "");
    queue.pass(LOCK_MS + 100);
    assert_eq!(letters(&mut queue), ["0x2=-", "2x2=-"]);
    assert_eq!((queue.progress(), metrics(&mut queue).dead_letters_incomplete), ((3, 0), 0));
}

#[test]
fn record_waits_until_its_topic_exists_has_the_prefix_and_allows_letters() {
    let mut queue = without_topic(1, |_| {});
    let mut member = reject_one(&mut queue);
    assert_warned(&mut queue, "dlq.g does not exist");
    queue.create(DLQ);
    assert_warned(&mut queue, "set errors.deadletterqueue.group.enable=true");
    queue.alter_config(CLUSTER, PREFIX, "dead-");
    queue.alter_config((TOPIC, DLQ), ENABLE, "true");
    assert_warned(&mut queue, "does not start with \"dead-\"");
    assert_eq!((queue.progress(), queue.fetch(&mut member, 3, &[])), ((1, 1), String::new()));
    assert_eq!((letters(&mut queue).len(), metrics(&mut queue).dead_letters_pending), (0, 1));
    queue.alter_config(CLUSTER, PREFIX, "");
    queue.pass(RETRY_MS);
    assert_eq!((letters(&mut queue), queue.progress()), (vec!["1x1=b".into()], (3, 0)));
}

#[test]
fn brokers_create_the_topic_if_they_may() {
    let mut queue = without_topic(3, |_| {});
    queue.alter_config(CLUSTER, AUTO_CREATE, "true");
    reject_one(&mut queue);
    queue.pass(RETRY_MS);
    assert_eq!((letters(&mut queue), queue.progress()), (vec!["1x1=b".into()], (3, 0)));
}

#[test]
fn waiting_records_count_against_the_lock_limit() {
    let mut queue = without_topic(1, |cluster| cluster.settings.group_protocols.share.record_locks_max.default = 3);
    queue.append(&[1]);
    let mut member = queue.member("a");
    assert_eq!(queue.fetch(&mut member, 9, &[]), "0-2x1");
    assert_eq!(queue.wait(&mut member, 9, &[(0, 2, &[REJECT])]), "pending");
    create_topic(&mut queue);
    assert_eq!(queue.response(&member), "3-3x1");
}

#[test]
fn pending_letter_survives_a_crash_with_and_without_a_checkpoint() {
    for has_checkpoint in [false, true] {
        let mut queue = without_topic(1, |_| {});
        reject_one(&mut queue);
        if has_checkpoint {
            fill(&mut queue);
            assert!(queue.cluster.nodes[&NodeId(1)].broker.status().groups.iter().any(|it| it.checkpoint.0 > 50));
        }
        queue.cluster.restart(NodeId(1));
        queue.cluster.ready();
        create_topic(&mut queue);
        assert_eq!((letters(&mut queue), queue.progress().0), (vec!["1x1=b".into()], 3));
    }
}

/// Returns a queue whose dead letter topic has one replica, on a broker that does not lead `t`.
fn with_remote_topic() -> Queue {
    let mut queue = with_topic(3);
    let other = queue.leader("t").0 % 3 + 1;
    move_topic(&mut queue, DLQ, &[other.cast_signed()]);
    queue
}

fn carries(envelope: &Envelope, kind: &str) -> bool {
    envelope.coordinator_messages.iter().any(|message| format!("{message:?}").contains(kind))
}

#[test]
fn next_leader_writes_the_letter_that_was_lost_or_unconfirmed() {
    let loses_request: fn(NodeId, NodeId, &Envelope) -> bool = |_, _, envelope| carries(envelope, "DeadLetters {");
    let loses_response: fn(NodeId, NodeId, &Envelope) -> bool = |_, _, it| carries(it, "DeadLettersWritten");
    for (loses, written) in [(loses_request, 0), (loses_response, 1)] {
        let mut queue = with_remote_topic();
        queue.cluster.loses = loses;
        let member = reject_one(&mut queue);
        assert_eq!((letters(&mut queue).len(), metrics(&mut queue).dead_letters_pending), (written, 1));
        queue.cluster.stop(member.node);
        queue.cluster.lose(member.node);
        queue.cluster.loses = |_, _, _| false;
        queue.pass(RETRY_MS);
        assert_eq!((letters(&mut queue), queue.progress()), (vec!["1x1=b".to_owned(); written + 1], (3, 0)));
    }
}

#[test]
fn letter_is_written_although_the_clock_of_its_sender_is_ahead() {
    let mut queue = with_remote_topic();
    queue.cluster.delays = |envelope| carries(envelope, "DeadLetters {");
    reject_one(&mut queue);
    // All brokers of a test share one clock, so it is set back while the letter is on its way.
    queue.cluster.now.wall.0 -= 2 * 3_600_000;
    let now = queue.cluster.now.wall;
    let envelope = queue.cluster.delayed.pop().expect("the letter was sent");
    queue.cluster.inputs.push_back((envelope.to, Input::Peer { from: envelope.from, envelope }));
    queue.cluster.settle();
    assert_eq!(records(&mut queue, DLQ).iter().map(|it| it.timestamp).collect::<Vec<_>>(), [now]);
}

#[test]
fn next_leader_keeps_the_letter_although_its_metadata_lacks_the_config() {
    // The network's filter cannot capture a variable.
    static STALE: OnceLock<NodeId> = OnceLock::new();
    let mut queue = without_topic(3, |_| {});
    queue.configure(NAME, "");
    queue.pass(500);
    let leader = queue.leader("t");
    let is_follower = |node: &NodeId| {
        let groups = queue.cluster.nodes[node].broker.status().groups;
        *node != leader && !groups.iter().any(|it| it.group == RaftGroupId::CONTROLLER && it.serving)
    };
    let stale = *STALE.get_or_init(|| (1..=3).map(NodeId).find(is_follower).unwrap());
    // One follower gets only the entries of partitions, so it wins the next election.
    queue.cluster.loses = |_, to, envelope| {
        let mut appends = envelope.messages.iter().filter(|it| !it.raft.entries.is_empty());
        appends.any(|it| (it.group == RaftGroupId::CONTROLLER) == (Some(&to) == STALE.get()))
    };
    queue.configure(NAME, DLQ);
    reject_one(&mut queue);
    let stopped = queue.cluster.stop(leader);
    queue.cluster.lose(leader);
    queue.cluster.loses =
        |_, to, it| Some(&to) == STALE.get() && it.messages.iter().any(|it| it.group == RaftGroupId::CONTROLLER);
    queue.pass(RETRY_MS);
    assert_eq!((queue.leader("t"), metrics(&mut queue).dead_letters_pending), (stale, 1));
    queue.cluster.loses = |_, _, _| false;
    queue.cluster.start_again(leader, stopped);
    queue.pass(RETRY_MS);
    create_topic(&mut queue);
    queue.pass(RETRY_MS);
    assert_eq!(letters(&mut queue), ["1x1=b"]);
}

#[test]
fn record_waits_while_the_leader_of_its_topic_is_down() {
    let mut queue = with_remote_topic();
    let node = queue.leader(DLQ);
    let stopped = queue.cluster.stop(node);
    reject_one(&mut queue);
    queue.pass(RETRY_MS);
    assert_eq!(queue.progress(), (1, 1));
    assert!(metrics(&mut queue).dead_letter_errors > 0);
    queue.cluster.start_again(node, stopped);
    queue.pass(RETRY_MS);
    assert_eq!((letters(&mut queue), queue.progress()), (vec!["1x1=b".into()], (3, 0)));
}

#[test]
fn rejection_that_is_not_committed_gives_no_letter() {
    let mut queue = with_remote_topic();
    let mut member = queue.member("a");
    assert_eq!(queue.fetch(&mut member, 3, &[]), "0-2x1");
    queue.cluster.loses = |_, _, envelope| envelope.messages.iter().any(|it| !it.raft.entries.is_empty());
    assert_eq!(queue.acknowledge(&mut member, &[(0, 2, &[REJECT])]), "pending");
    queue.pass(100);
    queue.cluster.stop(member.node);
    queue.cluster.lose(member.node);
    queue.cluster.loses = |_, _, _| false;
    queue.pass(RETRY_MS);
    assert_eq!((letters(&mut queue).len(), queue.progress()), (0, (0, 3)));
}

#[test]
fn deleted_or_oversized_record_gets_a_letter_without_its_copy() {
    let mut queue = without_topic(1, |_| {});
    queue.append_values("t", &[&"x".repeat(1_000), "e"], 1);
    let mut member = reject_one(&mut queue);
    assert_eq!(queue.fetch(&mut member, 2, &[]), "3-4x1");
    assert_eq!(queue.acknowledge(&mut member, &[(3, 4, &[REJECT])]), "");
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 2 }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    queue.request("t", 2, DeleteRecordsRequest { topics, timeout_ms: 1_000 });
    queue.create(DLQ);
    queue.alter_config((TOPIC, DLQ), "max.message.bytes", "500");
    queue.alter_config((TOPIC, DLQ), ENABLE, "true");
    queue.pass(RETRY_MS);
    assert_eq!(letters(&mut queue), ["1x1=-", "3x1=-", "4x1=e"]);
    assert_eq!((queue.progress(), metrics(&mut queue).dead_letters_incomplete), ((5, 0), 2));
    assert!(queue.cluster.log.iter().any(|line| line.contains("without their records, from offset 3")));
}

#[test]
fn letters_are_dropped_with_a_warning_by_removing_the_config_or_resetting_the_offsets() {
    for resets in [false, true] {
        let mut queue = without_topic(1, |_| {});
        reject_one(&mut queue);
        assert_warned(&mut queue, "does not exist");
        if resets {
            queue.reset("t", 3);
        } else {
            queue.configure(NAME, "");
        }
        assert_warned(&mut queue, "dropped 1 pending dead letters");
        assert_eq!((queue.progress(), metrics(&mut queue).dead_letters_dropped), ((3, 0), 1));
    }
}

#[test]
fn invalid_names_and_lower_levels_are_refused() {
    let mut queue = Queue::new(1, |_| {});
    for (name, reason) in [("__consumer_offsets", "must not start with '__'"), ("a b", "a b")] {
        let message = queue.try_alter_config((32, "g"), NAME, name).unwrap();
        assert!(message.contains(reason), "{message}");
    }
    let mut queue = Queue::new(1, |cluster| _ = cluster.newest.insert(NodeId(1), FeatureLevel(15)));
    for (resource, name) in
        [((32, "g"), NAME), ((32, "g"), COPY), ((TOPIC, "t"), ENABLE), (CLUSTER, PREFIX), (CLUSTER, AUTO_CREATE)]
    {
        let message = queue.try_alter_config(resource, name, "true").unwrap();
        assert!(message.contains("feature level 16") && message.ends_with(UPGRADE_HINT), "{message}");
    }
}
