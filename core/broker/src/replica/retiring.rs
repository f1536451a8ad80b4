//! What a removed replica leaves behind.

use std::collections::BTreeSet;

use crate::id::FileId;
use crate::journal::Ticket;

/// The files of a removed replica. They are deleted once the journal has durably dropped the Raft group and no disk
/// operation uses them.
#[derive(Debug)]
pub(super) struct Retiring {
    pub(super) forgotten: Ticket,
    pub(super) files: BTreeSet<FileId>,
    /// The number of disk operations in flight on these files.
    pub(super) outstanding: u64,
}
