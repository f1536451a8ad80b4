//! Client processes that use librdkafka from Python and are controlled with JSON lines. `client.py` defines the
//! protocol.
//!
//! Dropping a [`Client`] kills its process.

use std::fs::{self, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde::Serialize;
use serde_json::{Value, json};

const SCRIPT: &str = include_str!("client.py");

/// A launcher for Python clients.
#[derive(Clone, Debug)]
pub(crate) struct Python {
    interpreter: PathBuf,
    script: PathBuf,
    logs: PathBuf,
}

impl Python {
    /// Checks that `interpreter` can import `confluent_kafka`, and writes the client script into `directory`.
    pub(crate) fn find(interpreter: &Path, directory: &Path) -> Result<Self, String> {
        let hint =
            "install Python 3 and run `pip install confluent-kafka`, or select another interpreter with --python";
        let name = interpreter.display();
        let found = Command::new(interpreter).args(["-c", "import confluent_kafka"]).stdin(Stdio::null()).output();
        match found {
            Ok(output) if output.status.success() => {}
            Ok(_) => return Err(format!("{name} cannot import confluent_kafka; {hint}")),
            Err(error) => return Err(format!("cannot run {name}: {error}; {hint}")),
        }
        let script = directory.join("client.py");
        fs::write(&script, SCRIPT).map_err(|error| format!("cannot write {}: {error}", script.display()))?;
        Ok(Self { interpreter: interpreter.to_owned(), script, logs: directory.to_owned() })
    }

    /// Starts a client that logs to `{name}.log`.
    pub(crate) fn start(&self, name: &str, role: &str, config: &Value) -> io::Result<Client> {
        let mut command = Command::new(&self.interpreter);
        command.arg(&self.script);
        Client::start(command, &self.logs, name, &json!({"role": role, "config": config}))
    }

    /// Starts another program than `client.py`, and sends it `first` as the first line.
    pub(crate) fn start_script(&self, source: &str, name: &str, first: &Value) -> io::Result<Client> {
        let mut command = Command::new(&self.interpreter);
        command.args(["-c", source]);
        Client::start(command, &self.logs, name, first)
    }

    /// Returns the directory of the client logs.
    pub(crate) fn logs(&self) -> &Path {
        &self.logs
    }
}

/// A running client process.
#[derive(Debug)]
pub(crate) struct Client {
    child: Child,
    stdin: ChildStdin,
    stdout: Option<ChildStdout>,
}

impl Client {
    /// Spawns `command` with stderr in `{logs}/{name}.log`, and sends it `first` as the first line.
    pub(crate) fn start(mut command: Command, logs: &Path, name: &str, first: &Value) -> io::Result<Self> {
        let log = OpenOptions::new().create(true).append(true).open(logs.join(format!("{name}.log")))?;
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log).process_group(0);
        let mut child = command.spawn()?;
        let (Some(stdin), Some(stdout)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(io::Error::other("the client process has no stdin or stdout pipe"));
        };
        let mut client = Self { child, stdin, stdout: Some(stdout) };
        client.send(first)?;
        Ok(client)
    }

    /// Writes one JSON line to the client's stdin.
    pub(crate) fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        self.stdin.write_all(&line)
    }

    /// Takes the client's output as an iterator of JSON lines. Later calls return `None`.
    pub(crate) fn lines(&mut self) -> Option<impl Iterator<Item = Value> + Send + 'static> {
        let stdout = self.stdout.take()?;
        // A truncated line means that the process has exited.
        let lines = BufReader::new(stdout).lines().map_while(Result::ok);
        Some(lines.map_while(|line| serde_json::from_str(&line).ok()))
    }

    /// Sends the process a signal, ignoring errors because it may have exited.
    pub(crate) fn signal(&self, signal: Signal) {
        let _ = kill_process(Pid::from_child(&self.child), signal);
    }

    /// Waits up to `time` for the process to exit, and returns whether it did.
    pub(crate) fn ends_within(&mut self, time: Duration) -> bool {
        let until = Instant::now() + time;
        while Instant::now() < until {
            if let Ok(Some(_)) = self.child.try_wait() {
                return true;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        false
    }

    /// Kills the process with SIGKILL and waits for it to exit.
    pub(crate) fn kill(&mut self) {
        // These fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A client process that sends one response to each request.
#[derive(Debug)]
pub(crate) struct RpcClient {
    client: Client,
    responses: Receiver<Value>,
}

/// How long to wait for a response beyond the timeout given to librdkafka.
const GRACE: Duration = Duration::from_secs(20);

impl RpcClient {
    /// Starts a client in the consumer role.
    pub(crate) fn start(python: &Python, name: &str, config: &Value) -> io::Result<Self> {
        let mut client = python.start(name, "consumer", config)?;
        let (sender, responses) = mpsc::channel();
        if let Some(lines) = client.lines() {
            std::thread::Builder::new().name(name.to_owned()).spawn(move || {
                for line in lines {
                    if sender.send(line).is_err() {
                        break;
                    }
                }
            })?;
        }
        Ok(Self { client, responses })
    }

    /// Sends a request and waits for the response. The outer error means that the client process failed and cannot be
    /// used again. The inner error is a Kafka error.
    pub(crate) fn request(&mut self, message: &Value, timeout: Duration) -> Result<Result<Value, String>, String> {
        let mut message = message.clone();
        message["timeout"] = json!(timeout.as_secs_f64());
        self.client.send(&message).map_err(|error| format!("cannot write to a client process: {error}"))?;
        let response = self.responses.recv_timeout(timeout + GRACE).map_err(|error| match error {
            RecvTimeoutError::Timeout => format!("a client process did not respond to {message}"),
            RecvTimeoutError::Disconnected => "a client process exited unexpectedly; see the client logs".to_owned(),
        })?;
        Ok(match response.get("error").and_then(Value::as_str) {
            Some(error) => Err(error.to_owned()),
            None => Ok(response),
        })
    }
}
