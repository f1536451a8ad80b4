//! Damage is found though no client reads it: by the listing at a start, by a scrub, which reads little at a time, and by whatever passes by.

use tidelog_broker::disk::DiskCommand;
use tidelog_broker::log::{Done, Read, Settings, SnapshotReceiver};
use tidelog_protocol::id::{FileId, FileKind, Offset};
use tidelog_protocol::limits::SCRUB_BYTES;

use super::replica::{PIECE_BYTES, Replica};
use super::support::{batch, settings};

impl Replica {
    /// Moves the scrub to its end. Gives how much was read at each move.
    fn scrub(&mut self) -> Vec<u64> {
        let mut moves = Vec::new();
        while self.log.continue_scrub() {
            assert!(moves.len() < 10, "a scrub comes to its end");
            self.ran.clear();
            self.settle();
            let reads = self.ran.iter().map(|it| if let DiskCommand::Read { len, .. } = it { *len } else { 0 });
            moves.push(reads.sum());
        }
        moves
    }
}

const HARMS: [fn(&mut Replica, FileId); 3] = [
    |replica, file| replica.flip(file, 30),
    |replica, file| replica.cut(file, 30),
    |replica, file| _ = replica.disk.files.remove(&file),
];

#[test]
fn a_scrub_finds_every_file_that_is_not_as_it_was_written() {
    let files: Vec<FileId> = Replica::of_keys(1, "ab cd e").log.files().collect();
    for file in files.into_iter().filter(|file| file.kind() != FileKind::State) {
        for harm in HARMS {
            let mut replica = Replica::of_keys(1, "ab cd e");
            harm(&mut replica, file);
            replica.log.begin_scrub();
            replica.scrub();
            assert_eq!((replica.damaged(), replica.log.is_idle()), (Some(file), false));
            replica.log.begin_scrub();
            replica.log.continue_scrub();
            replica.ran.clear();
            replica.settle();
            let is_read = |it: &DiskCommand| matches!(it, DiskCommand::Read { file: read, .. } if *read == file);
            assert!(!replica.ran.iter().any(is_read), "what is known to be damaged is left alone");
        }
    }
}

#[test]
fn a_scrub_reads_each_byte_once_and_no_more_at_a_time_than_it_may() {
    let mut replica = Replica::empty(1, Settings { segment_bytes: 1 << 20, ..settings() });
    replica.put(&batch(&[1], SCRUB_BYTES as usize));
    replica.append_keys(" a");
    replica.flush();
    let written: u64 =
        replica.log.total_bytes() + replica.disk.files[&replica.file(FileKind::SegmentIndex)].len() as u64;
    replica.log.begin_scrub();
    assert_eq!(replica.commands(), [], "it waits until it is moved");
    replica.log.continue_scrub();
    let first = replica.hold(|_| true);
    assert!(matches!(first.1, DiskCommand::Read { at: 0, len: SCRUB_BYTES, .. }));
    replica.log.begin_scrub();
    replica.log.continue_scrub();
    assert_eq!(replica.commands(), [], "one piece at a time");
    replica.end(first);
    assert_eq!((replica.scrub(), replica.damaged()), (vec![written - SCRUB_BYTES], None));
    // Retention takes the file of which a part is read.
    replica.log.begin_scrub();
    replica.log.continue_scrub();
    replica.ran.clear();
    assert_eq!((replica.settle(), replica.ran.len()), (Vec::new(), 1));
    replica.log.set_log_start(Offset(1));
    replica.settle();
    assert_eq!((replica.scrub(), replica.damaged()), (vec![replica.log.total_bytes()], None));
}

#[test]
fn a_scrub_passes_over_what_is_gone_or_not_written() {
    let mut replica = Replica::of_keys(1, "ab cd e");
    replica.append_keys("f");
    replica.log.begin_scrub();
    replica.log.set_log_start(Offset(2));
    replica.checkpoint();
    replica.scrub();
    let is_there = |it: &DiskCommand| matches!(it, DiskCommand::Read { file, .. } if replica.content(*file).is_some());
    assert!(replica.ran.iter().all(is_there) && replica.damaged().is_none());
}

#[test]
fn a_scrub_turns_to_the_files_that_were_installed() {
    let (mut theirs, mut ours) = (Replica::of_keys(1, "abc d"), Replica::of_keys(2, "a"));
    ours.log.begin_scrub();
    ours.install(SnapshotReceiver::new(theirs.checkpoint(), PIECE_BYTES), &theirs);
    let file = ours.file(FileKind::SegmentIndex);
    ours.flip(file, 30);
    ours.scrub();
    assert_eq!(ours.damaged(), Some(file));
}

#[test]
fn a_start_finds_files_that_are_short_or_missing_and_then_scrubs() {
    for kind in [FileKind::Segment, FileKind::SegmentIndex] {
        for (nth, harm) in HARMS.into_iter().enumerate() {
            let mut replica = Replica::of_keys(1, "ab c");
            let (manifest, file) = (replica.checkpoint(), replica.file(kind));
            harm(&mut replica, file);
            replica.restart(manifest);
            assert_eq!(replica.damaged(), (nth > 0).then_some(file), "a listing shows no rot");
            replica.scrub();
            assert_eq!((replica.damaged(), replica.log.active_base()), (Some(file), Some(Offset(2))));
            replica.log.set_log_start(Offset(2));
            replica.checkpoint();
            assert_eq!(replica.damaged(), None, "it has gone with its file");
        }
    }
}

#[test]
fn nothing_is_appended_to_a_file_that_a_start_found_damaged() {
    for harm in &HARMS[1..] {
        let mut replica = Replica::of_keys(1, "ab");
        let (manifest, file) = (replica.checkpoint(), replica.file(FileKind::Segment));
        harm(&mut replica, file);
        replica.restart(manifest);
        replica.append_keys("c");
        assert_eq!((replica.flush(), replica.log.active_base()), (Vec::new(), Some(Offset(2))));
    }
}

/// Found at seed 0x6acfee. The checksum of a batch covers neither its offset nor its epoch.
#[test]
fn compaction_gives_no_damaged_byte_a_new_checksum() {
    let bytes = Replica::of_keys(1, "ab c").log.extents().next().expect("there are two").bytes;
    for at in 0..bytes as usize {
        let mut replica = Replica::of_keys(1, "ab c");
        let file = replica.file(FileKind::Segment);
        replica.flip(file, at);
        replica.begin_compaction(2);
        replica.settle();
        assert_eq!((replica.damaged(), replica.log.compacted().to), (Some(file), Offset(0)), "byte {at}");
    }
}

#[test]
fn a_read_of_a_compacted_segment_does_not_pass_over_a_damaged_batch() {
    let mut replica = Replica::of_keys(1, "aab c");
    replica.compact(3);
    let file = replica.log.files().next().expect("the first segment's");
    // In the count of the offsets that the batch spans, or anywhere else: what it ends with is not known.
    replica.flip(file, 30);
    replica.log.evict_tail(0);
    assert!(matches!(replica.log.read(Offset(2), Offset(4), 1_000, true), Read::Pending(_)));
    assert!(matches!(replica.settle()[..], [Done::Read(_, Err(_))]));
    assert_eq!(replica.damaged(), Some(file));
}
