//! The contract of the REST API, as one list of versions and one map of settings. It shares no code with the registry.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};

pub(super) type Name = &'static str;
/// The body of a response, or its error code.
pub(super) type Reply = Result<Json, u64>;

pub(super) const SUBJECTS: [Name; 4] = [":.x:a", ":.x:ab", "a", "ab"];
/// The scopes of the default context, of the context `.x`, and of all contexts.
pub(super) const CONTEXTS: [Name; 3] = ["", ":.x:", ":.__GLOBAL:"];
pub(super) const LEVEL: Name = "compatibilityLevel";
pub(super) const LATEST: i64 = -1;

/// An Avro union of primitive types. It can read the data of another union if it has all of that union's types.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Schema {
    /// One bit for each type.
    pub(super) types: u64,
    pub(super) reference: Option<(Name, i64)>,
    /// The metadata property `group`.
    pub(super) group: Option<u64>,
}

impl Schema {
    pub(super) fn to_json(self) -> Json {
        let types = ["null", "int", "string"].into_iter().enumerate().filter(|(bit, _)| self.types >> bit & 1 == 1);
        let mut json = json!({ "schema": Json::from_iter(types.map(|(_, name)| name)).to_string() });
        if let Some((subject, version)) = self.reference {
            json["references"] = json!([{ "name": subject, "subject": subject, "version": version }]);
        }
        if let Some(group) = self.group {
            json["metadata"] = json!({ "properties": { "group": group.to_string() } });
        }
        json
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Version {
    pub(super) subject: Name,
    pub(super) number: i64,
    pub(super) id: i64,
    pub(super) schema: Schema,
    pub(super) is_deleted: bool,
}

impl Version {
    fn to_json(self) -> Json {
        let mut json = self.schema.to_json();
        (json["subject"], json["version"]) = (self.subject.into(), self.number.into());
        (json["id"], json["deleted"]) = (self.id.into(), self.is_deleted.into());
        json
    }

    pub(super) fn refers_to(&self, other: &Self) -> bool {
        let target = self.schema.reference.map(|(name, number)| (qualify(name, context(self.subject)), number));
        target == Some((other.subject, other.number))
    }
}

/// A request. Each route uses only some of the fields.
#[derive(Clone, Debug, Default)]
pub(super) struct Request {
    /// The method and the path, in which `{s}`, `{v}` and `{i}` stand for the subject, the version and the id.
    pub(super) route: Name,
    /// The parameters of the query, and `id` and `version` if the body has them.
    pub(super) options: Vec<Name>,
    pub(super) subject: Name,
    pub(super) version: i64,
    pub(super) id: i64,
    pub(super) schema: Schema,
    /// A name and a value. `None` removes the setting.
    pub(super) setting: (Name, Option<Name>),
}

impl Request {
    pub(super) fn has(&self, option: Name) -> bool {
        self.options.contains(&option)
    }

    fn page<T: Into<Json>>(&self, items: impl IntoIterator<Item = T>) -> Reply {
        let limit = if self.has("limit=2") { 2 } else { usize::MAX };
        Ok(items.into_iter().skip(self.has("offset=1").into()).take(limit).collect())
    }
}

fn context(subject: Name) -> Name {
    &subject[..subject.rfind(':').map_or(0, |at| at + 1)]
}

fn qualify(name: Name, context: Name) -> Name {
    SUBJECTS.into_iter().find(|it| it.strip_prefix(context) == Some(name)).unwrap_or(name)
}

/// Returns a name, and the one in the other context under which a lookup also searches.
fn namesakes(name: Name) -> [Name; 2] {
    [name, qualify(name, ":.x:")]
}

fn is_in_scope(name: Name, scope: Name) -> bool {
    [CONTEXTS[2], context(name), name].contains(&scope)
}

fn require(condition: bool, error_code: u64) -> Result<(), u64> {
    if condition { Ok(()) } else { Err(error_code) }
}

#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Model {
    pub(super) default_level: Name,
    pub(super) versions: BTreeSet<Version>,
    /// Each context, id and schema that was ever registered.
    ids: BTreeSet<(Name, i64, Schema)>,
    /// The value of each scope and name. The mode is the setting `mode`.
    pub(super) settings: BTreeMap<(Name, Name), Name>,
}

impl Model {
    pub(super) fn new(default_level: Name) -> Self {
        Self { default_level, ..Self::default() }
    }

