//! Consumer groups, on the leaders of the partitions that coordinate them: JoinGroup, SyncGroup, Heartbeat, LeaveGroup; positions
//! ([`offsets`]); questions about groups ([`queries`]); and what is forgotten ([`removals`]).
//!
//! Each group is a machine of its own ([`Group`]): this brings it what happens, and answers for it. What groups want to become and what is
//! committed goes into the partition as one [`Flight`] after the other.

mod answers;
mod offsets;
mod queries;
mod removals;

use std::collections::{BTreeMap, BTreeSet};

use super::coordinator::flight::Flight;
use super::coordinator::{partition_of, served};
use super::pending::{Key, Wait};
use super::view::View;
use super::{Ask, Caller, Cx, Kind, Outcome, Waiter};
use crate::controller::command::TopicKind;
use crate::coordinator::ConsumerGroups;
use crate::coordinator::groups::classic::{self, Group, Output, Reply, Rules, Sync, Ticket};
use crate::coordinator::groups::part::{Guard, Identity, Part};
use crate::coordinator::groups::records::Record;
use crate::event::Event;
use crate::id::{ConnId, RaftGroupId};
use crate::kafka::messages::{HeartbeatRequest, LeaveGroupRequest, SyncGroupRequest};
use crate::kafka::{ErrorCode, RequestBody};
use crate::limits::{GROUP_NAME_BYTES_MAX, GROUPS_ENTRY_BYTES_MAX};
use crate::mutants::Mutant;
use crate::time::{Duration, Instant, Timestamp};
use answers::{Question, answer, refuse};
pub(super) use queries::Query;

/// How long a request waits for a leader that does not serve yet, or for a topic that this broker has not heard of, before its client is
/// told to ask again.
const PATIENCE: Duration = Duration::from_secs(2);
/// From this version of SyncGroup on a member says which protocol it was told (KIP-559).
const SAYS_PROTOCOL: i16 = 5;
/// How long a new group of a cluster waits for more members.
const DELAY: Duration = Duration::from_millis(500);

/// A request that waits for its group.
#[derive(Debug)]
struct Parked {
    caller: Caller,
    question: Question,
    partition: RaftGroupId,
    group: String,
}

/// A request that waits until its coordinator serves.
#[derive(Debug)]
struct Held {
    until: Instant,
    key: Key,
    caller: Caller,
    body: RequestBody,
}

/// Who hears what came of a part.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Hears {
    /// The group, which wanted to become that.
    Group(String),
    Commit(Key),
    /// A request to forget, which part of it, and whether that is all.
    Removal(Key, usize, bool),
    /// The counter: so many positions are forgotten.
    Expiry(usize),
    Nobody,
}

/// What the leader of a partition knows beside the fold: sessions, parked requests, and what is on its way.
#[derive(Debug)]
struct GroupsLeader {
    flight: Flight<Part, Hears>,
    groups: BTreeMap<String, Group>,
    /// The next deadline of each group that has one.
    deadlines: BTreeSet<(Instant, String)>,
    /// When positions that nobody needs are looked for again.
    next_look: Instant,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Groups {
    leaders: BTreeMap<RaftGroupId, GroupsLeader>,
    parked: BTreeMap<Ticket, Parked>,
    held: Vec<Held>,
    commits: BTreeMap<Key, offsets::Commit>,
    pub(super) queries: queries::Queries,
    removals: BTreeMap<Key, removals::Removal>,
    /// Connections that closed since the last look.
    closed: BTreeSet<ConnId>,
    /// What is counted beside what is there.
    counted: ConsumerGroups,
}

impl Groups {
    /// Serves a request about groups.
    pub(super) fn start(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, body: RequestBody) {
        let behind = keeps_line(&body) && self.held.iter().any(|held| held.caller.conn == caller.conn);
        if behind || waits(cx, &body) || self.is_behind(cx, caller.conn, &body) {
            self.held.push(Held { until: cx.now.mono + PATIENCE, key, caller, body });
        } else {
            self.serve(cx, key, caller, body);
        }
    }

    /// Serves what waited for something that has come, or for long enough: of one connection, or of all. What a client asked later on the
    /// same connection never overtakes, however long that takes.
    fn serve_held(&mut self, cx: &mut Cx<'_>, only: Option<ConnId>) {
        let mut waiting = BTreeSet::new();
        for Held { until, key, caller, body } in std::mem::take(&mut self.held) {
            let conn = caller.conn;
            let waits = || self.is_behind(cx, conn, &body) || (cx.now.mono < until && waits(cx, &body));
            if only.is_some_and(|only| only != conn) || (keeps_line(&body) && waiting.contains(&conn)) || waits() {
                waiting.insert(conn);
                self.held.push(Held { until, key, caller, body });
            } else {
                self.serve(cx, key, caller, body);
            }
        }
    }

