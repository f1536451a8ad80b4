//! The broker's metrics, and the scan that reads them from its state.
//!
//! A broker can have millions of committed offsets, so [`Broker::scan_metrics`] reads a bounded part of the state and
//! returns. The host can run steps between the calls. A scan changes nothing in the broker.

mod largest;

use std::collections::BTreeMap;
use std::ops::Bound;

use super::Broker;
use crate::controller::command::TopicKind;
use crate::controller::configs::tiered::TierConfig;
use crate::controller::image::{Image, PartitionInfo, TopicInfo};
use crate::controller::restore;
use crate::coordinator::groups::table::Groups;
use crate::coordinator::{self, ConsumerGroups, TransactionMetrics};
use crate::disk::DiskSpace;
use crate::id::{RaftGroupId, TopicId};
use crate::object_store::StoreMetrics;
use crate::peer_protocol::Watermarks;
use crate::requests::fetch::sessions::FetchSessionMetrics;
use crate::requests::share_partitions::SharePartitionMetrics;
use crate::requests::traffic::Traffic;
use crate::requests::view::View;
use crate::tiering::StoreTraffic;
use crate::time::{Duration, Timestamp};
use largest::Largest;

/// A call of [`Broker::scan_metrics`] returns once it has read this many partitions, groups and offsets. It always
/// finishes the current topic or group.
const ITEMS_PER_CALL: usize = 1_000;

/// The state of a broker and its view of the cluster, for monitoring.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Metrics {
    /// The number of brokers in the cluster.
    pub brokers: u64,
    /// The number of brokers that are fenced.
    pub fenced_brokers: u64,
    /// Whether this broker is the controller leader.
    pub is_controller_leader: bool,
    /// The number of partitions with a replica on this broker.
    pub partitions: u64,
    /// The number of partitions that this broker leads.
    pub leaders: u64,
    /// The number of led partitions with a replica that is not in sync.
    pub under_replicated: u64,
    /// The number of led partitions with fewer in-sync replicas than `min.insync.replicas`.
    pub under_min_isr: u64,
    /// The number of partitions in the cluster without a known leader.
    pub offline: u64,
    /// The number of partitions whose replica on this broker is known to be damaged.
    pub damaged: u64,
    /// The time since the scrub last completed a pass over all files, or since it began its first pass.
    pub scrub_age: Duration,
    /// The latest disk space that the host reported.
    pub disk_space: Option<DiskSpace>,
    /// Whether the disk has no free space, or allocations have recently failed for lack of it.
    pub is_disk_full: bool,
    /// The estimated memory of the replicated state on this broker, which `Settings::state_bytes` limits.
    pub state_bytes: u64,
    /// The size of the batches in all local replicas.
    pub log_bytes: u64,
    /// The size of the local segments below the compaction target that are not compacted yet.
    pub compaction_backlog_bytes: u64,
    /// The number of local replicas that have such segments.
    pub compaction_backlog_partitions: u64,
    /// The traffic of all topics, including deleted ones.
    pub traffic: Traffic,
    /// The topics with a replica on this broker: at most [`Self::TOPICS_MAX`], with the largest sum of traffic and log
    /// size first.
    pub topics: Vec<TopicMetrics>,
    /// The number of topics that did not fit into `topics`.
    pub omitted_topics: u64,
    /// The consumer groups that this broker coordinates.
    pub consumer_groups: ConsumerGroups,
    /// The lags of those groups, and of share groups in the partitions that this broker leads: at most
    /// [`Self::LAGS_MAX`], largest first.
    pub lags: Vec<ConsumerLag>,
    /// The number of lags that did not fit into `lags`.
    pub omitted_lags: u64,
    /// The transactions that this broker coordinates.
    pub transactions: TransactionMetrics,
    /// The high watermark minus the last stable offset, summed over the partitions that this broker leads.
    pub last_stable_offset_lag: u64,
    /// The number of partitions in the cluster that are being moved.
    pub moves: u64,
    /// The number of those moves that will not finish unless something changes.
    pub stalled_moves: u64,
    /// The bytes that those moves have yet to copy.
    pub move_remaining_bytes: u64,
    /// Whether the balancer cannot start a move that is due, such as one for a decommission.
    pub is_balancer_blocked: bool,
    /// The share groups that read the partitions that this broker leads.
    pub share_partitions: SharePartitionMetrics,
    /// The use of the object store of tiered storage.
    pub store: StoreMetrics,
    /// The fetch sessions that this broker caches.
    pub fetch_sessions: FetchSessionMetrics,
    /// The time since the cut of the last backup that misses no partition, if the cluster has recorded one.
    pub backup_age: Option<Duration>,
    /// Whether the cluster was restored from a backup, and has not been resumed.
    pub is_paused: bool,
    /// The memory of responses, caches and Raft entries.
    pub memory: MemoryUse,
}

