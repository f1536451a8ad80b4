//! Writes the data directory of one node of a restored cluster, and the cluster's remote objects.
//!
//! All replicas of a Raft group must begin with the same records, although each node reads the store by itself. The
//! first node therefore decides what is lost, and the token names it. A node that would lose anything else fails.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use tidelog_protocol::restored::RestoredCluster;

use super::Error;
use super::contents::{Backup, decode_machine};
use super::directory;
use super::download::Writer;
use super::extents::BadExtents;
use super::format::Kind;
use super::host::{Host, Io};
use super::ids::{first_term, skip_epochs};
use super::loss::{Loss, LossKind};
use super::partitions::{Partitions, Use};
use super::token::Token;
use super::upload::Uploader;
use crate::controller::image::Image;
use crate::controller::move_queries::Owner;
use crate::controller::restore;
use crate::formation::BootstrapRecord;
use crate::id::{DirectoryId, FileIds, Index, NodeId, RaftGroupId};
use crate::journal::Mark;
use crate::log::PortableLog;
use crate::partition::state_machine::ReplicatedState;
use crate::raft::Conf;
use crate::replica::CheckpointBody;
use crate::rng::mix;
use crate::time::Timestamp;

/// How far the applied index of an omitted partition is beyond the controller's, which grows with each restore. Other
/// partitions reject a coordinator's transactions unless its index has passed those of its earlier ones.
const OMITTED_INDEX: Index = Index(1 << 40);

/// The restore of one node.
#[derive(Debug)]
pub struct Restore<'a> {
    backup: &'a Backup,
    token: Token,
    node: NodeId,
    cluster: RestoredCluster,
    excluded: BTreeSet<RaftGroupId>,
    /// Whether the restored cluster has segments that are only in its object store.
    pub has_remote_segments: bool,
    /// The metadata of the restored cluster.
    pub image: Box<Image>,
    /// Its id and its founders.
    pub bootstrap: BootstrapRecord,
    /// The id of the node's data directory.
    pub directory: DirectoryId,
}

/// The circumstances of [`Restore::write`].
#[derive(Clone, Copy, Debug)]
pub struct RestoreOptions {
    /// Whether this node has made the token. The token of another node shows the consent to its losses.
    pub is_first: bool,
    /// Whether the directory may have files of an interrupted restore.
    pub is_repeated: bool,
    /// Whether this node writes the remote segments. The first one must.
    pub has_remote_store: bool,
}

