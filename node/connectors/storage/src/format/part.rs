//! The parts of a record that are stored in separate objects.

use serde::{Deserialize, Serialize};

/// The part of its records that an object holds.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Part {
    Value,
    Key,
    Headers,
    Timestamp,
}

impl Part {
    /// Returns the text before the extension of an object's name.
    pub(crate) fn suffix(self) -> &'static str {
        match self {
            Self::Value => "",
            Self::Key => ".keys",
            Self::Headers => ".headers",
            Self::Timestamp => ".timestamps",
        }
    }

    /// Returns the name of the part in messages, and as a Parquet column.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Value => "value",
            Self::Key => "key",
            Self::Headers => "headers",
            Self::Timestamp => "timestamp",
        }
    }
}
