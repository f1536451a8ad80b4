//! Models the requests about the cluster as a whole: brokers, leaders, the controller and features.

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody, SUPPORTED};
use tidelog_protocol::level::FEATURE;

use super::{
    ANY_NUMBER, ANY_TEXT, Cluster, Context, PORT, TRANSACTIONS_FROM, code, distinct, fail_if, host, is_internal,
    is_legal, message_for, operations,
};

const METADATA_VERSION: (&str, i16) = ("metadata.version", 25);
const TOPIC_OPERATIONS: &[i32] = &[3, 4, 5, 6, 7, 8, 10, 11];
const CLUSTER_OPERATIONS: &[i32] = &[5, 7, 8, 9, 10, 11, 12];

/// Returns the features of Kafka that a level has, each with its version.
fn kafka_features(level: i16) -> impl Iterator<Item = (&'static str, i16)> {
    let share_version = if level >= 16 { 2 } else { 1 };
    let all =
        [("transaction.version", 2, TRANSACTIONS_FROM), ("group.version", 1, 10), ("share.version", share_version, 11)];
    all.into_iter().filter(move |(.., first)| level >= *first).map(|(name, version, _)| (name, version))
}

impl Cluster {
    pub(super) fn metadata(&self, cx: &Context<'_>, request: &MetadataRequest) -> MetadataResponse {
        let wanted = request.topics.as_deref().expect("the model does not support requests for all topics");
        let by_id = wanted.iter().any(|topic| topic.name.is_none() || topic.topic_id != TopicId::ZERO);
        let topics = if by_id && cx.version < 12 {
            wanted.iter().map(|topic| no_topic(topic, ErrorCode::InvalidRequest)).collect()
        } else {
            let topic = |topic| self.topic(topic, request.include_topic_authorized_operations);
            distinct(wanted, PartialEq::eq).into_iter().map(topic).collect()
        };
        let broker = |&node_id| MetadataResponseBroker { node_id, host: host(node_id), port: PORT, rack: None };
        MetadataResponse {
            brokers: self.clocks.keys().map(broker).collect(),
            cluster_id: Some(self.id.clone()),
            controller_id: self.controller.leader,
            topics,
            cluster_authorized_operations: operations(
                request.include_cluster_authorized_operations,
                CLUSTER_OPERATIONS,
            ),
            ..Default::default()
        }
    }

    fn topic(&self, request: &MetadataRequestTopic, with_operations: bool) -> MetadataResponseTopic {
        let name = request.name.as_deref().unwrap_or_default();
        let name = match self.named(name, request.topic_id) {
            Ok(name) => name,
            Err(error @ ErrorCode::UnknownTopicId) => {
                let (error_code, topic_id) = (error.code(), request.topic_id);
                return MetadataResponseTopic { error_code, name: None, topic_id, ..Default::default() };
            }
            Err(_) if request.name.is_none() => return no_topic(request, ErrorCode::InvalidRequest),
            Err(_) if !is_legal(name) => return no_topic(request, ErrorCode::InvalidTopicException),
            Err(error) => {
                let topic_authorized_operations = operations(with_operations, TOPIC_OPERATIONS);
                return MetadataResponseTopic { topic_authorized_operations, ..no_topic(request, error) };
            }
        };
        let (topic_id, partitions) = &self.topics[&name];
        let partitions = (0..).zip(partitions).map(|(partition_index, placed)| MetadataResponsePartition {
            partition_index,
            leader_id: placed.leader,
            leader_epoch: placed.epoch,
            replica_nodes: placed.replicas.clone(),
            isr_nodes: placed.replicas.clone(),
            ..Default::default()
        });
        MetadataResponseTopic {
            error_code: 0,
            is_internal: is_internal(&name),
            name: Some(name),
            topic_id: *topic_id,
            partitions: partitions.collect(),
            topic_authorized_operations: operations(with_operations, TOPIC_OPERATIONS),
        }
    }

