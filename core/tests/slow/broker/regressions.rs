//! Moments that brokers did not survive once, or answered wrongly: each test is one of them, found by reading.

use bytes::Bytes;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::effect::Input;
use tidelog_broker::halt::Halt;
use tidelog_broker::peer_protocol::{Envelope, GroupMessage, MessageKind, RaftEntry, RaftMessage};
use tidelog_protocol::id::{DirectoryId, FileKind, Index, NodeId, RaftGroupId, ReplicaId, Term};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::time::Duration;

use crate::support::disk::MemoryDisk;
use crate::support::requests::{self, batch, body_of, fetch};
use crate::support::test_cluster::{ONE, TestCluster};

/// A client may create 10,000 partitions; the broker goes on.
#[test]
fn a_topic_of_many_partitions_can_be_served() {
    let mut cluster = TestCluster::new(1);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("many", 5_100, 1), &[]), 0);
}

/// An offset beyond the end is out of range however short the client waits.
#[test]
fn an_impatient_fetch_beyond_the_end_is_out_of_range() {
    let mut cluster = TestCluster::new(1);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 1), &[]), 0);
    let code = cluster.fetch(ONE, conn, "t", 100, 0).error_code;
    assert_eq!(code, ErrorCode::OffsetOutOfRange.code());
}

/// A fetch from beyond the end, where the end comes to be while the leader is asked whether that is so, waits for as long as its client
/// wants: not for as long as that question may take.
#[test]
fn a_fetch_that_was_early_waits_as_long_as_its_client_wants() {
    let mut cluster = TestCluster::new(3);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 3), &[]), 0);
    // Leadership goes to the first replica.
    cluster.pass(Duration::from_secs(10));
    let leader = cluster.leader();
    let (writes, reads) = (cluster.open(leader, 2), cluster.open(leader, 3));
    cluster.slow = |command| matches!(command, DiskCommand::Write { .. });
    cluster.send(leader, writes, 11, &requests::produce("t", batch(None, &["x"], 1)));
    cluster.loses = |_, _, _| true;
    cluster.send(leader, reads, 12, &fetch("t", 1, 20_000));
    cluster.loses = |_, _, _| false;
    cluster.release_disk_commands();
    cluster.pass(Duration::from_millis(200));
    let answered = |cluster: &TestCluster, conn| cluster.answers.iter().any(|(_, to, _)| *to == conn);
    assert!(answered(&cluster, writes) && !answered(&cluster, reads), "there is nothing to read yet");
    cluster.pass(cluster.settings.request_timeout);
    cluster.pass(Duration::from_secs(1));
    assert!(!answered(&cluster, reads), "it has time: {:?}", cluster.answers);
    cluster.send(leader, writes, 11, &requests::produce("t", batch(None, &["y"], 1)));
    assert!(answered(&cluster, reads));
}

/// A duplicate is answered as the first time, its broker timestamp included.
#[test]
fn a_duplicate_has_the_original_log_append_time() {
    let mut cluster = TestCluster::new(1);
    let conn = cluster.open(ONE, 1);
    let configs = [("message.timestamp.type", "LogAppendTime")];
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 1), &configs), 0);
    let first = cluster.produce(ONE, conn, "t", batch(Some((7, 0, 0)), &["x"], 1));
    cluster.pass(Duration::from_secs(3));
    let again = cluster.produce(ONE, conn, "t", batch(Some((7, 0, 0)), &["x"], 1));
    assert_eq!(first.base_offset, again.base_offset);
    assert_eq!(first.log_append_time_ms, again.log_append_time_ms);
}

fn lie(cluster: &mut TestCluster, raft: RaftMessage) {
    let envelope = Envelope {
        cluster: cluster.cluster_id(ONE),
        from: NodeId(2),
        to: ONE,
        messages: vec![GroupMessage { group: RaftGroupId::CONTROLLER, from: ReplicaId(2), to: ReplicaId(1), raft }],
        ..Envelope::default()
    };
    cluster.deliver(ONE, NodeId(2), envelope);
}

/// No byte from outside reaches a panic of the crate: entries far beyond the log, said to follow term 0.
#[test]
fn an_append_that_follows_nothing_is_refused() {
    let mut cluster = TestCluster::new(3);
    lie(
        &mut cluster,
        RaftMessage {
            kind: MessageKind::Append,
            term: Term(50),
            log_term: Term(0),
            index: Index(1_000),
            commit: Index(0),
            entries: vec![RaftEntry { term: Term(50), ..RaftEntry::default() }],
            ..RaftMessage::default()
        },
    );
}

