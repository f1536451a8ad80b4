//! `tidelog cluster config`: shows and changes the dynamic configs of all brokers or of one (KIP-226).

use std::collections::BTreeMap;
use std::io::Write;

use clap::{Args, Subcommand};
use serde_json::json;
use tidelog_client::{BrokerConfig, ConfigSource, Operation, PartitionOperation, call};

use crate::client::{ClientArgs, print_json, print_result, reach, request};
use crate::error::CommandError;
use crate::output::{self, Rows};
use crate::risks::Consent;
use crate::values;
use tidelog_server::kafka_settings;
use tidelog_service::client::Driver;
use tidelog_service::losses;

/// Arguments of `tidelog cluster config`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ConfigArgs {
    #[command(subcommand)]
    command: ConfigCommand,
}

#[derive(Clone, Debug, Subcommand)]
enum ConfigCommand {
    /// Show configs, each with the source of its value
    #[command(visible_aliases = ["list", "ls"])]
    Get {
        /// Show these configs [default: those that are set for the cluster, or with --broker all that are not defaults]
        #[arg(value_name = "KEY")]
        keys: Vec<String>,
        /// Show all configs, including defaults
        #[arg(long, conflicts_with = "keys")]
        all: bool,
        #[command(flatten)]
        scope: Scope,
    },
    /// Set configs, all at once
    Set {
        /// Set this config, as in log.retention.ms=7d or log.retention.bytes=1GiB
        #[arg(value_name = "KEY=VALUE", required = true, allow_negative_numbers = true)]
        configs: Vec<String>,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        scope: Scope,
    },
    /// Remove configs, so that the cluster's value or the startup setting applies again
    Unset {
        /// Remove this config
        #[arg(value_name = "KEY", required = true)]
        keys: Vec<String>,
        #[command(flatten)]
        consent: Consent,
        #[command(flatten)]
        scope: Scope,
    },
}

#[derive(Clone, Debug, Args)]
struct Scope {
    /// Select this broker, whose own values override those of the cluster [default: the whole cluster]
    #[arg(long, value_name = "NODE_ID", value_parser = clap::value_parser!(i32).range(0..))]
    broker: Option<i32>,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) fn run(args: ConfigArgs) -> Result<(), CommandError> {
    match args.command {
        ConfigCommand::Get { keys, all, scope } => {
            scope.client.run(scope.client.config(), async |mut driver| show(&mut driver, &scope, &keys, all).await)
        }
        ConfigCommand::Set { configs, consent, scope } => {
            let configs = values::assignments(&configs, values::config)?;
            alter(&scope, consent, configs.into_iter().map(|(key, value)| (key, Some(value))).collect())
        }
        ConfigCommand::Unset { keys, consent, scope } => {
            alter(&scope, consent, keys.into_iter().map(|key| (key, None)).collect())
        }
    }
}

/// Returns the wanted broker, or the first one that runs. Fails at once if there is none, where a request would wait.
async fn find_broker(driver: &mut Driver, wanted: Option<i32>) -> Result<i32, CommandError> {
    let mut brokers = request(driver, "list the brokers", call::describe(Some(Vec::new()))).await?.brokers;
    brokers.retain(|broker| wanted.is_none_or(|id| id == broker.id));
    brokers.sort_by_key(|broker| broker.id);
    let why = wanted.map_or_else(|| "no broker is running".to_owned(), |id| format!("broker {id} is not running"));
    // The metadata still lists a broker for a while after it was killed.
    let mut causes = Vec::new();
    for broker in &brokers {
        match reach::check_broker(broker) {
            Ok(()) => return Ok(broker.id),
            Err(error) => causes.push(format!("{}:{} ({error})", broker.host, broker.port)),
        }
    }
    let addresses = if causes.is_empty() { String::new() } else { format!(" at {}", causes.join(" or ")) };
    Err(CommandError::Failed(format!("{why}{addresses}: `tidelog cluster status` shows the brokers")))
}

