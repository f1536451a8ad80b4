//! Members of a KIP-848 group that do what the protocol allows and no client library does.
//!
//! In a group of their own, they revoke late, lose responses, change their subscriptions in place, share
//! instance ids, vanish, and commit with old epochs. The workload also describes all such groups. It checks nothing
//! itself: the `owners`, `assignments` and `groups` oracles check the responses.
//!
//! The [`stubborn`] members of another group unsubscribe as soon as they own partitions, and never revoke them. They
//! keep sending heartbeats, so only the rebalance timeout removes them.

use std::collections::BTreeSet;

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_protocol::id::TopicId;
use tidelog_protocol::kafka::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, GroupHeartbeatTopic,
};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::program::{Program, WorkloadContext, client_config};
use super::raw_connections::RawConnections;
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

#[derive(Debug)]
struct Member {
    number: u64,
    /// The next heartbeat, apart from the owned partitions.
    heartbeat: ConsumerGroupHeartbeatRequest,
    assigned: BTreeSet<(TopicId, i32)>,
    owned: BTreeSet<(TopicId, i32)>,
    /// When it gives up the owned partitions that are no longer assigned.
    revokes_at: u64,
    conn: Option<u64>,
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

#[derive(Debug)]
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
    /// A heartbeat is tagged with the number of its member, and a description with its broker.
    connections: RawConnections<Option<u64>>,
    /// The broker that may be the coordinator.
    node: i32,
    members: Vec<Member>,
    members_max: usize,
    last_number: u64,
    is_draining: bool,
}

pub(super) fn program(scenario: &Scenario) -> Option<Box<dyn Program>> {
    let spec = scenario.variations.consumer_protocol.filter(|spec| spec.misbehaviour > 0)?;
    let rng = Rng::stream(scenario.seed, &[streams::CONSUMER_PROTOCOL, 1]);
    Some(Box::new(MisbehavingConsumers::new(scenario, spec.misbehaviour, rng)))
}

/// Creates the stubborn members, if the run has them.
pub(super) fn stubborn(scenario: &Scenario) -> Option<Box<dyn Program>> {
    if !scenario.variations.stubborn_clients || scenario.variations.consumer_protocol.is_none() {
        return None;
    }
    let consumers = MisbehavingConsumers::new(scenario, 0, Rng::stream(scenario.seed, &[streams::TIMERS, 3]));
    let described = vec![STUBBORN_GROUP.to_owned()];
    Some(Box::new(MisbehavingConsumers {
        group: STUBBORN_GROUP,
        is_stubborn: true,
        described,
        members_max: 2,
        ..consumers
    }))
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
            connections: RawConnections::new(),
            node: 1,
            members: Vec::new(),
            members_max: rng.between(2, 4) as usize,
            last_number: 0,
            is_draining: false,
            rng,
        }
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
    fn take_turn(&mut self, member: &mut Member, cx: &mut WorkloadContext<'_>) -> bool {
        let conn = member.conn.filter(|conn| self.connections.all().contains(conn));
        if let Some(conn) = conn.filter(|conn| self.connections.pending_on(*conn) > 0) {
            if self.rng.per_mille(100) {
                self.connections.close(conn, &mut cx.net_effects);
            }
            return true;
        }
        let conn = conn.unwrap_or_else(|| self.connections.open(self.node, &mut cx.net_effects));
        member.conn = Some(conn);
        let epoch = member.heartbeat.member_epoch;
        // With its current epoch, a member may commit any partition.
        if epoch > 3 && self.rng.per_mille(150) {
            let Some(partition) = self.rng.pick(&cx.shared.partitions()).cloned() else { return true };
            let mut committer = RawMember::new(self.group.to_owned(), 0, 0);
            committer.id.clone_from(&member.heartbeat.member_id);
            committer.generation = epoch - self.rng.between(1, 3) as i32;
            let commit = committer.commit(partition, cx.now.cast_signed());
            self.connections.send(conn, COMMIT_VERSION, &commit, None, &mut cx.net_effects);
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
        self.connections.send(conn, VERSION, &member.heartbeat(cx.now), Some(member.number), &mut cx.net_effects);
        if member.heartbeat.member_epoch == STATIC_LEAVE_EPOCH {
            // A static member restarts with a new member id.
            self.last_number += 1;
            member.number = self.last_number;
            member.heartbeat.member_id = format!("stray-{}", member.number);
            member.lose_partitions();
        }
        member.heartbeat.member_epoch >= 0
    }

    fn on_heartbeat(&mut self, number: u64, response: &ConsumerGroupHeartbeatResponse, cx: &mut WorkloadContext<'_>) {
        let Some(at) = self.members.iter().position(|member| member.number == number) else { return };
        let member = &mut self.members[at];
        match ErrorCode::from_code(response.error_code).expect("the response has a known error code") {
            ErrorCode::None if self.is_stubborn => return member.accept(response, u64::MAX),
            ErrorCode::None if !self.rng.per_mille(LOSSES) => {
                let longest = if self.rng.per_mille(LOSSES) { 4 * REBALANCE_TIMEOUT } else { REBALANCE_TIMEOUT / 2 };
                return member.accept(response, cx.now + self.rng.below(longest));
            }
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId if self.rng.per_mille(500) => {
                return member.lose_partitions();
            }
            ErrorCode::FencedInstanceId | ErrorCode::UnreleasedInstanceId => drop(self.members.swap_remove(at)),
            ErrorCode::NotCoordinator => self.node = self.any_broker(),
            _ => {}
        }
        self.close_connection_of(number, cx);
    }

    fn close_connection_of(&mut self, number: u64, cx: &mut WorkloadContext<'_>) {
        let conn = self.members.iter().find(|member| member.number == number).and_then(|member| member.conn);
        conn.into_iter().for_each(|conn| self.connections.close(conn, &mut cx.net_effects));
    }

    fn any_broker(&mut self) -> i32 {
        self.rng.between(1, self.brokers.into()) as i32
    }
}

