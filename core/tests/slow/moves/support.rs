//! A cluster with the topic `t`, and an operator who uses the client.

use tidelog_broker::broker::GroupStatus;
use tidelog_broker::controller::image::Image;
use tidelog_broker::effect::Input;
use tidelog_broker::peer_protocol::Envelope;
use tidelog_client::call::{self, Call, Output};
use tidelog_client::{Election, Moves, Operation, PartitionOperation, PartitionResult, Reassignment};
use tidelog_protocol::id::{NodeId, RaftGroupId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::batch::{Check, Marker, views};
use tidelog_protocol::time::Duration;

use crate::support::hosted::HostedClient;
use crate::support::test_cluster::{TestCluster, TestNode};

pub(super) const SEND_RATE: &str = "leader.replication.throttled.rate";
pub(super) const RECEIVE_RATE: &str = "follower.replication.throttled.rate";
pub(super) const RECORD_BYTES: usize = 1_000;
/// So many records no longer fit into the Raft log, so that a new replica needs a snapshot.
pub(super) const MANY: usize = 120;

pub(super) struct Fixture {
    pub(super) cluster: TestCluster,
    /// The acknowledged values of partition 0 of `t`.
    pub(super) written: Vec<String>,
    clients: u64,
}

/// Keeps a broker's image as it is, by dropping its traffic with the controller.
pub(super) fn freeze_image<const NODE: u32>(envelope: &mut Envelope) {
    if envelope.to == NodeId(NODE) || envelope.from == NodeId(NODE) {
        envelope.messages.retain(|message| message.group != RaftGroupId::CONTROLLER);
        envelope.commands.clear();
    }
}

/// Keeps a broker's replica of `t` as it is.
pub(super) fn freeze_replica<const NODE: u32>(envelope: &mut Envelope) {
    if envelope.to == NodeId(NODE) {
        envelope.messages.retain(|message| message.group == RaftGroupId::CONTROLLER || message.raft.entries.is_empty());
        envelope.copies.clear();
    }
}

#[track_caller]
pub(super) fn assert_error(result: &PartitionResult, error: ErrorCode, words: &str) {
    assert!(result.error == error && result.message.contains(words), "{result:?}");
}

impl Fixture {
    /// Starts brokers without a topic. The balancer is off.
    pub(super) fn empty(nodes: u32, prepare: impl FnOnce(&mut TestCluster)) -> Self {
        let cluster = TestCluster::with(nodes, |cluster| {
            cluster.settings.balancer = Some(false);
            cluster.settings.broker_session_timeout = Duration::from_secs(1);
            cluster.settings.replica_lag_time_max = Duration::from_secs(2);
            cluster.settings.transactions.log_partitions = 1;
            cluster.settings.groups.offsets_partitions = 1;
            prepare(cluster);
        });
        Self { cluster, written: Vec::new(), clients: 0 }
    }

    /// Starts brokers, and writes `records` to a topic `t` that has one partition on `brokers`.
    pub(super) fn new(nodes: u32, brokers: &[i32], records: usize) -> Self {
        let mut fixture = Self::empty(nodes, |_| {});
        fixture.create("t", &[brokers]);
        // Other tests check plain writes, and the checks would take most of the time.
        fixture.cluster.checks_invariants = false;
        fixture.write(records);
        fixture.cluster.checks_invariants = true;
        fixture
    }

    pub(super) fn create(&mut self, name: &str, partitions: &[&[i32]]) {
        let controller = self.cluster.controller_leader();
        assert_eq!(self.cluster.create_on(controller, name, partitions, &[]), 0);
        self.pass(1_000);
    }

    pub(super) fn pass(&mut self, millis: u64) {
        self.cluster.pass(Duration::from_millis(millis));
    }

    /// Advances time in small steps until the condition holds, for at most 15 seconds.
    #[track_caller]
    pub(super) fn until(&mut self, what: &str, mut holds: impl FnMut(&mut Self) -> bool) {
        let deadline = self.cluster.now.mono + Duration::from_secs(15);
        while self.cluster.now.mono < deadline {
            if holds(self) {
                return;
            }
            self.pass(20);
        }
        let replicas: Vec<_> =
            self.cluster.nodes.iter().map(|(id, node)| (id.0, node.broker.status().groups)).collect();
        panic!("timed out until {what}: {replicas:?}\n{:?}\n{:#?}", self.moves(), self.cluster.notes);
    }

    pub(super) fn client(&mut self) -> HostedClient {
        self.clients += 1;
        HostedClient::new(&mut self.cluster, 100 + self.clients)
    }

    pub(super) fn request<T: Output>(&mut self, call: Call<T>) -> T {
        self.client().request(&mut self.cluster, call)
    }

    /// Returns the newest image among the running brokers.
    pub(super) fn image(&self) -> &Image {
        let images = self.cluster.nodes.values().filter_map(|node| node.broker.inspect().image());
        images.max_by_key(|image| image.applied()).expect("a broker has an image")
    }

    pub(super) fn group(&self) -> RaftGroupId {
        self.image().topic_named("t").expect("the topic exists").partitions[0].group
    }

    /// Returns the target of each partition of a topic.
    pub(super) fn targets(&self, topic: &str) -> Vec<Vec<u32>> {
        let partitions = self.image().topic_named(topic).expect("the topic exists").partitions.iter();
        partitions.map(|partition| partition.replicas.iter().map(|(node, _)| node.0).collect()).collect()
    }

    pub(super) fn is_moving(&self) -> bool {
        self.image().moves().len() > 0
    }

    /// Returns a running broker's replica of partition 0 of `t`.
    pub(super) fn replica(&self, node: u32) -> Option<GroupStatus> {
        let group = self.group();
        self.cluster.nodes.get(&NodeId(node))?.broker.status().groups.into_iter().find(|it| it.group == group)
    }

    pub(super) fn leads(&self, node: u32) -> bool {
        self.replica(node).is_some_and(|replica| replica.serving)
    }

    /// Stops brokers, and waits until they are fenced.
    pub(super) fn stop<const N: usize>(&mut self, nodes: [u32; N]) -> [(u32, TestNode); N] {
        let stopped = nodes.map(|node| (node, self.cluster.stop(NodeId(node))));
        nodes.into_iter().for_each(|node| self.cluster.lose(NodeId(node)));
        self.until("the brokers are fenced", |it| nodes.iter().all(|node| it.image().is_fenced(NodeId(*node))));
        stopped
    }

    pub(super) fn start<const N: usize>(&mut self, stopped: [(u32, TestNode); N]) {
        stopped.into_iter().for_each(|(node, state)| self.cluster.start_again(NodeId(node), state));
    }

    /// Leaves a broker's disk with so many free bytes.
    pub(super) fn set_free_space(&mut self, node: u32, bytes: usize) {
        let disk = self.cluster.disk(NodeId(node));
        disk.size = Some(disk.taken() + bytes);
        disk.reports_space = true;
        let space = disk.space().expect("the disk has a size");
        self.cluster.inputs.push_back((NodeId(node), Input::DiskSpace(space)));
        self.pass(1_000);
    }

    pub(super) fn write(&mut self, records: usize) {
        for _ in 0..records {
            let value = format!("{:RECORD_BYTES$}", self.cluster.now.mono.0 + self.written.len() as u64);
            assert_eq!(self.cluster.append("t", &value), self.written.len() as i64);
            self.written.push(value);
        }
    }

    /// Returns the values of partition 0 of `t`, the words `commit` and `abort` for markers, and the last stable offset.
    pub(super) fn read(&mut self) -> (Vec<String>, i64) {
        let leader = self.cluster.topic_leader("t");
        let conn = self.cluster.connect_to(leader);
        let mut values = Vec::new();
        loop {
            let data = self.cluster.fetch(leader, conn, "t", values.len() as i64, 0);
            assert_eq!(data.error_code, 0);
            if data.high_watermark == values.len() as i64 {
                return (values, data.last_stable_offset);
            }
            for view in views(data.records.unwrap_or_default().0.concat().into(), Check::Crc).map(Result::unwrap) {
                values.push(match Marker::read(&view) {
                    Some(marker) => if marker.committed { "commit" } else { "abort" }.to_owned(),
                    None => String::from_utf8_lossy(view.records().unwrap()[0].value.as_ref().unwrap()).into_owned(),
                });
            }
        }
    }

    pub(super) fn try_change(&mut self, topic: &str, change: Reassignment) -> PartitionResult {
        self.request(call::reassign(vec![(topic.to_owned(), 0, change)])).remove(0)
    }

    #[track_caller]
    pub(super) fn change(&mut self, topic: &str, change: Reassignment) {
        assert_error(&self.try_change(topic, change), ErrorCode::None, "");
    }

    /// Starts to move partition 0 of `t`.
    #[track_caller]
    pub(super) fn move_to(&mut self, brokers: &[i32]) {
        self.change("t", Reassignment::Brokers(brokers.to_vec()));
    }

    pub(super) fn elect(&mut self, election: Election) -> PartitionResult {
        self.request(call::elect(election, Some(vec![("t".to_owned(), 0)]))).remove(0)
    }

    pub(super) fn moves(&mut self) -> Moves {
        self.request(call::list_moves())
    }

    /// Waits until the only move reports a state with these words, and returns whether it counts as stalled.
    #[track_caller]
    pub(super) fn until_state(&mut self, words: &str) -> bool {
        self.until(words, |it| {
            it.pass(200);
            it.moves().running.first().is_some_and(|running| running.state.contains(words))
        });
        self.moves().running[0].is_stalled
    }

    /// Sets or removes a config for all brokers.
    pub(super) fn configure(&mut self, name: &str, value: Option<&str>) {
        let change = PartitionOperation::AlterClusterConfigs(vec![(name.to_owned(), value.map(str::to_owned))]);
        self.client().ok(&mut self.cluster, Operation::Partitions(Box::new(change)));
        self.pass(100);
    }

    /// Waits until exactly `brokers` have a replica, and asserts that each has all records and that no file is left over.
    #[track_caller]
    pub(super) fn assert_ends_on(&mut self, brokers: &[u32]) {
        self.until("the move ends", |it| {
            let holders = it.cluster.running().into_iter().filter(|node| it.replica(*node).is_some());
            let has_all = |node: u32| {
                it.replica(node).is_some_and(|own| own.votes && own.next_offset.0 == it.written.len() as i64)
            };
            !it.is_moving() && holders.clone().count() == brokers.len() && holders.clone().all(has_all)
        });
        assert_eq!(self.targets("t")[0], brokers);
        assert!(brokers.iter().all(|node| self.replica(*node).is_some()));
        assert!(self.read().0 == self.written, "the records differ");
        self.write(1);
        self.pass(2_000);
        for node in self.cluster.running() {
            self.cluster.assert_files_accounted_for_now(NodeId(node));
        }
        // A follower learns of the latest commit with the next heartbeat.
        self.until("the replicas have the same state", |it| {
            let digests: Vec<_> = brokers.iter().map(|node| it.replica(*node).map(|replica| replica.digest)).collect();
            digests.iter().all(|digest| *digest == digests[0])
        });
    }
}
