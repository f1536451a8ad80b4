//! A share consumer's sessions with the partition leaders, through which it acquires and acknowledges records.
//!
//! A session has at most one ShareFetch and one ShareAcknowledge in flight, which take its epochs in the order in which
//! they are sent. After an error of a whole request it starts again at epoch 0, and the leader releases its records.

use std::collections::{BTreeMap, VecDeque};

use super::acknowledgements::Acknowledgements;
use super::records;
use super::requests::{Named, RequestBuilder, acknowledged, request_error};
use crate::api::{AcquiredRecord, Config, Effect, Failure, RetriableError, ShareConfig};
use crate::connections::{Channel, Connections, Lost, Node, Outgoing, RequestTag};
use crate::coordinator_link::error_of;
use crate::heartbeat::PartitionId;
use crate::metadata::Metadata;
use crate::producer::{Completion, TopicPartition};
use tidelog_protocol::collections::{CollectTree, VecMap};
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::ShareFetchResponse;
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::time::{Duration, Instant};
use tidelog_protocol::work_limits::{WorkLimit, WorkLimits};

const OPEN_EPOCH: i32 = 0;
const CLOSE_EPOCH: i32 = -1;
/// How long a fetch waits if the leaders must take turns, because a poll asks for fewer records than there are leaders.
const TURN_WAIT: Duration = Duration::from_millis(50);

/// The parameters of a pending poll.
pub(super) struct Demand<'a> {
    pub(super) partitions: &'a BTreeMap<TopicPartition, TopicId>,
    pub(super) max_records: usize,
    pub(super) deadline: Instant,
}

#[derive(Debug, Default)]
struct Session {
    /// The epoch of the next request.
    epoch: i32,
    /// The partitions that the leader fetches from, each with its topic name.
    partitions: BTreeMap<PartitionId, String>,
    /// The number of the ShareFetch in flight, and the most records that it may acquire.
    fetch: Option<(u64, usize)>,
    /// The number of the ShareAcknowledge in flight.
    acknowledge: Option<u64>,
    not_before: Instant,
    /// Whether the latest fetch found no available record in any partition.
    is_drained: bool,
    last_error: Option<RetriableError>,
}

impl Session {
    fn is_idle(&self) -> bool {
        self.fetch.is_none() && self.acknowledge.is_none()
    }

    /// Whether a request may be sent. The errors of the previous session must not be taken for those of the next one.
    fn takes_requests(&self, now: Instant) -> bool {
        now >= self.not_before && (self.epoch != OPEN_EPOCH || self.is_idle())
    }

    fn take_epoch(&mut self) -> i32 {
        let next = self.epoch.checked_add(1).unwrap_or(1);
        std::mem::replace(&mut self.epoch, next)
    }
}

/// An acquired record that no poll has returned yet.
#[derive(Debug)]
struct Buffered {
    leader: Node,
    expires_at: Instant,
    record: AcquiredRecord,
}

#[derive(Debug)]
pub(super) struct Sessions {
    builder: RequestBuilder,
    limits: WorkLimits,
    fetch_max_wait: Duration,
    retry_backoff: Duration,
    sessions: VecMap<Node, Session>,
    last_request: u64,
    /// The leader that got the latest fetch. The next one starts after it, for fairness.
    served: Option<Node>,
    pub(super) acknowledgements: Acknowledgements,
    buffered: VecDeque<Buffered>,
    /// An error for the next poll that finds no records.
    failure: Option<Failure>,
    is_closing: bool,
}

fn is_temporary(error: ErrorCode) -> bool {
    error.is_retriable() || error == ErrorCode::UnknownServerError
}

impl Sessions {
    /// Creates the sessions of a member. Their requests have the numbers after `last_request`.
    pub(super) fn new(member_id: &str, last_request: u64, config: &ShareConfig, client: &Config) -> Self {
        Self {
            builder: RequestBuilder::new(member_id, config, client),
            limits: client.limits.clone(),
            fetch_max_wait: client.fetch_max_wait,
            // A request that cannot be sent fails at once, and would be repeated forever without a backoff.
            retry_backoff: client.retry_backoff.max(Duration::from_millis(1)),
            sessions: VecMap::new(),
            last_request,
            served: None,
            acknowledgements: Acknowledgements::new(client.delivery_timeout),
            buffered: VecDeque::new(),
            failure: None,
            is_closing: false,
        }
    }

