//! The data directories of a cluster that an earlier release wrote open with their members, moves, configs, schemas,
//! SQL queries and groups. `node/e2e/stored_cluster.py` describes the contents.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;

use serde::Deserialize;
use serde_json::{Value, json};
use tidelog_testkit::{Scratch, eventually, free_address};

use crate::common::broker_process::{BrokerProcess, unpack};
use crate::common::stored_data::{BROKER_FLAGS, resume, run_backup};

const HOUR_MS: i64 = 3_600_000;
/// The stored consumer group members outlive the test, and the stored locks of share groups soon expire.
const GROUP_FLAGS: &str = "--config=group.consumer.max.session.timeout.ms=7200000 \
    --config=group.share.min.record.lock.duration.ms=1000 --config=group.share.record.lock.duration.ms=2000";

/// The archive's `expected.json`.
#[derive(Deserialize)]
struct Expected {
    /// The output of steps in the syntax of `outputs.txt`.
    steps: BTreeMap<String, Value>,
    /// The start of hour 0 of the SQL queries' input.
    timestamp: i64,
    last_schema_id: i64,
    paused_query: String,
    #[serde(default)]
    has_composite_join: bool,
    /// For each round, the dead letters of its group. Only the first has been written.
    #[serde(default)]
    dead_letters: BTreeMap<u32, Vec<Value>>,
}

/// Whether `actual` equals `expected`, apart from additional fields and the order of objects in an array.
fn contains(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => {
            expected.iter().all(|(key, value)| actual.get(key).is_some_and(|field| contains(field, value)))
        }
        (Value::Array(actual), Value::Array(expected)) if expected.iter().all(Value::is_object) => {
            actual.len() == expected.len() && expected.iter().all(|it| actual.iter().any(|item| contains(item, it)))
        }
        _ => actual == expected,
    }
}

/// Repeats a step until the array of the JSON values in its output contains `expected`, and returns that array.
#[track_caller]
fn await_output(node: &BrokerProcess, step: &str, expected: &Value) -> Value {
    eventually(|| {
        let output = node.step(step)?;
        let values = serde_json::Deserializer::from_str(&output).into_iter::<Value>().flatten();
        // A config that has its default value is not stored.
        let actual: Value = values.filter(|value| value["default"] != true).collect();
        if contains(&actual, expected) { Ok(actual) } else { Err(format!("{step} gives {actual}, not {expected}")) }
    })
}

impl Expected {
    fn verify_steps(&self, node: &BrokerProcess, prefix: &str) {
        for (step, output) in self.steps.iter().filter(|(step, _)| step.starts_with(prefix)) {
            await_output(node, step, output);
        }
    }

    /// Each hour H up to `hour` has the readings H and 10 * H. Adds a late reading, which the windows must ignore, and
    /// the readings of the next hour, which close the open window.
    fn continue_queries(&self, node: &BrokerProcess, hour: i64) {
        let next = hour + 1;
        for (hour, watts) in [(hour - 1, 0), (next, next), (next, 10 * next)] {
            let time = self.timestamp + hour * HOUR_MS + watts;
            node.json(&format!("sql -e INSERT INTO readings (ROWTIME, meter, watts) VALUES ({time}, 'm', {watts});"));
        }
        let windows = (1..=next).map(|hour| json!({"TOTAL": 11 * hour, "PARTS": [hour, 10 * hour]}));
        await_output(node, "tidelog sql -e SELECT total, parts FROM usage;", &windows.collect());
        await_records(node, "BILLS", (1..next).map(|hour| json!({"TOTAL": 11 * hour})));
        await_records(node, "NAMED", readings(next).map(|watts| json!({"NAME": "Ada", "WATTS": watts})));

        // A change of the right table reaches the result only if the foreign-key join has kept its state.
        if self.steps.keys().any(|step| step.contains("FROM owners")) {
            let row = format!("{}, 'm', STRUCT(name := 'Ada', age := {hour})", self.timestamp + hour);
            node.json(&format!("sql -e INSERT INTO meters (ROWTIME, meter, person) VALUES ({row});"));
            await_output(node, "tidelog sql -e SELECT site, age FROM owners;", &json!([{"SITE": "home", "AGE": hour}]));
        }

        // The stored state has the price 100 for zone 1, whose one unit was charged, and 200 for zone 2.
        if self.has_composite_join {
            let row = format!("{}, 'm', 2, {hour}", self.timestamp + hour);
            node.json(&format!("sql -e INSERT INTO charges (ROWTIME, meter, zone, units) VALUES ({row});"));
            let costs = [100].into_iter().chain((2..=hour).map(|units| 200 * units));
            await_records(node, "COSTS", costs.map(|cost| json!({"COST": cost})));
        }
    }

