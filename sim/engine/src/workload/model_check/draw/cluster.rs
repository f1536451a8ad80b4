//! Generates cluster-level requests. None of them changes the cluster.

use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ApiKey, RequestBody};
use tidelog_protocol::level::FEATURE;

use super::{Draw, Kind, TIMEOUT_MS, UNKNOWN};

pub(super) const KINDS: &[Kind] = &[
    (3, ApiKey::DescribeCluster, describe),
    (4, ApiKey::DescribeQuorum, quorum),
    (2, ApiKey::AddRaftVoter, add_voter),
    (6, ApiKey::UpdateFeatures, update_features),
    (2, ApiKey::ApiVersions, |_| ApiVersionsRequest::default().into()),
    (1, ApiKey::DescribeAcls, |_| DescribeAclsRequest::default().into()),
    (1, ApiKey::DescribeClientQuotas, |_| DescribeClientQuotasRequest::default().into()),
    (1, ApiKey::ListPartitionReassignments, |_| ListPartitionReassignmentsRequest::default().into()),
    (1, ApiKey::DescribeUserScramCredentials, credentials),
];

fn describe(draw: &mut Draw<'_>) -> RequestBody {
    let endpoint_type = draw.one(&[0, 1, 1, 1, 2, 3]);
    DescribeClusterRequest {
        include_cluster_authorized_operations: draw.one_in(2),
        endpoint_type,
        ..Default::default()
    }
    .into()
}

fn quorum(draw: &mut Draw<'_>) -> RequestBody {
    let partition = DescribeQuorumPartition { partition_index: draw.mostly(0, &[-1, 1]) };
    let topic_name = draw.mostly("__cluster_metadata", &[UNKNOWN]).to_owned();
    let topic = DescribeQuorumTopic { topic_name, partitions: vec![partition; draw.mostly(1, &[0, 2])] };
    DescribeQuorumRequest { topics: vec![topic; draw.mostly(1, &[0, 2])] }.into()
}

fn add_voter(draw: &mut Draw<'_>) -> RequestBody {
    let cluster_id = draw.one(&[None, Some(draw.model.cluster().id.clone()), Some(UNKNOWN.to_owned())]);
    let (voter_id, voter_directory_id) = (draw.one(&[-1, 0, 1, 99]), draw.id(UNKNOWN));
    AddRaftVoterRequest { cluster_id, timeout_ms: TIMEOUT_MS, voter_id, voter_directory_id, listeners: Vec::new() }
        .into()
}

fn update_features(draw: &mut Draw<'_>) -> RequestBody {
    let cluster = draw.model.cluster();
    draw.prefer(Some(cluster.controller.leader));
    let (level, validate_only) = (cluster.level, draw.version > 0 && draw.one_in(2));
    let higher = if validate_only { cluster.newest_level } else { level };
    let update = FeatureUpdateKey {
        feature: draw.mostly(FEATURE, &["metadata.version"]).to_owned(),
        max_version_level: draw.one(&[-1, level - 1, level, level, higher, higher, cluster.newest_level + 1]),
        allow_downgrade: draw.one_in(3),
        upgrade_type: draw.mostly(1, &[0, 2, 3]),
    };
    let feature_updates = vec![update; draw.mostly(1, &[0, 2])];
    UpdateFeaturesRequest { timeout_ms: TIMEOUT_MS, feature_updates, validate_only }.into()
}

fn credentials(draw: &mut Draw<'_>) -> RequestBody {
    let users = draw.distinct(|draw| UserName { name: draw.one(&["ann", "bob"]).to_owned() });
    DescribeUserScramCredentialsRequest { users: draw.mostly(Some(users), &[None]) }.into()
}
