//! Tiered topics on whole brokers: their configs, their moves and recoveries, and what brokers report about them.

use tidelog_broker::broker::Metrics;
use tidelog_broker::membership::ControllerRecovery;
use tidelog_broker::object_store::{StoreCommand, StoreHealth};
use tidelog_client::{Election, PartitionTiers, Reassignment, call};
use tidelog_protocol::id::{FileId, NodeId, Offset};
use tidelog_protocol::kafka::ErrorCode;
use tidelog_protocol::kafka::messages::*;
use tidelog_protocol::level::FeatureLevel;
use tidelog_protocol::time::Duration;

use super::support::{Fixture, RECORD_BYTES};
use crate::support::codec::unhex;
use crate::support::disk::MemoryDisk;
use crate::support::members::{DECOMMISSION, Refusal, assert_refused, recover};
use crate::support::requests::{body_of, error_of};
use crate::support::store::store_settings;
use crate::support::test_cluster::TestCluster;

pub(super) const ENABLE: (&str, &str) = ("remote.storage.enable", "true");
const DISABLE: [(&str, &str); 2] = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];
pub(super) const FETCH_WAIT: &str = "remote.fetch.max.wait.ms";
pub(super) const RECORDS: usize = 20;

pub(super) fn with_store(cluster: &mut TestCluster) {
    cluster.settings.store = Some(store_settings());
    cluster.settings.segment_bytes_max = 4 * RECORD_BYTES as u64;
}

impl Fixture {
    /// Starts brokers with a topic `t` on `brokers`, whose first records are only in the store.
    pub(super) fn tiered(nodes: u32, brokers: &[i32], prepare: impl FnOnce(&mut TestCluster)) -> Self {
        let mut fixture = Self::empty(nodes, |cluster| {
            with_store(cluster);
            prepare(cluster);
        });
        fixture.create("t", &[brokers]);
        assert_eq!(fixture.alter("t", &[ENABLE, ("local.retention.bytes", "4000")]), Ok(()));
        fixture.write(RECORDS);
        fixture.until_remote(brokers[0]);
        fixture
    }

    /// Waits until nothing awaits its upload, and a broker has dropped most of its records.
    #[track_caller]
    pub(super) fn until_remote(&mut self, broker: i32) {
        self.until("the old segments are remote", |it| {
            it.pass(200);
            it.tiers(broker).is_some_and(|tiers| tiers.pending_bytes == 0 && tiers.local_bytes < 8_000)
        });
    }

    pub(super) fn tiers(&mut self, broker: i32) -> Option<PartitionTiers> {
        self.request(call::describe_tiers(broker)).into_iter().find(|tiers| tiers.topic == "t")
    }

    /// Sets topic configs through the first running broker.
    pub(super) fn alter(&mut self, topic: &str, configs: &[(&str, &str)]) -> Result<(), Refusal> {
        let set = |(name, value): &(&str, &str)| IncrementalAlterableConfig {
            name: (*name).into(),
            config_operation: 0,
            value: Some((*value).into()),
        };
        let configs = configs.iter().map(set).collect();
        let resources =
            vec![IncrementalAlterConfigsResource { resource_type: 2, resource_name: topic.into(), configs }];
        let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
        let node = NodeId(self.cluster.running()[0]);
        let mut response = body_of!(IncrementalAlterConfigs, self.cluster.request(node, 1, request));
        let result = response.responses.remove(0);
        self.pass(100);
        match error_of(result.error_code) {
            ErrorCode::None => Ok(()),
            error => Err((error, result.error_message.unwrap_or_default())),
        }
    }

    fn try_create(&mut self, configs: &[(&str, &str)]) -> i16 {
        let conn = self.cluster.connect_to(NodeId(1));
        self.cluster.create(NodeId(1), conn, ("new", 1, 1), configs)
    }

    pub(super) fn store_status(&self, node: u32) -> (StoreHealth, String) {
        let status = self.metrics(node).store.status;
        (status.health, status.last_error.unwrap_or_default().1)
    }

