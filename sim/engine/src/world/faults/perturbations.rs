//! Perturbs a run at the moments when a broker makes a decision, as FoundationDB's BUGGIFY does.
//!
//! A *site* is a kind of moment: a kind of event, of Raft entry, of request or of response. A seed enables some sites.
//! Each of them is perturbed at the same mean interval, so a rare site is hit almost every time that it occurs, and a
//! new kind of entry or request needs no code here. A perturbation is short, and usually touches only the Raft group or
//! the connection of its site, so the rest of the cluster keeps working and races with it.

use std::collections::BTreeMap;
use std::fmt;

use tidelog_broker::event::{Event, PlacementEvent};
use tidelog_broker::membership::MembershipChange;
use tidelog_broker::peer_protocol::{Envelope, GroupMessage, MessageKind, RaftEntry};
use tidelog_protocol::id::RaftGroupId;
use tidelog_protocol::kafka::ApiKey;
use tidelog_protocol::rng::Rng;

use crate::machine::host::Host;
use crate::network::{CLIENTS, only};
use crate::random::{distribution, streams};
use crate::report::digest::Digest;
use crate::scenario::plan::IsolationDirection;
use crate::scenario::{PerturbationSpec, SECOND, Scenario};
use crate::world::clients::Clients;
use crate::world::machines::Machines;
use crate::world::network::Network;
use crate::world::network::withheld::{Links, Traffic, Withheld};
use crate::world::runtime::Runtime;
use crate::world::{Phase, SimEvent};

/// The mean time between two stalled reads in a long run, in microseconds.
const STALLED_READ_INTERVAL: u64 = 30 * SECOND;

/// A kind of moment.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Site {
    Event(&'static str),
    /// The kind in the entry's header, and for a controller command the kind of that.
    Entry(u8, u8),
    /// A message that is repeated until it has its effect.
    Message(&'static str),
    Request(ApiKey),
    Response(ApiKey),
}

/// The kinds of entry, by the number in their header.
const ENTRIES: [&str; 12] = [
    "a Raft configuration or a leader's first entry",
    "a batch",
    "a controller command",
    "a write of a group",
    "a new log start offset",
    "a compaction goal",
    "an expiry of producers",
    "a transactional batch",
    "a marker",
    "a write of a transaction",
    "the end of a transaction",
    "an operation of a share group",
];

impl Site {
    fn of_entry(entry: &RaftEntry, group: RaftGroupId) -> Self {
        // Both are Protobuf messages that begin with a small number. The next field of a command tells its kind.
        let kind = if entry.kind == 0 { entry.context.get(1) } else { None };
        let command = if group == RaftGroupId::CONTROLLER { entry.data.get(2) } else { None };
        Self::Entry(kind.copied().unwrap_or(0), command.copied().unwrap_or(entry.kind))
    }

    /// Returns the name of an event that is not routine, with its Raft group.
    fn of_event(event: &Event) -> Option<(&'static str, Option<RaftGroupId>)> {
        Some(match event {
            Event::Sometimes(point) => (*point, None),
            Event::Serving { group, .. } => ("a new leader", Some(*group)),
            Event::Checkpointed { group, .. } => ("a checkpoint", Some(*group)),
            Event::Installing { group, .. } => ("a snapshot", Some(*group)),
            Event::Configured { group, outgoing, .. } if !outgoing.is_empty() => ("joint voters", Some(*group)),
            Event::MemberRemoved { .. } => ("the removal of a group member", None),
            Event::Placement(PlacementEvent::Listed { group, index: Some(_), .. }) => ("a new target", Some(*group)),
            Event::Placement(PlacementEvent::Listed { group, .. }) => ("the end of a move", Some(*group)),
            Event::Placement(PlacementEvent::Deleted { group, .. }) => ("the deletion of a replica", Some(*group)),
            Event::Placement(_) => ("a forced recovery", None),
            Event::MembershipChanged(MembershipChange::Unchanged) => return None,
            Event::MembershipChanged(change) => {
                let name = match change {
                    MembershipChange::Joined { .. } => "a new node",
                    MembershipChange::VotersChanged { .. } => "a change of the controller's voters",
                    MembershipChange::DrainStarted { .. } => "a decommission",
                    _ => "a change of the members",
                };
                (name, Some(RaftGroupId::CONTROLLER))
            }
            _ => return None,
        })
    }
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Event(name) => write!(f, "reports {name}"),
            Self::Entry(kind, _) => write!(f, "replicates {}", ENTRIES.get(usize::from(*kind)).unwrap_or(&"an entry")),
            Self::Message(name) => write!(f, "sends {name}"),
            Self::Request(api) => write!(f, "receives {api:?}"),
            Self::Response(api) => write!(f, "responds to {api:?}"),
        }
    }
}

