//! What of a log is over: by the age of its records, or by its size (Kafka: `retention.ms`, `retention.bytes`).
//!
//! Whole segments go, the oldest first. Says only what is to go: that is proposed by the leader, and done by each replica when it is applied.

use crate::controller::configs::TopicConfig;
use crate::id::Offset;
use crate::log::Extent;
use crate::time::Timestamp;

/// Where a log is to start instead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Over {
    pub(crate) log_start: Offset,
    /// Whether that is the end of the active segment, which has to be sealed first.
    pub(crate) ends_segment: bool,
}

/// What of these segments, the oldest first, is over; for its age only if the time is known.
pub(crate) fn over(segments: &[Extent], config: &TopicConfig, now: Option<Timestamp>) -> Option<Over> {
    let mut bytes: u64 = segments.iter().map(|segment| segment.bytes).sum();
    let bytes_max = u64::try_from(config.retention_bytes).unwrap_or(u64::MAX);
    let is_old = |segment: &Extent| {
        let age = now.and_then(|now| Some(now.0.saturating_sub(newest(segment, now)?.0)));
        config.retention_ms >= 0 && age.is_some_and(|age| age > config.retention_ms)
    };
    let goes = |segment: &&Extent| {
        // As in Kafka, so much is left that one segment less would be too little.
        let rest = bytes - segment.bytes;
        let goes = is_old(segment) || rest >= bytes_max;
        bytes = rest;
        goes
    };
    let last = segments.iter().take_while(goes).last()?;
    Some(Over { log_start: last.end, ends_segment: !last.sealed })
}

/// The time of the newest record of a segment. One that names no time, or one that is yet to come, counts from when it was appended: it must
/// not keep its segment for ever.
fn newest(segment: &Extent, now: Timestamp) -> Option<Timestamp> {
    let is_past = (Timestamp(0)..=now).contains(&segment.max_timestamp);
    if is_past { Some(segment.max_timestamp) } else { segment.appended }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Segments of ten offsets and 100 bytes each; the last is active.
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
        over(&segments(newest), config, Some(Timestamp(now))).map(|over| (over.log_start.0, over.ends_segment))
    }

    #[test]
    fn segments_go_when_their_newest_record_is_too_old() {
        let config = config(100, -1);
        assert_eq!(start(&[5, 9, 20], &config, 105), None);
        assert_eq!(start(&[5, 9, 20], &config, 106), Some((10, false)));
        assert_eq!(start(&[5, 9, 20], &config, 120), Some((20, false)));
        assert_eq!(start(&[5, 9, 20], &config, 121), Some((30, true)), "the active one, too");
        assert_eq!(start(&[9, 5, 20], &config, 107), None, "never out of order");
        assert_eq!(start(&[5], &self::config(-1, -1), i64::MAX), None);
        assert_eq!(start(&[], &config, 1_000), None);
    }

    #[test]
    fn a_record_without_a_time_that_has_been_counts_from_when_it_was_appended() {
        let start = |time: i64, appended: Option<i64>, now: Option<i64>| {
            let mut segments = segments(&[time, 1_000]);
            segments[0].appended = appended.map(Timestamp);
            over(&segments, &config(100, -1), now.map(Timestamp)).map(|over| over.log_start.0)
        };
        for time in [-1, 900, i64::MAX] {
            assert_eq!(start(time, Some(50), Some(150)), None, "{time}");
            assert_eq!(start(time, Some(50), Some(151)), Some(10), "{time}");
            assert_eq!(start(time, None, Some(151)), None, "{time}");
        }
        assert_eq!(start(900, Some(50), Some(1_000)), None, "its time has come");
        assert_eq!(start(5, Some(5), None), None, "nobody knows the time");
    }

    #[test]
    fn so_much_is_kept_at_least() {
        for (bytes, expected) in [(300, None), (201, None), (200, Some((10, false))), (0, Some((30, true)))] {
            assert_eq!(start(&[1, 2, 3], &config(-1, bytes), 4), expected, "{bytes}");
        }
    }
}