    pub(super) fn describe(&self, cx: &mut Context<'_>, request: &DescribeClusterRequest) -> DescribeClusterResponse {
        cx.may_be_stale = true;
        let endpoint_type = request.endpoint_type;
        let result = fail_if(endpoint_type == 2, ErrorCode::MismatchedEndpointType)
            .and(fail_if(endpoint_type != 1, ErrorCode::UnsupportedEndpointType));
        let (error_code, error_message) = (code(&result), message_for(&result));
        let response = DescribeClusterResponse { error_code, error_message, endpoint_type, ..Default::default() };
        if result.is_err() {
            return response;
        }
        let broker = |&broker_id| DescribeClusterBroker {
            broker_id,
            host: host(broker_id),
            port: PORT,
            rack: None,
            ..Default::default()
        };
        DescribeClusterResponse {
            cluster_id: self.id.clone(),
            controller_id: self.controller.leader,
            brokers: self.clocks.keys().map(broker).collect(),
            cluster_authorized_operations: operations(
                request.include_cluster_authorized_operations,
                CLUSTER_OPERATIONS,
            ),
            ..response
        }
    }

    pub(super) fn quorum(
        &self,
        cx: &mut Context<'_>,
        request: &DescribeQuorumRequest,
        actual: &DescribeQuorumResponse,
    ) -> DescribeQuorumResponse {
        cx.may_be_stale = true;
        let topic_name = "__cluster_metadata".to_owned();
        let partitions = vec![DescribeQuorumPartition { partition_index: 0 }];
        if request.topics != [DescribeQuorumTopic { topic_name: topic_name.clone(), partitions }] {
            let error_code = ErrorCode::UnknownTopicOrPartition.code();
            return DescribeQuorumResponse { error_code, error_message: Some(ANY_TEXT.into()), ..Default::default() };
        }
        let actual = actual.topics.first().and_then(|topic| topic.partitions.first()).cloned().unwrap_or_default();
        let votes = |node: &i32| self.controller.replicas.contains(node);
        let member = |node: &i32| {
            let same = actual.current_voters.iter().chain(&actual.observers).find(|it| it.replica_id == *node);
            let unknown = if votes(node) { -1 } else { 0 };
            DescribeQuorumReplica {
                replica_id: *node,
                replica_directory_id: same.map_or(TopicId::ZERO, |it| it.replica_directory_id),
                // Kafka forwards this request to the leader. In tidelog, any broker responds with its own state and
                // the leader's last report, which may be out of date.
                log_end_offset: if [self.controller.leader, *node].contains(&cx.node) {
                    actual.high_watermark
                } else {
                    same.map_or(unknown, |it| it.log_end_offset.max(unknown))
                },
                // The model does not know when the brokers last exchanged messages.
                last_fetch_timestamp: same.map_or(-1, |it| it.last_fetch_timestamp),
                last_caught_up_timestamp: same.map_or(-1, |it| it.last_caught_up_timestamp),
            }
        };
        // A data directory that applied to join may still be listed after it is gone.
        let applicants = actual.observers.iter().filter(|it| it.log_end_offset < 0).cloned();
        let partition = DescribeQuorumPartitionState {
            leader_id: self.controller.leader,
            leader_epoch: self.controller.epoch,
            high_watermark: ANY_NUMBER,
            current_voters: self.controller.replicas.iter().map(member).collect(),
            observers: self.clocks.keys().filter(|node| !votes(node)).map(member).chain(applicants).collect(),
            ..Default::default()
        };
        let listener = |node| DescribeQuorumListener { name: "PLAINTEXT".into(), host: host(node), port: PORT as i16 };
        let node = |&node_id| DescribeQuorumNode { node_id, listeners: vec![listener(node_id)] };
        let topics = vec![DescribeQuorumTopicState { topic_name, partitions: vec![partition] }];
        DescribeQuorumResponse { topics, nodes: self.clocks.keys().map(node).collect(), ..Default::default() }
    }

    /// Models AddRaftVoter for a data directory that never applied to join.
    pub(super) fn add_unknown_voter(&self, cx: &Context<'_>, request: &AddRaftVoterRequest) -> AddRaftVoterResponse {
        let error = match &request.cluster_id {
            Some(id) if *id != self.id => ErrorCode::InconsistentClusterId,
            _ if request.voter_id >= 0 && cx.node != self.controller.leader => ErrorCode::NotController,
            _ => ErrorCode::InvalidRequest,
        };
        AddRaftVoterResponse { throttle_time_ms: 0, error_code: error.code(), error_message: Some(ANY_TEXT.into()) }
    }