/// What a perturbation can be aimed at, apart from the broker of its site.
#[derive(Clone, Copy, Debug)]
enum Aim {
    Broker,
    Group(RaftGroupId),
    Traffic(Traffic),
}

#[derive(Debug)]
pub(crate) struct Perturbations {
    spec: PerturbationSpec,
    seed: u64,
    pub(crate) rng: Rng,
    /// When each site is next perturbed. That is never if the seed has not enabled it.
    due: BTreeMap<Site, u64>,
    /// When a read is next stalled, once that has been drawn.
    stalled_read_due: Option<u64>,
    /// See [`World::moments`](crate::World::moments).
    pub(crate) moments: BTreeMap<&'static str, u64>,
}

impl Perturbations {
    pub(crate) fn new(scenario: &Scenario) -> Self {
        Self {
            spec: scenario.variations.perturbations.unwrap_or_default(),
            seed: scenario.seed,
            rng: Rng::stream(scenario.seed, &[streams::PERTURBATIONS, 1]),
            due: BTreeMap::new(),
            stalled_read_due: None,
            moments: BTreeMap::new(),
        }
    }

    pub(crate) fn on_event(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        broker_index: u32,
        event: &Event,
    ) {
        let Some((name, group)) = Site::of_event(event) else { return };
        if rt.phase == Phase::Faults {
            self.moments.entry(name).or_insert(rt.steps);
        }
        self.reach(rt, machines, network, Site::Event(name), broker_index, group.map_or(Aim::Broker, Aim::Group));
    }

    /// Called before an envelope is sent, so that a perturbation can withhold its contents.
    pub(crate) fn on_envelope(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        broker_index: u32,
        envelope: &Envelope,
    ) {
        let confirms_read = |it: &GroupMessage| it.raft.kind == MessageKind::Heartbeat && !it.raft.context.is_empty();
        if rt.scenario.variations.stalled_reads && envelope.messages.iter().any(confirms_read) {
            self.maybe_stall_read(rt, network, &mut machines[broker_index]);
        }
        for message in &envelope.messages {
            if let Some(entry) = message.raft.entries.last() {
                let site = Site::of_entry(entry, message.group);
                self.reach(rt, machines, network, site, broker_index, Aim::Group(message.group));
            }
        }
        if !envelope.commands.is_empty() {
            let site = Site::Message("a controller command");
            self.reach(rt, machines, network, site, broker_index, Aim::Traffic(Traffic::Commands));
        }
        if !envelope.coordinator_messages.is_empty() {
            let site = Site::Message("a marker, a verification or a share state request");
            self.reach(rt, machines, network, site, broker_index, Aim::Traffic(Traffic::Coordination));
        }
    }

    /// Pauses a leader that has just asked its followers to confirm a read, until they have elected another. Their
    /// responses arrive after the reads that reach it in the meantime, and so does all news of its successor.
    fn maybe_stall_read(&mut self, rt: &mut Runtime, network: &mut Network, host: &mut Host) {
        let interval = rt.scenario.paced(STALLED_READ_INTERVAL);
        let due = *self.stalled_read_due.get_or_insert_with(|| rt.now + self.rng.below(interval));
        let election = rt.longest_election();
        if rt.phase != Phase::Faults || rt.now < due || rt.now + 4 * election > rt.scenario.chaos {
            return;
        }
        let lasts = self.rng.between(2 * election, 3 * election);
        self.stalled_read_due = Some(rt.now + lasts + self.rng.below(2 * interval));
        host.paused_until = host.paused_until.max(rt.now + lasts);
        let until = rt.now + lasts + self.rng.below(election / 3);
        network.withhold(
            rt,
            Withheld { traffic: Traffic::Leadership, links: Links::To(host.index), until, arrives: true },
        );
        rt.tally.fault("stalled_read");
        let text = format!("fault: broker {} is paused for {} ms as it confirms a read", host.index + 1, lasts / 1_000);
        rt.add_lasting_fault(host.index, text, lasts);
    }

