//! Plans CREATE AS SELECT and INSERT INTO SELECT.

use tidelog_schemas::client::Submission;
use tidelog_schemas::wire::SchemaId;

use super::action::{Change, Partitions};
use super::coerce::{convert, is_assignable};
use super::create::{PARTS, fields_by_id, new_schema, require_own_name, validate};
use super::environment::{Environment, require_distinct};
use super::insert::writable;
use super::projection::Selected;
use super::properties::{COMMON, Properties, QUERY};
use super::query::{Draft, Mode};
use super::replace::{check_replacement, check_result, keep_former_fields};
use super::sums::{self, Sums};
use super::time_unit;
use crate::catalog::{Catalog, Definition, Edit, Query};
use crate::error::{Result, SqlError, excerpt, list};
use crate::expr::Expr;
use crate::flink;
use crate::format::{self, Format, FormatKind, Nullable, Part};
use crate::plan::{Options, Output, Plan, Target};
use crate::semantics::Semantics;
use crate::session::{SKIP_MISMATCHES, TOLERANCE, TOPIC_PREFIX};
use crate::source::{Column, Role, Source, SourceKind};
use crate::syntax::ast::{self, Create, Name, Property};
use crate::types::Field;

/// The selected columns of the key, in its order, and those of the value.
type Parts = [Vec<Selected>; 2];

fn split(draft: &Draft, query: &ast::Query) -> Result<Parts> {
    let mut values = draft.selected.clone();
    let mut keys = Vec::new();
    for key in &draft.keys {
        let mut found: Vec<Selected> = values.extract_if(.., |item| item.expr == *key).collect();
        if let [_, second, ..] = &found[..] {
            let error = SqlError::new(format!("The key {} is selected twice", excerpt(key))).at(second.position);
            return Err(error.hint("Use AS_VALUE to copy a key into the value."));
        }
        keys.push(found.pop().ok_or_else(|| {
            let hint = if draft.is_table() {
                "Add it to SELECT."
            } else {
                "Add it to SELECT, or use PARTITION BY NULL for records without a key."
            };
            SqlError::new(format!("The result lacks its key {}", excerpt(key))).at(query.position).hint(hint)
        })?);
    }
    // The bounds are a part of the key already.
    values.retain(|item| !(matches!(&*item.name, "WINDOWSTART" | "WINDOWEND") && item.expr.to_string() == item.name));
    // After PARTITION BY ROWTIME, the key keeps that name.
    let renamed = keys.iter().filter(|item| query.partition_by.is_empty() || item.expr.to_string() != item.name);
    renamed.chain(&values).try_for_each(|item| require_own_name(&item.name, item.position))?;
    require_distinct(keys.iter().chain(&values).map(|item| (&*item.name, item.position)), "column")?;
    if values.is_empty() {
        let error = SqlError::new("The result has no columns besides its key").at(query.position);
        return Err(error.hint("Select another column, or copy the key with AS_VALUE."));
    }
    Ok([keys, values])
}

fn finish(draft: Draft, columns: Vec<Expr>, sink: Source, options: Options, env: &mut Environment<'_>) -> Result<Plan> {
    let window = sink.window.and(draft.window.clone()).map(|(_, bounds)| bounds);
    let is_read_as_stream = sink.is_table()
        && env.catalog.sources().values().any(|it| !it.source.is_table() && it.source.topic == sink.topic);
    let options = Options { writes_every_update: options.writes_every_update || is_read_as_stream, ..options };
    let mut plan =
        draft.finish(Output { columns, window, target: Target::Topic(Box::new(sink)) }, options, env.catalog);
    time_unit::set_selected(&mut plan, env)?;
    flink::attach(plan, env.session, env.catalog, env.registry)
}

/// Returns the plan, and the change without its edits.
pub(super) fn plan_create(create: &Create, query: &ast::Query, env: &mut Environment<'_>) -> Result<(Plan, Change)> {
    if env.catalog.sources().get(&create.name.text).is_some_and(|old| !old.has_wide_sums) {
        return plan_with(Sums::Narrow, create, query, env);
    }
    Sums::of_topic(env.catalog.semantics(&create.name.text, env.session))
        .or_narrow(|sums| plan_with(sums, create, query, env))
}

