//! Repeats a message to the leader of a Raft group, because messages between brokers can be lost.

use super::{Action, Cx};
use crate::controller::responses::Leader;
use crate::id::RaftGroupId;
use crate::peer_protocol::CoordinatorMessage;
use crate::time::Instant;

/// The leader to which a message was last sent, and when to send it again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Resend(Option<(Leader, Instant)>);

impl Resend {
    /// Sends the message if the Raft group has a new leader, or the last attempt has had no response for a while.
    pub(super) fn poll<M: Into<CoordinatorMessage>>(
        &mut self,
        cx: &mut Cx<'_>,
        group: RaftGroupId,
        message: impl FnOnce() -> M,
    ) {
        let Some(leader) = cx.view.leader(group) else { return };
        if self.0.is_none_or(|(previous, due)| previous != leader || due <= cx.now.mono) {
            self.0 = Some((leader, cx.now.mono + cx.config.settings.gossip_every));
            cx.actions.push(Action::Send { to: leader.node, message: message().into() });
        }
    }
}
