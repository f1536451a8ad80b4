//! The built-in connectors: their settings and their logic. The host performs their I/O through [`ConnectorIo`].

mod datagen;
mod file;
mod http;

pub use datagen::Datagen;
pub use file::{File, FileResult, OpenedFile};
pub use http::{HttpClient, Request, Response, RetryPolicy, Secret, Target};

// Former names, kept for compatibility.
#[doc(hidden)]
pub use self::{
    ConnectorIo as Outside, FileResult as Worked, HttpClient as Web, OpenedFile as Written, RetryPolicy as Patience,
};

use std::sync::Arc;

use tidelog_spi::contract::{FromConnector, SourceOffset, SourcePartition, ToConnector};
use tidelog_spi::definition::Key;

use super::settings::{Settings, nearest};
use crate::time::Duration;

/// The parsed configuration of a built-in connector.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Builtin {
    /// Kafka's `FileStreamSource`: each line of a file becomes a record.
    FileSource {
        /// The path to read.
        file: String,
        /// The topic to write to.
        topic: Arc<str>,
    },
    /// Kafka's `FileStreamSink`: each record becomes a line of a file.
    FileSink {
        /// The path to write, or `None` for standard output.
        file: Option<String>,
    },
    /// A source of generated records.
    Datagen(Datagen),
    /// A sink that sends records over HTTP.
    HttpSink {
        /// The destination and the request format.
        target: Target,
        /// The timeouts and retry settings.
        patience: RetryPolicy,
    },
}

/// A connector class.
#[derive(Debug)]
pub(super) struct Plugin {
    /// The fully qualified class name, as in Kafka Connect.
    pub(super) class: &'static str,
    pub(super) is_sink: bool,
    /// The settings specific to this class.
    pub(super) keys: &'static [Key],
    /// Parses settings that have already been checked against `keys`.
    pub(super) read: fn(&Settings) -> Result<Builtin, String>,
}

/// All connector classes. A new connector needs an entry here and a variant of [`Builtin`].
pub(super) const PLUGINS: [&Plugin; 6] =
    [&http::SINK, &http::OPENSEARCH, &http::ELASTICSEARCH, &datagen::SOURCE, &file::SINK, &file::SOURCE];
/// Alternative class names, each with the short name that it maps to.
const ALIASES: [(&str, &str); 1] = [("DatagenSource", "Datagen")];
/// Substrings of well-known third-party class names, which are reported as unsupported instead of unknown.
const THIRD_PARTY: [&str; 9] = ["debezium", "jdbc", "s3", "mongodb", "mirror", "hdfs", "gcs", "bigquery", "snowflake"];

impl Plugin {
    /// Looks up a class by name. The package and the `Connector` suffix are optional.
    pub(super) fn named(class: &str) -> Result<&'static Self, String> {
        let known = PLUGINS.map(|plugin| short_name(plugin.class));
        let wanted =
            ALIASES.iter().find(|(alias, _)| *alias == short_name(class)).map_or(short_name(class), |(_, name)| name);
        if let Some(nth) = known.iter().position(|name| name.eq_ignore_ascii_case(wanted)) {
            return Ok(PLUGINS[nth]);
        }
        let (lower, available) = (class.to_lowercase(), known.join(", "));
        Err(match nearest(short_name(class), &known) {
            Some(suggestion) => format!("connector.class={class} is unknown: did you mean {suggestion}?"),
            None if THIRD_PARTY.iter().any(|part| lower.contains(part)) => {
                format!("connector.class={class} is not supported yet; available connectors: {available}")
            }
            None => format!("connector.class={class} is unknown; available connectors: {available}"),
        })
    }
}

/// Strips the package and the `Connector` suffix from a class name.
fn short_name(class: &str) -> &str {
    let simple = class.rsplit('.').next().unwrap_or(class);
    simple.strip_suffix("Connector").unwrap_or(simple)
}

impl Builtin {
    /// Returns whether the connector is a sink.
    pub fn is_sink(&self) -> bool {
        !matches!(self, Self::FileSource { .. } | Self::Datagen(_))
    }

    /// Returns the topic that a source writes to, or `None` for a sink.
    pub(super) fn topic(&self) -> Option<&str> {
        match self {
            Self::FileSource { topic, .. } => Some(topic),
            Self::Datagen(config) => Some(&config.topic),
            Self::FileSink { .. } | Self::HttpSink { .. } => None,
        }
    }

