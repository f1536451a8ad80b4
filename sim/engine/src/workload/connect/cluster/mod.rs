//! Runs a cluster of distributed Connect workers.
//!
//! A source connector copies rows to a topic, and a sink copies them on, while REST requests change both. Bursts of
//! concurrent requests go to connectors that copy nothing. The workers and their tasks are the production code. Each
//! worker has its own clock, and is killed, paused and cut off from brokers on its own.
//!
//! The simulator sees two clients: one that hosts all workers, and an observer that reads their topics. They report to
//! the checkers of [`tidelog_properties::connect`] and to [`tidelog_properties::Rows`].

pub(in crate::workload) mod connections;
mod connectors;
mod faults;
mod lasting;
mod observer;
mod phases;
mod process;
mod rest;
mod settings;
mod statuses;
mod task;
mod traffic;
mod trouble;
mod workers;

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_connect::RestResponse;
use tidelog_properties::{DetailedViolation, Details, Subject};
use tidelog_protocol::rng::Rng;

use crate::disturbances::Rule;
use crate::random::streams;
use crate::scenario::{ConnectClusterSpec, SECOND, Scenario};
use crate::workload::history::ConnectEvent;
use crate::workload::program::Tuning;
use crate::workload::program::{Program, WorkloadContext, client_config, conn_of};
use crate::workload::topic_names::ROWS_TOPIC;
use connections::WORKERS_MAX;
use faults::Faults;
use phases::Phases;
use process::Report;
use rest::RestClient;
use settings::Setup;
use statuses::StatusCheck;
use workers::Workers;

/// Identifies the workers' client in the simulator. The workers choose the ids that they send.
pub(in crate::workload) const CLIENT_ID: &str = "connect-workers";
/// The workers' `group.id`.
pub(crate) const GROUP: &str = "workers";

// These topics hold transaction markers, so they have the prefix of the transactional workloads.
const CONFIG_TOPIC: &str = "txn-connect-configs";
const OFFSETS_TOPIC: &str = "txn-connect-offsets";
const STATUS_TOPIC: &str = "txn-connect-status";
pub(crate) const WORKER_TOPICS: [&str; 3] = [CONFIG_TOPIC, OFFSETS_TOPIC, STATUS_TOPIC];
/// The partition count of [`OFFSETS_TOPIC`] and [`ROWS_TOPIC`].
const TOPIC_PARTITIONS: i32 = 2;
/// The name of the sink as a reader of shared topics.
const READER: &str = "sink of the Connect cluster";
const DOWNTIME_AFTER_DENIAL: u64 = SECOND / 2;

/// Creates the client that hosts the workers, and the observer.
pub(in crate::workload) fn programs(
    scenario: &Scenario,
    spec: ConnectClusterSpec,
    tuning: &Tuning,
) -> [Box<dyn Program>; 2] {
    let stream = |part| Rng::stream(scenario.seed, &[streams::CONNECT_CLUSTER, part]);
    let setup = Setup::new(scenario, spec, tuning);
    let config = client_config(scenario, "connect-observer", &mut stream(1));
    let cluster = Cluster {
        config: Config { client_id: CLIENT_ID.to_owned(), ..config.clone() },
        uses_registry: setup.converter.is_some(),
        workers: Workers::new(&setup, stream(2)),
        faults: Faults::new(&setup, stream(3)),
        rest: RestClient::new(&setup, stream(4)),
        phases: Phases::new(&setup, stream(5)),
        statuses: StatusCheck::new(&setup),
        status_responses: Vec::new(),
    };
    [Box::new(cluster), observer::workload(config, spec.exactly_once.is_some())]
}

fn worker_name(index: usize) -> String {
    format!("worker-{}", index + 1)
}

/// Draws a duration with the given mean.
fn around(mean: u64, rng: &mut Rng) -> u64 {
    rng.between(mean / 4, mean * 7 / 4)
}

#[derive(Debug)]
struct Cluster {
    config: Config,
    uses_registry: bool,
    workers: Workers,
    faults: Faults,
    rest: RestClient,
    phases: Phases,
    statuses: StatusCheck,
    status_responses: Vec<RestResponse>,
}

