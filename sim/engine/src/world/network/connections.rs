//! Sends responses over client connections, and closes or breaks them.

use bytes::Bytes;
use tidelog_broker::effect::Input;
use tidelog_properties::Subject;
use tidelog_protocol::id::{ConnId, NodeId, RequestId};

use super::Network;
use crate::network::CLIENTS;
use crate::network::connection::Direction;
use crate::world::SimEvent;
use crate::world::machines::Machines;
use crate::world::runtime::Runtime;

impl Network {
    /// Returns the client at the other end of an open connection.
    pub(crate) fn client_of(&self, machines: &Machines, node: NodeId, conn: ConnId) -> Option<Subject> {
        let wire = machines.hosts[node.0 as usize - 1].process.as_ref()?.connections.get(&conn)?;
        Some(Subject::Client(self.wires.get(wire)?.client.into()))
    }

    pub(crate) fn schedule(&mut self, rt: &mut Runtime, id: u64, way: Direction) {
        let Some(wire) = self.wires.get_mut(&id) else {
            return;
        };
        if way == Direction::Up && wire.muted {
            return;
        }
        let stream = match way {
            Direction::Up => &mut wire.up,
            Direction::Down => &mut wire.down,
        };
        if let Some(at) = stream.schedule() {
            rt.queue.push(at.max(rt.now), SimEvent::Stream { wire: id, way });
        }
    }

    /// Sends a response. Responses arrive in the order of the broker's effects.
    pub(crate) fn respond(&mut self, rt: &mut Runtime, id: u64, at: u64, bytes: Bytes) {
        let Some(wire) = self.wires.get_mut(&id).filter(|wire| wire.broker_open) else {
            return;
        };
        let rng = &mut self.client_rngs[wire.client as usize];
        self.sent.count_between_racks(&self.net, wire.broker, CLIENTS + wire.client, bytes.len() as u64);
        let at = self.net.bandwidth.transmit(at, (wire.broker, CLIENTS + wire.client, id), || bytes.len());
        wire.down.send(at, bytes, self.net.client_latency(wire.client, wire.broker), rng);
        self.schedule(rt, id, Direction::Down);
    }

    /// Schedules the notification that a response has left the machine. It often arrives after the client's next
    /// request.
    pub(crate) fn flush(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        broker_index: u32,
        incarnation: u64,
        at: u64,
        conn: ConnId,
    ) {
        rt.digest.word(conn.0);
        if let Some(id) = machines.wire_of(broker_index, incarnation, conn)
            && let Some(wire) = self.wires.get(&id)
        {
            let late =
                self.net.client_latency(wire.client, wire.broker).draw(&mut self.client_rngs[wire.client as usize]);
            rt.queue.push(wire.down.drained().max(at) + late, SimEvent::Flushed { wire: id });
        }
    }

    pub(crate) fn flushed(&self, rt: &mut Runtime, machines: &mut Machines, id: u64) {
        let Some(wire) = self.wires.get(&id).filter(|wire| wire.broker_open) else {
            return;
        };
        let (broker_index, incarnation) = (wire.broker, wire.incarnation);
        if let Some(conn) = wire.conn {
            machines.deliver(rt, broker_index, incarnation, Input::Flushed { conn });
        }
    }

    pub(crate) fn broker_closes(
        &mut self,
        rt: &mut Runtime,
        machines: &mut Machines,
        broker_index: u32,
        incarnation: u64,
        at: u64,
        conn: ConnId,
    ) {
        if let Some(process) = machines[broker_index].alive(incarnation) {
            process.closing.insert(conn);
        }
        let Some(id) = machines.wire_of(broker_index, incarnation, conn) else {
            return;
        };
        if let Some(wire) = self.wires.get_mut(&id) {
            wire.down.finished = true;
            wire.up.sever();
        }
        self.schedule(rt, id, Direction::Down);
        rt.queue.push(at, SimEvent::BrokerHangsUp { wire: id });
    }

    /// Notifies the broker that a connection has closed.
    pub(crate) fn closed_at_broker(&mut self, rt: &mut Runtime, machines: &mut Machines, id: u64) {
        let Some(wire) = self.wires.get_mut(&id) else {
            return;
        };
        let (broker_index, incarnation, conn) = (wire.broker, wire.incarnation, wire.conn);
        if std::mem::take(&mut wire.broker_open)
            && let (Some(conn), Some(process)) = (conn, machines[broker_index].alive(incarnation))
        {
            process.connections.remove(&conn);
            machines.deliver(rt, broker_index, incarnation, Input::Closed { conn });
        }
        self.drop_wire_if_closed(id);
    }

    pub(crate) fn drop_wire_if_closed(&mut self, id: u64) {
        let Some(wire) = self.wires.get(&id) else {
            return;
        };
        let accepting = wire.conn.is_none() && wire.client_open;
        if !wire.broker_open && !wire.client_open && !accepting {
            self.wires.remove(&id);
        }
    }

    /// Breaks a connection. Both sides notice shortly afterwards, or, if `delivered` is set, after the bytes in flight
    /// arrive.
    pub(crate) fn break_wire(&mut self, rt: &mut Runtime, id: u64, delivered: bool) {
        let Some(wire) = self.wires.get_mut(&id) else {
            return;
        };
        if !delivered {
            wire.up.sever();
            wire.down.sever();
        }
        let rng = &mut self.client_rngs[wire.client as usize];
        let soon = rt.now + self.net.client_latency(wire.client, wire.broker).draw(rng);
        let up = soon.max(wire.up.drained() + 1);
        let down = soon.max(wire.down.drained() + 1);
        rt.queue.push(if delivered { up } else { soon }, SimEvent::BrokerHangsUp { wire: id });
        rt.queue.push(if delivered { down } else { soon }, SimEvent::ClientHangsUp { wire: id });
    }

    /// Breaks all client connections of a broker whose process ends.
    pub(crate) fn hang_up_all(&mut self, rt: &mut Runtime, broker_index: u32) {
        let ids: Vec<u64> =
            self.wires.iter().filter(|(_, wire)| wire.broker == broker_index).map(|(id, _)| *id).collect();
        for id in ids {
            let delivered = rt.rng.per_mille(500);
            self.break_wire(rt, id, delivered);
        }
    }

    /// Breaks all client connections of a running broker, and returns their number.
    pub(crate) fn reset_all(&mut self, rt: &mut Runtime, broker_index: u32, delivered: bool) -> usize {
        let ids: Vec<u64> =
            self.wires.iter().filter(|(_, wire)| wire.broker == broker_index).map(|(id, _)| *id).collect();
        ids.iter().for_each(|id| self.break_wire(rt, *id, delivered));
        ids.len()
    }

    /// Returns the response that replaces the broker's response to a placeholder.
    pub(crate) fn take_sasl_reply(
        &mut self,
        machines: &Machines,
        broker_index: u32,
        conn: ConnId,
        id: RequestId,
    ) -> Option<tidelog_protocol::kafka::Response> {
        let process = machines[broker_index].process.as_ref()?;
        process.sasl_connections.get(&conn)?;
        let wire = process.connections.get(&conn)?;
        self.wires.get_mut(wire)?.sasl.as_mut()?.replies.remove(&id)
    }
}
