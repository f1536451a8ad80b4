//! Adds nodes to a test cluster, and sends the requests that change and describe its members.

use tidelog_broker::broker::Settings;
use tidelog_broker::effect::Input;
use tidelog_broker::membership::{ControllerRecovery, PeerAddress};
use tidelog_protocol::id::{ConnId, DirectoryId, NodeId, RaftGroupId, TopicId};
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::time::Duration;

use super::requests::{batch, body_of, error_of};
use super::test_cluster::{TestCluster, TestNode};

// The values of UnregisterBroker's `action`.
pub(crate) const UNREGISTER: i8 = 0;
pub(crate) const DECOMMISSION: i8 = 1;
pub(crate) const CANCEL: i8 = 2;

/// The error and the message of a rejected change.
pub(crate) type Refusal = (ErrorCode, String);

/// Performs a step of a controller recovery on a node that has no network.
pub(crate) fn recover(
    cluster: &mut TestCluster,
    id: u32,
    stopped: Option<TestNode>,
    step: ControllerRecovery,
) -> TestNode {
    cluster.cut_off.insert(NodeId(id));
    cluster.start_joiner(id, stopped, |settings| settings.membership.recovery = Some(step));
    cluster.wait_until("the recovery ends", |cluster| cluster.nodes[&NodeId(id)].stopped);
    cluster.cut_off.clear();
    cluster.stop(NodeId(id))
}

pub(crate) fn promote(cluster: &mut TestCluster, id: u32) -> Result<(), Refusal> {
    let request = AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: 5_000,
        voter_id: id.cast_signed(),
        voter_directory_id: directory(cluster, id),
        listeners: vec![AddRaftVoterListener::default()],
    };
    change_members(cluster, request)
}

pub(crate) fn demote(cluster: &mut TestCluster, id: u32) -> Result<(), Refusal> {
    let request = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: id.cast_signed(),
        voter_directory_id: directory(cluster, id),
    };
    change_members(cluster, request)
}

fn change_members(cluster: &mut TestCluster, body: impl Into<RequestBody>) -> Result<(), Refusal> {
    // The node with the highest id is rarely the one that is being removed, nor the leader.
    let at = NodeId(*cluster.running().last().expect("a node is running"));
    let (code, message) = match cluster.request(at, 0, body) {
        ResponseBody::UnregisterBroker(response) => (response.error_code, response.error_message),
        ResponseBody::AddRaftVoter(response) => (response.error_code, response.error_message),
        ResponseBody::RemoveRaftVoter(response) => (response.error_code, response.error_message),
        other => panic!("unexpected response: {other:?}"),
    };
    match error_of(code) {
        ErrorCode::None => Ok(()),
        error => Err((error, message.unwrap_or_default())),
    }
}

fn directory(cluster: &TestCluster, id: u32) -> TopicId {
    TopicId(cluster.directories.get(&NodeId(id)).unwrap_or(&DirectoryId([id as u8; 16])).0)
}

pub(crate) fn members_known_to(cluster: &mut TestCluster, node: NodeId) -> Vec<DescribeClusterMember> {
    let request = DescribeClusterRequest { include_members: true, ..Default::default() };
    body_of!(DescribeCluster, cluster.request(node, 2, request)).members
}

impl TestCluster {
    /// Starts a node with `--join`, which names the lowest running node. `stopped` has its disk, unless that is empty.
    pub(crate) fn start_joiner(&mut self, id: u32, stopped: Option<TestNode>, configure: impl FnOnce(&mut Settings)) {
        let node = NodeId(id);
        let contact = self.running().first().copied();
        let shared = self.settings.clone();
        self.settings.membership.joins = true;
        self.settings.membership.peer_address = Some(PeerAddress::new(format!("host{id}"), 9192));
        configure(&mut self.settings);
        self.lists.insert(node, Vec::new());
        match stopped {
            Some(stopped) => self.start(node, stopped.disk, stopped.boots + 1),
            None => self.start_empty(node),
        }
        self.settings = shared;
        self.settle();
        self.inputs.extend(contact.map(|contact| (node, Input::Discovered { node: NodeId(contact) })));
        self.settle();
    }

    /// Adds nodes with both roles, and waits until they are ready.
    pub(crate) fn join(&mut self, ids: impl IntoIterator<Item = u32>) {
        for id in ids {
            self.start_joiner(id, None, |_| {});
            self.wait_until("the new node is ready", |cluster| cluster.nodes[&NodeId(id)].broker.status().ready);
        }
    }

    /// Advances time until the condition holds, for at most 30 seconds.
    #[track_caller]
    pub(crate) fn wait_until(&mut self, what: &str, mut holds: impl FnMut(&mut Self) -> bool) {
        for _ in 0..300 {
            if holds(self) {
                return;
            }
            self.pass(Duration::from_millis(100));
        }
        let waits = self.nodes.iter().map(|(id, node)| (id.0, node.broker.waiting_for(), &node.halted));
        panic!("timed out until {what}: {:#?}\n{:#?}", waits.collect::<Vec<_>>(), self.notes);
    }

