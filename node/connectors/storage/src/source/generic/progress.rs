//! The source offset of an object, which recognizes the content that it is a position in.
//!
//! A name does not identify content: an object can be replaced, and another bucket can have the same names. The store's
//! version shows that an object may have changed, and a checksum decides whether it still starts with what was read.

use serde::Deserialize;
use tidelog_sdk::{Error, Json, Result, json};

#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(in crate::source) struct Progress {
    /// The number of bytes that have been read, after decompression. The last row counts with a separator.
    pub(super) position: usize,
    /// The checksum of those bytes. The offsets of release 0.2.0 and those of users have none.
    crc32: Option<u32>,
    pub(super) done: bool,
    /// The version of the object that was read to its end.
    pub(super) version: Option<String>,
}

impl Progress {
    pub(in crate::source) fn parse(json: &Json) -> Result<Self> {
        let invalid = || Error::config(format!(r#"invalid offset {json}: use {{"position": 0}} or {{"done": true}}"#));
        if !json.is_object() {
            return Err(invalid());
        }
        Self::deserialize(json).map_err(|_| invalid())
    }

    /// Returns a user's offset, which applies to whatever the object holds.
    pub(in crate::source) fn for_any_content(&self) -> Json {
        if self.done { json!({"done": true}) } else { json!({"position": self.position}) }
    }

    pub(super) fn to_offset(&self) -> Json {
        let mut offset = json!({"position": self.position});
        if let Some(crc32) = self.crc32 {
            offset["crc32"] = crc32.into();
        }
        if self.done {
            offset["done"] = true.into();
            offset["version"] = self.version.as_deref().into();
        }
        offset
    }

    /// Returns the progress in this content, unless it does not start with the bytes that were read.
    pub(super) fn resume(&self, content: &[u8], separator: &[u8]) -> Option<Self> {
        let mut resumed = Self::default();
        match content.get(..self.position) {
            // Without a separator, the whole object is one row.
            Some(read) if separator.is_empty() && !read.is_empty() && read.len() < content.len() => return None,
            Some(read) => resumed.advance(read, &[]),
            None => resumed.advance(content, separator),
        }
        let is_same = self.crc32.map_or(!self.done, |crc32| resumed.crc32 == Some(crc32));
        (is_same && resumed.position == self.position).then_some(resumed)
    }

    pub(super) fn advance(&mut self, row: &[u8], separator: &[u8]) {
        let mut hasher = crc32fast::Hasher::new_with_initial(self.crc32.unwrap_or_default());
        hasher.update(row);
        hasher.update(separator);
        self.crc32 = Some(hasher.finalize());
        self.position += row.len() + separator.len();
    }
}
