//! Names of the client's defensive branches, which simulations should reach. It is public only for tidelog's own crates.

use std::collections::BTreeSet;

/// The branches that a state machine has reached. Nothing depends on them, and a host need not take them.
pub type Reached = BTreeSet<&'static str>;

/// EndTxn failed or timed out after it may have reached the coordinator.
pub(crate) const COMMIT_IN_DOUBT: &str = "client-commit-in-doubt";
/// A commit that was in doubt ended with a fatal error.
pub(crate) const COMMIT_UNKNOWN: &str = "client-commit-unknown";
/// An abort was completed with InitProducerId.
pub(crate) const ABORT_BUMPS_EPOCH: &str = "client-abort-bumps-epoch";
/// A transactional call exceeded the delivery timeout.
pub(crate) const TRANSACTION_TIMED_OUT: &str = "client-transaction-timed-out";
/// The response of a coordinator arrived after its transaction had failed.
pub(crate) const TRANSACTION_RESULT_IGNORED: &str = "client-transaction-result-ignored";
/// The marker of a store's write was not at the expected offset.
pub(crate) const STORE_WRITE_OVERTAKEN: &str = "client-store-write-overtaken";
/// The commit of a store's write failed, so its outcome had to be read from the topic.
pub(crate) const STORE_COMMIT_FAILED: &str = "client-store-commit-failed";
/// A store's write that was in doubt turned out to be aborted.
pub(crate) const STORE_WRITE_NOT_FOUND: &str = "client-store-write-not-found";
/// A store's writer gave up reading, because another one may have left a transaction open.
pub(crate) const STORE_READ_TIMED_OUT: &str = "client-store-read-timed-out";

/// The names of all marked branches.
pub const ALL: &[&str] = &[
    COMMIT_IN_DOUBT,
    COMMIT_UNKNOWN,
    ABORT_BUMPS_EPOCH,
    TRANSACTION_TIMED_OUT,
    TRANSACTION_RESULT_IGNORED,
    STORE_WRITE_OVERTAKEN,
    STORE_COMMIT_FAILED,
    STORE_WRITE_NOT_FOUND,
    STORE_READ_TIMED_OUT,
];
