//! The objects of backups. This is a released format.
//!
//! ```text
//! backups/manifests/ID        A complete backup. It is written last.
//! backups/chunks/ID/NUMBER    Bytes of files, which the run with this id has copied.
//! backups/runs/ID/0           Marks an unfinished run, and lists the files that it may take from earlier ones.
//! backups/runs/ID/NUMBER      Lists more files that the run has copied, for the next one if it is interrupted.
//! backups/damaged/ID/NUMBER   Notes that the chunk with this id and number is damaged.
//! ```
//!
//! No object is overwritten with other bytes, and no name is used twice, so a late deletion cannot hit a newer upload.
//! Objects refer to each other by numbers, never by names.
//!
//! All but the chunks have one layout: a magic number, a version, a [`Summary`] padded to [`HEAD_BYTES`], and a
//! [`Manifest`]. Each of these two protobuf messages follows its length and its CRC-32C.

use std::fmt;
use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use prost::Message;

use super::Error;
use super::host::Op;
use crate::backup_protocol::{Pin, RANDOM_BITS, run_name};
use crate::id::{ClusterId, FileKind, Offset, RaftGroupId};
use crate::kafka::batch::crc::combine;
use crate::log::LocalFile;
use crate::object_store::StoreCommand;
use crate::time::Timestamp;

pub(super) const MANIFESTS: &str = "backups/manifests/";
pub(super) const CHUNKS: &str = "backups/chunks/";
pub(super) const RUNS: &str = "backups/runs/";
pub(super) const DAMAGED: &str = "backups/damaged/";

const MAGIC: &[u8; 8] = b"tideback";
const VERSION: u32 = 1;
/// The version of a manifest that omits partitions or files. A reader of version 1 would take it for damaged.
const VERSION_WITH_OMISSIONS: u32 = 2;
/// The length of the part that a listing reads.
pub(super) const HEAD_BYTES: usize = 128;
/// The stores read no larger objects.
const OBJECT_BYTES_MAX: usize = 256 * 1024 * 1024;
/// If the clocks of two commands differ by more, one of them is wrong.
pub(super) const CLOCK_SKEW_MAX_MS: i64 = 60_000;

/// Identifies a run of `backup create`, and the backup that it completes: its start in seconds, and a random number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct BackupId(pub(super) u64);

impl BackupId {
    /// Returns the id of a run that starts now.
    pub fn new(now: Timestamp, random: u64) -> Self {
        Self((now.0.max(0).unsigned_abs() / 1_000) << RANDOM_BITS | random >> (u64::BITS - RANDOM_BITS))
    }

    /// The inverse of [`BackupId::to_string`].
    pub fn parse(text: &str) -> Option<Self> {
        let (seconds, random) = text.split_once('-')?;
        let id = Self(seconds.parse::<u64>().ok()? << RANDOM_BITS | u64::from_str_radix(random, 16).ok()?);
        (id.to_string() == text).then_some(id)
    }

    /// Returns when the run started.
    pub fn started(self) -> Timestamp {
        Timestamp((self.0 >> RANDOM_BITS) as i64 * 1_000)
    }

    pub(super) fn manifest(self) -> String {
        format!("{MANIFESTS}{self}")
    }
}

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&run_name(self.0))
    }
}

/// A chunk or a marker of a run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Numbered(pub(super) BackupId, pub(super) u32);

impl Numbered {
    /// Parses what follows [`CHUNKS`], [`RUNS`] or [`DAMAGED`].
    pub(super) fn parse(name: &str) -> Option<Self> {
        let (id, number) = name.split_once('/')?;
        let parsed = Self(BackupId::parse(id)?, number.parse().ok()?);
        (parsed.under("") == name).then_some(parsed)
    }

    pub(super) fn under(self, prefix: &str) -> String {
        format!("{prefix}{}/{}", self.0, self.1)
    }
}

