//! The partitions in which a share group has state, and the changes to that state that are not confirmed yet.
//!
//! The state itself is stored in each partition. The coordinator replicates an *intent* before it requests a change
//! there, so every partition that may have state is listed here, and a new coordinator finishes what the old one began.
//! A partition is assigned to members only while it is *ready*: it has state, and no intent.

use std::collections::{BTreeMap, BTreeSet};

use super::partitions::Partition;
use crate::collections::CollectTree;
use crate::id::{Offset, TopicId};
use crate::kafka::Flaw;
use crate::kafka::wire::{Reader, Wire, Writer};
use crate::time::Timestamp;

/// The maximum number of topics in which one share group has state.
pub(crate) const SHARE_TOPICS_MAX: usize = 10_000;
/// The tagged field with what Kafka's record lacks.
const INTENTS_TAG: u32 = 10_000;

/// A change to a group's state in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ShareChange {
    /// Creates the state. An existing one is kept.
    Initialize(StartAt),
    /// Creates or replaces the state. An offset outside the log is replaced by the nearer end of the log.
    Alter(Offset),
    Delete,
}

/// Where a group starts to read a partition (`share.auto.offset.reset`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StartAt {
    Earliest,
    Latest,
    /// At the first record with at least this timestamp, or at the end of the log if there is none.
    Since(Timestamp),
}

/// One topic of a share group. No partition is both ready and has an intent, and at least one is either.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct ShareTopic {
    name: String,
    /// The number of partitions when the group began to use the topic.
    first_count: i32,
    ready: BTreeSet<i32>,
    intents: BTreeMap<i32, ShareChange>,
}

impl ShareTopic {
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn ready(&self) -> &BTreeSet<i32> {
        &self.ready
    }

    /// The partitions in which the group may have state, in no particular order.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = i32> {
        self.ready.iter().chain(self.intents.keys()).copied()
    }

    pub(crate) fn contains(&self, index: i32) -> bool {
        self.ready.contains(&index) || self.intents.contains_key(&index)
    }

    pub(crate) fn len(&self) -> usize {
        self.ready.len() + self.intents.len()
    }

    /// Stores an intent, in place of any earlier one.
    pub(crate) fn request(&mut self, index: i32, change: ShareChange) {
        self.ready.remove(&index);
        self.intents.insert(index, change);
    }

    /// Requests the state of each of `count` partitions that has none. A partition that was added later starts at its
    /// first record, which may have been produced before the coordinator noticed it.
    pub(crate) fn request_missing(&mut self, count: i32, start: StartAt) {
        for index in 0..count {
            if !self.contains(index) {
                let start = if index < self.first_count { start } else { StartAt::Earliest };
                self.request(index, ShareChange::Initialize(start));
            }
        }
    }
}

/// The topics of a share group (Kafka's ShareGroupStatePartitionMetadata).
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct ShareTopics(BTreeMap<TopicId, ShareTopic>);

