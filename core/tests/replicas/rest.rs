//! What replicas do when little happens, and what they keep meanwhile: heartbeats by lists, entries in memory, marks and records.

use tidelog_core::coverage;
use tidelog_core::disk::DiskCommand;
use tidelog_core::effect::{Effect, Input};
use tidelog_core::event::Event;
use tidelog_core::id::{Index, Offset, RaftGroupId};
use tidelog_core::level::FeatureLevel;
use tidelog_core::peer::SnapshotBody;
use tidelog_core::time::Duration;

use super::support::*;
use crate::support::requests::fetch;
use crate::support::test_cluster::{Seen, TestCluster};

/// Whether no group says anything of its own, once there was time to come to rest.
fn is_quiescent(house: &mut TestCluster) -> bool {
    let still = 2 * house.settings.election_ticks_max;
    ticks(house, still);
    house.watch = Some(|_, _, seen| {
        matches!(seen, Seen::Effect(Effect::Send { envelope, .. }) if !envelope.messages.is_empty()).then(String::new)
    });
    house.log.clear();
    ticks(house, 4);
    house.log.is_empty()
}

#[test]
fn quiescent_groups_wake_for_a_batch_or_a_deletion_and_keep_their_leaders() {
    let mut house = brokers(3, |_| {});
    create(&mut house, "t", &[2, 3], &[]);
    create(&mut house, "u", &[1, 2], &[]);
    assert!(is_quiescent(&mut house));
    write(&mut house, "u", 1);
    assert!(is_quiescent(&mut house));
    delete(&mut house, "t");
    assert!(is_quiescent(&mut house));
    // Its leader speaks and lists it no more: the follower waits for it as after any heartbeat.
    house.spoils =
        |envelope| envelope.quiescent.iter_mut().for_each(|list| list.retain(|it| it.0 == RaftGroupId::CONTROLLER));
    let waited = until(&mut house, |house| status(house, TWO, "u").leader.0 == 0);
    let settings = &house.settings;
    assert!((settings.election_ticks_min..=settings.election_ticks_max + 2).contains(&waited), "{waited}");
}

#[test]
fn groups_quiesce_from_feature_level_1_on() {
    for (level, quiesces) in [(0, false), (1, true)] {
        let mut house = TestCluster::empty(2);
        house.newest = [ONE, TWO].map(|node| (node, FeatureLevel(level))).into();
        [ONE, TWO].into_iter().for_each(|node| house.start(node, Default::default(), 1));
        house.settle();
        house.ready();
        assert_eq!(is_quiescent(&mut house), quiesces);
    }
}

#[test]
fn the_groups_with_the_most_entries_in_memory_let_go_first_and_no_more_than_they_have_to() {
    let mut house = with_topic(3, &[], |settings| settings.window_bytes = 16_000);
    create(&mut house, "u", &[1, 2, 3], &[]);
    house.stop(TWO);
    house.lose(TWO);
    let kept = |house: &TestCluster, topic| status(house, ONE, topic).last.0 + 1 - status(house, ONE, topic).first.0;
    write(&mut house, "u", 2);
    write(&mut house, "t", 10);
    for _ in 0..12 {
        write(&mut house, "t", 1);
        assert!(kept(&house, "u") >= 2 && (8..=13).contains(&kept(&house, "t")), "{}", kept(&house, "t"));
    }
}

#[test]
fn a_checkpoint_counts_and_files_go_only_when_the_journal_has_it() {
    let mut house = with_topic(1, &[], |_| {});
    create(&mut house, "u", &[1], &[]);
    write(&mut house, "t", 8);
    // The mark waits behind a block that is being written.
    house.slow = writes_journal;
    put(&mut house, ONE, "u", 200);
    ticks(&mut house, 2);
    house.watch = Some(|_, _, seen| match seen {
        Seen::Effect(Effect::Disk { command, .. }) if writes_journal(command) => Some("write".into()),
        Seen::Effect(Effect::Disk { command: DiskCommand::Remove { .. }, .. }) => Some("remove".into()),
        Seen::Input(Input::DiskDone { .. }) => Some("done".into()),
        Seen::Event(Event::Checkpointed { .. }) => Some("counts".into()),
        _ => None,
    });
    house.release_disk_commands();
    assert_eq!(house.log, ["write", "done", "write", "done", "counts"]);
    house.log.clear();
    delete(&mut house, "t");
    assert_eq!(house.log[..5], ["write", "done", "write", "done", "remove"], "the command, and that the group is gone");
}

