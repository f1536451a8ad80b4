//! Brokers: boots, steps, and what comes of their effects.

use bytes::{Bytes, BytesMut};
use tidelog_core::coverage;
use tidelog_core::disk::DiskCommand;
use tidelog_core::effect::{Effect, Effects, Input};
use tidelog_core::event::Event;
use tidelog_core::halt::Halt;
use tidelog_core::id::{ClusterId, DirectoryId, FileId, FileKind, NodeId, OpId, RaftGroupId, ReplicaId, Term};
use tidelog_core::kafka::{Request, RequestBody};
use tidelog_core::level::FeatureLevel;
use tidelog_core::rng::Rng;
use tidelog_core::time::{Now, Timestamp};

use super::concern::{Cause, Work};
use super::door::Asked;
use super::hoard::Kind;
use super::{CHECK_EVERY, SimEvent, World};
use crate::oracle::space;
use crate::random::distribution;
use crate::report::invariants;
use crate::report::trace;
use crate::scenario::SECOND;

/// How long a computation takes elsewhere, in microseconds.
const COMPUTE_MICROS: u64 = 80;
/// For so many microseconds a wall clock is wrong.
const GLITCH: u64 = 500_000;
/// Then it is so far ahead: 14 years, in milliseconds.
const GLITCH_MS: i64 = 14 * 365 * 24 * 60 * 60 * 1_000;

pub(super) fn joined(slices: Vec<Bytes>) -> Bytes {
    let mut slices = slices;
    if slices.len() == 1 {
        return slices.remove(0);
    }
    let mut all = BytesMut::with_capacity(slices.iter().map(Bytes::len).sum());
    slices.iter().for_each(|slice| all.extend_from_slice(slice));
    all.freeze()
}

/// Entries are carried when a group stands still and its journal file is wanted back, once: in a run it happens to few.
const CARRIED_MAX: u64 = 250;

impl World {
    pub(super) fn boot(&mut self, place: u32, life: u64) {
        let host = &mut self.hosts[place as usize];
        if host.incarnation != life || host.process.is_some() || host.lost {
            return;
        }
        host.boot(self.now);
        let life = host.incarnation;
        self.oracle.starts(self.now, NodeId(place + 1));
        self.expect_full_start(place, life);
        self.tell(Some(place), format!("broker {} starts (incarnation {life})", place + 1));
        self.told_before(place);
        self.deliver(place, life, Input::Wake);
    }

    /// Puts an input into the inbox of an incarnation, if it lives.
    pub(super) fn deliver(&mut self, place: u32, life: u64, input: Input) {
        let now = self.now;
        let host = &mut self.hosts[place as usize];
        let paused = host.paused_until;
        let Some(process) = host.alive(life) else {
            return;
        };
        process.inbox.push_back(input);
        if process.next_step.is_none() {
            let at = now.max(process.busy_until).max(paused);
            process.next_step = Some(at);
            self.queue.push(at, SimEvent::Turn { place, life, at });
        }
    }

    pub(super) fn wake(&mut self, place: u32, life: u64, at: u64) {
        let Some(process) = self.hosts[place as usize].alive(life) else {
            return;
        };
        let (ring, again) = process.alarm.due(at);
        if let Some(at) = again {
            self.queue.push(at, SimEvent::Wake { place, life, at });
        }
        if ring {
            self.deliver(place, life, Input::Wake);
        }
    }

    /// What the clocks say to who hears this: for a moment the wall clock is wrong whenever a commit comes, or records do.
    fn glitch(&mut self, mut clocks: Now, input: &Input) -> Now {
        let hears = match input {
            Input::Request { request: Request { body: RequestBody::OffsetCommit(commit), .. }, .. } => {
                commit.generation_id >= 0
            }
            Input::Request { request: Request { body: RequestBody::Produce(_), .. }, .. } => {
                self.scenario.changes.is_some()
            }
            _ => false,
        };
        if hears && self.glitch.is_some_and(|from| (from..from + GLITCH).contains(&self.now)) {
            self.tally.fault("clock_glitch");
            clocks.wall.0 += GLITCH_MS;
        }
        clocks
    }

