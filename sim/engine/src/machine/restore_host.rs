//! Runs `backup restore` for one node, on a disk whose syncs can fail, and repeats it until it succeeds.
//!
//! A sync fails as on Linux. The error is reported once, and the pages stay in the cache as clean: they read back, and a
//! later sync succeeds, but they never reach the device.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use tidelog_broker::backup::{Backup, Done, Error, Failure, Loss, Op, Output, Restore, RestoreOptions, Token};
use tidelog_broker::controller::image::Image;
use tidelog_broker::formation::BootstrapRecord;
use tidelog_broker::object_store::StoreCommand;
use tidelog_protocol::id::{DirectoryId, FileId, NodeId};
use tidelog_protocol::mutants::Mutants;
use tidelog_protocol::rng::Rng;

use super::command_host::{request, run_slowly};
use super::disk::Disk;
use super::faulty_store::FaultyStore;
use super::store::ObjectStore;

/// The most commands that a fault is planned for.
const FAULTY_COMMANDS_MAX: u64 = 2;

/// What all nodes of a cluster are restored from.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) backup: &'a Backup,
    pub(crate) token: &'a Token,
    pub(crate) store: &'a FaultyStore,
    pub(crate) mutants: Mutants,
}

/// A restored node.
pub(crate) struct Written {
    /// What a power loss leaves of its files.
    pub(crate) disk: Disk,
    pub(crate) directory: DirectoryId,
    pub(crate) image: Box<Image>,
    pub(crate) bootstrap: BootstrapRecord,
    pub(crate) losses: Vec<Loss>,
    /// A file or a remote object that was not durable when the command succeeded.
    pub(crate) volatile: Option<String>,
    /// The bytes that the last command has read from the store.
    pub(crate) downloaded: u64,
    pub(crate) has_failed_sync: bool,
}

#[derive(Default)]
struct File {
    cache: Vec<u8>,
    device: Vec<u8>,
    dirty: Vec<Range<usize>>,
}

impl File {
    fn write(&mut self, at: usize, bytes: &[u8]) {
        let range = at..at + bytes.len();
        self.cache.resize(self.cache.len().max(range.end), 0);
        self.cache[range.clone()].copy_from_slice(bytes);
        self.dirty.push(range);
    }

    /// Marks all pages as clean, and stores so many thousandths of the writes.
    fn write_back(&mut self, per_mille: u64, rng: &mut Rng) {
        self.device.resize(self.cache.len(), 0);
        for range in std::mem::take(&mut self.dirty) {
            if rng.per_mille(per_mille) {
                self.device[range.clone()].copy_from_slice(&self.cache[range]);
            }
        }
    }
}

/// The fault of one command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// The sync of a file fails.
    Sync,
    /// The same in the folder that serves as the remote store.
    RemoteSync,
    Kill,
    PowerLoss,
}

struct Machine<'a> {
    store: FaultyStore,
    remote: &'a mut ObjectStore,
    rng: Rng,
    files: BTreeMap<FileId, File>,
    /// The remote objects whose sync has failed.
    unsynced: BTreeSet<String>,
    /// The command's fault, and how many more chances to strike it lets pass.
    planned: Option<(Fault, u64)>,
    /// Whether the command's process is gone, so that no operation takes effect.
    is_killed: bool,
    downloaded: u64,
    has_failed_sync: bool,
}

