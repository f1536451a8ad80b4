//! The consumer side of group membership: rebalances, assignments and offset commits.
//!
//! The consumer reads its assigned partitions from the group's committed offsets. It rejoins or gives up partitions only
//! while a poll is pending, because the caller has then processed all earlier records. With automatic commits it commits
//! their offsets before it releases a partition, provided that the coordinator is reachable in time. The membership
//! protocols themselves are in [`super::member`] and [`super::heartbeat`].

mod leader;
mod offsets;
mod protocol;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::api::{
    Assignment, Assignor, CallId, Config, ConsumerGroupConfig, Effect, Failure, GroupConfig, GroupMetadata,
    IsolationLevel, OffsetSpec, OffsetToCommit, Outcome, Progress, RetriableError, is_unauthorized,
};
use super::assignors::{Subscription, decode_assignment};
use super::connections::{Connections, GroupApi, Lost};
use super::consumer::{Consumer, UNKNOWN};
use super::coordinator_link::{error_of, is_coordinator_error};
use super::groups::{fetched_offsets, offset_fetch_error};
use super::heartbeat::{self, HeartbeatMember};
use super::member::{Event, Member};
use super::metadata::Metadata;
use super::producer::{Completion, TopicPartition};
use leader::LeaderState;
use protocol::AnyMember;
use tidelog_protocol::collections::CollectTree;
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::kafka::messages::OffsetFetchResponse;
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::mutants::{Mutant, Mutants};
use tidelog_protocol::time::{Duration, Instant, Now};

/// How long `Subscribe` waits for start offsets. The wait is bounded because a partition may have no leader.
const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(1);
const PROTOCOL_TYPE: &str = "consumer";

#[derive(Clone, PartialEq, Eq, Debug)]
enum Stage {
    /// Consuming the current assignment, which may be empty.
    Consuming,
    /// Committing the current positions before rejoining or giving up partitions.
    Revoking,
    /// Fetching the committed offsets of newly assigned partitions.
    FetchingOffsets(BTreeSet<TopicPartition>),
    Leaving,
}

/// A pending `Commit` call.
#[derive(Debug)]
struct Commit {
    call: CallId,
    until: Instant,
    /// The offsets to commit, with their leader epochs. `None` means the current positions, until they are read.
    at: Option<Vec<(OffsetToCommit, i32)>>,
    metadata: BTreeMap<TopicPartition, String>,
}

#[derive(Debug)]
pub(super) struct GroupConsumer {
    config: GroupConfig,
    mutants: Mutants,
    topics: Vec<String>,
    timeout: Duration,
    member: AnyMember,
    stage: Stage,
    /// Whether to rejoin, or to give up the revoked partitions, at the next opportunity. A caller that commits manually
    /// first gets [`Outcome::Rebalances`], which `rebalance_reported` records.
    needs_rejoin: bool,
    rebalance_reported: bool,
    /// Whether a classic member has rejoined and awaits its assignment.
    is_joining: bool,
    /// The assigned partitions, each with its topic id.
    owned: BTreeMap<TopicPartition, TopicId>,
    /// The owned partitions that a cooperative assignor has taken away. The member gives them up when it rejoins.
    revoked: BTreeSet<TopicPartition>,
    /// Assigned partitions whose position is out of range. They restart from `out_of_range_reset`.
    out_of_range: BTreeSet<TopicPartition>,
    pub(super) out_of_range_reset: OffsetSpec,
    /// The last position of each partition that was out of range, until the caller takes it.
    pub(super) abandoned_positions: BTreeMap<TopicPartition, Offset>,
    leader_state: LeaderState,
    /// The pending `Subscribe` or `Unsubscribe` call and its deadline.
    call: Option<(CallId, Instant)>,
    /// When `Subscribe` completes even if start offsets are unresolved. Set once an assignment has arrived.
    subscribe_deadline: Option<Instant>,
    commit: Option<Commit>,
    /// The metadata of the offsets of the next `Commit` call.
    pub(super) next_metadata: BTreeMap<TopicPartition, String>,
    /// The offsets of the commit in progress, with their leader epochs.
    committing: Vec<(Progress, i32)>,
    /// The fatal error that ended the membership, until a poll reports it.
    failed: Option<Failure>,
    /// The same error if it was a failed authentication or authorization. Later commits fail with it too.
    denial: Option<Failure>,
    /// The membership under which the latest records were polled. A member that lost its partitions may rejoin at any
    /// time, and must not commit the offsets of those records under its new generation.
    polled_as: Option<GroupMetadata>,
}

