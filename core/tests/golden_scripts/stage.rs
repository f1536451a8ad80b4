//! Carries out the commands of a script, and collects what there is to tell.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_protocol::id::{ConnId, DirectoryId, FileId, FileKind, NodeId, ProducerId, RaftGroupId, TopicId};
use tidelog_protocol::kafka::batch::Builder;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{RequestBody, ResponseBody};
use tidelog_protocol::level::{FEATURE, FeatureLevel};
use tidelog_protocol::time::{Duration, Timestamp};

use super::words;
use crate::support::disk::{MemoryDisk, SECTOR};
use crate::support::requests::{fetch, produce};
use crate::support::test_cluster::{TestCluster, TestNode};

/// The longest a request or a start is waited for.
const PATIENCE: Duration = Duration::from_secs(10);

/// The script with what its commands bring about now.
pub(crate) fn tell(script: &str) -> String {
    let mut stage = Stage::new();
    let mut told = String::new();
    for line in script.lines() {
        let aloud = line.strip_prefix("> ");
        let Some(command) = aloud.or_else(|| line.strip_prefix(". ")) else {
            if line.is_empty() || line.starts_with('#') {
                told += &format!("{line}\n");
            }
            continue;
        };
        told += &format!("{line}\n");
        stage.cluster.watch = aloud.map(|_| words::line as _);
        stage.run(command);
        let lines = std::mem::take(&mut stage.cluster.log);
        told += &gathered(lines.iter().filter(|line| !stage.hidden.iter().any(|words| line.contains(words))));
    }
    told
}

/// The same line for several receivers becomes one, and so does one that comes several times.
fn gathered<'a>(lines: impl Iterator<Item = &'a String>) -> String {
    let mut rows: Vec<(&str, String, &str, u32)> = Vec::new();
    for line in lines {
        let (from, rest) = line.split_once('\t').expect("a line has three parts");
        let (to, what) = rest.split_once('\t').expect("a line has three parts");
        match rows.last_mut().filter(|row| row.0 == from && row.2 == what) {
            Some(row) if row.1 == to => row.3 += 1,
            Some(row) if row.3 == 1 => row.1 = format!("{}, {to}", row.1),
            Some(_) | None => rows.push((from, to.to_owned(), what, 1)),
        }
    }
    let text = |(from, to, what, times): (&str, String, &str, u32)| {
        let who = if to.is_empty() { from.to_owned() } else { format!("{from} -> {to}") };
        let times = if times > 1 { format!(" ({times} times)") } else { String::new() };
        format!("{who:<12} {what}{times}\n")
    };
    rows.into_iter().map(text).collect()
}

/// The words of a command: what it is about, and its `key=value` options.
struct Words<'a> {
    plain: Vec<&'a str>,
    options: BTreeMap<&'a str, &'a str>,
}

impl<'a> Words<'a> {
    fn of(text: &'a str) -> Self {
        let (options, plain): (Vec<&str>, Vec<&str>) = text.split_whitespace().partition(|word| word.contains('='));
        Self { plain, options: options.into_iter().filter_map(|word| word.split_once('=')).collect() }
    }

    fn number(&self, at: usize) -> i64 {
        self.plain[at].parse().unwrap_or_else(|_| panic!("`{}` is a number", self.plain[at]))
    }

    fn node(&self, at: usize) -> NodeId {
        NodeId(self.number(at) as u32)
    }

    fn span(&self, option: &str) -> Duration {
        self.options.get(option).map_or(Duration::ZERO, |text| span(text))
    }
}

/// `500ms`, `3s` or `2h`.
fn span(text: &str) -> Duration {
    let digits = text.trim_end_matches(char::is_alphabetic);
    let count: u64 = digits.parse().expect("a span begins with a number");
    match &text[digits.len()..] {
        "ms" => Duration::from_millis(count),
        "s" => Duration::from_secs(count),
        "h" => Duration::from_secs(count * 3600),
        other => panic!("`{other}` is no unit"),
    }
}

/// The file of the last block of a journal, its first byte and its length.
fn last_block(disk: &MemoryDisk) -> (FileId, usize, usize) {
    let write = disk.writes.iter().rfind(|write| write.durable && write.file.kind() == FileKind::Journal);
    write.map(|write| (write.file, write.at as usize, write.len as usize)).expect("it wrote something")
}

