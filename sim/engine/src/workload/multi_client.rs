//! Runs several programs in one process, each with its own Kafka client. They crash and restart together, like the
//! tasks of one worker.
//!
//! The simulator sees a single raw program. The connection ids of the inner clients are interleaved to keep them
//! distinct.

use tidelog_client::{CallId, Client, Config, Effect, Failure, Input, Outcome};
use tidelog_protocol::time::Instant;

use crate::workload::program::Tuning;
use crate::workload::program::{Program, WorkloadContext, conn_of};

/// A program and its Kafka client.
#[derive(Debug)]
struct HostedClient {
    program: Box<dyn Program>,
    client: Client,
    /// The next wake-up of the Kafka client, on the process's clock.
    alarm: Option<Instant>,
    /// The next wake-up of the program, in virtual time.
    program_wake: Option<u64>,
}

#[derive(Debug)]
pub(super) struct MultiClientProcess {
    parts: Vec<HostedClient>,
    tuning: Tuning,
}

impl MultiClientProcess {
    /// Creates a process. `programs` must not be empty.
    pub(super) fn new(programs: Vec<Box<dyn Program>>, tuning: &Tuning) -> Self {
        let part = |program: Box<dyn Program>| {
            let client = Client::new(tuning.apply(program.config()));
            HostedClient { program, client, alarm: None, program_wake: Some(0) }
        };
        Self { parts: programs.into_iter().map(part).collect(), tuning: tuning.clone() }
    }

    /// Invokes a callback of the `nth` program, and passes the resulting calls to its Kafka client.
    fn run_program(
        &mut self,
        nth: usize,
        cx: &mut WorkloadContext<'_>,
        callback: impl FnOnce(&mut dyn Program, &mut WorkloadContext<'_>),
    ) {
        let part = &mut self.parts[nth];
        let mut own = WorkloadContext {
            now: cx.now,
            clocks: cx.clocks,
            recorder: &mut *cx.recorder,
            shared: &mut *cx.shared,
            user: cx.user,
            faults_end: cx.faults_end,
            disturbances: &mut *cx.disturbances,
            aiming: &mut *cx.aiming,
            calls: Vec::new(),
            net_effects: Vec::new(),
            wake: None,
        };
        callback(part.program.as_mut(), &mut own);
        let WorkloadContext { calls, wake, .. } = own;
        part.program_wake = wake.or(part.program_wake);
        for (call, operation) in calls {
            self.step(nth, Input::Call { call, operation }, cx);
        }
    }

    fn step(&mut self, nth: usize, input: Input, cx: &mut WorkloadContext<'_>) {
        let (count, mut effects) = (self.parts.len() as u64, Vec::new());
        let outer = |conn: u64| conn * count + nth as u64;
        self.parts[nth].client.step(cx.clocks, input, &mut effects);
        for effect in effects {
            match effect {
                Effect::Connect { conn, host, port } => {
                    cx.net_effects.push(Effect::Connect { conn: outer(conn), host, port });
                }
                Effect::Transmit { conn, bytes } => cx.net_effects.push(Effect::Transmit { conn: outer(conn), bytes }),
                Effect::Disconnect { conn } => cx.net_effects.push(Effect::Disconnect { conn: outer(conn) }),
                Effect::RenewLogin { conn } => cx.net_effects.push(Effect::RenewLogin { conn: outer(conn) }),
                Effect::WakeAt(moment) => self.parts[nth].alarm = Some(moment),
                Effect::Completed { call, result } => {
                    self.run_program(nth, cx, |program, cx| program.completed(call, result, cx));
                }
            }
        }
    }

    /// Wakes the clients and programs that are due, and sets the next wake-up.
    fn run_due(&mut self, cx: &mut WorkloadContext<'_>) {
        for nth in 0..self.parts.len() {
            if self.parts[nth].alarm.take_if(|at| *at <= cx.clocks.mono).is_some() {
                self.step(nth, Input::Wake, cx);
            }
            if self.parts[nth].program_wake.take_if(|at| *at <= cx.now).is_some() {
                self.run_program(nth, cx, |program, cx| program.wake(cx));
            }
        }
        let times = self.parts.iter().flat_map(|part| [part.program_wake, part.alarm.map(|at| cx.when(at))]);
        cx.wake = times.flatten().min();
    }
}

impl Program for MultiClientProcess {
    fn label(&self) -> String {
        "group members".to_owned()
    }

    fn config(&self) -> Config {
        self.parts[0].program.config()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        self.run_due(cx);
    }

    fn on_network_input(&mut self, mut input: Input, cx: &mut WorkloadContext<'_>) {
        let count = self.parts.len() as u64;
        let conn = conn_of(&mut input);
        let nth = (*conn % count) as usize;
        *conn /= count;
        self.step(nth, input, cx);
        self.run_due(cx);
    }

    fn completed(&mut self, call: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program has no Kafka client that could complete {call:?}")
    }

    fn restarted(&mut self, incarnation: u64) -> Config {
        for part in &mut self.parts {
            let config = part.program.restarted(incarnation);
            part.client = Client::new(self.tuning.apply(config));
            (part.alarm, part.program_wake) = (None, Some(0));
        }
        self.config()
    }

    fn drain(&mut self) {
        self.parts.iter_mut().for_each(|part| part.program.drain());
    }

    fn idle(&self) -> bool {
        self.parts.iter().all(|part| part.program.idle())
    }

    fn ready(&self) -> bool {
        self.parts.iter().all(|part| part.program.ready())
    }

    fn waiting_for(&self) -> String {
        let busy = self.parts.iter().find(|part| !part.program.idle());
        busy.map_or_else(|| "nothing".to_owned(), |part| part.program.waiting_for())
    }
}
