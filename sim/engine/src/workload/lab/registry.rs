//! The schema registry of `serve`. It is an ordinary client of the simulated brokers, so their faults reach it too.

use std::collections::BTreeMap;

use tidelog_client::{CallId, Config, Failure, Outcome};
use tidelog_registry::{CONTENT_TYPE, Effect, Input, Registry, Settings};
use tidelog_rest::service::Response;

use crate::workload::outside_connections::{Caller, Output};
use crate::workload::program::{Program, WorkloadContext};

/// Returns the outputs that send an HTTP response and close its connection.
pub(crate) fn http_response(conn: u64, response: &Response) -> [Output; 2] {
    let Response { status, body, .. } = response;
    let reason = if *status < 400 { "OK" } else { "Error" };
    let text = format!(
        "HTTP/1.1 {status} {reason}\r\nContent-Type: {CONTENT_TYPE}\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{body}",
        body.len()
    );
    [Output::Bytes { conn, bytes: text.into() }, Output::Close { conn }]
}

#[derive(Debug)]
pub(crate) struct LabRegistry {
    config: Config,
    registry: Registry,
    /// When the registry must be woken, in virtual microseconds.
    alarm: Option<u64>,
    last_request: u64,
    callers: BTreeMap<u64, Caller>,
}

impl LabRegistry {
    pub(crate) fn new(config: Config) -> Self {
        let registry = Registry::new(Settings::new(config.clone()));
        Self { config, registry, alarm: None, last_request: 0, callers: BTreeMap::new() }
    }

    fn step(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        let mut effects = Vec::new();
        self.registry.step(cx.clocks, input, &mut effects);
        let outside = &mut cx.shared.outside;
        let mut moment = None;
        for effect in effects {
            match effect {
                Effect::WakeAt(at) => moment = Some(at),
                Effect::Net(effect) => cx.net_effects.push(effect),
                Effect::Respond(id, response) => match self.callers.remove(&id) {
                    Some(Caller::Connection(conn)) => outside.outputs.extend(http_response(conn, &response)),
                    Some(Caller::Fault(position)) => drop(outside.registry.responses.insert(position, response)),
                    None => unreachable!("the registry responds once to each request"),
                },
                Effect::Note(line) | Effect::Warning(line) => cx.shared.servers.lines.push((None, line)),
            }
        }
        self.alarm = moment.map(|at| cx.when(at)).or(self.alarm);
        cx.wake = cx.shared.outside.registry.requests.iter().map(|(at, ..)| *at).chain(self.alarm).min();
    }
}

impl Program for LabRegistry {
    fn label(&self) -> String {
        "schema registry".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        let now = cx.now;
        let due: Vec<_> = cx.shared.outside.registry.requests.extract_if(.., |(at, ..)| *at <= now).collect();
        for (_, caller, call) in due {
            self.last_request += 1;
            self.callers.insert(self.last_request, caller);
            self.step(Input::Request(self.last_request, call), cx);
        }
        self.alarm = None;
        self.step(Input::Wake, cx);
    }

    fn on_network_input(&mut self, input: tidelog_client::Input, cx: &mut WorkloadContext<'_>) {
        self.step(Input::Net(input), cx);
    }

    fn completed(&mut self, call: CallId, _: Result<Outcome, Failure>, _: &mut WorkloadContext<'_>) {
        unreachable!("a raw program makes no calls, but {call:?} completed");
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        true
    }

    fn ready(&self) -> bool {
        self.registry.status().is_loaded
    }

    fn waiting_for(&self) -> String {
        "the topic `_schemas` (schema registry)".to_owned()
    }
}
