//! Compares the counter in a broker's store with the cluster's, and raises both.
//!
//! A *check* lists the counts in the store. A count that the cluster does not know comes from another copy of the
//! cluster, so the store is *ahead*. A store without the current count is *behind*.
//!
//! A *round* reserves a ticket, stores it, checks, and records the ticket as the current count.
//!
//! # Guarantees
//!
//! - Of two copies of a cluster, at most one finishes rounds: each stores its count before it lists the other's.
//! - A copy of the store that lacks an object also lacks the count of every round that began after the upload.
//! - A store is called ahead or behind only by a broker whose image is newer than its listing.

use bytes::Bytes;

use super::Cx;
use super::client::{Client, Owner};
use super::marker::Marker;
use super::rounds::Rounds;
use crate::controller::tiering::counter::{CounterChange, CounterState};
use crate::object_store::names::{self, Count};
use crate::object_store::{AuditState, StoreCommand, StoreHealth, StoreOutput, StoreResult, Verdict};
use crate::time::Instant;

/// The review intervals between two rounds, for which the tasks of all partitions wait together.
const ROUND_EVERY: u64 = 4;
/// The review intervals after which an upload causes a round, unless a task has requested one.
const COUNT_UPLOADS_AFTER: u64 = 10;
/// The review intervals between two checks while any broker finds its store behind or ahead.
const RECHECK_EVERY: u64 = 10;
/// The review intervals after which a takeover is withdrawn, if no audit has run meanwhile.
const TAKEOVER_TIMEOUT: u64 = 120;
/// How often storing a ticket must fail before deletions go on without it.
const PUT_ATTEMPTS: u32 = 4;
/// The most old counts that are deleted after one round.
const DELETIONS_MAX: usize = 4;

/// A reason for a round that does not continue from the current count in the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Adoption {
    /// The store is behind, but has every listed segment.
    Intact,
    Takeover,
}

#[derive(Clone, Copy, Debug)]
struct Ticket {
    /// Its number is zero until the reservation has been applied.
    count: Count,
    round: u64,
    adoption: Option<Adoption>,
    is_stored: bool,
}

#[derive(Default, Debug)]
struct Listing {
    /// In descending order.
    counts: Vec<Count>,
    page: Option<String>,
    is_complete: bool,
    /// The number of the current count when the listing began.
    first_number: u64,
    /// The counts that have been current since then.
    recorded: Vec<Count>,
    /// Whether a read of the marker directly preceded it. Otherwise it may show a folder whose mount has gone.
    follows_marker: bool,
    /// Whether the image is newer than the listing.
    is_synced: bool,
    /// The round that only compares, if it is one.
    comparison: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
enum Request {
    Command(CounterChange),
    Put(Count),
    List,
    Delete(Count),
}

#[derive(Default, Debug)]
pub(super) struct Counter {
    pub(super) verdict: Verdict,
    in_flight: Option<Request>,
    /// Whether the image has caught up in this incarnation. An older one would accept an outdated store.
    has_synced: bool,
    ticket: Option<Ticket>,
    listing: Option<Listing>,
    is_listing_due: bool,
    has_read_marker: bool,
    awaits_marker: bool,
    /// The number of the current count at the last check, and the highest unknown one that a check has found.
    checked_number: u64,
    foreign_number: u64,
    /// The old counts to delete.
    old: Vec<Count>,
    failures: u32,
    failed_puts: u32,
    paused_until: Instant,
    next_round: Instant,
    next_recheck: Instant,
    /// Since when a takeover has been pending while no broker audits.
    stalled_since: Option<Instant>,
}

impl Counter {
    /// Schedules a check, because the marker has been read.
    pub(super) fn marker_read(&mut self) {
        self.awaits_marker = false;
        self.has_read_marker = true;
        self.is_listing_due = true;
    }

