//! Which offers of files a follower takes up, what it tells of them, and when it lets go of them.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidelog_core::coverage;
use tidelog_core::disk::DiskCommand;
use tidelog_core::halt::Halt;
use tidelog_core::id::{FileId, FileKind, Index, Offset, Term};
use tidelog_core::limits::{COPIES_IN_MAX, COPY_PIECE_BYTES_MAX, COPY_RETRY_TICKS};
use tidelog_core::log::Manifest;
use tidelog_core::peer::{Offer, SnapshotBody};
use tidelog_core::raft::Conf;

use super::support::*;
use crate::support::test_cluster::TestCluster;

/// An offer of a state of so many bytes, as the leader of the topic might make it.
fn offer_of(house: &TestCluster, topic: &str, state_len: u64, state_crc: u32) -> Offer {
    let members = [ONE, TWO, THREE].map(|node| (node, status(house, node, topic).replica, true));
    let (state, zero, term) = (FileId::new(FileKind::State, 1, 900), Offset(0), status(house, ONE, topic).term);
    let manifest = Manifest { state, state_len, state_crc, next_offset: zero, log_start: zero, removed_below: zero };
    Offer { term, index_term: term, conf: Conf::of(&members).encode(), manifest: manifest.encode() }
}

/// Whether the second broker asks for something that it is offered.
fn takes(house: &mut TestCluster, topic: &str, index: u64, offer: &Offer) -> bool {
    house.copies.clear();
    say(house, (ONE, TWO), topic, Index(index), SnapshotBody::Offer(offer.clone()));
    !said(house, TWO, is_pull).is_empty()
}

/// Answers what the second broker asks for with these bytes, until it asks no more.
fn serve(house: &mut TestCluster, content: impl Fn(usize, usize) -> Bytes) {
    while let Some(at) = house.copies.iter().position(|(.., copy)| is_pull(&copy.body)) {
        let (.., copy) = house.copies.remove(at);
        let SnapshotBody::Pull { file, at, len } = copy.body else { unreachable!() };
        let bytes = content(at as usize, len as usize);
        say(house, (ONE, TWO), "t", copy.index, SnapshotBody::Piece { file, at, bytes });
    }
}

#[test]
fn only_a_newer_offer_takes_the_place_of_one_that_is_being_copied() {
    let mut house = three(&[]);
    house.spoils = loses_copies;
    let offer = offer_of(&house, "t", 10, 0);
    let later = Offer { term: Term(offer.term.0 + 1), ..offer.clone() };
    let other = offer_of(&house, "t", 11, 0);
    let offers = [
        (50, &offer, true),
        (50, &offer, false),
        (49, &offer, false),
        (50, &other, true),
        (51, &offer, true),
        (40, &later, true),
        (60, &offer, false),
    ];
    for (nth, (index, offer, taken)) in offers.into_iter().enumerate() {
        assert_eq!(takes(&mut house, "t", index, offer), taken, "{nth}");
    }
    assert_eq!(
        noted(&house, TWO, "is copying").last(),
        Some(&"broker 2 is copying a snapshot of t-0 from broker 1, up to entry 40")
    );
    assert_eq!(house.homes[&TWO].broker.status().copies_refused, 0, "what is late is no lie");
    let lies = [
        Offer { manifest: Bytes::new(), ..later.clone() },
        Offer { conf: Conf::of(&[(ONE, status(&house, ONE, "t").replica, true)]).encode(), ..later },
    ];
    assert!(lies.iter().all(|lie| !takes(&mut house, "t", 70, lie)));
    assert_eq!(house.homes[&TWO].broker.status().copies_refused, 2);
    assert_eq!(noted(&house, TWO, "invalid snapshot message for t-0 from broker 1").len(), 2);
    // Nor is a broker heard that is no replica of the group.
    create(&mut house, "u", &[1, 2], &[]);
    say(&mut house, (THREE, TWO), "u", Index(1), SnapshotBody::HowCompacted);
    assert_eq!((house.homes[&TWO].broker.status().copies_refused, said(&house, TWO, |_| true)), (3, vec![]));
}

