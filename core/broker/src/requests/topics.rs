//! CreateTopics and DeleteTopics.
//!
//! Each topic in a request becomes one controller command. The response is sent once this broker has applied the
//! commands and any new topics have leaders.

use std::collections::BTreeMap;

use super::handler::Handler;
use super::pending::{Key, Progress, Table, Wait};
use super::{Action, Caller, Cx, Kind, Outcome, Waiter};
use crate::controller::command::{Command, CreateTopic, TopicKind, TopicRef};
use crate::controller::describe;
use crate::controller::image::{Applied, Rejection};
use crate::controller::topics::{self, CreateStep, DeleteStep};
use crate::controller::{COMMAND_BYTES_MAX, PARTITIONS_TOTAL_MAX};
use crate::event::Event;
use crate::id::TopicId;
use crate::kafka::ErrorCode;
use crate::kafka::messages::{
    CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse, DeletableTopicResult, DeleteTopicsRequest,
    DeleteTopicsResponse,
};
use crate::limits::TOPIC_PARTITIONS_MAX;
use crate::mutants::Mutant;
use crate::state_memory::limit_topic;
use crate::time::Instant;

pub(super) const CONTROLLER_TIMEOUT_MESSAGE: &str = "Timed out waiting for the controller.";

/// A topic to be created.
#[derive(Debug)]
struct Creation {
    name: String,
    result: Option<CreatableTopicResult>,
    /// The id of the created topic. The response waits until its partitions have leaders.
    topic: Option<TopicId>,
}

/// A topic to be deleted.
#[derive(Debug)]
struct Deletion {
    topic: TopicRef,
    result: Option<DeletableTopicResult>,
}

#[derive(Debug)]
enum Parts {
    Create(Vec<Creation>),
    Delete(Vec<Deletion>),
}

/// A pending request.
#[derive(Debug)]
struct TopicsRequest {
    caller: Caller,
    parts: Parts,
    topics: Progress,
    partitions: Progress,
}

impl TopicsRequest {
    fn new(caller: Caller, parts: Parts) -> Self {
        Self { caller, parts, topics: Progress::default(), partitions: Progress::default() }
    }

    fn waits(&self, key: Key) -> Vec<Wait> {
        let command = |slot| Wait::Command(Waiter::new(Kind::Topics, key, slot));
        match &self.parts {
            Parts::Create(topics) => {
                let wait = |(slot, topic): (usize, &Creation)| {
                    if topic.result.is_some() { Wait::Image } else { command(slot) }
                };
                topics.iter().enumerate().map(wait).collect()
            }
            Parts::Delete(topics) => {
                let wait = |(slot, topic): (usize, &Deletion)| topic.result.is_none().then_some(command(slot));
                topics.iter().enumerate().filter_map(wait).collect()
            }
        }
    }

    /// Whether every topic has a result, and every new topic has leaders.
    fn is_complete(&mut self, cx: &Cx<'_>) -> bool {
        match &self.parts {
            Parts::Create(topics) => self.topics.is_complete(topics.len(), &mut |slot| {
                let Creation { result, topic, .. } = &topics[slot];
                result.is_some() && topic.is_none_or(|topic| has_leaders(cx, topic, &mut self.partitions))
            }),
            Parts::Delete(topics) => self.topics.is_complete(topics.len(), &mut |slot| topics[slot].result.is_some()),
        }
    }

    /// Sends the response. Commands that are not known to be applied get REQUEST_TIMED_OUT.
    fn respond(self, cx: &mut Cx<'_>) {
        let timed_out = || Rejection::new(ErrorCode::RequestTimedOut, CONTROLLER_TIMEOUT_MESSAGE);
        match self.parts {
            Parts::Create(topics) => {
                let result = |Creation { name, result, .. }| {
                    result.unwrap_or_else(|| CreatableTopicResult {
                        error_code: ErrorCode::RequestTimedOut.code(),
                        error_message: Some(timed_out().message),
                        num_partitions: -1,
                        replication_factor: -1,
                        name,
                        ..CreatableTopicResult::default()
                    })
                };
                let topics: Vec<_> = topics.into_iter().map(result).collect();
                if topics.iter().any(|topic| topic.error_code == ErrorCode::PolicyViolation.code()) {
                    warn_of_limit(cx);
                }
                cx.respond(&self.caller, CreateTopicsResponse { topics, ..CreateTopicsResponse::default() });
            }
            Parts::Delete(topics) => {
                let result = |Deletion { topic, result }| {
                    result.unwrap_or_else(|| topics::delete_result(&topic, &Err(timed_out())))
                };
                let responses = topics.into_iter().map(result).collect();
                cx.respond(&self.caller, DeleteTopicsResponse { responses, ..DeleteTopicsResponse::default() });
            }
        }
    }
}

/// Logs that a limit rejected a topic change. The text is constant, so that the node can suppress repetitions.
pub(super) fn warn_of_limit(cx: &mut Cx<'_>) {
    cx.out.event(Event::Note(format!(
        "rejected a topic change that exceeds a limit: {TOPIC_PARTITIONS_MAX} partitions per topic or request, \
         {PARTITIONS_TOTAL_MAX} partitions in the cluster, or {COMMAND_BYTES_MAX} bytes of assignments and configs"
    )));
}