    /// Runs in each review interval, to notice a takeover that makes no progress.
    pub(super) fn watch_takeover(&mut self, audit: AuditState, cx: &Cx<'_>) {
        let is_pending = cx.replicas.image().is_some_and(|image| image.tiering().counter.takeover.is_some());
        let mut audits = cx.peer_stores().flatten().map(|store| store.audit).chain([audit]);
        let is_stalled = is_pending && audits.all(|audit| audit != AuditState::Running);
        self.stalled_since = is_stalled.then(|| self.stalled_since.unwrap_or(cx.now));
    }

    /// Starts the next request, if one is due.
    pub(super) fn run(
        &mut self,
        adoption: Option<Adoption>,
        rounds: &mut Rounds,
        marker: &mut Marker,
        client: &mut Client,
        cx: &mut Cx<'_>,
    ) {
        let Some(image) = cx.replicas.image() else { return };
        if !rounds.is_enabled {
            return;
        }
        let state = &image.tiering().counter;
        if let Some((listing, current)) = self.listing.as_mut().zip(state.current())
            && listing.recorded.last() != Some(&current)
        {
            listing.recorded.push(current);
        }
        if marker.health == StoreHealth::MarkerMissing {
            self.verdict = Verdict::Unknown;
        }
        if self.in_flight.is_some() || cx.now < self.paused_until {
            return;
        }
        let request = if self.stalled_since.is_some_and(|at| cx.now >= at + cx.settings().reviews(TAKEOVER_TIMEOUT)) {
            self.stalled_since = None;
            Some(Request::Command(CounterChange::Withdraw))
        } else if marker.health == StoreHealth::Usable {
            self.next(state, adoption, rounds, cx)
        } else {
            // The listing may come from another store.
            return self.discard_listing();
        };
        if self.awaits_marker {
            marker.read_now();
        }
        self.in_flight = request;
        let prefix = || names::counter_prefix(image.cluster());
        let command = match request {
            None => return,
            Some(Request::Command(change)) => {
                cx.counter_change = Some(change);
                return;
            }
            Some(Request::Put(count)) => {
                StoreCommand::Put { name: format!("{}{count}", prefix()), bytes: Bytes::new() }
            }
            Some(Request::Delete(count)) => StoreCommand::Delete { name: format!("{}{count}", prefix()) },
            Some(Request::List) => {
                StoreCommand::List { prefix: prefix(), page: self.listing.as_ref().and_then(|it| it.page.clone()) }
            }
        };
        client.begin(Owner::Counter, command, cx);
    }

    fn next(
        &mut self,
        state: &CounterState,
        adoption: Option<Adoption>,
        rounds: &mut Rounds,
        cx: &Cx<'_>,
    ) -> Option<Request> {
        if !self.has_synced {
            return Some(Request::Command(CounterChange::Sync));
        }
        if let Some(listing) = self.listing.take() {
            let request = match listing.is_complete {
                true => self.evaluate(&listing, state, adoption, rounds, cx),
                false => Some(Request::List),
            };
            if request.is_some() {
                self.listing = Some(listing);
                return request;
            }
        }
        // Another broker's adoption shows as a new current count, and its doubts may apply to this broker too.
        let is_doubted = self.verdict != Verdict::Current;
        let is_recheck_due = cx.now >= self.next_recheck && (is_doubted || cx.has_diverged_peer());
        if !self.is_listing_due && (is_recheck_due || (is_doubted && state.number != self.checked_number)) {
            self.awaits_marker = true;
        }
        if self.awaits_marker || cx.now < self.paused_until {
            return None;
        }
        if rounds.awaits_first_upload && !state.has_uploads {
            return Some(Request::Command(CounterChange::BeginUploads));
        }
        // A full store takes the ticket only after deletions. Those need a current store, so an adoption must not wait.
        let only_compares = !is_doubted && self.failed_puts >= PUT_ATTEMPTS && rounds.wanted > rounds.compared;
        let has_lost_reason = |ticket: Ticket| ticket.adoption.map_or(is_doubted, |it| Some(it) != adoption);
        if self.ticket.is_some_and(has_lost_reason) {
            self.ticket = None;
        }
        // If the current count has passed the ticket, that count serves as well.
        if let Some(Ticket { count, is_stored: false, .. }) = self.ticket
            && state.knows(count)
            && !self.is_listing_due
            && !only_compares
        {
            return Some(Request::Put(count));
        }
        if self.ticket.is_some() || self.is_listing_due {
            self.is_listing_due = false;
            self.listing = Some(Listing {
                first_number: state.number,
                recorded: state.current().into_iter().collect(),
                follows_marker: std::mem::take(&mut self.has_read_marker),
                comparison: only_compares.then(|| rounds.begin()),
                ..Listing::default()
            });
            return Some(Request::List);
        }
        self.old.pop().map(Request::Delete).or_else(|| self.begin_round(state, adoption, rounds, cx))
    }

