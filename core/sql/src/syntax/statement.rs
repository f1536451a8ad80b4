//! Parses statements.

use std::collections::BTreeMap;

use super::ast::{Body, ColumnDefinition, Control, Create, Name, Property, Statement};
use super::command::{Command, Listing};
use super::cursor::Cursor;
use super::expression::{expression, literal};
use super::lexer::{Kind, tokenize};
use super::query::{optional, query};
use super::script::Piece;
use super::type_name::type_name;
use crate::cast;
use crate::error::{Result, SqlError};
use crate::source::{Role, SourceKind};
use crate::types::SqlType;

type Rule = fn(&mut Cursor) -> Result<Body>;

const KINDS: [(&str, SourceKind); 2] = [("STREAM", SourceKind::Stream), ("TABLE", SourceKind::Table)];
const LISTINGS: [(&str, Listing); 13] = [
    ("STREAMS", Listing::Streams),
    ("TABLES", Listing::Tables),
    ("QUERIES", Listing::Queries),
    ("TYPES", Listing::Types),
    ("FUNCTIONS", Listing::Functions),
    ("PROPERTIES", Listing::Properties),
    ("VARIABLES", Listing::Variables),
    ("TOPICS", Listing::Topics),
    ("ALL TOPICS", Listing::AllTopics),
    ("CONNECTORS", Listing::Connectors),
    ("SOURCE CONNECTORS", Listing::SourceConnectors),
    ("SINK CONNECTORS", Listing::SinkConnectors),
    ("CONNECTOR PLUGINS", Listing::ConnectorPlugins),
];

/// Parses one statement, and replaces each `${name}` in it with one of the `variables`.
pub fn parse(piece: &Piece<'_>, variables: &BTreeMap<String, String>) -> Result<Statement> {
    let (tokens, text) = tokenize(piece, variables)?;
    let mut cursor = Cursor::new(tokens);
    let body = body(&mut cursor)?;
    cursor.expect_end()?;
    // A semicolon after a comment must be on a line of its own.
    let text = text.trim_end();
    let end = if text.lines().last().is_some_and(|line| line.contains("--")) { "\n;" } else { ";" };
    Ok(Statement { body, text: format!("{text}{end}"), position: piece.start })
}

fn body(cursor: &mut Cursor) -> Result<Body> {
    if cursor.sees("SELECT") {
        return Ok(Body::Query(Box::new(query(cursor)?)));
    }
    let rules: [(&str, Rule); 19] = [
        ("SELECT", |cursor| Err(cursor.unexpected(None))),
        ("CREATE", create),
        ("INSERT", insert),
        ("ALTER", alter),
        ("DROP", drop),
        ("SHOW", show),
        ("LIST", show),
        ("DESCRIBE", describe),
        ("EXPLAIN", explain),
        ("PRINT", print),
        ("PAUSE", |cursor| control(cursor, Control::Pause)),
        ("RESUME", |cursor| control(cursor, Control::Resume)),
        ("TERMINATE", |cursor| control(cursor, Control::Terminate)),
        ("SET", |cursor| Ok(Body::Set(property_name(cursor)?, Some(assigned(cursor)?)))),
        ("UNSET", |cursor| Ok(Body::Set(property_name(cursor)?, None))),
        ("DEFINE", |cursor| Ok(Body::Define(cursor.text(&[Kind::Word], "a name")?, Some(assigned(cursor)?)))),
        ("UNDEFINE", |cursor| Ok(Body::Define(cursor.text(&[Kind::Word], "a name")?, None))),
        ("ASSERT", assert),
        ("RUN SCRIPT", |cursor| Ok(Body::Command(Command::RunScript(cursor.string()?)))),
    ];
    cursor.choice(&rules).ok_or_else(|| cursor.unexpected(None))?(cursor)
}

fn source_kind(cursor: &mut Cursor) -> Result<SourceKind> {
    cursor.choice(&KINDS).ok_or_else(|| cursor.unexpected(None))
}

