//! Names of Connect's defensive branches, which simulations should reach. It is public only for tidelog's own crates.

/// A worker's lease expired while it ran tasks.
pub(crate) const LEASE_EXPIRED: &str = "connect-lease-expired";
/// A suspended task ended its attempt, because its connector had records to write or for its age.
pub(crate) const SUSPENDED_SINK_ENDED: &str = "connect-suspended-sink-ended";
/// A task was stopped while it had no lease.
pub(crate) const SUSPENDED_TASK_STOPPED: &str = "connect-suspended-task-stopped";
/// A task handled the inputs that it had deferred while it had no lease.
pub(crate) const SUSPENDED_TASK_CONTINUED: &str = "connect-suspended-task-continued";
/// The transactional producer of a task was fenced, or lost the outcome of a request.
pub(crate) const TASK_FENCED: &str = "connect-task-fenced";
/// Another consumer joined the group as the same sink task.
pub(crate) const SINK_REPLACED: &str = "connect-sink-replaced";
/// A message arrived for an attempt that had ended.
pub(crate) const ATTEMPT_OUTDATED: &str = "connect-attempt-outdated";
/// A task did not close within the graceful shutdown timeout.
pub(crate) const GRACE_EXPIRED: &str = "connect-grace-expired";
/// An attempt lost its assignment while it waited for the confirmation.
pub(crate) const CONFIRMATION_DROPPED: &str = "connect-confirmation-dropped";
/// A worker rewrote the status of its task, which a former owner had overwritten.
pub(crate) const STATUS_REPAIRED: &str = "connect-status-repaired";
/// A worker dropped source offsets of an assignment that it no longer holds.
pub(crate) const OFFSETS_OF_FORMER_OWNER: &str = "connect-offsets-of-former-owner";
/// The transaction with a worker's source offsets failed.
pub(crate) const OFFSETS_COMMIT_FAILED: &str = "connect-offsets-commit-failed";
/// The leader could not fence the former owner of a task.
pub(crate) const FENCING_FAILED: &str = "connect-fencing-failed";
/// The leader wrote no assignments, because no heartbeat confirmed its leadership.
pub(crate) const LEADER_UNCONFIRMED: &str = "connect-leader-unconfirmed";
/// A worker left the group because it could not write what others were waiting for.
pub(crate) const WRITER_STEPPED_ASIDE: &str = "connect-writer-stepped-aside";

/// The names of all marked branches.
pub const ALL: &[&str] = &[
    LEASE_EXPIRED,
    SUSPENDED_SINK_ENDED,
    SUSPENDED_TASK_STOPPED,
    SUSPENDED_TASK_CONTINUED,
    TASK_FENCED,
    SINK_REPLACED,
    ATTEMPT_OUTDATED,
    GRACE_EXPIRED,
    CONFIRMATION_DROPPED,
    STATUS_REPAIRED,
    OFFSETS_OF_FORMER_OWNER,
    OFFSETS_COMMIT_FAILED,
    FENCING_FAILED,
    LEADER_UNCONFIRMED,
    WRITER_STEPPED_ASIDE,
];
