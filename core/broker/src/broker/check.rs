//! Assertions about one step of a running broker: it did all the work that its input and its timers required, and no
//! other work.
//!
//! Clients rarely notice a violation, because a later tick or a retry makes up for the missed work. These assertions
//! are disabled in a broker with a planted bug, since planted bugs exist to test the external checkers.

use std::collections::{BTreeMap, BTreeSet};

use super::{Broker, Phase, REGISTER_EVERY};
use crate::controller::command::Command;
use crate::disk::{DiskCommand, DiskError};
use crate::effect::{Effect, Effects, Input};
use crate::event::Event;
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};
use crate::journal::Journal;
use crate::level::FeatureLevel;
use crate::limits::STRANGE_ROUTES_MAX;
use crate::mutants::Mutants;
use crate::peer_protocol::{Envelope, SnapshotBody, SnapshotMessage};
use crate::replica::{BeforeRequest, BeforeTick, FollowersInWindow, Replicas};
use crate::retention_settings;
use crate::time::{Instant, Now};

/// The broker state before a step, which [`Broker::check_after`] compares against.
#[derive(Debug)]
pub struct BeforeStep {
    /// The deadlines of the next tick, gossip round, journal size check, registration and heartbeat.
    timers: [Instant; 5],
    wake_at: Option<Instant>,
    throttling: bool,
    followers: FollowersInWindow,
    full: Option<Instant>,
    /// Whether the step's input is a disk-full error.
    disk_full: bool,
    retention_cursor: RaftGroupId,
    window_full_at: u64,
    command: Option<(u64, Instant)>,
    rejected_messages: u64,
    strays: u64,
    routes: BTreeMap<RaftGroupId, (NodeId, Term, bool)>,
    /// The Raft groups with a running replica.
    groups: Vec<RaftGroupId>,
    trigger: Trigger,
}

/// What triggered a step. `Other` covers the remaining inputs, and any input that coincides with a tick or
/// arrives between its slices.
#[derive(Debug)]
enum Trigger {
    Tick(Tick),
    Peer(NodeId, Box<Envelope>),
    /// A broker was lost. Holds the leader that each local replica knew before the step.
    Lost(NodeId, Vec<(RaftGroupId, NodeId)>),
    Request(BeforeRequest),
    Other,
}

#[derive(Debug)]
struct Tick {
    replicas: BeforeTick,
    notified: BTreeSet<NodeId>,
    transferring: Option<RaftGroupId>,
    /// Whether that transfer was in flight. After its end, another cause, such as a full disk, may begin the next.
    was_in_flight: bool,
    waits: Vec<(RaftGroupId, ReplicaId, Instant)>,
    full: bool,
}

fn is_transferring(replicas: &Replicas, group: Option<RaftGroupId>) -> bool {
    group.and_then(|group| replicas.get(group)).is_some_and(|replica| replica.raft.is_transferring_leadership())
}

impl Broker {
    /// Returns the journal if these checks apply: the broker is running and has no planted bug.
    fn check_journal(&self) -> Option<&Journal> {
        let enabled = matches!(self.phase, Phase::Running) && self.config.mutants == Mutants::default();
        self.storage.journal.as_ref().filter(|_| enabled)
    }

    /// Asserts that the broker's components agree with each other and have no work left undone. This is a cheaper
    /// subset of [`Broker::check`].
    pub fn check_settled(&self) {
        let Some(journal) = self.check_journal() else { return };
        self.replicas.check_settled(journal, &self.config, |group| self.storage.check_in_flight(group));
        self.cluster.leaders.check(&self.replicas, self.config.node);
        for (group, read) in self.reads.keys() {
            assert!(
                self.replicas.get(*group).is_some_and(|it| it.machine.log.is_reading(*read)),
                "every pending read is in flight in its log"
            );
        }
        assert!(!self.requests.changed, "pending requests were notified of every change");
    }

