//! Presents the three connector classes to the Connect runtime.

use tidelog_client::IsolationLevel;
use tidelog_config::ConfigErrors;
use tidelog_connect::Settings;
use tidelog_connect::builtin::connector::{Connector, InvalidOffset, TaskIdentity};
use tidelog_connect::builtin::{Builtin, ConnectorClass, NameTaken, Registry};
use tidelog_spi::connector::Descriptor;
use tidelog_spi::{SourceOffset, SourcePartition};

use crate::config::{Config, Kind};
use crate::source::offsets;

/// Adds the mirror connectors to a registry.
///
/// # Errors
///
/// Fails if the registry has one of them already.
pub fn register(registry: &mut Registry) -> Result<(), NameTaken> {
    [Kind::Checkpoint, Kind::Heartbeat, Kind::Source].into_iter().try_for_each(|kind| registry.register(kind))
}

impl ConnectorClass for Kind {
    fn descriptor(&self) -> &'static Descriptor {
        self.describe()
    }

    fn version(&self) -> &str {
        env!("CARGO_PKG_VERSION")
    }

    fn configure(&self, settings: &Settings) -> Result<Builtin, String> {
        Ok(self.read(settings)?)
    }

    fn read(&self, settings: &Settings) -> Result<Builtin, ConfigErrors> {
        let config = Config::read(*self, settings)?;
        Ok(Builtin::new(MirrorConnector {
            kind: *self,
            settings: settings.clone(),
            task: TaskIdentity::default(),
            worker_topics: Vec::new(),
            reads_committed: config.clients.isolation == IsolationLevel::ReadCommitted,
            emits_offset_syncs: config.emits_offset_syncs,
        }))
    }
}

/// A mirror connector with valid settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MirrorConnector {
    pub(crate) kind: Kind,
    pub(crate) settings: Settings,
    pub(crate) task: TaskIdentity,
    pub(crate) worker_topics: Vec<String>,
    reads_committed: bool,
    emits_offset_syncs: bool,
}

impl Connector for MirrorConnector {
    fn descriptor(&self) -> &'static Descriptor {
        self.kind.describe()
    }

    fn tasks(&self, max: u32) -> u32 {
        if self.kind == Kind::Heartbeat { 1 } else { max }
    }

    fn check_offset(&self, partition: &SourcePartition, offset: &SourceOffset) -> Result<SourceOffset, InvalidOffset> {
        if self.kind == Kind::Source {
            offsets::parse(partition, offset).ok_or_else(|| InvalidOffset::new(offsets::EXPECTED))?;
        }
        Ok(offset.clone())
    }

    fn can_replay(&self) -> bool {
        self.kind == Kind::Source && self.reads_committed
    }

    fn wants_record_metadata(&self) -> bool {
        self.kind == Kind::Source && self.emits_offset_syncs
    }

    fn writes_bytes(&self) -> bool {
        true
    }

    fn creates_topics(&self) -> bool {
        // A transform may route records to a topic that the connector does not know.
        self.settings.get("transforms").is_none()
    }

    fn for_task(&self, task: TaskIdentity) -> Option<Builtin> {
        Some(Builtin::new(Self { task, ..self.clone() }))
    }

    fn avoiding_topics(&self, topics: &[&str]) -> Option<Builtin> {
        let worker_topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
        Some(Builtin::new(Self { worker_topics, ..self.clone() }))
    }
}
