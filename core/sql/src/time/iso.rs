//! The ISO 8601 texts of casts and literals. The parts at the end may be left out, as in `2024-05`.

use super::calendar::{Civil, DAY_MS, days_from_date, days_in_month};
use super::zone::read_offset;

pub(crate) fn format_date(days: i32) -> String {
    date(&Civil::new(i64::from(days) * DAY_MS))
}

fn date(civil: &Civil) -> String {
    let sign = match civil.year {
        ..0 => "-",
        10_000.. => "+",
        _ => "",
    };
    format!("{sign}{:04}-{:02}-{:02}", civil.year.abs(), civil.month, civil.day)
}

/// Like ksqlDB, leaves out the milliseconds, and the seconds if they are zero.
pub(crate) fn format_time(millis: i32) -> String {
    match Civil::new(millis.into()).clock() {
        [hour, minute, 0, _] => format!("{hour:02}:{minute:02}"),
        [hour, minute, second, _] => format!("{hour:02}:{minute:02}:{second:02}"),
    }
}

pub(crate) fn format_timestamp(millis: i64) -> String {
    let civil = Civil::new(millis);
    let [hour, minute, second, milli] = civil.clock();
    format!("{}T{hour:02}:{minute:02}:{second:02}.{milli:03}", date(&civil))
}

fn number(text: &str, digits: usize, maximum: i64) -> Option<i64> {
    if text.len() != digits || !text.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    text.parse().ok().filter(|number| *number <= maximum)
}

pub(crate) fn parse_date(text: &str) -> Option<i32> {
    let mut parts = text.splitn(3, '-');
    let year = number(parts.next()?, 4, 9_999)?;
    let month = number(parts.next().unwrap_or("01"), 2, 12)?;
    let day = number(parts.next().unwrap_or("01"), 2, days_in_month(year, month))?;
    (month > 0 && day > 0).then(|| days_from_date(year, month, day) as i32)
}

pub(crate) fn parse_time(text: &str) -> Option<i32> {
    if text.contains(':') { parse_partial_time(text) } else { None }
}

fn parse_partial_time(text: &str) -> Option<i32> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let mut parts = whole.splitn(3, ':');
    let mut seconds = 0;
    for maximum in [23, 59, 59] {
        seconds = seconds * 60 + number(parts.next().unwrap_or("00"), 2, maximum)?;
    }
    let nanos = number(&format!("{fraction:0<9}"), 9, i64::MAX)?;
    Some((seconds * 1_000 + nanos / 1_000_000) as i32)
}

pub(crate) fn parse_timestamp(text: &str) -> Option<i64> {
    let (date, time) = text.split_once(['T', ' ']).unwrap_or((text, ""));
    let (time, zone) = time.split_at(time.find(['+', '-', 'Z']).unwrap_or(time.len()));
    let (offset, "") = read_offset(if zone.is_empty() { "Z" } else { zone })? else { return None };
    let time = match time {
        "" => 0,
        "24" | "24:00" | "24:00:00" => DAY_MS,
        _ => parse_partial_time(time)?.into(),
    };
    Some(i64::from(parse_date(date)?) * DAY_MS + time - offset)
}
