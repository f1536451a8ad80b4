//! Injects gaps into a producer's sequence numbers, as if some of its batches had never been sent.
//!
//! The Kafka client is unaware of this. Sequence numbers are shifted as batches reach a broker, from one batch on for
//! the rest of that epoch and partition, including retries on any connection. A broker that has state for the producer
//! must reject the batch after the gap. So must a broker without state, unless the producer is allowed to start in
//! mid-sequence. The client then starts a new epoch.

use std::collections::BTreeMap;

use tidelog_protocol::kafka::batch::Batch;
use tidelog_protocol::kafka::{Request, RequestBody};
use tidelog_protocol::rng::Rng;

/// The size of a gap. It exceeds the number of records in a run, so shifted sequence numbers never collide with
/// unshifted ones.
const GAP: i32 = 1 << 20;
/// How many times more likely a gap is before a producer's first batch.
const FIRST_BATCH_FACTOR: u64 = 60;

/// Topic, partition, producer id and producer epoch.
type SequenceKey = (String, i32, i64, i16);

/// The gaps of one producer.
#[derive(Debug)]
pub(crate) struct SequenceGaps {
    per_mille: u64,
    rng: Rng,
    /// The base sequence of the newest batch seen, and of the first shifted batch.
    sequences: BTreeMap<SequenceKey, (i32, Option<i32>)>,
}

impl SequenceGaps {
    /// Creates an injector that puts a gap before `per_mille` of every thousand batches.
    pub(crate) fn new(per_mille: u64, rng: Rng) -> Self {
        Self { per_mille, rng, sequences: BTreeMap::new() }
    }

    /// Shifts the batches of an incoming request. Returns whether a new gap starts in it.
    pub(crate) fn apply(&mut self, request: &mut Request) -> bool {
        let RequestBody::Produce(produce) = &request.body else { return false };
        let partitions = produce
            .topic_data
            .iter()
            .flat_map(|topic| topic.partition_data.iter().map(move |partition| (topic.name.clone(), partition.index)));
        let mut starts_gap = false;
        for ((topic, partition), batch) in partitions.zip(&mut request.batches) {
            if let Ok(batch) = batch {
                starts_gap |= self.batch((topic, partition), batch);
            }
        }
        starts_gap
    }

    fn batch(&mut self, (topic, partition): (String, i32), batch: &mut Batch) -> bool {
        let Some(id) = batch.producer_id() else { return false };
        let (first, epoch) = (batch.base_sequence(), batch.producer_epoch());
        let state = self.sequences.get(&(topic.clone(), partition, id.0, epoch)).copied();
        let (last, mut shifted_from) = state.unwrap_or((-1, None));
        let mut starts_gap = false;
        if first > last {
            let factor = if first == 0 && epoch == 0 { FIRST_BATCH_FACTOR } else { 1 };
            starts_gap = self.rng.per_mille(self.per_mille * factor) && shifted_from.is_none();
            shifted_from = shifted_from.or(starts_gap.then_some(first));
            self.sequences.insert((topic, partition, id.0, epoch), (first, shifted_from));
        }
        if shifted_from.is_some_and(|from| from <= first) {
            *batch = batch.with_base_sequence(first.wrapping_add(GAP) & i32::MAX);
        }
        starts_gap
    }
}
