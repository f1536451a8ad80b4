//! Remembers the transactional requests that brokers handle. The transaction checkers see only what clients see, so
//! their violations get the producer epochs and the arrival times of requests from here.

use std::collections::BTreeMap;

use tidelog_properties::{Details, Fact, Subject};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::kafka::{Request, RequestBody, ResponseBody};

use super::hooks::RequestKey;
use crate::workload::transactions::COPY_GROUP;

/// Partition indexes, each with an offset.
type Offsets = Vec<(i32, i64)>;

fn describe(offsets: &Offsets) -> String {
    let parts = offsets.iter().map(|(index, offset)| format!("offset {offset} of partition {index}"));
    parts.collect::<Vec<_>>().join(", ")
}

#[derive(Debug)]
enum Kind {
    Init { timeout_ms: i32 },
    Produce { topic: String, index: i32, offset: Option<i64> },
    End { commits: bool },
    Offsets(Offsets),
}

#[derive(Debug)]
struct Handled {
    at: u64,
    key: RequestKey,
    transactional_id: String,
    /// The producer id and epoch. For InitProducerId, those of a successful response.
    producer: Option<(i64, i16)>,
    kind: Kind,
}

impl Handled {
    fn fact(&self) -> Option<Fact> {
        let ((node, conn, _), id, (producer, epoch)) = (self.key, &self.transactional_id, self.producer?);
        let action = match &self.kind {
            Kind::Init { timeout_ms } => format!(
                "initializes {id} as producer {producer} with epoch {epoch} and a timeout of \
                 {timeout_ms} ms"
            ),
            Kind::Produce { topic, index, .. } => format!(
                "receives a transactional batch of {id} (producer {producer}, epoch {epoch}) for \
                 {topic}-{index}"
            ),
            Kind::Offsets(offsets) => {
                format!("receives {} as pending offsets of the transaction of {id}", describe(offsets))
            }
            Kind::End { commits } => {
                let result = if *commits { "commit" } else { "abort" };
                format!("receives EndTxn ({result}) of {id} with epoch {epoch} on connection {conn}")
            }
        };
        Some(Fact::broker(self.at, node, action))
    }
}

#[derive(Debug, Default)]
pub(crate) struct TransactionRequests {
    handled: Vec<Handled>,
    /// The position in `handled` of the first part of each request that has no response yet.
    pending: BTreeMap<RequestKey, usize>,
    /// The successful OffsetFetch responses for the group of the copy loop.
    fetches: Vec<(u64, NodeId, Offsets)>,
}

impl TransactionRequests {
    pub(crate) fn on_request(&mut self, at: u64, key: RequestKey, request: &Request) {
        let first = self.handled.len();
        let mut push = |id: &String, producer, kind| {
            self.handled.push(Handled { at, key, transactional_id: id.clone(), producer, kind });
        };
        match &request.body {
            RequestBody::InitProducerId(init) => {
                let Some(id) = &init.transactional_id else { return };
                push(id, None, Kind::Init { timeout_ms: init.transaction_timeout_ms });
            }
            RequestBody::Produce(produce) => {
                let Some(id) = &produce.transactional_id else { return };
                let partitions = produce
                    .topic_data
                    .iter()
                    .flat_map(|topic| topic.partition_data.iter().map(|it| (topic.name.clone(), it.index)));
                for ((topic, index), batch) in partitions.zip(&request.batches) {
                    let producer = batch.as_ref().ok().and_then(|it| Some((it.producer_id()?.0, it.producer_epoch())));
                    push(id, producer, Kind::Produce { topic, index, offset: None });
                }
            }
            RequestBody::TxnOffsetCommit(commit) => {
                let offsets = commit
                    .topics
                    .iter()
                    .flat_map(|it| &it.partitions)
                    .map(|it| (it.partition_index, it.committed_offset));
                push(
                    &commit.transactional_id,
                    Some((commit.producer_id, commit.producer_epoch)),
                    Kind::Offsets(offsets.collect()),
                );
            }
            RequestBody::EndTxn(end) => push(
                &end.transactional_id,
                Some((end.producer_id, end.producer_epoch)),
                Kind::End { commits: end.committed },
            ),
            _ => return,
        }
        self.pending.insert(key, first);
    }

