//! Large batches stay in the journal's bulk files. They must read like any others, and their space must be freed.

use bytes::Bytes;
use tidelog_broker::coverage;
use tidelog_broker::disk::{DiskCommand, DiskError};
use tidelog_broker::effect::{Effect, Input};
use tidelog_protocol::id::{FileId, FileKind, NodeId};
use tidelog_protocol::kafka::batch::{Builder, Check, views};
use tidelog_protocol::kafka::messages::{FeatureUpdateKey, UpdateFeaturesRequest};
use tidelog_protocol::level::{FEATURE, FeatureLevel};
use tidelog_protocol::time::{Duration, Timestamp};

use super::support::*;
use crate::support::test_cluster::{Seen, TestCluster};

const LARGE: usize = 16_000;
const SMALL: usize = 100;
/// A batch with a value of this size is large only in a busy partition.
const MEDIUM: usize = 1_000;

/// Returns the batch that a test writes to a topic at an offset.
type BatchAt = fn(&str, i64) -> Bytes;

/// Starts brokers with the topics `t` and `u`. They cache no batches, so every fetch reads files.
fn start_with(nodes: u32, prepare: impl FnOnce(&mut TestCluster)) -> TestCluster {
    let mut cluster = TestCluster::strict(nodes, |cluster| {
        cluster.settings.bulk_batch_bytes_min = Some(4_096);
        (cluster.settings.tail_bytes, cluster.settings.segment_bytes_max) = (0, 200_000);
        prepare(cluster);
    });
    for topic in ["t", "u"] {
        create(&mut cluster, topic, &[1, 2, 3][..nodes as usize], &[]);
    }
    cluster
}

fn start_at_level(nodes: u32, level: FeatureLevel) -> TestCluster {
    start_with(nodes, |cluster| _ = cluster.newest.insert(ONE, level))
}

/// Starts one broker with a lower minimum for busy partitions. It counts their shares in windows of 32 KiB, so a
/// partition is busy with three of 31 medium batches. Its ticks are so short that no window fills up in twenty.
fn start_with_busy_minimum() -> TestCluster {
    start_with(1, |cluster| {
        cluster.settings.bulk_busy_batch_bytes_min = Some(512);
        cluster.settings.tick = Duration::from_millis(5);
    })
}

const EVEN: [&str; 16] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n", "o", "p"];

/// Starts a broker for which the tests' rate is high enough to scatter medium batches, with the topics `EVEN`.
fn start_scattering(configs: &[(&str, &str)]) -> TestCluster {
    let mut cluster = start_with(1, |cluster| cluster.settings.bulk_busy_batch_bytes_min = Some(512));
    EVEN.iter().for_each(|topic| create(&mut cluster, topic, &[1], configs));
    produce_batches(&mut cluster, &EVEN, 10, medium_batch_at);
    cluster
}

fn start(nodes: u32) -> TestCluster {
    start_at_level(nodes, FeatureLevel::NEWEST)
}

/// Returns the batch of one record for this offset. Every fourth is small.
fn batch_at(topic: &str, offset: i64) -> Bytes {
    batch_with_value_len(topic, offset, if offset % 4 == 3 { SMALL } else { LARGE })
}

fn medium_batch_at(topic: &str, offset: i64) -> Bytes {
    batch_with_value_len(topic, offset, MEDIUM)
}

fn batch_with_value_len(topic: &str, offset: i64, len: usize) -> Bytes {
    let value: Vec<u8> = format!("{topic}{offset} ").bytes().cycle().take(len).collect();
    let mut builder = Builder::new();
    builder.push(Timestamp(1), Some(b"k"), Some(&value), &[]);
    builder.build()
}

/// Appends `count` batches to each topic in turn, and returns their total size.
fn produce(cluster: &mut TestCluster, topics: &[&str], count: usize) -> usize {
    produce_batches(cluster, topics, count, batch_at)
}

