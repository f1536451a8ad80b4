//! Steps, idleness, the order of inputs, and limits.

use tidelog_sql::engine::{Engine, Fetch, MemoryStore, Problem, QueryError, Settings, Status, Store as _};

use crate::host::{NOW, Task};

const COUNTS: &str = "CREATE TABLE o AS SELECT k, COUNT(*) AS n FROM a GROUP BY k";
const FINAL: &str = "AS SELECT k, COUNT(*) AS n FROM a WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY k EMIT FINAL";
const ENRICHED: &str = "AS SELECT a.k, w FROM a LEFT JOIN t ON a.k = t.k";
const MINUTES: &str =
    "AS SELECT k, COUNT(*) AS n FROM a WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 1 SECOND) GROUP BY k";
const YEAR: i64 = 365 * 86_400_000;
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
fn only_a_large_step_merges_updates_and_only_if_that_is_allowed() {
    let stream = "CREATE STREAM updates (n INT) WITH (KAFKA_TOPIC='O', VALUE_FORMAT='JSON');";
    let settings = [("", 1_001), ("SET 'ksql.streams.cache.max.bytes.buffering'='0';", 1_500), (stream, 1_500)];
    for (query, last) in [(COUNTS, r#"{"N":1500}"#), ("CREATE TABLE o AS SELECT * FROM t", r#"{"W":1500}"#)] {
        for (before, count) in settings {
            let mut task = task(&format!("{before}{query}"), 1);
            (1..=1_500).for_each(|w| task.push(0, 0, 0, "x", &format!(r#"{{"w":{w}}}"#)));
            let values = task.values();
            assert_eq!((values.len(), values[count - 1].as_str()), (count, last), "{before}{query}");
            assert!(task.engine.end_step(&mut task.store).unwrap().is_none());
        }
    }
}

#[test]
fn partitions_are_merged_by_time_and_wait_for_one_that_is_behind() {
    let mut task = task("CREATE STREAM o AS SELECT * FROM a", 2);
    task.push(0, 0, 10, "x", r#"{"v":1}"#);
    task.push(0, 0, NOW + YEAR, "x", r#"{"v":2}"#);
    task.push(0, 0, 30, "x", r#"{"v":4}"#);
    assert_eq!(task.values(), NONE);
    task.push(0, 1, 20, "x", r#"{"v":3}"#);
    let times: Vec<i64> = task.step().records.iter().map(|record| record.timestamp).collect();
    assert_eq!(times, [10, 10, 20]);
    task.report(0, 1, Fetch::AtEnd);
    assert_eq!(task.values(), [r#"{"V":4}"#]);
}

#[test]
fn a_record_does_not_wait_for_what_was_committed_after_its_fetch() {
    let mut task = task("CREATE STREAM o AS SELECT * FROM a", 2);
    for round in [1, 2] {
        task.engine.start_round(round);
        task.push(0, 0, 100, "x", &format!(r#"{{"v":{round}}}"#));
    }
    task.report(0, 1, Fetch::AtEnd);
    assert_eq!(task.values(), NONE);
    task.report(0, 1, Fetch::Behind);
    task.engine.reach_round(0, 1, 1);
    assert_eq!(task.values(), [r#"{"V":1}"#]);
}

#[test]
fn windows_stay_open_for_an_idle_partition_unless_a_setting_or_the_state_limit_closes_them() {
    for (with, is_late) in [
        ("", false),
        ("WITH (IDLE_TIMEOUT='1 MINUTE')", false),
        ("WITH (IDLE_TIMEOUT='20 SECONDS')", true),
        ("WITH (STATE_LIMIT='50')", true),
    ] {
        let mut task = task(&format!("CREATE TABLE o {with} {MINUTES}"), 2);
        stay(&mut task, 1, Fetch::AtEnd, 20_000);
        for time in [0, 600_000] {
            task.push(0, 0, time, "x", "{}");
            task.step();
        }
        task.report(0, 0, Fetch::AtEnd);
        task.push(0, 1, 0, "x", "{}");
        assert_eq!(task.values(), if is_late { &NONE[..] } else { &[r#"{"N":2}"#] }, "{with}");
    }
}

#[test]
fn a_record_from_the_future_does_not_stop_its_key() {
    for (query, ahead, last) in [
        (COUNTS, YEAR, r#"{"N":3}"#),
        (&format!("CREATE TABLE o {MINUTES}"), 1_800_000, r#"{"N":2}"#),
        (&format!("CREATE TABLE o {MINUTES}"), YEAR, r#"{"N":2}"#),
    ] {
        let mut task = task(query, 1);
        [NOW, NOW + ahead, NOW].into_iter().for_each(|time| task.push(0, 0, time, "x", "{}"));
        let step = task.step();
        assert_eq!((step.errors, step.records[2].timestamp), (Vec::new(), NOW));
        assert_eq!(step.records[2].value.as_deref(), Some(last.as_bytes()));
    }
}

#[test]
fn the_history_of_a_table_is_forgotten_as_the_stream_advances() {
    let mut task = task(&format!("CREATE STREAM o WITH (TABLE_HISTORY='1 SECOND') {ENRICHED}"), 1);
    task.report(0, 0, Fetch::AtEnd);
    [(10, r#"{"w":1}"#), (20, r#"{"w":2}"#), (30, "")]
        .into_iter()
        .for_each(|(time, value)| task.push(1, 0, time, "x", value));
    task.step();
    task.report(1, 0, Fetch::AtEnd);
    [1_019, 15, 1_020, 15].into_iter().for_each(|time| task.push(0, 0, time, "x", "{}"));
    assert_eq!(task.values(), [r#"{"W":null}"#, r#"{"W":1}"#, r#"{"W":null}"#, r#"{"W":2}"#]);
    task.push(0, 0, 1_030, "x", "{}");
    assert_eq!(task.step().progress.state_bytes, 0);
}

#[test]
fn a_change_of_a_row_with_many_referrers_continues_after_a_restart() {
    let mut task = task(
        "CREATE TABLE u (k STRING PRIMARY KEY, f STRING) WITH (KAFKA_TOPIC='u', VALUE_FORMAT='JSON');
        CREATE TABLE o AS SELECT u.k, LPAD(f, w, '.') AS padding FROM u JOIN t ON f = t.k",
        1,
    );
    (0..1_000).for_each(|key| task.push(0, 0, 0, &key.to_string(), r#"{"f":"x"}"#));
    task.push(1, 0, 1, "x", r#"{"w":10000}"#);
    assert_eq!(task.values(), NONE);
    task.report(0, 0, Fetch::AtEnd);
    let mut counts = Vec::new();
    for _ in 0..3 {
        let step = task.step();
        counts.push(step.records.len());
        task.engine.flush(step.progress.step, &mut task.store).unwrap();
        task.engine =
            Engine::open(task.engine.plan().clone(), step.progress, Settings::default(), &mut task.store).unwrap();
    }
    assert!(counts[0] < 500 && counts.iter().sum::<usize>() == 1_000, "{counts:?}");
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
    task.report(0, 0, Fetch::AtEnd);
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
fn a_stream_waits_for_its_table_and_meets_the_rows_of_its_times() {
    let mut task = task(&format!("CREATE STREAM o {ENRICHED}"), 1);
    [20, 5, 4].into_iter().for_each(|time| task.push(0, 0, time, "x", "{}"));
    task.push(1, 0, 5, "x", r#"{"w":1}"#);
    task.push(1, 0, 9, "x", r#"{"w":2}"#);
    assert_eq!(task.values(), NONE);
    task.report(1, 0, Fetch::AtEnd);
    assert_eq!(task.values(), [r#"{"W":2}"#, r#"{"W":1}"#, r#"{"W":null}"#]);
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
    let settings = Settings { cache_bytes: 2_000, ..Default::default() };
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
fn an_oversized_row_of_a_table_fails_its_query() {
    let settings = Settings { record_bytes: 100, ..Default::default() };
    let mut task = Task::new("CREATE TABLE o AS SELECT k, LPAD(k, w, '.') AS s FROM t", 1, settings);
    task.push(0, 0, 0, "x", r#"{"w":1}"#);
    assert_eq!(task.values(), [r#"{"S":"x"}"#]);
    task.push(0, 0, 1, "x", r#"{"w":100}"#);
    let error = task.run().unwrap_err().to_string();
    assert!(error.contains("the result has 109 bytes, and the topic allows 100. Raise max.message.bytes"), "{error}");
}

#[test]
fn an_oversized_result_is_skipped_and_an_oversized_state_row_fails() {
    let settings = Settings { record_bytes: 100, changelog_record_bytes: 100, ..Default::default() };
    let mut task = Task::new("CREATE STREAM o AS SELECT k, LPAD(k, v, '.') AS s FROM a", 1, settings.clone());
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
