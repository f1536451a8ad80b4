//! The group configs in the metadata image.

use super::command::AlterGroupConfigs;
use super::configs::Overrides;
use super::dead_letters;
use super::group_configs::{self, GroupConfig, GroupProtocolSettings};
use super::image::{Applied, Image, Rejection};
use crate::kafka::ErrorCode;
use crate::level::FeatureLevel;

/// The maximum number of groups that have configs.
const CONFIGURED_GROUPS_MAX: usize = 50_000;
/// The maximum length of the id of a group that has configs, in bytes.
const GROUP_ID_BYTES_MAX: usize = 1_024;

impl Image {
    /// Returns the values in effect for a group on a broker with these settings.
    pub(crate) fn group_config(&self, group: &str, settings: &GroupProtocolSettings) -> GroupConfig {
        GroupConfig::new(self.group_configs.get(group), settings)
    }

    /// Validates `alter` and returns the resulting configs of its group. Ignores the command's origin.
    pub(super) fn altered_group_configs(&self, alter: &AlterGroupConfigs) -> Result<Overrides, Rejection> {
        self.validate_configured_group(&alter.group)?;
        let before = self.group_configs.get(&alter.group);
        let kept = if alter.replaces { Overrides::new() } else { before.cloned().unwrap_or_default() };
        let configs = group_configs::changed(kept, &alter.changes)?;
        dead_letters::validate_level(self.level, &configs)?;
        if before.is_none() && !configs.is_empty() && self.group_configs.len() >= CONFIGURED_GROUPS_MAX {
            let message = format!(
                "At most {CONFIGURED_GROUPS_MAX} groups can have configs. Delete the configs of unused groups first."
            );
            return Err(Rejection::new(ErrorCode::PolicyViolation, message));
        }
        Ok(configs)
    }

    pub(super) fn alter_group_configs(&mut self, alter: AlterGroupConfigs) -> Result<Applied, Rejection> {
        let configs = self.altered_group_configs(&alter)?;
        if configs.is_empty() {
            self.group_configs.remove(&alter.group);
        } else {
            self.group_configs.insert(alter.group.clone(), configs);
        }
        Ok(Applied::GroupConfigsAltered { group: alter.group })
    }

    /// Returns whether applying commands could have given a group these configs.
    pub(super) fn may_have_group_configs(&self, group: &str, configs: &Overrides) -> bool {
        self.validate_configured_group(group).is_ok()
            && dead_letters::validate_level(self.level, configs).is_ok()
            && !configs.is_empty()
            && configs.iter().all(|(name, value)| group_configs::validate(name, value).is_ok())
    }

    fn validate_configured_group(&self, group: &str) -> Result<(), Rejection> {
        let needed = FeatureLevel::CONSUMER_GROUPS;
        if self.level < needed {
            return Err(Rejection::new(ErrorCode::UnsupportedVersion, self.level.too_low_for("Group configs", needed)));
        }
        if group.is_empty() {
            return Err(Rejection::new(ErrorCode::InvalidRequest, "Default group resources are not allowed."));
        }
        if group.len() > GROUP_ID_BYTES_MAX {
            let message = format!("The id of a group with configs can have at most {GROUP_ID_BYTES_MAX} bytes.");
            return Err(Rejection::new(ErrorCode::InvalidRequest, message));
        }
        Ok(())
    }
}
