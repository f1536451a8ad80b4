//! Disk activity counters for the metrics endpoint.

use std::sync::atomic::{AtomicU64, Ordering};

/// Monotonic counters of disk activity. Each is read atomically, but several reads do not form a snapshot.
#[derive(Debug, Default)]
pub struct Counts {
    syncs: AtomicU64,
    journal_blocks: AtomicU64,
    journal_bytes: AtomicU64,
    bulk_bytes: AtomicU64,
    bulk_read_bytes: AtomicU64,
    bulk_discarded_bytes: AtomicU64,
}

impl Counts {
    /// The number of fsync, fdatasync and syncfs calls and `O_DSYNC` writes, including failed ones.
    pub fn syncs(&self) -> u64 {
        self.syncs.load(Ordering::Relaxed)
    }

    /// The number of blocks written to the journal.
    pub fn journal_blocks(&self) -> u64 {
        self.journal_blocks.load(Ordering::Relaxed)
    }

    /// The total size of the blocks written to the journal, in bytes.
    pub fn journal_bytes(&self) -> u64 {
        self.journal_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn bulk_bytes(&self) -> u64 {
        self.bulk_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn bulk_written(&self, bytes: u64) {
        self.bulk_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn bulk_read_bytes(&self) -> u64 {
        self.bulk_read_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn bulk_read(&self, bytes: u64) {
        self.bulk_read_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn bulk_discarded_bytes(&self) -> u64 {
        self.bulk_discarded_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn bulk_discarded(&self, bytes: u64) {
        self.bulk_discarded_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn sync(&self) {
        self.syncs.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn journal_block(&self, bytes: u64) {
        self.journal_blocks.fetch_add(1, Ordering::Relaxed);
        self.journal_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}
