//! Replication factors follow the cluster's growth, unless an operator has chosen them.

use tidelog_client::{Operation, Reassignment, call};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::level::FeatureLevel;

use super::support::Fixture;

impl Fixture {
    fn factors(&self, topic: &str) -> Vec<usize> {
        self.targets(topic).iter().map(Vec::len).collect()
    }

    fn run(&mut self, operation: Operation) {
        self.client().ok(&mut self.cluster, operation);
    }

    #[track_caller]
    fn until_grown(&mut self, topic: &str, factors: &[usize]) {
        self.until("the topic has grown", |it| it.factors(topic) == factors && !it.is_moving());
        self.pass(2_000);
    }
}

#[test]
fn topics_with_the_default_factor_grow_once_there_are_three_brokers() {
    let mut fixture = Fixture::empty(1, |_| {});
    assert_eq!(fixture.cluster.create_topic("t", 1, -1), 0);
    fixture.write(3);
    fixture.run(Operation::CreatePartitions { name: "t".into(), partitions: 2 });
    fixture.cluster.join([2]);
    assert_eq!(fixture.cluster.create_topic("later", 1, -1), 0);
    fixture.pass(3_000);
    assert_eq!((fixture.factors("t"), fixture.factors("later")), (vec![1, 1], vec![2]));
    assert_eq!(fixture.moves().growing_topics, ["later", "t"]);

    fixture.cluster.join([3, 4]);
    fixture.until_grown("t", &[3, 3]);
    assert_eq!(fixture.factors("later"), [3]);
    assert!(fixture.moves().growing_topics.is_empty());
    assert_eq!(fixture.read().0, fixture.written);
}

#[test]
fn other_defaults_are_reached_as_far_as_the_brokers_allow() {
    for (default, factors) in [(2, [2, 2, 2]), (4, [1, 3, 4])] {
        let mut fixture = Fixture::empty(1, |cluster| cluster.settings.defaults.replication_factor = default);
        assert_eq!(fixture.cluster.create_topic("t", 1, -1), 0);
        for (node, factor) in (2..).zip(factors) {
            fixture.cluster.join([node]);
            fixture.until_grown("t", &[factor]);
            assert_eq!(fixture.factors("t"), [factor], "default {default}, {node} brokers");
        }
    }
}

#[test]
fn factor_or_brokers_that_an_operator_chose_stay() {
    let mut fixture = Fixture::empty(1, |_| {});
    assert_eq!(fixture.cluster.create_topic("explicit", 1, 1), 0);
    assert_eq!(fixture.cluster.create_topic("t", 3, -1), 0);
    let changes = [(0, Reassignment::ReplicationFactor(1)), (1, Reassignment::Brokers(vec![1]))];
    fixture.request(call::reassign(changes.map(|(index, change)| ("t".to_owned(), index, change)).into()));
    fixture.unpin("t");
    fixture.cluster.join([2, 3]);
    fixture.until_grown("t", &[1, 1, 3]);
    assert_eq!((fixture.factors("t"), fixture.factors("explicit")), (vec![1, 1, 3], vec![1]));
}

#[test]
fn upgrade_lets_only_the_topics_of_services_grow() {
    let mut fixture = Fixture::empty(1, |cluster| cluster.newest = [(NodeId(1), FeatureLevel::DEAD_LETTERS)].into());
    let services = ["_schemas", "_tidelog-sql-a-configs", "dlq", "my-configs", "my-offsets", "my-status"];
    for name in services.into_iter().chain(["order-status", "t"]) {
        let (key, value) = match name {
            "dlq" => ("errors.deadletterqueue.group.enable", "true"),
            _ => ("cleanup.policy", "compact"),
        };
        fixture.request(call::create_topic(name, 1, -1, vec![(key.to_owned(), value.to_owned())]));
    }
    fixture.cluster.newest.clear();
    fixture.cluster.restart(NodeId(1));
    fixture.cluster.ready();
    assert!(fixture.moves().growing_topics.is_empty());

    fixture.run(Operation::Upgrade { level: FeatureLevel::LAST_COPY });
    assert_eq!(fixture.moves().growing_topics, services);
    fixture.cluster.join([2, 3]);
    fixture.until_grown("_schemas", &[3]);
    assert_eq!((fixture.factors("my-status"), fixture.factors("order-status")), (vec![3], vec![1]));
}
