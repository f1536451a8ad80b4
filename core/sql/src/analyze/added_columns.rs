//! Gives a new query the columns that a captured table has got since its declaration, without changing the catalog.

use super::captured::add_new_columns;
use super::create::validate;
use super::environment::Environment;
use crate::catalog::{Catalog, Definition, Edit};
use crate::error::Result;
use crate::syntax::Statement;
use crate::syntax::ast::Body;

/// Returns the catalog as the query of a statement sees it, if a captured input has got columns since its declaration.
pub(super) fn current_catalog(statement: &Statement, env: &mut Environment<'_>) -> Result<Option<Catalog>> {
    let catalog = env.catalog;
    let body = if let Body::Explain(body) = &statement.body { body } else { &statement.body };
    let (query, running) = match body {
        Body::Query(query) | Body::InsertSelect { query, .. } => (Some(&**query), None),
        Body::Create(create) => (create.query.as_ref(), catalog.writers(&create.name.text).find(|it| !it.is_insert)),
        _ => return Ok(None),
    };
    let mut current: Option<Catalog> = None;
    for relation in query.iter().flat_map(|query| query.relations()) {
        let Some(old) = catalog.sources().get(&relation.source.text) else { continue };
        // A replacement starts from the columns that the running query has, and a repeated statement keeps to them.
        let mut inputs = running.iter().flat_map(|query| &query.plan.inputs).map(|input| &input.source);
        let known = inputs.find(|it| it.name == old.source.name && old.source.defines(it)).unwrap_or(&old.source);
        let is_repeated = running.is_some_and(|query| query.statement == statement.text);
        let mut source = match if is_repeated { None } else { add_new_columns(known, env.registry)? } {
            Some(source) => source,
            None if *known == old.source => continue,
            None => known.clone(),
        };
        validate(&source, relation.source.position)?;
        // With the time of the latest event, no two pull queries would share their copy of the table.
        if let (Some(envelope), true) = (&mut source.value_format.envelope, statement.is_query()) {
            envelope.time = None;
        }
        let edit = Edit::Source(source.name.clone(), Some(Box::new(Definition { source, ..old.clone() })));
        current.get_or_insert_with(|| catalog.clone()).apply(edit);
    }
    Ok(current)
}
