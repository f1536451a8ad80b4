//! Parses times in the formats of Kafka's tools: `2026-03-01T12:00:00.000` (UTC unless an offset follows), or
//! milliseconds since the Unix epoch.

const EXAMPLE: &str =
    "expected 2026-03-01T12:00:00.000 (UTC), 2026-03-01T12:00:00+01:00, or milliseconds since the Unix epoch";

/// Returns milliseconds since the Unix epoch.
pub(super) fn parse(text: &str) -> Result<i64, String> {
    let millis = text.parse::<i64>().ok().or_else(|| date(text));
    millis.filter(|millis| *millis >= 0).ok_or_else(|| EXAMPLE.to_owned())
}

fn date(text: &str) -> Option<i64> {
    let (date, time) = text.split_once('T')?;
    let (time, offset) = match time.find(['Z', '+', '-']) {
        None => (time, 0),
        Some(at) => (&time[..at], offset(&time[at..])?),
    };
    let [year, month, day] = numbers(date, '-')?;
    let (seconds, millis) = match time.split_once('.') {
        None => (time, 0),
        Some((seconds, fraction)) if (1..=3).contains(&fraction.len()) => {
            (seconds, number(fraction)? * 10_i64.pow(3 - u32::try_from(fraction.len()).ok()?))
        }
        Some(_) => return None,
    };
    let [hour, minute, second] = numbers(seconds, ':')?;
    let leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let days = [31, 28 + i64::from(leap), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
    let month = usize::try_from(month).ok().filter(|month| (1..=12).contains(month))?;
    let valid = (1970..10_000).contains(&year) && (1..=days[month - 1]).contains(&day);
    if !valid || hour > 23 || minute > 59 || second > 59 {
        return None;
    }
    let leaps = |year: i64| year / 4 - year / 100 + year / 400;
    let days = (year - 1970) * 365 + leaps(year - 1) - leaps(1969) + days[..month - 1].iter().sum::<i64>() + day - 1;
    Some(((days * 24 + hour) * 60 + minute - offset) * 60_000 + second * 1_000 + millis)
}

/// Parses a UTC offset (`Z`, `+01:00` or `-0330`) into minutes.
fn offset(text: &str) -> Option<i64> {
    let digits: String = text[1..].chars().filter(|it| *it != ':').collect();
    match (&text[..1], digits.len()) {
        ("Z", 0) => Some(0),
        (sign @ ("+" | "-"), 4) => {
            let minutes = number(digits.get(..2)?)? * 60 + number(digits.get(2..)?)?;
            Some(if sign == "-" { -minutes } else { minutes })
        }
        _ => None,
    }
}

fn numbers(text: &str, separator: char) -> Option<[i64; 3]> {
    let all: Option<Vec<i64>> = text.split(separator).map(number).collect();
    all?.try_into().ok()
}

fn number(text: &str) -> Option<i64> {
    text.parse().ok().filter(|_| text.bytes().all(|byte| byte.is_ascii_digit()))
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
        ] {
            assert_eq!(parse(text), Ok(millis), "{text}");
        }
        for invalid in [
            "",
            "x",
            "-1",
            "2026-02-29T00:00:00",
            "2026-13-01T00:00:00",
            "2026-01-01",
            "2026-01-01T24:00:00",
            "2026-01-01T00:00:00+1é2",
        ] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
