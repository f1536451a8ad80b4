//! The broker-to-broker protocol. A broker batches each step's messages for one peer into an [`Envelope`], encoded as a
//! protobuf header followed by the raw payloads.
//!
//! The wire format is specific to tidelog and is versioned. [`crate::raft`] translates to and from raft-rs messages.
//! Decoding never panics and never allocates more than the frame's size. It checks only the structure and the
//! checksums, so the receiver must still validate the contents.
//!
//! A frame has its length (4 bytes), the version (2), the header's length (4), the header and the payloads. From
//! version 19 on, the complement of the frame's length (4) precedes the header, and a CRC (4) follows it.

mod checksum;
mod coordinator;
mod format;
pub(crate) mod members;
pub(crate) mod moves;
pub(crate) mod reachability;
mod repair;
mod share;
mod snapshot;
mod status;

use bytes::{BufMut, Bytes};
use prost::Message as _;

use crate::formation::Message;
use crate::id::{ClusterId, Index, NodeId, RaftGroupId, ReplicaId, Term};
use crate::level::FeatureLevel;
use crate::limits::ENVELOPE_BYTES_MAX;
use crate::work_limits::{WorkLimit, WorkLimits};
use snapshot::{decode_snapshot_message, encode_snapshot_message, piece};

pub use crate::segment_range::SegmentRange;
pub(crate) use coordinator::CoordinatorBody;
pub use coordinator::CoordinatorMessage;
pub use format::EnvelopeFormat;
pub use repair::RepairMessage;
pub(crate) use share::{CallId, ShareBody, ShareChange, ShareMessage, ShareOffsets, StartAt};
pub use snapshot::{Offer, SnapshotBody, SnapshotMessage};
pub use status::{BrokerStatus, Watermarks};

/// A batch of messages from one broker to another.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Envelope {
    /// The sender's cluster id. It is zero in an envelope that carries only a formation message.
    pub cluster: ClusterId,
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The wire format.
    pub format: EnvelopeFormat,
    /// The newest feature level that the sender supports.
    pub newest: FeatureLevel,
    /// Raft messages between replicas.
    pub messages: Vec<GroupMessage>,
    /// The Raft groups that the sender leads, with their terms. This is only a routing hint.
    pub leading: Vec<(RaftGroupId, Term)>,
    /// Encoded controller commands, which the receiver proposes if it is the controller leader.
    pub commands: Vec<Bytes>,
    /// A cluster formation message.
    pub formation: Option<Message>,
    /// Snapshot transfer and compaction progress messages.
    pub copies: Vec<SnapshotMessage>,
    /// The quiescent Raft groups that the sender leads and the receiver has a replica of, in ascending order. The list
    /// serves as a heartbeat for each. Requires feature level 1.
    pub quiescent: Option<Vec<(RaftGroupId, Term)>>,
    /// The sender's status, which accompanies `leading` and is sent periodically. Requires feature level 5.
    pub status: Option<Box<BrokerStatus>>,
    /// The messages between coordinators and partition leaders: verifications and marker requests of transactions (from
    /// feature level 6), share state requests (from level 11), dead letters (from level 16), and their responses.
    pub coordinator_messages: Vec<CoordinatorMessage>,
    /// Whether [`Self::decode`] has ended an append before a damaged batch. This is not sent.
    pub had_damaged_batch: bool,
}

/// A Raft message with its group, sender and receiver.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct GroupMessage {
    /// The Raft group.
    pub group: RaftGroupId,
    /// The sending replica.
    pub from: ReplicaId,
    /// The receiving replica.
    pub to: ReplicaId,
    /// The Raft message.
    pub raft: RaftMessage,
}

/// A Raft message, independent of the raft-rs types.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct RaftMessage {
    /// The message type.
    pub kind: MessageKind,
    /// The sender's term. In a pre-vote, it is the term that the sender would campaign in.
    pub term: Term,
    /// The term of the entry at `index`.
    pub log_term: Term,
    /// The log index that the message refers to. In a heartbeat, it is the leader's commit index if the leader is
    /// serving, and otherwise 0.
    pub index: Index,
    /// The sender's commit index.
    pub commit: Index,
    /// The term of the entry at `commit`. Used in votes.
    pub commit_term: Term,
    /// Whether this response rejects the request.
    pub reject: bool,
    /// In a rejected append, the index at which the two logs may match.
    pub reject_hint: Index,
    /// In a heartbeat, the id of a read barrier (ReadIndex).
    pub context: Bytes,
    /// Contiguous entries, starting at `index + 1`.
    pub entries: Vec<RaftEntry>,
}

