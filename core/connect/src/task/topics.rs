//! The subscription of a sink: either a fixed list, or all topics that match `topics.regex`.

use std::sync::Arc;

use tidelog_pattern::{Pattern, TooExpensive};

use super::TaskSpec;
use crate::client::Topic;
use crate::collections::SharedSort;
use crate::kafka::ErrorCode;
use crate::time::{Duration, Instant};

/// The interval at which tasks check for created or deleted topics.
pub(super) const TOPIC_CHECK_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Topics {
    names: Vec<Arc<str>>,
    pattern: Option<Pattern>,
    config_topic: Option<String>,
    refresh_at: Instant,
    /// The new subscription, which takes effect once all records of the current one are committed.
    next: Option<Vec<Arc<str>>>,
}

impl Topics {
    pub(super) fn new(spec: &TaskSpec) -> Self {
        let names = spec.topics.iter().map(|topic| Arc::from(topic.as_str())).collect();
        // The pattern was validated with the connector configuration.
        let pattern = spec.pattern.as_ref().and_then(|pattern| Pattern::new(pattern).ok());
        let config_topic = spec.worker.config_topic().map(str::to_owned);
        Self { names, pattern, config_topic, refresh_at: Instant(0), next: None }
    }

    /// Returns the current subscription, which is empty while no topic matches.
    pub(super) fn names(&self) -> &[Arc<str>] {
        &self.names
    }

    /// Returns whether the caller should list all topics now and pass them to [`Topics::update`]. If so, schedules the
    /// next refresh.
    pub(super) fn refresh_due(&mut self, now: Instant) -> bool {
        let due = self.pattern.is_some() && self.refresh_at <= now;
        if due {
            self.refresh_at = now + TOPIC_CHECK_INTERVAL;
        }
        due
    }

    /// Returns the time of the next refresh.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.pattern.as_ref().map(|_| self.refresh_at)
    }

    /// Matches the cluster's topics against the pattern. Kafka's internal topics and the config topic never match.
    pub(super) fn update(&mut self, all: &[Topic]) -> Result<(), TooExpensive> {
        let Some(pattern) = &self.pattern else { return Ok(()) };
        let mut names: Vec<Arc<str>> = Vec::new();
        for topic in all.iter().filter(|topic| topic.error == ErrorCode::None && !topic.name.starts_with("__")) {
            if self.config_topic.as_ref() != Some(&topic.name) && pattern.is_full_match(&topic.name)? {
                names.push(Arc::from(topic.name.as_str()));
            }
        }
        names.shared_sort();
        self.next = Some(names).filter(|names| *names != self.names);
        Ok(())
    }

    pub(super) fn has_pending_change(&self) -> bool {
        self.next.is_some()
    }

    /// Switches to the pending subscription.
    pub(super) fn apply_change(&mut self) {
        self.names = self.next.take().unwrap_or_default();
    }
}
