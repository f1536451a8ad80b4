//! What replicas do when little happens, and what they keep meanwhile: heartbeats by lists, entries in memory, marks and records.

use tidelog_broker::coverage;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::effect::{Effect, Input};
use tidelog_broker::event::Event;
use tidelog_broker::peer_protocol::SnapshotBody;
use tidelog_protocol::id::{Index, Offset, RaftGroupId};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::Duration;

use super::support::*;
use crate::support::requests::fetch;
use crate::support::test_cluster::{Seen, TestCluster};

/// Whether no group says anything of its own, once there was time to come to rest.
fn is_quiescent(cluster: &mut TestCluster) -> bool {
    let still = 2 * cluster.settings.election_ticks_max;
    ticks(cluster, still);
    cluster.watch = Some(|_, _, seen| {
        matches!(seen, Seen::Effect(Effect::Send { envelope, .. }) if !envelope.messages.is_empty()).then(String::new)
    });
    cluster.log.clear();
    ticks(cluster, 4);
    cluster.log.is_empty()
}

#[test]
fn quiescent_groups_wake_for_a_batch_or_a_deletion_and_keep_their_leaders() {
    let mut cluster = brokers(3, |_| {});
    create(&mut cluster, "t", &[2, 3], &[]);
    create(&mut cluster, "u", &[1, 2], &[]);
    assert!(is_quiescent(&mut cluster));
    write(&mut cluster, "u", 1);
    assert!(is_quiescent(&mut cluster));
    delete(&mut cluster, "t");
    assert!(is_quiescent(&mut cluster));
    // Its leader speaks and lists it no more: the follower waits for it as after any heartbeat.
    cluster.spoils =
        |envelope| envelope.quiescent.iter_mut().for_each(|list| list.retain(|it| it.0 == RaftGroupId::CONTROLLER));
    let waited = until(&mut cluster, |cluster| status(cluster, TWO, "u").leader.0 == 0);
    let settings = &cluster.settings;
    assert!((settings.election_ticks_min..=settings.election_ticks_max + 2).contains(&waited), "{waited}");
}

#[test]
fn groups_quiesce_from_feature_level_1_on() {
    for (level, quiesces) in [(0, false), (1, true)] {
        let mut cluster = TestCluster::empty(2);
        cluster.newest = [ONE, TWO].map(|node| (node, FeatureLevel(level))).into();
        [ONE, TWO].into_iter().for_each(|node| cluster.start(node, Default::default(), 1));
        cluster.settle();
        cluster.ready();
        assert_eq!(is_quiescent(&mut cluster), quiesces);
    }
}

#[test]
fn the_groups_with_the_most_entries_in_memory_let_go_first_and_no_more_than_they_have_to() {
    let mut cluster = with_topic(3, &[], |settings| settings.window_bytes = 16_000);
    create(&mut cluster, "u", &[1, 2, 3], &[]);
    cluster.stop(TWO);
    cluster.lose(TWO);
    let kept =
        |cluster: &TestCluster, topic| status(cluster, ONE, topic).last.0 + 1 - status(cluster, ONE, topic).first.0;
    write(&mut cluster, "u", 2);
    write(&mut cluster, "t", 10);
    for _ in 0..12 {
        write(&mut cluster, "t", 1);
        assert!(kept(&cluster, "u") >= 2 && (8..=13).contains(&kept(&cluster, "t")), "{}", kept(&cluster, "t"));
    }
}