fn produce_batches(cluster: &mut TestCluster, topics: &[&str], count: usize, batch_at: BatchAt) -> usize {
    let conn = cluster.connect_to(ONE);
    let mut bytes = 0;
    for topic in topics.iter().cycle().take(count * topics.len()) {
        let batch = batch_at(topic, status(cluster, ONE, topic).next_offset.0);
        bytes += batch.len();
        assert_eq!(cluster.produce(ONE, conn, topic, batch).error_code, 0);
        cluster.pass(Duration::from_millis(5));
    }
    bytes
}

#[track_caller]
fn assert_reads(cluster: &mut TestCluster, topic: &str, count: i64) {
    assert_reads_batches(cluster, topic, count, batch_at);
}

#[track_caller]
fn assert_reads_batches(cluster: &mut TestCluster, topic: &str, count: i64, batch_at: BatchAt) {
    until(cluster, |cluster| status(cluster, ONE, topic).serving);
    let (conn, mut next) = (cluster.connect_to(ONE), 0);
    while next < count {
        let fetched = cluster.fetch(ONE, conn, topic, next, 0);
        assert_eq!((fetched.error_code, fetched.high_watermark), (0, count), "at {next}");
        for view in views(fetched.records.unwrap().to_bytes(), Check::Crc).map(Result::unwrap) {
            assert!(view.base_offset().0 == next && view.leader_epoch() > 0, "{:?}", view.header());
            assert!(view.bytes()[16..] == batch_at(topic, next)[16..], "the batch at {next} differs");
            next += 1;
        }
    }
}

fn bulk_files(cluster: &TestCluster, node: NodeId) -> Vec<FileId> {
    cluster.files(node, FileKind::Journal).into_iter().filter(|file| file.is_bulk()).collect()
}

/// Waits until the first broker is idle, and returns the space that its bulk files take.
fn bulk_bytes_when_idle(cluster: &mut TestCluster) -> usize {
    cluster.pass(Duration::from_secs(4));
    bulk_files(cluster, ONE).iter().map(|file| cluster.nodes[&ONE].disk.files[file].allocated()).sum()
}

/// Waits until the first broker is idle, and returns the size of its recorded writes to segment files.
fn copied_bytes_when_idle(cluster: &mut TestCluster) -> usize {
    cluster.pass(Duration::from_secs(2));
    copied_bytes_when_busy(cluster)
}

/// Like [`copied_bytes_when_idle`], but waits only for the next flush.
fn copied_bytes_when_busy(cluster: &mut TestCluster) -> usize {
    ticks(cluster, 2);
    let copies = cluster.disk(ONE).writes.iter().filter(|write| write.file.kind() == FileKind::Segment);
    copies.map(|write| write.len as usize).sum()
}

fn has_written_bulk_file(cluster: &TestCluster) -> bool {
    cluster.nodes[&ONE].disk.writes.iter().any(|write| write.file.is_bulk())
}

fn fill_disk(cluster: &mut TestCluster) {
    cluster.disk(ONE).size = Some(cluster.disk(ONE).taken());
}

#[test]
fn large_batches_are_written_once() {
    let mut cluster = start(1);
    cluster.disk(ONE).writes.clear();
    let produced = produce(&mut cluster, &["t", "u"], 200) as u64;
    cluster.assert_files_accounted_for(ONE);
    let written: u64 = cluster.disk(ONE).writes.iter().map(|write| write.len).sum();
    // With these small files and batches, padding and checkpoints add about a tenth.
    assert!(written < produced * 12 / 10, "{written} bytes were written for {produced}");
    assert_reads(&mut cluster, "t", 200);
}

#[test]
fn small_batches_create_no_bulk_file() {
    let mut cluster = start(1);
    write(&mut cluster, "t", 200);
    assert!(!cluster.disk(ONE).writes.iter().any(|write| write.file.is_bulk()));
}

