//! ConsumerGroupHeartbeat and ShareGroupHeartbeat: members join, change their subscriptions, reconcile and leave.
//!
//! A request is validated completely before it changes anything.

use std::sync::Arc;

use super::{
    Accepted, Assigning, Env, Group, Heartbeat, JOIN_EPOCH, LEAVE_EPOCH, MEMBER_ID_BYTES_MAX, Output, PATTERNS_MAX,
    Reply, STATIC_LEAVE_EPOCH,
};
use crate::collections::CollectTree;
use crate::controller::image::Rejection;
use crate::coordinator::groups::classic::Ticket;
use crate::coordinator::groups::entries::{Assignment, Entry, Member, Owned};
use crate::coordinator::groups::kind::GroupType;
use crate::coordinator::groups::limit::Limit;
use crate::coordinator::groups::pattern;
use crate::coordinator::groups::state::member_bytes;
use crate::kafka::ErrorCode;
use crate::limits::CONSUMER_GROUP_BYTES_MAX;
use crate::time::Duration;

/// The maximum size of the topic names of one member. Every change to the member writes all of them again.
const SUBSCRIPTION_BYTES_MAX: usize = 1024 * 1024;

/// A change to a member that has passed validation.
pub(super) struct Update {
    pub(super) id: String,
    /// The id of the static member that this one replaces.
    pub(super) replaces: Option<String>,
    /// `None` if the member's details are unchanged.
    pub(super) member: Option<Member>,
}

impl Heartbeat {
    /// The member's details after this request, or `None` if it leaves them as they are.
    fn applied_to(&self, old: Option<&Member>) -> Option<Member> {
        if self.epoch != JOIN_EPOCH && old.is_some_and(|old| self.agrees_with(old)) {
            return None;
        }
        // A join states the whole subscription, also if it takes over from a static member with another one.
        let base = if self.epoch == JOIN_EPOCH { None } else { old.cloned() };
        let base = base.unwrap_or_default();
        let member = Member {
            instance: self.instance.clone().or_else(|| old?.instance.clone()),
            rack: self.rack.clone().or(base.rack),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            topics: self.topics.clone().unwrap_or(base.topics),
            pattern: self.pattern.clone().unwrap_or(base.pattern),
            rebalance_timeout_ms: self.rebalance_timeout_ms.unwrap_or(base.rebalance_timeout_ms),
            assignor: self.assignor.clone().or(base.assignor),
            classic: None,
        };
        (old != Some(&member)).then_some(member)
    }

    /// Whether each field that the request has equals the member's. The time depends only on the request's size.
    fn agrees_with(&self, member: &Member) -> bool {
        let names =
            [(&self.instance, &member.instance), (&self.rack, &member.rack), (&self.assignor, &member.assignor)];
        names.into_iter().all(|(sent, stored)| sent.is_none() || sent == stored)
            && self.pattern.as_ref().is_none_or(|pattern| *pattern == member.pattern)
            && self.topics.as_ref().is_none_or(|topics| *topics == member.topics)
            && self.rebalance_timeout_ms.is_none_or(|timeout| timeout == member.rebalance_timeout_ms)
            && self.client_id == member.client_id
            && self.client_host == member.client_host
            && member.classic.is_none()
    }

    /// Whether the request has every field, as it does after the client has seen an error.
    fn is_full(&self, kind: GroupType) -> bool {
        let has_subscription = self.topics.is_some() || self.pattern.is_some();
        has_subscription && (kind == GroupType::Share || (self.rebalance_timeout_ms.is_some() && self.owned.is_some()))
    }
}

impl Group {
    /// Handles a heartbeat whose fields are valid by themselves.
    pub(crate) fn heartbeat(&mut self, env: &Env<'_>, ticket: Ticket, request: &Heartbeat, out: &mut Output) {
        let result = if request.epoch <= LEAVE_EPOCH {
            self.leave(env, request, out)
        } else {
            self.validate(env, request, out).map(|update| self.accept(env, request, update, out))
        };
        match result {
            Err(rejection) if rejection.error == ErrorCode::CoordinatorNotAvailable => {
                out.replies.push((ticket, Reply::Heartbeat(Err(rejection))));
            }
            // The reason may be a change to another member that is not applied yet.
            Err(rejection) => self.reply(env, ticket, None, Reply::Heartbeat(Err(rejection)), out),
            Ok(accepted) => self.reply(env, ticket, Some(&request.member), Reply::Heartbeat(Ok(accepted)), out),
        }
    }

    pub(super) fn validate(&self, env: &Env<'_>, request: &Heartbeat, out: &mut Output) -> Result<Update, Rejection> {
        let replaces = if request.epoch == JOIN_EPOCH {
            self.validate_join(request)?
        } else {
            self.validate_identity(env, &request.member, request.instance.as_deref())?;
            self.validate_epoch(request)?;
            None
        };
        let old = self.state.members().get(replaces.as_ref().unwrap_or(&request.member));
        let update = Update { id: request.member.clone(), replaces, member: request.applied_to(old.map(Arc::as_ref)) };
        self.validate_update(env, &update, out)?;
        Ok(update)
    }