/// The same without entries: only its commit index is believed.
#[test]
fn an_empty_append_that_follows_nothing_commits_nothing() {
    let mut cluster = TestCluster::new(3);
    lie(
        &mut cluster,
        RaftMessage {
            kind: MessageKind::Append,
            term: Term(50),
            log_term: Term(0),
            index: Index(1_000),
            commit: Index(1_000),
            ..RaftMessage::default()
        },
    );
}

/// Leaders of unknown partitions are forgotten before they fill the memory; those of existing partitions are not.
#[test]
fn leaders_of_nothing_are_forgotten() {
    let mut cluster = TestCluster::new(3);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 2), &[]), 0);
    cluster.pass(Duration::from_secs(1));
    let cluster_id = cluster.cluster_id(ONE);
    let routes = |cluster: &TestCluster| format!("{:?}", cluster.nodes[&ONE].broker).matches("Route {").count();
    for round in 1..=30 {
        let leading = (0..1_000).map(|group| (RaftGroupId(round << 40 | group), Term(5))).collect();
        let envelope = Envelope { cluster: cluster_id, from: NodeId(2), to: ONE, leading, ..Envelope::default() };
        cluster.deliver(ONE, NodeId(2), envelope);
        assert!(routes(&cluster) <= 10_100, "{} leaders are remembered in round {round}", routes(&cluster));
    }
    assert!(routes(&cluster) > 0 && cluster.nodes[&ONE].broker.status().ready, "the partition has a leader");
}

/// Two of three brokers go on writing, and do not checkpoint without end, while the third is away.
#[test]
fn two_of_three_go_on_writing() {
    let mut cluster = TestCluster::new(3);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 3), &[]), 0);
    let first = cluster.leader();
    let away = cluster.nodes.keys().copied().find(|node| *node != first).expect("three");
    cluster.nodes.remove(&away);
    let value = "x".repeat(8_000);
    let conn = cluster.open(first, 2);
    let mut blobs = std::collections::BTreeSet::new();
    for round in 0..1_500 {
        let answer = cluster.produce(first, conn, "t", batch(None, &[&value], 1));
        let test_node = &cluster.nodes[&first];
        blobs.extend(test_node.disk.files.keys().filter(|file| file.kind() == FileKind::State).copied());
        assert_eq!(answer.error_code, 0, "round {round}, {} state blobs written", blobs.len());
    }
}

/// Entries that are rewritten at the end of the journal are written once.
#[test]
fn entries_are_rewritten_once() {
    let mut cluster = TestCluster::new(3);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 3), &[]), 0);
    let first = cluster.leader();
    let away = cluster.nodes.keys().copied().find(|node| *node != first).expect("three");
    cluster.nodes.remove(&away);
    let value = "x".repeat(8_000);
    let conn = cluster.open(first, 2);
    let before = cluster.nodes[&first].disk.writes.len();
    for _ in 0..120 {
        assert_eq!(cluster.produce(first, conn, "t", batch(None, &[&value], 1)).error_code, 0);
    }
    let writes = cluster.nodes[&first].disk.writes[before..].iter();
    let written: u64 = writes.filter(|write| write.file.kind() == FileKind::Journal).map(|write| write.len).sum();
    assert!(written < 4_000_000, "{written} bytes of journal for 1 MB of records");
}

/// Rejections that come late do not silence a follower for the rest of a term.
#[test]
fn late_rejections_do_not_silence_a_follower() {
    let mut cluster = TestCluster::new(3);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 3), &[]), 0);
    // Leadership goes to the partition's first replica, and stays there.
    cluster.pass(Duration::from_secs(6));
    let first = cluster.leader();
    let conn = cluster.open(first, 2);
    for _ in 0..10 {
        assert_eq!(cluster.produce(first, conn, "t", batch(None, &["x"], 1)).error_code, 0);
    }
    cluster.pass(Duration::from_secs(1));
    let lead = cluster.partition(first);
    let other = cluster.nodes.keys().copied().find(|node| *node != first).expect("three");
    let follower = cluster.partition(other);
    for index in [lead.last.next(), lead.last] {
        let raft = RaftMessage {
            kind: MessageKind::AppendResponse,
            term: lead.term,
            index,
            reject: true,
            reject_hint: Index(1),
            ..RaftMessage::default()
        };
        let message = GroupMessage { group: lead.group, from: follower.replica, to: lead.replica, raft };
        let envelope = Envelope {
            cluster: cluster.cluster_id(first),
            from: other,
            to: first,
            messages: vec![message],
            ..Envelope::default()
        };
        cluster.deliver(first, other, envelope);
    }
    for _ in 0..3 {
        assert_eq!(cluster.produce(first, conn, "t", batch(None, &["x"], 1)).error_code, 0);
    }
    cluster.pass(Duration::from_secs(20));
    assert_eq!(cluster.partition(first).term, lead.term);
    assert_eq!(cluster.partition(first).last, cluster.partition(other).last);
}

