//! Makes the brokers use bulk files in a run with power loss, and measures how much they did.
//!
//! A low threshold sends the larger batches of all workloads to bulk files. A filler topic with a short retention
//! writes its batches between them, so the brokers keep punching holes next to records that the run checks.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use serde_json::json;

use crate::cluster::{Cluster, http_get};
use crate::context::Context;
use crate::load::ProducerKind;
use crate::out;
use crate::read::create_topic;
use crate::rng::Rng;
use crate::verdict::Report;

/// The broker setting under which the workloads' large records make a batch large.
pub(crate) const THRESHOLD_SETTING: &str = "journal.bulk.min.batch.bytes=2048";
/// The `segment.bytes` of the main topic and the filler topic, so that both roll often.
pub(crate) const SEGMENT_BYTES: &str = "1048576";
const FILLER_TOPIC: &str = "jepsen-filler";
const FILLER_INTERVAL: Duration = Duration::from_millis(100);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// A shorter run may end before the journal releases a bulk file, and may serve all reads from memory.
const LONG_RUN: Duration = Duration::from_secs(180);

/// Whether the nodes, which inherit the environment, use the portable disk I/O. It writes no bulk files.
pub(crate) fn has_portable_io() -> bool {
    !cfg!(target_os = "linux") || std::env::var_os("TIDELOG_TEST_PORTABLE_IO").is_some()
}

/// Bytes of bulk files.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Counters {
    written: u64,
    read: u64,
    discarded: u64,
}

impl Counters {
    /// Parses a response of `/metrics`. Returns `None` if it lacks one of the counters.
    fn parse(metrics: &str) -> Option<Self> {
        let value = |name| metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
        Some(Self {
            written: value("tidelog_bulk_bytes_total")?,
            read: value("tidelog_bulk_read_bytes_total")?,
            discarded: value("tidelog_bulk_discarded_bytes_total")?,
        })
    }

    /// Adds the increase between two samples of one broker. A decrease means that the broker restarted from zero.
    fn add_increase(&mut self, before: Self, now: Self) {
        let restarted = now.written < before.written || now.read < before.read || now.discarded < before.discarded;
        let before = if restarted { Self::default() } else { before };
        self.written += now.written - before.written;
        self.read += now.read - before.read;
        self.discarded += now.discarded - before.discarded;
    }

    /// Returns the reasons, if any, why a run of this length is vacuous. A tiered topic keeps no batches between
    /// those of the filler topic, so the brokers remove whole files.
    fn vacuous(self, time: Duration, is_tiered: bool) -> Vec<String> {
        let checks = [
            (self.written == 0, "no broker wrote to a bulk file"),
            (time >= LONG_RUN && self.read == 0, "no broker read through an extent map"),
            (time >= LONG_RUN && !is_tiered && self.discarded == 0, "no broker punched a hole into a bulk file"),
        ];
        checks.into_iter().filter(|(failed, _)| *failed).map(|(_, reason)| reason.to_owned()).collect()
    }
}

#[derive(Debug, Default)]
struct Samples {
    latest: BTreeMap<SocketAddr, Counters>,
    /// A lower bound, because it lacks what a broker did between its last sample and its death.
    total: Counters,
}

/// A shared handle to the bulk file workload.
#[derive(Clone, Debug)]
pub(crate) struct Bulk {
    admin_addresses: Vec<SocketAddr>,
    samples: Arc<Mutex<Samples>>,
}

impl Bulk {
    /// Returns `None` if the running brokers are of a version without bulk files.
    pub(crate) fn detect(cluster: &Cluster, timeout: Duration) -> Result<Option<Self>, String> {
        let admin_addresses = cluster.admin_addresses();
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline {
            let mut responses = admin_addresses.iter().filter_map(|&address| http_get(address, "/metrics").ok());
            if let Some(metrics) = responses.find(|text| !text.is_empty() && !text.starts_with("HTTP/1.1 5")) {
                return Ok(Counters::parse(&metrics).map(|_| Self { admin_addresses, samples: Arc::default() }));
            }
            std::thread::sleep(SAMPLE_INTERVAL);
        }
        Err("no node responds to a request for /metrics".to_owned())
    }

    fn lock(&self) -> MutexGuard<'_, Samples> {
        self.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates the filler topic.
    pub(crate) fn create(context: &Context, replicas: u32) -> Result<(), String> {
        let configs = json!({"segment.bytes": SEGMENT_BYTES, "retention.ms": "2000"});
        let request = json!({"create": FILLER_TOPIC, "partitions": 1, "replicas": replicas, "configs": configs});
        create_topic(context, &request)
    }

