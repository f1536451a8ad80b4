//! The lag of a subscriber: the acknowledged records that it has yet to process.

use std::collections::{BTreeMap, BTreeSet};

use super::Entry;

/// The timeline mentions no lower lag.
const REPORTED_MIN: u64 = 10;

#[derive(Debug, Default)]
pub(crate) struct Lag {
    /// The partition index, the producer and the number of each record.
    waiting: BTreeSet<(i32, usize, u64)>,
    /// The time of each change, with the new lag.
    pub(crate) changes: Vec<(u64, u64)>,
    reported: u64,
}

impl Lag {
    pub(crate) fn current(&self) -> u64 {
        self.waiting.len() as u64
    }

    pub(super) fn add(&mut self, id: u64, entry: &Entry, now: u64) {
        self.waiting.insert((entry.partition.1, entry.producer, id));
        self.changes.push((now, self.current()));
    }

    /// Removes a processed record. A subscriber that reads in order has skipped the producer's earlier ones.
    pub(super) fn remove(&mut self, id: u64, entry: &Entry, is_in_order: bool, now: u64) {
        let key = |id| (entry.partition.1, entry.producer, id);
        let first = if is_in_order { 0 } else { id };
        while let Some(passed) = self.waiting.range(key(first)..=key(id)).next().copied() {
            self.waiting.remove(&passed);
        }
        self.changes.push((now, self.current()));
    }

    /// Describes the change since the last report, if the lag has doubled or has fallen to a quarter.
    pub(super) fn report(&mut self) -> Option<String> {
        let lag = self.current();
        let change = if lag >= REPORTED_MIN.max(2 * self.reported) {
            "rises"
        } else if self.reported >= REPORTED_MIN && lag <= self.reported / 4 {
            "falls"
        } else {
            return None;
        };
        self.reported = lag;
        let mut counts: BTreeMap<i32, u64> = BTreeMap::new();
        self.waiting.iter().for_each(|(partition, ..)| *counts.entry(*partition).or_default() += 1);
        let worst = counts.into_iter().max_by_key(|(_, count)| *count);
        let share = worst.map(|(partition, count)| format!(", with {count} in partition {partition}"));
        Some(format!("{change} to {lag}{}", share.unwrap_or_default()))
    }
}
