//! ASSERT TOPIC and ASSERT SCHEMA, which wait for their condition.

use std::task::{Poll, ready};

use serde_json::{Value as Json, json};
use tidelog_protocol::time::{Duration, Instant};
use tidelog_schemas::client::encoded;

use crate::access::{self, Right, Topics};
use crate::context::Context;
use crate::effect::{HttpRequest, HttpTarget};
use crate::response::{Error, Result, code, excerpt};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct Attempts {
    began: Instant,
    next: Instant,
}

impl Attempts {
    pub(super) fn new(cx: &Context<'_>) -> Self {
        Self { began: cx.now.mono, next: cx.now.mono }
    }

    /// Repeats a check until its assertion holds, or the time is over.
    pub(super) fn repeat(
        &mut self,
        cx: &mut Context<'_>,
        timeout_ms: Option<i64>,
        check: impl Fn(&mut Context<'_>) -> Poll<Result<Json>>,
    ) -> Poll<Result<Json>> {
        let timeout = timeout_ms.map_or(DEFAULT_TIMEOUT, |millis| Duration::from_millis(millis.unsigned_abs()));
        while cx.has_reached(self.next) {
            match ready!(check(cx)) {
                Err(error) if error.code == code::ASSERTION_FAILED && cx.now.mono < self.began + timeout => cx.forget(),
                result => return Poll::Ready(result),
            }
            self.next = cx.now.mono + INTERVAL;
        }
        Poll::Pending
    }
}

fn require(subject: &str, exists: bool, should_exist: bool) -> Result<()> {
    if exists == should_exist {
        return Ok(());
    }
    Err(Error::new(code::ASSERTION_FAILED, format!("{subject} {}", if exists { "exists" } else { "does not exist" })))
}

pub(super) fn topic(cx: &mut Context<'_>, name: &str, exists: bool, config: &[(String, String)]) -> Poll<Result<Json>> {
    ready!(access::require(cx, [(name, Right::Describe)]))?;
    let topics = ready!(Topics::describe(cx, [name]))?;
    let subject = format!("The topic {}", excerpt(name));
    require(&subject, topics.get(name).is_some(), exists)?;
    for (key, expected) in config {
        let Some(topic) = topics.get(name) else { break };
        let actual = match &*key.to_uppercase() {
            "PARTITIONS" => topic.partitions.len(),
            "REPLICAS" => topic.partitions[0].replicas.len(),
            _ => {
                let error = Error::bad_statement(format!("Cannot assert the property {}", excerpt(key)));
                return Poll::Ready(Err(error.hint("Use PARTITIONS or REPLICAS.")));
            }
        };
        if actual.to_string() != *expected {
            let reason = format!("{subject} has {actual} {}, and not {}", key.to_lowercase(), excerpt(expected));
            return Poll::Ready(Err(Error::new(code::ASSERTION_FAILED, reason)));
        }
    }
    Poll::Ready(Ok(json!({ "@type": "assert_topic", "topicName": name, "exists": exists })))
}

pub(super) fn schema(cx: &mut Context<'_>, subject: Option<&str>, id: Option<u64>, exists: bool) -> Poll<Result<Json>> {
    if !cx.shared.settings.has_registry {
        let error = Error::bad_statement("No schema registry is configured");
        return Poll::Ready(Err(error.hint("Start the node with --schema-registry, or set ksql.schema.registry.url.")));
    }
    ready!(access::require(cx, subject.and_then(access::topic_of).map(|topic| (topic, Right::Describe))))?;
    let path = match id {
        Some(id) => format!("/schemas/ids/{id}/subjects"),
        None => format!("/subjects/{}/versions", encoded(subject.unwrap_or_default())),
    };
    let response = ready!(cx.http(HttpRequest::new(HttpTarget::Registry, "GET", path))).map_err(Error::unavailable)?;
    let is_found = match (response.status, subject.zip(id)) {
        (404, _) => false,
        (200, None) => true,
        (200, Some((subject, _))) => {
            serde_json::from_slice::<Vec<String>>(&response.body).is_ok_and(|all| all.iter().any(|it| it == subject))
        }
        (status, _) => {
            return Poll::Ready(Err(Error::unavailable(format!(
                "The schema registry has responded with status {status}"
            ))));
        }
    };
    let named = [subject.map(|it| format!("the subject {}", excerpt(it))), id.map(|id| format!("the id {id}"))];
    let named: Vec<String> = named.into_iter().flatten().collect();
    require(&format!("A schema with {}", named.join(" and ")), is_found, exists)?;
    Poll::Ready(Ok(json!({ "@type": "assert_schema", "subject": subject, "id": id, "exists": exists })))
}