/// A Raft log entry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RaftEntry {
    /// The term in which the entry was proposed.
    pub term: Term,
    /// The entry type: 0 for a normal entry, 2 for a configuration change.
    pub kind: u8,
    /// The header that the proposer attached to the data.
    pub context: Bytes,
    /// The payload, which is shared and never copied.
    pub data: Bytes,
}

/// The Raft messages that brokers exchange (Ongaro's dissertation, chapters 3, 6 and 9).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum MessageKind {
    /// AppendEntries.
    #[default]
    Append = 1,
    /// The response to AppendEntries.
    AppendResponse = 2,
    /// RequestVote.
    Vote = 3,
    /// The response to RequestVote.
    VoteResponse = 4,
    /// A heartbeat, which may carry a read barrier.
    Heartbeat = 5,
    /// The response to a heartbeat.
    HeartbeatResponse = 6,
    /// A pre-vote request (section 9.6).
    PreVote = 7,
    /// The response to a pre-vote request.
    PreVoteResponse = 8,
    /// Makes the receiver campaign immediately, to transfer leadership (section 3.10).
    TimeoutNow = 9,
    /// A request for the entries of term `log_term` from `index` to `commit`, whose data the sender has lost. Requires
    /// feature level 17.
    WantEntries = 60,
    /// The response to `WantEntries`. Neither of the two has a term, or reaches Raft.
    Entries = 61,
}

impl MessageKind {
    fn from_code(code: u32) -> Option<Self> {
        Some(match code {
            1 => Self::Append,
            2 => Self::AppendResponse,
            3 => Self::Vote,
            4 => Self::VoteResponse,
            5 => Self::Heartbeat,
            6 => Self::HeartbeatResponse,
            7 => Self::PreVote,
            8 => Self::PreVoteResponse,
            9 => Self::TimeoutNow,
            60 => Self::WantEntries,
            61 => Self::Entries,
            _ => return None,
        })
    }
}

/// An error from decoding an envelope.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BadEnvelope {
    /// The frame is shorter than its header, or exceeds the size limit.
    Truncated,
    /// The sender runs an older release than the previous one, or that release below its newest feature level.
    Older,
    /// This broker does not know the format version.
    Version(u16),
    /// The header is malformed.
    Header(String),
    /// The payload lengths do not match the header.
    Payloads,
    /// The bytes have changed since the sender encoded them.
    Checksum,
}

impl std::fmt::Display for BadEnvelope {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Truncated => write!(f, "the envelope is truncated"),
            Self::Older => write!(f, "the envelope has a format that this version no longer supports"),
            Self::Version(version) => write!(
                f,
                "envelope format {version} is not supported by this version: run a version that supports the \
                     cluster's feature level on every broker"
            ),
            Self::Header(detail) => write!(f, "invalid envelope header: {detail}"),
            Self::Payloads => write!(f, "the envelope's payload lengths do not match its header"),
            Self::Checksum => {
                write!(f, "an envelope does not match its checksum: check the network and the memory of both machines")
            }
        }
    }
}

