//! Runs the brokers: starts and ends their processes, feeds them inputs, and carries out their effects.

use bytes::{Bytes, BytesMut};
use tidelog_core::compute::{Job, Output};
use tidelog_core::coverage;
use tidelog_core::disk::DiskCommand;
use tidelog_core::effect::{Effect, Effects, Input};
use tidelog_core::event::Event;
use tidelog_core::halt::Halt;
use tidelog_core::id::{
    ClusterId, DirectoryId, FileId, FileKind, Index, JobId, NodeId, OpId, RaftGroupId, ReplicaId, Term,
};
use tidelog_core::kafka::{Request, RequestBody};
use tidelog_core::level::FeatureLevel;
use tidelog_core::rng::Rng;
use tidelog_core::time::{Now, Timestamp};

use super::acquisition_faults::AcquisitionFaults;
use super::attribution::{Actor, Cause};
use super::delayed_messages::Kind;
use super::scaling::ScalingRun;
use super::{CHECK_EVERY, SimEvent, World};
use crate::oracle::Emitted;
use crate::random::distribution;
use crate::report::invariants;
use crate::report::trace;
use crate::scenario::SECOND;

/// Duration of a background compute job, in microseconds.
const COMPUTE_MICROS: u64 = 80;
/// Duration of a wall clock glitch, in microseconds.
const GLITCH: u64 = 500_000;
/// How far the wall clock is ahead during a glitch: 14 years, in milliseconds.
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

impl World {
    pub(super) fn boot(&mut self, broker_index: u32, incarnation: u64) {
        let host = &mut self.hosts[broker_index as usize];
        if host.incarnation != incarnation || host.process.is_some() || host.lost {
            return;
        }
        host.boot(self.now);
        let incarnation = host.incarnation;
        self.scaling.iter_mut().for_each(|run| run.on_start(&self.hosts[broker_index as usize], &self.hosts));
        self.oracles.notify(self.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_start(cx));
        self.schedule_full_start_check(broker_index, incarnation);
        self.if_recording(|scope| scope.started(broker_index + 1, incarnation));
        self.add_to_timeline_unrecorded(
            Some(broker_index),
            format!("broker {} starts (incarnation {incarnation})", broker_index + 1),
        );
        self.redeliver_at_start(broker_index);
        self.deliver(broker_index, incarnation, Input::Wake);
        self.measure_volume(broker_index, false);
    }

    /// Queues an input for one incarnation of a broker. Drops it if that incarnation has ended.
    pub(super) fn deliver(&mut self, broker_index: u32, incarnation: u64, input: Input) {
        let now = self.now;
        let host = &mut self.hosts[broker_index as usize];
        let paused = host.paused_until;
        let Some(process) = host.alive(incarnation) else {
            return;
        };
        process.inbox.push_back(input);
        if process.next_step.is_none() {
            let at = now.max(process.busy_until).max(paused);
            process.next_step = Some(at);
            self.queue.push(at, SimEvent::Step { broker_index, incarnation, at });
        }
        self.if_recording(|scope| scope.delivered(broker_index + 1));
    }

    pub(super) fn wake(&mut self, broker_index: u32, incarnation: u64, at: u64) {
        let Some(process) = self.hosts[broker_index as usize].alive(incarnation) else {
            return;
        };
        let (fires, next_at) = process.alarm.due(at);
        if let Some(at) = next_at {
            self.queue.push(at, SimEvent::Wake { broker_index, incarnation, at });
        }
        if fires {
            self.measure_volume(broker_index, false);
            let host = &self.hosts[broker_index as usize];
            self.oracles.notify(self.now, host.config.node, |oracle, cx| oracle.on_timer(cx, host));
            // A broker has one timer for all its deadlines, so the step that set it last is not a cause.
            self.queue.cause = None;
            self.deliver(broker_index, incarnation, Input::Wake);
        }
    }

    /// Returns the clock reading for a step. During a glitch the wall clock is far ahead for a group member's
    /// OffsetCommit, and for Produce if the scenario changes topic configs.
    fn apply_clock_glitch(&mut self, mut clocks: Now, input: &Input) -> Now {
        let affected = match input {
            Input::Request { request: Request { body: RequestBody::OffsetCommit(commit), .. }, .. } => {
                commit.generation_id >= 0
            }
            Input::Request { request: Request { body: RequestBody::Produce(_), .. }, .. } => {
                self.scenario.changes.is_some()
            }
            _ => false,
        };
        if affected && self.glitch_start.is_some_and(|from| (from..from + GLITCH).contains(&self.now)) {
            self.tally.fault("clock_glitch");
            clocks.wall.0 += GLITCH_MS;
        }
        clocks
    }

