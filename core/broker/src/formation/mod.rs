//! Cluster formation: how brokers with empty data directories agree on a new cluster, and how a broker knows which
//! cluster its data directory belongs to.
//!
//! An empty directory proves nothing: the broker may be new, or its disk may have been wiped. If empty brokers simply
//! started Raft, a wiped broker could vote twice in one term or create a second cluster. Formation therefore runs
//! before Raft, and identifies each voter by its data directory id as well as by its node id.
//!
//! # Terms
//!
//! - The **bootstrap node** is the lowest node id in the configured voter list. Only that broker creates a cluster.
//! - A **bootstrap vote** ([`BootstrapVote`]) is a voter's durable commitment to join the cluster that one particular
//!   data directory of the bootstrap node creates.
//! - The **bootstrap record** ([`BootstrapRecord`]) holds the cluster id and the initial voters. It never changes.
//! - A **member** has a replica id in the controller's Raft group. An **observer** has found a cluster that was formed
//!   without its data directory. It has no replicas and no vote until the controller admits it.
//! - The **journal watermark** is the sequence number of the newest journal file known to be durable. A member stores
//!   it with the bootstrap record, so that a lost or truncated journal is not mistaken for a new one.
//!
//! # Protocol
//!
//! 1. Each broker without a cluster periodically sends [`Message::Hello`] to the other voters.
//! 2. A voter that receives the bootstrap node's `Hello`, with the same voter list as its own, persists a vote for that
//!    node's directory and then responds.
//! 3. When every other voter has voted for its directory, the bootstrap node persists the bootstrap record and then
//!    sends it to them in [`Message::Formed`].
//! 4. A voter becomes a member if the record lists its directory, and either it voted for the directory that wrote the
//!    record or another member relayed the record. A broker that has accepted a bootstrap record never votes again.
//!
//! A voter moves its vote to a different directory of the bootstrap node only when that directory echoes the voter's
//! current nonce, so delayed messages from a wiped directory cannot change a vote. As a result, the same directories
//! never form two clusters, provided that at most one of them is wiped during formation.
//!
//! An observer sends [`Message::Join`] until it is admitted. A member that has lost the controller's Raft state to
//! journal damage does the same, and receives a new replica id. The controller makes both decisions. A new
//! node id is admitted without an operator, as `join.rs` describes.
//!
//! # Storage
//!
//! [`Formation`] performs no I/O: it emits disk commands and messages. It allocates two small files for its first
//! record and then overwrites them alternately, so a broker that starts on a full disk can still update its record. If
//! the bootstrap record is lost before the journal has been created, the directory counts as empty.

mod join;
mod message;
mod protocol;
mod record;

use std::collections::{BTreeMap, BTreeSet};

use join::NeededForMajority;
pub(crate) use join::{Hold, Joining};
pub use message::Message;
pub(crate) use message::Wire;
pub use record::{BootstrapRecord, BootstrapVote, InitialVoter, NoRecord, RECORD_BYTES_MAX, Record, Role, Written};

use crate::collections::{SharedSort, VecMap};
use crate::disk::{DiskCommand, DiskError, DiskOutput, DiskResult};
use crate::halt::Halt;
use crate::id::{ClusterId, DirectoryId, FileId, FileIds, FileKind, NodeId};
use crate::level::FeatureLevel;
use crate::mutants::{Mutant, Mutants};
use crate::time::{Duration, Instant};

/// Configuration of a [`Formation`].
#[derive(Clone, Debug)]
pub struct Setup {
    /// This broker.
    pub node: NodeId,
    /// This broker's data directory.
    pub directory: DirectoryId,
    /// The configured voters, in any order. An empty list means a single-node cluster.
    pub voters: Vec<NodeId>,
    /// The host name advertised to clients. It is sent in join requests.
    pub host: String,
    /// The port advertised to clients.
    pub port: u16,
    /// A random seed, unique to this incarnation of this broker.
    pub seed: u64,
    /// The interval for resending messages and retrying writes.
    pub every: Duration,
    /// The highest feature level that this broker supports.
    pub newest: FeatureLevel,
    /// Planted bugs.
    pub mutants: Mutants,
}

/// An event that the broker must handle.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Report {
    /// The bootstrap record and this broker's role in the cluster are durable.
    Chartered(BootstrapRecord, Role),
    /// A message for the operator's log.
    Note(String),
    /// A record could not be written because the disk is full. The write will be retried.
    NoRoom {
        /// How many bytes are needed.
        needed: u64,
    },
    /// A coverage point from [`crate::coverage`] was reached.
    Sometimes(&'static str),
    /// A higher journal watermark is durable; see [`Formation::journal_opened`].
    Opened,
    /// The broker must stop.
    Stop(Halt),
}

