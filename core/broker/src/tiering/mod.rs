//! Tiered storage (KIP-405): leaders copy sealed segments to an object store, replicas then drop their own copies, and
//! any replica serves the old offsets from the store.
//!
//! The list of remote segments is replicated state of each partition ([`RemoteLog`](crate::log::RemoteLog)). This module
//! holds only what a broker may forget at any time: the work in progress, and the cache.
//!
//! # Guarantees
//!
//! - A segment is listed only after the store has acknowledged its objects, and they match the segment's checksum.
//! - Local segments are dropped only after every chunk was read back with the right hash, and while a majority of the
//!   voters can use the store.
//! - Objects are deleted, and local segments dropped, only after a round of the [`counter`] has shown that the
//!   store is neither an older copy nor in use by another copy of the cluster.
//! - Produce requests, elections, starts and reads of local segments never wait for the store. A fetch that also
//!   reads remote segments waits for at most [`Settings::download_wait`].
//! - A failure of the store is never reported as an offset out of range, after which a consumer would skip its history.

mod audit;
mod cache;
mod check;
mod chunks;
mod client;
mod counter;
mod health;
mod marker;
mod plan;
mod read;
mod repeats;
mod rounds;
mod step;
mod sweep;
mod tasks;
mod unreadable;
mod upload;
mod verify;

use std::collections::BTreeSet;

use audit::Audit;
use cache::{Cache, Content, Reader};
use client::{Client, Owner};
use counter::Counter;
use health::Operation;
use marker::Marker;
use read::Attempt;
use tasks::{TaskId, Tasks};
use unreadable::Unreadable;

use crate::cluster_view::peers::Peers;
use crate::compute::Job;
use crate::config::Config;
use crate::controller::tiering::TieringCommand;
use crate::controller::tiering::counter::CounterChange;
use crate::coverage;
use crate::effect::Effects;
use crate::event::Event;
use crate::id::{NodeId, Offset, OpId, RaftGroupId};
use crate::level::FeatureLevel;
use crate::log::{Candidate, Fetch, Fetched, TierChange, check_fetched};
use crate::object_store::{AuditState, StoreError, StoreHealth, StoreResult, StoreSettings, StoreStatus, Verdict};
use crate::replica::Replicas;
use crate::requests::{Miss, Search};
use crate::time::{Duration, Instant, Timestamp};
pub(crate) use client::StoreTraffic;
pub(crate) use plan::has_reached_copy_lag;
pub(crate) use read::Tier;
pub(crate) use step::Done;

/// The number of review intervals for which an abandoned read keeps its entries in the cache.
const CLAIM_REVIEWS: u64 = 30;
/// The number of review intervals for which the store must be impaired before the broker gives up leaderships.
const HANDOVER_REVIEWS: u64 = 8;
/// The limits on reporting the last error, which is part of every gossip round.
const ERROR_SHOWN_FOR: Duration = Duration::from_secs(60 * 60);
const ERROR_CHARS_MAX: usize = 500;

/// The broker resources that tiering borrows for one call.
pub(crate) struct Cx<'a> {
    pub(crate) now: Instant,
    /// The wall clock, unless it is not trusted.
    pub(crate) time: Option<Timestamp>,
    /// The timestamp for proposals.
    pub(crate) stamp: Timestamp,
    pub(crate) seed: u64,
    pub(crate) has_caught_up: bool,
    pub(crate) config: &'a Config,
    pub(crate) replicas: &'a mut Replicas,
    pub(crate) peers: &'a Peers,
    /// The jobs to start, each with the number for [`Tiering::step_done`].
    pub(crate) jobs: Vec<(u64, Job)>,
    /// The commands to send to the controller. They may be lost.
    pub(crate) commands: Vec<TieringCommand>,
    /// The change of the counter to submit. Its end is reported to [`Tiering::command_done`].
    pub(crate) counter_change: Option<CounterChange>,
    pub(crate) out: &'a mut Effects,
}

