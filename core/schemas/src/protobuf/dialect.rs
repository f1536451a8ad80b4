//! Rewrites the syntax that Confluent's parser accepts and `protoc` does not, so that `protox-parse` can read it.
//!
//! That is a list as the value of an option, a default in proto3, and an import such as `../common.proto`. The
//! parser also needs `extensions 5 [OPTIONS]` as a range. The rewritten text has the same lines as the original.

use prost_reflect::prost_types::{FileDescriptorProto, UninterpretedOption};

/// The only field of the message that stands for a list.
pub(super) const LIST_FIELD: &str = "__list__";
/// Follows the name `default`, which makes it an ordinary option.
const DEFAULT_SUFFIX: &str = "__";

/// Splits a text into comments, strings, words and single characters.
pub(super) fn lexemes(text: &str) -> impl Iterator<Item = &str> {
    let is_in_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_' || !byte.is_ascii();
    let mut rest = text;
    std::iter::from_fn(move || {
        let (first, after) = rest.as_bytes().split_first()?;
        let length = match (first, after.first()) {
            (b'/', Some(b'/')) => after.iter().position(|byte| *byte == b'\n'),
            (b'/', Some(b'*')) => after[1..].windows(2).position(|pair| pair == b"*/").map(|at| at + 3),
            (b'"' | b'\'', _) => {
                let mut is_escaped = false;
                let end = after.iter().position(|byte| {
                    let ends = *byte == b'\n' || byte == first && !is_escaped;
                    is_escaped = *byte == b'\\' && !is_escaped;
                    ends
                });
                end.map(|at| at + 1)
            }
            _ if is_in_word(first) => after.iter().position(|byte| !is_in_word(byte)),
            _ => Some(0),
        };
        let lexeme;
        (lexeme, rest) = rest.split_at(1 + length.unwrap_or(after.len()));
        Some(lexeme)
    })
}

/// A text in the syntax of `protoc`.
pub(super) struct Rewritten {
    pub(super) text: String,
    /// The paths that were replaced.
    imports: Vec<String>,
}

impl Rewritten {
    pub(super) fn new(original: &str) -> Self {
        let mut text = String::with_capacity(original.len());
        let mut imports = Vec::new();
        let mut is_proto3 = false;
        // For each open `[`, whether it starts the value of an option.
        let mut brackets = Vec::new();
        // The last two tokens, and where the last one ends in the new text.
        let mut previous = ["", ""];
        let mut previous_end = 0;
        for lexeme in lexemes(original) {
            if lexeme.trim_ascii().is_empty() || lexeme.starts_with("//") || lexeme.starts_with("/*") {
                text.push_str(lexeme);
                continue;
            }
            is_proto3 |= previous == ["syntax", "="] && unquoted(lexeme) == Some("proto3");
            match (previous, lexeme) {
                ([_, "="], "[") => {
                    brackets.push(true);
                    text.extend(["{", LIST_FIELD, ":["]);
                }
                (["extensions" | ",", number], "[") if brackets.is_empty() && number.parse::<u32>().is_ok() => {
                    brackets.push(false);
                    text.extend([" to ", number, "["]);
                }
                (_, "[") => {
                    brackets.push(false);
                    text.push('[');
                }
                (_, "]") => text.push_str(if brackets.pop() == Some(true) { "]}" } else { "]" }),
                (["[" | ",", "default"], "=") if is_proto3 => {
                    text.insert_str(previous_end, DEFAULT_SUFFIX);
                    text.push('=');
                }
                ([_, "import"] | ["import", "public" | "weak"], _) => match unquoted(lexeme) {
                    Some(path) if path.split('/').any(|part| matches!(part, "" | "." | "..")) => {
                        text.push_str(&format!("\"#{}\"", imports.len()));
                        imports.push(path.to_owned());
                    }
                    _ => text.push_str(lexeme),
                },
                _ => text.push_str(lexeme),
            }
            previous = [previous[1], lexeme];
            previous_end = text.len();
        }
        Self { text, imports }
    }

    /// Gives the imports of the parsed file their original paths.
    pub(super) fn restore_imports(&self, file: &mut FileDescriptorProto) {
        for import in &mut file.dependency {
            let index = import.strip_prefix('#').and_then(|index| index.parse::<usize>().ok());
            if let Some(path) = index.and_then(|index| self.imports.get(index)) {
                import.clone_from(path);
            }
        }
    }
}

/// Gives the default of a proto3 field its name again.
pub(super) fn restore_default(option: &mut UninterpretedOption) {
    if let [part] = &mut option.name[..]
        && !part.is_extension
        && part.name_part.strip_suffix(DEFAULT_SUFFIX) == Some("default")
    {
        "default".clone_into(&mut part.name_part);
    }
}

/// Returns the content of a string without escapes.
fn unquoted(lexeme: &str) -> Option<&str> {
    let content = ['"', '\''].into_iter().find_map(|quote| lexeme.strip_prefix(quote)?.strip_suffix(quote))?;
    (!content.contains('\\')).then_some(content)
}
