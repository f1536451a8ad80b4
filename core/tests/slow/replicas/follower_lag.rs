//! A leader mutes producers so that an in-sync follower stays in the in-memory window, but only for a bounded time.

use tidelog_protocol::id::ConnId;

use super::support::*;
use crate::support::requests::batch;
use crate::support::test_cluster::TestCluster;

const WINDOW_BYTES: u64 = 16_000;

/// A producer to broker 1 that sends batches of about 1 KB, unless it is muted. Broker 3 has a stalled journal.
struct Fixture {
    cluster: TestCluster,
    conn: ConnId,
}

impl Fixture {
    fn new() -> Self {
        let mut cluster = with_topic(3, &[], |settings| {
            (settings.window_bytes, settings.unwritten_bytes_max) = (WINDOW_BYTES, u64::MAX);
        });
        create(&mut cluster, "u", &[1, 2, 3], &[]);
        create(&mut cluster, "followed", &[2, 1], &[]);
        ticks(&mut cluster, 4);
        let conn = cluster.open(ONE, 1_000_000);
        (cluster.slow, cluster.slow_on) = (writes_journal, Some(THREE));
        Self { cluster, conn }
    }

    fn is_muted(&self) -> bool {
        self.cluster.muted.contains(&(ONE, self.conn))
    }

    /// Sends up to `count` batches, and returns how many were sent before the connection was muted.
    fn produce(&mut self, topic: &str, count: u32) -> u32 {
        for sent in 0..count {
            if self.is_muted() {
                return sent;
            }
            let records = batch(None, &[&"x".repeat(900)], 1);
            assert_eq!(self.cluster.produce(ONE, self.conn, topic, records).error_code, 0);
        }
        count
    }

    /// Produces for `total` ticks, while broker 3 writes only in every `period`th. Returns the number of muted ticks.
    fn run(&mut self, batches_per_tick: u32, period: u32, total: u32) -> u32 {
        let mut muted = 0;
        for tick in 1..=total {
            self.produce("t", batches_per_tick);
            muted += u32::from(self.is_muted());
            ticks(&mut self.cluster, 1);
            if tick % period == 0 {
                self.cluster.release_disk_commands();
                self.cluster.slow = writes_journal;
            }
        }
        muted
    }

    fn catch_up(&mut self) {
        self.cluster.cut_off.clear();
        self.cluster.release_disk_commands();
        until(&mut self.cluster, |cluster| is_level(cluster, THREE, "t"));
    }

    fn times_ignored(&self) -> u32 {
        self.cluster.mark_count(ONE, "slow-follower-ignored")
    }

    fn snapshots(&self) -> u32 {
        self.cluster.mark_count(THREE, "snapshot-installed")
    }
}

#[test]
fn lag_is_summed_over_partitions_and_mutes_until_the_follower_catches_up() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.produce("t", 5), 5);
    assert_eq!(fixture.produce("u", 100), 4, "eight batches exceed half the window, and the ninth is still served");
    assert_eq!(fixture.cluster.mark_count(ONE, "follower-awaited"), 1);
    fixture.cluster.release_disk_commands();
    assert!(!fixture.is_muted());
}

#[test]
fn entries_for_an_in_sync_follower_are_kept_when_other_partitions_fill_the_window() {
    let mut fixture = Fixture::new();
    fixture.cluster.cut_off.insert(THREE);
    assert_eq!(fixture.produce("t", 100), 9);
    (0..30).for_each(|_| put(&mut fixture.cluster, TWO, "followed", 1_000));
    fixture.catch_up();
    assert_eq!(fixture.snapshots(), 0);
}

#[test]
fn moderately_slow_follower_sets_the_pace() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.run(2, 8, 64), 32);
    fixture.catch_up();
    assert_eq!((fixture.times_ignored(), fixture.snapshots()), (0, 0));
}

#[test]
fn very_slow_follower_is_ignored_although_each_wait_is_short() {
    let mut fixture = Fixture::new();
    let muted = fixture.run(5, 6, 30);
    assert!(muted <= 2 * fixture.cluster.settings.election_ticks_max, "muted for {muted} ticks");
    assert_eq!(fixture.times_ignored(), 1);
}

#[test]
fn stalled_or_partitioned_follower_delays_producers_by_one_election_timeout() {
    for partitioned in [false, true] {
        let mut fixture = Fixture::new();
        fixture.cluster.cut_off.extend(partitioned.then_some(THREE));
        assert_eq!(fixture.run(3, u32::MAX, 30), fixture.cluster.settings.election_ticks_max);
        assert_eq!(fixture.cluster.note_count(ONE, "broker 3 replicates too slowly"), 1);
        fixture.catch_up();
        assert!(!partitioned || fixture.snapshots() > 0);
    }
}

#[test]
fn closed_connection_to_the_follower_unmutes_at_once() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.produce("t", 100), 9);
    fixture.cluster.stop(THREE);
    fixture.cluster.lose(THREE);
    fixture.cluster.settle();
    assert_eq!(fixture.produce("t", 30), 30);
}

#[test]
fn deleting_the_topic_unmutes() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.produce("t", 100), 9);
    delete(&mut fixture.cluster, "t");
    assert!(!fixture.is_muted());
}

#[test]
fn follower_is_ignored_for_a_while_when_its_lag_exceeds_the_memory_limit() {
    let mut fixture = Fixture::new();
    // Each new connection is served one request before it is muted.
    (0..30).for_each(|_| put(&mut fixture.cluster, ONE, "t", 1_000));
    let leader = status(&fixture.cluster, ONE, "t");
    assert!((leader.last.0 - leader.first.0) * 1_000 < WINDOW_BYTES && fixture.cluster.muted.is_empty());
    assert_eq!(fixture.times_ignored(), 1);

    fixture.catch_up();
    let ignored_ticks = 30 * fixture.cluster.settings.election_ticks_max;
    ticks(&mut fixture.cluster, ignored_ticks);
    fixture.cluster.slow = writes_journal;
    assert_eq!(fixture.produce("t", 100), 9);
}
