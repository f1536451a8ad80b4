//! `tidelog group`: lists, describes and deletes groups of all types, and manages their offsets and configs.

mod configs;
mod progress;
mod reset;
mod seek;
mod share;
mod show;

use clap::{Args, Subcommand};
use serde_json::json;
use tidelog_client::{GroupOperation, GroupType, Operation, call};

pub(super) use self::progress::committed_offsets;
pub(super) use self::reset::{ResetArgs, ResetPlan, plan_reset};
pub(super) use self::seek::read_offsets;
use self::seek::{SeekArgs, seek};
pub(super) use self::show::list_all;
use super::client::{ClientArgs, operation_error, print_result, request};
use super::error::{CommandError, Failures};
use super::names::MoreGroups;
use super::values;
use tidelog_service::client::Driver;

/// Arguments of `tidelog group`.
#[derive(Clone, Debug, Args)]
pub(crate) struct GroupArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub(crate) command: GroupCommand,
}

/// Subcommands of `tidelog group`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum GroupCommand {
    /// List the groups and their states
    #[command(visible_alias = "ls")]
    List {
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Show the state and members of groups, and their offset and lag in each partition
    Describe {
        /// Name of the group [default: those of --group]
        #[arg(value_name = "GROUP", default_value = "", hide_default_value = true)]
        #[arg(required_unless_present_any = ["group_flags", "all_groups"])]
        name: String,
        /// The other groups.
        #[command(flatten)]
        more: MoreGroups,
        /// Describe all groups
        #[arg(long, alias = "all", conflicts_with_all = ["name", "group_flags"])]
        all_groups: bool,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Reset the offsets of a group that has no active members; a dry run without --execute
    ResetOffsets(ResetArgs),
    /// Delete groups that have no active members, together with their offsets
    #[command(visible_alias = "rm")]
    Delete {
        /// Name of the group [default: those of --group]
        #[arg(value_name = "GROUP", default_value = "", hide_default_value = true)]
        #[arg(required_unless_present = "group_flags")]
        name: String,
        /// The other groups.
        #[command(flatten)]
        more: MoreGroups,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Delete a group's offsets in whole topics, so that it starts anew there
    #[command(alias = "offset-delete")]
    DeleteOffsets {
        /// Name of the group
        #[arg(value_name = "GROUP", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        name: String,
        /// Delete the offsets in this topic; can be repeated
        #[arg(short, long = "topic", value_name = "TOPIC", required = true)]
        topics: Vec<String>,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Show a group's configs
    Configs {
        /// Name of the group
        #[arg(value_name = "GROUP", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        name: String,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Change the configs of a group, which need not exist yet
    #[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
    Alter {
        /// Name of the group
        #[arg(value_name = "GROUP", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        name: String,
        /// Set a group config; can be repeated
        #[arg(short, long = "config", group = "change", value_name = "KEY=VALUE", value_parser = values::config)]
        configs: Vec<(String, String)>,
        /// Reset a group config to its default; can be repeated
        #[arg(long = "delete-config", group = "change", value_name = "KEY")]
        defaults: Vec<String>,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Show the lag of groups in each topic, summed over its partitions
    Lag {
        /// Name of the group [default: all groups]
        #[arg(value_name = "GROUP", default_value = "", hide_default_value = true)]
        name: String,
        /// The other groups.
        #[command(flatten)]
        more: MoreGroups,
        /// Connection and output flags.
        #[command(flatten)]
        client: ClientArgs,
    },
    Seek(SeekArgs),
}

pub(super) fn run(args: GroupArgs) -> Result<(), CommandError> {
    match args.command {
        GroupCommand::List { client } => {
            client.run_on_brokers(client.config(), async |mut driver| show::list(&mut driver, client.json).await)
        }
        GroupCommand::Describe { name, more, all_groups, client } => {
            let names = if all_groups { None } else { Some(more.after(&name)) };
            client.run_on_brokers(client.config(), async |mut driver| {
                show::describe(&mut driver, names, client.json).await
            })
        }
        GroupCommand::Lag { name, more, client } => {
            let names = Some(more.after(&name)).filter(|names| names.iter().any(|name| !name.is_empty()));
            client.run_on_brokers(client.config(), async |mut driver| show::lag(&mut driver, names, client.json).await)
        }
        GroupCommand::ResetOffsets(args) => reset::run(args),
        GroupCommand::Seek(args) => seek(&args),
        GroupCommand::Delete { name, more, client } => client.run_on_brokers(client.config(), async |mut driver| {
            let mut failures = Failures::default();
            for name in more.after(&name) {
                failures.report(delete(&mut driver, &name, client.json).await)?;
            }
            failures.finish()
        }),
        GroupCommand::DeleteOffsets { name, topics, client } => {
            client.run_on_brokers(client.config(), async |mut driver| {
                delete_offsets(&mut driver, &name, &topics).await?;
                let text = format!("deleted the offsets of group {name} in {}", topics.join(", "));
                print_result(client.json, &json!({"group": name, "topics": topics, "deleted": true}), &text)
            })
        }
        GroupCommand::Configs { name, client } => {
            client.run(client.config(), async |mut driver| configs::show(&mut driver, &name, client.json).await)
        }
        GroupCommand::Alter { name, configs, defaults, client } => client.run(client.config(), async |mut driver| {
            configs::alter(&mut driver, &name, configs, defaults).await?;
            print_result(client.json, &json!({"group": name, "changed": true}), &format!("changed group {name}"))
        }),
    }
}

async fn delete(driver: &mut Driver, name: &str, json: bool) -> Result<(), CommandError> {
    let deleted = driver.run(Operation::DeleteGroup { group: name.to_owned() }).await;
    deleted.map_err(|failure| operation_error(&format!("delete group {name}"), &failure))?;
    print_result(json, &json!({"group": name, "deleted": true}), &format!("deleted group {name}"))
}

async fn delete_offsets(driver: &mut Driver, name: &str, topics: &[String]) -> Result<(), CommandError> {
    let action = format!("delete the offsets of group {name}");
    let operation = match request(driver, &action, call::describe_any_group(name)).await?.group_type {
        GroupType::Share => {
            Operation::Groups(Box::new(GroupOperation::DeleteShareOffsets(name.to_owned(), topics.to_vec())))
        }
        _ => {
            let committed = committed_offsets(driver, name).await?;
            if let Some(topic) = topics.iter().find(|topic| committed.keys().all(|(it, _)| it != *topic)) {
                return Err(CommandError::Failed(format!("group {name} has no committed offsets in topic {topic}")));
            }
            let places = committed.into_keys().filter(|(topic, _)| topics.contains(topic)).collect();
            Operation::ForgetGroupPositions { group: name.to_owned(), places }
        }
    };
    request(driver, &action, operation.into()).await.map(drop)
}
