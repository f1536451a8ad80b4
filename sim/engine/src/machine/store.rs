//! An object store in memory. The faults of its requests are in `world/faults/store.rs`.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use tidelog_broker::object_store::{StoreCommand, StoreError, StoreOutput, StoreResult};

#[derive(Clone, Debug, Default)]
pub(crate) struct ObjectStore {
    pub(crate) objects: BTreeMap<String, Bytes>,
}

impl ObjectStore {
    /// Carries out a command. A listing returns at most `page_len` objects, which may be none.
    pub(crate) fn execute(&mut self, command: &StoreCommand, page_len: usize) -> StoreResult {
        match command {
            StoreCommand::Put { name, bytes } => {
                self.objects.insert(name.clone(), bytes.clone());
                Ok(StoreOutput::Done)
            }
            StoreCommand::Get { name, range } => {
                let bytes = self.objects.get(name).ok_or(StoreError::Missing)?;
                let within = |position: u64| bytes.len().min(position as usize);
                let range = range.clone().unwrap_or(0..u64::MAX);
                Ok(StoreOutput::Read(bytes.slice(within(range.start)..within(range.end))))
            }
            StoreCommand::List { prefix, page } => {
                let first = page.as_ref().unwrap_or(prefix).as_str();
                let later = self.objects.range::<str, _>((Bound::Included(first), Bound::Unbounded));
                let mut listed = later.take_while(|(name, _)| name.starts_with(prefix));
                let objects = listed.by_ref().take(page_len).map(|(name, bytes)| (name.clone(), bytes.len() as u64));
                let objects = objects.collect();
                Ok(StoreOutput::Listed { objects, next: listed.next().map(|(name, _)| name.clone()) })
            }
            StoreCommand::Delete { name } => {
                self.objects.remove(name);
                Ok(StoreOutput::Done)
            }
        }
    }
}
