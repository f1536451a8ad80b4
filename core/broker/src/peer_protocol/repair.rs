//! The messages with which any two replicas of a partition repair segments, and with which a move establishes that an
//! intact replica remains. They require feature level 17.

use bytes::Bytes;

use super::{BadEnvelope, Payloads, length};
use crate::id::Offset;
use crate::segment_range::{STARTS_MAX, SegmentRange};

/// The contents of [`SnapshotBody::Repair`](super::SnapshotBody::Repair).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RepairMessage {
    /// A follower reports that it has damaged segments. It repeats this until they are repaired.
    Damaged,
    /// A replica requests a part of a segment.
    Read {
        /// Identifies the response.
        id: u64,
        /// The requested part.
        range: Box<SegmentRange>,
    },
    /// The response to `Read`.
    Data {
        /// The id of the request.
        id: u64,
        /// As much of the range as the sender could read. The sender has not verified it.
        bytes: Bytes,
    },
    /// The leader of a move requests `Intact`. The message's index is that of the move.
    Verify {
        /// Whether the replica must first read all its segments.
        rereads: bool,
    },
    /// The response to `Verify`, from a replica that knows of no damage.
    Intact,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {
    /// 1 damaged, 2 read, 3 data, 4 verify, 5 intact.
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(uint64, tag = "2")]
    id: u64,
    /// The requested length of a read, or the payload length of its response.
    #[prost(uint32, tag = "3")]
    length: u32,
    #[prost(bool, tag = "4")]
    is_index: bool,
    #[prost(int64, tag = "5")]
    offset: i64,
    /// Two lists of equal length.
    #[prost(int64, repeated, tag = "6")]
    bases: Vec<i64>,
    #[prost(uint64, repeated, tag = "7")]
    distances: Vec<u64>,
    #[prost(uint32, optional, tag = "8")]
    compacted_crc: Option<u32>,
    #[prost(uint32, tag = "9")]
    attempt: u32,
    #[prost(bool, tag = "10")]
    rereads: bool,
    #[prost(bytes = "bytes", tag = "11")]
    header: Bytes,
}

impl RepairMessage {
    pub(super) fn payload(&self) -> Option<&Bytes> {
        if let Self::Data { bytes, .. } = self { Some(bytes) } else { None }
    }

    pub(super) fn to_wire(&self) -> Wire {
        let plain = |kind| Wire { kind, ..Wire::default() };
        match self {
            Self::Damaged => plain(1),
            Self::Read { id, range } => Wire {
                id: *id,
                length: range.len,
                is_index: range.is_index,
                offset: range.offset.0,
                bases: range.starts.iter().map(|(base, _)| base.0).collect(),
                distances: range.starts.iter().map(|(_, distance)| *distance).collect(),
                compacted_crc: range.compacted_crc,
                attempt: range.attempt,
                header: range.header.clone(),
                ..plain(2)
            },
            Self::Data { id, bytes } => Wire { id: *id, length: length(bytes), ..plain(3) },
            Self::Verify { rereads } => Wire { rereads: *rereads, ..plain(4) },
            Self::Intact => plain(5),
        }
    }

    pub(super) fn from_wire(wire: Wire, payloads: &mut Payloads) -> Result<Self, BadEnvelope> {
        let Wire { kind, id, length, is_index, offset, bases, distances, compacted_crc, attempt, rereads, header } =
            wire;
        Ok(match kind {
            1 => Self::Damaged,
            2 if bases.len() == distances.len() && bases.len() <= STARTS_MAX => {
                let starts = bases.into_iter().map(Offset).zip(distances).collect();
                let offset = Offset(offset);
                let range = SegmentRange { is_index, offset, starts, compacted_crc, len: length, attempt, header };
                Self::Read { id, range: Box::new(range) }
            }
            3 => Self::Data { id, bytes: payloads.take(length)? },
            4 => Self::Verify { rereads },
            5 => Self::Intact,
            _ => return Err(BadEnvelope::Header(format!("malformed repair message of kind {kind}"))),
        })
    }
}
