//! The CreatePartitions request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Adds partitions to topics.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct CreatePartitionsRequest {
    /// The topics.
    pub topics: Vec<CreatePartitionsTopic>,
    /// How long the broker may take to complete the request, in milliseconds.
    pub timeout_ms: i32,
    /// Whether to validate the request without applying it.
    pub validate_only: bool,
}

impl Wire for CreatePartitionsRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topics);
        w.put(&self.timeout_ms);
        w.put(&self.validate_only);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topics: r.get()?,
            timeout_ms: r.get()?,
            validate_only: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A topic to add partitions to.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct CreatePartitionsTopic {
    /// The topic name.
    pub name: String,
    /// The new total number of partitions.
    pub count: i32,
    /// The replica assignments for the new partitions, or null to let the controller choose.
    pub assignments: Option<Vec<CreatePartitionsAssignment>>,
}

impl Wire for CreatePartitionsTopic {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.put(&self.count);
        w.put(&self.assignments);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
            count: r.get()?,
            assignments: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The replica assignment for one new partition.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct CreatePartitionsAssignment {
    /// The brokers to place the replicas on, with the preferred leader first.
    pub broker_ids: Vec<i32>,
}

impl Wire for CreatePartitionsAssignment {
    fn write(&self, w: &mut Writer) {
        w.put(&self.broker_ids);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            broker_ids: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`CreatePartitionsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct CreatePartitionsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The results, by topic.
    pub results: Vec<CreatePartitionsTopicResult>,
}

impl Wire for CreatePartitionsResponse {
    fn write(&self, w: &mut Writer) {
        w.put(&self.throttle_time_ms);
        w.put(&self.results);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            throttle_time_ms: r.get()?,
            results: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The result for one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct CreatePartitionsTopicResult {
    /// The topic name.
    pub name: String,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, if any.
    pub error_message: Option<String>,
}

impl Wire for CreatePartitionsTopicResult {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.put(&self.error_code);
        w.put(&self.error_message);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
            error_code: r.get()?,
            error_message: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}