    /// Returns up to `max` records whose locks have not expired, or the pending error if there are none.
    pub(super) fn take_records(&mut self, now: Instant, max: usize) -> Result<Vec<AcquiredRecord>, Failure> {
        let mut records = Vec::new();
        while records.len() < max
            && let Some(Buffered { expires_at, record, .. }) = self.buffered.pop_front()
        {
            if now <= expires_at {
                records.push(AcquiredRecord { lock_time_left: expires_at.since(now), ..record });
            }
        }
        if records.is_empty()
            && let Some(failure) = self.failure.take()
        {
            return Err(failure);
        }
        Ok(records)
    }

    /// Returns whether each of the leaders has found no record since the last time that this was true.
    pub(super) fn take_drained(&mut self, leaders: &[Node]) -> bool {
        let is_drained = |node| self.sessions.get(node).is_some_and(|session| session.is_drained);
        let are_drained = !leaders.is_empty() && leaders.iter().all(is_drained);
        self.sessions.values_mut().for_each(|session| session.is_drained &= !are_drained);
        are_drained
    }

    /// Closes the sessions once all acknowledgements have their results.
    pub(super) fn close(&mut self) {
        self.is_closing = true;
    }

    pub(super) fn are_closed(&self) -> bool {
        self.is_closing && self.acknowledgements.is_empty() && self.sessions.is_empty()
    }

    /// Gives up on closing the sessions.
    pub(super) fn abandon(&mut self, done: &mut Vec<Completion>) {
        self.acknowledgements.expire(None, done);
        self.sessions.clear();
    }

    /// Sends the requests that are due.
    pub(super) fn drive(
        &mut self,
        now: Instant,
        demand: Option<Demand<'_>>,
        (metadata, net): (&mut Metadata, &mut Connections),
        done: &mut Vec<Completion>,
        out: &mut Vec<Effect>,
    ) {
        self.acknowledgements.expire(Some(now), done);
        while let Some(id) = self.find_orphan(metadata) {
            self.acknowledgements.fail(id, ErrorCode::UnknownTopicId, "the topic was deleted", done);
        }
        if let Some(demand) = demand {
            self.send_fetches(now, &demand, (metadata, net), out);
        }
        self.send_acknowledgements(now, (metadata, net), out);
        if self.is_closing && self.acknowledgements.is_empty() {
            self.send_closes(now, (metadata, net), out);
        }
    }

    /// Returns a partition with unsent acknowledgements whose topic no longer exists.
    fn find_orphan(&self, metadata: &Metadata) -> Option<PartitionId> {
        let is_deleted = |topic: &str, id| {
            metadata.topic_id(topic) != Some(id) || metadata.topic_error(topic) == ErrorCode::UnknownTopicOrPartition
        };
        self.acknowledgements.unsent().find(|(id, part)| is_deleted(&part.topic, id.0)).map(|(id, _)| id)
    }

    /// Divides the records that a poll asks for among the leaders.
    fn send_fetches(
        &mut self,
        now: Instant,
        demand: &Demand<'_>,
        (metadata, net): (&mut Metadata, &mut Connections),
        out: &mut Vec<Effect>,
    ) {
        let mut by_leader: VecMap<Node, BTreeMap<PartitionId, String>> = VecMap::new();
        for ((topic, index), id) in demand.partitions {
            if let Some((leader, _)) = metadata.leader(now, topic, *index) {
                by_leader.get_or_default(leader).insert((*id, *index), topic.clone());
            }
        }
        let share = demand.max_records / by_leader.len().max(1);
        let wait = self.fetch_max_wait.min(demand.deadline.since(now));
        let wait = if share == 0 { wait.min(TURN_WAIT) } else { wait };
        let in_flight: usize = self.sessions.values().filter_map(|session| Some(session.fetch?.1)).sum();
        let mut left = demand.max_records.saturating_sub(in_flight);
        let mut leaders: Vec<_> = by_leader.into_iter().collect();
        let served = leaders.partition_point(|(node, _)| Some(*node) <= self.served);
        leaders.rotate_left(served);
        for (node, wanted) in leaders {
            let session = self.sessions.get_or_default(node);
            let is_free = session.fetch.is_none() && session.takes_requests(now);
            if left == 0 || !is_free || !metadata.reach(now, net, node, Channel::Fetch, out) {
                continue;
            }
            if self.acknowledgements.expedite_stale_releases(now, session.epoch == OPEN_EPOCH, &wanted) {
                continue;
            }
            let max_records = share.clamp(1, left);
            left -= max_records;
            self.served = Some(node);
            let request = self.fetch(node, wanted, (max_records, wait));
            net.send(now, (node, Channel::Fetch), RequestTag::Share(self.last_request), request, out);
        }
    }

