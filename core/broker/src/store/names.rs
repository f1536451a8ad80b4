//! The names of objects.
//!
//! ```text
//! CLUSTER_ID/marker-RANDOM
//! CLUSTER_ID/TOPIC/TOPIC_ID/GENERATION/PARTITION/END_OFFSET-RECOVERIES/HASH.chunk
//! CLUSTER_ID/TOPIC/TOPIC_ID/GENERATION/PARTITION/END_OFFSET-RECOVERIES/HASH.summary
//! CLUSTER_ID/TOPIC/TOPIC_ID/GENERATION/PARTITION/LOG_START-RECOVERIES/start
//! ```
//!
//! An object with content is named by the hash of that content, so no writer can change it and uploads need no fencing.
//! Offsets have 20 digits, so a partition's listing is in the order of its log. Parsing accepts only the spelling that
//! the broker writes, which keeps it from deleting foreign objects.

use std::fmt;

use crate::id::{ClusterId, Index, Offset, TopicId};

/// The XXH3-128 hash of an object's content.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct ObjectHash(pub [u8; 16]);

impl ObjectHash {
    /// Hashes `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        Self(twox_hash::XxHash3_128::oneshot(bytes).to_be_bytes())
    }

    fn parse(text: &str) -> Option<Self> {
        Some(Self(u128::from_str_radix(text, 16).ok()?.to_be_bytes()))
    }
}

impl fmt::Display for ObjectHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// Returns the name of the empty object by which brokers recognize their cluster's store.
pub fn marker(cluster: ClusterId, random: u64) -> String {
    format!("{cluster}/marker-{random:016x}")
}

/// Returns the start of the names of all objects of a topic.
pub fn topic_prefix(cluster: ClusterId, name: &str, id: TopicId) -> String {
    format!("{cluster}/{name}/{id}/")
}

/// Returns the start of the names of a partition's objects in one generation.
pub fn partition_prefix(topic_prefix: &str, generation: Index, partition: i32) -> String {
    format!("{topic_prefix}{}/{partition}/", generation.0)
}

/// Parses what follows a topic's prefix into the generation, the partition and the object.
pub fn parse_in_topic(name: &str) -> Option<(Index, i32, Object)> {
    let (generation, rest) = name.split_once('/')?;
    let (partition, _) = rest.split_once('/')?;
    let generation = Index(generation.parse().ok()?);
    let partition = partition.parse().ok().filter(|partition| *partition >= 0)?;
    let object = Object::parse(name.strip_prefix(&partition_prefix("", generation, partition))?)?;
    Some((generation, partition, object))
}

/// The folder of one segment's objects.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Folder {
    /// The segment's end offset, or the log start offset for [`Kind::Start`].
    pub offset: Offset,
    /// The number of forced recoveries that the partition had when the objects were written.
    pub recoveries: u64,
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{}/", self.offset.0, self.recoveries)
    }
}

/// The kind of a partition's object.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// A piece of a segment's batches.
    Chunk(ObjectHash),
    /// A segment's summary.
    Summary(ObjectHash),
    /// An empty object that shows the log start offset to a restore.
    Start,
}

/// The name of an object, after its partition's prefix.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Object {
    /// Its folder.
    pub folder: Folder,
    /// Its kind.
    pub kind: Kind,
}

impl Object {
    /// The inverse of [`Object::to_string`].
    pub fn parse(name: &str) -> Option<Self> {
        let (offset, rest) = name.split_once('-')?;
        let (recoveries, file) = rest.split_once('/')?;
        let kind = match file.split_once('.') {
            Some((hash, "chunk")) => Kind::Chunk(ObjectHash::parse(hash)?),
            Some((hash, _)) => Kind::Summary(ObjectHash::parse(hash)?),
            None => Kind::Start,
        };
        let folder = Folder { offset: Offset(offset.parse().ok()?), recoveries: recoveries.parse().ok()? };
        let object = Self { folder, kind };
        (object.to_string() == name).then_some(object)
    }

    /// Returns the object's whole name.
    pub fn under(self, partition_prefix: &str) -> String {
        format!("{partition_prefix}{self}")
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            Kind::Chunk(hash) => write!(f, "{}{hash}.chunk", self.folder),
            Kind::Summary(hash) => write!(f, "{}{hash}.summary", self.folder),
            Kind::Start => write!(f, "{}start", self.folder),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_brokers_spelling_of_a_name_is_parsed() {
        let folder = Folder { offset: Offset(70), recoveries: 1 };
        let chunk = Object { folder, kind: Kind::Chunk(ObjectHash::of(b"")) };
        let name = "9/2/00000000000000000070-1/99aa06d3014798d86001c324468d497f.chunk";
        assert_eq!(parse_in_topic(name), Some((Index(9), 2, chunk)));
        for (own, foreign) in
            [("9/", "09/"), ("/2/", "/-2/"), ("0070", "70"), ("-1", "-+1"), ("aa", "AA"), ("chunk", "chunk.bak")]
        {
            assert_eq!(parse_in_topic(&name.replacen(own, foreign, 1)), None, "{foreign}");
        }
        assert_eq!(Object::parse("00000000000000000070-1/start"), Some(Object { folder, kind: Kind::Start }));
        assert_eq!(Object::parse("00000000000000000070-1/notes"), None);
    }
}
