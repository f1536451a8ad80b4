//! Checks consumer groups whose coordinator assigns the partitions (KIP-848), also while they have classic members.
//!
//! | rule | property |
//! |---|---|
//! | `two-owners` | A member receives a partition only after its previous owner has revoked it, left or been removed. |
//! | `fenced-commit` | A commit fails if another member has received the partition in a later epoch. |
//! | `not-converged` | Without disturbances, all members reach one epoch, and every partition gets an owner. |
//!
//! Call it with every request that reaches a broker and every response that leaves one.

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::decode_assignment;
use tidelog_protocol::id::{ConnId, NodeId, RaftGroupId, RequestId};
use tidelog_protocol::kafka::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, GroupHeartbeatTopic, OffsetCommitRequest,
    OffsetCommitRequestTopic,
};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};

use crate::commit_results::error_codes;
use crate::fields::{Groups as Partitions, Topic};
use crate::violation::Violations;
use crate::{DetailedViolation, Details, Stamp, Subject};

/// Identifies a request among all running brokers.
pub type RequestKey = (NodeId, ConnId, RequestId);

/// A group must have converged once each member has sent this many heartbeats without a disturbance.
const CONVERGENCE_HEARTBEATS: u32 = 10;

#[derive(Debug, Default)]
struct Member {
    /// Whether it sends ConsumerGroupHeartbeat requests.
    uses_heartbeats: bool,
    instance: Option<String>,
    /// The partitions that it has received and not given up, each with the response that had it first.
    held: BTreeMap<RaftGroupId, Stamp>,
    /// Its latest request, unless the response to that may be outdated.
    latest: Option<RequestKey>,
    topics: Vec<String>,
    epoch: i32,
    /// The partitions that a classic member has received in `epoch`.
    synced: BTreeSet<RaftGroupId>,
    /// Its successful heartbeats since the group's last disturbance.
    heartbeats: u32,
}

/// The latest response that had a partition.
#[derive(Clone, Debug)]
struct Grant {
    member: String,
    epoch: i32,
    stamp: Stamp,
}

#[derive(Debug, Default)]
struct Group {
    members: BTreeMap<String, Member>,
    grants: BTreeMap<RaftGroupId, Grant>,
    /// The last event that may have started a rebalance, or delayed one.
    disturbed: Stamp,
    /// The longest rebalance timeout of any member, in microseconds.
    rebalance_timeout: u64,
}

impl Group {
    fn disturb(&mut self, now: Stamp) {
        self.disturbed = now;
        self.members.values_mut().for_each(|member| member.heartbeats = 0);
    }

    /// Forgets what some members hold, and ignores the responses that they wait for.
    fn release(&mut self, is_selected: impl Fn(&str, &Member) -> bool) {
        // A downgrade gives the classic members their target assignments at once, as in Kafka.
        let may_downgrade = self.members.iter().any(|(id, member)| member.uses_heartbeats && is_selected(id, member));
        for (id, member) in &mut self.members {
            if is_selected(id, member) || (may_downgrade && !member.uses_heartbeats) {
                member.held.clear();
                member.latest = None;
            }
        }
    }

    fn remove(&mut self, id: &str, now: Stamp) {
        self.release(|other, _| other == id);
        self.members.remove(id);
        self.disturb(now);
    }

    /// Removes the members that a static member replaces.
    fn replace(&mut self, id: &str, instance: Option<&String>) {
        let is_replaced =
            |other: &str, it: &Member| other != id && instance.is_some() && it.instance.as_ref() == instance;
        self.release(is_replaced);
        self.members.retain(|other, member| !is_replaced(other, member));
    }

    /// Describes why the group has not converged.
    fn divergence(&self, partitions: Partitions<'_>) -> Option<String> {
        let active = || self.members.iter().filter(|(_, member)| member.heartbeats > 0);
        let (first, epoch) = active().map(|(id, member)| (id, member.epoch)).next()?;
        if let Some((other, member)) = active().find(|(_, member)| member.epoch != epoch) {
            return Some(format!("member {first} has epoch {epoch}, and member {other} has epoch {}", member.epoch));
        }
        let has_owner = |partition: &RaftGroupId| {
            self.grants.get(partition).is_some_and(|grant| active().any(|(id, _)| *id == grant.member))
                || active().any(|(_, member)| member.synced.contains(partition))
        };
        active().flat_map(|(_, member)| &member.topics).find_map(|topic| {
            let mut all = (0..).map_while(|index| Some((index, partitions(Topic::Name(topic), index)?)));
            all.find(|(_, partition)| !has_owner(partition)).map(|(index, _)| format!("no member has {topic}-{index}"))
        })
    }
}

