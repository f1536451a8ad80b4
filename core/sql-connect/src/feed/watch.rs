//! Follows the metadata of a feed's topics: their ids, their partitions and the leaders of those.

use std::collections::BTreeMap;

use tidelog_client::link::Link;
use tidelog_client::{CallId, ErrorCode, Failure, Operation, Outcome, Topic};
use tidelog_protocol::id::TopicId;
use tidelog_protocol::time::{Duration, Instant};

use super::api::{FeedError, is_permanent};
use crate::binding::differ;
use crate::round::CallResult;

const INTERVAL: Duration = Duration::from_secs(5);
pub(super) const RETRY: Duration = Duration::from_millis(200);
/// How long a topic may be unknown. A broker may not have heard of a new one yet.
const MISSING_WAIT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
struct Watched {
    id: TopicId,
    leaders: Vec<Option<i32>>,
    missing_since: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Watch {
    topics: BTreeMap<String, Watched>,
    call: Option<CallId>,
    /// `None` before the first request.
    due_at: Option<Instant>,
    is_wanted: bool,
}

impl Watch {
    pub(super) fn add(&mut self, topic: &str, id: TopicId) {
        let watched = self.topics.entry(topic.to_owned()).or_default();
        watched.id = watched.id.max(id);
    }

    /// Returns whether all topics have been found.
    pub(super) fn is_complete(&self) -> bool {
        self.topics.values().all(|topic| !topic.leaders.is_empty())
    }

    pub(super) fn partitions(&self, topic: &str) -> usize {
        self.topics[topic].leaders.len()
    }

    pub(super) fn leader(&self, topic: &str, partition: i32) -> Option<i32> {
        *self.topics.get(topic)?.leaders.get(partition as usize)?
    }

    pub(super) fn missing(&self) -> Option<&str> {
        self.topics.iter().find(|(_, topic)| topic.missing_since.is_some()).map(|(name, _)| name.as_str())
    }

    pub(super) fn check_id(&self, topic: &str, id: TopicId) -> Result<(), FeedError> {
        match self.topics.get(topic) {
            Some(watched) if differ(watched.id, id) => Err(FeedError::Recreated(topic.to_owned())),
            _ => Ok(()),
        }
    }

    pub(super) fn refresh_soon(&mut self, now: Instant) {
        self.due_at = self.due_at.min(Some(now + RETRY));
    }

    /// Makes [`Self::is_current`] false until a request that is sent from now on has completed.
    pub(super) fn refresh(&mut self, now: Instant) {
        self.due_at = Some(now);
        self.is_wanted = true;
    }

    pub(super) fn is_current(&self) -> bool {
        !self.is_wanted && self.call.is_none()
    }

    pub(super) fn drive(&mut self, now: Instant, link: &mut Link) {
        if self.call.is_none() && self.due_at.is_none_or(|at| at <= now) {
            self.call = Some(link.call(Operation::Describe { topics: Some(self.topics.keys().cloned().collect()) }));
            self.due_at = Some(now + INTERVAL);
            self.is_wanted = false;
        }
    }

    pub(super) fn owns(&self, call: CallId) -> bool {
        self.call == Some(call)
    }

    pub(super) fn on_completed(&mut self, now: Instant, result: CallResult) -> Result<(), FeedError> {
        self.call = None;
        match result {
            Ok(Outcome::Cluster { topics, .. }) => topics.into_iter().try_for_each(|topic| self.update(now, topic))?,
            Err(failure) if is_permanent(&failure) => {
                let topic = self.topics.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
                return Err(FeedError::Failed { topic, failure });
            }
            _ => {
                self.is_wanted = true;
                self.refresh_soon(now);
            }
        }
        if !self.is_complete() || self.missing().is_some() {
            self.refresh_soon(now);
        }
        Ok(())
    }

    fn update(&mut self, now: Instant, topic: Topic) -> Result<(), FeedError> {
        if !topic.partitions.is_empty() {
            self.check_id(&topic.name, topic.id)?;
        }
        let Some(watched) = self.topics.get_mut(&topic.name) else { return Ok(()) };
        let failure = Failure::Definite { error: topic.error, message: "the broker returned an error".to_owned() };
        if !topic.partitions.is_empty() {
            watched.id = watched.id.max(topic.id);
            watched.missing_since = None;
            watched.leaders.resize(watched.leaders.len().max(topic.partitions.len()), None);
            watched.leaders.iter_mut().zip(topic.partitions).for_each(|(leader, partition)| *leader = partition.leader);
        } else if topic.error == ErrorCode::UnknownTopicOrPartition {
            if *watched.missing_since.get_or_insert(now) + MISSING_WAIT <= now {
                return Err(FeedError::Missing(topic.name));
            }
        } else if topic.error != ErrorCode::None && is_permanent(&failure) {
            return Err(FeedError::Failed { topic: topic.name, failure });
        }
        Ok(())
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.call.is_none() { Some(self.due_at.unwrap_or(Instant(0))) } else { None }
    }
}
