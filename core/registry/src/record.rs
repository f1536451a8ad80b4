//! The keys and values of the topic, in the format of Confluent's registry.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use serde_json::{Map, Value as Json, json};
use tidelog_schemas::{Guid, Reference, SchemaType, Value};

use crate::annotations::{self, Metadata};
use crate::ids::HighestIds;
use crate::subject::{self, DEFAULT_CONTEXT};

/// The only tenant of a registry that is not in Confluent's cloud.
const TENANT: &str = "default";
/// How many writers a marker lists. A writer that has dropped out takes its last write for aborted, and decides again.
const WRITERS_MAX: usize = 32;

/// The meaning of a key. Releases of Confluent's registry have written the same key with different bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Key {
    Schema(String, i32),
    Config(String),
    Mode(String),
    Context(String),
    /// Marks the versions of a subject as deleted. This registry only reads it.
    DeleteSubject(String),
    /// Removes the deleted versions in a scope. This registry only reads it.
    ClearSubject(String),
    Noop,
}

impl Key {
    /// Returns the key unless its type is unknown, and whether Redpanda's registry has written it.
    pub(crate) fn parse(bytes: &[u8]) -> Option<(Self, bool)> {
        let json: Json = serde_json::from_slice(bytes).ok()?;
        let subject = || subject::qualify(json["subject"].as_str().unwrap_or_default(), DEFAULT_CONTEXT);
        let key = match json["keytype"].as_str()? {
            "SCHEMA" => Self::Schema(subject(), int(&json["version"])?),
            "CONFIG" => Self::Config(subject()),
            "MODE" => Self::Mode(subject()),
            "CONTEXT" => Self::Context(json["context"].as_str()?.to_owned()),
            "DELETE_SUBJECT" => Self::DeleteSubject(subject()),
            "CLEAR_SUBJECT" => Self::ClearSubject(subject()),
            "NOOP" => Self::Noop,
            _ => return None,
        };
        Some((key, json.get("seq").is_some()))
    }

    /// Returns the bytes that current releases of Confluent's registry write. Compaction compares only those.
    pub(crate) fn encode(&self) -> Bytes {
        let member = |name: &str, text: &str| match text {
            "" => String::new(),
            text => format!(",\"{name}\":{}", Value::from(text)),
        };
        let (keytype, members) = match self {
            Self::Schema(subject, version) => {
                ("SCHEMA", format!("{},\"version\":{version}", member("subject", subject)))
            }
            Self::Config(scope) => ("CONFIG", member("subject", scope)),
            Self::Mode(scope) => ("MODE", member("subject", scope)),
            Self::Context(context) => ("CONTEXT", member("tenant", TENANT) + &member("context", context)),
            Self::DeleteSubject(subject) => ("DELETE_SUBJECT", member("subject", subject)),
            Self::ClearSubject(scope) => ("CLEAR_SUBJECT", member("subject", scope)),
            Self::Noop => ("NOOP", String::new()),
        };
        let magic = u8::from(matches!(self, Self::Schema(..)));
        format!("{{\"keytype\":\"{keytype}\"{members},\"magic\":{magic}}}").into()
    }
}

pub(crate) fn int(json: &Json) -> Option<i32> {
    json.as_i64()?.try_into().ok()
}

/// The fields that make two schemas equal, so that they share an id.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Content {
    /// A registry with plugins may have stored a type that this one does not know.
    pub(crate) type_name: String,
    pub(crate) text: Arc<str>,
    pub(crate) references: Vec<Reference>,
    pub(crate) metadata: Option<Metadata>,
    pub(crate) rule_set: Option<Json>,
}

impl Content {
    pub(crate) fn guid(&self) -> Guid {
        Guid::of(&self.text, &self.references, &annotations::hashed(self.metadata.as_ref(), self.rule_set.as_ref()))
    }

    /// Returns whether the text may tag one of its types or fields.
    pub(crate) fn has_inline_tags(&self) -> bool {
        self.text.contains("confluent:tags") || self.text.contains("_meta)") && self.text.contains("tags")
    }

