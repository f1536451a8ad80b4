//! What a broker tells its operator: what it waits for, that it has caught up, that its disk is full and has room again, and what else is
//! amiss. Each is told when it is so, and once.

use tidelog_core::disk::{DiskCommand, DiskError};
use tidelog_core::effect::{Effect, Input};
use tidelog_core::event::Event;
use tidelog_core::halt::Halt;
use tidelog_core::id::{FileKind, NodeId, OpId, RaftGroupId};
use tidelog_core::kafka::ErrorCode;
use tidelog_core::kafka::messages::{DeleteTopicState, DeleteTopicsRequest};
use tidelog_core::peer::{Envelope, MessageKind};
use tidelog_core::time::Duration;

use crate::support::disk::MemoryDisk;
use crate::support::peers::{others, said, serves, strict, topic};
use crate::support::requests::batch;
use crate::support::test_cluster::{Seen, TestCluster};

const ONE: NodeId = NodeId(1);
const SECOND: Duration = Duration::from_secs(1);

fn waits(house: &TestCluster, node: NodeId) -> String {
    house.homes[&node].broker.status().waiting_for
}

fn disk(house: &mut TestCluster, node: NodeId) -> &mut MemoryDisk {
    &mut house.homes.get_mut(&node).expect("it lives").disk
}

/// Writes a record of so many bytes to `t`.
fn write(house: &mut TestCluster, bytes: usize) -> ErrorCode {
    let leader = house.leader();
    let conn = house.open(leader, 100 + house.homes[&leader].next_request);
    let answer = house.produce(leader, conn, "t", batch(None, &[&"x".repeat(bytes)], 1));
    ErrorCode::from_code(answer.error_code).expect("a known code")
}

#[test]
fn a_broker_that_forms_a_cluster_says_whom_it_waits_for_and_lets_no_client_in_before_it_is_named() {
    let mut house = TestCluster::empty(2);
    house.start(ONE, MemoryDisk::default(), 1);
    assert_eq!(waits(&house, ONE), "recovery from the disk");
    house.settle();
    assert_eq!(waits(&house, ONE), "broker 2 to form the cluster");
    house.loses = |_, _, envelope| envelope.formation.is_none();
    house.start(NodeId(2), MemoryDisk::default(), 1);
    house.pass(SECOND);
    assert_eq!(waits(&house, ONE), "this broker's registration");
    let broker = &house.homes[&ONE].broker;
    assert!(!broker.accepts_clients() && !broker.has_caught_up());
    house.loses = |_, _, _| false;
    house.ready();
    house.pass(house.settings.tick);
    let broker = &house.homes[&ONE].broker;
    assert!(broker.accepts_clients() && broker.has_caught_up());
    house.inputs.push_back((ONE, Input::Stop));
    house.pass(SECOND);
    assert!(!house.homes[&ONE].broker.accepts_clients(), "it has ended");
}

#[test]
fn a_broker_says_what_it_is_behind_with_and_once_in_a_life_that_it_has_caught_up() {
    let mut house = strict(3, |_| {});
    let groups = ["t", "u"].map(|name| topic(&mut house, name, 3));
    house.ready();
    let leaders = groups.map(|group| serves(&house, group));
    let node = others(leaders[0]).into_iter().find(|node| *node != leaders[1]).expect("there are three");
    let far_ahead: fn(&mut Envelope) = |envelope| {
        envelope.quiescent = None;
        let of_partitions = envelope.messages.iter_mut().filter(|it| it.group != RaftGroupId::CONTROLLER);
        of_partitions.filter(|it| it.raft.kind == MessageKind::Heartbeat).for_each(|it| it.raft.index.0 = 1_000);
    };
    house.spoils = far_ahead;
    house.notes.clear();
    house.restart(node);
    house.pass(SECOND);
    assert_eq!(waits(&house, node), "t-0 and 1 more to catch up with their leaders");
    assert!(!house.homes[&node].broker.has_caught_up());
    house.spoils = |_| {};
    house.restart(node);
    house.pass(SECOND);
    house.spoils = far_ahead;
    // Replicas that begin later have missed nothing.
    for name in ["v", "w"] {
        topic(&mut house, name, 3);
    }
    house.pass(Duration::from_millis(200));
    assert_eq!(waits(&house, node), "");
    assert_eq!(said(&house, node, "caught up with the leaders of the controller and of 2 partitions"), 1);
}

#[test]
fn a_broker_alone_has_nobody_to_catch_up_with() {
    let mut house = strict(1, |_| {});
    house.pass(house.settings.tick);
    assert_eq!((house.homes[&ONE].broker.has_caught_up(), said(&house, ONE, "caught up")), (true, 0));
}