    /// Runs one step of a broker on its next input.
    pub(super) fn step_broker(&mut self, broker_index: u32, incarnation: u64, at: u64) {
        let now = self.now;
        let host = &mut self.hosts[broker_index as usize];
        let paused = host.paused_until;
        let Some(process) = host.alive(incarnation).filter(|process| process.next_step == Some(at)) else {
            return;
        };
        if paused > now {
            process.next_step = Some(paused);
            self.queue.push(paused, SimEvent::Step { broker_index, incarnation, at: paused });
            return;
        }
        let Some(input) = process.inbox.pop_front() else {
            unreachable!("a step is scheduled only when the inbox has an input")
        };
        let fatal = match &input {
            Input::DiskDone { op, .. } => process.fatal.take_if(|(failed, _)| failed == op).map(|(_, files)| files),
            _ => None,
        };
        let lost = if let Input::Lost { node } = &input { Some(*node) } else { None };
        let true_clocks = process.clock.read(now);
        let clocks = self.apply_clock_glitch(true_clocks, &input);
        let accepted = self.observe_input(broker_index, clocks.wall, &input);
        self.digest.word(now);
        self.digest.word(u64::from(broker_index));
        trace::input(&mut self.digest, &input);
        self.trace_line(Some(broker_index), || trace::show_input(&input));
        self.extend_trace_prefix();
        self.if_recording(|scope| scope.begin_step(broker_index + 1, &input));
        let host = &mut self.hosts[broker_index as usize];
        let cost = distribution::STEP_COST.draw(&mut host.step_rng);
        host.steps += 1;
        host.excused_until = host.excused_until.max(host.paused_until).max(host.slow_until());
        self.begin_step_of(Actor::Broker(broker_index, Cause::from(&input)));
        let process = self.hosts[broker_index as usize].alive(incarnation).expect("the process was found above");
        let mut effects = std::mem::take(&mut process.effects);
        let was_ready = process.broker.has_caught_up();
        // Requests on a connection that the broker has since closed are dropped.
        if accepted {
            self.step_checks.step(&mut process.broker, clocks, input, &mut effects);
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
            self.queue.push(next, SimEvent::Step { broker_index, incarnation, at: next });
        }
        self.handle_events(broker_index, true_clocks, paused, &mut effects);
        self.apply_effects(broker_index, incarnation, now + cost, &mut effects);
        effects.clear();
        self.if_recording_broker(broker_index, |scope, broker| scope.end_step(broker.unzip().0));
        if let Some(process) = self.hosts[broker_index as usize].alive(incarnation) {
            process.effects = effects;
            self.check_after_step(broker_index, was_ready, fatal, lost);
        }
        self.running = None;
    }

    /// Passes an input to the oracles before the broker handles it. Returns false for a request on a connection that
    /// the broker has closed.
    fn observe_input(&mut self, broker_index: u32, wall: Timestamp, input: &Input) -> bool {
        let Some(process) = &mut self.hosts[broker_index as usize].process else {
            return false;
        };
        let node = NodeId(broker_index + 1);
        match input {
            Input::Request { conn, id, request } => {
                if process.closing.contains(conn) {
                    return false;
                }
                self.observe_request(broker_index, wall, *conn, *id, request);
            }
            Input::Closed { conn } => {
                process.closing.remove(conn);
                self.oracles.notify(self.now, node, |oracle, cx| oracle.on_close(cx, *conn));
            }
            Input::Wake
            | Input::Opened { .. }
            | Input::Flushed { .. }
            | Input::Peer { .. }
            | Input::Lost { .. }
            | Input::DiskDone { .. }
            | Input::DiskSpace(_)
            | Input::Identified { .. }
            | Input::Discovered { .. }
            | Input::Computed { .. }
            | Input::Stop => {}
        }
        true
    }

