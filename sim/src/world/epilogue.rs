//! The acts after the heal: what is promised in seconds is measured where nothing disturbs it.
//!
//! Every time here is in multiples of the run's longest election timeout, give or take what disks and wires take. Each act begins when
//! the cluster is at rest: every broker is ready, every group has a leader, and partitions are led where they belong.

use std::collections::BTreeMap;

use tidelog_core::broker::{GroupStatus, Status};
use tidelog_core::effect::Input;
use tidelog_core::id::{NodeId, RaftGroupId, ReplicaId, Term};
use tidelog_properties::fields::mistakes;

use super::{Phase, SimEvent, World};
use crate::report::invariants;
use crate::scenario::Target;
use crate::scenario::{LivenessCheck, SECOND};
use crate::workload;

/// So many longest election times a leader may stay where it does not belong: one partition after the other is handed back, each
/// after ten, and a broker that is asked too early waits for ten again.
const HOME_ELECTIONS: u64 = 60;
/// So many until another leads what a killed broker led: a vote may be split, and split again.
const FAIL_OVER_ELECTIONS: u64 = 4;
/// So many until a broker that was started again is ready, and one that was killed has its partitions served.
const READY_ELECTIONS: u64 = 16;
/// What disks, wires and steps add to anything, in microseconds.
const SLACK: u64 = SECOND / 2;
/// What is acknowledged reaches a consumer that waits for it within so many microseconds.
const HEARD_WITHIN: u64 = SECOND;
/// So many until a fresh consumer knows the ends of all partitions.
const LISTEN_ELECTIONS: u64 = 4;
/// So many until a topic is made or deleted, or its first record acknowledged.
const MANAGE_ELECTIONS: u64 = 3;
/// In which a mistake is answered, most of the time: some need the controller, in microseconds.
const MISTAKE_WITHIN: u64 = SECOND / 20;
/// In which a request of an exam is answered and the cluster at rest again, most of the time, in microseconds.
const QUESTION_WITHIN: u64 = SECOND / 5;
/// Until a consumer that others hold up has its part of a group, and is a member for longer than its session, in microseconds.
const JOINED_WITHIN: u64 = 12 * SECOND;
/// Until what is due to be compacted is, beside the times that its topic names, in microseconds; also if followers have to copy files meanwhile.
const COMPACTED_WITHIN: u64 = 20 * SECOND;
/// How many ticks pass from one turn of it to the next.
const COMPACTION_TICKS: u64 = 10;
/// A broker that stops while a consumer listens is started again after so many microseconds.
const MOVED_DOWN: u64 = SECOND / 2;
/// Where nothing disturbs it, a cluster of empty disks is formed within so many, once all its brokers are there.
const BORN_ELECTIONS: u64 = 8;
/// How long a consumer listens before there is anything to hear.
const LISTENS_BEFORE: u64 = SECOND / 2;
/// A broker that is asked to stop may take so long to hand over (`docs/contracts.md`: "or after a second").
const STOP_WITHIN: u64 = SECOND;
/// What is done by itself after the last client is gone, is done within so many microseconds of the silence.
const HUSH: u64 = 4 * SECOND;
/// A broker at rest may write so often to its journal in a silence.
const SILENT_WRITES_MAX: u64 = 4;
/// So many steps a tick, for each group and each other broker, are restless.
const STEPS_PER_TICK_MAX: u64 = 8;
/// Within that time after the last write groups are quiescent, in microseconds.
const QUIET: u64 = SECOND;
/// How long an act may take in all.
const ACT: u64 = 60 * SECOND;

/// The next act.
#[derive(Debug, Default)]
pub(super) struct Ending {
    /// How many are over.
    done: usize,
    step: Step,
    /// When the step began.
    since: u64,
    /// Since when the cluster is at rest, before an act.
    calm_since: Option<u64>,
}

