//! Judges what members of consumer groups and their coordinators tell each other: positions, generations and assignments.
//!
//! Feed it every request that reaches a broker and every response that leaves one. A commit is **ok** once a broker said so; one that was not
//! answered may still count, at any later time, once. Knows nothing of brokers: which of them coordinates, or what is in its log.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_core::client::{Assignor, Subscription, decode_assignment};
use tidelog_core::id::{ConnId, NodeId, RaftGroupId, RequestId};
use tidelog_core::kafka::messages::{
    JoinGroupResponse, OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse, SyncGroupRequest,
};
use tidelog_core::kafka::{ErrorCode, Request, RequestBody, Response, ResponseBody};

use crate::fields::{Groups as Partitions, Topic};
use crate::violation::{Verdict, Violation};

/// A connection of a broker.
type Line = (NodeId, ConnId);

/// Errors after which a commit has no effect, and never will.
const REFUSALS: [ErrorCode; 8] = [
    ErrorCode::IllegalGeneration,
    ErrorCode::UnknownMemberId,
    ErrorCode::RebalanceInProgress,
    ErrorCode::FencedInstanceId,
    ErrorCode::OffsetMetadataTooLarge,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::CoordinatorLoadInProgress,
];

/// Members whose sessions last for longer than so many microseconds are there as long as they are heard so often.
const SILENCE: u64 = 1_500_000;

/// A position that was committed, or may have been.
#[derive(Clone, Copy, Debug)]
struct Write {
    offset: i64,
    began: u64,
    /// When a broker said that it counts.
    ended: Option<u64>,
    /// The time when it was asked for, in microseconds.
    at: u64,
    /// Where it was asked for: who asks there later is answered later, and told of it.
    line: Line,
}

/// A generation, as its leader was told of it, and the assignments it sent.
#[derive(Debug, Default)]
struct Generation {
    told: Option<(String, BTreeSet<String>)>,
    /// What its members said that they read, if each is to let go of a partition before another gets it.
    reads: BTreeMap<String, Subscription>,
    syncs: Vec<BTreeMap<String, Vec<u8>>>,
}

/// The id of a static member (KIP-345).
#[derive(Debug)]
struct Named {
    id: String,
    /// Who gave it.
    by: NodeId,
    asked: u64,
    told: u64,
}

impl Generation {
    /// A partition that two members would read if its leader had its way.
    fn doubled(&self, sync: &SyncGroupRequest) -> Option<((String, i32), String, String)> {
        let mut owners: BTreeMap<(String, i32), &String> = BTreeMap::new();
        for one in &sync.assignments {
            for place in decode_assignment(&one.assignment) {
                if let Some(other) = owners.insert(place.clone(), &one.member_id) {
                    return Some((place, one.member_id.clone(), other.clone()));
                }
            }
        }
        owners.into_iter().find_map(|(place, id)| {
            let reads = self.reads.iter().filter(|(_, it)| it.owned.contains(&place) && it.topics.contains(&place.0));
            let newest = reads.clone().map(|(_, it)| it.generation).max()?;
            let mut reads = reads.filter(|(_, it)| it.generation == newest);
            let (other, _) = reads.next().filter(|(other, _)| reads.next().is_none() && *other != id)?;
            Some((place, id.clone(), other.clone()))
        })
    }
}

/// A group.
#[derive(Debug, Default)]
struct Group {
    generations: BTreeMap<i32, Generation>,
    /// When somebody first heard of each generation.
    heard: BTreeMap<i32, u64>,
    /// The last generation that each member was told.
    members: BTreeMap<String, i32>,
    /// Which ids were given to each name of a static member: who asked when, and was told when.
    names: BTreeMap<String, Vec<Named>>,
    positions: BTreeMap<RaftGroupId, Vec<Write>>,
    /// Of topics that the broker did not know when it was asked.
    anywhere: BTreeSet<i64>,
    /// Since when it had members all the time, and when it was last known to, if members were heard often enough to tell; microseconds.
    lives: Option<(u64, u64)>,
    /// When somebody was last told of a generation, in microseconds.
    joined: u64,
    /// When the first of those who heard of the newest generation had asked.
    newest_asked: u64,
}

impl Group {
    /// A member was heard that asked at this time.
    fn lives(&mut self, asked: u64) {
        let since = self.lives.filter(|(_, last)| asked.saturating_sub(*last) <= SILENCE).map(|(since, _)| since);
        self.lives = Some((since.unwrap_or(asked), asked));
    }

