//! A cluster and its object store notice when either is not the one that the other knew.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidelog_broker::object_store::names::{Count, Folder, Kind, Object, parse_in_topic};
use tidelog_broker::object_store::{StoreCommand, StoreError, StoreHealth};
use tidelog_broker::remote_segments::restore::{Committed, Histories, Loss};
use tidelog_protocol::id::{NodeId, Offset};
use tidelog_protocol::kafka::ErrorCode::{InvalidRequest, KafkaStorageError};
use tidelog_protocol::kafka::messages::{DeleteTopicsRequest, UnregisterBrokerRequest};
use tidelog_protocol::level::FeatureLevel;

use super::support::Fixture;
use super::tiered::{ENABLE, RECORDS, with_store};
use crate::support::disk::MemoryDisk;
use crate::support::members::{Refusal, assert_refused};
use crate::support::test_cluster::ONE;

type Objects = BTreeMap<String, Bytes>;

impl Fixture {
    pub(super) fn take_over(&mut self, accepts_loss: bool) -> Result<(), Refusal> {
        let mut result = Ok(());
        self.until("the audits have ended", |it| {
            result = it.cluster.unregister(-1, 3 + i8::from(accepts_loss));
            !matches!(result, Err((KafkaStorageError, _)))
        });
        result
    }

    fn objects(&self) -> Objects {
        self.cluster.store.objects.clone()
    }

    /// Stops the only broker for a copy of its disk and of the store.
    fn back_up_with_store(&mut self) -> (MemoryDisk, Objects) {
        let stopped = self.cluster.stop(ONE);
        let backup = (stopped.disk.clone(), self.objects());
        self.cluster.start_again(ONE, stopped);
        self.cluster.ready();
        backup
    }

    fn tier_more(&mut self) {
        self.write(RECORDS);
        let leader = self.cluster.topic_leader("t");
        self.until_remote(leader.0.cast_signed());
    }

    /// Lets the broker upload more after a backup, and then restores its disk alone.
    fn abandon(&mut self, meanwhile: impl FnOnce(&mut Self)) -> Objects {
        let (disk, objects) = self.back_up_with_store();
        self.tier_more();
        meanwhile(self);
        self.written.truncate(RECORDS);
        self.cluster.roll_back(ONE, disk);
        objects
    }

    /// Returns the objects of the only partition of `t`.
    fn partition_objects(&self) -> BTreeMap<Object, Bytes> {
        let parse = |name: &str| Some(parse_in_topic(name.split_once("/t/")?.1.split_once('/')?.1)?.2);
        self.objects().into_iter().filter_map(|(name, bytes)| Some((parse(&name)?, bytes))).collect()
    }

    /// Returns the offsets of each history of `t` that a restore finds.
    fn histories(&self) -> Vec<(i64, i64)> {
        let objects = self.partition_objects();
        let get = |object| objects.get(&object).cloned().ok_or(StoreError::Missing);
        let found = Histories::find(objects.keys().copied(), &get).unwrap();
        found.histories.iter().map(|history| (history.offsets.start.0, history.offsets.end.0)).collect()
    }

    fn tiered_end(&mut self) -> i64 {
        self.tiers(1).unwrap().tiered_end.unwrap().0
    }

    fn stored_counts(&self) -> usize {
        self.cluster.store.objects.keys().filter(|name| name.contains("!counter")).count()
    }
}

#[test]
fn idle_cluster_writes_nothing_and_keeps_one_count() {
    let mut fixture = Fixture::tiered(3, &[1, 2, 3], |_| {});
    fixture.pass(2_000);
    let objects = fixture.objects();
    assert_eq!(fixture.stored_counts(), 1);
    fixture.pass(10_000);
    assert!(fixture.objects() == objects);
    assert_eq!(fixture.take_over(false), Ok(()));
    assert!(fixture.objects() == objects);
}

