//! Brokers whose state is outdated after an operator's mistake or a forced recovery.

use bytes::Bytes;
use tidelog_protocol::id::{DirectoryId, NodeId};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::batch::{Check, views};
use tidelog_protocol::time::Duration;

use super::recovery::{RECOVER, RESTART_EMPTY};
use super::support::{Fixture, assert_error};
use crate::support::disk::MemoryDisk;
use crate::support::members::promote;
use crate::support::requests::{batch, error_of};

/// A data directory and its boot counter.
type Copy = (MemoryDisk, u64);

impl Fixture {
    fn copy_running(&self, node: u32) -> Copy {
        let running = &self.cluster.nodes[&NodeId(node)];
        (running.disk.clone(), running.boots)
    }

    /// Copies a broker's directory between two of its incarnations.
    fn back_up(&mut self, node: u32) -> Copy {
        let stopped = self.stop([node]);
        let copy = (stopped[0].1.disk.clone(), stopped[0].1.boots);
        self.start(stopped);
        self.cluster.ready();
        self.pass(1_000);
        copy
    }

    fn start_on(&mut self, node: u32, (disk, boots): Copy) {
        self.cluster.first_seed += 100_000;
        self.cluster.start(NodeId(node), disk, boots + 1);
        self.cluster.settle();
    }

    fn kill(&mut self, node: u32) -> Copy {
        let stopped = self.cluster.stop(NodeId(node));
        self.cluster.lose(NodeId(node));
        (stopped.disk, stopped.boots)
    }

    fn try_write(&mut self, node: u32) -> ErrorCode {
        let conn = self.cluster.connect_to(NodeId(node));
        let response = self.cluster.produce(NodeId(node), conn, "t", batch(None, &["late"], 1));
        error_of(response.error_code)
    }

    /// Asserts that a broker's log, its readiness and the description of the members name a cause and the way out.
    #[track_caller]
    fn assert_reports(&mut self, node: u32, cause: &str) {
        self.until("the broker notices", |it| it.cluster.waiting_for(NodeId(node)).contains(cause));
        self.pass(1_000);
        let described = self.cluster.members().remove(node as usize - 1).problem;
        for text in [self.cluster.waiting_for(NodeId(node)), described] {
            assert!(text.contains(cause) && text.contains(&format!("tidelog cluster admit {node}")), "{text}");
        }
        assert!(self.cluster.note_count(NodeId(node), cause) > 0);
    }
}

#[test]
fn broker_on_a_retired_directory_acknowledges_nothing() {
    let mut fixture = Fixture::new(3, &[1], 2);
    let old = fixture.kill(1);
    let former = DirectoryId([1; 16]);
    fixture.cluster.directories.insert(NodeId(1), DirectoryId([9; 16]));
    fixture.start_on(1, (MemoryDisk::default(), 0));
    fixture.pass(3_000);
    assert_eq!(promote(&mut fixture.cluster, 1), Ok(()));
    fixture.pass(3_000);
    assert_error(&fixture.elect(RESTART_EMPTY), ErrorCode::None, "");
    fixture.kill(1);
    fixture.cluster.directories.insert(NodeId(1), former);
    fixture.start_on(1, old);
    fixture.pass(100);
    assert_eq!(fixture.try_write(1), ErrorCode::NotLeaderOrFollower);
    fixture.assert_reports(1, "was replaced by another one");
    assert!(fixture.image().is_fenced(NodeId(1)));
}

#[test]
fn older_copy_stops_although_all_brokers_have_restarted() {
    for extra_boots in [0, 5] {
        let mut fixture = Fixture::new(3, &[3], 2);
        let (disk, boots) = fixture.back_up(3);
        fixture.write(2);
        let [one, two, _] = [1, 2, 3].map(|node| fixture.kill(node));
        fixture.start_on(1, one);
        fixture.start_on(2, two);
        fixture.start_on(3, (disk, boots + extra_boots));
        fixture.pass(100);
        assert_eq!(fixture.try_write(3), ErrorCode::NotLeaderOrFollower);
        fixture.assert_reports(3, "is an older copy");
    }
}

