//! `tidelog topic`: creates, lists, describes, alters and deletes topics, and deletes their oldest records.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use clap::{Args, Subcommand};
use serde_json::json;
use tidelog_core::client::{ConfigEntry, Failure, OffsetSpec, Operation, Outcome, PartitionSize, Resource, Topic};
use tidelog_core::id::Offset;
use tidelog_core::kafka::ErrorCode;

use super::client::{ClientArgs, find_topic, operation_error, print_json, print_result};
use super::error::CommandError;
use crate::client::Driver;

/// Arguments of `tidelog topic`.
#[derive(Clone, Debug, Args)]
pub struct TopicArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub command: TopicCommand,
}

/// Subcommands of `tidelog topic`.
#[derive(Clone, Debug, Subcommand)]
pub enum TopicCommand {
    /// Create a topic
    Create {
        /// Name of the topic
        #[arg(value_name = "TOPIC")]
        name: String,
        /// Set the number of partitions [default: the broker's num.partitions]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
        partitions: Option<i32>,
        /// Set the number of replicas of each partition [default: the broker's default.replication.factor]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
        replication_factor: Option<i16>,
        /// Set a topic config; can be repeated
        #[arg(long = "config", value_name = "KEY=VALUE", value_parser = key_value)]
        configs: Vec<(String, String)>,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// List the topics
    List {
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Show a topic's partitions, leaders, replicas and configs
    Describe {
        /// Name of the topic
        #[arg(value_name = "TOPIC")]
        name: String,
        /// Show each partition's offset range and its size on each broker instead
        #[arg(long)]
        sizes: bool,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Change a topic's configs, or add partitions
    Alter {
        /// Name of the topic
        #[arg(value_name = "TOPIC")]
        name: String,
        /// Set a topic config; can be repeated
        #[arg(long = "config", value_name = "KEY=VALUE", value_parser = key_value)]
        configs: Vec<(String, String)>,
        /// Reset a topic config to its default; can be repeated
        #[arg(long = "delete-config", value_name = "KEY")]
        defaults: Vec<String>,
        /// Increase the total number of partitions to N
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
        partitions: Option<i32>,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Delete the oldest records of a topic
    DeleteRecords {
        /// Name of the topic
        #[arg(value_name = "TOPIC")]
        name: String,
        /// Delete the records before this offset, or all current records with `end`
        #[arg(long, value_name = "OFFSET", value_parser = offset_or_end)]
        before: Before,
        /// Delete from this partition only [default: all partitions]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
        partition: Option<i32>,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Delete a topic and all its records
    Delete {
        /// Name of the topic
        #[arg(value_name = "TOPIC")]
        name: String,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
}

/// The value of `--before`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Before {
    /// Delete the records before this offset.
    Offset(i64),
    /// Delete all current records.
    End,
}

fn offset_or_end(text: &str) -> Result<Before, String> {
    if text == "end" {
        return Ok(Before::End);
    }
    let offset = text.parse().ok().filter(|offset| *offset >= 0);
    offset.map(Before::Offset).ok_or_else(|| "expected an offset of 0 or more, or `end`".to_owned())
}

pub(super) fn key_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, for example retention.ms=60000")?;
    Ok((key.trim().to_owned(), value.to_owned()))
}

pub(super) fn run(args: TopicArgs) -> Result<(), CommandError> {
    match args.command {
        TopicCommand::Create { name, partitions, replication_factor, configs, client } => {
            client.run(client.config(), async |mut driver| {
                let operation = Operation::CreateTopic {
                    name: name.clone(),
                    partitions: partitions.unwrap_or(-1),
                    replication_factor: replication_factor.unwrap_or(-1),
                    configs,
                };
                let action = format!("create topic {name}");
                let outcome = driver.run(operation).await.map_err(|failure| operation_error(&action, &failure))?;
                let Outcome::Created { id } = outcome else { unreachable!("unexpected outcome of CreateTopic") };
                print_result(
                    client.json,
                    &json!({"topic": name, "id": id.to_string()}),
                    &format!("created topic {name}"),
                )
            })
        }
        TopicCommand::List { client } => {
            client.run(client.config(), async |mut driver| list(&mut driver, client.json).await)
        }
        TopicCommand::Describe { name, sizes, client } => client.run(client.config(), async |mut driver| {
            if sizes {
                describe_sizes(&mut driver, &name, client.json).await
            } else {
                describe(&mut driver, &name, client.json).await
            }
        }),
        TopicCommand::Alter { name, configs, defaults, partitions, client } => {
            if configs.is_empty() && defaults.is_empty() && partitions.is_none() {
                let hint = "pass --config KEY=VALUE, --delete-config KEY or --partitions N";
                return Err(CommandError::Failed(format!("no change was given for topic {name}: {hint}")));
            }
            client.run(client.config(), async |mut driver| {
                let set = configs.into_iter().map(|(key, value)| (key, Some(value)));
                let configs: Vec<_> = set.chain(defaults.into_iter().map(|key| (key, None))).collect();
                let action = format!("alter topic {name}");
                // Add partitions first. New configs can delete data, so they must not take effect if this step is
                // rejected.
                if let Some(partitions) = partitions {
                    let operation = Operation::CreatePartitions { name: name.clone(), partitions };
                    driver.run(operation).await.map_err(|failure| operation_error(&action, &failure))?;
                }
                if !configs.is_empty() {
                    let action = match partitions {
                        Some(partitions) => format!(
                            "change the configs of topic {name} after increasing its partitions to {partitions}"
                        ),
                        None => action,
                    };
                    let operation = Operation::AlterTopic { name: name.clone(), configs };
                    driver.run(operation).await.map_err(|failure| operation_error(&action, &failure))?;
                }
                print_result(client.json, &json!({"topic": name, "changed": true}), &format!("changed topic {name}"))
            })
        }
        TopicCommand::DeleteRecords { name, before, partition, client } => client
            .run(client.config(), async |mut driver| {
                delete_records(&mut driver, &name, (partition, before), client.json).await
            }),
        TopicCommand::Delete { name, client } => client.run(client.config(), async |mut driver| {
            let action = format!("delete topic {name}");
            let operation = Operation::DeleteTopic { name: name.clone() };
            driver.run(operation).await.map_err(|failure| operation_error(&action, &failure))?;
            print_result(client.json, &json!({"topic": name, "deleted": true}), &format!("deleted topic {name}"))
        }),
    }
}

async fn list(driver: &mut Driver, json: bool) -> Result<(), CommandError> {
    let outcome = driver.run(Operation::Describe { topics: None }).await;
    let outcome = outcome.map_err(|failure| operation_error("list the topics", &failure))?;
    let Outcome::Cluster { topics, .. } = outcome else { unreachable!("unexpected outcome of Describe") };
    let mut out = io::BufWriter::new(io::stdout().lock());
    for topic in topics {
        if json {
            let value = json!({"topic": topic.name, "id": topic.id.to_string(), "partitions": topic.partitions.len()});
            print_json(&mut out, &value)?;
        } else {
            writeln!(out, "{}", topic.name)?;
        }
    }
    Ok(out.flush()?)
}

async fn describe(driver: &mut Driver, name: &str, json: bool) -> Result<(), CommandError> {
    let topic = find_topic(driver, name).await?;
    let operation = Operation::DescribeConfigs { resource: Resource::Topic(name.to_owned()) };
    let entries = match driver.run(operation).await {
        Ok(Outcome::Configs { entries }) => entries,
        Ok(_) => unreachable!("unexpected outcome of DescribeConfigs"),
        // Describe the topic without configs if the broker does not support DescribeConfigs.
        Err(Failure::Definite { error: ErrorCode::UnsupportedVersion, .. }) => Vec::new(),
        Err(failure) => return Err(operation_error(&format!("read the configs of topic {name}"), &failure)),
    };
    let mut out = io::BufWriter::new(io::stdout().lock());
    if json {
        describe_json(&mut out, &topic, &entries)?
    } else {
        describe_text(&mut out, &topic, &entries)?
    }
    Ok(out.flush()?)
}

async fn delete_records(
    driver: &mut Driver,
    name: &str,
    (partition, before): (Option<i32>, Before),
    json: bool,
) -> Result<(), CommandError> {
    let topic = find_topic(driver, name).await?;
    let all = topic.partitions.iter().map(|it| it.partition);
    let chosen: Vec<i32> = all.filter(|it| partition.is_none_or(|partition| partition == *it)).collect();
    if chosen.is_empty() {
        let count = topic.partitions.len();
        return Err(CommandError::Failed(format!(
            "topic {name} has no such partition: --partition must be less than {count}"
        )));
    }
    for partition in chosen {
        let before = if let Before::Offset(offset) = before { Some(Offset(offset)) } else { None };
        let operation = Operation::DeleteRecords { topic: name.to_owned(), partition, before };
        let action = format!("delete records from {name}-{partition}");
        let outcome = driver.run(operation).await.map_err(|failure| operation_error(&action, &failure))?;
        let Outcome::RecordsDeleted { log_start } = outcome else {
            unreachable!("unexpected outcome of DeleteRecords")
        };
        let value = json!({"topic": name, "partition": partition, "log_start": log_start.0});
        print_result(json, &value, &format!("{name}-{partition} now starts at offset {log_start}"))?;
    }
    Ok(())
}

/// The uncompacted fraction of a partition, as for `min.cleanable.dirty.ratio`. `None` if it was never compacted.
fn dirty_ratio(size: &PartitionSize) -> Option<f64> {
    let new = (size.bytes - size.compacted_bytes) as f64;
    (size.compacted_to > Offset(0)).then(|| new / size.bytes.max(1) as f64)
}

async fn describe_sizes(driver: &mut Driver, name: &str, json: bool) -> Result<(), CommandError> {
    let topic = find_topic(driver, name).await?;
    let action = format!("read the sizes of topic {name}");
    let brokers: BTreeSet<i32> = topic.partitions.iter().flat_map(|partition| partition.replicas.clone()).collect();
    let mut sizes = BTreeMap::new();
    for broker in brokers {
        let partitions = match driver.run(Operation::DescribeSizes { broker }).await {
            Ok(Outcome::Sizes { partitions }) => partitions,
            Ok(_) => unreachable!("unexpected outcome of DescribeSizes"),
            Err(failure) => {
                tracing::warn!("could not read the partition sizes from broker {broker}: {failure}");
                continue;
            }
        };
        let own = partitions.into_iter().filter(|size| size.topic == name);
        sizes.extend(own.map(|size| ((size.partition, broker), size)));
    }
    let mut out = io::BufWriter::new(io::stdout().lock());
    for partition in &topic.partitions {
        let mut ends = Vec::new();
        for at in [OffsetSpec::Earliest, OffsetSpec::Latest] {
            let operation = Operation::ListOffsets { topic: name.to_owned(), partition: partition.partition, at };
            let outcome = driver.run(operation).await.map_err(|failure| operation_error(&action, &failure))?;
            let Outcome::Offset { offset, .. } = outcome else { unreachable!("unexpected outcome of ListOffsets") };
            ends.push(offset.unwrap_or_default().0);
        }
        let number = partition.partition;
        let replicas: Vec<_> =
            partition.replicas.iter().map(|broker| (*broker, sizes.get(&(number, *broker)))).collect();
        if json {
            let each = |value: fn(&PartitionSize) -> serde_json::Value| -> BTreeMap<String, serde_json::Value> {
                replicas.iter().map(|(broker, size)| (broker.to_string(), size.map_or(json!(null), value))).collect()
            };
            let (bytes, compacted_to) = (each(|size| json!(size.bytes)), each(|size| json!(size.compacted_to.0)));
            let value = json!({
                "topic": name, "partition": number, "log_start": ends[0], "end": ends[1], "bytes": bytes,
                "compacted_to": compacted_to, "dirty_ratio": each(|size| json!(dirty_ratio(size))),
            });
            print_json(&mut out, &value)?;
        } else {
            let format_size = |(broker, size): &(i32, Option<&PartitionSize>)| match size {
                None => format!("broker {broker} unknown"),
                Some(size) => match dirty_ratio(size) {
                    None => format!("broker {broker} {}", size.bytes),
                    Some(dirty) => {
                        let to = size.compacted_to.0;
                        format!("broker {broker} {} (compacted to offset {to}, dirty ratio {dirty:.2})", size.bytes)
                    }
                },
            };
            let replicas: Vec<String> = replicas.iter().map(format_size).collect();
            writeln!(out, "partition {number}  offsets {} to {}  bytes: {}", ends[0], ends[1], replicas.join(", "))?;
        }
    }
    Ok(out.flush()?)
}

fn describe_json(out: &mut impl Write, topic: &Topic, entries: &[ConfigEntry]) -> io::Result<()> {
    let partitions = topic.partitions.iter().map(|partition| {
        json!({
            "partition": partition.partition,
            "leader": partition.leader,
            "leader_epoch": partition.leader_epoch,
            "replicas": partition.replicas,
            "in_sync": partition.in_sync,
        })
    });
    let configs =
        entries.iter().map(|entry| json!({"name": entry.name, "value": entry.value, "is_default": entry.is_default}));
    let value = json!({
        "topic": topic.name,
        "id": topic.id.to_string(),
        "partitions": partitions.collect::<Vec<_>>(),
        "configs": configs.collect::<Vec<_>>(),
    });
    print_json(out, &value)
}

fn describe_text(out: &mut impl Write, topic: &Topic, entries: &[ConfigEntry]) -> io::Result<()> {
    let list = |ids: &[i32]| ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
    writeln!(out, "topic {}  id {}  partitions {}", topic.name, topic.id, topic.partitions.len())?;
    for partition in &topic.partitions {
        let leader = partition.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string());
        writeln!(
            out,
            "partition {}  leader {leader}  epoch {}  replicas {}  in sync {}",
            partition.partition,
            partition.leader_epoch,
            list(&partition.replicas),
            list(&partition.in_sync),
        )?;
    }
    for entry in entries {
        let value = entry.value.as_deref().unwrap_or("(null)");
        let source = if entry.is_default { "  (default)" } else { "" };
        writeln!(out, "config {}={value}{source}", entry.name)?;
    }
    Ok(())
}
