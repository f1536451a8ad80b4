//! Recovery tests: starts a broker in isolation on damaged copies of the disk that a run left behind.
//!
//! A run corrupts a disk only once or twice, and only in ways that the cluster survives. Copies allow any damage. The
//! rule is that of protocol-aware recovery (Alagappan et al., 2018): a replica either recovers all the state that it
//! acknowledged or does not recover at all, and the broker logs the loss.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use tidelog_broker::broker::{Boot, Broker, Config, Settings};
use tidelog_broker::coverage::FORMATION_TORN;
use tidelog_broker::disk::{DiskCommand, DiskError, DiskOutput, DiskResult, FileRange};
use tidelog_broker::effect::{Effect, Effects, Input};
use tidelog_broker::event::Event;
use tidelog_broker::formation::Written;
use tidelog_broker::halt::Halt;
use tidelog_protocol::id::{DirectoryId, FileId, FileKind, Index, NodeId, RaftGroupId, ReplicaId, Term};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Now;

use super::TestFailure;
use crate::machine::disk::Disk;
use crate::machine::host::Host;
use crate::report::tally::Tally;
use crate::report::trace::show_halt;

/// The number of rounds. Each tests one failed disk operation and one damaged journal.
const ROUNDS: usize = 6;

/// Only this many of the newest bulk files are damaged, because recovery seldom reads the others.
const DAMAGED_BULK_FILES: usize = 3;

const SECTOR: usize = 512;

/// The bytes of a torn formation record that reach the disk: its header and the start of its body.
const TORN_BYTES: usize = 24;

/// A stopped broker with an in-memory disk whose operations complete immediately.
#[derive(Clone)]
struct Machine {
    /// The number of the controller's voters.
    voters: usize,
    config: Config,
    boots: u64,
    files: BTreeMap<FileId, Bytes>,
    /// The index of the operation that fails, among those counted in [`StartOutcome::operations`].
    fails: Option<u64>,
    /// A byte whose sector cannot be read.
    unreadable: Option<(FileId, u64)>,
}

/// The outcome of one start of the broker.
#[derive(Default, Debug)]
struct StartOutcome {
    /// The id, term, vote and last index of each recovered replica.
    replicas: BTreeMap<RaftGroupId, (ReplicaId, Term, ReplicaId, Index)>,
    halt: Option<Halt>,
    started: bool,
    /// Whether the broker logged a note for the operator.
    logged: bool,
    /// Whether the broker found a torn formation file.
    torn: bool,
    /// The number of operations that must succeed: listing files, reading formation files, and writing or syncing
    /// formation and journal files.
    operations: u64,
}

impl StartOutcome {
    fn describe(&self) -> String {
        match &self.halt {
            Some(halt) => format!("has {}", show_halt(halt)),
            None if self.started => format!("starts with {} replicas", self.replicas.len()),
            None => format!("waits with {} replicas", self.replicas.len()),
        }
    }
}

