//! The table and the store of a compacted topic against a real broker.

use bytes::Bytes;
use tidelog_client::compacted::{Demand, End, Notice, Store, Table, TableError, TopicSpec, Update, Written};
use tidelog_client::link::Link;
use tidelog_client::{Assignment, Config, Effect, IsolationLevel, OffsetSpec, Operation, Record, call};
use tidelog_protocol::kafka::ApiKey;
use tidelog_protocol::rng::Rng;
use tidelog_protocol::time::Duration;

use super::world::config;
use crate::support::hosted::{HostedClient, one_broker};
use crate::support::test_cluster::TestCluster;
use crate::support::wire::Wire;

const TICK: Duration = Duration::from_millis(20);
const TOPIC: &str = "state";

/// A process with a store. It runs only while a test waits for it.
struct Process {
    name: String,
    store: Store,
    wire: Wire,
    demand: Demand,
    notices: Vec<Notice>,
    written: Vec<Written>,
    /// Whether to withhold the next EndTxn request, which is then kept in `withheld`.
    withholds_commit: bool,
    withheld: Option<Effect>,
}

impl Process {
    /// `number` must be positive and differ from that of the cluster's other clients.
    fn new(cluster: &mut TestCluster, number: u64, configs: &[(&str, &str)]) -> Self {
        let configs = [("cleanup.policy", "compact")].iter().chain(configs);
        let topic = TopicSpec {
            name: TOPIC.to_owned(),
            setting: "state.topic".to_owned(),
            partitions: 1,
            replicas: None,
            configs: configs.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            writer_header: Some(("service".to_owned(), "own".into())),
        };
        let config =
            Config { bootstrap: vec![("host1".to_owned(), 9092)], allow_auto_topic_creation: false, ..config() };
        let table = Table::new(topic, IsolationLevel::ReadCommitted, Link::new(0, config.clone()));
        Self {
            name: format!("writer-{number}"),
            store: Store::new(table, Link::new(1, config), "service".to_owned(), Rng::stream(number, &[])),
            wire: Wire::new(cluster, number),
            demand: Demand::None,
            notices: Vec::new(),
            written: Vec::new(),
            withholds_commit: false,
            withheld: None,
        }
    }

    /// Starts a process, and waits until it has read the topic.
    fn start(cluster: &mut TestCluster, number: u64, configs: &[(&str, &str)]) -> Self {
        let mut process = Self::new(cluster, number, configs);
        process.run_until(cluster, |it| it.store.table.is_loaded());
        process
    }

    /// Does all the work that is due.
    fn step(&mut self, cluster: &mut TestCluster) {
        let mut inputs = Vec::new();
        loop {
            let (now, mut effects) = (cluster.now, Vec::new());
            inputs.extend(self.wire.next_input(cluster));
            let mut again = !inputs.is_empty();
            for input in inputs.drain(..) {
                self.store.table.link.on_net(now, &input, &mut |effect| effects.push(effect));
                self.store.link.on_net(now, &input, &mut |effect| effects.push(effect));
            }
            self.store.read(now.mono, &mut self.notices);
            let has_marker = |table: &Table, offset| table.get(&self.name).is_some_and(|it| it.offset == offset);
            self.written.extend(self.store.drive(now.mono, &has_marker, &mut self.notices));
            self.store.begin(now.mono, self.demand);
            again |= self.store.table.link.flush(now, &mut |effect| effects.push(effect));
            again |= self.store.link.flush(now, &mut |effect| effects.push(effect));
            for effect in effects {
                if is_commit(&effect) && std::mem::take(&mut self.withholds_commit) {
                    self.withheld = Some(effect);
                } else {
                    inputs.extend(self.wire.execute(cluster, effect));
                }
            }
            if !again {
                return;
            }
        }
    }

    fn run_until(&mut self, cluster: &mut TestCluster, is_done: impl Fn(&Self) -> bool) {
        let deadline = cluster.now.mono + Duration::from_secs(90);
        self.step(cluster);
        while !is_done(self) {
            assert!(cluster.now.mono < deadline, "{}: {:?}", self.store.obstacle(), self.store.table.error());
            cluster.pass(TICK);
            self.step(cluster);
        }
    }

    fn run_for(&mut self, cluster: &mut TestCluster, span: Duration) {
        for _ in 0..span.0 / TICK.0 {
            cluster.pass(TICK);
            self.step(cluster);
        }
    }

    fn read_to(&mut self, cluster: &mut TestCluster, end: End) {
        let ticket = self.store.table.read_to(end);
        self.run_until(cluster, |it| it.store.table.has_reached(ticket));
    }

    fn wait_to_decide(&mut self, cluster: &mut TestCluster) {
        self.demand = Demand::Normal;
        self.run_until(cluster, |it| it.store.is_deciding());
        self.demand = Demand::None;
    }

    fn write(&mut self, updates: &[(&str, Option<&str>)]) {
        self.store
            .write(update(&self.name, Some("")), updates.iter().map(|(key, value)| update(key, *value)).collect());
    }

