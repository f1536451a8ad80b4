//! Parses the values of flags. Each kind of value has one parser, so that all commands accept the same forms.

use std::ops::RangeInclusive;
use std::time::{SystemTime, UNIX_EPOCH};

const DURATION_UNITS: [(&str, u64); 7] =
    [("ms", 1), ("s", 1_000), ("m", 60_000), ("min", 60_000), ("h", 3_600_000), ("d", 86_400_000), ("w", 604_800_000)];

/// `K`, `M` and `G` are left out, because tools disagree on whether they are powers of 1,000 or of 1,024.
const SIZE_UNITS: [(&str, u64); 9] = [
    ("B", 1),
    ("kB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
];

/// rpk's names of client properties, each with Kafka's name.
const RPK_PROPERTIES: [(&str, &str); 6] = [
    ("brokers", "bootstrap.servers"),
    ("user", "sasl.username"),
    ("pass", "sasl.password"),
    ("tls.ca", "ssl.ca.location"),
    ("tls.cert", "ssl.certificate.location"),
    ("tls.key", "ssl.key.location"),
];

/// Adds up numbers that each have a unit, as in `1h30m`. Returns `None` unless the sum is a whole number.
fn quantity(text: &str, factor: impl Fn(&str) -> Option<u64>) -> Option<u64> {
    let mut rest = text.trim();
    let mut total: u64 = 0;
    loop {
        let (number, tail) = rest.split_at(rest.find(|it: char| it.is_ascii_alphabetic())?);
        let (unit, tail) = tail.split_at(tail.find(|it: char| !it.is_ascii_alphabetic()).unwrap_or(tail.len()));
        total = total.checked_add(multiply(number, factor(unit)?)?)?;
        if tail.is_empty() {
            return Some(total);
        }
        rest = tail;
    }
}

/// Multiplies a decimal number without rounding.
fn multiply(number: &str, factor: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = [whole, fraction].concat();
    if whole.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let product = digits.parse::<u128>().ok()?.checked_mul(u128::from(factor))?;
    let divisor = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    if product.is_multiple_of(divisor) { u64::try_from(product / divisor).ok() } else { None }
}

/// Returns the milliseconds of a duration. Its units are in lower case, so that `1M` is not taken for a minute.
fn duration_ms(text: &str) -> Option<u64> {
    quantity(text, |unit| DURATION_UNITS.iter().find(|(name, _)| *name == unit).map(|(_, factor)| *factor))
}

fn size_bytes(text: &str) -> Option<u64> {
    quantity(text, |unit| SIZE_UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit)).map(|(_, it)| *it))
}

/// Parses a duration that must have a unit, and returns its milliseconds.
pub(super) fn duration(text: &str) -> Result<u64, &'static str> {
    duration_ms(text).ok_or("expected a duration with a unit, as in 500ms, 2s, 12h or 30d")
}

/// Returns a parser for a number of seconds, or a duration such as `5m`.
pub(super) fn seconds(range: RangeInclusive<u32>) -> impl Fn(&str) -> Result<u32, String> + Clone + Send + Sync {
    move |text: &str| {
        let with_unit = || u32::try_from(duration_ms(text).filter(|ms| ms.is_multiple_of(1_000))? / 1_000).ok();
        text.parse::<u32>().ok().or_else(with_unit).filter(|seconds| range.contains(seconds)).ok_or_else(|| {
            format!("expected {} to {} whole seconds, as a number or as in 90s, 5m or 1h", range.start(), range.end())
        })
    }
}

/// Returns a parser for a number of bytes, or a size such as `1GiB`.
pub(super) fn size<T: TryFrom<u64> + 'static>(
    range: RangeInclusive<u64>,
) -> impl Fn(&str) -> Result<T, String> + Clone + Send + Sync {
    move |text: &str| {
        let bytes = text.parse::<u64>().ok().or_else(|| size_bytes(text)).filter(|bytes| range.contains(bytes));
        bytes.and_then(|bytes| T::try_from(bytes).ok()).ok_or_else(|| {
            format!("expected {} to {} bytes, as a number or as in 500kB, 10MiB or 1GiB", range.start(), range.end())
        })
    }
}

/// Parses a date, a Unix time, `now`, or a duration before now. Returns milliseconds since the Unix epoch.
pub(super) fn time(text: &str) -> Result<i64, String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    time_at(text, i64::try_from(now.as_millis()).unwrap_or(i64::MAX))
}

fn time_at(text: &str, now: i64) -> Result<i64, String> {
    let age = if text == "now" { Some(0) } else { duration_ms(text.strip_prefix('-').unwrap_or(text)) };
    match age {
        Some(age) => Ok(now.saturating_sub_unsigned(age).max(0)),
        None => tidelog_service::datetime::parse(text)
            .map_err(|why| format!("{why}; or a duration before now, such as 2h or 7d")),
    }
}

/// Parses `KEY=VALUE`.
pub(super) fn key_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, for example retention.ms=60000")?;
    Ok((key.trim().to_owned(), value.to_owned()))
}

/// Parses `KEY=VALUE` for a config of a topic, group or broker. See [`config_value`].
pub(super) fn config(text: &str) -> Result<(String, String), String> {
    let (key, value) = key_value(text)?;
    let value = config_value(&key, &value);
    Ok((key, value))
}