    /// Called before a request reaches its broker, and before a response is sent.
    pub(crate) fn on_wire(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        clients: &mut Clients,
        site: Site,
        (broker_index, wire): (u32, u64),
    ) {
        // Every connection begins with these, and they decide nothing.
        let is_routine = |api| matches!(api, ApiKey::ApiVersions | ApiKey::Metadata | ApiKey::FindCoordinator);
        if matches!(site, Site::Request(api) | Site::Response(api) if is_routine(api)) {
            return;
        }
        let Some(lasts) = self.length_if_due(rt, &machines[broker_index], site) else { return };
        let effect = if self.rng.per_mille(750) {
            self.perturb_client(rt, network, clients, wire, lasts)
        } else {
            self.perturb_broker(rt, machines, network, broker_index, lasts)
        };
        record(rt, site, broker_index, &effect, lasts);
    }

    /// Returns when a background job completes that would otherwise complete at the time `at`.
    pub(crate) fn delay_job(&mut self, rt: &Runtime, host: &mut Host, at: u64) -> u64 {
        if self.spec.job_time == 0 || rt.phase != Phase::Faults {
            return at;
        }
        let at = (at + self.rng.below(self.spec.job_time)).min(rt.scenario.chaos).max(at);
        host.computes_until = host.computes_until.max(at);
        at
    }

    /// Returns the length of a perturbation in microseconds, if one is due at this site.
    fn length_if_due(&mut self, rt: &Runtime, host: &Host, site: Site) -> Option<u64> {
        let PerturbationSpec { sites, interval, .. } = self.spec;
        if sites == 0 || rt.phase != Phase::Faults || !host.member {
            return None;
        }
        // The first interval counts from the start of the run, so that the common sites are not all due at once.
        let due = self.due.entry(site).or_insert_with(|| {
            let mut digest = Digest::default();
            digest.bytes(format!("{site:?}").as_bytes());
            let mut rng = Rng::stream(self.seed, &[streams::PERTURBATIONS, 2, digest.value()]);
            if rng.per_mille(sites) { rng.below(interval) } else { u64::MAX }
        });
        if rt.now < *due {
            return None;
        }
        *due = rt.now + self.rng.below(2 * interval);
        Some(distribution::PERTURBATION.draw(&mut self.rng).min(rt.scenario.chaos.saturating_sub(rt.now)))
    }

    fn reach(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        site: Site,
        broker_index: u32,
        aim: Aim,
    ) {
        let Some(lasts) = self.length_if_due(rt, &machines[broker_index], site) else { return };
        let effect = match aim {
            Aim::Group(group) if self.rng.per_mille(800) => {
                self.perturb_group(rt, machines, network, broker_index, group, lasts)
            }
            Aim::Traffic(traffic) => self.withhold(rt, network, traffic, Links::From(broker_index), lasts),
            _ => self.perturb_broker(rt, machines, network, broker_index, lasts),
        };
        record(rt, site, broker_index, &effect, lasts);
    }

    // Each of the following methods returns a clause that describes what it did.

    fn withhold(
        &mut self,
        rt: &mut Runtime,
        network: &mut Network,
        traffic: Traffic,
        links: Links,
        lasts: u64,
    ) -> String {
        let until = (rt.now + lasts).min(rt.scenario.chaos);
        let withheld = Withheld { traffic, links, until, arrives: self.rng.per_mille(400) };
        network.withhold(rt, withheld);
        format!("{withheld} for {} ms", lasts / 1_000)
    }

