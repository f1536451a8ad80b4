//! Consumers that no library would be: in a group of their own they join and are gone before they know their id, never ask what they are to
//! do, share a name with others, go on as members of generations that are over, and ask brokers that coordinate no longer.
//!
//! They do not care what comes of it: [`tidelog_properties::ConsumerGroups`] judges what they are told.

use tidelog_core::client::{CallId, Config, Failure, Input, Outcome};
use tidelog_core::kafka::{ErrorCode, ResponseBody};
use tidelog_core::rng::Rng;

use super::raw_connections::Lines;
use super::raw_member::{
    COMMIT_VERSION, Consumer, FETCH_VERSION, JOIN_VERSION, coordinator, find_coordinator, positions,
};
use crate::scenario::GroupSpec;
use crate::workload::program::{Program, WorkloadContext};

const FIND_VERSION: i16 = 6;
/// So many share each name.
const NAMES: u64 = 2;

/// What a request was about.
#[derive(Debug)]
enum About {
    Coordinator,
    Positions,
    /// It was sent by the consumer with this number.
    Consumer(u64),
}

/// One of them.
#[derive(Debug)]
struct Stray {
    number: u64,
    consumer: Consumer,
    conn: Option<u64>,
    waits: bool,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Strays {
    spec: GroupSpec,
    group: String,
    brokers: u32,
    config: Config,
    rng: Rng,
    lines: Lines<About>,
    coordinator: Option<i32>,
    strays: Vec<Stray>,
    /// How many there were.
    last: u64,
    /// What was committed last: no offset is committed twice.
    offset: i64,
    draining: bool,
}

impl Strays {
    pub(super) fn new(spec: GroupSpec, group: u32, brokers: u32, config: Config, rng: Rng) -> Self {
        let group = format!("strays-{group}");
        let (lines, strays) = (Lines::new(), Vec::new());
        Self {
            spec,
            group,
            brokers,
            config,
            rng,
            lines,
            coordinator: None,
            strays,
            last: 0,
            offset: 0,
            draining: false,
        }
    }

    fn any_broker(&mut self) -> i32 {
        self.rng.between(1, u64::from(self.brokers)) as i32
    }

    fn recruit(&mut self) {
        while self.strays.len() < self.spec.strays as usize {
            self.last += 1;
            let millis = |micros: u64| (micros / 1_000) as i32;
            let (session, rebalance) = (millis(self.spec.session), millis(self.spec.rebalance));
            let mut consumer = Consumer::new(self.group.clone(), session, rebalance);
            consumer.instance = self.rng.per_mille(400).then(|| format!("name-{}", self.rng.below(NAMES)));
            self.strays.push(Stray { number: self.last, consumer, conn: None, waits: false });
        }
    }

    /// One of them does something, whether it makes sense or not.
    fn act(&mut self, coordinator: i32, desk: &mut WorkloadContext<'_>) {
        let at = self.rng.below(self.strays.len() as u64) as usize;
        let chance = self.rng.below(1_000);
        let places = desk.shared.partitions();
        let Some(place) = self.rng.pick(&places).cloned() else { return };
        let Stray { number, consumer, conn, waits } = &mut self.strays[at];
        if *waits {
            // Whoever waits may give up, and nobody hears of it.
            if chance < 50 {
                conn.take().into_iter().for_each(|conn| self.lines.cut(conn, &mut desk.net_effects));
                self.strays.swap_remove(at);
            }
            return;
        }
        let (version, body) = match chance {
            0..30 => {
                self.strays.swap_remove(at);
                return;
            }
            // Older versions know no names, and take in whoever was not told its id.
            _ if consumer.generation < 0 && consumer.id.is_empty() => {
                let oldest = if consumer.instance.is_some() { 5 } else { 1 };
                (self.rng.between(oldest, JOIN_VERSION as u64) as i16, consumer.join())
            }
            _ if consumer.generation < 0 => (JOIN_VERSION, consumer.join()),
            30..60 => (JOIN_VERSION, consumer.join()),
            _ if !consumer.assigned && chance < 800 => (5, consumer.sync()),
            60..400 => (4, consumer.heartbeat()),
            400..430 => (5, consumer.leave()),
            _ => {
                self.offset += 1;
                // As one does that has not read yet that another generation began.
                let behind = i32::from(chance > 900 && consumer.generation > 1);
                let generation = consumer.generation - behind;
                (COMMIT_VERSION, Consumer { generation, ..consumer.clone() }.commit(place, self.offset))
            }
        };
        let known = conn.filter(|conn| self.lines.all().contains(conn));
        let line = known.unwrap_or_else(|| self.lines.open(coordinator, &mut desk.net_effects));
        (*conn, *waits) = (Some(line), true);
        self.lines.send(line, version, &body, About::Consumer(*number), &mut desk.net_effects);
    }

