//! A replica with damaged files while its group goes on: what it applies, asks for and declines until it has healed.

use tidelog_broker::coverage;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::effect::Effect;
use tidelog_broker::peer_protocol::{Envelope, MessageKind, SnapshotBody};
use tidelog_protocol::id::{FileKind, Index, NodeId};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::limits::{COPY_RETRY_TICKS, HAND_OVER_AGAIN_TICKS, LOST_WINDOWS_MAX};

use super::support::*;
use crate::support::test_cluster::{Seen, TestCluster};

/// Three brokers, with three segments of `t` in a checkpoint. At their feature level, a snapshot is the only repair.
fn laden() -> TestCluster {
    let mut cluster = brokers_at_level(3, FeatureLevel(16), |settings| settings.tail_bytes = 0);
    create(&mut cluster, "t", &[1, 2, 3], &[]);
    write(&mut cluster, "t", 9);
    ticks(&mut cluster, 4);
    cluster
}

/// A broker begins again, and finds that the first of its files of this kind is cut short; of states, the last.
fn damage(cluster: &mut TestCluster, node: NodeId, kind: FileKind, spoils: fn(&mut Envelope)) {
    let all = cluster.files(node, kind);
    let file = if kind == FileKind::State { all[all.len() - 1] } else { all[0] };
    cluster.disk(node).files.get_mut(&file).expect("it is there").truncate(10);
    cluster.spoils = spoils;
    cluster.restart(node);
    until(cluster, |cluster| cluster.mark_count(node, coverage::DAMAGE_FOUND) > 0);
}

/// The leader finds a flipped bit in its first segment, of which a client wants to read from this offset on.
fn damage_leader(cluster: &mut TestCluster, offset: i64) {
    let file = cluster.files(ONE, FileKind::Segment)[0];
    cluster.disk(ONE).files.get_mut(&file).expect("it is there").flip(500);
    let conn = cluster.connect_to(ONE);
    assert_ne!(cluster.fetch(ONE, conn, "t", offset, 100).error_code, 0);
}

fn wants(cluster: &TestCluster) -> usize {
    said(cluster, TWO, |body| *body == SnapshotBody::Want).len()
}

fn has_healed(cluster: &TestCluster) -> bool {
    cluster.mark_count(TWO, coverage::HEALED) > 0
}

/// The second broker has copied files for its repair, and applied more meanwhile. It has asked for newer ones, which is not heard.
fn outdated() -> TestCluster {
    let mut cluster = laden();
    outdate(&mut cluster);
    cluster
}

fn outdate(cluster: &mut TestCluster) {
    damage(cluster, TWO, FileKind::Segment, loses_pieces);
    until(cluster, |cluster| !said(cluster, TWO, is_pull).is_empty());
    write(cluster, "t", 1);
    cluster.copies.clear();
    ticks(cluster, 2 * COPY_RETRY_TICKS);
    assert!(
        is_level(cluster, TWO, "t") && wants(cluster) == 0,
        "while files arrive it applies, and asks for no others"
    );
    cluster.spoils = |envelope| envelope.copies.retain(|copy| copy.body != SnapshotBody::Want);
    until(cluster, |cluster| wants(cluster) > 0);
}

#[test]
fn applying_waits_for_the_last_difference_so_that_a_busy_partition_heals() {
    let mut cluster = outdated();
    let before = status(&cluster, TWO, "t");
    write(&mut cluster, "t", 2);
    ticks(&mut cluster, 3);
    let after = status(&cluster, TWO, "t");
    assert!(
        after.applied == before.applied && after.persisted > before.persisted && !has_healed(&cluster),
        "{after:?}"
    );
    cluster.spoils = |_| {};
    for _ in 0..2 * COPY_RETRY_TICKS + 2 {
        write(&mut cluster, "t", 1);
        ticks(&mut cluster, 1);
    }
    ticks(&mut cluster, 2);
    assert!(has_healed(&cluster) && is_level(&cluster, TWO, "t"), "{:?}", cluster.notes);
}

