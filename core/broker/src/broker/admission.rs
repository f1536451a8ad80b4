//! Tells a host's [`InputQueue`](crate::input_queue::InputQueue) where an input waits, and which requests must wait for
//! memory.

use super::Broker;
use crate::effect::Input;
use crate::id::ConnId;
use crate::input_queue::{Class, FullShares, Origin};
use crate::kafka::ApiKey;
use crate::mutants::Mutant;
use crate::requests::listing_size::listing_bytes;

/// Returns where an input waits. Without a broker, no request counts as a listing.
#[inline]
pub fn origin(broker: Option<&Broker>, input: &Input) -> Origin {
    match input {
        Input::Request { conn, request, .. } => {
            let api = request.header.api_key;
            let listing = match broker {
                Some(broker) if !matches!(api, ApiKey::Produce | ApiKey::Fetch) => {
                    listing_bytes(&broker.view(), &broker.config.settings, &request.body)
                }
                _ => None,
            };
            Origin::Client(*conn, listing.map_or(Class::Request(api), |bytes| Class::Listing(bytes.ilog2() / 2)))
        }
        Input::Opened { conn, .. } | Input::Identified { conn, .. } => Origin::Client(*conn, Class::Other),
        Input::Closed { conn } => Origin::Client(*conn, Class::Closed),
        // A flush frees memory, so it must not wait behind a request that needs that memory.
        Input::Flushed { .. }
        | Input::Wake
        | Input::Peer { .. }
        | Input::Lost { .. }
        | Input::DiskDone { .. }
        | Input::Computed { .. }
        | Input::Stop
        | Input::DiskSpace(_)
        | Input::Discovered { .. }
        | Input::OlderPeer { .. }
        | Input::Called { .. }
        | Input::StoreDone { .. }
        | Input::StoreProgress { .. } => Origin::Broker,
    }
}

/// Returns whether a quota holds back the responses of a connection. Its requests then need no memory.
pub fn is_held_by_quota(broker: &Broker, conn: ConnId) -> bool {
    broker.connections.holds_responses(conn)
}

/// Returns the kinds of response that have used up their memory. A request starts while any is left, so one can always
/// finish.
#[inline]
pub fn full_shares(broker: &Broker) -> FullShares {
    let settings = &broker.config.settings;
    FullShares {
        fetch: broker.requests.fetch_bytes() >= settings.fetch_bytes.saturating_add(settings.first_batches_bytes),
        listings: broker.connections.listing_bytes() >= settings.listing_bytes
            && !broker.config.mutants.planted(Mutant::ListingsNeverWait),
    }
}
