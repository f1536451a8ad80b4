//! The check that a cluster without clients finishes its background work and stays quiescent.

use tidelog_broker::broker::Status;
use tidelog_properties::Details;
use tidelog_protocol::id::{Index, RaftGroupId, ReplicaId, Term};

use super::{Liveness, Step};
use crate::oracle::Oracles;
use crate::scenario::SECOND;
use crate::world::checks::audit::audit_idle;
use crate::world::checks::report_late;
use crate::world::machines::Machines;
use crate::world::phases::POLL_INTERVAL;
use crate::world::runtime::Runtime;

/// Time within which background work finishes after the last client disconnects, in microseconds.
const IDLE_DELAY: u64 = 4 * SECOND;
/// The most journal writes that an idle broker may issue during a period without clients.
const SILENT_WRITES_MAX: u64 = 4;
/// The further journal writes that it may issue for each entry that expires producers: the entry, its commit index and
/// the seal.
const WRITES_PER_EXPIRY: u64 = 3;
/// Those for the mark of any broker, which takes two entries in an idle metadata log.
const WRITES_PER_MARK: u64 = 2;
/// The most steps that an idle broker may take per tick, for each Raft group and each broker.
const STEPS_PER_TICK_MAX: u64 = 8;

/// A broker's counters and leaders at one moment of a period without clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct IdleSnapshot {
    steps: u64,
    writes: u64,
    /// The entries that expire producers. With a short expiration time, they are written during the silence.
    expiries: u64,
    leaders: Vec<(RaftGroupId, Term, ReplicaId)>,
    /// Whether the broker has yet to compact a log, which takes many steps if few keys fit into memory, or to erase
    /// removed records.
    cleans_up: bool,
}

impl Liveness {
    /// Waits out a period without clients, then checks that the brokers finished their background work and stayed idle.
    pub(super) fn poll_silence(
        &mut self,
        rt: &Runtime,
        machines: &Machines,
        oracles: &mut Oracles,
        lasts: u64,
        mut baseline: Option<(u64, Vec<IdleSnapshot>)>,
    ) {
        let since = self.since;
        // Evaluate at the last progress check before the clients restart.
        if rt.now + POLL_INTERVAL < since + lasts {
            // Postpone the baseline while leadership still has to move or records are being removed.
            let cleans_up = idle_snapshots(machines).iter().any(|snapshot| snapshot.cleans_up);
            let moving = (machines.misplaced_leader().is_some() || cleans_up) && rt.now < since + lasts / 2;
            if baseline.is_none() && rt.now >= since + idle_delay(rt) && !moving {
                baseline = Some((rt.now, idle_snapshots(machines)));
            }
            self.step = Step::Silent { lasts, baseline };
            return;
        }
        self.check_silence(rt, machines, oracles, lasts, baseline);
    }

