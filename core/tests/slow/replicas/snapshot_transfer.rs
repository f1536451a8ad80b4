//! A follower that needs more than is in memory copies files: whole, across crashes, from one leader and then another, and
//! no more than it lacks.

use tidelog_broker::coverage;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::event::Event;
use tidelog_broker::peer_protocol::{Envelope, RepairMessage, SnapshotBody};
use tidelog_protocol::id::{ConnId, FileId, FileKind, NodeId, RaftGroupId};
use tidelog_protocol::kafka::messages::{DeleteTopicState, DeleteTopicsRequest};
use tidelog_protocol::limits::COPY_PIECE_BYTES_MAX;
use tidelog_protocol::time::Duration;

use crate::support::peers::others;
use crate::support::requests::batch;
use crate::support::test_cluster;
use crate::support::test_cluster::{ONE, Seen, TestCluster};

fn produce(cluster: &mut TestCluster, conn: ConnId, count: usize) {
    let node = cluster.leader();
    for _ in 0..count {
        let answer = cluster.produce(node, conn, "t", batch(None, &[&"x".repeat(3_000)], 1));
        assert_eq!(answer.error_code, 0);
    }
}

/// Three brokers, of which one follower is away while the others go on. Gives the leader and the one away, with its disk.
fn one_away(
    configs: &[(&str, &str)],
    before: usize,
    meanwhile: usize,
) -> (TestCluster, NodeId, NodeId, test_cluster::TestNode) {
    let mut cluster = TestCluster::new(3);
    let conn = cluster.open(ONE, 1);
    assert_eq!(cluster.create(ONE, conn, ("t", 1, 3), configs), 0);
    let first = cluster.leader();
    let away = cluster.nodes.keys().copied().find(|node| *node != first).expect("three");
    let conn = cluster.open(first, 2);
    produce(&mut cluster, conn, before);
    cluster.pass(Duration::from_secs(1));
    let test_node = cluster.nodes.remove(&away).expect("it lives");
    produce(&mut cluster, conn, meanwhile);
    (cluster, first, away, test_node)
}

fn same(cluster: &TestCluster, a: NodeId, b: NodeId) {
    let (a, b) = (cluster.partition(a), cluster.partition(b));
    assert_eq!((a.applied, a.digest, a.next_offset), (b.applied, b.digest, b.next_offset));
}

#[test]
fn a_follower_far_behind_copies_what_it_missed() {
    let (mut cluster, first, away, test_node) = one_away(&[], 3, 80);
    let status = cluster.partition(first);
    assert!(status.last.0 - status.first.0 < 30, "memory is bounded: {status:?}");
    cluster.start(away, test_node.disk, test_node.boots + 1);
    cluster.settle();
    cluster.pass(Duration::from_secs(5));
    same(&cluster, first, away);
    assert_eq!(cluster.mark_count(away, coverage::SNAPSHOT_INSTALLED), 1, "{:?}", cluster.notes);
    assert!(cluster.mark_count(away, coverage::SEGMENTS_COPIED) > 0);
    assert!(
        cluster.notes.iter().any(|(node, text)| *node == away && text.contains("installed a snapshot of t-0")),
        "{:?}",
        cluster.notes
    );
    // It is a replica like any other: it takes new records, comes back from its disk, leads, and serves what it copied.
    // Leadership may have gone home meanwhile.
    let leader = cluster.leader();
    let conn = cluster.open(leader, 3);
    produce(&mut cluster, conn, 5);
    cluster.pass(Duration::from_secs(1));
    same(&cluster, first, away);
    cluster.restart(away);
    cluster.pass(Duration::from_secs(3));
    same(&cluster, cluster.leader(), away);
    cluster.until_leads(away);
    assert_eq!(cluster.read_all(away), 88);
}

