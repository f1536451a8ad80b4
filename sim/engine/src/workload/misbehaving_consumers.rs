//! Members of a KIP-848 group that do what the protocol allows and no client library does.
//!
//! In a group of their own, they revoke late, lose responses, change their subscriptions in place, share
//! instance ids, vanish, and commit with old epochs. The workload also describes all such groups. It checks nothing
//! itself: the `owners`, `assignments` and `groups` oracles check the responses.
//!
//! The [`stubborn`] members of another group unsubscribe as soon as they own partitions, and never revoke them. They
//! keep sending heartbeats, so only the rebalance timeout removes them.

use std::collections::BTreeSet;

use tidelog_client::Config;
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, GroupHeartbeatTopic,
};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::process::{Connection, InFlight, Process, Workload};
use super::program::{Program, client_config};
use super::raw_member::{COMMIT_VERSION, RawMember};
use super::subscriptions::Subscriptions;
use super::transactions::COPY_GROUP;
use crate::random::streams;
use crate::scenario::{SECOND, Scenario};

const GROUP: &str = "stray-consumers";
const STUBBORN_GROUP: &str = "stubborn-consumers";
const VERSION: i16 = 1;
const STATIC_LEAVE_EPOCH: i32 = -2;
/// The mean time between two requests, in microseconds.
const PAUSE: u64 = SECOND / 30;
const REBALANCE_TIMEOUT: u64 = SECOND;
/// The share of lost responses, and of revocations that outlast the rebalance timeout, per thousand.
const LOSSES: u64 = 60;

/// A request whose response the workload reads.
enum Request {
    Heartbeat { member: u64 },
    Describe { node: i32 },
}

type Requests = InFlight<Request, Option<ResponseBody>>;

#[derive(Debug)]
struct Member {
    number: u64,
    /// The next heartbeat, apart from the owned partitions.
    heartbeat: ConsumerGroupHeartbeatRequest,
    assigned: BTreeSet<(TopicId, i32)>,
    owned: BTreeSet<(TopicId, i32)>,
    /// When it gives up the owned partitions that are no longer assigned.
    revokes_at: u64,
    conn: Option<Connection>,
}

impl Member {
    fn lose_partitions(&mut self) {
        self.heartbeat.member_epoch = 0;
        self.assigned.clear();
        self.owned.clear();
    }

    fn heartbeat(&mut self, now: u64) -> RequestBody {
        if self.revokes_at <= now {
            self.owned.clone_from(&self.assigned);
        }
        let mut topics: Vec<GroupHeartbeatTopic> = Vec::new();
        for (topic_id, index) in &self.owned {
            if topics.last().is_none_or(|last| last.topic_id != *topic_id) {
                topics.push(GroupHeartbeatTopic::default());
            }
            let topic = topics.last_mut().expect("there is one by now");
            topic.topic_id = *topic_id;
            topic.partitions.push(*index);
        }
        let mut request = self.heartbeat.clone();
        request.topic_partitions = Some(topics);
        request.into()
    }

    fn accept(&mut self, response: &ConsumerGroupHeartbeatResponse, revokes_at: u64) {
        self.heartbeat.member_epoch = response.member_epoch;
        let Some(assignment) = &response.assignment else { return };
        if self.owned == self.assigned {
            self.revokes_at = revokes_at;
        }
        let topics = assignment.topic_partitions.iter();
        self.assigned = topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index))).collect();
        self.owned.extend(&self.assigned);
    }
}

struct MisbehavingConsumers {
    /// See [`ConsumerProtocolSpec::misbehaviour`](crate::ConsumerProtocolSpec::misbehaviour).
    misbehaviour: u64,
    group: &'static str,
    is_stubborn: bool,
    brokers: u32,
    described: Vec<String>,
    subscriptions: Subscriptions,
    config: Config,
    rng: Rng,
    /// The broker that may be the coordinator.
    node: i32,
    members: Vec<Member>,
    members_max: usize,
    last_number: u64,
}

pub(super) fn program(scenario: &Scenario) -> Option<Box<dyn Program>> {
    let spec = scenario.variations.consumer_protocol.filter(|spec| spec.misbehaviour > 0)?;
    let rng = Rng::stream(scenario.seed, &[streams::CONSUMER_PROTOCOL, 1]);
    Some(MisbehavingConsumers::new(scenario, spec.misbehaviour, rng).into_workload())
}

