//! Converts between SQL's dates and times and numbers since the Unix epoch, in the proleptic Gregorian calendar.
//!
//! An instant is a `DateTime` in UTC, because `jiff::Timestamp` ends before 9999-12-31, which many tables contain.

use std::fmt::Write as _;

use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::temporal::Pieces;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};

/// A number of nanoseconds.
pub(crate) type Nanos = i128;

pub(crate) const MICROSECOND: Nanos = 1_000;
pub(crate) const MILLISECOND: Nanos = 1_000_000;
pub(crate) const SECOND: Nanos = 1_000_000_000;
pub(crate) const DAY: Nanos = 86_400 * SECOND;
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

pub(crate) fn from_epoch(nanos: Nanos) -> Option<DateTime> {
    EPOCH.checked_add(SignedDuration::try_from_nanos_i128(nanos)?).ok()
}

pub(crate) fn since_epoch(time: DateTime) -> Nanos {
    time.duration_since(EPOCH).as_nanos()
}

fn offset_nanos(offset: Offset) -> Nanos {
    Nanos::from(offset.seconds()) * SECOND
}

/// Returns the local time of an instant.
pub(crate) fn to_local(instant: Nanos, zone: &TimeZone) -> Option<DateTime> {
    let timestamp = Offset::UTC.to_timestamp(from_epoch(instant)?).unwrap_or(Timestamp::MAX);
    from_epoch(instant + offset_nanos(zone.to_offset(timestamp)))
}

/// Returns the instant of a local time. At a change of the clocks it takes the earlier one, so that a source that
/// resumes from it skips nothing.
pub(crate) fn to_instant(local: DateTime, zone: &TimeZone) -> Nanos {
    let offset = match zone.to_ambiguous_timestamp(local).offset() {
        AmbiguousOffset::Unambiguous { offset } => offset,
        AmbiguousOffset::Gap { before, after } | AmbiguousOffset::Fold { before, after } => before.max(after),
    };
    since_epoch(local) - offset_nanos(offset)
}

/// A date with an optional time and UTC offset, in the form of ISO 8601 or SQL.
#[derive(Clone, Copy)]
pub(crate) struct Parsed {
    pub(crate) local: DateTime,
    offset: Option<Offset>,
}

impl Parsed {
    pub(crate) fn new(text: &str) -> Option<Self> {
        if let Some((year, rest)) = text.strip_suffix(" BC").and_then(|text| text.split_once('-')) {
            return Self::from_iso(&format!("{:+07}-{rest}", 1 - i32::from(year.parse::<u16>().ok()?)));
        }
        if let Some((year, rest)) = text.strip_prefix('-').and_then(|text| text.split_once('-')) {
            return Self::from_iso(&format!("-{year:0>6}-{rest}"));
        }
        Self::from_iso(text)
    }

    fn from_iso(text: &str) -> Option<Self> {
        let pieces = Pieces::parse(text).ok()?;
        let local = pieces.date().to_datetime(pieces.time().unwrap_or(Time::MIN));
        Some(Self { local, offset: pieces.to_numeric_offset() })
    }

    /// Returns the instant. `zone` applies if the text had no offset.
    pub(crate) fn instant(self, zone: &TimeZone) -> Nanos {
        match self.offset {
            Some(offset) => since_epoch(self.local) - offset_nanos(offset),
            None => to_instant(self.local, zone),
        }
    }

    /// Returns the local time in `zone`. A text without an offset is a local time already.
    pub(crate) fn in_zone(self, zone: &TimeZone) -> Option<DateTime> {
        if self.offset.is_some() { to_local(self.instant(zone), zone) } else { Some(self.local) }
    }
}

pub(crate) fn format_date(date: Date) -> String {
    with_era(date, |_| ())
}

pub(crate) fn format_timestamp(time: DateTime) -> String {
    with_era(time.date(), |text| {
        let _ = write!(text, " {}", time.time());
    })
}

/// Splits a time after the year 9999, where the calendar library ends, into its date and its time of day.
pub(crate) fn format_distant(nanos: Nanos) -> Option<(String, Time)> {
    const FOUR_CENTURIES: Nanos = 146_097 * DAY;
    if nanos < 0 || from_epoch(nanos).is_some() {
        return None;
    }
    let time = from_epoch(nanos % FOUR_CENTURIES)?;
    let year = Nanos::from(time.year()) + 400 * (nanos / FOUR_CENTURIES);
    Some((format!("{year}-{:02}-{:02}", time.month(), time.day()), time.time()))
}

fn with_era(date: Date, append: impl FnOnce(&mut String)) -> String {
    let mut text = String::with_capacity(32);
    let is_bc = date.year() < 1;
    let _ = match is_bc {
        true => write!(text, "{:04}-{:02}-{:02}", 1 - date.year(), date.month(), date.day()),
        false => write!(text, "{date}"),
    };
    append(&mut text);
    text + if is_bc { " BC" } else { "" }
}

/// Formats a time of day or a duration, which may be negative or longer than a day.
pub(crate) fn format_time(nanos: Nanos) -> String {
    let (sign, seconds) = (if nanos < 0 { "-" } else { "" }, nanos.abs() / SECOND);
    let (hours, minutes) = (seconds / 3600, seconds / 60 % 60);
    let text = format!("{sign}{hours:02}:{minutes:02}:{:02}.{:09}", seconds % 60, nanos.abs() % SECOND);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Parses a time of day, up to 24:00:00.
pub(crate) fn parse_time(text: &str) -> Option<Nanos> {
    if text == "24:00:00" { Some(DAY) } else { Some(text.parse::<Time>().ok()?.duration_since(Time::MIN).as_nanos()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_survive_a_round_trip() {
        let zone = TimeZone::get("Europe/Berlin").unwrap();
        for text in ["9999-12-31 23:59:59.999999", "0044-03-15 12:00:00 BC", "1969-12-31 23:59:59.5"] {
            let instant = Parsed::new(text).unwrap().instant(&zone);
            assert_eq!(format_timestamp(to_local(instant, &zone).unwrap()), text);
        }
    }

    #[test]
    fn a_change_of_the_clocks_never_moves_a_time_forward() {
        let zone = TimeZone::get("Europe/Berlin").unwrap();
        for text in ["2024-03-31 02:30:00", "2024-10-27 02:30:00"] {
            let local = Parsed::new(text).unwrap().local;
            assert!(to_local(to_instant(local, &zone), &zone).unwrap() <= local);
        }
    }

    #[test]
    fn times_may_be_negative_or_longer_than_a_day() {
        assert_eq!([0, DAY, -2 * DAY - MILLISECOND].map(format_time), ["00:00:00", "24:00:00", "-48:00:00.001"]);
    }
}
