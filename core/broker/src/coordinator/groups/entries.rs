//! The records that store consumer groups (KIP-848) and share groups (KIP-932), in Apache Kafka's formats.
//!
//! An [`Entry`] is one such record without its group id. Values are shared, so that a copy of a group is cheap. What
//! tidelog stores beyond Kafka's fields is in tagged fields from 10,000 on, which other readers skip.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::kind::GroupType;
use super::partitions::{Partition, Partitions, by_topic};
use super::share_topics::ShareTopics;
use crate::collections::CollectTree;
use crate::id::{Index, TopicId};
use crate::kafka::Flaw;
use crate::kafka::wire::{Reader, Wire, Writer};
use crate::time::Timestamp;

/// The only version of all values.
const VALUE_VERSION: i16 = 0;
const IMAGE_TAG: u32 = 10_000;
const SINCE_TAG: u32 = 10_001;

/// The version of everything that a target assignment is computed from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct GroupEpoch {
    pub(crate) epoch: i32,
    /// A hash of the ids and partition counts of the subscribed topics.
    pub(crate) hash: i64,
    /// The metadata image that the hash was computed from. A coordinator with an older image keeps the assignment.
    pub(crate) image: Index,
    /// When the epoch began.
    pub(crate) since: Timestamp,
}

/// The group epoch for which the target assignment was computed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TargetEpoch {
    pub(crate) epoch: i32,
    pub(crate) computed_at: Timestamp,
}

/// The metadata and subscription that a member has sent.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Member {
    pub(crate) instance: Option<String>,
    pub(crate) rack: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) topics: BTreeSet<String>,
    /// The subscribed regular expression, or an empty string.
    pub(crate) pattern: String,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) assignor: Option<String>,
    /// Set if the member uses JoinGroup and SyncGroup.
    pub(crate) classic: Option<ClassicMember>,
}

/// The JoinGroup fields of a classic member in a consumer group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ClassicMember {
    pub(crate) session_timeout_ms: i32,
    /// Each protocol with its metadata, in order of preference.
    pub(crate) protocols: Vec<(String, Bytes)>,
}

/// How far a member is from its target assignment. The numbers are Kafka's.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Progress {
    #[default]
    Stable = 0,
    /// The member has yet to confirm that it has revoked some partitions.
    Unrevoked = 1,
    /// Other members still own some partitions of its target.
    Unreleased = 2,
}

/// Partitions, each with the member epoch at which it was assigned (KIP-1251).
pub(crate) type Owned = BTreeMap<Partition, i32>;

/// A member's epoch and current assignment.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Assignment {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) progress: Progress,
    pub(crate) assigned: Owned,
    pub(crate) revoking: Owned,
}

/// The topics that match a regular expression.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Matches {
    pub(crate) topics: BTreeSet<String>,
    /// The metadata image that had these topics.
    pub(crate) image: Index,
    pub(crate) computed_at: Timestamp,
}

/// Identifies an entry within its group. Kafka's readers expect tombstones in this order, and values in reverse.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Key {
    Assignment(String),
    Target(String),
    TargetEpoch,
    Member(String),
    Pattern(String),
    ShareTopics,
    Epoch,
}

/// A key with its value. The strings are member ids, except for that of a pattern. A `None` value is a tombstone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Entry {
    Assignment(String, Option<Arc<Assignment>>),
    Target(String, Option<Arc<Partitions>>),
    TargetEpoch(Option<TargetEpoch>),
    Member(String, Option<Arc<Member>>),
    Pattern(String, Option<Arc<Matches>>),
    ShareTopics(Option<Arc<ShareTopics>>),
    Epoch(Option<GroupEpoch>),
}

impl Key {
    pub(crate) fn tombstone(self) -> Entry {
        match self {
            Self::Assignment(member) => Entry::Assignment(member, None),
            Self::Target(member) => Entry::Target(member, None),
            Self::TargetEpoch => Entry::TargetEpoch(None),
            Self::Member(member) => Entry::Member(member, None),
            Self::Pattern(pattern) => Entry::Pattern(pattern, None),
            Self::ShareTopics => Entry::ShareTopics(None),
            Self::Epoch => Entry::Epoch(None),
        }
    }

