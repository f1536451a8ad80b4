//! Checks the fields of responses: offsets, epochs, replicas, and that each response matches its request.
//!
//! Call it with every request that reaches a broker, every response that leaves one, and every applied entry. A field
//! that no client reads can be wrong unnoticed, so each is compared with the request, the other fields, the broker's
//! earlier responses on the connection, and the committed state.
//!
//! Record contents are checked by [`crate::client`]. Error codes are checked mainly for the requests in
//! [`invalid_requests`].

mod cluster;
mod denied;
pub mod invalid_requests;
mod members;
mod offsets;
mod pages;
mod records;
mod topics;

use std::collections::BTreeMap;

use tidelog_protocol::id::{ClusterId, ConnId, Index, NodeId, RaftGroupId, RequestId, TopicId};
use tidelog_protocol::kafka::messages::{
    AddRaftVoterResponse, InitProducerIdRequest, InitProducerIdResponse, ProduceRequest, UpdateFeaturesResponse,
};
use tidelog_protocol::kafka::{ErrorCode, Request, RequestBody, Response, ResponseBody};

use crate::requests;
use crate::violation::{Violation, Violations, without_details};
use crate::{DetailedViolation, Details, Stamp, Subject};

/// A topic reference. The API version determines which form is used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Topic<'a> {
    /// The topic name.
    Name(&'a str),
    /// The topic id.
    Id(TopicId),
}

impl<'a> Topic<'a> {
    pub(crate) fn of(name: &'a str, id: TopicId) -> Self {
        if id == TopicId::ZERO { Self::Name(name) } else { Self::Id(id) }
    }
}

/// Maps a topic and partition index to its Raft group, according to the responding broker's metadata.
pub type Groups<'a> = &'a dyn Fn(Topic<'_>, i32) -> Option<RaftGroupId>;

/// Identifies a client connection to a broker.
type Connection = (NodeId, ConnId);

/// The log start offset and high watermark of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Range {
    start: i64,
    end: i64,
}

/// The response field checker. See the [module documentation](self).
#[derive(Debug, Default)]
pub struct Fields {
    now: Stamp,
    /// Requests that await a response, each with its sequence number among all requests.
    pending: BTreeMap<(Connection, RequestId), (u64, Stamp, RequestBody)>,
    request_count: u64,
    /// The highest offsets that any broker has applied, which are therefore committed.
    committed: BTreeMap<RaftGroupId, Range>,
    ends: offsets::EpochEnds,
    /// The range in the last Fetch response for each partition on each connection.
    last_fetched: BTreeMap<(Connection, RaftGroupId), Range>,
    epochs: BTreeMap<(Connection, RaftGroupId), i32>,
    /// The most recently elected leader, its epoch, and the time of the election.
    elected: BTreeMap<RaftGroupId, (i32, i32, u64)>,
    /// The broker that was elected in each epoch.
    winners: BTreeMap<(RaftGroupId, i32), i32>,
    /// The highest epoch in which any replica has sent a message. During an election there may be no leader.
    campaigns: BTreeMap<RaftGroupId, i32>,
    /// The time at which each broker last started.
    started: BTreeMap<NodeId, u64>,
    /// The highest index of the controller log that each broker has ever stored.
    held: BTreeMap<i32, Index>,
    /// Whether any request has written to a transaction. Until then, every record is stable.
    has_transactions: bool,
    /// The nodes that serve no clients.
    separate_controllers: Vec<i32>,
    cluster: cluster::ClusterInfo,
    topics: topics::Topics,
    violations: Violations,
}

impl Fields {
    /// Creates a checker with no recorded events.
    pub fn new() -> Self {
        Self::default()
    }

    /// Records that a replica applied an entry of `epoch`, with the resulting log end offset and log start offset.
    pub fn applied(&mut self, group: RaftGroupId, epoch: i32, next_offset: i64, log_start: i64) {
        self.ends.applied(group, epoch, next_offset, self.request_count);
        let range = self.committed.entry(group).or_default();
        range.end = range.end.max(next_offset);
        range.start = range.start.max(log_start);
    }

    /// Records that `node` was elected leader of `group`.
    pub fn elected(&mut self, now: u64, group: RaftGroupId, node: NodeId, epoch: i32) {
        let leader = i32::try_from(node.0).unwrap_or(-1);
        self.winners.insert((group, epoch), leader);
        let before = self.elected.get(&group).map_or(0, |(_, epoch, _)| *epoch);
        if epoch > before {
            self.elected.insert(group, (leader, epoch, now));
        }
    }

