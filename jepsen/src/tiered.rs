//! Runs the test on tiered topics: brokers share a folder as their object store, and lose access to it at times.
//!
//! Each node reaches the folder through a symbolic link of its own. During an outage that link points to a file.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::context::Context;
use crate::plan::NodeId;
use crate::rng::Rng;
use crate::verdict::Report;

const FOLDER: &str = "store";
const OUTAGE_FILE: &str = "store-outage";
const ERRORS_METRIC: &str = "tidelog_remote_errors_total";
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the configs with which a topic uploads a segment every second, and then drops it.
pub(crate) fn topic_configs() -> Value {
    json!({"remote.storage.enable": "true", "segment.bytes": "1048576", "segment.ms": "1000", "local.retention.ms": "1000"})
}

/// The store and its outages.
#[derive(Debug)]
pub(crate) struct Store {
    directory: PathBuf,
    rng: Rng,
    /// When the next outage starts, or the current one ends.
    next_change: Option<Instant>,
    /// The nodes of the current outage, each with its number of failed requests at the start.
    outage: BTreeMap<NodeId, u64>,
    started: u64,
    /// The outages during which a request failed.
    effective: u64,
    /// The offsets of the main topic that only the store had before the final read, and all of its offsets.
    remote_offsets: (i64, i64),
}

impl Store {
    /// Creates the folder, and configures the nodes to use it.
    pub(crate) fn prepare(cluster: &mut Cluster, nodes: u32, directory: &Path, seed: u64) -> io::Result<Self> {
        fs::create_dir(directory.join(FOLDER))?;
        fs::write(directory.join(OUTAGE_FILE), "")?;
        let store = Self {
            directory: directory.to_owned(),
            rng: Rng::new(seed, "store"),
            next_change: None,
            outage: BTreeMap::new(),
            started: 0,
            effective: 0,
            remote_offsets: (0, 0),
        };
        cluster.add_setting("remote.log.storage.system.enable=true");
        for id in 1..=nodes {
            store.point(id, FOLDER)?;
            cluster.add_node_setting(id, format!("rsm.config.storage.root={}", store.link(id).display()));
        }
        Ok(store)
    }

    fn link(&self, id: NodeId) -> PathBuf {
        self.directory.join(format!("node-{id}/{FOLDER}"))
    }

    fn point(&self, id: NodeId, target: &str) -> io::Result<()> {
        let new = self.link(id).with_extension("new");
        symlink(Path::new("..").join(target), &new)?;
        fs::rename(new, self.link(id))
    }

    /// Starts or ends an outage if that is due.
    pub(crate) fn step(&mut self, cluster: &Cluster, log: &dyn Fn(String)) -> io::Result<()> {
        let now = Instant::now();
        if now < *self.next_change.get_or_insert(now + Duration::from_secs(5)) {
            return Ok(());
        }
        if !self.outage.is_empty() {
            self.next_change = Some(now + Duration::from_millis(self.rng.range(4000, 15_000)));
            return self.heal(cluster, log);
        }
        self.next_change = Some(now + Duration::from_millis(self.rng.range(1000, 8000)));
        let hits_all = self.started == 0 || self.rng.one_in(2);
        for id in cluster.ids() {
            if hits_all || self.rng.one_in(2) {
                self.outage.insert(id, errors(cluster, id).unwrap_or(u64::MAX));
                self.point(id, OUTAGE_FILE)?;
            }
        }
        if !self.outage.is_empty() {
            self.started += 1;
            log(format!("start: store outage for {:?}", self.outage.keys()));
        }
        Ok(())
    }

    /// Ends the current outage, if there is one.
    pub(crate) fn heal(&mut self, cluster: &Cluster, log: &dyn Fn(String)) -> io::Result<()> {
        let outage = std::mem::take(&mut self.outage);
        if outage.is_empty() {
            return Ok(());
        }
        // A node that has restarted counts from zero.
        let has_failed = |(id, before): (&NodeId, &u64)| errors(cluster, *id).is_some_and(|it| it > 0 && it != *before);
        self.effective += u64::from(outage.iter().any(has_failed));
        log(format!("end: store outage for {:?}", outage.keys()));
        outage.keys().try_for_each(|id| self.point(*id, FOLDER))
    }

    /// Waits until only the store has the main topic's records, so that the final read gets all of them from there.
    /// Returns a message on timeout.
    pub(crate) fn await_uploads(&mut self, context: &Context, binary: &Path) -> Option<String> {
        let mut deadline = Instant::now() + context.patience;
        while Instant::now() < deadline {
            let sum = |time| sum_of_offsets(context, binary, time);
            if let Some((remote, all)) = sum("earliest-local").zip(sum("latest")) {
                if remote > self.remote_offsets.0 {
                    deadline = Instant::now() + context.patience;
                }
                self.remote_offsets = (remote, all);
                if remote == all {
                    return None;
                }
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        let (remote, all) = self.remote_offsets;
        Some(format!("tiering stopped after the faults: {remote} of {all} offsets were uploaded and dropped locally"))
    }

    pub(crate) fn report(&self, report: &mut Report) {
        let (remote, all) = self.remote_offsets;
        crate::out::print(format_args!(
            "store: {} of {} outages made a request fail; only the store had {remote} of {all} offsets at the final read",
            self.effective, self.started
        ));
        if remote == 0 {
            report.vacuous.push("no record was read from the store".to_owned());
        }
        if self.effective == 0 {
            report.vacuous.push("no outage of the store made a request fail".to_owned());
        }
    }
}

fn errors(cluster: &Cluster, id: NodeId) -> Option<u64> {
    cluster.metrics(id)?.lines().find_map(|line| line.strip_prefix(ERRORS_METRIC)?.strip_prefix(' ')?.parse().ok())
}

/// Adds up one offset of each partition. Returns `None` unless all are known.
fn sum_of_offsets(context: &Context, binary: &Path, time: &str) -> Option<i64> {
    let mut command = Command::new(binary);
    command.args(["kafka-script", "--", "kafka-get-offsets.sh", "--command-property=default.api.timeout.ms=5000"]);
    command.args(["--bootstrap-server", &context.bootstrap, "--topic", &context.topic, "--time", time]);
    let output = command.stdin(Stdio::null()).output().ok()?;
    let lines = String::from_utf8_lossy(&output.stdout);
    let offsets: Vec<i64> = lines.lines().filter_map(|line| line.rsplit(':').next()?.parse().ok()).collect();
    (offsets.len() == context.partitions as usize).then(|| offsets.iter().sum())
}
