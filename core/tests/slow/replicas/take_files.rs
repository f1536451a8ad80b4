//! Which offers of files a follower takes up, what it tells of them, and when it lets go of them.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidelog_broker::coverage;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::halt::Halt;
use tidelog_broker::log::Manifest;
use tidelog_broker::peer_protocol::{Offer, SnapshotBody};
use tidelog_broker::raft::Conf;
use tidelog_protocol::id::{FileId, FileKind, Index, Offset, Term};
use tidelog_protocol::limits::{COPY_PIECE_BYTES_MAX, COPY_RETRY_TICKS};
use tidelog_protocol::work_limits::WorkLimit;

use super::support::*;
use crate::support::test_cluster::TestCluster;

/// An offer of a state of so many bytes, as the leader of the topic might make it.
fn offer_of(cluster: &TestCluster, topic: &str, state_len: u64, state_crc: u32) -> Offer {
    let members = [ONE, TWO, THREE].map(|node| (node, status(cluster, node, topic).replica, true));
    let (state, zero, term) = (FileId::new(FileKind::State, 1, 900), Offset(0), status(cluster, ONE, topic).term);
    let manifest = Manifest { state, state_len, state_crc, next_offset: zero, log_start: zero, removed_below: zero };
    Offer { term, index_term: term, conf: Conf::of(&members).encode(), manifest: manifest.encode() }
}

/// Whether the second broker asks for something that it is offered.
fn takes(cluster: &mut TestCluster, topic: &str, index: u64, offer: &Offer) -> bool {
    cluster.copies.clear();
    say(cluster, (ONE, TWO), topic, Index(index), SnapshotBody::Offer(offer.clone()));
    !said(cluster, TWO, is_pull).is_empty()
}

/// Answers what the second broker asks for with these bytes, until it asks no more.
fn serve(cluster: &mut TestCluster, content: impl Fn(usize, usize) -> Bytes) {
    while let Some(at) = cluster.copies.iter().position(|(.., copy)| is_pull(&copy.body)) {
        let (.., copy) = cluster.copies.remove(at);
        let SnapshotBody::Pull { file, at, len } = copy.body else { unreachable!() };
        let bytes = content(at as usize, len as usize);
        say(cluster, (ONE, TWO), "t", copy.index, SnapshotBody::Piece { file, at, bytes });
    }
}

#[test]
fn only_a_newer_offer_takes_the_place_of_one_that_is_being_copied() {
    let mut cluster = three(&[]);
    cluster.spoils = loses_copies;
    let offer = offer_of(&cluster, "t", 10, 0);
    let later = Offer { term: Term(offer.term.0 + 1), ..offer.clone() };
    let other = offer_of(&cluster, "t", 11, 0);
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
        assert_eq!(takes(&mut cluster, "t", index, offer), taken, "{nth}");
    }
    assert_eq!(
        cluster.notes_of(TWO, "is copying").last(),
        Some(&"broker 2 is copying a snapshot of t-0 from broker 1, up to entry 40")
    );
    assert_eq!(cluster.nodes[&TWO].broker.status().copies_refused, 0, "what is late is no lie");
    let lies = [
        Offer { manifest: Bytes::new(), ..later.clone() },
        Offer { conf: Conf::of(&[(ONE, status(&cluster, ONE, "t").replica, true)]).encode(), ..later },
    ];
    assert!(lies.iter().all(|lie| !takes(&mut cluster, "t", 70, lie)));
    assert_eq!(cluster.nodes[&TWO].broker.status().copies_refused, 2);
    assert_eq!(cluster.note_count(TWO, "invalid snapshot message for t-0 from broker 1"), 2);
    // Nor is a broker heard that is no replica of the group.
    create(&mut cluster, "u", &[1, 2], &[]);
    say(&mut cluster, (THREE, TWO), "u", Index(1), SnapshotBody::HowCompacted);
    assert_eq!((cluster.nodes[&TWO].broker.status().copies_refused, said(&cluster, TWO, |_| true)), (3, vec![]));
}

