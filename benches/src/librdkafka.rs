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
    /// CPU time of all its threads.
    pub cpu: Duration,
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

    /// Connects a producer that will run for `seconds` or until it has sent `bytes`, whichever comes first.
    ///
    /// # Errors
    ///
    /// Fails if the client process fails.
    pub fn producer(
        &self,
        bootstrap: &str,
        topic: &str,
        partitions: u32,
        seconds: f64,
        bytes: u64,
    ) -> io::Result<Client> {
        let (seconds, bytes) = (seconds.to_string(), bytes.to_string());
        self.start(&["produce", bootstrap, topic, &partitions.to_string(), &seconds, &bytes])
    }

    /// Connects a consumer that will read the topic up to its current end.
    ///
    /// # Errors
    ///
    /// Fails if the client process fails.
    pub fn consumer(&self, bootstrap: &str, topic: &str, partitions: u32) -> io::Result<Client> {
        self.start(&["consume", bootstrap, topic, &partitions.to_string()])
    }

    /// Connects a consumer that will read new records until it has the byte count given to [`Client::stop_after`].
    ///
    /// # Errors
    ///
    /// Fails if the client process fails.
    pub fn follower(&self, bootstrap: &str, topic: &str, partitions: u32) -> io::Result<Client> {
        self.start(&["follow", bootstrap, topic, &partitions.to_string()])
    }

    /// Produces and consumes `rate` records per second for `seconds`. Returns the median and 99th percentile of the
    /// producer-to-consumer delay in milliseconds.
    ///
    /// # Errors
    ///
    /// Fails if the client process fails.
    pub fn delay(
        &self,
        bootstrap: &str,
        topic: &str,
        partitions: u32,
        seconds: f64,
        rate: u32,
    ) -> io::Result<(f64, f64)> {
        let (partitions, seconds, rate) = (partitions.to_string(), seconds.to_string(), rate.to_string());
        let mut client = self.start(&["delay", bootstrap, topic, &partitions, &seconds, &rate])?;
        client.begin()?;
        client.done()?;
        let line = client.line()?;
        let delays = line.split_once(' ').and_then(|(median, p99)| Some((median.parse().ok()?, p99.parse().ok()?)));
        delays.ok_or_else(|| io::Error::other(format!("unexpected output from the client: {line:?}")))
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
        self.begin()?;
        self.done()
    }

    /// Starts the workload without waiting.
    ///
    /// # Errors
    ///
    /// Fails if the process has exited.
    pub fn begin(&mut self) -> io::Result<()> {
        self.stdin.write_all(b"go\n")
    }

    /// Sets the number of bytes after which a [`Python::follower`] stops.
    ///
    /// # Errors
    ///
    /// Fails if the process has exited.
    pub fn stop_after(&mut self, bytes: u64) -> io::Result<()> {
        writeln!(self.stdin, "{bytes}")
    }

    /// Waits for the workload to finish.
    ///
    /// # Errors
    ///
    /// Fails if the client process fails.
    pub fn done(&mut self) -> io::Result<Done> {
        let line = self.line()?;
        let mut fields = line.split(' ');
        let mut field = || fields.next().unwrap_or_default();
        let (bytes, took, cpu) = (field().parse(), field().parse(), field().parse());
        let (Ok(bytes), Ok(took), Ok(cpu)) = (bytes, took, cpu) else {
            return Err(io::Error::other(format!("unexpected output from the client: {line:?}")));
        };
        let span = |seconds| Duration::try_from_secs_f64(seconds).map_err(io::Error::other);
        Ok(Done { bytes, took: span(took)?, cpu: span(cpu)? })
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
