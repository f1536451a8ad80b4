//! Describes the requests and responses of transactions.

use tidelog_properties::Subject;
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::{RequestBody, ResponseBody};

use super::{Describer, producer};
use crate::recording::event::{Description, Weight};

impl Describer<'_> {
    pub(super) fn transaction_request(&self, request: &RequestBody) -> Option<Description> {
        let (id, (producer_id, epoch), fields) = match request {
            RequestBody::InitProducerId(it) => {
                let fields = Description::new(format!("timeout {} ms", it.transaction_timeout_ms));
                (it.transactional_id.as_ref()?, (it.producer_id, it.producer_epoch), fields.weight(Weight::Major))
            }
            RequestBody::AddPartitionsToTxn(it) => {
                let partitions = self.list(it.v3_and_below_topics.iter().flat_map(|topic| {
                    let name = (topic.name.as_str(), TopicId::ZERO);
                    topic.partitions.iter().map(move |index| self.in_partition(name, *index, str::to_owned))
                }));
                let sender = (it.v3_and_below_producer_id, it.v3_and_below_producer_epoch);
                (&it.v3_and_below_transactional_id, sender, partitions)
            }
            RequestBody::AddOffsetsToTxn(it) => {
                (&it.transactional_id, (it.producer_id, it.producer_epoch), Description::new(&it.group_id))
            }
            RequestBody::TxnOffsetCommit(it) => {
                let offsets = self.list(it.topics.iter().flat_map(|topic| {
                    let name = (topic.name.as_str(), topic.topic_id);
                    topic.partitions.iter().map(move |it| self.committed(name, it.partition_index, it.committed_offset))
                }));
                let fields = offsets.map(|offsets| format!("{}, {offsets}", it.group_id));
                let fields = fields.about(Subject::ConsumerGroup(it.group_id.clone())).weight(Weight::Major);
                (&it.transactional_id, (it.producer_id, it.producer_epoch), fields)
            }
            RequestBody::EndTxn(it) => {
                let fields = Description::new(if it.committed { "commit" } else { "abort" });
                (&it.transactional_id, (it.producer_id, it.producer_epoch), fields.weight(Weight::Major))
            }
            _ => return None,
        };
        let sender = if producer_id < 0 { Description::new("a new instance") } else { producer(producer_id, epoch) };
        let description = fields.map(|fields| format!("{id}, {}, {fields}", sender.text));
        Some(description.about(Subject::TransactionalId(id.clone())).tagged(sender.tags))
    }
}

pub(super) fn response(response: &ResponseBody) -> Option<Description> {
    match response {
        ResponseBody::InitProducerId(init) => Some(producer(init.producer_id, init.producer_epoch)),
        ResponseBody::EndTxn(end) if end.producer_id >= 0 => {
            Some(producer(end.producer_id, end.producer_epoch).map(|producer| format!("success, now {producer}")))
        }
        _ => None,
    }
}
