//! The records of `__consumer_offsets` in Apache Kafka's formats (`OffsetCommitKey`, `OffsetCommitValue`,
//! `GroupMetadataKey` and `GroupMetadataValue`). Those of the other group types are in [`entries`](super::entries).
//!
//! Decoding accepts every version of these formats. Encoding picks a version that can hold the record's fields, so
//! records round-trip. Malformed bytes produce an error, never a panic.

use bytes::{BufMut, Bytes, BytesMut};
use prost::encode_length_delimiter;

use super::entries::{Entry, Key};
use super::kind::GroupType;
use crate::id::TopicId;
use crate::kafka::Flaw;
use crate::kafka::wire::Reader;
use crate::time::Timestamp;

/// A key's version also determines the record type.
const OFFSET_KEYS: [i16; 2] = [0, 1];
const GROUP_KEY: i16 = 2;
/// The offset value version that carries the topic id as a tagged field.
const OFFSET_WITH_TOPIC_ID: i16 = 4;
/// A tidelog-specific tagged field for the expiry time in that version. Other implementations skip it.
const EXPIRY_TAG: u32 = 10_000;
/// The offset value version that has an expiry time but no topic id.
const OFFSET_WITH_EXPIRY: i16 = 1;
const GROUP_VALUE: i16 = 3;
/// Most keys and values fit in this many bytes.
const RECORD_CAPACITY: usize = 96;

/// An offset that a consumer group committed for one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CommittedOffset {
    /// The next offset to read.
    pub(crate) offset: i64,
    /// The leader epoch of the last consumed record, or -1.
    pub(crate) leader_epoch: i32,
    /// An opaque string supplied by the client.
    pub(crate) metadata: String,
    pub(crate) committed_at: Timestamp,
    /// The expiry time, if the client requested its own retention.
    pub(crate) expires_at: Option<Timestamp>,
    /// The id of the topic at commit time, or zero if unknown.
    pub(crate) topic: TopicId,
}

/// A member of a generation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct GroupMember {
    pub(crate) id: String,
    /// The `group.instance.id` of a static member (KIP-345).
    pub(crate) instance: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    /// The member's metadata for the selected protocol.
    pub(crate) subscription: Bytes,
    pub(crate) assignment: Bytes,
}

/// The stored state of one generation of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct GroupMetadata {
    /// For example "consumer" or "connect".
    pub(crate) protocol_type: String,
    pub(crate) generation: i32,
    /// The selected protocol. `None` if the group has no members.
    pub(crate) protocol: Option<String>,
    /// `None` in a group with members means that it must rebalance.
    pub(crate) leader: Option<String>,
    /// When the group entered this state.
    pub(crate) since: Timestamp,
    /// The coordinator stores the members in the order of their ids.
    pub(crate) members: Vec<GroupMember>,
}

/// A record of `__consumer_offsets`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Record {
    /// A group's committed offset for one partition. A `None` value is a tombstone.
    Offset { group: String, topic: String, partition: i32, value: Option<CommittedOffset> },
    /// A group's metadata. A `None` value is a tombstone.
    Group { group: String, value: Option<GroupMetadata> },
    /// A part of a consumer group (KIP-848) or a share group.
    Modern { group: String, kind: GroupType, entry: Entry },
}

impl Record {
    /// The consumer group that the record belongs to.
    pub(crate) fn group(&self) -> &str {
        let (Self::Offset { group, .. } | Self::Group { group, .. } | Self::Modern { group, .. }) = self;
        group
    }

    /// The oldest group type that has records of this kind.
    pub(crate) fn kind(&self) -> GroupType {
        if let Self::Modern { kind, .. } = self { *kind } else { GroupType::Classic }
    }

    pub(crate) fn key(&self) -> Bytes {
        let mut key = BytesMut::with_capacity(RECORD_CAPACITY);
        match self {
            Self::Offset { group, topic, partition, .. } => put_offset_key(&mut key, group, topic, *partition),
            Self::Group { group, .. } => put_group_key(&mut key, group),
            Self::Modern { group, kind, entry } => return entry.key().encode(*kind, group),
        }
        key.freeze()
    }

    pub(crate) fn value(&self) -> Option<Bytes> {
        let mut bytes = BytesMut::with_capacity(RECORD_CAPACITY);
        match self {
            Self::Offset { value, .. } => value.as_ref()?.put(&mut bytes),
            Self::Group { value, .. } => value.as_ref()?.put(&mut bytes),
            Self::Modern { kind, entry, .. } => return entry.encode(*kind),
        }
        Some(bytes.freeze())
    }

