//! The entry point, and the statements that only edit the catalog.

use super::action::{Action, Analysis, Change};
use super::added_columns::current_catalog;
use super::call::find_function;
use super::create::{PARTS, alter, declare};
use super::environment::{Environment, find_source, resolve_type};
use super::insert::insert_values;
use super::properties::Properties;
use super::query::{self, plan_transient};
use super::{persistent, replace, sums};
use crate::catalog::{Catalog, Definition, Edit, Query};
use crate::error::{Position, Result, SqlError, excerpt, list};
use crate::format;
use crate::plan::Plan;
use crate::source::{Source, SourceKind};
use crate::syntax::ast::{Body, Control, Create, Name, TypeName};
use crate::syntax::{Command, Statement};
use crate::types::SqlType;

/// Checks a statement, and returns what to do for it. Every error has a position.
pub fn analyze(statement: &Statement, env: &mut Environment<'_>) -> Result<Analysis> {
    let current = current_catalog(statement, env).map_err(|error| error.at(statement.position))?;
    let env = &mut Environment {
        catalog: current.as_ref().unwrap_or(env.catalog),
        session: env.session,
        registry: &mut *env.registry,
        now: env.now,
        seed: env.seed,
    };
    let mut warnings = Vec::new();
    let action = action(statement, env, &mut warnings).map_err(|error| error.at(statement.position))?;
    let edits = if let Action::Change(change) = &action { &change.edits[..] } else { &[] };
    let plan = match (&action, edits.last()) {
        (Action::Query(plan) | Action::Explain(plan, _), _) => Some(&**plan),
        (Action::Change(Change { query_id: Some(_), .. }), Some(Edit::Query(_, Some(query)))) => Some(&query.plan),
        _ => None,
    };
    if let Some(plan) = plan {
        warnings.extend(query::warnings(plan).into_iter().chain(sums::warning(plan)));
        warnings.extend(env.session.warnings(plan));
    }
    if let Some(Edit::Source(_, Some(new))) = edits.first() {
        warnings.extend(replace::warnings(new, env.catalog));
        if edits.len() == 1 {
            warnings.extend(merged_updates(&new.source, env.catalog));
            let old = env.catalog.sources().get(&new.source.name);
            for part in PARTS {
                warnings.extend(
                    format::losses(
                        new.source.format(part),
                        &new.source.fields(part),
                        old.map_or(0, |old| old.source.positions(part).len()),
                        &new.source.topic,
                        part,
                        env.registry,
                    )
                    .map_err(|it| SqlError::from(it).at(statement.position))?,
                );
            }
        }
    }
    Ok(Analysis { action, warnings })
}

/// Returns a warning for a stream on the topic of a table whose query may leave out updates.
fn merged_updates(stream: &Source, catalog: &Catalog) -> Option<String> {
    let merges = |plan: &Plan| plan.may_merge_updates() && plan.sink().is_some_and(|sink| sink.topic == stream.topic);
    let query = catalog.queries().values().find(|query| !stream.is_table() && merges(&query.plan))?;
    Some(format!(
        "Under load, the query {} merges the updates of a key, so this stream can miss some. To write every update, \
        SET 'cache.max.bytes.buffering'='0', and repeat that query with CREATE OR REPLACE.",
        query.id
    ))
}

