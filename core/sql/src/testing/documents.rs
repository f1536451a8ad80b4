//! Finds the JSON objects in the files of a test.

use tidelog_schemas::Value as Json;

use super::error::TestError;

/// Where an object is.
#[derive(Clone, Copy, Debug)]
pub(super) enum Location {
    Line(usize),
    /// The number of an item of an array, from 1.
    Item(usize),
}

/// An object with a record, a schema or a test.
#[derive(Clone, Debug)]
pub(super) struct Line {
    pub(super) location: Location,
    pub(super) json: Json,
}

impl Line {
    pub(super) fn error(&self, error: impl std::fmt::Display) -> TestError {
        let message = tidelog_text::escape(&error.to_string()).into_owned();
        match self.location {
            Location::Line(number) => TestError::Line(number, message),
            Location::Item(number) => TestError::Item(number, message),
        }
    }
}

/// Returns a member, whose name may be in any case.
pub(super) fn member<'a>(object: &'a Json, name: &str) -> &'a Json {
    let Json::Object(members) = object else { return &Json::Null };
    members.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map_or(&Json::Null, |(_, value)| value)
}

pub(super) fn items(array: &Json) -> &[Json] {
    if let Json::Array(items) = array { items } else { &[] }
}

/// Returns a string without its quotes, and any other value as JSON.
pub(super) fn text(json: &Json) -> String {
    json.as_str().map_or_else(|| json.to_string(), str::to_owned)
}

pub(super) fn numbered(items: impl IntoIterator<Item = Json>) -> Vec<Line> {
    items.into_iter().zip(1..).map(|(json, number)| Line { location: Location::Item(number), json }).collect()
}

/// The objects of a file.
#[derive(Clone, Debug, Default)]
pub(super) struct Objects {
    pub(super) lines: Vec<Line>,
    /// Whether they were in the member of an object, as in the files of ksqlDB's test runner.
    pub(super) is_wrapped: bool,
}

/// Parses objects that follow each other, an array of them, or an object with such an array as its member `wrapper`.
pub(super) fn parse(text: &str, wrapper: &str) -> Result<Objects, TestError> {
    let lines: Vec<&str> =
        tidelog_text::lines(text).map(|line| if line.starts_with("--") { "" } else { line }).collect();
    let strict = tidelog_text::json::strict(&lines.join("\n"));
    let mut objects = Objects::default();
    let mut rest = &strict[..];
    let mut number = 1;
    while let Some(start) = rest.find(|it: char| !it.is_whitespace() && !matches!(it, ',' | '\u{1a}')) {
        number += rest[..start].matches('\n').count();
        let (document, after) = rest[start..].split_at(document_length(&rest[start..]));
        let json = Json::from_json(document).map_err(|_| syntax_error(document, number))?;
        let array = if let Json::Array(_) = json { &json } else { member(&json, wrapper) };
        objects.is_wrapped |= member(&json, wrapper) != &Json::Null;
        match array {
            Json::Array(items) => objects.lines.extend(numbered(items.iter().cloned())),
            _ => objects.lines.push(Line { location: Location::Line(number), json }),
        }
        number += document.matches('\n').count();
        rest = after;
    }
    match objects.lines.iter().find(|line| !matches!(line.json, Json::Object(_))) {
        Some(line) => Err(line.error("it is not a JSON object")),
        None => Ok(objects),
    }
}

/// Parses a document again at its own line, so that the message has the file's line numbers.
fn syntax_error(document: &str, line: usize) -> TestError {
    let cause = Json::from_json(&("\n".repeat(line - 1) + document)).err();
    TestError::Line(line, cause.map(|cause| cause.to_string()).unwrap_or_default())
}

/// Returns the length of the object or array that `text` starts with, or else that of the line.
fn document_length(text: &str) -> usize {
    let mut depth = 0_usize;
    let mut is_in_string = false;
    let mut is_escaped = false;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if is_in_string => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            b'\n' if depth == 0 => return at,
            _ if is_in_string => {}
            b'{' | b'[' => depth += 1,
            b'}' | b']' if depth <= 1 => return at + 1,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
    }
    text.len()
}