    /// Waits until all running brokers report this state of their store.
    #[track_caller]
    pub(super) fn until_store(&mut self, health: StoreHealth) {
        self.until(health.name(), |it| it.cluster.running().iter().all(|node| it.store_status(*node).0 == health));
    }

    fn restart_with_store(&mut self, node: u32, has_store: bool) {
        self.cluster.settings.store = has_store.then(store_settings);
        let stopped = self.stop([node]);
        self.start(stopped);
        self.until("the broker is unfenced", |it| !it.image().is_fenced(NodeId(node)));
    }

    pub(super) fn list_offset(
        &mut self,
        version: i16,
        timestamp: i64,
        timeout_ms: i32,
    ) -> ListOffsetsPartitionResponse {
        let partitions = vec![ListOffsetsPartition { timestamp, ..ListOffsetsPartition::default() }];
        let request = ListOffsetsRequest {
            topics: vec![ListOffsetsTopic { name: "t".into(), partitions }],
            timeout_ms,
            ..Default::default()
        };
        let leader = self.cluster.topic_leader("t");
        let response = body_of!(ListOffsets, self.cluster.request(leader, version, request));
        response.topics[0].partitions[0].clone()
    }

    pub(super) fn metrics(&self, node: u32) -> Metrics {
        self.cluster.metrics(NodeId(node))
    }

    /// Reads every record once, so that the reads of `Fixture::read`, which do not wait, find it in the cache.
    pub(super) fn fill_cache(&mut self) {
        let leader = self.cluster.topic_leader("t");
        let conn = self.cluster.connect_to(leader);
        for offset in 0..self.written.len() {
            assert_eq!(self.cluster.fetch(leader, conn, "t", offset as i64, 1_000).error_code, 0);
        }
    }

    fn has_purge(&self) -> bool {
        !format!("{:?}", self.image()).contains("purges: {}")
    }

    pub(super) fn objects_of_t(&self) -> usize {
        self.cluster.store.objects.keys().filter(|name| name.contains("/t/")).count()
    }
}

#[test]
fn enabling_needs_the_level_and_a_store() {
    let invalid = ErrorCode::InvalidConfig;
    let mut old = Fixture::empty(1, |cluster| {
        with_store(cluster);
        cluster.newest.insert(NodeId(1), FeatureLevel::MEMBER_GOSSIP);
    });
    old.create("t", &[&[1]]);
    assert_refused(old.alter("t", &[ENABLE]), invalid, "need feature level 13, and this cluster is at level 12. Run");
    assert_eq!(old.try_create(&[ENABLE]), invalid.code());
    assert!(old.cluster.store.objects.is_empty());

    let mut plain = Fixture::new(1, &[1], 0);
    assert_refused(plain.alter("t", &[ENABLE]), invalid, "remote.log.storage.system.enable");
    assert_eq!(plain.try_create(&[ENABLE]), invalid.code());
    assert_eq!(plain.alter("t", &[("retention.ms", "5"), ("local.retention.ms", "6")]), Ok(()));
}

#[test]
fn enabling_is_checked_against_the_brokers_defaults() {
    let invalid = ErrorCode::InvalidConfig;
    let mut fixture = Fixture::empty(1, with_store);
    fixture.create("t", &[&[1]]);
    fixture.configure("log.cleanup.policy", Some("compact"));
    assert_refused(fixture.alter("t", &[ENABLE]), invalid, "cannot be compacted");
    assert_eq!(fixture.try_create(&[ENABLE]), invalid.code());
    fixture.configure("log.cleanup.policy", None);
    fixture.configure("log.local.retention.bytes", Some("4000"));
    assert_refused(fixture.alter("t", &[ENABLE, ("retention.bytes", "5")]), invalid, "more than retention.bytes");
    assert_refused(fixture.alter("t", &[ENABLE, ("remote.log.copy.disable", "true")]), invalid, "stops local deletion");
    assert_eq!(fixture.alter("t", &[ENABLE]), Ok(()));
    fixture.write(RECORDS);
    fixture.until_remote(1);

    let request = FindCoordinatorRequest { key: "g".into(), ..FindCoordinatorRequest::default() };
    fixture.cluster.request(NodeId(1), 3, request);
    assert_refused(fixture.alter("__consumer_offsets", &[ENABLE]), invalid, "cannot be compacted");
}

