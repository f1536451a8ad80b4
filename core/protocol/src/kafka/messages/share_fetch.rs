//! The ShareFetch request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::id::TopicId;
use crate::kafka::messages::{LeaderIdAndEpoch, NodeEndpoint};
use crate::kafka::wire::{Flaw, Reader, Records, Wire, Writer};

/// Acknowledges records, and acquires more for a member of a share group (KIP-932).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ShareFetchRequest {
    /// The group id.
    pub group_id: Option<String>,
    /// The member id.
    pub member_id: Option<String>,
    /// The share session epoch: 0 to open a session, -1 to close it, or else one more than before.
    pub share_session_epoch: i32,
    /// How long the broker may wait for records, in milliseconds.
    pub max_wait_ms: i32,
    /// The number of bytes for which the broker waits.
    pub min_bytes: i32,
    /// The maximum number of bytes to return.
    pub max_bytes: i32,
    /// The maximum number of records to acquire.
    pub max_records: i32,
    /// The preferred number of records in each range of acquired records.
    pub batch_size: i32,
    /// 0 to acquire whole batches even beyond `max_records`, or 1 for a strict limit (KIP-1206). From version 2.
    pub share_acquire_mode: i8,
    /// Whether the acknowledgements renew any locks (KIP-1222). From version 2.
    pub is_renew_ack: bool,
    /// The partitions that join the session or have acknowledgements, by topic.
    pub topics: Vec<ShareFetchTopic>,
    /// The partitions that leave the session, by topic.
    pub forgotten_topics_data: Vec<ShareForgottenTopic>,
}

impl Default for ShareFetchRequest {
    fn default() -> Self {
        Self {
            group_id: None,
            member_id: None,
            share_session_epoch: 0,
            max_wait_ms: 0,
            min_bytes: 0,
            max_bytes: i32::MAX,
            max_records: 0,
            batch_size: 0,
            share_acquire_mode: 0,
            is_renew_ack: false,
            topics: Vec::new(),
            forgotten_topics_data: Vec::new(),
        }
    }
}

impl Wire for ShareFetchRequest {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.group_id);
        w.put(&self.member_id);
        w.put(&self.share_session_epoch);
        w.put(&self.max_wait_ms);
        w.put(&self.min_bytes);
        w.put(&self.max_bytes);
        w.put(&self.max_records);
        w.put(&self.batch_size);
        if v >= 2 {
            w.put(&self.share_acquire_mode);
        }
        if v >= 2 {
            w.put(&self.is_renew_ack);
        }
        w.put(&self.topics);
        w.put(&self.forgotten_topics_data);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            group_id: r.get()?,
            member_id: r.get()?,
            share_session_epoch: r.get()?,
            max_wait_ms: r.get()?,
            min_bytes: r.get()?,
            max_bytes: r.get()?,
            max_records: r.get()?,
            batch_size: r.get()?,
            share_acquire_mode: r.get_if(v >= 2, 0)?,
            is_renew_ack: r.get_if(v >= 2, false)?,
            topics: r.get()?,
            forgotten_topics_data: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The partitions of one topic, in ShareFetch and ShareAcknowledge requests.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ShareFetchTopic {
    /// The topic id.
    pub topic_id: TopicId,
    /// The partitions.
    pub partitions: Vec<ShareFetchPartition>,
}

impl Wire for ShareFetchTopic {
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

/// One partition and its acknowledgements.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ShareFetchPartition {
    /// The partition index.
    pub partition_index: i32,
    /// The acknowledgements, in offset order.
    pub acknowledgement_batches: Vec<AcknowledgementBatch>,
}

impl Wire for ShareFetchPartition {
    fn write(&self, w: &mut Writer) {
        w.put(&self.partition_index);
        w.put(&self.acknowledgement_batches);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            partition_index: r.get()?,
            acknowledgement_batches: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The acknowledgements of a range of offsets.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct AcknowledgementBatch {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset, inclusive.
    pub last_offset: i64,
    /// One type for the range, or one for each offset: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
    pub acknowledge_types: Vec<i8>,
}

impl Wire for AcknowledgementBatch {
    fn write(&self, w: &mut Writer) {
        w.put(&self.first_offset);
        w.put(&self.last_offset);
        w.put(&self.acknowledge_types);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            first_offset: r.get()?,
            last_offset: r.get()?,
            acknowledge_types: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The partitions of one topic that leave a share session.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ShareForgottenTopic {
    /// The topic id.
    pub topic_id: TopicId,
    /// The partition indexes.
    pub partitions: Vec<i32>,
}

impl Wire for ShareForgottenTopic {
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

/// The response to [`ShareFetchRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ShareFetchResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// How long acquired records stay locked, in milliseconds.
    pub acquisition_lock_timeout_ms: i32,
    /// The results, by topic.
    pub responses: Vec<ShareFetchTopicResponse>,
    /// The addresses of the leaders named in the results.
    pub node_endpoints: Vec<NodeEndpoint>,
    /// Whether a partition has available records that are still being read from the object store. Kafka has no such field.
    pub is_loading: bool,
}

impl Wire for ShareFetchResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.acquisition_lock_timeout_ms);
        w.put(&self.responses);
        w.put(&self.node_endpoints);
        w.tags(|tags| {
            if self.is_loading {
                tags.put(10000, &self.is_loading);
            }
        });
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let mut this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            acquisition_lock_timeout_ms: r.get()?,
            responses: r.get()?,
            node_endpoints: r.get()?,
            is_loading: false,
        };
        r.tags(|tag, r| {
            match tag {
                10000 => this.is_loading = r.get()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(this)
    }
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct ShareFetchTopicResponse {
    /// The topic id.
    pub topic_id: TopicId,
    /// The results, by partition.
    pub partitions: Vec<ShareFetchPartitionResponse>,
}

impl Wire for ShareFetchTopicResponse {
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
pub struct ShareFetchPartitionResponse {
    /// The partition index.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
    /// The error code of the acknowledgements, or 0 on success.
    pub acknowledge_error_code: i16,
    /// The error message of the acknowledgements, if any.
    pub acknowledge_error_message: Option<String>,
    /// The current leader, if the request went to another broker.
    pub current_leader: LeaderIdAndEpoch,
    /// Record batches, which can also hold records that were not acquired.
    pub records: Records,
    /// The ranges of offsets that the member now holds.
    pub acquired_records: Vec<AcquiredRecords>,
}

impl Wire for ShareFetchPartitionResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.partition_index);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.put(&self.acknowledge_error_code);
        w.put(&self.acknowledge_error_message);
        w.put(&self.current_leader);
        w.put(&self.records);
        w.put(&self.acquired_records);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            partition_index: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
            acknowledge_error_code: r.get()?,
            acknowledge_error_message: r.get()?,
            current_leader: r.get()?,
            records: r.get()?,
            acquired_records: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A range of acquired offsets.
#[derive(Clone, Debug, PartialEq, Default)]
#[non_exhaustive]
pub struct AcquiredRecords {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset, inclusive.
    pub last_offset: i64,
    /// How often these records have been delivered, including this time.
    pub delivery_count: i16,
}

impl Wire for AcquiredRecords {
    fn write(&self, w: &mut Writer) {
        w.put(&self.first_offset);
        w.put(&self.last_offset);
        w.put(&self.delivery_count);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            first_offset: r.get()?,
            last_offset: r.get()?,
            delivery_count: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
