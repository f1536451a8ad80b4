//! Recovery drills: a broker is started, by itself, on copies of the disk that a run has left, and something is wrong with each.
//!
//! A run damages a disk once or twice, and only so that the cluster survives. A copy may take anything. The rule is that of protocol-aware
//! recovery (Alagappan et al. 2018): a replica comes back with all that it promised or not at all, and the operator is told.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use tidelog_core::broker::{Boot, Broker, Config};
use tidelog_core::coverage::FORMATION_TORN;
use tidelog_core::disk::{DiskCommand, DiskError, DiskOutput, DiskResult};
use tidelog_core::effect::{Effect, Effects, Input};
use tidelog_core::event::Event;
use tidelog_core::formation::Written;
use tidelog_core::halt::Halt;
use tidelog_core::id::{DirectoryId, FileId, FileKind, Index, NodeId, RaftGroupId, ReplicaId, Term};
use tidelog_core::level::FeatureLevel;
use tidelog_core::rng::Rng;
use tidelog_core::time::Now;

use crate::machine::disk::Disk;
use crate::machine::host::Host;
use crate::report::tally::Tally;

/// So many copies get a damaged journal, and so many an operation that fails.
const COPIES: usize = 6;

const SECTOR: usize = 512;

/// So many bytes of a torn formation record have reached the disk: its head, and the beginning of its body.
const TORN_BYTES: usize = 24;

/// A broker that does not run, and a disk that does everything at once.
#[derive(Clone)]
struct Machine {
    config: Config,
    boots: u64,
    files: BTreeMap<FileId, Bytes>,
    /// The operation that fails, of those that are counted in [`Start::operations`].
    fails: Option<u64>,
    /// A byte whose sector can not be read.
    unreadable: Option<(FileId, u64)>,
}

/// What came of a start.
#[derive(Default, Debug)]
struct Start {
    /// Of each replica that came back: id, term, vote, and the end of its log.
    replicas: BTreeMap<RaftGroupId, (ReplicaId, Term, ReplicaId, Index)>,
    halt: Option<Halt>,
    started: bool,
    /// Whether the operator was told of something.
    told: bool,
    /// Whether it found a formation file torn.
    torn: bool,
    /// Those that it can not do without: the listing, reading the charter, writing and syncing that and the journal.
    operations: u64,
}

/// Drills with the disk of a host whose journal is sealed; `foreign` is that of another. The error follows "broker N".
pub(crate) fn check(
    host: &Host,
    foreign: Option<&Disk>,
    level: FeatureLevel,
    rng: &mut Rng,
    tally: &mut Tally,
) -> Result<(), String> {
    let files = files_of(&host.disk).collect();
    let machine =
        Machine { config: host.config.clone(), boots: host.incarnation, files, fails: None, unreadable: None };
    let whole = machine.clone().start();
    if !whole.started {
        return if host.corrupted { Ok(()) } else { Err(format!("does not start on a copy of its disk: {whole:?}")) };
    }
    let refuses = |what: &str, why: fn(String) -> Halt, change: &dyn Fn(&mut Machine)| {
        let mut machine = machine.clone();
        change(&mut machine);
        match machine.start().halt {
            Some(halt) if reason(&halt).is_some_and(|said| !said.is_empty() && why(said.clone()) == halt) => Ok(()),
            other => Err(format!("is started {what}, and does not refuse for that reason: {other:?}")),
        }
    };
    refuses("on the files of another directory", Halt::Foreign, &|it| it.config.directory = DirectoryId([7; 16]))?;
    refuses("for other voters", Halt::Foreign, &|it| it.config.voters.push(NodeId(77)))?;
    refuses("without its charter", Halt::Corrupt, &|it| it.files.retain(|file, _| file.kind() != FileKind::Formation))?;
    if level > FeatureLevel::FIRST {
        refuses("in a version that is too old", Halt::Newer, &|it| it.config.newest_level = FeatureLevel::FIRST)?;
    }
    if let Some(foreign) = foreign {
        refuses("with the journal of another broker", Halt::Foreign, &|it| {
            it.files.retain(|file, _| file.kind() != FileKind::Journal);
            it.files.extend(files_of(foreign).filter(|(file, _)| file.kind() == FileKind::Journal));
        })?;
    }
    let torn = machine.clone().with_torn_record().start();
    if !torn.started || torn.replicas != whole.replicas {
        return Err(format!("is started after its next formation record was torn, and does not come back: {torn:?}"));
    }
    if torn.torn {
        tally.mark(FORMATION_TORN);
    }
    for _ in 0..COPIES {
        let nth = rng.below(whole.operations);
        refuses(&format!("on a disk that fails operation {nth}"), Halt::DiskFailed, &|it| it.fails = Some(nth))?;
        let mut damaged = machine.clone();
        let what = damaged.damage(rng);
        recovers(damaged, &whole).map_err(|wrong| format!("is started after {what}, and {wrong}"))?;
    }
    Ok(())
}

