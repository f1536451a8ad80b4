//! The configs of the topics that a query writes.

use serde::{Deserialize, Serialize};
use tidelog_client::ConfigEntry;

/// More than a batch and a record add to the key, the value and the headers.
const BATCH_OVERHEAD: usize = 200;
/// How far the clock of a broker may be from this one, and how long a record may take to reach it.
const CLOCK_MARGIN_MS: i64 = 60_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Limits {
    pub(super) record_bytes: usize,
    pub(super) tombstone_ms: i64,
    /// How far the timestamp of a record may be behind the clock, and ahead of it.
    pub(super) before_ms: i64,
    pub(super) after_ms: i64,
}

impl Limits {
    /// A config that is missing has Kafka's default.
    pub(super) fn new(entries: &[ConfigEntry]) -> Self {
        let get = |name: &str| entries.iter().find(|entry| entry.name == name)?.value.as_deref();
        let number = |name: &str| get(name)?.parse::<i64>().ok();
        let keeps_timestamps = get("message.timestamp.type") != Some("LogAppendTime");
        let distance = |name: &str| match number(name) {
            Some(limit) if keeps_timestamps => limit - CLOCK_MARGIN_MS.min(limit / 2),
            _ => i64::MAX,
        };
        let batch_bytes = number("max.message.bytes").and_then(|bytes| usize::try_from(bytes).ok());
        Self {
            record_bytes: batch_bytes.unwrap_or(1_048_588).saturating_sub(BATCH_OVERHEAD),
            tombstone_ms: number("delete.retention.ms").unwrap_or(86_400_000),
            before_ms: distance("message.timestamp.before.max.ms"),
            after_ms: distance("message.timestamp.after.max.ms"),
        }
    }

    /// Replaces a timestamp that is too old for the topic with the oldest that it accepts.
    pub(super) fn acceptable(&self, timestamp: i64, now: i64) -> i64 {
        timestamp.max(now.saturating_sub(self.before_ms))
    }
}
