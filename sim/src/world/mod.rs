//! The world: brokers, clients, network, disks and clocks under one queue of virtual time.
//!
//! One thread, one seed: the same scenario and plan give the same steps, byte for byte, in every build. Everything that
//! happens goes through [`World::happen`], one thing at a time, and is chained into the trace hash.

mod brokers;
mod clients;
mod concern;
mod door;
mod drills;
mod epilogue;
mod exam;
mod finish;
mod full;
mod hoard;
mod lists;
mod peers;
pub(crate) mod queue;
mod strike;
mod trial;
mod watch;

use std::collections::{BTreeMap, BTreeSet};

use tidelog_core::broker::Status;
use tidelog_core::client;
use tidelog_core::compute::Output;
use tidelog_core::id::{ClusterId, ConnId, DirectoryId, JobId, OpId, RaftGroupId, RequestId};
use tidelog_core::level::FeatureLevel;
use tidelog_core::mutants::Mutants;
use tidelog_core::peer::Envelope;
use tidelog_core::rng::Rng;

use crate::machine::clock::{Alarm, Clock};
use crate::machine::host::Host;
use crate::network::connection::{ClientConnection, Direction};
use crate::network::{Delivery, Net};
use crate::oracle::{Oracle, Owed};
use crate::random::streams;
use crate::report::digest::Digest;
use crate::report::story::Story;
use crate::report::tally::Tally;
use crate::report::trace::Sink;
use crate::robustness::formats::Samples;
use crate::scenario::ablation::Without;
use crate::scenario::plan::Plan;
use crate::scenario::{ClientTurn, Scenario};
use crate::workload;
use crate::workload::history::Recorder;
use crate::workload::program::Program;
use crate::workload::sequence_gaps::SequenceGaps;
use crate::workload::shared_state::SharedState;

/// How a run is watched. None of it changes what happens.
#[derive(Default)]
pub struct Options {
    /// Planted bugs in every broker.
    pub mutants: Mutants,
    /// Gets a line for everything that happens.
    pub trace: Option<Sink>,
    /// Stop after so many steps, and judge nothing.
    pub until: Option<u64>,
    /// Keep the course of the run ([`World::course`]).
    pub course: bool,
    /// What is left out of the run.
    pub without: Without,
}

/// What comes to pass at a moment of the queue. Brokers are named by place and incarnation, so that the dead get nothing.
#[derive(Debug)]
enum SimEvent {
    Boot { place: u32, life: u64 },
    Turn { place: u32, life: u64, at: u64 },
    Wake { place: u32, life: u64, at: u64 },
    DiskDone { place: u32, life: u64, op: OpId },
    Computed { place: u32, life: u64, job: JobId, output: Box<Output> },
    Peer { sent: u64, from: u32, to: u32, envelope: Box<Envelope>, how: Delivery },
    Lost { from: u32, to: u32 },
    Accept { wire: u64 },
    Connected { wire: u64 },
    Refused { client: u32, life: u64, name: u64 },
    ProgramWake { client: u32, at: u64 },
    Stream { wire: u64, way: Direction },
    Flushed { wire: u64 },
    BrokerHangsUp { wire: u64 },
    ClientHangsUp { wire: u64 },
    ClientWake { client: u32, at: u64 },
    Strike { fault: usize },
    Mend { id: u64 },
    Restart { place: u32, life: u64 },
    Stop { place: u32, down: u64 },
    Ambush { place: u32, life: u64 },
    Trial { place: u32, left: u64 },
    FullKill { place: u32, down: u64 },
    FullCheck { place: u32, life: u64 },
    ClientBack { client: u32, life: u64 },
    Heal,
    Check,
    Birth,
    Relist { place: u32 },
}

/// A client process and its clocks.
#[derive(Debug)]
struct Client {
    /// How often it was started again.
    life: u64,
    /// Killed, and not back yet.
    down: bool,
    program: Box<dyn Program>,
    /// How often it thought what to do next.
    turns: u64,
    /// It speaks to brokers itself.
    raw: bool,
    client: client::Client,
    clock: Clock,
    alarm: Alarm,
    thinks: Alarm,
    rng: Rng,
    wires: BTreeMap<u64, u64>,
    /// Gaps in the sequences of what it writes.
    skips: Option<SequenceGaps>,
}