fn key_format(
    draft: &Draft,
    keys: &[Selected],
    properties: &Properties<'_>,
    semantics: Semantics,
    catalog: &Catalog,
) -> Result<Format> {
    let first = draft.rows.first();
    let mut format = properties.format(Part::Key, Some(&first.key_format).filter(|it| it.kind != FormatKind::None))?;
    if keys.is_empty() {
        if properties.get("KEY_FORMAT").is_some_and(|name| !name.eq_ignore_ascii_case("NONE")) {
            let hint = "Remove KEY_FORMAT, or add PARTITION BY.";
            return Err(properties.error("KEY_FORMAT", "The result has no key", hint));
        }
        return Ok(Format::new(FormatKind::None));
    }
    if !semantics.null_groups {
        return Ok(format);
    }
    let has_groups = draft.aggregation.as_ref().is_some_and(|it| !it.keys.is_empty());
    let fields: Vec<Field> = keys.iter().map(|key| Field::new(&key.name, key.expr.ty.clone())).collect();
    if has_groups && properties.format_kind(Part::Key)?.is_none() && format.kind.validate(&fields).is_err() {
        format = Format::new(FormatKind::Json);
    }
    // The key of a group can be NULL, and so can that of a table which is computed from groups.
    let is_derived = catalog.sources().get(&first.name).is_some_and(|it| it.is_derived);
    let converts_groups = first.is_table() && is_derived && format.kind != first.key_format.kind;
    let holds_null = matches!(format.kind, FormatKind::Kafka | FormatKind::Json);
    if (has_groups || converts_groups) && !holds_null && format.nullable == Nullable::AsDefault {
        format.nullable = Nullable::Optional;
    }
    Ok(format)
}

fn plan_with(sums: Sums, create: &Create, query: &ast::Query, env: &mut Environment<'_>) -> Result<(Plan, Change)> {
    let properties = Properties::new(&create.properties, &[COMMON, QUERY], env.session)?;
    let semantics = env.catalog.semantics(&create.name.text, env.session);
    let draft = Draft::new(query, Mode::Persistent, sums, semantics, env)?;
    if draft.is_table() != (create.kind == SourceKind::Table) {
        let (result, statement) = if draft.is_table() { ("table", "TABLE") } else { ("stream", "STREAM") };
        let hint = if draft.is_table() { "" } else { ", or aggregate with GROUP BY" };
        return Err(SqlError::new(format!("The result of the query is a {result}"))
            .hint(format!("Use CREATE {statement}{hint}.")));
    }
    let mut parts = split(&draft, query)?;
    let first = draft.rows.first();
    let mut key_format = key_format(&draft, &parts[0], &properties, semantics, env.catalog)?;
    key_format.name_key_record(&create.name.text);
    let mut formats = [key_format, properties.format(Part::Value, Some(&first.value_format))?];
    for ((part, format), selected) in PARTS.into_iter().zip(&mut formats).zip(&mut parts) {
        format.is_unwrapped = properties.is_unwrapped(part, format.kind, selected.len())?;
        let is_exact = semantics.exact_values;
        // The query may have the types of ksqlDB's inference, which the schema can all hold, or the exact ones.
        if format.schema_id.is_some() && match_schema(selected, format, &fields_by_id(format, part, env)?).is_err() {
            format.is_exact = is_exact;
            match_schema(selected, format, &fields_by_id(format, part, env)?)?;
        }
        format.set_exact(is_exact, true);
    }
    let roles = parts
        .iter()
        .zip([Role::Key, Role::Value])
        .flat_map(|(items, role)| items.iter().map(move |it| (it, role.clone())));
    let columns: Vec<Column> =
        roles.map(|(item, role)| Column { field: Field::new(&item.name, item.expr.ty.clone()), role }).collect();
    let [key_format, value_format] = formats;
    let mut sink = Source {
        name: create.name.text.clone(),
        kind: create.kind,
        topic: properties.topic_name(Some(format!(
            "{}{}",
            env.session.get(TOPIC_PREFIX).unwrap_or_default(),
            create.name.text
        )))?,
        window: if parts[0].is_empty() { None } else { draft.window.as_ref().map(|(window, _)| *window) },
        timestamp: properties.timestamp(&columns)?,
        is_read_only: false,
        columns,
        key_format,
        value_format,
    };
    validate(&sink, create.name.position)?;
    keep_former_fields(&mut sink, env.catalog);
    let retention = query.window.as_ref().and_then(|window| window.retention);
    let topic = Some(properties.topic(&sink, Partitions::Like(first.topic.clone()), retention)?);
    let schemas = new_schemas(&sink, env)?;
    let columns = parts.into_iter().flatten().map(|item| item.expr).collect();
    let options = Options { semantics, ..properties.options()? };
    Ok((finish(draft, columns, sink, options, env)?, Change { topic, schemas, ..Change::default() }))
}

