//! One machine and the broker process on it: what lasts (disk, identity, boot counter) and what dies with the process.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use tidelog_core::broker::{Boot, Broker, Config, Settings};
use tidelog_core::effect::{Effects, Input};
use tidelog_core::id::{ConnId, DirectoryId, FileId, NodeId, OpId};
use tidelog_core::level::FeatureLevel;
use tidelog_core::mutants::Mutants;
use tidelog_core::rng::Rng;
use tidelog_core::time::{Duration, Instant};

use crate::machine::clock::{Alarm, Clock};
use crate::machine::disk::Disk;
use crate::random::streams;
use crate::scenario::Scenario;

/// One machine.
#[derive(Debug)]
pub(crate) struct Host {
    /// From 0; the broker's `node.id` is one more.
    pub(crate) index: u32,
    pub(crate) config: Config,
    /// The newest feature level that the version which was started last knows.
    pub(crate) supported_level: FeatureLevel,
    pub(crate) disk: Disk,
    /// How often the process was started; names the incarnation.
    pub(crate) incarnation: u64,
    /// How often it was started on this disk.
    boots: u64,
    /// How many disks it has had before.
    pub(crate) wiped: u64,
    /// Whether this disk is a member's.
    pub(crate) member: bool,
    pub(crate) process: Option<Process>,
    /// Faults that strike operations of the disk.
    pub(crate) stalled_until: u64,
    pub(crate) fail_next: Option<u64>,
    /// When its journal was last written to.
    pub(crate) last_journal_write: u64,
    /// How often it wrote to its journal, and how often before everything was read.
    pub(crate) journal_writes: u64,
    pub(crate) journal_writes_at_final_read: u64,
    /// How often its brokers took a step.
    pub(crate) steps: u64,
    /// The last moment until which it was in no state to answer in time: it stood still, or its disk was slow.
    pub(crate) excused_until: u64,
    /// The most files its journal needed at a time since its disk was empty.
    pub(crate) journal_needed: u64,
    /// When it last began to take part.
    pub(crate) started_at: Option<u64>,
    /// How often it carried entries.
    pub(crate) relocations: u64,
    /// That one is not of the journal.
    pub(crate) fail_outside_journal: bool,
    /// An operation has failed: how long the machine is down once the process has ended for it.
    pub(crate) failed: Option<u64>,
    /// Until then the disk has no space left.
    pub(crate) full_until: u64,
    /// When the process was started last, and the last life that has recovered.
    pub(crate) booted_at: u64,
    pub(crate) recovered_incarnation: u64,
    /// Its broker ran on this disk for a while when it had room: from then on it can be started on a full one.
    pub(crate) prepared: bool,
    /// The process was asked to stop, and is started again so long after it did.
    pub(crate) stop_requested: Option<u64>,
    /// A bit of its disk has flipped.
    pub(crate) corrupted: bool,
    /// One will, in a segment that is about to be read.
    pub(crate) corrupt_next_read: bool,
    /// It has healed since: nothing that is damaged now was damaged by us.
    pub(crate) repaired: bool,
    /// It gave up for good, and by right.
    pub(crate) lost: bool,
    /// The moment until which the process stands still.
    pub(crate) paused_until: u64,
    pub(crate) wall_offset_ms: i64,
    pub(crate) step_rng: Rng,
    pub(crate) disk_rng: Rng,
    pub(crate) crash_rng: Rng,
    seed: u64,
}

/// One incarnation of a broker.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) broker: Broker,
    /// When it was started.
    pub(crate) booted_at: u64,
    /// It has written to a formation file.
    pub(crate) wrote_formation: bool,
    pub(crate) clock: Clock,
    pub(crate) inbox: VecDeque<Input>,
    /// The moment of the next step, if one is planned.
    pub(crate) next_step: Option<u64>,
    pub(crate) busy_until: u64,
    /// When it took its last step, by its own clock.
    pub(crate) stepped_at: Option<Instant>,
    pub(crate) alarm: Alarm,
    pub(crate) next_conn: u64,
    pub(crate) connections: BTreeMap<ConnId, u64>,
    /// Connections the broker has closed, and not yet been told that they are gone.
    pub(crate) closing: BTreeSet<ConnId>,
    /// An operation that failed, and the files it was for: when it is told, the process ends, if it still needs them.
    pub(crate) fatal: Option<(OpId, Vec<FileId>)>,
    pub(crate) effects: Effects,
}

/// A broker that took no step for so long was paused, or its clock leapt.
const PAUSE: Duration = Duration::from_secs(1);

impl Process {
    /// It took a step, at this time of its own. Whether it had been paused before.
    pub(crate) fn was_paused(&mut self, now: Instant) -> bool {
        self.stepped_at.replace(now).is_some_and(|before| now.since(before) >= PAUSE)
    }
}