/// Where the run is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// Faults strike.
    Chaos,
    /// Everything is healed; clients finish what they began.
    Settling { deadline: u64, quiet_from: u64 },
    /// Acts whose time is measured.
    Ending,
    /// Fresh consumers read everything.
    Reading { deadline: u64 },
    /// Everything is read; what brokers still owe they have a while to give.
    Closing { until: u64 },
    /// It is over.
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
    /// Until then links between brokers suffer from faults.
    rough_until: u64,
    /// Until then a broker may miss a leader that is there.
    misled_until: u64,
    nemesis: Rng,
    crash_rng: Rng,
    word_rng: Rng,
    /// Says which read of a segment meets damage.
    read_rng: Rng,
    lost_rng: Rng,
    deletion_rng: Rng,
    targeted_crashes_left: u64,
    piece_rng: Rng,
    bad_pieces_left: u64,
    /// The broker that runs with another list of voters, while it does.
    mislisted: Option<u32>,
    samples: Samples,
    phase: Phase,
    digest: Digest,
    story: Story,
    tally: Tally,
    oracle: Oracle,
    record: Recorder,
    trace: Option<Sink>,
    course: Option<String>,
    until: Option<u64>,
    shared: SharedState,
    client_effects: Vec<client::Effect>,
    since_check: u32,
    watch: watch::Watch,
    /// How many records clients had read when it was last seen that they read on, and when.
    read_on: (u64, u64),
    owed: Owed,
    hoard: hoard::Hoard,
    /// Replicas whose configuration is joint, as far as they know.
    unsettled: BTreeSet<(u32, RaftGroupId)>,
    /// Disks that are no more, and since when.
    gone: Vec<(DirectoryId, u64)>,
    /// Clusters that have been founded.
    founded: BTreeSet<ClusterId>,
    ending: epilogue::Ending,
    /// The highest feature level that some broker has seen in force after it was raised.
    level: FeatureLevel,
    /// Requests to raise it that were not refused: the controller's log may say so, in force or not. By broker and its life.
    raising: BTreeSet<(u32, u64, ConnId, RequestId)>,
    mutants: Mutants,
    /// From when on commits of members are heard by clocks that are years ahead, for a moment.
    glitch: Option<u64>,
    /// The broker or client that takes a step, while it does.
    work: Option<concern::Work>,
}

/// Every so many steps of a broker all of its invariants are asserted, whatever it touched.
const CHECK_EVERY: u32 = 500;

impl World {
    /// A world before its first moment.
    pub fn new(mut scenario: Scenario, mut plan: Plan, options: Options) -> Self {
        options.without.thin(&mut scenario, &mut plan);
        let seed = scenario.seed;
        let mut world = Self {
            now: 0,
            steps: 0,
            queue: crate::world::queue::Queue::new(),
            net: Net::new(seed, scenario.brokers, scenario.weather),
            hosts: (0..scenario.brokers).map(|place| Host::new(place, &scenario, options.mutants)).collect(),
            clients: Vec::new(),
            wires: BTreeMap::new(),
            next_wire: 1,
            next_fault: 1,
            rough_until: 0,
            misled_until: 0,
            nemesis: Rng::stream(seed, &[streams::NEMESIS]),
            crash_rng: Rng::stream(seed, &[streams::TARGETED_CRASH]),
            word_rng: Rng::stream(seed, &[streams::FORMATION_CRASH]),
            read_rng: Rng::stream(seed, &[streams::BAD_READS, 1]),
            deletion_rng: Rng::stream(seed, &[streams::SLOW_DELETION]),
            lost_rng: Rng::stream(seed, &[streams::PEER_LOSS]),
            targeted_crashes_left: scenario.rates.targeted_crash,
            piece_rng: Rng::stream(seed, &[streams::BAD_PIECES, 1]),
            bad_pieces_left: scenario.bad_pieces,
            mislisted: None,
            samples: Samples::default(),
            phase: Phase::Chaos,
            digest: Digest::default(),
            story: Story::default(),
            tally: Tally::default(),
            oracle: Oracle::new(&scenario, options.without),
            record: Recorder::default(),
            trace: options.trace,
            course: options.course.then(String::new),
            until: options.until,
            shared: SharedState::default(),
            client_effects: Vec::new(),
            since_check: 0,
            watch: watch::Watch::default(),
            read_on: (0, 0),
            owed: Owed::new(),
            hoard: hoard::Hoard::new(seed, scenario.held),
            unsettled: BTreeSet::new(),
            gone: Vec::new(),
            founded: BTreeSet::new(),
            ending: epilogue::Ending::default(),
            level: FeatureLevel::FIRST,
            raising: BTreeSet::new(),
            mutants: options.mutants,
            glitch: scenario.glitch(),
            work: None,
            turns: scenario.turns.iter().copied().collect(),
            scenario,
            plan,
        };
        world.begin();
        world
    }

