//! The controller keeps a bounded number of tombstones of deleted topics.

use tidelog_broker::controller::TOMBSTONE_GROUPS_MAX;
use tidelog_broker::controller::command::{Command, DeleteTopic};
use tidelog_broker::controller::image::Applied;
use tidelog_protocol::id::Index;
use tidelog_protocol::limits::TOPIC_PARTITIONS_MAX;

use crate::support::controller::*;

#[test]
fn the_oldest_tombstones_go_and_the_newest_stays() {
    let mut cluster = Cluster::new(1);
    let mut deleted = Vec::new();
    for _ in 0..=TOMBSTONE_GROUPS_MAX / TOPIC_PARTITIONS_MAX as u64 {
        let create = cluster.topic("a", TOPIC_PARTITIONS_MAX, 1);
        let delete = DeleteTopic { origin: cluster.origin(), topic: name("a") };
        for command in [Command::CreateTopic(create), Command::DeleteTopic(delete)] {
            cluster.index += 1;
            if let Applied::TopicDeleted { id, .. } = cluster.image.apply(Index(cluster.index), command).unwrap() {
                deleted.push(id);
            }
        }
    }
    cluster.image.check();
    assert_eq!(cluster.image.tombstone(deleted[0]), None);
    assert!(deleted[1..].iter().all(|id| cluster.image.tombstone(*id).is_some()));
    // The tombstone of another name goes with the oldest: then nothing tells any more that there was a topic.
    cluster.create("b", 1, 1).unwrap();
    cluster.delete(name("b")).unwrap();
    for _ in 0..=TOMBSTONE_GROUPS_MAX / TOPIC_PARTITIONS_MAX as u64 {
        cluster.create("a", TOPIC_PARTITIONS_MAX, 1).unwrap();
        cluster.delete(name("a")).unwrap();
    }
    cluster.create("b", 1, 1).unwrap();
    assert_eq!(cluster.image.topic_named("b").unwrap().inherited_producers_below().0, 0);
}
