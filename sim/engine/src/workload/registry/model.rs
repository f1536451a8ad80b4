//! A sequential model of one context of a registry, with three subjects. It gives the exact response to each operation.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};
use tidelog_protocol::id::ClusterId;
use tidelog_protocol::restored::RestoredCluster;

/// The scope after those of the subjects, which is the context. Schemas may refer to the versions of subject 0.
pub(super) const CONTEXT: u64 = 3;

/// A setting of a subject.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Setting {
    Compatibility,
    Mode,
}

impl Setting {
    pub(super) fn path(self) -> &'static str {
        if self == Self::Mode { "mode" } else { "config" }
    }

    /// Returns the member that holds the value, in a request and in a response.
    pub(super) fn member(self) -> &'static str {
        if self == Self::Mode { "mode" } else { "compatibilityLevel" }
    }
}

/// An Avro record with at most one field.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Schema {
    /// Whether the field has a default, if there is a field.
    pub(super) field: Option<bool>,
    pub(super) is_referable: bool,
    pub(super) reference: Option<u64>,
}

/// The first number of each is a subject, or the scope of a setting.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Operation {
    /// With an id, this is an import.
    Register(u64, Schema, Option<u64>),
    /// Deletes a version or else the subject, permanently if the flag is set.
    Delete(u64, Option<u64>, bool),
    Set(u64, Setting, Option<&'static str>),
    Get(u64, Setting),
    Find(u64, Schema),
    Check(u64, Schema),
    Latest(u64),
    List(u64),
    /// The cluster is replaced with this restored one, which skips ids. This is no request.
    Restore(ClusterId),
}

impl Operation {
    pub(super) fn is_change(self) -> bool {
        matches!(self, Self::Register(..) | Self::Delete(..) | Self::Set(..) | Self::Restore(_))
    }

