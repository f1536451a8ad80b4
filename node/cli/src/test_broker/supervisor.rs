//! Starts and replaces the cluster's process, and passes the requests of the control API on to it.
//!
//! The child is this program with the same arguments. Its stdin is a socket, on which it gets one line of JSON for each
//! request and sends one for each response, in order. Its first line reports that it is ready. It stops at the end of
//! its input, and ignores signals.

use std::collections::VecDeque;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, TcpListener};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Instant;
use std::{env, fs};

use serde_json::{Value as Json, json};
use tidelog_rest_server::Endpoint;
use tidelog_service::http::{Guard, Handler, Request, Response, StatusCode};
use tokio::sync::oneshot;

use super::layout::Layout;
use super::ports::{Handover, LOOPBACK, Reservations};
use super::{TestBrokerArgs, clients};
use crate::error::CommandError;
use crate::temporary::{self, Dependent, Directory, POLL_INTERVAL, STOP_TIMEOUT, Stop, StopWatcher};

const BODY_BYTES_MAX: usize = 2_048;
/// With the limit on bodies, the requests that wait for the child fit into the buffer of its socket.
const CONNECTIONS_MAX: usize = 32;

/// Receives a response as `[STATUS, BODY]`.
type Reply = oneshot::Sender<Json>;

enum Event {
    /// A request as `[METHOD, PATH, BODY]`.
    Request(Json, Reply),
    /// A line of the child with this number of resets, or `None` if it has exited.
    Line(u32, Option<Json>),
}

pub(super) struct Supervisor {
    /// The keys and the values of the JSON line.
    pub(super) values: Vec<(String, String)>,
    cluster: ClusterProcess,
    handover: Handover,
    events: (Sender<Event>, Receiver<Event>),
    watcher: StopWatcher,
    _reservations: Reservations,
    pub(super) directory: Directory,
}

struct ClusterProcess {
    child: Child,
    socket: UnixStream,
    /// The requests that the child has not responded to.
    waiting: VecDeque<(Json, Reply)>,
    is_ready: bool,
    has_exited: bool,
}

impl ClusterProcess {
    fn start(directory: &Directory, handover: &Handover, events: Sender<Event>) -> Result<Self, CommandError> {
        let start = || {
            let (socket, child_socket) = UnixStream::pair()?;
            // Linux can run a program whose file a build has replaced.
            let running = Path::new("/proc/self/exe");
            let mut command = Command::new(if running.exists() { running.into() } else { env::current_exe()? });
            command.args(env::args_os().skip(1)).envs(handover.variables()).stdin(OwnedFd::from(child_socket));
            command.arg0(env::args_os().next().unwrap_or_default());
            let lines = BufReader::new(socket.try_clone()?).lines();
            Ok((directory.spawn_dependent(Dependent::Cluster, command, false)?, socket, lines))
        };
        let explain = |error: io::Error| format!("could not start the brokers' process ({error}): check the limits");
        let (child, socket, lines) = start().map_err(explain)?;
        let resets = handover.resets;
        let read = move || {
            for line in lines.map_while(Result::ok) {
                let _ = events.send(Event::Line(resets, serde_json::from_slice(line.as_bytes()).ok()));
            }
            let _ = events.send(Event::Line(resets, None));
        };
        temporary::spawn("cluster", Box::new(read))?;
        Ok(Self { child, socket, waiting: VecDeque::new(), is_ready: false, has_exited: false })
    }

    fn send(&mut self, request: Json, reply: Reply) {
        if writeln!(self.socket, "{request}").is_ok() {
            self.waiting.push_back((request, reply));
        }
    }

    /// Ends the process unless it is exiting by itself. Returns its exit code if it has one.
    fn kill(&mut self, directory: &Directory) -> Option<i32> {
        if !std::mem::replace(&mut self.has_exited, true) {
            let _ = self.child.kill();
        }
        let status = self.child.wait();
        directory.forget_dependent(Dependent::Cluster);
        self.waiting.clear();
        status.ok()?.code()
    }
}

impl Supervisor {
    pub(super) fn start(args: &TestBrokerArgs) -> Result<Self, CommandError> {
        let watcher = StopWatcher::new(!args.outlive_parent)?;
        let directory = Directory::new("tidelog-test-broker-")?;
        let mut reservations = Reservations::default();
        let mut reserve = |host: &str, port, setting: &str| reservations.reserve(host, port, setting);
        let layout = Layout::new(args, directory.path(), &mut reserve)?;
        let events = mpsc::channel();
        let control_url = serve(events.0.clone())?;
        reservations.finish();
        let values = clients::prepare(args, &layout, directory.path(), &control_url)?;
        for (index, file) in args.files.iter().enumerate().filter(|(_, file)| is_pipe(file)) {
            let mut bytes = Vec::new();
            let read = fs::File::open(file).and_then(|pipe| pipe.take(64 << 20).read_to_end(&mut bytes));
            read.map_err(|error| format!("could not read {} ({error}): check the path after --file", file.display()))?;
            temporary::write_file(&copy_of_pipe(directory.path(), index), &bytes)?;
        }
        let handover = Handover { resets: 0, ports: reservations.ports.clone(), directory: directory.path().into() };
        let cluster = ClusterProcess::start(&directory, &handover, events.0.clone())?;
        Ok(Self { values, cluster, handover, events, watcher, _reservations: reservations, directory })
    }

    /// Waits until the cluster is ready, or returns the reason to stop that came first.
    pub(super) fn wait_ready(&mut self) -> Option<Stop> {
        loop {
            let stop = self.poll();
            if stop.is_some() || self.cluster.is_ready {
                return stop;
            }
        }
    }

