//! Runs the steps of the brokers, and passes their events and effects to the owners that react to them.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidelog_broker::broker::step_time;
use tidelog_broker::compute::{Job, Output};
use tidelog_broker::coverage;
use tidelog_broker::effect::{Effect, Effects, Input};
use tidelog_broker::event::Event;
use tidelog_broker::halt::Halt;
use tidelog_protocol::id::{
    ClusterId, ConnId, DirectoryId, FileId, Index, JobId, NodeId, RaftGroupId, ReplicaId, RequestId, Term,
};
use tidelog_protocol::kafka::Response;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::{Now, Timestamp};

use super::checks::brokers::{
    check_after_step, check_calm, check_coverage_point, check_initial_voters, check_second_cluster,
};
use super::checks::last_copy::report_halt;
use super::checks::observe_access;
use super::cluster::Cluster;
use super::cluster::brokers::{
    check_is_current, end_process, on_unexpected_halt, restart_after, retire_or_replace_disk,
};
use super::cluster::traffic::{observe_connect_batch, observe_request, observe_response};
use super::faults::commit_points::Committer;
use super::faults::perturbations::Site;
use super::faults::triggered::{apply_clock_glitch, maybe_delete_topic_now};
use super::lab::LabRun;
use super::lab::consumers::observe_lab_response;
use super::loops::{Actor, Cause};
use super::machines::Machines;
use super::network::delayed_messages::Kind;
use super::network::joined;
use super::runtime::Runtime;
use super::{CHECK_EVERY, SimEvent, World};
use crate::disturbances::Disturbance;
use crate::machine::host::{Host, Process};
use crate::machine::inbox::Queued;
use crate::oracle::{Access, Emitted, Oracles, Stepped};
use crate::random::distribution;
use crate::report::{invariants, trace};
use crate::scenario::{SECOND, Scenario};

/// Duration of a background compute job, in microseconds.
const COMPUTE_MICROS: u64 = 80;

impl World {
    /// Runs one step of a broker on its next input, or on a batch of them.
    pub(super) fn step_broker(&mut self, broker_index: u32, incarnation: u64, at: u64) {
        let now = self.cluster.rt.now;
        let host = &mut self.cluster.machines[broker_index];
        if !is_step_due(&mut self.cluster.rt, host, incarnation, at) {
            return;
        }
        let count = batch_len(host, &self.cluster.rt.scenario);
        let process = host.alive(incarnation).expect("the process was found above");
        let fatal = take_fatal(process);
        let input = process.inbox.peek(&process.broker).expect("the input was found above");
        let lost = if let Input::Lost { node } = input { Some(*node) } else { None };
        let is_batchable = input.is_batchable();
        let actor = Actor::Broker(broker_index, Cause::from(input));
        let [clocks, true_clocks] = step_clocks(&mut self.cluster.rt, process, input);
        let mut inputs = std::mem::take(&mut process.inputs);
        for nth in 0..if is_batchable { count } else { 1 } {
            let process = self.cluster.machines[broker_index].alive(incarnation);
            let Some(queued) = process.and_then(|process| process.inbox.pop(&process.broker, nth > 0)) else { break };
            let accepted = self.observe_input(broker_index, clocks, &queued.input);
            record_input(&mut self.cluster.rt, broker_index, &queued);
            // Requests on a connection that the broker has since closed are dropped.
            if accepted {
                inputs.push(queued.input);
            }
        }
        let requester = requester(&inputs);
        let Cluster { rt, machines, oracles, .. } = &mut self.cluster;
        if inputs.len() > 1 {
            oracles.findings.situations.insert("inputs_batched");
        }
        let began = begin_step(rt, &mut machines[broker_index], actor, is_batchable);
        let process = machines[broker_index].alive(incarnation).expect("the process was found above");
        let mut effects = std::mem::take(&mut process.effects);
        let was_ready = process.broker.has_caught_up();
        self.step_checks.step(&mut process.broker, clocks, &mut inputs, &mut effects);
        process.inputs = inputs;
        let paused = process.was_paused(clocks.mono);
        let cost = end_step(now, oracles, NodeId(broker_index + 1), process, began, &effects);
        rt.steps += 1;
        self.since_check = (self.since_check + 1) % CHECK_EVERY;
        if self.since_check == 0 {
            process.broker.check();
        }
        schedule_next_step(rt, process, broker_index, incarnation);
        let points: BTreeSet<_> = effects.events.iter().filter_map(Event::commit_point).collect();
        self.handle_events(broker_index, true_clocks, paused, &mut effects);
        if let Some(conn) = requester {
            let Cluster { rt, machines, oracles, .. } = &mut self.cluster;
            observe_access(rt, machines, oracles, broker_index, conn, Access::Stepped);
        }
        self.apply_effects(broker_index, incarnation, now + cost, &mut effects);
        let Cluster { rt, machines, network, clients, oracles } = &mut self.cluster;
        effects.clear();
        for point in points {
            let committer = Committer::new(machines, broker_index, incarnation, requester);
            committer.pass(rt, machines, network, clients, self.store.as_deref_mut(), point);
        }
        machines.if_recording_broker(rt, broker_index, |scope, broker| scope.end_step(broker.unzip().0));
        if let Some(process) = machines[broker_index].alive(incarnation) {
            process.effects = effects;
            machines[broker_index].is_rebuilding &= !process.broker.has_caught_up();
            check_after_step(rt, machines, oracles, broker_index, was_ready, fatal, lost);
        }
        rt.running = None;
    }

