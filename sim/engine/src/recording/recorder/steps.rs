//! Records the steps of brokers: each input, its effects, and the state of the replicas before and after.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::broker::Broker;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::effect::Input;
use tidelog_broker::event::Event;
use tidelog_protocol::id::{ConnId, NodeId, OpId, RaftGroupId, ReplicaId, Term};

use super::Scope;
use crate::machine::disk::Disk;
use crate::recording::describe;
use crate::recording::event::{Description, EventId, Kind, Process, Tag, Weight};
use crate::recording::state::{ReplicaState, Role, StateChange};
use crate::report::objects::describe_result;

#[derive(Debug, Default)]
pub(super) struct Steps {
    /// The broker that is taking a step, and the event of its input.
    running: Option<(u32, Option<EventId>)>,
    processes: BTreeMap<u32, BrokerProcess>,
    /// The position of each replica's latest state, by `node.id` and Raft group.
    states: BTreeMap<(u32, RaftGroupId), usize>,
}

/// The state that belongs to one incarnation of a broker.
#[derive(Debug, Default)]
struct BrokerProcess {
    /// The world's id of each client connection, and its client.
    wires: BTreeMap<ConnId, (u64, u32)>,
    /// The disk operations in flight, each with whether it makes data durable.
    disk: BTreeMap<OpId, (Description, bool)>,
    votes: BTreeMap<RaftGroupId, (Term, ReplicaId)>,
    /// The event that ended the process. It is the cause of the next start.
    ended_by: Option<EventId>,
}

impl Steps {
    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(super) fn wire(&self, node: u32, conn: ConnId) -> Option<u64> {
        Some(self.processes.get(&node)?.wires.get(&conn)?.0)
    }
}

