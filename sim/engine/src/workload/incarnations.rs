//! Determines which incarnation of a recreated topic received each record. Each incarnation has its own topic id.
//!
//! Clients produce by name, and a broker with stale metadata may still append to an incarnation that has been deleted.
//! The acknowledgement does not identify the incarnation, but the simulator can inspect the broker's metadata image. If
//! the name maps to the same id at the request and at the response, that incarnation received the record: an image
//! never goes back while a broker runs, and topic ids are never reused.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_broker::broker::Broker;
use tidelog_protocol::id::{ConnId, RequestId, TopicId};
use tidelog_protocol::kafka::batch::{Batch, Check, views};
use tidelog_protocol::kafka::{ErrorCode, Request, RequestBody, ResponseBody};

/// Returns the unique number at the start of a record value, if it has one.
pub(crate) fn number(value: Option<&[u8]>) -> Option<u64> {
    let head = value?.first_chunk::<8>()?;
    Some(u64::from_be_bytes(*head))
}

/// One partition of a Produce request in flight.
#[derive(Debug)]
struct PendingPartition {
    topic: String,
    partition: i32,
    id: TopicId,
    values: Vec<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct TopicIncarnations {
    /// The names of the topics that are deleted and recreated.
    recreated: BTreeSet<String>,
    /// The pending requests, by broker index and incarnation, connection and id.
    open: BTreeMap<((u32, u64), ConnId, RequestId), Vec<PendingPartition>>,
    /// The incarnations that acknowledged each record value.
    acknowledged_by: BTreeMap<u64, BTreeSet<TopicId>>,
}

fn values(batch: &Batch) -> Vec<u64> {
    let records = views(batch.bytes(), Check::Header).flatten().filter_map(|view| view.records().ok()).flatten();
    records.filter_map(|record| number(record.value.as_deref())).collect()
}

impl TopicIncarnations {
    pub(crate) fn new(recreated: BTreeSet<String>) -> Self {
        Self { recreated, ..Self::default() }
    }

    /// Must be called just before a broker handles a request.
    pub(crate) fn on_request(
        &mut self,
        process: (u32, u64),
        broker: &Broker,
        conn: ConnId,
        id: RequestId,
        request: &Request,
    ) {
        let RequestBody::Produce(produce) = &request.body else {
            return;
        };
        let mut batches = request.batches.iter();
        let mut parts = Vec::new();
        for topic in &produce.topic_data {
            for partition in &topic.partition_data {
                let Some(Ok(batch)) = batches.next() else { continue };
                if !self.recreated.contains(&topic.name) {
                    continue;
                }
                if let Some((id, _)) = broker.inspect().topic(&topic.name) {
                    let (topic, partition) = (topic.name.clone(), partition.index);
                    parts.push(PendingPartition { topic, partition, id, values: values(batch) });
                }
            }
        }
        if !parts.is_empty() {
            self.open.insert((process, conn, id), parts);
        }
    }

    /// Must be called when a broker sends a response.
    pub(crate) fn on_response(
        &mut self,
        process: (u32, u64),
        broker: &Broker,
        conn: ConnId,
        id: RequestId,
        body: &ResponseBody,
    ) {
        let ResponseBody::Produce(response) = body else {
            return;
        };
        for part in self.open.remove(&(process, conn, id)).unwrap_or_default() {
            let of_topic = response.responses.iter().filter(|topic| topic.name == part.topic);
            let mut of_partition = of_topic.flat_map(|topic| &topic.partition_responses);
            let succeeded = of_partition
                .any(|result| result.index == part.partition && result.error_code == ErrorCode::None.code());
            if succeeded && broker.inspect().topic(&part.topic).is_some_and(|(now, _)| now == part.id) {
                part.values.iter().for_each(|value| {
                    self.acknowledged_by.entry(*value).or_default().insert(part.id);
                });
            }
        }
    }

    /// Whether the topic with this name is deleted and recreated.
    pub(crate) fn is_recreated(&self, name: &str) -> bool {
        self.recreated.contains(name)
    }

    /// Returns the incarnation that acknowledged a value, if exactly one did.
    pub(crate) fn of(&self, value: u64) -> Option<TopicId> {
        let ids = self.acknowledged_by.get(&value)?;
        if ids.len() == 1 { ids.first().copied() } else { None }
    }
}

/// Returns the name under which histories record a topic incarnation.
pub(crate) fn label(name: &str, id: TopicId) -> String {
    format!("{name}#{id}")
}