    fn check_silence(
        &mut self,
        rt: &Runtime,
        machines: &Machines,
        oracles: &mut Oracles,
        lasts: u64,
        baseline: Option<(u64, Vec<IdleSnapshot>)>,
    ) {
        // A saved run may specify a silence that is too short to take a baseline.
        let (from, before) = baseline.unwrap_or_default();
        let (after, settings) = (idle_snapshots(machines), rt.scenario.settings());
        let silence = self.step_fact("All clients stop");
        let ticks = (rt.now - from) / settings.tick.0;
        // A broker marks its progress after it has expired producers, which may have been just before the baseline.
        let marks_of = |(before, after): (&IdleSnapshot, &IdleSnapshot)| {
            after.expiries - before.expiries + u64::from(before.expiries > 0)
        };
        let marks: u64 = before.iter().zip(&after).map(marks_of).sum();
        for (broker_index, (before, after)) in before.iter().zip(&after).enumerate() {
            let node = broker_index as u32 + 1;
            if before.leaders.is_empty() && after.leaders.is_empty() {
                continue;
            }
            let (steps, writes) = (after.steps - before.steps, after.writes - before.writes);
            let expiries = after.expiries - before.expiries;
            let around = (after.leaders.len() + machines.hosts.len()) as u64;
            // Those writes can fill a journal file, after which every Raft group takes a checkpoint.
            let checkpoints = if marks > 0 { 2 * around } else { 0 };
            let explained = WRITES_PER_EXPIRY * expiries + WRITES_PER_MARK * marks + checkpoints;
            let finding = if before.leaders != after.leaders {
                Some((
                    "elected-idle",
                    "the same leaders",
                    format!("broker {node} saw a leader change in an idle cluster"),
                ))
            } else if steps < ticks / 2 {
                Some((
                    "slept",
                    "a step at every tick",
                    format!("idle broker {node} took only {steps} steps in {ticks} ticks: its timer does not fire"),
                ))
            } else if steps > ticks * around * STEPS_PER_TICK_MAX {
                Some((
                    "busy-idle",
                    "a few steps per tick",
                    format!("idle broker {node} took {steps} steps in {ticks} ticks"),
                ))
            } else if writes > SILENT_WRITES_MAX + explained && !before.cleans_up {
                Some((
                    "busy-idle",
                    "no more journal writes",
                    format!("idle broker {node} wrote to its journal {writes} times"),
                ))
            } else {
                None
            };
            if let Some((property, expected, problem)) = finding {
                let details = Details::new(expected, problem).fact(silence);
                return report_late(rt, oracles, property, details, lasts, &[broker_index as u32]);
            }
        }
        if let Some(problem) = machines.why_not_idle() {
            return report_late(rt, oracles, "not-at-rest", problem.fact(silence), lasts, &[]);
        }
        let waiting = |(node, status): (u32, Option<Status>)| {
            status.filter(|status| status.waiting_requests + status.connections > 0).map(|_| node)
        };
        if let Some(node) = machines.statuses().into_iter().find_map(waiting) {
            let problem =
                format!("broker {node} has open connections or pending requests, although no client is running");
            return report_late(
                rt,
                oracles,
                "nobody-there",
                Details::new("no connections or requests", problem).fact(silence),
                lasts,
                &[node - 1],
            );
        }
        audit_idle(rt, machines, oracles);
        self.finish_check(rt);
    }

    /// Counts an entry that a broker appends during a period without clients, if it expires producers.
    pub(crate) fn on_appended(&self, machines: &mut Machines, broker_index: u32, group: RaftGroupId, index: Index) {
        let host = &mut machines[broker_index];
        if let (Step::Silent { .. }, Some(process)) = (&self.step, &host.process) {
            host.producer_expiries += u64::from(process.broker.inspect().expires_producers_at(group, index));
        }
    }
}

/// Returns how long background work may continue after the last client is killed. Killed group members are removed
/// only when their sessions expire.
fn idle_delay(rt: &Runtime) -> u64 {
    let missed = rt.scenario.groups.iter().map(|group| group.session + group.rebalance).max();
    let variations = &rt.scenario.variations;
    let sessions = [variations.consumer_protocol.map(|it| it.session), variations.share_group.map(|it| it.session)];
    // The last write is followed by a mark of each broker's progress.
    let mark_interval = 2 * crate::machine::host::settings(&rt.scenario).broker_session_timeout.0;
    IDLE_DELAY + mark_interval + missed.into_iter().chain(sessions.into_iter().flatten()).max().unwrap_or(0)
}

fn idle_snapshots(machines: &Machines) -> Vec<IdleSnapshot> {
    let snapshot = |host: &crate::machine::host::Host| {
        let groups = host.process.as_ref().map(|process| process.broker.status().groups).unwrap_or_default();
        let leaders = groups.iter().map(|group| (group.group, group.term, group.leader)).collect();
        let broker = host.process.as_ref().map(|process| process.broker.inspect());
        let cleans_up = broker.is_some_and(|broker| broker.is_compaction_behind() || broker.is_erasing());
        IdleSnapshot {
            steps: host.steps,
            writes: host.journal_writes,
            expiries: host.producer_expiries,
            leaders,
            cleans_up,
        }
    };
    machines.hosts.iter().map(snapshot).collect()
}
