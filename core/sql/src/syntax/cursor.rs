//! Reads tokens, and remembers which ones it has looked for, so that an error can list them.

use super::ast::Name;
use super::lexer::{Kind, Token};
use crate::error::{Position, Result, SqlError, excerpt};
use crate::limits::{COLUMNS_MAX, EXPRESSION_DEPTH_MAX};
use crate::time::unit_millis;

/// The words that are names only in backticks.
const RESERVED: &str = "AND AS BETWEEN BY CASE CAST CREATE DISTINCT ELSE END FALSE FROM FULL GROUP HAVING IN INNER \
    INSERT INTO IS JOIN LEFT LIKE LIMIT NOT NULL ON OR OUTER RIGHT SELECT THEN TRUE VALUES WHEN WHERE WINDOW WITH \
    WITHIN";

pub(super) struct Cursor {
    tokens: Vec<Token>,
    at: usize,
    /// The keywords and symbols that the next token is not.
    expected: Vec<&'static str>,
    depth: usize,
    /// The operators of the current expression.
    pub(super) operators: usize,
}

impl Cursor {
    pub(super) fn new(tokens: Vec<Token>) -> Self {
        Self { tokens, at: 0, expected: Vec::new(), depth: 0, operators: 0 }
    }

    pub(super) fn peek(&self, ahead: usize) -> &Token {
        &self.tokens[(self.at + ahead).min(self.tokens.len() - 1)]
    }

    pub(super) fn position(&self) -> Position {
        self.peek(0).position
    }

    /// Consumes a token, and returns its text.
    pub(super) fn advance(&mut self) -> String {
        let text = self.peek(0).text.clone();
        self.at += 1;
        self.expected.clear();
        text
    }

    /// Returns whether the keywords or symbols follow, which are separated by spaces.
    pub(super) fn sees(&self, words: &str) -> bool {
        words.split(' ').enumerate().all(|(ahead, word)| self.peek(ahead).is(word))
    }

    /// Consumes `words` if they follow. Errors do not list them, which suits operators.
    pub(super) fn skip(&mut self, words: &str) -> bool {
        let is_next = self.sees(words);
        if is_next {
            self.at += words.split(' ').count();
            self.expected.clear();
        }
        is_next
    }

    /// Consumes `words` if they follow.
    pub(super) fn eat(&mut self, words: &'static str) -> bool {
        let is_next = self.skip(words);
        if !is_next && !self.expected.contains(&words) {
            self.expected.push(words);
        }
        is_next
    }

    pub(super) fn expect_end(&mut self) -> Result<()> {
        if self.peek(0).kind == Kind::End { Ok(()) } else { self.expect(";") }
    }

    pub(super) fn expect(&mut self, words: &'static str) -> Result<()> {
        if self.eat(words) { Ok(()) } else { Err(self.unexpected(None)) }
    }

