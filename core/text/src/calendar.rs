//! Converts between dates and days since 1970. The module is public only for tidelog's own crates.

/// A proleptic calendar. Its years start in March, so that a leap day is the last day of its year.
#[derive(Clone, Copy, Debug)]
pub struct Calendar {
    /// The start of year 0, in days since 1970.
    zero: i64,
    /// The years and the days after which the leap years repeat.
    years: i64,
    days: i64,
    /// 1 if the century rule applies.
    centuries: i64,
}

impl Calendar {
    /// The calendar of ISO 8601.
    pub const GREGORIAN: Self = Self { zero: -719_468, years: 400, days: 146_097, centuries: 1 };
    /// The calendar that Java's old classes use before 15 October 1582.
    pub const JULIAN: Self = Self { zero: -719_470, years: 4, days: 1_461, centuries: 0 };

    /// Returns the year, the month and the day. Months and days count from 1.
    #[inline]
    pub fn date(self, days: i64) -> [i64; 3] {
        let cycle = (days - self.zero).div_euclid(self.days);
        let of_cycle = (days - self.zero).rem_euclid(self.days);
        let leaps = of_cycle / 1_460 - self.centuries * (of_cycle / 36_524 - of_cycle / 146_096);
        let year = (of_cycle - leaps) / 365;
        let of_year = of_cycle - self.start(year);
        let month = (5 * of_year + 2) / 153;
        [cycle * self.years + year + i64::from(month >= 10), (month + 2) % 12 + 1, of_year - (153 * month + 2) / 5 + 1]
    }

    /// The inverse of [`Self::date`]. A day beyond its month continues in the next.
    #[inline]
    pub fn days(self, [year, month, day]: [i64; 3]) -> i64 {
        let year = year - i64::from(month < 3);
        let of_year = (153 * (month + 9).rem_euclid(12) + 2) / 5 + day - 1;
        self.zero + year.div_euclid(self.years) * self.days + self.start(year.rem_euclid(self.years)) + of_year
    }

    /// Returns the days from the start of a cycle to one of its years.
    #[inline]
    fn start(self, year: i64) -> i64 {
        365 * year + year / 4 - self.centuries * (year / 100)
    }
}
