//! Compares a classic group with a model that predicts every reply, write and timeout, and scans where the group has
//! indexes.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::collections::CollectTree;
use crate::coordinator::groups::write::WriteId;
use crate::id::Index;
use crate::model::{self, Draw};

const WRITE: Duration = Duration::from_secs(2);
const DELAY: Duration = Duration::from_secs(1);
const CONFIG: GroupConfig = GroupConfig { delay: DELAY, size_max: 3, write_timeout: WRITE, mutants: Mutants::NONE };

#[derive(Clone)]
struct ModelMember {
    join: Join,
    assignment: Bytes,
    /// The request that is parked: a JoinGroup during the join phase, and a SyncGroup after it.
    parked: Option<Ticket>,
    expires: Instant,
    knows_id: bool,
    owes_sync: bool,
}

impl ModelMember {
    fn metadata(&self, protocol: &str) -> Option<Bytes> {
        self.join.protocols.iter().find(|(name, _)| name == protocol).map(|(_, data)| data.clone())
    }

    fn unpark(&mut self, now: Instant) -> Option<Ticket> {
        self.parked.take().inspect(|_| self.expires = now + self.join.session_timeout)
    }
}

#[derive(Clone, Default)]
struct Model {
    now: Instant,
    members: BTreeMap<String, ModelMember>,
    pending_ids: BTreeMap<String, Instant>,
    generation: i32,
    protocol: String,
    leader: String,
    /// The earliest and the latest end of the join phase, while it lasts.
    joining: Option<(Instant, Instant)>,
    is_assigned: bool,
    sync_until: Instant,
    /// While a write is in flight: when its requests time out, unless they have.
    write: Option<Option<Instant>>,
    /// The reply to a static member whose new id is in that write.
    replacement: Option<(Ticket, Reply)>,
    queue: VecDeque<(Instant, Event)>,
    replies: BTreeMap<Ticket, Reply>,
}

impl Model {
    fn reject(&mut self, ticket: Option<Ticket>, error: ErrorCode) {
        self.replies.extend(ticket.map(|ticket| (ticket, Reply::Rejected(error))));
    }

    fn first(&self, selects: impl Fn(&ModelMember) -> bool) -> Option<String> {
        self.members.iter().find(|(_, member)| selects(member)).map(|(id, _)| id.clone())
    }

    fn holder(&self, identity: &Identity) -> Option<String> {
        self.first(|it| identity.instance.is_some() && it.join.identity.instance == identity.instance)
    }

    fn validate(&mut self, identity: &Identity) -> Result<&mut ModelMember, ErrorCode> {
        match self.holder(identity) {
            Some(holder) if holder != identity.member => Err(ErrorCode::FencedInstanceId),
            None if identity.instance.is_some() => Err(ErrorCode::UnknownMemberId),
            _ => self.members.get_mut(&identity.member).ok_or(ErrorCode::UnknownMemberId),
        }
    }

    fn rebalance_until(&self) -> Instant {
        self.now + self.members.values().map(|it| it.join.rebalance_timeout).max().unwrap_or_default()
    }

    fn is_common(&self, protocol: &str) -> bool {
        self.members.values().all(|member| member.metadata(protocol).is_some())
    }

    fn vote(&self) -> String {
        let choices = self.members.values().flat_map(|it| it.join.protocols.iter().find(|it| self.is_common(&it.0)));
        let range = choices.filter(|(name, _)| name == "range").count();
        (if 2 * range >= self.members.len() { "range" } else { "sticky" }).to_owned()
    }

    fn rebalance(&mut self) {
        if self.joining.is_none() {
            self.joining = Some((self.now, self.rebalance_until()));
            self.reject_parked(ErrorCode::RebalanceInProgress);
        }
    }

    fn reject_parked(&mut self, error: ErrorCode) {
        let parked = self.members.values_mut().filter_map(|member| member.unpark(self.now));
        self.replies.extend(parked.map(|ticket| (ticket, Reply::Rejected(error))));
    }

    fn remove(&mut self, id: &str) {
        let parked = self.members.remove(id).unwrap().parked;
        self.reject(parked, ErrorCode::UnknownMemberId);
        self.rebalance();
    }

    fn start_write(&mut self, replacement: Option<(Ticket, Reply)>) {
        self.write = Some(Some(self.now + WRITE));
        self.replacement = replacement;
    }

