//! DescribeTopicPartitions. The expected pages are those of Apache Kafka 4.4.0.

use tidelog_broker::controller::describe::StartupSetting;

use super::*;
use crate::support::pages::{request, summary};
use crate::support::requests::body_of;

fn with_three_topics() -> Client {
    let mut client = Client::of_one();
    client.create(("a", 3, 1), &[]);
    client.create(("z", 1, 1), &[]);
    client
}

fn page(client: &mut Client, topics: &[&str], limit: i32, cursor: Option<(&str, i32)>) -> String {
    summary(&client.ask(0, request(topics, limit, cursor)))
}

#[test]
fn page_continues_at_its_cursor() {
    let client = &mut with_three_topics();
    assert_eq!(page(client, &[], 2_000, None), "a[0, 1, 2] t[0, 1] z[0]");
    assert_eq!(page(client, &[], 2, None), "a[0, 1] next a-2");
    assert_eq!(page(client, &[], 2, Some(("a", 2))), "a[2] t[0] next t-1");
    assert_eq!(page(client, &[], 2, Some(("t", 1))), "t[1] z[0]");
    assert_eq!(page(client, &[], 3, None), "a[0, 1, 2] next t-0");
    assert_eq!(page(client, &["z", "a", "z", "t"], 9, Some(("t", 1))), "t[1] z[0]");
}

#[test]
fn cursor_may_outlive_its_topic_or_partition() {
    let client = &mut with_three_topics();
    assert_eq!(page(client, &[], 1, Some(("b", 1))), "t[0] next t-1");
    assert_eq!(page(client, &["b", "z"], 1, Some(("b", 1))), "b:UNKNOWN_TOPIC_OR_PARTITION z[0]");
    assert_eq!(page(client, &[], 1, Some(("t", 2))), "t[] z[0]");
    // Here Kafka overflows, and returns a negative cursor.
    assert_eq!(page(client, &[], 1, Some(("t", i32::MAX))), "t[] z[0]");
}

#[test]
fn invalid_cursor_fails_every_requested_topic() {
    let client = &mut with_three_topics();
    assert_eq!(page(client, &["z", "a"], 9, Some(("t", 0))), "z:INVALID_REQUEST a:INVALID_REQUEST");
    assert_eq!(page(client, &["a"], 9, Some(("a", -1))), "a:INVALID_REQUEST");
    assert_eq!(page(client, &[], 9, Some(("a", -1))), "");
}

#[test]
fn page_has_the_lower_of_both_limits_and_at_least_one_partition() {
    let mut client = with_three_topics();
    for limit in [0, i32::MIN] {
        assert_eq!(page(&mut client, &[], limit, None), "a[0] next a-1");
    }
    let limit = StartupSetting::new(Some("4".to_owned()), 3);
    client.cluster.settings.startup_settings.insert("max.request.partition.size.limit".to_owned(), limit);
    client.restart();
    assert_eq!(page(&mut client, &[], i32::MAX, None), "a[0, 1, 2] t[0] next t-1");
}

#[test]
fn missing_topic_is_not_created() {
    let client = &mut with_three_topics();
    assert_eq!(page(client, &["new", "a!"], 1, None), "a!:INVALID_TOPIC_EXCEPTION new:UNKNOWN_TOPIC_OR_PARTITION");
    client.cluster.pass(ms(500));
    assert_eq!(client.id_of("new"), None);
}

#[test]
fn replica_of_a_stopped_broker_is_offline() {
    let mut client = Client::new(3, 1, |_| {});
    let stopped = client.other();
    client.cluster.nodes.remove(&stopped);
    client.cluster.pass(Duration::from_secs(40));
    let mut topic = body_of!(DescribeTopicPartitions, client.ask(0, request(&["t"], 1, None))).topics.remove(0);
    let partition = topic.partitions.remove(0);
    assert_eq!(Some(topic.topic_id), client.id_of("t"));
    assert_eq!((partition.replica_nodes.len(), partition.isr_nodes.len()), (3, 2));
    assert_eq!(partition.offline_replicas, [stopped.0.cast_signed()]);
    assert_eq!([partition.eligible_leader_replicas, partition.last_known_elr], [Some(vec![]), Some(vec![])]);
}
