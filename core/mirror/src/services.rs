//! Recognizes the topics in which services keep their state. A copy would spread the passwords of connectors, or
//! collide with the state of the target's own services.

use std::collections::BTreeMap;

use tidelog_client::{Consumed, Topic};

/// The names of the topics of schema registries, SQL servers and Confluent's other services start with one of these.
const PREFIXES: [&str; 3] = ["_confluent", "_schemas", "_tidelog"];
/// The usual endings of the names of a Connect cluster's three topics.
const WORKER_ENDINGS: [[&str; 2]; 3] = [["configs", "config"], ["offsets", "offset"], ["status", "statuses"]];
/// The header on all records that tidelog's workers write to their topics.
const WORKER_HEADER: &str = "tidelog.group";
/// How the key and the value start in the records of Kafka's workers that hold secrets.
const WORKER_RECORDS: [(&str, &str); 3] =
    [("connector-", r#"{"properties":"#), ("task-", r#"{"properties":"#), ("session-key", r#"{"key":"#)];

pub(crate) fn is_service_topic(name: &str, topics: &BTreeMap<String, Topic>) -> bool {
    // A name such as `order-status` alone proves nothing, so all three topics must exist with the same prefix.
    let is_of_workers = |prefix: &str| {
        let exists = |ending: &&str| topics.contains_key(&format!("{prefix}{ending}"));
        prefix == "connect-" || WORKER_ENDINGS.iter().all(|endings| endings.iter().any(exists))
    };
    PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || name.ends_with("ksql_processing_log")
        || WORKER_ENDINGS.iter().flatten().filter_map(|ending| name.strip_suffix(ending)).any(is_of_workers)
}

/// Returns whether a record is the state of Connect workers, whose topics can have any names.
pub(crate) fn is_worker_record(record: &Consumed) -> bool {
    let matches = |(key, value): &(&str, &str)| {
        record.key.as_ref().is_some_and(|it| it.starts_with(key.as_bytes()))
            && record.value.as_ref().is_some_and(|it| it.starts_with(value.as_bytes()))
    };
    record.headers.iter().any(|(name, _)| name == WORKER_HEADER) || WORKER_RECORDS.iter().any(matches)
}
