//! The built-in connectors: their settings and their logic. The host performs their I/O through [`ConnectorIo`].
//!
//! Each connector implements the traits in [`connector`] and has one entry in the [`Registry`], to which a host can
//! add classes of its own.

mod compatibility;
pub mod connector;
mod datagen;
mod file;
mod http;
mod registry;

pub use connector::{ConnectorIo, Next};
pub use datagen::Datagen;
pub use file::{File, FileInfo, FileResult, OpenedFile};
pub use http::{RetryPolicy, Target};
use registry::Plugin;
pub use registry::{ConnectorClass, NameTaken, Registry};

use std::any::Any;
use std::sync::Arc;

use tidelog_spi::contract::{FromConnector, SourceOffset, SourcePartition, ToConnector};

use connector::ConnectorTask;

/// The parsed configuration of a connector.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(clippy::large_enum_variant, reason = "there is one value for each connector")]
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
    /// Any other connector. Create it with [`Builtin::new`].
    Registered(Registered),
}

/// A [`connector::Connector`] that can be cloned and compared.
#[derive(Clone, Debug)]
pub struct Registered(Arc<dyn Comparable>);

trait Comparable: connector::Connector + Any {
    fn equals(&self, other: &dyn Any) -> bool;
}

impl<C: connector::Connector + Eq + 'static> Comparable for C {
    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }
}

impl PartialEq for Registered {
    fn eq(&self, other: &Self) -> bool {
        self.0.equals(&*other.0)
    }
}

impl Eq for Registered {}

impl Builtin {
    /// Wraps a configured connector.
    pub fn new(connector: impl connector::Connector + Eq + 'static) -> Self {
        Self::Registered(Registered(Arc::new(connector)))
    }

    /// Returns the connector that was passed to [`Builtin::new`], if it has the type `C`. A host uses this to recognize
    /// the connectors that it runs in its own way.
    pub fn downcast_ref<C: Any>(&self) -> Option<&C> {
        let Self::Registered(Registered(connector)) = self else { return None };
        (&**connector as &dyn Any).downcast_ref()
    }

    /// Returns the version of the connector's class.
    pub(super) fn version(&self) -> &'static str {
        self.connector().version()
    }

    /// Returns the implementation behind any variant.
    pub(crate) fn connector(&self) -> Arc<dyn connector::Connector> {
        match self.clone() {
            Self::FileSource { file, topic } => Arc::new(file::SourceConnector { file, topic }),
            Self::FileSink { file } => Arc::new(file::SinkConnector { file }),
            Self::Datagen(config) => Arc::new(config),
            Self::HttpSink { target, patience } => Arc::new(http::SinkConnector { target, policy: patience }),
            Self::Registered(Registered(connector)) => connector,
        }
    }

    /// Returns whether the connector is a sink.
    pub fn is_sink(&self) -> bool {
        self.connector().descriptor().is_sink()
    }

    /// Returns the topic that a source writes to, or `None` for a sink.
    pub(super) fn topic(&self) -> Option<Arc<str>> {
        self.connector().topic()
    }

    /// Returns the path that the connector reads or writes. `None` means a standard stream, or that it uses no file.
    pub fn file(&self) -> Option<&str> {
        // The result borrows from the variant, so it cannot come from `connector`.
        match self {
            Self::FileSource { file, .. } => Some(file.as_str()).filter(|file| !file.is_empty()),
            Self::FileSink { file } => file.as_deref(),
            Self::HttpSink { .. } | Self::Datagen(_) => None,
            Self::Registered(Registered(connector)) => connector.file(),
        }
    }

    /// Returns the maximum number of records per `Put`.
    pub(super) fn max_put_records(&self) -> usize {
        self.connector().max_put_records()
    }

    /// Returns whether the records that the sink rejects are skipped even without `errors.tolerance=all`.
    pub(super) fn skips_rejected_records(&self) -> bool {
        self.connector().skips_rejected_records()
    }

    /// Returns the timeouts and retry settings, if the connector uses HTTP.
    pub fn retry_policy(&self) -> Option<RetryPolicy> {
        self.connector().retry_policy()
    }

    /// Validates and normalizes a source offset that was submitted through the REST API.
    pub(super) fn validate_offset(
        &self,
        partition: &SourcePartition,
        offset: &SourceOffset,
    ) -> Result<SourceOffset, String> {
        self.connector().check_offset(partition, offset).map_err(|error| error.to_string())
    }

    /// Returns the number of tasks to run for the given `tasks.max`.
    pub(super) fn tasks(&self, max: u32) -> u32 {
        self.connector().tasks(max)
    }

    /// Returns the connector that one task runs.
    pub(super) fn for_task(&self, task: connector::TaskIdentity) -> Self {
        self.connector().for_task(task).unwrap_or_else(|| self.clone())
    }

    /// Creates the connector instance for a new task attempt.
    pub fn start(&self) -> Connector {
        Connector(self.connector().start())
    }
}

/// The [`ConnectorTask`] that a host runs for one task attempt.
#[derive(Debug)]
pub struct Connector(Box<dyn ConnectorTask>);

impl Connector {
    /// Calls [`ConnectorTask::step`], which may block.
    pub fn step(&mut self, io: &mut dyn ConnectorIo, messages: Vec<ToConnector>, out: &mut Vec<FromConnector>) -> Next {
        self.0.step(io, messages, out)
    }
}
