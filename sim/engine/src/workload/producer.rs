//! A producer that writes records to random partitions of all topics.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes, BytesMut};
use tidelog_client::{CallId, Config, Failure, Operation, Outcome, Record, SEQUENCE_BROKEN};
use tidelog_properties::history::OpId;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Timestamp};

use crate::random::streams;
use crate::scenario::{ProducerSpec, Scenario, Variations};
use crate::workload::history::SendOptions;
use crate::workload::program::{Calls, Program, WorkloadContext, config_for_incarnation};

/// The producer stops sending while this many records are unacknowledged.
const WAITING_MAX: usize = 200;

#[derive(Debug)]
pub(super) struct Producer {
    spec: ProducerSpec,
    config: Config,
    rng: Rng,
    calls: Calls,
    waiting: BTreeMap<CallId, OpId>,
    draining: bool,
    unusual: UnusualRecords,
    /// Whether partitions expire producer state. If so, a retried record may be stored twice, and a delayed duplicate
    /// may break a sequence.
    producers_expire: bool,
}

/// Generates unusual records: with timestamps that are out of order or that the topic rejects, and with empty fields.
#[derive(Debug)]
pub(super) struct UnusualRecords {
    /// The topics that limit timestamps.
    topics: BTreeSet<String>,
    rng: Rng,
    variations: Variations,
    variations_rng: Rng,
}

impl UnusualRecords {
    pub(super) fn new(scenario: &Scenario, producer: u64) -> Self {
        let topics = scenario.topics.iter().filter(|topic| topic.bounds_times()).map(|topic| topic.name.clone());
        Self {
            topics: topics.collect(),
            rng: Rng::stream(scenario.seed, &[streams::TIMESTAMPS, producer]),
            variations: scenario.variations,
            variations_rng: Rng::stream(scenario.seed, &[streams::VARIATIONS, 2, producer]),
        }
    }

    /// Applies the scenario's variations to a record.
    fn vary(&mut self, record: &mut Record) {
        let (rng, spread) = (&mut self.variations_rng, self.variations.timestamp_spread_ms);
        if rng.per_mille(self.variations.empty_keys) {
            record.key = Some(Bytes::new());
            record.headers.push((String::new(), Some(Bytes::new())));
        }
        if let Some(timestamp) = record.timestamp.as_mut().filter(|_| rng.per_mille(OUT_OF_ORDER_PER_MILLE)) {
            timestamp.0 += rng.between(0, 2 * spread) as i64 - spread as i64;
        }
    }

    /// Returns the timestamp for a record that is sent to `topic` now.
    fn stamp(&mut self, topic: &str, now: Timestamp) -> Timestamp {
        const MINUTE_MS: u64 = 60_000;
        if !self.topics.contains(topic) {
            return Timestamp(now.0 - self.variations.retention.map_or(0, |spec| spec.backdated_ms.cast_signed()));
        }
        if !self.rng.per_mille(BAD_TIMESTAMPS_PER_MILLE) {
            return now;
        }
        let off = self.rng.between(61 * MINUTE_MS, 300 * MINUTE_MS) as i64;
        Timestamp(if self.rng.per_mille(500) { now.0 + off } else { now.0 - off })
    }
}

/// The share of records with an out-of-range timestamp, in topics that limit timestamps.
const BAD_TIMESTAMPS_PER_MILLE: u64 = 30;
/// The share of records that are backdated or postdated, in runs with a timestamp spread.
const OUT_OF_ORDER_PER_MILLE: u64 = 100;

/// Builds a record that carries the unique number `value`. Its key, headers and padding are derived from that number
/// too.
pub(super) fn record(value: u64, padding: u64, wall: tidelog_protocol::time::Timestamp, rng: &mut Rng) -> Record {
    let mut bytes = BytesMut::with_capacity(8 + padding as usize);
    bytes.put_u64(value);
    bytes.put_bytes((value % 251) as u8, padding as usize);
    Record {
        key: rng.per_mille(700).then(|| Bytes::from(format!("key-{}", value % 17))),
        value: Some(bytes.freeze()),
        headers: match rng.below(4) {
            0 => vec![("n".to_owned(), Some(Bytes::copy_from_slice(&value.to_be_bytes()))), ("none".to_owned(), None)],
            _ => Vec::new(),
        },
        timestamp: Some(wall),
    }
}

impl Producer {
    pub(super) fn new(
        spec: ProducerSpec,
        mut config: Config,
        mut rng: Rng,
        unusual: UnusualRecords,
        producers_expire: bool,
    ) -> Self {
        config.idempotent = spec.idempotent;
        config.acks = spec.acks;
        config.linger = Duration::from_micros(spec.linger);
        config.max_in_flight = rng.between(1, 5) as usize;
        if !spec.idempotent && rng.per_mille(500) {
            config.retries = 0;
        }
        Self {
            spec,
            config,
            rng,
            calls: Calls::default(),
            waiting: BTreeMap::new(),
            draining: false,
            unusual,
            producers_expire,
        }
    }

