//! Consumer group members that misuse the protocol in ways that no client library does.
//!
//! In a group of their own, they disconnect before they receive a member id, skip SyncGroup, share instance ids, keep
//! using old generations, and send requests to former coordinators. In some runs they also change their subscription
//! without leaving the group. The workload checks nothing itself: [`tidelog_properties::ConsumerGroups`] checks the
//! responses.
//!
//! Such a group seldom finishes a rebalance. The [`stubborn`] members of another group follow the protocol, so that it
//! passes through all phases quickly, except that each has one [`Habit`].

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::raw_connections::RawConnections;
use super::raw_member::{
    COMMIT_VERSION, FETCH_VERSION, JOIN_VERSION, RawMember, coordinator, find_coordinator, offset_fetch,
};
use super::subscriptions::Subscriptions;
use crate::random::streams;
use crate::scenario::{GroupSpec, SECOND, Scenario};
use crate::workload::program::{Program, WorkloadContext, client_config};

const FIND_VERSION: i16 = 6;
/// The number of instance ids that the static members share.
const INSTANCE_IDS: u64 = 2;
/// In every second period of this length, no stubborn member restarts or leaves, so only a timer ends a stalled phase.
const CALM_PERIOD: u64 = 4 * SECOND;

/// The purpose of a request.
#[derive(Debug)]
enum Purpose {
    Coordinator,
    Offsets,
    /// A request of the member with this number.
    Member(u64),
}

/// How a stubborn member departs from the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Habit {
    /// It sends only heartbeats once it has an assignment.
    NeverRejoins,
    /// It sends heartbeats in place of SyncGroup.
    NeverSyncs,
    /// It sends nothing once it has an assignment.
    Vanishes,
    /// It is static, and restarts in every phase of a rebalance. As the group leader it soon leaves.
    Restarts,
    /// It sometimes leaves the group.
    Leaves,
}

#[derive(Debug)]
struct Member {
    number: u64,
    habit: Option<Habit>,
    consumer: RawMember,
    conn: Option<u64>,
    request_pending: bool,
}

#[derive(Debug)]
pub(super) struct MisbehavingMembers {
    spec: GroupSpec,
    group: String,
    brokers: u32,
    config: Config,
    rng: Rng,
    /// The source of random subscriptions, if the members have any.
    subscriptions: Option<(Subscriptions, Rng)>,
    connections: RawConnections<Purpose>,
    coordinator: Option<i32>,
    members: Vec<Member>,
    /// The number of the most recently added member.
    last_number: u64,
    /// The last offset committed. Each commit uses a new offset.
    offset: i64,
    is_stubborn: bool,
    draining: bool,
}

/// Creates the stubborn members, if the run has them.
pub(super) fn stubborn(scenario: &Scenario) -> Option<Box<dyn Program>> {
    let first = scenario.groups.first()?;
    if !scenario.variations.stubborn_clients {
        return None;
    }
    let mut rng = Rng::stream(scenario.seed, &[streams::TIMERS, 2]);
    let config = client_config(scenario, "strays", &mut rng);
    let spec = GroupSpec { strays: 3, session: 2 * SECOND, rebalance: SECOND, pause: SECOND / 12, ..first.clone() };
    let members = MisbehavingMembers::new(scenario, 0, config, rng);
    Some(Box::new(MisbehavingMembers {
        spec,
        group: "stubborn".to_owned(),
        subscriptions: None,
        is_stubborn: true,
        ..members
    }))
}

impl Member {
    /// Draws the next request of a stubborn member, with its version. `None` means that it stops for good.
    fn follow_habit(&self, habit: Habit, leaves: bool) -> Option<(i16, RequestBody)> {
        let consumer = &self.consumer;
        Some(match habit {
            _ if consumer.generation < 0 => (JOIN_VERSION, consumer.join()),
            Habit::NeverSyncs => (4, consumer.heartbeat()),
            _ if !consumer.assigned => (5, consumer.sync()),
            Habit::Vanishes => return None,
            Habit::Leaves if leaves => (5, consumer.leave()),
            Habit::Restarts if leaves && !consumer.members.is_empty() => (5, consumer.leave()),
            _ => (4, consumer.heartbeat()),
        })
    }
}

impl MisbehavingMembers {
    pub(super) fn new(scenario: &Scenario, group: u32, config: Config, rng: Rng) -> Self {
        let (spec, brokers) = (scenario.groups[group as usize].clone(), scenario.brokers);
        let subscriptions = Some(Subscriptions::new(scenario, group)).filter(Subscriptions::change);
        let subscriptions =
            subscriptions.zip(Some(Rng::stream(scenario.seed, &[streams::SUBSCRIPTIONS, group.into()])));
        let group = format!("strays-{group}");
        let (connections, members) = (RawConnections::new(), Vec::new());
        Self {
            spec,
            group,
            brokers,
            config,
            rng,
            subscriptions,
            connections,
            coordinator: None,
            members,
            last_number: 0,
            offset: 0,
            is_stubborn: false,
            draining: false,
        }
    }

