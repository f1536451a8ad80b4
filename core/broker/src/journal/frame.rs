//! Encoding and decoding of frames. A frame is one journal record, and is either valid as a whole or ignored.
//!
//! Frames are little-endian and 8-byte aligned: magic u32, CRC-32C u32, payload length u32, kind u8, flags u8, zero
//! u16, file sequence u64, boot u64, block number u64, group u64, append number u64, then the payload and zero padding.
//!
//! The CRC covers the rest of the header and the payload. It is seeded with the cluster and data directory ids, so a
//! frame from another data directory never validates. Stale frames in a recycled file are recognized by their
//! [`Stamp`].
//!
//! The payload of an outline frame repeats each frame of the previous block: kind u8, flags u8, group u64, append number
//! u64, payload length u32, and the payload with only the entries of its [`outline`].

use std::ops::Range;

use bytes::{BufMut, Bytes};

use super::base::{Base, BaseGroup, get_hard, get_mark, put_hard, put_mark};
use super::cursor::{Cursor, length};
use super::entries::{get_entries, put_entries};
use super::gather::{Gather, round_up};
use super::{DataCrcs, Entry, HardState, Identity, Mark, outline};
use crate::id::{Index, RaftGroupId, Term};
use crate::kafka::batch::crc::combine;

pub(super) const FRAME_MAGIC: u32 = u32::from_le_bytes(*b"tlFR");
/// Size of the frame header.
pub(super) const FRAME_HEADER_BYTES: u64 = 56;
/// Frames start at multiples of this offset.
pub(super) const FRAME_ALIGN: u64 = 8;

/// The CRC seed of one data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Salt(pub(super) u32);

impl Salt {
    pub(super) fn of(identity: &Identity) -> Self {
        Self(crc32c::crc32c_append(crc32c::crc32c(&identity.cluster.0), &identity.directory.0))
    }
}

/// Identifies the write that produced a frame or block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Stamp {
    /// The file's sequence number. A recycled file gets a new one.
    pub(super) sequence: u64,
    /// The boot counter of the incarnation that wrote it.
    pub(super) boot: u64,
    /// The block number, which increases across files.
    pub(super) block: u64,
}

/// The contents of a frame.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Body {
    /// The Raft groups that have frames in the block. Stored at both ends of the block.
    Directory(Vec<RaftGroupId>),
    /// The journal-wide part of a base record.
    Base(Base),
    /// One group's part of a base record.
    Group(BaseGroup),
    /// New entries, optionally with a truncation before them and a new hard state.
    Append { truncate_from: Option<Index>, hard: Option<HardState>, entries: Vec<Entry> },
    /// A new hard state.
    Hard(HardState),
    /// A checkpoint record.
    Mark(Mark),
    /// The checkpoint record of an installed snapshot. Discards all entries of the group.
    Install(Mark),
    /// The checkpoint record of a forced recovery. Like `Install`, but it also ends the group's suspension.
    Resume(Mark),
    /// Relocated entries, with their original append number. Never truncates the log.
    Rewrite(Vec<Entry>),
    /// Removes the group.
    Forget,
    /// Ends the suspension of unknown groups, and suspends the listed ones instead.
    LiftSuspension(Vec<RaftGroupId>),
    /// The frames of the previous block, with only the entries of their outlines.
    Outline(Vec<Frame>),
}

/// A decoded frame.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Frame {
    pub(super) stamp: Stamp,
    pub(super) group: RaftGroupId,
    /// The append number. It increases by one with each new frame of a group; relocated entries keep their original
    /// one.
    pub(super) append: u64,
    pub(super) body: Body,
}

const HAS_TRUNCATION: u8 = 1;
const HAS_HARD: u8 = 2;
const RESUMES: u8 = 1;
const OUTLINE_KIND: u8 = 11;

/// An encoded frame that lacks only its stamp.
#[derive(Default, Debug)]
pub(super) struct Draft {
    kind: u8,
    flags: u8,
    pub(super) group: RaftGroupId,
    append: u64,
    meta: Vec<u8>,
    payload: Vec<Bytes>,
    /// For a frame with entries: where they start in `meta`, and their outline.
    outline: Option<(usize, Vec<Entry>)>,
    /// The CRC of `payload`, if it was computed in advance.
    pub(super) payload_crc: Option<u32>,
    /// The large entries, each with the range of its data within the frame.
    pub(super) large: Vec<(Index, Term, Range<u64>)>,
    /// The number of entries with data, including the large ones.
    pub(super) data_entries: usize,
    /// Whether the frame may change places with such frames of other groups in its block.
    pub(super) is_movable: bool,
}

fn put_groups(meta: &mut Vec<u8>, groups: &[RaftGroupId]) {
    meta.extend(groups.iter().flat_map(|group| group.0.to_le_bytes()));
}

fn get_groups(cursor: &mut Cursor<'_>, len: usize) -> Option<Vec<RaftGroupId>> {
    if !len.is_multiple_of(8) {
        return None;
    }
    (0..len / 8).map(|_| cursor.u64().map(RaftGroupId)).collect()
}

