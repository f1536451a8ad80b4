//! Runs the scripts in `cases`. Each case starts with `=== name`, and has the streams and the table of [`SOURCES`].
//!
//! | Line | Meaning |
//! |---|---|
//! | `> json` | An input |
//! | `< json` | An expected output |
//! | `~ text` | The start of the next expected error record: its problem, a colon and its text |
//! | `! text` | A part of the error with which the case stops |
//! | Any other | SQL |

use tidelog_sql::testing::{self, Options};

use crate::host::{NOW, SOURCES};

pub(crate) const SCRIPTS: [&str; 8] = [
    include_str!("cases/projections.txt"),
    include_str!("cases/aggregates.txt"),
    include_str!("cases/joins.txt"),
    include_str!("cases/snapshots.txt"),
    include_str!("cases/formats.txt"),
    include_str!("cases/captured.txt"),
    include_str!("cases/standard.txt"),
    include_str!("cases/values.txt"),
];

fn marked<'a>(case: &'a str, mark: &str) -> Vec<&'a str> {
    case.lines().filter_map(|line| line.strip_prefix(mark)).collect()
}

pub(crate) fn statements(case: &str) -> String {
    let is_sql = |line: &&str| !["> ", "< ", "~ ", "! "].iter().any(|mark| line.starts_with(mark));
    case.lines().skip(1).filter(is_sql).collect::<Vec<_>>().join("\n")
}

fn check(case: &str, options: Options) -> Result<(), String> {
    let result = testing::run(&format!("{SOURCES}\n{}", statements(case)), &marked(case, "> ").join("\n"), options);
    let report = match (result, marked(case, "! ").first()) {
        (Err(error), Some(expected)) if error.to_string().contains(expected) => return Ok(()),
        (Err(error), _) => return Err(error.to_string()),
        (Ok(_), Some(_)) => return Err("no error".to_owned()),
        (Ok(report), None) => report,
    };
    testing::compare(&marked(case, "< ").join("\n"), &report.output).map_err(|error| error.to_string())?;
    let errors: Vec<String> =
        report.errors.iter().map(|(_, error)| format!("{}: {error}", error.problem.name())).collect();
    let expected = marked(case, "~ ");
    if errors.len() != expected.len() || !errors.iter().zip(expected).all(|(error, start)| error.starts_with(start)) {
        return Err(format!("the error records are {errors:?}"));
    }
    Ok(())
}

fn check_all(mut options: Options) {
    options.now = NOW;
    let cases = SCRIPTS.iter().flat_map(|script| script.split("=== ").skip(1));
    let failure = |case: &str| Some(format!("{}: {}", case.lines().next()?, check(case, options.clone()).err()?));
    let failures: Vec<String> = cases.filter_map(failure).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn scripts_give_their_expected_output() {
    check_all(Options::default());
}

#[test]
fn scripts_give_the_same_output_without_a_cache_and_with_restarts() {
    let mut options = Options { restarts: true, ..Default::default() };
    options.settings.cache_bytes = 0;
    check_all(options);
}

#[test]
fn comparison_reports_different_missing_and_extra_records() {
    let output = [r#"{"topic":"T","key":"k","value":{"A":1.50,"B":2}}"#.to_owned()];
    let error = |expected: &str| testing::compare(expected, &output).unwrap_err().to_string();
    assert_eq!(testing::compare(r#"{"topic":"T","value":{"B":2,"A":1.5}}"#, &output), Ok(()));
    assert!(error(r#"{"topic":"T","value":{"A":1.5}}"#).contains("the value differs"));
    assert!(error("{\"topic\":\"T\"}\n{\"topic\":\"T\"}").starts_with("Line 2 expects"));
    assert!(error(r#"{"topic":"t"}"#).contains(r#"did you mean topic "T"?"#));
    assert!(error("").starts_with("No line expects"));
}

#[test]
fn surprising_statements_get_a_warning() {
    let cases = [
        ("SELECT * FROM a LEFT JOIN b WITHIN 1 HOUR ON a.k = b.k EMIT CHANGES", "Without GRACE PERIOD"),
        ("CREATE TABLE o AS SELECT COUNT(*) FROM a WINDOW SESSION (1 HOUR) EMIT FINAL", "With EMIT FINAL"),
        (
            "CREATE STREAM s (p STRUCT<x INT>) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
             INSERT INTO s VALUES (STRUCT(y := 1))",
            "These fields are ignored, because P lacks them: Y.",
        ),
        (
            "CREATE STREAM s (n INT, placed BIGINT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', TIMESTAMP='placed');
             INSERT INTO s (n) VALUES (1)",
            "Queries will skip this record, because its TIMESTAMP column PLACED is NULL.",
        ),
        ("INSERT INTO a VALUES ('x', 1); CREATE STREAM o AS SELECT * FROM a", "Query CSAS_O_0 reads earlier records"),
        (
            "SET 'ksql.streams.consumer.isolation.level'='read_committed'; SET 'ksql.cast.strings.preserve.nulls'='false';
             SELECT v FROM a; SELECT CAST(v AS STRING) FROM a",
            "The value of ksql.cast.strings.preserve.nulls has no effect",
        ),
        ("SET 'tidelog.semantics'='ksqldb'; CREATE TABLE o AS SELECT k, SUM(1), SUM(v) FROM a GROUP BY k", "SUM(V) has the type INTEGER"),
        (
            "CREATE STREAM o WITH (KAFKA_TOPIC='b') AS SELECT k, 'text' AS w FROM a",
            "The stream B has the same topic with other columns",
        ),
        (
            "CREATE STREAM s (x INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='DELIMITED');
             CREATE STREAM o AS SELECT * FROM s; ALTER STREAM s ADD COLUMN y INT",
            "These queries skip records with the new fields until they are replaced: CSAS_O_0.",
        ),
    ];
    for (script, start) in cases {
        let warnings = testing::run(&format!("{SOURCES}{script}"), "", Options::default()).unwrap().warnings;
        assert!(matches!(&warnings[..], [only] if only.starts_with(start)), "{warnings:?}");
    }
}

#[test]
fn a_declaration_warns_of_what_its_columns_lose() {
    let cases = [
        (r#"{"type":"long","logicalType":"timestamp-micros"}"#, "BIGINT", None),
        (r#""long""#, "INT", Some("cannot hold every BIGINT")),
        (r#""int""#, "BIGINT", None),
        (r#"["int","string"]"#, "STRUCT<`INT` INT>", Some("has no field for the type string")),
    ];
    for (field, column, warning) in cases {
        let schema = format!(r#"{{"type":"record","name":"R","fields":[{{"name":"x","type":{field}}}]}}"#);
        let script = format!("CREATE STREAM s (x {column}) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='AVRO');");
        let input = format!(r#"{{"subject":"s-value","schema":{schema}}}"#);
        let warnings = testing::run(&script, &input, Options::default()).unwrap().warnings;
        assert_eq!(warnings.len(), usize::from(warning.is_some()), "{column}: {warnings:?}");
        assert!(warning.is_none_or(|it| warnings[0].starts_with(&format!("The column X {it}"))), "{warnings:?}");
    }
}