/// Starts twice on a damaged disk: what the first start wrote must not make the second believe more.
fn recovers(mut machine: Machine, whole: &Start) -> Result<(), String> {
    let first = machine.start();
    if let Some((group, back)) = first.replicas.iter().find(|(group, back)| whole.replicas.get(group) != Some(back)) {
        return Err(format!("group {group} comes back as {back:?} instead of {:?}", whole.replicas.get(group)));
    }
    match &first.halt {
        // Of fewer than three, the others are no majority that could take it in again.
        Some(Halt::Corrupt(_)) if machine.config.voters.len() < 3 => {}
        Some(halt) => return Err(format!("gives up: {halt:?}")),
        None if first.replicas == whole.replicas => return Ok(()),
        None if !first.told => return Err("gives up replicas without a word".to_owned()),
        None => {}
    }
    let second = machine.start();
    match second.replicas.keys().eq(first.replicas.keys()) {
        true => Ok(()),
        false => Err(format!("has {:?} at first, and {:?} after another start", first.replicas, second.replicas)),
    }
}

fn reason(halt: &Halt) -> Option<&String> {
    match halt {
        Halt::DiskFailed(why) | Halt::Corrupt(why) | Halt::Foreign(why) | Halt::Newer(why) => Some(why),
        Halt::Stopped => None,
    }
}

fn files_of(disk: &Disk) -> impl Iterator<Item = (FileId, Bytes)> {
    disk.files().filter_map(|file| Some((file, disk.content(file)?)))
}

impl Machine {
    /// The same, but power was lost while the next formation record was being written. No run does that: a record fits into one sector.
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

    /// Damages one file of the journal, and says how.
    fn damage(&mut self, rng: &mut Rng) -> String {
        let used = |(file, bytes): (&FileId, &Bytes)| Some((*file, bytes.iter().rposition(|byte| *byte != 0)?));
        let journal = self.files.iter().filter(|(file, _)| file.kind() == FileKind::Journal);
        let (file, last) = *rng.pick(&journal.filter_map(used).collect::<Vec<_>>()).expect("there is a journal");
        // Header and base stand in front, and what is newest at the end.
        let near = rng.below(last.min(4 * SECTOR) as u64) as usize;
        let at = [near, last - near, rng.below(last as u64) as usize][rng.below(3) as usize];
        let (what, change): (&str, fn(&mut BytesMut, usize)) = match rng.below(8) {
            0 => {
                self.files.remove(&file);
                return format!("{file} was removed");
            }
            7 => {
                self.unreadable = Some((file, at as u64));
                return format!("{file} became unreadable at byte {at}");
            }
            1 => ("cut off", |bytes, at| bytes.truncate(at)),
            2..=4 => ("robbed of a sector", |bytes, at| {
                bytes.chunks_mut(SECTOR).nth(at / SECTOR).into_iter().for_each(|sector| sector.fill(0));
            }),
            _ => ("changed", |bytes, at| bytes[at] ^= 0x10),
        };
        self.change(file, |bytes| change(bytes, at));
        format!("{file} was {what} at byte {at}")
    }

    fn change(&mut self, file: FileId, change: impl FnOnce(&mut BytesMut)) {
        let mut bytes = BytesMut::from(self.files.remove(&file).unwrap_or_default());
        change(&mut bytes);
        self.files.insert(file, bytes.freeze());
    }

    /// Runs a broker until it takes part, ends, or waits for others.
    fn start(&mut self) -> Start {
        self.boots += 1;
        let mut broker = Broker::new(self.config.clone(), Boot { counter: self.boots, seed: self.boots });
        let (mut start, mut inputs, mut out) = (Start::default(), VecDeque::from([Input::Wake]), Effects::default());
        while let Some(input) = inputs.pop_front() {
            broker.step(Now::default(), input, &mut out);
            for event in out.events.drain(..) {
                start.started |= matches!(event, Event::Started);
                start.told |= matches!(event, Event::Note(_));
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
            // What can not be read of a journal is damage.
            DiskCommand::Read { file, .. } => file.kind() == FileKind::Formation,
            // A file that is wiped for later is not waited for.
            DiskCommand::Write { file, bytes, .. } => vital(file) && bytes.iter().flatten().any(|byte| *byte != 0),
            DiskCommand::Sync { files } => files.iter().any(vital),
            DiskCommand::Allocate { .. } | DiskCommand::Truncate { .. } | DiskCommand::Remove { .. } => false,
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
        }
        Ok(DiskOutput::Done)
    }
}
