//! Limits the connections of the peer port or an HTTP port, so that idle sockets cannot keep other clients out.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::debug;
use tidelog_protocol::id::ConnId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until, timeout};

use super::pending_logins::PendingLogins;

/// A shorter wait is not ended by eviction, so a burst of clients that send at once waits in the backlog instead.
const GRACE: Duration = Duration::from_millis(100);

/// The connections that wait for their clients. Each wait has an ID of its own, in the order of their start.
#[derive(Default)]
struct Waits {
    pending: Mutex<PendingLogins>,
    next_id: AtomicU64,
}

pub struct PortSlots {
    permits: Arc<Semaphore>,
    waits: Arc<Waits>,
}

/// Counts one connection, until this value is dropped.
pub struct PortSlot {
    address: IpAddr,
    waits: Arc<Waits>,
    permit: OwnedSemaphorePermit,
}

impl PortSlots {
    pub fn new(capacity: usize) -> Self {
        Self { permits: Arc::new(Semaphore::new(capacity)), waits: Arc::default() }
    }

    /// Waits for a slot. If none is free, this evicts a connection that waits for its client.
    pub async fn take(&self, address: IpAddr) -> PortSlot {
        loop {
            if self.permits.available_permits() == 0 {
                self.waits.lock().evict();
            }
            // The chosen connection keeps its slot if its wait ends within the grace period.
            if let Ok(permit) = timeout(2 * GRACE, Arc::clone(&self.permits).acquire_owned()).await {
                let permit = permit.expect("the semaphore is never closed");
                return PortSlot { address, waits: Arc::clone(&self.waits), permit };
            }
        }
    }
}

impl PortSlot {
    /// Runs `wait`, during which the connection can be evicted. Returns `None` if it is, and the caller must close it.
    pub async fn evictable<T>(&self, wait: impl Future<Output = T>) -> Option<T> {
        let protected_until = Instant::now() + GRACE;
        let entry = Wait { slot: self, id: ConnId(self.waits.next_id.fetch_add(1, Ordering::Relaxed)) };
        let eviction = self.waits.lock().insert(self.address, entry.id, usize::MAX);
        let evicted = async {
            let _ = eviction.await;
            sleep_until(protected_until).await;
            debug!(address = %self.address, "closed a waiting connection, because the port is at its limit");
        };
        tokio::select! {
            biased;
            result = wait => Some(result),
            () = evicted => None,
        }
    }

    pub(crate) fn is_port_full(&self) -> bool {
        self.permit.semaphore().available_permits() == 0
    }
}

impl Waits {
    fn lock(&self) -> MutexGuard<'_, PendingLogins> {
        self.pending.lock().expect("the lock is not poisoned")
    }
}

struct Wait<'a> {
    slot: &'a PortSlot,
    id: ConnId,
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        self.slot.waits.lock().remove(self.slot.address, self.id);
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn new_connection_evicts_only_the_longest_wait() {
        let slots = PortSlots::new(3);
        let take = || slots.take(IpAddr::from([127, 0, 0, 1]));
        let (established, newer, older) = (take().await, take().await, take().await);
        assert_eq!(established.evictable(ready(())).await, Some(()));
        let older = async move { older.evictable(pending::<()>()).await };
        let (older, newer) = tokio::join!(biased; older, newer.evictable(take()));
        assert!(older.is_none() && newer.is_some());
    }
}