#[test]
fn medium_batches_of_a_busy_partition_are_not_copied() {
    let mut cluster = start_with_busy_minimum();
    // The partition becomes busy, and the journal switches to bulk files.
    produce_batches(&mut cluster, &["t"], 100, medium_batch_at);
    cluster.disk(ONE).writes.clear();
    // One batch in twenty does not make `u` busy.
    let mut topics = ["t"; 20];
    topics[0] = "u";
    let quiet_bytes = produce_batches(&mut cluster, &topics, 8, medium_batch_at) / topics.len();
    let copied = copied_bytes_when_idle(&mut cluster);
    assert!((quiet_bytes..2 * quiet_bytes).contains(&copied), "{copied} bytes were copied, and u has {quiet_bytes}");
    assert_reads_batches(&mut cluster, "t", 100 + 19 * 8, medium_batch_at);
    assert_reads_batches(&mut cluster, "u", 8, medium_batch_at);
}

#[test]
fn medium_batches_are_copied_when_many_partitions_share_a_low_rate() {
    let mut cluster = start_with_busy_minimum();
    for topic in EVEN {
        create(&mut cluster, topic, &[1], &[]);
    }
    let produced = produce_batches(&mut cluster, &EVEN, 10, medium_batch_at);
    let copied = copied_bytes_when_idle(&mut cluster);
    assert!(copied >= produced, "{copied} of {produced} bytes were copied");
    assert!(!has_written_bulk_file(&cluster));
    assert_reads_batches(&mut cluster, EVEN[0], 10, medium_batch_at);
}

#[test]
fn medium_batches_of_many_partitions_are_written_once_at_a_high_rate() {
    let mut cluster = start_scattering(&[]);
    let copied_before = copied_bytes_when_busy(&mut cluster);
    produce_batches(&mut cluster, &EVEN, 20, medium_batch_at);
    assert_eq!(copied_bytes_when_idle(&mut cluster), copied_before);
    let segments = cluster.files(ONE, FileKind::SegmentIndex).len();
    assert!((EVEN.len()..4 * EVEN.len()).contains(&segments), "{segments} segments ended for the size of their maps");
    cluster.lose_power(ONE);
    assert_reads_batches(&mut cluster, EVEN[5], 30, medium_batch_at);
}

#[test]
fn medium_batches_of_compacted_topics_are_not_scattered() {
    let mut cluster = start_scattering(&[("cleanup.policy", "compact")]);
    let copied_before = copied_bytes_when_busy(&mut cluster);
    let produced = produce_batches(&mut cluster, &EVEN, 5, medium_batch_at);
    assert!(copied_bytes_when_idle(&mut cluster) >= copied_before + produced);
}

#[test]
fn many_small_holes_wait_while_their_file_may_become_empty() {
    for empties in [true, false] {
        let mut cluster = start_with(1, |cluster| cluster.settings.bulk_batch_bytes_min = Some(512));
        let produced = produce_batches(&mut cluster, &["t", "u", "t"], 100, medium_batch_at);
        let before = bulk_bytes_when_idle(&mut cluster);
        delete_records(&mut cluster, 200);
        cluster.pass(Duration::from_millis(1_500));
        assert!(cluster.mark_count(ONE, "reclaim-postponed") > 0);
        if empties {
            delete(&mut cluster, "u");
        }
        let left = bulk_bytes_when_idle(&mut cluster);
        assert!(if empties { left == 0 } else { left < before - produced / 3 }, "{left} of {before} bytes are left");
    }
}

#[test]
fn medium_batches_of_a_busy_partition_survive_power_loss() {
    let mut cluster = start_with_busy_minimum();
    for round in 1..=3 {
        cluster.disk(ONE).writes.clear();
        produce_batches(&mut cluster, &["t"], 100, medium_batch_at);
        assert!(has_written_bulk_file(&cluster), "in round {round}");
        cluster.lose_power(ONE);
        assert_reads_batches(&mut cluster, "t", round * 100, medium_batch_at);
    }
    // The journal releases the bulk files, so the next start finds their batches only through the extent maps.
    cluster.assert_files_accounted_for(ONE);
    cluster.lose_power(ONE);
    assert_reads_batches(&mut cluster, "t", 300, medium_batch_at);
}