    fn handle_events(&mut self, broker_index: u32, clocks: Now, paused: bool, effects: &mut Effects) {
        if !self.disk_faults.holds.is_empty() {
            self.release_after_change(broker_index, &effects.events);
        }
        for event in effects.events.drain(..) {
            trace::event(&mut self.digest, &event);
            if self.trace.is_some() {
                self.trace_line(Some(broker_index), || format!("  event {event:?}"));
            }
            self.if_recording_broker(broker_index, |scope, broker| {
                broker
                    .into_iter()
                    .for_each(|(broker, disk)| scope.broker_event(broker_index + 1, broker, disk, &event));
            });
            self.react_to_event(broker_index, &event);
            if let Some(process) = &self.hosts[broker_index as usize].process {
                let disk = &self.hosts[broker_index as usize].disk;
                let emitted = Emitted { event: &event, broker: &process.broker, disk, clocks, after_pause: paused };
                self.oracles.notify(self.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_event(cx, &emitted));
            }
        }
    }

    /// Adds a broker's event to the timeline, and triggers the delayed messages and faults that wait for such an event.
    fn react_to_event(&mut self, broker_index: u32, event: &Event) {
        let node = broker_index + 1;
        match event {
            Event::Elected { group, term } => self.on_elected(broker_index, *group, *term),
            Event::Deposed { group, term } => {
                self.liveness_on_deposed(broker_index, *group);
                let text =
                    format!("broker {node} steps down as leader of {} in term {term}", invariants::group_name(*group));
                self.add_to_timeline(Some(broker_index), text);
            }
            Event::Chartered { cluster, replica, members, level, .. } => {
                self.level = self.level.max(*level);
                self.on_joined_cluster(broker_index, *cluster, *replica, members);
            }
            Event::Started => {
                // Otherwise the identity checks would pass vacuously.
                assert!(
                    self.hosts[broker_index as usize].member,
                    "a broker reports its cluster membership before it starts"
                );
                self.hosts[broker_index as usize].started_at = Some(self.now);
                self.hosts[broker_index as usize].recovered_incarnation = self.hosts[broker_index as usize].incarnation;
                self.add_to_timeline(Some(broker_index), format!("broker {node} has recovered"));
            }
            Event::Sometimes(point) => self.on_coverage_point(broker_index, point),
            Event::LevelRaised { level } => {
                self.tally.mark("level_raised");
                self.level = self.level.max(*level);
                self.add_to_timeline(Some(broker_index), format!("broker {node} moves to feature level {level}"));
            }
            Event::Note(text) | Event::Progress(text) => {
                self.story.record(self.now, self.steps, Some(node), format!("broker {node}: {text}"))
            }
            Event::Recovered { .. } | Event::Persisted { .. } | Event::Audit(_) | Event::Placement(_) => {}
            Event::DeliveryLimitReached { .. } => {}
            Event::Judged { group, judged, .. } => self.observe_connect_batch(broker_index, *group, judged.fate),
            Event::MembershipChanged(it) => self.scaling.iter_mut().for_each(|run| run.on_membership_change(it)),
            Event::Appended { group, index, .. } => self.on_appended(broker_index, *group, *index),
            Event::Commanded { ruling, origin, .. } => self.on_command_decided(*origin, *ruling),
            Event::Serving { group, .. } => self.liveness_on_serving(broker_index, *group),
            // The replica may be campaigning: deliver a vote from an earlier election.
            Event::HardStatePersisted { group, .. } => self.redeliver(Kind::Vote(*group), Some(broker_index)),
            Event::Applied { group, .. } => {
                if *group == RaftGroupId::CONTROLLER {
                    self.learn_partition_names(broker_index);
                    self.redeliver(Kind::Command, Some(broker_index));
                }
            }
            Event::Configured { group, outgoing, .. } => self.on_configured(broker_index, *group, !outgoing.is_empty()),
            Event::MemberRemoved { group, member, missed, .. } => {
                self.add_to_timeline(
                    Some(broker_index),
                    format!("broker {node} removes member {member} from consumer group {group}: {missed}"),
                );
            }
            Event::NoRoom { needed, starting } => {
                let text = if *starting { "to start" } else { "to continue writing" };
                self.add_to_timeline(
                    Some(broker_index),
                    format!("broker {node} is out of disk space: it needs {needed} bytes {text}"),
                );
            }
            // Crash while the new state is being written, or just after it took effect.
            Event::Installing { .. } => self.maybe_crash_after(broker_index, 50),
            Event::Installed { group, .. } | Event::Healed { group, .. } => {
                self.maybe_crash_after(broker_index, 50);
                self.maybe_crash_after_checkpoint(broker_index, *group);
                self.redeliver(Kind::Copy(*group), Some(broker_index));
            }
            Event::Checkpointed { group, .. } => {
                self.maybe_crash_after(broker_index, 2);
                self.maybe_crash_after_checkpoint(broker_index, *group);
            }
        }
    }