    /// Builds a fetch after which the session has exactly the `wanted` partitions. It carries their acknowledgements.
    fn fetch(&mut self, node: Node, wanted: BTreeMap<PartitionId, String>, limits: (usize, Duration)) -> Outgoing {
        self.last_request += 1;
        let session = self.sessions.get_or_default(node);
        let epoch = session.take_epoch();
        if epoch == OPEN_EPOCH {
            session.partitions.clear();
        }
        let added = wanted.keys().filter(|id| !session.partitions.contains_key(id));
        let mut named: Named = added.map(|id| (*id, Vec::new())).collect_map();
        let forgotten: Vec<_> = session.partitions.keys().filter(|id| !wanted.contains_key(id)).copied().collect();
        // A request that opens a session must not acknowledge, and one that renews must not fetch.
        let unsent = self.acknowledgements.unsent().filter(|(id, part)| wanted.contains_key(id) && !part.has_renewal());
        let carried: Vec<PartitionId> = unsent.map(|(id, _)| id).collect();
        if epoch != OPEN_EPOCH {
            named.extend(carried.into_iter().map(|id| (id, self.acknowledgements.send(id, self.last_request))));
        }
        session.partitions = wanted;
        session.fetch = Some((self.last_request, limits.0));
        self.builder.fetch(epoch, limits, named, &forgotten)
    }

    fn send_acknowledgements(
        &mut self,
        now: Instant,
        (metadata, net): (&mut Metadata, &mut Connections),
        out: &mut Vec<Effect>,
    ) {
        let mut by_leader: VecMap<Node, Vec<PartitionId>> = VecMap::new();
        for (id, part) in self.acknowledgements.unsent() {
            if (self.is_closing || part.due_at <= now || part.has_renewal())
                && let Some((leader, _)) = metadata.leader(now, &part.topic, id.1)
            {
                by_leader.get_or_default(leader).push(id);
            }
        }
        for (node, partitions) in by_leader {
            let session = self.sessions.get_or_default(node);
            let is_free = session.acknowledge.is_none() && session.takes_requests(now);
            if !is_free || !metadata.reach(now, net, node, Channel::Fetch, out) {
                continue;
            }
            if session.epoch == OPEN_EPOCH {
                // Only a fetch can open a session. Without partitions it acquires nothing.
                let request = self.fetch(node, BTreeMap::new(), (1, Duration::ZERO));
                net.send(now, (node, Channel::Fetch), RequestTag::Share(self.last_request), request, out);
            }
            self.last_request += 1;
            let named = partitions.into_iter().map(|id| (id, self.acknowledgements.send(id, self.last_request)));
            let named: Named = named.collect_map();
            let session = self.sessions.get_or_default(node);
            session.acknowledge = Some(self.last_request);
            let request = self.builder.acknowledge(session.take_epoch(), named);
            net.send(now, (node, Channel::Fetch), RequestTag::Share(self.last_request), request, out);
        }
    }

    fn send_closes(&mut self, now: Instant, (metadata, net): (&mut Metadata, &mut Connections), out: &mut Vec<Effect>) {
        self.sessions.retain(|node, session| {
            if session.epoch == OPEN_EPOCH || session.acknowledge.is_some() {
                return !session.is_idle();
            }
            if !metadata.reach(now, net, *node, Channel::Fetch, out) {
                // A session ends with its connection.
                return metadata.knows_broker(*node) && !net.is_failing(*node, Channel::Fetch);
            }
            self.last_request += 1;
            session.epoch = OPEN_EPOCH;
            session.acknowledge = Some(self.last_request);
            let request = self.builder.acknowledge(CLOSE_EPOCH, Named::new());
            net.send(now, (*node, Channel::Fetch), RequestTag::Share(self.last_request), request, out);
            true
        });
    }

