//! The cache of summaries and blocks, which also downloads them.
//!
//! A read is attempted again and again until the cache has what it needs. In between, a *claim* keeps its entries from
//! being evicted, so downloads are not wasted however many reads compete. While the cache is full of claimed entries,
//! further claims wait in line. The first in line may exceed the limit, so some read always completes. A read that does
//! not collect its entries yields them to the line, and gets twice the time if it returns.
//!
//! Entries are named by content, so they are never outdated.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::Cx;
use super::client::{Client, Key, Owner};
use crate::id::{Offset, RaftGroupId};
use crate::object_store::{StoreCommand, StoreError, StoreOutput, StoreResult};
use crate::remote_segments::summary::Summary;
use crate::replica::Bucket;
use crate::requests::Miss;
use crate::time::{Duration, Instant, Timestamp};
use crate::work_limits::WorkLimit;

const ATTEMPTS_MAX: u8 = 3;
/// After so many failed downloads in a row, they are paced until one succeeds, because the store may be overloaded.
const PACED_AFTER: u32 = 6;
const PACED_PER_REVIEW: u64 = 2;

/// Identifies a read across its attempts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Reader {
    pub(super) group: RaftGroupId,
    pub(super) from: Offset,
    /// Set in a search.
    pub(super) time: Option<Timestamp>,
}

#[derive(Clone, Debug)]
pub(super) enum Content {
    Summary(Arc<Summary>),
    Block(Bytes),
}

impl Content {
    /// Returns the result of a download if it has the bytes that `key` names, and otherwise the reason.
    pub(super) fn verify(key: Key, result: StoreResult) -> Result<Self, StoreError> {
        match (result?, key.crc) {
            (StoreOutput::Read(bytes), None) => match Summary::decode(bytes, key.object) {
                Ok(summary) => Ok(Self::Summary(Arc::new(summary))),
                Err(error) => Err(StoreError::Failed(error.to_string())),
            },
            (StoreOutput::Read(bytes), Some(crc)) if bytes.len() as u64 == key.len && crc == crc32c::crc32c(&bytes) => {
                Ok(Self::Block(bytes))
            }
            _ => Err(StoreError::Failed("the response has the wrong length or checksum".to_owned())),
        }
    }
}

#[derive(Debug)]
enum State {
    /// It has no memory yet.
    InLine,
    Queued,
    Downloading,
    Loaded(Content),
}

#[derive(Debug)]
struct Entry {
    name: String,
    state: State,
    readers: BTreeSet<Reader>,
    attempts: u8,
    /// The position in the order of eviction.
    last_use: u64,
}

#[derive(Default, Debug)]
struct Claim {
    /// The position in line.
    number: u64,
    keys: Vec<Key>,
    expires: Instant,
    /// When the read stops waiting for more than its first batch. Unset until its first attempt.
    due: Option<Instant>,
    /// The number of consecutive reads that led to this one.
    streak: u32,
    /// The reviews since the last attempt at which all entries were loaded.
    idle_reviews: u64,
    /// How often it has yielded its entries.
    yields: u32,
}

#[derive(Default, Debug)]
pub(super) struct Cache {
    pub(super) limit: u64,
    entries: BTreeMap<Key, Entry>,
    /// The loaded entries without a claim, by their last use.
    evictable: BTreeMap<u64, Key>,
    /// The size of the entries that have memory, and of those among them with a claim.
    pub(super) bytes: u64,
    claimed_bytes: u64,
    claims: BTreeMap<Reader, Claim>,
    line: BTreeMap<u64, Reader>,
    /// The read that may exceed the limit.
    overdraft: Option<Reader>,
    queue: VecDeque<Key>,
    /// The downloads to repeat on the next tick.
    retries: Vec<Key>,
    downloads: usize,
    /// The requests that have failed since the last success, and the earliest time for the next paced one.
    failures: u32,
    next_paced: Instant,
    /// The entries whose attempts have all failed, with the time until which reads fail too.
    failed: BTreeMap<Key, Instant>,
    pub(super) throttle: Bucket,
    clock: u64,
    /// The partitions whose reads should be attempted again.
    pub(super) woken: BTreeSet<RaftGroupId>,
    /// Those for the next tick.
    postponed: BTreeSet<RaftGroupId>,
}

