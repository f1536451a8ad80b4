//! Parses times: `2026-03-01T12:00:00.000` (UTC unless an offset follows) as in Kafka's tools, or a Unix time.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

const FORMAT: &str = "%Y-%m-%dT%H:%M:%S%.f";

const EXAMPLE: &str = "expected 2026-03-01T12:00:00.000 (UTC), 2026-03-01T12:00:00+01:00, or a Unix time of 10, 13, 16 \
                       or 19 digits";

/// Returns milliseconds since the Unix epoch.
pub fn parse(text: &str) -> Result<i64, String> {
    let millis = match text.parse::<i64>() {
        Ok(number) => unix_time(number, text.len()),
        Err(_) => date(text),
    };
    millis.filter(|millis| *millis >= 0).ok_or_else(|| EXAMPLE.to_owned())
}

/// From 2001 to 2262, the number of digits tells the unit. Any other number could be a year, a date without dashes, a
/// duration or an offset.
fn unix_time(number: i64, digits: usize) -> Option<i64> {
    match digits {
        _ if number < 0 => None,
        10 => Some(number * 1_000),
        13 => Some(number),
        16 => Some(number / 1_000),
        19 => Some(number / 1_000_000),
        // Scripts pass these to mean the beginning.
        _ if number <= 1 => Some(number),
        _ => None,
    }
}

fn date(text: &str) -> Option<i64> {
    // A time zone name without an offset must not be read as UTC.
    let without_offset = || text.parse::<DateTime>().ok().filter(|_| !text.contains('['));
    // Kafka's tools also accept numbers without leading zeros.
    let unpadded = || DateTime::strptime(FORMAT, text).ok();
    let in_utc = || Offset::UTC.to_timestamp(without_offset().or_else(unpadded)?).ok();
    let with_offset = text.parse().or_else(|_| Timestamp::strptime(format!("{FORMAT}%:z"), text));
    with_offset.ok().or_else(in_utc).map(Timestamp::as_millisecond)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn parses_the_time_formats_of_kafkas_tools() {
        for (text, millis) in [
            ("0", 0),
            ("1766361600", 1_766_361_600_000),
            ("1766361600001", 1_766_361_600_001),
            ("1766361600001000", 1_766_361_600_001),
            ("1766361600001000000", 1_766_361_600_001),
            ("1970-01-01T00:00:00", 0),
            ("2026-12-23T07:16:25.5", 1_798_010_185_500),
            ("2024-02-29T23:59:59.999Z", 1_709_251_199_999),
            ("2024-03-01T01:00:00+01:00", 1_709_251_200_000),
            ("2024-02-29T19:00:00-0500", 1_709_251_200_000),
            ("2024-03-01", 1_709_251_200_000),
            ("2024-03-01 01:00:00.000001+01", 1_709_251_200_000),
            ("2024-3-1T0:0:0", 1_709_251_200_000),
        ] {
            assert_eq!(parse(text), Ok(millis), "{text}");
        }
        for invalid in [
            "",
            "x",
            "-1",
            "60",
            "2026",
            "20260301",
            "20260301120000",
            "2026-02-29T00:00:00",
            "2026-13-01T00:00:00",
            "2026-01-01T00:00:00[Europe/Berlin]",
            "2026-01-01T24:00:00",
            "2026-01-01T00:00:00+1é2",
        ] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