impl GroupConsumer {
    pub(super) fn classic(
        now: Instant,
        call: CallId,
        config: GroupConfig,
        topics: Vec<String>,
        client: &Config,
    ) -> Self {
        let member = Member::new(config.clone(), PROTOCOL_TYPE.to_owned(), client);
        Self::new((now, call), AnyMember::Classic(Box::new(member)), config, topics, client)
    }

    /// Creates a consumer that uses the protocol of KIP-848.
    pub(super) fn with_heartbeats(now: Now, call: CallId, config: Box<ConsumerGroupConfig>, client: &Config) -> Self {
        let ConsumerGroupConfig { group, topics, .. } = (*config).clone();
        let member = HeartbeatMember::new(now, group.group.clone(), heartbeat::Subscription::Consumer(config), client);
        Self::new((now.mono, call), AnyMember::Consumer(Box::new(member)), group, topics, client)
    }

    fn new(
        (now, call): (Instant, CallId),
        member: AnyMember,
        config: GroupConfig,
        topics: Vec<String>,
        client: &Config,
    ) -> Self {
        Self {
            member,
            out_of_range_reset: config.reset,
            abandoned_positions: BTreeMap::new(),
            config,
            mutants: client.mutants,
            topics,
            timeout: client.delivery_timeout,
            stage: Stage::Consuming,
            needs_rejoin: true,
            rebalance_reported: false,
            is_joining: false,
            owned: BTreeMap::new(),
            revoked: BTreeSet::new(),
            out_of_range: BTreeSet::new(),
            leader_state: LeaderState::default(),
            call: Some((call, now + client.delivery_timeout)),
            subscribe_deadline: None,
            commit: None,
            next_metadata: BTreeMap::new(),
            committing: Vec::new(),
            failed: None,
            denial: None,
            polled_as: None,
        }
    }

    /// Whether polls may return records. They may not once a rejoin is due, as the partitions are about to be revoked.
    pub(super) fn is_consuming(&self) -> bool {
        self.stage == Stage::Consuming && !self.needs_rejoin
    }

    fn group_metadata(&self) -> GroupMetadata {
        GroupMetadata {
            group: self.config.group.clone(),
            generation: self.member.generation(),
            member_id: self.member.id().to_owned(),
            instance: self.config.instance.clone(),
        }
    }

    pub(super) fn on_records_polled(&mut self) {
        self.polled_as = Some(self.group_metadata());
    }

    pub(super) fn polled_as(&self) -> Option<GroupMetadata> {
        self.polled_as.clone()
    }

    /// Starts a commit of `at`, or of the current positions if it is `None`.
    pub(super) fn commit(
        &mut self,
        now: Instant,
        call: CallId,
        at: Option<Vec<(OffsetToCommit, i32)>>,
        done: &mut Vec<Completion>,
    ) {
        let metadata = std::mem::take(&mut self.next_metadata);
        if let Some(failure) = &self.denial {
            return done.push((call, Err(failure.clone())));
        }
        match self.commit {
            Some(_) => {
                let failure =
                    Failure::definite(ErrorCode::InvalidRequest, "another commit is pending; wait for it to complete");
                done.push((call, Err(failure)));
            }
            None => self.commit = Some(Commit { call, until: now + self.timeout, at, metadata }),
        }
    }

