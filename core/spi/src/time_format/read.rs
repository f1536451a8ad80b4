//! Parses times as leniently as Java does.

use super::calendar::{DAY, day, weekday};
use super::{DAYS, ERAS, HALVES, MONTHS, Part};

/// Two-digit years below this are in the 2000s.
const CENTURY: i64 = 50;
/// The numeric pattern letters. A number that is directly followed by one is limited to its pattern width.
const NUMBERS: &str = "yYwWDdFuHkKhmsS";
/// Named zones and their UTC offsets in hours.
const ZONES: [(&str, i64); 10] = [
    ("UTC", 0),
    ("GMT", 0),
    ("EST", -5),
    ("EDT", -4),
    ("CST", -6),
    ("CDT", -5),
    ("MST", -7),
    ("MDT", -6),
    ("PST", -8),
    ("PDT", -7),
];

/// The day field. If the text has both kinds, the last one wins.
enum Day {
    OfMonth(i64),
    OfYear(i64),
}

/// The fields parsed so far.
#[derive(Default)]
struct Fields {
    before_christ: bool,
    year: Option<i64>,
    /// Zero-based.
    month: i64,
    day: Option<Day>,
    /// 0 is Sunday.
    weekday: Option<i64>,
    /// On the 24-hour clock.
    hour: Option<i64>,
    /// On the 12-hour clock.
    hour_of_half_day: i64,
    afternoon: bool,
    minute: i64,
    second: i64,
    milli: i64,
    /// The UTC offset in minutes.
    zone: i64,
}

pub(super) fn read(parts: &[Part], text: &str) -> Option<i64> {
    let text = text.as_bytes();
    let mut fields = Fields::default();
    let mut at = 0;
    for (nth, part) in parts.iter().enumerate() {
        match part {
            Part::Text(literal) => {
                text.get(at..)?.starts_with(literal.as_bytes()).then_some(())?;
                at += literal.len();
            }
            Part::Field(letter, count) => {
                let is_adjacent = matches!(parts.get(nth + 1), Some(Part::Field(letter, count))
                    if NUMBERS.contains(*letter) || ("ML".contains(*letter) && *count < 3));
                let end = if is_adjacent { at + count } else { text.len() };
                at = fields.read(text, at, end, *letter, *count)?;
            }
        }
    }
    Some(fields.millis())
}

impl Fields {
    /// Parses one pattern field and returns the offset after it. A number does not extend past `end`.
    fn read(&mut self, text: &[u8], at: usize, end: usize, letter: char, count: usize) -> Option<usize> {
        let blanks = text.get(at..)?.iter().take_while(|letter| matches!(letter, b' ' | b'\t')).count();
        let start = at + blanks;
        match letter {
            'G' => return name(text, at, &ERAS, 2).map(|(era, end)| (self.before_christ = era == 0, end).1),
            'M' | 'L' if count > 2 => {
                return name(text, at, &MONTHS, 3).map(|(month, end)| (self.month = month as i64, end).1);
            }
            'E' => return name(text, at, &DAYS, 3).map(|(day, end)| (self.weekday = Some(day as i64), end).1),
            'a' => return name(text, at, &HALVES, 2).map(|(half, end)| (self.afternoon = half == 1, end).1),
            'z' | 'Z' | 'X' => {
                let (zone, end) = if letter == 'X' { iso_zone(text, start, count) } else { zone(text, start) }?;
                self.zone = zone;
                return Some(end);
            }
            _ => {}
        }
        let (value, end) = number(text.get(..end)?, start)?;
        match letter {
            'y' => {
                let is_short = count <= 2 && end - start == 2 && text[start].is_ascii_digit();
                let century = if value < CENTURY { 2000 } else { 1900 };
                self.year = Some(if is_short { century + value } else { value });
            }
            'M' | 'L' => self.month = value - 1,
            'd' => self.day = Some(Day::OfMonth(value)),
            'D' => self.day = Some(Day::OfYear(value)),
            'u' => self.weekday = Some(value % 7),
            'H' => self.hour = Some(value),
            'k' => self.hour = Some(if value == 24 { 0 } else { value }),
            'K' => self.hour_of_half_day = value,
            'h' => self.hour_of_half_day = if value == 12 { 0 } else { value },
            'm' => self.minute = value,
            's' => self.second = value,
            'S' => self.milli = value,
            _ => return None,
        }
        Some(end)
    }

