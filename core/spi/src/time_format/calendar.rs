//! Converts between day numbers and dates like `java.util.GregorianCalendar`: Gregorian from 15 October 1582, and
//! Julian before that.

use tidelog_text::calendar::Calendar;

pub(super) const DAY: i64 = 86_400_000;
/// The first day of the Gregorian calendar, in days since 1970.
const GREGORIAN: i64 = -141_427;

/// Returns the day `after` days past the first of a zero-based month, in days since 1970. Months above 11 roll over
/// into later years.
pub(super) fn day(year: i64, month: i64, after: i64) -> i64 {
    let date @ [year, ..] = [year + month.div_euclid(12), month.rem_euclid(12) + 1, after + 1];
    let new = Calendar::GREGORIAN.days(date);
    if year >= 1582 && new >= GREGORIAN { new } else { Calendar::JULIAN.days(date) }
}

/// A timestamp split into calendar fields.
pub(super) struct Moment {
    /// Year 0 is 1 BC.
    pub(super) year: i64,
    /// Zero-based.
    pub(super) month: usize,
    /// One-based.
    pub(super) day: i64,
    /// Milliseconds since midnight.
    pub(super) millis: i64,
    days: i64,
}

impl Moment {
    pub(super) fn new(millis: i64) -> Self {
        let days = millis.div_euclid(DAY);
        let [year, month, day] = if days < GREGORIAN { Calendar::JULIAN } else { Calendar::GREGORIAN }.date(days);
        Self { year, month: month as usize - 1, day, millis: millis.rem_euclid(DAY), days }
    }

    /// 0 is Sunday.
    pub(super) fn weekday(&self) -> usize {
        weekday(self.days)
    }

    pub(super) fn day_of_year(&self) -> i64 {
        self.days - day(self.year, 0, 0) + 1
    }

    /// Returns the week-based year and the week number. Weeks start on Sunday, and week 1 contains 1 January.
    pub(super) fn week(&self) -> (i64, i64) {
        let next = day(self.year + 1, 0, 0);
        if self.days >= next - weekday(next) as i64 {
            return (self.year + 1, 1);
        }
        let first = day(self.year, 0, 0);
        (self.year, (self.days - first + weekday(first) as i64) / 7 + 1)
    }

    pub(super) fn week_of_month(&self) -> i64 {
        (self.day - 1 + weekday(self.days - self.day + 1) as i64) / 7 + 1
    }
}

/// 0 is Sunday.
pub(super) fn weekday(day: i64) -> usize {
    (day + 4).rem_euclid(7) as usize
}