    /// Records that a replica sent a Raft message in `epoch`, possibly a vote request.
    pub fn spoke(&mut self, group: RaftGroupId, epoch: i32) {
        let newest = self.campaigns.entry(group).or_default();
        *newest = epoch.max(*newest);
    }

    /// Records that `node` is only a controller. Responses name a broker in its place.
    pub fn separate_controller(&mut self, node: NodeId) {
        self.separate_controllers.push(node.0.cast_signed());
    }

    /// Records that the replicas of a partition of this topic have changed.
    pub fn moved(&mut self, topic: &str) {
        self.topics.moved.insert(topic.to_owned());
    }

    /// Like [`Self::moved`], for every topic.
    pub fn reassigned(&mut self) {
        self.topics.reassigned = true;
    }

    /// Records that a restore has replaced the cluster with this one.
    pub fn restored(&mut self, cluster: ClusterId) {
        self.cluster.id = Some(cluster.to_string());
        self.cluster.is_restored = true;
    }

    /// Records that `node` started.
    pub fn started(&mut self, now: u64, node: NodeId) {
        self.started.insert(node, now);
    }

    /// Records that `node` stores the controller log up to `index`.
    pub fn held(&mut self, node: NodeId, index: Index) {
        let most = self.held.entry(i32::try_from(node.0).unwrap_or(-1)).or_default();
        *most = index.max(*most);
    }

    /// Records a request whose response is checked elsewhere. It may add partitions or change the defaults for topic
    /// configs, which other responses then show.
    pub fn overheard(&mut self, request: &Request) {
        use RequestBody::{AlterConfigs, CreatePartitions, IncrementalAlterConfigs};
        if matches!(request.body, CreatePartitions(_) | AlterConfigs(_) | IncrementalAlterConfigs(_)) {
            self.topics.on_request(&request.body);
        }
    }

    /// Records a request that reached `node`.
    pub fn asked(&mut self, node: NodeId, conn: ConnId, id: RequestId, request: &Request) {
        self.topics.on_request(&request.body);
        self.has_transactions |= matches!(
            &request.body,
            RequestBody::Produce(ProduceRequest { transactional_id: Some(_), .. }) | RequestBody::TxnOffsetCommit(_)
        );
        let body = match &request.body {
            // The checks do not need the records.
            RequestBody::Produce(produce) => RequestBody::Produce(without_records(produce)),
            body => body.clone(),
        };
        self.request_count += 1;
        self.pending.insert(((node, conn), id), (self.request_count, self.now, body));
    }

    /// Like [`Self::answered`], for a client that has logged in on a second listener. Its denied items are exempt. It may
    /// be throttled if `has_quota` returns true for the time of the request.
    pub fn responded_to_user(
        &mut self,
        connection: Connection,
        id: RequestId,
        response: &Response,
        settled_before: u64,
        groups: Groups<'_>,
        has_quota: &dyn Fn(u64) -> bool,
    ) {
        let Some((_, received, request)) = self.pending.get_mut(&(connection, id)) else { return };
        let mut response = response.clone();
        // The host handles a renewed login, and passes only a placeholder to the broker.
        let is_login = matches!(request, RequestBody::SaslHandshake(_) | RequestBody::SaslAuthenticate(_));
        if is_login || !denied::remove_denied(request, &mut response) {
            self.pending.remove(&(connection, id));
            return;
        }
        match (request, &mut response.body) {
            // A broker registers its other listeners after itself. Until then it is no leader for their clients.
            (_, ResponseBody::Metadata(it)) => {
                let partitions = it.topics.iter_mut().flat_map(|topic| topic.partitions.iter_mut());
                for partition in partitions.filter(|it| it.error_code == ErrorCode::ListenerNotFound.code()) {
                    partition.error_code = ErrorCode::LeaderNotAvailable.code();
                }
            }
            (_, ResponseBody::Produce(it)) if has_quota(received.at) => it.throttle_time_ms = 0,
            (RequestBody::Fetch(request), ResponseBody::Fetch(it)) if has_quota(received.at) => {
                it.throttle_time_ms = 0;
                // A client that is far above its quota gets no partitions.
                if it.responses.is_empty() {
                    request.topics.clear();
                }
            }
            _ => {}
        }
        self.cluster.listener = 1;
        self.answered(connection, id, &response, settled_before, groups);
        self.cluster.listener = 0;
    }

