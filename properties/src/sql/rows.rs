//! The records of a case, and the rows that the evaluator reads from them.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::formats::Format;

/// A record's id is its partition times this number, plus its offset.
pub(super) const IDS_PER_PARTITION: i64 = 1_000_000;
/// A time that is far ahead of every clock, in the year 2200.
pub(super) const FUTURE: i64 = 7_260_000_000_000;

/// An input of a query.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Topic {
    /// The name of the topic, and of its stream or table.
    pub name: String,
    /// The number of partitions.
    pub partitions: u32,
    /// Whether it is declared as a table.
    pub is_table: bool,
    /// Whether another drawn query writes it.
    pub is_derived: bool,
    /// Whether the first half of the drawn records leaves out its last partition, so that it can be added later.
    pub grows: bool,
    #[serde(skip)]
    pub(super) format: Format,
    /// The input of the query that writes it, if it is a derived stream.
    #[serde(skip)]
    pub(super) source: Option<Box<Topic>>,
}

impl Topic {
    /// Returns this topic, and the one that its records come from.
    pub fn with_source(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.source.as_deref())
    }

    /// Returns whether a partition may be added while the query runs.
    pub fn is_added(&self, partition: u32) -> bool {
        self.grows && partition + 1 == self.partitions
    }
}

/// When an input record was committed. The later the variant, the more results are allowed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Arrival {
    /// Before the query was created.
    BeforeQuery,
    /// Later, but before its partition could become idle. The query may have found the partition at its end.
    Promptly,
    /// At any time. The watermark may have moved on without its partition.
    #[default]
    AfterPause,
}

/// A record of an input or of the output.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[allow(missing_docs, reason = "Kafka's names")]
pub struct Record {
    pub topic: String,
    pub partition: u32,
    pub offset: i64,
    pub timestamp: i64,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    /// It is ignored in the output.
    pub arrival: Arrival,
}

/// The topic, partition and offset of a record.
pub(super) type Origin = (String, u32, i64);

/// A record that could be decoded.
#[derive(Clone, Debug)]
pub(super) struct Row {
    pub(super) origin: Origin,
    pub(super) time: i64,
    /// The largest time in its partition, up to and including this row. Times in the future do not count. A derived row
    /// has that of the row that it comes from, as in one query.
    pub(super) stream_time: i64,
    /// The latest arrival in its partition, up to and including this row.
    pub(super) arrival: Arrival,
    /// Whether that partition may be added while the query runs.
    pub(super) is_added: bool,
    /// The number of its transaction, if it is known.
    pub(super) transaction: Option<u64>,
    /// The transactions with a lower number had ended before the query could read it.
    pub(super) follows: u64,
    pub(super) key: Value,
    /// An object, or null for a tombstone.
    pub(super) value: Value,
}

impl Row {
    pub(super) fn column(&self, name: &str) -> Value {
        if name == "k" { self.key.clone() } else { self.value[name].clone() }
    }

    pub(super) fn id(&self) -> i64 {
        i64::from(self.origin.1) * IDS_PER_PARTITION + self.origin.2
    }

    pub(super) fn is_tombstone(&self) -> bool {
        self.value.is_null()
    }

    /// Returns whether a query reads this row before another one of its topic, in every allowed order.
    pub(super) fn precedes(&self, other: &Self) -> bool {
        if self.origin.1 == other.origin.1 {
            return self.origin.2 < other.origin.2;
        }
        self.stream_time < other.stream_time && self.is_visible_to(other)
    }

    /// Returns whether it was committed before a query could fetch another row, which then waits for its partition.
    pub(super) fn is_visible_to(&self, other: &Self) -> bool {
        self.arrival == Arrival::BeforeQuery || self.transaction.is_some_and(|it| it < other.follows)
    }
}

/// Returns the current rows of a table by key.
pub(super) fn latest(rows: &[Row]) -> BTreeMap<&str, &Row> {
    let mut table: BTreeMap<&str, &Row> = rows.iter().filter_map(|row| Some((row.key.as_str()?, row))).collect();
    table.retain(|_, row| !row.is_tombstone());
    table
}