    /// Passes an input to the oracles before the broker handles it. Returns false for a request on a connection that
    /// the broker has closed.
    fn observe_input(&mut self, broker_index: u32, clocks: Now, input: &Input) -> bool {
        let Cluster { rt, machines, clients, oracles, .. } = &mut self.cluster;
        let Some(process) = &mut machines[broker_index].process else {
            return false;
        };
        let node = NodeId(broker_index + 1);
        if let Some(spec) = rt.scenario.variations.state_limits {
            let is_full = spec.is_full(node, rt.now, rt.scenario.chaos);
            tidelog_broker::broker::set_state_bytes(&mut process.broker, if is_full { 0 } else { u64::MAX });
            if is_full {
                rt.disturbances.add(Disturbance::FullState, rt.now);
            }
        }
        match input {
            Input::Request { conn, id, request } => {
                if process.closing.contains(conn) {
                    return false;
                }
                if is_observed(self.lab.as_deref(), machines, broker_index, *conn) {
                    observe_request(rt, machines, clients, oracles, (broker_index, *conn, *id), clocks, request);
                }
            }
            Input::Closed { conn } => {
                process.closing.remove(conn);
                oracles.notify(rt.now, node, |oracle, cx| oracle.on_close(cx, *conn));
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
            | Input::Called { .. }
            | Input::OlderPeer { .. }
            | Input::Computed { .. }
            | Input::StoreDone { .. }
            | Input::StoreProgress { .. }
            | Input::Stop => {}
        }
        true
    }

    fn handle_events(&mut self, broker_index: u32, clocks: Now, paused: bool, effects: &mut Effects) {
        self.bit_flips.in_memory(&mut self.cluster.rt, &mut self.cluster.machines[broker_index], effects);
        if !self.disk_faults.holds.is_empty() {
            self.disk_faults.release_after_change(
                &mut self.cluster.rt,
                &self.cluster.machines,
                broker_index,
                &effects.events,
            );
        }
        for event in effects.events.drain(..) {
            trace::event(&mut self.cluster.rt.digest, &event);
            if self.cluster.rt.trace.is_some() {
                self.cluster.rt.trace_line(Some(broker_index), || format!("  event {event:?}"));
            }
            self.cluster.machines.if_recording_broker(&mut self.cluster.rt, broker_index, |scope, broker| {
                broker
                    .into_iter()
                    .for_each(|(broker, disk)| scope.broker_event(broker_index + 1, broker, disk, &event));
            });
            let Machines { hosts, quorums, batches, .. } = &mut self.cluster.machines;
            quorums.on_event(&hosts[broker_index as usize], &event);
            batches.on_event(self.cluster.rt.now, &hosts[broker_index as usize], &event);
            self.react_to_event(broker_index, &event);
            let Cluster { rt, machines, network, oracles, .. } = &mut self.cluster;
            check_calm(rt, oracles, broker_index, &event);
            if matches!(event, Event::Note(_)) {
                check_is_current(rt, machines, oracles, broker_index);
            }
            self.perturbations.on_event(rt, machines, network, broker_index, &event);
            if let Some(process) = &machines[broker_index].process {
                let disk = &machines[broker_index].disk;
                let emitted = Emitted { event: &event, broker: &process.broker, disk, clocks, after_pause: paused };
                oracles.notify(rt.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_event(cx, &emitted));
            }
        }
    }

    /// Adds a broker's event to the timeline, and triggers the delayed messages and faults that wait for such an event.
    fn react_to_event(&mut self, broker_index: u32, event: &Event) {
        let Cluster { rt, machines, network, clients, .. } = &mut self.cluster;
        let node = broker_index + 1;
        match event {
            Event::Elected { group, term } => self.on_elected(broker_index, *group, *term),
            Event::Deposed { group, term } => self.on_deposed(broker_index, *group, *term),
            Event::Chartered { cluster, replica, members, level, .. } => {
                machines.level = machines.level.max(*level);
                self.on_joined_cluster(broker_index, *cluster, *replica, members);
            }
            Event::Started => {
                // Otherwise the identity checks would pass vacuously.
                assert!(machines[broker_index].member, "a broker reports its cluster membership before it starts");
                machines[broker_index].started_at = Some(rt.now);
                machines[broker_index].recovered_incarnation = machines[broker_index].incarnation;
                rt.add_to_timeline(Some(broker_index), format!("broker {node} has recovered"));
            }
            Event::Sometimes(point) => self.on_coverage_point(broker_index, point),
            Event::LevelRaised { level } => {
                rt.tally.mark("level_raised");
                machines.level = machines.level.max(*level);
                rt.add_to_timeline(Some(broker_index), format!("broker {node} moves to feature level {level}"));
            }
            Event::Note(text) | Event::Progress(text) => {
                if text.starts_with("the wall clock jumped") {
                    rt.disturbances.add(Disturbance::ClockJump, u64::MAX);
                }
                rt.story.record(rt.now, rt.steps, Some(node), format!("broker {node}: {text}"))
            }
            Event::Recovered { .. } | Event::Persisted { .. } | Event::Audit(_) => {}
            Event::Placement(_) | Event::Committing(_) => {}
            Event::Judged { group, judged, .. } => {
                observe_connect_batch(rt, machines, clients, broker_index, *group, judged.fate)
            }
            Event::MembershipChanged(it) => self.scaling.iter_mut().for_each(|run| run.on_membership_change(it)),
            Event::Appended { group, index, .. } => self.on_appended(broker_index, *group, *index),
            &Event::Commanded { ruling, origin, .. } => {
                network.delayed.on_command_decided(rt, machines, origin, ruling)
            }
            Event::Serving { group, .. } => self.phases.liveness.on_serving(rt, broker_index, *group),
            // The replica may be campaigning: deliver a vote from an earlier election.
            Event::HardStatePersisted { group, .. } => {
                network.delayed.redeliver(rt, Kind::Vote(*group), Some(broker_index))
            }
            Event::Applied { group: RaftGroupId::CONTROLLER, .. } => {
                machines.learn_partition_names(rt, broker_index);
                network.delayed.redeliver(rt, Kind::Command, Some(broker_index));
            }
            Event::Truncated { .. } => rt.tally.mark("damaged_entry_dropped"),
            Event::Applied { .. } | Event::DeliveryLimitReached { .. } | Event::DeadLetterWarning { .. } => {}
            Event::Configured { group, outgoing, .. } => {
                network.delayed.on_configured(rt, broker_index, *group, !outgoing.is_empty())
            }
            Event::MemberRemoved { group, member, missed, .. } => {
                let text = format!("broker {node} removes member {member} from consumer group {group}: {missed}");
                rt.add_to_timeline(Some(broker_index), text);
            }
            Event::NoRoom { needed, starting } => {
                let text = if *starting { "to start" } else { "to continue writing" };
                let text = format!("broker {node} is out of disk space: it needs {needed} bytes {text}");
                rt.add_to_timeline(Some(broker_index), text);
            }
            // Crash while the new state is being written, or just after it took effect.
            Event::Installing { .. } => self.triggered.maybe_crash_after(rt, machines, broker_index, 50),
            Event::Installed { group, .. } | Event::Healed { group, .. } => {
                self.triggered.maybe_crash_after(rt, machines, broker_index, 50);
                network.delayed.maybe_crash_after_checkpoint(rt, machines, broker_index, *group);
                network.delayed.redeliver(rt, Kind::Copy(*group), Some(broker_index));
            }
            Event::Checkpointed { group, .. } => {
                self.triggered.maybe_crash_after(rt, machines, broker_index, 2);
                network.delayed.maybe_crash_after_checkpoint(rt, machines, broker_index, *group);
            }
        }
    }

    fn on_deposed(&mut self, broker_index: u32, group: RaftGroupId, term: Term) {
        let rt = &mut self.cluster.rt;
        self.phases.liveness.on_deposed(rt, broker_index, group);
        let group = invariants::group_name(group);
        let text = format!("broker {} steps down as leader of {group} in term {term}", broker_index + 1);
        rt.add_to_timeline(Some(broker_index), text);
    }

    fn on_appended(&mut self, broker_index: u32, group: RaftGroupId, index: Index) {
        let Cluster { rt, machines, network, .. } = &mut self.cluster;
        self.phases.liveness.on_appended(machines, broker_index, group, index);
        self.acquisition_faults.on_appended(rt, machines, network, broker_index, group, index);
    }

    fn on_elected(&mut self, broker_index: u32, group: RaftGroupId, term: Term) {
        let Cluster { rt, machines, network, .. } = &mut self.cluster;
        let node = broker_index + 1;
        if machines.leaders.insert(group, NodeId(node)).is_some() {
            rt.tally.leader_changes += 1;
            self.lab.iter_mut().for_each(|lab| lab.counters.on_leader_change(rt.now, group, NodeId(node)));
        }
        self.triggered.maybe_crash_after(rt, machines, broker_index, 10);
        network.delayed.redeliver(rt, Kind::Ack(group), Some(broker_index));
        network.delayed.redeliver(rt, Kind::LeaderTransfer(group), None);
        self.store.iter_mut().for_each(|store| store.on_elected(rt));
        self.triggered.maybe_stall_after_election(rt, machines);
        let text = format!("broker {node} is elected leader of {} in term {}", invariants::group_name(group), term.0);
        rt.add_to_timeline(Some(broker_index), text);
    }

    /// Handles a broker's joining a cluster, as a voter or as an observer.
    fn on_joined_cluster(
        &mut self,
        broker_index: u32,
        cluster: ClusterId,
        replica: ReplicaId,
        members: &[(NodeId, DirectoryId, ReplicaId)],
    ) {
        let Cluster { rt, machines, network, oracles, .. } = &mut self.cluster;
        let node = broker_index + 1;
        if machines.bootstrapped.insert(cluster) {
            let disks: Vec<_> = members.iter().map(|(node, directory, _)| (*node, *directory)).collect();
            check_initial_voters(rt, machines, oracles, broker_index, &disks);
            check_second_cluster(rt, machines, oracles, broker_index);
        }
        self.voter_lists.check_voter_lists(rt, machines, oracles, broker_index);
        network.delayed.redeliver(rt, Kind::Formation, Some(broker_index));
        machines[broker_index].member = replica.0 > 0;
        machines[broker_index].has_joined |= replica.0 > 0;
        self.triggered.maybe_crash_after(rt, machines, broker_index, 50);
        let role = if replica.0 > 0 { "is a member of" } else { "observes" };
        rt.add_to_timeline(Some(broker_index), format!("broker {node} {role} cluster {cluster}"));
    }

    /// Counts a coverage point, and triggers the checks and faults that are tied to it.
    fn on_coverage_point(&mut self, broker_index: u32, point: &str) {
        let Cluster { rt, machines, network, clients, oracles } = &mut self.cluster;
        rt.tally.mark(point);
        check_coverage_point(rt, machines, oracles, broker_index, point);

        if point == coverage::SUSPENDED {
            maybe_delete_topic_now(rt, &mut network.delayed, clients);
        }

        if point == coverage::ADMITTED {
            self.triggered.maybe_stall_after_admission(rt, machines);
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
        self.triggered.maybe_crash_after(rt, machines, broker_index, odds);
    }

    fn apply_effects(&mut self, broker_index: u32, incarnation: u64, at: u64, effects: &mut Effects) {
        for effect in effects.effects.drain(..) {
            let Cluster { rt, machines, network, oracles, .. } = &mut self.cluster;
            rt.record_effect(broker_index, &effect);
            match effect {
                Effect::Respond { conn, id, response } => {
                    self.respond(broker_index, incarnation, at, conn, id, response)
                }
                Effect::Close { conn, reason } => {
                    rt.digest.word(conn.0);
                    rt.trace_line(Some(broker_index), || format!("  close {conn:?}: {reason}"));
                    oracles.notify(rt.now, NodeId(broker_index + 1), |oracle, cx| oracle.on_close(cx, conn));
                    network.broker_closes(rt, machines, broker_index, incarnation, at, conn);
                }
                Effect::Credentials(credentials) => {
                    if let Some(process) = machines[broker_index].alive(incarnation) {
                        process.users.set_stored(credentials);
                    }
                }
                Effect::LogLevel { .. } => unreachable!("a simulated broker has no loggers"),
                Effect::Peers(table) => {
                    self.scaling.iter_mut().for_each(|run| run.on_peers(&table));
                    network.with_transport(rt, machines, |links, cx| links.set_table(cx, broker_index, *table));
                }
                Effect::Flush { conn } => network.flush(rt, machines, broker_index, incarnation, at, conn),
                Effect::Mute { conn } => self.set_muted(broker_index, incarnation, conn, true),
                Effect::Unmute { conn } => self.set_muted(broker_index, incarnation, conn, false),
                Effect::Send { to, envelope } => self.send_envelope(broker_index, at, to, envelope),
                Effect::Disk { op, command } => self.issue_disk_command(broker_index, incarnation, at, op, command),
                Effect::Compute { job, job_input } => self.compute(broker_index, incarnation, at, job, job_input),
                Effect::Store { op, command } => {
                    self.samples.add_store_command(&command);
                    let store = self.store.as_mut().expect("only a broker with a store sends requests to it");
                    store.issue(rt, oracles, &machines[broker_index], at, op, command);
                }
                Effect::WakeAt(moment) => {
                    let now = rt.now;
                    let Some(process) = machines[broker_index].alive(incarnation) else {
                        continue;
                    };
                    let when = process.clock.when(moment).max(now + 1);
                    rt.digest.word(when);
                    if let Some(at) = process.alarm.set(when) {
                        rt.queue.push(at, SimEvent::Wake { broker_index, incarnation, at });
                    }
                }
                Effect::Halt(halt) => {
                    self.on_halt(broker_index, &halt);
                    return;
                }
            }
        }
    }

    fn respond(
        &mut self,
        broker_index: u32,
        incarnation: u64,
        at: u64,
        conn: ConnId,
        id: RequestId,
        response: Response,
    ) {
        let Cluster { rt, machines, network, clients, oracles } = &mut self.cluster;
        if self.lab.is_some() {
            observe_lab_response(rt, machines, network, clients, broker_index, conn, &response.body);
        }
        let response = network.take_sasl_reply(machines, broker_index, conn, id).unwrap_or(response);
        let replacement = self
            .lab
            .as_mut()
            .and_then(|lab| lab.intercept_response(rt, machines, network, (broker_index, conn, id), &response));
        let sent = replacement.as_deref().unwrap_or(&response);
        let bytes = joined(sent.encode());
        rt.digest.word(conn.0);
        rt.digest.word(id.0);
        rt.digest.bytes(&bytes);
        if rt.trace.is_some() {
            rt.trace_line(Some(broker_index), || {
                trace::clipped(format!("  respond {conn:?} {id:?}: {:?}", sent.body), 400)
            });
        }
        let request = (NodeId(broker_index + 1), conn, id);
        rt.if_recording(|scope| scope.response(request, sent, bytes.len()));
        if is_observed(self.lab.as_deref(), machines, broker_index, conn) {
            observe_response(rt, machines, clients, oracles, (broker_index, conn, id), &response);
        }
        let wire = machines.wire_of(broker_index, incarnation, conn);
        if let Some(lab) = &mut self.lab {
            let is_connected = wire.and_then(|wire| network.wires.get(&wire)).is_some_and(|wire| wire.client_open);
            lab.requests.on_response(rt, request, sent, is_connected);
        }
        if let Some(wire) = wire {
            let site = Site::Response(response.body.api_key());
            self.perturbations.on_wire(rt, machines, network, clients, site, (broker_index, wire));
            clients.record_throttle(rt, network, wire, &response.body);
            network.respond(rt, wire, at, bytes);
        }
    }

    fn compute(&mut self, broker_index: u32, incarnation: u64, at: u64, job: JobId, job_input: Job) {
        let Cluster { rt, machines, network, .. } = &mut self.cluster;
        rt.digest.word(job.0);
        let input = match &job_input {
            Job::Compact { batches, .. } => batches.clone(),
            _ => Bytes::new(),
        };
        let is_recompression = matches!(job_input, Job::Recompress { .. });
        let output = Box::new(job_input.run());
        if let Output::Compacted(compacted) = &*output {
            rt.if_recording(|scope| compacted.iter().for_each(|it| scope.compacted(&input, it)));
            self.transaction_faults.maybe_crash_in_compaction(rt, machines, broker_index);
        }
        let completion = SimEvent::Computed { broker_index, incarnation, job, output };
        let at = self.perturbations.delay_job(rt, &mut machines[broker_index], at + COMPUTE_MICROS);
        self.disk_faults.complete_or_hold(rt, machines, network, broker_index, at, completion);
        let host = &mut machines[broker_index];
        if is_recompression {
            host.recompresses_until = host.recompresses_until.max(host.computes_until).max(host.held_until);
        }
    }

    fn on_halt(&mut self, broker_index: u32, halt: &Halt) {
        let Cluster { rt, machines, network, oracles, .. } = &mut self.cluster;
        let node = broker_index + 1;
        rt.add_to_timeline(Some(broker_index), format!("broker {node} {}", trace::show_halt(halt)));
        if let Some(scaling) = &mut self.scaling
            && scaling.on_halt(rt, machines, network, oracles, broker_index, halt)
        {
            return;
        }
        let host = &mut machines[broker_index];
        let failure_downtime = host.failed.take();
        let stop_downtime = host.stop_requested.take();
        match (halt, failure_downtime) {
            (Halt::DiskFailed(_), Some(down)) => {
                restart_after(rt, machines, network, oracles, broker_index, true, down);
            }
            // A file was damaged between two reads of one start. The supervisor restarts the broker, which then treats
            // the file like any other damage.
            (Halt::DiskFailed(why), None) if host.corrupted && why.contains("while the broker was starting") => {
                restart_after(rt, machines, network, oracles, broker_index, false, SECOND);
            }
            (Halt::Corrupt(why), _) if host.is_corrupt() && host.known_damage.is_some() => {
                end_process(rt, machines, network, oracles, broker_index, false);
                if !self.damage.as_ref().is_some_and(|damage| damage.controller_may_wait()) {
                    report_halt(rt, machines, oracles, broker_index, why);
                }
            }
            (Halt::Corrupt(_), _) if host.is_corrupt() => {
                let incarnation = end_process(rt, machines, network, oracles, broker_index, false);
                retire_or_replace_disk(rt, machines, network, oracles, broker_index, incarnation);
            }
            (Halt::Stopped, _) if stop_downtime.is_some() => {
                self.phases.liveness.on_shutdown(rt, machines, oracles, broker_index);
                restart_after(rt, machines, network, oracles, broker_index, false, stop_downtime.unwrap_or_default());
            }
            // The broker was downgraded after or while the feature level was raised. The operator upgrades it again.
            (Halt::Newer(_), _) if machines[broker_index].supported_level < machines.highest_possible_level(rt) => {
                let incarnation = end_process(rt, machines, network, oracles, broker_index, false);
                machines[broker_index].config.newest_level = FeatureLevel::NEWEST;
                rt.tally.mark("older_version_refused");
                rt.queue.push(rt.now + SECOND, SimEvent::Boot { broker_index, incarnation });
            }
            (Halt::DiskFailed(why) | Halt::Corrupt(why) | Halt::Foreign(why) | Halt::Newer(why), _) => {
                on_unexpected_halt(rt, machines, network, oracles, broker_index, why);
            }
            (Halt::Stopped, _) => {
                let why = "it stopped without a shutdown request";
                on_unexpected_halt(rt, machines, network, oracles, broker_index, why);
            }
        }
    }
}

/// Whether the step that was scheduled for `at` takes place. A pause postpones it.
fn is_step_due(rt: &mut Runtime, host: &mut Host, incarnation: u64, at: u64) -> bool {
    let broker_index = host.index;
    let paused = host.paused_until;
    let Some(process) = host.alive(incarnation).filter(|process| process.next_step == Some(at)) else {
        return false;
    };
    if paused > rt.now {
        process.next_step = Some(paused);
        rt.queue.push(paused, SimEvent::Step { broker_index, incarnation, at: paused });
        host.record_disturbances(rt.now, &mut rt.disturbances);
        return false;
    }
    // If all inputs wait for memory, only a later one can free it.
    if process.inbox.peek(&process.broker).is_none() {
        process.next_step = None;
    }
    process.next_step.is_some()
}

fn schedule_next_step(rt: &mut Runtime, process: &mut Process, broker_index: u32, incarnation: u64) {
    process.next_step = process.inbox.peek(&process.broker).map(|_| process.busy_until);
    if let Some(at) = process.next_step {
        rt.queue.push(at, SimEvent::Step { broker_index, incarnation, at });
    }
}

/// Returns the files of a failed disk operation, if the next input is its result.
fn take_fatal(process: &mut Process) -> Option<Vec<FileId>> {
    let Input::DiskDone { op, .. } = process.inbox.peek(&process.broker)? else { return None };
    process.fatal.take_if(|(failed, _)| failed == op).map(|(_, files)| files)
}

/// Returns the time that a broker's step on `input` works with, and the same without a clock glitch.
fn step_clocks(rt: &mut Runtime, process: &Process, input: &Input) -> [Now; 2] {
    let read = process.clock.read(rt.now);
    let clocks = step_time(&process.broker, apply_clock_glitch(rt, read, input), input);
    let lag_ms = read.mono.since(clocks.mono).0 / 1_000;
    [clocks, Now { mono: clocks.mono, wall: Timestamp(read.wall.0 - lag_ms as i64) }]
}

/// Returns the connection of the first request among a step's inputs.
fn requester(inputs: &[Input]) -> Option<ConnId> {
    for input in inputs {
        if let Input::Request { conn, .. } = input {
            return Some(*conn);
        }
    }
    None
}

/// Draws the most inputs that share a broker's next step.
fn batch_len(host: &mut Host, scenario: &Scenario) -> usize {
    let Some(process) = &host.process else { return 1 };
    // The checks of a failed disk operation look at its own step.
    if process.inbox.iter().nth(1).is_none() || process.fatal.is_some() {
        return 1;
    }
    scenario.variations.step_inputs.map_or(usize::MAX, |max| host.step_rng.between(1, max.get().into()) as usize)
}

/// The drawn times of a step, and the reserved memory before it. Times are in microseconds.
#[derive(Clone, Copy)]
struct StepStart {
    /// Its time without that of its work.
    cost: u64,
    slowdown: u64,
    /// The pause that follows it.
    gap: u64,
    /// The memory that is reserved for listings.
    reserved: u64,
}

/// Counts a step, and draws its times.
fn begin_step(rt: &mut Runtime, host: &mut Host, actor: Actor, is_batchable: bool) -> StepStart {
    rt.extend_trace_prefix();
    let cost = distribution::STEP_COST.draw(&mut host.step_rng);
    // Inputs rarely queue up behind a broker as fast as this one, unless it pauses between its steps.
    let gathers = is_batchable && rt.scenario.variations.step_inputs.is_some();
    let gap = if gathers { distribution::STEP_GAP.draw(&mut host.step_rng) } else { 0 };
    host.steps += 1;
    host.record_disturbances(rt.now, &mut rt.disturbances);
    rt.begin_step_of(actor);
    let reserved = host.process.as_ref().map_or(0, |process| process.broker.inspect().listing_bytes());
    StepStart { cost, slowdown: host.slowdown(rt.now), gap, reserved }
}

/// Keeps a broker busy for the time of the step that it has taken, and returns that time.
fn end_step(
    now: u64,
    oracles: &mut Oracles,
    node: NodeId,
    process: &mut Process,
    start: StepStart,
    effects: &Effects,
) -> u64 {
    let inbox = &mut process.inbox;
    let reserved = process.broker.inspect().listing_bytes();
    let cost = (start.cost + inbox.work(reserved.saturating_sub(start.reserved))) * start.slowdown;
    if !inbox.taken.is_empty() {
        let step = Stepped {
            arrived: &inbox.arrived,
            taken: &inbox.taken,
            effects: &effects.effects,
            cost,
            reserved_before: start.reserved,
            reserved,
        };
        oracles.notify(now, node, |oracle, cx| oracle.on_step(cx, &step));
    }
    inbox.end_step(cost);
    process.busy_until = now + cost + start.gap;
    cost
}

/// Adds an input to the trace and to the recording.
fn record_input(rt: &mut Runtime, broker_index: u32, queued: &Queued) {
    let input = &queued.input;
    rt.digest.word(rt.now);
    rt.digest.word(u64::from(broker_index));
    trace::input(&mut rt.digest, input);
    rt.trace_line(Some(broker_index), || trace::show_input(input));
    rt.if_recording(|scope| scope.begin_step(broker_index + 1, input, queued.cause));
}

/// Whether the oracles see the traffic of a connection.
fn is_observed(lab: Option<&LabRun>, machines: &Machines, broker_index: u32, conn: ConnId) -> bool {
    lab.is_none_or(|lab| !lab.is_application_connection(machines, broker_index, conn))
}
