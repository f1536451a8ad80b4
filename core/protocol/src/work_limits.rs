//! The fixed sizes at which a broker, a client or a service splits its work, queues it, or stops reading.
//!
//! None of them changes a result, so processes need not agree on them. A simulated cluster is too small to reach the
//! server's values. The simulator therefore lowers them, and reports the limits that no run has reached.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Defines each limit with its name, the server's value and the lowest value at which tidelog still works.
macro_rules! limits {
    ($($(#[$doc:meta])* $variant:ident = $name:literal, $server:expr, $lowest:expr;)*) => {
        /// A limit on work.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum WorkLimit {
            $($(#[$doc])* $variant,)*
        }

        impl WorkLimit {
            /// All limits.
            pub const ALL: &[Self] = &[$(Self::$variant),*];
        }

        const TABLE: &[(&str, usize, usize)] = &[$(($name, $server, $lowest)),*];
    };
}

limits! {
    /// The bytes of records after which a step takes no further input.
    StepBytes = "step-bytes", MIB, 256;
    /// The payload of one envelope. A larger message is sent alone.
    EnvelopeBytes = "envelope-bytes", crate::limits::ENVELOPE_PAYLOAD_BYTES_MAX, 512;
    /// The size from which a message is worth checking for repetitions, and too large for the control lane.
    LargeMessageBytes = "large-message-bytes", 4 * KIB, 200;
    /// The bytes in an envelope of the data lane. A larger message is sent alone.
    DataEnvelopeBytes = "data-envelope-bytes", 512 * KIB, 256;
    /// The sent messages of one link whose repetitions are recognized.
    RememberedMessages = "remembered-messages", 256, 2;
    /// The bytes that wait in each lane of a link.
    LinkBytes = "link-bytes", 64 * MIB, 2 * KIB;
    /// The pending requests at which a broker stops reading from a connection.
    ConnectionRequests = "connection-requests", crate::limits::CONNECTION_REQUESTS_MAX, 2;
    /// The bytes of pending Produce requests that even an idle connection may have.
    ConnectionBytes = "connection-bytes", 2 * MIB, 512;
    /// The append messages in flight to one member of a Raft group.
    AppendsInFlight = "appends-in-flight", 64, 2;
    /// The bytes of committed entries that a replica applies at a time.
    AppliedBytes = "applied-bytes", 16 * MIB, 256;
    /// The controller commands that a broker has sent and not yet seen applied.
    CommandsInFlight = "commands-in-flight", 200, 1;
    /// The partitions in one command that begins or ends moves.
    MovesPerCommand = "moves-per-command", 500, 1;
    /// The leadership transfers that a broker begins at a time.
    TransfersPerRound = "transfers-per-round", 500, 1;
    /// The partitions about which a broker asks its peers at a time, for a forced recovery.
    InquiredPartitions = "inquired-partitions", 2_000, 1;
    /// The replicas that a running broker starts in one step, and likewise removes.
    ReplicasPerStep = "replicas-per-step", 500, 1;
    /// The learners that one leader's moves have on a broker.
    LearnersPerBroker = "learners-per-broker", 32, 1;
    /// The snapshots that a broker receives at once.
    SnapshotDownloads = "snapshot-downloads", 8, 1;
    /// The logs with unwritten batches above which a tick does not flush them all.
    FlushedLogs = "flushed-logs", 128, 3;
    /// The Raft groups that checkpoint at once to free the oldest journal files.
    ReleasingGroups = "releasing-groups", 64, 1;
    /// The producers, committed offsets and group members that one step encodes for such checkpoints.
    ReleasedState = "released-state", 20_000, 1;
    /// The bulk files that one pass examines for dead ranges, apart from those that it must erase.
    ReclaimedFiles = "reclaimed-files", 256, 1;
    /// The bytes that a forced recovery reads at a time from the records that it sets aside.
    SetAsideBytes = "set-aside-bytes", 4 * MIB, 256;
    /// The proposals of one DeleteRecords request that are in flight.
    DeletionProposals = "deletion-proposals", 500, 1;
    /// The batches that are recompressed at once.
    RecompressionJobs = "recompression-jobs", 16, 1;
    /// The bytes of recompressed batches that wait for their turn.
    RecompressedBytes = "recompressed-bytes", 64 * MIB, 128;
    /// The bytes of consumer group changes in one Raft entry. A larger change gets an entry of its own.
    GroupEntryBytes = "group-entry-bytes", MIB, 128;
    /// The consumer group changes in one Raft entry.
    GroupEntryWrites = "group-entry-writes", 500, 1;
    /// The work of an assignment above which a background job computes it.
    InlineAssignment = "inline-assignment", 1_000, 2;
    /// The transactional ids that one poll of a coordinator begins to expire.
    ExpiriesPerPoll = "expiries-per-poll", 16, 1;
    /// The requests that a share group's coordinator sends in one step.
    ShareRequests = "share-requests", 1_000, 1;
    /// The offsets of share groups that one step looks up.
    ShareLookups = "share-lookups", 2_000, 1;
    /// The bytes that a share group's queue reads at a time.
    ShareReadBytes = "share-read-bytes", MIB, 512;
    /// The bytes of share group operations in one Raft entry. A larger operation gets an entry of its own.
    ShareEntryBytes = "share-entry-bytes", MIB, 64;
    /// The timers of finished locks that a share partition keeps.
    StaleLockTimers = "stale-lock-timers", 256, 1;
    /// The bytes of a batch of dead letters. A larger letter is sent alone.
    DeadLetterBatchBytes = "dead-letter-batch-bytes", 256 * KIB, 128;
    /// The ranges of records that one attempt to write dead letters takes.
    DeadLetterRanges = "dead-letter-ranges", 1_024, 1;
    /// The bytes of dead letters that wait for their acknowledgement.
    DeadLetterSentBytes = "dead-letter-sent-bytes", 16 * MIB, 128;
    /// The remote segments in one verification.
    VerifiedSegments = "verified-segments", 1_024, 2;
    /// The remote segments of a partition in one audit.
    AuditedSegments = "audited-segments", 64, 1;
    /// The downloads from the object store that are in flight.
    RemoteDownloads = "remote-downloads", 16, 1;
    /// The bytes of batches in a client's Produce request. A larger batch is sent alone.
    ProduceBytes = "produce-bytes", MIB, 128;
    /// The memory of a Fetch response's records above which a client decodes no further batch, and fetches it again.
    DecodedBytes = "decoded-bytes", 128 * MIB, KIB;
    /// The memory that the conversion of one batch for a sink may use.
    SinkBatchBytes = "sink-batch-bytes", 16 * MIB, 512;
    /// The bytes in a sink's own buffers at which its task requests a flush. That also limits what a crash repeats.
    SinkBufferBytes = "sink-buffer-bytes", 256 * MIB, 512;
    /// The size above which a standalone worker compacts its offsets file, if that is mostly obsolete.
    OffsetsFileBytes = "offsets-file-bytes", MIB, 256;
    /// The bytes of request bodies after which no further request joins a write to Connect's config topic.
    ConfigWriteBytes = "config-write-bytes", 4 * MIB, 1;
    /// The records of one poll of the mirror: few enough to stay in the CPU's cache.
    MirrorPollRecords = "mirror-poll-records", 2_000, 2;
    /// The offset syncs in flight at which the mirror stops reading.
    SyncsInFlight = "syncs-in-flight", 20_000, 2;
    /// The uncommitted copies at which the mirror stops reading.
    UncommittedCopies = "uncommitted-copies", 500_000, 32;
    /// The bytes after which a write of the schema registry takes no further request.
    RegistryWriteBytes = "registry-write-bytes", 4 * MIB, 1;
    /// The records that a query processes before it yields.
    QueryRecords = "query-records", 1_000, 1;
    /// The bytes of results and changes at which a step of a query ends.
    QueryStepBytes = "query-step-bytes", 4 * MIB, 256;
    /// The bytes of the records that wait in a query, over all its partitions.
    QueryInputBytes = "query-input-bytes", 8 * MIB, 256;
    /// The left rows that a foreign-key join updates at a time, after their right row has changed.
    JoinedRows = "joined-rows", 32, 1;
    /// The rows that a query reads at a time to fill its cache.
    PreloadedRows = "preloaded-rows", 64, 1;
    /// The timers that a query reads from its state at a time. It keeps up to twice as many in memory.
    QueryTimers = "query-timers", 512, 1;
    /// The bytes of a changelog that a restore writes to the store at a time.
    RestoredBytes = "restored-bytes", 16 * MIB, 256;
    /// The bytes of committed steps at which a query writes them to its store without delay.
    UnflushedBytes = "unflushed-bytes", 16 * MIB, 512;
}

impl WorkLimit {
    /// Returns the name under which reports list the limit.
    pub fn name(self) -> &'static str {
        TABLE[self as usize].0
    }

    /// Returns the server's value.
    pub const fn server(self) -> usize {
        TABLE[self as usize].1
    }

    /// Returns the lowest value that a test may choose.
    pub fn lowest(self) -> usize {
        TABLE[self as usize].2
    }
}

#[derive(Debug)]
struct Changed {
    values: Vec<usize>,
    /// Whether each limit was reached. No decision reads this.
    reached: [AtomicBool; TABLE.len()],
}

/// The value of each [`WorkLimit`]. The default has the server's values, and records nothing.
#[derive(Clone, Debug, Default)]
pub struct WorkLimits(Option<Arc<Changed>>);

impl PartialEq for WorkLimits {
    fn eq(&self, other: &Self) -> bool {
        WorkLimit::ALL.iter().all(|limit| self.get(*limit) == other.get(*limit))
    }
}

impl Eq for WorkLimits {}

impl WorkLimits {
    /// Returns limits with other values. They and their clones record which limits are reached.
    pub fn new(value: &dyn Fn(WorkLimit) -> usize) -> Self {
        let values = WorkLimit::ALL.iter().map(|limit| value(*limit).max(limit.lowest())).collect();
        Self(Some(Arc::new(Changed { values, reached: [const { AtomicBool::new(false) }; _] })))
    }

    /// Returns the limits that were reached so far.
    pub fn reached(&self) -> impl Iterator<Item = WorkLimit> {
        let flags = self.0.iter().flat_map(|changed| &changed.reached);
        WorkLimit::ALL.iter().zip(flags).filter(|(_, flag)| flag.load(Ordering::Relaxed)).map(|(limit, _)| *limit)
    }

    /// Returns the value of a limit.
    #[inline]
    pub fn get(&self, limit: WorkLimit) -> usize {
        self.0.as_ref().map_or(limit.server(), |changed| changed.values[limit as usize])
    }

    /// Returns whether `used` is at or above a limit.
    #[inline]
    pub fn is_reached(&self, limit: WorkLimit, used: usize) -> bool {
        let is_reached = used >= self.get(limit);
        if is_reached {
            self.note_reached(limit);
        }
        is_reached
    }

    /// Records that a limit is reached, if other code has compared it.
    pub fn note_reached(&self, limit: WorkLimit) {
        if let Some(changed) = &self.0 {
            changed.reached[limit as usize].store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether `used` is above a limit.
    #[inline]
    pub fn is_exceeded(&self, limit: WorkLimit, used: usize) -> bool {
        self.is_reached(limit, used.saturating_sub(1))
    }

    /// Returns as much of `wanted` as a limit allows.
    pub fn cap(&self, limit: WorkLimit, wanted: usize) -> usize {
        if self.is_reached(limit, wanted) { self.get(limit) } else { wanted }
    }

    /// Returns as many of `items` as a limit allows.
    pub fn take<I: Iterator>(&self, limit: WorkLimit, items: I) -> impl Iterator<Item = I::Item> {
        let mut count = 0;
        items.take(self.get(limit)).inspect(move |_| {
            count += 1;
            self.is_reached(limit, count);
        })
    }
}
