//! The REST client. It sends requests to random workers and records them for the linearizability checker.

use std::collections::{BTreeMap, VecDeque};

use serde_json::{Value as Json, json};
use tidelog_connect::{RestRequest, RestResponse};
use tidelog_properties::Subject;
use tidelog_properties::connect::{ConfigRequest, ConfigResponse, RequestId, TargetState};
use tidelog_protocol::rng::Rng;

use super::connectors::Role;
use super::settings::{self, IDLE, SINK, SOURCE, Setup};
use super::workers::Workers;
use super::{around, task, worker_name};
use crate::scenario::SECOND;
use crate::workload::history::ConnectEvent;
use crate::workload::program::WorkloadContext;

/// The most random requests that one worker has to answer. More would only slow down the checker.
const PENDING_MAX: usize = 3;
/// The longest time between two requests of a burst, and between two of the script, in microseconds.
const BURST_GAP_MAX: u64 = 30_000;
const SCRIPT_GAP_MAX: u64 = SECOND / 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Call {
    Config(&'static str, ConfigRequest),
    /// Restarts all tasks of a connector, or only the first.
    Restart {
        connector: &'static str,
        all_tasks: bool,
    },
    /// Reads the configs and the statuses of all connectors.
    Survey,
    /// The same from one worker, which may respond without asking the brokers.
    SurveyOf(usize),
}

impl Call {
    /// Adds to the timeline what a worker does with the call.
    fn log(self, worker: usize, action: &str, cx: &mut WorkloadContext<'_>) {
        let (connector, request) = match self {
            Self::Config(connector, request) => (connector, request.to_string()),
            Self::Restart { connector, .. } => (connector, "restart tasks".to_owned()),
            Self::Survey | Self::SurveyOf(_) => return,
        };
        let text = format!("{} {action} the request to {request} of {connector}", worker_name(worker));
        cx.recorder
            .connect_event(ConnectEvent::new(false, text).on(worker).about(Subject::Connector(connector.to_owned())));
    }

    /// Returns the class that a worker needs for the call. Without it, a worker can neither validate nor show a config.
    fn needed_class(self) -> Option<Role> {
        use ConfigRequest::{Create, Patch, Put, ReadConfig};
        match self {
            Self::Config(name, Create(_) | Put(_) | Patch(_) | ReadConfig) => Some(settings::role(name)),
            Self::Survey | Self::SurveyOf(_) => Some(Role::Idle),
            Self::Config(..) | Self::Restart { .. } => None,
        }
    }

    fn is_config_write(self) -> bool {
        matches!(self, Self::Config(_, request) if request.is_write())
    }
}

#[derive(Debug)]
struct Pending {
    call: Call,
    worker: usize,
    recorded: Option<RequestId>,
    is_scripted: bool,
}

/// The tasks that a worker lists, as [`task::describe`] describes them.
#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) configured: Vec<String>,
    pub(super) running: Vec<String>,
    pub(super) reports: Vec<TaskReport>,
}

/// The status of one task.
#[derive(Debug)]
pub(super) struct TaskReport {
    pub(super) task: String,
    pub(super) state: String,
    pub(super) worker: String,
    pub(super) trace: String,
}

#[derive(Debug)]
pub(super) struct RestClient {
    setup: Setup,
    rng: Rng,
    /// The source of request ids and of unique values for settings.
    counter: u64,
    pending: BTreeMap<u64, Pending>,
    /// Calls that are sent one at a time, each until it gets a definite response.
    script: VecDeque<Call>,
    script_at: u64,
    pipeline_at: u64,
    /// The time of the next request of a burst, its connector, and the number of requests that the burst has left.
    burst: (u64, &'static str, u64),
    pub(super) survey: Option<Survey>,
    /// A worker that gets only the requests which name it.
    pub(super) avoided: Option<usize>,
    /// When a write last ended with an unknown outcome.
    pub(super) lost_request_at: Option<u64>,
}

pub(super) fn target_state(name: &Json) -> Option<TargetState> {
    match name.as_str()? {
        "RUNNING" | "STARTED" => Some(TargetState::Started),
        "PAUSED" => Some(TargetState::Paused),
        "STOPPED" => Some(TargetState::Stopped),
        _ => None,
    }
}

impl RestClient {
    pub(super) fn new(setup: &Setup, rng: Rng) -> Self {
        let mut client = Self {
            setup: setup.clone(),
            rng,
            counter: 0,
            pending: BTreeMap::new(),
            script: VecDeque::new(),
            script_at: 0,
            pipeline_at: 4 * SECOND,
            burst: (2 * SECOND, IDLE[0], 0),
            survey: None,
            avoided: None,
            lost_request_at: None,
        };
        [SOURCE, SINK].into_iter().for_each(|connector| client.create(connector));
        client
    }

