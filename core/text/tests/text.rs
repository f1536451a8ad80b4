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

#[test]
fn unicode_encodings_give_the_same_text() {
    let marked = format!("\u{feff}{TEXT}");
    let mut files: Vec<Vec<u8>> = Vec::new();
    for text in [TEXT, &marked] {
        files.extend([text.into(), little_endian(text), text.encode_utf16().flat_map(u16::to_be_bytes).collect()]);
    }
    files.push(marked.chars().flat_map(|it| u32::from(it).to_le_bytes()).collect());
    files.push(marked.chars().flat_map(|it| u32::from(it).to_be_bytes()).collect());
    files.push(format!("{TEXT}\u{1a}").into());
    for file in files {
        assert_eq!(decode(&file).as_deref(), Ok(TEXT), "{file:x?}");
    }
}

#[test]
fn latin1_line_does_not_affect_the_other_lines() {
    assert_eq!(decode(b"# f\xfcr 5 \x80\nname=\xc3\xbc").as_deref(), Ok("# für 5 €\nname=ü"));
}

#[test]
fn mixed_encodings_are_rejected() {
    let utf16 = little_endian("\u{feff}a=1\n");
    for appended in ["b=2\n", "b=22\n", "b=22\r\n"] {
        assert_eq!(decode(&[&utf16, appended.as_bytes()].concat()), Err(NotText::Malformed("UTF-16")));
    }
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
