//! The memory of the caches of all queries and stores. It counts in the clients' share of the budget, and takes half
//! of that at most, so that memory remains for fetches.
//!
//! A cache may use half of what the others leave. Those that keep checking their limit thus approach equal sizes, and
//! some memory always remains for a new one.

use std::sync::atomic::{AtomicUsize, Ordering};

use tidelog_client::memory::MemoryAccount;
use tidelog_service::memory::{clients_limit_bytes, clients_pool};

/// Every cache may have this size, so that its query makes progress.
const BYTES_MIN: usize = 512 * 1024;

/// The memory for all caches of one kind.
pub(crate) struct Allowance {
    /// Its part of the clients' share.
    eighths: u64,
    used: AtomicUsize,
}

/// For the decoded rows of the engines.
pub(crate) static ROWS: Allowance = Allowance { eighths: 3, used: AtomicUsize::new(0) };
/// For the stores. The cache of an open file cannot shrink, so these must not take the memory of the rows.
pub(crate) static STORES: Allowance = Allowance { eighths: 1, used: AtomicUsize::new(0) };

/// The memory of one cache, which is returned when this is dropped.
pub(crate) struct CacheMemory {
    allowance: &'static Allowance,
    account: Option<Box<dyn MemoryAccount>>,
    bytes: usize,
}

impl CacheMemory {
    pub(crate) fn new(allowance: &'static Allowance) -> Self {
        Self { allowance, account: clients_pool().0.map(|open| open()), bytes: 0 }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn set(&mut self, bytes: usize) {
        self.allowance.used.fetch_add(bytes, Ordering::Relaxed);
        self.allowance.used.fetch_sub(self.bytes, Ordering::Relaxed);
        self.bytes = bytes;
        if let Some(account) = &mut self.account {
            account.set(bytes);
        }
    }

    /// Returns the size that the cache may have at present.
    pub(crate) fn limit(&self) -> usize {
        let total = (clients_limit_bytes() / 8 * self.allowance.eighths) as usize;
        let others = self.allowance.used.load(Ordering::Relaxed) - self.bytes;
        BYTES_MIN.max(total.saturating_sub(others) / 2)
    }
}

impl Drop for CacheMemory {
    fn drop(&mut self) {
        self.set(0);
    }
}
