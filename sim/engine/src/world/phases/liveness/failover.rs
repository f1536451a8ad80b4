//! The checks that other brokers take over from one that shuts down or is killed, and that it becomes ready again.

use std::collections::BTreeMap;

use tidelog_properties::{Details, Fact, ReplicaField, Subject};
use tidelog_protocol::id::{NodeId, RaftGroupId};

use super::{FAIL_OVER_ELECTIONS, Liveness, Step};
use crate::oracle::Oracles;
use crate::report::invariants;
use crate::scenario::SECOND;
use crate::world::Phase;
use crate::world::checks::report_late;
use crate::world::clients::Clients;
use crate::world::machines::Machines;
use crate::world::runtime::{Runtime, SLACK};

/// Election timeouts until a restarted broker is ready and all partitions are served.
const READY_ELECTIONS: u64 = 16;
/// How long a broker may take to transfer leadership during a controlled shutdown, in microseconds.
const SHUTDOWN_TIMEOUT: u64 = SECOND;

/// The leader change of one Raft group.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Failover {
    /// When the old leader stepped down or was killed.
    pub(super) leaderless_since: Option<u64>,
    /// When another broker started serving.
    served_at: Option<u64>,
}

/// A broker that a check has killed.
#[derive(Debug)]
pub(super) struct Killed {
    pub(super) broker_index: u32,
    pub(super) failovers: BTreeMap<RaftGroupId, Failover>,
    /// The index of the client that writes meanwhile.
    pub(super) prober: usize,
    /// Whether every partition can acknowledge records without the broker.
    pub(super) majority: bool,
}

impl Liveness {
    /// Checks that a broker in controlled shutdown transfers its leadership and exits in time.
    pub(super) fn poll_stopping(
        &mut self,
        rt: &Runtime,
        machines: &Machines,
        oracles: &mut Oracles,
        broker_index: u32,
        failovers: BTreeMap<RaftGroupId, Failover>,
    ) -> bool {
        let stops = machines[broker_index].stop_requested.is_some();
        if stops && rt.now > self.since + SHUTDOWN_TIMEOUT + SLACK {
            let problem = format!("broker {} has not finished its controlled shutdown", broker_index + 1);
            let details = Details::new("the broker exits", problem).fact(self.shutdown_fact(broker_index));
            report_late(rt, oracles, "stopped-late", details, SHUTDOWN_TIMEOUT, &[broker_index]);
            return false;
        }
        if machines[broker_index].process.is_none() || stops {
            self.step = Step::Stopping { broker_index, failovers };
        } else if !report_slow_failover(
            rt,
            oracles,
            &failovers,
            shortest_election(rt),
            "began its controlled shutdown",
            broker_index,
        ) {
            self.enter_step(rt, Step::Restarting { broker_index, booted: None });
        }
        true
    }

    /// Checks that other brokers take over from a killed leader, and that producers make progress.
    pub(super) fn poll_killed(
        &mut self,
        rt: &Runtime,
        machines: &Machines,
        clients: &Clients,
        oracles: &mut Oracles,
        killed: Killed,
    ) -> bool {
        let Killed { broker_index, ref failovers, prober, majority } = killed;
        let limit = rt.election_timeouts(FAIL_OVER_ELECTIONS);
        if report_slow_failover(rt, oracles, failovers, limit, "was killed", broker_index) {
            return false;
        }
        let idle = clients.all[prober].program.idle();
        // The extra second covers the new producer's retry backoff.
        if majority && !idle && rt.now > self.since + limit + SECOND {
            let problem =
                clients.waiting_client(prober).fact(self.step_fact(format!("Broker {} is killed", broker_index + 1)));
            report_late(rt, oracles, "producers-stand", problem, limit + SECOND, &[broker_index]);
            return false;
        }
        let moved = failovers.values().all(|failover| failover.served_at.is_some());
        match moved && idle && machines[broker_index].process.is_some() {
            true => self.enter_step(rt, Step::Restarting { broker_index, booted: None }),
            false => self.step = Step::Killed(killed),
        }
        true
    }

    /// Checks that a restarted broker becomes ready in time.
    pub(super) fn poll_restarted(
        &mut self,
        rt: &Runtime,
        machines: &Machines,
        oracles: &mut Oracles,
        broker_index: u32,
        booted: Option<u64>,
    ) -> bool {
        let booted = booted.or(machines[broker_index].process.is_some().then_some(rt.now));
        let limit = rt.election_timeouts(READY_ELECTIONS);
        match machines.stuck_brokers() {
            None if booted.is_some() => self.finish_check(rt),
            Some(problem) if booted.is_some_and(|booted| rt.now > booted + limit) => {
                let problem = problem.fact(machines.start_fact(broker_index));
                report_late(rt, oracles, "ready-late", problem, limit, &[broker_index]);
            }
            Some(_) | None => self.step = Step::Restarting { broker_index, booted },
        }
        true
    }

    fn shutdown_fact(&self, broker_index: u32) -> Fact {
        Fact::broker(self.since, NodeId(broker_index + 1), "begins a controlled shutdown")
    }

    /// Records that a new leader serves a Raft group whose failover is being timed.
    pub(crate) fn on_serving(&mut self, rt: &Runtime, broker_index: u32, group: RaftGroupId) {
        let now = rt.now;
        if let Step::Stopping { broker_index: from, failovers }
        | Step::Killed(Killed { broker_index: from, failovers, .. }) = &mut self.step
            && *from != broker_index
            && let Some(failover) = failovers.get_mut(&group)
        {
            failover.served_at = failover.served_at.or(Some(now));
        }
    }

