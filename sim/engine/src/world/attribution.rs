//! Attributes a failure to brokers, Raft groups and clients, so that its report can show the relevant part of the
//! timeline. Also identifies the broker or client that was running when a panic occurred.

use tidelog_core::broker::Broker;
use tidelog_core::effect::Input;
use tidelog_core::id::{ConnId, NodeId, OpId, RaftGroupId, RequestId};
use tidelog_properties::{DetailedViolation, Details, Fact, Subject};

use super::{Phase, World};
use crate::report::finding::subject_name;
use crate::report::invariants;
use crate::report::verdict::Verdict;

/// The broker or client that is taking a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Actor {
    /// A broker's index and the input that it handles.
    Broker(u32, Cause),
    /// A client's Kafka client or its program.
    Client(u32),
}

/// The input of a broker's step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cause {
    Request(ConnId, RequestId),
    Connection(ConnId),
    Peer(NodeId),
    Disk(OpId),
    Other,
}

impl From<&Input> for Cause {
    fn from(input: &Input) -> Self {
        match input {
            Input::Request { conn, id, .. } => Self::Request(*conn, *id),
            Input::Opened { conn, .. } | Input::Flushed { conn } | Input::Closed { conn } => Self::Connection(*conn),
            Input::Peer { from, .. } => Self::Peer(*from),
            Input::DiskDone { op, .. } => Self::Disk(*op),
            Input::Lost { .. }
            | Input::Wake
            | Input::Computed { .. }
            | Input::DiskSpace(_)
            | Input::Identified { .. }
            | Input::Discovered { .. }
            | Input::Stop => Self::Other,
        }
    }
}

impl World {
    /// Notes which broker or client takes a step, for the report of a panic or a loop.
    #[inline]
    pub(super) fn begin_step_of(&mut self, actor: Actor) {
        self.running = Some(actor);
        self.loops.begin_step(actor);
    }

    /// Reports a loop, and ends the run at once. The next progress check may never come.
    pub(super) fn report_loop(&mut self, violation: DetailedViolation) {
        self.oracles.findings.push(Verdict::Liveness, violation);
        if self.oracles.has_findings() {
            self.phase = Phase::Done;
        }
    }

    /// Describes which broker or client panicked, and on which input. The first `: ` of the sentence precedes the panic
    /// message, which fingerprints rely on.
    pub(super) fn describe_panic(&self, message: &str) -> DetailedViolation {
        let (actor, (handling, others)) = match self.running {
            None => (None, Default::default()),
            Some(Actor::Client(client)) => (Some(Subject::Client(client.into())), Default::default()),
            Some(Actor::Broker(index, cause)) => {
                (Some(Subject::Broker(NodeId(index + 1))), self.describe_input(NodeId(index + 1), cause))
            }
        };
        let name = actor.as_ref().map_or("the simulator".to_owned(), subject_name);
        let details = Details::new("no panic", message)
            .about(actor.clone())
            .about(others)
            .fact(Fact::new(self.now, format!("A panic stops {name}{handling}")).by(actor));
        DetailedViolation::new("no-panic", format!("{name} panicked{handling}: {message}"), details)
    }

