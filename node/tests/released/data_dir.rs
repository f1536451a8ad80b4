//! Data directories that earlier releases wrote open with all their contents. `write_data_dir.py` creates the archives.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::{fs, thread};

use serde::Deserialize;
use serde_json::{Value, json};
use tidelog_core::kafka::messages::{DescribeProducersRequest, InitProducerIdRequest, TopicRequest};
use tidelog_core::kafka::{RequestBody, ResponseBody};

use super::process::{BrokerProcess, eventually};
use crate::common::{Client, Scratch};

/// Committed offsets must not expire as the archives age. Retention and compaction run often, so that they get the
/// chance to delete records if a topic's configuration was misread.
const BROKER_FLAGS: &str = "--config=offsets.retention.minutes=52560000 --config=log.retention.check.interval.ms=100";

/// The archive's `expected.json`.
#[derive(Deserialize)]
struct Expected {
    cluster: String,
    topics: BTreeMap<String, Topic>,
    /// Committed offsets for the topic `orders`, by group and partition.
    groups: BTreeMap<String, BTreeMap<i64, i64>>,
    /// The producers of the topic `idempotent`.
    producers: Vec<Value>,
    /// The lines that the connectors have copied.
    lines: Vec<String>,
}

#[derive(Deserialize)]
struct Topic {
    id: String,
    partitions: usize,
    configs: BTreeMap<String, String>,
    /// In the format of `tidelog consume --json`, ordered by partition and offset.
    records: Vec<Value>,
}

fn unpack(release: &str) -> (Scratch, Expected) {
    let scratch = Scratch::new();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/released/{release}.tar.gz"));
    let status = Command::new("tar").arg("-xzf").arg(archive).current_dir(scratch.path()).status();
    assert!(status.expect("tar is installed").success());
    let expected = fs::read(scratch.join("expected.json")).expect("the archive has this file");
    (scratch, serde_json::from_slice(&expected).expect("valid JSON"))
}

fn text(value: &Value) -> String {
    value.as_str().expect("a string").to_owned()
}

fn number(value: &Value) -> i64 {
    value.as_i64().expect("a number")
}

fn items(value: &Value) -> &[Value] {
    value.as_array().expect("an array")
}

impl Expected {
    fn verify(&self, broker: &BrokerProcess) {
        assert_eq!(broker.json("cluster status")[0]["cluster"], self.cluster);
        let mut names: Vec<String> = broker.json("topic list").iter().map(|topic| text(&topic["topic"])).collect();
        names.retain(|name| !name.starts_with("__"));
        names.sort();
        assert!(names.iter().eq(self.topics.keys()), "{names:?}");
        for (name, topic) in &self.topics {
            topic.verify(name, broker);
        }

        let groups = broker.json("group list").into_iter().map(|group| text(&group["group"]));
        let committed = |group: String| {
            let described = broker.json(&format!("group describe {group}"));
            let positions = items(&described[0]["positions"]).iter();
            (group, positions.map(|entry| (number(&entry["partition"]), number(&entry["position"]))).collect())
        };
        let groups: BTreeMap<_, _> = groups.filter(|group| group != "connect-sink").map(committed).collect();
        assert_eq!(groups, self.groups);
    }

    /// Must run before the next write to the topic, which expires producers that have been idle for a day.
    fn verify_producers(&self, broker: &BrokerProcess) {
        let mut client = Client::connect(broker.address);
        let topics = vec![TopicRequest { name: "idempotent".to_owned(), partition_indexes: vec![0] }];
        let request = RequestBody::DescribeProducers(DescribeProducersRequest { topics });
        let ResponseBody::DescribeProducers(response) = client.call(0, &request) else { panic!("wrong response type") };
        let producers = response.topics[0].partitions[0].active_producers.iter().map(
            |state| json!({"id": state.producer_id, "epoch": state.producer_epoch, "last_sequence": state.last_sequence}),
        );
        assert_eq!(producers.collect::<Vec<_>>(), self.producers);

        let request = RequestBody::InitProducerId(InitProducerIdRequest::default());
        let ResponseBody::InitProducerId(response) = client.call(0, &request) else { panic!("wrong response type") };
        let is_new = self.producers.iter().all(|producer| number(&producer["id"]) < response.producer_id);
        assert!(is_new, "a producer id was reused: {response:?}");
    }

