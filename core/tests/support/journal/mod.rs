//! A journal on a disk in memory, and a model of what the journal promises.

pub(crate) mod model;

use bytes::Bytes;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::journal::{Damage, Done, Entry, HardState, Identity, Journal, Mark, Recovered, Settings};
use tidelog_protocol::id::{ClusterId, DirectoryId, FileId, FileIds, Index, RaftGroupId, ReplicaId, Term};

pub(crate) use super::disk::{MemoryDisk, SECTOR, Written};

/// File sequence and block number of the block that begins at `at`.
fn stamp(bytes: &[u8], at: usize) -> (u64, u64) {
    let number = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
    (number(at + 16), number(at + 32))
}

/// Whether a command wipes the header of a file that is to be written over: a first block needs more than a sector.
pub(crate) fn is_wipe(command: &DiskCommand) -> bool {
    match command {
        DiskCommand::Write { at, bytes, .. } => *at == 0 && bytes.iter().map(Bytes::len).sum::<usize>() == SECTOR,
        _ => false,
    }
}

/// The writes that nothing was written over since: harm to one of them is harm to one block.
pub(crate) fn standing(disk: &MemoryDisk) -> Vec<Written> {
    let apart = |write: &Written, later: &Written| {
        later.file != write.file || later.at + later.len <= write.at || write.at + write.len <= later.at
    };
    let writes = disk.writes.iter().enumerate();
    let standing = writes.filter(|(number, write)| disk.writes[number + 1..].iter().all(|later| apart(write, later)));
    // What wiped a header is no block.
    standing.map(|(_, write)| *write).filter(|write| (write.at, write.len) != (0, SECTOR as u64)).collect()
}

pub(crate) fn settings() -> Settings {
    Settings {
        file_bytes: 16 * 1024,
        file_bytes_first: 8 * 1024,
        rest_bytes: 32 * 1024,
        files_max: 16,
        files_target: 4,
        sector_bytes: SECTOR as u32,
        block_bytes_max: 4096,
    }
}

/// The length of the first file with [`roomy`] settings.
pub(crate) const FIRST: u64 = 64 * 1024;

/// As on a node, even the first file is too long to pass for a spare, and what fills half of it does not move with a start.
pub(crate) fn roomy() -> Settings {
    Settings { file_bytes: 4 * FIRST, file_bytes_first: FIRST, block_bytes_max: FIRST, ..settings() }
}

pub(crate) fn identity(boot: u64) -> Identity {
    Identity { cluster: ClusterId([7; 16]), directory: DirectoryId([9; 16]), boot }
}

pub(crate) fn entry(index: u64, term: u64, len: usize) -> Entry {
    let byte = (index * 31 + term * 7) as u8;
    Entry {
        index: Index(index),
        term: Term(term),
        kind: 1,
        context: Bytes::from(vec![byte; (index % 9) as usize]),
        data: Bytes::from(vec![byte.wrapping_add(1); len]),
    }
}

pub(crate) fn entries(range: std::ops::RangeInclusive<u64>, term: u64, len: usize) -> Vec<Entry> {
    range.map(|index| entry(index, term, len)).collect()
}

pub(crate) fn hard(term: u64, vote: u64, commit: u64) -> HardState {
    HardState { term: Term(term), vote: ReplicaId(vote), commit: Index(commit) }
}

pub(crate) fn mark(applied: u64, term: u64) -> Mark {
    let (index, term) = (Index(applied), Term(term));
    let body = Bytes::from(vec![applied as u8; (applied % 40) as usize]);
    Mark { applied: index, applied_term: term, body }
}

/// A broker's disk with a journal on it.
pub(crate) struct Host {
    pub(crate) disk: MemoryDisk,
    /// File sequence and block number of the last block that was done, over all incarnations.
    last_done: (u64, u64),
    pub(crate) journal: Journal,
    pub(crate) ids: FileIds,
    pub(crate) boot: u64,
    pub(crate) settings: Settings,
    /// Commands begun and not finished.
    pub(crate) pending: Vec<(u64, DiskCommand)>,
    /// All commands of this incarnation.
    pub(crate) asked: Vec<DiskCommand>,
    pub(crate) events: Vec<Done>,
}

impl Host {
    /// Starts a journal on a disk; nothing is run yet.
    pub(crate) fn start(disk: MemoryDisk, boot: u64, settings: Settings) -> Self {
        let journal = Journal::open(settings, identity(boot), disk.listing());
        Self {
            disk,
            last_done: (0, 0),
            journal,
            ids: FileIds::new(boot),
            boot,
            settings,
            pending: Vec::new(),
            asked: Vec::new(),
            events: Vec::new(),
        }
    }

    /// A new disk, recovered.
    pub(crate) fn fresh() -> Self {
        let mut host = Self::start(MemoryDisk::default(), 1, settings());
        host.recover();
        host
    }

    /// A new disk, recovered, and with its spares.
    pub(crate) fn with(settings: Settings) -> Self {
        let mut host = Self::start(MemoryDisk::default(), 1, settings);
        host.settle();
        host
    }

    /// Appends one entry of so many bytes in term 1, and runs until nothing is asked for. Gives the last block.
    pub(crate) fn write(&mut self, group: RaftGroupId, index: u64, len: u64) -> Written {
        self.journal.append(group, vec![entry(index, 1, len as usize)], None, None);
        self.settle();
        self.last_block()
    }

