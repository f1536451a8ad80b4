//! JoinGroup handling: admits members, completes the join phase of a rebalance, and replaces restarted static members
//! (KIP-345).

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Group, Join, Joined, Member, Output, PendingChange, Phase, Reply, Ticket};
use crate::coordinator::groups::table::validate_identity;
use crate::coordinator::groups::write::Identity;
use crate::event::Missed;
use crate::kafka::ErrorCode;
use crate::limits::CONSUMER_GROUP_BYTES_MAX;
use crate::mutants::Mutant;
use crate::time::{Duration, Instant, Timestamp};

impl Group {
    pub(super) fn join(&mut self, now: Instant, wall: Timestamp, ticket: Ticket, join: Join, out: &mut Output) {
        let instance = join.identity.instance.as_deref();
        let old_id = instance.and_then(|instance| self.static_member(instance)).map(str::to_owned);
        if let Err(error) = self.validate_join(&join, old_id.as_deref()) {
            return out.reject(ticket, error);
        }
        if !join.identity.member.is_empty() {
            return match self.pending.remove(&join.identity.member) {
                Some(_) => self.add(now, ticket, join, out),
                None => self.rejoin(now, ticket, join, out),
            };
        }
        match old_id {
            Some(old_id) => self.replace_static(now, wall, ticket, &old_id, join, out),
            None if join.requires_member_id && instance.is_none() => {
                if self.pending.len() >= self.config.size_max {
                    // Most pending ids are never used, so evict the one that expires first. A consumer whose pending
                    // member id was evicted requests a new one.
                    let first = self.pending.iter().min_by_key(|(_, until)| **until).map(|(id, _)| id.clone());
                    first.map(|id| self.pending.remove(&id));
                }
                self.pending.insert(join.new_member_id.clone(), now + join.session_timeout);
                out.replies.push((ticket, Reply::IdRequired(join.new_member_id)));
            }
            None => self.add(now, ticket, join, out),
        }
    }

