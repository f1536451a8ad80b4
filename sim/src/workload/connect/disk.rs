//! A simulated file on the Connect worker's machine. Writes can fail on a full disk, and a power loss can drop unsynced
//! data.

use bytes::Bytes;
use tidelog_core::connect::builtin::{File, FileResult, OpenedFile};
use tidelog_core::rng::Rng;
use tidelog_spi::contract::Class;

/// The content of a file, and the length of its durable prefix.
#[derive(Debug, Default)]
pub(super) struct Disk {
    pub(super) bytes: Vec<u8>,
    pub(super) durable: usize,
    /// The start of the last write, until the writer moves on. A crash before then can tear the write.
    pub(super) writing: Option<usize>,
    /// Whether the next write fails because the disk is full.
    pub(super) full: bool,
}

impl Disk {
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
        Ok(Some(self.bytes.len() as u64))
    }

    fn open_to_write(&mut self) -> FileResult<OpenedFile> {
        Ok(OpenedFile { length: self.bytes.len() as u64, own: true })
    }

    fn read(&mut self, at: u64, max_len: usize) -> FileResult<Bytes> {
        let rest = self.bytes.get(at as usize..).unwrap_or_default();
        Ok(Bytes::copy_from_slice(&rest[..rest.len().min(max_len)]))
    }

    fn is_replaced(&mut self, length: u64) -> FileResult<bool> {
        Ok((self.bytes.len() as u64) < length)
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
}