    /// Consumes one of several alternatives, and returns its value.
    pub(super) fn choice<T: Copy>(&mut self, alternatives: &[(&'static str, T)]) -> Option<T> {
        alternatives.iter().find(|(words, _)| self.eat(words)).map(|(_, value)| *value)
    }

    /// Returns the error for the next token. `wanted` describes what may follow besides keywords and symbols.
    pub(super) fn unexpected(&self, wanted: Option<&str>) -> SqlError {
        let token = self.peek(0);
        let found = match token.kind {
            Kind::End => "end of the statement".to_owned(),
            Kind::String => format!("string '{}'", excerpt(&token.text)),
            Kind::QuotedName => format!("name `{}`", excerpt(&token.text)),
            Kind::Symbol => format!("'{}'", token.text),
            Kind::Word | Kind::Number => excerpt(&token.text),
        };
        let quote = |words: &&str| if words.len() == 1 { format!("'{words}'") } else { (*words).to_owned() };
        let mut options: Vec<String> = self.expected.iter().map(quote).chain(wanted.map(str::to_owned)).collect();
        let last = options.pop().unwrap_or_default();
        let options = if options.is_empty() { last } else { format!("{} or {last}", options.join(", ")) };
        let error =
            SqlError::syntax(format!("Unexpected {found}"), token.position).hint(format!("Expected {options}."));
        if token.kind != Kind::Word {
            return error;
        }
        let word = token.text.to_uppercase();
        let error = error
            .suggest(&word, self.expected.iter().filter_map(|words| words.split(' ').next()).filter(|it| it.len() > 1));
        if wanted.is_some() && is_reserved(token) && error.hint.as_ref().is_some_and(|hint| hint.starts_with("Exp")) {
            return error.hint(format!("Expected {options}. To use {word} as a name, put it in backticks."));
        }
        error
    }

    pub(super) fn sees_name(&self, ahead: usize) -> bool {
        let token = self.peek(ahead);
        token.kind == Kind::QuotedName && !token.text.is_empty() || token.kind == Kind::Word && !is_reserved(token)
    }

    pub(super) fn name(&mut self) -> Result<Name> {
        if self.sees_name(0) { self.any_name() } else { Err(self.unexpected(Some("a name"))) }
    }

    /// Reads a name where no keyword can follow, so reserved words are accepted.
    pub(super) fn any_name(&mut self) -> Result<Name> {
        let position = self.position();
        match self.peek(0).kind {
            Kind::Word => Ok(Name { text: self.advance().to_uppercase(), position }),
            Kind::QuotedName if self.sees_name(0) => Ok(Name { text: self.advance(), position }),
            _ => Err(self.unexpected(Some("a name"))),
        }
    }

    /// Reads a token of one of the kinds, and returns its text in the original case.
    pub(super) fn text(&mut self, kinds: &[Kind], wanted: &str) -> Result<String> {
        if kinds.contains(&self.peek(0).kind) { Ok(self.advance()) } else { Err(self.unexpected(Some(wanted))) }
    }

    pub(super) fn string(&mut self) -> Result<String> {
        self.text(&[Kind::String], "a string in single quotes")
    }

    pub(super) fn count(&mut self) -> Result<u64> {
        match self.peek(0).text.parse() {
            Ok(count) if self.peek(0).kind == Kind::Number => {
                self.advance();
                Ok(count)
            }
            _ => Err(self.unexpected(Some("a whole number"))),
        }
    }

    /// Reads a number and a unit, and returns milliseconds.
    pub(super) fn duration(&mut self) -> Result<i64> {
        let position = self.position();
        let count = self.count()?;
        let Some(unit) = unit_millis(&self.peek(0).text.to_uppercase()) else {
            self.expected.extend(["MILLISECONDS", "SECONDS", "MINUTES", "HOURS", "DAYS"]);
            return Err(self.unexpected(None));
        };
        self.advance();
        // Sums of a few durations must not overflow.
        let millis = i64::try_from(count).ok().and_then(|count| count.checked_mul(unit)).filter(|it| *it < 1 << 55);
        millis.ok_or_else(|| {
            SqlError::syntax("The duration is too long", position).hint("Use less than a million years.")
        })
    }

    /// Reads one or more items with commas between them.
    pub(super) fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Like [`Self::list`], for items whose number is limited.
    pub(super) fn columns<T>(&mut self, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let position = self.position();
        let items = self.list(item)?;
        if items.len() > COLUMNS_MAX {
            let error = SqlError::syntax(format!("The list has more than {COLUMNS_MAX} items"), position);
            return Err(error.hint("Name only those that you use."));
        }
        Ok(items)
    }

    /// Reads something that may contain itself.
    pub(super) fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == 0 {
            self.operators = 0;
        }
        if self.depth == EXPRESSION_DEPTH_MAX {
            return Err(too_deep(self.position()));
        }
        self.depth += 1;
        let result = read(self);
        self.depth -= 1;
        result
    }
}

pub(super) fn too_deep(position: Position) -> SqlError {
    SqlError::syntax(format!("The statement is nested more than {EXPRESSION_DEPTH_MAX} levels deep"), position)
        .hint("Compute the inner part in a query of its own.")
}

fn is_reserved(token: &Token) -> bool {
    RESERVED.split(' ').any(|word| token.is(word))
}