#[derive(Debug, Default)]
enum Step {
    /// The cluster comes to rest.
    #[default]
    Calm,
    /// A consumer listens, and nothing is written yet.
    Listening { listener: u32, moves: Option<Target> },
    /// A producer writes.
    Writing { listener: u32, prober: usize, moved: Option<u32> },
    /// A client does what it came for, which may take so long: it makes and deletes a topic, makes mistakes, or joins a group.
    Managing { manager: u32, limit: u64 },
    /// A broker is asked to stop.
    Stopping { place: u32, handed: BTreeMap<RaftGroupId, Handed> },
    /// A broker was killed.
    Killed { place: u32, handed: BTreeMap<RaftGroupId, Handed>, prober: usize, majority: bool },
    /// A broker was started again at this moment, if it was.
    Back { place: u32, booted: Option<u64> },
    /// There are no clients. Since when all was done, and what was true of each broker then.
    Silent { lasts: u64, heard: Option<(u64, Vec<Rest>)> },
}

/// How a group fares that another broker has to take over.
#[derive(Clone, Copy, Default, Debug)]
struct Handed {
    /// Since when it has no leader.
    without: Option<u64>,
    /// When another served.
    served: Option<u64>,
}

/// A broker in the middle of a silence.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Rest {
    steps: u64,
    writes: u64,
    leaders: Vec<(RaftGroupId, Term, ReplicaId)>,
    /// A log is compacted there. Where few keys fit into memory at once, that takes many steps.
    compacts: bool,
}

impl World {
    fn longest_election(&self) -> u64 {
        let settings = self.scenario.settings();
        settings.tick.0 * u64::from(settings.election_ticks_max)
    }

    fn shortest_election(&self) -> u64 {
        let settings = self.scenario.settings();
        settings.tick.0 * u64::from(settings.election_ticks_min)
    }

    pub(super) fn elections(&self, count: u64) -> u64 {
        count * self.longest_election() + SLACK
    }

    /// When a cluster that nothing disturbs is formed at the latest.
    pub(super) fn born_by(&self) -> u64 {
        self.scenario.spread + self.scenario.late + self.elections(BORN_ELECTIONS)
    }

    /// Every listed broker has been there for a while: if nothing disturbed them, they are a cluster.
    pub(super) fn judge_birth(&mut self) {
        let disturbed = !self.tally.faults.is_empty();
        let voters = self.hosts.iter().take(self.scenario.voters.max(1) as usize);
        let outside = voters.filter(|host| !host.member).map(|host| host.index).next();
        if let Some(place) = outside.filter(|_| !disturbed) {
            let limit = self.elections(BORN_ELECTIONS);
            let what = format!("broker {} has no cluster, although all listed brokers are there", place + 1);
            self.late("born-late", &what, limit, &[place]);
        }
    }

    fn turn_to(&mut self, step: Step) {
        (self.ending.step, self.ending.since) = (step, self.now);
    }

    fn end_act(&mut self) {
        self.ending.done += 1;
        self.turn_to(Step::Calm);
    }

    /// Whether every act is over.
    pub(super) fn ending_is_over(&self) -> bool {
        self.ending.done >= self.scenario.ending.len()
    }

    /// The acts begin, or the next one does.
    pub(super) fn begin_ending(&mut self) {
        self.turn_to(Step::Calm);
        self.phase = Phase::Ending;
    }

    /// Looks how far the act is. Called every now and then.
    pub(super) fn play(&mut self) {
        let since = self.ending.since;
        let Some(act) = self.scenario.ending.get(self.ending.done).cloned() else { return };
        // Steps say whether it is still to be judged how long the whole act takes.
        let goes_on = match std::mem::take(&mut self.ending.step) {
            Step::Calm => self.calm(&act),
            Step::Listening { listener, moves } => self.listening(listener, moves),
            Step::Writing { listener, prober, moved } => self.writing(&act, listener, prober, moved),
            Step::Managing { manager, limit } => self.managing(manager, limit),
            Step::Stopping { place, handed } => self.stopping(place, handed),
            Step::Killed { place, handed, prober, majority } => self.killed(place, handed, prober, majority),
            Step::Back { place, booted } => self.back(place, booted),
            Step::Silent { lasts, heard } => {
                self.silent(lasts, heard);
                true
            }
        };
        // Some acts know better how long they may take.
        let within = if let Step::Managing { limit, .. } = self.ending.step { ACT.max(limit + SECOND) } else { ACT };
        if goes_on && self.phase == Phase::Ending && self.now > since + within {
            self.oracle.stuck("an act does not come to its end", (self.now - self.scenario.chaos) / SECOND);
        }
    }

