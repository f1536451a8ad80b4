//! Draws the keys of a producer's records.

use tidelog_protocol::rng::Rng;

use crate::random::logarithm::{log2, reciprocal};
use crate::scenario::lab::load::Keys;

#[derive(Debug)]
pub(super) struct KeySource {
    /// The sum of the weights up to each key.
    sums: Vec<u64>,
    rng: Rng,
}

impl KeySource {
    pub(super) fn new(keys: Keys, rng: Rng) -> Self {
        let mut sum = 0;
        let sums = (1..=keys.count).map(|rank| {
            sum += reciprocal(log2(rank) * keys.skew / 1_000);
            sum
        });
        Self { sums: sums.collect(), rng }
    }

    /// Returns the rank of a key. The most frequent one has 1.
    pub(super) fn draw(&mut self) -> u64 {
        let ticket = self.rng.below(self.sums[self.sums.len() - 1]);
        1 + self.sums.partition_point(|sum| *sum <= ticket) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_follow_the_exponent() {
        let per_mille_of_first = |count, skew| {
            let sums = KeySource::new(Keys { count, skew }, Rng::stream(1, &[1])).sums;
            1_000 * sums[0] / sums[sums.len() - 1]
        };
        let shares = [(10, 0), (100, 1_000), (100, 500), (1_000, 2_000)].map(|(n, skew)| per_mille_of_first(n, skew));
        assert_eq!(shares, [100, 192, 53, 608]);
    }
}
