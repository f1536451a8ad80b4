//! Parses times in the formats of Kafka's tools: `2026-03-01T12:00:00.000` (UTC unless an offset follows), or
//! milliseconds since the Unix epoch.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

const FORMAT: &str = "%Y-%m-%dT%H:%M:%S%.f";

const EXAMPLE: &str =
    "expected 2026-03-01T12:00:00.000 (UTC), 2026-03-01T12:00:00+01:00, or milliseconds since the Unix epoch";

/// Returns milliseconds since the Unix epoch.
pub fn parse(text: &str) -> Result<i64, String> {
    let millis = text.parse::<i64>().ok().or_else(|| date(text));
    millis.filter(|millis| *millis >= 0).ok_or_else(|| EXAMPLE.to_owned())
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
            ("1766361600000", 1_766_361_600_000),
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
