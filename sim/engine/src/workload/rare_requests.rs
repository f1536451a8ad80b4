//! Sends requests that no other workload sends, in every supported version.
//!
//! The workload uses responses only to choose the next request. [`tidelog_properties::fields`] checks their fields, and
//! the oracles check that every request gets a response.

use std::collections::BTreeMap;

use tidelog_protocol::kafka::messages::{
    ApiVersionsRequest, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, DescribeClusterRequest,
    DescribeConfigsRequest, DescribeConfigsResource, DescribeQuorumPartition, DescribeQuorumRequest,
    DescribeQuorumTopic, DescribeTopicPartitionsRequest, DescribeTopicPartitionsTopic, MetadataRequest,
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic, PartitionCursor,
};
use tidelog_protocol::kafka::{RequestBody, ResponseBody, SUPPORTED};
use tidelog_protocol::limits::CONNECTION_REQUESTS_MAX;
use tidelog_protocol::rng::Rng;

use super::process::{InFlight, Process, Workload};
use super::program::client_config;
use crate::random::streams;
use crate::scenario::Scenario;

/// Config resource types.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// The endpoint type of brokers in DescribeCluster.
const BROKERS: i8 = 1;

/// The share of runs with this workload in which it also floods brokers.
const FLOODING_RUNS_PER_MILLE: u64 = 150;
/// The share of requests that are followed by a flood in such a run.
const FLOODS_PER_MILLE: u64 = 40;
/// More requests than a broker reads from one connection while the first is pending.
const FLOOD_REQUESTS: usize = CONNECTION_REQUESTS_MAX + 50;

type Requests = InFlight<(), Option<ResponseBody>>;

struct RareRequests {
    /// The mean time between two requests, in microseconds.
    pause: u64,
    brokers: u32,
    rng: Rng,
    /// The random stream that triggers floods, if the run has them.
    floods: Option<Rng>,
    /// The leader of each partition, and its epoch.
    leaders: BTreeMap<(String, i32), (i32, i32)>,
    cluster_id: Option<String>,
    /// Where the last DescribeTopicPartitions response ended.
    cursor: Option<PartitionCursor>,
}

/// Creates the client. It runs until the end, so that it also gets responses when all brokers have current metadata.
pub(super) fn workload(scenario: &Scenario) -> Box<Workload> {
    let mut rng = Rng::stream(scenario.seed, &[streams::RARE_REQUESTS, 1]);
    let config = client_config(scenario, "inquirer", &mut rng);
    let mut floods = Rng::stream(scenario.seed, &[streams::RARE_REQUESTS, 2]);
    let client = RareRequests {
        pause: scenario.inquiries,
        brokers: scenario.brokers,
        rng,
        floods: floods.per_mille(FLOODING_RUNS_PER_MILLE).then_some(floods),
        leaders: BTreeMap::new(),
        cluster_id: None,
        cursor: None,
    };
    Workload::new("admin client", config, client, RareRequests::run).in_background().with_turns(scenario.inquiries)
}

impl RareRequests {
    async fn run(&mut self, process: Process) {
        let mut requests = Requests::new();
        loop {
            let (node, body) = self.next_request(&process.shared(|shared| shared.partitions()));
            let version = self.draw_version(&body);
            requests.push((), process.connection_to(node).request(version, &body));
            self.flood(&process, &mut requests);
            let mut pause = process.rest(self.rng.between(self.pause / 2, self.pause * 3 / 2));
            while let Some(((), response)) = requests.next_before(&mut pause).await {
                if let Some(response) = response {
                    process.shared(|shared| shared.count_work("rare_request_answered", 1));
                    self.on_response(response);
                }
            }
        }
    }

    fn on_response(&mut self, response: ResponseBody) {
        match response {
            ResponseBody::DescribeTopicPartitions(page) => self.cursor = page.next_cursor,
            ResponseBody::Metadata(metadata) => {
                self.cluster_id = metadata.cluster_id;
                for topic in metadata.topics {
                    let Some(name) = topic.name else { continue };
                    for partition in topic.partitions {
                        let leader = (partition.leader_id, partition.leader_epoch);
                        self.leaders.insert((name.clone(), partition.partition_index), leader);
                    }
                }
            }
            _ => {}
        }
    }

    fn draw_version(&mut self, body: &RequestBody) -> i16 {
        let (low, high) = served(body);
        let expects_broker =
            matches!(body, RequestBody::ApiVersions(it) if it.cluster_id.is_some() || it.node_id != -1);
        let low = if expects_broker { high } else { low };
        self.rng.between(low as u64, high as u64) as i16
    }

    /// Draws the next request and the broker to send it to.
    fn next_request(&mut self, topics: &[(String, i32)]) -> (i32, RequestBody) {
        let node = self.rng.between(1, u64::from(self.brokers)) as i32;
        let topic = self.rng.pick(topics).map(|(name, _)| name.clone()).unwrap_or_default();
        let body = match self.rng.below(15) {
            0 | 1 => DescribeClusterRequest {
                include_cluster_authorized_operations: self.rng.per_mille(500),
                endpoint_type: BROKERS,
                ..Default::default()
            }
            .into(),
            2 | 3 => self.configs(node, topic).into(),
            4 => ApiVersionsRequest::default().into(),
            5 => quorum().into(),
            6 => self.validate_topic(topic).into(),
            7 | 8 => MetadataRequest {
                topics: None,
                include_cluster_authorized_operations: self.rng.per_mille(500),
                include_topic_authorized_operations: self.rng.per_mille(500),
                ..MetadataRequest::default()
            }
            .into(),
            12 => self.expect_broker(node).into(),
            13 | 14 => self.next_page(topics).into(),
            _ => return self.epoch_end(node),
        };
        (node, body)
    }