    /// Checks a response. The broker is expected to know every leader that was elected before the time
    /// `settled_before`.
    pub fn answered(
        &mut self,
        connection: Connection,
        id: RequestId,
        response: &Response,
        settled_before: u64,
        groups: Groups<'_>,
    ) {
        let (node, _) = connection;
        let Some((request_seq, received, request)) = self.pending.remove(&(connection, id)) else { return };
        let rejection = invalid_requests::check(&request, &response.body);
        let checked = match (&request, &response.body) {
            (RequestBody::Fetch(request), ResponseBody::Fetch(response)) => {
                self.fetch(connection, request, response, groups)
            }
            (RequestBody::Produce(request), ResponseBody::Produce(response)) => self.produce(request, response, groups),
            (RequestBody::ListOffsets(request), ResponseBody::ListOffsets(response)) => {
                self.list_offsets(i32::try_from(node.0).unwrap_or(-1), request, response, groups)
            }
            (RequestBody::OffsetForLeaderEpoch(request), ResponseBody::OffsetForLeaderEpoch(response)) => {
                self.epoch_ends(request_seq, request, response, groups)
            }
            (RequestBody::Metadata(request), ResponseBody::Metadata(response)) => {
                self.metadata(connection, request, response, settled_before, groups)
            }
            (RequestBody::DescribeTopicPartitions(request), ResponseBody::DescribeTopicPartitions(response)) => {
                self.page(connection, request, response, settled_before, groups)
            }
            (RequestBody::DescribeCluster(request), ResponseBody::DescribeCluster(response))
                if !request.includes_fenced_brokers() && request.backup.is_empty() =>
            {
                self.describe_cluster(connection, request, response, settled_before)
            }
            (RequestBody::DescribeQuorum(request), ResponseBody::DescribeQuorum(response)) => {
                self.quorum(connection, request, response, settled_before)
            }
            (RequestBody::ApiVersions(request), ResponseBody::ApiVersions(response)) => {
                self.cluster.versions_if_expected(node, request, response)
            }
            (RequestBody::ApiVersionsUnsupported, ResponseBody::ApiVersions(response)) => {
                cluster::versions(response, false)
            }
            (RequestBody::CreateTopics(request), ResponseBody::CreateTopics(response)) => {
                self.created(request, response, groups)
            }
            (RequestBody::DeleteTopics(request), ResponseBody::DeleteTopics(response)) => {
                self.deleted(request, response)
            }
            (RequestBody::DescribeConfigs(request), ResponseBody::DescribeConfigs(response)) => {
                self.configs(node, request, response)
            }
            (RequestBody::InitProducerId(request), ResponseBody::InitProducerId(response)) => {
                producer_id(request, response)
            }
            (RequestBody::AddRaftVoter(_), ResponseBody::AddRaftVoter(response)) => add_raft_voter(response),
            (RequestBody::UpdateFeatures(_), ResponseBody::UpdateFeatures(response)) => update_features(response),
            (request, response) if request.api_key() == response.api_key() => members::check_results(request, response),
            _ => Err(wrong("a response of the same API", "the response belongs to a different API")),
        };
        if let Err(problem) = checked.and(rejection) {
            self.report(connection, id, (received, &request), problem);
        }
    }

    fn report(
        &mut self,
        (node, conn): Connection,
        id: RequestId,
        (received, request): (Stamp, &RequestBody),
        WrongField { expected, observed, partition }: WrongField,
    ) {
        self.violations.add("wrong-field", node.to_string(), || {
            let message = format!(
                "Broker {node} sent a wrong response to request {id} on connection {conn}: {observed}; \
                 expected {expected}."
            );
            let is_about_controller =
                matches!(request, RequestBody::DescribeQuorum(_) | RequestBody::DescribeCluster(_));
            let details = Details::new(expected, &observed)
                .about(is_about_controller.then_some(Subject::RaftGroup(RaftGroupId::CONTROLLER)))
                .about([Subject::Request(node, conn, id)])
                .about(partition)
                .about(requests::subjects(request))
                .fact(received.fact(format!("Broker {node} receives {}", requests::describe(request))))
                .fact(self.now.fact(format!("Broker {node} responds: {observed}")));
            (message, details)
        });
    }

    /// Records that a connection closed.
    pub fn closed(&mut self, node: NodeId, conn: ConnId) {
        let connection = (node, conn);
        self.pending.retain(|(of, _), _| *of != connection);
        self.last_fetched.retain(|(of, _), _| *of != connection);
        self.epochs.retain(|(of, _), _| *of != connection);
        self.cluster.forget(&|of| *of == connection);
    }