    fn serve(&mut self, cx: &mut Cx<'_>, key: Key, caller: Caller, body: RequestBody) {
        let ticket = Ticket(key.0);
        let (group, question, event) = match body {
            RequestBody::JoinGroup(request) => match answers::join(cx, &caller, request) {
                Ok((group, join)) => {
                    let question = Question::Join(join.who.member.clone());
                    (group, question, classic::Event::Join(ticket, Box::new(join)))
                }
                Err((member, error)) => return refuse(cx, &caller, Question::Join(member), error),
            },
            RequestBody::SyncGroup(request) => {
                let SyncGroupRequest { group_id, generation_id, member_id, group_instance_id, .. } = request;
                let assignments = request.assignments.into_iter().map(|one| (one.member_id, one.assignment)).collect();
                let who = Identity { member: member_id, instance: group_instance_id };
                let protocol = (request.protocol_type, request.protocol_name);
                if caller.header.api_version >= SAYS_PROTOCOL && (protocol.0.is_none() || protocol.1.is_none()) {
                    return refuse(cx, &caller, Question::Sync, ErrorCode::InconsistentGroupProtocol);
                }
                let sync = Sync { who, generation: generation_id, protocol, assignments };
                (group_id, Question::Sync, classic::Event::Sync(ticket, Box::new(sync)))
            }
            RequestBody::Heartbeat(request) => {
                let HeartbeatRequest { group_id, generation_id, member_id, group_instance_id } = request;
                let who = Identity { member: member_id, instance: group_instance_id };
                (group_id, Question::Heartbeat, classic::Event::Heartbeat { ticket, who, generation: generation_id })
            }
            RequestBody::LeaveGroup(LeaveGroupRequest { group_id, member_id, members }) => {
                let one = Identity { member: member_id, instance: None };
                let several =
                    members.into_iter().map(|it| Identity { member: it.member_id, instance: it.group_instance_id });
                let members = if answers::leaves_alone(&caller) { vec![one] } else { several.collect() };
                (group_id, Question::Leave, classic::Event::Leave { ticket, members })
            }
            RequestBody::OffsetCommit(request) => return self.commit(cx, key, caller, request),
            RequestBody::DeleteGroups(request) => return self.delete_groups(cx, key, caller, request),
            RequestBody::OffsetDelete(request) => return self.delete_offsets(cx, key, caller, request),
            body => return self.ask(cx, key, caller, body),
        };
        if group.is_empty() || group.len() > GROUP_NAME_BYTES_MAX {
            return refuse(cx, &caller, question, ErrorCode::InvalidGroupId);
        }
        match served(cx.view, TopicKind::Offsets, &group) {
            Ok(partition) => {
                self.parked.insert(ticket, Parked { caller, question, partition, group: group.clone() });
                self.happen(cx, partition, &group, event);
            }
            Err(error) => refuse(cx, &caller, question, error),
        }
    }

    /// Something happens to a group.
    fn happen(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId, group: &str, event: classic::Event) {
        let now = cx.now.mono;
        self.with_group(cx, partition, group, |group, wall, out| group.handle(now, wall, event, out));
    }

    /// Lets a group do something, and does what follows.
    fn with_group<T>(
        &mut self,
        cx: &mut Cx<'_>,
        partition: RaftGroupId,
        name: &str,
        work: impl FnOnce(&mut Group, Timestamp, &mut Output) -> T,
    ) -> Option<T> {
        let leader = self.leaders.get_mut(&partition)?;
        let fold = cx.view.groups(partition).and_then(|groups| groups.generation(name));
        let rules = rules(cx);
        let group = leader.groups.entry(name.to_owned()).or_insert_with(|| Group::new(fold, rules, cx.now.mono));
        let before = group.deadline();
        let mut output = Output::default();
        let wall = cx.now.wall.max(cx.view.group_time(partition));
        let result = work(group, wall, &mut output);
        let (after, idle) = (group.deadline(), group.is_idle());
        if before != after {
            before.map(|at| leader.deadlines.remove(&(at, name.to_owned())));
        }
        leader.deadlines.extend(after.map(|at| (at, name.to_owned())));
        if idle {
            leader.groups.remove(name);
        }
        if let Some(change) = output.change {
            let guard = Guard::Membership { from: fold.map(|fold| fold.seen), awaits_sync: change.awaits_sync };
            let record = Record::Group { group: name.to_owned(), value: Some(change.metadata) };
            let part = Part::new(name.to_owned(), guard, &[record], wall);
            leader.flight.gather(part, Hears::Group(name.to_owned()));
        }
        for (member, named, missed) in output.removed {
            cx.out.event(Event::MemberRemoved { group: name.to_owned(), member, named, missed });
        }
        self.depart(cx, partition);
        self.reply(cx, output.replies);
        Some(result)
    }