pub(crate) struct Stage {
    cluster: TestCluster,
    /// Brokers that do not run.
    down: BTreeMap<NodeId, TestNode>,
    /// One for each client of a broker.
    connections: BTreeMap<(NodeId, String), ConnId>,
    next_connection: u64,
    /// The id that each client has in its group, and the generation it knows.
    members: BTreeMap<String, (String, i32)>,
    /// Lines with one of these are not told.
    hidden: Vec<String>,
}

impl Stage {
    fn new() -> Self {
        let mut cluster = TestCluster::empty(0);
        cluster.settings.copy_piece_bytes = 1024 * 1024;
        let (down, connections, members) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { cluster, down, connections, next_connection: 1, members, hidden: Vec::new() }
    }

    /// - `brokers N`: N brokers with empty disks start, and are ready. `empty N`: the same, one step at a time, none is ready yet.
    ///   With `level=L` they run a version that knows feature levels up to L, and so does the next life of `start N level=L`.
    /// - `wait SPAN`: time passes. `ready`: until all brokers are.
    /// - `kill N`, `stop N`, `start N`: the process ends at once, or in order; its next life. `wipe N`: its disk is replaced.
    /// - `cut N`, `join N`: nothing reaches broker N or comes from it; everything does again.
    /// - `full N`, `room N`: its disk. `tear N`: of its last journal write the last sector never came. `flip N KIND`: a bit of a file.
    /// - `hide WORDS, ...`: lines with one of these are not told from now on.
    /// - `repeat N COMMAND`, and one request for each of Kafka's APIs; `&` at the end does not wait for the answer. Of several clients
    ///   each has a name: `as=NAME`.
    fn run(&mut self, command: &str) {
        if let Some((count, command)) = command.strip_prefix("repeat ").and_then(|rest| rest.split_once(' ')) {
            let count: u32 = count.parse().expect("how often");
            return (0..count).for_each(|_| self.run(command));
        }
        let (command, waits) = command.strip_suffix(" &").map_or((command, true), |command| (command, false));
        let (verb, rest) = command.split_once(' ').unwrap_or((command, ""));
        let words = Words::of(rest);
        match verb {
            "brokers" | "empty" => {
                self.cluster.node_count = words.number(0) as u32;
                for node in 1..=words.number(0) as u32 {
                    self.version(NodeId(node), &words);
                    self.cluster.start_empty(NodeId(node));
                }
                self.cluster.settle();
                if verb == "brokers" {
                    self.cluster.ready();
                }
            }
            "wait" => self.cluster.pass(span(words.plain[0])),
            "ready" => self.cluster.ready(),
            "hide" => self.hidden = rest.split(", ").map(str::to_owned).collect(),
            "cut" => drop(self.cluster.cut_off.insert(words.node(0))),
            "join" => drop(self.cluster.cut_off.remove(&words.node(0))),
            "full" => self.cluster.disk(words.node(0)).full = true,
            "room" => self.cluster.disk(words.node(0)).full = false,
            "kill" | "stop" => self.end(words.node(0), verb == "stop"),
            "start" | "wipe" | "tear" | "flip" => self.while_down(verb, &words),
            _ => self.request(verb, &words, waits),
        }
    }

    /// The version that a broker runs from its next start on, if the command says one.
    fn version(&mut self, node: NodeId, words: &Words<'_>) {
        if let Some(level) = words.options.get("level") {
            self.cluster.newest.insert(node, FeatureLevel(level.parse().expect("a level")));
        }
    }

    fn end(&mut self, node: NodeId, orderly: bool) {
        if orderly {
            self.cluster.begin_shutdown(node);
            while !self.cluster.nodes[&node].stopped {
                self.cluster.pass(Duration::from_millis(10));
            }
        }
        self.connections.retain(|(of, _), _| *of != node);
        let test_node = self.cluster.stop(node);
        self.down.insert(node, test_node);
        self.cluster.lose(node);
        self.cluster.settle();
    }

