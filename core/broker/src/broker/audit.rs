//! What a broker holds beyond its public status, for white-box checkers: the whole state of each replica as one number, what is
//! wrong with its files, and which files it knows.
//!
//! Costs as much as reading every file: not for running brokers.

use std::collections::BTreeSet;
use std::fmt::Write;

use bytes::Bytes;

use super::Broker;
use crate::controller::image::{Image, Tombstone};
use crate::id::{FileId, FileKind, Index, NodeId, Offset, ProducerId, RaftGroupId, TopicId};
use crate::journal::Journal;
use crate::limits::LEASE_ELECTIONS;
use crate::replica::Replica;
use crate::rng::mix;

/// What a broker holds at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Audit {
    /// Its replicas, ascending by group.
    pub groups: Vec<GroupAudit>,
    /// Every file it may still need or is about to remove, those of the journal and of the formation excepted.
    pub files: BTreeSet<FileId>,
    /// How many journal files it cannot let go of, the one being written included.
    pub journal_files: u64,
    /// How often files are kept for a member that needs them no more. Only for a moment.
    pub overdue_leases: u64,
    /// Some of its files it has not read since it was started, and is about to: what is damaged there it cannot know.
    pub scrubs: bool,
    /// Nothing is on its way to the journal, and yet damage in its last block would pass for a torn write. Only for a moment.
    pub unsealed: bool,
}

/// What one replica holds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GroupAudit {
    /// The group.
    pub group: RaftGroupId,
    /// What is applied.
    pub applied: Index,
    /// A digest of all it remembers beside the records, whether a checkpoint would keep it or not: the same on every replica
    /// that has applied as much.
    pub state: u64,
    /// Each leader epoch it knows, and the offset at which it began.
    pub epochs: Vec<(i32, Offset)>,
    /// Where each sealed segment ends, and how many bytes it holds. Not told where a file was closed early as it was damaged.
    pub segments: Vec<(Offset, u64)>,
    /// Up to where its log is compacted: each replica does that in its own time.
    pub compacted_to: Offset,
    /// What is wrong with its files.
    pub damage: Option<String>,
}

/// What stands in the files of a broker at one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Space {
    /// Files of segments that are written to their ends, of their indexes, and of states: how many bytes are in each, and whether
    /// more will be.
    pub written: Vec<(FileId, u64, bool)>,
    /// How many journal files it cannot let go of, the one being written included.
    pub journal_files: u64,
}

/// A digest of what is written to it.
struct Digest(u64);

impl Write for Digest {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        for chunk in text.as_bytes().chunks(8) {
            let word = chunk.iter().fold(chunk.len() as u64, |word, byte| (word << 8) ^ u64::from(*byte));
            self.0 = mix(self.0.rotate_left(29) ^ word);
        }
        Ok(())
    }
}

/// A broker, looked at from outside: what it knows and holds. Nothing here is for clients.
#[derive(Clone, Copy, Debug)]
pub struct Inspection<'a> {
    broker: &'a Broker,
}

impl<'a> Inspection<'a> {
    pub(super) fn of(broker: &'a Broker) -> Self {
        Self { broker }
    }