    fn begin_round(
        &mut self,
        state: &CounterState,
        adoption: Option<Adoption>,
        rounds: &mut Rounds,
        cx: &Cx<'_>,
    ) -> Option<Request> {
        let has_uploaded =
            rounds.uploaded_at.is_some_and(|at| cx.now >= at + cx.settings().reviews(COUNT_UPLOADS_AFTER));
        let is_due = (rounds.wanted > rounds.counted || has_uploaded) && cx.now >= self.next_round;
        if adoption.is_none() && !(is_due && self.verdict == Verdict::Current) {
            return None;
        }
        let round = rounds.begin();
        let random = crate::rng::mix(cx.seed ^ crate::rng::mix(round));
        let above = match adoption {
            Some(Adoption::Takeover) => CounterState::end_of_history(self.foreign_number.max(state.number)),
            Some(Adoption::Intact) | None => 0,
        };
        if rounds.uploaded_at.take().is_some() {
            rounds.wanted = round;
        }
        let count = Count { number: 0, random };
        self.ticket = Some(Ticket { count, round, adoption, is_stored: false });
        Some(Request::Command(CounterChange::Reserve { random, above }))
    }

    /// Draws the conclusions from a complete listing. If it returns a request, it is called again afterwards.
    fn evaluate(
        &mut self,
        listing: &Listing,
        state: &CounterState,
        adoption: Option<Adoption>,
        rounds: &mut Rounds,
        cx: &Cx<'_>,
    ) -> Option<Request> {
        let is_listed = |count: &Count| listing.counts.contains(count);
        let own = self.ticket.map(|ticket| ticket.count).filter(|count| state.knows(*count) && is_listed(count));
        let is_adopting = self.ticket.is_some_and(|ticket| ticket.adoption == adoption) && adoption.is_some();
        let base = if is_adopting { own } else { None };
        // Lower counts are old ones of this cluster, or belong to a copy that has lost against it. Only an operator
        // may pass the counts of another copy.
        let lowest = match (base, adoption) {
            (Some(count), Some(Adoption::Takeover)) => count.number,
            _ => state.number,
        };
        let foreign = listing.counts.iter().find(|count| count.number >= lowest && !state.knows(**count));
        // The newest count that shows that this is the store in which the cluster counts.
        let proof = listing.recorded.iter().copied().rfind(is_listed);
        let verdict = if foreign.is_some() {
            Verdict::Ahead
        } else if proof.is_none() && !listing.follows_marker {
            self.awaits_marker = true;
            return None;
        } else if proof.is_some() || base.is_some() || state.number == 0 {
            Verdict::Current
        } else {
            Verdict::Behind
        };
        if verdict != Verdict::Current && (verdict != self.verdict || state.number != self.checked_number) {
            // The image may lack the ticket of another broker, or name a count that has since been deleted.
            if !listing.is_synced {
                if self.verdict == Verdict::Current {
                    self.verdict = Verdict::Unknown;
                }
                return Some(Request::Command(CounterChange::Sync));
            }
            // The pages of a listing can miss both a count that is stored meanwhile and the one that it replaces.
            if verdict == Verdict::Behind && state.number != listing.first_number {
                self.is_listing_due = true;
                return None;
            }
        }
        self.checked_number = state.number;
        self.next_recheck = cx.now + cx.settings().reviews(RECHECK_EVERY);
        self.foreign_number = self.foreign_number.max(foreign.map_or(0, |count| count.number));
        // An adopted store is the cluster's only once its count is the current one.
        if base.is_none() || verdict != Verdict::Current {
            self.verdict = verdict;
        }
        if verdict != Verdict::Current {
            // An adoption that has failed begins again with another ticket.
            if self.ticket.take_if(|ticket| ticket.is_stored).is_some() {
                self.pause(cx);
            }
            return None;
        }
        rounds.compared = listing.comparison.unwrap_or(rounds.compared);
        let Some(ticket) = &mut self.ticket else {
            self.failures = 0;
            return None;
        };
        if proof.is_some_and(|count| count.number >= ticket.count.number) {
            rounds.counted = ticket.round;
            self.finish_round(listing, state, cx);
        } else if let Some(own) = own {
            // Otherwise another broker has counted meanwhile, perhaps in another store, and the check is repeated.
            if base.is_some() || state.current().is_none_or(|count| is_listed(&count)) {
                return Some(Request::Command(CounterChange::Advance { from: state.number, to: own.number }));
            }
        } else if ticket.is_stored {
            // The store has acknowledged the ticket, and does not list it.
            ticket.is_stored = false;
            self.pause(cx);
        }
        None
    }