#[test]
fn disabling_and_deleting_purge_the_objects() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    let local_start = fixture.tiers(1).unwrap().local_start;
    assert_eq!(fixture.alter("t", &DISABLE), Ok(()));
    fixture.until("the objects are purged", |it| it.objects_of_t() == 0);
    assert_eq!((fixture.replica(1).unwrap().log_start, fixture.tiers(1)), (local_start, None));

    assert_eq!(fixture.alter("t", &[ENABLE]), Ok(()));
    fixture.write(RECORDS);
    fixture.until_remote(1);
    fixture.pass(6_000);
    assert_eq!(fixture.list_offset(11, 0, 0).offset, local_start.0);
    let request = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 5_000, topics: Vec::new() };
    fixture.cluster.request(NodeId(1), 5, request);
    fixture.until("the purge has ended", |it| !it.has_purge());
    assert_eq!(fixture.objects_of_t(), 0);
}

#[test]
fn deleting_a_topic_extends_the_purge_of_its_earlier_generation() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    assert_eq!(fixture.alter("t", &DISABLE), Ok(()));
    assert_eq!(fixture.alter("t", &[ENABLE]), Ok(()));
    fixture.until_remote(1);
    assert!(fixture.has_purge() && fixture.objects_of_t() > 0);
    let request = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 5_000, topics: Vec::new() };
    fixture.cluster.request(NodeId(1), 5, request);
    fixture.until("the purge has ended", |it| !it.has_purge());
    assert_eq!(fixture.objects_of_t(), 0);
}

#[test]
fn purge_ends_if_the_topic_was_disabled_before_its_first_upload() {
    let mut fixture = Fixture::empty(1, |cluster| {
        with_store(cluster);
        cluster.settings.store.as_mut().unwrap().sweep_every = Duration::from_secs(1);
    });
    fixture.create("t", &[&[1]]);
    assert_eq!(fixture.alter("t", &[ENABLE]), Ok(()));
    fixture.until("the log start offset is stored", |it| it.objects_of_t() == 1);
    assert_eq!(fixture.alter("t", &DISABLE), Ok(()));
    fixture.pass(6_000);
    assert_eq!((fixture.has_purge(), fixture.objects_of_t()), (false, 0));
}

#[test]
fn purge_waits_for_late_uploads_after_a_failed_deletion() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    fixture.cluster.store.holds = |_, command| matches!(command, StoreCommand::Delete { .. });
    assert_eq!(fixture.alter("t", &DISABLE), Ok(()));
    fixture.until("a deletion is in flight", |it| !it.cluster.store.held.is_empty());
    fixture.cluster.store.objects.retain(|name, _| !name.contains("/t/"));
    fixture.cluster.store.held.iter_mut().for_each(|it| it.2 = StoreCommand::Get { name: "none".into(), range: None });
    fixture.cluster.release_store_commands();
    fixture.pass(3_000);
    assert!(fixture.has_purge());
    fixture.until("the purge has ended", |it| !it.has_purge());
}

#[test]
fn move_waits_for_a_store_with_the_marker_but_not_for_an_outage() {
    let mut fixture = Fixture::tiered(3, &[1], |_| {});
    fixture.restart_with_store(2, false);
    fixture.move_to(&[2]);
    assert!(fixture.until_state("broker 2 has no object store"));

    fixture.cluster.store.separate.insert(NodeId(2), Default::default());
    fixture.cluster.store.holds = |node, _| node == NodeId(2);
    fixture.restart_with_store(2, true);
    fixture.pass(2_000);
    assert!(fixture.is_moving(), "the broker has not read the marker");
    fixture.cluster.release_store_commands();
    assert!(fixture.until_state("broker 2 cannot read the cluster's marker"));
    let nodes = fixture.request(call::describe_nodes()).nodes;
    let healths: Vec<_> = nodes.iter().map(|node| node.store_health.as_deref().unwrap()).collect();
    assert_eq!(healths, ["usable", "marker missing", "usable"]);
    assert!(nodes[1].store_error.as_ref().is_some_and(|(_, error)| error.contains("rsm.config")), "{nodes:?}");

    fixture.cluster.store.separate.clear();
    fixture.cluster.store.down_for.insert(NodeId(2));
    fixture.restart_with_store(2, true);
    fixture.pass(3_000);
    assert!(fixture.until_state("broker 2 cannot read the cluster's marker"), "only this broker fails");

    fixture.cluster.store.down_for.clear();
    fixture.cluster.store.is_down = true;
    fixture.until("the move ends", |it| !it.is_moving());
    assert_eq!(fixture.metrics(2).store.status.health, StoreHealth::Unreachable);
    assert!(fixture.tiers(2).is_some_and(|tiers| tiers.is_leader && tiers.local_bytes < 8_000));
    fixture.cluster.store.is_down = false;
    fixture.fill_cache();
    fixture.assert_ends_on(&[2]);
}