    /// The metadata image; none while its state is not here.
    pub fn image(self) -> Option<&'a Image> {
        self.broker.replicas.image()
    }

    /// The topic of this name as this broker knows it now: its id and the groups of its partitions.
    pub fn topic(self, name: &str) -> Option<(TopicId, Vec<RaftGroupId>)> {
        let topic = self.image()?.topic_named(name)?;
        Some((topic.id, topic.partitions.iter().map(|partition| partition.group).collect()))
    }

    /// The group of a partition, as far as this broker knows.
    pub fn partition_group(self, topic: TopicId, partition: i32) -> Option<RaftGroupId> {
        let partitions = &self.image()?.topic(topic)?.partitions;
        partitions.get(usize::try_from(partition).ok()?).map(|partition| partition.group)
    }

    /// The topic and number of a partition, and the id below which producers may continue there in mid-sequence, as far as this
    /// broker knows.
    pub fn partition(self, group: RaftGroupId) -> Option<(TopicId, i32, ProducerId)> {
        let (topic, partition, _) = self.image()?.partition_of(group)?;
        Some((topic.id, partition, topic.heirs_below()))
    }

    /// A partition as Kafka's logs name it (`topic-0`), as far as this broker knows the group.
    pub fn partition_name(self, group: RaftGroupId) -> Option<String> {
        let (topic, partition, _) = self.image()?.partition_of(group)?;
        Some(format!("{}-{partition}", topic.name))
    }

    /// The broker that should lead a partition: the one of its first replica, as far as this broker knows.
    pub fn preferred_leader(self, group: RaftGroupId) -> Option<NodeId> {
        let (.., partition) = self.image()?.partition_of(group)?;
        partition.replicas.first().map(|(node, _)| *node)
    }

    /// Whether a log here is not compacted as far as its group wants.
    pub fn is_behind_goal(self) -> bool {
        self.broker.replicas.is_behind_goal()
    }

    /// What it holds; `content` gives a file of its disk, none if it is not there.
    pub fn audit(self, content: impl Fn(FileId) -> Option<Bytes>) -> Audit {
        let mut files = self.broker.replicas.files();
        if self.broker.replicas.keeps_unnamed() {
            files.extend(self.broker.replicas.listed.keys().copied());
        }
        let mut groups = Vec::new();
        for (group, replica) in self.broker.replicas.iter() {
            let log = &replica.machine.log;
            let mut state = Digest(0);
            write!(state, "{:?} {} {}", replica.machine.fold, replica.machine.digest, replica.machine.group_time.0)
                .expect("a digest takes everything");
            groups.push(GroupAudit {
                group,
                applied: replica.machine.applied,
                state: state.0,
                epochs: log.epochs().to_vec(),
                compacted_to: log.compacting_to(),
                segments: log.extents().filter(|it| it.sealed).map(|it| (it.end, it.bytes)).collect(),
                damage: log.scrub(&content).err(),
            });
        }
        let limit = self.broker.config.settings.election_ticks_max.saturating_mul(LEASE_ELECTIONS);
        let overdue = self.broker.replicas.iter().map(|(_, replica)| replica.overdue_leases(limit));
        let overdue_leases = overdue.sum();
        let journal = self.broker.storage.journal.as_ref();
        let journal_files = self.journal_files();
        let unsealed = journal.is_some_and(Journal::is_idle_unsealed);
        Audit { groups, files, journal_files, overdue_leases, scrubs: self.broker.replicas.scrubs(), unsealed }
    }

    /// What is left of deleted topics, as far as it is known here: the index of each deletion and the tombstone.
    pub fn tombstones(self) -> impl Iterator<Item = (Index, &'a Tombstone)> {
        self.image().into_iter().flat_map(|image| image.tombstones().iter().map(|(index, stone)| (*index, stone)))
    }

    /// What stands in its files.
    pub fn space(self) -> Space {
        let logs = self.broker.replicas.iter().map(|(_, replica)| &replica.machine.log);
        Space { written: logs.flat_map(|log| log.written_files()).collect(), journal_files: self.journal_files() }
    }

    /// How many journal files it cannot let go of, the one being written included.
    pub fn journal_files(self) -> u64 {
        self.broker.storage.journal.as_ref().map_or(0, Journal::files_needed)
    }

    /// Whether it counts on what it writes to this file.
    pub fn needs(self, file: FileId) -> bool {
        match file.kind() {
            FileKind::Journal | FileKind::Formation => true,
            FileKind::Segment | FileKind::SegmentIndex | FileKind::State => {
                self.broker.replicas.iter().any(|(_, replica)| replica.has_file(file))
            }
        }
    }

    /// Whether anything of a replica is known to be damaged and not mended yet.
    pub fn is_damaged(self) -> bool {
        self.broker.replicas.keeps_unnamed()
            || self.broker.replicas.iter().any(|(_, replica)| replica.is_damaged() || replica.is_installing())
    }

    /// A group in which this broker takes a replica of `node` for the leader.
    pub fn follows(self, node: NodeId) -> Option<RaftGroupId> {
        let follows = |replica: &Replica| replica.raft.leader().is_some_and(|(leader, _)| leader == node);
        self.broker.replicas.iter().find(|(_, replica)| follows(replica)).map(|(group, _)| group)
    }

    /// Whether a disk operation of it is under way, those of the journal and of the formation excepted: then files come and go.
    pub fn moves_files(self) -> bool {
        self.broker.storage.moves_files()
    }
}
