//! Keeps a source from skipping every record because of its configuration.
//!
//! Some errors, such as a missing key on a compacted topic, strike either a stray record or all records. Until a topic
//! has accepted a record of the task, records with such errors are held back: they are not skipped and not committed.
//! The first accepted record releases them. If there is none, several held records fail the task, and one just waits.

use tidelog_spi::contract::Class;

use super::End;
use super::bad_records::Origin;
use super::pipeline::RecordError;
use crate::time::{Duration, Instant};

/// How long several held records wait for a good one.
const WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Default, Debug)]
pub(super) struct Probation {
    /// Whether a topic has accepted a record of this or an earlier attempt.
    pub(super) is_over: bool,
    held: Vec<(Origin, RecordError)>,
    fails_at: Option<Instant>,
}

impl Probation {
    pub(super) fn applies_to(&self, error: &RecordError) -> bool {
        error.suggests_config && !self.is_over
    }

    pub(super) fn hold(&mut self, origin: Origin, error: RecordError) {
        self.held.push((origin, error));
    }

    /// Ends the probation because `topic` has accepted a record, and returns the records to skip.
    pub(super) fn accepted(&mut self, topic: &str) -> Vec<(Origin, RecordError)> {
        // Debezium's heartbeats and transaction markers pass through the transforms that rows fail in.
        if self.is_over || topic.starts_with("__debezium-heartbeat.") || topic.ends_with(".transaction") {
            return Vec::new();
        }
        self.is_over = true;
        self.take()
    }

    pub(super) fn take(&mut self) -> Vec<(Origin, RecordError)> {
        self.fails_at = None;
        std::mem::take(&mut self.held)
    }

    pub(super) fn held(&self) -> usize {
        self.held.len()
    }

    /// Returns the failure of the attempt, if that is due. `unsettled` counts the records that may still be accepted,
    /// together with the held ones.
    pub(super) fn check(&mut self, now: Instant, unsettled: impl FnOnce() -> usize) -> Option<End> {
        let [(origin, error), _, ..] = &self.held[..] else { return None };
        if now < *self.fails_at.get_or_insert(now + WAIT_MAX) {
            return None;
        }
        if unsettled() > self.held.len() {
            self.fails_at = Some(now + WAIT_MAX);
            return None;
        }
        Some(End::Failed(Class::Config, explain(origin, error)))
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.fails_at
    }

    pub(super) fn stall_reason(&self) -> Option<String> {
        self.held.first().map(|(origin, error)| explain(origin, error))
    }
}

fn explain(origin: &Origin, error: &RecordError) -> String {
    let [topic, ..] = &origin.position;
    format!(
        "cannot write {} to topic {topic}: {}. No record has been written yet, so the configuration may be at fault, \
         and errors.tolerance=all skips such records only after a good one",
        origin.description, error.why
    )
}
