//! What a step of a running broker has done: all that its input and the time asked for, and nothing without a cause.
//!
//! Clients see little of this, since a later tick or a retry makes up for what is left out. None of it is asserted of a broker with a planted
//! bug: those are there to try the checkers outside.

use std::collections::{BTreeMap, BTreeSet};

use super::{Broker, Phase, REGISTER_EVERY};
use crate::disk::{DiskCommand, DiskError};
use crate::effect::{Effect, Effects, Input};
use crate::event::Event;
use crate::id::{Index, NodeId, RaftGroupId, ReplicaId, Term};
use crate::journal::Journal;
use crate::level::FeatureLevel;
use crate::limits::STRANGE_ROUTES_MAX;
use crate::mutants::Mutants;
use crate::peer::{CopyBody, CopyMessage, Envelope};
use crate::replica::{BeforeRequest, BeforeTick};
use crate::time::{Instant, Now};

/// A broker before a step, as far as [`Broker::check_after`] compares with it.
#[derive(Debug)]
pub struct Before {
    /// When a tick, gossip, a look at the journal, a registration and a heartbeat are due.
    timers: [Instant; 5],
    wake_at: Option<Instant>,
    throttling: bool,
    full: Option<Instant>,
    /// The step begins with a disk that refuses room.
    refused: bool,
    retained: RaftGroupId,
    window_full_at: u64,
    command: Option<(u64, Instant)>,
    misfits: u64,
    strays: u64,
    routes: BTreeMap<RaftGroupId, (NodeId, Term, bool)>,
    cause: Cause,
}

/// What a step is about, if it is about one thing.
#[derive(Debug)]
enum Cause {
    Tick(Tick),
    Peer(NodeId, Box<Envelope>),
    /// With the leaders that replicas here knew.
    Lost(NodeId, Vec<(RaftGroupId, NodeId)>),
    Request(BeforeRequest),
    Other,
}

#[derive(Debug)]
struct Tick {
    replicas: BeforeTick,
    told: BTreeSet<NodeId>,
    asked: Option<RaftGroupId>,
    waits: Vec<(RaftGroupId, ReplicaId, Instant)>,
    full: bool,
}

impl Broker {
    /// Its journal, if it is held to all this.
    fn check_journal(&self) -> Option<&Journal> {
        let held = matches!(self.phase, Phase::Running) && self.config.mutants == Mutants::default();
        self.storage.journal.as_ref().filter(|_| held)
    }

    /// The part of [`Broker::check`] which asserts that all parts agree, and that none has left work undone. It costs less than the whole.
    pub fn check_settled(&self) {
        let Some(journal) = self.check_journal() else { return };
        self.replicas.check_settled(journal, &self.config, |group| self.storage.check_out(group));
        self.cluster.leaders.check(&self.replicas, self.config.node);
        for (group, read) in self.reads.keys() {
            assert!(
                self.replicas.get(*group).is_some_and(|it| it.machine.log.is_reading(*read)),
                "a read comes to its end"
            );
        }
        assert!(!self.requests.changed, "requests have heard of what changed");
    }

    /// What is going on that most steps do not meet, as bits: a step is worth checking when this is new.
    pub fn check_circumstances(&self, now: Now) -> u8 {
        let ticks = now.mono >= self.next_tick;
        let bits = [
            ticks,
            now.mono >= self.next_gossip,
            self.throttling,
            self.storage.full.is_some(),
            ticks && self.cluster.commands.check_oldest().is_some(),
            ticks && self.replicas.check_is_mending(),
            ticks && self.cluster.preferred.check_is_due(now.mono, &self.config),
        ];
        bits.into_iter().fold(0, |all, bit| (all << 1) | u8::from(bit))
    }

    /// Takes note of the broker before it is given this input; nothing unless it runs.
    pub fn check_before(&self, now: Now, input: &Input) -> Option<Before> {
        let journal = self.check_journal()?;
        let cause = match (input, now.mono >= self.next_tick) {
            (Input::Wake, true) if self.stopping.is_none() => {
                let (asked, waits) = self.cluster.preferred.check_waits();
                let replicas = self.replicas.check_before_tick(journal, &self.config);
                let full = journal.is_full() || self.replicas.loads.full > 0;
                Cause::Tick(Tick { replicas, told: self.replicas.check_told(), asked, waits, full })
            }
            (Input::Peer { from, envelope }, false) => Cause::Peer(*from, Box::new(envelope.clone())),
            (Input::Lost { node }, false) => {
                let leaders = self.replicas.iter().filter_map(|(group, it)| Some((group, it.raft.leader()?.0)));
                Cause::Lost(*node, leaders.collect())
            }
            (Input::Request { .. }, false) => Cause::Request(self.replicas.check_before_request()),
            _ => Cause::Other,
        };
        let (retained, window_full_at) = self.replicas.check_marks();
        Some(Before {
            timers: self.check_timers(),
            wake_at: self.wake_at.filter(|_| !matches!(input, Input::Wake)),
            throttling: self.throttling,
            full: self.storage.full,
            refused: matches!(input, Input::DiskDone { result: Err(DiskError::Full), .. }),
            retained,
            window_full_at,
            command: self.cluster.commands.check_oldest(),
            misfits: self.replicas.refused_messages(),
            strays: self.cluster.strays,
            routes: self.cluster.leaders.check_routes(),
            cause,
        })
    }

