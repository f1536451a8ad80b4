//! The simulated world: brokers, clients, network, disks and clocks, driven by one event queue in virtual time.
//!
//! A run is single-threaded and deterministic: the same scenario and plan give the same steps, byte for byte, in every
//! build. [`World::dispatch`] handles one event at a time, and all inputs and outputs go into the trace hash.
//!
//! A `broker_index` counts from 0; the broker's `node.id` is one more. Times are in virtual microseconds unless a name
//! says otherwise.

mod acquisition_faults;
mod attribution;
mod audit;
mod branch;
mod broker_checks;
mod brokers;
mod bulk_damage;
mod client_traffic;
mod clients;
mod connect_cluster;
mod delayed_messages;
mod disk_faults;
mod full_disk;
pub(crate) mod lab;
mod liveness;
mod logins;
mod loops;
mod model_check;
mod nemesis;
mod outcome;
mod peers;
mod progress;
pub(crate) mod queue;
mod recording;
mod repair_restarts;
mod robustness_tests;
mod scaling;
mod step_checks;
mod transaction_check;
mod transaction_faults;
mod voter_lists;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use tidelog_core::broker::Status;
use tidelog_core::client;
use tidelog_core::compute::Output;
use tidelog_core::id::{ClusterId, ConnId, DirectoryId, JobId, NodeId, OpId, RaftGroupId, RequestId};
use tidelog_core::level::FeatureLevel;
use tidelog_core::mutants::Mutants;
use tidelog_core::peer::Envelope;
use tidelog_core::rng::Rng;
use tidelog_properties::Details;

use crate::machine::clock::{Alarm, Clock};
use crate::machine::host::Host;
use crate::network::connection::{ClientConnection, Direction};
use crate::network::{Delivery, Net};
use crate::oracle::Oracles;
use crate::oracle::ablation::Without;
use crate::random::streams;
use crate::report::digest::Digest;
use crate::report::partition_names::PartitionNames;
use crate::report::story::Story;
use crate::report::tally::Tally;
use crate::report::trace::Sink;
use crate::robustness::formats::Samples;
use crate::scenario::plan::Plan;
use crate::scenario::{ClientTurn, Scenario};
use crate::workload;
use crate::workload::history::Recorder;
use crate::workload::program::Program;
use crate::workload::sequence_gaps::SequenceGaps;
use crate::workload::shared_state::SharedState;
pub use loops::StepWatch;
use scaling::ScalingRun;

/// Settings of a run that are not part of its scenario or plan.
#[derive(Default)]
pub struct Options {
    /// The planted bugs to enable in every broker and client.
    pub mutants: Mutants,
    /// Receives a trace line for every input, effect and event.
    pub trace: Option<Sink>,
    /// Stops the run after this many broker steps and skips the final checks.
    pub until: Option<u64>,
    /// Records the trace prefix ([`World::course`]).
    pub course: bool,
    /// The faults and oracles to disable.
    pub without: Without,
}

/// An entry of the event queue. Events for a broker carry its incarnation, so that they are dropped after a restart.
#[derive(Debug)]
enum SimEvent {
    Boot { broker_index: u32, incarnation: u64 },
    Step { broker_index: u32, incarnation: u64, at: u64 },
    Wake { broker_index: u32, incarnation: u64, at: u64 },
    DiskDone { broker_index: u32, incarnation: u64, op: OpId },
    Computed { broker_index: u32, incarnation: u64, job: JobId, output: Box<Output> },
    Peer { sent: u64, from: u32, to: u32, envelope: Box<Envelope>, how: Delivery },
    Lost { from: u32, to: u32 },
    Accept { wire: u64 },
    Connected { wire: u64 },
    Refused { client: u32, incarnation: u64, name: u64 },
    ProgramWake { client: u32, at: u64 },
    Stream { wire: u64, way: Direction },
    Flushed { wire: u64 },
    BrokerHangsUp { wire: u64 },
    ClientHangsUp { wire: u64 },
    ClientWake { client: u32, at: u64 },
    InjectFault { fault: usize },
    EndFault { id: u64 },
    Restart { broker_index: u32, incarnation: u64 },
    Stop { broker_index: u32, down: u64 },
    TargetedCrash { broker_index: u32, incarnation: u64 },
    RepairRestart { broker_index: u32, left: u64 },
    FullKill { broker_index: u32, down: u64 },
    FullCheck { broker_index: u32, incarnation: u64 },
    RestartClient { client: u32, incarnation: u64 },
    ReleaseHeld { id: u64 },
    Heal,
    Check,
    CheckBootstrap,
    CorrectVoters { broker_index: u32 },
    Transaction(transaction_faults::TransactionFault),
    Lab(lab::LabEvent),
    PollScaling,
}