    pub(super) fn versions(&self) -> ApiVersionsResponse {
        let apis = SUPPORTED.iter().map(|&(api, min_version, max_version)| ApiVersion {
            api_key: api.code(),
            min_version,
            max_version,
        });
        let mut response = ApiVersionsResponse { api_keys: apis.collect(), ..Default::default() };
        if self.newest_level > 0 {
            let known = SupportedFeatureKey { name: FEATURE.into(), min_version: 1, max_version: self.newest_level };
            (response.supported_features, response.finalized_features_epoch) = (vec![known], ANY_NUMBER);
        }
        if self.level > 0 {
            let (name, max_version_level, min_version_level) = (FEATURE.into(), self.level, self.level);
            response.finalized_features.push(FinalizedFeatureKey { name, max_version_level, min_version_level });
        }
        for (name, version) in kafka_features(self.newest_level) {
            let supported = SupportedFeatureKey { name: name.into(), min_version: 1, max_version: version };
            response.supported_features.push(supported);
        }
        for (name, version) in kafka_features(self.level) {
            let finalized =
                FinalizedFeatureKey { name: name.into(), max_version_level: version, min_version_level: version };
            response.finalized_features.push(finalized);
        }
        if self.newest_level > 0 {
            let (name, version) = METADATA_VERSION;
            let supported = SupportedFeatureKey { name: name.into(), min_version: version, max_version: version };
            response.supported_features.push(supported);
            let finalized =
                FinalizedFeatureKey { name: name.into(), max_version_level: version, min_version_level: version };
            response.finalized_features.push(finalized);
        }
        response
    }

    pub(super) fn update_features(
        &self,
        cx: &mut Context<'_>,
        request: &UpdateFeaturesRequest,
    ) -> UpdateFeaturesResponse {
        cx.may_be_stale = true;
        let raises = |update: &FeatureUpdateKey| {
            let known = (self.level..=self.newest_level).contains(&update.max_version_level);
            update.feature == FEATURE && known && update.upgrade_type == 1 && !update.allow_downgrade
        };
        let is_valid = |update: &FeatureUpdateKey| {
            let requested = (update.feature.as_str(), update.max_version_level);
            raises(update) || requested == METADATA_VERSION || kafka_features(self.level).any(|it| it == requested)
        };
        let result = fail_if(cx.node != self.controller.leader, ErrorCode::NotController)
            .and(fail_if(request.feature_updates.len() != 1, ErrorCode::InvalidRequest))
            .and(fail_if(!request.feature_updates.iter().all(is_valid), ErrorCode::InvalidUpdateVersion));
        let (error_code, error_message) = (code(&result), message_for(&result));
        if cx.version >= 2 || result == Err(ErrorCode::NotController) {
            return UpdateFeaturesResponse { error_code, error_message, ..Default::default() };
        }
        let features = request.feature_updates.iter().map(|update| update.feature.clone());
        let features = features.chain(request.feature_updates.is_empty().then(|| FEATURE.to_owned()));
        let result = |feature| UpdatableFeatureResult { feature, error_code, error_message: error_message.clone() };
        let results = features.map(result).collect();
        UpdateFeaturesResponse { results, ..Default::default() }
    }
}

fn no_topic(request: &MetadataRequestTopic, error: ErrorCode) -> MetadataResponseTopic {
    let name = request.name.clone().unwrap_or_default();
    MetadataResponseTopic {
        error_code: error.code(),
        is_internal: is_internal(&name),
        name: Some(name),
        ..Default::default()
    }
}

/// Models a cluster without an authorizer, quotas, SCRAM credentials or partition reassignments.
pub(super) fn unsupported_feature(request: &RequestBody) -> ResponseBody {
    let error_message = Some(ANY_TEXT.to_owned());
    match request {
        RequestBody::DescribeAcls(_) => {
            let error_code = ErrorCode::SecurityDisabled.code();
            DescribeAclsResponse { error_code, error_message, ..Default::default() }.into()
        }
        RequestBody::DescribeClientQuotas(_) => {
            DescribeClientQuotasResponse { entries: Some(Vec::new()), ..Default::default() }.into()
        }
        RequestBody::DescribeUserScramCredentials(request) => {
            let results = request.users.iter().flatten().map(|user| DescribeUserScramCredentialsResult {
                user: user.name.clone(),
                error_code: ErrorCode::ResourceNotFound.code(),
                error_message: error_message.clone(),
                credential_infos: Vec::new(),
            });
            DescribeUserScramCredentialsResponse { results: results.collect(), ..Default::default() }.into()
        }
        RequestBody::ListPartitionReassignments(_) => ListPartitionReassignmentsResponse::default().into(),
        other => panic!("the model does not support {:?}", other.api_key()),
    }
}
