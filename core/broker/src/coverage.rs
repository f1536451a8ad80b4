//! Names of rare situations that simulations should reach. A situation that is never reached is a gap in test coverage.
//!
//! The broker reports each one as [`Event::Sometimes`](crate::event::Event::Sometimes), and campaigns count them
//! against [`ALL`] and [`DEFENSIVE`].

/// Recovery found a torn last block in the journal and truncated it.
pub const JOURNAL_CUT: &str = "journal-cut";
/// A follower truncated entries that conflicted with a new leader's.
pub const CONFLICT_TRUNCATED: &str = "conflict-truncated";
/// A leader lost its leadership with proposals in flight.
pub const PROPOSALS_LOST: &str = "proposals-lost";
/// A duplicate batch was acknowledged with its original offset.
pub const DUPLICATE_ANSWERED: &str = "duplicate-answered";
/// A batch arrived before its predecessor in the producer's sequence.
pub const SEQUENCE_GAP: &str = "sequence-gap";
/// Entries were relocated to the end of the journal so that an old file could be recycled.
pub const ENTRIES_CARRIED: &str = "entries-carried";
/// A fetch was served from disk.
pub const FETCHED_FROM_DISK: &str = "fetched-from-disk";
/// A fetch waited until an earlier response on its connection had been sent.
pub const FETCH_BEHIND_ANOTHER: &str = "fetch-behind-another";
/// Recovery reapplied committed entries that the checkpoint did not cover.
pub const REAPPLIED: &str = "reapplied";
/// A torn formation file was treated as absent.
pub const FORMATION_TORN: &str = "formation-torn";
/// An initial voter cast a new bootstrap vote because the bootstrapping broker's disk was wiped.
pub const PLEDGED_AGAIN: &str = "pledged-again";
/// A broker received the bootstrap record from a member other than its author.
pub const CHARTER_PASSED_ON: &str = "charter-passed-on";
/// A broker with an empty disk found that the cluster had formed without it, and became an observer.
pub const BECAME_OBSERVER: &str = "became-observer";
/// A replica became leader through a leadership transfer.
pub const HANDED_OVER: &str = "handed-over";

/// A leader started a transfer to its partition's preferred leader.
pub const PREFERRED_ASKED: &str = "preferred-asked";
/// A producing connection was muted because the disk or a follower lagged.
pub const PRODUCER_HELD_BACK: &str = "producer-held-back";
/// Producers had to wait because the in-sync followers on one broker lagged.
pub(crate) const FOLLOWER_AWAITED: &str = "follower-awaited";
/// A leader stopped waiting for a broker that replicated too slowly.
pub(crate) const SLOW_FOLLOWER_IGNORED: &str = "slow-follower-ignored";
/// A follower copied segments from its leader.
pub const SEGMENTS_COPIED: &str = "segments-copied";
/// A follower reused its own segment data and copied only the missing suffix.
pub const SUFFIX_COPIED: &str = "suffix-copied";
/// A follower installed a snapshot.
pub const SNAPSHOT_INSTALLED: &str = "snapshot-installed";
/// A snapshot lease expired because the follower stopped responding.
pub const LEASE_EXPIRED: &str = "lease-expired";
/// A broker with an empty disk was admitted to the cluster.
pub const ADMITTED: &str = "admitted";
/// Journal damage suspended Raft groups whose votes or acknowledgements may have been lost.
pub const SUSPENDED: &str = "suspended";
/// Journal damage left entries of which only the index and the term are known.
pub const HOLES_FOUND: &str = "holes-found";
/// A peer sent an entry that the journal had lost.
pub const HOLE_FILLED: &str = "hole-filled";
/// A replica corrected its damaged state blob.
pub const STATE_CORRECTED: &str = "state-corrected";
/// A broker with a damaged journal received new replica ids for its partitions.
pub const REPLICAS_RENEWED: &str = "replicas-renewed";
/// A broker with a damaged journal received a new replica id for the controller.
pub const CONTROLLER_RENEWED: &str = "controller-renewed";
/// A replica found damage in one of its files.
pub const DAMAGE_FOUND: &str = "damage-found";
/// A replica replaced its damaged files with copies from its leader.
pub const HEALED: &str = "healed";
/// A replica was removed because its topic was deleted.
pub const REPLICA_DROPPED: &str = "replica-dropped";

/// A log start offset advanced, deleting the records before it.
pub const LOG_START_MOVED: &str = "log-start-moved";

/// Compaction replaced segments of a log.
pub const COMPACTED: &str = "compacted";

