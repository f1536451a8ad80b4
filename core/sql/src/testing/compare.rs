//! Compares the output of a test with what its author expects.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use tidelog_schemas::Value as Json;

use super::documents::{self, Line, Location, Objects, member, text};
use super::error::TestError;
use super::lines;
use crate::decimal;

const COMPARED_FIELDS: [&str; 9] =
    ["key", "value", "key_base64", "value_base64", "timestamp", "window", "headers", "row", "tombstone"];
/// The relative difference up to which two doubles are equal in ksqlDB's files. Java's functions round differently.
const TOLERANCE: f64 = 1e-14;

/// Checks the records of `expected` against the output. Each topic or SELECT that they name must have exactly these
/// records in this order. Only the fields that a record has are compared, and numbers are compared by their values.
pub fn compare(expected: &str, output: &[String]) -> Result<(), TestError> {
    compare_objects(&documents::parse(expected, "outputs")?, output)
}

pub(super) fn compare_objects(expected: &Objects, output: &[String]) -> Result<(), TestError> {
    let mismatch = |message: String| Err(TestError::Mismatch(tidelog_text::escape(&message).into_owned()));
    let mut found: BTreeMap<String, VecDeque<Json>> = BTreeMap::new();
    for line in documents::parse(&output.join("\n"), "")?.lines {
        found.entry(destination(&line)).or_default().push_back(line.json);
    }
    // ksqlDB's files may list the records of its changelog and repartition topics.
    let is_internal = |line: &Line| expected.is_wrapped && text(member(&line.json, "topic")).starts_with("_confluent");
    for line in expected.lines.iter().filter(|line| !is_internal(line)) {
        if !expected.is_wrapped {
            lines::require_known_fields(line, &["query", "row", "tombstone"])?;
        }
        let claim = || match line.location {
            Location::Line(number) => format!("Line {number} expects {}", line.json),
            Location::Item(number) => format!("Output {number} expects {}", line.json),
        };
        let Some(next) = found.get_mut(&destination(line)).and_then(VecDeque::pop_front) else {
            let wanted = destination(line);
            let similar = found.keys().find(|name| !found.contains_key(&wanted) && name.eq_ignore_ascii_case(&wanted));
            let hint = similar.map(|name| format!(" Names are case-sensitive: did you mean {name}?"));
            return mismatch(format!("{}, but {wanted} has no more output.{}", claim(), hint.unwrap_or_default()));
        };
        if let Some(name) = different_field(&line.json, &next, expected.is_wrapped) {
            return mismatch(format!("{}, but the {name} differs in {next}.", claim()));
        }
    }
    let named: BTreeSet<String> = expected.lines.iter().map(destination).collect();
    let mut checked = found.iter().filter(|(name, _)| named.is_empty() || named.contains(*name));
    match checked.find_map(|(_, rest)| rest.front()) {
        Some(extra) => mismatch(format!("No line expects {extra}.")),
        None => Ok(()),
    }
}

fn destination(line: &Line) -> String {
    match member(&line.json, "query") {
        Json::Null => format!("topic {}", member(&line.json, "topic")),
        number => format!("query {number}"),
    }
}

/// Returns the first field of `wanted` that has another value in `found`.
fn different_field(wanted: &Json, found: &Json, is_lenient: bool) -> Option<&'static str> {
    let Json::Object(members) = wanted else { return None };
    let mut present =
        COMPARED_FIELDS.into_iter().filter(|name| members.iter().any(|(it, _)| it.eq_ignore_ascii_case(name)));
    present.find(|name| {
        let [wanted, found] = [wanted, found].map(|record| member(record, name));
        match *name {
            "headers" => lines::headers(wanted) != lines::headers(found),
            "window" => ["start", "end"].iter().any(|bound| member(wanted, bound) != member(found, bound)),
            "tombstone" => (*wanted == Json::Bool(true)) != (*found == Json::Bool(true)),
            _ => !are_equal(wanted, found, is_lenient),
        }
    })
}

/// A lenient comparison allows what ksqlDB's files do: a name in another case, a NULL field that is left out, and a
/// number in quotes.
fn are_equal(a: &Json, b: &Json, is_lenient: bool) -> bool {
    let is_number = |json: &Json| matches!(json, Json::Int(_) | Json::Number(_));
    match (a, b) {
        (Json::Array(a), Json::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| are_equal(a, b, is_lenient))
        }
        (Json::Object(own), Json::Object(others)) if is_lenient => {
            let equal =
                |(name, value): &(Arc<str>, Json)| are_equal(value, b.get(name).unwrap_or(member(b, name)), true);
            own.iter().all(equal) && others.iter().all(|(name, it)| *it == Json::Null || *member(a, name) != Json::Null)
        }
        (Json::Object(own), Json::Object(others)) => {
            own.len() == others.len() && own.iter().all(|(name, a)| b.get(name).is_some_and(|b| are_equal(a, b, false)))
        }
        _ if a == b => true,
        _ if is_number(a) && is_number(b) || is_lenient && (is_number(a) || is_number(b)) => {
            let are_near = |(a, b): (f64, f64)| (a - b).abs() <= a.abs() * TOLERANCE;
            let is_double = is_lenient && matches!(b, Json::Number(_));
            decimal::parse(&text(a)).is_some_and(|a| Some(a) == decimal::parse(&text(b)))
                || is_double && a.as_f64().zip(b.as_f64()).is_some_and(are_near)
        }
        _ => false,
    }
}
