//! Turns a statement into tokens, and replaces its variables.
//!
//! A variable's value never becomes more than one token, so it cannot change the structure of a statement.

use std::collections::BTreeMap;

use super::script::{Piece, blank_length, quoted_length};
use crate::error::{Position, Result, SqlError, excerpt};
use crate::limits::STATEMENT_BYTES_MAX;

/// Longer symbols come first.
const SYMBOLS: [&str; 24] = [
    "->", "=>", ":=", "||", "<>", "!=", "<=", ">=", "(", ")", "[", "]", ",", ".", "+", "-", "*", "/", "%", "=", "<",
    ">", ";", ":",
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Word,
    QuotedName,
    String,
    Number,
    Symbol,
    End,
}

#[derive(Clone, Debug)]
pub(super) struct Token {
    pub(super) kind: Kind,
    /// The text without quotes, in its original case.
    pub(super) text: String,
    pub(super) position: Position,
}

impl Token {
    /// Returns whether the token is a keyword or symbol.
    pub(super) fn is(&self, text: &str) -> bool {
        matches!(self.kind, Kind::Word | Kind::Symbol) && self.text.eq_ignore_ascii_case(text)
    }
}

struct Lexer<'a> {
    variables: &'a BTreeMap<String, String>,
    position: Position,
    /// The statement so far, with its variables replaced.
    expanded: String,
}

/// Returns the tokens, of which the last is [`Kind::End`], and the text with its variables replaced.
pub(super) fn tokenize(piece: &Piece<'_>, variables: &BTreeMap<String, String>) -> Result<(Vec<Token>, String)> {
    let mut lexer = Lexer { variables, position: piece.start, expanded: String::new() };
    lexer.check_size(piece.text.len())?;
    let mut tokens = Vec::new();
    let mut rest = piece.text;
    while !rest.is_empty() {
        let length = match blank_length(rest) {
            Some(length) => {
                lexer.expanded += &rest[..length];
                length
            }
            None => lexer.token(rest, &mut tokens)?,
        };
        lexer.position = lexer.position.after(&rest[..length]);
        rest = &rest[length..];
    }
    tokens.push(Token { kind: Kind::End, text: String::new(), position: lexer.position });
    Ok((tokens, lexer.expanded))
}

