//! A `read_committed` consumer sees the committed records and no others, however transactions interleave with
//! compaction, deletion, restarts, snapshot transfers and a full disk.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use tidelog_broker::log::{
    AbortedTxn, Compacted, Done, Log, Manifest, Read, ReadError, ReadId, Settings, SnapshotReceiver,
};
use tidelog_protocol::id::{Offset, ProducerId};
use tidelog_protocol::kafka::batch::{Marker, Record, StoredView};

use super::replica::{Held, PIECE_BYTES, Replica};
use super::support::{joined, settings};
use super::transaction_history::{Entry, History, batches_of};
use crate::support::read_committed::visible_records;

#[derive(Clone, Debug)]
enum Action {
    Produce(Option<ProducerId>, Vec<(u8, bool)>),
    End(ProducerId, bool),
    Roll,
    /// Offsets and horizons are given in percent of their range.
    DeleteRecords(i64),
    Compact {
        horizon: i64,
        merges: bool,
    },
    Read {
        from: i64,
        max_bytes: u64,
    },
    CompleteCommand(usize),
    /// Completes all work, except for the command that has been in flight longest.
    SettleAroundSlowCommand,
    Settle,
    Restart,
    TransferSnapshot,
    SetFull(bool),
}

fn action() -> impl Strategy<Value = Action> {
    let producer = || (0..3_i64).prop_map(ProducerId);
    let records = vec((0..8_u8, proptest::bool::weighted(0.85)), 1..3);
    prop_oneof![
        16 => (proptest::option::weighted(0.8, producer()), records)
            .prop_map(|(id, records)| Action::Produce(id, records)),
        12 => (producer(), any::<bool>()).prop_map(|(id, committed)| Action::End(id, committed)),
        6 => Just(Action::Roll),
        1 => (0..60_i64).prop_map(Action::DeleteRecords),
        6 => (50..=100_i64, any::<bool>()).prop_map(|(horizon, merges)| Action::Compact { horizon, merges }),
        8 => (0..=100_i64, 1..900_u64).prop_map(|(from, max_bytes)| Action::Read { from, max_bytes }),
        10 => any::<usize>().prop_map(Action::CompleteCommand),
        4 => Just(Action::SettleAroundSlowCommand),
        4 => Just(Action::Settle),
        1 => Just(Action::Restart),
        1 => Just(Action::TransferSnapshot),
        1 => proptest::bool::weighted(0.3).prop_map(Action::SetFull),
    ]
}

fn small_key_map() -> Settings {
    Settings { compaction_keys: 5, write_threshold: 300, index_interval_bytes: 200, ..settings() }
}

struct Fixture {
    replica: Replica,
    history: History,
    in_flight: Vec<Held>,
    /// The start offset of each pending read.
    reads: BTreeMap<ReadId, Offset>,
    /// The number of entries that the running checkpoint covers.
    checkpointing: usize,
    /// The last recorded checkpoint, and the number of entries that it covers.
    recorded: (Manifest, usize),
    /// The furthest that compaction was allowed to go.
    goal: Compacted,
    /// The batches of the last completed read.
    last_read: Vec<StoredView>,
    boot: u64,
}

impl Fixture {
    fn new() -> Self {
        let mut replica = Replica::empty(1, small_key_map());
        let recorded = (replica.checkpoint(), 0);
        Self {
            replica,
            history: History::default(),
            in_flight: Vec::new(),
            reads: BTreeMap::new(),
            checkpointing: 0,
            recorded,
            goal: Compacted::default(),
            last_read: Vec::new(),
            boot: 1,
        }
    }

    fn perform(&mut self, action: Action) {
        let log = &mut self.replica.log;
        let (start, end) = (log.log_start().0, log.next_offset().0);
        let at_percent = |percent: i64| Offset(start + (end - start) * percent / 100);
        match action {
            Action::Produce(producer, records) => self.history.produce(log, producer, &records),
            Action::End(producer, committed) => self.history.end(log, producer, committed),
            Action::Roll => self.history.apply(log, Entry::Roll),
            Action::DeleteRecords(to) => self.history.apply(log, Entry::LogStart(at_percent(to))),
            Action::Compact { horizon, merges } => self.compact(horizon, merges),
            Action::Read { from, max_bytes } => self.read(at_percent(from), max_bytes),
            Action::CompleteCommand(nth) => _ = self.complete(nth % self.in_flight.len().max(1)),
            Action::SettleAroundSlowCommand => self.settle(self.in_flight.len().min(1)),
            Action::Settle => self.settle(0),
            Action::Restart => self.restart(),
            Action::TransferSnapshot => self.transfer_snapshot(),
            Action::SetFull(full) => self.replica.disk.full = full,
        }
        self.in_flight.extend(self.replica.commands());
    }