    /// Decodes a record from its key and value.
    ///
    /// # Errors
    ///
    /// Fails if either is malformed or has an unknown version.
    pub(crate) fn read(key: &Bytes, value: Option<&Bytes>) -> Result<Self, Flaw> {
        let mut r = Reader::new(key.clone(), 0, false);
        let version: i16 = r.get()?;
        let record = match version {
            version if OFFSET_KEYS.contains(&version) => Self::Offset {
                group: r.get()?,
                topic: r.get()?,
                partition: r.get()?,
                value: value.map(|value| CommittedOffset::read(value.clone())).transpose()?,
            },
            GROUP_KEY => Self::Group {
                group: r.get()?,
                value: value.map(|value| GroupMetadata::read(value.clone())).transpose()?,
            },
            record_type => {
                let group = r.get()?;
                let (kind, key) = Key::read(record_type, &mut r)?;
                Self::Modern { group, kind, entry: Entry::read(kind, key, value)? }
            }
        };
        r.finish()?;
        Ok(record)
    }
}

// A checkpoint encodes every record of a table in one step. These functions therefore append to the caller's buffer,
// which a `wire::Writer` cannot do.

pub(super) fn put_offset_key(out: &mut BytesMut, group: &str, topic: &str, partition: i32) {
    out.put_i16(OFFSET_KEYS[1]);
    put_string(out, Some(group));
    put_string(out, Some(topic));
    out.put_i32(partition);
}

pub(super) fn put_group_key(out: &mut BytesMut, group: &str) {
    out.put_i16(GROUP_KEY);
    put_string(out, Some(group));
}

/// Appends a nullable string with a 16-bit length. A longer string is truncated.
fn put_string(out: &mut BytesMut, string: Option<&str>) {
    let Some(string) = string else { return out.put_i16(-1) };
    let fitting = (0..=string.len().min(i16::MAX as usize)).rfind(|end| string.is_char_boundary(*end)).unwrap_or(0);
    out.put_i16(fitting as i16);
    out.put_slice(&string.as_bytes()[..fitting]);
}

fn put_count(out: &mut BytesMut, count: usize) {
    out.put_i32(i32::try_from(count).expect("a record is smaller than 2 GiB"));
}

/// Appends an unsigned varint, which Kafka encodes as protobuf does.
fn put_varint(out: &mut BytesMut, value: usize) {
    encode_length_delimiter(value, out).expect("the buffer grows");
}

impl CommittedOffset {
    pub(super) fn put(&self, out: &mut BytesMut) {
        let version = match (self.expires_at, self.topic) {
            (Some(_), TopicId::ZERO) => OFFSET_WITH_EXPIRY,
            (None, TopicId::ZERO) => OFFSET_WITH_TOPIC_ID - 1,
            (_, _) => OFFSET_WITH_TOPIC_ID,
        };
        out.put_i16(version);
        out.put_i64(self.offset);
        if version >= 3 {
            out.put_i32(self.leader_epoch);
        }
        if version == OFFSET_WITH_TOPIC_ID {
            put_varint(out, self.metadata.len() + 1);
            out.put_slice(self.metadata.as_bytes());
        } else {
            put_string(out, Some(&self.metadata));
        }
        out.put_i64(self.committed_at.0);
        if version == OFFSET_WITH_TOPIC_ID {
            // The tagged fields: their count, and then the tag, size and value of each.
            put_varint(out, 1 + usize::from(self.expires_at.is_some()));
            out.put_slice(&[0, size_of::<TopicId>() as u8]);
            out.put_slice(&self.topic.0);
            if self.expires_at.is_some() {
                put_varint(out, EXPIRY_TAG as usize);
                put_varint(out, size_of::<i64>());
            }
        }
        if let Some(at) = self.expires_at {
            out.put_i64(at.0);
        }
    }

