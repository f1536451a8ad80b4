//! Follows the steps from the runtime's outbox to their commit, and decides when they go to the local store.

use std::collections::VecDeque;

use tidelog_protocol::time::{Duration, Instant};
use tidelog_protocol::work_limits::{WorkLimit, WorkLimits};
use tidelog_spi::TopicPartition;
use tidelog_sql::engine::{Engine, Progress, Store, StoreError};

use super::local::{Checkpoint, Checkpointed};

const FLUSH_INTERVAL: Duration = Duration::from_secs(10);

/// A step that has been passed to the runtime.
struct Sent {
    /// The number of its last record, which is the source offset. That of its last changelog record is one less.
    last: u64,
    /// The offset after that changelog record.
    changelog_end: Option<i64>,
    ended_at: i64,
    progress: Progress,
}

pub(super) struct Commits {
    sent: VecDeque<Sent>,
    /// The last committed step.
    step: u64,
    /// A checkpoint that is true once that step is in the store.
    checkpoint: Checkpoint,
    /// Its progress, until that is taken.
    pub(super) progress: Option<Progress>,
    /// Set while a committed step is not in the store.
    flush_at: Option<Instant>,
    limits: WorkLimits,
}

impl Commits {
    pub(super) fn new(step: u64, checkpoint: Checkpoint, limits: WorkLimits) -> Self {
        Self { sent: VecDeque::new(), step, checkpoint, progress: None, flush_at: None, limits }
    }

    pub(super) fn on_sent(&mut self, last: u64, ended_at: i64, progress: Progress) {
        self.sent.push_back(Sent { last, changelog_end: None, ended_at, progress });
    }

    pub(super) fn on_produced(&mut self, first: u64, positions: &[Option<(TopicPartition, i64)>]) {
        for sent in &mut self.sent {
            if let Some(Some((_, offset))) = sent.last.checked_sub(first + 1).and_then(|it| positions.get(it as usize))
            {
                sent.changelog_end = Some(offset + 1);
            }
        }
    }

    /// `through` is the number of the first uncommitted record.
    pub(super) fn on_committed(&mut self, now: Instant, through: u64) {
        let count = self.sent.partition_point(|sent| sent.last < through);
        for sent in self.sent.drain(..count) {
            self.step = sent.progress.step;
            self.progress = Some(sent.progress);
            self.flush_at.get_or_insert(now + FLUSH_INTERVAL);
            // A broker may not report the offset of a duplicate. An older checkpoint only makes a restore longer.
            if let Some(offset) = sent.changelog_end {
                self.checkpoint.offset = offset;
                self.checkpoint.time = sent.ended_at;
            }
        }
    }

    pub(super) fn is_settled(&self) -> bool {
        self.sent.is_empty()
    }

    /// Writes the committed steps to the store if that is due or `is_urgent`. Returns whether there were any.
    pub(super) fn flush(
        &mut self,
        now: Instant,
        is_urgent: bool,
        engine: &mut Engine,
        store: &mut dyn Store,
    ) -> Result<bool, StoreError> {
        let is_large = || self.limits.is_reached(WorkLimit::UnflushedBytes, engine.unflushed_bytes(self.step));
        let is_due = |at: &mut Instant| is_urgent || *at <= now || is_large();
        if self.flush_at.take_if(is_due).is_none() {
            return Ok(false);
        }
        engine.flush(self.step, &mut Checkpointed(store, self.checkpoint.clone())).map(|()| true)
    }

    /// Writes all steps to the store, for a planted bug.
    pub(super) fn flush_uncommitted(&mut self, engine: &mut Engine, store: &mut dyn Store) -> Result<(), StoreError> {
        let checkpoint = Checkpoint { offset: (self.checkpoint.offset - 1).max(0), ..self.checkpoint.clone() };
        engine.flush(u64::MAX, &mut Checkpointed(store, checkpoint))
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.flush_at
    }
}