/// The controller fenced a broker.
pub const BROKER_FENCED: &str = "broker-fenced";
/// The controller unfenced a broker that had not restarted.
pub const BROKER_UNFENCED: &str = "broker-unfenced";
/// A broker started to transfer leadership because its disk was full.
pub const FULL_DISK_TRANSFER: &str = "full-disk-transfer";
/// A client exceeded a quota and was muted.
pub(crate) const QUOTA_EXCEEDED: &str = "quota-exceeded";
/// A bulk file without live ranges was removed.
pub(crate) const BULK_FILE_REMOVED: &str = "bulk-file-removed";
/// Holes were punched into a bulk file.
pub(crate) const BULK_RANGES_DISCARDED: &str = "bulk-ranges-discarded";

/// All coverage names, except those of [`DEFENSIVE`].
pub const ALL: &[&str] = &[
    JOURNAL_CUT,
    CONFLICT_TRUNCATED,
    PROPOSALS_LOST,
    DUPLICATE_ANSWERED,
    SEQUENCE_GAP,
    ENTRIES_CARRIED,
    FETCHED_FROM_DISK,
    FETCH_BEHIND_ANOTHER,
    REAPPLIED,
    FORMATION_TORN,
    PLEDGED_AGAIN,
    CHARTER_PASSED_ON,
    BECAME_OBSERVER,
    ADMITTED,
    HANDED_OVER,
    PREFERRED_ASKED,
    PRODUCER_HELD_BACK,
    FOLLOWER_AWAITED,
    SLOW_FOLLOWER_IGNORED,
    SEGMENTS_COPIED,
    SUFFIX_COPIED,
    SNAPSHOT_INSTALLED,
    LEASE_EXPIRED,
    SUSPENDED,
    HOLES_FOUND,
    HOLE_FILLED,
    STATE_CORRECTED,
    REPLICAS_RENEWED,
    CONTROLLER_RENEWED,
    DAMAGE_FOUND,
    HEALED,
    REPLICA_DROPPED,
    LOG_START_MOVED,
    COMPACTED,
    BROKER_FENCED,
    BROKER_UNFENCED,
    FULL_DISK_TRANSFER,
    QUOTA_EXCEEDED,
    BULK_FILE_REMOVED,
    BULK_RANGES_DISCARDED,
];

