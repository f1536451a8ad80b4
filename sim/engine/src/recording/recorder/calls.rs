//! Follows each request from the client to the broker, and its response back.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use tidelog_properties::Subject;
use tidelog_protocol::id::{ConnId, NodeId, RequestId};
use tidelog_protocol::kafka::{FrameReader, Request, Response, decode_request};

use super::Scope;
use crate::recording::event::{Call, Description, EventId, Kind, Process, Weight};

/// The requests and responses in flight on one client connection.
#[derive(Debug, Default)]
pub(super) struct Connection {
    frames: FrameReader,
    sent: u64,
    requests: BTreeMap<RequestId, Pending>,
    /// Each response, with the number of its bytes that the client has not received.
    responses: VecDeque<(usize, Pending)>,
}

#[derive(Clone, Debug)]
struct Pending {
    call: usize,
    client: Process,
    broker: Process,
    /// The request, and its result once there is one.
    description: Description,
    /// The call's latest event.
    latest: Option<EventId>,
}

impl Scope<'_> {
    /// Records the next event of a call. `text` receives the call's description.
    fn advance(&mut self, pending: &mut Pending, kind: Kind, text: impl FnOnce(&str) -> String) {
        let (process, peer) = match kind {
            Kind::Request | Kind::Response => (pending.broker, pending.client),
            _ => (pending.client, pending.broker),
        };
        if let Some(event) = self.push_cause(process, kind, pending.description.clone().map(text)) {
            (event.peer, event.call) = (Some(peer), Some(pending.call));
        }
        pending.latest = *self.cause;
    }

    fn connection(&mut self, wire: u64) -> &mut Connection {
        self.recorder.connections.entry(wire).or_default()
    }

    /// Records the requests that these bytes complete.
    pub(crate) fn client_sent(&mut self, wire: u64, (index, node): (u32, u32), bytes: &Bytes) {
        let (client, broker, cause) = (Process::Client(index), Process::Broker(node), *self.cause);
        self.connection(wire).frames.feed(bytes);
        while let Ok(Some(frame)) = self.connection(wire).frames.next_frame()
            && let Ok(request) = decode_request(frame)
        {
            let (description, api) = (self.describe().request(&request), request.header.api_key as i16);
            let calls = &mut self.recorder.recorded.calls;
            let mut pending = Pending { call: calls.len(), client, broker, description, latest: None };
            calls.push(Call { client: index, api, sent: self.now, returned: None, response: None, failed: false });
            self.advance(&mut pending, Kind::Call, |request| format!("{client} sends {broker} {request}"));
            let connection = self.connection(wire);
            connection.sent += 1;
            connection.requests.insert(RequestId(connection.sent), pending);
            *self.cause = cause;
        }
    }

    /// Records that the network holds back a request.
    pub(crate) fn request_delayed(&mut self, wire: u64, id: RequestId) {
        let Some(mut pending) = self.connection(wire).requests.remove(&id) else { return };
        let client = pending.client;
        *self.cause = pending.latest;
        self.advance(&mut pending, Kind::Fault, |request| format!("the network delays {request} of {client}"));
        pending.description = pending.description.map(|it| format!("the delayed {it}")).weight(Weight::Major);
        self.connection(wire).requests.insert(id, pending);
    }

    /// Records that a broker handles a request.
    pub(super) fn request(&mut self, wire: u64, (node, conn, id): (NodeId, ConnId, RequestId), request: &Request) {
        let Some(mut pending) = self.connection(wire).requests.remove(&id) else { return };
        let (client, broker, cause) = (pending.client, pending.broker, pending.latest);
        // The `skipped_sequences` fault changes a request on its way. A placeholder of another API is not shown.
        let received = self.describe().request(request);
        let is_placeholder = self.recorder.recorded.calls[pending.call].api != request.header.api_key as i16;
        if !is_placeholder && !pending.description.text.ends_with(&received.text) {
            pending.description = received;
        }
        pending.description = pending.description.about(Subject::Request(node, conn, id));
        *self.cause = cause;
        self.advance(&mut pending, Kind::Request, |request| format!("{broker} receives {request} from {client}"));
        self.connection(wire).requests.insert(id, pending);
    }

    /// Records that a broker sends a response of `bytes` bytes.
    pub(crate) fn response(
        &mut self,
        (node, conn, id): (NodeId, ConnId, RequestId),
        response: &Response,
        bytes: usize,
    ) {
        let Some(wire) = self.recorder.steps.wire(node.0, conn) else { return };
        let Some(mut pending) = self.connection(wire).requests.remove(&id) else { return };
        let ((result, failed), broker) = (self.describe().response(response), pending.broker);
        let weight = if failed { Weight::Normal } else { result.weight.max(pending.description.weight) };
        let text = |request: &str| format!("{request}: {}", result.text);
        pending.description = pending.description.map(text).tagged(result.tags).weight(weight);
        self.advance(&mut pending, Kind::Response, |exchange| format!("{broker} responds to {exchange}"));
        let call = &mut self.recorder.recorded.calls[pending.call];
        (call.response, call.failed) = (pending.latest, failed);
        self.connection(wire).responses.push_back((bytes, pending));
    }

    /// Records the responses that are complete once a client has received `bytes` more bytes.
    pub(crate) fn client_received(&mut self, wire: u64, mut bytes: usize) {
        while let Some((missing, mut pending)) = self.connection(wire).responses.pop_front() {
            if missing > bytes {
                return self.connection(wire).responses.push_front((missing - bytes, pending));
            }
            bytes -= missing;
            let client = pending.client;
            *self.cause = pending.latest;
            self.advance(&mut pending, Kind::Return, |exchange| format!("{client} gets the response to {exchange}"));
            self.recorder.recorded.calls[pending.call].returned = Some(self.now);
        }
    }
}
