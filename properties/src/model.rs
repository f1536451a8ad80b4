//! What a cluster at rest answers to one client that asks one thing at a time: a reference model of Kafka's requests.
//!
//! The model keeps the topics, records and groups whose names begin with [`PREFIX`] in plain lists, says what the whole answer to each
//! request is, and holds the answer of a broker against that, field by field. It shares the codec with brokers, and nothing that decides.
//! What is left to a cluster (ids, placement, leaders, clocks) it is shown, as a [`Cluster`].
//!
//! Does not know faults, elections, retention, compaction, batches that are sent twice, groups of several members, nor the words of errors.
//! Where tidelog is known to answer otherwise than Apache Kafka, a comment says so.

mod cluster;
mod configs;
mod groups;
mod offsets;
mod records;
mod topics;

use std::collections::BTreeMap;

use tidelog_core::id::TopicId;
use tidelog_core::kafka::{ErrorCode, Request, RequestBody, Response, ResponseBody, decode_response};

pub use configs::{SETTINGS, Setting, Values};
pub use groups::{Group, Member};
pub use records::Log;

use crate::Violation;

/// The names of the model's topics and groups begin with this, and no others do.
pub const PREFIX: &str = "exam";
/// The topic whose partitions coordinate groups.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// In an answer of the model: any text but the empty one.
const ANY_TEXT: &str = "<any>";
/// In an answer of the model: any number that is not negative.
const ANY_NUMBER: i64 = -777_777_777;
/// The feature level from which topics can be changed, and records deleted.
const CHANGES_FROM: i16 = 4;
/// No answer takes longer, in milliseconds: one that does was forgotten until its deadline.
const ANSWER_MS_MAX: u64 = 8_000;

/// Whether a topic may have this name.
fn is_legal(name: &str) -> bool {
    let allowed = name.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
    allowed && name.len() < 250 && !["", ".", ".."].contains(&name)
}

/// Where a partition is.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Placed {
    /// The brokers that hold it, the preferred leader first.
    pub replicas: Vec<i32>,
    /// The one that leads.
    pub leader: i32,
    /// Its epoch.
    pub epoch: i32,
}

/// What a cluster at rest has chosen.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Cluster {
    /// Its id.
    pub id: String,
    /// The feature level in force.
    pub level: i16,
    /// The newest that its brokers know.
    pub newest_level: i16,
    /// Whether they make a topic when a client asks for it (`auto.create.topics.enable`).
    pub auto_create: bool,
    /// Its brokers, each at `broker-N:9092`, and what their wall clocks show, in milliseconds.
    pub clocks: BTreeMap<i32, i64>,
    /// The controller; its replicas are those that vote.
    pub controller: Placed,
    /// The id and the partitions of each topic of the model, and of [`OFFSETS_TOPIC`].
    pub topics: BTreeMap<String, (TopicId, Vec<Placed>)>,
}

impl Cluster {
    /// Where a partition is, if there is one.
    pub fn placed(&self, topic: &str, partition: i32) -> Option<&Placed> {
        self.topics.get(topic)?.1.get(usize::try_from(partition).ok()?)
    }

    /// The topic that a request means: by its id, if it gives one.
    fn named(&self, name: &str, id: TopicId) -> Result<String, ErrorCode> {
        let mut topics = self.topics.iter();
        let found = match id {
            TopicId::ZERO => topics.find(|(known, _)| *known == name).ok_or(ErrorCode::UnknownTopicOrPartition),
            id => topics.find(|(_, (known, _))| *known == id).ok_or(ErrorCode::UnknownTopicId),
        };
        found.map(|(name, _)| name.clone())
    }
}

/// A request and its answer.
#[derive(Debug)]
pub struct Exchange {
    /// The broker that was asked.
    pub node: i32,
    /// The request, as that broker read it.
    pub request: Request,
    /// What it answered.
    pub told: ResponseBody,
    /// After how many milliseconds.
    pub took_ms: u64,
}

impl Exchange {
    /// Whether the answer says that a topic is being made, which the cluster has not yet: it may be at rest, and yet is not done.
    pub fn is_ahead_of(&self, cluster: &Cluster) -> bool {
        let ResponseBody::Metadata(told) = &self.told else { return false };
        topics::being_made(told).any(|name| !cluster.topics.contains_key(name))
    }
}

/// An answer that is not the model's.
#[derive(Debug)]
pub struct Unlike {
    /// What is wrong with it.
    pub violation: Violation,
    /// The answer tells what its broker hears from others, and that may be late: it is wrong only if it stays so.
    pub hearsay: bool,
}

