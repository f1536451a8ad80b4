//! Partition initialization: unlike a consumer group, a share group has its partitions initialized before assignment.

use std::sync::Arc;

use super::{Env, Group, Output};
use crate::controller::group_configs::AutoOffsetReset;
use crate::coordinator::groups::entries::Entry;
use crate::coordinator::groups::limit::Limit;
use crate::coordinator::groups::share_topics::{ShareTopics, StartAt};
use crate::time::Timestamp;

impl Group {
    /// Changes the topics of a share group, and assigns what has become ready. They are written even if they stay the
    /// same, which gives their intents a newer state epoch. Stores a new group.
    pub(crate) fn change_share_topics<T>(
        &mut self,
        env: &Env<'_>,
        out: &mut Output,
        change: impl FnOnce(&mut ShareTopics) -> T,
    ) -> T {
        let mut topics = self.state.share_topics().clone();
        let result = change(&mut topics);
        self.put_share_topics(env, topics);
        self.update_epoch(env, false, out);
        self.update_target(env, out);
        result
    }

    fn put_share_topics(&mut self, env: &Env<'_>, mut topics: ShareTopics) {
        topics.forget(|id| env.image.has_deleted(id));
        self.put(Entry::ShareTopics((!topics.is_empty()).then(|| Arc::new(topics))));
    }

    /// Stores an intent for each subscribed partition in which the group has no state.
    pub(super) fn initialize_subscribed(&mut self, env: &Env<'_>, out: &mut Output) {
        let start = match env.config.auto_offset_reset {
            AutoOffsetReset::Earliest => StartAt::Earliest,
            AutoOffsetReset::Latest => StartAt::Latest,
            AutoOffsetReset::ByDuration(age) => {
                let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
                StartAt::Since(Timestamp(env.wall.0.saturating_sub(age).max(0)))
            }
        };
        let current = self.state.share_topics();
        let subscribed = self.state.subscribed_topics().filter_map(|name| env.image.topic_named(name));
        let mut changed = None;
        for topic in subscribed.filter(|it| current.get(it.id).is_none_or(|known| known.len() < it.partitions.len())) {
            let count = topic.partition_count();
            match changed.get_or_insert_with(|| current.clone()).topic_mut(topic.id, &topic.name, count) {
                Some(known) => known.request_missing(count, start),
                None => out.limit = Some(Limit::ShareTopics),
            }
        }
        if let Some(topics) = changed.filter(|topics| topics != current) {
            self.put_share_topics(env, topics);
        }
    }
}