impl Cache {
    pub(super) fn peek(&self, key: Key) -> Option<&Content> {
        match &self.entries.get(&key)?.state {
            State::Loaded(content) => Some(content),
            _ => None,
        }
    }

    /// Starts or continues a read, whose claim lasts until `expires`. Returns its streak.
    pub(super) fn attempt(&mut self, reader: Reader, expires: Instant) -> u32 {
        self.clock += 1;
        let claim = self.claims.entry(reader).or_insert(Claim { number: self.clock, ..Claim::default() });
        claim.expires = expires;
        claim.idle_reviews = 0;
        claim.streak
    }

    /// Starts the claim of the read that a sequential reader will make next.
    pub(super) fn expect(&mut self, reader: Reader, expires: Instant, streak: u32) {
        self.attempt(reader, expires);
        self.claims.entry(reader).and_modify(|claim| claim.streak = streak);
    }

    /// Returns whether a read still waits for all its batches. The first call starts that wait.
    pub(super) fn is_patient(&mut self, reader: Reader, now: Instant, wait: Duration) -> bool {
        self.claims.get_mut(&reader).is_some_and(|claim| now < *claim.due.get_or_insert(now + wait))
    }

    pub(super) fn due(&self, reader: Reader) -> Option<Instant> {
        self.claims.get(&reader)?.due
    }

    /// Returns whether a read has claimed an entry that it can do without, or may claim it now.
    pub(super) fn may_claim(&mut self, reader: Reader, key: Key) -> bool {
        if self.claims[&reader].keys.contains(&key) {
            return true;
        }
        // Above the limit, an admission could end this very claim.
        if self.claimed_bytes <= self.limit {
            self.admit();
        }
        self.has_spare(key.len)
    }

    /// Adds an entry to a read's claim, and returns its content if that is loaded.
    pub(super) fn get(&mut self, reader: Reader, key: Key, name: impl FnOnce() -> String) -> Result<Content, Miss> {
        let claim = self.claims.get_mut(&reader).expect("an attempt has a claim");
        if self.failed.contains_key(&key) {
            return Err(Miss::Failed);
        }
        if !claim.keys.contains(&key) {
            claim.keys.push(key);
            let number = claim.number;
            let new =
                || Entry { name: name(), state: State::InLine, readers: BTreeSet::new(), attempts: 0, last_use: 0 };
            let mut entry = self.take(key).unwrap_or_else(new);
            if matches!(entry.state, State::InLine) {
                self.line.insert(number, reader);
            }
            entry.readers.insert(reader);
            self.put(key, entry);
        }
        self.peek(key).cloned().ok_or(Miss::Loading)
    }

    /// Returns whether a reader may claim `bytes` that it does not need yet. Half of the cache is kept for other uses.
    pub(super) fn has_spare(&self, bytes: u64) -> bool {
        self.line.is_empty() && self.claimed_bytes + bytes <= self.limit / 2
    }

    /// Ends a read's claim.
    pub(super) fn release(&mut self, reader: Reader) {
        let Some(claim) = self.claims.remove(&reader) else { return };
        self.line.remove(&claim.number);
        self.overdraft.take_if(|owner| *owner == reader);
        for key in claim.keys {
            self.update(key, |entry| {
                entry.readers.remove(&reader);
            });
        }
    }

    /// Ends a claim whose read has not completed, and may still be waiting.
    pub(super) fn revoke(&mut self, reader: Reader) {
        self.release(reader);
        self.woken.insert(reader.group);
    }

    fn take(&mut self, key: Key) -> Option<Entry> {
        let entry = self.entries.remove(&key)?;
        self.evictable.remove(&entry.last_use);
        if !matches!(entry.state, State::InLine) {
            self.bytes -= key.len;
            self.claimed_bytes -= if entry.readers.is_empty() { 0 } else { key.len };
        }
        Some(entry)
    }

