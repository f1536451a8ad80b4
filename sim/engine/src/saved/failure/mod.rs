//! The text format of a saved run. It is versioned and has one fact per line, so that runs can be compared and edited
//! by hand.
//!
//! ```text
//! tidelog-sim 2
//! scenario brokers 3
//! fault 12500000 {"kind":"kill","target":{"node":2},"down":400000}
//! end
//! ```
//!
//! A file without `end` is rejected as truncated. Version 1, which had no such line, is still accepted. Lines that
//! start with `#` are comments. Blank lines, indentation and the amount of whitespace between words do not matter.
//!
//! Optional `failed` lines record how the run failed, along with a sample of its trace hashes. Another version of
//! tidelog may produce a different trace, and the sample shows at which step it diverges.
//!
//! Any line that cannot be parsed or simulated is an error that names the line.

mod check;

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use tidelog_text::content_lines;

use crate::scenario::Scenario;
use crate::scenario::plan::{Fault, Plan, TimedFault};
use check::Location;

pub(crate) const HEADER: &str = "tidelog-sim 2";
const HEADER_WITHOUT_END: &str = "tidelog-sim 1";
pub(crate) const END: &str = "end";

/// The scenario fields that are lists. Each item has its own line.
const LISTS: [&str; 7] = ["topics", "producers", "consumers", "groups", "ending", "raw", "turns"];

/// The number of trace digits in one `failed course` line.
const TRACE_DIGITS_PER_LINE: usize = 128;

/// The saved trace has one digit for each of the first `TRACE_DENSE_STEPS` steps. After that it has one for every
/// `TRACE_STRIDE` steps, to keep the file small.
const TRACE_DENSE_STEPS: u64 = 20_000;
const TRACE_STRIDE: u64 = 64;

/// The step (counted from 1) that the trace digit at `index` (counted from 0) belongs to.
pub(crate) fn course_step(index: usize) -> u64 {
    let index = index as u64;
    1 + index.min(TRACE_DENSE_STEPS) + index.saturating_sub(TRACE_DENSE_STEPS) * TRACE_STRIDE
}

/// Formats a run.
pub fn write(scenario: &Scenario, plan: &Plan) -> String {
    write_with(scenario, plan, None)
}

/// Formats a run and, if given, how it failed.
pub fn write_with(scenario: &Scenario, plan: &Plan, saved_failure: Option<&SavedFailure>) -> String {
    let mut text = format!("{HEADER}\n");
    for (name, value) in fields_of(scenario) {
        match value {
            Value::Array(items) => items.iter().for_each(|item| text += &format!("scenario {name}+ {item}\n")),
            value => text += &format!("scenario {name} {value}\n"),
        }
    }
    for timed in &plan.faults {
        let fault = serde_json::to_string(&timed.fault).expect("a fault is serializable");
        text += &format!("# {}.{:03} s: {}\n", timed.at / 1_000_000, timed.at / 1_000 % 1_000, timed.fault);
        text += &format!("fault {} {fault}\n", timed.at);
    }
    text + &saved_failure.map(SavedFailure::write).unwrap_or_default() + END + "\n"
}

/// How a run failed when it was saved.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct SavedFailure {
    /// The [`Fingerprint`](crate::shrink::Fingerprint) of the failure, as text.
    pub what: String,
    /// The planted bug that was enabled, if any.
    pub mutant: Option<String>,
    /// The trace prefix: one hex digit of the trace hash per sampled step. See [`crate::World::course`].
    pub course: String,
}

impl SavedFailure {
    /// Formats the `failed` lines.
    pub(crate) fn write(&self) -> String {
        let mutant = self.mutant.iter().map(|name| format!("failed mutant {name}\n"));
        let course = self
            .course
            .as_bytes()
            .chunks(TRACE_DIGITS_PER_LINE)
            .map(|part| format!("failed course {}\n", std::str::from_utf8(part).expect("hex digits are ASCII")));
        let fingerprint = (!self.what.is_empty()).then(|| format!("failed by {}\n", self.what));
        fingerprint.into_iter().chain(mutant).chain(course).collect()
    }

