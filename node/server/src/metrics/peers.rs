//! The open connections between this broker and the others.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tidelog_protocol::id::NodeId;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Direction {
    Inbound,
    Outbound,
}

/// Whether each open connection uses TLS.
#[derive(Debug, Default)]
pub(crate) struct PeerConnections(Mutex<BTreeMap<(NodeId, Direction), bool>>);

impl PeerConnections {
    pub(crate) fn opened(&self, node: NodeId, direction: Direction, is_tls: bool) {
        self.lock().insert((node, direction), is_tls);
    }

    pub(crate) fn closed(&self, node: NodeId, direction: Direction) {
        self.lock().remove(&(node, direction));
    }

    pub(super) fn plaintext_count(&self) -> u64 {
        self.lock().values().filter(|is_tls| !**is_tls).count() as u64
    }

    /// Returns one line for each connection.
    pub(crate) fn describe(&self) -> String {
        let line = |((node, direction), is_tls): (&(NodeId, Direction), &bool)| {
            let direction = if *direction == Direction::Inbound { "from" } else { "to" };
            format!("{direction} broker {node}: {}", if *is_tls { "TLS" } else { "plaintext" })
        };
        self.lock().iter().map(line).collect::<Vec<_>>().join("\n")
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(NodeId, Direction), bool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
