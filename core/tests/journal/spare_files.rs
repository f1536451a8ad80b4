//! On a full disk a journal goes on in its two spares, by turns, for what has to be written. It never spends the spare that the next
//! start needs, and it is full no longer as soon as there is room.

use tidelog_broker::disk::{DiskCommand, DiskError};
use tidelog_broker::journal::{Done, Mark, Recovered, Settings};
use tidelog_protocol::id::{FileId, FileIds, FileKind, RaftGroupId};

use crate::support::journal::*;

const A: RaftGroupId = RaftGroupId(1);
const B: RaftGroupId = RaftGroupId(2);
/// How long a spare is for a few groups.
const SPARE: u64 = FIRST / 4;
/// Of an entry that leaves no room in the first file.
const FILLS: u64 = FIRST - 1500;

/// The disk is full, and A needs all of the first file.
fn filled() -> Host {
    let mut host = Host::with(roomy());
    host.disk.full = true;
    host.write(A, 1, FILLS);
    host
}

/// B's first entry has opened a spare.
fn on_a_spare() -> (Host, FileId) {
    let mut host = filled();
    let file = host.write(B, 1, 100).file;
    assert_eq!(length(&host, file), SPARE);
    (host, file)
}

fn length(host: &Host, file: FileId) -> u64 {
    host.disk.files[&file].len() as u64
}

/// Whether a vote of B becomes durable.
fn votes(host: &mut Host, term: u64) -> bool {
    let ticket = host.journal.hard_state(B, hard(term, 1, 0), false);
    host.settle();
    host.journal.durable() >= ticket
}

fn make_room(host: &mut Host, bytes: u64) {
    (host.disk.full, host.disk.size) = (false, Some(host.disk.taken() + bytes as usize));
    host.journal.retry();
    host.settle();
}

/// What a start finds that gets no room at all, and the next one too.
fn starts_without_room(mut host: Host) -> Recovered {
    host.disk.full = true;
    let (host, first) = host.restarted();
    assert_eq!(host.restarted().1, first);
    first
}

/// Adds files of these lengths that hold nothing.
fn with_free_files(mut disk: MemoryDisk, ids: &mut FileIds, lengths: &[u64]) -> MemoryDisk {
    disk.files.extend(lengths.iter().map(|len| (ids.mint(FileKind::Journal), vec![0; *len as usize].into())));
    disk
}

#[test]
fn a_start_without_room_takes_the_shortest_file_that_holds_its_base_and_a_block_or_waits() {
    for (lengths, taken) in [(&[1024][..], None), (&[1024, 1536, SPARE / 2, SPARE], Some(1536))] {
        let full = MemoryDisk { full: true, ..MemoryDisk::default() };
        let mut host = Host::start(with_free_files(full, &mut FileIds::new(1), lengths), 2, roomy());
        host.settle();
        assert_eq!(host.journal.has_begun().then(|| length(&host, host.last_block().file)), taken);
        make_room(&mut host, 2 * FIRST);
        assert!(votes(&mut host, 1));
    }
}

#[test]
fn a_start_makes_the_spares_that_it_does_not_find() {
    let mut host = Host::start(with_free_files(MemoryDisk::default(), &mut FileIds::new(1), &[FIRST]), 2, roomy());
    host.settle();
    assert_eq!(host.disk.taken() as u64, FIRST + 2 * SPARE);
}

#[test]
fn surplus_free_files_are_shortened_to_spares() {
    let disk = with_free_files(MemoryDisk::default(), &mut FileIds::new(1), &[FIRST; 6]);
    let mut host = Host::start(disk, 2, roomy());
    host.settle();
    // The first spare is allocated before the journal is open, and no file may be shortened until then.
    assert_eq!(host.disk.files.len(), 7);
    assert_eq!(host.disk.taken() as u64, 5 * FIRST + 2 * SPARE);
}

#[test]
fn a_start_moves_entries_only_to_a_file_that_is_long_enough_for_them_and_its_base() {
    for (len, lengths, full, needed) in [(1100, &[2048][..], true, 2), (100_000, &[4 * FIRST, FIRST], false, 1)] {
        let mut host = Host::with(roomy());
        let file = host.write(A, 1, len).file;
        host.disk.files.retain(|id, _| *id == file);
        host.disk = with_free_files(MemoryDisk { full, ..host.disk }, &mut host.ids, lengths);
        let (host, recovered) = host.restarted();
        assert_eq!((recovered.groups[&A].entries.len(), host.journal.files_needed()), (1, needed));
    }
}

