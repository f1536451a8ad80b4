//! Converts between day numbers and dates like `java.util.GregorianCalendar`: Gregorian from 15 October 1582, and
//! Julian before that.

pub(super) const DAY: i64 = 86_400_000;
/// The first day of the Gregorian calendar, in days since 1970.
const GREGORIAN: i64 = -141_427;

/// The parameters of a calendar. Years start in March, so that a leap day is the last day of its year.
///
/// `zero` is the start of year 0 in days since 1970. The leap-year cycle repeats after `years` years, which is `days`
/// days. `centuries` is 1 if the century rule applies.
struct Calendar {
    zero: i64,
    years: i64,
    days: i64,
    centuries: i64,
}

const NEW: Calendar = Calendar { zero: -719_468, years: 400, days: 146_097, centuries: 1 };
const OLD: Calendar = Calendar { zero: -719_470, years: 4, days: 1_461, centuries: 0 };

impl Calendar {
    /// Returns the year, the zero-based month and the one-based day of the month.
    fn date(&self, day: i64) -> (i64, usize, i64) {
        let (cycle, day) = ((day - self.zero).div_euclid(self.days), (day - self.zero).rem_euclid(self.days));
        let leaps = day / 1_460 - self.centuries * (day / 36_524 - day / 146_096);
        let year = (day - leaps) / 365;
        let day = day - self.start(year);
        let month = (5 * day + 2) / 153;
        let january = month >= 10;
        let month_in_year = if january { month - 10 } else { month + 2 };
        (cycle * self.years + year + i64::from(january), month_in_year as usize, day - (153 * month + 2) / 5 + 1)
    }

    /// Returns the first day of a year within a cycle, in days since the start of the cycle.
    fn start(&self, year: i64) -> i64 {
        365 * year + year / 4 - self.centuries * (year / 100)
    }

    /// Returns the first day of a zero-based month, in days since 1970.
    fn first(&self, year: i64, month: i64) -> i64 {
        let (year, month) = if month < 2 { (year - 1, month + 10) } else { (year, month - 2) };
        let (cycle, year) = (year.div_euclid(self.years), year.rem_euclid(self.years));
        self.zero + cycle * self.days + self.start(year) + (153 * month + 2) / 5
    }
}

/// Returns the day `after` days past the first of a zero-based month, in days since 1970. Months above 11 roll over
/// into later years.
pub(super) fn day(year: i64, month: i64, after: i64) -> i64 {
    let (year, month) = (year + month.div_euclid(12), month.rem_euclid(12));
    let new = NEW.first(year, month) + after;
    if year >= 1582 && new >= GREGORIAN { new } else { OLD.first(year, month) + after }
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
        let (year, month, day) = if days < GREGORIAN { OLD.date(days) } else { NEW.date(days) };
        Self { year, month, day, millis: millis.rem_euclid(DAY), days }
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