    /// The act begins once the cluster is at rest.
    fn calm(&mut self, act: &LivenessCheck) -> bool {
        match self.restless_now() {
            Some(what) if self.now > self.ending.since + self.elections(HOME_ELECTIONS) => {
                let limit = self.elections(HOME_ELECTIONS);
                self.late("not-at-rest", &format!("the cluster is not at rest: {what}"), limit, &[]);
            }
            Some(_) => self.ending.calm_since = None,
            None => {
                let calm = self.now - *self.ending.calm_since.get_or_insert(self.now);
                // A machine without power is to be missed where nobody had anything to say.
                if calm >= QUIET || !matches!(act, LivenessCheck::Kill { power: true, .. }) {
                    self.ending.calm_since = None;
                    self.begin_act(act);
                }
            }
        }
        true
    }

    /// A consumer has to wait for records before a producer writes any.
    fn listening(&mut self, listener: u32, moves: Option<Target>) -> bool {
        let (since, now) = (self.ending.since, self.now);
        let listens = self.clients[listener as usize].program.ready();
        if !listens && now > since + self.elections(LISTEN_ELECTIONS) {
            let limit = self.elections(LISTEN_ELECTIONS);
            self.late("listens-late", "a consumer was not given the ends of all partitions", limit, &[]);
            return false;
        }
        if listens && now >= since + LISTENS_BEFORE {
            let waiting = |(_, status): &(u32, Option<Status>)| status.as_ref().map_or(0, |it| it.waiting_requests);
            if self.statuses().iter().map(waiting).sum::<u64>() == 0 {
                // Between two polls none waits for a moment.
                if now < since + 2 * LISTENS_BEFORE {
                    self.ending.step = Step::Listening { listener, moves };
                    return true;
                }
                let what = "no broker lets a consumer wait for records that are not there";
                self.late("does-not-wait", what, now - since, &[]);
                return false;
            }
            let prober = self.clients.len();
            // A broker that is gone for good moves nothing.
            let moved = moves.map(|target| self.resolve(target));
            let moved = moved.filter(|place| self.hosts[*place as usize].process.is_some());
            if let Some(place) = moved {
                let life = self.hosts[place as usize].incarnation;
                self.hosts[place as usize].stop_requested = Some(MOVED_DOWN);
                self.deliver(place, life, Input::Stop);
            }
            self.add_client(workload::liveness_write_probe(&self.scenario, self.ending.done), 1_000);
            self.turn_to(Step::Writing { listener, prober, moved });
        } else {
            self.ending.step = Step::Listening { listener, moves };
        }
        true
    }

    /// The consumer is given what is acknowledged, even if its leader moved.
    fn writing(&mut self, act: &LivenessCheck, listener: u32, prober: usize, moved: Option<u32>) -> bool {
        // A consumer of a leader that is gone has to find the next, and to wait for the fetch that is under way there.
        let limit = match (act, moved) {
            (LivenessCheck::Listen { wait, .. }, Some(_)) => HEARD_WITHIN + wait + self.elections(FAIL_OVER_ELECTIONS),
            (_, _) => HEARD_WITHIN,
        };
        let (first, all) = self.shared.overdue(limit, self.now);
        if let Some(((topic, partition, offset), at)) = first {
            let what = format!(
                "a consumer that waits for records of {topic}-{partition} was not given offset {offset}, which was \
                 acknowledged at {}.{:06} s",
                at / SECOND,
                at % SECOND
            );
            self.late("heard-late", &what, limit, &[]);
            return false;
        }
        if all && self.clients[prober].program.idle() {
            self.kill_client(listener, u64::MAX);
            match moved {
                Some(place) => self.turn_to(Step::Back { place, booted: None }),
                None => self.end_act(),
            }
            return false;
        }
        self.ending.step = Step::Writing { listener, prober, moved };
        true
    }

