//! A replica with damaged files while its group goes on: what it applies, asks for and declines until it has healed.

use tidelog_core::coverage;
use tidelog_core::disk::DiskCommand;
use tidelog_core::effect::{Effect, Input};
use tidelog_core::id::{FileKind, Index, NodeId};
use tidelog_core::limits::{COPY_RETRY_TICKS, HAND_OVER_AGAIN_TICKS, LOST_WINDOWS_MAX};
use tidelog_core::peer::{Envelope, MessageKind, SnapshotBody};

use super::support::*;
use crate::support::test_cluster::{Seen, TestCluster};

/// Three brokers, with three segments of `t` in a checkpoint.
fn laden() -> TestCluster {
    let mut house = with_topic(3, &[], |settings| settings.tail_bytes = 0);
    write(&mut house, "t", 9);
    ticks(&mut house, 4);
    house
}

/// A broker begins again, and finds that the first of its files of this kind is cut short; of states, the last.
fn damage(house: &mut TestCluster, node: NodeId, kind: FileKind, spoils: fn(&mut Envelope)) {
    let all = files(house, node, kind);
    let file = if kind == FileKind::State { all[all.len() - 1] } else { all[0] };
    disk(house, node).files.get_mut(&file).expect("it is there").truncate(10);
    house.spoils = spoils;
    house.restart(node);
    until(house, |house| met(house, node, coverage::DAMAGE_FOUND) > 0);
}

/// The leader finds a flipped bit in its first segment, of which a client wants to read from this offset on.
fn damage_leader(house: &mut TestCluster, offset: i64) {
    let file = files(house, ONE, FileKind::Segment)[0];
    disk(house, ONE).files.get_mut(&file).expect("it is there").flip(500);
    let conn = open(house, ONE);
    assert_ne!(house.fetch(ONE, conn, "t", offset, 100).error_code, 0);
}

fn wants(house: &TestCluster) -> usize {
    said(house, TWO, |body| *body == SnapshotBody::Want).len()
}

fn has_healed(house: &TestCluster) -> bool {
    met(house, TWO, coverage::HEALED) > 0
}

/// The second broker has copied files for its repair, and applied more meanwhile. It has asked for newer ones, which is not heard.
fn outdated() -> TestCluster {
    let mut house = laden();
    outdate(&mut house);
    house
}

fn outdate(house: &mut TestCluster) {
    damage(house, TWO, FileKind::Segment, loses_pieces);
    until(house, |house| !said(house, TWO, is_pull).is_empty());
    write(house, "t", 1);
    house.copies.clear();
    ticks(house, 2 * COPY_RETRY_TICKS);
    assert!(is_level(house, TWO, "t") && wants(house) == 0, "while files arrive it applies, and asks for no others");
    house.spoils = |envelope| envelope.copies.retain(|copy| copy.body != SnapshotBody::Want);
    until(house, |house| wants(house) > 0);
}

#[test]
fn applying_waits_for_the_last_difference_so_that_a_busy_partition_heals() {
    let mut house = outdated();
    let before = status(&house, TWO, "t");
    write(&mut house, "t", 2);
    ticks(&mut house, 3);
    let after = status(&house, TWO, "t");
    assert!(after.applied == before.applied && after.persisted > before.persisted && !has_healed(&house), "{after:?}");
    house.spoils = |_| {};
    for _ in 0..2 * COPY_RETRY_TICKS + 2 {
        write(&mut house, "t", 1);
        ticks(&mut house, 1);
    }
    ticks(&mut house, 2);
    assert!(has_healed(&house) && is_level(&house, TWO, "t"), "{:?}", house.notes);
}

#[test]
fn applying_waits_for_files_no_longer_than_a_lease_lasts() {
    let mut house = outdated();
    for _ in 0..2 {
        write(&mut house, "t", 1);
        assert_eq!(until(&mut house, |house| is_level(house, TWO, "t")), lease_ticks(&house));
        house.copies.clear();
        until(&mut house, |house| wants(house) > 0);
    }
}

#[test]
fn applying_does_not_wait_for_files_without_a_leader() {
    let mut house = outdated();
    write(&mut house, "t", 1);
    ticks(&mut house, 3);
    let committed = status(&house, ONE, "t").applied;
    house.cut_off.insert(TWO);
    house.lose(ONE);
    assert!(until(&mut house, |house| status(house, TWO, "t").applied == committed) <= 1);
}

#[test]
fn nothing_is_applied_to_files_that_are_about_to_be_replaced() {
    let mut house = laden();
    damage(&mut house, TWO, FileKind::Segment, loses_pieces);
    until(&mut house, |house| !said(house, TWO, is_pull).is_empty());
    // The entry is durable, and that it is committed is heard when the mark is on its way.
    house.spoils = |envelope| envelope.messages.retain(|it| it.raft.kind != MessageKind::AppendResponse);
    let before = status(&house, TWO, "t");
    put(&mut house, ONE, "t", 200);
    (house.slow, house.slow_on) = (writes_journal, Some(TWO));
    ticks(&mut house, COPY_RETRY_TICKS);
    house.spoils = |_| {};
    house.copies.clear();
    ticks(&mut house, 2 * COPY_RETRY_TICKS);
    let after = status(&house, TWO, "t");
    assert!(after.commit > before.commit && after.applied == before.applied, "{after:?}");
    assert_eq!(wants(&house), 0);
    house.release_disk_commands();
    assert!(has_healed(&house) && is_level(&house, TWO, "t"));
}

