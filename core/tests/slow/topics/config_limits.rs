//! What entries do to a partition at the edges of its configs, what a checkpoint keeps of that, and what a replica makes of entries that
//! it cannot follow.

use bytes::Bytes;
use tidelog_broker::broker::GroupAudit;
use tidelog_broker::coverage;
use tidelog_broker::halt::Halt;
use tidelog_broker::peer_protocol::{Envelope, RaftEntry};
use tidelog_protocol::id::{FileKind, NodeId, RaftGroupId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::Duration;

use crate::support::requests::{batch, body_of};
use crate::support::test_cluster::{ONE, TestCluster};
use crate::topics::changes_under_load::{keyed, new_cluster, read};

/// The entries of partitions in an envelope.
fn entries(envelope: &mut Envelope) -> impl Iterator<Item = &mut RaftEntry> {
    let of_partitions = envelope.messages.iter_mut().filter(|message| message.group != RaftGroupId::CONTROLLER);
    of_partitions.flat_map(|message| &mut message.raft.entries)
}

/// Commits a few large positions in `t` at the broker that coordinates their group.
fn commit(cluster: &mut TestCluster) {
    let conn = cluster.open(ONE, 100);
    let find = || FindCoordinatorRequest { key: "g".into(), ..FindCoordinatorRequest::default() };
    cluster.ask(ONE, conn, 3, find());
    cluster.pass(Duration::from_millis(500));
    let found = body_of!(FindCoordinator, cluster.ask(ONE, conn, 3, find()));
    let node = NodeId(found.node_id as u32);
    let conn = cluster.open(node, 101);
    for committed_offset in 0..8 {
        let committed_metadata = Some("x".repeat(900));
        let partition = OffsetCommitRequestPartition { committed_offset, committed_metadata, ..Default::default() };
        let topics =
            vec![OffsetCommitRequestTopic { name: "t".into(), partitions: vec![partition], ..Default::default() }];
        let request = OffsetCommitRequest { group_id: "g".into(), generation_id: -1, topics, ..Default::default() };
        let answer = body_of!(OffsetCommit, cluster.ask(node, conn, 8, request));
        assert_eq!(answer.topics[0].partitions[0].error_code, 0);
    }
    cluster.pass(Duration::from_secs(1));
}

/// How each partition stands at a broker.
fn audits(cluster: &TestCluster, node: NodeId) -> Vec<GroupAudit> {
    cluster.nodes[&node].broker.inspect().audit(|_| None).groups.split_off(1)
}

#[test]
fn zero_is_a_retention_and_a_time_like_any_other() {
    for (retention, of_1970) in [("0", false), ("60000", true)] {
        let mut cluster = new_cluster(1, 4_000);
        let conn = cluster.open(ONE, 1);
        let configs = [("retention.ms", retention), ("tidelog.retention.by", "timestamp")];
        assert_eq!(cluster.create(ONE, conn, ("t", 1, 1), &configs), 0);
        let time = if of_1970 { 0 } else { cluster.now.wall.0 };
        assert_eq!(cluster.produce(ONE, conn, "t", batch(None, &["x"], time)).error_code, 0);
        cluster.pass(Duration::from_secs(5));
        assert_eq!(cluster.partition(ONE).log_start.0, 1, "{retention}");
    }
}

/// As in Kafka, more than the ratio must be new: with a ratio of one, only `max.compaction.lag.ms` begins a compaction.
#[test]
fn a_log_that_is_just_as_dirty_as_allowed_is_not_compacted() {
    for (ratio, kept) in [("1", 4), ("0.99", 2)] {
        let mut cluster = new_cluster(1, 1_000);
        let conn = cluster.open(ONE, 1);
        let configs = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", ratio)];
        assert_eq!(cluster.create(ONE, conn, ("t", 1, 1), &configs), 0);
        for _ in 0..4 {
            let records = keyed((-1, -1, -1), &[("key", Some(&"x".repeat(800)))], cluster.now.wall.0);
            assert_eq!(cluster.produce(ONE, conn, "t", records).error_code, 0);
        }
        cluster.pass(Duration::from_secs(5));
        assert_eq!(read(&mut cluster, ONE, conn, 4).len(), kept, "{ratio}");
    }
}

/// The last segment is never compacted: if it did not end, the topic would grow for ever.
#[test]
fn segments_of_committed_positions_end_like_any_others() {
    let mut cluster = new_cluster(1, 2_000);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 1), &[]), 0);
    commit(&mut cluster);
    let segments = cluster.nodes[&ONE].disk.files.keys().filter(|file| file.kind() == FileKind::Segment);
    assert!(segments.count() > 1);
}