#[test]
fn snapshot_of_a_running_broker_is_noticed_from_the_leaders_heartbeat() {
    let mut fixture = Fixture::new(3, &[1, 2, 3], 2);
    let copy = fixture.copy_running(3);
    fixture.write(2);
    fixture.pass(500);
    fixture.kill(3);
    fixture.start_on(3, copy);
    fixture.assert_reports(3, "is an older copy");
    fixture.write(1);
    let stopped = [1, 2, 3].map(|node| (node, fixture.kill(node)));
    stopped.into_iter().for_each(|(node, copy)| fixture.start_on(node, copy));
    fixture.assert_reports(3, "is an older copy");
}

#[test]
fn cluster_starts_from_one_backup_of_all_brokers() {
    let mut fixture = Fixture::new(3, &[1, 2, 3], 2);
    fixture.back_up(2);
    let backup = [1, 2, 3].map(|node| (node, fixture.kill(node)));
    for _ in 0..2 {
        backup.clone().into_iter().for_each(|(node, copy)| fixture.start_on(node, copy));
        fixture.cluster.ready();
        fixture.pass(2_000);
        assert_eq!(fixture.cluster.append("t", "after the backup"), 2);
        assert!(fixture.cluster.members().iter().all(|member| member.problem.is_empty()));
        (1..=3).for_each(|node| drop(fixture.kill(node)));
    }
}

#[test]
fn contradicting_logs_are_kept_and_not_served_until_one_is_stopped() {
    // If the first leader is lost, its two successors have the same term.
    for replicas in [[1, 2, 3], [2, 1, 3]] {
        let mut fixture = Fixture::new(3, &replicas, 1);
        let copy = fixture.copy_running(3);
        let two = fixture.kill(2);
        fixture.write(3);
        fixture.pass(500);
        let [one, _] = [1, 3].map(|node| fixture.kill(node));
        fixture.start_on(2, two);
        fixture.start_on(3, copy);
        assert_eq!(fixture.cluster.append("t", "after the restore"), 1);
        fixture.start_on(1, one);
        fixture.assert_reports(1, "has committed other entries than the leader");
        assert!(fixture.cluster.waiting_for(NodeId(1)).contains("t-0"), "{}", fixture.cluster.waiting_for(NodeId(1)));
        assert_eq!(fixture.replica(1).unwrap().next_offset.0, 4);
        let leader = fixture.cluster.topic_leader("t").0;
        assert_eq!(fixture.try_write(leader), ErrorCode::NotLeaderOrFollower);
        fixture.kill(1);
        fixture.pass(4_000);
        assert_eq!(fixture.cluster.append("t", "after the choice"), 2);
    }
}

#[test]
fn leader_that_lacks_committed_records_does_not_serve_in_silence() {
    let mut fixture = Fixture::new(3, &[2, 1, 3], 1);
    let copy = fixture.copy_running(3);
    let two = fixture.kill(2);
    fixture.write(3);
    fixture.pass(500);
    let [one, _] = [1, 3].map(|node| fixture.kill(node));
    fixture.start_on(2, two);
    fixture.start_on(3, copy);
    fixture.cluster.topic_leader("t");
    fixture.start_on(1, one);
    let is_restored = |it: &Fixture| it.replica(2).unwrap().next_offset.0 == 4;
    fixture.until("the records are restored or reported", |it| {
        is_restored(it) || it.cluster.waiting_for(NodeId(1)).contains("t-0")
    });
}

