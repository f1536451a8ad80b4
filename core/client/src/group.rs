//! A consumer in a group: it reads the partitions that the leader of its group gives it, from where the group stands.
//!
//! Promises that what it gave to its caller is committed before others get the partition, if it commits by itself and is heard in time; and
//! that it joins another generation only while a poll waits: then its caller is done with everything it was given. Does not know how a member
//! finds its coordinator ([`super::member`]).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::api::{
    Assignment, Assignor, CallId, Config, Done, Effect, Failure, GroupConfig, Outcome, Position, Progress, Trouble,
};
use super::assignors::{Shapes, Subscription, assign, decode_assignment, decode_shapes, encode_assignment};
use super::connections::{Channel, Connections, Lost, Outgoing, Question};
use super::consumer::{Consumer, UNKNOWN};
use super::groups::VERSION_WITH_NAMES;
use super::member::{Event, Member, error_of, moves};
use super::metadata::Metadata;
use super::producer::{Completion, Place};
use tidelog_protocol::id::{Offset, TopicId};
use tidelog_protocol::kafka::messages::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
    OffsetFetchResponse,
};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::mutants::{Mutant, Mutants};
use tidelog_protocol::time::{Duration, Instant};

/// So long Subscribed waits for offsets at most: a partition may have no leader.
const SEEK_MAX: Duration = Duration::from_secs(1);
/// What kind of group it is.
const CONSUMER: &str = "consumer";

#[derive(Clone, PartialEq, Eq, Debug)]
enum Stage {
    /// It reads what it has, which may be nothing.
    Reads,
    /// It commits what it gave, and then joins the next generation.
    EndsGeneration,
    /// It asks where the group stands in partitions that are new to it.
    AsksPositions(BTreeSet<Place>),
    Leaves,
}

/// What the leader has to share out, and the topics as they were when it last did.
#[derive(Debug, Default)]
struct Leading {
    open: Option<(Assignor, BTreeMap<String, Subscription>)>,
    topics: Shapes,
    /// It led before it was away: what it is told says what it went by.
    returns: bool,
}

/// A commit that the caller asked for.
#[derive(Debug)]
struct Commit {
    call: CallId,
    until: Instant,
    /// Where; none is what was given.
    at: Option<Vec<Done>>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct GroupConsumer {
    config: GroupConfig,
    mutants: Mutants,
    topics: Vec<String>,
    timeout: Duration,
    member: Member,
    stage: Stage,
    /// It is to join again as soon as it can, and whether its caller, who commits, was told.
    joins: bool,
    told: bool,
    /// What it reads, and the life of each topic.
    owned: BTreeMap<Place, TopicId>,
    /// Of those, where the group's position is not there any more: it begins where it would without one.
    astray: BTreeSet<Place>,
    leading: Leading,
    /// The caller's Subscribe or Unsubscribe, until when it waits.
    call: Option<(CallId, Instant)>,
    /// It has a share, and tells so then at the latest.
    tells_at: Option<Instant>,
    /// The caller's Commit.
    commit: Option<Commit>,
    /// The positions that a commit under way is about.
    committing: Vec<Progress>,
    /// Why it ended, until the next poll tells.
    failed: Option<Failure>,
}

impl GroupConsumer {
    pub(super) fn new(now: Instant, call: CallId, config: GroupConfig, topics: Vec<String>, client: &Config) -> Self {
        Self {
            member: Member::new(config.clone(), CONSUMER, client),
            config,
            mutants: client.mutants,
            topics,
            timeout: client.delivery_timeout,
            stage: Stage::Reads,
            joins: true,
            told: false,
            owned: BTreeMap::new(),
            astray: BTreeSet::new(),
            leading: Leading::default(),
            call: Some((call, now + client.delivery_timeout)),
            tells_at: None,
            commit: None,
            committing: Vec::new(),
            failed: None,
        }
    }

    /// Whether polls are given records: not while it joins, which ends what was given before.
    pub(super) fn reads(&self) -> bool {
        self.stage == Stage::Reads && !self.joins
    }

    /// Commits these positions, or what was given.
    pub(super) fn commit(&mut self, now: Instant, call: CallId, at: Option<Vec<Done>>, done: &mut Vec<Completion>) {
        match self.commit {
            Some(_) => {
                let failure =
                    Failure::definite(ErrorCode::InvalidRequest, "another commit is under way: one at a time");
                done.push((call, Err(failure)));
            }
            None => self.commit = Some(Commit { call, until: now + self.timeout, at }),
        }
    }

