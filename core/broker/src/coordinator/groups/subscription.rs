//! The subscriptions and assignments that consumers exchange in JoinGroup and SyncGroup (Kafka's `ConsumerProtocol`).
//!
//! In a classic group the broker reads only the subscribed topics. It needs the rest for classic members of a consumer
//! group.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::partitions::{Partition, Partitions, by_topic};
use super::records::GroupMetadata;
use crate::controller::image::Image;
use crate::kafka::Flaw;
use crate::kafka::wire::{Reader, Wire, Writer};

/// The protocol type whose member metadata is a subscription.
pub(crate) const CONSUMER: &str = "consumer";

/// The newest version of subscriptions and assignments. Later versions only add fields at the end.
const NEWEST_VERSION: i16 = 3;

/// The topics that the members of a group subscribe to.
#[derive(Default, Debug)]
pub(crate) struct Subscribed {
    topics: BTreeSet<String>,
    /// A subscription is unknown, so every topic counts as subscribed.
    any: bool,
}

impl Subscribed {
    pub(crate) fn everything() -> Self {
        Self { topics: BTreeSet::new(), any: true }
    }

    pub(crate) fn only(topics: impl Iterator<Item = String>) -> Self {
        Self { topics: topics.collect(), any: false }
    }

    pub(crate) fn covers(&self, topic: &str) -> bool {
        self.any || self.topics.contains(topic)
    }
}

/// Collects the subscriptions of all members. The result is empty for other protocol types.
pub(crate) fn subscribed_by(group: &GroupMetadata) -> Subscribed {
    let mut all = Subscribed::default();
    for member in group.members.iter().filter(|_| is_consumer_protocol(group)) {
        match topics(&member.subscription) {
            Some(topics) => all.topics.extend(topics),
            None => all.any = true,
        }
    }
    all
}

/// Whether the group uses the consumer protocol. For other groups, the broker cannot determine which topics they read.
pub(crate) fn is_consumer_protocol(group: &GroupMetadata) -> bool {
    group.protocol_type == CONSUMER
}

/// Parses the topic list of a `ConsumerProtocolSubscription`. All versions start with the same fields.
fn topics(subscription: &Bytes) -> Option<Vec<String>> {
    let mut reader = Reader::new(subscription.clone(), 0, false);
    let _version: i16 = reader.get().ok()?;
    reader.get().ok()
}

/// The name of a topic and some of its partitions.
#[derive(Debug)]
pub(crate) struct NamedPartitions(String, Vec<i32>);

impl Wire for NamedPartitions {
    fn write(&self, w: &mut Writer) {
        w.put(&self.0);
        w.put(&self.1);
    }

    fn read(r: &mut Reader) -> Result<Self, Flaw> {
        Ok(Self(r.get()?, r.get()?))
    }
}

/// A `ConsumerProtocolSubscription`, without the data of its assignor.
#[derive(Debug)]
pub(crate) struct Subscription {
    pub(crate) topics: Vec<String>,
    /// The partitions that a cooperative consumer keeps while it rejoins.
    pub(crate) owned: Vec<NamedPartitions>,
    pub(crate) rack: Option<String>,
}

impl Subscription {
    /// Returns `None` if a field of the subscription's version is missing or malformed.
    pub(crate) fn parse(metadata: &Bytes) -> Option<Self> {
        let mut reader = Reader::new(metadata.clone(), 0, false);
        let version = reader.get::<i16>().ok().filter(|version| *version >= 0)?;
        let topics = reader.get().ok()?;
        skip_user_data(&mut reader)?;
        let owned = reader.get_if(version >= 1, Vec::new()).ok()?;
        let _generation: i32 = reader.get_if(version >= 2, -1).ok()?;
        let rack: Option<String> = reader.get_if(version >= 3, None).ok()?;
        Some(Self { topics, owned, rack: rack.filter(|rack| !rack.is_empty()) })
    }
}

/// Skips the data of an assignor, and returns whether there was any.
fn skip_user_data(reader: &mut Reader) -> Option<bool> {
    let length = usize::try_from(reader.get::<i32>().ok()?).unwrap_or(0);
    reader.slice(length).ok().map(|data| !data.is_empty())
}

/// Parses a `ConsumerProtocolAssignment`. Returns its partitions, and whether it has data for an assignor.
pub(crate) fn parse_assignment(assignment: &Bytes) -> Option<(Vec<NamedPartitions>, bool)> {
    let mut reader = Reader::new(assignment.clone(), 0, false);
    reader.get::<i16>().ok().filter(|version| *version >= 0)?;
    Some((reader.get().ok()?, skip_user_data(&mut reader)?))
}

/// Encodes a `ConsumerProtocolAssignment` in the version of the member's `subscription`. Omits unknown topics.
pub(crate) fn encode_assignment(
    image: &Image,
    subscription: &Bytes,
    partitions: impl Iterator<Item = Partition>,
) -> Bytes {
    let version = subscription.first_chunk().map_or(0, |bytes| i16::from_be_bytes(*bytes));
    let named = |(id, indexes)| Some(NamedPartitions(image.topic(id)?.name.clone(), indexes));
    let mut writer = Writer::new(0, false);
    writer.put(&version.clamp(0, NEWEST_VERSION));
    writer.put(&by_topic(partitions).into_iter().filter_map(named).collect::<Vec<_>>());
    // The assignor's data is null.
    writer.put(&-1_i32);
    writer.into_bytes()
}

/// The named partitions that exist.
pub(crate) fn resolve(image: &Image, named: &[NamedPartitions]) -> Partitions {
    let mut partitions = Partitions::new();
    for NamedPartitions(name, indexes) in named {
        let Some(topic) = image.topic_named(name) else { continue };
        let known = indexes.iter().filter(|index| (0..topic.partition_count()).contains(*index));
        partitions.extend(known.map(|index| (topic.id, *index)));
    }
    partitions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_parsed_from_any_version() {
        let bytes = [0, 3, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 0, 9, 9];
        assert_eq!(topics(&Bytes::copy_from_slice(&bytes)), Some(vec!["t".to_owned()]));
        assert_eq!(topics(&Bytes::from_static(&[0, 3, 0, 0, 9])), None);
    }
}
