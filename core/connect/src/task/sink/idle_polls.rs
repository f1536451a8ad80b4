//! Keeps a sink in its consumer group while a record waits for the schema registry.
//!
//! A consumer takes part in a rebalance only during a poll, and a poll may return a record. The task therefore polls
//! for one record now and then, and moves the position back to it.

use crate::client::{Assignment, Consumed, OffsetSpec, Operation};
use crate::time::{Duration, Instant};

/// The default interval of heartbeats, which is how late a member learns of a rebalance anyway.
const INTERVAL: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct IdlePolls {
    next_at: Option<Instant>,
}

impl IdlePolls {
    /// Returns the poll to make, if one is due. `is_needed` is whether records are held, and no poll is pending.
    pub(super) fn drive(&mut self, now: Instant, is_needed: bool) -> Option<Operation> {
        self.next_at = is_needed.then(|| self.next_at.unwrap_or(now + INTERVAL));
        self.next_at.take_if(|at| *at <= now)?;
        Some(Operation::Poll { max_records: 1, max_wait: Duration::ZERO })
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.next_at
    }
}

/// Returns the operation that makes the next poll return a record again.
pub(super) fn unread(Consumed { topic, partition, offset, .. }: Consumed) -> Operation {
    Operation::Seek { to: Assignment { topic, partition, from: OffsetSpec::Offset(offset) } }
}