    /// Leaves the group, and reads nothing any more.
    pub(super) fn leave(&mut self, now: Instant, call: CallId, for_good: bool, done: &mut Vec<Completion>) {
        if let Some((before, _)) = self.call.replace((call, now + self.timeout)) {
            done.push((before, Err(Failure::definite(ErrorCode::InvalidRequest, "the group was left"))));
        }
        let commit = self.commit.take().map(|commit| commit.call);
        done.extend(commit.map(|call| (call, Err(Failure::unknown("the group was left")))));
        self.end(for_good);
    }

    /// From now on it only leaves: it shares out nothing any more, nor takes a share.
    fn end(&mut self, for_good: bool) {
        (self.stage, self.leading, self.tells_at) = (Stage::Leaves, Leading::default(), None);
        self.member.leave(for_good);
    }

    /// Whether another group may take its place.
    pub(super) fn is_leaving(&self) -> bool {
        self.stage == Stage::Leaves && self.call.is_none()
    }

    /// Whether it left, or failed for good, and nobody waits for it.
    pub(super) fn is_over(&self) -> bool {
        self.member.is_gone() && self.call.is_none() && self.commit.is_none() && self.failed.is_none()
    }

    /// Where it is in what it owns, as far as that is known.
    fn positions(&self, consumer: &Consumer) -> Vec<Progress> {
        consumer
            .progress()
            .into_iter()
            .filter(|at| at.position != UNKNOWN && self.owned.contains_key(&(at.topic.clone(), at.partition)))
            .collect()
    }

    /// What is to be committed of this: nothing if others have the partition by now, who commit it, or if its topic was made again.
    fn own(&self, done: Done) -> Option<Progress> {
        let Done { topic, topic_id, partition, next: position } = done;
        let place = (topic, partition);
        let id = self.owned.get(&place)?;
        // Old brokers know no ids.
        let is_same = *id == topic_id || [*id, topic_id].contains(&TopicId::ZERO);
        let is_same = is_same || self.mutants.planted(Mutant::TopicByName);
        is_same.then_some(Progress { topic: place.0, partition, position, high_watermark: None })
    }

    /// Does what can be done now.
    pub(super) fn drive(
        &mut self,
        now: Instant,
        consumer: &mut Consumer,
        (metadata, net): (&mut Metadata, &mut Connections),
        done: &mut Vec<Completion>,
        out: &mut Vec<Effect>,
    ) {
        self.give_up_late(now, done);
        if consumer.is_polled()
            && let Some(failure) = self.failed.take()
        {
            consumer.fail(now, failure, done);
            return;
        }
        if self.tells_at.take_if(|at| *at <= now || !consumer.seeks()).is_some() {
            let call = self.call.take().map(|(call, _)| call);
            done.extend(call.map(|call| (call, Ok(Outcome::Subscribed))));
        }
        self.topics.iter().for_each(|topic| metadata.watch(now, topic));
        if self.stage == Stage::Reads {
            self.follow_topics(now, consumer, metadata);
        }
        let done_with_all = consumer.is_polled() || self.owned.is_empty();
        let may_join = self.joins && self.stage == Stage::Reads && self.commit.is_none() && done_with_all;
        if may_join && !self.config.commits && !self.owned.is_empty() && !std::mem::replace(&mut self.told, true) {
            consumer.interrupt(Ok(Outcome::Rebalances), done);
        } else if may_join {
            (self.joins, self.told) = (false, false);
            self.stage = Stage::EndsGeneration;
            self.committing = if self.config.commits && self.member.generation() >= 0 {
                self.positions(consumer)
            } else {
                Vec::new()
            };
        }
        match &self.stage {
            Stage::EndsGeneration if self.committing.is_empty() => self.join(now, consumer, done),
            Stage::EndsGeneration => self.send_commit(now, (metadata, net), out),
            Stage::AsksPositions(new) => {
                let new = new.clone();
                self.ask_positions(now, &new, (metadata, net), out);
            }
            Stage::Reads if self.commit.is_some() => {
                if self.committing.is_empty() {
                    let at = self.commit.as_ref().and_then(|commit| commit.at.clone());
                    self.committing = match at {
                        Some(at) => at.into_iter().filter_map(|done| self.own(done)).collect(),
                        None => self.positions(consumer),
                    };
                }
                if self.committing.is_empty() {
                    let commit = self.commit.take();
                    done.extend(commit.map(|it| (it.call, Ok(Outcome::Committed { positions: Vec::new() }))));
                } else {
                    self.send_commit(now, (metadata, net), out);
                }
            }
            Stage::Reads | Stage::Leaves => {}
        }
        self.share_out(now, metadata);
        self.member.drive(now, metadata, net, out);
        if self.member.is_gone() && self.stage == Stage::Leaves {
            let call = self.call.take().map(|(call, _)| call);
            done.extend(call.map(|call| (call, Ok(Outcome::Unsubscribed))));
        }
    }