#[test]
fn an_only_spare_is_kept_for_a_start() {
    let disk = MemoryDisk { size: Some((FIRST + SPARE) as usize), ..MemoryDisk::default() };
    let mut host = Host::start(disk, 1, roomy());
    host.recover();
    host.write(A, 1, FILLS);
    assert!(!votes(&mut host, 1));
    assert_eq!(host.restarted().1.groups[&A].entries.len(), 1);
}

#[test]
fn a_spare_that_holds_more_than_can_move_is_a_regular_file_once_another_was_made() {
    let (mut host, _) = on_a_spare();
    host.write(B, 2, 11_000);
    make_room(&mut host, SPARE);
    assert!(host.journal.can_accept(100));
}

#[test]
fn a_full_disk_is_asked_again_when_told_and_for_less() {
    let mut host = filled();
    let refusals = |host: &Host| host.events.iter().filter(|event| matches!(event, Done::Full { .. })).count();
    assert!(host.journal.is_full() && host.events.contains(&Done::Full { needed: 2 * FIRST }));
    assert_eq!((host.journal.refused(), refusals(&host)), (2 * FIRST, 1));
    make_room(&mut host, FIRST - 1);
    assert_eq!((host.journal.refused(), refusals(&host)), (FIRST, 2));
    make_room(&mut host, FIRST);
    assert!(!host.journal.is_full());
}

#[test]
fn on_a_full_disk_records_leave_half_of_what_is_left() {
    let mut host = Host::with(roomy());
    assert!(host.journal.can_accept(10 * FIRST));
    host.disk.full = true;
    let block = host.write(A, 1, FIRST / 2);
    // Their block takes up to a sector more than they do.
    let half = (FIRST - block.at - block.len) / 2 - SECTOR as u64;
    assert!(host.journal.can_accept(half) && !host.journal.can_accept(half + 1));
    host.journal.append(A, entries(2..=2, 1, 1000), None, None);
    assert!(!host.journal.can_accept(half - 1000), "what waits counts");
}

#[test]
fn no_records_are_taken_while_the_spares_are_too_short_for_the_groups() {
    let mut host = Host::with(roomy());
    host.disk.full = true;
    (1..=10).for_each(|group| _ = host.write(RaftGroupId(group), 1, 10));
    assert!(!host.journal.can_accept(1));
    // One retry is enough for both.
    make_room(&mut host, 2 * SPARE);
    assert!(!host.journal.is_full());
}

#[test]
fn votes_go_on_for_ever_in_two_spares_and_what_is_live_there_moves_along() {
    let (mut host, _) = on_a_spare();
    host.journal.append(B, entries(2..=3, 1, 100), None, None);
    for term in 1..=120 {
        assert!(votes(&mut host, term), "term {term}");
        assert!(host.journal.is_full() && !host.journal.can_accept(1));
        assert_eq!(host.journal.files_needed(), 2);
    }
    assert!(host.journal.opened() > 4);
    let found = &starts_without_room(host).groups[&B];
    assert_eq!((found.hard, &found.entries), (hard(120, 1, 0), &entries(1..=3, 1, 100)));
}

#[test]
fn a_journal_on_a_spare_takes_records_again_as_soon_as_there_is_room() {
    let (mut host, _) = on_a_spare();
    make_room(&mut host, FIRST + SPARE);
    assert!(!host.journal.is_full() && host.journal.can_accept(FIRST));
    assert_eq!(starts_without_room(host).groups[&B].entries, entries(1..=1, 1, 100));
}

#[test]
fn on_a_full_disk_any_file_that_becomes_free_serves_as_a_spare() {
    let (mut host, _) = on_a_spare();
    host.journal.mark(A, mark(1, 1));
    host.settle();
    assert!(!host.journal.can_accept(100));
    host.journal.sample_write_rate();
    host.journal.sample_write_rate();
    host.settle();
    assert!(host.journal.can_accept(100));
}

#[test]
fn an_entry_that_would_take_most_of_a_spare_waits_for_room_and_spends_none() {
    for (len, waits) in [(SPARE / 2 - 1000, false), (SPARE / 2 - 400, true), (SPARE / 2, true), (SPARE, true)] {
        let mut host = filled();
        let ticket = host.journal.append(B, entries(1..=1, 1, len as usize), None, None);
        host.settle();
        assert_eq!((host.journal.durable() < ticket, host.journal.opened() == 1), (waits, waits), "{len} bytes");
        make_room(&mut host, FIRST);
        assert_eq!(host.journal.durable(), ticket);
    }
}

