//! A store in a local folder.
//!
//! `object_store` has one too, but it keeps incomplete files next to the complete ones, where queries would read them
//! after a crash.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use tidelog_connectors_common::status;
use tidelog_sdk::{Error, Result};

use super::{Entry, NewObject, OBJECT_BYTES_MAX, Store};

pub(crate) struct Folder {
    /// An absolute path.
    pub(crate) root: PathBuf,
}

impl Folder {
    fn try_create(&self, object: &NewObject<'_>) -> io::Result<bool> {
        let temporary = self.root.join(&object.temporary_name);
        temporary.parent().map_or(Ok(()), fs::create_dir_all)?;
        let mut file = File::create_new(&temporary)?;
        let written = file.write_all(&object.content).and_then(|()| file.sync_all());
        let linked = written.and_then(|()| self.link(&temporary, object.name));
        if_found(fs::remove_file(&temporary))?;
        linked
    }

    /// Gives a synced file a second name. Unlike a rename, a link fails if that name is taken.
    fn link(&self, source: &Path, name: &str) -> io::Result<bool> {
        let path = self.root.join(name);
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        self.check_case(name.rsplit_once('/').map_or("", |(directory, _)| directory))?;
        let is_new = match fs::hard_link(source, &path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => false,
            other => other.map(|()| true)?,
        };
        // A task that was killed may have created any of these entries without syncing it.
        for directory in path.ancestors().skip(1) {
            match File::open(directory).and_then(|directory| directory.sync_all()) {
                Err(_) if !directory.starts_with(&self.root) => break,
                other => other?,
            }
        }
        Ok(is_new)
    }

    /// Fails if the file system ignores case, and has the directory under another spelling. Two topics whose names
    /// differ only in case would otherwise share a commit log, and the sink would skip the records of one.
    fn check_case(&self, directory: &str) -> io::Result<()> {
        let expected = self.root.canonicalize()?.join(directory);
        let found = expected.canonicalize()?;
        if found != expected && found.as_os_str().eq_ignore_ascii_case(&expected) {
            let found = found.display();
            return Err(io::Error::other(format!(
                "the file system ignores case, and already has {found}: use that spelling, or another topics.dir"
            )));
        }
        Ok(())
    }

    fn report<T>(&self, action: &str, name: &str, result: io::Result<T>) -> Result<T> {
        status::restart_call_timeout();
        result
            .map_err(|error| Error::from(error).context(format!("cannot {action} {}", self.root.join(name).display())))
    }
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

impl Store for Folder {
    fn create(&self, object: &NewObject<'_>) -> Result<bool> {
        self.report("write", object.name, self.try_create(object))
    }

    fn create_from(&self, source: &str, object: &NewObject<'_>) -> Result<bool> {
        self.report("link", object.name, self.link(&self.root.join(source), object.name))
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>> {
        let mut content = Vec::new();
        let read = File::open(self.root.join(name)).and_then(|it| it.take(OBJECT_BYTES_MAX).read_to_end(&mut content));
        Ok(self.report("read", name, if_found(read))?.map(|_| content.into()))
    }

    fn entries(&self, directory: &str) -> Result<Vec<Entry>> {
        // Another task may delete a file during the listing.
        let describe = |entry: io::Result<fs::DirEntry>| {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let metadata = if_found(fs::metadata(entry.path()))?.filter(|it| it.is_file() || it.is_dir());
            Ok(metadata.map(|it| Entry {
                name,
                size: it.is_file().then_some(it.len()),
                version: format!("{}-{}-{}.{:09}", it.ino(), it.len(), it.mtime(), it.mtime_nsec()),
            }))
        };
        let entries = self
            .check_case(directory)
            .and_then(|()| fs::read_dir(self.root.join(directory)))
            .and_then(|entries| entries.map(describe).filter_map(io::Result::transpose).collect());
        Ok(self.report("list", directory, if_found(entries))?.unwrap_or_default())
    }

    /// A listing replaces the bytes of a name that are not UTF-8.
    fn accepts(&self, name: &str) -> bool {
        !name.contains(char::REPLACEMENT_CHARACTER) || self.root.join(name).exists()
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.report("delete", name, if_found(fs::remove_file(self.root.join(name)))).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_that_differs_only_in_case_is_refused() {
        let folder = Folder { root: std::env::temp_dir().join(format!("tidelog-folder-{}", std::process::id())) };
        fs::create_dir_all(folder.root.join("Orders/0")).unwrap();
        // The link imitates a file system that ignores case. On such a file system, the name exists already.
        let _ = std::os::unix::fs::symlink("Orders", folder.root.join("orders"));
        let source = folder.root.join("source");
        fs::write(&source, "x").unwrap();
        let refused = folder.link(&source, "orders/0/commit");
        let linked = folder.link(&source, "Orders/0/commit");
        let listed = ["Orders/0", "orders/0", "missing"].map(|name| folder.entries(name).ok().map(|all| all.len()));
        fs::remove_dir_all(&folder.root).unwrap();
        assert!(refused.unwrap_err().to_string().contains("ignores case"));
        assert!(linked.unwrap());
        assert_eq!(listed, [Some(1), None, Some(0)]);
    }
}
