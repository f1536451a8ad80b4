//! The store of the backups, whose objects can be harmed or protected.
//!
//! It keeps every object as it was written, and applies the harm to each response. An oracle can therefore tell what a
//! command has destroyed from what a fault has.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use bytes::Bytes;
use tidelog_broker::backup::{BackupId, Done, Failure, Output};
use tidelog_broker::object_store::StoreCommand;

use super::command_host::request;
use super::store::ObjectStore;

pub(crate) const MANIFESTS: &str = "backups/manifests/";
pub(crate) const CHUNKS: &str = "backups/chunks/";
pub(crate) const MARKERS: &str = "backups/runs/";

/// What has happened to an object. It lasts until the object is deleted or replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Harm {
    Lost,
    /// It has only so many bytes.
    Cut(u64),
    /// A bit of the byte at this position is wrong.
    Flipped(u64),
    /// It cannot be read, and a listing shows that.
    Archived,
    /// It cannot be read, and no listing shows that.
    Denied,
}

impl Harm {
    /// Whether a read of these positions fails, or returns wrong bytes.
    fn touches(self, range: &Range<u64>) -> bool {
        match self {
            Self::Cut(len) => len < range.end,
            Self::Flipped(at) => range.contains(&at),
            Self::Lost | Self::Archived | Self::Denied => true,
        }
    }
}

/// Completes the sentence "The object ...".
impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost => write!(f, "is lost"),
            Self::Cut(len) => write!(f, "is cut to {len} bytes"),
            Self::Flipped(at) => write!(f, "has a wrong bit in byte {at}"),
            Self::Archived => write!(f, "is archived"),
            Self::Denied => write!(f, "cannot be read"),
        }
    }
}

/// Returns the run that a manifest, a marker or a chunk belongs to.
pub(crate) fn run_of(name: &str) -> Option<BackupId> {
    BackupId::parse(name.split('/').nth(2)?)
}

#[derive(Clone, Debug, Default)]
pub(crate) struct FaultyStore {
    /// The objects as they were written.
    pub(crate) objects: ObjectStore,
    pub(crate) harms: BTreeMap<String, Harm>,
    /// Until when an object can be neither deleted nor replaced, in virtual microseconds.
    pub(crate) protected_until: BTreeMap<String, u64>,
}

impl FaultyStore {
    pub(crate) fn intact(objects: ObjectStore) -> Self {
        Self { objects, ..Self::default() }
    }

    /// Returns the listed objects whose names start with `prefix`.
    pub(crate) fn names<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a String> {
        let names = self.objects.objects.keys();
        names.filter(move |name| name.starts_with(prefix) && self.harms.get(*name) != Some(&Harm::Lost))
    }

    /// Returns the runs that have a listed object under `prefix`.
    pub(crate) fn runs(&self, prefix: &str) -> BTreeSet<BackupId> {
        self.names(prefix).filter_map(|name| run_of(name)).collect()
    }

    /// Returns the size with which an object was written, or 0 if there is none.
    pub(crate) fn size_of(&self, name: &str) -> u64 {
        self.objects.objects.get(name).map_or(0, |bytes| bytes.len() as u64)
    }

    /// Returns the harm to these positions of an object.
    pub(crate) fn harm_in(&self, name: &str, range: &Range<u64>) -> Option<Harm> {
        self.harms.get(name).copied().filter(|harm| harm.touches(range))
    }

    /// Carries out a command's request at the virtual time `now`.
    pub(crate) fn execute(&mut self, command: &StoreCommand, now: u64) -> Done {
        match command {
            StoreCommand::Put { name, .. } | StoreCommand::Delete { name } => {
                if self.protected_until.get(name).is_some_and(|until| now < *until) {
                    return Err(Failure::Protected(format!("{name} is protected")));
                }
                self.harms.remove(name);
                self.protected_until.remove(name);
                request(&mut self.objects, command)
            }
            StoreCommand::Get { name, range } => {
                let mut output = request(&mut self.objects, command)?;
                let start = range.as_ref().map_or(0, |range| range.start);
                match self.harm_in(name, &(start..start + output.bytes.len() as u64)) {
                    None => {}
                    Some(Harm::Lost) => return Err(Failure::Missing),
                    Some(Harm::Cut(len)) => output.bytes.truncate(len.saturating_sub(start) as usize),
                    Some(Harm::Flipped(at)) => {
                        let mut bytes = output.bytes.to_vec();
                        bytes[(at - start) as usize] ^= 1 << (at % 8);
                        output.bytes = Bytes::from(bytes);
                    }
                    Some(harm) => return Err(Failure::Unreadable(format!("it {harm}"))),
                }
                Ok(output)
            }
            StoreCommand::List { .. } => request(&mut self.objects, command).map(|page| self.harm_listing(page)),
        }
    }

    fn harm_listing(&self, mut page: Output) -> Output {
        page.objects.retain(|(name, _)| self.harms.get(name) != Some(&Harm::Lost));
        for (name, size) in &mut page.objects {
            match self.harms.get(name) {
                Some(Harm::Cut(len)) => *size = *len,
                Some(Harm::Archived) => page.archived.push(name.clone()),
                _ => {}
            }
        }
        page
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(harm: Harm) -> FaultyStore {
        let mut store = FaultyStore::default();
        store.objects.objects.insert("a".to_owned(), Bytes::from_static(&[0; 4]));
        store.harms.insert("a".to_owned(), harm);
        store
    }

    fn get(harm: Harm, range: Range<u64>) -> Result<Vec<u8>, Failure> {
        let command = StoreCommand::Get { name: "a".to_owned(), range: Some(range) };
        Ok(store(harm).execute(&command, 0)?.bytes.to_vec())
    }

    #[test]
    fn damage_changes_only_the_reads_of_its_bytes() {
        assert_eq!(get(Harm::Flipped(2), 1..4).unwrap(), [0, 4, 0]);
        assert_eq!(get(Harm::Flipped(2), 0..2).unwrap(), [0, 0]);
        assert_eq!(get(Harm::Cut(2), 1..4).unwrap(), [0]);
        assert!(matches!(get(Harm::Denied, 0..1), Err(Failure::Unreadable(_))));
    }

    #[test]
    fn object_is_deleted_only_after_its_protection() {
        let mut store = store(Harm::Archived);
        store.protected_until.insert("a".to_owned(), 5);
        let delete = StoreCommand::Delete { name: "a".to_owned() };
        assert!(matches!(store.execute(&delete, 4), Err(Failure::Protected(_))));
        assert!(store.execute(&delete, 5).is_ok());
        assert!(store.harms.is_empty() && store.size_of("a") == 0);
    }
}
