//! Writes to the config topic through a [`Store`]. All workers of a group share one transactional id, and each process
//! marks its writes under a key of its own.

use bytes::Bytes;
use serde_json::{Value as Json, json};

use super::links::Links;
use super::tables;
use crate::client::compacted::{self, Store, Table};
use crate::client::{self, IsolationLevel};
use crate::cluster_config::ClusterConfig;
use crate::collections::SharedSort;
use crate::mutants::Mutant;
use crate::rng::Rng;
use crate::time::Instant;

/// The start of the key of a marker. The rest is unique to one process.
const WRITER: &str = "tidelog-writer-";
/// The number of markers to keep. A writer needs its own only until it has read its last write back.
const WRITERS_MAX: usize = 1_000;

/// A key and its new value. `None` deletes the key.
pub(super) type Update = (String, Option<Json>);

/// The first record of each write of this process.
#[derive(Debug)]
pub(super) struct Marker(Update);

pub(super) fn open(
    cluster: &ClusterConfig,
    worker: &str,
    client: &client::Config,
    links: &mut Links,
) -> (Store, Marker) {
    let level = match client.mutants.planted(Mutant::AbortedConfigApplied) {
        true => IsolationLevel::ReadUncommitted,
        false => IsolationLevel::ReadCommitted,
    };
    let mut rng = Rng::stream(client.seed, &[0, 0]);
    let marker = Marker((format!("{WRITER}{:016x}", rng.next_u64()), Some(json!({ "worker": worker }))));
    let table = tables::open(&cluster.configs, level, links);
    (Store::new(table, links.open("config-writer"), format!("connect-cluster-{}", cluster.group), rng), marker)
}

impl Marker {
    /// Writes the updates, unless there are none. The write also deletes the oldest markers of other processes.
    pub(super) fn write(&self, now: Instant, store: &mut Store, updates: &[Update]) {
        if updates.is_empty() {
            return store.cancel(now);
        }
        let mut writers: Vec<(i64, &str)> =
            store.table.with_prefix(WRITER).map(|(id, entry)| (entry.offset, id)).collect();
        writers.shared_sort();
        writers.truncate(writers.len().saturating_sub(WRITERS_MAX));
        let obsolete = writers.into_iter().map(|(_, id)| format!("{WRITER}{id}")).filter(|key| *key != self.0.0);
        let updates = updates.iter().map(encode).chain(obsolete.map(|key| (key.into(), None))).collect();
        store.write(encode(&self.0), updates);
    }

    /// Returns whether the table shows the write that this process began at `offset`.
    pub(super) fn is_at(&self, table: &Table, offset: i64) -> bool {
        table.get(&self.0.0).is_some_and(|entry| entry.offset == offset)
    }
}

fn encode((key, value): &Update) -> compacted::Update {
    (Bytes::from(key.clone()), value.as_ref().map(|value| value.to_string().into()))
}