#[test]
fn crash_at_any_step_of_a_round_is_not_taken_for_a_copy() {
    let steps: [fn(NodeId, &StoreCommand) -> bool; 3] = [
        |_, command| matches!(command, StoreCommand::Put { name, .. } if name.contains("!counter")),
        |_, command| matches!(command, StoreCommand::List { prefix, .. } if prefix.contains("!counter")),
        |_, command| matches!(command, StoreCommand::Delete { name } if name.contains("!counter")),
    ];
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    for step in steps {
        fixture.cluster.store.holds = step;
        fixture.write(RECORDS);
        fixture.until("the step is reached", |it| !it.cluster.store.held.is_empty());
        let (_, _, command) = fixture.cluster.store.held.remove(0);
        fixture.cluster.store.run(ONE, command).unwrap();
        fixture.cluster.store.holds = |_, _| false;
        fixture.cluster.restart(ONE);
        fixture.cluster.ready();
        fixture.until_remote(1);
    }
    assert!(!fixture.cluster.has_note("cannot use the object store"));
}

#[test]
fn disk_and_store_from_one_backup_need_no_takeover() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    let (disk, objects) = fixture.back_up_with_store();
    fixture.tier_more();
    fixture.written.truncate(RECORDS);
    fixture.cluster.store.objects = objects;
    fixture.cluster.roll_back(ONE, disk);
    fixture.tier_more();
    assert_eq!(fixture.histories(), [(0, fixture.tiered_end())]);
}

#[test]
fn copy_of_a_cluster_reads_the_store_and_changes_nothing() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    fixture.abandon(|_| {});
    let objects = fixture.objects();
    fixture.until_store(StoreHealth::Ahead);
    fixture.write(RECORDS);
    fixture.fill_cache();
    assert!(fixture.read().0 == fixture.written);
    let request = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 5_000, topics: Vec::new() };
    fixture.cluster.request(ONE, 5, request);
    fixture.pass(5_000);
    assert!(fixture.objects() == objects);
}

#[test]
fn takeover_begins_a_history_beside_the_abandoned_one() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    let mut abandoned = 0;
    fixture.abandon(|it| abandoned = it.tiered_end());
    fixture.until_store(StoreHealth::Ahead);
    assert_eq!(fixture.take_over(false), Ok(()));
    fixture.pass(1_000);
    assert_eq!(fixture.histories(), [(0, fixture.tiered_end()), (0, abandoned)]);
    for _ in 0..2 {
        fixture.tier_more();
    }
    assert_eq!(fixture.histories(), [(0, fixture.tiered_end()), (0, abandoned)]);
    assert_eq!((fixture.store_status(1).0, fixture.stored_counts()), (StoreHealth::Usable, 1));
}

#[test]
fn takeover_stores_its_count_although_earlier_counts_were_refused() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    fixture.cluster.store.refuses = |_, it| matches!(it, StoreCommand::Put { name, .. } if name.contains("!counter/"));
    fixture.write(RECORDS);
    fixture.pass(10_000);
    let own = fixture.objects().into_keys().find(|name| name.contains("!counter/")).unwrap();
    let foreign = format!("{}/{}", own.rsplit_once('/').unwrap().0, Count { number: 1_000, random: 7 });
    fixture.cluster.store.objects.insert(foreign, Bytes::new());
    fixture.until_store(StoreHealth::Ahead);
    fixture.cluster.store.refuses = |_, _| false;
    assert_eq!(fixture.take_over(false), Ok(()));
    fixture.until_store(StoreHealth::Usable);
}

#[test]
fn takeover_waits_for_the_objects_that_the_abandoned_run_has_deleted() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    let saved = fixture.abandon(|it| {
        let conn = it.cluster.connect_to(ONE);
        it.cluster.delete_records(ONE, conn, 30);
        it.pass(1_000);
    });
    fixture.until("the offsets are named", |it| it.store_status(1).1.contains("It lacks offsets 0 to "));
    assert_refused(fixture.take_over(false), InvalidRequest, "--accept-data-loss");
    fixture.cluster.store.objects.extend(saved);
    fixture.until("nothing is missing", |it| !it.store_status(1).1.contains("It lacks"));
    assert_eq!(fixture.take_over(false), Ok(()));
    fixture.tier_more();
    let histories = fixture.histories();
    assert_eq!((histories[0], histories[1].0), ((0, fixture.tiered_end()), 30));
}

/// Reads the only history among a partition's objects.
fn restore(objects: &BTreeMap<Object, Bytes>) -> Result<Vec<Committed>, Loss> {
    let get = |object: Object| objects.get(&object).cloned().ok_or(StoreError::Missing);
    let found = Histories::find(objects.keys().copied(), &get).unwrap();
    assert_eq!(found.histories.len(), 1);
    found.histories[0].read(&get).collect()
}