#[test]
fn a_follower_asks_again_until_its_leader_was_silent_for_as_long_as_a_lease_lasts() {
    let mut cluster = with_topic(3, &[], |settings| settings.election_ticks_max = 5);
    cluster.spoils = loses_copies;
    let (offer, lease) = (offer_of(&cluster, "t", 10, 0), lease_ticks(&cluster));
    assert!(takes(&mut cluster, "t", 50, &offer));
    for _ in 0..2 {
        cluster.copies.clear();
        ticks(&mut cluster, lease + COPY_RETRY_TICKS);
        let again = said(&cluster, TWO, is_pull).len() as u32;
        assert!((1..lease / COPY_RETRY_TICKS).contains(&again), "{again}");
        assert_eq!(said(&cluster, TWO, |body| *body == SnapshotBody::Busy).len() as u32, again);
        // It is remembered after all.
        takes(&mut cluster, "t", 50, &offer);
    }
}

#[test]
fn few_groups_copy_at_once_but_a_silent_leader_holds_up_nobody() {
    let mut cluster = brokers(3, |_| {});
    let topics: Vec<String> = (0..=WorkLimit::SnapshotDownloads.server()).map(|nth| format!("t{nth}")).collect();
    topics.iter().for_each(|topic| create(&mut cluster, topic, &[1, 2, 3], &[]));
    cluster.spoils = loses_copies;
    let is_taken = |cluster: &mut TestCluster, topic: &str| {
        let offer = offer_of(cluster, topic, 10, 0);
        takes(cluster, topic, 50, &offer)
    };
    let (last, others) = topics.split_last().expect("there are some");
    assert!(others.iter().all(|topic| is_taken(&mut cluster, topic)));
    let lease = lease_ticks(&cluster);
    ticks(&mut cluster, lease - 1);
    assert!(!is_taken(&mut cluster, last));
    ticks(&mut cluster, 1);
    assert!(is_taken(&mut cluster, last));
}

#[test]
fn a_long_copy_is_told_in_tenths_and_a_short_one_is_not() {
    let mut cluster = with_topic(3, &[], |settings| settings.copy_piece_bytes = u32::MAX);
    cluster.spoils = loses_copies;
    let piece = Bytes::from(vec![0; COPY_PIECE_BYTES_MAX as usize]);
    let told = vec!["broker 2 is copying t-0: 8 MiB of 68 MiB"];
    for (index, pieces, told) in [(50, 17, told.clone()), (51, 16, vec![]), (52, 17, told)] {
        cluster.notes.clear();
        let offer = offer_of(&cluster, "t", pieces * piece.len() as u64, 0);
        assert!(takes(&mut cluster, "t", index, &offer));
        for copy in said(&cluster, TWO, is_pull).into_iter().take(3) {
            let SnapshotBody::Pull { file, at, .. } = copy.body else { unreachable!() };
            say(&mut cluster, (ONE, TWO), "t", copy.index, SnapshotBody::Piece { file, at, bytes: piece.clone() });
        }
        assert_eq!(cluster.notes_of(TWO, "is copying t-0:"), told);
    }
}

#[test]
fn a_copy_that_failed_is_told_once_and_tried_again_when_it_is_offered_again() {
    let mut cluster = three(&[]);
    cluster.spoils = loses_copies;
    let offer = offer_of(&cluster, "t", 10, 0);
    for failures in 1..=2 {
        assert!(takes(&mut cluster, "t", 50, &offer));
        serve(&mut cluster, |_, len| vec![1; len].into());
        ticks(&mut cluster, 2 * COPY_RETRY_TICKS);
        let bodies: Vec<_> = said(&cluster, TWO, |_| true).into_iter().map(|it| it.body).collect();
        assert_eq!(
            (bodies, cluster.note_count(TWO, "aborted the snapshot transfer of t-0")),
            (vec![SnapshotBody::Failed], failures)
        );
    }
}

#[test]
fn a_copy_is_dropped_without_a_word_when_its_entries_have_come() {
    let mut cluster = three(&[]);
    cluster.spoils = loses_copies;
    let (offer, last) = (offer_of(&cluster, "t", 10, 0), status(&cluster, ONE, "t").last);
    assert!(takes(&mut cluster, "t", last.0 + 1, &offer));
    write(&mut cluster, "t", 1);
    cluster.copies.clear();
    ticks(&mut cluster, 2 * COPY_RETRY_TICKS);
    assert_eq!((said(&cluster, TWO, |_| true), cluster.notes_of(TWO, "aborted")), (vec![], vec![]));
    assert!(!takes(&mut cluster, "t", last.0 + 1, &offer));
}