#[test]
fn applying_waits_for_files_no_longer_than_a_lease_lasts() {
    let mut cluster = outdated();
    for _ in 0..2 {
        write(&mut cluster, "t", 1);
        assert_eq!(until(&mut cluster, |cluster| is_level(cluster, TWO, "t")), lease_ticks(&cluster));
        cluster.copies.clear();
        until(&mut cluster, |cluster| wants(cluster) > 0);
    }
}

#[test]
fn applying_does_not_wait_for_files_without_a_leader() {
    let mut cluster = outdated();
    write(&mut cluster, "t", 1);
    ticks(&mut cluster, 3);
    let committed = status(&cluster, ONE, "t").applied;
    cluster.cut_off.insert(TWO);
    cluster.lose(ONE);
    assert!(until(&mut cluster, |cluster| status(cluster, TWO, "t").applied == committed) <= 1);
}

#[test]
fn nothing_is_applied_to_files_that_are_about_to_be_replaced() {
    let mut cluster = laden();
    damage(&mut cluster, TWO, FileKind::Segment, loses_pieces);
    until(&mut cluster, |cluster| !said(cluster, TWO, is_pull).is_empty());
    // The entry is durable, and that it is committed is heard when the mark is on its way.
    cluster.spoils = |envelope| envelope.messages.retain(|it| it.raft.kind != MessageKind::AppendResponse);
    let before = status(&cluster, TWO, "t");
    put(&mut cluster, ONE, "t", 200);
    (cluster.slow, cluster.slow_on) = (writes_journal, Some(TWO));
    ticks(&mut cluster, COPY_RETRY_TICKS);
    cluster.spoils = |_| {};
    cluster.copies.clear();
    ticks(&mut cluster, 2 * COPY_RETRY_TICKS);
    let after = status(&cluster, TWO, "t");
    assert!(after.commit > before.commit && after.applied == before.applied, "{after:?}");
    assert_eq!(wants(&cluster), 0);
    cluster.release_disk_commands();
    assert!(has_healed(&cluster) && is_level(&cluster, TWO, "t"));
}

#[test]
fn damage_goes_with_the_records_that_it_hit_and_the_next_is_news() {
    let mut cluster = with_topic(1, &[], |settings| settings.tail_bytes = 0);
    write(&mut cluster, "t", 9);
    for (told, offset) in [(1, 0), (2, 3)] {
        ticks(&mut cluster, 4);
        damage_leader(&mut cluster, offset);
        ticks(&mut cluster, 4);
        assert_eq!(cluster.note_count(ONE, "there is no other replica"), told);
        delete_records(&mut cluster, offset + 3);
    }
}

#[test]
fn a_replica_without_a_state_takes_entries_only_while_they_fit_into_memory() {
    let mut cluster = laden();
    damage(&mut cluster, TWO, FileKind::State, loses_copies);
    until(&mut cluster, |cluster| cluster.waiting_for(TWO) == "t-0 to catch up with its leader");
    let before = status(&cluster, TWO, "t");
    write(&mut cluster, "t", 24);
    ticks(&mut cluster, 4);
    let after = status(&cluster, TWO, "t");
    let fit = LOST_WINDOWS_MAX * cluster.settings.window_bytes / 1_000;
    assert!((fit - 3..=fit + 1).contains(&(after.last.0 - before.last.0)), "{before:?} {after:?}");
    assert_eq!((after.applied, after.checkpoint), (before.applied, before.checkpoint));
    cluster.spoils = |_| {};
    until(&mut cluster, |cluster| is_level(cluster, TWO, "t"));
}