pub(super) fn create(cursor: &mut Cursor) -> Result<Body> {
    if cursor.sees("FUNCTION") {
        let error = SqlError::syntax("User-defined functions are not supported", cursor.position());
        return Err(error.hint("SHOW FUNCTIONS lists those that are built in."));
    }
    if cursor.eat("TYPE") {
        let if_not_exists = cursor.eat("IF NOT EXISTS");
        let name = cursor.name()?;
        cursor.expect("AS")?;
        return Ok(Body::CreateType { name, ty: type_name(cursor)?, if_not_exists });
    }
    if let Some(is_source) = cursor.choice(&[("SOURCE CONNECTOR", true), ("SINK CONNECTOR", false)]) {
        let if_not_exists = cursor.eat("IF NOT EXISTS");
        let name = cursor.name()?.text;
        cursor.expect("WITH")?;
        let config = pairs(properties(cursor)?);
        return Ok(Body::Command(Command::CreateConnector { name, is_source, if_not_exists, config }));
    }
    let or_replace = cursor.eat("OR REPLACE");
    let is_read_only = cursor.eat("SOURCE");
    let kind = source_kind(cursor)?;
    let if_not_exists = cursor.eat("IF NOT EXISTS");
    let name = cursor.name()?;
    let columns = parenthesized(cursor, |cursor| column(cursor, kind))?;
    let properties = optional(cursor, "WITH", properties)?.unwrap_or_default();
    let query = if columns.is_empty() && !is_read_only { optional(cursor, "AS", query)? } else { None };
    Ok(Body::Create(Box::new(Create {
        kind,
        name,
        or_replace,
        if_not_exists,
        is_read_only,
        columns,
        properties,
        query,
    })))
}

/// Reads a list in parentheses, if one follows.
pub(super) fn parenthesized<T>(cursor: &mut Cursor, item: impl FnMut(&mut Cursor) -> Result<T>) -> Result<Vec<T>> {
    if !cursor.eat("(") {
        return Ok(Vec::new());
    }
    let items = cursor.columns(item)?;
    cursor.expect(")").map(|()| items)
}

fn column(cursor: &mut Cursor, kind: SourceKind) -> Result<ColumnDefinition> {
    let name = cursor.name()?;
    let ty = type_name(cursor)?;
    let (right, wrong) = if kind == SourceKind::Table { ("PRIMARY KEY", "KEY") } else { ("KEY", "PRIMARY KEY") };
    let role = if cursor.sees(wrong) {
        let error = SqlError::syntax(format!("A {kind} cannot have a {wrong} column"), cursor.position());
        return Err(error.hint(format!("Write {right}.")));
    } else if cursor.eat(right) {
        Role::Key
    } else if cursor.eat("HEADERS") {
        Role::Headers
    } else if cursor.eat("HEADER (") {
        let key = cursor.string()?;
        cursor.expect(")")?;
        Role::Header(key)
    } else {
        Role::Value
    };
    Ok(ColumnDefinition { name, ty, role })
}

fn properties(cursor: &mut Cursor) -> Result<Vec<Property>> {
    cursor.expect("(")?;
    let properties =
        cursor.columns(|cursor| Ok(Property { name: property_name(cursor)?, value: assigned(cursor)? }))?;
    cursor.expect(")").map(|()| properties)
}

fn pairs(properties: Vec<Property>) -> Vec<(String, String)> {
    properties.into_iter().map(|property| (property.name.text, property.value)).collect()
}

fn property_name(cursor: &mut Cursor) -> Result<Name> {
    let position = cursor.position();
    if cursor.peek(0).kind == Kind::String { Ok(Name { text: cursor.advance(), position }) } else { cursor.any_name() }
}

/// Reads `=` and a literal, and returns its text.
fn assigned(cursor: &mut Cursor) -> Result<String> {
    cursor.expect("=")?;
    let value = if cursor.sees("NULL") { None } else { literal(cursor)? };
    let wanted = Some("a string in single quotes, a number, TRUE or FALSE");
    Ok(cast::text(&value.ok_or_else(|| cursor.unexpected(wanted))?, &SqlType::Null))
}

fn insert(cursor: &mut Cursor) -> Result<Body> {
    cursor.expect("INTO")?;
    let target = cursor.name()?;
    let columns = parenthesized(cursor, Cursor::name)?;
    if columns.is_empty() && !cursor.sees("VALUES") {
        cursor.eat("VALUES");
        let properties = optional(cursor, "WITH", properties)?.unwrap_or_default();
        return Ok(Body::InsertSelect { target, properties, query: Box::new(query(cursor)?) });
    }
    cursor.expect("VALUES")?;
    cursor.expect("(")?;
    let values = cursor.columns(expression)?;
    cursor.expect(")").map(|()| Body::InsertValues { target, columns, values })
}

