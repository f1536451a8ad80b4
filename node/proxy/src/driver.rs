//! Feeds inputs to the proxy and executes its effects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tidelog_client as client;
use tidelog_proxy::{Call, Effect, Input, Proxy, Response};
use tidelog_service::client::{Connections, Security, sleep};
use tidelog_service::clock::Clock;
use tidelog_service::rest::Reservation;
use tidelog_service::{info, warn};
use tokio::sync::{mpsc, oneshot};

use crate::deliveries::{Deliveries, Delivery};
use crate::logins::Login;
use crate::metrics::Metrics;
use crate::registry::Registry;

/// How often unused credentials are dropped, and a shortage of files is logged.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

struct Submitted {
    id: u64,
    login: Arc<Login>,
    call: Call,
    responder: oneshot::Sender<Response>,
    /// The proxy bounds the memory of the calls that it has taken.
    _memory: Reservation,
}

/// Passes calls to the driver.
pub(crate) struct Handle {
    requests: mpsc::UnboundedSender<Submitted>,
    deliveries: Arc<Deliveries>,
    last_id: AtomicU64,
}

impl Handle {
    pub(crate) fn submit(
        &self,
        login: &Arc<Login>,
        call: Call,
        memory: Reservation,
    ) -> (impl Future<Output = Response> + use<>, Option<Delivery>) {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed);
        let delivery = call.fetched_instance().map(|instance| self.deliveries.begin(id, &login.caller.user, instance));
        let (responder, response) = oneshot::channel();
        let _ = self.requests.send(Submitted { id, login: Arc::clone(login), call, responder, _memory: memory });
        (
            async {
                response.await.unwrap_or_else(|_| Response::error(500, "The REST proxy has failed; see its log."))
            },
            delivery,
        )
    }
}

pub(crate) struct Driver {
    proxy: Proxy,
    registry: Registry,
    connections: Connections,
    connections_max: usize,
    requests: mpsc::UnboundedReceiver<Submitted>,
    inputs: mpsc::UnboundedReceiver<Input>,
    input_sender: mpsc::UnboundedSender<Input>,
    responders: BTreeMap<u64, oneshot::Sender<Response>>,
    logins: BTreeMap<u64, Arc<Login>>,
    swept: Instant,
    is_short_of_files: bool,
}

impl Driver {
    pub(crate) fn new(proxy: Proxy, registry: Registry, connections_max: usize) -> (Handle, Self) {
        let (request_sender, requests) = mpsc::unbounded_channel();
        let (input_sender, inputs) = mpsc::unbounded_channel();
        let deliveries = Arc::new(Deliveries::new(input_sender.clone()));
        let handle = Handle { requests: request_sender, deliveries, last_id: AtomicU64::new(0) };
        let driver = Self {
            proxy,
            registry,
            connections: Connections::new(|_| Security::default()),
            connections_max,
            requests,
            inputs,
            input_sender,
            responders: BTreeMap::new(),
            logins: BTreeMap::new(),
            swept: Instant::now(),
            is_short_of_files: false,
        };
        (handle, driver)
    }

    pub(crate) async fn run(mut self, metrics: &Metrics) {
        let clock = Clock::start();
        let mut wake = None;
        let mut effects = Vec::new();
        loop {
            // A failed delivery must reach the proxy before the fetch that its caller has sent since.
            let input = tokio::select! {
                biased;
                Some(input) = self.inputs.recv() => input,
                event = self.connections.next() => Input::Net(event),
                Some(request) = self.requests.recv() => {
                    let Submitted { id, login, call, responder, .. } = request;
                    if call.is_fetch() && responder.is_closed() {
                        continue;
                    }
                    let caller = login.caller.clone();
                    self.responders.insert(id, responder);
                    self.logins.insert(caller.login, login);
                    Input::Request(id, caller, call)
                }
                () = sleep(wake.map(|at| clock.until(at))) => {
                    wake = None;
                    Input::Wake
                }
            };
            self.proxy.step(clock.now(), input, &mut effects);
            metrics.set_status(self.proxy.status());
            for effect in effects.drain(..) {
                match effect {
                    Effect::WakeAt(at) => wake = Some(at),
                    Effect::Net(login, effect) => self.execute(login, effect),
                    Effect::Registry { id, login, request } => {
                        self.registry.send(
                            id,
                            request,
                            self.logins[&login].registry_headers.clone(),
                            self.input_sender.clone(),
                        );
                    }
                    // The caller may have disconnected.
                    Effect::Respond(id, response) => _ = self.responders.remove(&id).map(|it| it.send(response)),
                    Effect::Note(text) => info!("{text}"),
                }
            }
            self.sweep();
        }
    }

    fn execute(&mut self, login: u64, effect: client::Effect) {
        match effect {
            client::Effect::Connect { conn, .. } if self.connections.count() >= self.connections_max => {
                self.is_short_of_files = true;
                let _ = self.input_sender.send(Input::Net(client::Input::Disconnected { conn }));
            }
            client::Effect::Connect { conn, host, port } => {
                self.connections.connect_as(self.logins[&login].security.clone(), conn, host, port);
            }
            effect => self.connections.execute(effect),
        }
    }

    fn sweep(&mut self) {
        if self.swept.elapsed() < SWEEP_INTERVAL {
            return;
        }
        self.swept = Instant::now();
        let used: BTreeSet<u64> = self.proxy.logins().collect();
        self.logins.retain(|login, _| used.contains(login));
        if std::mem::take(&mut self.is_short_of_files) {
            warn!(
                "requests to the REST proxy wait, because it has its maximum of {} connections to brokers: delete \
                 consumer instances, raise the open file limit, or run more proxies",
                self.connections_max
            );
        }
    }
}