    /// Returns the path that the connector reads or writes. `None` means standard output, or that it uses no file.
    pub fn file(&self) -> Option<&str> {
        match self {
            Self::FileSource { file, .. } => Some(file),
            Self::FileSink { file } => file.as_deref(),
            Self::HttpSink { .. } | Self::Datagen(_) => None,
        }
    }

    /// Returns the maximum number of records per `Put`. A `Put` is accepted as a whole, or redelivered as a whole.
    pub(super) fn max_put_records(&self) -> usize {
        match self {
            Self::HttpSink { target, .. } => target.max_put_records(),
            Self::FileSource { .. } | Self::FileSink { .. } | Self::Datagen(_) => 100_000,
        }
    }

    /// Returns the timeouts and retry settings, if the connector uses HTTP.
    pub fn retry_policy(&self) -> Option<RetryPolicy> {
        match self {
            Self::HttpSink { patience, .. } => Some(*patience),
            Self::FileSource { .. } | Self::FileSink { .. } | Self::Datagen(_) => None,
        }
    }

    #[doc(hidden)]
    #[deprecated(note = "use `retry_policy`")]
    pub fn patience(&self) -> Option<RetryPolicy> {
        self.retry_policy()
    }

    /// Validates and normalizes a source offset that was submitted through the REST API.
    pub(super) fn validate_offset(
        &self,
        partition: &SourcePartition,
        offset: &SourceOffset,
    ) -> Result<SourceOffset, String> {
        match self {
            Self::FileSource { .. } => file::validate_offset(partition, offset),
            Self::Datagen(_) => datagen::validate_offset(offset),
            Self::FileSink { .. } | Self::HttpSink { .. } => Ok(offset.clone()),
        }
    }

    /// Returns the number of tasks to run for the given `tasks.max`.
    pub(super) fn tasks(&self, max: u32) -> u32 {
        match self {
            Self::FileSource { .. } | Self::Datagen(_) => 1,
            Self::FileSink { .. } | Self::HttpSink { .. } => max,
        }
    }

    /// Creates the connector instance for a new task attempt.
    pub fn start(&self) -> Connector {
        match self {
            Self::FileSource { file: name, topic } => Connector(Running::FileSource(file::Source::new(name, topic))),
            Self::FileSink { .. } => Connector(Running::FileSink),
            Self::Datagen(config) => Connector(Running::Datagen(datagen::Source::new(config))),
            Self::HttpSink { target, patience } => {
                Connector(Running::HttpSink(http::Sink::new(target.clone(), *patience)))
            }
        }
    }

    #[doc(hidden)]
    #[deprecated(note = "use `start`")]
    pub fn begin(&self) -> Connector {
        self.start()
    }
}

/// A connector's access to external systems, provided by the host.
pub trait ConnectorIo {
    /// Returns the connector's file.
    fn file(&mut self) -> &mut dyn File;
    /// Returns the connector's HTTP client.
    fn web(&mut self) -> &mut dyn HttpClient;
}

/// When the host must call [`Connector::step`] next. It also calls it whenever a message arrives.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// Immediately.
    Work,
    /// After this delay.
    Look(Duration),
    /// Only when a message arrives.
    Listen,
    /// Never: the attempt has ended.
    End,
}

/// A running connector instance. Each task attempt has its own.
#[derive(Debug)]
pub struct Connector(Running);

#[derive(Debug)]
enum Running {
    FileSource(file::Source),
    FileSink,
    Datagen(datagen::Source),
    HttpSink(http::Sink),
}

impl Connector {
    /// Handles messages from the runtime, performs some I/O, and appends the replies to `out`.
    ///
    /// This call may block, so the host must make it where it does not delay other tasks.
    pub fn step(&mut self, io: &mut dyn ConnectorIo, messages: Vec<ToConnector>, out: &mut Vec<FromConnector>) -> Next {
        match &mut self.0 {
            Running::FileSource(source) => source.step(io.file(), messages, out),
            Running::FileSink => file::sink::step(io.file(), messages, out),
            Running::Datagen(source) => source.step(messages, out),
            Running::HttpSink(sink) => sink.step(io.web(), messages, out),
        }
    }
}