    /// Returns a bit set of the uncommon conditions that hold now. A step is worth checking if this value has not been
    /// seen before.
    pub fn check_circumstances(&self, now: Now) -> u8 {
        let ticks = now.mono >= self.next_tick;
        let bits = [
            ticks,
            now.mono >= self.next_gossip,
            self.throttling,
            self.storage.full.is_some(),
            ticks && self.cluster.commands.check_oldest().is_some(),
            ticks && self.replicas.check_is_repairing(),
            ticks && self.cluster.preferred.check_is_due(now.mono, &self.config),
        ];
        bits.into_iter().fold(0, |all, bit| (all << 1) | u8::from(bit))
    }

    /// Captures the broker's state before it receives `input`. Returns `None` unless the broker is running without a
    /// planted bug.
    pub fn check_before(&self, now: Now, input: &Input) -> Option<BeforeStep> {
        let journal = self.check_journal()?;
        let trigger = match (input, now.mono >= self.next_tick) {
            // The step that ends a hold appends the proposals of earlier steps.
            _ if self.replicas.next_tick_slice().is_some() || self.replicas.hold.is_on => Trigger::Other,
            _ if self.stopping.is_some() => Trigger::Other,
            (Input::Wake, true) => {
                let (transferring, waits) = self.cluster.preferred.check_waits();
                let replicas = self.replicas.check_before_tick(journal, &self.config);
                let full = journal.is_full() || self.replicas.loads.full > 0;
                let was_in_flight = is_transferring(&self.replicas, transferring);
                let notified = self.replicas.check_notified();
                Trigger::Tick(Tick { replicas, notified, transferring, was_in_flight, waits, full })
            }
            (Input::Peer { from, envelope }, false) => Trigger::Peer(*from, Box::new(envelope.clone())),
            (Input::Lost { node }, false) => {
                let leaders = self.replicas.iter().filter_map(|(group, it)| Some((group, it.raft.leader()?.0)));
                Trigger::Lost(*node, leaders.collect())
            }
            (Input::Request { .. }, false) => Trigger::Request(self.replicas.check_before_request()),
            _ => Trigger::Other,
        };
        let (retention_cursor, window_full_at) = self.replicas.check_cursors();
        Some(BeforeStep {
            timers: self.check_timers(),
            wake_at: self.wake_at.filter(|_| !matches!(input, Input::Wake)),
            throttling: self.throttling,
            followers: self.replicas.check_followers_in_window(),
            full: self.storage.full,
            disk_full: matches!(input, Input::DiskDone { result: Err(DiskError::Full), .. }),
            retention_cursor,
            window_full_at,
            command: self.cluster.commands.check_oldest(),
            rejected_messages: self.replicas.rejected_messages(),
            strays: self.cluster.dropped_envelopes(),
            routes: self.cluster.leaders.check_routes(),
            groups: self.replicas.iter().map(|(group, _)| group).collect(),
            trigger,
        })
    }

    fn check_timers(&self) -> [Instant; 5] {
        [self.next_tick, self.next_gossip, self.next_journal_check, self.next_register, self.next_heartbeat]
    }

