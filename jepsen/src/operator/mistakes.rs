//! An operator's mistakes with data directories (`--mistakes`).
//!
//! A node starts on an older copy of its directory, gets an empty one, and then starts on the retired one. Each time it
//! must name the cause in `/readyz`, and the history shows whether it acknowledged a record that was then lost.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use super::cli::{Cli, Request};
use crate::cluster::Cluster;
use crate::plan::NodeId;

/// How long the clients work with each directory.
const PAUSE: Duration = Duration::from_secs(2);

/// One round of mistakes on one node, while no other fault is active.
pub(crate) struct Round<'a> {
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) binary: &'a Path,
    pub(crate) node: NodeId,
    pub(crate) patience: Duration,
    pub(crate) log: &'a dyn Fn(String),
}

impl Round<'_> {
    /// Fails with [`io::ErrorKind::TimedOut`] if the node does not report a mistake or does not recover from it.
    pub(crate) fn run(mut self) -> io::Result<()> {
        let node = self.node;
        let data = self.cluster.data(node).ok_or(io::ErrorKind::NotFound)?.to_owned();
        let [older, retired, current] = ["older", "retired", "current"].map(|name| data.with_file_name(name));
        self.await_ready()?;
        self.cluster.kill(node);
        fs::create_dir(&older)?;
        for file in fs::read_dir(&data)? {
            let file = file?;
            fs::copy(file.path(), older.join(file.file_name()))?;
        }
        self.cluster.start(node)?;
        self.await_ready()?;
        thread::sleep(PAUSE);

        self.swap(&data, &retired, Some(&older))?;
        self.await_report("is an older copy")?;
        self.swap(&data, &older, None)?;
        let cli = Cli::new(self.binary, data.parent().unwrap_or(&data));
        self.wait(&format!("node {node} is admitted"), |cluster| {
            let mut servers = cluster.running_addresses().into_iter();
            servers.any(|server| cli.run(&Request::Admit(node), server).is_ok_and(|it| it.is_success()))
        })?;
        self.await_ready()?;

        self.swap(&data, &current, Some(&retired))?;
        self.await_report("was replaced by another one")?;
        self.swap(&data, &retired, Some(&current))?;
        self.await_ready()?;
        [older, retired].into_iter().try_for_each(fs::remove_dir_all)
    }

    /// Restarts the node on the directory `next`, or on an empty one, and keeps the previous one as `keep`.
    fn swap(&mut self, data: &Path, keep: &Path, next: Option<&Path>) -> io::Result<()> {
        let name = next.and_then(Path::file_name).unwrap_or("empty".as_ref());
        (self.log)(format!("operator: node {} starts on its {} data directory", self.node, name.display()));
        self.cluster.kill(self.node);
        fs::rename(data, keep)?;
        next.map_or_else(|| fs::create_dir(data), |next| fs::rename(next, data))?;
        self.cluster.start(self.node)
    }

    fn await_ready(&self) -> io::Result<()> {
        self.wait("all nodes are ready", |cluster| cluster.ids().into_iter().all(|id| cluster.unready(id).is_none()))
    }

    fn await_report(&self, cause: &str) -> io::Result<()> {
        let goal = format!("node {} reports that its data directory {cause}", self.node);
        self.wait(&goal, |cluster| cluster.unready(self.node).is_some_and(|reason| reason.contains(cause)))?;
        thread::sleep(PAUSE);
        Ok(())
    }

    fn wait(&self, goal: &str, mut holds: impl FnMut(&Cluster) -> bool) -> io::Result<()> {
        let deadline = Instant::now() + self.patience;
        while !holds(self.cluster) {
            if deadline <= Instant::now() {
                return Err(io::Error::new(io::ErrorKind::TimedOut, format!("timed out until {goal}")));
            }
            thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }
}
