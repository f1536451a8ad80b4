//! Operators that run `backup create`, `verify` and `prune` on one store, at any time. After the faults, the first one
//! must complete a backup, and then prunes all others.

mod commands;
mod link;

use std::collections::BTreeMap;
use std::task::Poll;

use tidelog_broker::backup::{Failure, Op, Output};
use tidelog_broker::commit_point::CommitPoint;
use tidelog_client::{CallId, Config, NodeOperation, Operation, Outcome};
use tidelog_protocol::id::NodeId;
use tidelog_protocol::rng::Rng;

use crate::disturbances::{Disturbance, Disturbances};
use crate::machine::command_host::{CommandHost, advance};
use crate::machine::faulty_store::MARKERS;
use crate::random::streams;
use crate::scenario::aim::AimedFault;
use crate::scenario::{BackupSpec, SECOND, Scenario};
use crate::workload::backup_store::{Ended, Report, SILENCE};
use crate::workload::program::{Program, Tuning, WorkloadContext, client_config, config_for_incarnation};
use commands::{Chooser, Command, Kind};
use link::{STORE_LATENCY, StoreLink};

/// A response of a broker that takes longer may have cost a cut.
const PROMPT_RESPONSE: u64 = SECOND;
/// How long after the faults a final command waits for the others at most.
const FINAL_WAIT_MAX: u64 = SILENCE + 2 * SECOND;
/// The interval at which it checks whether they have ended.
const FINAL_POLL_INTERVAL: u64 = SECOND / 10;

#[derive(Debug)]
struct Operator {
    nth: u64,
    spec: BackupSpec,
    nodes: u32,
    config: Config,
    rng: Rng,
    host: CommandHost,
    link: StoreLink,
    chooser: Chooser,
    command: Option<Command>,
    /// When each request to a broker without a result was sent. The id of each call is its ticket.
    calls: BTreeMap<u64, u64>,
    next_start: u64,
    /// The kind of the next command, if it responds to the last one.
    follow_up: Option<Kind>,
    /// After so many more responses of brokers and of the store, the command is suspended until `suspended_until`.
    suspends_after: Option<u64>,
    suspended_until: u64,
    /// Whether commands may be suspended and interrupted.
    is_disturbed: bool,
    is_draining: bool,
    /// The next command that is due after the faults.
    final_command: Option<Kind>,
    /// Whether the final backup waits until the brokers know that all failed runs have ended.
    awaits_silence: bool,
}

pub(super) fn programs(scenario: &Scenario, tuning: &Tuning) -> impl Iterator<Item = Box<dyn Program>> {
    (0..2).filter_map(|nth| {
        let spec = scenario.variations.backups?;
        let stream = |purpose| Rng::stream(scenario.seed, &[streams::BACKUPS, purpose, nth]);
        let mut rng = stream(1);
        Some(Box::new(Operator {
            nth,
            spec,
            nodes: scenario.nodes(),
            config: client_config(scenario, "backup", &mut rng),
            next_start: rng.below(u64::from(spec.pause) + 1),
            awaits_silence: rng.per_mille(300),
            rng,
            host: CommandHost::new(tuning.mutants),
            link: StoreLink::new(spec, stream(3)),
            chooser: Chooser::new(scenario, spec, stream(4)),
            command: None,
            calls: BTreeMap::new(),
            follow_up: None,
            suspends_after: None,
            suspended_until: 0,
            is_disturbed: !scenario.variations.calm,
            is_draining: false,
            final_command: (nth == 0).then_some(Kind::Create),
        }) as Box<dyn Program>)
    })
}

/// Returns the last time at which a fault disturbs one of so many nodes, or the network.
fn disturbed_until(disturbances: &Disturbances, nodes: u32) -> u64 {
    let mut causes = vec![Disturbance::Network];
    for node in (1..=nodes).map(NodeId) {
        causes.extend(Disturbance::of_broker(node));
        causes.extend([Disturbance::Paused(node), Disturbance::FullDisk(node)]);
    }
    causes.into_iter().filter_map(|cause| disturbances.end_of(cause)).max().unwrap_or(0)
}

impl Operator {
    /// Returns the command that is due, if any.
    fn begin(&mut self, cx: &mut WorkloadContext<'_>) -> Option<Command> {
        let is_overlapping = cx.now < cx.shared.backups.overlap_until;
        let kind = if self.is_draining {
            self.final_command.filter(|kind| self.is_final_command_due(*kind, cx))?
        } else if cx.now >= self.next_start || is_overlapping {
            let prunes_per_mille = if is_overlapping { 250 } else { 350 };
            self.follow_up.take().unwrap_or_else(|| self.chooser.next_kind(prunes_per_mille, cx))
        } else {
            return None;
        };
        // A command that overlaps a suspended one is not suspended too.
        let may_suspend = self.is_disturbed && !is_overlapping;
        self.suspends_after = match kind {
            Kind::Create if may_suspend && self.rng.per_mille(400) => Some(self.rng.between(4, 50)),
            Kind::Prune if may_suspend && self.rng.per_mille(600) => Some(self.rng.between(1, 16)),
            _ => None,
        };
        let previous_until = cx.shared.backups.busy_until[self.nth as usize];
        Some(self.chooser.start(kind, self.is_draining, self.host.clone(), previous_until, cx))
    }