    /// Asserts that the step since [`Broker::check_before`] did all required work. `out` must hold the output of that
    /// step only.
    pub fn check_after(&self, before: &BeforeStep, out: &Effects) {
        let Some(journal) = self.check_journal() else { return };
        let sent = self.check_effects(before, out);
        let [_, gossip_due, _, _, heartbeat_due] = self.check_cadence(before);
        self.check_pressure(before, journal, out);
        self.replicas.check_followers_kept(&before.followers);
        self.cluster.commands.check_step(before.command, self.now.mono);
        if self.replicas.check_cursors().1 > before.window_full_at {
            self.replicas.check_trimmed(self.config.settings.window_bytes);
        }
        let serves = out.events.iter().any(|event| matches!(event, Event::Serving { .. }));
        assert!(
            gossip_due || serves || sent.iter().all(|it| it.leading.is_empty()),
            "leadership is announced only when gossip is due or a leader starts serving"
        );
        assert!(
            heartbeat_due || sent.iter().all(|it| it.quiescent.is_none()),
            "quiescent lists are sent only when a heartbeat is due"
        );
        // An applied entry may change anything, so the remaining checks do not hold.
        if out.events.iter().any(|event| matches!(event, Event::Applied { .. })) {
            return;
        }
        // They also assume that a tick has reached all replicas.
        if self.replicas.next_tick_slice().is_some() {
            return;
        }
        let snapshot_messages: Vec<&SnapshotMessage> = sent.iter().flat_map(|envelope| &envelope.copies).collect();
        self.check_routes(before);
        match &before.trigger {
            Trigger::Tick(tick) => {
                self.replicas.check_tick(&tick.replicas, &snapshot_messages, &self.config);
                if tick.was_in_flight && is_transferring(&self.replicas, tick.transferring) {
                    let (transferring, _) = self.cluster.preferred.check_waits();
                    assert_eq!(transferring, tick.transferring, "only one leadership transfer is in flight");
                }
                self.cluster.preferred.check_tick(
                    tick.transferring,
                    &tick.waits,
                    self.now.mono,
                    &self.cluster.peers,
                    &self.replicas,
                    &self.config,
                );
                self.check_retention(before.retention_cursor, tick.full, &snapshot_messages, out);
                self.storage.check_seal(self.now.mono, &self.config);
                self.check_notified(tick, gossip_due, heartbeat_due, &sent);
                assert!(
                    self.has_caught_up() || !self.waits_for().is_empty(),
                    "a ready broker is recorded as caught up"
                );
            }
            Trigger::Peer(from, envelope) if self.check_is_accepted(before, envelope) => {
                self.check_received(before, *from, envelope, &snapshot_messages)
            }
            Trigger::Request(leaders) => self.replicas.check_request(leaders, self.now.mono),
            Trigger::Lost(node, leaders) => {
                assert_eq!(self.cluster.newest_of(*node), None, "a lost broker's feature level is forgotten");
                self.replicas.check_lost(*node, leaders, &self.config);
            }
            Trigger::Peer(..) | Trigger::Other => {}
        }
    }

