//! A reference model of the Kafka API, for one client that sends one request at a time to a quiescent cluster.
//!
//! The model keeps the topics, records and groups whose names start with [`PREFIX`] in simple collections. It computes
//! the complete response to each request and compares the broker's response with it, field by field. It shares the
//! codec with the broker, but no logic. Choices that are up to the cluster (ids, placement, leaders, clocks) are passed
//! in as a [`Cluster`].
//!
//! It does not model faults, elections, retention, compaction, duplicate batches, groups with several members, open
//! transactions, or the text of error messages. Comments note where tidelog is known to differ from Apache Kafka.

mod cluster;
mod configs;
mod facts;
mod groups;
mod offsets;
mod records;
mod topics;

use std::collections::BTreeMap;

use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::{ErrorCode, Request, RequestBody, Response, ResponseBody, decode_response};

pub use configs::{SETTINGS, Setting, Values};
pub use groups::{Group, Member, partition_of_key};
pub use records::Log;

use crate::{DetailedViolation, Details, Stamp, Violation};

/// The name prefix of the model's topics and groups. Other clients must not use it.
pub const PREFIX: &str = "exam";
/// The topic whose partition leaders are the group coordinators.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The topic whose partition leaders are the transaction coordinators.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// A wildcard in an expected response that matches any non-empty string.
const ANY_TEXT: &str = "<any>";
/// A wildcard in an expected response that matches any non-negative number.
const ANY_NUMBER: i64 = -777_777_777;
/// The first feature level that supports altering topics and deleting records.
const CHANGES_FROM: i16 = 4;
/// The first feature level that supports transactions.
const TRANSACTIONS_FROM: i16 = 6;
/// The maximum response time. A slower response means that the broker left the request waiting until its timeout.
const RESPONSE_MS_MAX: u64 = 8_000;

/// Whether `name` is a valid topic name.
fn is_legal(name: &str) -> bool {
    let allowed = name.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
    allowed && name.len() < 250 && !["", ".", ".."].contains(&name)
}

/// Whether `name` is reserved for a topic that only the brokers write.
fn is_internal(name: &str) -> bool {
    [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, "__share_group_state"].contains(&name)
}

/// The replicas and leader of a partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Placed {
    /// The replicas' broker ids, with the preferred leader first.
    pub replicas: Vec<i32>,
    /// The leader's broker id.
    pub leader: i32,
    /// The leader epoch.
    pub epoch: i32,
}

/// The state of a quiescent cluster that the model cannot predict.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Cluster {
    /// The cluster id.
    pub id: String,
    /// The finalized feature level.
    pub level: i16,
    /// The highest feature level that the brokers support.
    pub newest_level: i16,
    /// The value of `auto.create.topics.enable`.
    pub auto_create: bool,
    /// The wall-clock time of each broker in milliseconds, by broker id. Broker N listens on `broker-N:9092`.
    pub clocks: BTreeMap<i32, i64>,
    /// The controller quorum. Its replicas are the voters.
    pub controller: Placed,
    /// The id and the partitions of each topic of the model, and of [`OFFSETS_TOPIC`] and [`TRANSACTIONS_TOPIC`].
    pub topics: BTreeMap<String, (TopicId, Vec<Placed>)>,
}

impl Cluster {
    /// Returns the replicas and leader of a partition, if it exists.
    pub fn placed(&self, topic: &str, partition: i32) -> Option<&Placed> {
        self.topics.get(topic)?.1.get(usize::try_from(partition).ok()?)
    }

    /// Resolves a topic reference to a name. The id takes precedence if it is set.
    fn named(&self, name: &str, id: TopicId) -> Result<String, ErrorCode> {
        let mut topics = self.topics.iter();
        let found = match id {
            TopicId::ZERO => topics.find(|(known, _)| *known == name).ok_or(ErrorCode::UnknownTopicOrPartition),
            id => topics.find(|(_, (known, _))| *known == id).ok_or(ErrorCode::UnknownTopicId),
        };
        found.map(|(name, _)| name.clone())
    }
}