    /// Whether it had members from one time to another.
    fn lived(&self, from: u64, to: u64) -> bool {
        self.lives.is_some_and(|(since, last)| since <= from && to.saturating_sub(last) <= SILENCE)
    }
}

/// A request that is not answered.
#[derive(Debug)]
struct Asked {
    at: u64,
    body: RequestBody,
    /// Of a commit, the partitions that it is about.
    places: Vec<(Option<RaftGroupId>, i64)>,
    /// The time, in microseconds.
    now: u64,
}

/// The checker. See the [module](self).
#[derive(Debug, Default)]
pub struct ConsumerGroups {
    moment: u64,
    now: u64,
    /// Positions of groups without members may be forgotten.
    expire: bool,
    open: BTreeMap<(Line, RequestId), Asked>,
    groups: BTreeMap<String, Group>,
    /// Partitions of topics that somebody asked to delete: where groups stand in them may be forgotten.
    dying: BTreeSet<RaftGroupId>,
    verdict: Verdict,
}

impl ConsumerGroups {
    /// A checker that has seen nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// A checker of brokers that forget positions so soon that a run may see it, though never those of a group that has members.
    pub fn expiring(self) -> Self {
        Self { expire: true, ..self }
    }

    /// It is so late, in microseconds.
    pub fn at(&mut self, now: u64) {
        self.now = now;
    }

    /// A broker is asked.
    pub fn asked(&mut self, line: Line, id: RequestId, request: &Request, partitions: Partitions<'_>) {
        self.moment += 1;
        let at = self.moment;
        let mut places = Vec::new();
        match &request.body {
            RequestBody::OffsetCommit(commit) => {
                places = places_of(commit, partitions);
                let group = self.groups.entry(commit.group_id.clone()).or_default();
                for (place, offset) in &places {
                    match place {
                        Some(place) => {
                            let write = Write { offset: *offset, began: at, ended: None, at: self.now, line };
                            group.positions.entry(*place).or_default().push(write);
                        }
                        None => drop(group.anywhere.insert(*offset)),
                    }
                }
            }
            RequestBody::SyncGroup(sync) if !sync.assignments.is_empty() => self.assigns(sync),
            RequestBody::DeleteTopics(delete) => {
                let named = delete.topics.iter().map(|topic| match &topic.name {
                    Some(name) => Topic::Name(name),
                    None => Topic::Id(topic.topic_id),
                });
                for topic in named.chain(delete.topic_names.iter().map(|name| Topic::Name(name))) {
                    self.dying.extend((0..).map_while(|partition| partitions(topic, partition)));
                }
                return;
            }
            RequestBody::SyncGroup(_)
            | RequestBody::JoinGroup(_)
            | RequestBody::OffsetFetch(_)
            | RequestBody::Heartbeat(_)
            | RequestBody::LeaveGroup(_)
            | RequestBody::DeleteGroups(_) => {}
            _ => return,
        }
        self.open.insert((line, id), Asked { at, body: request.body.clone(), places, now: self.now });
    }

