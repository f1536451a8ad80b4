//! Which topics a sink reads: those that it was told, or all whose names match a pattern (`topics.regex`). These are looked for now and then.

use std::sync::Arc;

use tidelog_transforms::Pattern;

use super::TaskSpec;
use crate::client::Topic;
use crate::kafka::ErrorCode;
use crate::time::{Duration, Instant};

/// How often it is looked whether there are other topics.
pub(super) const LOOK_AGAIN: Duration = Duration::from_secs(10);

/// See the module.
#[derive(Debug)]
pub(super) struct Topics {
    names: Vec<Arc<str>>,
    pattern: Option<Pattern>,
    look_at: Instant,
    /// These are to be read instead, once all is done with the others.
    next: Option<Vec<Arc<str>>>,
}

impl Topics {
    pub(super) fn new(spec: &TaskSpec) -> Self {
        let names = spec.topics.iter().map(|topic| Arc::from(topic.as_str())).collect();
        // It was one when the configuration was read.
        let pattern = spec.pattern.as_ref().and_then(|pattern| Pattern::new(pattern).ok());
        Self { names, pattern, look_at: Instant(0), next: None }
    }

    /// What to read now; nothing while no topic matches.
    pub(super) fn names(&self) -> &[Arc<str>] {
        &self.names
    }

    /// Whether all topics are to be listed now, for [`Topics::found`].
    pub(super) fn looks(&mut self, now: Instant) -> bool {
        let due = self.pattern.is_some() && self.look_at <= now;
        if due {
            self.look_at = now + LOOK_AGAIN;
        }
        due
    }

    /// When that is.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.pattern.as_ref().map(|_| self.look_at)
    }

    /// These are there. Brokers' own topics have to be named, as with Kafka.
    pub(super) fn found(&mut self, all: &[Topic]) {
        let Some(pattern) = &self.pattern else { return };
        let matches = |name: &str| !name.starts_with("__") && pattern.is_all(name) == Ok(true);
        let there = all.iter().filter(|topic| topic.error == ErrorCode::None && matches(&topic.name));
        let mut names: Vec<Arc<str>> = there.map(|topic| Arc::from(topic.name.as_str())).collect();
        names.sort();
        self.next = Some(names).filter(|names| *names != self.names);
    }

    /// Whether others are to be read.
    pub(super) fn turns(&self) -> bool {
        self.next.is_some()
    }

    /// Now they are.
    pub(super) fn turn(&mut self) {
        self.names = self.next.take().unwrap_or_default();
    }
}