#[test]
fn balancer_moves_only_plain_partitions_to_a_broker_without_the_marker() {
    let separate = |cluster: &mut TestCluster| cluster.store.down_for.extend([NodeId(2)]);
    let mut fixture = Fixture::tiered(2, &[1], separate);
    fixture.cluster.store.separate.insert(NodeId(2), Default::default());
    fixture.cluster.store.down_for.clear();
    fixture.until("the marker is missed", |it| it.metrics(2).store.status.health == StoreHealth::MarkerMissing);
    fixture.create("plain", &[&[1]]);
    fixture.create("tiered", &[&[1], &[1], &[1]]);
    assert_eq!(fixture.alter("tiered", &[ENABLE]), Ok(()));
    let partitions = [("t", 0), ("plain", 0), ("tiered", 0), ("tiered", 1), ("tiered", 2)];
    fixture.request(call::reassign(partitions.map(|(name, at)| (name.into(), at, Reassignment::Unpin)).into()));
    fixture.start_balancer();
    fixture.assert_comes_to_rest();
    assert_eq!((fixture.targets("plain"), fixture.targets("tiered")), (vec![vec![2]], vec![vec![1]; 3]));

    assert_eq!(fixture.cluster.unregister(1, DECOMMISSION), Ok(()));
    fixture.until_balancer("cannot use the cluster's object store");
    fixture.cluster.store.separate.clear();
    fixture.until("the broker is drained", |it| it.targets("t") == [[2]] && it.targets("tiered") == [[2]; 3]);
}

#[test]
fn list_offsets_returns_the_bounds_of_the_tiers() {
    let mut fixture = Fixture::empty(1, with_store);
    fixture.create("t", &[&[1]]);
    fixture.cluster.store.is_down = true;
    fixture.write(RECORDS);
    let bounds = |fixture: &mut Fixture| {
        [-4, -5, -6].map(|timestamp| fixture.list_offset(11, timestamp, 1_000)).map(|it| (it.offset, it.leader_epoch))
    };
    let epoch = fixture.replica(1).unwrap().term.0 as i32;
    assert_eq!(bounds(&mut fixture), [(0, epoch), (-1, -1), (-1, -1)]);
    assert_eq!(fixture.alter("t", &[ENABLE, ("local.retention.bytes", "4000")]), Ok(()));
    assert_eq!(bounds(&mut fixture), [(0, epoch), (-1, -1), (0, epoch)]);
    assert_eq!(fixture.list_offset(10, -6, 0).error_code, ErrorCode::UnsupportedVersion.code());

    fixture.cluster.store.is_down = false;
    fixture.until_remote(1);
    fixture.cluster.restart(NodeId(1));
    fixture.cluster.ready();
    let PartitionTiers { local_start: Offset(start), tiered_end, .. } = fixture.tiers(1).unwrap();
    let end = tiered_end.unwrap().0;
    assert!(0 < start && start <= end && end < RECORDS as i64, "{start} {end}");
    assert_eq!(bounds(&mut fixture), [(start, epoch), (end - 1, epoch), (end, epoch)]);
    assert!(fixture.list_offset(11, -1, 0).leader_epoch > epoch);
}

