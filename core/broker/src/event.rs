//! What a broker reports as it happens, for white-box checkers, the trace and the log.
//!
//! Events change nothing. The simulator hashes them into the trace; the node logs a few.

use std::fmt;

use crate::controller::command::Origin;
use crate::controller::image::{Applied, Rejection};
use crate::id::{ClusterId, DirectoryId, Index, NodeId, Offset, ProducerId, RaftGroupId, ReplicaId, Term};
use crate::kafka::ErrorCode;
use crate::level::FeatureLevel;
use crate::time::Timestamp;

/// An entry of a partition that bears a time, and what came of its batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Judged {
    /// When its leader proposed it, by that broker's clock.
    pub stamp: Timestamp,
    /// Its producer, the epoch of that, and the sequence of its first record; none without a producer id.
    pub sequence: Option<(ProducerId, i16, i32)>,
    /// How many records it has.
    pub count: i32,
    /// What came of it.
    pub fate: Fate,
}

/// What comes of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    /// It stands in the log from this offset on.
    Appended(Offset),
    /// It stood there already.
    Duplicate(Offset),
    /// It consumes no offset.
    Refused(ErrorCode),
    /// There is none: the entry says where the log starts or what is compacted, and its time counts.
    NoBatch,
}

/// What the controller makes of a command that a broker has numbered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ruling {
    /// It is carried out, or refused for what it asks.
    Decided,
    /// What it asks for stands already, and nothing is done.
    Stands,
    /// It is refused, since it was decided before or may have been.
    Repeated,
    /// It is refused, since it is not of the boot that is registered.
    OtherBoot,
    /// It is refused, since it was made on a disk that has been replaced.
    OtherDisk,
}

impl Ruling {
    pub(crate) fn of(result: &Result<Applied, Rejection>) -> Self {
        match result {
            Ok(
                Applied::TopicCreated { repeated: true, .. }
                | Applied::TopicDeleted { repeated: true, .. }
                | Applied::BrokerAdmitted { repeated: true, .. },
            ) => Self::Stands,
            Err(Rejection { error: ErrorCode::RequestTimedOut, .. }) => Self::Repeated,
            Err(Rejection { error: ErrorCode::BrokerIdNotRegistered, .. }) => Self::OtherBoot,
            Err(Rejection { error: ErrorCode::StaleBrokerEpoch, .. }) => Self::OtherDisk,
            Ok(_) | Err(_) => Self::Decided,
        }
    }
}

/// What a member of a consumer group did not do in time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Missed {
    /// It was not heard of for as long as its session lasts.
    Session,
    /// It did not join the next generation.
    Join,
    /// It did not ask for its assignment.
    Assignment,
}

impl fmt::Display for Missed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Session => "it was not heard of for as long as its session lasts",
            Self::Join => "it did not join the next generation in time",
            Self::Assignment => "it did not ask for its assignment in time",
        })
    }
}

