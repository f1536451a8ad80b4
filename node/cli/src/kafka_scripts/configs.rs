//! `kafka-configs.sh`, for topics, groups, brokers and their loggers.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use tidelog_client::{BrokerConfig, Failure, Operation, Outcome, PartitionOperation, call};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_service::client::Driver;

use super::connection::ConnectionFlags;
use super::print;
use super::properties::Properties;
use super::script::Script;
use crate::client::{operation_error, request};
use crate::error::CommandError;

const USERS_AND_QUOTAS: &str = "use `tidelog user` or `tidelog quota`, or Kafka's own script";
const REFUSED: [(&str, &str); 8] = [
    ("--bootstrap-controller", "pass the address of a broker with --bootstrap-server"),
    ("--client", USERS_AND_QUOTAS),
    ("--client-defaults", USERS_AND_QUOTAS),
    ("--client-metrics", "tidelog has no client metrics"),
    ("--ip", "tidelog has no quotas for addresses"),
    ("--ip-defaults", "tidelog has no quotas for addresses"),
    ("--user", USERS_AND_QUOTAS),
    ("--user-defaults", USERS_AND_QUOTAS),
];

/// The names of Kafka's config sources, by their codes.
const SOURCES: [&str; 9] = [
    "UNKNOWN",
    "DYNAMIC_TOPIC_CONFIG",
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
    "DEFAULT_CONFIG",
    "DYNAMIC_BROKER_LOGGER_CONFIG",
    "DYNAMIC_CLIENT_METRICS_CONFIG",
    "DYNAMIC_GROUP_CONFIG",
];
const CLUSTER_SOURCE: i8 = 3;

/// A value of `--entity-type`.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Kind {
    /// The value without its final `s`.
    name: &'static str,
    resource_type: i8,
    /// The source of the entity's own configs.
    source: i8,
}

const TOPIC: Kind = Kind { name: "topic", resource_type: 2, source: 1 };
const BROKER: Kind = Kind { name: "broker", resource_type: 4, source: 2 };
const LOGGER: Kind = Kind { name: "broker-logger", resource_type: 8, source: 6 };
const GROUP: Kind = Kind { name: "group", resource_type: 32, source: 8 };

/// Show and change the configs of topics, groups and brokers, and the log levels of brokers
#[derive(Args)]
#[command(group = ArgGroup::new("action").required(true), group = ArgGroup::new("entity").required(true))]
struct Flags {
    /// Show the configs that are set on the entity
    #[arg(long, group = "action", conflicts_with_all = ["add_config", "add_config_file", "delete_config"])]
    describe: bool,
    /// Change configs, all at once
    #[arg(long, group = "action")]
    alter: bool,
    /// Also show the configs that the entity inherits
    #[arg(long, conflicts_with = "alter")]
    all: bool,
    /// Select topics, groups, brokers or broker-loggers
    #[arg(long, group = "entity", value_name = "TYPE")]
    entity_type: Option<String>,
    /// Select the entity with this name or broker id [default: all topics or brokers]
    #[arg(long, value_name = "NAME", conflicts_with_all = ["topic", "group", "broker", "broker_logger", "broker_defaults"])]
    entity_name: Option<String>,
    /// Select the defaults of all brokers
    #[arg(long, conflicts_with_all = ["entity_name", "topic", "group", "broker", "broker_logger"])]
    entity_default: bool,
    /// Select this topic
    #[arg(long, group = "entity")]
    topic: Option<String>,
    /// Select this group
    #[arg(long, group = "entity")]
    group: Option<String>,
    /// Select this broker
    #[arg(long, group = "entity", value_name = "ID")]
    broker: Option<String>,
    /// Select the loggers of this broker
    #[arg(long, group = "entity", value_name = "ID")]
    broker_logger: Option<String>,
    /// Select the defaults of all brokers
    #[arg(long, group = "entity")]
    broker_defaults: bool,
    /// Set these configs; put a value with commas into square brackets
    #[arg(long, value_name = "KEY=VALUE,...")]
    add_config: Option<String>,
    /// Set the configs in this properties file
    #[arg(long, value_name = "FILE", conflicts_with = "add_config")]
    add_config_file: Option<PathBuf>,
    /// Remove these configs
    #[arg(long, value_name = "KEY,...", value_delimiter = ',')]
    delete_config: Vec<String>,
    #[command(flatten)]
    connection: ConnectionFlags,
}

