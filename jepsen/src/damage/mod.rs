//! Damages the files of all nodes at once (`--damage`).
//!
//! In each round, all nodes stop or are killed, bits flip in the journal and in the segments of each, and they start
//! again. Each record has a *keeper*: a node whose copies of it no round damages. The keeper follows from the checksum
//! of the record's batch, so it differs from batch to batch, and no node stays intact.

mod files;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use crate::cluster::Cluster;
use crate::out;
use crate::plan::NodeId;
use crate::rng::Rng;
use crate::verdict::Report;
use files::{Item, Place, Places};

/// The most bits that a round flips in each kind of place on each node.
const FLIPS_MAX: u64 = 8;
/// Half of the flips hit this many of the newest places, whose entries no checkpoint covers yet.
const NEWEST_PLACES: usize = 100;

/// The rounds of a run.
#[derive(Debug)]
pub(crate) struct Damage {
    rng: Rng,
    rounds: u64,
    /// The rounds that damaged both the journal and the segments of every node.
    complete_rounds: u64,
    journal_flips: usize,
    segment_flips: usize,
}

impl Damage {
    pub(crate) fn new(seed: u64) -> Self {
        Self { rng: Rng::new(seed, "damage"), rounds: 0, complete_rounds: 0, journal_flips: 0, segment_flips: 0 }
    }

    /// Runs one round, while no other fault is active.
    ///
    /// Fails with [`io::ErrorKind::TimedOut`] if the nodes do not stop, or do not repair themselves, within `patience`.
    pub(crate) fn run_round(
        &mut self,
        cluster: &mut Cluster,
        patience: Duration,
        log: &dyn Fn(String),
    ) -> io::Result<()> {
        await_repair(cluster, patience)?;
        // A graceful stop leaves no live entries in the journal, so most rounds begin with a crash.
        if self.rounds % 3 == 1 {
            log("damage: all nodes shut down".to_owned());
            cluster.stop_all(patience)?;
        } else {
            log("damage: all nodes are killed".to_owned());
            cluster.kill_all();
            cluster.reap();
        }
        let mut nodes = BTreeMap::new();
        for id in cluster.ids() {
            nodes.insert(id, Places::read(cluster.data(id).ok_or(io::ErrorKind::NotFound)?)?);
        }
        let keepers = Keepers::of(&nodes);
        let mut is_complete = true;
        for (id, places) in &nodes {
            let in_journal = self.flip_bits(keepers.expendable(*id, &places.frames), *id, log)?;
            let in_segments = self.flip_bits(keepers.expendable(*id, &places.batches), *id, log)?;
            self.journal_flips += in_journal;
            self.segment_flips += in_segments;
            is_complete &= in_journal > 0 && in_segments > 0;
        }
        self.rounds += 1;
        self.complete_rounds += u64::from(is_complete);
        cluster.ids().into_iter().try_for_each(|id| cluster.start(id))?;
        await_repair(cluster, patience)?;
        log("damage: all nodes are ready, and report no damage".to_owned());
        Ok(())
    }

    /// Flips a bit in each of a few places, and returns their number.
    fn flip_bits(&mut self, mut places: Vec<&Place>, node: NodeId, log: &dyn Fn(String)) -> io::Result<usize> {
        let flips = places.len().min(self.rng.range(1, FLIPS_MAX + 1) as usize);
        for _ in 0..flips {
            let first = if self.rng.one_in(2) { places.len().saturating_sub(NEWEST_PLACES) } else { 0 };
            let Place { file, range, .. } = places.remove(self.rng.range(first as u64, places.len() as u64) as usize);
            let at = self.rng.range(range.start as u64, range.end as u64);
            let opened = OpenOptions::new().read(true).write(true).open(file)?;
            let mut byte = [0];
            opened.read_exact_at(&mut byte, at)?;
            byte[0] ^= 1 << self.rng.below(8);
            opened.write_all_at(&byte, at)?;
            opened.sync_data()?;
            let name = file.file_name().unwrap_or_default().display();
            log(format!("damage: on node {node}, a bit flips in byte {at} of {name}"));
        }
        Ok(flips)
    }

