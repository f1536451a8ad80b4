//! After the heal: makes every mistake for which Kafka has an error, one after the other, and asks any broker.
//!
//! It goes on whatever it is told: [`tidelog_properties::fields::invalid_requests`] judges the answers.

use tidelog_core::client::{CallId, Config, Failure, Input, Outcome};
use tidelog_core::kafka::SUPPORTED;
use tidelog_core::rng::Rng;
use tidelog_properties::fields::invalid_requests;

use super::raw_connections::Lines;
use crate::workload::program::{Program, WorkloadContext};

/// Microseconds until it asks another broker, if one is not there.
const AGAIN: u64 = 100_000;

/// See the module.
#[derive(Debug)]
pub(super) struct Novice {
    brokers: u32,
    config: Config,
    rng: Rng,
    lines: Lines<()>,
    /// How many mistakes were answered.
    made: usize,
}

impl Novice {
    pub(super) fn new(brokers: u32, config: Config, rng: Rng) -> Self {
        Self { brokers, config, rng, lines: Lines::new(), made: 0 }
    }
}

impl Program for Novice {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        let Some(mistake) = invalid_requests::all().nth(self.made).filter(|_| !self.lines.wait()) else { return };
        let served = SUPPORTED.iter().find(|(api, ..)| *api == mistake.api_key());
        let newest = served.map(|(.., newest)| *newest).expect("it asks for what is served");
        let node = self.rng.between(1, u64::from(self.brokers)) as i32;
        let conn = self.lines.to(node, &mut desk.net_effects);
        self.lines.send(conn, newest, mistake, (), &mut desk.net_effects);
    }

    fn on_network_input(&mut self, input: Input, desk: &mut WorkloadContext<'_>) {
        let answers = self.lines.heard(input, &mut desk.net_effects).len();
        self.made += answers;
        if !self.lines.wait() {
            desk.wake = Some(desk.now + if answers > 0 { 1 } else { AGAIN });
        }
    }

    fn completed(&mut self, call: CallId, _result: Result<Outcome, Failure>, _desk: &mut WorkloadContext<'_>) {
        panic!("nobody called {call:?}");
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.made == invalid_requests::all().len()
    }

    fn waiting_for(&self) -> String {
        format!("the answer to its mistake {} of {}", self.made + 1, invalid_requests::all().len())
    }
}
