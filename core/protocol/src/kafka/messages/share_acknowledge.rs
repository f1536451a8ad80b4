//! The ShareAcknowledge request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::id::TopicId;
use crate::kafka::messages::{LeaderIdAndEpoch, NodeEndpoint, ShareFetchTopic};
use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Acknowledges records that a member of a share group holds (KIP-932).
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ShareAcknowledgeRequest {
    /// The group id.
    pub group_id: Option<String>,
    /// The member id.
    pub member_id: Option<String>,
    /// The share session epoch: 0 to open a session, -1 to close it, or else one more than before.
    pub share_session_epoch: i32,
    /// Whether the acknowledgements renew any locks (KIP-1222). From version 2.
    pub is_renew_ack: bool,
    /// The acknowledgements, by topic.
    pub topics: Vec<ShareFetchTopic>,
}

impl Wire for ShareAcknowledgeRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.group_id);
        w.put(&self.member_id);
        w.put(&self.share_session_epoch);
        if v >= 2 {
            w.put(&self.is_renew_ack);
        }
        w.put(&self.topics);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            group_id: r.get()?,
            member_id: r.get()?,
            share_session_epoch: r.get()?,
            is_renew_ack: r.get_if(v >= 2, false)?,
            topics: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`ShareAcknowledgeRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ShareAcknowledgeResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// How long acquired records stay locked, in milliseconds. From version 2.
    pub acquisition_lock_timeout_ms: i32,
    /// The results, by topic.
    pub responses: Vec<ShareAcknowledgeTopicResponse>,
    /// The addresses of the leaders named in the results.
    pub node_endpoints: Vec<NodeEndpoint>,
}

impl Wire for ShareAcknowledgeResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.put(&self.error_message);
        if v >= 2 {
            w.put(&self.acquisition_lock_timeout_ms);
        }
        w.put(&self.responses);
        w.put(&self.node_endpoints);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            acquisition_lock_timeout_ms: r.get_if(v >= 2, 0)?,
            responses: r.get()?,
            node_endpoints: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ShareAcknowledgeTopicResponse {
    /// The topic id.
    pub topic_id: TopicId,
    /// The results, by partition.
    pub partitions: Vec<ShareAcknowledgePartitionResponse>,
}

impl Wire for ShareAcknowledgeTopicResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topic_id);
        w.put(&self.partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topic_id: r.get()?,
            partitions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ShareAcknowledgePartitionResponse {
    /// The partition index.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The current leader, if the request went to another broker.
    pub current_leader: LeaderIdAndEpoch,
}

impl Wire for ShareAcknowledgePartitionResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.partition_index);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.current_leader);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            partition_index: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            current_leader: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
