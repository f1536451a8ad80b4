//! Repeatedly replaces a static member (KIP-345) with a new one that has the same instance id.
//!
//! The replaced member keeps committing offsets, and every coordinator must fence it, also after a failover. The group
//! has no other members, so no rebalance causes the replacement to be persisted as a side effect.
//!
//! The workload also fetches the group's offsets from random brokers, including stale coordinators. It does the same
//! for a standalone consumer, which commits once without joining a group.

use tidelog_client::Config;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::process::{InFlight, Process, Workload};
use super::raw_member::{
    COMMIT_VERSION, FETCH_VERSION, FIND_VERSION, JOIN_VERSION, RawMember, coordinator, find_coordinator, offset_fetch,
};
use crate::scenario::{GroupSpec, Scenario};

/// The sender of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Sender {
    /// The current member.
    Member,
    /// The member that was replaced.
    Fenced,
    /// The standalone consumer, which commits.
    Standalone,
}

type Requests = InFlight<Sender, Option<ResponseBody>>;

struct StaticMemberFencing {
    spec: GroupSpec,
    group: String,
    brokers: u32,
    rng: Rng,
    coordinator: Option<i32>,
    member: RawMember,
    fenced: Option<RawMember>,
    standalone: RawMember,
    has_standalone_committed: bool,
    /// The last offset committed. Each commit uses a new offset.
    offset: i64,
}

/// Creates the members that run beside the scenario's group with index `nth`.
pub(super) fn workload(scenario: &Scenario, nth: u32, config: Config, rng: Rng) -> Box<Workload> {
    let spec = &scenario.groups[nth as usize];
    let group = format!("twins-{nth}");
    let members = StaticMemberFencing {
        spec: spec.clone(),
        member: new_member(spec, &group),
        group,
        brokers: scenario.brokers,
        rng,
        coordinator: None,
        fenced: None,
        standalone: RawMember::new(format!("reader-{nth}"), 0, 0),
        has_standalone_committed: false,
        offset: 0,
    };
    Workload::new("static members", config, members, StaticMemberFencing::run).until_draining().with_turns(spec.pause)
}

fn new_member(spec: &GroupSpec, group: &str) -> RawMember {
    let millis = |micros: u64| (micros / 1_000) as i32;
    let consumer = RawMember::new(group.to_owned(), millis(spec.session), millis(spec.rebalance));
    RawMember { instance: Some("twin".to_owned()), ..consumer }
}

impl StaticMemberFencing {
    async fn run(&mut self, process: Process) {
        let mut requests = Requests::new();
        while !process.is_draining() {
            let mut pause = process.rest(self.rng.between(1, 2 * self.spec.pause));
            if self.rng.per_mille(500) {
                self.commit_or_fetch_offsets(&process, &mut requests);
            }
            if requests.tags().all(|sender| *sender == Sender::Standalone) {
                self.send_member_request(&process, &mut requests);
            } else if self.rng.per_mille(30) {
                // Eventually abandon a request that gets no response.
                process.close_connections();
                self.coordinator = None;
            }
            while let Some((sender, response)) = requests.next_before(&mut pause).await {
                match response {
                    Some(ResponseBody::FindCoordinator(response)) => self.coordinator = coordinator(&response),
                    Some(response) => self.handle_response(sender, &response),
                    None => {}
                }
            }
        }
    }

    /// Sends any broker the standalone consumer's commit or, once that has succeeded, an OffsetFetch request.
    fn commit_or_fetch_offsets(&mut self, process: &Process, requests: &mut Requests) {
        let conn = process.connection_to(self.any_broker());
        match self.any_partition(process) {
            Some(topic_partition) if !self.has_standalone_committed => {
                self.offset += 1;
                let commit = self.standalone.commit(topic_partition, self.offset);
                requests.push(Sender::Standalone, conn.request(COMMIT_VERSION, &commit));
            }
            _ => {
                let group = if self.rng.per_mille(500) { &self.standalone.group } else { &self.group };
                conn.request(FETCH_VERSION, &offset_fetch(group));
            }
        }
    }

    fn send_member_request(&mut self, process: &Process, requests: &mut Requests) {
        let (node, (sender, version, body)) = match self.coordinator {
            Some(node) => (node, self.next_member_request(process)),
            None => (self.any_broker(), (Sender::Member, FIND_VERSION, find_coordinator(&self.group))),
        };
        requests.push(sender, process.connection_to(node).request(version, &body));
    }

    /// Draws the next request of the current or the replaced member.
    fn next_member_request(&mut self, process: &Process) -> (Sender, i16, RequestBody) {
        self.offset += 1;
        let topic_partition = self.any_partition(process);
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
                self.member = new_member(&self.spec, &self.group);
                (JOIN_VERSION, self.member.join())
            }
        };
        (Sender::Member, version, body)
    }

    fn handle_response(&mut self, sender: Sender, response: &ResponseBody) {
        let error = match sender {
            Sender::Member => self.member.handle_response(response),
            Sender::Fenced => self.fenced.as_mut().expect("a member was replaced").handle_response(response),
            Sender::Standalone => {
                self.has_standalone_committed |= self.standalone.handle_response(response) == ErrorCode::None;
                return;
            }
        };
        match (error, sender) {
            (ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable, _) => self.coordinator = None,
            (ErrorCode::None, _) | (_, Sender::Fenced) => {}
            // The member was removed, and rejoins with the same instance id.
            (ErrorCode::UnknownMemberId, _) => self.member = new_member(&self.spec, &self.group),
            _ => self.member.generation = -1,
        }
    }

    fn any_broker(&mut self) -> i32 {
        self.rng.between(1, u64::from(self.brokers)) as i32
    }

    fn any_partition(&mut self, process: &Process) -> Option<(String, i32)> {
        self.rng.pick(&process.shared(|shared| shared.partitions())).cloned()
    }
}