#[derive(Debug)]
enum Pending {
    Heartbeat,
    Join,
    /// A SyncGroup of this generation.
    Sync(i32),
    ClassicHeartbeat(i32),
    /// For each partition of the commit: the grant to another member that must make it fail, if there is one. The
    /// topics of the request follow.
    Commit(Vec<Option<(RaftGroupId, Grant)>>, Vec<OffsetCommitRequestTopic>),
}

/// The checker of partition ownership. See the [module documentation](self).
#[derive(Debug, Default)]
pub struct Ownership {
    now: u64,
    /// The session timeout in microseconds, once groups must converge.
    session_timeout: Option<u64>,
    /// Each pending request with its group and member.
    pending: BTreeMap<RequestKey, (String, String, Pending)>,
    groups: BTreeMap<String, Group>,
    violations: Violations,
}

fn resolve(topics: &[GroupHeartbeatTopic], partitions: Partitions<'_>) -> BTreeSet<RaftGroupId> {
    let all = topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)));
    all.filter_map(|(topic, index)| partitions(Topic::Id(topic), index)).collect()
}

impl Ownership {
    /// Creates a checker with no recorded events.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the current time, in microseconds.
    pub fn at(&mut self, now: u64) {
        self.now = now;
    }

    /// Requires groups to converge from now on, because all faults have ended. The timeout is in microseconds.
    pub fn expect_convergence(&mut self, session_timeout: u64) {
        if self.session_timeout.replace(session_timeout).is_none() {
            self.disturbed();
        }
    }

    /// Records an event that may start or delay a rebalance of any group, such as an election or a new topic.
    pub fn disturbed(&mut self) {
        self.groups.values_mut().for_each(|group| group.disturb(self.now.into()));
    }

    /// Records that a coordinator removed a member after a timeout.
    pub fn removed(&mut self, group: &str, member: &str) {
        if let Some(group) = self.groups.get_mut(group) {
            group.remove(member, self.now.into());
        }
    }

    /// Records a request that reached a broker. `is_deposed` tells whether the broker may take itself for a coordinator
    /// although another has been elected. Such a broker can repeat an old assignment, with which no commit succeeds.
    pub fn requested(&mut self, key: RequestKey, body: &RequestBody, is_deposed: bool, partitions: Partitions<'_>) {
        let now = Stamp::broker(self.now, key.0);
        let (name, id, pending) = match body {
            RequestBody::ConsumerGroupHeartbeat(it) => {
                self.heartbeat(it, now, partitions);
                (&it.group_id, &it.member_id, Pending::Heartbeat)
            }
            RequestBody::JoinGroup(it) => {
                let group = self.groups.entry(it.group_id.clone()).or_default();
                group.replace(&it.member_id, it.group_instance_id.as_ref());
                group.remove(&it.member_id, now);
                (&it.group_id, &it.member_id, Pending::Join)
            }
            RequestBody::SyncGroup(it) => {
                let group = self.groups.entry(it.group_id.clone()).or_default();
                group.members.entry(it.member_id.clone()).or_default().instance.clone_from(&it.group_instance_id);
                (&it.group_id, &it.member_id, Pending::Sync(it.generation_id))
            }
            RequestBody::Heartbeat(it) => {
                let pending = Pending::ClassicHeartbeat(it.generation_id);
                self.pending.insert(key, (it.group_id.clone(), it.member_id.clone(), pending));
                return;
            }
            RequestBody::LeaveGroup(it) => {
                let group = self.groups.entry(it.group_id.clone()).or_default();
                for member in &it.members {
                    group.replace(&member.member_id, member.group_instance_id.as_ref());
                    group.remove(&member.member_id, now);
                }
                return group.remove(&it.member_id, now);
            }
            RequestBody::OffsetCommit(it) => {
                if let Some(fences) = self.fences(it, partitions) {
                    let pending = Pending::Commit(fences, it.topics.clone());
                    self.pending.insert(key, (it.group_id.clone(), it.member_id.clone(), pending));
                }
                return;
            }
            _ => return,
        };
        if let Some(member) = self.groups.get_mut(name).and_then(|group| group.members.get_mut(id)) {
            member.latest = (!is_deposed).then_some(key);
        }
        self.pending.insert(key, (name.clone(), id.clone(), pending));
    }