    /// A client does what it came for.
    fn managing(&mut self, manager: u32, limit: u64) -> bool {
        let program = &self.clients[manager as usize].program;
        if program.idle() {
            self.take_grade();
            self.end_act();
            return false;
        }
        if self.now > self.ending.since + limit {
            let what = format!("a client still waits for {}", program.waiting_for());
            self.late("managed-late", &what, limit, &[]);
            return false;
        }
        self.ending.step = Step::Managing { manager, limit };
        true
    }

    /// A broker that was asked to stop hands over what it leads, and ends.
    fn stopping(&mut self, place: u32, handed: BTreeMap<RaftGroupId, Handed>) -> bool {
        let stops = self.hosts[place as usize].stop_requested.is_some();
        if stops && self.now > self.ending.since + STOP_WITHIN + SLACK {
            let what = format!("broker {} was asked to stop and did not", place + 1);
            self.late("stopped-late", &what, STOP_WITHIN, &[]);
            return false;
        }
        if self.hosts[place as usize].process.is_none() || stops {
            self.ending.step = Step::Stopping { place, handed };
        } else if !self.judge_handed(&handed, self.shortest_election(), "was asked to stop", place) {
            self.turn_to(Step::Back { place, booted: None });
        }
        true
    }

    /// Other brokers take over what a killed one led, and producers go on.
    fn killed(&mut self, place: u32, handed: BTreeMap<RaftGroupId, Handed>, prober: usize, majority: bool) -> bool {
        let limit = self.elections(FAIL_OVER_ELECTIONS);
        if self.judge_handed(&handed, limit, "was killed", place) {
            return false;
        }
        let idle = self.clients[prober].program.idle();
        // A fresh client waits before it tries again, too.
        if majority && !idle && self.now > self.ending.since + limit + SECOND {
            let what = format!("a producer waits for {}", self.clients[prober].program.waiting_for());
            self.late("producers-stand", &what, limit + SECOND, &[place]);
            return false;
        }
        let moved = handed.values().all(|handed| handed.served.is_some());
        match moved && idle && self.hosts[place as usize].process.is_some() {
            true => self.turn_to(Step::Back { place, booted: None }),
            false => self.ending.step = Step::Killed { place, handed, prober, majority },
        }
        true
    }

    /// A broker that was started again becomes ready.
    fn back(&mut self, place: u32, booted: Option<u64>) -> bool {
        let booted = booted.or(self.hosts[place as usize].process.is_some().then_some(self.now));
        let limit = self.elections(READY_ELECTIONS);
        match self.stuck_brokers() {
            None if booted.is_some() => self.end_act(),
            Some(what) if booted.is_some_and(|booted| self.now > booted + limit) => {
                let what = format!("broker {} was started again, and {what}", place + 1);
                self.late("ready-late", &what, limit, &[place]);
            }
            Some(_) | None => self.ending.step = Step::Back { place, booted },
        }
        true
    }