    pub(super) fn apply(&mut self, request: &Request) -> Reply {
        let alias = self.settings.get(&(request.subject, "alias"));
        let subject = alias.map_or(request.subject, |alias| qualify(alias, context(request.subject)));
        let schema = self.pinned(subject, request.schema);
        let with_deleted = request.has("deleted");
        match request.route {
            route if route.contains("/config") => self.config_request(request),
            route if route.contains("/mode") => self.mode_request(request),
            route if route.contains("/ids/") => {
                self.by_id(request, if request.has("subject={s}") { subject } else { "" })
            }
            "POST /subjects/{s}/versions" => self.register(request, subject, schema).map(Version::to_json),
            "POST /subjects/{s}" => {
                for name in namesakes(subject).into_iter().filter(|it| *it == subject || self.exists(it, true)) {
                    for with_deleted in [false, with_deleted] {
                        if let Some(found) =
                            self.find(name, self.pinned(name, request.schema), &self.of(name, with_deleted))?
                        {
                            return Ok(found.to_json());
                        }
                    }
                }
                Err(if self.exists(subject, with_deleted) { 40403 } else { 40401 })
            }
            route if route.contains("/compatibility") => {
                let mut earlier = self.of(subject, false);
                if route.ends_with("{v}") {
                    earlier = Vec::from_iter(self.select(subject, request.version, false));
                    require(request.version == LATEST || !earlier.is_empty(), 40402)?;
                }
                self.require_references(subject, schema, false)?;
                Ok(json!({ "is_compatible": self.is_compatible(subject, schema, earlier) }))
            }
            route if route.starts_with("DELETE") => self.delete(request, subject),
            _ => self.get(request, subject),
        }
    }

    /// Returns whether a registry may give this reply from memory, although the id has been deleted since.
    pub(super) fn may_remember(&self, request: &Request, reply: &Reply) -> bool {
        let mut known =
            self.ids.iter().filter(|it| it.1 == request.id && (it.0.is_empty() || request.has("subject={s}")));
        request.route == "GET /schemas/ids/{i}"
            && !request.has("fetchMaxId")
            && known.any(|it| *reply == Ok(it.2.to_json()))
    }

    fn all(&self, with_deleted: bool) -> impl DoubleEndedIterator<Item = Version> {
        self.versions.iter().copied().filter(move |it| with_deleted || !it.is_deleted)
    }

    fn of(&self, subject: Name, with_deleted: bool) -> Vec<Version> {
        self.all(with_deleted).filter(|it| it.subject == subject).collect()
    }

    fn exists(&self, subject: Name, with_deleted: bool) -> bool {
        self.select(subject, LATEST, with_deleted).is_some()
    }

    fn select(&self, subject: Name, number: i64, with_deleted: bool) -> Option<Version> {
        self.all(with_deleted).rfind(|it| it.subject == subject && [LATEST, it.number].contains(&number))
    }

    fn highest_id(&self, context: Name) -> i64 {
        self.ids.iter().rfind(|it| it.0 == context).map_or(0, |it| it.1)
    }

    fn inherited(&self, scope: Name, name: Name) -> impl Iterator<Item = Name> {
        [scope, context(scope), CONTEXTS[2]].into_iter().filter_map(move |it| self.settings.get(&(it, name)).copied())
    }

    fn level(&self, scope: Name) -> Name {
        self.inherited(scope, LEVEL).next().unwrap_or(self.default_level)
    }

    pub(super) fn mode(&self, scope: Name) -> Name {
        self.inherited(scope, "mode").min_by_key(|it| *it != "READONLY_OVERRIDE").unwrap_or("READWRITE")
    }

