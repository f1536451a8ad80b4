//! A liveness check in which a new member must get its assignment although other members stall the rebalance as long as
//! they can.
//!
//! One member requests an id and never joins, one disconnects before it receives its id, and the group leader never
//! sends SyncGroup. Once assigned, the new member sends only commits for longer than its session timeout, and must
//! remain in the group.

use std::pin::pin;

use futures_util::future::{Either, select};
use tidelog_client::Config;
use tidelog_protocol::kafka::{ErrorCode, RequestBody, ResponseBody};
use tidelog_protocol::rng::Rng;

use super::process::{Process, Workload};
use super::raw_member::{
    COMMIT_VERSION, FIND_VERSION, JOIN_VERSION, JOIN_WITHOUT_ID_VERSION, RawMember, coordinator, find_coordinator,
};
use crate::scenario::SECOND;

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

pub(super) fn workload(brokers: u32, config: Config, rng: Rng) -> Box<Workload> {
    Workload::new("group members", config, rng, async move |rng, process| run(process, brokers, rng).await)
}

/// Repeats the check with a new group after each unexpected response or lost connection.
async fn run(process: Process, brokers: u32, rng: &mut Rng) {
    for attempt in 1_u32.. {
        let name = format!("newcomers-{attempt}");
        process.waits_for(format!("its assignment in group {name}"));
        process.wait(STEP).await;
        let mut group = Group { process: &process, name, broker: rng.between(1, u64::from(brokers)) as i32 };
        if let Either::Left((Some(()), _)) = select(pin!(group.check(rng)), process.disconnection()).await {
            return;
        }
        process.close_connections();
    }
}

/// The group of one attempt. Its methods return `None` after an unexpected response.
struct Group<'a> {
    process: &'a Process,
    name: String,
    /// The coordinator, or any broker until the coordinator is known.
    broker: i32,
}

impl Group<'_> {
    async fn check(&mut self, rng: &mut Rng) -> Option<()> {
        let lookup = self.request(FIND_VERSION, &find_coordinator(&self.name)).await?;
        let ResponseBody::FindCoordinator(lookup) = lookup else { return None };
        self.broker = coordinator(&lookup)?;

        // The leader is alone in the first generation. In the second it stays silent.
        let mut leader = RawMember::new(self.name.clone(), LONG_TIMEOUT_MS, REBALANCE_MS);
        expect(ErrorCode::MemberIdRequired, self.join(&mut leader).await?)?;
        expect(ErrorCode::None, self.join(&mut leader).await?)?;
        self.add_absent_members().await?;

        let mut member = RawMember::new(self.name.clone(), SESSION_MS, REBALANCE_MS);
        expect(ErrorCode::MemberIdRequired, self.join(&mut member).await?)?;
        let rejoin_leader = async {
            self.process.wait(STEP).await;
            expect(ErrorCode::None, self.join(&mut leader).await?)
        };
        match select(pin!(self.run_new_member(member, rng)), pin!(rejoin_leader)).await {
            Either::Left((result, _)) => result,
            Either::Right((rejoined, new_member)) => {
                rejoined?;
                new_member.await
            }
        }
    }

    /// Adds a member that never uses its id, and one that disconnects before it receives its id.
    async fn add_absent_members(&self) -> Option<()> {
        let join = RawMember::new(self.name.clone(), LONG_TIMEOUT_MS, LONG_TIMEOUT_MS).join();
        self.request(JOIN_VERSION, &join).await?;
        let conn = self.process.connect(self.broker);
        let response = self.process.timeout(STEP, conn.request(JOIN_WITHOUT_ID_VERSION, &join)).await;
        // The member must be gone before its response arrives.
        if response.is_some() {
            return None;
        }
        conn.close();
        Some(())
    }

    async fn run_new_member(&self, mut member: RawMember, rng: &mut Rng) -> Option<()> {
        self.await_assignment(&mut member, None).await?;
        // A leader that rejoins with unchanged metadata must start a new generation.
        let generation = member.generation;
        self.await_assignment(&mut member, Some(generation)).await?;
        for commits in 0..COMMITS {
            let RawMember { group, generation, .. } = &member;
            self.process.waits_for(format!(
                "a commit in group {group}, or has lost its membership (generation {generation}, {commits} commits)"
            ));
            self.process.wait(COMMIT_EVERY).await;
            let partitions = self.process.shared(|shared| shared.partitions());
            let partition = rng.pick(&partitions).cloned().expect("topics exist after the faults have ended");
            let response = self.request(COMMIT_VERSION, &member.commit(partition, i64::from(commits))).await?;
            expect(ErrorCode::None, member.handle_response(&response))?;
        }
        self.process.wait(COMMIT_EVERY).await;
        let response = self.request(5, &member.leave()).await?;
        expect(ErrorCode::None, member.handle_response(&response))
    }

    /// Joins until the member has an assignment. Its generation must differ from `old_generation`.
    async fn await_assignment(&self, member: &mut RawMember, old_generation: Option<i32>) -> Option<()> {
        loop {
            expect(ErrorCode::None, self.join(member).await?)?;
            if old_generation == Some(member.generation) {
                return None;
            }
            let response = self.request(5, &member.sync()).await?;
            match member.handle_response(&response) {
                // The coordinator has removed the silent leader.
                ErrorCode::RebalanceInProgress => {}
                error => return expect(ErrorCode::None, error),
            }
        }
    }

    async fn join(&self, member: &mut RawMember) -> Option<ErrorCode> {
        let response = self.request(JOIN_VERSION, &member.join()).await?;
        Some(member.handle_response(&response))
    }

    /// Sends a request on a new connection.
    async fn request(&self, version: i16, body: &RequestBody) -> Option<ResponseBody> {
        self.process.connect(self.broker).request(version, body).await
    }
}

fn expect(expected: ErrorCode, error: ErrorCode) -> Option<()> {
    (error == expected).then_some(())
}
