//! The broker connections of one process: a Connect worker, or a [server](crate::workload::servers).
//!
//! The simulator sees all workers as one client, so this module gives each connection a unique id and simulates the
//! faults between one worker and the brokers. As with TCP, the traffic of a blocked connection is delivered late and in
//! order, even if its owner has closed it meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::{Effect, Input};
use tidelog_protocol::rng::Rng;

use crate::workload::program::conn_of;

/// A connection id modulo this number is the index of its worker.
pub(in crate::workload) const WORKERS_MAX: u64 = 8;
/// The most connections that one incarnation of a worker opens.
const CONNECTIONS_MAX: u64 = 1 << 32;

/// The state machine that uses a connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::workload) enum Owner {
    Worker,
    /// A task, by its key in the process, or the clients of one login of a REST proxy.
    Task(u64),
}

#[derive(Debug)]
struct Connection {
    owner: Owner,
    /// The id that the owner uses.
    inner: u64,
    broker: String,
    blocked_until: u64,
    outgoing: Vec<Effect>,
    incoming: Vec<Input>,
}

#[derive(Debug)]
pub(in crate::workload) struct Connections {
    next_id: u64,
    all: BTreeMap<u64, Connection>,
    /// The connections that their owners have not closed.
    ids: BTreeMap<(Owner, u64), u64>,
    /// The connections that have undelivered traffic.
    backlogged: BTreeSet<u64>,
    /// Until when each broker is unreachable, by host name.
    cuts: BTreeMap<String, u64>,
}

impl Connections {
    pub(in crate::workload) fn new(worker: usize, incarnation: u64) -> Self {
        let next_id = incarnation * CONNECTIONS_MAX * WORKERS_MAX + worker as u64;
        let (all, ids, backlogged, cuts) = Default::default();
        Self { next_id, all, ids, backlogged, cuts }
    }

    /// Queues a network effect of `owner`.
    pub(in crate::workload) fn send(&mut self, owner: Owner, mut effect: Effect) {
        let (conn, id) = match &mut effect {
            Effect::Connect { conn, host, .. } => {
                self.next_id += WORKERS_MAX;
                let (inner, broker, blocked_until) = (*conn, host.clone(), self.cuts.get(host).copied().unwrap_or(0));
                let (outgoing, incoming) = Default::default();
                self.all.insert(self.next_id, Connection { owner, inner, broker, blocked_until, outgoing, incoming });
                let previous = self.ids.insert((owner, inner), self.next_id);
                assert_eq!(previous, None, "{owner:?} reuses the connection id {inner}");
                (conn, Some(self.next_id))
            }
            Effect::Transmit { conn, .. } | Effect::RenewLogin { conn } => {
                let id = self.ids.get(&(owner, *conn)).copied();
                (conn, id)
            }
            Effect::Disconnect { conn } => {
                let id = self.ids.remove(&(owner, *conn));
                (conn, id)
            }
            Effect::WakeAt(_) | Effect::Completed { .. } => unreachable!("{effect:?} is not a network effect"),
        };
        if let Some((id, connection)) = id.and_then(|id| Some((id, self.all.get_mut(&id)?))) {
            *conn = id;
            connection.outgoing.push(effect);
            self.backlogged.insert(id);
        }
    }

    /// Queues a network input. Ignores it if its connection is closed.
    pub(in crate::workload) fn receive(&mut self, mut input: Input) {
        let conn = conn_of(&mut input);
        if let Some(connection) = self.all.get_mut(conn) {
            self.backlogged.insert(std::mem::replace(conn, connection.inner));
            connection.incoming.push(input);
        }
    }

    /// Delivers the traffic of the connections that are not blocked: appends the effects to `out`, and returns the inputs.
    pub(in crate::workload) fn flush(&mut self, now: u64, out: &mut Vec<Effect>) -> Vec<(Owner, Input)> {
        let mut inputs = Vec::new();
        for id in std::mem::take(&mut self.backlogged) {
            let connection = self.all.get_mut(&id).expect("a connection is removed only here");
            if now < connection.blocked_until {
                self.backlogged.insert(id);
                continue;
            }
            out.append(&mut connection.outgoing);
            let key = (connection.owner, connection.inner);
            let is_open = self.ids.contains_key(&key);
            let is_lost = matches!(connection.incoming.last(), Some(Input::Disconnected { .. }));
            inputs.extend(connection.incoming.drain(..).filter(|_| is_open).map(|input| (key.0, input)));
            if is_lost || !is_open {
                self.ids.remove(&key);
                self.all.remove(&id);
            }
        }
        inputs
    }

