//! A run as text: versioned, one fact per line, so that two of them can be compared and edited by hand.
//!
//! ```text
//! tidelog-sim 2
//! scenario brokers 3
//! fault 12500000 {"kind":"kill","target":{"node":2},"down":400000}
//! end
//! ```
//! Without `end` the file was cut; version 1, which had none, is still read.
//! A line that begins with `#` is a comment. The core that ran it is not in it, but how it failed there may be, in lines that begin with
//! `failed`: replayed by a build that does otherwise, it can be told from where on.
//! What cannot be understood or simulated is an error that names its line: nothing is taken silently.

mod check;

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::scenario::Scenario;
use crate::scenario::plan::{Fault, Plan, Timed};
use check::Place;

const HEADER: &str = "tidelog-sim 2";
const HEADER_WITHOUT_END: &str = "tidelog-sim 1";
const END: &str = "end";

/// The fields of a scenario that are lists: one line for each item.
const LISTS: [&str; 7] = ["topics", "producers", "consumers", "groups", "ending", "raw", "turns"];

/// How many steps of the course stand in one line.
const COURSE_LINE: usize = 128;

/// Of so many steps the course tells each; then only one in `COURSE_STRIDE`, for what is saved is to be small.
const COURSE_STEPS: u64 = 20_000;
const COURSE_STRIDE: u64 = 64;

/// The step, from 1, of which a course tells at this place, from 0.
pub(crate) fn course_step(place: usize) -> u64 {
    let place = place as u64;
    1 + place.min(COURSE_STEPS) + place.saturating_sub(COURSE_STEPS) * COURSE_STRIDE
}

/// The text of a run.
pub fn write(scenario: &Scenario, plan: &Plan) -> String {
    write_with(scenario, plan, None)
}

/// The text of a run, and of how it failed.
pub fn write_with(scenario: &Scenario, plan: &Plan, proof: Option<&Proof>) -> String {
    let mut text = format!("{HEADER}\n");
    for (name, value) in fields_of(scenario) {
        match value {
            Value::Array(items) => items.iter().for_each(|item| text += &format!("scenario {name}+ {item}\n")),
            value => text += &format!("scenario {name} {value}\n"),
        }
    }
    for timed in &plan.faults {
        let fault = serde_json::to_string(&timed.fault).expect("a fault is plain data");
        text += &format!("# {}.{:03} s: {}\n", timed.at / 1_000_000, timed.at / 1_000 % 1_000, timed.fault);
        text += &format!("fault {} {fault}\n", timed.at);
    }
    text + &proof.map(Proof::write).unwrap_or_default() + END + "\n"
}

/// How a run failed when it was saved.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Proof {
    /// The promise that was broken, and of what kind of thing ([`crate::saved::shrink::Fingerprint`]).
    pub what: String,
    /// The bug that was planted, if one was.
    pub mutant: Option<String>,
    /// See [`crate::World::course`].
    pub course: String,
}

impl Proof {
    /// Its lines.
    fn write(&self) -> String {
        let mutant = self.mutant.iter().map(|name| format!("failed mutant {name}\n"));
        let course = self
            .course
            .as_bytes()
            .chunks(COURSE_LINE)
            .map(|part| format!("failed course {}\n", std::str::from_utf8(part).expect("digits are text")));
        format!("failed by {}\n", self.what) + &mutant.chain(course).collect::<String>()
    }

    /// That of a text which [`parse`] takes, if there is any.
    pub fn read(text: &str) -> Option<Self> {
        let mut proof = Self::default();
        for line in text.lines().filter_map(|line| line.strip_prefix("failed ")) {
            match line.split_once(' ') {
                Some(("by", what)) => what.clone_into(&mut proof.what),
                Some(("mutant", name)) => proof.mutant = Some(name.to_owned()),
                Some(("course", part)) => proof.course += part,
                _ => {}
            }
        }
        (!proof.what.is_empty()).then_some(proof)
    }

    /// The last step, from 1, that its course tells of.
    pub fn last_step(&self) -> Option<u64> {
        self.course.len().checked_sub(1).map(course_step)
    }

