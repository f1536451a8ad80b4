//! What clients ask: one file for each kind of request, with the table of those that are under way.
//!
//! A handler sees the broker through a [`View`], answers on the connection of its client, and says what else has to happen as
//! [`Ask`]s. What comes of an ask returns under the same [`Waiter`], as an [`Outcome`]. Handlers hold no replica, disk, journal or peer.

mod absent;
mod alterations;
pub(crate) mod connections;
mod coordinator;
mod delete_records;
mod features;
mod fetch;
mod groups;
mod list_offsets;
mod memory_pool;
mod metadata;
mod pending;
mod produce;
mod producer_ids;
mod quorum;
mod refused_records;
mod replicas;
mod sequence_gaps;
#[cfg(test)]
mod tests;
mod topics;
pub(crate) mod view;

use bytes::Bytes;

use crate::compute::{Job, Output};
use crate::config::Config;
use crate::controller::command::{Command, Origin};
use crate::controller::image::{Applied, Rejection};
use crate::coordinator::ConsumerGroups;
use crate::effect::Effects;
use crate::id::{ConnId, DirectoryId, Index, JobId, NodeId, Offset, RaftGroupId, RequestId};
use crate::kafka::batch::Batch;
use crate::kafka::{ErrorCode, RequestBody, RequestHeader, Response, ResponseBody};
use crate::log::{Candidate, Lookup, Read, ReadError, ReadId};
use crate::mutants::Mutant;
use crate::partition::state_machine::Placed;
use crate::raft::Token;
use crate::time::{Duration, Instant, Now, Timestamp, WallClock};
use connections::{Connections, Reply};
pub(crate) use pending::{Key, Wait};
use view::View;

/// A client's request, and where its answer goes.
#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) conn: ConnId,
    pub(crate) id: RequestId,
    pub(crate) header: RequestHeader,
}

/// Which table a request is in.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Kind {
    /// No request: a command that the broker proposed.
    Nothing,
    Produce,
    Fetch,
    ListOffsets,
    Topics,
    AutoCreate,
    ProducerIds,
    AddVoter,
    Upgrade,
    Coordinator,
    Groups,
    GroupsQuery,
    Alterations,
    DeleteRecords,
}

const KINDS: [Kind; 14] = [
    Kind::Nothing,
    Kind::Produce,
    Kind::Fetch,
    Kind::ListOffsets,
    Kind::Topics,
    Kind::AutoCreate,
    Kind::ProducerIds,
    Kind::AddVoter,
    Kind::Upgrade,
    Kind::Coordinator,
    Kind::Groups,
    Kind::GroupsQuery,
    Kind::Alterations,
    Kind::DeleteRecords,
];

/// The part of a request that waits for an outcome. Opaque to everything below: it travels as a [`Token`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Waiter {
    pub(crate) kind: Kind,
    pub(crate) key: Key,
    /// Which partition or topic of the request.
    pub(crate) slot: u32,
}

impl Waiter {
    /// Of commands whose outcome no request waits for.
    pub(crate) const NOTHING: Self = Self { kind: Kind::Nothing, key: Key(0), slot: 0 };

    fn new(kind: Kind, key: Key, slot: usize) -> Self {
        Self { kind, key, slot: u32::try_from(slot).expect("a request has fewer parts than bytes") }
    }

    fn at(self) -> usize {
        self.slot as usize
    }
}

impl From<Waiter> for Token {
    fn from(waiter: Waiter) -> Self {
        Self((waiter.kind as u128) << 96 | u128::from(waiter.slot) << 64 | u128::from(waiter.key.0))
    }
}

impl From<Token> for Waiter {
    fn from(token: Token) -> Self {
        let kind = KINDS[(token.0 >> 96) as usize];
        Self { kind, key: Key(token.0 as u64), slot: (token.0 >> 64) as u32 }
    }
}