    /// Returns when the next blocked traffic can be delivered.
    pub(in crate::workload) fn next_flush(&self) -> Option<u64> {
        self.backlogged.iter().map(|id| self.all[id].blocked_until).min()
    }

    /// Returns the owner of a connection, by the id that the simulator knows.
    pub(in crate::workload) fn owner_of(&self, conn: u64) -> Option<Owner> {
        Some(self.all.get(&conn)?.owner)
    }

    /// Returns whether `owner` has a connection that it has not closed.
    pub(super) fn has_open(&self, owner: Owner) -> bool {
        self.ids.range((owner, 0)..=(owner, u64::MAX)).next().is_some()
    }

    /// Closes the connections of `owner`.
    pub(in crate::workload) fn close(&mut self, owner: Owner) {
        let open: Vec<u64> = self.ids.range((owner, 0)..=(owner, u64::MAX)).map(|((_, conn), _)| *conn).collect();
        open.into_iter().for_each(|conn| self.send(owner, Effect::Disconnect { conn }));
    }

    /// Closes all connections, because the process has ended. Blocked traffic is lost.
    pub(in crate::workload) fn close_all(&mut self, now: u64, out: &mut Vec<Effect>) {
        self.flush(now, out);
        out.extend(std::mem::take(&mut self.all).into_keys().map(|conn| Effect::Disconnect { conn }));
    }

    /// Gives up the connections that are about to send a request that contains `text`. Returns their last effects.
    pub(super) fn detach(&mut self, text: &str) -> Vec<Effect> {
        let has_text = |frame: Vec<u8>| String::from_utf8_lossy(&frame).contains(text);
        let mut effects = Vec::new();
        self.all.retain(|&conn, it| {
            let is_detached = matches!(&it.outgoing[..], [Effect::Transmit { bytes, .. }] if has_text(bytes.concat()));
            if is_detached {
                effects.extend(it.outgoing.drain(..).chain([Effect::Disconnect { conn }]));
            }
            !is_detached
        });
        self.backlogged.retain(|id| self.all.contains_key(id));
        effects
    }

    /// Blocks all traffic with a broker, also on new connections.
    pub(super) fn cut(&mut self, broker: String, until: u64) {
        for connection in self.all.values_mut().filter(|connection| connection.broker == broker) {
            connection.blocked_until = connection.blocked_until.max(until);
        }
        let cut = self.cuts.entry(broker).or_default();
        *cut = until.max(*cut);
    }

    /// Ends all cuts and stalls at the time `now`.
    pub(super) fn unblock(&mut self, now: u64) {
        self.cuts.clear();
        self.all.values_mut().for_each(|connection| connection.blocked_until = connection.blocked_until.min(now));
    }

    /// Blocks each current connection with a chance of one half.
    pub(in crate::workload) fn stall_some(&mut self, until: u64, rng: &mut Rng) {
        for connection in self.all.values_mut().filter(|_| rng.per_mille(500)) {
            connection.blocked_until = connection.blocked_until.max(until);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connect(conn: u64, host: &str) -> Effect {
        Effect::Connect { conn, host: host.to_owned(), port: 9092 }
    }

    #[test]
    fn traffic_with_an_unreachable_broker_arrives_late_even_after_a_close() {
        let (mut connections, mut out) = (Connections::new(3, 0), Vec::new());
        connections.send(Owner::Worker, connect(1, "a"));
        connections.send(Owner::Task(1), connect(1, "b"));
        connections.flush(0, &mut out);
        assert_eq!(std::mem::take(&mut out), [connect(11, "a"), connect(19, "b")]);

        connections.cut("a".to_owned(), 100);
        connections.send(Owner::Worker, Effect::Transmit { conn: 1, bytes: Vec::new() });
        connections.send(Owner::Worker, Effect::Disconnect { conn: 1 });
        connections.receive(Input::Connected { conn: 11 });
        connections.receive(Input::Connected { conn: 19 });
        let inputs = connections.flush(99, &mut out);
        assert!(matches!(inputs[..], [(Owner::Task(1), Input::Connected { conn: 1 })]), "{inputs:?}");
        assert_eq!((out.len(), connections.next_flush()), (0, Some(100)));

        assert!(connections.flush(100, &mut out).is_empty());
        assert_eq!(out, [Effect::Transmit { conn: 11, bytes: Vec::new() }, Effect::Disconnect { conn: 11 }]);
    }
}
