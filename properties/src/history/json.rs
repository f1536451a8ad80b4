//! The history file format: a header line with the version, then one JSON object per event.
//!
//! Writing a history and reading it back yields the same events. An unknown version or a malformed line is an error; a
//! partial history is never returned.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{History, Line, OpId, Outcome, Step};

const VERSION: u32 = 1;
/// The longest topic label. The checkers handle the label once for each record.
const TOPIC_BYTES_MAX: usize = 512;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    tidelog_history: u32,
}

/// An error from parsing a history file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadError {
    /// The first line is not a history header.
    NoHeader,
    /// The format version is not supported.
    Version(u32),
    /// A line is not a valid event.
    Line {
        /// The line number, starting at 1.
        number: u64,
        /// Why the line is invalid.
        reason: String,
    },
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoHeader => f.write_str("not a history file: the first line must be {\"tidelog_history\":1}"),
            Self::Version(version) => {
                write!(f, "history format version {version} is not supported; this build reads version {VERSION}")
            }
            Self::Line { number, reason } => write!(f, "line {number} is not a valid event: {reason}"),
        }
    }
}

impl std::error::Error for ReadError {}

impl History {
    /// Serializes the history as JSON lines. Retries and completions that were inconsistent are omitted.
    pub fn to_json_lines(&self) -> String {
        let mut text = String::new();
        push_line(&mut text, &Header { tidelog_history: VERSION });
        for &step in &self.order {
            push_line(&mut text, &self.line(step));
        }
        text
    }

    /// Parses a history from JSON lines. Skips blank lines, comments, trailing commas and byte order marks.
    pub fn from_json_lines(text: &str) -> Result<Self, ReadError> {
        let lines = (1u64..).zip(tidelog_text::lines(text).map(tidelog_text::json::strict));
        let mut lines = lines.filter(|(_, line)| !line.trim().is_empty());
        let (_, header) = lines.next().ok_or(ReadError::NoHeader)?;
        let header: Header = serde_json::from_str(&header).map_err(|_| ReadError::NoHeader)?;
        if header.tidelog_history != VERSION {
            return Err(ReadError::Version(header.tidelog_history));
        }
        let mut history = Self::new();
        for (number, text) in lines {
            let invalid = |reason: String| ReadError::Line { number, reason };
            let line: Line = serde_json::from_str(&text)
                .map_err(|error| invalid(error.to_string().replace(" at line 1 column", " at column")))?;
            match line {
                Line::Invoke { id, process, time, op } => {
                    if op.topic().len() > TOPIC_BYTES_MAX {
                        return Err(invalid(format!("the topic is longer than {TOPIC_BYTES_MAX} bytes")));
                    }
                    let expected = history.invoke(process, time, op);
                    if expected != id {
                        return Err(invalid(format!(
                            "operation id is {}, expected {}; ids must count up from 0",
                            id.0, expected.0
                        )));
                    }
                }
                Line::Retry { id, time } => history.retry(id, time),
                Line::Complete { outcome: Outcome::Sent { offset: None }, .. } if misspells_offset(&text) => {
                    return Err(invalid("`sent` has an unknown field and no `offset`".to_owned()));
                }
                Line::Complete { id, time, outcome } => history.complete(id, time, outcome),
            }
        }
        Ok(history)
    }

    fn line(&self, step: Step) -> Line {
        let record = |id: OpId| self.record(id).expect("every step refers to a recorded operation");
        match step {
            Step::Invoked(id) => {
                let record = record(id);
                Line::Invoke { id, process: record.process, time: record.invoked.time, op: record.op.clone() }
            }
            Step::Retried(id, time) => Line::Retry { id, time },
            Step::Completed(id) => {
                let (moment, outcome) = record(id).completed.as_ref().expect("a completed step has an outcome");
                Line::Complete { id, time: moment.time, outcome: outcome.clone() }
            }
        }
    }
}

/// The offset of a send is optional, so a misspelled one would silently disable the checks that need it.
fn misspells_offset(line: &str) -> bool {
    let event: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
    event["complete"]["outcome"]["sent"]
        .as_object()
        .is_some_and(|sent| !sent.is_empty() && !sent.contains_key("offset"))
}

fn push_line(text: &mut String, value: &impl Serialize) {
    text.push_str(&serde_json::to_string(value).expect("history events always serialize"));
    text.push('\n');
}
