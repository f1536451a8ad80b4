//! Runs one Connect task: the connections of its Kafka clients, and a connector instance for each attempt.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use tidelog_config::ConfigError;
use tidelog_connect::builtin::{Builtin, Connector, ConnectorIo, File, Next, RetryPolicy};
use tidelog_connect::{FromTask, Settings, State, Task, TaskEffect, TaskInput, TaskSpec, ToTask};
use tidelog_mirror::MirrorConnector;
use tidelog_protocol::time::Instant;
use tidelog_rest::HttpClient;
use tidelog_spi::contract::{Class, FromConnector, ToConnector};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;

use super::file_access::FileAccess;
use super::files::Disk;
use super::mirror;
use super::plugin::{self, PluginConnector};
use super::registry::Registries;
use super::service::{Attempt, Launcher};
use crate::client::{Connections, Security, sleep};
use crate::clock::Clock;
use crate::host::run_blocking;
use crate::web::UreqClient;

/// The number of deliveries that a connector may be ahead of its task.
const REPLIES_MAX: usize = 4;

/// Limits the concurrent steps of connectors that use no network. Otherwise a thousand file sources would each get a
/// thread, and on a busy machine those would keep the worker from sending its heartbeats.
static LOCAL_STEPS: Semaphore = Semaphore::const_new(8);
/// A step that takes longer gives its permit up, so that an unresponsive disk does not stop the other connectors.
const PERMIT_TIME_MAX: std::time::Duration = std::time::Duration::from_secs(1);

/// Both ends of the channel on which a task receives messages from its worker.
pub(super) type Inbox = (mpsc::UnboundedSender<TaskInput>, mpsc::UnboundedReceiver<TaskInput>);

/// What a task may use.
pub(super) struct Rights {
    /// The settings for its connections to the brokers, or why they are invalid.
    pub(super) security: Result<Security, String>,
    pub(super) files: Option<Arc<FileAccess>>,
    /// The settings of its connector.
    pub(super) settings: Settings,
}

/// The file and the HTTP client available to a connector.
struct TaskIo {
    disk: Disk,
    timeouts: Option<RetryPolicy>,
    http: Option<UreqClient>,
}

impl ConnectorIo for TaskIo {
    fn file(&mut self) -> &mut dyn File {
        &mut self.disk
    }

    fn web(&mut self) -> &mut dyn HttpClient {
        let timeouts = self.timeouts.expect("a connector that sends HTTP requests configures their timeouts");
        self.http.get_or_insert_with(|| UreqClient::new(timeouts.connect, timeouts.answer))
    }
}

/// The connector instance of one attempt. Dropping it stops the connector and kills a plugin's process, but cannot
/// interrupt a blocking call of a built-in connector.
struct Runtime {
    attempt: u32,
    outbox: mpsc::UnboundedSender<ToConnector>,
    replies: mpsc::Receiver<Vec<FromConnector>>,
    /// `None` if a service runs the connector. That stops when `outbox` is dropped.
    task: Option<JoinHandle<()>>,
}

impl Drop for Runtime {
    fn drop(&mut self) {
        self.task.iter().for_each(JoinHandle::abort);
    }
}

/// Runs a task until it stops. `clock` is the worker's, which its leases refer to. `notify` sends the task's
/// messages to the worker.
pub(super) async fn run(
    spec: TaskSpec,
    rights: Rights,
    clock: Clock,
    launcher: Option<Launcher>,
    (outbox, mut inbox): Inbox,
    notify: impl Fn(FromTask),
) {
    let Rights { security, files, settings } = rights;
    let files = files.filter(|files| files.confines(&settings));
    if let Some(files) = files.clone() {
        let is_sink = spec.builtin.is_sink();
        if let Some((key, why)) = run_blocking(move || files.violations(&settings, is_sink).pop()).await {
            return report_failure(ConfigError::named(&key, &why), &mut inbox, notify).await;
        }
    }
    let security = match security {
        Ok(security) => security,
        Err(why) => return report_failure(why, &mut inbox, notify).await,
    };
    let (builtin, client) = (spec.builtin.clone(), (spec.client.clone(), security.clone()));
    let (mut task, mut connections) = (Task::new(spec), Connections::new(move |_| security.clone()));
    let (mut runtime, mut wake): (Option<Runtime>, Option<Instant>) = (None, None);
    let mut registries = Registries::new(outbox);
    loop {
        let wait = wake.map(|at| clock.until(at));
        let input = tokio::select! {
            biased;
            input = inbox.recv() => input.expect("the channel stays open, because `registries` has a sender"),
            Some(input) = next_replies(runtime.as_mut()) => input,
            input = connections.next() => TaskInput::Net(input),
            () = sleep(wait) => {
                wake = None;
                TaskInput::Wake
            }
        };
        let mut effects = Vec::new();
        let stepped = catch_unwind(AssertUnwindSafe(|| task.step(clock.now(), input, &mut effects)));
        if stepped.is_err() {
            drop(runtime);
            let why = "the task panicked: this is a bug in tidelog, see the worker's log".to_owned();
            return report_failure(why, &mut inbox, notify).await;
        }
        for effect in effects {
            match effect {
                TaskEffect::WakeAt(at) => wake = Some(at),
                TaskEffect::Launch { attempt } => {
                    runtime = Some(launch(attempt, &builtin, &client, files.clone(), launcher.as_ref()))
                }
                TaskEffect::Connector { attempt, message } => {
                    let runtime = runtime.as_ref().filter(|runtime| runtime.attempt == attempt);
                    let _ = runtime.map(|runtime| runtime.outbox.send(message));
                }
                TaskEffect::Kill { attempt } => drop(runtime.take_if(|runtime| runtime.attempt == attempt)),
                TaskEffect::Net(effect) => connections.execute(effect),
                TaskEffect::Registry { attempt, id, endpoint, request } => {
                    registries.send(attempt, id, endpoint, request)
                }
                TaskEffect::Worker(message) => {
                    let ends = message == FromTask::Stopped;
                    notify(message);
                    if ends {
                        return;
                    }
                }
            }
        }
    }
}