    fn check_timers(&self) -> [Instant; 5] {
        [self.next_tick, self.next_gossip, self.next_look, self.next_register, self.next_heartbeat]
    }

    /// Asserts that the step since [`Broker::check_before`], which gave `out` and nothing else did, has done what it had to.
    pub fn check_after(&self, before: &Before, out: &Effects) {
        let Some(journal) = self.check_journal() else { return };
        let sent = self.check_effects(before, out);
        let [_, gossips, _, _, beats] = self.check_cadence(before);
        self.check_pressure(before, journal, out);
        self.cluster.commands.check_step(before.command, self.now.mono);
        if self.replicas.check_marks().1 > before.window_full_at {
            self.replicas.check_trimmed(self.config.settings.window_bytes);
        }
        let serves = out.events.iter().any(|event| matches!(event, Event::Serving { .. }));
        assert!(gossips || serves || sent.iter().all(|it| it.leading.is_empty()), "who leads says so now and then");
        assert!(beats || sent.iter().all(|it| it.quiescent.is_none()), "lists are sent when heartbeats are due");
        // What is applied may change anything.
        if out.events.iter().any(|event| matches!(event, Event::Applied { .. })) {
            return;
        }
        let said: Vec<&CopyMessage> = sent.iter().flat_map(|envelope| &envelope.copies).collect();
        self.check_routes(before);
        match &before.cause {
            Cause::Tick(tick) => {
                self.replicas.check_tick(&tick.replicas, &said, &self.config);
                self.cluster.preferred.check_tick(tick.asked, &tick.waits, self.now.mono, &self.replicas, &self.config);
                self.check_retention(before.retained, tick.full, &said, out);
                self.storage.check_seal(self.now.mono, &self.config);
                self.check_told(tick, gossips, beats, &sent);
                assert!(self.has_caught_up() || !self.waits_for().is_empty(), "who is ready has caught up");
            }
            Cause::Peer(from, envelope) if self.check_is_taken(before, envelope) => {
                self.check_heard(before, *from, envelope, &said)
            }
            Cause::Request(leaders) => self.replicas.check_request(leaders, self.now.mono),
            Cause::Lost(node, leaders) => {
                assert_eq!(self.cluster.newest_of(*node), None, "another version may come back");
                self.replicas.check_lost(*node, leaders, &self.config);
            }
            Cause::Peer(..) | Cause::Other => {}
        }
    }