#[test]
fn a_full_disk_is_told_once_with_what_it_refused_and_again_only_after_there_was_room() {
    // Whether it is the journal or a segment that first finds no room.
    for bytes in [1_500, 20_000] {
        let mut house = strict(1, |_| {});
        topic(&mut house, "t", 1);
        house.watch = Some(|_, _, seen| match seen {
            Seen::Event(Event::NoRoom { needed, .. }) => Some(needed.to_string()),
            _ => None,
        });
        for round in 1..=2 {
            disk(&mut house, ONE).full = true;
            // A journal that turns to a file it has takes a few more.
            for _ in 0..3 {
                let refused = (0..100).map(|_| write(&mut house, bytes)).find(|error| *error != ErrorCode::None);
                assert_eq!(refused, Some(ErrorCode::KafkaStorageError));
                house.pass(Duration::from_millis(400));
            }
            assert_eq!(house.no_room, vec![(ONE, false); round]);
            assert!(house.muted.is_empty(), "waiting would not help");
            disk(&mut house, ONE).full = false;
            house.pass(Duration::from_millis(900));
            assert_eq!(said(&house, ONE, "disk space is available again"), round - 1, "it may be full again soon");
            house.pass(Duration::from_millis(300));
            assert_eq!(said(&house, ONE, "disk space is available again"), round);
            assert_eq!(write(&mut house, bytes), ErrorCode::None);
        }
        assert!(house.log.iter().all(|needed| needed != "0"), "{:?}", house.log);
    }
}

/// The journal has all the room it needs.
#[test]
fn a_partition_whose_segment_finds_no_room_refuses_records_and_holds_nobody_back() {
    let mut house = strict(1, |house| house.settings.journal_file_bytes_first = 128 * 1024);
    topic(&mut house, "t", 1);
    disk(&mut house, ONE).full = true;
    assert_eq!([9_000, 1].map(|bytes| write(&mut house, bytes)), [ErrorCode::None, ErrorCode::KafkaStorageError]);
    house.pass(SECOND);
    assert_eq!((house.no_room.len(), house.muted.len(), said(&house, ONE, "disk space is available")), (1, 0, 0));
}

/// Checkpoints do not come to an end, and this producer is one that was read from already.
#[test]
fn a_journal_that_has_as_many_files_as_it_may_refuses_records() {
    let mut house = strict(1, |house| house.settings.journal_files_max = 4);
    topic(&mut house, "t", 1);
    house.slow = |command| matches!(command, DiskCommand::Sync { .. });
    let refused = (0..30).map(|_| write(&mut house, 20_000)).find(|error| *error != ErrorCode::None);
    assert_eq!((refused, house.no_room.len()), (Some(ErrorCode::KafkaStorageError), 0));
    house.release_disk_commands();
    house.pass(SECOND);
    assert_eq!(write(&mut house, 20_000), ErrorCode::None);
}

#[test]
fn a_start_that_lacks_room_says_how_much_and_tries_again_with_each_tick() {
    let mut waited = 0;
    for grants in 0..6 {
        let mut house = TestCluster::empty(1);
        house.start(ONE, MemoryDisk { grants: Some(grants), ..MemoryDisk::default() }, 1);
        house.watch = Some(|_, _, seen| match seen {
            Seen::Input(Input::DiskDone { result: Err(DiskError::Full), .. }) => Some(String::new()),
            _ => None,
        });
        house.settle();
        let waiting = waits(&house, ONE);
        if !waiting.starts_with("disk space: ") {
            continue;
        }
        waited += 1;
        assert!(!waiting.contains(": 0 bytes"), "{waiting}");
        house.log.clear();
        house.pass(Duration(house.settings.tick.0 * 10));
        assert!((1..=20).contains(&house.log.len()), "{grants}: {} tries in ten ticks", house.log.len());
        assert_eq!(house.no_room, [(ONE, true)]);
        disk(&mut house, ONE).grants = None;
        house.ready();
    }
    assert!(waited >= 2, "the charter needs room, and the journal does");
}

#[test]
fn a_leap_of_the_wall_clock_is_told_and_no_record_bears_its_time() {
    let mut house = strict(1, |_| {});
    let conn = house.open(ONE, 1);
    assert_eq!(house.create(ONE, conn, ("t", 1, 1), &[("message.timestamp.type", "LogAppendTime")]), 0);
    let before = house.now.wall.0;
    house.now.wall.0 += 3 * 3_600_000;
    house.pass(SECOND);
    assert_eq!(said(&house, ONE, "the wall clock jumped by 180 minutes"), 1, "{:?}", house.notes);
    assert_eq!(house.produce(ONE, conn, "t", batch(None, &["x"], 1)).log_append_time_ms, before + 1_000);
}