#[test]
fn a_follower_asks_again_until_its_leader_was_silent_for_as_long_as_a_lease_lasts() {
    let mut house = with_topic(3, &[], |settings| settings.election_ticks_max = 5);
    house.spoils = loses_copies;
    let (offer, lease) = (offer_of(&house, "t", 10, 0), lease_ticks(&house));
    assert!(takes(&mut house, "t", 50, &offer));
    for _ in 0..2 {
        house.copies.clear();
        ticks(&mut house, lease + COPY_RETRY_TICKS);
        let again = said(&house, TWO, is_pull).len() as u32;
        assert!((1..lease / COPY_RETRY_TICKS).contains(&again), "{again}");
        assert_eq!(said(&house, TWO, |body| *body == SnapshotBody::Busy).len() as u32, again);
        // It is remembered after all.
        takes(&mut house, "t", 50, &offer);
    }
}

#[test]
fn few_groups_copy_at_once_but_a_silent_leader_holds_up_nobody() {
    let mut house = brokers(3, |_| {});
    let topics: Vec<String> = (0..=COPIES_IN_MAX).map(|nth| format!("t{nth}")).collect();
    topics.iter().for_each(|topic| create(&mut house, topic, &[1, 2, 3], &[]));
    house.spoils = loses_copies;
    let is_taken = |house: &mut TestCluster, topic: &str| {
        let offer = offer_of(house, topic, 10, 0);
        takes(house, topic, 50, &offer)
    };
    let (last, others) = topics.split_last().expect("there are some");
    assert!(others.iter().all(|topic| is_taken(&mut house, topic)));
    let lease = lease_ticks(&house);
    ticks(&mut house, lease - 1);
    assert!(!is_taken(&mut house, last));
    ticks(&mut house, 1);
    assert!(is_taken(&mut house, last));
}

#[test]
fn a_long_copy_is_told_in_tenths_and_a_short_one_is_not() {
    let mut house = with_topic(3, &[], |settings| settings.copy_piece_bytes = u32::MAX);
    house.spoils = loses_copies;
    let piece = Bytes::from(vec![0; COPY_PIECE_BYTES_MAX as usize]);
    let told = vec!["broker 2 is copying t-0: 8 MiB of 68 MiB"];
    for (index, pieces, told) in [(50, 17, told.clone()), (51, 16, vec![]), (52, 17, told)] {
        house.notes.clear();
        let offer = offer_of(&house, "t", pieces * piece.len() as u64, 0);
        assert!(takes(&mut house, "t", index, &offer));
        for copy in said(&house, TWO, is_pull).into_iter().take(3) {
            let SnapshotBody::Pull { file, at, .. } = copy.body else { unreachable!() };
            say(&mut house, (ONE, TWO), "t", copy.index, SnapshotBody::Piece { file, at, bytes: piece.clone() });
        }
        assert_eq!(noted(&house, TWO, "is copying t-0:"), told);
    }
}

#[test]
fn a_copy_that_failed_is_told_once_and_tried_again_when_it_is_offered_again() {
    let mut house = three(&[]);
    house.spoils = loses_copies;
    let offer = offer_of(&house, "t", 10, 0);
    for failures in 1..=2 {
        assert!(takes(&mut house, "t", 50, &offer));
        serve(&mut house, |_, len| vec![1; len].into());
        ticks(&mut house, 2 * COPY_RETRY_TICKS);
        let bodies: Vec<_> = said(&house, TWO, |_| true).into_iter().map(|it| it.body).collect();
        assert_eq!(
            (bodies, noted(&house, TWO, "aborted the snapshot transfer of t-0").len()),
            (vec![SnapshotBody::Failed], failures)
        );
    }
}

