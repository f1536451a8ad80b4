//! A local cluster of tidelog or of Apache Kafka, whose brokers can be killed and restarted.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use tidelog_benches::client::Client;
use tidelog_benches::node::{Process, Scratch, System, free_ports, memory_mib};
use tidelog_benches::requests;
use tidelog_core::kafka::messages::FindCoordinatorRequest;
use tidelog_core::kafka::{RequestBody, ResponseBody};

const TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug)]
struct Broker {
    process: Process,
    address: SocketAddr,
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
            let process = Process::start(system.broker(&data, id, address, peers)?, Some(&data.with_extension("log")))?;
            brokers.push(Broker { process, address });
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
        Ok(memory_mib(self.brokers[0].process.child.id())?.0 as f64)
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
        self.brokers[id - 1].process.kill()
    }

    /// Starts a killed broker, and waits until it has joined the cluster.
    pub(crate) fn restart(&mut self, id: usize) -> io::Result<()> {
        self.brokers[id - 1].process.restart()?;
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