    fn give_up_late(&mut self, now: Instant, done: &mut Vec<Completion>) {
        if self.stage == Stage::Leaves && self.call.is_some_and(|(_, until)| until <= now) {
            // Its session ends by itself.
            self.member.end();
        }
        let why = self.member.trouble().unwrap_or(ErrorCode::RequestTimedOut);
        let message =
            format!("group {}: no coordinator served in time, the last error was {}", self.config.group, why.name());
        let message = match &self.member.find_error {
            Some(detail) => format!("{message}: {detail}"),
            None => message,
        };
        if self.stage != Stage::Leaves
            && let Some((call, _)) = self.call.take_if(|(_, until)| *until <= now)
        {
            done.push((call, Err(Failure::definite(why, message.clone()))));
            // Its caller believes that it is in no group.
            self.end(false);
        }
        let late = self.commit.take_if(|commit| commit.until <= now);
        if late.is_some() && self.stage == Stage::Reads {
            // What is said to this one is no answer to the next.
            self.committing.clear();
            self.member.ignore(Question::Commit);
        }
        done.extend(late.map(|commit| (commit.call, Err(Failure::unknown(message)))));
    }

    /// Whether all ways to assign let members keep what they have while they join.
    fn cooperates(&self) -> bool {
        self.config.assignors.iter().all(|assignor| *assignor == Assignor::CooperativeSticky)
    }

    /// Joins the next generation. Unless members cooperate, nobody reads meanwhile.
    fn join(&mut self, now: Instant, consumer: &mut Consumer, done: &mut Vec<Completion>) {
        self.leading = Leading::default();
        if !self.cooperates() && !self.owned.is_empty() {
            self.owned.clear();
            consumer.share(now, Vec::new(), done);
        }
        let owned = self.owned.keys().cloned().collect();
        let says = Subscription { topics: self.topics.clone(), owned, generation: self.member.generation() }.encode();
        let protocols = self.config.assignors.iter().map(|assignor| (assignor.name().to_owned(), says.clone()));
        self.member.join(protocols.collect());
        self.stage = Stage::Reads;
    }

    /// As a leader, shares out the partitions once it knows them.
    fn share_out(&mut self, now: Instant, metadata: &mut Metadata) {
        let Some((assignor, members)) = &self.leading.open else { return };
        let topics: BTreeSet<&String> = members.values().flat_map(|member| &member.topics).collect();
        topics.iter().for_each(|topic| metadata.watch(now, topic));
        if metadata.is_unsure() {
            return;
        }
        let known = topics.into_iter().map(|topic| (topic.clone(), metadata.shape(topic)));
        self.leading.topics = known.collect();
        let counts = self.leading.topics.iter().map(|(topic, (_, count))| (topic.clone(), *count)).collect();
        let shares = assign(*assignor, members, &counts, self.mutants);
        self.leading.open = None;
        let shapes = &self.leading.topics;
        let shares = shares.into_iter().map(|(id, share)| {
            let bytes = encode_assignment(&share, Some(shapes).filter(|_| id == self.member.id()));
            (id, bytes)
        });
        let shares = shares.collect();
        self.member.assign(shares);
    }

    /// Notices topics that were made, grew or were made again.
    fn follow_topics(&mut self, now: Instant, consumer: &mut Consumer, metadata: &mut Metadata) {
        for (topic, shape) in &self.leading.topics {
            metadata.watch(now, topic);
            self.joins |= metadata.shape(topic) != *shape && !metadata.is_unsure();
        }
        let again = self.owned.iter().filter(|(place, id)| metadata.topic_id(&place.0).is_some_and(|now| now != **id));
        let mut again: BTreeSet<Place> = again.map(|(place, _)| place.clone()).collect();
        let astray = consumer.take_out_of_range().into_iter().filter(|place| self.owned.contains_key(place));
        self.astray.extend(astray.filter(|place| !again.contains(place)));
        again.extend(self.astray.iter().cloned());
        if !again.is_empty() {
            self.stage = Stage::AsksPositions(again);
        }
    }

