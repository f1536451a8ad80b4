//! Positions of a group come and go in entries of bounded size: a commit that is too large is told so, and very many are forgotten in parts.

use tidelog_protocol::id::ConnId;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::limits::{GROUP_NAME_BYTES_MAX, OFFSET_COMMIT_BYTES_MAX};
use tidelog_protocol::time::Duration;
use tidelog_protocol::work_limits::WorkLimit;

use crate::support::requests::{body_of, error_of};
use crate::support::test_cluster::{ONE, TestCluster};

const CONN: ConnId = ConnId(1);

/// A broker that coordinates groups, with a topic `t` of so many partitions.
fn coordinator(partitions: i32) -> TestCluster {
    let mut cluster = TestCluster::new(1);
    cluster.open(ONE, CONN.0);
    cluster.ask(ONE, CONN, 4, FindCoordinatorRequest { coordinator_keys: vec!["g".into()], ..Default::default() });
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.create(ONE, CONN, ("t", partitions, 1), &[]), 0);
    cluster
}

/// Commits offset 7 in these partitions of `t`, each with so many bytes of metadata.
fn commit(
    cluster: &mut TestCluster,
    group: &str,
    partitions: impl IntoIterator<Item = i32>,
    metadata: usize,
) -> Vec<ErrorCode> {
    let partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: 7,
        committed_metadata: Some("m".repeat(metadata)),
        ..Default::default()
    };
    let partitions = partitions.into_iter().map(partition).collect();
    let topics = vec![OffsetCommitRequestTopic { name: "t".into(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: group.into(), generation_id: -1, topics, ..Default::default() };
    let answer = body_of!(OffsetCommit, cluster.ask(ONE, CONN, 8, request));
    let error = |one: &OffsetCommitResponsePartition| error_of(one.error_code);
    answer.topics[0].partitions.iter().map(error).collect()
}

fn positions(cluster: &mut TestCluster, group: &str) -> usize {
    let groups = vec![OffsetFetchRequestGroup { group_id: group.into(), topics: None, ..Default::default() }];
    let request = OffsetFetchRequest { groups, ..Default::default() };
    let answer = body_of!(OffsetFetch, cluster.ask(ONE, CONN, 8, request));
    answer.groups[0].topics.iter().map(|topic| topic.partitions.len()).sum()
}

#[test]
fn what_does_not_fit_into_a_commit_is_refused_and_the_rest_counts() {
    let mut cluster = coordinator(2);
    let most = cluster.settings.groups.metadata_bytes_max as usize;
    assert_eq!(commit(&mut cluster, "g", [0], most + 1), [ErrorCode::OffsetMetadataTooLarge]);
    assert_eq!(commit(&mut cluster, "g", [-1, 2], 0), [ErrorCode::UnknownTopicOrPartition; 2]);
    assert_eq!(commit(&mut cluster, &"g".repeat(GROUP_NAME_BYTES_MAX + 1), [0], 0), [ErrorCode::InvalidGroupId]);
    assert_eq!(positions(&mut cluster, "g"), 0);
    let errors = commit(&mut cluster, "g", std::iter::repeat_n(0, OFFSET_COMMIT_BYTES_MAX / most).chain([1]), most);
    assert_eq!((errors[0], errors[errors.len() - 1]), (ErrorCode::None, ErrorCode::InvalidCommitOffsetSize));
    assert_eq!(positions(&mut cluster, "g"), 1);
}

#[test]
fn a_group_with_more_positions_than_fit_into_an_entry_is_deleted_whole() {
    let group = "g".repeat(GROUP_NAME_BYTES_MAX);
    let count = WorkLimit::GroupEntryBytes.server() / GROUP_NAME_BYTES_MAX;
    let mut cluster = coordinator(count as i32);
    assert_eq!(commit(&mut cluster, &group, 0..count as i32, 0), vec![ErrorCode::None; count]);
    assert_eq!(positions(&mut cluster, &group), count);
    let before = cluster.partition(ONE).commit;
    for expected in [ErrorCode::None, ErrorCode::GroupIdNotFound] {
        let request = DeleteGroupsRequest { groups_names: vec![group.clone()] };
        let answer = body_of!(DeleteGroups, cluster.ask(ONE, CONN, 2, request));
        assert_eq!((answer.results[0].error_code, positions(&mut cluster, &group)), (expected.code(), 0));
    }
    assert!(cluster.partition(ONE).commit.0 > before.0 + 1, "it went in several entries");
}