    fn read(value: Bytes) -> Result<Self, Flaw> {
        let mut r = Reader::new(value, 0, false);
        let version: i16 = r.get()?;
        if !(0..=OFFSET_WITH_TOPIC_ID).contains(&version) {
            return Err(Flaw::Trailing);
        }
        r.set_version(version, version >= OFFSET_WITH_TOPIC_ID);
        let mut read = Self {
            offset: r.get()?,
            leader_epoch: r.get_if(version >= 3, -1)?,
            metadata: r.get()?,
            committed_at: Timestamp(r.get()?),
            expires_at: None,
            topic: TopicId::ZERO,
        };
        if version == OFFSET_WITH_EXPIRY {
            let at: i64 = r.get()?;
            read.expires_at = (at >= 0).then_some(Timestamp(at));
        }
        r.tags(|tag, r| {
            match tag {
                0 => read.topic = r.get()?,
                EXPIRY_TAG => read.expires_at = Some(Timestamp(r.get()?)),
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        r.finish()?;
        Ok(read)
    }
}

impl GroupMetadata {
    pub(super) fn put(&self, out: &mut BytesMut) {
        out.put_i16(GROUP_VALUE);
        put_string(out, Some(&self.protocol_type));
        out.put_i32(self.generation);
        put_string(out, self.protocol.as_deref());
        put_string(out, self.leader.as_deref());
        out.put_i64(self.since.0);
        put_count(out, self.members.len());
        for member in &self.members {
            put_string(out, Some(&member.id));
            put_string(out, member.instance.as_deref());
            put_string(out, Some(&member.client_id));
            put_string(out, Some(&member.client_host));
            out.put_i32(member.rebalance_timeout_ms);
            out.put_i32(member.session_timeout_ms);
            for bytes in [&member.subscription, &member.assignment] {
                put_count(out, bytes.len());
                out.put_slice(bytes);
            }
        }
    }

    fn read(value: Bytes) -> Result<Self, Flaw> {
        let mut r = Reader::new(value, 0, false);
        let version: i16 = r.get()?;
        if !(0..=GROUP_VALUE).contains(&version) {
            return Err(Flaw::Trailing);
        }
        let (protocol_type, generation, protocol, leader) = (r.get()?, r.get()?, r.get()?, r.get()?);
        let since = Timestamp(r.get_if(version >= 2, -1)?);
        let count: i32 = r.get()?;
        let mut members = Vec::new();
        for _ in 0..count {
            members.push(GroupMember {
                id: r.get()?,
                instance: if version >= 3 { r.get()? } else { None },
                client_id: r.get()?,
                client_host: r.get()?,
                rebalance_timeout_ms: r.get_if(version >= 1, -1)?,
                session_timeout_ms: r.get()?,
                // Copy the bytes: a slice would keep the whole Raft entry or checkpoint alive.
                subscription: Bytes::copy_from_slice(&r.get::<Bytes>()?),
                assignment: Bytes::copy_from_slice(&r.get::<Bytes>()?),
            });
        }
        r.finish()?;
        Ok(Self { protocol_type, generation, protocol, leader, since, members })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn assert_round_trip(record: &Record) {
        let (key, value) = (record.key(), record.value());
        assert_eq!(Record::read(&key, value.as_ref()).as_ref(), Ok(record));
    }

    #[test]
    fn records_round_trip() {
        let offset = CommittedOffset {
            offset: 7,
            leader_epoch: 3,
            metadata: "here".into(),
            committed_at: Timestamp(99),
            expires_at: None,
            topic: TopicId([5; 16]),
        };
        let without_id = CommittedOffset { topic: TopicId::ZERO, ..offset.clone() };
        let expires = CommittedOffset { leader_epoch: -1, expires_at: Some(Timestamp(100)), ..without_id.clone() };
        let both = CommittedOffset { expires_at: Some(Timestamp(100)), ..offset.clone() };
        for value in [None, Some(offset), Some(without_id), Some(expires), Some(both)] {
            assert_round_trip(&Record::Offset { group: "g".into(), topic: "t".into(), partition: 2, value });
        }
        let member = GroupMember {
            id: "m-1".into(),
            instance: None,
            client_id: "c".into(),
            client_host: "/127.0.0.1".into(),
            rebalance_timeout_ms: 300_000,
            session_timeout_ms: 45_000,
            subscription: Bytes::from_static(b"abc"),
            assignment: Bytes::new(),
        };
        let group = GroupMetadata {
            protocol_type: "consumer".into(),
            generation: 4,
            protocol: Some("range".into()),
            leader: Some("m-1".into()),
            since: Timestamp(5),
            members: vec![member.clone(), GroupMember { instance: Some("i".into()), ..member }],
        };
        for value in [None, Some(group)] {
            assert_round_trip(&Record::Group { group: "g".into(), value });
        }
    }

    /// The expected bytes were written by Apache Kafka 4 for a console consumer.
    #[test]
    fn encoding_matches_kafka() {
        let value = CommittedOffset {
            offset: 3,
            leader_epoch: 0,
            metadata: String::new(),
            committed_at: Timestamp(0x0102_0304_0506_0708),
            expires_at: None,
            topic: TopicId::ZERO,
        };
        let record = Record::Offset { group: "ab".into(), topic: "t".into(), partition: 1, value: Some(value) };
        assert_eq!(record.key()[..], [0, 1, 0, 2, b'a', b'b', 0, 1, b't', 0, 0, 0, 1]);
        let written = [0, 3, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8];
        assert_eq!(record.value().as_deref(), Some(&written[..]));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(key: Vec<u8>, value: Option<Vec<u8>>, version in 0_u8..6) {
            let mut key = key;
            if let Some(byte) = key.get_mut(1) {
                *byte = version;
            }
            let _ = Record::read(&key.into(), value.map(Bytes::from).as_ref());
        }
    }
}