    /// The broker takes its next input.
    pub(super) fn turn(&mut self, place: u32, life: u64, at: u64) {
        let now = self.now;
        let host = &mut self.hosts[place as usize];
        let paused = host.paused_until;
        let Some(process) = host.alive(life).filter(|process| process.next_step == Some(at)) else {
            return;
        };
        if paused > now {
            process.next_step = Some(paused);
            self.queue.push(paused, SimEvent::Turn { place, life, at: paused });
            return;
        }
        let Some(input) = process.inbox.pop_front() else { unreachable!("a turn is planned only for an input") };
        let fatal = match &input {
            Input::DiskDone { op, .. } => process.fatal.take_if(|(failed, _)| failed == op).map(|(_, files)| files),
            _ => None,
        };
        let lost = if let Input::Lost { node } = &input { Some(*node) } else { None };
        let clocks = process.clock.read(now);
        let clocks = self.glitch(clocks, &input);
        let heard = self.check_input(place, clocks.wall, &input);
        self.digest.word(now);
        self.digest.word(u64::from(place));
        trace::input(&mut self.digest, &input);
        self.line(Some(place), || trace::show_input(&input));
        self.keep_course();
        let host = &mut self.hosts[place as usize];
        let cost = distribution::STEP_COST.draw(&mut host.step_rng);
        host.steps += 1;
        host.excused_until = host.excused_until.max(host.paused_until).max(host.stalled_until);
        let Some(process) = host.alive(life) else {
            return;
        };
        self.work = Some(Work::Broker(place, Cause::from(&input)));
        let mut effects = std::mem::take(&mut process.effects);
        let was_ready = process.broker.has_caught_up();
        // A broker does not read what a client sent on a connection that the broker has closed meanwhile.
        if heard {
            self.watch.step(&mut process.broker, clocks, input, &mut effects);
        }
        let paused = process.was_paused(clocks.mono);
        process.busy_until = now + cost;
        self.steps += 1;
        self.since_check += 1;
        if self.since_check >= CHECK_EVERY {
            self.since_check = 0;
            process.broker.check();
        }
        let next = now + cost;
        process.next_step = (!process.inbox.is_empty()).then_some(next);
        if process.next_step.is_some() {
            self.queue.push(next, SimEvent::Turn { place, life, at: next });
        }
        self.events(place, paused, &mut effects);
        self.effects(place, life, now + cost, &mut effects);
        effects.clear();
        if let Some(process) = self.hosts[place as usize].alive(life) {
            process.effects = effects;
            if !was_ready && process.broker.has_caught_up() {
                self.oracle.ready(NodeId(place + 1), &process.broker.status().groups);
            }
            let needed = fatal.into_iter().flatten().find(|file| process.broker.inspect().needs(*file));
            if let Some(file) = needed {
                self.oracle.went_on(place + 1, file);
            }
            let awaited = lost.and_then(|lost| Some((lost, process.broker.inspect().follows(lost)?)));
            if let Some((lost, group)) = awaited {
                self.oracle.awaits_lost(place + 1, lost, group);
            }
        }
        self.work = None;
    }

    /// Shows an input to the checkers before the broker takes it. False for a request on a connection that the broker has closed.
    fn check_input(&mut self, place: u32, wall: Timestamp, input: &Input) -> bool {
        let Some(process) = &mut self.hosts[place as usize].process else {
            return false;
        };
        let node = NodeId(place + 1);
        match input {
            Input::Request { conn, id, request } => {
                if process.closing.contains(conn) {
                    return false;
                }
                let asked = Asked { now: self.now, wall, place, line: (node, *conn), id: *id, request };
                asked.shown(&process.broker, &self.scenario, &mut self.oracle, &mut self.record);
            }
            Input::Closed { conn } => {
                process.closing.remove(conn);
                self.oracle.closed(node, *conn);
            }
            Input::Wake
            | Input::Opened { .. }
            | Input::Flushed { .. }
            | Input::Peer { .. }
            | Input::Lost { .. }
            | Input::DiskDone { .. }
            | Input::Computed { .. }
            | Input::Stop => {}
        }
        true
    }

    fn events(&mut self, place: u32, paused: bool, effects: &mut Effects) {
        for event in effects.events.drain(..) {
            trace::event(&mut self.digest, &event);
            if self.trace.is_some() {
                self.line(Some(place), || format!("  event {event:?}"));
            }
            self.event(place, &event);
            self.oracle.event(self.now, NodeId(place + 1), &event);
            self.oracle.member_removed(place + 1, &event, paused);
        }
    }

