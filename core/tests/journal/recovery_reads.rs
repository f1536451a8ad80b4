//! Recovery takes the answers of a disk in any order, keeps none of what it read in memory, and believes no frame just because its
//! checksum is right.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidelog_broker::disk::{DiskCommand, DiskOutput};
use tidelog_broker::journal::{Done, Recovered, Settings};
use tidelog_protocol::id::RaftGroupId;

use crate::support::journal::*;

const A: RaftGroupId = RaftGroupId(1);
const B: RaftGroupId = RaftGroupId(2);
/// Where the directory stands in a block of one group, and the frame behind it.
const DIRECTORY: usize = 48;
const FRAME: usize = DIRECTORY + 64;
/// Where fields stand in a frame.
const LENGTH: usize = 8;
const KIND: usize = 12;
const APPEND: usize = 48;
const PAYLOAD: usize = 56;

/// Runs until nothing is asked for, the newest command first. Gives what recovery found, if it ended, and all that was read.
fn run_backwards(host: &mut Host) -> (Option<Recovered>, Vec<Bytes>) {
    let (mut found, mut read) = (None, Vec::new());
    loop {
        // A step may pass in which the disk says nothing, or answers somebody else.
        host.journal.commands(&mut host.ids, &mut host.pending);
        assert_eq!(host.journal.done(u64::MAX, Ok(DiskOutput::Done)), []);
        host.journal.commands(&mut host.ids, &mut host.pending);
        let syncs = host.pending.iter().any(|(_, command)| matches!(command, DiskCommand::Sync { .. }));
        assert!(!syncs || host.pending.len() == 1, "nothing is read before all is synced");
        let Some((tag, command)) = host.pending.pop() else { return (found, read) };
        let result = host.disk.run(&command);
        if let Ok(DiskOutput::Read(bytes)) = &result {
            read.push(bytes.clone());
        }
        for done in host.journal.done(tag, result) {
            if let Done::Recovered(recovered) = done {
                found = Some(*recovered);
            }
        }
    }
}

#[test]
fn entries_come_back_with_bytes_of_their_own_whatever_the_sectors_were() {
    let mut disk = MemoryDisk::default();
    for (boot, sector_bytes) in (1..).zip([512, 4096, 1024, 512]) {
        let mut host = Host::start(disk, boot, Settings { sector_bytes, ..roomy() });
        let (found, read) = run_backwards(&mut host);
        let found = found.expect("recovery ends").groups.remove(&A).unwrap_or_default();
        assert_eq!(found.entries, entries(1..=boot - 1, 1, 20_000));
        assert!(read.iter().all(Bytes::is_unique), "an entry keeps a whole file in memory");
        host.journal.append(A, entries(boot..=boot, 1, 20_000), None, None);
        run_backwards(&mut host);
        disk = host.disk;
    }
}

/// Changes a byte of the frame at this place of a block, and makes its checksum right again.
fn forge(host: &mut Host, block: Written, frame: usize, (at, byte): (usize, u8)) {
    let start = block.at + frame as u64;
    host.damage(block.file, start + at as u64, |old| *old = byte);
    let bytes = &host.disk.files[&block.file][start as usize..];
    let len = u32::from_le_bytes(bytes[LENGTH..KIND].try_into().expect("four bytes")) as usize;
    let own = identity(1);
    let crc = crc32c::crc32c(&[&own.cluster.0[..], &own.directory.0, &bytes[LENGTH..PAYLOAD + len]].concat());
    (start + 4..).zip(crc.to_le_bytes()).for_each(|(at, byte)| host.damage(block.file, at, |old| *old = byte));
}

#[test]
fn a_frame_that_makes_no_sense_suspends_its_group_though_its_checksum_is_right() {
    // Behind the count of entries: index, term, kind, and the lengths of context and data.
    let (index, data_length) = (PAYLOAD + 4, PAYLOAD + 28);
    for (change, is_whole) in [
        ((data_length, 100), true),
        ((data_length, 99), false),
        ((data_length, 101), false),
        ((index, 3), false),
        ((APPEND, 3), false),
        ((KIND, 200), false),
    ] {
        let mut host = Host::with(roomy());
        host.write(A, 1, 100);
        let block = host.write(A, 2, 100);
        host.write(B, 1, 100);
        forge(&mut host, block, FRAME, change);
        let recovered = host.restarted().1;
        assert_eq!(recovered.suspended, BTreeSet::from_iter((!is_whole).then_some(A)), "{change:?}");
        assert!(recovered.groups.contains_key(&B));
    }
}

#[test]
fn a_block_without_a_directory_at_either_end_may_have_held_any_group() {
    // A list of groups that is no directory, and a directory with half a group.
    for change in [(KIND, 9), (LENGTH, 4)] {
        let mut host = Host::with(roomy());
        let block = host.write(A, 1, 100);
        host.seal();
        forge(&mut host, block, DIRECTORY, change);
        forge(&mut host, block, block.len as usize - (FRAME - DIRECTORY), change);
        assert!(host.restarted().1.all_suspended, "{change:?}");
    }
}

#[test]
fn a_new_group_gets_no_append_number_that_is_on_the_disk() {
    let number = |host: &Host, block: Written| host.disk.files[&block.file][block.at as usize + FRAME + APPEND];
    for (restarts, torn) in [(0, false), (2, false), (1, true), (2, true)] {
        let mut host = Host::with(roomy());
        (1..=5).for_each(|index| _ = host.write(A, index, 10));
        host.journal.forget(A);
        host.settle();
        let last = host.last_block();
        let highest = number(&host, last);
        if torn {
            host.flip(last, 0);
        }
        for _ in 0..restarts {
            host = host.restarted().0;
        }
        let block = host.write(B, 1, 10);
        assert!(number(&host, block) > highest, "{restarts} restarts, torn: {torn}");
    }
}