#[test]
fn a_follower_is_ready_when_it_is_as_far_as_its_leader_was() {
    let (mut cluster, first, away, test_node) = one_away(&[], 3, 80);
    cluster.loses = |_, _, envelope| envelope.copies.iter().any(|copy| matches!(copy.body, SnapshotBody::Piece { .. }));
    cluster.start(away, test_node.disk, test_node.boots + 1);
    cluster.settle();
    cluster.pass(Duration::from_secs(3));
    let status = cluster.nodes[&away].broker.status();
    assert!(!status.ready, "it has none of what it missed");
    assert_eq!(status.waiting_for, "t-0 to catch up with its leader");
    assert!(cluster.nodes[&first].broker.status().ready, "it leads");
    cluster.loses = |_, _, _| false;
    cluster.pass(Duration::from_secs(5));
    assert!(cluster.nodes[&away].broker.status().ready);
    same(&cluster, first, away);
    let told = |(node, text): &&(NodeId, String)| *node == away && text.contains("caught up with the leaders");
    assert_eq!(cluster.notes.iter().filter(told).count(), 2, "once in each life: {:?}", cluster.notes);
    // New records do not make it unready again.
    let leader = cluster.leader();
    let conn = cluster.open(leader, 3);
    produce(&mut cluster, conn, 1);
    assert!(cluster.nodes[&away].broker.status().ready);
}

#[test]
fn a_follower_that_crashes_again_and_again_while_it_copies_catches_up() {
    let (mut cluster, first, away, node) = one_away(&[], 3, 80);
    cluster.start(away, node.disk, node.boots + 1);
    cluster.settle();
    for _ in 0..40 {
        if cluster.mark_count(away, coverage::SNAPSHOT_INSTALLED) > 0 {
            break;
        }
        cluster.pass(Duration::from_millis(20));
        let boots = cluster.nodes[&away].boots;
        // Some of what is under way is carried out, and the rest is lost.
        for _ in 0..(boots * 3) {
            cluster.step();
        }
        cluster.restart(away);
    }
    cluster.pass(Duration::from_secs(5));
    same(&cluster, first, away);
    let files = |cluster: &TestCluster| {
        cluster.nodes[&away].disk.files.keys().filter(|file| file.kind() != FileKind::Journal).count()
    };
    let named = files(&cluster);
    cluster.restart(away);
    cluster.pass(Duration::from_secs(3));
    assert!(files(&cluster) <= named, "a crash leaves no orphans");
}

#[test]
fn only_what_is_missing_travels() {
    fn copied(cluster: &TestCluster, node: NodeId) -> u64 {
        let note =
            cluster.notes.iter().rev().find(|(n, text)| *n == node && text.contains("installed a snapshot of t-0"));
        let (_, text) = note.expect("it caught up");
        text.rsplit_once(": ").and_then(|(_, rest)| rest.split(' ').next()?.parse().ok()).expect("KiB")
    }
    for configs in [&[][..], &[("segment.bytes", "1048576")][..]] {
        let (mut cluster, first, away, test_node) = one_away(configs, 500, 60);
        cluster.start(away, test_node.disk, test_node.boots + 1);
        cluster.settle();
        cluster.pass(Duration::from_secs(5));
        same(&cluster, first, away);
        assert!(cluster.mark_count(away, coverage::SUFFIX_COPIED) > 0, "{:?}", cluster.notes);
        assert!(copied(&cluster, away) < 1_000, "1.5 MB are there already: {:?}", cluster.notes);
        cluster.until_leads(away);
        assert_eq!(cluster.read_all(away), 560);
    }
}

#[test]
fn another_leader_goes_on_where_the_first_one_left_off() {
    let (mut cluster, first, away, node) = one_away(&[], 3, 200);
    // Pieces of large files are lost, so that the copying lasts.
    cluster.loses = |_, _, envelope: &Envelope| {
        envelope.copies.iter().any(|copy| matches!(&copy.body, SnapshotBody::Piece { at, .. } if *at > 100_000))
    };
    cluster.start(away, node.disk, node.boots + 1);
    cluster.settle();
    cluster.pass(Duration::from_millis(1_500));
    assert_eq!(cluster.mark_count(away, coverage::SNAPSHOT_INSTALLED), 0);
    let old = cluster.nodes.remove(&first).expect("it lives");
    cluster.inputs.clear();
    cluster.loses = |_, _, _| false;
    cluster.pass(Duration::from_secs(6));
    let second = cluster.leader();
    assert_ne!(second, first);
    same(&cluster, second, away);
    assert!(cluster.mark_count(away, coverage::SNAPSHOT_INSTALLED) > 0);
    cluster.start(first, old.disk, old.boots + 1);
    cluster.settle();
    cluster.pass(Duration::from_secs(3));
    same(&cluster, second, first);
}

