//! Starts the mirror's workers, and kills, restarts and stalls them until the faults end.

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_properties::{DetailedViolation, Details, Subject};
use tidelog_protocol::rng::Rng;

use super::process::{Exit, Process};
use super::settings::Setup;
use crate::disturbances::Rule;
use crate::scenario::SECOND;
use crate::workload::connect::cluster::connections::WORKERS_MAX;
use crate::workload::program::{Program, WorkloadContext, conn_of};

/// The longest downtime of a worker and the longest stall of its connections, in microseconds.
const DOWNTIME_MAX: u64 = SECOND;
const STALL_MAX: u64 = 4 * SECOND;
/// The interval at which the host looks for its topics and for the end of the verification, in microseconds.
const POLL_INTERVAL: u64 = SECOND / 4;

#[derive(Debug, Default)]
struct Slot {
    process: Option<Process>,
    /// When the next process starts, if there is none.
    starts_at: u64,
    /// The contents of a standalone worker's offsets file while it is down.
    offsets_file: Vec<u8>,
}

impl Slot {
    fn discard(&mut self, starts_at: u64) {
        if let Some(process) = self.process.take() {
            (self.offsets_file, self.starts_at) = (process.offsets_file, starts_at);
        }
    }
}

#[derive(Debug)]
pub(super) struct Host {
    setup: Setup,
    config: Config,
    rng: Rng,
    slots: Vec<Slot>,
    starts: u64,
    next_fault_at: u64,
    /// Until this time, the copies count as growing.
    grows_until: u64,
}

impl Host {
    pub(super) fn new(setup: Setup, (config, mut rng): (Config, Rng)) -> Self {
        let slots = (0..setup.spec.workers.max(1)).map(|_| Slot::default()).collect();
        let next_fault_at = if setup.spec.faults > 0 { 2 * SECOND + rng.below(setup.spec.faults) } else { u64::MAX };
        Self { setup, config, rng, slots, starts: 0, next_fault_at, grows_until: 0 }
    }

    fn kill(&mut self, index: usize, cx: &mut WorkloadContext<'_>) {
        if let Some(process) = &mut self.slots[index].process {
            process.connections.close_all(cx.now, &mut cx.net_effects);
        }
        self.slots[index].discard(cx.now + self.rng.between(DOWNTIME_MAX / 10, DOWNTIME_MAX));
    }

    fn inject_fault(&mut self, cx: &mut WorkloadContext<'_>) {
        let mean = self.setup.spec.faults;
        self.next_fault_at = cx.now + self.rng.between(mean / 4, mean * 7 / 4);
        let index = self.rng.below(self.slots.len() as u64) as usize;
        let Some(process) = &mut self.slots[index].process else { return };
        let fault = match self.rng.below(4) {
            0 => {
                process.log(true, "shuts down", cx);
                process.stop(cx.now);
                "worker_stop"
            }
            1 => {
                process.log(true, "half of the connections stall", cx);
                let until = (cx.now + self.rng.between(1, STALL_MAX)).min(self.setup.faults_end);
                process.connections.stall_some(until, &mut self.rng);
                "worker_partition"
            }
            _ => {
                process.log(true, "is killed", cx);
                self.kill(index, cx);
                "worker_kill"
            }
        };
        cx.shared.workers.faults.push(fault);
    }

    fn run_worker(&mut self, index: usize, cx: &mut WorkloadContext<'_>) {
        let slot = &mut self.slots[index];
        if slot.process.is_none() && slot.starts_at <= cx.now {
            self.starts += 1;
            let rng = Rng::stream(self.rng.next_u64(), &[]);
            let process = Process::start(index, self.starts, std::mem::take(&mut slot.offsets_file), &self.setup, rng);
            slot.process.insert(process).log(false, "starts", cx);
        }
        let Some(process) = &mut slot.process else { return };
        match process.run_due(&self.setup, cx) {
            Ok(()) => return,
            Err(Exit::Halted) => {}
            // As in Kafka, an operator or a supervisor restarts what has failed for lack of a right.
            Err(Exit::Failed(problem)) if cx.excuses_denial(Rule::WorkerFailed, &problem) => {
                process.log(true, &problem, cx)
            }
            Err(Exit::Failed(problem)) => {
                let sentence = format!("The mirror's worker {problem}");
                let details = Details::new("the worker survives temporary faults", format!("it {problem}"))
                    .about([Subject::Connect])
                    .fact(cx.recorder.stamp().fact(&sentence));
                cx.recorder.report(DetailedViolation::new("worker-failed", sentence, details));
                cx.shared.mirror.is_finished = true;
            }
        }
        self.kill(index, cx);
    }
}

impl Program for Host {
    fn label(&self) -> String {
        "mirror workers".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        self.grows_until = if cx.shared.mirror.is_finished { 0 } else { cx.shared.mirror.due_at };
        if cx.shared.mirror.is_finished {
            return (0..self.slots.len()).for_each(|index| self.kill(index, cx));
        }
        let mut next = cx.now + POLL_INTERVAL;
        if cx.shared.mirror.has_topics {
            if (self.next_fault_at..self.setup.faults_end).contains(&cx.now) {
                self.inject_fault(cx);
            }
            (0..self.slots.len()).for_each(|index| self.run_worker(index, cx));
            next = self.slots.iter().filter_map(|slot| slot.process.as_ref()?.next_step()).fold(next, u64::min);
        }
        cx.wake = Some(next);
    }

    fn on_network_input(&mut self, mut input: Input, cx: &mut WorkloadContext<'_>) {
        let index = (*conn_of(&mut input) % WORKERS_MAX) as usize;
        if let Some(process) = &mut self.slots[index].process {
            process.connections.receive(input);
            self.wake(cx);
        }
    }

    fn completed(&mut self, call: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program has no Kafka client that could complete {call:?}")
    }

    /// Killing this client kills all workers at once.
    fn restarted(&mut self, _: u64) -> Config {
        self.slots.iter_mut().for_each(|slot| slot.discard(0));
        self.config()
    }

    fn drain(&mut self) {}

    /// The simulator waits for the verifier.
    fn idle(&self) -> bool {
        true
    }

    fn is_catching_up(&self, now: u64) -> bool {
        now < self.grows_until
    }

    fn waiting_for(&self) -> String {
        "the mirror's workers".to_owned()
    }
}
