//! The model check: sends random valid and invalid requests in every API version, and compares each response with the
//! reference [`Model`].
//!
//! It runs after the faults have ended. It sends one request at a time while the cluster is stable, and checks the
//! response once the cluster is stable again. If a leader changed in between, the correct response is unknown, and the
//! check is aborted without a finding. A check with fewer requests is a prefix of a longer one.

mod draw;

use tidelog_client::{CallId, Config, Failure, Input, Outcome};
use tidelog_properties::Stamp;
use tidelog_properties::model::{Cluster, Exchange, Model};
use tidelog_protocol::kafka::{RequestHeader, ResponseBody, decode_request, encode_request};
use tidelog_protocol::rng::Rng;

use self::draw::{GeneratedRequest, RequestGenerator};
use super::raw_connections::RawConnections;
use crate::scenario::{SECOND, Scenario};
use crate::workload::program::{Program, WorkloadContext};
use crate::workload::shared_state::{MODEL_CHECK_CLIENT_ID, ModelCheckResult};

/// The interval between checks for a stable cluster, in microseconds.
const POLL_INTERVAL: u64 = 5_000;
/// The maximum wait for a stable cluster, in microseconds.
const STABLE_TIMEOUT: u64 = 10 * SECOND;
/// The maximum number of retries of a request whose response may reflect stale metadata. The backoff grows by
/// [`RETRY_BACKOFF_STEP`] microseconds each time.
const RETRIES_MAX: u64 = 12;
const RETRY_BACKOFF_STEP: u64 = 50_000;

#[derive(Debug)]
pub(super) struct ModelChecker {
    config: Config,
    rng: Rng,
    generator: RequestGenerator,
    connections: RawConnections<()>,
    /// `None` until the cluster is first stable.
    model: Option<Model>,
    has_store: bool,
    requests: u32,
    /// The number of responses that matched the model.
    passed: u32,
    /// The request that has not passed yet. `sent` and `retries` refer to it.
    current: Option<GeneratedRequest>,
    sent: u64,
    /// When the last request was sent, and when its response arrived.
    stamps: [Stamp; 2],
    retries: u64,
    /// The request and its response, until they are checked.
    exchange: Option<Exchange>,
    unstable_since: Option<u64>,
    finished: bool,
}

impl ModelChecker {
    pub(super) fn new(scenario: &Scenario, requests: u32, config: Config, mut rng: Rng) -> Self {
        Self {
            config,
            generator: RequestGenerator::new(scenario, &mut rng),
            rng,
            connections: RawConnections::named(MODEL_CHECK_CLIENT_ID),
            model: None,
            has_store: scenario.variations.tiering.is_some(),
            requests,
            passed: 0,
            current: None,
            sent: 0,
            stamps: Default::default(),
            retries: 0,
            exchange: None,
            unstable_since: None,
            finished: false,
        }
    }

