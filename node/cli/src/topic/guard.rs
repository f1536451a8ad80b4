//! Refuses changes that destroy the state of the schema registry, Connect or SQL, unless they are forced.

use clap::Args;
use tidelog_client::{Operation, call};
use tidelog_service::client::Driver;
use tidelog_service::state_topics::{Owner, state_owner};
use tidelog_service::warn;

use crate::error::CommandError;

/// The configs that decide whether records expire, each with the value that it may have if the topic does not set it.
const EXPIRY: [(&str, &str); 3] = [("cleanup.policy", "delete"), ("retention.ms", "1"), ("retention.bytes", "-1")];

/// The flag that turns the guard off.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct Force {
    /// Proceed even if the schema registry, Connect or SQL keeps its state in the topic
    #[arg(long)]
    force: bool,
}

impl Force {
    /// Returns the running service that keeps its state in the topic, and warns of one that does not run.
    async fn objector(self, driver: &mut Driver, topic: &str) -> Option<Owner> {
        if self.force {
            return None;
        }
        let owner = state_owner(driver, topic).await?;
        if !owner.is_running() {
            warn!("topic {topic} holds the state of {owner}: {}", owner.loss());
            return None;
        }
        Some(owner)
    }

    /// Fails if a running service keeps its state in the topic. `verb` completes "cannot ... topic".
    pub(crate) async fn check(self, driver: &mut Driver, verb: &str, topic: &str) -> Result<(), CommandError> {
        let Some(owner) = self.objector(driver, topic).await else { return Ok(()) };
        let loss = owner.loss();
        Err(format!(
            "cannot {verb} topic {topic}, which holds the state of {owner}: {loss}. To do it anyway, pass --force"
        )
        .into())
    }

    /// Like [`Self::check`], for a topic that a pattern has matched. That one is skipped with a warning.
    pub(crate) async fn allows_match(self, driver: &mut Driver, topic: &str) -> bool {
        let owner = self.objector(driver, topic).await;
        if let Some(owner) = owner {
            warn!("skipping topic {topic}, which holds the state of {owner}: to include it, pass --force");
        }
        owner.is_none()
    }

    /// Checks those of the operations that change an existing topic.
    pub(crate) async fn check_operations(
        self,
        driver: &mut Driver,
        operations: &[Operation],
    ) -> Result<(), CommandError> {
        for operation in operations {
            match operation {
                Operation::CreatePartitions { name, .. } => self.check(driver, "add partitions to", name).await?,
                Operation::AlterTopic { name, configs } => self.check_configs(driver, name, configs).await?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Like [`Self::check`], if these changes of configs make the topic's records expire. `None` resets a config.
    pub(crate) async fn check_configs(
        self,
        driver: &mut Driver,
        topic: &str,
        changes: &[(String, Option<String>)],
    ) -> Result<(), CommandError> {
        let change = |key: &str| changes.iter().rfind(|(name, _)| name == key).map(|(_, value)| value.as_deref());
        if EXPIRY.iter().all(|(key, _)| change(key).is_none()) {
            return Ok(());
        }
        let configs =
            driver.request(call::describe_topic_configs(topic)).await.map(|it| it.entries).unwrap_or_default();
        let current = |key: &str| configs.iter().find(|it| it.name == key).and_then(|it| it.value.as_deref());
        let [policy, limits @ ..] = EXPIRY.map(|(key, default)| change(key).unwrap_or(current(key)).unwrap_or(default));
        if policy.contains("delete") && limits.iter().any(|limit| limit.trim() != "-1") {
            self.check(driver, "let retention delete the records of", topic).await?;
        }
        Ok(())
    }
}
