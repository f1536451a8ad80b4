//! Judges the fields of responses: offsets, epochs and replicas are right, and the response is about what the request asked for.
//!
//! Feed it every request that reaches a broker, every response that leaves one, and what brokers apply. A field that no client
//! reads can be wrong for years: here each is checked against the request, against the other fields, against what the broker said
//! before on the connection, and against what is committed. Does not judge records (the histories of clients do); of errors only those of
//! [`mistakes`].
//!
//! Each kind of request that brokers serve has its checker: in `records`, `offsets`, `cluster` and `topics`, or here if it is short.

mod cluster;
mod members;
pub mod mistakes;
mod offsets;
mod records;
mod topics;

use std::collections::BTreeMap;

use tidelog_core::id::{ConnId, Index, NodeId, RaftGroupId, RequestId, TopicId};
use tidelog_core::kafka::messages::{
    AddRaftVoterResponse, InitProducerIdRequest, InitProducerIdResponse, ProduceRequest, UpdateFeaturesResponse,
};
use tidelog_core::kafka::{Request, RequestBody, Response, ResponseBody};

use crate::violation::{Verdict, Violation};

/// The topic of an answer, as its version names it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Topic<'a> {
    /// By its name.
    Name(&'a str),
    /// By its id.
    Id(TopicId),
}

impl<'a> Topic<'a> {
    pub(crate) fn of(name: &'a str, id: TopicId) -> Self {
        if id == TopicId::ZERO { Self::Name(name) } else { Self::Id(id) }
    }
}

/// Which group a partition is, as the broker that answers knows it.
pub type Groups<'a> = &'a dyn Fn(Topic<'_>, i32) -> Option<RaftGroupId>;

/// A connection of a broker.
type Line = (NodeId, ConnId);

/// How far a partition is for all to see.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Range {
    start: i64,
    end: i64,
}

/// The checker. See the [module](self).
#[derive(Debug, Default)]
pub struct Fields {
    /// The requests that are not answered yet, by connection, and how many requests there were before each.
    asked: BTreeMap<(Line, RequestId), (u64, RequestBody)>,
    questions: u64,
    /// The furthest that any broker applied, which is committed.
    committed: BTreeMap<RaftGroupId, Range>,
    ends: offsets::Ends,
    /// What was said of a partition last on a connection.
    said: BTreeMap<(Line, RaftGroupId), Range>,
    epochs: BTreeMap<(Line, RaftGroupId), i32>,
    /// The broker that was elected last, its epoch, and when.
    elected: BTreeMap<RaftGroupId, (i32, i32, u64)>,
    /// The broker that was elected in each epoch.
    winners: BTreeMap<(RaftGroupId, i32), i32>,
    /// The newest epoch that any replica speaks in: while one campaigns, there may be no leader.
    campaigns: BTreeMap<RaftGroupId, i32>,
    /// When each broker was started last.
    started: BTreeMap<NodeId, u64>,
    /// The most that each broker ever had of the controller's log.
    held: BTreeMap<i32, Index>,
    cluster: cluster::Said,
    topics: topics::Topics,
    verdict: Verdict,
}

impl Fields {
    /// A checker that has seen nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// Somebody applied an entry of this epoch, and is so far in the partition: the next offset, and the first that is served.
    pub fn applied(&mut self, group: RaftGroupId, epoch: i32, next_offset: i64, log_start: i64) {
        self.ends.applied(group, epoch, next_offset, self.questions);
        let range = self.committed.entry(group).or_default();
        range.end = range.end.max(next_offset);
        range.start = range.start.max(log_start);
    }

    /// A broker was elected to lead a partition.
    pub fn elected(&mut self, now: u64, group: RaftGroupId, node: NodeId, epoch: i32) {
        let leader = i32::try_from(node.0).unwrap_or(-1);
        self.winners.insert((group, epoch), leader);
        let before = self.elected.get(&group).map_or(0, |(_, epoch, _)| *epoch);
        if epoch > before {
            self.elected.insert(group, (leader, epoch, now));
        }
    }

    /// A replica says something in this epoch, perhaps that it campaigns.
    pub fn spoke(&mut self, group: RaftGroupId, epoch: i32) {
        let newest = self.campaigns.entry(group).or_default();
        *newest = epoch.max(*newest);
    }

    /// A broker starts.
    pub fn started(&mut self, now: u64, node: NodeId) {
        self.started.insert(node, now);
    }

    /// A broker has this entry of the controller's log, and all before it.
    pub fn held(&mut self, node: NodeId, index: Index) {
        let most = self.held.entry(i32::try_from(node.0).unwrap_or(-1)).or_default();
        *most = index.max(*most);
    }

    /// A broker is asked for something whose answer is judged elsewhere. Others may see that a topic has grown by it.
    pub fn overheard(&mut self, request: &Request) {
        if matches!(request.body, RequestBody::CreatePartitions(_)) {
            self.topics.asked(&request.body);
        }
    }

    /// A broker is asked.
    pub fn asked(&mut self, node: NodeId, conn: ConnId, id: RequestId, request: &Request) {
        self.topics.asked(&request.body);
        let body = match &request.body {
            // Of a produce the records are not needed.
            RequestBody::Produce(produce) => RequestBody::Produce(without_records(produce)),
            body => body.clone(),
        };
        self.questions += 1;
        self.asked.insert(((node, conn), id), (self.questions, body));
    }

