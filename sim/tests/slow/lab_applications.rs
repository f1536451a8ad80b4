//! Tests of the lab's model of an application: its start, its load, its consumers and its network.

use tidelog_sim::lab::Measure::{self, *};
use tidelog_sim::{Options, SECOND, World};

use crate::fixtures::lab::{error, measure, run, spec};

/// Brokers with short heartbeats, and a topic with six partitions.
const FAST: &str = "[cluster.config]
    num.partitions = 6
    group.min.session.timeout.ms = 100
    group.initial.rebalance.delay.ms = 0
    group.consumer = { heartbeat.interval.ms = 200, assignment.interval.ms = 100 }
    group.share = { heartbeat.interval.ms = 200, assignment.interval.ms = 100 }\n";

const RANGE: &str = "group = 'g'\nconfig = { heartbeat.interval.ms = 200 }";
const COOPERATIVE: &str =
    "group = 'g'\nconfig = { heartbeat.interval.ms = 200, partition.assignment.strategy = 'cooperative-sticky' }";
const KIP_848: &str = "group = 'g'\nconfig = { group.protocol = 'consumer' }";
const SHARE: &str = "share_group = 'g'";

#[track_caller]
fn assert_within(get: &impl Fn(Measure) -> u64, measure: Measure, range: std::ops::RangeInclusive<u64>) {
    assert!(range.contains(&get(measure)), "{measure:?} is {}, and not in {range:?}", get(measure));
}

#[test]
fn time_starts_after_the_first_rebalance() {
    for (group, partitions) in [(RANGE, 6), (COOPERATIVE, 6), (KIP_848, 6), (KIP_848, 2), (SHARE, 6)] {
        let partitions = format!("topic.orders.partitions={partitions}");
        let get = measure(&format!("[consumer.c]\ninstances = 3\n{group}"), "", &[&partitions]);
        assert!(get(DeliveryMax) < 50_000 && get(Rebalances) == 0, "{group}: {}", get(DeliveryMax));
    }
}

#[test]
fn time_starts_after_the_clients_have_connected() {
    let get = measure("[cluster]\nclient_latency = '100ms'\n[consumer.c]", "", &["producer.shop.rate=2"]);
    assert_within(&get, LatencyMax, 200_000..=220_000);
    assert_within(&get, DeliveryMax, 200_000..=420_000);
    // The file may be about that start.
    assert_eq!(measure("", "{ on.request = 'InitProducerId', kind = 'lose_response' }", &[])(Acknowledged), 40);
}

#[test]
fn run_waits_for_records_that_are_not_acknowledged() {
    let file = "latency = '1s'\nconfig.acks = 0\n[consumer.c]\nprocessing_time = '200ms'";
    assert_eq!([Received, Missed, Lost].map(measure(file, "", &[])), [40, 0, 0]);
}

#[test]
fn short_fault_does_not_end_a_longer_one() {
    for fault in ["kind = 'pause', target = 'broker:1'", "kind = 'message_loss', percent = 100"] {
        let faults = format!("{{ at = '200ms', for = '1500ms', {fault} }}, {{ at = '300ms', for = '10ms', {fault} }}");
        let brokers = if fault.contains("pause") { "cluster.brokers=1" } else { "cluster.brokers=3" };
        assert!(measure("", &faults, &[brokers])(Unavailable) > 1_400_000, "{fault}");
    }
}

#[test]
fn slow_consumer_falls_behind_by_the_difference_of_the_rates() {
    for group in ["", RANGE, SHARE] {
        let get = measure(&format!("[consumer.c]\nprocessing_time = '100ms'\n{group}"), "", &[]);
        assert_within(&get, LagEnd, 20..=22);
        assert_within(&get, DeliveryMax, 2 * SECOND..=2_200_000);
        assert_eq!([Received, Redelivered].map(get), [40, 0]);
    }
    let fault = "{ at = '200ms', kind = 'slow_consumer', target = 'client:c', processing_time = '500ms' }";
    let get = measure("[consumer.c]", fault, &[]);
    assert_within(&get, LagMax, 18..=20);
    assert_within(&get, LagEnd, 0..=1);
}

