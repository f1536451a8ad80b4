//! The topic configs of tiered storage (KIP-405, KIP-950), and Kafka's rules for combining them.
//!
//! Brokers can have different defaults and stores. Applying a command therefore checks only the topic's own values, and
//! the broker that receives a request also checks them against its defaults.

use tidelog_config::rule::is_true;

use super::values::{items, trim};
use super::{ConfigError, Overrides, TopicDefaults, definition, truncated};
use crate::level::FeatureLevel;

pub(super) const ENABLE: &str = "remote.storage.enable";
pub(super) const COPY_LAG_BYTES: &str = "remote.copy.lag.bytes";
pub(super) const COPY_LAG_MS: &str = "remote.copy.lag.ms";
const COPY_DISABLE: &str = "remote.log.copy.disable";
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
const RETENTION_MS: (&str, &str) = ("local.retention.ms", "retention.ms");
const RETENTION_BYTES: (&str, &str) = ("local.retention.bytes", "retention.bytes");
/// The local retention that equals the total one.
const AS_TOTAL: i64 = -2;
/// The copy lag that equals the local retention.
const AS_LOCAL: i64 = -1;

fn flag(value: Option<&str>) -> bool {
    value.is_some_and(|value| is_true(trim(value, FeatureLevel::NEWEST)))
}

fn number(value: Option<&str>) -> Option<i64> {
    trim(value?, FeatureLevel::NEWEST).parse().ok()
}

fn own<'a>(topic: &'a Overrides, name: &str) -> Option<&'a str> {
    topic.get(name).map(String::as_str)
}

fn resolved<'a>(topic: &'a Overrides, broker: &'a Overrides, name: &str) -> Option<&'a str> {
    own(topic, name).or(own(broker, name)).or(definition(name).map(|config| config.default))
}

/// Returns whether a topic's configs enable tiered storage. No default of a broker can.
pub(in crate::controller) fn is_tiered(topic: &Overrides) -> bool {
    flag(own(topic, ENABLE))
}

/// The resolved configs of a tiered topic. A negative retention or lag is unlimited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TierConfig {
    pub(crate) local_retention_ms: i64,
    pub(crate) local_retention_bytes: i64,
    pub(crate) copy_disabled: bool,
    pub(crate) copy_lag_ms: i64,
    pub(crate) copy_lag_bytes: i64,
}

impl TierConfig {
    /// Resolves a topic's configs like [`TopicConfig::of`](super::TopicConfig::of).
    pub(crate) fn of(topic: &Overrides, broker: &Overrides) -> Self {
        let value = |name| number(resolved(topic, broker, name)).expect("overrides are validated");
        let retention = |(local, total)| if value(local) == AS_TOTAL { value(total) } else { value(local) };
        let lag = |name, limit| if value(name) == AS_LOCAL { retention(limit) } else { value(name) };
        Self {
            local_retention_ms: retention(RETENTION_MS),
            local_retention_bytes: retention(RETENTION_BYTES),
            copy_disabled: flag(resolved(topic, broker, COPY_DISABLE)),
            copy_lag_ms: lag(COPY_LAG_MS, RETENTION_MS),
            copy_lag_bytes: lag(COPY_LAG_BYTES, RETENTION_BYTES),
        }
    }
}

/// Checks the values of a tiered topic against each other. It skips the rules for which `value` lacks a config.
fn validate<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Result<(), ConfigError> {
    let name = "cleanup.policy";
    if let Some(policy) = value(name).filter(|it| items(it, FeatureLevel::NEWEST).any(|item| item == "compact")) {
        let why = format!("A topic with {ENABLE}=true cannot be compacted, so it needs cleanup.policy=delete");
        return Err(ConfigError::Invalid { name, value: truncated(policy), why });
    }
    for (name, total_name) in [RETENTION_BYTES, RETENTION_MS] {
        let Some((local, total)) = number(value(name)).zip(number(value(total_name))) else { continue };
        let why = if local == AS_TOTAL {
            continue;
        } else if total >= 0 && !(0..=total).contains(&local) {
            format!("Value must not be unlimited or more than {total_name}, which is {total}")
        } else if local != total && flag(value(COPY_DISABLE)) {
            format!(
                "{COPY_DISABLE}=true stops local deletion, so the value must be -2 or {total_name}, which is {total}"
            )
        } else {
            continue;
        };
        return Err(ConfigError::Invalid { name, value: local.to_string(), why });
    }
    for (name, (local_name, total_name)) in [(COPY_LAG_BYTES, RETENTION_BYTES), (COPY_LAG_MS, RETENTION_MS)] {
        let local = number(value(local_name));
        let local = if local == Some(AS_TOTAL) { number(value(total_name)) } else { local };
        if let Some((lag, local)) = number(value(name)).zip(local)
            && (0..lag).contains(&local)
        {
            let why = format!("Value must not be more than {local_name}, which is {local}");
            return Err(ConfigError::Invalid { name, value: lag.to_string(), why });
        }
    }
    Ok(())
}

/// Checks a topic's own values.
pub(super) fn validate_own(topic: &Overrides) -> Result<(), ConfigError> {
    if is_tiered(topic) { validate(|name| own(topic, name)) } else { Ok(()) }
}

/// Fails if a change of a topic's configs would delete its remote records without the user's consent (KIP-950).
pub(in crate::controller) fn validate_change(before: &Overrides, after: &Overrides) -> Result<(), ConfigError> {
    if is_tiered(before) && !is_tiered(after) && !flag(own(after, DELETE_ON_DISABLE)) {
        return Err(ConfigError::Conflict(format!(
            "Turning off or removing {ENABLE} deletes the topic's remote records. To do that, also set \
             {DELETE_ON_DISABLE}=true. To keep them and only stop uploading, keep {ENABLE}=true and set \
             {COPY_DISABLE}=true."
        )));
    }
    Ok(())
}

/// Checks what depends on the broker that has received a request. `after` has passed [`validate_own`].
pub(in crate::controller) fn validate_on_broker(
    was_tiered: bool,
    after: &Overrides,
    defaults: TopicDefaults<'_>,
    has_store: bool,
) -> Result<(), ConfigError> {
    if !is_tiered(after) {
        return Ok(());
    }
    if !has_store && !was_tiered {
        let why = "Tiered storage is disabled on this broker. Start all brokers with \
                   remote.log.storage.system.enable=true and an object store";
        return Err(ConfigError::Invalid { name: ENABLE, value: "true".to_owned(), why: why.to_owned() });
    }
    let broker = defaults.merged();
    validate(|name| resolved(after, &broker, name))
}
