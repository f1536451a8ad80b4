//! What a broker tells its operator: what it waits for, that it has caught up, that its disk is full and has room again, and what else is
//! amiss. Each is told when it is so, and once.

use tidelog_broker::disk::{DiskCommand, DiskError};
use tidelog_broker::effect::{Effect, Input};
use tidelog_broker::event::Event;
use tidelog_broker::halt::Halt;
use tidelog_broker::peer_protocol::{Envelope, MessageKind};
use tidelog_protocol::id::{FileKind, NodeId, OpId, RaftGroupId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::{DeleteTopicState, DeleteTopicsRequest};
use tidelog_protocol::time::{Duration, Now};

use crate::support::disk::MemoryDisk;
use crate::support::peers::others;
use crate::support::requests::{batch, error_of};
use crate::support::test_cluster::{ONE, Seen, TestCluster};

const SECOND: Duration = Duration::from_secs(1);

/// Writes a record of so many bytes to `t`.
fn write(cluster: &mut TestCluster, bytes: usize) -> ErrorCode {
    let leader = cluster.leader();
    let conn = cluster.connect_to(leader);
    let answer = cluster.produce(leader, conn, "t", batch(None, &[&"x".repeat(bytes)], 1));
    error_of(answer.error_code)
}

#[test]
fn a_broker_that_forms_a_cluster_says_whom_it_waits_for_and_lets_no_client_in_before_it_is_named() {
    let mut cluster = TestCluster::empty(2);
    cluster.start_empty(ONE);
    assert_eq!(cluster.waiting_for(ONE), "recovery from the disk");
    cluster.settle();
    assert_eq!(cluster.waiting_for(ONE), "broker 2 to form the cluster");
    cluster.loses = |_, _, envelope| envelope.formation.is_none();
    cluster.start_empty(NodeId(2));
    cluster.pass(SECOND);
    assert_eq!(cluster.waiting_for(ONE), "this broker's registration");
    let broker = &cluster.nodes[&ONE].broker;
    assert!(!broker.accepts_clients() && !broker.has_caught_up());
    cluster.loses = |_, _, _| false;
    cluster.ready();
    cluster.pass(cluster.settings.tick);
    let broker = &cluster.nodes[&ONE].broker;
    assert!(broker.accepts_clients() && broker.has_caught_up());
    cluster.inputs.push_back((ONE, Input::Stop));
    cluster.pass(SECOND);
    assert!(!cluster.nodes[&ONE].broker.accepts_clients(), "it has ended");
}

#[test]
fn a_broker_says_what_it_is_behind_with_and_once_in_a_life_that_it_has_caught_up() {
    let mut cluster = TestCluster::strict(3, |_| {});
    let groups = ["t", "u"].map(|name| cluster.create_partition(name, 3));
    cluster.ready();
    let leaders = groups.map(|group| cluster.leader_of(group));
    let node = others(leaders[0]).into_iter().find(|node| *node != leaders[1]).expect("there are three");
    let far_ahead: fn(&mut Envelope) = |envelope| {
        envelope.quiescent = None;
        let of_partitions = envelope.messages.iter_mut().filter(|it| it.group != RaftGroupId::CONTROLLER);
        of_partitions.filter(|it| it.raft.kind == MessageKind::Heartbeat).for_each(|it| it.raft.index.0 = 1_000);
    };
    cluster.spoils = far_ahead;
    cluster.notes.clear();
    cluster.restart(node);
    cluster.pass(SECOND);
    assert_eq!(cluster.waiting_for(node), "t-0 and 1 more to catch up with their leaders");
    assert!(!cluster.nodes[&node].broker.has_caught_up());
    cluster.spoils = |_| {};
    cluster.restart(node);
    cluster.pass(SECOND);
    cluster.spoils = far_ahead;
    // Replicas that begin later have missed nothing.
    for name in ["v", "w"] {
        cluster.create_partition(name, 3);
    }
    cluster.pass(Duration::from_millis(200));
    assert_eq!(cluster.waiting_for(node), "");
    assert_eq!(cluster.note_count(node, "caught up with the leaders of the controller and of 2 partitions"), 1);
}

#[test]
fn a_broker_alone_has_nobody_to_catch_up_with() {
    let mut cluster = TestCluster::strict(1, |_| {});
    cluster.pass(cluster.settings.tick);
    assert_eq!((cluster.nodes[&ONE].broker.has_caught_up(), cluster.note_count(ONE, "caught up")), (true, 0));
}

#[test]
fn a_full_disk_is_told_once_with_what_it_refused_and_again_only_after_there_was_room() {
    // Whether it is the journal or a segment that first finds no room.
    for bytes in [1_500, 20_000] {
        let mut cluster = TestCluster::strict(1, |_| {});
        cluster.create_partition("t", 1);
        cluster.watch = Some(|_, _, seen| match seen {
            Seen::Event(Event::NoRoom { needed, .. }) => Some(needed.to_string()),
            _ => None,
        });
        for round in 1..=2 {
            cluster.disk(ONE).full = true;
            // A journal that turns to a file it has takes a few more.
            for _ in 0..3 {
                let refused = (0..100).map(|_| write(&mut cluster, bytes)).find(|error| *error != ErrorCode::None);
                assert_eq!(refused, Some(ErrorCode::KafkaStorageError));
                cluster.pass(Duration::from_millis(400));
            }
            assert_eq!(cluster.no_room, vec![(ONE, false); round]);
            assert!(cluster.muted.is_empty(), "waiting would not help");
            cluster.disk(ONE).full = false;
            cluster.pass(Duration::from_millis(900));
            assert_eq!(
                cluster.note_count(ONE, "disk space is available again"),
                round - 1,
                "it may be full again soon"
            );
            cluster.pass(Duration::from_millis(300));
            assert_eq!(cluster.note_count(ONE, "disk space is available again"), round);
            assert_eq!(write(&mut cluster, bytes), ErrorCode::None);
        }
        assert!(cluster.log.iter().all(|needed| needed != "0"), "{:?}", cluster.log);
    }
}

/// The journal has all the room it needs.
#[test]
fn a_partition_whose_segment_finds_no_room_refuses_records_and_holds_nobody_back() {
    let mut cluster = TestCluster::strict(1, |cluster| cluster.settings.journal_file_bytes_first = 128 * 1024);
    cluster.create_partition("t", 1);
    cluster.disk(ONE).full = true;
    assert_eq!([9_000, 1].map(|bytes| write(&mut cluster, bytes)), [ErrorCode::None, ErrorCode::KafkaStorageError]);
    cluster.pass(SECOND);
    assert_eq!(
        (cluster.no_room.len(), cluster.muted.len(), cluster.note_count(ONE, "disk space is available")),
        (1, 0, 0)
    );
}

/// Checkpoints do not come to an end, and this producer is one that was read from already.
#[test]
fn a_journal_that_has_as_many_files_as_it_may_refuses_records() {
    let mut cluster = TestCluster::strict(1, |cluster| cluster.settings.journal_files_max = 4);
    cluster.create_partition("t", 1);
    cluster.slow = |command| matches!(command, DiskCommand::Sync { .. });
    let refused = (0..30).map(|_| write(&mut cluster, 20_000)).find(|error| *error != ErrorCode::None);
    assert_eq!((refused, cluster.no_room.len()), (Some(ErrorCode::KafkaStorageError), 0));
    cluster.release_disk_commands();
    cluster.pass(SECOND);
    assert_eq!(write(&mut cluster, 20_000), ErrorCode::None);
}

#[test]
fn a_start_that_lacks_room_says_how_much_and_tries_again_with_each_tick() {
    let mut waited = 0;
    for grants in 0..6 {
        let mut cluster = TestCluster::empty(1);
        cluster.start(ONE, MemoryDisk { grants: Some(grants), ..MemoryDisk::default() }, 1);
        cluster.watch = Some(|_, _, seen| match seen {
            Seen::Input(Input::DiskDone { result: Err(DiskError::Full), .. }) => Some(String::new()),
            _ => None,
        });
        cluster.settle();
        let waiting = cluster.waiting_for(ONE);
        if !waiting.starts_with("disk space: ") {
            continue;
        }
        waited += 1;
        assert!(!waiting.contains(": 0 bytes"), "{waiting}");
        cluster.log.clear();
        cluster.pass(Duration(cluster.settings.tick.0 * 10));
        assert!((1..=20).contains(&cluster.log.len()), "{grants}: {} tries in ten ticks", cluster.log.len());
        assert_eq!(cluster.no_room, [(ONE, true)]);
        cluster.disk(ONE).grants = None;
        cluster.ready();
    }
    assert!(waited >= 2, "the charter needs room, and the journal does");
}

#[test]
fn a_leap_of_the_wall_clock_is_told_and_no_record_bears_its_time() {
    let mut cluster = TestCluster::strict(1, |_| {});
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 1), &[("message.timestamp.type", "LogAppendTime")]), 0);
    let before = cluster.now.wall.0;
    cluster.now.wall.0 += 3 * 3_600_000;
    cluster.pass(SECOND);
    assert_eq!(cluster.note_count(ONE, "the wall clock jumped by 180 minutes"), 1, "{:?}", cluster.notes);
    assert_eq!(cluster.produce(ONE, conn, "t", batch(None, &["x"], 1)).log_append_time_ms, before + 1_000);
}