/// A client process.
#[derive(Debug)]
struct Client {
    /// The number of restarts so far.
    incarnation: u64,
    /// Whether it was killed and has not restarted yet.
    down: bool,
    program: Box<dyn Program>,
    /// The number of turns that its program was offered.
    turns: u64,
    /// Whether the program encodes its own requests instead of using `client`.
    raw: bool,
    /// The account with which it logs in, if any. The tenants and guests bring their own credentials.
    user: Option<&'static str>,
    client: client::Client,
    clock: Clock,
    alarm: Alarm,
    program_alarm: Alarm,
    rng: Rng,
    wires: BTreeMap<u64, u64>,
    /// Injects gaps into its producer sequence numbers.
    skips: Option<SequenceGaps>,
}

/// The phases of a run, in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// Faults are injected.
    Faults,
    /// All faults have ended, and clients finish their pending work.
    Settling {
        deadline: u64,
        quiet_from: u64,
    },
    /// The liveness checks run.
    Liveness,
    /// New consumers read every partition.
    Reading {
        deadline: u64,
    },
    /// Brokers get time to respond to the requests that are still pending.
    Closing {
        until: u64,
    },
    Done,
}

/// A simulated cluster and its clients.
pub struct World {
    scenario: Scenario,
    plan: Plan,
    /// See [`Scenario::turns`].
    turns: BTreeSet<ClientTurn>,
    now: u64,
    steps: u64,
    queue: crate::world::queue::Queue<SimEvent>,
    net: Net,
    hosts: Vec<Host>,
    clients: Vec<Client>,
    wires: BTreeMap<u64, ClientConnection>,
    next_wire: u64,
    next_fault: u64,
    /// When the last network fault between brokers ends.
    network_faults_until: u64,
    /// Until this time, a stale list of Raft groups may make a broker lose track of a live leader.
    stale_leaders_until: u64,
    nemesis: Rng,
    crash_rng: Rng,
    formation_rng: Rng,
    /// Chooses the segment read that hits a flipped bit.
    read_rng: Rng,
    lost_rng: Rng,
    deletion_rng: Rng,
    targeted_crashes_left: u64,
    chunk_rng: Rng,
    bad_chunks_left: u64,
    /// The broker that currently runs with a wrong voter list.
    wrong_voters: Option<u32>,
    samples: Samples,
    phase: Phase,
    digest: Digest,
    /// The timeline, with Raft group ids.
    story: Story,
    partition_names: PartitionNames,
    /// The timeline with partition names, built when [`World::story`] is first called.
    translated_story: OnceCell<Story>,
    tally: Tally,
    oracles: Oracles,
    /// See [`World::details`].
    details: Vec<Details>,
    /// The broker that was last elected in each Raft group.
    leaders: BTreeMap<RaftGroupId, NodeId>,
    record: Recorder,
    trace: Option<Sink>,
    trace_prefix: Option<String>,
    /// Records events for a report. See [`World::start_recording`].
    recorder: Option<Box<crate::recording::recorder::Recorder>>,
    /// The arguments of [`World::branch_after`], until the run reaches that step.
    branch: Option<(u64, u64)>,
    /// The positions of the planned faults that a branch leaves out.
    skipped_faults: BTreeSet<usize>,
    until: Option<u64>,
    shared: SharedState,
    client_effects: Vec<client::Effect>,
    since_check: u32,
    step_checks: step_checks::StepChecks,
    /// The number of records polled when reads last made progress, and the time of that.
    read_progress: (u64, u64),
    delayed: delayed_messages::DelayedMessages,
    /// The replicas that are in a joint configuration, by broker index and Raft group.
    joint_replicas: BTreeSet<(u32, RaftGroupId)>,
    /// The replaced disks, each with the time of its replacement.
    replaced_disks: Vec<(DirectoryId, u64)>,
    /// The clusters that have been bootstrapped.
    bootstrapped: BTreeSet<ClusterId>,
    disk_faults: disk_faults::DiskFaults,
    loops: loops::LoopGuard,
    liveness: liveness::Liveness,
    transaction_check: transaction_check::TransactionCheck,
    transaction_faults: transaction_faults::TransactionFaults,
    acquisition_faults: acquisition_faults::AcquisitionFaults,
    lab: Option<Box<lab::LabRun>>,
    scaling: Option<Box<ScalingRun>>,
    /// The highest feature level that any broker has reported as active.
    level: FeatureLevel,
    /// UpdateFeatures requests that have not been rejected and so may be in the metadata log, by broker index and
    /// incarnation.
    level_requests: BTreeSet<(u32, u64, ConnId, RequestId)>,
    mutants: Mutants,
    /// When the wall clock glitch starts, if the scenario has one.
    glitch_start: Option<u64>,
    /// The broker or client that is taking a step. Used to attribute a panic.
    running: Option<attribution::Actor>,
}

