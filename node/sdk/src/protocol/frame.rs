//! Reads and writes frames: `u32 length | u32 header length | JSON header | body`.

use std::fmt;
use std::io::{self, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The maximum size of a frame, without its length field.
pub const FRAME_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A frame whose header has not been parsed yet.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Frame {
    /// A JSON object.
    pub header: Vec<u8>,
    /// The records of a `batch` or a `put`; see [`Rows`](super::Rows).
    pub body: Vec<u8>,
}

impl Frame {
    /// Parses the header as a [`ToPlugin`](super::ToPlugin) or a [`FromPlugin`](super::FromPlugin).
    ///
    /// # Errors
    ///
    /// Fails if the header is not such a message.
    pub fn message<M: DeserializeOwned>(&self) -> Result<M, ProtocolError> {
        serde_json::from_slice(&self.header)
            .map_err(|error| ProtocolError::Invalid(format!("the header is not a valid message: {error}")))
    }
}

/// A frame that cannot be read or written.
#[derive(Debug)]
#[non_exhaustive]
pub enum ProtocolError {
    /// The stream failed, or ended inside a frame.
    Io(io::Error),
    /// A frame has this size, which exceeds [`FRAME_BYTES_MAX`].
    TooLarge(usize),
    /// The bytes do not follow the protocol.
    Invalid(String),
}

impl fmt::Display for ProtocolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                f.write_str("the stream ended inside a frame")
            }
            Self::Io(error) => error.fmt(f),
            Self::TooLarge(size) => write!(f, "a frame of {size} bytes exceeds the limit of {FRAME_BYTES_MAX} bytes"),
            Self::Invalid(why) => write!(f, "invalid frame: {why}"),
        }
    }
}

impl std::error::Error for ProtocolError {}

impl From<io::Error> for ProtocolError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Reads the next frame. Returns `None` if the stream ends between frames.
///
/// # Errors
///
/// Fails if the stream fails or does not contain a frame. The stream is unusable afterwards.
pub fn read_frame(input: &mut impl Read) -> Result<Option<Frame>, ProtocolError> {
    let mut field = [0; 4];
    match input.read_exact(&mut field[..1]) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        result => result?,
    }
    input.read_exact(&mut field[1..])?;
    let length = u32::from_be_bytes(field) as usize;
    if length > FRAME_BYTES_MAX {
        // Any text, read as a length, exceeds the limit.
        if field.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace()) {
            return Err(ProtocolError::Invalid(format!(
                "found text that starts with \"{}\"; print to standard error, because standard output carries frames",
                field.escape_ascii()
            )));
        }
        return Err(ProtocolError::TooLarge(length));
    }
    let Some(content) = length.checked_sub(4) else {
        return Err(ProtocolError::Invalid(format!("the length is {length}, and must be at least 4")));
    };
    input.read_exact(&mut field)?;
    let header = u32::from_be_bytes(field) as usize;
    let Some(body) = content.checked_sub(header) else {
        return Err(ProtocolError::Invalid(format!("a header of {header} bytes does not fit into {length} bytes")));
    };
    Ok(Some(Frame { header: read_bytes(input, header)?, body: read_bytes(input, body)? }))
}

fn read_bytes(input: &mut impl Read, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    input.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Writes one frame and flushes `output`.
///
/// # Errors
///
/// Fails if the stream fails. Also fails, without writing anything, if the frame is too large.
pub fn write_frame(output: &mut impl Write, message: &impl Serialize, body: &[u8]) -> Result<(), ProtocolError> {
    let mut start = vec![0; 8];
    serde_json::to_writer(&mut start, message).map_err(|error| ProtocolError::Invalid(error.to_string()))?;
    let header = start.len() - 8;
    let length = 4 + header + body.len();
    if length > FRAME_BYTES_MAX {
        return Err(ProtocolError::TooLarge(length));
    }
    start[..4].copy_from_slice(&(length as u32).to_be_bytes());
    start[4..8].copy_from_slice(&(header as u32).to_be_bytes());
    output.write_all(&start)?;
    output.write_all(body)?;
    Ok(output.flush()?)
}
