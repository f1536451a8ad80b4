//! The connections of clients outside the simulator, between their sockets and the simulated network.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_client::{Effect, Input};
use tidelog_registry::Call;
use tidelog_rest::service::Response;

/// An action that the host of `serve` must take.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the comment of each variant explains its fields")]
pub enum Output {
    /// Send these bytes to the client.
    Bytes { conn: u64, bytes: Bytes },
    /// Close the connection after the bytes so far.
    Close { conn: u64 },
    /// Tell the user why a broker has closed a connection.
    Rejected { message: String },
    /// Send SIGTERM to a process instance, unless it has been killed more than `kills` times by now.
    Stop { instance: String, kills: u64 },
}

/// The sender of a request to the registry.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Caller {
    /// An HTTP connection, with its id. It carries only one request.
    Connection(u64),
    /// The fault at this position in the file.
    Fault(usize),
}

/// The requests that the registry has not taken yet, and its responses to faults.
#[derive(Debug, Default)]
pub(crate) struct RegistryQueue {
    /// Each has the time before which it is not handled.
    pub(crate) requests: Vec<(u64, Caller, Call)>,
    pub(crate) responses: BTreeMap<usize, Response>,
}

#[derive(Debug)]
struct Connection {
    client: u32,
    /// The client's effects while the simulated connection is being established. `None` afterwards.
    queued: Option<Vec<Effect>>,
}

#[derive(Debug, Default)]
pub(crate) struct OutsideConnections {
    connections: BTreeMap<u64, Connection>,
    pub(crate) outputs: Vec<Output>,
    pub(crate) registry: RegistryQueue,
    /// The positions of the faults whose bad record is due.
    pub(crate) bad_records: Vec<usize>,
}

impl OutsideConnections {
    pub(crate) fn open(&mut self, conn: u64, client: u32) {
        self.connections.insert(conn, Connection { client, queued: Some(Vec::new()) });
    }

    /// Returns the client that must carry out an effect now, with the effect. Queues it if that is too early.
    pub(crate) fn submit(&mut self, conn: u64, effect: Effect) -> Option<(u32, Effect)> {
        let connection = self.connections.get_mut(&conn)?;
        if let Some(queued) = &mut connection.queued {
            queued.push(effect);
            return None;
        }
        let client = connection.client;
        if matches!(effect, Effect::Disconnect { .. }) {
            self.connections.remove(&conn);
        }
        Some((client, effect))
    }

    /// Handles an event of the simulated network, and returns the effects that it releases.
    pub(crate) fn on_network_input(&mut self, input: Input) -> Vec<Effect> {
        match input {
            Input::Connected { conn } => {
                let queued = self.connections.get_mut(&conn).and_then(|it| it.queued.take()).unwrap_or_default();
                return queued.into_iter().filter_map(|effect| Some(self.submit(conn, effect)?.1)).collect();
            }
            Input::Received { conn, bytes } => self.outputs.push(Output::Bytes { conn, bytes }),
            Input::Disconnected { conn } => {
                self.connections.remove(&conn);
                self.outputs.push(Output::Close { conn });
            }
            other => unreachable!("an outside client has no Kafka client and no login, but received {other:?}"),
        }
        Vec::new()
    }

    /// Closes the sockets of a client that is killed.
    pub(crate) fn close_all_of(&mut self, client: u32) {
        let closed = self.connections.iter().filter(|(_, it)| it.client == client);
        self.outputs.extend(closed.map(|(conn, _)| Output::Close { conn: *conn }));
        self.connections.retain(|_, it| it.client != client);
    }

    pub(crate) fn is_connected(&self, client: u32) -> bool {
        self.connections.values().any(|it| it.client == client)
    }

    pub(crate) fn ids(&self) -> Vec<u64> {
        self.connections.keys().copied().collect()
    }
}