    pub(super) fn encode(&self, kind: GroupType, group: &str) -> Bytes {
        let (consumer_type, share_type, name): (i16, i16, _) = match self {
            Self::Epoch => (3, 11, None),
            Self::Member(member) => (5, 10, Some(member)),
            Self::TargetEpoch => (6, 12, None),
            Self::Target(member) => (7, 13, Some(member)),
            Self::Assignment(member) => (8, 14, Some(member)),
            Self::ShareTopics => (15, 15, None),
            Self::Pattern(pattern) => (16, 16, Some(pattern)),
        };
        let mut w = Writer::new(0, false);
        w.put(if kind == GroupType::Share { &share_type } else { &consumer_type });
        w.put(&group.to_owned());
        name.into_iter().for_each(|name| w.put(name));
        w.into_bytes()
    }

    /// Reads the rest of a key, after its record type and group id.
    pub(super) fn read(record_type: i16, r: &mut Reader) -> Result<(GroupType, Self), Flaw> {
        let key = match record_type {
            3 | 11 => Self::Epoch,
            5 | 10 => Self::Member(r.get()?),
            6 | 12 => Self::TargetEpoch,
            7 | 13 => Self::Target(r.get()?),
            8 | 14 => Self::Assignment(r.get()?),
            15 => Self::ShareTopics,
            16 => Self::Pattern(r.get()?),
            _ => return Err(Flaw::Trailing),
        };
        Ok((if (10..=15).contains(&record_type) { GroupType::Share } else { GroupType::Consumer }, key))
    }
}

impl Entry {
    pub(crate) fn key(&self) -> Key {
        match self {
            Self::Assignment(member, _) => Key::Assignment(member.clone()),
            Self::Target(member, _) => Key::Target(member.clone()),
            Self::TargetEpoch(_) => Key::TargetEpoch,
            Self::Member(member, _) => Key::Member(member.clone()),
            Self::Pattern(pattern, _) => Key::Pattern(pattern.clone()),
            Self::ShareTopics(_) => Key::ShareTopics,
            Self::Epoch(_) => Key::Epoch,
        }
    }

    pub(crate) fn is_tombstone(&self) -> bool {
        *self == self.key().tombstone()
    }

    /// Encodes the value. A tombstone has none.
    pub(super) fn encode(&self, kind: GroupType) -> Option<Bytes> {
        let mut w = Writer::new(VALUE_VERSION, true);
        w.put(&VALUE_VERSION);
        match self {
            Self::Assignment(_, value) => value.as_ref()?.write(kind, &mut w),
            Self::Target(_, value) => {
                let topics = by_topic(value.as_ref()?.iter().copied()).into_iter();
                w.put(&topics.map(|(id, partitions)| WireTopic { id, partitions, epochs: None }).collect::<Vec<_>>());
                w.no_tags();
            }
            Self::TargetEpoch(value) => w.put(value.as_ref()?),
            Self::Member(_, value) => value.as_ref()?.write(kind, &mut w),
            Self::Pattern(_, value) => w.put::<Matches>(value.as_ref()?),
            Self::ShareTopics(value) => w.put::<ShareTopics>(value.as_ref()?),
            Self::Epoch(value) => value.as_ref()?.write(kind, &mut w),
        }
        Some(w.into_bytes())
    }

