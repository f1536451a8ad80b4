//! Tests of the simulated disk's crash semantics.

use super::*;
use tidelog_protocol::id::FileKind;
use tidelog_protocol::rng::Rng;

fn file(sequence: u64) -> FileId {
    FileId::new(FileKind::Segment, 1, sequence)
}

struct Fixture {
    disk: Disk,
    next: u64,
    rng: Rng,
}

impl Fixture {
    fn new(seed: u64) -> Self {
        let mut fixture = Self { disk: Disk::default(), next: 0, rng: Rng::stream(seed, &[1]) };
        let allocated = fixture.execute(DiskCommand::Allocate { file: file(1), len: 8192 });
        assert_eq!(allocated, Ok(DiskOutput::Done));
        fixture
    }

    fn issue(&mut self, command: DiskCommand) -> OpId {
        self.next += 1;
        self.disk.issue(OpId(self.next), command);
        OpId(self.next)
    }

    fn execute(&mut self, command: DiskCommand) -> DiskResult {
        let op = self.issue(command);
        self.disk.finish(op).expect("in flight")
    }

    fn write(&mut self, at: u64, byte: u8, len: usize, durable: bool) -> OpId {
        self.issue(DiskCommand::Write {
            file: file(1),
            at,
            bytes: vec![Bytes::from(vec![byte; len])],
            durable,
            cold: false,
        })
    }

    fn written(&mut self, at: u64, byte: u8, len: usize, durable: bool) {
        let op = self.write(at, byte, len, durable);
        self.disk.finish(op).expect("in flight").expect("written");
    }

