//! A journal that is written much makes ever longer files; one that is written little gives back what is above its rest, but nothing
//! that a crash would need.

use tidelog_broker::disk::DiskCommand;
use tidelog_broker::journal::Settings;
use tidelog_protocol::id::{FileId, RaftGroupId};

use crate::support::journal::*;

const A: RaftGroupId = RaftGroupId(1);
const B: RaftGroupId = RaftGroupId(2);
const C: RaftGroupId = RaftGroupId(3);

/// A needs the first file, B the second, and C has begun the third, which is far from half full.
fn three_files(rest_bytes: u64) -> (Host, [FileId; 3]) {
    let mut host = Host::with(Settings { rest_bytes, ..roomy() });
    let lengths = [(A, FIRST - 2048), (B, 2 * FIRST - 2048), (C, FIRST / 2)];
    let files = lengths.map(|(group, len)| host.write(group, 1, len).file);
    (host, files)
}

/// Nothing is written from one look to the next.
fn rest(host: &mut Host) {
    host.journal.sample_write_rate();
    host.journal.sample_write_rate();
    host.settle();
}

fn removed(host: &Host) -> Vec<FileId> {
    let file = |command: &DiskCommand| if let DiskCommand::Remove { file } = command { Some(*file) } else { None };
    host.asked.iter().filter_map(file).collect()
}

#[test]
fn each_file_is_twice_as_long_as_the_last_up_to_the_longest_unless_little_is_written() {
    for (quiet, expected) in [(false, [1, 2, 4, 4]), (true, [1, 1, 1, 1])] {
        let mut host = Host::with(roomy());
        let mut lengths = vec![host.disk.files[&host.last_block().file].len() as u64];
        for index in 1..=24 {
            if quiet {
                host.journal.sample_write_rate();
            }
            let block = host.write(A, index, 28_000);
            lengths.extend((block.at == 0).then(|| host.disk.files[&block.file].len() as u64));
        }
        assert_eq!(lengths[..4], expected.map(|times| times * FIRST));
    }
}

#[test]
fn a_journal_is_quiet_while_less_than_a_first_file_is_written_between_two_looks() {
    for (bytes, quiet) in [(FIRST - SECTOR as u64, true), (FIRST, false)] {
        let (mut host, _) = three_files(0);
        assert!(!host.journal.is_quiet());
        rest(&mut host);
        assert_eq!(host.write(C, 2, bytes - 400).len, bytes);
        assert_eq!(host.journal.is_quiet(), quiet, "load is noticed at once");
        host.journal.sample_write_rate();
        assert_eq!(host.journal.is_quiet(), quiet);
    }
}

#[test]
fn a_quiet_journal_asks_for_as_many_of_the_oldest_files_as_are_above_its_rest() {
    let all = three_files(0).0.disk.taken() as u64;
    for (rest_bytes, groups) in [(all, &[][..]), (all - 1, &[A]), (all - FIRST, &[A]), (all - FIRST - 1, &[A, B])] {
        let (mut host, _) = three_files(rest_bytes);
        assert_eq!(host.journal.groups_pinning_oldest(), []);
        rest(&mut host);
        assert_eq!(host.journal.groups_pinning_oldest(), groups, "{rest_bytes} of {all}");
    }
}

#[test]
fn a_file_is_removed_only_when_the_mark_that_frees_it_is_durable() {
    let (mut host, [first, ..]) = three_files(0);
    host.seal();
    rest(&mut host);
    host.journal.mark(A, mark(1, 1));
    host.collect();
    assert_eq!(removed(&host), []);
    host.settle();
    assert_eq!(removed(&host), [first]);
    let (host, recovered) = host.restarted();
    assert_eq!((host.reported(), recovered.groups.len()), (Vec::new(), 3));
}

#[test]
fn a_file_is_removed_only_when_the_base_behind_it_can_not_pass_for_torn() {
    let mut host = Host::with(roomy());
    let first = host.write(A, 1, FIRST - 2048).file;
    host.journal.mark(A, mark(1, 1));
    assert_eq!(host.write(B, 1, 4000).at, 0);
    rest(&mut host);
    assert_eq!(removed(&host), []);
    host.seal();
    assert_eq!(removed(&host), [first]);
}

#[test]
fn files_from_before_damage_are_given_back_once_it_is_repaired() {
    let (mut host, _) = three_files(0);
    let damaged = host.write(C, 2, 1000);
    [A, B].into_iter().for_each(|group| _ = host.journal.forget(group));
    host.seal();
    host.flip(damaged, 200);
    let (mut host, recovered) = host.restarted();
    assert!(recovered.suspended.contains(&C));
    host.journal.forget(C);
    host.seal();
    rest(&mut host);
    let kept = host.journal.stop_keeping_files();
    assert!(kept.contains(&damaged.file));
    kept.iter().for_each(|file| _ = host.disk.files.remove(file).expect("a kept file exists"));
    assert_eq!(host.disk.files.len(), 3, "the one that is written to, and two spares");
}

#[test]
fn a_file_is_allocated_once_in_a_life_and_only_wiped_when_it_is_used_again() {
    let mut host = Host::with(Settings { file_bytes: FIRST, ..roomy() });
    let mut asked = 0;
    for index in 1..=24 {
        host.write(A, index, 20_000);
        host.journal.mark(A, mark(index, 1));
        if index == 12 {
            asked = host.asked.len();
        }
    }
    assert!(host.asked[asked..].iter().all(|command| matches!(command, DiskCommand::Write { .. })));
    assert!(host.asked[asked..].iter().any(is_wipe));
}
