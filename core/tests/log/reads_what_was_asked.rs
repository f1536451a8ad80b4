//! Reads and searches give the same from memory and from the disk: within their bounds, and up to damage but never beyond.

use tidelog_broker::disk::{DiskCommand, DiskError};
use tidelog_broker::log::{Done, Log, Lookup, Read, ReadError, Settings};
use tidelog_protocol::id::{FileKind, Offset};
use tidelog_protocol::time::Timestamp;

use super::replica::{END, Replica, keyed};
use super::support::settings;

/// Where the fields of a batch's header end.
const BASE_OFFSET: usize = 7;
const LENGTH: usize = 11;
const LEADER_EPOCH: usize = 15;
const MAGIC: usize = 16;
const MAX_TIMESTAMP: usize = 42;

fn batch_bytes() -> u64 {
    keyed(0, 0).assign(Offset(0), 1).len()
}

impl Replica {
    /// With these timestamps in one segment, on the disk only.
    fn of_times(index_interval_bytes: u64, times: &[i64]) -> Self {
        let mut replica = Self::empty(1, Settings { index_interval_bytes, ..settings() });
        times.iter().for_each(|time| replica.put(&keyed(0, *time)));
        replica.flush();
        replica.log.evict_tail(0);
        replica
    }

    /// The last offset of the batch that a search gives.
    fn found(&mut self, search: impl FnOnce(&mut Log) -> Lookup) -> Result<Option<i64>, ReadError> {
        let candidate = match search(&mut self.log) {
            Lookup::Found(candidate) => Some(candidate),
            Lookup::None => None,
            Lookup::Pending(_) => match self.settle().pop() {
                Some(Done::Lookup(_, candidate)) => candidate?,
                other => panic!("{other:?}"),
            },
        };
        Ok(candidate.map(|candidate| candidate.next.0 - 1))
    }
}

#[test]
fn a_read_keeps_to_its_bounds() {
    let (mut replica, one) = (Replica::of_keys(1, "abcdefgh"), batch_bytes());
    for keep_bytes in [8 * one, 0] {
        replica.log.evict_tail(keep_bytes);
        assert_eq!(replica.log.tail_bytes(), keep_bytes);
        assert_eq!(replica.read(1, Offset(3), 10_000), Ok(vec![1, 2]));
        for from in 0..6 {
            assert_eq!(replica.read(from, END, 2 * one - 1), Ok(vec![from]));
            assert_eq!(replica.read(from, END, 0), Ok(vec![from]), "KIP-74");
        }
        assert_eq!(replica.read(0, END, 2 * one), Ok(vec![0, 1]));
        assert_eq!(replica.read(0, END, 8 * one), Ok((0..8).collect()));
        assert_ne!(replica.log.read(Offset(3), END, one, false), Read::Ready(Vec::new()));
        replica.settle();
        assert_eq!(replica.log.read(Offset(3), Offset(3), 10_000, true), Read::AtEnd);
        assert_eq!(replica.log.read(Offset(3), END, 0, false), Read::Ready(Vec::new()), "the disk is not asked");
    }
    replica.log.set_log_start(Offset(4));
    assert_eq!(replica.log.read(Offset(3), END, 0, false), Read::OutOfRange);
}

#[test]
fn what_stands_before_a_damaged_header_is_served_and_the_rest_is_told() {
    for field in [BASE_OFFSET, LENGTH - 1, LEADER_EPOCH, MAGIC] {
        let mut replica = Replica::of_times(600, &[1, 2, 3]);
        let file = replica.file(FileKind::Segment);
        replica.flip(file, batch_bytes() as usize + field);
        assert_eq!((replica.read(0, END, 10_000), replica.damaged()), (Ok(vec![0]), None), "{field}");
        assert!(matches!(replica.read(1, END, 10_000), Err(ReadError::Damaged { .. })), "{field}");
        assert_eq!(replica.damaged(), Some(file));
    }
    // It says that it is longer than the file.
    let mut replica = Replica::of_times(600, &[1]);
    replica.flip(replica.file(FileKind::Segment), LENGTH - 1);
    assert!(matches!(replica.read(0, END, 10_000), Err(ReadError::Damaged { .. })));
}

/// No checksum covers the offset of a batch.
#[test]
fn a_batch_of_a_compacted_segment_lies_behind_the_one_before_and_inside_the_segment() {
    for base in [1, 4] {
        let mut replica = Replica::of_keys(1, "abac z");
        replica.compact(4);
        let file = replica.log.files().next().expect("the first segment's");
        replica.disk.files.get_mut(&file).expect("it is there")[batch_bytes() as usize + BASE_OFFSET] = base;
        assert!(matches!(replica.read(2, END, 10_000), Err(ReadError::Damaged { .. })), "{base}");
    }
}