    /// Stores an entry, unless no read waits for its download to begin.
    fn put(&mut self, key: Key, mut entry: Entry) {
        self.clock += 1;
        entry.last_use = self.clock;
        match (&entry.state, entry.readers.is_empty()) {
            (State::InLine | State::Queued, true) => return,
            (State::InLine, false) => {}
            (state, is_unclaimed) => {
                self.bytes += key.len;
                self.claimed_bytes += if is_unclaimed { 0 } else { key.len };
                if is_unclaimed && matches!(state, State::Loaded(_)) {
                    self.evictable.insert(entry.last_use, key);
                }
            }
        }
        let replaced = self.entries.insert(key, entry);
        assert!(replaced.is_none(), "an entry is taken before it is put back, so its size counts once");
    }

    fn update(&mut self, key: Key, change: impl FnOnce(&mut Entry)) {
        if let Some(mut entry) = self.take(key) {
            change(&mut entry);
            self.put(key, entry);
        }
    }

    /// Evicts entries until `bytes` more fit, and returns whether they do.
    fn make_space(&mut self, bytes: u64) -> bool {
        while self.bytes + bytes > self.limit {
            let Some((_, key)) = self.evictable.pop_first() else { return false };
            let evicted = self.take(key);
            assert!(
                evicted.is_some_and(|it| it.readers.is_empty()),
                "a claim keeps its entries, so that its read completes"
            );
        }
        true
    }

    /// Gives memory to the claims in line, as far as there is any.
    pub(super) fn admit(&mut self) {
        // Other reads can have claimed the entries of an overdraft that has ended.
        while self.overdraft.is_none()
            && self.claimed_bytes > self.limit
            && let Some((&newest, claim)) = self.claims.iter().max_by_key(|(_, claim)| claim.number)
        {
            // An entry stays during its download, so an immediate attempt would claim it again, without end.
            let must_wait = claim.keys.iter().any(|key| matches!(self.entries[key].state, State::Downloading));
            self.release(newest);
            if must_wait { &mut self.postponed } else { &mut self.woken }.insert(newest.group);
        }
        loop {
            let overdrawn = self.overdraft.filter(|owner| self.line.contains_key(&self.claims[owner].number));
            let Some(reader) = overdrawn.or(self.line.values().next().copied()) else { return };
            let claim = &self.claims[&reader];
            let number = claim.number;
            let is_in_line = |key: &Key| matches!(self.entries[key].state, State::InLine);
            let keys: Vec<Key> = claim.keys.iter().copied().filter(is_in_line).collect();
            if !keys.is_empty() && !self.make_space(keys.iter().map(|key| key.len).sum()) && overdrawn.is_none() {
                if self.overdraft.is_some() || self.bytes > self.limit {
                    return;
                }
                self.overdraft = Some(reader);
            }
            self.line.remove(&number);
            for key in keys {
                self.update(key, |entry| entry.state = State::Queued);
                self.queue.push_back(key);
            }
        }
    }

    /// Starts the downloads that have memory and a free slot.
    pub(super) fn download(&mut self, client: &mut Client, cx: &mut Cx<'_>) {
        self.admit();
        self.make_space(0);
        while !cx.config.settings.limits.is_reached(WorkLimit::RemoteDownloads, self.downloads)
            && self.throttle.is_open()
            && (self.failures < PACED_AFTER || cx.now >= self.next_paced)
            && let Some(key) = self.queue.pop_front()
        {
            let Some(entry) = self.entries.get_mut(&key).filter(|it| matches!(it.state, State::Queued)) else {
                continue;
            };
            assert!(!entry.readers.is_empty(), "a queued entry is dropped with its last claim");
            entry.state = State::Downloading;
            self.downloads += 1;
            self.next_paced = cx.now + Duration(cx.settings().review_every.0 / PACED_PER_REVIEW);
            self.throttle.charge(u32::try_from(key.len).unwrap_or(u32::MAX));
            let command = StoreCommand::Get { name: entry.name.clone(), range: Some(key.range()) };
            client.begin(Owner::Cache(key), command, cx);
        }
    }

