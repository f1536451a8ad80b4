//! The state machine of a partition: its entries, and what it remembers of producers.

pub(crate) mod compaction;
pub(crate) mod entry;
pub mod producers;
pub(crate) mod retention;
pub(crate) mod state_machine;

use crate::coordinator::Coordinator;
use compaction::Goal;
use producers::Producers;

/// What a partition keeps beside its records.
#[derive(Debug)]
pub(crate) struct Partition {
    /// The last batches of each producer.
    pub(crate) producers: Producers,
    /// Of a partition of the brokers' own topics.
    pub(crate) coordinator: Option<Coordinator>,
    /// How far its log is to be compacted.
    pub(crate) goal: Goal,
}

impl From<Producers> for Partition {
    /// A partition of clients' records.
    fn from(producers: Producers) -> Self {
        Self { producers, coordinator: None, goal: Goal::default() }
    }
}