    /// Completes the disk command at this position, or else a compute job. Returns false if there is neither.
    fn complete(&mut self, nth: usize) -> bool {
        self.in_flight.extend(self.replica.commands());
        if nth >= self.in_flight.len() {
            let log = &mut self.replica.log;
            return log.take_job().map(|job| log.computed(job.run())).is_some();
        }
        for done in self.replica.end(self.in_flight.remove(nth)) {
            match done {
                Done::ReadCommitted(read, result) => {
                    match (self.reads.remove(&read).expect("a pending read"), result) {
                        (from, Ok(fetched)) => self.check_read(from, &fetched.batches, &fetched.aborted),
                        (from, Err(ReadError::OutOfRange)) => assert!(from < self.replica.log.log_start()),
                        (from, Err(error)) => panic!("the read at {from} failed: {error}"),
                    }
                }
                Done::CheckpointReady(manifest) => {
                    self.recorded = (manifest, self.checkpointing);
                    self.replica.log.checkpoint_recorded();
                }
                Done::Full | Done::Restored { .. } => {}
                other => panic!("unexpected {other:?}"),
            }
        }
        true
    }

    /// Runs the log and its checkpoints until only the `slow` oldest commands are left.
    fn settle(&mut self, slow: usize) {
        self.replica.log.flush();
        for round in 0.. {
            while self.complete(slow) {}
            let log = &mut self.replica.log;
            if log.is_checkpointing() || (round > 0 && !log.wants_checkpoint()) {
                break;
            }
            self.checkpointing = self.history.entries.len();
            log.checkpoint(Bytes::new(), 4);
        }
        self.replica.log.evict_tail(0);
    }

    /// Starts compacting the stable segments, as a leader would.
    fn compact(&mut self, horizon: i64, merges: bool) {
        let log = &mut self.replica.log;
        let last_stable = self.history.last_stable(log);
        let ends = log.extents().map(|extent| extent.end);
        let Some(to) = ends.filter(|end| *end <= last_stable && *end < log.next_offset()).last() else { return };
        let tombstones_to = Offset(log.compacted().to.0 * horizon / 100);
        if log.compact(Compacted { to, tombstones_to }, if merges { 1_000 } else { 1 }, 7).is_ok() {
            self.goal = Compacted { to, tombstones_to: tombstones_to.max(self.goal.tombstones_to) };
        }
    }

    fn read(&mut self, from: Offset, max_bytes: u64) {
        let last_stable = self.history.last_stable(&self.replica.log);
        match self.replica.log.read_committed(from, last_stable, max_bytes, true) {
            (Read::Ready(batches), aborted) => self.check_read(from, &batches, &aborted),
            (Read::Pending(read), _) => _ = self.reads.insert(read, from),
            (Read::AtEnd, _) => assert!(from >= last_stable),
            (Read::OutOfRange, _) => panic!("offset {from} is in the log"),
        }
    }

    fn restart(&mut self) {
        let (manifest, covered) = self.recorded.clone();
        self.in_flight.clear();
        self.reads.clear();
        self.replica.disk.lose_power(&mut || false);
        self.replica.log = Log::restore(small_key_map(), manifest);
        while self.complete(0) {}
        self.history.entries[covered..].iter().for_each(|entry| entry.apply(&mut self.replica.log));
    }

    /// Replaces the replica with a new one that has received its snapshot.
    fn transfer_snapshot(&mut self) {
        self.settle_with_space();
        self.boot += 1;
        let mut follower = Replica::empty(self.boot, small_key_map());
        follower.install(SnapshotReceiver::new(self.recorded.0.clone(), PIECE_BYTES), &self.replica);
        self.recorded.0 = follower.checkpoint();
        self.replica = follower;
    }

    /// Frees the disk, and checkpoints all entries.
    fn settle_with_space(&mut self) {
        self.replica.disk.full = false;
        self.settle(0);
    }

    fn aborted_txn_of(&self, batch: &StoredView) -> Option<&AbortedTxn> {
        let contains = |txn: &&AbortedTxn| (txn.first_offset..txn.marker_offset).contains(&batch.base_offset());
        self.history.aborted.iter().filter(|txn| Some(txn.producer) == batch.producer_id()).find(contains)
    }

