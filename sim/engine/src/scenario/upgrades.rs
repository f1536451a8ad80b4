//! The broker versions of a run that tests an upgrade.

use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;

use super::Scenario;
use super::features::Feature;
use super::shape::Shape;
use crate::random::streams;

/// The share of long runs that test an upgrade.
const UPGRADE_PER_MILLE: u64 = 150;
/// The newest feature levels of the earlier releases.
const RELEASED: [u32; 5] = [4, 8, 11, 13, 16];
/// The highest level that [`Scenario::unlisted_versions`] draws. This value must not change.
const DRAWN_MAX: FeatureLevel = FeatureLevel::BROKER_STATE;

impl Scenario {
    /// Makes some runs upgrade to the newest feature level, from one that supports the named features.
    pub(super) fn draw_upgrade(&mut self, shape: &Shape) {
        let mut rng = Rng::stream(self.seed, &[streams::UPGRADE]);
        self.older = shape.has(Feature::Upgrade, rng.per_mille(UPGRADE_PER_MILLE));
        if !self.older {
            return;
        }
        let FeatureLevel(newest) = FeatureLevel::NEWEST;
        let lowest = shape.features.iter().map(|feature| feature.level().0).max().unwrap_or(0);
        let any = rng.between(lowest.into(), u64::from(newest) - 1) as u32;
        let older = match rng.below(4) {
            // The most formats change in such an upgrade. A long run would have few features.
            0 if self.is_focused() => any.min(lowest + rng.below(3) as u32),
            0 | 1 => RELEASED.into_iter().find(|level| *level >= any).unwrap_or(any),
            2 => any,
            // Only this upgrade is a rolling one.
            _ => FeatureLevel::PREVIOUS_RELEASE.0,
        };
        self.variations.levels = Some((older, newest));
    }

    /// Whether the cluster has this feature level from its start.
    pub(crate) fn starts_with(&self, level: FeatureLevel) -> bool {
        self.versions().0 >= level
    }

    /// Returns the highest feature levels supported by the initial broker version and by the version that replaces it.
    pub(crate) fn versions(&self) -> (FeatureLevel, FeatureLevel) {
        match self.variations.levels {
            _ if !self.older => (FeatureLevel::NEWEST, FeatureLevel::NEWEST),
            Some((older, newer)) => (FeatureLevel(older), FeatureLevel(newer)),
            None => self.unlisted_versions(),
        }
    }

    /// Derives the versions of a saved run that does not list them, as the release that saved it did.
    fn unlisted_versions(&self) -> (FeatureLevel, FeatureLevel) {
        let mut rng = Rng::stream(self.seed, &[streams::UPGRADE, 2]);
        let older = FeatureLevel(rng.below(DRAWN_MAX.0.into()) as u32);
        let newer = FeatureLevel(rng.between(u64::from(older.0) + 1, DRAWN_MAX.0.into()) as u32);
        let newer = if self.variations.full_upgrade { DRAWN_MAX } else { newer };
        let (older, newer) = match self.variations.transactions {
            Some(_) => (if rng.per_mille(500) { DRAWN_MAX } else { older }, FeatureLevel::TRANSACTIONS),
            None => (older, newer),
        };
        let (older, newer) = match self.variations.bulk_files {
            Some(_) => (if rng.per_mille(400) { FeatureLevel::SECURITY } else { older }, FeatureLevel::BULK_FILES),
            None => (older, newer),
        };
        let (older, newer) = match self.variations.scaling {
            Some(_) => (if rng.per_mille(600) { FeatureLevel::BULK_FILES } else { older }, FeatureLevel::SCALING),
            None => (older, newer),
        };
        let (older, newer) = match self.variations.tiering {
            Some(_) => {
                (if rng.per_mille(600) { FeatureLevel::MEMBER_GOSSIP } else { older }, FeatureLevel::TIERED_STORAGE)
            }
            None => (older, newer),
        };
        match self.variations.links {
            Some(_) => (if rng.per_mille(600) { FeatureLevel::TIERED_STORAGE } else { older }, FeatureLevel::LINKS),
            None => (older, newer),
        }
    }
}