    /// Starts leaving the group, and fails any pending calls.
    pub(super) fn leave(&mut self, now: Instant, call: CallId, for_good: bool, done: &mut Vec<Completion>) {
        if let Some((before, _)) = self.call.replace((call, now + self.timeout)) {
            done.push((before, Err(Failure::definite(ErrorCode::InvalidRequest, "the consumer left the group"))));
        }
        let commit = self.commit.take().map(|commit| commit.call);
        done.extend(commit.map(|call| (call, Err(Failure::unknown("the consumer left the group")))));
        // Revoked partitions need another rebalance, and the return of a static member would start none.
        self.end(for_good || !self.revoked.is_empty());
    }

    /// Stops assigning and accepting partitions, and leaves the group.
    fn end(&mut self, for_good: bool) {
        (self.stage, self.leader_state, self.subscribe_deadline) = (Stage::Leaving, LeaderState::default(), None);
        self.member.leave(for_good);
    }

    /// Whether a new `Subscribe` may replace this consumer.
    pub(super) fn is_leaving(&self) -> bool {
        self.stage == Stage::Leaving && self.call.is_none()
    }

    /// Whether the membership has ended and every result has been reported.
    pub(super) fn is_over(&self) -> bool {
        self.member.is_gone() && self.call.is_none() && self.commit.is_none() && self.failed.is_none()
    }

    /// Returns the positions in the assigned partitions and their leader epochs, except those still being looked up.
    fn positions(&self, consumer: &Consumer) -> Vec<(Progress, i32)> {
        consumer
            .progress()
            .into_iter()
            .filter(|at| at.position != UNKNOWN && self.owned.contains_key(&(at.topic.clone(), at.partition)))
            .map(|at| {
                let epoch = consumer.leader_epoch(&at.topic, at.partition, at.position);
                (at, epoch)
            })
            .collect()
    }

    /// Returns the offset to commit, or `None` if the partition was reassigned or its topic was recreated.
    fn committable(&self, (offset, epoch): (OffsetToCommit, i32)) -> Option<(Progress, i32)> {
        let OffsetToCommit { topic, topic_id, partition, next: position } = offset;
        let tp = (topic, partition);
        let id = self.owned.get(&tp)?;
        // Old brokers do not report topic ids.
        let is_same = *id == topic_id || [*id, topic_id].contains(&TopicId::ZERO);
        let is_same = is_same || self.mutants.planted(Mutant::TopicByName);
        is_same.then_some((Progress { topic: tp.0, partition, position, high_watermark: None }, epoch))
    }

    /// Returns the offsets of the pending `Commit` call. Positions are read only once, because a later attempt would
    /// otherwise include records that the caller is still processing.
    fn offsets_to_commit(&mut self, consumer: &Consumer) -> Vec<(Progress, i32)> {
        if let Some(at) = self.commit.as_ref().and_then(|commit| commit.at.clone()) {
            return at.into_iter().filter_map(|offset| self.committable(offset)).collect();
        }
        let positions = self.positions(consumer);
        let mut offsets = Vec::new();
        for (at, epoch) in &positions {
            let topic_id = self.owned[&(at.topic.clone(), at.partition)];
            let topic = at.topic.clone();
            offsets.push((OffsetToCommit { topic, topic_id, partition: at.partition, next: at.position }, *epoch));
        }
        if let Some(commit) = &mut self.commit {
            commit.at = Some(offsets);
        }
        positions
    }