    /// What follows from an event of a broker: lines of the story, messages that were kept for this moment, and faults.
    fn event(&mut self, place: u32, event: &Event) {
        let node = place + 1;
        match event {
            Event::Elected { group, term } => self.elected(place, *group, *term),
            Event::Deposed { group, term } => {
                self.ending_deposed(place, *group);
                self.tell(
                    Some(place),
                    format!("broker {node} no longer leads {} (term {})", invariants::group_name(*group), term.0),
                );
            }
            Event::Chartered { cluster, replica, members, level, .. } => {
                self.level = self.level.max(*level);
                self.chartered(place, *cluster, *replica, members);
            }
            Event::Started => {
                // Or the checkers of identities would have nothing to judge.
                assert!(self.hosts[place as usize].member, "who takes part has said of which cluster it is a member");
                self.hosts[place as usize].started_at = Some(self.now);
                self.hosts[place as usize].recovered_incarnation = self.hosts[place as usize].incarnation;
                self.tell(Some(place), format!("broker {node} has recovered"));
            }
            Event::Sometimes(mark) => self.marked(place, mark),
            Event::LevelRaised { level } => {
                self.level = self.level.max(*level);
                self.tell(Some(place), format!("broker {node} is at feature level {level}"));
            }
            Event::Note(text) | Event::Progress(text) => {
                self.story.tell(self.now, self.steps, Some(node), format!("broker {node}: {text}"))
            }
            Event::Recovered { .. } | Event::Appended { .. } | Event::Persisted { .. } => {}
            Event::Judged { group, index, judged } => {
                let process = self.hosts[place as usize].process.as_ref();
                let partition = process.and_then(|process| process.broker.inspect().partition(*group));
                self.oracle.judged(*group, *index, judged, partition);
            }
            Event::Commanded { ruling, origin, .. } => self.commanded(*origin, *ruling),
            Event::Serving { group, .. } => self.ending_serves(place, *group),
            // A replica that votes may campaign: what was said to an earlier campaign of it comes now.
            Event::HardStatePersisted { group, .. } => self.counted(Kind::Vote(*group), Some(place)),
            Event::Applied { group, .. } => {
                if *group == RaftGroupId::CONTROLLER {
                    self.counted(Kind::Command, Some(place));
                }
            }
            Event::Configured { group, outgoing, .. } => self.configured(place, *group, !outgoing.is_empty()),
            Event::MemberRemoved { group, member, missed, .. } => {
                self.tell(Some(place), format!("broker {node} removes member {member} of group {group}: {missed}"));
            }
            Event::NoRoom { needed, starting } => {
                let text = if *starting { "to start" } else { "to write on" };
                self.tell(Some(place), format!("broker {node} finds its disk full: it needs {needed} bytes {text}"));
            }
            // What counts is on its way to the disk, or has just begun to count.
            Event::Installing { .. } => self.maybe_crash_after(place, 50),
            Event::Installed { group, .. } | Event::Healed { group, .. } => {
                self.maybe_crash_after(place, 50);
                self.maybe_crash_after_mark(place, *group);
                self.counted(Kind::Copy(*group), Some(place));
            }
            Event::Checkpointed { group, .. } => {
                self.maybe_crash_after(place, 2);
                self.maybe_crash_after_mark(place, *group);
            }
        }
    }

    fn elected(&mut self, place: u32, group: RaftGroupId, term: Term) {
        let node = place + 1;
        if self.oracle.led_before(group) {
            self.tally.leader_changes += 1;
        }
        self.maybe_crash_after(place, 10);
        self.counted(Kind::Ack(group), Some(place));
        self.counted(Kind::HandOver(group), None);
        self.slow_start();
        self.tell(
            Some(place),
            format!("broker {node} is elected leader of {} in term {}", invariants::group_name(group), term.0),
        );
    }

    /// A broker is a member of a cluster now, or observes it.
    fn chartered(
        &mut self,
        place: u32,
        cluster: ClusterId,
        replica: ReplicaId,
        members: &[(NodeId, DirectoryId, ReplicaId)],
    ) {
        let node = place + 1;
        if self.founded.insert(cluster) {
            let disks: Vec<_> = members.iter().map(|(node, directory, _)| (*node, *directory)).collect();
            self.founded(place, &disks);
        }
        self.judge_lists(place);
        self.counted(Kind::Formation, Some(place));
        self.hosts[place as usize].member = replica.0 > 0;
        self.maybe_crash_after(place, 50);
        let role = if replica.0 > 0 { "is a member of" } else { "observes" };
        self.tell(Some(place), format!("broker {node} {role} cluster {cluster}"));
    }