    fn begin_act(&mut self, act: &LivenessCheck) {
        let nth = self.ending.done;
        self.tell(None, format!("act: {act:?}"));
        match act {
            LivenessCheck::Listen { wait, moves } => {
                let listener = self.clients.len() as u32;
                self.shared.start_long_poll();
                self.add_client(workload::long_poll_consumer(&self.scenario, nth, *wait), 1_000);
                self.turn_to(Step::Listening { listener, moves: *moves });
            }
            LivenessCheck::Manage | LivenessCheck::Mistakes | LivenessCheck::Join => {
                let manager = self.clients.len() as u32;
                let (program, limit) = match act {
                    LivenessCheck::Manage => {
                        (workload::topic_round_trip(&self.scenario, nth), 3 * self.elections(MANAGE_ELECTIONS))
                    }
                    LivenessCheck::Mistakes => {
                        let answers = mistakes::all().len() as u64 * MISTAKE_WITHIN;
                        (
                            workload::invalid_requests(&self.scenario, nth),
                            3 * self.elections(MANAGE_ELECTIONS) + answers,
                        )
                    }
                    _ => (
                        workload::stalled_rebalance(&self.scenario, nth),
                        self.elections(MANAGE_ELECTIONS) + JOINED_WITHIN,
                    ),
                };
                self.add_client(program, 1_000);
                self.turn_to(Step::Managing { manager, limit });
            }
            LivenessCheck::Exam { requests } => self.begin_exam(*requests),
            LivenessCheck::Compact => {
                // A replica that is gone for good never says how far it is.
                let Some(table) = self.scenario.table.clone().filter(|_| !self.hosts.iter().any(|host| host.lost))
                else {
                    return self.end_act();
                };
                let manager = self.clients.len() as u32;
                self.add_client(workload::compaction_check(&self.scenario, nth), 1_000);
                // Whoever knows few keys at a time compacts what was written meanwhile in many turns.
                let turns = self.scenario.chaos / table.pause / table.known;
                let limit = (table.tombstones_stay_ms + 4 * table.segment_ms) * 1_000
                    + COMPACTED_WITHIN
                    + turns * COMPACTION_TICKS * self.scenario.sizes.tick;
                self.turn_to(Step::Managing { manager, limit });
            }
            LivenessCheck::Stop { target, down } => {
                let place = self.resolve(*target);
                let (life, handed) = (self.hosts[place as usize].incarnation, self.led_with_others(place));
                if self.hosts[place as usize].process.is_none() {
                    return self.end_act();
                }
                self.hosts[place as usize].stop_requested = Some(*down);
                self.deliver(place, life, Input::Stop);
                self.turn_to(Step::Stopping { place, handed });
            }
            LivenessCheck::Kill { target, down, power } => {
                let place = self.resolve(*target);
                if self.hosts[place as usize].process.is_none() {
                    return self.end_act();
                }
                let mut handed = self.led_with_others(place);
                let majority = self.goes_on_without(place);
                let life = self.end_process(place, *power);
                handed.values_mut().for_each(|handed| handed.without = Some(self.now));
                self.queue.push(self.now.saturating_add(*down), SimEvent::Restart { place, life });
                let prober = self.clients.len();
                self.add_client(workload::liveness_write_probe(&self.scenario, nth), 1_000);
                self.turn_to(Step::Killed { place, handed, prober, majority });
            }
            LivenessCheck::Silence { lasts } => {
                for client in 0..self.clients.len() as u32 {
                    self.kill_client(client, *lasts);
                }
                self.turn_to(Step::Silent { lasts: *lasts, heard: None });
            }
        }
    }

    fn begin_exam(&mut self, requests: u32) {
        if !self.can_be_examined() {
            return self.end_act();
        }
        let manager = self.clients.len() as u32;
        self.shared.model_check.client = Some(manager);
        self.add_client(workload::model_checker(&self.scenario, requests), 1_000);
        self.turn_to(Step::Managing { manager, limit: ACT + u64::from(requests) * QUESTION_WITHIN });
    }

    /// The groups a broker leads.
    fn led(&self, place: u32) -> impl Iterator<Item = RaftGroupId> {
        let process = self.hosts[place as usize].process.as_ref();
        let groups = process.map(|process| process.broker.status().groups).unwrap_or_default();
        groups.into_iter().filter(|group| group.leading).map(|group| group.group)
    }

    /// The groups a broker leads that others can lead, and decide, without it.
    fn led_with_others(&self, place: u32) -> BTreeMap<RaftGroupId, Handed> {
        // Where a broker is gone for good, two may be all that are left of three.
        if self.hosts.iter().any(|host| host.lost) {
            return BTreeMap::new();
        }
        let others = self.voters_without(place);
        let enough = |group: &RaftGroupId| others.get(group).is_some_and(|others| *others >= 2);
        self.led(place).filter(enough).map(|group| (group, Handed::default())).collect()
    }

    /// How many vote in each group, one broker not counted.
    fn voters_without(&self, place: u32) -> BTreeMap<RaftGroupId, u32> {
        let mut voters = BTreeMap::new();
        for host in &self.hosts {
            let groups = host.process.as_ref().map(|process| process.broker.status().groups).unwrap_or_default();
            for group in groups {
                *voters.entry(group.group).or_insert(0) += u32::from(group.votes && host.index != place);
            }
        }
        voters
    }