impl Cx<'_> {
    fn settings(&self) -> StoreSettings {
        self.config.settings.store.unwrap_or_default()
    }

    fn store_of(&self, peer: NodeId) -> Option<&StoreStatus> {
        self.peers.store(peer, self.config.settings.broker_session_timeout)
    }

    /// Returns the state of the store of each other broker that may have one, which is `None` while the broker is down.
    fn peer_stores(&self) -> impl Iterator<Item = Option<&StoreStatus>> {
        let brokers = self.replicas.image().into_iter().flat_map(|image| {
            image.brokers().keys().filter(|node| **node != self.config.node && image.role(**node).is_broker())
        });
        brokers.map(|node| self.store_of(*node)).filter(|store| store.is_none_or(|it| it.health != StoreHealth::Absent))
    }

    fn has_diverged_peer(&self) -> bool {
        self.peer_stores().flatten().any(|store| matches!(store.verdict, Verdict::Behind | Verdict::Ahead))
    }

    fn is_enabled(&self) -> bool {
        self.replicas.level() >= FeatureLevel::TIERED_STORAGE
    }
}

/// A broker's use of its object store.
#[derive(Default, Debug)]
pub(crate) struct Tiering {
    client: Client,
    marker: Marker,
    counter: Counter,
    audit: Audit,
    /// Since when the store has been outdated or ahead, and which of the two.
    diverged: Option<(Instant, StoreHealth)>,
    /// Since when the store has been in a state in which other brokers should lead.
    impaired_since: Option<Instant>,
    cache: Cache,
    unreadable: Unreadable,
    tasks: Tasks,
    /// The partitions that the current review has yet to visit, and how many it visits on each tick.
    unreviewed: Vec<RaftGroupId>,
    reviews_per_tick: usize,
    next_review: Instant,
    last_tick: Instant,
}

impl Tiering {
    pub(crate) fn status(&self, config: &Config, now: Instant) -> StoreStatus {
        let health = match self.health() {
            StoreHealth::Absent if config.settings.store.is_some() => StoreHealth::Unchecked,
            health => health,
        };
        let explanation = self.audit.explain(health).map(|text| (self.diverged.map_or(now, |(at, _)| at), text));
        let error = explanation.as_ref().or(self.client.traffic.last_error.as_ref());
        let mut error = error.map(|(at, reason)| (*at, reason));
        if explanation.is_none() {
            error = self.tasks.repeats.failure().or(error);
        }
        let error = error.map(|(at, reason)| (now.since(at), reason));
        let error = error.filter(|(age, _)| health != StoreHealth::Usable || *age < ERROR_SHOWN_FOR);
        let last_error = error.map(|(age, it)| (age, it.chars().take(ERROR_CHARS_MAX).collect()));
        StoreStatus {
            health,
            last_error,
            verdict: self.verdict(),
            audit: self.audit.state,
            is_harmless: self.is_harmless(),
        }
    }

    /// Describes the remote records that this broker knows to be unreadable, if there are any.
    pub(crate) fn problem(
        &self,
        node: NodeId,
        replicas: &Replicas,
        name_of: impl Fn(RaftGroupId) -> String,
    ) -> Option<String> {
        let cause = if self.audit.has_found_loss() {
            "the store lacks their objects. `tidelog cluster status` names the offsets and the next step".to_owned()
        } else {
            self.unreadable.describe(replicas, name_of)?
        };
        Some(format!("broker {node} cannot read records that only the object store had: {cause}"))
    }

    /// Returns whether requests are failing, but only such as would fail on any other leader too.
    fn is_harmless(&self) -> bool {
        self.health() == StoreHealth::Failing && !self.client.operations.failing().any(Operation::moves_leaders)
    }

    /// See [`StoreStatus::rank`].
    pub(crate) fn rank(&self) -> u8 {
        StoreStatus { health: self.health(), is_harmless: self.is_harmless(), ..StoreStatus::default() }.rank()
    }

    fn verdict(&self) -> Verdict {
        if self.marker.health == StoreHealth::Usable { self.counter.verdict } else { Verdict::Unknown }
    }

    /// Returns what the marker and the counter show, whether or not other requests succeed.
    fn identity(&self) -> StoreHealth {
        if self.marker.health != StoreHealth::Usable || !self.tasks.rounds.is_enabled {
            return self.marker.health;
        }
        match self.counter.verdict {
            Verdict::Ahead => StoreHealth::Ahead,
            Verdict::Behind => StoreHealth::Outdated,
            _ if self.audit.state == AuditState::Lacking => StoreHealth::Outdated,
            // Uploads would keep the audit of a takeover from ending.
            Verdict::Current if self.audit.state == AuditState::Idle => StoreHealth::Usable,
            Verdict::Current | Verdict::Unknown => StoreHealth::Unchecked,
        }
    }