#[test]
fn the_last_spare_is_kept_for_a_start_if_the_other_would_not_come_back() {
    for carried in [false, true] {
        let (mut host, spare) = on_a_spare();
        // More than can move, in small pieces.
        for index in 2..=5 {
            if carried {
                host.journal.rewrite(B, entries(1..=1, 1, 100));
            }
            host.write(B, index, if carried { 2300 } else { 2800 });
        }
        let refused = (1..40).find(|term| !votes(&mut host, *term)).expect("the spare is filled");
        assert_eq!(host.last_block().file, spare);
        host.disk.full = true;
        let found = &host.restarted().1.groups[&B];
        assert_eq!((found.hard, found.entries.len()), (hard(refused - 1, 1, 0), 5));
    }
}

#[test]
fn a_first_file_beside_which_only_one_spare_had_room_counts_as_the_other() {
    let disk = MemoryDisk { size: Some((FIRST + SPARE) as usize), ..MemoryDisk::default() };
    let mut host = Host::start(disk, 1, roomy());
    host.settle();
    host.write(B, 1, 100);
    assert!(!host.journal.can_accept(1));
    assert!((1..=200).all(|term| votes(&mut host, term)));
    assert_eq!(starts_without_room(host).groups[&B].entries, entries(1..=1, 1, 100));
}

#[test]
fn what_moved_with_a_start_that_found_no_spares_moves_on() {
    let mut host = Host::with(roomy());
    let file = host.write(B, 1, 100).file;
    host.disk.files.retain(|id, _| *id == file);
    host.disk = with_free_files(MemoryDisk { full: true, ..host.disk }, &mut host.ids, &[FIRST]);
    let (mut host, _) = host.restarted();
    assert!((1..=150).all(|term| votes(&mut host, term)));
    assert_eq!((host.last_block().file, host.journal.files_needed()), (file, 1));
}

#[test]
fn spares_grow_with_what_a_base_has_to_say() {
    // Of many appends, or of long marks.
    for (appends, body) in [(600, 0), (1, 20_000)] {
        let mut host = Host::with(roomy());
        host.journal.mark(A, Mark { body: vec![1; body].into(), ..mark(1, 1) });
        (1..=appends).for_each(|index| _ = host.journal.append(B, entries(index..=index, 1, 1), None, None));
        host.settle();
        // The next file has hardly begun, so nothing but the spares is free.
        (2..).find(|index| host.write(A, *index, 4000).at == 0);
        host.disk.full = true;
        assert_eq!(host.restarted().1.groups[&B].entries.len() as u64, appends);
    }
}

#[test]
fn whenever_the_disk_fills_up_and_power_is_lost_the_next_start_needs_no_room() {
    let settings = Settings { file_bytes: FIRST, file_bytes_first: FIRST / 2, ..settings() };
    for (grants, commands) in (0..=2).flat_map(|grants| (0..8).map(move |step| (grants, 5 + 11 * step))) {
        let mut host = Host::with(settings);
        host.journal.hard_state(A, hard(1, 1, 0), false);
        assert!(votes(&mut host, 1));
        host.disk.grants = Some(grants);
        let mut tickets = Vec::new();
        for term in 2..=commands {
            if host.journal.can_accept(1500) {
                let index = tickets.len() as u64 + 1;
                tickets.push(host.journal.append(A, entries(index..=index, 1, 1500), None, None));
            }
            host.journal.hard_state(B, hard(term, 1, 0), false);
            host.collect();
            host.finish_one();
        }
        let durable = tickets.iter().filter(|ticket| **ticket <= host.journal.durable()).count() as u64;
        host.disk.lose_power(&mut || false);
        assert_eq!(starts_without_room(host).groups[&A].entries, entries(1..=durable, 1, 1500));
    }
}

#[test]
fn wiping_a_header_is_repeated_if_it_finds_the_disk_full() {
    let mut host = Host::with(roomy()).killed();
    host.disk.full = true;
    let tag = loop {
        host.collect();
        match host.pending.first() {
            Some((tag, DiskCommand::Write { .. })) => break *tag,
            _ => assert!(host.finish_one()),
        }
    };
    let (_, wipe) = host.pending.remove(0);
    assert!(matches!(host.journal.done(tag, Err(DiskError::Full))[..], [Done::Full { .. }]));
    host.collect();
    assert!(matches!(&host.pending[..], [(_, again)] if *again == wipe));
}
