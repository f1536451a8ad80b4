//! Waits for the queries that write the inputs of another, so that it does not miss results that are on their way.
//!
//! A *pass* visits those queries, the most distant first. It looks up the ends of each one's inputs, and waits until
//! the query's consumer group has reached them. The results of all earlier records are then committed.
//! The metadata of those offsets has the times up to which the query's output is complete, and the phase of its snapshot.

use std::collections::BTreeMap;

use tidelog_client::link::Link;
use tidelog_client::{CallId, ErrorCode, IsolationLevel, OffsetSpec, Operation, Outcome, Topic};
use tidelog_protocol::time::{Duration, Instant};
use tidelog_sql::catalog::{Catalog, Query};
use tidelog_sql::engine::{Phase, Times};
use tidelog_sql::plan::Input;
use tidelog_sql::source::SourceKind;

use super::api::is_permanent;
use super::lookups::Key;
use crate::round::CallResult;
use crate::service::Service;

/// The least and the longest pause between two lookups. It grows with the time waited.
const PAUSE: (Duration, Duration) = (Duration::from_millis(5), Duration::from_secs(1));
/// A longer wait is reported.
const SLOW_WAIT: Duration = Duration::from_secs(3);

/// Returns the queries that a query waits for, each after those that write its own inputs.
///
/// Only a record of a stream can miss another. A query on Flink does not commit its positions past transaction markers.
pub(crate) fn awaited<'a>(query: &Query, catalog: &'a Catalog) -> Vec<&'a Query> {
    let inputs = &query.plan.inputs;
    let is_stream = |input: &Input| usize::from(input.source.kind == SourceKind::Stream);
    let streams: usize = inputs.iter().map(is_stream).sum();
    let awaited = inputs.iter().filter(|input| streams > is_stream(input));
    let mut writers = catalog.upstream(awaited.map(|input| input.source.topic.as_str()));
    writers.retain(|writer| writer.plan.flink.is_none() && query.plan.flink.is_none());
    writers
}

/// Returns the queries whose results reach the streams of a query, in the same order.
pub(crate) fn stream_writers<'a>(query: &Query, catalog: &'a Catalog) -> Vec<&'a Query> {
    let streams = query.plan.inputs.iter().filter(|input| input.source.kind == SourceKind::Stream);
    let mut writers = catalog.upstream(streams.map(|input| input.source.topic.as_str()));
    writers.retain(|writer| writer.plan.flink.is_none() && query.plan.flink.is_none());
    writers
}

/// Returns the queries whose results reach any input of a query, in the same order.
pub(crate) fn all_writers<'a>(query: &Query, catalog: &'a Catalog) -> Vec<&'a Query> {
    let mut writers = catalog.upstream(query.plan.inputs.iter().map(|input| input.source.topic.as_str()));
    writers.retain(|writer| writer.plan.flink.is_none() && query.plan.flink.is_none());
    writers
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Writer {
    id: String,
    group: String,
    topics: Vec<String>,
    pub(super) output: String,
}

impl Writer {
    pub(crate) fn new(service: &Service, query: &Query) -> Self {
        let topics = query.plan.inputs.iter().map(|input| input.source.topic.clone()).collect();
        let output = query.plan.sink().map(|sink| sink.topic.clone()).unwrap_or_default();
        Self { id: query.id.clone(), group: service.consumer_group(query), topics, output }
    }
}

/// One pass.
#[derive(Debug)]
pub(super) struct Pass {
    pub(super) began_at: Instant,
    /// For each output, the times of its writers, unless one has published none.
    pub(super) times: BTreeMap<String, Option<Times>>,
    /// The same for the least phase of their snapshots.
    pub(super) phases: BTreeMap<String, Option<Phase>>,
    /// The writer that it waits for.
    index: usize,
    /// The ends of its inputs. They are looked up again each time, because a log may be truncated.
    ends: BTreeMap<Key, i64>,
    calls: BTreeMap<CallId, Option<CallResult>>,
    retry_at: Instant,
}