    /// A broker passed a place in its code that is worth counting.
    fn marked(&mut self, place: u32, mark: &str) {
        let node = place + 1;
        self.tally.mark(mark);
        let damaged = mark == coverage::DAMAGE_FOUND || mark == coverage::SUSPENDED;
        if damaged && (!self.hosts[place as usize].corrupted || self.hosts[place as usize].repaired) {
            self.oracle.harmed(node);
        }
        if mark == coverage::SUSPENDED {
            self.hurry_admin();
        }
        if mark == coverage::ENTRIES_CARRIED {
            self.hosts[place as usize].relocations += 1;
            if self.hosts[place as usize].relocations == CARRIED_MAX {
                self.oracle.restless(node);
            }
        }
        if mark == coverage::ADMITTED {
            self.slow_change();
        }
        let odds = match mark {
            coverage::CONFLICT_TRUNCATED => 300,
            coverage::ENTRIES_CARRIED => 60,
            coverage::REPLICA_DROPPED => 100,
            coverage::SUSPENDED | coverage::CONTROLLER_RENEWED | coverage::REPLICAS_RENEWED => 300,
            // What a recovery believed of a torn block is believed of an older file next time.
            coverage::JOURNAL_CUT => 500,
            _ => 0,
        };
        self.maybe_crash_after(place, odds);
    }

    fn effects(&mut self, place: u32, life: u64, at: u64, effects: &mut Effects) {
        for effect in effects.effects.drain(..) {
            match effect {
                Effect::Respond { conn, id, response } => {
                    let bytes = joined(response.encode());
                    self.digest.word(conn.0);
                    self.digest.word(id.0);
                    self.digest.bytes(&bytes);
                    if self.trace.is_some() {
                        self.line(Some(place), || {
                            trace::clipped(format!("  respond {conn:?} {id:?}: {:?}", response.body), 400)
                        });
                    }
                    self.oracle.answered(NodeId(place + 1), conn, id);
                    let excused = self.hosts[place as usize].excused_until;
                    self.oracle.in_time(self.now, (NodeId(place + 1), conn), id, excused);
                    self.answered(place, conn, id, &response);
                    self.respond(place, life, at, conn, bytes);
                }
                Effect::Close { conn, reason } => {
                    self.digest.word(conn.0);
                    self.line(Some(place), || format!("  close {conn:?}: {reason}"));
                    self.oracle.closed(NodeId(place + 1), conn);
                    self.broker_closes(place, life, at, conn);
                }
                Effect::Flush { conn } => self.flush(place, life, at, conn),
                Effect::Mute { conn } => self.set_muted(place, life, conn, true),
                Effect::Unmute { conn } => self.set_muted(place, life, conn, false),
                Effect::Send { to, envelope } => self.peer_sends(place, at, to, envelope),
                Effect::Disk { op, command } => self.disk(place, life, at, op, command),
                Effect::Compute { job, job_input } => {
                    self.digest.word(job.0);
                    let output = Box::new(job_input.run());
                    self.queue.push(at + COMPUTE_MICROS, SimEvent::Computed { place, life, job, output });
                }
                Effect::WakeAt(moment) => {
                    let now = self.now;
                    let Some(process) = self.hosts[place as usize].alive(life) else {
                        continue;
                    };
                    let when = process.clock.when(moment).max(now + 1);
                    self.digest.word(when);
                    if let Some(at) = process.alarm.set(when) {
                        self.queue.push(at, SimEvent::Wake { place, life, at });
                    }
                }
                Effect::Halt(halt) => {
                    self.halted(place, &halt);
                    return;
                }
            }
        }
    }