/// Creates the stubborn members, if the run has them.
pub(super) fn stubborn(scenario: &Scenario) -> Option<Box<dyn Program>> {
    if !scenario.variations.stubborn_clients || scenario.variations.consumer_protocol.is_none() {
        return None;
    }
    let consumers = MisbehavingConsumers::new(scenario, 0, Rng::stream(scenario.seed, &[streams::TIMERS, 3]));
    let described = vec![STUBBORN_GROUP.to_owned()];
    let stubborn =
        MisbehavingConsumers { group: STUBBORN_GROUP, is_stubborn: true, described, members_max: 2, ..consumers };
    Some(stubborn.into_workload())
}

impl MisbehavingConsumers {
    fn new(scenario: &Scenario, misbehaviour: u64, mut rng: Rng) -> Self {
        let groups = (0..scenario.groups.len()).map(|group| format!("group-{group}"));
        Self {
            misbehaviour,
            group: GROUP,
            is_stubborn: false,
            brokers: scenario.brokers,
            described: groups.chain([GROUP, COPY_GROUP].map(str::to_owned)).collect(),
            subscriptions: Subscriptions::new(scenario, 0),
            config: client_config(scenario, "strays", &mut rng),
            node: 1,
            members: Vec::new(),
            members_max: rng.between(2, 4) as usize,
            last_number: 0,
            rng,
        }
    }

    fn into_workload(self) -> Box<Workload> {
        let config = self.config.clone();
        Workload::new("misbehaving consumers", config, self, Self::run).until_draining().with_turns(PAUSE)
    }

    async fn run(&mut self, process: Process) {
        self.members.clear();
        let pause_max = if self.is_stubborn { 4 * PAUSE } else { 2 * PAUSE };
        let mut requests = Requests::new();
        while !process.is_draining() {
            let mut pause = process.rest(self.rng.between(1, pause_max));
            if self.rng.per_mille(300) {
                self.describe_groups(&process, &mut requests);
            } else {
                let mut member = self.take_any_member();
                if self.take_turn(&mut member, &process, &mut requests) {
                    self.members.push(member);
                }
            }
            while let Some(exchange) = requests.next_before(&mut pause).await {
                match exchange {
                    (Request::Heartbeat { member }, Some(ResponseBody::ConsumerGroupHeartbeat(response))) => {
                        self.on_heartbeat(member, &response, process.time());
                    }
                    (Request::Describe { node }, Some(ResponseBody::ConsumerGroupDescribe(response))) => {
                        self.on_description(node, &response);
                    }
                    _ => {}
                }
            }
        }
        process.close_connections();
    }

    fn describe_groups(&mut self, process: &Process, requests: &mut Requests) {
        let node = self.any_broker();
        let conn = process.connection_to(node);
        if conn.pending_requests() == 0 {
            let request = ConsumerGroupDescribeRequest { group_ids: self.described.clone(), ..Default::default() };
            requests.push(Request::Describe { node }, conn.request(VERSION, &request.into()));
        }
    }

    fn on_description(&mut self, node: i32, response: &ConsumerGroupDescribeResponse) {
        let is_coordinator = |code| code == 0 || code == ErrorCode::GroupIdNotFound.code();
        if response.groups.iter().any(|group| group.group_id == self.group && is_coordinator(group.error_code)) {
            self.node = node;
        }
    }

    /// Removes a random member from the list, or creates one if the list is not full.
    fn take_any_member(&mut self) -> Member {
        let at = self.rng.below(self.members_max as u64) as usize;
        if at < self.members.len() { self.members.swap_remove(at) } else { self.new_member() }
    }

    fn subscribe(&mut self, heartbeat: &mut ConsumerGroupHeartbeatRequest) {
        let mut topics = self.subscriptions.any(&mut self.rng);
        topics.extend(self.subscriptions.any(&mut self.rng));
        let matched = topics.split_off(if self.rng.per_mille(250) { topics.len() / 2 } else { topics.len() });
        heartbeat.subscribed_topic_names = Some(topics);
        heartbeat.subscribed_topic_regex = Some(matched.join("|"));
        heartbeat.server_assignor = self.rng.pick(&["range", "uniform"]).map(|name| (*name).to_owned());
    }

