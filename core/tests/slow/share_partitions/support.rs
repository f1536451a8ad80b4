//! A cluster in which the share group `g` reads the topic `t`, and members that send raw requests.

use std::ops::{Deref, DerefMut};

use tidelog_broker::broker::Bounded;
use tidelog_broker::effect::Input;
use tidelog_broker::event::Event;
use tidelog_protocol::id::{ConnId, Index, NodeId, TopicId};
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{RequestBody, ResponseBody};

use crate::support::requests::{batch, body_of, error_of, produce};
use crate::support::test_cluster::{Seen, TestCluster};
pub(super) use crate::transactions::support::OK;
use crate::transactions::support::{Fixture, OFFSETS};

pub(super) const ACCEPT: i8 = 1;
pub(super) const RELEASE: i8 = 2;
pub(super) const REJECT: i8 = 3;
pub(super) const RENEW: i8 = 4;
pub(super) const LOCK_MS: u64 = 3_000;

/// The first and last offset of a batch of acknowledgements, and their types.
pub(super) type Batch<'a> = (i64, i64, &'a [i8]);

/// One share session.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) id: String,
    pub(super) node: NodeId,
    pub(super) conn: ConnId,
    pub(super) epoch: i32,
    topic: TopicId,
}

pub(super) fn topic(topic_id: TopicId, partition_index: i32, batches: &[Batch<'_>]) -> ShareFetchTopic {
    let batch = |(first, last, types): &Batch<'_>| AcknowledgementBatch {
        first_offset: *first,
        last_offset: *last,
        acknowledge_types: types.to_vec(),
    };
    let partition =
        ShareFetchPartition { partition_index, acknowledgement_batches: batches.iter().map(batch).collect() };
    ShareFetchTopic { topic_id, partitions: vec![partition] }
}

impl Member {
    fn next_epoch(&mut self) -> i32 {
        self.epoch += 1;
        self.epoch - 1
    }

    /// A fetch that does not wait. As in a real session, only the first request must name the partition.
    pub(super) fn fetch(&mut self, max_records: i32, batches: &[Batch<'_>]) -> ShareFetchRequest {
        let mut request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.next_epoch(),
            min_bytes: 1,
            max_records,
            batch_size: max_records,
            ..Default::default()
        };
        if request.share_session_epoch == 0 || !batches.is_empty() {
            request.topics.push(topic(self.topic, 0, batches));
        }
        request
    }

