//! The schemas, configs and modes of a registry, with their indexes. No rule of the API is checked here, so any
//! sequence of records leads to a state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Map, Value as Json};
use tidelog_protocol::restored::RestoredCluster;
use tidelog_schemas::Guid;

use crate::ids::HighestIds;
use crate::record::{Content, Key, Record, Version};
use crate::subject;

/// A subject and a version.
type VersionName = (String, i32);
/// A context and an id.
type ContextId = (String, i32);

pub(crate) const READ_WRITE: &str = "READWRITE";
pub(crate) const READ_ONLY: &str = "READONLY";
/// Makes a context read-only, whatever the modes of its subjects.
pub(crate) const READ_ONLY_OVERRIDE: &str = "READONLY_OVERRIDE";
pub(crate) const IMPORT: &str = "IMPORT";

#[derive(Debug, Default)]
pub(crate) struct State {
    subjects: BTreeMap<String, BTreeMap<i32, Arc<Version>>>,
    /// The versions that have each id, oldest first.
    ids: BTreeMap<ContextId, Vec<Arc<Version>>>,
    guids: BTreeSet<(Guid, ContextId)>,
    /// Each referenced version, with a version that refers to it.
    referrers: BTreeSet<(VersionName, VersionName)>,
    /// The configs, modes and contexts.
    others: BTreeMap<Key, Map<String, Json>>,
    pub(crate) highest_ids: HighestIds,
    /// Set if the topic's cluster was restored from a backup.
    pub(crate) restored: Option<RestoredCluster>,
}

impl State {
    /// Sets or removes the value of a key, and returns the previous one.
    pub(crate) fn set(&mut self, key: &Key, record: Option<Record>) -> Option<Record> {
        match (key, record) {
            (_, Some(Record::Schema(version))) => self.insert(version).map(Record::Schema),
            (Key::Schema(subject, version), _) => self.remove(subject, *version).map(Record::Schema),
            (_, Some(Record::Members(members))) => self.others.insert(key.clone(), members).map(Record::Members),
            (_, None) => self.others.remove(key).map(Record::Members),
        }
    }

    fn insert(&mut self, new: Arc<Version>) -> Option<Arc<Version>> {
        let id = (new.context().to_owned(), new.id);
        let known = self.version(&new.subject, new.version).filter(|old| old.id == new.id).cloned();
        let position = known.and_then(|old| self.ids.get(&id)?.iter().position(|it| Arc::ptr_eq(it, &old)));
        let previous = self.remove(&new.subject, new.version);
        self.highest_ids.raise(new.context(), new.id);
        for reference in new.qualified_references() {
            self.referrers.insert(((reference.subject, reference.version), (new.subject.clone(), new.version)));
        }
        self.guids.insert((new.guid, id.clone()));
        let holders = self.ids.entry(id).or_default();
        holders.insert(position.unwrap_or(holders.len()), Arc::clone(&new));
        self.subjects.entry(new.subject.clone()).or_default().insert(new.version, new);
        previous
    }

    fn remove(&mut self, subject: &str, version: i32) -> Option<Arc<Version>> {
        let versions = self.subjects.get_mut(subject)?;
        let old = versions.remove(&version)?;
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        for reference in old.qualified_references() {
            self.referrers.remove(&((reference.subject, reference.version), (subject.to_owned(), version)));
        }
        let id = (old.context().to_owned(), old.id);
        let holders = self.ids.get_mut(&id).expect("every version is in the index of ids");
        holders.retain(|holder| !Arc::ptr_eq(holder, &old));
        if holders.iter().all(|holder| holder.guid != old.guid) {
            self.guids.remove(&(old.guid, id.clone()));
        }
        if holders.is_empty() {
            self.ids.remove(&id);
        }
        Some(old)
    }

    /// Returns the id after which a new schema of a context gets its own.
    pub(crate) fn highest_id(&self, context: &str) -> i32 {
        self.highest_ids.get(context, self.restored)
    }

    /// Returns the number of subjects and of ids, including the soft-deleted ones.
    pub(crate) fn counts(&self) -> (usize, usize) {
        (self.subjects.len(), self.ids.len())
    }

