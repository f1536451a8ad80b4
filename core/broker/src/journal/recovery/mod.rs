//! Journal recovery: reads the files, and rebuilds the group table, the live entries and the end of the log.
//!
//! Recovery first syncs every file, because a killed process can leave data in the page cache that is readable now but
//! would not survive a power loss. It then reads the file headers, finds the **head** (the newest file with an intact
//! base record) and replays it. Finally it loads the live entries from older files. A file whose first write was torn
//! is ignored. Free files with a valid header are not read, so recovery time is proportional to the data in use.
//!
//! A disk can hold thousands of bulk files. Recovery touches only the newest few, and those that the head lists.
//!
//! One file is in memory at a time, and [`entries`] limits how many of its entries stay there.
//!
//! Recovery never writes. The writer persists the result in the base record of the next file.

mod entries;
mod replay;

use std::collections::{BTreeMap, BTreeSet};

use std::ops::Range;

use bytes::{Bytes, BytesMut};

use super::base::{Base, UsedFile};
use super::block::{self, FILE_HEADER_BYTES, FileHeader, HeaderFound};
use super::deferred::Deferred;
use super::frame::{Body, Frame, Salt, Stamp};
use super::table::Table;
use super::writer::{Bulk, InUse, Kept, Writer, relocation_limit};
use super::{Cut, Damage, Done, FORMAT_VERSION, Identity, Recovered, Settings};
use crate::collections::{CollectTree, SharedSort};
use crate::disk::{DiskCommand, DiskError, DiskOutput, DiskResult};
use crate::id::FileId;
use crate::mutants::{Mutant, Mutants};
use entries::LiveEntries;

/// The chunk size for rereading a file after a read of the whole file failed.
const READ_BYTES: u64 = 1024 * 1024;
/// Small journal files take this many reads, so that tests reach the boundaries between them.
const READS_PER_FILE_MIN: u64 = 8;
/// The maximum number of concurrent reads of file headers.
const READS_MAX: usize = 4;
/// If the head is a bulk file, it is among this many newest ones. Only two can follow it: one whose first write was
/// torn, and one that was allocated meanwhile.
const NEWEST_BULK_FILES: usize = 3;

/// The state of recovery after a disk command has completed.
pub(super) enum Step {
    /// More reads are needed.
    Reading,
    /// Recovery failed, and the reason has been reported.
    Stopped,
    /// Recovery is complete. Its result is durable once the writer's first base record is.
    Found(Box<Writer>, Box<Recovered>, Deferred),
}

/// The highest block, file sequence and append numbers seen in any valid header or frame.
#[derive(Default, Debug)]
struct Evidence {
    /// The highest block number for each boot counter.
    blocks: BTreeMap<u64, u64>,
    sequence: u64,
    append: u64,
}

impl Evidence {
    fn add(&mut self, stamp: Stamp, append: u64) {
        let block = self.blocks.entry(stamp.boot).or_default();
        *block = (*block).max(stamp.block);
        self.sequence = self.sequence.max(stamp.sequence);
        self.append = self.append.max(append);
    }

    fn add_all(&mut self, found: &[block::Found]) {
        found.iter().for_each(|item| self.add(item.stamp, item.append()));
    }

    /// Returns the highest block of incarnation `boot` that is known to have been synced: the one before the highest
    /// seen.
    fn proven(&self, boot: u64) -> u64 {
        self.blocks.get(&boot).map_or(0, |block| block.saturating_sub(1))
    }
}

#[derive(Debug)]
struct Head {
    header: FileHeader,
    file: FileId,
    bytes: Bytes,
    unreadable: Vec<Range<u64>>,
    older: Vec<UsedFile>,
}

impl Reading {
    fn new(file: FileId, end: u64) -> Self {
        Self {
            file,
            end,
            tag: None,
            single_read: true,
            bytes: BytesMut::new(),
            by_sector_until: 0,
            unreadable: Vec::new(),
        }
    }