    fn heartbeat(&mut self, request: &ConsumerGroupHeartbeatRequest, now: Stamp, partitions: Partitions<'_>) {
        let group = self.groups.entry(request.group_id.clone()).or_default();
        if request.member_epoch <= 0 {
            group.remove(&request.member_id, now);
        }
        if request.member_epoch < 0 {
            return;
        }
        if request.member_epoch == 0 {
            group.replace(&request.member_id, request.instance_id.as_ref());
        }
        let timeout = u64::try_from(request.rebalance_timeout_ms).unwrap_or(0) * 1_000;
        group.rebalance_timeout = group.rebalance_timeout.max(timeout);
        let member = group.members.entry(request.member_id.clone()).or_default();
        member.uses_heartbeats = true;
        member.instance = request.instance_id.clone().or(member.instance.take());
        if let Some(owned) = &request.topic_partitions {
            let owned = resolve(owned, partitions);
            member.held.retain(|partition, _| owned.contains(partition));
        }
        if let Some(topics) = request.subscribed_topic_names.as_ref().filter(|topics| **topics != member.topics) {
            member.topics.clone_from(topics);
            group.disturb(now);
        }
    }

    /// Finds the grants that must make the commit of a KIP-848 member fail.
    fn fences(
        &self,
        request: &OffsetCommitRequest,
        partitions: Partitions<'_>,
    ) -> Option<Vec<Option<(RaftGroupId, Grant)>>> {
        let group = self.groups.get(&request.group_id)?;
        group.members.get(&request.member_id).filter(|member| member.uses_heartbeats)?;
        let fence = |topic: Topic<'_>, index| {
            let (partition, grant) = group.grants.get_key_value(&partitions(topic, index)?)?;
            let is_later = grant.member != request.member_id && grant.epoch > request.generation_id;
            is_later.then(|| (*partition, grant.clone()))
        };
        let mut fences = Vec::new();
        for topic in &request.topics {
            let named = Topic::of(&topic.name, topic.topic_id);
            fences.extend(topic.partitions.iter().map(|it| fence(named, it.partition_index)));
        }
        Some(fences)
    }

    /// Checks a response.
    pub fn responded(&mut self, key: RequestKey, body: &ResponseBody, partitions: Partitions<'_>) {
        let Some((name, id, pending)) = self.pending.remove(&key) else { return };
        let now = Stamp::broker(self.now, key.0);
        let Some(group) = self.groups.get_mut(&name) else { return };
        match (pending, body) {
            (Pending::Heartbeat, ResponseBody::ConsumerGroupHeartbeat(it)) if it.error_code == 0 => {
                self.accepted(key, (&name, &id), it, partitions);
            }
            // Only a classic group has a leader. It may take partitions from a static member that has not rejoined.
            (Pending::Join, ResponseBody::JoinGroup(it)) if it.error_code == 0 && !it.leader.is_empty() => {
                group.release(|_, _| true);
            }
            (Pending::Sync(generation), ResponseBody::SyncGroup(it)) if it.error_code == 0 => {
                let assigned = decode_assignment(&it.assignment);
                let assigned = assigned.iter().filter_map(|(topic, index)| partitions(Topic::Name(topic), *index));
                let assigned: BTreeSet<RaftGroupId> = assigned.collect();
                if let Some(member) = group.members.get_mut(&id) {
                    member.held.retain(|partition, _| assigned.contains(partition));
                    member.epoch = generation;
                    member.synced.clone_from(&assigned);
                }
                self.assign(key, (&name, &id), &assigned);
            }
            (Pending::ClassicHeartbeat(generation), ResponseBody::Heartbeat(it)) if it.error_code == 0 => {
                match group.members.get_mut(&id) {
                    Some(member) if member.epoch == generation => member.heartbeats += 1,
                    // The checker does not know what this member holds.
                    _ => group.disturb(now),
                }
            }
            (Pending::Commit(fences, requested), ResponseBody::OffsetCommit(it)) => {
                let results = fences.into_iter().zip(error_codes(&requested, it));
                for (partition, grant) in results.filter(|(_, code)| *code == 0).filter_map(|(fence, _)| fence) {
                    self.violations.add("fenced-commit", name.clone(), || fenced(&name, &id, partition, &grant, now));
                }
            }
            _ => group.disturb(now),
        }
    }

    fn accepted(
        &mut self,
        key: RequestKey,
        (name, id): (&str, &str),
        response: &ConsumerGroupHeartbeatResponse,
        partitions: Partitions<'_>,
    ) {
        let now = Stamp::broker(self.now, key.0);
        let assigned = response.assignment.as_ref().map(|it| resolve(&it.topic_partitions, partitions));
        if let Some(assigned) = &assigned {
            self.assign(key, (name, id), assigned);
        }
        let Some(group) = self.groups.get_mut(name) else { return };
        if let Some(assigned) = assigned {
            group.grants.retain(|_, grant| grant.member != id);
            let grant = Grant { member: id.to_owned(), epoch: response.member_epoch, stamp: now };
            group.grants.extend(assigned.into_iter().map(|partition| (partition, grant.clone())));
        }
        let Some(member) = group.members.get_mut(id) else { return };
        member.epoch = response.member_epoch;
        member.heartbeats += 1;
        // A member that has stopped, or that does not revoke, blocks the others until one of its timeouts.
        let is_due = |session| self.now > group.disturbed.at + 2 * session + group.rebalance_timeout;
        let counts = group.members.values().map(|member| member.heartbeats);
        if self.session_timeout.is_some_and(is_due)
            && counts.filter(|count| *count > 0).all(|count| count >= CONVERGENCE_HEARTBEATS)
            && let Some(problem) = group.divergence(partitions)
        {
            self.violations.add("not-converged", name.to_owned(), || {
                let after = format!("after {CONVERGENCE_HEARTBEATS} heartbeats of each member");
                let details = Details::new("all members have one epoch, and each partition has an owner", &problem)
                    .about([Subject::ConsumerGroup(name.to_owned())])
                    .fact(group.disturbed.fact(format!("The last event that may change the assignment of {name}")))
                    .fact(now.fact(format!("The coordinator accepts a heartbeat of member {id}")));
                (format!("Consumer group {name} has not converged {after}: {problem}."), details)
            });
        }
    }

    /// Records the partitions in a response, and checks that no other member holds them.
    fn assign(&mut self, key: RequestKey, (name, id): (&str, &str), assigned: &BTreeSet<RaftGroupId>) {
        let now = Stamp::broker(self.now, key.0);
        let Some(group) = self.groups.get_mut(name) else { return };
        let Some(member) = group.members.get_mut(id).filter(|member| member.latest == Some(key)) else { return };
        assigned.iter().for_each(|partition| _ = member.held.entry(*partition).or_insert(now));
        let uses_heartbeats = member.uses_heartbeats;
        let instance = member.instance.clone();
        group.replace(id, instance.as_ref());
        // `ConsumerGroups` checks the assignments of classic groups.
        let others = group.members.iter().filter(|(other, it)| *other != id && (uses_heartbeats || it.uses_heartbeats));
        for (other, member) in others {
            let Some((partition, since)) = member.held.iter().find(|(held, _)| assigned.contains(held)) else {
                continue;
            };
            self.violations.add("two-owners", name.to_owned(), || {
                let action = format!("assigns Raft group {partition} to member {id}");
                let details =
                    Details::new(format!("member {other} revokes it first"), format!("member {id} gets it too"))
                        .about([Subject::ConsumerGroup(name.to_owned()), Subject::RaftGroup(*partition)])
                        .about([Subject::Member(id.to_owned()), Subject::Member(other.clone())])
                        .fact(since.fact(format!("The coordinator assigns Raft group {partition} to member {other}")))
                        .fact(now.fact(format!("The coordinator {action}")));
                (format!("Consumer group {name} {action}, although member {other} has not revoked it."), details)
            });
        }
    }

    /// Records that a connection closed, or all of a broker's if `conn` is `None`.
    pub fn closed(&mut self, node: NodeId, conn: Option<ConnId>) {
        self.pending.retain(|key, _| key.0 != node || conn.is_some_and(|conn| key.1 != conn));
    }

    /// Whether no violation has been found so far.
    pub fn is_clean(&self) -> bool {
        self.violations.is_empty()
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<DetailedViolation> {
        self.violations.clone().into_vec()
    }
}

fn fenced(group: &str, id: &str, partition: RaftGroupId, grant: &Grant, now: Stamp) -> (String, Details) {
    let Grant { member, epoch, stamp } = grant;
    let cause = format!("member {member} has Raft group {partition} in epoch {epoch}");
    let details = Details::new("STALE_MEMBER_EPOCH", "the commit succeeds")
        .about([
            Subject::ConsumerGroup(group.to_owned()),
            Subject::Member(id.to_owned()),
            Subject::RaftGroup(partition),
        ])
        .fact(stamp.fact(format!("The coordinator responds that {cause}")))
        .fact(now.fact(format!("The coordinator accepts a commit of member {id} from an earlier epoch")));
    (
        format!("Consumer group {group} accepted a commit of member {id} from an earlier epoch, although {cause}."),
        details,
    )
}