    /// The waiting letters of this round are written once their topic accepts them.
    fn continue_dead_letters(&self, node: &BrokerProcess, round: u32) {
        let Some(letters) = self.dead_letters.get(&round) else { return };
        let consume = format!("consume dlq.jobs-{round} --from-beginning --exit-at-end");
        await_output(node, &format!("tidelog {consume}"), &json!([letters[0]]));
        node.json(&format!("topic alter dlq.jobs-{round} --config=errors.deadletterqueue.group.enable=true"));
        await_output(node, &format!("tidelog group describe workers-{round}"), &json!([{"positions": [{"lag": 0}]}]));
        // An election can repeat a letter.
        let written = node.json(&consume);
        assert!(letters.iter().all(|letter| written.iter().any(|it| contains(it, letter))), "{written:?}");
        assert!(written.iter().all(|it| letters.iter().any(|letter| contains(it, letter))), "{written:?}");
    }
}

struct Cluster {
    directory: Scratch,
    expected: Expected,
    /// The peer addresses of the nodes 1 to 5, which differ from the stored ones.
    peers: [SocketAddr; 5],
}

impl Cluster {
    fn spawn(&self, node: usize) -> BrokerProcess {
        let [first, second, third, fourth, _] = self.peers;
        let role = match node {
            1 => format!("--cluster=1@{first},2@{second},3@{third} --schema-registry --sql"),
            2 | 3 => format!("--cluster=1@{first},2@{second},3@{third}"),
            4 => format!("--join={first},{third}"),
            // Node 4 has moved while node 5 was down, and may lead the controller quorum.
            _ => format!("--join={first},{third},{fourth}"),
        };
        let identity = format!("--node-id={node} --rack=rack-{node} --peer-listen={}", self.peers[node - 1]);
        let flags = format!("{BROKER_FLAGS} {GROUP_FLAGS} {identity} {role}");
        BrokerProcess::spawn(&self.directory.join(&node.to_string()), &flags)
    }

    fn start(&self) -> [BrokerProcess; 3] {
        [1, 3, 4].map(|node| self.spawn(node)).map(BrokerProcess::ready)
    }

    fn finish_moves(&self, node: &BrokerProcess) {
        let _target = self.spawn(5).ready();
        await_output(node, "tidelog partition list", &json!([]));
        for topic in ["moving-1", "moving-2"] {
            let moved = json!([{"partitions": [{"replicas": [5], "leader": 5}]}]);
            await_output(node, &format!("tidelog topic describe {topic}"), &moved);
        }
        self.expected.verify_steps(node, "tidelog consume moving");
    }
}

/// All readings up to this hour. The archive has those of two hours.
fn readings(last_hour: i64) -> impl Iterator<Item = i64> {
    [1, 10, 2, 20].into_iter().chain((3..=last_hour).flat_map(|hour| [0, hour, 10 * hour]))
}

#[track_caller]
fn await_records(node: &BrokerProcess, topic: &str, values: impl Iterator<Item = Value>) {
    let flags = "--from-beginning --exit-at-end --isolation-level=read_committed --schema-registry";
    let records = values.map(|value| json!({"value": value})).collect();
    await_output(node, &format!("tidelog consume {topic} {flags}"), &records);
}