fn action(statement: &Statement, env: &mut Environment<'_>, warnings: &mut Vec<String>) -> Result<Action> {
    let catalog = env.catalog;
    Ok(Action::Change(match &statement.body {
        Body::Query(_) => return Ok(Action::Query(Box::new(plan_of(&statement.body, env)?))),
        Body::Explain(body) => return Ok(Action::Explain(Box::new(plan_of(body, env)?), None)),
        Body::ExplainQuery(id) => {
            return find_query(catalog, id)
                .map(|query| Action::Explain(Box::new(query.plan.clone()), Some(query.id.clone())));
        }
        Body::InsertValues { target, columns, values } => {
            return insert_values(target, columns, values, env, warnings).map(Action::Insert);
        }
        Body::Set(..) | Body::Define(..) => return env.session.clone().apply(statement).map(|_| Action::Session),
        Body::Command(command) => {
            return check_command(command, statement.position, catalog).map(|()| Action::Command(command.clone()));
        }
        Body::Create(body) => create(body, &statement.text, env)?,
        Body::InsertSelect { target, properties, query } => {
            let (plan, id) = persistent::plan_insert(target, properties, query, env)?;
            persistent::insert(plan, id, &statement.text, env)?
        }
        Body::Alter { kind, name, columns } => alter(find_kind(catalog, *kind, name)?, columns, name, catalog)?,
        Body::Drop { name, if_exists: true, .. } if !catalog.sources().contains_key(&name.text) => {
            Change::new(format!("Source {} does not exist", name.text), Vec::new())
        }
        Body::Drop { kind, name, deletes_topic, .. } => {
            drop_source(find_kind(catalog, *kind, name)?, *deletes_topic, catalog)?
        }
        Body::CreateType { name, ty, if_not_exists } => create_type(name, ty, *if_not_exists, catalog)?,
        Body::DropType { name, .. } if catalog.types().contains_key(&name.text) => {
            Change::new(format!("Dropped type {}", name.text), vec![Edit::Type(name.text.clone(), None)])
        }
        Body::DropType { name, if_exists: true } => {
            Change::new(format!("Type {} does not exist", name.text), Vec::new())
        }
        Body::DropType { name, .. } => {
            let error = SqlError::new(format!("The type {} does not exist", excerpt(&name.text))).at(name.position);
            return Err(error
                .hint("SHOW TYPES lists them.")
                .suggest(&name.text, catalog.types().keys().map(String::as_str)));
        }
        Body::Control(control, Some(id)) => control_queries(*control, [find_query(catalog, id)?]),
        Body::Control(control, None) => control_queries(*control, catalog.queries().values()),
    }))
}

fn plan_of(body: &Body, env: &mut Environment<'_>) -> Result<Plan> {
    let no_query =
        || SqlError::new("The statement has no query to explain").hint("Use DESCRIBE for a stream or table.");
    match body {
        Body::Query(query) => plan_transient(query, Properties::new(&[], &[], env.session)?.options()?, env),
        Body::Create(create) => {
            Ok(persistent::plan_create(create, create.query.as_ref().ok_or_else(no_query)?, env)?.0)
        }
        Body::InsertSelect { target, properties, query } => {
            Ok(persistent::plan_insert(target, properties, query, env)?.0)
        }
        _ => Err(no_query()),
    }
}

fn check_command(command: &Command, position: Position, catalog: &Catalog) -> Result<()> {
    match command {
        Command::Describe { name, .. } => find_source(catalog, &Name { text: name.clone(), position }).map(drop),
        Command::DescribeFunction(name) => find_function(name).map(drop),
        _ => Ok(()),
    }
}

fn create(create: &Create, statement: &str, env: &mut Environment<'_>) -> Result<Change> {
    let name = excerpt(&create.name.text);
    let fail = |message: String, hint: &str| Err(SqlError::new(message).at(create.name.position).hint(hint));
    match env.catalog.sources().get(&create.name.text).map(|old| &old.source) {
        Some(old) if create.if_not_exists && !create.or_replace => {
            return Ok(Change::new(format!("The {} {name} exists already", old.kind), Vec::new()));
        }
        Some(old) if !create.or_replace => {
            return fail(
                format!("The {} {name} exists already", old.kind),
                "Use CREATE OR REPLACE or IF NOT EXISTS, or DROP it first.",
            );
        }
        old if create.or_replace && (create.is_read_only || old.is_some_and(|old| old.is_read_only)) => {
            return fail(
                format!("The read-only {} {name} cannot be replaced", create.kind),
                "DROP it, and create it again.",
            );
        }
        _ => {}
    }
    let Some(query) = &create.query else { return declare(create, statement, env) };
    let (plan, change) = persistent::plan_create(create, query, env)?;
    persistent::create(create, plan, change, statement, env)
}