    /// Reads the `failed` lines of a text that [`parse`] accepts. Returns `None` if it has no `failed by` line.
    pub fn read(text: &str) -> Option<Self> {
        Some(Self::read_partial(text)).filter(|saved_failure| !saved_failure.what.is_empty())
    }

    /// Like [`SavedFailure::read`], but leaves the fields of missing lines empty. A run that passed with a planted bug
    /// has only that line.
    pub fn read_partial(text: &str) -> Self {
        let mut saved_failure = Self::default();
        for (line, _) in content_lines(text) {
            match split_line(line) {
                Some(("failed", "by", fingerprint)) => fingerprint.clone_into(&mut saved_failure.what),
                Some(("failed", "mutant", name)) => saved_failure.mutant = Some(name.to_owned()),
                Some(("failed", "course", part)) => saved_failure.course += part,
                _ => {}
            }
        }
        saved_failure
    }

    /// The last step (counted from 1) that the trace prefix covers.
    pub fn last_step(&self) -> Option<u64> {
        self.course.len().checked_sub(1).map(course_step)
    }

    /// The first step (counted from 1) at which the trace prefix `course` differs from the saved one. After step 20,000
    /// only every 64th step is sampled, so the traces may have diverged that much earlier.
    pub fn deviation(&self, course: &str) -> Option<u64> {
        let same = self.course.bytes().zip(course.bytes()).take_while(|(one, other)| one == other).count();
        (same < self.course.len()).then(|| course_step(same))
    }
}

fn fields_of(scenario: &Scenario) -> Map<String, Value> {
    match serde_json::to_value(scenario) {
        Ok(Value::Object(fields)) => fields,
        Ok(_) | Err(_) => unreachable!("a scenario is an object"),
    }
}

/// Parses and validates a saved run.
///
/// # Errors
///
/// Returns a message that names the offending line, where there is one.
pub fn parse(text: &str) -> Result<(Scenario, Plan), String> {
    let mut parser = Parser::new();
    for (line, number) in body_lines(text)? {
        parser.line(number, line).map_err(|reason| format!("line {number}{reason}"))?;
    }
    parser.finish()
}

/// Checks the first and the last line of a saved run, and returns the others with their numbers.
pub(crate) fn body_lines(text: &str) -> Result<impl Iterator<Item = (&str, usize)>, String> {
    let mut lines = content_lines(text);
    let first = lines.next().map(|(line, number)| (line.split_whitespace().collect::<Vec<_>>().join(" "), number));
    match first.as_ref().map(|(line, number)| (line.as_str(), number)) {
        Some((HEADER, _)) if !content_lines(text).any(|(line, _)| line == END) => {
            return Err(format!("the file is truncated: it has no `{END}` line; save the run again"));
        }
        Some((HEADER | HEADER_WITHOUT_END, _)) => {}
        Some((other, number)) => return Err(format!("line {number}: expected `{HEADER}`, found `{other}`")),
        None => return Err("the file is empty".to_owned()),
    }
    Ok(lines.filter(|(line, _)| *line != END))
}

/// Splits a line into its keyword, name and value.
pub(crate) fn split_line(line: &str) -> Option<(&str, &str, &str)> {
    let (keyword, rest) = line.split_once(char::is_whitespace)?;
    let (name, value) = rest.trim_start().split_once(char::is_whitespace)?;
    Some((keyword, name, value.trim_start()))
}

/// Whether a run can be simulated.
pub fn can_run(scenario: &Scenario, plan: &Plan) -> bool {
    check::check(scenario, plan).is_ok()
}

/// The values parsed so far, and their line numbers.
struct Parser {
    /// A complete scenario. Each field is substituted into it to be type-checked on its own.
    example: Map<String, Value>,
    fields: Map<String, Value>,
    /// The line number of each field, or of each item of a list.
    lines: BTreeMap<String, Vec<usize>>,
    faults: Vec<(usize, TimedFault)>,
}

impl Parser {
    fn new() -> Self {
        let empty = LISTS.map(|list| (list.to_owned(), Value::Array(Vec::new())));
        let mut example = fields_of(&Scenario::draw(0));
        example.extend(empty.clone());
        Self { example, fields: empty.into_iter().collect(), lines: BTreeMap::new(), faults: Vec::new() }
    }

