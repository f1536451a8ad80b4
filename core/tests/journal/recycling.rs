//! Files are allocated once and used again; marks and carries release them; what a group needs is never written over.

use proptest::prelude::*;
use tidelog_broker::journal::Settings;
use tidelog_protocol::id::{Index, RaftGroupId};

use crate::support::journal::model::{Op, World, op};
use crate::support::journal::*;

const A: RaftGroupId = RaftGroupId(1);
const B: RaftGroupId = RaftGroupId(2);

/// A is busy and checkpoints; B wrote once, long ago, and voted.
fn busy_and_stalled(host: &mut Host, rounds: u64, mut relieve: impl FnMut(&mut Host, RaftGroupId)) {
    host.journal.append(B, entries(1..=3, 1, 100), None, Some(hard(4, 2, 0)));
    for index in 1..=rounds {
        host.journal.append(A, entries(index..=index, 1, 900), None, None);
        host.settle();
        for group in host.journal.groups_pinning_oldest() {
            if group == A {
                host.journal.mark(A, mark(index, 1));
            } else {
                relieve(host, group);
            }
        }
        host.settle();
    }
}

#[test]
fn a_stalled_group_is_carried_and_files_are_used_again() {
    let mut host = Host::fresh();
    let mut carried = 0;
    busy_and_stalled(&mut host, 400, |host, group| {
        carried += 1;
        host.journal.rewrite(group, entries(1..=3, 1, 100));
    });
    assert!(carried > 1);
    let files = host.disk.files.len() as u32;
    assert!(files <= host.settings.files_target + 5, "{files} files");
    assert!(host.disk.writes.iter().filter(|write| write.at == 0).count() > 20, "files were used again");
    let recovered = host.killed().recover();
    assert_eq!(recovered.groups[&B].entries, entries(1..=3, 1, 100));
    assert_eq!(recovered.groups[&B].hard, hard(4, 2, 0));
}

#[test]
fn carrying_many_stalled_groups_empties_the_files_they_kept() {
    let mut host = Host::fresh();
    let mut index = 0;
    for stalled in 2..12 {
        host.journal.append(RaftGroupId(stalled), entries(1..=2, 1, 100), None, None);
        for _ in 0..20 {
            index += 1;
            host.journal.append(A, entries(index..=index, 1, 900), None, None);
            host.journal.mark(A, mark(index, 1));
            host.settle();
        }
        for group in host.journal.groups_pinning_oldest() {
            host.journal.rewrite(group, entries(1..=2, 1, 100));
        }
        host.settle();
        assert!(host.journal.groups_pinning_oldest().is_empty(), "what was carried stands in the newest file");
    }
    let files = host.disk.files.len() as u32;
    assert!(files <= host.settings.files_target + 5, "{files} files");
    let recovered = host.killed().recover();
    assert!((2..12).all(|group| recovered.groups[&RaftGroupId(group)].entries == entries(1..=2, 1, 100)));
}

#[test]
fn a_file_a_group_needs_is_kept_however_old_it_is() {
    let mut host = Host::fresh();
    busy_and_stalled(&mut host, 200, |_, group| assert_eq!(group, B));
    assert!(host.disk.writes.iter().filter(|write| write.at == 0).count() > 10, "files were used again");
    let recovered = host.killed().recover();
    assert_eq!(recovered.groups[&B].entries, entries(1..=3, 1, 100));
}

#[test]
fn without_marks_pressure_holds_until_some_come() {
    let mut host = Host::fresh();
    let mut index = 0;
    while !host.journal.pressure() {
        index += 1;
        host.journal.append(A, entries(index..=index, 1, 2000), None, None);
        host.settle();
        assert!(index < 1000, "pressure comes in time");
    }
    assert!(host.disk.files.len() as u32 <= host.settings.files_max + 2, "but for the spares");
    assert_eq!(host.journal.groups_pinning_oldest(), [A]);
    host.journal.mark(A, mark(index, 1));
    host.settle();
    assert!(!host.journal.pressure() && host.journal.groups_pinning_oldest().is_empty());
}

#[test]
fn a_carry_restores_nothing_that_was_truncated_or_replaced() {
    let mut host = Host::fresh();
    host.journal.append(A, entries(1..=6, 1, 50), None, None);
    host.journal.append(A, entries(4..=5, 2, 50), Some(Index(4)), None);
    // The owner still held the old tail; only what is live is written.
    host.journal.rewrite(A, entries(1..=3, 1, 50));
    host.journal.append(A, entries(6..=7, 2, 50), None, None);
    host.journal.rewrite(A, entries(4..=4, 2, 50));
    host.settle();
    let expected = [entries(1..=3, 1, 50), entries(4..=7, 2, 50)].concat();
    assert_eq!(host.killed().recover().groups[&A].entries, expected);
}

