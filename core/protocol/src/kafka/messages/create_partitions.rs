//! CreatePartitions: the request, the answer, and what they hold.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`: change that, not this.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Topics that are to have more partitions.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct CreatePartitionsRequest {
    /// The topics.
    pub topics: Vec<CreatePartitionsTopic>,
    /// How long to wait for them, in milliseconds.
    pub timeout_ms: i32,
    /// Whether that is only to be judged.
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

/// A topic that is to have more partitions.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct CreatePartitionsTopic {
    /// The topic.
    pub name: String,
    /// How many partitions it is to have in all.
    pub count: i32,
    /// Where the new ones go; null leaves it to the brokers.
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

/// Where one new partition goes.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct CreatePartitionsAssignment {
    /// The brokers that hold it, the preferred leader first.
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

/// Which topics have them.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct CreatePartitionsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// One for each topic.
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

/// What came of one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct CreatePartitionsTopicResult {
    /// The topic.
    pub name: String,
    /// What went wrong, or 0.
    pub error_code: i16,
    /// The error in words.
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
