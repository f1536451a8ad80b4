//! The operations that the connectors need from a store.

pub(crate) mod cloud;
pub(crate) mod folder;
pub(crate) mod webhdfs;

use bytes::Bytes;
use tidelog_sdk::Result;

/// The largest object that is read or decompressed. The sink's buffer limit keeps its objects well below this.
pub(crate) const OBJECT_BYTES_MAX: u64 = 1 << 30;

/// An object to create.
#[derive(Clone)]
pub(crate) struct NewObject<'a> {
    pub(crate) name: &'a str,
    pub(crate) content: Bytes,
    /// A name that no other request uses. A file system keeps the content there until it is complete.
    pub(crate) temporary_name: String,
    /// For stores that are configured to tag objects.
    pub(crate) tags: Vec<(&'static str, String)>,
}

/// An object or a directory in a listing.
pub(crate) struct Entry {
    /// The last segment of its name. It is empty for the directory between two slashes in a row.
    pub(crate) name: String,
    /// `None` for a directory.
    pub(crate) size: Option<u64>,
    /// Differs between objects that have had this name, also in other stores. It may change while the content does not.
    pub(crate) version: String,
}

/// A strongly consistent store of immutable objects. A request that has failed may still take effect, even later.
pub(crate) trait Store: Send + Sync {
    /// Creates an object atomically and durably. Returns `false`, and changes nothing, if the name is taken.
    fn create(&self, object: &NewObject<'_>) -> Result<bool>;

    /// Like `create`, but the store takes the content from its object `source`, which it may delete on success.
    /// Fails if the store cannot do that.
    fn create_from(&self, source: &str, object: &NewObject<'_>) -> Result<bool>;

    /// Returns `None` only if the store itself reports that the object does not exist. The error has the class `Data`
    /// if the object is archived.
    fn get(&self, name: &str) -> Result<Option<Bytes>>;

    /// Returns whether a listed name can be read or listed in turn.
    fn accepts(&self, _name: &str) -> bool {
        true
    }

    /// Lists a directory, in any order. One that does not exist is empty.
    fn entries(&self, directory: &str) -> Result<Vec<Entry>>;

    /// Returns only the names of the entries.
    fn list(&self, directory: &str) -> Result<Vec<String>> {
        Ok(self.entries(directory)?.into_iter().map(|entry| entry.name).filter(|name| !name.is_empty()).collect())
    }

    /// Deletes an object, if it exists.
    fn delete(&self, name: &str) -> Result<()>;

    /// Returns how many objects may be created at a time.
    fn concurrency(&self) -> usize {
        8
    }
}
