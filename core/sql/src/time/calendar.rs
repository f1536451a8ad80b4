//! The proleptic Gregorian calendar, for every `i64` of milliseconds.

use tidelog_text::calendar::Calendar;

pub(crate) const DAY_MS: i64 = 86_400_000;

/// Returns the length of a unit such as `SECOND` or `SECONDS`.
pub(crate) fn unit_millis(name: &str) -> Option<i64> {
    Some(match name.strip_suffix('S').unwrap_or(name) {
        "MILLISECOND" => 1,
        "SECOND" => 1_000,
        "MINUTE" => 60_000,
        "HOUR" => 3_600_000,
        "DAY" => DAY_MS,
        _ => return None,
    })
}

/// Returns the days since 1970. Months and days count from 1.
pub(crate) fn days_from_date(year: i64, month: i64, day: i64) -> i64 {
    Calendar::GREGORIAN.days([year, month, day])
}

pub(super) fn days_in_month(year: i64, month: i64) -> i64 {
    if month == 12 { 31 } else { days_from_date(year, month + 1, 1) - days_from_date(year, month, 1) }
}

/// A local date and time.
pub(crate) struct Civil {
    pub(crate) year: i64,
    pub(crate) month: i64,
    pub(crate) day: i64,
    /// Since 1970.
    pub(crate) days: i64,
    /// Since midnight.
    pub(crate) millis: i64,
}

impl Civil {
    pub(crate) fn new(millis: i64) -> Self {
        let days = millis.div_euclid(DAY_MS);
        let [year, month, day] = Calendar::GREGORIAN.date(days);
        Self { year, month, day, days, millis: millis.rem_euclid(DAY_MS) }
    }

    /// Returns the hour, minute, second and millisecond.
    pub(crate) fn clock(&self) -> [i64; 4] {
        [self.millis / 3_600_000, self.millis / 60_000 % 60, self.millis / 1_000 % 60, self.millis % 1_000]
    }

    /// 0 is Sunday.
    pub(super) fn weekday(&self) -> i64 {
        (self.days + 4).rem_euclid(7)
    }

    /// Returns the week-based year and the week. Weeks start on Sunday, and week 1 contains 1 January.
    pub(super) fn week(&self) -> (i64, i64) {
        let saturday = self.days - self.weekday() + 6;
        let year = self.year + i64::from(saturday >= days_from_date(self.year + 1, 1, 1));
        (year, (saturday - days_from_date(year, 1, 1)) / 7 + 1)
    }
}
