//! Tests the measures of balance, racks and majorities against arithmetic.

use tidelog_sim::lab::{Experiment, Measure};

use crate::fixtures::lab::*;

const SHORT: &str = "duration=500ms";

#[test]
fn imbalances_of_brokers_follow_from_the_placement() {
    // Broker 1 gets both partitions, and broker 2 neither.
    let moves = r#"{ at = "0s", kind = "move", partition = "orders-0", to = [1] },
        { at = "0s", kind = "move", partition = "orders-1", to = [1] }"#;
    let overrides =
        ["cluster.brokers=2", "topic.orders={ partitions = 2, replication = 1 }", "producer.shop.size=10000"];
    let get = measure("", moves, &overrides);
    assert_eq!([Measure::ReplicaImbalance, Measure::LeaderImbalance, Measure::Outages].map(&get), [2, 2, 0]);
    // A batch adds less than 100 bytes to the value of each record.
    assert!((40 * 10_000..40 * 10_100).contains(&get(Measure::ByteImbalance)), "{}", get(Measure::ByteImbalance));
}

#[test]
fn even_placement_has_no_imbalance_but_that_of_a_remainder() {
    // Ten records go to three partitions in turn.
    let get = measure("[expect]\nrecord_imbalance = 2", "", &[SHORT, "topic.orders.partitions=3"]);
    assert_eq!([Measure::ReplicaImbalance, Measure::LeaderImbalance, Measure::ByteImbalance].map(&get), [0; 3]);
    assert_eq!(get(Measure::RecordImbalance), 1);
}

#[test]
fn joining_member_takes_its_share_of_the_partitions() {
    let late = "[consumer.late]\ngroup = 'billing'\njoin_at = '100ms'\nconfig.heartbeat.interval.ms = 100";
    let sticky =
        ["billing", "late"].map(|it| format!("consumer.{it}.config.partition.assignment.strategy=cooperative-sticky"));
    let overrides = ["duration=1s", "cluster.brokers=1", "topic.orders.partitions=5", &sticky[0], &sticky[1]];
    let get = measure(&format!("{GROUP}{late}"), "", &overrides);
    assert_eq!([Measure::AssignmentImbalance, Measure::Reassigned].map(get), [3 - 2, 2]);
}

#[test]
fn rack_bytes_count_only_the_traffic_that_leaves_a_rack() {
    let run = |racks: &str, more: &[&str]| {
        let racks = format!("rack={{ {racks} }}");
        measure("", "", &[&[SHORT, "cluster.rack_latency=1ms", "producer.shop.size=10000", &racks], more].concat())
    };
    let apart = run("a.brokers = [1], b.brokers = [2], c.brokers = [3]", &[]);
    assert_eq!(apart(Measure::RackBytes), apart(Measure::Bytes));
    // Ten records cross once, and their two copies do not.
    let together = run("a.brokers = [1, 2, 3], office = {}", &["producer.shop.rack=office"]);
    assert!((100_000..105_000).contains(&together(Measure::RackBytes)), "{}", together(Measure::RackBytes));
}

#[test]
fn partition_lacks_a_majority_while_two_of_three_replicas_are_out_of_reach() {
    let fault = |at: u32, kind: &str, broker: u32| {
        format!(r#"{{ at = "{at}ms", for = "30ms", kind = "{kind}", target = "broker:{broker}" }}"#)
    };
    let cases = [
        (vec![fault(10, "kill", 1), fault(50, "kill", 2)], [0, 0]),
        (vec![fault(10, "pause", 1), fault(30, "isolate", 2), fault(50, "power_loss", 3)], [2, 2]),
        (vec![r#"{ at = "10ms", kind = "split", brokers = [1] }"#.to_owned()], [0, 0]),
        // The broker is running again, but its new disk has no vote yet.
        (vec![fault(0, "wipe", 1), fault(31, "pause", 2)], [2, 1]),
    ];
    for (faults, expected) in cases {
        let get = measure("", &faults.join(", "), &["duration=100ms", "topic.orders.partitions=2"]);
        assert_eq!([Measure::WithoutMajority, Measure::Outages].map(get), expected, "{faults:?}");
    }
}

#[test]
fn bound_needs_the_table_that_its_measure_is_about() {
    for (bound, table) in [("rack_bytes", "[rack.NAME]"), ("outages", "[topic.NAME]"), ("reassigned", "`group`")] {
        let message = Experiment::parse(&format!("[expect]\n{bound} = 0"), &[]).expect_err(bound).to_string();
        assert!(message.contains(table), "{message}");
    }
}

#[test]
fn fault_with_a_count_strikes_distinct_brokers() {
    // Each broker has one partition, with a single replica.
    let fault = r#"{ at = "0s", kind = "pause", target = "any", count = 3 }"#;
    let overrides = ["duration=100ms", "cluster.brokers=4", "topic.orders={ partitions = 4, replication = 1 }"];
    assert_eq!(measure("", fault, &overrides)(Measure::WithoutMajority), 3);
    let cases = [
        ("kill", "any", 4, "1 to 3"),
        ("kill", "controller", 2, "needs `target = \"any\"`"),
        ("reset", "any", 2, "only these kinds"),
        ("wipe", "any", 2, "can destroy a majority"),
    ];
    for (kind, target, count, part) in cases {
        let message = error(&format!("[[fault]]\nat = '1s'\nkind = '{kind}'\ntarget = '{target}'\ncount = {count}"));
        assert!(message.contains(part), "{message}");
    }
}
