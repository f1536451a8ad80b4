//! Joining: who may, when the next generation begins, and how static members (KIP-345) come back.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Becoming, Group, Join, Joined, Member, Output, Phase, Reply, Ticket};
use crate::coordinator::groups::part::Identity;
use crate::coordinator::groups::table::judge_identity;
use crate::event::Missed;
use crate::kafka::ErrorCode;
use crate::limits::CONSUMER_GROUP_BYTES_MAX;
use crate::mutants::Mutant;
use crate::time::{Duration, Instant, Timestamp};

impl Group {
    pub(super) fn join(&mut self, now: Instant, wall: Timestamp, ticket: Ticket, join: Join, out: &mut Output) {
        let instance = join.who.instance.as_deref();
        let former = instance.and_then(|instance| self.static_member(instance)).map(str::to_owned);
        if let Err(error) = self.admits(&join, former.as_deref()) {
            return out.refuse(ticket, error);
        }
        if !join.who.member.is_empty() {
            return match self.pending.remove(&join.who.member) {
                Some(_) => self.add(now, ticket, join, out),
                None => self.join_again(now, ticket, join, out),
            };
        }
        match former {
            Some(former) => self.replace(now, wall, ticket, &former, join, out),
            None if join.told_first && instance.is_none() => {
                if self.pending.len() >= self.rules.size_max {
                    // Most of these will never come. Who does, and finds its id forgotten, asks for another.
                    let first = self.pending.iter().min_by_key(|(_, until)| **until).map(|(id, _)| id.clone());
                    first.map(|id| self.pending.remove(&id));
                }
                self.pending.insert(join.fresh.clone(), now + join.session);
                out.replies.push((ticket, Reply::IdRequired(join.fresh)));
            }
            None => self.add(now, ticket, join, out),
        }
    }