    /// Checks the last response and sends the next request. Returns the result if the model check has ended.
    fn advance(&mut self, cx: &mut WorkloadContext<'_>) -> Option<ModelCheckResult> {
        let Some(cluster) = cx.shared.model_check.cluster.take() else {
            cx.wake = Some(cx.now + POLL_INTERVAL);
            let late = cx.now > *self.unstable_since.get_or_insert(cx.now) + STABLE_TIMEOUT;
            return late.then_some(ModelCheckResult::Aborted("the cluster did not become stable"));
        };
        if self.exchange.as_ref().is_some_and(|it| it.is_ahead_of(&cluster)) && cx.now < self.sent + STABLE_TIMEOUT {
            cx.wake = Some(cx.now + POLL_INTERVAL);
            return None;
        }
        self.unstable_since = None;
        let model = self.model.get_or_insert_with(|| Model::new(cluster.clone()).with_store(self.has_store));
        if !is_steady(model.cluster(), &cluster) {
            return Some(ModelCheckResult::Aborted("a leader or the feature level has changed"));
        }
        if let Some(exchange) = self.exchange.take() {
            let off_preferred_leader =
                cluster.topics.values().flat_map(|(_, all)| all).any(|it| it.replicas[0] != it.leader);
            match model.check_detailed(&exchange, cluster, self.stamps) {
                Ok(()) => (self.current, self.retries, self.passed) = (None, 0, self.passed + 1),
                Err((_, may_be_stale)) if may_be_stale && self.retries < RETRIES_MAX => {
                    self.retries += 1;
                    cx.wake = Some(cx.now + self.retries * RETRY_BACKOFF_STEP);
                    return None;
                }
                Err(_) if off_preferred_leader => {
                    return Some(ModelCheckResult::Aborted("a leadership transfer may be in progress"));
                }
                Err((violation, _)) => return Some(ModelCheckResult::Failed(*violation)),
            }
        }
        if self.passed == self.requests {
            return Some(ModelCheckResult::Passed);
        }
        let current = self.current.get_or_insert_with(|| self.generator.draw(model, &mut self.rng));
        let conn = self.connections.get_or_open(current.node, &mut cx.net_effects);
        self.connections.send(conn, current.version, &current.body, (), &mut cx.net_effects);
        (self.sent, self.stamps[0]) = (cx.now, cx.recorder.stamp());
        None
    }

    fn on_response(&mut self, mut response: ResponseBody, now: u64) {
        // The model has no disks, so it reports their size as unknown.
        if let ResponseBody::DescribeLogDirs(response) = &mut response {
            for directory in &mut response.results {
                (directory.total_bytes, directory.usable_bytes) = (-1, -1);
            }
        }
        let GeneratedRequest { node, version, body } = self.current.as_ref().expect("a request is in flight");
        let header =
            RequestHeader { api_key: body.api_key(), api_version: *version, correlation_id: 0, client_id: None };
        let frame = encode_request(&header, body).concat().split_off(4);
        let request = decode_request(frame.into()).expect("the broker decoded the same request");
        self.exchange = Some(Exchange { node: *node, request, told: response, took_ms: (now - self.sent) / 1_000 });
    }

    fn end(&mut self, result: ModelCheckResult, cx: &mut WorkloadContext<'_>) {
        self.connections.all().into_iter().for_each(|conn| self.connections.close(conn, &mut cx.net_effects));
        (self.finished, cx.shared.model_check.result) = (true, Some(result));
    }
}

/// Whether the feature level, the controller and the placement of all remaining partitions are unchanged.
fn is_steady(before: &Cluster, after: &Cluster) -> bool {
    let mut topics = before.topics.iter();
    let same = topics.all(|(name, (_, placed))| after.topics.get(name).is_none_or(|(_, now)| now.starts_with(placed)));
    same && before.controller == after.controller && before.level == after.level
}

impl Program for ModelChecker {
    fn label(&self) -> String {
        "model checker".to_owned()
    }

    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, cx: &mut WorkloadContext<'_>) {
        if !self.finished
            && !self.connections.has_pending()
            && let Some(result) = self.advance(cx)
        {
            self.end(result, cx);
        }
    }

    fn on_network_input(&mut self, input: Input, cx: &mut WorkloadContext<'_>) {
        if matches!(input, Input::Disconnected { .. }) && !self.finished {
            return self.end(ModelCheckResult::Aborted("a connection was closed"), cx);
        }
        if let Some(((), response)) = self.connections.handle(input, &mut cx.net_effects).pop() {
            self.stamps[1] = cx.recorder.stamp();
            self.on_response(response, cx.now);
            cx.wake = Some(cx.now + 1);
        }
    }

    fn completed(&mut self, call: CallId, _result: Result<Outcome, Failure>, _cx: &mut WorkloadContext<'_>) {
        panic!("a raw program has no Kafka client that could complete {call:?}");
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.finished
    }

    fn waiting_for(&self) -> String {
        format!("the response to request {} of {} of the model check", self.passed + 1, self.requests)
    }
}