/// The files are whole, as their checksums say: what they hold is of a newer version, or nonsense.
#[test]
fn a_state_that_cannot_be_read_is_never_installed() {
    for (begins_with, newer) in [([1 << 3, 99], true), ([0, 0], false)] {
        let mut cluster = three(&[]);
        write(&mut cluster, "t", 4);
        fall_behind(&mut cluster, &["t"], loses_copies);
        let (index, offer) = offer(&cluster, "t");
        let manifest = Manifest::decode(offer.manifest.clone()).expect("it can be read");
        // The state of the machine is the last field of the blob before the parity, and begins with its version.
        let blob = cluster.disk(ONE).files.get_mut(&manifest.state).expect("it is lent");
        let len = manifest.state_len as usize;
        let field_before = |tag: u8, end: usize| {
            let begins = |at: &usize| blob[*at] == (tag << 3) + 2 && at + 2 + usize::from(blob[at + 1]) == end;
            (0..end - 1).find(begins).expect("it is there")
        };
        let at = field_before(7, field_before(15, len));
        blob[at + 2..at + 4].copy_from_slice(&begins_with);
        let manifest = Manifest { state_crc: crc32c::crc32c(&blob[..len]), ..manifest }.encode();
        let before: BTreeSet<FileId> = cluster.nodes[&TWO].disk.files.keys().copied().collect();
        cluster.spoils = |envelope| envelope.copies.retain(|copy| !is_offer(&copy.body));
        assert!(takes(&mut cluster, "t", index.0, &Offer { manifest, ..offer }));
        assert_eq!(cluster.mark_count(TWO, coverage::SNAPSHOT_INSTALLED), 0);
        if newer {
            let why = "the snapshot of t-0 from its leader was written by a newer version of tidelog";
            assert_eq!(cluster.nodes[&TWO].halted, Some(Halt::Newer(why.into())));
        } else {
            assert_eq!((&cluster.nodes[&TWO].halted, cluster.note_count(TWO, "cannot read the snapshot")), (&None, 1));
            assert!(cluster.nodes[&TWO].disk.files.keys().eq(&before), "nothing of it is left");
        }
    }
}

/// Its mark would come behind that of the copy, and name what the copy has replaced.
#[test]
fn a_checkpoint_that_a_copy_overtakes_does_not_count() {
    let mut cluster = three(&[]);
    cluster.slow_on = Some(TWO);
    cluster.slow = |command| matches!(command, DiskCommand::Write { file, .. } if file.kind() == FileKind::State);
    write(&mut cluster, "t", 8);
    ticks(&mut cluster, 3);
    fall_behind(&mut cluster, &["t"], loses_pieces);
    cluster.slow = writes_journal;
    cluster.spoils = |_| {};
    until(&mut cluster, |cluster| cluster.nodes[&TWO].broker.inspect().is_damaged());
    assert_eq!(status(&cluster, TWO, "t").checkpoint, Index(0));
    cluster.release_disk_commands();
    until(&mut cluster, |cluster| is_level(cluster, TWO, "t"));
    let copied = status(&cluster, TWO, "t").checkpoint;
    cluster.restart(TWO);
    assert_eq!(status(&cluster, TWO, "t").checkpoint, copied);
    until(&mut cluster, |cluster| is_level(cluster, TWO, "t"));
}