/// A broker's progress towards cluster membership.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Membership {
    /// The broker is reading its formation files.
    #[default]
    Starting,
    /// The data directory is empty, and the broker knows of no existing cluster.
    Forming,
    /// The cluster was formed without this data directory.
    Observer,
    /// The broker has a replica id in the controller's Raft group.
    Member,
}

/// A broker that has sent a join request: an observer, or a member that needs a new replica id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Applicant {
    /// The applicant's data directory.
    pub directory: DirectoryId,
    /// The host name that it advertises to clients.
    pub host: String,
    /// The port that it advertises to clients.
    pub port: u16,
    /// Its boot counter if it is a member that needs a new replica id; zero for an observer.
    pub renews: u64,
}

/// Tags of disk operations.
const TAG_TASK: u64 = 0;
const TAG_REMOVE: u64 = 1;

/// Size of a formation file, unless the record needs more.
const SLOT_BYTES: u64 = 4096;

/// A file that holds, or will hold, one record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Slot {
    file: FileId,
    len: u64,
    /// Whether this incarnation has made sure that `len` bytes are durably allocated.
    allocated: bool,
}

/// The current disk task. Tasks run one at a time.
#[derive(Debug)]
enum Task {
    Idle,
    /// Reading the files in `remaining`, last first.
    Reading {
        remaining: Vec<(FileId, u64)>,
        found: Option<(Slot, Written)>,
    },
    /// Syncing the record that was read: the previous incarnation may have been killed before its write was durable.
    Syncing {
        record: Record,
        slot: Slot,
        synced: bool,
    },
    /// Writing a record, after allocating a file for it and one for the next record.
    Writing {
        written: Written,
        /// The operation in flight, if any.
        step: Option<Step>,
    },
    Stopped,
}

/// One disk operation of [`Task::Writing`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    /// Allocates the file to this length.
    Allocate(FileId, u64),
    /// Writes the record to the file.
    Write(FileId),
}

/// The contents of a voter's `Hello`.
#[derive(Clone, Copy, Debug)]
struct PeerHello {
    directory: DirectoryId,
    vote: Option<DirectoryId>,
    /// The highest feature level that the voter supports.
    newest: FeatureLevel,
}

/// The cluster formation state machine of one broker.
///
/// Invariants:
/// - A vote or bootstrap record is durable before it is sent to another broker.
/// - A member's record changes in only four ways: it gets a new replica id on request, its journal watermark grows, its
///   feature level grows, or the voters change so that it is or is no longer needed for a majority.
#[derive(Debug)]
pub struct Formation {
    setup: Setup,
    /// The current durable record.
    record: Option<Record>,
    /// The file that holds `record`, and the record's sequence number.
    slot: Option<Slot>,
    number: u64,
    /// Files available for the next record.
    slots: Vec<Slot>,
    /// The journal watermark: the durable value, and the latest value.
    watermark_written: u64,
    watermark: u64,
    /// The active feature level: the durable value, and the latest value.
    level_written: FeatureLevel,
    level: FeatureLevel,
    /// The boot counter while this member is requesting a new replica id; otherwise zero.
    renews: u64,
    /// Whether the formation files have been read.
    loaded: bool,
    /// Whether the data directory holds broker data other than formation files.
    has_other_data: bool,
    task: Task,
    next_command: Option<DiskCommand>,
    /// Obsolete files, to be removed.
    stale: Vec<FileId>,
    votes: VecMap<NodeId, PeerHello>,
    /// The last nonce received from each voter.
    echoes: VecMap<NodeId, u64>,
    /// The number of records written by this incarnation.
    write_count: u64,
    /// Brokers that are configured with a different voter list, and their lists.
    mismatched: VecMap<NodeId, Vec<NodeId>>,
    warned: BTreeSet<NodeId>,
    applicants: BTreeMap<NodeId, Applicant>,
    /// Brokers that sent a join request since the last call to [`Formation::take_join_requests`].
    join_requests: BTreeSet<NodeId>,
    sends: Vec<(NodeId, Message)>,
    reports: Vec<Report>,
    next_send: Instant,
    /// The earliest time for the next write of the journal watermark or the feature level.
    next_update: Instant,
    joining: Joining,
    needed: NeededForMajority,
}