    /// Handles the next event, if one comes soon. Returns each signal once, and the other reasons to stop every time.
    pub(super) fn poll(&mut self) -> Option<Stop> {
        match self.events.1.recv_timeout(POLL_INTERVAL) {
            Ok(Event::Request(request, reply)) => {
                if is_reset(&request) {
                    self.reset();
                }
                self.cluster.send(request, reply);
            }
            Ok(Event::Line(resets, Some(response))) if resets == self.handover.resets => {
                if std::mem::replace(&mut self.cluster.is_ready, true) {
                    self.cluster.waiting.pop_front().map(|(_, reply)| reply.send(response));
                }
            }
            Ok(Event::Line(resets, None)) if resets == self.handover.resets => self.cluster.has_exited = true,
            Ok(Event::Line(..)) | Err(_) => {}
        }
        self.watcher.poll().or(self.cluster.has_exited.then_some(Stop::BrokerFailed))
    }

    fn reset(&mut self) {
        // It has failed, which must not go unnoticed.
        if self.cluster.has_exited {
            return;
        }
        let interrupted = std::mem::take(&mut self.cluster.waiting);
        self.cluster.kill(&self.directory);
        let old_data = self.handover.data_directory();
        self.handover.resets += 1;
        match ClusterProcess::start(&self.directory, &self.handover, self.events.0.clone()) {
            Ok(cluster) => self.cluster = cluster,
            Err(error) => _ = error.exit_code(),
        }
        for (request, reply) in interrupted {
            if request[0] == "GET" || is_reset(&request) {
                self.cluster.send(request, reply);
            } else {
                let _ = reply.send(json!([409, { "message": "a reset has cancelled this request" }]));
            }
        }
        // The removal of the whole directory reports a failure.
        let _ = fs::remove_dir_all(old_data);
    }

    /// Stops the cluster and removes its data. Fails if the cluster has failed.
    pub(super) fn stop(mut self) -> Result<(), CommandError> {
        let has_failed = self.cluster.has_exited;
        let _ = self.cluster.socket.shutdown(Shutdown::Write);
        let started = Instant::now();
        while self.cluster.is_ready && !self.cluster.has_exited && started.elapsed() < 2 * STOP_TIMEOUT {
            if let Ok(Event::Line(resets, None)) = self.events.1.recv_timeout(POLL_INTERVAL) {
                self.cluster.has_exited = resets == self.handover.resets;
            }
        }
        let code = self.cluster.kill(&self.directory);
        self.directory.remove()?;
        match code {
            // The child has printed its error.
            Some(1 | 2) => Err(CommandError::Reported),
            _ if has_failed => {
                Err("the brokers' process has crashed or was killed: check the free memory".to_owned().into())
            }
            _ => Ok(()),
        }
    }
}

fn is_reset(request: &Json) -> bool {
    *request == json!(["POST", "/reset", {}])
}

/// A pipe can be read only once, but every reset needs its contents. Its copy is at [`copy_of_pipe`].
fn is_pipe(file: &Path) -> bool {
    file == Path::new("/dev/stdin") || fs::metadata(file).is_ok_and(|metadata| metadata.file_type().is_fifo())
}

/// Returns the path of the copy of the `--file` at `index`, which exists only if that is a pipe.
pub(super) fn copy_of_pipe(directory: &Path, index: usize) -> PathBuf {
    directory.join(format!("pipe-{index}"))
}

/// Serves the control API on a thread of its own, and returns its URL.
fn serve(events: Sender<Event>) -> Result<String, CommandError> {
    let start = || {
        let listener = TcpListener::bind((LOOPBACK, 0))?;
        let address = listener.local_addr()?;
        let guard = move || Guard::new(Some(address), Vec::new(), Vec::new());
        let handler: Handler = Box::new(move |request| Box::pin(respond(request, guard(), events.clone())));
        let endpoint = Endpoint { listener, tls: None, guard: guard(), node: None };
        let _failure =
            endpoint.spawn("control", 1, |listener, _| listener.serve(CONNECTIONS_MAX, handler, |_, _| {}))?;
        Ok(format!("http://{address}"))
    };
    Ok(start().map_err(|error: io::Error| format!("could not start the control API ({error}): check the limits"))?)
}

async fn respond(mut request: Request, guard: Guard, events: Sender<Event>) -> Response {
    let json = |status, body: &Json| Response::new(status).body("application/json", format!("{body}\n"));
    let error = |status, message: String| json(status, &json!({ "message": message }));
    if let Err(refusal) = guard.admit(|name| request.header(name)) {
        return error(refusal.status(), refusal.to_string());
    }
    let body = match request.read_body(BODY_BYTES_MAX).await {
        Ok(body) if body.trim_ascii().is_empty() => Ok(json!({})),
        Ok(body) => serde_json::from_slice(&body).map_err(|why| format!("the body is not JSON: {why}")),
        Err(why) => Err(format!("could not read a body of at most {BODY_BYTES_MAX} bytes: {why}")),
    };
    let body = match body {
        Ok(body) => body,
        Err(message) => return error(StatusCode::BAD_REQUEST, message),
    };
    let (reply, response) = oneshot::channel();
    let _ = events.send(Event::Request(json!([request.head.method.as_str(), request.head.uri.path(), body]), reply));
    let Ok(response) = response.await else {
        return error(StatusCode::SERVICE_UNAVAILABLE, "the cluster has ended: see the test broker's stderr".into());
    };
    let status = response[0].as_u64().and_then(|code| StatusCode::from_u16(code.try_into().ok()?).ok());
    json(status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), &response[1])
}
