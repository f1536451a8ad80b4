//! Text that comes from outside: files that users write, and strings from records and servers.
//!
//! Every file that a user may edit is read with [`decode`] and then [`lines`] or [`json::strict`], so that the editor's
//! encoding and line ends do not change its meaning. Untrusted text is printed through [`escape`].
//! The codecs of records and schemas share [`json::Reader`] and [`avro`].
//!
//! ```
//! let text = tidelog_text::decode(b"\xff\xfea\0\r\0\n\0b\0")?;
//! assert_eq!(tidelog_text::lines(&text).collect::<Vec<_>>(), ["a", "b"]);
//! assert_eq!(tidelog_text::escape(&text), r"a\r\nb");
//! # Ok::<(), tidelog_text::NotText>(())
//! ```

pub mod avro;
pub mod calendar;
mod encoding;
mod escape;
pub mod json;

pub use encoding::{NotText, UTF8_BOM, decode, has_utf16_bom};
pub use escape::escape;

/// Splits text at LF, CRLF and CR. Removes each line's indentation, including invisible characters such as the byte
/// order mark of a concatenated file.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.split_terminator('\n').flat_map(|line| line.strip_suffix('\r').unwrap_or(line).split('\r'));
    lines.map(|line| line.trim_start_matches(is_blank))
}

/// Returns the lines that are neither blank nor `#` comments, trimmed at both ends, with their numbers from 1.
pub fn content_lines(text: &str) -> impl Iterator<Item = (&str, usize)> {
    let numbered = lines(text).map(|line| line.trim_end_matches(is_blank)).zip(1..);
    numbered.filter(|(line, _)| !line.is_empty() && !line.starts_with('#'))
}

/// Returns whether a character is whitespace, a byte order mark or a zero-width space.
fn is_blank(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{feff}' | '\u{200b}')
}