/// The groups of this round of the archive get exactly the records that they have not processed.
fn continue_groups(node: &BrokerProcess, round: u32) {
    let offsets = |command: String| node.json(&command).into_iter().filter_map(|record| record["offset"].as_i64());
    let consume = format!("consume events-{round} --group=idle-{round} --group-protocol=consumer --exit-at-end");
    assert_eq!(offsets(consume).collect::<Vec<_>>(), [4, 5]);

    // A slow consumer may get a record again, because the locks are short.
    let mut delivered = BTreeSet::new();
    eventually(|| {
        delivered.extend(offsets(format!("consume tasks-{round} --share-group=queue-{round} --exit-at-end")));
        let group = node.json(&format!("group describe queue-{round}")).remove(0);
        if group["positions"][0]["lag"] == 0 { Ok(()) } else { Err(group) }
    });
    assert_eq!(delivered, [1, 4, 6].into());
}

/// Verifies the stored state and continues it, raises the feature level, kills all nodes, and does the same again.
fn verify_cluster(release: &str, feature_level: u32) {
    let (directory, expected) = unpack(&format!("{release}-cluster"));
    let cluster = Cluster { directory, expected, peers: [(); 5].map(|()| free_address()) };
    let nodes = cluster.start();
    assert_eq!(nodes[0].json("cluster status")[0]["feature_level"], feature_level);
    cluster.expected.verify_steps(&nodes[0], "");
    continue_groups(&nodes[0], 1);
    cluster.expected.continue_dead_letters(&nodes[0], 1);
    cluster.expected.continue_queries(&nodes[0], 2);
    cluster.finish_moves(&nodes[0]);
    drop(nodes);

    // The queries must now restore their state from their topics.
    fs::remove_dir_all(cluster.directory.join("1/data/sql-state")).expect("the SQL server has local state");
    let [node, _third, _fourth, _fifth] = [1, 3, 4, 5].map(|node| cluster.spawn(node)).map(BrokerProcess::ready);
    eventually(|| node.run("cluster upgrade"));
    for prefix in ["tidelog consume", "tidelog cluster config", "tidelog group", "tidelog sql", "registry"] {
        cluster.expected.verify_steps(&node, prefix);
    }
    continue_groups(&node, 2);
    cluster.expected.continue_dead_letters(&node, 2);
    cluster.expected.continue_queries(&node, 3);
    node.json(&format!("sql -e RESUME {};", cluster.expected.paused_query));
    await_records(&node, "COPIES", readings(4).map(|watts| json!({"WATTS": watts})));

    let register = r#"registry POST /subjects/new/versions 200 {"schema":"\"boolean\""}"#;
    let id = await_output(&node, register, &json!([{}]))[0]["id"].as_i64();
    assert!(id > Some(cluster.expected.last_schema_id), "the schema id {id:?} was reused");
    cluster.spawn(2).await_log("removed");
}

#[test]
fn cluster_of_c1f113f_is_complete() {
    verify_cluster("c1f113f", 16);
}

#[test]
fn backup_of_the_cluster_of_c1f113f_is_restored_to_one_node() {
    let (directory, expected) = unpack::<Expected>("c1f113f-cluster");
    assert_eq!(run_backup(&directory, "verify")[0]["problems"], json!([]));
    run_backup(&directory, "restore --nodes=1 --node-id=1 --data-dir=data");
    let flags = format!("{BROKER_FLAGS} {GROUP_FLAGS} --schema-registry --sql");
    let node = BrokerProcess::spawn(directory.path(), &flags).ready();
    resume(&node);
    for prefix in ["tidelog consume", "tidelog group", "tidelog partition balancer", "tidelog sql", "registry"] {
        expected.verify_steps(&node, prefix);
    }
    for round in [1, 2] {
        continue_groups(&node, round);
        expected.continue_dead_letters(&node, round);
    }
    expected.continue_queries(&node, 2);
}

#[test]
fn cluster_of_51ca411_is_complete() {
    verify_cluster("51ca411", 13);
}

#[test]
fn cluster_of_2329cae_is_complete() {
    verify_cluster("2329cae", 11);
}
