//! The on-disk format of formation files. Each file holds one record: a bootstrap vote before the cluster is formed,
//! and the bootstrap record afterwards.
//!
//! A file is a header (magic, CRC-32C, version, length) and a protobuf message, padded with zeros. Decoding validates
//! the record, and distinguishes a torn write from a file that a newer release wrote.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message as _;

use crate::id::{ClusterId, DirectoryId, NodeId, ReplicaId};
use crate::level::FeatureLevel;
use crate::limits::VOTERS_MAX;

/// Format version 1 has no sequence number, so the newest file is current. Version 2 adds the number, so that two files
/// can be overwritten alternately. Version 3 adds the feature level. Version 11 adds whether the member is needed for
/// a majority.
const UNNUMBERED_VERSION: u32 = 1;
/// Maximum number of bytes read from a formation file.
pub const RECORD_BYTES_MAX: u64 = 64 * 1024;

const MAGIC: &[u8; 8] = b"tideform";
const HEADER_BYTES: usize = 20;
/// Records are padded to a multiple of the smallest sector size.
const PADDING_BYTES: usize = 512;

/// The identity and initial membership of a cluster. The bootstrap node writes it once, and it never changes.
///
/// Invariants:
/// - `members` are the configured voters in ascending node order, with distinct directories and replica ids.
/// - `founder` is the directory of one of the members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BootstrapRecord {
    /// The cluster id.
    pub cluster: ClusterId,
    /// The data directory of the bootstrap node, which wrote this record.
    pub founder: DirectoryId,
    /// The initial voters of the controller's Raft group, in ascending node order.
    pub members: Vec<InitialVoter>,
    /// The initial feature level: the highest that all initial voters supported.
    pub level: FeatureLevel,
}

/// An initial voter of the controller's Raft group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InitialVoter {
    /// The broker.
    pub node: NodeId,
    /// The broker's data directory. The same broker with another directory is not this voter.
    pub directory: DirectoryId,
    /// Its replica id in the controller's Raft group.
    pub replica: ReplicaId,
}

impl BootstrapRecord {
    /// Returns the node ids of the initial voters, in ascending order.
    pub fn voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.iter().map(|voter| voter.node)
    }

    fn is_valid(&self) -> bool {
        let ascending = self.members.windows(2).all(|pair| pair[0].node < pair[1].node);
        let distinct = self.members.iter().enumerate().all(|(at, voter)| {
            let before = &self.members[..at];
            before.iter().all(|other| other.directory != voter.directory && other.replica != voter.replica)
        });
        let nonzero_ids = self.members.iter().all(|voter| voter.replica.0 > 0);
        let has_author = self.members.iter().any(|voter| voter.directory == self.founder);
        self.cluster != ClusterId::ZERO
            && self.members.len() <= VOTERS_MAX
            && ascending
            && distinct
            && nonzero_ids
            && has_author
    }
}

/// A voter's commitment to join the cluster that one particular data directory of the bootstrap node creates.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BootstrapVote {
    /// The data directory of the bootstrap node.
    pub founder: DirectoryId,
}

/// The role of a data directory in its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// It has this replica id in the controller's Raft group.
    Member(ReplicaId),
    /// It has no replicas and is waiting to be admitted.
    Observer,
}

/// A broker's durable formation state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Record {
    /// The broker has cast a bootstrap vote, and knows of no cluster yet.
    Pledge(BootstrapVote),
    /// The cluster exists, and the broker has this role in it.
    Charter(BootstrapRecord, Role),
}

/// The reason why a formation file could not be decoded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NoRecord {
    /// The file is empty, torn or otherwise invalid, and is treated as absent.
    Torn,
    /// The file has this unsupported format version.
    Version(u32),
}

