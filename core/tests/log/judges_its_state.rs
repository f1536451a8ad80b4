//! A state blob comes from a disk or from another broker. A good checksum does not make it a log: what cannot be one is refused.

use prost::Message;
use tidelog_broker::log::{Done, Log, Manifest, Progress, SnapshotReceiver};
use tidelog_protocol::id::{FileId, FileKind, Offset};

use super::replica::{PIECE_BYTES, Replica};
use super::support::settings;

#[derive(Clone, PartialEq, Message)]
struct State {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(int64, tag = "2")]
    log_start: i64,
    #[prost(int64, tag = "3")]
    next_offset: i64,
    #[prost(message, repeated, tag = "5")]
    segments: Vec<Segment>,
    #[prost(bool, tag = "99")]
    of_a_later_version: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Segment {
    #[prost(int64, tag = "1")]
    base: i64,
    #[prost(int64, tag = "2")]
    next: i64,
    #[prost(uint64, tag = "3")]
    file: u64,
    #[prost(uint64, tag = "4")]
    allocated: u64,
    #[prost(uint64, tag = "5")]
    len: u64,
    #[prost(message, repeated, tag = "9")]
    companions: Vec<Companion>,
}

#[derive(Clone, PartialEq, Message)]
struct Companion {
    #[prost(uint64, tag = "1")]
    file: u64,
    #[prost(uint64, tag = "2")]
    len: u64,
}

type Change = fn(&mut State);

/// A disk with the state of a log of two sealed segments, which was changed, and the manifest that names it.
fn stored(change: Change) -> (Replica, Manifest) {
    let segment = |base: i64, next| {
        let file = |kind| FileId::new(kind, 1, base as u64).raw();
        let companions = vec![Companion { file: file(FileKind::SegmentIndex), len: 32 }];
        Segment { base, next, file: file(FileKind::Segment), allocated: 100, len: 100, companions }
    };
    let segments = vec![segment(0, 5), segment(5, 9)];
    let mut state = State { version: 2, log_start: 2, next_offset: 9, segments, of_a_later_version: false };
    change(&mut state);
    let blob = state.encode_to_vec();
    let manifest = Manifest {
        state: FileId::new(FileKind::State, 1, 1),
        state_len: blob.len() as u64,
        state_crc: crc32c::crc32c(&blob),
        next_offset: Offset(9),
        log_start: Offset(2),
        removed_below: Offset(0),
    };
    let mut replica = Replica::new(2, 0);
    replica.disk.files.insert(manifest.state, blob.into());
    (replica, manifest)
}

fn is_restored((mut replica, manifest): (Replica, Manifest)) -> bool {
    replica.log = Log::restore(settings(), manifest);
    match replica.settle()[..] {
        [Done::Restored { .. }] => true,
        [Done::Corrupt(_)] => false,
        ref other => panic!("{other:?}"),
    }
}

#[test]
fn a_state_that_no_log_can_have_is_corrupt() {
    let cases: [(&str, Change); 14] = [
        ("an unknown field", |state| state.of_a_later_version = true),
        ("another start than the mark's", |state| state.log_start = 3),
        ("a gap", |state| state.segments[0].next = 4),
        ("an overlap", |state| state.segments[0].next = 6),
        ("an end before the log's", |state| state.segments[1].next = 8),
        ("a beginning behind the log's", |state| state.segments[0].base = 3),
        ("an active segment that is not the last", |state| state.segments[0].companions.clear()),
        ("an offset below zero", |state| state.segments[0].base = -1),
        ("no offsets", |state| (state.segments[0].next, state.segments[1].base) = (9, 9)),
        ("no bytes", |state| state.segments[1].len = 0),
        ("more bytes than room", |state| state.segments[1].len = 101),
        ("an index for a segment", |state| state.segments[1].file = state.segments[1].companions[0].file),
        ("a segment for an index", |state| state.segments[1].companions[0].file = state.segments[1].file),
        ("two indexes", |state| state.segments[1].companions.extend_from_within(..)),
    ];
    assert!(is_restored(stored(|_| {})));
    for (what, change) in cases {
        assert!(!is_restored(stored(change)), "{what}");
    }
    let (replica, manifest) = stored(|_| {});
    assert!(!is_restored((replica, Manifest { state_len: manifest.state_len + 1, ..manifest })));
}

#[test]
fn a_state_that_names_an_empty_file_is_not_copied() {
    let (theirs, manifest) = stored(|state| state.segments[1].companions[0].len = 0);
    let (mut ours, mut files) = (Replica::new(3, 0), SnapshotReceiver::new(manifest, PIECE_BYTES));
    assert_eq!(ours.pull_all(&mut files, &theirs), Progress::Failed("the state blob lists an empty file"));
    ours.has_no_other_files();
}

#[test]
fn a_log_is_restoring_until_its_state_is_read_once() {
    let mut replica = Replica::new(1, 3);
    let manifest = replica.checkpoint();
    replica.log = Log::restore(settings(), manifest);
    assert!(!replica.log.is_usable() && replica.log.pin_snapshot().is_none());
    let read = replica.hold(|_| true);
    assert_eq!((replica.commands(), replica.log.is_usable()), (Vec::new(), false));
    assert_eq!(replica.end(read), [Done::Restored { extra: "extra".into(), corrected: None }]);
    assert!(replica.log.is_usable() && replica.log.is_idle());
}
