//! A liveness check in which a new member must get its assignment although other members stall the rebalance as long as
//! they can.
//!
//! One member requests an id and never joins, one disconnects before it receives its id, and the group leader never
//! sends SyncGroup. Once assigned, the new member sends only commits for longer than its session timeout, and must
//! remain in the group.

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::raw_connections::RawConnections;
use super::raw_member::{
    COMMIT_VERSION, JOIN_VERSION, JOIN_WITHOUT_ID_VERSION, RawMember, coordinator, find_coordinator,
};
use crate::scenario::SECOND;
use crate::workload::program::{Program, WorkloadContext};

/// The rebalance timeout, in milliseconds. It limits the wait for a missing JoinGroup or SyncGroup.
const REBALANCE_MS: i32 = 2_000;
/// The session timeout of the new member, in milliseconds.
const SESSION_MS: i32 = 2_000;
/// The timeout of the stalling members, in milliseconds. The check fails if the coordinator waits for it.
const LONG_TIMEOUT_MS: i32 = 120_000;
/// The interval between commits, in microseconds. All [`COMMITS`] together outlast the session timeout.
const COMMIT_EVERY: u64 = SECOND / 2;
const COMMITS: u32 = 7;
/// The interval between steps of the stalling members, in microseconds.
const STEP: u64 = SECOND / 10;

/// The sender of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Sender {
    /// No member: the request is FindCoordinator.
    CoordinatorLookup,
    /// Becomes the group leader and never sends SyncGroup.
    SilentLeader,
    /// Requests a member id and never uses it.
    PendingMember,
    /// Joins and disconnects before the response.
    DisconnectedMember,
    NewMember,
}

/// The action at the next wake-up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Next {
    Find,
    /// Close the connection of the disconnecting member, and let the new member join.
    JoinNewMember,
    /// Let the silent leader rejoin.
    RejoinLeader,
    Commit,
    /// Wait for a response.
    Nothing,
    Done,
}

#[derive(Debug)]
pub(super) struct StalledRebalance {
    brokers: u32,
    config: Config,
    rng: Rng,
    connections: RawConnections<Sender>,
    next: Next,
    attempt: u32,
    coordinator: i32,
    silent_leader: RawMember,
    consumer: RawMember,
    disconnected_conn: u64,
    commits: u32,
    /// The generation in which the new member, as leader, rejoined with unchanged metadata. That must start a new
    /// generation.
    rejoined_generation: Option<i32>,
}

impl StalledRebalance {
    pub(super) fn new(brokers: u32, config: Config, rng: Rng) -> Self {
        let placeholder = RawMember::new(String::new(), 0, 0);
        Self {
            brokers,
            config,
            rng,
            connections: RawConnections::new(),
            next: Next::Find,
            attempt: 0,
            coordinator: 0,
            silent_leader: placeholder.clone(),
            consumer: placeholder,
            disconnected_conn: 0,
            commits: 0,
            rejoined_generation: None,
        }
    }

    /// Restarts the sequence with a new group, after an unexpected response.
    fn start_over(&mut self, cx: &mut WorkloadContext<'_>) {
        self.connections.all().into_iter().for_each(|conn| self.connections.close(conn, &mut cx.net_effects));
        self.attempt += 1;
        let group = format!("newcomers-{}", self.attempt);
        self.silent_leader = RawMember::new(group.clone(), LONG_TIMEOUT_MS, REBALANCE_MS);
        self.consumer = RawMember::new(group, SESSION_MS, REBALANCE_MS);
        (self.commits, self.rejoined_generation, self.next) = (0, None, Next::Find);
        cx.wake = Some(cx.now + STEP);
    }

    /// Sends the next request of `sender` on a new connection.
    fn send_as(&mut self, sender: Sender, cx: &mut WorkloadContext<'_>) {
        let conn = self.connections.open(self.coordinator, &mut cx.net_effects);
        let (version, body) = match sender {
            Sender::CoordinatorLookup => (6, find_coordinator(&self.consumer.group)),
            Sender::SilentLeader => (JOIN_VERSION, self.silent_leader.join()),
            Sender::PendingMember | Sender::DisconnectedMember => {
                let version = if sender == Sender::DisconnectedMember { JOIN_WITHOUT_ID_VERSION } else { JOIN_VERSION };
                (version, RawMember::new(self.silent_leader.group.clone(), LONG_TIMEOUT_MS, LONG_TIMEOUT_MS).join())
            }
            Sender::NewMember
                if self.consumer.generation < 0 || self.rejoined_generation == Some(self.consumer.generation) =>
            {
                (JOIN_VERSION, self.consumer.join())
            }
            Sender::NewMember if !self.consumer.assigned => (5, self.consumer.sync()),
            Sender::NewMember if self.commits < COMMITS => {
                let topic_partitions = cx.shared.partitions();
                let topic_partition =
                    self.rng.pick(&topic_partitions).cloned().expect("topics exist after the faults have ended");
                (COMMIT_VERSION, self.consumer.commit(topic_partition, i64::from(self.commits)))
            }
            Sender::NewMember => (5, self.consumer.leave()),
        };
        if sender == Sender::DisconnectedMember {
            self.disconnected_conn = conn;
        }
        self.connections.send(conn, version, &body, sender, &mut cx.net_effects);
    }