/// Converts a duration or a size to the unit that ends the config's name. Any other value is left for the broker to
/// validate.
pub(super) fn config_value(key: &str, value: &str) -> String {
    let number = match key.rsplit('.').next() {
        Some("ms") => duration_ms(value),
        Some("bytes" | "rate") => size_bytes(value),
        _ => None,
    };
    number.map_or_else(|| value.to_owned(), |number| number.to_string())
}

/// Describes the values that [`config_value`] accepts for the config whose name ends `text`, if it has a unit.
pub(super) fn accepted_units(text: &str) -> Option<String> {
    let (base, units) = match text.rsplit('.').next()? {
        "ms" => ("milliseconds", DURATION_UNITS.map(|(name, _)| name).join(", ")),
        "bytes" | "rate" => ("bytes", SIZE_UNITS.map(|(name, _)| name).join(", ")),
        _ => return None,
    };
    Some(format!("a number of {base}, or one of the units {units}"))
}

/// Parses `KEY=VALUE` for a client property.
pub(super) fn client_property(text: &str) -> Result<(String, String), String> {
    let (key, value) = key_value(text).map_err(|_| "expected KEY=VALUE, for example security.protocol=SSL")?;
    Ok((property_name(&key)?, value))
}

/// Returns Kafka's name of a client property.
pub(super) fn property_name(key: &str) -> Result<String, String> {
    if key == "tls.enabled" {
        return Err("set security.protocol to SSL or SASL_SSL instead of tls.enabled".to_owned());
    }
    if key.is_empty() || !key.chars().all(|it| it.is_ascii_alphanumeric() || matches!(it, '.' | '_' | '-')) {
        return Err("the name of a property has only letters, digits, '.', '_' and '-'".to_owned());
    }
    let renamed = RPK_PROPERTIES.iter().find(|(name, _)| *name == key);
    Ok(renamed.map_or(key, |(_, name)| *name).to_owned())
}

/// Parses the arguments of a `set` command: any number of `KEY=VALUE`, or `KEY VALUE` as in rpk.
///
/// `NAME KEY=VALUE` is not the second form: the user has probably named the object to change.
pub(super) fn assignments(
    words: &[String],
    parse: fn(&str) -> Result<(String, String), String>,
) -> Result<Vec<(String, String)>, String> {
    match words {
        [key, value] if !key.contains('=') && !value.contains('=') => Ok(vec![parse(&format!("{key}={value}"))?]),
        _ => words.iter().map(|word| parse(word)).collect(),
    }
}

/// Validates a key separator. See [`unescape`].
pub(super) fn separator(text: &str) -> Result<String, &'static str> {
    if unescape(text).contains(&b'\n') { Err("a line feed already ends each record") } else { Ok(text.to_owned()) }
}

/// Replaces the escapes of kcat's delimiters. Any other backslash stands for itself.
pub(super) fn unescape(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut rest = text.as_bytes();
    loop {
        let (byte, length) = match rest {
            [] => return bytes,
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', b'0', ..] => (0, 2),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', b'x', high, low, ..] => hex::decode([*high, *low]).map_or((b'\\', 1), |byte| (byte[0], 4)),
            [byte, ..] => (*byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_sizes_become_the_unit_of_the_config() {
        for (key, value, expected) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "1h30m", "5400000"),
            ("retention.ms", "1.5s", "1500"),
            ("retention.ms", "250ms", "250"),
            ("retention.bytes", "1GiB", "1073741824"),
            ("retention.bytes", "1.5mb", "1500000"),
            ("leader.replication.throttled.rate", "10MiB", "10485760"),
        ] {
            assert_eq!(config_value(key, value), expected, "{key}={value}");
        }
    }

    #[test]
    fn other_config_values_stay_as_they_are() {
        for value in ["", "-1", "60000", "1M", "0.5ms", "-7d", "d", "1h30", "1é", "1GiB", "99999999999999999w"] {
            assert_eq!(config_value("retention.ms", value), value);
        }
        assert_eq!(config_value("retention.bytes", "1G"), "1G");
        assert_eq!(config_value("cleanup.policy", "7d"), "7d");
    }

    #[test]
    fn seconds_and_sizes_must_be_whole_and_in_range() {
        let timeout = seconds(1..=86_400);
        assert_eq!([timeout("30"), timeout("2m"), timeout("1d")], [Ok(30), Ok(120), Ok(86_400)]);
        assert!(["0", "0s", "1500ms", "2d", "-1"].into_iter().all(|text| timeout(text).is_err()));
        let rate = size::<i64>(1..=u64::MAX);
        assert_eq!([rate("5"), rate("2KiB")], [Ok(5), Ok(2_048)]);
        assert!(["0", "1M", "9223372036854775808"].into_iter().all(|text| rate(text).is_err()));
    }

    #[test]
    fn time_is_a_date_or_a_duration_before_now() {
        for (text, expected) in
            [("now", 9_000), ("2s", 7_000), ("-2s", 7_000), ("7d", 0), ("1970-01-02T00:00:00Z", 86_400_000)]
        {
            assert_eq!(time_at(text, 9_000), Ok(expected), "{text}");
        }
        assert!(["", "5", "-5", "yesterday"].into_iter().all(|text| time_at(text, 9_000).is_err()));
    }

    #[test]
    fn separator_has_escapes_and_keeps_other_backslashes() {
        for (text, bytes) in [(r"\t", &b"\t"[..]), (r"\x1f\0", b"\x1f\0"), (r"\\t", br"\t"), (r"\|\xg1\", br"\|\xg1\")]
        {
            assert_eq!(unescape(text), bytes, "{text}");
        }
        assert!(separator(r"\n").is_err());
    }
}