    pub(super) fn read(kind: GroupType, key: Key, value: Option<&Bytes>) -> Result<Self, Flaw> {
        let Some(value) = value else { return Ok(key.tombstone()) };
        let mut r = Reader::new(value.clone(), VALUE_VERSION, true);
        if r.get::<i16>()? != VALUE_VERSION {
            return Err(Flaw::Trailing);
        }
        let entry = match key {
            Key::Assignment(member) => Self::Assignment(member, Some(Arc::new(Assignment::read(kind, &mut r)?))),
            Key::Target(member) => {
                let partitions = read_owned(&mut r, 0)?.into_keys().collect_set();
                r.no_tags()?;
                Self::Target(member, Some(Arc::new(partitions)))
            }
            Key::TargetEpoch => Self::TargetEpoch(Some(r.get()?)),
            Key::Member(member) => Self::Member(member, Some(Arc::new(Member::read(kind, &mut r)?))),
            Key::Pattern(pattern) => Self::Pattern(pattern, Some(Arc::new(r.get()?))),
            Key::ShareTopics => Self::ShareTopics(Some(Arc::new(r.get()?))),
            Key::Epoch => Self::Epoch(Some(GroupEpoch::read(kind, &mut r)?)),
        };
        r.finish()?;
        Ok(entry)
    }
}

impl GroupEpoch {
    fn write(&self, kind: GroupType, w: &mut Writer) {
        w.put(&self.epoch);
        if kind == GroupType::Share {
            w.put(&self.hash);
        }
        w.tags(|tags| {
            if kind != GroupType::Share && self.hash != 0 {
                tags.put(0, &self.hash);
            }
            if self.image != Index(0) {
                tags.put(IMAGE_TAG, &self.image.0.cast_signed());
            }
            if self.since != Timestamp(0) {
                tags.put(SINCE_TAG, &self.since.0);
            }
        });
    }