    pub(crate) fn health(&self) -> StoreHealth {
        let has_bad_object = self.unreadable.has_any() || self.tasks.repeats.failure().is_some();
        match (self.identity(), self.client.operations.failing().next()) {
            (StoreHealth::Usable | StoreHealth::Unchecked, Some(operation)) => operation.health(),
            (StoreHealth::Usable, None) if has_bad_object => StoreHealth::Failing,
            (identity, _) => identity,
        }
    }

    /// Returns whether replicas with a better store should take over this broker's tiered partitions.
    pub(crate) fn should_hand_over(&self, settings: &StoreSettings, now: Instant) -> bool {
        self.impaired_since.is_some_and(|since| now >= since + settings.reviews(HANDOVER_REVIEWS))
    }

    pub(crate) fn traffic(&self) -> &StoreTraffic {
        &self.client.traffic
    }

    pub(crate) fn cache_bytes(&self) -> u64 {
        self.cache.bytes
    }

    /// Keeps a slow request from counting as hanging, which would move the leaderships and abandon their uploads.
    pub(crate) fn store_progress(&mut self, op: OpId, now: Instant) {
        self.client.progressed(op, now);
    }

    fn is_store_usable(&self) -> bool {
        self.identity() == StoreHealth::Usable
    }

    /// Runs on each tick. `settings` are the broker's, with the rates of its dynamic configs.
    pub(crate) fn tick(&mut self, settings: &StoreSettings, cx: &mut Cx<'_>) {
        let elapsed = cx.now.since(std::mem::replace(&mut self.last_tick, cx.now));
        self.cache.throttle.refill(settings.fetch_bytes_per_second, elapsed);
        self.tasks.tick(settings.copy_bytes_per_second, elapsed);
        self.cache.tick(cx.now);
        self.tasks.rounds.is_enabled = cx.replicas.level() >= FeatureLevel::STORE_COUNTER;
        self.check_store(cx);
        let is_store_usable = self.is_store_usable();
        if cx.now >= self.next_review && self.unreviewed.is_empty() {
            self.next_review = cx.now + settings.review_every;
            self.cache.review(cx.now);
            self.review_store(cx);
            plan::review_purges(&mut self.tasks, is_store_usable, cx);
            if let Some(image) = cx.replicas.image() {
                let topics = image.tiering().topics().filter_map(|id| image.topic(id));
                self.unreviewed.extend(topics.flat_map(|topic| &topic.partitions).map(|partition| partition.group));
            }
            let ticks = cx.config.settings.ticks_in(settings.review_every).max(1);
            self.reviews_per_tick = self.unreviewed.len().div_ceil(ticks as usize);
        }
        for group in self.unreviewed.split_off(self.unreviewed.len().saturating_sub(self.reviews_per_tick)) {
            plan::review(&mut self.tasks, group, is_store_usable, cx);
        }
    }

    /// Starts the next requests for the marker and the counter.
    fn check_store(&mut self, cx: &mut Cx<'_>) {
        let progress = |it: &Self| (it.is_store_usable(), it.tasks.rounds.counted, it.tasks.rounds.compared);
        let before = progress(self);
        let adoption = self.audit.adoption(self.verdict(), cx);
        self.counter.run(adoption, &mut self.tasks.rounds, &mut self.marker, &mut self.client, cx);
        self.marker.tick(&mut self.client, cx);
        if progress(self) != before {
            self.tasks.review(cx, |_, _| false);
        }
    }

