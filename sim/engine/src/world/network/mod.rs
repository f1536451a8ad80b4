//! The network of a run: it cuts and restores links, and carries the bytes of client connections.

pub(super) mod addresses;
mod connections;
pub(super) mod delayed_messages;
pub(super) mod transport;
pub(super) mod withheld;

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use tidelog_broker::effect::Input;
use tidelog_broker::peer_protocol::Envelope;
use tidelog_protocol::id::{ClusterId, NodeId};
use tidelog_protocol::rng::Rng;

use super::SimEvent;
use super::machines::Machines;
use super::runtime::Runtime;
use crate::disturbances::Disturbance;
use crate::network::connection::ClientConnection;
use crate::network::{CLIENTS, Delivery, Endpoint, EndpointSet, Net, only};
use crate::random::streams;
use crate::scenario::Scenario;
use crate::scenario::plan::IsolationDirection;
use delayed_messages::DelayedMessages;
use transport::{Cx, Transport};

/// The time that the buffers of a limited link take to drain in a drawn run, in microseconds.
const BUFFER: u64 = 10_000;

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
    pub(super) transport: Transport,
    pub(super) sent: Sent,
    pub(super) delayed: DelayedMessages,
    withheld: Vec<withheld::Withheld>,
    /// The cluster that a restore has replaced. Its envelopes are long gone when the restored brokers start.
    pub(super) lost_cluster: Option<ClusterId>,
}

/// The traffic while the lab was counting.
#[derive(Default, Debug)]
pub(crate) struct Sent {
    pub(super) is_counting: bool,
    /// The number of envelopes and their bytes, by sender and receiver.
    pub(super) links: BTreeMap<(NodeId, NodeId), [u64; 2]>,
    /// The bytes of brokers and clients, by the positions of the sender's rack and of another one.
    pub(super) rack_bytes: BTreeMap<(usize, usize), u64>,
}

impl Sent {
    pub(super) fn count_between_racks(&mut self, net: &Net, from: Endpoint, to: Endpoint, bytes: u64) {
        let racks = &net.bandwidth.racks;
        if self.is_counting
            && let (Some(near), Some(far)) = (racks.get(&from), racks.get(&to))
            && near != far
        {
            *self.rack_bytes.entry((*near, *far)).or_default() += bytes;
        }
    }
}

/// The parts of the network that carry an envelope once it has left its broker.
pub(crate) struct Carrier<'a> {
    net: &'a mut Net,
    delayed: &'a mut DelayedMessages,
    sent: &'a mut Sent,
}

impl Carrier<'_> {
    /// Schedules the deliveries of an envelope that leaves at the time `at`.
    fn carry(&mut self, rt: &mut Runtime, at: u64, envelope: Envelope) {
        let (from, to) = (envelope.from.0 - 1, envelope.to.0 - 1);
        if self.sent.is_counting {
            let bytes = envelope.encode().iter().map(|slice| slice.len() as u64).sum::<u64>();
            let link = self.sent.links.entry((envelope.from, envelope.to)).or_default();
            *link = [link[0] + 1, link[1] + bytes];
            self.sent.count_between_racks(self.net, from, to, bytes);
        }
        rt.if_recording(|scope| scope.envelope_sent(&envelope));
        let deliveries = self.net.deliveries(from, to);
        if deliveries[0].is_none() {
            record_loss(self.net, rt, &envelope, "in the network");
        }
        rt.trace_line(Some(from), || format!("  send to {:?}: {deliveries:?} {envelope:?}", envelope.to));
        self.delayed.keep_for_redelivery(rt, from, to, &envelope);
        let copies = std::iter::repeat_n(Box::new(envelope), deliveries.iter().flatten().count());
        for ((delay, how), envelope) in deliveries.into_iter().flatten().zip(copies) {
            // A copy that is seconds late must not hold up the others.
            let arrival = if how == Delivery::Late { at + delay } else { self.net.arrival(from, to, at + delay) };
            rt.queue.push(arrival, SimEvent::Peer { sent: at, from, to, envelope, how });
        }
    }
}

/// Records that an envelope is lost, for `reason` unless its link is cut.
pub(super) fn record_loss(net: &Net, rt: &mut Runtime, envelope: &Envelope, reason: &str) {
    let is_cut = rt.recorder.is_some() && net.is_cut(envelope.from.0 - 1, envelope.to.0 - 1);
    rt.if_recording(|scope| scope.envelope_lost(envelope, if is_cut { "in a network partition" } else { reason }));
}

impl Network {
    pub(super) fn new(scenario: &Scenario) -> Self {
        let mut net = Net::new(scenario.seed, scenario.nodes(), scenario.weather);
        net.bandwidth.buffer = BUFFER;
        net.bandwidth.host_rate = scenario.variations.links.map(|spec| spec.bandwidth).filter(|rate| *rate > 0);
        if net.bandwidth.host_rate.is_some() {
            net.keep_order();
        }
        Self {
            net,
            wires: BTreeMap::new(),
            next_wire: 1,
            client_rngs: Vec::new(),
            last_fault: 0,
            lost_rng: Rng::stream(scenario.seed, &[streams::PEER_LOSS]),
            transport: Transport::new(scenario),
            sent: Sent::default(),
            delayed: DelayedMessages::new(scenario.seed, scenario.held),
            withheld: Vec::new(),
            lost_cluster: None,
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

    /// Runs `work` on the brokers' links.
    pub(super) fn with_transport(
        &mut self,
        rt: &mut Runtime,
        machines: &Machines,
        work: impl FnOnce(&mut Transport, &mut Cx<'_>),
    ) {
        let Self { net, delayed, sent, transport, .. } = self;
        work(transport, &mut Cx { rt, hosts: &machines.hosts, carrier: Carrier { net, delayed, sent } });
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
