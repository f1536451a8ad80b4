//! The on-disk formats of a checkpoint: the state blob, and the small manifest that points to it from the journal.
//!
//! Both are versioned protobuf messages. The manifest holds the blob's length and CRC.

use std::collections::VecDeque;
use std::fmt;

use bytes::{Bytes, BytesMut};
use prost::Message;

use super::aborted::{SegmentAborts, decode_aborted, encode_aborted};
use super::epochs::Epochs;
use super::extent_map::{ExtentMap, Extents, MapContent, StoredExtents};
use super::parity;
use super::remote::{RemoteLog, WireLog};
use super::segment::{Appended, Companion, Entry, Index, Segment};
use crate::disk::FileRange;
use crate::halt::decode_exact;
use crate::id::{FileId, FileKind, Offset};
use crate::time::Timestamp;

const VERSION: u32 = 1;
/// The newest state blob version. Version 2 added append times, the `sparse` flag and the list of companion files.
/// Version 3 added the compaction progress, version 4 the aborted transactions, version 5 the extent maps, version 6
/// the remote segments, and version 7 the [`parity`].
const STATE_VERSION: u32 = 7;
/// The newest version that is written below feature level 17.
const STATE_VERSION_WITHOUT_PARITY: u32 = 6;
/// The newest version that is written there for a log that was never tiered.
const STATE_VERSION_WITHOUT_REMOTE: u32 = 5;
/// The newest version that is written for a log without extent maps either.
const STATE_VERSION_WITHOUT_MAPS: u32 = 4;
/// The newest version that is written for a log without aborted transactions either.
const STATE_VERSION_WITHOUT_ABORTS: u32 = 3;

/// A reference to a durable state blob, from which a log can be restored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Manifest {
    /// The file of the state blob.
    pub state: FileId,
    /// The blob's length in bytes.
    pub state_len: u64,
    /// The blob's CRC-32C.
    pub state_crc: u32,
    /// The log end offset.
    pub next_offset: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// Segments that end at or below this offset have been removed, even if the state blob lists them. After a restart,
    /// the log start offset catches up when the entries that moved it are applied again.
    pub removed_below: Offset,
}

/// An error from decoding a manifest.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManifestError(pub &'static str);

impl fmt::Display for ManifestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid log manifest: {}", self.0)
    }
}

impl std::error::Error for ManifestError {}

#[derive(Clone, PartialEq, Message)]
struct ManifestRecord {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(uint64, tag = "2")]
    state: u64,
    #[prost(uint64, tag = "3")]
    state_len: u64,
    #[prost(uint32, tag = "4")]
    state_crc: u32,
    #[prost(int64, tag = "5")]
    next_offset: i64,
    #[prost(int64, tag = "6")]
    log_start: i64,
    #[prost(int64, tag = "7")]
    removed_below: i64,
}

impl Manifest {
    /// Encodes the manifest for a checkpoint record.
    pub fn encode(&self) -> Bytes {
        let record = ManifestRecord {
            version: VERSION,
            state: self.state.raw(),
            state_len: self.state_len,
            state_crc: self.state_crc,
            next_offset: self.next_offset.0,
            log_start: self.log_start.0,
            removed_below: self.removed_below.0,
        };
        record.encode_to_vec().into()
    }

    /// The inverse of [`Manifest::encode`].
    ///
    /// # Errors
    /// If the bytes are malformed or have an unsupported version.
    pub fn decode(bytes: Bytes) -> Result<Self, ManifestError> {
        let record: ManifestRecord = decode_exact(bytes).map_err(|_| ManifestError("cannot be decoded"))?;
        if record.version != VERSION {
            return Err(ManifestError("unsupported version"));
        }
        if record.log_start < 0 || record.log_start > record.next_offset {
            return Err(ManifestError("the log start offset is out of range"));
        }
        if !(0..=record.next_offset).contains(&record.removed_below) {
            return Err(ManifestError("the offset of the removed segments is out of range"));
        }
        Ok(Self {
            state: file(record.state, FileKind::State).ok_or(ManifestError("invalid file id for the state blob"))?,
            state_len: record.state_len,
            state_crc: record.state_crc,
            next_offset: Offset(record.next_offset),
            log_start: Offset(record.log_start),
            removed_below: Offset(record.removed_below),
        })
    }
}

