//! Wherever synced bytes are damaged, unreadable or gone, the operator is told once, and exactly where; the groups that stood there
//! are suspended, and no others.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::journal::{Damage, Entry, Settings};
use tidelog_protocol::id::{FileKind, RaftGroupId};

use crate::support::journal::*;

const A: RaftGroupId = RaftGroupId(1);
const B: RaftGroupId = RaftGroupId(2);
const C: RaftGroupId = RaftGroupId(3);
/// Has so much in the first file that no start moves it.
const BULKY: RaftGroupId = RaftGroupId(4);
const SECTOR_BYTES: u64 = SECTOR as u64;

/// Behind the base, which is block 1, A, B and C wrote blocks 2, 3 and 4, of three sectors each.
fn three_blocks() -> (Host, [Written; 3]) {
    let mut host = Host::with(Settings { file_bytes: FIRST, ..roomy() });
    let blocks = [A, B, C].map(|group| host.write(group, 1, 1000));
    (host, blocks)
}

/// Damage in the first file.
fn damage(block: Written, (first_block, last_block): (u64, u64), groups: &[RaftGroupId]) -> Damage {
    Damage { sequence: 1, at: block.at, first_block, last_block, groups: Some(groups.iter().copied().collect()) }
}

#[test]
fn damage_in_a_file_that_stays_in_use_is_reported_once_and_more_damage_beside_it_too() {
    for (in_newest, beside, group) in [(true, 0, A), (false, 0, A), (false, 2, C)] {
        let (mut host, blocks) = three_blocks();
        host.write(BULKY, 1, 50_000);
        host.seal();
        if !in_newest {
            host = host.restarted().0;
        }
        host.flip(blocks[1], 200);
        let (mut host, recovered) = host.restarted();
        assert_eq!(host.reported(), [damage(blocks[1], (3, 3), &[B])]);
        assert_eq!(recovered.suspended, BTreeSet::from([B]));
        // The new replica has nothing to do with the damaged block.
        host.journal.forget(B);
        host.write(B, 1, 10);
        let (mut host, recovered) = host.restarted();
        assert_eq!((host.reported(), recovered.groups.len()), (Vec::new(), 4));
        host.flip(blocks[beside], 200);
        let (host, recovered) = host.restarted();
        let number = beside as u64 + 2;
        assert_eq!(host.reported(), [damage(blocks[beside], (number, number), &[group])]);
        assert_eq!(recovered.suspended, BTreeSet::from([group]));
    }
}

#[test]
fn an_older_file_that_is_gone_suspends_the_groups_that_need_it() {
    let mut host = Host::with(roomy());
    let file = host.write(BULKY, 1, 20_000).file;
    let (mut host, _) = host.restarted();
    host.write(A, 1, 10);
    host.disk.files.remove(&file);
    let (mut host, recovered) = host.restarted();
    let groups = BTreeSet::from([BULKY]);
    assert_eq!((&recovered.suspended, recovered.groups.len()), (&groups, 1));
    assert_eq!(host.reported(), [Damage { sequence: 1, at: 0, first_block: 0, last_block: 0, groups: Some(groups) }]);
    (2..=4).for_each(|index| _ = host.write(A, index, FIRST));
    assert!(!host.disk.files.contains_key(&file), "nothing takes its name");
}

#[test]
fn an_older_file_that_is_empty_suspends_only_the_groups_that_need_it() {
    let mut host = Host::with(roomy());
    let file = host.write(BULKY, 1, 20_000).file;
    let (mut host, _) = host.restarted();
    host.shorten(file, 0);
    let (host, recovered) = host.restarted();
    assert_eq!((recovered.suspended, recovered.all_suspended), (BTreeSet::from([BULKY]), false));
    assert_eq!(host.reported(), [Damage { sequence: 1, at: 512, first_block: 1, last_block: 2, groups: None }]);
    assert!(!host.asked.iter().any(|command| matches!(command, DiskCommand::Read { len: 0, .. })));
}

#[test]
fn a_newest_file_that_became_shorter_suspends_all() {
    let (mut host, [.., last]) = three_blocks();
    host.shorten(last.file, last.at);
    let (host, recovered) = host.restarted();
    assert!(recovered.all_suspended && recovered.groups.is_empty());
    assert_eq!(host.reported(), [Damage { groups: None, ..damage(last, (4, 4), &[]) }]);
}

#[test]
fn a_file_whose_beginning_was_synced_and_is_lost_suspends_all_and_its_sequence_is_not_given_again() {
    type Harm = fn(&mut Host, Written);
    // Whether a block follows the base, whether the file was noted as durable, and what happens to it.
    let cases: [(bool, bool, Harm); 8] = [
        (true, false, |host, first| host.flip(first, 0)),
        (true, false, |host, first| host.flip(first, 650)),
        (true, true, |host, first| host.flip(first, 20)),
        (false, true, |host, first| host.flip(first, 650)),
        (false, true, |host, first| host.shorten(first.file, 0)),
        (false, false, |host, first| host.shorten(first.file, SECTOR_BYTES)),
        (false, false, |host, first| _ = host.disk.unreadable.insert((first.file, 0))),
        (false, false, |host, first| _ = host.disk.unreadable.insert((first.file, SECTOR_BYTES))),
    ];
    for (case, (sealed, noted, harm)) in cases.into_iter().enumerate() {
        let mut host = Host::with(roomy());
        let first = host.last_block();
        if sealed {
            host.seal();
        }
        harm(&mut host, first);
        let mut host = Host::start(host.disk, 2, host.settings);
        host.journal.expect(u64::from(noted));
        assert!(host.recover().all_suspended, "case {case}");
        let lost = Damage { sequence: 1, at: 0, first_block: 0, last_block: 0, groups: None };
        assert_eq!((host.reported(), host.journal.opened()), (vec![lost], 2), "case {case}");
    }
}