    fn disk(&mut self, place: u32, life: u64, at: u64, op: OpId, command: DiskCommand) {
        self.digest.word(op.0);
        trace::disk_command(&mut self.digest, &command);
        self.line(Some(place), || format!("  disk {op:?}: {}", trace::show_disk(&command)));
        let host = &mut self.hosts[place as usize];
        let syncs = match &command {
            DiskCommand::List | DiskCommand::Read { .. } => false,
            DiskCommand::Write { durable, .. } => *durable,
            DiskCommand::Sync { .. }
            | DiskCommand::Allocate { .. }
            | DiskCommand::Truncate { .. }
            | DiskCommand::Remove { .. } => true,
        };
        let rng = &mut host.disk_rng;
        let mut takes = if syncs { distribution::DISK_SYNC } else { distribution::DISK_QUICK }.draw(rng);
        if at < host.stalled_until {
            takes += distribution::DISK_STALL.draw(rng);
        }
        let of_journal =
            matches!(&command, DiskCommand::Write { file, durable: true, .. } if file.kind() == FileKind::Journal);
        let of_formation = matches!(&command, DiskCommand::Write { file, .. } if file.kind() == FileKind::Formation);
        host.disk.issue(op, command);
        if of_formation {
            if let Some(process) = self.hosts[place as usize].alive(life) {
                process.wrote_formation = true;
            }
            self.maybe_crash_after_word(place);
        }
        if of_journal {
            self.hosts[place as usize].last_journal_write = at;
            let host = &mut self.hosts[place as usize];
            host.journal_writes += 1;
            let needed = host.process.as_ref().map_or(0, |process| process.broker.inspect().journal_files());
            host.journal_needed = host.journal_needed.max(needed);
            self.oracle.journal_write(NodeId(place + 1), op);
        }
        self.queue.push(at + takes, SimEvent::DiskDone { place, life, op });
    }

    pub(super) fn disk_done(&mut self, place: u32, life: u64, op: OpId) {
        if self.hosts[place as usize].alive(life).is_none() {
            return;
        }
        self.maybe_read_badly(place, op);
        let host = &mut self.hosts[place as usize];
        let written: Vec<FileId> = match host.disk.in_flight(op) {
            Some(DiskCommand::Write { file, .. }) => vec![*file],
            Some(DiskCommand::Sync { files }) => files.clone(),
            Some(
                DiskCommand::List
                | DiskCommand::Read { .. }
                | DiskCommand::Allocate { .. }
                | DiskCommand::Truncate { .. }
                | DiskCommand::Remove { .. },
            )
            | None => Vec::new(),
        };
        let beside = written.iter().all(|file| file.kind() != FileKind::Journal);
        let can_fail = !written.is_empty() && (beside || !host.fail_outside_journal);
        let full = if self.now < host.full_until { host.disk.fail_allocation(op) } else { None };
        let result = match host.fail_next.is_some() && can_fail {
            true => {
                self.tally.fault("disk_error");
                // It fails once: a broker that asks again is told that all is well.
                host.failed = host.fail_next.take();
                if let Some(process) = &mut host.process {
                    process.fatal = Some((op, written));
                }
                host.disk.fail(op, &mut host.crash_rng)
            }
            false => full.or_else(|| host.disk.finish(op)),
        };
        let Some(result) = result else {
            unreachable!("an operation of a living process is in flight until it is done")
        };
        if result.is_ok() {
            self.oracle.disk_done(NodeId(place + 1), op);
        }
        self.deliver(place, life, Input::DiskDone { op, result });
    }

    fn halted(&mut self, place: u32, halt: &Halt) {
        let node = place + 1;
        self.tell(Some(place), format!("broker {node} {}", trace::show_halt(halt)));
        let host = &mut self.hosts[place as usize];
        let asked = host.failed.take();
        let stop_asked = host.stop_requested.take();
        match (halt, asked) {
            (Halt::DiskFailed(_), Some(down)) => {
                let life = self.end_process(place, true);
                self.queue.push(self.now + down, SimEvent::Boot { place, life });
            }
            (Halt::Corrupt(_), _) if self.hosts[place as usize].corrupted => {
                let life = self.end_process(place, false);
                self.lose_or_replace(place, life);
            }
            (Halt::Stopped, _) if stop_asked.is_some() => {
                self.ending_halts(place);
                let life = self.end_process(place, false);
                self.queue.push(self.now + stop_asked.unwrap_or_default(), SimEvent::Restart { place, life });
            }
            // The operator sees that the version is too old, or came back while the level was being raised.
            (Halt::Newer(_), _) if self.hosts[place as usize].supported_level < self.level_asked() => {
                let life = self.end_process(place, false);
                self.hosts[place as usize].config.newest_level = FeatureLevel::NEWEST;
                self.tally.mark("older_version_refused");
                self.queue.push(self.now + SECOND, SimEvent::Restart { place, life });
            }
            (Halt::DiskFailed(why) | Halt::Corrupt(why) | Halt::Foreign(why) | Halt::Newer(why), _) => {
                self.end_process(place, false);
                self.oracle.refused(node, why);
            }
            (Halt::Stopped, _) => {
                self.end_process(place, false);
                self.oracle.refused(node, "it stopped, and nobody asked it to");
            }
        }
    }

