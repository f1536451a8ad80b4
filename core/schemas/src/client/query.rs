//! The queries that a client can send to a registry.

use std::fmt;
use std::sync::Arc;

use crate::error::excerpt;
use crate::references::Reference;
use crate::schema::SchemaType;
use crate::wire::{KEY_HEADER, SchemaId, VALUE_HEADER};

/// The key or the value of a record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl Part {
    /// Returns `key` or `value`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// Returns the name of the header that may hold the schema id.
    pub fn header(self) -> &'static str {
        match self {
            Self::Key => KEY_HEADER,
            Self::Value => VALUE_HEADER,
        }
    }

    /// Returns the subject that serializers use by default.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }
}

/// A schema to register or to look up.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Submission {
    /// The subject.
    pub subject: String,
    /// The format.
    pub schema_type: SchemaType,
    /// The text.
    pub text: Arc<str>,
    /// The registered schemas that the text uses.
    pub references: Vec<Reference>,
    /// Whether the registry stores and compares the normal form.
    pub normalize: bool,
}

impl Submission {
    /// Creates a submission without references or normalization.
    pub fn new(subject: impl Into<String>, schema_type: SchemaType, text: impl Into<Arc<str>>) -> Self {
        Self { subject: subject.into(), schema_type, text: text.into(), references: Vec::new(), normalize: false }
    }
}

/// A question whose answer is a registered schema.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Query {
    /// The schema with an id or GUID.
    ById {
        /// The id.
        id: SchemaId,
        /// The subject in which the registry looks first, which selects the context. It may be empty.
        subject: String,
    },
    /// A version of a subject that has not been deleted.
    Version {
        /// The subject.
        subject: String,
        /// The version, or `None` for the latest.
        version: Option<i32>,
    },
    /// The target of a reference, which may have been soft-deleted.
    Referenced {
        /// The subject.
        subject: String,
        /// The version.
        version: i32,
    },
    /// Registers a schema, unless the subject has it.
    Register(Submission),
    /// Finds a schema among the versions of a subject.
    LookUp(Submission),
    /// The rules of a schema whose registration has returned only its id. The client asks this by itself.
    Rules {
        /// The id.
        id: SchemaId,
        /// The subject of the registration.
        subject: String,
    },
}

impl Query {
    /// Asks for the schema with an id. See [`Self::ById`].
    pub fn by_id(id: SchemaId, subject: &str) -> Self {
        // A GUID is the same in all contexts.
        let subject = if matches!(id, SchemaId::Guid(_)) { "" } else { subject };
        Self::ById { id, subject: subject.to_owned() }
    }

    /// Asks for the latest version of a subject.
    pub fn latest(subject: impl Into<String>) -> Self {
        Self::Version { subject: subject.into(), version: None }
    }

    /// Returns the subject, which may be empty for an id.
    pub fn subject(&self) -> &str {
        match self {
            Self::ById { subject, .. } | Self::Version { subject, .. } | Self::Referenced { subject, .. } => subject,
            Self::Rules { subject, .. } => subject,
            Self::Register(submission) | Self::LookUp(submission) => &submission.subject,
        }
    }

    pub(super) fn submission(&self) -> Option<&Submission> {
        match self {
            Self::Register(submission) | Self::LookUp(submission) => Some(submission),
            _ => None,
        }
    }
}

/// Prints the action, to follow "cannot".
impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let subject = excerpt(self.subject());
        match self {
            Self::ById { id, .. } => write!(f, "get the schema with id {id}"),
            Self::Version { version: None, .. } => write!(f, "get the latest version of subject {subject}"),
            Self::Version { version: Some(version), .. } => write!(f, "get version {version} of subject {subject}"),
            Self::Referenced { version, .. } => write!(f, "get the referenced version {version} of subject {subject}"),
            Self::Rules { id, .. } => write!(f, "get the rules of the schema with id {id}"),
            Self::Register(_) => write!(f, "register the schema under subject {subject}"),
            Self::LookUp(_) => write!(f, "find the schema in subject {subject}"),
        }
    }
}
