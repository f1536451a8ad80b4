//! The files by which `kafka-server-stop.sh` finds the brokers that `kafka-server-start.sh` has started.
//!
//! A broker holds a lock on its file while it runs. A file that a killed broker has left is not locked, so the process
//! ID in it, which may have been reused, never gets a signal.

use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

const EXTENSION: &str = "pid";

/// The contents of a file.
#[derive(Serialize, Deserialize)]
pub(super) struct Broker {
    pub(super) pid: u32,
    pub(super) node_id: String,
    pub(super) roles: String,
}

/// The file of this process, which is removed on drop.
pub(super) struct PidFile {
    path: PathBuf,
    _lock: File,
}

impl PidFile {
    pub(super) fn create(directory: &Path, broker: &Broker) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        let path = directory.join(format!("server-{}.{EXTENSION}", broker.pid));
        // The file gets its name once it is locked and complete.
        let unfinished = path.with_extension("new");
        let mut file = File::create(&unfinished)?;
        file.lock()?;
        file.write_all(&serde_json::to_vec(broker)?)?;
        fs::rename(&unfinished, &path)?;
        Ok(Self { path, _lock: file })
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

/// A broker that was running when its file was read.
pub(super) struct Running {
    pub(super) broker: Broker,
    file: File,
}

impl Running {
    pub(super) fn has_stopped(&self) -> bool {
        !is_locked(&self.file)
    }
}

fn is_locked(file: &File) -> bool {
    matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))
}

/// Returns the running brokers that have a file in `directory`.
pub(super) fn running(directory: &Path) -> io::Result<Vec<Running>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut found = Vec::new();
    for entry in entries {
        let path = entry?.path();
        // A broker may remove its file meanwhile, and other programs may keep files here.
        if path.extension().is_some_and(|extension| extension == EXTENSION)
            && let Ok(file) = File::open(&path)
            && is_locked(&file)
            && let Ok(broker) = serde_json::from_reader(&file)
        {
            found.push(Running { broker, file });
        }
    }
    Ok(found)
}
