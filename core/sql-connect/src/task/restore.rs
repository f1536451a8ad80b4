//! Brings a local store up to date with the changelog.
//!
//! The runtime has fenced the previous task before, so the high watermark covers every step that will ever commit.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_client::link::Link;
use tidelog_protocol::id::TopicId;
use tidelog_protocol::mutants::Mutant;
use tidelog_protocol::time::Now;
use tidelog_protocol::work_limits::WorkLimit;
use tidelog_sql::engine::{self, Fetch, Record, StoreError};

use super::local::{Checkpoint, LocalStore};
use crate::feed::{Feed, FeedError, FeedInput, Start, Target};

const RECORD_OVERHEAD: usize = 100;

pub(super) enum Restored {
    NotYet,
    Done(Checkpoint),
    /// The store cannot be brought up to date, for this reason.
    Unusable(String),
}

#[derive(Default)]
struct Batch {
    changes: BTreeMap<Bytes, Option<Bytes>>,
    bytes: usize,
    next: i64,
    is_paused: bool,
}

impl Target for Batch {
    fn wants(&self, _: usize, _: u32) -> bool {
        !self.is_paused
    }

    fn push(&mut self, _: usize, Record { key, value, .. }: Record) {
        self.bytes += RECORD_OVERHEAD + [&key, &value].into_iter().flatten().map(Bytes::len).sum::<usize>();
        self.changes.extend(key.map(|key| (key, value)));
    }

    fn report(&mut self, _: usize, partition: u32, offset: i64, _: Fetch, _: engine::Now) {
        if partition == 0 {
            self.next = offset;
        }
    }
}

pub(super) struct Restore {
    pub(super) feed: Feed,
    /// Whether the store was empty, so that deleting it cannot help.
    pub(super) is_from_start: bool,
    checkpoint: Checkpoint,
    tombstone_ms: i64,
    started_at: i64,
    batch: Batch,
}

impl Restore {
    /// Continues at the store's checkpoint, or else deletes the store. Also returns why it has deleted one with contents.
    pub(super) fn new(
        now: Now,
        link: Link,
        cluster_id: Bytes,
        (topic, id): (String, TopicId),
        tombstone_ms: i64,
        store: &mut dyn LocalStore,
    ) -> Result<(Self, Option<String>), StoreError> {
        let (found, reason) = match Checkpoint::read(store) {
            Err(error) => (None, Some(error.to_string())),
            Ok(Some(it)) if it.cluster_id.is_empty() => (None, Some("the local state names no cluster".to_owned())),
            Ok(Some(it)) if it.cluster_id != cluster_id => {
                (None, Some("the local state is of another cluster".to_owned()))
            }
            Ok(Some(it)) if it.changelog != id => (None, Some("the local state is of another changelog".to_owned())),
            Ok(Some(it)) if is_too_old(it.time, now, tombstone_ms) => (None, Some(TOO_OLD.to_owned())),
            Ok(found) => (found, None),
        };
        if found.is_none() {
            store.clear()?;
        }
        let start = found.as_ref().map_or(Start::Earliest, |checkpoint| Start::Offsets(vec![checkpoint.offset]));
        let restore = Self {
            feed: Feed::new(link, vec![FeedInput { topic, id, start }]).bounded_at_high_watermarks(),
            is_from_start: found.is_none(),
            checkpoint: found.unwrap_or(Checkpoint { cluster_id, changelog: id, offset: 0, time: now.wall.0 }),
            tombstone_ms,
            started_at: now.wall.0,
            batch: Batch::default(),
        };
        Ok((restore, reason))
    }

    /// Reads on, unless `is_paused`.
    pub(super) fn drive(
        &mut self,
        now: Now,
        store: &mut dyn LocalStore,
        is_paused: bool,
    ) -> Result<Result<Restored, FeedError>, StoreError> {
        self.batch.is_paused = is_paused;
        match self.feed.drive(now, &mut self.batch) {
            Ok(_) => {}
            Err(error)
                if !self.is_from_start
                    && (error.has_diverged() || matches!(error, FeedError::Gap(_) | FeedError::Truncated { .. })) =>
            {
                return Ok(Ok(Restored::Unusable(error.to_string())));
            }
            Err(error) => return Ok(Err(error)),
        }
        let stops_early = self.feed.link.client.config().mutants.planted(Mutant::SqlRestoreStopsEarly);
        let is_done = self.feed.is_finished() || (stops_early && self.feed.is_positioned());
        if is_done && is_too_old(self.checkpoint.time, now, self.tombstone_ms) {
            return Ok(Ok(Restored::Unusable(TOO_OLD.to_owned())));
        }
        if is_done {
            self.checkpoint.time = self.started_at;
        }
        let limits = &self.feed.link.client.config().limits;
        if limits.is_reached(WorkLimit::RestoredBytes, self.batch.bytes) || (is_done && self.batch.bytes > 0) {
            self.checkpoint.offset = self.batch.next;
            self.batch.bytes = 0;
            let changes = std::mem::take(&mut self.batch.changes).into_iter().chain([self.checkpoint.change()]);
            store.write(&changes.collect::<Vec<_>>())?;
        }
        Ok(Ok(if is_done { Restored::Done(self.checkpoint.clone()) } else { Restored::NotYet }))
    }
}

const TOO_OLD: &str = "the local state is older than half of the changelog's delete.retention.ms";

/// Returns whether compaction may have removed a tombstone that was written after `time`.
fn is_too_old(time: i64, now: Now, tombstone_ms: i64) -> bool {
    time.abs_diff(now.wall.0) > tombstone_ms.unsigned_abs() / 2
}