/// A node whose files are durable.
#[derive(Clone, Debug)]
pub struct Restored {
    /// The token for the other nodes.
    pub token: Token,
    /// What the cluster lacks. A node with a decided token may know only of the losses of its own partitions.
    pub losses: Vec<Loss>,
    /// The size of the node's files in the backup.
    pub bytes: u64,
}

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
        let mut excluded = BTreeSet::new();
        for topic in token.excluded(backup) {
            excluded.extend(topic.partitions.iter().map(|partition| partition.group));
        }
        let mut files = backup.files.values().filter(|file| !excluded.contains(&RaftGroupId(file.group)));
        let has_remote_segments = files.any(|file| file.kind() == Kind::RemoteSegment);
        let mut image = backup.image.clone();
        let cluster = RestoredCluster::new(image.cluster(), token.random);
        let bootstrap = restore::rewrite(&mut image, cluster, &nodes, has_remote_segments);
        let summary = &backup.summary;
        let complete_at = (summary.missing_partitions == 0).then_some(Timestamp(summary.time_ms));
        image.backups.restart(image.level(), &backup.store, complete_at);
        let token = token.clone();
        Some(Self { backup, token, node, cluster, excluded, has_remote_segments, image, bootstrap, directory })
    }

    /// Returns the initial Raft configuration of a group, if this node is in it.
    fn conf(&self, group: RaftGroupId) -> Option<Conf> {
        let members: Vec<_> = match self.image.partition_of(group) {
            Some((.., partition)) => partition.replicas.iter().map(|(node, replica)| (*node, *replica, true)).collect(),
            None => self.image.controllers().iter().map(|(node, it)| (*node, it.replica, it.voter)).collect(),
        };
        members.iter().any(|member| member.0 == self.node).then(|| Conf::of(&members))
    }

    /// Writes and syncs the node's files and the remote segments.
    ///
    /// # Errors
    /// [`Error::Damaged`] names all that would be lost without consent, each on its own line. Other errors mean that a
    /// store or the disk has failed.
    pub async fn write(&self, host: &mut dyn Host, options: RestoreOptions) -> Result<Restored, Error> {
        let io = &mut Io::new(host);
        let backup = self.backup;
        let agreed = self.token.lost.as_ref().map(|lost| BadExtents::at(&backup.files, lost));
        let lacks_consent = options.is_first && agreed.as_ref().is_some_and(|agreed| agreed.count() == 0);
        let version = self.image.level().formats().checkpoint;
        let writer = Writer::new(FileIds::new(directory::BOOT));
        let bad = agreed.clone().unwrap_or_default();
        let partitions = &mut Partitions::new(backup, version, &self.excluded, bad, writer);
        partitions.uploader = self.uploader(io, options).await?;

        let mut groups = partitions.in_order();
        let (own, others): (Vec<_>, Vec<_>) = groups.iter().partition(|group| self.conf(**group).is_some());
        let bytes = partitions.download(io, &own, options.is_repeated).await?;
        // The first node reads the files of the others only to decide the losses, or to name all of them.
        let expects_losses = partitions.bad.count() > 0 || needs_consent(partitions) || backup.lacks_chunks();
        let surveys = agreed.is_none() || (lacks_consent && expects_losses);
        if surveys {
            partitions.check(io, &others).await?;
        } else {
            groups.retain(|group| self.conf(*group).is_some() || partitions.needs_state(*group));
        }
        let checkpoints = self.visit(io, partitions, &groups, if surveys { Use::Survey } else { Use::Ignore }).await?;
        if lacks_consent && needs_consent(partitions) {
            if !surveys {
                partitions.check(io, &others).await?;
                self.visit(io, partitions, &others, Use::Survey).await?;
            }
            return Err(self.refusal(partitions));
        }
        agreed.iter().try_for_each(|agreed| self.require_agreed(partitions, agreed))?;

        let own = (self.directory, self.image.controllers()[&self.node].replica);
        for (file, content) in directory::build(&self.bootstrap, own, checkpoints, &mut partitions.writer.ids) {
            partitions.writer.write(io, file, 0, content.into()).await?;
        }
        partitions.writer.sync(io).await?;
        if let Some(uploader) = &mut partitions.uploader {
            uploader.finish(io).await?;
        }
        let mut token = self.token.clone();
        token.lost.get_or_insert_with(|| partitions.bad.positions(&backup.files));
        Ok(Restored { token, losses: partitions.losses.values().flatten().cloned().collect(), bytes })
    }

    /// Returns `None` if this node has no remote segments to write.
    async fn uploader(&self, io: &mut Io<'_>, options: RestoreOptions) -> Result<Option<Uploader<'_>>, Error> {
        if !self.has_remote_segments || !options.has_remote_store {
            return Ok(None);
        }
        let uploader = Uploader::open(io, self.backup, &self.image).await?;
        // Once the marker exists, the cluster may be running, and what it has deleted must not return. No node runs
        // before the losses are decided, and that needs every segment.
        if !uploader.is_complete() || !self.token.is_decided() {
            return Ok(Some(uploader));
        }
        if options.is_repeated {
            uploader.put_marker(io).await?;
        }
        Ok(None)
    }

    /// Restores those of these Raft groups that the node is in, and returns their checkpoints.
    async fn visit(
        &self,
        io: &mut Io<'_>,
        partitions: &mut Partitions<'_>,
        groups: &[RaftGroupId],
        use_of_others: Use,
    ) -> Result<Vec<(RaftGroupId, Mark)>, Error> {
        let applied_term = first_term(self.backup, self.cluster, io.host.mutants());
        let version = self.image.level().formats().checkpoint;
        let mut states = partitions.state_reader(groups);
        let mut checkpoints = Vec::new();
        for &group in groups {
            let Some(conf) = self.conf(group) else {
                partitions.next_log(io, &mut states, group, use_of_others).await?;
                continue;
            };
            let mut log = partitions.next_log(io, &mut states, group, Use::Write).await?;
            let applied = self.rewrite_state(group, &mut log)?;
            let (blob, manifest) = log.encode(&mut partitions.writer.ids);
            partitions.writer.write(io, manifest.state, 0, blob).await?;
            let body = CheckpointBody { version, manifest, conf }.encode(Owner(None));
            checkpoints.push((group, Mark { applied, applied_term, body }));
        }
        Ok(checkpoints)
    }

    /// Gives a log the state of the restored cluster, and returns its applied index.
    fn rewrite_state(&self, group: RaftGroupId, log: &mut PortableLog) -> Result<Index, Error> {
        if group == RaftGroupId::CONTROLLER {
            let mut machine = decode_machine(group, log.state())?;
            machine.replicated = ReplicatedState::Controller(self.image.clone());
            *log.state() = machine.state(self.image.level().formats().checkpoint);
            return Ok(self.image.applied());
        }
        skip_epochs(&self.image, self.cluster, group, log.state())?;
        let omitted = Index(OMITTED_INDEX.0 + self.image.applied().0);
        Ok(self.backup.pins.get(&group).map_or(omitted, |pin| Index(pin.index)))
    }

    fn refusal(&self, partitions: &Partitions<'_>) -> Error {
        let mut text = format!("backup {} cannot be restored in full. The cluster would lack:\n", self.backup.id);
        partitions.losses.values().for_each(|losses| list(&mut text, losses));
        Error::Damaged(text + "Add --allow-partial to restore the rest, or choose another backup")
    }

    /// Fails if a partition both loses something and has a bad extent that the token lacks. Its other replicas could
    /// then have other records.
    fn require_agreed(&self, partitions: &Partitions<'_>, agreed: &BadExtents) -> Result<(), Error> {
        let mut lines = String::new();
        for (group, losses) in &partitions.losses {
            let extents = self.backup.files_of(*group).flat_map(|file| &file.extents);
            let mut problems = extents.filter(|it| agreed.problem(it).is_none()).map(|it| partitions.bad.problem(it));
            if let Some(problem) = problems.find_map(|problem| problem) {
                list(&mut lines, losses);
                if losses.iter().all(|loss| loss.cause() != problem) {
                    add_line(&mut lines, &format!("and possibly more, because {problem}"));
                }
            }
        }
        if lines.is_empty() {
            return Ok(());
        }
        Err(Error::Damaged(format!(
            "backup {} has damage that the token does not allow for, so this node would differ from the others. It \
             would lack:\n{lines}Make these objects readable, and repeat the command. Otherwise, restore the first \
             node again in an empty directory with --allow-partial, and all others with its new token",
            self.backup.id
        )))
    }
}