    /// Sometimes sends a leader a request that it must confirm with its followers, followed by enough requests to make
    /// it pause reading the connection.
    fn flood(&mut self, process: &Process, requests: &mut Requests) {
        let leaders: Vec<_> = self.leaders.iter().filter(|(_, leader)| leader.0 > 0).collect();
        let Some(floods) = self.floods.as_mut().filter(|_| !leaders.is_empty()) else { return };
        if !floods.per_mille(FLOODS_PER_MILLE) {
            return;
        }
        let ((topic, partition), (leader, leader_epoch)) = leaders[floods.below(leaders.len() as u64) as usize];
        let wanted =
            OffsetForLeaderPartition { partition: *partition, current_leader_epoch: -1, leader_epoch: *leader_epoch };
        let topics = vec![OffsetForLeaderTopic { topic: topic.clone(), partitions: vec![wanted] }];
        let first = RequestBody::from(OffsetForLeaderEpochRequest { replica_id: -1, topics });
        let connection = process.connection_to(*leader);
        requests.push((), connection.request(served(&first).1, &first));
        let then = RequestBody::from(ApiVersionsRequest::default());
        for _ in 0..FLOOD_REQUESTS {
            requests.push((), connection.request(0, &then));
        }
    }

    /// Builds an ApiVersions request that names this broker, another one, another cluster, or only one of the two ids.
    fn expect_broker(&mut self, node: i32) -> ApiVersionsRequest {
        let mut request =
            ApiVersionsRequest { cluster_id: self.cluster_id.clone(), node_id: node, ..Default::default() };
        match self.rng.below(6) {
            0 => request.cluster_id = Some("another".to_owned()),
            1 => request.node_id += 1,
            2 => request.node_id = -1,
            _ => {}
        }
        request
    }

    /// Builds a request for a small page of all topics or of some, which continues the last page.
    fn next_page(&mut self, topics: &[(String, i32)]) -> DescribeTopicPartitionsRequest {
        let mut request = DescribeTopicPartitionsRequest {
            response_partition_limit: self.rng.below(5) as i32,
            cursor: self.cursor.take(),
            ..Default::default()
        };
        if self.rng.per_mille(500) {
            let names = topics.iter().map(|(name, _)| name.as_str()).chain(["rehearsed"]);
            for name in names.chain(request.cursor.as_ref().map(|it| it.topic_name.as_str())) {
                let topic = DescribeTopicPartitionsTopic { name: name.to_owned() };
                request.topics.push(topic);
            }
        }
        request
    }

    fn configs(&mut self, node: i32, topic: String) -> DescribeConfigsRequest {
        let (resource_type, resource_name) = match self.rng.per_mille(700) {
            true => (TOPIC, topic),
            false => (BROKER, node.to_string()),
        };
        let keys = ["min.insync.replicas", "retention.ms", "message.timestamp.after.max.ms"].map(str::to_owned);
        let configuration_keys = self.rng.per_mille(300).then(|| keys.to_vec());
        DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource { resource_type, resource_name, configuration_keys }],
            include_synonyms: self.rng.per_mille(500),
            include_documentation: self.rng.per_mille(500),
        }
    }

    /// Builds a validate-only CreateTopics request, for an existing topic or for one that is never created.
    fn validate_topic(&mut self, topic: String) -> CreateTopicsRequest {
        let value = Some(self.rng.between(1, 1_000_000).to_string());
        let topic = CreatableTopic {
            name: if self.rng.per_mille(300) { topic } else { "rehearsed".to_owned() },
            num_partitions: [-1, 1, 7][self.rng.below(3) as usize],
            replication_factor: [-1, 1][self.rng.below(2) as usize],
            assignments: Vec::new(),
            configs: vec![CreatableTopicConfig { name: "message.timestamp.after.max.ms".to_owned(), value }],
        };
        CreateTopicsRequest { topics: vec![topic], timeout_ms: 1_000, validate_only: true }
    }

    /// Builds an OffsetForLeaderEpoch request, usually for a past or current epoch and addressed to the leader.
    fn epoch_end(&mut self, node: i32) -> (i32, RequestBody) {
        let leaders: Vec<_> =
            self.leaders.iter().map(|(topic_partition, leader)| (topic_partition.clone(), *leader)).collect();
        let ((topic, partition), (leader, epoch)) = self.rng.pick(&leaders).cloned().unwrap_or_default();
        let leader_epoch = self.rng.between(0, epoch.unsigned_abs().into()) as i32 + i32::from(self.rng.per_mille(50));
        let wanted = OffsetForLeaderPartition { partition, current_leader_epoch: -1, leader_epoch };
        let topics = vec![OffsetForLeaderTopic { topic, partitions: vec![wanted] }];
        let body = OffsetForLeaderEpochRequest { replica_id: -1, topics };
        (if leader > 0 { leader } else { node }, body.into())
    }
}

/// Returns the lowest and highest supported version of a request.
fn served(body: &RequestBody) -> (i16, i16) {
    let served = SUPPORTED.iter().find(|(api, ..)| *api == body.api_key());
    served.map(|(_, low, high)| (*low, *high)).expect("the API is supported")
}

fn quorum() -> DescribeQuorumRequest {
    let partitions = vec![DescribeQuorumPartition { partition_index: 0 }];
    DescribeQuorumRequest {
        topics: vec![DescribeQuorumTopic { topic_name: "__cluster_metadata".to_owned(), partitions }],
    }
}
