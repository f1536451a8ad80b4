//! The interface through which a lab's producer chooses the partition of a record.

use std::fmt;
use std::panic::RefUnwindSafe;

use tidelog_client::partition_of;
use tidelog_protocol::rng::Rng;

/// Chooses the partition of each record. Equal arguments must give equal answers.
pub trait Partitioner: Send + Sync {
    /// Returns a partition from 0 to `record.partitions - 1`.
    ///
    /// `rng` depends only on `record.seed` and `record.sequence`.
    fn partition(&self, record: &NewRecord<'_>, rng: &mut Rng) -> i32;
}

/// A record that needs a partition.
#[derive(Debug)]
#[non_exhaustive]
pub struct NewRecord<'a> {
    /// The name of its producer in the lab file.
    pub producer: &'a str,
    /// The name of its topic.
    pub topic: &'a str,
    /// The number of the topic's partitions.
    pub partitions: i32,
    /// Its key, such as `key-7`, if the producer has `keys`.
    pub key: Option<&'a [u8]>,
    /// The number of this producer's records that were due before it.
    pub sequence: u64,
    /// A seed for choices that several records share. It is the same for all records of a producer.
    pub seed: u64,
}

/// Hashes keys as Kafka's Java client does, and sends other records to the partitions in turn.
#[derive(Clone, Copy, Debug)]
pub struct DefaultPartitioner;

impl Partitioner for DefaultPartitioner {
    fn partition(&self, record: &NewRecord<'_>, _rng: &mut Rng) -> i32 {
        match record.key {
            Some(key) => partition_of(key, record.partitions),
            None => (record.sequence % record.partitions as u64) as i32,
        }
    }
}

/// A partitioner that a lab file can name.
#[derive(Clone, Copy)]
pub(crate) struct NamedPartitioner {
    pub(crate) name: &'static str,
    pub(crate) policy: &'static (dyn Partitioner + RefUnwindSafe),
}

impl NamedPartitioner {
    pub(super) const DEFAULT: Self = Self { name: "default", policy: &DefaultPartitioner };
}

impl fmt::Debug for NamedPartitioner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
