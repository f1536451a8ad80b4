//! Routes each input to the part that owns it, and collects effects.
//!
//! One step is: take the input in, settle every replica that it moved ([`settle`]), then ask for what is wanted of the disk and
//! of other brokers. [`recovery`] brings the broker back from its disk, [`serve`] carries out what
//! [`requests`](crate::requests) ask for, [`controller`] talks to the controller, and [`storage`] owns the journal. All other
//! code reads a broker through [`Inspection`].

mod audit;
mod check;
mod controller;
mod known;
mod recovery;
mod serve;
mod settle;
mod status;
mod storage;

use std::collections::{BTreeMap, BTreeSet};

pub use crate::config::{Boot, Config, GroupSettings, Settings};
pub use crate::controller::command::Defaults;
pub use crate::coordinator::ConsumerGroups;
pub use audit::{Audit, GroupAudit, Inspection, Space};
pub use check::Before;
pub use status::{GroupStatus, Status};

use crate::cluster::Cluster;
use crate::cluster::leaders::Route;
use crate::controller::image::Image;
use crate::disk::{DiskCommand, DiskError, DiskResult};
use crate::effect::{Effect, Effects, Input};
use crate::event::Event;
use crate::halt::Halt;
use crate::id::{FileIds, JobId, OpId, RaftGroupId};
use crate::log::ReadId;
use crate::mutants::Mutant;
use crate::raft::Token;
use crate::replica::{LogJob, Replica, Replicas};
use crate::requests::connections::Connections;
use crate::requests::{IdAllocator, Outcome, Requests, Wait, Waiter};
use crate::time::{Duration, Instant, Now, Timestamp, WallClock};
use known::Known;
use storage::{Owner, Storage};

/// What a computation is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum JobOwner {
    Request(Waiter),
    Log(LogJob),
}

/// How far the broker is in its life.
#[derive(Debug)]
enum Phase {
    /// Nothing has happened yet.
    New,
    /// The disk is being listed, the cluster formed, the journal recovered, or states restored.
    Recovering,
    Running,
    /// It asked to be ended.
    Halted,
}

/// One broker: a pure state machine.
///
/// - every disk operation has one owner and is answered once
/// - every request that waits is known to what will end its wait
#[derive(Debug)]
pub struct Broker {
    config: Config,
    boot: Boot,
    now: Now,
    clock: WallClock,
    phase: Phase,
    storage: Storage,
    cluster: Cluster,
    replicas: Replicas,
    connections: Connections,
    requests: Requests,
    numbers: IdAllocator,
    /// Reads of segments, and which request waits for each.
    reads: BTreeMap<(RaftGroupId, ReadId), Waiter>,
    /// Computations, and what each is for. None is given up: each comes to its end.
    jobs: BTreeMap<JobId, JobOwner>,
    /// Connections that produce are muted, since the disk is behind.
    throttling: bool,
    next_tick: Instant,
    /// When to tell other brokers which quiescent groups are led here.
    next_heartbeat: Instant,
    next_gossip: Instant,
    /// When to look whether the journal can give anything back.
    next_look: Instant,
    next_register: Instant,
    /// It was ready once in this life.
    caught_up: bool,
    /// The operator wants the broker to end: by then at the latest.
    stopping: Option<Instant>,
    wake_at: Option<Instant>,
}

/// How often a broker whose registration is not in the metadata image registers again.
const REGISTER_EVERY: Duration = Duration::from_millis(300);
/// A broker that took no step for so long was paused: it has yet to read what was said meanwhile.
const PAUSE: Duration = Duration::from_secs(1);
/// How long a broker that is to end may take to hand over what it leads.
const HAND_OVER_MAX: Duration = Duration::from_secs(1);

