//! The levels of a broker's loggers, which clients describe and change as the resource type BROKER_LOGGER (KIP-412).
//!
//! A logger is a module of the host, named with dots because Kafka's tool refuses colons. Without a level of its own, it
//! has that of its nearest ancestor. As in Kafka, a change applies to one broker and lasts until it restarts. The host
//! applies it as an [`Effect::LogLevel`](crate::effect::Effect::LogLevel).

use std::collections::BTreeMap;

use super::command::Change;
use super::configs::truncated;
use super::image::Rejection;
use crate::kafka::ErrorCode;

const ROOT: &str = "root";
const LEVELS: [&str; 6] = ["DEBUG", "ERROR", "FATAL", "INFO", "TRACE", "WARN"];

/// The loggers that are always listed. Kafka's tool refuses to change any other than a listed one.
const MODULES: [&str; 10] = [
    ROOT,
    "kafka.request.logger",
    "tidelog",
    "tidelog.connect",
    "tidelog.driver",
    "tidelog.net",
    "tidelog.peer",
    "tidelog.sasl",
    "tidelog.store",
    "tidelog.tls",
];

/// Loggers of Kafka, each with the module that logs the same subject.
const ALIASES: [(&str, &str); 6] = [
    ("kafka", "tidelog"),
    ("kafka.controller", "tidelog.driver"),
    ("kafka.network", "tidelog.net"),
    ("org.apache.kafka", "tidelog"),
    ("org.apache.kafka.controller", "tidelog.driver"),
    ("state.change.logger", "tidelog.driver"),
];

/// The levels that clients have set by module, and with `None` those that they have removed.
pub(crate) type LevelChanges = BTreeMap<String, Option<String>>;

/// The loggers of one broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Loggers<'a> {
    /// The value of [`Settings::log_level`](crate::broker::Settings::log_level).
    pub(crate) startup: Option<&'a str>,
    pub(crate) changes: &'a LevelChanges,
}

/// Returns the module that a logger's name stands for.
pub(crate) fn module(name: &str) -> &str {
    ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, module)| module)
}

impl<'a> Loggers<'a> {
    /// The loggers of a host without a log.
    pub(crate) const NONE: Self = Self { startup: None, changes: &LevelChanges::new() };

    fn startup_levels(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.startup.into_iter().flat_map(|levels| levels.split(',')).filter_map(|item| item.split_once('='))
    }

    /// Returns whether the host applies changes.
    pub(super) fn can_change(self) -> bool {
        self.startup_levels().next().is_some()
    }

    fn level(self, module: &str) -> &'a str {
        let own = match self.changes.get(module) {
            Some(changed) => changed.as_deref(),
            None => self.startup_levels().find(|(name, _)| *name == module).map(|(_, level)| level),
        };
        match own {
            Some(level) => level,
            None if module == ROOT => "OFF",
            None => self.level(module.rsplit_once('.').map_or(ROOT, |(parent, _)| parent)),
        }
    }

    /// Returns the level in effect for each logger.
    pub(super) fn levels(self) -> BTreeMap<&'a str, &'a str> {
        let mut levels = BTreeMap::new();
        if self.can_change() {
            let names = MODULES.into_iter().chain(ALIASES.map(|(alias, _)| alias));
            for name in names.chain(self.startup_levels().map(|(name, _)| name)) {
                levels.insert(name, self.level(module(name)));
            }
        } else if let Some(level) = self.startup {
            levels.insert(ROOT, level);
        }
        levels
    }

    /// Fails unless all changes can be applied.
    pub(super) fn validate(self, changes: &BTreeMap<String, Change>) -> Result<(), Rejection> {
        let invalid_request = |message: &str| Err(Rejection::new(ErrorCode::InvalidRequest, message));
        let invalid_config = |message: String| Err(Rejection::new(ErrorCode::InvalidConfig, message));
        if !self.can_change() {
            return invalid_request("The program that embeds this broker controls the log levels.");
        }
        let known = self.levels();
        for (name, change) in changes {
            match change {
                Change::Append(_) | Change::Subtract(_) => {
                    return invalid_request("Cannot append to or subtract from a log level. Set or delete it.");
                }
                _ if !known.contains_key(name.as_str()) => {
                    let names = known.into_keys().collect::<Vec<_>>().join(", ");
                    return invalid_config(format!("Logger {} does not exist. Use one of {names}.", truncated(name)));
                }
                Change::Set(level) if !LEVELS.contains(&level.as_str()) => {
                    let (level, valid) = (truncated(level), LEVELS.join(", "));
                    return invalid_config(format!("Invalid level {level} for logger {name}. Use one of {valid}."));
                }
                Change::Delete if name == ROOT => {
                    return invalid_request("Cannot remove the level of the root logger. Set another level instead.");
                }
                Change::Set(_) | Change::Delete => {}
            }
        }
        Ok(())
    }
}
