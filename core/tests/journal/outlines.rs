//! With outlines, damage costs only the data of the frames that it hits, and no file that may hold a last copy is reused.

use std::collections::BTreeSet;

use proptest::prelude::*;
use tidelog_broker::journal::{Entry, Recovered, Settings};
use tidelog_protocol::id::{Index, RaftGroupId, Term};

use crate::support::journal::*;

const A: RaftGroupId = RaftGroupId(1);
const B: RaftGroupId = RaftGroupId(2);

fn start(disk: MemoryDisk, boot: u64, keeps_files_before: u64) -> (Host, Recovered) {
    let mut host = Host::start(disk, boot, Settings { file_bytes: FIRST, ..roomy() });
    host.journal.write_outlines();
    host.journal.keep_files_before(keeps_files_before);
    let recovered = host.recover();
    host.settle();
    (host, recovered)
}

fn restart(host: Host) -> (Host, Recovered) {
    start(host.disk, host.boot + 1, 0)
}

fn record(index: u64, term: u64) -> Entry {
    Entry { kind: 0, ..entry(index, term, 1_000) }
}

fn hole(index: u64, term: u64) -> Entry {
    Entry::hole(Index(index), Term(term))
}

fn append(host: &mut Host, group: RaftGroupId, entries: Vec<Entry>) -> Written {
    host.journal.append(group, entries, None, None);
    host.settle();
    host.last_block()
}

#[test]
fn lost_block_keeps_its_vote_truncation_checkpoint_and_terms() {
    let (mut host, _) = start(MemoryDisk::default(), 1, 0);
    append(&mut host, A, (1..=3).map(|index| record(index, 1)).collect());
    let change = entry(4, 2, 10);
    host.journal.mark(A, mark(1, 1));
    host.journal.append(A, vec![record(3, 2), change.clone(), record(5, 2), record(6, 3)], Some(Index(3)), None);
    host.journal.hard_state(A, hard(4, 2, 2), false);
    host.settle();
    let block = host.last_block();
    append(&mut host, A, vec![record(7, 4)]);
    host.seal();
    host.blank(block, block.len);
    // The first start replays the block's outline, and the second finds the same in the base record.
    for _ in 0..2 {
        let recovered;
        (host, recovered) = restart(host);
        let group = &recovered.groups[&A];
        assert_eq!((group.hard, &group.mark), (hard(4, 2, 2), &Some(mark(1, 1))));
        assert_eq!(group.entries, [record(2, 1), hole(3, 2), change.clone(), hole(5, 2), hole(6, 3), record(7, 4)]);
        assert_eq!((recovered.holes, recovered.suspended), (BTreeSet::from([A]), BTreeSet::new()));
    }
}

#[test]
fn flipped_bit_spares_the_other_frames_of_its_block_and_a_rewrite_fills_the_hole() {
    let (mut host, _) = start(MemoryDisk::default(), 1, 0);
    host.journal.append(A, vec![record(1, 1)], None, None);
    let block = append(&mut host, B, vec![record(1, 1)]);
    host.seal();
    host.flip(block, 500);
    let (mut host, recovered) = restart(host);
    assert_eq!(recovered.groups[&A].entries, [hole(1, 1)]);
    assert_eq!(recovered.groups[&B].entries, [record(1, 1)]);
    host.journal.rewrite(A, vec![record(1, 1)]);
    host.settle();
    let (host, recovered) = restart(host);
    assert!(recovered.holes.is_empty() && host.reported().is_empty());
    assert!(recovered.groups.values().all(|group| group.entries == [record(1, 1)]));
}

#[test]
fn relocated_entries_from_before_outlines_become_holes() {
    let mut host = Host::with(Settings { file_bytes: FIRST, ..roomy() });
    // A start would relocate fewer entries by itself.
    let old: Vec<Entry> = (1..=45).map(|index| record(index, 1 + index / 20)).collect();
    append(&mut host, A, old.clone());
    let (mut host, _) = host.restarted();
    host.settle();
    let (mut host, _) = restart(host);
    host.journal.rewrite(A, old[17..20].to_vec());
    host.settle();
    let block = host.last_block();
    host.seal();
    host.flip(block, 500);
    for _ in 0..2 {
        let recovered;
        (host, recovered) = restart(host);
        assert_eq!(recovered.suspended, BTreeSet::new());
        assert_eq!(recovered.groups[&A].entries[17..21], [hole(18, 1), hole(19, 1), hole(20, 2), record(21, 2)]);
    }
}