    /// Asserts that no effect is empty or redundant. Returns the envelopes that were sent.
    fn check_effects<'a>(&self, before: &BeforeStep, out: &'a Effects) -> Vec<&'a Envelope> {
        let mut sent = Vec::new();
        for effect in &out.effects {
            match effect {
                Effect::Send { envelope, .. } => {
                    assert!(envelope.formation.is_some() || !envelope.is_empty(), "no envelope is empty");
                    sent.push(envelope);
                }
                Effect::WakeAt(at) => assert!(Some(*at) != before.wake_at, "the same wake-up is not requested twice"),
                Effect::Disk { command: DiskCommand::Sync { files }, .. } => {
                    assert!(!files.is_empty(), "a sync names at least one file")
                }
                Effect::Disk { command: DiskCommand::Write { bytes, .. }, .. } => {
                    assert!(bytes.iter().any(|slice| !slice.is_empty()), "no write is empty");
                }
                _ => {}
            }
        }
        sent
    }

    /// Asserts that each periodic task ran when due and was rescheduled one interval later. Returns which tasks were
    /// due.
    fn check_cadence(&self, before: &BeforeStep) -> [bool; 5] {
        let (now, settings) = (self.now.mono, &self.config.settings);
        let every = [
            settings.tick,
            settings.gossip_every,
            settings.journal_look_every,
            REGISTER_EVERY,
            settings.heartbeat_every(),
        ];
        let mut due = before.timers.map(|at| at <= now);
        due[4] &= due[0] && self.cluster.level() > FeatureLevel::FIRST;
        let next: [Instant; 5] = std::array::from_fn(|at| if due[at] { now + every[at] } else { before.timers[at] });
        assert_eq!(self.check_timers(), next, "timers keep their intervals");
        due
    }

    /// Asserts that producers are throttled from the high threshold down to the low one, and never while the disk is
    /// full.
    fn check_pressure(&self, before: &BeforeStep, journal: &Journal, out: &Effects) {
        let (settings, loads) = (&self.config.settings, &self.replicas.loads);
        let full = loads.full > 0 || self.storage.journal_full || journal.is_full();
        self.storage.check_disk_full(before.full, full, self.now.mono, out);
        assert!(
            full || before.disk_full || self.storage.full <= before.full,
            "the disk is considered full only after an allocation failed"
        );
        let enabled = u64::from(before.throttling);
        let files =
            loads.checkpointing > 0 && journal.files_needed() + enabled >= u64::from(settings.journal_files_busy);
        let bytes = loads.unwritten_bytes > settings.unwritten_bytes_max >> enabled;
        let lags = files || bytes || journal.is_backlogged() || self.replicas.follower_lag.is_high();
        let lags = lags || self.replicas.hold.is_on;
        assert_eq!(self.throttling, !full && lags, "producers are throttled exactly while the disk or a follower lags");
    }

    fn check_is_accepted(&self, before: &BeforeStep, envelope: &Envelope) -> bool {
        envelope.cluster == self.cluster.id() && self.cluster.dropped_envelopes() == before.strays
    }

    /// Asserts that the leader cache changes only when a leader is announced or relayed, a broker is lost, or a local
    /// replica campaigns or is deleted.
    fn check_routes(&self, before: &BeforeStep) {
        let mut routes = before.routes.clone();
        match &before.trigger {
            Trigger::Tick(_) => routes.retain(|group, (_, term, _)| {
                !self.replicas.get(*group).is_some_and(|it| it.raft.campaigning() && *term <= it.raft.term())
            }),
            Trigger::Lost(node, _) => routes.values_mut().for_each(|route| route.2 |= route.0 == *node),
            Trigger::Peer(from, envelope) if self.check_is_accepted(before, envelope) => {
                for (group, term) in envelope.leading.iter().filter(|(_, term)| i32::try_from(term.0).is_ok()) {
                    if routes.get(group).is_none_or(|(_, known, lost)| (known, !lost) < (term, true)) {
                        routes.insert(*group, (*from, *term, false));
                    }
                }
                let cached = self.cluster.leaders.check_routes();
                for relayed in envelope.status.iter().flat_map(|it| &it.reachability).flat_map(|it| &it.relayed) {
                    for (group, term) in &relayed.leading {
                        let route = (relayed.node, *term, true);
                        if cached.get(group) == Some(&route) && routes.get(group).is_none_or(|known| known.1 < *term) {
                            routes.insert(*group, route);
                        }
                    }
                }
                let mut usable: Vec<_> = routes.iter_mut().filter(|(_, route)| route.0 == *from && !route.2).collect();
                let complete = envelope.status.as_ref().is_some_and(|status| status.lists_all_leaders);
                if complete && usable.len() > envelope.leading.len() {
                    for (group, route) in &mut usable {
                        route.2 = envelope.leading.iter().all(|(announced, _)| announced != *group);
                    }
                }
            }
            Trigger::Peer(..) => {}
            Trigger::Request(_) | Trigger::Other => return,
        }
        let mut cached = self.cluster.leaders.check_routes();
        for group in before.groups.iter().filter(|group| self.replicas.get(**group).is_none()) {
            routes.remove(group);
            cached.remove(group);
        }
        assert!(routes.len() >= STRANGE_ROUTES_MAX || routes == cached, "the leader cache holds the announced leaders");
    }

    /// Checks a step that accepted an envelope from another broker of this cluster.
    fn check_received(
        &self,
        before: &BeforeStep,
        from: NodeId,
        envelope: &Envelope,
        snapshot_messages: &[&SnapshotMessage],
    ) {
        assert_eq!(self.cluster.newest_of(from), Some(envelope.newest), "the sender's feature level is recorded");
        if !self.cluster.peers.is_deaf(from) {
            self.replicas.check_received(from, Some(envelope.quiescent.is_some()));
        }
        let ([message], []) = (&envelope.copies[..], &envelope.messages[..]) else { return };
        let Some(replica) = self.replicas.get(message.group) else { return };
        if self.replicas.rejected_messages() == before.rejected_messages {
            replica.check_response(message, snapshot_messages);
        } else if replica.raft.validate_sender(from, message.group, message.from, message.to).is_ok() {
            assert!(
                matches!(message.body, SnapshotBody::Offer(_) | SnapshotBody::Pull { .. }),
                "only an offer or a pull from a valid sender can be rejected"
            );
        }
    }

    /// Asserts that the tick's retention pass visited the replicas after `last`, where the previous pass stopped.
    fn check_retention(&self, last: RaftGroupId, full: bool, snapshot_messages: &[&SnapshotMessage], out: &Effects) {
        let (retention_cursor, _) = self.replicas.check_cursors();
        let moves = self.replicas.level().formats().retention && self.replicas.iter().any(|(group, _)| group > last);
        assert!(
            if moves { retention_cursor > last } else { retention_cursor == RaftGroupId::CONTROLLER },
            "retention visits replicas round-robin"
        );
        if self.clock.is_paused {
            return;
        }
        for (id, replica) in self.replicas.iter().filter(|(group, _)| last < *group && *group <= retention_cursor) {
            self.replicas.check_horizon(replica, self.now.mono, snapshot_messages, self.config.node);
            let end = out.events.iter().find_map(|event| match event {
                Event::Appended { group, index, .. } if *group == id => Some(Index(index.0 - 1)),
                _ => None,
            });
            // Skip a full disk: compaction is not proposed then, and a delayed compaction may replace segments later in
            // the step.
            let waits = full || self.replicas.hold.is_on;
            if !waits && replica.raft.serving() && !replica.raft.is_transferring_leadership() {
                let last = end.unwrap_or(replica.raft.last());
                let resumed_at = self.replicas.image().map_or_else(Default::default, |it| it.retention.resumed_at);
                replica.check_cleanup_proposals(last, self.clock.time().expiry, resumed_at);
            }
        }
    }

    /// Asserts that a tick sent the commands, quiescent lists and leader announcements that were due.
    fn check_notified(&self, tick: &Tick, gossip_due: bool, heartbeat_due: bool, sent: &[&Envelope]) {
        let is_registering = self.unregistered_profile().is_some() || self.unregistered_listeners().is_some();
        let has_settings = |image| retention_settings::is_registered(image, &self.config);
        if self.registered()
            && self.replicas.image().is_some_and(has_settings)
            && !is_registering
            && self.unreported_start().is_none()
        {
            let due = self.cluster.commands.check_tick(self.now.mono, &self.config.settings.limits);
            // Tiering sends its commands on a schedule of its own.
            let commands = sent.iter().flat_map(|it| &it.commands);
            let decoded = commands.map(|bytes| Command::decode(bytes.clone(), self.config.newest_level));
            assert!(
                decoded.filter(|command| !matches!(command, Ok(Command::Tiering(_)))).count() <= due,
                "a registered broker sends only the commands that are due"
            );
        }
        if gossip_due {
            self.cluster.preferred.check_updated(&self.replicas);
        }
        for node in self.cluster.others(self.config.node, self.replicas.image()) {
            let sent = || sent.iter().filter(|envelope| envelope.to == node);
            if heartbeat_due {
                self.replicas.check_listed(
                    node,
                    tick.notified.contains(&node),
                    sent().find_map(|it| it.quiescent.as_ref()),
                );
            }
            let mut led = self.replicas.iter().filter_map(|(group, replica)| Some((group, replica.raft.serves_in()?)));
            assert!(
                !gossip_due || led.all(|led| sent().any(|it| it.leading.contains(&led))),
                "gossip announces every local leader to every broker"
            );
        }
    }
}