    /// Only a prune that runs alone must free everything. It removes the runs that a backup has found ended.
    fn is_final_command_due(&self, kind: Kind, cx: &WorkloadContext<'_>) -> bool {
        let [first, second] = cx.shared.backups.busy_until;
        let mut due = first.max(second);
        if kind == Kind::Create {
            if !self.awaits_silence || cx.shared.backups.store.names(MARKERS).next().is_none() {
                return true;
            }
            due = due.max(disturbed_until(cx.disturbances, self.nodes)).saturating_add(SILENCE);
        }
        cx.now >= due.min(cx.faults_end + FINAL_WAIT_MAX)
    }

    /// Passes the results of the stores to the command.
    fn complete_requests(&mut self, cx: &mut WorkloadContext<'_>) {
        let done = &mut self.host.0.borrow_mut().done;
        self.link.complete(self.command.as_mut(), done, cx);
        cx.shared.backups.remote.retain(|(nth, ticket), (_, result)| {
            result.take_if(|_| *nth == self.nth).map(|result| done.push_back((*ticket, result))).is_none()
        });
    }

    /// Returns whether the responses that the command has yet to read suspend it. The other operator then starts one.
    fn count_responses(&mut self, cx: &mut WorkloadContext<'_>) -> bool {
        let Some(command) = &mut self.command else { return false };
        let responses = self.host.0.borrow().done.len() as u64;
        self.suspends_after = self.suspends_after.map(|left| left.saturating_sub(responses));
        if self.suspends_after.take_if(|left| *left == 0).is_none() || cx.now >= cx.faults_end {
            return false;
        }
        command.observed.was_delayed = true;
        // That outlasts a hold.
        self.suspended_until = cx.now + self.rng.between(2 * SECOND, 3 * SECOND);
        cx.shared.backups.overlap_until = cx.now + SECOND;
        true
    }

    /// Runs the command until it waits, and starts its operations.
    fn step(&mut self, mut command: Command, cx: &mut WorkloadContext<'_>) {
        let polled = advance(command.work.as_mut());
        let queues = self.host.0.clone();
        let queues = &mut *queues.borrow_mut();
        command.observed.is_unrecorded |= std::mem::take(&mut queues.is_unrecorded);
        for (ticket, op) in queues.started.drain(..) {
            let operation = match op {
                Op::Broker(node, bytes) => NodeOperation::Backup(node, bytes),
                Op::BrokerRead(node, bytes) => NodeOperation::BackupRead(node, bytes),
                Op::Store(request) => {
                    self.link.send(ticket, request, &mut command, cx);
                    continue;
                }
                Op::Remote(request) => {
                    cx.shared.backups.remote.insert((self.nth, ticket), (request, None));
                    continue;
                }
                op => unreachable!("only a restore has a disk, but got {op:?}"),
            };
            self.calls.insert(ticket, cx.now);
            cx.calls.push((CallId(ticket), Operation::Nodes(operation)));
        }
        match polled {
            Poll::Ready(report) => self.end(command, report, &mut queues.reason, cx),
            Poll::Pending => self.command = Some(command),
        }
        if let Some(point) = queues.point.take() {
            self.pass(point, cx);
        }
    }

    /// Injects the fault that is aimed at the commit point of a command, if there is one.
    fn pass(&mut self, point: CommitPoint, cx: &mut WorkloadContext<'_>) {
        if cx.now >= cx.faults_end {
            return;
        }
        let effect = match cx.aiming.pass(cx.now, point, &|| self.link.in_flight()) {
            None => return,
            Some(AimedFault::Quiet) => "the clients stop".to_owned(),
            Some(AimedFault::Crash) => {
                self.command = None;
                "the command is interrupted".to_owned()
            }
            Some(AimedFault::Operation(position, mishap)) => {
                if !self.link.hang(position.into(), mishap, cx.now) {
                    return;
                }
                format!("a request to its store {}", mishap.verb())
            }
        };
        let text = format!("at the commit point `{point}` of a backup, {effect}");
        cx.shared.servers.lines.push((Some("commit_point"), text));
    }