/// Something that happened inside one broker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// A group came back from the disk (or was made, with zeros).
    Recovered {
        /// The group.
        group: RaftGroupId,
        /// Which replica of it this broker is.
        replica: ReplicaId,
        /// Its term on disk.
        term: Term,
        /// Its vote in that term; zero is none.
        vote: ReplicaId,
        /// What it knows to be committed.
        commit: Index,
        /// What its checkpoint covers.
        applied: Index,
        /// The end of its log.
        last: Index,
    },
    /// An entry was put at the end of a replica's log, in memory; what stood at this index or after is gone.
    Appended {
        /// The group.
        group: RaftGroupId,
        /// The entry's index.
        index: Index,
        /// The entry's term.
        term: Term,
        /// A digest of the entry's bytes.
        digest: u64,
    },
    /// Everything up to this entry of this term is durable on this replica.
    Persisted {
        /// The group.
        group: RaftGroupId,
        /// The last durable index.
        index: Index,
        /// The term of the entry there.
        term: Term,
    },
    /// A hard state became durable.
    HardStatePersisted {
        /// The group.
        group: RaftGroupId,
        /// The term.
        term: Term,
        /// The vote in it; zero is none.
        vote: ReplicaId,
    },
    /// An entry was applied.
    Applied {
        /// The group.
        group: RaftGroupId,
        /// Its index.
        index: Index,
        /// Its term.
        term: Term,
        /// A digest of the state machine's externally visible result: chained over every entry applied so far.
        digest: u64,
        /// The offset the next record will get (partitions; zero for the controller).
        next_offset: Offset,
        /// The first offset served.
        log_start: Offset,
    },
    /// What came of the batch of an entry that is applied, or when one without was proposed.
    Judged {
        /// The group.
        group: RaftGroupId,
        /// The entry's index.
        index: Index,
        /// What was decided.
        judged: Judged,
    },
    /// What came of a numbered command in the log of the controller.
    Commanded {
        /// The entry's index.
        index: Index,
        /// Who made the command, and its number.
        origin: Origin,
        /// What was decided.
        ruling: Ruling,
    },
    /// A replica won an election.
    Elected {
        /// The group.
        group: RaftGroupId,
        /// The term it leads.
        term: Term,
    },
    /// A leader applied its own term's first entry and serves.
    Serving {
        /// The group.
        group: RaftGroupId,
        /// The term it leads.
        term: Term,
    },
    /// A leader no longer leads.
    Deposed {
        /// The group.
        group: RaftGroupId,
        /// The term it now knows.
        term: Term,
    },
    /// The voters and learners of a group changed, or were learned at recovery.
    Configured {
        /// The group.
        group: RaftGroupId,
        /// The index the configuration comes from; zero is the first.
        index: Index,
        /// Voters; in a joint configuration the incoming ones.
        voters: Vec<(NodeId, ReplicaId)>,
        /// Voters of the outgoing half of a joint configuration.
        outgoing: Vec<ReplicaId>,
    },
    /// A checkpoint mark became durable.
    Checkpointed {
        /// The group.
        group: RaftGroupId,
        /// What it covers.
        applied: Index,
    },
    /// The broker durably knows its cluster: at every start, before any group comes back, and when it changes.
    Chartered {
        /// The cluster.
        cluster: ClusterId,
        /// This broker's disk.
        directory: DirectoryId,
        /// Its replica id in the controller group; zero if it observes.
        replica: ReplicaId,
        /// The first voters of the controller group, as the charter lists them.
        members: Vec<(NodeId, DirectoryId, ReplicaId)>,
        /// The feature level in force, as far as the disk says it.
        level: FeatureLevel,
    },
    /// Copied files are durable, and the mark that puts them in the place of all a replica has is on its way to the disk.
    Installing {
        /// The group.
        group: RaftGroupId,
        /// What they cover.
        index: Index,
        /// The term of the entry there.
        term: Term,
        /// They take the place of damaged files, and the replica keeps its log.
        repairs_files: bool,
    },
    /// That mark is durable, and the replica is what it says.
    Installed {
        /// The group.
        group: RaftGroupId,
        /// What the files cover.
        index: Index,
        /// The term of the entry there.
        term: Term,
        /// The digest of the state machine, as in [`Event::Applied`].
        digest: u64,
        /// The offset the next record will get (partitions; zero for the controller).
        next_offset: Offset,
        /// The first offset served.
        log_start: Offset,
    },
    /// Files that were copied took the place of damaged ones, durably; the log of the group is what it was.
    Healed {
        /// The group.
        group: RaftGroupId,
        /// What the files cover: no less than what was applied.
        index: Index,
        /// The term of the entry there.
        term: Term,
        /// The digest of the state machine, as in [`Event::Applied`].
        digest: u64,
        /// The offset the next record will get (partitions; zero for the controller).
        next_offset: Offset,
        /// The first offset served.
        log_start: Offset,
    },
    /// The broker has recovered everything it holds, and takes part.
    Started,
    /// A rare situation, named in [`crate::coverage`], was met.
    Sometimes(&'static str),
    /// Something an operator should read.
    Note(String),
    /// The disk refused room. Said once, and again only after there was room, or when the broker has started meanwhile.
    NoRoom {
        /// How many bytes it was asked for.
        needed: u64,
        /// Whether the broker cannot start without them; one that runs refuses writes only.
        starting: bool,
    },
    /// The coordinator of a consumer group removes a member that did not leave.
    MemberRemoved {
        /// The consumer group.
        group: String,
        /// The member's id.
        member: String,
        /// Whether it is a static member (KIP-345).
        named: bool,
        /// What it did not do in time.
        missed: Missed,
    },
    /// A higher feature level is in force.
    LevelRaised {
        /// The level.
        level: FeatureLevel,
    },
    /// Something that takes its time began, goes on or ended, as it should.
    Progress(String),
}
