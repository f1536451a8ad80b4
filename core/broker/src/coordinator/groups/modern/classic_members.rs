//! Serves JoinGroup, SyncGroup, Heartbeat and LeaveGroup in a consumer group, so that its members can change protocols
//! one at a time.
//!
//! Each classic member rebalances alone, and none is the group leader. A JoinGroup reconciles the member, and its epoch
//! is the generation. A Heartbeat returns REBALANCE_IN_PROGRESS whenever it has another step to take.

use bytes::Bytes;

use super::heartbeat::Update;
use super::{Env, Group, Output, Reply};
use crate::collections::CollectTree;
use crate::coordinator::groups::classic::{self, Event, Join, Joined, Sync};
use crate::coordinator::groups::entries::{Assignment, ClassicMember, Member, Progress};
use crate::coordinator::groups::kind::GroupType;
use crate::coordinator::groups::limit::Limit;
use crate::coordinator::groups::subscription::{CONSUMER, Subscription, encode_assignment, resolve};
use crate::coordinator::groups::write::Identity;
use crate::event::Missed;
use crate::kafka::ErrorCode;
use crate::limits::GROUP_PROTOCOLS_MAX;
use crate::time::Duration;

/// The details of a consumer that sent `join`. `subscription` is its metadata for its first protocol.
pub(super) fn member_of(join: &Join, subscription: Subscription) -> Member {
    let millis = |duration: Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
    // Copy the bytes: a slice would keep the whole request buffer alive.
    let protocols = join.protocols.iter().map(|(name, data)| (name.clone(), Bytes::copy_from_slice(data))).collect();
    Member {
        instance: join.identity.instance.clone(),
        rack: subscription.rack,
        client_id: join.client_id.clone(),
        client_host: join.client_host.clone(),
        topics: subscription.topics.into_iter().collect_set(),
        pattern: String::new(),
        rebalance_timeout_ms: millis(join.rebalance_timeout),
        assignor: None,
        classic: Some(ClassicMember { session_timeout_ms: millis(join.session_timeout), protocols }),
    }
}

impl Group {
    /// Handles an event of the classic protocol.
    pub(crate) fn handle_classic(&mut self, env: &Env<'_>, event: Event, out: &mut Output) {
        let (ticket, member, result) = match event {
            Event::Join(ticket, join) => {
                let id = if join.identity.member.is_empty() { &join.new_member_id } else { &join.identity.member };
                (ticket, Some(id.clone()), self.join_classic(env, id, &join, out))
            }
            Event::Sync(ticket, sync) => {
                (ticket, Some(sync.identity.member.clone()), self.sync_classic(env, &sync, out))
            }
            Event::Heartbeat { ticket, identity, generation } => {
                let result = self.heartbeat_classic(env, &identity, generation, out);
                (ticket, Some(identity.member), result)
            }
            Event::Leave { ticket, members } => (ticket, None, self.leave_classic(env, members, out)),
            Event::Committed { .. } | Event::Closed(_) => return,
        };
        let reply = Reply::Classic(result.unwrap_or_else(classic::Reply::Rejected));
        self.reply(env, ticket, member.as_deref(), reply, out);
    }

