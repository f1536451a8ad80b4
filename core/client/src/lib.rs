//! A Kafka client that does no IO: the command line, the simulator's workloads and the tests all drive this one.
//!
//! One entry point, as the broker has: [`Client::step`] takes the time and an [`Input`] and appends [`Effect`]s. One value is one
//! producer, one consumer of assigned partitions or member of a group, and any number of administrative calls.
//!
//! Promises: every call is completed exactly once, and no sooner than its outcome is certain or its time is over; a failure
//! that may have had an effect says so; no bytes from a broker make it panic; equal inputs give equal effects.
//! It does not know sockets, threads or clocks, nor (yet) transactions and authentication.

// Integer arithmetic gives the same result on every machine.
#![warn(clippy::float_arithmetic)]

mod admin;
mod api;
mod assignors;
mod calls;
mod connections;
mod consumer;
mod decode;
mod deliver;
mod fetch;
mod group;
mod groups;
mod limits;
mod member;
mod metadata;
mod partitioner;
mod producer;
mod replies;
mod settle;
mod topics;

use std::collections::BTreeSet;

pub use api::{
    Assignment, Assignor, Broker, CallId, Config, ConfigEntry, Consumed, Done, Effect, Failure, GroupConfig,
    GroupMember, Input, Operation, Outcome, Partition, PartitionSize, Position, Progress, QuorumMember, Record,
    Resource, Topic, Trouble,
};

pub use assignors::{Subscription, decode_assignment};

use admin::AdminRequest;
use calls::{Calls, Owner};
use connections::{Answer, Ask, Connections};
use consumer::Consumer;
use deliver::Delivery;
use fetch::Fetcher;
use group::GroupConsumer;
use metadata::Metadata;
use producer::Completion;
pub use producer::SEQUENCE_BROKEN;

use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::time::{Instant, Now};

// The isolated streams of the client's seed.
const STREAM_BACKOFF: u64 = 1;
const STREAM_METADATA: u64 = 2;
const STREAM_PARTITIONS: u64 = 3;
const STREAM_PRODUCER: u64 = 4;
const STREAM_CALLS: u64 = 5;
const STREAM_GROUP: u64 = 6;

/// The client. See the module.
#[derive(Debug)]
pub struct Client {
    net: Connections,
    metadata: Metadata,
    delivery: Delivery,
    consumer: Consumer,
    fetcher: Fetcher,
    calls: Calls,
    /// The consumer's group, while it is in one.
    group: Option<GroupConsumer>,
    config: Config,
    open: BTreeSet<CallId>,
    may_create: bool,
    wake_asked: Option<Instant>,
}

impl Client {
    /// A client that has done nothing yet. Its first step may be any input.
    pub fn new(mut config: Config) -> Self {
        // A quorum's word is what makes a sequence worth anything (KIP-98).
        config.idempotent &= config.acks == -1;
        Self {
            net: Connections::new(&config),
            metadata: Metadata::new(&config),
            delivery: Delivery::new(&config),
            consumer: Consumer::new(&config),
            fetcher: Fetcher::new(&config),
            calls: Calls::new(&config),
            group: None,
            open: BTreeSet::new(),
            may_create: config.allow_auto_topic_creation,
            wake_asked: None,
            config,
        }
    }

    /// How many calls are not completed.
    pub fn open_calls(&self) -> usize {
        self.open.len()
    }

    /// Why calls are not completed yet: the last retriable error of each partition and call that had one since it last made
    /// progress. Meant to be shown while the caller waits; using it is optional.
    pub fn troubles(&self) -> Vec<Trouble> {
        let of_group = self.group.iter().flat_map(GroupConsumer::troubles);
        let told = self.consumer.troubles().chain(self.delivery.troubles()).chain(self.calls.troubles());
        told.chain(of_group).chain(self.metadata.trouble()).collect()
    }

    /// The first of these, unless some partition is read all the same.
    pub fn standstill(&self) -> Option<Trouble> {
        if self.consumer.is_fed() { None } else { self.troubles().into_iter().next() }
    }