    fn joined(&self, id: &str) -> Box<Joined> {
        let listed = |(id, member): (&String, &ModelMember)| {
            let identity = Identity { member: id.clone(), ..member.join.identity.clone() };
            (identity, member.metadata(&self.protocol).unwrap_or_default())
        };
        Box::new(Joined {
            member: id.to_owned(),
            generation: self.generation,
            protocol_type: "consumer".into(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            members: if id == self.leader { self.members.iter().map(listed).collect() } else { Vec::new() },
            skip_assignment: false,
        })
    }

    fn assigned(&self, member: &ModelMember) -> Reply {
        let assignment = member.assignment.clone();
        Reply::Assigned { protocol_type: "consumer".into(), protocol: self.protocol.clone(), assignment }
    }

    /// Returns the reply, or `None` if the request waits.
    fn join(&mut self, ticket: Ticket, join: Join) -> Result<Option<Reply>, ErrorCode> {
        let Identity { member: claimed, instance } = join.identity.clone();
        let old_id = self.holder(&join.identity).unwrap_or(claimed.clone());
        if !self.members.contains_key(&old_id) && self.members.len() >= CONFIG.size_max {
            return Err(ErrorCode::GroupMaxSizeReached);
        } else if !join.protocols.iter().any(|(name, _)| self.is_common(name)) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        } else if claimed.is_empty() && instance.is_none() && join.requires_member_id {
            let first = self.pending_ids.iter().min_by_key(|(_, until)| **until).map(|(id, _)| id.clone());
            if self.pending_ids.len() >= CONFIG.size_max {
                self.pending_ids.remove(&first.unwrap());
            }
            self.pending_ids.insert(join.new_member_id.clone(), self.now + join.session_timeout);
            return Ok(Some(Reply::IdRequired(join.new_member_id)));
        } else if !claimed.is_empty() && (instance.is_some() || self.pending_ids.remove(&claimed).is_none()) {
            self.validate(&join.identity)?;
        }
        let id = if claimed.is_empty() { join.new_member_id.clone() } else { claimed.clone() };
        let is_first = self.members.is_empty() && self.joining.is_none();
        let is_stable = self.joining.is_none() && self.is_assigned;
        let old = self.members.remove(&old_id);
        let expires = self.now + join.session_timeout;
        let knows_id = !claimed.is_empty();
        let new = ModelMember {
            join: join.clone(),
            assignment: Bytes::new(),
            parked: None,
            expires,
            knows_id,
            owes_sync: false,
        };
        let Some(old) = old else {
            self.members.insert(id.clone(), new);
            self.rebalance();
            if let Some((earliest, until)) = self.joining.as_mut().filter(|it| is_first || it.0 > self.now) {
                *earliest = (self.now + DELAY).min(*until);
            }
            return self.park(&id, ticket);
        };
        if claimed.is_empty() {
            self.reject(old.parked, ErrorCode::FencedInstanceId);
            self.members.insert(id.clone(), ModelMember { assignment: old.assignment, ..new });
            let was_leader = self.leader == old_id;
            if was_leader {
                self.leader = id.clone();
            }
            if is_stable && self.vote() == self.protocol {
                let mut joined = self.joined(&id);
                joined.skip_assignment = was_leader && join.supports_skip_assignment;
                if was_leader && !joined.skip_assignment {
                    *joined = Joined { leader: old_id, members: Vec::new(), ..*joined.clone() };
                }
                self.start_write(Some((ticket, Reply::Joined(joined))));
                return Ok(None);
            }
        } else {
            let is_same = old.join.protocols.iter().all(|it| join.protocols.contains(it));
            self.members.insert(id.clone(), ModelMember { join, expires, knows_id, ..old });
            if self.joining.is_none() && is_same && !(is_stable && id == self.leader) {
                return Ok(Some(Reply::Joined(self.joined(&id))));
            }
        }
        self.rebalance();
        self.park(&id, ticket)
    }

    fn park(&mut self, id: &str, ticket: Ticket) -> Result<Option<Reply>, ErrorCode> {
        let earlier = self.members.get_mut(id).unwrap().parked.replace(ticket);
        self.reject(earlier, ErrorCode::RebalanceInProgress);
        Ok(None)
    }