    fn any_broker(&mut self) -> i32 {
        self.rng.between(1, u64::from(self.brokers)) as i32
    }

    fn add_members(&mut self) {
        while self.members.len() < self.spec.strays as usize {
            self.last_number += 1;
            let millis = |micros: u64| (micros / 1_000) as i32;
            let (session, rebalance) = (millis(self.spec.session), millis(self.spec.rebalance));
            let mut consumer = RawMember::new(self.group.clone(), session, rebalance);
            consumer.instance = self.rng.per_mille(400).then(|| format!("name-{}", self.rng.below(INSTANCE_IDS)));
            consumer.topics = self.subscriptions.as_mut().map(|(topics, rng)| topics.any(rng));
            let habit = self.is_stubborn.then(|| self.draw_habit());
            if let Some(habit) = habit {
                // The lowest member id leads the group, and this one should seldom do so.
                consumer.instance = (habit == Habit::Restarts).then(|| format!("static-{}", self.last_number));
            }
            self.members.push(Member { number: self.last_number, habit, consumer, conn: None, request_pending: false });
        }
    }

    /// A member that restarts never ends, so there is only one.
    fn draw_habit(&mut self) -> Habit {
        use Habit::{Leaves, NeverRejoins, NeverSyncs, Restarts, Vanishes};
        if self.members.iter().all(|member| member.habit != Some(Restarts)) {
            return Restarts;
        }
        [Leaves, Leaves, Leaves, NeverRejoins, NeverSyncs, Vanishes][self.rng.below(6) as usize]
    }

    fn send_habitual_request(&mut self, coordinator: i32, cx: &mut WorkloadContext<'_>) {
        let at = self.rng.below(self.members.len() as u64) as usize;
        let member = &mut self.members[at];
        let Some(habit) = member.habit else { return };
        // The wait for the leader's assignment is the shortest phase.
        let awaits_assignment = member.consumer.generation >= 0 && !member.consumer.assigned;
        let is_calm = cx.now / CALM_PERIOD % 2 == 1;
        let restarts =
            habit == Habit::Restarts && !is_calm && self.rng.per_mille(if awaits_assignment { 300 } else { 50 });
        if restarts {
            (member.consumer.id, member.consumer.generation) = (String::new(), -1);
        }
        // A coordinator that has lost power never responds.
        if restarts || (member.request_pending && self.rng.per_mille(20)) {
            member.conn.take().into_iter().for_each(|conn| self.connections.close(conn, &mut cx.net_effects));
        } else if member.request_pending {
            return;
        }
        match member.follow_habit(habit, !is_calm && self.rng.per_mille(200)) {
            Some((version, body)) => self.send(at, coordinator, version, &body, cx),
            None => drop(self.members.swap_remove(at)),
        }
    }

    fn send(&mut self, at: usize, coordinator: i32, version: i16, body: &RequestBody, cx: &mut WorkloadContext<'_>) {
        let Member { number, conn, request_pending, .. } = &mut self.members[at];
        let known = conn.filter(|conn| self.connections.all().contains(conn));
        let conn_id = known.unwrap_or_else(|| self.connections.open(coordinator, &mut cx.net_effects));
        (*conn, *request_pending) = (Some(conn_id), true);
        self.connections.send(conn_id, version, body, Purpose::Member(*number), &mut cx.net_effects);
    }