    /// A broker answers, which heard by now of all leaders that were elected before `known`.
    pub fn answered(&mut self, line: Line, id: RequestId, response: &Response, known: u64, groups: Groups<'_>) {
        let (node, conn) = line;
        let Some((question, asked)) = self.asked.remove(&(line, id)) else { return };
        let mistaken = mistakes::judge(&asked, &response.body);
        let wrong = match (asked, &response.body) {
            (RequestBody::Fetch(asked), ResponseBody::Fetch(told)) => self.fetch(line, &asked, told, groups),
            (RequestBody::Produce(asked), ResponseBody::Produce(told)) => self.produce(&asked, told, groups),
            (RequestBody::ListOffsets(asked), ResponseBody::ListOffsets(told)) => {
                self.list_offsets(i32::try_from(node.0).unwrap_or(-1), &asked, told, groups)
            }
            (RequestBody::OffsetForLeaderEpoch(asked), ResponseBody::OffsetForLeaderEpoch(told)) => {
                self.epoch_ends(question, &asked, told, groups)
            }
            (RequestBody::Metadata(asked), ResponseBody::Metadata(told)) => {
                self.metadata(line, &asked, told, known, groups)
            }
            (RequestBody::DescribeCluster(asked), ResponseBody::DescribeCluster(told)) => {
                self.describe_cluster(line, &asked, told, known)
            }
            (RequestBody::DescribeQuorum(asked), ResponseBody::DescribeQuorum(told)) => {
                self.quorum(line, &asked, told, known)
            }
            (RequestBody::ApiVersions(_), ResponseBody::ApiVersions(told)) => cluster::versions(told, true),
            (RequestBody::ApiVersionsUnsupported, ResponseBody::ApiVersions(told)) => cluster::versions(told, false),
            (RequestBody::CreateTopics(asked), ResponseBody::CreateTopics(told)) => self.created(&asked, told, groups),
            (RequestBody::DeleteTopics(asked), ResponseBody::DeleteTopics(told)) => self.deleted(&asked, told),
            (RequestBody::DescribeConfigs(asked), ResponseBody::DescribeConfigs(told)) => {
                self.configs(node, &asked, told)
            }
            (RequestBody::InitProducerId(asked), ResponseBody::InitProducerId(told)) => producer_id(&asked, told),
            (RequestBody::AddRaftVoter(_), ResponseBody::AddRaftVoter(told)) => admitted(told),
            (RequestBody::UpdateFeatures(_), ResponseBody::UpdateFeatures(told)) => upgraded(told),
            (asked, told) if asked.api_key() == told.api_key() => members::mirrors(&asked, told),
            _ => Err("the answer is of another kind than the question".to_owned()),
        };
        if let Err(what) = wrong.and(mistaken) {
            self.verdict.add("wrong-field", format!("{node:?}"), || {
                (format!("Broker {node} answered request {id} on connection {conn} wrongly: {what}."), Vec::new())
            });
        }
    }

    /// A connection has closed.
    pub fn closed(&mut self, node: NodeId, conn: ConnId) {
        let line = (node, conn);
        self.asked.retain(|(of, _), _| *of != line);
        self.said.retain(|(of, _), _| *of != line);
        self.epochs.retain(|(of, _), _| *of != line);
        self.cluster.forget(|of| *of == line);
    }

    /// A broker is gone, and its connections with it.
    pub fn crashed(&mut self, node: NodeId) {
        self.asked.retain(|((of, _), _), _| *of != node);
        self.said.retain(|((of, _), _), _| *of != node);
        self.epochs.retain(|((of, _), _), _| *of != node);
        self.cluster.forget(|(of, _)| *of == node);
    }

    /// Whether no promise was broken so far.
    pub fn is_clean(&self) -> bool {
        self.verdict.is_empty()
    }

    /// The promises broken so far.
    pub fn violations(&self) -> Vec<Violation> {
        self.verdict.clone().into_violations()
    }

    fn committed(&self, group: RaftGroupId) -> Range {
        self.committed.get(&group).copied().unwrap_or_default()
    }
}

fn without_records(produce: &ProduceRequest) -> ProduceRequest {
    let mut produce = produce.clone();
    let partitions = produce.topic_data.iter_mut().flat_map(|topic| &mut topic.partition_data);
    partitions.for_each(|partition| partition.records = None);
    produce
}

/// Whether an id is what a producer can write with. That none is given twice [`Producers`](crate::Producers) sees.
fn producer_id(asked: &InitProducerIdRequest, told: &InitProducerIdResponse) -> Result<(), String> {
    is("its throttle time", told.throttle_time_ms, 0)?;
    let (id, epoch) = (told.producer_id, told.producer_epoch);
    match told.error_code {
        0 if id < 0 || epoch < 0 => Err(format!("producer id {id} is given in epoch {epoch}")),
        0 if asked.producer_id != id => is("the first epoch of a new id", epoch, 0),
        0 => Ok(()),
        _ => is("whether there is an id beside an error", (id, epoch) != (-1, -1), false),
    }
}

/// What is said of the admission of a broker.
fn admitted(told: &AddRaftVoterResponse) -> Result<(), String> {
    is("its throttle time", told.throttle_time_ms, 0)?;
    is("whether it tells what went wrong", told.error_message.is_some(), told.error_code != 0)
}

/// What is said of the feature level that was asked for.
fn upgraded(told: &UpdateFeaturesResponse) -> Result<(), String> {
    is("its throttle time", told.throttle_time_ms, 0)?;
    let of_feature = told.results.iter().map(|result| (result.error_code, result.error_message.is_some()));
    let answers = of_feature.chain([(told.error_code, told.error_message.is_some())]);
    answers.into_iter().try_for_each(|(error, says)| is("whether it tells what went wrong", says, error != 0))
}

fn is<T: PartialEq + std::fmt::Display>(what: impl std::fmt::Display, told: T, right: T) -> Result<(), String> {
    if told == right { Ok(()) } else { Err(format!("{what} is {told}, and should be {right}")) }
}
