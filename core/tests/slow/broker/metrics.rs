//! The metrics that a broker reports about its traffic, replicas, disk and consumer groups.

use tidelog_broker::broker::{Metrics, MetricsScan};
use tidelog_broker::disk::{DiskCommand, DiskSpace};
use tidelog_broker::effect::Input;
use tidelog_protocol::id::{ConnId, NodeId};
use tidelog_protocol::kafka::batch::Builder;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::time::{Duration, Timestamp};

use crate::support::requests::{batch, body_of, start_at};
use crate::support::test_cluster::{ONE, TestCluster};

/// Every broker has an open connection with this id.
const CONN: ConnId = ConnId(1);

fn start(nodes: u32) -> TestCluster {
    let mut cluster = TestCluster::empty(nodes);
    cluster.settings.groups.offsets_partitions = 1;
    cluster.start_all();
    (1..=nodes).for_each(|node| _ = cluster.open(NodeId(node), CONN.0));
    cluster
}

fn create(cluster: &mut TestCluster, topic: (&str, i32, i16), configs: &[(&str, &str)]) {
    assert_eq!(cluster.create(ONE, CONN, topic, configs), 0);
    cluster.pass(Duration::from_secs(1));
}

fn delete_records(cluster: &mut TestCluster, leader: NodeId, topic: &str, before: i64) {
    let mut request = start_at(before);
    request.topics[0].name = topic.into();
    let response = body_of!(DeleteRecords, cluster.ask(leader, CONN, 2, request));
    assert_eq!(response.topics[0].partitions[0].low_watermark, before);
    cluster.pass(Duration::from_secs(1));
}

/// Returns a broker's metrics, and the number of calls that the scan took.
fn scan(cluster: &TestCluster, node: NodeId) -> (Metrics, usize) {
    let (mut scan, mut calls) = (MetricsScan::default(), 0);
    while !scan.is_complete() {
        cluster.nodes[&node].broker.scan_metrics(&mut scan);
        calls += 1;
    }
    (scan.finish(), calls)
}

fn of_each_broker<T>(cluster: &TestCluster, read: impl Fn(Metrics) -> T) -> Vec<T> {
    cluster.nodes.keys().map(|node| read(cluster.metrics(*node))).collect()
}

fn sum(cluster: &TestCluster, read: impl Fn(Metrics) -> u64) -> u64 {
    of_each_broker(cluster, read).into_iter().sum()
}

/// Returns the lags of all brokers as `group topic lag`.
fn lags(cluster: &TestCluster) -> Vec<String> {
    let lags = of_each_broker(cluster, |it| it.lags).into_iter().flatten();
    lags.map(|it| format!("{} {} {}", it.group, it.topic, it.lag)).collect()
}

fn find_coordinator(cluster: &mut TestCluster) -> NodeId {
    let request = FindCoordinatorRequest { key: "any".into(), ..Default::default() };
    let found = body_of!(FindCoordinator, cluster.ask(ONE, CONN, 3, request));
    cluster.pass(Duration::from_secs(1));
    NodeId(found.node_id.try_into().expect("there is a coordinator"))
}

/// Commits `offsets[n]` for partition `n`.
fn commit(cluster: &mut TestCluster, coordinator: NodeId, group: &str, topic: &str, offsets: &[i64]) {
    let partitions = (0..).zip(offsets).map(|(partition_index, offset)| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: *offset,
        ..Default::default()
    });
    let topic = OffsetCommitRequestTopic { name: topic.into(), partitions: partitions.collect(), ..Default::default() };
    let request = OffsetCommitRequest { group_id: group.into(), topics: vec![topic], ..Default::default() };
    let response = body_of!(OffsetCommit, cluster.ask(coordinator, CONN, 7, request));
    assert!(response.topics[0].partitions.iter().all(|it| it.error_code == 0), "{response:?}");
}

fn preferred_leader(cluster: &TestCluster, topic: &str) -> NodeId {
    let broker = cluster.nodes[&ONE].broker.inspect();
    broker.topic(topic).and_then(|(_, groups)| broker.preferred_leader(groups[0])).expect("the topic exists")
}