    fn outcome(&mut self, cluster: &mut TestCluster) -> Written {
        self.run_until(cluster, |it| !it.written.is_empty());
        assert_eq!(self.written.len(), 1, "{:?}", self.written);
        self.written.remove(0)
    }

    fn commit(&mut self, cluster: &mut TestCluster, updates: &[(&str, Option<&str>)]) {
        self.wait_to_decide(cluster);
        self.write(updates);
        assert_eq!(self.outcome(cluster), Written::Committed);
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.store.table.get(key).map(|entry| std::str::from_utf8(&entry.value).unwrap())
    }
}

fn is_commit(effect: &Effect) -> bool {
    // The API key follows the size of the frame.
    matches!(effect, Effect::Transmit { bytes, .. } if bytes.concat()[4..6] == (ApiKey::EndTxn as i16).to_be_bytes())
}

fn update(key: &str, value: Option<&str>) -> Update {
    (key.to_owned().into(), value.map(|value| value.to_owned().into()))
}

fn put(key: &str, value: Option<&str>, writer: Option<&'static str>) -> Operation {
    let (key, value) = update(key, value);
    let headers = writer.map(|writer| ("service".to_owned(), Some(writer.into()))).into_iter().collect();
    call::produce(TOPIC, Some(0), Record { key: Some(key), value, headers, timestamp: None }).into_operation()
}

fn create(cluster: &mut TestCluster, admin: &mut HostedClient, partitions: i32, policy: &str) {
    let configs = vec![("cleanup.policy".to_owned(), policy.to_owned())];
    admin.request(cluster, call::create_topic(TOPIC, partitions, 1, configs));
}

#[test]
fn table_creates_its_topic_and_holds_the_last_value_of_each_key() {
    let cluster = &mut one_broker(|_| {});
    let mut process = Process::start(cluster, 1, &[]);
    assert_eq!(process.notices, [Notice::Created(TOPIC.to_owned())]);
    process.commit(cluster, &[("a", Some("1")), ("b", Some("2")), ("c", Some("3"))]);
    process.store.table.take_changed();
    process.commit(cluster, &[("a", Some("4")), ("b", None)]);
    assert_eq!(Vec::from_iter(process.store.table.take_changed()), ["a", "b", "writer-1"]);

    let late = Process::start(cluster, 2, &[]);
    assert_eq!(["a", "b", "c"].map(|key| late.value(key)), [Some("4"), None, Some("3")]);
    assert_eq!(late.store.table.entries(), process.store.table.entries());
    assert_eq!(late.notices, []);
}

#[test]
fn only_the_high_watermark_covers_records_behind_an_open_transaction() {
    let cluster = &mut one_broker(|_| {});
    let mut process = Process::start(cluster, 1, &[]);
    let mut open = HostedClient::producer(cluster, 2, "open", None);
    open.ok(cluster, Operation::BeginTransaction);
    open.ok(cluster, put("aborted", Some("1"), None));
    HostedClient::new(cluster, 3).ok(cluster, put("behind", Some("2"), None));

    let ticket = process.store.table.read_to(End::HighWatermark);
    process.read_to(cluster, End::Stable);
    process.run_for(cluster, Duration::from_secs(2));
    assert!(process.store.table.entries().is_empty() && !process.store.table.has_reached(ticket));
    assert_eq!(process.store.table.obstacle(), "waiting for an open transaction in state-0 to end");

    open.ok(cluster, Operation::AbortTransaction);
    process.run_until(cluster, |it| it.store.table.has_reached(ticket));
    assert_eq!([process.value("aborted"), process.value("behind")], [None, Some("2")]);
}

#[test]
fn reader_that_has_missed_a_tombstone_drops_the_key() {
    let cluster = &mut one_broker(|cluster| cluster.settings.segment_bytes_max = 2_000);
    let mut process =
        Process::start(cluster, 1, &[("min.cleanable.dirty.ratio", "0"), ("delete.retention.ms", "2000")]);
    let mut client = HostedClient::new(cluster, 2);
    client.ok(cluster, put("gone", Some("1"), None));
    process.read_to(cluster, End::Stable);
    assert_eq!(process.value("gone"), Some("1"));

    // The reader's pending fetch expires first, so that it cannot return the tombstone.
    cluster.pass(Duration::from_secs(5));
    client.ok(cluster, put("gone", None, None));
    for _ in 0..30 {
        client.ok(cluster, put("other", Some(&"x".repeat(900)), None));
        cluster.pass(Duration::from_millis(500));
    }
    let from_start = Assignment { topic: TOPIC.to_owned(), partition: 0, from: OffsetSpec::Earliest };
    client.request(cluster, call::assign(vec![from_start]));
    let first = client.request(cluster, call::poll(1, Duration::from_secs(5))).records.remove(0);
    assert_eq!(first.key, Some(Bytes::from("other")), "compaction has removed the tombstone");

    process.read_to(cluster, End::Stable);
    assert_eq!(process.value("gone"), None);
}

