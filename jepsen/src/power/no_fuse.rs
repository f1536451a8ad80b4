//! Replaces `fuse` on systems other than Linux.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::shared::Shared;

#[derive(Debug)]
pub(super) enum Mount {}

impl Mount {
    pub(super) fn new(_directory: &Path, _disk: Arc<Shared>) -> io::Result<Self> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "simulated disks are available only on Linux"))
    }

    pub(super) fn unmount(self, _directory: &Path) {}
}