fn needs_consent(partitions: &Partitions<'_>) -> bool {
    partitions.losses.values().flatten().any(|loss| loss.kind != LossKind::Excluded)
}

fn list(text: &mut String, losses: &[Loss]) {
    for loss in losses.iter().filter(|loss| loss.kind != LossKind::Excluded) {
        add_line(text, &loss.to_string());
    }
}

/// Keeps `line` on one line, although it may quote an error of the store.
fn add_line(text: &mut String, line: &str) {
    _ = writeln!(text, "  {}", line.replace('\n', r"\n"));
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::backup::catalog::Chunks;
    use crate::backup::{BackupId, Summary};
    use crate::id::{ClusterId, Offset};

    #[test]
    fn omitted_partition_starts_far_beyond_its_index_in_the_previous_restore() {
        let group = RaftGroupId(7);
        let mut backup = Backup {
            id: BackupId(1),
            summary: Summary::default(),
            image: Box::new(Image::new(ClusterId::ZERO)),
            pins: BTreeMap::new(),
            files: BTreeMap::new(),
            omitted: [(group, false)].into(),
            chunks: Chunks(BTreeMap::new()),
            store: String::new(),
            controller: Bytes::new(),
            corrected: BadExtents::default(),
        };
        let token = Token::new(backup.id, 1, [NodeId(1)].into()).unwrap();
        let mut previous = Index(0);
        for _ in 0..3 {
            let restore = Restore::new(&backup, &token, NodeId(1)).unwrap();
            let applied = restore.rewrite_state(group, &mut PortableLog::empty(Offset(0), Bytes::new())).unwrap();
            assert!(applied.0 > previous.0 + (1 << 32), "{applied:?} follows {previous:?}");
            previous = applied;
            backup.image = restore.image;
        }
    }
}