/// Tombstones stay until all have lost what they deleted, and the files may be of a log that has not.
#[test]
fn a_follower_whose_log_is_about_to_be_replaced_does_not_say_that_it_is_compacted() {
    let mut cluster = three(&[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]);
    let how_far = |cluster: &mut TestCluster| {
        say(cluster, (ONE, TWO), "t", Index(1), SnapshotBody::HowCompacted);
        said(cluster, TWO, |body| matches!(body, SnapshotBody::Compacted(_))).pop().expect("it answers").body
    };
    write(&mut cluster, "t", 8);
    ticks(&mut cluster, 20);
    assert_ne!(how_far(&mut cluster), SnapshotBody::Compacted(Offset(0)));
    fall_behind(&mut cluster, &["t"], loses_pieces);
    assert_eq!(how_far(&mut cluster), SnapshotBody::Compacted(Offset(0)));
    (cluster.slow, cluster.slow_on) = (writes_journal, Some(TWO));
    cluster.spoils = |_| {};
    until(&mut cluster, |cluster| cluster.nodes[&TWO].broker.inspect().is_damaged());
    assert_eq!(how_far(&mut cluster), SnapshotBody::Compacted(Offset(0)));
    cluster.release_disk_commands();
    ticks(&mut cluster, 20);
    assert_ne!(how_far(&mut cluster), SnapshotBody::Compacted(Offset(0)));
}

#[test]
fn a_follower_whose_own_part_of_a_segment_is_not_what_it_wrote_copies_all_of_it() {
    let mut cluster = three(&[]);
    write(&mut cluster, "t", 2);
    ticks(&mut cluster, 4);
    let file = cluster.files(TWO, FileKind::Segment)[0];
    cluster.disk(TWO).files.get_mut(&file).expect("it is there").flip(500);
    fall_behind(&mut cluster, &["t"], |_| {});
    until(&mut cluster, |cluster| is_level(cluster, TWO, "t"));
    assert_eq!(cluster.note_count(TWO, "aborted"), 1, "{:?}", cluster.notes);
}

#[test]
fn files_are_installed_only_under_the_term_in_which_they_were_offered() {
    let mut cluster = three(&[]);
    fall_behind(&mut cluster, &["t"], loses_copies);
    let (index, offer) = offer(&cluster, "t");
    cluster.spoils = |envelope| envelope.copies.retain(|copy| !is_offer(&copy.body));
    assert!(takes(&mut cluster, "t", index.0, &Offer { term: Term(offer.term.0 + 1), ..offer }));
    ticks(&mut cluster, COPY_RETRY_TICKS);
    assert_eq!((status(&cluster, TWO, "t").checkpoint, cluster.notes_of(TWO, "aborted")), (Index(0), vec![]));
}

#[test]
fn a_follower_whose_pieces_keep_coming_asks_for_none_again() {
    let mut cluster = three(&[]);
    cluster.spoils = loses_copies;
    let offer = offer_of(&cluster, "t", 100_000, 0);
    assert!(takes(&mut cluster, "t", 50, &offer) && takes(&mut cluster, "t", 51, &offer));
    for copy in said(&cluster, TWO, is_pull) {
        ticks(&mut cluster, COPY_RETRY_TICKS - 1);
        let SnapshotBody::Pull { file, at, len } = copy.body else { unreachable!() };
        say(
            &mut cluster,
            (ONE, TWO),
            "t",
            copy.index,
            SnapshotBody::Piece { file, at, bytes: vec![0; len as usize].into() },
        );
    }
    let busy = |cluster: &TestCluster| said(cluster, TWO, |body| *body == SnapshotBody::Busy).len();
    ticks(&mut cluster, COPY_RETRY_TICKS - 1);
    assert_eq!(busy(&cluster), 0);
    // What it has not asked for is no progress.
    say(&mut cluster, (ONE, TWO), "t", Index(51), SnapshotBody::Piece { file: 1, at: 1, bytes: vec![0].into() });
    ticks(&mut cluster, 1);
    assert_eq!(busy(&cluster), 1);
}

#[test]
fn nothing_is_left_of_a_copy_whose_pieces_were_not_what_was_said() {
    let mut cluster = three(&[]);
    fall_behind(&mut cluster, &["t"], |envelope| {
        for copy in &mut envelope.copies {
            if let SnapshotBody::Piece { file, bytes, .. } = &mut copy.body
                && FileId::from_raw(*file).is_some_and(|file| file.kind() == FileKind::Segment)
            {
                *bytes = vec![0; bytes.len()].into();
            }
        }
    });
    cluster.spoils = loses_copies;
    ticks(&mut cluster, 2);
    assert_eq!((cluster.note_count(TWO, "aborted"), cluster.files(TWO, FileKind::Segment)), (1, vec![]));
}
