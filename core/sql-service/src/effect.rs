//! The effects that a service returns to its host.

use bytes::Bytes;
use tidelog_client as client;
use tidelog_connect::shared::SharedRequest;
use tidelog_protocol::time::Instant;
use tidelog_rest::service::Response;
use tidelog_schemas::client as registry;

/// Work for the host. Where a variant starts with the number of a request, it is that of its
/// [`Input::Request`](crate::Input::Request).
#[derive(Debug)]
pub enum Effect {
    /// Replaces the time of the next [`Input::Wake`](crate::Input::Wake).
    WakeAt(Instant),
    /// An operation on a connection to a broker. A new connection must use this
    /// [login](tidelog_rest::service::Caller::login).
    Net(u64, client::Effect),
    /// A request to the Connect worker of this server, and the id for its [`Input::Worker`](crate::Input::Worker).
    Worker(u64, SharedRequest),
    /// The host must return an [`Input::Http`](crate::Input::Http) in bounded time.
    Http {
        /// Identifies the request.
        id: u64,
        /// The request of the caller who needs the result, unless the server itself does.
        origin: Option<u64>,
        /// The request.
        request: HttpRequest,
    },
    /// The whole response to a request.
    Respond(u64, Response),
    /// Starts a response with status 200 and this content type.
    Begin(u64, &'static str),
    /// More of that response. Some clients need each buffer in a frame of its own. Return
    /// [`Input::Sent`](crate::Input::Sent) once the connection has taken them.
    Chunk(u64, Vec<Bytes>),
    /// Completes that response.
    End(u64),
    /// Return the next part of the request's body in an [`Input::Body`](crate::Input::Body).
    Read(u64),
    /// An entry for the audit log. It comes before the end of the request's response.
    Audit(u64, Audit),
    /// A line for the log.
    Note(String),
}

/// A request to another service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpRequest {
    /// The service.
    pub target: HttpTarget,
    /// The method.
    pub method: &'static str,
    /// The path with its query string.
    pub path: String,
    /// JSON, or nothing. It may hold passwords.
    pub body: String,
}

/// The services that statements use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HttpTarget {
    /// The schema registry.
    Registry,
    /// The REST API of a Connect worker.
    Connect,
    /// The REST API of Flink.
    Flink,
}

impl HttpRequest {
    pub(crate) fn new(target: HttpTarget, method: &'static str, path: String) -> Self {
        Self { target, method, path, body: String::new() }
    }

    pub(crate) fn registry(request: &registry::Request) -> Self {
        Self { body: request.body(), ..Self::new(HttpTarget::Registry, request.method(), request.path()) }
    }
}

/// An event that no broker sees. It holds no secret.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Audit {
    /// The caller lacks a right.
    Denied {
        /// Such as `Read`.
        operation: &'static str,
        /// The topic, or `None` for the cluster.
        topic: Option<String>,
    },
    /// A statement has changed the catalog or a connector, or has tried to.
    Change {
        /// Such as `stream/ORDERS/create`.
        command_id: String,
        /// The HTTP status of its result.
        status: u16,
    },
}

/// The values of a service's metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// Whether the last attempt to read the catalog has succeeded.
    pub is_ready: bool,
    /// The number of running push queries, including PRINT.
    pub push_queries: usize,
    /// The number of running pull queries.
    pub pull_queries: usize,
    /// The number of local copies of tables.
    pub table_copies: usize,
    /// The number of rows in the responses to queries.
    pub returned_rows: u64,
    /// The number of inserted rows that the brokers have acknowledged.
    pub inserted_rows: u64,
}