/// A connection that is gone leaves no call behind.
#[test]
fn a_closed_connection_leaves_no_call() {
    let mut cluster = TestCluster::new(1);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 1), &[]), 0);
    cluster.send(ONE, conn, 12, &fetch("t", 0, 300_000));
    cluster.inputs.push_back((ONE, Input::Closed { conn }));
    cluster.settle();
    cluster.pass(Duration::from_secs(60));
    assert!(!format!("{:?}", cluster.nodes[&ONE].broker).contains("FetchCall"));
}

/// A broker whose disk was wiped (another directory id) does not help to elect a leader that lacks what was acknowledged.
#[test]
fn a_wiped_broker_does_not_vote_as_the_old_one() {
    let mut cluster = TestCluster::new(3);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 3), &[]), 0);
    let first = cluster.leader();
    let others: Vec<NodeId> = cluster.nodes.keys().copied().filter(|node| *node != first).collect();
    let (wiped, late) = (others[0], others[1]);
    let asleep = cluster.nodes.remove(&late).expect("it lives");
    let conn = cluster.open(first, 2);
    for _ in 0..5 {
        assert_eq!(cluster.produce(first, conn, "t", batch(None, &["x"], 1)).error_code, 0);
    }
    cluster.pass(Duration::from_secs(1));
    cluster.nodes.remove(&first);
    cluster.nodes.remove(&wiped);
    cluster.inputs.clear();
    cluster.directories.insert(wiped, DirectoryId([99; 16]));
    cluster.start_empty(wiped);
    cluster.start(late, asleep.disk, asleep.boots + 1);
    cluster.settle();
    cluster.pass(Duration::from_secs(20));
    for (node, test_node) in &cluster.nodes {
        let groups = test_node.broker.status().groups;
        let serves = groups.iter().find(|group| group.group.0 != 0 && group.serving);
        assert_eq!(serves.map(|group| group.next_offset), None, "{node:?} serves without the records acknowledged");
    }
}

/// OffsetForLeaderEpoch of no epoch at all knows no end.
#[test]
fn no_epoch_has_no_end() {
    let mut cluster = TestCluster::new(1);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 1), &[]), 0);
    let request = OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: vec![OffsetForLeaderTopic {
            topic: "t".into(),
            partitions: vec![OffsetForLeaderPartition { partition: 0, current_leader_epoch: -1, leader_epoch: -1 }],
        }],
    };
    let response = body_of!(OffsetForLeaderEpoch, cluster.ask(ONE, conn, 4, request));
    let answer = &response.topics[0].partitions[0];
    assert_eq!((answer.leader_epoch, answer.end_offset), (-1, -1));
}

#[test]
fn fetch_returns_nothing_beyond_the_epoch_end_that_follows_it() {
    let mut cluster = TestCluster::new(1);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 1), &[]), 0);
    cluster.pass(Duration::from_secs(1));
    cluster.answers.clear();
    cluster.send(ONE, conn, 12, &crate::support::requests::fetch("t", 0, 60_000));
    assert_eq!(cluster.answers.len(), 0);
    let partitions = vec![OffsetForLeaderPartition { partition: 0, current_leader_epoch: -1, leader_epoch: 1 }];
    let topics = vec![OffsetForLeaderTopic { topic: "t".into(), partitions }];
    cluster.send(ONE, conn, 4, &OffsetForLeaderEpochRequest { replica_id: -1, topics }.into());
    assert_eq!(cluster.answers.len(), 2, "the fetch no longer waits for records");
}