fn file(raw: u64, kind: FileKind) -> Option<FileId> {
    FileId::from_raw(raw).filter(|file| file.kind() == kind)
}

#[derive(Clone, PartialEq, Message)]
struct StateRecord {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(int64, tag = "2")]
    log_start: i64,
    #[prost(int64, tag = "3")]
    next_offset: i64,
    #[prost(message, repeated, tag = "4")]
    epochs: Vec<EpochRecord>,
    #[prost(message, repeated, tag = "5")]
    segments: Vec<SegmentRecord>,
    /// The sparse index of the last segment, if that is not sealed.
    #[prost(message, repeated, tag = "6")]
    active_index: Vec<EntryRecord>,
    #[prost(bytes = "bytes", tag = "7")]
    extra: Bytes,
    #[prost(int64, tag = "8")]
    compacted_to: i64,
    #[prost(int64, tag = "9")]
    tombstones_to: i64,
    /// The aborted transactions of the last segment, if that is not sealed. They are encoded as in an index file.
    #[prost(bytes = "bytes", tag = "10")]
    active_aborted: Bytes,
    #[prost(message, optional, tag = "11")]
    remote: Option<WireLog>,
    /// It must end the blob, so it has the highest tag that takes one byte.
    #[prost(bytes = "vec", tag = "15")]
    parity: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct EpochRecord {
    #[prost(int32, tag = "1")]
    epoch: i32,
    #[prost(int64, tag = "2")]
    start: i64,
}

#[derive(Clone, PartialEq, Message)]
struct SegmentRecord {
    #[prost(int64, tag = "1")]
    base: i64,
    #[prost(int64, tag = "2")]
    next: i64,
    #[prost(uint64, tag = "3")]
    file: u64,
    #[prost(uint64, tag = "4")]
    allocated: u64,
    #[prost(uint64, tag = "5")]
    len: u64,
    #[prost(uint32, tag = "6")]
    crc: u32,
    #[prost(sint64, tag = "7")]
    max_timestamp: i64,
    /// Version 1 only. Absent for the active segment.
    #[prost(message, optional, tag = "8")]
    index: Option<CompanionRecord>,
    /// Since version 2. Empty for the active segment.
    #[prost(message, repeated, tag = "9")]
    companions: Vec<CompanionRecord>,
    #[prost(bool, tag = "10")]
    sparse: bool,
    #[prost(message, optional, tag = "11")]
    appended: Option<AppendedRecord>,
    /// Since version 4. Absent if the segment has no abort marker.
    #[prost(message, optional, tag = "12")]
    aborts: Option<AbortsRecord>,
    /// Since version 5. The extent map of the active segment, encoded as in an index file.
    #[prost(bytes = "bytes", optional, tag = "13")]
    extents: Option<Bytes>,
    /// Since version 5. The summary of a sealed segment's extent map.
    #[prost(message, optional, tag = "14")]
    stored_map: Option<StoredMapRecord>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct StoredMapRecord {
    /// The length and the CRC of the map, which follows the index in the index file.
    #[prost(uint64, tag = "1")]
    len: u64,
    #[prost(uint32, tag = "2")]
    crc: u32,
    #[prost(uint64, tag = "3")]
    batch_bytes: u64,
    #[prost(uint64, tag = "4")]
    first_file: u64,
    #[prost(uint64, tag = "5")]
    last_file: u64,
}

impl StoredMapRecord {
    fn of(map: &ExtentMap) -> Option<Self> {
        let StoredExtents { range, crc } = map.stored()?;
        let (first_file, last_file) = (map.files.start().raw(), map.files.end().raw());
        Some(Self { len: range.len, crc, batch_bytes: map.bytes, first_file, last_file })
    }