#[test]
fn the_largest_timestamp_is_that_of_what_is_served_and_zero_is_one() {
    let cases: [(&[i64], _, _); 4] = [
        (&[9, -1], 1, None),
        (&[9, -1, 0], 1, Some(2)),
        (&[9, 3, 5, 5, 4], 1, Some(2)),
        (&[9, 1, 2, 8, 3], 3, Some(3)),
    ];
    for (times, from, expected) in cases {
        for interval in [1, 2 * batch_bytes(), 10_000] {
            let mut replica = Replica::of_times(interval, times);
            assert_eq!(replica.found(Log::find_max_timestamp), Ok(Some(0)));
            assert_eq!(replica.found(|log| log.find_max_timestamp_from(Offset(from))), Ok(expected), "{times:?}");
        }
    }
    assert_eq!(Replica::of_times(1, &[-1, 0]).found(Log::find_max_timestamp), Ok(Some(1)));
}

#[test]
fn a_search_does_not_pass_over_a_batch_whose_time_has_rotted() {
    for at in MAX_TIMESTAMP - 7..=MAX_TIMESTAMP {
        let mut replica = Replica::of_times(1, &[1, i64::MAX]);
        let file = replica.file(FileKind::Segment);
        replica.flip(file, batch_bytes() as usize + at);
        assert!(replica.found(Log::find_max_timestamp).is_err());
        assert_eq!(replica.damaged(), Some(file));
    }
}

/// Whatever takes the record with the largest timestamp away while the disk is asked.
#[test]
fn a_search_for_the_largest_timestamp_follows_retention_and_compaction() {
    let (index, segment) = (FileKind::SegmentIndex, FileKind::Segment);
    for (compacts, kind) in [(false, index), (false, segment), (true, index), (true, segment)] {
        let mut replica = Replica::new(1, 0);
        [(1, 99), (1, 90), (2, 50), (1, 10)].into_iter().for_each(|(key, time)| replica.put(&keyed(key, time)));
        replica.log.set_log_start(Offset(1));
        replica.append_keys(" z");
        replica.checkpoint();
        replica.log.evict_tail(0);
        let Lookup::Pending(_) = replica.log.find_max_timestamp() else { panic!("it is on the disk") };
        let read = replica.hold(|command| matches!(command, DiskCommand::Read { file, .. } if file.kind() == kind));
        if compacts {
            replica.compact(4);
        } else {
            replica.log.set_log_start(Offset(2));
        }
        assert_eq!(replica.end(read), []);
        let dones = replica.settle();
        assert!(matches!(&dones[..], [Done::Lookup(_, Ok(Some(found)))] if found.next == Offset(3)), "{dones:?}");
    }
}

#[test]
fn the_index_spares_reading_what_lies_far_from_the_batch() {
    let mut replica = Replica::of_keys(1, "abc defghijklmnopqrstuvw x");
    replica.log.evict_tail(0);
    replica.ran.clear();
    assert_eq!(replica.found(|log| log.find_timestamp(Offset(0), Timestamp(12))), Ok(Some(12)));
    assert_eq!(replica.read(12, END, 1), Ok(vec![12]));
    let reads = replica.ran.iter().map(|command| match command {
        DiskCommand::Read { file, len, .. } => (file.kind(), *len < settings().index_interval_bytes + batch_bytes()),
        other => panic!("{other:?}"),
    });
    let kinds = [FileKind::SegmentIndex, FileKind::Segment, FileKind::Segment];
    assert_eq!(reads.collect::<Vec<_>>(), kinds.map(|kind| (kind, true)));
}

#[test]
fn a_read_is_awaited_until_it_is_answered_or_the_log_has_failed() {
    let mut replica = Replica::of_times(600, &[1, 2]);
    let [Read::Pending(first), Read::Pending(second)] = [0, 1].map(|at| replica.log.read(Offset(at), END, 1, true))
    else {
        panic!("they are on the disk")
    };
    let awaited = |log: &Log| [first, second].map(|read| log.is_reading(read));
    assert_eq!(awaited(&replica.log), [true, true]);
    let reads = [(); 2].map(|()| replica.hold(|_| true));
    assert!(matches!(replica.end(reads[0].clone())[..], [Done::Read(read, Ok(_))] if read == first));
    assert_eq!(awaited(&replica.log), [false, true]);
    replica.append_keys("a");
    replica.log.flush();
    let ((tag, _), error) = (replica.hold(|_| true), DiskError::Io("no".into()));
    assert_eq!(replica.log.done(tag, Err(error.clone())), [Done::Failed(error)]);
    replica.log.flush();
    assert_eq!(replica.end(reads[1].clone()), [], "a log that has failed says nothing more");
    assert_eq!(awaited(&replica.log), [false, false]);
}

/// KIP-279.
#[test]
fn an_epoch_that_retention_has_removed_is_no_answer() {
    let mut replica = Replica::of_keys(1, "ab");
    replica.log.start_epoch(3);
    assert_eq!((replica.log.last_epoch(), replica.log.epoch_end(2)), (Some(3), Some((1, Offset(2)))));
    replica.log.set_log_start(Offset(2));
    assert_eq!(replica.log.epoch_end(2), Some((2, Offset(2))));
}