#[test]
fn a_copy_is_dropped_without_a_word_when_its_entries_have_come() {
    let mut house = three(&[]);
    house.spoils = loses_copies;
    let (offer, last) = (offer_of(&house, "t", 10, 0), status(&house, ONE, "t").last);
    assert!(takes(&mut house, "t", last.0 + 1, &offer));
    write(&mut house, "t", 1);
    house.copies.clear();
    ticks(&mut house, 2 * COPY_RETRY_TICKS);
    assert_eq!((said(&house, TWO, |_| true), noted(&house, TWO, "aborted")), (vec![], vec![]));
    assert!(!takes(&mut house, "t", last.0 + 1, &offer));
}

/// The files are whole, as their checksums say: what they hold is of a newer version, or nonsense.
#[test]
fn a_state_that_cannot_be_read_is_never_installed() {
    for (begins_with, newer) in [([1 << 3, 99], true), ([0, 0], false)] {
        let mut house = three(&[]);
        write(&mut house, "t", 4);
        fall_behind(&mut house, &["t"], loses_copies);
        let (index, offer) = offer(&house, "t");
        let manifest = Manifest::decode(offer.manifest.clone()).expect("it can be read");
        // The state of the machine is the last field of the blob, and begins with its version.
        let blob = disk(&mut house, ONE).files.get_mut(&manifest.state).expect("it is lent");
        let len = manifest.state_len as usize;
        let begins = |at: &usize| blob[*at] == (7 << 3) + 2 && at + 2 + usize::from(blob[at + 1]) == len;
        let at = (0..len - 1).find(begins).expect("it is there");
        blob[at + 2..at + 4].copy_from_slice(&begins_with);
        let manifest = Manifest { state_crc: crc32c::crc32c(&blob[..len]), ..manifest }.encode();
        let before: BTreeSet<FileId> = house.homes[&TWO].disk.files.keys().copied().collect();
        house.spoils = |envelope| envelope.copies.retain(|copy| !is_offer(&copy.body));
        assert!(takes(&mut house, "t", index.0, &Offer { manifest, ..offer }));
        assert_eq!(met(&house, TWO, coverage::SNAPSHOT_INSTALLED), 0);
        if newer {
            let why = "the snapshot of t-0 from its leader was written by a newer version of tidelog";
            assert_eq!(house.homes[&TWO].halted, Some(Halt::Newer(why.into())));
        } else {
            assert_eq!((&house.homes[&TWO].halted, noted(&house, TWO, "cannot read the snapshot").len()), (&None, 1));
            assert!(house.homes[&TWO].disk.files.keys().eq(&before), "nothing of it is left");
        }
    }
}

/// Its mark would come behind that of the copy, and name what the copy has replaced.
#[test]
fn a_checkpoint_that_a_copy_overtakes_does_not_count() {
    let mut house = three(&[]);
    house.slow_on = Some(TWO);
    house.slow = |command| matches!(command, DiskCommand::Write { file, .. } if file.kind() == FileKind::State);
    write(&mut house, "t", 8);
    ticks(&mut house, 3);
    fall_behind(&mut house, &["t"], loses_pieces);
    house.slow = writes_journal;
    house.spoils = |_| {};
    until(&mut house, |house| house.homes[&TWO].broker.inspect().is_damaged());
    assert_eq!(status(&house, TWO, "t").checkpoint, Index(0));
    house.release_disk_commands();
    until(&mut house, |house| is_level(house, TWO, "t"));
    let copied = status(&house, TWO, "t").checkpoint;
    house.restart(TWO);
    assert_eq!(status(&house, TWO, "t").checkpoint, copied);
    until(&mut house, |house| is_level(house, TWO, "t"));
}

