//! Reads the state of a [`TestCluster`]. Nothing here sends a request or advances time.

use tidelog_broker::broker::{Metrics, MetricsScan};
use tidelog_protocol::id::{FileId, FileKind, NodeId, RaftGroupId, Term};

use super::test_cluster::TestCluster;

impl TestCluster {
    /// Returns the Raft group of partition 0 of a topic.
    #[track_caller]
    pub(crate) fn group_of(&self, topic: &str) -> RaftGroupId {
        let known = self.nodes.values().find_map(|node| node.broker.inspect().topic(topic));
        known.expect("a broker knows the topic").1[0]
    }

    /// Returns each group that a running broker serves as leader, with that broker and its term, sorted by broker.
    pub(crate) fn leaders(&self) -> Vec<(RaftGroupId, NodeId, Term)> {
        let mut leaders = Vec::new();
        for (id, node) in self.nodes.iter().filter(|(_, node)| !node.stopped) {
            let led = node.broker.status().groups.into_iter().filter(|group| group.serving);
            leaders.extend(led.map(|group| (group.group, *id, group.term)));
        }
        leaders
    }

    /// Returns the first running broker that serves as the leader of a group.
    pub(crate) fn try_leader_of(&self, group: RaftGroupId) -> Option<NodeId> {
        self.leaders().into_iter().find(|(led, ..)| *led == group).map(|(_, node, _)| node)
    }

    #[track_caller]
    pub(crate) fn leader_of(&self, group: RaftGroupId) -> NodeId {
        self.try_leader_of(group).expect("the group has a leader")
    }

    /// Returns why a broker is not ready, or an empty string.
    pub(crate) fn waiting_for(&self, node: NodeId) -> String {
        self.nodes[&node].broker.status().waiting_for
    }

    pub(crate) fn metrics(&self, node: NodeId) -> Metrics {
        let mut scan = MetricsScan::default();
        while !scan.is_complete() {
            self.nodes[&node].broker.scan_metrics(&mut scan);
        }
        scan.finish()
    }

    /// Returns how often a broker has reached a coverage point.
    pub(crate) fn mark_count(&self, node: NodeId, mark: &'static str) -> u32 {
        self.marks.get(&(node, mark)).copied().unwrap_or(0)
    }

    /// Returns how often all brokers together have reached a coverage point.
    pub(crate) fn total_mark_count(&self, mark: &str) -> u32 {
        self.marks.iter().filter(|((_, reached), _)| *reached == mark).map(|(_, count)| count).sum()
    }

    /// Returns the messages of a broker's log that contain `text`.
    pub(crate) fn notes_of(&self, node: NodeId, text: &str) -> Vec<&str> {
        let matching = self.notes.iter().filter(|(of, note)| *of == node && note.contains(text));
        matching.map(|(_, note)| note.as_str()).collect()
    }

    pub(crate) fn note_count(&self, node: NodeId, text: &str) -> usize {
        self.notes_of(node, text).len()
    }

    /// Returns whether any broker has logged a message that contains `text`.
    pub(crate) fn has_note(&self, text: &str) -> bool {
        self.notes.iter().any(|(_, note)| note.contains(text))
    }

    pub(crate) fn files(&self, node: NodeId, kind: FileKind) -> Vec<FileId> {
        self.nodes[&node].disk.files_of(kind)
    }
}