/// Runs the recovery tests on the disk of `host`, whose journal must be sealed. `foreign` is the disk of another
/// broker.
pub(crate) fn check(
    host: &Host,
    sizes: Settings,
    foreign: Option<&Disk>,
    level: FeatureLevel,
    rng: &mut Rng,
    tally: &mut Tally,
) -> Result<(), TestFailure> {
    let files = files_of(&host.disk).collect();
    let machine = Machine::new(host, sizes, files);
    let intact = machine.clone().start();
    if !intact.started {
        return if host.corrupted {
            Ok(())
        } else {
            Err(TestFailure::new("is started on an undamaged copy of its disk", "it starts", intact.describe()))
        };
    }
    let expect_halt = |description: &str, halt_kind: fn(String) -> Halt, change: &dyn Fn(&mut Machine)| {
        let mut machine = machine.clone();
        change(&mut machine);
        let outcome = machine.start();
        match outcome.halt.clone() {
            Some(halt)
                if reason(&halt).is_some_and(|message| !message.is_empty() && halt_kind(message.clone()) == halt) =>
            {
                Ok(())
            }
            _ => Err(TestFailure::new(
                format!("is started {description}"),
                format!("it has {}", show_halt(&halt_kind("...".to_owned()))),
                outcome.describe(),
            )),
        }
    };
    expect_halt("on files with another directory id", Halt::Foreign, &|it| it.config.directory = DirectoryId([7; 16]))?;
    expect_halt("with a different voter list", Halt::Foreign, &|it| it.config.voters.push(NodeId(77)))?;
    expect_halt("without its bootstrap record", Halt::Corrupt, &|it| {
        it.files.retain(|file, _| file.kind() != FileKind::Formation)
    })?;
    if level > FeatureLevel::FIRST {
        expect_halt("with a version that does not support the feature level", Halt::Newer, &|it| {
            it.config.newest_level = FeatureLevel::FIRST
        })?;
    }
    if let Some(foreign) = foreign {
        expect_halt("with the journal of another broker", Halt::Foreign, &|it| {
            it.files.retain(|file, _| file.kind() != FileKind::Journal);
            it.files.extend(files_of(foreign).filter(|(file, _)| file.kind() == FileKind::Journal));
        })?;
    }
    let torn = machine.clone().with_torn_record().start();
    if !torn.started || torn.replicas != intact.replicas {
        return Err(TestFailure::new(
            "is started after a torn write of its next formation record",
            format!("it {}", intact.describe()),
            torn.describe(),
        ));
    }
    if torn.torn {
        tally.mark(FORMATION_TORN);
    }
    for _ in 0..ROUNDS {
        let nth = rng.below(intact.operations);
        expect_halt(&format!("on a disk that fails operation {nth}"), Halt::DiskFailed, &|it| it.fails = Some(nth))?;
        let mut damaged = machine.clone();
        let description = damaged.damage(rng);
        check_recovery(damaged, &intact, &format!("is started on a copy of its disk in which {description}"))?;
    }
    Ok(())
}

/// Starts the broker twice on a damaged disk. The writes of the first start must not change which replicas the second
/// one recovers.
fn check_recovery(mut machine: Machine, intact: &StartOutcome, stimulus: &str) -> Result<(), TestFailure> {
    let first = machine.start();
    if let Some((group, recovered)) =
        first.replicas.iter().find(|(group, recovered)| intact.replicas.get(group) != Some(recovered))
    {
        let describe =
            |(id, term, vote, last): &_| format!("replica {id} with term {term}, vote {vote} and last entry {last}");
        let before = intact.replicas.get(group).map_or("no replica".to_owned(), describe);
        return Err(TestFailure::new(
            stimulus,
            format!("it detects the damage, or recovers {before}"),
            format!("recovers Raft group {group} as {}", describe(recovered)),
        ));
    }
    match &first.halt {
        // With fewer than three voters, the others do not form a majority that could readmit the broker.
        Some(Halt::Corrupt(_)) if machine.voters < 3 => {}
        Some(_) => return Err(TestFailure::new(stimulus, "it waits to be readmitted", first.describe())),
        None if first.replicas == intact.replicas => return Ok(()),
        None if !first.logged => {
            return Err(TestFailure::new(stimulus, "it logs the loss", "drops replicas without logging it"));
        }
        None => {}
    }
    let second = machine.start();
    match second.replicas.keys().eq(first.replicas.keys()) {
        true => Ok(()),
        false => Err(TestFailure::new(
            stimulus,
            "the same replicas on every start",
            format!("{} at first, but then {}", first.describe(), second.describe()),
        )),
    }
}

/// Returns the number of the controller's voters, which can change from feature level 9 on.
fn voter_count(host: &Host) -> usize {
    let image = host.process.as_ref().and_then(|process| process.broker.inspect().image());
    match image.filter(|image| image.level() >= FeatureLevel::SCALING) {
        Some(image) => image.controllers().values().filter(|member| member.voter).count(),
        None => host.config.voters.len(),
    }
}