/// A request and the broker's response.
#[derive(Debug)]
pub struct Exchange {
    /// The id of the broker that received the request.
    pub node: i32,
    /// The request, as the broker decoded it.
    pub request: Request,
    /// The broker's response.
    pub told: ResponseBody,
    /// The response time, in milliseconds.
    pub took_ms: u64,
}

impl Exchange {
    /// Whether the response reports a topic as being created that `cluster` does not have yet. The cluster may then
    /// look quiescent although the creation is still pending.
    pub fn is_ahead_of(&self, cluster: &Cluster) -> bool {
        let ResponseBody::Metadata(actual) = &self.told else { return false };
        topics::being_created(actual).any(|name| !cluster.topics.contains_key(name))
    }
}

/// A response that differs from the model's.
#[derive(Debug)]
pub struct Mismatch {
    /// The difference.
    pub violation: Violation,
    /// Whether the response depends on state that other brokers propagate, which may lag. If so, retry the request: it
    /// is a violation only if the mismatch persists.
    pub hearsay: bool,
}

/// The context in which the model handles one request.
struct Context<'a> {
    node: i32,
    version: i16,
    took_ms: u64,
    /// The cluster once it is quiescent again after the request.
    after: &'a Cluster,
    may_be_stale: bool,
    /// The first failed requirement that a comparison of fields cannot express.
    failure: Option<Details>,
}

impl Context<'_> {
    fn require(&mut self, holds: bool, requirement: &str) {
        if !holds {
            self.failure.get_or_insert_with(|| Details::new(requirement, "that does not hold"));
        }
    }
}

#[derive(Debug)]
struct Topic {
    configs: configs::Set,
    logs: Vec<Log>,
}

/// The reference model. See the [module documentation](self).
#[derive(Debug, Default)]
pub struct Model {
    cluster: Cluster,
    topics: BTreeMap<String, Topic>,
    /// The altered configs of the offsets topic, of each broker under its id, and of the cluster under the empty name.
    other_configs: BTreeMap<String, configs::Set>,
    groups: BTreeMap<String, Group>,
    producers: Vec<i64>,
    changes: facts::Changes,
    has_store: bool,
}

impl Model {
    /// Creates a model of a cluster that has no model topics or groups yet.
    pub fn new(cluster: Cluster) -> Self {
        Self { cluster, ..Self::default() }
    }

    /// Sets whether the brokers have an object store, without which no topic can be tiered.
    #[must_use]
    pub fn with_store(self, has_store: bool) -> Self {
        Self { has_store, ..self }
    }

    /// Returns the most recent cluster state.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns the producer ids allocated so far.
    pub fn producers(&self) -> &[i64] {
        &self.producers
    }

    /// Applies a request to the model and checks the broker's response. `after` is the cluster once it is quiescent
    /// again, with the same leaders.
    ///
    /// # Errors
    ///
    /// Fails if the response differs from the model's, or if the cluster's topics now differ from the model's.
    ///
    /// # Panics
    ///
    /// Panics if the model does not support the request.
    pub fn check(&mut self, exchange: &Exchange, after: Cluster) -> Result<(), Mismatch> {
        self.check_detailed(exchange, after, [0, 0]).map_err(|(violation, hearsay)| {
            let mut violation = Violation::from(*violation);
            violation.evidence.push(format!("request: {:.900}", format!("{:?}", exchange.request.body)));
            Mismatch { violation, hearsay }
        })
    }