    fn perturb_group(
        &mut self,
        rt: &mut Runtime,
        machines: &Machines,
        network: &mut Network,
        broker_index: u32,
        group: RaftGroupId,
        lasts: u64,
    ) -> String {
        let leader = machines.leaders.get(&group).map_or(broker_index, |node| node.0 - 1);
        let election = rt.longest_election();
        let (traffic, links) = match self.rng.below(8) {
            0 | 1 => (Traffic::Entries(group), Links::From(leader)),
            2 | 3 => (Traffic::Acknowledgements(group), Links::To(leader)),
            4 | 5 => {
                return self.withhold(rt, network, Traffic::Raft(group), Links::Both(leader), 2 * election + lasts / 4);
            }
            _ => {
                let follower = self.rng.below(rt.scenario.nodes().into()) as u32;
                return self.withhold(rt, network, Traffic::Entries(group), Links::To(follower), 3 * lasts);
            }
        };
        if self.rng.per_mille(600) {
            return self.withhold(rt, network, traffic, links, lasts);
        }
        // The next leader then lacks the entries, or has them although this one never learned that.
        let at = rt.now + self.rng.below(lasts / 2);
        let incarnation = machines[leader].incarnation;
        rt.queue.push(at, SimEvent::TargetedCrash { broker_index: leader, incarnation });
        self.withhold(rt, network, traffic, links, lasts / 2)
    }

    fn perturb_client(
        &mut self,
        rt: &mut Runtime,
        network: &mut Network,
        clients: &mut Clients,
        id: u64,
        lasts: u64,
    ) -> String {
        let Some(wire) = network.wires.get_mut(&id) else { return "its connection has closed".to_owned() };
        let client = wire.client;
        match self.rng.below(8) {
            0 | 1 => {
                wire.down.stall(rt.now + lasts);
                format!("its responses to client {client} are delayed for {} ms", lasts / 1_000)
            }
            2 | 3 => {
                let lasts = (2 * lasts).min(rt.scenario.chaos.saturating_sub(rt.now));
                let fault = network.new_fault_id();
                network.net.cut(fault, only(CLIENTS + client), only(CLIENTS) - 1);
                network.net.cut(fault, only(CLIENTS) - 1, only(CLIENTS + client));
                rt.queue.push(rt.now + lasts, SimEvent::EndFault { id: fault });
                format!("client {client} is cut off for {} ms", lasts / 1_000)
            }
            // Client 0 creates the topics, and cannot restart.
            4 if client > 0 => {
                clients.kill(rt, network, client, lasts / 4);
                format!("client {client} is killed")
            }
            _ => {
                network.break_wire(rt, id, false);
                format!("the connection of client {client} breaks")
            }
        }
    }

    fn perturb_broker(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        network: &mut Network,
        broker_index: u32,
        lasts: u64,
    ) -> String {
        let host = &mut machines[broker_index];
        let soon = rt.now + distribution::TARGETED_CRASH.draw(&mut self.rng);
        let (traffic, links) = match self.rng.below(9) {
            0 => {
                rt.queue.push(soon, SimEvent::TargetedCrash { broker_index, incarnation: host.incarnation });
                return "it is about to lose power".to_owned();
            }
            1 => {
                rt.queue.push(soon, SimEvent::Stop { broker_index, down: (lasts / 4).min(SECOND) });
                return "it is about to shut down".to_owned();
            }
            2 => {
                host.overloaded_until = rt.now + lasts;
                return format!("its machine is overloaded for {} ms", lasts / 1_000);
            }
            3 => {
                let fault = network.new_fault_id();
                network.isolate(rt, fault, broker_index, IsolationDirection::Both, false);
                network.end_fault_after(rt, fault, lasts);
                return format!("it is cut off from the other brokers for {} ms", lasts / 1_000);
            }
            4 | 5 => (Traffic::Entries(RaftGroupId::CONTROLLER), Links::To(broker_index)),
            6 => (Traffic::Commands, Links::From(broker_index)),
            7 => (Traffic::Coordination, Links::Both(broker_index)),
            _ => (Traffic::Gossip, Links::Both(broker_index)),
        };
        self.withhold(rt, network, traffic, links, lasts)
    }
}

/// Counts a perturbation, and adds it to the timeline.
fn record(rt: &mut Runtime, site: Site, broker_index: u32, effect: &str, lasts: u64) {
    rt.tally.fault("perturbation");
    rt.add_lasting_fault(broker_index, format!("fault: as broker {} {site}, {effect}", broker_index + 1), lasts);
}