    /// The length of the next read.
    fn next_bytes(&self, settings: &Settings) -> u64 {
        if self.single_read {
            return self.end;
        }
        let at = self.bytes.len() as u64;
        let sector = u64::from(settings.sector_bytes);
        let large = READ_BYTES.min(settings.file_bytes / READS_PER_FILE_MIN).next_multiple_of(sector).max(sector);
        let max = if at < self.by_sector_until { sector } else { large };
        max.min(self.end - at)
    }

    /// Adds a chunk, and returns the file's contents once they are complete. A file read in one piece is not copied.
    fn add(&mut self, chunk: Bytes) -> Option<Bytes> {
        if self.single_read {
            return Some(chunk);
        }
        self.bytes.extend_from_slice(&chunk);
        let more = !chunk.is_empty() && (self.bytes.len() as u64) < self.end;
        (!more).then(|| std::mem::take(&mut self.bytes).freeze())
    }

    /// Falls back to smaller reads, or skips the sector if a single-sector read failed. Returns false if nothing is
    /// left to read.
    fn on_read_error(&mut self, settings: &Settings) -> bool {
        if std::mem::replace(&mut self.single_read, false) {
            return true;
        }
        let at = self.bytes.len() as u64;
        let to = at + self.next_bytes(settings);
        if at >= self.by_sector_until {
            self.by_sector_until = to;
            return true;
        }
        self.bytes.resize(to as usize, 0);
        self.unreadable.push(at..to);
        to < self.end
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Sync,
    /// Read the header of each file.
    Headers,
    /// Scan the files without a valid header for evidence of synced blocks.
    Headerless,
    /// Read files, newest first, until the head is found.
    Candidates,
    /// Read the older files that still hold live entries.
    Older,
}

impl Stage {
    fn reads_max(self) -> usize {
        match self {
            Self::Sync | Self::Headers => READS_MAX,
            // These read whole files.
            Self::Headerless | Self::Candidates | Self::Older => 1,
        }
    }
}

/// A file being read.
#[derive(Debug)]
struct Reading {
    file: FileId,
    end: u64,
    /// The tag of the read in flight.
    tag: Option<u64>,
    /// Whether the file is read with one command. Cleared when that read fails.
    single_read: bool,
    bytes: BytesMut,
    /// A chunk read up to this offset failed, so that range is read sector by sector.
    by_sector_until: u64,
    /// Sectors that could not be read. They are zero-filled in `bytes`.
    unreadable: Vec<Range<u64>>,
}

/// A recovery in progress.
#[derive(Debug)]
pub(super) struct Recovery {
    settings: Settings,
    identity: Identity,
    salt: Salt,
    files: BTreeMap<FileId, u64>,
    stage: Stage,
    /// The files that this stage has yet to read, last first.
    todo: Vec<FileId>,
    reading: Vec<Reading>,
    syncing: Option<u64>,
    next_tag: u64,
    headers: BTreeMap<FileId, FileHeader>,
    evidence: Evidence,
    /// Sequence numbers of files whose header or base record was synced but is now lost.
    lost_bases: Vec<u64>,
    head: Option<Head>,
    table: Table,
    entries: LiveEntries,
    in_use: BTreeMap<u64, InUse>,
    cut: Option<Cut>,
    damages: Vec<Damage>,
    /// The journal watermark: the sequence number of a file that an earlier incarnation made durable.
    pub(super) expected: u64,
    pub(super) kept: Kept,
    pub(super) is_outlined: bool,
    pub(super) bulk: Bulk,
    pub(super) mutants: Mutants,
}

impl Recovery {
    pub(super) fn new(settings: Settings, identity: Identity, files: Vec<(FileId, u64)>) -> Self {
        Self {
            settings,
            identity,
            salt: Salt::of(&identity),
            files: files.into_iter().collect_map(),
            stage: Stage::Sync,
            todo: Vec::new(),
            reading: Vec::new(),
            syncing: None,
            next_tag: 0,
            headers: BTreeMap::new(),
            evidence: Evidence::default(),
            lost_bases: Vec::new(),
            head: None,
            table: Table::default(),
            entries: LiveEntries::new(u64::MAX),
            in_use: BTreeMap::new(),
            cut: None,
            damages: Vec::new(),
            expected: 0,
            kept: Kept::default(),
            is_outlined: false,
            bulk: Bulk::default(),
            mutants: Mutants::default(),
        }
    }

