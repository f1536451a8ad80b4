//! Cuts a segment of a backup into batches, and finds the first whole batch after each bad extent.
//!
//! The result depends only on the segment and on which extents are bad, so it is the same on every node.

use std::ops::Range;

use bytes::{Buf, BytesMut};

use super::Error;
use super::extents::{BadExtents, ExtentReader, Lost, NOT_COPIED};
use super::format::File;
use super::host::Io;
use crate::id::Offset;
use crate::kafka::batch::{Check, HEADER_BYTES, Header, StoredView, views};

/// How many bytes of batches must follow a header that a search has found, because a record can contain batches too.
const CONFIRM_BYTES: usize = 16 * 1024 * 1024;
const INVALID: &str = "the segment has an invalid batch";

pub(super) enum Found {
    Batch(StoredView),
    /// Offsets whose batches cannot be read, and the problem.
    Gap(Range<Offset>, String),
}

pub(super) struct Batches {
    reader: ExtentReader,
    buffer: BytesMut,
    /// The offsets that have not been returned.
    offsets: Range<Offset>,
    /// The problem of the extent after the buffer, if that is bad.
    barrier: Option<String>,
    /// The reason why bytes were skipped since the last batch. The buffer may then begin within a batch.
    skipped: Option<String>,
}

/// Returns the header at the start of `bytes`, if its batch lies within `offsets`.
fn header_within(bytes: &[u8], offsets: &Range<Offset>) -> Option<Header> {
    Header::read(bytes).ok().filter(|it| it.base_offset >= offsets.start.0 && it.last_offset() < offsets.end.0)
}

impl Batches {
    /// `reader` has the extents of `file`.
    pub(super) fn new(file: &File, reader: ExtentReader) -> Self {
        let offsets = Offset(file.base)..Offset(file.end);
        let skipped = file.extents.is_empty().then(|| NOT_COPIED.to_owned());
        Self { reader, buffer: BytesMut::new(), offsets, barrier: None, skipped }
    }

    /// Returns the batches and the gaps in the order of their offsets.
    pub(super) async fn next(&mut self, io: &mut Io<'_>, bad: &mut BadExtents) -> Result<Option<Found>, Error> {
        loop {
            self.fill(io, bad, HEADER_BYTES).await?;
            if self.buffer.len() < HEADER_BYTES {
                if let Some(problem) = self.barrier.take() {
                    self.skip(self.buffer.len(), &problem);
                    continue;
                }
                if !self.buffer.is_empty() {
                    self.skip(self.buffer.len(), INVALID);
                }
                return Ok(self.gap(self.offsets.end));
            }
            let Some(header) = header_within(&self.buffer, &self.offsets) else {
                self.skip(1, INVALID);
                continue;
            };
            let len = header.total_bytes();
            let is_searching = self.skipped.is_some();
            self.fill(io, bad, if is_searching { len + CONFIRM_BYTES } else { len }).await?;
            if self.buffer.len() < len && !is_searching && self.barrier.is_some() {
                // The rest of this batch is in the bad extent.
                self.buffer.clear();
            } else if self.buffer.len() < len || (is_searching && !self.has_only_batches()) {
                self.skip(1, INVALID);
            } else if let Some(gap) = self.gap(Offset(header.base_offset)) {
                return Ok(Some(gap));
            } else if let Some(Ok(batch)) = views(self.buffer.split_to(len).freeze(), Check::Crc).next() {
                self.offsets.start = Offset(header.last_offset() + 1);
                return Ok(Some(Found::Batch(batch)));
            } else {
                self.skip(0, INVALID);
            }
        }
    }

    /// Reads until the buffer has `len` bytes, or ends at a bad extent or with the file.
    async fn fill(&mut self, io: &mut Io<'_>, bad: &mut BadExtents, len: usize) -> Result<(), Error> {
        while self.buffer.len() < len && self.barrier.is_none() && !self.reader.is_empty() {
            match self.reader.next(io, bad).await? {
                Ok(bytes) => self.buffer.extend_from_slice(&bytes),
                Err(Lost(problem)) => self.barrier = Some(problem),
            }
        }
        Ok(())
    }

    fn skip(&mut self, len: usize, problem: &str) {
        self.buffer.advance(len);
        self.skipped.get_or_insert_with(|| problem.to_owned());
    }

    /// Returns the gap up to `end`, if bytes were skipped.
    fn gap(&mut self, end: Offset) -> Option<Found> {
        let problem = self.skipped.take()?;
        let start = std::mem::replace(&mut self.offsets.start, end);
        Some(Found::Gap(start..end, problem))
    }

    /// Returns whether the buffer is a sequence of batches with ascending offsets. Only the file's last must be whole.
    fn has_only_batches(&self) -> bool {
        let mut offsets = self.offsets.clone();
        let mut at = 0;
        while at + HEADER_BYTES <= self.buffer.len() {
            let Some(header) = header_within(&self.buffer[at..], &offsets) else { return false };
            offsets.start = Offset(header.last_offset() + 1);
            at += header.total_bytes();
        }
        at == self.buffer.len() || self.barrier.is_some() || !self.reader.is_empty()
    }
}