    /// No effect is for nothing. Gives the envelopes.
    fn check_effects<'a>(&self, before: &Before, out: &'a Effects) -> Vec<&'a Envelope> {
        let mut sent = Vec::new();
        for effect in &out.effects {
            match effect {
                Effect::Send { envelope, .. } => {
                    assert!(envelope.formation.is_some() || !envelope.is_empty(), "an envelope says something");
                    sent.push(envelope);
                }
                Effect::WakeAt(at) => assert!(Some(*at) != before.wake_at, "a wake is asked for once"),
                Effect::Disk { command: DiskCommand::Sync { files }, .. } => {
                    assert!(!files.is_empty(), "a sync is of files")
                }
                Effect::Disk { command: DiskCommand::Write { bytes, .. }, .. } => {
                    assert!(bytes.iter().any(|slice| !slice.is_empty()), "a write has bytes");
                }
                _ => {}
            }
        }
        sent
    }

    /// What is done now and then is done when it is due, and then not for its interval. Gives what was due.
    fn check_cadence(&self, before: &Before) -> [bool; 5] {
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

    /// Producers are held back from one bound down to a lower one, and never by a disk that is full.
    fn check_pressure(&self, before: &Before, journal: &Journal, out: &Effects) {
        let (settings, loads) = (&self.config.settings, &self.replicas.loads);
        let full = loads.full > 0 || self.storage.journal_full || journal.is_full();
        self.storage.check_room(before.full, full, self.now.mono, out);
        assert!(full || before.refused || self.storage.full <= before.full, "a disk is full when it refuses room");
        let held = u64::from(before.throttling);
        let files = loads.checkpointing > 0 && journal.files_needed() + held >= u64::from(settings.journal_files_busy);
        let bytes = loads.unwritten_bytes > settings.unwritten_bytes_max >> held;
        assert_eq!(self.throttling, !full && (files || bytes), "producers are held back while the disk is behind");
    }

    fn check_is_taken(&self, before: &Before, envelope: &Envelope) -> bool {
        envelope.cluster == self.cluster.id() && self.cluster.strays == before.strays
    }

    /// What was heard of leaders changes by their own word, when they are lost, and when a replica here has missed them.
    fn check_routes(&self, before: &Before) {
        let mut routes = before.routes.clone();
        match &before.cause {
            Cause::Tick(_) => routes.retain(|group, (_, term, _)| {
                !self.replicas.get(*group).is_some_and(|it| it.raft.campaigning() && *term <= it.raft.term())
            }),
            Cause::Lost(node, _) => routes.values_mut().for_each(|route| route.2 |= route.0 == *node),
            Cause::Peer(from, envelope) if self.check_is_taken(before, envelope) => {
                for (group, term) in envelope.leading.iter().filter(|(_, term)| i32::try_from(term.0).is_ok()) {
                    if routes.get(group).is_none_or(|(_, known, lost)| (known, !lost) < (term, true)) {
                        routes.insert(*group, (*from, *term, false));
                    }
                }
            }
            Cause::Peer(..) => {}
            Cause::Request(_) | Cause::Other => return,
        }
        assert!(
            routes.len() >= STRANGE_ROUTES_MAX || routes == self.cluster.leaders.check_routes(),
            "leaders are remembered"
        );
    }

    /// An envelope of another broker of the cluster was taken.
    fn check_heard(&self, before: &Before, from: NodeId, envelope: &Envelope, said: &[&CopyMessage]) {
        assert_eq!(self.cluster.newest_of(from), Some(envelope.newest), "the version of a broker is known");
        self.replicas.check_heard(from, Some(envelope.quiescent.is_some()));
        let ([message], []) = (&envelope.copies[..], &envelope.messages[..]) else { return };
        let Some(replica) = self.replicas.get(message.group) else { return };
        if self.replicas.refused_messages() == before.misfits {
            replica.check_answered(message, said);
        } else if replica.raft.validate_sender(from, message.group, message.from, message.to).is_ok() {
            assert!(matches!(message.body, CopyBody::Offer(_) | CopyBody::Pull { .. }), "a complaint has a cause");
        }
    }

    /// With a tick, retention looks at the replicas behind the one that it looked at `last`.
    fn check_retention(&self, last: RaftGroupId, full: bool, said: &[&CopyMessage], out: &Effects) {
        let (retained, _) = self.replicas.check_marks();
        let moves = self.replicas.level().formats().retention && self.replicas.iter().any(|(group, _)| group > last);
        assert!(
            if moves { retained > last } else { retained == RaftGroupId::CONTROLLER },
            "replicas are looked at in turn"
        );
        for (id, replica) in self.replicas.iter().filter(|(group, _)| last < *group && *group <= retained) {
            self.replicas.check_horizon(replica, self.now.mono, said, self.config.node);
            let end = out.events.iter().find_map(|event| match event {
                Event::Appended { group, index, .. } if *group == id => Some(Index(index.0 - 1)),
                _ => None,
            });
            // On a full disk compaction is not proposed, and one that waited may replace segments later in the step.
            if !full && replica.raft.serving() && !replica.raft.hands_over() {
                replica.check_looked_at(end.unwrap_or(replica.raft.last()), self.clock.believed());
            }
        }
    }

    /// With a tick, other brokers are told what is due.
    fn check_told(&self, tick: &Tick, gossips: bool, beats: bool, sent: &[&Envelope]) {
        if self.registered() {
            let due = self.cluster.commands.check_tick(self.now.mono);
            assert!(
                sent.iter().map(|it| it.commands.len()).sum::<usize>() <= due,
                "who is registered sends what is due"
            );
        }
        if gossips {
            self.cluster.preferred.check_updated(&self.replicas);
        }
        for node in self.cluster.others(self.config.node, self.replicas.image()) {
            let sent = || sent.iter().filter(|envelope| envelope.to == node);
            if beats {
                self.replicas.check_listed(
                    node,
                    tick.told.contains(&node),
                    sent().find_map(|it| it.quiescent.as_ref()),
                );
            }
            let mut led = self.replicas.iter().filter_map(|(group, replica)| Some((group, replica.raft.serves_in()?)));
            assert!(!gossips || led.all(|led| sent().any(|it| it.leading.contains(&led))), "all hear what is led here");
        }
    }
}
