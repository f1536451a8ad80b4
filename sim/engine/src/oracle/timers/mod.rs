//! Checks, also during the faults, that leaders and coordinators run their timers.
//!
//! Timers are not replicated, so a new leader must start them from the stored state. The oracle finds the states that
//! only a timer can end, which [`waits`] lists, in the responses to the [observer](crate::workload::observer). Such a
//! state must not outlast its timeout within one term of its leader.

mod activity;
mod waits;

use std::collections::BTreeMap;

use tidelog_broker::event::Event;
use tidelog_properties::{Details, Fact, Subject};
use tidelog_protocol::id::{ConnId, NodeId, RaftGroupId};
use tidelog_protocol::time::Timestamp;

use super::hooks::{Context, Emitted, Oracle, Received, RequestKey, Responded};
use super::reads::reads;
use crate::disturbances::{Disturbance, Rule};
use crate::machine::host::longest_election;
use crate::report::finding::subject_name;
use crate::scenario::Scenario;
use crate::workload::observer::CLIENT_ID;
use activity::Activities;
use waits::{Due, Timeouts, Wait, Waits};

const RULE: &str = "timer-lost";

/// A wait that every read of its scope has shown since it first appeared. Times are in microseconds.
struct Watched {
    wait: Wait,
    since: u64,
    /// The latest wall clock of any broker at that time.
    since_wall: Timestamp,
    /// When the timer was first found due although its leader had no write in flight.
    due_at: Option<u64>,
}

/// The last read of a group, a transactional id or a partition.
struct Scope {
    subject: Subject,
    at: u64,
    watched: Vec<Watched>,
}

/// One term of a leader.
struct Leadership {
    since: u64,
    scopes: Vec<Scope>,
}

pub(super) struct TimersOracle {
    is_enabled: bool,
    timeouts: Timeouts,
    /// The time that a leader gets to propose again, for example after a failed transfer of its leadership.
    margin: u64,
    activities: Activities,
    leaderships: BTreeMap<(NodeId, RaftGroupId), Leadership>,
    /// The most by which any wall clock has been ahead of the virtual time, in milliseconds.
    wall_ahead: i64,
    /// When each pending read arrived, also by its broker's wall clock.
    requests: BTreeMap<RequestKey, (u64, Timestamp)>,
}

/// Returns the time by which a broker's clock has certainly advanced by `duration`.
fn with_drift(duration: u64) -> u64 {
    duration + duration / 16
}

impl Watched {
    /// Returns how long the leader may take from now on, if the timer is due.
    fn grace(&self, now: u64, wall: Timestamp, trusts_wall: bool) -> Option<u64> {
        let interval = match self.wait.due {
            Due::After(timeout) => return (now > self.since + with_drift(timeout)).then_some(0),
            Due::Aged { age, .. } if wall.0 <= self.since_wall.0 + (age / 1_000).cast_signed() => return None,
            Due::Aged { interval, .. } | Due::NextCheck(interval) => interval,
        };
        // If a leader loses the proposal of one check, it waits for the next.
        trusts_wall.then_some(with_drift(2 * interval))
    }

    fn report(&self, cx: &mut Context<'_>, scope: &Subject, group: RaftGroupId, leads_since: u64) {
        let Wait { config, subject, state, .. } = &self.wait;
        let mut text = subject_name(subject);
        if subject != scope {
            text = format!("{text} of {}", subject_name(scope));
        }
        let millis = (cx.now - self.since) / 1_000;
        let details = Details::new(format!("the timer for {config} ends that"), format!("{text} still {state}"))
            .about([scope.clone(), subject.clone(), Subject::RaftGroup(group)])
            .fact(Fact::broker(leads_since, cx.node, "becomes the leader"))
            .fact(Fact::broker(self.since, cx.node, format!("reports that {text} {state}")))
            .fact(cx.fact("reports the same, although it has no write in flight"));
        cx.findings.liveness(RULE, cx.node, format!("For {millis} ms, {text} {state}, despite {config}."), details);
    }
}

/// Returns whether the responding broker may have lacked contact with a majority of the voters at any time from `since`
/// on, or waits for the settings of a broker that is disturbed. Retention and expiry pause then.
fn may_lack_majority(sent: &Responded<'_>, since: u64) -> bool {
    let is_active = |cause: Disturbance| sent.disturbances.end_of(cause) >= Some(since);
    let is_disturbed =
        |node: &NodeId| Disturbance::of_broker(*node).into_iter().chain([Disturbance::FullDisk(*node)]).any(is_active);
    if sent.broker.inspect().awaits_retention_settings() && sent.hosts.iter().any(|it| is_disturbed(&it.config.node)) {
        return true;
    }
    let members = sent.broker.inspect().image().into_iter().flat_map(|image| image.controllers());
    let voters: Vec<NodeId> = members.filter(|(_, member)| member.voter).map(|(node, _)| *node).collect();
    is_active(Disturbance::Network) || 2 * voters.iter().filter(|node| is_disturbed(node)).count() >= voters.len()
}

