//! Passes the progress of event time from one query to the next, so that a chain gives the result of one query.
//!
//! A query may mix a delayed partition of its input with others, and its reader could then not tell which records are
//! late. So such a record has a header with the stream time of the partition that it came from, and with the query's
//! watermarks. A record without the header advances the stream time of its own partition, like any producer's.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

/// Its value has three distances from the record's timestamp, in the order of the fields of [`Origin`]. An empty one
/// stands for no time.
pub(super) const HEADER: &str = "__sql_watermark";

/// The stream times of some partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Times {
    /// The least of those that are not idle.
    pub(super) active: Option<i64>,
    pub(super) least: i64,
    pub(super) largest: i64,
}

impl Times {
    /// Those of a partition without records.
    pub(super) const NONE: Self = Self::at(i64::MIN);

    pub(super) const fn at(time: i64) -> Self {
        Self { active: Some(time), least: time, largest: time }
    }

    /// Returns the times of the partitions of both.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        let active = self.active.into_iter().chain(other.active).min();
        Self { active, least: self.least.min(other.least), largest: self.largest.max(other.largest) }
    }

    /// Returns the later of each time.
    pub(super) fn max(self, other: Self) -> Self {
        let active = self.active.max(other.active);
        Self { active, least: self.least.max(other.least), largest: self.largest.max(other.largest) }
    }

    pub(super) fn shifted(self, distance: i64) -> Self {
        let shift = |time: i64| if time == i64::MIN { time } else { time.saturating_add(distance) };
        Self { active: self.active.map(shift), least: shift(self.least), largest: shift(self.largest) }
    }
}

/// The queries that write an input and publish their [`Times`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Writers {
    /// The host knows of none, so the headers decide.
    Unknown,
    /// The query that defines the stream.
    One,
    /// Any number of INSERT INTO. The header of one tells nothing about the others.
    Several,
}

/// The times of a query when it has written a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Origin {
    /// That of the partition that the record came from.
    pub(super) stream_time: i64,
    /// The least of all partitions, and of those that were not idle.
    pub(super) least: i64,
    pub(super) active: i64,
}

impl Origin {
    pub(super) fn parse(header: &[u8], timestamp: i64) -> Option<Self> {
        let mut distances = str::from_utf8(header).ok()?.split(',');
        let mut next = || match distances.next()? {
            "" => Some(i64::MIN),
            distance => timestamp.checked_add(distance.parse().ok()?),
        };
        Some(Self { stream_time: next()?, least: next()?, active: next()? })
    }

    pub(super) fn encode(self, timestamp: i64) -> String {
        let mut text = String::new();
        for time in [self.stream_time, self.least, self.active] {
            if time != i64::MIN {
                _ = write!(text, "{}", time.saturating_sub(timestamp));
            }
            text.push(',');
        }
        text.pop();
        text
    }
}

/// The partition of the input that a record came from, and how many there are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SourcePartition {
    pub(super) index: u32,
    pub(super) count: u32,
}