/// Interval, in broker steps, at which the broker that took the step has all its invariants asserted.
const CHECK_EVERY: u32 = 500;

impl World {
    /// Creates a world at time zero.
    pub fn new(scenario: Scenario, plan: Plan, options: Options) -> Self {
        let mut world = Self::without_events(scenario, plan, options);
        world.schedule_initial_events();
        world
    }

    fn without_events(mut scenario: Scenario, mut plan: Plan, options: Options) -> Self {
        options.without.remove_faults(&mut scenario, &mut plan);
        let seed = scenario.seed;
        Self {
            now: 0,
            steps: 0,
            queue: crate::world::queue::Queue::new(),
            net: Net::new(seed, scenario.nodes(), scenario.weather),
            hosts: (0..scenario.nodes())
                .map(|broker_index| Host::new(broker_index, &scenario, options.mutants))
                .collect(),
            clients: Vec::new(),
            wires: BTreeMap::new(),
            next_wire: 1,
            next_fault: 1,
            network_faults_until: 0,
            stale_leaders_until: 0,
            nemesis: Rng::stream(seed, &[streams::NEMESIS]),
            crash_rng: Rng::stream(seed, &[streams::TARGETED_CRASH]),
            formation_rng: Rng::stream(seed, &[streams::FORMATION_CRASH]),
            read_rng: Rng::stream(seed, &[streams::BAD_READS, 1]),
            deletion_rng: Rng::stream(seed, &[streams::SLOW_DELETION]),
            lost_rng: Rng::stream(seed, &[streams::PEER_LOSS]),
            targeted_crashes_left: scenario.rates.targeted_crash,
            chunk_rng: Rng::stream(seed, &[streams::BAD_PIECES, 1]),
            bad_chunks_left: scenario.bad_pieces,
            wrong_voters: None,
            samples: Samples::default(),
            phase: Phase::Faults,
            digest: Digest::default(),
            story: Story::default(),
            partition_names: PartitionNames::default(),
            translated_story: OnceCell::new(),
            tally: Tally::default(),
            oracles: Oracles::new(&scenario, options.without),
            details: Vec::new(),
            leaders: BTreeMap::new(),
            record: Recorder::default(),
            trace: options.trace,
            trace_prefix: options.course.then(String::new),
            recorder: None,
            branch: None,
            skipped_faults: BTreeSet::new(),
            until: options.until,
            shared: SharedState::default(),
            client_effects: Vec::new(),
            since_check: 0,
            step_checks: step_checks::StepChecks::default(),
            read_progress: (0, 0),
            delayed: delayed_messages::DelayedMessages::new(seed, scenario.held),
            joint_replicas: BTreeSet::new(),
            replaced_disks: Vec::new(),
            bootstrapped: BTreeSet::new(),
            disk_faults: disk_faults::DiskFaults::new(&scenario),
            loops: loops::LoopGuard::new(seed),
            liveness: liveness::Liveness::default(),
            transaction_check: transaction_check::TransactionCheck::default(),
            transaction_faults: transaction_faults::TransactionFaults::new(&scenario),
            acquisition_faults: acquisition_faults::AcquisitionFaults::new(&scenario),
            lab: None,
            scaling: ScalingRun::new(&scenario),
            level: FeatureLevel::FIRST,
            level_requests: BTreeSet::new(),
            mutants: options.mutants,
            glitch_start: scenario.glitch(),
            running: None,
            turns: scenario.turns.iter().copied().collect(),
            scenario,
            plan,
        }
    }

