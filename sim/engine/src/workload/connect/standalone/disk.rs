//! A simulated file on the Connect worker's machine. Writes can fail on a full disk, and a power loss can drop unsynced
//! data. A source's file can be rotated, which starts a new file at the end of its content.

use std::ops::Range;

use bytes::Bytes;
use tidelog_connect::builtin::{File, FileInfo, FileResult, OpenedFile};
use tidelog_protocol::rng::Rng;
use tidelog_spi::contract::Class;

/// The clock of file times advances once per this many written bytes, so that consecutive files can have the same time.
const BYTES_PER_TICK: usize = 128;

/// The content of a file with all its rotated files, and the length of its durable prefix.
#[derive(Debug, Default)]
pub(super) struct Disk {
    pub(super) bytes: Vec<u8>,
    pub(super) durable: usize,
    /// The start of the last write, until the writer moves on. A crash before then can tear the write.
    pub(super) writing: Option<usize>,
    /// Whether the next write fails because the disk is full.
    pub(super) full: bool,
    /// The inode number and the part of `bytes` of each rotated file, oldest first.
    rotated: Vec<(u64, Range<usize>)>,
    /// The inode numbers of the file at the path, and of the open file.
    live: u64,
    open: u64,
}

impl Disk {
    /// Renames the file or copies and truncates it, unless it is empty or ends within a line. Returns whether it did.
    pub(super) fn rotate(&mut self, copies: bool) -> bool {
        let range = self.range(self.live);
        let can_rotate = self.bytes[range.clone()].ends_with(b"\n");
        if can_rotate {
            let new = self.rotated.len() as u64 + 1;
            self.rotated.push((if copies { new } else { std::mem::replace(&mut self.live, new) }, range));
        }
        can_rotate
    }

    /// Returns the part of `bytes` that the file with this inode number holds.
    fn range(&self, id: u64) -> Range<usize> {
        let live = self.rotated.last().map_or(0, |(_, range)| range.end)..self.bytes.len();
        self.rotated.iter().find(|(other, _)| *other == id).map_or(live, |(_, range)| range.clone())
    }

    fn metadata(id: u64, range: &Range<usize>) -> FileInfo {
        FileInfo::new(id, range.len() as u64, (1 + range.end / BYTES_PER_TICK) as u64)
    }

    fn read_file(&self, id: u64, at: u64, max_len: usize) -> Bytes {
        let rest = self.bytes[self.range(id)].get(at as usize..).unwrap_or_default();
        Bytes::copy_from_slice(&rest[..rest.len().min(max_len)])
    }

    /// Simulates a crash of the worker, which is a power loss if `power` is set.
    pub(super) fn end(&mut self, power: bool, rng: &mut Rng) {
        let least = if power { self.durable } else { self.writing.unwrap_or(self.bytes.len()) };
        let left = rng.between(least.min(self.bytes.len()) as u64, self.bytes.len() as u64);
        self.bytes.truncate(left as usize);
        // Data that survives a kill is not yet durable: the next incarnation must sync it before relying on it.
        (self.writing, self.durable) = (None, self.durable.min(self.bytes.len()));
    }
}

impl File for Disk {
    fn open(&mut self) -> FileResult<Option<u64>> {
        self.open = self.live;
        Ok(Some(self.range(self.open).len() as u64))
    }

    fn open_to_write(&mut self) -> FileResult<OpenedFile> {
        Ok(OpenedFile { length: self.bytes.len() as u64, own: true })
    }

    fn read(&mut self, at: u64, max_len: usize) -> FileResult<Bytes> {
        Ok(self.read_file(self.open, at, max_len))
    }

    fn is_replaced(&mut self, length: u64) -> FileResult<bool> {
        let has_successor = self.open != self.live && !self.range(self.live).is_empty();
        Ok(has_successor || (self.range(self.open).len() as u64) < length)
    }

    fn cut(&mut self, from: u64, to: u64) -> FileResult<()> {
        if self.bytes.len() as u64 == from {
            self.bytes.truncate(to as usize);
            self.durable = self.durable.min(self.bytes.len());
        }
        Ok(())
    }

    fn append(&mut self, bytes: &[u8]) -> FileResult<()> {
        self.writing = Some(self.bytes.len());
        if std::mem::take(&mut self.full) {
            return Err((Class::Retriable, "the disk is full".to_owned()));
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn sync(&mut self) -> FileResult<()> {
        self.durable = self.bytes.len();
        Ok(())
    }

    fn info(&mut self) -> FileResult<Option<FileInfo>> {
        Ok(Some(Self::metadata(self.open, &self.range(self.open))))
    }

    fn is_at_path(&mut self) -> FileResult<bool> {
        Ok(self.open == self.live)
    }

    fn siblings(&mut self) -> FileResult<(String, Vec<(String, FileInfo)>)> {
        // As with logrotate, the newest file has the number 1.
        let numbered = self.rotated.iter().rev().zip(1..);
        let files = numbered.map(|((id, range), number)| (format!("in.{number}"), Self::metadata(*id, range)));
        Ok(("in".to_owned(), files.collect()))
    }

    fn read_sibling(&mut self, id: u64, at: u64, max_bytes: usize) -> FileResult<Option<Bytes>> {
        Ok(Some(self.read_file(id, at, max_bytes)))
    }
}
