//! JoinGroup handling: admits members, completes the join phase of a rebalance, and replaces restarted static members
//! (KIP-345).

use bytes::Bytes;

use super::members::{Member, Profile, Session};
use super::{Group, Join, Joined, Output, PendingChange, Phase, Reply, Ticket};
use crate::collections::count_each;
use crate::coordinator::groups::limit::Limit;
use crate::coordinator::groups::write::Identity;
use crate::event::Missed;
use crate::kafka::ErrorCode;
use crate::limits::{CONSUMER_GROUP_BYTES_MAX, GROUP_PROTOCOLS_MAX, PENDING_MEMBER_IDS_MAX};
use crate::mutants::Mutant;
use crate::time::{Duration, Instant, Timestamp};

impl Join {
    fn profile(&self) -> Profile {
        Profile {
            instance: self.identity.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            session_timeout: self.session_timeout,
            rebalance_timeout: self.rebalance_timeout,
            protocols: self.protocols.clone(),
        }
    }
}

impl Group {
    pub(super) fn join(&mut self, now: Instant, wall: Timestamp, ticket: Ticket, join: Join, out: &mut Output) {
        let instance = join.identity.instance.as_deref();
        let old_id = instance.and_then(|instance| self.members.id_of_instance(instance)).cloned();
        if let Err(error) = self.validate_join(&join, old_id.as_deref(), out) {
            return out.reject(ticket, error);
        }
        if !join.identity.member.is_empty() {
            // Pending ids are issued only to dynamic members.
            return match instance.is_none() && self.pending.remove(&join.identity.member) {
                true => self.add(now, ticket, join, out),
                false => self.rejoin(now, ticket, join, out),
            };
        }
        match old_id {
            Some(old_id) => self.replace_static(now, wall, ticket, &old_id, join, out),
            None if join.requires_member_id && instance.is_none() => {
                if self.pending.len() >= self.config.size_max.min(PENDING_MEMBER_IDS_MAX) {
                    // Most pending ids are never used, so evict the one that expires first. A consumer whose pending
                    // member id was evicted requests a new one.
                    self.pending.remove_first();
                    out.limit = Some(Limit::PendingIds);
                }
                self.pending.insert(join.new_member_id.clone(), now + join.session_timeout);
                out.replies.push((ticket, Reply::IdRequired(join.new_member_id)));
            }
            None => self.add(now, ticket, join, out),
        }
    }

    /// Checks that the group has capacity for the consumer, and that all members share a protocol with it. `old_id` is
    /// the id of the static member that it replaces.
    fn validate_join(&self, join: &Join, old_id: Option<&str>, out: &mut Output) -> Result<(), ErrorCode> {
        let mut exceeds = |limit, error| {
            out.limit = Some(limit);
            Err(error)
        };
        if join.protocols.len() > GROUP_PROTOCOLS_MAX {
            return exceeds(Limit::Protocols, ErrorCode::InconsistentGroupProtocol);
        }
        let current = self.members.get(old_id.unwrap_or(&join.identity.member));
        if current.is_none() && self.members.len() >= self.config.size_max {
            return exceeds(Limit::Members, ErrorCode::GroupMaxSizeReached);
        }
        let others = self.members.bytes() - current.map_or(0, |member| member.profile.bytes());
        if others + join.profile().bytes() > CONSUMER_GROUP_BYTES_MAX {
            // Group metadata that is too large to write would be retried forever.
            return exceeds(Limit::MetadataBytes, ErrorCode::GroupMaxSizeReached);
        }
        // As in Kafka, a member that rejoins must also share a protocol with its own previous request.
        let is_compatible = match self.members.is_empty() {
            true => !join.protocol_type.is_empty() && !join.protocols.is_empty(),
            false => {
                join.protocol_type == self.protocol_type
                    && join.protocols.iter().any(|(name, _)| self.members.all_support(name))
            }
        };
        if is_compatible { Ok(()) } else { Err(ErrorCode::InconsistentGroupProtocol) }
    }

    /// Adds a new member and starts a rebalance.
    fn add(&mut self, now: Instant, ticket: Ticket, join: Join, out: &mut Output) {
        let knows_id = !join.identity.member.is_empty();
        let id = if knows_id { join.identity.member.clone() } else { join.new_member_id.clone() };
        self.update(now, &id, join, Bytes::new(), knows_id);
        self.prepare_rebalance(now, out);
        if let Phase::PreparingRebalance { earliest, until } = &mut self.phase
            && *earliest > now
        {
            // In a new group, each arrival extends the initial delay, because more members may follow.
            *earliest = (now + self.config.delay).min(*until);
        }
        self.park(&id, ticket, out);
    }