impl Flags {
    /// Returns the selected type and name. The defaults of all brokers have an empty name.
    fn entity(&self) -> Result<(Kind, Option<&str>), CommandError> {
        let named = [(TOPIC, &self.topic), (GROUP, &self.group), (BROKER, &self.broker), (LOGGER, &self.broker_logger)];
        let Some(text) = &self.entity_type else {
            let named = named.into_iter().find(|(_, name)| name.is_some());
            return Ok(named.map_or((BROKER, Some("")), |(kind, name)| (kind, name.as_deref())));
        };
        let Some((kind, _)) = named.into_iter().find(|(kind, _)| text.strip_suffix('s') == Some(kind.name)) else {
            let types = "the types are topics, groups, brokers and broker-loggers";
            return Err(format!("--entity-type {text} is not supported: {types}; otherwise {USERS_AND_QUOTAS}").into());
        };
        if self.entity_default && kind != BROKER {
            return Err(format!("{text} have no default: pass --entity-name NAME").into());
        }
        Ok((kind, if self.entity_default { Some("") } else { self.entity_name.as_deref() }))
    }

    fn changes(&self) -> Result<Vec<(String, Option<String>)>, CommandError> {
        let mut added = Properties::read(self.add_config_file.as_deref(), &[])?.0;
        if let Some(text) = &self.add_config {
            added = parse_configs(text).ok_or_else(|| {
                format!(
                    "invalid value {text} for --add-config: use KEY=VALUE or KEY=[VALUE,VALUE], separated by commas"
                )
            })?;
        }
        let deleted = self.delete_config.iter().map(|key| (key.trim().to_owned(), None));
        Ok(deleted.chain(added.into_iter().map(|(key, value)| (key, Some(value)))).collect())
    }
}

/// Parses `a=1,b=[2,3]`.
fn parse_configs(text: &str) -> Option<BTreeMap<String, String>> {
    let mut in_brackets = false;
    let pairs = text.trim_end_matches(',').split(|letter| {
        in_brackets = (in_brackets || letter == '[') && letter != ']';
        letter == ',' && !in_brackets
    });
    let parse = |pair: &str| {
        let (key, value) = pair.split_once('=')?;
        Some((key.trim().to_owned(), value.replace(['[', ']'], "").trim().to_owned()))
    };
    pairs.map(parse).collect()
}

pub(super) fn run(script: &Script<'_>) -> Result<(), CommandError> {
    let flags: Flags = script.parse("topic", &REFUSED)?;
    let (kind, name) = flags.entity()?;
    let changes = flags.changes()?;
    if name.is_none() && (flags.alter || kind == LOGGER || kind == GROUP) {
        return Err(format!("no {} was selected: pass --entity-name NAME", kind.name).into());
    }
    if flags.alter && changes.is_empty() {
        return Err("--alter needs --add-config, --add-config-file or --delete-config".to_owned().into());
    }
    flags.connection.admin()?.run(async |mut driver| {
        for name in select(&mut driver, kind, name).await? {
            if flags.alter {
                alter(&mut driver, kind, name, changes.clone()).await?;
            } else {
                describe(&mut driver, kind, name, flags.all).await?;
            }
        }
        Ok(())
    })
}

