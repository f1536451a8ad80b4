//! The names of objects.
//!
//! ```text
//! CLUSTER_ID/marker-RANDOM
//! CLUSTER_ID/!counter/INVERTED_NUMBER-RANDOM
//! CLUSTER_ID/TOPIC/TOPIC_ID/GENERATION/PARTITION/END_OFFSET-RECOVERIES/HASH.chunk
//! CLUSTER_ID/TOPIC/TOPIC_ID/GENERATION/PARTITION/END_OFFSET-RECOVERIES/HASH.summary
//! CLUSTER_ID/TOPIC/TOPIC_ID/GENERATION/PARTITION/END_OFFSET-RECOVERIES/HASH.fork
//! CLUSTER_ID/TOPIC/TOPIC_ID/GENERATION/PARTITION/LOG_START-RECOVERIES/start
//! ```
//!
//! An object with content is named by the hash of that content, so no writer can change it and uploads need no fencing.
//! Offsets have 20 digits, so a partition's listing is in the order of its log. Parsing accepts only the spelling that
//! the broker writes, which keeps it from deleting foreign objects.

use std::fmt;

use crate::id::{ClusterId, Index, Offset, TopicId};

/// The counter's folder within the cluster's. No topic can have this name. It sorts first, so a tool that copies a
/// bucket in the order of the names takes the count before the objects that it stands for.
pub const COUNTER_FOLDER: &str = "!counter";
/// What a takeover adds to [`Folder::recoveries`]. It exceeds any number of forced recoveries.
const TAKEOVER_STEP: u64 = 100_000_000;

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

/// Returns the start of the names of a cluster's counts.
pub fn counter_prefix(cluster: ClusterId) -> String {
    format!("{cluster}/{COUNTER_FOLDER}/")
}

/// One value of the counter, which the store holds as an empty object.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Count {
    /// It rises with each count. Its upper 32 bits are the number of takeovers.
    pub number: u64,
    /// Distinguishes the counts of two copies of a cluster.
    pub random: u64,
}

impl Count {
    /// The highest number.
    pub const MAX: u64 = u64::MAX >> 1;

    /// The inverse of [`Count::to_string`].
    pub fn parse(name: &str) -> Option<Self> {
        let (inverted, random) = name.split_once('-')?;
        let number = Self::MAX.checked_sub(inverted.parse().ok()?)?;
        let count = Self { number, random: u64::from_str_radix(random, 16).ok()? };
        (count.to_string() == name).then_some(count)
    }
}

/// The number is inverted, so that the first page of a listing has the newest counts.
impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:019}-{:016x}", Self::MAX - self.number, self.random)
    }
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
    /// The partition's forced recoveries and the cluster's takeovers of the store, when the objects were written.
    /// Either begins a new history, and raises this number.
    pub recoveries: u64,
}

impl Folder {
    /// Returns the folder of a history with so many forced recoveries and takeovers.
    pub fn new(offset: Offset, forced_recoveries: u64, takeovers: u64) -> Self {
        Self { offset, recoveries: takeovers * TAKEOVER_STEP + forced_recoveries }
    }

    /// Returns the number of forced recoveries alone.
    pub fn forced_recoveries(self) -> u64 {
        self.recoveries % TAKEOVER_STEP
    }

    /// Returns the number of takeovers alone.
    pub fn takeovers(self) -> u64 {
        self.recoveries / TAKEOVER_STEP
    }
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
    /// An empty object that shows a restore that a takeover continues the history of the summary with this hash.
    Fork(ObjectHash),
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
            Some((hash, "fork")) => Kind::Fork(ObjectHash::parse(hash)?),
            Some((hash, _)) => Kind::Summary(ObjectHash::parse(hash)?),
            None => Kind::Start,
        };
        let folder = Folder { offset: Offset(offset.parse().ok()?), recoveries: recoveries.parse().ok()? };
        let object = Self { folder, kind };
        (object.to_string() == name).then_some(object)
    }

    /// Returns whether this is a chunk with these bytes.
    pub fn holds(self, bytes: &[u8]) -> bool {
        self.kind == Kind::Chunk(ObjectHash::of(bytes))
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
            Kind::Fork(hash) => write!(f, "{}{hash}.fork", self.folder),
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

    #[test]
    fn counts_are_listed_newest_first() {
        let [older, newer] = [9, 10].map(|number| Count { number, random: 0xab });
        assert_eq!(newer.to_string(), "9223372036854775797-00000000000000ab");
        assert!(newer.to_string() < older.to_string());
        assert_eq!(Count::parse(&newer.to_string()), Some(newer));
        for foreign in ["9223372036854775808-00000000000000ab", "1-00000000000000ab", "9223372036854775797-ab"] {
            assert_eq!(Count::parse(foreign), None, "{foreign}");
        }
    }
}
