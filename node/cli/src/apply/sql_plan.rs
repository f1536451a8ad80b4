//! Compares declared statements with those that a SQL server has, and runs them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use tidelog_schemas::client::Query;
use tidelog_service::warn;
use tidelog_sql::analyze::{Action, Environment, analyze};
use tidelog_sql::catalog::Catalog;
use tidelog_sql::format::{Lookup, Registry};
use tidelog_sql::source::SourceKind;
use tidelog_sql::{ErrorKind, Session, SqlError, syntax};
use tidelog_sql_client::{Client, Request};

use super::sql_file::{DeclaredStatement, Subject};
use crate::change::{Change, Effect};
use crate::error::CommandError;
use crate::sql::connection::with_login_hint;

/// The prefixes of the settings that can differ between a query and its replacement.
const REPLACEABLE_SETTINGS: [&str; 5] = ["errors.", "ksql.fail.", "ksql.functions.", "ksql.timestamp.", "tidelog."];
/// A replacement keeps this setting of its definition.
const SEMANTICS: &str = "tidelog.semantics";
/// The values that mean the same as no value.
const DEFAULTS: [(&str, &str); 2] = [("tidelog.engine", "native"), ("tidelog.flink.parallelism", "1")];

pub(super) struct SqlPlan {
    pub(super) declared: DeclaredStatement,
    pub(super) effect: Effect,
    pub(super) changes: Vec<Change>,
    /// A stream or table is replaced even if its text is unchanged, because its settings or its input may have changed.
    is_sent: bool,
}

/// The definitions that exist on the server. Statements are in the form of [`normal_form`].
#[derive(Default)]
struct Existing {
    defaults: Session,
    types: Vec<String>,
    sources: BTreeMap<String, String>,
    /// The stream of the processing log, which need not be listed.
    log_stream: Option<String>,
    /// The settings of the query of each derived stream or table that still has one.
    query_settings: BTreeMap<String, BTreeMap<String, String>>,
    /// The id, the target and the statement of each `INSERT INTO` query.
    inserts: Vec<(String, String, String)>,
}

fn items(array: &Json) -> impl Iterator<Item = &Json> {
    array.as_array().into_iter().flatten()
}

fn text(json: &Json) -> String {
    json.as_str().unwrap_or_default().to_owned()
}

fn parse(text: &str) -> Option<syntax::Statement> {
    syntax::parse(&syntax::split(text).next()?, &BTreeMap::new()).ok()
}

/// Returns a statement as `tidelog apply` would send it.
fn normal_form(text: &str) -> String {
    let Some(mut statement) = parse(text) else { return text.to_owned() };
    statement.allow_replacing();
    statement.text().to_owned()
}

impl Existing {
    fn read(client: &Client) -> Result<Self, CommandError> {
        let script = "SHOW PROPERTIES; SHOW TYPES; DESCRIBE STREAMS; DESCRIBE TABLES; SHOW QUERIES EXTENDED;";
        let entities = client.execute(&Request::statement(script, &Session::default()));
        let entities =
            entities.map_err(|why| format!("could not list the streams and tables: {}", with_login_hint(why)))?;
        let mut existing = Self::default();
        for entity in &entities {
            for setting in items(&entity["properties"]) {
                if setting["name"] == "ksql.logging.processing.stream.name" {
                    existing.log_stream = Some(text(&setting["value"]));
                }
                // Only those of a session matter here.
                _ = existing
                    .defaults
                    .set(&text(&setting["name"]), setting["value"].as_str().filter(|it| !it.is_empty()));
            }
            existing.types.extend(entity["types"].as_object().into_iter().flat_map(|types| types.keys().cloned()));
            for source in items(&entity["sourceDescriptions"]) {
                existing.sources.insert(text(&source["name"]), normal_form(&text(&source["statement"])));
            }
            for query in items(&entity["queryDescriptions"]) {
                let statement = parse(&text(&query["queryString"]));
                if let Some((target, statement)) =
                    statement.as_ref().and_then(|it| Some((it.inserts_into()?, it.text())))
                {
                    existing.inserts.push((text(&query["id"]), target.to_owned(), statement.to_owned()));
                } else if let Some(sink) = items(&query["sinks"]).next() {
                    let settings = query["overriddenProperties"].as_object().into_iter().flatten();
                    let settings = settings.map(|(name, value)| (name.clone(), text(value)));
                    existing.query_settings.insert(text(sink), settings.collect());
                }
            }
        }
        Ok(existing)
    }

    /// Returns what replacing a derived stream or table does to its query, apart from the statement.
    fn query_changes(&self, declared: &DeclaredStatement) -> Vec<Change> {
        let Some(old) = self.query_settings.get(declared.name()) else {
            return vec![Change::new("query", Some("terminated"), Some("created again"))];
        };
        let mut new = self.defaults.settings().clone();
        new.extend(declared.session.settings().clone());
        let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
        let mut changes = Vec::new();
        for name in names.into_iter().filter(|name| REPLACEABLE_SETTINGS.iter().any(|it| name.starts_with(it))) {
            let default = DEFAULTS.iter().find(|(known, _)| known == name).map(|(_, value)| *value);
            let [from, to] = [old, &new].map(|settings| settings.get(name).map(String::as_str).or(default));
            if from != to && name != SEMANTICS {
                changes.push(Change::new(name, from, to));
            }
        }
        changes
    }

