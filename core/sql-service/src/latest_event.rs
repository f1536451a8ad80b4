//! Reads the latest change event of a topic, from which a statement takes the schema that Connect's JSON has in it.

use std::collections::BTreeMap;
use std::task::{Poll, ready};

use bytes::Bytes;
use tidelog_client::{Offset, RawFetch, call};
use tidelog_protocol::kafka::batch::Record;
use tidelog_protocol::time::Duration;
use tidelog_schemas::client::{Part, Query};
use tidelog_spi::truncate::Truncation;
use tidelog_sql::format::{Lookup, Registry};

use crate::access::{self, Right, Topics};
use crate::context::Context;
use crate::response::{Error, Result};

/// How far before the end of each partition the attempts start. Its last offsets may be tombstones or the ends of
/// transactions.
const DISTANCES: [i64; 4] = [16, 1_024, 65_536, i64::MAX];
const FETCH_BYTES: i32 = 1024 * 1024;

/// Adds the latest events to a registry.
struct WithEvents<'a> {
    registry: &'a mut dyn Registry,
    /// By topic, those that have been read.
    events: &'a BTreeMap<String, Option<Record>>,
    /// Receives another topic whose event is needed.
    wanted: &'a mut Option<String>,
}

impl Registry for WithEvents<'_> {
    fn get(&mut self, query: &Query) -> Lookup {
        self.registry.get(query)
    }

    fn latest_record(&mut self, topic: &str, part: Part) -> Option<Bytes> {
        if !self.events.contains_key(topic) {
            *self.wanted = Some(topic.to_owned());
        }
        let event = self.events.get(topic)?.as_ref()?;
        if part == Part::Key { event.key.clone() } else { event.value.clone() }
    }
}

/// Repeats an operation until it has all the schemas and events that it needs.
pub(crate) fn with_events<T>(
    cx: &mut Context<'_>,
    mut operation: impl FnMut(&mut dyn Registry) -> T,
) -> Poll<Result<T>> {
    let mut events = BTreeMap::new();
    loop {
        let mut wanted = None;
        let result = ready!(access::with_schemas(cx, |registry| {
            operation(&mut WithEvents { registry, events: &events, wanted: &mut wanted })
        }))?;
        let Some(topic) = wanted else { return Poll::Ready(Ok(result)) };
        let event = ready!(read(cx, &topic))?;
        events.insert(topic, event);
    }
}

/// Reads as the caller. A topic that does not exist has no event.
fn read(cx: &mut Context<'_>, name: &str) -> Poll<Result<Option<Record>>> {
    ready!(access::require(cx, [(name, Right::Read)]))?;
    let topics = ready!(Topics::describe(cx, [name]))?;
    let Some(topic) = topics.get(name) else { return Poll::Ready(Ok(None)) };
    let offsets = ready!(access::read_offsets(cx, [topic]));
    let failed = |failure| Error::kafka(format!("read the topic {name}"), &failure);
    let mut latest: Option<Record> = None;
    for distance in DISTANCES {
        let mut calls = Vec::new();
        for partition in &topic.partitions {
            let Some((leader, range)) = partition.leader.zip(offsets.get(&(name.to_owned(), partition.partition)))
            else {
                let error = Error::unavailable(format!("Cannot read the end of {name}-{}", partition.partition));
                return Poll::Ready(Err(error.hint("Try again.")));
            };
            let fetch = RawFetch {
                topic: name.to_owned(),
                topic_id: topic.id,
                partition: partition.partition,
                leader_epoch: partition.leader_epoch,
                offset: range.start.max(Offset(range.end.0.saturating_sub(distance))),
                last_epoch: -1,
                max_bytes: FETCH_BYTES,
            };
            calls.push(call::fetch_raw(leader, vec![fetch], Duration::ZERO));
        }
        for response in ready!(cx.call_all(calls)) {
            for fetched in response.map_err(failed)? {
                let data = fetched.data.map_err(failed)?;
                let batches = data.batches().flatten().filter(|(view, _)| !view.header().is_control());
                for record in batches.flat_map(|(view, _)| view.records().unwrap_or_default()) {
                    // A truncate has no key of its own, so the event with a row is preferred.
                    let rank = |record: &Record| (record.key.is_some(), record.timestamp);
                    let is_event = record.value.is_some() && Truncation::of(&record.headers).is_none();
                    if is_event && latest.as_ref().is_none_or(|latest| rank(latest) <= rank(&record)) {
                        latest = Some(record);
                    }
                }
            }
        }
        if latest.is_some() {
            break;
        }
    }
    Poll::Ready(Ok(latest))
}
