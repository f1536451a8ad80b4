//! The source offset, which can also be read from an offset that Debezium has stored.
//!
//! The stream is ordered by commits. The LSNs of changes interleave across transactions and repeat within a COPY, so
//! the stream always resumes between transactions. A change's LSN is compared only within its own transaction.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

/// A position in the write-ahead log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Lsn(pub u64);

impl Lsn {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (high, low) = text.split_once('/')?;
        let half = |digits| u32::from_str_radix(digits, 16).ok().map(u64::from);
        Some(Self(half(high)? << 32 | half(low)?))
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 as u32)
    }
}

/// A position within a transaction: after `changes` of its changes at `lsn`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Partial {
    pub xid: u32,
    pub lsn: Lsn,
    pub changes: u64,
}

impl Partial {
    pub(crate) fn advance(&mut self, lsn: Lsn) {
        *self = if lsn > self.lsn {
            Self { lsn, changes: 1, ..*self }
        } else {
            Self { changes: self.changes + 1, ..*self }
        };
    }

    pub(crate) fn covers(self, other: Self) -> bool {
        self.xid == other.xid && (other.lsn, other.changes) <= (self.lsn, self.changes)
    }
}

/// The last transaction that was sent. Without a time, only that none was sent after `end` is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct LastCommit {
    pub end: Lsn,
    pub micros: Option<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Offset {
    /// All transactions that committed before this position have been sent. Zero stands for the slot's position.
    pub resume: Lsn,
    /// How much of the next transaction has been sent.
    pub partial: Option<Partial>,
    pub is_in_snapshot: bool,
    pub last_commit: LastCommit,
}

/// An offset from the worker's store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Stored {
    pub offset: Offset,
    /// The highest position that the offset's writer may have confirmed to the server.
    pub confirmable: Lsn,
}

impl Offset {
    /// Returns the offset of a stream that starts at a position between transactions.
    pub(crate) fn at(resume: Lsn) -> Self {
        Self { resume, partial: None, is_in_snapshot: false, last_commit: LastCommit { end: resume, micros: None } }
    }

    pub(crate) fn to_json(self) -> Json {
        let mut json =
            json!({ "lsn": self.resume.0, "lsn_commit": self.resume.0, "last_commit_lsn": self.last_commit.end.0 });
        if let Some(micros) = self.last_commit.micros {
            json["last_commit_us"] = micros.into();
        }
        if let Some(Partial { xid, lsn, changes }) = self.partial {
            json["txId"] = xid.into();
            json["lsn_proc"] = lsn.0.into();
            json["lsn_changes"] = changes.into();
        }
        if self.is_in_snapshot {
            json["snapshot"] = "INITIAL".into();
            json["snapshot_completed"] = false.into();
        }
        json
    }
}

impl Stored {
    pub(crate) fn parse(json: &Json) -> Result<Self, String> {
        let invalid = |name| format!("invalid offset {json}: {name} must be a number that is not negative");
        let number = |name| match &json[name] {
            Json::Null => Ok(None),
            value => value.as_u64().map(Some).ok_or_else(|| invalid(name)),
        };
        let (lsn, xid) = (number("lsn")?.ok_or_else(|| invalid("lsn"))?, number("txId")?);
        // Debezium has no `lsn_commit` before its first commit, and its `lsn` is not between transactions.
        let resume = Lsn(number("lsn_commit")?.unwrap_or(if xid.is_some() { 0 } else { lsn }));
        // Debezium stores one offset for a delete and its tombstone, so the changes at its last LSN are repeated.
        let changes = number("lsn_changes")?.unwrap_or(0);
        let partial = xid.zip(number("lsn_proc")?).filter(|_| json["messageType"] != "COMMIT");
        let partial = partial.map(|(xid, lsn)| Partial { xid: xid as u32, lsn: Lsn(lsn), changes });
        let is_complete = json.get("snapshot_completed").unwrap_or(&json["last_snapshot_record"]) == true;
        let is_in_snapshot = (json["snapshot"] == true || json["snapshot"] == "INITIAL") && !is_complete;
        let end = number("last_commit_lsn")?.map_or(resume, Lsn);
        // A user who has moved the offset back wants the later transactions again.
        let micros = if end <= resume { json["last_commit_us"].as_i64() } else { None };
        let last_commit = LastCommit { end: end.min(resume), micros };
        Ok(Self { offset: Offset { resume, partial, is_in_snapshot, last_commit }, confirmable: resume.max(Lsn(lsn)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_survives_the_store() {
        let partial = Some(Partial { xid: 7, lsn: Lsn(90), changes: 3 });
        let last_commit = LastCommit { end: Lsn(40), micros: Some(1) };
        let offset = Offset { resume: Lsn(50), partial, is_in_snapshot: true, last_commit };
        assert_eq!(Stored::parse(&offset.to_json()), Ok(Stored { offset, confirmable: Lsn(50) }));
        assert!(Stored::parse(&json!({ "lsn": "0/16" })).is_err());
        assert_eq!(Stored::parse(&json!({ "lsn": 5 })).unwrap().offset.resume, Lsn(5));
    }

    #[test]
    fn debezium_offset_never_resumes_at_the_lsn_of_a_row() {
        let parse = |json| Stored::parse(&json).unwrap().offset;
        assert_eq!(parse(json!({ "lsn": 90, "lsn_proc": 90, "lsn_commit": 50, "txId": 7 })).resume, Lsn(50));
        assert_eq!(parse(json!({ "lsn": 90, "lsn_proc": 90, "txId": 7 })).resume, Lsn(0));
        for done in [true, false] {
            assert_eq!(
                parse(json!({ "lsn": 9, "snapshot": true, "last_snapshot_record": done })).is_in_snapshot,
                !done
            );
            assert_eq!(
                parse(json!({ "lsn": 9, "snapshot": "INITIAL", "snapshot_completed": done })).is_in_snapshot,
                !done
            );
        }
    }
}
