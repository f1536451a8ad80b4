//! One process of a schema registry.

use std::collections::BTreeMap;

use tidelog_client::Config;
use tidelog_protocol::time::{Duration, Instant, Now};
use tidelog_registry::{Call, Effect, Input, Registry, Settings};
use tidelog_rest::service::Response;

use crate::workload::connect::cluster::connections::Owner;
use crate::workload::servers::{Action, Event, Service};

pub(super) enum Output {
    Response(u64, Response),
    /// Completes the sentence "Registry 1 ...".
    Failed(&'static str),
}

#[derive(Debug)]
pub(super) struct Server {
    registry: Registry,
    timeout: Duration,
    /// When the registry wants to be woken.
    alarm: Instant,
    /// When each pending request times out.
    deadlines: BTreeMap<u64, Instant>,
}

impl Service for Server {
    const NAME: &'static str = "registry";
    type Settings = Settings;
    type Message = (u64, Call);
    type Output = Output;

    fn start(settings: &Settings, seed: u64) -> Self {
        let mut own = settings.clone();
        own.client = Config { seed, ..own.client };
        Self { registry: Registry::new(own), timeout: settings.timeout, alarm: Instant(0), deadlines: BTreeMap::new() }
    }

    fn handle(&mut self, now: Now, event: Event<(u64, Call)>, out: &mut Vec<Action<Output>>) {
        let input = match event {
            Event::Wake => Input::Wake,
            Event::Net(_, input) => Input::Net(input),
            Event::Message((id, call)) => {
                self.deadlines.insert(id, now.mono + self.timeout);
                Input::Request(id, call)
            }
        };
        let mut effects = Vec::new();
        self.registry.step(now, input, &mut effects);
        for effect in effects {
            out.push(match effect {
                Effect::WakeAt(at) => {
                    self.alarm = at;
                    Action::WakeAt(at)
                }
                Effect::Net(effect) => Action::Net(Owner::Worker, effect),
                Effect::Note(line) | Effect::Warning(line) => Action::Log(line),
                Effect::Respond(id, response) => Action::Output(match self.deadlines.remove(&id) {
                    Some(_) => Output::Response(id, response),
                    None => Output::Failed("responded twice to one request"),
                }),
            });
        }
        if self.deadlines.values().any(|deadline| *deadline < self.alarm) {
            out.push(Action::Output(Output::Failed("does not respond to a request within its timeout")));
        }
        if self.registry.status().is_read_only {
            out.push(Action::Output(Output::Failed("became read-only, although only registries write to its topic")));
        }
    }
}