impl Scope<'_> {
    fn process(&mut self, node: u32) -> &mut BrokerProcess {
        self.recorder.steps.processes.entry(node).or_default()
    }

    /// Records an event of a broker, whose name is put before the description.
    fn push_at(&mut self, node: u32, kind: Kind, description: Description) -> Option<EventId> {
        self.push_cause(Process::Broker(node), kind, description.map(|text| format!("broker {node} {text}")));
        *self.cause
    }

    pub(crate) fn started(&mut self, node: u32, incarnation: u64) {
        *self.cause = std::mem::take(self.process(node)).ended_by;
        let text = if incarnation > 1 { "restarts" } else { "starts" };
        self.push_at(node, Kind::Start, Description::new(text).weight(Weight::Major));
    }

    pub(crate) fn exited(&mut self, node: u32) {
        // The fault, not the exit, stays the cause: one fault can end several processes.
        let fault = *self.cause;
        let event = self.push_at(node, Kind::Exit, Description::new("is down").weight(Weight::Major));
        *self.cause = fault.or(event);
        self.process(node).ended_by = *self.cause;
        let states = self.replicas(node).into_iter().map(|state| state.with_role(Role::Down)).collect();
        self.update_states(event, states, &BTreeSet::new());
    }

    pub(crate) fn accepted(&mut self, node: u32, conn: ConnId, wire: u64, client: u32) {
        self.process(node).wires.insert(conn, (wire, client));
    }

    /// Records the input of the step that begins.
    pub(crate) fn begin_step(&mut self, node: u32, input: &Input, cause: Option<EventId>) {
        self.step += 1;
        *self.cause = cause;
        let id = self.recorder.recorded.events.len();
        if let Input::Request { conn, id, request } = input
            && let Some(wire) = self.recorder.steps.wire(node, *conn)
        {
            self.request(wire, (NodeId(node), *conn, *id), request);
        } else {
            let (kind, description) = self.describe_input(node, input);
            if let (Some(id), Input::Peer { from, .. }) = (self.push_at(node, kind, description), input) {
                self.recorder.recorded.events[id].peer = Some(Process::Broker(from.0));
            }
        }
        self.recorder.steps.running = Some((node, self.cause.filter(|cause| *cause == id)));
    }

    fn describe_input(&mut self, node: u32, input: &Input) -> (Kind, Description) {
        let mut client = |conn| self.process(node).wires.get(conn).map_or(Process::Cluster, |it| Process::Client(it.1));
        let (text, weight) = match input {
            Input::Peer { from, envelope } => {
                let text = |content: &str| format!("receives from broker {from} {content}");
                return (Kind::Receive, self.describe().envelope(envelope).map(text));
            }
            Input::DiskDone { op, result } => {
                let (command, syncs) = self.process(node).disk.remove(op).unwrap_or_default();
                let kind = if syncs && result.is_ok() { Kind::Sync } else { Kind::Write };
                return (kind, describe::disk_result(command, result));
            }
            Input::Wake => ("handles a timer".to_owned(), Weight::Routine),
            Input::Request { .. } => ("receives a request".to_owned(), Weight::Normal),
            Input::Opened { conn, .. } => (format!("accepts a connection from {}", client(conn)), Weight::Routine),
            Input::Closed { conn } => (format!("loses a connection to {}", client(conn)), Weight::Normal),
            Input::Flushed { conn } => (format!("has sent its responses to {}", client(conn)), Weight::Routine),
            Input::Discovered { node } => (format!("finds broker {node} at an address to join"), Weight::Normal),
            Input::Called { node, .. } => (format!("is called by broker {node} of another cluster"), Weight::Normal),
            Input::OlderPeer { node } => (format!("drops an old message of broker {node}"), Weight::Normal),
            Input::Lost { node } => (format!("loses its connection to broker {node}"), Weight::Normal),
            Input::Computed { .. } => ("receives the result of a background job".to_owned(), Weight::Normal),
            Input::StoreDone { result, .. } => {
                let weight = if result.is_ok() { Weight::Routine } else { Weight::Normal };
                (format!("receives {} from the object store", describe_result(result)), weight)
            }
            Input::Identified { identity, .. } => {
                (format!("accepts a login of {}", identity.principal), Weight::Routine)
            }
            Input::StoreProgress { .. } => ("waits for a slow object store".to_owned(), Weight::Routine),
            Input::DiskSpace(_) => ("measures its free disk space".to_owned(), Weight::Routine),
            Input::Stop => ("begins a controlled shutdown".to_owned(), Weight::Major),
        };
        (Kind::Input, Description::new(text).weight(weight))
    }

    /// Makes the step's input the cause of what follows. Called before each of the step's effects.
    pub(crate) fn next_effect(&mut self) {
        *self.cause = self.recorder.steps.running.and_then(|(_, input)| input);
    }

    pub(super) fn push_effect(&mut self, kind: Kind, description: Description) {
        let Some((node, input)) = self.recorder.steps.running else { return };
        *self.cause = input;
        self.push_at(node, kind, description);
    }

    /// Records an effect that has no event of its own kind. `text` follows the broker's name.
    pub(crate) fn other_effect(&mut self, text: String, weight: Weight) {
        self.push_effect(Kind::Note, Description::new(text).weight(weight));
    }

    pub(crate) fn disk_command(&mut self, node: u32, op: OpId, command: &DiskCommand) {
        let (description, syncs) = describe::disk_command(command);
        self.push_effect(Kind::Write, description.clone().map(|command| format!("begins the {command}")));
        self.process(node).disk.insert(op, (description, syncs));
    }

    pub(crate) fn broker_event(&mut self, node: u32, broker: &Broker, disk: &Disk, event: &Event) {
        if let Some((kind, description)) = self.describe().broker_event(event) {
            self.push_effect(kind, description);
        }
        match *event {
            Event::Recovered { group, term, vote, .. } | Event::HardStatePersisted { group, term, vote } => {
                self.process(node).votes.insert(group, (term, vote));
            }
            Event::Applied { group, index, next_offset, log_start, .. } => {
                self.applied(broker, disk, group, index, log_start..next_offset);
            }
            _ => {}
        }
    }

    /// Records the state after a step. `broker` is `None` if the step ended the process.
    pub(crate) fn end_step(&mut self, broker: Option<&Broker>) {
        let (Some((node, input)), Some(broker)) = (self.recorder.steps.running.take(), broker) else { return };
        let votes = &self.process(node).votes;
        let state = |status: &tidelog_broker::broker::GroupStatus| {
            let vote = votes.get(&status.group).filter(|(term, _)| *term == status.term);
            ReplicaState::new(node, status, vote.map_or(ReplicaId(0), |(_, vote)| *vote))
        };
        let mut states: Vec<ReplicaState> = broker.status().groups.iter().map(state).collect();
        let mut removed = self.replicas(node);
        removed.retain(|old| old.role != Role::Down && states.binary_search_by_key(&old.group, |it| it.group).is_err());
        states.extend(removed.into_iter().map(|state| state.with_role(Role::Removed)));

        let events = input.map_or(&[][..], |input| &self.recorder.recorded.events[input..]);
        let is_idle =
            matches!(events, [only] if only.kind == Kind::Input && only.description.weight == Weight::Routine);
        let tagged = events.iter().flat_map(|event| &event.description.tags).filter_map(Tag::group).collect();
        self.update_states(input, states, &tagged);
        // Most timers do nothing. No event refers to such a step, because it scheduled only the next timer.
        if is_idle {
            self.recorder.recorded.events.pop_if(|event| event.states.is_empty());
        }
    }

    /// Returns the latest states of a broker's replicas.
    fn replicas(&self, node: u32) -> Vec<ReplicaState> {
        let latest = self.recorder.steps.states.range((node, RaftGroupId(0))..=(node, RaftGroupId(u64::MAX)));
        let states = latest.map(|(_, position)| self.recorder.recorded.states[*position].state);
        states.filter(|state| state.role != Role::Removed).collect()
    }

    /// Stores the states that have changed. Attaches those, and the states of the Raft groups in `tagged`, to `event`.
    fn update_states(&mut self, event: Option<EventId>, states: Vec<ReplicaState>, tagged: &BTreeSet<RaftGroupId>) {
        let super::Recorder { recorded, steps, .. } = &mut *self.recorder;
        for state in states {
            let before = steps.states.get(&(state.node, state.group)).copied();
            let unchanged = before.filter(|before| recorded.states[*before].state == state);
            let after = unchanged.unwrap_or_else(|| {
                recorded.states.push(StateChange { at: self.now, state });
                steps.states.insert((state.node, state.group), recorded.states.len() - 1);
                recorded.states.len() - 1
            });
            if let Some(event) = event.filter(|_| unchanged.is_none() || tagged.contains(&state.group)) {
                recorded.events[event].states.push((before, after));
            }
        }
    }
}
