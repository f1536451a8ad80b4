//! Lines, encodings, escapes and lenient JSON.

use tidelog_text::json::{plain_length, strict};
use tidelog_text::{NotText, content_lines, decode, escape, lines};

#[test]
fn every_kind_of_line_end_ends_one_line() {
    assert_eq!(lines("a\nb\r\nc\rd\r\n\ne \r").collect::<Vec<_>>(), ["a", "b", "c", "d", "", "e "]);
    assert_eq!(lines("").count(), 0);
}

#[test]
fn content_lines_keep_their_numbers() {
    let text = "\u{feff}# title\r\n \t\r\n\u{a0} one two \r\n  # note\r\u{feff}three";
    assert_eq!(content_lines(text).collect::<Vec<_>>(), [("one two", 3), ("three", 5)]);
}

const TEXT: &str = "ab=ü€😀\r\n";

fn little_endian(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn big_endian(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

#[test]
fn utf8_and_marked_utf16_give_the_same_text() {
    let marked = format!("\u{feff}{TEXT}");
    let ended = format!("{TEXT}\u{1a}");
    for file in [TEXT.as_bytes(), marked.as_bytes(), ended.as_bytes(), &little_endian(&marked), &big_endian(&marked)] {
        assert_eq!(decode(file).as_deref(), Ok(TEXT), "{file:x?}");
    }
}

#[test]
fn unmarked_utf16_and_utf32_are_rejected() {
    let mut files = vec![little_endian(TEXT), big_endian(TEXT)];
    for text in [TEXT, &format!("\u{feff}{TEXT}")] {
        files.push(text.chars().flat_map(|it| u32::from(it).to_le_bytes()).collect());
        files.push(text.chars().flat_map(|it| u32::from(it).to_be_bytes()).collect());
    }
    for file in files {
        assert_eq!(decode(&file), Err(NotText::Nul(1)), "{file:x?}");
    }
}

#[test]
fn latin1_is_rejected_with_its_line() {
    assert_eq!(decode(b"name=\xc3\xbc\r\n# f\xfcr 5 \x80\n"), Err(NotText::InvalidUtf8(2)));
    assert_eq!(decode(b"\xef\xbb\xbfa\rb\n\xfc"), Err(NotText::InvalidUtf8(3)));
}

#[test]
fn nul_is_rejected_anywhere_in_a_file() {
    assert_eq!(decode(("a=1\n".repeat(5_000) + "\0").as_bytes()), Err(NotText::Nul(5_001)));
    assert_eq!(decode("\u{feff}a=1\n\0".as_bytes()), Err(NotText::Nul(2)));
}

#[test]
fn mixed_encodings_are_rejected() {
    assert_eq!(decode(&[&little_endian("\u{feff}a=1\n")[..], b"b=22\n"].concat()), Err(NotText::InvalidUtf16));
    assert_eq!(decode(&[b"a=1\r\n", &little_endian("b=2")[..]].concat()), Err(NotText::Nul(2)));
}

#[test]
fn only_control_and_bidi_characters_are_escaped() {
    assert_eq!(escape("a\r\n\t\0\u{1b}[2J\u{85}\u{2028}\u{202e}"), r"a\r\n\t\u0000\u001b[2J\u0085\u2028\u202e");
    assert_eq!(escape("größe \"שלום\" 😀 C:\\dir"), "größe \"שלום\" 😀 C:\\dir");
}

#[test]
fn comments_and_trailing_commas_become_blanks() {
    let json = strict("\u{feff}// a\n{\u{a0}\"k\": [1, /* b\n */ 2,], # c\r\n}");
    assert_eq!(json.replace(' ', ""), "\n{\"k\":[1,\n2]\n}");
}

#[test]
fn strings_and_unterminated_tokens_are_not_changed() {
    for json in [r##"{"a\"//": "http://h/#x,}", "b": "\\", "c": "/* */"}"##, "{\"open", "{} /* open [1,]"] {
        assert_eq!(strict(json), json);
    }
}

#[test]
fn every_special_byte_is_found_at_every_position() {
    for (at, byte) in (0..19).flat_map(|at| (0..=255).map(move |byte| (at, byte))) {
        for filler in [b' ', b'#', b']', 0x80, 0xff] {
            let mut text = [filler; 19];
            text[at] = byte;
            assert_eq!(plain_length(&text), if matches!(byte, b'"' | b'\\' | ..b' ') { at } else { 19 });
        }
    }
}