    fn ask_positions(
        &mut self,
        now: Instant,
        new: &BTreeSet<Place>,
        (metadata, net): (&mut Metadata, &mut Connections),
        out: &mut Vec<Effect>,
    ) {
        let Some(node) = self.member.reach(now, Question::Positions, (metadata, net), out) else { return };
        let mut topics: BTreeMap<&String, Vec<i32>> = BTreeMap::new();
        new.iter().for_each(|(topic, partition)| topics.entry(topic).or_default().push(*partition));
        let named = topics.iter().map(|(name, partitions)| OffsetFetchRequestTopics {
            name: (*name).clone(),
            topic_id: TopicId::ZERO,
            partition_indexes: partitions.clone(),
        });
        let topics = topics.iter().map(|(name, partitions)| OffsetFetchRequestTopic {
            name: (*name).clone(),
            partition_indexes: partitions.clone(),
        });
        let group_id = self.config.group.clone();
        let group = OffsetFetchRequestGroup {
            group_id: group_id.clone(),
            topics: Some(named.collect()),
            ..OffsetFetchRequestGroup::default()
        };
        let body =
            OffsetFetchRequest { group_id, topics: Some(topics.collect()), groups: vec![group], require_stable: false };
        let request = Outgoing { version_max: VERSION_WITH_NAMES, ..Outgoing::new(body) };
        self.member.ask(now, (node, Channel::Group), Question::Positions, request, net, out);
    }

    fn send_commit(&mut self, now: Instant, (metadata, net): (&mut Metadata, &mut Connections), out: &mut Vec<Effect>) {
        let Some(node) = self.member.reach(now, Question::Commit, (metadata, net), out) else { return };
        let mut topics: BTreeMap<&String, OffsetCommitRequestTopic> = BTreeMap::new();
        let mut version_max = i16::MAX;
        for at in &self.committing {
            let id = self.owned.get(&(at.topic.clone(), at.partition)).copied().unwrap_or_default();
            if id == TopicId::ZERO {
                version_max = VERSION_WITH_NAMES;
            }
            let topic = topics.entry(&at.topic).or_insert_with(|| OffsetCommitRequestTopic {
                name: at.topic.clone(),
                topic_id: id,
                partitions: Vec::new(),
            });
            topic.partitions.push(OffsetCommitRequestPartition {
                partition_index: at.partition,
                committed_offset: at.position.0,
                committed_leader_epoch: -1,
                committed_metadata: None,
            });
        }
        let (member_id, generation_id) = self.member.identity();
        let body = OffsetCommitRequest {
            group_id: self.config.group.clone(),
            generation_id,
            member_id,
            group_instance_id: self.config.instance.clone(),
            topics: topics.into_values().collect(),
            ..OffsetCommitRequest::default()
        };
        let request = Outgoing { version_max, ..Outgoing::new(body) };
        self.member.ask(now, (node, Channel::Group), Question::Commit, request, net, out);
    }

    /// Takes the answer to a question about the group.
    pub(super) fn answered(
        &mut self,
        now: Instant,
        (question, number): (Question, u64),
        result: Result<ResponseBody, Lost>,
        (consumer, metadata): (&mut Consumer, &mut Metadata),
        done: &mut Vec<Completion>,
    ) {
        if !self.member.expects(question, number) {
            return;
        }
        let event = match (question, result) {
            (Question::Positions, Ok(ResponseBody::OffsetFetch(told))) => {
                self.stands(now, &told, consumer, metadata, done);
                return;
            }
            (Question::Commit, result) => {
                self.committed(now, result, done);
                return;
            }
            (_, result) => self.member.answered(now, result),
        };
        match event {
            Some(Event::Leads { protocol, members }) => {
                let members = members.into_iter().map(|(id, says)| (id, Subscription::decode(&says))).collect();
                let assignor = Assignor::ALL.into_iter().find(|assignor| assignor.name() == protocol);
                self.leading.open = Some((assignor.unwrap_or(Assignor::Range), members));
                metadata.renew(now);
            }
            Some(Event::LeadsOn) => self.leading = Leading { returns: true, ..Leading::default() },
            Some(Event::Assigned(bytes)) => self.takes(now, &bytes, consumer, done),
            Some(Event::Rebalance) => self.joins = true,
            Some(Event::Lost) => {
                (self.joins, self.committing) = (true, Vec::new());
                self.leading = Leading::default();
                self.owned.clear();
                if self.stage != Stage::Leaves {
                    self.stage = Stage::Reads;
                }
                consumer.share(now, Vec::new(), done);
            }
            Some(Event::Failed(failure)) => {
                let told = self.call.is_some();
                let calls = self.call.take().map(|(call, _)| call).into_iter();
                let calls = calls.chain(self.commit.take().map(|commit| commit.call));
                done.extend(calls.map(|call| (call, Err(failure.clone()))));
                // Who subscribed has heard it; otherwise the next poll tells.
                (self.failed, self.joins) = ((!told).then_some(failure), false);
                // Nor does it join again because a topic grew.
                self.leading = Leading::default();
                self.owned.clear();
                consumer.share(now, Vec::new(), done);
            }
            None => {}
        }
    }