#[test]
fn restore_reads_a_lost_chunk_from_its_upload_after_a_recovery() {
    let original = Fixture::tiered(1, &[1], |_| {}).partition_objects();
    let records = restore(&original).unwrap();
    let lost = *original.keys().find(|it| matches!(it.kind, Kind::Chunk(_))).unwrap();
    let last = *original.keys().rfind(|it| matches!(it.kind, Kind::Summary(_))).unwrap();
    assert!(lost.folder < last.folder);

    // The last segment continues the old chain after a forced recovery, and the first one is then uploaded again.
    let mut objects = original.clone();
    for (object, bytes) in original {
        if [lost.folder, last.folder].contains(&object.folder) {
            objects.insert(Object { folder: Folder::new(object.folder.offset, 1, 0), ..object }, bytes);
        }
    }
    objects.insert(lost, Bytes::from_static(b"damaged"));
    assert!(restore(&objects).unwrap() == records);
    objects.remove(&lost);
    assert!(restore(&objects).unwrap() == records);
}

/// Returns brokers whose store lacks the second half of their remote records, those offsets, and the complete store.
fn outdated(nodes: u32) -> (Fixture, std::ops::Range<i64>, Objects) {
    let mut fixture = Fixture::tiered(nodes, &[1, 2, 3][..nodes as usize], |_| {});
    let copy = fixture.objects();
    let start = fixture.tiered_end();
    fixture.tier_more();
    let missing = start..fixture.tiers(1).unwrap().local_start.0;
    let complete = std::mem::replace(&mut fixture.cluster.store.objects, copy);
    fixture.write(RECORDS);
    fixture.until_store(StoreHealth::Outdated);
    let named = format!("It lacks offsets {start} to {} of t-0", missing.end - 1);
    fixture.until("the offsets are named", |it| it.store_status(1).1.ends_with(&named));
    fixture.pass(3_000);
    assert_eq!(fixture.tiers(1).unwrap().local_start, Offset(missing.end));
    (fixture, missing, complete)
}

#[test]
fn outdated_store_keeps_the_local_copies_until_its_objects_are_back() {
    let (mut fixture, _, complete) = outdated(3);
    let (counts, others) = complete.into_iter().partition::<Objects, _>(|(name, _)| name.contains("!counter"));
    fixture.cluster.store.objects.extend(counts);
    fixture.pass(2_000);
    fixture.until_store(StoreHealth::Outdated);
    fixture.cluster.store.objects.extend(others);
    fixture.until_remote(1);
    fixture.fill_cache();
    assert!(fixture.read().0 == fixture.written);
}

#[test]
fn accepted_loss_keeps_the_older_records() {
    let (mut fixture, missing, _) = outdated(3);
    assert_refused(fixture.take_over(false), InvalidRequest, "--accept-data-loss");
    assert_eq!(fixture.take_over(true), Ok(()));
    fixture.until_store(StoreHealth::Usable);
    fixture.until_remote(1);
    let leader = fixture.cluster.topic_leader("t");
    let conn = fixture.cluster.connect_to(leader);
    for (offset, first) in [(0, 0), (missing.start - 1, missing.start - 1), (missing.start, missing.end)] {
        let records = fixture.cluster.fetch(leader, conn, "t", offset, 1_000).records.unwrap().0.concat();
        assert_eq!(records[..8], first.to_be_bytes());
    }
    assert_eq!(fixture.histories(), [(0, fixture.tiered_end())]);
}

#[test]
fn accepted_loss_spares_the_objects_that_were_just_copied_back() {
    let (mut fixture, _, mut complete) = outdated(1);
    complete.retain(|name, _| !name.contains("!counter"));
    fixture.cluster.store.objects.extend(complete);
    assert_eq!(fixture.take_over(true), Ok(()));
    fixture.fill_cache();
    assert!(fixture.read().0 == fixture.written);
}

#[test]
fn takeover_without_progress_is_withdrawn() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    fixture.abandon(|_| {});
    fixture.until_store(StoreHealth::Ahead);
    fixture.pass(1_000);
    fixture.cluster.store.is_full = true;
    let request = UnregisterBrokerRequest { broker_id: -1, action: 3 };
    let conn = fixture.cluster.connect_to(ONE);
    fixture.cluster.send(ONE, conn, 0, &request.into());
    fixture.pass(1_000);
    assert!(format!("{:?}", fixture.image()).contains("takeover: Some"));
    fixture.pass(8_000);
    fixture.cluster.store.is_full = false;
    fixture.pass(4_000);
    assert_eq!(fixture.store_status(1).0, StoreHealth::Ahead);
}

