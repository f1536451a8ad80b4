//! Attributes a failure to brokers, Raft groups and clients, so that its report can show the relevant part of the
//! timeline. Also identifies the broker or client that was running when a panic occurred.

use std::collections::BTreeSet;

use tidelog_broker::broker::Broker;
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};
use tidelog_protocol::id::{NodeId, RaftGroupId};

use super::clients::INCARNATION_STRIDE;
use super::cluster::Cluster;
use super::loops::{Actor, Cause};
use super::machines::Machines;
use super::network::Network;
use super::runtime::Runtime;
use crate::report::finding::subject_name;
use crate::report::invariants;

/// Describes which broker or client panicked, and on which input. The first `: ` of the sentence precedes the panic
/// message, which fingerprints rely on.
pub(super) fn describe_panic(rt: &Runtime, machines: &Machines, network: &Network, message: &str) -> DetailedViolation {
    let (actor, (handling, others)) = match rt.running {
        None => (None, Default::default()),
        Some(Actor::Client(client)) => (Some(Subject::Client(client.into())), Default::default()),
        Some(Actor::Broker(index, cause)) => {
            (Some(Subject::Broker(NodeId(index + 1))), describe_input(machines, network, NodeId(index + 1), cause))
        }
    };
    let name = actor.as_ref().map_or("the simulator".to_owned(), subject_name);
    let details = Details::new("no panic", message)
        .about(actor.clone())
        .about(others)
        .fact(Fact::new(rt.now, format!("A panic stops {name}{handling}")).by(actor));
    DetailedViolation::new("no-panic", format!("{name} panicked{handling}: {message}"), details)
}

/// Returns a phrase that starts with " while handling", or is empty, and the subjects of the input.
fn describe_input(machines: &Machines, network: &Network, node: NodeId, cause: Cause) -> (String, Vec<Subject>) {
    let sender = |conn| network.client_of(machines, node, conn);
    let from = |conn| sender(conn).map_or_else(String::new, |client| format!(" from {}", subject_name(&client)));
    match cause {
        Cause::Request(conn, id) => (
            format!(" while handling request {id} on connection {conn}{}", from(conn)),
            vec![Subject::Request(node, conn, id)],
        ),
        Cause::Connection(conn) => {
            (format!(" while handling connection {conn}{}", from(conn)), Vec::from_iter(sender(conn)))
        }
        Cause::Peer(peer) => (format!(" while handling a message from broker {peer}"), vec![Subject::Broker(peer)]),
        Cause::Disk(op) => (format!(" while handling the result of disk operation {}", op.0), Vec::new()),
        Cause::Other => Default::default(),
    }
}

/// Returns the search terms that select the timeline entries for a violation: its subjects, the Raft groups of its
/// partitions, and the leaders of all its Raft groups. A stuck client without other subjects is assumed to wait for
/// the controller.
pub(super) fn subjects_of(rt: &Runtime, machines: &Machines, violation: &DetailedViolation) -> Vec<String> {
    let subjects = &violation.details.subjects;
    let term = |subject: &Subject| match subject {
        Subject::Partition(topic, index) => group_of(rt, machines, topic, *index).map(invariants::group_name),
        // These would match the entries of other partitions.
        Subject::Term(_) | Subject::Entry(_) | Subject::Offset(_) => None,
        other => Some(subject_name(other)),
    };
    let mut about: Vec<String> = subjects.iter().filter_map(term).collect();
    if violation.kind == "stuck" && subjects.iter().all(|subject| matches!(subject, Subject::Client(_))) {
        about.push(invariants::group_name(RaftGroupId::CONTROLLER));
    }
    if about.contains(&invariants::group_name(RaftGroupId::CONTROLLER)) {
        // The brokers' own notes use this name.
        about.push("the controller".to_owned());
    }
    let named = machines.leaders.iter().filter(|(group, _)| about.contains(&invariants::group_name(**group)));
    let leaders: Vec<String> = named.map(|(_, node)| format!("broker {node}")).collect();
    about.extend(leaders);
    about.sort();
    about.dedup();
    about
}