    /// It has another share.
    fn takes(&mut self, now: Instant, bytes: &Bytes, consumer: &mut Consumer, done: &mut Vec<Completion>) {
        if std::mem::take(&mut self.leading.returns) {
            // Who knows nothing of it shares anew.
            let unknown = || self.topics.iter().map(|topic| (topic.clone(), (TopicId::ZERO, -1))).collect();
            self.leading.topics = decode_shapes(bytes).unwrap_or_else(unknown);
            // Nor does anybody else know that it wants to read others by now.
            self.joins |= self.topics.iter().any(|topic| !self.leading.topics.contains_key(topic));
        }
        // Who comes back under its name has what it had, also of topics that it does not want any more.
        let mut share = decode_assignment(bytes);
        share.retain(|(topic, _)| self.topics.contains(topic));
        let before = self.owned.len();
        self.owned.retain(|place, _| share.contains(place));
        // What it lets go another waits for.
        self.joins |= self.cooperates() && self.owned.len() < before;
        let new: BTreeSet<Place> = share.into_iter().filter(|place| !self.owned.contains_key(place)).collect();
        if new.is_empty() {
            self.read(now, Vec::new(), consumer, done);
        } else {
            self.stage = Stage::AsksPositions(new);
            self.member.ignore(Question::Positions);
        }
    }

    /// It was told where the group stands.
    fn stands(
        &mut self,
        now: Instant,
        told: &OffsetFetchResponse,
        consumer: &mut Consumer,
        metadata: &mut Metadata,
        done: &mut Vec<Completion>,
    ) {
        let Stage::AsksPositions(new) = &self.stage else { return };
        let of_group = told.groups.first();
        let error = of_group.map_or(told.error_code, |group| group.error_code);
        if error != 0 {
            self.member.again(now, error_of(error));
            return;
        }
        let several = of_group.into_iter().flat_map(|group| &group.topics).flat_map(|topic| {
            topic.partitions.iter().map(|one| ((topic.name.clone(), one.partition_index), one.committed_offset))
        });
        let one = told.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|one| ((topic.name.clone(), one.partition_index), one.committed_offset))
        });
        let known: BTreeMap<Place, i64> = several.chain(one).filter(|(_, offset)| *offset >= 0).collect();
        let astray = std::mem::take(&mut self.astray);
        let from = |place: &Place| match known.get(place).filter(|_| !astray.contains(place)) {
            Some(offset) => Position::Offset(Offset(*offset)),
            None => self.config.reset,
        };
        let added: Vec<Assignment> = new
            .iter()
            .map(|place| Assignment { topic: place.0.clone(), partition: place.1, from: from(place) })
            .collect();
        for place in new.clone() {
            let id = metadata.topic_id(&place.0).unwrap_or_default();
            self.owned.insert(place, id);
        }
        self.read(now, added, consumer, done);
    }

    /// Reads these as well as what it had, and goes on there where it was.
    fn read(
        &mut self,
        now: Instant,
        mut partitions: Vec<Assignment>,
        consumer: &mut Consumer,
        done: &mut Vec<Completion>,
    ) {
        let added: BTreeSet<Place> = partitions.iter().map(|one| (one.topic.clone(), one.partition)).collect();
        let mut kept = consumer.assignments();
        kept.retain(|one| {
            let place = (one.topic.clone(), one.partition);
            self.owned.contains_key(&place) && !added.contains(&place)
        });
        partitions.extend(kept);
        self.stage = Stage::Reads;
        self.tells_at = self.call.map(|_| now + SEEK_MAX);
        consumer.share(now, partitions, done);
    }

    /// What came of a commit.
    fn committed(&mut self, now: Instant, result: Result<ResponseBody, Lost>, done: &mut Vec<Completion>) {
        let sent = std::mem::take(&mut self.committing);
        let again = if self.stage == Stage::EndsGeneration { sent.clone() } else { Vec::new() };
        let result = match result {
            Ok(ResponseBody::OffsetCommit(told)) => accepted(&told, sent, &self.owned),
            Ok(_) => Err(ErrorCode::UnknownServerError),
            Err(_) => Err(ErrorCode::NetworkException),
        };
        // What else is wrong the next heartbeat tells.
        if let Err(error) = &result
            && error.is_retriable()
        {
            self.member.again(now, *error);
            // Others would have again what was given here.
            if moves(*error) || *error == ErrorCode::NetworkException {
                self.committing = again;
            }
        }
        let Some(Commit { call, .. }) = self.commit.take_if(|_| self.stage == Stage::Reads) else { return };
        done.push((
            call,
            match result {
                Ok(positions) => Ok(Outcome::Committed { positions }),
                Err(error) if error.is_retriable() || error == ErrorCode::UnknownServerError => {
                    Err(Failure::unknown(format!("group {}: {}", self.config.group, error.name())))
                }
                Err(error) => {
                    let message = format!("group {}: the broker answered {}", self.config.group, error.name());
                    Err(Failure::definite(error, message))
                }
            },
        ));
    }

    pub(super) fn troubles(&self) -> impl Iterator<Item = Trouble> {
        let error = self.member.trouble().filter(|_| self.call.is_some() || self.commit.is_some());
        error.map(|error| Trouble { place: None, broker: None, error }).into_iter()
    }

    /// The next moment at which something here changes by itself, after `now`.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let commit = self.commit.as_ref().map(|commit| commit.until);
        let calls = self.call.map(|(_, until)| until).into_iter().chain(commit).chain(self.tells_at);
        calls.chain(self.member.deadline(now)).filter(|at| *at > now).min()
    }
}