#[test]
fn a_stale_copy_of_the_newest_file_is_not_taken_for_it() {
    let (mut host, [first, ..]) = three_blocks();
    let copy = host.disk.files[&first.file].clone();
    host.write(A, 2, 1000);
    host.disk.files.insert(host.ids.mint(FileKind::Journal), copy);
    let (host, recovered) = host.restarted();
    assert_eq!(host.reported(), []);
    assert_eq!(recovered.groups[&A].entries, entries(1..=2, 1, 1000));
}

#[test]
fn an_unreadable_sector_beside_a_torn_block_does_not_make_it_corrupt() {
    for before in [true, false] {
        let (mut host, [_, middle, last]) = three_blocks();
        host.flip(last, 200);
        host.disk.unreadable.insert((last.file, if before { last.at - SECTOR_BYTES } else { last.at + last.len }));
        let (host, recovered) = host.restarted();
        assert_eq!(recovered.cut.map(|cut| cut.block), Some(4));
        assert_eq!(host.reported(), Vec::from_iter(before.then(|| damage(middle, (3, 3), &[B]))));
    }
}

#[test]
fn reading_around_an_unreadable_sector_ends_with_the_file() {
    for (unreadable, shorter) in [(FIRST - SECTOR_BYTES, 0), (FIRST / 2, 0), (FIRST / 2, 4096)] {
        let (mut host, [first, ..]) = three_blocks();
        host.disk.unreadable.insert((first.file, unreadable));
        // It may have become shorter since it was listed.
        let mut host = host.killed();
        host.shorten(first.file, FIRST - shorter);
        assert_eq!(host.recover().groups.len(), 3);
        assert!(!host.asked.iter().any(|command| matches!(command, DiskCommand::Read { len: 0, .. })));
    }
}

#[test]
fn a_block_without_its_header_behind_a_damaged_one_is_torn_unless_another_follows() {
    for sealed in [false, true] {
        let (mut host, [_, middle, last]) = three_blocks();
        if sealed {
            host.seal();
        }
        host.flip(middle, 200);
        host.blank(last, SECTOR_BYTES);
        let (mut host, recovered) = host.restarted();
        let expected = if sealed { damage(middle, (3, 4), &[B, C]) } else { damage(middle, (3, 3), &[B]) };
        assert_eq!(host.reported(), [expected]);
        assert_eq!(recovered.cut.map(|cut| cut.block), (!sealed).then_some(4));
        // The numbers of blocks go on behind all that were seen, torn or not: a base, and this one.
        let next = host.write(A, 2, 1000);
        host.flip(next, 200);
        assert_eq!(host.restarted().1.cut.map(|cut| cut.block), Some(6 + u64::from(sealed)));
    }
}

#[test]
fn a_block_is_damaged_if_only_its_second_directory_is() {
    let (mut host, [_, middle, _]) = three_blocks();
    host.flip(middle, middle.len - 1);
    assert_eq!(host.restarted().0.reported(), [damage(middle, (3, 3), &[B])]);
}

#[test]
fn a_record_that_looks_like_a_later_block_proves_nothing() {
    let (twin, [.., later]) = three_blocks();
    let data = Bytes::copy_from_slice(&twin.disk.files[&later.file][later.at as usize..][..later.len as usize]);
    let mut host = Host::with(roomy());
    host.journal.append(A, vec![Entry { context: Bytes::new(), data, ..entry(1, 1, 0) }], None, None);
    host.settle();
    host.flip(host.last_block(), 0);
    let (host, recovered) = host.restarted();
    assert_eq!((host.reported(), recovered.cut.map(|cut| cut.block)), (Vec::new(), Some(2)));
}

#[test]
fn a_group_that_first_shows_behind_a_lost_block_is_suspended_for_it_may_have_voted_there() {
    let (mut host, [_, middle, _]) = three_blocks();
    host.blank(middle, middle.len);
    let (mut host, recovered) = host.restarted();
    assert!(recovered.groups.is_empty());
    assert_eq!(recovered.suspended, BTreeSet::from([A, C]));
    // Its owner knows of B. That stays known when the block that says so is in an older file.
    host.journal.lift_suspension(vec![B]);
    host.settle();
    host.write(BULKY, 1, FIRST);
    let (_, recovered) = host.restarted();
    assert_eq!((recovered.suspended, recovered.all_suspended), (BTreeSet::from([A, B, C]), false));
}

#[test]
#[should_panic(expected = "cannot write to a suspended group")]
fn a_suspended_group_can_not_vote() {
    let (mut host, [_, middle, _]) = three_blocks();
    host.flip(middle, 200);
    let (mut host, _) = host.restarted();
    host.journal.hard_state(B, hard(2, 1, 0), false);
    host.settle();
}
