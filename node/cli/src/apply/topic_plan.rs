//! Compares declared topics with those in the cluster, and makes the cluster match them.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::{Operation, Reassignment, Topic, call};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::level::FeatureLevel;

use super::config_changes::{config_changes, overrides, rejection};
use super::topic_file::{DeclaredTopic, PARTITIONS, REPLICATION_FACTOR};
use crate::change::{Change, Effect};
use crate::client::lookup::{find_topic, select_topics};
use crate::client::{failure_message, request};
use crate::error::CommandError;
use crate::partition::first_failure;
use tidelog_service::client::Driver;
use tidelog_service::losses::{self, Loss, TopicChange};

/// The changes that make a topic match its file. The controller has validated them.
pub(super) struct TopicPlan {
    pub(super) file: String,
    pub(super) name: String,
    pub(super) effect: Effect,
    pub(super) changes: Vec<Change>,
    operations: Vec<Operation>,
    /// The changes of the replication factor, which follow the operations.
    reassignments: Vec<(String, i32, Reassignment)>,
}

/// Plans each topic, and adds an error for each that cannot be applied. Changes nothing.
pub(super) async fn plan_all(
    driver: &mut Driver,
    declared: Vec<DeclaredTopic>,
    errors: &mut Vec<String>,
) -> Result<Vec<TopicPlan>, CommandError> {
    let (existing, _) = select_topics(driver, None).await?;
    let existing: BTreeSet<String> = existing.into_iter().map(|topic| topic.name).collect();
    // The controller validates each new topic alone, so it cannot see that two of them collide.
    let mut metric_names: BTreeMap<String, &DeclaredTopic> = BTreeMap::new();
    let mut plans = Vec::new();
    for topic in &declared {
        let (file, name) = (&topic.file, &topic.name);
        let exists = existing.contains(name);
        if let Some(other) = metric_names.insert(name.replace('.', "_"), topic).filter(|_| !exists) {
            errors.push(format!(
                "{file}: topic {name} collides with {} in {}, because they differ only in '.' and '_': rename one",
                other.name, other.file
            ));
            continue;
        }
        match plan(driver, topic, exists).await? {
            Ok(plan) => plans.push(plan),
            Err(why) => errors.push(format!("{file}: {why}")),
        }
    }
    Ok(plans)
}

/// The outer error is a failure to reach the cluster, and the inner one the reason that the file cannot be applied.
async fn plan(
    driver: &mut Driver,
    topic: &DeclaredTopic,
    exists: bool,
) -> Result<Result<TopicPlan, String>, CommandError> {
    if !exists {
        let plan = TopicPlan::creation(topic);
        match plan.rejection(driver).await? {
            None => return Ok(Ok(plan)),
            // The broker that listed the topics has not learned of this one yet.
            Some((ErrorCode::TopicAlreadyExists, _)) => {}
            Some((_, why)) => return Ok(Err(why)),
        }
    }
    let current = find_topic(driver, &topic.name).await?;
    let mut plan = match TopicPlan::update(topic, &current, &read_overrides(driver, &topic.name).await?) {
        Ok(plan) => plan,
        Err(why) => return Ok(Err(why)),
    };
    if let Some(factor) = topic.replication_factor
        && let Some(before) = other_factor(driver, &current, factor).await?
    {
        if let Some(why) = factor_obstacle(driver, before, factor).await? {
            let name = &topic.name;
            return Ok(Err(format!(
                "cannot change the replication factor of topic {name} from {before} to {factor}: {why}"
            )));
        }
        plan.change_factor(before, factor, topic.partitions.unwrap_or(current.partitions.len() as i32));
    }
    Ok(plan.rejection(driver).await?.map_or(Ok(plan), |(_, why)| Err(why)))
}

/// Returns the replication factor of a partition that will not have `factor` replicas once its move has finished.
async fn other_factor(driver: &mut Driver, topic: &Topic, factor: i16) -> Result<Option<usize>, CommandError> {
    let differs = |replicas: &usize| usize::try_from(factor) != Ok(*replicas);
    let mut factors: BTreeMap<i32, usize> =
        topic.partitions.iter().map(|it| (it.partition, it.replicas.len())).collect();
    // Listing the moves needs a right on the cluster, which an unchanged file must not require.
    if factors.values().any(differs) {
        let moves = request(driver, "list the moves", call::list_moves()).await?.running;
        factors.extend(moves.iter().filter(|it| it.topic == topic.name).map(|it| (it.partition, it.target.len())));
    }
    Ok(factors.into_values().find(differs))
}

/// Returns why the cluster would reject a new replication factor. It cannot validate one itself.
async fn factor_obstacle(driver: &mut Driver, before: usize, factor: i16) -> Result<Option<String>, CommandError> {
    let features = request(driver, "describe the feature level", call::describe_features()).await?;
    if features.newest < FeatureLevel::SCALING {
        return Ok(Some(format!("this cluster cannot choose the brokers, so set {REPLICATION_FACTOR}={before}")));
    }
    if features.level < FeatureLevel::SCALING {
        return Ok(Some(features.level.too_low_for("Moves", FeatureLevel::SCALING)));
    }
    let brokers = request(driver, "list the brokers", call::describe(Some(Vec::new()))).await?.brokers.len();
    let is_too_large = usize::try_from(factor).is_ok_and(|factor| factor > before.max(brokers));
    Ok(is_too_large.then(|| format!("only {brokers} broker(s) are running")))
}