#[test]
fn inputs_do_not_advance_the_time_past_an_overdue_wake_up() {
    let mut cluster = TestCluster::strict(1, |_| {});
    cluster.pass(SECOND);
    let lag = |millis: u64, input: &Input| {
        let now = Now { mono: cluster.now.mono + Duration::from_millis(millis), ..cluster.now };
        now.mono.since(tidelog_broker::broker::step_time(&cluster.nodes[&ONE].broker, now, input).mono)
    };
    assert!(lag(300, &Input::Stop) >= Duration::from_millis(300));
    assert_eq!([lag(300, &Input::Wake), lag(900, &Input::Stop)], [Duration(0); 2]);
}

/// Keeps the next command of this kind waiting, while `cause` brings it about, and ends it with an error.
fn fail(
    cluster: &mut TestCluster,
    node: NodeId,
    slow: fn(&DiskCommand) -> bool,
    error: DiskError,
    cause: impl FnOnce(&mut TestCluster),
) {
    (cluster.slow, cluster.slow_on) = (slow, Some(node));
    cluster.watch = Some(|cluster, node, seen| match seen {
        Seen::Effect(Effect::Disk { op, command }) if (cluster.slow)(command) && cluster.slow_on == Some(node) => {
            Some(op.0.to_string())
        }
        _ => None,
    });
    cause(cluster);
    let op = OpId(cluster.log.first().expect("it was asked for").parse().expect("a number"));
    cluster.inputs.push_back((node, Input::DiskDone { op, result: Err(error) }));
    cluster.settle();
}

