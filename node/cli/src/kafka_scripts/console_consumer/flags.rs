//! The flags of `kafka-console-consumer.sh`, and their translation to those of `tidelog consume`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};

use crate::error::CommandError;
use crate::kafka_scripts::connection::ConnectionFlags;
use crate::kafka_scripts::properties::Properties;
use crate::values::key_value;

const DEFAULT_FORMATTERS: [&str; 2] =
    ["org.apache.kafka.tools.consumer.DefaultMessageFormatter", "kafka.tools.DefaultMessageFormatter"];
const REFUSED_WITH_GROUP: [(&str, &str); 3] = [
    ("group.instance.id", "remove it to join as a dynamic member"),
    ("group.remote.assignor", "remove it to use the broker's default"),
    ("partition.assignment.strategy", "remove it to use the default assignors"),
];

/// Print the records of topics
#[derive(Args)]
#[command(group = ArgGroup::new("topics").required(true))]
pub(super) struct Flags {
    /// Read this topic
    #[arg(long, group = "topics")]
    pub(super) topic: Option<String>,
    /// Read the existing topics that match this regular expression
    #[arg(long, alias = "whitelist", group = "topics", value_name = "REGEX")]
    #[arg(conflicts_with_all = ["partition", "offset"])]
    pub(super) include: Option<String>,
    /// Start at the earliest offset instead of the latest; with --group, only where the group has no committed offset
    #[arg(long)]
    from_beginning: bool,
    /// Join this consumer group, and commit the records that were printed
    #[arg(long)]
    group: Option<String>,
    /// Read only this partition
    #[arg(long, value_name = "N")]
    partition: Option<u32>,
    /// Start --partition at this offset, at earliest or at latest
    #[arg(long, requires = "partition", conflicts_with = "from_beginning")]
    offset: Option<String>,
    /// Exit after this many records
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    max_messages: Option<i64>,
    /// Exit when no record arrives for this long
    #[arg(long, value_name = "MS", allow_negative_numbers = true)]
    pub(super) timeout_ms: Option<i64>,
    /// Select read_uncommitted or read_committed [default: read_uncommitted]
    #[arg(long, value_name = "LEVEL")]
    isolation_level: Option<String>,
    /// Must be Kafka's DefaultMessageFormatter
    #[arg(long, value_name = "CLASS")]
    formatter: Option<String>,
    /// Set a property of the formatter: print.timestamp, print.partition, print.offset, print.headers, print.key,
    /// print.value, key.separator, line.separator, headers.separator or null.literal; can be repeated
    #[arg(long, alias = "property", value_name = "KEY=VALUE", value_parser = key_value)]
    formatter_property: Vec<(String, String)>,
    /// Read properties of the formatter from this file
    #[arg(long, value_name = "FILE")]
    formatter_config: Option<PathBuf>,
    /// Decode keys like Kafka's deserializer for String, Short, Integer, Long, Float or Double
    #[arg(long, value_name = "CLASS")]
    key_deserializer: Option<String>,
    /// Decode values like Kafka's deserializer for String, Short, Integer, Long, Float or Double
    #[arg(long, value_name = "CLASS")]
    value_deserializer: Option<String>,
    /// Skip a record that cannot be decoded
    #[arg(long)]
    pub(super) skip_message_on_error: bool,
    #[command(flatten)]
    pub(super) connection: ConnectionFlags,
}

impl Flags {
    pub(super) fn formatter_properties(&self) -> Result<Properties, CommandError> {
        if let Some(class) = self.formatter.as_deref().filter(|class| !DEFAULT_FORMATTERS.contains(class)) {
            return Err(format!(
                "--formatter {class} is not supported: use `tidelog consume --format`, or `tidelog group describe` \
                 for committed offsets"
            )
            .into());
        }
        let mut properties = Properties::read(self.formatter_config.as_deref(), &self.formatter_property)?;
        properties.set_from_flag("key.deserializer", self.key_deserializer.as_ref());
        properties.set_from_flag("value.deserializer", self.value_deserializer.as_ref());
        Ok(properties)
    }

    /// Returns the flags of `tidelog consume` other than the topics, and takes the properties that they stand for.
    pub(super) fn consume_words(&self, properties: &mut Properties) -> Result<Vec<String>, CommandError> {
        let mut words = self.group_words(properties)?;
        let from_beginning = match properties.take("auto.offset.reset").as_deref() {
            None => self.from_beginning,
            Some("earliest") => true,
            Some("latest") if !self.from_beginning => false,
            Some("latest") => {
                return Err("--from-beginning contradicts auto.offset.reset=latest: remove one".to_owned().into());
            }
            Some(other) => {
                return Err(format!("auto.offset.reset={other} is not supported: use earliest or latest").into());
            }
        };
        match self.offset.as_deref().map(str::to_lowercase).as_deref() {
            Some("earliest") => words.push("--from-beginning".to_owned()),
            Some("latest") => {}
            Some(offset) if offset.parse::<u64>().is_ok() => words.push(format!("--offset={offset}")),
            Some(other) => {
                return Err(format!("invalid value {other} for --offset: use earliest, latest or an offset").into());
            }
            // Kafka's tool starts a single partition by its flags alone.
            None if self.partition.is_some() && !self.from_beginning => {}
            None => words.extend(from_beginning.then(|| "--from-beginning".to_owned())),
        }
        words.extend(self.partition.map(|partition| format!("--partition={partition}")));
        words.extend(self.max_messages.filter(|count| *count >= 0).map(|count| format!("--max-messages={count}")));
        properties.set_from_flag("isolation.level", self.isolation_level.as_ref());
        let level = properties.take("isolation.level");
        words.push(format!("--isolation-level={}", level.as_deref().unwrap_or("read_uncommitted")));
        Ok(words)
    }

    fn group_words(&self, properties: &mut Properties) -> Result<Vec<String>, CommandError> {
        let commits = properties.take_bool("enable.auto.commit", true)?;
        let protocol = properties.take("group.protocol");
        let group = match (self.group.clone(), properties.take("group.id")) {
            (Some(flag), Some(property)) if flag != property => {
                return Err(format!("--group {flag} contradicts group.id={property}: remove one").into());
            }
            (Some(group), _) | (None, Some(group)) => group,
            (None, None) => return Ok(Vec::new()),
        };
        if self.partition.is_some() {
            return Err(format!("--partition cannot be used in group {group}: remove one").into());
        }
        properties.refuse(&REFUSED_WITH_GROUP)?;
        let mut words = vec![format!("--group={group}")];
        words.extend((!commits).then(|| "--no-commit".to_owned()));
        words.extend(protocol.map(|name| format!("--group-protocol={}", name.to_lowercase())));
        Ok(words)
    }
}