fn alter(scope: &Scope, consent: Consent, changes: Vec<(String, Option<String>)>) -> Result<(), CommandError> {
    let subject = scope.broker.map_or_else(|| "the cluster".to_owned(), |id| format!("broker {id}"));
    let configs: BTreeMap<_, _> = changes.iter().cloned().collect();
    scope.client.run(scope.client.config(), async |mut driver| {
        if scope.broker.is_some() {
            find_broker(&mut driver, scope.broker).await?;
        }
        let action = format!("change the configs of {subject}");
        if !consent.is_given() {
            consent.require(&action, &losses::of_defaults(&mut driver, scope.broker, &changes).await)?;
        }
        let operation = match scope.broker {
            Some(id) => PartitionOperation::AlterBrokerConfigs(id, changes),
            None => PartitionOperation::AlterClusterConfigs(changes),
        };
        let removed: Vec<&String> = configs.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| key).collect();
        let unknown = unlisted_keys(&mut driver, scope.broker, removed).await;
        let result = request(&mut driver, &action, Operation::Partitions(Box::new(operation)).into()).await;
        // The broker gives this advice for every name that it cannot change, even one that does not exist.
        if let Err(CommandError::Failed(message)) = &result
            && message.contains("restart the brokers")
        {
            if let Some(typos) = configs.keys().find_map(|key| misspelling(key)) {
                return Err(format!("could not {action}: {typos}").into());
            }
            for key in unlisted_keys(&mut driver, scope.broker, configs.keys().collect()).await {
                tidelog_service::warn!("{}", unknown_or_unset(key));
            }
        }
        result?;
        for key in unknown {
            tidelog_service::warn!(
                "nothing was removed for {key}: {}",
                misspelling(key).unwrap_or_else(|| unknown_or_unset(key))
            );
        }
        let value = json!({"broker": scope.broker, "configs": configs, "changed": true});
        print_result(scope.client.json, &value, &format!("changed the configs of {subject}"))
    })
}

/// Returns the keys that a broker does not list. It returns none if the user may not read the configs.
async fn unlisted_keys<'a>(driver: &mut Driver, broker: Option<i32>, mut keys: Vec<&'a String>) -> Vec<&'a String> {
    if keys.is_empty() {
        return keys;
    }
    let Ok(listed) = read_broker(driver, broker).await else { return Vec::new() };
    keys.retain(|key| !listed.contains_key(*key));
    keys
}

/// Returns a message with the intended name, if `key` is close to the name of a broker setting.
fn misspelling(key: &str) -> Option<String> {
    kafka_settings::intended_setting(key).map(|intended| format!("{key} is unknown: did you mean {intended}?"))
}

fn unknown_or_unset(key: &str) -> String {
    format!("config {key} is unknown or not set: `tidelog cluster config get --all` lists them")
}

/// A config's value, which is `None` if it is hidden or unset, and where that comes from.
struct Value {
    text: Option<String>,
    source: String,
}

/// Reads the values in effect on a broker.
async fn read_broker(driver: &mut Driver, wanted: Option<i32>) -> Result<BTreeMap<String, Value>, CommandError> {
    let id = find_broker(driver, wanted).await?;
    let describe = call::describe_broker_configs(id);
    let entries = request(driver, &format!("read the configs of broker {id}"), describe).await?;
    let values = entries.into_iter().map(|BrokerConfig { name, value, source, .. }| {
        let source = match source {
            ConfigSource::DynamicCluster => "cluster".to_owned(),
            ConfigSource::Default => "default".to_owned(),
            _ => format!("broker {id}"),
        };
        (name, Value { text: value, source })
    });
    Ok(values.collect())
}

async fn show(driver: &mut Driver, scope: &Scope, keys: &[String], all: bool) -> Result<(), CommandError> {
    let cluster = request(driver, "read the configs of the cluster", call::describe_cluster_configs()).await?;
    let mut configs = BTreeMap::new();
    // Only a broker knows the value of a config that the cluster does not set.
    if scope.broker.is_some() || all || keys.iter().any(|key| !cluster.contains_key(key)) {
        configs = read_broker(driver, scope.broker).await?;
    }
    for (name, text) in cluster {
        if scope.broker.is_none() || !configs.contains_key(&name) {
            configs.insert(name, Value { text: Some(text), source: "cluster".to_owned() });
        }
    }
    if let Some(key) = keys.iter().find(|key| !configs.contains_key(*key)) {
        return Err(unknown_or_unset(key).into());
    }
    configs.retain(|name, value| if keys.is_empty() { all || value.source != "default" } else { keys.contains(name) });
    let mut out = output::stdout();
    let mut rows = Rows::new(["CONFIG", "VALUE", "SOURCE"]);
    for (name, Value { text, source }) in configs {
        if scope.client.json {
            print_json(&mut out, &json!({"name": name, "value": text, "source": source}))?;
        } else {
            let text = text.as_deref().unwrap_or("(null)");
            rows.push(format!("{name}={text}  ({source})"), [&name, &text, &source]);
        }
    }
    rows.print(&mut out)?;
    Ok(out.flush()?)
}