    fn require_writable(&self, scope: Name) -> Result<(), u64> {
        require(!self.mode(scope).starts_with("READONLY"), 42205)
    }

    /// Replaces a reference to the latest version by one to its number, or to version 0 if there is none.
    fn pinned(&self, subject: Name, mut schema: Schema) -> Schema {
        if let Some((name, number @ LATEST)) = &mut schema.reference {
            *number = self.select(qualify(name, context(subject)), LATEST, false).map_or(0, |it| it.number);
        }
        schema
    }

    fn require_references(&self, mut subject: Name, mut schema: Schema, with_deleted: bool) -> Result<(), u64> {
        let mut names = BTreeSet::new();
        while let Some((name, number)) = schema.reference.filter(|(name, _)| names.insert(*name)) {
            Version { subject, schema, .. } =
                self.select(qualify(name, context(subject)), number, with_deleted).ok_or(42201_u64)?;
        }
        Ok(())
    }

    /// Fails if a version outside `targets` refers to one of them.
    fn require_unreferenced(&self, targets: &[Version], with_deleted: bool) -> Result<(), u64> {
        let mut others = self.all(with_deleted).filter(|it| !targets.contains(it));
        require(!others.any(|other| targets.iter().any(|it| other.refers_to(it))), 42206)
    }

    /// A schema without metadata inherits that of the latest version.
    fn group(&self, subject: Name, schema: Schema) -> Option<u64> {
        schema.group.or_else(|| self.select(subject, LATEST, false)?.schema.group)
    }

    fn is_compatible(&self, subject: Name, new: Schema, mut earlier: Vec<Version>) -> bool {
        if self.inherited(subject, "compatibilityGroup").next().is_some() {
            earlier.retain(|it| it.schema.group == self.group(subject, new));
        }
        let level = self.level(subject);
        let count = if level.ends_with("TRANSITIVE") { usize::MAX } else { usize::from(level != "NONE") };
        earlier.iter().rev().take(count).map(|it| it.schema.types).all(|old| {
            (level.starts_with("FORWARD") || old & !new.types == 0)
                && (level.starts_with("BACKWARD") || new.types & !old == 0)
        })
    }

    /// Returns the newest version with this schema. A schema without references also finds one that has some.
    fn find(&self, subject: Name, schema: Schema, among: &[Version]) -> Result<Option<Version>, u64> {
        self.require_references(subject, schema, true)?;
        let groups = [schema.group, self.group(subject, schema)];
        let equal =
            || among.iter().copied().filter(|it| it.schema.types == schema.types && groups.contains(&it.schema.group));
        let exact = equal().rfind(|it| it.schema.reference == schema.reference);
        Ok(exact.or(equal().rfind(|_| schema.reference.is_none())))
    }

    fn register(&mut self, request: &Request, subject: Name, schema: Schema) -> Result<Version, u64> {
        let mut live = self.of(subject, false);
        let next = self.select(subject, LATEST, true).map_or(1, |it| it.number + 1);
        let mut new = Version { subject, number: next, id: request.id, schema, is_deleted: false };
        let in_context = Vec::from_iter(self.all(true).filter(|it| context(it.subject) == context(subject)));
        if request.has("id") && self.mode(subject) == "IMPORT" {
            self.require_references(subject, schema, true)?;
            require(in_context.iter().all(|it| it.id != new.id || it.schema == schema), 42205)?;
            let mut known = live.into_iter().rfind(|it| it.id == new.id);
            if request.has("version") {
                (new.number, known) = (request.version, self.select(subject, request.version, true));
            }
            require(known.is_none_or(|it| it.id == new.id), 42205)?;
            if let Some(known) = known.filter(|it| !it.is_deleted) {
                return Ok(known);
            }
        } else {
            let earlier = if request.has("force") { Vec::new() } else { live.clone() };
            live.retain(|it| {
                (!request.has("id") || it.id == new.id) && (!request.has("version") || it.number == request.version)
            });
            if let Some(known) = self.find(subject, schema, &live)? {
                return Ok(known);
            }
            require(!request.has("id") && self.mode(subject) == "READWRITE", 42205)?;
            self.require_references(subject, schema, false)?;
            require(self.is_compatible(subject, schema, earlier), 409)?;
            new.schema.group = self.group(subject, schema);
            let known_id = in_context.iter().filter(|it| it.schema == new.schema).map(|it| it.id).min();
            new.id = known_id.unwrap_or(self.highest_id(context(subject)) + 1);
        }
        // The new version replaces the soft-deleted ones that have its id, unless something refers to them.
        let mut replaced = self.of(subject, true);
        replaced.retain(|old| old.is_deleted && old.id == new.id && old.number <= new.number);
        replaced.retain(|old| old.number == new.number || self.require_unreferenced(&[*old], true).is_ok());
        self.versions.retain(|it| !replaced.contains(it));
        self.versions.insert(new);
        self.ids.insert((context(subject), new.id, new.schema));
        Ok(new)
    }

