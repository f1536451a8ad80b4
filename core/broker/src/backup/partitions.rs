//! Turns the Raft groups of a backup into the logs of a restored cluster, and lists what each of them loses.
//!
//! The logs depend only on the backup, the excluded topics and the bad extents.

use std::collections::{BTreeMap, BTreeSet};

use super::Error;
use super::contents::{Backup, decode_machine, new_machine};
use super::coordinators::{HighestOffsets, abort_orphans, is_lost};
use super::download::{Writer, download};
use super::extents::{BadExtents, ExtentReader, Lost};
use super::format::{File, FileKey, Kind};
use super::host::Io;
use super::loss::{Loss, LossKind};
use super::salvage::salvage;
use super::segments::Segments;
use super::upload::Uploader;
use crate::controller::command::TopicKind;
use crate::id::{FileId, FileKind, RaftGroupId};
use crate::log::PortableLog;

/// What a node does with the local segments of a Raft group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Use {
    /// It has a replica.
    Write,
    /// It finds out what the nodes with a replica would lose.
    Survey,
    /// It needs only the state or the remote segments.
    Ignore,
}

pub(super) struct Partitions<'a> {
    backup: &'a Backup,
    /// The format version of the checkpoints.
    version: u32,
    excluded: &'a BTreeSet<RaftGroupId>,
    pub(super) bad: BadExtents,
    pub(super) writer: Writer,
    /// Set if this node writes the remote segments.
    pub(super) uploader: Option<Uploader<'a>>,
    /// The ids depend only on the backup, so that a repeated restore finds its files whatever it leaves out.
    file_ids: BTreeMap<FileKey, FileId>,
    highest: HighestOffsets,
    pub(super) losses: BTreeMap<RaftGroupId, Vec<Loss>>,
}

impl<'a> Partitions<'a> {
    pub(super) fn new(
        backup: &'a Backup,
        version: u32,
        excluded: &'a BTreeSet<RaftGroupId>,
        bad: BadExtents,
        mut writer: Writer,
    ) -> Self {
        let mut file_ids = BTreeMap::new();
        for file in backup.files.values() {
            let kind = match file.kind() {
                Kind::Segment => FileKind::Segment,
                Kind::Index => FileKind::SegmentIndex,
                Kind::State | Kind::RemoteSegment | Kind::RemoteSummary => continue,
            };
            file_ids.insert(file.key(), writer.ids.mint(kind));
        }
        let mut losses: BTreeMap<RaftGroupId, Vec<Loss>> = BTreeMap::new();
        for loss in backup.omissions() {
            losses.entry(loss.group).or_default().push(loss);
        }
        for &group in excluded {
            let offsets = backup.offsets(group).unwrap_or_default();
            losses.insert(group, vec![Loss::new(&backup.image, group, offsets, LossKind::Excluded)]);
        }
        let highest = HighestOffsets::default();
        Self { backup, version, excluded, bad, writer, uploader: None, file_ids, highest, losses }
    }

    fn kind(&self, group: RaftGroupId) -> Option<TopicKind> {
        self.backup.image.partition_of(group).map(|(topic, ..)| topic.kind)
    }

    /// Returns all Raft groups in the order for [`Self::next_log`]. The others depend on the coordinators.
    pub(super) fn in_order(&self) -> Vec<RaftGroupId> {
        let mut groups = Vec::new();
        for kind in [None, Some(TopicKind::Transactions), Some(TopicKind::Offsets), Some(TopicKind::Records)] {
            groups.extend(self.backup.groups().filter(|group| self.kind(*group) == kind));
        }
        groups
    }

    fn is_left_out(&self, group: RaftGroupId) -> bool {
        self.excluded.contains(&group) || self.backup.omitted.contains_key(&group)
    }

    /// Returns whether a node needs the state of a Raft group even without a replica.
    pub(super) fn needs_state(&self, group: RaftGroupId) -> bool {
        let has_offsets = self.kind(group) == Some(TopicKind::Offsets) && !self.backup.omitted.is_empty();
        has_offsets
            || (self.uploader.is_some() && self.backup.files_of(group).any(|it| it.kind() == Kind::RemoteSegment))
    }

    /// Returns the local segments and index files that these Raft groups may use.
    fn local_files(&self, groups: &[RaftGroupId]) -> Vec<(FileId, &'a File)> {
        let mut files = Vec::new();
        for &group in groups {
            if !self.is_left_out(group) && !is_lost(self.backup, &self.bad, group) {
                files.extend(self.backup.files_of(group).filter_map(|it| Some((*self.file_ids.get(&it.key())?, it))));
            }
        }
        files
    }

    /// Prepares these Raft groups for [`Use::Write`], and returns the size of their files.
    pub(super) async fn download(
        &mut self,
        io: &mut Io<'_>,
        groups: &[RaftGroupId],
        is_repeated: bool,
    ) -> Result<u64, Error> {
        let files = self.local_files(groups);
        download(io, self.backup, &mut self.bad, &mut self.writer, &files, is_repeated).await
    }

