//! Membership of a group whose coordinator computes the assignment: a consumer group (KIP-848) or a share group
//! (KIP-932). One request joins, stays in and leaves such a group.
//!
//! A heartbeat has only the fields that have changed, unless the previous one has failed. A member that was fenced
//! rejoins only when [`HeartbeatMember::join`] is called, which lets its owner finish its work first.

use std::collections::{BTreeMap, BTreeSet};

use super::api::{Config, ConsumerGroupConfig, Effect, Failure, Rejection, ShareConfig};
use super::connections::{Connections, GroupApi, Lost, Outgoing};
use super::coordinator_link::{CoordinatorLink, error_of};
use super::member::Event;
use super::metadata::Metadata;
use super::producer::TopicPartition;
use tidelog_protocol::collections::{CollectTree, group_by_key};
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::{
    ConsumerGroupHeartbeatRequest, GroupHeartbeatAssignment, GroupHeartbeatTopic, ShareGroupHeartbeatRequest,
};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::{Duration, Instant, Now};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// A static member leaves with this epoch to keep its partitions until it returns.
const TEMPORARY_LEAVE_EPOCH: i32 = -2;
/// The shortest heartbeat interval, whatever the coordinator requests.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// The first interval of a member without partitions, which gets them only by a heartbeat.
const WAITING_INTERVAL: Duration = Duration::from_millis(100);

/// A partition, by topic id and index.
pub(super) type PartitionId = (TopicId, i32);

/// The type of the group, with the member's subscription.
#[derive(Debug)]
pub(super) enum Subscription {
    Consumer(Box<ConsumerGroupConfig>),
    Share(ShareConfig),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// Waiting for a call to [`HeartbeatMember::join`].
    Idle,
    /// Sending heartbeats with this member epoch.
    Active(i32),
    /// Sending the last heartbeat, with this epoch.
    Leaving(i32),
    Left,
}

#[derive(Debug)]
pub(super) struct HeartbeatMember {
    group: String,
    subscription: Subscription,
    pub(super) link: CoordinatorLink,
    id: String,
    state: State,
    /// Whether a heartbeat was ever sent, so that the coordinator may know the member.
    may_be_known: bool,
    /// Whether the next heartbeat must have all fields, because the coordinator may have missed an earlier one.
    needs_full: bool,
    next_heartbeat: Instant,
    /// The next interval while the member has no partitions. It doubles up to the coordinator's.
    waiting_interval: Duration,
    /// The latest assignment, or `None` before the first.
    assignment: Option<BTreeSet<PartitionId>>,
    /// The partitions that the member uses or is about to use, and whether the coordinator has yet to receive them.
    owned: BTreeSet<PartitionId>,
    is_owned_unsent: bool,
}

/// The fields that the responses of both group types have.
struct Reply {
    error: ErrorCode,
    message: Option<String>,
    epoch: i32,
    interval_ms: i32,
    assignment: Option<GroupHeartbeatAssignment>,
}

impl HeartbeatMember {
    pub(super) fn new(now: Now, group: String, subscription: Subscription, client: &Config) -> Self {
        // The clocks distinguish the members of one client, and those of clients that have the same seed.
        let mut rng = Rng::stream(client.seed, &[super::STREAM_MEMBER_ID, now.mono.0, now.wall.0.cast_unsigned()]);
        Self {
            id: format!("{:016x}{:016x}", rng.next_u64(), rng.next_u64()),
            // A late response to an earlier member of this client must match no request of this one.
            link: CoordinatorLink::new(group.clone(), client, rng.next_u64() >> 1),
            group,
            subscription,
            state: State::Idle,
            may_be_known: false,
            needs_full: true,
            next_heartbeat: Instant(0),
            waiting_interval: WAITING_INTERVAL,
            assignment: None,
            owned: BTreeSet::new(),
            is_owned_unsent: false,
        }
    }

    /// Joins the group, unless the member is in it.
    pub(super) fn join(&mut self) {
        if self.state == State::Idle {
            self.state = State::Active(JOIN_EPOCH);
        }
    }

    /// Leaves the group. A static member keeps its partitions unless `for_good` is set.
    pub(super) fn leave(&mut self, for_good: bool) {
        let is_static = matches!(&self.subscription, Subscription::Consumer(it) if it.group.instance.is_some());
        let epoch = if is_static && !for_good { TEMPORARY_LEAVE_EPOCH } else { LEAVE_EPOCH };
        self.state = if self.may_be_known && !self.is_gone() { State::Leaving(epoch) } else { State::Left };
        self.assignment = None;
        self.needs_full = true;
        self.link.ignore(GroupApi::Heartbeat);
    }