impl TimersOracle {
    fn check(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>, requested_at: u64, wall: Timestamp) {
        let reads = reads(sent);
        // Expiry waits for the clocks of other brokers.
        let processes = sent.hosts.iter().filter_map(|host| host.process.as_ref());
        let wall = processes.map(|process| process.clock.read(requested_at).wall).fold(wall, Timestamp::min);
        let replicas = if reads.is_empty() { Vec::new() } else { sent.broker.status().groups };
        // A broker distrusts its wall clock for one check interval after it has started.
        let booted_at = sent.hosts[cx.node.0 as usize - 1].booted_at;
        let trusts_wall = requested_at > booted_at + with_drift(self.timeouts.retention_check);
        let latest_wall = |at: u64| Timestamp((at / 1_000).cast_signed() + self.wall_ahead);
        let since_wall = latest_wall(cx.now);
        let resumed = sent.disturbances.end_of(Disturbance::RestorePause);
        let resumed_wall = resumed.map_or(Timestamp(0), latest_wall);
        for (group, read) in reads {
            let Some(replica) = replicas.iter().find(|it| it.group == group && it.serving) else { continue };
            let Some(Leadership { since: leads_since, scopes }) = self.leaderships.get_mut(&(cx.node, group)) else {
                continue;
            };
            let mut waits = Waits {
                timeouts: &self.timeouts,
                activities: &self.activities,
                node: cx.node,
                leads_since: *leads_since,
                wall,
                resumed_wall,
                found: Vec::new(),
            };
            let Some(subject) = waits.collect(sent.broker.inspect(), group, read) else { continue };
            let last = scopes.iter().position(|scope| scope.subject == subject).map(|at| scopes.swap_remove(at));
            let (last_at, mut before) = last.map_or((0, Vec::new()), |last| (last.at, last.watched));
            // Timers stand still during a pause, and their writes need a disk.
            let causes = Disturbance::of_broker(cx.node).into_iter().chain([Disturbance::FullDisk(cx.node)]);
            if !before.is_empty() && sent.disturbances.excuse(Rule::TimerLost, causes, last_at) {
                before.clear();
            }
            let runs_alone = |watched: &Watched| matches!(watched.wait.due, Due::After(_));
            if !before.iter().all(runs_alone)
                && sent
                    .disturbances
                    .count(Rule::TimerLost, resumed >= Some(last_at) || may_lack_majority(sent, last_at))
            {
                before.retain(runs_alone);
            }
            let mut scope = Scope { subject, at: cx.now, watched: Vec::new() };
            for wait in waits.found {
                let mut watched = match before.iter().position(|watched| watched.wait == wait) {
                    Some(at) => before.swap_remove(at),
                    None => Watched { wait, since: cx.now, since_wall, due_at: None },
                };
                match watched.grace(requested_at, wall, trusts_wall) {
                    None => watched.due_at = None,
                    // The entry in flight may end the wait, or hold up the one that does.
                    Some(_) if replica.last != replica.applied || sent.broker.inspect().holds_proposals(group) => {}
                    Some(grace) => {
                        let is_late = requested_at > *watched.due_at.get_or_insert(cx.now) + grace + self.margin;
                        let is_suspended = || {
                            !matches!(watched.wait.due, Due::After(_))
                                && sent.disturbances.excuse(Rule::TimerLost, [Disturbance::ClockJump], watched.since)
                        };
                        if is_late && !is_suspended() {
                            return watched.report(cx, &scope.subject, group, *leads_since);
                        }
                    }
                }
                scope.watched.push(watched);
            }
            scopes.push(scope);
        }
    }
}

impl Oracle for TimersOracle {
    fn rules() -> &'static str {
        RULE
    }

    fn new(scenario: &Scenario) -> Self {
        Self {
            is_enabled: scenario.variations.observer,
            timeouts: Timeouts::new(scenario),
            margin: 2 * longest_election(scenario),
            activities: Activities::default(),
            leaderships: BTreeMap::new(),
            wall_ahead: 0,
            requests: BTreeMap::new(),
        }
    }

    fn on_exit(&mut self, cx: &mut Context<'_>) {
        self.activities.on_close(cx.node, None, cx.now);
        self.requests.retain(|(node, ..), _| *node != cx.node);
    }

    fn on_close(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        self.activities.on_close(cx.node, Some(conn), cx.now);
        self.requests.retain(|key, _| (key.0, key.1) != (cx.node, conn));
    }

    fn on_event(&mut self, cx: &mut Context<'_>, emitted: &Emitted<'_>) {
        self.wall_ahead = self.wall_ahead.max(emitted.clocks.wall.0 - (cx.now / 1_000).cast_signed());
        if let Event::Serving { group, .. } = *emitted.event {
            self.leaderships.insert((cx.node, group), Leadership { since: cx.now, scopes: Vec::new() });
        }
    }

    fn on_request(&mut self, cx: &mut Context<'_>, received: &Received<'_>) {
        let key = (cx.node, received.conn, received.id);
        if received.request.header.client_id.as_deref() == Some(CLIENT_ID) {
            self.requests.insert(key, (cx.now, received.wall));
        } else if self.is_enabled {
            self.activities.on_request(key, &received.request.body, cx.now);
        }
    }

    fn on_response(&mut self, cx: &mut Context<'_>, sent: &Responded<'_>) {
        let key = (cx.node, sent.conn, sent.id);
        match self.requests.remove(&key) {
            Some((requested_at, wall)) => self.check(cx, sent, requested_at, wall),
            None => self.activities.on_response(key, &sent.response.body, cx.now),
        }
    }
}
