//! Notices what compaction may have removed from the topic of a table before a feed has read it.
//!
//! A tombstone stays for `delete.retention.ms`. So the feed may have missed one only if it passes over offsets that may
//! have been written earlier than that, and after the rows that it has read.

use tidelog_client::link::Link;
use tidelog_client::{CallId, ConfigEntry, ErrorCode, Failure, Operation, Outcome};
use tidelog_protocol::time::Duration;

use super::api::{FeedError, Target, is_permanent};
use super::cursor::{Currency, Cursor};
use crate::round::CallResult;

/// A shorter delay looks the same as the wait for a poll.
const BEHIND_MIN_MS: i64 = 2_000;

/// The configs of a compacted topic.
#[derive(Clone, Copy, Debug)]
struct Policy {
    tombstone_ms: i64,
    lag_ms: i64,
}

impl Policy {
    fn new(entries: &[ConfigEntry]) -> Option<Self> {
        let get = |name: &str| entries.iter().find(|entry| entry.name == name)?.value.as_deref();
        if !get("cleanup.policy")?.contains("compact") {
            return None;
        }
        let tombstone_ms = get("delete.retention.ms")?.parse().ok()?;
        Some(Self { tombstone_ms, lag_ms: get("min.compaction.lag.ms")?.parse().ok()? })
    }

    /// Returns for how long a tombstone stays after it was written. Its retention starts with its first compaction.
    fn safe_ms(self) -> i64 {
        self.tombstone_ms.saturating_add(self.lag_ms).max(BEHIND_MIN_MS)
    }
}

#[derive(Debug)]
struct Table {
    input: usize,
    topic: String,
    /// The request for the configs.
    call: Option<CallId>,
    /// `None` if the topic is not compacted, or its configs cannot be read.
    policy: Option<Policy>,
}

#[derive(Debug, Default)]
pub(super) struct Compaction {
    tables: Vec<Table>,
    /// The time up to which an earlier feed has read the tables, or else the time at which this one has started.
    pub(super) read_until: Option<i64>,
}

impl Compaction {
    pub(super) fn add(&mut self, input: usize, topic: &str, link: &mut Link) {
        let call = Some(link.call(Operation::DescribeTopicConfigs { name: topic.to_owned() }));
        self.tables.push(Table { input, topic: topic.to_owned(), call, policy: None });
    }

    pub(super) fn has_configs(&self) -> bool {
        self.tables.iter().all(|table| table.call.is_none())
    }

    pub(super) fn on_completed(&mut self, call: CallId, result: &CallResult, link: &mut Link) {
        let Some(table) = self.tables.iter_mut().find(|table| table.call == Some(call)) else { return };
        table.call = None;
        match result {
            Ok(Outcome::TopicConfigs { entries, .. }) => table.policy = Policy::new(entries),
            // The feed explains a missing topic, and may lack the right to read configs.
            Ok(_) | Err(Failure::Definite { error: ErrorCode::UnknownTopicOrPartition, .. }) => {}
            Err(failure) if is_permanent(failure) => {}
            Err(_) => table.call = Some(link.call(Operation::DescribeTopicConfigs { name: table.topic.clone() })),
        }
    }

    fn policy(&self, input: usize) -> Option<Policy> {
        self.tables.iter().find(|table| table.input == input)?.policy
    }

    /// Checks the offsets without records that a cursor passes over to reach `offset`, and notes the record there.
    pub(super) fn pass(
        &self,
        now: i64,
        cursor: &mut Cursor,
        (offset, timestamp): (i64, Option<i64>),
        target: &mut dyn Target,
    ) -> Result<(), FeedError> {
        let Currency { reached, timestamp: last, .. } = cursor.currency;
        cursor.currency.timestamp = timestamp.unwrap_or(last);
        if offset <= cursor.next {
            return Ok(());
        }
        let Some(policy) = self.policy(cursor.input) else { return Ok(()) };
        let read_until = reached.map(|(_, time)| time).or(self.read_until).unwrap_or(now);
        if now.saturating_sub(read_until.max(last)) > policy.safe_ms() {
            return Err(FeedError::MissedDeletes { topic: cursor.key.0.clone(), partition: cursor.partition() });
        }
        // Only a backlog can be compacted. A single offset after a record is usually the marker of its transaction.
        if reached.is_none() && (cursor.next == 0 || offset - cursor.next > 1) {
            target.note_compaction(cursor.input, now.saturating_sub(policy.lag_ms));
        }
        Ok(())
    }

    /// Returns how often the ends must be looked up, so that a feed which waits at its end does not seem to be behind.
    pub(super) fn lookup_interval(&self) -> Option<Duration> {
        let least = self.tables.iter().filter_map(|table| table.policy).map(Policy::safe_ms).min()?;
        Some(Duration::from_millis((least / 4).min(i32::MAX.into()).cast_unsigned()))
    }

    /// Returns the time up to which a target has processed all compacted tables, and for how long that time keeps it
    /// from missing deletes. `position` returns the offset that the target has reached.
    pub(super) fn processed_until(&self, cursors: &[Cursor], position: &dyn Fn(&Cursor) -> i64) -> Option<(i64, i64)> {
        let mut least: Option<(i64, i64)> = None;
        for cursor in cursors {
            let Some(policy) = self.policy(cursor.input) else { continue };
            let time = match cursor.currency.reached {
                Some((offset, time)) if offset <= position(cursor) => time,
                _ => self.read_until?,
            };
            let (until, safe_ms) = least.unwrap_or((i64::MAX, i64::MAX));
            least = Some((until.min(time), safe_ms.min(policy.safe_ms())));
        }
        least
    }
}