    fn on_appended(&mut self, broker_index: u32, group: RaftGroupId, index: Index) {
        self.liveness_on_appended(broker_index, group, index);
        AcquisitionFaults::on_appended(self, broker_index, group, index);
    }

    fn on_elected(&mut self, broker_index: u32, group: RaftGroupId, term: Term) {
        let node = broker_index + 1;
        if self.leaders.insert(group, NodeId(node)).is_some() {
            self.tally.leader_changes += 1;
            self.lab.iter_mut().for_each(|lab| lab.counters.on_leader_change(self.now));
        }
        self.maybe_crash_after(broker_index, 10);
        self.redeliver(Kind::Ack(group), Some(broker_index));
        self.redeliver(Kind::LeaderTransfer(group), None);
        self.maybe_stall_after_election();
        self.add_to_timeline(
            Some(broker_index),
            format!("broker {node} is elected leader of {} in term {}", invariants::group_name(group), term.0),
        );
    }

    /// Handles a broker's joining a cluster, as a voter or as an observer.
    fn on_joined_cluster(
        &mut self,
        broker_index: u32,
        cluster: ClusterId,
        replica: ReplicaId,
        members: &[(NodeId, DirectoryId, ReplicaId)],
    ) {
        let node = broker_index + 1;
        if self.bootstrapped.insert(cluster) {
            let disks: Vec<_> = members.iter().map(|(node, directory, _)| (*node, *directory)).collect();
            self.check_initial_voters(broker_index, &disks);
        }
        self.check_voter_lists(broker_index);
        self.redeliver(Kind::Formation, Some(broker_index));
        self.hosts[broker_index as usize].member = replica.0 > 0;
        self.maybe_crash_after(broker_index, 50);
        let role = if replica.0 > 0 { "is a member of" } else { "observes" };
        self.add_to_timeline(Some(broker_index), format!("broker {node} {role} cluster {cluster}"));
    }

    /// Counts a coverage point, and triggers the checks and faults that are tied to it.
    fn on_coverage_point(&mut self, broker_index: u32, point: &str) {
        self.tally.mark(point);
        self.check_coverage_point(broker_index, point);

        if point == coverage::SUSPENDED {
            self.maybe_delete_topic_now();
        }

        if point == coverage::ADMITTED {
            self.maybe_stall_after_admission();
        }
        let odds = match point {
            coverage::CONFLICT_TRUNCATED => 300,
            coverage::ENTRIES_CARRIED => 60,
            coverage::REPLICA_DROPPED => 100,
            coverage::SUSPENDED | coverage::CONTROLLER_RENEWED | coverage::REPLICAS_RENEWED => 300,
            // The next recovery finds the torn block in an older file and must reach the same result.
            coverage::JOURNAL_CUT => 500,
            _ => 0,
        };
        self.maybe_crash_after(broker_index, odds);
    }