impl Broker {
    /// A broker at the start of a life. The first input it expects is [`Input::Wake`].
    pub fn new(config: Config, boot: Boot) -> Self {
        assert!(boot.counter > 0, "boots are counted from 1");
        let planted = config.mutants.planted(Mutant::BootSeedReused);
        let files = FileIds::new(if planted { 1 } else { boot.counter });
        let zero = Instant::default();
        Self {
            numbers: IdAllocator::new(config.node, config.directory, boot.counter),
            connections: Connections::new(config.mutants),
            clock: WallClock::new(config.settings.retention_look_every),
            config,
            boot,
            now: Now::default(),
            phase: Phase::New,
            storage: Storage::new(files),
            cluster: Cluster::default(),
            replicas: Replicas::default(),
            requests: Requests::default(),
            reads: BTreeMap::new(),
            jobs: BTreeMap::new(),
            throttling: false,
            next_tick: zero,
            next_heartbeat: zero,
            next_gossip: zero,
            next_look: zero,
            next_register: zero,
            caught_up: false,
            stopping: None,
            wake_at: None,
        }
    }

    /// Takes one input at one moment, and says what is to be done. Total: it never fails, never blocks, never suspends.
    pub fn step(&mut self, now: Now, input: Input, out: &mut Effects) {
        if matches!(self.phase, Phase::Halted) {
            return;
        }
        assert!(now.mono >= self.now.mono, "the monotonic clock never goes back");
        let gap = now.mono.since(self.now.mono);
        self.now = now;
        if let Some(ms) = self.clock.observe(now) {
            let leap = format!(
                "the wall clock leapt by {} minutes: for an hour nothing is forgotten for its age",
                ms / 60_000
            );
            out.event(Event::Note(leap));
        }
        if gap >= PAUSE && !self.config.mutants.planted(Mutant::PauseExpiresAll) {
            // What was due at its last step was to be looked at with the next tick.
            self.requests.paused(Duration(gap.0 + self.config.settings.tick.0));
        }
        match input {
            Input::Wake => {
                self.wake_at = None;
                if matches!(self.phase, Phase::New) {
                    self.phase = Phase::Recovering;
                    self.disk(Owner::Listing, DiskCommand::List, out);
                }
            }
            Input::Opened { conn, peer } => self.connections.opened(conn, &peer),
            Input::Closed { conn } => {
                self.connections.closed(conn);
                self.requests.closed(conn);
            }
            Input::Request { conn, id, request } => self.request(conn, id, request, out),
            Input::Flushed { conn } => self.with_requests(out, |requests, cx| requests.flushed(cx, conn)),
            Input::Peer { from, envelope } => self.peer(from, envelope, out),
            Input::Lost { node } => self.broker_lost(node),
            Input::DiskDone { op, result } => self.disk_done(op, result, out),
            Input::Computed { job, output } => match self.jobs.remove(&job).expect("a computation ends once") {
                JobOwner::Request(waiter) => self.resume(waiter, Outcome::Computed(output), out),
                JobOwner::Log(job) => self.replicas.computed(job, output),
            },
            Input::Stop => self.stopping = self.stopping.or(Some(now.mono + HAND_OVER_MAX)),
        }
        if matches!(self.phase, Phase::Halted) {
            return;
        }
        self.form(out);
        if matches!(self.phase, Phase::Running) {
            self.tick(out);
            self.settle(out);
        } else if self.storage.journal_full && self.now.mono >= self.next_tick {
            // Its first file found no room: a broker that starts on a full disk waits for space as any other does.
            self.storage.journal_full = false;
            self.storage.journal().retry();
        }
        if self.stopping.is_some_and(|deadline| now.mono >= deadline || self.may_end(out)) {
            self.halt(Halt::Stopped, out);
        }
        if !matches!(self.phase, Phase::Halted) {
            self.ask(out);
        }
    }

    /// The time that a leader writes into an entry, from which the time of its group is. No moment at a wrong time may move that.
    fn stamp(&self) -> Timestamp {
        let follows = self.config.mutants.planted(Mutant::DueByGroupTimeAlone);
        if follows { self.now.wall } else { self.clock.steady() }
    }

    fn disk(&mut self, owner: Owner, command: DiskCommand, out: &mut Effects) {
        if let Owner::Group(group, ..) = owner {
            self.replicas.disk_begins(group);
        }
        self.storage.begin(owner, command, self.config.mutants, out);
    }

    fn disk_done(&mut self, op: OpId, result: DiskResult, out: &mut Effects) {
        let (owner, result) = self.storage.end(op, result, self.config.mutants);
        match owner {
            Owner::Listing => self.listed(result, out),
            Owner::Formation(tag) => self.cluster.formation().done(tag, result),
            Owner::Journal(tag) => self.journal_done(tag, result, out),
            Owner::Group(group, part, tag) => self.group_done(group, part, tag, result, out),
            Owner::Cleanup => {
                if let Err(error) = result
                    && error != DiskError::Missing
                {
                    out.event(Event::Note(format!("a file that nobody needs could not be removed: {error:?}")));
                }
            }
        }
    }

