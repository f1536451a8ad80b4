//! SyncGroup handling: stores the group leader's assignment, and distributes it to the members.

use bytes::Bytes;

use super::{Group, Output, PendingChange, Phase, Reply, Sync, Ticket};
use crate::coordinator::groups::limit::Limit;
use crate::kafka::ErrorCode;
use crate::limits::CONSUMER_GROUP_BYTES_MAX;
use crate::time::{Duration, Instant, Timestamp};

/// The delay before the next rebalance completes, after the group leader sent an oversized assignment.
const REBALANCE_BACKOFF: Duration = Duration::from_secs(1);

impl Group {
    pub(super) fn validate_sync(&mut self, now: Instant, sync: &Sync) -> Result<(), ErrorCode> {
        self.accept_heartbeat(now, &sync.identity, sync.generation)?;
        let (protocol_type, protocol) = &sync.protocol;
        let other_type = protocol_type.as_ref().is_some_and(|claimed| *claimed != self.protocol_type);
        if other_type || protocol.as_ref().is_some_and(|claimed| Some(claimed) != self.protocol.as_ref()) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        match self.phase {
            Phase::PreparingRebalance { .. } => Err(ErrorCode::RebalanceInProgress),
            Phase::Empty | Phase::CompletingRebalance | Phase::Stable => Ok(()),
        }
    }

    pub(super) fn sync(&mut self, now: Instant, wall: Timestamp, ticket: Ticket, sync: Sync, out: &mut Output) {
        let id = sync.identity.member;
        self.members.update(&id, |session| session.synced = true);
        if self.phase == Phase::Stable {
            return out.replies.push((ticket, self.assignment(&id)));
        }
        if let Some(earlier) = self.members.update(&id, |session| session.sync_ticket.replace(ticket)).flatten() {
            out.reject(earlier, ErrorCode::RebalanceInProgress);
        }
        if self.leader.as_ref() != Some(&id) {
            return;
        }
        let bytes: usize = sync.assignments.iter().map(|(_, assignment)| assignment.len()).sum();
        if bytes > CONSUMER_GROUP_BYTES_MAX {
            // The assignment is too large to write. Rebalance, in case the next one is smaller.
            self.unpark(now, ticket);
            out.reject(ticket, ErrorCode::UnknownServerError);
            out.limit = Some(Limit::AssignmentBytes);
            self.prepare_rebalance(now, out);
            if let Phase::PreparingRebalance { earliest, .. } = &mut self.phase {
                *earliest = now + REBALANCE_BACKOFF;
            }
            return;
        }
        for (id, assignment) in sync.assignments {
            // Copy the bytes: a slice would keep the whole request buffer alive.
            self.members.update(&id, |session| session.assignment = Bytes::copy_from_slice(&assignment));
        }
        self.change(PendingChange::Assignment, now, wall, out);
    }

    fn assignment(&self, id: &str) -> Reply {
        Reply::Assigned {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            assignment: self.members.get(id).map(|member| member.session.assignment.clone()).unwrap_or_default(),
        }
    }

    /// Replies to the parked SyncGroup requests, now that the assignment is durable.
    pub(super) fn on_assignment_applied(&mut self, now: Instant, out: &mut Output) {
        self.phase = Phase::Stable;
        for (ticket, id) in self.unpark_syncs(now) {
            out.replies.push((ticket, self.assignment(&id)));
        }
    }

    /// Unparks all SyncGroup requests, and returns each with its member's id. The caller must reply to them.
    pub(super) fn unpark_syncs(&mut self, now: Instant) -> Vec<(Ticket, String)> {
        let tickets: Vec<Ticket> = self.members.values().filter_map(|member| member.session.sync_ticket).collect();
        tickets.into_iter().filter_map(|ticket| Some((ticket, self.unpark(now, ticket)?))).collect()
    }
}
