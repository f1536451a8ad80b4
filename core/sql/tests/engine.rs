//! Steps, idleness, the order of inputs, and limits.

use tidelog_sql::engine::{Engine, Fetch, MemoryStore, Problem, QueryError, Settings, Status, Store as _};

use crate::host::Task;

const COUNTS: &str = "CREATE TABLE o AS SELECT k, COUNT(*) AS n FROM a GROUP BY k";
const FINAL: &str = "AS SELECT k, COUNT(*) AS n FROM a WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY k EMIT FINAL";
const ENRICHED: &str = "AS SELECT a.k, w FROM a LEFT JOIN t ON a.k = t.k";
const NONE: [&str; 0] = [];

fn task(script: &str, partitions: usize) -> Task {
    Task::new(script, partitions, Settings::default())
}

/// Reports the same outcome at the start and at the end of a time.
fn stay(task: &mut Task, partition: u32, fetch: Fetch, millis: u64) {
    task.report(0, partition, fetch);
    task.now.elapsed += millis;
    task.report(0, partition, fetch);
}

#[test]
fn a_step_has_the_last_value_of_each_key() {
    for (script, expected) in
        [(COUNTS, [r#"{"N":2}"#, r#"{"N":1}"#]), ("CREATE TABLE o AS SELECT * FROM t", [r#"{"W":2}"#, r#"{"W":1}"#])]
    {
        let mut task = task(script, 1);
        for (w, key) in ["x", "y", "x"].into_iter().enumerate() {
            task.push(0, 0, 0, key, &format!(r#"{{"w":{w}}}"#));
        }
        assert_eq!(task.values(), expected);
        assert!(task.engine.end_step(&mut task.store).unwrap().is_none());
    }
}

#[test]
fn a_partition_holds_back_the_watermark_until_it_is_idle() {
    let mut task = task(&format!("CREATE TABLE o {FINAL}"), 2);
    task.push(0, 0, 0, "x", "{}");
    task.push(0, 0, 60_000, "x", "{}");
    stay(&mut task, 1, Fetch::AtOpenTransaction, 20_000);
    assert_eq!(task.values(), NONE);
    stay(&mut task, 1, Fetch::AtEnd, 9_999);
    assert_eq!(task.values(), NONE);
    assert_eq!(task.engine.slowest_partition(), Some((0, 1)));
    stay(&mut task, 1, Fetch::AtEnd, 1);
    assert_eq!(task.values(), [r#"{"N":1}"#]);
    task.push(0, 1, 1, "x", "{}");
    assert_eq!(task.step().errors[0].problem, Problem::Late);
}

#[test]
fn the_watermark_follows_idle_time_only_on_request() {
    for (with, expected) in [("", &NONE[..]), ("WITH (ADVANCE_ON_IDLE='30 SECONDS')", &[r#"{"N":1}"#])] {
        let mut task = task(&format!("CREATE TABLE o {with} {FINAL}"), 1);
        task.push(0, 0, 59_000, "x", "{}");
        stay(&mut task, 0, Fetch::AtEnd, 10_000);
        assert_eq!(task.values(), NONE);
        stay(&mut task, 0, Fetch::AtEnd, 29_999);
        assert_eq!(task.values(), NONE);
        stay(&mut task, 0, Fetch::AtEnd, 1);
        assert_eq!(task.values(), expected);
    }
}

#[test]
fn a_stream_and_a_table_wait_for_each_other() {
    let mut task = task(&format!("CREATE STREAM o {ENRICHED}"), 1);
    task.push(0, 0, 5, "x", "{}");
    assert_eq!(task.values(), NONE);
    task.push(1, 0, 5, "x", r#"{"w":1}"#);
    task.push(1, 0, 9, "x", r#"{"w":2}"#);
    assert_eq!(task.values(), [r#"{"W":1}"#]);
    task.push(0, 0, 6, "x", "{}");
    task.push(0, 0, 20, "x", "{}");
    assert_eq!(task.values(), [r#"{"W":1}"#]);
    task.report(1, 0, Fetch::AtEnd);
    assert_eq!(task.values(), [r#"{"W":2}"#]);
}

#[test]
fn a_table_can_be_loaded_before_older_records_of_the_stream() {
    let mut task = task(&format!("CREATE STREAM o WITH (LOAD_TABLE_FIRST=true) {ENRICHED}"), 1);
    task.push(0, 0, 5, "x", "{}");
    task.push(1, 0, 9, "x", r#"{"w":2}"#);
    assert_eq!(task.values(), NONE);
    task.report(1, 0, Fetch::AtEnd);
    assert_eq!(task.values(), [r#"{"W":2}"#]);
}

#[test]
fn a_flush_writes_no_change_of_a_later_step() {
    let mut task = task(COUNTS, 1);
    task.push(0, 0, 0, "x", "{}");
    let first = task.step();
    task.push(0, 0, 0, "x", "{}");
    let second = task.step();
    task.engine.flush(first.progress.step, &mut task.store).unwrap();
    let mut restored = MemoryStore::default();
    restored.write(&first.changelog).unwrap();
    assert_eq!(task.store, restored);
    let reopened = Engine::open(task.engine.plan().clone(), second.progress, Settings::default(), &mut restored);
    assert_eq!(reopened.err(), Some(QueryError::WrongState { expected: 2, found: 1 }));
}

#[test]
fn a_cache_full_of_changes_waits_for_a_flush() {
    let mut settings = Settings::default();
    settings.cache_bytes = 2_000;
    let mut task = Task::new(COUNTS, 1, settings);
    (0..20).for_each(|key| task.push(0, 0, 0, &key.to_string(), "{}"));
    assert_eq!(task.run(), Ok(Status::StepFull));
    let step = task.step();
    assert!(step.records.len() < 10);
    assert_eq!(task.run(), Ok(Status::NeedsFlush));
    task.engine.flush(step.progress.step, &mut task.store).unwrap();
    assert!(!task.step().records.is_empty());
}

#[test]
fn many_windows_close_across_steps_and_leave_no_state() {
    let padded = FINAL.replace("AS n", "AS n, LPAD(k, 10000, '.') AS padding");
    let mut task = task(&format!("CREATE TABLE o {padded}"), 1);
    (0..1_200).for_each(|key| task.push(0, 0, 0, &key.to_string(), "{}"));
    task.push(0, 0, 60_000, "x", "");
    let steps = [(); 4].map(|()| task.step());
    assert!(steps[0].records.len() < 500);
    assert_eq!(steps.iter().map(|step| step.records.len()).sum::<usize>(), 1_200);
    assert!(steps[0].progress.state_bytes > 0 && steps[2].progress.state_bytes == 0);
}

#[test]
fn an_oversized_result_is_skipped_and_an_oversized_state_row_fails() {
    let mut settings = Settings::default();
    settings.record_bytes = 100;
    settings.changelog_record_bytes = 100;
    let mut task = Task::new("CREATE STREAM o AS SELECT k, LPAD(k, v, '.') AS s FROM a", 1, settings);
    task.push(0, 0, 0, "x", r#"{"v":100}"#);
    let expected = concat!(
        r#"{"message":"the result has 109 bytes, and the topic allows 100","#,
        r#""offset":0,"partition":0,"problem":"too_large","topic":"a"}"#
    );
    assert_eq!(task.step().errors[0].to_json(), expected);
    let mut task =
        Task::new("CREATE TABLE o AS SELECT k, LEN(MAX(LPAD(k, v, '.'))) AS n FROM a GROUP BY k", 1, settings);
    task.push(0, 0, 0, "x", r#"{"v":100}"#);
    task.run().unwrap();
    assert!(matches!(task.engine.end_step(&mut task.store), Err(QueryError::StateRowTooLarge(_))));
}