#[test]
fn damage_goes_with_the_records_that_it_hit_and_the_next_is_news() {
    let mut house = with_topic(1, &[], |settings| settings.tail_bytes = 0);
    write(&mut house, "t", 9);
    for (told, offset) in [(1, 0), (2, 3)] {
        ticks(&mut house, 4);
        damage_leader(&mut house, offset);
        ticks(&mut house, 4);
        assert_eq!(noted(&house, ONE, "there is no other replica").len(), told);
        delete_records(&mut house, offset + 3);
    }
}

#[test]
fn a_replica_without_a_state_takes_entries_only_while_they_fit_into_memory() {
    let mut house = laden();
    damage(&mut house, TWO, FileKind::State, loses_copies);
    until(&mut house, |house| house.homes[&TWO].broker.status().waiting_for == "t-0 to catch up with its leader");
    let before = status(&house, TWO, "t");
    write(&mut house, "t", 24);
    ticks(&mut house, 4);
    let after = status(&house, TWO, "t");
    let fit = LOST_WINDOWS_MAX * house.settings.window_bytes / 1_000;
    assert!((fit - 3..=fit + 1).contains(&(after.last.0 - before.last.0)), "{before:?} {after:?}");
    assert_eq!((after.applied, after.checkpoint), (before.applied, before.checkpoint));
    house.spoils = |_| {};
    until(&mut house, |house| is_level(house, TWO, "t"));
}

#[test]
fn a_damaged_leader_that_nobody_relieves_serves_on_lends_nothing_and_asks_again_later() {
    let mut house = laden();
    house.spoils = |envelope| envelope.messages.retain(|it| it.raft.kind != MessageKind::TimeoutNow);
    house.watch = Some(|_, _, seen| match seen {
        Seen::Effect(Effect::Send { envelope, .. }) => {
            envelope.messages.iter().any(|it| it.raft.kind == MessageKind::TimeoutNow).then(String::new)
        }
        _ => None,
    });
    damage_leader(&mut house, 0);
    until(&mut house, |house| !house.log.is_empty());
    let wait = 2 * house.settings.election_ticks_max;
    ticks(&mut house, wait);
    write(&mut house, "t", 1);
    let checkpoint = status(&house, ONE, "t").checkpoint;
    say(&mut house, (TWO, ONE), "t", checkpoint, SnapshotBody::Want);
    assert_eq!(said(&house, ONE, |_| true), []);
    house.log.clear();
    let waited = wait + until(&mut house, |house| !house.log.is_empty());
    assert!((HAND_OVER_AGAIN_TICKS..HAND_OVER_AGAIN_TICKS + 5).contains(&waited), "{waited}");
}

#[test]
fn a_leader_that_ends_or_is_damaged_hands_over_to_who_has_not_said_lately_that_it_is_damaged() {
    let mut house = laden();
    let beyond = status(&house, ONE, "t").applied.next();
    say(&mut house, (THREE, ONE), "t", beyond, SnapshotBody::Want);
    damage_leader(&mut house, 0);
    ticks(&mut house, 4);
    assert_eq!(house.leader(), TWO);
    // Who is damaged says so again well within this time. Of two that are as far, the third broker is chosen.
    let memory = 3 * COPY_RETRY_TICKS;
    for (silent, healed, heir) in [(memory, false, TWO), (memory + 1, false, THREE), (0, true, THREE)] {
        let mut house = three(&[]);
        ticks(&mut house, 2);
        say(&mut house, (THREE, ONE), "t", beyond, SnapshotBody::Want);
        if healed {
            say(&mut house, (THREE, ONE), "t", beyond, SnapshotBody::Had);
        }
        ticks(&mut house, silent);
        house.inputs.push_back((ONE, Input::Stop));
        house.settle();
        assert!(status(&house, heir, "t").serving, "{silent} {healed}");
    }
}

#[test]
fn a_damaged_replica_does_not_take_over_when_it_is_asked_to() {
    let mut house = laden();
    damage(&mut house, THREE, FileKind::Segment, loses_copies);
    ticks(&mut house, 4);
    let term = status(&house, THREE, "t").term;
    house.inputs.push_back((ONE, Input::Stop));
    house.settle();
    assert_eq!((status(&house, THREE, "t").term, status(&house, ONE, "t").leading), (term, true));
}

