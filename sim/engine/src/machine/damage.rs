//! What the faults have destroyed on a disk, by Raft group.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::broker::Inspection;
use tidelog_protocol::id::{FileId, Index, RaftGroupId, Term};

use super::disk::Disk;

/// What one damaged place costs a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Loss {
    /// Its copy of an entry. The term is `None` if the entry is known to be committed.
    Entry(Index, Option<Term>),
    /// The use of any of its records, but not its Raft log.
    Files,
    /// Any part of its Raft state, so that it must not vote again.
    Votes,
}

/// The losses of one replica. They are upper bounds: a broker may never read the damaged bytes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ReplicaDamage {
    pub(crate) entries: BTreeSet<(Index, Option<Term>)>,
    pub(crate) has_lost_files: bool,
    pub(crate) has_lost_votes: bool,
}

impl ReplicaDamage {
    pub(crate) const NONE: &Self = &Self { entries: BTreeSet::new(), has_lost_files: false, has_lost_votes: false };

    pub(crate) fn add(&mut self, loss: Loss) {
        match loss {
            Loss::Entry(index, term) => _ = self.entries.insert((index, term)),
            Loss::Files => self.has_lost_files = true,
            Loss::Votes => self.has_lost_votes = true,
        }
    }

    /// Whether the replica can still pass on the entry at `index`, if it ever had it.
    pub(crate) fn spares(&self, index: Index) -> bool {
        let next = self.entries.range((index, None)..).next();
        !self.has_lost_files && !self.has_lost_votes && next.is_none_or(|(damaged, _)| *damaged != index)
    }
}

/// The losses of all replicas on a disk.
pub(crate) type DiskDamage = BTreeMap<RaftGroupId, ReplicaDamage>;

/// How a broker used its files when its process ended.
#[derive(Debug, Default)]
pub(crate) struct FileUse {
    /// The segments, indexes and state blobs of its replicas.
    pub(crate) owners: BTreeMap<FileId, RaftGroupId>,
    /// The bulk files that no recovery of the journal reads.
    pub(crate) released: Vec<FileId>,
    /// The Raft groups whose segments may differ between replicas.
    pub(crate) compacted: BTreeSet<RaftGroupId>,
}

impl FileUse {
    pub(crate) fn of(broker: Inspection<'_>, disk: &Disk) -> Self {
        let mut files = Self { released: broker.released_bulk_files(), ..Self::default() };
        files.released.retain(|file| !broker.journal_uses(*file));
        for file in disk.files() {
            let Some(group) = broker.owner_of(file) else { continue };
            files.owners.insert(file, group);
            let topic = broker.image().and_then(|image| image.partition_of(group)).map(|(topic, ..)| topic);
            let policy = topic.and_then(|topic| topic.configs.get("cleanup.policy"));
            let was_compacted = broker.tiers(group).is_none_or(|tiers| tiers.compacted_to.0 > 0);
            if was_compacted || policy.is_some_and(|policy| policy.contains("compact")) {
                files.compacted.insert(group);
            }
        }
        files
    }
}