/// Looks up the Raft group of a partition. Skips a broker that panicked mid-step, as its state may be inconsistent.
fn group_of(rt: &Runtime, machines: &Machines, topic: &str, partition: i32) -> Option<RaftGroupId> {
    let is_running = |broker_index: u32| matches!(rt.running, Some(Actor::Broker(other, _)) if other == broker_index);
    let idle = machines.hosts.iter().filter(|host| !is_running(host.index));
    let brokers = idle.filter_map(|host| host.process.as_ref()).map(|process| &process.broker);
    let group = |broker: &Broker| broker.inspect().topic(topic)?.1.get(usize::try_from(partition).ok()?).copied();
    brokers.filter_map(group).next()
}

/// Adds what only the simulator knows to a violation, and identifies clients by index and topics by name.
pub(super) fn attribute(cluster: &Cluster, mut violation: DetailedViolation) -> DetailedViolation {
    let mut details = cluster.oracles.transactions.explain(violation.kind, violation.details);
    let is_stuck_worker = violation.kind == "stuck"
        && cluster.rt.story.connect_client().is_some_and(|client| {
            let is_worker =
                |it: &Subject| matches!(it, Subject::Client(it) if it % INCARNATION_STRIDE == u64::from(client));
            details.subjects.iter().any(is_worker)
        });
    if is_stuck_worker || ["row-lost", "row-skipped", "letter-lost"].contains(&violation.kind) {
        details = cluster.clients.record.explain_lost_row(details);
    }
    if let Some(client) = cluster.rt.story.connect_client().filter(|_| details.subjects.contains(&Subject::Connect)) {
        for fact in &mut details.facts {
            fact.actor.get_or_insert(Subject::Client(client.into()));
        }
    }
    let senders = details.subjects.iter().filter_map(|subject| match subject {
        Subject::Request(node, conn, _) => cluster.network.client_of(&cluster.machines, *node, *conn),
        _ => None,
    });
    let others: Vec<Subject> = senders.chain(details.facts.iter().filter_map(|fact| fact.actor.clone())).collect();
    details.subjects.extend(others);
    for subject in details.subjects.iter_mut().chain(details.facts.iter_mut().flat_map(|fact| &mut fact.actor)) {
        match subject {
            Subject::Client(process) => *process %= INCARNATION_STRIDE,
            Subject::Topic(topic) | Subject::Partition(topic, _) => {
                *topic = cluster.rt.partition_names.topic_name(topic).to_owned()
            }
            _ => {}
        }
    }
    let mut seen = BTreeSet::new();
    // Equal offsets may follow different partitions.
    details.subjects.retain(|subject| matches!(subject, Subject::Offset(_)) || seen.insert(subject.clone()));
    violation.details = details;
    violation
}

#[cfg(test)]
mod tests {
    use tidelog_broker::effect::Input;
    use tidelog_properties::history::{Op, Poll};
    use tidelog_protocol::id::RequestId;
    use tidelog_protocol::kafka::RequestBody;

    use super::super::{Options, Phase, World};
    use super::*;
    use crate::report::verdict::Verdict;
    use crate::scenario::Scenario;
    use crate::scenario::plan::Plan;
    use crate::world::cluster::brokers::end_process;

    /// Handles the next event. Panics if the run has ended or failed, so that a test cannot wait forever.
    fn advance(world: &mut World) {
        assert!(
            world.cluster.rt.phase != Phase::Done && !world.cluster.oracles.has_findings(),
            "{:?}",
            world.outcome().findings
        );
        let (at, event) = world.cluster.rt.queue.pop().expect("the run has not ended");
        world.cluster.rt.now = at;
        world.dispatch(event);
    }

    /// Runs a scenario without faults until the final reader's first poll.
    fn world_in_final_reads() -> World {
        let mut world = World::new(Scenario::example(), Plan::default(), Options::default());
        let is_final = |op: &Op| matches!(op, Op::Poll(Poll { is_final: true, .. }));
        while !world.cluster.clients.record.history().records().iter().rev().take(20).any(|record| is_final(&record.op))
        {
            advance(&mut world);
        }
        assert!(matches!(world.cluster.rt.phase, Phase::Reading { .. }), "{:?}", world.cluster.rt.phase);
        world
    }

