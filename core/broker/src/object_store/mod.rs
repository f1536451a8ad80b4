//! The object store of tiered storage, as the broker sees it: the commands that the host runs, and the objects' names.
//!
//! The broker decides all names, retries and deletions. The host makes one attempt at each command, and ends it if it
//! stalls. A command that has failed may still take effect, even much later.

pub mod names;
mod status;

use std::fmt;
use std::ops::Range;

use bytes::Bytes;

use crate::time::Duration;
use names::ObjectHash;
pub(crate) use status::{AuditState, Verdict};
pub use status::{StoreHealth, StoreMetrics, StoreStatus};

/// A request to the object store. Names are relative to the host's key prefix, and `/` separates their parts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreCommand {
    /// Stores an object durably and atomically, in place of any object with its name. Yields [`StoreOutput::Done`].
    Put {
        /// The object's name.
        name: String,
        /// Its content.
        bytes: Bytes,
    },
    /// Reads an object. Yields [`StoreOutput::Read`].
    Get {
        /// The object's name.
        name: String,
        /// The bytes to read, which are never none. `None` reads the whole object.
        range: Option<Range<u64>>,
    },
    /// Lists one page of the objects below a prefix, at any depth and in the order of their names. Yields
    /// [`StoreOutput::Listed`].
    List {
        /// The start of the names. It ends with `/`.
        prefix: String,
        /// The token that the previous page returned. It stays valid when the listed objects are deleted.
        page: Option<String>,
    },
    /// Deletes an object, if it exists. Yields [`StoreOutput::Done`].
    Delete {
        /// The object's name.
        name: String,
    },
}

/// The output of a successful [`StoreCommand`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreOutput {
    /// The object was stored or deleted.
    Done,
    /// The bytes that the store returned. The broker verifies them.
    Read(Bytes),
    /// A page of a listing. It may be empty even if more pages follow.
    Listed {
        /// The whole name and the size of each object.
        objects: Vec<(String, u64)>,
        /// The token of the next page, unless this is the last.
        next: Option<String>,
    },
}

/// The reason why a [`StoreCommand`] failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreError {
    /// The object of a [`StoreCommand::Get`] does not exist.
    Missing,
    /// Any other failure, described for operators and without secrets.
    Failed(String),
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => f.write_str("the object does not exist"),
            Self::Failed(reason) => f.write_str(reason),
        }
    }
}

impl std::error::Error for StoreError {}

/// The result of a [`StoreCommand`].
pub type StoreResult = Result<StoreOutput, StoreError>;

/// The hash of a chunk and the checksums of its blocks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChunkDigest {
    pub(crate) hash: ObjectHash,
    pub(crate) block_crcs: Vec<u32>,
}

impl ChunkDigest {
    pub(crate) fn of(chunk: &[u8], block_bytes: u32) -> Self {
        let blocks = chunk.chunks(block_bytes.max(1) as usize);
        Self { hash: ObjectHash::of(chunk), block_crcs: blocks.map(crc32c::crc32c).collect() }
    }
}

/// The settings of a broker that has an object store. Start from [`StoreSettings::default`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct StoreSettings {
    /// The memory budget for summaries and blocks, in bytes (`tidelog.remote.cache.bytes`).
    pub cache_bytes: u64,
    /// The most bytes uploaded per second, and as many read back (Kafka:
    /// `remote.log.manager.copy.max.bytes.per.second`).
    pub copy_bytes_per_second: Option<u64>,
    /// The most bytes downloaded per second (Kafka: `remote.log.manager.fetch.max.bytes.per.second`).
    pub fetch_bytes_per_second: Option<u64>,
    /// The size of the blocks in which this broker's uploads are later downloaded and verified. Must be positive.
    pub block_bytes: u32,
    /// The number of blocks in one object. Must be positive.
    pub chunk_blocks: u32,
    /// The interval at which a leader looks for work on each tiered partition. The other times are multiples of it: a
    /// backoff and a block's stay in the cache last up to 30 intervals, and the marker is read every 60.
    pub review_every: Duration,
    /// The interval at which a leader repeats a partition's sweep.
    pub sweep_every: Duration,
    /// How long after a purge its objects are listed again, to catch uploads that took effect late.
    pub purge_delay: Duration,
}

impl Default for StoreSettings {
    fn default() -> Self {
        Self {
            cache_bytes: 256 * 1024 * 1024,
            copy_bytes_per_second: None,
            fetch_bytes_per_second: None,
            block_bytes: 1024 * 1024,
            chunk_blocks: 8,
            review_every: Duration::from_secs(1),
            sweep_every: Duration::from_secs(24 * 60 * 60),
            purge_delay: Duration::from_secs(60 * 60),
        }
    }
}

impl StoreSettings {
    /// Returns the length of so many review intervals.
    pub(crate) fn reviews(&self, count: u64) -> Duration {
        Duration(self.review_every.0.saturating_mul(count))
    }

    /// Returns the pause after so many failures in a row. The first retry follows at once.
    pub(crate) fn backoff(&self, failures: u32) -> Duration {
        self.reviews((2_u64.saturating_pow(failures) / 4).min(30))
    }
}