    /// Whether every record can be acknowledged without a broker.
    fn goes_on_without(&self, place: u32) -> bool {
        let whole = self.hosts.iter().all(|host| !host.lost);
        let demanding = self.scenario.topics.iter().any(|topic| topic.min_insync > 2);
        whole && !demanding && self.voters_without(place).values().all(|others| *others >= 2)
    }

    /// Nothing is lost by a broker that is gone for longer than that. True if something was.
    fn judge_handed(&mut self, handed: &BTreeMap<RaftGroupId, Handed>, limit: u64, why: &str, place: u32) -> bool {
        let gap = |handed: &Handed| handed.without.map(|from| handed.served.unwrap_or(self.now).saturating_sub(from));
        let slow = handed.iter().find(|(_, handed)| gap(handed).is_some_and(|gap| gap > limit));
        let Some((group, _)) = slow else { return false };
        let what =
            format!("{} has no leader that serves after broker {} {why}", invariants::group_name(*group), place + 1);
        self.late("leaderless", &what, limit, &[place]);
        true
    }

    /// Why the cluster is not at rest.
    fn restless_now(&self) -> Option<String> {
        self.stuck_brokers().or_else(|| self.behind()).or_else(|| self.away())
    }

    /// A voter that lacks entries which are committed: without another broker nothing could be decided until it has them.
    fn behind(&self) -> Option<String> {
        let running =
            || self.hosts.iter().filter_map(|host| Some((host.index + 1, host.process.as_ref()?.broker.status())));
        let mut committed = BTreeMap::new();
        for group in running().flat_map(|(_, status)| status.groups).filter(|group| group.serving) {
            committed.insert(group.group, group.commit);
        }
        for (node, status) in running() {
            let lacks = |group: &GroupStatus| {
                group.votes && committed.get(&group.group).is_some_and(|commit| group.persisted < *commit)
            };
            if let Some(group) = status.groups.iter().find(|group| lacks(group)) {
                return Some(format!("broker {node} lacks entries of {}", invariants::group_name(group.group)));
            }
        }
        None
    }

    /// A partition that is led by another broker than it should be.
    fn away(&self) -> Option<String> {
        let running = self.hosts.iter().filter_map(|host| Some((host.index + 1, &host.process.as_ref()?.broker)));
        for (node, broker) in running {
            for group in broker.status().groups.into_iter().filter(|group| group.leading) {
                let home = broker.inspect().preferred_leader(group.group).filter(|home| home.0 != node);
                let able = home.filter(|home| self.hosts.get(home.0 as usize - 1).is_some_and(|host| !host.lost));
                if let Some(home) = able {
                    let name = invariants::group_name(group.group);
                    return Some(format!("{name} is led by broker {node}, and its first replica is on broker {home}"));
                }
            }
        }
        None
    }

    /// When all is done after the last client is gone: members of groups that were killed are missed once their sessions end.
    fn hush(&self) -> u64 {
        let missed = self.scenario.groups.iter().map(|group| group.session + group.rebalance).max();
        HUSH + missed.unwrap_or(0)
    }

