//! Builds the journal and the formation record of a restored data directory in memory.

use std::collections::BTreeMap;

use crate::config::Settings;
use crate::disk::{DiskCommand, DiskOutput};
use crate::formation::{BootstrapRecord, Record, Role, Written};
use crate::id::{DirectoryId, FileId, FileIds, FileKind, RaftGroupId, ReplicaId};
use crate::journal::{self, HardState, Identity, Journal, Mark};

/// The boot counter of the restore itself. The broker's first start has the next one.
pub(super) const BOOT: u64 = 1;
const JOURNAL_FILE_BYTES: u64 = 256 * 1024;

pub(super) type Files = BTreeMap<FileId, Vec<u8>>;

/// Returns the files with which the node `replica` of a cluster starts from these checkpoints.
pub(super) fn build(
    bootstrap: &BootstrapRecord,
    (directory, replica): (DirectoryId, ReplicaId),
    checkpoints: Vec<(RaftGroupId, Mark)>,
    ids: &mut FileIds,
) -> Files {
    let defaults = Settings::node();
    let settings = journal::Settings {
        file_bytes: defaults.journal_file_bytes,
        file_bytes_first: JOURNAL_FILE_BYTES,
        rest_bytes: defaults.journal_rest_bytes,
        files_max: defaults.journal_files_max,
        files_target: defaults.journal_files_target,
        sector_bytes: defaults.sector_bytes,
        block_bytes_max: defaults.journal_block_bytes,
    };
    let mut files = Files::new();
    let mut journal =
        Journal::open(settings, Identity { cluster: bootstrap.cluster, directory, boot: BOOT }, Vec::new());
    drain(&mut journal, ids, &mut files);
    for (group, mark) in checkpoints {
        let hard = HardState { term: mark.applied_term, vote: ReplicaId(0), commit: mark.applied };
        journal.hard_state(group, hard, false);
        journal.install(group, mark);
    }
    drain(&mut journal, ids, &mut files);
    journal.seal();
    drain(&mut journal, ids, &mut files);
    let record = Record::Charter(bootstrap.clone(), Role::Member(replica));
    let written = Written { directory, record, opened: journal.opened(), number: 1, level: bootstrap.level };
    files.insert(ids.mint(FileKind::Formation), written.encode().into());
    files
}

/// Runs the journal until it has written everything.
fn drain(journal: &mut Journal, ids: &mut FileIds, files: &mut Files) {
    let mut commands = Vec::new();
    loop {
        journal.commands(ids, &mut commands);
        if commands.is_empty() {
            return;
        }
        for (tag, command) in commands.drain(..) {
            match command {
                DiskCommand::Allocate { file, len } => {
                    let content = files.entry(file).or_default();
                    content.resize(content.len().max(len as usize), 0);
                }
                DiskCommand::Write { file, at, bytes, .. } => {
                    let bytes = bytes.concat();
                    files.entry(file).or_default()[at as usize..][..bytes.len()].copy_from_slice(&bytes);
                }
                DiskCommand::Truncate { file, len } => files.entry(file).or_default().truncate(len as usize),
                DiskCommand::Remove { file } => _ = files.remove(&file),
                DiskCommand::Sync { .. } => {}
                command => unreachable!("a new journal only writes, but got {command:?}"),
            }
            journal.done(tag, Ok(DiskOutput::Done));
        }
    }
}