    /// The first step, from 1, at which another course differs from this one. Behind step 20,000 they may have parted some 64 steps before.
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

/// The run in a text, or what is wrong with it and in which line.
pub fn parse(text: &str) -> Result<(Scenario, Plan), String> {
    let mut lines = text.lines().zip(1..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    match lines.next() {
        Some((HEADER, _)) if !text.lines().any(|line| line == END) => {
            return Err(format!("no line says `{END}`: the file was cut; save the run again"));
        }
        Some((HEADER | HEADER_WITHOUT_END, _)) => {}
        Some((other, number)) => return Err(format!("line {number}: expected `{HEADER}`, found `{other}`")),
        None => return Err("the file is empty".to_owned()),
    }
    let mut reading = Reading::new();
    for (line, number) in lines.filter(|(line, _)| *line != END) {
        reading.line(number, line).map_err(|what| format!("line {number}{what}"))?;
    }
    reading.finish()
}

/// Whether a run can be simulated.
pub fn can_run(scenario: &Scenario, plan: &Plan) -> bool {
    check::check(scenario, plan).is_ok()
}

/// What was read so far, and in which lines.
struct Reading {
    /// A whole scenario, to hold one field at a time against.
    example: Map<String, Value>,
    fields: Map<String, Value>,
    /// The line of each field; of a list, those of its items.
    lines: BTreeMap<String, Vec<usize>>,
    faults: Vec<(usize, Timed)>,
}

impl Reading {
    fn new() -> Self {
        let empty = LISTS.map(|list| (list.to_owned(), Value::Array(Vec::new())));
        let mut example = fields_of(&Scenario::draw(0));
        example.extend(empty.clone());
        Self { example, fields: empty.into_iter().collect(), lines: BTreeMap::new(), faults: Vec::new() }
    }

    /// Takes one line. What is wrong with it begins with `: `, or with the column where that is known.
    fn line(&mut self, number: usize, line: &str) -> Result<(), String> {
        let mut words = line.splitn(3, ' ');
        let (Some(kind), Some(name), Some(value)) = (words.next(), words.next(), words.next()) else {
            return Err(": expected three words".to_owned());
        };
        if kind == "failed" {
            return match name {
                "course" if !value.bytes().all(|digit| digit.is_ascii_hexdigit()) => {
                    Err(": a course is made of hexadecimal digits".to_owned())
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
                self.faults.push((number, Timed { at, fault }));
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
                Some(_) => format!(": `{field}` is no list"),
                None if LISTS.contains(&field) => {
                    format!(": `{field}` is a list: `scenario {field}+ ...` for each item")
                }
                None => unreachable!("both are false"),
            });
        }
        // The same scenario but for this field, which stands last: whatever is wrong is wrong with it.
        let mut others = self.example.clone();
        others.remove(field);
        let mut whole = Value::Object(others).to_string();
        whole.pop();
        whole += &format!(",{}:{}", Value::from(field), if list.is_some() { "[" } else { "" });
        let skipped = whole.len();
        whole += text;
        whole += if list.is_some() { "]}" } else { "}" };
        json::<Scenario>(&whole, before, skipped)?;
        let lines = self.lines.entry(field.to_owned()).or_default();
        match self.fields.get_mut(field) {
            Some(Value::Array(items)) if list.is_some() => items.push(parsed),
            Some(_) => {
                return Err(format!(": `{field}` stands in line {} already", lines.first().copied().unwrap_or(0)));
            }
            None => drop(self.fields.insert(field.to_owned(), parsed)),
        }
        lines.push(number);
        Ok(())
    }

    fn finish(self) -> Result<(Scenario, Plan), String> {
        let scenario: Scenario = serde_json::from_value(Value::Object(self.fields))
            .map_err(|error| format!("something is left out: {error}"))?;
        let mut plan = Plan { faults: self.faults.iter().map(|(_, timed)| timed.clone()).collect() };
        if let Err((place, what)) = check::check(&scenario, &plan) {
            let line = match place {
                Place::Field(name) => self.lines.get(name).and_then(|lines| lines.last()).copied(),
                Place::Item(name, nth) => self.lines.get(name).and_then(|lines| lines.get(nth)).copied(),
                Place::Fault(nth) => self.faults.get(nth).map(|(line, _)| *line),
            };
            return Err(line.map_or(what.clone(), |line| format!("line {line}: {what}")));
        }
        plan.faults.sort_by_key(|timed| timed.at);
        Ok((scenario, plan))
    }
}

/// A value from JSON that stands so far behind the beginning of its line; `skipped` bytes before it are not of the line.
/// What is wrong begins with the column, where there is one.
fn json<T: DeserializeOwned>(text: &str, before: usize, skipped: usize) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| {
        let words = error.to_string();
        let what = words.rsplit_once(" at line ").map_or(words.as_str(), |(what, _)| what);
        match error.column().checked_sub(skipped) {
            Some(column) if column > 0 => format!(", column {}: {what}", before + column),
            Some(_) | None => format!(": {what}"),
        }
    })
}

#[cfg(test)]
mod tests;