    /// Plans what happens by itself: machines are switched on, clients begin, faults strike and are healed.
    fn begin(&mut self) {
        let seed = self.scenario.seed;
        self.digest.word(seed);
        let last = self.nemesis.below(u64::from(self.scenario.brokers)) as u32;
        let mortal = self.scenario.topics.iter().filter(|topic| topic.deletions > 0);
        self.record.set_recreated_topics(mortal.map(|topic| topic.name.clone()).collect());
        for place in 0..self.scenario.brokers {
            let late = if place == last { self.scenario.late } else { 0 };
            let first = self.nemesis.below(self.scenario.spread);
            let early = late > 0 && self.mislist(place, first + late);
            self.queue.push(if early { first } else { first + late }, SimEvent::Boot { place, life: 0 });
        }
        for program in workload::programs(&self.scenario, self.mutants) {
            self.add_client(program, 20_000);
        }
        // The first client makes the topics, then come the producers.
        for (client, spec) in (1..).zip(&self.scenario.producers) {
            let rng = Rng::stream(seed, &[streams::SKIPS, client]);
            self.clients[client as usize].skips = (spec.skips > 0).then(|| SequenceGaps::new(spec.skips, rng));
        }
        for (fault, timed) in self.plan.faults.iter().enumerate() {
            self.queue.push(timed.at, SimEvent::Strike { fault });
        }
        self.queue.push(self.scenario.chaos, SimEvent::Heal);
        self.queue.push(self.born_by(), SimEvent::Birth);
    }

    fn add_client(&mut self, program: Box<dyn Program>, within: u64) {
        let client = self.clients.len() as u32;
        let mut rng = Rng::stream(self.scenario.seed, &[streams::CONNECTION, u64::from(client)]);
        let clock = Clock::draw(self.now, 0, &mut rng);
        let mut thinks = Alarm::default();
        let first = self.now + rng.below(within);
        if let Some(at) = thinks.set(first) {
            self.queue.push(at, SimEvent::ProgramWake { client, at });
        }
        self.clients.push(Client {
            life: 0,
            down: false,
            client: client::Client::new(client::Config { mutants: self.mutants, ..program.config() }),
            raw: program.is_raw(),
            program,
            turns: 0,
            clock,
            alarm: Alarm::default(),
            thinks,
            rng,
            wires: BTreeMap::new(),
            skips: None,
        });
    }

    /// Runs to the end: until everything was judged, an invariant broke, or the step asked for was reached.
    pub fn run(&mut self) {
        while self.phase != Phase::Done {
            let Some((at, what)) = self.queue.pop() else {
                unreachable!("before the end there is always a check to come")
            };
            debug_assert!(at >= self.now, "time does not go back");
            self.now = at;
            // Sorting out what was found by rules that are left out takes long.
            let looks = self.oracle.judges_all() || matches!(what, SimEvent::Strike { .. } | SimEvent::Check);
            self.happen(what);
            if (looks && self.oracle.broken()) || self.was_cut_short() {
                self.phase = Phase::Done;
            }
        }
    }