    fn while_down(&mut self, verb: &str, words: &Words<'_>) {
        let node = words.node(0);
        self.version(node, words);
        let mut test_node = self.down.remove(&node).expect("it does not run");
        let disk = &mut test_node.disk;
        match verb {
            "start" => return self.cluster.start_again(node, test_node),
            "wipe" => {
                self.cluster.directories.insert(node, DirectoryId([100 + node.0 as u8; 16]));
                test_node.disk = MemoryDisk::default();
                test_node.boots = 0;
            }
            "tear" => {
                let (file, at, len) = last_block(disk);
                disk.files.get_mut(&file).expect("it is there")[at + len - SECTOR..at + len].fill(0);
            }
            _ => {
                let kind = match words.plain[1] {
                    "segment" => FileKind::Segment,
                    "journal" => FileKind::Journal,
                    "state" => FileKind::State,
                    other => panic!("`{other}` is no kind of file"),
                };
                // In the journal, the third word names the record.
                let (file, at) = match last_block(disk) {
                    (file, ..) if kind == FileKind::Journal => {
                        let value = words.plain[2].as_bytes();
                        (file, disk.files[&file].windows(value.len()).position(|it| it == value).expect("it is there"))
                    }
                    _ => (*disk.files.keys().find(|file| file.kind() == kind).expect("there is one"), 100),
                };
                disk.files.get_mut(&file).expect("it is there").flip(at);
            }
        }
        self.down.insert(node, test_node);
    }

    fn request(&mut self, verb: &str, words: &Words<'_>, waits: bool) {
        let topic = words.plain.first().copied().unwrap_or_default();
        self.learn();
        let body = self.body(verb, words);
        let to = match words.options.get("at") {
            Some(node) => NodeId(node.parse().expect("a broker")),
            None if matches!(verb, "produce" | "fetch" | "offsets" | "epoch-end") => self.leader(topic),
            None => *self.cluster.nodes.keys().next().expect("a broker runs"),
        };
        let name = words.options.get("as").copied().unwrap_or("client").to_owned();
        let connection = match self.connections.get(&(to, name.clone())) {
            Some(connection) => *connection,
            None => {
                let connection = self.cluster.open(to, self.next_connection);
                self.next_connection += 1;
                self.connections.insert((to, name.clone()), connection);
                self.cluster.names.insert(connection, name);
                connection
            }
        };
        let answered = !matches!(&body, RequestBody::Produce(produce) if produce.acks == 0);
        // The last that names topics: later ones go by ids.
        let named = if matches!(body, RequestBody::Produce(_)) { 12 } else { i16::MAX };
        self.cluster.send(to, connection, named.min(*body.api_key().served().end()), &body);
        let deadline = self.cluster.now.mono + PATIENCE;
        while waits && answered && self.cluster.answers.is_empty() {
            assert!(self.cluster.now.mono < deadline, "{verb} is answered");
            self.cluster.pass(Duration::from_millis(10));
        }
    }

    /// Takes note of what members of groups were told, and forgets the answers.
    fn learn(&mut self) {
        for (_, conn, response) in std::mem::take(&mut self.cluster.answers) {
            if let (ResponseBody::JoinGroup(joined), Some(name)) = (response.body, self.cluster.names.get(&conn)) {
                self.members.insert(name.clone(), (joined.member_id, joined.generation_id));
            }
        }
    }

    /// The broker that serves the first partition of a topic, as soon as there is one.
    fn leader(&mut self, topic: &str) -> NodeId {
        let deadline = self.cluster.now.mono + PATIENCE;
        loop {
            let group = |test_node: &TestNode| test_node.broker.inspect().topic(topic).map(|(_, groups)| groups[0]);
            let leads = |test_node: &&TestNode, group: RaftGroupId| {
                test_node.broker.status().groups.iter().any(|status| status.group == group && status.serving)
            };
            let nodes = self.cluster.nodes.iter().filter(|(node, _)| !self.cluster.cut_off.contains(node));
            let leader = nodes
                .filter(|(_, test_node)| group(test_node).is_some_and(|group| leads(test_node, group)))
                .map(|(node, _)| *node)
                .next();
            if let Some(node) = leader {
                return node;
            }
            assert!(self.cluster.now.mono < deadline, "{topic} has a leader");
            self.cluster.pass(Duration::from_millis(10));
        }
    }

    fn id(&self, topic: &str) -> TopicId {
        let nodes = self.cluster.nodes.values();
        nodes.filter_map(|node| node.broker.inspect().topic(topic)).map(|(id, _)| id).next().unwrap_or_default()
    }