mod wire {
    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Header {
        #[prost(bytes = "bytes", tag = "1")]
        pub(super) cluster: bytes::Bytes,
        #[prost(uint32, tag = "2")]
        pub(super) from: u32,
        #[prost(uint32, tag = "3")]
        pub(super) to: u32,
        #[prost(message, repeated, tag = "4")]
        pub(super) messages: Vec<GroupMessage>,
        #[prost(uint64, repeated, tag = "5")]
        pub(super) leading: Vec<u64>,
        #[prost(uint32, repeated, tag = "6")]
        pub(super) command_lengths: Vec<u32>,
        #[prost(message, optional, tag = "8")]
        pub(super) formation: Option<crate::formation::Wire>,
        #[prost(message, repeated, tag = "7")]
        pub(super) copies: Vec<Copy>,
        #[prost(uint32, tag = "9")]
        pub(super) newest: u32,
        /// Whether `quiescent` is present, as it may be empty. `quiescent` alternates Raft group ids and terms.
        #[prost(bool, tag = "10")]
        pub(super) lists: bool,
        #[prost(uint64, repeated, tag = "11")]
        pub(super) quiescent: Vec<u64>,
        #[prost(message, optional, tag = "12")]
        pub(super) status: Option<super::status::Wire>,
        #[prost(message, repeated, tag = "13")]
        pub(super) coordinator_messages: Vec<super::coordinator::Wire>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Copy {
        #[prost(uint64, tag = "1")]
        pub(super) group: u64,
        #[prost(uint64, tag = "2")]
        pub(super) from: u64,
        #[prost(uint64, tag = "3")]
        pub(super) to: u64,
        #[prost(uint64, tag = "4")]
        pub(super) index: u64,
        /// 1 offer, 2 pull, 3 piece, 4 busy, 5 failed, 6 want, 7 had, 8 how compacted, 9 compacted, 55 repair.
        #[prost(uint32, tag = "5")]
        pub(super) kind: u32,
        #[prost(uint64, tag = "6")]
        pub(super) term: u64,
        #[prost(uint64, tag = "7")]
        pub(super) index_term: u64,
        #[prost(bytes = "bytes", tag = "8")]
        pub(super) conf: bytes::Bytes,
        #[prost(bytes = "bytes", tag = "9")]
        pub(super) manifest: bytes::Bytes,
        #[prost(uint64, tag = "10")]
        pub(super) file: u64,
        #[prost(uint64, tag = "11")]
        pub(super) at: u64,
        /// The requested length of a pull, or the payload length of a piece.
        #[prost(uint32, tag = "12")]
        pub(super) length: u32,
        /// Since version 19.
        #[prost(message, optional, tag = "55")]
        pub(super) repair: Option<super::repair::Wire>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct GroupMessage {
        #[prost(uint64, tag = "1")]
        pub(super) group: u64,
        #[prost(uint64, tag = "2")]
        pub(super) from: u64,
        #[prost(uint64, tag = "3")]
        pub(super) to: u64,
        #[prost(uint32, tag = "5")]
        pub(super) kind: u32,
        #[prost(uint64, tag = "6")]
        pub(super) term: u64,
        #[prost(uint64, tag = "7")]
        pub(super) log_term: u64,
        #[prost(uint64, tag = "8")]
        pub(super) index: u64,
        #[prost(uint64, tag = "9")]
        pub(super) commit: u64,
        #[prost(uint64, tag = "10")]
        pub(super) commit_term: u64,
        #[prost(bool, tag = "11")]
        pub(super) reject: bool,
        #[prost(uint64, tag = "12")]
        pub(super) reject_hint: u64,
        #[prost(bytes = "bytes", tag = "13")]
        pub(super) context: bytes::Bytes,
        #[prost(message, repeated, tag = "14")]
        pub(super) entries: Vec<Entry>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Entry {
        #[prost(uint64, tag = "1")]
        pub(super) term: u64,
        #[prost(uint32, tag = "2")]
        pub(super) kind: u32,
        #[prost(bytes = "bytes", tag = "3")]
        pub(super) context: bytes::Bytes,
        #[prost(uint32, tag = "4")]
        pub(super) length: u32,
    }
}

impl Envelope {
    /// Returns whether the envelope carries no messages.
    pub fn is_empty(&self) -> bool {
        let no_messages = self.messages.is_empty() && self.leading.is_empty() && self.commands.is_empty();
        let no_lists = self.quiescent.is_none() && self.status.is_none();
        no_messages
            && no_lists
            && self.copies.is_empty()
            && self.coordinator_messages.is_empty()
            && self.formation.is_none()
    }

    /// Splits the envelope and passes the parts to `send` in order. Each part has at most [`WorkLimit::EnvelopeBytes`] of
    /// payload, unless a single message is larger.
    pub fn split(self, limits: &WorkLimits, mut send: impl FnMut(Self)) {
        let payload_bytes = |message: &GroupMessage| -> usize {
            message.raft.entries.iter().map(|entry| entry.data.len() + entry.context.len() + 16).sum()
        };
        let others = self.commands.iter().chain(self.copies.iter().filter_map(piece)).map(Bytes::len);
        if !limits.is_exceeded(WorkLimit::EnvelopeBytes, self.messages.iter().map(payload_bytes).chain(others).sum()) {
            return send(self);
        }
        let Self { cluster, from, to, format, newest, .. } = self;
        let empty = || Self { cluster, from, to, format, newest, ..Self::default() };
        let (leading, formation, quiescent, status) = (self.leading, self.formation, self.quiescent, self.status);
        let mut parts = vec![Self {
            leading,
            formation,
            quiescent,
            status,
            coordinator_messages: self.coordinator_messages,
            ..empty()
        }];
        let mut bytes = 0;
        let mut reserve = |parts: &mut Vec<Self>, more: usize| {
            if bytes > 0 && limits.is_exceeded(WorkLimit::EnvelopeBytes, bytes + more) {
                parts.push(empty());
                bytes = 0;
            }
            bytes += more;
        };
        for message in self.messages {
            reserve(&mut parts, payload_bytes(&message));
            parts.last_mut().expect("parts is never empty").messages.push(message);
        }
        for command in self.commands {
            reserve(&mut parts, command.len());
            parts.last_mut().expect("parts is never empty").commands.push(command);
        }
        for copy in self.copies {
            reserve(&mut parts, piece(&copy).map_or(0, Bytes::len));
            parts.last_mut().expect("parts is never empty").copies.push(copy);
        }
        parts.into_iter().for_each(send);
    }

    /// Encodes the envelope with a four-byte big-endian length prefix. Payloads are shared, not copied.
    pub fn encode(&self) -> Vec<Bytes> {
        let header = wire::Header {
            cluster: Bytes::copy_from_slice(&self.cluster.0),
            from: self.from.0,
            to: self.to.0,
            messages: self.messages.iter().map(encode_message).collect(),
            leading: flatten_pairs(&self.leading),
            lists: self.quiescent.is_some(),
            quiescent: self.quiescent.as_deref().map(flatten_pairs).unwrap_or_default(),
            command_lengths: self.commands.iter().map(length).collect(),
            formation: self.formation.as_ref().map(Message::to_wire),
            copies: self.copies.iter().map(encode_snapshot_message).collect(),
            newest: self.newest.0,
            status: self.status.as_deref().map(BrokerStatus::to_wire),
            coordinator_messages: self.coordinator_messages.iter().map(CoordinatorMessage::to_wire).collect(),
        };
        let payloads: Vec<Bytes> = self
            .messages
            .iter()
            .flat_map(|message| message.raft.entries.iter().map(|entry| entry.data.clone()))
            .chain(self.commands.iter().cloned())
            .chain(self.copies.iter().filter_map(piece).cloned())
            .filter(|payload| !payload.is_empty())
            .collect();
        let header_length = header.encoded_len();
        let has_checksum = self.format.has_checksum();
        let head_length = 6 + header_length + if has_checksum { 8 } else { 0 };
        let total = head_length + payloads.iter().map(Bytes::len).sum::<usize>();
        let total = u32::try_from(total).expect("an envelope's length fits in u32");
        let mut head = Vec::with_capacity(4 + head_length);
        head.put_u32(total);
        head.put_u16(self.format as u16);
        head.put_u32(u32::try_from(header_length).expect("a header's length fits in u32"));
        if has_checksum {
            head.put_u32(!total);
        }
        header.encode(&mut head).expect("writing to a Vec cannot fail");
        if has_checksum {
            let crc = self.checksum(&head[4..]);
            head.put_u32(crc);
        }
        let mut slices = Vec::with_capacity(1 + payloads.len());
        slices.push(head.into());
        slices.extend(payloads);
        slices
    }

    /// Decodes a frame without its length prefix, for a broker that supports feature levels up to `newest`. Payloads
    /// share the frame's memory. An append loses its entries from the first damaged batch on.
    ///
    /// # Errors
    ///
    /// Fails if the frame is malformed, does not match its checksum, or has an unsupported format.
    pub fn decode(frame: Bytes, newest: FeatureLevel) -> Result<Self, BadEnvelope> {
        if frame.len() < 6 || frame.len() > ENVELOPE_BYTES_MAX as usize {
            return Err(BadEnvelope::Truncated);
        }
        let version = u16::from_be_bytes([frame[0], frame[1]]);
        let format = EnvelopeFormat::parse(version, newest)?;
        let header_length = u32::from_be_bytes([frame[2], frame[3], frame[4], frame[5]]) as usize;
        let has_checksum = format.has_checksum();
        let word = if has_checksum { 4 } else { 0 };
        let header_end = header_length.saturating_add(6 + word);
        if header_end > frame.len() - word {
            return Err(BadEnvelope::Truncated);
        }
        let header = wire::Header::decode(frame.slice(6 + word..header_end))
            .map_err(|error| BadEnvelope::Header(error.to_string()))?;
        if header.encoded_len() != header_length {
            return Err(BadEnvelope::Header("it contains fields that this version does not support".into()));
        }
        let mut envelope = Self::from_wire(header, format, Payloads { rest: frame.slice(header_end + word..) })?;
        let (head, rest) = frame.split_at(header_end);
        if has_checksum && !rest.starts_with(&envelope.checksum(head).to_be_bytes()) {
            return Err(BadEnvelope::Checksum);
        }
        envelope.drop_damaged_batches();
        Ok(envelope)
    }

    fn from_wire(header: wire::Header, format: EnvelopeFormat, mut payloads: Payloads) -> Result<Self, BadEnvelope> {
        let cluster: [u8; 16] = header
            .cluster
            .as_ref()
            .try_into()
            .map_err(|_| BadEnvelope::Header("the cluster id is not 16 bytes long".into()))?;
        if !header.leading.len().is_multiple_of(2) || !header.quiescent.len().is_multiple_of(2) {
            return Err(BadEnvelope::Header("a list of Raft groups and terms has an odd length".into()));
        }
        let mut messages = Vec::with_capacity(header.messages.len());
        for message in header.messages {
            messages.push(decode_message(message, &mut payloads)?);
        }
        let mut commands = Vec::with_capacity(header.command_lengths.len());
        for length in header.command_lengths {
            commands.push(payloads.take(length)?);
        }
        let mut copies = Vec::with_capacity(header.copies.len());
        for copy in header.copies {
            copies.push(decode_snapshot_message(copy, &mut payloads)?);
        }
        if !payloads.rest.is_empty() {
            return Err(BadEnvelope::Payloads);
        }
        let formation = match header.formation {
            None => None,
            Some(wire) => {
                Some(Message::parse(wire).ok_or_else(|| BadEnvelope::Header("malformed formation message".into()))?)
            }
        };
        let coordinator_messages: Vec<_> =
            header.coordinator_messages.into_iter().map(CoordinatorMessage::from_wire).collect::<Result<_, _>>()?;
        Ok(Self {
            coordinator_messages,
            status: header.status.map(|wire| Box::new(BrokerStatus::from_wire(wire))),
            cluster: ClusterId(cluster),
            from: NodeId(header.from),
            to: NodeId(header.to),
            format,
            newest: FeatureLevel(header.newest),
            messages,
            leading: pairs(&header.leading),
            quiescent: header.lists.then(|| pairs(&header.quiescent)),
            commands,
            formation,
            copies,
            had_damaged_batch: false,
        })
    }
}

fn flatten_pairs(groups: &[(RaftGroupId, Term)]) -> Vec<u64> {
    groups.iter().flat_map(|(group, term)| [group.0, term.0]).collect()
}

fn pairs(values: &[u64]) -> Vec<(RaftGroupId, Term)> {
    values.as_chunks().0.iter().map(|&[group, term]| (RaftGroupId(group), Term(term))).collect()
}

struct Payloads {
    rest: Bytes,
}

impl Payloads {
    fn take(&mut self, length: u32) -> Result<Bytes, BadEnvelope> {
        let length = length as usize;
        if length > self.rest.len() {
            return Err(BadEnvelope::Payloads);
        }
        Ok(self.rest.split_to(length))
    }
}

fn length(payload: &Bytes) -> u32 {
    u32::try_from(payload.len()).expect("a payload's length fits in u32")
}

fn encode_message(message: &GroupMessage) -> wire::GroupMessage {
    let raft = &message.raft;
    wire::GroupMessage {
        group: message.group.0,
        from: message.from.0,
        to: message.to.0,
        kind: raft.kind as u32,
        term: raft.term.0,
        log_term: raft.log_term.0,
        index: raft.index.0,
        commit: raft.commit.0,
        commit_term: raft.commit_term.0,
        reject: raft.reject,
        reject_hint: raft.reject_hint.0,
        context: raft.context.clone(),
        entries: raft
            .entries
            .iter()
            .map(|entry| wire::Entry {
                term: entry.term.0,
                kind: u32::from(entry.kind),
                context: entry.context.clone(),
                length: length(&entry.data),
            })
            .collect(),
    }
}

fn decode_message(message: wire::GroupMessage, payloads: &mut Payloads) -> Result<GroupMessage, BadEnvelope> {
    let kind = MessageKind::from_code(message.kind)
        .ok_or_else(|| BadEnvelope::Header(format!("unknown Raft message kind {}", message.kind)))?;
    let mut entries = Vec::with_capacity(message.entries.len());
    for entry in message.entries {
        entries.push(RaftEntry {
            term: Term(entry.term),
            kind: u8::try_from(entry.kind).map_err(|_| BadEnvelope::Header("unknown entry kind".into()))?,
            context: entry.context,
            data: payloads.take(entry.length)?,
        });
    }
    Ok(GroupMessage {
        group: RaftGroupId(message.group),
        from: ReplicaId(message.from),
        to: ReplicaId(message.to),
        raft: RaftMessage {
            kind,
            term: Term(message.term),
            log_term: Term(message.log_term),
            index: Index(message.index),
            commit: Index(message.commit),
            commit_term: Term(message.commit_term),
            reject: message.reject,
            reject_hint: Index(message.reject_hint),
            context: message.context,
            entries,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Offset;

    fn message(bytes: usize) -> GroupMessage {
        let entry = RaftEntry { data: Bytes::from(vec![7; bytes]), ..RaftEntry::default() };
        GroupMessage { raft: RaftMessage { entries: vec![entry], ..RaftMessage::default() }, ..GroupMessage::default() }
    }

    #[test]
    fn an_envelope_splits_in_order_below_the_limit() {
        let envelope = Envelope {
            messages: vec![message(600), message(300), message(2_000), message(10)],
            leading: vec![(RaftGroupId(3), Term(1))],
            commands: vec![Bytes::from(vec![1; 500])],
            ..Envelope::default()
        };
        let mut parts = Vec::new();
        envelope.clone().split(&WorkLimits::new(&|_| 1_000), |part| parts.push(part));
        let sizes: Vec<usize> = parts.iter().map(|part| part.encode().iter().skip(1).map(Bytes::len).sum()).collect();
        assert_eq!(sizes, [900, 2_000, 510]);
        let merged = parts.into_iter().reduce(|mut all, part| {
            all.messages.extend(part.messages);
            all.leading.extend(part.leading);
            all.commands.extend(part.commands);
            all.copies.extend(part.copies);
            all
        });
        assert_eq!(merged, Some(envelope));
    }

    #[test]
    fn envelope_round_trips_and_truncation_is_rejected() {
        let envelope = Envelope {
            messages: vec![message(40), message(0)],
            commands: vec![Bytes::from_static(b"do")],
            status: Some(Box::new(BrokerStatus {
                disk_full: true,
                stopping: Some(3),
                lists_all_leaders: true,
                out_of_sync: vec![(RaftGroupId(4), NodeId(2)), (RaftGroupId(4), NodeId(3))],
                watermarks: Some(vec![
                    (RaftGroupId(4), Watermarks { high: Offset(17), low: Offset(0) }),
                    (RaftGroupId(6), Watermarks { high: Offset(1 << 40), low: Offset(5) }),
                ]),
                controller_log_ends: vec![(ReplicaId(1), Index(9)), (ReplicaId(4), Index(0))],
                deleted_below: vec![(RaftGroupId(4), Offset(12))],
                ..BrokerStatus::default()
            })),
            copies: [
                SnapshotBody::Offer(Offer {
                    term: Term(7),
                    index_term: Term(5),
                    conf: Bytes::from_static(b"who"),
                    manifest: Bytes::from_static(b"what"),
                }),
                SnapshotBody::Pull { file: 1 << 57, at: 9, len: 4 },
                SnapshotBody::Piece { file: 1 << 57, at: 9, bytes: Bytes::from_static(b"data") },
                SnapshotBody::Busy,
                SnapshotBody::Failed,
                SnapshotBody::Want,
                SnapshotBody::Had,
                SnapshotBody::HowCompacted,
                SnapshotBody::Compacted(Offset(8)),
                SnapshotBody::Repair(RepairMessage::Data { id: 3, bytes: Bytes::from_static(b"batch") }),
            ]
            .map(|body| SnapshotMessage {
                group: RaftGroupId(1),
                from: ReplicaId(2),
                to: ReplicaId(3),
                index: Index(4),
                body,
            })
            .into(),
            ..Envelope::default()
        };
        let frame: Vec<u8> = envelope.encode().concat().split_off(4);
        assert_eq!(Envelope::decode(frame.clone().into(), FeatureLevel::NEWEST), Ok(envelope));
        for cut in 0..frame.len() {
            let truncated = Envelope::decode(Bytes::copy_from_slice(&frame[..cut]), FeatureLevel::NEWEST);
            assert!(truncated.is_err(), "truncated at {cut}");
        }
    }
}
