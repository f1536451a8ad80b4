//! Detects transactional requests that were delayed on a connection which their client has given up.
//!
//! Before KIP-890, a request does not say which of a producer's transactions it belongs to. A delayed EndTxn could
//! therefore end a later transaction (KAFKA-17754). A client retries such a request on a new connection, so any request
//! on an older connection is suspect, and is not executed.
//!
//! InitProducerId and TxnOffsetCommit also arrive on older connections in normal operation: from a standby producer, and
//! after a coordinator has moved. They get a retriable error. A client that then repeats the request has shown that it
//! still uses the connection. Any other suspect request closes its connection, and a client that is in fact waiting
//! there retries on a new one.
//!
//! This relies on clients that wait for ApiVersions on each connection, so that the broker sees their connections open
//! in order, and that do not repeat a request on one connection before its response.

use std::collections::BTreeMap;

use crate::coverage;
use crate::event::Event;
use crate::kafka::{ApiKey, ErrorCode, RequestHeader};
use crate::mutants::Mutant;
use crate::requests::connections::Reply;
use crate::requests::{Caller, Cx};

/// The memory for transactional ids, above which they are all forgotten.
const BYTES_MAX: usize = 8 * 1024 * 1024;
/// The size that an id counts for, apart from its name.
const ID_BYTES: usize = 96;
/// The number of connections of one id whose retry is expected. The oldest is forgotten first.
const RETRIES_MAX: usize = 4;

/// The decision to execute, reject or drop a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::requests) enum Admission {
    Execute,
    /// Respond with this retriable error.
    Retry(ErrorCode),
    /// The connection is closed, and the request needs no response.
    Closed,
}

/// The connections of one transactional id, by their numbers in the order of opening.
#[derive(Debug)]
struct Connections {
    /// The connection of the last executed request.
    current: Option<u64>,
    /// Any other connection with a lower number is suspect.
    trusted_from: u64,
    /// The suspect connections that got a retriable error.
    retrying: Vec<u64>,
}

/// The connection that each transactional id uses, during one term of a coordinator.
#[derive(Debug)]
pub(in crate::requests) struct NewestConnections {
    ids: BTreeMap<String, Connections>,
    bytes: usize,
    /// Connections with a lower number were open before `ids` started to be filled.
    complete_from: u64,
}

/// The error after which every client repeats this request on the same connection.
fn retriable_error(header: &RequestHeader) -> Option<ErrorCode> {
    match (header.api_key, header.api_version) {
        (ApiKey::InitProducerId, _) => Some(ErrorCode::ConcurrentTransactions),
        // kafkajs sends version 1, and retries no other error.
        (ApiKey::TxnOffsetCommit, ..=1) => Some(ErrorCode::UnknownTopicOrPartition),
        (ApiKey::TxnOffsetCommit, _) => Some(ErrorCode::CoordinatorLoadInProgress),
        _ => None,
    }
}

impl NewestConnections {
    pub(in crate::requests) fn new(cx: &Cx<'_>) -> Self {
        Self { ids: BTreeMap::new(), bytes: 0, complete_from: cx.connections.next_number() }
    }

    /// Decides on a request from the id's current producer, and closes its connection if the result says so.
    ///
    /// `may_have_moved` is set for a request that could do harm if its client has since talked to another leader. It is
    /// suspect on a connection that is older than this leader, unless the id has sent a request since.
    pub(in crate::requests) fn admit(
        &mut self,
        cx: &mut Cx<'_>,
        caller: &Caller,
        id: &str,
        may_have_moved: bool,
    ) -> Admission {
        let Some(number) = cx.connections.number(caller.conn) else {
            // The connection has closed, so the client has no use for the result.
            return Admission::Closed;
        };
        if !self.ids.contains_key(id) {
            if self.bytes > BYTES_MAX {
                *self = Self::new(cx);
            }
            self.bytes += ID_BYTES + id.len();
            self.ids.insert(id.to_owned(), Connections { current: None, trusted_from: 0, retrying: Vec::new() });
        }
        let known = self.ids.get_mut(id).expect("the id was just inserted");
        let trusted_from =
            if known.current.is_none() && may_have_moved { self.complete_from } else { known.trusted_from };
        let retriable_error = retriable_error(&caller.header);

        if known.current == Some(number) || number >= trusted_from || cx.planted(Mutant::StaleEndTxnAccepted) {
            known.trusted_from = known.trusted_from.max(number + 1);
        } else if let Some(error) = retriable_error {
            if !known.retrying.contains(&number) {
                if known.retrying.len() == RETRIES_MAX {
                    known.retrying.remove(0);
                }
                known.retrying.push(number);
                return Admission::Retry(error);
            }
            // The client may have given up a newer connection for this one.
            known.trusted_from = cx.connections.next_number();
        } else {
            cx.out.event(Event::Sometimes(coverage::TXN_CONNECTION_STALE));
            let reason = "a transactional request may be stale; the client will retry on a new connection";
            cx.connections.reply(caller.conn, caller.id, Reply::Close(reason.into()), cx.out);
            return Admission::Closed;
        }
        known.current = Some(number);
        if retriable_error.is_some() {
            // This may be the retry that another connection was expected to carry. A later one there would be stale.
            known.retrying.clear();
        }
        Admission::Execute
    }
}
