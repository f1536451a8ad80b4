//! The consumer workloads: one consumer tails every partition, one repeatedly seeks backwards, and a final one reads
//! the whole topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::{Value, json};
use tidelog_properties::history::{Op, OpId, Outcome, Poll, Process, Seen};

use crate::context::Context;
use crate::payload::Payload;
use crate::python::RpcClient;
use crate::rng::Rng;

/// librdkafka's errors for an out-of-range position under `auto.offset.reset=error`.
const POSITION_LOST: [&str; 2] = ["_AUTO_OFFSET_RESET", "OFFSET_OUT_OF_RANGE"];
const POLL_RECORDS: u32 = 500;
const POLL_WAIT: Duration = Duration::from_millis(300);

/// A record as reported by `client.py`.
#[derive(Deserialize)]
pub(crate) struct PolledRecord {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    #[serde(flatten)]
    pub(crate) payload: Payload,
}

/// The result of a poll as reported by `client.py`.
#[derive(Deserialize)]
pub(crate) struct PollResponse {
    pub(crate) records: Vec<PolledRecord>,
    /// The partitions whose end was reached, with their end offsets.
    pub(crate) ends: Vec<(i32, i64)>,
    errors: Vec<(i32, String)>,
}

/// A consumer and its position in each partition.
struct Reader<'a> {
    context: &'a Context,
    consumer: u64,
    client: RpcClient,
    positions: BTreeMap<i32, i64>,
    is_final: bool,
}

impl<'a> Reader<'a> {
    fn start(context: &'a Context, consumer: u64, is_final: bool) -> Result<Self, String> {
        let client =
            RpcClient::start(&context.python, &format!("consumer-{consumer}"), &config(&context.bootstrap, consumer))
                .map_err(|error| format!("cannot start consumer {consumer}: {error}"))?;
        let positions = (0..context.partitions).filter_map(|it| Some((i32::try_from(it).ok()?, 0))).collect();
        Ok(Self { context, consumer, client, positions, is_final })
    }

    /// Resumes from `positions`. The history records this as a new assignment if `reassign` is set, otherwise as a
    /// seek.
    fn assign(&mut self, reassign: bool) -> Result<(), String> {
        for (&partition, &offset) in &self.positions {
            let (consumer, topic) = (self.consumer, self.context.topic.clone());
            let op = match reassign {
                true => Op::Assign { consumer, topic, partition },
                false => Op::Seek { consumer, topic, partition, offset },
            };
            self.context.recorder.instant(Process(self.consumer), op);
        }
        let list: Vec<(i32, i64)> = self.positions.iter().map(|(&partition, &offset)| (partition, offset)).collect();
        let request = json!({"assign": list, "topic": self.context.topic});
        self.client.request(&request, Duration::from_secs(10))?.map(drop)
    }

    /// Polls once. Returns the partitions whose end was reached, with their end offsets.
    fn poll(&mut self) -> Result<Vec<(i32, i64)>, String> {
        let invoke = |(&partition, &from_offset): (&i32, &i64)| {
            let (consumer, topic, is_final) = (self.consumer, self.context.topic.clone(), self.is_final);
            let poll = Poll { consumer, topic, partition, from_offset, is_final };
            (partition, self.context.recorder.invoke(Process(consumer), Op::Poll(poll)))
        };
        let ids: BTreeMap<i32, OpId> = self.positions.iter().map(invoke).collect();
        let response = match self.client.request(&json!({"poll": POLL_RECORDS}), POLL_WAIT)? {
            Ok(response) => response,
            Err(error) => {
                for id in ids.into_values() {
                    self.context.recorder.complete(id, Outcome::Unknown { error: error.clone() });
                }
                return Ok(Vec::new());
            }
        };
        let response: PollResponse = serde_json::from_value(response)
            .map_err(|error| format!("invalid poll response from a client process: {error}"))?;
        let mut read: BTreeMap<i32, Vec<Seen>> = BTreeMap::new();
        for record in response.records {
            let seen = Seen {
                offset: record.offset,
                value: record.payload.number(),
                digest: record.payload.digest(),
                timestamp: record.payload.timestamp,
            };
            read.entry(record.partition).or_default().push(seen);
        }
        for (partition, id) in ids {
            let records = read.remove(&partition).unwrap_or_default();
            let position = self.positions.entry(partition).or_insert(0);
            let after = records.last().map_or(*position, |last| last.offset.saturating_add(1));
            let ends = response.ends.iter().filter(|(at, _)| *at == partition).map(|(_, end)| *end);
            *position = ends.fold(after, i64::max);
            self.context.recorder.complete(id, Outcome::Polled { records, next: *position });
        }
        let lost = response.errors.iter().any(|(_, error)| POSITION_LOST.iter().any(|name| error.starts_with(name)));
        if lost {
            self.context.note(|notes| notes.positions_lost += 1);
            self.assign(false)?;
        }
        Ok(response.ends)
    }
}