#[test]
fn what_a_slow_follower_will_need_next_stays_in_memory() {
    let (mut cluster, first, away, node) = one_away(&[], 3, 80);
    // Pieces of large files are lost, so that the copying lasts.
    cluster.loses = |_, _, envelope: &Envelope| {
        envelope.copies.iter().any(|copy| matches!(&copy.body, SnapshotBody::Piece { at, .. } if *at > 100_000))
    };
    cluster.start(away, node.disk, node.boots + 1);
    cluster.settle();
    cluster.pass(Duration::from_millis(500));
    let lent = cluster.partition(first).checkpoint;
    let conn = cluster.open(first, 3);
    produce(&mut cluster, conn, 17);
    cluster.pass(Duration::from_millis(500));
    let status = cluster.partition(first);
    assert!(status.first <= lent.next(), "{status:?} feeds who copied up to {lent:?}");
    // More than that is not kept, however long it takes.
    produce(&mut cluster, conn, 60);
    cluster.pass(Duration::from_millis(500));
    let status = cluster.partition(first);
    assert!(status.last.0 - status.first.0 < 40, "memory is bounded: {status:?}");
    cluster.loses = |_, _, _| false;
    cluster.pass(Duration::from_secs(5));
    same(&cluster, first, away);
}

#[test]
fn a_slow_follower_copies_once() {
    let (mut cluster, first, away, node) = one_away(&[], 3, 80);
    cluster.loses = |_, _, envelope: &Envelope| {
        envelope.copies.iter().any(|copy| matches!(&copy.body, SnapshotBody::Piece { at, .. } if *at > 100_000))
    };
    cluster.start(away, node.disk, node.boots + 1);
    cluster.settle();
    cluster.pass(Duration::from_millis(500));
    let conn = cluster.open(first, 3);
    for _ in 0..6 {
        produce(&mut cluster, conn, 3);
        cluster.pass(Duration::from_millis(200));
    }
    cluster.loses = |_, _, _| false;
    cluster.pass(Duration::from_secs(5));
    same(&cluster, first, away);
    assert_eq!(cluster.mark_count(away, coverage::SNAPSHOT_INSTALLED), 1, "{:?}", cluster.notes);
}

#[test]
fn a_silent_follower_loses_its_lease_and_gets_another() {
    let (mut cluster, first, away, node) = one_away(&[], 3, 80);
    // It is heard as a member, but never as one that copies.
    cluster.loses =
        |_, _, envelope: &Envelope| envelope.copies.iter().any(|copy| !matches!(copy.body, SnapshotBody::Offer(_)));
    cluster.start(away, node.disk, node.boots + 1);
    cluster.settle();
    cluster.pass(Duration::from_secs(6));
    assert!(cluster.mark_count(first, coverage::LEASE_EXPIRED) > 0);
    cluster.loses = |_, _, _| false;
    cluster.pass(Duration::from_secs(6));
    same(&cluster, first, away);
}

#[test]
fn pieces_that_are_not_what_was_said_are_never_installed() {
    let (mut cluster, first, away, node) = one_away(&[], 3, 80);
    cluster.spoils = |envelope| {
        for copy in &mut envelope.copies {
            if let SnapshotBody::Piece { bytes, at, .. } = &mut copy.body
                && *at > 20_000
            {
                let mut other = bytes.to_vec();
                other[7] ^= 1;
                *bytes = other.into();
            }
        }
    };
    cluster.start(away, node.disk, node.boots + 1);
    cluster.settle();
    cluster.pass(Duration::from_secs(5));
    assert_eq!(cluster.mark_count(away, coverage::SNAPSHOT_INSTALLED), 0);
    assert!(cluster.has_note("does not match the sender's checksum"), "{:?}", cluster.notes);
    cluster.spoils = |_| {};
    cluster.pass(Duration::from_secs(5));
    same(&cluster, first, away);
}

