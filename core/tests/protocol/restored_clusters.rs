//! A restored cluster has its own id, and skips the ids that the original may have issued.

use tidelog_protocol::id::ClusterId;
use tidelog_protocol::restored::RestoredCluster;

const ORIGINAL: ClusterId = ClusterId([7; 16]);

#[test]
fn only_restored_clusters_are_recognized() {
    let restored = RestoredCluster::new(ORIGINAL, 1);
    assert_eq!(RestoredCluster::parse(&restored.id().to_string()), Some(restored));
    assert_eq!(restored.id().0[..8], ORIGINAL.0[..8]);
    assert_ne!(RestoredCluster::new(restored.id(), 1), restored);
    assert_eq!([ORIGINAL, ClusterId::ZERO].map(RestoredCluster::of), [None, None]);
    assert_eq!(RestoredCluster::parse("MkU3OEVBNTcwNTJENDM2Qk"), None);
}

#[test]
fn restores_of_one_backup_are_far_from_the_original_and_from_each_other() {
    let mut starts: Vec<i32> = (0..20).map(|random| RestoredCluster::new(ORIGINAL, random).skip_i32(50)).collect();
    starts.sort_unstable();
    assert!(starts[0] > 2_000_000, "{starts:?}");
    assert!(starts.array_windows().all(|[lower, higher]| higher - lower > 10_000), "{starts:?}");
}

#[test]
fn restores_in_a_row_do_not_use_up_a_counter() {
    let mut cluster = ORIGINAL;
    let mut last = 0;
    for random in 0..100 {
        let restored = RestoredCluster::new(cluster, random);
        let next = restored.skip_i32(last);
        assert!(next > last + 10_000 && next < i32::MAX - 10_000_000, "{last} became {next}");
        assert_eq!(restored.skip_i32(i32::MAX), i32::MAX);
        cluster = restored.id();
        last = next;
    }
}
