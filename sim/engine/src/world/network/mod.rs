//! The network of a run: it cuts and restores links, and carries the bytes of client connections.

pub(super) mod addresses;
mod connections;
pub(super) mod delayed_messages;
pub(super) mod withheld;

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use tidelog_core::effect::Input;
use tidelog_core::id::NodeId;
use tidelog_core::peer::Envelope;
use tidelog_core::rng::Rng;

use super::SimEvent;
use super::machines::Machines;
use super::runtime::Runtime;
use crate::disturbances::Disturbance;
use crate::network::connection::ClientConnection;
use crate::network::{CLIENTS, EndpointSet, Net, only};
use crate::random::streams;
use crate::scenario::Scenario;
use crate::scenario::plan::IsolationDirection;
use addresses::Addresses;
use delayed_messages::DelayedMessages;

pub(super) fn joined(slices: Vec<Bytes>) -> Bytes {
    let mut slices = slices;
    if slices.len() == 1 {
        return slices.remove(0);
    }
    let mut all = BytesMut::with_capacity(slices.iter().map(Bytes::len).sum());
    slices.iter().for_each(|slice| all.extend_from_slice(slice));
    all.freeze()
}

/// The links between brokers, and the connections of clients.
pub(crate) struct Network {
    pub(super) net: Net,
    pub(super) wires: BTreeMap<u64, ClientConnection>,
    pub(super) next_wire: u64,
    /// The random stream of each client, for the latencies and nonces of its connections.
    pub(super) client_rngs: Vec<Rng>,
    last_fault: u64,
    pub(super) lost_rng: Rng,
    /// `None` if every node knows the address of every other.
    pub(super) addresses: Option<Addresses>,
    pub(super) delayed: DelayedMessages,
    withheld: Vec<withheld::Withheld>,
}

impl Network {
    pub(super) fn new(scenario: &Scenario) -> Self {
        Self {
            net: Net::new(scenario.seed, scenario.nodes(), scenario.weather),
            wires: BTreeMap::new(),
            next_wire: 1,
            client_rngs: Vec::new(),
            last_fault: 0,
            lost_rng: Rng::stream(scenario.seed, &[streams::PEER_LOSS]),
            addresses: scenario.variations.scaling.map(|_| Addresses::default()),
            delayed: DelayedMessages::new(scenario.seed, scenario.held),
            withheld: Vec::new(),
        }
    }

    /// Cuts the links between one broker and the other brokers, and also its client links if `clients` is set.
    pub(super) fn isolate(
        &mut self,
        rt: &mut Runtime,
        id: u64,
        broker_index: u32,
        way: IsolationDirection,
        clients: bool,
    ) {
        let all = all_brokers(rt) & !only(broker_index);
        let others = if clients { all | !(only(CLIENTS) - 1) } else { all };
        if matches!(way, IsolationDirection::Both | IsolationDirection::Mute) {
            self.net.cut(id, only(broker_index), others);
        }
        if matches!(way, IsolationDirection::Both | IsolationDirection::Deaf) {
            self.net.cut(id, others, only(broker_index));
        }
        rt.tally.partitions += 1;
    }

    /// Cuts the links between the brokers in `side` and all other brokers.
    pub(super) fn split(&mut self, rt: &mut Runtime, id: u64, side: EndpointSet) {
        let side = side & all_brokers(rt);
        let others = all_brokers(rt) & !side;
        self.net.cut(id, side, others);
        self.net.cut(id, others, side);
        rt.tally.partitions += 1;
    }

    pub(super) fn end_fault_after(&self, rt: &mut Runtime, id: u64, lasts: u64) {
        rt.disturbances.add(Disturbance::Network, rt.now.saturating_add(lasts));
        rt.queue.push(rt.now.saturating_add(lasts), SimEvent::EndFault { id });
    }

    pub(super) fn end_fault(&mut self, id: u64) {
        self.net.end_fault(id);
    }

    /// Returns an id with which a network fault can be ended.
    pub(super) fn new_fault_id(&mut self) -> u64 {
        self.last_fault += 1;
        self.last_fault
    }

    /// Records that an envelope is lost, for `reason` unless its link is cut.
    pub(super) fn record_loss(&self, rt: &mut Runtime, envelope: &Envelope, reason: &str) {
        let is_cut = rt.recorder.is_some() && self.net.is_cut(envelope.from.0 - 1, envelope.to.0 - 1);
        rt.if_recording(|scope| scope.envelope_lost(envelope, if is_cut { "in a network partition" } else { reason }));
    }

    /// Notifies a broker that a peer's connections have closed. The peer may have restarted by now.
    pub(super) fn peer_lost(&self, rt: &mut Runtime, machines: &mut Machines, from: u32, to: u32) {
        let host = &machines[to];
        if !self.net.is_cut(from, to) && host.process.is_some() {
            machines.deliver(rt, to, host.incarnation, Input::Lost { node: NodeId(from + 1) });
        }
    }
}

fn all_brokers(rt: &Runtime) -> EndpointSet {
    (1 << rt.scenario.nodes()) - 1
}
