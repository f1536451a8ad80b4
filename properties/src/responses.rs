//! Checks that every request gets exactly one response, in request order on each connection.
//!
//! Call it with each broker's requests and responses, in order. A closed connection must not get further responses, and
//! a crash closes all of a broker's connections. Each call takes O(log n).

use std::collections::{BTreeMap, VecDeque};

use tidelog_protocol::id::{ConnId, NodeId, RequestId};

use crate::violation::{Violation, Violations, without_details};
use crate::{DetailedViolation, Details, Stamp, Subject};

#[derive(Debug, Default)]
struct Connection {
    /// Requests that await a response, oldest first.
    pending: VecDeque<(RequestId, Stamp)>,
    last: Option<RequestId>,
    closed: bool,
}

/// The response order checker. See the [module documentation](self).
#[derive(Debug, Default)]
pub struct Responses {
    now: Stamp,
    connections: BTreeMap<(NodeId, ConnId), Connection>,
    violations: Violations,
}

impl Responses {
    /// Creates a checker with no recorded events.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records a request that reached `node`. `expects_response` is false for `acks=0`.
    pub fn request(&mut self, node: NodeId, conn: ConnId, id: RequestId, expects_response: bool) {
        let connection = self.connections.entry((node, conn)).or_default();
        if connection.closed || connection.last.is_some_and(|last| last >= id) {
            let message = format!(
                "Request {id} arrived on connection {conn} of broker {node} out of order or after the \
                 connection closed."
            );
            return self.add(
                "unexplained",
                (node, conn, id),
                message,
                Details::new(
                    "ascending request ids on an open connection",
                    format!("the broker receives request {id}"),
                ),
            );
        }
        connection.last = Some(id);
        if expects_response {
            connection.pending.push_back((id, self.now));
        }
    }

    /// Checks a response that `node` sent.
    pub fn response(&mut self, node: NodeId, conn: ConnId, id: RequestId) {
        let connection = self.connections.entry((node, conn)).or_default();
        if connection.closed {
            let message =
                format!("Broker {node} responded to request {id} on connection {conn} after the connection closed.");
            return self.add(
                "answered-after-close",
                (node, conn, id),
                message,
                Details::new("no response on a closed connection", format!("the broker responds to request {id}")),
            );
        }
        match connection.pending.front() {
            Some(&(next, _)) if next == id => drop(connection.pending.pop_front()),
            _ => match connection.pending.binary_search_by_key(&id, |(id, _)| *id) {
                Ok(at) => {
                    let next = connection.pending[0].0;
                    connection.pending.remove(at);
                    let message = format!(
                        "Broker {node} responded to request {id} on connection {conn} before the earlier \
                         request {next}."
                    );
                    self.add(
                        "answered-out-of-order",
                        (node, conn, id),
                        message,
                        Details::new(
                            format!("a response to request {next} first"),
                            format!("the broker responds to request {id}"),
                        ),
                    );
                }
                Err(_) => {
                    let message = format!(
                        "Broker {node} responded to request {id} on connection {conn}, but that request was \
                         not awaiting a response."
                    );
                    self.add(
                        "answered-twice",
                        (node, conn, id),
                        message,
                        Details::new(
                            "one response to each request",
                            format!("the broker responds to request {id} again"),
                        ),
                    );
                }
            },
        }
    }

    /// Records that the client or the broker closed a connection.
    pub fn closed(&mut self, node: NodeId, conn: ConnId) {
        let connection = self.connections.entry((node, conn)).or_default();
        connection.closed = true;
        connection.pending = VecDeque::new();
    }

    /// Records that `node` crashed, which closes its connections. Connection ids may be reused after the restart.
    pub fn crashed(&mut self, node: NodeId) {
        let ends = (node, ConnId(0))..=(node, ConnId(u64::MAX));
        let gone: Vec<_> = self.connections.range(ends).map(|(&key, _)| key).collect();
        for key in gone {
            self.connections.remove(&key);
        }
    }

    /// Returns the oldest pending request of each open connection.
    pub fn owed(&self) -> Vec<(NodeId, ConnId, RequestId)> {
        let oldest = |(&(node, conn), connection): (&(NodeId, ConnId), &Connection)| {
            Some((node, conn, connection.pending.front()?.0))
        };
        self.connections.iter().filter_map(oldest).collect()
    }

    /// Reports each connection that still has a pending request. Call this after brokers have had time to respond.
    pub fn finish(&mut self) {
        self.finish_those(&self.owed());
    }

    /// Like [`Responses::finish`], but only for requests in `before`, an earlier result of [`Responses::owed`].
    pub fn finish_those(&mut self, before: &[(NodeId, ConnId, RequestId)]) {
        let owed =
            self.owed().into_iter().filter(|owed| before.contains(owed)).map(|(node, conn, id)| ((node, conn), id));
        for ((node, conn), id) in owed.collect::<Vec<_>>() {
            let message =
                format!("Broker {node} never responded to request {id} on connection {conn}, which is still open.");
            self.add(
                "never-answered",
                (node, conn, id),
                message,
                Details::new(format!("a response to request {id}"), "the broker has not responded"),
            );
        }
    }

    /// Whether no violation has been found so far.
    pub fn is_clean(&self) -> bool {
        self.violations.is_empty()
    }

    /// Sets the time and actor of the following events, for the facts of a violation.
    pub fn at(&mut self, now: Stamp) {
        self.now = now;
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<Violation> {
        without_details(self.detailed_violations())
    }

    /// Like [`Self::violations`], with the details of each.
    pub fn detailed_violations(&self) -> Vec<DetailedViolation> {
        self.violations.clone().into_vec()
    }

    fn add(
        &mut self,
        kind: &'static str,
        (node, conn, id): (NodeId, ConnId, RequestId),
        message: String,
        details: Details,
    ) {
        let oldest = self.connections.get(&(node, conn)).and_then(|connection| connection.pending.front());
        let last = self.now.fact(format!("On connection {conn}, {}", details.observed)).by(Subject::Broker(node));
        let details = details
            .about([Subject::Request(node, conn, id)])
            .facts(oldest.map(|(id, at)| at.fact(format!("Broker {node} receives request {id} on connection {conn}"))))
            .fact(last);
        self.violations.add(kind, format!("{node} {conn}"), || (message, details));
    }
}
