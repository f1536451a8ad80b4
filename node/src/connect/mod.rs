//! Hosts the sans-IO Connect worker: runs its tasks, connections and REST API, and stores its source offsets.
//!
//! A connector that blocks on I/O delays only its own task. This module does not interpret task messages or offsets.

mod config_files;
mod files;
mod http;
mod loggers;
mod providers;
mod task;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use tidelog_core::connect::builtin::Secret;
use tidelog_core::connect::{
    ConnectorConfig, FromTask, Listener, RestResponse, TargetState, TaskId, TaskInput, Worker, WorkerConfig,
    WorkerEffect, WorkerInput, is_java, sidecar_path,
};
use tokio::runtime::{self, Runtime};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tracing::{info, warn};

pub(crate) use self::config_files::{ConnectorFile, STATE_KEY, parse_connector, read_connector};
use crate::client::{Connections, sleep};
use crate::clock::Clock;
use crate::host::random;
use crate::http_guard::Guard;
use crate::metrics::worker::{Scrapes, WorkerScraper};

/// The worker setting that names the host under which clients reach the REST API.
const ADVERTISED_HOST: &str = "rest.advertised.host.name";

/// The validated configuration of a worker and its initial connectors.
pub struct Plan {
    file: PathBuf,
    config: WorkerConfig,
    connectors: Vec<(ConnectorConfig, TargetState)>,
    /// The host names that REST requests may use, besides those that are always allowed.
    http_hosts: Vec<String>,
}

impl Plan {
    /// Reads the configuration files of a worker and its connectors.
    ///
    /// # Errors
    ///
    /// Returns a message for the user if a file is unreadable or invalid, or if two connectors have the same name.
    pub fn read(file: &Path, connectors: &[PathBuf]) -> Result<Self, String> {
        let in_file = |file: &Path, why: String| format!("{}: {why}", file.display());
        let (mut config, settings) = config_files::read_worker(file)?;
        let http_hosts = settings.get(ADVERTISED_HOST).map(str::to_owned).into_iter().collect();
        let mut known = Vec::new();
        for file in connectors {
            let (settings, target) = read_connector(file)?;
            config.providers.set_values(providers::look_up(settings.references(&config.providers)));
            let (connector, notes) =
                ConnectorConfig::read(&settings, &config.providers).map_err(|why| in_file(file, why))?;
            notes.iter().for_each(|note| warn!("{note}"));
            if known.iter().any(|(before, _): &(ConnectorConfig, _)| before.name == connector.name) {
                let why = format!("connector {} is also defined in another file: rename one of them", connector.name);
                return Err(in_file(file, why));
            }
            known.push((connector, target));
        }
        Ok(Self { file: file.to_owned(), config, connectors: known, http_hosts })
    }

    /// The bootstrap servers, as host and port.
    pub fn bootstrap(&mut self) -> &mut Vec<(String, u16)> {
        &mut self.config.bootstrap
    }

    /// Lets requests to the REST API use these names in their `Host` header.
    pub(crate) fn allow_http_hosts(&mut self, hosts: impl IntoIterator<Item = String>) {
        self.http_hosts.extend(hosts);
    }

    /// Stores source offsets in `file`, unless the configuration sets `offset.storage.file.filename`.
    pub fn set_default_offsets_file(&mut self, file: &Path) {
        self.config.offsets_file.get_or_insert_with(|| file.to_string_lossy().into_owned());
    }

    #[doc(hidden)]
    #[deprecated(note = "use `set_default_offsets_file`")]
    pub fn keep_positions(&mut self, file: &Path) {
        self.set_default_offsets_file(file);
    }

