//! Parses a time with a pattern. Missing fields are those of 1970-01-01T00:00.

use super::calendar::{DAY_MS, days_from_date, days_in_month};
use super::pattern::{MONTHS, Part, TimePattern, WEEKDAYS};
use super::zone::{Zone, read_offset};
use crate::error::{DataError, excerpt};

/// Returns milliseconds since 1970. `zone` applies if the text names none.
pub(crate) fn parse(pattern: &TimePattern, text: &str, zone: &Zone) -> Result<i64, DataError> {
    let mut reader = Reader { rest: text, year: 1970, month: 1, day: 1, ..Reader::default() };
    let millis = reader.read(&pattern.parts).and_then(|()| reader.resolve(zone));
    millis.ok_or_else(|| DataError::new(format!("'{}' does not match the time pattern", excerpt(text))))
}

#[derive(Clone, Default)]
struct Reader<'a> {
    rest: &'a str,
    year: i64,
    month: i64,
    day: i64,
    day_of_year: Option<i64>,
    hour: i64,
    is_afternoon: bool,
    /// Since the start of the hour.
    millis: i64,
    zone: Option<Zone>,
    /// Whether the zone has been named by its standard time.
    is_standard: bool,
    /// It counts more than the zone.
    offset: Option<i64>,
}

/// Returns the number of digits of a field that always has the same number.
fn fixed_width(part: &Part) -> Option<usize> {
    match *part {
        Part::Field('S', count) => Some(count),
        Part::Field('y' | 'u' | 'Y' | 'M' | 'L' | 'd' | 'H' | 'h' | 'k' | 'K' | 'm' | 's' | 'w', 2) => Some(2),
        Part::Field('y' | 'u' | 'Y', 4) => Some(4),
        Part::Field('D', 3) => Some(3),
        _ => None,
    }
}

impl Reader<'_> {
    fn read(&mut self, parts: &[Part]) -> Option<()> {
        // The state at the start of each open section, and how many sections are being skipped.
        let mut saved = Vec::new();
        let mut skipped = 0;
        for (index, part) in parts.iter().enumerate() {
            match *part {
                Part::Open if skipped > 0 => skipped += 1,
                Part::Close if skipped > 0 => skipped -= 1,
                _ if skipped > 0 => {}
                Part::Open => saved.push(self.clone()),
                Part::Close => drop(saved.pop()),
                Part::Literal(letter) if self.skip(letter.encode_utf8(&mut [0; 4])) => {}
                Part::Field(letter, count) if self.field(letter, count, &parts[index + 1..]).is_some() => {}
                _ => {
                    *self = saved.pop()?;
                    skipped = 1;
                }
            }
        }
        self.rest.is_empty().then_some(())
    }

    fn skip(&mut self, text: &str) -> bool {
        let is_next = self.rest.get(..text.len()).is_some_and(|next| next.eq_ignore_ascii_case(text));
        if is_next {
            self.rest = &self.rest[text.len()..];
        }
        is_next
    }

    fn name(&mut self, names: &str, count: usize) -> Option<i64> {
        let found =
            names.split(' ').position(|name| self.skip(if count < 4 { name.get(..3).unwrap_or(name) } else { name }));
        Some(found? as i64)
    }

    fn field(&mut self, letter: char, count: usize, following: &[Part]) -> Option<()> {
        match letter {
            'M' | 'L' if count > 2 => self.month = self.name(MONTHS, count)? + 1,
            'E' => _ = self.name(WEEKDAYS, count)?,
            'G' => self.skip("AD").then_some(())?,
            'a' => self.is_afternoon = self.name("AM PM", count)? == 1,
            'X' | 'x' | 'Z' | 'O' => {
                let has_prefix = self.skip("GMT");
                let (offset, rest) = read_offset(self.rest).or(has_prefix.then_some((0, self.rest)))?;
                self.offset = Some(offset);
                self.rest = rest;
            }
            'V' | 'v' | 'z' => {
                let by_id = if letter == 'V' { Zone::read_id(self.rest, 0) } else { None };
                let found = by_id.map(|(zone, rest)| (zone, false, rest)).or_else(|| Zone::read_name(self.rest));
                let zone;
                (zone, self.is_standard, self.rest) = found?;
                self.zone = Some(zone);
            }
            _ => self.number(letter, count, following)?,
        }
        Some(())
    }

    fn number(&mut self, letter: char, count: usize, following: &[Part]) -> Option<()> {
        let available = self.rest.bytes().take_while(u8::is_ascii_digit).count();
        let reserved: usize = following.iter().map_while(fixed_width).sum();
        let width = fixed_width(&Part::Field(letter, count)).unwrap_or(available.saturating_sub(reserved));
        if width > available || width < count {
            return None;
        }
        let (digits, rest) = self.rest.split_at(width);
        let number: i64 = digits.parse().ok()?;
        self.rest = rest;
        match (letter, number) {
            ('y' | 'u' | 'Y', ..1_000_000) => self.year = if count == 2 { 2_000 + number } else { number },
            ('M' | 'L', 1..=12) => self.month = number,
            ('d', 1..=31) => self.day = number,
            ('D', 1..=366) => self.day_of_year = Some(number),
            ('H', 0..=24) | ('K', 0..=11) => self.hour = number,
            ('k', 1..=24) => self.hour = number % 24,
            ('h', 1..=12) => self.hour = number % 12,
            ('m', 0..=59) => self.millis += number * 60_000,
            ('s', 0..=59) => self.millis += number * 1_000,
            ('S', _) => self.millis += format!("{digits:0<3}")[..3].parse::<i64>().ok()?,
            ('n', ..1_000_000_000) => self.millis += number / 1_000_000,
            ('A', ..DAY_MS) => self.millis += number,
            _ => return None,
        }
        Some(())
    }

    fn resolve(&self, zone: &Zone) -> Option<i64> {
        let days = match self.day_of_year {
            Some(366) if days_in_month(self.year, 2) == 28 => return None,
            Some(day) => days_from_date(self.year, 1, day),
            // As in Java, 31 June is the last day of June.
            None => days_from_date(self.year, self.month, self.day.min(days_in_month(self.year, self.month))),
        };
        let hour = if self.is_afternoon && self.hour < 12 { self.hour + 12 } else { self.hour };
        let millis = hour * 3_600_000 + self.millis;
        let local = days * DAY_MS + millis;
        (millis <= DAY_MS).then(|| match self.offset {
            Some(offset) => local - offset,
            None => self.zone.as_ref().unwrap_or(zone).to_utc(local, self.is_standard),
        })
    }
}
