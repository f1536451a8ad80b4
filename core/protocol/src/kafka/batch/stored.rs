//! Batches with assigned offsets. They are created when an entry is applied, and parsed from segments and Fetch
//! responses.

use bytes::Bytes;

use super::crc::append_batch;
use super::header::{CRC_FROM, Damage, HEADER_BYTES, Header};
use super::record::{RawRecord, Record, Records};
use crate::id::{Offset, ProducerId};
use crate::kafka::compress::{self, Compression};
use crate::limits::DECOMPRESSED_BYTES_MAX;
use crate::time::Timestamp;

pub(super) fn check_crc(header: &Header, batch: &[u8]) -> Result<(), Damage> {
    let actual = crc32c::crc32c(&batch[CRC_FROM..]);
    if actual == header.crc { Ok(()) } else { Err(Damage::Crc { stated: header.crc, actual }) }
}

/// A batch with assigned offsets, ready to be written and served: a rewritten header and the unchanged payload.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stored {
    /// The 61 bytes of the header.
    pub head: Bytes,
    /// The payload, shared with the request or the entry it came from.
    pub body: Bytes,
    /// The offset of the first record.
    pub base_offset: Offset,
    /// The offset of the last record.
    pub last_offset: Offset,
    /// The Raft term in which the batch was proposed.
    pub leader_epoch: i32,
    /// The timestamp that the records' deltas are relative to.
    pub base_timestamp: Timestamp,
    /// The largest timestamp of a record.
    pub max_timestamp: Timestamp,
}

impl Stored {
    pub(super) fn new(header: &Header, body: Bytes) -> Self {
        assert!(header.base_offset >= 0, "the base offset must not be negative");
        assert!(header.base_offset.checked_add(header.last_offset_delta.into()).is_some(), "offsets are exhausted");
        Self {
            // A vector would need a second allocation when it is first cloned.
            head: Bytes::from_owner(header.write()),
            body,
            base_offset: Offset(header.base_offset),
            last_offset: Offset(header.last_offset()),
            leader_epoch: header.leader_epoch,
            base_timestamp: Timestamp(header.base_timestamp),
            max_timestamp: Timestamp(header.max_timestamp),
        }
    }

    /// Returns the size of the whole batch, in bytes.
    #[expect(clippy::len_without_is_empty, reason = "a batch is never empty")]
    pub fn len(&self) -> u64 {
        (self.head.len() + self.body.len()) as u64
    }

    /// Extends the running CRC-32C of a file with this batch.
    ///
    /// A large payload is not read, because the CRC in the header covers it. If the payload was corrupted after its
    /// validation, the file therefore fails its check, as the batch does.
    pub fn append_to_crc(&self, crc: u32) -> u32 {
        append_batch(crc, &self.head, self.head.len() + self.body.len())
            .unwrap_or_else(|| crc32c::crc32c_append(crc32c::crc32c_append(crc, &self.head), &self.body))
    }
}

/// How much [`views`] verifies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Check {
    /// Headers only.
    Header,
    /// The CRC of each batch too.
    Crc,
}

/// Iterates over consecutive batches. A truncated last batch yields [`Damage::Short`].
pub fn views(batches: Bytes, check: Check) -> Views {
    Views { rest: batches, check }
}

/// The iterator that [`views`] returns. It stops after the first error.
#[derive(Clone, Debug)]
pub struct Views {
    rest: Bytes,
    check: Check,
}

impl Views {
    fn take(&mut self) -> Result<StoredView, Damage> {
        let header = Header::read(&self.rest)?;
        if header.total_bytes() > self.rest.len() {
            return Err(Damage::Short);
        }
        let bytes = self.rest.split_to(header.total_bytes());
        match self.check {
            Check::Header => {}
            Check::Crc => check_crc(&header, &bytes)?,
        }
        Ok(StoredView { header, bytes })
    }
}

impl Iterator for Views {
    type Item = Result<StoredView, Damage>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let view = self.take();
        if view.is_err() {
            self.rest.clear();
        }
        Some(view)
    }
}