    /// Returns whether a `.proto` file may declare or use an extension.
    pub(crate) fn has_extensions(&self) -> bool {
        let is_foreign = |option: &str| !option.trim_start_matches('.').starts_with("confluent.");
        self.text.lines().map(str::trim_start).any(|line| {
            let option = line.split_once("option (").or_else(|| line.split_once("[(")).map(|(_, option)| option);
            line.starts_with("extend ")
                || line.starts_with("extensions ")
                || option.or_else(|| line.strip_prefix('(')).is_some_and(is_foreign)
        })
    }

    /// Returns the members that records and responses have in common.
    pub(crate) fn to_json(&self) -> Map<String, Json> {
        let reference = |it: &Reference| json!({ "name": it.name, "subject": it.subject, "version": it.version });
        let members = [
            ("schema", Some(Json::from(&*self.text))),
            ("schemaType", (self.type_name != SchemaType::Avro.name()).then(|| self.type_name.as_str().into())),
            ("references", (!self.references.is_empty()).then(|| self.references.iter().map(reference).collect())),
            ("metadata", self.metadata.as_ref().map(Metadata::to_json)),
            ("ruleSet", self.rule_set.clone()),
        ];
        members.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }
}

/// Returns `None` if the JSON is neither null nor a list of references.
pub(crate) fn parse_references(json: &Json) -> Option<Vec<Reference>> {
    if json.is_null() {
        return Some(Vec::new());
    }
    let reference = |json: &Json| {
        let text = |name: &str| json[name].as_str().map(str::to_owned);
        let version = int(&json["version"]).or_else(|| json["version"].as_str()?.parse().ok())?;
        Some(Reference { subject: text("subject")?, version, name: text("name")? })
    };
    json.as_array()?.iter().map(reference).collect()
}

/// The hashes of a schema as this registry would print it, of its normal form, and of its form for lookups.
pub(crate) type Fingerprints = (Guid, Guid, Guid);

/// One version of a subject.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) subject: String,
    pub(crate) version: i32,
    pub(crate) id: i32,
    pub(crate) content: Content,
    pub(crate) guid: Guid,
    pub(crate) is_deleted: bool,
    /// Computed by the first lookup that needs them, because replay parses no schema.
    pub(crate) fingerprints: OnceLock<Fingerprints>,
    /// The members of the record that this registry does not know.
    unknown: Map<String, Json>,
}

impl Version {
    pub(crate) fn new(subject: &str, version: i32, id: i32, content: Content) -> Self {
        Self {
            subject: subject.to_owned(),
            version,
            id,
            guid: content.guid(),
            content,
            is_deleted: false,
            fingerprints: OnceLock::new(),
            unknown: Map::new(),
        }
    }

    fn parse(subject: &str, version: i32, members: Map<String, Json>) -> Option<Self> {
        let is_known = |name: &str| {
            matches!(name, "subject" | "version" | "id" | "deleted" | "offset" | "ts")
                || matches!(name, "schema" | "schemaType" | "references" | "metadata" | "ruleSet")
        };
        let (known, unknown): (Map<_, _>, _) = members.into_iter().partition(|(name, _)| is_known(name));
        let json = Json::Object(known);
        let content = Content {
            type_name: json["schemaType"].as_str().unwrap_or(SchemaType::Avro.name()).to_owned(),
            text: json["schema"].as_str()?.into(),
            references: parse_references(&json["references"])?,
            metadata: Metadata::parse(&json["metadata"]),
            rule_set: json.get("ruleSet").filter(|it| !it.is_null()).cloned(),
        };
        let parsed = Self::new(subject, version, int(&json["id"])?, content);
        Some(Self { is_deleted: json["deleted"] == true, unknown, ..parsed })
    }

    pub(crate) fn key(&self) -> Key {
        Key::Schema(self.subject.clone(), self.version)
    }