#[test]
fn list_offsets_waits_for_the_store_as_long_as_the_request_says() {
    let mut fixture = Fixture::tiered(1, &[1], |cluster| {
        cluster.settings.store.as_mut().unwrap().review_every = Duration::from_millis(100);
    });
    fixture.cluster.store.holds = |_, command| matches!(command, StoreCommand::Get { .. });
    for (timeout_ms, expected_ms) in [(300, 300), (5_000, 5_000), (0, 3_000)] {
        let start = fixture.cluster.now.mono;
        assert_eq!(fixture.list_offset(10, 0, timeout_ms).error_code, ErrorCode::RequestTimedOut.code());
        assert_eq!(fixture.cluster.now.mono.since(start).as_millis() / 100, expected_ms / 100);
    }
    fixture.cluster.release_store_commands();
    assert_eq!(fixture.list_offset(10, 0, 300).offset, 0);
}

#[test]
fn metrics_show_the_tiers_and_what_a_dynamic_rate_holds_back() {
    let mut fixture = Fixture::tiered(1, &[1], |_| {});
    let tiers = fixture.tiers(1).unwrap();
    let Metrics { store, topics, log_bytes, .. } = fixture.metrics(1);
    assert_eq!((store.status.health, store.errors, store.pending_bytes), (StoreHealth::Usable, 0, 0));
    assert_eq!((store.remote_bytes, store.remote_segments), (tiers.remote_bytes, tiers.remote_segments));
    assert_eq!((topics[0].remote_bytes, log_bytes), (tiers.remote_bytes, tiers.local_bytes));
    assert!(store.uploaded_bytes > tiers.remote_bytes && store.puts > tiers.remote_segments, "{store:?}");
    assert_eq!(fixture.request(call::describe_sizes(1))[0].bytes as u64, tiers.local_bytes);

    fixture.configure("remote.log.manager.copy.max.bytes.per.second", Some("1"));
    fixture.write(RECORDS);
    fixture.pass(3_000);
    let store = fixture.metrics(1).store;
    assert!(store.pending_bytes > 10_000 && store.pending_age >= Duration::from_secs(3), "{store:?}");
    fixture.configure("remote.log.manager.copy.max.bytes.per.second", None);
    fixture.until_remote(1);
    assert_eq!(fixture.metrics(1).store.pending_age, Duration::ZERO);
}

#[test]
fn intact_survivor_has_no_gap_between_its_tiers() {
    let mut fixture = Fixture::tiered(5, &[1, 2, 3], |_| {});
    let _lost = fixture.stop([1, 2]);
    let result = fixture.elect(Election::Unclean { is_dry_run: false, may_be_empty: false });
    assert_eq!(result.new_leader, Some(3));
    assert!(result.candidates.iter().all(|candidate| candidate.gap.is_none()), "{result:?}");
    fixture.fill_cache();
    assert!(fixture.read().0 == fixture.written);
}

/// Recovers the controller from node 2, which has missed what `forgotten` does. Node 1 keeps its disk.
fn forget(fixture: &mut Fixture, forgotten: impl FnOnce(&mut Fixture)) {
    fixture.pass(1_000);
    let [(_, survivor)] = fixture.stop([2]);
    forgotten(fixture);
    let broker = fixture.cluster.stop(NodeId(1));
    fixture.cluster.nodes.clear();
    let survivor = recover(&mut fixture.cluster, 2, Some(survivor), ControllerRecovery::Force);
    fixture.cluster.start_joiner(2, Some(survivor), |_| {});
    fixture.cluster.start_joiner(1, Some(broker), |_| {});
    fixture.pass(5_000);
    // The controller has forgotten the newest counts too, so the store is ahead of it.
    assert_eq!(fixture.take_over(false), Ok(()));
}

#[test]
fn topic_whose_disabling_the_controller_forgot_uploads_again() {
    let mut fixture = Fixture::tiered(3, &[1], |_| {});
    forget(&mut fixture, |it| {
        assert_eq!(it.alter("t", &DISABLE), Ok(()));
        it.until("the objects are purged", |it| it.objects_of_t() == 0);
    });
    fixture.write(RECORDS);
    fixture.until_remote(1);
}

