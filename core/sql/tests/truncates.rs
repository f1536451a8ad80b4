//! Truncates of large tables in several partitions, with a restart after each step.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::json;
use tidelog_spi::truncate::{MARKER, Truncation};
use tidelog_sql::engine::{Engine, Fetch, Record, Settings, Status};

use crate::host::{Server, Task, record};

const PARTITIONS: u32 = 3;
const ROWS: u32 = 1_500;
const TABLES: &str = "
    CREATE TABLE l (id INT PRIMARY KEY, v INT) WITH (KAFKA_TOPIC='l', ENVELOPE='DEBEZIUM');
    CREATE TABLE r (id INT PRIMARY KEY, v INT) WITH (KAFKA_TOPIC='r', ENVELOPE='DEBEZIUM');";

fn insert(timestamp: i64, id: u32) -> Record {
    let event = json!({"op": "c", "after": {"v": (!id.is_multiple_of(5)).then_some(id % 7)}});
    Record { partition: id % PARTITIONS, ..record(timestamp, &json!({"id": id}).to_string(), &event.to_string()) }
}

fn truncate(has_markers: bool) -> Vec<Record> {
    let event = Record { key: None, partition: 1, ..record(2, "", r#"{"op":"t"}"#) };
    if !has_markers {
        return vec![event];
    }
    let headers = vec![Truncation { id: 1, partitions: PARTITIONS as i32 }.header()];
    let marker = Record { key: Some(Bytes::from_static(MARKER)), headers, ..event };
    (0..PARTITIONS).map(|partition| Record { partition, ..marker.clone() }).collect()
}

/// Returns the final rows of a query, and the most tombstones in one step.
fn run(select: &str, inputs: &[Vec<Record>]) -> (BTreeMap<Bytes, Bytes>, usize) {
    let script = format!("{TABLES} CREATE TABLE o AS {select}");
    let mut task = Task::on(Server::default(), &script, PARTITIONS as usize, Settings::default());
    let mut rows = BTreeMap::new();
    let mut most = 0;
    loop {
        for (input, positions) in task.engine.positions().into_iter().enumerate() {
            for (partition, position) in (0..).zip(positions) {
                let own = inputs[input].iter().filter(|record| record.partition == partition);
                for (offset, record) in (0..).zip(own.clone()).skip(position.offset as usize) {
                    task.engine.push(input, Record { offset, ..record.clone() });
                }
                task.engine.report(input, partition, own.count() as i64, Fetch::AtEnd, task.now);
            }
        }
        let status = task.engine.run(task.now, &mut task.store, &mut task.registry).unwrap();
        let step = task.engine.end_step(&mut task.store).unwrap().expect("each step makes progress");
        assert_eq!(step.errors, []);
        most = most.max(step.records.iter().filter(|record| record.value.is_none()).count());
        for record in step.records {
            match record.value {
                Some(value) => rows.insert(record.key.unwrap(), value),
                None => rows.remove(&record.key.unwrap()),
            };
        }
        if status == Status::Drained {
            return (rows, most);
        }
        task.engine.flush(step.progress.step, &mut task.store).unwrap();
        let progress = serde_json::from_str(&serde_json::to_string(&step.progress).unwrap()).unwrap();
        task.engine = Engine::open(task.engine.plan().clone(), progress, Settings::default(), &mut task.store).unwrap();
    }
}

#[test]
fn truncated_table_gives_the_result_of_its_later_rows() {
    let old: Vec<Record> = (0..ROWS).map(|id| insert(1, id)).collect();
    let new: Vec<Record> = [1, 5, ROWS].map(|id| insert(3, id)).to_vec();
    let queries = [
        "SELECT * FROM l WHERE v > 0",
        "SELECT v, COUNT(*) AS n, MAX(id) AS m FROM l GROUP BY v",
        "SELECT * FROM l JOIN r ON l.id = r.id",
        "SELECT * FROM l FULL JOIN r ON l.id = r.id",
        "SELECT * FROM l JOIN r ON l.v = r.id",
        "SELECT * FROM l LEFT JOIN r ON l.v = r.id",
        "SELECT r.v, COUNT(*) AS n FROM l LEFT JOIN r ON l.v = r.id GROUP BY r.v",
    ];
    for (number, select) in queries.into_iter().enumerate() {
        for side in 0..=usize::from(select.contains("JOIN")) {
            let mut inputs = [old.clone(), old.clone()];
            inputs[side].clone_from(&new);
            let (expected, _) = run(select, &inputs);
            inputs[side] = [old.clone(), truncate(number % 2 == 0), new.clone()].concat();
            let (rows, most) = run(select, &inputs);
            assert!(rows == expected, "{select}, side {side}: {} rows in place of {}", rows.len(), expected.len());
            assert!(number > 0 || most <= 1_000, "a step has {most} tombstones");
        }
    }
}
