//! A leader lends the files of a checkpoint for as long as they are asked for, and reads no more of them at a time than it may.

use std::collections::BTreeSet;

use tidelog_core::coverage;
use tidelog_core::disk::DiskCommand;
use tidelog_core::effect::Effect;
use tidelog_core::id::{FileId, FileKind, Index};
use tidelog_core::limits::{COPY_PIECE_BYTES_MAX, COPY_PULLS_MAX, COPY_READS_MAX, COPY_RETRY_TICKS};
use tidelog_core::log::Manifest;
use tidelog_core::peer::SnapshotBody;

use super::support::*;
use crate::support::test_cluster::{Seen, TestCluster};

/// What the offered checkpoint covers, and its state.
fn lent(house: &TestCluster, topic: &str) -> (Index, FileId) {
    let (index, offer) = offer(house, topic);
    (index, Manifest::decode(offer.manifest).expect("it can be read").state)
}

fn pull(house: &mut TestCluster, topic: &str, (index, file): (Index, FileId), at: u64, len: u32) {
    say(house, (TWO, ONE), topic, index, SnapshotBody::Pull { file: file.raw(), at, len });
}

/// Files of `t` and of `u` are lent. Reads wait until the house hurries; each is a line of its log.
fn two_leases() -> (TestCluster, (Index, FileId), (Index, FileId)) {
    let mut house = three(&[]);
    create(&mut house, "u", &[1, 2, 3], &[]);
    fall_behind(&mut house, &["t", "u"], loses_copies);
    house.slow = |command| matches!(command, DiskCommand::Read { .. });
    house.watch = Some(|_, _, seen| {
        matches!(seen, Seen::Effect(Effect::Disk { command: DiskCommand::Read { .. }, .. })).then(String::new)
    });
    let [t, u] = ["t", "u"].map(|topic| lent(&house, topic));
    (house, t, u)
}

#[test]
fn a_lease_lasts_as_long_as_its_follower_speaks_of_it() {
    let mut house = three(&[]);
    fall_behind(&mut house, &["t"], loses_copies);
    let (lent, lease) = (lent(&house, "t"), lease_ticks(&house));
    let expired = |house: &TestCluster| met(house, ONE, coverage::LEASE_EXPIRED);
    ticks(&mut house, lease - 2);
    assert_eq!(said(&house, ONE, is_offer).len() as u32, 1 + lease / COPY_RETRY_TICKS, "it is offered again and again");
    say(&mut house, (TWO, ONE), "t", lent.0, SnapshotBody::Busy);
    ticks(&mut house, lease - 1);
    pull(&mut house, "t", lent, 0, 1);
    ticks(&mut house, lease - 1);
    // None of this is about these files.
    for body in [SnapshotBody::Busy, SnapshotBody::Failed] {
        say(&mut house, (TWO, ONE), "t", lent.0.next(), body);
    }
    pull(&mut house, "t", (lent.0.next(), lent.1), 0, 1);
    say(&mut house, (TWO, ONE), "t", lent.0, SnapshotBody::Had);
    assert_eq!((expired(&house), said(&house, ONE, is_piece).len()), (0, 1));
    ticks(&mut house, 1);
    assert_eq!(expired(&house), 1);
    assert_eq!(
        noted(&house, ONE, "timed out"),
        ["the snapshot transfer of t-0 to broker 2 timed out; it restarts when that broker responds again"]
    );
    assert_eq!(house.homes[&ONE].broker.status().copies_refused, 0, "what is late is no lie");
    house.spoils = |_| {};
    until(&mut house, |house| is_level(house, TWO, "t"));
    ticks(&mut house, lease + 1);
    assert_eq!(expired(&house), 1, "the lease of who has all ends without a complaint");
}

#[test]
fn files_that_are_lent_stay_until_the_follower_gives_them_up() {
    let mut house = three(&[]);
    fall_behind(&mut house, &["t"], loses_copies);
    let (index, first) = (lent(&house, "t").0, files(&house, ONE, FileKind::Segment)[0]);
    delete_records(&mut house, -1);
    ticks(&mut house, 5);
    assert_eq!(files(&house, THREE, FileKind::Segment), []);
    pull(&mut house, "t", (index, first), 0, 100);
    assert_eq!(said(&house, ONE, is_piece).len(), 1, "its records are deleted, and it is read all the same");
    say(&mut house, (TWO, ONE), "t", index, SnapshotBody::Failed);
    assert!(!files(&house, ONE, FileKind::Segment).contains(&first));
    house.copies.clear();
    assert!(
        until(&mut house, |house| !said(house, ONE, is_offer).is_empty()) < COPY_RETRY_TICKS,
        "it is offered others"
    );
}

#[test]
fn few_pieces_are_read_at_a_time_each_once_and_few_wait_for_one_follower() {
    let (mut house, lent, other) = two_leases();
    for at in (0..20).flat_map(|at| [at, at]) {
        pull(&mut house, "t", lent, at, 1);
    }
    pull(&mut house, "u", other, 30, 1);
    assert_eq!(house.log.len(), COPY_READS_MAX);
    house.release_disk_commands();
    let place = |copy| match copy {
        SnapshotBody::Piece { at, .. } => at,
        other => panic!("{other:?}"),
    };
    let places: Vec<u64> = said(&house, ONE, is_piece).into_iter().map(|it| place(it.body)).collect();
    let expected: Vec<u64> = (0..=2 * COPY_PULLS_MAX as u64).chain([30]).collect();
    assert_eq!(places, expected, "who asks for too much does not keep others from their turn");
    // The largest that may be asked for is no lie; but the file has not so much, and a part of a piece is none.
    house.copies.clear();
    pull(&mut house, "t", lent, 0, COPY_PIECE_BYTES_MAX);
    assert_eq!((house.homes[&ONE].broker.status().copies_refused, said(&house, ONE, is_piece)), (0, vec![]));
}