impl Lexer<'_> {
    /// Reads the token that `text` starts with, and returns its length.
    fn token(&mut self, text: &str, tokens: &mut Vec<Token>) -> Result<usize> {
        let (mut kind, length) = classify(text).ok_or_else(|| self.unexpected(text))?;
        let mut content = text[..length].to_owned();
        if matches!(kind, Kind::String | Kind::QuotedName) {
            content = self.expand(&unquote(&content), true)?;
            let quote = &text[..1];
            self.expanded.extend([quote, &content.replace(quote, &quote.repeat(2)), quote]);
        } else if content.contains('$') {
            content = self.expand(&content, false)?;
            self.expanded += &content;
            kind = self.classify_value(&content)?;
            if matches!(kind, Kind::String | Kind::QuotedName) {
                content = unquote(&content);
            }
        } else {
            self.expanded += &content;
        }
        tokens.push(Token { kind, text: content, position: self.position });
        Ok(length)
    }

    fn classify_value(&self, value: &str) -> Result<Kind> {
        let unsigned = value.strip_prefix('-').unwrap_or(value);
        match classify(unsigned) {
            Some((Kind::Number, length)) if length == unsigned.len() => Ok(Kind::Number),
            Some((kind, length)) if length == value.len() && kind != Kind::Symbol => Ok(kind),
            _ => Err(self
                .error(format!("The variable's value '{}' is not one name or literal", excerpt(value)))
                .hint("Put the variable in single quotes for a string, or in backticks for a name.")),
        }
    }

    /// Replaces each `${name}`. Between quotes, unknown variables stay, because connectors have such settings.
    fn expand(&self, mut text: &str, keeps_unknown: bool) -> Result<String> {
        let mut expanded = String::new();
        while let Some(start) = text.find("${") {
            let length = variable_length(&text[start..]).unwrap_or("${".len());
            let reference = &text[start..start + length];
            let name = reference[2..].trim_end_matches('}');
            expanded += &text[..start];
            expanded += match self.variables.get(name) {
                Some(value) => value,
                None if keeps_unknown => reference,
                None => {
                    let error = self.error(format!("The variable {} is not defined", excerpt(name)));
                    let error = error.hint("Define it first: DEFINE name = 'value';");
                    return Err(error.suggest(name, self.variables.keys().map(String::as_str)));
                }
            };
            self.check_size(self.expanded.len() + expanded.len())?;
            text = &text[start + length..];
        }
        Ok(expanded + text)
    }

    fn check_size(&self, bytes: usize) -> Result<()> {
        if bytes > STATEMENT_BYTES_MAX {
            let error = self.error(format!("The statement is longer than {STATEMENT_BYTES_MAX} bytes"));
            return Err(error.hint("End each statement with a semicolon, and split long ones."));
        }
        Ok(())
    }

    fn unexpected(&self, text: &str) -> SqlError {
        match text.chars().next().unwrap_or_default() {
            quote @ ('\'' | '"' | '`') => {
                self.error(format!("The quote {quote} is not closed")).hint("Write a quote inside quotes twice.")
            }
            '/' => self.error("The comment is not closed").hint("End it with */."),
            quote @ ('‘' | '’' | '“' | '”') => {
                self.error(format!("Unexpected character {quote}")).hint("Use straight single quotes for strings.")
            }
            other => self
                .error(format!("Unexpected character {other}"))
                .hint("Put a name with special characters in backticks, and start a comment with --."),
        }
    }

    fn error(&self, message: impl Into<String>) -> SqlError {
        SqlError::syntax(message, self.position)
    }
}

fn unquote(quoted: &str) -> String {
    let quote = &quoted[..1];
    quoted[1..quoted.len() - 1].replace(&quote.repeat(2), quote)
}

/// Returns the kind and length of the token that `text` starts with.
fn classify(text: &str) -> Option<(Kind, usize)> {
    let word = word_length(text);
    let number = number_length(text);
    match text.chars().next()? {
        '\'' => Some((Kind::String, quoted_length(text)?)),
        '"' | '`' => Some((Kind::QuotedName, quoted_length(text)?)),
        _ if number > 0 && number >= word => Some((Kind::Number, number)),
        _ if word > 0 => Some((Kind::Word, word)),
        _ if text.starts_with("/*") => None,
        _ => SYMBOLS.iter().find(|symbol| text.starts_with(**symbol)).map(|symbol| (Kind::Symbol, symbol.len())),
    }
}

fn is_word_byte(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || *byte == b'_'
}

fn word_length(text: &str) -> usize {
    let mut length = 0;
    loop {
        length += match text.as_bytes().get(length) {
            Some(byte) if is_word_byte(byte) || *byte == b'@' && length > 0 => 1,
            _ => match variable_length(&text[length..]) {
                Some(variable) => variable,
                None => return length,
            },
        };
    }
}

fn variable_length(text: &str) -> Option<usize> {
    let name = text.strip_prefix("${")?.bytes().take_while(is_word_byte).count();
    (name > 0 && text[2 + name..].starts_with('}')).then_some(name + "${}".len())
}

fn number_length(text: &str) -> usize {
    let digits = |from: usize| text[from..].bytes().take_while(u8::is_ascii_digit).count();
    let mut length = digits(0);
    if text[length..].starts_with('.') && length + digits(length + 1) > 0 {
        length += 1 + digits(length + 1);
    }
    if length > 0 && text[length..].starts_with(['e', 'E']) {
        let exponent = length + 1 + usize::from(text[length + 1..].starts_with(['+', '-']));
        if digits(exponent) > 0 {
            length = exponent + digits(exponent);
        }
    }
    length
}