    fn new_member(&mut self) -> Member {
        self.last_number += 1;
        let mut heartbeat = ConsumerGroupHeartbeatRequest {
            group_id: self.group.to_owned(),
            member_id: format!("stray-{}", self.last_number),
            instance_id: self.rng.per_mille(600).then(|| format!("name-{}", self.rng.below(4))),
            rebalance_timeout_ms: (REBALANCE_TIMEOUT / 1_000) as i32,
            ..Default::default()
        };
        self.subscribe(&mut heartbeat);
        let number = self.last_number;
        Member { number, heartbeat, assigned: BTreeSet::new(), owned: BTreeSet::new(), revokes_at: 0, conn: None }
    }

    /// Lets a member send a request. Returns whether the member stays.
    fn take_turn(&mut self, member: &mut Member, process: &Process, requests: &mut Requests) -> bool {
        let conn = member.conn.take().filter(Connection::is_open).unwrap_or_else(|| process.connect(self.node));
        member.conn = Some(conn.clone());
        if conn.pending_requests() > 0 {
            if self.rng.per_mille(100) {
                conn.close();
            }
            return true;
        }
        let epoch = member.heartbeat.member_epoch;
        // With its current epoch, a member may commit any partition.
        if epoch > 3 && self.rng.per_mille(150) {
            let Some(partition) = self.rng.pick(&process.shared(|shared| shared.partitions())).cloned() else {
                return true;
            };
            let mut committer = RawMember::new(self.group.to_owned(), 0, 0);
            committer.id.clone_from(&member.heartbeat.member_id);
            committer.generation = epoch - self.rng.between(1, 3) as i32;
            conn.request(COMMIT_VERSION, &committer.commit(partition, process.time().cast_signed()));
            return true;
        }
        if epoch > 0 && self.rng.per_mille(self.misbehaviour) {
            match self.rng.below(12) {
                0 => return false,
                1 => member.lose_partitions(),
                2..6 => {
                    member.lose_partitions();
                    let stays = member.heartbeat.instance_id.is_some() && self.rng.per_mille(800);
                    member.heartbeat.member_epoch = if stays { STATIC_LEAVE_EPOCH } else { -1 };
                }
                _ => self.subscribe(&mut member.heartbeat),
            }
        }
        if self.is_stubborn && member.owned.is_empty() && (epoch == 0 || self.rng.per_mille(200)) {
            self.subscribe(&mut member.heartbeat);
        } else if self.is_stubborn && !member.owned.is_empty() {
            member.heartbeat.subscribed_topic_names = Some(Vec::new());
            member.heartbeat.subscribed_topic_regex = Some(String::new());
        }
        let response = conn.request(VERSION, &member.heartbeat(process.time()));
        requests.push(Request::Heartbeat { member: member.number }, response);
        if member.heartbeat.member_epoch == STATIC_LEAVE_EPOCH {
            // A static member restarts with a new member id.
            self.last_number += 1;
            member.number = self.last_number;
            member.heartbeat.member_id = format!("stray-{}", member.number);
            member.lose_partitions();
        }
        member.heartbeat.member_epoch >= 0
    }

    fn on_heartbeat(&mut self, number: u64, response: &ConsumerGroupHeartbeatResponse, now: u64) {
        let Some(at) = self.members.iter().position(|member| member.number == number) else { return };
        let member = &mut self.members[at];
        match ErrorCode::from_code(response.error_code).expect("the response has a known error code") {
            ErrorCode::None if self.is_stubborn => return member.accept(response, u64::MAX),
            ErrorCode::None if !self.rng.per_mille(LOSSES) => {
                let longest = if self.rng.per_mille(LOSSES) { 4 * REBALANCE_TIMEOUT } else { REBALANCE_TIMEOUT / 2 };
                return member.accept(response, now + self.rng.below(longest));
            }
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId if self.rng.per_mille(500) => {
                return member.lose_partitions();
            }
            ErrorCode::FencedInstanceId | ErrorCode::UnreleasedInstanceId => return drop(self.members.swap_remove(at)),
            ErrorCode::NotCoordinator => self.node = self.any_broker(),
            _ => {}
        }
        if let Some(conn) = &self.members[at].conn {
            conn.close();
        }
    }

    fn any_broker(&mut self) -> i32 {
        self.rng.between(1, self.brokers.into()) as i32
    }
}