    /// Like [`Model::check`], given when the client sent the request and received the response.
    ///
    /// # Errors
    ///
    /// Returns the violation and [`Mismatch::hearsay`].
    pub fn check_detailed(
        &mut self,
        exchange: &Exchange,
        after: Cluster,
        times: [impl Into<Stamp>; 2],
    ) -> Result<(), (Box<DetailedViolation>, bool)> {
        let [sent, received] = times.map(Into::into);
        let Exchange { node, ref request, told: ref actual, took_ms } = *exchange;
        let (api, version) = (request.header.api_key, request.header.api_version);
        let mut cx = Context { node, version, took_ms, after: &after, may_be_stale: false, failure: None };
        self.follow_dropped_groups(&request.body, actual);
        let expected = self.expected_response(&mut cx, request, actual);
        cx.require(took_ms <= RESPONSE_MS_MAX, "a response is sent without waiting for the request timeout");
        let there = after.topics.iter().filter(|(name, _)| !is_internal(name));
        let modelled = self.topics.iter().map(|(name, topic)| (name, topic.logs.len()));
        cx.require(
            there.map(|(name, it)| (name, it.1.len())).eq(modelled),
            "the cluster has exactly the partitions that were created",
        );

        // A round trip through the codec drops the fields that this version lacks.
        let frame = Response::to(&request.header, expected).encode().concat().split_off(4);
        let expected = decode_response(frame.into(), api, version).expect("an encoded response decodes").body;
        let (failure, may_be_stale) = (difference(actual, &expected).or(cx.failure), cx.may_be_stale);
        self.cluster = after;
        let Some(details) = failure else {
            self.changes.record(sent, request);
            return Ok(());
        };
        let sentence = format!(
            "Broker {node} sent a wrong {api:?} v{version} response: {}; expected {}.",
            details.observed, details.expected
        );
        let response = received.fact(format!("The response of broker {node} has {}", details.observed));
        let details = self.changes.explain(details, sent, request).fact(response);
        Err((Box::new(DetailedViolation::new("unlike-model", sentence, details)), may_be_stale))
    }

    /// Applies `request` and returns the expected response. Only values that a broker is free to choose are taken from
    /// `actual`.
    fn expected_response(&mut self, cx: &mut Context<'_>, request: &Request, actual: &ResponseBody) -> ResponseBody {
        use {RequestBody as Req, ResponseBody as Resp};
        match (&request.body, actual) {
            (Req::CreateTopics(body), _) => self.create_topics(cx, body).into(),
            (Req::DeleteTopics(body), _) => self.delete_topics(body).into(),
            (Req::CreatePartitions(body), _) => self.create_partitions(cx, body).into(),
            (Req::AlterConfigs(body), _) => self.alter_configs(cx, body).into(),
            (Req::IncrementalAlterConfigs(body), _) => self.alter_incrementally(cx, body).into(),
            (Req::DescribeConfigs(body), Resp::DescribeConfigs(actual)) => {
                self.describe_configs(cx, body, actual).into()
            }
            (Req::Metadata(body), Resp::Metadata(actual)) => self.metadata(cx, body, actual).into(),
            (Req::DescribeCluster(body), _) => self.cluster.describe(cx, body).into(),
            (Req::DescribeQuorum(body), Resp::DescribeQuorum(actual)) => self.cluster.quorum(cx, body, actual).into(),
            (Req::AddRaftVoter(body), _) => self.cluster.add_unknown_voter(cx, body).into(),
            (Req::ApiVersions(_), _) => self.cluster.versions().into(),
            (Req::UpdateFeatures(body), _) => self.cluster.update_features(cx, body).into(),
            (Req::InitProducerId(body), Resp::InitProducerId(actual)) => self.producer_id(cx, body, actual).into(),
            (Req::Produce(body), Resp::Produce(actual)) => self.produce(cx, body, &request.batches, actual).into(),
            (Req::Fetch(body), Resp::Fetch(actual)) => self.fetch(cx, body, actual).into(),
            (Req::ListOffsets(body), _) => self.list_offsets(cx, body).into(),
            (Req::OffsetForLeaderEpoch(body), _) => self.epoch_ends(cx, body).into(),
            (Req::DeleteRecords(body), _) => self.delete_records(cx, body).into(),
            (Req::DescribeLogDirs(body), _) => self.log_dirs(cx, body).into(),
            (Req::DescribeProducers(body), _) => self.describe_producers(cx, body).into(),
            (Req::FindCoordinator(body), _) => groups::find_coordinator(cx, body).into(),
            (Req::JoinGroup(body), Resp::JoinGroup(actual)) => self.join(cx, body, &actual.member_id).into(),
            (Req::SyncGroup(body), _) => self.sync(cx, body).into(),
            (Req::Heartbeat(body), _) => self.heartbeat(cx, body).into(),
            (Req::LeaveGroup(body), _) => self.leave(cx, body).into(),
            (Req::DescribeGroups(body), _) => self.describe_groups(cx, body).into(),
            (Req::ListGroups(body), Resp::ListGroups(actual)) => self.list_groups(cx, body, actual).into(),
            (Req::DeleteGroups(body), _) => self.delete_groups(cx, body).into(),
            (Req::OffsetCommit(body), _) => self.commit(cx, body).into(),
            (Req::OffsetFetch(body), _) => self.offset_fetch(cx, body).into(),
            (Req::OffsetDelete(body), _) => self.delete_offsets(cx, body).into(),
            (body, _) => cluster::unsupported_feature(body),
        }
    }
}

