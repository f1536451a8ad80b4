//! Decides which segments to delete, from `retention.ms` and `retention.bytes`.
//!
//! Only whole segments are deleted, oldest first. The leader proposes the new log start offset, and each replica
//! deletes the segments when it applies that entry.

use crate::controller::configs::{RetentionBy, TopicConfig};
use crate::id::Offset;
use crate::log::Extent;
use crate::time::Timestamp;

/// The new log start offset after deleting the expired segments.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Expired {
    pub(crate) log_start: Offset,
    /// Whether the active segment has expired too, and must be rolled first.
    pub(crate) ends_segment: bool,
}

/// Finds the expired prefix of `segments`, which are ordered oldest first. Time-based retention is skipped if `now` is
/// `None`. `resumed_at` is when the cluster was last resumed after a restore.
pub(crate) fn expired(
    segments: &[Extent],
    config: &TopicConfig,
    now: Option<Timestamp>,
    resumed_at: Timestamp,
) -> Option<Expired> {
    let mut bytes: u64 = segments.iter().map(|segment| segment.bytes).sum();
    let bytes_max = u64::try_from(config.retention_bytes).unwrap_or(u64::MAX);
    let is_old = |segment: &Extent| {
        let age =
            now.and_then(|now| Some(now.0.saturating_sub(newest(segment, config.retention_by, now, resumed_at)?.0)));
        config.retention_ms >= 0 && age.is_some_and(|age| age > config.retention_ms)
    };
    let deletable = |segment: &&Extent| {
        // As in Kafka, delete a segment only if at least `retention.bytes` remain.
        let rest = bytes - segment.bytes;
        let deletable = is_old(segment) || rest >= bytes_max;
        bytes = rest;
        deletable
    };
    // The log start offset removes a prefix, so an expired segment must wait for the older ones that are retained.
    let last = segments.iter().take_while(deletable).last()?;
    Some(Expired { log_start: last.end, ends_segment: !last.sealed })
}

/// Returns the time from which a segment's age is measured.
fn newest(segment: &Extent, by: RetentionBy, now: Timestamp, resumed_at: Timestamp) -> Option<Timestamp> {
    // One timestamp in the future must not retain the segment forever.
    let timestamp = Some(segment.max_timestamp).filter(|timestamp| (Timestamp(0)..=now).contains(timestamp));
    match by {
        // By their timestamps alone, imported, mirrored or restored records could expire as soon as they arrive.
        RetentionBy::Append => Some(timestamp.max(segment.appended)?.max(resumed_at)),
        RetentionBy::Timestamp => timestamp.or(segment.appended),
    }
}

/// An append time that is further ahead than this comes from a wrong clock, in milliseconds.
const AHEAD_MAX_MS: i64 = 60 * 60 * 1_000;

/// The segments of a replica whose append time is in the future.
///
/// A Raft group's time never goes back, so after one entry from a clock that was years ahead, no later segment would
/// ever expire. Such a segment ages from when this process first saw it, which is never before its last append.
#[derive(Default, Debug)]
pub(crate) struct FutureAppends {
    /// Later append times were in the future at the last check.
    limit: Timestamp,
    /// The ascending ends of the segments, each with the time since which it has been known.
    seen: Vec<(Offset, Timestamp)>,
}

impl FutureAppends {
    fn seen_at(&self, segment: &Extent) -> Option<Timestamp> {
        self.seen.get(self.seen.partition_point(|(end, _)| *end < segment.end)).map(|(_, at)| *at)
    }

    /// Notes the segments that a log has at `now`.
    pub(crate) fn observe(&mut self, segments: &[Extent], now: Timestamp) {
        self.limit = Timestamp(now.0.saturating_add(AHEAD_MAX_MS));
        let future = segments.iter().filter(|segment| segment.appended > Some(self.limit));
        self.seen = future.map(|segment| (segment.end, self.seen_at(segment).unwrap_or(now))).collect();
    }

    /// Replaces the append times that are in the future.
    pub(crate) fn corrected(&self, mut segments: Vec<Extent>) -> Vec<Extent> {
        for segment in segments.iter_mut().filter(|segment| segment.appended > Some(self.limit)) {
            segment.appended = self.seen_at(segment).or(segment.appended);
        }
        segments
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds segments of ten offsets and 100 bytes each. The last one is active.
    fn segments(newest: &[i64]) -> Vec<Extent> {
        let segment = |(at, time): (usize, &i64)| Extent {
            end: Offset(10 * (at as i64 + 1)),
            bytes: 100,
            max_timestamp: Timestamp(*time),
            appended: None,
            sealed: at + 1 < newest.len(),
        };
        newest.iter().enumerate().map(segment).collect()
    }

    fn config(retention_ms: i64, retention_bytes: i64) -> TopicConfig {
        TopicConfig { retention_ms, retention_bytes, ..TopicConfig::default() }
    }

    fn start(newest: &[i64], config: &TopicConfig, now: i64) -> Option<(i64, bool)> {
        expired(&segments(newest), config, Some(Timestamp(now)), Timestamp(0))
            .map(|expired| (expired.log_start.0, expired.ends_segment))
    }

    #[test]
    fn segments_expire_when_their_newest_record_is_too_old() {
        let config = config(100, -1);
        assert_eq!(start(&[5, 9, 20], &config, 105), None);
        assert_eq!(start(&[5, 9, 20], &config, 106), Some((10, false)));
        assert_eq!(start(&[5, 9, 20], &config, 120), Some((20, false)));
        assert_eq!(start(&[5, 9, 20], &config, 121), Some((30, true)), "the active segment expires too");
        assert_eq!(start(&[9, 5, 20], &config, 107), None, "segments expire in order");
        assert_eq!(start(&[5], &self::config(-1, -1), i64::MAX), None);
        assert_eq!(start(&[], &config, 1_000), None);
    }

    #[test]
    fn missing_or_future_timestamps_fall_back_to_the_append_time() {
        let start = |time: i64, appended: Option<i64>, now: Option<i64>| {
            let mut segments = segments(&[time, 1_000]);
            segments[0].appended = appended.map(Timestamp);
            expired(&segments, &config(100, -1), now.map(Timestamp), Timestamp(0)).map(|expired| expired.log_start.0)
        };
        for time in [-1, 900, i64::MAX] {
            assert_eq!(start(time, Some(50), Some(150)), None, "{time}");
            assert_eq!(start(time, Some(50), Some(151)), Some(10), "{time}");
            assert_eq!(start(time, None, Some(151)), None, "{time}");
        }
        assert_eq!(start(900, Some(50), Some(1_000)), None, "the timestamp is no longer in the future");
        assert_eq!(start(5, Some(5), None), None, "nothing expires by age while the time is unknown");
    }

    #[test]
    fn at_least_retention_bytes_are_kept() {
        for (bytes, expected) in [(300, None), (201, None), (200, Some((10, false))), (0, Some((30, true)))] {
            assert_eq!(start(&[1, 2, 3], &config(-1, bytes), 4), expected, "{bytes}");
        }
    }
}