    /// Returns the nodes that have not halted.
    pub(crate) fn running(&self) -> Vec<u32> {
        self.nodes.iter().filter(|(_, node)| !node.stopped).map(|(id, _)| id.0).collect()
    }

    /// Returns the controller leader, once there is one.
    pub(crate) fn controller_leader(&mut self) -> NodeId {
        self.wait_until("the controller has a leader", |cluster| {
            cluster.try_leader_of(RaftGroupId::CONTROLLER).is_some()
        });
        self.leader_of(RaftGroupId::CONTROLLER)
    }

    pub(crate) fn unregister(&mut self, id: i32, action: i8) -> Result<(), Refusal> {
        let request = UnregisterBrokerRequest { broker_id: id, action };
        change_members(self, request)
    }

    /// Decommissions a running node, and returns it after it has stopped.
    pub(crate) fn decommission(&mut self, id: u32) -> TestNode {
        assert_eq!(self.unregister(id.cast_signed(), DECOMMISSION), Ok(()));
        self.wait_until("the node stops", |cluster| cluster.nodes[&NodeId(id)].stopped);
        self.lose(NodeId(id));
        self.stop(NodeId(id))
    }

    /// Asks `at` to admit a node with this directory.
    pub(crate) fn admit(&mut self, at: NodeId, conn: ConnId, node: NodeId, directory: DirectoryId) -> ErrorCode {
        let request = AddRaftVoterRequest {
            timeout_ms: 5_000,
            voter_id: node.0.cast_signed(),
            voter_directory_id: TopicId(directory.0),
            ..AddRaftVoterRequest::default()
        };
        error_of(body_of!(AddRaftVoter, self.ask(at, conn, 0, request)).error_code)
    }

    /// Returns the members according to the controller leader.
    pub(crate) fn members(&mut self) -> Vec<DescribeClusterMember> {
        let leader = self.controller_leader();
        members_known_to(self, leader)
    }

    pub(crate) fn member_ids(&mut self) -> Vec<i32> {
        self.members().iter().map(|member| member.node_id).collect()
    }

    /// Returns the running nodes whose controller replica votes, by its own account.
    pub(crate) fn running_voters(&self) -> Vec<u32> {
        let votes = |id: &u32| {
            let groups = self.nodes[&NodeId(*id)].broker.status().groups;
            groups.iter().any(|group| group.group == RaftGroupId::CONTROLLER && group.votes)
        };
        self.running().into_iter().filter(votes).collect()
    }

    #[track_caller]
    pub(crate) fn wait_for_voters(&mut self, expected: &[u32]) {
        self.wait_until(&format!("the voters are {expected:?}"), |cluster| cluster.running_voters() == expected);
    }

    pub(crate) fn metadata_at(&mut self, node: NodeId) -> MetadataResponse {
        body_of!(Metadata, self.request(node, 12, MetadataRequest { topics: None, ..MetadataRequest::default() }))
    }

    /// Returns the sorted replicas of each partition of a topic.
    pub(crate) fn replica_lists(&mut self, topic: &str) -> Vec<Vec<i32>> {
        let leader = self.controller_leader();
        let topics = self.metadata_at(leader).topics;
        let topic = topics.into_iter().find(|it| it.name.as_deref() == Some(topic)).expect("the topic exists");
        let mut lists: Vec<Vec<i32>> = topic.partitions.into_iter().map(|it| it.replica_nodes).collect();
        lists.iter_mut().for_each(|list| list.sort_unstable());
        lists
    }

    /// Creates a topic through the controller leader, and returns the error code.
    pub(crate) fn create_topic(&mut self, name: &str, partitions: i32, replicas: i16) -> i16 {
        let leader = self.controller_leader();
        let conn = self.connect_to(leader);
        self.create(leader, conn, (name, partitions, replicas), &[])
    }

    /// Returns the leader of partition 0 of a topic, once there is one.
    pub(crate) fn topic_leader(&mut self, topic: &str) -> NodeId {
        let controller = self.controller_leader();
        let group = self.nodes[&controller].broker.inspect().topic(topic).expect("the topic exists").1[0];
        self.wait_until("the partition has a leader", |cluster| cluster.try_leader_of(group).is_some());
        self.leader_of(group)
    }

    /// Appends one record to partition 0, and returns its offset.
    pub(crate) fn append(&mut self, topic: &str, value: &str) -> i64 {
        let leader = self.topic_leader(topic);
        let conn = self.connect_to(leader);
        let response = self.produce(leader, conn, topic, batch(None, &[value], 1));
        assert_eq!(response.error_code, 0, "{response:?}");
        response.base_offset
    }
}

/// Asserts that a change was rejected with this error, and with a message that contains these words.
#[track_caller]
pub(crate) fn assert_refused(result: Result<(), Refusal>, error: ErrorCode, words: &str) {
    assert!(result.as_ref().is_err_and(|(code, message)| *code == error && message.contains(words)), "{result:?}");
}
