//! Probability distributions as integer tables. They avoid floating point, so every build draws the same values.

use tidelog_protocol::rng::Rng;

/// Rows of `(weight, low, high)`. A draw picks a row by weight, then a number in `low..=high`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Table(pub(crate) &'static [(u64, u64, u64)]);

impl Table {
    pub(crate) fn draw(self, rng: &mut Rng) -> u64 {
        let total: u64 = self.0.iter().map(|row| row.0).sum();
        let mut ticket = rng.below(total);
        for &(weight, low, high) in self.0 {
            if ticket < weight {
                return rng.between(low, high);
            }
            ticket -= weight;
        }
        unreachable!("the ticket is below the sum of the weights")
    }
}

/// The distribution of a latency, in microseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Latency {
    Weighted(Table),
    /// From the first number to the second, inclusive.
    Uniform(u64, u64),
}

impl Latency {
    pub(crate) fn draw(self, rng: &mut Rng) -> u64 {
        match self {
            Self::Weighted(table) => table.draw(rng),
            Self::Uniform(low, high) => rng.between(low, high),
        }
    }

    pub(crate) fn max(self) -> u64 {
        match self {
            Self::Weighted(table) => table.0.iter().map(|row| row.2).max().unwrap_or(0),
            Self::Uniform(_, high) => high,
        }
    }
}

/// The latency of a message between two brokers, in microseconds.
pub(crate) const PEER_LATENCY: Table =
    Table(&[(700, 80, 400), (250, 400, 1_500), (45, 1_500, 8_000), (5, 8_000, 40_000)]);
/// The latency of a message on a degraded link, in microseconds.
pub(crate) const PEER_LATENCY_BAD: Table =
    Table(&[(400, 80, 2_000), (400, 2_000, 20_000), (180, 20_000, 150_000), (20, 150_000, 900_000)]);
/// The delay of a late duplicate, in microseconds.
pub(crate) const VERY_LATE: Table = Table(&[(600, 1_000_000, 3_000_000), (400, 3_000_000, 10_000_000)]);
/// The latency of a chunk on a client connection, in microseconds.
pub(crate) const WIRE_LATENCY: Table = Table(&[(800, 100, 600), (180, 600, 3_000), (20, 3_000, 60_000)]);
/// The duration of a broker step, in microseconds.
pub(crate) const STEP_COST: Table = Table(&[(900, 5, 40), (95, 40, 120), (5, 120, 2_000)]);
/// The pause after a step with records, in microseconds, if brokers take their inputs in batches.
pub(crate) const STEP_GAP: Table = Table(&[(600, 0, 1), (300, 1, 300), (100, 300, 2_000)]);
/// The duration of a read, or of a write to the page cache, in microseconds.
pub(crate) const DISK_QUICK: Table = Table(&[(900, 10, 120), (95, 120, 1_000), (5, 1_000, 10_000)]);
/// The duration of a sync or a durable write, in microseconds.
pub(crate) const DISK_SYNC: Table = Table(&[(850, 200, 1_500), (140, 1_500, 4_000), (10, 4_000, 40_000)]);
/// The time that a stalled disk adds to an operation, in microseconds.
pub(crate) const DISK_STALL: Table = Table(&[(700, 50_000, 200_000), (300, 200_000, 800_000)]);
/// The retransmission delay on a connection that is cut, in microseconds.
pub(crate) const RETRANSMIT: Table = Table(&[(1, 150_000, 400_000)]);

/// The duration of a perturbation, in microseconds.
pub(crate) const PERTURBATION: Table =
    Table(&[(400, 20_000, 200_000), (450, 200_000, 800_000), (150, 800_000, 2_000_000)]);
/// The delay between a rare event and the power loss that it triggers, in microseconds.
pub(crate) const TARGETED_CRASH: Table = Table(&[(500, 1, 400), (400, 400, 3_000), (100, 3_000, 50_000)]);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn draws_stay_within_the_rows_and_meet_each() {
        let table = Table(&[(1, 0, 3), (1, 100, 100)]);
        let mut rng = Rng::stream(7, &[1]);
        let draws: Vec<u64> = (0..200).map(|_| table.draw(&mut rng)).collect();
        assert!(draws.iter().all(|draw| *draw <= 3 || *draw == 100));
        assert!(draws.contains(&100) && draws.contains(&3) && draws.contains(&0));
    }
}