    /// There are no clients. At the end all is done that should be done without being asked for.
    fn silent(&mut self, lasts: u64, mut heard: Option<(u64, Vec<Rest>)>) {
        let since = self.ending.since;
        // Clients come back a little later than this is looked at.
        if self.now + super::finish::LOOK_EVERY < since + lasts {
            // Leadership is still to move, or logs are compacted.
            let compacts = self.rests().iter().any(|rest| rest.compacts);
            let moving = (self.away().is_some() || compacts) && self.now < since + lasts / 2;
            if heard.is_none() && self.now >= since + self.hush() && !moving {
                heard = Some((self.now, self.rests()));
            }
            self.ending.step = Step::Silent { lasts, heard };
            return;
        }
        // A saved file may ask for a silence that is too short to compare anything.
        let (from, before) = heard.unwrap_or_default();
        let (after, settings) = (self.rests(), self.scenario.settings());
        let ticks = (self.now - from) / settings.tick.0;
        for (place, (before, after)) in before.iter().zip(&after).enumerate() {
            let node = place as u32 + 1;
            if before.leaders.is_empty() && after.leaders.is_empty() {
                continue;
            }
            let (steps, writes) = (after.steps - before.steps, after.writes - before.writes);
            let around = (after.leaders.len() + self.hosts.len()) as u64;
            let finding = if before.leaders != after.leaders {
                Some(("elected-idle", format!("leaders changed on broker {node}")))
            } else if steps < ticks / 2 {
                Some((
                    "slept",
                    format!("broker {node} took {steps} steps in {ticks} ticks: it does not wake by itself"),
                ))
            } else if steps > ticks * around * STEPS_PER_TICK_MAX {
                Some(("busy-idle", format!("broker {node} took {steps} steps in {ticks} ticks")))
            } else if writes > SILENT_WRITES_MAX && !before.compacts {
                Some(("busy-idle", format!("broker {node} wrote {writes} times to its journal")))
            } else {
                None
            };
            if let Some((property, what)) = finding {
                return self.late(property, &what, lasts, &[place as u32]);
            }
        }
        if let Some(what) = self.restless_now() {
            return self.late("not-at-rest", &what, lasts, &[]);
        }
        let waiting = |(node, status): (u32, Option<Status>)| {
            status.filter(|status| status.waiting_requests + status.connections > 0).map(|_| node)
        };
        if let Some(node) = self.statuses().into_iter().find_map(waiting) {
            let what = format!("broker {node} has connections, or requests that wait, although there are no clients");
            return self.late("nobody-there", &what, lasts, &[node - 1]);
        }
        self.audit_rested();
        self.end_act();
    }

    fn rests(&self) -> Vec<Rest> {
        let rest = |host: &crate::machine::host::Host| {
            let groups = host.process.as_ref().map(|process| process.broker.status().groups).unwrap_or_default();
            let leaders = groups.iter().map(|group| (group.group, group.term, group.leader)).collect();
            let compacts = host.process.as_ref().is_some_and(|process| process.broker.inspect().is_compaction_behind());
            Rest { steps: host.steps, writes: host.journal_writes, leaders, compacts }
        };
        self.hosts.iter().map(rest).collect()
    }

    fn late(&mut self, property: &str, what: &str, limit: u64, places: &[u32]) {
        let about = places.iter().map(|place| NodeId(place + 1)).collect::<Vec<_>>();
        self.oracle.late(property, what, limit, &about);
    }

    /// A replica serves: it may be the one that was waited for.
    pub(super) fn ending_serves(&mut self, place: u32, group: RaftGroupId) {
        let now = self.now;
        if let Step::Stopping { place: from, handed } | Step::Killed { place: from, handed, .. } = &mut self.ending.step
            && *from != place
            && let Some(handed) = handed.get_mut(&group)
        {
            handed.served = handed.served.or(Some(now));
        }
    }

    /// A replica does not lead any more.
    pub(super) fn ending_deposed(&mut self, place: u32, group: RaftGroupId) {
        let now = self.now;
        if let Step::Stopping { place: from, handed } = &mut self.ending.step
            && *from == place
            && let Some(handed) = handed.get_mut(&group)
        {
            handed.without = handed.without.or(Some(now));
        }
    }

    /// A broker ends because it was asked to: it leads nothing that others could lead.
    pub(super) fn ending_halts(&mut self, at: u32) {
        let Step::Stopping { place, handed } = &self.ending.step else { return };
        if self.phase != Phase::Ending || *place != at {
            return;
        }
        let kept = self.led(at).find(|group| handed.contains_key(group));
        if let Some(group) = kept {
            let what = format!(
                "broker {} ended while it led {}, although others could have taken over",
                at + 1,
                invariants::group_name(group)
            );
            return self.late("not-handed-over", &what, self.now - self.ending.since, &[at]);
        }
        // A broker that leads nothing ends at once.
        let led = handed.values().filter_map(|handed| handed.without).max().unwrap_or(self.ending.since);
        if self.led(at).next().is_none() && self.now > led + SLACK {
            let what = format!("broker {} was asked to stop, and went on although it led nothing any more", at + 1);
            self.late("stopped-late", &what, self.now - led, &[at]);
        }
    }
}