/// What a handler needs of the rest of the broker. An [`Outcome`] follows, under the same waiter.
#[derive(Debug)]
pub(crate) enum Ask {
    /// Propose a batch to a partition led here: [`Outcome::Applied`].
    Propose { group: RaftGroupId, waiter: Waiter, batch: Batch },
    /// Propose changes of consumer groups to the partition that coordinates them: [`Outcome::Coordinated`], or [`Outcome::Applied`] with an
    /// error if what became of them is not known here.
    Coordinate { group: RaftGroupId, waiter: Waiter, parts: Bytes },
    /// Have the log of a partition led here start at an offset: [`Outcome::LogStarts`], or [`Outcome::Applied`] with an error if what became of
    /// it is not known here.
    StartLogAt { group: RaftGroupId, waiter: Waiter, offset: Offset },
    /// Confirm that this broker still leads (Raft, section 6.4): [`Outcome::Confirmed`].
    Barrier { group: RaftGroupId, waiter: Waiter },
    /// Read records in batches that begin below an offset: [`Outcome::Read`] at once; after [`Read::Pending`], [`Outcome::ReadDone`] follows.
    Read { group: RaftGroupId, waiter: Waiter, from: Offset, below: Offset, max_bytes: u64, at_least_one: bool },
    /// Find a batch by time: [`Outcome::Found`] at once; after [`Lookup::Pending`], [`Outcome::FindDone`] follows.
    Find { group: RaftGroupId, waiter: Waiter, search: Search },
    /// Compute something outside the driver: [`Outcome::Computed`].
    Compute { waiter: Waiter, job: Job },
    /// Have the controller carry out a command by `deadline`: [`Outcome::Commanded`] or [`Outcome::NotCommanded`].
    Command { waiter: Waiter, command: Command, deadline: Instant },
}

/// Which batch is looked for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Search {
    /// The first with a record of this time or later, from an offset on.
    Since(Offset, Timestamp),
    /// The first with the largest timestamp, from an offset on.
    MaxTimestamp(Offset),
}

/// What came of an [`Ask`].
#[derive(Debug)]
pub(crate) enum Outcome {
    /// The batch was applied or refused; or another broker leads now, and what came of it is not known here.
    Applied {
        index: Index,
        result: Result<Placed, ErrorCode>,
    },
    /// Which of the changes were accepted.
    Coordinated(Vec<Result<(), ErrorCode>>),
    /// The log starts here now.
    LogStarts(Offset),
    /// Whether this broker led when it was asked.
    Confirmed(bool),
    Read(Read),
    ReadDone(ReadId, Result<Vec<Bytes>, ReadError>),
    Found(Lookup),
    FindDone(ReadId, Result<Option<Candidate>, ReadError>),
    Computed(Output),
    /// The partition was removed from this broker.
    PartitionGone,
    Commanded(Result<Applied, Rejection>),
    /// The command was not seen applied before its deadline; it may still be.
    NotCommanded,
}

/// Numbers that are given once.
#[derive(Debug)]
pub(crate) struct Numbers {
    /// The last command of this broker.
    pub(crate) origin: Origin,
    pub(crate) next_job: u64,
}

impl Numbers {
    /// Of one life of a broker.
    pub(crate) fn new(node: NodeId, directory: DirectoryId, boot: u64) -> Self {
        Self { origin: Origin { node, boot, sequence: Origin::beginning(directory) }, next_job: 1 }
    }

    /// Of another command.
    pub(crate) fn origin(&mut self) -> Origin {
        self.origin.sequence += 1;
        self.origin
    }

    pub(crate) fn job(&mut self) -> JobId {
        let job = JobId(self.next_job);
        self.next_job += 1;
        job
    }
}

/// What a handler may see and use.
pub(crate) struct Cx<'a> {
    pub(crate) now: Now,
    pub(crate) clock: WallClock,
    pub(crate) config: &'a Config,
    pub(crate) view: &'a dyn View,
    pub(crate) connections: &'a mut Connections,
    pub(crate) numbers: &'a mut Numbers,
    pub(crate) asks: &'a mut Vec<Ask>,
    pub(crate) out: &'a mut Effects,
}

