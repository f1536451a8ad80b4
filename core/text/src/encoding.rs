//! Decodes a text file. The encoding is never guessed, so a file is either read exactly or refused.

use file_content::{TextData, TextDataError};

/// The byte order mark that Windows programs put at the start of a UTF-8 file.
pub const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// The reason that a file cannot be read as text.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotText {
    /// The line with this number is not UTF-8.
    #[error(
        "line {0} is not UTF-8: save the file as UTF-8, or convert it from its encoding, as in \
         `iconv -f WINDOWS-1252 -t UTF-8`"
    )]
    InvalidUtf8(usize),
    /// The file has the byte order mark of UTF-16, but does not continue in that encoding.
    #[error("the file starts as UTF-16 but is damaged or continues in another encoding: save it as UTF-8")]
    InvalidUtf16,
    /// The line with this number contains a NUL character.
    #[error(
        "line {0} contains a NUL byte, so the file is binary, UTF-32, or UTF-16 without a byte order mark: pass a \
         text file saved as UTF-8"
    )]
    Nul(usize),
}

/// Returns whether a stream starts with a byte order mark of UTF-16. Readers that do not decode it warn of that.
pub fn has_utf16_bom(start: &[u8]) -> bool {
    matches!(start, [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

/// Decodes a text file and removes its byte order mark. Line ends are not changed.
///
/// # Errors
///
/// Fails unless the file is UTF-8, or UTF-16 with a byte order mark, and has no NUL character.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let TextData { data: text, .. } = TextData::try_from(bytes).map_err(|error| match error {
        TextDataError::FromUtf8(error) => {
            NotText::InvalidUtf8(line_at(error.as_bytes(), error.utf8_error().valid_up_to()))
        }
        TextDataError::FromUtf16(_) | TextDataError::UnevenByteSequence(_) => NotText::InvalidUtf16,
        TextDataError::Binary => NotText::Nul(line_at(bytes, bytes.iter().position(|byte| *byte == 0).unwrap_or(0))),
    })?;
    // The library looks for NUL only at the start of a file without a mark, and takes UTF-32 for UTF-16 with NULs.
    if let Some(at) = text.find('\0') {
        return Err(NotText::Nul(line_at(text.as_bytes(), at)));
    }
    // The `copy` command of Windows ends a file with Ctrl-Z.
    Ok(text.trim_end_matches('\u{1a}').to_owned())
}

/// Returns the number of the line that has the byte at `position`.
fn line_at(bytes: &[u8], position: usize) -> usize {
    crate::lines(&String::from_utf8_lossy(&bytes[..=position])).count()
}