    fn apply_effects(&mut self, broker_index: u32, incarnation: u64, at: u64, effects: &mut Effects) {
        for effect in effects.effects.drain(..) {
            self.record_effect(broker_index, &effect);
            match effect {
                Effect::Respond { conn, id, response } => {
                    let response = self.take_sasl_reply(broker_index, conn, id).unwrap_or(response);
                    let replacement = self.intercept_lab_response(broker_index, conn, id);
                    let sent = replacement.as_deref().unwrap_or(&response);
                    let bytes = joined(sent.encode());
                    self.digest.word(conn.0);
                    self.digest.word(id.0);
                    self.digest.bytes(&bytes);
                    if self.trace.is_some() {
                        self.trace_line(Some(broker_index), || {
                            trace::clipped(format!("  respond {conn:?} {id:?}: {:?}", sent.body), 400)
                        });
                    }
                    let request = (NodeId(broker_index + 1), conn, id);
                    self.if_recording(|scope| scope.response(request, sent, bytes.len()));
                    self.observe_response(broker_index, conn, id, &response);
                    self.record_throttle(broker_index, incarnation, conn, &response.body);
                    self.respond(broker_index, incarnation, at, conn, bytes);
                }
                Effect::Close { conn, reason } => {
                    self.digest.word(conn.0);
                    self.trace_line(Some(broker_index), || format!("  close {conn:?}: {reason}"));
                    self.oracles.notify(self.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_close(cx, conn));
                    self.broker_closes(broker_index, incarnation, at, conn);
                }
                Effect::Credentials(credentials) => {
                    if let Some(process) = self.hosts[broker_index as usize].alive(incarnation) {
                        process.users.set_stored(credentials);
                    }
                }
                Effect::Peers(table) => self.scaling.iter_mut().for_each(|run| run.on_peers(broker_index, &table)),
                Effect::Flush { conn } => self.flush(broker_index, incarnation, at, conn),
                Effect::Mute { conn } => self.set_muted(broker_index, incarnation, conn, true),
                Effect::Unmute { conn } => self.set_muted(broker_index, incarnation, conn, false),
                Effect::Send { to, envelope } => self.send_envelope(broker_index, at, to, envelope),
                Effect::Disk { op, command } => self.issue_disk_command(broker_index, incarnation, at, op, command),
                Effect::Compute { job, job_input } => self.compute(broker_index, incarnation, at, job, job_input),
                Effect::WakeAt(moment) => {
                    let now = self.now;
                    let Some(process) = self.hosts[broker_index as usize].alive(incarnation) else {
                        continue;
                    };
                    let when = process.clock.when(moment).max(now + 1);
                    self.digest.word(when);
                    if let Some(at) = process.alarm.set(when) {
                        self.queue.push(at, SimEvent::Wake { broker_index, incarnation, at });
                    }
                }
                Effect::Halt(halt) => {
                    self.on_halt(broker_index, &halt);
                    return;
                }
            }
        }
    }

    fn compute(&mut self, broker_index: u32, incarnation: u64, at: u64, job: JobId, job_input: Job) {
        self.digest.word(job.0);
        let input = match &job_input {
            Job::Compact { batches, .. } => batches.clone(),
            _ => Bytes::new(),
        };
        let output = Box::new(job_input.run());
        if let Output::Compacted(compacted) = &*output {
            self.if_recording(|scope| compacted.iter().for_each(|it| scope.compacted(&input, it)));
            self.maybe_crash_in_compaction(broker_index);
        }
        let completion = SimEvent::Computed { broker_index, incarnation, job, output };
        self.complete_or_hold(broker_index, at + COMPUTE_MICROS, completion);
    }

    fn issue_disk_command(&mut self, broker_index: u32, incarnation: u64, at: u64, op: OpId, command: DiskCommand) {
        self.digest.word(op.0);
        trace::disk_command(&mut self.digest, &command);
        self.trace_line(Some(broker_index), || format!("  disk {op:?}: {}", trace::show_disk(&command)));
        let host = &mut self.hosts[broker_index as usize];
        self.oracles.notify(self.now, host.config.node, |oracle, cx| oracle.on_disk_command(cx, host, &command));
        let syncs = match &command {
            DiskCommand::List | DiskCommand::Read { .. } | DiskCommand::ReadRanges { .. } => false,
            DiskCommand::Write { durable, .. } => *durable,
            DiskCommand::Sync { .. }
            | DiskCommand::Allocate { .. }
            | DiskCommand::Truncate { .. }
            | DiskCommand::Discard { .. }
            | DiskCommand::Remove { .. } => true,
        };
        if let (true, Some(lab)) = (syncs, &mut self.lab) {
            lab.counters.on_sync();
        }
        let rng = &mut host.disk_rng;
        let mut latency = if syncs { host.sync_latency.draw(rng) } else { distribution::DISK_QUICK.draw(rng) };
        if at < host.stalled_until {
            latency += distribution::DISK_STALL.draw(rng);
        }
        let is_journal_write =
            matches!(&command, DiskCommand::Write { file, durable: true, .. } if file.kind() == FileKind::Journal);
        let is_formation_write =
            matches!(&command, DiskCommand::Write { file, .. } if file.kind() == FileKind::Formation);
        let changes_bulk_files = matches!(
            &command,
            DiskCommand::Write { file, at: 0, .. } | DiskCommand::Discard { file, .. } | DiskCommand::Remove { file }
                if file.is_bulk()
        );
        host.disk.issue(op, command);
        if changes_bulk_files {
            self.maybe_crash_after(broker_index, 15);
        }
        if is_formation_write {
            if let Some(process) = self.hosts[broker_index as usize].alive(incarnation) {
                process.wrote_formation = true;
            }
            self.maybe_crash_in_formation_write(broker_index);
        }
        if is_journal_write {
            self.hosts[broker_index as usize].last_journal_write = at;
            let host = &mut self.hosts[broker_index as usize];
            host.journal_writes += 1;
            let needed = host.process.as_ref().map_or(0, |process| process.broker.inspect().journal_files());
            host.journal_needed = host.journal_needed.max(needed);
            self.oracles.notify(self.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_journal_write(cx, op));
        }
        self.complete_or_hold(broker_index, at + latency, SimEvent::DiskDone { broker_index, incarnation, op });
    }

