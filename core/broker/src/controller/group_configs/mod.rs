//! Group configs: their definitions, their validation, and the values in effect for a group.
//!
//! Validation has two parts. [`changed`] depends on no setting, so all brokers run it when they apply a command, and its
//! result for a value must never change. [`validate_bounds`] depends on a broker's settings, so only the broker that
//! receives the request runs it. A stored value outside a broker's bounds is clamped to them there, as in Kafka.

mod offset_reset;
mod settings;

use std::collections::BTreeMap;

use tidelog_config::rule::{self, Rule, Syntax};

pub(crate) use self::offset_reset::AutoOffsetReset;
pub use self::settings::{
    Bounded, ConsumerGroupSettings, GroupProtocolSettings, MemberSettings, MigrationPolicy, ServerAssignor,
    ShareGroupSettings,
};
use super::CONFIG_VALUE_BYTES_MAX;
use super::command::Change;
use super::configs::{ConfigType, Overrides, truncated};
use super::names;
use super::rejection::Rejection;
use crate::kafka::ErrorCode;
use crate::time::Duration;

pub(crate) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub(crate) const DEAD_LETTER_COPY: &str = "errors.deadletterqueue.copy.record.enable";

/// A numeric group config, whose default and bounds are broker settings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BoundedConfig {
    pub(super) name: &'static str,
    /// The names of the broker settings for the default, the minimum and the maximum.
    pub(crate) broker_names: [&'static str; 3],
    pub(crate) setting: fn(&GroupProtocolSettings) -> Bounded,
    /// The lowest value that any broker accepts.
    floor: i32,
    pub(crate) doc: &'static str,
}

macro_rules! bounded {
    ($type:literal, $name:literal, $($field:ident).+, $floor:literal, $doc:expr) => {
        BoundedConfig {
            name: concat!($type, ".", $name),
            broker_names: [
                concat!("group.", $type, ".", $name),
                concat!("group.", $type, ".min.", $name),
                concat!("group.", $type, ".max.", $name),
            ],
            setting: |settings| settings.$($field).+,
            floor: $floor,
            doc: $doc,
        }
    };
}

const SESSION_DOC: &str = "How long a member may send no heartbeat before it is removed.";
const HEARTBEAT_DOC: &str = "The interval at which members send heartbeats.";
const ASSIGNMENT_DOC: &str = "The shortest time between two assignments of a group.";
const LOCK_DOC: &str = "How long a member may hold a record before it is delivered again.";
const DELIVERY_DOC: &str = "How often a record is delivered before it is archived.";
const LOCKS_DOC: &str = "The most records that a group may have in flight in one partition.";

const CONSUMER_SESSION: BoundedConfig =
    bounded!("consumer", "session.timeout.ms", consumer.members.session_timeout_ms, 1, SESSION_DOC);
const CONSUMER_HEARTBEAT: BoundedConfig =
    bounded!("consumer", "heartbeat.interval.ms", consumer.members.heartbeat_interval_ms, 1, HEARTBEAT_DOC);
const CONSUMER_ASSIGNMENT: BoundedConfig =
    bounded!("consumer", "assignment.interval.ms", consumer.members.assignment_interval_ms, 0, ASSIGNMENT_DOC);
const SHARE_SESSION: BoundedConfig =
    bounded!("share", "session.timeout.ms", share.members.session_timeout_ms, 1, SESSION_DOC);
const SHARE_HEARTBEAT: BoundedConfig =
    bounded!("share", "heartbeat.interval.ms", share.members.heartbeat_interval_ms, 1, HEARTBEAT_DOC);
const SHARE_ASSIGNMENT: BoundedConfig =
    bounded!("share", "assignment.interval.ms", share.members.assignment_interval_ms, 0, ASSIGNMENT_DOC);
const LOCK_DURATION: BoundedConfig =
    bounded!("share", "record.lock.duration.ms", share.record_lock_duration_ms, 1_000, LOCK_DOC);
const DELIVERY_LIMIT: BoundedConfig =
    bounded!("share", "delivery.count.limit", share.delivery_count_limit, 2, DELIVERY_DOC);
const RECORD_LOCKS: BoundedConfig =
    bounded!("share", "partition.max.record.locks", share.record_locks_max, 100, LOCKS_DOC);

pub(crate) const BOUNDED_CONFIGS: [BoundedConfig; 9] = [
    CONSUMER_ASSIGNMENT,
    CONSUMER_HEARTBEAT,
    CONSUMER_SESSION,
    SHARE_ASSIGNMENT,
    DELIVERY_LIMIT,
    SHARE_HEARTBEAT,
    RECORD_LOCKS,
    LOCK_DURATION,
    SHARE_SESSION,
];