    /// Records that a broker in controlled shutdown stepped down as a leader.
    pub(crate) fn on_deposed(&mut self, rt: &Runtime, broker_index: u32, group: RaftGroupId) {
        self.lasting.on_deposed(broker_index);
        let now = rt.now;
        if let Step::Stopping { broker_index: from, failovers } = &mut self.step
            && *from == broker_index
            && let Some(failover) = failovers.get_mut(&group)
        {
            failover.leaderless_since = failover.leaderless_since.or(Some(now));
        }
    }

    /// Checks a broker that completes its controlled shutdown: it must not lead a Raft group that another broker could
    /// lead.
    pub(crate) fn on_shutdown(&self, rt: &Runtime, machines: &Machines, oracles: &mut Oracles, at: u32) {
        let Step::Stopping { broker_index, failovers } = &self.step else { return };
        if rt.phase != Phase::Liveness || *broker_index != at {
            return;
        }
        let kept = led_groups(machines, at).find(|group| failovers.contains_key(group));
        if let Some(group) = kept {
            let problem = format!(
                "broker {} shut down as the leader of {}, although another broker could have taken over",
                at + 1,
                invariants::group_name(group)
            );
            let details = Details::new("the broker transfers its leadership first", problem)
                .about([Subject::RaftGroup(group)])
                .field(ReplicaField::Role)
                .fact(self.shutdown_fact(at));
            return report_late(rt, oracles, "not-handed-over", details, rt.now - self.since, &[at]);
        }
        // The broker must exit as soon as it leads no Raft group.
        let led = failovers.values().filter_map(|failover| failover.leaderless_since).max().unwrap_or(self.since);
        if led_groups(machines, at).next().is_none() && rt.now > led + SLACK {
            let problem = format!(
                "broker {} had transferred all its leadership but had not finished its controlled shutdown",
                at + 1
            );
            let details = Details::new("the broker exits once it leads nothing", problem)
                .fact(self.shutdown_fact(at))
                .fact(Fact::broker(led, NodeId(at + 1), "leads no partition any more"));
            report_late(rt, oracles, "stopped-late", details, rt.now - led, &[at]);
        }
    }
}

fn shortest_election(rt: &Runtime) -> u64 {
    let settings = rt.scenario.settings();
    settings.tick.0 * u64::from(settings.election_ticks_min)
}

fn led_groups(machines: &Machines, broker_index: u32) -> impl Iterator<Item = RaftGroupId> {
    let process = machines[broker_index].process.as_ref();
    let groups = process.map(|process| process.broker.status().groups).unwrap_or_default();
    groups.into_iter().filter(|group| group.leading).map(|group| group.group)
}

/// Returns the Raft groups that a broker leads and that have a quorum without it.
pub(super) fn transferable_groups(machines: &Machines, broker_index: u32) -> BTreeMap<RaftGroupId, Failover> {
    // After a broker is retired, only two of three replicas may be left.
    if machines.hosts.iter().any(|host| host.lost) {
        return BTreeMap::new();
    }
    let others = voters_without(machines, broker_index);
    let enough = |group: &RaftGroupId| others.get(group).is_some_and(|others| *others >= 2);
    led_groups(machines, broker_index).filter(enough).map(|group| (group, Failover::default())).collect()
}

/// Counts the voters of each Raft group on all other brokers.
pub(super) fn voters_without(machines: &Machines, broker_index: u32) -> BTreeMap<RaftGroupId, u32> {
    let mut voters = BTreeMap::new();
    for host in &machines.hosts {
        let groups = host.process.as_ref().map(|process| process.broker.status().groups).unwrap_or_default();
        for group in groups {
            *voters.entry(group.group).or_insert(0) += u32::from(group.votes && host.index != broker_index);
        }
    }
    voters
}

/// Whether every partition can acknowledge records without this broker.
pub(super) fn is_writable_without(rt: &Runtime, machines: &Machines, broker_index: u32) -> bool {
    let none_retired = machines.hosts.iter().all(|host| !host.lost);
    let demanding = rt.scenario.topics.iter().any(|topic| topic.min_insync > 2);
    none_retired && !demanding && voters_without(machines, broker_index).values().all(|others| *others >= 2)
}

/// Reports a Raft group that was leaderless for more than `limit` microseconds. Returns whether there was one.
fn report_slow_failover(
    rt: &Runtime,
    oracles: &mut Oracles,
    failovers: &BTreeMap<RaftGroupId, Failover>,
    limit: u64,
    why: &str,
    broker_index: u32,
) -> bool {
    let gap = |failover: &Failover| {
        failover.leaderless_since.map(|from| failover.served_at.unwrap_or(rt.now).saturating_sub(from))
    };
    let slow = failovers.iter().find(|(_, failover)| gap(failover).is_some_and(|gap| gap > limit));
    let Some((group, failover)) = slow else { return false };
    let problem =
        format!("{} has had no active leader since broker {} {why}", invariants::group_name(*group), broker_index + 1);
    let details = Details::new(format!("a new leader within {} ms", limit / 1_000), problem)
        .about([Subject::RaftGroup(*group)])
        .facts(
            failover
                .leaderless_since
                .map(|at| Fact::broker(at, NodeId(broker_index + 1), format!("stops leading Raft group {group}"))),
        )
        .facts(failover.served_at.map(|at| Fact::new(at, "A new leader starts to serve")));
    report_late(rt, oracles, "leaderless", details, limit, &[broker_index]);
    true
}
