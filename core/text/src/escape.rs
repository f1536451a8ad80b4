//! Makes untrusted text safe to print as part of one line.

use std::borrow::Cow;

/// Returns whether a character can end a line, control a terminal, reorder the text around it, or hide in a name.
fn needs_escape(character: char) -> bool {
    let is_bidi =
        matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    character.is_control() || is_bidi || matches!(character, '\u{2028}' | '\u{2029}' | '\u{200b}' | '\u{feff}')
}

/// Replaces control characters, line separators and bidirectional controls by escapes such as `\n` and `\u001b`.
///
/// The escapes are those of JSON, so escaping one line of compact JSON does not change its value.
pub fn escape(text: &str) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' => escaped.push_str(r"\n"),
            '\r' => escaped.push_str(r"\r"),
            '\t' => escaped.push_str(r"\t"),
            _ if needs_escape(character) => escaped.push_str(&format!(r"\u{:04x}", u32::from(character))),
            _ => escaped.push(character),
        }
    }
    Cow::Owned(escaped)
}