    fn parse(self, index: &Companion) -> Option<ExtentMap> {
        let bulk_file = |raw| FileId::from_raw(raw).filter(|file| file.is_bulk());
        let files = bulk_file(self.first_file)?..=bulk_file(self.last_file)?;
        let stored = StoredExtents { range: FileRange::new(index.file, index.len, self.len), crc: self.crc };
        let is_valid = !files.is_empty() && index.len.checked_add(self.len).is_some();
        is_valid.then_some(ExtentMap { bytes: self.batch_bytes, files, content: MapContent::Stored(stored) })
    }
}

#[derive(Clone, Copy, PartialEq, Message)]
struct AbortsRecord {
    #[prost(uint64, tag = "1")]
    count: u64,
    #[prost(int64, tag = "2")]
    earliest: i64,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct AppendedRecord {
    #[prost(sint64, tag = "1")]
    first: i64,
    #[prost(sint64, tag = "2")]
    last: i64,
}

#[derive(Clone, PartialEq, Message)]
struct CompanionRecord {
    #[prost(uint64, tag = "1")]
    file: u64,
    #[prost(uint64, tag = "2")]
    len: u64,
    #[prost(uint32, tag = "3")]
    crc: u32,
}

#[derive(Clone, PartialEq, Message)]
struct EntryRecord {
    #[prost(int64, tag = "1")]
    offset: i64,
    #[prost(uint64, tag = "2")]
    position: u64,
    #[prost(sint64, tag = "3")]
    max_timestamp: i64,
}

/// The progress of compaction, or a target for it.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Compacted {
    /// Below this offset, each key has at most one record.
    pub to: Offset,
    /// Below this offset, tombstones are removed, except possibly the last record below `to`.
    pub tombstones_to: Offset,
}

/// The content of a state blob. Every segment in it has a durable file.
#[derive(Debug)]
pub(super) struct State {
    /// The format version.
    pub(super) version: u32,
    pub(super) log_start: Offset,
    pub(super) next_offset: Offset,
    pub(super) epochs: Epochs,
    pub(super) compacted: Compacted,
    pub(super) segments: VecDeque<Segment>,
    pub(super) remote: RemoteLog,
    pub(super) extra: Bytes,
}

impl State {
    pub(super) fn encode(&self) -> Bytes {
        let epochs = self.epochs.entries().iter();
        let active_index = match self.segments.back().map(|segment| &segment.index) {
            Some(Index::Memory(entries)) => entries.as_slice(),
            Some(Index::File(_)) | None => &[],
        };
        let compacted = self.compacted;
        assert!(
            self.version >= 3 || compacted == Compacted::default(),
            "compaction progress requires state blob version 3"
        );
        // A list, a map or an abort marker proves that the cluster supports its version, even if this broker's metadata
        // is behind.
        let remote = WireLog::of(&self.remote);
        let version = if self.version == STATE_VERSION {
            STATE_VERSION
        } else if remote.is_some() {
            STATE_VERSION_WITHOUT_PARITY
        } else if self.segments.iter().any(|segment| segment.map.is_some()) {
            STATE_VERSION_WITHOUT_REMOTE
        } else if self.segments.iter().any(|segment| segment.aborts.count > 0) {
            STATE_VERSION_WITHOUT_MAPS
        } else {
            self.version.min(STATE_VERSION_WITHOUT_ABORTS)
        };
        let mut active_aborted = BytesMut::new();
        if let Some(active) = self.segments.back().filter(|last| !last.sealed) {
            encode_aborted(&active.aborts.entries, &mut active_aborted);
        }
        let mut record = StateRecord {
            parity: Vec::new(),
            remote,
            active_aborted: active_aborted.freeze(),
            compacted_to: compacted.to.0,
            tombstones_to: compacted.tombstones_to.0,
            version,
            log_start: self.log_start.0,
            next_offset: self.next_offset.0,
            epochs: epochs.map(|(epoch, start)| EpochRecord { epoch: *epoch, start: start.0 }).collect(),
            segments: self.segments.iter().map(|segment| segment_record(segment, version)).collect(),
            active_index: active_index
                .iter()
                .map(|entry| EntryRecord {
                    offset: entry.offset.0,
                    position: entry.position,
                    max_timestamp: entry.max_timestamp.0,
                })
                .collect(),
            extra: self.extra.clone(),
        };
        if version <= STATE_VERSION_WITHOUT_PARITY {
            return record.encode_to_vec().into();
        }
        record.parity = vec![0; parity::len_for(record.encoded_len())];
        let mut blob = record.encode_to_vec();
        parity::fill(&mut blob);
        blob.into()
    }

