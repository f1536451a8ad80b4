//! A log takes copies of another's files: only what it lacks travels, nothing is believed that is not what its owner says, and no file is left
//! behind.

use tidelog_broker::disk::{DiskCommand, DiskError};
use tidelog_broker::log::{Done, Manifest, Progress, SnapshotReadId, SnapshotReceiver};
use tidelog_protocol::id::{FileId, FileKind};
use tidelog_protocol::limits::COPIED_STATE_BYTES_MAX;

use super::replica::{PIECE_BYTES, Replica};
use super::support::batch;

/// A log that was replaced while its first file was being made, and that command.
fn replaced_in_mid_growth() -> (Replica, u64, DiskCommand) {
    let (mut theirs, mut ours) = (Replica::new(1, 9), Replica::new(2, 3));
    let mut files = SnapshotReceiver::new(theirs.checkpoint(), 1 << 20);
    ours.log.flush();
    let Ok([(tag, command @ DiskCommand::Allocate { .. })]) = <[_; 1]>::try_from(ours.commands()) else {
        panic!("it grows")
    };
    assert_eq!(ours.pull_all(&mut files, &theirs), Progress::Ready);
    ours.log.install(files.take());
    (ours, tag, command)
}

#[test]
fn an_allocation_that_was_out_holds_nothing_up() {
    let (mut ours, tag, command) = replaced_in_mid_growth();
    ours.log.done(tag, ours.disk.run(&command));
    ours.append(9);
    ours.checkpoint();
    assert_eq!((ours.log.unwritten_bytes(), ours.log.next_offset().0), (0, 36));
    ours.assert_files_accounted_for();
}

#[test]
fn a_disk_that_fails_the_former_log_ends_this_one() {
    let (mut ours, tag, _) = replaced_in_mid_growth();
    let error = DiskError::Io("no".into());
    assert_eq!(ours.log.done(tag, Err(error.clone())), [Done::Failed(error)]);
    assert!(!ours.log.is_usable());
}

/// Found at seed 0x4c68d1: the broker took it for a disk that fails.
#[test]
fn a_file_that_the_former_log_was_shortening_may_be_gone() {
    let (mut theirs, mut ours) = (Replica::new(1, 15), Replica::new(2, 8));
    let mut files = SnapshotReceiver::new(theirs.checkpoint(), PIECE_BYTES);
    ours.log.flush();
    let mut shortening = None;
    for _ in 0..20 {
        for (tag, command) in ours.commands() {
            match command {
                DiskCommand::Truncate { .. } => shortening = Some(tag),
                _ => drop(ours.log.done(tag, ours.disk.run(&command))),
            }
        }
    }
    assert_eq!(ours.pull_all(&mut files, &theirs), Progress::Ready);
    ours.log.install(files.take());
    assert_eq!(ours.log.done(shortening.expect("a sealed segment gives room back"), Err(DiskError::Missing)), []);
    assert!(ours.log.is_usable());
}

#[test]
fn only_what_is_lacking_travels() {
    let mut theirs = Replica::new(1, 15);
    let manifest = theirs.checkpoint();
    let travelled = |here| {
        let mut ours = Replica::new(2, here);
        ours.checkpoint();
        ours.install(SnapshotReceiver::new(manifest.clone(), PIECE_BYTES), &theirs)
    };
    let batch = batch(&[7, 8], 500).assign(Default::default(), 1).len();
    assert_eq!(travelled(0) - travelled(3), 3 * batch, "the beginning of a segment");
    assert_eq!(travelled(14), manifest.state_len + batch, "whole segments, too");
    assert_eq!(travelled(15), manifest.state_len);
}

/// Whenever another checkpoint is offered, and whether that is newer or older.
#[test]
fn what_came_of_one_offer_serves_the_next() {
    let (mut older, mut newer) = (Replica::new(1, 9), Replica::new(2, 15));
    let manifests = [older.checkpoint(), newer.checkpoint()];
    let offers = [(&older, &manifests[0]), (&newer, &manifests[1])];
    for [(first, before), (second, after)] in [offers, [offers[1], offers[0]]] {
        let travelled = |steps| {
            let (mut ours, mut files) = (Replica::new(3, 0), SnapshotReceiver::new(before.clone(), PIECE_BYTES));
            (0..steps).for_each(|_| _ = ours.pull(&mut files, first));
            files.renew(after.clone(), &mut ours.log);
            ours.install(files, second)
        };
        let travelled: Vec<u64> = (0..30).map(travelled).collect();
        assert!(travelled[29] + 3_000 < travelled[0], "a whole segment is kept: {travelled:?}");
    }
}

#[test]
fn what_is_given_up_leaves_no_file() {
    let mut theirs = Replica::new(1, 15);
    let manifest = theirs.checkpoint();
    for steps in 0..30 {
        let (mut ours, mut files) = (Replica::new(2, 8), SnapshotReceiver::new(manifest.clone(), PIECE_BYTES));
        ours.checkpoint();
        (0..steps).for_each(|_| _ = ours.pull(&mut files, &theirs));
        files.abort("no", &mut ours.log);
        assert_eq!(ours.pull_all(&mut files, &theirs), Progress::Failed("no"));
        ours.assert_files_accounted_for();
    }
}