fn alter(cursor: &mut Cursor) -> Result<Body> {
    let kind = source_kind(cursor)?;
    let name = cursor.name()?;
    let columns = cursor.columns(|cursor| {
        cursor.expect("ADD")?;
        cursor.eat("COLUMN");
        Ok(ColumnDefinition { name: cursor.name()?, ty: type_name(cursor)?, role: Role::Value })
    })?;
    Ok(Body::Alter { kind, name, columns })
}

fn drop(cursor: &mut Cursor) -> Result<Body> {
    if cursor.eat("TYPE") {
        return Ok(Body::DropType { if_exists: cursor.eat("IF EXISTS"), name: cursor.name()? });
    }
    if cursor.eat("CONNECTOR") {
        let if_exists = cursor.eat("IF EXISTS");
        return Ok(Body::Command(Command::DropConnector { name: cursor.name()?.text, if_exists }));
    }
    let kind = source_kind(cursor)?;
    let if_exists = cursor.eat("IF EXISTS");
    Ok(Body::Drop { kind, name: cursor.name()?, if_exists, deletes_topic: cursor.eat("DELETE TOPIC") })
}

fn show(cursor: &mut Cursor) -> Result<Body> {
    let listing = cursor.choice(&LISTINGS).ok_or_else(|| cursor.unexpected(None))?;
    Ok(Body::Command(Command::Show { listing, is_extended: cursor.eat("EXTENDED") }))
}

fn describe(cursor: &mut Cursor) -> Result<Body> {
    let has_two_words = cursor.peek(1).kind != Kind::End;
    let command = if has_two_words && cursor.eat("FUNCTION") {
        Command::DescribeFunction(cursor.any_name()?.text.to_uppercase())
    } else if has_two_words && cursor.eat("CONNECTOR") {
        Command::DescribeConnector(cursor.name()?.text)
    } else if let Some(listing) = cursor.choice(&LISTINGS[..2]) {
        Command::DescribeAll { listing, is_extended: cursor.eat("EXTENDED") }
    } else {
        // Older tutorials have EXTENDED before the name.
        let is_before = has_two_words && cursor.skip("EXTENDED");
        Command::Describe { name: cursor.name()?.text, is_extended: is_before || cursor.eat("EXTENDED") }
    };
    Ok(Body::Command(command))
}

fn explain(cursor: &mut Cursor) -> Result<Body> {
    if ["SELECT", "CREATE", "INSERT"].iter().any(|keyword| cursor.sees(keyword)) {
        return Ok(Body::Explain(Box::new(body(cursor)?)));
    }
    cursor.name().map(Body::ExplainQuery)
}

fn control(cursor: &mut Cursor, control: Control) -> Result<Body> {
    Ok(Body::Control(control, if cursor.eat("ALL") { None } else { Some(cursor.name()?) }))
}

/// Reads the name of a topic or subject, which keeps its case.
fn resource(cursor: &mut Cursor) -> Result<String> {
    cursor.text(&[Kind::Word, Kind::QuotedName, Kind::String], "a name, which may be in single quotes")
}

fn print(cursor: &mut Cursor) -> Result<Body> {
    let topic = resource(cursor)?;
    if cursor.sees("-") || cursor.sees(".") {
        return Err(cursor.unexpected(None).hint("Put the name of the topic in single quotes."));
    }
    let from_beginning = cursor.eat("FROM BEGINNING");
    let interval = if cursor.eat("INTERVAL") || cursor.eat("SAMPLE") { cursor.count()?.max(1) } else { 1 };
    let limit = optional(cursor, "LIMIT", Cursor::count)?;
    Ok(Body::Command(Command::Print { topic, from_beginning, interval, limit }))
}

fn assert(cursor: &mut Cursor) -> Result<Body> {
    let exists = !cursor.eat("NOT EXISTS");
    let timeout = |cursor: &mut Cursor| optional(cursor, "TIMEOUT", Cursor::duration);
    if cursor.eat("TOPIC") {
        let topic = resource(cursor)?;
        let config = pairs(optional(cursor, "WITH", properties)?.unwrap_or_default());
        return Ok(Body::Command(Command::AssertTopic { topic, exists, config, timeout_ms: timeout(cursor)? }));
    }
    cursor.expect("SCHEMA")?;
    let subject = optional(cursor, "SUBJECT", resource)?;
    let id = optional(cursor, "ID", Cursor::count)?;
    if subject.is_none() && id.is_none() {
        return Err(cursor.unexpected(None));
    }
    Ok(Body::Command(Command::AssertSchema { subject, id, exists, timeout_ms: timeout(cursor)? }))
}
