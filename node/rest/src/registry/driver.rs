//! Feeds inputs to the registry and executes its effects.

use std::collections::BTreeMap;

use tidelog_registry::{Call, Effect, Input, Registry, Status};
use tidelog_rest::service::Response;
use tidelog_service::client::{Connections, Security, sleep};
use tidelog_service::clock::Clock;
use tidelog_service::host::run_blocking;
use tidelog_service::{info, warn};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::metrics::Metrics;
use crate::{QUEUED_CALLS_MAX, Reservation};

/// Where the response to a call goes.
pub(super) struct Responder {
    sender: oneshot::Sender<Response>,
    /// The memory of the body stays reserved until then, even if the client disconnects.
    _memory: Reservation,
}

/// Passes calls to the driver.
#[derive(Clone)]
pub(super) struct Handle(mpsc::Sender<(Call, Responder)>);

impl Handle {
    /// Also returns the requests for [`run`].
    pub(super) fn new() -> (Self, mpsc::Receiver<(Call, Responder)>) {
        let (sender, requests) = mpsc::channel(QUEUED_CALLS_MAX);
        (Self(sender), requests)
    }

    /// Returns an error only if the driver has ended, so that the result of the call is unknown.
    pub(super) async fn submit(&self, call: Call, memory: Reservation) -> Result<Response, Response> {
        let (sender, response) = oneshot::channel();
        let _ = self.0.send((call, Responder { sender, _memory: memory })).await;
        response.await.map_err(|_| Response::error(500, "The schema registry has failed; see its log."))
    }
}

/// Reports the registry as not loaded if its thread panics.
struct Published<'a>(&'a Metrics);

impl Drop for Published<'_> {
    fn drop(&mut self) {
        self.0.set_status(Status::default());
    }
}

pub(super) async fn run(
    mut registry: Registry,
    security: Security,
    mut requests: mpsc::Receiver<(Call, Responder)>,
    metrics: &Metrics,
) {
    let clock = Clock::start();
    let published = Published(metrics);
    let mut connections = Connections::new(move |_| security.clone());
    let mut responders: BTreeMap<u64, Responder> = BTreeMap::new();
    let mut jobs = JoinSet::new();
    let mut last_id = 0;
    let mut wake = None;
    let mut effects = Vec::new();
    let mut input = Input::Wake;
    loop {
        let now = clock.now();
        registry.step(now, input, &mut effects);
        while let Some(job) = registry.take_job(now) {
            jobs.spawn(run_blocking(|| job.run()));
        }
        published.0.set_status(registry.status());
        for effect in effects.drain(..) {
            match effect {
                Effect::WakeAt(at) => wake = Some(at),
                Effect::Net(effect) => connections.execute(effect),
                // The client may have disconnected.
                Effect::Respond(id, response) => _ = responders.remove(&id).map(|it| it.sender.send(response)),
                Effect::Note(text) => info!("{text}"),
                Effect::Warning(text) => warn!("{text}"),
            }
        }
        input = tokio::select! {
            event = connections.next() => Input::Net(event),
            Some(done) = jobs.join_next() => Input::Finished(done.expect("no job panics")),
            Some((call, responder)) = requests.recv() => {
                last_id += 1;
                responders.insert(last_id, responder);
                Input::Request(last_id, call)
            }
            () = sleep(wake.map(|at| clock.until(at))) => {
                wake = None;
                Input::Wake
            }
        };
    }
}
