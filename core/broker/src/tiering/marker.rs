//! The marker: an empty object that proves that a broker's store is the cluster's. A wrong bucket, a missing mount and a
//! folder that is not shared all lack it. A broker that cannot read the marker neither uploads nor deletes.

use bytes::Bytes;

use super::Cx;
use super::client::{Client, Owner};
use crate::controller::tiering::TieringCommand;
use crate::coverage;
use crate::event::Event;
use crate::rng::mix;
use crate::store::{StoreCommand, StoreError, StoreHealth, StoreResult, names};
use crate::time::Instant;

/// The number of review intervals between two reads of the marker.
const READ_EVERY: u64 = 60;

#[derive(Default, Debug)]
pub(super) struct Marker {
    pub(super) health: StoreHealth,
    in_flight: Option<Request>,
    /// Whether this broker has stored a marker that the cluster may adopt.
    has_candidate: bool,
    failures: u32,
    next_request: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Request {
    Create,
    Read,
    /// Deletes the candidate after another broker's was adopted.
    Discard,
}

impl Marker {
    pub(super) fn tick(&mut self, client: &mut Client, cx: &mut Cx<'_>) {
        let Some(image) = cx.replicas.image().filter(|_| cx.options.store.is_some()) else { return };
        if self.health == StoreHealth::Absent {
            self.health = StoreHealth::Unchecked;
        }
        if self.in_flight.is_some() || cx.now < self.next_request || !cx.is_enabled() {
            return;
        }
        let candidate = mix(cx.seed);
        let name = |random| names::marker(image.cluster(), random);
        let (request, command) = match image.tiering().marker() {
            None if self.has_candidate => {
                self.next_request = cx.now + cx.config.settings.gossip_every;
                return cx.commands.push(TieringCommand::RecordMarker(candidate));
            }
            // An image that is still catching up may lack a marker that the cluster has.
            None if !cx.has_caught_up => return,
            None => (Request::Create, StoreCommand::Put { name: name(candidate), bytes: Bytes::new() }),
            Some(adopted) if std::mem::take(&mut self.has_candidate) && adopted != candidate => {
                (Request::Discard, StoreCommand::Delete { name: name(candidate) })
            }
            Some(adopted) => (Request::Read, StoreCommand::Get { name: name(adopted), range: None }),
        };
        self.in_flight = Some(request);
        client.begin(Owner::Marker, command, cx.out);
    }

    /// Handles the result of a request, and returns the reason if it has failed.
    pub(super) fn done(&mut self, result: StoreResult, cx: &mut Cx<'_>) -> Option<String> {
        let request = self.in_flight.take();
        let Err(error) = result else {
            self.failures = 0;
            self.has_candidate = request == Some(Request::Create);
            if request == Some(Request::Read) {
                self.health = StoreHealth::Usable;
                self.next_request = cx.now + cx.settings().reviews(READ_EVERY);
            }
            return None;
        };
        self.failures = self.failures.saturating_add(1);
        self.next_request = cx.now + cx.settings().backoff(self.failures);
        if error == StoreError::Missing {
            self.health = StoreHealth::MarkerMissing;
            cx.out.event(Event::Sometimes(coverage::MARKER_MISSING));
            return Some(MISSING.to_owned());
        }
        // An outage does not disprove that the store is the wrong one.
        if self.health != StoreHealth::MarkerMissing {
            self.health = StoreHealth::Unreachable;
        }
        Some(error.to_string())
    }
}

const MISSING: &str = "the store lacks this cluster's marker, so the broker neither uploads nor deletes. Check that its \
                       rsm.config settings name the same bucket, folder and key prefix as those of the other brokers";
