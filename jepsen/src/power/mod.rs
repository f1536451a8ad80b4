//! Simulates power loss with an in-memory file system, mounted through FUSE on each node's data directory.
//!
//! | Module | Purpose |
//! |---|---|
//! | `files` | The file system, and which writes survive |
//! | `shared` | The files of one disk, and whether it has power |
//! | `disk` | One mounted disk |
//! | `fuse` | The mount through which a node reaches the files, which needs Linux |
//!
//! Without `/dev/fuse` or the permission to mount, a power loss only kills all nodes at once, and the page cache
//! survives. [`Disks::real`] distinguishes the two cases.

// Without FUSE, nothing reads or writes the files.
#![cfg_attr(not(target_os = "linux"), allow(dead_code))]

mod disk;
mod files;
#[cfg_attr(not(target_os = "linux"), path = "no_fuse.rs")]
mod fuse;
mod shared;

use std::io;
use std::path::Path;

use crate::rng::Rng;
use disk::Disk;

/// The disks of all nodes.
#[derive(Debug)]
pub(crate) struct Disks {
    disks: Vec<Disk>,
    rng: Rng,
    at_stake: u64,
}

impl Disks {
    /// Mounts nothing, so the nodes use the host's file system.
    pub(crate) fn none() -> Self {
        Self { disks: Vec::new(), rng: Rng::new(0, "disks"), at_stake: 0 }
    }

    /// Mounts an empty disk on each directory. With `lies`, the disks acknowledge durable writes too early.
    pub(crate) fn mount<'a>(directories: impl Iterator<Item = &'a Path>, seed: u64, lies: bool) -> io::Result<Self> {
        let disks = directories.map(|directory| Disk::mount(directory, lies)).collect::<io::Result<_>>()?;
        Ok(Self { disks, rng: Rng::new(seed, "disks"), at_stake: 0 })
    }

    /// Returns whether simulated disks are mounted, so that a power loss can lose data.
    pub(crate) fn real(&self) -> bool {
        !self.disks.is_empty()
    }

    /// Returns the number of unsynced sectors and metadata changes, summed over all power losses.
    pub(crate) fn at_stake(&self) -> u64 {
        self.at_stake
    }

    /// Blocks all requests to the disks.
    pub(crate) fn hold(&self) {
        self.disks.iter().for_each(Disk::hold);
    }

    /// Fails blocked and new requests, so that killed processes can exit.
    pub(crate) fn off(&self) {
        self.disks.iter().for_each(Disk::off);
    }

    /// Drops or tears unsynced writes, then resumes serving requests.
    pub(crate) fn lose_power(&mut self) {
        for disk in &self.disks {
            self.at_stake += disk.lose_power(&mut self.rng);
        }
    }

    /// Unmounts the disks and copies their files into the directories where they were mounted.
    pub(crate) fn keep(mut self) -> io::Result<()> {
        self.disks.drain(..).try_for_each(Disk::keep)
    }
}
