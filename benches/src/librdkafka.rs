//! Client processes that use librdkafka from Python. `client.py` defines their arguments and output.
//!
//! Dropping a [`Client`] kills its process. Clients inherit this process's stderr.

use std::io::{self, BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

const SCRIPT: &str = include_str!("client.py");

/// A Python interpreter that has the package `confluent_kafka`.
#[derive(Clone, Debug)]
pub struct Python(PathBuf);

/// A client's own measurements, from the start signal to completion.
#[derive(Clone, Copy, Debug)]
pub struct Done {
    /// Bytes of record values that were acknowledged or read.
    pub bytes: u64,
    /// Elapsed time.
    pub took: Duration,
}

impl Python {
    /// Checks that `interpreter` can import `confluent_kafka`.
    ///
    /// # Errors
    ///
    /// Returns an error with installation instructions if it cannot.
    pub fn find(interpreter: PathBuf) -> io::Result<Self> {
        let found = Command::new(&interpreter).args(["-c", "import confluent_kafka"]).output();
        match found {
            Ok(output) if output.status.success() => Ok(Self(interpreter)),
            Ok(_) | Err(_) => Err(io::Error::other(format!(
                "{} cannot import confluent_kafka; run `pip install confluent-kafka`, or select another \
                     interpreter with --python",
                interpreter.display()
            ))),
        }
    }

    /// Creates a topic, and waits until every partition has a leader and all its replicas.
    ///
    /// # Errors
    ///
    /// Fails if the client process fails.
    pub fn create(&self, bootstrap: &str, topic: &str, partitions: u32, replicas: u32) -> io::Result<()> {
        self.run(&["create", bootstrap, topic, &partitions.to_string(), &replicas.to_string()])
    }

    /// Deletes a topic.
    ///
    /// # Errors
    ///
    /// Fails if the client process fails.
    pub fn delete(&self, bootstrap: &str, topic: &str) -> io::Result<()> {
        self.run(&["delete", bootstrap, topic])
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.0);
        command.args(["-c", SCRIPT]).args(args);
        command
    }

    fn run(&self, args: &[&str]) -> io::Result<()> {
        let status = self.command(args).stdin(Stdio::null()).status()?;
        if status.success() { Ok(()) } else { Err(io::Error::other(format!("the client failed: {args:?}"))) }
    }

    /// Starts the workload of `client.py` that `args` name, and waits until it is ready.
    ///
    /// # Errors
    ///
    /// Fails if the client process fails.
    pub fn start(&self, args: &[&str]) -> io::Result<Client> {
        Client::start(&mut self.command(args))
    }
}

/// A connected client process that is waiting for the start signal.
#[derive(Debug)]
pub struct Client {
    process: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
}

impl Client {
    /// Starts a program that has the output of `client.py`, and waits until it is ready.
    ///
    /// # Errors
    ///
    /// Fails if the client process fails.
    pub fn start(command: &mut Command) -> io::Result<Self> {
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let stdin = process.stdin.take().expect("piped");
        let stdout = BufReader::new(process.stdout.take().expect("piped"));
        let mut client = Self { process, stdin, stdout };
        if client.line()? == "ready" {
            Ok(client)
        } else {
            Err(io::Error::other("the client exited before it was ready; see its error above"))
        }
    }

    /// Starts the workload and waits for it to finish.
    ///
    /// # Errors
    ///
    /// Fails if the client process fails.
    pub fn go(mut self) -> io::Result<Done> {
        self.stdin.write_all(b"go\n")?;
        let line = self.line()?;
        let mut fields = line.split(' ');
        let mut field = || fields.next().unwrap_or_default();
        let (Ok(bytes), Ok(seconds)) = (field().parse(), field().parse()) else {
            return Err(io::Error::other(format!("unexpected output from the client: {line:?}")));
        };
        Ok(Done { bytes, took: Duration::try_from_secs_f64(seconds).map_err(io::Error::other)? })
    }

    fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.stdout.read_line(&mut line)?;
        Ok(line.trim_end().to_owned())
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // These fail only if the process was already reaped.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
