//! State shared by all threads of a run.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crate::java::Java;
use crate::python::Python;
use crate::record::Recorder;

/// The settings, history and stop flags of a run.
#[derive(Debug)]
pub(crate) struct Context {
    /// Records the history of client operations.
    pub recorder: Recorder,
    /// Starts librdkafka clients.
    pub python: Python,
    /// If set, starts the producers and consumer group members, which then use the Java client.
    pub java: Option<Java>,
    /// The value of `bootstrap.servers`.
    pub bootstrap: String,
    /// The topic under test.
    pub topic: String,
    /// The topic's partition count.
    pub partitions: u32,
    /// Records per second for each producer.
    pub rate: u64,
    /// The timeout for any operation on a cluster without faults.
    pub patience: Duration,
    /// The seed of all random choices.
    pub seed: u64,
    /// The next unique record value.
    pub values: AtomicU64,
    /// Set to stop the producers.
    pub stop: AtomicBool,
    /// Set to stop the consumers and probes.
    pub quiet: AtomicBool,
    /// Observations that are not part of the history.
    pub notes: Mutex<Notes>,
}

/// Observations that are not part of the history.
#[derive(Clone, Debug, Default)]
pub struct Notes {
    /// Sequence errors received by idempotent producers. Each is a violation.
    pub broken_sequences: Vec<String>,
    /// Other fatal producer errors.
    pub fatal: Vec<String>,
    /// How often a consumer's position was out of range.
    pub positions_lost: u64,
    /// How many leader changes the probe observed.
    pub leader_changes: u64,
}

impl Context {
    /// Returns a record value that is unique within the run.
    pub(crate) fn next_value(&self) -> u64 {
        self.values.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns whether the producers should stop.
    pub(crate) fn stopping(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Returns whether all clients should stop.
    pub(crate) fn quieting(&self) -> bool {
        self.quiet.load(Ordering::Relaxed)
    }

    /// Updates the notes under their lock.
    pub(crate) fn note(&self, update: impl FnOnce(&mut Notes)) {
        update(&mut self.notes.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// Records a fatal producer error. `sequence` marks it as a sequence error.
    pub(crate) fn fatal(&self, producer: u64, error: &str, sequence: bool) {
        let message = format!("Producer {producer} failed with a fatal error: {error}");
        self.note(|notes| if sequence { &mut notes.broken_sequences } else { &mut notes.fatal }.push(message));
    }
}