/// The CRC of the payload of a frame with these entries.
pub(super) fn payload_crc(entries: &[Entry], known: &DataCrcs) -> u32 {
    entries.iter().fold(0, |crc, Entry { index, term, context, data, .. }| {
        let crc = crc32c::crc32c_append(crc, context);
        let Ok(position) = known.binary_search_by_key(&(*index, *term), |(entry, _)| *entry) else {
            return crc32c::crc32c_append(crc, data);
        };
        let (_, data_crc) = known[position];
        debug_assert_eq!(data_crc, crc32c::crc32c(data), "the known CRC of an entry is wrong");
        combine(crc, data_crc, data.len())
    })
}

impl Draft {
    pub(super) fn new(group: RaftGroupId, append: u64, body: &Body) -> Self {
        let (mut flags, mut meta, mut payload) = (0, Vec::with_capacity(FRAME_HEADER_BYTES as usize), Vec::new());
        let mut outline = None;
        let kind = match body {
            Body::Directory(groups) => {
                put_groups(&mut meta, groups);
                1
            }
            Body::Base(base) => {
                base.put(&mut meta);
                2
            }
            Body::Group(group) => {
                group.put(&mut meta, &mut payload);
                3
            }
            Body::Append { truncate_from, hard, entries } => {
                if let Some(index) = truncate_from {
                    flags |= HAS_TRUNCATION;
                    meta.extend_from_slice(&index.0.to_le_bytes());
                }
                if let Some(hard) = hard {
                    flags |= HAS_HARD;
                    put_hard(&mut meta, hard);
                }
                outline = Some((meta.len(), outline::of_frame(entries)));
                payload.reserve(2 * entries.len());
                put_entries(&mut meta, &mut payload, entries);
                4
            }
            Body::Hard(hard) => {
                put_hard(&mut meta, hard);
                5
            }
            Body::Mark(mark) => {
                put_mark(&mut meta, &mut payload, mark);
                6
            }
            Body::Install(mark) | Body::Resume(mark) => {
                if let Body::Resume(_) = body {
                    flags |= RESUMES;
                }
                put_mark(&mut meta, &mut payload, mark);
                10
            }
            Body::Rewrite(entries) => {
                outline = Some((meta.len(), outline::of_frame(entries)));
                payload.reserve(2 * entries.len());
                put_entries(&mut meta, &mut payload, entries);
                7
            }
            Body::Forget => 8,
            Body::LiftSuspension(groups) => {
                put_groups(&mut meta, groups);
                9
            }
            Body::Outline(_) => unreachable!("an outline frame is encoded from drafts"),
        };
        let data_entries = match body {
            Body::Append { entries, .. } | Body::Rewrite(entries) => {
                entries.iter().filter(|entry| !entry.data.is_empty()).count()
            }
            _ => 0,
        };
        Self { kind, flags, group, append, meta, payload, outline, data_entries, ..Self::default() }
    }

    /// Encodes the outline frame that the block after `frames` carries.
    pub(super) fn outline_of(frames: &[Draft]) -> Self {
        let mut meta = Vec::with_capacity(frames.len() * 128);
        for frame in frames {
            meta.extend_from_slice(&[frame.kind, frame.flags]);
            meta.extend_from_slice(&frame.group.0.to_le_bytes());
            meta.extend_from_slice(&frame.append.to_le_bytes());
            meta.extend_from_slice(&[0; 4]);
            let start = meta.len();
            let mut outlined_payload = Vec::new();
            let payload = if let Some((entries_at, entries)) = &frame.outline {
                meta.extend_from_slice(&frame.meta[..*entries_at]);
                put_entries(&mut meta, &mut outlined_payload, entries);
                &outlined_payload
            } else {
                meta.extend_from_slice(&frame.meta);
                &frame.payload
            };
            payload.iter().for_each(|bytes| meta.extend_from_slice(bytes));
            let len = length(meta.len() - start);
            meta[start - 4..start].copy_from_slice(&len.to_le_bytes());
        }
        Self { kind: OUTLINE_KIND, meta, ..Self::default() }
    }

    /// Records which of the frame's `entries` have at least `bytes_min` of data.
    pub(super) fn find_large(&mut self, entries: &[Entry], bytes_min: u64) {
        let mut end = FRAME_HEADER_BYTES + self.meta.len() as u64;
        for entry in entries {
            let start = end + entry.context.len() as u64;
            end = start + entry.data.len() as u64;
            self.large.extend((end - start >= bytes_min).then_some((entry.index, entry.term, start..end)));
        }
    }

    /// Whether the frame belongs to a group. `Directory`, `Base`, `LiftSuspension` and `Outline` frames do not.
    pub(super) fn names_group(&self) -> bool {
        !matches!(self.kind, 1 | 2 | 9 | OUTLINE_KIND)
    }

    fn payload_bytes(&self) -> usize {
        self.meta.len() + self.payload.iter().map(Bytes::len).sum::<usize>()
    }

