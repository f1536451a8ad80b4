//! Checks the rights of a caller. The brokers report them (KIP-430), so the service needs no right to read ACLs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::task::{Poll, ready};

use tidelog_client::{ErrorCode, Offset, Topic, call};
use tidelog_protocol::security::AclOperation;
use tidelog_schemas::client::{Query, Request};
use tidelog_sql::format::{ClientRegistry, Registry};
use tidelog_sql::plan::Plan;

use crate::context::Context;
use crate::effect::{Audit, HttpRequest};
use crate::response::{Error, Result, code, excerpt};

/// An operation on a topic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Right {
    Describe,
    Read,
    Write,
    Delete,
}

impl Right {
    fn operation(self) -> (AclOperation, &'static str) {
        match self {
            Self::Describe => (AclOperation::Describe, "Describe"),
            Self::Read => (AclOperation::Read, "Read"),
            Self::Write => (AclOperation::Write, "Write"),
            Self::Delete => (AclOperation::Delete, "Delete"),
        }
    }
}

/// Returns the topics that a plan reads and writes.
pub(crate) fn rights_for(plan: &Plan) -> impl Iterator<Item = (&str, Right)> {
    let inputs = plan.inputs.iter().map(|input| (&*input.source.topic, Right::Read));
    inputs.chain(plan.sink().map(|sink| (&*sink.topic, Right::Write)))
}

/// Fails unless the caller has all these rights. The topics need not exist.
pub(crate) fn require<'a>(
    cx: &mut Context<'_>,
    needed: impl IntoIterator<Item = (&'a str, Right)>,
) -> Poll<Result<()>> {
    let mut by_topic = BTreeMap::<&str, BTreeSet<Right>>::new();
    for (topic, right) in needed {
        if right >= Right::Write && cx.shared.settings.names.owns_topic(topic) {
            let error = Error::bad_statement(format!("The topic {} belongs to the SQL server", excerpt(topic)));
            return Poll::Ready(Err(error.hint("Statements can only read it.")));
        }
        by_topic.entry(topic).or_default().insert(right);
    }
    let results = ready!(cx.call_all(by_topic.keys().map(|topic| call::describe_topic_rights((*topic).to_owned()))));
    for ((topic, rights), granted) in by_topic.into_iter().zip(results) {
        let granted = granted.map_err(|it| Error::kafka(format!("check the rights on {}", excerpt(topic)), &it))?;
        if let Some((_, operation)) = rights.into_iter().map(Right::operation).find(|(it, _)| !granted.contains(it)) {
            return Poll::Ready(Err(deny(cx, operation, Some(topic))));
        }
    }
    Poll::Ready(Ok(()))
}

/// Fails unless the caller may alter the cluster.
pub(crate) fn require_administrator(cx: &mut Context<'_>) -> Poll<Result<()>> {
    Poll::Ready(match ready!(cx.call(call::describe_cluster_rights())) {
        Ok(granted) if granted.contains(&AclOperation::Alter) => Ok(()),
        Err(failure) if !failure.is_unauthorized() => Err(Error::kafka("check the rights on the cluster", &failure)),
        _ => Err(deny(cx, "Alter", None)),
    })
}

fn deny(cx: &mut Context<'_>, operation: &'static str, topic: Option<&str>) -> Error {
    cx.audit(Audit::Denied { operation, topic: topic.map(excerpt) });
    let resource = topic.map_or_else(|| "the cluster".to_owned(), |topic| format!("the topic {}", excerpt(topic)));
    Error::new(code::FORBIDDEN, format!("You lack the right {operation} on {resource}"))
        .hint("An administrator can grant it with `tidelog acl add`.")
}

/// The metadata of some topics, as the caller sees them.
pub(crate) struct Topics(BTreeMap<String, Topic>);

