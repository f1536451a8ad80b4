//! No file of a running broker holds a removed record for longer than `file.delete.delay.ms`.

use bytes::Bytes;
use tidelog_broker::disk::DiskCommand;
use tidelog_broker::effect::Effect;
use tidelog_protocol::id::{FileId, FileKind, NodeId, ProducerId};
use tidelog_protocol::kafka::batch::{Builder, Check, views};
use tidelog_protocol::time::{Duration, Timestamp};

use super::support::*;
use crate::support::test_cluster::{Seen, TestCluster};

const DELAY: Duration = Duration::from_secs(4);
const SECRET: &str = "secret";
const PUBLIC: &str = "public";
const SMALL: usize = 60;
const LARGE: usize = 6_000;

/// Starts brokers with the topics `t`, which has these configs, and `u`.
fn start(nodes: u32, configs: &[(&str, &str)]) -> TestCluster {
    let mut cluster = TestCluster::strict(nodes, |cluster| {
        cluster.settings.bulk_batch_bytes_min = Some(4_096);
        cluster.settings.topics.insert("file.delete.delay.ms".into(), (DELAY.0 / 1_000).to_string());
        (cluster.settings.tail_bytes, cluster.settings.segment_bytes_max) = (0, 50_000);
        cluster.settings.retention_look_every = Duration::from_millis(100);
    });
    let on = &[1, 2, 3][..nodes as usize];
    create(&mut cluster, "t", on, configs);
    create(&mut cluster, "u", on, &[]);
    cluster
}

fn batch(text: &str, len: usize, time: Timestamp) -> Bytes {
    let value: Vec<u8> = text.bytes().cycle().take(len).collect();
    let mut builder = Builder::new();
    builder.push(time, Some(b"k"), Some(&value), &[]);
    builder.build()
}

/// Writes a batch of `len` bytes to each topic in turn, `count` times. Those of `t` are secret.
fn write_both(cluster: &mut TestCluster, count: usize, [secret_len, public_len]: [usize; 2]) {
    let conn = cluster.connect_to(ONE);
    for (topic, text, len) in [("t", SECRET, secret_len), ("u", PUBLIC, public_len)].repeat(count) {
        let batch = batch(text, len, cluster.now.wall);
        assert_eq!(cluster.produce(ONE, conn, topic, batch).error_code, 0);
        cluster.pass(Duration::from_millis(5));
    }
}

fn files_with_secret(cluster: &TestCluster) -> Vec<(NodeId, FileId)> {
    let files = cluster.nodes.iter().flat_map(|(id, node)| node.disk.files.iter().map(move |file| (*id, file)));
    let has_secret = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(SECRET);
    files.filter(|(_, (_, bytes))| has_secret(bytes)).map(|(node, (file, _))| (node, *file)).collect()
}

/// Asserts that the secrets are gone in time, and that `u` still has all its batches after a power loss.
#[track_caller]
fn assert_erased(cluster: &mut TestCluster) {
    assert_ne!(files_with_secret(cluster), []);
    cluster.pass(DELAY);
    assert_eq!(files_with_secret(cluster), []);
    let end = status(cluster, ONE, "u").next_offset.0;
    cluster.lose_power(ONE);
    until(cluster, |cluster| status(cluster, ONE, "u").serving);
    let conn = cluster.connect_to(ONE);
    let mut next = 0;
    while next < end {
        let fetched = cluster.fetch(ONE, conn, "u", next, 0);
        assert_eq!((fetched.error_code, fetched.high_watermark), (0, end), "at {next}");
        next += views(fetched.records.unwrap().to_bytes(), Check::Crc).map(Result::unwrap).count() as i64;
    }
}

#[test]
fn deleted_topic_is_erased_on_all_replicas() {
    let mut cluster = start(3, &[]);
    write_both(&mut cluster, 5, [SMALL, SMALL]);
    // The replicas become quiescent.
    cluster.pass(Duration::from_secs(2));
    delete(&mut cluster, "t");
    assert_erased(&mut cluster);
}

