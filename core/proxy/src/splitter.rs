//! Splits concatenated JSON objects, which arrive in chunks of any size.

use bytes::{Buf as _, Bytes, BytesMut};

use crate::response::{Error, code};
use crate::settings::BODY_BYTES_MAX;

/// It only matches quotes and braces, and reads each byte once. An object may still be invalid.
#[derive(Debug, Default)]
pub(crate) struct Splitter {
    buffer: BytesMut,
    scanned: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Splitter {
    pub(crate) fn push(&mut self, chunk: &[u8]) {
        self.buffer.extend_from_slice(chunk);
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the next complete object. After an error, the start of the next one is unknown.
    pub(crate) fn next_object(&mut self) -> Result<Option<Bytes>, Error> {
        if self.depth == 0 {
            self.buffer.advance(self.buffer.len() - self.buffer.trim_ascii_start().len());
            if self.buffer.first().is_some_and(|byte| *byte != b'{') {
                let message = "Invalid JSON: expected `{`. Separate the records by whitespace, and not as an array.";
                return Err(Error::new(code::BAD_REQUEST, message));
            }
        }
        let unscanned = &self.buffer[self.scanned..self.buffer.len().min(BODY_BYTES_MAX)];
        let end = unscanned.iter().position(|byte| {
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'"' => self.is_in_string = !self.is_in_string,
                b'\\' => self.is_escaped = self.is_in_string,
                b'{' if !self.is_in_string => self.depth += 1,
                b'}' if !self.is_in_string => self.depth -= 1,
                _ => {}
            }
            self.depth == 0
        });
        if let Some(end) = end {
            return Ok(Some(self.buffer.split_to(std::mem::take(&mut self.scanned) + end + 1).freeze()));
        }
        self.scanned += unscanned.len();
        if self.scanned == BODY_BYTES_MAX {
            return Err(Error::new(
                code::TOO_LARGE,
                format!("A record may have at most {BODY_BYTES_MAX} bytes of JSON."),
            ));
        }
        if self.buffer.is_empty() {
            // Releases the memory of a large object.
            self.buffer = BytesMut::new();
        }
        Ok(None)
    }
}