    fn stuck(subjects: &[Subject]) -> DetailedViolation {
        DetailedViolation::new("stuck", "", Details::new("progress", "none").about(subjects.to_vec()))
    }

    #[test]
    fn stuck_reader_is_reported_with_its_last_errors() {
        let mut world = world_in_final_reads();
        // Run until a Fetch of the reader has reached a broker, which has not handled it yet.
        let reader = world.cluster.clients.all.len() as u32 - 1;
        let fetches = |world: &World| {
            world.cluster.network.wires.values().filter(|wire| wire.client == reader).any(|wire| {
                let process = world.cluster.machines[wire.broker].process.as_ref().expect("every broker runs");
                process.inbox.iter().any(|input| {
                    matches!(input, Input::Request { conn, request, .. }
                        if wire.conn == Some(*conn) && matches!(request.body, RequestBody::Fetch(_)))
                })
            })
        };
        while !fetches(&world) {
            advance(&mut world);
        }
        let Cluster { rt, machines, network, oracles, .. } = &mut world.cluster;
        for broker_index in 0..rt.scenario.nodes() {
            end_process(rt, machines, network, oracles, broker_index, true);
        }
        world.run();
        let outcome = world.outcome();
        let first = outcome.findings.first().expect("the stuck reader is reported");
        assert_eq!((outcome.verdict, first.property.as_str()), (Verdict::Liveness, "stuck"), "{:?}", outcome.findings);
        let sentence = &first.sentence;
        assert!(sentence.contains("the records of topic-0-0 (final consumer);"), "{sentence}");
        assert!(sentence.contains("last errors: NETWORK_EXCEPTION for topic-"), "{sentence}");
    }

    #[test]
    fn subjects_include_the_raft_groups_and_leaders_of_named_partitions() {
        let world = world_in_final_reads();
        let group = group_of(&world.cluster.rt, &world.cluster.machines, "topic-0", 0).expect("the partition exists");
        let leader = world.cluster.machines.leaders.get(&group).expect("the partition has a leader");
        let about = subjects_of(
            &world.cluster.rt,
            &world.cluster.machines,
            &stuck(&[Subject::Client(4), Subject::Partition("topic-0".to_owned(), 0)]),
        );
        let mut expected = vec!["client 4".to_owned(), format!("Raft group {group}"), format!("broker {leader}")];
        expected.sort();
        assert_eq!(about, expected);
        let controller =
            world.cluster.machines.leaders.get(&RaftGroupId::CONTROLLER).expect("the metadata log has a leader");
        let about = subjects_of(&world.cluster.rt, &world.cluster.machines, &stuck(&[Subject::Client(0)]));
        assert_eq!(about, ["Raft group 0", &format!("broker {controller}"), "client 0", "the controller"]);
    }

    #[test]
    fn panic_names_the_broker_and_its_input() {
        let mut world = world_in_final_reads();
        let (broker_index, conn, client) = world
            .cluster
            .network
            .wires
            .values()
            .find_map(|wire| Some((wire.broker, wire.conn?, wire.client)))
            .expect("a client is connected");
        world.cluster.rt.running = Some(Actor::Broker(broker_index, Cause::Request(conn, RequestId(5))));
        let outcome = world.panicked("test message");
        let sentence = &outcome.findings[0].sentence;
        let state = format!("broker {} panicked while handling request 5 on connection ", broker_index + 1);
        assert!(
            sentence.starts_with(&state) && sentence.ends_with(&format!(" from client {client}: test message")),
            "{sentence}"
        );
        let named = format!("broker {}", broker_index + 1);
        let node = NodeId(broker_index + 1);
        assert_eq!(
            world.details()[0].subjects,
            [Subject::Broker(node), Subject::Request(node, conn, RequestId(5)), Subject::Client(client.into())]
        );
        assert!(outcome.chain.iter().any(|moment| moment.text.contains(&named)), "{:?}", outcome.chain);
    }
}
