//! Checks that a data directory of a release opens with all its contents.
//! `node/e2e/write_data_dir.py` creates the archives.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;

use serde::Deserialize;
use serde_json::{Value, json};
use tidelog_protocol::kafka::messages::{DescribeProducersRequest, InitProducerIdRequest, TopicRequest};
use tidelog_protocol::kafka::{RequestBody, ResponseBody};
use tidelog_testkit::kafka::Client;
use tidelog_testkit::{Command, Scratch, eventually, free_address};

use super::broker_process::{BrokerProcess, binary, unpack};

/// Committed offsets must not expire as the archives age. Retention and compaction run often, so that they get the
/// chance to delete records if a topic's configuration was misread.
pub(crate) const BROKER_FLAGS: &str =
    "--config=offsets.retention.minutes=52560000 --config=log.retention.check.interval.ms=100";

/// The archive's `expected.json`.
#[derive(Deserialize)]
pub(crate) struct Expected {
    pub(crate) cluster: String,
    pub(crate) topics: BTreeMap<String, Topic>,
    /// Committed offsets for the topic `orders`, by group and partition.
    groups: BTreeMap<String, BTreeMap<i64, i64>>,
    /// The producers of the topic `idempotent`.
    producers: Vec<Value>,
    /// The output of the commands that list users, ACLs and quotas.
    #[serde(default)]
    listings: BTreeMap<String, Vec<Value>>,
    /// The transactional ids whose transactions were open when the broker was killed.
    #[serde(default)]
    open_transactions: Vec<String>,
}

#[derive(Deserialize)]
pub(crate) struct Topic {
    id: String,
    partitions: usize,
    configs: BTreeMap<String, String>,
    /// In the format of `tidelog consume --json`, ordered by partition and offset.
    pub(crate) records: Vec<Value>,
    /// The offsets of the records in aborted and open transactions. Such a topic has one partition.
    #[serde(default)]
    uncommitted: Vec<i64>,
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

/// Asserts that an object has the expected fields. A later release may print more.
fn assert_fields(actual: &Value, expected: &Value, context: &str) {
    for (field, value) in expected.as_object().expect("an object") {
        assert_eq!(actual[field], *value, "{field} of {context}");
    }
}

impl Expected {
    fn verify(&self, broker: &BrokerProcess) {
        assert_eq!(broker.json("cluster status")[0]["cluster"], self.cluster);
        let mut names: Vec<String> = broker.json("topic list").iter().map(|topic| text(&topic["topic"])).collect();
        names.retain(|name| !name.starts_with("__") && !name.starts_with("connect-"));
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
        let groups: BTreeMap<_, _> = groups.filter(|group| !group.starts_with("connect-")).map(committed).collect();
        assert_eq!(groups, self.groups);

        for (command, expected) in &self.listings {
            let listed = broker.json(command);
            assert_eq!(listed.len(), expected.len(), "{command}: {listed:?}");
            listed.iter().zip(expected).for_each(|(entry, expected)| assert_fields(entry, expected, command));
        }
    }

    /// Aborts the open transactions, unless they have timed out since the archive was written.
    fn abort_transactions(&self, broker: &BrokerProcess) {
        for id in &self.open_transactions {
            eventually(|| broker.run(&format!("txn abort {id}")));
        }
        for (name, topic) in self.topics.iter().filter(|(_, topic)| !topic.uncommitted.is_empty()) {
            let all = topic.records.iter().map(|record| number(&record["offset"]));
            let committed: Vec<i64> = all.filter(|offset| !topic.uncommitted.contains(offset)).collect();
            let command = format!("consume {name} --from-beginning --exit-at-end --isolation-level=read_committed");
            // The markers of a transaction that has timed out may still be on their way.
            eventually(|| {
                let read: Vec<i64> = broker.json(&command).iter().map(|record| number(&record["offset"])).collect();
                if read == committed { Ok(()) } else { Err(format!("{name} has {read:?} instead of {committed:?}")) }
            });
        }
    }