#[test]
fn deleted_records_are_erased_from_recycled_files_and_between_live_batches_of_bulk_files() {
    for lens in [[3_000, 3_000], [LARGE, LARGE], [SMALL, LARGE]] {
        let mut cluster = start(1, &[]);
        write_both(&mut cluster, 100, lens);
        assert_eq!(cluster.files(ONE, FileKind::Journal).iter().any(|file| file.is_bulk()), lens[1] == LARGE);
        delete_records(&mut cluster, 100);
        assert_erased(&mut cluster);
    }
}

#[test]
fn refused_retry_of_deleted_records_is_erased() {
    let mut cluster = start(1, &[]);
    write_both(&mut cluster, 1, [SMALL, SMALL]);
    let conn = cluster.connect_to(ONE);
    let send = |cluster: &mut TestCluster, sequence| {
        let mut builder = Builder::new().producer(ProducerId(7), 0, sequence);
        builder.push(cluster.now.wall, None, Some(SECRET.as_bytes()), &[]);
        cluster.produce(ONE, conn, "t", builder.build()).error_code
    };
    (0..7).for_each(|sequence| assert_eq!(send(&mut cluster, sequence), 0));
    delete_records(&mut cluster, 8);
    cluster.pass(DELAY);
    // The partition remembers only the latest five batches of a producer.
    assert_ne!(send(&mut cluster, 0), 0);
    assert_erased(&mut cluster);
}

#[test]
fn expired_records_are_erased() {
    let mut cluster = start(1, &[("retention.ms", "1000")]);
    write_both(&mut cluster, 5, [SMALL, SMALL]);
    until(&mut cluster, |cluster| status(cluster, ONE, "t").log_start.0 == 5);
    assert_erased(&mut cluster);
}

#[test]
fn compacted_records_are_erased() {
    let configs = [("cleanup.policy", "compact"), ("segment.ms", "100"), ("min.cleanable.dirty.ratio", "0")];
    let mut cluster = start(1, &configs);
    write_both(&mut cluster, 5, [SMALL, SMALL]);
    let conn = cluster.connect_to(ONE);
    for _ in 0..2 {
        cluster.pass(Duration::from_millis(200));
        let batch = batch(PUBLIC, SMALL, cluster.now.wall);
        assert_eq!(cluster.produce(ONE, conn, "t", batch).error_code, 0);
    }
    until(&mut cluster, |cluster| files_with_secret(cluster).iter().all(|(_, it)| it.kind() != FileKind::Segment));
    assert_erased(&mut cluster);
}

#[test]
fn restart_completes_an_erasure() {
    for lens in [[SMALL, SMALL], [SMALL, LARGE]] {
        let mut cluster = start(1, &[]);
        write_both(&mut cluster, 50, lens);
        delete(&mut cluster, "t");
        cluster.lose_power(ONE);
        assert_erased(&mut cluster);
    }
}

#[test]
fn records_are_erased_while_other_topics_are_written() {
    for len in [SMALL, 3_000, LARGE] {
        let mut cluster = start(1, &[]);
        write_both(&mut cluster, 50, [len, len]);
        delete(&mut cluster, "t");
        let conn = cluster.connect_to(ONE);
        for _ in 0..100 {
            let batch = batch(PUBLIC, len, cluster.now.wall);
            assert_eq!(cluster.produce(ONE, conn, "u", batch).error_code, 0);
            cluster.pass(Duration(DELAY.0 / 100));
        }
        assert_eq!(files_with_secret(&cluster), [], "with batches of {len} bytes");
    }
}

#[test]
fn delay_of_a_topic_applies_to_its_deletion() {
    let mut cluster = TestCluster::strict(1, |_| {});
    create(&mut cluster, "t", &[1], &[("file.delete.delay.ms", "0")]);
    create(&mut cluster, "u", &[1], &[]);
    write_both(&mut cluster, 5, [SMALL, SMALL]);
    delete(&mut cluster, "t");
    assert_erased(&mut cluster);
}

