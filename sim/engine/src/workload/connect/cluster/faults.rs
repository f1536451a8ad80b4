//! Injects the faults of single workers. Some wait until a worker is about to send a critical request.

use tidelog_client::Effect;
use tidelog_protocol::rng::Rng;

use super::settings::Setup;
use super::traffic::Sent;
use super::workers::Workers;
use super::{STATUS_TOPIC, around, worker_name};
use crate::scenario::SECOND;
use crate::workload::history::ConnectEvent;
use crate::workload::program::WorkloadContext;

/// How long an aimed fault waits for its request before it hits any worker, in microseconds.
const AIM_TIMEOUT: u64 = 5 * SECOND;
/// The longest time for which connections stay stalled after a pause, as TCP backs off, in microseconds.
const RETRANSMISSION_MAX: u64 = 3 * SECOND;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Kill,
    Stop,
    Pause,
    Partition,
    Suspension,
    ClockJump,
    LateStatus,
}

/// The request that an aimed fault waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Aim {
    Any(Sent),
    /// A request of the workers' leader.
    Leader(Sent),
    Rows,
    Status,
}

const AIMS: [Aim; 9] = [
    Aim::Any(Sent::ConfigRecords),
    Aim::Any(Sent::TaskInit),
    Aim::Any(Sent::TaskInit),
    Aim::Any(Sent::Offsets),
    Aim::Any(Sent::EndTxn),
    Aim::Any(Sent::EndTxn),
    Aim::Leader(Sent::LeaderSync),
    Aim::Leader(Sent::ConfigInit),
    Aim::Rows,
];

#[derive(Debug)]
struct Scheduled {
    kind: Kind,
    /// The mean time between two faults of this kind.
    interval: u64,
    at: u64,
    /// If set, the fault is injected before `at` when this request is sent.
    aim: Option<Aim>,
}

#[derive(Debug)]
pub(super) struct Faults {
    setup: Setup,
    rng: Rng,
    scheduled: Vec<Scheduled>,
    /// The traffic of killed workers that is still in the network, with its time of arrival.
    pub(super) late: Vec<(u64, Effect)>,
}

impl Faults {
    pub(super) fn new(setup: &Setup, mut rng: Rng) -> Self {
        let spec = &setup.spec;
        let kinds = [
            (Kind::Kill, spec.kills),
            (Kind::Stop, spec.stops),
            (Kind::Pause, spec.pauses),
            (Kind::Partition, spec.partitions),
            (Kind::Suspension, spec.suspensions),
            (Kind::ClockJump, spec.clock_jumps),
            (Kind::LateStatus, spec.late_statuses),
        ];
        let first = |(kind, interval)| Scheduled { kind, interval, at: around(interval, &mut rng), aim: None };
        let scheduled = kinds.into_iter().filter(|(_, interval)| *interval > 0).map(first).collect();
        Self { setup: setup.clone(), rng, scheduled, late: Vec::new() }
    }

    pub(super) fn next_fault(&self) -> Option<u64> {
        self.scheduled.iter().map(|fault| fault.at).chain(self.late.iter().map(|(at, _)| *at)).min()
    }

    /// Injects or aims the faults that are due.
    pub(super) fn inject_due(&mut self, workers: &mut Workers, cx: &mut WorkloadContext<'_>) {
        cx.net_effects.extend(self.late.extract_if(.., |(at, _)| *at <= cx.now).map(|(_, effect)| effect));
        self.scheduled.retain(|_| cx.now < self.setup.faults_end);
        while let Some(nth) = self.scheduled.iter().position(|fault| fault.at <= cx.now) {
            let fault = &mut self.scheduled[nth];
            if fault.aim.is_none() && fault.kind == Kind::LateStatus {
                (fault.at, fault.aim) = (self.setup.faults_end, Some(Aim::Status));
                continue;
            }
            if fault.aim.is_none() && self.rng.per_mille(self.setup.spec.aimed) {
                (fault.at, fault.aim) = (cx.now + AIM_TIMEOUT, self.rng.pick(&AIMS).copied());
                continue;
            }
            let any = self.rng.below(self.setup.spec.workers.into()) as usize;
            let worker = if self.rng.per_mille(300) { workers.leader } else { any };
            self.inject(nth, worker, "", workers, cx);
        }
    }