#[test]
fn pieces_of_a_lease_that_ends_are_read_no_more_and_those_of_others_are() {
    for deleted in [false, true] {
        let (mut house, lent, other) = two_leases();
        for (topic, lent, places) in [("t", lent, 0..3), ("u", other, 0..3), ("t", lent, 3..4)] {
            places.for_each(|at| pull(&mut house, topic, lent, at, 1));
        }
        if deleted {
            delete(&mut house, "t");
        } else {
            say(&mut house, (TWO, ONE), "t", lent.0, SnapshotBody::Failed);
        }
        assert!(files(&house, ONE, FileKind::State).contains(&lent.1), "it is being read");
        house.release_disk_commands();
        assert_eq!(files(&house, ONE, FileKind::State).contains(&lent.1), !deleted);
        let groups: Vec<_> = said(&house, ONE, is_piece).iter().map(|it| it.group).collect();
        assert_eq!(groups, [group(&house, "u"); 3]);
    }
}

#[test]
fn who_wants_files_for_a_repair_is_offered_a_checkpoint_of_all_that_it_has_applied() {
    let mut house = three(&[]);
    house.spoils = loses_copies;
    let want = |house: &mut TestCluster, of, index| {
        house.copies.clear();
        say(house, (TWO, of), "t", index, SnapshotBody::Want);
        said(house, of, is_offer).iter().map(|it| it.index).collect::<Vec<_>>()
    };
    for _ in 0..2 {
        write(&mut house, "t", 1);
        ticks(&mut house, 2);
        let before = status(&house, ONE, "t");
        assert_eq!(want(&mut house, ONE, before.applied.next()), []);
        assert_eq!(status(&house, ONE, "t").checkpoint, before.checkpoint, "none would cover that");
        assert_eq!(want(&mut house, ONE, before.applied), [], "it is made first");
        assert_eq!(want(&mut house, ONE, before.applied), [before.applied]);
        assert_eq!(want(&mut house, ONE, before.applied), [], "it is lent already");
        assert_eq!([(); 2].map(|()| want(&mut house, THREE, before.applied)), [[], []], "only leaders lend");
    }
    // Its log has all that the files cover, and they are kept for it until it says that it has them.
    house.copies.clear();
    ticks(&mut house, COPY_RETRY_TICKS);
    let lent = lent(&house, "t");
    say(&mut house, (TWO, ONE), "t", lent.0, SnapshotBody::Had);
    pull(&mut house, "t", lent, 0, 1);
    assert_eq!(said(&house, ONE, is_piece), []);
}

#[test]
fn one_checkpoint_is_made_however_often_it_is_wanted() {
    let mut house = three(&[]);
    write(&mut house, "t", 1);
    let applied = status(&house, ONE, "t").applied;
    house.slow = |command| matches!(command, DiskCommand::Sync { .. });
    for _ in 0..2 {
        say(&mut house, (TWO, ONE), "t", applied, SnapshotBody::Want);
        write(&mut house, "t", 1);
    }
    house.release_disk_commands();
    assert_eq!(status(&house, ONE, "t").checkpoint, applied);
}

/// Tombstones stay until all have lost what they deleted: what a follower said of that is void if it is given other files.
#[test]
fn a_follower_is_asked_how_far_it_is_compacted_until_it_is_as_far_and_again_when_it_is_lent_files() {
    let mut house = three(&[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]);
    let asked = |house: &mut TestCluster| {
        house.copies.clear();
        ticks(house, 2 * COPY_RETRY_TICKS);
        let questions = house.copies.iter().filter(|(.., copy)| copy.body == SnapshotBody::HowCompacted);
        questions.map(|(_, from, to, _)| (*from, *to)).collect::<BTreeSet<_>>()
    };
    write(&mut house, "t", 8);
    assert_eq!(asked(&mut house), [(ONE, TWO), (ONE, THREE)].into());
    assert_eq!(asked(&mut house), [].into());
    say(&mut house, (TWO, ONE), "t", Index(1), SnapshotBody::Want);
    assert_eq!(asked(&mut house), [(ONE, TWO)].into());
    say(&mut house, (TWO, ONE), "t", Index(1), SnapshotBody::Had);
    assert_eq!(asked(&mut house), [(ONE, TWO)].into(), "once more, now that it has them");
    assert_eq!(asked(&mut house), [].into());
}

#[test]
fn who_leads_no_more_lends_no_more() {
    let mut house = three(&[]);
    fall_behind(&mut house, &["t"], loses_copies);
    house.cut_off.insert(ONE);
    until(&mut house, |house| !status(house, ONE, "t").leading);
    house.copies.clear();
    ticks(&mut house, 2 * COPY_RETRY_TICKS);
    assert_eq!(said(&house, ONE, is_offer), []);
}