#[test]
fn records_of_another_service_are_flagged_and_reported_once() {
    let cluster = &mut one_broker(|_| {});
    let mut client = HostedClient::new(cluster, 1);
    create(cluster, &mut client, 1, "compact");
    for (key, writer) in [("a", None), ("b", Some("own")), ("c", Some("other")), ("d", Some("other"))] {
        client.ok(cluster, put(key, Some(""), writer));
    }
    let process = Process::start(cluster, 2, &[]);
    let is_foreign: Vec<_> = process.store.table.entries().values().map(|entry| entry.is_foreign).collect();
    assert_eq!(is_foreign, [false, false, true, true]);
    let topic = "topic state (state.topic)".to_owned();
    assert_eq!(process.notices, [Notice::ForeignRecord { topic, writer: "other".into() }]);
}

#[test]
fn store_refuses_a_topic_with_retention_or_several_partitions() {
    let retention = TableError::NotCompacted("compact,delete".to_owned());
    for (partitions, policy, error) in
        [(1, "compact,delete", retention), (2, "compact", TableError::TooManyPartitions(2))]
    {
        let cluster = &mut one_broker(|_| {});
        let mut admin = HostedClient::new(cluster, 1);
        create(cluster, &mut admin, partitions, policy);
        let mut process = Process::new(cluster, 2, &[]);
        process.run_until(cluster, |it| it.store.table.error().is_some());
        assert_eq!(process.store.table.error(), Some(&error));

        process.demand = Demand::Urgent;
        process.run_for(cluster, Duration::from_secs(1));
        let ids = admin.request(cluster, call::list_transactions(1, Default::default()));
        assert_eq!(ids, [], "a store that cannot write must not fence the others");
    }
}

#[test]
fn table_keeps_its_contents_when_the_topic_is_recreated() {
    let cluster = &mut one_broker(|_| {});
    let mut process = Process::start(cluster, 1, &[]);
    process.commit(cluster, &[("a", Some("old"))]);
    let mut admin = HostedClient::new(cluster, 2);
    admin.ok(cluster, Operation::DeleteTopic { name: TOPIC.to_owned() });
    create(cluster, &mut admin, 1, "compact");
    (0..5).for_each(|_| _ = admin.ok(cluster, put("a", Some("new"), None)));
    process.run_until(cluster, |it| it.store.table.error().is_some());
    assert_eq!((process.store.table.error(), process.value("a")), (Some(&TableError::Recreated), Some("old")));
}

#[test]
fn write_aborts_if_the_topic_has_changed_since_the_decision() {
    let cluster = &mut one_broker(|_| {});
    let mut process = Process::start(cluster, 1, &[]);
    process.wait_to_decide(cluster);
    Process::start(cluster, 2, &[]).commit(cluster, &[("a", Some("other store"))]);
    process.write(&[("a", Some("stale"))]);
    assert_eq!(process.outcome(cluster), Written::Aborted);

    // A plain producer fences no writer, so only the offset of the marker shows the change.
    process.wait_to_decide(cluster);
    assert_eq!(process.value("a"), Some("other store"));
    HostedClient::new(cluster, 3).ok(cluster, put("a", Some("producer"), None));
    process.write(&[("a", Some("stale"))]);
    assert_eq!(process.outcome(cluster), Written::Aborted);
    process.wait_to_decide(cluster);
    assert_eq!(process.value("a"), Some("producer"));
}

#[test]
fn commit_without_a_response_is_settled_by_the_marker() {
    for (is_delivered, outcome, value) in [(true, Written::Committed, Some("1")), (false, Written::Aborted, None)] {
        let cluster = &mut one_broker(|_| {});
        let mut process = Process::start(cluster, 1, &[]);
        process.wait_to_decide(cluster);
        process.withholds_commit = true;
        process.write(&[("a", Some("1"))]);
        process.run_until(cluster, |it| it.withheld.is_some());
        if is_delivered {
            process.wire.execute(cluster, process.withheld.take().unwrap());
        }
        // The process loses its connections, and is fenced before it can repeat the request.
        process.wire = Wire::new(cluster, 2);
        Process::start(cluster, 3, &[]).commit(cluster, &[("b", Some("2"))]);
        assert_eq!(process.outcome(cluster), outcome);
        assert_eq!(process.value("a"), value);
    }
}

#[test]
fn oversized_update_is_identified_and_nothing_is_written() {
    let cluster = &mut one_broker(|_| {});
    let mut process = Process::start(cluster, 1, &[]);
    process.wait_to_decide(cluster);
    process.write(&[("small", Some("1")), ("large", Some(&"x".repeat(2 << 20)))]);
    let outcome = process.outcome(cluster);
    assert!(matches!(outcome, Written::Rejected(1, _)), "{outcome:?}");
    process.wait_to_decide(cluster);
    assert!(process.store.table.entries().is_empty());
}