impl Cluster {
    /// Does everything that is due, and sets the next wake-up. The workload ends at its first violation.
    fn run_due(&mut self, cx: &mut WorkloadContext<'_>) {
        if cx.shared.workers.finished {
            return;
        }
        let result = self.try_run_due(cx);
        let is_running = result.is_ok() && !cx.shared.workers.have_stopped;
        cx.shared.servers.registry.set_used(CLIENT_ID, self.uses_registry && is_running);
        if let Err(violation) = result {
            (cx.shared.workers.violation, cx.shared.workers.finished) = (Some(*violation), true);
            return self.workers.running().into_iter().for_each(|worker| self.workers.kill(worker, None, cx));
        }
        let times = [
            self.workers.next_step(),
            self.faults.next_fault(),
            self.rest.next_request(),
            self.phases.next_poll(),
            self.statuses.next_at,
        ];
        cx.wake = times.into_iter().flatten().min();
    }

    fn try_run_due(&mut self, cx: &mut WorkloadContext<'_>) -> Result<(), Box<DetailedViolation>> {
        self.faults.inject_due(&mut self.workers, cx);
        self.phases.poll(&mut self.workers, &mut self.rest, cx)?;
        for worker in self.workers.running() {
            self.run_worker(worker, cx).map_err(|problem| {
                let sentence = format!("The Connect worker {} {problem}", worker_name(worker));
                let details = Details::new("the worker survives temporary faults", format!("it {problem}"))
                    .about([Subject::Connect])
                    .fact(cx.recorder.stamp().fact(&sentence));
                DetailedViolation::new("worker-failed", sentence, details)
            })?;
            for response in std::mem::take(&mut self.status_responses) {
                self.statuses.check(worker, &response, &mut self.workers, cx).map_or(Ok(()), Err)?;
            }
        }
        self.workers.take_exits().into_iter().for_each(|worker| self.rest.on_exit(worker, cx));
        self.workers.start_due(cx);
        self.statuses.poll(&mut self.workers, cx);
        self.rest.send_due(&mut self.workers, cx);
        Ok(())
    }

    /// Runs the steps of one worker that are due. An error completes the sentence "The worker ...".
    fn run_worker(&mut self, worker: usize, cx: &mut WorkloadContext<'_>) -> Result<(), String> {
        while let Some(process) = self.workers.process(worker) {
            if !process.step(cx) {
                break;
            }
            for report in std::mem::take(&mut process.reports) {
                match report {
                    Report::Response { id: statuses::FIRST_ID.., response, .. } => self.status_responses.push(response),
                    Report::Response { id, response, is_stale } => {
                        self.rest.on_response(id, &response, is_stale, cx)?
                    }
                    // As in Kafka, an operator or a supervisor restarts what has failed for lack of a right.
                    Report::Failed(problem) if cx.excuses_denial(Rule::WorkerFailed, &problem) => {
                        let text = format!("{} is killed, because it {problem}", worker_name(worker));
                        cx.recorder.connect_event(ConnectEvent::new(true, text).on(worker));
                        self.workers.kill(worker, Some(DOWNTIME_AFTER_DENIAL), cx);
                    }
                    Report::Failed(problem) => return Err(problem),
                    // An aimed fault has just killed the worker.
                    _ if self.workers.process(worker).is_none() => {}
                    Report::Sending(sent) => {
                        self.workers.on_sending(worker, sent, cx);
                        self.faults.on_sending(worker, sent, &mut self.workers, cx);
                    }
                    Report::TaskChanged(connector) => {
                        self.workers.changed_at = cx.now;
                        cx.recorder.workers().disturbances.task_started_or_stopped(&connector, cx.now);
                    }
                    Report::Halted if self.workers.is_stopping(worker) => self.workers.halted(worker, cx),
                    Report::Halted => return Err("stopped without a reason".to_owned()),
                }
            }
        }
        Ok(())
    }
}

impl Program for Cluster {
    fn label(&self) -> String {
        "Connect workers".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        self.run_due(cx);
    }

    fn on_network_input(&mut self, mut input: Input, cx: &mut WorkloadContext<'_>) {
        let worker = (*conn_of(&mut input) % WORKERS_MAX) as usize;
        if let Some(process) = self.workers.process(worker) {
            process.connections.receive(input);
            self.run_due(cx);
        }
    }

    fn completed(&mut self, call: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program has no Kafka client that could complete {call:?}")
    }

    /// Killing this client kills all workers at once.
    fn restarted(&mut self, _: u64) -> Config {
        self.workers.discard_all();
        self.faults.late.clear();
        self.config()
    }

    fn drain(&mut self) {}

    /// The simulator waits for the workload in a check of its own.
    fn idle(&self) -> bool {
        true
    }

    fn waiting_for(&self) -> String {
        "the Connect workers".to_owned()
    }
}
