//! The messages between `tidelog backup create` and a broker. They travel in a tagged field of DescribeCluster.
//!
//! Field tags must never be reused. A backup's manifest stores [`Pin`] too.

use bytes::Bytes;

/// The most bytes that one request reads.
pub(crate) const READ_BYTES_MAX: u32 = 1024 * 1024;
/// The id of a run is its start in Unix seconds, followed by so many random bits.
pub(crate) const RANDOM_BITS: u32 = 24;

/// Returns the id of a run as operators see it.
pub(crate) fn run_name(run: u64) -> String {
    format!("{}-{:06x}", run >> RANDOM_BITS, run & ((1 << RANDOM_BITS) - 1))
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Request {
    /// Identifies the command, and so its pins and its hold.
    #[prost(uint64, tag = "1")]
    pub(crate) run: u64,
    /// Rises with each cut, so that a late request cannot disturb a later one.
    #[prost(uint32, tag = "2")]
    pub(crate) attempt: u32,
    #[prost(enumeration = "Step", tag = "3")]
    pub(crate) step: i32,
    #[prost(message, optional, tag = "4")]
    pub(crate) range: Option<PinnedRange>,
    #[prost(message, optional, tag = "10")]
    pub(crate) stored: Option<Stored>,
    /// Set in [`Step::Release`].
    #[prost(enumeration = "Ending", tag = "11")]
    pub(crate) ending: i32,
    /// Whether this is the one broker that adds the ending to its audit log.
    #[prost(bool, tag = "12")]
    pub(crate) must_log: bool,
}

/// The outcome of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
pub(crate) enum Ending {
    /// The run continues, or its command is from 0.5.0.
    Unknown = 0,
    Complete = 1,
    /// The backup is stored, but misses partitions.
    Partial = 2,
    Failed = 3,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
pub(crate) enum Step {
    /// Returns the cluster, its running brokers and a partition without a leader.
    Describe = 0,
    /// Pins the partitions that the broker leads, so that a hold must pin only those that change.
    Prepare = 1,
    /// Holds new proposals, and returns a pin of each led partition that has applied its whole log.
    Hold = 2,
    /// Commits an entry to the controller's log, and returns a pin of the image that has applied it.
    PinImage = 3,
    /// Ends the hold, and returns the term and the commit index of each partition that the broker provably leads.
    Confirm = 4,
    /// Returns the bytes of the range.
    Read = 5,
    /// Renews the lease of the pins, as every request does, and returns the running commands.
    Renew = 6,
    /// Makes the broker check the files of the range's partition.
    Scrub = 7,
    /// Ends the hold and the pins, and reports the [`Ending`]. It needs no lease.
    Release = 8,
    /// Has the controller record a stored backup. It needs no lease.
    Record = 9,
}

/// A backup whose manifest is stored.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Stored {
    /// The location of its store.
    #[prost(string, tag = "1")]
    pub(crate) store: String,
    /// The time since its cut. The command's clock may differ from the cluster's.
    #[prost(uint64, tag = "2")]
    pub(crate) age_ms: u64,
    /// Whether it misses no partition.
    #[prost(bool, tag = "3")]
    pub(crate) is_complete: bool,
}

/// Consecutive bytes of a pinned file.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct PinnedRange {
    #[prost(uint64, tag = "1")]
    pub(crate) group: u64,
    /// The index of the pin.
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) file: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) at: u64,
    #[prost(uint32, tag = "5")]
    pub(crate) len: u32,
}

/// The state of a Raft group after the entry at `index`.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Pin {
    #[prost(uint64, tag = "1")]
    pub(crate) group: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) term: u64,
    /// The log's manifest. Empty in the response to [`Step::Confirm`].
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) manifest: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Response {
    /// Why the command must make a new cut. Empty on success.
    #[prost(string, tag = "1")]
    pub(crate) refusal: String,
    /// How long it should wait before that.
    #[prost(uint64, tag = "2")]
    pub(crate) retry_after_ms: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) cluster: Bytes,
    #[prost(uint32, repeated, tag = "4")]
    pub(crate) brokers: Vec<u32>,
    #[prost(string, optional, tag = "5")]
    pub(crate) leaderless: Option<String>,
    #[prost(message, repeated, tag = "6")]
    pub(crate) pins: Vec<Pin>,
    #[prost(bytes = "bytes", tag = "7")]
    pub(crate) bytes: Bytes,
    /// The locations that have received a backup of the cluster.
    #[prost(string, repeated, tag = "11")]
    pub(crate) stores: Vec<String>,
    /// The runs that have sent a request recently.
    #[prost(uint64, repeated, tag = "12")]
    pub(crate) running: Vec<u64>,
}