    fn read(kind: GroupType, r: &mut Reader) -> Result<Self, Flaw> {
        let epoch = r.get()?;
        let hash = r.get_if(kind == GroupType::Share, 0)?;
        let mut read = Self { epoch, hash, image: Index(0), since: Timestamp(0) };
        r.tags(|tag, r| {
            match tag {
                0 => read.hash = r.get()?,
                IMAGE_TAG => read.image = Index(r.get::<i64>()?.cast_unsigned()),
                SINCE_TAG => read.since = Timestamp(r.get()?),
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(read)
    }
}

impl Wire for TargetEpoch {
    fn write(&self, w: &mut Writer) {
        w.put(&self.epoch);
        w.tags(|tags| {
            if self.computed_at != Timestamp(0) {
                tags.put(0, &self.computed_at.0);
            }
        });
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        Ok(Self { epoch: r.get()?, computed_at: Timestamp(read_first_tag(r)?.unwrap_or(0)) })
    }
}

impl Member {
    /// The size that counts against the group's limit on member metadata.
    pub(crate) fn bytes(&self) -> usize {
        let optional = self.instance.iter().chain(&self.rack).chain(&self.assignor);
        let strings = optional.chain([&self.client_id, &self.client_host, &self.pattern]).chain(&self.topics);
        let protocols = self.classic.iter().flat_map(|classic| &classic.protocols);
        strings.map(|string| 2 + string.len()).chain(protocols.map(|(name, data)| name.len() + data.len())).sum()
    }

    fn write(&self, kind: GroupType, w: &mut Writer) {
        if kind != GroupType::Share {
            w.put(&self.instance);
        }
        w.put(&self.rack);
        w.put(&self.client_id);
        w.put(&self.client_host);
        w.put(&self.topics.iter().cloned().collect::<Vec<_>>());
        if kind != GroupType::Share {
            w.put(&self.pattern);
            w.put(&self.rebalance_timeout_ms);
            w.put(&self.assignor);
        }
        w.tags(|tags| self.classic.iter().for_each(|classic| tags.put(0, classic)));
    }

    fn read(kind: GroupType, r: &mut Reader) -> Result<Self, Flaw> {
        let is_consumer = kind != GroupType::Share;
        Ok(Self {
            instance: r.get_if(is_consumer, None)?,
            rack: r.get()?,
            client_id: r.get()?,
            client_host: r.get()?,
            topics: r.get::<Vec<String>>()?.into_iter().collect_set(),
            pattern: r.get_if::<Option<String>>(is_consumer, None)?.unwrap_or_default(),
            rebalance_timeout_ms: r.get_if(is_consumer, 0)?,
            assignor: r.get_if(is_consumer, None)?,
            classic: read_first_tag(r)?,
        })
    }
}

impl Wire for ClassicMember {
    fn write(&self, w: &mut Writer) {
        // The struct is nullable, and this byte marks it as present.
        w.put(&1_i8);
        w.put(&self.session_timeout_ms);
        w.put(&self.protocols.iter().cloned().map(WireProtocol).collect::<Vec<_>>());
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        if r.get::<i8>()? != 1 {
            return Err(Flaw::Null);
        }
        let session_timeout_ms = r.get()?;
        let protocols = r.get::<Vec<WireProtocol>>()?.into_iter().map(|protocol| protocol.0).collect();
        r.no_tags()?;
        Ok(Self { session_timeout_ms, protocols })
    }
}

struct WireProtocol((String, Bytes));

impl Wire for WireProtocol {
    fn write(&self, w: &mut Writer) {
        let (name, metadata) = &self.0;
        w.put(name);
        // A tagged field cannot hold a shared slice. An array of bytes has the same encoding.
        w.put(&metadata.iter().map(|byte| byte.cast_signed()).collect::<Vec<i8>>());
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        // Copy the bytes: a slice would keep the whole Raft entry or checkpoint alive.
        let protocol = (r.get()?, Bytes::copy_from_slice(&r.get::<Bytes>()?));
        r.no_tags()?;
        Ok(Self(protocol))
    }
}

impl Assignment {
    /// The partitions that no other member may receive: those that are assigned or pending revocation.
    pub(crate) fn held(&self) -> impl Iterator<Item = Partition> {
        self.assigned.keys().chain(self.revoking.keys()).copied()
    }

    /// The epoch at which the member received a partition that it holds.
    pub(crate) fn epoch_of(&self, partition: Partition) -> Option<i32> {
        self.assigned.get(&partition).or_else(|| self.revoking.get(&partition)).copied()
    }

    fn write(&self, kind: GroupType, w: &mut Writer) {
        w.put(&self.epoch);
        w.put(&self.previous_epoch);
        w.put(&(self.progress as i8));
        let topics = |owned: &Owned| -> Vec<WireTopic> {
            let topic = |(id, items): (TopicId, Vec<(i32, i32)>)| {
                let (partitions, epochs): (Vec<i32>, Vec<i32>) = items.into_iter().unzip();
                WireTopic { id, partitions, epochs: (kind != GroupType::Share).then_some(epochs) }
            };
            by_topic(owned.iter().map(|((id, index), epoch)| (*id, (*index, *epoch)))).into_iter().map(topic).collect()
        };
        w.put(&topics(&self.assigned));
        if kind != GroupType::Share {
            w.put(&topics(&self.revoking));
        }
        w.no_tags();
    }

    fn read(kind: GroupType, r: &mut Reader) -> Result<Self, Flaw> {
        let epoch: i32 = r.get()?;
        let previous_epoch = r.get()?;
        let progress = match r.get::<i8>()? {
            0 => Progress::Stable,
            1 => Progress::Unrevoked,
            2 => Progress::Unreleased,
            _ => return Err(Flaw::Trailing),
        };
        let (assigned, revoking) = match kind {
            GroupType::Share => (read_owned(r, 0)?, Owned::new()),
            GroupType::Classic | GroupType::Consumer => (read_owned(r, epoch.max(0))?, read_owned(r, epoch.max(0))?),
        };
        r.no_tags()?;
        Ok(Self { epoch, previous_epoch, progress, assigned, revoking })
    }
}

impl Wire for Matches {
    fn write(&self, w: &mut Writer) {
        w.put(&self.topics.iter().cloned().collect::<Vec<_>>());
        w.put(&self.image.0.cast_signed());
        w.put(&self.computed_at.0);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let read = Self {
            topics: r.get::<Vec<String>>()?.into_iter().collect_set(),
            image: Index(r.get::<i64>()?.cast_unsigned()),
            computed_at: Timestamp(r.get()?),
        };
        r.no_tags()?;
        Ok(read)
    }
}

/// The partitions of one topic, with their assignment epochs if the record has any.
struct WireTopic {
    id: TopicId,
    partitions: Vec<i32>,
    epochs: Option<Vec<i32>>,
}

impl Wire for WireTopic {
    fn write(&self, w: &mut Writer) {
        w.put(&self.id);
        w.put(&self.partitions);
        w.tags(|tags| self.epochs.iter().for_each(|epochs| tags.put(0, epochs)));
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        Ok(Self { id: r.get()?, partitions: r.get()?, epochs: read_first_tag(r)? })
    }
}

/// Reads a list of topics. A partition without an assignment epoch gets `default_epoch`.
fn read_owned(r: &mut Reader, default_epoch: i32) -> Result<Owned, Flaw> {
    let partitions = |WireTopic { id, partitions, epochs }| {
        let epochs = Option::unwrap_or_default(epochs).into_iter().chain(std::iter::repeat(default_epoch));
        partitions.into_iter().map(move |index| (id, index)).zip(epochs)
    };
    Ok(r.get::<Vec<WireTopic>>()?.into_iter().flat_map(partitions).collect_map())
}

/// Reads the tagged fields of a struct that has only the one with tag 0.
fn read_first_tag<T: Wire>(r: &mut Reader) -> Result<Option<T>, Flaw> {
    let mut value = None;
    r.tags(|tag, r| {
        if tag == 0 {
            value = Some(r.get()?);
        }
        Ok(tag == 0)
    })?;
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `.ci/group-tables` writes the table with Apache Kafka's classes.
    #[test]
    fn entries_have_the_encoding_of_kafka() {
        let topic = TopicId(1_u128.to_be_bytes());
        let protocols = vec![("range".to_owned(), Bytes::from_static(&[1, 255]))];
        let member = Member {
            instance: Some("i".into()),
            rack: None,
            client_id: "c".into(),
            client_host: "/h".into(),
            topics: ["t".into(), "u".into()].into(),
            pattern: "t.*".into(),
            rebalance_timeout_ms: 8,
            assignor: Some("uniform".into()),
            classic: Some(ClassicMember { session_timeout_ms: 9, protocols }),
        };
        let assignment = Assignment {
            epoch: 5,
            previous_epoch: 4,
            progress: Progress::Unrevoked,
            assigned: [((topic, 0), 3), ((topic, 2), 5)].into(),
            revoking: [((topic, 1), 4)].into(),
        };
        let matches = Matches { topics: ["t".into()].into(), image: Index(12), computed_at: Timestamp(99) };
        let entries = [
            Entry::Epoch(Some(GroupEpoch { epoch: 7, hash: -2, image: Index(0), since: Timestamp(0) })),
            Entry::Member("m".into(), Some(Arc::new(member))),
            Entry::TargetEpoch(Some(TargetEpoch { epoch: 6, computed_at: Timestamp(99) })),
            Entry::Target("m".into(), Some(Arc::new([(topic, 0), (topic, 2)].into()))),
            Entry::Assignment("m".into(), Some(Arc::new(assignment))),
            Entry::Pattern("t.*".into(), Some(Arc::new(matches))),
        ];
        let mut table = String::new();
        for entry in entries {
            let value = entry.encode(GroupType::Consumer).unwrap();
            table +=
                &format!("{}\t{}\n", hex::encode(entry.key().encode(GroupType::Consumer, "g")), hex::encode(&value));
            assert_eq!(Entry::read(GroupType::Consumer, entry.key(), Some(&value)).as_ref(), Ok(&entry));
            for length in 0..value.len() {
                assert!(Entry::read(GroupType::Consumer, entry.key(), Some(&value.slice(..length))).is_err());
            }
        }
        assert_eq!(table, include_str!("../../../../tests/golden/kafka_group_records.tsv"));
    }
}
