//! Parses SELECT.

use super::ast::{EmitClause, Item, JoinClause, Name, Node, Query, Relation, WindowClause};
use super::cursor::Cursor;
use super::expression::{expression, subquery, value};
use super::lexer::Kind;
use crate::error::{Result, SqlError};
use crate::limits::INPUTS_MAX;
use crate::plan::{JoinKind, WindowKind};

const JOINS: [(&str, JoinKind); 8] = [
    ("INNER JOIN", JoinKind::Inner),
    ("LEFT JOIN", JoinKind::Left),
    ("LEFT OUTER JOIN", JoinKind::Left),
    ("RIGHT JOIN", JoinKind::Right),
    ("RIGHT OUTER JOIN", JoinKind::Right),
    ("FULL JOIN", JoinKind::Full),
    ("FULL OUTER JOIN", JoinKind::Full),
    ("OUTER JOIN", JoinKind::Full),
];

pub(super) fn query(cursor: &mut Cursor) -> Result<Query> {
    let position = cursor.position();
    cursor.expect("SELECT")?;
    if cursor.sees("DISTINCT") {
        let error = SqlError::syntax("SELECT DISTINCT is not supported", cursor.position());
        return Err(error.hint("Use GROUP BY with COUNT(*)."));
    }
    let items = cursor.columns(item)?;
    cursor.expect("FROM")?;
    let from = relation(cursor)?;
    let mut joins = Vec::new();
    while let Some(join) = join(cursor)? {
        if joins.len() + 1 == INPUTS_MAX {
            let message = format!("The query reads more than {INPUTS_MAX} streams and tables");
            return Err(SqlError::syntax(message, join.relation.source.position).hint("Split it into several queries."));
        }
        joins.push(join);
    }
    let window = optional(cursor, "WINDOW", window)?;
    let filter = optional(cursor, "WHERE", expression)?;
    let group_by = optional(cursor, "GROUP BY", keys)?.unwrap_or_default();
    let partition_by = optional(cursor, "PARTITION BY", keys)?.unwrap_or_default();
    let having = optional(cursor, "HAVING", expression)?;
    let emit = optional(cursor, "EMIT", |cursor| {
        let emit = cursor.choice(&[("CHANGES", EmitClause::Changes), ("FINAL", EmitClause::Final)]);
        emit.ok_or_else(|| cursor.unexpected(None))
    })?;
    let order =
        |cursor: &mut Cursor| Ok((expression(cursor)?, cursor.choice(&[("ASC", false), ("DESC", true)]) == Some(true)));
    let order_by = optional(cursor, "ORDER BY", |cursor| cursor.columns(order))?.unwrap_or_default();
    let limit = optional(cursor, "LIMIT", Cursor::count)?;
    Ok(Query { position, items, from, joins, window, filter, group_by, partition_by, having, emit, order_by, limit })
}

/// Reads a clause if its keywords follow.
pub(super) fn optional<T>(
    cursor: &mut Cursor,
    keywords: &'static str,
    read: impl FnOnce(&mut Cursor) -> Result<T>,
) -> Result<Option<T>> {
    if cursor.eat(keywords) { read(cursor).map(Some) } else { Ok(None) }
}

fn item(cursor: &mut Cursor) -> Result<Item> {
    let position = cursor.position();
    if cursor.eat("*") {
        return Ok(Item::All(None, position));
    }
    if cursor.peek(1).is(".") && cursor.peek(2).is("*") {
        let source = cursor.name()?;
        cursor.expect(". *")?;
        return Ok(Item::All(Some(source), position));
    }
    let node = expression(cursor)?;
    if cursor.skip("-> *") {
        return Ok(Item::Fields(node));
    }
    // In `SELECT a FORM s`, the mistake is the second word and not the third.
    let is_alias = cursor.peek(1).is(",") || cursor.peek(1).is("FROM");
    Ok(Item::Single(node, alias(cursor, is_alias)?))
}