    /// Takes one input and appends what is to be done about it, in order.
    ///
    /// Panics if a call's number is one of an open call.
    pub fn step(&mut self, now: Now, input: Input, out: &mut Vec<Effect>) {
        let mut done = Vec::new();
        match input {
            Input::Wake => {}
            Input::Connected { conn } => self.net.connected(now.mono, conn, out),
            Input::Received { conn, bytes } => self.net.received(now.mono, conn, &bytes, out),
            Input::Disconnected { conn } => self.net.disconnected(now.mono, conn),
            Input::Call { call, operation } => self.call(now, call, operation, &mut done),
            Input::Calls(calls) => {
                calls.into_iter().for_each(|(call, operation)| self.call(now, call, operation, &mut done));
            }
        }
        self.net.expire(now.mono, out);
        loop {
            while let Some(answer) = self.net.next_answer() {
                self.answered(now.mono, answer, &mut done, out);
            }
            if !self.drive(now.mono, &mut done, out) {
                break;
            }
        }
        for (call, result) in done {
            assert!(self.open.remove(&call), "{call:?} completed twice");
            out.push(Effect::Completed { call, result });
        }
        self.ask_wake(now.mono, out);
    }

    fn call(&mut self, now: Now, call: CallId, operation: Operation, done: &mut Vec<Completion>) {
        assert!(self.open.insert(call), "{call:?} is still open");
        if let Some(failure) = refusal(&operation) {
            done.push((call, Err(failure)));
            return;
        }
        let mono = now.mono;
        match operation {
            Operation::Produce { topic, partition, record } => {
                let timestamp = record.timestamp.unwrap_or(now.wall);
                if let Err(failure) = self.delivery.take(mono, call, (topic, partition), record, timestamp) {
                    done.push((call, Err(failure)));
                }
            }
            Operation::Subscribe { .. } if self.group.as_ref().is_some_and(|group| !group.is_leaving()) => {
                let message = "the consumer is in a group already: unsubscribe first";
                done.push((call, Err(Failure::definite(ErrorCode::InvalidRequest, message))));
            }
            Operation::Subscribe { topics, group } => {
                self.consumer.share(mono, Vec::new(), done);
                self.group = Some(GroupConsumer::new(mono, call, group, topics, &self.config));
            }
            Operation::Commit { at } => match &mut self.group {
                Some(group) => group.commit(mono, call, at, done),
                None => done.push((call, Err(no_group()))),
            },
            Operation::Unsubscribe { for_good } => match &mut self.group {
                Some(group) => {
                    group.leave(mono, call, for_good, done);
                    self.consumer.share(mono, Vec::new(), done);
                }
                None => done.push((call, Err(no_group()))),
            },
            Operation::Assign { partitions } => self.consumer.assign(mono, call, partitions, done),
            Operation::Seek { to } => self.consumer.seek(mono, call, to, done),
            Operation::Poll { max_records, max_wait } => self.consumer.poll(mono, call, max_records, max_wait, done),
            operation => {
                let what = AdminRequest::of(operation, self.may_create);
                self.calls.begin(mono, Owner::Caller(call), what);
            }
        }
    }

    fn answered(&mut self, now: Instant, answer: Answer, done: &mut Vec<Completion>, out: &mut Vec<Effect>) {
        let Answer { ask, result } = answer;
        if result.is_err() {
            // A broker that does not answer may no longer lead.
            self.metadata.is_stale();
        }
        match ask {
            Ask::Versions => {}
            Ask::Metadata => self.metadata.answered(now, result, &mut self.net, out),
            Ask::ProducerId => self.delivery.identified(now, result, done),
            Ask::Produce(flight) => self.delivery.answered(now, flight, result, &mut self.metadata, done),
            Ask::Fetch(flight) => {
                self.fetcher.answered(now, flight, &result, &mut self.consumer, &mut self.metadata);
            }
            Ask::Group(question, number) => {
                let Some(group) = &mut self.group else { return };
                let consumer = (&mut self.consumer, &mut self.metadata);
                group.answered(now, (question, number), result, consumer, done);
            }
            Ask::Call(number) => {
                let mut answers = Vec::new();
                let knowledge = (&mut self.metadata, &mut self.net);
                self.calls.answered(now, number, result, knowledge, &mut answers, out);
                self.hand_out(now, answers, done);
            }
        }
    }

    /// Lets every part do what can be done now. Says whether that gave answers, or anything else to look at again.
    fn drive(&mut self, now: Instant, done: &mut Vec<Completion>, out: &mut Vec<Effect>) -> bool {
        let mut answers = Vec::new();
        self.metadata.begin_step();
        self.calls.forget(|question| self.consumer.awaits(question));
        self.calls.drive(now, &mut self.metadata, &mut self.net, &mut answers, out);
        self.hand_out(now, answers, done);
        let mut gives = true;
        if let Some(group) = &mut self.group {
            group.drive(now, &mut self.consumer, (&mut self.metadata, &mut self.net), done, out);
            gives = group.reads();
            self.group.take_if(|group| group.is_over());
        }
        let questions = self.consumer.questions(now);
        let again = !questions.is_empty();
        questions.into_iter().for_each(|(owner, what)| self.calls.begin(now, owner, what));
        self.consumer.serve(now, gives, done);
        self.fetcher.drive(now, &mut self.consumer, &mut self.metadata, &mut self.net, out);
        self.delivery.drive(now, &mut self.metadata, &mut self.net, done, out);
        self.metadata.drive(now, &mut self.net, out);
        again || self.net.has_answers()
    }

