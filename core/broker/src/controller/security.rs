//! Applies the commands that change the security state of the metadata image.

use super::command::RegisterListeners;
use super::image::{Applied, Image, Rejection};
use crate::kafka::ErrorCode;
use crate::level::FeatureLevel;
use crate::security::state::{SecurityChange, SecurityState};

impl Image {
    pub(crate) fn security(&self) -> &SecurityState {
        &self.security
    }

    /// Fails if the cluster's feature level cannot store security state.
    fn validate_security_level(&self) -> Result<(), Rejection> {
        if self.level >= FeatureLevel::SECURITY {
            return Ok(());
        }
        let message = self.level.too_low_for("ACLs, users and quotas", FeatureLevel::SECURITY);
        Err(Rejection::new(ErrorCode::UnsupportedVersion, message))
    }

    pub(crate) fn validate_security_change(&self, change: &SecurityChange) -> Result<(), Rejection> {
        self.validate_security_level()?;
        self.security.check_limits(change).map_err(|message| Rejection::new(ErrorCode::PolicyViolation, message))
    }

    pub(super) fn alter_security(&mut self, change: SecurityChange) -> Result<Applied, Rejection> {
        self.validate_security_change(&change)?;
        Ok(Applied::SecurityAltered(self.security.apply(change)))
    }

    pub(super) fn register_listeners(&mut self, register: RegisterListeners) -> Result<Applied, Rejection> {
        self.validate_security_level()?;
        let RegisterListeners { node, directory, boot, listeners, allow_without_authorizer } = register;
        if self.brokers.get(&node).is_none_or(|broker| (broker.directory, broker.boot) != (directory, boot)) {
            let message = format!("Boot {boot} of broker {node} is not registered.");
            return Err(Rejection::new(ErrorCode::StaleBrokerEpoch, message));
        }
        if self.security.requires_authorizer && !listeners.authorizer && !allow_without_authorizer {
            return Err(Rejection::new(ErrorCode::InvalidRegistration, "This cluster requires the authorizer."));
        }
        let brokers = self.broker_count();
        self.security.register(node, listeners, brokers);
        Ok(Applied::ListenersRegistered { node })
    }
}