#[test]
fn leader_counts_appended_batches_but_not_duplicates_or_rejections() {
    let mut cluster = start(3);
    create(&mut cluster, ("tides", 1, 3), &[]);
    let leader = cluster.leader();
    let records = batch(Some((0, 0, 0)), &["low", "high", "low"], 1);
    assert_eq!(cluster.produce(leader, CONN, "tides", records.clone()).error_code, 0);
    assert_eq!(cluster.produce(leader, CONN, "tides", records.clone()).base_offset, 0, "a duplicate");
    assert_ne!(cluster.produce(leader, CONN, "tides", batch(Some((0, 0, 9)), &["gap"], 1)).error_code, 0);
    cluster.pass(Duration::from_secs(1));

    let size = records.len() as u64;
    let topic = cluster.metrics(leader).topics.remove(0);
    assert_eq!((topic.name.as_str(), topic.traffic.bytes_in, topic.traffic.records_in), ("tides", size, 3));
    assert_eq!(sum(&cluster, |it| it.traffic.records_in), 3, "followers count nothing");
    assert_eq!(of_each_broker(&cluster, |it| (it.log_bytes, it.topics[0].log_bytes)), [(size, size); 3]);
}

#[test]
fn fetched_records_are_counted_from_memory_and_from_disk() {
    let mut cluster = start(1);
    create(&mut cluster, ("tides", 1, 1), &[]);
    // Enough for a checkpoint, so that the first batches are only on disk after a restart.
    let records = batch(None, &["ebb", &"flood".repeat(400)], 1);
    (0..200).for_each(|_| assert_eq!(cluster.produce(ONE, CONN, "tides", records.clone()).error_code, 0));
    let fetch = |cluster: &mut TestCluster, offset: i64| {
        let before = cluster.metrics(ONE).topics[0].traffic;
        let bytes = cluster.fetch(ONE, CONN, "tides", offset, 0).records.map_or(0, |it| it.len()) as u64;
        let after = cluster.metrics(ONE).topics[0].traffic;
        assert_eq!(after.bytes_out - before.bytes_out, bytes);
        assert_eq!(after.records_out - before.records_out, 2 * bytes / records.len() as u64);
        bytes / records.len() as u64
    };
    assert_eq!((fetch(&mut cluster, 396), fetch(&mut cluster, 400)), (2, 0));
    cluster.pass(Duration::from_secs(5));
    cluster.restart(ONE);
    cluster.ready();
    cluster.open(ONE, CONN.0);
    assert!(fetch(&mut cluster, 0) > 1);
    assert!(cluster.marks.contains_key(&(ONE, tidelog_broker::coverage::FETCHED_FROM_DISK)));
}

#[test]
fn deleted_topic_loses_its_series_and_stays_in_the_totals() {
    let mut cluster = start(1);
    create(&mut cluster, ("tides", 1, 1), &[]);
    cluster.produce(ONE, CONN, "tides", batch(None, &["low", "high"], 1));
    let coordinator = find_coordinator(&mut cluster);
    commit(&mut cluster, coordinator, "readers", "tides", &[1]);
    assert_eq!(lags(&cluster), ["readers tides 1"]);

    assert_eq!(cluster.delete_topic(ONE, "tides"), 0);
    let tides = |cluster: &TestCluster| cluster.metrics(ONE).topics.into_iter().find(|it| it.name == "tides");
    assert_eq!(tides(&cluster), None);
    create(&mut cluster, ("tides", 1, 1), &[]);
    assert_eq!(tides(&cluster).map(|it| it.traffic.records_in), Some(0));
    assert_eq!((lags(&cluster).len(), cluster.metrics(ONE).traffic.records_in), (0, 2));
}

