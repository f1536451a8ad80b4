//! The worker processes: starts, stops and kills them, and tracks what is known about their group.

use tidelog_protocol::rng::Rng;

use super::process::Process;
use super::settings::Setup;
use super::traffic::Sent;
use super::worker_name;
use crate::scenario::SECOND;
use crate::workload::history::ConnectEvent;
use crate::workload::program::WorkloadContext;

#[derive(Debug, Default)]
struct Slot {
    process: Option<Process>,
    /// When the next process starts, if there is none.
    starts_at: Option<u64>,
    /// Set during a graceful shutdown. Holds the downtime that follows it, or `None` if the worker stays down.
    stopping: Option<Option<u64>>,
    /// When the worker sent its last heartbeat, unless it has joined or left the group since.
    heartbeat_at: Option<u64>,
}

#[derive(Debug)]
pub(super) struct Workers {
    setup: Setup,
    rng: Rng,
    slots: Vec<Slot>,
    starts: u64,
    /// The worker that last distributed the member list.
    pub(super) leader: usize,
    /// When a worker last joined the group, or a task last started or stopped.
    pub(super) changed_at: u64,
    /// The workers whose processes have ended since the last call of [`Workers::take_exits`].
    exits: Vec<usize>,
}

impl Workers {
    pub(super) fn new(setup: &Setup, mut rng: Rng) -> Self {
        let slot = |_| Slot { starts_at: Some(rng.below(2 * SECOND)), ..Slot::default() };
        let slots = (0..setup.spec.workers).map(slot).collect();
        Self { setup: setup.clone(), rng, slots, starts: 0, leader: 0, changed_at: 0, exits: Vec::new() }
    }

    pub(super) fn process(&mut self, worker: usize) -> Option<&mut Process> {
        self.slots[worker].process.as_mut()
    }

    /// Returns the indexes of the workers that are running.
    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.slots.len()).filter(|worker| self.slots[*worker].process.is_some()).collect()
    }

    /// Describes the tasks whose connectors are running, each with its worker.
    pub(super) fn running_tasks(&self) -> impl Iterator<Item = (usize, String)> {
        let processes = self.slots.iter().enumerate().filter_map(|(index, slot)| Some((index, slot.process.as_ref()?)));
        processes.flat_map(|(index, process)| process.running_tasks().map(move |task| (index, task)))
    }

    /// Returns whether every worker is running and has a session in the group.
    ///
    /// A worker that cannot write to the config topic leaves the group for two session timeouts. It sends no LeaveGroup
    /// if the coordinator has already removed it.
    pub(super) fn are_all_members(&self, now: u64) -> bool {
        let has_session = |slot: &Slot| slot.heartbeat_at.is_some_and(|at| now < at + self.setup.spec.session);
        self.slots.iter().all(|slot| has_session(slot) && slot.stopping.is_none())
    }

    pub(super) fn is_stopping(&self, worker: usize) -> bool {
        self.slots[worker].stopping.is_some()
    }

    pub(super) fn take_exits(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.exits)
    }

    /// Starts the workers whose downtime is over.
    pub(super) fn start_due(&mut self, cx: &mut WorkloadContext<'_>) {
        for (index, slot) in self.slots.iter_mut().enumerate() {
            if slot.starts_at.take_if(|at| *at <= cx.now).is_some() {
                self.starts += 1;
                let rng = Rng::stream(self.rng.next_u64(), &[]);
                slot.process = Some(Process::start(index, self.starts, &self.setup, rng, cx.now));
                cx.recorder.connect_event(ConnectEvent::new(false, format!("{} starts", worker_name(index))).on(index));
            }
        }
    }

    /// Returns when a worker next starts or takes a step.
    pub(super) fn next_step(&self) -> Option<u64> {
        self.slots.iter().filter_map(|slot| slot.process.as_ref().map_or(slot.starts_at, Process::next_step)).min()
    }

    /// Starts a graceful shutdown. With `down`, the worker restarts that long after it has stopped.
    pub(super) fn stop(&mut self, worker: usize, down: Option<u64>, now: u64) {
        let slot = &mut self.slots[worker];
        if let Some(process) = slot.process.as_mut().filter(|_| slot.stopping.is_none()) {
            process.stop(now);
            slot.stopping = Some(down);
        }
    }

    /// Ends the process of a worker that has finished its graceful shutdown.
    pub(super) fn halted(&mut self, worker: usize, cx: &mut WorkloadContext<'_>) {
        cx.recorder.connect_event(ConnectEvent::new(false, format!("{} has stopped", worker_name(worker))).on(worker));
        self.kill(worker, self.slots[worker].stopping.flatten(), cx);
    }

    /// Ends a worker's process. With `down`, it restarts after that time, or when the faults end.
    pub(super) fn kill(&mut self, worker: usize, down: Option<u64>, cx: &mut WorkloadContext<'_>) {
        if let Some(process) = self.process(worker) {
            process.connections.close_all(cx.now, &mut cx.net_effects);
        }
        self.replace(worker, down.map(|down| (cx.now + down).min(self.setup.faults_end)));
    }

    /// Discards the running processes after the simulator has broken all their connections. They restart at once.
    pub(super) fn discard_all(&mut self) {
        self.running().into_iter().for_each(|worker| self.replace(worker, Some(0)));
    }

    fn replace(&mut self, worker: usize, starts_at: Option<u64>) {
        self.slots[worker] = Slot { starts_at, ..Slot::default() };
        self.exits.push(worker);
    }

    /// Follows a worker's part in the group protocol.
    pub(super) fn on_sending(&mut self, worker: usize, sent: Sent, cx: &mut WorkloadContext<'_>) {
        match sent {
            Sent::JoinGroup => {
                self.slots[worker].heartbeat_at = None;
                self.changed_at = cx.now;
                cx.recorder.workers().disturbances.worker_rejoined(cx.now);
            }
            Sent::LeaderSync => self.leader = worker,
            Sent::LeaveGroup => self.slots[worker].heartbeat_at = None,
            Sent::Heartbeat => self.slots[worker].heartbeat_at = Some(cx.now),
            _ => {}
        }
    }
}