    fn heartbeat(&mut self, identity: &Identity, generation: i32) -> Result<(), ErrorCode> {
        let Self { now, generation: current, joining, .. } = *self;
        let member = self.validate(identity)?;
        if generation != current {
            return Err(ErrorCode::IllegalGeneration);
        }
        member.expires = now + member.join.session_timeout;
        joining.map_or(Ok(()), |_| Err(ErrorCode::RebalanceInProgress))
    }

    fn sync(&mut self, ticket: Ticket, sync: Sync) -> Result<Option<Reply>, ErrorCode> {
        self.heartbeat(&sync.identity, sync.generation)?;
        let id = sync.identity.member;
        self.members.get_mut(&id).unwrap().owes_sync = false;
        if self.is_assigned {
            return Ok(Some(self.assigned(&self.members[&id])));
        } else if id == self.leader {
            sync.assignments
                .into_iter()
                .for_each(|(id, bytes)| _ = self.members.entry(id).and_modify(|it| it.assignment = bytes));
            self.start_write(None);
        }
        self.park(&id, ticket)
    }

    fn leave(&mut self, identity: &Identity) -> ErrorCode {
        if self.pending_ids.remove(&identity.member).is_some() {
            return ErrorCode::None;
        }
        let member = self.holder(identity).filter(|_| identity.member.is_empty()).unwrap_or(identity.member.clone());
        let result = self.validate(&Identity { member: member.clone(), ..identity.clone() }).map(drop);
        result.map(|()| self.remove(&member)).err().unwrap_or(ErrorCode::None)
    }

    fn close(&mut self, ticket: Ticket) {
        self.members.values_mut().filter(|it| it.parked == Some(ticket)).for_each(|it| _ = it.unpark(self.now));
    }

    /// Removes the dynamic members that can never learn their id.
    fn remove_unreachable(&mut self) {
        while let Some(id) = self.first(|it| !it.knows_id && it.parked.is_none() && it.join.identity.instance.is_none())
        {
            self.remove(&id);
        }
    }

    fn serve(&mut self, event: Event) {
        let (ticket, result) = match event {
            Event::Join(ticket, join) => (ticket, self.join(ticket, *join)),
            Event::Sync(ticket, sync) => (ticket, self.sync(ticket, *sync)),
            Event::Heartbeat { ticket, identity, generation } => {
                (ticket, self.heartbeat(&identity, generation).map(|()| Some(Reply::HeartbeatOk)))
            }
            Event::Leave { ticket, members } => {
                (ticket, Ok(Some(Reply::Left(members.into_iter().map(|it| (it.clone(), self.leave(&it))).collect()))))
            }
            Event::Committed { member } => {
                _ = self.heartbeat(&Identity { member, instance: None }, self.generation);
                return;
            }
            Event::Closed(ticket) => {
                self.close(ticket);
                return self.remove_unreachable();
            }
        };
        self.replies.extend(result.unwrap_or_else(|error| Some(Reply::Rejected(error))).map(|reply| (ticket, reply)));
    }

    /// The member that times out first, and when.
    fn next_timeout(&self) -> Option<(Instant, String)> {
        let session =
            self.members.iter().filter(|(_, it)| it.parked.is_none()).map(|(id, it)| (it.expires, id.clone())).min();
        let sync = self.first(|it| it.owes_sync && self.joining.is_none()).map(|id| (self.sync_until, id));
        session.clone().filter(|(at, _)| *at <= self.now).or(session.into_iter().chain(sync).min())
    }

    fn join_deadline(&self) -> Option<Instant> {
        self.joining
            .map(|(earliest, until)| if self.first(|it| it.parked.is_none()).is_none() { earliest } else { until })
    }

    fn deadline(&self) -> Option<Instant> {
        if let Some(until) = &self.write {
            return until.iter().chain(self.queue.front().map(|(until, _)| until)).min().copied();
        }
        let timers = self.pending_ids.values().copied().chain(self.join_deadline());
        timers.chain(self.next_timeout().map(|(at, _)| at)).min()
    }

