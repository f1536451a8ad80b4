//! The connections that have not logged in, and the choice of the one to evict.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;

use tidelog_protocol::id::ConnId;
use tokio::sync::oneshot;

/// For each connection, the sender that evicts it.
type Connections = BTreeMap<ConnId, oneshot::Sender<()>>;

#[derive(Default)]
pub struct PendingLogins {
    by_address: BTreeMap<IpAddr, Connections>,
    /// The addresses, by their number of connections and then by the age of the oldest.
    ranking: BTreeMap<(usize, Reverse<ConnId>), IpAddr>,
    count: usize,
}

impl PendingLogins {
    /// Adds a connection, and returns the signal of its eviction. At `limit`, this first evicts another.
    pub fn insert(&mut self, address: IpAddr, conn: ConnId, limit: usize) -> oneshot::Receiver<()> {
        if self.count >= limit {
            self.evict();
        }
        let (evict, evicted) = oneshot::channel();
        self.update(address, |connections| connections.insert(conn, evict));
        evicted
    }

    /// Evicts the oldest connection of the address that has the most, so a flood displaces only itself.
    pub(super) fn evict(&mut self) {
        if let Some((_, &busiest)) = self.ranking.last_key_value()
            && let Some((_, oldest)) = self.update(busiest, Connections::pop_first)
        {
            // Fails if that login has just ended.
            let _ = oldest.send(());
        }
    }

    pub fn remove(&mut self, address: IpAddr, conn: ConnId) {
        self.update(address, |connections| connections.remove(&conn));
    }

    fn update<T>(&mut self, address: IpAddr, change: impl FnOnce(&mut Connections) -> T) -> T {
        let rank = |connections: &Connections| Some((connections.len(), Reverse(*connections.keys().next()?)));
        let mut connections = self.by_address.remove(&address).unwrap_or_default();
        if let Some(rank) = rank(&connections) {
            self.count -= connections.len();
            self.ranking.remove(&rank);
        }
        let result = change(&mut connections);
        if let Some(rank) = rank(&connections) {
            self.count += connections.len();
            self.ranking.insert(rank, address);
            self.by_address.insert(address, connections);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Connects once from each of `hosts` with a limit of three, and returns the positions of the survivors.
    fn survivors(hosts: &[u8]) -> Vec<usize> {
        let mut pending = PendingLogins::default();
        let connect = |(id, host): (u64, &u8)| pending.insert([127, 0, 0, *host].into(), ConnId(id), 3);
        let mut signals: Vec<_> = (0..).zip(hosts).map(connect).collect();
        (0..hosts.len()).filter(|&position| signals[position].try_recv().is_err()).collect()
    }

    #[test]
    fn oldest_connection_of_the_busiest_address_is_evicted() {
        assert_eq!(survivors(&[1, 2, 2, 2, 2, 2]), [0, 4, 5]);
        assert_eq!(survivors(&[3, 1, 4, 2, 5]), [2, 3, 4]);
    }
}