#[test]
fn a_broker_whose_image_is_lost_keeps_its_partitions_until_it_knows_which_were_deleted() {
    let mut house = with_topic(3, &[], |settings| settings.checkpoint_bytes = 100);
    ticks(&mut house, 4);
    let image = files(&house, TWO, FileKind::State);
    write(&mut house, "t", 4);
    ticks(&mut house, 4);
    let segments = files(&house, TWO, FileKind::Segment);
    disk(&mut house, TWO).files.retain(|file, _| !image.contains(file));
    house.spoils = loses_copies;
    house.restart(TWO);
    ticks(&mut house, 20);
    assert!(noted(&house, TWO, "damaged")[0].starts_with("broker 2, the controller: the state file is damaged"));
    assert_eq!(house.homes[&TWO].broker.status().waiting_for, "the controller");
    delete(&mut house, "t");
    assert_eq!(files(&house, TWO, FileKind::Segment), segments);
    house.spoils = |_| {};
    until(&mut house, has_healed);
    ticks(&mut house, 2);
    assert_eq!(files(&house, TWO, FileKind::Segment), []);
}

#[test]
fn files_are_wanted_anew_when_their_leader_is_silent_for_long_or_leads_no_more() {
    let mut house = laden();
    damage(&mut house, TWO, FileKind::Segment, loses_pieces);
    until(&mut house, |house| !said(house, TWO, is_pull).is_empty());
    house.spoils = loses_copies;
    house.copies.clear();
    let (waited, lease) = (until(&mut house, |house| wants(house) > 0), lease_ticks(&house));
    assert!((lease..=lease + COPY_RETRY_TICKS).contains(&waited), "{waited}");
    house.spoils = loses_pieces;
    until(&mut house, |house| said(house, TWO, is_pull).len() > 1);
    ticks(&mut house, 2 * COPY_RETRY_TICKS);
    house.stop(ONE);
    house.copies.clear();
    assert!(until(&mut house, |house| wants(house) > 0) < lease / 2);
}

#[test]
fn files_that_are_ahead_of_what_is_durable_wait_for_it_however_long() {
    let mut house = laden();
    damage(&mut house, TWO, FileKind::Segment, loses_copies);
    until(&mut house, |house| wants(house) > 0);
    (house.slow, house.slow_on) = (writes_journal, Some(TWO));
    write(&mut house, "t", 1);
    let applied = status(&house, ONE, "t").applied;
    house.spoils = |_| {};
    for _ in 0..2 {
        say(&mut house, (TWO, ONE), "t", applied, SnapshotBody::Want);
    }
    assert!(!said(&house, ONE, is_piece).is_empty());
    house.spoils = loses_copies;
    house.copies.clear();
    let waited = until(&mut house, |house| wants(house) > 0);
    assert!(waited >= lease_ticks(&house), "it has files, until its leader must have forgotten them: {waited}");
    house.release_disk_commands();
    assert!(until(&mut house, has_healed) <= COPY_RETRY_TICKS);
}

/// Nor can the entries that it has applied be written again: they are in memory no more.
#[test]
fn a_replica_that_waits_for_files_keeps_its_journal_however_much_comes() {
    let mut house = laden();
    house.settings.journal_file_bytes = 32 * 1024;
    house.settings.journal_files_target = 2;
    create(&mut house, "u", &[1, 2], &[]);
    outdate(&mut house);
    let before = status(&house, TWO, "t").checkpoint;
    // Checkpoints of the other topic take their time, so the journal needs ever more files.
    house.slow = |command| matches!(command, DiskCommand::Write { file, .. } if file.kind() == FileKind::State);
    for (topic, bytes) in [("t", 200)].into_iter().chain([("u", 20_000); 5]) {
        put(&mut house, ONE, topic, bytes);
        ticks(&mut house, 2);
    }
    house.release_disk_commands();
    assert_eq!((status(&house, TWO, "t").checkpoint, met(&house, TWO, coverage::ENTRIES_CARRIED)), (before, 0));
    house.restart(TWO);
    assert_eq!(status(&house, TWO, "t").last, status(&house, ONE, "t").last);
}

#[test]
fn an_operator_is_told_of_which_groups_a_broker_without_its_journal_is_another_replica() {
    let mut house = three(&[]);
    create(&mut house, "u", &[1, 2, 3], &[]);
    disk(&mut house, TWO).files.retain(|file, _| file.kind() != FileKind::Journal);
    house.restart(TWO);
    until(&mut house, |house| !noted(house, TWO, "is rebuilding t-0 and 1 more from").is_empty());
    assert!(!house.homes[&TWO].broker.status().ready, "its votes do not count yet");
    house.ready();
    assert!(["t", "u"].iter().all(|topic| status(&house, TWO, topic).votes));
}

#[test]
fn quiescent_leader_repeats_a_lost_offer_for_a_repair() {
    let mut cluster = laden();
    damage(&mut cluster, TWO, FileKind::Segment, loses_copies);
    let until_quiescent = 4 * cluster.settings.election_ticks_max;
    ticks(&mut cluster, until_quiescent);
    // The existing checkpoint covers this index, so the leader has no disk work that would wake it.
    say(&mut cluster, (TWO, ONE), "t", Index(1), SnapshotBody::Want);
    assert_eq!(said(&cluster, ONE, is_offer).len(), 1);
    ticks(&mut cluster, 2 * COPY_RETRY_TICKS);
    assert!(said(&cluster, ONE, is_offer).len() > 1);
    cluster.spoils = |_| {};
    until(&mut cluster, has_healed);
}
