//! Decides how far to compact a log, from `min.cleanable.dirty.ratio`, `min.compaction.lag.ms` and
//! `max.compaction.lag.ms`.
//!
//! The leader proposes the result as a [`Goal`]. Applying that entry stores the goal in the replicated state, and each
//! replica then compacts its own log in the background.

use prost::Message as _;

use crate::controller::configs::{TopicConfig, WHOLE};
use crate::halt::{Unreadable, decode_exact};
use crate::id::Offset;
use crate::log::{Compacted, Extent};
use crate::time::Timestamp;

/// The compaction target for all replicas of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct Goal {
    pub(crate) compacted: Compacted,
    /// The size limit for merging segments.
    pub(crate) segment_bytes: u64,
}

/// The encoding of a [`Goal`] in entries and checkpoints.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Wire {
    #[prost(int64, tag = "1")]
    to: i64,
    #[prost(int64, tag = "2")]
    tombstones_to: i64,
    #[prost(uint64, tag = "3")]
    segment_bytes: u64,
}

impl From<Goal> for Wire {
    fn from(goal: Goal) -> Self {
        let Goal { compacted: Compacted { to, tombstones_to }, segment_bytes } = goal;
        Self { to: to.0, tombstones_to: tombstones_to.0, segment_bytes }
    }
}

impl Goal {
    /// Returns `None` if the offsets are invalid.
    pub(crate) fn of(wire: &Wire) -> Option<Self> {
        let Wire { to, tombstones_to, segment_bytes } = *wire;
        let compacted = Compacted { to: Offset(to), tombstones_to: Offset(tombstones_to) };
        (0 <= tombstones_to && tombstones_to <= to).then_some(Self { compacted, segment_bytes })
    }

    pub(crate) fn encode(self) -> bytes::Bytes {
        Wire::from(self).encode_to_vec().into()
    }

    pub(crate) fn decode(bytes: bytes::Bytes) -> Result<Self, Unreadable> {
        let wire: Wire = decode_exact(bytes)?;
        Self::of(&wire).ok_or_else(|| Unreadable::malformed("the compaction goal has invalid offsets"))
    }
}

/// Returns the offset to compact up to, if compaction is due. `segments` are ordered oldest first and are already
/// compacted up to `from`.
///
/// The last segment is never compacted, so every offset gap is followed by a record.
pub(crate) fn due(segments: &[Extent], from: Offset, config: &TopicConfig, now: Option<Timestamp>) -> Option<Offset> {
    let (_, sealed) = segments.split_last()?;
    // Without a trusted time, the segment may be younger than the lag for which its records must be kept.
    let old_enough = |segment: &&Extent| {
        let lag = config.min_compaction_lag_ms;
        lag == 0 || age(segment, now).is_some_and(|age| age >= lag)
    };
    let new = || sealed.iter().filter(|segment| segment.end > from).take_while(old_enough);
    let to = new().last()?.end;
    let new_bytes: u64 = new().map(|segment| segment.bytes).sum();
    let all_bytes: u64 = sealed.iter().take_while(|segment| segment.end <= to).map(|segment| segment.bytes).sum();
    let dirty = u128::from(new_bytes) * u128::from(WHOLE)
        > u128::from(all_bytes) * u128::from(config.min_cleanable_dirty_ratio);
    let overdue = new().next().and_then(|first| age(first, now)).is_some_and(|age| age > config.max_compaction_lag_ms);
    (dirty || overdue).then_some(to)
}

/// Returns the milliseconds since a segment's last append. The age is `i64::MAX` if an older version did not record
/// that time.
fn age(segment: &Extent, now: Option<Timestamp>) -> Option<i64> {
    let now = now?;
    Some(segment.appended.map_or(i64::MAX, |appended| now.0.saturating_sub(appended.0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds segments of ten offsets each from pairs of size and last append time.
    fn segments(specs: &[(u64, i64)]) -> Vec<Extent> {
        let segment = |(at, (bytes, time)): (usize, &(u64, i64))| Extent {
            end: Offset(10 * (at as i64 + 1)),
            bytes: *bytes,
            max_timestamp: Timestamp(0),
            appended: Some(Timestamp(*time)),
            sealed: at + 1 < specs.len(),
        };
        specs.iter().enumerate().map(segment).collect()
    }

    fn to(specs: &[(u64, i64)], from: i64, config: &TopicConfig, now: Option<i64>) -> Option<i64> {
        due(&segments(specs), Offset(from), config, now.map(Timestamp)).map(|to| to.0)
    }

    #[test]
    fn compaction_is_due_above_the_dirty_ratio() {
        let config = TopicConfig { min_cleanable_dirty_ratio: WHOLE / 2, ..TopicConfig::default() };
        let specs = [(100, 1), (50, 2), (51, 3), (900, 4)];
        assert_eq!(to(&specs, 0, &config, None), Some(30), "the dirty ratio does not depend on the time");
        assert_eq!(to(&specs, 10, &config, None), Some(30));
        assert_eq!(to(&specs, 20, &config, None), None, "only a quarter is dirty");
        assert_eq!(to(&specs, 30, &config, None), None, "only the last segment is dirty");
        assert_eq!(to(&specs[..1], 0, &config, None), None);
        assert_eq!(to(&[], 0, &config, None), None);
    }

    #[test]
    fn min_lag_delays_and_max_lag_forces_compaction() {
        let specs = [(100, 10), (1, 20), (1, 30), (1, 40)];
        let young = TopicConfig { min_compaction_lag_ms: 15, min_cleanable_dirty_ratio: 0, ..TopicConfig::default() };
        assert_eq!(to(&specs, 0, &young, Some(24)), None);
        assert_eq!(to(&specs, 0, &young, Some(35)), Some(20));
        assert_eq!(to(&specs, 0, &young, None), None, "the minimum lag cannot be checked without the time");
        let old = TopicConfig { max_compaction_lag_ms: 15, min_cleanable_dirty_ratio: WHOLE, ..TopicConfig::default() };
        assert_eq!(to(&specs, 10, &old, Some(35)), None);
        assert_eq!(to(&specs, 10, &old, Some(36)), Some(30));
    }
}