/// What a listing shows of a backup.
#[derive(Clone, PartialEq, Message)]
pub struct Summary {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) cluster: Bytes,
    /// The time of the cut in milliseconds, on the clock of the command.
    #[prost(int64, tag = "2")]
    pub time_ms: i64,
    /// The feature level, on which the formats of the files depend.
    #[prost(uint32, tag = "3")]
    pub level: u32,
    /// The number of topics, with the internal ones and without the excluded ones.
    #[prost(uint64, tag = "4")]
    pub topics: u64,
    /// The number of partitions that the backup holds.
    #[prost(uint64, tag = "5")]
    pub partitions: u64,
    /// The size of all files.
    #[prost(uint64, tag = "6")]
    pub bytes: u64,
    /// The bytes that this run has added to the store.
    #[prost(uint64, tag = "7")]
    pub new_bytes: u64,
    /// The number of partitions that could not be copied, or only in part.
    #[prost(uint64, tag = "8")]
    pub missing_partitions: u64,
    /// The number of partitions of the topics that the operator has excluded.
    #[prost(uint64, tag = "9")]
    pub excluded_partitions: u64,
    /// The runs of this cluster up to this id had ended when the backup was completed.
    #[prost(uint64, tag = "10")]
    pub(super) ended_run: u64,
    /// Takes the place of `time_ms` in the order of backups, if an earlier backup has a later date.
    #[prost(int64, optional, tag = "11")]
    pub(super) ordered_at_ms: Option<i64>,
}

impl Summary {
    /// Returns the key by which the backups in a store are ordered.
    pub(super) fn order(&self) -> i64 {
        self.ordered_at_ms.unwrap_or(self.time_ms)
    }

    /// Orders this backup after one with the key `previous`, even if the clock of either was wrong.
    pub(super) fn follow(&mut self, previous: i64) {
        let is_reversed = previous.saturating_sub(self.time_ms) > CLOCK_SKEW_MAX_MS;
        self.ordered_at_ms = is_reversed.then_some(previous.saturating_add(1));
    }

    /// Returns the id of the cluster.
    pub fn cluster(&self) -> ClusterId {
        ClusterId(self.cluster[..].try_into().unwrap_or_default())
    }

    /// Decodes the start of the object `name`.
    pub(super) fn decode_head(name: &str, mut bytes: Bytes) -> Result<Self, Error> {
        if bytes.len() < HEAD_BYTES || !bytes.starts_with(MAGIC) {
            return Err(damaged(name));
        }
        bytes.advance(MAGIC.len());
        let version = bytes.get_u32();
        match unseal(bytes, version) {
            Some(message) if matches!(version, VERSION | VERSION_WITH_OMISSIONS) => {
                Self::decode(message).map_err(|_| damaged(name))
            }
            Some(_) => Err(newer(name)),
            None => Err(damaged(name)),
        }
    }
}

fn damaged(name: &str) -> Error {
    Error::Damaged(format!("the object {name} is damaged"))
}

pub(super) fn newer(name: &str) -> Error {
    Error::Refused(format!("{name} was written by a newer version of tidelog: use that version"))
}

/// The CRC covers the version too, so that damage is not taken for a newer format.
fn seal(message: &[u8], version: u32, out: &mut Vec<u8>) {
    out.put_u32(message.len() as u32);
    out.put_u32(crc32c::crc32c_append(version, message));
    out.put_slice(message);
}

fn unseal(mut bytes: Bytes, version: u32) -> Option<Bytes> {
    let len = bytes.try_get_u32().ok()? as usize;
    let crc = bytes.try_get_u32().ok()?;
    (crc32c::crc32c_append(version, bytes.get(..len)?) == crc).then(|| bytes.slice(..len))
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Manifest {
    /// Each Raft group at the cut. Empty in a marker.
    #[prost(message, repeated, tag = "1")]
    pub(super) pins: Vec<Pin>,
    #[prost(message, repeated, tag = "2")]
    pub(super) files: Vec<File>,
    /// The partitions of the controller's image that have neither a pin nor files.
    #[prost(message, repeated, tag = "3")]
    pub(super) omitted: Vec<Omitted>,
    /// The number of backups that this one builds on, which decides whose turn it is among the chunks to be reread.
    #[prost(uint64, tag = "4")]
    pub(super) sequence: u64,
    /// The files of other partitions that could not be copied. They have no extents.
    #[prost(message, repeated, tag = "6")]
    pub(super) lost: Vec<File>,
    /// The location of the store, from feature level 17. The cluster records it only after the cut.
    #[prost(string, tag = "7")]
    pub(super) store: String,
}

/// A partition that a backup lacks.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Omitted {
    #[prost(uint64, tag = "1")]
    pub(super) group: u64,
    /// Whether the operator has excluded its topic. Otherwise, it could not be copied.
    #[prost(bool, tag = "2")]
    pub(super) is_excluded: bool,
}

impl Manifest {
    /// Returns a marker that lists these files.
    pub(super) fn marker(files: Vec<File>) -> Self {
        Self { files, ..Self::default() }
    }