    /// Binds the REST listener and returns it with the worker's ID. If `listeners` is not set and the default port is
    /// unavailable, the worker runs without a REST API.
    fn listen(&self) -> Result<(Option<TcpListener>, String), String> {
        let Listener { host, port, is_default, .. } = &self.config.listener;
        match http::bind(host, *port) {
            Ok(bound) => {
                let name = bound.local_addr().map_or_else(|_| format!("{host}:{port}"), |address| address.to_string());
                info!("the REST API is listening on http://{name}");
                Ok((Some(bound), name))
            }
            Err(error) if *is_default => {
                info!(
                    "running without a REST API: could not listen on {host}:{port} ({error}); choose another \
                     port with listeners=http://HOST:PORT"
                );
                Ok((None, format!("process {}", std::process::id())))
            }
            Err(error) => {
                let hint = "choose another address with listeners=http://HOST:PORT";
                Err(format!("{}: could not listen on {host}:{port} ({error}): {hint}", self.file.display()))
            }
        }
    }

    /// Locks and loads the offsets file, binds the REST listener, and creates the worker.
    ///
    /// # Errors
    ///
    /// Returns a message for the user if the offsets file is not configured, locked or unreadable, or if the configured
    /// listener cannot be bound.
    pub fn prepare(self) -> Result<Prepared, String> {
        let Some(named) = self.config.offsets_file.as_ref().map(PathBuf::from) else {
            let why = "no file is configured for source offsets: add offset.storage.file.filename=...";
            return Err(format!("{}: {why}", self.file.display()));
        };
        let lock = lock(&named)?;
        let (file, known) = load_offsets(&named).map_err(|error| {
            let hint = "set offset.storage.file.filename to another file";
            format!("could not read {} ({error}): {hint}", named.display())
        })?;
        let (rest, name) = self.listen()?;
        let client = self.config.client(u64::from_ne_bytes(random()));
        let worker = Worker::new(&self.config, &self.connectors, &known, &client, &name)
            .map_err(|why| format!("{}: {why}", file.display()))?;
        let Listener { host, account, .. } = self.config.listener;
        let rest = rest.map(|bound| {
            let hosts = self.http_hosts.into_iter().chain([host]).collect();
            let guard = Guard::new(bound.local_addr().ok(), account.map(|Secret(account)| account), hosts);
            (bound, guard)
        });
        let (scraper, scrapes) = WorkerScraper::new();
        Ok(Prepared { worker, file, rest, scraper, scrapes, _lock: lock })
    }
}

/// A worker that is ready to run.
pub struct Prepared {
    worker: Worker,
    file: PathBuf,
    rest: Option<(TcpListener, Guard)>,
    pub(crate) scraper: WorkerScraper,
    scrapes: Scrapes,
    /// Keeps other workers from using the offsets file.
    _lock: Option<File>,
}

impl Prepared {
    /// Runs the worker until `stop` completes and the worker has shut down.
    pub async fn run(self, stop: impl Future<Output = ()>) {
        let (outbox, inbox) = mpsc::unbounded_channel();
        let (request_sender, requests) = mpsc::unbounded_channel();
        let serve = |(bound, guard)| tokio::spawn(http::serve(bound, request_sender.clone(), self.scraper, guard));
        let rest = self.rest.map(serve);
        let host = Host {
            worker: self.worker,
            clock: Clock::start(),
            wake: None,
            tasks: Vec::new(),
            file: self.file,
            connections: Connections::new(),
            inbox,
            outbox,
            requests,
            scrapes: self.scrapes,
            pending_responses: BTreeMap::new(),
            last_request_id: 0,
        };
        host.run(stop).await;
        rest.inspect(JoinHandle::abort);
        // This sender kept the request channel open, even without a REST API.
        drop(request_sender);
    }

    /// Runs the worker on its own threads, until [`EmbeddedWorker::end`] is called or the handle is dropped.
    ///
    /// # Errors
    ///
    /// Fails if the runtime cannot be created.
    pub fn start(self) -> io::Result<EmbeddedWorker> {
        let runtime = runtime::Builder::new_multi_thread().enable_all().thread_name("connect").build()?;
        let ((stop, stop_requested), (done_sender, ended)) = (oneshot::channel::<()>(), oneshot::channel());
        runtime.spawn(async move {
            self.run(async { drop(stop_requested.await) }).await;
            // The handle may have been dropped.
            let _ = done_sender.send(());
        });
        Ok(EmbeddedWorker { runtime: Some(runtime), stop: Some(stop), ended })
    }
}