    pub(crate) fn last_block(&self) -> Written {
        let mut blocks = self.disk.writes.iter().filter(|write| (write.at, write.len) != (0, SECTOR as u64));
        *blocks.next_back().expect("a block was written")
    }

    /// The next incarnation, once it has recovered and asks for nothing more; and what it found.
    pub(crate) fn restarted(self) -> (Self, Recovered) {
        let mut host = self.killed();
        let recovered = host.recover();
        host.settle();
        (host, recovered)
    }

    /// A file is opened only when its length is known to be durable, and no old header stands in front.
    fn is_ready(&self, file: FileId) -> bool {
        let allocated = self.asked.iter().any(|it| matches!(it, DiskCommand::Allocate { file: id, .. } if *id == file));
        allocated && !self.disk.files[&file].durable.starts_with(b"tidelogJ")
    }

    /// Collects commands: writes begin at once.
    pub(crate) fn collect(&mut self) {
        let mut out = Vec::new();
        self.journal.commands(&mut self.ids, &mut out);
        let writes = self.pending.iter().chain(&out).map(|(_, command)| command).filter(|command| !is_wipe(command));
        let writes = writes.filter(|command| matches!(command, DiskCommand::Write { .. }));
        assert!(writes.count() <= 1, "one block is in flight");
        for (_, command) in &out {
            if let DiskCommand::Write { file, at: 0, .. } = command {
                assert!(is_wipe(command) || self.is_ready(*file), "{file} is opened before it is ready");
            }
            self.disk.begin(command);
            self.asked.push(command.clone());
        }
        self.pending.extend(out);
        self.journal.check();
    }

    /// Finishes one pending command. False if there is none.
    pub(crate) fn finish_one(&mut self) -> bool {
        if self.pending.is_empty() {
            return false;
        }
        let (tag, command) = self.pending.remove(0);
        let result = self.disk.finish(&command);
        self.ascends(&command);
        self.events.extend(self.journal.done(tag, result));
        self.journal.check();
        true
    }

    /// Block numbers and file sequences ascend.
    fn ascends(&mut self, command: &DiskCommand) {
        let DiskCommand::Write { file, at, durable, .. } = command else { return };
        if is_wipe(command) {
            return assert!(*durable, "a header is wiped durably");
        }
        let (sequence, block) = stamp(&self.disk.files[file], if *at == 0 { SECTOR } else { *at as usize });
        let ascends = block > self.last_done.1 && sequence >= self.last_done.0 + u64::from(*at == 0);
        assert!(ascends, "block numbers and file sequences ascend");
        self.last_done = (sequence, block);
    }

    /// Runs until nothing is asked for.
    pub(crate) fn settle(&mut self) {
        loop {
            self.collect();
            if !self.finish_one() {
                return;
            }
        }
    }

    /// Runs until recovery ends, and gives what it found.
    pub(crate) fn recover(&mut self) -> Recovered {
        loop {
            self.collect();
            assert!(self.finish_one(), "recovery waits for nothing: {:?}", self.events);
            let done = self.events.iter().find_map(|event| match event {
                Done::Recovered(recovered) => Some((**recovered).clone()),
                _ => None,
            });
            if let Some(recovered) = done {
                return recovered;
            }
        }
    }

    /// The process dies, the next one starts: the page cache stays.
    pub(crate) fn killed(self) -> Self {
        Self { last_done: self.last_done, ..Self::start(self.disk, self.boot + 1, self.settings) }
    }

    /// Power is lost; of unsynced sectors those stay that `keep` says.
    pub(crate) fn power_lost(mut self, keep: &mut dyn FnMut() -> bool) -> Self {
        self.disk.lose_power(keep);
        self.killed()
    }

    /// Runs until an empty block is the last.
    pub(crate) fn seal(&mut self) {
        self.settle();
        while self.journal.is_idle_unsealed() {
            self.journal.seal();
            self.settle();
        }
    }

    /// Changes synced bytes behind the journal's back.
    pub(crate) fn damage(&mut self, file: FileId, at: u64, change: impl Fn(&mut u8)) {
        // Recovery cannot count on from what is no longer there.
        self.last_done = (0, 0);
        let file = self.disk.files.get_mut(&file).expect("damaged files exist");
        change(&mut file[at as usize]);
        change(&mut file.durable[at as usize]);
    }

    /// Changes a bit of a block. Byte 200 of a block of one group lies in its first frame behind the directory.
    pub(crate) fn flip(&mut self, block: Written, at: u64) {
        self.damage(block.file, block.at + at, |byte| *byte ^= 1);
    }

    /// So many of the first bytes of a block read as zeros.
    pub(crate) fn blank(&mut self, block: Written, len: u64) {
        (block.at..block.at + len).for_each(|at| self.damage(block.file, at, |byte| *byte = 0));
    }

    /// Makes a file shorter behind the journal's back.
    pub(crate) fn shorten(&mut self, file: FileId, len: u64) {
        self.last_done = (0, 0);
        self.disk.run(&DiskCommand::Truncate { file, len }).expect("the file exists");
    }

    /// The damage that this incarnation told of.
    pub(crate) fn reported(&self) -> Vec<Damage> {
        let damage = |event: &Done| if let Done::Corrupt(damage) = event { Some(damage.clone()) } else { None };
        self.events.iter().filter_map(damage).collect()
    }

    pub(crate) fn damages(&self) -> usize {
        self.reported().len()
    }
}