    /// Handles a JoinGroup from a consumer that already has a member id.
    fn rejoin(&mut self, now: Instant, ticket: Ticket, join: Join, out: &mut Output) {
        if let Err(error) = self.members.validate(&join.identity) {
            return out.reject(ticket, error);
        }
        let id = join.identity.member.clone();
        let member = &self.members[&id];
        // Test for a subset: a member loaded from the group table has only the selected protocol.
        let same_protocols = member.profile.protocols.iter().all(|known| join.protocols.contains(known))
            || self.config.mutants.planted(Mutant::NewSubscriptionIgnored);
        let mut is_leader = self.leader.as_ref() == Some(&id);
        if self.config.mutants.planted(Mutant::LeaderRejoinIgnored) {
            is_leader = false;
        }
        let assignment = member.session.assignment.clone();
        self.update(now, &id, join, assignment, true);
        let keeps_generation = match self.phase {
            Phase::Empty | Phase::PreparingRebalance { .. } => false,
            // The member missed its JoinGroup response, so send it again.
            Phase::CompletingRebalance => same_protocols,
            // The group leader rejoins in order to trigger a new assignment.
            Phase::Stable => same_protocols && !is_leader,
        };
        if keeps_generation {
            let joined = self.joined(&id);
            return out.replies.push((ticket, Reply::Joined(Box::new(joined))));
        }
        self.prepare_rebalance(now, out);
        self.park(&id, ticket, out);
    }

    /// Gives a restarted static member a new member id and fences the old one. Avoids a rebalance if the group is
    /// stable and the selected protocol stays the same.
    fn replace_static(
        &mut self,
        now: Instant,
        wall: Timestamp,
        ticket: Ticket,
        old_id: &str,
        join: Join,
        out: &mut Output,
    ) {
        let Some(member) = self.members.remove(old_id) else { return };
        member.session.tickets().for_each(|ticket| out.reject(ticket, ErrorCode::FencedInstanceId));
        let (id, supports_skip_assignment, leader) =
            (join.new_member_id.clone(), join.supports_skip_assignment, self.leader.clone());
        let is_leader = leader.as_deref() == Some(old_id);
        if is_leader {
            self.leader = Some(id.clone());
        }
        self.update(now, &id, join, member.session.assignment, false);
        if self.phase != Phase::Stable || self.choose_protocol() != self.protocol {
            // The group leader may be computing an assignment for the old id, so all members must rejoin.
            self.prepare_rebalance(now, out);
            return self.park(&id, ticket, out);
        }
        self.members.update(&id, |session| session.knows_id = true);
        let mut joined = self.joined(&id);
        if is_leader && supports_skip_assignment {
            joined.skip_assignment = true;
        } else if is_leader {
            // Report the old id as the leader. Otherwise the member would compute an assignment that is never
            // distributed.
            (joined.leader, joined.members) = (leader.unwrap_or_default(), Vec::new());
        }
        if self.config.mutants.planted(Mutant::MemberSwapUnsaved) {
            return out.replies.push((ticket, Reply::Joined(Box::new(joined))));
        }
        self.change(PendingChange::Replacement(Some(ticket), Box::new(joined)), now, wall, out);
    }

    /// Parks a JoinGroup until the next generation starts. An earlier JoinGroup of the same member is rejected.
    fn park(&mut self, id: &str, ticket: Ticket, out: &mut Output) {
        if let Some(earlier) = self.members.update(id, |session| session.join_ticket.replace(ticket)).flatten() {
            out.reject(earlier, ErrorCode::RebalanceInProgress);
        }
    }

    fn update(&mut self, now: Instant, id: &str, join: Join, assignment: Bytes, knows_id: bool) {
        let mut profile = join.profile();
        // Copy the bytes: a slice would keep the whole request buffer alive.
        profile.protocols.iter_mut().for_each(|(_, data)| *data = Bytes::copy_from_slice(data));
        let before = self.members.get(id).map(|member| &member.session);
        let session = Session {
            assignment,
            join_ticket: before.and_then(|session| session.join_ticket),
            sync_ticket: before.and_then(|session| session.sync_ticket),
            expires: now + join.session_timeout,
            knows_id,
            synced: before.is_none_or(|session| session.synced),
        };
        self.members.insert(id, Member { profile, session });
        self.protocol_type = join.protocol_type;
    }