#[test]
fn a_replica_that_begins_again_applies_what_it_knows_to_be_committed_without_a_leader() {
    let mut house = three(&[]);
    write(&mut house, "t", 3);
    let (before, id) = (status(&house, TWO, "t"), group(&house, "t"));
    house.cut_off.insert(TWO);
    house.watch = Some(|_, _, seen| match seen {
        Seen::Event(Event::Recovered { group, last, .. }) => Some(format!("{group} has {last}")),
        Seen::Event(Event::Applied { group, index, .. }) => Some(format!("{group} applied {index}")),
        _ => None,
    });
    house.restart(TWO);
    house.log.retain(|line| line.starts_with(&format!("{id} ")));
    let applied = status(&house, TWO, "t").applied.0;
    assert!(applied + 1 >= before.last.0, "each block says what was committed before it");
    let told = (1..=applied).map(|index| format!("{id} applied {index}"));
    assert_eq!(house.log, [format!("{id} has {}", before.last)].into_iter().chain(told).collect::<Vec<_>>());
}

#[test]
fn a_topic_that_is_only_compacted_keeps_its_records_however_old_they_are() {
    for (policy, start) in [("compact", 0), ("compact,delete", 5)] {
        let mut house = brokers(1, |_| {});
        create(
            &mut house,
            "t",
            &[1],
            &[("cleanup.policy", policy), ("retention.ms", "300"), ("message.timestamp.type", "LogAppendTime")],
        );
        write(&mut house, "t", 5);
        ticks(&mut house, 30);
        assert_eq!(status(&house, ONE, "t").log_start.0, start);
    }
}

/// Before it gives room back, it takes some.
#[test]
fn compaction_waits_for_room_on_the_disk() {
    let mut house = brokers(1, |_| {});
    let configs = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("min.compaction.lag.ms", "200")];
    create(&mut house, "t", &[1], &configs);
    write(&mut house, "t", 7);
    disk(&mut house, ONE).full = true;
    house.restart(ONE);
    house.ready();
    let before = status(&house, ONE, "t").last;
    ticks(&mut house, 20);
    assert_eq!(status(&house, ONE, "t").last, before);
    disk(&mut house, ONE).full = false;
    until(&mut house, |house| met(house, ONE, coverage::COMPACTED) > 0);
}

#[test]
fn idle_replica_records_a_compaction_target_whose_segments_were_deleted() {
    // Retention checks one replica per tick, so the other topics let `t` become idle between two checks.
    const OTHER_TOPICS: u32 = 60;
    let configs = [("cleanup.policy", "compact,delete"), ("retention.ms", "-1"), ("min.cleanable.dirty.ratio", "0")];
    let mut cluster = with_topic(2, &configs, |settings| settings.retention_look_every = Duration::from_millis(60_000));
    (0..OTHER_TOPICS).for_each(|number| create(&mut cluster, &format!("other-{number}"), &[1], &[]));
    write(&mut cluster, "t", 7);
    let last_batch = status(&cluster, ONE, "t").last;
    until(&mut cluster, |cluster| status(cluster, ONE, "t").applied > last_batch);
    delete_records(&mut cluster, 7);
    let recorded = |cluster: &mut TestCluster| {
        say(cluster, (TWO, ONE), "t", Index(1), SnapshotBody::HowCompacted);
        said(cluster, ONE, |body| matches!(body, SnapshotBody::Compacted(_))).pop().expect("a response").body
    };
    ticks(&mut cluster, OTHER_TOPICS / 2);
    assert_eq!(recorded(&mut cluster), SnapshotBody::Compacted(Offset(0)));
    ticks(&mut cluster, OTHER_TOPICS);
    assert_eq!(recorded(&mut cluster), SnapshotBody::Compacted(Offset(6)));
    assert_eq!(met(&cluster, ONE, coverage::COMPACTED), 0);
}

#[test]
fn a_fetch_that_waits_is_answered_at_once_when_a_batch_comes_or_its_leader_is_none_any_more() {
    let mut house = three(&[]);
    for offset in 0..2 {
        let conn = open(&mut house, ONE);
        house.send(ONE, conn, 12, &fetch("t", offset, 10_000));
        house.answers.clear();
        if offset == 0 {
            put(&mut house, ONE, "t", 200);
        } else {
            house.cut_off.insert(ONE);
            until(&mut house, |house| !status(house, ONE, "t").leading);
        }
        assert!(house.answers.iter().any(|(_, to, _)| *to == conn), "{offset}");
    }
}