pub(super) mod wire {
    use bytes::Bytes;

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct BootstrapRecord {
        #[prost(bytes = "bytes", tag = "1")]
        pub(crate) cluster: Bytes,
        #[prost(bytes = "bytes", tag = "2")]
        pub(crate) founder: Bytes,
        #[prost(message, repeated, tag = "3")]
        pub(crate) members: Vec<InitialVoter>,
        /// Zero if written by a release without feature levels.
        #[prost(uint32, tag = "4")]
        pub(crate) level: u32,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct InitialVoter {
        #[prost(uint32, tag = "1")]
        pub(crate) node: u32,
        #[prost(bytes = "bytes", tag = "2")]
        pub(crate) directory: Bytes,
        #[prost(uint64, tag = "3")]
        pub(crate) replica: u64,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct BootstrapVote {
        #[prost(bytes = "bytes", tag = "1")]
        pub(super) founder: Bytes,
    }

    /// Holds either a vote or a bootstrap record. `replica` is zero for an observer.
    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Record {
        #[prost(bytes = "bytes", tag = "1")]
        pub(super) directory: Bytes,
        #[prost(message, optional, tag = "2")]
        pub(super) vote: Option<BootstrapVote>,
        #[prost(message, optional, tag = "3")]
        pub(super) bootstrap: Option<BootstrapRecord>,
        #[prost(uint64, tag = "4")]
        pub(super) replica: u64,
        /// The journal watermark, or zero.
        #[prost(uint64, tag = "5")]
        pub(super) opened: u64,
        /// The record with the highest number is current. Zero in format version 1.
        #[prost(uint64, tag = "6")]
        pub(super) number: u64,
        /// The active feature level. Zero if written by a release without feature levels.
        #[prost(uint32, tag = "7")]
        pub(super) level: u32,
        /// Since version 11.
        #[prost(bool, optional, tag = "8")]
        pub(super) needed_for_majority: Option<bool>,
    }
}

pub(super) fn uuid(bytes: &[u8]) -> Option<[u8; 16]> {
    bytes.try_into().ok()
}

fn id_bytes(id: &[u8; 16]) -> Bytes {
    Bytes::copy_from_slice(id)
}

impl From<&BootstrapRecord> for wire::BootstrapRecord {
    fn from(bootstrap: &BootstrapRecord) -> Self {
        let voter = |voter: &InitialVoter| wire::InitialVoter {
            node: voter.node.0,
            directory: id_bytes(&voter.directory.0),
            replica: voter.replica.0,
        };
        Self {
            cluster: id_bytes(&bootstrap.cluster.0),
            founder: id_bytes(&bootstrap.founder.0),
            members: bootstrap.members.iter().map(voter).collect(),
            level: bootstrap.level.0,
        }
    }
}

impl wire::BootstrapRecord {
    /// Validates the decoded record. Returns `None` if it is malformed.
    pub(super) fn parse(&self) -> Option<BootstrapRecord> {
        let voter = |voter: &wire::InitialVoter| {
            Some(InitialVoter {
                node: NodeId(voter.node),
                directory: DirectoryId(uuid(&voter.directory)?),
                replica: ReplicaId(voter.replica),
            })
        };
        let bootstrap = BootstrapRecord {
            cluster: ClusterId(uuid(&self.cluster)?),
            founder: DirectoryId(uuid(&self.founder)?),
            members: self.members.iter().map(voter).collect::<Option<_>>()?,
            level: FeatureLevel(self.level),
        };
        bootstrap.is_valid().then_some(bootstrap)
    }
}

/// The contents of a formation file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Written {
    /// The data directory that the file was written for.
    pub directory: DirectoryId,
    /// The record.
    pub record: Record,
    /// The journal watermark: the sequence number of a durable journal file, or zero if there is none yet. A journal
    /// that ends before this file has lost data.
    pub opened: u64,
    /// The record's sequence number. The file with the highest number is current. Zero in format version 1.
    pub number: u64,
    /// The highest feature level that the broker knew to be active. A release that does not support it refuses to open
    /// the data directory.
    pub level: FeatureLevel,
}

impl Written {
    /// Encodes the bytes to write at the start of the file. [`Written::decode`] ignores anything after them.
    pub fn encode(&self) -> Bytes {
        self.encode_with(None)
    }

    /// Like [`Self::encode`], with the field that version 11 added.
    pub(super) fn encode_with(&self, needed_for_majority: Option<bool>) -> Bytes {
        let Self { directory, record, opened, number, level } = self;
        let mut wire = wire::Record {
            directory: id_bytes(&directory.0),
            opened: *opened,
            number: *number,
            level: level.0,
            needed_for_majority,
            ..wire::Record::default()
        };
        match record {
            Record::Pledge(BootstrapVote { founder }) => {
                wire.vote = Some(wire::BootstrapVote { founder: id_bytes(&founder.0) });
            }
            Record::Charter(bootstrap, role) => {
                wire.bootstrap = Some(bootstrap.into());
                wire.replica = match role {
                    Role::Member(replica) => replica.0,
                    Role::Observer => 0,
                };
            }
        }
        let body = wire.encode_to_vec();
        let mut covered = BytesMut::with_capacity(8 + body.len());
        covered.put_u32(if *number > 0 { level.formats().formation } else { UNNUMBERED_VERSION });
        covered.put_u32(u32::try_from(body.len()).expect("record length fits in a u32"));
        covered.put_slice(&body);
        let mut file = BytesMut::with_capacity(HEADER_BYTES + body.len() + PADDING_BYTES);
        file.put_slice(MAGIC);
        file.put_u32(crc32c::crc32c(&covered));
        file.put_slice(&covered);
        file.resize(file.len().next_multiple_of(PADDING_BYTES), 0);
        assert!(file.len() as u64 <= RECORD_BYTES_MAX, "record exceeds RECORD_BYTES_MAX");
        file.freeze()
    }

