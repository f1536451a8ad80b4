//! The journal of one broker is damaged by hand: its votes and acknowledgements in the groups there are lost, so it sends
//! nothing under its former replica ids any more, is given new ones, and copies everything anew. Nothing that was acknowledged
//! is lost.

use tidelog_broker::coverage;
use tidelog_broker::formation::Message;
use tidelog_broker::halt::Halt;
use tidelog_broker::peer_protocol::Envelope;
use tidelog_protocol::id::{DirectoryId, FileId, FileKind, NodeId, RaftGroupId, ReplicaId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::Duration;

use crate::support::disk::MemoryDisk;
use crate::support::requests::batch;
use crate::support::test_cluster::{ONE, THREE, TWO, TestCluster};

/// The journal file that was opened last.
fn newest(disk: &MemoryDisk) -> FileId {
    let sequence =
        |file: &FileId| disk.files[file].get(56..64).map(|bytes| u64::from_le_bytes(bytes.try_into().expect("eight")));
    disk.files_of(FileKind::Journal).into_iter().max_by_key(sequence).expect("there is one")
}

/// Which replica a broker is in each group.
fn replicas(cluster: &TestCluster, node: NodeId) -> Vec<(RaftGroupId, ReplicaId)> {
    cluster.nodes[&node].broker.status().groups.iter().map(|group| (group.group, group.replica)).collect()
}

/// Three brokers, topics with three replicas, and some records, in the journals and in files.
fn laden(topics: &[&str]) -> TestCluster {
    laden_from(TestCluster::empty(3), topics)
}

/// Three brokers at a feature level without outlines, at which any damaged block suspends its groups.
fn without_outlines() -> TestCluster {
    let mut cluster = TestCluster::empty(3);
    cluster.newest.extend([ONE, TWO, THREE].map(|node| (node, FeatureLevel::DEAD_LETTERS)));
    cluster
}

fn laden_from(mut cluster: TestCluster, topics: &[&str]) -> TestCluster {
    cluster.settings.checkpoint_bytes = 256;
    cluster.start_all();
    load(&mut cluster, topics);
    let disk = &cluster.nodes[&TWO].disk;
    let made = [FileKind::Segment, FileKind::State].map(|kind| disk.files_of(kind).len());
    assert!(made.iter().all(|made| *made >= topics.len()), "{made:?}");
    cluster
}

fn load(cluster: &mut TestCluster, topics: &[&str]) {
    for topic in topics {
        create(cluster, topic, 3);
    }
    for round in 0..20 {
        for topic in topics {
            produce(cluster, topic, &format!("{round}"));
        }
    }
    cluster.pass(Duration::from_secs(1));
}

/// Creates a topic of one partition, and gives its group.
fn create(cluster: &mut TestCluster, topic: &str, replicas: i16) -> RaftGroupId {
    let conn = cluster.connect_to(ONE);
    assert_eq!(cluster.create(ONE, conn, (topic, 1, replicas), &[]), 0);
    cluster.pass(Duration::from_secs(1));
    cluster.nodes[&ONE].broker.inspect().topic(topic).expect("it is known").1[0]
}

fn delete(cluster: &mut TestCluster, topic: &str) {
    assert_eq!(cluster.delete_topic(ONE, topic), 0);
    cluster.pass(Duration::from_secs(1));
}

/// Writes a record to the leader.
fn produce(cluster: &mut TestCluster, topic: &str, value: &str) {
    for _ in 0..50 {
        for node in cluster.nodes.keys().copied().collect::<Vec<_>>() {
            let conn = cluster.connect_to(node);
            match cluster.produce(node, conn, topic, batch(None, &[value], 1)).error_code {
                0 => return,
                code => assert_eq!(code, ErrorCode::NotLeaderOrFollower.code()),
            }
        }
        cluster.pass(Duration::from_millis(200));
    }
    panic!("nobody takes it");
}

/// How many records of a topic the leader has, from the first.
fn count(cluster: &mut TestCluster, topic: &str) -> i64 {
    for node in cluster.nodes.keys().copied().collect::<Vec<_>>() {
        let conn = cluster.connect_to(node);
        let partition = cluster.fetch(node, conn, topic, 0, 100);
        if partition.error_code == 0 {
            return partition.high_watermark;
        }
    }
    panic!("nobody leads {topic}");
}

/// The second broker comes back after `damage`.
fn damage(cluster: &mut TestCluster, damage: impl FnOnce(&mut MemoryDisk)) {
    let mut node = cluster.stop(TWO);
    cluster.pass(Duration::from_secs(2));
    damage(&mut node.disk);
    cluster.start_again(TWO, node);
}

/// The second broker counts: with another away, records are acknowledged, and all are there.
fn counts(cluster: &mut TestCluster, topics: &[&str]) {
    for away in [ONE, THREE] {
        let node = cluster.stop(away);
        cluster.pass(Duration::from_secs(3));
        for topic in topics {
            let before = count(cluster, topic);
            produce(cluster, topic, "more");
            assert_eq!(count(cluster, topic), before + 1);
        }
        cluster.start_again(away, node);
        cluster.ready();
    }
}

#[test]
fn a_broker_whose_journal_vanished_becomes_other_replicas_of_everything() {
    let mut cluster = laden(&["t", "u"]);
    let before = replicas(&cluster, TWO);
    damage(&mut cluster, vanish);
    cluster.ready();
    let after = replicas(&cluster, TWO);
    assert_eq!(before.len(), 3);
    assert!(before.iter().zip(&after).all(|(was, is)| was.0 == is.0 && was.1 < is.1), "{before:?} {after:?}");
    for mark in [coverage::SUSPENDED, coverage::CONTROLLER_RENEWED, coverage::REPLICAS_RENEWED] {
        assert_eq!(cluster.mark_count(TWO, mark), 1, "{mark}");
    }
    assert!(cluster.notes.iter().any(|(of, text)| *of == TWO && text.contains("is missing")), "{:?}", cluster.notes);
    counts(&mut cluster, &["t", "u"]);
    cluster.assert_files_accounted_for(TWO);
    // It is over: the next start finds a journal that is whole.
    cluster.restart(TWO);
    cluster.ready();
    assert_eq!((cluster.mark_count(TWO, coverage::SUSPENDED), replicas(&cluster, TWO)), (1, after));
    assert_eq!((count(&mut cluster, "t"), count(&mut cluster, "u")), (22, 22));
}

#[test]
fn a_broker_whose_journal_lost_its_newest_file_becomes_other_replicas() {
    let mut cluster = laden(&["t"]);
    cluster.restart(TWO);
    cluster.ready();
    let before = replicas(&cluster, TWO);
    damage(&mut cluster, |disk| drop(disk.files.remove(&newest(disk))));
    cluster.ready();
    let after = replicas(&cluster, TWO);
    assert!(before.iter().zip(&after).all(|(was, is)| was.1 < is.1), "{before:?} {after:?}");
    counts(&mut cluster, &["t"]);
}

#[test]
fn a_journal_that_was_truncated_is_missed() {
    let mut cluster = laden(&["t"]);
    damage(&mut cluster, |disk| {
        let newest = newest(disk);
        let bytes = disk.files.get_mut(&newest).expect("it is there");
        // Behind all that was written: only the room that was made is less.
        let len = bytes.len();
        bytes.truncate(len - 512);
    });
    cluster.ready();
    assert_eq!(cluster.mark_count(TWO, coverage::SUSPENDED), 1);
    counts(&mut cluster, &["t"]);
}

#[test]
fn a_file_of_which_only_the_header_is_left_is_no_torn_write() {
    for zeroed in [false, true] {
        let mut cluster = laden(&["t"]);
        damage(&mut cluster, |disk| {
            let newest = newest(disk);
            let bytes = disk.files.get_mut(&newest).expect("it is there");
            if zeroed { bytes[512..].fill(0) } else { bytes.truncate(512) }
        });
        cluster.ready();
        assert_eq!(cluster.mark_count(TWO, coverage::SUSPENDED), 1);
        counts(&mut cluster, &["t"]);
    }
}

#[test]
fn a_journal_that_was_never_opened_is_not_missed() {
    let mut cluster = TestCluster::new(3);
    for _ in 0..3 {
        cluster.restart(TWO);
    }
    cluster.ready();
    assert_eq!(cluster.mark_count(TWO, coverage::SUSPENDED), 0);
}

/// Wherever a bit flips: what is not suspended is what it was, what is begins anew, and all acknowledged records are there.
#[test]
fn a_flipped_bit_costs_the_replicas_whose_groups_stood_there() {
    let mut partly = 0;
    let written = {
        let cluster = laden_from(without_outlines(), &["t", "u"]);
        let disk = &cluster.nodes[&TWO].disk;
        let bytes = &disk.files[&newest(disk)];
        bytes.iter().rposition(|byte| *byte != 0).expect("something was written")
    };
    for at in (600..written).step_by(written / 16) {
        let mut cluster = laden_from(without_outlines(), &["t", "u"]);
        let before = replicas(&cluster, TWO);
        damage(&mut cluster, |disk| {
            let newest = newest(disk);
            disk.files.get_mut(&newest).expect("it is there")[at] ^= 0x10;
        });
        cluster.ready();
        let after = replicas(&cluster, TWO);
        let renewed = before.iter().zip(&after).filter(|(was, is)| was != is).count();
        assert_eq!(renewed > 0, cluster.mark_count(TWO, coverage::SUSPENDED) > 0, "at {at}");
        partly += usize::from((1..before.len()).contains(&renewed));
        counts(&mut cluster, &["t", "u"]);
        assert_eq!((count(&mut cluster, "t"), count(&mut cluster, "u")), (22, 22), "at {at}");
        cluster.assert_files_accounted_for(TWO);
    }
    assert!(partly > 0, "damage that names a group spares the others");
}

/// The broker dies again and again while it is given new ids: it never speaks under one that it may have forgotten.
#[test]
fn dying_while_it_begins_anew_costs_nothing() {
    for steps in 0..20 {
        let mut cluster = laden(&["t"]);
        damage(&mut cluster, vanish);
        for _ in 0..3 {
            for _ in 0..steps * 9 {
                if !cluster.step() {
                    cluster.pass(Duration::from_millis(20));
                }
            }
            cluster.restart(TWO);
        }
        cluster.ready();
        counts(&mut cluster, &["t"]);
        assert_eq!(count(&mut cluster, "t"), 22, "after {steps} steps");
        cluster.assert_files_accounted_for(TWO);
    }
}

/// Creates topics with one replica, until the second broker has one; if that broker is stopped, until no running broker has
/// one. Gives its name.
fn on_two(cluster: &mut TestCluster, prefix: char) -> String {
    for nth in 0..12 {
        let topic = format!("{prefix}{nth}");
        let group = create(cluster, &topic, 1);
        let holds = |node: &NodeId| replicas(cluster, *node).iter().any(|(of, _)| *of == group);
        if cluster.nodes.keys().all(|node| holds(node) == (*node == TWO)) {
            return topic;
        }
    }
    panic!("they are spread");
}

fn vanish(disk: &mut MemoryDisk) {
    disk.files.retain(|file, _| file.kind() != FileKind::Journal);
}

/// The errors with which the second broker answers a Produce and a Fetch.
fn answers(cluster: &mut TestCluster, topic: &str) -> (i16, i16) {
    let conn = cluster.connect_to(TWO);
    let written = cluster.produce(TWO, conn, topic, batch(None, &["x"], 1)).error_code;
    (written, cluster.fetch(TWO, conn, topic, 0, 100).error_code)
}

#[test]
fn what_has_no_other_replica_stays_suspended_until_it_is_deleted() {
    let mut cluster = laden(&["t"]);
    let alone = on_two(&mut cluster, 'a');
    produce(&mut cluster, &alone, "once");
    damage(&mut cluster, vanish);
    let error = ErrorCode::KafkaStorageError.code();
    for _ in 0..2 {
        cluster.ready();
        cluster.pass(Duration::from_secs(1));
        assert_eq!(answers(&mut cluster, &alone), (error, error));
        assert!(cluster.has_note("the other replicas are not a majority"), "{:?}", cluster.notes);
        assert_eq!(count(&mut cluster, "t"), 20);
        cluster.restart(TWO);
    }
    cluster.ready();
    // What is new is not what was lost, wherever it is created.
    let node = cluster.stop(TWO);
    let fresh = on_two(&mut cluster, 'b');
    cluster.start_again(TWO, node);
    cluster.ready();
    cluster.pass(Duration::from_secs(1));
    assert_eq!((answers(&mut cluster, &fresh), answers(&mut cluster, &alone)), ((0, 0), (error, error)));
    let files = |cluster: &TestCluster| cluster.nodes[&TWO].disk.files.len();
    let before = files(&cluster);
    delete(&mut cluster, &alone);
    cluster.assert_files_accounted_for(TWO);
    assert!(files(&cluster) < before, "nothing of what was lost takes room any more");
    counts(&mut cluster, &["t"]);
}

#[test]
fn of_two_replicas_neither_can_be_made_again() {
    let mut cluster = TestCluster::new(3);
    let topic = ["a", "b", "c"].into_iter().find(|topic| {
        let group = create(&mut cluster, topic, 2);
        replicas(&cluster, TWO).iter().any(|(of, _)| *of == group)
    });
    let topic = topic.expect("they are spread");
    produce(&mut cluster, topic, "once");
    damage(&mut cluster, vanish);
    cluster.pass(Duration::from_secs(5));
    let error = ErrorCode::KafkaStorageError.code();
    assert_eq!(answers(&mut cluster, topic), (error, error));
    assert!(cluster.has_note("the other replicas are not a majority"), "{:?}", cluster.notes);
    delete(&mut cluster, topic);
    cluster.ready();
}

/// Damages the last block but one or earlier that names the controller alone.
fn harm_controller(disk: &mut MemoryDisk) {
    let newest = newest(disk);
    let bytes = disk.files.get_mut(&newest).expect("it is there");
    let number = |at: usize, len: usize| -> u64 {
        bytes[at..at + len].iter().rev().fold(0, |number, byte| (number << 8) | u64::from(*byte))
    };
    let (mut at, mut blocks) = (512, Vec::new());
    while bytes.get(at..at + 4) == Some(b"tlBK") {
        // A directory of one group, and that is zero.
        blocks.push((at, number(at + 56, 4) == 8 && number(at + 104, 8) == 0));
        at += number(at + 40, 8) as usize;
    }
    blocks.pop();
    let (at, _) = *blocks.iter().skip(1).rfind(|(_, alone)| *alone).expect("there is one");
    bytes[at + 170] ^= 0x10;
}

/// All power fails; the second broker comes back last, with this damage.
fn power_fails(cluster: &mut TestCluster, damage: impl FnOnce(&mut MemoryDisk)) {
    let [one, mut two, three] = [ONE, TWO, THREE].map(|node| cluster.stop(node));
    cluster.start_again(ONE, one);
    cluster.start_again(THREE, three);
    cluster.pass(Duration::from_secs(2));
    damage(&mut two.disk);
    cluster.start_again(TWO, two);
    cluster.ready();
}

/// A new replica of the controller hears its whole history, and meanwhile knows what was, not what is.
#[test]
fn what_it_was_once_it_never_is_again_when_the_controller_begins_anew() {
    let mut cluster = without_outlines();
    cluster.settings.window_bytes = 64 << 20;
    cluster.settings.checkpoint_bytes = 128 << 20;
    cluster.settings.append_bytes = 1;
    // One entry after the other.
    cluster.spoils = |envelope| {
        let mut laden = 0;
        envelope.messages.retain(|message| {
            laden += usize::from(!message.raft.entries.is_empty());
            message.raft.entries.is_empty() || laden == 1
        });
    };
    cluster.start_all();
    load(&mut cluster, &["t", "gone"]);
    let [group, gone] =
        ["t", "gone"].map(|topic| cluster.nodes[&ONE].broker.inspect().topic(topic).expect("it is known").1[0]);
    delete(&mut cluster, "gone");
    power_fails(&mut cluster, vanish);
    let renewed = replicas(&cluster, TWO).into_iter().find(|(of, _)| *of == group).expect("it has it").1;
    produce(&mut cluster, "t", "more");
    for topic in ["a", "b", "c", "d"] {
        create(&mut cluster, topic, 1);
    }
    cluster.recovered.clear();
    power_fails(&mut cluster, harm_controller);
    assert_eq!(cluster.mark_count(TWO, coverage::CONTROLLER_RENEWED), 2);
    let was =
        |of: RaftGroupId| cluster.recovered.iter().filter(move |one| (one.0, one.1) == (TWO, of)).map(|one| one.2);
    assert_eq!(was(group).collect::<Vec<_>>(), [renewed], "what is whole stays what it is");
    assert_eq!(was(gone).count(), 0, "what is deleted is not begun");
    counts(&mut cluster, &["t"]);
}

/// The new replica of the controller hears of its former wishes too, and what they brought: none of it is for this life.
#[test]
fn damage_in_two_lives_costs_two_ids() {
    let mut cluster = TestCluster::empty(3);
    cluster.settings.append_bytes = 1;
    cluster.start_all();
    load(&mut cluster, &["t", "u"]);
    power_fails(&mut cluster, vanish);
    let before: Vec<_> = cluster.recovered.iter().filter(|(node, ..)| *node == TWO).copied().collect();
    power_fails(&mut cluster, vanish);
    // One command renews the replicas whose partitions have a leader by then.
    assert!((2..=4).contains(&cluster.mark_count(TWO, coverage::REPLICAS_RENEWED)));
    let after: Vec<_> = cluster.recovered.iter().filter(|(node, ..)| *node == TWO).skip(before.len()).collect();
    assert_eq!(after.len(), 3);
    assert!(after.iter().all(|one| !before.contains(one)), "{before:?} {after:?}");
    counts(&mut cluster, &["t", "u"]);
}

/// A broker that has lost its promises waits for the answer to what it asks in this life of this disk.
#[test]
fn only_an_answer_to_this_wish_is_believed() {
    let mut cluster = laden(&["t"]);
    let to_another_wish: [fn(&mut Envelope); 2] = [
        |envelope| {
            if let Some(Message::Admitted { renews, .. }) = &mut envelope.formation {
                *renews = 0;
            }
        },
        |envelope| {
            if let Some(Message::Admitted { admitted, .. }) = &mut envelope.formation {
                *admitted = DirectoryId([77; 16]);
            }
        },
    ];
    for spoils in to_another_wish {
        cluster.spoils = spoils;
        let before = cluster.mark_count(TWO, coverage::CONTROLLER_RENEWED);
        damage(&mut cluster, vanish);
        cluster.pass(Duration::from_secs(5));
        assert_eq!(cluster.mark_count(TWO, coverage::CONTROLLER_RENEWED), before);
        assert!(!cluster.nodes[&TWO].broker.status().ready);
        cluster.spoils = |_| {};
        cluster.ready();
        assert_eq!(cluster.mark_count(TWO, coverage::CONTROLLER_RENEWED), before + 1);
    }
    counts(&mut cluster, &["t"]);
}

#[test]
fn a_single_node_whose_journal_is_damaged_stops() {
    let mut cluster = TestCluster::new(1);
    let conn = cluster.connect_to(ONE);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 1), &[]), 0);
    produce(&mut cluster, "t", "x");
    let mut node = cluster.stop(ONE);
    vanish(&mut node.disk);
    let before = node.disk.files.clone();
    cluster.start_again(ONE, node);
    let Some(Halt::Corrupt(why)) = &cluster.nodes[&ONE].halted else { panic!("{:?}", cluster.nodes[&ONE].halted) };
    assert!(why.contains("is missing"), "{why}");
    assert_eq!(cluster.nodes[&ONE].disk.files, before, "nothing was touched");
}