    /// Handles the result of a ShareFetch or ShareAcknowledge request.
    pub(super) fn on_result(
        &mut self,
        now: Instant,
        number: u64,
        result: &Result<ResponseBody, Lost>,
        metadata: &mut Metadata,
        done: &mut Vec<Completion>,
    ) {
        let has_sent = |it: &Session| it.acknowledge == Some(number) || it.fetch.is_some_and(|fetch| fetch.0 == number);
        let Some((&node, session)) = self.sessions.iter_mut().find(|(_, session)| has_sent(session)) else { return };
        let is_fetch = session.fetch.take_if(|fetch| fetch.0 == number).is_some();
        session.acknowledge.take_if(|sent| *sent == number);
        let carried = self.acknowledgements.carried_by(number);
        if let Some((error, message)) = request_error(result) {
            carried.into_iter().for_each(|id| self.acknowledgements.on_result(id, error, Some(&message), done));
            self.buffered.retain(|buffered| buffered.leader != node);
            session.epoch = OPEN_EPOCH;
            session.not_before = now + self.retry_backoff;
            session.is_drained = false;
            session.last_error = Some(RetriableError { place: None, broker: Some(node), error });
            if is_fetch && !is_temporary(error) {
                self.failure = Some(Failure::definite(error, format!("cannot fetch from broker {node}: {message}")));
            }
            return;
        }
        let Ok(body) = result else { return };
        let results = acknowledged(body);
        for id in carried {
            let (error, message) =
                results.get(&id).map_or((ErrorCode::UnknownServerError, None), |it| (it.error, it.message));
            self.acknowledgements.on_result(id, error, message, done);
            if is_temporary(error) {
                session.not_before = now + self.retry_backoff;
                metadata.mark_stale();
            }
        }
        for ((id, index), result) in results {
            if let Some(topic) = metadata.topic_name(id).map(str::to_owned) {
                metadata.hint(&topic, index, result.leader);
            }
        }
        // The end of a session releases its records.
        if let (ResponseBody::ShareFetch(response), false) = (body, self.is_closing) {
            self.on_fetched(now, node, response, metadata);
        }
    }

    fn on_fetched(&mut self, now: Instant, node: Node, response: &ShareFetchResponse, metadata: &mut Metadata) {
        let Some(session) = self.sessions.get_mut(&node) else { return };
        let lock_duration = Duration::from_millis(response.acquisition_lock_timeout_ms.try_into().unwrap_or(0));
        let mut budget = self.limits.get(WorkLimit::DecodedBytes);
        let mut has_acquired = false;
        session.last_error = None;
        for (id, data) in response.responses.iter().flat_map(|it| it.partitions.iter().map(|one| (it.topic_id, one))) {
            let index = data.partition_index;
            let Some(topic) = session.partitions.get(&(id, index)) else { continue };
            let tp = (topic.clone(), index);
            let (error, reason) = match error_of(data.error_code) {
                ErrorCode::None if data.acquired_records.is_empty() => continue,
                ErrorCode::None => match records::select((&tp, id), data, lock_duration, &mut budget) {
                    Ok((records, unseen)) => {
                        has_acquired = true;
                        let expires_at = now + lock_duration;
                        let buffered = records.into_iter().map(|record| Buffered { leader: node, expires_at, record });
                        self.buffered.extend(buffered);
                        if !unseen.is_empty() {
                            self.acknowledgements.push(now, None, topic, (id, index), unseen);
                        }
                        continue;
                    }
                    Err(damage) => (ErrorCode::CorruptMessage, damage.to_string()),
                },
                error => (error, data.error_message.clone().unwrap_or_else(|| error.name().to_owned())),
            };
            if is_temporary(error) && error != ErrorCode::CorruptMessage {
                metadata.mark_stale();
            } else {
                self.failure = Some(Failure::definite(error, format!("cannot read {topic}-{index}: {reason}")));
            }
            session.last_error = Some(RetriableError { place: Some(tp), broker: Some(node), error });
        }
        let has_failed = session.last_error.is_some();
        if has_failed && !has_acquired {
            session.not_before = now + self.retry_backoff;
        }
        let is_withheld = response.is_loading || response.throttle_time_ms != 0;
        session.is_drained = !has_failed && !has_acquired && !is_withheld && !session.partitions.is_empty();
    }

    /// Returns the last error of each session whose latest fetch has failed.
    pub(super) fn retriable_errors(&self) -> impl Iterator<Item = RetriableError> {
        self.sessions.values().filter_map(|session| session.last_error.clone())
    }

    /// Returns the earliest retry time or timeout after `now`.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let retries = self.sessions.values().map(|session| session.not_before);
        retries.chain(self.acknowledgements.deadlines()).filter(|at| *at > now).min()
    }
}