    /// Returns a new value for a setting. The task count follows from it, so it is random as well as unique.
    pub(super) fn value(&mut self) -> u64 {
        self.counter += 1;
        self.counter * 6 + self.rng.below(6)
    }

    /// Appends a call to the script.
    pub(super) fn enqueue(&mut self, call: Call) {
        self.script.push_back(call);
    }

    /// Has the script create a connector, unless it exists.
    pub(super) fn create(&mut self, connector: &'static str) {
        let config = [self.value(); 2];
        self.enqueue(Call::Config(connector, ConfigRequest::Create(config)));
    }

    pub(super) fn resume(&mut self, connector: &'static str) {
        self.enqueue(Call::Config(connector, ConfigRequest::SetState(TargetState::Started)));
    }

    pub(super) fn is_idle(&self) -> bool {
        self.pending.is_empty() && self.script.is_empty()
    }

    /// Returns when the next request of the script, for the pipeline, and of a burst is due.
    fn times(&self) -> [Option<u64>; 3] {
        let is_script_ready = !self.script.is_empty() && self.pending.values().all(|pending| !pending.is_scripted);
        let random = |at: u64, interval: u64| (interval > 0 && at < self.setup.faults_end).then_some(at);
        let spec = &self.setup.spec;
        [
            is_script_ready.then_some(self.script_at),
            random(self.pipeline_at, spec.pipeline_requests),
            random(self.burst.0, spec.request_bursts),
        ]
    }

    pub(super) fn next_request(&self) -> Option<u64> {
        self.times().into_iter().flatten().min()
    }

    /// Sends the requests that are due.
    pub(super) fn send_due(&mut self, workers: &mut Workers, cx: &mut WorkloadContext<'_>) {
        let [script, pipeline, burst] = self.times().map(|at| at.is_some_and(|at| at <= cx.now));
        if script {
            self.script_at = cx.now + SCRIPT_GAP_MAX;
            self.send(self.script[0], true, workers, cx);
        }
        if pipeline {
            self.pipeline_at = cx.now + around(self.setup.spec.pipeline_requests, &mut self.rng);
            let connector = if self.rng.per_mille(700) { SOURCE } else { SINK };
            let call = self.draw(connector);
            // The pipeline must run most of the time.
            match call {
                Call::Config(_, ConfigRequest::Delete) => self.create(connector),
                Call::Config(_, ConfigRequest::SetState(TargetState::Paused | TargetState::Stopped)) => {
                    self.resume(connector)
                }
                _ => {}
            }
            self.script_at = self.script_at.max(cx.now + self.rng.below(SECOND));
            self.send(call, false, workers, cx);
        }
        if burst {
            let (_, connector, left) = self.burst;
            self.burst = match left {
                0 => {
                    let at = cx.now + around(self.setup.spec.request_bursts, &mut self.rng);
                    (at, IDLE[self.rng.below(2) as usize], self.rng.between(1, 5))
                }
                _ => (cx.now + self.rng.below(BURST_GAP_MAX), connector, left - 1),
            };
            let call = self.draw(connector);
            self.send(call, false, workers, cx);
        }
    }

    fn draw(&mut self, connector: &'static str) -> Call {
        let value = self.value();
        let request = match self.rng.below(20) {
            0 | 1 => ConfigRequest::Create([value; 2]),
            2 | 3 => ConfigRequest::Put([value; 2]),
            4..=8 => ConfigRequest::Patch([Some(value), None]),
            9 | 10 => ConfigRequest::Patch([None, Some(value)]),
            11 => ConfigRequest::Delete,
            12 => ConfigRequest::SetState(TargetState::Paused),
            13 => ConfigRequest::SetState(TargetState::Stopped),
            14 => ConfigRequest::SetState(TargetState::Started),
            15 | 16 => ConfigRequest::ReadConfig,
            17 => ConfigRequest::ReadState,
            _ => return Call::Restart { connector, all_tasks: self.rng.per_mille(500) },
        };
        Call::Config(connector, request)
    }

