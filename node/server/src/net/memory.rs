//! Limits the memory that all connections together use for requests that the driver has not yet handled.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::buffer_pool::BufferPool;

/// The bytes that one permit stands for. Counting in KiB keeps totals within a semaphore's range.
const PERMIT_BYTES: usize = 1024;

/// Creates a memory budget of `bytes` bytes.
pub(crate) fn memory_budget(bytes: u32) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(bytes as usize / PERMIT_BYTES))
}

/// The memory budgets that all client connections share.
#[derive(Clone, Debug)]
pub(crate) struct RequestMemory {
    /// For large requests that have only partly arrived.
    pub(super) frames: Arc<Semaphore>,
    /// For complete requests that are queued for the driver.
    pub(super) inbox: Arc<Semaphore>,
    pub(super) pool: BufferPool,
}

impl RequestMemory {
    /// Creates the budgets. Both sizes are in bytes.
    pub(crate) fn new(frames: u32, inbox: u32, pool: BufferPool) -> Self {
        Self { frames: memory_budget(frames), inbox: memory_budget(inbox), pool }
    }
}

/// Waits until `bytes` bytes of `budget` are free, and reserves them until the permit is dropped.
pub(crate) async fn reserve_memory(budget: &Arc<Semaphore>, bytes: usize) -> OwnedSemaphorePermit {
    let units = u32::try_from(bytes / PERMIT_BYTES + 1).expect("frame size in KiB fits in a u32");
    if let Ok(permit) = Arc::clone(budget).try_acquire_many_owned(units) {
        return permit;
    }
    let permit = Arc::clone(budget).acquire_many_owned(units).await;
    permit.expect("the semaphore is never closed")
}
