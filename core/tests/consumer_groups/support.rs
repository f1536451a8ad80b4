//! A fixture with a group coordinator, and builders for the requests that consumers and operators send to it.
//!
//! Each request uses a new connection unless the test passes one, so that no request waits for another's response.

use bytes::Bytes;
use tidelog_broker::broker::{ConsumerGroups, GroupStatus};
use tidelog_protocol::id::{ConnId, NodeId};
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::time::Duration;

use crate::support::requests::{body_of, create_request, error_of};
use crate::support::test_cluster::TestCluster;

pub(super) const OFFSETS: &str = "__consumer_offsets";
pub(super) const TICK: u64 = 20;
/// The encoded subscription of a consumer of topic `t`.
pub(super) const SUBSCRIPTION: Bytes = Bytes::from_static(&[0, 0, 0, 0, 0, 1, 0, 1, b't']);
pub(super) const ASSIGNMENT: Bytes = Bytes::from_static(b"all of it");

/// A cluster, and the broker that receives the test's requests.
pub(super) struct GroupFixture {
    pub(super) cluster: TestCluster,
    pub(super) node: NodeId,
}

impl GroupFixture {
    /// Starts `nodes` brokers without sending any request. One partition coordinates all groups, unless `prepare`
    /// changes that.
    pub(super) fn bare(nodes: u32, prepare: impl FnOnce(&mut TestCluster)) -> Self {
        let mut cluster = TestCluster::empty(nodes);
        cluster.settings.groups.offsets_partitions = 1;
        prepare(&mut cluster);
        cluster.start_all();
        Self { cluster, node: NodeId(1) }
    }

    /// Starts `nodes` brokers, finds the coordinator, and creates the topics `t` and `u` with two partitions each.
    pub(super) fn new(nodes: u32, prepare: impl FnOnce(&mut TestCluster)) -> Self {
        let mut fixture = Self::bare(nodes, prepare);
        fixture.create("t");
        fixture.create("u");
        let found = body_of!(FindCoordinator, fixture.ask(3, find("g")));
        fixture.node = NodeId(found.node_id.try_into().expect("there is a coordinator"));
        fixture.pass(100);
        fixture
    }

    pub(super) fn alone() -> Self {
        Self::new(1, |_| {})
    }

    pub(super) fn pass(&mut self, millis: u64) {
        self.cluster.pass(Duration::from_millis(millis));
    }

    /// Sends a request on a new connection.
    pub(super) fn send(&mut self, version: i16, body: impl Into<RequestBody>) -> ConnId {
        let conn = self.cluster.connect_to(self.node);
        self.send_on(conn, version, body);
        conn
    }

    pub(super) fn send_on(&mut self, conn: ConnId, version: i16, body: impl Into<RequestBody>) {
        self.cluster.send(self.node, conn, version, &body.into());
    }

    /// Waits for the next response on a connection. Also returns the wait in milliseconds.
    pub(super) fn awaits(&mut self, conn: ConnId) -> (ResponseBody, u64) {
        for ticks in 0..500 {
            if let Some(answer) = self.cluster.take_response(conn) {
                return (answer, ticks * TICK);
            }
            self.pass(TICK);
        }
        panic!("no answer in ten seconds");
    }

    pub(super) fn ask(&mut self, version: i16, body: impl Into<RequestBody>) -> ResponseBody {
        let conn = self.send(version, body);
        self.awaits(conn).0
    }

    /// Returns the error code of a response that must arrive immediately.
    #[track_caller]
    pub(super) fn told(&mut self, version: i16, body: impl Into<RequestBody>) -> ErrorCode {
        let conn = self.send(version, body);
        error(&self.cluster.take_response(conn).expect("it is answered at once"))
    }

    pub(super) fn create(&mut self, name: &str) {
        assert_eq!(body_of!(CreateTopics, self.ask(7, create_request((name, 2, 1), &[]))).topics[0].error_code, 0);
    }

    /// Joins and syncs as the only member of a group, in generation 1. Returns the member id.
    pub(super) fn member(&mut self, request: JoinGroupRequest) -> String {
        let (group, version) = (request.group_id.clone(), if request.group_instance_id.is_some() { 5 } else { 3 });
        let member = body_of!(JoinGroup, self.ask(version, request)).member_id;
        assert_eq!(error(&self.ask(4, sync(&group, &member))), ErrorCode::None);
        member
    }

    /// Returns the group's committed offsets as `topic/partition@offset`.
    pub(super) fn stands(&mut self, group: &str) -> Vec<String> {
        positions(self.ask(7, fetch(group)))
    }

    pub(super) fn described(&mut self, group: &str) -> DescribedGroup {
        body_of!(DescribeGroups, self.ask(5, describe(group))).groups.remove(0)
    }

    pub(super) fn counted(&self) -> ConsumerGroups {
        self.cluster.nodes[&self.node].broker.status().consumer_groups
    }

    /// Returns the status of a broker's replica of the last offsets partition.
    pub(super) fn replica(&self, node: NodeId) -> GroupStatus {
        let broker = &self.cluster.nodes[&node].broker;
        let (_, partitions) = broker.inspect().topic(OFFSETS).expect("there is the topic");
        broker.status().groups.into_iter().find(|it| Some(&it.group) == partitions.last()).expect("it has a replica")
    }
}

