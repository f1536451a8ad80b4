//! The `FileStreamSource` and `FileStreamSink` connectors.
//!
//! The source emits only complete lines, in order. It resumes from its stored offset, and follows log rotation,
//! also one that happened in the meantime. The sink writes to the file that is at its path, and never appends a record
//! to a partial line left by a crash.

mod access;
mod cursor;
mod lines;
mod names;
mod rotation;
mod sink;
mod source;
mod stdin;

pub use access::{File, FileInfo, FileResult, OpenedFile};

use std::sync::Arc;

use tidelog_spi::connector::Descriptor;
use tidelog_spi::contract::{Class, FromConnector, SourceOffset, SourcePartition, ToConnector};
use tidelog_spi::definition::Importance::{High, Low};
use tidelog_spi::definition::{Key, Type};

use super::connector::{Connector, ConnectorTask, InvalidOffset};
use super::{Builtin, ConnectorIo, Next, Plugin};
use source::Source;
use stdin::StdinSource;

pub(super) const SOURCE: Plugin = Plugin {
    descriptor: Descriptor::source(
        "org.apache.kafka.connect.file.FileStreamSourceConnector",
        &[
            Key::new("file", Type::String, High, "The file to read lines from. Standard input is used if not set."),
            Key::new("topic", Type::String, High, "The topic to write records to.").required(),
            Key::new(
                "batch.size",
                Type::Int,
                Low,
                "Accepted for compatibility and ignored. Lines are sent as soon as they are read.",
            )
            .or("2000"),
        ],
    ),
    read: |settings| {
        // A misspelled key must not make the source wait for standard input.
        if settings.misspelling_of("file").is_some() {
            settings.required("file");
        }
        let (file, topic) =
            (settings.get("file").unwrap_or_default().to_owned(), Arc::from(settings.required("topic")));
        Builtin::FileSource { file, topic }
    },
};

pub(super) const SINK: Plugin = Plugin {
    descriptor: Descriptor::sink(
        "org.apache.kafka.connect.file.FileStreamSinkConnector",
        &[Key::new("file", Type::String, High, "The file to write records to. Standard output is used if not set.")],
    ),
    read: |settings| Builtin::FileSink { file: settings.get("file").map(str::to_owned) },
};

/// A configured file source.
#[derive(Debug)]
pub(super) struct SourceConnector {
    /// Empty for standard input.
    pub(super) file: String,
    pub(super) topic: Arc<str>,
}

impl Connector for SourceConnector {
    fn can_replay(&self) -> bool {
        // Standard input has no name, and cannot be read again.
        !self.file.is_empty()
    }

    fn descriptor(&self) -> &'static Descriptor {
        &SOURCE.descriptor
    }

    fn tasks(&self, _max: u32) -> u32 {
        1
    }

    fn start(&self) -> Box<dyn ConnectorTask> {
        match self.file() {
            Some(file) => Box::new(Source::new(file, &self.topic)),
            None => Box::new(StdinSource::new(&self.topic)),
        }
    }

    fn topic(&self) -> Option<Arc<str>> {
        Some(Arc::clone(&self.topic))
    }

    /// The result has no `mark` checksum, because the file's contents are not known here.
    fn check_offset(&self, partition: &SourcePartition, offset: &SourceOffset) -> Result<SourceOffset, InvalidOffset> {
        if self.file().is_none() {
            return Err(InvalidOffset::new("the connector reads standard input, which has no offsets"));
        }
        if !partition.contains_key("filename") {
            return Err(InvalidOffset::new("the source partition must contain \"filename\""));
        }
        let position = offset.get("position").filter(|position| position.is_u64()).ok_or_else(|| {
            InvalidOffset::new("the offset must contain \"position\": the byte to read from, as a non-negative integer")
        })?;
        Ok(SourceOffset::from([("position".to_owned(), position.clone())]))
    }

    fn file(&self) -> Option<&str> {
        Some(self.file.as_str()).filter(|file| !file.is_empty())
    }
}

/// A configured file sink.
#[derive(Debug)]
pub(super) struct SinkConnector {
    pub(super) file: Option<String>,
}

impl Connector for SinkConnector {
    fn descriptor(&self) -> &'static Descriptor {
        &SINK.descriptor
    }

    fn tasks(&self, max: u32) -> u32 {
        max
    }

    fn start(&self) -> Box<dyn ConnectorTask> {
        Box::new(Sink)
    }

    fn file(&self) -> Option<&str> {
        self.file.as_deref()
    }
}

/// One attempt of a file sink task.
#[derive(Debug)]
struct Sink;

impl ConnectorTask for Sink {
    fn step(&mut self, io: &mut dyn ConnectorIo, messages: Vec<ToConnector>, out: &mut Vec<FromConnector>) -> Next {
        sink::step(io.file(), messages, out)
    }
}

fn failed((class, why): (Class, String)) -> FromConnector {
    FromConnector::Failed { class, why }
}
