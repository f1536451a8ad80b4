//! The cluster's time, as a broker [derives it](crate::cluster_view::clock) from the clocks of all members.

use crate::id::NodeId;
use crate::time::{Duration, Instant, Now, Timestamp, extrapolate};

/// A clock counts as wrong if it is further than this from the median. Statuses can be seconds old when they are read.
const SKEW_MAX: Duration = Duration::from_secs(60);

/// The cluster's time in one step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClusterTime {
    /// The time that a leader writes into entries and records.
    pub(crate) stamp: Timestamp,
    /// The time by which data expires, or `None` while nothing may expire by age. It is never after `stamp`.
    pub(crate) expiry: Option<Timestamp>,
    /// Whether retention by size and compaction must wait too.
    pub(crate) is_paused: bool,
}

pub(crate) fn is_wrong(clock: Timestamp, median: Timestamp) -> bool {
    clock.0.abs_diff(median.0) > SKEW_MAX.as_millis()
}

/// Returns a message for the operator if a member's clock, as of `reading`, is wrong.
pub(crate) fn warning(node: NodeId, reading: Now, now: Instant, time: ClusterTime) -> Option<String> {
    let clock = extrapolate(reading, now);
    if !is_wrong(clock, time.stamp) {
        return None;
    }
    let minutes = clock.0.abs_diff(time.stamp.0).saturating_add(30_000) / 60_000;
    let direction = if clock > time.stamp { "ahead of" } else { "behind" };
    Some(format!("the clock of node {node} is {minutes} min {direction} the cluster's time: synchronize it"))
}