impl Metrics {
    /// The most topics that are reported individually.
    pub const TOPICS_MAX: usize = 2_000;
    /// The most pairs of consumer group and topic that are reported.
    pub const LAGS_MAX: usize = 10_000;
}

/// The memory that a broker's work holds, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MemoryUse {
    /// Fetch and ShareFetch responses.
    pub fetch: u64,
    /// The estimates of the other large responses.
    pub listings: u64,
    /// The cache of recent batches.
    pub batch_cache: u64,
    /// The entries that are kept for followers, and the batches that are not in their segments yet.
    pub replication: u64,
}

/// One broker's share of a topic.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TopicMetrics {
    /// The topic's name.
    pub name: String,
    /// The topic's traffic through this broker.
    pub traffic: Traffic,
    /// The size of the batches in the local replicas.
    pub log_bytes: u64,
    /// The size of the remote segments of the partitions that this broker leads.
    pub remote_bytes: u64,
}

/// How far a consumer group is behind in a topic.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConsumerLag {
    /// The consumer group.
    pub group: String,
    /// The topic's name.
    pub topic: String,
    /// The undeleted offsets from the committed one to the end, summed over the partitions for which both are known.
    /// For a share group, it is the number of records that are neither acknowledged nor archived.
    pub lag: u64,
}

/// A scan in progress. Pass a default value to [`Broker::scan_metrics`] until it [is complete](Self::is_complete).
#[derive(Debug, Default)]
pub struct MetricsScan {
    next: Cursor,
    metrics: Metrics,
    topics: Largest<TopicMetrics, { Metrics::TOPICS_MAX }>,
    lags: Largest<ConsumerLag, { Metrics::LAGS_MAX }>,
}

/// Where a scan continues. It holds keys, which stay meaningful if the state changes between two calls.
#[derive(Debug)]
enum Cursor {
    Topics {
        after: Option<TopicId>,
    },
    /// The groups of one partition of `__consumer_offsets`.
    Groups {
        partition: usize,
        after: Option<String>,
    },
    End,
}

impl Default for Cursor {
    fn default() -> Self {
        Self::Topics { after: None }
    }
}

impl MetricsScan {
    /// Returns whether the whole state has been read.
    pub fn is_complete(&self) -> bool {
        matches!(self.next, Cursor::End)
    }

    /// Returns the metrics that have been read.
    pub fn finish(self) -> Metrics {
        let ((topics, omitted_topics), (lags, omitted_lags)) = (self.topics.finish(), self.lags.finish());
        Metrics { topics, omitted_topics, lags, omitted_lags, ..self.metrics }
    }
}

impl From<ConsumerGroups> for MetricsScan {
    /// Creates a complete scan that found nothing but these groups.
    fn from(consumer_groups: ConsumerGroups) -> Self {
        Self { next: Cursor::End, metrics: Metrics { consumer_groups, ..Metrics::default() }, ..Self::default() }
    }
}