/// A handle to a worker that runs in the same process as a broker.
pub struct EmbeddedWorker {
    /// `None` only during drop.
    runtime: Option<Runtime>,
    stop: Option<oneshot::Sender<()>>,
    ended: oneshot::Receiver<()>,
}

#[doc(hidden)]
pub use EmbeddedWorker as Companion;

impl Drop for EmbeddedWorker {
    fn drop(&mut self) {
        // Do not wait for blocking threads: a connector may be stuck on an unresponsive disk.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl EmbeddedWorker {
    /// Shuts the worker down gracefully and waits for it.
    pub async fn end(mut self) {
        drop(self.stop.take());
        let _ = (&mut self.ended).await;
    }
}

/// Returns the path of the offsets file to write, and the stored offsets.
///
/// An offsets file from Apache Kafka's worker is never modified. Its offsets are imported until a separate file next to
/// it has newer ones.
fn load_offsets(named: &Path) -> io::Result<(PathBuf, Vec<u8>)> {
    let read = |path: &Path| match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        // A killed worker may have left offsets that are not durable, and a source may discard everything before them.
        Ok(bytes) if !bytes.is_empty() => {
            if let Err(error) = File::open(path).and_then(|file| file.sync_data()).and_then(|()| sync_directory(path)) {
                warn!("could not sync {} ({error}): a power loss may undo its last offsets", path.display());
            }
            Ok(bytes)
        }
        read => read,
    };
    let known = read(named)?;
    if !is_java(&known) {
        return Ok((named.to_owned(), known));
    }
    let own = PathBuf::from(sidecar_path(&named.to_string_lossy()));
    let newer = read(&own)?;
    Ok((own, if newer.is_empty() { known } else { newer }))
}

/// Locks the offsets file for this process. The lock is on a separate file, because the offsets file is sometimes
/// replaced by a rename.
fn lock(offsets_file: &Path) -> Result<Option<File>, String> {
    let (name, hint) = (offsets_file.display(), "set offset.storage.file.filename to another file");
    let beside = PathBuf::from(format!("{name}.lock"));
    match OpenOptions::new().write(true).create(true).truncate(false).open(&beside) {
        // Other errors are ignored, because some file systems do not support locks.
        Ok(opened) if flock(&opened, FlockOperation::NonBlockingLockExclusive) != Err(Errno::WOULDBLOCK) => {
            Ok(Some(opened))
        }
        Ok(_) => Err(format!("another worker has locked {name}: stop that worker, or {hint}")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            Err(format!("the directory of {name} does not exist: create it, or {hint}"))
        }
        // Not fatal: a worker without source connectors stores no offsets.
        Err(error) => {
            warn!("could not write {} ({error}): source offsets will not be saved", beside.display());
            Ok(None)
        }
    }
}

/// Appends to the offsets file, or replaces it atomically if `anew` is set, and syncs it.
fn save(file: &Path, bytes: &[u8], anew: bool) -> io::Result<()> {
    if !anew {
        let mut file = OpenOptions::new().append(true).open(file)?;
        file.write_all(bytes)?;
        return file.sync_data();
    }
    let new = PathBuf::from(format!("{}.new", file.display()));
    let mut written = File::create(&new)?;
    written.write_all(bytes)?;
    written.sync_all()?;
    fs::rename(&new, file)?;
    sync_directory(file)
}

/// Syncs the directory that contains `file`.
fn sync_directory(file: &Path) -> io::Result<()> {
    let directory = file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(directory)?.sync_all()
}

