//! Members of a group with `cooperative-sticky` hand partitions over without repeating a record.

use tidelog_client::{Assignor, GroupConfig, OffsetSpec, Operation, call};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::time::Duration;

use crate::support::hosted::{HostedClient, one_broker, produce};
use crate::support::test_cluster::TestCluster;

const PARTITIONS: i32 = 6;
const RECORDS: i64 = 20;
const HEARTBEAT: Duration = Duration::from_millis(50);
const COMMIT: Operation = Operation::Commit { at: None };

struct Group {
    cluster: TestCluster,
    config: GroupConfig,
    members: Vec<HostedClient>,
    /// The partition and the offset of each record that a poll has returned.
    received: Vec<(i32, i64)>,
}

impl Group {
    /// Returns a group that a third member is joining. Member 0 has rejoined and has read on from all its partitions,
    /// and the rebalance waits for member 1.
    fn in_rebalance(commits: bool, is_static: bool) -> Self {
        let mut cluster = one_broker(|_| {});
        let conn = cluster.open(NodeId(1), 1);
        assert_eq!(cluster.create(NodeId(1), conn, ("t", PARTITIONS, 1), &[]), 0);
        let config = GroupConfig {
            assignors: vec![Assignor::CooperativeSticky],
            heartbeat: HEARTBEAT,
            reset: OffsetSpec::Earliest,
            commits,
            ..GroupConfig::new("g")
        };
        let mut group = Self { cluster, config, members: Vec::new(), received: Vec::new() };
        group.join(is_static.then(|| "first".to_owned()));
        group.join(None);
        while group.members.iter().any(|member| member.client.assigned_partitions().count() != 3) {
            (0..2).for_each(|member| group.poll(member));
        }
        for partition in 0..PARTITIONS {
            (0..RECORDS).for_each(|_| _ = group.members[0].ok(&mut group.cluster, produce("t", partition, "v")));
        }
        group.join(None);
        (0..6).for_each(|_| group.poll(2));
        (0..12).for_each(|_| group.poll(0));
        group
    }

    fn join(&mut self, instance: Option<String>) {
        let mut member = HostedClient::new(&mut self.cluster, self.members.len() as u64 + 1);
        let group = GroupConfig { instance, ..self.config.clone() };
        member.start(&mut self.cluster, Operation::Subscribe { topics: vec!["t".to_owned()], group });
        self.members.push(member);
    }

    /// Polls one record. A member that commits manually does so only when a rebalance is announced.
    fn poll(&mut self, member: usize) {
        let polled = self.members[member].request(&mut self.cluster, call::poll(1, HEARTBEAT));
        self.received.extend(polled.records.iter().map(|record| (record.partition, record.offset.0)));
        if polled.is_rebalancing {
            self.members[member].ok(&mut self.cluster, COMMIT);
        }
        self.cluster.pass(Duration::from_millis(20));
    }

    fn assert_each_record_is_received_once(mut self, members: &[usize]) {
        for _ in 0..80 {
            members.iter().for_each(|member| self.poll(*member));
        }
        assert!(members.iter().all(|member| self.members[*member].client.assigned_partitions().count() >= 2));
        self.received.sort_unstable();
        let all = (0..PARTITIONS).flat_map(|partition| (0..RECORDS).map(move |offset| (partition, offset)));
        assert_eq!(self.received, all.collect::<Vec<_>>());
    }
}

#[test]
fn records_that_are_read_during_a_rebalance_are_committed_before_their_partition_moves() {
    for commits in [true, false] {
        Group::in_rebalance(commits, false).assert_each_record_is_received_once(&[1, 2, 0]);
    }
}

#[test]
fn member_that_closes_during_a_rebalance_commits_and_releases_its_partitions() {
    for is_static in [false, true] {
        let mut group = Group::in_rebalance(true, is_static);
        group.members[0].start(&mut group.cluster, COMMIT);
        for _ in 0..10 {
            (1..3).for_each(|member| group.poll(member));
            // This lets the client work without a poll.
            group.members[0].ok(&mut group.cluster, Operation::DescribeConsumer);
        }
        group.members[0].ok(&mut group.cluster, Operation::Unsubscribe { for_good: false });
        group.assert_each_record_is_received_once(&[1, 2]);
    }
}
