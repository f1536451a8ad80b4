//! After the heal: sends drawn requests, right and wrong, in every version, and holds each answer against [the model's](Model).
//!
//! It asks one thing at a time, when the cluster is at rest, and judges the answer when it is at rest again. If a leader changed in
//! between, nobody can say what was right: the exam ends there without a finding. An exam of fewer requests is the beginning of a longer one.

mod draw;

use tidelog_core::client::{CallId, Config, Failure, Input, Outcome};
use tidelog_core::kafka::{RequestHeader, ResponseBody, decode_request, encode_request};
use tidelog_core::rng::Rng;
use tidelog_properties::model::{Cluster, Exchange, Model};

use self::draw::{Question, Syllabus};
use super::raw_connections::Lines;
use crate::scenario::{SECOND, Scenario};
use crate::workload::program::{Program, WorkloadContext};
use crate::workload::shared_state::{MODEL_CHECK_CLIENT_ID, ModelCheckResult};

/// Microseconds until it looks again whether the cluster is at rest.
const LOOK_AGAIN: u64 = 5_000;
/// For so many it waits for that.
const REST_WITHIN: u64 = 10 * SECOND;
/// So often it asks again what a broker may not have heard yet, each time after a pause that is longer by so many microseconds.
const REPEATS_MAX: u64 = 12;
const REPEAT_AFTER: u64 = 50_000;

/// See the module.
#[derive(Debug)]
pub(super) struct Examiner {
    config: Config,
    rng: Rng,
    syllabus: Syllabus,
    lines: Lines<()>,
    /// None until the cluster was first at rest.
    model: Option<Model>,
    requests: u32,
    /// How many were answered rightly.
    passed: u32,
    /// The one that was not yet, when it was sent, and how often before.
    question: Option<Question>,
    sent: u64,
    repeats: u64,
    /// Its answer, until that is judged.
    exchange: Option<Exchange>,
    restless_since: Option<u64>,
    over: bool,
}

impl Examiner {
    pub(super) fn new(scenario: &Scenario, requests: u32, config: Config, mut rng: Rng) -> Self {
        Self {
            config,
            syllabus: Syllabus::new(scenario, &mut rng),
            rng,
            lines: Lines::named(MODEL_CHECK_CLIENT_ID),
            model: None,
            requests,
            passed: 0,
            question: None,
            sent: 0,
            repeats: 0,
            exchange: None,
            restless_since: None,
            over: false,
        }
    }

    /// Judges the last answer and asks on. Gives how the exam ended, if it did.
    fn go_on(&mut self, desk: &mut WorkloadContext<'_>) -> Option<ModelCheckResult> {
        let Some(cluster) = desk.shared.model_check.cluster.take() else {
            desk.wake = Some(desk.now + LOOK_AGAIN);
            let late = desk.now > *self.restless_since.get_or_insert(desk.now) + REST_WITHIN;
            return late.then_some(ModelCheckResult::Aborted("the cluster does not come to rest"));
        };
        if self.exchange.as_ref().is_some_and(|it| it.is_ahead_of(&cluster)) && desk.now < self.sent + REST_WITHIN {
            desk.wake = Some(desk.now + LOOK_AGAIN);
            return None;
        }
        self.restless_since = None;
        let model = self.model.get_or_insert_with(|| Model::new(cluster.clone()));
        if !is_steady(model.cluster(), &cluster) {
            return Some(ModelCheckResult::Aborted("a leader or the feature level has changed"));
        }
        if let Some(exchange) = self.exchange.take() {
            let away = cluster.topics.values().flat_map(|(_, all)| all).any(|it| it.replicas[0] != it.leader);
            match model.check(&exchange, cluster) {
                Ok(()) => (self.question, self.repeats, self.passed) = (None, 0, self.passed + 1),
                Err(unlike) if unlike.hearsay && self.repeats < REPEATS_MAX => {
                    self.repeats += 1;
                    desk.wake = Some(desk.now + self.repeats * REPEAT_AFTER);
                    return None;
                }
                Err(_) if away => return Some(ModelCheckResult::Aborted("a leader may be handing over")),
                Err(mut unlike) => {
                    unlike.violation.evidence.push(format!("it is request {} of the exam", self.passed + 1));
                    return Some(ModelCheckResult::Failed(unlike.violation));
                }
            }
        }
        if self.passed == self.requests {
            return Some(ModelCheckResult::Passed);
        }
        let question = self.question.get_or_insert_with(|| self.syllabus.draw(model, &mut self.rng));
        let conn = self.lines.to(question.node, &mut desk.net_effects);
        self.lines.send(conn, question.version, &question.body, (), &mut desk.net_effects);
        self.sent = desk.now;
        None
    }

    fn answered(&mut self, told: ResponseBody, now: u64) {
        let Question { node, version, body } = self.question.as_ref().expect("it asked");
        let header =
            RequestHeader { api_key: body.api_key(), api_version: *version, correlation_id: 0, client_id: None };
        let frame = encode_request(&header, body).concat().split_off(4);
        let request = decode_request(frame.into()).expect("its broker could read it");
        self.exchange = Some(Exchange { node: *node, request, told, took_ms: (now - self.sent) / 1_000 });
    }

    fn end(&mut self, grade: ModelCheckResult, desk: &mut WorkloadContext<'_>) {
        self.lines.all().into_iter().for_each(|conn| self.lines.cut(conn, &mut desk.net_effects));
        (self.over, desk.shared.model_check.result) = (true, Some(grade));
    }
}

/// Whether what is still there is led as it was, at the same feature level.
fn is_steady(before: &Cluster, after: &Cluster) -> bool {
    let mut topics = before.topics.iter();
    let same = topics.all(|(name, (_, placed))| after.topics.get(name).is_none_or(|(_, now)| now.starts_with(placed)));
    same && before.controller == after.controller && before.level == after.level
}

impl Program for Examiner {
    fn config(&self) -> Config {
        self.config.clone()
    }

    fn is_raw(&self) -> bool {
        true
    }

    fn wake(&mut self, desk: &mut WorkloadContext<'_>) {
        if !self.over
            && !self.lines.wait()
            && let Some(grade) = self.go_on(desk)
        {
            self.end(grade, desk);
        }
    }

    fn on_network_input(&mut self, input: Input, desk: &mut WorkloadContext<'_>) {
        if matches!(input, Input::Disconnected { .. }) && !self.over {
            return self.end(ModelCheckResult::Aborted("a connection has closed"), desk);
        }
        if let Some(((), told)) = self.lines.heard(input, &mut desk.net_effects).pop() {
            self.answered(told, desk.now);
            desk.wake = Some(desk.now + 1);
        }
    }

    fn completed(&mut self, call: CallId, _result: Result<Outcome, Failure>, _desk: &mut WorkloadContext<'_>) {
        panic!("nobody called {call:?}");
    }

    fn drain(&mut self) {}

    fn idle(&self) -> bool {
        self.over
    }

    fn waiting_for(&self) -> String {
        format!("the answer to request {} of {} of its exam", self.passed + 1, self.requests)
    }
}