    /// Returns a phrase that starts with " while handling", or is empty, and the subjects of the input.
    fn describe_input(&self, node: NodeId, cause: Cause) -> (String, Vec<Subject>) {
        let sender = |conn| self.client_of(node, conn);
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

    /// Returns the client at the other end of an open connection.
    pub(super) fn client_of(&self, node: NodeId, conn: ConnId) -> Option<Subject> {
        let wire = self.hosts[node.0 as usize - 1].process.as_ref()?.connections.get(&conn)?;
        Some(Subject::Client(self.wires.get(wire)?.client.into()))
    }

    /// Returns the search terms that select the timeline entries for a violation: its subjects, the Raft groups of its
    /// partitions, and the leaders of all its Raft groups. A stuck client without other subjects is assumed to wait for
    /// the controller.
    pub(super) fn subjects_of(&self, violation: &DetailedViolation) -> Vec<String> {
        let subjects = &violation.details.subjects;
        let term = |subject: &Subject| match subject {
            Subject::Partition(topic, index) => self.group_of(topic, *index).map(invariants::group_name),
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
        let named = self.leaders.iter().filter(|(group, _)| about.contains(&invariants::group_name(**group)));
        let leaders: Vec<String> = named.map(|(_, node)| format!("broker {node}")).collect();
        about.extend(leaders);
        about.sort();
        about.dedup();
        about
    }

    /// Looks up the Raft group of a partition. Skips a broker that panicked mid-step, as its state may be inconsistent.
    fn group_of(&self, topic: &str, partition: i32) -> Option<RaftGroupId> {
        let is_running =
            |broker_index: u32| matches!(self.running, Some(Actor::Broker(other, _)) if other == broker_index);
        let idle = self.hosts.iter().filter(|host| !is_running(host.index));
        let brokers = idle.filter_map(|host| host.process.as_ref()).map(|process| &process.broker);
        let group = |broker: &Broker| broker.inspect().topic(topic)?.1.get(usize::try_from(partition).ok()?).copied();
        brokers.filter_map(group).next()
    }
}

#[cfg(test)]
mod tests {
    use tidelog_core::kafka::RequestBody;
    use tidelog_properties::history::{Op, Poll};

    use super::super::Options;
    use super::*;
    use crate::report::verdict::Verdict;
    use crate::scenario::Scenario;
    use crate::scenario::plan::Plan;

    /// Handles the next event. Panics if the run has ended or failed, so that a test cannot wait forever.
    fn advance(world: &mut World) {
        assert!(world.phase != Phase::Done && !world.oracles.has_findings(), "{:?}", world.outcome().findings);
        let (at, event) = world.queue.pop().expect("the run has not ended");
        world.now = at;
        world.dispatch(event);
    }

    /// Runs a scenario without faults until the final reader's first poll.
    fn world_in_final_reads() -> World {
        let mut world = World::new(Scenario::example(), Plan::default(), Options::default());
        let is_final = |op: &Op| matches!(op, Op::Poll(Poll { is_final: true, .. }));
        while !world.record.history().records().iter().rev().take(20).any(|record| is_final(&record.op)) {
            advance(&mut world);
        }
        assert!(matches!(world.phase, Phase::Reading { .. }), "{:?}", world.phase);
        world
    }

    fn stuck(subjects: &[Subject]) -> DetailedViolation {
        DetailedViolation::new("stuck", "", Details::new("progress", "none").about(subjects.to_vec()))
    }

    #[test]
    fn stuck_reader_is_reported_with_its_last_errors() {
        let mut world = world_in_final_reads();
        // Run until a Fetch of the reader has reached a broker, which has not handled it yet.
        let reader = world.clients.len() as u32 - 1;
        let fetches = |world: &World| {
            world.wires.values().filter(|wire| wire.client == reader).any(|wire| {
                let process = world.hosts[wire.broker as usize].process.as_ref().expect("every broker runs");
                process.inbox.iter().any(|input| {
                    matches!(input, Input::Request { conn, request, .. }
                        if wire.conn == Some(*conn) && matches!(request.body, RequestBody::Fetch(_)))
                })
            })
        };
        while !fetches(&world) {
            advance(&mut world);
        }
        for broker_index in 0..world.scenario.nodes() {
            world.end_process(broker_index, true);
        }
        world.run();
        let outcome = world.outcome();
        let first = outcome.findings.first().expect("the stuck reader is reported");
        assert_eq!((outcome.verdict, first.property.as_str()), (Verdict::Liveness, "stuck"), "{:?}", outcome.findings);
        let sentence = &first.sentence;
        assert!(sentence.contains("final reader; no call has failed"), "{sentence}");
        assert!(sentence.contains("last errors: NETWORK_EXCEPTION for topic-"), "{sentence}");
    }

    #[test]
    fn subjects_include_the_raft_groups_and_leaders_of_named_partitions() {
        let world = world_in_final_reads();
        let group = world.group_of("topic-0", 0).expect("the partition exists");
        let leader = world.leaders.get(&group).expect("the partition has a leader");
        let about = world.subjects_of(&stuck(&[Subject::Client(4), Subject::Partition("topic-0".to_owned(), 0)]));
        let mut expected = vec!["client 4".to_owned(), format!("Raft group {group}"), format!("broker {leader}")];
        expected.sort();
        assert_eq!(about, expected);
        let controller = world.leaders.get(&RaftGroupId::CONTROLLER).expect("the metadata log has a leader");
        let about = world.subjects_of(&stuck(&[Subject::Client(0)]));
        assert_eq!(about, ["Raft group 0", &format!("broker {controller}"), "client 0", "the controller"]);
    }

    #[test]
    fn panic_names_the_broker_and_its_input() {
        let mut world = world_in_final_reads();
        let (broker_index, conn, client) = world
            .wires
            .values()
            .find_map(|wire| Some((wire.broker, wire.conn?, wire.client)))
            .expect("a client is connected");
        world.running = Some(Actor::Broker(broker_index, Cause::Request(conn, RequestId(5))));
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