impl Cx<'_> {
    fn answer(&mut self, caller: &Caller, body: impl Into<ResponseBody>) {
        let response = Response::to(&caller.header, body);
        self.connections.reply(caller.conn, caller.id, Reply::Answer(response), self.out);
    }

    /// There is no metadata image yet.
    fn close_as_starting(&mut self, caller: &Caller) {
        self.connections.reply(caller.conn, caller.id, Reply::Close("the broker is starting".into()), self.out);
    }

    fn planted(&self, mutant: Mutant) -> bool {
        self.config.mutants.planted(mutant)
    }

    /// When a request ends whose client waits for so many ms.
    fn deadline(&self, timeout_ms: i32) -> Instant {
        let timeout = u64::try_from(timeout_ms).unwrap_or(0);
        self.now.mono + Duration::from_millis(timeout.clamp(1, CLIENT_WAIT_MS_MAX))
    }
}

/// The longest a client may wait for what it asked, in ms.
const CLIENT_WAIT_MS_MAX: u64 = 10 * 60 * 1_000;

/// All requests under way, by kind.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    last_key: u64,
    produces: produce::Produces,
    fetches: fetch::Fetches,
    offsets: list_offsets::OffsetLookups,
    topics: topics::Topics,
    auto_creates: metadata::AutoCreates,
    producer_ids: producer_ids::ProducerIds,
    voters: quorum::AddVoters,
    upgrades: features::Upgrades,
    finds: coordinator::find::Finds,
    groups: groups::Groups,
    alterations: alterations::Alterations,
    deletions: delete_records::Deletions,
    /// Something that requests wait for as [`Wait::Image`] may have changed: [`Self::image_moved`] is due.
    pub(crate) changed: bool,
}

impl Requests {
    fn key(&mut self) -> Key {
        self.last_key += 1;
        Key(self.last_key)
    }

    /// Serves a request of a client.
    pub(crate) fn start(
        &mut self,
        cx: &mut Cx<'_>,
        caller: Caller,
        body: RequestBody,
        batches: Vec<Result<Batch, ErrorCode>>,
    ) {
        let key = self.key();
        match body {
            RequestBody::Produce(request) => self.produces.start(cx, key, caller, request, batches),
            RequestBody::Fetch(request) => self.fetches.start(cx, key, caller, request),
            RequestBody::ListOffsets(request) => self.offsets.list(cx, key, caller, request),
            RequestBody::OffsetForLeaderEpoch(request) => self.offsets.epoch_ends(cx, key, caller, request),
            RequestBody::Metadata(request) => self.auto_creates.metadata(cx, key, &caller, &request),
            RequestBody::ApiVersions(_) => metadata::api_versions(cx, &caller),
            RequestBody::ApiVersionsUnsupported => metadata::api_versions_unsupported(cx, &caller),
            RequestBody::DescribeConfigs(request) => metadata::describe_configs(cx, &caller, &request),
            RequestBody::DescribeCluster(request) => metadata::describe_cluster(cx, &caller, &request),
            RequestBody::CreateTopics(request) => {
                self.topics.create(cx, key, caller, &request);
                self.changed = true;
            }
            RequestBody::DeleteTopics(request) => {
                self.topics.delete(cx, key, caller, &request);
                self.changed = true;
            }
            RequestBody::AlterConfigs(request) => {
                self.alterations.alter(cx, key, caller, &request);
                self.changed = true;
            }
            RequestBody::IncrementalAlterConfigs(request) => {
                self.alterations.alter_incrementally(cx, key, caller, &request);
                self.changed = true;
            }
            RequestBody::CreatePartitions(request) => {
                self.alterations.create_partitions(cx, key, caller, &request);
                self.changed = true;
            }
            RequestBody::DeleteRecords(request) => self.deletions.start(cx, key, caller, request),
            RequestBody::DescribeLogDirs(request) => replicas::describe_log_dirs(cx, &caller, &request),
            RequestBody::DescribeProducers(request) => replicas::describe_producers(cx, &caller, request),
            RequestBody::DescribeAcls(_) => absent::describe_acls(cx, &caller),
            RequestBody::DescribeClientQuotas(_) => absent::describe_client_quotas(cx, &caller),
            RequestBody::DescribeUserScramCredentials(request) => absent::describe_credentials(cx, &caller, request),
            RequestBody::ListPartitionReassignments(_) => absent::list_partition_reassignments(cx, &caller),
            RequestBody::InitProducerId(request) => self.producer_ids.start(cx, caller, &request),
            RequestBody::DescribeQuorum(request) => quorum::describe_quorum(cx, &caller, &request),
            RequestBody::AddRaftVoter(request) => self.voters.start(cx, key, caller, &request),
            RequestBody::UpdateFeatures(request) => self.upgrades.start(cx, key, caller, &request),
            RequestBody::FindCoordinator(request) => self.finds.start(cx, key, caller, request),
            body @ (RequestBody::JoinGroup(_)
            | RequestBody::SyncGroup(_)
            | RequestBody::Heartbeat(_)
            | RequestBody::LeaveGroup(_)
            | RequestBody::OffsetCommit(_)
            | RequestBody::OffsetFetch(_)
            | RequestBody::DescribeGroups(_)
            | RequestBody::ListGroups(_)
            | RequestBody::DeleteGroups(_)
            | RequestBody::OffsetDelete(_)) => self.groups.start(cx, key, caller, body),
        }
    }

