//! A share consumer (KIP-932): its membership, its polls, and the end of its subscription.
//!
//! Records are acquired only while a poll is pending, and all fetches together ask for no more records than that poll.
//! Every acquisition counts towards a record's delivery limit, so a record that no poll returns could be lost.

mod acknowledgements;
mod records;
mod requests;
mod sessions;

use std::collections::BTreeMap;

use super::api::{CallId, Config, Effect, Failure, Outcome, RetriableError, ShareConfig, ShareConsumerOperation};
use super::connections::{Connections, GroupApi, Lost};
use super::heartbeat::{HeartbeatMember, Subscription};
use super::member::Event;
use super::metadata::Metadata;
use super::producer::{Completion, TopicPartition};
use sessions::{Demand, Sessions};
use tidelog_protocol::collections::sorted_distinct;
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::time::{Duration, Instant, Now};

#[derive(Debug)]
struct Poll {
    call: CallId,
    max_records: usize,
    deadline: Instant,
}

#[derive(Debug)]
enum Stage {
    Joining {
        call: CallId,
        deadline: Instant,
    },
    Consuming,
    /// Sending the last acknowledgements, closing the sessions and leaving the group.
    Leaving {
        calls: Vec<CallId>,
        deadline: Instant,
    },
}

#[derive(Debug)]
pub(super) struct ShareConsumer {
    topics: Vec<String>,
    timeout: Duration,
    member: HeartbeatMember,
    sessions: Sessions,
    stage: Stage,
    /// The assigned partitions whose topic names are known, and whether that is all of them.
    assigned: (BTreeMap<TopicPartition, TopicId>, bool),
    poll: Option<Poll>,
    /// The error that has ended the membership, until a poll reports it.
    failure: Option<Failure>,
}

fn refusal(message: &str) -> Failure {
    Failure::definite(ErrorCode::InvalidRequest, message)
}

impl ShareConsumer {
    /// Starts an operation of the consumer in `slot`. `is_in_group` tells whether the client has a membership of any
    /// kind.
    pub(super) fn start(
        slot: &mut Option<Self>,
        (now, call): (Now, CallId),
        operation: ShareConsumerOperation,
        (client, is_in_group): (&Config, bool),
        done: &mut Vec<Completion>,
    ) -> Result<(), Failure> {
        let consumer = match (operation, slot.as_mut()) {
            (ShareConsumerOperation::Subscribe(_), _) if is_in_group => {
                return Err(refusal("the client is already in a group; unsubscribe first"));
            }
            (ShareConsumerOperation::Subscribe(config), _) => Self::new(now, call, config, client),
            (ShareConsumerOperation::Unsubscribe, None) => {
                done.push((call, Ok(Outcome::Unsubscribed)));
                return Ok(());
            }
            (_, None) => return Err(refusal("the client is not in a share group; subscribe first")),
            (ShareConsumerOperation::Unsubscribe, Some(consumer)) => {
                consumer.leave(now.mono, refusal("the consumer left the group"), Some(call), done);
                consumer.failure = None;
                return Ok(());
            }
            (ShareConsumerOperation::Poll { max_records, max_wait }, Some(consumer)) => {
                return consumer.begin_poll(Poll {
                    call,
                    max_records: max_records.max(1),
                    deadline: now.mono + max_wait,
                });
            }
            (ShareConsumerOperation::Acknowledge { .. }, Some(Self { stage: Stage::Leaving { .. }, .. })) => {
                return Err(refusal("the consumer has left its share group, which released its records"));
            }
            (ShareConsumerOperation::Acknowledge { acknowledgements, linger }, Some(consumer)) => {
                return consumer.sessions.acknowledgements.add((now.mono, call), acknowledgements, linger, done);
            }
        };
        *slot = Some(consumer);
        Ok(())
    }

    fn new(now: Now, call: CallId, config: ShareConfig, client: &Config) -> Self {
        let subscription = Subscription::Share(config.clone());
        let mut member = HeartbeatMember::new(now, config.group.clone(), subscription, client);
        member.join();
        Self {
            sessions: Sessions::new(member.id(), member.link.last_number(), &config, client),
            topics: config.topics,
            timeout: client.delivery_timeout,
            member,
            stage: Stage::Joining { call, deadline: now.mono + client.delivery_timeout },
            assigned: (BTreeMap::new(), false),
            poll: None,
            failure: None,
        }
    }

    /// Whether the consumer is leaving, and no call depends on it.
    pub(super) fn is_replaceable(&self) -> bool {
        matches!(&self.stage, Stage::Leaving { calls, .. } if calls.is_empty())
            && self.sessions.acknowledgements.is_empty()
    }

    /// Whether the membership has ended and every result has been reported.
    pub(super) fn is_over(&self) -> bool {
        self.is_replaceable() && self.member.is_gone() && self.sessions.are_closed() && self.failure.is_none()
    }

    fn begin_poll(&mut self, poll: Poll) -> Result<(), Failure> {
        if matches!(self.stage, Stage::Leaving { .. }) {
            return Err(self.failure.take().unwrap_or_else(|| refusal("the consumer has left its share group")));
        }
        if self.poll.is_some() {
            return Err(refusal("another poll is pending; wait for it to complete"));
        }
        self.poll = Some(poll);
        Ok(())
    }

