//! Finds the statements of a script.

use crate::error::Position;

/// The text of one statement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Piece<'a> {
    /// The text from its first word, without the semicolon.
    pub text: &'a str,
    /// Where the text starts in the script.
    pub start: Position,
    /// Whether a semicolon follows. A shell reads more lines until it does.
    pub is_terminated: bool,
}

impl Piece<'_> {
    /// Returns whether this is `SET CLI`, with which published scripts configure ksqlDB's own shell. It has no effect.
    pub fn is_cli_setting(&self) -> bool {
        sets_cli(self.text)
    }
}

fn sets_cli(text: &str) -> bool {
    let mut words = text.split_whitespace();
    ["SET", "CLI"].iter().all(|wanted| words.next().is_some_and(|word| word.eq_ignore_ascii_case(wanted)))
}

/// Decodes a file with [`tidelog_text::decode`], and converts its line ends to LF.
pub fn decode(file: &[u8]) -> Result<String, tidelog_text::NotText> {
    Ok(tidelog_text::decode(file)?.replace("\r\n", "\n").replace('\r', "\n"))
}

/// Returns the statements of a script. Parse each one after the previous one has run, since that may define variables.
pub fn split(script: &str) -> impl Iterator<Item = Piece<'_>> {
    let mut rest = script;
    let mut position = Position::START;
    std::iter::from_fn(move || {
        let mut text = rest;
        while let Some(length) = blank_length(text).or(text.starts_with(';').then_some(1)) {
            text = &text[length..];
        }
        if text.is_empty() {
            return None;
        }
        let start = position.after(&rest[..rest.len() - text.len()]);
        let (text, after) = text.split_at(statement_length(text));
        position = start.after(text);
        rest = after;
        Some(Piece { text, start, is_terminated: !after.is_empty() })
    })
}

fn statement_length(text: &str) -> usize {
    let is_cli_setting = sets_cli(text);
    let mut at = 0;
    while let Some(next) = text[at..].chars().next() {
        let rest = &text[at..];
        at += match next {
            ';' => break,
            // After its name and its value, it needs no semicolon.
            '\n' if is_cli_setting && at < 200 && text[..at].split_whitespace().nth(3).is_some() => break,
            '\'' | '"' | '`' => quoted_length(rest).unwrap_or(rest.len()),
            '/' if rest.starts_with("/*") => blank_length(rest).unwrap_or(rest.len()),
            _ => blank_length(rest).unwrap_or(next.len_utf8()),
        };
    }
    at
}

/// Returns the length of the blank character, line end or complete comment that `text` starts with.
pub(super) fn blank_length(text: &str) -> Option<usize> {
    if text.starts_with("--") {
        return Some(text.find(['\n', '\r']).unwrap_or(text.len()));
    }
    if text.starts_with("\r\n") {
        return Some(2);
    }
    if let Some(comment) = text.strip_prefix("/*") {
        return Some(comment.find("*/")? + "/**/".len());
    }
    let first = text.chars().next()?;
    (first.is_whitespace() || matches!(first, '\u{feff}' | '\u{200b}' | '\u{1a}')).then(|| first.len_utf8())
}

/// Returns the length of the quoted text that `text` starts with. Two quotes in it stand for one.
pub(super) fn quoted_length(text: &str) -> Option<usize> {
    let quote = text.chars().next()?;
    let mut end = 0;
    while text[end..].starts_with(quote) {
        end += text[end + 1..].find(quote)? + 2;
    }
    Some(end)
}