    fn learn(&mut self, number: u64, answer: &ResponseBody) {
        let Some(stray) = self.strays.iter_mut().find(|stray| stray.number == number) else { return };
        stray.waits = false;
        let stubborn = self.rng.per_mille(600);
        match stray.consumer.heard(answer) {
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
                self.coordinator = None;
                stray.conn = None;
            }
            // It goes on as if nothing had happened, or begins anew.
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId if !stubborn => {
                (stray.consumer.id, stray.consumer.generation) = (String::new(), -1);
            }
            ErrorCode::IllegalGeneration | ErrorCode::RebalanceInProgress if !stubborn => {
                stray.consumer.generation = -1
            }
            _ => {}
        }
    }
}

impl Program for Strays {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn restarted(&mut self, _life: u64) -> Config {
        self.lines.forget();
        self.strays.clear();
        self.config.clone()
    }

    fn pause(&self) -> Option<u64> {
        Some(self.spec.pause)
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        if self.draining {
            return;
        }
        self.recruit();
        if self.coordinator.is_none() || self.rng.per_mille(20) {
            let node = self.any_broker();
            let conn = self.lines.to(node, &mut desk.net_effects);
            self.lines.send(
                conn,
                FIND_VERSION,
                &find_coordinator(&self.group),
                About::Coordinator,
                &mut desk.net_effects,
            );
        }
        if self.rng.per_mille(200) {
            // Whoever coordinated once may still think so.
            let node = self.any_broker();
            let body = positions(&self.group);
            let conn = self.lines.to(node, &mut desk.net_effects);
            self.lines.send(conn, FETCH_VERSION, &body, About::Positions, &mut desk.net_effects);
        }
        if let Some(coordinator) = self.coordinator {
            self.act(coordinator, desk);
        }
        desk.wake = Some(desk.now + self.rng.between(1, self.spec.pause));
    }

    fn on_network_input(&mut self, input: Input, desk: &mut WorkloadContext<'_>) {
        let gone = match &input {
            Input::Disconnected { conn } => Some(*conn),
            _ => None,
        };
        for stray in self.strays.iter_mut().filter(|stray| gone.is_some() && stray.conn == gone) {
            (stray.conn, stray.waits) = (None, false);
        }
        for (about, body) in self.lines.heard(input, &mut desk.net_effects) {
            match (about, body) {
                (About::Coordinator, ResponseBody::FindCoordinator(told)) => self.coordinator = coordinator(&told),
                (About::Consumer(number), told) => self.learn(number, &told),
                (About::Positions, _) => {}
                (about, told) => panic!("{about:?} is answered with {told:?}"),
            }
        }
    }

    fn completed(&mut self, call: CallId, _result: Result<Outcome, Failure>, _desk: &mut WorkloadContext<'_>) {
        panic!("nobody called {call:?}");
    }

    fn drain(&mut self) {
        self.draining = true;
    }

    fn idle(&self) -> bool {
        self.draining
    }

    fn waiting_for(&self) -> String {
        "nothing".to_owned()
    }
}
