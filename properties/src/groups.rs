//! Checks the consumer group protocol: committed offsets, generations and assignments.
//!
//! Call it with every request that reaches a broker and every response that leaves one. An offset commit is certain
//! once a broker acknowledges it. A commit without a response may still take effect, once, at any later time. The
//! checker does not know which broker is the coordinator or what its log contains.
//!
//! Once a member has tried to join a group with the protocol of KIP-848, only the group's offsets are checked here. Its
//! members then have epochs of their own, which [`Ownership`](crate::Ownership) checks.

mod commits;

use std::collections::{BTreeMap, BTreeSet};

use tidelog_client::{Assignor, Subscription, decode_assignment};
use tidelog_protocol::id::{ConnId, NodeId, RaftGroupId, RequestId};
use tidelog_protocol::kafka::messages::{JoinGroupRequest, JoinGroupResponse, OffsetCommitRequest, SyncGroupRequest};
use tidelog_protocol::kafka::{ErrorCode, Request, RequestBody, Response, ResponseBody};

use crate::commit_results::error_codes;
use crate::details::list;
use crate::fields::{Groups as Partitions, Topic};
use crate::violation::{Violation, Violations, without_details};
use crate::{DetailedViolation, Details, Stamp, Subject};

/// Identifies a client connection to a broker.
type Connection = (NodeId, ConnId);

/// Errors that guarantee that a commit has no effect.
const DEFINITE_ERRORS: [ErrorCode; 9] = [
    ErrorCode::StaleMemberEpoch,
    ErrorCode::IllegalGeneration,
    ErrorCode::UnknownMemberId,
    ErrorCode::RebalanceInProgress,
    ErrorCode::FencedInstanceId,
    ErrorCode::OffsetMetadataTooLarge,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::CoordinatorLoadInProgress,
];

/// A group is assumed to have had members throughout if its successful heartbeats are at most this many microseconds
/// apart. Session timeouts must be longer.
const HEARTBEAT_GAP_US: u64 = 1_500_000;

/// An offset commit that succeeded or may have succeeded.
#[derive(Clone, Copy, Debug)]
struct Write {
    offset: i64,
    began: u64,
    /// The sequence number of the acknowledgement.
    ended: Option<u64>,
    /// The time of the request, in microseconds.
    at: u64,
    /// Requests on one connection are processed in order, so a later fetch on this connection must see the commit.
    connection: Connection,
    /// Its transaction may abort, so it replaces no earlier commit. A later commit replaces it like any other.
    is_transactional: bool,
}

/// A generation: the protocol and members that its leader received, and the assignments that the leader sent.
#[derive(Debug, Default)]
struct Generation {
    /// When the group leader received the members, and when it last sent assignments.
    formed: Stamp,
    synced: Stamp,
    membership: Option<(String, BTreeSet<String>)>,
    /// The members' subscriptions. Only kept for cooperative rebalancing, where a partition must be revoked before it
    /// is reassigned.
    subscriptions: BTreeMap<String, Subscription>,
    /// The member id with which the group leader received each static member.
    instances: BTreeMap<String, String>,
    syncs: Vec<BTreeMap<String, Vec<u8>>>,
}

/// A member id that was assigned to a static member (KIP-345).
#[derive(Debug)]
struct StaticMember {
    id: String,
    /// The broker that assigned the id.
    broker: NodeId,
    requested_at: u64,
    responded_at: u64,
    stamp: Stamp,
}

impl Generation {
    /// Finds a partition that two members would own under the leader's assignment, and returns it with both members.
    fn double_owner(&self, sync: &SyncGroupRequest) -> Option<((String, i32), String, String)> {
        let mut owners: BTreeMap<(String, i32), &String> = BTreeMap::new();
        for one in &sync.assignments {
            for target in decode_assignment(&one.assignment) {
                if let Some(other) = owners.insert(target.clone(), &one.member_id) {
                    return Some((target, one.member_id.clone(), other.clone()));
                }
            }
        }
        owners.into_iter().find_map(|(target, id)| {
            let subscriptions =
                self.subscriptions.iter().filter(|(_, it)| it.owned.contains(&target) && it.topics.contains(&target.0));
            let newest = subscriptions.clone().map(|(_, it)| it.generation).max()?;
            let mut subscriptions = subscriptions.filter(|(_, it)| it.generation == newest);
            let (other, _) =
                subscriptions.next().filter(|(other, _)| subscriptions.next().is_none() && *other != id)?;
            Some((target, id.clone(), other.clone()))
        })
    }
}

