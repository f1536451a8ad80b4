//! Single-broker runs. Without peers, replication cannot mask state that the broker loses.

use tidelog_protocol::rng::Rng;

use super::Scenario;
use super::shape::Shape;
use crate::random::streams;

/// The share of runs that have a single broker.
const SINGLE_BROKER_PER_MILLE: u64 = 50;
/// The same share of focused runs.
const FOCUSED_PER_MILLE: u64 = 120;

impl Scenario {
    /// Turns some runs into single-broker runs. Disables the faults that need peers or that would inevitably lose
    /// acknowledged data.
    pub(super) fn draw_single_broker(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::SINGLE_BROKER]);
        let share = if self.is_focused() { FOCUSED_PER_MILLE } else { SINGLE_BROKER_PER_MILLE };
        let drawn = rng.per_mille(share) && shape.features.brokers_min() == 1;
        if !shape.brokers.map_or(drawn, |brokers| brokers == 1) {
            return;
        }
        self.brokers = 1;
        // The broker has either no voter list or a list with only itself.
        self.voters = rng.below(2) as u32;
        (self.spread, self.late) = (self.spread.min(50_000), 0);
        for topic in &mut self.topics {
            (topic.replication, topic.min_insync) = (1, 1);
        }
        let rates = &mut self.rates;
        (rates.wipe, rates.rot) = (0, 0);
        (rates.partition, rates.storm, rates.clog) = (0, 0, 0);
        // For one broker a blackout is a power loss, so the two rates add up.
        rates.power += std::mem::take(&mut rates.blackout);
    }
}