#[test]
fn a_damaged_leader_that_nobody_relieves_serves_on_lends_nothing_and_asks_again_later() {
    let mut cluster = laden();
    cluster.spoils = |envelope| envelope.messages.retain(|it| it.raft.kind != MessageKind::TimeoutNow);
    cluster.watch = Some(|_, _, seen| match seen {
        Seen::Effect(Effect::Send { envelope, .. }) => {
            envelope.messages.iter().any(|it| it.raft.kind == MessageKind::TimeoutNow).then(String::new)
        }
        _ => None,
    });
    damage_leader(&mut cluster, 0);
    until(&mut cluster, |cluster| !cluster.log.is_empty());
    let wait = cluster.settings.election_ticks_max;
    ticks(&mut cluster, wait);
    write(&mut cluster, "t", 1);
    let checkpoint = status(&cluster, ONE, "t").checkpoint;
    say(&mut cluster, (TWO, ONE), "t", checkpoint, SnapshotBody::Want);
    assert_eq!(said(&cluster, ONE, |_| true), []);
    let mut pauses = Vec::new();
    for _ in 0..7 {
        cluster.log.clear();
        pauses.push(wait + until(&mut cluster, |cluster| !cluster.log.is_empty()));
        ticks(&mut cluster, wait);
    }
    let expected = [16, 32, 64, 128, 256, HAND_OVER_AGAIN_TICKS, HAND_OVER_AGAIN_TICKS];
    assert!(pauses.iter().zip(expected).all(|(pause, least)| (least..least + 5).contains(pause)), "{pauses:?}");
}

#[test]
fn a_leader_that_ends_or_is_damaged_hands_over_to_who_has_not_said_lately_that_it_is_damaged() {
    let mut cluster = laden();
    let beyond = status(&cluster, ONE, "t").applied.next();
    say(&mut cluster, (THREE, ONE), "t", beyond, SnapshotBody::Want);
    damage_leader(&mut cluster, 0);
    ticks(&mut cluster, 4);
    assert_eq!(cluster.leader(), TWO);
    // Who is damaged says so again well within this time. Of two that are as far, the third broker is chosen.
    let memory = 3 * COPY_RETRY_TICKS;
    for (silent, healed, heir) in [(memory, false, TWO), (memory + 1, false, THREE), (0, true, THREE)] {
        let mut cluster = three(&[]);
        ticks(&mut cluster, 2);
        say(&mut cluster, (THREE, ONE), "t", beyond, SnapshotBody::Want);
        if healed {
            say(&mut cluster, (THREE, ONE), "t", beyond, SnapshotBody::Had);
        }
        ticks(&mut cluster, silent);
        cluster.begin_shutdown(ONE);
        assert!(status(&cluster, heir, "t").serving, "{silent} {healed}");
    }
}

#[test]
fn a_damaged_replica_does_not_take_over_when_it_is_asked_to() {
    let mut cluster = laden();
    damage(&mut cluster, THREE, FileKind::Segment, loses_copies);
    ticks(&mut cluster, 4);
    let term = status(&cluster, THREE, "t").term;
    cluster.begin_shutdown(ONE);
    assert_eq!((status(&cluster, THREE, "t").term, status(&cluster, ONE, "t").leading), (term, true));
}

#[test]
fn a_broker_whose_image_is_lost_keeps_its_partitions_until_it_knows_which_were_deleted() {
    let mut cluster = with_topic(3, &[], |settings| settings.checkpoint_bytes = 100);
    ticks(&mut cluster, 4);
    let image = cluster.files(TWO, FileKind::State);
    write(&mut cluster, "t", 4);
    ticks(&mut cluster, 4);
    let segments = cluster.files(TWO, FileKind::Segment);
    cluster.disk(TWO).files.retain(|file, _| !image.contains(file));
    cluster.spoils = loses_copies;
    cluster.restart(TWO);
    ticks(&mut cluster, 20);
    assert!(cluster.notes_of(TWO, "damaged")[0].starts_with("broker 2, the controller: the state file is damaged"));
    assert!(cluster.waiting_for(TWO).starts_with("a copy of the controller's state"));
    delete(&mut cluster, "t");
    assert_eq!(cluster.files(TWO, FileKind::Segment), segments);
    cluster.spoils = |_| {};
    until(&mut cluster, has_healed);
    ticks(&mut cluster, 2);
    assert_eq!(cluster.files(TWO, FileKind::Segment), []);
}