    /// Decodes a formation file, accepting the formats of feature levels up to `newest`.
    ///
    /// # Errors
    /// Fails if the file holds no valid record or has an unsupported format version.
    pub fn decode(file: &[u8], newest: FeatureLevel) -> Result<Self, NoRecord> {
        Self::decode_with(file, newest).map(|(written, _)| written)
    }

    /// Like [`Self::decode`], and also returns the field that version 11 added.
    pub(super) fn decode_with(file: &[u8], newest: FeatureLevel) -> Result<(Self, Option<bool>), NoRecord> {
        let read_u32 = |at: usize| -> Result<u32, NoRecord> {
            let bytes = file.get(at..at + 4).ok_or(NoRecord::Torn)?;
            Ok(u32::from_be_bytes(bytes.try_into().expect("four bytes")))
        };
        if file.get(..8) != Some(MAGIC) {
            return Err(NoRecord::Torn);
        }
        let (crc, version, length) = (read_u32(8)?, read_u32(12)?, read_u32(16)? as usize);
        let end = HEADER_BYTES.checked_add(length).ok_or(NoRecord::Torn)?;
        let covered = file.get(12..end).ok_or(NoRecord::Torn)?;
        if crc32c::crc32c(covered) != crc {
            return Err(NoRecord::Torn);
        }
        if !(UNNUMBERED_VERSION..=newest.formats().formation).contains(&version) {
            return Err(NoRecord::Version(version));
        }
        Self::parse(&file[HEADER_BYTES..end]).ok_or(NoRecord::Torn)
    }

    fn parse(body: &[u8]) -> Option<(Self, Option<bool>)> {
        let record = wire::Record::decode(body).ok()?;
        let directory = DirectoryId(uuid(&record.directory)?);
        let parsed = match (record.vote, record.bootstrap) {
            (Some(vote), None) => Record::Pledge(BootstrapVote { founder: DirectoryId(uuid(&vote.founder)?) }),
            (None, Some(bootstrap)) => {
                let role = match record.replica {
                    0 => Role::Observer,
                    replica => Role::Member(ReplicaId(replica)),
                };
                Record::Charter(bootstrap.parse()?, role)
            }
            (Some(_), Some(_)) | (None, None) => return None,
        };
        let (opened, number, level) = (record.opened, record.number, FeatureLevel(record.level));
        Some((Self { directory, record: parsed, opened, number, level }, record.needed_for_majority))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_bootstrap_records_are_rejected() {
        let voter = |at: u32| {
            let (node, replica) = (NodeId(at), ReplicaId(at.into()));
            InitialVoter { node, directory: DirectoryId(u128::from(at).to_be_bytes()), replica }
        };
        let of = |members: Vec<InitialVoter>| BootstrapRecord {
            cluster: ClusterId([7; 16]),
            founder: voter(1).directory,
            members,
            level: FeatureLevel::NEWEST,
        };
        let parses =
            |bootstrap: &BootstrapRecord| wire::BootstrapRecord::from(bootstrap).parse().as_ref() == Some(bootstrap);
        let max = VOTERS_MAX as u32;
        assert!(parses(&of(vec![voter(1)])) && parses(&of((1..=max).map(voter).collect())));
        let broken = [
            BootstrapRecord { cluster: ClusterId::ZERO, ..of(vec![voter(1)]) },
            BootstrapRecord { founder: voter(2).directory, ..of(vec![voter(1)]) },
            of((1..=max + 1).map(voter).collect()),
            of(vec![voter(2), voter(1)]),
            of(vec![voter(1), InitialVoter { node: NodeId(2), ..voter(1) }]),
            of(vec![voter(1), InitialVoter { directory: voter(1).directory, ..voter(2) }]),
            of(vec![voter(1), InitialVoter { replica: ReplicaId(1), ..voter(2) }]),
            of(vec![voter(1), InitialVoter { replica: ReplicaId(0), ..voter(2) }]),
        ];
        broken.iter().for_each(|bootstrap| assert!(!parses(bootstrap), "{bootstrap:?}"));
    }
}
