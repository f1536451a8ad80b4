//! Checks a connector's paths, and runs a plugin's own `validate` and `check_offset` in a short-lived process, before a
//! REST request reaches the worker. A check that is slow or crashes affects only its request.

use std::sync::Arc;
use std::time::Duration;

use tidelog_connect::{ExternalCheck, Finding, RestRequest, RestResponse, SourceOffsets};
use tidelog_sdk::protocol::{FromPlugin, ToPlugin};
use tidelog_spi::contract::FromConnector;
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::class::PluginConnector;
use super::connection::{Connection, Event, unexpected};
use super::failure::Failure;
use super::log::clip;
use crate::connect::file_access::FileAccess;
use crate::host::run_blocking;

/// The most checks that run at once.
const PROCESSES_MAX: usize = 8;
/// Includes the wait for a free slot.
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);
/// The most errors that one validation reports.
const ERRORS_MAX: usize = 100;

type Query = (RestRequest, oneshot::Sender<Option<ExternalCheck>>);
/// Requests whose check, if any, the worker must name.
pub(in crate::connect) type CheckQueries = mpsc::UnboundedReceiver<Query>;

/// Runs the checks of one worker's REST API.
#[derive(Clone, Debug)]
pub(in crate::connect) struct Checker {
    queries: mpsc::UnboundedSender<Query>,
    slots: Arc<Semaphore>,
    files: Option<Arc<FileAccess>>,
}

impl Checker {
    pub(in crate::connect) fn new(files: Option<Arc<FileAccess>>) -> (Self, CheckQueries) {
        let (queries, receiver) = mpsc::unbounded_channel();
        (Self { queries, slots: Arc::new(Semaphore::new(PROCESSES_MAX)), files }, receiver)
    }

    /// Passes a request to `submit`, unless its connector rejects it.
    pub(in crate::connect) async fn handle<F: Future<Output = RestResponse>>(
        &self,
        request: RestRequest,
        submit: impl FnOnce(RestRequest) -> F,
    ) -> RestResponse {
        let Some(check) = self.required(&request).await else { return submit(request).await };
        let violations = self.violations(&check).await;
        // A plugin may open its files in order to validate them.
        let finding = match check.connector().downcast_ref() {
            Some(connector) if violations.is_empty() => self.run(connector, check.offsets()).await,
            _ => Finding::Settings(violations),
        };
        match check.admit(request, &finding) {
            Ok(request) => {
                let mut response = submit(request).await;
                check.amend(&mut response, &finding);
                response
            }
            Err(rejection) => rejection,
        }
    }

    async fn violations(&self, check: &ExternalCheck) -> Vec<(String, String)> {
        let Some(files) = self.files.clone() else { return Vec::new() };
        let (settings, is_sink) = (check.settings().clone(), check.connector().is_sink());
        run_blocking(move || files.violations(&settings, is_sink)).await
    }

    async fn required(&self, request: &RestRequest) -> Option<ExternalCheck> {
        if request.body.is_empty() {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        self.queries.send((request.clone(), sender)).ok()?;
        receiver.await.ok()?
    }

    async fn run(&self, connector: &PluginConnector, offsets: Option<&SourceOffsets>) -> Finding {
        let class = &connector.declared().class;
        let check = async {
            let _slot = self.slots.acquire().await;
            // The plugin's lines are not logged, because they may contain the values of config providers.
            ask(connector, offsets, drop).await
        };
        match tokio::time::timeout(CHECK_TIMEOUT, check).await {
            Ok(Ok(finding)) => finding,
            Ok(Err(failure)) => Finding::Failed(format!("{class} could not check the request: {failure}")),
            Err(_) => Finding::Failed(format!(
                "{class} has not checked the request within {} s, and nothing was changed: try again",
                CHECK_TIMEOUT.as_secs()
            )),
        }
    }
}

/// Starts the plugin to check `offsets`, or without them the connector's config. `log` receives the plugin's lines.
pub async fn ask(
    connector: &PluginConnector,
    offsets: Option<&SourceOffsets>,
    mut log: impl FnMut(FromConnector),
) -> Result<Finding, Failure> {
    let mut connection = Connection::start(connector)?;
    let (class, config) = (&connector.declared().class, &*connector.config);
    let text = |text: String| clip(connector.redact(text));
    let Some(offsets) = offsets else {
        let mut config = config.clone();
        // The worker reports a missing key itself. An SDK would report only that, and not the other mistakes.
        for key in connector.declared().keys.iter().filter(|key| key.required && key.default.is_none()) {
            config.entry(key.name.clone()).or_default();
        }
        connection.send(&ToPlugin::Validate { class: class.clone(), config }, &[]);
        return match reply(&mut connection, &mut log).await? {
            FromPlugin::Validated { errors } => {
                let errors = errors.into_iter().take(ERRORS_MAX).map(|error| (text(error.key), text(error.message)));
                Ok(Finding::Settings(errors.collect()))
            }
            other => Err(unexpected(&other)),
        };
    };
    let mut checked = Vec::new();
    for (partition, offset) in offsets.iter().cloned() {
        connection
            .send(&ToPlugin::CheckOffset { class: class.clone(), config: config.clone(), partition, offset }, &[]);
        match reply(&mut connection, &mut log).await? {
            FromPlugin::OffsetChecked { error: Some(why), .. } => return Ok(Finding::InvalidOffset(text(why))),
            FromPlugin::OffsetChecked { offset: Some(offset), .. } => checked.push(offset),
            other => return Err(unexpected(&other)),
        }
    }
    Ok(Finding::Offsets(checked))
}

async fn reply(connection: &mut Connection, log: &mut impl FnMut(FromConnector)) -> Result<FromPlugin, Failure> {
    loop {
        match connection.next(true).await? {
            Event::Message(FromPlugin::Hello { .. } | FromPlugin::Pong { .. }, _) => {}
            Event::Message(message, _) => return Ok(message),
            Event::Line(line) => log(line),
        }
    }
}
