//! What a process opens beside its Kafka client: raw connections, and further Kafka clients.

use std::collections::BTreeMap;

use futures_channel::oneshot::{self, Sender};
use tidelog_client::link::{CONN_IDS, Link};
use tidelog_client::{CallId, Client, Config, Effect, Input, Operation};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};
use tidelog_protocol::time::{Instant, Now};

use super::raw::{RAW_IDS, RawConnections};
use super::{CallResult, Pending, Process};
use crate::workload::program::conn_of;

/// Receives the response to a request, or `None` if its connection closes first.
type ResponseSender = Sender<Option<ResponseBody>>;

/// A connection on which a workload sends its own requests. There is no handshake, timeout or retry. It stays open
/// until either side closes it or the process is killed.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    process: Process,
    id: u64,
}

/// A further Kafka client of a process, for settings and reports that are not operations.
#[derive(Debug)]
pub(crate) struct OwnClient {
    process: Process,
    number: u64,
}

impl Process {
    /// Opens a raw connection to a broker.
    pub(crate) fn connect(&self, node: i32) -> Connection {
        let id = self.network(|network| network.raw.open(node, &mut network.effects));
        Connection { process: self.clone(), id }
    }

    /// Returns the oldest raw connection to a broker, and opens one if there is none.
    pub(crate) fn connection_to(&self, node: i32) -> Connection {
        let id = self.network(|network| network.raw.get_or_open(node, &mut network.effects));
        Connection { process: self.clone(), id }
    }

    /// Returns the open raw connections to a broker, oldest first.
    pub(crate) fn connections_to(&self, node: i32) -> Vec<Connection> {
        let ids = self.network(|network| network.raw.to(node));
        ids.into_iter().map(|id| Connection { process: self.clone(), id }).collect()
    }

    /// Returns the open raw connections, oldest first.
    pub(crate) fn connections(&self) -> Vec<Connection> {
        let ids = self.network(|network| network.raw.all());
        ids.into_iter().map(|id| Connection { process: self.clone(), id }).collect()
    }

    pub(crate) fn close_connections(&self) {
        self.connections().iter().for_each(Connection::close);
    }

    /// Completes when an open raw connection is next refused, broken or closed by its broker.
    pub(crate) fn disconnection(&self) -> Pending<()> {
        let (sender, receiver) = oneshot::channel();
        self.network(|network| {
            network.disconnections.retain(|sender| !sender.is_canceled());
            network.disconnections.push(sender);
        });
        Pending(receiver)
    }

    /// Starts another Kafka client.
    pub(crate) fn open_client(&self, config: Config) -> OwnClient {
        let number = self.network(|network| {
            network.last_client += 1;
            let link = Link::new(network.last_client, config);
            network.clients.insert(network.last_client, (link, BTreeMap::new()));
            network.last_client
        });
        OwnClient { process: self.clone(), number }
    }

    fn network<T>(&self, access: impl FnOnce(&mut Network) -> T) -> T {
        access(&mut self.0.mailbox.borrow_mut().network)
    }
}

impl Connection {
    /// Sends a request. The result is `None` if the connection closes before the response.
    pub(crate) fn request(&self, version: i16, body: &RequestBody) -> Pending<Option<ResponseBody>> {
        let (sender, receiver) = oneshot::channel();
        self.process.network(|network| {
            network.raw.transmit(self.id, version, body, &mut network.effects);
            network.requests.push((self.id, sender));
            network.fail_lost_requests();
        });
        Pending(receiver)
    }

    /// Whether neither side has closed the connection.
    pub(crate) fn is_open(&self) -> bool {
        self.process.network(|network| network.raw.all().contains(&self.id))
    }

    /// Returns the number of requests that wait for their responses.
    pub(crate) fn pending_requests(&self) -> usize {
        self.process.network(|network| network.raw.pending_on(self.id))
    }

    pub(crate) fn close(&self) {
        self.process.network(|network| {
            network.raw.close(self.id, &mut network.effects);
            network.fail_lost_requests();
        });
    }
}