/// A running worker and its I/O resources.
struct Host {
    worker: Worker,
    clock: Clock,
    wake: Option<tidelog_core::time::Instant>,
    tasks: Vec<(TaskId, mpsc::UnboundedSender<TaskInput>)>,
    file: PathBuf,
    connections: Connections,
    inbox: mpsc::UnboundedReceiver<WorkerInput>,
    outbox: mpsc::UnboundedSender<WorkerInput>,
    requests: mpsc::UnboundedReceiver<http::PendingRequest>,
    scrapes: Scrapes,
    /// The response channels of the pending REST requests, by request ID.
    pending_responses: BTreeMap<u64, oneshot::Sender<RestResponse>>,
    last_request_id: u64,
}

impl Host {
    async fn run(mut self, stop: impl Future<Output = ()>) {
        let mut stop = std::pin::pin!(stop);
        let mut stopping = false;
        let mut input = WorkerInput::Begin;
        while self.step(input) {
            let wait = self.wake.map(|at| self.clock.until(at));
            input = tokio::select! {
                biased;
                () = &mut stop, if !stopping => {
                    stopping = true;
                    WorkerInput::Stop
                }
                input = self.inbox.recv() => input.expect("the channel stays open, because `outbox` is a sender"),
                input = self.connections.next() => WorkerInput::Net(input),
                Some((request, responder)) = self.requests.recv() => {
                    self.last_request_id += 1;
                    self.pending_responses.insert(self.last_request_id, responder);
                    let is_write = request.method != "GET";
                    let needed = if is_write { self.worker.references(&request.body) } else { BTreeSet::new() };
                    let found = providers::look_up(needed);
                    WorkerInput::Ask { id: self.last_request_id, request, found }
                }
                Some(reply) = self.scrapes.recv() => {
                    // The scrape may have timed out.
                    let _ = reply.send(self.worker.task_statuses());
                    WorkerInput::Wake
                }
                () = sleep(wait) => {
                    self.wake = None;
                    WorkerInput::Wake
                }
            };
        }
    }

    /// Steps the worker and executes its effects. Returns false once the worker has halted.
    fn step(&mut self, input: WorkerInput) -> bool {
        let mut effects = Vec::new();
        self.worker.step(self.clock.now(), input, &mut effects);
        for effect in effects {
            match effect {
                WorkerEffect::WakeAt(at) => self.wake = Some(at),
                WorkerEffect::Start(spec) => {
                    let (sender, receiver) = mpsc::unbounded_channel();
                    let (id, outbox) = (spec.id.clone(), self.outbox.clone());
                    let notify = move |message: FromTask| {
                        // Fails only after the worker has shut down.
                        let _ = outbox.send(WorkerInput::Task(id.clone(), message));
                    };
                    self.tasks.retain(|(task, _)| *task != spec.id);
                    self.tasks.push((spec.id.clone(), sender.clone()));
                    tokio::spawn(task::run(*spec, (sender, receiver), notify));
                }
                WorkerEffect::Task(id, message) => {
                    if let Some((_, task)) = self.tasks.iter().find(|(task, _)| *task == id) {
                        // Fails only if the task has already stopped.
                        let _ = task.send(TaskInput::Worker(message));
                    }
                }
                WorkerEffect::Save { bytes, anew } => {
                    let (file, outbox) = (self.file.clone(), self.outbox.clone());
                    tokio::task::spawn_blocking(move || {
                        let saved = save(&file, &bytes, anew);
                        let saved = saved.map_err(|error| {
                            format!(
                                "{} ({error}): check the free disk space and the file's permissions",
                                file.display()
                            )
                        });
                        let _ = outbox.send(WorkerInput::Saved(saved));
                    });
                }
                WorkerEffect::Net(effect) => self.connections.execute(effect),
                WorkerEffect::Note(text) => info!("{text}"),
                WorkerEffect::Warning(text) => warn!("{text}"),
                WorkerEffect::Answer { id, answer } => {
                    let responder = self.pending_responses.remove(&id);
                    // The HTTP client may have disconnected.
                    let _ = responder.map(|responder| responder.send(answer));
                }
                WorkerEffect::Halt => return false,
            }
        }
        true
    }
}