/// A consumer group.
#[derive(Debug, Default)]
struct Group {
    generations: BTreeMap<i32, Generation>,
    /// The sequence number of the first JoinGroup response with each generation.
    first_seen: BTreeMap<i32, (u64, Stamp)>,
    /// The last generation that each member received.
    members: BTreeMap<String, i32>,
    /// The member ids assigned to each group instance id.
    names: BTreeMap<String, Vec<StaticMember>>,
    /// The protocol metadata, such as a subscription, with which each member is part of each generation.
    metadata: BTreeMap<(i32, String), (Vec<u8>, Stamp)>,
    commits: BTreeMap<RaftGroupId, Vec<Write>>,
    /// The sequence number at which the offset of each partition last expired.
    expired: BTreeMap<RaftGroupId, u64>,
    /// Offsets that were committed for a topic that the broker did not know at the time.
    unresolved_offsets: BTreeSet<i64>,
    /// The latest period in which heartbeats show that the group had members throughout, in microseconds.
    active: Option<(u64, u64)>,
    /// The time of the last successful JoinGroup response, in microseconds.
    joined: u64,
    /// The sequence number of the JoinGroup request whose response first carried the newest generation.
    newest_requested_at: u64,
    /// Whether the group has received a ConsumerGroupHeartbeat request.
    has_member_epochs: bool,
}

impl Group {
    /// Records a successful Heartbeat or SyncGroup request that was sent at `requested_at`.
    fn mark_active(&mut self, requested_at: u64) {
        let since = self
            .active
            .filter(|(_, last)| requested_at.saturating_sub(*last) <= HEARTBEAT_GAP_US)
            .map(|(since, _)| since);
        self.active = Some((since.unwrap_or(requested_at), requested_at));
    }

    /// Whether the group is known to have had members from `from` to `to`.
    fn was_active(&self, from: u64, to: u64) -> bool {
        self.active.is_some_and(|(since, last)| since <= from && to.saturating_sub(last) <= HEARTBEAT_GAP_US)
    }

    /// Whether a fetch that completes at `now` may find that the offset of `target` has expired.
    fn may_have_expired(&self, expiry: Expiry, target: RaftGroupId, fetch: (u64, Connection), now: u64) -> bool {
        let writes = self.commits.get(&target).into_iter().flatten().filter(|write| !write.is_transactional);
        match expiry {
            Expiry::Never => false,
            Expiry::WhenEmpty => {
                let last = writes.filter(|write| write.ended.is_some()).map(|write| write.at).max();
                !last.is_some_and(|last| self.was_active(last, now))
            }
            Expiry::Reported => self.expired.get(&target).is_some_and(|expired| {
                let later: Vec<Write> = writes.filter(|write| write.began > *expired).copied().collect();
                is_legal(&later, -1, fetch)
            }),
        }
    }
}

/// When committed offsets may expire.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Expiry {
    #[default]
    Never,
    /// Whenever the group may have been empty.
    WhenEmpty,
    /// Only as reported to [`ConsumerGroups::expired`].
    Reported,
}

/// A request that awaits its response.
#[derive(Debug)]
struct PendingRequest {
    at: u64,
    body: RequestBody,
    /// The partitions and offsets of an OffsetCommit request.
    targets: Vec<(Option<RaftGroupId>, i64)>,
    /// The time of the request, in microseconds.
    now: u64,
}

/// The consumer group checker. See the [module documentation](self).
#[derive(Debug, Default)]
pub struct ConsumerGroups {
    /// The arrival of the current request, and the current request or response.
    requested: Stamp,
    current: Stamp,
    seq: u64,
    now: u64,
    /// Unless this is `Never`, an empty group may also expire as a whole.
    expiry: Expiry,
    /// Whether a group with neither members nor offsets may be removed.
    drops_empty_groups: bool,
    open: BTreeMap<(Connection, RequestId), PendingRequest>,
    groups: BTreeMap<String, Group>,
    /// Partitions of topics whose deletion was requested. Their committed offsets may disappear.
    deleting: BTreeSet<RaftGroupId>,
    violations: Violations,
}