impl Machine<'_> {
    fn strikes(&mut self, fault: Fault) -> bool {
        match &mut self.planned {
            Some((planned, 0)) if *planned == fault => self.planned.take().is_some(),
            Some((planned, left)) if *planned == fault => {
                *left -= 1;
                false
            }
            _ => false,
        }
    }

    fn execute(&mut self, op: Op) -> Done {
        if self.strikes(Fault::PowerLoss) {
            self.lose_power();
        }
        self.is_killed |= self.strikes(Fault::Kill);
        if self.is_killed {
            return Err(Failure::Failed("the command is interrupted".to_owned()));
        }
        let mut output = Output::default();
        match op {
            Op::Store(command) => {
                output = self.store.execute(&command, u64::MAX)?;
                self.downloaded += output.bytes.len() as u64;
            }
            Op::Remote(command) => output = self.request_remote(&command)?,
            Op::Write(file, at, bytes) => self.files.entry(file).or_default().write(at as usize, &bytes),
            Op::Read(file, at, len) => {
                let range = self.files.get(&file).and_then(|it| it.cache.get(at as usize..)?.get(..len as usize));
                output.bytes = range.ok_or(Failure::Missing)?.to_vec().into();
            }
            Op::Sync(file) => self.sync(file)?,
            Op::Recopy(kept) => self.recopy(&kept)?,
            Op::Broker(..) | Op::BrokerRead(..) => unreachable!("a restore has no cluster"),
        }
        Ok(output)
    }

    fn sync(&mut self, id: FileId) -> Result<(), Failure> {
        let fails = self.strikes(Fault::Sync);
        let file = self.files.get_mut(&id).ok_or(Failure::Missing)?;
        file.write_back(if fails { 300 } else { 1_000 }, &mut self.rng);
        if fails { Err(self.failed_sync()) } else { Ok(()) }
    }

    fn failed_sync(&mut self) -> Failure {
        self.has_failed_sync = true;
        Failure::Failed("a sync has failed".to_owned())
    }

    fn recopy(&mut self, kept: &[(FileId, u64)]) -> Result<(), Failure> {
        self.files.retain(|id, _| kept.iter().any(|(kept, _)| kept == id));
        for &(id, len) in kept {
            if let Some(old) = self.files.remove(&id) {
                self.files.entry(id).or_default().write(0, &old.cache[..old.cache.len().min(len as usize)]);
                self.sync(id)?;
            }
        }
        Ok(())
    }

    fn request_remote(&mut self, command: &StoreCommand) -> Done {
        let done = request(self.remote, command);
        if let StoreCommand::Put { name, .. } = command {
            if self.strikes(Fault::RemoteSync) {
                self.unsynced.insert(name.clone());
                return Err(self.failed_sync());
            }
            self.unsynced.remove(name);
        }
        done
    }

    fn lose_power(&mut self) {
        self.is_killed = true;
        for file in self.files.values_mut() {
            file.write_back(500, &mut self.rng);
            file.cache.clone_from(&file.device);
        }
        for name in std::mem::take(&mut self.unsynced) {
            self.remote.objects.remove(&name);
        }
    }

    fn volatile(&self) -> Option<String> {
        let file = self.files.iter().find(|(_, file)| file.cache != file.device);
        file.map(|(id, _)| id.to_string()).or_else(|| self.unsynced.first().cloned())
    }
}

/// Restores a node. The token's lowest node is the first.
///
/// # Errors
/// If a command without a fault fails.
pub(crate) fn write(
    source: Source<'_>,
    node: NodeId,
    remote: &mut ObjectStore,
    rng: &mut Rng,
) -> Result<Written, Error> {
    let restore = Restore::new(source.backup, source.token, node).expect("the token has the backup and the node");
    let mut machine = Machine {
        store: source.store.clone(),
        remote,
        rng: Rng::stream(rng.next_u64(), &[]),
        files: BTreeMap::new(),
        unsynced: BTreeSet::new(),
        planned: None,
        is_killed: false,
        downloaded: 0,
        has_failed_sync: false,
    };
    let mut faults = vec![Fault::Sync, Fault::Sync, Fault::Kill, Fault::PowerLoss];
    if restore.has_remote_segments {
        faults.push(Fault::RemoteSync);
    }
    // Each extent is read and written, and most are the only one of their file.
    let extents = source.backup.extents().len() as u64;
    let is_first = source.token.nodes().first() == Some(&node);
    let mut options = RestoreOptions { is_first, is_repeated: false, has_remote_store: true };
    let mut faulty_commands = rng.below(FAULTY_COMMANDS_MAX + 1);
    let restored = loop {
        let fault = faults[rng.below(faults.len() as u64) as usize];
        let chances = if matches!(fault, Fault::Kill | Fault::PowerLoss) { 3 * extents } else { extents / 2 };
        machine.planned = (faulty_commands > 0).then_some((fault, rng.below(chances + 1)));
        machine.is_killed = false;
        machine.downloaded = 0;
        match run_slowly(source.mutants, rng, async |host| restore.write(host, options).await, |op| machine.execute(op))
        {
            Err(Error::Io(_)) if faulty_commands > 0 && machine.planned.is_none() => faulty_commands -= 1,
            result => break result?,
        }
        options.is_repeated = true;
    };
    let volatile = machine.volatile();
    let Machine { files, downloaded, has_failed_sync, .. } = machine;
    let Restore { directory, image, bootstrap, .. } = restore;
    let disk = Disk::with_files(files.into_iter().map(|(id, file)| (id, file.device)).collect());
    Ok(Written { disk, directory, image, bootstrap, losses: restored.losses, volatile, downloaded, has_failed_sync })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_of_a_failed_sync_read_back_but_never_reach_the_device() {
        let rng = &mut Rng::stream(1, &[]);
        let mut file = File::default();
        file.write(0, b"ab");
        file.write_back(0, rng);
        file.write(2, b"c");
        file.write_back(1_000, rng);
        assert_eq!((&file.cache[..], &file.device[..]), (&b"abc"[..], &b"\0\0c"[..]));
    }
}
