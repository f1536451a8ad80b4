//! The dynamic broker configs in the metadata image (KIP-226): defaults for topic configs, for the whole cluster or for
//! one broker.

use super::command::AlterBrokerConfigs;
use super::configs::{Overrides, TopicDefaults, changed_defaults};
use super::image::{Image, Rejection};
use crate::id::NodeId;
use crate::kafka::errors::ErrorCode;
use crate::level::FeatureLevel;

impl Image {
    /// Returns the defaults for topic configs on broker `node`, whose startup settings are `startup`.
    pub(crate) fn topic_defaults<'a>(&'a self, node: NodeId, startup: &'a Overrides) -> TopicDefaults<'a> {
        TopicDefaults { broker: self.broker_configs.get(&Some(node)), cluster: self.broker_configs.get(&None), startup }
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
        changed_defaults(before.unwrap_or(&Overrides::new()), &alter.changes, self.level).map_err(invalid)
    }

    /// Returns whether applying commands could have given `broker`, or the cluster, these dynamic configs.
    pub(super) fn may_have_broker_configs(&self, broker: Option<NodeId>, configs: &Overrides) -> bool {
        self.level >= FeatureLevel::BROKER_STATE
            && broker.is_none_or(|node| self.brokers.contains_key(&node))
            && !configs.is_empty()
            && changed_defaults(configs, &Default::default(), self.level).is_ok_and(|kept| kept == *configs)
    }
}