    /// Returns the id of the static member that a joining member replaces.
    fn validate_join(&self, request: &Heartbeat) -> Result<Option<String>, Rejection> {
        let Some(instance) = &request.instance else { return Ok(None) };
        // The same id joins again if it was fenced, or missed the response to its first request.
        let Some(holder) = self.state.id_of_instance(instance).filter(|id| **id != request.member) else {
            return Ok(None);
        };
        let has_left = self.state.assignment(holder).is_some_and(|it| it.epoch == STATIC_LEAVE_EPOCH);
        // A classic static member stops without leaving.
        let is_classic = self.state.members().get(holder).is_some_and(|member| member.classic.is_some());
        if (has_left || is_classic) && !self.state.members().contains_key(&request.member) {
            return Ok(Some(holder.clone()));
        }
        let message = format!("Instance id {instance} is in use by member {holder}. Stop that consumer first.");
        Err(Rejection::new(ErrorCode::UnreleasedInstanceId, message))
    }

    /// Checks that a member exists, and holds the instance id if the request has one.
    pub(super) fn validate_identity(&self, env: &Env<'_>, id: &str, instance: Option<&str>) -> Result<(), Rejection> {
        match instance.map(|instance| (instance, self.state.id_of_instance(instance))) {
            Some((instance, None)) => {
                Err(Rejection::new(ErrorCode::UnknownMemberId, format!("Instance id {instance} is unknown.")))
            }
            Some((instance, Some(holder))) if holder != id => {
                let message = format!("Member {id} with instance id {instance} was replaced by member {holder}.");
                Err(Rejection::new(ErrorCode::FencedInstanceId, message))
            }
            _ if self.state.members().contains_key(id) => Ok(()),
            _ => {
                let message = format!("Member {id} is not a member of group {}.", env.name);
                Err(Rejection::new(ErrorCode::UnknownMemberId, message))
            }
        }
    }

    /// Accepts the member's epoch. Also accepts its previous one if it owns nothing that it should not, because the
    /// response with the new epoch may have been lost.
    fn validate_epoch(&self, request: &Heartbeat) -> Result<(), Rejection> {
        let Some(current) = self.state.assignment(&request.member) else { return Ok(()) };
        let owns_subset = self.state.kind() == GroupType::Share
            || request.owned.as_ref().is_some_and(|owned| owned.iter().all(|it| current.assigned.contains_key(it)));
        let missed_response = request.epoch == current.previous_epoch && request.epoch < current.epoch && owns_subset;
        if request.epoch == current.epoch || missed_response {
            return Ok(());
        }
        let message = format!(
            "The member sent epoch {}, but its epoch is {}. It must give up its partitions and join again.",
            request.epoch, current.epoch
        );
        Err(Rejection::new(ErrorCode::FencedMemberEpoch, message))
    }

    /// Checks a member's new details against the group's limits.
    pub(super) fn validate_update(&self, env: &Env<'_>, update: &Update, out: &mut Output) -> Result<(), Rejection> {
        let old_id = update.replaces.as_ref().unwrap_or(&update.id);
        let old = self.state.members().get(old_id);
        let replaced = if *old_id == update.id { None } else { old.map(Arc::as_ref) };
        let Some(member) = update.member.as_ref().or(replaced) else {
            return Ok(());
        };
        let mut exceeds = |limit, message: String| {
            out.limit = Some(limit);
            Err(Rejection::new(ErrorCode::GroupMaxSizeReached, message))
        };
        let count = self.state.members().len() + usize::from(old.is_none());
        if old.is_none() && count > env.config.size_max {
            let message = format!("The group has reached its limit of {} members.", env.config.size_max);
            return exceeds(Limit::ModernMembers(self.state.kind()), message);
        }
        let others = self.state.member_bytes() - old.map_or(0, |old| member_bytes(old_id, old));
        let bytes = others + member_bytes(&update.id, member) + 3 * count * env.name.len();
        if bytes > CONSUMER_GROUP_BYTES_MAX || update.id.len() > MEMBER_ID_BYTES_MAX {
            let message =
                format!("The group's members and subscriptions would exceed {CONSUMER_GROUP_BYTES_MAX} bytes.");
            return exceeds(Limit::MetadataBytes, message);
        }
        // A member of a converted classic group keeps a larger subscription.
        let names: usize = member.topics.iter().map(String::len).sum();
        if names > SUBSCRIPTION_BYTES_MAX && old.is_none_or(|old| old.topics != member.topics) {
            let message =
                format!("The subscribed topic names have {names} bytes, and the limit is {SUBSCRIPTION_BYTES_MAX}.");
            return Err(Rejection::new(ErrorCode::GroupMaxSizeReached, message));
        }
        if !member.pattern.is_empty() && self.state.subscribers_of_pattern(&member.pattern) == 0 {
            pattern::compile(&member.pattern)?;
            if self.state.pattern_count() >= PATTERNS_MAX {
                return exceeds(
                    Limit::Patterns,
                    format!("The group has reached its limit of {PATTERNS_MAX} patterns."),
                );
            }
        }
        if old.is_none() && self.is_stalled(env) {
            return Err(Rejection::new(ErrorCode::CoordinatorNotAvailable, "The coordinator cannot write to its log."));
        }
        Ok(())
    }