    /// Whether a consumer can be in one group with the other members. `former` is the static member whose place it takes.
    fn admits(&self, join: &Join, former: Option<&str>) -> Result<(), ErrorCode> {
        let id = former.unwrap_or(&join.who.member);
        let others = || self.members.iter().filter(|(other, _)| *other != id).map(|(_, member)| member);
        if !self.members.contains_key(id) && others().count() >= self.rules.size_max {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        let says = |instance: &Option<String>, client_id: &str, protocols: &[(String, Bytes)]| {
            let names = instance.as_ref().map_or(0, String::len) + client_id.len();
            // Its id is made of them.
            2 * names + protocols.iter().map(|(name, says)| name.len() + says.len()).sum::<usize>()
        };
        let bytes = others().map(|member| says(&member.instance, &member.client_id, &member.protocols));
        if says(&join.who.instance, &join.client_id, &join.protocols) + bytes.sum::<usize>() > CONSUMER_GROUP_BYTES_MAX
        {
            // A generation that can not be written would be tried for ever.
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        let common = |name: &str| others().all(|member| member.says(name).is_some());
        let alone = others().next().is_none();
        let fits = join.protocol_type == self.protocol_type && join.protocols.iter().any(|(name, _)| common(name));
        if alone || fits { Ok(()) } else { Err(ErrorCode::InconsistentGroupProtocol) }
    }

    /// A new member joins.
    fn add(&mut self, now: Instant, ticket: Ticket, join: Join, out: &mut Output) {
        let told = !join.who.member.is_empty();
        let id = if told { join.who.member.clone() } else { join.fresh.clone() };
        self.update(now, &id, join, Bytes::new(), told);
        self.prepare_rebalance(now, out);
        if let Phase::PreparingRebalance { earliest, until } = &mut self.phase
            && *earliest > now
        {
            // A group that begins waits a little longer for each that comes, as others may follow.
            *earliest = (now + self.rules.delay).min(*until);
        }
        self.park(&id, ticket, out);
    }

    /// A member joins that has an id.
    fn join_again(&mut self, now: Instant, ticket: Ticket, join: Join, out: &mut Output) {
        if let Err(error) = judge_identity(self.identities(), &join.who) {
            return out.refuse(ticket, error);
        }
        let id = join.who.member.clone();
        let member = &self.members[&id];
        // Of one that was found in the fold only one protocol is known.
        let same = member.protocols.iter().all(|known| join.protocols.contains(known));
        let leads = self.leader.as_ref() == Some(&id) && !self.rules.mutants.planted(Mutant::LeaderRejoinIgnored);
        let assignment = member.assignment.clone();
        self.update(now, &id, join, assignment, true);
        let goes_on = match self.phase {
            Phase::Empty | Phase::PreparingRebalance { .. } => false,
            // Its answer was lost: it is told again.
            Phase::CompletingRebalance => same,
            // A leader that joins again wants another assignment.
            Phase::Stable => same && !leads,
        };
        if goes_on {
            let joined = self.joined(&id);
            return out.replies.push((ticket, Reply::Joined(Box::new(joined))));
        }
        self.prepare_rebalance(now, out);
        self.park(&id, ticket, out);
    }

    /// A static member is back, and knows its id no more. If the generation can go on, it does.
    fn replace(&mut self, now: Instant, wall: Timestamp, ticket: Ticket, former: &str, join: Join, out: &mut Output) {
        let Some(member) = self.members.remove(former) else { return };
        let parked = member.joins.into_iter().chain(member.syncs);
        parked.for_each(|ticket| out.refuse(ticket, ErrorCode::FencedInstanceId));
        let (id, may_skip, leader) = (join.fresh.clone(), join.may_skip, self.leader.clone());
        let leads = leader.as_deref() == Some(former);
        if leads {
            self.leader = Some(id.clone());
        }
        self.update(now, &id, join, member.assignment, false);
        if self.phase != Phase::Stable || self.choose_protocol() != self.protocol {
            // Its former id may be on its way to the leader that assigns: all join again.
            self.prepare_rebalance(now, out);
            return self.park(&id, ticket, out);
        }
        self.members.get_mut(&id).expect("it was just put there").told = true;
        let mut joined = self.joined(&id);
        if leads && may_skip {
            joined.skips = true;
        } else if leads {
            // One that took itself for the leader would assign, and nobody would hear of it.
            (joined.leader, joined.members) = (leader.unwrap_or_default(), Vec::new());
        }
        if self.rules.mutants.planted(Mutant::MemberSwapUnsaved) {
            return out.replies.push((ticket, Reply::Joined(Box::new(joined))));
        }
        self.change(Becoming::Replacement(ticket, Box::new(joined)), wall, out);
    }

    /// A member waits for the next generation.
    fn park(&mut self, id: &str, ticket: Ticket, out: &mut Output) {
        let member = self.members.get_mut(id).expect("it is a member");
        if let Some(earlier) = member.joins.replace(ticket) {
            out.refuse(earlier, ErrorCode::RebalanceInProgress);
        }
    }

    fn update(&mut self, now: Instant, id: &str, join: Join, assignment: Bytes, told: bool) {
        self.protocol_type = join.protocol_type;
        let before = self.members.remove(id);
        let (joins, syncs, synced) =
            before.map_or((None, None, true), |member| (member.joins, member.syncs, member.synced));
        let member = Member {
            instance: join.who.instance,
            client_id: join.client_id,
            client_host: join.client_host,
            session: join.session,
            rebalance: join.rebalance,
            // A slice of a request would keep all of it in memory.
            protocols: join.protocols.into_iter().map(|(name, says)| (name, Bytes::copy_from_slice(&says))).collect(),
            assignment,
            joins,
            syncs,
            expires: now + join.session,
            told,
            synced,
        };
        self.members.insert(id.to_owned(), member);
    }

    /// The generation there is, as a member is told of it.
    pub(super) fn joined(&self, id: &str) -> Joined {
        let (protocol, leader) = (self.protocol.clone().unwrap_or_default(), self.leader.clone().unwrap_or_default());
        let member = |(id, member): (&String, &Member)| {
            let who = Identity { member: id.clone(), instance: member.instance.clone() };
            (who, member.says(&protocol).cloned().unwrap_or_default())
        };
        let told = leader == id || self.rules.mutants.planted(Mutant::FollowerGetsMembers);
        let members = if told { self.members.iter().map(member).collect() } else { Vec::new() };
        Joined {
            member: id.to_owned(),
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol,
            leader,
            members,
            skips: false,
        }
    }

    pub(super) fn all_joined(&self) -> bool {
        let pending = self.rules.mutants.planted(Mutant::PendingBlocks) && !self.pending.is_empty();
        !pending && self.members.values().all(|member| member.joins.is_some())
    }

    /// The next generation is joined from now on, unless it is already.
    pub(super) fn prepare_rebalance(&mut self, now: Instant, out: &mut Output) {
        if matches!(self.phase, Phase::PreparingRebalance { .. }) {
            return;
        }
        let delay = if self.phase == Phase::Empty { self.rules.delay } else { Duration(0) };
        self.phase =
            Phase::PreparingRebalance { earliest: now + delay, until: now + self.longest_rebalance().max(delay) };
        for member in self.members.values_mut() {
            if let Some(ticket) = member.syncs.take() {
                // As long as it waited its session did not run.
                member.expires = now + member.session;
                out.refuse(ticket, ErrorCode::RebalanceInProgress);
            }
        }
    }

    /// Everybody who comes has joined: the next generation begins.
    pub(super) fn complete_join(&mut self, now: Instant, wall: Timestamp, out: &mut Output) {
        let Phase::PreparingRebalance { earliest, until } = self.phase else { return };
        if !(self.all_joined() && now >= earliest) && now < until {
            return;
        }
        // A static member may be back before its session ends.
        let stays = !self.rules.mutants.planted(Mutant::StaticRemovedAtDeadline);
        self.members.retain(|id, member| {
            let named = member.instance.is_some();
            let kept = member.joins.is_some() || (stays && named);
            if !kept {
                out.removed.push((id.clone(), named, Missed::Join));
            }
            kept
        });
        let joined = |id: &String| self.members.get(id).is_some_and(|member| member.joins.is_some());
        let leader = self.leader.iter().chain(self.members.keys()).find(|id| joined(id)).cloned();
        if leader.is_none() && !self.members.is_empty() {
            // Nobody came, but their sessions go on.
            self.phase = Phase::PreparingRebalance { earliest, until: now + self.longest_rebalance().max(Duration(1)) };
            return;
        }
        self.leader = leader;
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = self.choose_protocol();
        self.members.values_mut().for_each(|member| (member.assignment, member.synced) = (Bytes::new(), true));
        if self.rules.mutants.planted(Mutant::GenerationInMemory) && !self.members.is_empty() {
            return self.begun(now, out);
        }
        self.change(Becoming::Generation, wall, out);
    }

    /// Each member votes for the first of its protocols that all know (as in Kafka).
    fn choose_protocol(&self) -> Option<String> {
        let common = |name: &str| self.members.values().all(|member| member.says(name).is_some());
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some((name, _)) = member.protocols.iter().find(|(name, _)| common(name)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        let most = votes.values().max().copied()?;
        votes.into_iter().find(|(_, count)| *count == most).map(|(name, _)| name.to_owned())
    }
}