    fn tag(&mut self) -> u64 {
        self.next_tag += 1;
        self.next_tag
    }

    /// The files that are not bulk files, with their lengths.
    fn recycled_files(&self) -> impl Iterator<Item = (FileId, u64)> {
        self.files.iter().map(|(file, len)| (*file, *len)).filter(|(file, _)| !file.is_bulk())
    }

    /// The files that can be the head or newer.
    fn possible_heads(&self) -> BTreeSet<FileId> {
        let bulk = self.files.keys().rev().copied().filter(|file| file.is_bulk()).take(NEWEST_BULK_FILES);
        self.recycled_files().map(|(file, _)| file).chain(bulk).collect_set()
    }

    pub(super) fn commands(&mut self, out: &mut Vec<(u64, DiskCommand)>) {
        if self.stage == Stage::Sync && self.syncing.is_none() {
            let tag = self.tag();
            self.syncing = Some(tag);
            let skip_sync = self.mutants.planted(Mutant::RecoveryNoSync);
            let files = self.possible_heads().into_iter().filter(|_| !skip_sync).collect();
            out.push((tag, DiskCommand::Sync { files }));
        }
        for reading in self.reading.iter_mut().filter(|reading| reading.tag.is_none()) {
            self.next_tag += 1;
            reading.tag = Some(self.next_tag);
            let command = DiskCommand::Read {
                file: reading.file,
                at: reading.bytes.len() as u64,
                len: reading.next_bytes(&self.settings),
            };
            out.push((self.next_tag, command));
        }
    }

    pub(super) fn done(&mut self, tag: u64, result: DiskResult, out: &mut Vec<Done>) -> Step {
        if let Some(at) = self.reading.iter().position(|reading| reading.tag == Some(tag)) {
            let reading = &mut self.reading[at];
            reading.tag = None;
            let all = match result {
                Ok(DiskOutput::Read(chunk)) => reading.add(chunk),
                Ok(DiskOutput::Listed(_) | DiskOutput::Done) => panic!("a read must return bytes"),
                // A bad sector must cost only the blocks in it, not the whole file or the start of the broker.
                Err(DiskError::Io(_)) => {
                    let more = reading.on_read_error(&self.settings);
                    (!more).then(|| std::mem::take(&mut reading.bytes).freeze())
                }
                Err(error @ (DiskError::Full | DiskError::Missing)) => {
                    out.push(Done::Failed(format!("failed to read the journal: {error:?}")));
                    return Step::Stopped;
                }
            };
            let Some(bytes) = all else { return Step::Reading };
            let Reading { file, unreadable, .. } = self.reading.remove(at);
            if let Err(reason) = self.read(file, bytes, unreadable) {
                out.push(reason);
                return Step::Stopped;
            }
        } else if self.syncing != Some(tag) {
            return Step::Reading;
        } else if let Err(error) = result {
            // Without the sync, replicas could acknowledge entries that exist only in the page cache.
            out.push(Done::Failed(format!("failed to sync the journal: {error:?}")));
            return Step::Stopped;
        }
        match self.advance() {
            Ok(true) => Step::Reading,
            Ok(false) => {
                let (writer, recovered, deferred) = self.finish();
                out.extend(self.damages.drain(..).map(Done::Corrupt));
                Step::Found(Box::new(writer), Box::new(recovered), deferred)
            }
            Err(reason) => {
                out.push(reason);
                Step::Stopped
            }
        }
    }

