//! A log asks its disk for little: it gathers writes, takes not much more room than it fills, and syncs nothing twice.

use tidelog_broker::disk::DiskCommand;
use tidelog_broker::log::{Done, Settings, SnapshotReadId};
use tidelog_protocol::id::{FileKind, Offset};
use tidelog_protocol::time::Timestamp;

use super::replica::{Replica, keyed};
use super::support::{batch, settings};

impl Replica {
    /// The lengths that segments were given.
    fn allocations(&self) -> Vec<u64> {
        let lengths = self.ran.iter().filter_map(|command| match command {
            DiskCommand::Allocate { file, len } if file.kind() == FileKind::Segment => Some(*len),
            _ => None,
        });
        lengths.collect()
    }
}

#[test]
fn a_file_doubles_then_grows_by_steps_up_to_a_segment_and_is_cut_when_it_is_sealed() {
    let mut replica = Replica::new(1, 0);
    while replica.log.extents().count() < 2 {
        replica.put(&batch(&[1], 1));
        replica.flush();
    }
    assert_eq!(replica.allocations(), [128, 256, 512, 1_024, 2_048, 3_072, 4_000, 128]);
    let sealed = replica.log.extents().next().expect("there is one");
    assert_eq!(replica.disk.files[&replica.file(FileKind::Segment)].len() as u64, sealed.bytes);
}

#[test]
fn a_write_waits_for_its_threshold_and_gathers_at_most_8_mib() {
    let (half, most) = (batch(&[1], (4 << 20) - 74), 8 << 20);
    let layout = Settings { segment_bytes: 2 * most, allocate_step: 1 << 16, write_threshold: most, ..settings() };
    let mut replica = Replica::empty(1, layout);
    replica.put(&half);
    assert_eq!((replica.commands(), replica.log.unwritten_bytes()), (Vec::new(), most / 2));
    replica.put(&half);
    replica.append(1);
    assert!(matches!(replica.commands()[..], [(_, DiskCommand::Allocate { len, .. })] if len == most));
    let mut replica = Replica::empty(1, layout);
    replica.put(&batch(&[1], most as usize));
    assert_eq!(replica.commands().len(), 1, "a single batch may be larger");
}

#[test]
fn a_full_disk_is_told_what_it_refused_and_is_then_asked_for_little() {
    let mut replica = Replica::of_keys(1, "abcd");
    replica.disk.full = true;
    replica.append_keys("efg");
    assert_eq!((replica.flush(), replica.log.is_full(), replica.log.refused()), (vec![Done::Full], true, 1_024));
    replica.disk.full = false;
    replica.ran.clear();
    replica.flush();
    assert_eq!(replica.allocations()[0], replica.log.total_bytes().next_multiple_of(settings().allocate_first));
    assert_eq!((replica.log.is_full(), replica.log.refused()), (false, 0));
    // The index and the state wait for room in turn.
    replica.log.roll();
    replica.log.checkpoint("extra".into(), 3);
    let mut refused = Vec::new();
    for grants in [0, 1] {
        replica.disk.grants = Some(grants);
        assert_eq!((replica.flush(), replica.log.is_idle()), (vec![Done::Full], false));
        refused.push(replica.log.refused());
    }
    replica.disk.grants = None;
    replica.log.flush();
    let state_len = replica.mark().state_len;
    assert_eq!(refused, [replica.disk.files[&replica.file(FileKind::SegmentIndex)].len() as u64, state_len]);
}

#[test]
fn a_checkpoint_syncs_only_what_is_new() {
    let mut replica = Replica::of_keys(1, "ab c");
    for (more, expected) in [("", &[][..]), ("d", &[FileKind::Segment]), (" ", &[FileKind::SegmentIndex]), ("", &[])] {
        replica.ran.clear();
        replica.append_keys(more);
        let manifest = replica.checkpoint();
        let synced =
            replica.ran.iter().flat_map(|it| if let DiskCommand::Sync { files } = it { &files[..] } else { &[] });
        assert_eq!(synced.map(|file| file.kind()).collect::<Vec<_>>(), expected, "{more:?}");
        if more == " " {
            replica.restart(manifest);
        }
    }
}

