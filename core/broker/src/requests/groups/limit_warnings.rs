//! The warnings that report that a consumer group has reached a limit.

use crate::collections::VecMap;
use crate::config::GroupSettings;
use crate::coordinator::groups::limit::Limit;
use crate::coordinator::groups::modern::PATTERNS_MAX;
use crate::coordinator::groups::share_topics::SHARE_TOPICS_MAX;
use crate::limits::{
    CONSUMER_GROUP_BYTES_MAX, GROUP_NAME_BYTES_MAX, GROUP_POSITIONS_MAX, GROUP_PROTOCOLS_MAX, OFFSET_COMMIT_BYTES_MAX,
    PENDING_MEMBER_IDS_MAX,
};
use crate::partition::share::GROUPS_MAX;
use crate::time::{Duration, Instant};

/// The shortest interval between two warnings about one limit, whichever groups reach it.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// The number of characters of a group id that a warning shows.
const NAME_CHARS_SHOWN: usize = 100;

impl Limit {
    fn describe(self, settings: &GroupSettings) -> String {
        match self {
            Self::NameBytes => {
                format!("rejected a request: the group id exceeds {GROUP_NAME_BYTES_MAX} bytes; use a shorter id")
            }
            Self::Members => {
                format!("rejected a member: the group has {} members; raise group.max.size", settings.size_max)
            }
            Self::ModernMembers(kind) => {
                format!("rejected a member: the group is full; raise group.{}.max.size", kind.name())
            }
            Self::Patterns => {
                format!("rejected a member: the group has {PATTERNS_MAX} different patterns; split the group")
            }
            Self::MatchedBytes => format!(
                "ignored the new topics of a pattern: the matching names would exceed {CONSUMER_GROUP_BYTES_MAX} bytes; \
                 use fewer patterns"
            ),
            Self::ShareTopics => format!(
                "did not assign a topic: the group has offsets in {SHARE_TOPICS_MAX} topics; delete unused offsets"
            ),
            Self::SharePartitionGroups => format!(
                "cannot use a partition that has {GROUPS_MAX} share groups already; delete an unused share group"
            ),
            Self::PendingIds => format!(
                "dropped an unused member id: {} ids are pending; look for a consumer that never completes its join",
                PENDING_MEMBER_IDS_MAX.min(settings.size_max as usize)
            ),
            Self::Protocols => {
                format!("rejected a member that lists more than {GROUP_PROTOCOLS_MAX} assignors; configure fewer")
            }
            Self::MetadataBytes => format!(
                "rejected a member: the subscriptions would exceed {CONSUMER_GROUP_BYTES_MAX} bytes; split the group"
            ),
            Self::AssignmentBytes => {
                format!("rejected an assignment that exceeds {CONSUMER_GROUP_BYTES_MAX} bytes; split the group")
            }
            Self::Offsets => format!(
                "rejected a commit: the group would have offsets for more than {GROUP_POSITIONS_MAX} partitions; \
                 delete unused offsets or split the group"
            ),
            Self::CommitBytes => format!(
                "rejected part of a commit that exceeds {OFFSET_COMMIT_BYTES_MAX} bytes; commit fewer partitions at once"
            ),
            Self::OffsetMetadataBytes => format!(
                "rejected an offset whose metadata exceeds {} bytes; raise offset.metadata.max.bytes",
                settings.metadata_bytes_max
            ),
        }
    }
}

/// When each limit was last reported.
#[derive(Debug, Default)]
pub(super) struct LimitWarnings(VecMap<Limit, Instant>);

impl LimitWarnings {
    /// Returns the warning to log, unless this limit was reported recently.
    pub(super) fn reached(
        &mut self,
        limit: Limit,
        group: &str,
        settings: &GroupSettings,
        now: Instant,
    ) -> Option<String> {
        if self.0.get(&limit).is_some_and(|last| now.since(*last) < WARNING_INTERVAL) {
            return None;
        }
        self.0.insert(limit, now);
        let name: String = group.chars().take(NAME_CHARS_SHOWN).collect();
        Some(format!("consumer group {name:?}: {}", limit.describe(settings)))
    }
}
