//! `tidelog partition`: moves replicas, elects leaders, and recovers partitions that have lost their majority.

pub(super) mod moves;
mod readers;
mod recover;
mod settings;

use std::io::Write;

use clap::{ArgGroup, Args, Subcommand};
use serde_json::json;
use tidelog_client::{Election, PartitionResult, Reassignment, call};
use tidelog_protocol::kafka::ErrorCode;

use self::recover::RecoverArgs;
use self::settings::{BalancerArgs, ThrottleArgs};
use super::client::lookup::{TopicPartition, find_topic};
use super::client::{ClientArgs, print_json, request};
use super::error::CommandError;
use super::output;
use super::risks::warn_of_two_replicas;
use tidelog_service::client::Driver;

/// Arguments of `tidelog partition`.
#[derive(Clone, Debug, Args)]
pub(crate) struct PartitionArgs {
    #[command(subcommand)]
    command: PartitionCommand,
}

#[derive(Clone, Debug, Subcommand)]
enum PartitionCommand {
    /// Move partitions to other brokers, or change their replication factor
    ///
    /// Clients keep reading and writing meanwhile. A partition that you move with --to is pinned: the balancer leaves it
    /// there until you unpin it.
    #[command(mut_arg("topic", |topic| topic.required(true)))]
    #[command(group = ArgGroup::new("target").required(true))]
    Move {
        #[command(flatten)]
        selection: Selection,
        /// Move to these brokers. The first becomes the preferred leader; with several partitions, they take turns
        #[arg(long, value_name = "NODE_ID,...", value_delimiter = ',', group = "target")]
        #[arg(value_parser = clap::value_parser!(i32).range(0..))]
        to: Vec<i32>,
        /// Add or remove replicas until each partition has this many, on brokers that the cluster chooses
        #[arg(short, long, value_name = "N", group = "target", value_parser = clap::value_parser!(i16).range(1..))]
        replication_factor: Option<i16>,
        /// Return only when the moves have ended, and fail if one was cancelled or replaced
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// List the running moves, with their progress or the reason why they wait
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Cancel running moves, and return the partitions to their former brokers
    #[command(mut_arg("topic", |topic| topic.required_unless_present("all")))]
    Cancel {
        #[command(flatten)]
        selection: Selection,
        /// Cancel the moves of all topics
        #[arg(long, conflicts_with = "topic")]
        all: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Make the first replica of each partition its leader now
    Elect {
        #[command(flatten)]
        selection: Selection,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Bring back partitions that have lost a majority of their replicas for good
    ///
    /// Each partition continues from its most advanced surviving replica. Acknowledged records that this replica lacks
    /// are lost, and consumers may see offsets again with other records. Without --accept-data-loss, this only shows
    /// what would happen.
    Recover(RecoverArgs),
    /// Let the balancer move partitions that were placed by hand
    #[command(mut_arg("topic", |topic| topic.required_unless_present("all")))]
    Unpin {
        #[command(flatten)]
        selection: Selection,
        /// Unpin the partitions of all topics
        #[arg(long, conflicts_with = "topic")]
        all: bool,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Show or set the rate at which each broker copies data for moves
    Throttle(ThrottleArgs),
    /// Show the state of the balancer, or change its settings
    Balancer(BalancerArgs),
}

/// The partitions to which a command applies.
#[derive(Clone, Debug, Args)]
struct Selection {
    /// Topic name
    #[arg(value_name = "TOPIC")]
    topic: Option<String>,
    /// Only these partitions [default: all partitions]
    #[arg(short, long = "partition", value_name = "N,...", value_delimiter = ',', requires = "topic")]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    partitions: Vec<i32>,
}

impl Selection {
    /// Returns the selected partitions, or `None` for those of all topics. Fails if one does not exist.
    async fn resolve(&self, driver: &mut Driver) -> Result<Option<Vec<TopicPartition>>, CommandError> {
        let Some(name) = &self.topic else { return Ok(None) };
        let all: Vec<i32> = find_topic(driver, name).await?.partitions.iter().map(|it| it.partition).collect();
        if let Some(missing) = self.partitions.iter().find(|index| !all.contains(index)) {
            return Err(format!("topic {name} has no partition {missing}: it has {} partition(s)", all.len()).into());
        }
        Ok(Some(all.into_iter().filter(|index| self.contains(name, *index)).map(|it| (name.clone(), it)).collect()))
    }

    /// Like [`Self::resolve`], but lists the partitions of all topics.
    async fn list(&self, driver: &mut Driver) -> Result<Vec<TopicPartition>, CommandError> {
        match self.resolve(driver).await? {
            Some(partitions) => Ok(partitions),
            None => all_partitions(driver).await,
        }
    }

    fn contains(&self, topic: &str, index: i32) -> bool {
        self.topic.as_ref().is_none_or(|name| name == topic)
            && (self.partitions.is_empty() || self.partitions.contains(&index))
    }
}

async fn all_partitions(driver: &mut Driver) -> Result<Vec<TopicPartition>, CommandError> {
    let topics = request(driver, "list the topics", call::describe(None)).await?.topics;
    Ok(topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.name.clone(), it.partition))).collect())
}

pub(super) fn run(args: PartitionArgs) -> Result<(), CommandError> {
    match args.command {
        PartitionCommand::Move { selection, to, replication_factor, wait, client } => {
            client.run(client.config(), async |mut driver| {
                let partitions = selection.list(&mut driver).await?;
                let wanted = replication_factor.map_or(to.len(), |factor| factor.unsigned_abs().into());
                moves::confirm_risks(&mut driver, &selection, (&to, wanted), client.json).await?;
                start_moves(&mut driver, partitions, (&to, replication_factor), client.json).await?;
                warn_of_two_replicas(wanted);
                if !wait {
                    return Ok(());
                }
                moves::wait(&mut driver, &selection, client.json).await?;
                moves::verify(&mut driver, &selection, &to, replication_factor).await
            })
        }
        PartitionCommand::List { selection, client } => {
            client.run(client.config(), async |mut driver| moves::list(&mut driver, &selection, client.json).await)
        }
        PartitionCommand::Cancel { selection, client, .. } => {
            client.run(client.config(), async |mut driver| cancel(&mut driver, &selection, client.json).await)
        }
        PartitionCommand::Elect { selection, client } => {
            client.run(client.config(), async |mut driver| elect(&mut driver, &selection, client.json).await)
        }
        PartitionCommand::Unpin { selection, client, .. } => client.run(client.config(), async |mut driver| {
            let partitions = selection.list(&mut driver).await?;
            let changes = partitions.into_iter().map(|(topic, index)| (topic, index, Reassignment::Unpin));
            let results = request(&mut driver, "unpin the partitions", call::reassign(changes.collect())).await?;
            print_results(&results, "unpin", "unpinned", client.json)
        }),
        PartitionCommand::Recover(args) => recover::run(&args),
        PartitionCommand::Throttle(args) => settings::throttle(&args),
        PartitionCommand::Balancer(args) => settings::balancer(&args),
    }
}

async fn start_moves(
    driver: &mut Driver,
    partitions: Vec<TopicPartition>,
    (brokers, replication_factor): (&[i32], Option<i16>),
    json: bool,
) -> Result<(), CommandError> {
    let rotated =
        |turn: usize| brokers.iter().cycle().skip(turn % brokers.len()).take(brokers.len()).copied().collect();
    let changes = partitions.into_iter().enumerate().map(|(turn, (topic, index))| match replication_factor {
        Some(factor) => (topic, index, Reassignment::ReplicationFactor(factor)),
        None => (topic, index, Reassignment::Brokers(rotated(turn))),
    });
    let results = request(driver, "move the partitions", call::reassign(changes.collect())).await?;
    print_results(&results, "move", "accepted", json)
}

async fn cancel(driver: &mut Driver, selection: &Selection, json: bool) -> Result<(), CommandError> {
    selection.resolve(driver).await?;
    let running = moves::fetch(driver, selection).await?.running;
    let changes = running.into_iter().map(|it| (it.topic, it.partition, Reassignment::Cancel));
    let mut results = request(driver, "cancel the moves", call::reassign(changes.collect())).await?;
    results.retain(|result| result.error != ErrorCode::NoReassignmentInProgress);
    print_if_empty(&results, "no move is running", json)?;
    print_results(&results, "cancel the move of", "returning to its former brokers", json)
}

async fn elect(driver: &mut Driver, selection: &Selection, json: bool) -> Result<(), CommandError> {
    let partitions = selection.resolve(driver).await?;
    let mut results = request(driver, "elect the leaders", call::elect(Election::Preferred, partitions)).await?;
    results.retain(|result| result.error != ErrorCode::ElectionNotNeeded);
    print_if_empty(&results, "the preferred replicas are the leaders already", json)?;
    print_results(&results, "elect the preferred leader of", "the preferred replica is now the leader", json)
}

/// Prints `text` for a person if there are no `items`.
fn print_if_empty<T>(items: &[T], text: &str, json: bool) -> Result<(), CommandError> {
    let mut out = output::stdout();
    if items.is_empty() && !json {
        writeln!(out, "{text}")?;
    }
    Ok(out.flush()?)
}

/// Prints the result for each partition, and fails if any has an error. `action` completes "could not ... a partition".
fn print_results(results: &[PartitionResult], action: &str, success: &str, json: bool) -> Result<(), CommandError> {
    let mut out = output::stdout();
    for PartitionResult { topic, partition, error, message, .. } in results {
        let failure = (*error != ErrorCode::None).then_some(message.as_str());
        if json {
            let error = failure.map(|_| error.name());
            print_json(&mut out, &json!({"topic": topic, "partition": partition, "error": error, "message": failure}))?;
        } else {
            writeln!(out, "{topic}-{partition}  {}", failure.unwrap_or(success))?;
        }
    }
    out.flush()?;
    first_failure(results, action).map_or(Ok(()), |message| Err(message.into()))
}

/// Describes the first error, and counts the others. `action` completes "could not ... a partition".
pub(super) fn first_failure(results: &[PartitionResult], action: &str) -> Option<String> {
    let mut failed = results.iter().filter(|result| result.error != ErrorCode::None);
    let PartitionResult { topic, partition, message, .. } = failed.next()?;
    let others = match failed.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(format!("could not {action} {topic}-{partition}{others}: {message}"))
}