/// What the model has before it while it answers.
struct Turn<'a> {
    node: i32,
    version: i16,
    took_ms: u64,
    /// The cluster once it had come to rest again.
    after: &'a Cluster,
    hearsay: bool,
    /// What is wrong that no field shows by itself.
    wrong: Option<String>,
}

impl Turn<'_> {
    fn demand(&mut self, holds: bool, what: &str) {
        if !holds {
            self.wrong.get_or_insert_with(|| format!("it does not hold that {what}"));
        }
    }
}

#[derive(Debug)]
struct Topic {
    configs: configs::Set,
    logs: Vec<Log>,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Model {
    cluster: Cluster,
    topics: BTreeMap<String, Topic>,
    groups: BTreeMap<String, Group>,
    producers: Vec<i64>,
}

impl Model {
    /// The model of a cluster that has none of its topics and groups yet.
    pub fn new(cluster: Cluster) -> Self {
        Self { cluster, ..Self::default() }
    }

    /// The cluster, as it was shown last.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// The producer ids that were given.
    pub fn producers(&self) -> &[i64] {
        &self.producers
    }

    /// Does what a request asks for, and judges its answer. `after` is the cluster when it is at rest again, under the same leaders.
    ///
    /// # Errors
    ///
    /// If the model answers otherwise, or the cluster has other topics than the model now.
    ///
    /// # Panics
    ///
    /// If it is a request that the model does not know.
    pub fn judge(&mut self, exchange: &Exchange, after: Cluster) -> Result<(), Unlike> {
        let Exchange { node, ref request, ref told, took_ms } = *exchange;
        let (api, version) = (request.header.api_key, request.header.api_version);
        let mut turn = Turn { node, version, took_ms, after: &after, hearsay: false, wrong: None };
        let right = self.answer(&mut turn, request, told);
        turn.demand(took_ms <= ANSWER_MS_MAX, "an answer is given as soon as it is known");
        let there = after.topics.iter().filter(|(name, _)| *name != OFFSETS_TOPIC);
        let made = self.topics.iter().map(|(name, topic)| (name, topic.logs.len()));
        turn.demand(there.map(|(name, it)| (name, it.1.len())).eq(made), "there are the partitions that were made");

        // The codec drops what the version lacks.
        let frame = Response::to(&request.header, right).encode().concat().split_off(4);
        let right = decode_response(frame.into(), api, version).expect("what was written can be read").body;
        let (wrong, hearsay) = (difference(told, &right).or(turn.wrong), turn.hearsay);
        self.cluster = after;
        let Some(wrong) = wrong else { return Ok(()) };
        let violation = Violation {
            kind: "unlike-model",
            sentence: format!("Broker {node} answered {api:?} in version {version} wrongly: {wrong}."),
            evidence: vec![format!("asked: {:.900}", format!("{:?}", request.body))],
        };
        Err(Unlike { violation, hearsay })
    }