    /// Appends a record to every partition, which must get the offset after the last stored one.
    fn append(&mut self, broker: &BrokerProcess) {
        for (name, topic) in self.topics.iter_mut().filter(|(name, _)| *name != "lines") {
            for partition in 0..topic.partitions {
                let ack = broker.json(&format!("produce {name} --partition={partition} --key-separator=:")).remove(0);
                let last = topic.records.iter().rfind(|record| record["partition"] == partition);
                assert_eq!(ack["offset"], last.map_or(0, |record| number(&record["offset"]) + 1), "{name}-{partition}");
                topic.records.push(ack);
            }
            topic.records.sort_by_key(|record| number(&record["partition"]));
        }
    }
}

impl Topic {
    fn verify(&self, name: &str, broker: &BrokerProcess) {
        let described = broker.json(&format!("topic describe {name}")).remove(0);
        assert_eq!(described["id"], self.id, "{name}");
        assert_eq!(items(&described["partitions"]).len(), self.partitions, "{name}");
        let overrides = items(&described["configs"]).iter().filter(|config| config["is_default"] == false);
        let overrides: BTreeMap<_, _> =
            overrides.map(|config| (text(&config["name"]), text(&config["value"]))).collect();
        assert_eq!(overrides, self.configs, "{name}");

        let mut records = broker.json(&format!("consume {name} --from-beginning --exit-at-end"));
        records.sort_by_key(|record| number(&record["partition"]));
        assert_eq!(records.len(), self.records.len(), "{name}");
        for (record, expected) in records.iter().zip(&self.records) {
            for (field, value) in expected.as_object().expect("an object") {
                assert_eq!(record[field], *value, "{field} of {name}-{} at {}", record["partition"], record["offset"]);
            }
        }
    }
}

/// Verifies the stored state, raises the feature level, writes more, kills the broker, and verifies everything again.
fn verify_across_restart(directory: &Scratch, expected: &mut Expected) -> BrokerProcess {
    let broker = BrokerProcess::spawn(directory.path(), BROKER_FLAGS).ready();
    expected.verify(&broker);
    expected.verify_producers(&broker);
    broker.json("cluster upgrade");
    expected.append(&broker);
    drop(broker);
    let broker = BrokerProcess::spawn(directory.path(), BROKER_FLAGS).ready();
    expected.verify(&broker);
    broker
}

#[test]
fn data_of_4388416_is_complete() {
    let (directory, mut expected) = unpack("4388416");
    let broker = verify_across_restart(&directory, &mut expected);
    drop(broker);

    // Both connectors resume from their stored offsets, so each line reaches the sink exactly once.
    let mut source = fs::File::options().append(true).open(directory.join("source.txt")).expect("the source file");
    source.write_all(b"new line\n").expect("the file is writable");
    expected.lines.push("new line".to_owned());
    let flags = format!("{BROKER_FLAGS} --connect worker.properties source.properties sink.properties");
    let _broker = BrokerProcess::spawn(directory.path(), &flags).ready();
    let sink = eventually(|| {
        let sink = fs::read_to_string(directory.join("sink.txt")).expect("the sink file");
        if sink.ends_with("new line\n") { Ok(sink) } else { Err("the new line did not reach the sink") }
    });
    assert_eq!(sink.lines().collect::<Vec<_>>(), expected.lines);
}

#[test]
fn data_of_469b715_is_complete() {
    let (directory, mut expected) = unpack("469b715");
    verify_across_restart(&directory, &mut expected);
}

#[test]
fn refusals_due_to_the_feature_level_name_cluster_upgrade() {
    let (directory, _) = unpack("469b715");
    let broker = BrokerProcess::spawn(directory.path(), BROKER_FLAGS).ready();
    let commands = [
        "consume orders --group=readers --from-beginning --exit-at-end",
        "group describe readers",
        "topic create compacted --config=cleanup.policy=compact",
        "topic create expiring --config=retention.ms=1000",
        "topic alter orders --config=max.message.bytes=1000",
        "topic alter orders --partitions=3",
        "topic delete-records codec-none --before=1",
        "txn list",
    ];
    // Group commands retry until their timeout, so the commands run concurrently.
    thread::scope(|scope| {
        let broker = &broker;
        for command in commands {
            let attempt = move || match broker.run(&format!("{command} --timeout=4")) {
                Ok(_) => panic!("{command} succeeded at feature level 0"),
                Err(error) if error.contains("Run `tidelog cluster upgrade`") => Ok(()),
                Err(error) => Err(error),
            };
            scope.spawn(move || eventually(attempt));
        }
    });
    broker.json("cluster upgrade");
    for command in commands {
        broker.json(command);
    }
}