fn alias(cursor: &mut Cursor, may_omit_as: bool) -> Result<Option<Name>> {
    if cursor.eat("AS") || may_omit_as && cursor.sees_name(0) { cursor.name().map(Some) } else { Ok(None) }
}

fn relation(cursor: &mut Cursor) -> Result<Relation> {
    if cursor.sees("(") {
        return Err(subquery(cursor.position()));
    }
    let source = cursor.name()?;
    let starts_clause = |ahead: usize| ["EMIT", "PARTITION", "ORDER"].iter().any(|word| cursor.peek(ahead).is(word));
    let is_followed = match cursor.peek(1).kind {
        Kind::End => true,
        Kind::Word => starts_clause(1) || !cursor.sees_name(1) && !cursor.peek(1).is("BY"),
        _ => false,
    };
    let is_alias = is_followed && !starts_clause(0);
    Ok(Relation { alias: alias(cursor, is_alias)?.unwrap_or_else(|| source.clone()), source })
}

fn join(cursor: &mut Cursor) -> Result<Option<JoinClause>> {
    let kind = match JOINS.iter().find(|(words, _)| cursor.skip(words)) {
        Some((_, kind)) => *kind,
        None if cursor.eat("JOIN") => JoinKind::Inner,
        None => return Ok(None),
    };
    let relation = relation(cursor)?;
    let within = optional(cursor, "WITHIN", |cursor| {
        if !cursor.eat("(") {
            return cursor.duration().map(|both| (both, both));
        }
        let before = cursor.duration()?;
        cursor.expect(",")?;
        let after = cursor.duration()?;
        cursor.expect(")").map(|()| (before, after))
    })?;
    let grace = if within.is_some() { optional(cursor, "GRACE PERIOD", Cursor::duration)? } else { None };
    cursor.expect("ON")?;
    Ok(Some(JoinClause { kind, relation, within, grace, condition: expression(cursor)? }))
}

fn window(cursor: &mut Cursor) -> Result<WindowClause> {
    // A window may have a name, which has no effect.
    if cursor.peek(1).kind == Kind::Word && cursor.peek(2).is("(") {
        cursor.name()?;
    }
    let position = cursor.position();
    let size = |cursor: &mut Cursor| {
        cursor.expect("(")?;
        cursor.expect("SIZE")?;
        cursor.duration()
    };
    let kind = if cursor.eat("TUMBLING") {
        WindowKind::Tumbling { size: size(cursor)? }
    } else if cursor.eat("HOPPING") {
        let size = size(cursor)?;
        cursor.expect(",")?;
        cursor.expect("ADVANCE BY")?;
        WindowKind::Hopping { size, advance: cursor.duration()? }
    } else {
        cursor.expect("SESSION")?;
        cursor.expect("(")?;
        WindowKind::Session { gap: cursor.duration()? }
    };
    let mut clause = WindowClause { kind, retention: None, grace: None, position };
    while cursor.eat(",") {
        if clause.retention.is_none() && cursor.eat("RETENTION") {
            clause.retention = Some(cursor.duration()?);
        } else {
            cursor.expect("GRACE PERIOD")?;
            clause.grace = Some(cursor.duration()?);
        }
    }
    cursor.expect(")").map(|()| clause)
}

/// Reads the expressions of GROUP BY or PARTITION BY, which may be in one pair of parentheses.
fn keys(cursor: &mut Cursor) -> Result<Vec<Node>> {
    let mut depth = 0;
    let mut ahead = 0;
    let is_list = cursor.sees("(")
        && loop {
            let token = cursor.peek(ahead);
            depth += i32::from(token.is("(") || token.is("[")) - i32::from(token.is(")") || token.is("]"));
            if depth == 0 || token.kind == Kind::End || depth == 1 && token.is(",") {
                break token.is(",");
            }
            ahead += 1;
        };
    if !is_list {
        return cursor.columns(value);
    }
    cursor.expect("(")?;
    let keys = cursor.columns(value)?;
    cursor.expect(")").map(|()| keys)
}