/// To pass over it would make this replica another than those that know what it says.
#[test]
fn a_version_without_consumer_groups_stops_at_an_entry_of_theirs() {
    let mut cluster = TestCluster::empty(2);
    for node in [ONE, NodeId(2)] {
        cluster.newest.insert(node, FeatureLevel(2));
        cluster.start_empty(node);
    }
    cluster.settle();
    cluster.ready();
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 2), &[]), 0);
    cluster.pass(Duration::from_secs(1));
    cluster.hides_digests = true;
    cluster.spoils = |envelope| {
        for entry in entries(envelope) {
            // Its kind is that of changes of groups; there are none, in their first version.
            (entry.context, entry.data) = (Bytes::from_static(&[8, 3]), Bytes::from_static(&[8, 1]));
        }
    };
    let leader = cluster.leader();
    let conn = cluster.open(leader, 2);
    cluster.produce(leader, conn, "t", batch(None, &["x"], 1));
    cluster.pass(Duration::from_secs(1));
    let halted = &cluster.nodes[&NodeId(3 - leader.0)].halted;
    assert!(matches!(halted, Some(Halt::Newer(_))), "{halted:?}");
}

/// A leader may propose again before its last word is applied, and knows less then than who applies it.
#[test]
fn how_far_a_log_is_to_be_compacted_only_grows_and_never_beyond_its_end() {
    // The log has two records, in a segment that has not ended: a goal that was taken is not reached.
    let cases: [(&[&str], bool); 3] = [(&["\x03"], false), (&["\x02"], true), (&["\x01", "\x00"], true)];
    for (goals, behind) in cases {
        let mut cluster = new_cluster(2, 1_000);
        let conn = cluster.open(ONE, 1);
        assert_eq!(cluster.create(ONE, conn, ("t", 1, 2), &[]), 0);
        cluster.pass(Duration::from_secs(1));
        let leader = cluster.leader();
        let conn = cluster.open(leader, 2);
        assert_eq!(cluster.produce(leader, conn, "t", batch(None, &["a", "b"], cluster.now.wall.0)).error_code, 0);
        cluster.hides_digests = true;
        // On their way batches become entries that say how far to compact: as far as the byte that their record ends with.
        cluster.spoils = |envelope| {
            for entry in entries(envelope) {
                let to = entry.data[entry.data.len() - 2];
                let head = if to > 0 { vec![8, 5, 42, 2, 8, to] } else { vec![8, 5, 42, 0] };
                (entry.context, entry.data) = (head.into(), Bytes::new());
            }
        };
        for goal in goals {
            assert_eq!(cluster.produce(leader, conn, "t", batch(None, &[goal], cluster.now.wall.0)).error_code, 0);
        }
        cluster.pass(Duration::from_millis(500));
        let follower = &cluster.nodes[&NodeId(3 - leader.0)];
        assert_eq!((&follower.halted, follower.broker.inspect().is_compaction_behind()), (&None, behind), "{goals:?}");
        let digests = [1, 2].map(|node| cluster.partition(NodeId(node)).digest);
        assert_ne!(digests[0], digests[1], "replicas that applied other entries can be told apart");
    }
}