    fn read(&mut self, at: u64, len: u64) -> Bytes {
        match self.execute(DiskCommand::Read { file: file(1), at, len }) {
            Ok(DiskOutput::Read(bytes)) => bytes,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_durable_write_survives_power_loss() {
    for seed in 0..50 {
        let mut fixture = Fixture::new(seed);
        fixture.written(100, 7, 2000, true);
        fixture.disk.power_loss(&mut fixture.rng);
        assert!(fixture.read(100, 2000).iter().all(|byte| *byte == 7), "seed {seed}");
    }
}

#[test]
fn a_synced_write_survives_and_an_unsynced_one_sometimes_does_not() {
    let (mut kept, mut lost, mut mixed) = (0, 0, 0);
    for seed in 0..200 {
        let mut fixture = Fixture::new(seed);
        fixture.written(0, 1, 1024, false);
        fixture.execute(DiskCommand::Sync { files: vec![file(1)] }).expect("synced");
        fixture.written(1024, 2, 4096, false);
        fixture.disk.power_loss(&mut fixture.rng);
        assert!(fixture.read(0, 1024).iter().all(|byte| *byte == 1));
        let rest = fixture.read(1024, 4096);
        for sector in rest.chunks(512) {
            assert!(sector.iter().all(|byte| *byte == sector[0]), "a sector is atomic");
        }
        match rest.iter().filter(|byte| **byte == 2).count() {
            0 => lost += 1,
            4096 => kept += 1,
            _ => mixed += 1,
        }
    }
    assert!(kept > 10 && lost > 10 && mixed > 10, "{kept} {lost} {mixed}");
}

#[test]
fn a_kill_keeps_the_page_cache_and_it_is_still_unsynced() {
    let mut lost = 0;
    for seed in 0..100 {
        let mut fixture = Fixture::new(seed);
        fixture.written(0, 3, 512, false);
        let damage = fixture.disk.kill(&mut fixture.rng);
        assert_eq!(damage.unsynced, 1);
        fixture.next = 0;
        assert_eq!(fixture.read(0, 1)[0], 3);
        fixture.disk.power_loss(&mut fixture.rng);
        fixture.next = 0;
        lost += u32::from(fixture.read(0, 1)[0] == 0);
    }
    assert!(lost > 10 && lost < 90, "{lost}");
}

#[test]
fn a_write_in_flight_at_a_crash_happens_in_any_subset() {
    let (mut none, mut all, mut some) = (0, 0, 0);
    for seed in 0..200 {
        let mut fixture = Fixture::new(seed);
        fixture.write(0, 9, 2048, true);
        fixture.disk.power_loss(&mut fixture.rng);
        fixture.next = 0;
        match fixture.read(0, 2048).iter().filter(|byte| **byte == 9).count() {
            0 => none += 1,
            2048 => all += 1,
            _ => some += 1,
        }
    }
    assert!(none > 5 && all > 5 && some > 5, "{none} {all} {some}");
}

#[test]
fn sync_covers_only_writes_completed_before_it_was_issued() {
    let mut newer_lost = 0;
    for seed in 0..100 {
        let mut fixture = Fixture::new(seed);
        fixture.written(0, 1, 100, false);
        let sync = fixture.issue(DiskCommand::Sync { files: vec![file(1)] });
        fixture.written(100, 2, 100, false);
        fixture.disk.finish(sync).expect("in flight").expect("synced");
        fixture.disk.power_loss(&mut fixture.rng);
        assert!(fixture.read(0, 100).iter().all(|byte| *byte == 1), "writes before the sync must be durable");
        newer_lost += u32::from(fixture.read(100, 1)[0] == 0);
    }
    assert!(newer_lost > 10, "{newer_lost}");
}

#[test]
fn power_loss_may_undo_an_unsynced_truncation() {
    let mut back = 0;
    for seed in 0..100 {
        let mut fixture = Fixture::new(seed);
        fixture.written(0, 1, 2048, true);
        fixture.execute(DiskCommand::Truncate { file: file(1), len: 1000 }).expect("truncated");
        assert_eq!(fixture.read(0, 9000).len(), 1000);
        fixture.disk.power_loss(&mut fixture.rng);
        fixture.next = 0;
        let bytes = fixture.read(0, 9000);
        if bytes.len() > 1000 {
            assert_eq!(bytes.len(), 8192);
            assert!(bytes[..2048].iter().all(|byte| *byte == 1));
            back += 1;
        }
    }
    assert!(back > 10 && back < 90, "{back}");
}

#[test]
fn allocation_and_removal_are_durable_when_done() {
    let mut fixture = Fixture::new(1);
    fixture.execute(DiskCommand::Allocate { file: file(2), len: 10 }).expect("allocated");
    fixture.execute(DiskCommand::Remove { file: file(1) }).expect("removed");
    fixture.disk.power_loss(&mut fixture.rng);
    fixture.next = 0;
    assert_eq!(fixture.execute(DiskCommand::List), Ok(DiskOutput::Listed(vec![(file(2), 10)])));
    assert_eq!(fixture.execute(DiskCommand::Read { file: file(1), at: 0, len: 1 }), Err(DiskError::Missing));
}

#[test]
#[should_panic(expected = "disk misuse: write of 600 bytes")]
fn writing_beyond_the_allocation_is_misuse() {
    Fixture::new(1).write(7800, 1, 600, false);
}

#[test]
#[should_panic(expected = "was removed and is used again")]
fn using_a_removed_file_again_is_misuse() {
    let mut fixture = Fixture::new(1);
    fixture.execute(DiskCommand::Remove { file: file(1) }).expect("removed");
    fixture.issue(DiskCommand::Allocate { file: file(1), len: 1 });
}

#[test]
#[should_panic(expected = "is read or written")]
fn removing_a_file_that_is_read_is_misuse() {
    let mut fixture = Fixture::new(1);
    fixture.issue(DiskCommand::Read { file: file(1), at: 0, len: 1 });
    fixture.issue(DiskCommand::Remove { file: file(1) });
}

#[test]
#[should_panic(expected = "overlaps a write in flight")]
fn two_writes_of_one_byte_in_flight_are_misuse() {
    let mut fixture = Fixture::new(1);
    fixture.write(0, 1, 10, false);
    fixture.write(9, 1, 10, false);
}

#[test]
#[should_panic(expected = "was used before")]
fn an_operation_id_is_used_once() {
    let mut fixture = Fixture::new(1);
    fixture.disk.issue(OpId(1), DiskCommand::List);
}

#[test]
fn later_sync_does_not_restore_sectors_lost_by_a_failed_sync() {
    let (mut kept, mut lost) = (0, 0);
    for seed in 0..60 {
        let mut fixture = Fixture::new(seed);
        fixture.written(0, 5, 512, false);
        let sync = fixture.issue(DiskCommand::Sync { files: vec![file(1)] });
        assert!(matches!(fixture.disk.fail(sync, &mut fixture.rng), Some(Err(DiskError::Io(_)))));
        fixture.execute(DiskCommand::Sync { files: vec![file(1)] }).expect("the next sync succeeds");
        assert!(fixture.read(0, 512).iter().all(|byte| *byte == 5), "reads still return the cached data");
        fixture.disk.power_loss(&mut fixture.rng);
        match fixture.read(0, 512)[0] {
            5 => kept += 1,
            0 => lost += 1,
            other => panic!("{other}"),
        }
    }
    assert!(kept > 0 && lost > 0, "{kept} kept, {lost} lost");

    let mut fixture = Fixture::new(3);
    fixture.written(0, 5, 512, false);
    let sync = fixture.issue(DiskCommand::Sync { files: vec![file(1)] });
    fixture.disk.fail(sync, &mut fixture.rng);
    fixture.written(0, 6, 512, true);
    fixture.disk.power_loss(&mut fixture.rng);
    assert!(fixture.read(0, 512).iter().all(|byte| *byte == 6), "a rewritten sector is durable");
}

#[test]
fn full_disk_fails_only_allocations_that_grow_a_file() {
    let mut fixture = Fixture::new(1);
    let more = fixture.issue(DiskCommand::Allocate { file: file(1), len: 16_384 });
    assert_eq!(fixture.disk.fail_allocation(more), Some(Err(DiskError::Full)));
    assert!(fixture.disk.finish(more).is_none(), "the operation has already completed");
    let same = fixture.issue(DiskCommand::Allocate { file: file(1), len: 8_192 });
    assert_eq!(fixture.disk.fail_allocation(same), None);
    assert_eq!(fixture.disk.finish(same), Some(Ok(DiskOutput::Done)));
    let write = fixture.write(0, 1, 10, true);
    assert_eq!(fixture.disk.fail_allocation(write), None);
}

#[test]
fn bit_flips_spare_the_last_journal_block() {
    let journal = FileId::new(FileKind::Journal, 1, 7);
    for seed in 0..50 {
        let mut fixture = Fixture::new(seed);
        fixture.execute(DiskCommand::Allocate { file: journal, len: 4096 }).expect("allocated");
        assert_eq!(fixture.disk.flip_bit(FileKind::Journal, &mut fixture.rng), None);
        for at in [0, 512, 1024] {
            let bytes = vec![Bytes::from(vec![9; 512])];
            fixture
                .execute(DiskCommand::Write { file: journal, at, bytes, durable: true, cold: false })
                .expect("written");
        }
        // Zeroing the header of another file does not count as a later block (seed 0x8968d6).
        let (next, bytes) = (FileId::new(FileKind::Journal, 1, 8), vec![Bytes::from(vec![0; 512])]);
        fixture.execute(DiskCommand::Allocate { file: next, len: 4096 }).expect("allocated");
        fixture.execute(DiskCommand::Write { file: next, at: 0, bytes, durable: true, cold: false }).expect("written");
        let (file, at) = fixture.disk.flip_bit(FileKind::Journal, &mut fixture.rng).expect("two blocks are eligible");
        assert!(file == journal && at < 1024, "{at}");
        fixture.disk.power_loss(&mut fixture.rng);
        let Ok(DiskOutput::Read(bytes)) = fixture.execute(DiskCommand::Read { file: journal, at: 0, len: 1536 }) else {
            panic!("the journal file must be readable")
        };
        assert_eq!(bytes.iter().filter(|byte| **byte != 9).count(), 1);
    }
}

/// Returns a disk with a bulk file of eight sectors, all durably filled with ones.
fn with_bulk_file(seed: u64) -> (Fixture, FileId) {
    let (mut fixture, file) = (Fixture::new(seed), tidelog_protocol::id::FileIds::new(1).mint_bulk());
    fixture.execute(DiskCommand::Allocate { file, len: 4096 }).expect("allocated");
    let bytes = vec![Bytes::from(vec![1; 4096])];
    fixture.execute(DiskCommand::Write { file, at: 0, bytes, durable: true, cold: false }).expect("written");
    (fixture, file)
}

#[test]
fn power_loss_keeps_any_subset_of_holes() {
    let mut outcomes = BTreeSet::new();
    for seed in 0..100 {
        let (mut fixture, file) = with_bulk_file(seed);
        fixture.execute(DiskCommand::Discard { file, ranges: vec![512..1024, 2048..2560] }).expect("discarded");
        assert_eq!((fixture.disk.allocated(file), fixture.disk.lengths()[&file]), (3072, 4096));
        fixture.disk.power_loss(&mut fixture.rng);
        let content = fixture.disk.content(file).expect("it exists");
        assert_eq!(fixture.disk.allocated(file), content.iter().map(|byte| u64::from(*byte)).sum::<u64>());
        outcomes.insert((content[512], content[2048]));
    }
    assert_eq!(outcomes.len(), 4);
}

#[test]
fn read_of_ranges_ends_at_the_first_short_one() {
    let (mut fixture, bulk) = with_bulk_file(1);
    let ranges = vec![FileRange::new(file(1), 0, 2), FileRange::new(bulk, 4095, 2), FileRange::new(file(1), 0, 2)];
    let read = fixture.execute(DiskCommand::ReadRanges { ranges, prefetch: Vec::new() });
    assert_eq!(read, Ok(DiskOutput::Read(Bytes::from_static(&[0, 0, 1]))));
}

#[test]
#[should_panic(expected = "a discard overlaps a read")]
fn discard_during_a_read_of_its_range_is_misuse() {
    let (mut fixture, file) = with_bulk_file(1);
    fixture.issue(DiskCommand::ReadRanges { ranges: vec![FileRange::new(file, 2000, 49)], prefetch: Vec::new() });
    fixture.issue(DiskCommand::Discard { file, ranges: vec![512..1024, 2048..2560] });
}
