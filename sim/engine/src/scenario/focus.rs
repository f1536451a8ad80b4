//! Focused runs: short runs about one to three features, with little other load.
//!
//! A focused run is drawn like a long one that has only the features in focus. Their [profiles](Profile) then replace
//! its length, its plain load and its fault rates, and shorten the timeouts of the features so that they fire within
//! the run.

use tidelog_protocol::rng::Rng;

use super::features::{Feature, Profile};
use super::shape::Shape;
use super::{PACE, Rates, SECOND, Scenario};
use crate::random::streams;

/// The plain load of a run whose features need none, in records per second.
const RECORDS_PER_SECOND_MIN: u64 = 3;
/// From this plain load on, a run has consumers during the faults.
const CONSUMED_FROM: u64 = 20;
/// The share of larger clusters that are cut down to three brokers, whose runs cost about half as much.
const SMALL_CLUSTER_PER_MILLE: u64 = 600;
/// Faults that slow down all disks are this many times less likely than in a long run.
const SLOWDOWN_RARITY: u64 = 5;
/// The most liveness checks in a run.
const CHECKS_MAX: usize = 2;

impl Scenario {
    /// Returns the features that the run focuses on. A long run has none.
    pub fn focus(&self) -> Vec<Feature> {
        self.variations.focus.iter().collect()
    }

    pub(crate) fn is_focused(&self) -> bool {
        !self.variations.focus.is_empty()
    }

    /// Converts an interval of a long run to the corresponding one of this run.
    pub(crate) fn paced(&self, interval: u64) -> u64 {
        if self.is_focused() { interval / PACE } else { interval }
    }

    /// Adapts the chance of a fault that slows down the whole cluster. At its usual chance, such a fault would leave
    /// the features of a focused run little time to work.
    pub(crate) fn slowdown_odds(&self, odds: u64) -> u64 {
        if self.is_focused() { odds / SLOWDOWN_RARITY } else { odds }
    }

    /// Whether the bootstrap of the cluster may be slow and disturbed by faults.
    pub(super) fn tests_bootstrap(&self) -> bool {
        !self.is_focused() || self.variations.focus.contains(Feature::Basic)
    }

    fn profiles(&self) -> impl Iterator<Item = &'static Profile> + use<> {
        self.variations.focus.iter().map(|feature| &feature.entry().profile)
    }

    fn largest(&self, field: impl Fn(&Profile) -> u64) -> u64 {
        self.profiles().map(field).max().unwrap_or(0)
    }

    /// Sets the length, the topics, the plain clients and the fault rates of a focused run. The workloads depend on
    /// them, and are drawn afterwards.
    pub(super) fn begin_focus(&mut self, shape: &Shape) {
        self.variations.focus = shape.focus();
        if !self.is_focused() {
            return;
        }
        let mut rng = Rng::stream(self.seed, &[streams::FOCUS, 0]);
        self.chaos = self.largest(|profile| profile.seconds) * SECOND;
        self.drills = rng.per_mille(self.largest(|profile| profile.robustness_tests));
        self.draw_focused_rates(&mut rng);
        if shape.brokers.is_none() && !self.tests_bootstrap() && rng.per_mille(SMALL_CLUSTER_PER_MILLE) {
            (self.brokers, self.voters) = (self.brokers.min(3), self.voters.min(3));
        }

        let load = self.largest(|profile| profile.records_per_second).max(RECORDS_PER_SECOND_MIN);
        let (topics, partitions, producers) = if load > RECORDS_PER_SECOND_MIN { (2, 2, 3) } else { (1, 1, 1) };
        self.topics.truncate(topics);
        self.topics.iter_mut().for_each(|topic| topic.partitions = topic.partitions.min(partitions));
        self.producers.truncate(producers);
        let pause = self.producers.len() as u64 * SECOND / load;
        self.producers.iter_mut().for_each(|producer| producer.pause = pause);
    }

    fn draw_focused_rates(&mut self, rng: &mut Rng) {
        let mut means = Rates::NONE;
        for profile in self.profiles() {
            for (mean, rate) in means.each_mut().into_iter().zip(profile.faults.clone().each_mut()) {
                *mean = (*mean).max(*rate);
            }
        }
        let long = std::mem::replace(&mut self.rates, means);
        // Every kind with a rate occurs at least once, so a low mean must also make a kind less likely.
        for rate in self.rates.each_mut() {
            *rate = if rng.per_mille((*rate * 60).min(550)) { rng.between(*rate / 2, *rate * 3 / 2) } else { 0 };
        }
        // These are counts, or faults of which a run can have only one at a time.
        self.rates.rot = self.rates.rot.min(1);
        self.rates.wipe = self.rates.wipe.min(1);
        self.rates.targeted_crash = long.targeted_crash.min(self.largest(|profile| profile.faults.targeted_crash) + 1);
        if self.rates.kill + self.rates.power + self.rates.blackout == 0 {
            self.rates.power = long.power.max(4);
        }
    }

    /// Removes the liveness checks that a focused run is not about.
    pub(super) fn keep_focused_checks(&mut self) {
        if self.is_focused() {
            let profiles: Vec<&Profile> = self.profiles().collect();
            self.ending.retain(|check| profiles.iter().any(|profile| (profile.has_check)(check)));
            self.ending.truncate(CHECKS_MAX);
        }
    }

    /// Fits everything that was drawn into the length of a focused run.
    pub(super) fn finish_focus(&mut self) {
        if !self.is_focused() {
            return;
        }
        let mut rng = Rng::stream(self.seed, &[streams::FOCUS, 1]);
        if self.tests_bootstrap() {
            self.chaos += self.spread + self.late;
        } else {
            (self.spread, self.late, self.wrong_list) = (self.spread.min(50_000), 0, false);
            if self.brokers > 1 {
                self.voters = self.voters.max(self.brokers.min(3));
            }
            self.full_starts = 0;
        }
        let is_consumed = self.largest(|profile| profile.records_per_second) >= CONSUMED_FROM;
        // The last consumer may be the one that lists offsets.
        let spare = self.consumers.len().saturating_sub(if is_consumed { 2 } else { 0 });
        self.consumers.drain(..spare);
        self.consumers.iter_mut().for_each(|consumer| consumer.pause *= 2);
        for topic in &mut self.topics {
            topic.late /= 2 * PACE;
            topic.kept_ms /= PACE;
            topic.kept_bytes /= PACE;
        }
        // A short run writes little, but must still roll segments, write checkpoints and reuse journal files.
        let sizes = &mut self.sizes;
        for (size, kib) in [(&mut sizes.tail, 8), (&mut sizes.checkpoint, 8), (&mut sizes.segment, 8)] {
            if rng.per_mille(700) {
                *size = (*size).min(kib * 1024);
            }
        }
        sizes.journal_file = sizes.journal_file.min(if rng.per_mille(700) { 64 * 1024 } else { 128 * 1024 });
        if sizes.producer_silence < super::raw::default_producer_expiry() {
            sizes.producer_silence /= 2;
        }
        for profile in self.profiles() {
            (profile.intensify)(self, &mut rng);
        }
    }
}