    fn verify_new_producer_id(&self, broker: &BrokerProcess) {
        let mut client = Client::connect(broker.address);
        let request = RequestBody::InitProducerId(InitProducerIdRequest::default());
        let ResponseBody::InitProducerId(response) = client.call(0, &request) else { panic!("wrong response type") };
        let is_new = self.producers.iter().all(|producer| number(&producer["id"]) < response.producer_id);
        assert!(is_new, "a producer id was reused: {response:?}");
    }

    /// Appends a record to every partition, which must get the offset after the last stored one and the new markers.
    fn append(&mut self, broker: &BrokerProcess) {
        for (name, topic) in self.topics.iter_mut().filter(|(name, _)| *name != "lines") {
            let markers = if topic.uncommitted.is_empty() { 0 } else { self.open_transactions.len() as i64 };
            for partition in 0..topic.partitions {
                let ack = broker.json(&format!("produce {name} --partition={partition} --key-separator=:")).remove(0);
                let last = topic.records.iter().rfind(|record| record["partition"] == partition);
                let end = last.map_or(0, |record| number(&record["offset"]) + 1);
                assert_eq!(ack["offset"], end + markers, "{name}-{partition}");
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

        let mut records =
            broker.json(&format!("consume {name} --from-beginning --exit-at-end --isolation-level=read_uncommitted"));
        records.sort_by_key(|record| number(&record["partition"]));
        assert_eq!(records.len(), self.records.len(), "{name}");
        for (record, expected) in records.iter().zip(&self.records) {
            assert_fields(record, expected, &format!("{name}-{} at {}", record["partition"], record["offset"]));
        }
    }
}

/// Verifies the stored producers, which have been idle for more than a day.
///
/// A leader may expire them at its first retention check of their partition. With the default interval, it checks one
/// partition per tick, so a request right after the start usually comes first. If not, a new copy of the data is tried.
pub(crate) fn verify_producers(release: &str, flags: &str) {
    eventually(|| {
        let (directory, expected) = unpack::<Expected>(release);
        let broker = BrokerProcess::spawn(directory.path(), flags).ready();
        let mut client = Client::connect(broker.address);
        let topics = vec![TopicRequest { name: "idempotent".to_owned(), partition_indexes: vec![0] }];
        let request = RequestBody::DescribeProducers(DescribeProducersRequest { topics });
        let states = eventually(|| {
            let ResponseBody::DescribeProducers(mut response) = client.call(0, &request) else { panic!("another API") };
            let partition = response.topics[0].partitions.remove(0);
            if partition.error_code == 0 { Ok(partition.active_producers) } else { Err(format!("{partition:?}")) }
        });
        if states.is_empty() {
            return Err("the partition has no producers".to_owned());
        }
        let producers = states.iter().map(
            |state| json!({"id": state.producer_id, "epoch": state.producer_epoch, "last_sequence": state.last_sequence}),
        );
        assert_eq!(producers.collect::<Vec<_>>(), expected.producers);
        Ok(())
    });
}

/// Verifies the stored state, raises the feature level, writes more, kills the broker, and verifies everything again.
pub(crate) fn verify_across_restart(directory: &Scratch, expected: &mut Expected, flags: &str) {
    let broker = BrokerProcess::spawn(directory.path(), flags).ready();
    expected.abort_transactions(&broker);
    expected.verify(&broker);
    expected.verify_new_producer_id(&broker);
    broker.json("cluster upgrade");
    expected.append(&broker);
    drop(broker);
    expected.verify(&BrokerProcess::spawn(directory.path(), flags).ready());
}

/// Adds a line to a source's file. Connectors that resume from their stored offsets copy each line exactly once.
fn assert_copy_resumes(directory: &Scratch, source: &str, sink: &str) {
    let mut file = fs::File::options().append(true).open(directory.join(source)).expect("the source file");
    file.write_all(b"new line\n").expect("the file is writable");
    let copy = eventually(|| {
        let copy = fs::read_to_string(directory.join(sink)).expect("the sink file");
        if copy.ends_with("new line\n") { Ok(copy) } else { Err(format!("the new line did not reach {sink}")) }
    });
    assert_eq!(copy, fs::read_to_string(directory.join(source)).expect("the source file"));
}

pub(crate) fn verify_standalone_worker(directory: &Scratch, flags: &str) {
    let flags = format!("{flags} --connect worker.properties source.properties sink.properties");
    let _broker = BrokerProcess::spawn(directory.path(), &flags).ready();
    assert_copy_resumes(directory, "source.txt", "sink.txt");
}

fn verify_distributed_worker(directory: &Scratch, flags: &str) {
    let rest_address = free_address();
    let settings = fs::read_to_string(directory.join("cluster.properties")).expect("the archive has this file");
    let settings = format!("{settings}listeners=http://{rest_address}\n");
    fs::write(directory.join("distributed.properties"), settings).expect("the directory is writable");
    let mut broker =
        BrokerProcess::spawn(directory.path(), &format!("{flags} --connect distributed.properties")).ready();
    broker.rest_address = rest_address;
    assert_copy_resumes(directory, "cluster-source.txt", "cluster-sink.txt");
    let expected = ["cluster-sink RUNNING", "cluster-source RUNNING", "paused-1 PAUSED", "paused-2 PAUSED"];
    eventually(|| {
        let state = |status: &Value| format!("{} {}", text(&status["name"]), text(&status["connector"]["state"]));
        let states: Vec<String> = broker.json("connector list").iter().map(state).collect();
        if states == expected { Ok(()) } else { Err(format!("the connectors are {states:?}")) }
    });
}

/// The stored users log in with their last password, and the stored ACLs show them only the topic `orders`.
fn verify_logins(directory: &Scratch, flags: &str) {
    let sasl_address = free_address();
    let listeners = format!("--config=listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://{sasl_address}");
    let flags = format!("{flags} {listeners} --config=sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512");
    let mut broker = BrokerProcess::spawn(directory.path(), &flags).ready();
    broker.address = sasl_address;
    let list_topics = |user: &str, mechanism: &str, password: &str| {
        let settings = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n\
             sasl.username={user}\nsasl.password={password}"
        );
        fs::write(directory.join("login.properties"), settings).expect("the directory is writable");
        broker.run("topic list --command-config=login.properties")
    };
    for (user, mechanism) in [("reader-1", "SCRAM-SHA-256"), ("reader-2", "SCRAM-SHA-512")] {
        let listed = eventually(|| list_topics(user, mechanism, "current"));
        assert!(listed.lines().count() == 1 && listed.contains(r#""topic":"orders""#), "{user}: {listed}");
        assert!(list_topics(user, mechanism, "replaced").is_err(), "{user} logged in with a replaced password");
    }
}

/// Verifies the archive of a release from 0.2.0 on.
pub(crate) fn verify_with_security(release: &str, flags: &str) {
    verify_producers(release, flags);
    let (directory, mut expected) = unpack(release);
    verify_with_services(&directory, &mut expected, &format!("{BROKER_FLAGS} {flags}"));
}

/// Verifies the stored state, both kinds of Connect workers, and the logins.
pub(crate) fn verify_with_services(directory: &Scratch, expected: &mut Expected, flags: &str) {
    verify_across_restart(directory, expected, flags);
    verify_standalone_worker(directory, flags);
    verify_distributed_worker(directory, flags);
    verify_logins(directory, flags);
}

/// Runs a command of `tidelog backup` that needs no cluster on the archive's store, and parses each line of its output.
pub(crate) fn run_backup(directory: &Scratch, command: &str) -> Vec<Value> {
    let command = format!("backup {command} --store=store --json");
    let output = Command::new(binary()).args(command.split(' ')).current_dir(directory.path()).output();
    assert!(output.status.success(), "{command}: {output:?}");
    let values = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    values.map(|value| value.expect("a line of JSON")).collect()
}

/// Asserts that a restored cluster is paused, and resumes it.
pub(crate) fn resume(broker: &BrokerProcess) {
    assert_eq!(broker.json("cluster status")[0]["paused"], true);
    // Backups up to 0.5.0 lack the default retention, which a topic without one of its own needs.
    if let Err(refusal) = broker.run("backup resume") {
        assert!(refusal.contains("log.retention.ms"), "{refusal}");
        broker.json("cluster config set log.retention.ms=-1");
        assert_eq!(broker.json("backup resume")[0]["resumed"], true);
    }
    eventually(|| match broker.json("cluster status")[0]["paused"] == false {
        true => Ok(()),
        false => Err("the cluster is still paused"),
    });
}