#[test]
fn batches_are_written_cold_where_nobody_reads() {
    for readers in [true, false] {
        let mut replica = Replica::new(1, 0);
        replica.log.expect_readers(readers);
        replica.append_keys("aa b");
        replica.checkpoint();
        replica.compact(2);
        for command in &replica.ran {
            if let DiskCommand::Write { file, cold, durable, .. } = command {
                let kind = file.kind();
                assert_eq!((*cold, *durable), (kind == FileKind::Segment && !readers, kind == FileKind::State));
            }
        }
    }
}

#[test]
fn a_log_is_not_at_rest_while_anything_is_to_be_done() {
    let works: [fn(&mut Replica); 4] = [
        |replica| replica.put(&keyed(0, 0)),
        |replica| replica.log.roll(),
        |replica| replica.begin_compaction(2),
        |replica| {
            let pinned = replica.log.pin_snapshot().expect("it has a checkpoint");
            replica.log.read_pinned(SnapshotReadId(1), pinned.manifest.state, 0, 1);
        },
    ];
    for (nth, work) in works.into_iter().enumerate() {
        let mut replica = Replica::of_keys(1, "aa b");
        assert!(replica.log.is_idle());
        work(&mut replica);
        replica.log.flush();
        loop {
            let at_rest = replica.log.is_idle();
            if !replica.step() {
                break;
            }
            assert!(!at_rest, "{nth}");
        }
        assert!(replica.log.is_idle(), "{nth}");
    }
    let mut replica = Replica::of_keys(1, "a");
    replica.log.checkpoint("extra".into(), 3);
    let (_, state) = replica.hold(|command| matches!(command, DiskCommand::Write { .. }));
    assert!(matches!(state, DiskCommand::Write { file, .. } if replica.log.files().any(|own| own == file)));
    assert!(!replica.log.is_idle());
}

#[test]
fn a_segment_and_the_threshold_of_a_write_are_reached_exactly() {
    let one = keyed(0, 0).assign(Offset(0), 1).len();
    let mut replica = Replica::empty(1, Settings { segment_bytes: 2 * one, write_threshold: 2 * one, ..settings() });
    assert!(!replica.log.is_filled_by(3 * one), "a batch that is larger has a segment to itself");
    assert_eq!((replica.log.active_bytes(), replica.log.refused()), (0, 0));
    replica.append_keys("ab");
    replica.settle();
    assert_eq!((replica.log.active_bytes(), replica.log.active_since()), (2 * one, Some(Timestamp(0))));
    assert_eq!((replica.allocations(), replica.log.unwritten_bytes()), (vec![2 * one], 0));
    replica.log.set_log_start(Offset(2));
    replica.settle();
    assert!(replica.log.is_filled_by(1), "it stays the active one though nothing of it is served");
}

#[test]
fn retention_gives_files_back_on_a_disk_that_has_no_room_for_an_index_or_a_state() {
    let mut replica = Replica::of_keys(1, "ab");
    let file = replica.file(FileKind::Segment);
    replica.disk.full = true;
    replica.log.roll();
    assert_eq!(replica.settle(), [Done::Full]);
    replica.log.set_log_start(Offset(2));
    replica.settle();
    let manifest = replica.log.removal().expect("its only segment is over");
    replica.log.removal_recorded(&manifest);
    replica.settle();
    assert_eq!(replica.content(file), None);
    replica.restart(manifest);
    assert_eq!((replica.damaged(), replica.log.first_readable()), (None, Offset(2)));
}

/// A power loss may bring back what was cut off.
#[test]
fn a_start_shortens_one_file_after_the_other_and_none_grows_meanwhile() {
    let mut replica = Replica::of_keys(1, "ab c");
    let manifest = replica.checkpoint();
    let segments = replica.disk.files.iter_mut().filter(|(file, _)| file.kind() == FileKind::Segment);
    segments.for_each(|(_, content)| *content = [&content[..], &[0; 3_000]].concat().into());
    replica.restart(manifest);
    let sealed = replica.hold(|_| true);
    assert!(!replica.step());
    replica.end(sealed);
    let active = replica.hold(|command| matches!(command, DiskCommand::Truncate { .. }));
    replica.append(2);
    replica.log.flush();
    assert!(!replica.step());
    replica.end(active);
    replica.checkpoint();
    replica.assert_files_accounted_for();
}