    /// Continues the audit, and follows the health of the store.
    fn review_store(&mut self, cx: &mut Cx<'_>) {
        self.client.review(cx);
        self.tasks.repeats.review(cx);
        self.unreadable.review(&mut self.cache.throttle, &mut self.client, cx);
        if self.marker.health == StoreHealth::Usable {
            self.audit.review(self.counter.verdict, &mut self.tasks, cx);
        }
        self.counter.watch_takeover(self.audit.state, cx);
        let identity = self.identity();
        let is_impaired = !matches!(identity, StoreHealth::Usable | StoreHealth::Unchecked)
            || self.client.operations.failing().any(Operation::moves_leaders);
        self.impaired_since = is_impaired.then(|| self.impaired_since.unwrap_or(cx.now));
        let has_begun = is_impaired && self.impaired_since == Some(cx.now);
        if has_begun && identity == StoreHealth::Usable {
            // If these requests fail too, their repetition later shows the recovery.
            self.marker.read_now();
            self.tasks.rounds.uploaded_at.get_or_insert(cx.now);
        }
        if let Some(explanation) = self.audit.explain(identity)
            && self.diverged.is_none_or(|(_, known)| known != identity)
        {
            self.diverged = Some((cx.now, identity));
            let is_ahead = identity == StoreHealth::Ahead;
            cx.out.event(Event::Sometimes(if is_ahead { coverage::STORE_AHEAD } else { coverage::STORE_OUTDATED }));
            cx.out.event(Event::Note(format!("cannot use the object store: {explanation}")));
        } else if identity == StoreHealth::Usable && self.diverged.take().is_some() {
            cx.out.event(Event::Progress("the object store is usable again".to_owned()));
        }
    }

    /// Handles the end of [`Cx::counter_change`].
    pub(crate) fn command_done(&mut self, is_applied: bool, cx: &mut Cx<'_>) {
        self.counter.command_done(is_applied, cx);
        self.check_store(cx);
    }

    /// Starts the requests that are ready. Call it after every other call that changes this state.
    pub(crate) fn run(&mut self, cx: &mut Cx<'_>) {
        self.cache.download(&mut self.client, cx);
        self.tasks.run(self.is_store_usable(), &mut self.client, cx);
    }

    /// Continues with a partition that has applied a change to its list.
    pub(crate) fn applied(&mut self, group: RaftGroupId, change: TierChange, cx: &mut Cx<'_>) {
        if cx.replicas.get(group).is_none_or(|replica| !replica.raft.serving()) {
            return;
        }
        match change {
            TierChange::Uploaded { segment, .. } => {
                // A rejected segment is not uploaded again before the task's pause is over.
                if cx.replicas.get(group).is_some_and(|it| it.machine.log.remote.end() == Some(segment.end)) {
                    self.tasks.applied(TaskId::Upload(group));
                    self.tasks.rounds.uploaded_at.get_or_insert(cx.now);
                    plan::warn_of_long_list(group, cx);
                }
            }
            TierChange::LocalStart(_) => self.tasks.applied(TaskId::Verification(group)),
            TierChange::Unlist(_) => self.tasks.end(TaskId::Upload(group)),
            TierChange::Lose(_) | TierChange::End => return,
        }
        let is_store_usable = self.is_store_usable();
        plan::review(&mut self.tasks, group, is_store_usable, cx);
    }

    pub(crate) fn store_done(&mut self, op: OpId, result: StoreResult, cx: &mut Cx<'_>) {
        let pending = self.client.end(op, &result, cx);
        let has_responded = !matches!(result, Err(StoreError::Failed(_)));
        let failure = match pending.owner {
            Owner::Marker => {
                if self.marker.is_reading() && result.is_ok() {
                    self.counter.marker_read();
                }
                self.marker.done(result, cx)
            }
            Owner::Counter => self.counter.store_done(result, cx),
            Owner::Probe => result.err().map(|error| error.to_string()),
            Owner::Cache(key) => {
                let group = self.cache.reader_of(key);
                let failure = self.cache.done(key, result, cx.now + cx.settings().review_every);
                // An outage says nothing about an object.
                if has_responded {
                    if let (Some(group), Some(_)) = (group, &failure) {
                        self.unreadable.suspect(group, key, &pending.name);
                    }
                    self.unreadable.record(key, failure.is_none());
                }
                failure
            }
            Owner::Check(key) => {
                let failure = Content::verify(key, result).err();
                if has_responded {
                    self.unreadable.record(key, failure.is_none());
                }
                self.unreadable.checked(failure.is_none(), cx);
                failure.map(|error| error.to_string())
            }
            Owner::Task(number) => {
                self.tasks.done(number, Done::Store(result), &mut self.client, cx).map(|error| error.to_string())
            }
        };
        self.take_verdicts(cx);
        if let Some(reason) = failure {
            self.client.report_failure(&pending, &reason, cx);
        }
        if matches!(pending.owner, Owner::Marker | Owner::Counter) {
            self.check_store(cx);
        }
    }