    /// Records a response of a broker that started at `booted_at`. Earlier incarnations used the same request keys.
    pub(crate) fn on_response(&mut self, now: u64, key: RequestKey, booted_at: u64, response: &ResponseBody) {
        if let ResponseBody::OffsetFetch(fetch) = response {
            let topics = fetch.groups.iter().filter(|it| it.group_id == COPY_GROUP).flat_map(|it| &it.topics);
            let offsets: Offsets = topics
                .flat_map(|it| &it.partitions)
                .filter(|it| it.error_code == 0)
                .map(|it| (it.partition_index, it.committed_offset))
                .collect();
            self.fetches.extend((!offsets.is_empty()).then_some((now, key.0, offsets)));
        }
        let Some(first) = self.pending.remove(&key) else { return };
        let parts = self.handled[first..].iter_mut().take_while(|it| it.key == key && it.at >= booted_at);
        match response {
            ResponseBody::InitProducerId(init) if init.error_code == 0 => {
                parts.for_each(|it| (it.at, it.producer) = (now, Some((init.producer_id, init.producer_epoch))));
            }
            ResponseBody::Produce(produce) => {
                for (part, result) in parts.zip(produce.responses.iter().flat_map(|it| &it.partition_responses)) {
                    if let Kind::Produce { offset, .. } = &mut part.kind {
                        *offset = Some(result.base_offset);
                    }
                }
            }
            _ => {}
        }
    }

    /// Adds the requests that explain a violation of `rule`.
    pub(crate) fn explain(&self, rule: &str, mut details: Details) -> Details {
        let is_init = |it: &&Handled| matches!(it.kind, Kind::Init { .. }) && it.producer.is_some();
        let is_end = |it: &&Handled| matches!(it.kind, Kind::End { .. });
        let opening =
            matches!(rule, "stuck-lso" | "hanging-transaction").then(|| self.batch_of(&details.subjects)).flatten();
        details.subjects.extend(opening.map(|it| Subject::TransactionalId(it.transactional_id.clone())));
        let id =
            details.subjects.iter().find_map(|it| if let Subject::TransactionalId(id) = it { Some(id) } else { None });
        let until = |at: u64| self.handled.iter().filter(move |it| Some(&it.transactional_id) == id && it.at <= at);
        let end = details.facts.last().map_or(0, |fact| fact.at);
        let related: Vec<&Handled> = match (rule, opening) {
            ("zombie-write", _) => {
                let takeover = details.facts.get(1).and_then(|fact| until(fact.at).rfind(is_init));
                takeover.into_iter().chain(until(end).rfind(is_end)).collect()
            }
            ("copied-twice", _) => {
                // The offsets of the first transaction replace the fact that it began.
                let began = details.facts.remove(0).at;
                let offsets =
                    until(end).find(|it| it.at >= began && matches!(it.kind, Kind::Offsets(_))).and_then(Handled::fact);
                let fetch =
                    self.fetches.iter().find(|(at, ..)| (began..end).contains(at)).map(|(at, node, offsets)| {
                        Fact::broker(*at, *node, format!("responds to OffsetFetch with {}", describe(offsets)))
                    });
                return details.facts(offsets).facts(fetch);
            }
            ("intermediate-read", _) => until(end).rev().filter(is_end).take(2).collect(),
            (_, Some(batch)) => {
                let before =
                    if rule == "stuck-lso" { until(batch.at).rfind(is_init) } else { until(batch.at).rfind(is_end) };
                let after = until(end).filter(is_end).find(|it| it.at > batch.at);
                [before, Some(batch), after].into_iter().flatten().collect()
            }
            _ => Vec::new(),
        };
        let facts: Vec<Fact> = related.into_iter().filter_map(Handled::fact).collect();
        details.facts(facts)
    }

    /// Finds the batch that was acknowledged at the partition and offset with which `subjects` starts.
    fn batch_of(&self, subjects: &[Subject]) -> Option<&Handled> {
        let [Subject::Partition(name, partition), Subject::Offset(start), ..] = subjects else { return None };
        self.handled.iter().rfind(|it| match &it.kind {
            Kind::Produce { topic, index, offset } => (topic, index, *offset) == (name, partition, Some(*start)),
            _ => false,
        })
    }
}