    /// Returns every record that was appended and not aborted.
    fn committed_records(&self) -> Vec<Record> {
        let appended = self.history.entries.iter().filter_map(|entry| match entry {
            Entry::Append(batch) => Some(joined(batch)),
            Entry::Abort(..) | Entry::Roll | Entry::LogStart(_) => None,
        });
        let batches = batches_of(&appended.collect::<Vec<_>>());
        let committed = batches.iter().filter(|it| !it.header().is_control() && self.aborted_txn_of(it).is_none());
        committed.flat_map(|batch| batch.records().expect("the records are valid")).collect()
    }

    fn check_read(&mut self, from: Offset, batches: &[Bytes], aborted: &[AbortedTxn]) {
        let batches = batches_of(batches);
        let Some(last) = batches.last().map(StoredView::last_offset) else {
            // Compaction removed every record between the offset and the limit that the read started with.
            assert!(from < self.goal.to && aborted.is_empty());
            return self.last_read.clear();
        };
        assert!(last < self.history.last_stable(&self.replica.log));

        let overlaps = |txn: &&AbortedTxn| txn.first_offset <= last && txn.marker_offset >= from;
        let has_marker = |txn: &AbortedTxn| batches.iter().any(|batch| batch.base_offset() == txn.marker_offset);
        let must_be_listed = |txn: &&AbortedTxn| match txn.marker_offset <= last {
            true => has_marker(txn),
            false => txn.marker_offset >= self.goal.tombstones_to || aborted.contains(txn),
        };
        let expected: Vec<AbortedTxn> =
            self.history.aborted.iter().filter(overlaps).filter(must_be_listed).copied().collect();
        assert_eq!(aborted, expected, "the list for {from}..={last}");

        let visible = visible_records(&batches, aborted.iter().map(|txn| (txn.producer, txn.first_offset)));
        let committed = self.committed_records();
        assert!(visible.iter().all(|record| committed.contains(record)), "an aborted record is visible");
        let in_range = committed.iter().filter(|record| (from..=last).contains(&record.offset));
        for missing in in_range.filter(|record| !visible.contains(record)) {
            let mut later = committed.iter().filter(|it| it.offset > missing.offset && it.offset < self.goal.to);
            let is_expired_tombstone = missing.value.is_none() && missing.offset < self.goal.tombstones_to;
            assert!(is_expired_tombstone || later.any(|it| it.key == missing.key), "{missing:?} is lost");
        }
        self.last_read = batches;
    }

    /// Reads all stable batches, and checks what compaction has left of each transaction.
    fn check_whole_log(&mut self) {
        let log = &self.replica.log;
        let (mut from, last_stable, compacted) = (log.log_start(), self.history.last_stable(log), log.compacted());
        let mut open = BTreeMap::new();
        while from < last_stable {
            self.read(from, 500);
            while self.complete(0) {}
            assert!(!self.last_read.is_empty(), "a consumer is stuck at {from}");
            for batch in std::mem::take(&mut self.last_read) {
                from = Offset(batch.last_offset().0 + 1);
                let Some(producer) = batch.producer_id() else { continue };
                if let Some(marker) = Marker::read(&batch) {
                    let was_aborted = open.remove(&producer);
                    assert_ne!(was_aborted, Some(marker.committed), "the marker of earlier records is missing");
                    continue;
                }
                let is_aborted = self.aborted_txn_of(&batch).is_some();
                assert!(!is_aborted || from >= compacted.to, "an aborted batch survives below {from}");
                assert_ne!(open.insert(producer, is_aborted), Some(!is_aborted), "a marker is missing below {from}");
            }
        }
        assert!(open.is_empty() || last_stable < self.replica.log.next_offset(), "markers are missing: {open:?}");
        assert_eq!(self.replica.log.scrub(|file| self.replica.content(file)), Ok(()));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(tidelog_testkit::size(20, 200)))]

    #[test]
    fn consumer_sees_exactly_the_committed_records(actions in vec(action(), 1..200), commits in any::<bool>()) {
        let mut fixture = Fixture::new();
        actions.into_iter().for_each(|action| fixture.perform(action));
        fixture.settle_with_space();
        fixture.check_whole_log();
        (0..3).for_each(|producer| fixture.perform(Action::End(ProducerId(producer), commits)));
        for _ in 0..3 {
            fixture.perform(Action::Roll);
            fixture.perform(Action::Produce(None, vec![(0, true)]));
            fixture.perform(Action::Settle);
            fixture.perform(Action::Compact { horizon: 100, merges: true });
            fixture.perform(Action::Settle);
        }
        fixture.perform(Action::Restart);
        fixture.check_whole_log();
    }
}