    /// Prepares these Raft groups for [`Use::Survey`].
    pub(super) async fn check(&mut self, io: &mut Io<'_>, groups: &[RaftGroupId]) -> Result<(), Error> {
        let files: Vec<&File> = self.local_files(groups).into_iter().map(|(_, file)| file).collect();
        self.backup.check(io, &mut self.bad, &files).await
    }

    /// Returns the state blobs for [`Self::next_log`] of these Raft groups.
    pub(super) fn state_reader(&self, groups: &[RaftGroupId]) -> ExtentReader {
        let stored: Vec<RaftGroupId> = groups.iter().copied().filter(|group| !self.is_left_out(*group)).collect();
        self.backup.state_reader(&self.bad, &stored)
    }

    /// Returns the restored log of the next Raft group of `states`. With [`Use::Write`], all its files are written.
    pub(super) async fn next_log(
        &mut self,
        io: &mut Io<'_>,
        states: &mut ExtentReader,
        group: RaftGroupId,
        usage: Use,
    ) -> Result<PortableLog, Error> {
        let backup = self.backup;
        if self.is_left_out(group) {
            return Ok(self.empty_log(group));
        }
        self.losses.remove(&group);
        let mut log = match backup.next_log(io, &mut self.bad, states, group).await? {
            Ok(log) => log,
            Err(Lost(problem)) => {
                let offsets = backup.offsets(group).unwrap_or_default();
                self.lose(Loss::new(&backup.image, group, offsets, LossKind::State(problem)));
                return Ok(self.empty_log(group));
            }
        };
        if self.kind(group) == Some(TopicKind::Offsets) && !backup.omitted.is_empty() {
            self.highest.add(backup, &decode_machine(group, log.state())?);
        }
        self.restore_remote(io, group, &mut log).await?;
        if usage == Use::Ignore {
            return Ok(log);
        }
        let mut ids = Vec::new();
        for local in log.files() {
            ids.push(self.file_ids[&backup.local_file(group, &local)?.key()]);
        }
        log.set_files(&ids);
        let segments = Segments::new(backup, group, &log, usage == Use::Write);
        for (offsets, problem) in salvage(io, &mut self.bad, &mut self.writer, &segments, &mut log).await? {
            self.lose(Loss::new(&backup.image, group, offsets, LossKind::Records(problem)));
        }
        self.end_transactions(io, group, &mut log, usage).await?;
        Ok(log)
    }

    fn lose(&mut self, loss: Loss) {
        self.losses.entry(loss.group).or_default().push(loss);
    }

    /// Returns a log without records, which uses no offset again that the backup knows of.
    fn empty_log(&self, group: RaftGroupId) -> PortableLog {
        let start = self.backup.offsets(group).map_or(self.highest.of(group), |offsets| offsets.end);
        let mut machine = new_machine(group);
        machine.set_topic_kind(self.kind(group).unwrap_or(TopicKind::Records));
        PortableLog::empty(start, machine.state(self.version))
    }

    /// Uploads the remote segments. Their objects are named by their content, so one with a bad extent is lost whole.
    async fn restore_remote(
        &mut self,
        io: &mut Io<'_>,
        group: RaftGroupId,
        log: &mut PortableLog,
    ) -> Result<(), Error> {
        let backup = self.backup;
        if let Some(uploader) = &mut self.uploader {
            uploader.upload(io, &mut self.bad, group, log).await?;
        }
        let segments: Vec<_> = log.remote_segments().collect();
        for (_, segment) in segments {
            let batches = backup.remote_file(group, Kind::RemoteSegment, &segment)?;
            let summary = backup.remote_file(group, Kind::RemoteSummary, &segment)?;
            if let Some(problem) = self.bad.problem_in(batches).or(self.bad.problem_in(summary)) {
                let kind = LossKind::Records(problem.to_owned());
                self.lose(Loss::new(&backup.image, group, log.lose_remote(&segment), kind));
            }
        }
        Ok(())
    }

    /// Aborts the transactions that no coordinator would end.
    async fn end_transactions(
        &mut self,
        io: &mut Io<'_>,
        group: RaftGroupId,
        log: &mut PortableLog,
        usage: Use,
    ) -> Result<(), Error> {
        let backup = self.backup;
        if self.bad.count() == 0 && backup.omitted.is_empty() {
            return Ok(());
        }
        let mut machine = decode_machine(group, log.state())?;
        let aborted = abort_orphans(backup, &self.bad, &mut machine);
        for (_, first_offset) in &aborted {
            self.lose(Loss::new(&backup.image, group, *first_offset..log.offsets().end, LossKind::Transaction));
        }
        if aborted.is_empty() || usage != Use::Write {
            return Ok(());
        }
        *log.state() = machine.state(self.version);
        for (file, bytes) in log.append_aborts(&aborted, machine.group_time, &mut self.writer.ids) {
            self.writer.write(io, file, 0, bytes).await?;
        }
        Ok(())
    }
}