    /// Advances the state machine and sends the requests that are due.
    pub(super) fn drive(
        &mut self,
        now: Instant,
        consumer: &mut Consumer,
        (metadata, net): (&mut Metadata, &mut Connections),
        done: &mut Vec<Completion>,
        out: &mut Vec<Effect>,
    ) {
        self.expire_calls(now, done);
        if consumer.is_polled()
            && let Some(failure) = self.failed.take()
        {
            consumer.fail(now, failure, done);
            return;
        }
        self.complete_subscribe(now, consumer, done);
        self.topics.iter().for_each(|topic| metadata.watch(now, topic));
        let is_revoking = self.reconcile(now, consumer, metadata, done);
        if self.stage == Stage::Consuming && !is_revoking {
            self.follow_topics(now, consumer, metadata);
        }
        self.begin_revocation(consumer, done);
        if self.stage == Stage::Revoking && self.committing.is_empty() {
            self.join(now, consumer, metadata, done);
        }
        match &self.stage {
            Stage::Revoking => self.send_commit(now, (metadata, net), out),
            Stage::FetchingOffsets(new) => {
                if let Some(node) = self.member.link_mut().reach(now, GroupApi::OffsetFetch, (metadata, net), out) {
                    let request = offsets::fetch_request(&self.config.group, new, consumer.isolation_level());
                    self.member.link_mut().send(now, node, GroupApi::OffsetFetch, request, net, out);
                }
            }
            Stage::Consuming if self.commit.is_some() => {
                if self.committing.is_empty() {
                    self.committing = self.offsets_to_commit(consumer);
                }
                if self.committing.is_empty() {
                    let commit = self.commit.take();
                    done.extend(commit.map(|it| (it.call, Ok(Outcome::Committed { positions: Vec::new() }))));
                } else if self.is_joining {
                    // The generation is about to end, and the coordinator would reject the commit.
                    self.committing.clear();
                } else {
                    self.send_commit(now, (metadata, net), out);
                }
            }
            Stage::Consuming | Stage::Leaving => {}
        }
        match &mut self.member {
            AnyMember::Classic(member) => {
                if let Some(assignments) = self.leader_state.assign(now, member.id(), metadata, self.mutants) {
                    member.assign(assignments);
                }
            }
            AnyMember::Consumer(member) => member.set_owned(self.owned.iter().map(|(tp, id)| (*id, tp.1))),
        }
        self.member.drive(now, metadata, net, out);
        if self.member.is_gone() && self.stage == Stage::Leaving {
            let call = self.call.take().map(|(call, _)| call);
            done.extend(call.map(|call| (call, Ok(Outcome::Unsubscribed))));
        }
    }

    /// Starts to rejoin or to give up partitions, if that is due and the caller has processed its records.
    fn begin_revocation(&mut self, consumer: &mut Consumer, done: &mut Vec<Completion>) {
        // After an abort, a transactional application seeks back to the records that it polled. If it has lost their
        // partitions, that seek must not move the positions of a newer assignment.
        let may_seek_back = self.polled_as.is_some() && consumer.isolation_level() == IsolationLevel::ReadCommitted;
        let all_processed = consumer.is_polled() || (self.owned.is_empty() && !may_seek_back);
        let may_join = self.needs_rejoin && self.stage == Stage::Consuming && self.commit.is_none() && all_processed;
        if may_join
            && !self.config.commits
            && !self.owned.is_empty()
            && !std::mem::replace(&mut self.rebalance_reported, true)
        {
            consumer.interrupt(Ok(Outcome::Rebalances), done);
        } else if may_join {
            (self.needs_rejoin, self.rebalance_reported) = (false, false);
            self.stage = Stage::Revoking;
            self.committing = if self.config.commits && self.member.generation() >= 0 {
                self.positions(consumer)
            } else {
                Vec::new()
            };
        }
    }

    /// Compares the partitions of a KIP-848 member with its assignment, and starts to take the new ones. Returns whether
    /// it must give up some first.
    fn reconcile(
        &mut self,
        now: Instant,
        consumer: &mut Consumer,
        metadata: &mut Metadata,
        done: &mut Vec<Completion>,
    ) -> bool {
        let AnyMember::Consumer(member) = &self.member else { return false };
        let (assigned, is_complete) = member.named_assignment(metadata);
        self.out_of_range.retain(|tp| self.owned.contains_key(tp));
        let is_revoking = self.owned.iter().any(|(tp, id)| assigned.get(tp) != Some(id));
        self.needs_rejoin |= is_revoking;
        if matches!(&self.stage, Stage::FetchingOffsets(new) if is_revoking || new.iter().any(|tp| !assigned.contains_key(tp)))
        {
            self.stop_fetching_offsets();
        }
        if self.is_consuming() {
            let new = assigned.into_keys().filter(|tp| !self.owned.contains_key(tp)).collect_set();
            if !new.is_empty() {
                self.stage = Stage::FetchingOffsets(new);
                self.member.link_mut().ignore(GroupApi::OffsetFetch);
            } else if is_complete && self.call.is_some() && self.subscribe_deadline.is_none() {
                self.read(now, Vec::new(), consumer, done);
                self.complete_subscribe(now, consumer, done);
            }
        }
        is_revoking
    }