impl ConsumerGroups {
    /// Creates a checker with no recorded events.
    pub fn new() -> Self {
        Self::default()
    }

    /// Allows the offsets of empty groups to expire, for brokers whose offset retention is shorter than the run.
    pub fn expiring(self) -> Self {
        Self { expiry: Expiry::WhenEmpty, ..self }
    }

    /// Like [`ConsumerGroups::expiring`], but an offset may be missing only after a call to
    /// [`ConsumerGroups::expired`]. [`OffsetExpiry`](crate::OffsetExpiry) checks that it was due.
    pub fn expiring_as_reported(self) -> Self {
        Self { expiry: Expiry::Reported, ..self }
    }

    /// Allows a group with neither members nor offsets to start again at generation 1, for brokers that check for
    /// expired offsets during the run.
    pub fn dropping_empty_groups(self) -> Self {
        Self { drops_empty_groups: true, ..self }
    }

    /// Records that a group's committed offset for the partition `target` expired.
    pub fn expired(&mut self, group: &str, target: RaftGroupId) {
        self.seq += 1;
        self.groups.entry(group.to_owned()).or_default().expired.insert(target, self.seq);
    }

    /// Sets the current time, in microseconds.
    pub fn at(&mut self, now: u64) {
        self.now = now;
    }

    /// Records a request that reached a broker.
    pub fn asked(&mut self, connection: Connection, id: RequestId, request: &Request, partitions: Partitions<'_>) {
        self.seq += 1;
        let at = self.seq;
        self.current = Stamp::broker(self.now, connection.0);
        let mut targets = Vec::new();
        match &request.body {
            RequestBody::OffsetCommit(commit) => {
                targets = commit_targets(commit, partitions);
                self.committing(&commit.group_id, &targets, connection, false);
            }
            RequestBody::TxnOffsetCommit(commit) => {
                for topic in &commit.topics {
                    let target = |index| partitions(Topic::of(&topic.name, topic.topic_id), index);
                    targets.extend(topic.partitions.iter().map(|it| (target(it.partition_index), it.committed_offset)));
                }
                self.committing(&commit.group_id, &targets, connection, true);
            }
            RequestBody::ConsumerGroupHeartbeat(heartbeat) => {
                let group = self.groups.entry(heartbeat.group_id.clone()).or_default();
                group.has_member_epochs = true;
                group.generations.clear();
                return group.first_seen.clear();
            }
            RequestBody::SyncGroup(sync) if !sync.assignments.is_empty() => self.assigns(sync),
            RequestBody::DeleteTopics(delete) => {
                let named = delete.topics.iter().map(|topic| match &topic.name {
                    Some(name) => Topic::Name(name),
                    None => Topic::Id(topic.topic_id),
                });
                for topic in named.chain(delete.topic_names.iter().map(|name| Topic::Name(name))) {
                    self.deleting.extend((0..).map_while(|partition| partitions(topic, partition)));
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
        self.open.insert((connection, id), PendingRequest { at, body: request.body.clone(), targets, now: self.now });
    }

    /// Checks a response.
    pub fn answered(&mut self, connection: Connection, id: RequestId, response: &Response, partitions: Partitions<'_>) {
        let Some(PendingRequest { at, body, targets, now }) = self.open.remove(&(connection, id)) else { return };
        self.seq += 1;
        [self.requested, self.current] = [now, self.now].map(|at| Stamp::broker(at, connection.0));
        self.track_activity(&body, &response.body, now);
        match (body, &response.body) {
            (
                RequestBody::JoinGroup(JoinGroupRequest { group_id, .. })
                | RequestBody::SyncGroup(SyncGroupRequest { group_id, .. }),
                _,
            ) if self.has_member_epochs(&group_id) => {}
            (RequestBody::JoinGroup(request), ResponseBody::JoinGroup(response)) if response.error_code == 0 => {
                self.check_subscriptions(&request, response);
                // A static member that replaces another has a new member id, but joins the same generation.
                if request.group_instance_id.is_none() || !(response.members.is_empty() || response.skip_assignment) {
                    self.restart_if_dropped(at, &request.group_id, response);
                }
                if let Some(name) = request.group_instance_id {
                    let (id, responded_at, broker) = (response.member_id.clone(), self.seq, connection.0);
                    let group = self.groups.entry(request.group_id.clone()).or_default();
                    group.names.entry(name).or_default().push(StaticMember {
                        id,
                        broker,
                        requested_at: at,
                        responded_at,
                        stamp: self.current,
                    });
                }
                self.joined(at, &request.group_id, response);
            }
            (RequestBody::SyncGroup(request), ResponseBody::SyncGroup(response)) if response.error_code == 0 => {
                // A deposed coordinator may respond from stale state, which is harmless. So only joins that this broker
                // handled count.
                let is_visible = |broker| broker == connection.0;
                self.check_fencing(
                    at,
                    &request.group_id,
                    request.group_instance_id.as_ref(),
                    &request.member_id,
                    is_visible,
                );
                self.assigned(&request, &response.assignment);
            }
            (RequestBody::OffsetCommit(request), ResponseBody::OffsetCommit(response)) => {
                let errors = error_codes(&request.topics, response);
                if errors.contains(&0) {
                    self.check_fencing(
                        at,
                        &request.group_id,
                        request.group_instance_id.as_ref(),
                        &request.member_id,
                        |_| true,
                    );
                }
                self.committed(at, &request, targets.into_iter().zip(errors));
            }
            (RequestBody::TxnOffsetCommit(request), ResponseBody::TxnOffsetCommit(response))
                if response.topics.iter().flat_map(|topic| &topic.partitions).all(|it| it.error_code == 0) =>
            {
                let writes = self.groups.get_mut(&request.group_id).into_iter().flat_map(|it| it.commits.values_mut());
                writes.flatten().filter(|write| write.began == at).for_each(|write| write.ended = Some(self.seq));
            }
            (RequestBody::OffsetFetch(request), ResponseBody::OffsetFetch(response)) => {
                self.check_fetched_offsets((at, connection), response, partitions);
                self.check_missing_offsets((at, connection), &request, response, partitions);
            }
            (RequestBody::DeleteGroups(_), ResponseBody::DeleteGroups(response)) => {
                for gone in response.results.iter().filter(|result| result.error_code == 0) {
                    // A new group with this name starts from scratch.
                    self.groups.remove(&gone.group_id);
                }
            }
            _ => {}
        }
    }

    /// Whether a member has tried to join the group with the protocol of KIP-848.
    pub fn has_member_epochs(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|group| group.has_member_epochs)
    }

    /// Records that a connection closed. Its pending requests may still take effect.
    pub fn closed(&mut self, node: NodeId, conn: ConnId) {
        self.open.retain(|(connection, _), _| *connection != (node, conn));
    }

    /// Records that `node` crashed, which closes its connections.
    pub fn crashed(&mut self, node: NodeId) {
        self.open.retain(|((of, _), _), _| *of != node);
    }

    /// Whether no violation has been found so far.
    pub fn is_clean(&self) -> bool {
        self.violations.is_empty()
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<Violation> {
        without_details(self.detailed_violations())
    }

    /// Like [`Self::violations`], with the details of each.
    pub fn detailed_violations(&self) -> Vec<DetailedViolation> {
        self.violations.clone().into_vec()
    }

    fn joined(&mut self, requested_at: u64, name: &str, response: &JoinGroupResponse) {
        let (now, number) = ((self.seq, self.current), response.generation_id);
        let group = self.groups.entry(name.to_owned()).or_default();
        let is_older = group.first_seen.last_key_value().is_some_and(|(last, _)| *last > number);
        // A delayed response with an old generation does not mean that the group expired (seed 0xb71b0f).
        let expires = self.expiry != Expiry::Never && !(is_older && requested_at < group.newest_requested_at);
        if expires && is_older && !group.was_active(group.joined, self.now) {
            // The group expired and was recreated.
            (group.generations, group.first_seen) = (BTreeMap::new(), BTreeMap::new());
        }
        if group.first_seen.last_key_value().is_none_or(|(last, _)| *last < number) {
            group.newest_requested_at = requested_at;
        }
        group.joined = self.now;
        group.first_seen.entry(number).or_insert(now);
        if let Some(before) = group.members.insert(response.member_id.clone(), number).filter(|before| *before > number)
        {
            let member = &response.member_id;
            self.violations.add("generation-repeated", name.to_owned(), || {
                let detail = format!(
                    "Member {member} of consumer group {name} received generation {number} after generation \
                     {before}."
                );
                let details = Details::new(format!("generation {before} or later"), format!("generation {number}"))
                    .about(subjects(name, member))
                    .facts(
                        group
                            .first_seen
                            .get(&before)
                            .map(|(_, at)| at.fact(format!("Generation {before} of {name} starts"))),
                    )
                    .fact(self.current.fact(format!("JoinGroup returns generation {number} to member {member}")));
                (detail, details)
            });
        }
        if response.members.is_empty() || response.skip_assignment {
            return;
        }
        let members: BTreeSet<String> = response.members.iter().map(|member| member.member_id.clone()).collect();
        let new = (response.protocol_name.clone().unwrap_or_default(), members);
        let before = group.generations.get(&number).and_then(|same| same.membership.as_ref());
        let recreated = before.map_or(number == 1, |before| *before != new);
        if expires && recreated && !group.was_active(self.now, self.now) {
            // The group was recreated, although no generation decreased: the old group ended at this generation at the
            // latest, and no earlier generation of the new group was observed.
            (group.generations, group.first_seen) = (BTreeMap::new(), BTreeMap::from([(number, now)]));
            group.newest_requested_at = requested_at;
        }
        let generation = group.generations.entry(number).or_default();
        if new.0 == Assignor::CooperativeSticky.name() {
            let decoded =
                response.members.iter().map(|one| (one.member_id.clone(), Subscription::decode(&one.metadata)));
            generation.subscriptions = decoded.collect();
        }
        let statics =
            response.members.iter().filter_map(|it| Some((it.group_instance_id.clone()?, it.member_id.clone())));
        generation.instances = statics.collect();
        let formed = std::mem::replace(&mut generation.formed, self.current);
        if let Some(before) = generation.membership.replace(new.clone()).filter(|before| *before != new) {
            self.violations.add("generation-repeated", name.to_owned(), || {
                let message = format!(
                    "Generation {number} of consumer group {name} was formed twice, with different members or \
                     protocols."
                );
                let [before, new] =
                    [before, new].map(|(protocol, members)| format!("members {} ({protocol})", list(members)));
                let details = Details::new(&before, &new)
                    .about(subjects(name, &response.member_id))
                    .fact(formed.fact(format!("Generation {number} of {name} starts with {before}")))
                    .fact(self.current.fact(format!("Generation {number} starts again with {new}")));
                (message, details)
            });
        }
    }

    /// Checks that the leader of a generation receives the metadata with which each member joined that generation. A
    /// member that changes its subscription therefore needs a new generation.
    fn check_subscriptions(&mut self, request: &JoinGroupRequest, response: &JoinGroupResponse) {
        let (name, number) = (&request.group_id, response.generation_id);
        let group = self.groups.entry(name.clone()).or_default();
        let selected = request.protocols.iter().find(|it| Some(&it.name) == response.protocol_name.as_ref());
        let own = selected.map(|protocol| (&response.member_id, &protocol.metadata));
        for (member, metadata) in own.into_iter().chain(response.members.iter().map(|it| (&it.member_id, &it.metadata)))
        {
            let (known, since) =
                group.metadata.entry((number, member.clone())).or_insert_with(|| (metadata.to_vec(), self.current));
            if known[..] != metadata[..] {
                self.violations.add("stale-subscription", name.clone(), || {
                    let message = format!(
                        "Member {member} of consumer group {name} is part of generation {number} with two different \
                         subscriptions."
                    );
                    let [old, new] =
                        [known.clone().into(), metadata.clone()].map(|it| list(Subscription::decode(&it).topics));
                    let details = Details::new(
                        format!("a new generation for the subscription to {new}"),
                        format!("still generation {number}, formed for {old}"),
                    )
                    .about(subjects(name, member))
                    .fact(
                        since.fact(format!("Member {member} joins generation {number} of {name}, subscribed to {old}")),
                    )
                    .fact(self.requested.fact(format!("JoinGroup arrives; the member now subscribes to {new}")))
                    .fact(self.current.fact(format!("JoinGroup returns generation {number} again")));
                    (message, details)
                });
            }
        }
    }

    /// Tracks whether a group has members. After a LeaveGroup it may be empty.
    fn track_activity(&mut self, request: &RequestBody, response: &ResponseBody, now: u64) {
        let (group, active) = match (request, response) {
            (RequestBody::SyncGroup(request), ResponseBody::SyncGroup(response)) => {
                (&request.group_id, response.error_code == 0)
            }
            (RequestBody::Heartbeat(request), ResponseBody::Heartbeat(response)) => {
                (&request.group_id, response.error_code == 0)
            }
            (RequestBody::LeaveGroup(request), _) => {
                self.groups.entry(request.group_id.clone()).or_default().active = None;
                return;
            }
            _ => return,
        };
        if active {
            self.groups.entry(group.clone()).or_default().mark_active(now);
        }
    }

    /// Forgets the generations of a group without offsets if a new member starts them again. The coordinator drops such
    /// a group in its next check for expired offsets after the group became empty, whatever the retention.
    fn restart_if_dropped(&mut self, requested_at: u64, name: &str, response: &JoinGroupResponse) {
        let Some(group) = self.groups.get_mut(name).filter(|_| self.drops_empty_groups) else { return };
        let mut live = group.commits.iter().filter(|(target, _)| !self.deleting.contains(target));
        let has_offsets = live.any(|(_, writes)| writes.iter().any(|write| write.ended.is_some()));
        let is_new = !group.members.contains_key(&response.member_id) && requested_at > group.newest_requested_at;
        let repeats = group.first_seen.last_key_value().is_some_and(|(last, _)| *last >= response.generation_id);
        if !has_offsets && is_new && repeats && !group.was_active(group.joined, self.now) {
            (group.generations, group.first_seen) = (BTreeMap::new(), BTreeMap::new());
        }
    }

    /// Checks that an accepted request did not come from a fenced static member.
    ///
    /// A member is fenced if another member joined with its instance id after its own join completed, and that join
    /// completed before this request was sent. Only joins handled by brokers that satisfy `is_visible` count.
    fn check_fencing(
        &mut self,
        requested_at: u64,
        group: &str,
        name: Option<&String>,
        id: &str,
        is_visible: impl Fn(NodeId) -> bool,
    ) {
        let given = self.groups.get(group).zip(name).and_then(|(group, name)| group.names.get(name));
        let Some(given) = given else { return };
        let Some(own) = given.iter().rfind(|named| named.id == id) else { return };
        if let Some(other) = given.iter().find(|it| {
            it.id != id && it.requested_at > own.responded_at && it.responded_at < requested_at && is_visible(it.broker)
        }) {
            let (name, took_over, other) = (name.cloned().unwrap_or_default(), other.stamp, &other.id);
            self.violations.add("fence-lost", group.to_owned(), || {
                let detail = format!("member {other} had already taken over its instance id {name}");
                (
                    format!("A request from member {id} of consumer group {group} was accepted, although {detail}."),
                    Details::new("FENCED_INSTANCE_ID", "the request succeeds")
                        .about(subjects(group, id))
                        .fact(own.stamp.fact(format!("Member {id} joins with instance id {name}")))
                        .fact(took_over.fact(format!("Member {other} takes over that instance id")))
                        .fact(self.current.fact(format!("The coordinator accepts a request from member {id}"))),
                )
            });
        }
    }

    /// Records the assignments that the group leader sent, and checks that no partition has two owners.
    fn assigns(&mut self, sync: &SyncGroupRequest) {
        let group = self.groups.entry(sync.group_id.clone()).or_default();
        if let Some((target, one, other)) =
            group.generations.get(&sync.generation_id).and_then(|it| it.double_owner(sync))
        {
            let (name, number, (topic, partition)) = (&sync.group_id, sync.generation_id, target);
            self.violations.add("double-owner", name.clone(), || {
                let detail =
                    format!("Generation {number} of consumer group {name} assigns {topic}-{partition} to member {one}");
                (
                    format!("{detail}, although member {other} owns it."),
                    Details::new(
                        format!("member {other} revokes {topic}-{partition} first"),
                        format!("member {one} gets it too"),
                    )
                    .about(subjects(name, &one))
                    .about([Subject::Member(other.clone()), Subject::Partition(topic.clone(), partition)])
                    .fact(group.generations[&number].formed.fact(format!("Generation {number} of {name} starts")))
                    .fact(self.current.fact(detail)),
                )
            });
        }
        let shares = sync.assignments.iter().map(|one| (one.member_id.clone(), one.assignment.to_vec())).collect();
        let generation = group.generations.entry(sync.generation_id).or_default();
        generation.synced = self.current;
        generation.syncs.push(shares);
    }

    /// Checks that all members of a generation receive their assignments from the same SyncGroup request of the leader.
    fn assigned(&mut self, request: &SyncGroupRequest, assignment: &[u8]) {
        let Some(group) = self.groups.get_mut(&request.group_id) else { return };
        let Some(generation) = group.generations.get_mut(&request.generation_id) else { return };
        // If the checker assumed that the group was recreated, it may have dropped the SyncGroup that took effect.
        let may_forget = self.expiry != Expiry::Never || self.drops_empty_groups;
        if generation.syncs.is_empty() || (may_forget && generation.membership.is_none()) {
            return;
        }
        // A static member that has restarted gets the assignment of the id that the group leader knew. Old versions of
        // JoinGroup do not tell which id that is.
        let known_id = request.group_instance_id.as_ref().and_then(|instance| generation.instances.get(instance));
        let matches = |shares: &BTreeMap<String, Vec<u8>>| match shares.get(known_id.unwrap_or(&request.member_id)) {
            Some(part) => part == assignment,
            None => {
                assignment.is_empty()
                    || (request.group_instance_id.is_some() && shares.values().any(|part| part == assignment))
            }
        };
        generation.syncs.retain(matches);
        if generation.syncs.is_empty() {
            let (group, number, member) = (&request.group_id, request.generation_id, &request.member_id);
            self.violations.add("assignment-split", group.clone(), || {
                let partitions = decode_assignment(&assignment.to_vec().into());
                let received = list(partitions.iter().map(|(topic, index)| format!("{topic}-{index}")));
                let details = Details::new("the partitions that the group leader assigned", &received)
                    .about(subjects(group, member))
                    .fact(
                        generation
                            .synced
                            .fact(format!("The group leader sends the assignments of generation {number}")),
                    )
                    .fact(self.current.fact(format!("SyncGroup returns {received} to member {member}")));
                let detail = "received a different assignment than the group leader sent for it";
                (format!("Member {member} of consumer group {group} {detail} (generation {number})."), details)
            });
        }
    }
}

/// Whether a linearizable register with these writes may return `offset` to a read that was sent at `requested_at`.
fn is_legal(writes: &[Write], offset: i64, (requested_at, connection): (u64, Connection)) -> bool {
    let over = |write: &Write| match write.ended {
        _ if write.is_transactional => false,
        Some(_) if write.connection == connection => write.began < requested_at,
        ended => ended.is_some_and(|ended| ended < requested_at),
    };
    // A write that completed before the read hides every write that completed before it started.
    let follows = |later: &Write, write: &Write, ended: u64| {
        later.began > if later.connection == write.connection { write.began } else { ended }
    };
    let hidden = |write: &Write, ended: u64| writes.iter().any(|later| follows(later, write, ended) && over(later));
    match offset {
        ..0 => !writes.iter().any(over),
        _ => {
            writes.iter().any(|write| write.offset == offset && !write.ended.is_some_and(|ended| hidden(write, ended)))
        }
    }
}

fn commit_targets(commit: &OffsetCommitRequest, partitions: Partitions<'_>) -> Vec<(Option<RaftGroupId>, i64)> {
    let topics = commit.topics.iter().flat_map(|topic| {
        let named = Topic::of(&topic.name, topic.topic_id);
        topic.partitions.iter().map(move |one| (partitions(named, one.partition_index), one.committed_offset))
    });
    topics.collect()
}

fn subjects(group: &str, member: &str) -> [Subject; 2] {
    [Subject::ConsumerGroup(group.to_owned()), Subject::Member(member.to_owned())]
}
