//! Applies the process's memory budget to a broker: to the limits of its state machine, and to what its connections hold.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tidelog_broker::broker::Settings;
use tidelog_protocol::limits::DECOMPRESSED_BYTES_MAX;
use tidelog_service::memory::{MemoryBudget, Share};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The bytes that one permit stands for. Counting in KiB keeps totals within a semaphore's range.
const PERMIT_BYTES: usize = 1024;
/// The share for replication has this many parts. Entries for followers, unwritten batches and received envelopes get
/// one each, and the envelopes to be sent get the rest.
const REPLICATION_PARTS: u64 = 5;
/// The share for caches has a part each for recent batches, free frames, free read buffers and remote blocks.
const CACHE_PARTS: u64 = 4;
/// The most memory that compaction needs for a key.
const COMPACTION_KEY_BYTES: u64 = 72;
/// The memory of a partition in a fetch session.
const SESSION_PARTITION_BYTES: u64 = 400;
/// The cached fetch sessions may take one such part of the budget, and the fetches that wait without a session another.
const SESSION_PARTS: u64 = 16;
/// The number of threads that encode large responses at once. A thread for each would starve the driver.
const ENCODING_THREADS: usize = 2;

/// Lowers the limits of a broker to its shares of the budget.
pub(crate) fn fit_settings(settings: &mut Settings, budget: MemoryBudget) {
    let replication = budget.share(Share::Replication) / REPLICATION_PARTS;
    settings.window_bytes = settings.window_bytes.min(replication);
    settings.unwritten_bytes_max = settings.unwritten_bytes_max.min(replication);
    settings.tail_bytes = settings.tail_bytes.min(cache_bytes(budget));
    settings.first_batches_bytes = budget.share(Share::Fetch) / 5;
    settings.fetch_bytes = settings.fetch_bytes.min(budget.share(Share::Fetch) - settings.first_batches_bytes);
    let partitions = budget.bytes() / SESSION_PARTS / SESSION_PARTITION_BYTES;
    settings.fetch_partitions_max = settings.fetch_partitions_max.min(partitions as usize);
    settings.listing_bytes = budget.share(Share::Listings);
    settings.state_bytes = settings.state_bytes.min(budget.share(Share::State));
    let keys = budget.share(Share::Decompression) / COMPACTION_KEY_BYTES;
    settings.compaction_keys_max = settings.compaction_keys_max.min(keys);
}

/// Returns the most memory that one cache may take.
pub(crate) fn cache_bytes(budget: MemoryBudget) -> u64 {
    budget.share(Share::Caches) / CACHE_PARTS
}

/// Returns the memory for the envelopes that wait to be sent to all brokers.
pub(crate) fn outboxes_bytes(budget: MemoryBudget) -> u64 {
    budget.share(Share::Replication) / REPLICATION_PARTS * (REPLICATION_PARTS - 3)
}

/// Memory that returns to its [`MemoryPool`] when this is dropped.
pub(crate) type Reservation = OwnedSemaphorePermit;

/// A limit on memory, for which tasks wait in the order of their arrival. A quarter of it is only for small work, which
/// thus never waits for large work.
#[derive(Debug)]
pub(crate) struct MemoryPool {
    for_all: Arc<Semaphore>,
    for_small: Arc<Semaphore>,
    limit: usize,
    waiters: AtomicUsize,
}

impl MemoryPool {
    pub(crate) fn new(bytes: u64) -> Self {
        let limit = bytes as usize / PERMIT_BYTES;
        Self {
            for_all: Arc::new(Semaphore::new(limit - limit / 4)),
            for_small: Arc::new(Semaphore::new(limit / 4)),
            limit,
            waiters: AtomicUsize::new(0),
        }
    }