    fn join_classic(
        &mut self,
        env: &Env<'_>,
        id: &str,
        join: &Join,
        out: &mut Output,
    ) -> Result<classic::Reply, ErrorCode> {
        if join.protocols.len() > GROUP_PROTOCOLS_MAX {
            out.limit = Some(Limit::Protocols);
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let is_allowed =
            self.state.kind() == GroupType::Consumer && (env.config.may_upgrade || env.config.may_downgrade);
        let is_shared = join.protocols.iter().any(|(name, _)| self.state.all_classic_members_support(name));
        let is_consistent = is_allowed && is_shared && join.protocol_type == CONSUMER;
        let first = if is_consistent { join.protocols.first() } else { None };
        let (protocol, metadata) = first.ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let subscription = Subscription::parse(metadata).ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let owned = resolve(env.image, &subscription.owned);
        let replaces = match &join.identity.instance {
            Some(instance) if join.identity.member.is_empty() => self.state.id_of_instance(instance).cloned(),
            Some(instance) => self.validate_identity(env, id, Some(instance)).map(|()| None).map_err(|it| it.error)?,
            None => None,
        };
        let member = member_of(join, subscription);
        let is_unchanged = self.state.members().get(id).is_some_and(|old| **old == member);
        let update = Update { id: id.to_owned(), replaces, member: (!is_unchanged).then_some(member) };
        self.validate_update(env, &update, out).map_err(|rejection| rejection.error)?;
        if join.identity == Identity::default() && join.requires_member_id {
            return Ok(classic::Reply::IdRequired(id.to_owned()));
        }
        let resubscribed = self.update_member(env, update, out);
        self.update_target(env, out);
        self.reconcile(env, id, Some(&owned), resubscribed);
        self.sessions.end_step(id);
        self.await_member(env, id, Missed::Assignment);
        Ok(classic::Reply::Joined(Box::new(Joined {
            member: id.to_owned(),
            generation: self.state.assignment(id).map_or(0, |it| it.epoch),
            protocol_type: CONSUMER.to_owned(),
            protocol: protocol.clone(),
            leader: String::new(),
            members: Vec::new(),
            skip_assignment: false,
        })))
    }

    /// Checks the identity and generation of a classic member. Then renews its session and updates the group.
    fn accept_classic(
        &mut self,
        env: &Env<'_>,
        identity: &Identity,
        generation: i32,
        out: &mut Output,
    ) -> Result<(), ErrorCode> {
        self.validate_identity(env, &identity.member, identity.instance.as_deref()).map_err(|it| it.error)?;
        let (_, current) = self.classic_member(&identity.member)?;
        if current.epoch != generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        self.renew_session(env, &identity.member);
        self.update_epoch(env, false, out);
        self.update_target(env, out);
        Ok(())
    }

    fn classic_member(&self, id: &str) -> Result<(&ClassicMember, &Assignment), ErrorCode> {
        let classic = self.state.members().get(id).and_then(|member| member.classic.as_ref());
        classic.zip(self.state.assignment(id).map(|it| &**it)).ok_or(ErrorCode::UnknownMemberId)
    }

    fn sync_classic(&mut self, env: &Env<'_>, sync: &Sync, out: &mut Output) -> Result<classic::Reply, ErrorCode> {
        let id = &sync.identity.member;
        self.accept_classic(env, &sync.identity, sync.generation, out)?;
        let (classic, current) = self.classic_member(id)?;
        let (protocol_type, protocol) = &sync.protocol;
        let named = classic.protocols.iter().find(|(name, _)| protocol.as_ref().is_none_or(|it| it == name));
        let named = if protocol_type.as_ref().is_none_or(|it| it == CONSUMER) { named } else { None };
        let (protocol, metadata) = named.ok_or(ErrorCode::InconsistentGroupProtocol)?;
        // A member that has partitions to revoke needs its assignment first, and then rejoins by itself.
        if current.epoch != self.state.target_epoch() && current.progress != Progress::Unrevoked {
            self.await_member(env, id, Missed::Join);
            return Err(ErrorCode::RebalanceInProgress);
        }
        let assignment = encode_assignment(env.image, metadata, current.assigned.keys().copied());
        let reply =
            classic::Reply::Assigned { protocol_type: CONSUMER.to_owned(), protocol: protocol.clone(), assignment };
        self.sessions.end_step(id);
        Ok(reply)
    }

    fn heartbeat_classic(
        &mut self,
        env: &Env<'_>,
        identity: &Identity,
        generation: i32,
        out: &mut Output,
    ) -> Result<classic::Reply, ErrorCode> {
        self.accept_classic(env, identity, generation, out)?;
        let (_, current) = self.classic_member(&identity.member)?;
        let has_step = match current.progress {
            Progress::Stable => false,
            Progress::Unrevoked => true,
            Progress::Unreleased => self.are_released(&identity.member, current),
        };
        if has_step || current.epoch != self.state.target_epoch() {
            self.await_member(env, &identity.member, Missed::Join);
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(classic::Reply::HeartbeatOk)
    }

    /// Removes members of either protocol. Admin clients identify a static member by its instance id alone.
    fn leave_classic(
        &mut self,
        env: &Env<'_>,
        members: Vec<Identity>,
        out: &mut Output,
    ) -> Result<classic::Reply, ErrorCode> {
        if self.state.kind() == GroupType::Share {
            return Err(ErrorCode::UnknownMemberId);
        }
        let mut ids = Vec::new();
        let mut results = Vec::new();
        for identity in members {
            let holder = identity.instance.as_deref().and_then(|instance| self.state.id_of_instance(instance));
            let id = if identity.member.is_empty() { holder.unwrap_or(&identity.member) } else { &identity.member };
            let error = match self.validate_identity(env, id, identity.instance.as_deref()) {
                Ok(()) => {
                    ids.push(id.clone());
                    ErrorCode::None
                }
                Err(rejection) => rejection.error,
            };
            results.push((identity, error));
        }
        self.remove_members(env, &ids, out);
        Ok(classic::Reply::Left(results))
    }
}
