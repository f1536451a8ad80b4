//! A move removes a replica only while an intact one remains, and waits with its reason if it cannot copy one.

use tidelog_broker::peer_protocol::{RepairMessage, SnapshotBody};
use tidelog_client::Reassignment;
use tidelog_protocol::id::{FileKind, NodeId};

use super::support::{Fixture, MANY};

/// Flips a bit in the first segment of a running broker, whose scrub has already passed.
fn flip(fixture: &mut Fixture, node: u32, at: usize) {
    let disk = fixture.cluster.disk(NodeId(node));
    let (_, file) = disk.files.iter_mut().find(|(id, _)| id.kind() == FileKind::Segment).expect("there is a segment");
    file.flip(at);
}

fn count(fixture: &Fixture, is_counted: fn(&SnapshotBody) -> bool) -> usize {
    fixture.cluster.copies.iter().filter(|(.., message)| is_counted(&message.body)).count()
}

#[test]
fn unnoticed_damage_of_the_remaining_replica_is_repaired_before_the_others_go() {
    for remaining in [1, 2] {
        let mut fixture = Fixture::new(3, &[1, 2, 3], MANY);
        fixture.pass(1_000);
        flip(&mut fixture, remaining, 500);
        fixture.move_to(&[remaining as i32]);
        fixture.assert_ends_on(&[remaining]);
    }
}

#[test]
fn move_keeps_all_replicas_while_the_remaining_one_cannot_be_repaired() {
    let mut fixture = Fixture::new(3, &[1, 2, 3], MANY);
    fixture.pass(1_000);
    fixture.cluster.spoils = |envelope| {
        envelope.copies.retain(|it| {
            !matches!(it.body, SnapshotBody::Piece { .. } | SnapshotBody::Repair(RepairMessage::Data { .. }))
        })
    };
    flip(&mut fixture, 2, 500);
    fixture.move_to(&[2]);
    assert!(fixture.until_state("the replica on broker 2 is damaged"));
    fixture.pass(3_000);
    assert!([1, 2, 3].iter().all(|node| fixture.replica(*node).is_some_and(|replica| replica.votes)));
    fixture.cluster.spoils = |_| {};
    fixture.assert_ends_on(&[2]);
}

#[test]
fn voter_stays_until_a_remaining_one_reports_that_it_is_intact() {
    let mut fixture = Fixture::new(4, &[1, 2, 3], MANY);
    fixture.cluster.spoils =
        |envelope| envelope.copies.retain(|it| it.body != SnapshotBody::Repair(RepairMessage::Intact));
    fixture.move_to(&[1, 2, 4]);
    assert!(!fixture.until_state("verifying the replicas that remain"));
    assert!(fixture.replica(3).is_some_and(|replica| replica.votes));
    fixture.cluster.spoils = |_| {};
    fixture.assert_ends_on(&[1, 2, 4]);
    let rereads = count(&fixture, |body| *body == SnapshotBody::Repair(RepairMessage::Verify { rereads: true }));
    assert_eq!(rereads, 0, "the new replica has verified its copy");
}

#[test]
fn copy_of_a_damaged_sole_replica_backs_off_and_names_the_damage() {
    for is_missing in [false, true] {
        let mut fixture = Fixture::new(3, &[1], MANY);
        fixture.pass(1_000);
        flip(&mut fixture, 1, 500);
        if is_missing {
            let files = &mut fixture.cluster.disk(NodeId(1)).files;
            files.retain(|file, _| file.kind() != FileKind::Segment);
            // A running broker would halt when its next checkpoint fails to sync the file.
            fixture.cluster.restart(NodeId(1));
            fixture.pass(1_000);
        }
        fixture.move_to(&[1, 2]);
        assert!(fixture.until_state("the replica on broker 1 is damaged"));
        fixture.cluster.checks_invariants = false;
        fixture.pass(12_000);
        let said = |words| fixture.cluster.notes.iter().filter(|(_, text)| text.contains(words)).count();
        assert!((3..=6).contains(&said("offering broker 2")), "{:#?}", fixture.cluster.notes);
        assert!(said("failed again to copy t-0 to broker 2, and waits 2 s: its segment-") == 1);
        fixture.change("t", Reassignment::Cancel);
        fixture.until("the move is cancelled", |it| !it.is_moving());
    }
}
