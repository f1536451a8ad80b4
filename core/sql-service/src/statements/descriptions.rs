//! Describes streams, tables and queries, as far as the caller may describe their topics.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Poll, ready};

use serde_json::{Value as Json, json};
use tidelog_client::Offset;
use tidelog_sql::analyze::add_new_columns;
use tidelog_sql::catalog::{Catalog, Definition, Query};
use tidelog_sql::format::KeyWindow;
use tidelog_sql::plan::Plan;
use tidelog_sql::source::{Column, Role, Source};
use tidelog_sql::{Field, SqlType, syntax};
use tidelog_sql_connect::{Cluster, QueryState, QueryStatus};

use crate::access::{self, Right, Topics};
use crate::context::{Context, QueryKind, Transient};
use crate::lag::{self, Measurement};
use crate::latest_event::with_events;
use crate::processing_log;
use crate::response::{Error, Result, excerpt};

/// The catalog as a caller sees it.
pub(super) struct View {
    pub(super) catalog: Arc<Catalog>,
    cluster: Cluster,
    topics: Topics,
    measurement: Measurement,
    is_extended: bool,
}

impl View {
    pub(super) fn read(cx: &mut Context<'_>, described: Option<&str>, is_extended: bool) -> Poll<Result<Self>> {
        let catalog = processing_log::listed_catalog(cx, described);
        Self::read_measuring(cx, catalog, is_extended, false)
    }

    /// With `shows_lag`, it also measures the queries that do not report their lag. An extended view measures all.
    pub(super) fn read_measuring(
        cx: &mut Context<'_>,
        catalog: Arc<Catalog>,
        is_extended: bool,
        shows_lag: bool,
    ) -> Poll<Result<Self>> {
        let cluster = cx.cluster().clone();
        let inputs = catalog.queries().values().flat_map(|query| &query.plan.inputs).map(|input| &input.source);
        let sources = catalog.sources().values().map(|it| &it.source).chain(inputs);
        let topics = ready!(Topics::describe(cx, sources.map(|source| &*source.topic)))?;
        let is_measured =
            |query: &&Query| is_extended || shows_lag && lag::needs_measuring(query, &cluster.status(query));
        let queries: Vec<_> = catalog.queries().values().filter(is_measured).collect();
        let measurement = ready!(Measurement::read(cx, &cluster, &topics, &queries));
        Poll::Ready(Ok(Self { catalog, cluster, topics, measurement, is_extended }))
    }

    fn status(&self, query: &Query) -> QueryStatus {
        let mut status = self.cluster.status(query);
        self.measurement.apply(query, &mut status);
        status
    }

    pub(super) fn sources(&self) -> impl Iterator<Item = &Definition> {
        self.catalog.sources().values().filter(|it| self.topics.is_visible(&it.source.topic))
    }

    pub(super) fn shows(&self, query: &Query) -> bool {
        access::rights_for(&query.plan).all(|(topic, _)| self.topics.is_visible(topic))
    }

    /// The statement of a derived stream or table names the columns of its inputs, so the caller must see those too.
    fn shows_statement(&self, definition: &Definition) -> bool {
        if !definition.is_derived {
            return true;
        }
        if let Some(query) = self.catalog.writers(&definition.source.name).find(|query| !query.is_insert) {
            return self.shows(query);
        }
        let piece = syntax::split(&definition.statement).next();
        let statement = piece.and_then(|piece| syntax::parse(&piece, &BTreeMap::new()).ok());
        let is_visible =
            |name: &str| self.catalog.sources().get(name).is_some_and(|it| self.topics.is_visible(&it.source.topic));
        statement.is_some_and(|statement| statement.reads().into_iter().all(is_visible))
    }

