//! The source offsets that the runtime stores. They are those of MirrorMaker 2, with the ids of both topics and the
//! leader epoch added.

use serde_json::Value as Json;
use tidelog_client::OffsetSpec;
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_spi::{SourceOffset, SourcePartition};

use crate::formats::TopicIds;

pub(crate) const EXPECTED: &str = "the partition must have \"cluster\", \"topic\" and \"partition\", and the \
     offset must have \"offset\", the offset of the last copied record or -1";
const ID_KEYS: [&str; 2] = ["topic_id", "target_topic_id"];
const EPOCH_KEY: &str = "leader_epoch";

/// The name of a source topic, and the index of a partition.
pub(crate) type PartitionKey = (String, i32);

/// Where to continue in a partition.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    pub(super) next: OffsetSpec,
    pub(super) ids: TopicIds,
}

/// Returns the cluster alias, the partition and its position, or `None` if they are invalid.
pub(crate) fn parse<'a>(
    partition: &'a SourcePartition,
    offset: &SourceOffset,
) -> Option<(&'a str, PartitionKey, Position)> {
    let index = i32::try_from(partition.get("partition")?.as_u64()?).ok()?;
    let key = (partition.get("topic")?.as_str()?.to_owned(), index);
    let [source, target] = ID_KEYS.map(|key| match offset.get(key) {
        None => Some(TopicId::ZERO),
        Some(id) => u128::from_str_radix(id.as_str()?, 16).ok().map(|id| TopicId(id.to_be_bytes())),
    });
    let next = match offset.get("offset")?.as_i64()?.checked_add(1)? {
        ..0 => return None,
        // An operator's -1 means the start of the log, wherever that is.
        0 if !offset.contains_key(ID_KEYS[0]) => OffsetSpec::Earliest,
        next => OffsetSpec::Offset(Offset(next)),
    };
    Some((partition.get("cluster")?.as_str()?, key, Position { next, ids: [source?, target?] }))
}

pub(super) fn partition(cluster: &str, (topic, index): &PartitionKey) -> SourcePartition {
    let fields = [("cluster", Json::from(cluster)), ("topic", topic.as_str().into()), ("partition", (*index).into())];
    fields.map(|(key, value)| (key.to_owned(), value)).into()
}

pub(super) fn leader_epoch(offset: &SourceOffset) -> Option<i32> {
    offset.get(EPOCH_KEY)?.as_i64()?.try_into().ok()
}

pub(super) fn offset(next: Offset, ids: TopicIds, leader_epoch: Option<i32>) -> SourceOffset {
    let epoch = leader_epoch.map(|epoch| (EPOCH_KEY, epoch.into()));
    let ids = ID_KEYS.into_iter().zip(ids.map(|id| Json::from(format!("{:032x}", u128::from_be_bytes(id.0)))));
    ids.chain([("offset", (next.0 - 1).into())]).chain(epoch).map(|(key, value)| (key.to_owned(), value)).collect()
}
