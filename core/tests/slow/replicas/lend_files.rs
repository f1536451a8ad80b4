//! A leader lends the files of a checkpoint for as long as they are asked for, and reads no more of them at a time than it may.

use std::collections::BTreeSet;

use tidelog_broker::coverage;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::effect::Effect;
use tidelog_broker::log::Manifest;
use tidelog_broker::peer_protocol::SnapshotBody;
use tidelog_protocol::id::{FileId, FileKind, Index};
use tidelog_protocol::limits::{COPY_PIECE_BYTES_MAX, COPY_PULLS_MAX, COPY_READS_MAX, COPY_RETRY_TICKS};

use super::support::*;
use crate::support::test_cluster::{Seen, TestCluster};

/// What the offered checkpoint covers, and its state.
fn lent(cluster: &TestCluster, topic: &str) -> (Index, FileId) {
    let (index, offer) = offer(cluster, topic);
    (index, Manifest::decode(offer.manifest).expect("it can be read").state)
}

fn pull(cluster: &mut TestCluster, topic: &str, (index, file): (Index, FileId), at: u64, len: u32) {
    say(cluster, (TWO, ONE), topic, index, SnapshotBody::Pull { file: file.raw(), at, len });
}

/// Files of `t` and of `u` are lent. Reads wait until the cluster hurries; each is a line of its log.
fn two_leases() -> (TestCluster, (Index, FileId), (Index, FileId)) {
    let mut cluster = three(&[]);
    create(&mut cluster, "u", &[1, 2, 3], &[]);
    fall_behind(&mut cluster, &["t", "u"], loses_copies);
    cluster.slow = |command| matches!(command, DiskCommand::Read { .. });
    cluster.watch = Some(|_, _, seen| {
        matches!(seen, Seen::Effect(Effect::Disk { command: DiskCommand::Read { .. }, .. })).then(String::new)
    });
    let [t, u] = ["t", "u"].map(|topic| lent(&cluster, topic));
    (cluster, t, u)
}

#[test]
fn a_lease_lasts_as_long_as_its_follower_speaks_of_it() {
    let mut cluster = three(&[]);
    fall_behind(&mut cluster, &["t"], loses_copies);
    let (lent, lease) = (lent(&cluster, "t"), lease_ticks(&cluster));
    let expired = |cluster: &TestCluster| cluster.mark_count(ONE, coverage::LEASE_EXPIRED);
    ticks(&mut cluster, lease - 2);
    assert_eq!(
        said(&cluster, ONE, is_offer).len() as u32,
        1 + lease / COPY_RETRY_TICKS,
        "it is offered again and again"
    );
    say(&mut cluster, (TWO, ONE), "t", lent.0, SnapshotBody::Busy);
    ticks(&mut cluster, lease - 1);
    pull(&mut cluster, "t", lent, 0, 1);
    ticks(&mut cluster, lease - 1);
    // None of this is about these files.
    for body in [SnapshotBody::Busy, SnapshotBody::Failed] {
        say(&mut cluster, (TWO, ONE), "t", lent.0.next(), body);
    }
    pull(&mut cluster, "t", (lent.0.next(), lent.1), 0, 1);
    say(&mut cluster, (TWO, ONE), "t", lent.0, SnapshotBody::Had);
    assert_eq!((expired(&cluster), said(&cluster, ONE, is_piece).len()), (0, 1));
    ticks(&mut cluster, 1);
    assert_eq!(expired(&cluster), 1);
    assert_eq!(
        cluster.notes_of(ONE, "timed out"),
        ["the snapshot transfer of t-0 to broker 2 timed out; it restarts when that broker responds again"]
    );
    assert_eq!(cluster.nodes[&ONE].broker.status().copies_refused, 0, "what is late is no lie");
    cluster.spoils = |_| {};
    until(&mut cluster, |cluster| is_level(cluster, TWO, "t"));
    ticks(&mut cluster, lease + 1);
    assert_eq!(expired(&cluster), 1, "the lease of who has all ends without a complaint");
}

#[test]
fn files_that_are_lent_stay_until_the_follower_gives_them_up() {
    let mut cluster = three(&[]);
    fall_behind(&mut cluster, &["t"], loses_copies);
    let (index, first) = (lent(&cluster, "t").0, cluster.files(ONE, FileKind::Segment)[0]);
    delete_records(&mut cluster, -1);
    ticks(&mut cluster, 5);
    assert_eq!(cluster.files(THREE, FileKind::Segment), []);
    pull(&mut cluster, "t", (index, first), 0, 100);
    assert_eq!(said(&cluster, ONE, is_piece).len(), 1, "its records are deleted, and it is read all the same");
    say(&mut cluster, (TWO, ONE), "t", index, SnapshotBody::Failed);
    assert!(!cluster.files(ONE, FileKind::Segment).contains(&first));
    cluster.copies.clear();
    assert!(
        until(&mut cluster, |cluster| !said(cluster, ONE, is_offer).is_empty()) < COPY_RETRY_TICKS,
        "it is offered others"
    );
}

#[test]
fn few_pieces_are_read_at_a_time_each_once_and_few_wait_for_one_follower() {
    let (mut cluster, lent, other) = two_leases();
    for at in (0..20).flat_map(|at| [at, at]) {
        pull(&mut cluster, "t", lent, at, 1);
    }
    pull(&mut cluster, "u", other, 30, 1);
    assert_eq!(cluster.log.len(), COPY_READS_MAX);
    cluster.release_disk_commands();
    let place = |copy| match copy {
        SnapshotBody::Piece { at, .. } => at,
        other => panic!("{other:?}"),
    };
    let places: Vec<u64> = said(&cluster, ONE, is_piece).into_iter().map(|it| place(it.body)).collect();
    let expected: Vec<u64> = (0..=2 * COPY_PULLS_MAX as u64).chain([30]).collect();
    assert_eq!(places, expected, "who asks for too much does not keep others from their turn");
    // The largest that may be asked for is no lie; but the file has not so much, and a part of a piece is none.
    cluster.copies.clear();
    pull(&mut cluster, "t", lent, 0, COPY_PIECE_BYTES_MAX);
    assert_eq!((cluster.nodes[&ONE].broker.status().copies_refused, said(&cluster, ONE, is_piece)), (0, vec![]));
}