const SESSIONS_AND_HEARTBEATS: [(BoundedConfig, BoundedConfig); 2] =
    [(CONSUMER_SESSION, CONSUMER_HEARTBEAT), (SHARE_SESSION, SHARE_HEARTBEAT)];

impl BoundedConfig {
    fn own_value(&self, configs: Option<&Overrides>) -> Option<u32> {
        own_value(configs, self.name)?.parse::<i32>().ok().map(i32::unsigned_abs)
    }

    /// Returns the value in effect for a group with these configs.
    pub(super) fn value(&self, configs: Option<&Overrides>, settings: &GroupProtocolSettings) -> u32 {
        let bounds = (self.setting)(settings);
        self.own_value(configs).map_or(bounds.default, |value| value.max(bounds.min).min(bounds.max))
    }
}

impl GroupProtocolSettings {
    /// Returns each setting whose value contradicts another, with a message for the user.
    pub fn conflicts(&self) -> Vec<(&'static str, String)> {
        let mut conflicts = Vec::new();
        for config in BOUNDED_CONFIGS {
            let Bounded { default, min, max } = (config.setting)(self);
            let [name, min_name, max_name] = config.broker_names;
            if default < min {
                conflicts.push((name, format!("{name}={default} is below {min_name}={min}: change one of them")));
            } else if default > max {
                conflicts.push((name, format!("{name}={default} is above {max_name}={max}: change one of them")));
            }
        }
        for (session, heartbeat) in SESSIONS_AND_HEARTBEATS {
            let [name, ..] = heartbeat.broker_names;
            if heartbeat.value(None, self) >= session.value(None, self) {
                conflicts.push((name, format!("{name} must be less than {}", session.broker_names[0])));
            }
        }
        conflicts
    }
}

/// A group config that has no broker setting.
#[derive(Clone, Copy, Debug)]
pub(super) struct PlainConfig {
    pub(super) name: &'static str,
    pub(super) kind: ConfigType,
    pub(super) default: &'static str,
    validate: fn(&str) -> Result<(), String>,
    pub(super) doc: &'static str,
}

const OFFSET_RESET: PlainConfig = PlainConfig {
    name: "share.auto.offset.reset",
    kind: ConfigType::String,
    default: "latest",
    validate: |value| match AutoOffsetReset::parse(rule::trim(value, Syntax::Java)) {
        Some(_) => Ok(()),
        None => Err("Value must be earliest, latest, or by_duration:PnDTnHnMn.nS, such as by_duration:PT1H".to_owned()),
    },
    doc: "Where a share group starts in a topic that it has not read before.",
};
const ISOLATION_LEVEL: PlainConfig = PlainConfig {
    name: "share.isolation.level",
    kind: ConfigType::String,
    default: "read_uncommitted",
    validate: |value| Rule::OneOf(&["read_committed", "read_uncommitted"]).validate(value, Syntax::Java),
    doc: "Whether a share group receives the records of open and aborted transactions.",
};
const RENEW_ENABLE: PlainConfig = PlainConfig {
    name: "share.renew.acknowledge.enable",
    kind: ConfigType::Boolean,
    default: "true",
    validate: |value| Rule::Boolean.validate(value, Syntax::Java),
    doc: "Whether members may renew the locks of their records.",
};
const DEAD_LETTER_TOPIC_CONFIG: PlainConfig = PlainConfig {
    name: DEAD_LETTER_TOPIC,
    kind: ConfigType::String,
    default: "",
    validate: |value| match rule::trim(value, Syntax::Java) {
        "" => Ok(()),
        name if name.starts_with("__") => Err("The name of a dead letter topic must not start with '__'".to_owned()),
        name => names::validate(name).map_err(|error| error.to_string()),
    },
    doc: "The topic that gets a dead letter for each record that is rejected or reaches the delivery limit.",
};
const DEAD_LETTER_COPY_CONFIG: PlainConfig = PlainConfig {
    name: DEAD_LETTER_COPY,
    kind: ConfigType::Boolean,
    default: "false",
    validate: |value| Rule::Boolean.validate(value, Syntax::Java),
    doc: "Whether a dead letter has the key and the value of its record.",
};

pub(super) const PLAIN_CONFIGS: [PlainConfig; 5] =
    [OFFSET_RESET, ISOLATION_LEVEL, RENEW_ENABLE, DEAD_LETTER_TOPIC_CONFIG, DEAD_LETTER_COPY_CONFIG];

pub(super) fn own_value<'a>(configs: Option<&'a Overrides>, name: &str) -> Option<&'a str> {
    Some(rule::trim(configs?.get(name)?, Syntax::Java))
}

/// The timers of one group type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MemberTimers {
    pub(crate) session_timeout: Duration,
    pub(crate) heartbeat_interval: Duration,
    pub(crate) assignment_interval: Duration,
}