    fn accept(&mut self, env: &Env<'_>, request: &Heartbeat, update: Update, out: &mut Output) -> Accepted {
        let id = &request.member;
        let resubscribed = self.update_member(env, update, out);
        self.update_pattern(env, id, request.topics_version, out);
        self.update_target(env, out);
        // A member that has missed an epoch gets it before the next one, or a second lost response would fence it.
        let is_behind =
            request.epoch != JOIN_EPOCH && self.state.assignment(id).is_some_and(|it| it.epoch != request.epoch);
        let has_changed = !is_behind && self.reconcile(env, id, request.owned.as_ref(), resubscribed);
        // A response on another connection, or from another coordinator, may not have arrived.
        let is_informed = self.sessions.set_informed(id, Some(request.conn)) == Some(request.conn);
        let needs_all = request.epoch == JOIN_EPOCH || request.is_full(self.state.kind());
        let current = self.state.assignment(id).expect("every member has an assignment");
        let sends_assignment = has_changed || is_behind || needs_all || !is_informed;
        // librdkafka uses this as its timeout, so on a slow link a shorter one for waiting members would stop them.
        let interval = env.config.heartbeat_interval;
        let assignment = sends_assignment.then(|| current.assigned.keys().copied().collect_set());
        Accepted { member: id.clone(), epoch: current.epoch, interval, assignment }
    }

    /// Stores a member's details, renews its session and updates the group epoch. Returns whether its subscription
    /// changed.
    pub(super) fn update_member(&mut self, env: &Env<'_>, update: Update, out: &mut Output) -> bool {
        let Update { id, replaces, member } = update;
        if let Some(old_id) = replaces {
            self.replace_static(&old_id, &id);
        }
        let mut resubscribed = false;
        let mut needs_target = false;
        if let Some(member) = member.map(Arc::new) {
            let old = self.state.members().get(&id).cloned().unwrap_or_default();
            let has_new_pattern = member.pattern != old.pattern;
            // The epoch for a pattern that is not evaluated yet begins when its matches are stored.
            let is_evaluated = member.pattern.is_empty() || self.state.patterns().contains_key(&member.pattern);
            resubscribed = member.topics != old.topics || has_new_pattern;
            needs_target = member.topics != old.topics || (has_new_pattern && is_evaluated);
            let assignor = self.assignor(env);
            self.put(Entry::Member(id.clone(), Some(member)));
            needs_target |= self.assignor(env) != assignor && self.state.subscribed_topics().next().is_some();
            self.release_pattern(&old.pattern);
            if self.state.assignment(&id).is_none() {
                let first = Assignment { previous_epoch: -1, ..Assignment::default() };
                self.put(Entry::Assignment(id.clone(), Some(Arc::new(first))));
            }
        }
        self.renew_session(env, &id);
        self.update_epoch(env, needs_target, out);
        resubscribed
    }

    /// Moves the details, target and partitions of a static member to a new member id. The group does not rebalance.
    fn replace_static(&mut self, old_id: &str, id: &str) {
        let target = self.state.target(old_id).cloned();
        let current = self.state.assignment(old_id).map(|old| {
            let first = Assignment { progress: old.progress, ..Assignment::default() };
            Arc::new(Assignment { assigned: from_start(&old.assigned), revoking: from_start(&old.revoking), ..first })
        });
        let member = self.delete_member(old_id);
        self.put(Entry::Member(id.to_owned(), member));
        self.put(Entry::Target(id.to_owned(), target));
        self.put(Entry::Assignment(id.to_owned(), current));
        if self.assigning == Assigning::Computing {
            self.assigning = Assigning::Obsolete;
        }
    }

    fn leave(&mut self, env: &Env<'_>, request: &Heartbeat, out: &mut Output) -> Result<Accepted, Rejection> {
        let id = &request.member;
        self.validate_identity(env, id, request.instance.as_deref())?;
        match self.state.assignment(id) {
            Some(current) if request.epoch == STATIC_LEAVE_EPOCH => {
                let left = Assignment {
                    epoch: STATIC_LEAVE_EPOCH,
                    assigned: from_start(&current.assigned),
                    revoking: Owned::new(),
                    ..**current
                };
                self.put(Entry::Assignment(id.clone(), Some(Arc::new(left))));
                // The partitions stay reserved for one session timeout.
                self.sessions.end_step(id);
                self.renew_session(env, id);
            }
            Some(_) | None => self.remove_members(env, std::slice::from_ref(id), out),
        }
        Ok(Accepted { member: id.clone(), epoch: request.epoch, interval: Duration::ZERO, assignment: None })
    }
}

/// The same partitions with assignment epoch 0, so that the next member of an instance has held them from its start.
fn from_start(owned: &Owned) -> Owned {
    owned.keys().map(|partition| (*partition, 0)).collect_map()
}