    pub(super) fn source(&self, definition: &Definition) -> Json {
        let source = &definition.source;
        let statement = if self.shows_statement(definition) { &*definition.statement } else { "" };
        let readers: Vec<_> = self.catalog.readers(&source.name).filter(|query| self.shows(query)).collect();
        let writers: Vec<_> = self.catalog.writers(&source.name).filter(|query| self.shows(query)).collect();
        let partitions = self.topics.get(&source.topic).map_or(&[][..], |topic| &topic.partitions);
        let measured = if self.is_extended { &writers[..] } else { &[] };
        let statuses: Vec<_> = measured.iter().map(|query| (*query, self.status(query))).collect();
        let lines = |line: fn(&Query, &QueryStatus) -> String| {
            statuses.iter().map(|(query, status)| line(query, status)).collect::<Vec<_>>().join("\n")
        };
        let offsets: Json = statuses.iter().map(|(query, status)| self.offset_summary(query, status)).collect();
        json!({
            "name": source.name,
            "type": kind(source),
            "windowType": source.window.map(KeyWindow::name),
            "fields": source.columns.iter().map(column).collect::<Json>(),
            "timestamp": source.timestamp.as_ref().map_or("", |it| &source.columns[it.column].field.name),
            "topic": source.topic,
            "keyFormat": source.key_format.kind.name(),
            "valueFormat": source.value_format.kind.name(),
            "partitions": partitions.len(),
            "replication": partitions.first().map_or(0, |partition| partition.replicas.len()),
            "statement": statement,
            "extended": self.is_extended,
            "readQueries": readers.iter().map(|query| self.query(query, false)).collect::<Json>(),
            "writeQueries": writers.iter().map(|query| self.query(query, false)).collect::<Json>(),
            "sourceConstraints": readers.iter().filter_map(|query| Some(&*query.plan.sink()?.name)).collect::<Json>(),
            "statistics": lines(|query, status| {
                format!("{}: read {}, written {}", query.id, status.counters.read, status.counters.written)
            }),
            "errorStats": lines(|query, status| format!("{}: {} errors", query.id, error_count(status))),
            "queryOffsetSummaries": offsets,
            "clusterStatistics": [],
            "clusterErrorStats": [],
        })
    }

    fn range(&self, topic: &str, partition: u32) -> Option<&Range<Offset>> {
        self.measurement.offsets.get(&(topic.to_owned(), partition as i32))
    }

    fn offset_summary(&self, query: &Query, status: &QueryStatus) -> Json {
        let mut topics = BTreeMap::<&str, Vec<Json>>::new();
        for (topic, partition, offset) in &status.positions {
            let Some(Range { start, end }) = self.range(topic, *partition) else { continue };
            topics.entry(topic).or_default().push(json!({
                "partition": partition, "logStartOffset": start.0, "logEndOffset": end.0, "consumerOffset": offset,
            }));
        }
        let topics = topics.into_iter().map(|(topic, offsets)| json!({ "kafkaTopic": topic, "offsets": offsets }));
        json!({ "groupId": self.cluster.service().consumer_group(query), "topicSummaries": topics.collect::<Json>() })
    }

    /// Returns an item of SHOW QUERIES, or with `has_plan` the result of EXPLAIN.
    pub(super) fn query(&self, query: &Query, has_plan: bool) -> Json {
        let status = self.status(query);
        let (state, phase) = match status.state {
            QueryState::Starting => ("RUNNING", "starting"),
            QueryState::Running => ("RUNNING", "running"),
            QueryState::Paused => ("PAUSED", "paused"),
            QueryState::Restarting => ("ERROR", "restarting"),
            QueryState::Failed => ("ERROR", "failed"),
        };
        let mut json = summary(&query.id, &query.statement, Some(&query.plan), state, has_plan);
        let partitions = status.positions.iter().map(|(topic, partition, offset)| {
            let end = self.range(topic, *partition).map(|range| range.end.0);
            json!({ "topic": topic, "partition": partition, "offset": offset, "endOffset": end })
        });
        let engine = query.settings.get("tidelog.engine").map_or("native", String::as_str);
        json["tidelog"] = json!({
            "engine": engine,
            "phase": phase,
            "worker": status.worker,
            "error": status.problem,
            "outdated": tidelog_sql::analyze::outdated(query),
            "errorTopic": (engine == "native").then(|| self.cluster.service().error_topic(query)),
            "lag": status.lag,
            "stateBytes": status.state_bytes,
            "records": status.counters.read,
            "written": status.counters.written,
            "skipped": error_count(&status) - status.counters.errors.get("expression").copied().unwrap_or(0),
            "problems": status.counters.errors,
            "watermark": status.watermark,
            "slowestPartition": status.slowest.as_ref().map(|(topic, partition)| format!("{topic}-{partition}")),
            "partitions": partitions.collect::<Json>(),
        });
        if has_plan {
            let error = |message| json!({ "errorMessage": message, "type": "UNKNOWN", "timestamp": 0 });
            json["queryErrors"] = status.problem.iter().map(error).collect();
            json["ksqlHostQueryStatus"] = status.worker.iter().map(|worker| (worker.clone(), state)).collect();
            json["overriddenProperties"] = json!(query.settings);
            json["consumerGroupId"] = self.cluster.service().consumer_group(query).into();
        }
        json
    }
}

fn error_count(status: &QueryStatus) -> u64 {
    status.counters.errors.values().sum()
}

pub(super) fn kind(source: &Source) -> String {
    source.kind.to_string().to_uppercase()
}