fn new_schemas(sink: &Source, env: &mut Environment<'_>) -> Result<Vec<Submission>> {
    // Only a generated schema restricts the names of the columns.
    let schema = |part: Part| match sink.format(part).schema_id {
        Some(id) => Ok(format::selected(id, &part.subject(&sink.topic), env.registry)?),
        None => new_schema(sink, part),
    };
    PARTS.into_iter().map(schema).filter_map(Result::transpose).collect()
}

/// Checks that the selected columns are the first ones of a schema, and gives them its types.
fn match_schema(selected: &mut [Selected], format: &Format, fields: &[Field]) -> Result<()> {
    for (index, item) in selected.iter_mut().enumerate() {
        let is_match = |field: &&Field| {
            (format.is_unwrapped || field.name == item.name) && is_assignable(&item.expr.ty, &field.ty)
        };
        let field = fields.get(index).filter(is_match).ok_or_else(|| {
            let column = Field::new(&item.name, item.expr.ty.clone());
            let message = format!(
                "The column {} does not match schema {}",
                excerpt(column),
                format.schema_id.unwrap_or_default()
            );
            SqlError::new(message).at(item.position).hint(format!("Select {}, in this order.", excerpt(list(fields))))
        })?;
        item.expr = convert(item.expr.clone(), &field.ty)?;
    }
    Ok(())
}

pub(super) fn create(
    create: &Create,
    mut plan: Plan,
    change: Change,
    statement: &str,
    env: &Environment<'_>,
) -> Result<Change> {
    let name = &create.name.text;
    let Some(source) = plan.sink().cloned() else { return Ok(change) };
    refuse_cycle(&plan, &source, env.catalog)?;
    let running = env.catalog.writers(name).find(|query| !query.is_insert);
    if let Some(running) = running {
        flink::keep_script(&running.plan, &mut plan);
        // Its default follows the semantics, which a replacement does not change.
        if env.session.get(SKIP_MISMATCHES).is_none() && !running.settings.contains_key(SKIP_MISMATCHES) {
            plan.options.skips_mismatches = running.plan.options.skips_mismatches;
        }
        plan.options.copies_with_event_times.clone_from(&running.plan.options.copies_with_event_times);
        plan.options.meets_first_rows &=
            running.plan.options.meets_first_rows || running.plan.options.table_history.is_none();
    }
    // `tidelog apply` compares this setting with the stored one, also where it has no effect on the plan.
    let has_tolerance = |query: &Query| query.settings.get(TOLERANCE) == env.session.settings().get(TOLERANCE);
    match running {
        Some(running) if running.plan == plan && has_tolerance(running) => {
            let message = format!("The query {} is unchanged", running.id);
            return Ok(Change { query_id: Some(running.id.clone()), ..Change::new(message, Vec::new()) });
        }
        Some(running) => check_replacement(&running.plan, &plan)?,
        None => {}
    }
    check_result(&source, env.catalog)?;
    let has_wide_sums = sums::are_wide(&plan);
    let prefix = if source.is_table() { "CTAS" } else { "CSAS" };
    let legal: String = name
        .chars()
        .take(100)
        .map(|it| if it.is_ascii_alphanumeric() { it.to_ascii_uppercase() } else { '_' })
        .collect();
    let mut query = new_query(format!("{prefix}_{legal}_{}", env.catalog.next_query()), plan, statement, env);
    if let Some(running) = running {
        query = Query { id: running.id.clone(), number: running.number, is_paused: running.is_paused, ..query };
    }
    let semantics = env.catalog.semantics(name, env.session);
    let definition = Definition { source, statement: statement.to_owned(), is_derived: true, has_wide_sums, semantics };
    Ok(with_query(
        Change { edits: vec![Edit::Source(name.clone(), Some(Box::new(definition)))], ..change },
        query,
        env.catalog,
    ))
}

fn new_query(id: String, plan: Plan, statement: &str, env: &Environment<'_>) -> Query {
    let settings = env.session.settings().clone();
    Query {
        id,
        number: env.catalog.next_query(),
        statement: statement.to_owned(),
        plan,
        is_insert: false,
        is_paused: false,
        settings,
    }
}

fn with_query(mut change: Change, query: Query, catalog: &Catalog) -> Change {
    let is_new = !catalog.queries().contains_key(&query.id);
    change.message = format!("{} query with ID {}", if is_new { "Created" } else { "Replaced" }, query.id);
    change.query_id = Some(query.id.clone());
    change.edits.extend(is_new.then_some(Edit::NextQuery(query.number + 1)));
    change.edits.push(Edit::Query(query.id.clone(), Some(Box::new(query))));
    change
}