    /// Gives the answers of calls to the caller or to the consumer.
    fn hand_out(&mut self, now: Instant, answers: Vec<(Owner, Result<Outcome, Failure>)>, done: &mut Vec<Completion>) {
        for (owner, result) in answers {
            match owner {
                Owner::Caller(call) => done.push((call, result)),
                Owner::Consumer(question) => self.consumer.found(now, question, result, done),
            }
        }
    }

    fn ask_wake(&mut self, now: Instant, out: &mut Vec<Effect>) {
        let parts = [
            self.net.deadline(now),
            self.metadata.deadline(),
            self.delivery.deadline(now),
            self.consumer.deadline(now),
            self.calls.deadline(now),
            self.group.as_ref().and_then(|group| group.deadline(now)),
        ];
        // What is due already waits for something else: a connection, an answer.
        let next = parts.into_iter().flatten().filter(|at| *at > now).min();
        if let Some(at) = next
            && self.wake_asked.is_none_or(|asked| asked != at || asked <= now)
        {
            self.wake_asked = Some(at);
            out.push(Effect::WakeAt(at));
        }
    }
}

fn no_group() -> Failure {
    Failure::definite(ErrorCode::InvalidRequest, "the consumer is in no group: subscribe first")
}

/// Why an operation cannot even be asked.
fn refusal(operation: &Operation) -> Option<Failure> {
    let named = |name: &str| {
        let fits = !name.is_empty() && name.len() <= tidelog_protocol::limits::TOPIC_NAME_BYTES_MAX;
        let message =
            format!("{name:?} is no name for a topic: 1 to {} bytes", tidelog_protocol::limits::TOPIC_NAME_BYTES_MAX);
        (!fits).then(|| Failure::definite(ErrorCode::InvalidTopicException, message))
    };
    match operation {
        Operation::Produce { topic, .. } | Operation::ListOffsets { topic, .. } => named(topic),
        Operation::AlterTopic { name, .. } | Operation::CreatePartitions { name, .. } => named(name),
        Operation::DeleteRecords { topic, .. } => named(topic),
        Operation::CreateTopic { name, configs, .. } => named(name).or_else(|| {
            let long = configs.iter().find(|(key, value)| key.len().max(value.len()) > limits::STRING_BYTES_MAX)?;
            let message = format!("the configuration of {} is too long", long.0.chars().take(80).collect::<String>());
            Some(Failure::definite(ErrorCode::InvalidConfig, message))
        }),
        Operation::DeleteTopic { name } => named(name),
        Operation::Assign { partitions } => partitions.iter().find_map(|it| named(&it.topic)).or_else(|| {
            let places: BTreeSet<_> = partitions.iter().map(|it| (&it.topic, it.partition)).collect();
            let message = "a partition is assigned twice";
            (places.len() < partitions.len()).then(|| Failure::definite(ErrorCode::InvalidRequest, message))
        }),
        Operation::Subscribe { topics, .. } => topics.iter().find_map(|topic| named(topic)),
        Operation::Seek { to } => named(&to.topic),
        Operation::Describe { topics } => topics.iter().flatten().find_map(|topic| named(topic)),
        Operation::DescribeConfigs { resource: Resource::Topic(topic) } => named(topic),
        Operation::DescribeConfigs { resource: Resource::Broker(_) }
        | Operation::DeleteTopicById { .. }
        | Operation::DescribeSizes { .. }
        | Operation::DescribeQuorum
        | Operation::Admit { .. }
        | Operation::DescribeFeatures
        | Operation::Upgrade { .. }
        | Operation::ListGroups { .. }
        | Operation::DescribeGroup { .. }
        | Operation::GroupPositions { .. }
        | Operation::SetGroupPositions { .. }
        | Operation::ForgetGroupPositions { .. }
        | Operation::DeleteGroup { .. }
        | Operation::Commit { .. }
        | Operation::Unsubscribe { .. }
        | Operation::Poll { .. } => None,
    }
}