#[test]
fn accepted_loss_covers_objects_that_no_counter_misses() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    let first = fixture.cluster.store.objects.keys().find(|name| name.ends_with(".chunk")).unwrap().clone();
    fixture.cluster.store.objects.remove(&first);
    assert_eq!(fixture.take_over(true), Ok(()));
    let given_up = fixture.cluster.notes.iter().filter(|(_, note)| note.starts_with("giving up offsets 0 to "));
    assert_eq!(given_up.count(), 1);
    let conn = fixture.cluster.connect_to(ONE);
    assert_eq!(fixture.cluster.fetch(ONE, conn, "t", 0, 1_000).error_code, 0);
}

#[test]
fn brokers_move_to_a_complete_copy_of_their_store_one_at_a_time() {
    let mut fixture = Fixture::tiered(3, &[1, 2, 3], |_| {});
    let copy = fixture.objects();
    fixture.cluster.restart(ONE);
    fixture.pass(3_000);
    fixture.cluster.store.separate.insert(NodeId(3), copy.clone());
    fixture.until("one broker is outdated", |it| it.store_status(3).0 == StoreHealth::Outdated);
    fixture.pass(2_000);
    assert_refused(fixture.take_over(true), InvalidRequest, "the same store");
    assert!(fixture.cluster.store.separate.remove(&NodeId(3)) == Some(copy.clone()));
    fixture.cluster.store.objects = copy;
    fixture.tier_more();
    fixture.until_store(StoreHealth::Usable);
}

#[test]
fn store_is_not_adopted_while_a_broker_is_down_unless_an_operator_takes_it_over() {
    let mut fixture = Fixture::tiered(3, &[1, 2, 3], |_| {});
    let _down = fixture.stop([3]);
    fixture.pass(2_000);
    fixture.cluster.store.objects.retain(|name, _| !name.contains("!counter"));
    fixture.until_store(StoreHealth::Outdated);
    fixture.pass(3_000);
    assert_eq!(fixture.stored_counts(), 0);
    assert_eq!(fixture.take_over(false), Ok(()));
    fixture.until_store(StoreHealth::Usable);
}

#[test]
fn upgraded_cluster_adopts_its_store_but_not_an_empty_one() {
    let mut fixture = Fixture::tiered(1, &[1], |cluster| _ = cluster.newest.insert(ONE, FeatureLevel::TIERED_STORAGE));
    assert_eq!(fixture.stored_counts(), 0);
    fixture.cluster.newest.clear();
    fixture.cluster.restart(ONE);
    fixture.cluster.ready();
    let upgrade = tidelog_client::Operation::Upgrade { level: FeatureLevel::STORE_COUNTER };
    fixture.client().ok(&mut fixture.cluster, upgrade);
    let objects = std::mem::take(&mut fixture.cluster.store.objects);
    fixture.cluster.restart(ONE);
    fixture.pass(5_000);
    assert_eq!((fixture.store_status(1).0, fixture.objects().len()), (StoreHealth::MarkerMissing, 0));
    fixture.cluster.store.objects = objects;
    fixture.tier_more();
    assert!(fixture.stored_counts() > 0);
}

#[test]
fn mistyped_prefix_can_be_corrected_until_the_first_upload() {
    let mut fixture = Fixture::empty(3, with_store);
    fixture.create("t", &[&[1, 2, 3]]);
    assert_eq!(fixture.alter("t", &[ENABLE, ("local.retention.bytes", "4000")]), Ok(()));
    fixture.until("the log start offset is stored", |it| it.objects_of_t() == 1);
    let change_store = |fixture: &mut Fixture| {
        fixture.cluster.store.objects.clear();
        (1..=3).for_each(|node| fixture.cluster.restart(NodeId(node)));
        fixture.cluster.ready();
    };
    change_store(&mut fixture);
    fixture.until_store(StoreHealth::Usable);
    fixture.tier_more();
    change_store(&mut fixture);
    fixture.pass(5_000);
    assert_eq!((fixture.store_status(1).0, fixture.objects().len()), (StoreHealth::MarkerMissing, 0));
}