#[test]
fn files_are_wanted_anew_when_their_leader_is_silent_for_long_or_leads_no_more() {
    let mut cluster = laden();
    damage(&mut cluster, TWO, FileKind::Segment, loses_pieces);
    until(&mut cluster, |cluster| !said(cluster, TWO, is_pull).is_empty());
    cluster.spoils = loses_copies;
    cluster.copies.clear();
    let (waited, lease) = (until(&mut cluster, |cluster| wants(cluster) > 0), lease_ticks(&cluster));
    assert!((lease..=lease + COPY_RETRY_TICKS).contains(&waited), "{waited}");
    cluster.spoils = loses_pieces;
    until(&mut cluster, |cluster| said(cluster, TWO, is_pull).len() > 1);
    ticks(&mut cluster, 2 * COPY_RETRY_TICKS);
    cluster.stop(ONE);
    cluster.copies.clear();
    assert!(until(&mut cluster, |cluster| wants(cluster) > 0) < lease / 2);
}

#[test]
fn files_that_are_ahead_of_what_is_durable_wait_for_it_however_long() {
    let mut cluster = laden();
    damage(&mut cluster, TWO, FileKind::Segment, loses_copies);
    until(&mut cluster, |cluster| wants(cluster) > 0);
    (cluster.slow, cluster.slow_on) = (writes_journal, Some(TWO));
    write(&mut cluster, "t", 1);
    let applied = status(&cluster, ONE, "t").applied;
    cluster.spoils = |_| {};
    for _ in 0..2 {
        say(&mut cluster, (TWO, ONE), "t", applied, SnapshotBody::Want);
    }
    assert!(!said(&cluster, ONE, is_piece).is_empty());
    cluster.spoils = loses_copies;
    cluster.copies.clear();
    let waited = until(&mut cluster, |cluster| wants(cluster) > 0);
    assert!(waited >= lease_ticks(&cluster), "it has files, until its leader must have forgotten them: {waited}");
    cluster.release_disk_commands();
    assert!(until(&mut cluster, has_healed) <= COPY_RETRY_TICKS);
}

/// Nor can the entries that it has applied be written again: they are in memory no more.
#[test]
fn a_replica_that_waits_for_files_keeps_its_journal_however_much_comes() {
    let mut cluster = laden();
    cluster.settings.journal_file_bytes = 32 * 1024;
    cluster.settings.journal_files_target = 2;
    create(&mut cluster, "u", &[1, 2], &[]);
    outdate(&mut cluster);
    let before = status(&cluster, TWO, "t").checkpoint;
    // Checkpoints of the other topic take their time, so the journal needs ever more files.
    cluster.slow = |command| matches!(command, DiskCommand::Write { file, .. } if file.kind() == FileKind::State);
    for (topic, bytes) in [("t", 200)].into_iter().chain([("u", 20_000); 5]) {
        put(&mut cluster, ONE, topic, bytes);
        ticks(&mut cluster, 2);
    }
    cluster.release_disk_commands();
    assert_eq!(
        (status(&cluster, TWO, "t").checkpoint, cluster.mark_count(TWO, coverage::ENTRIES_CARRIED)),
        (before, 0)
    );
    cluster.restart(TWO);
    assert_eq!(status(&cluster, TWO, "t").last, status(&cluster, ONE, "t").last);
}

#[test]
fn an_operator_is_told_of_which_groups_a_broker_without_its_journal_is_another_replica() {
    let mut cluster = three(&[]);
    create(&mut cluster, "u", &[1, 2, 3], &[]);
    cluster.disk(TWO).files.retain(|file, _| file.kind() != FileKind::Journal);
    cluster.restart(TWO);
    until(&mut cluster, |cluster| !cluster.notes_of(TWO, "is rebuilding t-0 and 1 more from").is_empty());
    assert!(!cluster.nodes[&TWO].broker.status().ready, "its votes do not count yet");
    cluster.ready();
    assert!(["t", "u"].iter().all(|topic| status(&cluster, TWO, topic).votes));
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
