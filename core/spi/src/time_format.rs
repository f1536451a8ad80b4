//! Formats and parses times with `java.text.SimpleDateFormat` patterns, in UTC and English.
//!
//! The results match Java's, including its lenient parsing: trailing text is ignored, and day 32 rolls over into the
//! next month. There are two differences:
//!
//! - Two-digit years map to 1950-2049, because this module has no clock. Java uses the 80 years before and the 20 years
//!   after the current date.
//! - The only named zones are UTC, GMT and those of North America.

mod calendar;
mod read;

use std::fmt::Write as _;

use calendar::Moment;

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const DAYS: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
const HALVES: [&str; 2] = ["AM", "PM"];
const ERAS: [&str; 2] = ["BC", "AD"];
/// The supported pattern letters.
const LETTERS: &str = "GyYMLwWDdFEuaHkKhmsSzZX";

/// A compiled date and time pattern.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TimeFormat {
    parts: Vec<Part>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Part {
    /// Literal text.
    Text(String),
    /// A pattern letter and its repeat count.
    Field(char, usize),
}

impl TimeFormat {
    /// Compiles a pattern such as `yyyy-MM-dd'T'HH:mm:ss.SSSXXX`.
    ///
    /// # Errors
    ///
    /// Fails on an unknown pattern letter, more than three `X`, or an unterminated quote.
    pub fn new(pattern: &str) -> Result<Self, String> {
        let mut parts: Vec<Part> = Vec::new();
        let text = |parts: &mut Vec<Part>, letter: char| match parts.last_mut() {
            Some(Part::Text(text)) => text.push(letter),
            _ => parts.push(Part::Text(letter.to_string())),
        };
        let mut quoted = false;
        let mut rest = pattern.chars().peekable();
        while let Some(letter) = rest.next() {
            match letter {
                '\'' if rest.next_if_eq(&'\'').is_some() => text(&mut parts, '\''),
                '\'' => quoted = !quoted,
                'a'..='z' | 'A'..='Z' if !quoted => {
                    if !LETTERS.contains(letter) {
                        return Err(format!("unknown pattern letter {letter:?}; put literal text in single quotes"));
                    }
                    let mut count = 1;
                    while rest.next_if_eq(&letter).is_some() {
                        count += 1;
                    }
                    if letter == 'X' && count > 3 {
                        return Err("a time zone may have at most three X letters".to_owned());
                    }
                    parts.push(Part::Field(letter, count));
                }
                _ => text(&mut parts, letter),
            }
        }
        if quoted {
            return Err("unterminated single quote; write two for a literal quote".to_owned());
        }
        Ok(Self { parts })
    }

    /// Formats milliseconds since the Unix epoch.
    pub fn write(&self, millis: i64) -> String {
        let moment = Moment::new(millis);
        let mut out = String::new();
        for part in &self.parts {
            match part {
                Part::Text(text) => out.push_str(text),
                Part::Field(letter, count) => field(&mut out, &moment, *letter, *count),
            }
        }
        out
    }

    /// Parses a time into milliseconds since the Unix epoch. Returns `None` if the start of the text does not match the
    /// pattern. Week fields can be formatted but not parsed.
    pub fn read(&self, text: &str) -> Option<i64> {
        read::read(&self.parts, text)
    }
}

/// Formats one pattern field.
fn field(out: &mut String, moment: &Moment, letter: char, count: usize) {
    let name = |name: &str| if count < 4 { name[..3].to_owned() } else { name.to_owned() };
    let year = if moment.year > 0 { moment.year } else { 1 - moment.year };
    let (hour, minutes) = (moment.millis / 3_600_000, moment.millis / 60_000);
    let number = match letter {
        'G' => return out.push_str(ERAS[usize::from(moment.year > 0)]),
        'M' | 'L' if count > 2 => return out.push_str(&name(MONTHS[moment.month])),
        'E' => return out.push_str(&name(DAYS[moment.weekday()])),
        'a' => return out.push_str(HALVES[usize::from(hour >= 12)]),
        'z' => return out.push_str(if count < 4 { "UTC" } else { "Coordinated Universal Time" }),
        'Z' => return out.push_str("+0000"),
        'X' => return out.push('Z'),
        'y' if count == 2 => year % 100,
        'y' => year,
        'Y' if count == 2 => moment.week().0 % 100,
        'Y' => moment.week().0,
        'M' | 'L' => moment.month as i64 + 1,
        'w' => moment.week().1,
        'W' => moment.week_of_month(),
        'D' => moment.day_of_year(),
        'd' => moment.day,
        'F' => (moment.day - 1) / 7 + 1,
        'u' => (moment.weekday() as i64 + 6) % 7 + 1,
        'H' => hour,
        'k' => (hour + 23) % 24 + 1,
        'K' => hour % 12,
        'h' => (hour + 11) % 12 + 1,
        'm' => minutes % 60,
        's' => moment.millis / 1_000 % 60,
        _ => moment.millis % 1_000,
    };
    // The sign precedes the padding and does not count towards the width.
    let sign = if number < 0 { "-" } else { "" };
    write!(out, "{sign}{:0>count$}", number.unsigned_abs()).expect("writing to a String cannot fail");
}