    fn complete_subscribe(&mut self, now: Instant, consumer: &Consumer, done: &mut Vec<Completion>) {
        if self.subscribe_deadline.take_if(|at| *at <= now || !consumer.has_lookups()).is_some() {
            let call = self.call.take().map(|(call, _)| call);
            done.extend(call.map(|call| (call, Ok(Outcome::Subscribed))));
        }
    }

    fn stop_fetching_offsets(&mut self) {
        if matches!(self.stage, Stage::FetchingOffsets(_)) {
            self.stage = Stage::Consuming;
            self.member.link_mut().ignore(GroupApi::OffsetFetch);
        }
    }

    fn expire_calls(&mut self, now: Instant, done: &mut Vec<Completion>) {
        if self.stage == Stage::Leaving && self.call.is_some_and(|(_, until)| until <= now) {
            // Give up on LeaveGroup. The session will time out instead.
            self.member.end();
        }
        let (why, message) = self.member.link().timeout_error();
        if self.stage != Stage::Leaving
            && let Some((call, _)) = self.call.take_if(|(_, until)| *until <= now)
        {
            done.push((call, Err(Failure::definite(why, message.clone()))));
            // The caller was told that `Subscribe` failed, so the consumer must not stay in the group.
            self.end(false);
        }
        let late = self.commit.take_if(|commit| commit.until <= now);
        if late.is_some() && self.stage == Stage::Consuming {
            // A late response must not be mistaken for the response to the next commit.
            self.committing.clear();
            self.member.link_mut().ignore(GroupApi::Commit);
        }
        done.extend(late.map(|commit| (commit.call, Err(Failure::unknown(message)))));
    }

    /// Gives up the revoked partitions, which are all of them with an eager assignor, and rejoins the group if needed.
    fn join(&mut self, now: Instant, consumer: &mut Consumer, metadata: &mut Metadata, done: &mut Vec<Completion>) {
        self.leader_state = LeaderState::default();
        self.stage = Stage::Consuming;
        match &mut self.member {
            AnyMember::Classic(member) => {
                let before = self.owned.len();
                let revoked = std::mem::take(&mut self.revoked);
                self.owned.retain(|tp, _| is_cooperative(&self.config) && !revoked.contains(tp));
                self.is_joining = true;
                let owned = self.owned.keys().cloned().collect_set();
                let subscription =
                    Subscription { topics: self.topics.clone(), owned, generation: member.generation() }.encode();
                let assignors = self.config.assignors.iter();
                member.join(assignors.map(|assignor| (assignor.name().to_owned(), subscription.clone())).collect());
                if self.owned.len() == before {
                    return;
                }
            }
            AnyMember::Consumer(member) => {
                let (assigned, _) = member.named_assignment(metadata);
                self.owned.retain(|tp, id| assigned.get(tp) == Some(&*id));
                self.needs_rejoin = false;
                member.join();
            }
        }
        let mut kept = consumer.assignments();
        kept.retain(|it| self.owned.contains_key(&(it.topic.clone(), it.partition)));
        consumer.assign_for_group(now, kept, done);
    }