    /// Returns the manifest for `blob`, which is this state's encoding, in `file`.
    pub(super) fn manifest(&self, file: FileId, blob: &[u8]) -> Manifest {
        // Tiering, and a follower with a full disk, drop segments above the log start offset. A restart rejects such a
        // list as incomplete unless `removed_below` explains it.
        let first_base = self.segments.front().map_or(self.next_offset, |first| first.base);
        Manifest {
            state: file,
            state_len: blob.len() as u64,
            state_crc: crc32c::crc32c(blob),
            next_offset: self.next_offset,
            log_start: self.log_start,
            removed_below: if first_base > self.log_start { first_base } else { Offset(0) },
        }
    }

    /// Decodes a state blob and validates it against its manifest.
    pub(super) fn decode(bytes: Bytes, manifest: &Manifest) -> Result<Self, &'static str> {
        if bytes.len() as u64 != manifest.state_len || crc32c::crc32c(&bytes) != manifest.state_crc {
            return Err("the state blob's length or checksum does not match the manifest");
        }
        let len = bytes.len();
        let record = StateRecord::decode(bytes).map_err(|_| "the state blob cannot be decoded")?;
        // Protobuf skips unknown fields silently, so detect them by length.
        if !(1..=STATE_VERSION).contains(&record.version) || record.encoded_len() < len {
            return Err("the state blob has an unknown version");
        }
        // The log takes its offsets from the manifest and its segments from the blob, so both must describe one state.
        if (record.log_start, record.next_offset) != (manifest.log_start.0, manifest.next_offset.0) {
            return Err("the state blob's offsets do not match the manifest");
        }
        let epochs = record.epochs.iter().map(|entry| (entry.epoch, Offset(entry.start))).collect();
        let mut segments = VecDeque::with_capacity(record.segments.len());
        for segment in &record.segments {
            segments.push_back(segment_of(segment, record.version).ok_or("the state blob lists an invalid segment")?);
        }
        if let Some(Segment { index: Index::Memory(entries), .. }) = segments.back_mut() {
            entries.extend(record.active_index.iter().map(|entry| Entry {
                offset: Offset(entry.offset),
                position: entry.position,
                max_timestamp: Timestamp(entry.max_timestamp),
            }));
        }
        restore_active_aborts(segments.back_mut(), &record.active_aborted)
            .ok_or("the state blob has malformed aborted transactions")?;
        let remote = record.remote.as_ref().map_or(Some(RemoteLog::default()), WireLog::parse);
        let is_valid = |remote: &RemoteLog| {
            remote.is_valid(manifest.log_start, manifest.next_offset)
                && (record.version == STATE_VERSION
                    || record.remote.is_some() == (record.version > STATE_VERSION_WITHOUT_REMOTE))
        };
        let mut state = Self {
            remote: remote.filter(is_valid).ok_or("the state blob has an invalid list of remote segments")?,
            version: record.version,
            log_start: manifest.log_start,
            next_offset: manifest.next_offset,
            epochs: Epochs::restored(epochs).ok_or("the leader epochs are not in ascending order")?,
            compacted: Compacted { to: Offset(record.compacted_to), tombstones_to: Offset(record.tombstones_to) },
            segments,
            extra: record.extra,
        };
        // The next checkpoint may use this version again, and could not encode these fields.
        let has_sparse = state.segments.iter().any(|segment| segment.sparse);
        if (state.version < 2 && has_sparse) || (state.version < 3 && state.compacted != Compacted::default()) {
            return Err("the state blob has a field that its version does not support");
        }
        // Reads rely on every offset of the log being in a segment.
        if !state.is_contiguous(manifest.removed_below) {
            return Err("the segments are not contiguous");
        }
        // The files of removed segments may be gone, and the check at startup would report them as damaged.
        state.segments.retain(|segment| segment.next > manifest.removed_below);
        Ok(state)
    }