    fn proceed(&mut self) {
        while self.write.is_none() {
            if let Some((_, event)) = self.queue.pop_front() {
                self.serve(event);
                continue;
            }
            self.pending_ids.retain(|_, until| *until > self.now);
            match self.next_timeout() {
                Some((at, id)) if at <= self.now => self.remove(&id),
                _ if self.join_deadline().is_some_and(|at| at <= self.now) => return self.end_join_phase(),
                _ => return,
            }
        }
        if self.write.flatten().is_some_and(|until| until <= self.now) {
            self.write = Some(None);
            let replacement = self.replacement.take();
            self.members.values_mut().for_each(|it| it.owes_sync |= it.parked.is_some());
            self.reject_parked(ErrorCode::CoordinatorNotAvailable);
            self.reject(replacement.map(|(ticket, _)| ticket), ErrorCode::CoordinatorNotAvailable);
        }
        while self.queue.front().is_some_and(|(until, _)| *until <= self.now) {
            match self.queue.pop_front().unwrap().1 {
                Event::Join(ticket, _) | Event::Sync(ticket, _) | Event::Leave { ticket, .. } => {
                    self.reject(Some(ticket), ErrorCode::CoordinatorNotAvailable);
                }
                Event::Closed(ticket) => self.close(ticket),
                Event::Heartbeat { .. } | Event::Committed { .. } => {}
            }
        }
    }

    fn end_join_phase(&mut self) {
        self.members.retain(|_, it| it.parked.is_some() || it.join.identity.instance.is_some());
        if self.members.get(&self.leader).is_none_or(|leader| leader.parked.is_none()) {
            match self.first(|it| it.parked.is_some()) {
                None if !self.members.is_empty() => return self.joining = Some((Instant(0), self.rebalance_until())),
                leader => self.leader = leader.unwrap_or_default(),
            }
        }
        self.protocol = self.vote();
        for member in self.members.values_mut() {
            member.assignment.clear();
            member.owes_sync = false;
        }
        self.start_write(None);
    }

    fn applied(&mut self) {
        self.write = None;
        self.replies.extend(self.replacement.take());
        self.is_assigned = self.joining.take().is_none();
        if !self.is_assigned {
            self.generation += 1;
            self.sync_until = self.rebalance_until();
        }
        for (id, mut member) in self.members.clone() {
            let Some(ticket) = member.unpark(self.now) else { continue };
            self.replies.insert(
                ticket,
                if self.is_assigned { self.assigned(&member) } else { Reply::Joined(self.joined(&id)) },
            );
            self.members.insert(id, ModelMember { knows_id: true, owes_sync: !self.is_assigned, ..member });
        }
        self.remove_unreachable();
    }

    /// The group as another coordinator loads it once the write in flight is applied.
    fn stored(&self) -> Self {
        let is_assigned = self.joining.is_none();
        let mut members = self.members.clone();
        for member in members.values_mut() {
            member.join.protocols.retain(|(name, _)| *name == self.protocol);
            *member = ModelMember { parked: None, knows_id: true, owes_sync: !is_assigned, ..member.clone() };
        }
        let protocol = self.protocol.clone();
        let leader = self.leader.clone();
        Self {
            members,
            generation: self.generation + i32::from(!is_assigned),
            protocol,
            leader,
            is_assigned,
            ..Self::default()
        }
    }
}

/// Draws a request. Most come from a member, with its generation and with the protocols that it had.
fn request(draw: &mut Draw, model: &Model, ticket: Ticket) -> Event {
    let member = draw.pick(model.members.iter()).filter(|_| !draw.one_in(2 + 3 * model.members.len()));
    let mut identity = match member {
        Some((id, member)) => Identity { member: id.clone(), ..member.join.identity.clone() },
        None => Identity { member: draw.pick(model.pending_ids.keys()).cloned().unwrap_or_default(), instance: None },
    };
    match draw.below(24) {
        0 => identity.member = format!("m{}", draw.below(ticket.0 as usize)),
        1..4 => identity = Identity { member: String::new(), instance: Some(draw.of(&["i", "j"]).into()) },
        _ => {}
    }
    let generation = model.generation - i32::from(draw.one_in(10));
    let data = Bytes::from(ticket.0.to_string());
    let must_join =
        identity.member.is_empty() || member.is_none_or(|(_, it)| model.joining.is_some() && it.parked.is_none());
    match draw.below(if must_join { 60 } else { 18 }) {
        0..4 => Event::Heartbeat { ticket, identity, generation },
        4..13 => {
            let assignments =
                model.members.keys().map(|id| (id.clone(), format!("{id}@{}", ticket.0).into())).collect();
            Event::Sync(ticket, Box::new(Sync { identity, generation, protocol: (None, None), assignments }))
        }
        13 => Event::Leave { ticket, members: vec![identity] },
        14 => Event::Committed { member: identity.member },
        15 => Event::Closed(member.and_then(|(_, it)| it.parked).unwrap_or(ticket)),
        _ => {
            let count = draw.of(&[1, 2, 2]);
            let new = draw.sample(["range", "sticky"], count).into_iter().map(|name| (name.to_owned(), data.clone()));
            let old = member.filter(|_| !draw.one_in(4)).map(|(_, it)| it.join.protocols.clone());
            let join = Join {
                identity,
                new_member_id: format!("m{}", ticket.0),
                requires_member_id: draw.one_in(2),
                supports_skip_assignment: draw.one_in(2),
                client_id: String::new(),
                client_host: String::new(),
                session_timeout: Duration::from_secs(draw.of(&[4, 9])),
                rebalance_timeout: Duration::from_secs(draw.of(&[2, 6])),
                protocol_type: "consumer".into(),
                protocols: old.unwrap_or_else(|| new.collect()),
            };
            Event::Join(ticket, Box::new(join))
        }
    }
}