    fn reply(&mut self, cx: &mut Cx<'_>, replies: Vec<(Ticket, Reply)>) {
        for (ticket, reply) in replies {
            if let Some(parked) = self.parked.remove(&ticket) {
                answer(cx, &parked.caller, parked.question, reply);
            }
        }
    }

    /// What has gathered goes, unless an entry is on its way.
    fn depart(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId) {
        let Some(leader) = self.leaders.get_mut(&partition) else { return };
        let mut room = GROUPS_ENTRY_BYTES_MAX;
        let fits = |part: &Part| {
            let fits = part.batch.len() <= room;
            room = room.saturating_sub(part.batch.len());
            fits
        };
        let waiter = leader.waiter(partition);
        if let Some(parts) = leader.flight.depart(fits) {
            cx.asks.push(Ask::Coordinate { group: partition, waiter, parts: Part::encode(&parts) });
        }
    }

    /// Takes what came of an entry.
    pub(super) fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        let partition = RaftGroupId(waiter.key.0);
        let Some(leader) = self.leaders.get_mut(&partition) else { return };
        if leader.waiter(partition) != waiter {
            // Of an earlier term.
            return;
        }
        match outcome {
            Outcome::Coordinated(results) => {
                for ((_, hears), result) in leader.flight.landed().into_iter().zip(results) {
                    self.landed(cx, partition, hears, result);
                }
                self.depart(cx, partition);
            }
            // If this broker leads still, it goes again with the next look.
            _ if leader.serves(cx.view, partition) => {
                if !cx.planted(Mutant::LostFlightForgotten) {
                    leader.flight.lose();
                }
            }
            _ => self.depose(cx, partition),
        }
    }

    /// A part was applied, or refused.
    fn landed(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId, hears: Hears, result: Result<(), ErrorCode>) {
        match (hears, result) {
            (Hears::Group(group), Ok(())) => {
                let now = cx.now.mono;
                let begins =
                    cx.view.groups(partition).and_then(|it| it.generation(&group)).is_some_and(|it| it.awaits_sync);
                self.counted.rebalances += u64::from(begins);
                self.with_group(cx, partition, &group, |group, wall, out| group.applied(now, wall, out));
            }
            // Something else changed the group first: it is looked up in the fold again.
            (Hears::Group(group), Err(_)) => {
                let leader = self.leaders.get_mut(&partition);
                if let Some(mut group) = leader.and_then(|leader| leader.groups.remove(&group)) {
                    let mut output = Output::default();
                    group.depose(&mut output);
                    self.reply(cx, output.replies);
                }
                self.with_group(cx, partition, &group, |_, _, _| ());
            }
            (Hears::Commit(key), result) => self.committed(cx, partition, key, result),
            // Something changed before, or there is more.
            (Hears::Removal(key, at, all), result) if !all || result.is_err() => self.remove_one(cx, key, at),
            (Hears::Removal(key, at, _), _) => self.finish_removal(cx, key, at, ErrorCode::None),
            (Hears::Expiry(positions), Ok(())) => self.counted.expired += positions as u64,
            (Hears::Expiry(_) | Hears::Nobody, _) => {}
        }
    }

    /// This broker leads a partition no longer: whoever waits is told.
    fn depose(&mut self, cx: &mut Cx<'_>, partition: RaftGroupId) {
        let Some(leader) = self.leaders.remove(&partition) else { return };
        for (_, mut group) in leader.groups {
            let mut output = Output::default();
            group.depose(&mut output);
            self.reply(cx, output.replies);
        }
        for hears in leader.flight.end() {
            match hears {
                Hears::Commit(key) => self.committed(cx, partition, key, Err(ErrorCode::NotCoordinator)),
                Hears::Removal(key, at, _) => self.finish_removal(cx, key, at, ErrorCode::NotCoordinator),
                Hears::Group(_) | Hears::Expiry(_) | Hears::Nobody => {}
            }
        }
    }