    /// Iterates in order over the subjects that start with `prefix`, including the soft-deleted ones.
    pub(crate) fn subjects<'a>(&'a self, prefix: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        let prefix = prefix.to_owned();
        self.subjects
            .range(prefix.clone()..)
            .map(|(name, _)| name.as_str())
            .take_while(move |it| it.starts_with(&prefix))
    }

    /// Iterates over all versions of the subjects in a scope.
    pub(crate) fn versions_in<'a>(&'a self, scope: &'a str) -> impl Iterator<Item = &'a Arc<Version>> {
        let prefix = if scope == subject::GLOBAL_SCOPE { "" } else { scope };
        let subjects = self.subjects(prefix).filter(move |name| subject::is_in_scope(name, scope));
        subjects.flat_map(|name| self.versions(name, true))
    }

    /// Iterates over the versions of a subject, from the oldest.
    pub(crate) fn versions<'a>(
        &'a self,
        subject: &str,
        with_deleted: bool,
    ) -> impl DoubleEndedIterator<Item = &'a Arc<Version>> + Clone + use<'a> {
        self.subjects
            .get(subject)
            .into_iter()
            .flat_map(BTreeMap::values)
            .filter(move |it| with_deleted || !it.is_deleted)
    }

    pub(crate) fn has_subject(&self, subject: &str, with_deleted: bool) -> bool {
        self.versions(subject, with_deleted).next_back().is_some()
    }

    pub(crate) fn version(&self, subject: &str, version: i32) -> Option<&Arc<Version>> {
        self.subjects.get(subject)?.get(&version)
    }

    /// Returns a version, or the latest one for `None`.
    pub(crate) fn select(&self, subject: &str, version: Option<i32>, with_deleted: bool) -> Option<&Arc<Version>> {
        match version {
            Some(version) => self.version(subject, version).filter(|it| with_deleted || !it.is_deleted),
            None => self.versions(subject, with_deleted).next_back(),
        }
    }

    /// Returns the versions that have an id. If an older registry gave the id to two schemas, the first one counts.
    pub(crate) fn holders(&self, context: &str, id: i32) -> &[Arc<Version>] {
        self.ids.get(&(context.to_owned(), id)).map_or(&[], Vec::as_slice)
    }

    /// Iterates over one version for each id that a GUID has, starting with those in the default context.
    pub(crate) fn with_guid(&self, guid: Guid) -> impl Iterator<Item = &Arc<Version>> {
        let ids = self.guids.range((guid, (String::new(), i32::MIN))..).take_while(move |(known, _)| *known == guid);
        ids.filter_map(move |(_, id)| self.ids.get(id)?.first().filter(|holder| holder.guid == guid))
    }

    /// Returns the id that a schema already has in a context.
    pub(crate) fn id_of(&self, context: &str, content: &Content) -> Option<i32> {
        self.with_guid(content.guid()).find(|it| it.context() == context && it.content == *content).map(|it| it.id)
    }

    /// Iterates over the versions that refer to a version, including the soft-deleted ones.
    pub(crate) fn referrers<'a>(&'a self, target: &Version) -> impl Iterator<Item = &'a Arc<Version>> + use<'a> {
        let name = (target.subject.clone(), target.version);
        let from = self.referrers.range((name.clone(), (String::new(), i32::MIN))..);
        from.take_while(move |(known, _)| *known == name)
            .filter_map(|(_, (subject, version))| self.version(subject, *version))
    }

    /// Returns the value of a config, mode or context key.
    pub(crate) fn members(&self, key: &Key) -> Option<&Map<String, Json>> {
        self.others.get(key)
    }

    /// Iterates over the contexts other than the default one.
    pub(crate) fn contexts(&self) -> impl Iterator<Item = &str> {
        let from = self.others.range(Key::Context(String::new())..);
        from.map_while(|(key, _)| if let Key::Context(context) = key { Some(context.as_str()) } else { None })
    }

    /// Iterates over the scopes that have a config of their own.
    pub(crate) fn scopes_with_config(&self) -> impl Iterator<Item = &str> {
        let from = self.others.range(Key::Config(String::new())..);
        from.map_while(|(key, _)| if let Key::Config(scope) = key { Some(scope.as_str()) } else { None })
    }

    /// Iterates over the scopes that have a mode of their own.
    pub(crate) fn scopes_with_mode(&self) -> impl Iterator<Item = &str> {
        let from = self.others.range(Key::Mode(String::new())..);
        from.map_while(|(key, _)| if let Key::Mode(scope) = key { Some(scope.as_str()) } else { None })
    }

    pub(crate) fn own_mode(&self, scope: &str) -> Option<&str> {
        self.members(&Key::Mode(scope.to_owned()))?.get("mode")?.as_str()
    }

    /// Returns the mode that applies to a subject or scope.
    pub(crate) fn mode(&self, subject: &str) -> &str {
        let modes = subject::scopes(subject).map(|scope| self.own_mode(&scope));
        if modes.contains(&Some(READ_ONLY_OVERRIDE)) {
            return READ_ONLY_OVERRIDE;
        }
        modes.into_iter().flatten().next_back().unwrap_or(READ_WRITE)
    }

    /// Returns the config that applies to a subject or scope. Each setting comes from the narrowest scope that has it.
    pub(crate) fn config(&self, subject: &str) -> Map<String, Json> {
        let configs = subject::scopes(subject).map(|scope| self.members(&Key::Config(scope)));
        configs.into_iter().flatten().flat_map(Map::clone).collect()
    }

    /// Returns the subject that a name is an alias of, or else the name.
    pub(crate) fn resolve_alias(&self, name: &str) -> String {
        let alias = self.members(&Key::Config(name.to_owned())).and_then(|config| config.get("alias")?.as_str());
        match alias {
            Some(alias) if !alias.is_empty() => subject::qualify(alias, subject::context_of(name)),
            _ => name.to_owned(),
        }
    }
}
