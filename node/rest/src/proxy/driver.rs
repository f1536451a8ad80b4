//! Feeds inputs to the proxy and executes its effects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use tidelog_proxy::{Call, Effect, Input, Proxy, error_response};
use tidelog_rest::service::Response;
use tidelog_service::client::sleep;
use tidelog_service::clock::Clock;
use tidelog_service::{info, warn};
use tokio::sync::{mpsc, oneshot};

use super::deliveries::{Deliveries, Delivery};
use super::metrics::Metrics;
use super::registry::Registry;
use crate::{CallerConnections, Login, QUEUED_CALLS_MAX, Reservation, SWEEP_INTERVAL};

struct Submitted {
    id: u64,
    login: Arc<Login>,
    call: Call,
    responder: oneshot::Sender<Response>,
    /// The proxy bounds the memory of the calls that it has taken.
    _memory: Reservation,
}

/// Passes calls to the driver.
pub(super) struct Handle {
    requests: mpsc::Sender<Submitted>,
    deliveries: Arc<Deliveries>,
    last_id: AtomicU64,
}

impl Handle {
    pub(super) fn submit(
        &self,
        login: &Arc<Login>,
        call: Call,
        memory: Reservation,
    ) -> (impl Future<Output = Response> + use<>, Option<Delivery>) {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed);
        let delivery = call.fetched_instance().map(|instance| self.deliveries.begin(id, &login.caller.user, instance));
        let (responder, response) = oneshot::channel();
        let submitted = Submitted { id, login: Arc::clone(login), call, responder, _memory: memory };
        let requests = self.requests.clone();
        let response = async move {
            let _ = requests.send(submitted).await;
            response.await.unwrap_or_else(|_| error_response(500, "The REST proxy has failed; see its log."))
        };
        (response, delivery)
    }
}

pub(super) struct Driver {
    proxy: Proxy,
    registry: Registry,
    connections: CallerConnections,
    requests: mpsc::Receiver<Submitted>,
    inputs: mpsc::UnboundedReceiver<Input>,
    input_sender: mpsc::UnboundedSender<Input>,
    responders: BTreeMap<u64, oneshot::Sender<Response>>,
    /// The latest request with each login number, for whose sender the proxy asks the registry.
    logins: BTreeMap<u64, Arc<Login>>,
    swept: Instant,
}

impl Driver {
    pub(super) fn new(proxy: Proxy, registry: Registry, connections_max: usize) -> (Handle, Self) {
        let (request_sender, requests) = mpsc::channel(QUEUED_CALLS_MAX);
        let (input_sender, inputs) = mpsc::unbounded_channel();
        let deliveries = Arc::new(Deliveries::new(input_sender.clone()));
        let handle = Handle { requests: request_sender, deliveries, last_id: AtomicU64::new(0) };
        let driver = Self {
            proxy,
            registry,
            connections: CallerConnections::new(connections_max),
            requests,
            inputs,
            input_sender,
            responders: BTreeMap::new(),
            logins: BTreeMap::new(),
            swept: Instant::now(),
        };
        (handle, driver)
    }

    pub(super) async fn run(mut self, metrics: &Metrics) {
        let clock = Clock::start();
        let mut wake = None;
        let mut effects = Vec::new();
        let mut received: Option<Submitted> = None;
        loop {
            // A failed delivery must reach the proxy before the fetch that its caller has sent since. The port's thread
            // may send both at any time, so `inputs` is checked after a request has been received.
            let input = if let Ok(input) = self.inputs.try_recv() {
                input
            } else if let Some(Submitted { id, login, call, responder, .. }) = received.take() {
                if call.is_fetch() && responder.is_closed() {
                    continue;
                }
                let caller = login.caller.clone();
                self.responders.insert(id, responder);
                self.connections.add_login(caller.login, &login.security);
                self.logins.insert(caller.login, login);
                Input::Request(id, caller, call)
            } else {
                tokio::select! {
                    Some(input) = self.inputs.recv() => input,
                    event = self.connections.next() => Input::Net(event),
                    Some(request) = self.requests.recv() => {
                        received = Some(request);
                        continue;
                    }
                    () = sleep(wake.map(|at| clock.until(at))) => {
                        wake = None;
                        Input::Wake
                    }
                }
            };
            self.proxy.step(clock.now(), input, &mut effects);
            metrics.set_status(self.proxy.status());
            for effect in effects.drain(..) {
                match effect {
                    Effect::WakeAt(at) => wake = Some(at),
                    Effect::Net(login, effect) => self.connections.execute(login, effect),
                    Effect::Registry { id, login, request } => {
                        self.registry.send(id, request, &self.logins[&login], self.input_sender.clone());
                    }
                    // The caller may have disconnected.
                    Effect::Respond(id, response) => _ = self.responders.remove(&id).map(|it| it.send(response)),
                    Effect::Note(text) => info!("{text}"),
                }
            }
            self.sweep();
        }
    }

    fn sweep(&mut self) {
        if self.swept.elapsed() < SWEEP_INTERVAL {
            return;
        }
        self.swept = Instant::now();
        let used: BTreeSet<u64> = self.proxy.logins().collect();
        self.logins.retain(|login, _| used.contains(login));
        self.connections.retain_logins(&used);
        if let Some(limit) = self.connections.take_exceeded_limit() {
            warn!(
                "requests to the REST proxy wait, because it has its maximum of {limit} connections to brokers: \
                 delete consumer instances, raise the open file limit, or run more proxies"
            );
        }
    }
}
