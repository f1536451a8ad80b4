//! A process with several Kafka clients, each with a program of its own: they live and die together, as those of a worker that runs many
//! tasks. To the world it is one client that speaks to brokers itself; the connections of all bear names of their own there.

use tidelog_core::client::{CallId, Client, Config, Effect, Failure, Input, Outcome};
use tidelog_core::mutants::Mutants;
use tidelog_core::time::Instant;

use crate::workload::program::{Program, WorkloadContext};

/// A Kafka client, and who uses it.
#[derive(Debug)]
struct Part {
    program: Box<dyn Program>,
    client: Client,
    /// When the client is to be woken, by the clock of the process.
    alarm: Option<Instant>,
    /// When the program is.
    thinks: Option<u64>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Process {
    parts: Vec<Part>,
    mutants: Mutants,
}

impl Process {
    /// A process with these programs, of which there is at least one.
    pub(super) fn new(programs: Vec<Box<dyn Program>>, mutants: Mutants) -> Self {
        let part = |program: Box<dyn Program>| {
            let client = Client::new(Config { mutants, ..program.config() });
            Part { program, client, alarm: None, thinks: Some(0) }
        };
        Self { parts: programs.into_iter().map(part).collect(), mutants }
    }

    /// Lets a program think, and hands its calls to its Kafka client.
    fn think(
        &mut self,
        nth: usize,
        desk: &mut WorkloadContext<'_>,
        thought: impl FnOnce(&mut dyn Program, &mut WorkloadContext<'_>),
    ) {
        let part = &mut self.parts[nth];
        let mut own = WorkloadContext {
            now: desk.now,
            clocks: desk.clocks,
            recorder: &mut *desk.recorder,
            shared: &mut *desk.shared,
            calls: Vec::new(),
            net_effects: Vec::new(),
            wake: None,
        };
        thought(part.program.as_mut(), &mut own);
        let WorkloadContext { calls, wake, .. } = own;
        part.thinks = wake.or(part.thinks);
        for (call, operation) in calls {
            self.step(nth, Input::Call { call, operation }, desk);
        }
    }

    fn step(&mut self, nth: usize, input: Input, desk: &mut WorkloadContext<'_>) {
        let (count, mut effects) = (self.parts.len() as u64, Vec::new());
        let outer = |conn: u64| conn * count + nth as u64;
        self.parts[nth].client.step(desk.clocks, input, &mut effects);
        for effect in effects {
            match effect {
                Effect::Connect { conn, host, port } => {
                    desk.net_effects.push(Effect::Connect { conn: outer(conn), host, port });
                }
                Effect::Transmit { conn, bytes } => {
                    desk.net_effects.push(Effect::Transmit { conn: outer(conn), bytes })
                }
                Effect::Disconnect { conn } => desk.net_effects.push(Effect::Disconnect { conn: outer(conn) }),
                Effect::WakeAt(moment) => self.parts[nth].alarm = Some(moment),
                Effect::Completed { call, result } => {
                    self.think(nth, desk, |program, desk| program.completed(call, result, desk));
                }
            }
        }
    }

    /// Does what is due, and says when it wants to wake again.
    fn attend(&mut self, desk: &mut WorkloadContext<'_>) {
        for nth in 0..self.parts.len() {
            if self.parts[nth].alarm.take_if(|at| *at <= desk.clocks.mono).is_some() {
                self.step(nth, Input::Wake, desk);
            }
            if self.parts[nth].thinks.take_if(|at| *at <= desk.now).is_some() {
                self.think(nth, desk, |program, desk| program.wake(desk));
            }
        }
        let times = self.parts.iter().flat_map(|part| [part.thinks, part.alarm.map(|at| desk.when(at))]);
        desk.wake = times.flatten().min();
    }
}

impl Program for Process {
    fn config(&self) -> Config {
        self.parts[0].program.config()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        self.attend(desk);
    }

    fn on_network_input(&mut self, input: Input, desk: &mut WorkloadContext<'_>) {
        let count = self.parts.len() as u64;
        let inner = |conn: u64| (conn / count, (conn % count) as usize);
        let (nth, input) = match input {
            Input::Connected { conn } => (inner(conn).1, Input::Connected { conn: inner(conn).0 }),
            Input::Received { conn, bytes } => (inner(conn).1, Input::Received { conn: inner(conn).0, bytes }),
            Input::Disconnected { conn } => (inner(conn).1, Input::Disconnected { conn: inner(conn).0 }),
            Input::Wake | Input::Call { .. } | Input::Calls(_) => {
                unreachable!("its clients are woken and called by it alone")
            }
        };
        self.step(nth, input, desk);
        self.attend(desk);
    }

    fn completed(&mut self, call: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("the world has no client of it that could end {call:?}")
    }

    fn restarted(&mut self, life: u64) -> Config {
        for part in &mut self.parts {
            let config = part.program.restarted(life);
            part.client = Client::new(Config { mutants: self.mutants, ..config });
            (part.alarm, part.thinks) = (None, Some(0));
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
