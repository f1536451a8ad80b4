//! Creates the topic of a stream or table. That of a query's result inherits from the query's first input.

use std::task::{Poll, ready};

use tidelog_client::{ErrorCode, Failure, OffsetSpec, Topic, call};
use tidelog_rest::service::SERVER_LOGIN;
use tidelog_sql::analyze::TopicSpec;
use tidelog_sql::source::SourceKind;
use tidelog_sql_connect::Template;

use crate::access::read_offsets;
use crate::context::Context;
use crate::response::{Error, Result};

const RETENTION: [&str; 2] = ["retention.ms", "retention.bytes"];
const TIME_AHEAD: &str = "message.timestamp.after.max.ms";
const DEFAULT_TIME_AHEAD_MS: i64 = 60 * 60 * 1_000;

/// Returns the warnings.
pub(super) fn create(
    cx: &mut Context<'_>,
    spec: &TopicSpec,
    partitions: i32,
    input: Option<&Topic>,
) -> Poll<Result<Vec<String>>> {
    let name = &spec.name;
    let mut warnings = Vec::new();
    let mut configs: Vec<_> = spec.configs.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
    let mut result = None;
    if let Some(input) = input {
        let results = ready!(cx.run_all(SERVER_LOGIN, Template::lookups(input)));
        let template = Template::new(&cx.shared.settings.names, input, results);
        let expires = configs.iter().any(|(name, value)| name == "cleanup.policy" && value.contains("delete"));
        if expires && !configs.iter().any(|(name, _)| name == RETENTION[0]) {
            configs
                .extend(RETENTION.iter().filter_map(|it| Some(((*it).to_owned(), template.number(it)?.to_string()))));
            if let Err(failure) = &template.configs {
                warnings.push(format!(
                    "The topic {name} has the default retention, because the server cannot read that of {}: {failure}.",
                    input.name
                ));
            }
        }
        configs.extend(template.message_bytes(0));
        let ahead = template.number(TIME_AHEAD).filter(|millis| *millis > DEFAULT_TIME_AHEAD_MS);
        configs.extend(ahead.map(|millis| (TIME_AHEAD.to_owned(), millis.to_string())));
        if spec.replicas.is_none() {
            let configs = configs.iter().cloned().chain(template.min_in_sync()).collect();
            match ready!(cx.call(call::create_topic(name, partitions, template.requested_replicas(), configs))) {
                Err(Failure::Definite {
                    error: ErrorCode::InvalidReplicationFactor | ErrorCode::PolicyViolation,
                    ..
                }) => {
                    warnings.push(format!(
                        "The topic {name} has the default replication factor, because the brokers refuse the {} of {}.",
                        template.replicas, input.name
                    ));
                }
                other => result = Some(other),
            }
        }
    }
    let result = match result {
        Some(result) => result,
        None => ready!(cx.call(call::create_topic(name, partitions, spec.replicas.unwrap_or(-1), configs))),
    };
    match result {
        Ok(_) | Err(Failure::Definite { error: ErrorCode::TopicAlreadyExists, .. }) => {}
        Err(mut failure) => {
            // The client starts the broker's message with the name of the topic.
            if let Failure::Definite { message, .. } = &mut failure {
                *message = message.strip_prefix(&format!("{name}: ")).unwrap_or(message.as_str()).to_owned();
            }
            return Poll::Ready(Err(Error::kafka(format!("create the topic {name}"), &failure)));
        }
    }
    // The client repeats this until the brokers know the topic, so the next statement finds it.
    cx.call(call::list_offsets(name, 0, OffsetSpec::Latest)).map(|_| Ok(warnings))
}

/// Returns a warning if the topic of a new query's result has records already.
pub(super) fn check_empty(cx: &mut Context<'_>, topic: &Topic, kind: SourceKind) -> Poll<Option<String>> {
    let offsets = ready!(read_offsets(cx, [topic]));
    Poll::Ready(offsets.values().any(|range| !range.is_empty()).then(|| {
        format!(
            "The topic {} already has records, which its consumers and other queries read as rows of this {kind}. To \
             start without them, DROP the {kind} with DELETE TOPIC, or choose another KAFKA_TOPIC.",
            topic.name
        )
    }))
}