/// Returns the configs that are set on the topic itself.
async fn read_overrides(driver: &mut Driver, name: &str) -> Result<BTreeMap<String, String>, CommandError> {
    let action = format!("read the configs of topic {name}");
    request(driver, &action, call::describe_topic_configs(name)).await.map(overrides)
}

impl TopicPlan {
    fn new(topic: &DeclaredTopic, exists: bool, changes: Vec<Change>, operations: Vec<Operation>) -> Self {
        let effect = Effect::of(exists, &changes);
        Self {
            file: topic.file.clone(),
            name: topic.name.clone(),
            effect,
            changes,
            operations,
            reassignments: Vec::new(),
        }
    }

    pub(super) async fn losses(&self, driver: &mut Driver) -> Vec<Loss> {
        let mut all = Vec::new();
        for operation in &self.operations {
            let change = match operation {
                Operation::CreatePartitions { .. } => TopicChange::AddPartitions,
                Operation::AlterTopic { configs, .. } => TopicChange::Configs(configs),
                _ => continue,
            };
            all.extend(losses::of_topic(driver, &self.name, change).await);
        }
        all.dedup();
        all
    }

    fn change_factor(&mut self, before: usize, factor: i16, partitions: i32) {
        self.changes.push(Change::new(REPLICATION_FACTOR, Some(&before.to_string()), Some(&factor.to_string())));
        self.effect = Effect::of(true, &self.changes);
        let change = |index| (self.name.clone(), index, Reassignment::ReplicationFactor(factor));
        self.reassignments = (0..partitions).map(change).collect();
    }

    fn creation(topic: &DeclaredTopic) -> Self {
        let configs = topic.configs.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
        let configs: Vec<(String, String)> = configs.collect();
        let counts = [(PARTITIONS, topic.partitions), (REPLICATION_FACTOR, topic.replication_factor.map(i32::from))];
        let counts = counts.into_iter().filter_map(|(key, count)| Some((key.to_owned(), count?.to_string())));
        let changes = counts.chain(configs.clone()).map(|(key, value)| Change::new(&key, None, Some(&value)));
        let (partitions, replication_factor) = (topic.partitions.unwrap_or(-1), topic.replication_factor.unwrap_or(-1));
        let create = Operation::CreateTopic { name: topic.name.clone(), partitions, replication_factor, configs };
        Self::new(topic, false, changes.collect(), vec![create])
    }

    fn update(topic: &DeclaredTopic, current: &Topic, overrides: &BTreeMap<String, String>) -> Result<Self, String> {
        let (name, mut changes, mut operations) = (&topic.name, Vec::new(), Vec::new());
        let count = i32::try_from(current.partitions.len()).unwrap_or(i32::MAX);
        match topic.partitions {
            Some(partitions) if partitions < count => {
                return Err(format!(
                    "cannot reduce the partitions of topic {name} from {count} to {partitions}: set \
                     {PARTITIONS}={count}, or declare a new topic"
                ));
            }
            // Add partitions first. New configs can delete data, so they must not take effect if this step fails.
            Some(partitions) if partitions > count => {
                changes.push(Change::new(PARTITIONS, Some(&count.to_string()), Some(&partitions.to_string())));
                operations.push(Operation::CreatePartitions { name: name.clone(), partitions });
            }
            _ => {}
        }
        let (changed, configs) = config_changes(&topic.file, &format!("topic {name}"), &topic.configs, overrides);
        changes.extend(changed);
        if !configs.is_empty() {
            operations.push(Operation::AlterTopic { name: name.clone(), configs });
        }
        Ok(Self::new(topic, true, changes, operations))
    }

    fn action(&self) -> String {
        format!("{} topic {}", if self.effect == Effect::Created { "create" } else { "alter" }, self.name)
    }

    /// Has the controller validate the changes, and returns its reason for rejecting one.
    async fn rejection(&self, driver: &mut Driver) -> Result<Option<(ErrorCode, String)>, CommandError> {
        for operation in &self.operations {
            if let Some((error, message)) = rejection(driver, &format!("topic {}", self.name), operation).await? {
                let message = message.strip_prefix(&format!("{}: ", self.name)).unwrap_or(&message);
                return Ok(Some((error, format!("cannot {}: {message}", self.action()))));
            }
        }
        Ok(None)
    }

    pub(super) async fn apply(&self, driver: &mut Driver) -> Result<(), String> {
        for operation in &self.operations {
            driver.run(operation.clone()).await.map_err(|failure| failure_message(&self.action(), &failure))?;
        }
        if self.reassignments.is_empty() {
            return Ok(());
        }
        let results = driver.request(call::reassign(self.reassignments.clone())).await;
        let results = results.map_err(|failure| failure_message(&self.action(), &failure))?;
        first_failure(&results, "change the replication factor of").map_or(Ok(()), Err)
    }
}
