//! A tidelog broker with distributed workers of either kind, and consumers that follow its topics.

use std::fs;
use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};
use tidelog_benches::client::Client;
use tidelog_benches::node::{Node, Process, Scratch, System, free_port, free_ports};
use tidelog_benches::{http, requests};
use tidelog_core::kafka::RequestBody;
use tidelog_core::kafka::messages::CreatableTopicConfig;

use crate::Args;

pub(crate) const CONFIG_TOPIC: &str = "connect-configs";
pub(crate) const OFFSET_TOPIC: &str = "connect-offsets";
pub(crate) const TOPIC: &str = "lines";

#[derive(Debug)]
pub(crate) struct Worker {
    process: Process,
    pub(crate) address: SocketAddr,
}

impl Worker {
    pub(crate) fn process(&self) -> u32 {
        self.process.child.id()
    }

    /// Sends a REST request, and returns the body of a successful response.
    pub(crate) fn call(&self, method: &str, path: &str, body: &str) -> io::Result<Json> {
        Ok(serde_json::from_str(&http::request(self.address, method, path, body)?)?)
    }
}

/// The fields are dropped in this order.
#[derive(Debug)]
pub(crate) struct Cluster<'a> {
    pub(crate) workers: Vec<Worker>,
    pub(crate) broker: Node,
    scratch: Scratch,
    args: &'a Args,
}

impl<'a> Cluster<'a> {
    /// Starts the broker, and creates the topics that the benchmark itself reads or writes.
    pub(crate) fn new(args: &'a Args) -> io::Result<Self> {
        let scratch = Scratch::new(&args.dir.canonicalize()?, "workers")?;
        let mut broker = Node::start(&args.binary, &scratch.path().join("data"), free_port()?)?;
        broker.ready()?;
        let mut client = Client::connect(broker.address())?;
        for (topic, partitions) in [(CONFIG_TOPIC, 1), (OFFSET_TOPIC, 25)] {
            let mut request = requests::create(topic, partitions, 1);
            if let RequestBody::CreateTopics(create) = &mut request {
                let (name, value) = ("cleanup.policy".to_owned(), Some("compact".to_owned()));
                create.topics[0].configs.push(CreatableTopicConfig { name, value });
            }
            client.call(&request)?;
        }
        client.create_topic(TOPIC, 1, 1)?;
        Ok(Self { workers: Vec::new(), broker, scratch, args })
    }

    pub(crate) fn dir(&self) -> &Path {
        self.scratch.path()
    }

    /// Starts workers without waiting for them.
    pub(crate) fn start_workers(&mut self, system: &System, count: usize, exactly_once: bool) -> io::Result<()> {
        for address in free_ports(count)? {
            let file = self.dir().join(format!("worker-{}.properties", address.port()));
            fs::write(&file, worker_settings(self.broker.address(), address, exactly_once))?;
            let mut command = system.worker("Distributed")?;
            command.arg(&file).current_dir(self.dir());
            self.workers.push(Worker { process: Process::start(command, Some(&file.with_extension("log")))?, address });
        }
        Ok(())
    }

    /// Repeats `attempt` at this interval until it succeeds. After the timeout, returns its last error.
    pub(crate) fn retry<T>(&self, interval: Duration, mut attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let started = Instant::now();
        loop {
            match attempt() {
                Err(_) if started.elapsed().as_secs() < self.args.timeout => thread::sleep(interval),
                result => return result,
            }
        }
    }

    /// Creates a connector. Repeats the request while the worker starts, or rejects it because of a rebalance.
    pub(crate) fn create(&self, worker: &Worker, name: &str, config: &Json) -> io::Result<()> {
        let (path, body) = (format!("/connectors/{name}/config"), config.to_string());
        self.retry(Duration::from_millis(100), || worker.call("PUT", &path, &body)).map(drop)
    }

    /// Starts a consumer of the committed values of a topic.
    pub(crate) fn follow(&self, topic: &str) -> io::Result<Follower> {
        let mut command = Command::new(&self.args.binary);
        command
            .args(["consume", topic, "--from-beginning", "--isolation-level", "read_committed", "--bootstrap-server"])
            .arg(self.broker.address().to_string())
            .stderr(Stdio::null());
        let mut process = Process::start(command, None)?;
        let lines = BufReader::new(process.child.stdout.take().expect("piped")).lines();
        let (sender, values) = mpsc::channel();
        thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send((Instant::now(), line))));
        Ok(Follower { _process: process, values, timeout: Duration::from_secs(self.args.timeout) })
    }
}

/// A consumer that notes when each value arrives.
#[derive(Debug)]
pub(crate) struct Follower {
    _process: Process,
    values: Receiver<(Instant, String)>,
    timeout: Duration,
}

impl Follower {
    /// Passes values to `is_last` until it returns true, and returns when that value arrived.
    pub(crate) fn until(&self, what: &str, mut is_last: impl FnMut(&str) -> bool) -> io::Result<Instant> {
        let started = Instant::now();
        loop {
            let next = self.values.recv_timeout(self.timeout.saturating_sub(started.elapsed()));
            let (at, value) = next.map_err(|error| io::Error::other(format!("cannot receive {what}: {error}")))?;
            if is_last(&value) {
                return Ok(at);
            }
        }
    }
}

/// Returns the config of a source that reads this file.
pub(crate) fn source_config(name: &str, file: &Path) -> Json {
    let class = "org.apache.kafka.connect.file.FileStreamSourceConnector";
    json!({ "name": name, "connector.class": class, "file": file, "topic": TOPIC })
}

/// Both kinds of worker get the same file. The session and the reassignment delay are tidelog's defaults: Kafka's
/// would leave the tasks of a dead worker unassigned for five minutes.
fn worker_settings(broker: SocketAddr, listener: SocketAddr, exactly_once: bool) -> String {
    let converter = "org.apache.kafka.connect.storage.StringConverter";
    let support = if exactly_once { "enabled" } else { "disabled" };
    format!(
        "bootstrap.servers={broker}\nlisteners=http://{listener}\ngroup.id=connect-cluster\n\
         key.converter={converter}\nvalue.converter={converter}\nplugin.discovery=service_load\n\
         config.storage.topic={CONFIG_TOPIC}\noffset.storage.topic={OFFSET_TOPIC}\n\
         status.storage.topic=connect-status\nstatus.storage.replication.factor=1\n\
         offset.flush.interval.ms=10000\nexactly.once.source.support={support}\n\
         session.timeout.ms=6000\nheartbeat.interval.ms=1000\nscheduled.rebalance.max.delay.ms=0\n"
    )
}