#[test]
fn pieces_of_a_lease_that_ends_are_read_no_more_and_those_of_others_are() {
    for deleted in [false, true] {
        let (mut cluster, lent, other) = two_leases();
        for (topic, lent, places) in [("t", lent, 0..3), ("u", other, 0..3), ("t", lent, 3..4)] {
            places.for_each(|at| pull(&mut cluster, topic, lent, at, 1));
        }
        if deleted {
            delete(&mut cluster, "t");
        } else {
            say(&mut cluster, (TWO, ONE), "t", lent.0, SnapshotBody::Failed);
        }
        assert!(cluster.files(ONE, FileKind::State).contains(&lent.1), "it is being read");
        cluster.release_disk_commands();
        assert_eq!(cluster.files(ONE, FileKind::State).contains(&lent.1), !deleted);
        let groups: Vec<_> = said(&cluster, ONE, is_piece).iter().map(|it| it.group).collect();
        assert_eq!(groups, [cluster.group_of("u"); 3]);
    }
}

#[test]
fn who_wants_files_for_a_repair_is_offered_a_checkpoint_of_all_that_it_has_applied() {
    let mut cluster = three(&[]);
    cluster.spoils = loses_copies;
    let want = |cluster: &mut TestCluster, of, index| {
        cluster.copies.clear();
        say(cluster, (TWO, of), "t", index, SnapshotBody::Want);
        said(cluster, of, is_offer).iter().map(|it| it.index).collect::<Vec<_>>()
    };
    for _ in 0..2 {
        write(&mut cluster, "t", 1);
        ticks(&mut cluster, 2);
        let before = status(&cluster, ONE, "t");
        assert_eq!(want(&mut cluster, ONE, before.applied.next()), []);
        assert_eq!(status(&cluster, ONE, "t").checkpoint, before.checkpoint, "none would cover that");
        assert_eq!(want(&mut cluster, ONE, before.applied), [], "it is made first");
        assert_eq!(want(&mut cluster, ONE, before.applied), [before.applied]);
        assert_eq!(want(&mut cluster, ONE, before.applied), [], "it is lent already");
        assert_eq!([(); 2].map(|()| want(&mut cluster, THREE, before.applied)), [[], []], "only leaders lend");
    }
    // Its log has all that the files cover, and they are kept for it until it says that it has them.
    cluster.copies.clear();
    ticks(&mut cluster, COPY_RETRY_TICKS);
    let lent = lent(&cluster, "t");
    say(&mut cluster, (TWO, ONE), "t", lent.0, SnapshotBody::Had);
    pull(&mut cluster, "t", lent, 0, 1);
    assert_eq!(said(&cluster, ONE, is_piece), []);
}

#[test]
fn one_checkpoint_is_made_however_often_it_is_wanted() {
    let mut cluster = three(&[]);
    write(&mut cluster, "t", 1);
    let applied = status(&cluster, ONE, "t").applied;
    cluster.slow = |command| matches!(command, DiskCommand::Sync { .. });
    for _ in 0..2 {
        say(&mut cluster, (TWO, ONE), "t", applied, SnapshotBody::Want);
        write(&mut cluster, "t", 1);
    }
    cluster.release_disk_commands();
    assert_eq!(status(&cluster, ONE, "t").checkpoint, applied);
}

/// Tombstones stay until all have lost what they deleted: what a follower said of that is void if it is given other files.
#[test]
fn a_follower_is_asked_how_far_it_is_compacted_until_it_is_as_far_and_again_when_it_is_lent_files() {
    let mut cluster = three(&[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]);
    let asked = |cluster: &mut TestCluster| {
        cluster.copies.clear();
        ticks(cluster, 2 * COPY_RETRY_TICKS);
        let questions = cluster.copies.iter().filter(|(.., copy)| copy.body == SnapshotBody::HowCompacted);
        questions.map(|(_, from, to, _)| (*from, *to)).collect::<BTreeSet<_>>()
    };
    write(&mut cluster, "t", 8);
    assert_eq!(asked(&mut cluster), [(ONE, TWO), (ONE, THREE)].into());
    assert_eq!(asked(&mut cluster), [].into());
    say(&mut cluster, (TWO, ONE), "t", Index(1), SnapshotBody::Want);
    assert_eq!(asked(&mut cluster), [(ONE, TWO)].into());
    say(&mut cluster, (TWO, ONE), "t", Index(1), SnapshotBody::Had);
    assert_eq!(asked(&mut cluster), [(ONE, TWO)].into(), "once more, now that it has them");
    assert_eq!(asked(&mut cluster), [].into());
}

#[test]
fn who_leads_no_more_lends_no_more() {
    let mut cluster = three(&[]);
    fall_behind(&mut cluster, &["t"], loses_copies);
    cluster.cut_off.insert(ONE);
    until(&mut cluster, |cluster| !status(cluster, ONE, "t").leading);
    cluster.copies.clear();
    ticks(&mut cluster, 2 * COPY_RETRY_TICKS);
    assert_eq!(said(&cluster, ONE, is_offer), []);
}