    /// Checks that the group has capacity for the consumer, and that all members share a protocol with it. `old_id` is
    /// the id of the static member that it replaces.
    fn validate_join(&self, join: &Join, old_id: Option<&str>) -> Result<(), ErrorCode> {
        let id = old_id.unwrap_or(&join.identity.member);
        let others = || self.members.iter().filter(|(other, _)| *other != id).map(|(_, member)| member);
        if !self.members.contains_key(id) && others().count() >= self.config.size_max {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        let metadata_bytes = |instance: &Option<String>, client_id: &str, protocols: &[(String, Bytes)]| {
            let names = instance.as_ref().map_or(0, String::len) + client_id.len();
            // Count the names twice, because the member id contains one of them.
            2 * names + protocols.iter().map(|(name, data)| name.len() + data.len()).sum::<usize>()
        };
        let bytes = others().map(|member| metadata_bytes(&member.instance, &member.client_id, &member.protocols));
        if metadata_bytes(&join.identity.instance, &join.client_id, &join.protocols) + bytes.sum::<usize>()
            > CONSUMER_GROUP_BYTES_MAX
        {
            // Group metadata that is too large to write would be retried forever.
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        let common = |name: &str| others().all(|member| member.protocol_metadata(name).is_some());
        let is_only_member = others().next().is_none();
        let is_compatible =
            join.protocol_type == self.protocol_type && join.protocols.iter().any(|(name, _)| common(name));
        if is_only_member || is_compatible { Ok(()) } else { Err(ErrorCode::InconsistentGroupProtocol) }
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
        if let Err(error) = validate_identity(self.identities(), &join.identity) {
            return out.reject(ticket, error);
        }
        let id = join.identity.member.clone();
        let member = &self.members[&id];
        // Test for a subset: a member loaded from the group table has only the selected protocol.
        let same_protocols = member.protocols.iter().all(|known| join.protocols.contains(known))
            || self.config.mutants.planted(Mutant::NewSubscriptionIgnored);
        let mut is_leader = self.leader.as_ref() == Some(&id);
        if self.config.mutants.planted(Mutant::LeaderRejoinIgnored) {
            is_leader = false;
        }
        let assignment = member.assignment.clone();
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
        let parked = member.join_ticket.into_iter().chain(member.sync_ticket);
        parked.for_each(|ticket| out.reject(ticket, ErrorCode::FencedInstanceId));
        let (id, supports_skip_assignment, leader) =
            (join.new_member_id.clone(), join.supports_skip_assignment, self.leader.clone());
        let is_leader = leader.as_deref() == Some(old_id);
        if is_leader {
            self.leader = Some(id.clone());
        }
        self.update(now, &id, join, member.assignment, false);
        if self.phase != Phase::Stable || self.choose_protocol() != self.protocol {
            // The group leader may be computing an assignment for the old id, so all members must rejoin.
            self.prepare_rebalance(now, out);
            return self.park(&id, ticket, out);
        }
        self.members.get_mut(&id).expect("the member was just inserted").knows_id = true;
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
        self.change(PendingChange::Replacement(ticket, Box::new(joined)), wall, out);
    }

    /// Parks a JoinGroup until the next generation starts. An earlier JoinGroup of the same member is rejected.
    fn park(&mut self, id: &str, ticket: Ticket, out: &mut Output) {
        let member = self.members.get_mut(id).expect("only a member's request is parked");
        if let Some(earlier) = member.join_ticket.replace(ticket) {
            out.reject(earlier, ErrorCode::RebalanceInProgress);
        }
    }

    fn update(&mut self, now: Instant, id: &str, join: Join, assignment: Bytes, knows_id: bool) {
        self.protocol_type = join.protocol_type;
        let before = self.members.remove(id);
        let (join_ticket, sync_ticket, synced) =
            before.map_or((None, None, true), |member| (member.join_ticket, member.sync_ticket, member.synced));
        let member = Member {
            instance: join.identity.instance,
            client_id: join.client_id,
            client_host: join.client_host,
            session_timeout: join.session_timeout,
            rebalance_timeout: join.rebalance_timeout,
            // Copy the bytes: a slice would keep the whole request buffer alive.
            protocols: join.protocols.into_iter().map(|(name, data)| (name, Bytes::copy_from_slice(&data))).collect(),
            assignment,
            join_ticket,
            sync_ticket,
            expires: now + join.session_timeout,
            knows_id,
            synced,
        };
        self.members.insert(id.to_owned(), member);
    }

    /// Builds the JoinGroup result of the current generation for member `id`.
    pub(super) fn joined(&self, id: &str) -> Joined {
        let (protocol, leader) = (self.protocol.clone().unwrap_or_default(), self.leader.clone().unwrap_or_default());
        let member = |(id, member): (&String, &Member)| {
            let identity = Identity { member: id.clone(), instance: member.instance.clone() };
            (identity, member.protocol_metadata(&protocol).cloned().unwrap_or_default())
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
        !pending && self.members.values().all(|member| member.join_ticket.is_some())
    }

    /// Starts a rebalance, unless the group is already in its join phase.
    pub(super) fn prepare_rebalance(&mut self, now: Instant, out: &mut Output) {
        if matches!(self.phase, Phase::PreparingRebalance { .. }) {
            return;
        }
        let delay = if self.phase == Phase::Empty { self.config.delay } else { Duration(0) };
        self.phase =
            Phase::PreparingRebalance { earliest: now + delay, until: now + self.longest_rebalance().max(delay) };
        for member in self.members.values_mut() {
            if let Some(ticket) = member.sync_ticket.take() {
                // The session timer was suspended while the SyncGroup was parked.
                member.expires = now + member.session_timeout;
                out.reject(ticket, ErrorCode::RebalanceInProgress);
            }
        }
    }

    /// Starts the next generation if all members have rejoined or the rebalance timeout has expired.
    pub(super) fn complete_join(&mut self, now: Instant, wall: Timestamp, out: &mut Output) {
        let Phase::PreparingRebalance { earliest, until } = self.phase else { return };
        if !(self.all_joined() && now >= earliest) && now < until {
            return;
        }
        // Keep absent static members: they may return before their session expires.

        self.members.retain(|id, member| {
            let is_static = member.instance.is_some();
            let mut kept = member.join_ticket.is_some() || is_static;
            if self.config.mutants.planted(Mutant::StaticRemovedAtDeadline) {
                kept = member.join_ticket.is_some();
            }
            if !kept {
                out.removed.push((id.clone(), is_static, Missed::Join));
            }
            kept
        });
        let joined = |id: &String| self.members.get(id).is_some_and(|member| member.join_ticket.is_some());
        let leader = self.leader.iter().chain(self.members.keys()).find(|id| joined(id)).cloned();
        if leader.is_none() && !self.members.is_empty() {
            // No member rejoined, but static members still have live sessions. Keep waiting.
            self.phase = Phase::PreparingRebalance { earliest, until: now + self.longest_rebalance().max(Duration(1)) };
            return;
        }
        self.leader = leader;
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = self.choose_protocol();
        self.members.values_mut().for_each(|member| (member.assignment, member.synced) = (Bytes::new(), true));
        if self.config.mutants.planted(Mutant::GenerationInMemory) && !self.members.is_empty() {
            return self.on_generation_applied(now, out);
        }
        self.change(PendingChange::Generation, wall, out);
    }

    /// Selects the protocol by vote, as Kafka does: each member votes for its most preferred protocol that all members
    /// support.
    fn choose_protocol(&self) -> Option<String> {
        let common = |name: &str| self.members.values().all(|member| member.protocol_metadata(name).is_some());
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some((name, _)) = member.protocols.iter().find(|(name, _)| common(name)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        let max_votes = votes.values().max().copied()?;
        votes.into_iter().find(|(_, count)| *count == max_votes).map(|(name, _)| name.to_owned())
    }
}