#[test]
fn consumer_that_cannot_catch_up_is_named() {
    let (outcome, _) = run(&spec("[consumer.c]\nprocessing_time = '1s'", &["settle=2s"]));
    let message = &outcome.findings[0].sentence;
    assert!(outcome.code() == 7 && message.contains("consumer c on orders still has a lag of 3"), "{message}");
}

#[test]
fn consumer_that_exceeds_its_poll_interval_leaves_and_repeats_records() {
    let overrides = ["consumer.c.config.max.poll.interval.ms=300", "duration=3s"];
    let (outcome, measured) = run(&spec(&format!("{FAST}[consumer.c]\nprocessing_time = '80ms'\n{RANGE}"), &overrides));
    assert_eq!((outcome.code(), measured.get(Missed)), (0, Some(0)));
    assert!(measured.get(Redelivered) > Some(0) && measured.get(Rebalances) > Some(0), "{measured:?}");
    assert_eq!(measured.notes, ["The consumer c exceeds max.poll.interval.ms, and leaves its group."]);
}

#[test]
fn rolling_restart_of_consumers_repeats_and_misses_nothing() {
    let fault = "{ at = '100ms', kind = 'rolling_restart', target = 'client:c', for = '600ms', gap = '900ms' }";
    for (group, rebalances) in [(RANGE, 4), (COOPERATIVE, 6), (KIP_848, 4), (SHARE, 4)] {
        let file = format!("{FAST}[consumer.c]\ninstances = 2\nprocessing_time = '10ms'\n{group}");
        let get = measure(&file, fault, &["duration=4s"]);
        assert_eq!([Received, Redelivered, Rebalances].map(&get), [80, 0, rebalances], "{group}");
        if group != SHARE {
            assert_within(&get, PauseMax, 1..=500_000);
        }
    }
}

#[test]
fn busy_members_hand_over_without_repeating_records() {
    let fault = "{ at = '100ms', kind = 'stop', target = 'client:c', for = '500ms' }";
    let file = format!("{FAST}[consumer.c]\ninstances = 2\nprocessing_time = '70ms'\n{COOPERATIVE}");
    assert_eq!([Received, Redelivered].map(measure(&file, fault, &["duration=3s", "cluster.brokers=1"])), [60, 0]);
}

#[test]
fn last_commit_is_retried() {
    let faults = "{ at = '1s', kind = 'stop', target = 'client:c', for = '100ms' },
                  { on.request = 'OffsetCommit', kind = 'error', error = 'NOT_COORDINATOR' }";
    assert_eq!(measure(&format!("{FAST}[consumer.c]\n{RANGE}"), faults, &["cluster.brokers=1"])(Redelivered), 0);
}

#[test]
fn new_member_gets_its_partitions_with_its_second_heartbeat() {
    let file = format!("{FAST}[consumer.old]\n{KIP_848}\n[consumer.new]\njoin_at = '400ms'\n{KIP_848}");
    let overrides = ["cluster.brokers=1", "cluster.config.group.consumer.heartbeat.interval.ms=1500", "duration=3s"];
    let mut world = World::with_lab(&spec(&file, &overrides), 1, Options::default());
    world.run();
    let at = |part: &str| world.story().moments().iter().find(|it| it.text.contains(part)).expect(part).at;
    let waited = at("consumer new reads") - at("consumer new starts");
    assert!((1_450_000..1_600_000).contains(&waited), "{waited}");
}

#[test]
fn producer_doubles_its_backoff() {
    let fault = "{ at = '500ms', kind = 'error', request = 'Produce', error = 'NOT_ENOUGH_REPLICAS', for = '1s' }";
    // The delays are about 100, 200, 400 and 800 ms.
    assert_within(&measure("", fault, &["cluster.brokers=1"]), Unavailable, 1_200_000..=1_820_000);
    let constant = ["cluster.brokers=1", "producer.shop.config.retry.backoff.max.ms=100"];
    assert_within(&measure("", fault, &constant), Unavailable, 950_000..=1_120_000);
}

