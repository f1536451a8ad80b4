//! One simulated disk and its mount.
//!
//! The disk is unmounted on drop.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::files::Files;
use super::fuse::Mount;
use super::shared::{Power, Shared};
use crate::rng::Rng;

/// A mounted disk.
#[derive(Debug)]
pub(super) struct Disk {
    shared: Arc<Shared>,
    directory: PathBuf,
    mount: Option<Mount>,
}

impl Disk {
    /// Mounts an empty disk on `directory`, creating the directory if needed.
    pub(super) fn mount(directory: &Path, lies: bool) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        let shared = Arc::new(Shared::new(Files::new(lies)));
        let mount = Mount::new(directory, Arc::clone(&shared))?;
        Ok(Self { shared, directory: directory.to_owned(), mount: Some(mount) })
    }

    /// Blocks all further requests.
    pub(super) fn hold(&self) {
        self.shared.set(Power::Held);
    }

    /// Fails blocked and new requests.
    pub(super) fn off(&self) {
        self.shared.set(Power::Off);
    }

    /// Drops or tears unsynced writes, then resumes serving requests. Returns the number of unsynced items.
    pub(super) fn lose_power(&self, rng: &mut Rng) -> u64 {
        let unsynced = self.shared.lock().files.lose_power(rng);
        self.shared.set(Power::On);
        unsynced
    }

    /// Unmounts the disk and copies its files into the directory, as sparse files.
    pub(super) fn keep(mut self) -> io::Result<()> {
        self.unmount();
        let state = self.shared.lock();
        for (name, ino) in state.files.names() {
            let file = File::create(self.directory.join(String::from_utf8_lossy(name).as_ref()))?;
            let length = state.files.length(ino).unwrap_or(0);
            file.set_len(length)?;
            for (at, bytes) in state.files.stored_pages(ino) {
                file.write_all_at(bytes, at)?;
            }
        }
        Ok(())
    }

    fn unmount(&mut self) {
        let Some(mount) = self.mount.take() else { return };
        self.shared.set(Power::On);
        mount.unmount(&self.directory);
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.unmount();
    }
}
