//! The checks that other brokers take over from one that shuts down or is killed, and that it becomes ready again.

use std::collections::BTreeMap;

use tidelog_core::id::{NodeId, RaftGroupId};
use tidelog_properties::{Details, Fact, ReplicaField, Subject};

use super::{FAIL_OVER_ELECTIONS, SLACK, Step};
use crate::report::invariants;
use crate::scenario::SECOND;
use crate::world::{Phase, World};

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

impl World {
    fn shortest_election(&self) -> u64 {
        let settings = self.scenario.settings();
        settings.tick.0 * u64::from(settings.election_ticks_min)
    }

    /// Checks that a broker in controlled shutdown transfers its leadership and exits in time.
    pub(super) fn poll_stopping(&mut self, broker_index: u32, failovers: BTreeMap<RaftGroupId, Failover>) -> bool {
        let stops = self.hosts[broker_index as usize].stop_requested.is_some();
        if stops && self.now > self.liveness.since + SHUTDOWN_TIMEOUT + SLACK {
            let problem = format!("broker {} has not finished its controlled shutdown", broker_index + 1);
            let details = Details::new("the broker exits", problem).fact(self.shutdown_fact(broker_index));
            self.report_late("stopped-late", details, SHUTDOWN_TIMEOUT, &[broker_index]);
            return false;
        }
        if self.hosts[broker_index as usize].process.is_none() || stops {
            self.liveness.step = Step::Stopping { broker_index, failovers };
        } else if !self.report_slow_failover(
            &failovers,
            self.shortest_election(),
            "began its controlled shutdown",
            broker_index,
        ) {
            self.enter_step(Step::Restarting { broker_index, booted: None });
        }
        true
    }

    /// Checks that other brokers take over from a killed leader, and that producers make progress.
    pub(super) fn poll_killed(
        &mut self,
        broker_index: u32,
        failovers: BTreeMap<RaftGroupId, Failover>,
        prober: usize,
        majority: bool,
    ) -> bool {
        let limit = self.election_timeouts(FAIL_OVER_ELECTIONS);
        if self.report_slow_failover(&failovers, limit, "was killed", broker_index) {
            return false;
        }
        let idle = self.clients[prober].program.idle();
        // The extra second covers the new producer's retry backoff.
        if majority && !idle && self.now > self.liveness.since + limit + SECOND {
            let problem =
                self.waiting_client(prober).fact(self.step_fact(format!("Broker {} is killed", broker_index + 1)));
            self.report_late("producers-stand", problem, limit + SECOND, &[broker_index]);
            return false;
        }
        let moved = failovers.values().all(|failover| failover.served_at.is_some());
        match moved && idle && self.hosts[broker_index as usize].process.is_some() {
            true => self.enter_step(Step::Restarting { broker_index, booted: None }),
            false => self.liveness.step = Step::Killed { broker_index, failovers, prober, majority },
        }
        true
    }

    /// Checks that a restarted broker becomes ready in time.
    pub(super) fn poll_restarted(&mut self, broker_index: u32, booted: Option<u64>) -> bool {
        let booted = booted.or(self.hosts[broker_index as usize].process.is_some().then_some(self.now));
        let limit = self.election_timeouts(READY_ELECTIONS);
        match self.stuck_brokers() {
            None if booted.is_some() => self.finish_check(),
            Some(problem) if booted.is_some_and(|booted| self.now > booted + limit) => {
                let problem = problem.fact(self.start_fact(broker_index));
                self.report_late("ready-late", problem, limit, &[broker_index]);
            }
            Some(_) | None => self.liveness.step = Step::Restarting { broker_index, booted },
        }
        true
    }

    fn shutdown_fact(&self, broker_index: u32) -> Fact {
        Fact::broker(self.liveness.since, NodeId(broker_index + 1), "begins a controlled shutdown")
    }

    fn led_groups(&self, broker_index: u32) -> impl Iterator<Item = RaftGroupId> {
        let process = self.hosts[broker_index as usize].process.as_ref();
        let groups = process.map(|process| process.broker.status().groups).unwrap_or_default();
        groups.into_iter().filter(|group| group.leading).map(|group| group.group)
    }

    /// Returns the Raft groups that a broker leads and that have a quorum without it.
    pub(super) fn transferable_groups(&self, broker_index: u32) -> BTreeMap<RaftGroupId, Failover> {
        // After a broker is retired, only two of three replicas may be left.
        if self.hosts.iter().any(|host| host.lost) {
            return BTreeMap::new();
        }
        let others = self.voters_without(broker_index);
        let enough = |group: &RaftGroupId| others.get(group).is_some_and(|others| *others >= 2);
        self.led_groups(broker_index).filter(enough).map(|group| (group, Failover::default())).collect()
    }

