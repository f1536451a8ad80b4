//! Opens a complete backup, reads its files, and verifies them.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};

use super::Error;
use super::catalog::{self, Catalog, Chunks};
use super::format::{self, BackupId, CHUNKS, Extent, File, FileKey, Kind, Summary};
use super::host::{Failure, Host, Io, Progress, Reads};
use crate::backup_protocol::Pin;
use crate::controller::image::Image;
use crate::halt::Unreadable;
use crate::id::{ClusterId, Index, RaftGroupId, Term};
use crate::level::FeatureLevel;
use crate::log::{self, LocalFile, Log, PortableLog, RemoteSegment};
use crate::mutants::Mutants;
use crate::object_store::names;
use crate::partition::producers::{Bounds, Producers};
use crate::partition::state_machine::{Machine, ReplicatedState};

/// A complete backup.
#[derive(Debug)]
pub struct Backup {
    /// Its id.
    pub id: BackupId,
    /// Its cluster, time and size.
    pub summary: Summary,
    /// The metadata at the cut.
    pub image: Box<Image>,
    pub(super) pins: BTreeMap<RaftGroupId, Pin>,
    pub(super) files: BTreeMap<FileKey, File>,
    chunks: Chunks,
}

/// Returns a Raft group's name for messages, such as `orders-0`.
pub(super) fn name_of(image: &Image, group: RaftGroupId) -> String {
    image.partition_of(group).map_or("the metadata".to_owned(), |(topic, nth, _)| format!("{}-{nth}", topic.name))
}

/// Names a file by its partition and its offsets.
pub(super) fn describe(image: &Image, file: &File) -> String {
    let name = name_of(image, RaftGroupId(file.group));
    let last = file.end.saturating_sub(1);
    match file.kind() {
        Kind::State => format!("the state of {name}"),
        Kind::Segment | Kind::RemoteSegment => format!("offsets {} to {last} of {name}", file.base),
        Kind::Index | Kind::RemoteSummary => format!("the index of offsets {} to {last} of {name}", file.base),
    }
}

/// Returns the start of the names of a partition's remote objects.
pub(super) fn remote_prefix(image: &Image, cluster: ClusterId, group: RaftGroupId, generation: Index) -> String {
    image.partition_of(group).map_or(String::new(), |(topic, nth, _)| {
        names::partition_prefix(&names::topic_prefix(cluster, &topic.name, topic.id), generation, nth)
    })
}

/// Decodes the state of the controller's state machine, or of a partition's.
pub(super) fn decode_machine(group: RaftGroupId, state: &Bytes) -> Result<Machine, Error> {
    let replicated = match group {
        RaftGroupId::CONTROLLER => ReplicatedState::Controller(Box::new(Image::new(ClusterId::ZERO))),
        _ => ReplicatedState::Partition(Producers::default().into()),
    };
    // Nothing is appended to this log.
    let log = Log::new(log::Settings {
        segment_bytes: 1,
        index_interval_bytes: 1,
        allocate_first: 1,
        allocate_step: 1,
        write_threshold: 1,
        compaction_keys: 1,
        compaction_bytes: 1,
    });
    let mut machine = Machine::new(log, replicated, Bounds::default(), FeatureLevel::NEWEST, Mutants::NONE);
    let loaded = machine.read(state.clone()).map_err(|error| match error {
        Unreadable::Newer(_) => format::newer("the cluster's state"),
        Unreadable::Malformed(reason) => Error::Refused(format!("the cluster's state is invalid: {reason}")),
    })?;
    machine.load(Index(0), Term(0), loaded);
    Ok(machine)
}

pub(super) fn decode_image(state: &Bytes) -> Result<Box<Image>, Error> {
    match decode_machine(RaftGroupId::CONTROLLER, state)?.replicated {
        ReplicatedState::Controller(image) => Ok(image),
        ReplicatedState::Partition(_) => unreachable!("a state machine keeps its kind"),
    }
}