    /// The operator gives up a broker, or its disk: then it is started with an empty one, and admitted again.
    pub(super) fn lose_or_replace(&mut self, place: u32, life: u64) {
        let node = place + 1;
        let images = self.hosts.iter().filter_map(|host| host.process.as_ref()?.broker.inspect().image());
        let unknown = images.map(|image| !image.brokers().contains_key(&NodeId(node))).min().unwrap_or(false);
        let host = &mut self.hosts[place as usize];
        // The feature level is raised only when every broker is there, and the topic of consumer groups made only when enough have registered (seed 0xa80713).
        if host.crash_rng.per_mille(500) && !self.scenario.older && !unknown {
            host.lost = true;
            self.tally.fault("broker_lost");
            return self.tell(Some(place), format!("broker {node} is lost for good: its disk is damaged"));
        }
        let after = host.crash_rng.between(SECOND / 2, 8 * SECOND);
        self.empty_disk(place);
        self.tally.fault("disk_replaced");
        self.tell(Some(place), format!("the damaged disk of broker {node} is replaced by an empty one"));
        self.queue.push(self.now + after, SimEvent::Restart { place, life });
    }

    /// Ends the process of a host, with its machine if `power`. Gives the incarnation that ended.
    pub(super) fn end_process(&mut self, place: u32, power: bool) -> u64 {
        self.hang_up_all(place);
        self.check_space(place);
        let host = &mut self.hosts[place as usize];
        if let Some(process) = &host.process {
            let before = self.work.replace(Work::Broker(place, Cause::Other));
            process.broker.check();
            self.work = before;
        }
        host.process = None;
        host.started_at = None;
        host.paused_until = 0;
        host.stop_requested = None;
        host.failed = None;
        let mut rng: Rng = host.crash_rng.clone();
        let damage = match power {
            true => host.disk.power_loss(&mut rng),
            false => host.disk.kill(&mut rng),
        };
        host.crash_rng = rng;
        let life = host.incarnation;
        for word in [damage.unsynced, damage.lost, damage.in_flight] {
            self.digest.word(word);
        }
        if power && damage.unsynced + damage.in_flight > 0 {
            self.tally.dirty_crashes += 1;
        }
        // A system that outlives its process closes its connections; a machine without power says nothing.
        if !power {
            for other in (0..self.scenario.brokers).filter(|other| *other != place) {
                let delay = distribution::PEER_LATENCY.draw(&mut self.lost_rng);
                self.queue.push(self.now + delay, SimEvent::Lost { from: place, to: other });
            }
        }
        self.oracle.died(NodeId(place + 1));
        self.record.incarnations().on_broker_exit(place);
        if power {
            let text = format!(
                "the disk of broker {} loses {} of {} unsynced sectors ({} writes were under way)",
                place + 1,
                damage.lost,
                damage.unsynced,
                damage.in_flight
            );
            self.tell(Some(place), text);
        }
        life
    }
}

impl World {
    /// A process is about to end: does it take more of its disk than it may while it works?
    fn check_space(&mut self, place: u32) {
        let host = &self.hosts[place as usize];
        let Some(process) = host.process.as_ref().filter(|_| !host.corrupted) else {
            return;
        };
        let lengths = host.disk.lengths();
        let settled = host.started_at.is_some_and(|at| self.now.saturating_sub(at) > space::SETTLED);
        let calm = self.now.saturating_sub(host.stalled_until.max(host.full_until)) > space::SETTLED;
        let journal = space::of_busy_journal(&lengths, host.journal_needed);
        let logs = || space::of_busy_logs(&lengths, &process.broker.inspect().space(), &host.config.settings);
        if let Some(what) = journal.or_else(|| if settled && calm { logs() } else { None }) {
            self.oracle.wasteful(place + 1, &what);
        }
    }
}
