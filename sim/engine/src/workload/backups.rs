//! Operators that run `backup create` and `backup prune` on one store, at any time. After the faults, the first one
//! must complete a backup.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::Poll;

use tidelog_broker::backup::{self, BackupId, CreateOptions, Error, Failure, Op, Output};
use tidelog_broker::commit_point::CommitPoint;
use tidelog_broker::object_store::StoreCommand;
use tidelog_client::{CallId, Config, NodeOperation, Operation, Outcome};
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use crate::machine::command_host::{CommandHost, advance, request};
use crate::random::streams;
use crate::scenario::aim::{AimedFault, Mishap};
use crate::scenario::{BackupSpec, SECOND, Scenario};
use crate::workload::backup_store::{Ended, SharedBackups};
use crate::workload::program::{Program, WorkloadContext, client_config, config_for_incarnation};

/// The longest duration of a request to a store, in microseconds.
const STORE_LATENCY: u64 = 4_000;
/// The duration of a request that an aimed fault hits.
const HANG_TIME: u64 = 300_000;

/// A running command, and when it started.
struct Command(Pin<Box<dyn Future<Output = Result<Option<BackupId>, Error>>>>, u64);

impl std::fmt::Debug for Command {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a command of {}", self.1)
    }
}

#[derive(Debug)]
struct Operator {
    nth: u64,
    spec: BackupSpec,
    config: Config,
    rng: Rng,
    host: CommandHost,
    command: Option<Command>,
    /// The number of requests to brokers without a result. The id of each call is its ticket.
    pending_calls: usize,
    /// The requests to the backups' store, by the time of their effect and their ticket. They survive a kill.
    requests: BTreeMap<(u64, u64), StoreCommand>,
    /// What the aimed faults do to some of those requests, by ticket.
    mishaps: BTreeMap<u64, Mishap>,
    next_start: u64,
    /// After so many more responses of brokers and of the store, the command is suspended until `suspended_until`.
    suspends_after: Option<u64>,
    suspended_until: u64,
    /// Whether commands may be suspended and interrupted.
    is_disturbed: bool,
    is_draining: bool,
    needs_backup: bool,
}

pub(super) fn programs(scenario: &Scenario) -> impl Iterator<Item = Box<dyn Program>> {
    (0..2).filter_map(|nth| {
        let spec = scenario.variations.backups?;
        let mut rng = Rng::stream(scenario.seed, &[streams::BACKUPS, 1, nth]);
        Some(Box::new(Operator {
            nth,
            spec,
            config: client_config(scenario, "backup", &mut rng),
            next_start: rng.below(u64::from(spec.pause) + 1),
            rng,
            host: CommandHost::default(),
            command: None,
            pending_calls: 0,
            requests: BTreeMap::new(),
            mishaps: BTreeMap::new(),
            suspends_after: None,
            suspended_until: 0,
            is_disturbed: !scenario.variations.calm,
            is_draining: false,
            needs_backup: nth == 0,
        }) as Box<dyn Program>)
    })
}

impl Operator {
    fn begin(&mut self, cx: &mut WorkloadContext<'_>) -> Command {
        let mut host = self.host.clone();
        let shared = &mut cx.shared.backups;
        // A command that overlaps a suspended one is not suspended too.
        let may_suspend = self.is_disturbed && cx.now >= shared.overlap_until;
        if !self.is_draining && self.rng.per_mille(if may_suspend { 400 } else { 250 }) {
            self.suspends_after = (may_suspend && self.rng.per_mille(700)).then(|| self.rng.between(1, 8));
            let keep = Some(Duration(self.rng.below(8 * SECOND)));
            let deletes_latest = self.rng.per_mille(400);
            let command = async move {
                let latest = backup::list(&mut host).await?.backups.pop().filter(|_| deletes_latest);
                backup::prune(&mut host, keep, latest.map(|it| it.0).as_slice()).await.map(|_| None)
            };
            return Command(Box::pin(command), cx.now);
        }
        let chunks: Vec<String> = shared.store.objects.keys().filter(|it| it.contains("/chunks/")).cloned().collect();
        if let Some(chunk) = self.rng.pick(&chunks).filter(|_| !self.is_draining && self.rng.per_mille(100)) {
            shared.store.objects.remove(chunk);
            shared.intact.clear();
        }
        let options = CreateOptions {
            id: BackupId::new(cx.clocks.wall, self.rng.next_u64()),
            timeout: Duration(self.rng.between(SECOND / 2, 3 * SECOND)),
            // A slow copy gives retention, compaction and faults time to change the pinned files.
            rate: (!self.is_draining && self.rng.per_mille(400)).then(|| self.rng.between(100_000, 1_000_000)),
            is_full: self.rng.per_mille(100),
            chunk_bytes: 1_024 << self.spec.chunk_shift.min(12),
        };
        shared.intact.insert(options.id);
        self.suspends_after = (may_suspend && self.rng.per_mille(400)).then(|| self.rng.between(4, 30));
        Command(Box::pin(async move { backup::create(&mut host, options).await.map(|_| Some(options.id)) }), cx.now)
    }

