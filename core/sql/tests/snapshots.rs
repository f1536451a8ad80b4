//! Tests of queries while the rows of a snapshot or a table are missing. `cases/snapshots.txt` has the other cases.

use bytes::Bytes;
use tidelog_spi::truncate::Truncation;
use tidelog_sql::engine::{Fetch, Phase, Problem, Record, Settings};

use crate::host::{Task, record};

const JOIN: &str = "CREATE STREAM o AS SELECT a.k, w FROM a LEFT JOIN t ON a.k = t.k";

fn push_row(task: &mut Task, (input, partition): (usize, u32), time: i64, key: &str, mark: &'static str) {
    let headers = vec![("__tidelog.snapshot".to_owned(), Some(Bytes::from_static(mark.as_bytes())))];
    task.engine.push(input, Record { partition, headers, ..record(time, key, r#"{"w":1}"#) });
}

/// Keeps both partitions of all inputs at their ends for some time.
fn wait(task: &mut Task, millis: u64) {
    for delay in [0, millis] {
        task.now.elapsed += delay;
        for index in 0..2 * task.engine.plan().inputs.len() {
            task.report(index / 2, index as u32 % 2, Fetch::AtEnd);
        }
    }
}

#[test]
fn input_is_idle_only_after_its_snapshot() {
    let query = "CREATE TABLE o AS SELECT COUNT(*) AS n FROM a WINDOW TUMBLING (SIZE 1 SECOND) EMIT FINAL";
    let mut task = Task::new(query, 2, Settings::default());
    push_row(&mut task, (0, 0), 1, "x", "first");
    push_row(&mut task, (0, 0), 9_000, "x", "true");
    wait(&mut task, 3_600_000);
    assert_eq!(task.values(), [""; 0]);

    push_row(&mut task, (0, 0), 2, "x", "last");
    push_row(&mut task, (0, 1), 3, "x", "true");
    wait(&mut task, 10_000);
    assert_eq!(task.values(), [r#"{"N":3}"#]);
}

#[test]
fn last_row_of_a_snapshot_follows_those_in_other_partitions() {
    let mut task = Task::new(JOIN, 2, Settings::default());
    push_row(&mut task, (0, 0), 1, "x", "last_in_data_collection");
    wait(&mut task, 599_000);
    assert_eq!(task.values(), [""; 0]);

    push_row(&mut task, (1, 0), 2, "y", "last");
    push_row(&mut task, (1, 1), 3, "x", "true");
    wait(&mut task, 0);
    assert_eq!(task.values(), [r#"{"W":1}"#]);
}

#[test]
fn truncate_at_the_start_of_a_snapshot_does_not_end_it() {
    let mut task = Task::new(JOIN, 2, Settings::default());
    push_row(&mut task, (0, 0), 1, "x", "last_in_data_collection");
    wait(&mut task, 0);
    assert_eq!(task.values(), [""; 0]);

    let headers = vec![Truncation { id: 1, partitions: 2 }.header()];
    for partition in 0..2 {
        task.engine.push(1, Record { partition, headers: headers.clone(), ..record(5, "marker", "{}") });
    }
    push_row(&mut task, (1, 0), 5, "y", "first_in_data_collection");
    wait(&mut task, 0);
    assert_eq!(task.values(), [""; 0]);

    push_row(&mut task, (1, 1), 6, "x", "last");
    wait(&mut task, 0);
    assert_eq!(task.values(), [r#"{"W":1}"#]);
}

#[test]
fn join_reports_that_it_stops_waiting_for_a_silent_snapshot() {
    let mut task = Task::new(JOIN, 2, Settings::default());
    push_row(&mut task, (1, 0), 1, "y", "true");
    task.push(0, 0, 2, "x", "{}");
    wait(&mut task, 599_000);
    assert_eq!(task.values(), [""; 0]);

    wait(&mut task, 1_000);
    let step = task.step();
    assert_eq!(step.records.len(), 1);
    assert!(matches!(&step.errors[..], [only] if only.problem == Problem::Incomplete), "{:?}", step.errors);
}

#[test]
fn join_stops_waiting_for_an_empty_table_once_the_other_snapshot_is_silent() {
    let mut task = Task::new(JOIN, 2, Settings::default());
    push_row(&mut task, (0, 0), 1, "x", "first");
    wait(&mut task, 599_000);
    assert_eq!(task.values(), [""; 0]);

    push_row(&mut task, (0, 0), 2, "y", "last_in_data_collection");
    wait(&mut task, 0);
    assert_eq!(task.values(), [""; 0]);

    wait(&mut task, 599_000);
    assert_eq!(task.values(), [""; 0]);

    wait(&mut task, 1_000);
    let step = task.step();
    assert_eq!(step.records.len(), 2);
    assert!(matches!(&step.errors[..], [only] if only.problem == Problem::Incomplete), "{:?}", step.errors);
}

const TABLES: &str = "CREATE TABLE u (k STRING PRIMARY KEY, f STRING) WITH (KAFKA_TOPIC='u', VALUE_FORMAT='JSON');
    CREATE TABLE o AS SELECT u.k, w FROM u";

#[test]
fn join_of_tables_ends_a_silent_snapshot_for_its_readers() {
    let mut task = Task::new(&format!("{TABLES} LEFT JOIN t ON u.k = t.k"), 2, Settings::default());
    task.engine.set_joined(true);
    push_row(&mut task, (1, 0), 1, "y", "true");
    task.push(0, 0, 2, "x", "{}");
    wait(&mut task, 0);
    assert_eq!(task.step().progress.output_phase, Some(Phase::Reading));

    wait(&mut task, 600_000);
    let step = task.step();
    assert_eq!(step.progress.output_phase, Some(Phase::TableRead));
    assert!(matches!(&step.errors[..], [only] if only.problem == Problem::Incomplete), "{:?}", step.errors);
}

#[test]
fn all_results_of_a_row_with_many_referrers_belong_to_its_snapshot() {
    let script = format!("{TABLES} JOIN t ON u.f = t.k");
    let mut task = Task::new(&script, 2, Settings::default());
    (0..3_000).for_each(|key| task.push(0, 0, 1, &key.to_string(), r#"{"f":"1"}"#));
    wait(&mut task, 0);
    assert_eq!(task.values(), [""; 0]);

    push_row(&mut task, (1, 0), 2, "1", "last");
    wait(&mut task, 0);
    let records = task.step().records;
    let marks: Vec<&[u8]> = records.iter().filter_map(|record| record.headers.first()?.1.as_deref()).collect();
    assert_eq!(marks, [vec![&b"true"[..]; 2_999], vec![&b"last"[..]]].concat());
}

#[test]
fn record_whose_row_may_be_compacted_is_reported() {
    let mut task = Task::new(JOIN, 2, Settings::default());
    task.engine.note_compaction(1, 50);
    task.push(1, 0, 50, "x", r#"{"w":1}"#);
    task.push(1, 0, 51, "y", r#"{"w":2}"#);
    for (time, key) in [(49, "x"), (49, "y"), (50, "x")] {
        task.push(0, 0, time, key, "{}");
    }
    wait(&mut task, 0);
    let errors = task.step().errors;
    assert!(matches!(&errors[..], [only] if only.message.contains("compaction")), "{errors:?}");
}
