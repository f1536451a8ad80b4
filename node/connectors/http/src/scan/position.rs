//! The position in an API, and its form as a source offset.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use jiff::Timestamp;
use tidelog_sdk::Json;

use super::Tracking;
use crate::page::Row;
use crate::template::Variables;

/// How many rows a position remembers, and how many of them an offset stores. A forgotten row can become a duplicate.
pub(super) const SEEN_MAX: usize = 500_000;
const SEEN_STORED_MAX: usize = 500;
/// The property that an offset has while the topic has rows that a scan from it would produce again.
pub(super) const UNFINISHED: &str = "scan.unfinished";

#[derive(Clone)]
pub(crate) struct Position {
    pub(super) variables: Variables,
    /// The newest timestamp so far.
    pub(super) newest: Timestamp,
    /// The start of the window that the next scan reads. All earlier rows have been produced.
    pub(super) start: Timestamp,
    /// The milliseconds and fingerprints of produced rows that the next scan can return again.
    pub(super) seen: BTreeSet<(i64, u64)>,
}

pub(super) fn identity(row: &Row) -> (i64, u64) {
    (row.time.map_or(0, Timestamp::as_millisecond), row.fingerprint)
}

impl Position {
    /// Reads an initial offset, a stored one, or one that a user has submitted.
    pub(crate) fn parse(offset: &Json, tracking: Tracking) -> Result<Self, String> {
        let text = |value: &Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let fields = offset.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
        let mut variables: Variables = fields.map(|(name, value)| (name.clone(), text(value))).collect();
        if variables.contains_key(UNFINISHED) {
            return Err(format!(
                "a long poll of pages that may not be ascending was interrupted, and would repeat its rows: to accept \
                 that, alter the offset to remove {UNFINISHED}. If the pages are ascending, also set \
                 http.response.list.order.direction=ASC in castorm's class"
            ));
        }
        let time = |text: &String| {
            text.parse::<Timestamp>().map_err(|_| format!("invalid timestamp {text:?}: write 2026-01-31T12:00:00Z"))
        };
        let newest = variables.get("timestamp").map_or(Ok(Timestamp::MIN), time)?;
        let start = variables.remove("window.start").as_ref().map_or(Ok(newest), time)?.min(newest);
        let seen = BASE64_STANDARD.decode(variables.remove("window.seen").unwrap_or_default());
        let seen = seen.map_err(|_| "invalid window.seen: remove it from the offset")?;
        let seen =
            seen.as_chunks().0.iter().map(|it| u128::from_be_bytes(*it)).map(|it| ((it >> 64) as i64, it as u64));
        // A user who moves the timestamp back wants the later rows again.
        let seen = seen.filter(|(millis, _)| *millis <= newest.as_millisecond().max(0)).collect();
        let position = Self { variables, newest, start, seen };
        if tracking == Tracking::Count {
            position.count()?;
        }
        Ok(position)
    }

    /// Returns an object of strings, because Connect allows only primitive values in an offset.
    pub(super) fn to_offset(&self) -> Json {
        let mut offset = Json::from_iter(self.variables.clone());
        if self.start < self.newest {
            offset["window.start"] = self.start.to_string().into();
        }
        if !self.seen.is_empty() {
            let latest = self.seen.iter().rev().take(SEEN_STORED_MAX);
            let bytes = latest.flat_map(|(millis, hash)| [millis.to_be_bytes(), hash.to_be_bytes()]).flatten();
            offset["window.seen"] = BASE64_STANDARD.encode(bytes.collect::<Vec<u8>>()).into();
        }
        offset
    }

    pub(crate) fn newest(&self) -> Timestamp {
        self.newest
    }

    pub(super) fn count(&self) -> Result<i64, String> {
        let count = self.variables.get("offset").and_then(|text| text.parse().ok());
        count.ok_or_else(|| "the offset must be an integer in the mode SIMPLE_INCREMENTING".to_owned())
    }

    /// Moves the start of the window forward, and forgets the rows before it.
    pub(super) fn advance_start(&mut self, start: Timestamp) {
        self.start = self.start.max(start);
        self.seen = self.seen.split_off(&(self.start.as_millisecond(), 0));
    }
}
