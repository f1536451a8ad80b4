//! Another cluster's, another directory's or a newer version's files are refused, and told apart; the golden image of version 2
//! stays readable.

use bytes::Bytes;
use tidelog_broker::journal::{Done, Identity, Journal};
use tidelog_protocol::id::{ClusterId, DirectoryId, FileId, FileKind, Index, RaftGroupId};

use crate::support::journal::*;

const A: RaftGroupId = RaftGroupId(1);

fn first_event(host: &mut Host) -> Done {
    while host.events.is_empty() {
        host.collect();
        assert!(host.finish_one());
    }
    host.events[0].clone()
}

#[test]
fn another_directory_or_cluster_is_refused() {
    let own = identity(5);
    for other in [Identity { directory: DirectoryId([1; 16]), ..own }, Identity { cluster: ClusterId([1; 16]), ..own }]
    {
        let mut host = Host::fresh().killed();
        host.journal = Journal::open(host.settings, other, host.disk.listing());
        assert!(matches!(first_event(&mut host), Done::Foreign(text) if text.contains("does not belong to cluster")));
        host.collect();
        assert!(host.pending.is_empty(), "it does nothing more");
    }
}

#[test]
fn a_file_that_was_listed_and_is_gone_ends_the_start() {
    for (done, says) in [(0, "failed to sync the journal"), (1, "failed to read the journal")] {
        let mut host = Host::fresh().killed();
        for _ in 0..done {
            host.collect();
            assert!(host.finish_one());
        }
        host.disk.files.clear();
        let event = first_event(&mut host);
        assert!(matches!(&event, Done::Failed(text) if text.contains(says)), "{event:?}");
    }
}

#[test]
fn frames_of_another_directory_prove_nothing() {
    let mut host = Host::fresh();
    host.journal.append(A, entries(1..=1, 1, 10), None, None);
    host.settle();
    let file = host.disk.writes[0].file;
    (0..512).for_each(|at| host.damage(file, at, |byte| *byte = 0));
    let mut host = host.killed();
    let other = Identity { directory: DirectoryId([1; 16]), ..identity(5) };
    host.journal = Journal::open(host.settings, other, host.disk.listing());
    let recovered = host.recover();
    assert!(!recovered.all_suspended && recovered.groups.is_empty());
}

#[test]
fn a_newer_format_is_told_from_a_foreign_one() {
    let mut host = Host::fresh();
    let file = host.disk.writes[0].file;
    host.damage(file, 8, |byte| *byte += 1);
    let header = host.disk.files[&file][..512].to_vec();
    let crc = crc32c::crc32c_append(crc32c::crc32c(&header[8..12]), &header[16..]).to_le_bytes();
    (0..4).for_each(|at| host.damage(file, 12 + at, |byte| *byte = crc[at as usize]));
    assert!(matches!(first_event(&mut host.killed()), Done::Newer(text) if text.contains("format version 3")));
}

#[test]
fn a_boot_counter_that_went_back_is_refused() {
    let host = Host::fresh();
    let mut host = Host::start(host.disk, 1, settings());
    assert!(matches!(first_event(&mut host), Done::Failed(text) if text.contains("boot counter")));
}

/// What the golden image holds.
fn golden() -> Host {
    let mut host = Host::fresh();
    host.journal.append(A, entries(1..=3, 1, 20), None, Some(hard(1, 2, 0)));
    host.journal.append(RaftGroupId(2), entries(1..=1, 1, 20), None, None);
    host.settle();
    let mut host = host.killed();
    host.recover();
    host.journal.mark(A, mark(1, 1));
    host.journal.append(A, entries(3..=4, 2, 5), Some(Index(3)), None);
    host.journal.rewrite(A, entries(2..=2, 1, 20));
    host.journal.append(RaftGroupId(3), entries(1..=5, 1, 20), None, None);
    host.journal.install(RaftGroupId(3), mark(4, 2));
    host.journal.forget(RaftGroupId(2));
    host.settle();
    host
}

/// Each file: id, length, then its bytes without the zeros at its end, prefixed with their length.
fn image(disk: &MemoryDisk) -> Vec<u8> {
    let mut image = Vec::new();
    for (id, file) in &disk.files {
        let used = file.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1);
        for number in [id.raw(), file.len() as u64, used as u64] {
            image.extend_from_slice(&number.to_le_bytes());
        }
        image.extend_from_slice(&file[..used]);
    }
    image
}

fn disk(image: &'static [u8]) -> MemoryDisk {
    let mut disk = MemoryDisk::default();
    let mut rest = Bytes::from_static(image);
    while !rest.is_empty() {
        let head = rest.split_to(24);
        let number = |at: usize| u64::from_le_bytes(head[at..at + 8].try_into().expect("eight bytes"));
        let mut bytes = rest.split_to(number(16) as usize).to_vec();
        bytes.resize(number(8) as usize, 0);
        let id = FileId::from_raw(number(0)).expect("a file id");
        assert_eq!(id.kind(), FileKind::Journal);
        disk.files.insert(id, bytes.into());
    }
    disk
}

#[test]
#[allow(clippy::disallowed_methods, reason = "a test tells what it found")]
fn the_golden_image_of_version_2_is_readable_and_still_written() {
    let golden_image = include_bytes!("../golden/journal-v2-spares.bin");
    let written = image(&golden().disk);
    if written != golden_image {
        let path = format!("{}/journal-v2-spares.bin", env!("CARGO_TARGET_TMPDIR"));
        std::fs::write(&path, written).expect("the target folder can be written");
        panic!("the format changed: give it a new version and a golden of its own; what is written now is in {path}");
    }
    is_read(golden_image);
}

#[test]
fn images_without_spares_stay_readable() {
    is_read(include_bytes!("../golden/journal-v2-lengths.bin"));
}

#[test]
fn files_that_do_not_say_how_long_they_are_stay_readable() {
    is_read(include_bytes!("../golden/journal-v2.bin"));
}

fn is_read(image: &'static [u8]) {
    let mut host = Host::start(disk(image), 3, settings());
    let recovered = host.recover();
    assert_eq!(recovered.groups.len(), 2);
    let group = &recovered.groups[&A];
    assert_eq!((group.hard, group.mark.clone()), (hard(1, 2, 0), Some(mark(1, 1))));
    assert_eq!(group.entries, [entries(2..=2, 1, 20), entries(3..=4, 2, 5)].concat());
    let installed = &recovered.groups[&RaftGroupId(3)];
    assert_eq!((installed.mark.clone(), installed.entries.len()), (Some(mark(4, 2)), 0));
}
