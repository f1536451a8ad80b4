//! Attributes a failure to brokers, Raft groups and clients, so that its report can show the relevant part of the
//! timeline. Also identifies the broker or client that was running when a panic occurred.

use tidelog_core::broker::Broker;
use tidelog_core::effect::Input;
use tidelog_core::id::{ConnId, NodeId, OpId, RaftGroupId, RequestId};

use super::World;
use crate::report::finding::Finding;
use crate::report::invariants;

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
            Input::Lost { .. } | Input::Wake | Input::Computed { .. } | Input::DiskSpace(_) | Input::Stop => {
                Self::Other
            }
        }
    }
}

impl World {
    /// Describes which broker or client panicked, and on which input. The text has no `: `, which separates it from the
    /// panic message in a fingerprint.
    pub(super) fn describe_panic(&self) -> String {
        let (broker_index, cause) = match self.running {
            None => return "the simulator panicked".to_owned(),
            Some(Actor::Client(client)) => return format!("client {client} panicked"),
            Some(Actor::Broker(broker_index, cause)) => (broker_index, cause),
        };
        let sender = |conn: ConnId| {
            let wire =
                self.hosts[broker_index as usize].process.as_ref().and_then(|process| process.connections.get(&conn));
            let client = wire.and_then(|wire| self.wires.get(wire)).map(|wire| wire.client);
            client.map_or_else(String::new, |client| format!(" from client {client}"))
        };
        let handling = match cause {
            Cause::Request(conn, id) => format!(" while handling request {id} on connection {conn}{}", sender(conn)),
            Cause::Connection(conn) => format!(" while handling connection {conn}{}", sender(conn)),
            Cause::Peer(from) => format!(" while handling a message from broker {from}"),
            Cause::Disk(op) => format!(" while handling the result of disk operation {}", op.0),
            Cause::Other => String::new(),
        };
        format!("broker {} panicked{handling}", broker_index + 1)
    }

    /// Returns the search terms that select the timeline entries for a finding: the brokers, Raft groups and clients
    /// that it names, the Raft groups of the partitions that it names, and the leaders of all those groups. A stuck
    /// client that names none of these is assumed to wait for the controller.
    pub(super) fn subjects_of(&self, finding: &Finding) -> Vec<String> {
        let mut about = finding.about.clone();
        let texts = finding.evidence.first().into_iter().chain([&finding.sentence]);
        for text in texts {
            about.extend(invariants::brokers_in(text));
            about.extend(invariants::groups_in(text));
            about.extend(invariants::clients_in(text));
            for spec in &self.scenario.topics {
                for partition in invariants::partitions_in(text, &spec.name) {
                    about.extend(self.group_of(&spec.name, partition).map(invariants::group_name));
                }
            }
        }
        if finding.property == "stuck" && about.iter().all(|subject| subject.starts_with("client ")) {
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
    use tidelog_properties::history::{Op, Poll};

    use super::super::{Options, Phase};
    use super::*;
    use crate::report::verdict::Verdict;
    use crate::scenario::plan::Plan;
    use crate::scenario::{SECOND, Scenario};

    /// Runs a scenario without faults until the final reader's first poll.
    fn world_in_final_reads() -> World {
        let mut scenario = Scenario::draw(11);
        (scenario.chaos, scenario.late, scenario.ending) = (6 * SECOND, 0, Vec::new());
        let mut world = World::new(scenario, Plan::default(), Options::default());
        let is_final = |op: &Op| matches!(op, Op::Poll(Poll { is_final: true, .. }));
        while !world.record.history().records().iter().rev().take(20).any(|record| is_final(&record.op)) {
            let (at, event) = world.queue.pop().expect("the run has not ended");
            world.now = at;
            world.dispatch(event);
        }
        assert!(matches!(world.phase, Phase::Reading { .. }), "{:?}", world.phase);
        world
    }

    fn finding(property: &str, sentence: &str) -> Finding {
        let (property, sentence) = (property.to_owned(), sentence.to_owned());
        Finding { property, sentence, evidence: Vec::new(), about: Vec::new(), around: None }
    }

    #[test]
    fn stuck_reader_is_reported_with_its_last_errors() {
        let mut world = world_in_final_reads();
        // Run until the reader's first Fetch is pending on a leader. It is request 2 on its connection, after
        // ApiVersions.
        let reader = world.clients.len() as u32 - 1;
        let fetches = |world: &World| {
            let of_reader = world.wires.values().filter(|wire| wire.client == reader);
            let fetching = of_reader.filter(|wire| wire.next_request == 3).count();
            fetching > 0
                && world.oracles.pending_requests().iter().any(|(_, conn, id)| {
                    id.0 == 2 && world.wires.values().any(|wire| wire.client == reader && wire.conn == Some(*conn))
                })
        };
        while !fetches(&world) {
            let (at, event) = world.queue.pop().expect("the run has not ended");
            world.now = at;
            world.dispatch(event);
        }
        for broker_index in 0..world.scenario.brokers {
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
        let about = world.subjects_of(&finding("stuck", "client 4 waits for the records of topic-0-0 (final reader)"));
        let mut expected = vec!["client 4".to_owned(), format!("Raft group {group}"), format!("broker {leader}")];
        expected.sort();
        assert_eq!(about, expected);
        let controller = world.leaders.get(&RaftGroupId::CONTROLLER).expect("the metadata log has a leader");
        let about = world.subjects_of(&finding("stuck", "client 0 waits for the creation of a topic"));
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
        assert!(world.subjects_of(&outcome.findings[0]).contains(&named));
        assert!(outcome.chain.iter().any(|moment| invariants::mentions(&moment.text, &named)), "{:?}", outcome.chain);
    }
}