    fn happen(&mut self, what: SimEvent) {
        match what {
            SimEvent::Boot { place, life } => self.boot(place, life),
            SimEvent::Turn { place, life, at } => self.turn(place, life, at),
            SimEvent::Wake { place, life, at } => self.wake(place, life, at),
            SimEvent::DiskDone { place, life, op } => self.disk_done(place, life, op),
            SimEvent::Computed { place, life, job, output } => {
                self.deliver(place, life, tidelog_core::effect::Input::Computed { job, output: *output });
            }
            SimEvent::Peer { sent, from, to, envelope, how } => self.peer_arrives(sent, (from, to), *envelope, how),
            SimEvent::Lost { from, to } => self.peer_lost(from, to),
            SimEvent::Accept { wire } => self.accept(wire),
            SimEvent::Connected { wire } => self.connected(wire),
            SimEvent::Refused { client, life, name } => self.refused(client, life, name),
            SimEvent::Stream { wire, way } => self.stream(wire, way),
            SimEvent::Flushed { wire } => self.flushed(wire),
            SimEvent::BrokerHangsUp { wire } => self.gone_at_broker(wire),
            SimEvent::ClientHangsUp { wire } => self.gone_at_client(wire),
            SimEvent::ClientWake { client, at } => self.client_wake(client, at),
            SimEvent::ProgramWake { client, at } => self.program_wake(client, at),
            SimEvent::Strike { fault } => self.strike(fault),
            SimEvent::Mend { id } => self.mend(id),
            SimEvent::Restart { place, life } => self.restart(place, life),
            SimEvent::Stop { place, down } => self.ask_to_stop(place, down),
            SimEvent::Ambush { place, life } => self.targeted_crash(place, life),
            SimEvent::Trial { place, left } => self.trial(place, left),
            SimEvent::FullKill { place, down } => self.full_kill(place, down),
            SimEvent::FullCheck { place, life } => self.full_check(place, life),
            SimEvent::ClientBack { client, life } => self.client_back(client, life),
            SimEvent::Heal => self.heal(),
            SimEvent::Check => self.check_progress(),
            SimEvent::Birth => self.judge_birth(),
            SimEvent::Relist { place } => self.relist(place),
        }
    }

    /// Virtual microseconds since the start.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Steps brokers took.
    pub fn steps(&self) -> u64 {
        self.steps
    }

    /// The chained hash of everything that happened so far.
    pub fn trace_hash(&self) -> u64 {
        self.digest.value()
    }

    /// A hexadecimal digit of the hash before each of the first steps, and some later ones: where two runs part, these differ within a step or two.
    pub fn course(&self) -> &str {
        self.course.as_deref().unwrap_or_default()
    }

    fn keep_course(&mut self) {
        if let Some(course) = &mut self.course
            && self.steps + 1 == crate::saved::failure::course_step(course.len())
        {
            course.push(char::from_digit(self.digest.value() as u32 & 0xf, 16).expect("less than 16"));
        }
    }

    /// Whether it was ended by [`Options::until`]: then nothing was judged that is judged at the end.
    pub fn was_cut_short(&self) -> bool {
        self.until.is_some_and(|until| self.steps >= until)
    }

    /// What has been counted so far.
    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// The moments worth telling so far.
    pub fn story(&self) -> &Story {
        &self.story
    }

    /// What every broker says of itself now; nothing if it does not run.
    pub fn statuses(&self) -> Vec<(u32, Option<Status>)> {
        let status = |host: &Host| host.process.as_ref().map(|process| process.broker.status());
        self.hosts.iter().map(|host| (host.index + 1, status(host))).collect()
    }

    /// What the clients did and saw so far, as JSON lines.
    pub fn history(&self) -> String {
        self.record.history().to_json_lines()
    }

    /// The turns that clients took so far, of those that may let one pass.
    pub fn turns(&self) -> Vec<ClientTurn> {
        let takes = self.clients.iter().zip(0..).filter(|(client, _)| client.program.pause().is_some());
        let had =
            takes.flat_map(|(client, number)| (1..=client.turns).map(move |nth| ClientTurn { client: number, nth }));
        had.filter(|turn| self.turns.is_empty() || self.turns.contains(turn)).collect()
    }

    /// The scenario and plan that run.
    pub fn inputs(&self) -> (&Scenario, &Plan) {
        (&self.scenario, &self.plan)
    }

    fn line(&mut self, place: Option<u32>, text: impl FnOnce() -> String) {
        if let Some(sink) = &mut self.trace {
            sink(crate::report::trace::Line {
                at: self.now,
                step: self.steps,
                node: place.map(|place| place + 1),
                text: text(),
            });
        }
    }

    /// A moment worth telling: into the story, the trace and the hash.
    fn tell(&mut self, place: Option<u32>, text: String) {
        self.digest.word(self.now);
        self.digest.bytes(text.as_bytes());
        self.line(place, || format!("*** {text}"));
        self.story.tell(self.now, self.steps, place.map(|place| place + 1), text);
    }
}