impl Formation {
    /// Starts reading the formation files, given as ids and lengths. `has_other_data` is true if the data directory
    /// holds any other broker data.
    pub fn open(setup: Setup, files: Vec<(FileId, u64)>, has_other_data: bool) -> Self {
        Self::open_with(setup, Joining::default(), files, has_other_data)
    }

    /// Like [`Self::open`], for a node that may join an existing cluster.
    pub(crate) fn open_with(
        mut setup: Setup,
        joining: Joining,
        mut files: Vec<(FileId, u64)>,
        has_other_data: bool,
    ) -> Self {
        if setup.voters.is_empty() {
            setup.voters.push(setup.node);
        }
        setup.voters.shared_sort();
        setup.voters.dedup();
        files.shared_sort();
        let mut formation = Self {
            setup,
            record: None,
            slot: None,
            number: 0,
            slots: Vec::new(),
            watermark_written: 0,
            watermark: 0,
            level_written: FeatureLevel::FIRST,
            level: FeatureLevel::FIRST,
            renews: 0,
            loaded: false,
            has_other_data,
            task: Task::Idle,
            next_command: None,
            stale: Vec::new(),
            votes: VecMap::new(),
            echoes: VecMap::new(),
            write_count: 0,
            mismatched: VecMap::new(),
            warned: BTreeSet::new(),
            applicants: BTreeMap::new(),
            join_requests: BTreeSet::new(),
            sends: Vec::new(),
            reports: Vec::new(),
            next_send: Instant::default(),
            next_update: Instant::default(),
            joining,
            needed: NeededForMajority::default(),
        };
        formation.read_next(files, None);
        formation
    }

    /// Appends the disk commands to run. Pass each result to [`Formation::done`] with the command's tag.
    pub fn commands(&mut self, ids: &mut FileIds, commands: &mut Vec<(u64, DiskCommand)>) {
        self.advance_write(ids);
        commands.extend(self.next_command.take().map(|command| (TAG_TASK, command)));
        if matches!(self.task, Task::Idle) {
            commands.extend(self.stale.drain(..).map(|file| (TAG_REMOVE, DiskCommand::Remove { file })));
        }
    }

    /// Issues the next operation of a record write. Both files are allocated before the first record is written.
    fn advance_write(&mut self, ids: &mut FileIds) {
        let Task::Writing { written, step: step @ None } = &mut self.task else { return };
        self.needed.writing = self.needed.latest;
        let bytes = written.encode_with(self.needed.writing);
        let len = SLOT_BYTES.max(bytes.len() as u64);
        let slots_needed = if self.slot.is_none() { 2 } else { 1 };
        let unprepared = self.slots.iter().find(|slot| !slot.allocated || slot.len < len).copied();
        if unprepared.is_none() && self.slots.len() >= slots_needed {
            let file = self.slots.first().expect("at least one slot is allocated").file;
            *step = Some(Step::Write(file));
            self.next_command =
                Some(DiskCommand::Write { file, at: 0, bytes: vec![bytes], durable: true, cold: false });
            return;
        }
        let slot = unprepared.unwrap_or_else(|| {
            let slot = Slot { file: ids.mint(FileKind::Formation), len: 0, allocated: false };
            self.slots.push(slot);
            slot
        });
        let len = len.max(slot.len);
        *step = Some(Step::Allocate(slot.file, len));
        self.next_command = Some(DiskCommand::Allocate { file: slot.file, len });
    }

    /// Takes the messages to send to other brokers.
    pub fn sends(&mut self) -> Vec<(NodeId, Message)> {
        std::mem::take(&mut self.sends)
    }

    /// Takes the events that the broker must handle.
    pub fn reports(&mut self) -> Vec<Report> {
        std::mem::take(&mut self.reports)
    }

