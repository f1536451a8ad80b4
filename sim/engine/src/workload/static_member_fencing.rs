//! Repeatedly replaces a static member (KIP-345) with a new one that has the same instance id.
//!
//! The replaced member keeps committing offsets, and every coordinator must fence it, also after a failover. The group
//! has no other members, so no rebalance causes the replacement to be persisted as a side effect.
//!
//! The workload also fetches the group's offsets from random brokers, including stale coordinators. It does the same
//! for a standalone consumer, which commits once without joining a group.

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_protocol::kafka::{ErrorCode, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::raw_connections::RawConnections;
use super::raw_member::{
    COMMIT_VERSION, FETCH_VERSION, JOIN_VERSION, RawMember, coordinator, find_coordinator, offset_fetch,
};
use crate::scenario::GroupSpec;
use crate::workload::program::{Program, WorkloadContext};

/// The sender of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Sender {
    /// No member: the request is FindCoordinator.
    CoordinatorLookup,
    Member,
    /// The member that was replaced.
    Fenced,
    /// A client that fetches committed offsets.
    OffsetFetcher,
    /// The standalone consumer, which commits.
    Standalone,
}

#[derive(Debug)]
pub(super) struct StaticMemberFencing {
    spec: GroupSpec,
    group: String,
    brokers: u32,
    config: Config,
    rng: Rng,
    connections: RawConnections<Sender>,
    /// The connection on which a member request or a coordinator lookup is pending.
    pending_conn: Option<u64>,
    coordinator: Option<i32>,
    member: RawMember,
    fenced: Option<RawMember>,
    /// The standalone consumer, and whether its commit has succeeded.
    standalone: (RawMember, bool),
    /// The last offset committed. Each commit uses a new offset.
    offset: i64,
    draining: bool,
}

impl StaticMemberFencing {
    pub(super) fn new(spec: GroupSpec, group: u32, brokers: u32, config: Config, rng: Rng) -> Self {
        let standalone = (RawMember::new(format!("reader-{group}"), 0, 0), false);
        let group = format!("twins-{group}");
        let member = Self::new_member(&spec, &group);
        Self {
            spec,
            group,
            brokers,
            config,
            rng,
            connections: RawConnections::new(),
            pending_conn: None,
            coordinator: None,
            member,
            fenced: None,
            standalone,
            offset: 0,
            draining: false,
        }
    }

    fn new_member(spec: &GroupSpec, group: &str) -> RawMember {
        let millis = |micros: u64| (micros / 1_000) as i32;
        let consumer = RawMember::new(group.to_owned(), millis(spec.session), millis(spec.rebalance));
        RawMember { instance: Some("twin".to_owned()), ..consumer }
    }

    /// Draws the next request of the current or the replaced member.
    fn next_member_request(&mut self, cx: &WorkloadContext<'_>) -> (Sender, i16, tidelog_protocol::kafka::RequestBody) {
        self.offset += 1;
        let topic_partition = self.rng.pick(&cx.shared.partitions()).cloned();
        let chance = self.rng.below(1_000);
        if let Some((fenced, topic_partition)) = self.fenced.as_ref().zip(topic_partition.clone())
            && chance < 200
        {
            return (Sender::Fenced, COMMIT_VERSION, fenced.commit(topic_partition, self.offset));
        }
        let (version, body) = match &self.member {
            member if member.generation < 0 => (JOIN_VERSION, member.join()),
            member if !member.assigned => (5, member.sync()),
            member if chance < 400 => (4, member.heartbeat()),
            member if chance < 900 && topic_partition.is_some() => {
                (COMMIT_VERSION, member.commit(topic_partition.unwrap_or_default(), self.offset))
            }
            member => {
                self.fenced = Some(member.clone());
                self.member = Self::new_member(&self.spec, &self.group);
                (JOIN_VERSION, self.member.join())
            }
        };
        (Sender::Member, version, body)
    }

    fn handle_member_response(&mut self, sender: Sender, response: &ResponseBody) {
        let error = match sender {
            Sender::Fenced => self.fenced.as_mut().map(|fenced| fenced.handle_response(response)),
            Sender::Member | Sender::CoordinatorLookup | Sender::OffsetFetcher | Sender::Standalone => {
                Some(self.member.handle_response(response))
            }
        };
        match error {
            Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) => self.coordinator = None,
            Some(ErrorCode::None) | None => {}
            // The member was removed, and rejoins with the same instance id.
            Some(ErrorCode::UnknownMemberId) if sender == Sender::Member => {
                self.member = Self::new_member(&self.spec, &self.group);
            }
            Some(_) if sender == Sender::Member => self.member.generation = -1,
            Some(_) => {}
        }
    }
}

impl Program for StaticMemberFencing {
    fn label(&self) -> String {
        "static members".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn restarted(&mut self, _incarnation: u64) -> Config {
        self.connections.reset();
        self.pending_conn = None;
        self.config.clone()
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if self.draining {
            return;
        }
        cx.wake = Some(cx.now + self.rng.between(1, 2 * self.spec.pause));
        if self.rng.per_mille(500) {
            let node = self.rng.between(1, u64::from(self.brokers)) as i32;
            let conn = self.connections.get_or_open(node, &mut cx.net_effects);
            let topic_partition = self.rng.pick(&cx.shared.partitions()).cloned().filter(|_| !self.standalone.1);
            let (sender, version, body) = match topic_partition {
                Some(topic_partition) => {
                    self.offset += 1;
                    (Sender::Standalone, COMMIT_VERSION, self.standalone.0.commit(topic_partition, self.offset))
                }
                None if self.rng.per_mille(500) => {
                    (Sender::OffsetFetcher, FETCH_VERSION, offset_fetch(&self.standalone.0.group))
                }
                None => (Sender::OffsetFetcher, FETCH_VERSION, offset_fetch(&self.group)),
            };
            self.connections.send(conn, version, &body, sender, &mut cx.net_effects);
        }
        if self.pending_conn.is_some() {
            // Eventually abandon a request that gets no response.
            if self.rng.per_mille(30) {
                self.connections.all().into_iter().for_each(|conn| self.connections.close(conn, &mut cx.net_effects));
                (self.coordinator, self.pending_conn) = (None, None);
            }
            return;
        }
        let (node, (sender, version, body)) = match self.coordinator {
            Some(node) => (node, self.next_member_request(cx)),
            None => {
                let node = self.rng.between(1, u64::from(self.brokers)) as i32;
                (node, (Sender::CoordinatorLookup, 6, find_coordinator(&self.group)))
            }
        };
        let conn = self.connections.get_or_open(node, &mut cx.net_effects);
        self.connections.send(conn, version, &body, sender, &mut cx.net_effects);
        self.pending_conn = Some(conn);
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        self.pending_conn = self
            .pending_conn
            .filter(|pending_conn| !matches!(input, Input::Disconnected { conn } if conn == *pending_conn));
        for (sender, body) in self.connections.handle(input, &mut cx.net_effects) {
            match sender {
                Sender::OffsetFetcher => continue,
                Sender::Standalone => {
                    self.standalone.1 |= self.standalone.0.handle_response(&body) == ErrorCode::None;
                    continue;
                }
                Sender::CoordinatorLookup | Sender::Member | Sender::Fenced => {}
            }
            self.pending_conn = None;
            match (sender, body) {
                (Sender::CoordinatorLookup, ResponseBody::FindCoordinator(response)) => {
                    self.coordinator = coordinator(&response)
                }
                (sender, response) => self.handle_member_response(sender, &response),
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