#[test]
fn broker_is_idle_before_a_removal_and_after_its_erasure() {
    let mut cluster = start(1, &[]);
    write_both(&mut cluster, 5, [SMALL, SMALL]);
    for _ in 0..2 {
        cluster.pass(DELAY);
        cluster.disk(ONE).writes.clear();
        cluster.pass(Duration(2 * DELAY.0));
        assert_eq!(cluster.disk(ONE).writes.len(), 0);
        delete_records(&mut cluster, 5);
    }
}

/// Describes a disk command as the number of bytes that it writes and the number of its syncs.
fn cost(_: &TestCluster, _: NodeId, seen: &Seen<'_>) -> Option<String> {
    let Seen::Effect(Effect::Disk { command, .. }) = seen else { return None };
    let (bytes, syncs) = match command {
        DiskCommand::Write { bytes, durable, .. } => (bytes.iter().map(Bytes::len).sum(), usize::from(*durable)),
        // The server fills a new journal file with zeros.
        DiskCommand::Allocate { file, len } if file.kind() == FileKind::Journal && !file.is_bulk() => {
            (*len as usize, 1)
        }
        DiskCommand::Discard { ranges, .. } => {
            let edges = ranges.iter().flat_map(|range| [range.start, range.end]).filter(|at| at % 512 != 0).count();
            (512 * edges, edges.min(1))
        }
        DiskCommand::Sync { files } => (0, files.len()),
        DiskCommand::Allocate { .. } | DiskCommand::Remove { .. } => (0, 1),
        _ => return None,
    };
    Some(format!("{bytes} {syncs}"))
}

/// Returns the bytes and the syncs of a broker whose topics keep records for a second.
fn cost_of_retention(erases: bool, len: usize, pause_ms: u64) -> [usize; 2] {
    let mut cluster = TestCluster::strict(1, |cluster| {
        cluster.settings.bulk_batch_bytes_min = Some(4_096);
        // No erasure is due within the test if the delay is an hour.
        let delay_ms = if erases { "8000" } else { "3600000" };
        cluster.settings.file_delete_delay = Duration::from_secs(3_600);
        cluster.settings.topics.insert("file.delete.delay.ms".into(), delay_ms.into());
        cluster.settings.segment_bytes_max = 50 * len as u64;
        cluster.settings.retention_look_every = Duration::from_millis(100);
    });
    ["t", "u"].into_iter().for_each(|topic| create(&mut cluster, topic, &[1], &[("retention.ms", "1000")]));
    cluster.strict = false;
    cluster.checks_invariants = false;
    cluster.watch = Some(cost);
    let conn = cluster.connect_to(ONE);
    for topic in ["t", "u"].into_iter().cycle().take((12_000 / pause_ms) as usize) {
        let batch = batch(PUBLIC, len, cluster.now.wall);
        assert_eq!(cluster.produce(ONE, conn, topic, batch).error_code, 0);
        cluster.pass(Duration::from_millis(pause_ms));
    }
    assert!(status(&cluster, ONE, "t").log_start.0 > 0);
    [0, 1].map(|nth| cluster.log.iter().filter_map(|line| line.split(' ').nth(nth)?.parse::<usize>().ok()).sum())
}

#[test]
fn continuous_retention_on_a_busy_broker_costs_less_than_three_percent() {
    let [without, with] = [false, true].map(|erases| cost_of_retention(erases, 2_000, 5));
    assert!((0..2).all(|nth| with[nth] * 100 <= without[nth] * 103), "{with:?} instead of {without:?}");
    // Each bulk file takes one more sync, and these hold only three batches.
    let [without, with] = [false, true].map(|erases| cost_of_retention(erases, 32_000, 20)[0]);
    assert!(with * 100 <= without * 103, "{with} bytes instead of {without}");
}
