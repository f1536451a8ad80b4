//! Tests of large groups, and of the queries that earlier releases have stored.

use std::collections::BTreeMap;

use tidelog_sql::Session;
use tidelog_sql::analyze::{Action, outdated};
use tidelog_sql::engine::{Settings, Store as _};

use crate::host::{Random, Server, Task};

fn earlier_release() -> Server {
    let mut server = Server { session: Session::of_earlier_release(), ..Server::default() };
    server.execute(crate::host::SOURCES).unwrap();
    server
}

/// Runs until the input is drained, and returns the value of the last record.
fn last_value(task: &mut Task) -> String {
    let mut last = String::new();
    loop {
        task.run().unwrap();
        let Some(step) = task.engine.end_step(&mut task.store).unwrap() else { return last };
        task.engine.flush(step.progress.step, &mut task.store).unwrap();
        if let Some(value) = step.records.last().and_then(|record| record.value.as_ref()) {
            last = String::from_utf8_lossy(value).into();
        }
    }
}

#[test]
fn extremes_of_each_type_follow_random_changes() {
    // Each expression increases with `w`.
    let increasing = [
        "w",
        "w * 0.25",
        "w * 1E-3",
        "FROM_UNIXTIME(w)",
        "CASE WHEN w < 0 THEN '' ELSE RPAD('', w, CHR(0)) END",
        "w > 0",
    ];
    for expression in increasing {
        let select = format!("SELECT MIN({expression}) AS lo, MAX({expression}) AS hi");
        let mut task = Task::new(&format!("CREATE TABLE o AS {select} FROM t"), 1, Settings::default());
        let mut random = Random(1);
        let mut rows = BTreeMap::new();
        for _ in 0..40 {
            for _ in 0..5 {
                let key = random.below(6).to_string();
                let number = random.below(900) as i64 - 450;
                task.push(0, 0, 0, &key, &format!(r#"{{"w":{number}}}"#));
                rows.insert(key, number);
            }
            let stream = format!("CREATE TABLE o AS {select} FROM b");
            let mut expected = Task::new(&stream, 1, Settings::default());
            rows.values().for_each(|number| expected.push(0, 0, 0, "k", &format!(r#"{{"w":{number}}}"#)));
            assert_eq!(last_value(&mut task), last_value(&mut expected), "{expression}");
        }
    }
}

#[test]
fn a_large_distinct_count_is_exact_and_leaves_with_its_window() {
    let query = "CREATE TABLE o AS SELECT COUNT(DISTINCT v) AS n FROM a WINDOW TUMBLING (SIZE 1 SECOND) EMIT FINAL";
    let mut task = Task::new(query, 1, Settings { changelog_record_bytes: 200, ..Settings::default() });
    (0..7_000).for_each(|number| task.push(0, 0, 0, "k", &format!(r#"{{"v":{}}}"#, number % 3_456)));
    task.push(0, 0, 1_000, "k", "{}");
    assert_eq!(last_value(&mut task), r#"{"N":3456}"#);
    // The number of the step and the open window remain.
    assert_eq!(task.store.scan(&[], &[u8::MAX], 10).unwrap().len(), 2);
}

#[test]
fn only_stored_queries_whose_results_can_be_wrong_are_outdated() {
    let cases = [
        ("STREAM o AS SELECT * FROM a WHERE v > 1 OR v IN (0, -1)", None),
        ("STREAM o AS SELECT k, CASE WHEN v = 1 THEN ROWTIME > 5 END FROM a", None),
        ("STREAM o AS SELECT * FROM a WHERE v NOT BETWEEN 1 AND 2", Some("a comparison with NULL is false")),
        ("TABLE o AS SELECT COUNT(*), MAX(v), SUM(1) FROM a HAVING NOT COUNT(*) = 2", None),
        ("TABLE o AS SELECT k, COUNT(*) FROM a GROUP BY k", Some("rows in which K is NULL are left out")),
        ("TABLE o AS SELECT k, COUNT(*) FROM t GROUP BY k", Some("wrong: a group without rows remains. DROP")),
        ("TABLE o AS SELECT SUM(v) FROM a", Some("SUM(V) is NULL if it overflows")),
        ("TABLE o AS SELECT AVG(v) FROM a", Some("AVG(V) is 0 without values")),
        ("TABLE o AS SELECT COUNT_DISTINCT(v) FROM a", Some("is an estimate")),
        ("TABLE o AS SELECT STDDEV_SAMP(v) FROM a", Some("SET 'auto.offset.reset'='earliest', and create it again")),
    ];
    for (query, reason) in cases {
        let mark = |mut server: Server, setting: &str| {
            server.execute(&format!("{setting} CREATE {query}")).unwrap();
            server.catalog.queries().values().next().and_then(outdated)
        };
        let stored = mark(earlier_release(), "");
        assert_eq!(stored.is_some(), reason.is_some(), "{query}: {stored:?}");
        assert!(stored.unwrap_or_default().contains(reason.unwrap_or_default()), "{query}");
        assert_eq!(mark(Server::with_sources(), ""), None);
        assert_eq!(mark(Server::with_sources(), "SET 'tidelog.semantics'='ksqldb';"), None);
    }
}

#[test]
fn a_replacement_keeps_the_semantics_of_its_definition() {
    let query = "CREATE OR REPLACE TABLE o WITH (FORMAT='AVRO') AS SELECT k || '!' AS k, SUM(v), AVG(v * 0.5) FROM a \
        GROUP BY k || '!'";
    let ksqldb = "SET 'tidelog.semantics'='ksqldb';";
    for (mut server, setting, version) in [(earlier_release(), "", 1), (Server::with_sources(), ksqldb, 4)] {
        server.execute(query).unwrap();
        server.session = Session::default();
        let Action::Change(change) = server.execute(&format!("{setting} {query}")).unwrap() else { panic!() };
        assert_eq!(change.edits, []);
        assert_eq!(server.plan(&format!("{query} HAVING SUM(v) > 1")).version(), version);
    }
}

#[test]
fn a_plan_of_an_earlier_release_does_not_skip_mismatches() {
    let query = "CREATE STREAM o AS SELECT * FROM a";
    let plan = |setting: &str| earlier_release().plan(&format!("{setting} {query}"));
    assert_eq!(plan(""), plan("SET 'tidelog.skip.mismatches'='false';"));
    assert_eq!(plan("SET 'tidelog.semantics'='ksqldb';"), plan("SET 'tidelog.skip.mismatches'='true';"));
}

#[test]
fn a_replacement_stores_its_error_tolerance() {
    let query = "CREATE OR REPLACE STREAM o AS SELECT * FROM a";
    let mut server = Server::with_sources();
    server.execute(&format!("{query}; SET 'errors.tolerance'='all'; {query}")).unwrap();
    assert_eq!(server.catalog.queries().values().next().unwrap().settings["errors.tolerance"], "all");
}

#[test]
fn what_an_earlier_release_cannot_read_has_version_4() {
    let queries = [
        ("STREAM o AS SELECT k, FROM_UNIXTIME(v) AS d FROM a", 1),
        ("STREAM o AS SELECT k, DATE_TRUNC('day', FROM_UNIXTIME(v)) AS d FROM a", 4),
        ("STREAM o AS SELECT * FROM a WHERE CAST(FROM_UNIXTIME(v) AS TIMESTAMP(6)) IS NULL", 4),
        ("TABLE o AS SELECT COUNT(*) AS n FROM a HAVING DATE_TRUNC('day', FROM_UNIXTIME(MAX(v))) IS NULL", 4),
    ];
    for (query, version) in queries {
        assert_eq!(earlier_release().plan(&format!("CREATE {query}")).version(), version, "{query}");
    }
    let action = earlier_release().execute("CREATE TYPE fine AS ARRAY<TIME(6)>").unwrap();
    let Action::Change(change) = action else { panic!() };
    assert!(change.edits[0].encode().1.unwrap().starts_with("4:"));
}

#[test]
fn flink_gets_the_group_null_and_three_values() {
    let query = "SET 'tidelog.engine'='flink'; CREATE TABLE o AS SELECT w, MAX(k) FROM t WHERE NOT (w = 1) GROUP BY w";
    let script = Server::with_sources().plan(query).flink.unwrap().statements(&Default::default()).concat();
    assert!(script.contains("'004E554C4C'") && script.contains("IS NULL)) THEN CAST(NULL AS BOOLEAN)"), "{script}");
}