    /// Starts the next reads, moving to the next stage when one is finished. Returns false when all stages are done.
    fn advance(&mut self) -> Result<bool, Done> {
        loop {
            while self.reading.len() < self.stage.reads_max()
                && let Some(file) = self.todo.pop()
            {
                let len = self.files[&file];
                let end = match self.stage {
                    Stage::Headers => len.min(FILE_HEADER_BYTES),
                    Stage::Older => len.min(self.older(file).map_or(0, |used| used.end)),
                    Stage::Sync | Stage::Headerless | Stage::Candidates => len,
                };
                if end > 0 {
                    self.reading.push(Reading::new(file, end));
                } else {
                    self.read(file, Bytes::new(), Vec::new())?;
                }
            }
            if !self.reading.is_empty() {
                return Ok(true);
            }
            self.todo = match self.stage {
                Stage::Sync => {
                    self.stage = Stage::Headers;
                    self.possible_heads().into_iter().rev().collect()
                }
                Stage::Headers => {
                    self.stage = Stage::Headerless;
                    self.possible_heads().into_iter().filter(|file| !self.headers.contains_key(file)).collect()
                }
                Stage::Headerless => {
                    self.stage = Stage::Candidates;
                    let mut newest: Vec<_> = self.headers.iter().map(|(file, h)| (h.sequence, *file)).collect();
                    newest.shared_sort();
                    newest.into_iter().map(|(_, file)| file).collect()
                }
                // An older file with a valid header that the head does not list is free. It cannot hold anything newer
                // than its header, because the header is wiped before a file is reused.
                Stage::Candidates => {
                    self.stage = Stage::Older;
                    self.replay();
                    let older = self.head.iter().flat_map(|head| &head.older);
                    let needed = older.filter(|used| self.table.needs(used.sequence)).map(|used| used.file);
                    needed.filter(|file| self.files.contains_key(file)).collect()
                }
                Stage::Older => return Ok(false),
            };
        }
    }

    /// Limits the size of the entries that recovery keeps in memory. The limit is raised to what a start may have to
    /// relocate, because on a full disk only that frees a file for the next start.
    pub(super) fn limit_memory(&mut self, bytes: u64) {
        let relocatable = relocation_limit(self.recycled_files().map(|(_, len)| len).max().unwrap_or(0));
        self.entries = LiveEntries::new(bytes.max(relocatable));
    }

    fn older(&self, file: FileId) -> Option<&UsedFile> {
        self.head.as_ref()?.older.iter().find(|used| used.file == file)
    }

    /// Processes the bytes read from `file` for the current stage.
    fn read(&mut self, file: FileId, bytes: Bytes, unreadable: Vec<Range<u64>>) -> Result<(), Done> {
        match self.stage {
            Stage::Sync => unreachable!("no file is read before the sync"),
            Stage::Headers => return self.header(file, &bytes),
            Stage::Headerless => {
                let found = block::scan(&bytes, 0, self.salt, None);
                self.evidence.add_all(&found);
                if let Some(header) = self.restore_header(file, &bytes, &found) {
                    self.headers.insert(file, header);
                    return Ok(());
                }
                // Two blocks with the same file sequence prove that the first write was synced. The header is then
                // corrupt, not torn.
                if let Some(sequence) = found.iter().map(|item| item.stamp.sequence).max() {
                    let newest = found.iter().filter(|item| item.stamp.sequence == sequence);
                    let blocks = newest.map(|item| item.stamp.block).collect_set();
                    // A read error also rules out a torn write, which leaves each sector readable with its old or new
                    // data.
                    if blocks.len() > 1 || !unreadable.is_empty() {
                        self.lost_bases.push(sequence);
                    }
                }
            }
            Stage::Candidates => self.candidate(file, bytes, unreadable),
            Stage::Older => self.read_older(file, &bytes),
        }
        Ok(())
    }

