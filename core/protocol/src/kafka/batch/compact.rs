//! What compaction does with batches: it learns which record is the last of its key, and takes the others out.
//!
//! What is left keeps its place: offsets, producer and epoch of a batch stay, whatever is taken out of it, and no two batches become one. A batch
//! without records goes. What is left of one that was compressed is compressed again.
//!
//! Does not know which batches are looked at, or why.

use std::hash::{BuildHasherDefault, Hash, Hasher};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use twox_hash::XxHash3_128;

use super::header::{Damage, HEADER_BYTES, Header, LENGTH_EXCLUDES};
use super::stored::{Check, StoredView, views};
use crate::id::Offset;
use crate::kafka::compress::{Compression, compress};

/// A key, as 128 bits: two different ones are never the same in practice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct KeyHash(u64, u64);

impl KeyHash {
    fn of(seed: u64, key: &[u8]) -> Self {
        let hash = XxHash3_128::oneshot_with_seed(seed, key);
        Self((hash >> 64) as u64, hash as u64)
    }
}

impl Hash for KeyHash {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.0);
    }
}

/// Keys are hashes already.
#[derive(Default, Debug)]
struct Hashed(u64);

impl Hasher for Hashed {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("a key is hashed as one number");
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }
}

#[expect(clippy::disallowed_types, reason = "it is never iterated over, and its hashes are the same in every run")]
type Offsets = std::collections::HashMap<KeyHash, Offset, BuildHasherDefault<Hashed>>;

/// The offset of the last record of each key, among the batches that were looked at.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LastOffsets {
    /// Keys of other logs have other hashes.
    seed: u64,
    /// Records before it are not looked at.
    from: Offset,
    /// The planted bug: hashes are short.
    short: bool,
    offsets: Offsets,
}

impl LastOffsets {
    /// Of no batch. Records before `from` do not count.
    pub fn new(seed: u64, from: Offset) -> Self {
        Self { seed, from, short: false, offsets: Offsets::default() }
    }

    /// The planted bug: hashes of eight bits.
    #[doc(hidden)]
    pub fn shorten(&mut self) {
        self.short = true;
    }

    fn hash(&self, key: &[u8]) -> KeyHash {
        let KeyHash(high, low) = KeyHash::of(self.seed, key);
        if self.short { KeyHash(high >> 56, 0) } else { KeyHash(high, low) }
    }

    /// How many keys there are.
    pub fn keys(&self) -> usize {
        self.offsets.len()
    }

    /// Looks at whole batches, which stand behind those that were looked at before. What is whole and cannot be read has no keys.
    ///
    /// # Errors
    /// If a batch is damaged.
    pub fn look_at(&mut self, batches: Bytes) -> Result<(), Damage> {
        // Found first, and noted then: a processor waits for the places of many keys at the same time, if it does nothing else.
        let mut found = Vec::new();
        for view in views(batches, Check::Crc) {
            let view = view?;
            let Some(payload) = view.payload().ok().filter(|_| !view.header().is_control()) else { continue };
            for record in view.walk(&payload).map_while(Result::ok) {
                if let (Some(key), Ok((offset, _))) = (record.key, view.place(&record))
                    && offset >= self.from
                {
                    found.push((self.hash(key), offset));
                }
            }
        }
        self.offsets.extend(found);
        Ok(())
    }
}

/// Which records stay.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Survivors {
    /// The last of each key, as far as there is a newer one than what was compacted before.
    pub last: Arc<LastOffsets>,
    /// Not those without a value (tombstones) that stand before this offset.
    pub tombstones_to: Offset,
    /// All from the one before this offset on: behind it keys are not known, and something is always left.
    pub to: Offset,
    /// The planted bug: a batch stays whole while one of its records does.
    pub whole: bool,
}

impl Survivors {
    /// Whether a record stays; `key` is the hash of its key.
    fn has(&self, offset: Offset, key: Option<KeyHash>, is_tombstone: bool) -> bool {
        let is_last = |key| self.last.offsets.get(&key).is_none_or(|last| *last <= offset);
        let is_due = is_tombstone && offset < self.tombstones_to;
        offset.0 >= self.to.0 - 1 || (!is_due && key.is_some_and(is_last))
    }

    /// What is left of these whole batches. One that cannot be read stays as it is.
    ///
    /// # Errors
    /// If a batch is damaged.
    pub fn of(&self, batches: Bytes) -> Result<Bytes, Damage> {
        let mut left = BytesMut::with_capacity(batches.len());
        for view in views(batches, Check::Crc) {
            let view = view?;
            match self.rest(&view) {
                Ok(Some(rest)) => left.extend_from_slice(&rest),
                Ok(None) | Err(_) => left.extend_from_slice(view.bytes()),
            }
        }
        Ok(left.freeze())
    }

    /// What is left of a batch that loses records, perhaps nothing; `None` if it loses none.
    fn rest(&self, view: &StoredView) -> Result<Option<Vec<u8>>, Damage> {
        let header = view.header();
        if header.is_control() {
            return Ok(None);
        }
        let payload = view.payload()?;
        let mut all = Vec::new();
        for record in view.walk(&payload) {
            let record = record?;
            all.push((view.place(&record)?, record.key.map(|key| self.last.hash(key)), record));
        }
        // Apart from reading them, as when keys are noted.
        let stays = all.iter().map(|((offset, _), key, record)| self.has(*offset, *key, record.value.is_none()));
        let stays: Vec<bool> = stays.collect();
        let (mut records, mut count, mut latest) = (Vec::new(), 0, i64::MIN);
        for ((_, timestamp), _, record) in all.iter().zip(&stays).filter_map(|(one, stays)| stays.then_some(one)) {
            records.extend_from_slice(record.whole);
            count += 1;
            latest = latest.max(timestamp.0);
        }
        if count == header.record_count || count == 0 || self.whole {
            return Ok((count == 0).then(Vec::new));
        }
        let mut header = Header { record_count: count, max_timestamp: latest, ..*header };
        if let Some(compressed) = compress(header.compression, &records) {
            records = compressed;
        }
        if header.compression == Compression::Zstd {
            header.set_gzip();
        }
        let batch_length = i32::try_from(HEADER_BYTES - LENGTH_EXCLUDES + records.len());
        header.batch_length = batch_length.map_err(|_| Damage::Header("its records are too long"))?;
        header.seal(&records);
        Ok(Some([&header.write()[..], &records].concat()))
    }
}