    /// Handles the result of a disk command.
    pub fn done(&mut self, tag: u64, result: DiskResult) {
        if tag == TAG_REMOVE {
            if let Err(error) = result {
                self.note(format!("failed to remove an obsolete formation file: {error:?}"));
            }
            return;
        }
        match (std::mem::replace(&mut self.task, Task::Idle), result) {
            (Task::Reading { mut remaining, found }, Ok(DiskOutput::Read(bytes))) => {
                let (file, len) = remaining.pop().expect("the file being read is in the list");
                self.on_file_read(Slot { file, len, allocated: false }, &bytes, remaining, found);
            }
            (Task::Syncing { record, slot, synced: false }, Ok(_)) => {
                self.next_command = Some(DiskCommand::Sync { files: vec![slot.file] });
                self.task = Task::Syncing { record, slot, synced: true };
            }
            (Task::Syncing { record, slot, synced: true }, Ok(_)) => {
                self.slot = Some(Slot { allocated: true, ..slot });
                self.on_loaded(Some(record));
            }
            (Task::Writing { written, step: Some(Step::Allocate(file, len)) }, Ok(_)) => {
                if let Some(slot) = self.slots.iter_mut().find(|slot| slot.file == file) {
                    *slot = Slot { file, len, allocated: true };
                }
                self.task = Task::Writing { written, step: None };
            }
            (Task::Writing { written, step: Some(Step::Write(file)) }, Ok(_)) => self.on_written(written, file),
            // Drop the write. The message or timer that triggered it will repeat, and by then there may be space.
            (Task::Writing { step: Some(Step::Allocate(file, len)), .. }, Err(DiskError::Full)) => {
                let current_len = self.slots.iter().find(|slot| slot.file == file).map_or(0, |slot| slot.len);
                self.reports.push(Report::NoRoom { needed: len - current_len });
            }
            (Task::Writing { written, step: Some(Step::Write(_)) }, Err(DiskError::Full)) => {
                self.reports.push(Report::NoRoom { needed: written.encode().len() as u64 });
            }
            (Task::Writing { step: None, .. } | Task::Idle | Task::Stopped | Task::Reading { .. }, Ok(_)) => {
                unreachable!("disk result does not match the pending command")
            }
            (_, Err(error)) => self.stop(Halt::DiskFailed(format!("failed to access a formation file: {error:?}"))),
        }
    }

    fn read_next(&mut self, remaining: Vec<(FileId, u64)>, found: Option<(Slot, Written)>) {
        if let Some((file, len)) = remaining.last() {
            self.next_command = Some(DiskCommand::Read { file: *file, at: 0, len: (*len).min(RECORD_BYTES_MAX) });
            self.task = Task::Reading { remaining, found };
            return;
        }
        // One spare file is enough. Keep the longest, which is the least likely to need more space.
        self.slots.shared_sort_by_key(|slot| (slot.len, slot.file));
        while self.slots.len() > 1 {
            self.stale.push(self.slots.remove(0).file);
        }
        let Some((slot, written)) = found else { return self.on_loaded(None) };
        (self.watermark_written, self.watermark) = (written.opened, written.opened);
        (self.level_written, self.level) = (written.level, written.level);
        self.number = written.number;
        self.next_command = Some(DiskCommand::Allocate { file: slot.file, len: slot.len });
        self.task = Task::Syncing { record: written.record, slot, synced: false };
    }

    fn on_file_read(
        &mut self,
        slot: Slot,
        bytes: &[u8],
        remaining: Vec<(FileId, u64)>,
        mut found: Option<(Slot, Written)>,
    ) {
        let dropped = self.setup.mutants.planted(Mutant::FieldDropped);
        let newest = if dropped { FeatureLevel::NEWEST } else { self.setup.newest };
        match Written::decode_with(bytes, newest) {
            Ok((Written { directory, .. }, _)) if directory != self.setup.directory => {
                let text =
                    format!("the bootstrap record belongs to data directory {directory}; it was copied from elsewhere");
                self.stop(Halt::Foreign(text));
            }
            Ok((written, needed)) => {
                // Unnumbered records tie. Files are read newest first, so the newest one wins.
                if found.as_ref().is_none_or(|(_, newest)| newest.number < written.number) {
                    (self.needed.latest, self.needed.written) = (needed, needed);
                    self.slots.extend(found.replace((slot, written)).map(|(slot, _)| slot));
                } else {
                    self.slots.push(slot);
                }
                self.read_next(remaining, found);
            }
            Err(NoRecord::Torn) => {
                if bytes.iter().any(|byte| *byte != 0) {
                    self.reports.push(Report::Sometimes(crate::coverage::FORMATION_TORN));
                }
                self.slots.push(slot);
                self.read_next(remaining, found);
            }
            Err(NoRecord::Version(version)) => {
                let known = self.setup.newest.formats().formation;
                let text = format!(
                    "the bootstrap record has format version {version}; this release reads versions up to {known}"
                );
                self.stop(Halt::Newer(text));
            }
        }
    }

