//! The statements that only tests have.

use std::collections::BTreeMap;

use super::ast::{Body, Create, Statement};
use super::cursor::Cursor;
use super::expression::expression;
use super::lexer::tokenize;
use super::script::Piece;
use super::statement::{create, parenthesized};
use crate::error::Result;

pub(crate) enum Assertion {
    /// `ASSERT VALUES` or `ASSERT NULL VALUES`, as the `INSERT` that would write the record.
    Record { insert: Statement, is_tombstone: bool },
    /// `ASSERT STREAM` or `ASSERT TABLE`.
    Source(Box<Create>),
}

pub(crate) fn is_assertion(piece: &Piece<'_>) -> bool {
    let mut words = piece.text.split_whitespace();
    let mut next_is =
        |known: &[&str]| words.next().is_some_and(|word| known.iter().any(|it| it.eq_ignore_ascii_case(word)));
    next_is(&["ASSERT"]) && next_is(&["VALUES", "NULL", "STREAM", "TABLE"])
}

pub(crate) fn parse_assertion(piece: &Piece<'_>, variables: &BTreeMap<String, String>) -> Result<Assertion> {
    let (tokens, text) = tokenize(piece, variables)?;
    let cursor = &mut Cursor::new(tokens);
    cursor.expect("ASSERT")?;
    let assertion = if let Some(is_tombstone) = cursor.choice(&[("VALUES", false), ("NULL VALUES", true)]) {
        let target = cursor.name()?;
        let columns = parenthesized(cursor, Cursor::name)?;
        cursor.expect(if is_tombstone { "KEY" } else { "VALUES" })?;
        cursor.expect("(")?;
        let values = cursor.columns(expression)?;
        cursor.expect(")")?;
        let body = Body::InsertValues { target, columns, values };
        Assertion::Record { insert: Statement { body, text, position: piece.start }, is_tombstone }
    } else if let Body::Create(create) = create(cursor)? {
        Assertion::Source(create)
    } else {
        return Err(cursor.unexpected(None));
    };
    cursor.expect_end().map(|()| assertion)
}