fn config(bootstrap: &str, consumer: u64) -> Value {
    json!({
        "bootstrap.servers": bootstrap,
        "group.id": format!("none-{consumer}"),
        "enable.auto.commit": false,
        "enable.partition.eof": true,
        "auto.offset.reset": "error",
        "check.crcs": true,
        "fetch.wait.max.ms": 200,
        "fetch.error.backoff.ms": 100,
        "socket.timeout.ms": 6000,
        "reconnect.backoff.ms": 50,
        "reconnect.backoff.max.ms": 1000,
        "topic.metadata.refresh.interval.ms": 2000,
        "allow.auto.create.topics": false,
    })
}

/// Starts a client for metadata, offset and admin requests, which logs to `{name}.log`.
pub(crate) fn query_client(context: &Context, name: &str) -> Result<RpcClient, String> {
    isolated_client(context, name, "read_committed")
}

/// Like [`query_client`], with this `isolation.level`.
pub(crate) fn isolated_client(context: &Context, name: &str, isolation: &str) -> Result<RpcClient, String> {
    let mut config = config(&context.bootstrap, 0);
    config["isolation.level"] = json!(isolation);
    RpcClient::start(&context.python, name, &config).map_err(|error| format!("cannot start client {name}: {error}"))
}

/// Repeats a `create` request of `client.py` until it succeeds or [`Context::patience`] has passed.
pub(crate) fn create_topic(context: &Context, request: &Value) -> Result<(), String> {
    let mut admin = query_client(context, "admin")?;
    let deadline = Instant::now() + context.patience;
    while let Err(error) = admin.request(request, Duration::from_secs(10))? {
        if deadline <= Instant::now() {
            return Err(format!("cannot create topic {}: {error}", request["create"]));
        }
    }
    Ok(())
}

/// Consumes all partitions from the beginning until the run stops.
pub(crate) fn follow(context: &Arc<Context>, consumer: u64) -> Result<(), String> {
    let mut reader = Reader::start(context, consumer, false)?;
    reader.assign(true)?;
    while !context.quieting() {
        reader.poll()?;
    }
    Ok(())
}

/// Consumes all partitions until the run stops, periodically going back to an earlier offset by seeking or by
/// reassigning.
pub(crate) fn hop(context: &Arc<Context>, consumer: u64) -> Result<(), String> {
    let mut reader = Reader::start(context, consumer, false)?;
    let mut rng = Rng::new(context.seed, &format!("consumer {consumer}"));
    reader.assign(true)?;
    let mut next = Instant::now() + Duration::from_secs(4);
    while !context.quieting() {
        reader.poll()?;
        if next <= Instant::now() {
            for position in reader.positions.values_mut() {
                // Usually go back only a little, so that the consumer keeps up.
                let back = if rng.one_in(4) { *position } else { (*position).min(200) };
                *position -= i64::try_from(rng.below(u64::try_from(back).unwrap_or(0) + 1)).unwrap_or(0);
            }
            reader.assign(rng.one_in(2))?;
            next = Instant::now() + Duration::from_millis(rng.range(1000, 5000));
        }
    }
    Ok(())
}

/// Reads every partition from beginning to end. Stops early if there is no progress for [`Context::patience`], and
/// returns the partitions that were not read completely.
pub(crate) fn read_all(context: &Context, consumer: u64) -> Result<Vec<i32>, String> {
    let mut deadline = Instant::now() + context.patience;
    let mut client = query_client(context, "final-ends")?;
    let mut ends: BTreeMap<i32, i64> = BTreeMap::new();
    let all: BTreeSet<i32> = (0..context.partitions).filter_map(|it| i32::try_from(it).ok()).collect();
    while ends.len() < all.len() && Instant::now() < deadline {
        for &partition in all.iter().filter(|&partition| !ends.contains_key(partition)).collect::<Vec<_>>() {
            let request = json!({"watermarks": partition, "topic": context.topic});
            if let Some(high) =
                client.request(&request, Duration::from_secs(5))?.ok().and_then(|it| it["high"].as_i64())
            {
                ends.insert(partition, high);
            }
        }
    }
    let mut reader = Reader::start(context, consumer, true)?;
    reader.assign(true)?;
    let mut unfinished = all;
    while !unfinished.is_empty() && Instant::now() < deadline {
        let before = reader.positions.clone();
        let ended = reader.poll()?;
        if reader.positions != before {
            deadline = Instant::now() + context.patience;
        }
        for (partition, end) in ended {
            if ends.get(&partition).is_some_and(|&known| known <= end) {
                unfinished.remove(&partition);
            }
        }
    }
    Ok(unfinished.into_iter().collect())
}
