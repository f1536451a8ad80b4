//! Damage to the only replica of a partition is reported until the operator deletes the damaged data.

use tidelog_protocol::id::FileKind;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::DescribeLogDirsRequest;
use tidelog_protocol::time::Duration;

use super::support::*;
use crate::support::disk::MemoryDisk;
use crate::support::requests::body_of;
use crate::support::test_cluster::TestCluster;

/// Returns where the damage of `t` ends according to DescribeLogDirs, and checks that the gauge agrees.
#[track_caller]
fn damage(cluster: &mut TestCluster) -> Option<i64> {
    let conn = cluster.connect_to(ONE);
    let response = cluster.ask(ONE, conn, 4, DescribeLogDirsRequest { topics: None });
    let response = body_of!(DescribeLogDirs, response);
    let failed = response.results.iter().find(|it| it.error_code == ErrorCode::KafkaStorageError.code());
    assert_eq!(cluster.metrics(ONE).damaged, u64::from(failed.is_some()));
    failed.map(|it| it.topics[0].partitions[0].offset_lag)
}

fn with_records(configs: &[(&str, &str)]) -> TestCluster {
    let mut cluster = with_topic(1, configs, |settings| {
        settings.checkpoint_bytes = 1;
        settings.retention_look_every = Duration::from_secs(1_000);
        settings.tail_bytes = 0;
    });
    write(&mut cluster, "t", 11);
    cluster.pass(Duration::from_secs(1));
    cluster
}

#[test]
fn damaged_records_are_reported_until_they_are_deleted() {
    let harms: [fn(&mut Vec<u8>) -> bool; 3] = [
        |_| false,
        |file| {
            file.truncate(5);
            true
        },
        |file| {
            file[20] ^= 1;
            true
        },
    ];
    let targets = [(FileKind::Segment, 1, 6), (FileKind::Segment, 3, 11)];
    for (keeps, (kind, nth, end)) in harms.into_iter().flat_map(|harm| targets.map(|target| (harm, target))) {
        let mut cluster = with_records(&[]);
        let file = cluster.files(ONE, kind)[nth];
        cluster.restart_after(ONE, |disk| disk.files.retain(|id, content| *id != file || keeps(content)));
        cluster.pass(Duration::from_secs(1));
        write(&mut cluster, "t", 1);
        assert_eq!(damage(&mut cluster), Some(end), "{file}");
        delete_records(&mut cluster, end - 1);
        assert_eq!(damage(&mut cluster), Some(end), "{file}");
        delete_records(&mut cluster, end);
        for _ in 0..2 {
            assert_eq!(damage(&mut cluster), None, "{file}");
            let conn = cluster.connect_to(ONE);
            assert_eq!(cluster.fetch(ONE, conn, "t", end, 0).error_code, 0, "{file}");
            cluster.assert_files_accounted_for(ONE);
            cluster.restart(ONE);
            cluster.pass(Duration::from_secs(1));
        }
    }
}

#[test]
fn sole_replica_rebuilds_a_damaged_index() {
    let mut cluster = with_records(&[]);
    let file = cluster.files(ONE, FileKind::SegmentIndex)[1];
    cluster.restart_after(ONE, |disk| drop(disk.files.remove(&file)));
    cluster.assert_files_accounted_for(ONE);
    assert_eq!(damage(&mut cluster), None);
    assert_eq!(cluster.note_count(ONE, "is missing): rebuilding it from its segment"), 1);
}

#[test]
fn corruption_is_found_again_right_after_a_restart_unless_the_file_was_restored() {
    let mut cluster = with_records(&[]);
    let file = cluster.files(ONE, FileKind::Segment)[2];
    let flip = |disk: &mut MemoryDisk| disk.files.get_mut(&file).expect("the file exists").flip(100);
    cluster.restart_after(ONE, flip);
    assert_eq!(damage(&mut cluster), None, "the scrub has not read the file yet");
    cluster.pass(Duration::from_secs(1));
    cluster.restart_after(ONE, |_| {});
    assert_eq!(damage(&mut cluster), Some(9));
    cluster.restart_after(ONE, flip);
    cluster.assert_files_accounted_for(ONE);
    assert_eq!(damage(&mut cluster), None);
}

#[test]
fn damaged_records_of_a_compacted_topic_can_be_deleted_and_no_others() {
    let mut cluster = with_records(&[("cleanup.policy", "compact")]);
    let file = cluster.files(ONE, FileKind::Segment)[0];
    cluster.restart_after(ONE, |disk| drop(disk.files.remove(&file)));
    cluster.ready();
    let end = damage(&mut cluster).expect("the start finds the damage");
    write(&mut cluster, "t", 1);
    let conn = cluster.connect_to(ONE);
    let response = body_of!(DeleteRecords, cluster.ask(ONE, conn, 2, start_at(end + 1)));
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::PolicyViolation.code());
    delete_records(&mut cluster, end);
    assert_eq!(damage(&mut cluster), None);
}

#[test]
fn lost_state_file_is_reported_until_the_topic_is_deleted() {
    let mut cluster = with_records(&[]);
    let file = *cluster.files(ONE, FileKind::State).last().expect("the partition has a checkpoint");
    cluster.restart_after(ONE, |disk| drop(disk.files.remove(&file)));
    cluster.pass(Duration::from_secs(1));
    assert_eq!(damage(&mut cluster), Some(-1));
    delete(&mut cluster, "t");
    assert_eq!(damage(&mut cluster), None);
    cluster.assert_files_accounted_for(ONE);
}