/// Defines a constant for each defensive branch, and the list of them.
macro_rules! defensive_branches {
    ($($(#[$doc:meta])* $visibility:vis $constant:ident = $name:literal;)*) => {
        $($(#[$doc])* $visibility const $constant: &str = $name;)*

        /// The names of defensive branches: code that runs only after a race, a timeout or damage. The simulator's
        /// trace hash and the node's recordings leave them out, so that marking another branch changes neither.
        pub const DEFENSIVE: &[&str] = &[$($constant),*];
    };
}

defensive_branches! {
    /// A transaction coordinator failed requests because their write took too long.
    pub(crate) TXN_ROUND_TIMED_OUT = "txn-round-timed-out";
    /// A transactional request waited too long for the previous transaction to end.
    pub(crate) TXN_QUEUE_TIMED_OUT = "txn-queue-timed-out";
    /// A transaction coordinator lost its leadership with requests pending.
    pub(crate) TXN_COORDINATOR_DEPOSED = "txn-coordinator-deposed";
    /// A new transaction coordinator took over open transactions.
    pub(crate) TXN_RESUMED = "txn-resumed";
    /// The write or the read barrier of a transaction coordinator failed.
    pub(crate) TXN_WRITE_LOST = "txn-write-lost";
    /// A timeout, an operator's abort or an expiry found that its transactional id had moved on.
    pub(crate) TXN_TASK_OUTDATED = "txn-task-outdated";
    /// An unused transactional id was deleted.
    pub(crate) TXN_ID_EXPIRED = "txn-id-expired";
    /// A transaction coordinator ended a transaction while its disk was full.
    pub(crate) TXN_WRITTEN_ON_FULL_DISK = "txn-written-on-full-disk";
    /// A transactional request arrived on a connection that its client may have given up.
    pub(crate) TXN_CONNECTION_STALE = "txn-connection-stale";
    /// A batch was committed after the transaction for which it was verified had ended.
    pub(crate) TXN_BATCH_OUTDATED = "txn-batch-outdated";
    /// A partition was asked for a marker that it had applied before.
    pub(crate) MARKER_REPEATED = "marker-repeated";
    /// A leader lost its leadership while it proposed a marker.
    pub(crate) MARKER_LOST = "marker-lost";
    /// A coordinator received the response to the marker of an earlier transaction.
    pub(crate) MARKER_RESPONSE_STALE = "marker-response-stale";
    /// A coordinator gave up on a marker because its topic was deleted.
    pub(crate) MARKER_TOPIC_DELETED = "marker-topic-deleted";
    /// A leader received the response to an earlier verification while another was pending.
    pub(crate) VERIFICATION_STALE = "verification-stale";
    /// A transactional write failed because its coordinator did not respond.
    pub(crate) VERIFICATION_TIMED_OUT = "verification-timed-out";
    /// Compaction replaced a segment during a `read_committed` read from disk.
    pub(crate) COMMITTED_READ_RESTARTED = "committed-read-restarted";
    /// Retention or DeleteRecords removed the records of a read from disk.
    pub(crate) READ_OVERTAKEN = "read-overtaken";
    /// A read completed after its segment had left the log.
    pub(crate) READ_OF_DROPPED_SEGMENT = "read-of-dropped-segment";
    /// A disk operation completed after a snapshot had replaced its log.
    pub(crate) OPERATION_OUTLIVED_LOG = "operation-outlived-log";
    /// A replica was removed while a fetch waited for its disk.
    pub(crate) FETCH_PARTITION_GONE = "fetch-partition-gone";
    /// A compaction ended early, for example because retention dropped its input.
    pub(crate) COMPACTION_ABANDONED = "compaction-abandoned";
    /// A compaction job completed after its compaction or its replica had ended.
    pub(crate) COMPACTION_JOB_OUTDATED = "compaction-job-outdated";
    /// Compaction found a damaged segment.
    pub(crate) COMPACTION_INPUT_DAMAGED = "compaction-input-damaged";
    /// Compaction could not read the aborted transactions of its input.
    pub(crate) COMPACTION_ABORTS_UNREADABLE = "compaction-aborts-unreadable";
    /// A read of a log's file failed or returned damaged data.
    pub READ_DAMAGED = "read-damaged";
    /// A read found a damaged index file.
    pub(crate) INDEX_DAMAGED = "index-damaged";
    /// The stored extent map of a segment was damaged.
    pub(crate) EXTENT_MAP_DAMAGED = "extent-map-damaged";
    /// A segment referred to a bulk file that is missing or truncated.
    pub(crate) BULK_FILE_LOST = "bulk-file-lost";
    /// A downloaded snapshot failed its checksums or could not be decoded.
    pub SNAPSHOT_DAMAGED = "snapshot-damaged";
    /// A download that reused local segments failed its checksums.
    pub SNAPSHOT_REUSE_FAILED = "snapshot-reuse-failed";
    /// Bulk files were kept because an extent map that may refer to them is damaged.
    pub(crate) RECLAIM_MAP_DAMAGED = "reclaim-map-damaged";
    /// A replica was removed before the pass that frees bulk files had read its maps.
    pub(crate) RECLAIM_REPLICA_GONE = "reclaim-replica-gone";
    /// Freeing bulk files waited for a replica that is being removed.
    pub(crate) RECLAIM_AWAITS_RETIRING = "reclaim-awaits-retiring";
    /// Bulk files of earlier incarnations were kept because a replica has lost its checkpoint.
    pub(crate) RECLAIM_KEEPS_OLDER = "reclaim-keeps-older";
    /// Freeing the space of a bulk file failed.
    pub(crate) RECLAIM_FAILED = "reclaim-failed";
    /// The map of an active segment with scattered batches reached its limit.
    pub(crate) SCATTERED_MAP_FULL = "scattered-map-full";
    /// Many small holes in a bulk file were postponed.
    pub(crate) RECLAIM_POSTPONED = "reclaim-postponed";
    /// A segment is uploaded again because the store lacks one of its objects.
    pub(crate) UPLOAD_REPEATED = "upload-repeated";
    /// An upload found that its segment does not match its checksum.
    pub(crate) UPLOAD_FOUND_DAMAGE = "upload-found-damage";
    /// A request to the object store completed after its task had lost its leadership or its segment.
    pub(crate) STORE_TASK_OUTDATED = "store-task-outdated";
    /// A leader proposed the end of a generation of remote segments.
    pub(crate) GENERATION_ENDED = "generation-ended";
    /// A broker found that its object store lacks the cluster's marker.
    pub(crate) MARKER_MISSING = "marker-missing";
    /// A broker found that its object store is an older copy of the cluster's.
    pub(crate) STORE_OUTDATED = "store-outdated";
    /// A broker found that another copy of the cluster has written to its object store.
    pub(crate) STORE_AHEAD = "store-ahead";
    /// A broker transferred a leadership to a replica whose object store is in a better state.
    pub(crate) STORE_TRANSFER = "store-transfer";
    /// A segment moved to the object store while a read or a search used its local copy.
    pub(crate) READ_OVERTAKEN_BY_TIERING = "read-overtaken-by-tiering";
    /// A lagging follower left the ISR early because its disk is full.
    pub(crate) FULL_FOLLOWER_REMOVED = "full-follower-removed";
    /// The first response on a new connection was delayed because of its client's debt.
    pub(crate) QUOTA_RESPONSE_HELD = "quota-response-held";
    /// A fetch returned nothing because of its client's debt.
    pub(crate) QUOTA_FETCH_EMPTIED = "quota-fetch-emptied";
    /// A connection was closed because its user was deleted.
    pub(crate) DELETED_USER_DISCONNECTED = "deleted-user-disconnected";
}