    fn header(&mut self, file: FileId, bytes: &Bytes) -> Result<(), Done> {
        let header = match FileHeader::parse(bytes) {
            HeaderFound::None => return Ok(()),
            // Taking such a file for a damaged one would let this release overwrite another release's entries.
            HeaderFound::Version(version) => {
                return Err(Done::Newer(format!(
                    "{file} has journal format version {version}; this release reads version {FORMAT_VERSION}"
                )));
            }
            HeaderFound::Header(header) => header,
        };
        let Identity { cluster, directory, boot } = self.identity;
        // No frame of such a file passes its CRC here, so the journal would look empty and be overwritten.
        if header.cluster != cluster.0 || header.directory != directory.0 {
            return Err(Done::Foreign(format!(
                "{file} does not belong to cluster {cluster} and data directory {directory}; give this broker \
                     its own data directory"
            )));
        }
        // File ids and stamps derive from the boot counter, so this incarnation would repeat those of an earlier one.
        if header.boot >= boot {
            return Err(Done::Failed(format!(
                "{file} was written by incarnation {}, but this is incarnation {boot}: the boot counter went \
                     backwards",
                header.boot
            )));
        }
        // Ignore a header that names a different file. It results from a misdirected write or a copy.
        if header.file == file.raw() {
            let stamp = Stamp { sequence: header.sequence, boot: header.boot, block: header.first_block };
            self.evidence.add(stamp, 0);
            self.headers.insert(file, header);
        }
        Ok(())
    }

    /// Derives a corrupt header from the file's first two blocks.
    fn restore_header(&self, file: FileId, bytes: &Bytes, found: &[block::Found]) -> Option<FileHeader> {
        // Zeros mean that the file was wiped for reuse, and a valid header that it is a copy of another file.
        let is_wiped = bytes.iter().take(FILE_HEADER_BYTES as usize).all(|byte| *byte == 0);
        if is_wiped || FileHeader::parse(bytes) != HeaderFound::None {
            return None;
        }
        let first = found.first().filter(|item| item.frame.is_none() && item.stamp.boot < self.identity.boot)?;
        // The second block proves that the first write was synced, and that it began with a base record.
        outlined_base(found, first.stamp)?;
        Some(FileHeader::new(&self.identity, (file, self.files[&file]), first.stamp, u32::try_from(first.at).ok()?))
    }

    /// Checks whether `file`, the newest remaining candidate, is the head.
    fn candidate(&mut self, file: FileId, bytes: Bytes, unreadable: Vec<Range<u64>>) {
        let header = self.headers[&file].clone();
        let stamp = Stamp { sequence: header.sequence, boot: header.boot, block: header.first_block };
        let first = block::read(&bytes, header.sector_bytes as usize, self.salt, stamp);
        // Only a whole block counts, because a partial base record would silently omit groups.
        let mut base = first.end.and_then(|_| base_of(&first.frames)).cloned();
        if base.is_none() {
            let found = block::scan(&bytes, 0, self.salt, Some(header.sequence));
            self.evidence.add_all(&found);
            base = outlined_base(&found, stamp).cloned();
        }
        if let Some(base) = base {
            self.table.max_append = base.max_append;
            self.table.all_suspended = base.all_suspended;
            self.head = Some(Head { header, file, bytes, unreadable, older: base.files });
            self.todo.clear();
            return;
        }
        // A torn write does not shorten a file.
        let truncated = self.files[&file] < header.len;
        // Without such evidence, the file's first write counts as torn, and an older file is the head.
        if self.evidence.proven(header.boot) >= header.first_block || !unreadable.is_empty() || truncated {
            // The base record was synced and is now damaged, so the state of all groups is lost.
            self.lost_bases.push(header.sequence);
        }
    }
}

/// Returns the journal-wide part of the base record, if these frames begin with one.
fn base_of(frames: &[Frame]) -> Option<&Base> {
    match &frames.first()?.body {
        Body::Base(base) => Some(base),
        _ => None,
    }
}

/// Returns the same from the outline of the block `first`.
fn outlined_base(found: &[block::Found], first: Stamp) -> Option<&Base> {
    found.iter().find_map(|item| match item.body()? {
        Body::Outline(frames) if frames.first()?.stamp == first => base_of(frames),
        _ => None,
    })
}