    /// Prints the counts, and makes the run vacuous if no round has damaged all nodes.
    pub(crate) fn report(&self, report: &mut Report) {
        let Self { rounds, journal_flips, segment_flips, .. } = self;
        out::print(format_args!(
            "damage: {rounds} rounds, {journal_flips} bits flipped in journals, {segment_flips} in segments"
        ));
        if self.complete_rounds == 0 {
            report.vacuous.push("no round damaged the journal and the segments of every node".to_owned());
        }
    }
}

/// The entries and batches whose keeper has them, each with that node.
struct Keepers(BTreeMap<Item, NodeId>);

impl Keepers {
    fn of(nodes: &BTreeMap<NodeId, Places>) -> Self {
        let mut keepers = BTreeMap::new();
        for (nth, (id, places)) in (0..).zip(nodes) {
            let items = places.frames.iter().chain(&places.batches).flat_map(|place| &place.items);
            keepers.extend(items.filter(|item| item.key % nodes.len() as u64 == nth).map(|item| (*item, *id)));
        }
        Self(keepers)
    }

    /// Returns the places of a node that hold only what other nodes keep.
    fn expendable<'a>(&self, node: NodeId, places: &'a [Place]) -> Vec<&'a Place> {
        let is_kept_elsewhere = |item: &Item| self.0.get(item).is_some_and(|keeper| *keeper != node);
        places.iter().filter(|place| place.items.iter().all(is_kept_elsewhere)).collect()
    }
}

/// Waits until every node is ready and knows of no damaged partition.
fn await_repair(cluster: &Cluster, patience: Duration) -> io::Result<()> {
    let deadline = Instant::now() + patience;
    loop {
        let problems: BTreeSet<String> =
            cluster.ids().into_iter().filter_map(|id| Some(format!("node {id}: {}", problem(cluster, id)?))).collect();
        if problems.is_empty() {
            return Ok(());
        }
        if deadline <= Instant::now() {
            let problems = Vec::from_iter(problems).join("; ");
            let message = format!("the nodes did not repair themselves within {} s; {problems}", patience.as_secs());
            return Err(io::Error::new(io::ErrorKind::TimedOut, message));
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn problem(cluster: &Cluster, id: NodeId) -> Option<String> {
    if let Some(reason) = cluster.unready(id) {
        return Some(reason);
    }
    let metrics = cluster.metrics(id).unwrap_or_default();
    match metrics.lines().find_map(|line| line.strip_prefix("tidelog_damaged_partitions ")) {
        Some("0") => None,
        Some(count) => Some(format!("{count} damaged partitions")),
        None => Some("no metrics".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::files::Id;
    use super::*;

    fn frame(indexes: &[u64]) -> Place {
        let item = |index: &u64| Item { id: Id::Entry { group: 1, index: *index, term: 1 }, key: *index };
        Place { file: "journal".into(), range: 0..1, items: indexes.iter().map(item).collect() }
    }

    #[test]
    fn frame_is_expendable_only_if_other_nodes_keep_all_its_entries() {
        let node = |frames: &[&[u64]]| Places { frames: frames.iter().map(|it| frame(it)).collect(), batches: vec![] };
        // Node 1 keeps entry 3, node 2 keeps the entries 1 and 4, and node 3 lacks entry 5, which it would keep.
        let nodes = BTreeMap::from([
            (1, node(&[&[1, 2], &[3, 4], &[5]])),
            (2, node(&[&[1], &[2, 3], &[4], &[5]])),
            (3, node(&[&[1], &[2], &[3]])),
        ]);
        let keepers = Keepers::of(&nodes);
        assert_eq!(keepers.expendable(1, &nodes[&1].frames), [&frame(&[1, 2])]);
        assert_eq!(keepers.expendable(2, &nodes[&2].frames), [&frame(&[2, 3])]);
        assert_eq!(keepers.expendable(3, &nodes[&3].frames), [&frame(&[1]), &frame(&[3])]);
    }
}
