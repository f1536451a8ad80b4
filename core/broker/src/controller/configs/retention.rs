//! The settings that decide when data is deleted, and which of two values keeps more.

use super::values::{fixed_point, items, trim};
use super::{Overrides, WEEK, definition, validate};
use crate::level::FeatureLevel;

pub(crate) const BY: &str = "tidelog.retention.by";
pub(crate) const POLICY: &str = "cleanup.policy";
/// `offsets.retention.minutes`, in milliseconds.
pub(crate) const OFFSETS_MS: &str = "offsets.retention.ms";
pub(crate) const TRANSACTIONAL_IDS_MS: &str = "transactional.id.expiration.ms";
const DIRTY_RATIO: &str = "min.cleanable.dirty.ratio";

/// All of these settings. A default for a topic config has the name of that config.
pub(crate) const NAMES: [&str; 12] = [
    POLICY,
    "delete.retention.ms",
    "local.retention.bytes",
    "local.retention.ms",
    "max.compaction.lag.ms",
    DIRTY_RATIO,
    "min.compaction.lag.ms",
    OFFSETS_MS,
    "retention.bytes",
    "retention.ms",
    BY,
    TRANSACTIONAL_IDS_MS,
];

const LEVEL: FeatureLevel = FeatureLevel::LAST_COPY;

/// Returns the value of a setting that is not set.
pub(crate) fn built_in(name: &str) -> &'static str {
    definition(name).map_or(WEEK, |config| config.default)
}

/// Returns the name under which a broker is started with a setting.
pub(crate) fn broker_name(name: &str) -> &str {
    match name {
        OFFSETS_MS => "offsets.retention.minutes",
        _ => definition(name).and_then(|config| config.broker_name).unwrap_or(name),
    }
}

/// Returns a setting as an operator writes it.
pub(crate) fn assignment(name: &str, value: &str) -> String {
    match name {
        OFFSETS_MS => format!("{}={}", broker_name(name), limit(value) / 60_000),
        _ => format!("{}={value}", broker_name(name)),
    }
}

/// Returns whether `values` has only these settings, with valid values.
pub(crate) fn are_valid(values: &Overrides) -> bool {
    values.iter().all(|(name, value)| match name.as_str() {
        OFFSETS_MS | TRANSACTIONAL_IDS_MS => value.parse::<u64>().is_ok(),
        _ => NAMES.contains(&name.as_str()) && validate(name, value, LEVEL).is_ok(),
    })
}

/// Parses a time or a size. A negative one is no limit.
pub(crate) fn limit(value: &str) -> i64 {
    trim(value, LEVEL).parse().ok().filter(|limit| *limit >= 0).unwrap_or(i64::MAX)
}

/// Returns whether `value` keeps everything that `other` keeps.
pub(crate) fn keeps_all(name: &str, value: &str, other: &str) -> bool {
    match name {
        POLICY => items(value, LEVEL).all(|policy| items(other, LEVEL).any(|it| it == policy)),
        BY => trim(value, LEVEL) != "timestamp" || trim(other, LEVEL) == "timestamp",
        DIRTY_RATIO => fixed_point(value) >= fixed_point(other),
        _ => limit(value) >= limit(other),
    }
}

/// Returns whether two values have the same effect.
pub(crate) fn are_equal(name: &str, left: &str, right: &str) -> bool {
    keeps_all(name, left, right) && keeps_all(name, right, left)
}

/// Returns a value that keeps everything that either of the two keeps. It prefers `left`.
pub(crate) fn keeping_both<'a>(name: &str, left: &'a str, right: &'a str) -> &'a str {
    if keeps_all(name, left, right) {
        left
    } else if keeps_all(name, right, left) {
        right
    } else {
        // Each of `compact` and `delete` removes records that the other keeps. The empty policy removes none.
        ""
    }
}