impl Program for MisbehavingConsumers {
    fn label(&self) -> String {
        "misbehaving consumers".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn restarted(&mut self, _: u64) -> Config {
        self.connections.reset();
        self.members.clear();
        self.config.clone()
    }

    fn pause(&self) -> Option<u64> {
        Some(PAUSE)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.is_draining {
            return self.connections.close_all(&mut cx.net_effects);
        }
        cx.wake = Some(cx.now + self.rng.between(1, if self.is_stubborn { 4 } else { 2 } * PAUSE));
        if self.rng.per_mille(300) {
            let request = ConsumerGroupDescribeRequest { group_ids: self.described.clone(), ..Default::default() };
            let node = self.any_broker();
            let conn = self.connections.get_or_open(node, &mut cx.net_effects);
            if self.connections.pending_on(conn) == 0 {
                self.connections.send(
                    conn,
                    VERSION,
                    &request.into(),
                    Some(node.unsigned_abs().into()),
                    &mut cx.net_effects,
                );
            }
            return;
        }
        let at = self.rng.below(self.members_max as u64) as usize;
        let mut member = if at < self.members.len() { self.members.swap_remove(at) } else { self.new_member() };
        if self.take_turn(&mut member, cx) {
            self.members.push(member);
        }
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        for (tag, response) in self.connections.handle(input, &mut cx.net_effects) {
            match (tag, response) {
                (Some(number), ResponseBody::ConsumerGroupHeartbeat(it)) => self.on_heartbeat(number, &it, cx),
                (Some(node), ResponseBody::ConsumerGroupDescribe(it)) => {
                    let is_coordinator = |code| code == 0 || code == ErrorCode::GroupIdNotFound.code();
                    if it.groups.iter().any(|group| group.group_id == self.group && is_coordinator(group.error_code)) {
                        self.node = node as i32;
                    }
                }
                _ => {}
            }
        }
    }

    fn completed(&mut self, call: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program makes no calls, but {call:?} completed");
    }

    fn drain(&mut self) {
        self.is_draining = true;
    }

    fn idle(&self) -> bool {
        self.is_draining
    }

    fn waiting_for(&self) -> String {
        "nothing".to_owned()
    }
}