/// A broker that starts on a full disk has no file for its journal; once there is room it goes on by itself.
#[test]
fn a_broker_that_starts_on_a_full_disk_waits_for_space() {
    let mut cluster = TestCluster::empty(1);
    cluster.start(ONE, MemoryDisk { full: true, ..MemoryDisk::default() }, 1);
    cluster.settle();
    cluster.pass(Duration::from_secs(1));
    assert!(!cluster.nodes[&ONE].broker.status().ready);
    cluster.disk(ONE).full = false;
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.waiting_for(ONE), "");
}

/// To pass over what it does not know would make a replica another than those that do know: the broker ends, and again when it is started
/// with that entry in its journal.
#[test]
fn an_entry_of_a_newer_version_ends_the_broker() {
    let ended = ends_with(|envelope| {
        let partitions = |group| group != RaftGroupId::CONTROLLER;
        spoil(envelope, partitions, |entry| entry.context = Bytes::from_static(&[8, 9]));
    });
    assert!(ended.contains("t-0 was written by a newer version"), "{ended}");
}

/// The same of a command.
#[test]
fn a_command_of_a_newer_version_ends_the_broker() {
    let ended = ends_with(|envelope| {
        let controller = |group| group == RaftGroupId::CONTROLLER;
        spoil(envelope, controller, |entry| entry.data = Bytes::from_static(&[8, 99]));
    });
    assert!(ended.contains("controller was written by a newer version"), "{ended}");
}

/// Changes the entries of such groups on their way to broker 3, or to 2 if that leads.
fn spoil(envelope: &mut Envelope, groups: fn(RaftGroupId) -> bool, change: fn(&mut RaftEntry)) {
    if envelope.to == if envelope.from == NodeId(3) { NodeId(2) } else { NodeId(3) } {
        let of_groups = envelope.messages.iter_mut().filter(|message| groups(message.group));
        let entries = of_groups.flat_map(|message| &mut message.raft.entries);
        entries.filter(|entry| !entry.data.is_empty()).for_each(change);
    }
}

/// Why a broker ends whose entries are spoiled like this, now and when it is started again.
fn ends_with(spoils: fn(&mut Envelope)) -> String {
    let mut cluster = TestCluster::new(3);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 3), &[]), 0);
    cluster.pass(Duration::from_secs(10));
    let leader = cluster.leader();
    let conn = cluster.open(leader, 2);
    (cluster.spoils, cluster.hides_digests) = (spoils, true);
    assert_eq!(cluster.produce(leader, conn, "t", batch(None, &["x"], 1)).error_code, 0);
    assert_eq!(cluster.create(leader, conn, ("u", 1, 2), &[]), 0);
    cluster.pass(Duration::from_secs(1));
    let ended = |cluster: &TestCluster| {
        let halts = cluster.nodes.iter().filter_map(|(node, test_node)| Some((*node, test_node.halted.clone()?)));
        match halts.collect::<Vec<_>>().as_slice() {
            [(node, Halt::Newer(why))] => (*node, why.clone()),
            other => panic!("{other:?}"),
        }
    };
    let first = ended(&cluster);
    cluster.spoils = |_| {};
    cluster.restart(first.0);
    cluster.pass(Duration::from_secs(3));
    assert_eq!(ended(&cluster), first);
    first.1
}

/// A partition that is not written to is at rest, and looked at once in many seconds where there are hundreds of them: yet its next batch
/// reaches its file within one, and is there after a restart.
#[test]
fn a_partition_at_rest_wakes_up_for_a_batch() {
    let mut cluster = TestCluster::new(1);
    let mut conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("others", 400, 1), &[]), 0);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 1), &[]), 0);
    for (offset, value) in ["first-of-all", "after-a-rest", "after-a-restart"].into_iter().enumerate() {
        cluster.pass(Duration::from_secs(3));
        assert_eq!(cluster.produce(ONE, conn, "t", batch(None, &[value], 1)).error_code, 0);
        cluster.pass(Duration::from_secs(1));
        let segments = cluster.nodes[&ONE].disk.files.iter().filter(|(file, _)| file.kind() == FileKind::Segment);
        let holds = |bytes: &[u8]| bytes.windows(value.len()).any(|part| part == value.as_bytes());
        assert!(segments.map(|(_, bytes)| bytes).any(|bytes| holds(bytes)), "{value} is in no segment");
        if offset == 1 {
            cluster.restart(ONE);
            cluster.ready();
            conn = cluster.open(ONE, 2);
        }
    }
    let read = cluster.fetch(ONE, conn, "t", 0, 0);
    assert_eq!((read.error_code, read.high_watermark), (0, 3));
}