/// One batch read back from stored bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredView {
    header: Header,
    bytes: Bytes,
}

impl StoredView {
    /// The whole batch.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// The header.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The base offset. Compaction may have removed the record at this offset.
    pub fn base_offset(&self) -> Offset {
        Offset(self.header.base_offset)
    }

    /// The offset of the last record.
    pub fn last_offset(&self) -> Offset {
        Offset(self.header.last_offset())
    }

    /// The Raft term in which the batch was proposed.
    pub fn leader_epoch(&self) -> i32 {
        self.header.leader_epoch
    }

    /// The largest timestamp of a record.
    pub fn max_timestamp(&self) -> Timestamp {
        Timestamp(self.header.max_timestamp)
    }

    /// The producer id, if the producer is idempotent.
    pub fn producer_id(&self) -> Option<ProducerId> {
        (self.header.producer_id >= 0).then_some(ProducerId(self.header.producer_id))
    }

    /// Splits the batch into header and payload, without copying the payload.
    pub fn to_stored(&self) -> Stored {
        Stored::new(&self.header, self.bytes.slice(HEADER_BYTES..))
    }

    /// The records' bytes, decompressed.
    pub(super) fn payload(&self) -> Result<Bytes, Damage> {
        let body = self.bytes.slice(HEADER_BYTES..);
        match self.header.compression {
            Compression::None => Ok(body),
            codec @ (Compression::Gzip | Compression::Snappy | Compression::Lz4 | Compression::Zstd) => {
                compress::decompress(codec, &body, DECOMPRESSED_BYTES_MAX).map(Bytes::from).map_err(Damage::Compressed)
            }
        }
    }

    pub(super) fn walk<'a>(&self, payload: &'a [u8]) -> Records<'a> {
        Records::new(payload, self.header.record_count)
    }

    /// Returns the absolute offset and timestamp of one of the batch's records.
    pub(super) fn offset_and_timestamp(&self, record: &RawRecord<'_>) -> Result<(Offset, Timestamp), Damage> {
        let offset = self.header.base_offset.checked_add(record.offset_delta.into());
        let offset = offset.ok_or(Damage::Record("the offset overflows"))?;
        let timestamp = if self.header.is_log_append_time() {
            self.header.max_timestamp
        } else {
            let timestamp = self.header.base_timestamp.checked_add(record.timestamp_delta);
            timestamp.ok_or(Damage::Record("the timestamp overflows"))?
        };
        Ok((Offset(offset), Timestamp(timestamp)))
    }

    /// Decodes the records that `is_wanted` selects by their offset, without their headers.
    ///
    /// # Errors
    /// As [`Self::records`].
    pub fn select(&self, is_wanted: &dyn Fn(Offset) -> bool) -> Result<Vec<Record>, Damage> {
        let payload = self.payload()?;
        let mut records = Vec::new();
        for raw in self.walk(&payload) {
            let raw = raw?;
            let (offset, timestamp) = self.offset_and_timestamp(&raw)?;
            if is_wanted(offset) {
                let [key, value] = [raw.key, raw.value].map(|part| part.map(|part| payload.slice_ref(part)));
                records.push(Record { offset, timestamp, key, value, headers: Vec::new() });
            }
        }
        Ok(records)
    }

    /// Decodes all records. A compressed payload may expand to at most [`DECOMPRESSED_BYTES_MAX`] bytes.
    ///
    /// # Errors
    /// If the payload cannot be decompressed or a record is malformed.
    pub fn records(&self) -> Result<Vec<Record>, Damage> {
        let payload = self.payload()?;
        let mut records = Vec::new();
        for raw in self.walk(&payload) {
            let raw = raw?;
            let (offset, timestamp) = self.offset_and_timestamp(&raw)?;
            records.push(Record {
                offset,
                timestamp,
                key: raw.key.map(|key| payload.slice_ref(key)),
                value: raw.value.map(|value| payload.slice_ref(value)),
                headers: raw.headers(&payload),
            });
        }
        Ok(records)
    }
}
