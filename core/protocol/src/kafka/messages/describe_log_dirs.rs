//! The DescribeLogDirs request and response, and their nested types.
//!
//! Generated from `schema.txt` by `cargo run -p tidelog-core --example generate_codec`. Do not edit.

use crate::kafka::wire::{Flaw, Reader, Wire, Writer};

/// Reads the size of partitions on a broker's disk.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeLogDirsRequest {
    /// The requested partitions by topic, or null for all.
    pub topics: Option<Vec<DescribableLogDirTopic>>,
}

impl Wire for DescribeLogDirsRequest {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topics);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topics: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The requested partitions of one topic.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribableLogDirTopic {
    /// The topic name.
    pub topic: String,
    /// The partition indexes.
    pub partitions: Vec<i32>,
}

impl Wire for DescribableLogDirTopic {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topic);
        w.put(&self.partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            topic: r.get()?,
            partitions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// The response to [`DescribeLogDirsRequest`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeLogDirsResponse {
    /// How long the client is throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success. From version 3.
    pub error_code: i16,
    /// The directories.
    pub results: Vec<DescribeLogDirsResult>,
}

impl Wire for DescribeLogDirsResponse {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.throttle_time_ms);
        if v >= 3 {
            w.put(&self.error_code);
        }
        w.put(&self.results);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            throttle_time_ms: r.get()?,
            error_code: r.get_if(v >= 3, 0)?,
            results: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A data directory.
#[derive(Clone, Debug, PartialEq)]
pub struct DescribeLogDirsResult {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The path of the directory.
    pub log_dir: String,
    /// The topics in the directory.
    pub topics: Vec<DescribeLogDirsTopic>,
    /// The size of the volume in bytes, or -1 if it is unknown. From version 4.
    pub total_bytes: i64,
    /// The free space on the volume in bytes, or -1 if it is unknown. From version 4.
    pub usable_bytes: i64,
    /// Whether the directory is closed to new partitions (KIP-1066). From version 5.
    pub is_cordoned: bool,
}

impl Default for DescribeLogDirsResult {
    fn default() -> Self {
        Self {
            error_code: 0,
            log_dir: String::new(),
            topics: Vec::new(),
            total_bytes: -1,
            usable_bytes: -1,
            is_cordoned: false,
        }
    }
}

impl Wire for DescribeLogDirsResult {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.error_code);
        w.put(&self.log_dir);
        w.put(&self.topics);
        if v >= 4 {
            w.put(&self.total_bytes);
        }
        if v >= 4 {
            w.put(&self.usable_bytes);
        }
        if v >= 5 {
            w.put(&self.is_cordoned);
        }
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let this = Self {
            error_code: r.get()?,
            log_dir: r.get()?,
            topics: r.get()?,
            total_bytes: r.get_if(v >= 4, -1)?,
            usable_bytes: r.get_if(v >= 4, -1)?,
            is_cordoned: r.get_if(v >= 5, false)?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A topic in a data directory.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeLogDirsTopic {
    /// The topic name.
    pub name: String,
    /// The partitions.
    pub partitions: Vec<DescribeLogDirsPartition>,
}

impl Wire for DescribeLogDirsTopic {
    fn write(&self, w: &mut Writer) {
        w.put(&self.name);
        w.put(&self.partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let this = Self {
            name: r.get()?,
            partitions: r.get()?,
        };
        r.no_tags()?;
        Ok(this)
    }
}

/// A partition in a data directory.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct DescribeLogDirsPartition {
    /// The partition index.
    pub partition_index: i32,
    /// The size of the partition's records, in bytes.
    pub partition_size: i64,
    /// The number of offsets by which this replica trails the high watermark.
    pub offset_lag: i64,
    /// Whether this replica will replace another on the same broker.
    pub is_future_key: bool,
    /// The offset up to which the log is compacted. This is a tidelog extension, which other clients skip. From version 2.
    pub compacted_to: i64,
    /// The size of the records below `compacted_to`. This is a tidelog extension. From version 2.
    pub compacted_bytes: i64,
}

impl Wire for DescribeLogDirsPartition {
    fn write(&self, w: &mut Writer) {
        let v = w.version();
        w.put(&self.partition_index);
        w.put(&self.partition_size);
        w.put(&self.offset_lag);
        w.put(&self.is_future_key);
        w.tags(|tags| {
            if v >= 2 && self.compacted_to != 0 {
                tags.put(10000, &self.compacted_to);
            }
            if v >= 2 && self.compacted_bytes != 0 {
                tags.put(10001, &self.compacted_bytes);
            }
        });
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let v = r.version();
        let mut this = Self {
            partition_index: r.get()?,
            partition_size: r.get()?,
            offset_lag: r.get()?,
            is_future_key: r.get()?,
            compacted_to: 0,
            compacted_bytes: 0,
        };
        r.tags(|tag, r| {
            match tag {
                10000 if v >= 2 => this.compacted_to = r.get()?,
                10001 if v >= 2 => this.compacted_bytes = r.get()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(this)
    }
}