    /// Ends the membership without notifying the coordinator.
    pub(super) fn end(&mut self) {
        self.state = State::Left;
        self.assignment = None;
    }

    /// Whether the member has left, failed, or given up on leaving.
    pub(super) fn is_gone(&self) -> bool {
        self.state == State::Left
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    pub(super) fn is_leaving(&self) -> bool {
        matches!(self.state, State::Leaving(_))
    }

    /// The member epoch, if the coordinator has admitted the member.
    pub(super) fn epoch(&self) -> Option<i32> {
        match self.state {
            State::Active(epoch) if epoch != JOIN_EPOCH => Some(epoch),
            State::Active(_) | State::Idle | State::Leaving(_) | State::Left => None,
        }
    }

    /// Makes the next heartbeat due at once.
    pub(super) fn expedite_heartbeat(&mut self) {
        self.next_heartbeat = Instant(0);
    }

    /// Returns the assigned partitions whose topic names are known, and whether that is all of them. Requests the
    /// metadata of the others.
    pub(super) fn named_assignment(&self, metadata: &mut Metadata) -> (BTreeMap<TopicPartition, TopicId>, bool) {
        let Some(assignment) = &self.assignment else { return (BTreeMap::new(), false) };
        let named =
            assignment.iter().filter_map(|(id, index)| Some(((metadata.resolve(*id)?.to_owned(), *index), *id)));
        let named: BTreeMap<TopicPartition, TopicId> = named.collect_map();
        let is_complete = named.len() == assignment.len();
        (named, is_complete)
    }

    /// Sets the partitions that the consumer reads. The coordinator gives a revoked partition to another member once it
    /// is no longer among them.
    pub(super) fn set_owned(&mut self, partitions: impl Iterator<Item = PartitionId>) {
        // An assigned partition counts at once, because the consumer starts to read it without another heartbeat.
        let owned = partitions.chain(self.assignment.iter().flatten().copied()).collect();
        if self.owned != owned {
            self.owned = owned;
            self.is_owned_unsent = true;
        }
    }

    /// Sends the next heartbeat, if one is due.
    pub(super) fn drive(
        &mut self,
        now: Instant,
        metadata: &mut Metadata,
        net: &mut Connections,
        out: &mut Vec<Effect>,
    ) {
        let (State::Active(epoch) | State::Leaving(epoch)) = self.state else { return };
        if (self.needs_full || self.is_owned_unsent || now >= self.next_heartbeat)
            && let Some(node) = self.link.reach(now, GroupApi::Heartbeat, (metadata, net), out)
        {
            let request = self.request(epoch);
            self.link.send(now, node, GroupApi::Heartbeat, request, net, out);
            self.may_be_known = true;
            self.needs_full = false;
            self.is_owned_unsent = false;
        }
    }

    fn request(&self, epoch: i32) -> Outgoing {
        let is_full = self.needs_full && epoch >= JOIN_EPOCH;
        let config = match &self.subscription {
            Subscription::Consumer(config) => config,
            Subscription::Share(config) => {
                let request = ShareGroupHeartbeatRequest {
                    group_id: self.group.clone(),
                    member_id: self.id.clone(),
                    member_epoch: epoch,
                    subscribed_topic_names: is_full.then(|| config.topics.clone()),
                    ..Default::default()
                };
                return Outgoing::new(request);
            }
        };
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: epoch,
            instance_id: config.group.instance.clone(),
            rebalance_timeout_ms: -1,
            ..Default::default()
        };
        if is_full {
            request.rebalance_timeout_ms = i32::try_from(config.group.rebalance.as_millis()).unwrap_or(i32::MAX);
            request.subscribed_topic_names = Some(config.topics.clone());
            request.subscribed_topic_regex.clone_from(&config.pattern);
            request.server_assignor.clone_from(&config.assignor);
        }
        if is_full || (self.is_owned_unsent && epoch >= JOIN_EPOCH) {
            request.topic_partitions = Some(by_topic(&self.owned));
        }
        Outgoing { version_min: config.pattern.is_some().into(), ..Outgoing::new(request) }
    }

