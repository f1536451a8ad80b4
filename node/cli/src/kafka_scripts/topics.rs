//! `kafka-topics.sh`.

use std::io::{self, IsTerminal as _};

use clap::{ArgGroup, Args};
use tidelog_client::{ConfigEntry, Failure, Operation, Partition, Topic, call};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_service::cluster_status::{hide_new_replicas, may_have_new_replicas};

use super::connection::ConnectionFlags;
use super::print::{self, numbers};
use super::replica_assignment::ReplicaAssignment;
use super::script::Script;
use crate::client::lookup::select_topics;
use crate::client::{find_topic, operation_error, request};
use crate::error::CommandError;
use crate::topic::TopicFilters;
use crate::topic_pattern;
use crate::values::key_value;
use tidelog_service::client::Driver;
use tidelog_service::state_topics::{running_owner, state_owner};

const REFUSED: [(&str, &str); 3] = [
    ("--delete-config", "use `tidelog topic alter TOPIC --delete-config KEY`"),
    ("--disable-rack-aware", "create the topic without it, then place its replicas with `tidelog partition move`"),
    ("--partition-size-limit-per-response", "remove it, because `tidelog topic describe` needs no paging"),
];

/// Create, list, describe, grow and delete topics
#[derive(Args)]
#[command(group = ArgGroup::new("action").required(true))]
struct Flags {
    /// Create a topic
    #[arg(long, group = "action", conflicts_with_all = ["TopicFilters", "if_exists", "exclude_internal"])]
    create: bool,
    /// List the topics
    #[arg(long, group = "action", conflicts_with_all = ["TopicFilters", "partitions", "configs"])]
    list: bool,
    /// Show the partitions and the non-default configs of topics
    #[arg(long, group = "action", conflicts_with_all = ["partitions", "configs"])]
    describe: bool,
    /// Add partitions to topics
    #[arg(long, group = "action", conflicts_with = "TopicFilters")]
    alter: bool,
    /// Delete topics
    #[arg(long, group = "action", conflicts_with_all = ["TopicFilters", "partitions", "configs"])]
    delete: bool,
    /// Select the topic; except with --create, this is a regular expression
    #[arg(long, required_unless_present_any = ["list", "describe"])]
    topic: Option<String>,
    /// Describe the topic that has this id
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["create", "list", "alter", "delete"])]
    topic_id: Option<String>,
    /// Set the number of partitions [default: the broker's num.partitions]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Set the number of replicas of each partition [default: the broker's default.replication.factor]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    #[arg(conflicts_with_all = ["list", "describe", "alter", "delete"])]
    replication_factor: Option<i16>,
    /// Place each partition of the new topic on these brokers, as in 1:2,2:3; the first one is the preferred leader
    #[arg(long, value_name = "ID:ID,...", value_parser = ReplicaAssignment::parse)]
    #[arg(conflicts_with_all = ["list", "describe", "alter", "delete", "partitions", "replication_factor"])]
    replica_assignment: Option<ReplicaAssignment>,
    /// Set a config of the new topic; can be repeated
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = key_value)]
    configs: Vec<(String, String)>,
    /// Succeed without a change if no topic matches
    #[arg(long)]
    if_exists: bool,
    /// Succeed without a change if the topic already exists
    #[arg(long, conflicts_with_all = ["list", "describe", "alter", "delete"])]
    if_not_exists: bool,
    /// Leave out the internal topics
    #[arg(long)]
    exclude_internal: bool,
    #[command(flatten)]
    filters: TopicFilters,
    /// Proceed even if a running schema registry, Connect worker or SQL server keeps its state in the topic
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    connection: ConnectionFlags,
}

pub(super) fn run(script: &Script<'_>) -> Result<(), CommandError> {
    let flags: Flags = script.parse("topic", &REFUSED)?;
    if flags.alter && !flags.configs.is_empty() {
        return Err("--alter does not support --config: use `tidelog topic alter TOPIC --config KEY=VALUE`"
            .to_owned()
            .into());
    }
    if flags.alter && flags.partitions.is_none() {
        return Err("--alter needs --partitions N".to_owned().into());
    }
    let result = flags.connection.admin()?.run(async |mut driver| act(&mut driver, &flags).await);
    if let Err(CommandError::Failed(message)) = &result {
        // Scripts look for this line on stdout. If that is redirected, the user needs the error on stderr too.
        print::line(&format!("Error while executing topic command : {message}"))?;
        if io::stdout().is_terminal() || is_stdout_also_stderr() {
            return Err(CommandError::Reported);
        }
    }
    result
}

/// Whether both streams go to one file or pipe, as after `2>&1`.
fn is_stdout_also_stderr() -> bool {
    match (rustix::fs::fstat(io::stdout()), rustix::fs::fstat(io::stderr())) {
        (Ok(out), Ok(error)) => out.st_dev == error.st_dev && out.st_ino == error.st_ino,
        _ => false,
    }
}