fn summary(id: &str, statement: &str, plan: Option<&Plan>, state: &str, has_plan: bool) -> Json {
    let sink = plan.and_then(Plan::sink);
    let inputs = plan.iter().flat_map(|plan| &plan.inputs);
    let mut json = json!({
        "id": id,
        "queryString": statement,
        "queryType": if sink.is_some() { "PERSISTENT" } else { "PUSH" },
        "state": state,
        "statusCount": { state: 1 },
        "sources": inputs.map(|input| &*input.source.name).collect::<Json>(),
        "sinks": sink.iter().map(|sink| &*sink.name).collect::<Json>(),
        "sinkKafkaTopics": sink.iter().map(|sink| &*sink.topic).collect::<Json>(),
    });
    if has_plan {
        let selected = plan.and_then(Plan::client).into_iter().flat_map(|client| &client.fields);
        json["fields"] = sink.iter().flat_map(|sink| &sink.columns).map(column).chain(selected.map(field)).collect();
        json["statementText"] = statement.into();
        json["windowType"] = sink.and_then(|sink| sink.window).map(KeyWindow::name).into();
        json["executionPlan"] = plan.map(Plan::to_string).unwrap_or_default().into();
        json["topology"] = "".into();
        json["overriddenProperties"] = json!({});
        json["ksqlHostQueryStatus"] = json!({});
        json["queryErrors"] = json!([]);
        json["tasksMetadata"] = json!([]);
    }
    json
}

/// Other users' queries are not listed, because their text may hold anything.
pub(super) fn own_push_queries<'a>(cx: &'a Context<'_>) -> impl Iterator<Item = (&'a String, &'a Transient)> {
    let user = &cx.job.caller.user;
    cx.shared.transients.iter().filter(move |(_, query)| query.kind == QueryKind::Push && query.user == *user)
}

pub(super) fn push_query(id: &str, query: &Transient, has_plan: bool) -> Json {
    summary(id, &query.statement, query.plan.as_ref(), "RUNNING", has_plan)
}

pub(super) fn schema(ty: &SqlType) -> Json {
    let mut json = json!({ "type": ty.keyword(), "fields": null, "memberSchema": null });
    match ty {
        SqlType::Struct(fields) => json["fields"] = fields.iter().map(field).collect(),
        SqlType::Array(member) | SqlType::Map(_, member) => json["memberSchema"] = schema(member),
        SqlType::Decimal(precision, scale) => json["parameters"] = json!({ "precision": precision, "scale": scale }),
        _ => {}
    }
    json
}

fn field(Field { name, ty }: &Field) -> Json {
    json!({ "name": name, "schema": schema(ty), "typeName": ty.to_string() })
}

fn column(column: &Column) -> Json {
    let mut json = field(&column.field);
    match &column.role {
        Role::Key => json["type"] = "KEY".into(),
        Role::Headers => json["type"] = "HEADER".into(),
        Role::Header(key) => {
            json["type"] = "HEADER".into();
            json["headerKey"] = key.as_str().into();
        }
        Role::Value => {}
    }
    json
}

pub(super) fn describe(cx: &mut Context<'_>, name: &str, is_extended: bool) -> Poll<Result<Json>> {
    let view = ready!(View::read(cx, Some(name), is_extended))?;
    let dropped = || Error::bad_statement(format!("The stream or table {} does not exist", excerpt(name)));
    let definition = view.sources().find(|it| it.source.name == name).ok_or_else(dropped)?;
    let mut definition = definition.clone();
    // A caller who cannot read the topic's latest schema gets the declared columns.
    if let Ok(Ok(Some(current))) = ready!(with_events(cx, |registry| add_new_columns(&definition.source, registry))) {
        definition.source = current;
    }
    Poll::Ready(Ok(json!({ "@type": "sourceDescription", "sourceDescription": view.source(&definition) })))
}

pub(super) fn explain(cx: &mut Context<'_>, plan: &Plan, id: Option<&str>, statement: &str) -> Poll<Result<Json>> {
    let catalog = cx.catalog();
    let description = match id.and_then(|id| catalog.queries().get(id)) {
        Some(query) => {
            ready!(access::require(cx, access::rights_for(&query.plan).map(|(topic, _)| (topic, Right::Describe))))?;
            ready!(View::read(cx, None, true))?.query(query, true)
        }
        None if id.is_some() => return Poll::Ready(Err(Error::bad_statement("The query has been terminated"))),
        None => {
            let mut json = summary("", statement, Some(plan), "", true);
            json["state"] = Json::Null;
            json["statusCount"] = json!({});
            json
        }
    };
    Poll::Ready(Ok(json!({ "@type": "queryDescription", "queryDescription": description })))
}