impl OwnClient {
    pub(crate) fn call(&self, operation: Operation) -> Pending<CallResult> {
        let (sender, receiver) = oneshot::channel();
        self.entry(|(link, calls)| calls.insert(link.call(operation), sender));
        Pending(receiver)
    }

    /// Gives `access` the client itself.
    pub(crate) fn with<T>(&self, access: impl FnOnce(&mut Client) -> T) -> T {
        self.entry(|(link, _)| access(&mut link.client))
    }

    /// Closes the client's connections. Its pending calls must not be awaited afterwards.
    pub(crate) fn close(self) {
        self.process.network(|network| {
            if let Some((link, _)) = network.clients.remove(&self.number) {
                link.close(&mut |effect| network.effects.push(effect));
            }
        });
    }

    fn entry<T>(&self, access: impl FnOnce(&mut ClientEntry) -> T) -> T {
        self.process.network(|network| access(network.clients.get_mut(&self.number).expect("the client is open")))
    }
}

/// A further client and its pending calls.
type ClientEntry = (Link, BTreeMap<CallId, Sender<CallResult>>);

/// The raw connections and the further clients of one incarnation.
pub(super) struct Network {
    raw: RawConnections,
    /// The connection of each request without a response, oldest first.
    requests: Vec<(u64, ResponseSender)>,
    /// Whether a request has ended without a response since the last [`Network::flush`].
    has_lost_requests: bool,
    /// The callers of [`Process::disconnection`].
    disconnections: Vec<Sender<()>>,
    clients: BTreeMap<u64, ClientEntry>,
    last_client: u64,
    /// What the simulator has yet to carry out.
    pub(super) effects: Vec<Effect>,
}

impl Network {
    /// Raw connections go to `port`, and their requests carry `client_id`.
    pub(super) fn new(client_id: &'static str, port: u16) -> Self {
        Self {
            raw: RawConnections::new(client_id, port),
            requests: Vec::new(),
            has_lost_requests: false,
            disconnections: Vec::new(),
            clients: BTreeMap::new(),
            last_client: 0,
            effects: Vec::new(),
        }
    }

    /// Handles a network event. Returns the responses that it completes, in order, each with its receiver.
    pub(super) fn on_input(&mut self, mut input: Input, now: Now) -> Vec<(ResponseSender, ResponseBody)> {
        let conn = *conn_of(&mut input);
        if conn < RAW_IDS {
            if let Some((link, _)) = self.clients.get_mut(&(conn / CONN_IDS)) {
                link.on_net(now, &input, &mut |effect| self.effects.push(effect));
            }
            return Vec::new();
        }
        if matches!(input, Input::Disconnected { .. }) && self.raw.all().contains(&conn) {
            for sender in self.disconnections.drain(..) {
                let _ = sender.send(());
            }
        }
        let mut responses = Vec::new();
        for (_, response) in self.raw.receive(input, &mut self.effects) {
            let oldest = self.requests.iter().position(|(of, _)| *of == conn).expect("a response has a request");
            responses.push((self.requests.remove(oldest).1, response));
        }
        self.fail_lost_requests();
        responses
    }

    fn fail_lost_requests(&mut self) {
        for (_, sender) in self.requests.extract_if(.., |(conn, _)| self.raw.pending_on(*conn) == 0) {
            self.has_lost_requests = true;
            let _ = sender.send(None);
        }
    }

    /// Runs the further clients. Returns whether any future has got a result that it may not have seen.
    pub(super) fn flush(&mut self, now: Now) -> bool {
        let mut has_results = std::mem::take(&mut self.has_lost_requests);
        for (link, calls) in self.clients.values_mut() {
            link.flush(now, &mut |effect| self.effects.push(effect));
            for (call, result) in link.take_completed() {
                let _ = calls.remove(&call).expect("the client completes a call once").send(result);
                has_results = true;
            }
        }
        has_results
    }

    /// Returns when the further clients must run next.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.clients.values().filter_map(|(link, _)| link.deadline()).min()
    }

    pub(super) fn has_pending_requests(&self) -> bool {
        !self.requests.is_empty()
    }
}
