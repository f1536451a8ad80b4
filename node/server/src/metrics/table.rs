//! The name, type, labels, help text and source of every metric. `docs/reference/metrics.md` is generated from this
//! table.

use std::borrow::Cow;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::{self, Counter, Gauge, Histogram};
use tidelog_broker::broker::{Metrics, TopicMetrics};
use tidelog_broker::object_store::StoreHealth;
use tidelog_protocol::kafka::ErrorCode;
use tidelog_service::metrics::{Metric, Sample, Value, encode_metric, number};

use super::counters::{ApiCounters, Counters};
use super::histogram::Distribution;
use super::memory;

/// The values of one scrape.
#[derive(Debug)]
pub struct Snapshot {
    pub(super) node: Counters,
    pub(super) connections_max: u64,
    /// `None` if the broker did not respond in time.
    pub(super) broker: Option<Metrics>,
}

/// Collects every metric that the snapshot has a source for.
impl Collector for Snapshot {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for metric in METRICS.iter().flat_map(|(_, metrics)| *metrics) {
            if let Some(samples) = metric.source.samples(self) {
                encode_metric(metric, samples, &mut encoder)?;
            }
        }
        Ok(())
    }
}

pub enum Source {
    /// One value, which is available even if the broker does not respond.
    Node(fn(&Snapshot) -> u64),
    /// Series that both the node and the broker contribute to.
    Combined(fn(&Counters, &Metrics) -> Vec<Sample<'static>>),
    NodeSeries(fn(&Counters) -> Vec<Sample<'_>>),
    Broker(fn(&Metrics) -> u64),
    BrokerSeries(fn(&Metrics) -> Vec<Sample<'_>>),
    /// One value for each topic.
    Topic(fn(&TopicMetrics) -> u64),
}

const fn metric(name: &'static str, kind: MetricType, help: &'static str, source: Source) -> Metric<Source> {
    let labels: &[&str] = if matches!(source, Source::Topic(_)) { &["topic"] } else { &[] };
    Metric { name, kind, labels, help, source }
}

impl Source {
    /// Returns the series of a metric, or `None` if they come from a broker that did not respond.
    fn samples<'a>(&self, snapshot: &'a Snapshot) -> Option<Vec<Sample<'a>>> {
        let broker = snapshot.broker.as_ref();
        Some(match self {
            Source::Node(read) => vec![number([], read(snapshot))],
            Source::NodeSeries(read) => read(&snapshot.node),
            Source::Combined(read) => read(&snapshot.node, broker?),
            Source::Broker(read) => vec![number([], read(broker?))],
            Source::BrokerSeries(read) => read(broker?),
            Source::Topic(read) => {
                broker?.topics.iter().map(|it| number([it.name.as_str().into()], read(it))).collect()
            }
        })
    }
}

/// All metrics, under the headings of the reference page.
pub const METRICS: &[(&str, &[Metric<Source>])] = &[
    ("Traffic", TRAFFIC),
    ("Requests", REQUESTS),
    ("Connections", CONNECTIONS),
    ("Memory", MEMORY),
    ("Replication", REPLICATION),
    ("Storage", STORAGE),
    ("Tiered storage", TIERED_STORAGE),
    ("Backups", BACKUPS),
    ("Fetch sessions", FETCH_SESSIONS),
    ("Consumer groups", GROUPS),
    ("Share groups", SHARE_GROUPS),
    ("Transactions", TRANSACTIONS),
    ("Scrapes", SCRAPES),
];

const TRAFFIC: &[Metric<Source>] = &[
    metric(
        "tidelog_bytes_in_total",
        Counter,
        "Bytes of record batches that producers appended through this broker. Rejected and duplicate batches are not \
         counted, and neither is replication.",
        Source::Broker(|it| it.traffic.bytes_in),
    ),
    metric(
        "tidelog_records_in_total",
        Counter,
        "Records that producers appended through this broker.",
        Source::Broker(|it| it.traffic.records_in),
    ),
    metric(
        "tidelog_bytes_out_total",
        Counter,
        "Bytes of record batches in this broker's responses to consumers.",
        Source::Broker(|it| it.traffic.bytes_out),
    ),
    metric(
        "tidelog_records_out_total",
        Counter,
        "Records in this broker's responses to consumers. Batches are sent whole, so this includes the records before \
         the fetch offset in the first batch.",
        Source::Broker(|it| it.traffic.records_out),
    ),
    metric(
        "tidelog_topic_bytes_in_total",
        Counter,
        "Bytes of record batches that producers appended to a topic through this broker.",
        Source::Topic(|it| it.traffic.bytes_in),
    ),
    metric(
        "tidelog_topic_records_in_total",
        Counter,
        "Records that producers appended to a topic through this broker.",
        Source::Topic(|it| it.traffic.records_in),
    ),
    metric(
        "tidelog_topic_bytes_out_total",
        Counter,
        "Bytes of a topic's record batches in this broker's responses to consumers.",
        Source::Topic(|it| it.traffic.bytes_out),
    ),
    metric(
        "tidelog_topic_records_out_total",
        Counter,
        "Records of a topic in this broker's responses to consumers.",
        Source::Topic(|it| it.traffic.records_out),
    ),
];

const REQUESTS: &[Metric<Source>] = &[
    metric(
        "tidelog_requests_total",
        Counter,
        "Requests received, by the API's name in the Kafka protocol, such as Produce.",
        Source::NodeSeries(requests),
    )
    .by(&["api"]),
    metric(
        "tidelog_request_errors_total",
        Counter,
        "Errors in responses, by Kafka's name, such as NOT_LEADER_OR_FOLLOWER. A response counts once for each \
         partition, topic or group that failed. A series appears with its first error.",
        Source::NodeSeries(request_errors),
    )
    .by(&["api", "error"]),
    metric(
        "tidelog_request_duration_seconds",
        Histogram,
        "Time from the arrival of a request until its response is ready to send. This includes the wait of a Fetch \
         for records and of a JoinGroup for a rebalance. A Produce with acks=0 has no response and is not timed. A \
         series appears with its first response.",
        Source::NodeSeries(request_durations),
    )
    .by(&["api"]),
    metric(
        "tidelog_step_cpu_seconds",
        Histogram,
        "CPU time of each run of the broker's state machine. The rate of the sum is the share of one core that it \
         uses. Near 1, the broker cannot take more requests.",
        Source::NodeSeries(|it| vec![Sample { labels: Vec::new(), ..distribution("".into(), it.steps.read()) }]),
    ),
    metric(
        "tidelog_invalid_requests_total",
        Counter,
        "Requests that closed their connection because they were malformed, unsupported, too large or incomplete.",
        Source::Node(|it| load(&it.node.clients.invalid_requests)),
    ),
];

const CONNECTIONS: &[Metric<Source>] = &[
    metric("tidelog_connections", Gauge, "Open client connections.", Source::Node(|it| load(&it.node.clients.open))),
    metric(
        "tidelog_connections_limit",
        Gauge,
        "The most client connections that this broker accepts.",
        Source::Node(|it| it.connections_max),
    ),
    metric(
        "tidelog_connections_accepted_total",
        Counter,
        "Client connections accepted.",
        Source::Node(|it| load(&it.node.clients.accepted)),
    ),
    metric(
        "tidelog_connections_rejected_total",
        Counter,
        "Client connections that were closed at once because the limit was reached.",
        Source::Node(|it| load(&it.node.clients.rejected)),
    ),
    metric(
        "tidelog_authentication_failures_total",
        Counter,
        "Client connections closed because of a failed TLS handshake, a failed login or an expired session.",
        Source::Node(|it| load(&it.node.clients.authentication_failures)),
    ),
    metric(
        "tidelog_audit_dropped_total",
        Counter,
        "Events missing from the audit log, because its queue was full or its file could not be written.",
        Source::Node(|it| load(&it.node.clients.audit_dropped)),
    ),
    metric(
        "tidelog_peers_refused_total",
        Counter,
        "Connections to the inter-broker port that were closed after a failed handshake or an invalid message.",
        Source::Node(|it| load(&it.node.peers_refused)),
    ),
    metric(
        "tidelog_peer_plaintext_connections",
        Gauge,
        "Open connections to and from other brokers that do not use TLS.",
        Source::Node(|it| it.node.peers.plaintext_count()),
    ),
    metric(
        "tidelog_certificate_expiry_timestamp_seconds",
        Gauge,
        "The earliest expiry in a listener's certificate chain, including its authority if the trust store has that, \
         in seconds since the Unix epoch.",
        Source::NodeSeries(|it| it.tls.iter().map(|tls| number([tls.listener().into()], tls.expiry())).collect()),
    )
    .by(&["listener"]),
    metric(
        "tidelog_certificate_reload_refused",
        Gauge,
        "1 while a listener's key store or trust store has changed and the previous contents stay in use.",
        Source::NodeSeries(|it| {
            it.tls.iter().map(|tls| number([tls.listener().into()], tls.is_reload_refused().into())).collect()
        }),
    )
    .by(&["listener"]),
];

const REPLICATION: &[Metric<Source>] = &[
    metric("tidelog_brokers", Gauge, "Brokers in the cluster, including fenced ones.", Source::Broker(|it| it.brokers)),
    metric(
        "tidelog_fenced_brokers",
        Gauge,
        "Brokers in the cluster that the controller has fenced because they stopped sending heartbeats.",
        Source::Broker(|it| it.fenced_brokers),
    ),
    metric(
        "tidelog_controller_leader",
        Gauge,
        "1 if this broker is the controller leader, otherwise 0. The sum over a healthy cluster is 1.",
        Source::Broker(|it| it.is_controller_leader.into()),
    ),
    metric(
        "tidelog_partitions",
        Gauge,
        "Partitions of which this broker has a replica.",
        Source::Broker(|it| it.partitions),
    ),
    metric("tidelog_partition_leaders", Gauge, "Partitions that this broker leads.", Source::Broker(|it| it.leaders)),
    metric(
        "tidelog_under_replicated_partitions",
        Gauge,
        "Partitions that this broker leads and that have fewer in-sync replicas than replicas.",
        Source::Broker(|it| it.under_replicated),
    ),
    metric(
        "tidelog_moving_partitions",
        Gauge,
        "Partitions in the cluster whose replicas are being moved.",
        Source::Broker(|it| it.moves),
    ),
    metric(
        "tidelog_stalled_moves",
        Gauge,
        "Moves in the cluster that will not finish unless something changes. `tidelog partition list` shows why.",
        Source::Broker(|it| it.stalled_moves),
    ),
    metric(
        "tidelog_move_remaining_bytes",
        Gauge,
        "Bytes that the running moves in the cluster have yet to copy.",
        Source::Broker(|it| it.move_remaining_bytes),
    ),
    metric(
        "tidelog_balancer_blocked",
        Gauge,
        "1 if the balancer cannot start a move that is due, such as one for a decommission.",
        Source::Broker(|it| it.is_balancer_blocked.into()),
    ),
    metric(
        "tidelog_under_min_isr_partitions",
        Gauge,
        "Partitions that this broker leads and that have fewer in-sync replicas than min.insync.replicas. They reject \
         writes with acks=all.",
        Source::Broker(|it| it.under_min_isr),
    ),
    metric(
        "tidelog_offline_partitions",
        Gauge,
        "Partitions in the whole cluster for which this broker knows no leader. Every broker reports them, so \
         aggregate with min or max, not with sum.",
        Source::Broker(|it| it.offline),
    ),
    metric(
        "tidelog_leader_elections_total",
        Counter,
        "Elections that this broker won, including leadership transfers and the first election of a new partition. \
         The kind is controller or partition.",
        Source::NodeSeries(|it| {
            let kinds = [("controller", &it.elections.controller), ("partition", &it.elections.partitions)];
            kinds.map(|(kind, count)| number([kind.into()], load(count))).into()
        }),
    )
    .by(&["kind"]),
];

const STORAGE: &[Metric<Source>] = &[
    metric(
        "tidelog_disk_free_bytes",
        Gauge,
        "Bytes available to the broker on the file system of the data directory.",
        Source::BrokerSeries(|it| it.disk_space.iter().map(|space| number([], space.usable_bytes)).collect()),
    ),
    metric(
        "tidelog_disk_size_bytes",
        Gauge,
        "Size of the file system of the data directory.",
        Source::BrokerSeries(|it| it.disk_space.iter().map(|space| number([], space.total_bytes)).collect()),
    ),
    metric(
        "tidelog_disk_full",
        Gauge,
        "1 while the disk has no free space or the broker cannot allocate any, and for up to 20 seconds afterwards.",
        Source::Broker(|it| it.is_disk_full.into()),
    ),
    metric(
        "tidelog_damaged_partitions",
        Gauge,
        "Partitions whose replica on this broker has a missing or corrupt file.",
        Source::Broker(|it| it.damaged),
    ),
    metric(
        "tidelog_scrub_age_seconds",
        Gauge,
        "Time since the scrub last completed a pass over all segments and indexes, or since its first pass began.",
        Source::Broker(|it| it.scrub_age.as_millis() / 1_000),
    ),
    metric(
        "tidelog_disk_sync_duration_seconds",
        Histogram,
        "Time to make data durable. The kind is journal for the write of a journal block, which producers wait for, \
         and segment for a background sync of segment files.",
        Source::NodeSeries(|it| {
            let kinds = [("journal", &it.syncs.journal), ("segment", &it.syncs.segments)];
            kinds.map(|(kind, durations)| distribution(kind.into(), durations.read())).into()
        }),
    )
    .by(&["kind"]),
    metric(
        "tidelog_disk_syncs_total",
        Counter,
        "Disk syncs (fsync, fdatasync, syncfs and O_DSYNC writes), including failed ones.",
        Source::Node(|it| it.node.disk.syncs()),
    ),
    metric(
        "tidelog_disk_journal_blocks_total",
        Counter,
        "Blocks written to the journal, the broker's write-ahead log. Each block is one group commit.",
        Source::Node(|it| it.node.disk.journal_blocks()),
    ),
    metric(
        "tidelog_disk_journal_bytes_total",
        Counter,
        "Bytes written to the journal.",
        Source::Node(|it| it.node.disk.journal_bytes()),
    ),
    metric(
        "tidelog_bulk_bytes_total",
        Counter,
        "Bytes of the journal that were written to bulk files. Large batches in them are not written again.",
        Source::Node(|it| it.node.disk.bulk_bytes()),
    ),
    metric(
        "tidelog_bulk_read_bytes_total",
        Counter,
        "Bytes of batches that were read from bulk files.",
        Source::Node(|it| it.node.disk.bulk_read_bytes()),
    ),
    metric(
        "tidelog_bulk_discarded_bytes_total",
        Counter,
        "Disk space that was freed by punching holes into bulk files.",
        Source::Node(|it| it.node.disk.bulk_discarded_bytes()),
    ),
    metric(
        "tidelog_log_size_bytes",
        Gauge,
        "Size of the record batches in all of this broker's replicas. The journal and the indexes are not included.",
        Source::Broker(|it| it.log_bytes),
    ),
    metric(
        "tidelog_topic_log_size_bytes",
        Gauge,
        "Size of the record batches in this broker's replicas of a topic.",
        Source::Topic(|it| it.log_bytes),
    ),
    metric(
        "tidelog_compaction_backlog_bytes",
        Gauge,
        "Size of the segments that are due for compaction on this broker and are not compacted yet.",
        Source::Broker(|it| it.compaction_backlog_bytes),
    ),
    metric(
        "tidelog_compaction_backlog_partitions",
        Gauge,
        "Replicas on this broker that are being compacted or are waiting for their turn.",
        Source::Broker(|it| it.compaction_backlog_partitions),
    ),
];

const TIERED_STORAGE: &[Metric<Source>] = &[
    metric(
        "tidelog_remote_store_failing",
        Gauge,
        "1 if some kind of request to this broker's object store keeps failing or hangs, or if the store lacks the \
         cluster's marker, is outdated, or is ahead of the cluster.",
        Source::Broker(|it| {
            let health = it.store.status.health;
            (!matches!(health, StoreHealth::Absent | StoreHealth::Unchecked | StoreHealth::Usable)).into()
        }),
    ),
    metric(
        "tidelog_remote_requests_total",
        Counter,
        "Requests to the object store. The type label is put, get, list or delete.",
        Source::BrokerSeries(|Metrics { store, .. }| {
            let counts = [("put", store.puts), ("get", store.gets), ("list", store.lists), ("delete", store.deletes)];
            counts.into_iter().map(|(kind, count)| number([kind.into()], count)).collect()
        }),
    )
    .by(&["type"]),
    metric(
        "tidelog_remote_errors_total",
        Counter,
        "Requests to the object store that failed or returned damaged data.",
        Source::Broker(|it| it.store.errors),
    ),
    metric(
        "tidelog_remote_uploaded_bytes_total",
        Counter,
        "Bytes in the requests to store an object.",
        Source::Broker(|it| it.store.uploaded_bytes),
    ),
    metric(
        "tidelog_remote_downloaded_bytes_total",
        Counter,
        "Bytes of records and indexes that were requested from the object store.",
        Source::Broker(|it| it.store.downloaded_bytes),
    ),
    metric(
        "tidelog_remote_cache_bytes",
        Gauge,
        "Size of the downloaded data that is kept in memory.",
        Source::Broker(|it| it.store.cache_bytes),
    ),
    metric(
        "tidelog_remote_size_bytes",
        Gauge,
        "Size of the remote segments of the partitions that this broker leads.",
        Source::Broker(|it| it.store.remote_bytes),
    ),
    metric(
        "tidelog_topic_remote_size_bytes",
        Gauge,
        "Size of a topic's remote segments in the partitions that this broker leads.",
        Source::Topic(|it| it.remote_bytes),
    ),
    metric(
        "tidelog_remote_segments",
        Gauge,
        "Remote segments of the partitions that this broker leads.",
        Source::Broker(|it| it.store.remote_segments),
    ),
    metric(
        "tidelog_remote_pending_bytes",
        Gauge,
        "Size of the sealed segments that await their upload in the partitions that this broker leads.",
        Source::Broker(|it| it.store.pending_bytes),
    ),
    metric(
        "tidelog_remote_pending_age_seconds",
        Gauge,
        "Time since the last append to the oldest of those segments, or 0 if there is none.",
        Source::Broker(|it| it.store.pending_age.as_millis() / 1_000),
    ),
];

const GROUPS: &[Metric<Source>] = &[
    metric(
        "tidelog_consumer_group_lag",
        Gauge,
        "The high watermark minus the committed offset, summed over the partitions of a topic for which a group has \
         committed an offset. Deleted records do not count. Only the group's coordinator reports it. For a share \
         group, each broker reports the records that are neither acknowledged nor archived in the partitions that it \
         leads.",
        Source::BrokerSeries(|it| {
            it.lags.iter().map(|it| number([it.group.as_str().into(), it.topic.as_str().into()], it.lag)).collect()
        }),
    )
    .by(&["group", "topic"]),
    metric(
        "tidelog_consumer_groups",
        Gauge,
        "Consumer groups that this broker coordinates. The state label is Empty, PreparingRebalance, \
         CompletingRebalance, Assigning, Reconciling or Stable; states without groups are omitted.",
        Source::BrokerSeries(|it| {
            it.consumer_groups.states.iter().map(|(state, count)| number([(*state).into()], *count)).collect()
        }),
    )
    .by(&["state"]),
    metric(
        "tidelog_consumer_group_members",
        Gauge,
        "Members of the consumer groups that this broker coordinates.",
        Source::Broker(|it| it.consumer_groups.members),
    ),
    metric(
        "tidelog_consumer_group_rebalances_total",
        Counter,
        "Consumer group rebalances that started a new generation.",
        Source::Broker(|it| it.consumer_groups.rebalances),
    ),
    metric(
        "tidelog_consumer_group_commits_total",
        Counter,
        "Offsets committed by consumer groups, counted per partition.",
        Source::Broker(|it| it.consumer_groups.commits),
    ),
    metric(
        "tidelog_consumer_group_expired_total",
        Counter,
        "Committed offsets that were removed because they expired or their topic was deleted.",
        Source::Broker(|it| it.consumer_groups.expired),
    ),
];

const BACKUPS: &[Metric<Source>] = &[
    metric(
        "tidelog_backup_age_seconds",
        Gauge,
        "Time since the instant of the cluster's last backup that misses no partition, apart from excluded topics. It \
         has no series before the first such backup at feature level 17.",
        Source::BrokerSeries(|it| it.backup_age.iter().map(|age| number([], age.as_millis() / 1_000)).collect()),
    ),
    metric(
        "tidelog_cluster_paused",
        Gauge,
        "1 while the cluster is paused after a restore, and so deletes nothing.",
        Source::Broker(|it| it.is_paused.into()),
    ),
];

const FETCH_SESSIONS: &[Metric<Source>] = &[
    metric(
        "tidelog_fetch_sessions",
        Gauge,
        "Fetch sessions on this broker. At `max.incremental.fetch.session.cache.slots`, further consumers get none.",
        Source::Broker(|it| it.fetch_sessions.sessions),
    ),
    metric(
        "tidelog_fetch_session_partitions",
        Gauge,
        "Partitions in those sessions.",
        Source::Broker(|it| it.fetch_sessions.partitions),
    ),
    metric(
        "tidelog_fetch_session_evictions_total",
        Counter,
        "Fetch sessions that were dropped to keep the cache within its limits.",
        Source::Broker(|it| it.fetch_sessions.evictions),
    ),
];

const SHARE_GROUPS: &[Metric<Source>] = &[
    metric(
        "tidelog_share_sessions",
        Gauge,
        "Share sessions on this broker.",
        Source::Broker(|it| it.share_partitions.sessions),
    ),
    metric(
        "tidelog_share_partitions",
        Gauge,
        "Pairs of a share group and a partition that this broker leads.",
        Source::Broker(|it| it.share_partitions.partitions),
    ),
    metric(
        "tidelog_share_acquired_records",
        Gauge,
        "Records that members of share groups hold in the partitions that this broker leads.",
        Source::Broker(|it| it.share_partitions.acquired_records),
    ),
    metric(
        "tidelog_share_deliveries_total",
        Counter,
        "Records delivered to members of share groups.",
        Source::Broker(|it| it.share_partitions.delivered),
    ),
    metric(
        "tidelog_share_redeliveries_total",
        Counter,
        "Those of the deliveries that were not the first of their record.",
        Source::Broker(|it| it.share_partitions.redelivered),
    ),
    metric(
        "tidelog_share_lock_expiries_total",
        Counter,
        "Records that became available again because their lock expired.",
        Source::Broker(|it| it.share_partitions.lock_expiries),
    ),
    metric(
        "tidelog_share_delivery_limit_reached_total",
        Counter,
        "Records that were archived because they reached the delivery limit. The log has their offsets.",
        Source::Broker(|it| it.share_partitions.delivery_limit_reached),
    ),
    metric(
        "tidelog_share_dead_letters_pending",
        Gauge,
        "Records that wait for their dead letters.",
        Source::Broker(|it| it.share_partitions.dead_letters_pending),
    ),
    metric(
        "tidelog_share_dead_letters_total",
        Counter,
        "Dead letters. The result label is written, incomplete (without the configured copy) or dropped.",
        Source::BrokerSeries(|it| {
            let it = &it.share_partitions;
            let counts = [
                ("written", it.dead_letters_written),
                ("incomplete", it.dead_letters_incomplete),
                ("dropped", it.dead_letters_dropped),
            ];
            counts.into_iter().map(|(result, count)| number([result.into()], count)).collect()
        }),
    )
    .by(&["result"]),
    metric(
        "tidelog_share_dead_letter_errors_total",
        Counter,
        "Failed attempts to write dead letters. Each is repeated.",
        Source::Broker(|it| it.share_partitions.dead_letter_errors),
    ),
    metric(
        "tidelog_share_acknowledgements_total",
        Counter,
        "Records acknowledged by members of share groups. The type label is accept, release, reject or renew.",
        Source::BrokerSeries(|it| {
            let it = &it.share_partitions;
            let counts =
                [("accept", it.accepted), ("release", it.released), ("reject", it.rejected), ("renew", it.renewed)];
            counts.into_iter().map(|(kind, count)| number([kind.into()], count)).collect()
        }),
    )
    .by(&["type"]),
];

const TRANSACTIONS: &[Metric<Source>] = &[
    metric(
        "tidelog_transactional_ids",
        Gauge,
        "Transactional ids that this broker coordinates.",
        Source::Broker(|it| it.transactions.ids),
    ),
    metric(
        "tidelog_transactions_open",
        Gauge,
        "Transactions that this broker coordinates and that have begun but are not complete.",
        Source::Broker(|it| it.transactions.open),
    ),
    metric(
        "tidelog_transaction_oldest_age_seconds",
        Gauge,
        "Age of the oldest of those transactions, or 0 if there is none.",
        Source::Broker(|it| it.transactions.oldest_age_ms / 1_000),
    ),
    metric(
        "tidelog_transaction_commits_total",
        Counter,
        "Transactions that this broker has committed.",
        Source::Broker(|it| it.transactions.commits),
    ),
    metric(
        "tidelog_transaction_aborts_total",
        Counter,
        "Transactions that this broker has aborted for any reason.",
        Source::Broker(|it| it.transactions.aborts),
    ),
    metric(
        "tidelog_transaction_timeouts_total",
        Counter,
        "Transactions that this broker has aborted because they timed out.",
        Source::Broker(|it| it.transactions.timeouts),
    ),
    metric(
        "tidelog_last_stable_offset_lag",
        Gauge,
        "The high watermark minus the last stable offset, summed over the partitions that this broker leads.",
        Source::Broker(|it| it.last_stable_offset_lag),
    ),
];

const MEMORY: &[Metric<Source>] = &[
    metric(
        "tidelog_memory_limit_bytes",
        Gauge,
        "The limit of each share of the memory budget, `tidelog.memory.bytes`.",
        Source::NodeSeries(memory::limits),
    )
    .by(&["share"]),
    metric(
        "tidelog_memory_used_bytes",
        Gauge,
        "The memory that each share has reserved, or an estimate of it. At the limit, further work waits. From 7/8 of \
         the limit of `state`, new partitions are refused, and from 15/16 new producers and groups.",
        Source::Combined(memory::used),
    )
    .by(&["share"]),
];

const SCRAPES: &[Metric<Source>] = &[
    metric(
        "tidelog_scrape_complete",
        Gauge,
        "1 if the broker's event loop responded in time, and 0 if this scrape lacks the metrics that need it.",
        Source::Node(|it| it.broker.is_some().into()),
    ),
    metric(
        "tidelog_scrape_omitted_topics",
        Gauge,
        "Topics that have no series in this scrape because of the limit on topics.",
        Source::Broker(|it| it.omitted_topics),
    ),
    metric(
        "tidelog_scrape_omitted_lags",
        Gauge,
        "Pairs of group and topic that have no series in this scrape because of the limit on consumer lag series.",
        Source::Broker(|it| it.omitted_lags),
    ),
];

fn load(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

fn distribution(label: Cow<'_, str>, value: Distribution) -> Sample<'_> {
    Sample { labels: vec![label], value: Value::Distribution(value) }
}

/// The variants of `ApiKey` have the names that the Kafka protocol uses.
fn api_name(api: &ApiCounters) -> Cow<'static, str> {
    format!("{:?}", api.key).into()
}

fn requests(counters: &Counters) -> Vec<Sample<'_>> {
    counters.clients.apis.iter().map(|api| number([api_name(api)], load(&api.requests))).collect()
}

fn request_errors(counters: &Counters) -> Vec<Sample<'_>> {
    let series = counters.clients.apis.iter().flat_map(|api| {
        let counts = ErrorCode::ALL.iter().zip(api.errors.iter().map(load)).filter(|(_, count)| *count > 0);
        counts.map(move |(error, count)| number([api_name(api), error.name().into()], count))
    });
    series.collect()
}

fn request_durations(counters: &Counters) -> Vec<Sample<'_>> {
    let used = counters.clients.apis.iter().map(|api| (api, api.durations.read())).filter(|(_, it)| it.count > 0);
    used.map(|(api, durations)| distribution(api_name(api), durations)).collect()
}