fn find_kind<'a>(catalog: &'a Catalog, kind: SourceKind, name: &Name) -> Result<&'a Definition> {
    let definition = find_source(catalog, name)?;
    let found = definition.source.kind;
    if found != kind {
        let error = SqlError::new(format!("{} is a {found}, and not a {kind}", excerpt(&name.text))).at(name.position);
        return Err(error.hint(format!("Write {}.", found.to_string().to_uppercase())));
    }
    Ok(definition)
}

fn drop_source(Definition { source, .. }: &Definition, deletes_topic: bool, catalog: &Catalog) -> Result<Change> {
    let name = &source.name;
    let fail =
        |reason: String, hint: &str| Err(SqlError::new(format!("Cannot drop {}: {reason}", excerpt(name))).hint(hint));
    let users: Vec<&str> =
        catalog.readers(name).chain(catalog.writers(name).filter(|it| it.is_insert)).map(|it| &*it.id).collect();
    if !users.is_empty() {
        return fail(
            format!("these queries use it: {}", list(users)),
            "TERMINATE them, or drop their streams and tables first.",
        );
    }
    let mut edits: Vec<Edit> = catalog.writers(name).map(|query| Edit::Query(query.id.clone(), None)).collect();
    edits.push(Edit::Source(name.clone(), None));
    let mut change = Change::new(format!("Source `{name}` (topic: {}) was dropped", source.topic), edits);
    if deletes_topic {
        let other =
            catalog.sources().values().find(|other| other.source.topic == source.topic && other.source.name != *name);
        if let Some(other) = other {
            return fail(
                format!("{} has the same topic", excerpt(&other.source.name)),
                "Remove DELETE TOPIC, or drop that first.",
            );
        }
        if source.is_read_only {
            return fail("its topic is read-only".to_owned(), "Remove DELETE TOPIC.");
        }
        change.deleted_topic = Some(source.topic.clone());
        let parts = PARTS.into_iter().filter(|part| source.format(*part).kind.uses_registry());
        change.deleted_subjects = parts.map(|part| part.subject(&source.topic)).collect();
    }
    Ok(change)
}

fn create_type(name: &Name, ty: &TypeName, if_not_exists: bool, catalog: &Catalog) -> Result<Change> {
    if catalog.types().contains_key(&name.text) || SqlType::named(&name.text).is_some() || name.text == "DECIMAL" {
        let message = format!("The type {} exists already", excerpt(&name.text));
        let error = SqlError::new(&message).at(name.position).hint("Choose another name, or use IF NOT EXISTS.");
        return if if_not_exists { Ok(Change::new(message, Vec::new())) } else { Err(error) };
    }
    let ty = resolve_type(catalog, ty, name.position)?;
    Ok(Change::new(format!("Registered type {} as {ty}", name.text), vec![Edit::Type(name.text.clone(), Some(ty))]))
}

fn find_query<'a>(catalog: &'a Catalog, id: &Name) -> Result<&'a Query> {
    catalog.queries().get(&id.text.to_uppercase()).ok_or_else(|| {
        let error = SqlError::new(format!("The query {} does not exist", excerpt(&id.text))).at(id.position);
        let writers: Vec<&str> = catalog.writers(&id.text).map(|query| query.id.as_str()).collect();
        if writers.is_empty() {
            let ids = catalog.queries().keys().map(String::as_str);
            return error.hint("SHOW QUERIES lists them.").suggest(&id.text, ids);
        }
        error.hint(format!("Use the id of a query that writes to {}: {}.", excerpt(&id.text), excerpt(list(writers))))
    })
}

fn control_queries<'a>(control: Control, queries: impl IntoIterator<Item = &'a Query>) -> Change {
    let is_paused = control == Control::Pause;
    let edits = queries.into_iter().map(|query| {
        let kept = (control != Control::Terminate).then(|| Box::new(Query { is_paused, ..query.clone() }));
        Edit::Query(query.id.clone(), kept)
    });
    Change::new(["Query paused", "Query resumed", "Query terminated"][control as usize], edits.collect())
}
