//! Writes the data directory of one node of a restored cluster, and the cluster's remote objects.
//!
//! All replicas of a Raft group begin with the same checkpoint. The files depend only on the token, so a repeated
//! command keeps what has the right CRC.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use tidelog_protocol::restored::RestoredCluster;

use super::Error;
use super::contents::{Backup, decode_machine, describe, reads_of, remote_prefix};
use super::directory;
use super::format::{Extent, File, Kind};
use super::host::{Host, Io, Op, Progress, Reads};
use super::ids::{first_term, skip_epochs};
use super::token::Token;
use crate::controller::image::Image;
use crate::controller::move_queries::Owner;
use crate::controller::restore;
use crate::formation::BootstrapRecord;
use crate::id::{ClusterId, DirectoryId, FileId, FileIds, Index, NodeId, RaftGroupId};
use crate::journal::Mark;
use crate::log::RemoteSegment;
use crate::object_store::{StoreCommand, names};
use crate::partition::state_machine::ReplicatedState;
use crate::raft::Conf;
use crate::remote_segments::summary::Summary;
use crate::replica::CheckpointBody;
use crate::rng::mix;

/// The remote segments whose summaries are read and written at once.
const REMOTE_BATCH: usize = 16;

/// The restore of one node.
#[derive(Debug)]
pub struct Restore<'a> {
    backup: &'a Backup,
    node: NodeId,
    cluster: RestoredCluster,
    /// The metadata of the restored cluster.
    pub image: Box<Image>,
    /// Its id and its founders.
    pub bootstrap: BootstrapRecord,
    /// The id of the node's data directory.
    pub directory: DirectoryId,
}

/// An extent that belongs at a position of a local file.
type Piece<'a> = (FileId, u64, &'a File, &'a Extent);

/// A remote segment, with the start of its objects' names.
type Remote<'a> = (String, RemoteSegment, &'a File, &'a File);

impl<'a> Restore<'a> {
    /// The boot counter that the data directory must record.
    pub const BOOTS: u64 = directory::BOOT;

    /// Returns `None` unless the token has this backup and this node.
    pub fn new(backup: &'a Backup, token: &Token, node: NodeId) -> Option<Self> {
        let directory = |node: &NodeId| {
            let high = mix(token.random ^ mix(node.0.into()));
            (*node, DirectoryId((u128::from(high) << 64 | u128::from(mix(!high))).to_be_bytes()))
        };
        let nodes: BTreeMap<NodeId, DirectoryId> = token.nodes().iter().map(directory).collect();
        if token.backup != backup.id {
            return None;
        }
        let directory = *nodes.get(&node)?;
        let mut image = backup.image.clone();
        let cluster = RestoredCluster::new(image.cluster(), token.random);
        let bootstrap = restore::rewrite(&mut image, cluster, &nodes, backup.has_remote_segments());
        Some(Self { backup, node, cluster, image, bootstrap, directory })
    }

    /// Returns the initial Raft configuration of a group, if this node is in it.
    fn conf(&self, group: RaftGroupId) -> Option<Conf> {
        let members: Vec<_> = match self.image.partition_of(group) {
            Some((.., partition)) => partition.replicas.iter().map(|(node, replica)| (*node, *replica, true)).collect(),
            None => self.image.controllers().iter().map(|(node, it)| (*node, it.replica, it.voter)).collect(),
        };
        members.iter().any(|member| member.0 == self.node).then(|| Conf::of(&members))
    }

    /// Checks that the store lists every chunk of the node, without reading the segments.
    ///
    /// # Errors
    /// If a chunk is missing.
    pub fn check(&self) -> Result<(), Error> {
        let own = self.backup.files.values().filter(|file| self.conf(RaftGroupId(file.group)).is_some());
        own.into_iter().try_for_each(|file| self.backup.find(file).map(drop))
    }

    /// Writes and syncs the node's files, and returns their size. With `is_repeated`, some may exist.
    ///
    /// # Errors
    /// If the backup is damaged, or the store or the disk fails.
    pub async fn write_directory(&self, host: &mut dyn Host, is_repeated: bool) -> Result<u64, Error> {
        let io = &mut Io::new(host);
        let backup = self.backup;
        let mut ids = FileIds::new(directory::BOOT);
        let version = self.image.level().formats().checkpoint;
        let own = || backup.groups().filter_map(|group| Some((group, self.conf(group)?)));
        let mut reads = backup.state_reads(own().map(|(group, _)| group));
        let applied_term = first_term(backup, self.cluster);
        let mut checkpoints = Vec::new();
        let mut pieces = Vec::new();
        let mut written = BTreeSet::new();
        for (group, conf) in own() {
            let mut log = backup.next_log(io, &mut reads, group).await?;
            let pin = &backup.pins[&group];
            let mut applied = Index(pin.index);
            if group == RaftGroupId::CONTROLLER {
                let mut machine = decode_machine(group, log.state())?;
                machine.replicated = ReplicatedState::Controller(self.image.clone());
                *log.state() = machine.state(version);
                applied = self.image.applied();
            }
            skip_epochs(&self.image, self.cluster, group, log.state())?;
            let (blob, manifest) = log.renumber(&mut ids);
            io.change(Op::Write(manifest.state, 0, blob)).await?;
            written.insert(manifest.state);
            for local in log.files() {
                let file = backup.local_file(group, &local)?;
                let mut at = 0;
                for extent in &file.extents {
                    pieces.push((local.id, at, file, extent));
                    at += u64::from(extent.len);
                }
                written.insert(local.id);
            }
            let body = CheckpointBody { version, manifest, conf }.encode(Owner(None));
            checkpoints.push((group, Mark { applied, applied_term, body }));
        }
        let bytes = pieces.iter().map(|(.., extent)| u64::from(extent.len)).sum();
        if is_repeated {
            pieces = lacking(io, &pieces).await;
        }
        let mut done = bytes - pieces.iter().map(|(.., extent)| u64::from(extent.len)).sum::<u64>();
        let mut reads = Reads::new(pieces.iter().map(|(.., extent)| extent.get()));
        for (id, at, file, extent) in &pieces {
            let content = backup.extent(io, &mut reads, file, extent).await?;
            io.change(Op::Write(*id, *at, content)).await?;
            done += u64::from(extent.len);
            io.host.report(Progress::Bytes(done, bytes));
        }
        let own = (self.directory, self.image.controllers()[&self.node].replica);
        for (file, content) in directory::build(&self.bootstrap, own, checkpoints, &mut ids) {
            io.change(Op::Write(file, 0, content.into())).await?;
            written.insert(file);
        }
        io.flush().await?;
        for file in written {
            io.change(Op::Sync(file)).await?;
        }
        io.flush().await.map(|()| bytes)
    }

