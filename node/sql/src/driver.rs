//! Feeds inputs to the service and executes its effects.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use tidelog_connect::shared::SharedResponse;
use tidelog_rest::service::SERVER_LOGIN;
use tidelog_rest_server::{CallerConnections, SWEEP_INTERVAL};
use tidelog_service::caller::{Access, Action};
use tidelog_service::client::Security;
use tidelog_service::clock::Clock;
use tidelog_service::host::random;
use tidelog_service::http;
use tidelog_service::{error, info, warn};
use tidelog_sql::catalog::Catalog;
use tidelog_sql::engine::Store;
use tidelog_sql_service::{Audit, Effect, HttpRequest, Input, Service, Settings, Stores};
use tidelog_worker::connect::SharedHandle;
use tokio::sync::{Semaphore, mpsc, watch};

use crate::exchange::{Message, Output, Pending};
use crate::metrics::{Metrics, Values};
use crate::neighbors::Clients;
use crate::store::StateDir;
use crate::task::wait_or_yield;

const METRICS_INTERVAL: Duration = Duration::from_secs(1);
/// Busy queries continue after this many other inputs at the latest.
const INPUTS_PER_WAKE_MAX: u32 = 100;
const HTTP_REQUESTS_MAX: usize = 16;

impl Stores for StateDir {
    fn temporary(&mut self) -> Box<dyn Store> {
        Box::new(Self::temporary(self))
    }
}

/// The resources that a driver needs, and keeps if the service starts again.
pub(crate) struct Resources {
    pub(crate) settings: Settings,
    pub(crate) security: Security,
    pub(crate) access: Access,
    pub(crate) state_dir: StateDir,
    pub(crate) worker: SharedHandle,
    pub(crate) worker_failure: Arc<OnceLock<String>>,
    /// Passes the catalog on to the persistent queries.
    pub(crate) catalog: watch::Sender<Arc<Catalog>>,
    pub(crate) neighbors: Arc<Clients>,
    pub(crate) metrics: Metrics,
    pub(crate) connections_max: usize,
}