impl Pass {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            began_at: now,
            times: BTreeMap::new(),
            phases: BTreeMap::new(),
            index: 0,
            ends: BTreeMap::new(),
            calls: BTreeMap::new(),
            retry_at: now,
        }
    }

    pub(super) fn owns(&self, call: CallId) -> bool {
        self.calls.contains_key(&call)
    }

    pub(super) fn on_completed(&mut self, call: CallId, result: CallResult) {
        self.calls.entry(call).and_modify(|slot| *slot = Some(result));
    }

    /// Returns whether the pass has ended.
    pub(super) fn drive(&mut self, now: Instant, writers: &[Writer], link: &mut Link) -> bool {
        while let Some(writer) = writers.get(self.index) {
            if now < self.retry_at || self.calls.values().any(Option::is_none) {
                return false;
            }
            let results: Vec<CallResult> = std::mem::take(&mut self.calls).into_values().flatten().collect();
            let operations = match &results[..] {
                [] => vec![Operation::Describe { topics: Some(writer.topics.clone()) }],
                [Ok(Outcome::Cluster { topics, .. })] => lookups(writer, topics).unwrap_or_default(),
                _ if self.has_reached(&results) => {
                    let metadata = metadata(&results).unwrap_or_default();
                    let times: Option<Times> = serde_json::from_str(metadata).ok();
                    let known = self.times.entry(writer.output.clone()).or_insert(times);
                    *known = known.zip(times).map(|(known, times)| known.merge(times));
                    let phase = published_phase(metadata);
                    let least = self.phases.entry(writer.output.clone()).or_insert(phase);
                    *least = phase.min(*least);
                    self.index += 1;
                    self.ends.clear();
                    continue;
                }
                _ => Vec::new(),
            };
            if operations.is_empty() {
                self.retry_at = now + Duration(now.since(self.began_at).0 / 4).clamp(PAUSE.0, PAUSE.1);
            }
            self.calls.extend(operations.into_iter().map(|operation| (link.call(operation), None)));
        }
        true
    }

    /// A writer that the server may not look at is not waited for.
    fn has_reached(&mut self, results: &[CallResult]) -> bool {
        let mut committed = BTreeMap::new();
        let mut is_complete = true;
        let mut ends = BTreeMap::new();
        for result in results {
            match result {
                Ok(Outcome::GroupOffsets { offsets }) => {
                    committed.extend(offsets.iter().map(|it| ((it.topic.clone(), it.partition), it.next.0)));
                }
                Ok(Outcome::PartitionOffsets { offsets }) => {
                    for found in offsets {
                        let end = found.offset.clone().ok().flatten();
                        is_complete &= end.is_some();
                        ends.extend(end.map(|end| ((found.topic.clone(), found.partition), end.0)));
                    }
                }
                Err(failure) if is_permanent(failure) => return true,
                _ => is_complete = false,
            }
        }
        for (key, end) in &mut ends {
            *end = *self.ends.entry(key.clone()).and_modify(|first| *first = *end.min(first)).or_insert(*end);
        }
        is_complete && ends.iter().all(|(key, end)| *end <= committed.get(key).copied().unwrap_or(0))
    }

    pub(super) fn obstacle(&self, now: Instant, writers: &[Writer]) -> Option<String> {
        let writer = writers.get(self.index)?;
        (self.began_at + SLOW_WAIT <= now).then(|| format!("waiting for query {} to process its input", writer.id))
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.calls.is_empty().then_some(self.retry_at)
    }
}

fn metadata(results: &[CallResult]) -> Option<&str> {
    let Some(Ok(Outcome::GroupOffsets { offsets })) = results.last() else { return None };
    offsets.iter().filter_map(|offset| offset.metadata.as_deref()).find(|text| !text.is_empty())
}

fn published_phase(metadata: &str) -> Option<Phase> {
    let mut json: serde_json::Value = serde_json::from_str(metadata).ok()?;
    serde_json::from_value(json.get_mut("snapshot")?.take()).ok()
}

/// Returns `None` while a partition has no leader. A topic that does not exist has no records to wait for.
fn lookups(writer: &Writer, topics: &[Topic]) -> Option<Vec<Operation>> {
    let mut by_leader: BTreeMap<i32, Vec<Key>> = BTreeMap::new();
    for topic in topics {
        if topic.error == ErrorCode::LeaderNotAvailable {
            return None;
        }
        for (index, partition) in (0..).zip(&topic.partitions) {
            by_leader.entry(partition.leader?).or_default().push((topic.name.clone(), index));
        }
    }
    let level = IsolationLevel::ReadCommitted;
    let ends =
        |(broker, partitions)| Operation::ListPartitionOffsets { broker, partitions, at: OffsetSpec::Latest, level };
    Some(by_leader.into_iter().map(ends).chain([Operation::ListGroupOffsets { group: writer.group.clone() }]).collect())
}