    /// This broker read nothing for so long: what members said meanwhile is yet to be heard.
    pub(super) fn paused(&mut self, gap: Duration) {
        self.leaders.values_mut().for_each(|leader| leader.postpone(gap));
    }

    /// A connection is gone: at the next look its requests are forgotten.
    pub(super) fn closed(&mut self, conn: ConnId) {
        self.queries.requests.closed(conn);
        self.closed.insert(conn);
    }

    /// With every tick, and when the image or a leader changes: does what is due.
    pub(super) fn look(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now.mono;
        self.take_office(cx);
        self.forget_closed(cx);
        self.give_up_commits(cx);
        self.serve_held(cx, None);
        for partition in self.leaders.keys().copied().collect::<Vec<_>>() {
            let lost = self.leaders.get_mut(&partition).and_then(|leader| leader.flight.again());
            if let Some(parts) = lost.map(|parts| Part::encode(&parts)) {
                let waiter = self.leaders[&partition].waiter(partition);
                cx.asks.push(Ask::Coordinate { group: partition, waiter, parts });
            }
            while let Some(group) = self.leaders.get_mut(&partition).and_then(|leader| leader.take_due(now)) {
                self.with_group(cx, partition, &group, |group, wall, out| group.proceed(now, wall, out));
            }
        }
        self.forget_what_is_over(cx);
    }

    fn forget_closed(&mut self, cx: &mut Cx<'_>) {
        let closed = std::mem::take(&mut self.closed);
        if closed.is_empty() {
            return;
        }
        self.held.retain(|held| !closed.contains(&held.caller.conn));
        let gone = self.parked.iter().filter(|(_, parked)| closed.contains(&parked.caller.conn));
        for ticket in gone.map(|(ticket, _)| *ticket).collect::<Vec<_>>() {
            if let Some(parked) = self.parked.remove(&ticket) {
                self.happen(cx, parked.partition, &parked.group, classic::Event::Closed(ticket));
            }
        }
    }

    /// Begins to coordinate what this broker leads now, from the fold, and ends what it does not.
    fn take_office(&mut self, cx: &mut Cx<'_>) {
        let over = self.leaders.iter().filter(|(partition, leader)| !leader.serves(cx.view, **partition));
        let over: Vec<RaftGroupId> = over.map(|(partition, _)| *partition).collect();
        over.into_iter().for_each(|partition| self.depose(cx, partition));
        for partition in partitions(cx.view) {
            if self.leaders.contains_key(&partition) {
                continue;
            }
            let Some(term) = cx.view.partition(partition).ok().and_then(|here| here.serves_in.ok()) else { continue };
            let leader = GroupsLeader {
                flight: Flight::new(term),
                groups: BTreeMap::new(),
                deadlines: BTreeSet::new(),
                next_look: cx.now.mono + cx.config.settings.groups.offsets_look_every,
            };
            self.leaders.insert(partition, leader);
            // Members that do not come again are to be noticed, also if nobody asks.
            let generations = cx.view.groups(partition).into_iter().flat_map(|groups| groups.generations());
            let busy = generations.filter(|(_, generation)| !generation.metadata.members.is_empty());
            for group in busy.map(|(group, _)| group.clone()).collect::<Vec<_>>() {
                self.with_group(cx, partition, &group, |_, _, _| ());
            }
        }
    }

    /// The groups that this broker coordinates, and what was counted.
    pub(super) fn count(&self, view: &dyn View) -> ConsumerGroups {
        let mut counted = self.counted.clone();
        for (partition, leader) in &self.leaders {
            for name in view.groups(*partition).into_iter().flat_map(|fold| fold.names()) {
                let group = leader.groups.get(name);
                *counted.states.entry(group.map_or(Group::EMPTY, Group::state)).or_default() += 1;
                counted.members += group.map_or(0, Group::size) as u64;
            }
        }
        counted
    }

    /// For checks: what the requests wait for. Panics if one is forgotten.
    pub(super) fn waits(&self, all: &mut Vec<Wait>) {
        for (partition, leader) in &self.leaders {
            leader.check();
            all.extend(leader.flight.is_under_way().then(|| Wait::Group(leader.waiter(*partition), *partition)));
        }
        let coordinated = |parked: &Parked| self.leaders.contains_key(&parked.partition);
        assert!(self.parked.values().all(coordinated), "a parked request waits for a coordinator: {:?}", self.parked);
    }
}