impl Backup {
    /// Opens this backup, or else the latest.
    ///
    /// # Errors
    /// If there is no such backup, its format is newer, or its metadata is damaged.
    pub async fn open(host: &mut dyn Host, id: Option<BackupId>) -> Result<Self, Error> {
        let io = &mut Io::new(host);
        let id = match id {
            Some(id) => id,
            None => Catalog::read(io).await?.latest()?,
        };
        let absent = || Error::Refused(format!("the store has no complete backup {id}: see `tidelog backup list`"));
        let (summary, manifest) = catalog::load(io, &id.manifest()).await?.ok_or_else(absent)?;
        if summary.level > FeatureLevel::NEWEST.0 {
            return Err(format::newer(&format!("backup {id}")));
        }
        let mut backup = Self {
            id,
            summary,
            image: Box::new(Image::new(ClusterId::ZERO)),
            pins: manifest.pins.into_iter().map(|pin| (RaftGroupId(pin.group), pin)).collect(),
            files: manifest.files.into_iter().map(|file| (file.key(), file)).collect(),
            chunks: Chunks::list(io).await?,
        };
        backup.image = decode_image(backup.log(io, RaftGroupId::CONTROLLER).await?.state())?;
        Ok(backup)
    }

    /// Returns the applied index of each Raft group at the cut.
    pub fn indexes(&self) -> impl Iterator<Item = (RaftGroupId, Index)> {
        self.pins.iter().map(|(group, pin)| (*group, Index(pin.index)))
    }

    /// Returns whether the backup has segments that were only in the object store.
    pub fn has_remote_segments(&self) -> bool {
        self.files.keys().any(|(_, kind, _)| *kind == Kind::RemoteSegment)
    }

    /// Returns the controller and all partitions.
    pub(super) fn groups(&self) -> impl Iterator<Item = RaftGroupId> + Clone {
        let partitions = self.image.topics().values().flat_map(|topic| &topic.partitions);
        [RaftGroupId::CONTROLLER].into_iter().chain(partitions.map(|partition| partition.group))
    }

    fn damaged(&self, file: &File, problem: &str) -> Error {
        Error::Damaged(format!("backup {} lacks {}: {problem}", self.id, describe(&self.image, file)))
    }

    /// Returns the stored file with the key of `wanted`, if the store has its chunks.
    pub(super) fn find(&self, wanted: &File) -> Result<&File, Error> {
        let file = self.files.get(&wanted.key()).ok_or_else(|| self.damaged(wanted, "the manifest omits it"))?;
        match self.chunks.lacking(file) {
            Some(chunk) => Err(self.damaged(file, &format!("the object {} is missing or cut", chunk.under(CHUNKS)))),
            None => Ok(file),
        }
    }

    pub(super) fn state_file(&self, group: RaftGroupId) -> Result<&File, Error> {
        self.find(&File { group: group.0, ..File::default() })
    }

    pub(super) fn local_file(&self, group: RaftGroupId, local: &LocalFile) -> Result<&File, Error> {
        let file = self.find(&File::local(group, local))?;
        let is_same = (file.len(), file.crc()) == (local.len, local.crc);
        if is_same { Ok(file) } else { Err(self.damaged(file, "the manifest lists other bytes")) }
    }

    pub(super) fn remote_file(&self, group: RaftGroupId, kind: Kind, segment: &RemoteSegment) -> Result<&File, Error> {
        let file = self.find(&File::new(group, kind, segment.base..segment.end))?;
        let is_same = file.summary_hash[..] == segment.summary_hash.0;
        if is_same { Ok(file) } else { Err(self.damaged(file, "the manifest lists other bytes")) }
    }

    /// Returns the next extent of `reads`, which is this one of `file`.
    pub(super) async fn extent(
        &self,
        io: &mut Io<'_>,
        reads: &mut Reads<'_>,
        file: &File,
        extent: &Extent,
    ) -> Result<Bytes, Error> {
        let problem = match reads.next(io).await {
            Ok(output) if extent.matches(&output.bytes) => return Ok(output.bytes),
            Ok(_) => "damaged",
            Err(Failure::Missing) => "missing",
            Err(failure) => return Err(failure.into()),
        };
        Err(self.damaged(file, &format!("the object {} is {problem}", extent.chunk().under(CHUNKS))))
    }

