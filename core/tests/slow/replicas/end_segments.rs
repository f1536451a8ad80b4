//! A leader says which batch begins a segment: the first that would make the active one longer or older than its topic allows.

use tidelog_protocol::id::FileKind;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::time::Duration;

use super::support::*;
use crate::support::test_cluster::TestCluster;

/// The offsets at which the sealed segments of `t` end.
fn ends(cluster: &mut TestCluster) -> Vec<i64> {
    ticks(cluster, 2);
    let audit = cluster.nodes[&ONE].broker.inspect().audit(|_| None);
    audit.groups[1].segments.iter().map(|(end, _)| end.0).collect()
}

#[test]
fn a_segment_is_filled_to_its_last_byte_also_by_batches_that_are_under_way_together() {
    for slow in [|_: &_| false, writes_journal] {
        let mut cluster = with_topic(1, &[], |_| {});
        cluster.slow = slow;
        for bytes in [2_000, 2_000, 2_000, 1_000, 1_001, 2_000, 999, 5_000, 500] {
            put(&mut cluster, ONE, "t", bytes);
        }
        cluster.release_disk_commands();
        assert_eq!(ends(&mut cluster), [2, 4, 7, 8]);
    }
}

#[test]
fn a_segment_takes_batches_until_it_is_older_than_its_topic_allows() {
    let compacted = [("cleanup.policy", "compact"), ("max.compaction.lag.ms", "100"), ("min.compaction.lag.ms", "100")];
    let cases = [(&[("segment.ms", "100")][..], vec![2]), (&compacted, vec![2]), (&compacted[1..], vec![])];
    for (configs, expected) in cases {
        let mut cluster = with_topic(1, configs, |_| {});
        for ms in [0, 100, 1] {
            cluster.pass(Duration::from_millis(ms));
            write(&mut cluster, "t", 1);
        }
        assert_eq!(ends(&mut cluster), expected, "{configs:?}");
    }
}

#[test]
fn who_leads_again_does_not_take_a_young_segment_for_the_one_that_it_knew() {
    let mut cluster = three(&[("segment.ms", "2500")]);
    put(&mut cluster, ONE, "t", 3_000);
    put(&mut cluster, ONE, "t", 500);
    cluster.cut_off.insert(ONE);
    cluster.pass(Duration::from_secs(2));
    let other = cluster.leader();
    put(&mut cluster, other, "t", 1_000);
    cluster.cut_off.clear();
    until(&mut cluster, |cluster| status(cluster, ONE, "t").serving);
    put(&mut cluster, ONE, "t", 1_000);
    assert_eq!((ends(&mut cluster), cluster.files(ONE, FileKind::Segment).len()), (vec![2], 2));
}

#[test]
fn records_that_are_deleted_make_room_in_the_active_segment_only_if_it_goes_with_them() {
    for (offset, expected) in [(1, vec![3]), (2, vec![])] {
        let mut cluster = with_topic(1, &[], |_| {});
        (0..2).for_each(|_| put(&mut cluster, ONE, "t", 1_500));
        cluster.slow = writes_journal;
        let conn = cluster.connect_to(ONE);
        cluster.send(ONE, conn, 2, &start_at(offset).into());
        [900, 2_000].into_iter().for_each(|bytes| put(&mut cluster, ONE, "t", bytes));
        cluster.release_disk_commands();
        assert_eq!(ends(&mut cluster), expected);
    }
}

#[test]
fn another_size_of_segments_holds_from_the_next_batch_on() {
    let mut cluster = with_topic(1, &[], |settings| settings.segment_bytes_max = u64::MAX);
    let value = Some("1048576".into());
    let configs = vec![IncrementalAlterableConfig { name: "segment.bytes".into(), config_operation: 0, value }];
    let resources = vec![IncrementalAlterConfigsResource { resource_type: 2, resource_name: "t".into(), configs }];
    put(&mut cluster, ONE, "t", 50_000);
    let conn = cluster.connect_to(ONE);
    cluster.ask(ONE, conn, 1, IncrementalAlterConfigsRequest { resources, validate_only: false });
    put(&mut cluster, ONE, "t", 1_000_000);
    assert_eq!(ends(&mut cluster), [1]);
}