    /// Records that `node` crashed, which closes its connections.
    pub fn crashed(&mut self, node: NodeId) {
        self.pending.retain(|((of, _), _), _| *of != node);
        self.last_fetched.retain(|((of, _), _), _| *of != node);
        self.epochs.retain(|((of, _), _), _| *of != node);
        self.cluster.forget(&|(of, _)| *of == node);
    }

    /// Records that the metadata of `node` has no registration of it, so that it need not list itself.
    pub fn unregistered(&mut self, node: NodeId) {
        self.cluster.unregistered(node, self.pending.keys().map(|(connection, _)| *connection));
    }

    /// Whether no violation has been found so far.
    pub fn is_clean(&self) -> bool {
        self.violations.is_empty()
    }

    /// Sets the time and actor of the following events, for the facts of a violation.
    pub fn at(&mut self, now: Stamp) {
        self.now = now;
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<Violation> {
        without_details(self.detailed_violations())
    }

    /// Like [`Self::violations`], with the details of each.
    pub fn detailed_violations(&self) -> Vec<DetailedViolation> {
        self.violations.clone().into_vec()
    }

    fn committed(&self, group: RaftGroupId) -> Range {
        self.committed.get(&group).copied().unwrap_or_default()
    }
}

/// A field of a response that has an unexpected value.
#[derive(PartialEq, Eq, Debug)]
struct WrongField {
    expected: String,
    observed: String,
    partition: Option<Subject>,
}

impl WrongField {
    /// Names the part of the response that has the field.
    fn within(self, part: impl std::fmt::Display) -> Self {
        Self { observed: format!("{part}: {}", self.observed), ..self }
    }

    fn in_partition(self, topic: &str, index: i32) -> Self {
        let partition = Some(Subject::Partition(topic.to_owned(), index));
        Self { partition, ..self.within(format_args!("{topic}-{index}")) }
    }
}

fn wrong(expected: impl Into<String>, observed: impl Into<String>) -> WrongField {
    WrongField { expected: expected.into(), observed: observed.into(), partition: None }
}

fn without_records(produce: &ProduceRequest) -> ProduceRequest {
    let mut produce = produce.clone();
    let partitions = produce.topic_data.iter_mut().flat_map(|topic| &mut topic.partition_data);
    partitions.for_each(|partition| partition.records = None);
    produce
}

/// Checks that the producer id and epoch are usable. [`Producers`](crate::Producers) checks that ids are unique.
fn producer_id(request: &InitProducerIdRequest, response: &InitProducerIdResponse) -> Result<(), WrongField> {
    expect_eq("throttle_time_ms", response.throttle_time_ms, 0)?;
    let (id, epoch) = (response.producer_id, response.producer_epoch);
    match response.error_code {
        0 if id < 0 || epoch < 0 => Err(wrong(
            "a producer id and an epoch from 0",
            format!("producer id {id} and epoch {epoch} must not be negative"),
        )),
        0 if request.producer_id != id && request.transactional_id.is_none() => {
            expect_eq("epoch of a new producer id", epoch, 0)
        }
        0 => Ok(()),
        _ => expect_eq("producer id set despite an error", (id, epoch) != (-1, -1), false),
    }
}

fn add_raft_voter(response: &AddRaftVoterResponse) -> Result<(), WrongField> {
    expect_eq("throttle_time_ms", response.throttle_time_ms, 0)?;
    expect_eq("error_message present", response.error_message.is_some(), response.error_code != 0)
}

fn update_features(response: &UpdateFeaturesResponse) -> Result<(), WrongField> {
    expect_eq("throttle_time_ms", response.throttle_time_ms, 0)?;
    let of_feature = response.results.iter().map(|result| (result.error_code, result.error_message.is_some()));
    let results = of_feature.chain([(response.error_code, response.error_message.is_some())]);
    results.into_iter().try_for_each(|(error, has_message)| expect_eq("error_message present", has_message, error != 0))
}

fn expect_eq<T: PartialEq + std::fmt::Display>(
    subject: impl std::fmt::Display,
    actual: T,
    expected: T,
) -> Result<(), WrongField> {
    if actual == expected {
        Ok(())
    } else {
        Err(wrong(format!("{subject}: {expected}"), format!("{subject}: {actual}")))
    }
}