#[test]
fn stopped_broker_shows_as_fenced_and_its_partitions_as_degraded() {
    let mut cluster = start(3);
    create(&mut cluster, ("replicated", 3, 3), &[]);
    create(&mut cluster, ("strict", 3, 3), &[("min.insync.replicas", "3")]);
    create(&mut cluster, ("single", 3, 1), &[]);
    let health = |cluster: &TestCluster| {
        let led = [
            sum(cluster, |it| it.leaders),
            sum(cluster, |it| it.under_replicated),
            sum(cluster, |it| it.under_min_isr),
        ];
        assert_eq!(sum(cluster, |it| it.is_controller_leader.into()), 1);
        (led, of_each_broker(cluster, |it| (it.brokers, it.fenced_brokers, it.partitions, it.offline)))
    };
    assert_eq!(health(&cluster), ([9, 0, 0], vec![(3, 0, 7, 0); 3]));

    let stopped = cluster.stop(NodeId(3));
    cluster.pass(Duration::from_secs(12));
    assert_eq!(health(&cluster), ([8, 6, 3], vec![(3, 1, 7, 1); 2]));

    cluster.start_again(NodeId(3), stopped);
    cluster.pass(Duration::from_secs(3));
    assert_eq!(health(&cluster), ([9, 0, 0], vec![(3, 0, 7, 0); 3]));
}

#[test]
fn coordinator_reports_the_lag_of_partitions_that_only_other_brokers_hold() {
    let mut cluster = start(3);
    let coordinator = find_coordinator(&mut cluster);
    let mut remote = None;
    for topic in ["a", "b", "c", "d", "e", "f"] {
        create(&mut cluster, (topic, 1, 1), &[]);
        remote = remote.or(Some((topic, preferred_leader(&cluster, topic))).filter(|it| it.1 != coordinator));
    }
    let (topic, leader) = remote.expect("topics are spread over the brokers");
    commit(&mut cluster, coordinator, "readers", topic, &[0]);
    assert_eq!(lags(&cluster), [format!("readers {topic} 0")]);

    assert_eq!(cluster.produce(leader, CONN, topic, batch(None, &["1", "2", "3", "4", "5"], 1)).error_code, 0);
    commit(&mut cluster, coordinator, "readers", topic, &[2]);
    cluster.pass(Duration::from_secs(1));
    assert_eq!(lags(&cluster), [format!("readers {topic} 3")]);
    assert_eq!(cluster.metrics(coordinator).lags.len(), 1);

    delete_records(&mut cluster, leader, topic, 4);
    assert_eq!(lags(&cluster), [format!("readers {topic} 1")]);

    cluster.ask(coordinator, CONN, 2, DeleteGroupsRequest { groups_names: vec!["readers".into()] });
    assert_eq!(lags(&cluster), [""; 0]);
}

#[test]
fn deleted_records_do_not_count_as_lag() {
    let mut cluster = start(1);
    create(&mut cluster, ("tides", 1, 1), &[]);
    cluster.produce(ONE, CONN, "tides", batch(None, &["1", "2", "3"], 1));
    find_coordinator(&mut cluster);
    commit(&mut cluster, ONE, "readers", "tides", &[1]);
    delete_records(&mut cluster, ONE, "tides", 3);
    assert_eq!(lags(&cluster), ["readers tides 0"]);
}

#[test]
fn lag_ignores_negative_offsets_and_is_never_negative() {
    let mut cluster = start(1);
    create(&mut cluster, ("tides", 2, 1), &[]);
    cluster.produce(ONE, CONN, "tides", batch(None, &["1", "2", "3"], 1));
    find_coordinator(&mut cluster);
    commit(&mut cluster, ONE, "ahead", "tides", &[1, i64::MAX]);
    commit(&mut cluster, ONE, "unset", "tides", &[-1, i64::MIN]);
    assert_eq!(lags(&cluster), ["ahead tides 2"]);
}