    /// Completes the requests to the stores that are due. A failed one may take effect.
    fn complete_requests(&mut self, cx: &mut WorkloadContext<'_>) {
        let shared = &mut cx.shared.backups;
        let done = &mut self.host.0.borrow_mut().done;
        let later = self.requests.split_off(&(cx.now + 1, 0));
        for ((_, ticket), command) in std::mem::replace(&mut self.requests, later) {
            let mut mishap = self.mishaps.remove(&ticket);
            if cx.now < cx.faults_end && self.rng.per_mille(self.spec.errors.into()) {
                mishap = Some(if self.rng.per_mille(500) { Mishap::Fails } else { Mishap::IsLost });
            }
            let fails = matches!(mishap, Some(Mishap::Fails | Mishap::IsLost));
            let result = (mishap != Some(Mishap::IsLost)).then(|| request(&mut shared.store, &command));
            done.push_back((ticket, result.filter(|_| !fails).unwrap_or(Err(Failure::Failed("timeout".to_owned())))));
        }
        shared.remote.retain(|(nth, ticket), (_, result)| {
            result.take_if(|_| *nth == self.nth).map(|result| done.push_back((*ticket, result))).is_none()
        });
    }

    /// Returns whether the responses that the command has yet to read suspend it. The other operator then starts one.
    fn count_responses(&mut self, cx: &mut WorkloadContext<'_>) -> bool {
        let responses = self.host.0.borrow().done.len() as u64;
        self.suspends_after = self.suspends_after.map(|left| left.saturating_sub(responses));
        if self.suspends_after.take_if(|left| *left == 0).is_none() || cx.now >= cx.faults_end {
            return false;
        }
        // That outlasts a hold.
        self.suspended_until = cx.now + self.rng.between(2 * SECOND, 3 * SECOND);
        cx.shared.backups.overlap_until = cx.now + SECOND;
        true
    }

    /// Injects the fault that is aimed at the commit point of a command, if there is one.
    fn pass(&mut self, point: CommitPoint, cx: &mut WorkloadContext<'_>) {
        if cx.now >= cx.faults_end {
            return;
        }
        let effect = match cx.aiming.pass(cx.now, point, &|| self.requests.len()) {
            None => return,
            Some(AimedFault::Quiet) => "the clients stop".to_owned(),
            Some(AimedFault::Crash) => {
                self.command = None;
                "the command is interrupted".to_owned()
            }
            Some(AimedFault::Operation(position, mishap)) => {
                let Some(&(at, ticket)) = self.requests.keys().nth(position.into()) else { return };
                // The other requests complete first.
                let command = self.requests.remove(&(at, ticket)).expect("the key was just found");
                self.requests.insert((cx.now + HANG_TIME, ticket), command);
                self.mishaps.insert(ticket, mishap);
                format!("a request to its store {}", mishap.verb())
            }
        };
        let text = format!("at the commit point `{point}` of a backup, {effect}");
        cx.shared.servers.lines.push((Some("commit_point"), text));
    }

    fn end(&mut self, started: u64, result: Result<Option<BackupId>, Error>, cx: &mut WorkloadContext<'_>) {
        match &result {
            Ok(created) => cx.shared.count_work(created.map_or("backups_pruned", |_| "backup_created"), 1),
            Err(error) => self.host.0.borrow_mut().reason = error.to_string(),
        }
        self.needs_backup &= !(started >= cx.faults_end && matches!(result, Ok(Some(_))));
        let SharedBackups { store, intact, ended, overlap_until, .. } = &mut cx.shared.backups;
        *overlap_until = 0;
        ended.push(Ended { started, result, store: store.clone(), intact: intact.clone() });
        self.suspends_after = None;
        self.next_start = cx.now + self.rng.below(2 * u64::from(self.spec.pause) + 1) + STORE_LATENCY;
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
        self.command.take_if(|_| self.is_disturbed && !self.is_draining && self.rng.per_mille(2));
        let is_due = if self.is_draining {
            self.needs_backup
        } else {
            cx.now >= self.next_start || cx.now < cx.shared.backups.overlap_until
        };
        if let Some(mut command) = self.command.take().or_else(|| is_due.then(|| self.begin(cx))) {
            match advance(command.0.as_mut()) {
                Poll::Ready(result) => self.end(command.1, result, cx),
                Poll::Pending => self.command = Some(command),
            }
        }
        let host = self.host.clone();
        let queues = &mut *host.0.borrow_mut();
        for (ticket, op) in queues.started.drain(..) {
            match op {
                Op::Broker(node, bytes) => {
                    self.pending_calls += 1;
                    cx.calls.push((CallId(ticket), Operation::Nodes(NodeOperation::Backup(node, bytes))));
                }
                Op::Store(command) => {
                    _ = self.requests.insert((cx.now + self.rng.between(1, STORE_LATENCY), ticket), command)
                }
                Op::Remote(command) => _ = cx.shared.backups.remote.insert((self.nth, ticket), (command, None)),
                op => unreachable!("only a restore has a disk, but got {op:?}"),
            }
        }
        if let Some(point) = queues.point.take() {
            self.pass(point, cx);
        }
        let wait = match self.command {
            Some(_) => queues.deadline.map(|at| cx.when(at)),
            None => (!self.is_draining || self.needs_backup).then(|| self.next_start.min(cx.now + SECOND)),
        };
        let remote = (!cx.shared.backups.remote.is_empty() && self.command.is_some()).then_some(cx.now + STORE_LATENCY);
        cx.wake = [wait, remote, self.requests.keys().next().map(|(at, _)| *at)].into_iter().flatten().min();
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
        self.pending_calls -= 1;
        self.host.0.borrow_mut().done.push_back((call.0, done));
        self.wake(cx);
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        self.command = None;
        self.pending_calls = 0;
        config_for_incarnation(&self.config, incarnation)
    }

    fn drain(&mut self) {
        self.is_draining = true;
    }

    fn idle(&self) -> bool {
        self.command.is_none() && !self.needs_backup && self.pending_calls == 0
    }

    fn waiting_for(&self) -> String {
        format!("a backup, whose last cut failed because {}", self.host.0.borrow().reason)
    }
}
