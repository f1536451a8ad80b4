//! The inquirer: asks brokers now and then what no other client of a run asks, in any version that they serve.
//!
//! It uses the answers only to choose which broker to ask next: their fields are judged by [`tidelog_properties::fields`], and
//! other checkers see to it that each question is answered.

use std::collections::BTreeMap;

use tidelog_core::client::{CallId, Config, Effect, Failure, Input, Outcome};
use tidelog_core::kafka::messages::{
    ApiVersionsRequest, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, DescribeClusterRequest,
    DescribeConfigsRequest, DescribeConfigsResource, DescribeQuorumPartition, DescribeQuorumRequest,
    DescribeQuorumTopic, MetadataRequest, OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use tidelog_core::kafka::{RequestBody, ResponseBody, SUPPORTED};
use tidelog_core::limits::CONNECTION_REQUESTS_MAX;
use tidelog_core::rng::Rng;

use super::raw_connections::Lines;
use crate::workload::program::{Program, WorkloadContext};

/// What has a configuration.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// The endpoints that clients connect to.
const BROKERS: i8 = 1;

/// So many inquirers in a thousand flood brokers now and then.
const FLOODERS: u64 = 150;
/// Such a one does so after so many questions in a thousand.
const FLOODS: u64 = 40;
/// So many questions are more than a broker reads of one connection while none of them is answered.
const FLOOD: usize = CONNECTION_REQUESTS_MAX + 50;

/// See the module.
#[derive(Debug)]
pub(super) struct Inquirer {
    /// The mean time between two questions, in microseconds.
    pause: u64,
    brokers: u32,
    config: Config,
    rng: Rng,
    /// Says when it floods a broker, if it ever does.
    floods: Option<Rng>,
    lines: Lines<()>,
    /// The leader of each partition, and its epoch.
    leaders: BTreeMap<(String, i32), (i32, i32)>,
}

impl Inquirer {
    pub(super) fn new(pause: u64, brokers: u32, config: Config, (rng, mut floods): (Rng, Rng)) -> Self {
        let floods = floods.per_mille(FLOODERS).then_some(floods);
        Self { pause, brokers, config, rng, floods, lines: Lines::new(), leaders: BTreeMap::new() }
    }

    /// The next question, and which broker to ask.
    fn question(&mut self, topics: &[(String, i32)]) -> (i32, RequestBody) {
        let node = self.rng.between(1, u64::from(self.brokers)) as i32;
        let topic = self.rng.pick(topics).map(|(name, _)| name.clone()).unwrap_or_default();
        let body = match self.rng.below(12) {
            0 | 1 => DescribeClusterRequest {
                include_cluster_authorized_operations: self.rng.per_mille(500),
                endpoint_type: BROKERS,
            }
            .into(),
            2 | 3 => self.configs(node, topic).into(),
            4 => ApiVersionsRequest::default().into(),
            5 => quorum().into(),
            6 => self.rehearsal(topic).into(),
            7 | 8 => MetadataRequest {
                topics: None,
                include_cluster_authorized_operations: self.rng.per_mille(500),
                include_topic_authorized_operations: self.rng.per_mille(500),
                ..MetadataRequest::default()
            }
            .into(),
            _ => return self.epoch_end(node),
        };
        (node, body)
    }

    /// Asks a leader what it has to ask others for, and behind that so much that it stops reading for a while.
    fn flood(&mut self, out: &mut Vec<Effect>) {
        let leaders: Vec<_> = self.leaders.iter().filter(|(_, leader)| leader.0 > 0).collect();
        let Some(floods) = self.floods.as_mut().filter(|_| !leaders.is_empty()) else { return };
        if !floods.per_mille(FLOODS) {
            return;
        }
        let ((topic, partition), (leader, leader_epoch)) = leaders[floods.below(leaders.len() as u64) as usize];
        let asked =
            OffsetForLeaderPartition { partition: *partition, current_leader_epoch: -1, leader_epoch: *leader_epoch };
        let topics = vec![OffsetForLeaderTopic { topic: topic.clone(), partitions: vec![asked] }];
        let first = RequestBody::from(OffsetForLeaderEpochRequest { replica_id: -1, topics });
        let conn = self.lines.to(*leader, out);
        self.lines.send(conn, served(&first).1, &first, (), out);
        let then = RequestBody::from(ApiVersionsRequest::default());
        (0..FLOOD).for_each(|_| self.lines.send(conn, 0, &then, (), out));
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

    /// What would come of a topic, if it were made: one that exists, or one that is never made.
    fn rehearsal(&mut self, topic: String) -> CreateTopicsRequest {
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

    /// Where an epoch ended, mostly one that there was, and mostly asked of the leader.
    fn epoch_end(&mut self, node: i32) -> (i32, RequestBody) {
        let leaders: Vec<_> = self.leaders.iter().map(|(place, leader)| (place.clone(), *leader)).collect();
        let ((topic, partition), (leader, epoch)) = self.rng.pick(&leaders).cloned().unwrap_or_default();
        let leader_epoch = self.rng.between(0, epoch.unsigned_abs().into()) as i32 + i32::from(self.rng.per_mille(50));
        let asked = OffsetForLeaderPartition { partition, current_leader_epoch: -1, leader_epoch };
        let topics = vec![OffsetForLeaderTopic { topic, partitions: vec![asked] }];
        let body = OffsetForLeaderEpochRequest { replica_id: -1, topics };
        (if leader > 0 { leader } else { node }, body.into())
    }
}

/// The versions of a request that brokers serve.
fn served(body: &RequestBody) -> (i16, i16) {
    let served = SUPPORTED.iter().find(|(api, ..)| *api == body.api_key());
    served.map(|(_, low, high)| (*low, *high)).expect("it asks for what is served")
}

fn quorum() -> DescribeQuorumRequest {
    let partitions = vec![DescribeQuorumPartition { partition_index: 0 }];
    DescribeQuorumRequest {
        topics: vec![DescribeQuorumTopic { topic_name: "__cluster_metadata".to_owned(), partitions }],
    }
}

impl Program for Inquirer {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn restarted(&mut self, _life: u64) -> Config {
        self.lines.forget();
        self.config.clone()
    }

    fn pause(&self) -> Option<u64> {
        Some(self.pause)
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        let (node, body) = self.question(&desk.shared.partitions());
        let (low, high) = served(&body);
        let version = self.rng.between(low as u64, high as u64) as i16;
        let out: &mut Vec<Effect> = &mut desk.net_effects;
        let conn = self.lines.to(node, out);
        self.lines.send(conn, version, &body, (), out);
        self.flood(out);
        desk.wake = Some(desk.now + self.rng.between(self.pause / 2, self.pause * 3 / 2));
    }

    fn on_network_input(&mut self, input: Input, desk: &mut WorkloadContext<'_>) {
        for ((), body) in self.lines.heard(input, &mut desk.net_effects) {
            let ResponseBody::Metadata(told) = body else { continue };
            for topic in told.topics {
                let Some(name) = topic.name else { continue };
                for partition in topic.partitions {
                    let leader = (partition.leader_id, partition.leader_epoch);
                    self.leaders.insert((name.clone(), partition.partition_index), leader);
                }
            }
        }
    }

    fn completed(&mut self, call: CallId, _result: Result<Outcome, Failure>, _desk: &mut WorkloadContext<'_>) {
        panic!("nobody called {call:?}");
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        // It goes on for as long as the run does: what it is told then, every broker knows for sure.
        true
    }

    fn waiting_for(&self) -> String {
        "answers to what nobody else asks".to_owned()
    }
}
