//! The `FileStreamSource` and `FileStreamSink` connectors.
//!
//! The source emits only complete lines, in order. It resumes from its stored offset, and detects a file that was
//! truncated or replaced in the meantime. The sink never appends a record to a partial line left by a crash.

mod sink;
mod source;

use std::sync::Arc;

use bytes::Bytes;
use tidelog_spi::connector::Descriptor;
use tidelog_spi::contract::{Class, FromConnector, SourceOffset, SourcePartition, ToConnector};
use tidelog_spi::definition::Importance::{High, Low};
use tidelog_spi::definition::{Key, Type};

use super::connector::{Connector, ConnectorTask, InvalidOffset};
use super::{Builtin, ConnectorIo, Next, Plugin};
use source::Source;

pub(super) const SOURCE: Plugin = Plugin {
    descriptor: Descriptor::source(
        "org.apache.kafka.connect.file.FileStreamSourceConnector",
        &[
            Key::new("file", Type::String, High, "The file to read. Each line becomes a record.").required(),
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
        let (file, topic) = (settings.required("file")?.to_owned(), Arc::from(settings.required("topic")?));
        Ok(Builtin::FileSource { file, topic })
    },
};

pub(super) const SINK: Plugin = Plugin {
    descriptor: Descriptor::sink(
        "org.apache.kafka.connect.file.FileStreamSinkConnector",
        &[Key::new("file", Type::String, High, "The file to write records to. Standard output is used if not set.")],
    ),
    read: |settings| Ok(Builtin::FileSink { file: settings.get("file").map(str::to_owned) }),
};

/// A configured file source.
#[derive(Debug)]
pub(super) struct SourceConnector {
    pub(super) file: String,
    pub(super) topic: Arc<str>,
}

impl Connector for SourceConnector {
    fn descriptor(&self) -> &'static Descriptor {
        &SOURCE.descriptor
    }

    fn tasks(&self, _max: u32) -> u32 {
        1
    }

    fn start(&self) -> Box<dyn ConnectorTask> {
        Box::new(Source::new(&self.file, &self.topic))
    }

    fn topic(&self) -> Option<Arc<str>> {
        Some(Arc::clone(&self.topic))
    }

    /// The result has no `mark` checksum, because the file's contents are not known here.
    fn check_offset(&self, partition: &SourcePartition, offset: &SourceOffset) -> Result<SourceOffset, InvalidOffset> {
        if !partition.contains_key("filename") {
            return Err(InvalidOffset::new("the source partition must contain \"filename\""));
        }
        let position = offset.get("position").filter(|position| position.is_u64()).ok_or_else(|| {
            InvalidOffset::new("the offset must contain \"position\": the byte to read from, as a non-negative integer")
        })?;
        Ok(SourceOffset::from([("position".to_owned(), position.clone())]))
    }

    fn file(&self) -> Option<&str> {
        Some(&self.file)
    }
}

impl ConnectorTask for Source {
    fn step(&mut self, io: &mut dyn ConnectorIo, messages: Vec<ToConnector>, out: &mut Vec<FromConnector>) -> Next {
        Self::step(self, io.file(), messages, out)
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

/// The result of a file operation. An error holds the failure class and a one-line message.
pub type FileResult<T> = Result<T, (Class, String)>;

/// The state of a file that was opened for appending.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpenedFile {
    /// The length in bytes.
    pub length: u64,
    /// Whether the file is known to have been written only by sinks.
    pub own: bool,
}

/// Access to the file at a connector's configured path, provided by the host. Calls may block on disk I/O.
pub trait File {
    /// Opens the file that is currently at the path, closing the previous one. Returns its length, or `None` if it does
    /// not exist.
    fn open(&mut self) -> FileResult<Option<u64>>;
    /// Opens the file for appending, and creates it if necessary.
    fn open_to_write(&mut self) -> FileResult<OpenedFile>;
    /// Reads up to `max_bytes` bytes from offset `at`. The result is empty at the end of the file.
    fn read(&mut self, at: u64, max_bytes: usize) -> FileResult<Bytes>;
    /// Returns whether the path now refers to a different, non-empty file, or the open file is shorter than `length`.
    fn is_replaced(&mut self, length: u64) -> FileResult<bool>;
    /// Truncates the file from length `from` to length `to`. Does nothing if the length is not `from` or the file ends
    /// with a newline, because another writer has then appended to it.
    fn cut(&mut self, from: u64, to: u64) -> FileResult<()>;
    /// Appends all of `bytes` or nothing. If another writer left a partial line, terminates that line first.
    fn append(&mut self, bytes: &[u8]) -> FileResult<()>;
    /// Makes all previous writes durable.
    fn sync(&mut self) -> FileResult<()>;
}

fn failed((class, why): (Class, String)) -> FromConnector {
    FromConnector::Failed { class, why }
}