    /// Schedules the broker and client starts, the planned faults, and the end of all faults.
    fn schedule_initial_events(&mut self) {
        let seed = self.scenario.seed;
        self.digest.word(seed);
        let last = self.nemesis.below(u64::from(self.scenario.brokers)) as u32;
        let recreated = self.scenario.topics.iter().filter(|topic| topic.deletions > 0);
        self.record.set_recreated_topics(recreated.map(|topic| topic.name.clone()).collect());
        for broker_index in 0..self.scenario.nodes() {
            let late = if broker_index == last { self.scenario.late } else { 0 };
            let joins_after =
                self.scaling.as_mut().map_or(0, |run| run.start_delay(&self.hosts[broker_index as usize]));
            let first = self.nemesis.below(self.scenario.spread) + joins_after;
            let early = late > 0 && self.set_wrong_voters(broker_index, first + late);
            self.queue.push(if early { first } else { first + late }, SimEvent::Boot { broker_index, incarnation: 0 });
        }
        for program in workload::programs(&self.scenario, self.mutants) {
            self.add_client(program, 20_000);
        }
        // Client 0 creates the topics. The producers follow.
        for (client, spec) in (1..).zip(&self.scenario.producers) {
            let rng = Rng::stream(seed, &[streams::SKIPS, client]);
            self.clients[client as usize].skips = (spec.skips > 0).then(|| SequenceGaps::new(spec.skips, rng));
        }
        for (fault, timed) in self.plan.faults.iter().enumerate() {
            self.queue.push(timed.at, SimEvent::InjectFault { fault });
        }
        self.queue.push(self.scenario.chaos, SimEvent::Heal);
        self.queue.push(self.bootstrap_deadline(), SimEvent::CheckBootstrap);
        if self.scaling.is_some() {
            self.queue.push(0, SimEvent::PollScaling);
        }
    }

    fn add_client(&mut self, program: Box<dyn Program>, within: u64) {
        let client = self.clients.len() as u32;
        let mut rng = Rng::stream(self.scenario.seed, &[streams::CONNECTION, u64::from(client)]);
        let clock = Clock::draw(self.now, self.hosts[0].epoch_shift_ms, &mut rng);
        let mut program_alarm = Alarm::default();
        let first = self.now + rng.below(within);
        if let Some(at) = program_alarm.set(first) {
            self.queue.push(at, SimEvent::ProgramWake { client, at });
        }
        self.loops.name_client(client, program.label());
        self.clients.push(Client {
            incarnation: 0,
            down: false,
            client: client::Client::new(client::Config { mutants: self.mutants, ..program.config() }),
            raw: program.is_raw(),
            user: crate::workload::security::accounts::user_of(&self.scenario, &program.config().client_id),
            program,
            turns: 0,
            clock,
            alarm: Alarm::default(),
            program_alarm,
            rng,
            wires: BTreeMap::new(),
            skips: None,
        });
    }

    /// Runs until the scenario ends, an oracle finds a violation, or [`Options::until`] is reached.
    pub fn run(&mut self) {
        self.replay_traffic();
        self.run_until(u64::MAX);
    }

