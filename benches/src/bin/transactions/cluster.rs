//! A local cluster of tidelog or of Apache Kafka, whose brokers can be killed and restarted.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::thread;
use std::time::{Duration, Instant};

use tidelog_benches::client::Client;
use tidelog_benches::node::{Scratch, free_ports, memory_mib};
use tidelog_benches::requests;
use tidelog_core::kafka::messages::FindCoordinatorRequest;
use tidelog_core::kafka::{RequestBody, ResponseBody};

const TIMEOUT: Duration = Duration::from_secs(300);
const KAFKA_CLUSTER_ID: &str = "dGlkZWxvZy1iZW5jaG1hcg";

/// The broker to measure.
#[derive(Debug)]
pub(crate) enum System {
    /// The path of the executable.
    Tidelog(PathBuf),
    /// The directory of the jars.
    Kafka(PathBuf),
}

/// A broker process, which is killed when it is dropped.
#[derive(Debug)]
struct Broker {
    command: Command,
    process: Child,
    address: SocketAddr,
}

impl Broker {
    fn kill(&mut self) -> io::Result<()> {
        self.process.kill()?;
        self.process.wait().map(drop)
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // This fails only if the process was already reaped.
        let _ = self.kill();
    }
}

/// Brokers with the ids 1 to N, and their data.
#[derive(Debug)]
pub(crate) struct Cluster {
    brokers: Vec<Broker>,
    /// Dropped after the brokers.
    _scratch: Scratch,
}

impl Cluster {
    /// Starts an empty cluster, and waits until every broker knows all others.
    pub(crate) fn start(system: &System, dir: &Path, count: u32) -> io::Result<Self> {
        let scratch = Scratch::new(dir, "transactions")?;
        let ports = free_ports(2 * count as usize)?;
        let (addresses, peers) = ports.split_at(count as usize);
        let mut brokers = Vec::new();
        for (id, &address) in (1..).zip(addresses) {
            let data = scratch.path().join(format!("data{id}"));
            let mut command = match system {
                System::Tidelog(binary) => tidelog(binary, &data, id, address, peers),
                System::Kafka(jars) => kafka(jars, &data, id, address, peers)?,
            };
            let log = File::create(data.with_extension("log"))?;
            let process = command.stdout(log.try_clone()?).stderr(log).spawn()?;
            brokers.push(Broker { command, process, address });
        }
        let cluster = Self { brokers, _scratch: scratch };
        cluster.await_brokers()?;
        Ok(cluster)
    }

    pub(crate) fn size(&self) -> u32 {
        self.brokers.len() as u32
    }

    /// Returns the address of the first broker.
    pub(crate) fn address(&self) -> SocketAddr {
        self.brokers[0].address
    }

    pub(crate) fn bootstrap(&self) -> String {
        self.brokers.iter().map(|broker| broker.address.to_string()).collect::<Vec<_>>().join(",")
    }

    /// Returns the resident memory of the first broker in MiB.
    pub(crate) fn memory_mib(&self) -> io::Result<f64> {
        Ok(memory_mib(self.brokers[0].process.id())?.0 as f64)
    }

    /// Returns the id of the broker that coordinates a transactional id.
    pub(crate) fn coordinator(&self, transactional_id: &str) -> io::Result<usize> {
        let coordinator_keys = vec![transactional_id.to_owned()];
        let request = FindCoordinatorRequest { key_type: 1, coordinator_keys, ..FindCoordinatorRequest::default() };
        let request = RequestBody::FindCoordinator(request);
        wait_for("a transaction coordinator", || {
            let ResponseBody::FindCoordinator(found) = self.call(&request)? else { return None };
            let coordinator = found.coordinators.first().filter(|coordinator| coordinator.error_code == 0)?;
            usize::try_from(coordinator.node_id).ok()
        })
    }

    /// Kills a broker with SIGKILL.
    pub(crate) fn kill(&mut self, id: usize) -> io::Result<()> {
        self.brokers[id - 1].kill()
    }

    /// Starts a killed broker, and waits until it has joined the cluster.
    pub(crate) fn restart(&mut self, id: usize) -> io::Result<()> {
        let broker = &mut self.brokers[id - 1];
        broker.process = broker.command.spawn()?;
        self.await_brokers()
    }

    /// Sends one request to the first broker. Returns `None` if the connection fails.
    pub(crate) fn call(&self, request: &RequestBody) -> Option<ResponseBody> {
        Client::connect(self.address()).ok()?.call(request).ok()
    }

    fn await_brokers(&self) -> io::Result<()> {
        self.brokers.iter().try_for_each(|broker| {
            wait_for(&format!("the broker at {}", broker.address), || {
                let response = Client::connect(broker.address).ok()?.call(&requests::metadata("none")).ok()?;
                matches!(response, ResponseBody::Metadata(all) if all.brokers.len() == self.brokers.len()).then_some(())
            })
        })
    }
}

/// Repeats `attempt` until it returns a value.
pub(crate) fn wait_for<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> io::Result<T> {
    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        if let Some(value) = attempt() {
            return Ok(value);
        }
        thread::sleep(Duration::from_millis(10));
    }
    Err(io::Error::other(format!("timed out after {} s waiting for {what}", TIMEOUT.as_secs())))
}

/// Returns a `java` command with the jars of this directory on its class path.
pub(crate) fn java(jars: &Path) -> Command {
    let mut command = Command::new("java");
    command.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=error").arg("-cp").arg(jars.join("*"));
    command
}

fn voters(peers: &[SocketAddr]) -> String {
    (1..).zip(peers).map(|(id, peer)| format!("{id}@{peer}")).collect::<Vec<_>>().join(",")
}

fn tidelog(binary: &Path, data: &Path, id: usize, address: SocketAddr, peers: &[SocketAddr]) -> Command {
    let mut command = Command::new(binary);
    command.args(["--log", "warn", "node", "--listen", &address.to_string(), "--data-dir"]).arg(data);
    if peers.len() > 1 {
        command.args(["--node-id", &id.to_string(), "--cluster", &voters(peers)]);
    }
    command
}

/// Formats the data directory of a combined broker and controller, and returns the command that starts it.
fn kafka(jars: &Path, data: &Path, id: usize, address: SocketAddr, peers: &[SocketAddr]) -> io::Result<Command> {
    let replicas = peers.len().min(3);
    let settings = [
        ("process.roles", "broker,controller".to_owned()),
        ("node.id", id.to_string()),
        ("controller.quorum.voters", voters(peers)),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("listeners", format!("PLAINTEXT://{address},CONTROLLER://{}", peers[id - 1])),
        ("log.dirs", data.display().to_string()),
        ("min.insync.replicas", (replicas / 2 + 1).to_string()),
        ("transaction.state.log.min.isr", (replicas / 2 + 1).to_string()),
        ("transaction.state.log.replication.factor", replicas.to_string()),
    ];
    let file = data.with_extension("properties");
    fs::write(&file, settings.map(|(key, value)| format!("{key}={value}\n")).concat())?;
    let format = ["kafka.tools.StorageTool", "format", "--cluster-id", KAFKA_CLUSTER_ID, "--config"];
    let output = java(jars).args(format).arg(&file).output()?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("cannot run Kafka's StorageTool from {}: {stderr}", jars.display())));
    }
    let mut command = java(jars);
    // The heap size and the collector of Kafka's start script.
    command.args(["-Xms1G", "-Xmx1G", "-XX:+UseG1GC", "kafka.Kafka"]).arg(file);
    Ok(command)
}
