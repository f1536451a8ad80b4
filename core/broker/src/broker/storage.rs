//! The disk of a broker: its journal, the operations under way and whose they are, and whether there is room.

use std::collections::BTreeMap;

use crate::config::Config;
use crate::disk::{DiskCommand, DiskError, DiskOutput, DiskResult};
use crate::effect::{Effect, Effects};
use crate::event::Event;
use crate::id::{ClusterId, FileId, FileIds, FileKind, OpId, RaftGroupId};
use crate::journal::{self, Identity, Journal, Ticket};
use crate::mutants::{Mutant, Mutants};
use crate::replica::Part;
use crate::time::{Duration, Instant};

/// A disk that was not seen to be full for so long, while it was tried again and again, has room.
const ROOM_AFTER: Duration = Duration::from_secs(1);

/// Whose disk operation it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Owner {
    Listing,
    Formation(u64),
    Journal(u64),
    Group(RaftGroupId, Part, u64),
    /// Removing a file that is not needed any more.
    Cleanup,
}

/// See the module. Every operation has one owner, and is answered once.
#[derive(Debug)]
pub(super) struct Storage {
    /// There is one once the broker is a member of a cluster.
    pub(super) journal: Option<Journal>,
    /// Journal files of the listing, until the charter says of which cluster they must be.
    pub(super) journals: Vec<(FileId, u64)>,
    pub(super) files: FileIds,
    next_op: u64,
    operations: BTreeMap<OpId, Owner>,
    /// The journal found no room, and is to try again.
    pub(super) journal_full: bool,
    /// When the disk was last seen to be full, if operators were told so and not yet that it is no longer.
    pub(super) full: Option<Instant>,
    /// How many bytes it was asked for last.
    pub(super) room_needed: u64,
    idle_since: Option<Instant>,
}

/// The planted bug: what should be durable before a mark names it is not, as far as `which` says so.
fn unsynced(command: DiskCommand, which: impl Fn(FileId) -> bool) -> DiskCommand {
    match command {
        DiskCommand::Write { file, at, bytes, durable, cold } => {
            DiskCommand::Write { file, at, bytes, durable: durable && !which(file), cold }
        }
        DiskCommand::Sync { files } => {
            DiskCommand::Sync { files: files.into_iter().filter(|file| !which(*file)).collect() }
        }
        other => other,
    }
}

impl Storage {
    pub(super) fn new(files: FileIds) -> Self {
        Self {
            journal: None,
            journals: Vec::new(),
            files,
            next_op: 1,
            operations: BTreeMap::new(),
            journal_full: false,
            full: None,
            room_needed: 0,
            idle_since: None,
        }
    }

    /// Panics before the broker is a member of a cluster.
    pub(super) fn journal(&mut self) -> &mut Journal {
        self.journal.as_mut().expect("a member has a journal")
    }

    /// Begins to recover the journal; `opened` is how many of its files are noted beside the charter.
    pub(super) fn open_journal(&mut self, cluster: ClusterId, boot: u64, opened: u64, config: &Config) {
        let settings = journal::Settings {
            file_bytes: config.settings.journal_file_bytes,
            file_bytes_first: config.settings.journal_file_bytes_first,
            rest_bytes: config.settings.journal_rest_bytes,
            files_max: config.settings.journal_files_max,
            files_target: config.settings.journal_files_target,
            sector_bytes: config.settings.sector_bytes,
            block_bytes_max: config.settings.journal_block_bytes,
        };
        let identity = Identity { cluster, directory: config.directory, boot };
        let mut journal = Journal::open(settings, identity, std::mem::take(&mut self.journals));
        journal.expect(opened);
        journal.plant(config.mutants);
        self.journal = Some(journal);
    }

    /// Begins an operation.
    pub(super) fn begin(&mut self, owner: Owner, command: DiskCommand, mutants: Mutants, out: &mut Effects) {
        let command = match owner {
            Owner::Group(..) if mutants.planted(Mutant::CheckpointAhead) => unsynced(command, |_| true),
            Owner::Group(_, Part::Log, _) if mutants.planted(Mutant::IndexUnsynced) => {
                unsynced(command, |file| file.kind() == FileKind::SegmentIndex)
            }
            _ => command,
        };
        let op = OpId(self.next_op);
        self.next_op += 1;
        self.operations.insert(op, owner);
        out.push(Effect::Disk { op, command });
    }