/// Tombstones stay until all have lost what they deleted, and the files may be of a log that has not.
#[test]
fn a_follower_whose_log_is_about_to_be_replaced_does_not_say_that_it_is_compacted() {
    let mut house = three(&[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]);
    let how_far = |house: &mut TestCluster| {
        say(house, (ONE, TWO), "t", Index(1), SnapshotBody::HowCompacted);
        said(house, TWO, |body| matches!(body, SnapshotBody::Compacted(_))).pop().expect("it answers").body
    };
    write(&mut house, "t", 8);
    ticks(&mut house, 20);
    assert_ne!(how_far(&mut house), SnapshotBody::Compacted(Offset(0)));
    fall_behind(&mut house, &["t"], loses_pieces);
    assert_eq!(how_far(&mut house), SnapshotBody::Compacted(Offset(0)));
    (house.slow, house.slow_on) = (writes_journal, Some(TWO));
    house.spoils = |_| {};
    until(&mut house, |house| house.homes[&TWO].broker.inspect().is_damaged());
    assert_eq!(how_far(&mut house), SnapshotBody::Compacted(Offset(0)));
    house.release_disk_commands();
    ticks(&mut house, 20);
    assert_ne!(how_far(&mut house), SnapshotBody::Compacted(Offset(0)));
}

#[test]
fn a_follower_whose_own_part_of_a_segment_is_not_what_it_wrote_copies_all_of_it() {
    let mut house = three(&[]);
    write(&mut house, "t", 2);
    ticks(&mut house, 4);
    let file = files(&house, TWO, FileKind::Segment)[0];
    disk(&mut house, TWO).files.get_mut(&file).expect("it is there").flip(500);
    fall_behind(&mut house, &["t"], |_| {});
    until(&mut house, |house| is_level(house, TWO, "t"));
    assert_eq!(noted(&house, TWO, "aborted").len(), 1, "{:?}", house.notes);
}

#[test]
fn files_are_installed_only_under_the_term_in_which_they_were_offered() {
    let mut house = three(&[]);
    fall_behind(&mut house, &["t"], loses_copies);
    let (index, offer) = offer(&house, "t");
    house.spoils = |envelope| envelope.copies.retain(|copy| !is_offer(&copy.body));
    assert!(takes(&mut house, "t", index.0, &Offer { term: Term(offer.term.0 + 1), ..offer }));
    ticks(&mut house, COPY_RETRY_TICKS);
    assert_eq!((status(&house, TWO, "t").checkpoint, noted(&house, TWO, "aborted")), (Index(0), vec![]));
}

#[test]
fn a_follower_whose_pieces_keep_coming_asks_for_none_again() {
    let mut house = three(&[]);
    house.spoils = loses_copies;
    let offer = offer_of(&house, "t", 100_000, 0);
    assert!(takes(&mut house, "t", 50, &offer) && takes(&mut house, "t", 51, &offer));
    for copy in said(&house, TWO, is_pull) {
        ticks(&mut house, COPY_RETRY_TICKS - 1);
        let SnapshotBody::Pull { file, at, len } = copy.body else { unreachable!() };
        say(
            &mut house,
            (ONE, TWO),
            "t",
            copy.index,
            SnapshotBody::Piece { file, at, bytes: vec![0; len as usize].into() },
        );
    }
    let busy = |house: &TestCluster| said(house, TWO, |body| *body == SnapshotBody::Busy).len();
    ticks(&mut house, COPY_RETRY_TICKS - 1);
    assert_eq!(busy(&house), 0);
    // What it has not asked for is no progress.
    say(&mut house, (ONE, TWO), "t", Index(51), SnapshotBody::Piece { file: 1, at: 1, bytes: vec![0].into() });
    ticks(&mut house, 1);
    assert_eq!(busy(&house), 1);
}

#[test]
fn nothing_is_left_of_a_copy_whose_pieces_were_not_what_was_said() {
    let mut house = three(&[]);
    fall_behind(&mut house, &["t"], |envelope| {
        for copy in &mut envelope.copies {
            if let SnapshotBody::Piece { file, bytes, .. } = &mut copy.body
                && FileId::from_raw(*file).is_some_and(|file| file.kind() == FileKind::Segment)
            {
                *bytes = vec![0; bytes.len()].into();
            }
        }
    });
    house.spoils = loses_copies;
    ticks(&mut house, 2);
    assert_eq!((noted(&house, TWO, "aborted").len(), files(&house, TWO, FileKind::Segment)), (1, vec![]));
}