    /// Reacts to topics that were created, expanded or recreated, and to positions that are out of range.
    fn follow_topics(&mut self, now: Instant, consumer: &mut Consumer, metadata: &mut Metadata) {
        self.needs_rejoin |= self.leader_state.have_topics_changed(now, metadata);
        let again = self.owned.iter().filter(|(tp, id)| metadata.topic_id(&tp.0).is_some_and(|now| now != **id));
        let mut again = again.map(|(tp, _)| tp.clone()).collect_set();
        let out_of_range = consumer.take_out_of_range().into_iter().filter(|tp| self.owned.contains_key(tp));
        self.out_of_range.extend(out_of_range.filter(|tp| !again.contains(tp)));
        let positions = self.out_of_range.iter().filter_map(|tp| Some((tp.clone(), consumer.position(tp)?.0)));
        self.abandoned_positions.extend(positions);
        again.extend(self.out_of_range.iter().cloned());
        if !again.is_empty() {
            self.stage = Stage::FetchingOffsets(again);
        }
    }

    fn send_commit(&mut self, now: Instant, (metadata, net): (&mut Metadata, &mut Connections), out: &mut Vec<Effect>) {
        let Some(node) = self.member.link_mut().reach(now, GroupApi::Commit, (metadata, net), out) else { return };
        let texts = self.commit.as_ref().map(|commit| &commit.metadata);
        let request = offsets::commit_request(self.group_metadata(), &self.committing, &self.owned, texts);
        self.member.link_mut().send(now, node, GroupApi::Commit, request, net, out);
    }

    /// Handles the result of a group request.
    pub(super) fn on_result(
        &mut self,
        now: Instant,
        (api, number): (GroupApi, u64),
        result: Result<ResponseBody, Lost>,
        (consumer, metadata): (&mut Consumer, &mut Metadata),
        done: &mut Vec<Completion>,
    ) {
        if !self.member.link_mut().expects(api, number) {
            return;
        }
        let is_rejected = matches!(result, Err(Lost::Rejected(_)));
        let event = match (api, result) {
            (GroupApi::OffsetFetch, Ok(ResponseBody::OffsetFetch(response))) => {
                self.on_offsets(now, &response, consumer, metadata, done);
                return;
            }
            (GroupApi::Commit, result) if !is_rejected => {
                self.committed(now, result, done);
                return;
            }
            (_, result) => self.member.on_result(now, result),
        };
        self.is_joining &= matches!(event, None | Some(Event::ElectedLeader { .. } | Event::ResumedAsLeader));
        match event {
            Some(Event::ElectedLeader { protocol, members }) => {
                self.leader_state.on_elected(&protocol, members);
                metadata.refresh(now);
            }
            Some(Event::ResumedAsLeader) => self.leader_state = LeaderState::resumed(),
            Some(Event::Assigned(bytes)) => self.on_assignment(now, &bytes, consumer, done),
            Some(Event::Rebalance) if matches!(self.member, AnyMember::Consumer(_)) => self.stop_fetching_offsets(),
            Some(Event::Rebalance) => self.needs_rejoin = true,
            Some(Event::Lost) => {
                (self.needs_rejoin, self.committing) = (true, Vec::new());
                self.leader_state = LeaderState::default();
                self.owned.clear();
                if self.stage != Stage::Leaving {
                    self.stage = Stage::Consuming;
                }
                consumer.assign_for_group(now, Vec::new(), done);
            }
            Some(Event::Failed(failure)) if is_rejected || failure.is_unauthorized() => {
                self.deny(now, failure, consumer, done);
                self.member.end();
            }
            Some(Event::Failed(failure)) => self.fail(now, failure, consumer, done),
            None => {}
        }
    }

    /// Reports the failure that ends the membership.
    fn fail(&mut self, now: Instant, failure: Failure, consumer: &mut Consumer, done: &mut Vec<Completion>) {
        let reported = self.call.is_some();
        let calls = self.call.take().map(|(call, _)| call).into_iter();
        let calls = calls.chain(self.commit.take().map(|commit| commit.call));
        done.extend(calls.map(|call| (call, Err(failure.clone()))));
        // A pending `Subscribe` or `Unsubscribe` has just received the failure. Otherwise the next poll reports
        // it.
        (self.failed, self.needs_rejoin) = ((!reported).then_some(failure), false);
        // Drop the layouts too, so that a topic change cannot trigger a rejoin.
        self.leader_state = LeaderState::default();
        self.owned.clear();
        consumer.assign_for_group(now, Vec::new(), done);
    }

