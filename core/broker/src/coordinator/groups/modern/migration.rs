//! Converts a running classic group to a consumer group, and back.
//!
//! One write replaces the whole membership, so no replica and no checkpoint ever has parts of both types (KAFKA-21102,
//! KAFKA-21117). Committed and pending offsets are not part of it.

use std::sync::Arc;

use super::classic_members::member_of;
use super::{Env, Group, Heartbeat, MEMBER_ID_BYTES_MAX, Output};
use crate::collections::CollectTree;
use crate::controller::image::Rejection;
use crate::coordinator::groups::classic::{self, ExportedMember};
use crate::coordinator::groups::entries::{Assignment, Entry, GroupEpoch, Progress, TargetEpoch};
use crate::coordinator::groups::kind::GroupType;
use crate::coordinator::groups::partitions::Partitions;
use crate::coordinator::groups::records::{GroupMember, GroupMetadata};
use crate::coordinator::groups::state::FIRST_EPOCH;
use crate::coordinator::groups::subscription::{CONSUMER, Subscription, encode_assignment, parse_assignment, resolve};
use crate::id::Index;
use crate::kafka::ErrorCode;
use crate::time::Timestamp;

impl Group {
    /// Builds the consumer group that replaces a classic group with members when `request` joins it.
    ///
    /// # Errors
    ///
    /// GROUP_ID_NOT_FOUND if the group cannot be converted, or the error for the request. The classic group goes on.
    pub(crate) fn upgrade(env: &Env<'_>, old: &classic::Group, request: &Heartbeat) -> Result<Self, Rejection> {
        let refuse = |reason: &str| {
            let message = format!("Cannot upgrade classic group {} to a consumer group: {reason}.", env.name);
            Rejection::new(ErrorCode::GroupIdNotFound, message)
        };
        if !env.config.may_upgrade {
            return Err(refuse("group.consumer.migration.policy does not allow it"));
        }
        if old.protocol().0 != CONSUMER {
            return Err(refuse("its members are not consumers"));
        }
        if old.size() > env.config.size_max {
            return Err(refuse("it has more members than group.consumer.max.size"));
        }
        let (generation, members) = old.export();
        let epoch = generation.max(FIRST_EPOCH);
        let mut group = Self::new(GroupType::Consumer);
        // The hash differs from that of any subscribed topic, so the first heartbeat begins a new epoch.
        group.put(Entry::Epoch(Some(GroupEpoch { epoch, hash: 0, image: Index(0), since: env.wall })));
        group.put(Entry::TargetEpoch(Some(TargetEpoch { epoch, computed_at: Timestamp(0) })));
        for member in &members {
            group.add_classic(env, member, generation, old.is_stable()).map_err(refuse)?;
        }
        group.validate(env, request, &mut Output::default())?;
        Ok(group)
    }

    fn add_classic(
        &mut self,
        env: &Env<'_>,
        ExportedMember { join, assignment }: &ExportedMember,
        generation: i32,
        is_stable: bool,
    ) -> Result<(), &'static str> {
        const MALFORMED: &str = "the subscription or assignment of a member is malformed";
        let id = &join.identity.member;
        if id.len() > MEMBER_ID_BYTES_MAX {
            return Err("the id of a member is too long");
        }
        let subscription = join.protocols.first().and_then(|(_, data)| Subscription::parse(data)).ok_or(MALFORMED)?;
        // A cooperative member may still own partitions of an earlier generation.
        let claimed = resolve(env.image, &subscription.owned);
        let assigned: Partitions = if assignment.is_empty() && !is_stable {
            claimed.iter().copied().filter(|partition| self.state.holders(*partition) == 0).collect_set()
        } else if assignment.is_empty() {
            Partitions::new()
        } else {
            let (topics, has_user_data) = parse_assignment(assignment).ok_or(MALFORMED)?;
            if has_user_data {
                return Err("it uses a custom assignor");
            }
            resolve(env.image, &topics)
        };
        let revoking: Vec<_> = claimed.difference(&assigned).map(|partition| (*partition, generation)).collect();
        let current = Assignment {
            epoch: generation,
            previous_epoch: generation,
            progress: if revoking.is_empty() { Progress::Stable } else { Progress::Unrevoked },
            assigned: assigned.iter().map(|partition| (*partition, generation)).collect_map(),
            revoking: revoking.into_iter().collect_map(),
        };
        self.put(Entry::Member(id.clone(), Some(Arc::new(member_of(join, subscription)))));
        self.put(Entry::Target(id.clone(), Some(Arc::new(assigned))));
        self.put(Entry::Assignment(id.clone(), Some(Arc::new(current))));
        self.renew_session(env, id);
        Ok(())
    }

    /// The classic group that replaces this one, if only classic members are left. It has no leader, which makes it
    /// rebalance under any coordinator that loads it.
    pub(super) fn downgrade(&self, env: &Env<'_>) -> Option<GroupMetadata> {
        let members = self.state.members();
        let is_classic = self.state.classic_members() == members.len() && members.len() <= env.config.classic_size_max;
        if !is_classic || !env.config.may_downgrade {
            return None;
        }
        let mut offered = members.values().next()?.classic.as_ref()?.protocols.iter().map(|(name, _)| name);
        let protocol = offered.find(|name| self.state.all_classic_members_support(name))?;
        let mut converted = Vec::new();
        // The epoch that the members know. The group epoch may have risen since, as it does when a member leaves.
        let mut generation = 0;
        for (id, member) in members {
            let classic = member.classic.as_ref()?;
            let current = self.state.assignment(id)?;
            let (_, subscription) = classic.protocols.iter().find(|(name, _)| name == protocol)?;
            generation = generation.max(current.epoch);
            converted.push(GroupMember {
                id: id.clone(),
                instance: member.instance.clone(),
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                session_timeout_ms: classic.session_timeout_ms,
                subscription: subscription.clone(),
                assignment: encode_assignment(env.image, subscription, current.assigned.keys().copied()),
            });
        }
        Some(GroupMetadata {
            protocol_type: CONSUMER.to_owned(),
            generation,
            protocol: Some(protocol.clone()),
            leader: None,
            since: env.wall,
            members: converted,
        })
    }
}
