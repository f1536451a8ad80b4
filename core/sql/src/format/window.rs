//! Windowed keys, in the layout of Kafka Streams. The key's own bytes are followed by the window's start, or for a
//! session by its end and then its start.

use serde::{Deserialize, Serialize};

use crate::error::DataError;

/// The windows in the keys of a topic. Sizes are milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum KeyWindow {
    /// Tumbling windows of a size.
    Tumbling(i64),
    /// Hopping windows of a size.
    Hopping(i64),
    /// Sessions.
    Session,
}

impl KeyWindow {
    /// Returns the value of `WINDOW_TYPE`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tumbling(_) => "TUMBLING",
            Self::Hopping(_) => "HOPPING",
            Self::Session => "SESSION",
        }
    }

    pub(crate) fn write(self, [start, end]: [i64; 2], out: &mut Vec<u8>) {
        if self == Self::Session {
            out.extend(end.to_be_bytes());
        }
        out.extend(start.to_be_bytes());
    }

    /// Returns the key's own bytes, and the start and end of its window.
    pub fn split(self, key: &[u8]) -> Result<(&[u8], [i64; 2]), DataError> {
        let too_short = || DataError::new("it is too short to hold a window");
        let (rest, start) = key.split_last_chunk().ok_or_else(too_short)?;
        let start = i64::from_be_bytes(*start);
        if let Self::Tumbling(size) | Self::Hopping(size) = self {
            return Ok((rest, [start, start.saturating_add(size)]));
        }
        let (rest, end) = rest.split_last_chunk().ok_or_else(too_short)?;
        Ok((rest, [start, i64::from_be_bytes(*end)]))
    }
}