    /// Checks the record found at startup against the configuration and the rest of the data directory.
    fn on_loaded(&mut self, record: Option<Record>) {
        self.loaded = true;
        match &record {
            Some(Record::Charter(bootstrap, role)) => {
                let any_list = self.setup.mutants.planted(Mutant::AnyListTaken);
                if !(any_list || self.joining.joins || bootstrap.voters().eq(self.setup.voters.iter().copied())) {
                    let text = self.describe_record_mismatch(bootstrap);
                    return self.stop(Halt::Foreign(text));
                }
                if *role == Role::Observer && self.has_other_data {
                    return self.stop(Halt::Corrupt(
                        "the data directory holds broker data, but this broker was never admitted to the cluster"
                            .to_owned(),
                    ));
                }
                self.reports.push(Report::Chartered(bootstrap.clone(), *role));
            }
            Some(Record::Pledge(_)) | None if self.has_other_data => {
                return self
                    .stop(Halt::Corrupt("the data directory holds broker data, but no bootstrap record".to_owned()));
            }
            Some(Record::Pledge(_)) | None => {}
        }
        self.record = record;
        self.try_bootstrap();
    }

    fn describe_record_mismatch(&self, bootstrap: &BootstrapRecord) -> String {
        let original: Vec<NodeId> = bootstrap.voters().collect();
        let (original, now) = (self.describe_voters(&original), self.describe_voters(&self.setup.voters));
        format!(
            "the cluster was formed with {original}, but this broker is configured for {now}; restart it with the \
             original --cluster setting, or with --join if the members have changed"
        )
    }

    fn describe_voters(&self, voters: &[NodeId]) -> String {
        if voters == [self.setup.node] {
            return "a single node (no --cluster)".to_owned();
        }
        let names: Vec<String> = voters.iter().map(ToString::to_string).collect();
        format!("brokers {}", names.join(", "))
    }

    /// Describes the mismatch between this broker's voter list and that of the first peer whose list differs.
    fn describe_peer_mismatch(&self) -> String {
        let Some((node, theirs)) = self.mismatched.iter().next() else { return String::new() };
        let (theirs, ours) = (self.describe_voters(theirs), self.describe_voters(&self.setup.voters));
        format!("the same list of voters everywhere: broker {node} is configured for {theirs}, this one for {ours}")
    }

    /// Builds the task that writes `record` with the latest journal watermark and feature level.
    fn to_write(&self, record: Record) -> Task {
        let bootstrap = match &record {
            Record::Charter(bootstrap, _) => bootstrap.level,
            Record::Pledge(_) => FeatureLevel::FIRST,
        };
        let written = Written {
            directory: self.setup.directory,
            record,
            opened: self.watermark,
            number: self.number + 1,
            level: self.level.max(bootstrap),
        };
        Task::Writing { written, step: None }
    }

    fn on_written(&mut self, written: Written, file: FileId) {
        let Written { record, opened, number, level, .. } = written;
        let at = self.slots.iter().position(|slot| slot.file == file).expect("the written file is a known slot");
        let slot = self.slots.remove(at);
        self.slots.extend(self.slot.replace(slot));
        if self.setup.mutants.planted(Mutant::WordWantsRoom) {
            self.stale.extend(self.slots.drain(..).map(|slot| slot.file));
        }
        if self.setup.mutants.planted(Mutant::OldWordsKept) {
            self.slots.clear();
        }
        (self.number, self.level_written) = (number, level);
        self.level = self.level.max(level);
        self.write_count += 1;
        self.needed.written = self.needed.writing;
        if opened > self.watermark_written {
            self.watermark_written = opened;
            self.reports.push(Report::Opened);
        }
        if self.record.as_ref() == Some(&record) {
            return;
        }
        self.renews = 0;
        if let Record::Charter(bootstrap, role) = &record {
            self.reports.push(Report::Chartered(bootstrap.clone(), *role));
        }
        self.record = Some(record);
        self.announce_record();
    }

    fn note(&mut self, text: String) {
        self.reports.push(Report::Note(text));
    }

    fn stop(&mut self, reason: Halt) {
        self.task = Task::Stopped;
        self.next_command = None;
        self.reports.push(Report::Stop(reason));
    }

    fn idle(&self) -> bool {
        self.loaded && matches!(self.task, Task::Idle)
    }

