//! The runs that tempt a leader to delete records early: brokers with defaults of their own, a clock that is wrong from
//! the start, and old timestamps.

use serde::{Deserialize, Serialize};
use tidelog_broker::controller::configs::Overrides;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::rng::Rng;

use super::{Scenario, raw};
use crate::random::streams;

const HOUR_MS: u64 = 3_600_000;

/// Defaults of a broker under which its partitions would soon lose records.
const SHORT_DEFAULTS: [(&str, &str); 5] = [
    ("retention.ms", "500"),
    ("retention.bytes", "0"),
    ("cleanup.policy", "compact,delete"),
    ("delete.retention.ms", "0"),
    ("tidelog.retention.by", "timestamp"),
];

/// What differs between the brokers and the producers. 0 turns each of them off.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RetentionSpec {
    /// The chance, per thousand, that a broker other than the first is started with each of the short defaults.
    pub(crate) short_defaults: u64,
    /// How far the clock of the last initial voter is ahead from its first start on, in milliseconds.
    pub(crate) wrong_clock_ms: u64,
    /// How old the timestamps of the producers' records are, in milliseconds.
    pub(crate) backdated_ms: u64,
}

/// Whether the other voters always outvote one wrong clock.
pub(crate) fn outvotes_one_clock(scenario: &Scenario) -> bool {
    scenario.starts_with(FeatureLevel::LAST_COPY) && scenario.voters >= 3 && scenario.variations.scaling.is_none()
}

/// Returns the defaults for topic configs with which a broker is started. The first broker has none, so the
/// cluster's defaults are the built-in ones.
pub(crate) fn topic_defaults(scenario: &Scenario, node: u32) -> Overrides {
    let mut defaults = Overrides::new();
    let Some(spec) = scenario.variations.retention else { return defaults };
    if node <= 1 {
        return defaults;
    }
    let mut rng = Rng::stream(scenario.seed, &[streams::RETENTION, node.into()]);
    for (name, value) in SHORT_DEFAULTS {
        if rng.per_mille(spec.short_defaults) {
            defaults.insert(name.to_owned(), value.to_owned());
        }
    }
    defaults
}

/// Returns how far a broker's clock is ahead at its first start, in milliseconds.
pub(crate) fn wrong_clock_ms(scenario: &Scenario, node: u32) -> i64 {
    match scenario.variations.retention {
        Some(spec) if node == scenario.voters => spec.wrong_clock_ms.cast_signed(),
        Some(_) | None => 0,
    }
}

/// Adds the differences to some runs. The members and the feature levels must have been drawn before.
pub(super) fn draw_retention(scenario: &mut Scenario) {
    let mut rng = Rng::stream(scenario.seed, &[streams::RETENTION]);
    let mut some = |per_mille, low, high| if rng.per_mille(per_mille) { rng.between(low, high) } else { 0 };
    let mut spec = RetentionSpec {
        short_defaults: some(250, 300, 900),
        wrong_clock_ms: some(150, 2 * HOUR_MS, 7 * HOUR_MS),
        backdated_ms: some(150, HOUR_MS, 12 * HOUR_MS),
    };
    // Older levels have no replicated defaults. Without a broker among the founders, the first to join sets them.
    if !scenario.starts_with(FeatureLevel::LAST_COPY) || scenario.has_founding_controllers() {
        spec.short_defaults = 0;
    }
    if !outvotes_one_clock(scenario) {
        spec.wrong_clock_ms = 0;
    }
    // The `timers` oracle infers that a producer is idle from the record timestamp in DescribeProducers.
    if scenario.sizes.producer_silence != raw::default_producer_expiry() {
        spec.backdated_ms = 0;
    }
    scenario.variations.retention = (spec != RetentionSpec::default()).then_some(spec);
}