#[test]
fn what_is_given_back_keeps_no_file_of_the_log() {
    let (mut theirs, mut ours) = (Replica::new(1, 15), Replica::new(2, 8));
    let mut files = SnapshotReceiver::new(theirs.checkpoint(), PIECE_BYTES);
    ours.checkpoint();
    let first = ours.file(FileKind::Segment);
    assert_eq!(ours.pull_all(&mut files, &theirs), Progress::Ready);
    let received = files.take();
    assert!(received.files().any(|file| file == first) && received.own_files().all(|file| file != first));
    ours.log.discard_snapshot(&received);
    ours.log.set_log_start(ours.log.next_offset());
    ours.checkpoint();
    assert_eq!(ours.content(first), None);
}

#[test]
fn bytes_of_this_disk_that_turn_out_wrong_are_not_used_again() {
    let mut theirs = Replica::new(1, 9);
    let manifest = theirs.checkpoint();
    let harms: [fn(&mut Replica, FileId); 3] = [
        |ours, file| ours.disk.files.get_mut(&file).expect("it is there").flip(100),
        |ours, file| ours.cut(file, 1_200),
        |ours, file| _ = ours.disk.files.remove(&file),
    ];
    for harm in harms {
        let (mut ours, mut files) = (Replica::new(2, 3), SnapshotReceiver::new(manifest.clone(), PIECE_BYTES));
        ours.checkpoint();
        let file = ours.file(FileKind::Segment);
        harm(&mut ours, file);
        assert!(matches!(ours.pull_all(&mut files, &theirs), Progress::Failed(_)) && files.distrusts());
        files.renew(manifest.clone(), &mut ours.log);
        ours.install(files, &theirs);
    }
}

#[test]
fn a_file_that_is_not_what_its_owner_says_is_not_taken() {
    for kind in [FileKind::State, FileKind::Segment, FileKind::SegmentIndex] {
        let (mut theirs, mut ours) = (Replica::new(1, 9), Replica::new(2, 0));
        let mut files = SnapshotReceiver::new(theirs.checkpoint(), 1 << 20);
        let file = theirs.file(kind);
        theirs.disk.files.get_mut(&file).expect("it is there").flip(20);
        assert!(matches!(ours.pull_all(&mut files, &theirs), Progress::Failed(_)) && !files.distrusts(), "{kind:?}");
        ours.has_no_other_files();
    }
}

#[test]
fn a_state_that_is_empty_or_too_large_is_not_asked_for() {
    let manifest = Replica::new(1, 1).checkpoint();
    for (state_len, asked) in
        [(0, false), (1, true), (COPIED_STATE_BYTES_MAX, true), (COPIED_STATE_BYTES_MAX + 1, false)]
    {
        let mut files = SnapshotReceiver::new(Manifest { state_len, ..manifest.clone() }, PIECE_BYTES);
        assert_eq!((files.chunk_requests().is_empty(), files.is_cleaned_up()), (!asked, !asked), "{state_len}");
    }
}

/// A follower may ask for more than a file ever held: only less than was written is damage.
#[test]
fn who_lends_a_file_notices_that_it_is_short_or_gone() {
    for kind in [FileKind::Segment, FileKind::SegmentIndex] {
        let mut theirs = Replica::new(1, 9);
        theirs.checkpoint();
        let (_pinned, file) = (theirs.log.pin_snapshot().expect("it has a checkpoint"), theirs.file(kind));
        let len = theirs.disk.files[&file].len();
        let damage = |theirs: &mut Replica, asked: usize| {
            theirs.log.read_pinned(SnapshotReadId(1), file, 0, asked as u64);
            let bytes = theirs.content(file).map(|bytes| bytes.slice(..asked.min(bytes.len())));
            assert_eq!(theirs.settle(), [Done::Copied(SnapshotReadId(1), bytes)]);
            theirs.log.damage().map(|(damaged, what)| (damaged, what.to_owned()))
        };
        assert_eq!(damage(&mut theirs, len + 1), None);
        theirs.cut(file, 20);
        assert_eq!(damage(&mut theirs, 20), None);
        assert_eq!(damage(&mut theirs, 21), Some((file, "the file is truncated to 20 bytes".into())));
        theirs.disk.files.remove(&file);
        assert_eq!(damage(&mut theirs, 1), Some((file, "the file is missing".into())));
    }
}

/// What a look into a broker stumbles over: each thing that can be wrong with a log's files.
#[test]
fn scrubbing_finds_what_is_not_as_it_was_written() {
    let mut replica = Replica::new(1, 20);
    replica.checkpoint();
    replica.append(2);
    replica.assert_files_accounted_for();
    let log = &replica.log;
    let files: Vec<FileId> = log.files().collect();
    assert!(files.len() > 4, "segments, indexes and a state: {files:?}");
    for file in files {
        let missing = log.scrub(|asked| replica.content(asked).filter(|_| asked != file));
        assert!(missing.is_err(), "{file} is missing");
        let damaged = log.scrub(|asked| {
            let mut bytes = replica.content(asked)?.to_vec();
            if asked == file {
                bytes[70] ^= 1;
            }
            Some(bytes.into())
        });
        assert!(damaged.is_err(), "{file} is damaged");
    }
}