    /// Like [`World::run`], but returns once the virtual time is `end`.
    #[doc(hidden)]
    pub fn run_until(&mut self, end: u64) {
        self.translated_story.take();
        while self.phase != Phase::Done {
            if self.queue.next_at() > end {
                self.now = self.now.max(end);
                return;
            }
            if let Some((_, branch)) = self.branch.take_if(|(step, _)| self.steps >= *step) {
                self.reseed(branch);
            }
            let Some((at, event)) = self.queue.pop() else {
                unreachable!("a progress check is always scheduled until the run ends")
            };
            debug_assert!(at >= self.now, "virtual time went backwards");
            self.now = at;
            // An experiment chooses its own load, which may be far higher.
            if let Some(violation) = self.loops.begin_event(at, self.steps)
                && self.lab.is_none()
            {
                self.report_loop(violation);
            }
            let Some(event) = self.unless_client_is_paused(event) else { continue };
            // Filtering out the findings of disabled rules is slow, so it is not done after every event.
            let check_now = self.oracles.all_enabled()
                || matches!(event, SimEvent::InjectFault { .. } | SimEvent::Check | SimEvent::Lab(_));
            self.dispatch(event);
            if (check_now && self.oracles.has_findings()) || self.was_cut_short() {
                self.phase = Phase::Done;
            }
        }
    }

    fn dispatch(&mut self, event: SimEvent) {
        match event {
            SimEvent::Boot { broker_index, incarnation } => self.boot(broker_index, incarnation),
            SimEvent::Step { broker_index, incarnation, at } => self.step_broker(broker_index, incarnation, at),
            SimEvent::Wake { broker_index, incarnation, at } => self.wake(broker_index, incarnation, at),
            SimEvent::DiskDone { broker_index, incarnation, op } => self.disk_done(broker_index, incarnation, op),
            SimEvent::Computed { broker_index, incarnation, job, output } => {
                self.deliver(broker_index, incarnation, tidelog_core::effect::Input::Computed { job, output: *output });
            }
            SimEvent::Peer { sent, from, to, envelope, how } => self.deliver_envelope(sent, (from, to), *envelope, how),
            SimEvent::Lost { from, to } => self.peer_lost(from, to),
            SimEvent::Accept { wire } => self.accept(wire),
            SimEvent::Connected { wire } => self.connected(wire),
            SimEvent::Refused { client, incarnation, name } => self.connection_refused(client, incarnation, name),
            SimEvent::Stream { wire, way } => self.deliver_chunk(wire, way),
            SimEvent::Flushed { wire } => self.flushed(wire),
            SimEvent::BrokerHangsUp { wire } => self.closed_at_broker(wire),
            SimEvent::ClientHangsUp { wire } => self.closed_at_client(wire),
            SimEvent::ClientWake { client, at } => self.client_wake(client, at),
            SimEvent::ProgramWake { client, at } => self.program_wake(client, at),
            SimEvent::InjectFault { fault } => self.inject_fault(fault),
            SimEvent::EndFault { id } => self.end_fault(id),
            SimEvent::Restart { broker_index, incarnation } => self.restart(broker_index, incarnation),
            SimEvent::Stop { broker_index, down } => self.request_shutdown(broker_index, down),
            SimEvent::TargetedCrash { broker_index, incarnation } => self.targeted_crash(broker_index, incarnation),
            SimEvent::RepairRestart { broker_index, left } => self.restart_if_repaired(broker_index, left),
            SimEvent::FullKill { broker_index, down } => self.kill_on_full_disk(broker_index, down),
            SimEvent::FullCheck { broker_index, incarnation } => self.check_full_start(broker_index, incarnation),
            SimEvent::RestartClient { client, incarnation } => self.restart_client(client, incarnation),
            SimEvent::ReleaseHeld { id } => self.release_held(id),
            SimEvent::Heal => self.heal(),
            SimEvent::Check => self.check_progress(),
            SimEvent::CheckBootstrap => self.check_bootstrapped(),
            SimEvent::CorrectVoters { broker_index } => self.correct_voters(broker_index),
            SimEvent::Transaction(fault) => self.inject_transaction_fault(fault),
            SimEvent::Lab(event) => self.on_lab_event(event),
            SimEvent::PollScaling => ScalingRun::poll(self),
        }
    }