    fn delete(&mut self, request: &Request, subject: Name) -> Reply {
        let is_permanent = request.has("permanent");
        let is_version = request.route.ends_with("{v}");
        require(self.exists(subject, true), 40401)?;
        let mut targets = self.of(subject, is_permanent);
        if is_version {
            self.select(subject, request.version, true).ok_or(40402_u64)?;
            targets = Vec::from_iter(self.select(subject, request.version, is_permanent));
        }
        require(!targets.is_empty(), if is_version { 40406 } else { 40404 })?;
        self.require_writable(subject)?;
        self.require_unreferenced(&targets, is_permanent)?;
        require(targets.iter().all(|it| it.is_deleted == is_permanent), if is_version { 40407 } else { 40405 })?;
        self.versions.retain(|it| !targets.contains(it));
        if !is_permanent {
            self.versions.extend(targets.iter().map(|it| Version { is_deleted: true, ..*it }));
        } else if !self.exists(subject, true) {
            self.settings.retain(|(scope, _), _| *scope != subject);
        }
        Ok(if is_version { targets[0].number.into() } else { targets.iter().map(|it| it.number).collect() })
    }

    fn by_id(&self, request: &Request, subject: Name) -> Reply {
        let holders = || self.all(true).filter(|it| it.id == request.id);
        let named = namesakes(subject).into_iter().find_map(|name| holders().find(|it| it.subject == name));
        let found = named.or(holders().find(|it| context(it.subject) == context(subject))).ok_or(40403_u64)?;
        let listed = holders()
            .filter(|it| context(it.subject) == context(found.subject) && (request.has("deleted") || !it.is_deleted));
        let mut json = found.schema.to_json();
        if request.route.ends_with("subjects") {
            return request.page(BTreeSet::from_iter(listed.map(|it| it.subject)));
        } else if request.route.ends_with("versions") {
            return request.page(listed.map(|it| json!({ "subject": it.subject, "version": it.number })));
        } else if request.has("fetchMaxId") {
            json["maxId"] = self.highest_id(context(found.subject)).into();
        }
        Ok(json)
    }

    fn get(&self, request: &Request, subject: Name) -> Reply {
        let only_deleted = request.has("deletedOnly");
        let with_deleted = request.has("deleted") || only_deleted;
        match request.route {
            "GET /schemas" => {
                let is_latest = |it: &Version| self.select(it.subject, LATEST, with_deleted) == Some(*it);
                let all = self
                    .all(with_deleted)
                    .filter(|it| request.has("subjectPrefix=:*:") || context(it.subject).is_empty());
                request.page(all.filter(|it| !request.has("latestOnly") || is_latest(it)).map(Version::to_json))
            }
            "GET /subjects" => {
                let is_listed = |it: &Name| self.exists(it, with_deleted) && !(only_deleted && self.exists(it, false));
                let prefix = if request.has("subjectPrefix={s}") { request.subject } else { "" };
                request.page(SUBJECTS.into_iter().filter(is_listed).filter(|it| it.starts_with(prefix)))
            }
            "GET /subjects/{s}/versions" => {
                require(self.exists(subject, with_deleted), 40401)?;
                request.page(
                    self.of(subject, with_deleted)
                        .iter()
                        .filter(|it| it.is_deleted || !only_deleted)
                        .map(|it| it.number),
                )
            }
            route => {
                let lists_referrers = route.ends_with("referencedby");
                let finds_deleted = with_deleted || lists_referrers && request.version != LATEST;
                let found =
                    namesakes(subject).into_iter().find_map(|it| self.select(it, request.version, finds_deleted));
                let found = found.ok_or(if self.exists(subject, finds_deleted) { 40402_u64 } else { 40401 })?;
                let referrers = self.all(with_deleted).filter(|it| it.refers_to(&found)).map(|it| it.id);
                if lists_referrers { request.page(BTreeSet::from_iter(referrers)) } else { Ok(found.to_json()) }
            }
        }
    }