    /// Sends a request to a random worker. Does nothing if no worker can take it.
    fn send(&mut self, call: Call, is_scripted: bool, workers: &mut Workers, cx: &mut WorkloadContext<'_>) {
        let mut candidates = workers.running();
        candidates.retain(|worker| call.needed_class().is_none_or(|role| self.setup.has_class(*worker, role)));
        candidates.retain(|worker| self.pending.values().filter(|it| it.worker == *worker).count() < PENDING_MAX);
        candidates.retain(|worker| match call {
            Call::SurveyOf(named) => *worker == named,
            _ => Some(*worker) != self.avoided,
        });
        let Some(&worker) = self.rng.pick(&candidates) else { return };
        let recorded = match call {
            Call::Config(connector, request) => {
                Some(cx.recorder.workers().configs.sent(connector, &worker_name(worker), request, cx.now))
            }
            Call::Restart { .. } | Call::Survey | Call::SurveyOf(_) => None,
        };
        self.counter += 1;
        self.pending.insert(self.counter, Pending { call, worker, recorded, is_scripted });
        call.log(worker, "receives", cx);
        workers.process(worker).expect("the worker is running").submit(cx.now, self.counter, self.encode(call));
    }

    fn encode(&self, call: Call) -> RestRequest {
        let (method, path, body) = match call {
            Call::Survey | Call::SurveyOf(_) => ("GET", "?expand=info&expand=status".to_owned(), None),
            Call::Restart { connector, all_tasks: true } => {
                ("POST", format!("/{connector}/restart?includeTasks=true"), None)
            }
            Call::Restart { connector, all_tasks: false } => ("POST", format!("/{connector}/tasks/0/restart"), None),
            Call::Config(name, request) => match request {
                ConfigRequest::Create(config) => {
                    ("POST", String::new(), Some(json!({ "name": name, "config": self.setup.connector(name, config) })))
                }
                ConfigRequest::Put(config) => {
                    ("PUT", format!("/{name}/config"), Some(json!(self.setup.connector(name, config))))
                }
                ConfigRequest::Patch(values) => {
                    ("PATCH", format!("/{name}/config"), Some(json!(settings::changes(name, values))))
                }
                ConfigRequest::Delete => ("DELETE", format!("/{name}"), None),
                ConfigRequest::SetState(TargetState::Paused) => ("PUT", format!("/{name}/pause"), None),
                ConfigRequest::SetState(TargetState::Stopped) => ("PUT", format!("/{name}/stop"), None),
                ConfigRequest::SetState(_) => ("PUT", format!("/{name}/resume"), None),
                ConfigRequest::ReadState => ("GET", format!("/{name}/status"), None),
                _ => ("GET", format!("/{name}/config"), None),
            },
        };
        let (path, query) = path.split_once('?').unwrap_or((&path, ""));
        let body = body.map(|body| body.to_string()).unwrap_or_default().into();
        RestRequest { method: method.to_owned(), path: format!("/connectors{path}"), query: query.to_owned(), body }
    }

    /// Gives up on the requests to a worker whose process has ended. Their outcome stays unknown.
    pub(super) fn on_exit(&mut self, worker: usize, cx: &mut WorkloadContext<'_>) {
        for (id, pending) in std::mem::take(&mut self.pending) {
            if pending.worker == worker {
                self.on_lost(pending.call, cx);
            } else {
                self.pending.insert(id, pending);
            }
        }
    }

    fn on_lost(&mut self, call: Call, cx: &mut WorkloadContext<'_>) {
        if call.is_config_write() {
            self.lost_request_at = Some(cx.now);
            cx.shared.workers.situations.insert("rest_outcome_unknown");
        }
    }

