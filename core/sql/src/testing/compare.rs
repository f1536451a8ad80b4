//! Compares the output of a test with what its author expects.

use std::collections::{BTreeMap, VecDeque};

use tidelog_schemas::Value as Json;

use super::error::TestError;
use super::lines::{self, Line};
use crate::decimal;

/// Checks the lines of `expected` against the output. Each topic or SELECT that they name must have exactly these
/// records in this order. Only the fields that a line has are compared, and numbers are compared by their values.
pub fn compare(expected: &str, output: &[String]) -> Result<(), TestError> {
    let mismatch = |message: String| Err(TestError::Mismatch(tidelog_text::escape(&message).into_owned()));
    let mut found: BTreeMap<String, VecDeque<Line>> = BTreeMap::new();
    for line in lines::parse(&output.join("\n"))? {
        found.entry(destination(&line)).or_default().push_back(line);
    }
    let expected = lines::parse(expected)?;
    for line in &expected {
        let Some(next) = found.get_mut(&destination(line)).and_then(VecDeque::pop_front) else {
            return mismatch(format!(
                "Line {} expects {}, but {} has no more output.",
                line.number,
                line.json,
                destination(line)
            ));
        };
        let Json::Object(members) = &line.json else { continue };
        let is_equal = |name: &str, wanted: &Json, found: &Json| match name {
            "headers" => lines::headers(wanted) == lines::headers(found),
            "window" => ["start", "end"].iter().all(|bound| wanted.get(bound) == found.get(bound)),
            _ => name == "comment" || are_equal(wanted, found),
        };
        if let Some((name, _)) =
            members.iter().find(|(name, wanted)| !is_equal(name, wanted, next.json.get(name).unwrap_or(&Json::Null)))
        {
            return mismatch(format!(
                "Line {} expects {}, but the {name} differs in {}.",
                line.number, line.json, next.json
            ));
        }
    }
    let is_named = |name: &String| expected.is_empty() || expected.iter().any(|line| destination(line) == *name);
    match found.iter().filter(|(name, _)| is_named(name)).find_map(|(_, rest)| rest.front()) {
        Some(extra) => mismatch(format!("No line expects {}.", extra.json)),
        None => Ok(()),
    }
}

fn destination(line: &Line) -> String {
    match line.json.get("query") {
        Some(number) => format!("query {number}"),
        None => format!("topic {}", line.json.get("topic").unwrap_or(&Json::Null)),
    }
}

fn are_equal(a: &Json, b: &Json) -> bool {
    match (a, b) {
        (Json::Array(a), Json::Array(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| are_equal(a, b)),
        (Json::Object(own), Json::Object(others)) => {
            own.len() == others.len() && own.iter().all(|(name, a)| b.get(name).is_some_and(|b| are_equal(a, b)))
        }
        (Json::Int(_) | Json::Number(_), Json::Int(_) | Json::Number(_)) => {
            a == b || decimal::parse(&a.to_string()).is_some_and(|a| Some(a) == decimal::parse(&b.to_string()))
        }
        _ => a == b,
    }
}
