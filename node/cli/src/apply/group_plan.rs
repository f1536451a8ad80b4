//! The file that declares the configs of a group, and the changes that make the cluster match it.

use std::collections::BTreeMap;
use std::path::Path;

use tidelog_client::{GroupOperation, Operation, call};
use tidelog_connect::Settings;

use super::config_changes::{config_changes, overrides, parse_value, rejection};
use crate::change::{Change, Effect};
use crate::client::{failure_message, request};
use crate::error::CommandError;
use tidelog_service::client::Driver;

pub(super) const GROUP: &str = "group";

/// A group's configs as its file declares them. The brokers validate them.
#[derive(Debug)]
pub(super) struct DeclaredGroup {
    pub(super) file: String,
    pub(super) name: String,
    /// A value of `None` removes the group's override.
    configs: BTreeMap<String, Option<String>>,
}

impl DeclaredGroup {
    pub(super) fn new(file: &Path, settings: &Settings) -> Result<Self, String> {
        let name = settings.get(GROUP).filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| format!("{GROUP} is empty: set it to the group id"))?.to_owned();
        let configs = settings.all().filter(|(key, _)| *key != GROUP);
        let configs = configs.map(|(key, value)| (key.to_owned(), parse_value(key, value))).collect();
        Ok(Self { file: file.display().to_string(), name, configs })
    }
}

/// The changes that make a group's configs match its file. A broker has validated them.
pub(super) struct GroupPlan {
    pub(super) declared: DeclaredGroup,
    pub(super) changes: Vec<Change>,
    operation: Operation,
}

/// Plans each group, and adds an error for each that cannot be applied. Changes nothing.
pub(super) async fn plan_all(
    driver: &mut Driver,
    groups: Vec<DeclaredGroup>,
    errors: &mut Vec<String>,
) -> Result<Vec<GroupPlan>, CommandError> {
    let mut plans = Vec::new();
    for declared in groups {
        let DeclaredGroup { file, name, configs } = &declared;
        let subject = format!("group {name}");
        let current =
            request(driver, &format!("read the configs of {subject}"), call::describe_group_configs(name)).await?;
        let (changes, configs) = config_changes(file, &subject, configs, &overrides(current));
        let operation = Operation::Groups(Box::new(GroupOperation::AlterConfigs(name.clone(), configs)));
        if !changes.is_empty()
            && let Some((_, why)) = rejection(driver, &subject, &operation).await?
        {
            errors.push(format!("{file}: cannot alter {why}"));
            continue;
        }
        plans.push(GroupPlan { declared, changes, operation });
    }
    Ok(plans)
}

impl GroupPlan {
    pub(super) fn effect(&self) -> Effect {
        Effect::of(true, &self.changes)
    }

    pub(super) async fn apply(&self, driver: &mut Driver) -> Result<(), String> {
        if self.changes.is_empty() {
            return Ok(());
        }
        let result = driver.run(self.operation.clone()).await;
        result.map(drop).map_err(|failure| failure_message(&format!("alter group {}", self.declared.name), &failure))
    }
}