    pub(super) fn disk_done(&mut self, broker_index: u32, incarnation: u64, op: OpId) {
        if self.hosts[broker_index as usize].alive(incarnation).is_none() {
            return;
        }
        self.maybe_corrupt_read(broker_index, op);
        if let Some(result) = self.maybe_damage_read(broker_index, op) {
            return self.deliver(broker_index, incarnation, Input::DiskDone { op, result });
        }
        let host = &mut self.hosts[broker_index as usize];
        let written: Vec<FileId> = match host.disk.in_flight(op) {
            Some(DiskCommand::Write { file, .. }) => vec![*file],
            Some(DiskCommand::Sync { files }) => files.clone(),
            Some(
                DiskCommand::List
                | DiskCommand::Read { .. }
                | DiskCommand::Allocate { .. }
                | DiskCommand::Truncate { .. }
                | DiskCommand::ReadRanges { .. }
                | DiskCommand::Discard { .. }
                | DiskCommand::Remove { .. },
            )
            | None => Vec::new(),
        };
        let outside_journal = written.iter().all(|file| file.kind() != FileKind::Journal);
        let can_fail = !written.is_empty() && (outside_journal || !host.fail_outside_journal);
        let fails = host.fail_next.is_some() && can_fail;
        let full = if fails { None } else { host.refuse_for_space(op, self.now) };
        let refused = full.is_some();
        if refused {
            host.refused_at = Some(self.now);
        }
        if refused && !written.is_empty() {
            self.oracles.findings.situations.insert("write_refused");
        }
        let result = match fails {
            true => {
                self.tally.fault("disk_error");
                // The error is transient: a retry would succeed.
                host.failed = host.fail_next.take();
                if let Some(process) = &mut host.process {
                    process.fatal = Some((op, written));
                }
                host.disk.fail(op, &mut host.crash_rng)
            }
            false => full.or_else(|| host.disk.finish(op)),
        };
        if fails {
            self.on_lab_disk_error(broker_index);
        }
        let Some(result) = result else {
            unreachable!("a running broker's disk operation stays in flight until it completes")
        };
        if result.is_ok() {
            self.oracles.notify(self.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_disk_done(cx, op));
        }
        self.measure_volume(broker_index, refused);
        self.deliver(broker_index, incarnation, Input::DiskDone { op, result });
    }

    fn on_halt(&mut self, broker_index: u32, halt: &Halt) {
        let node = broker_index + 1;
        self.add_to_timeline(Some(broker_index), format!("broker {node} {}", trace::show_halt(halt)));
        if ScalingRun::with(self, |run, world| run.on_halt(world, broker_index, halt)) == Some(true) {
            return;
        }
        let host = &mut self.hosts[broker_index as usize];
        let failure_downtime = host.failed.take();
        let stop_downtime = host.stop_requested.take();
        match (halt, failure_downtime) {
            (Halt::DiskFailed(_), Some(down)) => {
                let incarnation = self.end_process(broker_index, true);
                self.queue.push(self.now + down, SimEvent::Boot { broker_index, incarnation });
            }
            // A file was damaged between two reads of one start. The supervisor restarts the broker, which then treats
            // the file like any other damage.
            (Halt::DiskFailed(why), None) if host.corrupted && why.contains("while the broker was starting") => {
                let incarnation = self.end_process(broker_index, false);
                self.queue.push(self.now + SECOND, SimEvent::Restart { broker_index, incarnation });
            }
            (Halt::Corrupt(_), _) if self.hosts[broker_index as usize].corrupted => {
                let incarnation = self.end_process(broker_index, false);
                self.retire_or_replace_disk(broker_index, incarnation);
            }
            (Halt::Stopped, _) if stop_downtime.is_some() => {
                self.liveness_on_shutdown(broker_index);
                let incarnation = self.end_process(broker_index, false);
                self.queue.push(
                    self.now + stop_downtime.unwrap_or_default(),
                    SimEvent::Restart { broker_index, incarnation },
                );
            }
            // The broker was downgraded after or while the feature level was raised. The operator upgrades it again.
            (Halt::Newer(_), _)
                if self.hosts[broker_index as usize].supported_level < self.highest_possible_level() =>
            {
                let incarnation = self.end_process(broker_index, false);
                self.hosts[broker_index as usize].config.newest_level = FeatureLevel::NEWEST;
                self.tally.mark("older_version_refused");
                self.queue.push(self.now + SECOND, SimEvent::Restart { broker_index, incarnation });
            }
            (Halt::DiskFailed(why) | Halt::Corrupt(why) | Halt::Foreign(why) | Halt::Newer(why), _) => {
                self.on_unexpected_halt(broker_index, why);
            }
            (Halt::Stopped, _) => self.on_unexpected_halt(broker_index, "it stopped without a shutdown request"),
        }
    }

