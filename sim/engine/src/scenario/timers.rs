//! The clients and the faults that test the brokers' timers and their linearizable reads.

use tidelog_protocol::rng::Rng;

use super::Scenario;
use crate::random::streams;

impl Scenario {
    /// Adds the stubborn clients, the observer and their faults to some runs, after the workloads.
    pub(super) fn draw_timers(&mut self) {
        if self.older {
            return;
        }
        let mut rng = Rng::stream(self.seed, &[streams::TIMERS]);
        let variations = &mut self.variations;
        let has_coordinators =
            !self.groups.is_empty() || variations.transactions.is_some() || variations.share_group.is_some();
        variations.stubborn_clients = rng.per_mille(750);
        // The observer's reads keep partitions from becoming quiescent, so other runs must do without it.
        variations.observer = rng.per_mille(if has_coordinators { 800 } else { 400 });
        variations.stalled_reads = rng.per_mille(500) && variations.observer && self.brokers >= 3;
        if let Some(spec) = &mut variations.transactions
            && rng.per_mille(if self.sizes.producers < 10 { 800 } else { 250 })
        {
            // The delay matters only if the partition can evict the producer meanwhile.
            spec.raw = true;
            spec.delayed_verifications = true;
            self.sizes.producers = self.sizes.producers.min(4);
        }
    }
}
