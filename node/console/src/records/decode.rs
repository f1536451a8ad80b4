//! Turns the bytes of a key, value or header into text.

use serde::de::IgnoredAny;

use crate::schemas::{Content, Decoding, title};

/// The `format` parameter's values and their labels.
pub(crate) const FORMATS: [(&str, &str); 5] =
    [("", "Auto"), ("json", "JSON"), ("text", "Text"), ("hex", "Hex"), ("registry", "Schema registry")];
/// Deeper levels are not indented further, so that the output stays proportional to the input.
const INDENT_MAX: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Json,
    Text,
    Hex,
}

/// The start of some bytes, and how to show it.
pub(crate) struct Decoded<'a> {
    pub(crate) kind: Kind,
    schema_id: Option<u32>,
    /// Set if the bytes are the JSON that a schema has decoded.
    content: Option<&'a Content>,
    shown: &'a [u8],
    pub(crate) is_cut: bool,
}

/// Splits the wire format of a schema registry: a zero byte, a schema id, and the payload.
pub(super) fn split_schema_id(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (id, payload) = bytes.strip_prefix(&[0])?.split_first_chunk()?;
    Some((u32::from_be_bytes(*id), payload))
}

impl<'a> Decoded<'a> {
    /// Decodes up to `limit` bytes in one of the [`FORMATS`].
    pub(crate) fn new(bytes: &'a [u8], format: &str, limit: usize) -> Self {
        // Much binary data starts with a zero byte, so only a registry or the user can tell that an id follows.
        let framed = if format == "registry" { split_schema_id(bytes) } else { None };
        let payload = framed.map_or(bytes, |(_, payload)| payload);
        let text = std::str::from_utf8(payload).ok();
        let kind = match (format, text) {
            ("hex", _) => Kind::Hex,
            ("text", _) => Kind::Text,
            (_, Some(text)) if serde_json::from_str::<IgnoredAny>(text).is_ok() => Kind::Json,
            (_, Some(text)) if !text.contains('\0') => Kind::Text,
            _ => Kind::Hex,
        };
        let end = (0..=limit.min(payload.len())).rfind(|end| text.is_none_or(|text| text.is_char_boundary(*end)));
        let shown = &payload[..end.unwrap_or(0)];
        Self { kind, schema_id: framed.map(|(id, _)| id), content: None, shown, is_cut: shown.len() < payload.len() }
    }

    /// Like [`Self::new`], but shows the JSON if a schema has decoded the bytes, and a key without its window.
    pub(crate) fn with_schema(bytes: &'a [u8], decoding: &'a Decoding, format: &str, limit: usize) -> Self {
        if let Decoding::Windowed(text, _) = decoding {
            return Self::new(text.as_bytes(), "", limit);
        }
        let Decoding::Decoded(content) = decoding else { return Self::new(bytes, format, limit) };
        Self { kind: Kind::Json, content: Some(content), ..Self::new(content.json.as_bytes(), "text", limit) }
    }

    pub(crate) fn label(&self) -> String {
        if let Some(Content { id, schema_type, .. }) = self.content {
            return format!("schema {:.8}, {}", id.to_string(), title(*schema_type));
        }
        let kind = match self.kind {
            Kind::Json => "JSON",
            Kind::Text => "text",
            Kind::Hex => "hex",
        };
        self.schema_id.map_or_else(|| kind.to_owned(), |id| format!("schema {id}, {kind}"))
    }

    /// Whether [`Self::line`] is the bytes as they are, so that it needs no label.
    pub(crate) fn is_verbatim(&self) -> bool {
        self.kind != Kind::Hex && self.schema_id.is_none() && self.content.is_none()
    }

    pub(crate) fn line(&self) -> String {
        if self.kind == Kind::Hex { spaced_hex(self.shown) } else { String::from_utf8_lossy(self.shown).into_owned() }
    }

    /// Returns indented JSON, text or a hex dump.
    pub(crate) fn block(&self) -> String {
        let row = |(number, row): (usize, &[u8])| {
            let text: String = row.iter().map(|it| if it.is_ascii_graphic() { char::from(*it) } else { '.' }).collect();
            format!("{:06x}  {:48} {text}", number * 16, spaced_hex(row))
        };
        match self.kind {
            Kind::Json => indent(&self.line()),
            Kind::Text => self.line(),
            Kind::Hex => self.shown.chunks(16).enumerate().map(row).collect::<Vec<_>>().join("\n"),
        }
    }
}

fn spaced_hex(bytes: &[u8]) -> String {
    hex::encode(bytes).as_bytes().chunks(2).flat_map(|pair| [pair[0], pair[1], b' ']).map(char::from).collect()
}

/// Changes only the whitespace of valid JSON or of its start. Parsing would round numbers and drop repeated keys.
pub(crate) fn indent(json: &str) -> String {
    let (mut out, mut depth, mut characters) = (String::new(), 0_usize, json.chars());
    while let Some(character) = characters.find(|it| !it.is_ascii_whitespace()) {
        let (closes, follows_opening) = (matches!(character, '}' | ']'), out.ends_with(['{', '[']));
        depth = depth.saturating_sub(closes.into());
        if closes != follows_opening || out.ends_with(',') {
            out.push('\n');
            out.extend(std::iter::repeat_n("  ", depth.min(INDENT_MAX)));
        }
        out.push(character);
        match character {
            '{' | '[' => depth += 1,
            ':' => out.push(' '),
            '"' => {
                while let Some(inner) = characters.next() {
                    out.push(inner);
                    match inner {
                        '\\' => out.extend(characters.next()),
                        '"' => break,
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keeps_its_numbers_strings_and_repeated_keys() {
        let json = br#"{"a":18446744073709551617.10, "a":[ ],"b":["\", {"]}"#;
        let expected = "{\n  \"a\": 18446744073709551617.10,\n  \"a\": [],\n  \"b\": [\n    \"\\\", {\"\n  ]\n}";
        assert_eq!(Decoded::new(json, "", 100).block(), expected);
    }

    #[test]
    fn format_is_detected_unless_it_is_given() {
        for (bytes, format, label) in [
            (&b"\0\0\0\0\x07{}"[..], "registry", "schema 7, JSON"),
            (b"\0\0\0\0\x07{}", "", "hex"),
            (b"\0\x01\0\x07billing\0\x06orders\0\0\0\0", "", "hex"),
            (&1_800_000_000_000_u64.to_be_bytes(), "", "hex"),
            (b"{", "", "text"),
            (b"\xff", "", "hex"),
            (b"\xff", "text", "text"),
            (b"{}", "hex", "hex"),
        ] {
            assert_eq!(Decoded::new(bytes, format, 100).label(), label, "{bytes:?}");
        }
    }

    #[test]
    fn text_is_cut_between_characters() {
        let decoded = Decoded::new("aéb".as_bytes(), "", 2);
        assert_eq!((decoded.line().as_str(), decoded.is_cut), ("a", true));
    }
}
