//! The scrub keeps its position across restarts, repeats its passes, and reports their age.

use tidelog_broker::disk::DiskCommand;
use tidelog_protocol::id::{FileId, FileKind};
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::Duration;

use super::support::*;
use crate::support::disk::MemoryDisk;
use crate::support::test_cluster::TestCluster;

const DAY_SECONDS: u64 = 24 * 60 * 60;

fn progress_file() -> FileId {
    FileId::new(FileKind::State, 0, 1)
}

/// Starts a broker with two topics of 11 KB each, whose scrub takes about 24 seconds after a restart.
fn slow_scrub_at(level: FeatureLevel) -> TestCluster {
    let mut cluster = TestCluster::empty(1);
    cluster.newest.insert(ONE, level);
    cluster.settings.checkpoint_bytes = 1;
    cluster.settings.segment_bytes_max = 2_500;
    cluster.start_all();
    for topic in ["t", "u"] {
        create(&mut cluster, topic, &[1], &[]);
        write(&mut cluster, topic, 11);
        pass(&mut cluster, 1);
    }
    cluster.settings.scrub_bytes_per_second = Some(1_000);
    cluster
}

fn slow_scrub() -> TestCluster {
    slow_scrub_at(FeatureLevel::NEWEST)
}

fn pass(cluster: &mut TestCluster, seconds: u64) {
    cluster.pass(Duration::from_secs(seconds));
}

/// Restarts the broker after a power loss, and lets it run.
fn run(cluster: &mut TestCluster, seconds: u64) {
    cluster.lose_power(ONE);
    pass(cluster, seconds);
}

/// Flips a bit in one of the 12 segments.
fn corrupt(cluster: &mut TestCluster, nth: usize) {
    let file = cluster.files(ONE, FileKind::Segment)[nth];
    cluster.disk(ONE).files.get_mut(&file).expect("the file exists").flip(100);
}

fn damaged(cluster: &TestCluster) -> u64 {
    cluster.metrics(ONE).damaged
}

fn age_seconds(cluster: &TestCluster) -> u64 {
    cluster.metrics(ONE).scrub_age.as_millis() / 1_000
}

#[test]
fn broker_that_restarts_often_reaches_its_last_segment() {
    let mut cluster = slow_scrub();
    corrupt(&mut cluster, 11);
    for _ in 0..3 {
        run(&mut cluster, 6);
        assert_eq!(damaged(&cluster), 0);
    }
    assert_eq!(age_seconds(&cluster), 17, "the age includes earlier incarnations");
    let found = (0..3).any(|_| {
        run(&mut cluster, 6);
        damaged(&cluster) == 1
    });
    assert!(found);
}

#[test]
fn resumed_pass_is_followed_by_the_files_before_its_position() {
    let mut cluster = slow_scrub();
    run(&mut cluster, 16);
    corrupt(&mut cluster, 0);
    corrupt(&mut cluster, 6);
    run(&mut cluster, 6);
    assert_eq!((damaged(&cluster), age_seconds(&cluster)), (0, 21));
    pass(&mut cluster, 20);
    assert_eq!(damaged(&cluster), 2);
    assert!(age_seconds(&cluster) < 20);
    // Files with a marker come first, wherever the position is.
    run(&mut cluster, 0);
    assert_eq!(damaged(&cluster), 2);
}

#[test]
fn pass_repeats_after_a_day_and_resets_the_age() {
    let mut cluster = slow_scrub();
    cluster.settings.scrub_bytes_per_second = Some(1 << 30);
    run(&mut cluster, 1);
    corrupt(&mut cluster, 3);
    pass(&mut cluster, 6);
    assert!(!cluster.disk(ONE).files.contains_key(&progress_file()), "a short pass stores nothing");
    cluster.now.mono = cluster.now.mono + Duration::from_secs(DAY_SECONDS - 10);
    cluster.now.wall.0 += (DAY_SECONDS as i64 - 10) * 1_000;
    pass(&mut cluster, 1);
    assert_eq!((damaged(&cluster), age_seconds(&cluster)), (0, DAY_SECONDS - 3));
    pass(&mut cluster, 3);
    assert_eq!((damaged(&cluster), age_seconds(&cluster)), (1, 0));
}

#[test]
fn damaged_position_restarts_the_pass() {
    let harms: [fn(&mut MemoryDisk); 3] = [
        |disk| disk.files.get_mut(&progress_file()).expect("the file exists").flip(5),
        |disk| drop(disk.run(&DiskCommand::Truncate { file: progress_file(), len: 3 })),
        |disk| disk.unreadable.extend([(progress_file(), 0)]),
    ];
    for harm in harms {
        let mut cluster = slow_scrub();
        run(&mut cluster, 6);
        corrupt(&mut cluster, 0);
        harm(cluster.disk(ONE));
        run(&mut cluster, 6);
        assert_eq!((damaged(&cluster), age_seconds(&cluster)), (1, 5));
        run(&mut cluster, 1);
        assert_eq!(age_seconds(&cluster), 6, "the file is valid again");
    }
}

#[test]
fn scrub_continues_on_a_full_disk() {
    let mut cluster = slow_scrub();
    corrupt(&mut cluster, 3);
    run(&mut cluster, 1);
    cluster.disk(ONE).full = true;
    pass(&mut cluster, 9);
    assert_eq!(damaged(&cluster), 1);
    cluster.disk(ONE).full = false;
    pass(&mut cluster, 6);
    let node = &cluster.nodes[&ONE];
    assert!(node.disk.files.contains_key(&progress_file()));
    assert!(node.broker.inspect().audit(|_| None).files.contains(&progress_file()));
}

#[test]
fn position_is_not_stored_below_its_feature_level() {
    let mut cluster = slow_scrub_at(FeatureLevel::SHARE_GROUPS);
    run(&mut cluster, 6);
    assert!(!cluster.disk(ONE).files.contains_key(&progress_file()));
}