impl ShareTopics {
    /// The topics of a group that has none.
    pub(crate) fn none() -> &'static Self {
        static NONE: ShareTopics = ShareTopics(BTreeMap::new());
        &NONE
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, id: TopicId) -> Option<&ShareTopic> {
        self.0.get(&id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (TopicId, &ShareTopic)> {
        self.0.iter().map(|(id, topic)| (*id, topic))
    }

    pub(crate) fn intent(&self, (id, index): Partition) -> Option<ShareChange> {
        self.0.get(&id)?.intents.get(&index).copied()
    }

    pub(crate) fn intents(&self) -> impl Iterator<Item = (Partition, ShareChange)> {
        self.iter().flat_map(|(id, topic)| topic.intents.iter().map(move |(index, change)| ((id, *index), *change)))
    }

    /// Returns a topic that has `count` partitions now, unless it is new and the group has too many. The caller must
    /// store an intent in it.
    pub(crate) fn topic_mut(&mut self, id: TopicId, name: &str, count: i32) -> Option<&mut ShareTopic> {
        if self.0.len() >= SHARE_TOPICS_MAX && !self.0.contains_key(&id) {
            return None;
        }
        let new = || ShareTopic { name: name.to_owned(), first_count: count, ..ShareTopic::default() };
        Some(self.0.entry(id).or_insert_with(new))
    }

    /// Requests the deletion of the state in some partitions of a topic.
    pub(crate) fn request_deletion(&mut self, id: TopicId, selects: impl Fn(i32) -> bool) {
        let Some(topic) = self.0.get_mut(&id) else { return };
        for index in topic.partitions().filter(|index| selects(*index)).collect::<Vec<_>>() {
            topic.request(index, ShareChange::Delete);
        }
    }

    /// Requests the state of a partition that has lost it.
    pub(crate) fn initialize_again(&mut self, (id, index): Partition) {
        if let Some(topic) = self.0.get_mut(&id) {
            topic.request(index, ShareChange::Initialize(StartAt::Earliest));
        }
    }

    /// Records that a partition has applied its intent.
    pub(crate) fn confirm(&mut self, (id, index): Partition) {
        let Some(topic) = self.0.get_mut(&id) else { return };
        if topic.intents.remove(&index).is_some_and(|change| change != ShareChange::Delete) {
            topic.ready.insert(index);
        }
        if topic.len() == 0 {
            self.0.remove(&id);
        }
    }

    /// Forgets the topics that were deleted, whose state went with them.
    pub(crate) fn forget(&mut self, is_deleted: impl Fn(TopicId) -> bool) {
        self.0.retain(|id, _| !is_deleted(*id));
    }
}

impl Wire for ShareTopics {
    fn write(&self, w: &mut Writer) {
        let list = |partitions: fn(&ShareTopic) -> Vec<i32>| -> Vec<WirePartitions> {
            let all =
                self.iter().map(|(id, topic)| WirePartitions(WireName(id, topic.name.clone()), partitions(topic)));
            all.filter(|topic| !topic.1.is_empty()).collect()
        };
        w.put(&list(|it| it.intents.iter().filter(|it| *it.1 != ShareChange::Delete).map(|it| *it.0).collect()));
        w.put(&list(|it| it.ready.iter().copied().collect()));
        let deleting = self.iter().filter(|(_, topic)| topic.intents.values().any(|it| *it == ShareChange::Delete));
        w.put(&deleting.map(|(id, topic)| WireName(id, topic.name.clone())).collect::<Vec<_>>());
        let intents = self.iter().map(|(id, topic)| WireIntents {
            id,
            first_count: topic.first_count,
            intents: topic.intents.iter().map(|(index, change)| WireIntent(*index, *change)).collect(),
        });
        let intents: Vec<WireIntents> = intents.collect();
        w.tags(|tags| tags.put(INTENTS_TAG, &intents));
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let mut topics: BTreeMap<TopicId, ShareTopic> = BTreeMap::new();
        for WirePartitions(WireName(id, name), _) in r.get::<Vec<_>>()? {
            topics.entry(id).or_default().name = name;
        }
        for WirePartitions(WireName(id, name), ready) in r.get::<Vec<_>>()? {
            topics.insert(id, ShareTopic { name, ready: ready.into_iter().collect_set(), ..ShareTopic::default() });
        }
        for WireName(id, name) in r.get::<Vec<_>>()? {
            topics.entry(id).or_default().name = name;
        }
        r.tags(|tag, r| {
            if tag == INTENTS_TAG {
                for WireIntents { id, first_count, intents } in r.get::<Vec<_>>()? {
                    let topic = topics.get_mut(&id).ok_or(Flaw::Trailing)?;
                    topic.first_count = first_count;
                    topic.intents = intents.into_iter().map(|WireIntent(index, change)| (index, change)).collect_map();
                }
            }
            Ok(tag == INTENTS_TAG)
        })?;
        Ok(Self(topics))
    }
}

/// Kafka's TopicInfo.
struct WireName(TopicId, String);

impl Wire for WireName {
    fn write(&self, w: &mut Writer) {
        w.put(&self.0);
        w.put(&self.1);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let name = Self(r.get()?, r.get()?);
        r.no_tags().map(|()| name)
    }
}

/// Kafka's TopicPartitionsInfo.
struct WirePartitions(WireName, Vec<i32>);

impl Wire for WirePartitions {
    fn write(&self, w: &mut Writer) {
        let Self(WireName(id, name), partitions) = self;
        w.put(id);
        w.put(name);
        w.put(partitions);
        w.no_tags();
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let topic = Self(WireName(r.get()?, r.get()?), r.get()?);
        r.no_tags().map(|()| topic)
    }
}

struct WireIntents {
    id: TopicId,
    first_count: i32,
    intents: Vec<WireIntent>,
}

impl Wire for WireIntents {
    fn write(&self, w: &mut Writer) {
        w.put(&self.id);
        w.put(&self.first_count);
        w.put(&self.intents);
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        Ok(Self { id: r.get()?, first_count: r.get()?, intents: r.get()? })
    }
}

/// A partition index, the kind of change, and its timestamp or offset if it has one.
struct WireIntent(i32, ShareChange);

impl Wire for WireIntent {
    fn write(&self, w: &mut Writer) {
        let (kind, value): (i8, Option<i64>) = match self.1 {
            ShareChange::Initialize(StartAt::Earliest) => (1, None),
            ShareChange::Initialize(StartAt::Latest) => (2, None),
            ShareChange::Initialize(StartAt::Since(at)) => (3, Some(at.0)),
            ShareChange::Alter(offset) => (4, Some(offset.0)),
            ShareChange::Delete => (5, None),
        };
        w.put(&self.0);
        w.put(&kind);
        value.iter().for_each(|value| w.put(value));
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        let index = r.get()?;
        let change = match r.get::<i8>()? {
            1 => ShareChange::Initialize(StartAt::Earliest),
            2 => ShareChange::Initialize(StartAt::Latest),
            3 => ShareChange::Initialize(StartAt::Since(Timestamp(r.get()?))),
            4 => ShareChange::Alter(Offset(r.get()?)),
            5 => ShareChange::Delete,
            _ => return Err(Flaw::Trailing),
        };
        Ok(Self(index, change))
    }
}