    /// Responds to the result of a command as the manual says. `reason` gets the error of a failed backup.
    fn react(&mut self, started: u64, report: &Report, reason: &mut String, cx: &mut WorkloadContext<'_>) {
        let is_final = started >= cx.faults_end && self.final_command.is_some();
        match report {
            Report::Create(creation) => {
                self.awaits_silence &= !is_final;
                match &creation.result {
                    Ok(created) => {
                        cx.shared.count_work("backup_created", 1);
                        cx.shared.count_work("backup_partial", u64::from(!created.missing.is_empty()));
                        self.chooser.adopts_store = false;
                        if is_final && created.missing.is_empty() && created.excluded.is_empty() {
                            self.final_command = Some(Kind::Prune);
                        }
                    }
                    Err(error) => *reason = error.to_string(),
                }
                if creation.demands_adoption() && creation.unmounted_after.is_none() {
                    self.chooser.adopts_store = true;
                    self.follow_up = Some(Kind::Create);
                }
            }
            Report::Verify(_, Ok(problems)) if problems.is_empty() => {}
            Report::Verify(..) => self.follow_up = Some(Kind::Create),
            Report::Prune(pruning) => {
                cx.shared.count_work("backups_pruned", pruning.result.is_ok().into());
                self.final_command.take_if(|kind| *kind == Kind::Prune);
            }
        }
    }

    fn end(&mut self, command: Command, report: Report, reason: &mut String, cx: &mut WorkloadContext<'_>) {
        let Command { started, wall, before, previous_until, mut observed, .. } = command;
        self.react(started, &report, reason, cx);
        observed.was_delayed |= self.calls.values().any(|sent| cx.now - sent > PROMPT_RESPONSE);
        let restored_cluster = cx.shared.restored_cluster;
        let shared = &mut cx.shared.backups;
        shared.overlap_until = 0;
        shared.ended.push(Ended {
            started,
            at: cx.now,
            walls: [wall, cx.clocks.wall],
            report,
            observed,
            before,
            store: shared.store.clone(),
            others_until: previous_until.max(shared.busy_until[1 - self.nth as usize]),
            disturbed_until: disturbed_until(cx.disturbances, self.nodes),
            restored_cluster,
        });
        let pause = if self.follow_up.is_some() { 0 } else { self.rng.below(2 * u64::from(self.spec.pause) + 1) };
        self.next_start = cx.now + pause + STORE_LATENCY;
    }

    fn note_activity(&self, cx: &mut WorkloadContext<'_>) {
        let is_busy = self.command.is_some() || !self.calls.is_empty() || self.link.in_flight() > 0;
        let until = &mut cx.shared.backups.busy_until[self.nth as usize];
        *until = if is_busy { u64::MAX } else { cx.now.min(*until) };
    }
}

impl Program for Operator {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn label(&self) -> String {
        "backup operator".to_owned()
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if cx.now < self.suspended_until {
            cx.wake = Some(self.suspended_until);
            return;
        }
        self.host.0.borrow_mut().now = cx.clocks;
        self.complete_requests(cx);
        if self.count_responses(cx) {
            cx.wake = Some(self.suspended_until);
            return;
        }
        // The command is interrupted, and its pins are left to their lease.
        self.command.take_if(|_| self.is_disturbed && !self.is_draining && self.rng.per_mille(1));
        self.note_activity(cx);
        if let Some(command) = self.command.take().or_else(|| self.begin(cx)) {
            self.step(command, cx);
        }
        self.note_activity(cx);
        let wait = match self.command {
            Some(_) => self.host.0.borrow().deadline.map(|at| cx.when(at)),
            None if self.is_draining => self.final_command.map(|_| cx.now + FINAL_POLL_INTERVAL),
            None => Some(self.next_start.min(cx.now + SECOND)),
        };
        let remote = (!cx.shared.backups.remote.is_empty() && self.command.is_some()).then_some(cx.now + STORE_LATENCY);
        cx.wake = [wait, remote, self.link.next_at()].into_iter().flatten().min();
    }

    fn completed(
        &mut self,
        call: CallId,
        result: Result<Outcome, tidelog_client::Failure>,
        cx: &mut WorkloadContext<'_>,
    ) {
        let done = match result {
            Ok(Outcome::Backup(bytes)) => Ok(Output { bytes, ..Output::default() }),
            Ok(other) => unreachable!("a backup's request has the outcome {other:?}"),
            Err(failure) => Err(Failure::Failed(failure.to_string())),
        };
        let sent = self.calls.remove(&call.0).expect("a call completes once");
        if let Some(command) = &mut self.command {
            command.observed.was_delayed |= done.is_err() || cx.now - sent > PROMPT_RESPONSE;
            self.host.0.borrow_mut().done.push_back((call.0, done));
        }
        self.wake(cx);
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.command = None;
        self.calls.clear();
        config_for_incarnation(&self.config, incarnation)
    }

    fn drain(&mut self) {
        self.is_draining = true;
    }

    fn idle(&self) -> bool {
        self.command.is_none() && self.final_command.is_none() && self.calls.is_empty()
    }

    fn waiting_for(&self) -> String {
        format!("a backup, whose last cut failed because {}", self.host.0.borrow().reason)
    }
}
