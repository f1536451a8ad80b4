//! One simulated disk: its files, and whether it serves requests.
//!
//! The disk is unmounted on drop.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use super::files::Files;
use super::fuse::Mount;
use crate::rng::Rng;

/// Whether a disk serves requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Power {
    On,
    /// Requests block.
    Held,
    /// Requests fail with `EIO`.
    Off,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) power: Power,
    pub(super) files: Files,
}

/// The part of a disk that the thread of its mount uses too.
#[derive(Debug)]
pub(super) struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Blocks while the disk is held.
    pub(super) fn lock_for_request(&self) -> MutexGuard<'_, State> {
        let state = self.changed.wait_while(self.lock(), |state| state.power == Power::Held);
        state.unwrap_or_else(PoisonError::into_inner)
    }
}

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
        let state = Mutex::new(State { power: Power::On, files: Files::new(lies) });
        let shared = Arc::new(Shared { state, changed: Condvar::new() });
        let mount = Mount::new(directory, Arc::clone(&shared))?;
        Ok(Self { shared, directory: directory.to_owned(), mount: Some(mount) })
    }

    /// Blocks all further requests.
    pub(super) fn hold(&self) {
        self.set(Power::Held);
    }

    /// Fails blocked and new requests.
    pub(super) fn off(&self) {
        self.set(Power::Off);
    }

    /// Drops or tears unsynced writes, then resumes serving requests. Returns the number of unsynced items.
    pub(super) fn lose_power(&self, rng: &mut Rng) -> u64 {
        let unsynced = self.shared.lock().files.lose_power(rng);
        self.set(Power::On);
        unsynced
    }

    fn set(&self, power: Power) {
        self.shared.lock().power = power;
        self.shared.changed.notify_all();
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
        self.set(Power::On);
        mount.unmount(&self.directory);
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        self.unmount();
    }
}
