//! The requests of the workload, and the schemas in them.

use std::fmt;

use serde_json::{Value as Json, json};
use tidelog_registry::{Call, NEW_MEMBERS_HEADER};
use tidelog_rest::service;

use super::model::Operation;
pub(super) use super::model::Setting;

/// The start of the name of every subject. It sets them apart from those of converters.
const PREFIX: &str = "subject-";
const OTHER_CONTEXT: &str = ":.other:";

/// A subject. The workload uses the subjects of one generation at a time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Subject {
    pub(super) generation: u64,
    pub(super) kind: Kind,
}

/// The way in which the workload uses a subject.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Kind {
    /// It is never deleted.
    Kept,
    /// It is deleted and used again.
    Deleted,
    /// The same, and other schemas refer to its versions.
    Referenced,
    /// Its schemas have references.
    Referring,
    /// It is in a context with ids of its own.
    InContext,
}

impl Kind {
    pub(super) const ALL: [Self; 5] = [Self::Kept, Self::Deleted, Self::Referenced, Self::Referring, Self::InContext];
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let context = if self.kind == Kind::InContext { OTHER_CONTEXT } else { "" };
        write!(f, "{context}{PREFIX}{}-{}", self.generation, self.kind as u8)
    }
}

/// Returns the context of a subject's name, which is empty for the default context.
pub(super) fn context_of(subject: &str) -> &'static str {
    if subject.starts_with(OTHER_CONTEXT) { OTHER_CONTEXT } else { "" }
}

/// An Avro record. Its number identifies it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Schema {
    pub(super) number: u64,
    /// Without a default for its field, it cannot read the earlier versions.
    pub(super) has_default: bool,
    pub(super) reference: Option<(Subject, i64)>,
}

impl Schema {
    fn body(self) -> Json {
        let (name, field_type) = if self.reference.is_some() { ("Outer", "Inner") } else { ("Inner", "int") };
        let mut field = json!({ "name": format!("f{}", self.number), "type": ["null", field_type] });
        if self.has_default {
            field["default"] = Json::Null;
        }
        let schema = json!({ "type": "record", "name": name, "doc": self.number.to_string(), "fields": [field] });
        let reference = |(subject, version): (Subject, i64)| json!({ "name": "Inner", "subject": subject.to_string(), "version": version });
        json!({ "schema": schema.to_string(), "references": Json::from_iter(self.reference.map(reference)) })
    }

    /// Returns the number of the schema in a response.
    pub(super) fn number_in(response: &Json) -> Option<u64> {
        let schema: Json = serde_json::from_str(response["schema"].as_str()?).ok()?;
        schema["doc"].as_str()?.parse().ok()
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Request {
    Register(Subject, Schema),
    /// Deletes one version, or else the whole subject.
    Delete {
        subject: Subject,
        version: Option<i64>,
        is_permanent: bool,
    },
    /// `None` deletes the setting.
    Set(Subject, Setting, Option<&'static str>),
    Get(Subject, Setting),
    FindSchema(Subject, Schema),
    FindId(Subject, i64),
    /// Lists the versions of a subject, or else of all, including the soft-deleted ones.
    List(Option<Subject>),
    /// An operation of the [session](super::session) with this context.
    Session(u64, Operation),
}

impl Request {
    /// Returns the subject that the request changes, unless it only reads.
    pub(super) fn changed_subject(self) -> Option<Subject> {
        match self {
            Self::Register(subject, _) | Self::Delete { subject, .. } | Self::Set(subject, ..) => Some(subject),
            Self::Get(..) | Self::FindSchema(..) | Self::FindId(..) | Self::List(_) | Self::Session(..) => None,
        }
    }

    fn method_and_target(self) -> (&'static str, String) {
        match self {
            Self::Register(subject, _) => ("POST", format!("/subjects/{subject}/versions")),
            Self::Delete { subject, version, is_permanent } => {
                let version = version.map(|version| format!("/versions/{version}")).unwrap_or_default();
                ("DELETE", format!("/subjects/{subject}{version}?permanent={is_permanent}"))
            }
            Self::Set(subject, setting, value) => {
                (if value.is_some() { "PUT" } else { "DELETE" }, format!("/{}/{subject}", setting.path()))
            }
            Self::Get(subject, setting) => ("GET", format!("/{}/{subject}", setting.path())),
            Self::FindSchema(subject, _) => ("POST", format!("/subjects/{subject}")),
            Self::FindId(subject, id) if subject.kind == Kind::Kept => ("GET", format!("/schemas/ids/{id}")),
            Self::FindId(subject, id) => ("GET", format!("/schemas/ids/{id}?subject={subject}")),
            Self::List(Some(subject)) => ("GET", format!("/schemas?deleted=true&subjectPrefix={subject}")),
            Self::List(None) => ("GET", format!("/schemas?deleted=true&subjectPrefix=:*:{PREFIX}")),
            Self::Session(context, operation) => {
                let (method, target, _) = operation.http(context);
                (method, target)
            }
        }
    }

    pub(super) fn call(self) -> Call {
        let body = match self {
            Self::Register(_, schema) | Self::FindSchema(_, schema) => schema.body().to_string(),
            Self::Set(_, setting, Some(value)) => json!({ setting.member(): value }).to_string(),
            Self::Session(context, operation) => operation.http(context).2.to_string(),
            _ => String::new(),
        };
        let (method, target) = self.method_and_target();
        let request = service::Request::new(method, &target, body).with_header(NEW_MEMBERS_HEADER, "true");
        Call::parse(&request).expect("the workload's requests are valid")
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (method, target) = self.method_and_target();
        write!(f, "{method} {target}")?;
        match self {
            Self::Register(_, schema) | Self::FindSchema(_, schema) => write!(f, " with schema #{}", schema.number),
            Self::Set(.., Some(value)) => write!(f, " with {value}"),
            Self::Session(_, operation) => write!(f, " ({operation:?})"),
            _ => Ok(()),
        }
    }
}
