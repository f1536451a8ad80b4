//! SHOW, apart from functions and connectors.

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Poll, ready};

use serde_json::{Value as Json, json};
use tidelog_client::{Broker, call};
use tidelog_sql::Session;
use tidelog_sql::source::SourceKind;
use tidelog_sql::syntax::Listing;

use super::descriptions::{self, View};
use crate::context::Context;
use crate::response::{Error, Result};

/// The topics that only SHOW ALL TOPICS lists start with one of these.
const HIDDEN_PREFIXES: [&str; 3] = ["__", "_confluent", "_tidelog"];
const HIDDEN_TOPICS: [&str; 5] =
    ["_schemas", "connect-configs", "connect-offsets", "connect-status", "connect-statuses"];

pub(super) fn sources(
    cx: &mut Context<'_>,
    listing: Listing,
    describes: bool,
    is_extended: bool,
) -> Poll<Result<Json>> {
    let view = ready!(View::read(cx, None, is_extended))?;
    let (kind, key) =
        if listing == Listing::Streams { (SourceKind::Stream, "streams") } else { (SourceKind::Table, "tables") };
    let listed = view.sources().filter(|it| it.source.kind == kind);
    if describes {
        let all: Json = listed.map(|it| view.source(it)).collect();
        return Poll::Ready(Ok(json!({ "@type": "source_descriptions", "sourceDescriptions": all })));
    }
    let items = listed.map(|it| &it.source).map(|source| {
        json!({
            "type": descriptions::kind(source),
            "name": source.name,
            "topic": source.topic,
            "keyFormat": source.key_format.kind.name(),
            "valueFormat": source.value_format.kind.name(),
            "isWindowed": source.window.is_some(),
        })
    });
    Poll::Ready(Ok(json!({ "@type": key, key: items.collect::<Json>() })))
}

pub(super) fn queries(cx: &mut Context<'_>, is_extended: bool) -> Poll<Result<Json>> {
    let view = ready!(View::read_measuring(cx, cx.catalog(), is_extended, true))?;
    let persistent = view.catalog.queries().values().filter(|it| view.shows(it)).map(|it| view.query(it, is_extended));
    let push = descriptions::own_push_queries(cx).map(|(id, query)| descriptions::push_query(id, query, is_extended));
    let all: Json = persistent.chain(push).collect();
    Poll::Ready(Ok(match is_extended {
        true => json!({ "@type": "query_descriptions", "queryDescriptions": all }),
        false => json!({ "@type": "queries", "queries": all }),
    }))
}

pub(super) fn topics(cx: &mut Context<'_>, shows_all: bool, is_extended: bool) -> Poll<Result<Json>> {
    let cluster = ready!(cx.call(call::describe(None))).map_err(|failure| Error::kafka("list the topics", &failure))?;
    let readers = if is_extended { ready!(readers(cx, &cluster.brokers)) } else { BTreeMap::new() };
    let is_hidden = |name: &str| HIDDEN_TOPICS.contains(&name) || HIDDEN_PREFIXES.iter().any(|it| name.starts_with(it));
    let items = cluster.topics.iter().filter(|topic| shows_all || !is_hidden(&topic.name)).map(|topic| {
        let replicas: Json = topic.partitions.iter().map(|partition| partition.replicas.len()).collect();
        let mut json = json!({ "name": topic.name, "replicaInfo": replicas });
        if is_extended {
            let (consumers, groups) = readers.get(&topic.name).copied().unwrap_or_default();
            json["consumerCount"] = consumers.into();
            json["consumerGroupCount"] = groups.into();
        }
        json
    });
    let name = if is_extended { "kafka_topics_extended" } else { "kafka_topics" };
    Poll::Ready(Ok(json!({ "@type": name, "topics": items.collect::<Json>() })))
}

/// Returns the numbers of consumers and of groups that read each topic, of the groups that the caller may describe.
fn readers(cx: &mut Context<'_>, brokers: &[Broker]) -> Poll<BTreeMap<String, (usize, usize)>> {
    let listed = ready!(cx.call_all(brokers.iter().map(|broker| call::list_groups(broker.id))));
    let names: BTreeSet<String> = listed.into_iter().flatten().flatten().map(|(name, ..)| name).collect();
    let mut readers = BTreeMap::<String, (usize, usize)>::new();
    for group in ready!(cx.call_all(names.iter().map(|name| call::describe_group(name)))).into_iter().flatten() {
        let mut consumers = BTreeMap::<&String, BTreeSet<&String>>::new();
        for member in &group.members {
            member.partitions.iter().for_each(|(topic, _)| _ = consumers.entry(topic).or_default().insert(&member.id));
        }
        for (topic, members) in consumers {
            let counts = readers.entry(topic.clone()).or_default();
            *counts = (counts.0 + members.len(), counts.1 + 1);
        }
    }
    Poll::Ready(readers)
}

pub(super) fn types(cx: &Context<'_>) -> Json {
    let types = cx.cluster().catalog().types().iter().map(|(name, ty)| {
        let mut schema = descriptions::schema(ty);
        schema["typeName"] = ty.to_string().into();
        (name.clone(), schema)
    });
    json!({ "@type": "type_list", "types": types.collect::<Json>() })
}

pub(super) fn properties(cx: &Context<'_>, session: &Session) -> Json {
    let settings = &cx.shared.settings;
    let mut all = BTreeMap::from([
        ("auto.offset.reset", "latest"),
        // Without a value, it skips records and fails aggregations, so neither `all` nor `none` is the default.
        ("errors.tolerance", ""),
        ("tidelog.semantics", "standard"),
        ("ksql.service.id", settings.names.id()),
    ]);
    all.extend(settings.properties.iter().chain(session.settings()).map(|(name, value)| (&**name, &**value)));
    let changed =
        session.settings().iter().filter(|(name, value)| settings.session.settings().get(*name) != Some(value));
    let properties = all.into_iter().map(|(name, value)| json!({ "name": name, "scope": "KSQL", "value": value }));
    json!({
        "@type": "properties",
        "properties": properties.collect::<Json>(),
        "overwrittenProperties": changed.map(|(name, _)| &**name).collect::<Json>(),
        "defaultProperties": [],
    })
}

pub(super) fn variables(session: &Session) -> Json {
    let variables = session.variables.iter().map(|(name, value)| json!({ "name": name, "value": value }));
    json!({ "@type": "variables", "variables": variables.collect::<Json>() })
}