/// Lets two given-up brokers return together and accept a record. Returns the values that their leader sets aside.
fn write_to_given_up_brokers(is_recovered_twice: bool) -> Vec<Bytes> {
    let mut fixture = Fixture::new(7, &[4, 5, 1], 2);
    let lost = fixture.stop([4, 5]);
    assert_error(&fixture.elect(RECOVER), ErrorCode::None, "");
    if is_recovered_twice {
        fixture.pass(500);
        let survivor = fixture.stop([1]);
        assert_error(&fixture.elect(RESTART_EMPTY), ErrorCode::None, "");
        fixture.start(survivor);
    }
    fixture.pass(500);
    let others = [1, 2, 3, 6, 7].map(|node| (node, fixture.kill(node)));
    fixture.start(lost);
    // Without a majority of the members, they first wait for the other clocks.
    fixture.pass(500);
    fixture.until("they elect a leader", |it| it.leads(4) || it.leads(5));
    let leader = if fixture.leads(4) { 4 } else { 5 };
    assert_eq!(fixture.try_write(leader), ErrorCode::None);

    let mut others = others.into_iter().rev();
    let (node, copy) = others.next().unwrap();
    fixture.start_on(node, copy);
    fixture.pass(1_000);
    assert_eq!(fixture.try_write(leader), ErrorCode::NotLeaderOrFollower);
    others.for_each(|(node, copy)| fixture.start_on(node, copy));
    if is_recovered_twice {
        fixture.until("the replica is deleted", |it| it.cluster.note_count(NodeId(leader), "deleting the replica") > 0);
    } else {
        fixture.assert_ends_on(&[4, 5, 1]);
    }
    fixture.cluster.restart(NodeId(leader));
    fixture.pass(1_000);
    let files = &fixture.cluster.nodes[&NodeId(leader)].disk.files;
    let (id, file) = files.iter().find(|(id, _)| id.is_set_aside()).expect("a file has the records");
    assert_eq!(
        fixture.cluster.note_count(NodeId(leader), &format!("accepted later, which are now in the file {id}")),
        1
    );
    let batches = views(file.durable.clone().into(), Check::Crc).map(Result::unwrap);
    batches.flat_map(|it| it.records().unwrap()).map(|it| it.value.unwrap()).collect()
}

#[test]
fn given_up_brokers_stop_serving_when_any_broker_knows_of_the_recovery() {
    assert_eq!(write_to_given_up_brokers(false), ["late"]);
}

#[test]
fn brokers_that_missed_two_recoveries_set_their_records_aside() {
    assert_eq!(write_to_given_up_brokers(true).last().unwrap(), "late");
}

#[test]
fn copy_of_a_running_broker_is_noticed_after_a_restart_of_all_brokers() {
    let mut fixture = Fixture::empty(3, |cluster| cluster.settings.broker_session_timeout = Duration::from_secs(60));
    fixture.create("t", &[&[3]]);
    fixture.write(1);
    fixture.pass(1_000);
    let copy = fixture.copy_running(3);
    fixture.write(1);
    fixture.pass(30_000);
    let [one, two, _] = [1, 2, 3].map(|node| fixture.kill(node));
    [(1, one), (2, two), (3, copy)].into_iter().for_each(|(node, copy)| fixture.start_on(node, copy));
    fixture.assert_reports(3, "is an older copy");
}

#[test]
fn idle_cluster_stops_marking_its_progress() {
    let mut fixture = Fixture::new(3, &[1, 2, 3], 1);
    fixture.pass(6_000);
    let applied = fixture.image().applied();
    fixture.pass(6_000);
    assert_eq!(fixture.image().applied(), applied);
    fixture.write(1);
    fixture.pass(3_000);
    assert!(fixture.image().applied() > applied);
}

#[test]
fn clone_that_runs_beside_its_original_is_reported() {
    let mut fixture = Fixture::new(3, &[1, 2], 1);
    let copy = fixture.copy_running(3);
    let mut other = fixture.cluster.stop(NodeId(3));
    fixture.start_on(3, copy);
    let is_reported = |fixture: &mut Fixture| fixture.cluster.members()[2].problem.contains("two processes run as");
    fixture.pass(1_000);
    assert!(!is_reported(&mut fixture), "a restart is no clone");
    for _ in 0..6 {
        other = fixture.cluster.nodes.insert(NodeId(3), other).unwrap();
        fixture.pass(400);
    }
    assert!(is_reported(&mut fixture));
    assert_eq!(fixture.cluster.note_count(NodeId(1), "two processes run as node 3"), 1);
    fixture.until("the report ends with the second process", |it| !is_reported(it));
}