/// Runs the service. A panic fails the requests in progress, and persistent queries continue.
pub(crate) async fn run(resources: Resources, mut messages: mpsc::UnboundedReceiver<Message>) {
    loop {
        Driver::new(&resources).run(&mut messages).await;
        error!("the SQL server has ended all its requests because of a bug in tidelog, and continues with new ones");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Waits for the port and the brokers, neither of which may keep the other waiting. Cancel safe.
async fn next_message(messages: &mut mpsc::UnboundedReceiver<Message>, connections: &mut CallerConnections) -> Message {
    tokio::select! {
        Some(message) = messages.recv() => message,
        event = connections.next() => Message::Input(Input::Net(event)),
    }
}

struct Driver<'a> {
    resources: &'a Resources,
    service: Service,
    connections: CallerConnections,
    /// The results of the work that this driver has started.
    results: (mpsc::UnboundedSender<Input>, mpsc::UnboundedReceiver<Input>),
    requests: BTreeMap<u64, Box<Pending>>,
    http_turns: Arc<Semaphore>,
    values: Values,
    measured: Instant,
    swept: Instant,
}

impl<'a> Driver<'a> {
    fn new(resources: &'a Resources) -> Self {
        let mut settings = resources.settings.clone();
        settings.client.seed = u64::from_ne_bytes(random());
        let mut connections = CallerConnections::new(resources.connections_max);
        connections.add_login(SERVER_LOGIN, &resources.security);
        Self {
            resources,
            service: Service::new(settings, Box::new(resources.state_dir.clone())),
            connections,
            results: mpsc::unbounded_channel(),
            requests: BTreeMap::new(),
            http_turns: Arc::new(Semaphore::new(HTTP_REQUESTS_MAX)),
            values: Values::default(),
            measured: Instant::now(),
            swept: Instant::now(),
        }
    }

    /// Returns if the service panics.
    async fn run(mut self, messages: &mut mpsc::UnboundedReceiver<Message>) {
        let clock = Clock::start();
        let mut input = Input::Wake;
        let mut wake = None;
        let mut inputs_since_wake = 0;
        let mut effects = Vec::new();
        loop {
            inputs_since_wake += 1;
            if matches!(input, Input::Wake) {
                wake = None;
                inputs_since_wake = 0;
            }
            if catch_unwind(AssertUnwindSafe(|| self.service.step(clock.now(), input, &mut effects))).is_err() {
                return;
            }
            // Other threads act on the effects at once, and must then find the catalog and the metrics current.
            let catalog = self.service.cluster().catalog();
            self.resources
                .catalog
                .send_if_modified(|known| !Arc::ptr_eq(&std::mem::replace(known, catalog.clone()), catalog));
            self.measure();
            for effect in effects.drain(..) {
                match effect {
                    Effect::WakeAt(at) => wake = Some(at),
                    effect => self.execute(effect),
                }
            }
            self.sweep();
            let wait = wake.map(|at| clock.until(at));
            let is_overdue = inputs_since_wake >= INPUTS_PER_WAKE_MAX;
            input = tokio::select! {
                biased;
                () = std::future::ready(()), if is_overdue => Input::Wake,
                Some(input) = self.results.1.recv() => input,
                message = next_message(messages, &mut self.connections) => self.accept(message),
                () = wait_or_yield(wait) => Input::Wake,
            };
        }
    }

    fn accept(&mut self, message: Message) -> Input {
        match message {
            Message::Input(input) => input,
            Message::Request(id, call, pending, _permit) => {
                let caller = pending.login.caller.clone();
                self.connections.add_login(caller.login, &pending.login.security);
                self.requests.insert(id, pending);
                Input::Request(id, caller, call)
            }
        }
    }

    fn execute(&mut self, effect: Effect) {
        match effect {
            Effect::WakeAt(_) => {}
            Effect::Net(login, effect) => self.connections.execute(login, effect),
            Effect::Worker(id, request) => {
                if let Some(why) = self.resources.worker_failure.get() {
                    return drop(self.results.0.send(Input::Worker(id, SharedResponse::Failed(why.clone()))));
                }
                let worker = self.resources.worker.clone();
                let results = self.results.0.clone();
                tokio::spawn(async move { results.send(Input::Worker(id, worker.request(request).await)).is_ok() });
            }
            Effect::Http { id, origin, request } => self.send_http(id, origin, request),
            Effect::Respond(id, response) => self.pass_on(id, Output::Whole(response)),
            Effect::Begin(id, content_type) => self.pass_on(id, Output::Begin(content_type)),
            Effect::Chunk(id, frames) => self.pass_on(id, Output::Chunk(frames)),
            Effect::Read(id) => self.pass_on(id, Output::Read),
            Effect::End(id) => self.pass_on(id, Output::End),
            Effect::Audit(id, audit) => self.audit(id, audit),
            Effect::Note(text) => info!("{text}"),
        }
    }

    fn pass_on(&mut self, id: u64, output: Output) {
        let is_last = matches!(output, Output::Whole(_) | Output::End);
        // The caller may have disconnected.
        let _ = self.requests.get(&id).map(|pending| pending.outputs.send(output));
        if is_last {
            self.requests.remove(&id);
        }
    }

    fn send_http(&self, id: u64, origin: Option<u64>, request: HttpRequest) {
        let mut headers = Vec::new();
        if let Some(pending) = origin.and_then(|origin| self.requests.get(&origin)) {
            // The worker checks the password itself, also that of a caller who is anonymous here.
            headers.extend(pending.login.authorization.clone());
            headers.extend(pending.login.forwarding.clone());
        }
        let neighbors = Arc::clone(&self.resources.neighbors);
        let turns = Arc::clone(&self.http_turns);
        let results = self.results.0.clone();
        tokio::spawn(async move {
            let _turn = turns.acquire().await;
            let result = tokio::task::spawn_blocking(move || neighbors.send(request, headers)).await;
            let _ = results.send(Input::Http(id, result.unwrap_or_else(|error| Err(error.to_string()))));
        });
    }

    fn audit(&self, id: u64, audit: Audit) {
        let Some(caller) = self.requests.get(&id).map(|pending| &pending.login.audited) else { return };
        let action = |operation, resource_type, resource| Action {
            api: "Sql",
            operation,
            resource_type,
            resource,
            detail: String::new(),
        };
        let access = &self.resources.access;
        match audit {
            Audit::Denied { operation, topic: Some(topic) } => {
                access.denied(caller, &action(operation, "Topic", topic))
            }
            Audit::Denied { operation, topic: None } => {
                access.denied(caller, &action(operation, "Cluster", "kafka-cluster".to_owned()));
            }
            Audit::Change { command_id, status } => {
                access
                    .begin_change(caller.clone(), action("Alter", "SqlCatalog", command_id))
                    .finish(http::status(status));
            }
        }
    }

    fn measure(&mut self) {
        self.values.service = self.service.status();
        if self.measured.elapsed() >= METRICS_INTERVAL {
            self.measured = Instant::now();
            self.values.queries = self.service.own_queries().collect();
        }
        self.resources.metrics.set_status(self.values.clone());
    }

    fn sweep(&mut self) {
        if self.swept.elapsed() < SWEEP_INTERVAL {
            return;
        }
        self.swept = Instant::now();
        let used: BTreeSet<u64> = self.service.logins().chain([SERVER_LOGIN]).collect();
        self.connections.retain_logins(&used);
        if self.values.service.is_ready {
            let state_dir = self.resources.state_dir.clone();
            let cluster = self.service.cluster().clone();
            tokio::task::spawn_blocking(move || state_dir.remove_unused(&cluster));
        }
        if let Some(limit) = self.connections.take_exceeded_limit() {
            warn!(
                "requests to the SQL server wait, because it has its maximum of {limit} connections to brokers: end \
                 push queries, raise the open file limit, or run more servers"
            );
        }
    }
}