    fn after(&mut self, pause: u64, next: Next, cx: &mut WorkloadContext<'_>) {
        (self.next, cx.wake) = (next, Some(cx.now + pause));
    }

    fn on_response(&mut self, sender: Sender, response: &ResponseBody, cx: &mut WorkloadContext<'_>) {
        match (sender, response) {
            (Sender::CoordinatorLookup, ResponseBody::FindCoordinator(lookup)) => match coordinator(lookup) {
                Some(node) => {
                    self.coordinator = node;
                    self.send_as(Sender::SilentLeader, cx);
                }
                None => self.start_over(cx),
            },
            (Sender::SilentLeader, response) => match self.silent_leader.handle_response(response) {
                ErrorCode::MemberIdRequired => self.send_as(Sender::SilentLeader, cx),
                // The leader is alone in the first generation. In the second it stays silent.
                ErrorCode::None if self.consumer.id.is_empty() => self.send_as(Sender::PendingMember, cx),
                ErrorCode::None => {}
                _ => self.start_over(cx),
            },
            (Sender::PendingMember, _) => {
                self.send_as(Sender::DisconnectedMember, cx);
                self.after(STEP, Next::JoinNewMember, cx);
            }
            (Sender::NewMember, response) => self.on_new_member_response(response, cx),
            // The disconnecting member was meant to be gone before its response arrived.
            (Sender::DisconnectedMember | Sender::CoordinatorLookup, _) => self.start_over(cx),
        }
    }

    fn on_new_member_response(&mut self, response: &ResponseBody, cx: &mut WorkloadContext<'_>) {
        let before = self.consumer.generation;
        match (self.consumer.handle_response(response), response) {
            (ErrorCode::MemberIdRequired, _) => {
                self.send_as(Sender::NewMember, cx);
                self.after(STEP, Next::RejoinLeader, cx);
            }
            (ErrorCode::None, ResponseBody::JoinGroup(_))
                if self.rejoined_generation == Some(self.consumer.generation) =>
            {
                self.start_over(cx);
            }
            (ErrorCode::None, ResponseBody::JoinGroup(_)) => self.send_as(Sender::NewMember, cx),
            (ErrorCode::None, ResponseBody::SyncGroup(_)) if self.rejoined_generation.is_none() => {
                self.rejoined_generation = Some(before);
                self.send_as(Sender::NewMember, cx);
            }
            (ErrorCode::None, ResponseBody::SyncGroup(_)) => self.after(COMMIT_EVERY, Next::Commit, cx),
            (ErrorCode::None, ResponseBody::OffsetCommit(_)) => {
                self.commits += 1;
                self.after(COMMIT_EVERY, Next::Commit, cx);
            }
            (ErrorCode::None, _) => self.next = Next::Done,
            // The coordinator has removed the silent leader.
            (ErrorCode::RebalanceInProgress, ResponseBody::SyncGroup(_)) => {
                self.consumer.generation = -1;
                self.send_as(Sender::NewMember, cx);
            }
            _ => self.start_over(cx),
        }
    }
}

impl Program for StalledRebalance {
    fn label(&self) -> String {
        "group members".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        match std::mem::replace(&mut self.next, Next::Nothing) {
            Next::Find if self.attempt == 0 => self.start_over(cx),
            Next::Find => {
                self.coordinator = self.rng.between(1, u64::from(self.brokers)) as i32;
                self.send_as(Sender::CoordinatorLookup, cx);
            }
            Next::JoinNewMember => {
                self.connections.close(self.disconnected_conn, &mut cx.net_effects);
                self.send_as(Sender::NewMember, cx);
            }
            Next::RejoinLeader => self.send_as(Sender::SilentLeader, cx),
            Next::Commit => self.send_as(Sender::NewMember, cx),
            Next::Nothing => {}
            Next::Done => self.next = Next::Done,
        }
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        if matches!(input, Input::Disconnected { conn } if self.connections.all().contains(&conn)) {
            return self.start_over(cx);
        }
        for (sender, response) in self.connections.handle(input, &mut cx.net_effects) {
            self.on_response(sender, &response, cx);
        }
    }

    fn completed(&mut self, call: CallId, _result: Result<Outcome, Failure>, _cx: &mut WorkloadContext<'_>) {
        panic!("a raw program has no Kafka client that could complete {call:?}");
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.next == Next::Done
    }

    fn waiting_for(&self) -> String {
        let RawMember { group, generation, .. } = &self.consumer;
        format!(
            "its assignment in group {group}, or has lost its membership (generation {generation}, {} commits)",
            self.commits
        )
    }
}
