//! Draws the guest's requests. Each names one or two resources, so that many are partly allowed.

use std::collections::BTreeMap;

use tidelog_core::id::TopicId;
use tidelog_core::kafka::RequestBody;
use tidelog_core::kafka::batch::Builder;
use tidelog_core::kafka::messages::*;
use tidelog_core::rng::Rng;
use tidelog_core::time::Timestamp;

use super::changes::{self, MISSING_TOPIC};
use super::{build, one};
use crate::scenario::security::TENANT_TOPICS;

const TIMEOUT_MS: i32 = 1_000;
const TOPIC_CONFIGS: i8 = 2;

/// Names of topics, groups or transactional ids, each with a topic id.
struct Names(Vec<(String, TopicId)>);

impl Names {
    fn map<T>(&self, item: impl Fn(String, TopicId) -> T) -> Vec<T> {
        self.0.iter().map(|(name, id)| item(name.clone(), *id)).collect()
    }
}

/// Returns a version and a request. The encoding keeps a topic's name or its id, depending on the version.
pub(super) fn draw(ids: &BTreeMap<String, TopicId>, value_bytes: usize, rng: &mut Rng) -> (i16, RequestBody) {
    let choices = [TENANT_TOPICS[0], TENANT_TOPICS[0], TENANT_TOPICS[1], MISSING_TOPIC, "elsewhere"];
    let mut names: Vec<&str> = (0..rng.between(1, 2)).map(|_| one(rng, &choices)).collect();
    names.dedup();
    let id = |name: &str| ids.get(name).copied().unwrap_or(TopicId([7; 16]));
    let names = Names(names.into_iter().map(|name| (name.to_owned(), id(name))).collect());
    let request = match rng.below(8) {
        0..=3 => records(&names, value_bytes, rng),
        4 | 5 => topics(&names, rng),
        6 => coordinators(&names, rng),
        _ => cluster(rng),
    };
    let (oldest, newest) = request.api_key().served().into_inner();
    // Older versions of Metadata would create the missing topic.
    let oldest = if matches!(request, RequestBody::Metadata(_)) { 4 } else { oldest };
    (if rng.per_mille(400) { newest } else { rng.between(oldest as u64, newest as u64) as i16 }, request)
}

fn records(names: &Names, value_bytes: usize, rng: &mut Rng) -> RequestBody {
    match rng.below(4) {
        0 => {
            let mut batch = Builder::new();
            batch.push(Timestamp(0), None, Some(&vec![b'g'; value_bytes][..]), &[]);
            let partition = PartitionProduceData { index: 0, records: Some(batch.build().into()) };
            let topic_data = names.map(|name, topic_id| TopicProduceData {
                name,
                topic_id,
                partition_data: vec![partition.clone()],
            });
            ProduceRequest { acks: -1, timeout_ms: TIMEOUT_MS, topic_data, transactional_id: None }.into()
        }
        1 | 2 => {
            let partition = FetchPartition { partition_max_bytes: 500, ..Default::default() };
            let topics =
                names.map(|topic, topic_id| FetchTopic { topic, topic_id, partitions: vec![partition.clone()] });
            // A minimum that cannot be reached makes the fetch wait while ACLs change.
            let (min_bytes, replica_id) = (one(rng, &[1, 5_000]), one(rng, &[-1, -1, 1]));
            FetchRequest { topics, min_bytes, replica_id, max_wait_ms: TIMEOUT_MS, ..Default::default() }.into()
        }
        _ => {
            let topics = rng
                .per_mille(500)
                .then(|| names.map(|name, _| MetadataRequestTopic { name: Some(name), topic_id: TopicId::ZERO }));
            MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() }.into()
        }
    }
}

fn topics(names: &Names, rng: &mut Rng) -> RequestBody {
    let (timeout_ms, resource_type) = (TIMEOUT_MS, TOPIC_CONFIGS);
    match rng.below(8) {
        0 => {
            let topics = names.map(|name, _| ListOffsetsTopic { name, partitions: vec![Default::default()] });
            ListOffsetsRequest { topics, ..Default::default() }.into()
        }
        1 => {
            DescribeProducersRequest { topics: names.map(|name, _| TopicRequest { name, partition_indexes: vec![0] }) }
                .into()
        }
        2 => {
            let topics = names.map(|name, _| CreatableTopic {
                name,
                num_partitions: 1,
                replication_factor: 1,
                ..Default::default()
            });
            CreateTopicsRequest { topics, timeout_ms, validate_only: true }.into()
        }
        3 => {
            let topics = names.map(|_, topic_id| DeleteTopicState { name: None, topic_id });
            DeleteTopicsRequest { topics, topic_names: names.map(|name, _| name), timeout_ms }.into()
        }
        4 => {
            let all = || vec![DeleteRecordsPartition { partition_index: 0, offset: -1 }];
            DeleteRecordsRequest {
                topics: names.map(|name, _| DeleteRecordsTopic { name, partitions: all() }),
                timeout_ms,
            }
            .into()
        }
        5 => {
            let topics = names.map(|name, _| CreatePartitionsTopic { name, count: 2, assignments: None });
            CreatePartitionsRequest { topics, timeout_ms, validate_only: false }.into()
        }
        6 => {
            let resources = names.map(|resource_name, _| DescribeConfigsResource {
                resource_type,
                resource_name,
                configuration_keys: None,
            });
            DescribeConfigsRequest { resources, ..Default::default() }.into()
        }
        _ => {
            let resources = names.map(|resource_name, _| AlterConfigsResource {
                resource_type,
                resource_name,
                configs: Vec::new(),
            });
            AlterConfigsRequest { resources, validate_only: false }.into()
        }
    }
}

fn coordinators(names: &Names, rng: &mut Rng) -> RequestBody {
    let (all, id) = (names.map(|name, _| name), one(rng, &["team-x", "elsewhere"]).to_owned());
    match rng.below(9) {
        0 => HeartbeatRequest { group_id: id, ..Default::default() }.into(),
        1 => SyncGroupRequest { group_id: id, ..Default::default() }.into(),
        2 => {
            let topics = names.map(|name, topic_id| OffsetCommitRequestTopic {
                name,
                topic_id,
                partitions: vec![Default::default()],
            });
            OffsetCommitRequest {
                group_id: id,
                generation_id: 1,
                member_id: "unknown".into(),
                topics,
                ..Default::default()
            }
            .into()
        }
        3 => DescribeGroupsRequest { groups: all, include_authorized_operations: true }.into(),
        4 => DeleteGroupsRequest { groups_names: all }.into(),
        5 => ListGroupsRequest::default().into(),
        6 => InitProducerIdRequest::default().into(),
        7 => build::<EndTxnRequest>(|it| it.transactional_id = id).into(),
        _ => build::<DescribeTransactionsRequest>(|it| it.transactional_ids = all).into(),
    }
}

fn cluster(rng: &mut Rng) -> RequestBody {
    match rng.below(8) {
        0 => DescribeAclsRequest::default().into(),
        1 => DescribeQuorumRequest::default().into(),
        2 => DescribeUserScramCredentialsRequest::default().into(),
        3 => DescribeClientQuotasRequest::default().into(),
        _ => changes::draw(rng),
    }
}
