//! Tests of the policies that users add to the lab.

use std::sync::Once;
use std::sync::atomic::{AtomicI32, Ordering};

use tidelog_sim::lab::{Measure, SavedRun};
use tidelog_sim::policy::*;
use tidelog_sim::{Options, World, catch_panic};

use crate::fixtures::command::usage_error;
use crate::fixtures::lab::{error, lab_file, spec};

const GROUP: &str = r#"
    [cluster.config]
    group.consumer.heartbeat.interval.ms = 50
    group.consumer.assignment.interval.ms = 0
    offsets.topic.num.partitions = 1
    [consumer.billing]
    group = "billing"
    instances = 2
    config = { group.protocol = "consumer" }
"#;
const ASSIGNOR: &str = "consumer.billing.config.group.remote.assignor";

/// Gives every partition these brokers, and replaces a broker with the last one.
struct Fixed(&'static [u32]);

impl Placement for Fixed {
    fn place(&self, request: &PlacementRequest<'_>, _: &mut Rng) -> Vec<Vec<NodeId>> {
        vec![self.0.iter().copied().map(NodeId).collect(); request.partitions as usize]
    }

    fn replace(&self, request: &Replacement<'_>, _: &mut Rng) -> NodeId {
        request.brokers[request.brokers.len() - 1].id
    }
}

/// Gives the first member these partitions, and the others those.
struct Split(&'static [i32], &'static [i32]);

impl Assignor for Split {
    fn assign(&self, group: &GroupSpec, _: &mut Rng) -> Vec<Partitions> {
        let of = |indexes: &[i32]| indexes.iter().map(|index| (group.topics[0].id, *index)).collect();
        (0..group.members.len()).map(|at| of(if at == 0 { self.0 } else { self.1 })).collect()
    }
}

struct Choose(fn(&NewRecord<'_>, &mut Rng) -> i32);

impl Partitioner for Choose {
    fn partition(&self, record: &NewRecord<'_>, rng: &mut Rng) -> i32 {
        self.0(record, rng)
    }
}

fn install() {
    static ONCE: Once = Once::new();
    static CALLS: AtomicI32 = AtomicI32::new(0);
    let policies = Policies::new()
        .placement("wrapped", DefaultPlacement)
        .placement("first", Fixed(&[1]))
        .placement("twice", Fixed(&[1, 1]))
        .placement("stranger", Fixed(&[7]))
        .assignor("greedy", Split(&[0, 1], &[]))
        .assignor("forgetful", Split(&[0], &[]))
        .assignor("shared", Split(&[0, 1], &[1]))
        .assignor("inventive", Split(&[0, 1, 2], &[]))
        .partitioner("wrapped", DefaultPartitioner)
        .partitioner("random", Choose(|record, rng| rng.below(record.partitions as u64) as i32))
        .partitioner("beyond", Choose(|record, _| record.partitions))
        .partitioner("panicky", Choose(|_, _| panic!("no idea")))
        .partitioner("counting", Choose(|_, _| CALLS.fetch_add(1, Ordering::Relaxed) % 2));
    ONCE.call_once(|| policies.install().expect("the names are valid"));
}

/// Returns a short run with one broker and two partitions.
fn world(more: &str, overrides: &[&str], seed: u64) -> World {
    install();
    let small = ["duration=500ms", "cluster.brokers=1", "topic.orders.partitions=2"];
    World::with_lab(&spec(more, &[&small, overrides].concat()), seed, Options::default())
}

fn passed(mut world: World) -> World {
    world.run();
    let outcome = world.outcome();
    assert_eq!(outcome.code(), 0, "{:?}", outcome.findings);
    world
}

/// Returns the number of replicas on each broker, without those of the controller.
fn replicas(world: &World) -> Vec<usize> {
    let count = |status: tidelog_broker::broker::Status| {
        status.groups.iter().filter(|it| it.group != tidelog_protocol::id::RaftGroupId::CONTROLLER).count()
    };
    world.statuses().into_iter().map(|(_, status)| status.map_or(0, count)).collect()
}

#[test]
fn built_in_policies_give_the_same_trace_under_another_name() {
    let renamed = ["cluster.placement=wrapped", "producer.shop.partitioner=wrapped"];
    assert_eq!(passed(world("", &renamed, 1)).trace_hash(), passed(world("", &[], 1)).trace_hash());
}

#[test]
fn balancer_keeps_a_placement_unless_the_policy_allows_it() {
    let join = r#"fault=[{ at = "0s", kind = "join", balance_after = "100ms" }]"#;
    let run = |placement| passed(world("", &[join, "duration=4s", "producer.shop.rate=1", placement], 1));
    assert_eq!(replicas(&run("cluster.placement=wrapped")), [1, 1]);
    let kept = run("cluster.placement=first");
    assert_eq!(replicas(&kept), [2, 0]);
    let notes = kept.measurements().expect("a lab run").notes;
    assert!(notes.iter().any(|note| note.contains("the policy first does not allow")), "{notes:?}");
}

#[test]
fn policy_chooses_the_destinations_of_a_decommission() {
    let fault = r#"fault=[{ at = "0s", kind = "decommission", target = "broker:1" }]"#;
    let overrides = [fault, "cluster.brokers=3", "topic.orders.replication=1", "cluster.placement=first"];
    assert_eq!(replicas(&passed(world("", &overrides, 1))), [0, 0, 2]);
}

#[test]
fn group_works_with_an_assignor_that_leaves_a_member_idle() {
    let world = passed(world(GROUP, &[&format!("{ASSIGNOR}=greedy")], 1));
    assert_eq!(world.measurements().and_then(|it| it.get(Measure::Received)), Some(10));
    let story: Vec<_> = world.story().moments().iter().map(|moment| &moment.text).collect();
    assert!(story.iter().any(|text| text.contains("reads no partitions")), "{story:#?}");
}

#[test]
fn random_choices_follow_from_the_seed() {
    let partitions = |seed| {
        let history = passed(world("", &["producer.shop.partitioner=random"], seed)).history();
        let sends = history.lines().filter(|line| line.contains("\"send\""));
        sends.map(|line| line.contains("\"partition\":1")).collect::<Vec<_>>()
    };
    let first = partitions(1);
    assert_eq!(first, partitions(1));
    assert_ne!(first, partitions(2));
}

#[test]
fn mistake_fails_the_run_with_the_name_of_the_policy() {
    let partitioner = "producer.shop.partitioner";
    let mistakes = [
        ("cluster.placement", "twice", "cluster.brokers=1", "the replication factor is 1, and orders-0 got 2."),
        ("cluster.placement", "twice", "cluster.brokers=2", "orders-0 got broker 1 twice."),
        ("cluster.placement", "stranger", "cluster.brokers=1", "not one of the request's brokers [1]."),
        (ASSIGNOR, "forgetful", "cluster.brokers=1", "orders-1 to no member."),
        (ASSIGNOR, "shared", "cluster.brokers=1", "orders-1 to two members."),
        (ASSIGNOR, "inventive", "cluster.brokers=1", "partition 2 of orders, which does not exist."),
        (partitioner, "beyond", "cluster.brokers=1", "it chose partition 2, and those of orders are 0 to 1."),
        (partitioner, "panicky", "cluster.brokers=1", "it panicked: no idea (sim/tests/policies.rs:"),
        (partitioner, "counting", "cluster.brokers=1", "two equal calls gave different answers"),
    ];
    for (key, name, brokers, problem) in mistakes {
        let mut world = world(if key == ASSIGNOR { GROUP } else { "" }, &[&format!("{key}={name}"), brokers], 1);
        let message = catch_panic(|| world.run()).expect_err(name);
        let outcome = world.panicked(&message);
        assert_eq!((outcome.code(), outcome.name()), (8, "policy"), "{message}");
        let sentence = &outcome.findings[0].sentence;
        assert!(sentence.starts_with(&format!("The policy `{name}` failed to ")), "{sentence}");
        assert!(sentence.contains(problem) && !sentence.contains("checked.rs"), "{sentence}");
    }
}

#[test]
fn unknown_name_is_refused_with_the_known_ones() {
    install();
    assert!(error("[cluster]\nplacement = 'frist'").contains("one of default, wrapped, first, twice, stranger,"));
    let [file, _] = lab_file("unknown-policy", "");
    let saved = SavedRun::new(spec("", &["cluster.placement=first"]), 1).write(None);
    std::fs::write(&file, saved).expect("a writable directory");
    let message = usage_error(&["replay", &file]);
    assert!(message.contains("`first` for `cluster.placement`: this program has no such policy"), "{message}");
}

#[test]
fn taken_and_invalid_names_are_refused() {
    let install = |name: &str| Policies::new().assignor(name, RangeAssignor).install();
    assert_eq!(install("Uniform"), Err(PolicyError::DuplicateName("Uniform".to_owned())));
    assert_eq!(install("my own"), Err(PolicyError::InvalidName("my own".to_owned())));
}