    /// Injects a fault that was waiting for this request.
    pub(super) fn on_sending(
        &mut self,
        worker: usize,
        sent: Sent,
        workers: &mut Workers,
        cx: &mut WorkloadContext<'_>,
    ) {
        let hits = |fault: &Scheduled| match fault.aim {
            Some(Aim::Any(wanted)) => sent == wanted,
            Some(Aim::Leader(wanted)) => sent == wanted && worker == workers.leader,
            Some(Aim::Rows) => matches!(sent, Sent::Rows { .. }),
            Some(Aim::Status) => matches!(sent, Sent::Status { .. }),
            None => false,
        };
        if let Some(nth) = self.scheduled.iter().position(hits).filter(|_| cx.now < self.setup.faults_end) {
            self.inject(nth, worker, &format!(" as it sends {sent:?}"), workers, cx);
        }
    }

    fn inject(&mut self, nth: usize, worker: usize, moment: &str, workers: &mut Workers, cx: &mut WorkloadContext<'_>) {
        let fault = &mut self.scheduled[nth];
        (fault.at, fault.aim) = (cx.now + 1 + around(fault.interval, &mut self.rng), None);
        let kind = fault.kind;
        if let Some((name, text)) = self.apply(kind, worker, workers, cx) {
            cx.shared.workers.faults.push(name);
            cx.recorder.connect_event(
                ConnectEvent::new(true, format!("fault: {} {text}{moment}", worker_name(worker))).on(worker),
            );
        }
    }

    /// Returns the name under which the fault is counted and its description, unless the worker is down or paused.
    fn apply(
        &mut self,
        kind: Kind,
        worker: usize,
        workers: &mut Workers,
        cx: &mut WorkloadContext<'_>,
    ) -> Option<(&'static str, String)> {
        let process = workers.process(worker).filter(|process| process.paused_until <= cx.now)?;
        let (session, end) = (self.setup.spec.session, self.setup.faults_end);
        // Most faults outlast the session, so that the other workers take over.
        let lasts =
            if self.rng.per_mille(300) { self.rng.below(session) } else { session + self.rng.below(4 * SECOND) };
        let until = end.min(cx.now + lasts);
        let millis = (until - cx.now) / 1_000;
        if matches!(kind, Kind::Pause | Kind::Suspension) {
            process.paused_until = until;
            if self.rng.per_mille(600) {
                process.connections.stall_some(end.min(until + self.rng.below(RETRANSMISSION_MAX)), &mut self.rng);
            }
        }
        Some(match kind {
            Kind::Kill => {
                workers.kill(worker, Some(lasts), cx);
                ("worker_kill", format!("is killed and stays down for {millis} ms"))
            }
            Kind::LateStatus => {
                let at = self.rng.between(cx.now + session, end + session);
                self.late.extend(process.connections.detach(STATUS_TOPIC).into_iter().map(|effect| (at, effect)));
                workers.kill(worker, Some(lasts / 4), cx);
                ("worker_kill", format!("is killed, and its request is delayed by {} ms", (at - cx.now) / 1_000))
            }
            Kind::Stop => {
                workers.stop(worker, Some(lasts / 2), cx.now);
                ("worker_stop", "shuts down gracefully".to_owned())
            }
            Kind::Pause => ("worker_pause", format!("is paused for {millis} ms")),
            Kind::Suspension => {
                process.clock.stand_still(until - cx.now);
                cx.recorder.workers().owners.leases_unreliable(until + session);
                ("worker_suspension", format!("and its monotonic clock are suspended for {millis} ms"))
            }
            Kind::Partition if self.rng.per_mille(300) => {
                process.connections.stall_some(until, &mut self.rng);
                ("worker_partition", format!("has half of its connections stalled for {millis} ms"))
            }
            Kind::Partition => {
                let all = self.rng.per_mille(400);
                let brokers: Vec<u32> = (1..=self.setup.brokers).filter(|_| all || self.rng.per_mille(400)).collect();
                brokers.iter().for_each(|node| process.connections.cut(format!("broker-{node}"), until));
                ("worker_partition", format!("is cut off from the brokers {brokers:?} for {millis} ms"))
            }
            Kind::ClockJump => {
                let millis: i64 = *self.rng.pick(&[-3_600_000, -5_000, 1_000, 10_000, 3_600_000])?;
                process.clock.jump(millis);
                process.clock.leap(millis.try_into().unwrap_or(0));
                ("worker_clock_jump", format!("sees its clocks jump by {millis} ms"))
            }
        })
    }
}