    /// An operation came to its end. Panics if it was not under way.
    pub(super) fn end(&mut self, op: OpId, result: DiskResult, mutants: Mutants) -> (Owner, DiskResult) {
        let owner = self.operations.remove(&op).expect("a disk operation ends once");
        let ignored = mutants.planted(Mutant::SyncErrorIgnored)
            || (matches!(owner, Owner::Group(_, Part::Log, _)) && mutants.planted(Mutant::LogErrorIgnored));
        match result {
            Err(DiskError::Io(_)) if ignored => (owner, Ok(DiskOutput::Done)),
            result => (owner, result),
        }
    }

    /// How many operations of a group are under way.
    pub(super) fn outstanding(&self, group: RaftGroupId) -> u64 {
        let of_group = |owner: &&Owner| matches!(owner, Owner::Group(of, ..) if *of == group);
        self.operations.values().filter(of_group).count() as u64
    }

    /// For checks: whether files other than those of the journal and of the formation come and go.
    pub(super) fn moves_files(&self) -> bool {
        self.operations.values().any(|owner| matches!(owner, Owner::Group(..) | Owner::Cleanup))
    }

    /// Up to where the journal is durable.
    pub(super) fn durable(&self) -> Ticket {
        self.journal.as_ref().map_or(Ticket(0), Journal::durable)
    }

    /// Whether the journal has no room for more records.
    pub(super) fn has_full_journal(&self) -> bool {
        self.journal_full || self.journal.as_ref().is_some_and(Journal::pressure)
    }

    /// Has a journal that was idle for a while sealed: then damage in its last block does not pass for a torn write.
    pub(super) fn seal_if_idle(&mut self, now: Instant, config: &Config) {
        if !self.journal().is_idle_unsealed() || config.mutants.planted(Mutant::NeverSealed) {
            self.idle_since = None;
        } else if now.since(*self.idle_since.get_or_insert(now)) >= config.settings.seal_after {
            self.idle_since = None;
            self.journal().seal();
        }
    }

    /// The disk is full, and was asked for so many bytes: operators are told once, and again only after there was room.
    pub(super) fn no_room(&mut self, needed: u64, now: Instant, starting: bool, out: &mut Effects) {
        if needed > 0 {
            self.room_needed = needed;
        }
        if self.full.replace(now).is_none() {
            out.event(Event::NoRoom { needed: self.room_needed, starting });
        }
    }

    /// The disk was not full in this step.
    pub(super) fn has_room(&mut self, now: Instant, out: &mut Effects) {
        if self.full.is_some_and(|seen| seen + ROOM_AFTER <= now) {
            self.full = None;
            out.event(Event::Progress("there is room on the disk again".into()));
        }
    }
}

impl Storage {
    /// How many operations of a group are under way: of its log, and in all.
    pub(super) fn check_out(&self, group: RaftGroupId) -> (usize, usize) {
        let all = self.operations.values().filter(|owner| matches!(owner, Owner::Group(of, ..) if *of == group));
        (all.clone().filter(|owner| matches!(owner, Owner::Group(_, Part::Log, _))).count(), all.count())
    }

    /// After a tick: a journal that is idle is sealed in time.
    pub(super) fn check_seal(&self, now: Instant, config: &Config) {
        let waits = self.idle_since.is_some_and(|since| now.since(since) < config.settings.seal_after);
        assert!(waits || !self.journal.as_ref().is_some_and(Journal::is_idle_unsealed), "an idle journal is sealed");
    }

    /// After a step, before which the disk was last `seen` to be full: operators hear once that it is, and it has room after a while.
    pub(super) fn check_room(&self, seen: Option<Instant>, full: bool, now: Instant, out: &Effects) {
        let told = out.events.iter().any(|event| matches!(event, Event::NoRoom { starting: false, .. }));
        assert_eq!(told, seen.is_none() && self.full.is_some(), "a full disk is told once");
        let remembered = seen.filter(|seen| now < *seen + ROOM_AFTER);
        assert!(self.full == Some(now) || (!full && self.full == remembered), "a full disk is remembered for a while");
    }
}