impl Broker {
    /// Continues a scan by a bounded amount of work.
    pub fn scan_metrics(&self, scan: &mut MetricsScan) {
        let cursor = std::mem::replace(&mut scan.next, Cursor::End);
        scan.next = match (cursor, self.replicas.image()) {
            (Cursor::Topics { after }, Some(image)) => self.scan_topics(image, after, scan),
            (Cursor::Groups { partition, after }, Some(image)) => self.scan_groups(image, partition, after, scan),
            (Cursor::End, _) | (_, None) => Cursor::End,
        };
        if scan.is_complete() {
            self.read_totals(&mut scan.metrics);
        }
    }

    /// Reads the metrics that need no scan.
    fn read_totals(&self, metrics: &mut Metrics) {
        if let Some(image) = self.replicas.image() {
            metrics.brokers = image.broker_count() as u64;
            metrics.fenced_brokers = image.brokers().keys().filter(|node| image.is_fenced(**node)).count() as u64;
            // A date in the future is wrong, and must not silence the alert until then.
            let age = |cut: Timestamp| Duration::from_millis(self.stamp().0.abs_diff(cut.0));
            metrics.backup_age = image.backups.last_complete.map(age);
            metrics.is_paused = restore::is_paused(image);
        }
        metrics.is_controller_leader = self.view().controller().is_some_and(|controller| controller.serving);
        let controller = self.route(RaftGroupId::CONTROLLER).and_then(|it| self.cluster.moves.reports.of(it.node));
        metrics.is_balancer_blocked = controller.is_some_and(|status| status.is_balancer_blocked);
        metrics.scrub_age = self.replicas.scrubber.age;
        metrics.disk_space = self.disk_space;
        metrics.state_bytes = self.state_memory.estimate.bytes();
        metrics.is_disk_full = self.storage.full.is_some() || self.storage.alarm.is_on();
        metrics.traffic = self.traffic.total;
        metrics.memory = MemoryUse {
            fetch: self.requests.fetch_bytes() + self.requests.share_fetch_bytes(),
            listings: self.connections.listing_bytes(),
            batch_cache: self.replicas.batch_cache.bytes,
            replication: self.replicas.window_bytes + self.replicas.loads.unwritten_bytes,
        };
        metrics.consumer_groups = self.requests.consumer_groups(&self.view());
        let SharePartitionMetrics { partitions, acquired_records, dead_letters_pending, .. } = metrics.share_partitions;
        metrics.share_partitions = SharePartitionMetrics {
            partitions,
            acquired_records,
            dead_letters_pending,
            ..self.requests.share_partitions()
        };
        metrics.fetch_sessions = self.requests.fetch_sessions();
        metrics.transactions = self.requests.transactions(&self.view(), self.stamp());
        let StoreTraffic { puts, gets, lists, deletes, errors, uploaded_bytes, downloaded_bytes, .. } =
            *self.tiering.traffic();
        metrics.store = StoreMetrics {
            status: self.tiering.status(&self.config, self.now.mono),
            cache_bytes: self.tiering.cache_bytes(),
            puts,
            gets,
            lists,
            deletes,
            errors,
            uploaded_bytes,
            downloaded_bytes,
            ..metrics.store
        };
    }