/// Describes the first difference between the `Debug` forms of two responses, taking wildcards into account.
fn difference(actual: &ResponseBody, expected: &ResponseBody) -> Option<Details> {
    if actual == expected {
        return None;
    }
    let (actual, expected) = (format!("{actual:?}").replace("\\\"", "'"), format!("{expected:?}").replace("\\\"", "'"));
    let (actual, expected, any_number) = (actual.as_bytes(), expected.as_bytes(), ANY_NUMBER.to_string());
    let (mut here, mut there) = (0, 0);
    while let Some(next) = expected.get(there) {
        let rest = actual[here..].iter();
        let (taken, given) = match next {
            b'<' if expected[there..].starts_with(ANY_TEXT.as_bytes()) => {
                (rest.take_while(|byte| **byte != b'"').count(), ANY_TEXT.len())
            }
            b'-' if expected[there..].starts_with(any_number.as_bytes()) => {
                (rest.take_while(|byte| byte.is_ascii_digit()).count(), any_number.len())
            }
            _ => (usize::from(actual.get(here) == Some(next)), 1),
        };
        if taken == 0 {
            return Some(Details::new(facts::fields_at(expected, there), facts::fields_at(actual, here)));
        }
        (here, there) = (here + taken, there + given);
    }
    None
}

fn fail_if(condition: bool, error: ErrorCode) -> Result<(), ErrorCode> {
    if condition { Err(error) } else { Ok(()) }
}

fn code<T>(result: &Result<T, ErrorCode>) -> i16 {
    result.as_ref().err().map_or(0, |error| error.code())
}

/// The expected error message: any text if `result` is an error, and none otherwise.
fn message_for<T>(result: &Result<T, ErrorCode>) -> Option<String> {
    result.is_err().then(|| ANY_TEXT.to_owned())
}

/// Whether more than one item satisfies the predicate.
fn several<T>(items: &[T], such: impl Fn(&T) -> bool) -> bool {
    items.iter().filter(|item| such(item)).count() > 1
}

/// Removes duplicates, keeping the first of each.
fn distinct<T>(items: &[T], same: impl Fn(&T, &T) -> bool) -> Vec<&T> {
    let firsts = items.iter().enumerate().filter(|(at, item)| !items[..*at].iter().any(|other| same(item, other)));
    firsts.map(|(_, item)| item).collect()
}

/// Encodes the authorized operations as a bit field, if the client requested them (KIP-430).
fn operations(requested: bool, codes: &[i32]) -> i32 {
    if requested { codes.iter().map(|code| 1 << code).sum() } else { i32::MIN }
}

/// The port of every broker.
const PORT: i32 = 9092;

fn host(node: i32) -> String {
    format!("broker-{node}")
}