    /// Takes what came of an ask.
    pub(crate) fn resume(&mut self, cx: &mut Cx<'_>, waiter: Waiter, outcome: Outcome) {
        self.changed |= matches!(outcome, Outcome::Commanded(_));
        match waiter.kind {
            Kind::Nothing => {}
            Kind::Produce => self.produces.resume(cx, waiter, outcome),
            Kind::Fetch => self.fetches.resume(cx, waiter, outcome),
            Kind::ListOffsets => self.offsets.resume(cx, waiter, outcome),
            Kind::Topics => self.topics.resume(cx, waiter, &outcome),
            Kind::AutoCreate => self.auto_creates.resume(waiter),
            Kind::ProducerIds => self.producer_ids.resume(cx, &outcome),
            Kind::AddVoter => self.voters.resume(waiter, outcome),
            Kind::Upgrade => self.upgrades.resume(cx, waiter, outcome),
            Kind::Coordinator => self.finds.resume(),
            Kind::Groups => self.groups.resume(cx, waiter, outcome),
            Kind::GroupsQuery => self.groups.confirmed(cx, waiter, &outcome),
            Kind::Alterations => self.alterations.resume(waiter, &outcome),
            Kind::DeleteRecords => self.deletions.resume(cx, waiter, &outcome),
        }
    }

    /// When the first deadline of a request is.
    pub(crate) fn first_deadline(&self) -> Option<Instant> {
        self.deadlines().iter().flatten().map(|(at, _)| *at).min()
    }

    fn deadlines(&self) -> [Option<(Instant, Key)>; 10] {
        [
            self.produces.requests.first_deadline(),
            self.fetches.requests.first_deadline(),
            self.offsets.requests.first_deadline(),
            self.topics.requests.first_deadline(),
            self.voters.requests.first_deadline(),
            self.upgrades.requests.first_deadline(),
            self.finds.requests.first_deadline(),
            self.alterations.requests.first_deadline(),
            self.deletions.requests.first_deadline(),
            self.groups.queries.requests.first_deadline(),
        ]
    }

