//! Decides which records of a table's topic a truncate removes.
//!
//! tidelog's connector writes a marker to each partition. The first copy deletes all rows, and the other partitions
//! skip their records up to their own. Debezium writes one event without a key, so the records of the other partitions
//! are before or after it by their timestamps, and then by their positions in the database's log.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::records::Record;

/// A record whose timestamp is this much later than a marker's follows its partition's copy, which retention has removed.
const MARKER_LOST_MS: i64 = 24 * 60 * 60 * 1_000;

/// The meaning of a table's record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Kind {
    /// A row or its deletion.
    #[default]
    Plain,
    /// The same in a change event, with its position in the database's log.
    Change(i64),
    /// Debezium's truncate, with its position.
    Truncate(i64),
    /// A copy of a marker.
    Marker(tidelog_spi::truncate::Truncation),
}

impl Kind {
    pub(super) fn position(self) -> i64 {
        if let Self::Change(position) | Self::Truncate(position) = self { position } else { 0 }
    }

    pub(super) fn is_truncate(self) -> bool {
        matches!(self, Self::Truncate(_) | Self::Marker(_))
    }
}

/// A query's decision about a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Apply,
    /// It is from before a truncate that was applied, or is a further copy of that.
    Skip,
    DeleteAll,
    /// It is a truncate, but a later change was applied before it.
    OutOfOrder,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Marker {
    id: i64,
    timestamp: i64,
    partitions: i64,
    /// The partitions whose copy has been read.
    passed: BTreeSet<u32>,
}

/// The timestamp and the position of a record, and its partition.
type Order = ((i64, i64), u32);

/// The truncates of one topic that a reader has applied.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Truncates {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    marker: Option<Marker>,
    /// The last truncate without markers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    event: Option<Order>,
    /// The latest change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    latest: Option<Order>,
}

/// Returns whether one of the latest truncates of each partition has removed a record. Unlike [`Truncates`], this does not
/// depend on the order in which the partitions are read.
pub(super) fn is_truncated(record: &Record, position: i64, truncates: &[(Record, Kind)]) -> bool {
    let has_marker = |id: i64| {
        let is_own = |(own, kind): &(Record, Kind)| {
            own.partition == record.partition && matches!(kind, Kind::Marker(marker) if marker.id >= id)
        };
        truncates.iter().any(is_own)
    };
    truncates.iter().any(|(truncate, kind)| match kind {
        _ if truncate.partition == record.partition => record.offset < truncate.offset,
        Kind::Marker(marker) => {
            i64::from(record.partition) < marker.partitions.into()
                && record.timestamp.saturating_sub(truncate.timestamp) < MARKER_LOST_MS
                && !has_marker(marker.id)
        }
        _ => (record.timestamp, position) < (truncate.timestamp, kind.position()),
    })
}

impl Truncates {
    pub(super) fn verdict(&self, record: &Record, kind: Kind) -> Verdict {
        let own = (record.timestamp, kind.position());
        let precedes = |(order, partition): Order| partition != record.partition && own < order;
        match kind {
            Kind::Marker(new) if self.marker.as_ref().is_some_and(|last| new.id <= last.id) => Verdict::Skip,
            Kind::Marker(_) => Verdict::DeleteAll,
            // A tombstone has no position. It follows its delete event, so it need not be ordered exactly.
            Kind::Plain if record.value.is_none() && self.marker.is_none() => Verdict::Apply,
            _ if self.awaits_marker(record) || self.event.is_some_and(precedes) => Verdict::Skip,
            Kind::Truncate(_) if self.latest.is_some_and(precedes) => Verdict::OutOfOrder,
            Kind::Truncate(_) => Verdict::DeleteAll,
            Kind::Plain | Kind::Change(_) => Verdict::Apply,
        }
    }

    fn awaits_marker(&self, record: &Record) -> bool {
        self.marker.as_ref().is_some_and(|marker| {
            i64::from(record.partition) < marker.partitions
                && !marker.passed.contains(&record.partition)
                && record.timestamp.saturating_sub(marker.timestamp) < MARKER_LOST_MS
        })
    }

    /// Notes that a record has been processed according to its verdict.
    pub(super) fn pass(&mut self, record: &Record, kind: Kind) {
        let own = ((record.timestamp, kind.position()), record.partition);
        match (kind, &mut self.marker) {
            (Kind::Plain, _) => {}
            (Kind::Change(_), _) => self.latest = self.latest.max(Some(own)),
            (Kind::Truncate(_), _) => self.event = self.event.max(Some(own)),
            (Kind::Marker(new), Some(last)) if new.id < last.id => {}
            (Kind::Marker(new), Some(last)) if new.id == last.id => _ = last.passed.insert(record.partition),
            (Kind::Marker(new), marker) => {
                let passed = BTreeSet::from([record.partition]);
                *marker =
                    Some(Marker { id: new.id, timestamp: record.timestamp, partitions: new.partitions.into(), passed });
            }
        }
    }
}