fn reason(halt: &Halt) -> Option<&String> {
    match halt {
        Halt::DiskFailed(message) | Halt::Corrupt(message) | Halt::Foreign(message) | Halt::Newer(message) => {
            Some(message)
        }
        Halt::Stopped => None,
    }
}

fn files_of(disk: &Disk) -> impl Iterator<Item = (FileId, Bytes)> {
    disk.files().filter_map(|file| Some((file, disk.content(file)?)))
}

impl Machine {
    fn new(host: &Host, sizes: Settings, files: BTreeMap<FileId, Bytes>) -> Self {
        // The machine has no object store and no peers, so it takes only these settings from the host.
        let own = &host.config.settings;
        let mut settings = Settings { segment_bytes_max: own.segment_bytes_max, topics: own.topics.clone(), ..sizes };
        settings.membership.peer_address.clone_from(&own.membership.peer_address);
        let config = Config { settings, ..host.config.clone() };
        Self { voters: voter_count(host), config, boots: host.incarnation, files, fails: None, unreadable: None }
    }

    /// Simulates a power loss during the write of the next formation record. A run never tears such a record, because
    /// it fits in one sector.
    fn with_torn_record(mut self) -> Self {
        let files = self.files.iter().filter(|(file, _)| file.kind() == FileKind::Formation);
        let number = |bytes: &Bytes| Written::decode(bytes, FeatureLevel::NEWEST).ok().map(|written| written.number);
        let mut files: Vec<(FileId, Bytes)> = files.map(|(file, bytes)| (*file, bytes.clone())).collect();
        files.sort_by_key(|(_, bytes)| number(bytes));
        if let [(spare, _), .., (_, newest)] = &files[..] {
            self.change(*spare, |bytes| {
                bytes.fill(0);
                bytes.iter_mut().zip(newest).take(TORN_BYTES).for_each(|(byte, new)| *byte = *new);
            });
        }
        self
    }

    /// Damages one journal file, and returns a description of the damage.
    fn damage(&mut self, rng: &mut Rng) -> String {
        let used = |(file, bytes): (&FileId, &Bytes)| Some((*file, bytes.iter().rposition(|byte| *byte != 0)?));
        let journal = self.files.iter().filter(|(file, _)| file.kind() == FileKind::Journal);
        let older_bulk = self.files.keys().rev().filter(|file| file.is_bulk()).nth(DAMAGED_BULK_FILES);
        let journal = journal.filter(|(file, _)| !file.is_bulk() || Some(*file) > older_bulk);
        let (file, last) =
            *rng.pick(&journal.filter_map(used).collect::<Vec<_>>()).expect("the disk has a non-empty journal file");
        // Favour the start of the file, with the header and the base record, and its end, with the newest data.
        let near = rng.below(last.min(4 * SECTOR) as u64) as usize;
        let at = [near, last - near, rng.below(last as u64) as usize][rng.below(3) as usize];
        let (description, change): (&str, fn(&mut BytesMut, usize)) = match rng.below(8) {
            0 => {
                self.files.remove(&file);
                return format!("{file} was removed");
            }
            7 => {
                self.unreadable = Some((file, at as u64));
                return format!("{file} became unreadable at byte {at}");
            }
            1 => ("truncated", |bytes, at| bytes.truncate(at)),
            2..=4 => ("zeroed for one sector", |bytes, at| {
                bytes.chunks_mut(SECTOR).nth(at / SECTOR).into_iter().for_each(|sector| sector.fill(0));
            }),
            _ => ("changed", |bytes, at| bytes[at] ^= 0x10),
        };
        self.change(file, |bytes| change(bytes, at));
        format!("{file} was {description} at byte {at}")
    }

    fn change(&mut self, file: FileId, change: impl FnOnce(&mut BytesMut)) {
        let mut bytes = BytesMut::from(self.files.remove(&file).unwrap_or_default());
        change(&mut bytes);
        self.files.insert(file, bytes.freeze());
    }

