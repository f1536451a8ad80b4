//! The dynamic broker configs in the metadata image (KIP-226): defaults for topic configs, throttles and the settings of
//! the balancer, for the whole cluster or for one broker.

use super::command::{AlterBrokerConfigs, Change};
use super::configs::dynamic::{BALANCER_PREFIX, RESTORE_PAUSED, dynamic_config};
use super::configs::{Overrides, TopicDefaults, changed_defaults, defaulted_by, unsupported};
use super::image::{Image, Rejection};
use crate::id::NodeId;
use crate::kafka::errors::ErrorCode;
use crate::level::FeatureLevel;

impl Image {
    /// Returns the defaults for topic configs on broker `node`, whose startup settings are `startup`.
    pub(crate) fn topic_defaults<'a>(&'a self, node: NodeId, startup: &'a Overrides) -> TopicDefaults<'a> {
        TopicDefaults {
            broker: self.broker_configs.get(&Some(node)),
            cluster: self.broker_configs.get(&None),
            startup,
            stored: self.retention.values(),
            is_undecided: super::retention::is_undecided(self),
        }
    }

    /// Returns the trimmed value of a dynamic config of a broker, or else the cluster's default.
    pub(crate) fn dynamic_value(&self, broker: Option<NodeId>, name: &str) -> Option<&str> {
        let value = |scope: Option<NodeId>| self.broker_configs.get(&scope)?.get(name);
        value(broker).or_else(|| value(None)).map(|value| value.trim_matches(|letter| letter <= ' '))
    }

    /// Like [`Self::dynamic_value`], for a config that is a number.
    pub(crate) fn dynamic_number(&self, broker: Option<NodeId>, name: &str) -> Option<u64> {
        self.dynamic_value(broker, name)?.parse::<i64>().ok().map(i64::unsigned_abs)
    }

    /// Fails with the reason or the upgrade if `alter` sets a config that tidelog does not support, or not at this level.
    pub(super) fn validate_dynamic_configs_available(&self, alter: &AlterBrokerConfigs) -> Result<(), Rejection> {
        let mut set = alter.changes.iter().filter(|(_, change)| **change != Change::Delete);
        let message = set.find_map(|(name, _)| {
            if let Some(config) = unsupported::broker_config(name) {
                return Some(unsupported::message(name, config.reason));
            }
            let needed = dynamic_config(name).map(|it| it.level).or_else(|| Some(defaulted_by(name)?.level()))?;
            (self.level < needed).then(|| self.level.too_low_for(&format!("Changes to {name}"), needed))
        });
        message.map_or(Ok(()), |message| Err(Rejection::new(ErrorCode::InvalidRequest, message)))
    }

    /// Fails if the cluster's feature level has no dynamic broker configs.
    pub(super) fn validate_broker_configs_level(&self) -> Result<(), Rejection> {
        let needed = FeatureLevel::BROKER_STATE;
        if self.level >= needed {
            return Ok(());
        }
        Err(Rejection::new(ErrorCode::UnsupportedVersion, self.level.too_low_for("Changes to broker configs", needed)))
    }

    /// Validates `alter` and returns the resulting configs of its broker or of the cluster. Ignores the command's
    /// origin.
    pub(super) fn altered_broker_configs(&self, alter: &AlterBrokerConfigs) -> Result<Overrides, Rejection> {
        self.validate_broker_configs_level()?;
        // Kafka uses this error code for invalid values too.
        let invalid = |message: String| Rejection::new(ErrorCode::InvalidRequest, message);
        if let Some(node) = alter.broker.filter(|node| !self.brokers.contains_key(node)) {
            return Err(invalid(format!("Broker {node} is not registered.")));
        }
        let before = self.broker_configs.get(&alter.broker).filter(|_| !alter.replaces);
        let configs =
            changed_defaults(before.unwrap_or(&Overrides::new()), &alter.changes, self.level).map_err(invalid)?;
        match configs.keys().find(|name| name.starts_with(BALANCER_PREFIX) || *name == RESTORE_PAUSED) {
            Some(name) if alter.broker.is_some() => {
                Err(invalid(format!("Cannot set {name} for one broker. Set it as a default of the cluster.")))
            }
            Some(_) | None => Ok(configs),
        }
    }

    /// Returns whether applying commands could have given `broker`, or the cluster, these dynamic configs.
    pub(super) fn may_have_broker_configs(&self, broker: Option<NodeId>, configs: &Overrides) -> bool {
        self.level >= FeatureLevel::BROKER_STATE
            && broker.is_none_or(|node| self.brokers.contains_key(&node))
            && !configs.is_empty()
            && changed_defaults(configs, &Default::default(), self.level).is_ok_and(|kept| kept == *configs)
    }
}