/// Heirs of a former topic, how far to compact, consumer groups: none of that is in the records.
#[test]
fn a_replica_that_comes_back_from_a_checkpoint_is_like_one_that_stayed() {
    let mut cluster = TestCluster::empty(2);
    (cluster.settings.checkpoint_bytes, cluster.settings.segment_bytes_max) = (1, 1_000);
    [ONE, NodeId(2)].into_iter().for_each(|node| cluster.start_empty(node));
    cluster.settle();
    cluster.ready();
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 1), &[]), 0);
    assert_eq!(cluster.delete_topic(ONE, "t"), 0);
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 2), &[("cleanup.policy", "compact")]), 0);
    cluster.pass(Duration::from_millis(500));
    let leader = cluster.leader();
    let (conn, follower) = (cluster.open(leader, 2), NodeId(3 - leader.0));
    for _ in 0..3 {
        let records = keyed((-1, -1, -1), &[("key", Some(&"x".repeat(800)))], cluster.now.wall.0);
        assert_eq!(cluster.produce(leader, conn, "t", records).error_code, 0);
    }
    commit(&mut cluster);
    assert!(audits(&cluster, follower)[0].compacted_to.0 > 0);
    cluster.restart(follower);
    cluster.ready();
    cluster.pass(Duration::from_millis(300));
    let states = |node| audits(&cluster, node).iter().map(|audit| (audit.applied, audit.state)).collect::<Vec<_>>();
    assert_eq!(states(follower), states(leader));
}

#[test]
fn a_partition_forgets_the_producers_that_are_too_many_or_too_silent() {
    let mut cluster = TestCluster::empty(1);
    (cluster.settings.producers_max, cluster.settings.producer_expires_after) = (2, Duration::from_secs(1));
    cluster.start_empty(ONE);
    cluster.settle();
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 1), &[]), 0);
    let send = |cluster: &mut TestCluster, id, sequence| {
        let answer = cluster.produce(ONE, conn, "t", batch(Some((id, 0, sequence)), &["x"], 1));
        (answer.error_code, answer.base_offset)
    };
    assert_eq!(send(&mut cluster, 0, 1).0, ErrorCode::OutOfOrderSequenceNumber.code(), "nobody was forgotten yet");
    // What a forgotten producer sends again is appended again.
    assert_eq!([1, 2, 3, 3, 1].map(|id| send(&mut cluster, id, 0).1), [0, 1, 2, 2, 3]);
    cluster.pass(Duration::from_secs(2));
    assert_eq!(send(&mut cluster, 3, 0), (0, 4));
    assert_eq!(cluster.marks[&(ONE, coverage::DUPLICATE_ANSWERED)], 1);
}

#[test]
fn a_producer_is_told_the_brokers_time_only_where_its_records_bear_it() {
    let mut cluster = new_cluster(1, 4_000);
    let conn = cluster.open(ONE, 1);
    for kind in ["CreateTime", "LogAppendTime"] {
        assert_eq!(cluster.create(ONE, conn, (kind, 1, 1), &[("message.timestamp.type", kind)]), 0);
        let now = cluster.now.wall.0;
        let told = cluster.produce(ONE, conn, kind, batch(None, &["x"], now - 5)).log_append_time_ms;
        assert_eq!(told, if kind == "CreateTime" { -1 } else { now });
    }
}

/// Or a client that deletes what it has read, as Kafka Streams does, would leave a file for each request.
#[test]
fn to_delete_some_records_ends_no_segment() {
    let mut cluster = new_cluster(1, 4_000);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 1), &[]), 0);
    assert_eq!(cluster.produce(ONE, conn, "t", batch(None, &["a", "b"], cluster.now.wall.0)).error_code, 0);
    assert_eq!(cluster.delete_records(ONE, conn, 1), (ErrorCode::None, 1));
    assert_eq!(audits(&cluster, ONE)[0].segments, []);
    assert_eq!(cluster.fetch(ONE, conn, "t", 1, 0).last_stable_offset, 2);
}