    /// Returns the method, the target and the body.
    pub(super) fn http(self, context: u64) -> (&'static str, String, Json) {
        let name =
            |scope| if scope == CONTEXT { format!(":.c{context}:") } else { format!(":.c{context}:subject-m{scope}") };
        let body = |schema: Schema, id: Option<u64>| {
            let field = |has_default| match has_default {
                true => json!({"name": "f", "type": "int", "default": 0}),
                false => json!({"name": "f", "type": "int"}),
            };
            let record = json!({
                "type": "record", "name": if schema.is_referable { "Inner" } else { "Outer" },
                "doc": format!("{:?}", schema.reference), "fields": Json::from_iter(schema.field.map(field)),
            });
            let reference = schema.reference.map(|it| json!({"name": "Inner", "subject": name(0), "version": it}));
            json!({"schema": record.to_string(), "references": Json::from_iter(reference), "id": id})
        };
        match self {
            Self::Register(it, schema, id) => ("POST", format!("/subjects/{}/versions", name(it)), body(schema, id)),
            Self::Delete(it, version, is_permanent) => {
                let version = version.map(|version| format!("/versions/{version}")).unwrap_or_default();
                ("DELETE", format!("/subjects/{}{version}?permanent={is_permanent}", name(it)), Json::Null)
            }
            Self::Set(it, setting, value) => {
                let method = if value.is_some() { "PUT" } else { "DELETE" };
                (method, format!("/{}/{}?force=true", setting.path(), name(it)), json!({setting.member(): value}))
            }
            Self::Get(it, setting) => {
                ("GET", format!("/{}/{}?defaultToGlobal=true", setting.path(), name(it)), Json::Null)
            }
            Self::Find(it, schema) => ("POST", format!("/subjects/{}", name(it)), body(schema, None)),
            Self::Check(it, schema) => {
                ("POST", format!("/compatibility/subjects/{}/versions", name(it)), body(schema, None))
            }
            Self::Latest(it) => ("GET", format!("/subjects/{}/versions/latest", name(it)), Json::Null),
            Self::List(it) => ("GET", format!("/schemas?deleted=true&subjectPrefix={}", name(it)), Json::Null),
            Self::Restore(_) => unreachable!("no session draws a restore"),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Version {
    pub(super) subject: u64,
    pub(super) number: u64,
    pub(super) id: u64,
    pub(super) schema: Schema,
    pub(super) is_deleted: bool,
}

impl Version {
    fn describe(self) -> Json {
        json!({"id": self.id, "version": self.number, "deleted": self.is_deleted})
    }
}

/// The members that a response must have, or Confluent's error code.
type Outcome = Result<Json, u32>;

fn require(condition: bool, code: u32) -> Result<(), u32> {
    if condition { Ok(()) } else { Err(code) }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Model {
    pub(super) versions: BTreeSet<Version>,
    pub(super) settings: BTreeMap<(u64, Setting), &'static str>,
    highest_id: u64,
}

impl Model {
    fn all(&self, subject: u64) -> impl DoubleEndedIterator<Item = Version> {
        self.versions.iter().copied().filter(move |it| it.subject == subject)
    }

    fn live(&self, subject: u64) -> impl DoubleEndedIterator<Item = Version> {
        self.all(subject).filter(|it| !it.is_deleted)
    }

    fn is_referenced(&self, target: Version, counts_deleted: bool) -> bool {
        let refers = |it: &Version| it.schema.reference == Some(target.number) && (counts_deleted || !it.is_deleted);
        target.subject == 0 && self.versions.iter().any(refers)
    }

    fn resolves(&self, schema: Schema, counts_deleted: bool) -> Result<(), u32> {
        let exists = |number| self.all(0).any(|it| it.number == number && (counts_deleted || !it.is_deleted));
        require(schema.reference.is_none_or(exists), 42201)
    }

    pub(super) fn setting(&self, scope: u64, setting: Setting) -> &'static str {
        match [scope, CONTEXT].map(|scope| self.settings.get(&(scope, setting)).copied()) {
            [_, Some(mode @ "READONLY_OVERRIDE")] => mode,
            [own, inherited] => {
                own.or(inherited).unwrap_or(if setting == Setting::Mode { "READWRITE" } else { "BACKWARD" })
            }
        }
    }

    fn require_writable(&self, scope: u64) -> Result<(), u32> {
        require(!self.setting(scope, Setting::Mode).starts_with("READONLY"), 42205)
    }

    fn is_compatible(&self, subject: u64, new: Schema) -> bool {
        let level = self.setting(subject, Setting::Compatibility);
        let reads = |reader: Schema, writer: Schema| reader.field != Some(false) || writer.field.is_some();
        let mut earlier = self.live(subject).rev().take(if level.ends_with("TRANSITIVE") { usize::MAX } else { 1 });
        let fits = |old| {
            (level.starts_with("FORWARD") || reads(new, old)) && (level.starts_with("BACKWARD") || reads(old, new))
        };
        level == "NONE" || earlier.all(|old| fits(old.schema))
    }

    pub(super) fn apply(&mut self, operation: Operation) -> Outcome {
        match operation {
            Operation::Register(subject, schema, id) => self.register(subject, schema, id),
            Operation::Delete(subject, version, is_permanent) => self.delete(subject, version, is_permanent),
            Operation::Set(scope, setting, value) => {
                require(value.is_some() || self.settings.contains_key(&(scope, setting)), 40401)?;
                if setting == Setting::Compatibility {
                    self.require_writable(scope)?;
                }
                self.settings.remove(&(scope, setting));
                self.settings.extend(value.map(|value| ((scope, setting), value)));
                Ok(json!({}))
            }
            Operation::Get(scope, setting) => Ok(json!({setting.member(): self.setting(scope, setting)})),
            Operation::Find(subject, schema) => {
                self.resolves(schema, true)?;
                require(self.live(subject).next().is_some(), 40401)?;
                self.live(subject).rfind(|it| it.schema == schema).map(Version::describe).ok_or(40403)
            }
            Operation::Check(subject, schema) => {
                self.resolves(schema, false).map(|()| json!({"is_compatible": self.is_compatible(subject, schema)}))
            }
            Operation::Latest(subject) => self.live(subject).next_back().map(Version::describe).ok_or(40401),
            Operation::List(subject) => Ok(self.all(subject).map(Version::describe).collect()),
            Operation::Restore(cluster) => {
                let cluster = RestoredCluster::of(cluster).expect("a restore has created the cluster");
                self.highest_id = cluster.skip_i32(self.highest_id as i32) as u64;
                Ok(json!({}))
            }
        }
    }

    fn register(&mut self, subject: u64, schema: Schema, id: Option<u64>) -> Outcome {
        if let Some(known) = self.live(subject).rfind(|it| it.schema == schema && id.is_none_or(|id| id == it.id)) {
            return Ok(known.describe());
        }
        self.resolves(schema, true)?;
        require(self.setting(subject, Setting::Mode) == if id.is_some() { "IMPORT" } else { "READWRITE" }, 42205)?;
        require(self.versions.iter().all(|it| Some(it.id) != id || it.schema == schema), 42205)?;
        self.resolves(schema, false)?;
        require(id.is_some() || self.is_compatible(subject, schema), 409)?;
        let known_id = self.versions.iter().filter(|it| it.schema == schema).map(|it| it.id).min();
        let id = id.or(known_id).unwrap_or(self.highest_id + 1);
        let number = self.all(subject).next_back().map_or(1, |last| last.number + 1);
        let is_replaced = |old: &Version| old.is_deleted && old.id == id && !self.is_referenced(*old, true);
        let replaced: Vec<Version> = self.all(subject).filter(is_replaced).collect();
        let new = Version { subject, number, id, schema, is_deleted: false };
        self.versions.retain(|it| !replaced.contains(it));
        self.versions.insert(new);
        self.highest_id = self.highest_id.max(id);
        Ok(new.describe())
    }

    fn delete(&mut self, subject: u64, number: Option<u64>, is_permanent: bool) -> Outcome {
        let mut targets: Vec<Version> = self.all(subject).collect();
        require(!targets.is_empty(), 40401)?;
        targets.retain(|it| number.is_none_or(|number| number == it.number));
        require(!targets.is_empty(), 40402)?;
        targets.retain(|it| is_permanent || !it.is_deleted);
        require(!targets.is_empty(), if number.is_some() { 40406 } else { 40404 })?;
        self.require_writable(subject)?;
        require(targets.iter().all(|it| !self.is_referenced(*it, is_permanent)), 42206)?;
        require(targets.iter().all(|it| it.is_deleted == is_permanent), if number.is_some() { 40407 } else { 40405 })?;
        self.versions.retain(|it| !targets.contains(it));
        if !is_permanent {
            self.versions.extend(targets.iter().map(|it| Version { is_deleted: true, ..*it }));
        } else if self.all(subject).next().is_none() {
            self.settings.retain(|(scope, _), _| *scope != subject);
        }
        Ok(number.map_or_else(|| targets.iter().map(|it| it.number).collect(), Json::from))
    }
}