    /// Reserves memory if it is free. Work that is too large for the pool takes three quarters of it, so it can always
    /// start, but not beside another of its kind.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let permits = self.permits_for(bytes);
        if self.is_small(permits)
            && let Ok(reservation) = Arc::clone(&self.for_small).try_acquire_many_owned(permits)
        {
            return Some(reservation);
        }
        Arc::clone(&self.for_all).try_acquire_many_owned(permits).ok()
    }

    /// Like [`Self::try_reserve`], but waits for the memory. Cancel safe.
    pub(crate) async fn reserve(&self, bytes: usize) -> Reservation {
        if let Some(reservation) = self.try_reserve(bytes) {
            return reservation;
        }
        self.waiters.fetch_add(1, Ordering::Relaxed);
        let _waiter = Waiter(&self.waiters);
        let permits = self.permits_for(bytes);
        let permit = tokio::select! {
            biased;
            permit = Arc::clone(&self.for_small).acquire_many_owned(permits), if self.is_small(permits) => permit,
            permit = Arc::clone(&self.for_all).acquire_many_owned(permits) => permit,
        };
        permit.expect("the semaphore is never closed")
    }

    fn permits_for(&self, bytes: usize) -> u32 {
        (bytes / PERMIT_BYTES + 1).min(self.limit - self.limit / 4) as u32
    }

    fn is_small(&self, permits: u32) -> bool {
        permits as usize <= self.limit / 8
    }

    pub(crate) fn limit_bytes(&self) -> usize {
        self.limit * PERMIT_BYTES
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        ((self.limit - self.for_all.available_permits() - self.for_small.available_permits()) * PERMIT_BYTES) as u64
    }

    /// Whether any task waits for this pool.
    pub(crate) fn is_contended(&self) -> bool {
        self.waiters.load(Ordering::Relaxed) > 0
    }
}

struct Waiter<'a>(&'a AtomicUsize);

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The memory that all connections share.
#[derive(Debug)]
pub(crate) struct NetworkMemory {
    /// For the uploads that have reserved all that they lack. They can always finish.
    pub(crate) whole_uploads: MemoryPool,
    /// For the other uploads, as their bytes arrive.
    pub(crate) partial_uploads: MemoryPool,
    pub(crate) produce: MemoryPool,
    pub(crate) requests: MemoryPool,
    pub(crate) decompression: MemoryPool,
    /// For the one request at a time that expands further than clients' default settings allow.
    pub(crate) large_decompression: MemoryPool,
    /// For the envelopes that wait for the driver.
    pub(crate) envelopes: MemoryPool,
    /// Connections take turns to encode the pieces of large responses.
    pub(crate) encoding_threads: Semaphore,
    /// The bytes of the envelopes that wait to be sent.
    pub(crate) outboxes_used: Arc<AtomicUsize>,
    /// Whether the broker has no memory for further Fetch responses or listings.
    pub(crate) lacks_response_memory: AtomicBool,
}

impl NetworkMemory {
    /// Creates the pools, given the limit of each share.
    pub(crate) fn new(limit: &dyn Fn(Share) -> u64) -> Self {
        Self {
            whole_uploads: MemoryPool::new(limit(Share::Uploads) / 2),
            partial_uploads: MemoryPool::new(limit(Share::Uploads) / 2),
            produce: MemoryPool::new(limit(Share::Produce)),
            requests: MemoryPool::new(limit(Share::Requests)),
            decompression: MemoryPool::new(limit(Share::Decompression)),
            large_decompression: MemoryPool::new(DECOMPRESSED_BYTES_MAX as u64),
            envelopes: MemoryPool::new(limit(Share::Replication) / REPLICATION_PARTS),
            encoding_threads: Semaphore::new(ENCODING_THREADS),
            outboxes_used: Arc::default(),
            lacks_response_memory: AtomicBool::new(false),
        }
    }

    /// Whether any client waits for memory that a slow one may hold.
    pub(crate) fn is_contended(&self) -> bool {
        [&self.whole_uploads, &self.produce, &self.requests].iter().any(|pool| pool.is_contended())
            || self.lacks_response_memory.load(Ordering::Relaxed)
    }
}

impl Default for NetworkMemory {
    fn default() -> Self {
        Self::new(&|share| MemoryBudget::of_process().share(share))
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn small_work_passes_large_work_that_waits() {
        const BYTES: usize = 1024 * 1024;
        let pool = MemoryPool::new(BYTES as u64);
        let first = pool.reserve(BYTES).await;
        let pass = async {
            assert!(pool.is_contended());
            assert!(pool.try_reserve(BYTES / 10).is_some());
            drop(first);
        };
        let (second, ()) = tokio::join!(biased; pool.reserve(BYTES), pass);
        drop(second);
        assert_eq!(pool.used_bytes(), 0);
    }
}
