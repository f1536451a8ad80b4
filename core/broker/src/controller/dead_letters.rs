//! The configs that decide where a share group's dead letters go (KIP-1191).
//!
//! Brokers write dead letters without a principal, so no ACL applies. As in Kafka, a group's config alone cannot direct
//! them at an arbitrary topic: the topic must allow it, and its name must have the prefix that the brokers require.

use std::fmt;

use tidelog_config::rule;

use super::configs::dynamic::{DEAD_LETTER_AUTO_CREATE, DEAD_LETTER_PREFIX};
use super::configs::{DEAD_LETTER_ENABLE, Overrides};
use super::group_configs::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC, ShareGroupSettings, own_value};
use super::image::{Image, Rejection, TopicInfo};
use crate::id::NodeId;
use crate::kafka::ErrorCode;
use crate::level::FeatureLevel;

/// The configs of a group that has a dead letter topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeadLetterConfig<'a> {
    pub(crate) topic: &'a str,
    pub(crate) copies_records: bool,
}

/// Why a topic cannot take dead letters. The text follows the topic's name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Unusable<'a> {
    LacksPrefix(&'a str),
    Missing { may_create: bool },
    NotEnabled,
}

impl fmt::Display for Unusable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LacksPrefix(prefix) => {
                write!(f, "does not start with {prefix:?}; change {DEAD_LETTER_TOPIC} or {DEAD_LETTER_PREFIX}")
            }
            Self::Missing { .. } => write!(f, "does not exist; create it with {DEAD_LETTER_ENABLE}=true"),
            Self::NotEnabled => write!(f, "does not allow them; set {DEAD_LETTER_ENABLE}=true on it"),
        }
    }
}

/// Returns `None` if the group has no dead letter topic.
pub(crate) fn config<'a>(image: &'a Image, group: &str) -> Option<DeadLetterConfig<'a>> {
    let configs = image.group_configs.get(group);
    let topic = own_value(configs, DEAD_LETTER_TOPIC).filter(|topic| !topic.is_empty())?;
    Some(DeadLetterConfig { topic, copies_records: own_value(configs, DEAD_LETTER_COPY).is_some_and(rule::is_true) })
}

/// Returns the topic if broker `node`, which has these startup settings, may write dead letters to it.
pub(crate) fn topic<'a>(
    image: &'a Image,
    name: &str,
    node: NodeId,
    settings: &'a ShareGroupSettings,
) -> Result<&'a TopicInfo, Unusable<'a>> {
    let prefix = image.dynamic_value(Some(node), DEAD_LETTER_PREFIX).unwrap_or(&settings.dead_letter_topic_prefix);
    if !name.starts_with(prefix) {
        return Err(Unusable::LacksPrefix(prefix));
    }
    let may_create = image.dynamic_value(Some(node), DEAD_LETTER_AUTO_CREATE).map(rule::is_true);
    let may_create = may_create.unwrap_or(settings.creates_dead_letter_topics);
    let topic = image.topic_named(name).ok_or(Unusable::Missing { may_create })?;
    let is_enabled = own_value(Some(&topic.configs), DEAD_LETTER_ENABLE).is_some_and(rule::is_true);
    if is_enabled { Ok(topic) } else { Err(Unusable::NotEnabled) }
}

/// Fails if a group's configs are about dead letters, and the cluster may have brokers that do not know them.
pub(super) fn validate_level(level: FeatureLevel, configs: &Overrides) -> Result<(), Rejection> {
    let needed = FeatureLevel::DEAD_LETTERS;
    if level < needed && (configs.contains_key(DEAD_LETTER_TOPIC) || configs.contains_key(DEAD_LETTER_COPY)) {
        return Err(Rejection::new(ErrorCode::InvalidConfig, level.too_low_for("Dead letter topics", needed)));
    }
    Ok(())
}