    pub(crate) fn context(&self) -> &str {
        subject::context_of(&self.subject)
    }

    /// Returns the references with the full names of their subjects.
    pub(crate) fn qualified_references(&self) -> Vec<Reference> {
        qualify_references(&self.content.references, self.context())
    }

    pub(crate) fn to_json(&self) -> Map<String, Json> {
        let mut members = self.content.to_json();
        members.insert("subject".to_owned(), self.subject.as_str().into());
        members.insert("version".to_owned(), self.version.into());
        members.insert("id".to_owned(), self.id.into());
        members
    }

    /// Returns the change that marks this version as deleted.
    pub(crate) fn soft_deletion(&self) -> Edit {
        (self.key(), Some(Record::Schema(Arc::new(Self { is_deleted: true, ..self.clone() }))))
    }
}

pub(crate) fn qualify_references(references: &[Reference], context: &str) -> Vec<Reference> {
    references.iter().map(|it| Reference { subject: subject::qualify(&it.subject, context), ..it.clone() }).collect()
}

/// The value of a key that is a part of the state.
#[derive(Clone, Debug)]
pub(crate) enum Record {
    Schema(Arc<Version>),
    /// The members of a config, a mode or a context.
    Members(Map<String, Json>),
}

/// A key and its new value. `None` deletes the key.
pub(crate) type Edit = (Key, Option<Record>);

impl Record {
    pub(crate) fn parse(key: &Key, bytes: &[u8]) -> Option<Self> {
        let mut members: Map<String, Json> = serde_json::from_slice(bytes).ok()?;
        if let Key::Schema(subject, version) = key {
            return Some(Self::Schema(Arc::new(Version::parse(subject, *version, members)?)));
        }
        members.retain(|name, value| !value.is_null() && !matches!(name.as_str(), "subject" | "offset" | "ts"));
        Some(Self::Members(members))
    }

    pub(crate) fn context(context: &str) -> Self {
        Self::Members(Map::from_iter([("tenant".to_owned(), TENANT.into()), ("context".to_owned(), context.into())]))
    }

    pub(crate) fn encode(&self, key: &Key) -> Bytes {
        let mut members = match self {
            Self::Schema(version) => {
                let deleted = ("deleted".to_owned(), version.is_deleted.into());
                version.unknown.clone().into_iter().chain(version.to_json()).chain([deleted]).collect()
            }
            Self::Members(members) => members.clone(),
        };
        if let Key::Config(scope) | Key::Mode(scope) = key
            && !scope.is_empty()
        {
            members.insert("subject".to_owned(), scope.as_str().into());
        }
        Json::Object(members).to_string().into()
    }
}

/// The first record of each write. It has the NOOP key, whose value Confluent's registry ignores.
#[derive(Clone, Debug, Default)]
pub(crate) struct Marker {
    /// The number of records of the write that follow.
    pub(crate) updates: usize,
    /// The latest writers, each with the offset of its latest marker.
    pub(crate) writers: Vec<(String, i64)>,
    /// The highest id that each context has ever had. Compaction removes the schemas that were deleted.
    pub(crate) highest_ids: HighestIds,
}

impl Marker {
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let mut json: Map<String, Json> = serde_json::from_slice(bytes).ok()?;
        Some(Self {
            updates: serde_json::from_value(json.remove("updates")?).ok()?,
            writers: serde_json::from_value(json.remove("writers")?).ok()?,
            highest_ids: HighestIds::take(&mut json)?,
        })
    }

    /// Returns the writers of the next marker.
    pub(crate) fn writers_after(&self, writer: &str, offset: i64) -> Vec<(String, i64)> {
        let others = self.writers.iter().filter(|(other, _)| other != writer).cloned();
        [(writer.to_owned(), offset)].into_iter().chain(others).take(WRITERS_MAX).collect()
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut json = json!({ "updates": self.updates, "writers": self.writers });
        self.highest_ids.put(&mut json);
        json.to_string().into()
    }
}