    /// Starts to leave. A pending `Subscribe` or poll fails with `reason`, or else the next poll does.
    fn leave(&mut self, now: Instant, reason: Failure, call: Option<CallId>, done: &mut Vec<Completion>) {
        let subscribe = match &mut self.stage {
            Stage::Leaving { calls, .. } => return calls.extend(call),
            Stage::Joining { call, .. } => Some(*call),
            Stage::Consuming => None,
        };
        let failed: Vec<CallId> = subscribe.into_iter().chain(self.poll.take().map(|poll| poll.call)).collect();
        done.extend(failed.iter().map(|call| (*call, Err(reason.clone()))));
        self.failure = failed.is_empty().then_some(reason);
        self.stage = Stage::Leaving { calls: call.into_iter().collect(), deadline: now + self.timeout };
        self.sessions.close();
    }

    /// Advances the state machine and sends the requests that are due.
    pub(super) fn drive(
        &mut self,
        now: Instant,
        (metadata, net): (&mut Metadata, &mut Connections),
        done: &mut Vec<Completion>,
        out: &mut Vec<Effect>,
    ) {
        self.topics.iter().for_each(|topic| metadata.watch(now, topic));
        if metadata.has_rejections()
            && let Some(rejection) = self.topics.iter().find_map(|topic| metadata.topic_rejection(topic))
        {
            self.leave(now, rejection.into(), None, done);
        }
        if let Stage::Joining { call, deadline } = self.stage {
            if self.member.epoch().is_some() {
                self.stage = Stage::Consuming;
                done.push((call, Ok(Outcome::Subscribed)));
            } else if now >= deadline {
                let (error, message) = self.member.link.timeout_error();
                self.leave(now, Failure::definite(error, message), None, done);
            }
        }
        self.assigned = self.member.named_assignment(metadata);
        self.complete_poll(now, metadata, done);
        let demand = self.poll.as_ref().map(|poll| Demand {
            partitions: &self.assigned.0,
            max_records: poll.max_records,
            deadline: poll.deadline,
        });
        self.sessions.drive(now, demand, (metadata, net), done, out);
        self.finish_leaving(now, done);
        self.member.drive(now, metadata, net, out);
    }

    /// Leaves the group once the sessions are closed, so that an empty group has no acknowledgements in flight.
    fn finish_leaving(&mut self, now: Instant, done: &mut Vec<Completion>) {
        let Stage::Leaving { calls, deadline } = &mut self.stage else { return };
        if now >= *deadline {
            // The locks and the session expire instead.
            self.sessions.abandon(done);
            self.member.end();
        }
        if self.sessions.are_closed() && !self.member.is_leaving() {
            self.member.leave(true);
        }
        if self.sessions.are_closed() && self.member.is_gone() {
            done.extend(calls.drain(..).map(|call| (call, Ok(Outcome::Unsubscribed))));
        }
    }

    fn complete_poll(&mut self, now: Instant, metadata: &mut Metadata, done: &mut Vec<Completion>) {
        let Some(Poll { call, max_records, deadline }) = self.poll else { return };
        let (assigned, is_complete) = &self.assigned;
        let result = match self.sessions.take_records(now, max_records) {
            Ok(records) if records.is_empty() && now < deadline => return,
            Ok(records) => {
                let leaders = assigned.keys().map(|(topic, index)| Some(metadata.leader(now, topic, *index)?.0));
                let leaders = leaders.collect::<Option<Vec<i32>>>().map(sorted_distinct);
                let is_drained = records.is_empty()
                    && *is_complete
                    && leaders.is_some_and(|leaders| self.sessions.take_drained(&leaders));
                Ok(Outcome::Acquired { records, partitions: assigned.keys().cloned().collect(), is_drained })
            }
            Err(failure) => Err(failure),
        };
        self.poll = None;
        done.push((call, result));
    }

    /// Returns whether this is the consumer's latest request of its kind to the coordinator.
    pub(super) fn expects(&mut self, api: GroupApi, number: u64) -> bool {
        self.member.link.expects(api, number)
    }

    /// Handles a result that [`Self::expects`] has accepted.
    pub(super) fn on_group_result(
        &mut self,
        now: Instant,
        result: Result<ResponseBody, Lost>,
        done: &mut Vec<Completion>,
    ) {
        match self.member.on_result(now, result) {
            // Locks do not depend on the membership, so there is nothing to give up.
            Some(Event::Lost) => self.member.join(),
            Some(Event::Failed(failure)) => self.leave(now, failure, None, done),
            Some(_) | None => {}
        }
    }

    /// Handles the result of a request to a partition leader.
    pub(super) fn on_result(
        &mut self,
        now: Instant,
        number: u64,
        result: Result<ResponseBody, Lost>,
        metadata: &mut Metadata,
        done: &mut Vec<Completion>,
    ) {
        self.sessions.on_result(now, number, &result, metadata, done);
    }

    pub(super) fn retriable_errors(&self) -> impl Iterator<Item = RetriableError> {
        let of_group = self.member.link.last_error.map(|error| RetriableError { place: None, broker: None, error });
        self.sessions.retriable_errors().chain(of_group)
    }

    /// Returns the earliest timeout, heartbeat or retry time after `now`.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let call = match self.stage {
            Stage::Joining { deadline, .. } | Stage::Leaving { deadline, .. } => Some(deadline),
            Stage::Consuming => None,
        };
        let all =
            [call, self.poll.as_ref().map(|it| it.deadline), self.member.deadline(now), self.sessions.deadline(now)];
        all.into_iter().flatten().filter(|at| *at > now).min()
    }
}
