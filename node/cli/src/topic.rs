//! `tidelog topic`: creates, lists, describes, alters and deletes topics, and deletes their oldest records.

mod add_partitions;
mod delete_records;
mod describe;
mod restore;
mod sizes;
mod tiers;

use std::collections::BTreeSet;
use std::io::Write;

use clap::{Args, Subcommand};
use serde_json::json;
use tidelog_client::call::{self, Call};
use tidelog_client::{Failure, Operation};
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::ErrorCode;

use super::client::lookup::find_topic;
use super::client::{ClientArgs, operation_error, print_json, print_result, request};
use super::consume::{self, ConsumeArgs};
use super::error::{CommandError, Failures};
use super::names::{MoreTopics, TopicFlag};
use super::output::{self, Rows, or_dash};
use super::produce::{self, ProduceArgs};
use super::risks::{Consent, warn_of_two_replicas};
use super::topic_pattern::Regex;
use super::values;
use add_partitions::{AddPartitionsArgs, add_partitions};
use delete_records::Before;
use delete_records::{TrimArgs, trim_prefix};
pub(crate) use describe::TopicFilters;
pub(super) use describe::is_tiered;
use restore::{RestoreArgs, restore};
use tidelog_service::client::Driver;
use tidelog_service::losses::{self, Loss, TopicChange};

/// Arguments of `tidelog topic`.
#[derive(Clone, Debug, Args)]
pub(crate) struct TopicArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub(crate) command: TopicCommand,
}