/// A lease is for the files of one checkpoint, in pieces: no other file of the leader is read for anybody, and nothing without a bound.
#[test]
fn a_pull_beyond_its_lease_is_refused() {
    fn spoil(envelope: &mut Envelope, change: fn(&mut u64, &mut u64, &mut u32)) {
        for copy in &mut envelope.copies {
            if let SnapshotBody::Pull { file, at, len } = &mut copy.body {
                change(file, at, len);
            }
        }
    }
    let spoils: [fn(&mut Envelope); 4] = [
        |it| spoil(it, |file, _, _| *file = FileId::new(FileKind::Journal, 1, 1).raw()),
        |it| spoil(it, |_, at, _| *at = u64::MAX / 2 + 1),
        |it| spoil(it, |_, _, len| *len = 0),
        |it| spoil(it, |_, _, len| *len = COPY_PIECE_BYTES_MAX + 1),
    ];
    let (mut cluster, first, away, node) = one_away(&[], 3, 80);
    let refused = |cluster: &TestCluster| cluster.nodes[&first].broker.status().copies_refused;
    cluster.start(away, node.disk, node.boots + 1);
    for (nth, spoils) in spoils.into_iter().enumerate() {
        let before = refused(&cluster);
        cluster.spoils = spoils;
        cluster.pass(Duration::from_secs(1));
        assert!(refused(&cluster) > before, "{nth}");
    }
    let before = refused(&cluster);
    cluster.spoils = |_| {};
    cluster.pass(Duration::from_secs(5));
    same(&cluster, first, away);
    assert_eq!(refused(&cluster), before);
}

/// Found at seeds 0x4c5dee and 0x4c5f36: the snapshot took the place of the repair, whose files stayed pinned and on the disk.
#[test]
fn a_snapshot_waits_until_a_repair_is_installed() {
    let (mut cluster, first, away, mut node) = one_away(&[], 40, 0);
    let segment =
        node.disk.files.iter_mut().rfind(|(file, bytes)| file.kind() == FileKind::Segment && bytes.len() > 10_000);
    segment.expect("it has records").1.flip(100);
    // No replica supplies the batch, so the repair needs a snapshot.
    cluster.spoils = |envelope| {
        for message in &mut envelope.copies {
            if let SnapshotBody::Repair(RepairMessage::Data { bytes, .. }) = &mut message.body {
                bytes.clear();
            }
        }
    };
    cluster.loses = |_, _, envelope| envelope.copies.iter().any(|copy| matches!(copy.body, SnapshotBody::Piece { .. }));
    cluster.start_again(away, node);
    cluster.pass(Duration::from_secs(2));
    // The mark of the repair stays on its way to the disk, while the replica falls far behind and is offered a snapshot.
    cluster.watch = Some(|_, _, seen| match seen {
        Seen::Event(Event::Installing { .. }) => Some("begins".to_owned()),
        Seen::Event(Event::Healed { .. }) => Some("healed".to_owned()),
        Seen::Event(Event::Installed { .. }) => Some("installed".to_owned()),
        _ => None,
    });
    cluster.slow = |command| matches!(command, DiskCommand::Write { file, .. } if file.kind() == FileKind::Journal);
    cluster.slow_on = Some(away);
    cluster.loses = |_, _, _| false;
    cluster.pass(Duration::from_secs(1));
    assert_eq!(cluster.log, ["begins"]);
    cluster.cut_off.insert(away);
    produce(&mut cluster, ConnId(2), 80);
    cluster.cut_off.clear();
    cluster.pass(Duration::from_secs(2));
    cluster.release_disk_commands();
    cluster.assert_files_accounted_for(away);
    assert_eq!(cluster.log, ["begins", "healed", "begins", "installed"]);
    same(&cluster, first, away);
}

/// It does not hear the commands one by one: all it has is the image that came of them.
#[test]
fn a_broker_that_copies_the_image_has_the_replicas_that_it_names_and_no_others() {
    let mut cluster =
        TestCluster::strict(3, |cluster| (cluster.settings.checkpoint_bytes, cluster.settings.window_bytes) = (1, 1));
    cluster.create_partition("gone", 3);
    let leader = cluster.leader_of(RaftGroupId::CONTROLLER);
    let [at, _] = others(leader);
    cluster.cut_off.insert(at);
    let conn = cluster.open(leader, 1);
    let topics = vec![DeleteTopicState { name: Some("gone".into()), ..DeleteTopicState::default() }];
    cluster.ask(leader, conn, 6, DeleteTopicsRequest { topics, timeout_ms: 500, ..DeleteTopicsRequest::default() });
    let new = cluster.create_partition("new", 3);
    cluster.pass(Duration::from_millis(500));
    cluster.cut_off.clear();
    cluster.pass(Duration::from_millis(500));
    assert_eq!(cluster.note_count(at, "installed a snapshot of the controller"), 1, "{:?}", cluster.notes);
    let groups: Vec<_> = cluster.nodes[&at].broker.status().groups.iter().map(|it| it.group).collect();
    assert_eq!(groups, [RaftGroupId::CONTROLLER, new]);
}