#[test]
fn scan_of_many_offsets_takes_several_calls_and_counts_each_group_once() {
    let mut cluster = start(1);
    create(&mut cluster, ("tides", 49, 1), &[]);
    cluster.produce(ONE, CONN, "tides", batch(None, &["1"], 1));
    find_coordinator(&mut cluster);
    let calls_without_groups = scan(&cluster, ONE).1;
    (0..50).for_each(|group| commit(&mut cluster, ONE, &format!("group-{group}"), "tides", &[0; 49]));

    let (found, calls) = scan(&cluster, ONE);
    assert_eq!(calls, calls_without_groups + 2);
    assert_eq!(found.lags.iter().map(|it| it.lag).collect::<Vec<_>>(), [1; 50]);
    assert_eq!(found.consumer_groups.states, [("Empty", 50)].into());
    assert_eq!(found.consumer_groups, cluster.nodes[&ONE].broker.status().consumer_groups);
}

#[test]
fn compaction_backlog_lasts_until_the_segments_are_compacted() {
    let mut cluster = start(1);
    create(&mut cluster, ("latest", 1, 1), &[("cleanup.policy", "compact"), ("segment.ms", "100")]);
    let mut records = Builder::new();
    records.push(Timestamp(1), Some(b"key"), Some(b"value"), &[]);
    let records = records.build();
    // Compaction cannot finish while its reads are held.
    cluster.slow = |command| matches!(command, DiskCommand::Read { .. });
    for _ in 0..2 {
        assert_eq!(cluster.produce(ONE, CONN, "latest", records.clone()).error_code, 0);
        cluster.pass(Duration::from_secs(3));
    }
    let backlog = |cluster: &TestCluster| {
        let found = cluster.metrics(ONE);
        (found.compaction_backlog_partitions, found.compaction_backlog_bytes)
    };
    assert_eq!(backlog(&cluster), (1, records.len() as u64));
    cluster.release_disk_commands();
    cluster.pass(Duration::from_secs(3));
    assert_eq!(backlog(&cluster), (0, 0));
}

#[test]
fn disk_space_from_the_host_appears_in_metrics_and_describe_log_dirs() {
    let mut cluster = start(1);
    let described = |cluster: &mut TestCluster| {
        let response = cluster.ask(ONE, CONN, 4, DescribeLogDirsRequest { topics: None });
        let response = body_of!(DescribeLogDirs, response);
        (response.results[0].total_bytes, response.results[0].usable_bytes)
    };
    assert_eq!((described(&mut cluster), cluster.metrics(ONE).disk_space), ((-1, -1), None));
    let space = DiskSpace::new(u64::MAX, 4_096);
    cluster.inputs.push_back((ONE, Input::DiskSpace(space)));
    assert_eq!((described(&mut cluster), cluster.metrics(ONE).disk_space), ((i64::MAX, 4_096), Some(space)));
}

#[test]
fn full_disk_is_reported_until_space_returns() {
    let mut cluster = start(1);
    create(&mut cluster, ("tides", 1, 1), &[]);
    assert!(!cluster.metrics(ONE).is_disk_full);
    cluster.disk(ONE).full = true;
    let records = batch(None, &[&"flood".repeat(2_000)], 1);
    assert!((0..200).any(|_| cluster.produce(ONE, CONN, "tides", records.clone()).error_code != 0));
    assert!(cluster.metrics(ONE).is_disk_full);
    cluster.disk(ONE).full = false;
    cluster.pass(Duration::from_secs(3));
    assert!(!cluster.metrics(ONE).is_disk_full);
}

#[test]
fn concurrent_requests_for_many_log_sizes_wait_for_slices_and_are_complete() {
    let mut cluster = start(1);
    assert_eq!(cluster.create(ONE, CONN, ("wide", 1_100, 1), &[]), 0);
    let conns = [(); 3].map(|()| cluster.connect_to(ONE));
    for conn in conns {
        cluster.send(ONE, conn, 4, &DescribeLogDirsRequest { topics: None }.into());
        assert!(cluster.take_response(conn).is_none());
    }
    cluster.pass(Duration::from_millis(100));
    for conn in conns {
        let response = body_of!(DescribeLogDirs, cluster.take_response(conn).expect("the scans have ended"));
        let wide = response.results[0].topics.iter().find(|topic| topic.name == "wide").expect("the topic is listed");
        assert!(wide.partitions.iter().map(|partition| partition.partition_index).eq(0..1_100));
    }
}