    pub(super) fn waiting_fetch(&mut self, max_records: i32, batches: &[Batch<'_>]) -> ShareFetchRequest {
        let mut request = self.fetch(max_records, batches);
        request.max_wait_ms = 60_000;
        request
    }

    pub(super) fn acknowledge(&mut self, batches: &[Batch<'_>]) -> ShareAcknowledgeRequest {
        ShareAcknowledgeRequest {
            group_id: Some("g".into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.next_epoch(),
            is_renew_ack: batches.iter().any(|(.., types)| types.contains(&RENEW)),
            topics: vec![topic(self.topic, 0, batches)],
        }
    }
}

/// Describes a response by its errors and its acquired ranges, as in `0-4x1 7-7x2` for two ranges with their delivery
/// counts. Asserts that every batch in it has an acquired record, and every acquired range a batch.
pub(super) fn summary(response: ResponseBody) -> String {
    let mut words = Vec::new();
    let error = |error: i16| (error != 0).then(|| error_of(error).name().to_owned());
    if let ResponseBody::ShareAcknowledge(response) = response {
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        words.extend(partitions.map(|it| it.error_code).chain([response.error_code]).filter_map(error));
        return words.join(" ");
    }
    let response = body_of!(ShareFetch, response);
    words.extend(error(response.error_code));
    for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
        words.extend(error(partition.acknowledge_error_code).map(|name| format!("ack:{name}")));
        words.extend(error(partition.error_code));
        let batches = views(partition.records.0.concat().into(), Check::Crc).map(Result::unwrap);
        let batches: Vec<_> = batches.map(|it| it.base_offset().0..=it.last_offset().0).collect();
        let acquired = || partition.acquired_records.iter().flat_map(|it| it.first_offset..=it.last_offset);
        assert!(acquired().all(|offset| batches.iter().any(|batch| batch.contains(&offset))), "{partition:?}");
        assert!(batches.iter().all(|batch| acquired().any(|offset| batch.contains(&offset))), "{partition:?}");
        let ranges = partition.acquired_records.iter();
        words.extend(ranges.map(|it| format!("{}-{}x{}", it.first_offset, it.last_offset, it.delivery_count)));
    }
    words.join(" ")
}

/// The cluster's log gets a line for each report of the delivery limit.
pub(super) struct Queue(Fixture);

impl Deref for Queue {
    type Target = Fixture;

    fn deref(&self) -> &Fixture {
        &self.0
    }
}

impl DerefMut for Queue {
    fn deref_mut(&mut self) -> &mut Fixture {
        &mut self.0
    }
}

impl Queue {
    /// Starts a cluster in which the group has no state yet.
    pub(super) fn without_state(nodes: u32, prepare: impl FnOnce(&mut TestCluster)) -> Self {
        let mut queue = Self(Fixture::new(nodes, |cluster| {
            cluster.settings.group_protocols.share.record_lock_duration_ms = Bounded::new(LOCK_MS as u32, 1, 60_000);
            cluster.settings.balancer = Some(false);
            cluster.watch = Some(|_, _, seen| match seen {
                Seen::Event(Event::DeliveryLimitReached { group, offsets, .. }) => Some(format!("{group} {offsets:?}")),
                _ => None,
            });
            prepare(cluster);
        }));
        let find = FindCoordinatorRequest { key: "g".into(), ..Default::default() };
        queue.cluster.request(NodeId(1), 3, find);
        queue
    }

    pub(super) fn new(nodes: u32, prepare: impl FnOnce(&mut TestCluster)) -> Self {
        let mut queue = Self::without_state(nodes, prepare);
        queue.reset("t", 0);
        queue
    }

    pub(super) fn with_lock_limit(nodes: u32, limit: u32) -> Self {
        Self::new(nodes, |cluster| cluster.settings.group_protocols.share.record_locks_max.default = limit)
    }

    /// Starts one broker, and writes batches of these sizes.
    pub(super) fn with_batches(sizes: &[usize]) -> Self {
        let mut queue = Self::new(1, |_| {});
        queue.append(sizes);
        queue
    }

    /// Sets the group's start offset.
    pub(super) fn reset(&mut self, topic: &str, offset: i64) {
        let partition = AlterShareGroupOffsetsRequestPartition { start_offset: offset, ..Default::default() };
        let topic = AlterShareGroupOffsetsRequestTopic { topic_name: topic.into(), partitions: vec![partition] };
        let request = AlterShareGroupOffsetsRequest { group_id: "g".into(), topics: vec![topic] };
        let response = body_of!(AlterShareGroupOffsets, self.request(OFFSETS, 0, request));
        assert_eq!((response.error_code, response.responses[0].partitions[0].error_code), (0, 0), "{response:?}");
    }

    /// Returns the group's start offset and lag in `t`.
    pub(super) fn progress(&mut self) -> (i64, i64) {
        let topic = DescribeShareGroupOffsetsRequestTopic { topic_name: "t".into(), partitions: vec![0] };
        let group = DescribeShareGroupOffsetsRequestGroup { group_id: "g".into(), topics: Some(vec![topic]) };
        let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
        let response = body_of!(DescribeShareGroupOffsets, self.request(OFFSETS, 1, request));
        let partition = &response.groups[0].topics[0].partitions[0];
        (partition.start_offset, partition.lag)
    }

    pub(super) fn configure(&mut self, name: &str, value: &str) {
        self.alter_config((32, "g"), name, value);
    }

    pub(super) fn alter_config(&mut self, resource: (i8, &str), name: &str, value: &str) {
        assert_eq!(self.try_alter_config(resource, name, value), None);
    }

    /// Returns the message of an error.
    pub(super) fn try_alter_config(
        &mut self,
        (resource_type, resource): (i8, &str),
        name: &str,
        value: &str,
    ) -> Option<String> {
        let configs =
            vec![IncrementalAlterableConfig { name: name.into(), config_operation: 0, value: Some(value.into()) }];
        let resources =
            vec![IncrementalAlterConfigsResource { resource_type, resource_name: resource.into(), configs }];
        let response = self.request("t", 1, IncrementalAlterConfigsRequest { resources, validate_only: false });
        let result = body_of!(IncrementalAlterConfigs, response).responses.remove(0);
        (result.error_code != 0).then(|| result.error_message.unwrap_or_default())
    }

    /// Writes batches of these sizes to `t`.
    pub(super) fn append(&mut self, sizes: &[usize]) {
        sizes.iter().for_each(|size| self.append_values("t", &vec!["job"; *size], 1));
    }

    pub(super) fn append_values(&mut self, topic: &str, values: &[&str], timestamp: i64) {
        self.append_batch(topic, batch(None, values, timestamp));
    }

    /// Keeps the responses that have arrived for members.
    pub(super) fn append_batch(&mut self, topic: &str, batch: bytes::Bytes) {
        let node = self.leader(topic);
        let conn = self.cluster.connect_to(node);
        self.cluster.send(node, conn, 9, &produce(topic, batch));
        let response = body_of!(Produce, self.cluster.take_response(conn).expect("the cluster has settled"));
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }

    pub(super) fn topic_id(&self, name: &str) -> TopicId {
        self.cluster.nodes.values().find_map(|node| node.broker.inspect().topic(name)).expect("the topic exists").0
    }

    /// Connects a member to the leader of `t`.
    pub(super) fn member(&mut self, id: &str) -> Member {
        let node = self.leader("t");
        Member { id: id.into(), node, conn: self.cluster.connect_to(node), epoch: 0, topic: self.topic_id("t") }
    }

    pub(super) fn send(&mut self, member: &Member, request: impl Into<RequestBody>) {
        self.cluster.send(member.node, member.conn, 2, &request.into());
    }

    /// Returns the summary of the member's next response, or `pending`.
    pub(super) fn response(&mut self, member: &Member) -> String {
        self.cluster.take_response(member.conn).map_or("pending".into(), summary)
    }

    /// Sends a request, and returns its response if that needs no time to pass.
    pub(super) fn call(&mut self, member: &Member, request: impl Into<RequestBody>) -> String {
        self.send(member, request);
        self.response(member)
    }

    pub(super) fn fetch(&mut self, member: &mut Member, max_records: i32, batches: &[Batch<'_>]) -> String {
        let request = member.fetch(max_records, batches);
        self.call(member, request)
    }

    pub(super) fn wait(&mut self, member: &mut Member, max_records: i32, batches: &[Batch<'_>]) -> String {
        let request = member.waiting_fetch(max_records, batches);
        self.call(member, request)
    }

    pub(super) fn acknowledge(&mut self, member: &mut Member, batches: &[Batch<'_>]) -> String {
        let request = member.acknowledge(batches);
        self.call(member, request)
    }

    pub(super) fn disconnect(&mut self, member: &Member) {
        self.cluster.inputs.push_back((member.node, Input::Closed { conn: member.conn }));
        self.cluster.settle();
    }

    /// Returns the index of the last Raft entry of `t` on its leader.
    pub(super) fn last_index(&mut self) -> Index {
        let node = self.leader("t");
        let broker = &self.cluster.nodes[&node].broker;
        let group = broker.inspect().topic("t").expect("the topic exists").1[0];
        broker.status().groups.iter().find(|it| it.group == group).expect("the leader has a replica").last
    }
}
