//! Checks reads of compacted topics (KIP-58, KIP-534).
//!
//! A consumer that reads a topic from start to end must see the last value of every key. If it finishes within
//! `delete.retention.ms`, it must also see the tombstone of every deleted key for which it saw a value.
//!
//! Each key must be written by one client, one record at a time, and not again after a write with an unknown outcome.
//!
//! With `cleanup.policy=compact,delete`, DeleteRecords and retention may also remove the oldest records. Readers then
//! need not see those records, and must not see them once the deletion has completed.

use std::collections::BTreeMap;

use crate::violation::{Violation, Violations, without_details};
use crate::{DetailedViolation, Details, Fact, Stamp, Subject};

/// A value or a tombstone for a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Write {
    /// Increases with every write of the key.
    version: u64,
    deletes: bool,
    /// The offset, if the write was acknowledged. 0 if the broker returned no offset.
    acked: Option<i64>,
    /// The acknowledgement, or else the send.
    stamp: Stamp,
}

impl Write {
    fn fact(&self, key: &str) -> Fact {
        let kind = if self.deletes { "a tombstone" } else { "a value" };
        let state = self.acked.map_or("sent".to_owned(), |offset| format!("acknowledged at offset {offset}"));
        self.stamp.fact(format!("Version {} of key {key}, {kind}, is {state}", self.version))
    }
}

/// A read of the whole topic.
#[derive(Clone, Debug, Default)]
struct Read {
    began: Stamp,
    /// The last write of each key that was acknowledged before the read started.
    last_acked: BTreeMap<String, Write>,
    /// The last version read for each key.
    seen: BTreeMap<String, u64>,
    /// All records below this offset were deleted before the read started.
    start: i64,
    /// Whether a broker's clock jumped during the read, which may remove tombstones early.
    clock_jumped: bool,
}

/// The compacted topic checker. See the [module documentation](self).
#[derive(Clone, Debug, Default)]
pub struct Tables {
    now: Stamp,
    writes: BTreeMap<String, Vec<Write>>,
    reads: BTreeMap<u64, Read>,
    /// The highest requested DeleteRecords offset. `deleted_below` is the highest acknowledged one.
    deletes_below: i64,
    deleted_below: i64,
    completed_reads: u64,
    violations: Violations,
}

impl Tables {
    /// Records a write of `key`. `deletes` is true for a tombstone.
    pub fn sent(&mut self, key: &str, version: u64, deletes: bool) {
        self.writes.entry(key.to_owned()).or_default().push(Write { version, deletes, acked: None, stamp: self.now });
    }

    /// Records the acknowledgement of a write, with its offset if known.
    pub fn acked(&mut self, key: &str, version: u64, offset: Option<i64>) {
        let writes = self.writes.get_mut(key).into_iter().flatten();
        writes
            .filter(|write| write.version == version)
            .for_each(|write| (write.acked, write.stamp) = (Some(offset.unwrap_or(0)), self.now));
    }

    /// Records that the records below `before` may be deleted, by a request or by retention.
    pub fn deletes(&mut self, before: i64) {
        self.deletes_below = self.deletes_below.max(before);
    }

    /// Records that the deletion of all records below `before` succeeded.
    pub fn deleted(&mut self, before: i64) {
        self.deleted_below = self.deleted_below.max(before);
    }

    /// Records that `reader` starts reading from the beginning of the topic.
    pub fn read_begins(&mut self, reader: u64) {
        let last = |(key, writes): (&String, &Vec<Write>)| {
            Some((key.clone(), *writes.iter().rev().find(|write| write.acked.is_some())?))
        };
        let last_acked = self.writes.iter().filter_map(last).collect();
        self.reads.insert(reader, Read { began: self.now, last_acked, start: self.deleted_below, ..Read::default() });
    }