#[test]
fn small_writes_leave_bulk_files_before_the_interval_ends() {
    let mut cluster = start(1);
    produce(&mut cluster, &["t"], 40);
    for (count, is_bulk) in [(200, true), (100, false)] {
        write(&mut cluster, "u", count);
        let mut journal = cluster.disk(ONE).writes.iter().filter(|write| write.file.kind() == FileKind::Journal);
        assert_eq!(journal.next_back().unwrap().file.is_bulk(), is_bulk);
    }
}

#[test]
fn batches_survive_power_loss_and_turning_bulk_files_off() {
    let mut cluster = start(1);
    for round in 1..=8 {
        produce(&mut cluster, &["t", "u"], 11);
        cluster.settings.bulk_batch_bytes_min = Some(if round % 3 == 0 { 0 } else { 4_096 });
        cluster.lose_power(ONE);
        assert_reads(&mut cluster, "t", round * 11);
        assert_reads(&mut cluster, "u", round * 11);
    }
    cluster.assert_files_accounted_for(ONE);
}

#[test]
fn bulk_files_wait_for_the_feature_level() {
    let mut cluster = start_at_level(1, FeatureLevel::SECURITY);
    cluster.newest.clear();
    cluster.restart(ONE);
    cluster.ready();
    produce(&mut cluster, &["t"], 20);
    assert_eq!(bulk_files(&cluster, ONE), []);
    let update = FeatureUpdateKey { feature: FEATURE.into(), max_version_level: 8, ..FeatureUpdateKey::default() };
    let request = UpdateFeaturesRequest { timeout_ms: 5_000, feature_updates: vec![update], validate_only: false };
    let conn = cluster.connect_to(ONE);
    cluster.ask(ONE, conn, 2, request);
    cluster.pass(Duration::from_secs(2));
    produce(&mut cluster, &["t"], 20);
    assert_ne!(bulk_files(&cluster, ONE), []);
    assert_reads(&mut cluster, "t", 40);
}

#[test]
fn deletion_frees_a_full_disk_and_keeps_the_other_topic() {
    let deletions: [fn(&mut TestCluster); 2] = [|it| delete(it, "t"), |it| delete_records(it, 100)];
    for (deletion, restart) in deletions.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut cluster = start(1);
        let produced = produce(&mut cluster, &["t", "u"], 100);
        fill_disk(&mut cluster);
        if restart {
            cluster.lose_power(ONE);
            cluster.ready();
        }
        deletion(&mut cluster);
        let left = bulk_bytes_when_idle(&mut cluster);
        assert!(left < produced * 6 / 10, "{left} of {produced} bytes are left");
        produce(&mut cluster, &["u"], 20);
        assert_reads(&mut cluster, "u", 120);
        delete(&mut cluster, "u");
        assert_eq!(bulk_bytes_when_idle(&mut cluster), 0);
    }
}

#[test]
fn deletion_frees_a_disk_on_which_a_producer_took_the_last_space() {
    // All batches of `t` are in bulk files that the journal still uses. The disk fills up at various points of a file.
    for count in 6..14 {
        let mut cluster = start(1);
        (cluster.settings.checkpoint_bytes, cluster.settings.journal_files_target) = (1 << 20, 6);
        cluster.restart(ONE);
        cluster.pass(Duration::from_secs(2));
        produce(&mut cluster, &["u"], 2);
        for topic in ["t", "t", "u"].repeat(count) {
            put(&mut cluster, ONE, topic, LARGE);
        }
        fill_disk(&mut cluster);
        for _ in 0..100 {
            put(&mut cluster, ONE, "u", 9_000);
            ticks(&mut cluster, 1);
        }
        let released = cluster.nodes[&ONE].broker.inspect().released_bulk_files();
        assert_eq!(released, bulk_files(&cluster, ONE), "the reserve makes space for the checkpoints");
        fill_disk(&mut cluster);
        let conn = cluster.connect_to(ONE);
        assert!((0..50).any(|_| cluster.produce(ONE, conn, "u", batch_at("u", 0)).error_code != 0), "the disk is full");
        delete_records(&mut cluster, 2 * count as i64);
        bulk_bytes_when_idle(&mut cluster);
        assert_eq!(cluster.produce(ONE, conn, "u", batch_at("u", 0)).error_code, 0, "after {count} rounds");
    }
}

