//! Counts the client connections of all listeners: in total, by address, and those that have not logged in.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tidelog_protocol::id::ConnId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::timeout;

use super::PendingLogins;
use crate::host::LoginThreads;
use crate::sasl::settings::ConnectionLimits;

/// However low the connection limit is, this many clients can log in at the same time.
const PENDING_MIN: usize = 8;

/// The limit that rejects a connection.
#[derive(Debug, thiserror::Error)]
pub(super) enum LimitReached {
    #[error("the limit of {0} connections is reached")]
    Total(u32),
    #[error("the listener's own max.connections is reached")]
    Listener,
    #[error("the limit of {0} connections from its address is reached (max.connections.per.ip)")]
    Address(u32),
}

pub(crate) struct Slots {
    /// The most connections.
    pub(crate) capacity: u32,
    /// One permit per open connection.
    permits: Arc<Semaphore>,
    limits: ConnectionLimits,
    password_checks_per_address: usize,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    last_id: u64,
    addresses: BTreeMap<IpAddr, Address>,
    pending: PendingLogins,
}

struct Address {
    connections: u32,
    password_checks: Arc<Semaphore>,
}

/// The place of one connection, until this value is dropped.
pub(super) struct Slot {
    pub(super) conn: ConnId,
    /// The other end of the socket.
    socket: SocketAddr,
    /// The address that the connection counts for: that of the socket, or the one that a service has claimed.
    address: Mutex<IpAddr>,
    slots: Arc<Slots>,
    _permit: OwnedSemaphorePermit,
}

impl Slots {
    /// `possible` is the number of connections that the limit on open files allows.
    pub(crate) fn new(possible: u32, limits: &ConnectionLimits) -> Arc<Self> {
        let capacity = limits.max.map_or(possible, |max| max.min(possible));
        Arc::new(Self {
            capacity,
            permits: Arc::new(Semaphore::new(capacity as usize)),
            limits: limits.clone(),
            password_checks_per_address: LoginThreads::count(),
            table: Mutex::default(),
        })
    }

    /// Returns a slot for a new connection, or the limit that is reached.
    pub(super) fn take(self: &Arc<Self>, socket: SocketAddr) -> Result<Slot, LimitReached> {
        let permit = Arc::clone(&self.permits).try_acquire_owned();
        let permit = permit.map_err(|_| LimitReached::Total(self.capacity))?;
        let table = &mut *self.table();
        self.count(table, socket.ip())?;
        table.last_id += 1;
        let address = Mutex::new(socket.ip());
        Ok(Slot { conn: ConnId(table.last_id), socket, address, slots: Arc::clone(self), _permit: permit })
    }

    /// Counts a connection for an address, or returns the limit that is reached.
    fn count(&self, table: &mut Table, address: IpAddr) -> Result<(), LimitReached> {
        if let Some(limit) = self.limits.per_ip_overrides.get(&address).copied().or(self.limits.per_ip)
            && table.addresses.get(&address).map_or(0, |it| it.connections) >= limit
        {
            return Err(LimitReached::Address(limit));
        }
        let entry = table.addresses.entry(address).or_insert_with(|| Address {
            connections: 0,
            password_checks: Arc::new(Semaphore::new(self.password_checks_per_address)),
        });
        entry.connections += 1;
        Ok(())
    }

    /// Closes the connections that have not logged in, and waits for the others to close, for at most `limit`.
    pub(crate) async fn drain(&self, limit: Duration) {
        self.table().pending = PendingLogins::default();
        // Shutting down the runtime closes any that remain.
        let _ = timeout(limit, self.permits.acquire_many(self.capacity)).await;
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().expect("the lock is not poisoned")
    }
}

impl Table {
    fn release(&mut self, address: IpAddr) {
        let entry = self.addresses.get_mut(&address).expect("every slot is counted");
        entry.connections -= 1;
        if entry.connections == 0 {
            self.addresses.remove(&address);
        }
    }
}

impl Slot {
    /// The client, as ACLs and logs name it.
    pub(super) fn peer(&self) -> SocketAddr {
        SocketAddr::new(*self.address(), self.socket.port())
    }

    /// Limits the password checks that this address has queued, so that it cannot keep other addresses waiting.
    pub(super) fn password_checks(&self) -> Arc<Semaphore> {
        let address = self.address();
        Arc::clone(&self.slots.table().addresses[&*address].password_checks)
    }

    /// Counts the connection for another address, or returns the limit that is reached there.
    pub(super) fn move_to(&self, claimed: IpAddr) -> Result<(), LimitReached> {
        let mut address = self.address();
        if *address != claimed {
            let table = &mut *self.slots.table();
            self.slots.count(table, claimed)?;
            table.release(std::mem::replace(&mut *address, claimed));
        }
        Ok(())
    }

    fn address(&self) -> MutexGuard<'_, IpAddr> {
        self.address.lock().expect("the lock is not poisoned")
    }

    /// Counts the connection as not logged in. Such connections share a quarter of the slots. The result fires when
    /// this one must make way for a newer one, and fails when the node stops.
    pub(super) fn start_login(&self) -> oneshot::Receiver<()> {
        let limit = PENDING_MIN.max(self.slots.capacity as usize / 4);
        self.slots.table().pending.insert(self.socket.ip(), self.conn, limit)
    }

    pub(super) fn finish_login(&self) {
        self.slots.table().pending.remove(self.socket.ip(), self.conn);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let address = *self.address();
        let table = &mut *self.slots.table();
        table.pending.remove(self.socket.ip(), self.conn);
        table.release(address);
    }
}
