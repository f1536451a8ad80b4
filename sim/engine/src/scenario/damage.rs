//! The runs in which the disks of several brokers are damaged at once.

use serde::{Deserialize, Serialize};
use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::shape::Shape;
use super::{SECOND, Scenario};
use crate::random::streams;

/// The share of long runs that have such damage.
const DAMAGE_PER_MILLE: u64 = 250;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DamageSpec {
    /// The mean time between two rounds of damage, in microseconds.
    pub(crate) interval: u32,
    /// The most places that one round damages on each disk.
    pub(crate) places: u8,
    /// The replication factor of the topic that may lose every copy of an entry. With 0, there is no such topic, and
    /// the damage spares one copy of each entry and every outline.
    #[serde(default)]
    pub(crate) expendable_replicas: u8,
    /// Whether the latest entries of the metadata log may lose every copy too.
    #[serde(default)]
    pub(crate) loses_metadata: bool,
}

impl Scenario {
    /// Whether the run can have an expendable topic. The other operators would move, tier or back it up too.
    pub(crate) fn may_lose_records(&self) -> bool {
        let variations = &self.variations;
        !self.older && variations.scaling.is_none() && variations.tiering.is_none() && variations.backups.is_none()
    }

    /// Returns the replication factor of the topic that damage may leave without any copy of an entry, if there is one.
    pub(crate) fn expendable_replicas(&self) -> Option<u8> {
        self.variations.damage.map(|spec| spec.expendable_replicas).filter(|replicas| *replicas > 0)
    }
}

/// Adds the damage to some runs, after everything else.
pub(super) fn draw_damage(scenario: &mut Scenario, shape: &Shape) {
    let mut rng = Rng::stream(scenario.seed, &[streams::DAMAGE, 2]);
    if !shape.has(Feature::Damage, rng.per_mille(DAMAGE_PER_MILLE) && !scenario.is_focused()) {
        return;
    }
    let mut spec = DamageSpec {
        interval: scenario.paced(rng.between(8 * SECOND, 24 * SECOND)) as u32,
        places: rng.between(1, 6) as u8,
        expendable_replicas: 0,
        loses_metadata: false,
    };
    if rng.per_mille(500) && scenario.may_lose_records() && !shape.has(Feature::Corruption, false) {
        spec.expendable_replicas = [1, 2, 3, 3, 3][rng.below(5) as usize].min(scenario.brokers) as u8;
        // These faults would take the majority of that topic, or wait in vain until it is intact.
        scenario.rates.wipe = 0;
        scenario.rates.rot = 0;
        scenario.variations.disk_faults.iter_mut().for_each(|faults| faults.damaged_reads = 0);
        // The other workloads rely on more metadata than their topics.
        spec.loses_metadata = scenario.focus() == [Feature::Damage] && rng.per_mille(300);
    }
    if spec.loses_metadata {
        scenario.topics.iter_mut().for_each(|topic| topic.deletions = 0);
        // Each reuse of a journal file makes the controller checkpoint the few entries that could be lost.
        if scenario.variations.volume.is_none() {
            scenario.sizes.journal_file = 512 * 1024;
        }
    }
    scenario.variations.damage = Some(spec);
}
