//! Decides whether one schema can read the data of another.

use std::fmt;

use crate::difference::{Difference, Policy};
use crate::schema::{Model, Schema};
use crate::{avro, json_schema, protobuf};

/// Returns the reasons why `reader` cannot read everything that `writer` writes. The verdicts are those of Confluent's
/// registry, which does not compare every keyword of JSON Schema.
pub fn can_read(reader: &Schema, writer: &Schema, policy: Policy) -> Vec<Difference> {
    match (reader.model(), writer.model()) {
        (Model::Avro(reader), Model::Avro(writer)) => avro::can_read(reader, writer),
        (Model::Protobuf(reader), Model::Protobuf(writer)) => protobuf::can_read(reader, writer),
        (Model::Json(reader), Model::Json(writer)) => json_schema::can_read(reader, writer, policy),
        _ => {
            let message = format!("the reader is {}, and the writer is {}", reader.schema_type(), writer.schema_type());
            vec![Difference { rule: "SCHEMA_TYPE_CHANGED", path: "#".to_owned(), message }]
        }
    }
}

/// Which of two versions must read the other's data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    /// The new schema is the reader.
    Backward,
    /// The old schema is the reader.
    Forward,
}

/// The checks that a new version of a subject must pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Level {
    /// No check.
    None,
    /// The new schema reads the data of the latest version.
    #[default]
    Backward,
    /// The new schema reads the data of all versions.
    BackwardTransitive,
    /// The latest version reads the data of the new schema.
    Forward,
    /// All versions read the data of the new schema.
    ForwardTransitive,
    /// Both directions, with the latest version.
    Full,
    /// Both directions, with all versions.
    FullTransitive,
}

impl Level {
    /// All levels with their names.
    pub const ALL: [(&str, Self); 7] = [
        ("NONE", Self::None),
        ("BACKWARD", Self::Backward),
        ("BACKWARD_TRANSITIVE", Self::BackwardTransitive),
        ("FORWARD", Self::Forward),
        ("FORWARD_TRANSITIVE", Self::ForwardTransitive),
        ("FULL", Self::Full),
        ("FULL_TRANSITIVE", Self::FullTransitive),
    ];

    /// Parses a name in any case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, level)| *level)
    }

    /// Returns whether all versions are checked, and not only the latest.
    pub fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }

    /// Compares a new schema with one earlier version.
    pub fn compare(self, new: &Schema, old: &Schema, policy: Policy) -> Vec<(Direction, Difference)> {
        let mut found = Vec::new();
        if !matches!(self, Self::None | Self::Forward | Self::ForwardTransitive) {
            found.extend(can_read(new, old, policy).into_iter().map(|it| (Direction::Backward, it)));
        }
        if !matches!(self, Self::None | Self::Backward | Self::BackwardTransitive) {
            found.extend(can_read(old, new, policy).into_iter().map(|it| (Direction::Forward, it)));
        }
        found
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::ALL[*self as usize].0)
    }
}
