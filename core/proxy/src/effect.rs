//! The effects that a proxy returns to its host.

use tidelog_client as client;
use tidelog_protocol::time::Instant;
use tidelog_rest::service::Response;
use tidelog_schemas::client as registry;

/// Work for the host.
#[derive(Debug)]
pub enum Effect {
    /// Replaces the time of the next [`Input::Wake`](crate::Input::Wake).
    WakeAt(Instant),
    /// An operation on a connection to a broker. A new connection must use this
    /// [login](tidelog_rest::service::Caller::login).
    Net(u64, client::Effect),
    /// A request to the schema registry. The host must return an [`Input::Registry`](crate::Input::Registry) in bounded
    /// time.
    Registry {
        /// Identifies the request.
        id: u64,
        /// The [login](tidelog_rest::service::Caller::login) of the caller who needs the result.
        login: u64,
        /// The request.
        request: registry::Request,
    },
    /// The response to a request.
    Respond(u64, Response),
    /// A line for the log.
    Note(String),
}

/// The values of a proxy's metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// The number of consumer instances.
    pub instances: usize,
    /// The number of consumer instances that were deleted because they were idle.
    pub expired_instances: u64,
    /// The memory of the produce requests that wait for their results.
    pub buffered_bytes: usize,
    /// The number of records that the brokers have acknowledged.
    pub produced_records: u64,
    /// The number of records of produce requests that have failed.
    pub failed_records: u64,
    /// The number of records in responses to fetches.
    pub fetched_records: u64,
    /// The number of those responses that could not be sent.
    pub rewinds: u64,
}
