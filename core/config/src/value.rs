//! Parsers for single values.

use std::ops::RangeInclusive;
use std::str::FromStr;

/// Parses `true` or `false`, in any case.
pub fn boolean(value: &str) -> Option<bool> {
    value.to_ascii_lowercase().parse().ok()
}

/// Parses a number within `range`.
pub fn number<T: FromStr + PartialOrd>(value: &str, range: &RangeInclusive<T>) -> Option<T> {
    value.parse().ok().filter(|number| range.contains(number))
}

/// Splits a list, and drops the whitespace around items and the empty items.
pub fn items(list: &str, separator: char) -> impl Iterator<Item = &str> + Clone {
    list.split(separator).map(str::trim).filter(|item| !item.is_empty())
}

/// Parses `HOST:PORT`, and removes the brackets of an IPv6 address.
pub fn host_and_port(address: &str) -> Option<(String, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let host = host.trim_matches(['[', ']']);
    (!host.is_empty()).then_some((host.to_owned(), number(port, &(1..=u16::MAX))?))
}
