//! Detects and decodes the encoding of a text file.

/// The byte order mark that Windows programs put at the start of a UTF-8 file.
pub const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// The characters of the bytes 0x80 to 0x9f in Windows-1252. ISO 8859-1 has only control characters there.
const WINDOWS_1252: [char; 32] = [
    '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž', '\u{8f}', '\u{90}', '‘', '’',
    '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}', 'ž', 'Ÿ',
];

/// The reason that a file cannot be read as text.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotText {
    /// The file starts as UTF-16 or UTF-32, but does not continue in that encoding.
    #[error("the file starts as {0} but is damaged or continues in another encoding: save it as UTF-8")]
    Malformed(&'static str),
    /// The line with this number contains a NUL character.
    #[error("line {0} contains a NUL byte, so the file is binary or partly UTF-16: pass a text file saved as UTF-8")]
    Nul(usize),
}

#[derive(Clone, Copy)]
enum ByteOrder {
    Little,
    Big,
}

/// Recognizes UTF-16 by its byte order mark, or by two ASCII characters at the start.
fn utf16_order(start: &[u8]) -> Option<ByteOrder> {
    match start {
        [0xff, 0xfe, ..] | [9..=126, 0, 9..=126, 0, ..] => Some(ByteOrder::Little),
        [0xfe, 0xff, ..] | [0, 9..=126, 0, 9..=126, ..] => Some(ByteOrder::Big),
        _ => None,
    }
}

/// Returns whether a file that starts with these bytes appears to be UTF-16.
pub fn is_utf16(start: &[u8]) -> bool {
    utf16_order(start).is_some()
}

/// Decodes a text file and removes its byte order mark. Line ends are not changed.
///
/// Accepts UTF-8, UTF-16 and UTF-32. A line that is not valid UTF-8 is read as ISO 8859-1, the encoding of Java's
/// properties files, with the additions of Windows-1252.
///
/// # Errors
///
/// Fails if the file is binary, or is invalid in the encoding that it starts with.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let text = match (bytes, utf16_order(bytes)) {
        ([0xff, 0xfe, 0, 0, ..], _) => utf32(bytes, u32::from_le_bytes)?,
        ([0, 0, 0xfe, 0xff, ..], _) => utf32(bytes, u32::from_be_bytes)?,
        (_, Some(ByteOrder::Little)) => utf16(bytes, u16::from_le_bytes)?,
        (_, Some(ByteOrder::Big)) => utf16(bytes, u16::from_be_bytes)?,
        (_, None) => utf8_or_latin1(bytes.strip_prefix(UTF8_BOM).unwrap_or(bytes)),
    };
    // The `copy` command of Windows ends a file with Ctrl-Z.
    let text = text.trim_start_matches('\u{feff}').trim_end_matches('\u{1a}');
    match text.find('\0') {
        Some(at) => Err(NotText::Nul(crate::lines(&text[..=at]).count())),
        None => Ok(text.to_owned()),
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, NotText> {
    let (units, rest) = bytes.as_chunks();
    let text = char::decode_utf16(units.iter().copied().map(unit)).collect::<Result<String, _>>().ok();
    // An 8-bit line that was appended to the file decodes to CJK characters, and the last one contains its line feed.
    let has_8_bit_line = units.last().is_some_and(|last| matches!(last, [b'\r' | b' '..=b'~', b'\n']));
    text.filter(|_| rest.is_empty() && !has_8_bit_line).ok_or(NotText::Malformed("UTF-16"))
}

fn utf32(bytes: &[u8], unit: fn([u8; 4]) -> u32) -> Result<String, NotText> {
    let (units, rest) = bytes.as_chunks();
    let text: Option<String> = units.iter().copied().map(unit).map(char::from_u32).collect();
    text.filter(|_| rest.is_empty()).ok_or(NotText::Malformed("UTF-32"))
}

/// Decides line by line, so that one comment in another encoding does not change the values in other lines.
fn utf8_or_latin1(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for line in bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')) {
        match str::from_utf8(line) {
            Ok(line) => text.push_str(line),
            Err(_) => text.extend(line.iter().map(|byte| match byte {
                0x80..=0x9f => WINDOWS_1252[usize::from(byte - 0x80)],
                _ => char::from(*byte),
            })),
        }
    }
    text
}
