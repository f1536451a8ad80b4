//! The differences between a file and the topic or connector that it declares.

use std::fmt;

use serde::Serialize;

/// What applying a file does to its topic or connector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Effect {
    Created,
    Changed,
    Unchanged,
}

impl Effect {
    pub(super) fn of(exists: bool, changes: &[Change]) -> Self {
        match (exists, changes) {
            (false, _) => Self::Created,
            (true, []) => Self::Unchanged,
            (true, _) => Self::Changed,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Changed => "changed",
            Self::Unchanged => "unchanged",
        }
    }

    /// Describes the effect before it has happened.
    pub(super) fn prediction(self) -> &'static str {
        match self {
            Self::Created => "would be created",
            Self::Changed => "would be changed",
            Self::Unchanged => "unchanged",
        }
    }
}

/// A key whose value changes. The values are for display, so a secret is the same placeholder on both sides.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct Change {
    pub(super) key: String,
    pub(super) from: Option<String>,
    pub(super) to: Option<String>,
}

impl Change {
    pub(super) fn new(key: &str, from: Option<&str>, to: Option<&str>) -> Self {
        Self { key: key.to_owned(), from: from.map(str::to_owned), to: to.map(str::to_owned) }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = &self.key;
        match (&self.from, &self.to) {
            (None, Some(to)) => write!(f, "+ {key}={to}"),
            (Some(from), None) => write!(f, "- {key}={from}"),
            (Some(from), Some(to)) if from != to => write!(f, "{key}: {from} -> {to}"),
            _ => write!(f, "{key}: changed (value hidden)"),
        }
    }
}
