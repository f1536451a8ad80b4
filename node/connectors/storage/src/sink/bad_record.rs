//! The error for a record that the sink can never write.

use std::fmt;

use crate::format::Part;

#[derive(Debug)]
pub(super) struct BadRecord {
    /// The part of the record that cannot be written, or its whole row, if the cause concerns one.
    subject: Option<&'static str>,
    cause: String,
}

impl BadRecord {
    pub(super) fn in_part(self, part: Part) -> Self {
        Self { subject: Some(part.name()), ..self }
    }

    pub(super) fn in_row(self) -> Self {
        Self { subject: Some("row"), ..self }
    }
}

impl From<String> for BadRecord {
    fn from(cause: String) -> Self {
        Self { subject: None, cause }
    }
}

impl fmt::Display for BadRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.subject {
            Some(subject) => write!(f, "cannot write its {subject}: {}", self.cause),
            None => f.write_str(&self.cause),
        }
    }
}
