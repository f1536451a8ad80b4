//! A backlog costs in proportion to its size, also if its rows are large.

use std::ops::Range;

use tidelog_sql::engine::{Fetch, Problem, Record, Settings, Step};

use crate::host::{Server, Task, record};

const LISTS: &str = "CREATE TABLE o AS SELECT k, COLLECT_LIST(v) AS items FROM a";
const MIB: usize = 1024 * 1024;

fn task(script: &str) -> Task {
    Task::new(script, 1, Settings::default())
}

/// Processes all queued records.
fn drain(task: &mut Task) -> Vec<Step> {
    let mut steps = Vec::new();
    loop {
        let step = task.step();
        if step.progress.step == 0 {
            return steps;
        }
        task.engine.flush(step.progress.step, &mut task.store).unwrap();
        steps.push(step);
    }
}

/// Processes records of one key, each with its number as the time and the value.
fn burst(task: &mut Task, numbers: Range<i64>) -> Vec<Step> {
    numbers.for_each(|v| task.push(0, 0, v, "x", &format!(r#"{{"v":{v}}}"#)));
    drain(task)
}

fn written(steps: &[Step]) -> usize {
    let records = steps.iter().flat_map(|step| &step.records).map(|record| &record.value);
    let changelog = steps.iter().flat_map(|step| &step.changelog).map(|(_, value)| value);
    records.chain(changelog).flatten().map(|value| value.len()).sum()
}

fn last_value(steps: &[Step]) -> String {
    let record = steps.iter().flat_map(|step| &step.records).rfind(|record| record.value.is_some()).unwrap();
    String::from_utf8(record.value.as_deref().unwrap().to_vec()).unwrap()
}

fn items(numbers: impl Iterator<Item = i64>) -> String {
    format!(r#"{{"ITEMS":[{}]}}"#, numbers.map(|it| it.to_string()).collect::<Vec<_>>().join(","))
}

#[test]
fn updates_of_a_large_group_are_merged() {
    for function in ["COLLECT_LIST", "COLLECT_SET"] {
        for window in ["", "WINDOW TUMBLING (SIZE 1 HOUR)", "WINDOW SESSION (1 HOUR)"] {
            let query = format!("{} {window} GROUP BY k", LISTS.replace("COLLECT_LIST", function));
            let mut task = task(&query);
            let mut steps = burst(&mut task, 0..4_000);
            steps.extend(burst(&mut task, 4_000..8_000));
            assert!(written(&steps) < MIB, "{query}: {}", written(&steps));
            assert_eq!(last_value(&steps), items(0..8_000), "{query}");
            assert_eq!(steps[0].progress.has_merged, Some(true));
        }
    }
}

#[test]
fn push_query_merges_the_updates_of_a_large_group() {
    let mut task = task("SELECT k, COLLECT_LIST(v) FROM a GROUP BY k EMIT CHANGES");
    burst(&mut task, 0..4_000);
    let rows: usize = burst(&mut task, 4_000..8_000).iter().map(|step| step.rows.len()).sum();
    assert!(rows < 10, "{rows}");
}

#[test]
fn large_group_is_evaluated_rarely_although_its_results_are_small() {
    let mut task = task("CREATE TABLE o AS SELECT k, ARRAY_MAX(COLLECT_LIST(v)) AS n FROM a GROUP BY k");
    burst(&mut task, 0..4_000);
    let steps = burst(&mut task, 4_000..8_000);
    assert!(steps.len() == 1 && steps[0].records.len() < 20);
    assert_eq!(last_value(&steps), r#"{"N":7999}"#);
}

#[test]
fn query_without_buffering_writes_every_update_of_a_large_group() {
    let mut task = task(&format!("SET 'cache.max.bytes.buffering'='0'; {LISTS} GROUP BY k"));
    assert_eq!(burst(&mut task, 0..600).iter().map(|step| step.records.len()).sum::<usize>(), 600);
}

#[test]
fn step_merges_the_updates_of_groups_that_are_larger_together_than_a_step() {
    let mut task = task("CREATE TABLE o AS SELECT k, COUNT(*) AS n, MAX(LPAD(k, v, '.')) AS s FROM a GROUP BY k");
    (0..60).for_each(|key| task.push(0, 0, 0, &key.to_string(), r#"{"v":100000}"#));
    drain(&mut task);
    (0..1_200).for_each(|nth| task.push(0, 0, 0, &(nth % 60).to_string(), "{}"));
    let steps = drain(&mut task);
    assert!(written(&steps) < 16 * MIB, "{}", written(&steps));
}

#[test]
fn join_of_tables_encodes_only_the_last_update_of_a_large_row() {
    let mut task = task(
        "CREATE TABLE u (k STRING PRIMARY KEY, s STRING) WITH (KAFKA_TOPIC='u', VALUE_FORMAT='JSON');
        CREATE TABLE o AS SELECT t.k, w, s FROM t JOIN u ON t.k = u.k",
    );
    task.push(1, 0, 0, "x", &format!(r#"{{"s":"{}"}}"#, ".".repeat(40_000)));
    (1..=2_000).for_each(|w| task.push(0, 0, 1, "x", &format!(r#"{{"w":{w}}}"#)));
    task.report(1, 0, Fetch::AtEnd);
    let steps = drain(&mut task);
    assert!(written(&steps) < 2 * MIB, "{}", written(&steps));
    assert!(last_value(&steps).starts_with(r#"{"W":2000,"#));

    (1..=100).for_each(|w| task.push(0, 0, 2, "x", &format!(r#"{{"w":{w}}}"#)));
    task.push(0, 0, 2, "x", "");
    assert_eq!(task.step().records.last().unwrap().value, None);
}

#[test]
fn join_of_tables_writes_the_last_valid_update_of_a_large_row() {
    let script = "CREATE TABLE u (k STRING PRIMARY KEY, s STRING) WITH (KAFKA_TOPIC='u', VALUE_FORMAT='JSON');
        SET 'tidelog.skip.mismatches'='true';
        CREATE TABLE o AS SELECT t.k, w, s FROM t JOIN u ON t.k = u.k";
    // The larger backlog exceeds the memory for deferred updates.
    for last in [100, 999] {
        let mut task = Task::new(script, 1, Settings { record_bytes: 40_020, ..Settings::default() });
        task.push(1, 0, 0, "x", &format!(r#"{{"s":"{}"}}"#, ".".repeat(40_000)));
        for (offset, w) in (0..).zip((1..=last).chain([1_000_000_000; 2])) {
            task.engine.push(0, Record { offset, ..record(1, "x", &format!(r#"{{"w":{w}}}"#)) });
        }
        task.report(1, 0, Fetch::AtEnd);
        let steps = drain(&mut task);
        assert_eq!(last_value(&steps)[..9], format!(r#"{{"W":{last},"#));
        let errors = steps.iter().flat_map(|step| &step.errors).map(|error| (error.problem, error.origin.clone()));
        let expected = [last, last + 1].map(|offset| (Problem::TooLarge, Some(("t".to_owned(), 0, offset))));
        assert_eq!(errors.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn only_growing_aggregates_make_large_groups() {
    let is_large = |call: &str| {
        let query = format!("CREATE TABLE o AS SELECT v, {call} AS x FROM a GROUP BY v");
        Server::with_sources().plan(&query).has_large_groups()
    };
    for call in ["LATEST_BY_OFFSET(k)", "EARLIEST_BY_OFFSET(ARRAY[k])", "MAX(k)", "TOPK(k, 3)", "COLLECT_LIST(k, 3)"] {
        assert!(!is_large(call), "{call}");
    }
    for call in ["COLLECT_LIST(k)", "COLLECT_SET(k)", "HISTOGRAM(k)", "TOPK(k, 500)", "LATEST_BY_OFFSET(k, 500, TRUE)"]
    {
        assert!(is_large(call), "{call}");
    }
}

#[test]
fn large_set_skips_duplicates_while_its_sessions_move_and_merge() {
    let mut task = task(&format!("{} WINDOW SESSION (1 SECOND) GROUP BY k", LISTS.replace("LIST", "SET")));
    // Two sessions, an earlier start of the first, a record that joins both, and all values again.
    for (time, values) in [(5_000, 0..100), (7_000, 50..150), (4_500, 90..110), (6_000, 140..160), (5_000, 0..170)] {
        for v in values.clone().chain(values) {
            task.push(0, 0, time, "x", &format!(r#"{{"v":{v}}}"#));
        }
    }
    assert_eq!(last_value(&drain(&mut task)), items(0..170));
}