    /// Of what was `told` it takes only what a broker may choose.
    fn answer(&mut self, turn: &mut Turn<'_>, request: &Request, told: &ResponseBody) -> ResponseBody {
        use {RequestBody as Asked, ResponseBody as Told};
        match (&request.body, told) {
            (Asked::CreateTopics(asked), _) => self.create_topics(turn, asked).into(),
            (Asked::DeleteTopics(asked), _) => self.delete_topics(asked).into(),
            (Asked::CreatePartitions(asked), _) => self.create_partitions(turn, asked).into(),
            (Asked::AlterConfigs(asked), _) => self.alter_configs(asked).into(),
            (Asked::IncrementalAlterConfigs(asked), _) => self.alter_incrementally(asked).into(),
            (Asked::DescribeConfigs(asked), _) => self.describe_configs(turn, asked).into(),
            (Asked::Metadata(asked), Told::Metadata(told)) => self.metadata(turn, asked, told).into(),
            (Asked::DescribeCluster(asked), _) => self.cluster.describe(turn, asked).into(),
            (Asked::DescribeQuorum(asked), Told::DescribeQuorum(told)) => self.cluster.quorum(turn, asked, told).into(),
            (Asked::AddRaftVoter(asked), _) => self.cluster.add_stranger(turn, asked).into(),
            (Asked::ApiVersions(_), _) => self.cluster.versions().into(),
            (Asked::UpdateFeatures(asked), _) => self.cluster.update_features(turn, asked).into(),
            (Asked::InitProducerId(asked), Told::InitProducerId(told)) => self.producer_id(turn, asked, told).into(),
            (Asked::Produce(asked), Told::Produce(told)) => self.produce(turn, asked, &request.batches, told).into(),
            (Asked::Fetch(asked), Told::Fetch(told)) => self.fetch(turn, asked, told).into(),
            (Asked::ListOffsets(asked), _) => self.list_offsets(turn, asked).into(),
            (Asked::OffsetForLeaderEpoch(asked), _) => self.epoch_ends(turn, asked).into(),
            (Asked::DeleteRecords(asked), _) => self.delete_records(turn, asked).into(),
            (Asked::DescribeLogDirs(asked), _) => self.log_dirs(turn, asked).into(),
            (Asked::DescribeProducers(asked), _) => self.describe_producers(turn, asked).into(),
            (Asked::FindCoordinator(asked), _) => groups::find_coordinator(turn, asked).into(),
            (Asked::JoinGroup(asked), Told::JoinGroup(told)) => self.join(turn, asked, &told.member_id).into(),
            (Asked::SyncGroup(asked), _) => self.sync(turn, asked).into(),
            (Asked::Heartbeat(asked), _) => self.heartbeat(turn, asked).into(),
            (Asked::LeaveGroup(asked), _) => self.leave(turn, asked).into(),
            (Asked::DescribeGroups(asked), _) => self.describe_groups(turn, asked).into(),
            (Asked::ListGroups(asked), Told::ListGroups(told)) => self.list_groups(turn, asked, told).into(),
            (Asked::DeleteGroups(asked), _) => self.delete_groups(turn, asked).into(),
            (Asked::OffsetCommit(asked), _) => self.commit(turn, asked).into(),
            (Asked::OffsetFetch(asked), _) => self.positions(turn, asked).into(),
            (Asked::OffsetDelete(asked), _) => self.delete_positions(turn, asked).into(),
            (asked, _) => cluster::absent(asked),
        }
    }
}

/// Where an answer first differs from the model's, as both are printed.
fn difference(told: &ResponseBody, right: &ResponseBody) -> Option<String> {
    if told == right {
        return None;
    }
    let (told, right) = (format!("{told:?}").replace("\\\"", "'"), format!("{right:?}").replace("\\\"", "'"));
    let (told, right, any_number) = (told.as_bytes(), right.as_bytes(), ANY_NUMBER.to_string());
    let (mut here, mut there) = (0, 0);
    while let Some(next) = right.get(there) {
        let rest = told[here..].iter();
        let (taken, given) = match next {
            b'<' if right[there..].starts_with(ANY_TEXT.as_bytes()) => {
                (rest.take_while(|byte| **byte != b'"').count(), ANY_TEXT.len())
            }
            b'-' if right[there..].starts_with(any_number.as_bytes()) => {
                (rest.take_while(|byte| byte.is_ascii_digit()).count(), any_number.len())
            }
            _ => (usize::from(told.get(here) == Some(next)), 1),
        };
        if taken == 0 {
            let around = |text: &[u8], at: usize| {
                String::from_utf8_lossy(&text[at.saturating_sub(70)..text.len().min(at + 50)]).into_owned()
            };
            return Some(format!("`{}` should be `{}`", around(told, here), around(right, there)));
        }
        (here, there) = (here + taken, there + given);
    }
    None
}

/// Refuses with the error, if so.
fn refuse(wrong: bool, error: ErrorCode) -> Result<(), ErrorCode> {
    if wrong { Err(error) } else { Ok(()) }
}

fn code<T>(result: &Result<T, ErrorCode>) -> i16 {
    result.as_ref().err().map_or(0, |error| error.code())
}

/// An error is said in words, too.
fn words<T>(result: &Result<T, ErrorCode>) -> Option<String> {
    result.is_err().then(|| ANY_TEXT.to_owned())
}

/// Whether several of the items are such.
fn several<T>(items: &[T], such: impl Fn(&T) -> bool) -> bool {
    items.iter().filter(|item| such(item)).count() > 1
}

/// Of items that are the same, the first.
fn distinct<T>(items: &[T], same: impl Fn(&T, &T) -> bool) -> Vec<&T> {
    let firsts = items.iter().enumerate().filter(|(at, item)| !items[..*at].iter().any(|other| same(item, other)));
    firsts.map(|(_, item)| item).collect()
}

/// The operations that a client may do, by their codes, if it asked (KIP-430).
fn operations(asked: bool, codes: &[i32]) -> i32 {
    if asked { codes.iter().map(|code| 1 << code).sum() } else { i32::MIN }
}

/// The port of every broker.
const PORT: i32 = 9092;

fn host(node: i32) -> String {
    format!("broker-{node}")
}
