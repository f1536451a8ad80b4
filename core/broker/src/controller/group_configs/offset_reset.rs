//! The values of `share.auto.offset.reset` (KIP-1106).

use crate::time::Duration;

/// Where a share group starts in a topic that it has not read before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AutoOffsetReset {
    Earliest,
    Latest,
    /// At the first record that is at most this old.
    ByDuration(Duration),
}

impl AutoOffsetReset {
    pub(super) fn parse(value: &str) -> Option<Self> {
        match value {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ => parse_duration(value.strip_prefix("by_duration:")?).map(Self::ByDuration),
        }
    }
}

const SECOND: i128 = 1_000_000;

/// Parses the ISO 8601 form `PnDTnHnMn.nS` as Java's `Duration.parse` does, unless the duration is negative.
fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase();
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let text = text.strip_prefix(['+', '-']).unwrap_or(&text).strip_prefix('P')?;
    if text.is_empty() || text.ends_with('T') {
        return None;
    }
    let (mut date, mut time) = text.split_once('T').unwrap_or((text, ""));
    let mut micros = take_unit(&mut date, 'D')? * 86_400 * SECOND;
    micros += take_unit(&mut time, 'H')? * 3_600 * SECOND;
    micros += take_unit(&mut time, 'M')? * 60 * SECOND;
    if !time.is_empty() {
        micros += parse_seconds(time.strip_suffix('S')?)?;
    }
    let micros = sign * micros;
    (date.is_empty() && micros >= 0).then(|| Duration(u64::try_from(micros).unwrap_or(u64::MAX)))
}

/// Removes a number and its unit from the start of `text`. Returns 0 if the unit is absent.
fn take_unit(text: &mut &str, unit: char) -> Option<i128> {
    let Some((number, rest)) = text.split_once(unit) else { return Some(0) };
    *text = rest;
    number.parse::<i64>().ok().map(i128::from)
}

/// Returns the microseconds in a number of seconds with up to nine decimals.
fn parse_seconds(text: &str) -> Option<i128> {
    let (whole, decimals) = text.split_once(['.', ',']).unwrap_or((text, ""));
    if decimals.len() > 9 || !decimals.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let fraction = format!("{decimals:0<9}").parse::<i128>().ok()? / 1_000;
    let sign = if whole.starts_with('-') { -1 } else { 1 };
    Some(i128::from(whole.parse::<i64>().ok()?) * SECOND + sign * fraction)
}