fn run(mut draw: Draw) {
    let mut group = Group::new(None, CONFIG, Instant(0));
    let mut model = Model::default();
    let mut in_flight: Option<(Generation, Model)> = None;
    let mut durable = (None, Model::default());
    let mut ticket = Ticket(0);
    let mut open = BTreeSet::new();
    let choices = draw.of(&[30, 90]);
    while draw.next_step() {
        let mut out = Output::default();
        let choice = draw.below(choices);
        if let Some((generation, stored)) = in_flight.take_if(|_| !draw.one_in(3)) {
            draw.note("applied", &generation);
            durable = (Some(generation), stored);
            group.applied(model.now, Timestamp(0), &mut out);
            model.applied();
        } else if choice == 0 {
            draw.note("failover", &());
            in_flight = None;
            open.clear();
            group = Group::new(durable.0.as_ref(), CONFIG, model.now);
            model = Model { now: model.now, ..durable.1.clone() };
            model.members.values_mut().for_each(|it| it.expires = model.now + it.join.session_timeout);
            model.sync_until = model.rebalance_until();
        } else if choice < 7 {
            model.now = match model.deadline() {
                Some(deadline) if draw.one_in(2) => Instant(deadline.0 - draw.of(&[0, 0, 1])),
                _ => model.now + Duration::from_millis(draw.below(1_500) as u64),
            };
            draw.note("time", &model.now);
            group.proceed(model.now, Timestamp(0), &mut out);
        } else {
            ticket.0 += 1;
            let event = request(&mut draw, &model, ticket);
            draw.note("request", &event);
            match event {
                Event::Committed { .. } => {}
                Event::Closed(closed) => _ = open.remove(&closed),
                _ => _ = open.insert(ticket),
            }
            group.handle(model.now, Timestamp(0), event.clone(), &mut out);
            match event {
                Event::Heartbeat { .. } | Event::Committed { .. } => model.serve(event),
                _ => model.queue.push_back((model.now + WRITE, event)),
            }
        }
        model.proceed();
        draw.note("  replies", &out.replies);
        open.retain(|ticket| !model.replies.contains_key(ticket));
        let is_parked = |ticket| group.parked().contains(ticket) && group.deadline().is_some();
        assert!(model.write.is_some() || open.iter().all(is_parked), "a request will never get its reply");
        assert_eq!(out.replies.len(), model.replies.len(), "{:?} {:?}", out.replies, model.replies);
        assert_eq!(out.replies.into_iter().collect_map(), std::mem::take(&mut model.replies));
        if let Some(Change { metadata, awaits_sync }) = out.change {
            let generation = Generation { metadata, awaits_sync, write_id: WriteId { index: Index(1), ordinal: 0 } };
            assert!(in_flight.replace((generation, model.stored())).is_none(), "one write is in flight at a time");
        }
        assert_eq!((in_flight.is_some(), group.deadline()), (model.write.is_some(), model.deadline()));
        assert!(group.members.keys().eq(model.members.keys()), "{:?}", group.members);
    }
}

#[test]
fn classic_group_replies_and_times_out_as_the_model_does() {
    model::check(800, 200, run);
}
