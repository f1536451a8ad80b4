//! The files of earlier incarnations, while damage is being repaired.
//!
//! A damaged frame can hold intact batches, and a suspended group may have entries in any file. Until the owner has a
//! verified replacement, the journal therefore neither recycles nor erases a file that is older than the damage.

use super::Writer;
use crate::id::{FileId, FileKind};

#[derive(Debug, Default)]
pub(in crate::journal) struct Kept {
    /// The incarnation that found the damage, or zero.
    pub(in crate::journal) boot: u64,
    /// The older files that are no longer in use.
    pub(in crate::journal) files: Vec<FileId>,
}

impl Kept {
    /// Whether a recycled file was created before the damage was found.
    pub(in crate::journal) fn covers(&self, file: FileId) -> bool {
        file < FileId::new(FileKind::Journal, self.boot, 0)
    }
}

/// Stops keeping files, and returns those that the owner must remove.
pub(in crate::journal) fn end(writer: &mut Writer) -> Vec<FileId> {
    for file in writer.in_use.values().filter(|file| writer.kept.covers(file.used.file)) {
        writer.erasure.on_file_returned(file.used.file, file.len);
    }
    writer.kept.boot = 0;
    std::mem::take(&mut writer.kept.files)
}