/// Returns whether every partition of a topic has a leader, except those that cannot elect one because too many of their
/// brokers are down.
pub(super) fn has_leaders(cx: &Cx<'_>, topic: TopicId, progress: &mut Progress) -> bool {
    let Some((image, topic)) = cx.view.image().and_then(|image| Some((image, image.topic(topic)?))) else {
        return true;
    };
    progress.is_complete(topic.partitions.len(), &mut |index| {
        let partition = &topic.partitions[index];
        let offline = || partition.replicas.iter().filter(|(node, _)| cx.view.is_offline(*node)).count();
        let lost = || image.lost_replicas(partition).next().is_some();
        cx.view.leader(partition.group).is_some() || offline() * 2 >= partition.replicas.len() || lost()
    })
}

/// The handler for CreateTopics and DeleteTopics.
#[derive(Debug, Default)]
pub(super) struct Topics {
    requests: Table<TopicsRequest>,
}

impl Topics {
    pub(super) fn create(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: &CreateTopicsRequest) {
        let origins: Vec<_> = request.topics.iter().map(|_| cx.ids.next_origin()).collect();
        let mut origins = origins.into_iter();
        let Some(image) = cx.view.image() else {
            return cx.close_as_starting(&caller);
        };
        let origin = || origins.next().expect("an origin was allocated for each topic");
        let defaults = (cx.config.settings.defaults, &cx.config.settings.topics);
        let has_store = cx.config.settings.store.is_some();
        let limit = |create: &mut CreateTopic| limit_topic(create, image, cx.view.state_usages());
        let steps = topics::create_steps_within(image, defaults, has_store, &limit, request, origin);
        let deadline = cx.deadline(request.timeout_ms);
        let mut parts = Vec::new();
        for step in steps {
            parts.push(match step {
                CreateStep::Answer(result) => Creation { name: result.name.clone(), result: Some(result), topic: None },
                CreateStep::Propose(mut create) => {
                    if cx.planted(Mutant::KindUngated) {
                        create.kind = Some(TopicKind::Records);
                    }
                    let waiter = Waiter::new(Kind::Topics, key, parts.len());
                    let name = create.name.clone();
                    cx.actions.push(Action::Command { waiter, command: Command::CreateTopic(create), deadline });
                    Creation { name, result: None, topic: None }
                }
            });
        }
        self.requests.insert(key, TopicsRequest::new(caller, Parts::Create(parts)), deadline);
    }

    pub(super) fn delete(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, request: &DeleteTopicsRequest) {
        let count = request.topics.len() + request.topic_names.len();
        let origins: Vec<_> = (0..count).map(|_| cx.ids.next_origin()).collect();
        let mut origins = origins.into_iter();
        let steps = topics::delete_steps(request, || origins.next().expect("an origin was allocated for each topic"));
        let deadline = cx.deadline(request.timeout_ms);
        let mut parts = Vec::new();
        for step in steps {
            parts.push(match step {
                DeleteStep::Answer(result) => {
                    Deletion { topic: TopicRef::Name(result.name.clone().unwrap_or_default()), result: Some(result) }
                }
                DeleteStep::Propose(delete) => {
                    let waiter = Waiter::new(Kind::Topics, key, parts.len());
                    let topic = delete.topic.clone();
                    cx.actions.push(Action::Command { waiter, command: Command::DeleteTopic(delete), deadline });
                    Deletion { topic, result: None }
                }
            });
        }
        self.requests.insert(key, TopicsRequest::new(caller, Parts::Delete(parts)), deadline);
    }
}

impl Handler for Topics {
    fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        // A command that timed out is left to `expire`, because the request has the same deadline.
        let Outcome::CommandApplied(result) = &outcome else { return };
        let Some(request) = self.requests.get_mut(waiter.key) else { return };
        match &mut request.parts {
            Parts::Create(topics) => {
                let Some((preceding, [topic, ..])) = topics.split_at_mut_checked(waiter.index()) else { return };
                let Some(image) = cx.view.image() else { return };
                let mut created = topics::create_result(image, &cx.config.settings.topics, &topic.name, result);
                if cx.planted(Mutant::SettingsForgotten) {
                    let defaults = image.topic_defaults(cx.config.node, &cx.config.settings.topics);
                    created.configs = Some(describe::created_configs(&BTreeMap::new(), defaults, image.level()));
                }
                describe::share_created_configs(&mut created, &mut preceding.iter().rev().map(|it| it.result.as_ref()));
                topic.result = Some(created);
                topic.topic = match result {
                    Ok(Applied::TopicCreated { id, .. }) => Some(*id),
                    Ok(_) | Err(_) => None,
                };
            }
            Parts::Delete(topics) => {
                if let Some(topic) = topics.get_mut(waiter.index()) {
                    topic.result = Some(topics::delete_result(&topic.topic, result));
                }
            }
        }
    }

    #[inline]
    fn first_deadline(&self) -> Option<(Instant, Key)> {
        self.requests.first_deadline()
    }

    fn expire(&mut self, cx: &mut Cx<'_>, key: Key) {
        if let Some(request) = self.requests.remove(key) {
            request.respond(cx);
        }
    }

    fn metadata_changed(&mut self, cx: &mut Cx<'_>) {
        if cx.planted(Mutant::CreateWaitsOut) {
            return;
        }
        for key in self.requests.keys_where(|request| request.is_complete(cx)) {
            self.expire(cx, key);
        }
    }

    fn waits(&self, now: Instant, all: &mut Vec<Wait>) {
        self.requests.check(now, TopicsRequest::waits, all);
    }
}
