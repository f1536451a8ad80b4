//! A second client that sends small requests during a measurement, and records the longest wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use std::{fmt, fs, io};

use tidelog_benches::client::Client;
use tidelog_benches::node::Node;
use tidelog_core::kafka::messages::MetadataRequest;

/// The pause between two requests of the probe.
const PAUSE: Duration = Duration::from_millis(2);

/// The cost of one piece of work.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Measurement {
    /// The time until the work's last response.
    took: Duration,
    /// The CPU time of the node's driver thread.
    cpu: Duration,
    /// The longest wait of the probe.
    wait: Duration,
    /// The most CPU time that the driver used during one wait. It depends less on the machine's load.
    wait_cpu: Duration,
}

impl Measurement {
    pub(crate) const HEAD: &str = " |    took     cpu    wait  w. cpu";
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [took, cpu, wait, wait_cpu] = [self.took, self.cpu, self.wait, self.wait_cpu].map(|span| span.as_millis());
        write!(f, " | {took:>7} {cpu:>7} {wait:>7} {wait_cpu:>7}")
    }
}

/// The scheduler statistics of a node's driver thread.
struct DriverClock(std::path::PathBuf);

impl DriverClock {
    fn of(node: &Node) -> io::Result<Self> {
        for task in fs::read_dir(format!("/proc/{}/task", node.process()))? {
            let task = task?.path();
            if fs::read_to_string(task.join("comm")).is_ok_and(|name| name.trim() == "driver") {
                return Ok(Self(task.join("schedstat")));
            }
        }
        Err(io::Error::other("the node has no thread named driver"))
    }

    fn cpu(&self) -> io::Result<Duration> {
        let nanos = fs::read_to_string(&self.0)?.split(' ').next().and_then(|field| field.parse().ok());
        nanos.map(Duration::from_nanos).ok_or_else(|| io::Error::other("cannot parse the driver's schedstat"))
    }
}

/// A running probe.
pub(crate) struct Probe {
    started: Instant,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<io::Result<Measurement>>,
}

impl Probe {
    pub(crate) fn start(node: &Node) -> io::Result<Self> {
        let (mut client, clock) = (Client::connect(node.address())?, DriverClock::of(node)?);
        let (stop, cpu_at_start) = (Arc::new(AtomicBool::new(false)), clock.cpu()?);
        let stopped = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() }.into();
            let mut longest = Measurement::default();
            while !stopped.load(Ordering::Relaxed) {
                let (cpu, sent) = (clock.cpu()?, Instant::now());
                client.call(&request)?;
                longest.wait = longest.wait.max(sent.elapsed());
                longest.wait_cpu = longest.wait_cpu.max(clock.cpu()? - cpu);
                thread::sleep(PAUSE);
            }
            Ok(Measurement { cpu: clock.cpu()? - cpu_at_start, ..longest })
        });
        Ok(Self { started: Instant::now(), stop, thread })
    }

    /// Notes that the work has finished, and stops the probe after `linger`.
    pub(crate) fn finish(self, linger: Duration) -> io::Result<Measurement> {
        let took = self.started.elapsed();
        thread::sleep(linger);
        self.stop.store(true, Ordering::Relaxed);
        let measurement = self.thread.join().map_err(|_| io::Error::other("the probe panicked"))??;
        Ok(Measurement { took, ..measurement })
    }
}