    /// Returns the request that stores the manifest as `name`.
    pub(super) fn put(&self, name: String, summary: &Summary) -> Result<Op, Error> {
        let version = if self.omitted.is_empty() && self.lost.is_empty() { VERSION } else { VERSION_WITH_OMISSIONS };
        let mut bytes = [&MAGIC[..], &version.to_be_bytes()].concat();
        seal(&summary.encode_to_vec(), version, &mut bytes);
        bytes.resize(HEAD_BYTES, 0);
        seal(&self.encode_to_vec(), version, &mut bytes);
        if bytes.len() > OBJECT_BYTES_MAX {
            return Err(Error::Refused("the cluster is too large: its list of files exceeds 256 MiB".to_owned()));
        }
        Ok(Op::Store(StoreCommand::Put { name, bytes: bytes.into() }))
    }

    pub(super) fn decode_object(name: &str, bytes: Bytes) -> Result<(Summary, Self), Error> {
        let summary = Summary::decode_head(name, bytes.clone())?;
        let version = bytes.slice(MAGIC.len()..).get_u32();
        let manifest = unseal(bytes.slice(HEAD_BYTES..), version).and_then(|message| Self::decode(message).ok());
        let is_valid = |it: &Self| it.files.iter().flat_map(|file| &file.extents).all(|extent| extent.len > 0);
        Ok((summary, manifest.filter(is_valid).ok_or_else(|| damaged(name))?))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, prost::Enumeration)]
pub(super) enum Kind {
    State = 0,
    Segment = 1,
    Index = 2,
    /// The batches of a segment that is only in the object store.
    RemoteSegment = 3,
    /// The summary of such a segment.
    RemoteSummary = 4,
}

/// Identifies a file within a backup by its Raft group, its kind and its end offset.
pub(super) type FileKey = (u64, Kind, i64);

/// A file of a Raft group. In a marker, it may be only the start of one.
#[derive(Clone, PartialEq, Message)]
pub(super) struct File {
    #[prost(uint64, tag = "1")]
    pub(super) group: u64,
    #[prost(enumeration = "Kind", tag = "2")]
    pub(super) kind: i32,
    #[prost(int64, tag = "3")]
    pub(super) base: i64,
    #[prost(int64, tag = "4")]
    pub(super) end: i64,
    /// For both files of a remote segment: the hash of its summary.
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) summary_hash: Bytes,
    #[prost(message, repeated, tag = "6")]
    pub(super) extents: Vec<Extent>,
}

impl File {
    pub(super) fn new(group: RaftGroupId, kind: Kind, offsets: Range<Offset>) -> Self {
        Self { group: group.0, kind: kind.into(), base: offsets.start.0, end: offsets.end.0, ..Self::default() }
    }

    pub(super) fn local(group: RaftGroupId, file: &LocalFile) -> Self {
        let kind = if file.id.kind() == FileKind::Segment { Kind::Segment } else { Kind::Index };
        Self::new(group, kind, file.offsets.clone())
    }

    pub(super) fn key(&self) -> FileKey {
        (self.group, self.kind(), self.end)
    }

    pub(super) fn len(&self) -> u64 {
        self.extents.iter().map(|extent| u64::from(extent.len)).sum()
    }

    pub(super) fn crc(&self) -> u32 {
        self.extents.iter().fold(0, |crc, extent| combine(crc, extent.crc, extent.len as usize))
    }
}

/// Consecutive bytes of a file in one chunk.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Extent {
    #[prost(uint64, tag = "1")]
    pub(super) run: u64,
    #[prost(uint32, tag = "2")]
    pub(super) number: u32,
    #[prost(uint32, tag = "3")]
    pub(super) at: u32,
    #[prost(uint32, tag = "4")]
    pub(super) len: u32,
    #[prost(fixed32, tag = "5")]
    pub(super) crc: u32,
}

impl Extent {
    pub(super) fn chunk(&self) -> Numbered {
        Numbered(BackupId(self.run), self.number)
    }

    pub(super) fn end(&self) -> u64 {
        u64::from(self.at) + u64::from(self.len)
    }

    pub(super) fn get(&self) -> Op {
        Op::Store(StoreCommand::Get { name: self.chunk().under(CHUNKS), range: Some(self.at.into()..self.end()) })
    }

    pub(super) fn matches(&self, bytes: &[u8]) -> bool {
        bytes.len() == self.len as usize && crc32c::crc32c(bytes) == self.crc
    }
}