/// The id that a broker's `disk`-th disk gets when it is formatted.
fn directory(seed: u64, node: u32, disk: u64) -> DirectoryId {
    let mut rng = Rng::stream(seed, &[streams::IDENTITY, u64::from(node), disk]);
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&rng.next_u64().to_be_bytes());
    bytes[8..].copy_from_slice(&rng.next_u64().to_be_bytes());
    DirectoryId(bytes)
}

/// How large a segment becomes by what a broker is told: others are told otherwise, and yet all replicas are alike.
pub(crate) fn segment_bytes(scenario: &Scenario, index: u32) -> u64 {
    let bytes = scenario.sizes.segment;
    if index % 2 == 1 { bytes - bytes / 8 } else { bytes }
}

impl Host {
    /// The machine at this place, its process not started.
    pub(crate) fn new(index: u32, scenario: &Scenario, mutants: Mutants) -> Self {
        let node = index + 1;
        let seed = scenario.seed;
        let at = u64::from(index);
        let mut clock_rng = Rng::stream(seed, &[streams::CLOCK, at]);
        Self {
            index,
            config: Config {
                node: NodeId(node),
                directory: directory(seed, node, 0),
                voters: (1..=scenario.voters).map(NodeId).collect(),
                host: format!("broker-{node}"),
                port: 9092,
                rack: None,
                log_dir: "/data".to_owned(),
                auto_create: scenario.auto_create,
                settings: Settings { segment_bytes_max: segment_bytes(scenario, index), ..scenario.settings() },
                newest_level: scenario.versions().0,
                mutants,
            },
            disk: Disk::default(),
            supported_level: FeatureLevel::FIRST,
            incarnation: 0,
            boots: 0,
            wiped: 0,
            member: false,
            process: None,
            stalled_until: 0,
            fail_next: None,
            last_journal_write: 0,
            journal_writes: 0,
            journal_writes_at_final_read: 0,
            journal_needed: 0,
            started_at: None,
            relocations: 0,
            steps: 0,
            excused_until: 0,
            fail_outside_journal: false,
            failed: None,
            full_until: 0,
            booted_at: 0,
            recovered_incarnation: 0,
            prepared: false,
            stop_requested: None,
            corrupted: false,
            corrupt_next_read: false,
            repaired: false,
            lost: false,
            paused_until: 0,
            wall_offset_ms: clock_rng.below(401) as i64 - 200,
            step_rng: Rng::stream(seed, &[streams::PROCESS, at]),
            disk_rng: Rng::stream(seed, &[streams::DISK, at]),
            crash_rng: Rng::stream(seed, &[streams::CRASH, at]),
            seed,
        }
    }

    /// Starts the process: a new incarnation with a boot seed of its own.
    pub(crate) fn boot(&mut self, now: u64) -> &mut Process {
        self.incarnation += 1;
        self.boots += 1;
        self.supported_level = self.config.newest_level;
        self.booted_at = now;
        let at = u64::from(self.index);
        let boot = Boot {
            counter: self.boots,
            seed: Rng::stream(self.seed, &[streams::BOOT, at, self.incarnation]).next_u64(),
        };
        let mut clock_rng = Rng::stream(self.seed, &[streams::CLOCK, at, self.incarnation]);
        self.process.insert(Process {
            broker: Broker::new(self.config.clone(), boot),
            booted_at: now,
            wrote_formation: false,
            clock: Clock::draw(now, self.wall_offset_ms, &mut clock_rng),
            inbox: VecDeque::new(),
            next_step: None,
            stepped_at: None,
            busy_until: now,
            alarm: Alarm::default(),
            next_conn: 1,
            connections: BTreeMap::new(),
            closing: BTreeSet::new(),
            fatal: None,
            effects: Effects::default(),
        })
    }

    /// Puts an empty disk, formatted anew, into the machine, whose process does not run.
    pub(crate) fn wipe(&mut self) {
        assert!(self.process.is_none(), "a disk is replaced while the machine is off");
        self.disk = Disk::default();
        self.journal_needed = 0;
        self.wiped += 1;
        self.boots = 0;
        self.member = false;
        self.prepared = false;
        self.config.directory = directory(self.seed, self.index + 1, self.wiped);
    }

    /// Whether it has been running since a moment, with nothing wrong with its disk or its process but want of space.
    pub(crate) fn is_healthy_since(&self, at: u64) -> bool {
        let sound = !self.corrupted && !self.lost && self.fail_next.is_none() && self.failed.is_none();
        let steady = self.stalled_until <= at && self.paused_until <= at;
        self.process.is_some() && self.booted_at <= at && sound && steady
    }

    /// The process of this incarnation, if it still lives.
    pub(crate) fn alive(&mut self, incarnation: u64) -> Option<&mut Process> {
        if self.incarnation == incarnation { self.process.as_mut() } else { None }
    }
}
