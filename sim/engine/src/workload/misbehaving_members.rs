//! Consumer group members that misuse the protocol in ways that no client library does.
//!
//! In a group of their own, they disconnect before they receive a member id, skip SyncGroup, share instance ids, keep
//! using old generations, and send requests to former coordinators. In some runs they also change their subscription
//! without leaving the group. The workload checks nothing itself: [`tidelog_properties::ConsumerGroups`] checks the
//! responses.
//!
//! Such a group seldom finishes a rebalance. The [`stubborn`] members of another group follow the protocol, so that it
//! passes through all phases quickly, except that each has one [`Habit`].

use std::pin::pin;

use futures_util::future::{Either, select};
use tidelog_client::Config;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::process::{Connection, InFlight, Process, Workload};
use super::raw_member::{
    COMMIT_VERSION, FETCH_VERSION, FIND_VERSION, JOIN_VERSION, RawMember, coordinator, find_coordinator, offset_fetch,
};
use super::subscriptions::Subscriptions;
use crate::random::streams;
use crate::scenario::{GroupSpec, SECOND, Scenario};
use crate::workload::program::{Program, client_config};

/// The number of instance ids that the static members share.
const INSTANCE_IDS: u64 = 2;
/// In every second period of this length, no stubborn member restarts or leaves, so only a timer ends a stalled phase.
const CALM_PERIOD: u64 = 4 * SECOND;

/// The requests whose responses the workload reads. Each has the number of its member, except FindCoordinator.
type Requests = InFlight<Option<u64>, Option<ResponseBody>>;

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
    conn: Option<Connection>,
    request_pending: bool,
}

struct MisbehavingMembers {
    spec: GroupSpec,
    group: String,
    brokers: u32,
    rng: Rng,
    /// The source of random subscriptions, if the members have any.
    subscriptions: Option<(Subscriptions, Rng)>,
    coordinator: Option<i32>,
    members: Vec<Member>,
    /// The number of the most recently added member.
    last_number: u64,
    /// The last offset committed. Each commit uses a new offset.
    offset: i64,
    is_stubborn: bool,
}

/// Creates the members that misbehave beside the scenario's group with index `group`.
pub(super) fn workload(scenario: &Scenario, group: u32, config: Config, rng: Rng) -> Box<Workload> {
    MisbehavingMembers::new(scenario, group, rng).into_workload(config)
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
    let members = MisbehavingMembers {
        spec,
        group: "stubborn".to_owned(),
        subscriptions: None,
        is_stubborn: true,
        ..MisbehavingMembers::new(scenario, 0, rng)
    };
    Some(members.into_workload(config))
}

impl Member {
    fn send(&mut self, coordinator: i32, version: i16, body: &RequestBody, process: &Process, requests: &mut Requests) {
        let conn = self.conn.get_or_insert_with(|| process.connect(coordinator));
        requests.push(Some(self.number), conn.request(version, body));
        self.request_pending = true;
    }

    fn disconnect(&mut self) {
        if let Some(conn) = self.conn.take() {
            conn.close();
        }
    }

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
    fn new(scenario: &Scenario, group: u32, rng: Rng) -> Self {
        let subscriptions = Some(Subscriptions::new(scenario, group)).filter(Subscriptions::change);
        let subscription_rng = Rng::stream(scenario.seed, &[streams::SUBSCRIPTIONS, group.into()]);
        Self {
            spec: scenario.groups[group as usize].clone(),
            group: format!("strays-{group}"),
            brokers: scenario.brokers,
            rng,
            subscriptions: subscriptions.zip(Some(subscription_rng)),
            coordinator: None,
            members: Vec::new(),
            last_number: 0,
            offset: 0,
            is_stubborn: false,
        }
    }

    fn into_workload(self, config: Config) -> Box<Workload> {
        let pause = self.spec.pause;
        Workload::new("misbehaving members", config, self, Self::run).until_draining().with_turns(pause)
    }

    async fn run(&mut self, process: Process) {
        self.members.clear();
        let mut requests = Requests::new();
        while !process.is_draining() {
            self.add_members();
            if self.coordinator.is_none() || self.rng.per_mille(20) {
                let conn = process.connection_to(self.any_broker());
                requests.push(None, conn.request(FIND_VERSION, &find_coordinator(&self.group)));
            }
            if !self.is_stubborn && self.rng.per_mille(200) {
                // A former coordinator may not know yet that it was replaced.
                process.connection_to(self.any_broker()).request(FETCH_VERSION, &offset_fetch(&self.group));
            }
            match self.coordinator {
                Some(coordinator) if self.is_stubborn => {
                    self.send_habitual_request(coordinator, &process, &mut requests)
                }
                Some(coordinator) => self.send_random_request(coordinator, &process, &mut requests),
                None => {}
            }
            self.pause(&process, &mut requests).await;
        }
    }

    /// Handles responses and lost connections until the next turn.
    async fn pause(&mut self, process: &Process, requests: &mut Requests) {
        let mut pause = process.rest(self.rng.between(1, self.spec.pause));
        loop {
            let exchange = match select(process.disconnection(), pin!(requests.next_before(&mut pause))).await {
                Either::Left(_) => {
                    self.forget_lost_connections();
                    continue;
                }
                Either::Right((exchange, _)) => exchange,
            };
            match exchange {
                Some((Some(number), Some(response))) => self.handle_member_response(number, &response),
                Some((None, Some(ResponseBody::FindCoordinator(response)))) => {
                    self.coordinator = coordinator(&response)
                }
                Some(_) => {}
                None => return,
            }
        }
    }

    fn forget_lost_connections(&mut self) {
        for member in &mut self.members {
            if member.conn.take_if(|conn| !conn.is_open()).is_some() {
                member.request_pending = false;
                if self.is_stubborn {
                    self.coordinator = None;
                }
            }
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

    fn send_habitual_request(&mut self, coordinator: i32, process: &Process, requests: &mut Requests) {
        let at = self.rng.below(self.members.len() as u64) as usize;
        let member = &mut self.members[at];
        let Some(habit) = member.habit else { return };
        // The wait for the leader's assignment is the shortest phase.
        let awaits_assignment = member.consumer.generation >= 0 && !member.consumer.assigned;
        let is_calm = process.time() / CALM_PERIOD % 2 == 1;
        let restarts =
            habit == Habit::Restarts && !is_calm && self.rng.per_mille(if awaits_assignment { 300 } else { 50 });
        if restarts {
            (member.consumer.id, member.consumer.generation) = (String::new(), -1);
        }
        // A coordinator that has lost power never responds.
        if restarts || (member.request_pending && self.rng.per_mille(20)) {
            member.disconnect();
        } else if member.request_pending {
            return;
        }
        match member.follow_habit(habit, !is_calm && self.rng.per_mille(200)) {
            Some((version, body)) => member.send(coordinator, version, &body, process, requests),
            None => drop(self.members.swap_remove(at)),
        }
    }

    /// Lets a random member send a request, whether or not it is valid in the member's state.
    fn send_random_request(&mut self, coordinator: i32, process: &Process, requests: &mut Requests) {
        let at = self.rng.below(self.members.len() as u64) as usize;
        let chance = self.rng.below(1_000);
        let topic_partitions = process.shared(|shared| shared.partitions());
        let Some(topic_partition) = self.rng.pick(&topic_partitions).cloned() else { return };
        let Member { consumer, request_pending, .. } = &mut self.members[at];
        if *request_pending {
            // A member may disconnect while its request is pending, without leaving the group.
            if chance < 50 {
                self.members.swap_remove(at).disconnect();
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
        self.members[at].send(coordinator, version, &body, process, requests);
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