async fn next_replies(runtime: Option<&mut Runtime>) -> Option<TaskInput> {
    let Runtime { attempt, replies, .. } = runtime?;
    Some(TaskInput::Connector { attempt: *attempt, said: replies.recv().await? })
}

/// Reports a task that cannot run as failed, then ignores all input until the worker stops it.
async fn report_failure(why: String, inbox: &mut mpsc::UnboundedReceiver<TaskInput>, notify: impl Fn(FromTask)) {
    notify(FromTask::Is(State::Failed { why }));
    while let Some(input) = inbox.recv().await {
        if let TaskInput::Worker(ToTask::Stop { .. }) = input {
            return notify(FromTask::Stopped);
        }
    }
}

fn launch(
    attempt: u32,
    builtin: &Builtin,
    client: &(tidelog_client::Config, Security),
    files: Option<Arc<FileAccess>>,
    launcher: Option<&Launcher>,
) -> Runtime {
    let ((outbox, inbox), (sender, replies)) = (mpsc::unbounded_channel(), mpsc::channel(REPLIES_MAX));
    let channels = Attempt { client: client.0.clone(), security: client.1.clone(), inbox, replies: sender };
    let unlaunched = match launcher {
        Some(launcher) => launcher(builtin, channels),
        None => Some(channels),
    };
    Runtime { attempt, outbox, replies, task: unlaunched.map(|channels| spawn(builtin, files, channels)) }
}

fn spawn(
    builtin: &Builtin,
    files: Option<Arc<FileAccess>>,
    Attempt { client, security, inbox, replies: sender }: Attempt,
) -> JoinHandle<()> {
    if let Some(connector) = builtin.downcast_ref::<PluginConnector>() {
        tokio::spawn(plugin::run(connector.clone(), inbox, sender))
    } else if let Some(connector) = builtin.downcast_ref::<MirrorConnector>() {
        tokio::spawn(mirror::run(connector.clone(), (client, security), inbox, sender))
    } else {
        let io = TaskIo { disk: Disk::new(builtin.file(), files), timeouts: builtin.retry_policy(), http: None };
        tokio::spawn(work((builtin.start(), io), inbox, sender))
    }
}

/// Steps a connector on the blocking thread pool whenever it has input or work to do.
async fn work(
    (mut connector, mut io): (Connector, TaskIo),
    mut inbox: mpsc::UnboundedReceiver<ToConnector>,
    replies: mpsc::Sender<Vec<FromConnector>>,
) {
    let mut next = Next::Listen;
    loop {
        let mut inputs = Vec::new();
        match next {
            Next::Work => {}
            Next::Listen => inputs.extend(inbox.recv().await),
            Next::Look(pause) => {
                let wait = std::time::Duration::from_micros(pause.as_micros());
                inputs.extend(tokio::time::timeout(wait, inbox.recv()).await.ok().flatten());
            }
            Next::End => return,
        }
        while let Ok(more) = inbox.try_recv() {
            inputs.push(more);
        }
        // HTTP requests mostly wait, and must not hold up the connectors of other tasks.
        let permit = if io.timeouts.is_none() { LOCAL_STEPS.acquire().await.ok() } else { None };
        let mut step = tokio::task::spawn_blocking(move || {
            let mut outputs = Vec::new();
            let next = connector.step(&mut io, inputs, &mut outputs);
            (connector, io, next, outputs)
        });
        let finished = tokio::time::timeout(PERMIT_TIME_MAX, &mut step).await;
        drop(permit);
        let result = if let Ok(result) = finished { result } else { step.await };
        let (stepped, used, then, outputs) = match result {
            Ok(stepped) => stepped,
            Err(error) if error.is_panic() => {
                let why = "the connector panicked: this is a bug in tidelog, see the worker's log".to_owned();
                return drop(replies.send(vec![FromConnector::Failed { class: Class::Bug, why }]).await);
            }
            // The runtime is shutting down.
            Err(_) => return,
        };
        (connector, io, next) = (stepped, used, then);
        if !outputs.is_empty() && replies.send(outputs).await.is_err() {
            return;
        }
    }
}