async fn act(driver: &mut Driver, flags: &Flags) -> Result<(), CommandError> {
    if flags.create {
        return create(driver, flags).await;
    }
    let topics = select(driver, flags).await?;
    if flags.describe {
        return describe(driver, topics, &flags.filters).await;
    }
    if flags.list && topics.is_empty() {
        return print::line("");
    }
    for Topic { name, .. } in topics {
        if flags.list {
            print::line(&name)?;
            continue;
        }
        if !flags.force
            && let Some(owner) = running_owner(driver, &name).await
        {
            let topic = format!("topic {name}, which holds the state of {owner}");
            if flags.topic.as_ref() == Some(&name) {
                let verb = if flags.delete { "delete" } else { "add partitions to" };
                return Err(format!("cannot {verb} {topic}: {}. To do it anyway, pass --force", owner.loss()).into());
            }
            tidelog_service::warn!("skipping {topic}: to include it, pass --force");
            continue;
        }
        if let Some(partitions) = flags.partitions {
            let action = format!("add partitions to topic {name}");
            request(driver, &action, Operation::CreatePartitions { name, partitions }.into()).await?;
        } else if flags.delete {
            if let Some(owner) = state_owner(driver, &name).await {
                tidelog_service::warn!("topic {name} holds the state of {owner}: {}", owner.loss());
            }
            let action = format!("delete topic {name}");
            request(driver, &action, Operation::DeleteTopic { name }.into()).await?;
        }
    }
    Ok(())
}

async fn create(driver: &mut Driver, flags: &Flags) -> Result<(), CommandError> {
    let name = flags.topic.as_deref().unwrap_or_default();
    let configs = flags.configs.iter().map(|(key, value)| (key.clone(), value.trim().to_owned())).collect();
    let create = match &flags.replica_assignment {
        Some(assignment) => {
            assignment.check(driver).await?;
            call::create_topic(name, assignment.partitions, assignment.replication_factor, configs)
        }
        None => {
            call::create_topic(name, flags.partitions.unwrap_or(-1), flags.replication_factor.unwrap_or(-1), configs)
        }
    };
    match driver.request(create).await {
        Ok(_) => {
            if let Some(assignment) = &flags.replica_assignment {
                assignment.apply(driver, name).await?;
            }
            print::line(&format!("Created topic {name}."))
        }
        Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) if flags.if_not_exists => Ok(()),
        Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => {
            Err(format!("Topic '{name}' already exists.").into())
        }
        Err(failure) => Err(operation_error(&format!("create topic {name}"), &failure)),
    }
}

/// Returns the topics that the flags select. Fails if an action needs one and none matches.
async fn select(driver: &mut Driver, flags: &Flags) -> Result<Vec<Topic>, CommandError> {
    let (mut topics, _) = select_topics(driver, None).await?;
    let is_required = !flags.list && !flags.if_exists;
    let wanted = match (&flags.topic_id, &flags.topic) {
        (Some(id), _) => {
            topics.retain(|topic| print::uuid(topic.id.0) == *id);
            Some(format!("TopicId '{id}'"))
        }
        (None, Some(list)) => {
            topics = topic_pattern::matching(topics, &topic_pattern::from_list(list))?;
            // This lookup waits briefly, since the broker may not yet know a new topic or its leaders.
            if is_required
                && topics.iter().all(|topic| topic.name == *list)
                && let Ok(topic) = find_topic(driver, list).await
            {
                topics = vec![topic];
            }
            Some(format!("Topic '{list}'"))
        }
        (None, None) => None,
    };
    // The brokers refuse to change an internal topic, which must not stop a pattern such as `.*`.
    let is_change = flags.delete || flags.alter;
    topics.retain(|topic| {
        let is_named = flags.topic.as_ref() == Some(&topic.name);
        !(topic_pattern::is_internal(topic) && (flags.exclude_internal || (is_change && !is_named)))
    });
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    match wanted {
        Some(wanted) if is_required && topics.is_empty() => Err(format!("{wanted} does not exist as expected").into()),
        _ => Ok(topics),
    }
}

async fn describe(driver: &mut Driver, topics: Vec<Topic>, filters: &TopicFilters) -> Result<(), CommandError> {
    // The replicas that a move is adding count neither for the replication factor nor as out of sync.
    let mut established = topics.clone();
    if may_have_new_replicas(&topics)
        && let Ok(moves) = driver.request(call::list_moves()).await
    {
        hide_new_replicas(&mut established, &moves);
    }
    for (topic, established) in topics.iter().zip(&established) {
        let action = format!("read the configs of topic {}", topic.name);
        let configs = request(driver, &action, call::describe_topic_configs(&topic.name)).await?.entries;
        let has_overrides = configs.iter().any(|entry| !entry.is_default);
        if !filters.filters_partitions() && (has_overrides || !filters.topics_with_overrides) {
            print::line(&topic_line(established, &configs))?;
        }
        for (partition, established) in topic.partitions.iter().zip(&established.partitions) {
            if !filters.topics_with_overrides && filters.shows(established, &configs) {
                print::line(&partition_line(&topic.name, partition))?;
            }
        }
    }
    Ok(())
}

fn topic_line(topic: &Topic, configs: &[ConfigEntry]) -> String {
    let changed = configs.iter().filter(|entry| !entry.is_default);
    let changed: Vec<_> = changed.map(|it| format!("{}={}", it.name, it.value.as_deref().unwrap_or("null"))).collect();
    format!(
        "Topic: {}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {}\tConfigs: {}",
        topic.name,
        print::uuid(topic.id.0),
        topic.partitions.len(),
        topic.partitions.first().map_or(0, |partition| partition.replicas.len()),
        changed.join(","),
    )
}

/// tidelog has no eligible leader replicas (KIP-966), so the last two lists are empty.
fn partition_line(topic: &str, partition: &Partition) -> String {
    format!(
        "\tTopic: {topic}\tPartition: {}\tLeader: {}\tReplicas: {}\tIsr: {}\tElr: \tLastKnownElr: ",
        partition.partition,
        partition.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
        numbers(&partition.replicas),
        numbers(&partition.in_sync),
    )
}