#[test]
fn a_checkpoint_counts_and_files_go_only_when_the_journal_has_it() {
    let mut cluster = with_topic(1, &[], |_| {});
    create(&mut cluster, "u", &[1], &[]);
    write(&mut cluster, "t", 8);
    // The mark waits behind a block that is being written.
    cluster.slow = writes_journal;
    put(&mut cluster, ONE, "u", 200);
    ticks(&mut cluster, 2);
    cluster.watch = Some(|_, _, seen| match seen {
        Seen::Effect(Effect::Disk { command, .. }) if writes_journal(command) => Some("write".into()),
        Seen::Effect(Effect::Disk { command: DiskCommand::Remove { .. }, .. }) => Some("remove".into()),
        Seen::Input(Input::DiskDone { .. }) => Some("done".into()),
        Seen::Event(Event::Checkpointed { .. }) => Some("counts".into()),
        _ => None,
    });
    cluster.release_disk_commands();
    assert_eq!(cluster.log, ["write", "done", "write", "done", "counts"]);
    cluster.log.clear();
    delete(&mut cluster, "t");
    assert_eq!(
        cluster.log[..5],
        ["write", "done", "write", "done", "remove"],
        "the command, and that the group is gone"
    );
}

#[test]
fn a_replica_that_begins_again_applies_what_it_knows_to_be_committed_without_a_leader() {
    let mut cluster = three(&[]);
    write(&mut cluster, "t", 3);
    let (before, id) = (status(&cluster, TWO, "t"), cluster.group_of("t"));
    cluster.cut_off.insert(TWO);
    cluster.watch = Some(|_, _, seen| match seen {
        Seen::Event(Event::Recovered { group, last, .. }) => Some(format!("{group} has {last}")),
        Seen::Event(Event::Applied { group, index, .. }) => Some(format!("{group} applied {index}")),
        _ => None,
    });
    cluster.restart(TWO);
    cluster.log.retain(|line| line.starts_with(&format!("{id} ")));
    let applied = status(&cluster, TWO, "t").applied.0;
    assert!(applied + 1 >= before.last.0, "each block says what was committed before it");
    let told = (1..=applied).map(|index| format!("{id} applied {index}"));
    assert_eq!(cluster.log, [format!("{id} has {}", before.last)].into_iter().chain(told).collect::<Vec<_>>());
}

#[test]
fn a_topic_that_is_only_compacted_keeps_its_records_however_old_they_are() {
    for (policy, start) in [("compact", 0), ("compact,delete", 5)] {
        let mut cluster = brokers(1, |_| {});
        create(
            &mut cluster,
            "t",
            &[1],
            &[("cleanup.policy", policy), ("retention.ms", "300"), ("message.timestamp.type", "LogAppendTime")],
        );
        write(&mut cluster, "t", 5);
        ticks(&mut cluster, 30);
        assert_eq!(status(&cluster, ONE, "t").log_start.0, start);
    }
}

/// Before it gives room back, it takes some.
#[test]
fn compaction_waits_for_room_on_the_disk() {
    // The writes fill less than half of this file, so no next file is ready, and the start finds the disk full.
    let mut cluster = brokers(1, |settings| settings.journal_file_bytes_first = 64 * 1024);
    let configs = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("min.compaction.lag.ms", "200")];
    create(&mut cluster, "t", &[1], &configs);
    write(&mut cluster, "t", 7);
    cluster.disk(ONE).full = true;
    cluster.restart(ONE);
    cluster.ready();
    let before = status(&cluster, ONE, "t").last;
    ticks(&mut cluster, 20);
    assert_eq!(status(&cluster, ONE, "t").last, before);
    cluster.disk(ONE).full = false;
    until(&mut cluster, |cluster| cluster.mark_count(ONE, coverage::COMPACTED) > 0);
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
    assert_eq!(cluster.mark_count(ONE, coverage::COMPACTED), 0);
}

#[test]
fn a_fetch_that_waits_is_answered_at_once_when_a_batch_comes_or_its_leader_is_none_any_more() {
    let mut cluster = three(&[]);
    for offset in 0..2 {
        let conn = cluster.connect_to(ONE);
        cluster.send(ONE, conn, 12, &fetch("t", offset, 10_000));
        cluster.answers.clear();
        if offset == 0 {
            put(&mut cluster, ONE, "t", 200);
        } else {
            cluster.cut_off.insert(ONE);
            until(&mut cluster, |cluster| !status(cluster, ONE, "t").leading);
        }
        assert!(cluster.answers.iter().any(|(_, to, _)| *to == conn), "{offset}");
    }
}