    /// Produces to the filler topic until the run stops. The delivery timeout bounds the client's queue.
    pub(crate) fn fill(&self, context: &Context) -> Result<(), String> {
        let failed = |error| format!("the producer process for {FILLER_TOPIC} failed: {error}");
        let mut rng = Rng::new(context.seed, "filler");
        let mut client = ProducerKind::Plain.client(context, "filler-producer").map_err(failed)?;
        let reports = client.lines().ok_or("the filler producer has no stdout")?;
        std::thread::Builder::new().spawn(move || reports.for_each(drop)).map_err(failed)?;
        while !context.stopping() {
            std::thread::sleep(FILLER_INTERVAL);
            let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            // A journal switches to bulk files once large batches are half of its bytes, but stays at a lower share.
            let bytes = if self.lock().total.written == 0 { 500_000 } else { rng.range(4000, 100_000) };
            let record = json!({
                "id": 0, "partition": 0, "key": null, "value": "f".repeat(bytes as usize),
                "headers": [], "timestamp": now.as_millis() as u64,
            });
            client.send(&json!({"topic": FILLER_TOPIC, "send": [record]})).map_err(failed)?;
        }
        Ok(())
    }

    /// Samples the brokers' counters until the run stops.
    pub(crate) fn monitor(&self, context: &Context) -> Result<(), String> {
        while !context.quieting() {
            self.sample();
            std::thread::sleep(SAMPLE_INTERVAL);
        }
        Ok(())
    }

    /// Samples the counters of every broker that responds.
    pub(crate) fn sample(&self) {
        for &address in &self.admin_addresses {
            let Some(now) = http_get(address, "/metrics").ok().and_then(|text| Counters::parse(&text)) else {
                continue;
            };
            let mut samples = self.lock();
            let before = samples.latest.insert(address, now).unwrap_or_default();
            samples.total.add_increase(before, now);
        }
    }

    /// Waits until a broker writes to a bulk file, so that early faults cannot make a short run vacuous.
    pub(crate) fn warm_up<E>(&self, context: &Context, check_abort: &dyn Fn() -> Result<(), E>) -> Result<(), E> {
        let deadline = Instant::now() + context.patience;
        while self.lock().total.written == 0 && Instant::now() < deadline {
            check_abort()?;
            std::thread::sleep(FILLER_INTERVAL);
        }
        Ok(())
    }

    /// Prints the counters, and makes the run vacuous if it did not use bulk files.
    pub(crate) fn report(&self, is_tiered: bool, report: &mut Report) {
        let total = self.lock().total;
        let [written, read, discarded] = [total.written, total.read, total.discarded].map(|bytes| bytes as f64 / 1e6);
        out::print(format_args!(
            "bulk files: {written:.1} MB written, {read:.1} MB read through extent maps, {discarded:.1} MB discarded"
        ));
        report.vacuous.extend(total.vacuous(report.time, is_tiered));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counters(written: u64, read: u64, discarded: u64) -> Counters {
        Counters { written, read, discarded }
    }

    #[test]
    fn counters_are_parsed_only_if_the_broker_has_them() {
        let metrics = "# TYPE tidelog_bulk_bytes_total counter\ntidelog_bulk_bytes_total 7\n\
                       tidelog_bulk_read_bytes_total 0\ntidelog_bulk_discarded_bytes_total 3\n";
        assert_eq!(Counters::parse(metrics), Some(counters(7, 0, 3)));
        assert_eq!(Counters::parse("tidelog_journal_bytes_total 7\n"), None);
    }

    #[test]
    fn totals_continue_across_a_restart() {
        let mut total = Counters::default();
        for pair in [counters(0, 0, 0), counters(5, 1, 0), counters(9, 2, 4), counters(3, 6, 0)].windows(2) {
            total.add_increase(pair[0], pair[1]);
        }
        assert_eq!(total, counters(12, 8, 4));
    }

    #[test]
    fn every_run_needs_writes_and_a_long_run_also_needs_reads_and_holes() {
        let short = Duration::from_secs(45);
        assert_eq!(counters(0, 0, 0).vacuous(short, false), ["no broker wrote to a bulk file"]);
        assert!(counters(1, 0, 0).vacuous(short, false).is_empty());
        assert_eq!(counters(1, 0, 1).vacuous(LONG_RUN, false), ["no broker read through an extent map"]);
        assert_eq!(counters(1, 1, 0).vacuous(LONG_RUN, false), ["no broker punched a hole into a bulk file"]);
        assert!(counters(1, 1, 1).vacuous(LONG_RUN, false).is_empty());
        assert!(counters(1, 1, 0).vacuous(LONG_RUN, true).is_empty());
    }
}
