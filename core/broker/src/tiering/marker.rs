//! The marker: an empty object that proves that a broker's store is the cluster's. A wrong bucket, a missing mount and a
//! folder that is not shared all lack it. A broker that cannot read the marker neither uploads nor deletes.
//!
//! Until its first upload, a cluster can change its store: the brokers then create the marker again.

use bytes::Bytes;

use super::Cx;
use super::client::{Client, Owner};
use crate::controller::image::Image;
use crate::controller::tiering::TieringCommand;
use crate::coverage;
use crate::event::Event;
use crate::level::FeatureLevel;
use crate::object_store::{StoreCommand, StoreError, StoreHealth, StoreResult, names};
use crate::rng::mix;
use crate::time::Instant;

/// The number of review intervals between two reads of the marker.
const READ_EVERY: u64 = 60;

#[derive(Default, Debug)]
pub(super) struct Marker {
    pub(super) health: StoreHealth,
    in_flight: Option<Request>,
    /// Whether this broker has stored a marker that the cluster may adopt.
    has_candidate: bool,
    /// Whether this incarnation has read the marker. If that is missing later, a mount has failed.
    was_found: bool,
    /// Whether the last request was a read that found no marker.
    has_missed: bool,
    failures: u32,
    next_request: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Request {
    Create,
    Read,
    /// Deletes the candidate after another broker's was adopted.
    Discard,
    /// Stores the cluster's marker in a store that replaces one without uploads.
    Replace,
}

impl Marker {
    /// Reads the marker at the next opportunity, unless requests are backing off.
    pub(super) fn read_now(&mut self) {
        if self.failures == 0 {
            self.next_request = Instant::default();
        }
    }

    /// Returns whether the cluster loses nothing by adopting this store, as when a mistyped prefix has been corrected.
    fn may_replace(&self, image: &Image, cx: &Cx<'_>) -> bool {
        let is_unused = image.level() >= FeatureLevel::STORE_COUNTER
            && !image.tiering().counter.has_uploads
            && !image.was_controller_recovered();
        !self.was_found
            && cx.has_caught_up
            && is_unused
            && cx.peer_stores().all(|store| store.is_some_and(|it| it.health == StoreHealth::MarkerMissing))
    }

    pub(super) fn tick(&mut self, client: &mut Client, cx: &mut Cx<'_>) {
        let Some(image) = cx.replicas.image().filter(|_| cx.config.settings.store.is_some()) else { return };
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
            Some(adopted) if self.has_missed && self.may_replace(image, cx) => {
                (Request::Replace, StoreCommand::Put { name: name(adopted), bytes: Bytes::new() })
            }
            Some(adopted) => (Request::Read, StoreCommand::Get { name: name(adopted), range: None }),
        };
        self.in_flight = Some(request);
        client.begin(Owner::Marker, command, cx);
    }

    pub(super) fn is_reading(&self) -> bool {
        self.in_flight == Some(Request::Read)
    }

    /// Handles the result of a request, and returns the reason if it has failed.
    pub(super) fn done(&mut self, result: StoreResult, cx: &mut Cx<'_>) -> Option<String> {
        let request = self.in_flight.take();
        self.has_missed = result == Err(StoreError::Missing);
        let Err(error) = result else {
            if request != Some(Request::Replace) {
                self.failures = 0;
            }
            self.has_candidate = request == Some(Request::Create);
            if request == Some(Request::Read) {
                self.health = StoreHealth::Usable;
                self.was_found = true;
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
