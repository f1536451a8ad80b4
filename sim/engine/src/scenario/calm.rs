//! The runs without faults, in which no broker may log a warning.

use tidelog_protocol::rng::Rng;

use super::features::Feature;
use super::{Rates, Scenario};
use crate::network::NetworkFaults;
use crate::random::streams;

/// The share of the focused runs that are calm, if their features can work without faults.
const CALM_PER_MILLE: u64 = 80;

/// Makes some runs calm. Everything else must have been drawn before.
pub(super) fn draw_calm(scenario: &mut Scenario) {
    let needs_faults = |feature: &Feature| {
        matches!(feature, Feature::Corruption | Feature::Damage | Feature::SizedDisks | Feature::LastingFault)
    };
    // The only founder of a larger cluster rightly warns that it lacks `--join`.
    let founds_alone = scenario.nodes() > 1 && scenario.founders().len() == 1;
    let may_be_calm =
        scenario.is_focused() && !scenario.older && !founds_alone && !scenario.focus().iter().any(needs_faults);
    if !may_be_calm || !Rng::stream(scenario.seed, &[streams::CALM]).per_mille(CALM_PER_MILLE) {
        return;
    }
    // The world removes the faults that have a name. These are the other hardships.
    scenario.variations.calm = true;
    scenario.rates = Rates::NONE;
    scenario.weather = NetworkFaults::default();
    scenario.late = 0;
    scenario.full_starts = 0;
    scenario.variations.volume = None;
    scenario.variations.links = None;
    scenario.variations.retention = None;
    scenario.variations.state_limits = None;
    scenario.variations.stubborn_clients = false;
    for spec in scenario.variations.transactions.iter_mut() {
        spec.clock_shift = false;
        // A copier that stalls does not poll, and its coordinator rightly warns of that.
        if spec.copies {
            spec.stalls = 0;
        }
    }
    // The brokers create the topic for dead letters themselves, so it is never missing. A letter cannot copy a record
    // that retention has deleted.
    let dead_letters = scenario.variations.share_group.iter_mut().flat_map(|spec| &mut spec.dead_letters);
    dead_letters.for_each(|spec| (spec.partitions, spec.copies) = (0, false));
    scenario.sizes.producers = super::raw::producers_max();
    scenario.groups.iter_mut().for_each(|group| (group.strays, group.sleeps) = (0, 0));
    scenario.variations.consumer_protocol.iter_mut().for_each(|spec| spec.misbehaviour = 0);
    scenario.variations.backups.iter_mut().for_each(|spec| (spec.errors, spec.harms, spec.unmounts) = (0, 0, 0));
}