    fn plan(&self, mut declared: DeclaredStatement) -> SqlPlan {
        let replaces = declared.statement.allow_replacing();
        let new = declared.statement.text();
        let old = match &declared.subject {
            Subject::Type(name) => self.types.contains(name).then_some(new),
            Subject::Insert(_) => self.inserts.iter().any(|(.., old)| old == new).then_some(new),
            Subject::Source(name) => self.sources.get(name).map(String::as_str),
        };
        let mut changes = Vec::new();
        if old != Some(new) && (old.is_none() || replaces) {
            changes.push(Change::new("statement", old, Some(new)));
        } else if old != Some(new) {
            let name = declared.name();
            warn!("{}: {name} differs, but it is read-only or has IF NOT EXISTS: DROP it to change it", declared.file);
        }
        if old.is_some() && replaces && !declared.statement.reads().is_empty() {
            changes.extend(self.query_changes(&declared));
        }
        SqlPlan { effect: Effect::of(old.is_some(), &changes), is_sent: old.is_none() || replaces, changes, declared }
    }
}

pub(super) fn plan_all(
    client: &Client,
    declared: Vec<DeclaredStatement>,
    errors: &mut Vec<String>,
) -> Result<Vec<SqlPlan>, CommandError> {
    let existing = Existing::read(client)?;
    let declares = |subject: Subject| declared.iter().any(|it| it.subject == subject);
    for statement in &declared {
        let is_unknown = |name: &&str| {
            !existing.sources.contains_key(*name)
                && existing.log_stream.as_deref() != Some(name)
                && !declares(Subject::Source((*name).to_owned()))
        };
        if let Some(name) = statement.needs().find(is_unknown) {
            errors.push(format!(
                "{}: the stream or table {name} does not exist, and no file declares it",
                statement.file
            ));
        }
    }
    if existing.types.iter().all(|name| declares(Subject::Type(name.clone()))) {
        check_types(&declared, &existing, errors);
    }
    let plans: Vec<SqlPlan> = declared.into_iter().map(|statement| existing.plan(statement)).collect();
    // A changed INSERT INTO would run beside the former one, and repeat its output.
    for (id, target, statement) in &existing.inserts {
        let is_new = |plan: &&SqlPlan| {
            plan.effect == Effect::Created && plan.declared.subject == Subject::Insert(target.clone())
        };
        if let Some(plan) = plans.iter().find(is_new)
            && !plans.iter().any(|plan| plan.declared.statement.text() == statement)
        {
            let file = &plan.declared.file;
            errors.push(format!(
                "{file}: the query {id} also inserts into {target}: TERMINATE it, or declare it in a file"
            ));
        }
    }
    Ok(plans)
}

struct NoRegistry;

impl Registry for NoRegistry {
    fn get(&mut self, _: &Query) -> Lookup {
        Lookup::Pending
    }
}

/// Checks the statements that need only each other. The server checks the others when they run.
fn check_types(declared: &[DeclaredStatement], existing: &Existing, errors: &mut Vec<String>) {
    // Only the server knows the semantics of an existing definition, on which the types of its columns depend.
    let [standard, ksqldb] = ["standard", "ksqldb"].map(|semantics| analyze_all(declared, existing, semantics));
    for (declared, outcomes) in declared.iter().zip(standard.into_iter().zip(ksqldb)) {
        if let (Some(Err(error)), None | Some(Err(_))) | (None, Some(Err(error))) = outcomes {
            errors.push(format!("{}: {error}", declared.file));
        }
    }
}

/// Returns the outcome of each statement that can be analyzed, if the existing definitions have these `semantics`.
fn analyze_all(
    declared: &[DeclaredStatement],
    existing: &Existing,
    semantics: &str,
) -> Vec<Option<Result<(), SqlError>>> {
    let mut catalog = Catalog::default();
    let mut outcomes = Vec::new();
    for declared in declared {
        if !declared.needs().all(|name| catalog.sources().contains_key(name)) {
            outcomes.push(None);
            continue;
        }
        let mut session = existing.defaults.clone();
        for (name, value) in declared.session.settings() {
            _ = session.set(name, Some(value));
        }
        if matches!(&declared.subject, Subject::Source(name) if existing.sources.contains_key(name)) {
            _ = session.set(SEMANTICS, Some(semantics));
        }
        let session = &session;
        let mut environment = Environment { catalog: &catalog, session, registry: &mut NoRegistry, now: 0, seed: 0 };
        outcomes.push(match analyze(&declared.statement, &mut environment).map(|analysis| analysis.action) {
            Ok(Action::Change(change)) => {
                change.edits.into_iter().for_each(|edit| catalog.apply(edit));
                Some(Ok(()))
            }
            Err(error) if error.kind != ErrorKind::NeedsSchema => Some(Err(error)),
            _ => None,
        });
    }
    outcomes
}

impl DeclaredStatement {
    pub(super) fn name(&self) -> &str {
        let (Subject::Type(name) | Subject::Source(name) | Subject::Insert(name)) = &self.subject;
        name
    }

    /// Returns the word before the name in the report.
    pub(super) fn kind(&self) -> &'static str {
        match (&self.subject, self.statement.created_kind()) {
            (Subject::Type(_), _) => "type",
            (Subject::Insert(_), _) => "insert",
            (Subject::Source(_), Some(SourceKind::Table)) => "table",
            (Subject::Source(_), _) => "stream",
        }
    }
}

impl SqlPlan {
    pub(super) fn apply(&self, client: &Client) -> Result<(), String> {
        let DeclaredStatement { file, statement, session, .. } = &self.declared;
        if !self.is_sent {
            return Ok(());
        }
        let entities = client.execute(&Request::statement(statement.text(), session)).map_err(|failure| {
            let reason = failure.message.trim_end_matches('.');
            format!("{file}: could not apply {} {}: {reason}", self.declared.kind(), self.declared.name())
        })?;
        if self.effect != Effect::Unchanged {
            for warning in entities.iter().flat_map(|entity| items(&entity["warnings"])) {
                warn!("{file}: {}", text(&warning["message"]));
            }
        }
        Ok(())
    }
}