    /// Returns the bootstrap record if this broker is a member.
    fn member_record(&self) -> Option<&BootstrapRecord> {
        match &self.record {
            Some(Record::Charter(bootstrap, Role::Member(_))) => Some(bootstrap),
            Some(Record::Charter(_, Role::Observer) | Record::Pledge(_)) | None => None,
        }
    }

    /// Returns the durable journal watermark, or zero if there is none.
    pub fn journal_was_opened(&self) -> u64 {
        self.watermark_written
    }

    /// Raises the journal watermark to `sequence`, a journal file that is now durable. [`Report::Opened`] follows once
    /// the watermark has been written.
    pub fn journal_opened(&mut self, sequence: u64) {
        self.watermark = self.watermark.max(sequence);
    }

    /// Returns the highest feature level that this broker knows to be active.
    pub fn level(&self) -> FeatureLevel {
        self.level
    }

    /// Returns the feature level in the durable record. Releases that do not support it refuse this data directory.
    pub(crate) fn durable_level(&self) -> FeatureLevel {
        self.level_written
    }

    /// Raises the active feature level. The level is stored with the bootstrap record, so that an older release refuses
    /// to open this data directory.
    pub fn raise_level(&mut self, level: FeatureLevel) {
        self.level = self.level.max(level);
    }

    fn needs_update(&self) -> bool {
        let changed = self.watermark > self.watermark_written
            || self.level > self.level_written
            || self.needed.latest != self.needed.written;
        changed && self.idle() && self.member_record().is_some()
    }

    /// Returns this broker's progress towards membership.
    pub fn membership(&self) -> Membership {
        match &self.record {
            _ if !self.loaded => Membership::Starting,
            Some(Record::Pledge(_)) | None => Membership::Forming,
            Some(Record::Charter(_, Role::Observer)) => Membership::Observer,
            Some(Record::Charter(_, Role::Member(_))) => Membership::Member,
        }
    }

    /// Returns the cluster id, or [`ClusterId::ZERO`] if it is not known yet.
    pub fn cluster(&self) -> ClusterId {
        match &self.record {
            Some(Record::Charter(bootstrap, _)) => bootstrap.cluster,
            Some(Record::Pledge(_)) | None => ClusterId::ZERO,
        }
    }

    /// Returns the brokers that have sent a join request to this member.
    pub fn applicants(&self) -> &BTreeMap<NodeId, Applicant> {
        &self.applicants
    }

    /// Takes the join requests received since the last call, as (node, data directory, [`Applicant::renews`]). Call
    /// [`Formation::send_admitted`] for each one that the controller has admitted.
    pub fn take_join_requests(&mut self) -> Vec<(NodeId, DirectoryId, u64)> {
        let join_requests = std::iter::from_fn(|| self.join_requests.pop_first());
        let applicant =
            |node| self.applicants.get(&node).map(|applicant| (node, applicant.directory, applicant.renews));
        join_requests.filter_map(applicant).collect()
    }

    /// Starts requesting a new replica id in the controller's Raft group, because this member can no longer use its old
    /// one. `boot` is the boot counter. [`Report::Chartered`] delivers the new id.
    pub fn renew(&mut self, boot: u64) {
        assert!(
            self.member_record().is_some() && boot > 0,
            "only a member can renew its replica id, with a nonzero boot counter"
        );
        self.renews = boot;
    }

    /// Describes what the broker is waiting for, as a phrase that follows "waiting for". Empty if formation is
    /// complete.
    pub fn waits_for(&self) -> String {
        if let Some(reason) = self.join_waits_for() {
            return reason;
        }
        let setup = &self.setup;
        match self.membership() {
            Membership::Starting => "recovery from the disk".to_owned(),
            Membership::Member if self.renews > 0 => {
                "a new controller replica id: this broker's journal was damaged".to_owned()
            }
            Membership::Member => String::new(),
            Membership::Observer => {
                "admission: the cluster was formed without this broker's empty data directory (run `tidelog \
                     cluster admit`)"
                    .to_owned()
            }
            Membership::Forming if !self.mismatched.is_empty() => self.describe_peer_mismatch(),
            Membership::Forming if self.is_bootstrap_node() => {
                let missing = self.other_voters().find(|node| !self.has_voted(*node));
                missing.map_or("the disk".to_owned(), |node| format!("broker {node} to form the cluster"))
            }
            Membership::Forming if setup.voters.contains(&setup.node) => {
                format!("broker {} to form the cluster", self.bootstrap_node())
            }
            Membership::Forming => format!("{} to form the cluster", self.describe_voters(&setup.voters)),
        }
    }
}