impl GroupsLeader {
    /// Panics if a group is kept for nothing, or would not be looked at when its time has come.
    fn check(&self) {
        self.flight.check();
        for (name, group) in &self.groups {
            assert!(!group.is_idle(), "the idle group {name} is left to the fold");
            let woken = |due| self.deadlines.iter().any(|(at, of)| *at <= due && of == name);
            assert!(group.deadline().is_none_or(woken), "the deadline of group {name} is kept");
        }
    }

    /// Under which the entries of this term are heard of.
    fn waiter(&self, partition: RaftGroupId) -> Waiter {
        Waiter { kind: Kind::Groups, key: Key(partition.0), slot: self.flight.term.0 as u32 }
    }

    /// Whether this broker leads the partition in the same term still.
    fn serves(&self, view: &dyn View, partition: RaftGroupId) -> bool {
        view.partition(partition).is_ok_and(|here| here.serves_in == Ok(self.flight.term))
    }

    /// The next group for which time alone brings something.
    fn take_due(&mut self, now: Instant) -> Option<String> {
        let due = self.deadlines.first().is_some_and(|(at, _)| *at <= now);
        due.then(|| self.deadlines.pop_first()).flatten().map(|(_, group)| group)
    }

    fn postpone(&mut self, by: Duration) {
        self.deadlines.clear();
        for (name, group) in &mut self.groups {
            group.postpone(by);
            self.deadlines.extend(group.deadline().map(|at| (at, name.clone())));
        }
    }
}

/// Whether what stands before a request on its connection comes first. A heartbeat says that a member lives, also while a disk is slow.
fn keeps_line(body: &RequestBody) -> bool {
    !matches!(body, RequestBody::Heartbeat(_))
}

/// What the broker is set to, as groups need it.
fn rules(cx: &Cx<'_>) -> Rules {
    let settings = &cx.config.settings.groups;
    let alone = cx.view.image().is_none_or(|image| image.brokers().len() < 2);
    let delay = settings.initial_delay.unwrap_or(if alone { Duration(0) } else { DELAY });
    let delay = if cx.planted(Mutant::WaitsTwice) { Duration(2 * delay.0) } else { delay };
    Rules { delay, size_max: settings.size_max as usize, mutants: cx.config.mutants }
}

/// The partitions that coordinate groups.
fn partitions(view: &dyn View) -> Vec<RaftGroupId> {
    let name = crate::coordinator::topic(TopicKind::Offsets);
    let topic = view.image().zip(name).and_then(|(image, name)| image.topic_named(name));
    let topic = topic.filter(|topic| topic.kind == TopicKind::Offsets);
    topic.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.group).collect()
}

/// Whether a request is to wait: this broker leads, but does not serve yet; or a position is committed in a topic that was made a moment
/// ago.
fn waits(cx: &Cx<'_>, body: &RequestBody) -> bool {
    let early = cx.planted(Mutant::ServeBeforeLoaded) && matches!(body, RequestBody::OffsetFetch(_));
    let soon = |group: &String| {
        !early && served(cx.view, TopicKind::Offsets, group) == Err(ErrorCode::CoordinatorLoadInProgress)
    };
    match body {
        RequestBody::JoinGroup(request) => soon(&request.group_id),
        RequestBody::SyncGroup(request) => soon(&request.group_id),
        RequestBody::Heartbeat(request) => soon(&request.group_id),
        RequestBody::LeaveGroup(request) => soon(&request.group_id),
        RequestBody::OffsetDelete(request) => soon(&request.group_id),
        RequestBody::DeleteGroups(request) => request.groups_names.iter().any(soon),
        RequestBody::DescribeGroups(request) => request.groups.iter().any(soon),
        RequestBody::OffsetFetch(request) if request.groups.is_empty() => soon(&request.group_id),
        RequestBody::OffsetFetch(request) => request.groups.iter().any(|group| soon(&group.group_id)),
        RequestBody::OffsetCommit(request) => soon(&request.group_id) || offsets::is_ahead(cx, request),
        RequestBody::ListGroups(_) => {
            let begins = |partition| cx.view.partition(partition).is_ok_and(|it| it.leading && it.serves_in.is_err());
            partitions(cx.view).into_iter().any(begins)
        }
        _ => false,
    }
}