    /// Returns milliseconds since the Unix epoch. Overflow wraps around, as in Java.
    fn millis(&self) -> i64 {
        let year = self.year.unwrap_or(1970);
        let year = if self.before_christ { 1 - year } else { year };
        let day = match self.day {
            Some(Day::OfYear(of_year)) => day(year, 0, of_year - 1),
            Some(Day::OfMonth(of_month)) => day(year, self.month, of_month - 1),
            // Default to the first day of the month that has the parsed weekday.
            None => {
                let first = day(year, self.month, 0);
                first + self.weekday.map_or(0, |wanted| (wanted - weekday(first) as i64).rem_euclid(7))
            }
        };
        let hour = self.hour.unwrap_or(self.hour_of_half_day + if self.afternoon { 12 } else { 0 });
        let seconds = (hour * 60 + self.minute - self.zone) * 60 + self.second;
        day.wrapping_mul(DAY).wrapping_add(seconds * 1_000 + self.milli)
    }
}

/// Matches one of `names`, in full or abbreviated to `short` letters, ignoring case. Returns its index and the offset
/// after it.
fn name(text: &[u8], at: usize, names: &[&str], short: usize) -> Option<(usize, usize)> {
    let matches_at =
        |name: &str| text.get(at..at + name.len()).is_some_and(|it| it.eq_ignore_ascii_case(name.as_bytes()));
    let ends = |name: &str| [name, &name[..short]].into_iter().find(|name| matches_at(name)).map(str::len);
    names.iter().enumerate().find_map(|(nth, name)| Some((nth, at + ends(name)?)))
}

/// Parses a signed integer and returns it with the offset after it. Values beyond 32 bits wrap around.
fn number(text: &[u8], at: usize) -> Option<(i64, usize)> {
    let is_negative = text.get(at) == Some(&b'-');
    let start = at + usize::from(is_negative);
    let digits = text.get(start..)?.iter().take_while(|digit| digit.is_ascii_digit()).count();
    let digits = std::str::from_utf8(&text[start..start + digits]).ok().filter(|digits| !digits.is_empty())?;
    let value = digits.parse::<i64>().map_or(i32::MAX, |value| value as i32);
    let value = i64::from(value);
    Some((if is_negative { -value } else { value }, start + digits.len()))
}

/// Parses `GMT`, `GMT+1:00`, `+0100` or a zone name. Returns the UTC offset in minutes and the end of the match.
fn zone(text: &[u8], at: usize) -> Option<(i64, usize)> {
    if let Some(sign) = sign(text, at) {
        return hours(text, at + 1, 2, false).map(|(minutes, end)| (sign * minutes, end));
    }
    let (nth, end) = name(text, at, &ZONES.map(|(name, _)| name), 3)?;
    match sign(text, end) {
        Some(sign) if ZONES[nth].0 == "GMT" => {
            hours(text, end + 1, 1, true).map(|(minutes, end)| (sign * minutes, end))
        }
        _ => Some((ZONES[nth].1 * 60, end)),
    }
}

/// Parses `Z` or an ISO 8601 offset: `+01`, `+0100` or `+01:00` for a `count` of 1, 2 or 3.
fn iso_zone(text: &[u8], at: usize, count: usize) -> Option<(i64, usize)> {
    if text.get(at) == Some(&b'Z') {
        return Some((0, at + 1));
    }
    let sign = sign(text, at)?;
    if count == 1 {
        let hours = two_digits(text, at + 1)?;
        return (hours < 24).then_some((sign * hours * 60, at + 3));
    }
    hours(text, at + 1, 2, count == 3).map(|(minutes, end)| (sign * minutes, end))
}

fn sign(text: &[u8], at: usize) -> Option<i64> {
    match text.get(at)? {
        b'+' => Some(1),
        b'-' => Some(-1),
        _ => None,
    }
}

/// Parses hours, a colon if `colon` is set, and minutes. Returns the total minutes and the end of the match.
fn hours(text: &[u8], at: usize, digits_min: usize, colon: bool) -> Option<(i64, usize)> {
    let one_digit = || (digits_min == 1).then(|| two_digits(&[b'0', *text.get(at)?], 0)).flatten();
    let (hours, end) = two_digits(text, at).map(|hours| (hours, at + 2)).or_else(|| Some((one_digit()?, at + 1)))?;
    let end = if colon { (text.get(end) == Some(&b':')).then_some(end + 1)? } else { end };
    let minutes = two_digits(text, end)?;
    (hours < 24 && minutes < 60).then_some((hours * 60 + minutes, end + 2))
}

fn two_digits(text: &[u8], at: usize) -> Option<i64> {
    let digits = text.get(at..at + 2)?;
    digits.iter().all(u8::is_ascii_digit).then(|| i64::from((digits[0] - b'0') * 10 + digits[1] - b'0'))
}