    /// Returns the next file of `reads`, and skips all its extents even if one is damaged.
    pub(super) async fn whole(&self, io: &mut Io<'_>, reads: &mut Reads<'_>, file: &File) -> Result<Bytes, Error> {
        let mut whole = Ok(BytesMut::new());
        for extent in &file.extents {
            match (self.extent(io, reads, file, extent).await, &mut whole) {
                (Ok(bytes), Ok(whole)) => whole.extend_from_slice(&bytes),
                (Err(error), Ok(_)) => whole = Err(error),
                (_, Err(_)) => {}
            }
        }
        whole.map(BytesMut::freeze)
    }

    /// Returns the reads of the state blobs of these Raft groups, for [`Self::next_log`].
    pub(super) fn state_reads<'a>(&'a self, groups: impl Iterator<Item = RaftGroupId> + 'a) -> Reads<'a> {
        reads_of(groups.filter_map(|group| self.state_file(group).ok()))
    }

    pub(super) async fn next_log(
        &self,
        io: &mut Io<'_>,
        reads: &mut Reads<'_>,
        group: RaftGroupId,
    ) -> Result<PortableLog, Error> {
        let file = self.state_file(group)?;
        let blob = self.whole(io, reads, file).await?;
        let manifest = self.pins.get(&group).and_then(|pin| log::Manifest::decode(pin.manifest.clone()).ok());
        let manifest = manifest.ok_or_else(|| self.damaged(file, "the manifest omits it"))?;
        PortableLog::decode(blob, &manifest).map_err(|why| self.damaged(file, why))
    }

    pub(super) async fn log(&self, io: &mut Io<'_>, group: RaftGroupId) -> Result<PortableLog, Error> {
        self.next_log(io, &mut self.state_reads([group].into_iter()), group).await
    }

    /// Reads and checks everything that a restore needs, and returns each problem.
    ///
    /// # Errors
    /// If a request to the store fails.
    pub async fn verify(&self, host: &mut dyn Host) -> Result<Vec<Error>, Error> {
        let io = &mut Io::new(host);
        let mut found: Vec<Result<&File, Error>> = Vec::new();
        let mut reads = self.state_reads(self.groups());
        for group in self.groups() {
            let log = self.next_log(io, &mut reads, group).await;
            match log.and_then(|mut log| decode_machine(group, log.state()).map(|_| log)) {
                Ok(log) => {
                    found.extend(log.files().map(|file| self.local_file(group, &file)));
                    for (_, segment) in log.remote_segments() {
                        let kinds = [Kind::RemoteSegment, Kind::RemoteSummary];
                        found.extend(kinds.map(|kind| self.remote_file(group, kind, &segment)));
                    }
                }
                Err(error @ Error::Damaged(_)) => found.push(Err(error)),
                Err(error) => return Err(error),
            }
        }
        let mut problems: Vec<Error> = found.iter().filter_map(|file| file.clone().err()).collect();
        let files = || found.iter().flatten().copied();
        let total = files().map(File::len).sum();
        let mut done = 0;
        let mut reads = reads_of(files());
        for file in files() {
            for extent in &file.extents {
                match self.extent(io, &mut reads, file, extent).await {
                    Ok(_) => {}
                    Err(error @ Error::Damaged(_)) => problems.push(error),
                    Err(error) => return Err(error),
                }
                done += u64::from(extent.len);
                io.host.report(Progress::Bytes(done, total));
            }
        }
        Ok(problems)
    }
}

pub(super) fn reads_of<'a>(files: impl Iterator<Item = &'a File> + 'a) -> Reads<'a> {
    Reads::new(files.flat_map(|file| &file.extents).map(Extent::get))
}