    /// Handles a result that [`CoordinatorLink::expects`] has accepted.
    pub(super) fn on_result(&mut self, now: Instant, result: Result<ResponseBody, Lost>) -> Option<Event> {
        let reply = match result {
            Ok(ResponseBody::FindCoordinator(response)) => {
                return self.link.on_lookup(response).err().and_then(|error| self.on_error(now, error, None));
            }
            Ok(ResponseBody::ConsumerGroupHeartbeat(it)) => Reply {
                error: error_of(it.error_code),
                message: it.error_message,
                epoch: it.member_epoch,
                interval_ms: it.heartbeat_interval_ms,
                assignment: it.assignment,
            },
            Ok(ResponseBody::ShareGroupHeartbeat(it)) => Reply {
                error: error_of(it.error_code),
                message: it.error_message,
                epoch: it.member_epoch,
                interval_ms: it.heartbeat_interval_ms,
                assignment: it.assignment,
            },
            Ok(_) => return None,
            Err(Lost::Connection(_)) => return self.on_error(now, ErrorCode::NetworkException, None),
            Err(Lost::Rejected(Rejection { error, message })) => return self.fail(error, &message),
            Err(lost @ Lost::Unsupported(_)) => return self.fail(ErrorCode::UnsupportedVersion, &lost.to_string()),
        };
        match (self.state, reply.error) {
            (State::Idle | State::Left, _) => None,
            (State::Leaving(_), ErrorCode::None) => {
                self.end();
                None
            }
            (State::Active(_), ErrorCode::None) if reply.epoch > JOIN_EPOCH => self.on_success(now, reply),
            (State::Active(_), ErrorCode::None) => self.on_error(now, ErrorCode::UnknownServerError, None),
            (_, error) => self.on_error(now, error, reply.message),
        }
    }

    fn on_success(&mut self, now: Instant, reply: Reply) -> Option<Event> {
        self.state = State::Active(reply.epoch);
        self.link.last_error = None;
        let event = reply.assignment.and_then(|assignment| self.on_assignment(&assignment));
        let mut interval = Duration::from_millis(reply.interval_ms.try_into().unwrap_or(0)).max(INTERVAL_MIN);
        let keeps_interval = match &self.subscription {
            Subscription::Consumer(config) => config.keeps_heartbeat_interval,
            Subscription::Share(config) => config.keeps_heartbeat_interval,
        };
        if !keeps_interval && self.assignment.as_ref().is_none_or(BTreeSet::is_empty) {
            interval = interval.min(self.waiting_interval);
            self.waiting_interval = Duration(interval.0 * 2);
        }
        self.next_heartbeat = now + interval;
        event
    }

    fn on_assignment(&mut self, assignment: &GroupHeartbeatAssignment) -> Option<Event> {
        let topics = &assignment.topic_partitions;
        let partitions = topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)));
        let assignment = Some(partitions.collect_set());
        if self.assignment == assignment {
            return None;
        }
        self.assignment = assignment;
        self.waiting_interval = WAITING_INTERVAL;
        Some(Event::Rebalance)
    }

    fn on_error(&mut self, now: Instant, error: ErrorCode, message: Option<String>) -> Option<Event> {
        self.needs_full = true;
        let is_temporary = error.is_retriable() || error == ErrorCode::UnknownServerError;
        match error {
            _ if is_temporary => self.link.retry_later(now, error),
            // The session ends by itself.
            _ if self.is_leaving() => self.end(),
            // The instance id becomes free when the session of a predecessor that has crashed ends.
            ErrorCode::UnreleasedInstanceId => self.link.back_off(now, error),
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => return Some(self.on_fenced(now, error)),
            // The group has removed this member, and was then deleted or converted to a classic one.
            ErrorCode::GroupIdNotFound if self.epoch().is_some() => return Some(self.on_fenced(now, error)),
            _ => return self.fail(error, &message.unwrap_or_else(|| format!("the broker returned {}", error.name()))),
        }
        None
    }

    fn on_fenced(&mut self, now: Instant, error: ErrorCode) -> Event {
        self.link.back_off(now, error);
        self.state = State::Idle;
        self.assignment = None;
        Event::Lost
    }

    fn fail(&mut self, error: ErrorCode, message: &str) -> Option<Event> {
        let was_leaving = self.is_leaving() || self.is_gone();
        self.end();
        (!was_leaving).then(|| Event::Failed(Failure::definite(error, format!("group {}: {message}", self.group))))
    }

    /// Returns the earliest heartbeat or retry time after `now`.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let heartbeat = self.epoch().map(|_| self.next_heartbeat);
        heartbeat.into_iter().chain([self.link.not_before()]).filter(|at| *at > now).min()
    }
}

fn by_topic(partitions: &BTreeSet<PartitionId>) -> Vec<GroupHeartbeatTopic> {
    let topics = group_by_key(partitions.iter().copied())
        .into_iter()
        .map(|(id, indexes)| GroupHeartbeatTopic { topic_id: id, partitions: indexes });
    topics.collect()
}
