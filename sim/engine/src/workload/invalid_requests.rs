//! A liveness check that sends a fixed list of invalid requests, one at a time, each to a random broker.
//!
//! The workload ignores the responses. [`tidelog_properties::fields::invalid_requests`] checks their error codes.

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_properties::fields::invalid_requests;
use tidelog_protocol::kafka::SUPPORTED;
use tidelog_protocol::rng::Rng;

use super::raw_connections::RawConnections;
use crate::workload::program::{Program, WorkloadContext};

/// The delay before trying another broker after a connection failure, in microseconds.
const RETRY_BACKOFF: u64 = 100_000;

#[derive(Debug)]
pub(super) struct InvalidRequests {
    brokers: u32,
    config: Config,
    rng: Rng,
    connections: RawConnections<()>,
    completed_requests: usize,
}

impl InvalidRequests {
    pub(super) fn new(brokers: u32, config: Config, rng: Rng) -> Self {
        Self { brokers, config, rng, connections: RawConnections::new(), completed_requests: 0 }
    }
}

impl Program for InvalidRequests {
    fn label(&self) -> String {
        "invalid requests".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        let Some(request) =
            invalid_requests::all().nth(self.completed_requests).filter(|_| !self.connections.has_pending())
        else {
            return;
        };
        let served = SUPPORTED.iter().find(|(api, ..)| *api == request.api_key());
        let newest = served.map(|(.., newest)| *newest).expect("the API is supported");
        let node = self.rng.between(1, u64::from(self.brokers)) as i32;
        let conn = self.connections.get_or_open(node, &mut cx.net_effects);
        self.connections.send(conn, newest, request, (), &mut cx.net_effects);
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        let responses = self.connections.handle(input, &mut cx.net_effects).len();
        self.completed_requests += responses;
        if !self.connections.has_pending() {
            cx.wake = Some(cx.now + if responses > 0 { 1 } else { RETRY_BACKOFF });
        }
    }

    fn completed(&mut self, call: CallId, _result: Result<Outcome, Failure>, _cx: &mut WorkloadContext<'_>) {
        panic!("a raw program has no Kafka client that could complete {call:?}");
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.completed_requests == invalid_requests::all().len()
    }

    fn waiting_for(&self) -> String {
        format!("the response to invalid request {} of {}", self.completed_requests + 1, invalid_requests::all().len())
    }
}