#[test]
fn failed_hole_punching_is_logged_once_and_retried() {
    let mut cluster = start(1);
    let produced = produce(&mut cluster, &["t", "u"], 60);
    bulk_bytes_when_idle(&mut cluster);
    cluster.slow = |command| matches!(command, DiskCommand::Discard { .. });
    delete(&mut cluster, "t");
    for _ in 0..30 {
        until(&mut cluster, |cluster| !cluster.kept.is_empty());
        let (node, op, _) = cluster.kept.remove(0);
        cluster.inputs.push_back((node, Input::DiskDone { op, result: Err(DiskError::Io("medium error".into())) }));
        cluster.settle();
    }
    assert_eq!(cluster.note_count(ONE, "failed to free unused disk space"), 1);
    cluster.release_disk_commands();
    assert!(bulk_bytes_when_idle(&mut cluster) < produced * 6 / 10);
    assert_reads(&mut cluster, "u", 60);
}

#[test]
fn journal_leaves_a_bulk_file_that_took_the_last_space() {
    let mut cluster = start(1);
    cluster.pass(Duration::from_secs(2));
    let space = 2 * cluster.settings.journal_file_bytes as usize + 24_000;
    cluster.disk(ONE).size = Some(cluster.disk(ONE).taken() + space);
    for _ in 0..2 {
        put(&mut cluster, ONE, "t", 9_000);
    }
    assert!(cluster.disk(ONE).writes.iter().any(|write| write.file.is_bulk()));
    delete(&mut cluster, "t");
    assert_eq!(bulk_bytes_when_idle(&mut cluster), 0);
    write(&mut cluster, "u", 5);
}

#[test]
fn start_on_a_full_disk_moves_no_batch_from_a_bulk_file_to_a_spare() {
    let mut cluster = start(1);
    cluster.pass(Duration::from_secs(2));
    // The first batch goes to a recycled file, and is too long for a spare.
    put(&mut cluster, ONE, "t", 12_000);
    put(&mut cluster, ONE, "t", 8_000);
    assert!(has_written_bulk_file(&cluster));
    cluster.disk(ONE).full = true;
    cluster.disk(ONE).writes.clear();
    cluster.lose_power(ONE);
    let longest = cluster.disk(ONE).writes.iter().map(|write| write.len).max();
    assert!(longest.is_some_and(|len| len < 8_000), "{longest:?}");
    assert_eq!(status(&cluster, ONE, "t").next_offset.0, 2);
}

#[test]
fn start_frees_the_space_that_a_crash_left_behind() {
    let mut cluster = start(1);
    let produced = produce(&mut cluster, &["t", "u"], 60);
    cluster.slow = |command| matches!(command, DiskCommand::Discard { .. });
    delete(&mut cluster, "t");
    assert!(bulk_bytes_when_idle(&mut cluster) > produced * 9 / 10);
    cluster.slow = |_| false;
    cluster.lose_power(ONE);
    assert!(bulk_bytes_when_idle(&mut cluster) < produced * 6 / 10);
    assert_reads(&mut cluster, "u", 60);
}