/// Keeps the next command of this kind waiting, while `cause` brings it about, and ends it with an error.
fn fail(
    house: &mut TestCluster,
    node: NodeId,
    slow: fn(&DiskCommand) -> bool,
    error: DiskError,
    cause: impl FnOnce(&mut TestCluster),
) {
    (house.slow, house.slow_on) = (slow, Some(node));
    house.watch = Some(|house, node, seen| match seen {
        Seen::Effect(Effect::Disk { op, command }) if (house.slow)(command) && house.slow_on == Some(node) => {
            Some(op.0.to_string())
        }
        _ => None,
    });
    cause(house);
    let op = OpId(house.log.first().expect("it was asked for").parse().expect("a number"));
    house.inputs.push_back((node, Input::DiskDone { op, result: Err(error) }));
    house.settle();
}

#[test]
fn a_file_that_cannot_be_removed_is_told_unless_it_is_gone_and_the_broker_goes_on() {
    for (error, told) in [(DiskError::Io("no".into()), 1), (DiskError::Missing, 0)] {
        let mut house = strict(1, |_| {});
        topic(&mut house, "t", 1);
        write(&mut house, 3_000);
        let removal = |command: &DiskCommand| matches!(command, DiskCommand::Remove { .. });
        fail(&mut house, ONE, removal, error, |house| {
            let topics = vec![DeleteTopicState { name: Some("t".into()), ..DeleteTopicState::default() }];
            let conn = house.open(ONE, 1);
            house.ask(ONE, conn, 6, DeleteTopicsRequest { topics, timeout_ms: 500, ..DeleteTopicsRequest::default() });
        });
        assert_eq!((said(&house, ONE, "failed to remove an obsolete file"), &house.homes[&ONE].halted), (told, &None));
    }
}

/// After a write that failed nobody knows what is on the disk.
#[test]
fn a_write_that_fails_ends_the_broker_whatever_it_was_for() {
    let journal = |it: &DiskCommand| matches!(it, DiskCommand::Write { file, .. } if file.kind() == FileKind::Journal);
    let segment = |it: &DiskCommand| matches!(it, DiskCommand::Write { file, .. } if file.kind() == FileKind::Segment);
    for (slow, copies) in [(journal as fn(&DiskCommand) -> bool, false), (segment, false), (segment, true)] {
        let mut house = strict(3, |_| {});
        let group = topic(&mut house, "t", 3);
        house.ready();
        let [node, _] = others(serves(&house, group));
        let away = copies.then(|| house.stop(node));
        fail(&mut house, node, slow, DiskError::Io("no".into()), |house| {
            for _ in 0..if copies { 5 } else { 1 } {
                assert_eq!(write(house, 20_000), ErrorCode::None);
            }
            if let Some(home) = away {
                house.start_again(node, home);
                house.pass(SECOND);
            }
        });
        let halted = &house.homes[&node].halted;
        assert!(matches!(halted, Some(Halt::DiskFailed(_))), "{halted:?}");
    }
}

/// Its records may be all that is left of a cluster: a new one would clear them away.
#[test]
fn no_cluster_is_formed_on_a_disk_of_which_only_segments_are_left() {
    let mut house = strict(1, |_| {});
    topic(&mut house, "t", 1);
    write(&mut house, 3_000);
    let mut home = house.stop(ONE);
    home.disk.files.retain(|file, _| file.kind() == FileKind::Segment);
    let before = home.disk.files.clone();
    house.start_again(ONE, home);
    assert!(house.homes[&ONE].halted.is_some());
    assert_eq!(disk(&mut house, ONE).files, before);
}

/// Else a journal with votes in it could vanish unnoticed.
#[test]
fn a_broker_still_recovers_until_its_journal_is_noted_beside_the_charter() {
    let mut house = strict(1, |house| house.settings.checkpoint_bytes = 1);
    house.pass(SECOND);
    let mut home = house.stop(ONE);
    home.disk.writes.clear();
    house.start(ONE, home.disk, home.boots + 1);
    while !disk(&mut house, ONE).writes.iter().any(|write| write.file.kind() == FileKind::Journal) {
        assert!(house.step(), "it opens a file");
    }
    house.slow = |it| matches!(it, DiskCommand::Write { file, .. } if file.kind() == FileKind::Formation);
    house.settle();
    house.pass(SECOND);
    assert_eq!(waits(&house, ONE), "recovery from the disk");
    house.release_disk_commands();
    house.ready();
}

#[test]
fn a_broker_whose_image_is_lost_waits_for_the_controller_and_hears_the_brokers_of_its_charter() {
    let mut house = strict(3, |house| house.settings.checkpoint_bytes = 1);
    let [node, _] = others(serves(&house, RaftGroupId::CONTROLLER));
    house.pass(SECOND);
    let mut home = house.stop(node);
    home.disk.files.retain(|file, _| file.kind() != FileKind::State);
    house.cut_off.insert(node);
    house.start_again(node, home);
    let status = house.homes[&node].broker.status();
    assert_eq!((status.waiting_for.as_str(), status.topics), ("the controller", 0));
    house.cut_off.clear();
    house.ready();
    assert_eq!(house.homes[&node].broker.status().strays, 0);
}
