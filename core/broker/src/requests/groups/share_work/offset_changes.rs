//! AlterShareGroupOffsets and DeleteShareGroupOffsets, as changes to a group's topics and as responses.

use std::collections::{BTreeMap, BTreeSet};

use crate::controller::image::{Image, Rejection};
use crate::coordinator::groups::partitions::Partition;
use crate::coordinator::groups::share_topics::{SHARE_TOPICS_MAX, ShareChange, ShareTopics};
use crate::id::{Offset, TopicId};
use crate::kafka::messages::*;
use crate::kafka::{ApiKey, ErrorCode, ResponseBody};

/// The result for one requested topic.
#[derive(Debug)]
struct TopicResult {
    name: String,
    id: TopicId,
    /// Each partition of an alteration, with the reason if it was rejected. A deletion has one item for the whole topic.
    items: Vec<(i32, Option<(ErrorCode, &'static str)>)>,
}

const UNKNOWN: (ErrorCode, &str) = (ErrorCode::UnknownTopicOrPartition, "The topic or partition does not exist.");
const NO_OFFSETS: (ErrorCode, &str) = (ErrorCode::UnknownTopicOrPartition, "The group has no offsets in the topic.");
const NEGATIVE: (ErrorCode, &str) = (ErrorCode::InvalidRequest, "A start offset cannot be negative.");
const TOO_MANY_TOPICS: (ErrorCode, &str) =
    (ErrorCode::PolicyViolation, "A share group can have offsets in at most 10,000 topics. Delete some of them first.");
const TOO_MANY_GROUPS: (ErrorCode, &str) =
    (ErrorCode::GroupMaxSizeReached, "The partition has the maximum number of share groups. Delete one of them first.");
const _: () = assert!(SHARE_TOPICS_MAX == 10_000);

/// A request whose intents are stored in its group.
#[derive(Debug, Default)]
pub(in crate::requests::groups) struct OffsetChange {
    results: Vec<TopicResult>,
    /// The partitions that got an intent.
    pub(in crate::requests::groups) partitions: BTreeSet<Partition>,
    /// Those of them that refused it, because they have too many share groups.
    pub(in crate::requests::groups) refused: BTreeSet<Partition>,
}

impl OffsetChange {
    pub(in crate::requests::groups) fn alter(
        image: &Image,
        topics: &mut ShareTopics,
        requested: Vec<AlterShareGroupOffsetsRequestTopic>,
    ) -> Self {
        let mut change = Self::default();
        for AlterShareGroupOffsetsRequestTopic { topic_name: name, partitions, .. } in requested {
            let info = image.topic_named(&name);
            let mut request = |index: i32, start: i64| {
                let info = info.filter(|info| (0..info.partition_count()).contains(&index)).ok_or(UNKNOWN)?;
                if start < 0 {
                    return Err(NEGATIVE);
                }
                let topic = topics.topic_mut(info.id, &info.name, info.partition_count()).ok_or(TOO_MANY_TOPICS)?;
                topic.request(index, ShareChange::Alter(Offset(start)));
                change.partitions.insert((info.id, index));
                Ok(())
            };
            let items =
                partitions.iter().map(|it| (it.partition_index, request(it.partition_index, it.start_offset).err()));
            let items = items.collect();
            change.results.push(TopicResult { name, id: info.map_or(TopicId::ZERO, |info| info.id), items });
        }
        change
    }

    pub(in crate::requests::groups) fn delete(
        image: &Image,
        topics: &mut ShareTopics,
        requested: Vec<DeleteShareGroupOffsetsRequestTopic>,
    ) -> Self {
        let mut change = Self::default();
        // A topic that is named twice is visited once.
        let mut errors = BTreeMap::new();
        for DeleteShareGroupOffsetsRequestTopic { topic_name: name, .. } in requested {
            let id = image.topic_named(&name).map_or(TopicId::ZERO, |info| info.id);
            let error = *errors.entry(id).or_insert_with(|| {
                let Some(topic) = topics.get(id) else {
                    return Some(if id == TopicId::ZERO { UNKNOWN } else { NO_OFFSETS });
                };
                change.partitions.extend(topic.partitions().map(|index| (id, index)));
                topics.request_deletion(id, |_| true);
                None
            });
            change.results.push(TopicResult { name, id, items: vec![(0, error)] });
        }
        change
    }

    /// Builds the response once all partitions have applied their intents.
    pub(in crate::requests::groups) fn into_response(self, api: ApiKey) -> ResponseBody {
        let fields = |error: Option<(ErrorCode, &str)>| {
            error.map_or((0, None), |(error, message)| (error.code(), Some(message.to_owned())))
        };
        if api == ApiKey::DeleteShareGroupOffsets {
            let topics = self.results.into_iter().map(|TopicResult { name, id, items }| {
                let (error_code, error_message) = fields(items.first().and_then(|(_, error)| *error));
                DeleteShareGroupOffsetsResponseTopic { topic_name: name, topic_id: id, error_code, error_message }
            });
            return DeleteShareGroupOffsetsResponse { responses: topics.collect(), ..Default::default() }.into();
        }
        let topics = self.results.into_iter().map(|TopicResult { name, id, items }| {
            let partitions = items.into_iter().map(|(index, error)| {
                let refusal = self.refused.contains(&(id, index)).then_some(TOO_MANY_GROUPS);
                let (error_code, error_message) = fields(error.or(refusal));
                AlterShareGroupOffsetsResponsePartition { partition_index: index, error_code, error_message }
            });
            AlterShareGroupOffsetsResponseTopic { topic_name: name, topic_id: id, partitions: partitions.collect() }
        });
        AlterShareGroupOffsetsResponse { responses: topics.collect(), ..Default::default() }.into()
    }
}

/// The response to a request that failed as a whole.
pub(in crate::requests::groups) fn failure(api: ApiKey, Rejection { error, message }: Rejection) -> ResponseBody {
    let error_code = error.code();
    let error_message = Some(message);
    if api == ApiKey::DeleteShareGroupOffsets {
        DeleteShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }.into()
    } else {
        AlterShareGroupOffsetsResponse { error_code, error_message, ..Default::default() }.into()
    }
}