    /// A broker answers.
    pub fn answered(&mut self, line: Line, id: RequestId, response: &Response, partitions: Partitions<'_>) {
        let Some(Asked { at, body, places, now }) = self.open.remove(&(line, id)) else { return };
        self.moment += 1;
        self.hears(&body, &response.body, now);
        match (body, &response.body) {
            (RequestBody::JoinGroup(asked), ResponseBody::JoinGroup(told)) if told.error_code == 0 => {
                if let Some(name) = asked.group_instance_id {
                    let (id, told, by) = (told.member_id.clone(), self.moment, line.0);
                    let group = self.groups.entry(asked.group_id.clone()).or_default();
                    group.names.entry(name).or_default().push(Named { id, by, asked: at, told });
                }
                self.joined(at, &asked.group_id, told);
            }
            (RequestBody::SyncGroup(asked), ResponseBody::SyncGroup(told)) if told.error_code == 0 => {
                // A broker that does not know yet that another coordinates says what it knew: nothing comes of that.
                let knew = |by| by == line.0;
                self.fenced(at, &asked.group_id, asked.group_instance_id.as_ref(), &asked.member_id, knew);
                self.assigned(&asked, &told.assignment);
            }
            (RequestBody::OffsetCommit(asked), ResponseBody::OffsetCommit(told)) => {
                let errors = told.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code);
                if errors.clone().any(|code| code == 0) {
                    self.fenced(at, &asked.group_id, asked.group_instance_id.as_ref(), &asked.member_id, |_| true);
                }
                self.committed(at, &asked, places.into_iter().zip(errors));
            }
            (RequestBody::OffsetFetch(asked), ResponseBody::OffsetFetch(told)) => {
                self.stands((at, line), told, partitions);
                self.stands_nowhere((at, line), &asked, told, partitions);
            }
            (RequestBody::DeleteGroups(_), ResponseBody::DeleteGroups(told)) => {
                for gone in told.results.iter().filter(|result| result.error_code == 0) {
                    // The next of its name begins anew.
                    self.groups.remove(&gone.group_id);
                }
            }
            _ => {}
        }
    }

    /// A connection has closed: what was asked on it may still happen.
    pub fn closed(&mut self, node: NodeId, conn: ConnId) {
        self.open.retain(|(line, _), _| *line != (node, conn));
    }

    /// A broker is gone, and its connections with it.
    pub fn crashed(&mut self, node: NodeId) {
        self.open.retain(|((of, _), _), _| *of != node);
    }

    /// Whether no promise was broken so far.
    pub fn is_clean(&self) -> bool {
        self.verdict.is_empty()
    }

    /// The promises broken so far.
    pub fn violations(&self) -> Vec<Violation> {
        self.verdict.clone().into_violations()
    }

    fn joined(&mut self, asked: u64, name: &str, told: &JoinGroupResponse) {
        let (now, number) = (self.moment, told.generation_id);
        let group = self.groups.entry(name.to_owned()).or_default();
        let is_older = group.heard.last_key_value().is_some_and(|(last, _)| *last > number);
        // An answer that was long in coming is no sign that the group was forgotten (seed 0xb71b0f).
        let expires = self.expire && !(is_older && asked < group.newest_asked);
        if expires && is_older && !group.lived(group.joined, self.now) {
            // It was forgotten, and the next of its name begins anew.
            (group.generations, group.heard) = (BTreeMap::new(), BTreeMap::new());
        }
        if group.heard.last_key_value().is_none_or(|(last, _)| *last < number) {
            group.newest_asked = asked;
        }
        group.joined = self.now;
        group.heard.entry(number).or_insert(now);
        if let Some(before) = group.members.insert(told.member_id.clone(), number).filter(|before| *before > number) {
            let member = &told.member_id;
            self.verdict.add("generation-repeated", name.to_owned(), || {
                let what = format!("Member {member} of group {name} was told generation {number} after {before}.");
                (what, Vec::new())
            });
        }
        if told.members.is_empty() || told.skip_assignment {
            return;
        }
        let members: BTreeSet<String> = told.members.iter().map(|member| member.member_id.clone()).collect();
        let new = (told.protocol_name.clone().unwrap_or_default(), members);
        let before = group.generations.get(&number).and_then(|same| same.told.as_ref());
        let anew = before.map_or(number == 1, |before| *before != new);
        if expires && anew && !group.lived(self.now, self.now) {
            // The one that was forgotten had no later generation, and of the next nobody heard an earlier one.
            (group.generations, group.heard) = (BTreeMap::new(), BTreeMap::from([(number, now)]));
            group.newest_asked = asked;
        }
        let generation = group.generations.entry(number).or_default();
        if new.0 == Assignor::CooperativeSticky.name() {
            let says = told.members.iter().map(|one| (one.member_id.clone(), Subscription::decode(&one.metadata)));
            generation.reads = says.collect();
        }
        if let Some(before) = generation.told.replace(new.clone()).filter(|before| *before != new) {
            self.verdict.add("generation-repeated", name.to_owned(), || {
                let sentence = format!("Generation {number} of group {name} was given to different members.");
                (sentence, vec![format!("{before:?}"), format!("{new:?}")])
            });
        }
    }

    /// Learns from an answer whether a group has members: whoever left may have been the last.
    fn hears(&mut self, asked: &RequestBody, told: &ResponseBody, now: u64) {
        let (group, lives) = match (asked, told) {
            (RequestBody::SyncGroup(asked), ResponseBody::SyncGroup(told)) => (&asked.group_id, told.error_code == 0),
            (RequestBody::Heartbeat(asked), ResponseBody::Heartbeat(told)) => (&asked.group_id, told.error_code == 0),
            (RequestBody::LeaveGroup(asked), _) => {
                self.groups.entry(asked.group_id.clone()).or_default().lives = None;
                return;
            }
            _ => return,
        };
        if lives {
            self.groups.entry(group.clone()).or_default().lives(now);
        }
    }

    /// Who speaks for a static member was heard. Nobody is whose place another took before that, by a join that was sent after it had its own,
    /// and was answered by a broker that the one who hears it knows of.
    fn fenced(&mut self, asked: u64, group: &str, name: Option<&String>, id: &str, knew: impl Fn(NodeId) -> bool) {
        let given = self.groups.get(group).zip(name).and_then(|(group, name)| group.names.get(name));
        let Some(given) = given else { return };
        let Some(own) = given.iter().rfind(|named| named.id == id) else { return };
        if let Some(other) =
            given.iter().find(|it| it.id != id && it.asked > own.told && it.told < asked && knew(it.by))
        {
            let (name, other) = (name.cloned().unwrap_or_default(), other.id.clone());
            self.verdict.add("fence-lost", group.to_owned(), || {
                let what = format!("is heard as {name}, whose place {other} had taken before it asked");
                (format!("Member {id} of group {group} {what}."), Vec::new())
            });
        }
    }

    /// The leader of a generation sends what each member is to do.
    fn assigns(&mut self, sync: &SyncGroupRequest) {
        let group = self.groups.entry(sync.group_id.clone()).or_default();
        if let Some((place, one, other)) = group.generations.get(&sync.generation_id).and_then(|it| it.doubled(sync)) {
            let (name, number, (topic, partition)) = (&sync.group_id, sync.generation_id, place);
            self.verdict.add("double-owner", name.clone(), || {
                let what = format!("Generation {number} of group {name} gives {topic}-{partition} to member {one}");
                (format!("{what}, although {other} has it."), Vec::new())
            });
        }
        let shares = sync.assignments.iter().map(|one| (one.member_id.clone(), one.assignment.to_vec())).collect();
        group.generations.entry(sync.generation_id).or_default().syncs.push(shares);
    }

    /// A member hears what it is to do: what one sync of the leader said.
    fn assigned(&mut self, asked: &SyncGroupRequest, told: &[u8]) {
        let Some(group) = self.groups.get_mut(&asked.group_id) else { return };
        let Some(generation) = group.generations.get_mut(&asked.generation_id) else { return };
        // Of a group that was taken for forgotten, the sync that counts may be unknown.
        if generation.syncs.is_empty() || (self.expire && generation.told.is_none()) {
            return;
        }
        // A static member that came back has another id than the one its leader knew, which may never have been told.
        let says = |shares: &BTreeMap<String, Vec<u8>>| match shares.get(&asked.member_id) {
            Some(part) => part == told,
            None => told.is_empty() || (asked.group_instance_id.is_some() && shares.values().any(|part| part == told)),
        };
        generation.syncs.retain(says);
        if generation.syncs.is_empty() {
            let (group, number, member) = (&asked.group_id, asked.generation_id, &asked.member_id);
            self.verdict.add("assignment-split", group.clone(), || {
                let what = "got another assignment than the leader of the generation made for it";
                (format!("Member {member} of group {group} {what} (generation {number})."), Vec::new())
            });
        }
    }

    fn committed(
        &mut self,
        began: u64,
        asked: &OffsetCommitRequest,
        answers: impl Iterator<Item = ((Option<RaftGroupId>, i64), i16)>,
    ) {
        let (name, now) = (&asked.group_id, self.moment);
        let Some(group) = self.groups.get_mut(name) else { return };
        let mut counts = false;
        for ((place, offset), code) in answers {
            let Some(writes) = place.and_then(|place| group.positions.get_mut(&place)) else { continue };
            let Some(at) = writes.iter().position(|write| write.began == began && write.offset == offset) else {
                continue;
            };
            if code == 0 {
                writes[at].ended = Some(now);
                counts = true;
            } else if REFUSALS.iter().any(|refusal| refusal.code() == code) {
                writes.remove(at);
            }
        }
        let known = asked.generation_id;
        let newer = group.heard.range(known.saturating_add(1)..).find(|(_, heard)| **heard < began);
        if let Some((newer, _)) = newer.filter(|_| counts && known >= 0) {
            let member = &asked.member_id;
            self.verdict.add("stale-commit", name.clone(), || {
                let what = format!("although generation {newer} had begun before it was sent");
                (
                    format!("A commit of member {member} in generation {known} of group {name} counts, {what}."),
                    Vec::new(),
                )
            });
        }
    }

    /// A client is told where groups stand: somewhere they were moved to, and not away from before it asked.
    fn stands(&mut self, asked: (u64, Line), told: &OffsetFetchResponse, partitions: Partitions<'_>) {
        for group in told.groups.iter().filter(|group| group.error_code == 0) {
            let Some(known) = self.groups.get(&group.group_id) else { continue };
            for topic in &group.topics {
                for one in &topic.partitions {
                    let Some(place) = partitions(Topic::of(&topic.name, topic.topic_id), one.partition_index) else {
                        continue;
                    };
                    let writes = known.positions.get(&place).map(Vec::as_slice).unwrap_or_default();
                    let offset = one.committed_offset;
                    let last = writes.iter().filter(|write| write.ended.is_some()).map(|write| write.at).max();
                    let expired = self.expire && offset < 0 && !last.is_some_and(|last| known.lived(last, self.now));
                    let dying = offset < 0 && self.dying.contains(&place);
                    if dying || expired || is_legal(writes, offset, asked) || known.anywhere.contains(&offset) {
                        continue;
                    }
                    let (name, partition) = (&group.group_id, one.partition_index);
                    let kind = if offset < 0 { "lost-commit" } else { "commit-regress" };
                    self.verdict.add(kind, format!("{name} {}", topic.name), || {
                        let last = writes.iter().rev().take(5).map(|write| format!("{write:?}")).collect();
                        let place = format!("{}/{partition}", topic.name);
                        let what = "which it did not, or no longer, when the question was asked";
                        (format!("Group {name} is said to stand at {offset} in {place}, {what}."), last)
                    });
                }
            }
        }
    }

    /// A client that asks for all positions of a group is told of each that there is.
    fn stands_nowhere(
        &mut self,
        asked: (u64, Line),
        question: &OffsetFetchRequest,
        told: &OffsetFetchResponse,
        partitions: Partitions<'_>,
    ) {
        for group in told.groups.iter().filter(|group| group.error_code == 0) {
            let all = question.groups.iter().any(|it| it.group_id == group.group_id && it.topics.is_none());
            let Some(known) = self.groups.get(&group.group_id).filter(|_| all) else { continue };
            let listed = group.topics.iter().flat_map(|topic| {
                let place = |partition| partitions(Topic::of(&topic.name, topic.topic_id), partition);
                topic.partitions.iter().map(move |one| (place(one.partition_index), one.committed_offset))
            });
            let listed: Vec<(Option<RaftGroupId>, i64)> = listed.collect();
            for (place, writes) in &known.positions {
                let last = writes.iter().filter(|write| write.ended.is_some()).map(|write| write.at).max();
                let expired = self.expire && !last.is_some_and(|last| known.lived(last, self.now));
                // A broker that has not heard of a topic tells its positions all the same: they are known by their offsets.
                let fits = |(of, offset): &(Option<RaftGroupId>, i64)| {
                    of.map_or_else(|| is_legal(writes, *offset, asked), |of| of == *place)
                };
                if listed.iter().any(fits) || self.dying.contains(place) || expired || is_legal(writes, -1, asked) {
                    continue;
                }
                let name = &group.group_id;
                self.verdict.add("lost-commit", name.clone(), || {
                    let last = writes.iter().rev().take(5).map(|write| format!("{write:?}")).collect();
                    (format!("Group {name} is said to stand nowhere in partition {place}, where it committed."), last)
                });
            }
        }
    }
}

