//! The memory budget of a process, and its division into shares.
//!
//! Each share is a fixed fraction, and no kind of work borrows from another. So replication never waits for memory that
//! clients hold, and the sum of all limits never exceeds the budget.

#[cfg(not(madsim))]
mod machine;
mod pool;

use std::fmt::Write as _;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tidelog_client::memory::MemoryPool;
use tidelog_config::ConfigError;

pub(crate) use self::pool::Account;
pub use self::pool::clients_used_bytes;
use crate::{info, warn};

/// The setting with the budget, for a node and for each service in a process of its own.
pub const SETTING: &str = "tidelog.memory.bytes";

const MIB: u64 = 1024 * 1024;
/// The smallest budget. Each share then still has room for a few requests of the clients' default maximum size.
const BYTES_MIN: u64 = 256 * MIB;
/// The budget of a simulated node, and of a process that cannot find the size of its machine.
const FALLBACK_BYTES: u64 = 4096 * MIB;
/// The denominator of the shares' fractions.
const PARTS: u64 = 64;
/// The parts of the clients in a process without a broker. The rest is for the service's own state.
const STANDALONE_CLIENTS_PARTS: u64 = 48;

/// The value of [`SETTING`], or 0 if it is not set.
static CONFIGURED_BYTES: AtomicU64 = AtomicU64::new(0);
static IS_STANDALONE: AtomicBool = AtomicBool::new(false);
static DEFAULT_BYTES: LazyLock<u64> = LazyLock::new(|| {
    #[cfg(not(madsim))]
    if let Some(bytes) = machine::available_bytes() {
        return BYTES_MIN.max(bytes / 2);
    }
    FALLBACK_BYTES
});

/// A kind of work that has its own limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Share {
    /// Requests that have partly arrived.
    Uploads,
    /// Produce requests, until they have their response.
    Produce,
    /// All other requests, and their small responses.
    Requests,
    /// Fetch and ShareFetch responses.
    Fetch,
    /// The other large responses.
    Listings,
    /// Batches that are decompressed to be validated or converted.
    Decompression,
    /// Recent batches, free buffers, and blocks of remote segments.
    Caches,
    /// Entries that wait for followers or for the disk, and the messages between brokers.
    Replication,
    /// Partitions, producers and groups.
    State,
    /// The records that the Kafka clients in the process hold, and the caches of SQL queries.
    Clients,
}

impl Share {
    /// The value of the label `share` in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uploads => "uploads",
            Self::Produce => "produce",
            Self::Requests => "requests",
            Self::Fetch => "fetch",
            Self::Listings => "listings",
            Self::Decompression => "decompression",
            Self::Caches => "caches",
            Self::Replication => "replication",
            Self::State => "state",
            Self::Clients => "clients",
        }
    }

    /// Returns the share's parts of the budget, and the size beyond which the page cache makes better use of memory.
    fn size(self) -> (u64, u64) {
        match self {
            Self::Uploads => (4, 512 * MIB),
            Self::Produce => (4, 512 * MIB),
            Self::Requests => (2, 256 * MIB),
            Self::Fetch => (5, 320 * MIB),
            Self::Listings => (3, 256 * MIB),
            Self::Decompression => (2, 512 * MIB),
            Self::Caches => (4, 1024 * MIB),
            Self::Replication => (10, 640 * MIB),
            Self::State => (24, u64::MAX),
            Self::Clients => (6, u64::MAX),
        }
    }
}

/// The most memory that a process uses for its work, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryBudget(u64);

impl MemoryBudget {
    /// Parses the value of [`SETTING`]. An empty one counts as unset.
    pub fn read(value: Option<&str>) -> Result<Option<Self>, ConfigError> {
        let Some(value) = value.filter(|value| !value.is_empty()) else { return Ok(None) };
        match value.parse() {
            Ok(bytes) if bytes >= BYTES_MIN => Ok(Some(Self(bytes))),
            _ => {
                let reason = format!(
                    "must be a number of bytes, and at least {BYTES_MIN}; --config also takes the units MiB, GiB, MB \
                     and GB, as in 256MiB"
                );
                Err(ConfigError::invalid_value(SETTING, value, &reason))
            }
        }
    }

    /// Returns the budget of this process: its setting, or else half of the memory that it may use.
    pub fn of_process() -> Self {
        match CONFIGURED_BYTES.load(Ordering::Relaxed) {
            bytes if bytes > 0 && cfg!(not(madsim)) => Self(bytes),
            _ => Self(*DEFAULT_BYTES),
        }
    }

    pub fn bytes(self) -> u64 {
        self.0
    }

    /// Returns the limit of a share in a process that runs a broker, in bytes.
    pub fn share(self, share: Share) -> u64 {
        let (parts, bytes_max) = share.size();
        (self.0 / PARTS * parts).min(bytes_max)
    }
}

/// What a process runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Process {
    /// A broker, and perhaps services.
    Node,
    /// One service without a broker.
    Standalone,
}

/// Sets the budget of this process. `None` selects the default. Call it before anything that uses the budget starts.
pub fn configure(process: Process, setting: Option<MemoryBudget>) {
    CONFIGURED_BYTES.store(setting.map_or(0, MemoryBudget::bytes), Ordering::Relaxed);
    IS_STANDALONE.store(process == Process::Standalone, Ordering::Relaxed);
    pool::set_limit(clients_limit_bytes());
}

pub fn log_budget() {
    let origin = if CONFIGURED_BYTES.load(Ordering::Relaxed) > 0 { "set by" } else { "the default of" };
    info!("the memory budget is {} MiB ({origin} {SETTING})", MemoryBudget::of_process().bytes() / MIB);
}

/// Warns if the settings of a service that runs inside a node have a budget.
pub fn warn_if_set_in_node(flag: &str, setting: Option<MemoryBudget>) {
    if setting.is_some() {
        warn!("{flag}: {SETTING} is ignored, because the service shares the node's budget: set it for the node");
    }
}

/// Returns the limit of [`Share::Clients`] in this process.
pub fn clients_limit_bytes() -> u64 {
    let budget = MemoryBudget::of_process();
    if IS_STANDALONE.load(Ordering::Relaxed) {
        return budget.bytes() / PARTS * STANDALONE_CLIENTS_PARTS;
    }
    budget.share(Share::Clients)
}

/// Returns the pool for the Kafka clients of services. Simulated nodes have none, because they share one process.
pub fn clients_pool() -> MemoryPool {
    if cfg!(madsim) {
        return MemoryPool::default();
    }
    MemoryPool(Some(|| Box::new(Account::new())))
}

/// Returns the memory metrics of a process without a broker, in the Prometheus text format. A node has them on its admin
/// port instead.
pub fn standalone_metrics() -> String {
    let mut text = String::new();
    if !IS_STANDALONE.load(Ordering::Relaxed) {
        return text;
    }
    let share = Share::Clients.name();
    for (name, help, bytes) in [
        ("tidelog_memory_limit_bytes", "The limit of each share of the memory budget.", clients_limit_bytes()),
        ("tidelog_memory_used_bytes", "The memory that each share holds.", clients_used_bytes()),
    ] {
        let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} gauge\n{name}{{share=\"{share}\"}} {bytes}");
    }
    text
}
