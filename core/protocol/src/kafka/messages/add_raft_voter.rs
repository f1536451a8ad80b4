//! The AddRaftVoter request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::id::TopicId;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Admits a broker's new data directory to the cluster, or makes a member a voter (KIP-853).
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AddRaftVoterRequest {
    /// The id of the cluster that the client expects, if any.
    pub cluster_id: Option<String>,
    /// How long the broker may take to complete the request, in milliseconds.
    pub timeout_ms: i32,
    /// The broker id.
    pub voter_id: i32,
    /// The id of the broker's data directory.
    pub voter_directory_id: TopicId,
    /// The broker's listeners.
    pub listeners: Vec<AddRaftVoterListener>,
}

impl Wire for AddRaftVoterRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.cluster_id);
        w.put(&self.timeout_ms);
        w.put(&self.voter_id);
        w.put(&self.voter_directory_id);
        w.put(&self.listeners);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            cluster_id: r.get()?,
            timeout_ms: r.get()?,
            voter_id: r.get()?,
            voter_directory_id: r.get()?,
            listeners: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A listener for traffic between brokers.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AddRaftVoterListener {
    /// The listener name.
    pub name: String,
    /// The host name.
    pub host: String,
    /// The port, as an unsigned 16-bit number.
    pub port: i16,
}

impl Wire for AddRaftVoterListener {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.put(&self.host);
        w.put(&self.port);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
            host: r.get()?,
            port: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`AddRaftVoterRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct AddRaftVoterResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
}

impl Wire for AddRaftVoterResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