/// Returns the wanted name, or all names. Fails at once for an unknown broker, where a request would wait.
async fn select(driver: &mut Driver, kind: Kind, wanted: Option<&str>) -> Result<Vec<String>, CommandError> {
    let is_broker = kind == LOGGER || (kind == BROKER && wanted != Some(""));
    if let Some(name) = wanted
        && !is_broker
    {
        return Ok(vec![name.to_owned()]);
    }
    let cluster = request(driver, "describe the cluster", call::describe(is_broker.then(Vec::new))).await?;
    let mut brokers = cluster.brokers.iter().map(|broker| broker.id.to_string());
    match wanted {
        Some(id) if brokers.any(|running| running == id) => Ok(vec![id.to_owned()]),
        Some(id) => Err(format!("broker {id} is not running: `tidelog cluster status` shows the brokers").into()),
        None if is_broker => Ok(brokers.chain([String::new()]).collect()),
        None => Ok(cluster.topics.into_iter().map(|topic| topic.name).collect()),
    }
}

/// Like [`request`], for a resource that the client takes for the cluster, and whose configs need not be a topic's.
async fn send(driver: &mut Driver, action: &str, operation: PartitionOperation) -> Result<Outcome, CommandError> {
    let result = driver.run(Operation::Partitions(Box::new(operation))).await;
    result.map_err(|failure| match failure {
        Failure::Definite { error, message } => {
            let message = message.trim_start_matches("the cluster: ").to_owned();
            if error == ErrorCode::InvalidConfig {
                return format!("could not {action}: {message}").into();
            }
            operation_error(action, &Failure::Definite { error, message })
        }
        failure => operation_error(action, &failure),
    })
}

async fn alter(
    driver: &mut Driver,
    kind: Kind,
    name: String,
    changes: Vec<(String, Option<String>)>,
) -> Result<(), CommandError> {
    let subject = if name.is_empty() { "the cluster".to_owned() } else { format!("{} {name}", kind.name) };
    let done = if name.is_empty() { "default config for brokers in" } else { "config for" };
    let operation = PartitionOperation::AlterResource(kind.resource_type, name, changes);
    send(driver, &format!("change the configs of {subject}"), operation).await?;
    print::line(&format!("Completed updating {done} {subject}."))
}

async fn describe(driver: &mut Driver, kind: Kind, name: String, all: bool) -> Result<(), CommandError> {
    if name.is_empty() && kind == BROKER {
        let configs = request(driver, "read the configs of the cluster", call::describe_cluster_configs()).await?;
        print::line("Default configs for brokers in the cluster are:")?;
        return configs.into_iter().try_for_each(|(name, value)| {
            print_config(&name, Some(&value), false, &[(CLUSTER_SOURCE, name.clone(), Some(value.clone()))])
        });
    }
    let subject = format!("{} {name}", kind.name);
    let operation = PartitionOperation::DescribeResource(kind.resource_type, name);
    let outcome = send(driver, &format!("read the configs of {subject}"), operation).await?;
    let mut configs = if let Outcome::BrokerConfigs { configs } = outcome { configs } else { Vec::new() };
    configs.retain(|config| all || config.source_code == kind.source);
    configs.sort_by(|left, right| left.name.cmp(&right.name));
    print::line(&format!("{} configs for {subject} are:", if all { "All" } else { "Dynamic" }))?;
    configs.iter().try_for_each(|BrokerConfig { name, value, is_sensitive, synonyms, .. }| {
        print_config(name, value.as_deref(), *is_sensitive, synonyms)
    })
}

fn print_config(
    name: &str,
    value: Option<&str>,
    is_sensitive: bool,
    synonyms: &[(i8, String, Option<String>)],
) -> Result<(), CommandError> {
    let synonym = |(source, name, value): &(i8, String, Option<String>)| {
        let source = SOURCES.get(usize::from(source.cast_unsigned())).unwrap_or(&SOURCES[0]);
        format!("{source}:{name}={}", value.as_deref().unwrap_or("null"))
    };
    let synonyms = synonyms.iter().map(synonym).collect::<Vec<_>>().join(", ");
    print::line(&format!("  {name}={} sensitive={is_sensitive} synonyms={{{synonyms}}}", value.unwrap_or("null")))
}