#[test]
fn consumer_that_exceeds_its_grace_period_is_killed() {
    let file = "[consumer.c]\nprocessing_time = '400ms'\ngrace_period = '100ms'";
    let fault = "fault=[{ at = '500ms', kind = 'stop', target = 'client:c' }]";
    let (outcome, measured) = run(&spec(file, &[fault, "cluster.brokers=1", "producer.shop.records=8"]));
    assert_eq!((outcome.code(), measured.get(Missed)), (0, Some(0)));
    assert_eq!(measured.notes, ["The consumer c exceeds its `grace_period` of 100ms, and is killed."]);
}

#[test]
fn static_member_pauses_its_partitions_without_a_rebalance() {
    let fault = "{ at = '200ms', kind = 'stop', target = 'client:c' }";
    let file = format!("{FAST}[consumer.c]\ninstances = 2\n{RANGE}");
    let get = measure(&file, fault, &["consumer.c.config.group.instance.id=s"]);
    assert_eq!([Rebalances, Redelivered].map(&get), [0, 0]);
    assert_within(&get, PauseMax, SECOND..=1_100_000);
    assert_within(&get, PausedPerPartition, SECOND / 2..=550_000);
}

#[test]
fn story_shows_consumers_that_join_and_leave() {
    let file =
        format!("{FAST}[consumer.old]\nleave_at = '200ms'\n{RANGE}\n[consumer.new]\njoin_at = '1500ms'\n{RANGE}");
    let mut world = World::with_lab(&spec(&file, &[]), 1, Options::default());
    world.run();
    assert_eq!(world.outcome().code(), 0);
    let measured = world.measurements().expect("a lab run");
    assert_eq!([Received, Redelivered, Rebalances].map(|it| measured.get(it)), [Some(40), Some(0), Some(1)]);
    let mut story = world.story().moments().iter();
    for part in [
        "consumer old has left",
        "the lag of group g on orders rises",
        " in partition ",
        "consumer new starts",
        "group g has rebalanced",
        "consumer new reads the partitions [0, 1, 2, 3, 4, 5], after a pause of 1.",
    ] {
        assert!(story.any(|moment| moment.text.contains(part)), "{part}");
    }
}

#[test]
fn notes_explain_events_without_effect() {
    let late = "[consumer.c]\ngroup = 'g'\n[consumer.d]\ngroup = 'g'\njoin_at = '1999ms'";
    for (file, part) in [
        (late, "The consumer d has not joined its group"),
        ("records = 10\nburst = { rate = 100, at = '1s' }", "before its burst starts"),
    ] {
        let (outcome, measured) = run(&spec(file, &[]));
        assert!(outcome.code() == 0 && measured.notes.iter().any(|it| it.contains(part)), "{:?}", measured.notes);
    }
}

#[test]
fn slow_consumer_strikes_an_instance_with_partitions() {
    let fault = "{ at = '200ms', kind = 'slow_consumer', target = 'client:c', processing_time = '500ms' }";
    let get = measure(&format!("[consumer.c]\ninstances = 8\n{RANGE}"), fault, &[]);
    assert!(get(LagMax) >= 10, "{}", get(LagMax));
}

#[test]
fn expected_lag_is_an_upper_bound() {
    let code = |bound: &str| run(&spec("[consumer.c]\nprocessing_time = '100ms'", &[bound])).0.code();
    assert_eq!(["expect.lag_max=500", "expect.lag_end=500", "expect.lag_max=5"].map(code), [0, 0, 8]);
}

#[test]
fn bursts_have_their_rate() {
    let (_, measured) = run(&spec("burst = { rate = 200, at = '500ms', for = '200ms', every = '1s' }", &[]));
    let sent: Vec<u64> = measured.timeline.iter().map(|interval| interval.sent).collect();
    assert_eq!(sent, [2, 2, 2, 2, 2, 20, 20, 2, 2, 2].repeat(2));
}