/// Subcommands of `tidelog topic`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum TopicCommand {
    /// Create topics
    Create {
        /// Name of the topic [default: those of --topic]
        #[arg(value_name = "TOPIC", default_value = "", hide_default_value = true)]
        #[arg(required_unless_present = "topic_flags")]
        name: String,
        /// The other topics.
        #[command(flatten)]
        more: MoreTopics,
        /// Set the number of partitions [default: the broker's num.partitions]
        #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
        #[arg(allow_negative_numbers = true)]
        partitions: Option<i32>,
        /// Set the number of replicas of each partition [default: the broker's default.replication.factor]
        #[arg(short, long, alias = "replicas", value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
        #[arg(allow_negative_numbers = true)]
        replication_factor: Option<i16>,
        /// Set a topic config, as in retention.ms=7d or retention.bytes=1GiB; can be repeated
        #[arg(short, long = "config", value_name = "KEY=VALUE", value_parser = values::config)]
        #[arg(aliases = ["topic-config", "set"])]
        configs: Vec<(String, String)>,
        /// Succeed without a change if the topic already exists
        #[arg(long)]
        if_not_exists: bool,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// List the topics
    #[command(visible_alias = "ls")]
    List {
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
        /// List only these topics [default: all topics]
        #[arg(value_name = "TOPIC", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        names: Vec<String>,
        #[command(flatten)]
        regex: Regex,
    },
    /// Show the partitions, leaders, replicas, tiers and non-default configs of topics
    Describe {
        /// Name of the topic [default: all topics]
        #[arg(value_name = "TOPIC", default_value = "", hide_default_value = true)]
        name: String,
        /// The other topics.
        #[command(flatten)]
        more: MoreTopics,
        /// Show each partition's offset range and its size on each broker's disk instead
        #[arg(long, conflicts_with_all = ["all", "TopicFilters"])]
        sizes: bool,
        /// Show the configs with default values too; --json always includes them
        #[arg(long)]
        all: bool,
        /// Filters for the topics and partitions to show.
        #[command(flatten)]
        filters: TopicFilters,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
        #[command(flatten)]
        regex: Regex,
    },
    /// Change a topic's configs, or add partitions
    #[command(alias = "alter-config")]
    Alter {
        /// Name of the topic [default: that of --topic]
        #[arg(value_name = "TOPIC", default_value = "", hide_default_value = true)]
        #[arg(required_unless_present = "topic_flag", conflicts_with = "topic_flag")]
        name: String,
        /// The topic as a flag.
        #[command(flatten)]
        named: TopicFlag,
        /// Set a topic config, as in retention.ms=7d or retention.bytes=1GiB; can be repeated
        #[arg(short, long = "config", value_name = "KEY=VALUE", value_parser = values::config)]
        #[arg(aliases = ["topic-config", "set"])]
        configs: Vec<(String, String)>,
        /// Reset a topic config to its default; can be repeated
        #[arg(long = "delete-config", alias = "delete", value_name = "KEY")]
        defaults: Vec<String>,
        /// Increase the total number of partitions to N
        #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
        #[arg(allow_negative_numbers = true)]
        partitions: Option<i32>,
        /// Succeed without a change if the topic does not exist
        #[arg(long)]
        if_exists: bool,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
        #[command(flatten)]
        consent: Consent,
    },
    /// Delete the oldest records of a topic
    DeleteRecords {
        /// Name of the topic [default: that of --topic]
        #[arg(value_name = "TOPIC", default_value = "", hide_default_value = true)]
        #[arg(required_unless_present = "topic_flag", conflicts_with = "topic_flag")]
        name: String,
        /// The topic as a flag.
        #[command(flatten)]
        named: TopicFlag,
        /// Delete the records before this offset, before a date, older than an age such as 7d, or all current records
        /// with `end`
        #[arg(long, value_name = "OFFSET", value_parser = delete_records::before)]
        before: Before,
        /// Delete from this partition only [default: all partitions]
        #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
        partition: Option<i32>,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
        #[command(flatten)]
        consent: Consent,
    },
    /// Delete topics and all their records
    #[command(visible_alias = "rm")]
    Delete {
        /// Name of the topic [default: those of --topic]
        #[arg(value_name = "TOPIC", default_value = "", hide_default_value = true)]
        #[arg(required_unless_present = "topic_flags")]
        name: String,
        /// The other topics.
        #[command(flatten)]
        more: MoreTopics,
        /// Succeed without a change if the topic does not exist
        #[arg(long)]
        if_exists: bool,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
        #[command(flatten)]
        regex: Regex,
        #[command(flatten)]
        consent: Consent,
    },
    /// Write each line of stdin to a topic, as `tidelog produce` does
    Produce(Box<ProduceArgs>),
    /// Print the records of topics, as `tidelog consume` does
    Consume(Box<ConsumeArgs>),
    AddPartitions(AddPartitionsArgs),
    TrimPrefix(TrimArgs),
    Restore(RestoreArgs),
}

