//! Describes the requests with which share groups fetch and acknowledge records, and reset their offsets.

use tidelog_client::AcknowledgeType;
use tidelog_properties::Subject;
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::RequestBody;
use tidelog_protocol::kafka::messages::{
    AcknowledgementBatch, ShareFetchPartitionResponse, ShareFetchResponse, ShareFetchTopic,
};

use super::group_requests::member;
use super::{Describer, error_name, offsets};
use crate::recording::event::{Description, Tag, Weight};

impl Describer<'_> {
    pub(super) fn share_request(&self, request: &RequestBody) -> Option<Description> {
        let (group, fields) = match request {
            RequestBody::ShareFetch(it) => {
                (it.group_id.as_ref()?, self.in_session(it.member_id.as_ref()?, it.share_session_epoch, &it.topics))
            }
            RequestBody::ShareAcknowledge(it) => {
                (it.group_id.as_ref()?, self.in_session(it.member_id.as_ref()?, it.share_session_epoch, &it.topics))
            }
            RequestBody::AlterShareGroupOffsets(alter) => {
                let starts = alter.topics.iter().flat_map(|topic| {
                    let name = (topic.topic_name.as_str(), TopicId::ZERO);
                    topic.partitions.iter().map(move |it| self.committed(name, it.partition_index, it.start_offset))
                });
                (&alter.group_id, self.list(starts).weight(Weight::Major))
            }
            RequestBody::DeleteShareGroupOffsets(delete) => {
                let topics = delete.topics.iter().map(|it| Description::new(it.topic_name.clone()));
                (&delete.group_id, self.list(topics).weight(Weight::Major))
            }
            _ => return None,
        };
        Some(fields.map(|fields| format!("{group}, {fields}")).about(Subject::ConsumerGroup(group.clone())))
    }

    fn in_session(&self, id: &str, epoch: i32, topics: &[ShareFetchTopic]) -> Description {
        let partitions = topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it)));
        let acknowledgements = self.list(partitions.flat_map(|(topic, partition)| {
            let batches = partition.acknowledgement_batches.iter();
            batches.map(move |batch| self.acknowledgement((topic, partition.partition_index), batch))
        }));
        let separator = if acknowledgements.text.is_empty() { "" } else { ", " };
        let weight = if epoch <= 0 { Weight::Normal } else { acknowledgements.weight };
        member(id)
            .map(|member| format!("{member}, session epoch {epoch}{separator}{}", acknowledgements.text))
            .tagged(acknowledgements.tags)
            .weight(weight)
    }

    fn acknowledgement(&self, (topic, index): (TopicId, i32), batch: &AcknowledgementBatch) -> Description {
        let name =
            |code: &i8| AcknowledgeType::ALL.into_iter().find(|it| it.code() == *code).map_or("gap", |it| it.name());
        let kinds: Vec<&str> = batch.acknowledge_types.iter().map(name).collect();
        let (partition, group) = self.partition(("", topic), index);
        let range = batch.first_offset..=batch.last_offset;
        Description::new(format!("{} {} of {partition}", kinds.join("/"), offsets(&range)))
            .tagged(group.map(|group| Tag::Offsets(group, range)))
    }

    pub(super) fn share_fetch_response(&self, fetch: &ShareFetchResponse) -> Description {
        let partitions =
            fetch.responses.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it)));
        let results = self.list(partitions.flat_map(|(topic, data)| self.share_results(topic, data)));
        results.map(|text| if text.is_empty() { "no records" } else { text }.to_owned())
    }

    fn share_results(&self, topic: TopicId, data: &ShareFetchPartitionResponse) -> Vec<Description> {
        let (name, group) = self.partition(("", topic), data.partition_index);
        let errors = [(data.acknowledge_error_code, "the acknowledgements of "), (data.error_code, "")];
        let errors = errors.into_iter().filter(|(code, _)| *code != 0).map(|(code, what)| {
            Description::new(format!("{} for {what}{name}", error_name(code))).tagged(group.map(Tag::Group))
        });
        let acquired = data.acquired_records.iter().map(|it| {
            let range = it.first_offset..=it.last_offset;
            Description::new(format!("{} of {name}, delivery {}", offsets(&range), it.delivery_count))
                .tagged(group.map(|group| Tag::Offsets(group, range)))
        });
        errors.chain(acquired).collect()
    }
}