#[test]
fn recovery_does_not_read_old_bulk_files() {
    let mut cluster = start(1);
    produce(&mut cluster, &["t"], 200);
    assert!(bulk_bytes_when_idle(&mut cluster) > 2_000_000);
    cluster.watch = Some(|_, _, seen| match seen {
        Seen::Effect(Effect::Disk { command: DiskCommand::Read { file, .. }, .. }) if file.is_bulk() => {
            Some(file.name())
        }
        _ => None,
    });
    cluster.lose_power(ONE);
    assert_eq!(cluster.log.len(), 3, "{:?}", cluster.log);
}

#[test]
fn compaction_frees_bulk_files() {
    let mut cluster = start(1);
    create(&mut cluster, "c", &[1], &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")]);
    let produced = produce(&mut cluster, &["c"], 120);
    cluster.assert_files_accounted_for(ONE);
    assert!((1..produced / 5).contains(&bulk_bytes_when_idle(&mut cluster)));
}

#[test]
fn unreadable_state_or_map_keeps_its_batches() {
    for kind in [FileKind::SegmentIndex, FileKind::State] {
        let mut cluster = start(1);
        produce(&mut cluster, &["t"], 60);
        bulk_bytes_when_idle(&mut cluster);
        let found = cluster.files(ONE, kind).into_iter();
        let file = found.max_by_key(|file| cluster.nodes[&ONE].disk.files[file].len()).unwrap();
        // The second round undoes the first.
        for is_damaged in [true, false] {
            let content = cluster.disk(ONE).files.get_mut(&file).unwrap();
            // The parity of a state blob would correct one of these.
            content.flip(content.len() / 2);
            content.flip(content.len() - 1);
            cluster.restart(ONE);
            bulk_bytes_when_idle(&mut cluster);
            assert_eq!(cluster.nodes[&ONE].broker.inspect().is_damaged(), is_damaged, "{kind:?}");
        }
        assert_reads(&mut cluster, "t", 60);
    }
}

#[test]
fn lost_bulk_file_is_repaired_from_another_replica() {
    let mut cluster = start(3);
    produce(&mut cluster, &["t", "u"], 40);
    bulk_bytes_when_idle(&mut cluster);
    let lost = bulk_files(&cluster, TWO)[2];
    cluster.disk(TWO).files.remove(&lost);
    cluster.restart(TWO);
    until(&mut cluster, |cluster| cluster.mark_count(TWO, coverage::HEALED) >= 2);
    assert_ne!(cluster.note_count(TWO, &format!("{lost}, which holds some of its batches, is missing")), 0);
    cluster.assert_files_accounted_for(TWO);
}

#[test]
fn replicas_that_have_each_lost_a_bulk_file_repair_each_other() {
    let mut cluster = start(3);
    produce(&mut cluster, &["t"], 60);
    bulk_bytes_when_idle(&mut cluster);
    // The files hold consecutive parts of the log, so a segment lacks different batches on each broker.
    let lost = [(ONE, 1), (TWO, 2), (THREE, 3)].map(|(node, nth)| (node, bulk_files(&cluster, node)[nth]));
    for (node, file, mut stopped) in lost.map(|(node, file)| (node, file, cluster.stop(node))) {
        stopped.disk.files.remove(&file);
        cluster.start_again(node, stopped);
    }
    for node in [ONE, TWO, THREE] {
        cluster.assert_files_accounted_for(node);
        assert!(cluster.mark_count(node, coverage::HEALED) > 0);
    }
    cluster.until_leads(ONE);
    assert_reads(&mut cluster, "t", 60);
}

#[test]
fn snapshot_reuses_a_prefix_in_bulk_files() {
    let mut cluster = start(3);
    produce(&mut cluster, &["t"], 25);
    let stopped = cluster.stop(TWO);
    cluster.lose(TWO);
    produce(&mut cluster, &["t"], 40);
    cluster.start_again(TWO, stopped);
    until(&mut cluster, |cluster| is_level(cluster, TWO, "t"));
    assert!(cluster.mark_count(TWO, coverage::SUFFIX_COPIED) > 0);
    produce(&mut cluster, &["t"], 10);
    cluster.restart(TWO);
    cluster.assert_files_accounted_for(TWO);
}