    fn finish_round(&mut self, listing: &Listing, state: &CounterState, cx: &Cx<'_>) {
        self.verdict = Verdict::Current;
        self.ticket = None;
        self.failures = 0;
        self.failed_puts = 0;
        self.next_round = cx.now + cx.settings().reviews(ROUND_EVERY);
        let old = listing.counts.iter().rev().filter(|count| count.number < state.number);
        self.old = old.take(DELETIONS_MAX).copied().collect();
    }

    fn pause(&mut self, cx: &Cx<'_>) {
        self.failures = self.failures.saturating_add(1);
        self.paused_until = cx.now + cx.settings().backoff(self.failures);
    }

    /// Handles a command that was applied, with any result, or that has timed out.
    pub(super) fn command_done(&mut self, is_applied: bool, cx: &Cx<'_>) {
        let Some(Request::Command(change)) = self.in_flight.take() else { return };
        self.has_synced |= is_applied;
        if let CounterChange::Reserve { random, .. } = change {
            let count = cx.replicas.image().and_then(|image| image.tiering().counter.ticket(random));
            self.ticket = self.ticket.zip(count).map(|(ticket, count)| Ticket { count, ..ticket });
            if self.ticket.is_none() {
                self.pause(cx);
            }
        }
        match &mut self.listing {
            Some(listing) if is_applied => listing.is_synced = true,
            Some(_) => self.discard_listing(),
            None => {}
        }
    }

    fn discard_listing(&mut self) {
        self.listing = None;
        self.is_listing_due = true;
    }

    /// Handles the result of a request, and returns the reason if its failure matters.
    pub(super) fn store_done(&mut self, result: StoreResult, cx: &Cx<'_>) -> Option<String> {
        match (self.in_flight.take()?, result) {
            // A store that protects its objects for a while is not failing.
            (Request::Delete(_), Err(_)) => self.old.clear(),
            (request, Err(error)) => {
                match request {
                    Request::List => self.discard_listing(),
                    _ => self.failed_puts = self.failed_puts.saturating_add(1),
                }
                self.pause(cx);
                return Some(error.to_string());
            }
            (Request::Put(_), Ok(_)) => {
                self.failed_puts = 0;
                self.has_read_marker = false;
                self.ticket.iter_mut().for_each(|ticket| ticket.is_stored = true);
            }
            (_, Ok(StoreOutput::Listed { objects, next })) => {
                let listing = self.listing.as_mut()?;
                let names = objects.iter().filter_map(|(name, _)| name.splitn(3, '/').nth(2));
                listing.counts.extend(names.filter_map(Count::parse));
                let has_passed_current = listing.counts.last().is_some_and(|it| it.number < listing.first_number);
                listing.is_complete = next.is_none() || has_passed_current;
                listing.page = next;
            }
            (_, Ok(_)) => {}
        }
        None
    }
}
