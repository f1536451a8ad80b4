//! A producer that writes records to random partitions of all topics.

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes, BytesMut};
use tidelog_client::{Config, Failure, Kafka, Operation, Outcome, Record, SEQUENCE_BROKEN};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Timestamp};

use crate::random::streams;
use crate::scenario::{ProducerSpec, Scenario, Variations};
use crate::workload::history::SendOptions;
use crate::workload::process::{Process, Workload};

/// The producer stops sending while this many records are unacknowledged.
const WAITING_MAX: usize = 200;

struct Producer {
    spec: ProducerSpec,
    /// Whether the Kafka client retries failed requests.
    retries: bool,
    rng: Rng,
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

pub(super) fn workload(
    spec: ProducerSpec,
    mut config: Config,
    mut rng: Rng,
    unusual: UnusualRecords,
    producers_expire: bool,
) -> Box<Workload> {
    config.idempotent = spec.idempotent;
    config.acks = spec.acks;
    config.linger = Duration::from_micros(spec.linger);
    config.max_in_flight = rng.between(1, 5) as usize;
    if !spec.idempotent && rng.per_mille(500) {
        config.retries = 0;
    }
    let pause = spec.pause;
    let producer = Producer { spec, retries: config.retries > 0, rng, unusual, producers_expire };
    Workload::new("producer", config, producer, Producer::run).until_drained().with_turns(pause)
}

impl Producer {
    async fn run(&mut self, process: Process) {
        process.waits_for(format!("the acknowledgement of its records with acks {}", self.spec.acks));
        while !process.is_draining() {
            if process.tasks() < WAITING_MAX {
                let burst = if self.rng.per_mille(30) { self.rng.between(2, 20) } else { 1 };
                (0..burst).for_each(|_| self.produce(&process));
            }
            process.rest(self.rng.between(self.spec.pause / 2, self.spec.pause * 3 / 2).max(100)).await;
        }
    }

    /// Sends a record, and spawns a task that records its result.
    fn produce(&mut self, process: &Process) {
        let partitions = process.shared(|shared| shared.partitions());
        let Some((topic, mut partition)) = self.rng.pick(&partitions).cloned() else {
            return;
        };
        let value = process.history(|history| history.value());
        let burst = self.unusual.variations.bulk_files.map_or(0, |spec| spec.padding_at(process.time()));
        let padding = self.rng.below(u64::from(self.spec.padding) + burst + 1);
        let stamp = self.unusual.stamp(&topic, process.now().wall);
        let mut record = record(value, padding, stamp, &mut self.rng);
        self.unusual.vary(&mut record);
        let known = process.shared(|shared| shared.topic(&topic).cloned()).expect("the topic has a partition");
        let by_key = self.spec.keyed && !known.recreated;
        if by_key {
            let key = Bytes::from(format!("key-{}", self.rng.below(40)));
            partition = java_partition(&key, known.partitions);
            record.key = Some(key);
        }
        let acks = self.spec.acks;
        let how = SendOptions {
            idempotent: self.spec.idempotent && !self.producers_expire,
            acks,
            topic: &topic,
            partition,
            may_repeat: if self.spec.idempotent { self.producers_expire } else { self.retries },
            by_key,
        };
        let op = process.history(|history| history.send(&how, &record, value));
        let call = process.call(Operation::Produce { topic, partition: (!by_key).then_some(partition), record });
        let expects_gaps = self.spec.skips > 0 || self.producers_expire;
        process.spawn(async move |process| {
            let result = call.await;
            process.history(|history| match result {
                Ok(Outcome::Produced { partition, offset, .. }) => {
                    history.assert_partition(op, partition);
                    history.sent(op, offset.map(|offset| offset.0), acks);
                }
                Ok(other) => panic!("unexpected outcome for a produce call: {other:?}"),
                Err(failure) if expects_gaps => history.fail(op, &mask_sequence_error(failure)),
                Err(failure) => history.fail(op, &failure),
            });
        });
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