    /// Runs the broker until it has started, halts, or waits for other brokers.
    fn start(&mut self) -> StartOutcome {
        self.boots += 1;
        let boot = Boot { counter: self.boots, seed: self.boots };
        let mut broker = Broker::new(self.config.clone(), boot);
        let (mut start, mut inputs, mut out) =
            (StartOutcome::default(), VecDeque::from([Input::Wake]), Effects::default());
        while let Some(input) = inputs.pop_front() {
            broker.step(Now::default(), input, &mut out);
            for event in out.events.drain(..) {
                start.started |= matches!(event, Event::Started);
                start.logged |= matches!(event, Event::Note(_));
                start.torn |= event == Event::Sometimes(FORMATION_TORN);
                if let Event::Recovered { group, replica, term, vote, last, .. } = event {
                    start.replicas.insert(group, (replica, term, vote, last));
                }
            }
            if start.started {
                broker.check();
                break;
            }
            for effect in out.effects.drain(..) {
                if let Effect::Disk { op, command } = effect {
                    inputs.push_back(Input::DiskDone { op, result: self.execute(command, &mut start.operations) });
                } else if let Effect::Halt(halt) = effect {
                    start.halt = Some(halt);
                }
            }
        }
        start
    }

    fn execute(&mut self, command: DiskCommand, operations: &mut u64) -> DiskResult {
        let vital = |file: &FileId| matches!(file.kind(), FileKind::Journal | FileKind::Formation);
        let counts = match &command {
            DiskCommand::List => true,
            // A failed journal read is treated as corruption and is not fatal.
            DiskCommand::Read { file, .. } => file.kind() == FileKind::Formation,
            // The broker does not wait for a file that it zeroes for later reuse.
            DiskCommand::Write { file, bytes, .. } => vital(file) && bytes.iter().flatten().any(|byte| *byte != 0),
            DiskCommand::Sync { files } => files.iter().any(vital),
            DiskCommand::Allocate { .. }
            | DiskCommand::Truncate { .. }
            | DiskCommand::Remove { .. }
            | DiskCommand::ReadRanges { .. }
            | DiskCommand::Discard { .. } => false,
        };
        if counts && self.fails == Some(std::mem::replace(operations, *operations + 1)) {
            return Err(DiskError::Io("simulated medium error".to_owned()));
        }
        match command {
            DiskCommand::List => {
                return Ok(DiskOutput::Listed(self.files.iter().map(|(file, it)| (*file, it.len() as u64)).collect()));
            }
            DiskCommand::Read { file, at, len } => {
                if self.unreadable.is_some_and(|(bad, byte)| bad == file && (at..at + len).contains(&byte)) {
                    return Err(DiskError::Io("simulated bad sector".to_owned()));
                }
                let bytes = self.files.get(&file).ok_or(DiskError::Missing)?;
                let [from, to] = [at, at.saturating_add(len)].map(|at| bytes.len().min(at as usize));
                return Ok(DiskOutput::Read(bytes.slice(from..to)));
            }
            DiskCommand::Write { file, at, bytes, .. } => {
                let all = bytes.concat();
                self.unreadable.take_if(|(bad, byte)| *bad == file && (at..at + all.len() as u64).contains(byte));
                self.change(file, |bytes| bytes[at as usize..][..all.len()].copy_from_slice(&all));
            }
            DiskCommand::Sync { .. } => {}
            DiskCommand::Allocate { file, len } => self.change(file, |it| it.resize(it.len().max(len as usize), 0)),
            DiskCommand::Truncate { file, len } => self.change(file, |bytes| bytes.truncate(len as usize)),
            DiskCommand::Remove { file } => drop(self.files.remove(&file)),
            DiskCommand::ReadRanges { ranges, .. } => {
                return FileRange::read_all(&ranges, |read| self.execute(read, operations));
            }
            DiskCommand::Discard { .. } => unreachable!("a broker frees no ranges before it has started"),
        }
        Ok(DiskOutput::Done)
    }
}