#[test]
fn a_file_that_cannot_be_removed_is_told_unless_it_is_gone_and_the_broker_goes_on() {
    for (error, told) in [(DiskError::Io("no".into()), 1), (DiskError::Missing, 0)] {
        let mut cluster = TestCluster::strict(1, |_| {});
        cluster.create_partition("t", 1);
        write(&mut cluster, 3_000);
        let removal = |command: &DiskCommand| matches!(command, DiskCommand::Remove { .. });
        fail(&mut cluster, ONE, removal, error, |cluster| {
            let topics = vec![DeleteTopicState { name: Some("t".into()), ..DeleteTopicState::default() }];
            let conn = cluster.open(ONE, 1);
            cluster.ask(
                ONE,
                conn,
                6,
                DeleteTopicsRequest { topics, timeout_ms: 500, ..DeleteTopicsRequest::default() },
            );
        });
        assert_eq!(
            (cluster.note_count(ONE, "failed to remove an obsolete file"), &cluster.nodes[&ONE].halted),
            (told, &None)
        );
    }
}

/// After a write that failed nobody knows what is on the disk.
#[test]
fn a_write_that_fails_ends_the_broker_whatever_it_was_for() {
    let journal = |it: &DiskCommand| matches!(it, DiskCommand::Write { file, .. } if file.kind() == FileKind::Journal);
    let segment = |it: &DiskCommand| matches!(it, DiskCommand::Write { file, .. } if file.kind() == FileKind::Segment);
    for (slow, copies) in [(journal as fn(&DiskCommand) -> bool, false), (segment, false), (segment, true)] {
        let mut cluster = TestCluster::strict(3, |_| {});
        let group = cluster.create_partition("t", 3);
        cluster.ready();
        let [node, _] = others(cluster.leader_of(group));
        let away = copies.then(|| cluster.stop(node));
        fail(&mut cluster, node, slow, DiskError::Io("no".into()), |cluster| {
            for _ in 0..if copies { 5 } else { 1 } {
                assert_eq!(write(cluster, 20_000), ErrorCode::None);
            }
            if let Some(test_node) = away {
                cluster.start_again(node, test_node);
            }
            cluster.pass(SECOND);
        });
        let halted = &cluster.nodes[&node].halted;
        assert!(matches!(halted, Some(Halt::DiskFailed(_))), "{halted:?}");
    }
}