#[test]
fn topic_whose_enabling_the_controller_forgot_stays_readable_and_is_purged() {
    let mut fixture = Fixture::empty(3, with_store);
    fixture.create("t", &[&[1]]);
    forget(&mut fixture, |it| {
        assert_eq!(it.alter("t", &[ENABLE, ("local.retention.bytes", "4000")]), Ok(()));
        it.write(RECORDS);
        it.until_remote(1);
    });
    assert!(fixture.image().topic_named("t").unwrap().configs.is_empty());
    fixture.fill_cache();
    assert!(fixture.read().0 == fixture.written);
    let request = DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 5_000, topics: Vec::new() };
    fixture.cluster.request(NodeId(2), 5, request);
    fixture.until("the objects are purged", |it| it.objects_of_t() == 0);
}

/// The golden file has a line for each file and object of a broker that crashed, with a name and hexadecimal bytes. Its
/// list of remote segments is partly in a state blob and partly in the journal.
#[test]
fn files_and_objects_of_level_13_stay_readable() {
    let text = zstd::decode_all(&include_bytes!("../../golden/tiered_broker_level_13.zst")[..]).unwrap();
    let mut fixture = Fixture::empty(0, with_store);
    let mut disk = MemoryDisk::default();
    for (name, digits) in String::from_utf8(text).unwrap().lines().filter_map(|line| line.split_once(' ')) {
        match FileId::parse(name) {
            Some(file) => drop(disk.files.insert(file, unhex(digits).into())),
            None => drop(fixture.cluster.store.objects.insert(name.to_owned(), unhex(digits).into())),
        }
    }
    fixture.cluster.node_count = 1;
    fixture.cluster.start(NodeId(1), disk, 10);
    fixture.cluster.settle();
    fixture.cluster.ready();
    fixture.written = (0..100).map(|number| format!("{number:RECORD_BYTES$}")).collect();
    assert!(fixture.tiers(1).is_some_and(|tiers| tiers.local_start > Offset(90)));
    let conn = fixture.cluster.connect_to(NodeId(1));
    for (offset, value) in (0..).zip(&fixture.written) {
        let records = fixture.cluster.fetch(NodeId(1), conn, "t", offset, 1_000).records.unwrap().0.concat();
        assert!(records.windows(value.len()).any(|bytes| bytes == value.as_bytes()), "offset {offset}");
    }
}

#[test]
fn segments_are_uploaded_once_they_reach_either_copy_lag() {
    let mut fixture = Fixture::empty(1, with_store);
    fixture.create("t", &[&[1]]);
    // The records' timestamps are far in the past, unless the broker sets them.
    let configs = [ENABLE, ("message.timestamp.type", "LogAppendTime"), ("remote.copy.lag.ms", "20000")];
    assert_eq!(fixture.alter("t", &configs), Ok(()));
    fixture.write(RECORDS);
    fixture.pass(3_000);
    let store = fixture.metrics(1).store;
    assert_eq!((store.remote_bytes, store.pending_age), (0, Duration::ZERO));

    let lag = 10 * RECORD_BYTES as u64;
    assert_eq!(fixture.alter("t", &[("remote.copy.lag.bytes", &lag.to_string())]), Ok(()));
    fixture.pass(3_000);
    let tiers = fixture.tiers(1).unwrap();
    let not_uploaded = tiers.local_bytes - tiers.remote_bytes;
    assert!((lag..lag + 4 * RECORD_BYTES as u64).contains(&not_uploaded), "{tiers:?}");

    fixture.pass(20_000);
    assert_eq!(fixture.tiers(1).unwrap().pending_bytes, 0);
}

#[test]
fn copy_lag_passes_after_a_jump_of_the_clock() {
    let mut fixture = Fixture::empty(1, with_store);
    fixture.create("t", &[&[1]]);
    let configs = [ENABLE, ("message.timestamp.type", "LogAppendTime"), ("remote.copy.lag.ms", "20000")];
    assert_eq!(fixture.alter("t", &configs), Ok(()));
    fixture.write(RECORDS);
    fixture.cluster.now.wall.0 += 3_600_000;
    fixture.pass(23_000);
    assert_eq!(fixture.tiers(1).unwrap().pending_bytes, 0);
}
