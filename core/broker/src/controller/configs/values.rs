//! Converts valid config values. Below [`FeatureLevel::BROKER_STATE`] fewer spellings are valid, because older versions
//! reject the others.

use std::collections::BTreeSet;

use tidelog_config::rule::{self, Syntax, double, format_fraction, is_true, plain_fraction};

use super::{ConfigType, WHOLE};
use crate::level::FeatureLevel;

pub(super) fn syntax(level: FeatureLevel) -> Syntax {
    if level < FeatureLevel::BROKER_STATE { Syntax::Legacy } else { Syntax::Java }
}

pub(super) fn trim(value: &str, level: FeatureLevel) -> &str {
    rule::trim(value, syntax(level))
}

pub(super) fn items(value: &str, level: FeatureLevel) -> impl Iterator<Item = &str> {
    rule::items(value, syntax(level))
}

impl ConfigType {
    /// Returns the spelling in which Kafka reports a valid value.
    pub(crate) fn canonical(self, value: &str) -> String {
        let value = trim(value, FeatureLevel::NEWEST);
        let canonical = match self {
            Self::Boolean => Some(is_true(value).to_string()),
            Self::String => None,
            Self::Int | Self::Long => value.parse::<i64>().ok().map(|number| number.to_string()),
            Self::Double => double(value).map(format_fraction),
            Self::List => {
                let mut seen = BTreeSet::new();
                Some(items(value, FeatureLevel::NEWEST).filter(|item| seen.insert(*item)).collect::<Vec<_>>().join(","))
            }
        };
        canonical.unwrap_or_else(|| value.to_owned())
    }
}

/// Converts a valid fraction to fixed point, where [`WHOLE`] is 1. No ratio exceeds NaN, so it counts as 1.
pub(super) fn fixed_point(value: &str) -> Option<u64> {
    let decimal = double(value)?.abs().min(1.0).to_string();
    let (is_one, decimals) = plain_fraction(&decimal).ok()?;
    let digits = decimals.bytes().map(|digit| u64::from(digit - b'0')).chain(std::iter::repeat(0));
    Some(if is_one { WHOLE } else { digits.take(6).fold(0, |parts, digit| parts * 10 + digit) })
}