/// The positions that a broker took; or the error, if it took none. Those of topics that are gone do not matter.
fn accepted(
    told: &OffsetCommitResponse,
    sent: Vec<Progress>,
    ids: &BTreeMap<Place, TopicId>,
) -> Result<Vec<Progress>, ErrorCode> {
    let partitions = || told.topics.iter().flat_map(|topic| &topic.partitions);
    let gone = |error: ErrorCode| matches!(error, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId);
    let errors = partitions().map(|one| error_of(one.error_code)).filter(|error| *error != ErrorCode::None);
    if let Some(error) = errors.clone().find(|error| !gone(*error)) {
        return Err(error);
    }
    if errors.count() == 0 {
        return Ok(sent);
    }
    let taken = |at: &Progress| {
        let id = ids.get(&(at.topic.clone(), at.partition)).filter(|id| **id != TopicId::ZERO);
        let mut topics = told.topics.iter().filter(|topic| topic.name == at.topic || Some(&topic.topic_id) == id);
        topics
            .any(|topic| topic.partitions.iter().any(|one| one.partition_index == at.partition && one.error_code == 0))
    };
    Ok(sent.into_iter().filter(taken).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidelog_protocol::kafka::messages::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};

    #[test]
    fn a_topic_that_is_gone_takes_no_other_with_it() {
        let id = |name: &str| TopicId([name.as_bytes()[0]; 16]);
        let at =
            |name: &str| Progress { topic: name.to_owned(), partition: 0, position: Offset(7), high_watermark: None };
        // From version 10 on answers name topics by their ids alone.
        let answer = |name, error: ErrorCode| OffsetCommitResponseTopic {
            topic_id: id(name),
            partitions: vec![OffsetCommitResponsePartition { partition_index: 0, error_code: error.code() }],
            ..OffsetCommitResponseTopic::default()
        };
        let topics = vec![answer("gone", ErrorCode::UnknownTopicId), answer("there", ErrorCode::None)];
        let told = OffsetCommitResponse { topics, ..OffsetCommitResponse::default() };
        let ids = ["gone", "there"].map(|name| ((name.to_owned(), 0), id(name))).into();
        assert_eq!(accepted(&told, vec![at("gone"), at("there")], &ids), Ok(vec![at("there")]));
    }
}