    fn is_contiguous(&self, removed_below: Offset) -> bool {
        let last = self.segments.len().saturating_sub(1);
        let ends = self.segments.iter().map(|segment| segment.next);
        let bases = self.segments.iter().map(|segment| segment.base).skip(1).chain([self.next_offset]);
        let only_last_active = self.segments.iter().take(last).all(|segment| segment.sealed);
        let first = self.segments.front().map_or(self.next_offset, |segment| segment.base);
        ends.zip(bases).all(|(end, base)| end == base) && only_last_active && first <= self.log_start.max(removed_below)
    }
}

/// Gives the active segment its aborted transactions. Returns `None` if they do not match its summary.
fn restore_active_aborts(last: Option<&mut Segment>, bytes: &[u8]) -> Option<()> {
    let Some(active) = last.filter(|last| !last.sealed) else { return bytes.is_empty().then_some(()) };
    let aborts = SegmentAborts::from(decode_aborted(bytes)?);
    (aborts.summary() == active.aborts).then(|| active.aborts = aborts)
}

fn segment_record(segment: &Segment, version: u32) -> SegmentRecord {
    let file = segment.file.expect("a durable segment has a file");
    let companion = |it: &Companion| CompanionRecord { file: it.file.raw(), len: it.len, crc: it.crc };
    let mut companions: Vec<CompanionRecord> = segment.companions().map(companion).collect();
    let record = SegmentRecord {
        base: segment.base.0,
        next: segment.next.0,
        file: file.raw(),
        allocated: segment.allocated,
        len: segment.len,
        crc: segment.crc,
        max_timestamp: segment.max_timestamp.0,
        ..SegmentRecord::default()
    };
    if version == 1 {
        assert!(
            !segment.sparse && companions.len() <= 1,
            "compacted segments and multiple companion files require state blob version 2"
        );
        return SegmentRecord { index: companions.pop(), ..record };
    }
    let appended = segment.appended.map(|it| AppendedRecord { first: it.first.0, last: it.last.0 });
    let SegmentAborts { count, earliest, .. } = segment.aborts;
    let aborts = earliest.map(|earliest| AbortsRecord { count: count as u64, earliest: earliest.0 });
    let extents = segment.bulk_extents().map(Extents::encode);
    let stored_map = segment.map.as_ref().and_then(StoredMapRecord::of);
    SegmentRecord { companions, sparse: segment.sparse, appended, aborts, extents, stored_map, ..record }
}