    fn set(&mut self, scope: Name, (name, value): (Name, Option<Name>)) {
        self.settings.remove(&(scope, name));
        self.settings.extend(value.map(|value| ((scope, name), value)));
    }

    /// Returns the settings of these scopes except the mode. Later scopes take precedence.
    fn config_of(&self, scopes: &[Name]) -> BTreeMap<Name, Name> {
        let all = scopes.iter().flat_map(|scope| self.settings.iter().filter(move |(key, _)| key.0 == *scope));
        all.filter(|(key, _)| key.1 != "mode").map(|(key, value)| (key.1, *value)).collect()
    }

    fn config_request(&mut self, request: &Request) -> Reply {
        let scope = request.subject;
        if request.route.starts_with("PUT") {
            self.require_writable(scope)?;
            self.set(scope, request.setting);
            let shown = self.config_of(&[scope]).into_iter();
            return Ok(shown
                .map(|(name, value)| (if name == LEVEL { "compatibility" } else { name }, value))
                .collect());
        }
        let is_get = request.route.starts_with("GET");
        let inherits = request.has("defaultToGlobal") || has_defaults(scope);
        let mut config =
            self.config_of(&[CONTEXTS[2], context(scope), scope][if is_get && inherits { 0 } else { 2 }..]);
        require(inherits || !config.is_empty(), if is_get { 40408 } else { 40401 })?;
        config.insert(LEVEL, self.level(scope));
        if !is_get {
            self.require_writable(scope)?;
            self.settings.retain(|key, _| key.0 != scope || key.1 == "mode");
        }
        Ok(json!(config))
    }

    fn mode_request(&mut self, request: &Request) -> Reply {
        let scope = request.subject;
        let own = self.settings.get(&(scope, "mode")).copied();
        let effective = self.mode(scope);
        let mode = match request.route {
            "GET /mode/{s}" if request.has("defaultToGlobal") || has_defaults(scope) => effective,
            "GET /mode/{s}" => own.ok_or(40409_u64)?,
            "DELETE /mode/{s}" => {
                let is_recursive = request.has("recursive");
                require(own.is_some() || has_defaults(scope) || is_recursive, 40401)?;
                self.settings
                    .retain(|key, _| key.1 != "mode" || !(key.0 == scope || is_recursive && is_in_scope(key.0, scope)));
                own.unwrap_or(effective)
            }
            _ => {
                if request.setting.1 == Some("IMPORT") && effective != "IMPORT" && !request.has("force") {
                    let removed = Vec::from_iter(self.all(true).filter(|it| is_in_scope(it.subject, scope)));
                    require(removed.iter().all(|it| it.is_deleted), 42205)?;
                    self.require_unreferenced(&removed, true)?;
                    self.versions.retain(|it| !removed.contains(it));
                }
                self.set(scope, request.setting);
                return Ok(request.setting.1.map(|mode| ("mode", mode)).into_iter().collect());
            }
        };
        Ok(json!({ "mode": mode }))
    }
}

fn has_defaults(scope: Name) -> bool {
    scope.is_empty() || scope == CONTEXTS[2]
}
