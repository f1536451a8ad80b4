//! Observes from when to when each lab fault is really in effect, for the charts, `timeline.csv` and the page of a run.
//!
//! The file does not decide that alone: a graceful stop takes time, a rolling restart has gaps, a move takes as long as
//! it takes, and one fault can end another. This module only watches, so it does not change the trace.

use tidelog_protocol::id::{NodeId, RaftGroupId};

use super::measurements::{FaultPeriod, FiredFault};
use super::targets::Victim;
use crate::recording::event::{EventId, Process};
use crate::world::Phase;
use crate::world::clients::Clients;
use crate::world::machines::Machines;
use crate::world::machines::placement::newest_image;
use crate::world::runtime::Runtime;

/// The end of a period that is not over.
const OPEN: u64 = u64::MAX;

/// The event that a period is waiting for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Awaited {
    /// The period ends at its planned time.
    Nothing,
    /// The period starts with the victim's turn in a rolling restart.
    Turn,
    /// The period starts when the victim exits, which an application may put off.
    Kill,
    /// The victim exits, and then restarts.
    Exit,
    Restart,
    /// The period ends at its planned time, or when the victim exits.
    Resumption,
    /// The cluster finishes or refuses the change that has this position in the file. It is a move of this partition,
    /// or else the victim's decommission.
    Change(usize, Option<RaftGroupId>),
}

#[derive(Debug)]
struct Period {
    /// The position of its fault among those that have fired.
    firing: usize,
    victim: Option<Victim>,
    from: u64,
    to: u64,
    awaited: Awaited,
    /// The position in the file of a move or decommission, which may continue after `duration`.
    change: Option<usize>,
    /// Its start in the recording, if its end there must follow this period.
    event: Option<EventId>,
}

/// The periods of the faults that have fired, in the order of their firing. Times count from the start of the world.
#[derive(Debug, Default)]
pub(in crate::world) struct Periods {
    all: Vec<Period>,
    /// The positions of the periods that have begun, and wait for something.
    watched: Vec<usize>,
}

impl Periods {
    /// Adds a period that starts now. The recording must have its fault already.
    pub(super) fn begin(&mut self, rt: &Runtime, firing: usize, effect: Effect, lasts: u64) {
        let Effect { victim, process, awaited } = effect;
        let to = match awaited {
            Awaited::Nothing | Awaited::Resumption => rt.now + lasts,
            Awaited::Kill => rt.now,
            _ => OPEN,
        };
        let change = if let Awaited::Change(position, _) = awaited { Some(position) } else { None };
        let event = if awaited == Awaited::Nothing { None } else { latest_fault(rt, process) };
        if awaited != Awaited::Nothing {
            self.watched.push(self.all.len());
        }
        self.all.push(Period { firing, victim, from: rt.now, to, awaited, change, event });
    }

    /// Adds the period of one victim of a rolling restart, whose turn is at the time `from`.
    pub(super) fn plan_turn(&mut self, firing: usize, victim: Victim, from: u64) {
        let victim = Some(victim);
        self.all.push(Period { firing, victim, from, to: OPEN, awaited: Awaited::Turn, change: None, event: None });
    }

    /// Starts a broker's turn in a rolling restart, if it is running.
    pub(in crate::world) fn on_broker_turn(&mut self, rt: &mut Runtime, machines: &Machines, broker_index: u32) {
        if rt.phase == Phase::Faults && machines[broker_index].process.is_some() {
            let victim = Victim::Broker(broker_index);
            let text = format!("broker {} shuts down gracefully, in its turn", broker_index + 1);
            rt.if_recording(|scope| scope.fault(victim.process(), &text, None));
            self.begin_turn(rt, victim);
        }
    }

    /// Starts the turn of a victim that has just been asked to stop.
    pub(super) fn begin_turn(&mut self, rt: &Runtime, victim: Victim) {
        for (position, period) in self.all.iter_mut().enumerate().rev() {
            // The turn of a client depends on how long the previous one took to stop.
            let is_due = period.from == rt.now || matches!(victim, Victim::Client(_));
            if period.awaited == Awaited::Turn && period.victim == Some(victim) && is_due {
                period.from = rt.now;
                period.awaited = Awaited::Exit;
                period.event = latest_fault(rt, victim.process());
                return self.watched.push(position);
            }
        }
    }

    /// Looks at the victims, after each event of the world.
    pub(in crate::world) fn observe(&mut self, rt: &Runtime, machines: &Machines, clients: &Clients) {
        self.watched.retain(|position| {
            let period = &mut self.all[*position];
            period.observe(rt, machines, clients);
            period.awaited != Awaited::Nothing
        });
    }

