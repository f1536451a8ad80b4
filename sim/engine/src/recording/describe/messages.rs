//! Describes the messages between brokers.

use tidelog_broker::peer_protocol::{Envelope, GroupMessage, MessageKind, SnapshotBody, SnapshotMessage};
use tidelog_protocol::id::RaftGroupId;

use super::{Describer, span};
use crate::recording::event::{Description, Tag, Weight};

impl Describer<'_> {
    /// Lists the messages in an envelope.
    pub(crate) fn envelope(&self, envelope: &Envelope) -> Description {
        let raft = envelope.messages.iter().map(|message| self.raft_message(message));
        let snapshots = envelope.copies.iter().map(|message| self.snapshot_message(message));
        let transactions = envelope.coordinator_messages.iter().map(|message| {
            let kind = if message.is_marker_request() { "a request for a marker" } else { "a transaction message" };
            let kind = if message.is_about_share_group() { "a share state message" } else { kind };
            let text = format!("{kind} for {}", self.group(message.partition()));
            Description::new(text).tagged([message.partition(), message.coordinator()].map(Tag::Group))
        });
        let metadata = |text: &str| Description::new(text).tagged([Tag::Group(RaftGroupId::CONTROLLER)]);
        let commands = envelope.commands.iter().map(|_| metadata("a command for the controller"));
        let bootstrap = envelope.formation.iter().map(|_| metadata("a bootstrap message"));
        let listed = self.list(raft.chain(snapshots).chain(transactions).chain(commands).chain(bootstrap));
        listed.map(|text| if text.is_empty() { "its status and leaderships" } else { text }.to_owned())
    }

    fn raft_message(&self, GroupMessage { group, raft, .. }: &GroupMessage) -> Description {
        let (index, commit, mut tag) = (raft.index.0, raft.commit, Tag::Group(*group));
        let decision = if raft.reject { "refused" } else { "granted" };
        let text = match raft.kind {
            MessageKind::Append if raft.entries.is_empty() => format!("commit index {commit}"),
            MessageKind::Append => {
                let entries = index + 1..=index + raft.entries.len() as u64;
                tag = Tag::Entries(*group, entries.clone());
                format!("{} and commit index {commit}", span(["entry", "entries"], &entries))
            }
            MessageKind::AppendResponse if raft.reject => format!("a rejection of the entries after {index}"),
            MessageKind::AppendResponse => {
                tag = Tag::Entries(*group, index..=index);
                format!("an acknowledgement up to entry {index}")
            }
            MessageKind::Vote => format!("a vote request with last entry {index}"),
            MessageKind::VoteResponse => format!("a {decision} vote"),
            MessageKind::PreVote => format!("a pre-vote request with last entry {index}"),
            MessageKind::PreVoteResponse => format!("a {decision} pre-vote"),
            MessageKind::Heartbeat => format!("a heartbeat with commit index {commit}"),
            MessageKind::HeartbeatResponse => "a heartbeat response".to_owned(),
            MessageKind::TimeoutNow => "a leadership transfer".to_owned(),
            MessageKind::WantEntries => format!("a request for the damaged entries {index} to {commit}"),
            MessageKind::Entries => format!("{} requested entries after {index}", raft.entries.len()),
        };
        let is_heartbeat = matches!(raft.kind, MessageKind::Heartbeat | MessageKind::HeartbeatResponse);
        Description::new(format!("{text} ({}, term {})", self.group(*group), raft.term))
            .tagged([tag])
            .weight(if is_heartbeat { Weight::Routine } else { Weight::Normal })
    }

    fn snapshot_message(&self, message: &SnapshotMessage) -> Description {
        let text = match &message.body {
            SnapshotBody::Offer(_) => format!("a snapshot offer at entry {}", message.index),
            SnapshotBody::Pull { .. } => "a request for a snapshot chunk".to_owned(),
            SnapshotBody::Piece { bytes, .. } => format!("a snapshot chunk of {} bytes", bytes.len()),
            SnapshotBody::Busy => "a renewal of a snapshot lease".to_owned(),
            SnapshotBody::Failed => "a rejection of a snapshot".to_owned(),
            SnapshotBody::Want => "a request for a snapshot to repair files".to_owned(),
            SnapshotBody::Had => "the end of a repair".to_owned(),
            SnapshotBody::Repair(_) => "a message about damaged segments".to_owned(),
            SnapshotBody::HowCompacted => "a request for the compacted offset".to_owned(),
            SnapshotBody::Compacted(offset) => format!("compacted offset {offset}"),
        };
        Description::new(format!("{text} ({})", self.group(message.group))).tagged([Tag::Group(message.group)])
    }
}