/// Whether a register can have this value for one who asks at a moment, and is answered now.
fn is_legal(writes: &[Write], offset: i64, (asked, line): (u64, Line)) -> bool {
    let over = |write: &Write| match write.ended {
        Some(_) if write.line == line => write.began < asked,
        ended => ended.is_some_and(|ended| ended < asked),
    };
    // One that was over when the question came hides all that were over before it began.
    let follows = |later: &Write, write: &Write, ended: u64| {
        later.began > if later.line == write.line { write.began } else { ended }
    };
    let hidden = |write: &Write, ended: u64| writes.iter().any(|later| follows(later, write, ended) && over(later));
    match offset {
        ..0 => !writes.iter().any(over),
        _ => {
            writes.iter().any(|write| write.offset == offset && !write.ended.is_some_and(|ended| hidden(write, ended)))
        }
    }
}

fn places_of(commit: &OffsetCommitRequest, partitions: Partitions<'_>) -> Vec<(Option<RaftGroupId>, i64)> {
    let topics = commit.topics.iter().flat_map(|topic| {
        let named = Topic::of(&topic.name, topic.topic_id);
        topic.partitions.iter().map(move |one| (partitions(named, one.partition_index), one.committed_offset))
    });
    topics.collect()
}

#[cfg(test)]
mod tests;