pub(super) fn run(args: TopicArgs) -> Result<(), CommandError> {
    match args.command {
        TopicCommand::Create { name, more, partitions, replication_factor, configs, if_not_exists, client } => {
            let partitions = partitions.unwrap_or(-1);
            let replication_factor = replication_factor.unwrap_or(-1);
            client.run(client.config(), async |mut driver| {
                let mut failures = Failures::default();
                for name in more.after(&name) {
                    let call = call::create_topic(&name, partitions, replication_factor, configs.clone());
                    failures.report(create(&mut driver, &name, call, if_not_exists, client.json).await)?;
                }
                failures.finish()?;
                warn_of_two_replicas(replication_factor.try_into().unwrap_or(0));
                Ok(())
            })
        }
        TopicCommand::List { client, names, regex } => {
            client.run(client.config(), async |mut driver| list(&mut driver, names, regex, client.json).await)
        }
        TopicCommand::Describe { name, more, sizes, all, filters, client, regex } => {
            client.run(client.config(), async |mut driver| {
                let names = regex.select(&mut driver, more.after(&name)).await?;
                let mut failures = Failures::default();
                for name in &names {
                    let name = Some(name.as_str()).filter(|name| !name.is_empty());
                    failures.report(match sizes {
                        true => sizes::run(&mut driver, name, name.is_none() || names.len() > 1, client.json).await,
                        false => describe::run(&mut driver, name, &filters, all, client.json).await,
                    })?;
                }
                failures.finish()
            })
        }
        TopicCommand::Alter { name, named, configs, defaults, partitions, if_exists, client, consent } => {
            let name = named.or_argument(&name);
            if configs.is_empty() && defaults.is_empty() && partitions.is_none() {
                let hint = "pass --config KEY=VALUE, --delete-config KEY or --partitions N";
                return Err(CommandError::Failed(format!("no change was given for topic {name}: {hint}")));
            }
            let set = configs.into_iter().map(|(key, value)| (key, Some(value)));
            let configs: Vec<_> = set.chain(defaults.into_iter().map(|key| (key, None))).collect();
            client.run(client.config(), async |mut driver| {
                if partitions.is_some() {
                    consent.check(&mut driver, &name, TopicChange::AddPartitions).await?;
                }
                consent.check(&mut driver, &name, TopicChange::Configs(&configs)).await?;
                let changed = alter(&mut driver, &name, partitions, configs, if_exists).await?;
                print_change(client.json, &name, "changed", changed)
            })
        }
        TopicCommand::DeleteRecords { name, named, before, partition, client, consent } => {
            client.run_on_brokers(client.config(), async |mut driver| {
                let name = named.or_argument(&name);
                delete_records::run(&mut driver, &name, (partition.as_slice(), before), consent, client.json).await
            })
        }
        TopicCommand::Delete { name, more, if_exists, client, regex, consent } => client
            .run(client.config(), async |mut driver| {
                delete(&mut driver, more.after(&name), regex, consent, if_exists, &client).await
            }),
        TopicCommand::Produce(args) => produce::run(*args),
        TopicCommand::Consume(args) => consume::run(*args),
        TopicCommand::AddPartitions(args) => add_partitions(&args),
        TopicCommand::TrimPrefix(args) => trim_prefix(&args),
        TopicCommand::Restore(args) => restore(&args),
    }
}

async fn delete(
    driver: &mut Driver,
    names: Vec<String>,
    regex: Regex,
    consent: Consent,
    if_exists: bool,
    client: &ClientArgs,
) -> Result<(), CommandError> {
    let mut topics = regex.select(driver, names.clone()).await?;
    let mut losses =
        if consent.is_given() && !regex.regex { Vec::new() } else { losses::of_deletion(driver, &topics).await };
    if !consent.is_given() {
        let mut uses = crate::connector::uses::find(client, &topics);
        uses.retain(|loss| !losses.contains(loss));
        losses.append(&mut uses);
    }
    if regex.regex {
        // The flag that a script needs for any pattern must not also cost it the state of a service.
        for loss in &losses {
            if let Loss::State { topic, owner } = loss
                && !names.contains(topic)
            {
                tracing::warn!(
                    target: "tidelog::cli::topic::guard",
                    "skipping topic {topic}, which holds the state of {owner}: name it to delete it"
                );
                topics.retain(|it| it != topic);
            }
        }
        losses.retain(|loss| topics.iter().any(|it| loss.topic() == Some(it)));
        let mut texts: Vec<String> = losses.drain(..).map(|loss| loss.to_string()).collect();
        if topics.iter().any(|topic| !names.contains(topic)) {
            texts.insert(0, format!("this deletes {} topic(s): {}", topics.len(), topics.join(", ")));
        }
        consent.require("delete topics by a pattern", &texts)?;
    }
    let mut failures = Failures::default();
    for name in topics {
        let deleted = async {
            let action = format!("delete topic {name}");
            let own: Vec<&Loss> = losses.iter().filter(|loss| loss.topic() == Some(&name)).collect();
            consent.require(&action, &own)?;
            let operation = Operation::DeleteTopic { name: name.clone() };
            print_change(client.json, &name, "deleted", change(driver, operation, &action, if_exists).await?)
        };
        failures.report(deleted.await)?;
    }
    failures.finish()
}

