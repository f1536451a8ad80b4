//! Follows the requests that start or restart the timers of groups, their members and transactional ids.
//!
//! A broker may handle a request at any time until it responds, so a request counts both when it arrives and when it
//! ends. Times are in microseconds.

use std::collections::BTreeMap;

use tidelog_protocol::id::{ConnId, NodeId, TopicId};
use tidelog_protocol::kafka::messages::{ConsumerGroupHeartbeatResponse, GroupHeartbeatTopic};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};

use crate::oracle::hooks::RequestKey;

/// Whose timers a request affects.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    Group(String),
    /// A group, and a member id.
    Member(String, String),
    TransactionalId(String),
}

#[derive(Default)]
pub(super) struct Activity {
    /// The time of the last request.
    pub(super) active_at: u64,
    /// The time of the last JoinGroup or EndTxn. For a KIP-848 member, when its last heartbeat arrived.
    pub(super) progressed_at: u64,
    /// The time of the last request that may have upgraded the group to KIP-848.
    pub(super) upgraded_at: u64,
    /// The longest timeouts that were requested.
    pub(super) session_timeout: u64,
    pub(super) rebalance_timeout: u64,
    /// Whether offsets were committed in a transaction. The group does not expire while that is open.
    pub(super) has_transactions: bool,
    /// The partitions that a KIP-848 member has last reported as its own.
    owned: Vec<(TopicId, i32)>,
    /// The result of its last successful heartbeat with an assignment.
    pub(super) revocation: Revocation,
    /// Whether no other request has followed that heartbeat.
    pub(super) is_revocation_current: bool,
}

#[derive(Default)]
pub(super) struct Revocation {
    pub(super) node: NodeId,
    pub(super) epoch: i32,
    assigned: Vec<(TopicId, i32)>,
    /// The partitions that the member has reported, and that the response did not assign.
    pub(super) partitions: Vec<(TopicId, i32)>,
    /// When a heartbeat first had this result, and when one last did.
    pub(super) since: u64,
    pub(super) confirmed_at: u64,
}

struct Pending {
    owner: Owner,
    is_progress: bool,
    at: u64,
}

#[derive(Default)]
pub(super) struct Activities {
    all: BTreeMap<Owner, Activity>,
    pending: BTreeMap<RequestKey, Pending>,
}

pub(super) fn micros(ms: i32) -> u64 {
    u64::try_from(ms).unwrap_or(0) * 1_000
}

fn listed(topics: &[GroupHeartbeatTopic]) -> Vec<(TopicId, i32)> {
    let mut partitions = Vec::new();
    for topic in topics {
        partitions.extend(topic.partitions.iter().map(|index| (topic.topic_id, *index)));
    }
    partitions
}

fn owner_of(body: &RequestBody) -> Option<Owner> {
    let (group, member) = match body {
        RequestBody::JoinGroup(it) => (&it.group_id, &it.member_id),
        RequestBody::SyncGroup(it) => (&it.group_id, &it.member_id),
        RequestBody::Heartbeat(it) => (&it.group_id, &it.member_id),
        RequestBody::OffsetCommit(it) => (&it.group_id, &it.member_id),
        RequestBody::TxnOffsetCommit(it) => (&it.group_id, &it.member_id),
        RequestBody::ConsumerGroupHeartbeat(it) => (&it.group_id, &it.member_id),
        RequestBody::ShareGroupHeartbeat(it) => (&it.group_id, &it.member_id),
        RequestBody::InitProducerId(it) => return it.transactional_id.clone().map(Owner::TransactionalId),
        RequestBody::EndTxn(it) => return Some(Owner::TransactionalId(it.transactional_id.clone())),
        _ => return None,
    };
    Some(Owner::Member(group.clone(), member.clone()))
}

impl Activities {
    /// Returns `None` for an owner whose requests the oracles do not see, such as a tenant's group.
    pub(super) fn get(&self, owner: &Owner) -> Option<&Activity> {
        self.all.get(owner)
    }

    fn entry(&mut self, owner: &Owner) -> &mut Activity {
        self.all.entry(owner.clone()).or_default()
    }