    /// Reads the tiers of a topic's led partitions, and returns the size of their remote segments.
    fn read_tiers(&self, image: &Image, topic: &TopicInfo, store: &mut StoreMetrics) -> u64 {
        if !image.tiering().is_enabled(topic.id) {
            return 0;
        }
        let defaults = image.topic_defaults(self.config.node, &self.config.settings.topics).merged();
        let config = TierConfig::of(&topic.configs, &defaults);
        let before = store.remote_bytes;
        let replicas = topic.partitions.iter().filter_map(|partition| self.replicas.get(partition.group));
        for log in replicas.filter(|replica| replica.raft.serving()).map(|replica| &replica.machine.log) {
            let sizes = log.tier_sizes();
            store.remote_bytes += sizes.remote_bytes;
            store.remote_segments += sizes.remote_segments;
            if config.copy_disabled {
                continue;
            }
            store.pending_bytes += sizes.pending_bytes;
            // A segment that waits for its copy lag must not raise the alert on stalled uploads.
            let pending = log.extents().filter(|extent| log.remote.end().is_none_or(|end| extent.end > end));
            if crate::tiering::has_reached_copy_lag(&config, pending, self.stamp()) {
                let age_ms = sizes.pending_since.map_or(0, |since| self.now.wall.0.saturating_sub(since.0));
                store.pending_age = store.pending_age.max(Duration::from_millis(age_ms.max(0).cast_unsigned()));
            }
        }
        store.remote_bytes - before
    }