/// The values in effect for one group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct GroupConfig {
    /// The timers if the group uses the consumer protocol.
    pub(crate) consumer: MemberTimers,
    /// The timers if it is a share group. The remaining fields apply only to share groups too.
    pub(crate) share: MemberTimers,
    pub(crate) record_lock_duration: Duration,
    pub(crate) delivery_count_limit: u16,
    pub(crate) record_locks_max: u32,
    pub(crate) auto_offset_reset: AutoOffsetReset,
    pub(crate) read_committed: bool,
    pub(crate) renew_enabled: bool,
}

impl GroupConfig {
    /// Resolves a group's validated configs, given the broker's settings.
    pub(crate) fn new(configs: Option<&Overrides>, settings: &GroupProtocolSettings) -> Self {
        let millis = |config: BoundedConfig| Duration::from_millis(config.value(configs, settings).into());
        let text = |config: PlainConfig| own_value(configs, config.name).unwrap_or(config.default);
        let timers = |session, heartbeat, assignment| MemberTimers {
            session_timeout: millis(session),
            heartbeat_interval: millis(heartbeat),
            assignment_interval: millis(assignment),
        };
        Self {
            consumer: timers(CONSUMER_SESSION, CONSUMER_HEARTBEAT, CONSUMER_ASSIGNMENT),
            share: timers(SHARE_SESSION, SHARE_HEARTBEAT, SHARE_ASSIGNMENT),
            record_lock_duration: millis(LOCK_DURATION),
            delivery_count_limit: u16::try_from(DELIVERY_LIMIT.value(configs, settings)).unwrap_or(u16::MAX),
            record_locks_max: RECORD_LOCKS.value(configs, settings),
            auto_offset_reset: AutoOffsetReset::parse(text(OFFSET_RESET)).unwrap_or(AutoOffsetReset::Latest),
            read_committed: text(ISOLATION_LEVEL) == "read_committed",
            renew_enabled: rule::is_true(text(RENEW_ENABLE)),
        }
    }
}

fn invalid(message: String) -> Rejection {
    Rejection::new(ErrorCode::InvalidConfig, message)
}

/// Fails unless `name` is a group config and `value` is valid for it on some broker.
pub(super) fn validate(name: &str, value: &str) -> Result<(), Rejection> {
    let bounded = BOUNDED_CONFIGS.iter().find(|config| config.name == name);
    let validity = match (bounded, PLAIN_CONFIGS.iter().find(|config| config.name == name)) {
        (None, None) => return Err(invalid(format!("Unknown group config name: {}", truncated(name)))),
        _ if value.len() > CONFIG_VALUE_BYTES_MAX => Err("The value is too long".to_owned()),
        (Some(config), _) => Rule::Int(config.floor).validate(value, Syntax::Java),
        (None, Some(config)) => (config.validate)(value),
    };
    validity.map_err(|reason| invalid(format!("Invalid value {} for configuration {name}: {reason}", truncated(value))))
}

/// Returns `configs` after `changes`.
pub(super) fn changed(mut configs: Overrides, changes: &BTreeMap<String, Change>) -> Result<Overrides, Rejection> {
    for (name, change) in changes {
        match change {
            Change::Set(value) => {
                validate(name, value)?;
                configs.insert(name.clone(), value.clone());
            }
            Change::Delete => _ = configs.remove(name),
            Change::Append(_) | Change::Subtract(_) => {
                let name = truncated(name);
                return Err(invalid(format!("Cannot append to or subtract from {name}, because it is not a list.")));
            }
        }
    }
    Ok(configs)
}

/// Fails if one of a group's validated configs is outside the broker's bounds.
pub(super) fn validate_bounds(configs: &Overrides, settings: &GroupProtocolSettings) -> Result<(), Rejection> {
    for config in BOUNDED_CONFIGS {
        let Some(value) = config.own_value(Some(configs)) else { continue };
        let bounds = (config.setting)(settings);
        let [_, min, max] = config.broker_names;
        let name = config.name;
        if value < bounds.min {
            return Err(invalid(format!(
                "{name} must be greater than or equal to {min} ({}), not {value}.",
                bounds.min
            )));
        }
        if value > bounds.max {
            return Err(invalid(format!("{name} must be less than or equal to {max} ({}), not {value}.", bounds.max)));
        }
    }
    for (session, heartbeat) in SESSIONS_AND_HEARTBEATS {
        let timeout = session.value(Some(configs), settings);
        let interval = heartbeat.value(Some(configs), settings);
        if timeout <= interval {
            let message =
                format!("{} must be greater than {} ({interval}), not {timeout}.", session.name, heartbeat.name);
            return Err(invalid(message));
        }
    }
    Ok(())
}