    fn touch(&mut self, owner: &Owner, is_progress: bool, now: u64) {
        if let Owner::Member(group, _) = owner {
            self.touch(&Owner::Group(group.clone()), is_progress, now);
        }
        let activity = self.entry(owner);
        activity.active_at = now;
        if is_progress {
            activity.progressed_at = now;
        }
    }

    pub(super) fn on_request(&mut self, key: RequestKey, body: &RequestBody, now: u64) {
        let Some(owner) = owner_of(body) else { return };
        let is_progress = matches!(body, RequestBody::JoinGroup(_) | RequestBody::EndTxn(_));
        self.touch(&owner, is_progress, now);
        match body {
            RequestBody::JoinGroup(it) => {
                let group = self.entry(&Owner::Group(it.group_id.clone()));
                // Version 0 has only a session timeout.
                let rebalance_ms =
                    if it.rebalance_timeout_ms < 0 { it.session_timeout_ms } else { it.rebalance_timeout_ms };
                group.session_timeout = group.session_timeout.max(micros(it.session_timeout_ms));
                group.rebalance_timeout = group.rebalance_timeout.max(micros(rebalance_ms));
            }
            RequestBody::TxnOffsetCommit(it) => self.entry(&Owner::Group(it.group_id.clone())).has_transactions = true,
            RequestBody::ConsumerGroupHeartbeat(it) => {
                let group = self.entry(&Owner::Group(it.group_id.clone()));
                group.rebalance_timeout = group.rebalance_timeout.max(micros(it.rebalance_timeout_ms));
                if it.member_epoch == 0 {
                    group.upgraded_at = now;
                }
                let member = self.entry(&owner);
                member.is_revocation_current = false;
                if let Some(owned) = &it.topic_partitions {
                    member.owned = listed(owned);
                }
                member.progressed_at = now;
            }
            _ => {}
        }
        self.pending.insert(key, Pending { owner, is_progress, at: now });
    }

    pub(super) fn on_response(&mut self, key: RequestKey, body: &ResponseBody, now: u64) {
        let Some(Pending { mut owner, is_progress, at }) = self.pending.remove(&key) else { return };
        if let (Owner::Member(_, id), ResponseBody::JoinGroup(response)) = (&mut owner, body)
            && id.is_empty()
        {
            id.clone_from(&response.member_id);
        }
        self.touch(&owner, is_progress, now);
        let member = self.entry(&owner);
        // The oracle cannot tell in which order a broker has handled overlapping heartbeats.
        if let ResponseBody::ConsumerGroupHeartbeat(response) = body
            && member.progressed_at == at
        {
            member.on_heartbeat(key.0, response, now);
        }
    }

    /// Ends the requests of a broker's connection, or of all its connections.
    pub(super) fn on_close(&mut self, node: NodeId, conn: Option<ConnId>, now: u64) {
        let is_closed = |key: &&RequestKey| key.0 == node && conn.is_none_or(|conn| conn == key.1);
        let closed: Vec<RequestKey> = self.pending.keys().filter(is_closed).copied().collect();
        for key in closed {
            if let Some(Pending { owner, is_progress, .. }) = self.pending.remove(&key) {
                self.touch(&owner, is_progress, now);
            }
        }
    }
}

impl Activity {
    fn on_heartbeat(&mut self, node: NodeId, response: &ConsumerGroupHeartbeatResponse, now: u64) {
        let (0, Some(assignment)) = (response.error_code, &response.assignment) else { return };
        let assigned = listed(&assignment.topic_partitions);
        let mut partitions = self.owned.clone();
        partitions.retain(|partition| !assigned.contains(partition));
        let epoch = response.member_epoch;
        let last = &self.revocation;
        let is_same =
            last.node == node && last.epoch == epoch && last.assigned == assigned && last.partitions == partitions;
        let since = if is_same { last.since } else { now };
        self.revocation = Revocation { node, epoch, assigned, partitions, since, confirmed_at: now };
        self.is_revocation_current = true;
    }
}