    /// Returns a handle with which another thread can tell that a step of this run never returns.
    pub fn step_watch(&self) -> std::sync::Arc<StepWatch> {
        std::sync::Arc::clone(&self.loops.watch)
    }

    /// Returns the virtual time since the start, in microseconds.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Returns the number of steps that all brokers have taken.
    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// Returns the hash of everything that has happened so far.
    pub fn trace_hash(&self) -> u64 {
        self.digest.value()
    }

    /// Returns the trace prefix: one hexadecimal digit of the trace hash for each of the first steps, and for some
    /// later ones. The prefixes of two runs differ within a step or two of where the runs diverge. Empty unless
    /// [`Options::course`] is set.
    pub fn course(&self) -> &str {
        self.trace_prefix.as_deref().unwrap_or_default()
    }

    fn extend_trace_prefix(&mut self) {
        if let Some(prefix) = &mut self.trace_prefix
            && self.steps + 1 == crate::saved::failure::course_step(prefix.len())
        {
            prefix.push(
                char::from_digit(self.digest.value() as u32 & 0xf, 16).expect("four bits are one hexadecimal digit"),
            );
        }
    }

    /// Whether [`Options::until`] stopped the run. The final checks are skipped in that case.
    pub fn was_cut_short(&self) -> bool {
        self.until.is_some_and(|until| self.steps >= until)
    }

    /// Returns the counters of the run so far.
    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// Returns the timeline so far: faults, elections, restarts and other notable events.
    pub fn story(&self) -> &Story {
        self.translated_story.get_or_init(|| self.story.translated(|text| self.partition_names.translate(text)))
    }

    /// Returns the node id and status of every broker. The status is `None` if the broker is not running.
    pub fn statuses(&self) -> Vec<(u32, Option<Status>)> {
        let status = |host: &Host| host.process.as_ref().map(|process| process.broker.status());
        self.hosts.iter().map(|host| (host.index + 1, status(host))).collect()
    }

    /// Returns the history of client operations so far, as JSON lines.
    pub fn history(&self) -> String {
        self.record.history().to_json_lines()
    }

    /// Returns the turns taken so far by the clients that can skip a turn. See [`Scenario::turns`].
    pub fn turns(&self) -> Vec<ClientTurn> {
        let can_skip = self.clients.iter().zip(0..).filter(|(client, _)| client.program.pause().is_some());
        let offered =
            can_skip.flat_map(|(client, number)| (1..=client.turns).map(move |nth| ClientTurn { client: number, nth }));
        offered.filter(|turn| self.turns.is_empty() || self.turns.contains(turn)).collect()
    }

    /// Returns the scenario and plan of this run, without the disabled faults.
    pub fn inputs(&self) -> (&Scenario, &Plan) {
        (&self.scenario, &self.plan)
    }

    fn trace_line(&mut self, broker_index: Option<u32>, text: impl FnOnce() -> String) {
        if let Some(sink) = &mut self.trace {
            sink(crate::report::trace::Line {
                at: self.now,
                step: self.steps,
                node: broker_index.map(|broker_index| broker_index + 1),
                text: text(),
            });
        }
    }

    /// Adds an entry to the timeline, the trace, the trace hash and the recording.
    fn add_to_timeline(&mut self, broker_index: Option<u32>, text: String) {
        self.if_recording(|scope| scope.timeline(recording::process(broker_index), &text));
        self.add_to_timeline_unrecorded(broker_index, text);
    }

    /// Like [`World::add_to_timeline`], for an entry that the caller records in more detail.
    fn add_to_timeline_unrecorded(&mut self, broker_index: Option<u32>, text: String) {
        self.digest.word(self.now);
        self.digest.bytes(text.as_bytes());
        self.trace_line(broker_index, || format!("*** {text}"));
        self.story.record(self.now, self.steps, broker_index.map(|broker_index| broker_index + 1), text);
    }
}