    /// Checks a record that `reader` received.
    pub fn seen(&mut self, reader: u64, key: &str, version: u64, offset: i64) {
        let Some(read) = self.reads.get_mut(&reader) else { return };
        let received =
            || self.now.fact(format!("The consumer receives version {version} of key {key} at offset {offset}"));
        if offset < read.start {
            self.violations.add("deleted-record", key.to_owned(), || {
                let message = format!(
                    "A consumer of a compacted topic read key {key} at offset {offset}, although all records \
                     below offset {} were deleted before it started.",
                    read.start
                );
                let details = Details::new(format!("offset {} or higher", read.start), format!("offset {offset}"))
                    .about([Subject::Offset(offset)])
                    .fact(
                        read.began
                            .fact(format!("A read starts after the deletion of the offsets below {}", read.start)),
                    );
                (message, details.fact(received()))
            });
        }
        let known = self.writes.get(key).is_some_and(|writes| writes.iter().any(|write| write.version == version));
        let before = read.seen.insert(key.to_owned(), version);
        if !known || before.is_some_and(|before| before > version) {
            self.violations.add("table-disorder", key.to_owned(), || {
                let message = format!(
                    "A consumer of a compacted topic read version {version} of key {key}, which was never \
                     written or is older than the version it read before."
                );
                let writes = self.writes.get(key).into_iter().flatten();
                let compared = writes.filter(|write| write.version == version || Some(write.version) == before);
                let details = Details::new(
                    format!("a written version from {} on", before.unwrap_or(0)),
                    format!("version {version}"),
                )
                .about([Subject::Offset(offset)])
                .facts(compared.map(|write| write.fact(key)));
                (message, details.fact(received()))
            });
        }
    }

    /// Checks that a record that a reader received has a null value exactly if it was written as a tombstone.
    pub fn check_value(&mut self, key: &str, version: u64, is_null: bool) {
        let mut writes = self.writes.get(key).into_iter().flatten();
        if let Some(write) = writes.find(|write| write.version == version && write.deletes != is_null) {
            self.violations.add("wrong-tombstone", key.to_owned(), || {
                let (written, read) = if is_null { ("value", "tombstone") } else { ("tombstone", "value") };
                let message = format!(
                    "Version {version} of key {key} of a compacted topic was written as a {written}, but read as a \
                     {read}."
                );
                let details = Details::new(format!("a {written}"), format!("a {read}")).fact(write.fact(key));
                (message, details.fact(self.now.fact(format!("A consumer receives that version as a {read}"))))
            });
        }
    }

    /// Records a forward jump of a broker's clock. Reads in progress may then miss tombstones.
    pub fn clock_leaps(&mut self) {
        self.reads.values_mut().for_each(|read| read.clock_jumped = true);
    }

    /// Checks a completed read, which must have reached an end offset that was looked up after it started. `in_time` is
    /// whether it finished within `delete.retention.ms`.
    pub fn read_ends(&mut self, reader: u64, in_time: bool) {
        let Some(Read { began, last_acked, seen, clock_jumped, .. }) = self.reads.remove(&reader) else { return };
        self.completed_reads += 1;
        for (key, last_acked) in last_acked {
            let seen = seen.get(&key).copied();
            let later = self.writes[&key].iter().filter(|write| write.version >= last_acked.version);
            let deleted = later.clone().any(|write| write.deletes);
            let valid = match seen {
                Some(seen) if seen >= last_acked.version => true,
                _ if last_acked.acked.is_some_and(|offset| offset < self.deletes_below) => true,
                // Compaction may have removed a deleted key entirely, or removed its tombstone during the read.
                Some(_) => deleted && (clock_jumped || !in_time),
                None => deleted,
            };
            if !valid {
                let kind = if last_acked.deletes { "undeleted-key" } else { "lost-key" };
                self.violations.add(kind, key.clone(), || {
                    let found = seen.map_or("no record for it".to_owned(), |seen| format!("only version {seen}"));
                    let message = format!(
                        "Key {key} of a compacted topic was {} at version {}, but a later read of the whole \
                         topic returned {}.",
                        if last_acked.deletes { "deleted" } else { "written" },
                        last_acked.version,
                        found
                    );
                    let details =
                        Details::new(format!("version {} of key {key}, or a later one", last_acked.version), &found)
                            .about(last_acked.acked.map(Subject::Offset))
                            .facts(later.take(3).map(|write| write.fact(&key)))
                            .fact(began.fact("A consumer starts to read the whole topic"))
                            .fact(
                                self.now.fact(format!("The consumer reaches the end, and has for key {key} {found}")),
                            );
                    (message, details)
                });
            }
        }
    }

    /// Returns the number of completed reads.
    pub fn reads(&self) -> u64 {
        self.completed_reads
    }

    /// Sets the time and actor of the following events, for the facts of a violation.
    pub fn at(&mut self, now: Stamp) {
        self.now = now;
    }

    /// Returns the violations found so far.
    pub fn violations(&self) -> Vec<Violation> {
        without_details(self.detailed_violations())
    }

    /// Like [`Self::violations`], with the details of each.
    pub fn detailed_violations(&self) -> Vec<DetailedViolation> {
        self.violations.clone().into_vec()
    }
}
