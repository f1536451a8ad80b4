//! An object store in memory, which the brokers of a test cluster share.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tidelog_broker::object_store::{StoreCommand, StoreError, StoreOutput, StoreResult, StoreSettings};
use tidelog_protocol::id::{NodeId, OpId};
use tidelog_protocol::time::Duration;

/// Small, so that tests reach the second page.
const PAGE_OBJECTS: usize = 5;

pub(crate) struct MemoryStore {
    pub(crate) objects: BTreeMap<String, Bytes>,
    /// The brokers that use a store of their own, like a folder that is not shared.
    pub(crate) separate: BTreeMap<NodeId, BTreeMap<String, Bytes>>,
    /// Whether all commands fail.
    pub(crate) is_down: bool,
    /// Whether all uploads fail.
    pub(crate) is_full: bool,
    /// The brokers whose commands fail.
    pub(crate) down_for: BTreeSet<NodeId>,
    /// Selects further commands that fail.
    pub(crate) refuses: fn(NodeId, &StoreCommand) -> bool,
    /// Selects the commands that wait in `held` until `TestCluster::release_store_commands`.
    pub(crate) holds: fn(NodeId, &StoreCommand) -> bool,
    pub(crate) held: Vec<(NodeId, OpId, StoreCommand)>,
}

impl Default for MemoryStore {
    fn default() -> Self {
        Self {
            objects: BTreeMap::new(),
            separate: BTreeMap::new(),
            is_down: false,
            is_full: false,
            down_for: BTreeSet::new(),
            refuses: |_, _| false,
            holds: |_, _| false,
            held: Vec::new(),
        }
    }
}

/// Returns settings for `Settings::store` with small objects and short times. The marker is read every three seconds.
pub(crate) fn store_settings() -> StoreSettings {
    StoreSettings {
        block_bytes: 1_024,
        chunk_blocks: 2,
        cache_bytes: 64 * 1_024,
        review_every: Duration::from_millis(50),
        purge_delay: Duration::from_secs(2),
        ..Default::default()
    }
}

impl MemoryStore {
    pub(crate) fn run(&mut self, node: NodeId, command: StoreCommand) -> StoreResult {
        if self.is_down || self.down_for.contains(&node) || (self.refuses)(node, &command) {
            return Err(StoreError::Failed("the store is down".to_owned()));
        }
        let objects = self.separate.get_mut(&node).unwrap_or(&mut self.objects);
        match command {
            StoreCommand::Put { .. } if self.is_full => return Err(StoreError::Failed("the store is full".to_owned())),
            StoreCommand::Put { name, bytes } => drop(objects.insert(name, bytes)),
            StoreCommand::Delete { name } => drop(objects.remove(&name)),
            StoreCommand::Get { name, range } => {
                let bytes = objects.get(&name).ok_or(StoreError::Missing)?;
                let within = |at: u64| bytes.len().min(at as usize);
                let range = range.map_or(0..bytes.len(), |range| within(range.start)..within(range.end));
                return Ok(StoreOutput::Read(bytes.slice(range)));
            }
            StoreCommand::List { prefix, page } => {
                let is_listed = |name: &String| name.starts_with(&prefix) && Some(name) > page.as_ref();
                let listed = objects.iter().filter(|(name, _)| is_listed(name)).take(PAGE_OBJECTS);
                let objects: Vec<_> = listed.map(|(name, bytes)| (name.clone(), bytes.len() as u64)).collect();
                let next = objects.get(PAGE_OBJECTS - 1).map(|(name, _)| name.clone());
                return Ok(StoreOutput::Listed { objects, next });
            }
        }
        Ok(StoreOutput::Done)
    }
}