    /// The size of the frame on disk, including padding.
    pub(super) fn bytes(&self) -> u64 {
        round_up(FRAME_HEADER_BYTES + self.payload_bytes() as u64, FRAME_ALIGN)
    }

    /// Appends the frame to `gather`, which must end at an aligned offset.
    pub(super) fn put(&self, gather: &mut Gather, salt: Salt, stamp: Stamp) {
        assert!(gather.len().is_multiple_of(FRAME_ALIGN), "recovery looks for frames only at aligned offsets");
        let end = gather.len() + self.bytes();
        let mut covered = [0; FRAME_HEADER_BYTES as usize - 8];
        let mut rest = &mut covered[..];
        rest.put_u32_le(length(self.payload_bytes()));
        rest.put_slice(&[self.kind, self.flags, 0, 0]);
        for number in [stamp.sequence, stamp.boot, stamp.block, self.group.0, self.append] {
            rest.put_u64_le(number);
        }
        let crc = crc32c::crc32c_append(crc32c::crc32c_append(salt.0, &covered), &self.meta);
        let crc = match self.payload_crc {
            Some(payload_crc) => combine(crc, payload_crc, self.payload_bytes() - self.meta.len()),
            None => self.payload.iter().fold(crc, |crc, bytes| crc32c::crc32c_append(crc, bytes)),
        };
        gather.put(&FRAME_MAGIC.to_le_bytes());
        gather.put(&crc.to_le_bytes());
        gather.put(&covered);
        gather.put(&self.meta);
        self.payload.iter().for_each(|bytes| gather.share(bytes));
        gather.fill_to(end);
    }
}

fn number(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

/// Decodes the frame at `at`, and returns it with the offset just past it. Returns `None` if it is invalid.
pub(super) fn parse(bytes: &Bytes, at: usize, salt: Salt) -> Option<(Frame, usize)> {
    let header = bytes.get(at..at.checked_add(FRAME_HEADER_BYTES as usize)?)?;
    if header[..4] != FRAME_MAGIC.to_le_bytes() {
        return None;
    }
    let crc = u32::from_le_bytes(header[4..8].try_into().expect("four bytes"));
    let len = u32::from_le_bytes(header[8..12].try_into().expect("four bytes")) as usize;
    let start = at + FRAME_HEADER_BYTES as usize;
    let payload_end = start.checked_add(len)?;
    let covered = bytes.get(at + 8..payload_end)?;
    if crc32c::crc32c_append(salt.0, covered) != crc {
        return None;
    }
    let stamp = Stamp { sequence: number(header, 16), boot: number(header, 24), block: number(header, 32) };
    let (group, append) = (RaftGroupId(number(header, 40)), number(header, 48));
    let payload = bytes.slice(start..payload_end);
    let body = match header[12] {
        OUTLINE_KIND => Body::Outline(decode_outline(&payload, Stamp { block: stamp.block.checked_sub(1)?, ..stamp })?),
        kind => decode(kind, header[13], &payload)?,
    };
    let end = payload_end.checked_next_multiple_of(FRAME_ALIGN as usize)?;
    Some((Frame { stamp, group, append, body }, end))
}

/// Decodes the payload of an outline frame. `stamp` is that of the block that it describes.
fn decode_outline(payload: &Bytes, stamp: Stamp) -> Option<Vec<Frame>> {
    let cursor = &mut Cursor::new(payload);
    let mut frames = Vec::new();
    while !cursor.is_at_end() {
        let kind = cursor.u8()?;
        let flags = cursor.u8()?;
        let group = RaftGroupId(cursor.u64()?);
        let append = cursor.u64()?;
        let len = cursor.u32()?;
        frames.push(Frame { stamp, group, append, body: decode(kind, flags, &cursor.bytes(len)?)? });
    }
    Some(frames)
}

fn decode(kind: u8, flags: u8, payload: &Bytes) -> Option<Body> {
    let cursor = &mut Cursor::new(payload);
    let body = match kind {
        1 => Body::Directory(get_groups(cursor, payload.len())?),
        2 => Body::Base(Base::get(cursor)?),
        3 => Body::Group(BaseGroup::get(cursor)?),
        4 => {
            let truncate_from = if flags & HAS_TRUNCATION == 0 { None } else { Some(Index(cursor.u64()?)) };
            let hard = if flags & HAS_HARD == 0 { None } else { Some(get_hard(cursor)?) };
            Body::Append { truncate_from, hard, entries: get_entries(cursor)? }
        }
        5 => Body::Hard(get_hard(cursor)?),
        6 => Body::Mark(get_mark(cursor)?),
        7 => Body::Rewrite(get_entries(cursor)?),
        8 => Body::Forget,
        9 => Body::LiftSuspension(get_groups(cursor, payload.len())?),
        10 if flags & RESUMES == 0 => Body::Install(get_mark(cursor)?),
        10 => Body::Resume(get_mark(cursor)?),
        _ => return None,
    };
    cursor.is_at_end().then_some(body)
}
