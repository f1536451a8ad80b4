//! The RemoveRaftVoter request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::id::TopicId;
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Takes a member's vote in the controller quorum away (KIP-853).
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct RemoveRaftVoterRequest {
    /// The id of the cluster that the client expects, if any.
    pub cluster_id: Option<String>,
    /// The node id.
    pub voter_id: i32,
    /// The id of the node's data directory.
    pub voter_directory_id: TopicId,
}

impl Wire for RemoveRaftVoterRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.cluster_id);
        w.put(&self.voter_id);
        w.put(&self.voter_directory_id);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            cluster_id: r.get()?,
            voter_id: r.get()?,
            voter_directory_id: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`RemoveRaftVoterRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct RemoveRaftVoterResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
}

impl Wire for RemoveRaftVoterResponse {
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