    /// Fails and leaves the group, so that the other members take over the partitions.
    fn deny(&mut self, now: Instant, failure: Failure, consumer: &mut Consumer, done: &mut Vec<Completion>) {
        let maybe_sent = self.commit.take_if(|_| !self.committing.is_empty());
        done.extend(maybe_sent.map(|commit| (commit.call, Err(Failure::unknown(failure.to_string())))));
        self.denial = Some(failure.clone());
        self.fail(now, failure, consumer, done);
        self.end(false);
    }

    /// Fails if the client may not describe a subscribed topic. It would otherwise just get no partitions.
    pub(super) fn check_topics(
        &mut self,
        now: Instant,
        consumer: &mut Consumer,
        metadata: &Metadata,
        done: &mut Vec<Completion>,
    ) {
        if self.stage != Stage::Leaving
            && metadata.has_rejections()
            && let Some(rejection) = self.topics.iter().find_map(|topic| metadata.topic_rejection(topic))
        {
            self.deny(now, rejection.into(), consumer, done);
        }
    }

    /// Applies an assignment received in SyncGroup.
    fn on_assignment(&mut self, now: Instant, bytes: &Bytes, consumer: &mut Consumer, done: &mut Vec<Completion>) {
        self.needs_rejoin |= self.leader_state.on_assignment(bytes, &self.topics);
        // A returning static member gets its old assignment, which may include topics that it no longer subscribes to.
        let mut assignment = decode_assignment(bytes);
        assignment.retain(|(topic, _)| self.topics.contains(topic));
        // A cooperative member has consumed during the rebalance, so it keeps the revoked partitions until their
        // offsets are committed. They reach their new owner only in another rebalance (KIP-429).
        self.revoked = self.owned.keys().filter(|tp| !assignment.contains(*tp)).cloned().collect_set();
        self.needs_rejoin |= !self.revoked.is_empty();
        let new = assignment.into_iter().filter(|tp| !self.owned.contains_key(tp)).collect_set();
        if new.is_empty() {
            self.read(now, Vec::new(), consumer, done);
        } else {
            self.stage = Stage::FetchingOffsets(new);
            self.member.link_mut().ignore(GroupApi::OffsetFetch);
        }
    }

    /// Handles an OffsetFetch response and starts consuming the new partitions.
    fn on_offsets(
        &mut self,
        now: Instant,
        response: &OffsetFetchResponse,
        consumer: &mut Consumer,
        metadata: &mut Metadata,
        done: &mut Vec<Completion>,
    ) {
        let Stage::FetchingOffsets(new) = &self.stage else { return };
        let error = offset_fetch_error(response);
        if is_unauthorized(error_of(error)) {
            let (group, topics) = (&self.config.group, self.topics.join(", "));
            let message = format!("group {group}: not authorized to read the offsets of {topics}");
            return self.deny(now, Failure::definite(error_of(error), message), consumer, done);
        }
        if error != 0 {
            self.member.link_mut().retry_later(now, error_of(error));
            return;
        }
        let known = fetched_offsets(response).map(|it| ((it.topic, it.partition), (it.next, it.leader_epoch)));
        let known = known.filter(|(tp, _)| new.contains(tp)).collect_map();
        for (tp, (offset, epoch)) in &known {
            consumer.epochs.reset(tp.clone(), offset.0, epoch.unwrap_or(-1));
        }
        let out_of_range = std::mem::take(&mut self.out_of_range);
        let from = |tp: &TopicPartition| match known.get(tp) {
            _ if out_of_range.contains(tp) && self.mutants.planted(Mutant::OutOfRangeSkipsLog) => OffsetSpec::Latest,
            _ if out_of_range.contains(tp) => self.out_of_range_reset,
            Some((offset, _)) => OffsetSpec::Offset(*offset),
            None => self.config.reset,
        };
        let added: Vec<Assignment> =
            new.iter().map(|tp| Assignment { topic: tp.0.clone(), partition: tp.1, from: from(tp) }).collect();
        for tp in new.clone() {
            let id = metadata.topic_id(&tp.0).unwrap_or_default();
            self.owned.insert(tp, id);
        }
        self.read(now, added, consumer, done);
    }