#[test]
fn a_group_made_again_shares_nothing_with_its_former_self() {
    let mut host = Host::fresh();
    host.journal.append(A, entries(1..=5, 1, 50), None, Some(hard(1, 1, 1)));
    host.journal.append(B, entries(1..=1, 1, 50), None, None);
    host.settle();
    host.journal.forget(A);
    host.settle();
    let mut host = host.killed();
    assert!(!host.recover().groups.contains_key(&A));
    host.journal.append(A, entries(1..=2, 9, 50), None, None);
    host.settle();
    let again = host.killed().recover().groups[&A].clone();
    assert_eq!((again.hard, again.entries), (hard(0, 0, 0), entries(1..=2, 9, 50)));
}

#[test]
fn pressure_begins_one_file_before_the_most_and_all_of_them_are_recovered() {
    for (files_max, needed) in [(3, 2), (12, 11)] {
        let mut host = Host::with(Settings { files_max, ..settings() });
        let mut index = 0;
        while !host.journal.pressure() {
            index += 1;
            host.write(A, index, 6000);
        }
        assert_eq!(host.journal.files_needed(), needed);
        assert_eq!(host.killed().recover().groups[&A].entries, entries(1..=index, 1, 6000));
    }
}

#[test]
fn exactly_what_is_carried_leaves_its_file() {
    for (carried, needed) in [(&[1, 2, 3, 4, 5][..], 1), (&[1, 3, 4, 5], 2)] {
        let mut host = Host::with(roomy());
        host.journal.append(A, entries(1..=3, 1, 6000), None, None);
        host.journal.append(A, entries(4..=5, 1, 6000), None, None);
        host.settle();
        let old = host.last_block();
        host.write(B, 1, FIRST);
        host.journal.rewrite(A, carried.iter().map(|index| entry(*index, 1, 6000)).collect());
        host.settle();
        assert_eq!(host.journal.files_needed(), needed);
        if needed == 1 {
            // The newest base lists the old file, and yet a start has nothing to look for in it.
            host.flip(old, 200);
        }
        assert_eq!(host.killed().recover().groups[&A].entries, entries(1..=5, 1, 6000));
    }
}

#[test]
fn a_truncation_behind_the_end_of_a_log_changes_nothing() {
    let mut host = Host::fresh();
    host.write(A, 1, 10);
    host.journal.append(A, Vec::new(), Some(Index(5)), None);
    host.write(A, 2, 10);
    assert_eq!(host.killed().recover().groups[&A].entries, entries(1..=2, 1, 10));
}

#[test]
fn a_start_writes_over_the_file_before_the_newest_only_if_that_is_known_to_be_synced() {
    for sealed in [false, true] {
        let mut host = Host::with(roomy());
        let old = host.write(A, 1, FIRST - 2048).file;
        // The block that opens the next file lets go of all entries.
        host.journal.mark(A, mark(2, 1));
        host.journal.append(A, entries(3..=3, 1, 4000), None, None);
        host.journal.mark(A, mark(3, 1));
        host.settle();
        let newest = host.last_block().file;
        if sealed {
            host.seal();
        }
        let opened = host.restarted().0.last_block().file;
        assert!(old != newest && opened != newest);
        assert_eq!(opened == old, sealed);
    }
}

#[test]
fn a_start_takes_along_what_stands_in_the_files_that_hold_least() {
    let mut host = Host::with(roomy());
    host.write(A, 1, 20_000);
    host.write(RaftGroupId(3), 1, FIRST - 16_000);
    host.journal.mark(RaftGroupId(3), mark(1, 1));
    (1..=3).for_each(|index| _ = host.write(B, index, 100));
    // The only free files are the spares, which are too short for A's entry.
    let (host, first) = host.restarted();
    assert_eq!(host.journal.files_needed(), 2);
    assert!(host.last_block().len < 4096, "A's entry stays where it is");
    assert_eq!(host.restarted().1, first);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: tidelog_testkit::size(5, 100), max_shrink_iters: 300, ..ProptestConfig::default() })]

    #[test]
    fn files_stay_few_when_relief_is_heeded(ops in prop::collection::vec(op(), 100..300), carry in any::<bool>()) {
        let mut world = World::new();
        for op in &ops {
            // Rewriting everything at the end cannot make room where everything is dirty: marks do, sooner or later.
            world.run(op);
            world.run(&Op::Settle);
            world.relieve(carry);
            world.run(&Op::Settle);
            if !world.host.journal.groups_pinning_oldest().is_empty() {
                world.relieve(false);
            }
            world.run(&Op::Settle);
        }
        let files = world.host.disk.files.len() as u32;
        prop_assert!(files <= world.host.settings.files_max, "{} files", files);
        world.run(&Op::Kill { steps: 0 });
    }
}
