//! Lines of files as records, and back.
//!
//! Promises that a line is read once it is whole, and in order; that a source goes on where it was although its file was cut short or replaced
//! meanwhile; and that no line of a sink is glued to one that was cut off by the end of a process.

pub(super) mod sink;
mod source;

pub(super) use source::Source;

use std::sync::Arc;

use bytes::Bytes;
use tidelog_spi::contract::{Class, FromConnector, SourceOffset, SourcePartition};
use tidelog_spi::definition::Importance::{High, Low};
use tidelog_spi::definition::{Key, Type};

use super::{Builtin, Plugin};

/// Each line of a file becomes a record.
pub(super) const SOURCE: Plugin = Plugin {
    class: "org.apache.kafka.connect.file.FileStreamSourceConnector",
    is_sink: false,
    keys: &[
        Key::new("file", Type::String, High, "The file whose lines become records.").required(),
        Key::new("topic", Type::String, High, "The topic that they go to.").required(),
        Key::new("batch.size", Type::Int, Low, "Accepted: lines are sent as they come.").or("2000"),
    ],
    read: |settings| {
        let (file, topic) = (settings.needed("file")?.to_owned(), Arc::from(settings.needed("topic")?));
        Ok(Builtin::FileSource { file, topic })
    },
};

/// Each record becomes a line of a file.
pub(super) const SINK: Plugin = Plugin {
    class: "org.apache.kafka.connect.file.FileStreamSinkConnector",
    is_sink: true,
    keys: &[Key::new("file", Type::String, High, "The file that records are written to; stdout without one.")],
    read: |settings| Ok(Builtin::FileSink { file: settings.get("file").map(str::to_owned) }),
};

/// A position that somebody wants a file to be read from. Nobody knows what stands before it: so it has no mark.
pub(super) fn position(partition: &SourcePartition, offset: &SourceOffset) -> Result<SourceOffset, String> {
    if !partition.contains_key("filename") {
        return Err("the partition has no filename: name the file that the position is in".to_owned());
    }
    let position = offset.get("position").filter(|position| position.is_u64());
    let position = position.ok_or("the offset has no position: give the byte to read from, as a number from 0 on")?;
    Ok(SourceOffset::from([("position".to_owned(), position.clone())]))
}

/// Why a file does not do what it is asked for: the kind of failure, and a sentence with cause and cure.
pub type Worked<T> = Result<T, (Class, String)>;

/// What was there of a file to write to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Written {
    /// Its length.
    pub length: u64,
    /// Whether sinks alone have written it, as far as that can be known.
    pub own: bool,
}

/// A file with a name, as a host gives it. Calls may wait for a disk.
pub trait File {
    /// Opens what bears the name now, in place of what was open. Gives its length; nothing if there is no such file.
    fn open(&mut self) -> Worked<Option<u64>>;
    /// Opens it to write at its end, and makes it if it is missing.
    fn open_to_write(&mut self) -> Worked<Written>;
    /// At most `room` bytes from there on; none at the end.
    fn read(&mut self, at: u64, room: usize) -> Worked<Bytes>;
    /// Whether the name stands for another file by now, and that is written to; or the file is shorter than this.
    fn is_replaced(&mut self, length: u64) -> Worked<bool>;
    /// Cuts the file from one length to another. If it has another length, or ends in a whole line, somebody else has written to it: then nothing
    /// happens.
    fn cut(&mut self, from: u64, to: u64) -> Worked<()>;
    /// Writes all of this at the end, or nothing, behind a whole line: one that somebody left open is ended.
    fn append(&mut self, bytes: &[u8]) -> Worked<()>;
    /// Makes durable what was written.
    fn sync(&mut self) -> Worked<()>;
}

/// What a connector says that cannot go on.
fn failed((class, why): (Class, String)) -> FromConnector {
    FromConnector::Failed { class, why }
}