    /// Handles the result of a task's read or job.
    pub(crate) fn step_done(&mut self, number: u64, done: Done, cx: &mut Cx<'_>) {
        self.tasks.done(number, done, &mut self.client, cx);
        self.take_verdicts(cx);
    }

    /// Acts on a verification or an audit that has just ended.
    fn take_verdicts(&mut self, cx: &Cx<'_>) {
        if let Some((group, from)) = self.tasks.incomplete.take() {
            plan::upload_again(&mut self.tasks, group, from, cx);
        }
        if let Some((group, segments)) = self.tasks.audited.take() {
            self.audit.record(group, segments);
        }
    }

    /// Takes the partitions whose reads should be attempted again.
    pub(crate) fn take_woken(&mut self) -> BTreeSet<RaftGroupId> {
        std::mem::take(&mut self.cache.woken)
    }

    /// Attempts a read of an offset for which [`Log::is_remote`](crate::log::Log::is_remote) holds.
    pub(crate) fn read(
        &mut self,
        group: RaftGroupId,
        fetch: Fetch,
        committed: bool,
        cx: &Cx<'_>,
    ) -> Result<Tier<Fetched>, Miss> {
        let reader = Reader { group, from: fetch.from, time: None };
        let result = self.attempt(reader, cx, |attempt, streak| attempt.read(fetch, committed, streak));
        if let Ok(Tier::Remote(fetched)) = &result {
            test_check!(cx.replicas.checks, check_fetched(&fetch, &fetched.batches, true));
        }
        // A batch that did not fit into this response stays claimed for a later one.
        let is_left = matches!(&result, Ok(Tier::Remote(fetched)) if fetched.batches.is_empty());
        if !is_left && !matches!(result, Err(Miss::Loading)) {
            self.cache.release(reader);
        }
        result
    }

    /// Returns when a read that is loading stops waiting for more than its first batch.
    pub(crate) fn download_due(&self, group: RaftGroupId, from: Offset) -> Option<Instant> {
        self.cache.due(Reader { group, from, time: None })
    }

    /// Attempts a search that starts at such an offset.
    pub(crate) fn find(&mut self, group: RaftGroupId, search: Search, cx: &Cx<'_>) -> Result<Tier<Candidate>, Miss> {
        let (from, time) = match search {
            Search::Since(from, at_least) => (from, at_least),
            Search::MaxTimestamp(from) => (from, Timestamp(i64::MIN)),
        };
        let reader = Reader { group, from, time: Some(time) };
        let result = self.attempt(reader, cx, |attempt, _| match search {
            Search::Since(..) => attempt.find_timestamp(from, time),
            Search::MaxTimestamp(_) => attempt.find_max_timestamp(from),
        });
        if !matches!(result, Err(Miss::Loading)) {
            // An equal search may wait for this claim, and has no deadline.
            self.cache.revoke(reader);
        }
        result
    }

    fn attempt<T>(
        &mut self,
        reader: Reader,
        cx: &Cx<'_>,
        read: impl FnOnce(&mut Attempt<'_>, u32) -> Result<T, Miss>,
    ) -> Result<T, Miss> {
        let settings = cx.config.settings.store.ok_or(Miss::Failed)?;
        let log = &cx.replicas.get(reader.group).ok_or(Miss::Failed)?.machine.log;
        test_assert!(
            log.checks,
            log.is_remote(reader.from),
            "the list serves only the live offsets below the first local segment"
        );
        let named = cx.replicas.image().zip(log.remote.generation());
        let prefix = named.and_then(|(image, it)| plan::prefix(image, reader.group, it)).ok_or(Miss::Failed)?;
        let expires = cx.now + settings.reviews(CLAIM_REVIEWS);
        let wait = cx.config.settings.download_wait(cx.replicas.image(), cx.config.node);
        self.cache.limit = settings.cache_bytes;
        let streak = self.cache.attempt(reader, expires);
        read(&mut Attempt { cache: &mut self.cache, log, prefix, reader, now: cx.now, wait, expires }, streak)
    }

    pub(crate) fn check(&self) {
        self.cache.check();
    }
}