    fn produce(&mut self, cx: &mut WorkloadContext<'_>) {
        let partitions = cx.shared.partitions();
        let Some((topic, partition)) = self.rng.pick(&partitions).cloned() else {
            return;
        };
        let value = cx.recorder.value();
        let burst = self.unusual.variations.bulk_files.map_or(0, |spec| spec.padding_at(cx.now));
        let padding = self.rng.below(u64::from(self.spec.padding) + burst + 1);
        let stamp = self.unusual.stamp(&topic, cx.clocks.wall);
        let mut record = record(value, padding, stamp, &mut self.rng);
        self.unusual.vary(&mut record);
        let permanent = cx.shared.topic(&topic).filter(|known| !known.recreated);
        let by_key = self.spec.keyed && permanent.is_some();
        let mut partition = partition;
        if let (true, Some(known)) = (by_key, permanent) {
            let key = Bytes::from(format!("key-{}", self.rng.below(40)));
            partition = java_partition(&key, known.partitions);
            record.key = Some(key);
        }
        let how = SendOptions {
            idempotent: self.spec.idempotent && !self.producers_expire,
            acks: self.spec.acks,
            topic: &topic,
            partition,
            may_repeat: (!self.spec.idempotent && self.config.retries > 0)
                || (self.spec.idempotent && self.producers_expire),
            by_key,
        };
        let op = cx.recorder.send(&how, &record, value);
        let call = self.calls.next_id();
        self.waiting.insert(call, op);
        let partition = (!by_key).then_some(partition);
        cx.calls.push((call, Operation::Produce { topic, partition, record }));
    }
}

/// Rewrites a sequence error that the scenario provoked, so that the history checker does not report it.
fn mask_sequence_error(failure: Failure) -> Failure {
    let without = |text: String| text.replace(SEQUENCE_BROKEN, "the scenario caused a sequence gap");
    match failure {
        Failure::Definite { error, message } => Failure::Definite { error, message: without(message) },
        Failure::Unknown { why } => Failure::Unknown { why: without(why) },
    }
}

/// Returns the partition that Kafka's Java client selects for a key: its murmur2 hash with seed 0x9747b28c, with the
/// sign bit cleared, modulo `partitions`.
fn java_partition(key: &[u8], partitions: i32) -> i32 {
    const MIX: u32 = 0x5bd1_e995;
    let mut hash = 0x9747_b28c ^ key.len() as u32;
    let mut left = key;
    while let Some((word, rest)) = left.split_first_chunk::<4>() {
        let word = u32::from_le_bytes(*word).wrapping_mul(MIX);
        hash = hash.wrapping_mul(MIX) ^ (word ^ (word >> 24)).wrapping_mul(MIX);
        left = rest;
    }
    if !left.is_empty() {
        for (at, byte) in left.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * at);
        }
        hash = hash.wrapping_mul(MIX);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(MIX);
    ((hash ^ (hash >> 15)) & 0x7fff_ffff) as i32 % partitions
}

impl Program for Producer {
    fn label(&self) -> String {
        "producer".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.waiting.clear();
        config_for_incarnation(&self.config, incarnation)
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.draining {
            return;
        }
        if self.waiting.len() < WAITING_MAX {
            let burst = if self.rng.per_mille(30) { self.rng.between(2, 20) } else { 1 };
            (0..burst).for_each(|_| self.produce(cx));
        }
        cx.wake = Some(cx.now + self.rng.between(self.spec.pause / 2, self.spec.pause * 3 / 2).max(100));
    }

    fn completed(&mut self, call: CallId, result: Result<Outcome, Failure>, cx: &mut WorkloadContext<'_>) {
        let Some(op) = self.waiting.remove(&call) else {
            panic!("the client completed the unknown call {call:?}");
        };
        match result {
            Ok(Outcome::Produced { partition, offset, .. }) => {
                cx.recorder.assert_partition(op, partition);
                cx.recorder.sent(op, offset.map(|offset| offset.0), self.spec.acks);
            }
            Ok(other) => panic!("unexpected outcome for a produce call: {other:?}"),
            Err(failure) if self.spec.skips > 0 || self.producers_expire => {
                cx.recorder.fail(op, &mask_sequence_error(failure))
            }
            Err(failure) => cx.recorder.fail(op, &failure),
        }
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining && self.waiting.is_empty()
    }

    fn waiting_for(&self) -> String {
        format!("the acknowledgement of {} records (producer, acks {})", self.waiting.len(), self.spec.acks)
    }
}
