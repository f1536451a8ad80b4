//! The source offset of a restored partition.
//!
//! A commit's number means nothing in another log, and a location does not identify a log: a directory can be moved, or
//! emptied and written again. The offset therefore has the random id of the sink's attempt that wrote the last commit
//! that was read.

use serde::Deserialize;
use tidelog_sdk::{Error, Json, Result, json};

use crate::log::Commit;

/// The commit to read, and the lowest original offset to take from it.
#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Cursor {
    pub(super) commit: u64,
    #[serde(default)]
    pub(super) offset: i64,
    /// The writer of [`Cursor::last_read`]. The offsets of release 0.2.0 and those of users have none.
    pub(super) writer: Option<String>,
}

/// Returns text, because other readers of offsets may round a large number.
pub(super) fn writer(commit: &Commit) -> String {
    format!("{:016x}", commit.attempt)
}

impl Cursor {
    pub(super) fn parse(json: &Json) -> Result<Self> {
        let invalid =
            || Error::config(format!(r#"invalid offset {json}: use the form {{"commit": 3, "offset": 250}}"#));
        if !json.is_object() {
            return Err(invalid());
        }
        Self::deserialize(json).map_err(|_| invalid())
    }

    pub(super) fn to_offset(&self) -> Json {
        let mut offset = json!({"commit": self.commit, "offset": self.offset});
        if let Some(writer) = &self.writer {
            offset["writer"] = writer.as_str().into();
        }
        offset
    }

    /// Returns the number of the last commit that has been read, at least in part.
    pub(super) fn last_read(&self) -> Option<u64> {
        if self.offset > 0 { Some(self.commit) } else { self.commit.checked_sub(1) }
    }
}