    /// Writes the remote segments under the new cluster's id, unless the store has them. The marker comes last, so no
    /// broker uses the store before it is complete.
    ///
    /// # Errors
    /// If the backup is damaged, or a store fails.
    pub async fn write_remote(&self, host: &mut dyn Host) -> Result<(), Error> {
        let io = &mut Io::new(host);
        let backup = self.backup;
        let cluster = self.image.cluster();
        let prefix = format!("{cluster}/");
        let existing: BTreeSet<String> = io.list(Op::Remote, &prefix).await?.into_iter().map(|it| it.0).collect();
        let exists = |name: &str| name.strip_prefix(&prefix).is_some_and(|name| existing.contains(name));
        // Once the marker exists, the cluster may be running, and what it has deleted must not return.
        let marker = self.image.tiering().marker().map(|random| names::marker(cluster, random));
        if marker.as_deref().is_some_and(exists) {
            return Ok(());
        }
        let remote_files = backup.files.keys().filter(|(_, kind, _)| *kind == Kind::RemoteSegment);
        let groups: BTreeSet<RaftGroupId> = remote_files.map(|(group, ..)| RaftGroupId(*group)).collect();
        let mut reads = backup.state_reads(groups.iter().copied());
        let mut segments: Vec<Remote<'_>> = Vec::new();
        for &group in &groups {
            for (generation, segment) in backup.next_log(io, &mut reads, group).await?.remote_segments() {
                let prefix = remote_prefix(&self.image, cluster, group, generation);
                if !exists(&segment.summary().under(&prefix)) {
                    let file = |kind| backup.remote_file(group, kind, &segment);
                    segments.push((prefix, segment, file(Kind::RemoteSummary)?, file(Kind::RemoteSegment)?));
                }
            }
        }
        let total = segments.iter().map(|(_, segment, ..)| segment.bytes).sum();
        let mut done = 0;
        for batch in segments.chunks(REMOTE_BATCH) {
            self.upload(io, batch).await?;
            done += batch.iter().map(|(_, segment, ..)| segment.bytes).sum::<u64>();
            io.host.report(Progress::Bytes(done, total));
        }
        for name in self.count(cluster).into_iter().chain(marker) {
            io.flush().await?;
            io.change(Op::Remote(StoreCommand::Put { name, bytes: Bytes::new() })).await?;
        }
        io.flush().await
    }

    fn count(&self, cluster: ClusterId) -> Option<String> {
        Some(format!("{}{}", names::counter_prefix(cluster), self.image.tiering().counter.current()?))
    }

    /// Cuts segments into their original objects. A summary follows its chunks, so it shows that they exist.
    async fn upload(&self, io: &mut Io<'_>, segments: &[Remote<'_>]) -> Result<(), Error> {
        let backup = self.backup;
        let mut reads = reads_of(segments.iter().flat_map(|(.., summary, batches)| [*summary, *batches]));
        let mut summaries = Vec::new();
        for (prefix, segment, summary_file, file) in segments {
            let invalid = || Error::Damaged(format!("{} do not match their summary", describe(&backup.image, file)));
            let bytes = backup.whole(io, &mut reads, summary_file).await?;
            let summary = Summary::decode(bytes.clone(), segment.summary_hash).map_err(|_| invalid())?;
            let mut extents = file.extents.iter();
            let mut buffer = BytesMut::new();
            for (object, len) in summary.chunks(segment.folder()) {
                while (buffer.len() as u64) < len {
                    let extent = extents.next().ok_or_else(invalid)?;
                    buffer.extend_from_slice(&backup.extent(io, &mut reads, file, extent).await?);
                }
                let bytes = Some(buffer.split_to(len as usize).freeze()).filter(|it| object.holds(it));
                let put = StoreCommand::Put { name: object.under(prefix), bytes: bytes.ok_or_else(invalid)? };
                io.change(Op::Remote(put)).await?;
            }
            summaries.push(StoreCommand::Put { name: segment.summary().under(prefix), bytes });
        }
        io.flush().await?;
        for put in summaries {
            io.change(Op::Remote(put)).await?;
        }
        Ok(())
    }
}

/// Returns the pieces that an interrupted restore has not written.
async fn lacking<'a>(io: &mut Io<'_>, pieces: &[Piece<'a>]) -> Vec<Piece<'a>> {
    let mut reads = Reads::new(pieces.iter().map(|(id, at, _, extent)| Op::Read(*id, *at, extent.len)));
    let mut lacking = Vec::new();
    for piece in pieces {
        if !reads.next(io).await.is_ok_and(|output| piece.3.matches(&output.bytes)) {
            lacking.push(*piece);
        }
    }
    lacking
}
