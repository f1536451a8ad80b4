//! A position in a file, with checksums that recognize the file under any name.

use crate::collections::CollectTree;
use bytes::Bytes;
use serde_json::Value as Json;
use tidelog_spi::contract::SourceOffset;

use super::FileResult;
use super::lines::{Split, Splitter};

/// The number of bytes before the position that `mark` covers. Stored offsets depend on it.
const MARK_BYTES: u64 = 256;
/// The number of bytes at the start of the text that `head` covers. Stored offsets depend on it.
const HEAD_BYTES: u64 = 1024;

/// Reads up to the given number of bytes at an offset of one file.
pub(super) type Read<'a> = &'a mut dyn FnMut(u64, usize) -> FileResult<Bytes>;

/// How far a file has been read.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Cursor {
    /// The inode number of the file.
    pub(super) id: Option<u64>,
    pub(super) position: u64,
    /// Where the text starts. A file that was truncated under a writer that does not append starts with NUL bytes.
    start: u64,
    /// The checksum of the bytes before `position`. Offsets from Kafka's worker and from the REST API have none.
    mark: Option<u32>,
    /// The checksum of the first bytes that were read.
    head: Option<u32>,
    splitter: Splitter,
}

impl Cursor {
    /// Returns a cursor at the start of a file.
    pub(super) fn new(id: Option<u64>) -> Self {
        Self { id, head: Some(0), ..Self::default() }
    }

    pub(super) fn from_offset(offset: &SourceOffset) -> Self {
        let number = |key: &str| offset.get(key).and_then(Json::as_u64);
        let checksum = |key: &str| number(key).and_then(|number| u32::try_from(number).ok());
        let position = number("position").unwrap_or_default();
        let start = number("start").unwrap_or_default().min(position);
        let splitter = Splitter { is_skipping: number("skipping").is_some(), ..Splitter::default() };
        Self { id: number("inode"), position, start, mark: checksum("mark"), head: checksum("head"), splitter }
    }

    pub(super) fn to_offset(self) -> SourceOffset {
        let fields = [
            ("position", Some(self.position)),
            ("mark", self.mark.map(u64::from)),
            ("head", self.head.map(u64::from)),
            ("start", Some(self.start).filter(|start| *start > 0)),
            ("inode", self.id),
            ("skipping", self.splitter.is_skipping.then_some(1)),
        ];
        fields.into_iter().filter_map(|(key, value)| Some((key.to_owned(), Json::from(value?)))).collect_map()
    }

    /// Returns whether no line has been read.
    pub(super) fn is_unread(&self) -> bool {
        self.position == self.start
    }

    /// Returns whether the cursor can tell its file from another one of sufficient length.
    pub(super) fn has_checksum(&self) -> bool {
        self.mark.is_some()
    }

    fn head_length(&self) -> usize {
        (self.position - self.start).min(HEAD_BYTES) as usize
    }

    /// Returns whether a file starts like the one that was read.
    pub(super) fn has_same_head(&self, read: Read<'_>) -> FileResult<bool> {
        Ok(self.head.is_some() && self.head == checksum(read, self.start, self.head_length())?)
    }

    /// Returns the cursor for continuing in the file `id`, if that file has the bytes that were read.
    pub(super) fn resume(&self, id: Option<u64>, read: Read<'_>) -> FileResult<Option<Self>> {
        let matches = |known: Option<u32>, found: Option<u32>| found.is_some() && (known.is_none() || known == found);
        // The head comes first, because reaching the position of a compressed file is slow.
        let head = checksum(read, self.start, self.head_length())?;
        if !matches(self.head, head) {
            return Ok(None);
        }
        let length = self.position.min(MARK_BYTES);
        let mark = checksum(read, self.position - length, length as usize)?;
        Ok(matches(self.mark, mark).then_some(Self { id, mark, head, ..*self }))
    }

    /// Reads the next lines and advances past them. Returns `None` if the file no longer has the bytes that were read.
    pub(super) fn advance(&mut self, read: Read<'_>, has_ended: bool) -> FileResult<Option<Split>> {
        // One read fetches both the checked and the new bytes, so the file cannot be rewritten in between.
        let known = self.position.min(MARK_BYTES) as usize;
        let bytes = read(self.position - known as u64, known + self.splitter.read_size)?;
        let is_intact = bytes.get(..known).is_some_and(|it| self.mark.is_none_or(|mark| mark == crc32c::crc32c(it)));
        if !is_intact {
            return Ok(None);
        }
        let chunk = bytes.slice(known..);
        if self.is_unread() && chunk.first().map_or(self.start > 0, |first| *first == 0) {
            return Ok(Some(self.skip_hole(&chunk)));
        }
        let split = self.splitter.split(chunk, self.is_unread(), has_ended);
        if let Split::Lines(lines) = &split {
            let (end, unhashed) = (known + lines.bytes, HEAD_BYTES as usize - self.head_length());
            self.head = self.head.map(|head| crc32c::crc32c_append(head, &bytes[known..end.min(known + unhashed)]));
            self.mark = Some(crc32c::crc32c(&bytes[end.saturating_sub(MARK_BYTES as usize)..end]));
            self.position += lines.bytes as u64;
        }
        Ok(Some(split))
    }

    fn skip_hole(&mut self, chunk: &[u8]) -> Split {
        let length = chunk.iter().position(|byte| *byte != 0).unwrap_or(chunk.len());
        if length == chunk.len() && length < self.splitter.read_size {
            // No text follows, so the file may be preallocated and still be filled from its start.
            *self = Self::new(self.id);
            return Split::End;
        }
        self.position += length as u64;
        (self.start, self.mark) = (self.position, None);
        Split::Again
    }
}

/// Returns the checksum of a range, or `None` if the file is too short.
fn checksum(read: Read<'_>, at: u64, length: usize) -> FileResult<Option<u32>> {
    let bytes = read(at, length)?;
    Ok((bytes.len() == length).then(|| crc32c::crc32c(&bytes)))
}
