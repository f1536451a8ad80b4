//! Hides the services' topics, groups and transactions from the user's clients, so that a test broker starts empty and
//! a test cannot delete them when it cleans up.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::DeletableTopicResult;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_service::state_topics::REGISTRY_PROTOCOL;

use crate::client::INTERNAL_TOPICS;

const REGISTRY_TOPIC: &str = "_schemas";
const SQL_PREFIX: &str = "_tidelog-sql-default_";
/// The settings with which a distributed worker names its group and its topics.
const WORKER_KEYS: [&str; 4] = ["group.id", "config.storage.topic", "offset.storage.topic", "status.storage.topic"];

pub(super) struct Hiding {
    names: Vec<String>,
    /// As in Kafka, the coordinators' topics appear only when a client needs a coordinator.
    has_used_coordinator: AtomicBool,
}

/// What to change in the response to one request, beyond the lists that are always filtered.
#[derive(Default)]
pub(super) struct Amendment {
    lists_all_topics: bool,
    /// The results for the hidden topics that were taken out of a DeleteTopics request.
    undeleted: Vec<DeletableTopicResult>,
}

impl Hiding {
    pub(super) fn new(worker_settings: &BTreeMap<String, String>) -> Self {
        let mut names = vec![REGISTRY_TOPIC.to_owned(), format!("{REGISTRY_PROTOCOL}-{REGISTRY_TOPIC}")];
        names.extend(WORKER_KEYS.iter().filter_map(|key| worker_settings.get(*key).cloned()));
        Self { names, has_used_coordinator: AtomicBool::new(false) }
    }

    fn is_hidden(&self, name: &str) -> bool {
        name.starts_with(SQL_PREFIX)
            || self.names.iter().any(|hidden| hidden == name)
            || INTERNAL_TOPICS.contains(&name) && !self.has_used_coordinator.load(Ordering::Relaxed)
    }

    pub(super) fn on_request(&self, request: &mut RequestBody) -> Amendment {
        let mut amendment = Amendment::default();
        match request {
            RequestBody::FindCoordinator(_) => self.has_used_coordinator.store(true, Ordering::Relaxed),
            RequestBody::Metadata(it) => amendment.lists_all_topics = it.topics.as_ref().is_none_or(Vec::is_empty),
            RequestBody::DescribeTopicPartitions(it) => amendment.lists_all_topics = it.topics.is_empty(),
            RequestBody::DeleteTopics(it) => {
                let mut may_delete = |name: &str| {
                    let is_hidden = self.is_hidden(name);
                    amendment.undeleted.extend(is_hidden.then(|| DeletableTopicResult {
                        name: Some(name.to_owned()),
                        topic_id: TopicId::ZERO,
                        error_code: ErrorCode::UnknownTopicOrPartition.code(),
                        error_message: None,
                    }));
                    !is_hidden
                };
                it.topic_names.retain(|name| may_delete(name));
                it.topics.retain(|topic| topic.name.as_deref().is_none_or(&mut may_delete));
            }
            _ => {}
        }
        amendment
    }

    pub(super) fn on_response(&self, amendment: Amendment, response: &mut ResponseBody) {
        match response {
            ResponseBody::Metadata(it) if amendment.lists_all_topics => {
                it.topics.retain(|topic| !self.is_hidden(topic.name.as_deref().unwrap_or_default()));
            }
            ResponseBody::DescribeTopicPartitions(it) if amendment.lists_all_topics => {
                it.topics.retain(|topic| !self.is_hidden(topic.name.as_deref().unwrap_or_default()));
            }
            ResponseBody::DeleteTopics(it) => it.responses.extend(amendment.undeleted),
            ResponseBody::ListGroups(it) => it.groups.retain(|group| !self.is_hidden(&group.group_id)),
            ResponseBody::ListTransactions(it) => {
                it.transaction_states.retain(|it| !self.is_hidden(&it.transactional_id))
            }
            ResponseBody::ListConfigResources(it) => {
                it.config_resources.retain(|it| !self.is_hidden(&it.resource_name))
            }
            ResponseBody::DescribeLogDirs(it) => {
                for directory in &mut it.results {
                    directory.topics.retain(|topic| !self.is_hidden(&topic.name));
                }
            }
            _ => {}
        }
    }
}
