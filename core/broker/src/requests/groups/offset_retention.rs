//! How long committed offsets are kept.
//!
//! A group that loses its offsets skips records or reads them again. Unless an operator has set
//! `offsets.retention.minutes`, an offset therefore lasts for the longer of seven days and its topic's `retention.ms`.
//! On a topic that is compacted or has no time limit, it lasts until too many groups are idle.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::collections::{CollectTree, SharedSort};
use crate::config::{Config, GroupSettings};
use crate::controller::configs::Overrides;
use crate::controller::image::Image;
use crate::id::TopicId;
use crate::retention_settings;
use crate::time::Timestamp;

/// The most idle groups that keep their offsets without a time limit. Each partition of `__consumer_offsets` has an
/// equal share.
const IDLE_GROUPS_MAX: usize = 50_000;

/// What the retention means for an offset that no member uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Age {
    /// It is younger than any retention.
    Recent,
    /// It is kept because of its topic's `retention.ms`.
    Retained,
    /// It is kept because its topic has no time limit.
    Unlimited,
    Expired,
}

/// The retention of offsets at one moment.
pub(super) struct OffsetRetention<'a> {
    image: &'a Image,
    config: &'a Config,
    pub(super) now: Timestamp,
    /// The cluster's `offsets.retention.minutes`, in milliseconds.
    configured_ms: Option<i64>,
    topic_defaults: OnceCell<Overrides>,
}

impl<'a> OffsetRetention<'a> {
    pub(super) fn new(image: &'a Image, config: &'a Config, now: Timestamp) -> Self {
        let configured_ms = retention_settings::offsets_retention_ms(image, config);
        Self { image, config, now, configured_ms, topic_defaults: OnceCell::new() }
    }

    fn has_passed(&self, millis: i64, since: Timestamp) -> bool {
        // No consumer could commit between a backup and the restore.
        since.max(self.image.retention.resumed_at).0.saturating_add(millis) <= self.now.0
    }

    /// Returns whether an offset that has been unused since `since` is kept, whatever its topic.
    pub(super) fn is_recent(&self, since: Timestamp) -> bool {
        let default_ms = GroupSettings::default().offsets_retention.as_millis().cast_signed();
        !self.has_passed(self.configured_ms.unwrap_or(default_ms), since)
    }

    /// Returns the age of an offset in `topic` that has been unused since `since`.
    pub(super) fn age(&self, topic: TopicId, since: Timestamp) -> Age {
        if self.is_recent(since) {
            return Age::Recent;
        }
        let (None, Some(topic)) = (self.configured_ms, self.image.topic(topic)) else { return Age::Expired };
        let config = topic
            .config(self.topic_defaults.get_or_init(|| retention_settings::replica_defaults(self.image, self.config)));
        if config.compacts || !config.deletes || config.retention_ms < 0 {
            Age::Unlimited
        } else if self.has_passed(config.retention_ms, since) {
            Age::Expired
        } else {
            Age::Retained
        }
    }
}

/// The groups of one partition that have no member and no recent offset, but an offset without a time limit.
#[derive(Debug, Default)]
pub(super) struct IdleGroups {
    /// Those that the current scan has found, each with the time of its last use.
    found: BTreeMap<String, Timestamp>,
    /// The longest idle ones that the last scan found above the limit. The current scan deletes their offsets.
    excess: BTreeSet<String>,
}

impl IdleGroups {
    /// Counts an idle group. Returns whether it is one too many.
    pub(super) fn exceeds_limit(&mut self, group: &str, since: Timestamp) -> bool {
        let is_excess = self.excess.contains(group);
        if !is_excess {
            self.found.insert(group.to_owned(), since);
        }
        is_excess
    }

    /// Ends a scan of one of so many `partitions`.
    pub(super) fn end_scan(&mut self, partitions: usize) {
        let found = std::mem::take(&mut self.found);
        let count = found.len().saturating_sub(IDLE_GROUPS_MAX.div_ceil(partitions.max(1)));
        self.excess.clear();
        if count > 0 {
            let mut by_age: Vec<(Timestamp, String)> = found.into_iter().map(|(group, since)| (since, group)).collect();
            by_age.shared_sort();
            self.excess = by_age.into_iter().take(count).map(|(_, group)| group).collect_set();
        }
    }
}