    fn scan_topics(&self, image: &Image, after: Option<TopicId>, scan: &mut MetricsScan) -> Cursor {
        let mut items = 0;
        for (id, topic) in image.topics().range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)) {
            self.read_topic(image, topic, scan);
            items += topic.partitions.len() + self.read_share_groups(topic, scan);
            if items >= ITEMS_PER_CALL {
                return Cursor::Topics { after: Some(*id) };
            }
        }
        Cursor::Groups { partition: 0, after: None }
    }

    fn read_topic(&self, image: &Image, topic: &TopicInfo, scan: &mut MetricsScan) {
        let (mut traffic, mut log_bytes, mut is_local) = (Traffic::default(), 0, false);
        let metrics = &mut scan.metrics;
        for partition in &topic.partitions {
            self.read_replication(image, partition, metrics);
            if image.replica_on(partition, self.config.node).is_some() {
                is_local = true;
                metrics.partitions += 1;
                metrics.damaged += u64::from(self.replicas.damage(partition.group).is_some());
                traffic.add(self.traffic.of(partition.group));
            }
            let Some(replica) = self.replicas.get(partition.group) else { continue };
            let (log, target) = (&replica.machine.log, replica.machine.goal().compacted.to);
            log_bytes += log.total_bytes();
            let compacted = log.compacted().to;
            if compacted < target {
                let due = log.extents().filter(|extent| compacted < extent.end && extent.end <= target);
                metrics.compaction_backlog_bytes += due.map(|extent| extent.bytes).sum::<u64>();
                metrics.compaction_backlog_partitions += 1;
            }
        }
        metrics.log_bytes += log_bytes;
        let remote_bytes = self.read_tiers(image, topic, &mut metrics.store);
        if is_local {
            let weight = log_bytes.saturating_add(traffic.bytes_in).saturating_add(traffic.bytes_out);
            scan.topics.offer(weight, || TopicMetrics { name: topic.name.clone(), traffic, log_bytes, remote_bytes });
        }
    }

    /// Reads the share groups in the topic's led partitions. Returns the number of ranges that it has read.
    fn read_share_groups(&self, topic: &TopicInfo, scan: &mut MetricsScan) -> usize {
        let metrics = &mut scan.metrics.share_partitions;
        let mut lags: BTreeMap<&str, u64> = BTreeMap::new();
        let mut items = 0;
        let replicas = topic.partitions.iter().filter_map(|partition| self.replicas.get(partition.group));
        for machine in replicas.filter(|replica| replica.raft.serving()).map(|replica| &replica.machine) {
            for (group, records) in machine.shares().into_iter().flat_map(|shares| shares.groups()) {
                *lags.entry(group).or_default() += records.lag(machine.log.next_offset());
                metrics.partitions += 1;
                metrics.dead_letters_pending += records.archiving();
                metrics.acquired_records += records.locks().map(|(range, _)| range.len()).sum::<u64>();
                items += 1 + records.ranges().len();
            }
        }
        for (group, lag) in lags {
            scan.lags.offer(lag, || ConsumerLag { group: group.to_owned(), topic: topic.name.clone(), lag });
        }
        items
    }

    fn read_replication(&self, image: &Image, partition: &PartitionInfo, metrics: &mut Metrics) {
        let view = self.view();
        let group = partition.group;
        let leader = view.leader(partition.group).map(|leader| leader.node);
        metrics.offline += u64::from(leader.is_none());
        if let Some(running) = image.move_of(group) {
            let reports = &self.cluster.moves.reports;
            let progress = leader.and_then(|leader| reports.progress(leader, group, running.index));
            let remaining_bytes = progress.map_or(0, |progress| progress.remaining_bytes);
            metrics.moves += 1;
            metrics.stalled_moves += u64::from(reports.state(leader, group, running.index).is_stalled());
            metrics.move_remaining_bytes = metrics.move_remaining_bytes.saturating_add(remaining_bytes);
        }
        if let Some(leader) = view.partition(partition.group).ok().filter(|replica| replica.serving_term.is_ok()) {
            let replicas = image.established_replicas(partition);
            let min_in_sync = usize::try_from(leader.config.min_insync_replicas).unwrap_or(0).min(replicas);
            metrics.leaders += 1;
            metrics.last_stable_offset_lag += leader.next_offset.0.abs_diff(leader.last_stable.0);
            metrics.under_replicated += u64::from(leader.in_sync < replicas);
            metrics.under_min_isr += u64::from(leader.in_sync < min_in_sync);
        }
    }

    fn scan_groups(&self, image: &Image, index: usize, after: Option<String>, scan: &mut MetricsScan) -> Cursor {
        let topic = coordinator::topic(TopicKind::Offsets).and_then(|name| image.topic_named(name));
        let Some(&PartitionInfo { group: partition, .. }) = topic.and_then(|topic| topic.partitions.get(index)) else {
            return Cursor::End;
        };
        let coordinator = self.replicas.get(partition).filter(|replica| replica.raft.serving());
        if let Some(table) = coordinator.and_then(|replica| replica.machine.groups()) {
            let mut items = 0;
            for name in table.names_after(after.as_deref()) {
                items += 1 + self.read_lags(image, table, name, scan);
                if items >= ITEMS_PER_CALL {
                    return Cursor::Groups { partition: index, after: Some(name.to_owned()) };
                }
            }
        }
        Cursor::Groups { partition: index + 1, after: None }
    }

    /// Reads a group's lag in each topic. Returns the number of its committed offsets.
    fn read_lags(&self, image: &Image, table: &Groups, group: &str, scan: &mut MetricsScan) -> usize {
        // The id leaves out the offsets of a deleted topic, even if its name is in use again.
        let lags = table.offsets(group).filter_map(|(_, partition, entry)| {
            let topic = image.topic(entry.offset.topic)?;
            let log = self.watermarks(topic.partitions.get(usize::try_from(partition).ok()?)?.group)?;
            let lag = log.high.0.saturating_sub(entry.offset.offset.max(log.low.0));
            // A negative offset means that the consumer has no position.
            (entry.offset.offset >= 0).then(|| (topic, u64::try_from(lag).unwrap_or(0)))
        });
        let mut lags = lags.peekable();
        while let Some((topic, mut lag)) = lags.next() {
            while let Some((_, more)) = lags.next_if(|(next, _)| next.id == topic.id) {
                lag = lag.saturating_add(more);
            }
            scan.lags.offer(lag, || ConsumerLag { group: group.to_owned(), topic: topic.name.clone(), lag });
        }
        table.count(group)
    }

    fn watermarks(&self, group: RaftGroupId) -> Option<Watermarks> {
        // Leaders do not report empty partitions.
        let is_reported = || self.route(group).is_some_and(|route| self.cluster.peers.reports_watermarks(route.node));
        self.cluster.watermarks(&self.replicas, group).or_else(|| is_reported().then(Watermarks::default))
    }
}