    /// Returns the faults that have fired, with their periods. A fault reaches beyond `end` only if that cut it short.
    pub(super) fn resolve(&self, fired: &[FiredFault], clients: &Clients, end: u64) -> Vec<FiredFault> {
        let mut faults = fired.to_vec();
        for periods in self.all.chunk_by(|one, next| one.firing == next.firing) {
            let fault = &mut faults[periods[0].firing];
            let mut last = fault.at;
            for period in periods {
                let has_begun = period.awaited != Awaited::Turn;
                // A turn before the end that has not begun was skipped.
                if has_begun || period.from >= end {
                    last = last.max(if period.change.is_some() { period.to.min(end) } else { period.to });
                }
                let is_refused = period.change.is_some_and(|it| clients.shared.scaling.refusals.contains_key(&it));
                if has_begun && !is_refused && period.from <= end {
                    let victim = period.victim.map(|victim| victim.name(clients));
                    fault.periods.push(FaultPeriod { victim, from: period.from, to: period.to });
                }
            }
            // The end of the experiment restarts all victims, whatever the plan was.
            if last != end || periods[0].change.is_some() {
                fault.lasts = last - fault.at;
            }
        }
        faults
    }

    /// Returns the observed end of each fault in the recording of a run that has stopped at the time `now`.
    pub(in crate::world) fn observed_ends(&self, now: u64) -> Vec<(EventId, u64)> {
        let mut ends: Vec<(EventId, u64)> = Vec::new();
        for period in &self.all {
            let Some(event) = period.event else { continue };
            // A period that is not over must not get an end within the run.
            let to = period.to.min(now + 1);
            match ends.last_mut() {
                Some((known, end)) if *known == event => *end = to.max(*end),
                _ => ends.push((event, to)),
            }
        }
        ends
    }
}

/// The effect of a fault on one victim, or on the cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Effect {
    pub(super) victim: Option<Victim>,
    /// The process that has the fault in the recording.
    pub(super) process: Process,
    pub(super) awaited: Awaited,
}

impl Effect {
    /// The effect of a fault that has no victim, and ends at its planned time.
    pub(super) const PLANNED: Self = Self { victim: None, process: Process::Cluster, awaited: Awaited::Nothing };

    pub(super) fn on(victim: Option<Victim>, awaited: Awaited) -> Self {
        Self { victim, process: victim.map_or(Process::Cluster, Victim::process), awaited }
    }
}

impl Period {
    fn observe(&mut self, rt: &Runtime, machines: &Machines, clients: &Clients) {
        let is_down = match self.victim {
            Some(Victim::Broker(index)) => machines[index].process.is_none(),
            Some(Victim::Client(client)) => clients.all[client as usize].down,
            None => false,
        };
        let is_over = match self.awaited {
            Awaited::Kill if is_down => {
                self.from = rt.now;
                self.to = OPEN;
                self.event = self.victim.and_then(|victim| latest_fault(rt, victim.process()));
                self.awaited = Awaited::Restart;
                false
            }
            Awaited::Exit if is_down => {
                self.awaited = Awaited::Restart;
                false
            }
            Awaited::Restart => !is_down,
            Awaited::Resumption if rt.now >= self.to => {
                // The recording has the right end already.
                self.event = None;
                true
            }
            Awaited::Resumption => is_down || rt.phase != Phase::Faults,
            Awaited::Change(fault, moved) => self.is_change_over(machines, clients, fault, moved),
            Awaited::Nothing | Awaited::Turn | Awaited::Kill | Awaited::Exit => false,
        };
        if is_over {
            self.to = self.to.min(rt.now);
            self.awaited = Awaited::Nothing;
        }
    }

    fn is_change_over(&self, machines: &Machines, clients: &Clients, fault: usize, moved: Option<RaftGroupId>) -> bool {
        let scaling = &clients.shared.scaling;
        if scaling.orders.iter().any(|(ordered, _)| *ordered == Some(fault)) {
            return false;
        }
        newest_image(&machines.hosts).is_some_and(|image| match self.victim {
            Some(Victim::Broker(index)) => {
                let node = NodeId(index + 1);
                !image.controllers().contains_key(&node) || !image.is_draining(node)
            }
            _ => image.moves().all(|(group, _)| Some(group) != moved),
        })
    }
}

/// Returns the fault of a process that was recorded last, if that was now.
fn latest_fault(rt: &Runtime, process: Process) -> Option<EventId> {
    rt.recorder.as_ref()?.recorded.latest_fault(process, rt.now)
}