    /// Replies to the parked JoinGroup requests, now that the generation is durable.
    pub(super) fn on_generation_applied(&mut self, now: Instant, out: &mut Output) {
        self.phase = Phase::CompletingRebalance;
        self.sync_until = now + self.longest_rebalance();
        for id in self.members.ids_where(|member| member.session.join_ticket.is_some()) {
            self.members.renew(&id, now);
            let ticket = self.members.update(&id, |session| {
                (session.knows_id, session.synced) = (true, false);
                session.join_ticket.take()
            });
            out.replies.extend(ticket.flatten().map(|ticket| (ticket, Reply::Joined(Box::new(self.joined(&id))))));
        }
    }

    /// Builds the JoinGroup result of the current generation for member `id`.
    fn joined(&self, id: &str) -> Joined {
        let (protocol, leader) = (self.protocol.clone().unwrap_or_default(), self.leader.clone().unwrap_or_default());
        let member = |(id, Member { profile, .. }): (&String, &Member)| {
            let identity = Identity { member: id.clone(), instance: profile.instance.clone() };
            (identity, profile.metadata(&protocol).cloned().unwrap_or_default())
        };
        let gets_members = leader == id || self.config.mutants.planted(Mutant::FollowerGetsMembers);
        let members = if gets_members { self.members.iter().map(member).collect() } else { Vec::new() };
        Joined {
            member: id.to_owned(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol,
            leader,
            members,
            skip_assignment: false,
        }
    }

    pub(super) fn all_joined(&self) -> bool {
        let pending = self.config.mutants.planted(Mutant::PendingBlocks) && !self.pending.is_empty();
        !pending && self.members.all_joined()
    }

    /// Starts a rebalance, unless the group is already in its join phase.
    pub(super) fn prepare_rebalance(&mut self, now: Instant, out: &mut Output) {
        if matches!(self.phase, Phase::PreparingRebalance { .. }) {
            return;
        }
        let delay = if self.phase == Phase::Empty { self.config.delay } else { Duration(0) };
        self.phase =
            Phase::PreparingRebalance { earliest: now + delay, until: now + self.longest_rebalance().max(delay) };
        for (ticket, _) in self.unpark_syncs(now) {
            out.reject(ticket, ErrorCode::RebalanceInProgress);
        }
    }

    /// Starts the next generation if all members have rejoined or the rebalance timeout has expired.
    pub(super) fn complete_join(&mut self, now: Instant, wall: Timestamp, out: &mut Output) {
        let Phase::PreparingRebalance { earliest, until } = self.phase else { return };
        if !(self.all_joined() && now >= earliest) && now < until {
            return;
        }
        // Keep absent static members: they may return before their session expires.
        let keeps_static = !self.config.mutants.planted(Mutant::StaticRemovedAtDeadline);
        for id in self.members.ids_where(|member| member.session.join_ticket.is_none()) {
            let is_static = self.members[&id].profile.instance.is_some();
            if !(is_static && keeps_static) {
                self.members.remove(&id);
                out.removed.push((id, is_static, Missed::Join));
            }
        }
        let joined = |id: &String| self.members.get(id).is_some_and(|member| member.session.join_ticket.is_some());
        let leader = self.leader.iter().chain(self.members.keys()).find(|id| joined(id)).cloned();
        if leader.is_none() && !self.members.is_empty() {
            // No member rejoined, but static members still have live sessions. Keep waiting.
            self.phase = Phase::PreparingRebalance { earliest, until: now + self.longest_rebalance().max(Duration(1)) };
            return;
        }
        self.leader = leader;
        let previous = self.generation;
        self.generation = previous.checked_add(1).unwrap_or(1);
        self.protocol = self.choose_protocol();
        for id in self.members.ids_where(|_| true) {
            self.members.update(&id, |session| (session.assignment, session.synced) = (Bytes::new(), true));
        }
        if self.config.mutants.planted(Mutant::GenerationInMemory) && !self.members.is_empty() {
            return self.on_generation_applied(now, out);
        }
        self.change(PendingChange::Generation { previous }, now, wall, out);
    }

    /// Selects the protocol by vote, as Kafka does: each member votes for its most preferred protocol that all members
    /// support.
    fn choose_protocol(&self) -> Option<String> {
        let choices = self.members.values().filter_map(|member| {
            member.profile.protocols.iter().map(|(name, _)| name.as_str()).find(|name| self.members.all_support(name))
        });
        let votes = count_each(choices);
        let max_votes = votes.values().max().copied()?;
        votes.into_iter().find(|(_, count)| *count == max_votes).map(|(name, _)| name.to_owned())
    }
}
