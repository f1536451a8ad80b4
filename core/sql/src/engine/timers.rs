//! Finds the stored keys that are due, in the order of their times.

use std::collections::BTreeSet;
use tidelog_protocol::work_limits::WorkLimit;

use super::cache::{Key, State, successor};
use super::store::StoreError;

/// Returns bytes that sort like the time.
pub(super) fn time_bytes(time: i64) -> [u8; 8] {
    (time ^ i64::MIN).to_be_bytes()
}

/// The earliest of the state's keys that consist of a prefix, a time and more bytes.
pub(super) struct Timers {
    prefix: [u8; 2],
    earliest: BTreeSet<Key>,
    /// The keys from this one on are only in the state. Without it, all are in `earliest`.
    horizon: Option<Key>,
}

impl Timers {
    pub(super) fn new(prefix: [u8; 2]) -> Self {
        Self { prefix, earliest: BTreeSet::new(), horizon: Some(Key::from(&prefix[..])) }
    }

    /// Replaces the content of `key` with the start of a key for a time.
    pub(super) fn start_key(&self, time: i64, key: &mut Vec<u8>) {
        key.clear();
        key.extend(self.prefix);
        key.extend(time_bytes(time));
    }

    /// Returns the time of a key, and what follows it.
    pub(super) fn split(key: &[u8]) -> (i64, &[u8]) {
        let (time, rest) = key[2..].split_first_chunk().unwrap_or((&[0; 8], &[]));
        (i64::from_be_bytes(*time) ^ i64::MIN, rest)
    }

    /// Notes a key that has been added to the state.
    pub(super) fn added(&mut self, key: &[u8], state: &State<'_>) {
        if self.horizon.as_ref().is_none_or(|horizon| *key < **horizon) {
            self.earliest.insert(Key::from(key));
            if state.cache.limits.is_exceeded(WorkLimit::QueryTimers, self.earliest.len().div_ceil(2)) {
                self.horizon = self.earliest.pop_last();
            }
        }
    }

    /// Returns the earliest key if its time is at most `limit`. The caller must delete it from the state.
    pub(super) fn next_due(&mut self, limit: i64, state: &mut State<'_>) -> Result<Option<Key>, StoreError> {
        if self.earliest.is_empty()
            && let Some(horizon) = self.horizon.take()
        {
            let count = state.cache.limits.get(WorkLimit::QueryTimers);
            let batch = state.scan(&horizon, &[self.prefix[0], self.prefix[1] + 1], count)?;
            self.horizon = batch.get(count - 1).map(|(last, _)| successor(last).into());
            self.earliest.extend(batch.into_iter().map(|(key, _)| key));
        }
        let is_due = self.earliest.first().is_some_and(|key| Self::split(key).0 <= limit);
        Ok(if is_due { self.earliest.pop_first() } else { None })
    }
}