    /// Counts the voters of each Raft group on all other brokers.
    pub(super) fn voters_without(&self, broker_index: u32) -> BTreeMap<RaftGroupId, u32> {
        let mut voters = BTreeMap::new();
        for host in &self.hosts {
            let groups = host.process.as_ref().map(|process| process.broker.status().groups).unwrap_or_default();
            for group in groups {
                *voters.entry(group.group).or_insert(0) += u32::from(group.votes && host.index != broker_index);
            }
        }
        voters
    }

    /// Whether every partition can acknowledge records without this broker.
    pub(super) fn is_writable_without(&self, broker_index: u32) -> bool {
        let none_retired = self.hosts.iter().all(|host| !host.lost);
        let demanding = self.scenario.topics.iter().any(|topic| topic.min_insync > 2);
        none_retired && !demanding && self.voters_without(broker_index).values().all(|others| *others >= 2)
    }

    /// Reports a Raft group that was leaderless for more than `limit` microseconds. Returns whether there was one.
    fn report_slow_failover(
        &mut self,
        failovers: &BTreeMap<RaftGroupId, Failover>,
        limit: u64,
        why: &str,
        broker_index: u32,
    ) -> bool {
        let gap = |failover: &Failover| {
            failover.leaderless_since.map(|from| failover.served_at.unwrap_or(self.now).saturating_sub(from))
        };
        let slow = failovers.iter().find(|(_, failover)| gap(failover).is_some_and(|gap| gap > limit));
        let Some((group, failover)) = slow else { return false };
        let problem = format!(
            "{} has had no active leader since broker {} {why}",
            invariants::group_name(*group),
            broker_index + 1
        );
        let details = Details::new(format!("a new leader within {} ms", limit / 1_000), problem)
            .about([Subject::RaftGroup(*group)])
            .facts(
                failover
                    .leaderless_since
                    .map(|at| Fact::broker(at, NodeId(broker_index + 1), format!("stops leading Raft group {group}"))),
            )
            .facts(failover.served_at.map(|at| Fact::new(at, "A new leader starts to serve")));
        self.report_late("leaderless", details, limit, &[broker_index]);
        true
    }

    /// Records that a new leader serves a Raft group whose failover is being timed.
    pub(in crate::world) fn liveness_on_serving(&mut self, broker_index: u32, group: RaftGroupId) {
        let now = self.now;
        if let Step::Stopping { broker_index: from, failovers } | Step::Killed { broker_index: from, failovers, .. } =
            &mut self.liveness.step
            && *from != broker_index
            && let Some(failover) = failovers.get_mut(&group)
        {
            failover.served_at = failover.served_at.or(Some(now));
        }
    }

    /// Records that a broker in controlled shutdown stepped down as a leader.
    pub(in crate::world) fn liveness_on_deposed(&mut self, broker_index: u32, group: RaftGroupId) {
        self.liveness.lasting.on_deposed(broker_index);
        let now = self.now;
        if let Step::Stopping { broker_index: from, failovers } = &mut self.liveness.step
            && *from == broker_index
            && let Some(failover) = failovers.get_mut(&group)
        {
            failover.leaderless_since = failover.leaderless_since.or(Some(now));
        }
    }

    /// Checks a broker that completes its controlled shutdown: it must not lead a Raft group that another broker could
    /// lead.
    pub(in crate::world) fn liveness_on_shutdown(&mut self, at: u32) {
        let Step::Stopping { broker_index, failovers } = &self.liveness.step else { return };
        if self.phase != Phase::Liveness || *broker_index != at {
            return;
        }
        let kept = self.led_groups(at).find(|group| failovers.contains_key(group));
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
            return self.report_late("not-handed-over", details, self.now - self.liveness.since, &[at]);
        }
        // The broker must exit as soon as it leads no Raft group.
        let led =
            failovers.values().filter_map(|failover| failover.leaderless_since).max().unwrap_or(self.liveness.since);
        if self.led_groups(at).next().is_none() && self.now > led + SLACK {
            let problem = format!(
                "broker {} had transferred all its leadership but had not finished its controlled shutdown",
                at + 1
            );
            let details = Details::new("the broker exits once it leads nothing", problem)
                .fact(self.shutdown_fact(at))
                .fact(Fact::broker(led, NodeId(at + 1), "leads no partition any more"));
            self.report_late("stopped-late", details, self.now - led, &[at]);
        }
    }
}
