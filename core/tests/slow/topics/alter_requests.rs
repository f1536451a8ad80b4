//! What an operator is answered who changes a topic: its configuration, the number of its partitions, where its log starts.

use tidelog_broker::controller::COMMAND_BYTES_MAX;
use tidelog_protocol::id::ConnId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::limits::TOPIC_PARTITIONS_MAX;
use tidelog_protocol::time::Duration;

use crate::support::requests::{batch, body_of, error_of};
use crate::support::test_cluster::{ONE, TestCluster};

const CONN: ConnId = ConnId(1);

/// One broker at this level, with a topic `t` of two partitions.
fn broker(level: FeatureLevel) -> TestCluster {
    let mut cluster = TestCluster::empty(1);
    cluster.newest.insert(ONE, level);
    cluster.start_all();
    cluster.open(ONE, CONN.0);
    assert_eq!(cluster.create(ONE, CONN, ("t", 2, 1), &[]), 0);
    cluster
}

fn errors(codes: impl Iterator<Item = i16>) -> Vec<ErrorCode> {
    codes.map(|code| error_of(code)).collect()
}

/// Gives each of these topics this configuration.
fn alter(cluster: &mut TestCluster, topics: &[&str], configs: &[(&str, &str)], validate_only: bool) -> Vec<ErrorCode> {
    let config = |(name, value): &(&str, &str)| AlterableConfig { name: (*name).into(), value: Some((*value).into()) };
    let resource = |name: &&str| AlterConfigsResource {
        resource_type: 2,
        resource_name: (*name).into(),
        configs: configs.iter().map(config).collect(),
    };
    let request = AlterConfigsRequest { resources: topics.iter().map(resource).collect(), validate_only };
    let answer = body_of!(AlterConfigs, cluster.ask(ONE, CONN, 2, request));
    errors(answer.responses.iter().map(|response| response.error_code))
}

/// Has each of these topics grow to so many partitions.
fn widen(cluster: &mut TestCluster, topics: &[&str], count: i32, validate_only: bool) -> Vec<ErrorCode> {
    let topic = |name: &&str| CreatePartitionsTopic { name: (*name).into(), count, assignments: None };
    let request =
        CreatePartitionsRequest { topics: topics.iter().map(topic).collect(), timeout_ms: 5_000, validate_only };
    let answer = body_of!(CreatePartitions, cluster.ask(ONE, CONN, 3, request));
    errors(answer.results.iter().map(|result| result.error_code))
}

fn partitions_of_t(cluster: &TestCluster) -> usize {
    cluster.nodes[&ONE].broker.inspect().topic("t").expect("it is there").1.len()
}

#[test]
fn a_configuration_is_heeded_unless_it_was_refused_or_only_validated() {
    let mut cluster = broker(FeatureLevel::NEWEST);
    let takes = |cluster: &mut TestCluster| {
        cluster.produce(ONE, CONN, "t", batch(None, &[&"x".repeat(500)], 1)).error_code == 0
    };
    let small = ("max.message.bytes", "200");
    assert_eq!(alter(&mut cluster, &["t", "u"], &[small], true), [ErrorCode::None, ErrorCode::UnknownTopicOrPartition]);
    assert_eq!(alter(&mut cluster, &["t", "t"], &[small], false), [ErrorCode::InvalidRequest; 2]);
    assert_eq!(alter(&mut cluster, &["t"], &[small, small], false), [ErrorCode::InvalidRequest]);
    assert_eq!(alter(&mut cluster, &["t?"], &[small], false), [ErrorCode::InvalidTopicException]);
    for value in ["soon", &"1".repeat(COMMAND_BYTES_MAX)] {
        assert_eq!(alter(&mut cluster, &["t"], &[small, ("retention.ms", value)], false), [ErrorCode::InvalidConfig]);
    }
    assert!(takes(&mut cluster));
    assert_eq!(
        alter(&mut cluster, &["t", "u"], &[small], false),
        [ErrorCode::None, ErrorCode::UnknownTopicOrPartition]
    );
    assert!(!takes(&mut cluster));
    assert_eq!(alter(&mut cluster, &["t"], &[], false), [ErrorCode::None]);
    assert!(takes(&mut cluster), "what is not named is the default again");
}

#[test]
fn a_topic_gets_more_partitions_and_never_fewer() {
    let mut cluster = broker(FeatureLevel::NEWEST);
    for validate_only in [false, true] {
        for count in [1, 2] {
            assert_eq!(widen(&mut cluster, &["t"], count, validate_only), [ErrorCode::InvalidPartitions]);
        }
        assert_eq!(widen(&mut cluster, &["t"], TOPIC_PARTITIONS_MAX + 1, validate_only), [ErrorCode::PolicyViolation]);
        assert_eq!(widen(&mut cluster, &["t", "t"], 3, validate_only), [ErrorCode::InvalidRequest; 2]);
        assert_eq!(widen(&mut cluster, &["u"], 3, validate_only), [ErrorCode::UnknownTopicOrPartition]);
    }
    assert_eq!(
        (widen(&mut cluster, &["t"], TOPIC_PARTITIONS_MAX, true), partitions_of_t(&cluster)),
        (vec![ErrorCode::None], 2)
    );
    assert_eq!((widen(&mut cluster, &["t"], 3, false), partitions_of_t(&cluster)), (vec![ErrorCode::None], 3));
}

#[test]
fn records_are_deleted_up_to_the_end_at_most() {
    let mut cluster = broker(FeatureLevel::NEWEST);
    assert_eq!(cluster.produce(ONE, CONN, "t", batch(None, &["a", "b", "c"], 1)).error_code, 0);
    assert_eq!(cluster.delete_records(ONE, CONN, 4).0, ErrorCode::OffsetOutOfRange);
    assert_eq!(
        [2, 1, -1].map(|offset| cluster.delete_records(ONE, CONN, offset)),
        [2, 2, 3].map(|start| (ErrorCode::None, start))
    );
}

/// An older version could not apply any of it.
#[test]
fn nothing_is_changed_before_the_level_that_knows_of_it() {
    let mut cluster = broker(FeatureLevel(3));
    cluster.pass(Duration::from_secs(1));
    let refused = [ErrorCode::UnsupportedVersion, ErrorCode::UnknownTopicOrPartition];
    for validate_only in [false, true] {
        assert_eq!(alter(&mut cluster, &["t", "u"], &[("retention.ms", "1")], validate_only), refused);
        assert_eq!(widen(&mut cluster, &["t", "u"], 3, validate_only), refused);
    }
    assert_eq!(cluster.delete_records(ONE, CONN, 0).0, ErrorCode::UnsupportedVersion);
}
