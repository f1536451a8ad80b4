//! Chooses a record's partition in the same way as Kafka's Java client.
//!
//! A key maps to the same partition as long as the partition count is unchanged. Leader availability is not considered.

use std::collections::BTreeMap;

use super::api::Config;
use tidelog_protocol::rng::Rng;

const SEED: u32 = 0x9747_b28c;
const M: u32 = 0x5bd1_e995;
const R: u32 = 24;

/// The 32-bit Murmur2 hash (Austin Appleby) with Kafka's seed, signed as in Java.
pub(super) fn murmur2(data: &[u8]) -> i32 {
    let mut h = SEED ^ data.len() as u32;
    let (words, rest) = data.as_chunks();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k ^= k >> R;
        h = h.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !rest.is_empty() {
        h ^= rest.iter().rev().fold(0, |k, byte| (k << 8) | u32::from(*byte));
        h = h.wrapping_mul(M);
    }
    h ^= h >> 13;
    h = h.wrapping_mul(M);
    (h ^ (h >> 15)) as i32
}

/// Returns the partition that Kafka's Java client chooses for a key. `count` must be positive.
pub fn partition_of(key: &[u8], count: i32) -> i32 {
    (murmur2(key) & i32::MAX) % count
}

/// Partitions by key. Records without a key use a sticky partition per topic (KIP-480).
#[derive(Debug)]
pub(super) struct Partitioner {
    rng: Rng,
    sticky: BTreeMap<String, i32>,
}

impl Partitioner {
    pub(super) fn new(config: &Config) -> Self {
        Self { rng: Rng::stream(config.seed, &[super::STREAM_PARTITIONS]), sticky: BTreeMap::new() }
    }

    /// Returns the partition for a record. `count` must be positive.
    pub(super) fn choose(&mut self, topic: &str, key: Option<&[u8]>, count: i32) -> i32 {
        match key {
            Some(key) => partition_of(key, count),
            None => match self.sticky.get(topic) {
                Some(partition) if *partition < count => *partition,
                Some(_) | None => {
                    let partition = self.rng.below(count as u64) as i32;
                    self.sticky.insert(topic.to_owned(), partition);
                    partition
                }
            },
        }
    }

    /// Moves the sticky partition when one of its batches is full.
    pub(super) fn batch_closed(&mut self, topic: &str, partition: i32, count: i32) {
        if let Some(sticky) = self.sticky.get_mut(topic)
            && *sticky == partition
            && count > 1
        {
            let step = 1 + self.rng.below(count as u64 - 1) as i32;
            *sticky = (partition + step) % count;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn murmur2_agrees_with_kafka() {
        let vectors: [(&str, i32); 6] = [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ];
        for (key, hash) in vectors {
            assert_eq!(murmur2(key.as_bytes()), hash, "{key}");
        }
    }

    #[test]
    fn records_without_a_key_stick_until_their_batch_is_closed() {
        let mut partitioner = Partitioner::new(&Config::new(Vec::new()));
        let first = partitioner.choose("t", None, 7);
        assert_eq!(partitioner.choose("t", None, 7), first);
        partitioner.batch_closed("t", first, 7);
        assert_ne!(partitioner.choose("t", None, 7), first);
    }
}