    /// Parses one line. An error starts with `: ` or `, column N: `, so that it can follow the line number.
    fn line(&mut self, number: usize, line: &str) -> Result<(), String> {
        let Some((kind, name, value)) = split_line(line) else {
            return Err(": expected a keyword, a name and a value".to_owned());
        };
        if kind == "failed" {
            return match name {
                "course" if !value.bytes().all(|digit| digit.is_ascii_hexdigit()) => {
                    Err(": `failed course` must consist of hexadecimal digits".to_owned())
                }
                "by" | "mutant" | "course" => Ok(()),
                _ => Err(format!(": expected `by`, `mutant` or `course`, found `{name}`")),
            };
        }
        let before = line.len() - value.len();
        let parsed: Value = json(value, before, 0)?;
        match kind {
            "scenario" => self.scenario(number, name, value, parsed, before),
            "fault" => {
                let at = name.parse().map_err(|_| format!(": expected microseconds, found `{name}`"))?;
                let fault: Fault = json(value, before, 0)?;
                self.faults.push((number, TimedFault { at, fault }));
                Ok(())
            }
            other => Err(format!(": expected `scenario`, `fault` or `failed`, found `{other}`")),
        }
    }

    fn scenario(&mut self, number: usize, name: &str, text: &str, parsed: Value, before: usize) -> Result<(), String> {
        let list = name.strip_suffix('+');
        let field = list.unwrap_or(name);
        if list.is_some() != LISTS.contains(&field) {
            return Err(match list {
                Some(_) => format!(": `{field}` is not a list; remove the `+`"),
                None if LISTS.contains(&field) => {
                    format!(": `{field}` is a list; write `scenario {field}+ ...` for each item")
                }
                None => unreachable!("exactly one of the two conditions holds"),
            });
        }
        // Deserialize the example with this field replaced and placed last, so that any error is due to this field.
        let mut others = self.example.clone();
        others.remove(field);
        let mut document = Value::Object(others).to_string();
        document.pop();
        document += &format!(",{}:{}", Value::from(field), if list.is_some() { "[" } else { "" });
        let skipped = document.len();
        document += text;
        document += if list.is_some() { "]}" } else { "}" };
        json::<Scenario>(&document, before, skipped)?;
        let lines = self.lines.entry(field.to_owned()).or_default();
        match self.fields.get_mut(field) {
            Some(Value::Array(items)) if list.is_some() => items.push(parsed),
            Some(_) => {
                return Err(format!(": `{field}` is already set in line {}", lines.first().copied().unwrap_or(0)));
            }
            None => drop(self.fields.insert(field.to_owned(), parsed)),
        }
        lines.push(number);
        Ok(())
    }

    fn finish(self) -> Result<(Scenario, Plan), String> {
        let scenario: Scenario = serde_json::from_value(Value::Object(self.fields))
            .map_err(|error| format!("the scenario is incomplete: {error}"))?;
        let mut plan = Plan { faults: self.faults.iter().map(|(_, timed)| timed.clone()).collect() };
        if let Err((location, reason)) = check::check(&scenario, &plan) {
            let line = match location {
                Location::Field(name) => self.lines.get(name).and_then(|lines| lines.last()).copied(),
                Location::Item(name, nth) => self.lines.get(name).and_then(|lines| lines.get(nth)).copied(),
                Location::Fault(nth) => self.faults.get(nth).map(|(line, _)| *line),
            };
            return Err(line.map_or(reason.clone(), |line| format!("line {line}: {reason}")));
        }
        plan.faults.sort_by_key(|timed| timed.at);
        Ok((scenario, plan))
    }
}

/// Deserializes JSON and maps an error to a column of the original line. `before` is the offset of the value in that
/// line, and `skipped` is the number of leading bytes of `text` that do not come from it.
fn json<T: DeserializeOwned>(text: &str, before: usize, skipped: usize) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| {
        let message = error.to_string();
        let reason = message.rsplit_once(" at line ").map_or(message.as_str(), |(reason, _)| reason);
        match error.column().checked_sub(skipped) {
            Some(column) if column > 0 => format!(", column {}: {reason}", before + column),
            Some(_) | None => format!(": {reason}"),
        }
    })
}

#[cfg(test)]
mod tests;