async fn create(
    driver: &mut Driver,
    name: &str,
    call: Call<TopicId>,
    if_not_exists: bool,
    json: bool,
) -> Result<(), CommandError> {
    let (id, created, text) = match driver.request(call).await {
        Ok(id) => (id, true, format!("created topic {name}")),
        Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) if if_not_exists => {
            (find_topic(driver, name).await?.id, false, format!("topic {name} already exists"))
        }
        Err(failure) => return Err(topic_error(&format!("create topic {name}"), &failure)),
    };
    print_result(json, &json!({"topic": name, "id": id.to_string(), "created": created}), &text)
}

/// Like [`operation_error`], but names the units that `--config` accepts if a duration or a size is invalid.
fn topic_error(action: &str, failure: &Failure) -> CommandError {
    let Failure::Definite { error: ErrorCode::InvalidConfig, message } = failure else {
        return operation_error(action, failure);
    };
    match message.split_once(": Not a number").and_then(|(start, _)| values::accepted_units(start)) {
        Some(units) => CommandError::Failed(format!("could not {action}: {message}; use {units}")),
        None => operation_error(action, failure),
    }
}

/// Runs an operation on an existing topic. With `if_exists`, returns false if there is no such topic.
async fn change(
    driver: &mut Driver,
    operation: Operation,
    action: &str,
    if_exists: bool,
) -> Result<bool, CommandError> {
    match driver.run(operation).await {
        Ok(_) => Ok(true),
        Err(Failure::Definite { error: ErrorCode::UnknownTopicOrPartition, .. }) if if_exists => Ok(false),
        Err(failure) => Err(topic_error(action, &failure)),
    }
}

/// Prints the result of [`change`]. `verb` is also the JSON key.
fn print_change(json: bool, name: &str, verb: &str, done: bool) -> Result<(), CommandError> {
    let text = if done { format!("{verb} topic {name}") } else { format!("topic {name} does not exist") };
    print_result(json, &json!({"topic": name, verb: done}), &text)
}

async fn alter(
    driver: &mut Driver,
    name: &str,
    partitions: Option<i32>,
    configs: Vec<(String, Option<String>)>,
    if_exists: bool,
) -> Result<bool, CommandError> {
    let mut action = format!("alter topic {name}");
    // Add partitions first. New configs can delete data, so they must not take effect if this step is rejected.
    if let Some(partitions) = partitions {
        let operation = Operation::CreatePartitions { name: name.to_owned(), partitions };
        if !change(driver, operation, &action, if_exists).await? {
            return Ok(false);
        }
        action = format!("change the configs of topic {name} after increasing its partitions to {partitions}");
    }
    if configs.is_empty() {
        return Ok(true);
    }
    change(driver, Operation::AlterTopic { name: name.to_owned(), configs }, &action, if_exists).await
}

async fn list(driver: &mut Driver, names: Vec<String>, regex: Regex, json: bool) -> Result<(), CommandError> {
    let mut topics = request(driver, "list the topics", call::describe(None)).await?.topics;
    let mut failures = Failures::default();
    if !names.is_empty() {
        let mut missing: BTreeSet<String> = regex.select(driver, names).await?.into_iter().collect();
        topics.retain(|topic| missing.remove(&topic.name));
        for name in missing {
            failures.report(find_topic(driver, &name).await.map(|topic| topics.push(topic)))?;
        }
    }
    let mut out = output::stdout();
    let mut rows = Rows::new(["TOPIC", "PARTITIONS", "REPLICAS"]);
    for topic in topics {
        if json {
            let value = json!({"topic": topic.name, "id": topic.id.to_string(), "partitions": topic.partitions.len()});
            print_json(&mut out, &value)?;
        } else {
            let replicas = or_dash(topic.partitions.iter().map(|partition| partition.replicas.len()).min());
            rows.push(topic.name.clone(), [&topic.name, &topic.partitions.len(), &replicas]);
        }
    }
    rows.print(&mut out)?;
    out.flush()?;
    failures.finish()
}