    /// Handles a response.
    ///
    /// # Errors
    ///
    /// Describes a response that the request cannot have.
    pub(super) fn on_response(
        &mut self,
        id: u64,
        response: &RestResponse,
        is_stale: bool,
        cx: &mut WorkloadContext<'_>,
    ) -> Result<(), String> {
        let Pending { call, worker, recorded, is_scripted } =
            self.pending.remove(&id).ok_or("answered a request twice")?;
        call.log(worker, &format!("responds with status {} to", response.code), cx);
        let body = response.body.as_ref().unwrap_or(&Json::Null);
        let unexpected = || format!("answered {call:?} with status {}: {body}", response.code);
        let message = body["message"].as_str().unwrap_or_default();
        let is_write = call.is_config_write();
        match (call, response.code) {
            _ if is_stale && is_write => return Err(unexpected()),
            _ if is_stale && !matches!(call, Call::SurveyOf(_)) => {
                cx.shared.workers.situations.insert("rest_read_stale");
                return Ok(());
            }
            (_, 500) if message.contains("was not applied") => {
                recorded.into_iter().for_each(|id| cx.recorder.workers().configs.not_applied(id));
                return Ok(());
            }
            (_, 500) if is_write && !message.contains("may still be applied") => return Err(unexpected()),
            (_, 500 | 503) => {
                self.on_lost(call, cx);
                return Ok(());
            }
            // The connector was replaced after the worker had validated the patch.
            (Call::Config(_, ConfigRequest::Patch(_)), 409) => {
                recorded.into_iter().for_each(|id| cx.recorder.workers().configs.not_applied(id));
                return Ok(());
            }
            // While no member of the group has a connector's class, its status does not show its target state.
            (Call::Config(_, ConfigRequest::ReadState), 200)
                if self.setup.spec.missing_class && body["connector"]["state"] == "UNASSIGNED" => {}
            (Call::Config(_, request), code) => {
                let decoded = decode(request, code, body).ok_or_else(unexpected)?;
                recorded.into_iter().for_each(|id| cx.recorder.workers().configs.answered(id, decoded, cx.now));
            }
            (Call::Restart { .. }, 202 | 204 | 404) => {}
            (Call::Survey | Call::SurveyOf(_), 200) => self.survey = Some(decode_survey(body).ok_or_else(unexpected)?),
            (Call::Restart { .. } | Call::Survey | Call::SurveyOf(_), _) => return Err(unexpected()),
        }
        if is_scripted {
            self.script.pop_front();
            self.script_at = cx.now + self.rng.below(SCRIPT_GAP_MAX);
        }
        Ok(())
    }
}

fn decode(request: ConfigRequest, code: u16, body: &Json) -> Option<ConfigResponse> {
    Some(match (request, code) {
        (_, 404) => ConfigResponse::NotFound,
        (ConfigRequest::Create(_), 409) => ConfigResponse::Exists,
        (ConfigRequest::Create(_) | ConfigRequest::Put(_), 201) => ConfigResponse::Created,
        (ConfigRequest::Put(_), 200) | (ConfigRequest::Delete | ConfigRequest::SetState(_), 202 | 204) => {
            ConfigResponse::Done
        }
        (ConfigRequest::Patch(_), 200) => ConfigResponse::Config(settings::parse_config(&body["config"])?),
        (ConfigRequest::ReadConfig, 200) => ConfigResponse::Config(settings::parse_config(body)?),
        (ConfigRequest::ReadState, 200) => ConfigResponse::State(target_state(&body["connector"]["state"])?),
        _ => return None,
    })
}

fn decode_survey(body: &Json) -> Option<Survey> {
    let mut survey = Survey::default();
    for (name, connector) in body.as_object()? {
        let config = settings::parse_config(&connector["info"]["config"])?;
        let count = settings::task_count(name, config[0]);
        survey.configured.extend((0..count).map(|index| task::describe(name, index, config)));
        for status in connector["status"]["tasks"].as_array()? {
            let task = task::describe(name, status["id"].as_u64()?, config);
            let [state, worker, trace] =
                ["state", "worker_id", "trace"].map(|key| status[key].as_str().unwrap_or_default().to_owned());
            survey.running.extend((state == "RUNNING").then(|| task.clone()));
            survey.reports.push(TaskReport { task, state, worker, trace });
        }
    }
    Some(survey)
}