#[test]
fn missing_older_file_leaves_holes_until_it_is_put_back() {
    let (mut host, _) = start(MemoryDisk::default(), 1, 0);
    let all: Vec<Entry> = (1..=45).map(|index| record(index, 1 + index / 20)).collect();
    let file = append(&mut host, A, all.clone()).file;
    let (mut host, _) = restart(host);
    let contents = host.disk.files.remove(&file).unwrap();
    let (mut host, recovered) = restart(host);
    let holes: Vec<Entry> = all.iter().map(|entry| Entry::hole(entry.index, entry.term)).collect();
    assert_eq!((&recovered.groups[&A].entries, host.damages()), (&holes, 1));
    assert_eq!(host.journal.groups_pinning_oldest(), [], "the group could not release the file");
    host.disk.files.insert(file, contents);
    assert_eq!(restart(host).1.groups[&A].entries, all);
}

#[test]
fn suspended_group_keeps_its_entries_and_its_files_until_the_owner_releases_them() {
    let (mut host, _) = start(MemoryDisk::default(), 1, 0);
    let blocks: Vec<Written> = (1..=4).map(|index| append(&mut host, A, vec![record(index, 1)])).collect();
    host.seal();
    host.flip(blocks[1], 500);
    // This hits the outline of the block before.
    let outline = host.disk.files[&blocks[2].file][blocks[2].at as usize..][..blocks[2].len as usize]
        .windows(13)
        .position(|bytes| bytes.starts_with(b"tlFR") && bytes[12] == 11);
    host.flip(blocks[2], outline.unwrap() as u64 + 60);
    let (mut host, recovered) = restart(host);
    assert_eq!((recovered.suspended, recovered.keeps_files_before), (BTreeSet::from([A]), 2));
    assert_eq!(recovered.remains[&A].entries, [record(1, 1), hole(2, 1), record(3, 1), record(4, 1)]);

    let file = blocks[0].file;
    let contents = host.disk.files[&file].to_vec();
    host.journal.forget(A);
    let mut index = 0;
    for boot in 3..5 {
        for _ in 0..200 {
            index += 1;
            append(&mut host, B, vec![record(index, 1)]);
            host.journal.mark(B, mark(index, 1));
        }
        host.settle();
        host = start(host.disk, boot, 2).0;
        assert!(host.disk.files[&file][..] == contents[..], "the file has changed");
    }
    assert_eq!(host.journal.stop_keeping_files(), [file]);
}

#[test]
fn checkpoint_of_a_forced_recovery_ends_a_suspension() {
    let mut host = Host::with(roomy());
    let block = host.write(A, 1, 1_000);
    host.seal();
    host.flip(block, 500);
    let (mut host, recovered) = host.restarted();
    assert_eq!(recovered.suspended, BTreeSet::from([A]));
    host.journal.install(A, mark(1 << 40, 9));
    host.settle();
    let (_, recovered) = host.restarted();
    assert_eq!((recovered.groups[&A].hard, recovered.suspended.len()), (hard(9, 0, 1 << 40), 0));
}

#[test]
fn closed_journal_needs_nothing_from_the_file_that_it_was_writing() {
    let (mut host, _) = start(MemoryDisk::default(), 1, 0);
    let block = append(&mut host, A, vec![record(1, 1)]);
    host.journal.mark(A, mark(1, 1));
    host.settle();
    while !host.journal.close() {
        host.settle();
    }
    host.disk.files.remove(&block.file);
    let (host, recovered) = restart(host);
    assert_eq!((&recovered.groups[&A].mark, host.damages()), (&Some(mark(1, 1)), 0));
}

proptest! {
    #[test]
    fn no_flipped_bit_suspends_a_group_or_changes_an_entry(position in any::<prop::sample::Index>(), bit in 0..8_u8) {
        let (mut host, _) = start(MemoryDisk::default(), 1, 0);
        for index in 1..=4 {
            host.journal.hard_state(B, hard(index, 1, 0), false);
            append(&mut host, A, vec![record(index, index)]);
        }
        host.seal();
        let last = host.last_block();
        host.damage(last.file, position.index((last.at + last.len) as usize) as u64, |byte| *byte ^= 1 << bit);
        let (_, recovered) = restart(host);
        prop_assert!(recovered.suspended.is_empty() && !recovered.all_suspended);
        prop_assert_eq!(recovered.groups[&B].hard, hard(4, 1, 0));
        let entries = &recovered.groups[&A].entries;
        prop_assert!(entries.len() == 4 && entries.iter().filter(|entry| entry.is_hole()).count() <= 1);
        for (entry, index) in entries.iter().zip(1..) {
            prop_assert!(*entry == record(index, index) || *entry == hole(index, index));
        }
    }
}
