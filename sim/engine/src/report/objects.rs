//! Parses the names of the objects in the store, and describes them and the brokers' requests.

use tidelog_broker::object_store::names::{self, COUNTER_FOLDER, Count, Kind, Object};
use tidelog_broker::object_store::{StoreCommand, StoreOutput, StoreResult};
use tidelog_protocol::id::Index;

/// The name of a partition's object.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ObjectName<'a> {
    pub(crate) topic: &'a str,
    pub(crate) topic_id: &'a str,
    pub(crate) generation: Index,
    pub(crate) partition: i32,
    pub(crate) object: Object,
}

impl<'a> ObjectName<'a> {
    /// Returns `None` for a marker, and for a name that no broker writes.
    pub(crate) fn parse(name: &'a str) -> Option<Self> {
        let [_, topic, topic_id, rest] = name.splitn(4, '/').collect::<Vec<_>>()[..] else { return None };
        let (generation, partition, object) = names::parse_in_topic(rest)?;
        Some(Self { topic, topic_id, generation, partition, object })
    }
}

pub(crate) fn is_marker(name: &str) -> bool {
    name.split_once('/').is_some_and(|(_, file)| file.starts_with("marker-") && !file.contains('/'))
}

pub(crate) fn parse_count(name: &str) -> Option<Count> {
    Count::parse(name.split_once('/')?.1.strip_prefix(COUNTER_FOLDER)?.strip_prefix('/')?)
}

pub(crate) fn describe_object(name: &str) -> String {
    if let Some(count) = parse_count(name) {
        return format!("count {}", count.number);
    }
    let Some(ObjectName { topic, generation, partition, object, .. }) = ObjectName::parse(name) else {
        return if is_marker(name) { "the cluster's marker".to_owned() } else { format!("the foreign object {name}") };
    };
    let offset = object.folder.offset;
    let text = match object.kind {
        Kind::Chunk(hash) => format!("chunk {:.6} of the segment that ends at offset {offset}", hash.to_string()),
        Kind::Summary(hash) => format!("summary {:.6} of the segment that ends at offset {offset}", hash.to_string()),
        Kind::Fork(_) => format!("the fork at offset {offset}"),
        Kind::Start => format!("the log start offset {offset}"),
    };
    let recovery = match object.folder.forced_recoveries() {
        0 => String::new(),
        recoveries => format!(", recovery {recoveries}"),
    };
    format!("{text} of {topic}-{partition} (generation {}{recovery})", generation.0)
}

/// Describes a command as a phrase that follows "to".
pub(crate) fn describe_command(command: &StoreCommand) -> String {
    match command {
        StoreCommand::Put { name, .. } => format!("store {}", describe_object(name)),
        StoreCommand::Get { name, range: None } => format!("read {}", describe_object(name)),
        StoreCommand::Get { name, range: Some(range) } => format!("read bytes {range:?} of {}", describe_object(name)),
        StoreCommand::List { prefix, .. } => format!("list {}", prefix.split_once('/').unwrap_or_default().1),
        StoreCommand::Delete { name } => format!("delete {}", describe_object(name)),
    }
}

pub(crate) fn describe_result(result: &StoreResult) -> String {
    match result {
        Ok(StoreOutput::Read(bytes)) => format!("{} bytes", bytes.len()),
        Ok(StoreOutput::Listed { objects, .. }) => format!("{} names", objects.len()),
        Ok(_) => "an acknowledgement".to_owned(),
        Err(error) => format!("an error ({error})"),
    }
}