    /// Lets a random member send a request, whether or not it is valid in the member's state.
    fn send_random_request(&mut self, coordinator: i32, cx: &mut WorkloadContext<'_>) {
        let at = self.rng.below(self.members.len() as u64) as usize;
        let chance = self.rng.below(1_000);
        let topic_partitions = cx.shared.partitions();
        let Some(topic_partition) = self.rng.pick(&topic_partitions).cloned() else { return };
        let Member { consumer, conn, request_pending, .. } = &mut self.members[at];
        if *request_pending {
            // A member may disconnect while its request is pending, without leaving the group.
            if chance < 50 {
                conn.take().into_iter().for_each(|conn| self.connections.close(conn, &mut cx.net_effects));
                self.members.swap_remove(at);
            }
            return;
        }
        let (version, body) = match chance {
            0..30 => {
                self.members.swap_remove(at);
                return;
            }
            // Older versions have no instance ids, and admit a member without first assigning it an id.
            _ if consumer.generation < 0 && consumer.id.is_empty() => {
                let oldest = if consumer.instance.is_some() { 5 } else { 1 };
                (self.rng.between(oldest, JOIN_VERSION as u64) as i16, consumer.join())
            }
            _ if consumer.generation < 0 => (JOIN_VERSION, consumer.join()),
            30..60 => {
                consumer.topics = self.subscriptions.as_mut().map(|(topics, rng)| topics.any(rng));
                (JOIN_VERSION, consumer.join())
            }
            _ if !consumer.assigned && chance < 800 => (5, consumer.sync()),
            60..400 => (4, consumer.heartbeat()),
            400..430 => (5, consumer.leave()),
            _ => {
                self.offset += 1;
                // Sometimes commit with the previous generation, like a member that has missed a rebalance.
                let behind = i32::from(chance > 900 && consumer.generation > 1);
                let generation = consumer.generation - behind;
                (COMMIT_VERSION, RawMember { generation, ..consumer.clone() }.commit(topic_partition, self.offset))
            }
        };
        self.send(at, coordinator, version, &body, cx);
    }

    fn handle_member_response(&mut self, number: u64, response: &ResponseBody) {
        let Some(member) = self.members.iter_mut().find(|member| member.number == number) else { return };
        member.request_pending = false;
        let ignores_error = !self.is_stubborn && self.rng.per_mille(600);
        match member.consumer.handle_response(response) {
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
                self.coordinator = None;
                member.conn = None;
            }
            ErrorCode::UnknownMemberId if member.habit.is_some_and(|habit| habit != Habit::Restarts) => {
                self.members.retain(|member| member.number != number);
            }
            ErrorCode::RebalanceInProgress if member.habit == Some(Habit::NeverRejoins) && member.consumer.assigned => {
            }
            // The member either ignores the error or rejoins.
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId if !ignores_error => {
                (member.consumer.id, member.consumer.generation) = (String::new(), -1);
            }
            ErrorCode::IllegalGeneration | ErrorCode::RebalanceInProgress if !ignores_error => {
                member.consumer.generation = -1
            }
            _ => {}
        }
    }
}

impl Program for MisbehavingMembers {
    fn label(&self) -> String {
        "misbehaving members".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn restarted(&mut self, _incarnation: u64) -> Config {
        self.connections.reset();
        self.members.clear();
        self.config.clone()
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.draining {
            return;
        }
        self.add_members();
        if self.coordinator.is_none() || self.rng.per_mille(20) {
            let node = self.any_broker();
            let conn = self.connections.get_or_open(node, &mut cx.net_effects);
            self.connections.send(
                conn,
                FIND_VERSION,
                &find_coordinator(&self.group),
                Purpose::Coordinator,
                &mut cx.net_effects,
            );
        }
        if !self.is_stubborn && self.rng.per_mille(200) {
            // A former coordinator may not know yet that it was replaced.
            let node = self.any_broker();
            let body = offset_fetch(&self.group);
            let conn = self.connections.get_or_open(node, &mut cx.net_effects);
            self.connections.send(conn, FETCH_VERSION, &body, Purpose::Offsets, &mut cx.net_effects);
        }
        match self.coordinator {
            Some(coordinator) if self.is_stubborn => self.send_habitual_request(coordinator, cx),
            Some(coordinator) => self.send_random_request(coordinator, cx),
            None => {}
        }
        cx.wake = Some(cx.now + self.rng.between(1, self.spec.pause));
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        let gone = match &input {
            Input::Disconnected { conn } => Some(*conn),
            _ => None,
        };
        for member in self.members.iter_mut().filter(|member| gone.is_some() && member.conn == gone) {
            (member.conn, member.request_pending) = (None, false);
            if self.is_stubborn {
                self.coordinator = None;
            }
        }
        for (purpose, body) in self.connections.handle(input, &mut cx.net_effects) {
            match (purpose, body) {
                (Purpose::Coordinator, ResponseBody::FindCoordinator(response)) => {
                    self.coordinator = coordinator(&response)
                }
                (Purpose::Member(number), response) => self.handle_member_response(number, &response),
                (Purpose::Offsets, _) => {}
                (purpose, response) => panic!("unexpected response to a request for {purpose:?}: {response:?}"),
            }
        }
    }

    fn completed(&mut self, call: CallId, _result: Result<Outcome, Failure>, _cx: &mut WorkloadContext<'_>) {
        panic!("a raw program has no Kafka client that could complete {call:?}");
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining
    }

    fn waiting_for(&self) -> String {
        "nothing".to_owned()
    }
}
