//! The work of the leader of a classic group: it computes the assignment, and starts a rebalance when a topic changes.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::api::Assignor;
use crate::assignors::{Subscription, TopicLayouts, assign, decode_layouts, encode_assignment};
use crate::metadata::Metadata;
use tidelog_protocol::collections::{CollectTree, sorted_distinct};
use tidelog_protocol::id::TopicId;
use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::time::Instant;

/// The subscriptions that await assignment, and the topic layouts behind the last assignment. The default is the state
/// of a member that does not lead.
#[derive(Debug, Default)]
pub(super) struct LeaderState {
    unassigned: Option<(Assignor, BTreeMap<String, Subscription>)>,
    topics: TopicLayouts,
    /// Whether this static member resumed leadership without a rebalance. It then reads the layouts from its own
    /// assignment.
    resumed: bool,
}

impl LeaderState {
    pub(super) fn resumed() -> Self {
        Self { resumed: true, ..Self::default() }
    }

    pub(super) fn on_elected(&mut self, protocol: &str, members: Vec<(String, Bytes)>) {
        let members = members.into_iter().map(|(id, subscription)| (id, Subscription::decode(&subscription)));
        let assignor = Assignor::ALL.into_iter().find(|assignor| assignor.name() == protocol);
        self.unassigned = Some((assignor.unwrap_or(Assignor::Range), members.collect_map()));
    }

    /// Returns the assignment of each member, once the topic metadata is current.
    pub(super) fn assign(
        &mut self,
        now: Instant,
        own_id: &str,
        metadata: &mut Metadata,
        mutants: Mutants,
    ) -> Option<Vec<(String, Bytes)>> {
        let (assignor, members) = self.unassigned.as_ref()?;
        let topics = sorted_distinct(members.values().flat_map(|member| &member.topics));
        topics.iter().for_each(|topic| metadata.watch(now, topic));
        if metadata.is_refresh_pending() {
            return None;
        }
        self.topics = topics.into_iter().map(|topic| (topic.clone(), metadata.layout(topic))).collect_map();
        let counts = self.topics.iter().map(|(topic, (_, count))| (topic.clone(), *count)).collect_map();
        let assignments = assign(*assignor, members, &counts, mutants);
        self.unassigned = None;
        let encoded = assignments.into_iter().map(|(id, assignment)| {
            let bytes = encode_assignment(&assignment, (id == own_id).then_some(&self.topics));
            (id, bytes)
        });
        Some(encoded.collect())
    }

    /// Returns whether a topic was created, expanded or recreated since the last assignment.
    pub(super) fn have_topics_changed(&self, now: Instant, metadata: &mut Metadata) -> bool {
        let mut have_changed = false;
        for (topic, layout) in &self.topics {
            metadata.watch(now, topic);
            have_changed |= metadata.layout(topic) != *layout && !metadata.is_refresh_pending();
        }
        have_changed
    }

    /// Restores the layouts of a leader that has resumed. Returns whether its subscription has gained topics across the
    /// restart, which needs a rebalance.
    pub(super) fn on_assignment(&mut self, bytes: &Bytes, subscribed: &[String]) -> bool {
        if !std::mem::take(&mut self.resumed) {
            return false;
        }
        // Without stored layouts, use values that match no topic, which forces a rebalance.
        let unknown = || subscribed.iter().map(|topic| (topic.clone(), (TopicId::ZERO, -1))).collect_map();
        self.topics = decode_layouts(bytes).unwrap_or_else(unknown);
        subscribed.iter().any(|topic| !self.topics.contains_key(topic))
    }
}