    /// Handles the result of a download, and returns the reason if it has failed. After the last attempt, reads of the
    /// entry fail until `retry_at`.
    pub(super) fn done(&mut self, key: Key, result: StoreResult, retry_at: Instant) -> Option<String> {
        self.downloads -= 1;
        let mut entry = self.take(key).expect("an entry stays during its download");
        assert!(matches!(entry.state, State::Downloading), "an entry has one download at a time");
        self.failures = if matches!(result, Err(StoreError::Failed(_))) { self.failures.saturating_add(1) } else { 0 };
        let content = Content::verify(key, result);
        entry.attempts += 1;
        match &content {
            Ok(content) => {
                self.woken.extend(entry.readers.iter().map(|reader| reader.group));
                entry.state = State::Loaded(content.clone());
                self.put(key, entry);
            }
            Err(_) if entry.attempts < ATTEMPTS_MAX && self.failures < PACED_AFTER => {
                entry.state = State::Queued;
                self.put(key, entry);
                self.retries.push(key);
            }
            Err(_) => {
                self.failed.insert(key, retry_at);
                entry.readers.into_iter().for_each(|reader| self.revoke(reader));
            }
        }
        content.err().map(|error| error.to_string())
    }

    /// Returns the partition of a read that waits for an entry.
    pub(super) fn reader_of(&self, key: Key) -> Option<RaftGroupId> {
        self.entries.get(&key)?.readers.first().map(|reader| reader.group)
    }

    pub(super) fn tick(&mut self, now: Instant) {
        self.queue.extend(self.retries.drain(..));
        self.woken.append(&mut self.postponed);
        self.failed.retain(|_, until| *until > now);
    }

    /// Ends the claims of the reads that were abandoned, and empties the idle ones while others wait.
    pub(super) fn review(&mut self, now: Instant) {
        let mut ended = Vec::new();
        for (reader, claim) in &mut self.claims {
            let is_loaded = |key: &Key| matches!(self.entries[key].state, State::Loaded(_));
            claim.idle_reviews += u64::from(!claim.keys.is_empty() && claim.keys.iter().all(is_loaded));
            let Claim { number, expires, yields, .. } = *claim;
            if expires <= now {
                ended.push((*reader, None));
            } else if !self.line.is_empty() && claim.idle_reviews > 2_u64.saturating_pow(yields) {
                ended.push((*reader, Some(Claim { number, expires, yields: yields + 1, ..Claim::default() })));
            }
        }
        for (reader, emptied) in ended {
            self.revoke(reader);
            self.claims.extend(emptied.map(|claim| (reader, claim)));
        }
    }

    /// Asserts that the totals are right, and that only the overdraft exceeds the limit.
    pub(super) fn check(&self) {
        let held = || self.entries.iter().filter(|(_, entry)| !matches!(entry.state, State::InLine));
        assert_eq!(held().map(|(key, _)| key.len).sum::<u64>(), self.bytes, "the cache's size matches its entries");
        let mut claimed = 0;
        for (key, entry) in held() {
            claimed += if entry.readers.is_empty() { 0 } else { key.len };
        }
        assert!(claimed == self.claimed_bytes, "reads are admitted by the size of the claimed entries");
        let overdrawn: u64 = self.overdraft.iter().flat_map(|it| &self.claims[it].keys).map(|key| key.len).sum();
        assert!(self.claimed_bytes <= self.limit + overdrawn, "only one read exceeds the cache's limit");
        assert!(self.bytes <= self.limit || self.evictable.is_empty(), "a cache above its limit evicts");
        let downloads = held().filter(|(_, entry)| matches!(entry.state, State::Downloading)).count();
        assert_eq!(downloads, self.downloads, "each slot in use belongs to a download");
        assert!(self.line.is_empty() || self.overdraft.is_some() || downloads > 0, "some read can complete");
    }
}