/// Returns the first error code at any level of a response.
pub(super) fn error(answer: &ResponseBody) -> ErrorCode {
    let code = match answer {
        ResponseBody::JoinGroup(it) => it.error_code,
        ResponseBody::SyncGroup(it) => it.error_code,
        ResponseBody::Heartbeat(it) => it.error_code,
        ResponseBody::LeaveGroup(it) => it.error_code,
        ResponseBody::ListGroups(it) => it.error_code,
        ResponseBody::OffsetDelete(it) => it.error_code,
        ResponseBody::OffsetFetch(it) => it.groups.first().map_or(it.error_code, |group| group.error_code),
        ResponseBody::OffsetCommit(it) => it.topics[0].partitions[0].error_code,
        ResponseBody::DescribeGroups(it) => it.groups[0].error_code,
        ResponseBody::DeleteGroups(it) => it.results[0].error_code,
        other => panic!("no answer about groups: {other:?}"),
    };
    error_of(code)
}

/// Returns the offsets in an OffsetFetch response up to version 7, as `topic/partition@offset`.
pub(super) fn positions(answer: ResponseBody) -> Vec<String> {
    assert_eq!(error(&answer), ErrorCode::None);
    let topics = body_of!(OffsetFetch, answer).topics;
    let all = topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (&topic.name, one)));
    all.map(|(topic, one)| format!("{topic}/{}@{}", one.partition_index, one.committed_offset)).collect()
}

pub(super) fn find(group: &str) -> FindCoordinatorRequest {
    FindCoordinatorRequest { key: group.into(), coordinator_keys: vec![group.into()], key_type: 0 }
}

/// A JoinGroup request from a new consumer of `t`, with a session timeout of one minute.
pub(super) fn join(group: &str) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "range".into(), metadata: SUBSCRIPTION }],
        ..Default::default()
    }
}

/// A SyncGroup request in which the leader of generation 1 assigns everything to itself.
pub(super) fn sync(group: &str, member: &str) -> SyncGroupRequest {
    SyncGroupRequest {
        group_id: group.into(),
        generation_id: 1,
        member_id: member.into(),
        assignments: vec![SyncGroupRequestAssignment { member_id: member.into(), assignment: ASSIGNMENT }],
        ..Default::default()
    }
}

pub(super) fn heartbeat(group: &str, member: &str) -> HeartbeatRequest {
    HeartbeatRequest { group_id: group.into(), generation_id: 1, member_id: member.into(), group_instance_id: None }
}

/// A LeaveGroup request for versions up to 2.
pub(super) fn leave(group: &str, member: &str) -> LeaveGroupRequest {
    LeaveGroupRequest { group_id: group.into(), member_id: member.into(), members: Vec::new() }
}

/// An OffsetCommit request from a consumer that is not a member.
pub(super) fn commit(group: &str, positions: &[(&str, i32, i64)]) -> OffsetCommitRequest {
    let topic = |&(name, partition_index, committed_offset): &(&str, i32, i64)| OffsetCommitRequestTopic {
        name: name.into(),
        partitions: vec![OffsetCommitRequestPartition { partition_index, committed_offset, ..Default::default() }],
        ..Default::default()
    };
    OffsetCommitRequest { group_id: group.into(), topics: positions.iter().map(topic).collect(), ..Default::default() }
}

/// An OffsetCommit request from a member of generation 1.
pub(super) fn commit_as(group: &str, member: &str, positions: &[(&str, i32, i64)]) -> OffsetCommitRequest {
    OffsetCommitRequest { generation_id: 1, member_id: member.into(), ..commit(group, positions) }
}

/// An OffsetFetch request for all offsets, for versions 2 to 7.
pub(super) fn fetch(group: &str) -> OffsetFetchRequest {
    OffsetFetchRequest { group_id: group.into(), topics: None, ..Default::default() }
}

/// An OffsetFetch request for version 8 and later.
pub(super) fn fetch_of(group: &str, topics: Option<Vec<OffsetFetchRequestTopics>>) -> OffsetFetchRequest {
    let groups = vec![OffsetFetchRequestGroup { group_id: group.into(), topics, ..Default::default() }];
    OffsetFetchRequest { groups, ..Default::default() }
}

pub(super) fn describe(group: &str) -> DescribeGroupsRequest {
    DescribeGroupsRequest { groups: vec![group.into()], include_authorized_operations: false }
}

pub(super) fn delete(groups: &[&str]) -> DeleteGroupsRequest {
    DeleteGroupsRequest { groups_names: groups.iter().map(|&group| group.into()).collect() }
}

pub(super) fn delete_offsets(group: &str, partitions: &[(&str, i32)]) -> OffsetDeleteRequest {
    let topic = |&(name, partition_index): &(&str, i32)| OffsetDeleteRequestTopic {
        name: name.into(),
        partitions: vec![OffsetDeleteRequestPartition { partition_index }],
    };
    OffsetDeleteRequest { group_id: group.into(), topics: partitions.iter().map(topic).collect() }
}

/// One request of each type, with its version, for `g` or another group in the second of two offsets partitions. While
/// `member` is the only member of `g`, they succeed in this order, except the last, which deletes an unknown group.
pub(super) fn every_request(member: &str) -> Vec<(i16, RequestBody)> {
    vec![
        (3, heartbeat("g", member).into()),
        (3, sync("g", member).into()),
        (8, commit_as("g", member, &[("t", 0, 9)]).into()),
        (7, fetch("g").into()),
        (8, fetch_of("g", None).into()),
        (5, describe("g").into()),
        (0, delete_offsets("g", &[("u", 0)]).into()),
        (2, leave("g", member).into()),
        (3, join("i").into()),
        (2, delete(&["k"]).into()),
    ]
}
