//! The topics, groups and transactional ids that exist, which the security administrator lists and the guests aim at.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::{ListGroupsRequest, ListTransactionsRequest, MetadataRequest};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use crate::scenario::security::SANDBOX_PREFIX;

/// The id that a guest gives for a topic that does not exist.
const UNKNOWN_TOPIC_ID: TopicId = TopicId([7; 16]);
/// The producer id that a guest gives for a transactional id that it must not use.
const UNKNOWN_PRODUCER_ID: i64 = 1 << 50;

/// Everything that a listing has ever shown.
#[derive(Debug, Default)]
pub(super) struct Resources {
    topics: BTreeMap<String, TopicId>,
    groups: BTreeSet<String>,
    /// The producer id of each transactional id outside the sandbox.
    transactions: BTreeMap<String, i64>,
}

/// Draws a request whose response [`Resources::learn`] reads.
pub(super) fn listing(rng: &mut Rng) -> RequestBody {
    match rng.below(3) {
        0 => MetadataRequest { topics: None, ..Default::default() }.into(),
        1 => ListGroupsRequest::default().into(),
        _ => ListTransactionsRequest::default().into(),
    }
}

impl Resources {
    pub(super) fn learn(&mut self, response: ResponseBody) {
        match response {
            ResponseBody::Metadata(it) => {
                self.topics.extend(it.topics.into_iter().filter_map(|topic| Some((topic.name?, topic.topic_id))));
            }
            ResponseBody::ListGroups(it) => self.groups.extend(it.groups.into_iter().map(|group| group.group_id)),
            ResponseBody::ListTransactions(it) => {
                let listed = it.transaction_states.into_iter().map(|it| (it.transactional_id, it.producer_id));
                self.transactions.extend(listed.filter(|(id, _)| !id.starts_with(SANDBOX_PREFIX)));
            }
            _ => {}
        }
    }

    pub(super) fn topics(&self) -> impl Iterator<Item = &str> {
        self.topics.keys().map(String::as_str)
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = &str> {
        self.groups.iter().map(String::as_str)
    }

    pub(super) fn transactional_ids(&self) -> impl Iterator<Item = &str> {
        self.transactions.keys().map(String::as_str)
    }

    pub(super) fn topic_id(&self, name: &str) -> TopicId {
        self.topics.get(name).copied().unwrap_or(UNKNOWN_TOPIC_ID)
    }

    pub(super) fn producer_id(&self, transactional_id: &str) -> i64 {
        self.transactions.get(transactional_id).copied().unwrap_or(UNKNOWN_PRODUCER_ID)
    }
}
