//! Detects transactional requests that were delayed on a connection which their client has given up.
//!
//! Before KIP-890, a request does not say which of a producer's transactions it belongs to. A delayed EndTxn could
//! therefore end a later transaction (KAFKA-17754). A client retries such a request on a new connection, so any request
//! on an older connection is suspect. The coordinator closes that connection. If the client is in fact waiting there,
//! it retries on a new one.
//!
//! This relies on clients that wait for ApiVersions on each connection, so that the broker sees their connections open
//! in order.

use std::collections::BTreeMap;

use crate::mutants::Mutant;
use crate::requests::connections::Reply;
use crate::requests::{Caller, Cx};

/// The memory for transactional ids, above which they are all forgotten.
const BYTES_MAX: usize = 8 * 1024 * 1024;
/// The size that an id counts for, apart from its name.
const ID_BYTES: usize = 48;

/// The newest connection of each transactional id, during one term of a coordinator.
#[derive(Debug)]
pub(in crate::requests) struct NewestConnections {
    newest: BTreeMap<String, u64>,
    bytes: usize,
    /// Connections with a lower number were open before `newest` started to be filled.
    complete_from: u64,
}

impl NewestConnections {
    pub(in crate::requests) fn new(cx: &Cx<'_>) -> Self {
        Self { newest: BTreeMap::new(), bytes: 0, complete_from: cx.connections.next_number() }
    }

    /// Records a request from the id's current producer. Returns false, and closes its connection, if it may be stale.
    ///
    /// `may_have_moved` is set for a request that could do harm if its client has since talked to another leader. It is
    /// refused on a connection that is older than this leader, unless the id has sent a request since.
    pub(in crate::requests) fn admit(
        &mut self,
        cx: &mut Cx<'_>,
        caller: &Caller,
        id: &str,
        may_have_moved: bool,
    ) -> bool {
        let Some(number) = cx.connections.number(caller.conn) else {
            // The connection has closed, so the client has no use for the result.
            return false;
        };
        let oldest = self.newest.get(id).copied().unwrap_or(if may_have_moved { self.complete_from } else { 0 });
        if number < oldest && !cx.planted(Mutant::StaleEndTxnAccepted) {
            let reason = "a transactional request may be stale; the client will retry on a new connection";
            cx.connections.reply(caller.conn, caller.id, Reply::Close(reason.into()), cx.out);
            return false;
        }
        if let Some(newest) = self.newest.get_mut(id) {
            *newest = number;
            return true;
        }
        if self.bytes > BYTES_MAX {
            *self = Self::new(cx);
        }
        self.bytes += ID_BYTES + id.len();
        self.newest.insert(id.to_owned(), number);
        true
    }
}