/// Its records may be all that is left of a cluster: a new one would clear them away.
#[test]
fn no_cluster_is_formed_on_a_disk_of_which_only_segments_are_left() {
    let mut cluster = TestCluster::strict(1, |_| {});
    cluster.create_partition("t", 1);
    write(&mut cluster, 3_000);
    let mut node = cluster.stop(ONE);
    node.disk.files.retain(|file, _| file.kind() == FileKind::Segment);
    let before = node.disk.files.clone();
    cluster.start_again(ONE, node);
    assert!(cluster.nodes[&ONE].halted.is_some());
    assert_eq!(cluster.disk(ONE).files, before);
}

/// Else a journal with votes in it could vanish unnoticed.
#[test]
fn a_broker_still_recovers_until_its_journal_is_noted_beside_the_charter() {
    let mut cluster = TestCluster::strict(1, |cluster| cluster.settings.checkpoint_bytes = 1);
    cluster.pass(SECOND);
    let mut node = cluster.stop(ONE);
    node.disk.writes.clear();
    cluster.start(ONE, node.disk, node.boots + 1);
    while !cluster.disk(ONE).writes.iter().any(|write| write.file.kind() == FileKind::Journal) {
        assert!(cluster.step(), "it opens a file");
    }
    cluster.slow = |it| matches!(it, DiskCommand::Write { file, .. } if file.kind() == FileKind::Formation);
    cluster.settle();
    cluster.pass(SECOND);
    assert_eq!(cluster.waiting_for(ONE), "recovery from the disk");
    cluster.release_disk_commands();
    cluster.ready();
}

#[test]
fn a_broker_whose_image_is_lost_waits_for_the_controller_and_hears_the_brokers_of_its_charter() {
    let mut cluster = TestCluster::strict(3, |cluster| cluster.settings.checkpoint_bytes = 1);
    let [node, _] = others(cluster.leader_of(RaftGroupId::CONTROLLER));
    cluster.pass(SECOND);
    let mut test_node = cluster.stop(node);
    test_node.disk.files.retain(|file, _| file.kind() != FileKind::State);
    cluster.cut_off.insert(node);
    cluster.start_again(node, test_node);
    let status = cluster.nodes[&node].broker.status();
    assert!(status.waiting_for.starts_with("a copy of the controller's state") && status.topics == 0, "{status:?}");
    cluster.cut_off.clear();
    cluster.ready();
    assert_eq!(cluster.nodes[&node].broker.status().strays, 0);
}