impl Topics {
    pub(crate) fn describe<'a>(cx: &mut Context<'_>, names: impl IntoIterator<Item = &'a str>) -> Poll<Result<Self>> {
        let names: BTreeSet<&str> = names.into_iter().collect();
        let call = call::describe(Some(names.into_iter().map(str::to_owned).collect()));
        let cluster = ready!(cx.call(call)).map_err(|failure| Error::kafka("describe the topics", &failure))?;
        Poll::Ready(Ok(Self(cluster.topics.into_iter().map(|topic| (topic.name.clone(), topic)).collect())))
    }

    /// Returns whether the caller may know about a topic, which need not exist.
    pub(crate) fn is_visible(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|topic| topic.error != ErrorCode::TopicAuthorizationFailed)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Topic> {
        self.0.get(name).filter(|topic| !topic.partitions.is_empty())
    }

    pub(crate) fn require(&self, name: &str) -> Result<&Topic> {
        self.get(name).ok_or_else(|| {
            Error::bad_statement(format!("The topic {} does not exist", excerpt(name)))
                .hint("SHOW TOPICS lists the topics. Their names are case-sensitive.")
        })
    }
}

/// Checks the caller's rights on existing topics, and returns their metadata.
pub(crate) fn open(cx: &mut Context<'_>, needed: &[(&str, Right)]) -> Poll<Result<Topics>> {
    let topics = Topics::describe(cx, needed.iter().map(|(topic, _)| *topic));
    ready!(require(cx, needed.iter().copied()))?;
    let topics = ready!(topics)?;
    needed.iter().try_for_each(|(topic, _)| topics.require(topic).map(drop))?;
    Poll::Ready(Ok(topics))
}

/// Repeats an operation until it needs nothing more from the schema registry. The registry sees only the server's
/// login, so the caller needs the rights on the topic of each subject that it reads or adds to.
pub(crate) fn with_schemas<T>(
    cx: &mut Context<'_>,
    mut operation: impl FnMut(&mut dyn Registry) -> T,
) -> Poll<Result<T>> {
    loop {
        let client = cx.shared.settings.has_registry.then_some(&mut cx.job.schemas);
        let mut registry = ClientRegistry { client, now_ms: 0, request: None };
        let result = operation(&mut registry);
        let Some(request) = registry.request else { return Poll::Ready(Ok(result)) };
        ready!(require(cx, right_for(&request)))?;
        let response = ready!(cx.http(HttpRequest::registry(&request)));
        cx.job.http.clear();
        cx.job.schemas.receive(&request, response, 0).map_err(Error::unavailable)?;
    }
}

/// Returns the topic that a subject belongs to by default.
pub(crate) fn topic_of(subject: &str) -> Option<&str> {
    subject.strip_suffix("-value").or_else(|| subject.strip_suffix("-key"))
}

fn right_for(request: &Request) -> Option<(&str, Right)> {
    let topic = topic_of(request.query().subject())?;
    match request.query() {
        Query::Register(_) => Some((topic, Right::Write)),
        Query::Referenced { .. } | Query::Rules { .. } => None,
        _ => Some((topic, Right::Describe)),
    }
}

/// The offsets that partitions have, by topic and partition.
pub(crate) type Offsets = BTreeMap<(String, i32), Range<Offset>>;

/// Reads the offsets of topics as the caller. It leaves out the partitions whose leaders do not respond.
pub(crate) fn read_offsets<'a>(cx: &mut Context<'_>, topics: impl IntoIterator<Item = &'a Topic>) -> Poll<Offsets> {
    let mut by_leader = BTreeMap::<i32, BTreeSet<_>>::new();
    for topic in topics {
        for (leader, it) in topic.partitions.iter().filter_map(|it| Some((it.leader?, it))) {
            by_leader.entry(leader).or_default().insert((topic.name.clone(), it.partition, it.leader_epoch));
        }
    }
    let calls = by_leader.into_iter().map(|(leader, it)| call::read_watermarks(leader, it.into_iter().collect()));
    let found = ready!(cx.call_all(calls)).into_iter().flatten().flatten();
    Poll::Ready(found.map(|(topic, partition, range)| ((topic, partition), range)).collect())
}