fn segment_of(record: &SegmentRecord, version: u32) -> Option<Segment> {
    let companions = if version == 1 { record.index.as_slice() } else { &record.companions };
    let index = match companions {
        [] => Index::Memory(Vec::new()),
        [index] => Index::File(Companion {
            file: file(index.file, FileKind::SegmentIndex)?,
            len: index.len,
            crc: index.crc,
            synced: true,
        }),
        _ => return None,
    };
    let map = match (&record.extents, record.stored_map, &index) {
        (None, None, _) => None,
        _ if version <= STATE_VERSION_WITHOUT_MAPS => return None,
        (Some(bytes), None, Index::Memory(_)) => Some(ExtentMap::of(Extents::decode(bytes)?, record.len)?),
        (None, Some(stored), Index::File(index)) => Some(stored.parse(index)?),
        _ => return None,
    };
    let file_len = record.len.checked_sub(map.as_ref().map_or(0, |map| map.bytes))?;
    if record.base < 0 || record.base >= record.next || record.len == 0 || file_len > record.allocated {
        return None;
    }
    let aborts = match record.aborts {
        None => SegmentAborts::default(),
        Some(AbortsRecord { count, .. }) if count == 0 || count > record.len => return None,
        Some(_) if version <= STATE_VERSION_WITHOUT_ABORTS => return None,
        Some(AbortsRecord { count, earliest }) => {
            SegmentAborts { count: usize::try_from(count).ok()?, earliest: Some(Offset(earliest)), entries: Vec::new() }
        }
    };
    Some(Segment {
        aborts,
        map,
        base: Offset(record.base),
        next: Offset(record.next),
        sparse: record.sparse,
        appended: record.appended.map(|it| Appended { first: Timestamp(it.first), last: Timestamp(it.last) }),
        file: Some(file(record.file, FileKind::Segment)?),
        allocated: record.allocated,
        len: record.len,
        written: record.len,
        synced: record.len,
        crc: record.crc,
        max_timestamp: Timestamp(record.max_timestamp),
        sealed: !companions.is_empty(),
        index,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::FileKind;

    #[test]
    fn state_blob_with_extent_maps_keeps_its_format() {
        let bytes = Bytes::from_static(&[
            8, 5, 24, 6, 42, 62, 16, 4, 24, 129, 128, 128, 128, 128, 128, 128, 128, 2, 32, 10, 40, 210, 1, 74, 14, 8,
            130, 128, 128, 128, 128, 128, 128, 128, 3, 16, 32, 24, 7, 114, 27, 8, 40, 16, 9, 24, 200, 1, 32, 131, 128,
            128, 128, 128, 128, 128, 128, 6, 40, 133, 128, 128, 128, 128, 128, 128, 128, 6, 42, 47, 8, 4, 16, 6, 24,
            132, 128, 128, 128, 128, 128, 128, 128, 2, 32, 30, 40, 100, 106, 27, 10, 1, 30, 18, 1, 70, 26, 9, 133, 128,
            128, 128, 128, 128, 128, 128, 6, 34, 2, 216, 4, 42, 1, 5, 50, 1, 1,
        ]);
        let manifest = Manifest {
            state: FileId::new(FileKind::State, 1, 1),
            state_len: bytes.len() as u64,
            state_crc: crc32c::crc32c(&bytes),
            next_offset: Offset(6),
            log_start: Offset(0),
            removed_below: Offset(0),
        };
        let state = State::decode(bytes.clone(), &manifest).unwrap();
        let (sealed, active) = (&state.segments[0], &state.segments[1]);
        let range = |name, at, len| FileRange::new(FileId::parse(name).unwrap(), at, len);
        let stored = StoredExtents { range: range("index-00000000000002", 32, 40), crc: 9 };
        assert_eq!(sealed.map.as_ref().unwrap().stored(), Some(stored));
        assert!(active.bulk_extents().unwrap().sources().eq([range("bulk-00000000000005", 600, 70)]));
        assert_eq!((sealed.file_len(), active.file_len()), (10, 30));
        assert_eq!(state.encode(), bytes);
    }

    #[test]
    fn state_blob_with_fields_of_a_later_version_is_rejected() {
        let decodes = |version, sparse, compacted_to| {
            let file = FileId::new(FileKind::Segment, 1, 1).raw();
            let segment = SegmentRecord { next: 1, file, allocated: 9, len: 9, sparse, ..SegmentRecord::default() };
            let segments = vec![segment];
            let record = StateRecord { version, next_offset: 1, segments, compacted_to, ..StateRecord::default() };
            let bytes = Bytes::from(record.encode_to_vec());
            let manifest = Manifest {
                state: FileId::new(FileKind::State, 1, 1),
                state_len: bytes.len() as u64,
                state_crc: crc32c::crc32c(&bytes),
                next_offset: Offset(1),
                log_start: Offset(0),
                removed_below: Offset(0),
            };
            State::decode(bytes, &manifest).map(|state| state.encode()).is_ok()
        };
        assert!(decodes(2, true, 0) && !decodes(1, true, 0));
        assert!(decodes(3, false, 1) && !decodes(2, false, 1));
    }

    #[test]
    fn state_blob_with_unknown_version_is_rejected() {
        let decoded = |version| {
            let bytes = Bytes::from(StateRecord { version, ..StateRecord::default() }.encode_to_vec());
            let manifest = Manifest {
                state: FileId::new(FileKind::Segment, 1, 1),
                state_len: bytes.len() as u64,
                state_crc: crc32c::crc32c(&bytes),
                next_offset: Offset(0),
                log_start: Offset(0),
                removed_below: Offset(0),
            };
            State::decode(bytes, &manifest).err()
        };
        let unknown = Some("the state blob has an unknown version");
        assert_eq!([decoded(0), decoded(STATE_VERSION + 1)], [unknown, unknown]);
        assert_ne!(decoded(STATE_VERSION), unknown);
    }
}