/// Returns the plan, and the id that the statement names.
pub(super) fn plan_insert(
    target: &Name,
    properties: &[Property],
    query: &ast::Query,
    env: &mut Environment<'_>,
) -> Result<(Plan, Option<String>)> {
    let properties = Properties::new(properties, &[QUERY, "QUERY_ID"], env.session)?;
    let sink = writable(env.catalog, target)?;
    let draft = Draft::new(query, Mode::Persistent, Sums::Narrow, env.session.semantics(), env)?;
    if sink.is_table() || draft.is_table() || sink.columns.iter().any(Column::is_header) {
        let error = SqlError::new("INSERT INTO ... SELECT writes only a stream into a stream without header columns");
        return Err(error.at(target.position).hint("Use CREATE ... AS SELECT."));
    }
    let parts = split(&draft, query)?;
    let mut columns = Vec::new();
    let mut fits = sink.window == draft.window.as_ref().map(|(window, _)| *window);
    for (part, selected) in PARTS.into_iter().zip(&parts) {
        let wanted = sink.fields(part);
        fits &= wanted.len() == selected.len()
            && selected.iter().zip(&wanted).all(|(it, to)| is_assignable(&it.expr.ty, &to.ty));
        columns.extend(
            sink.positions(part).into_iter().zip(selected).map(|(position, item)| (position, item.expr.clone())),
        );
    }
    if !fits {
        let describe = |[keys, values]: [Vec<Field>; 2]| {
            format!("the key ({}) and the value ({})", excerpt(list(keys)), excerpt(list(values)))
        };
        let result = describe(parts.map(|items| items.into_iter().map(|it| Field::new(it.name, it.expr.ty)).collect()));
        let message = format!(
            "The result has {result}, but {} has {}",
            excerpt(&sink.name),
            describe(PARTS.map(|it| sink.fields(it)))
        );
        return Err(SqlError::new(message)
            .at(query.position)
            .hint("Select the same types in the same order, with the same windows."));
    }
    columns.sort_by_key(|(position, _)| *position);
    let columns = columns
        .into_iter()
        .map(|(position, expr)| convert(expr, &sink.columns[position].field.ty))
        .collect::<Result<_>>()?;
    let id = properties.parse(
        "QUERY_ID",
        "Use letters, digits and underscores, and no prefix of a generated id.",
        |id| {
            let id = id.to_uppercase();
            let is_generated = ["CSAS_", "CTAS_", "INSERTQUERY_"].iter().any(|prefix| id.starts_with(prefix));
            let is_word =
                (1..=100).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
            (is_word && !is_generated && id != "ALL").then_some(id)
        },
    )?;
    let mut sink = sink.clone();
    PARTS.into_iter().try_for_each(|part| adopt_schema(&mut sink, part, env))?;
    Ok((finish(draft, columns, sink, properties.options()?, env)?, id))
}

/// Makes a query write with the schema that a producer has registered. A generated one would be incompatible with it.
fn adopt_schema(sink: &mut Source, part: Part, env: &mut Environment<'_>) -> Result<()> {
    let fields = sink.fields(part);
    let format = if part == Part::Key { &mut sink.key_format } else { &mut sink.value_format };
    if let Some(latest) = format::latest_with(format, &fields, &part.subject(&sink.topic), env.registry)?
        && format::is_adoptable(&latest.schema, format, &fields)
        && let SchemaId::Id(id) = latest.id
    {
        format.schema_id = Some(id);
    }
    Ok(())
}

pub(super) fn insert(plan: Plan, id: Option<String>, statement: &str, env: &mut Environment<'_>) -> Result<Change> {
    let mut change = Change::default();
    if let Some(sink) = plan.sink() {
        refuse_cycle(&plan, sink, env.catalog)?;
        change.schemas = new_schemas(sink, env)?;
    }
    let id = id.unwrap_or_else(|| format!("INSERTQUERY_{}", env.catalog.next_query()));
    if env.catalog.queries().contains_key(&id) {
        return Err(
            SqlError::new(format!("The query {id} exists already")).hint("TERMINATE it, or choose another QUERY_ID.")
        );
    }
    Ok(with_query(change, Query { is_insert: true, ..new_query(id, plan, statement, env) }, env.catalog))
}

/// Fails if the records that the plan writes would come back to it.
fn refuse_cycle(plan: &Plan, sink: &Source, catalog: &Catalog) -> Result<()> {
    if catalog.reaches(&sink.topic, plan) {
        let error = SqlError::new(format!("The query would read its own results from the topic {}", sink.topic));
        return Err(error.hint("Write to another topic."));
    }
    Ok(())
}