    /// Adds `partitions` to the consumer's assignment. Partitions that are still owned keep their positions.
    fn read(
        &mut self,
        now: Instant,
        mut partitions: Vec<Assignment>,
        consumer: &mut Consumer,
        done: &mut Vec<Completion>,
    ) {
        let added = partitions.iter().map(|one| (one.topic.clone(), one.partition)).collect_set();
        let mut kept = consumer.assignments();
        kept.retain(|one| {
            let tp = (one.topic.clone(), one.partition);
            self.owned.contains_key(&tp) && !added.contains(&tp)
        });
        partitions.extend(kept);
        self.stage = Stage::Consuming;
        self.subscribe_deadline = self.call.map(|_| now + LOOKUP_WAIT_MAX);
        consumer.assign_for_group(now, partitions, done);
    }

    /// Handles the result of an OffsetCommit request.
    fn committed(&mut self, now: Instant, result: Result<ResponseBody, Lost>, done: &mut Vec<Completion>) {
        let sent = std::mem::take(&mut self.committing);
        let again = if self.stage == Stage::Revoking { sent.clone() } else { Vec::new() };
        let sent = sent.into_iter().map(|(at, _)| at).collect();
        let result = match result {
            Ok(ResponseBody::OffsetCommit(response)) => offsets::accepted(&response, sent, &self.owned),
            Ok(_) => Err(ErrorCode::UnknownServerError),
            Err(_) => Err(ErrorCode::NetworkException),
        };
        if matches!(result, Err(ErrorCode::StaleMemberEpoch)) {
            // The commit is repeated once a heartbeat has returned the current epoch.
            self.committing = again;
            self.member.expedite_heartbeat();
            return self.member.link_mut().back_off(now, ErrorCode::StaleMemberEpoch);
        }
        // Membership errors are handled when the next heartbeat reports them.
        if let Err(error) = &result
            && error.is_retriable()
        {
            self.member.link_mut().retry_later(now, *error);
            // Retry the commit before a rebalance, or the next owner would read these records again.
            if is_coordinator_error(*error) || *error == ErrorCode::NetworkException {
                self.committing = again;
            }
        }
        let Some(Commit { call, .. }) = self.commit.take_if(|_| self.stage == Stage::Consuming) else { return };
        done.push((
            call,
            match result {
                Ok(positions) => Ok(Outcome::Committed { positions }),
                Err(error) if error.is_retriable() || error == ErrorCode::UnknownServerError => {
                    Err(Failure::unknown(format!("group {}: {}", self.config.group, error.name())))
                }
                Err(error) => {
                    let message = format!("group {}: the broker returned {}", self.config.group, error.name());
                    Err(Failure::definite(error, message))
                }
            },
        ));
    }

    pub(super) fn retriable_errors(&self) -> impl Iterator<Item = RetriableError> {
        let error = if self.call.is_some() || self.commit.is_some() { self.member.link().last_error } else { None };
        error.map(|error| RetriableError { place: None, broker: None, error }).into_iter()
    }

    /// Returns the earliest timeout, heartbeat or retry time after `now`.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let commit = self.commit.as_ref().map(|commit| commit.until);
        let calls = self.call.map(|(_, until)| until).into_iter().chain(commit).chain(self.subscribe_deadline);
        calls.chain(self.member.deadline(now)).filter(|at| *at > now).min()
    }
}

/// Whether all configured assignors let members keep their partitions during a rebalance.
fn is_cooperative(config: &GroupConfig) -> bool {
    config.assignors.iter().all(|assignor| *assignor == Assignor::CooperativeSticky)
}
