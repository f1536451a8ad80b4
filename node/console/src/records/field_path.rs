//! The path of a field search, such as `items[0].price` or `"log.level"`.

use serde_json::Value as Json;

/// A name or an index.
#[derive(Clone)]
pub(super) struct Step {
    pub(super) name: String,
    /// A quoted name is never a keyword such as `key` or `*`.
    is_quoted: bool,
}

impl Step {
    pub(super) fn is_keyword(&self, keyword: &str) -> bool {
        !self.is_quoted && self.name == keyword
    }
}

/// Splits `PATH = VALUE` into the steps of the path, the text of the path, and the rest. Returns `None` without an `=`
/// outside quotes.
pub(super) fn parse(query: &str) -> Option<(Vec<Step>, &str, &str)> {
    let mut steps = Vec::new();
    let mut name = String::new();
    let mut characters = query.char_indices();
    loop {
        let (at, character) = characters.next()?;
        match character {
            '\\' => name.push(characters.next()?.1),
            '"' | '\'' | '`' if name.trim().is_empty() => {
                name.clear();
                loop {
                    match characters.next()?.1 {
                        '\\' => name.push(characters.next()?.1),
                        end if end == character => break,
                        other => name.push(other),
                    }
                }
                steps.push(Step { name: std::mem::take(&mut name), is_quoted: true });
            }
            '.' | '[' | ']' | '=' => {
                if !name.trim().is_empty() {
                    steps.push(Step { name: name.trim().to_owned(), is_quoted: false });
                }
                name.clear();
                if character == '=' {
                    return Some((steps, query[..at].trim(), &query[at + 1..]));
                }
            }
            other => name.push(other),
        }
    }
}

/// Whether `is_wanted` accepts a value at `path`. Several steps may form one name with dots, and a path without an
/// index passes through every element of an array.
pub(super) fn any(value: &Json, path: &[Step], is_wanted: &impl Fn(&Json) -> bool) -> bool {
    match (value, path) {
        (_, []) if is_wanted(value) => true,
        (Json::Array(elements), _) => {
            if let Some(index) = path.first().and_then(|step| step.name.parse::<usize>().ok()) {
                return elements.get(index).is_some_and(|element| any(element, &path[1..], is_wanted));
            }
            let rest = if path.first().is_some_and(|step| step.is_keyword("*")) { &path[1..] } else { path };
            elements.iter().any(|element| any(element, rest, is_wanted))
        }
        (Json::Object(fields), _) => {
            let mut name = String::new();
            path.iter().zip(1..).any(|(step, taken)| {
                name.push_str(if taken > 1 { "." } else { "" });
                name.push_str(&step.name);
                fields.get(&name).is_some_and(|field| any(field, &path[taken..], is_wanted))
            })
        }
        _ => false,
    }
}