    /// Ends the wait of the request whose deadline is the first that has passed. False if there is none.
    pub(crate) fn expire_next(&mut self, cx: &mut Cx<'_>) -> bool {
        let now = cx.now.mono;
        let deadlines = self.deadlines();
        let [produce, fetch, offsets, topics, voters, upgrade, find, alteration, deletion, _] = deadlines;
        let Some(first) = deadlines.into_iter().flatten().min() else { return false };
        let (at, key) = first;
        if at > now {
            return false;
        }
        match Some(first) {
            due if due == produce => self.produces.expire(cx, key),
            due if due == fetch => self.fetches.expire(cx, key),
            due if due == offsets => self.offsets.expire(cx, key),
            due if due == topics => self.topics.expire(cx, key),
            due if due == voters => self.voters.expire(cx, key),
            due if due == upgrade => self.upgrades.expire(cx, key),
            due if due == find => self.finds.expire(cx, key),
            due if due == alteration => self.alterations.expire(cx, key),
            due if due == deletion => self.deletions.expire(cx, key),
            _ => self.groups.answer_query(cx, key),
        }
        true
    }

    /// The answer of which the host was to say so has been sent.
    pub(crate) fn flushed(&mut self, cx: &mut Cx<'_>, conn: ConnId) {
        cx.connections.flushed(conn);
        self.fetches.flushed(cx, conn);
    }

    /// The broker took no step for so long: what clients said meanwhile is yet to be read.
    pub(crate) fn paused(&mut self, gap: Duration) {
        self.groups.paused(gap);
    }

    /// A connection is gone, and with it what only reads for it.
    pub(crate) fn closed(&mut self, conn: ConnId) {
        self.fetches.closed(conn);
        self.offsets.requests.closed(conn);
        self.groups.closed(conn);
    }

    /// The fetches that look at a partition again now that it has moved. Each is to be given to [`Self::wake`].
    pub(crate) fn waiting_for(&mut self, group: RaftGroupId) -> Vec<Key> {
        self.fetches.waiting_for(group)
    }

    /// Has a fetch look at its partitions again.
    pub(crate) fn wake(&mut self, cx: &mut Cx<'_>, fetch: Key) {
        self.fetches.wake(cx, fetch);
    }

    /// Whether anything waits for more replicas than a majority.
    pub(crate) fn awaits_replicas(&self) -> bool {
        self.produces.awaits_replicas()
    }

    /// Looks again at what waits for more replicas than a majority.
    pub(crate) fn replicas_moved(&mut self, cx: &mut Cx<'_>) {
        self.produces.replicas_moved(cx);
    }

    /// The metadata image or a leader changed: looks again at what waits for that.
    pub(crate) fn image_moved(&mut self, cx: &mut Cx<'_>) {
        self.topics.image_moved(cx);
        self.alterations.image_moved(cx);
        self.voters.image_moved(cx);
        self.finds.image_moved(cx);
        self.groups.look(cx);
        self.producer_ids.give(cx);
    }

    /// The consumer groups that this broker coordinates.
    pub(crate) fn consumer_groups(&self, view: &dyn View) -> ConsumerGroups {
        self.groups.count(view)
    }

    /// For checks: what every request under way waits for. Panics if one waits for nothing, or has no deadline.
    pub(crate) fn waits(&self, now: Instant) -> Vec<Wait> {
        let mut waits = Vec::new();
        self.produces.requests.check(now, produce::Produce::waits, &mut waits);
        self.fetches.check(now, &mut waits);
        self.offsets.requests.check(now, list_offsets::OffsetLookup::waits, &mut waits);
        self.topics.requests.check(now, topics::TopicsRequest::waits, &mut waits);
        self.alterations.requests.check(now, alterations::Alteration::waits, &mut waits);
        self.deletions.requests.check(now, delete_records::Deletion::waits, &mut waits);
        self.voters.requests.check(now, quorum::AddVoter::waits, &mut waits);
        self.upgrades.check(now, &mut waits);
        self.auto_creates.waits(&mut waits);
        self.finds.requests.check(now, coordinator::find::Find::waits, &mut waits);
        self.finds.waits(&mut waits);
        self.groups.queries.requests.check(now, groups::Query::waits, &mut waits);
        self.groups.waits(&mut waits);
        self.producer_ids.waits(&mut waits);
        self.produces.check();
        waits
    }
}
