//! Finds the connectors and the persistent queries that use topics.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value as Json;
use tidelog_client::call;

use crate::client::Driver;
use crate::state_topics::{active_groups, latest_values, read_all, sql_topic, worker_topics};

/// A topic, and the connector or query that uses it.
type Uses = BTreeSet<(String, String)>;

/// Returns the uses of those of `topics` that exist.
pub(super) async fn find(driver: &mut Driver, topics: &[String]) -> Uses {
    let clusters = read_all(driver, [call::describe(None)]).await;
    let existing: BTreeSet<String> = clusters.into_iter().flat_map(|it| it.topics).map(|it| it.name).collect();
    let mut uses = Uses::new();
    for catalog in existing.iter().filter(|topic| sql_topic(topic).is_some_and(|(_, kind)| kind == "configs")) {
        add_queries(driver, catalog, &mut uses).await;
    }
    let groups = active_groups(driver).await;
    for [configs, _, statuses] in worker_topics(driver, &groups).await {
        add_connectors(driver, &configs, &statuses, &mut uses).await;
    }
    // The sinks of a standalone worker show only in their groups.
    for group in groups.iter().filter(|group| group.protocol_type == "consumer") {
        let Some(name) = group.id.strip_prefix("connect-") else { continue };
        for described in read_all(driver, [call::describe_any_group(&group.id)]).await {
            for (topic, _) in described.members.into_iter().flat_map(|member| member.partitions) {
                uses.insert((topic, format!("connector {name}")));
            }
        }
    }
    uses.retain(|(topic, _)| topics.contains(topic) && existing.contains(topic));
    uses
}

/// Adds the topics that connectors are configured to read, and those that they have used (KIP-558).
async fn add_connectors(driver: &mut Driver, configs: &str, statuses: &str, uses: &mut Uses) {
    let connectors = latest_values(driver, configs, "connector-").await;
    for (name, connector) in &connectors {
        for topic in connector["properties"]["topics"].as_str().unwrap_or_default().split(',') {
            uses.insert((topic.trim().to_owned(), format!("connector {name}")));
        }
    }
    for key in latest_values(driver, statuses, "status-topic-").await.keys() {
        if let Some((topic, name)) = key.split_once(":connector-")
            && connectors.contains_key(name)
        {
            uses.insert((topic.to_owned(), format!("connector {name}")));
        }
    }
}

/// Adds the inputs and the output of each query in the catalog of a SQL service, whether or not a server runs.
async fn add_queries(driver: &mut Driver, catalog: &str, uses: &mut Uses) {
    for (id, stored) in latest_values(driver, catalog, "tidelog-shared-query-").await {
        let Some(query) = decode_query(&stored) else { continue };
        let plan = &query["plan"];
        let inputs = plan["inputs"].as_array().into_iter().flatten().map(|input| &input["source"]);
        for source in inputs.chain([&plan["output"]["target"]["Topic"]]) {
            uses.extend(source["topic"].as_str().map(|topic| (topic.to_owned(), format!("query {id}"))));
        }
    }
}

/// The catalog stores a version, a colon, and JSON in Base64.
fn decode_query(stored: &Json) -> Option<Json> {
    let (_, content) = stored.as_str()?.split_once(':')?;
    serde_json::from_slice(&BASE64_STANDARD.decode(content).ok()?).ok()
}