    /// Handles a broker with a corrupt disk as an operator would: retires it, or restarts it on an empty disk so that
    /// it is admitted again.
    pub(super) fn retire_or_replace_disk(&mut self, broker_index: u32, incarnation: u64) {
        let node = broker_index + 1;
        let images = self.hosts.iter().filter_map(|host| host.process.as_ref()?.broker.inspect().image());
        let unknown = images.map(|image| !image.brokers().contains_key(&NodeId(node))).min().unwrap_or(false);
        let host = &mut self.hosts[broker_index as usize];
        // Raising the feature level needs every broker, and `__consumer_offsets` is created only after enough brokers
        // have registered (seed 0xa80713).
        // A run that scales loses its brokers in a way that lets the operator decommission them.
        if host.crash_rng.per_mille(500) && !self.scenario.older && !unknown && self.scaling.is_none() {
            host.lost = true;
            self.tally.fault("broker_lost");
            return self.add_to_timeline(
                Some(broker_index),
                format!("broker {node} is retired permanently because its disk is corrupt"),
            );
        }
        let after = host.crash_rng.between(SECOND / 2, 8 * SECOND);
        self.empty_disk(broker_index);
        self.tally.fault("disk_replaced");
        self.add_to_timeline(
            Some(broker_index),
            format!("the corrupt disk of broker {node} is replaced with an empty one"),
        );
        self.queue.push(self.now + after, SimEvent::Restart { broker_index, incarnation });
    }

    /// Kills a broker's process, and cuts the machine's power if `power` is set. Returns the incarnation that ended.
    pub(super) fn end_process(&mut self, broker_index: u32, power: bool) -> u64 {
        self.if_recording(|scope| scope.exited(broker_index + 1));
        self.hang_up_all(broker_index);
        self.check_space(broker_index);
        self.drop_held(broker_index);
        let host = &mut self.hosts[broker_index as usize];
        if let Some(process) = &host.process {
            let before = self.running.replace(Actor::Broker(broker_index, Cause::Other));
            process.broker.check();
            self.running = before;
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
        let incarnation = host.incarnation;
        for count in [damage.unsynced, damage.lost, damage.in_flight] {
            self.digest.word(count);
        }
        if power && damage.unsynced + damage.in_flight > 0 {
            self.tally.dirty_crashes += 1;
        }
        // The OS closes the connections of a killed process. After a power loss the peers get no notification.
        if !power {
            for other in (0..self.scenario.nodes()).filter(|other| *other != broker_index) {
                let delay = self.net.peer_latency.draw(&mut self.lost_rng);
                let arrival = self.net.arrival(broker_index, other, self.now + delay);
                self.queue.push(arrival, SimEvent::Lost { from: broker_index, to: other });
            }
        }
        self.oracles.notify(self.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_exit(cx));
        self.record.incarnations().on_broker_exit(broker_index);
        if power {
            let text = format!(
                "the disk of broker {} loses {} of {} unsynced sectors ({} writes were in flight)",
                broker_index + 1,
                damage.lost,
                damage.unsynced,
                damage.in_flight
            );
            self.add_to_timeline(Some(broker_index), text);
        }
        incarnation
    }
}