#[test]
fn skewed_keys_overload_one_consumer() {
    let file = format!("keys = 1000\n{FAST}[consumer.c]\ninstances = 6\nprocessing_time = '100ms'\n{RANGE}");
    assert_within(&measure(&file, "", &[]), LagEnd, 0..=8);
    let get = measure(&file, "", &["producer.shop.skew=5"]);
    assert_within(&get, LagEnd, 16..=22);
    assert_eq!([Received, Lost].map(get), [40, 0]);
}

#[test]
fn each_link_has_its_latency() {
    let racks = "rack = 'office'
        [cluster]
        rack_latency = '40ms'
        [rack]
        a = { brokers = [1], latency = { b = '10ms', office = '5ms' } }
        b.brokers = [2]
        c.brokers = [3]
        office = {}";
    let leader_in_a = "{ at = '0s', kind = 'move', partition = 'orders-0', to = [1, 2, 3] }";
    // To the leader, to its nearest follower, and both ways back.
    assert_within(&measure(racks, leader_in_a, &["duration=6s", "producer.shop.rate=5"]), LatencyP50, 30_000..=36_000);

    let get = measure("[consumer.c]\nlatency = '50ms'", "", &["producer.shop.rate=2"]);
    assert_within(&get, LatencyMax, 0..=20_000);
    assert_within(&get, DeliveryP50, 50_000..=150_000);
    let slow = "{ at = '500ms', for = '600ms', kind = 'slow_network', target = 'client:shop', delay = '20ms' }";
    let get = measure("", slow, &[]);
    assert_within(&get, LatencyP50, 0..=10_000);
    assert_within(&get, LatencyMax, 40_000..=55_000);
}

#[test]
fn impossible_applications_are_refused() {
    let fault = |rest: &str| format!("[consumer.c]\ngroup = 'g'\ninstances = 2\n[[fault]]\nat = '1s'\n{rest}");
    for (more, part) in [
        ("skew = 1", "needs `keys`"),
        ("schema_registry = true", "a top-level key must come before the first table"),
        ("[consumer.c]\n[expect]\nlag = 5", "did you mean `lag_max`?"),
        ("keys = 5\n[topic.orders.config]\ncleanup.policy = 'compact'", "compacted topic"),
        ("burst = { rate = 5 }", "needs `at`, `every` or both"),
        ("burst = { rate = 5, at = '2s' }", "starts after the experiment ends"),
        ("burst = { rate = 5, every = '1s' }", "must be longer than the burst's `for`"),
        ("config = { linger.ms = 1, 'linger.ms' = 2 }", "is set twice"),
        ("rack = 'est'\n[rack.east]\nbrokers = [1, 2, 3]", "did you mean `east`?"),
        ("[rack.a]\nbrokers = [1, 2]", "broker 3 is in no rack"),
        ("[rack.a]\nbrokers = [1, 2, 3, 4]", "there are only 3"),
        ("[rack.a]\nbrokers = [1]\n[rack.b]\nbrokers = [1]", "already in a"),
        ("[rack.a]\nbrokers = [1, 2]\n[rack.b]\nbrokers = [3]", "between the racks a and b has no latency"),
        ("[consumer.c]\njoin_at = '1s'\nleave_at = '1s'", "must be later than `join_at`"),
        ("[consumer.c]\ngroup = 'g'\njoin_at = '1s'\nconfig.session.timeout.ms = 4000", "group.min.session"),
        ("[consumer.c]\n[expect]\npause_max = '1s'", "with a `group`"),
        ("[sweep]\n'producer.shop.rate' = [1, 2]\n'producer.shop' = [{}]", "put it first"),
        (&fault("kind = 'stop'\ntarget = 'client:shop'"), "needs the name of a [consumer]"),
        (&fault("kind = 'rolling_restart'\ntarget = 'any'"), "needs a consumer or a process as its target"),
        (&fault("kind = 'rolling_restart'\ntarget = 'client:c'"), "stops its last instance at 4s"),
    ] {
        assert!(error(more).contains(part), "{more}: {}", error(more));
    }
}
