//! Limits the connections of the peer port or an HTTP port, so that idle sockets cannot keep other clients out.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::debug;
use tidelog_protocol::id::ConnId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use super::pending_logins::PendingLogins;

/// A younger connection is not evicted, so a burst of clients that send at once waits in the backlog instead.
const GRACE: Duration = Duration::from_millis(100);

pub struct PortSlots {
    permits: Arc<Semaphore>,
    pending: Arc<Mutex<PendingLogins>>,
    last_id: u64,
}

/// Counts one connection, until this value is dropped.
pub struct PortSlot {
    address: IpAddr,
    conn: ConnId,
    pending: Arc<Mutex<PendingLogins>>,
    evicted: oneshot::Receiver<()>,
    _permit: OwnedSemaphorePermit,
}

impl PortSlots {
    pub fn new(capacity: usize) -> Self {
        Self { permits: Arc::new(Semaphore::new(capacity)), pending: Arc::default(), last_id: 0 }
    }

    /// Waits for a slot. If none is free, this evicts a connection that has not finished its handshake.
    pub async fn take(&mut self, address: IpAddr) -> PortSlot {
        let permit = loop {
            if self.permits.available_permits() == 0 {
                lock(&self.pending).evict();
            }
            // The chosen connection keeps its slot if it finishes within its grace period.
            if let Ok(permit) = timeout(2 * GRACE, Arc::clone(&self.permits).acquire_owned()).await {
                break permit.expect("the semaphore is never closed");
            }
        };
        self.last_id += 1;
        let conn = ConnId(self.last_id);
        let evicted = lock(&self.pending).insert(address, conn, usize::MAX);
        PortSlot { address, conn, pending: Arc::clone(&self.pending), evicted, _permit: permit }
    }
}

impl PortSlot {
    /// Runs the connection's handshake. Returns `None` if it fails or is evicted. Afterwards no eviction is possible.
    pub async fn handshake<T>(mut self, handshake: impl Future<Output = Option<T>>) -> Option<(Self, T)> {
        let (address, protected_until) = (self.address, Instant::now() + GRACE);
        let evicted = async {
            let _ = (&mut self.evicted).await;
            sleep_until(protected_until).await;
            debug!(%address, "closed a connection with an unfinished handshake, because the port is at its limit");
        };
        let result = tokio::select! {
            biased;
            result = handshake => result,
            () = evicted => None,
        };
        lock(&self.pending).remove(address, self.conn);
        result.map(|result| (self, result))
    }
}

fn lock(pending: &Mutex<PendingLogins>) -> MutexGuard<'_, PendingLogins> {
    pending.lock().expect("the lock is not poisoned")
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn new_connection_evicts_only_the_oldest_unfinished_handshake() {
        let (mut slots, address) = (PortSlots::new(3), IpAddr::from([127, 0, 0, 1]));
        let _established = slots.take(address).await.handshake(ready(Some(()))).await.expect("it finished");
        let older = slots.take(address).await.handshake(pending::<Option<()>>());
        let mut newer = slots.take(address).await;
        let (older, _newest) = tokio::join!(biased; older, slots.take(address));
        assert!(older.is_none() && newer.evicted.try_recv().is_err());
    }
}