    /// Ends the broker. The first reason counts.
    fn halt(&mut self, why: Halt, out: &mut Effects) {
        if !matches!(self.phase, Phase::Halted) {
            self.phase = Phase::Halted;
            out.push(Effect::Halt(why));
        }
    }

    /// Where the leader of a group is, as far as this broker knows.
    fn route(&self, group: RaftGroupId) -> Option<Route> {
        self.cluster.leaders.of(group, &self.replicas, self.config.node)
    }

    /// Looks at it from outside.
    pub fn inspect(&self) -> Inspection<'_> {
        Inspection::of(self)
    }

    /// The state of the broker at this moment.
    pub fn status(&self) -> Status {
        let groups = self.replicas.iter().map(|(_, replica)| {
            let raft = &replica.raft;
            GroupStatus {
                group: raft.id(),
                replica: raft.replica(),
                serving: raft.serving(),
                leading: raft.leading(),
                votes: raft.votes(),
                leader: raft.leader().map_or_else(Default::default, |(_, replica)| replica),
                term: raft.term(),
                commit: raft.commit(),
                applied: raft.applied_index(),
                persisted: raft.persisted(),
                first: raft.base().0.next(),
                last: raft.last(),
                checkpoint: replica.marked,
                log_start: replica.machine.log.log_start(),
                next_offset: replica.machine.log.next_offset(),
                digest: replica.machine.digest,
            }
        });
        let groups: Vec<GroupStatus> = groups.collect();
        let waiting_for = self.waits_for();
        Status {
            node: self.config.node,
            cluster: self.cluster.id(),
            membership: self.cluster.membership(),
            applicants: self.cluster.applicants(),
            strays: self.cluster.strays,
            ready: waiting_for.is_empty(),
            waiting_for,
            groups,
            connections: self.connections.len(),
            waiting_requests: self.connections.in_flight(),
            topics: self.replicas.image().map_or(0, |image| image.topics().len() as u64),
            copies_refused: self.replicas.refused_messages(),
            consumer_groups: self.requests.consumer_groups(&Known {
                config: &self.config,
                replicas: &self.replicas,
                cluster: &self.cluster,
                journal_full: self.storage.has_full_journal(),
            }),
        }
    }

    /// Whether it has been [ready](Status::ready) in this life: later it may wait for a leader again, and is not called behind.
    pub fn has_caught_up(&self) -> bool {
        self.caught_up
    }

    /// Whether clients can be answered: there is a metadata image that names this broker, however old it is, with or without a
    /// leader. No client is to be let in before; one that is let in is disconnected.
    pub fn answers(&self) -> bool {
        let named = |image: &Image| image.brokers().contains_key(&self.config.node);
        matches!(self.phase, Phase::Running) && self.replicas.image().is_some_and(named)
    }

    fn waits_for(&self) -> String {
        if !matches!(self.phase, Phase::Running) {
            if self.storage.full.is_some() {
                return format!("room on the disk: {} bytes are needed to start", self.storage.room_needed);
            }
            return self.cluster.waits_for().unwrap_or_else(|| "recovery from the disk".into());
        }
        if self.replicas.image().is_none() {
            return "the controller".into();
        }
        if !self.registered() {
            return "this broker's registration".into();
        }
        if self.replicas.suspended.waits() {
            return "new replica ids: its journal was damaged".into();
        }
        let here = |group: &RaftGroupId| self.replicas.shall_vote(*group, self.config.node);
        // Until then its vote does not count there, and the disk it replaces is still counted on.
        let outside = self.replicas.iter().find(|(group, replica)| here(group) && !replica.raft.votes());
        if let Some((group, _)) = outside {
            return format!("a vote in {}", self.replicas.name_of(group));
        }
        // For groups without a replica here, clients ask other brokers.
        let mut voting = self.replicas.iter().filter(|(group, _)| here(group));
        if let Some((group, _)) = voting.find(|(group, _)| self.route(*group).is_none()) {
            return format!("a leader of {}", self.replicas.name_of(group));
        }
        if self.caught_up {
            return String::new();
        }
        // Replicas that begin later are not behind, or no more than others while they were away.
        let behind = self.replicas.iter().filter(|(group, replica)| here(group) && !replica.has_caught_up());
        let mut behind = behind.map(|(group, _)| self.replicas.name_of(group));
        match (behind.next(), behind.count()) {
            (None, _) => String::new(),
            (Some(group), 0) => format!("{group} to catch up with its leader"),
            (Some(group), more) => format!("{group} and {more} more to catch up with their leaders"),
        }
    }

    /// Asserts every invariant of the broker. Panics with the one that does not hold.
    pub fn check(&self) {
        self.connections.check();
        if let Some(journal) = &self.storage.journal {
            journal.check();
        }
        self.replicas.check();
        if matches!(self.phase, Phase::Running) {
            self.replicas.check_tails(self.config.settings.tail_bytes);
            self.check_waits();
            self.check_settled();
        }
        if let Some(image) = self.replicas.image() {
            image.check();
            image.check_snapshot();
            if matches!(self.phase, Phase::Halted) {
                return;
            }
            for (group, replica) in image.replicas_on(self.config.node) {
                let here = self.replicas.get(group).is_none_or(|here| here.raft.replica() == replica);
                assert!(here, "a replica has the id the image gives it");
            }
        }
    }

    /// Asserts that no request waits in vain: what it waits for is known to what will end the wait, and its deadline is armed. A request
    /// that nothing wakes is seen by nothing else: its client gives up, comes again, and finds everything well.
    fn check_waits(&self) {
        let of_group = |(group, replica): (RaftGroupId, &Replica)| {
            replica.raft.open_tokens().map(|token| (token, group)).collect::<Vec<_>>()
        };
        let tokens: BTreeSet<(Token, RaftGroupId)> = self.replicas.iter().flat_map(of_group).collect();
        for wait in self.requests.waits(self.now.mono) {
            let known = match wait {
                Wait::Disk(waiter, group, read) => {
                    self.reads.get(&(group, read)) == Some(&waiter)
                        && self.replicas.get(group).is_some_and(|here| here.machine.log.is_reading(read))
                }
                Wait::Group(waiter, group) => tokens.contains(&(waiter.into(), group)),
                Wait::Command(waiter) => self.cluster.commands.is_open(waiter.into()),
                Wait::Records(group, from) => {
                    let there = self.replicas.get(group).filter(|replica| replica.raft.serving());
                    // A fetch that could be answered now is not waiting.
                    there.is_some_and(|replica| {
                        (replica.machine.last_stable()..=replica.machine.log.next_offset()).contains(&from)
                    })
                }
                Wait::Flush(conn) => self.connections.is_flushing(conn),
                Wait::Registration(node) => {
                    let broker = self.replicas.image().and_then(|image| image.brokers().get(&node));
                    broker.is_none_or(|broker| broker.boot == 0)
                }
                Wait::Job(waiter) => self.jobs.values().any(|owner| *owner == JobOwner::Request(waiter)),
                Wait::Replicas | Wait::Image => true,
            };
            assert!(known, "{wait:?} will end");
        }
        self.replicas.check_waits();
        let journal = self.storage.journal.as_ref().expect("a running broker has a journal");
        assert!(!journal.is_stalled(), "what waits for the journal is on its way to the disk");
        let throttled = self.connections.any_throttled();
        assert!(!throttled || self.throttling, "a throttled connection waits for a disk that is behind");
        // A wake comes before the first deadline has passed.
        let (now, settings) = (self.now.mono, &self.config.settings);
        let next: Instant = self.requests.first_deadline().map_or(self.next_tick, |due| self.next_tick.min(due));
        assert!(self.wake_at.is_some_and(|at| at <= next), "a wake is asked for before {next:?}: {:?}", self.wake_at);
        assert!(self.next_tick <= now + settings.tick, "a tick comes in time");
        assert!(self.next_gossip <= now + settings.gossip_every, "gossip comes in time");
        assert!(self.next_register <= now + REGISTER_EVERY, "a registration comes in time");
        assert!(self.cluster.commands.is_due_by(now), "commands are sent again in time");
    }
}