    fn body(&self, verb: &str, words: &Words<'_>) -> RequestBody {
        let topic = words.plain.first().copied().unwrap_or_default().to_owned();
        let partition_index = 0;
        let timeout_ms = 5_000;
        match verb {
            "produce" => self.records(words),
            "fetch" => {
                let RequestBody::Fetch(mut request) =
                    fetch(&topic, words.number(1), words.span("wait").as_millis() as i32)
                else {
                    unreachable!("it is one")
                };
                request.topics[0].topic_id = self.id(&topic);
                request.into()
            }
            "offsets" => {
                let timestamp = match words.plain[1] {
                    "latest" => -1,
                    "earliest" => -2,
                    "max-timestamp" => -3,
                    _ => words.number(1),
                };
                let partitions = vec![ListOffsetsPartition { timestamp, current_leader_epoch: -1, partition_index }];
                let topics = vec![ListOffsetsTopic { name: topic, partitions }];
                ListOffsetsRequest { replica_id: -1, topics, ..ListOffsetsRequest::default() }.into()
            }
            "epoch-end" => {
                let leader_epoch = words.number(1) as i32;
                let partitions =
                    vec![OffsetForLeaderPartition { partition: 0, current_leader_epoch: -1, leader_epoch }];
                OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![OffsetForLeaderTopic { topic, partitions }] }
                    .into()
            }
            "metadata" => {
                let topics = words.plain.iter().map(|name| MetadataRequestTopic {
                    name: Some((*name).to_owned()),
                    ..MetadataRequestTopic::default()
                });
                MetadataRequest { topics: Some(topics.collect()), ..MetadataRequest::default() }.into()
            }
            "api-versions" => ApiVersionsRequest {
                client_software_name: "story".to_owned(),
                client_software_version: "1".to_owned(),
                ..Default::default()
            }
            .into(),
            "create-topic" => {
                let config = |(name, value): (&&str, &&str)| CreatableTopicConfig {
                    name: (*name).to_owned(),
                    value: Some((*value).to_owned()),
                };
                let one = CreatableTopic {
                    name: topic,
                    num_partitions: words.number(1) as i32,
                    replication_factor: words.number(2) as i16,
                    configs: words.options.iter().map(config).collect(),
                    ..CreatableTopic::default()
                };
                CreateTopicsRequest { topics: vec![one], timeout_ms, ..CreateTopicsRequest::default() }.into()
            }
            "delete-topic" => {
                let topics = vec![DeleteTopicState { name: Some(topic), ..DeleteTopicState::default() }];
                DeleteTopicsRequest { topics, timeout_ms, ..DeleteTopicsRequest::default() }.into()
            }
            _ => self.admin_body(verb, words),
        }
    }

    fn admin_body(&self, verb: &str, words: &Words<'_>) -> RequestBody {
        let topic = words.plain.first().copied().unwrap_or_default().to_owned();
        match verb {
            "describe-configs" => {
                let keys = words.plain[1..].iter().map(|key| (*key).to_owned()).collect();
                let resource =
                    DescribeConfigsResource { resource_type: 2, resource_name: topic, configuration_keys: Some(keys) };
                DescribeConfigsRequest { resources: vec![resource], ..DescribeConfigsRequest::default() }.into()
            }
            "producer-id" => {
                let (producer_id, producer_epoch) = match words.plain[..] {
                    [] => (-1, -1),
                    _ => (words.number(0), words.number(1) as i16),
                };
                InitProducerIdRequest { producer_id, producer_epoch, ..InitProducerIdRequest::default() }.into()
            }
            "describe-quorum" => {
                let partitions = vec![DescribeQuorumPartition { partition_index: 0 }];
                let topics = vec![DescribeQuorumTopic { topic_name: "__cluster_metadata".to_owned(), partitions }];
                DescribeQuorumRequest { topics }.into()
            }
            "describe-cluster" => {
                DescribeClusterRequest { endpoint_type: 1, ..DescribeClusterRequest::default() }.into()
            }
            "add-voter" => {
                let node = words.node(0);
                let directory = self.cluster.directories.get(&node).expect("it was wiped");
                AddRaftVoterRequest {
                    timeout_ms: 5_000,
                    voter_id: node.0 as i32,
                    voter_directory_id: TopicId(directory.0),
                    ..AddRaftVoterRequest::default()
                }
                .into()
            }
            "update-features" => {
                let feature_updates = vec![FeatureUpdateKey {
                    feature: FEATURE.to_owned(),
                    max_version_level: words.number(0) as i16,
                    ..FeatureUpdateKey::default()
                }];
                UpdateFeaturesRequest { timeout_ms: 5_000, feature_updates, validate_only: false }.into()
            }
            _ => self.group_body(verb, words),
        }
    }

    /// The first word is a group. `sync-group` takes the parts that the leader assigns: `NAME=PART`.
    fn group_body(&self, verb: &str, words: &Words<'_>) -> RequestBody {
        let group_id = words.plain.first().copied().unwrap_or_default().to_owned();
        let name = words.options.get("as").copied().unwrap_or("client");
        let (member_id, generation_id) = self.members.get(name).cloned().unwrap_or((String::new(), -1));
        let (topic_id, partition_index) = (words.plain.get(1).map(|topic| self.id(topic)).unwrap_or_default(), 0);
        match verb {
            "find-coordinator" => {
                FindCoordinatorRequest { coordinator_keys: vec![group_id], ..Default::default() }.into()
            }
            "join-group" => {
                let protocols = vec![JoinGroupRequestProtocol { name: "range".into(), metadata: Bytes::new() }];
                let (session_timeout_ms, rebalance_timeout_ms) = (10_000, 60_000);
                let protocol_type = "consumer".to_owned();
                let request = JoinGroupRequest { group_id, member_id, protocol_type, protocols, ..Default::default() };
                JoinGroupRequest { session_timeout_ms, rebalance_timeout_ms, ..request }.into()
            }
            "sync-group" => {
                let parts = words.options.iter().filter(|(name, _)| !["as", "at"].contains(name));
                let assignments = parts.map(|(name, part)| SyncGroupRequestAssignment {
                    member_id: self.members[*name].0.clone(),
                    assignment: Bytes::copy_from_slice(part.as_bytes()),
                });
                let assignments = assignments.collect();
                let (protocol_type, protocol_name) = (Some("consumer".to_owned()), Some("range".to_owned()));
                let request =
                    SyncGroupRequest { group_id, generation_id, member_id, assignments, ..Default::default() };
                SyncGroupRequest { protocol_type, protocol_name, ..request }.into()
            }
            "heartbeat" => HeartbeatRequest { group_id, generation_id, member_id, group_instance_id: None }.into(),
            "leave-group" => {
                let members = vec![MemberIdentity { member_id, ..Default::default() }];
                LeaveGroupRequest { group_id, members, ..Default::default() }.into()
            }
            "commit" => {
                let committed_offset = words.number(2);
                let partition =
                    OffsetCommitRequestPartition { partition_index, committed_offset, ..Default::default() };
                let topic = OffsetCommitRequestTopic { topic_id, partitions: vec![partition], ..Default::default() };
                let request = OffsetCommitRequest { group_id, generation_id, member_id, ..Default::default() };
                OffsetCommitRequest { topics: vec![topic], ..request }.into()
            }
            "positions" => {
                let groups = vec![OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() }];
                OffsetFetchRequest { groups, ..Default::default() }.into()
            }
            "describe-group" => DescribeGroupsRequest { groups: vec![group_id], ..Default::default() }.into(),
            "list-groups" => ListGroupsRequest::default().into(),
            "delete-group" => DeleteGroupsRequest { groups_names: vec![group_id] }.into(),
            "forget" => {
                let partitions = vec![OffsetDeleteRequestPartition { partition_index }];
                let topics = vec![OffsetDeleteRequestTopic { name: words.plain[1].to_owned(), partitions }];
                OffsetDeleteRequest { group_id, topics }.into()
            }
            other => panic!("`{other}` is no command"),
        }
    }

    /// `produce TOPIC VALUE...`, where `x*3000` is a long value; `producer=ID/EPOCH/SEQUENCE`, `ahead=SPAN`, `acks=0`.
    fn records(&self, words: &Words<'_>) -> RequestBody {
        let mut builder = Builder::new();
        if let Some(producer) = words.options.get("producer") {
            let parts: Vec<i64> = producer.split('/').map(|part| part.parse().expect("a number")).collect();
            builder = builder.producer(ProducerId(parts[0]), parts[1] as i16, parts[2] as i32);
        }
        let timestamp = Timestamp(self.cluster.now.wall.0 + words.span("ahead").as_millis() as i64);
        for value in &words.plain[1..] {
            let value = match value.split_once('*') {
                Some((text, count)) => text.repeat(count.parse().expect("how often")),
                None => (*value).to_owned(),
            };
            builder.push(timestamp, None, Some(value.as_bytes()), &[]);
        }
        let RequestBody::Produce(mut request) = produce(words.plain[0], builder.build()) else {
            unreachable!("it is one")
        };
        request.acks = words.options.get("acks").map_or(-1, |acks| acks.parse().expect("a number"));
        request.into()
    }
}
