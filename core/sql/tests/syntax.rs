//! Scripts, variables, error messages and limits.

use tidelog_sql::analyze::Action;
use tidelog_sql::syntax::{self, Command, Listing};
use tidelog_sql::testing::{self, Options};

use crate::cases::{SCRIPTS, statements};
use crate::host::{Random, SOURCES, Server};

fn error(script: &str) -> String {
    Server::with_sources().execute(script).unwrap_err().to_string()
}

#[test]
fn errors_have_a_position_and_a_suggestion() {
    let cases = [
        ("SELCT 1", "Line 1, column 1: Unexpected SELCT. Did you mean SELECT?"),
        ("SELECT v\r\n  FORM a", "Line 2, column 3: Unexpected FORM. Did you mean FROM?"),
        ("SELECT v FROM a WERE v = 1", "Line 1, column 17: Unexpected WERE. Did you mean WHERE?"),
        ("SHOW TOPICS; SELECT rowtme FROM a", "Line 1, column 21: Unknown column ROWTME. Did you mean ROWTIME?"),
        (
            "SELECT `v` FROM a",
            "Line 1, column 8: Unknown column v. Did you mean `V`? Only names in backticks keep their case.",
        ),
        ("SELECT UPPER(k) FROM a", "Line 1, column 8: Unknown function UPPER. Did you mean UCASE?"),
        ("SELECT UCASE(v) FROM a", "Line 1, column 8: UCASE does not accept (INTEGER). Use UCASE(text STRING)."),
        (
            "SELECT 'é', k > v FROM a",
            "Line 1, column 15: Cannot compare K (STRING) with V (INTEGER). Convert one of them with CAST.",
        ),
        ("SELECT ‘x’ FROM a", "Line 1, column 8: Unexpected character ‘. Use straight single quotes for strings."),
        ("SELECT 'x FROM a;", "Line 1, column 8: The quote ' is not closed. Write a quote inside quotes twice."),
        (
            "CREATE STREAM s (x STRNG) WITH (KAFKA_TOPIC='s')",
            "Line 1, column 20: Unknown type STRNG. Did you mean STRING?",
        ),
        (
            "CREATE STREAM s (x INT) WITH (KAFKA_TOPC='s')",
            "Line 1, column 31: The property KAFKA_TOPC is not known here. Did you mean KAFKA_TOPIC?",
        ),
        (
            "SET 'auto.offset.rest'='earliest'",
            "Line 1, column 5: Unknown setting auto.offset.rest. Did you mean auto.offset.reset?",
        ),
    ];
    assert_eq!(cases.map(|(script, _)| error(script)), cases.map(|(_, expected)| expected));
}

#[test]
fn pointer_marks_the_mistake() {
    let script = "SELECT v,\n\tnothing FROM a;";
    let error = Server::with_sources().execute(script).unwrap_err();
    assert_eq!(error.pointer(script).unwrap(), " nothing FROM a;\n ^");
}

#[test]
fn semicolons_in_quotes_and_comments_end_no_statement() {
    let script = "-- a;\n;SELECT ';''' /* ; */ AS `;` FROM a;;\n/* last */ SHOW 'open;";
    let pieces: Vec<_> =
        syntax::split(script).map(|piece| (piece.text, piece.start.line, piece.is_terminated)).collect();
    assert_eq!(pieces, [("SELECT ';''' /* ; */ AS `;` FROM a", 2, true), ("SHOW 'open;", 3, false)]);
}

#[test]
fn files_are_read_as_editors_save_them() {
    let script = "-- größe\nSELECT 'a\nb' AS x\u{a0}FROM a;\n";
    let expected = Server::with_sources().plan(script);
    let windows = format!("\u{feff}{}\u{1a}", script.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [
        windows.as_bytes(),
        &utf16,
        script.replace('\n', "\r").as_bytes(),
        script.trim_end_matches([';', '\n']).as_bytes(),
    ] {
        assert_eq!(Server::with_sources().plan(&syntax::decode(file).unwrap()), expected);
    }
}

#[test]
fn a_variable_stays_one_name_or_literal() {
    let mut server = Server::with_sources();
    server.execute("DEFINE env = 'dev'; DEFINE low = '-1'; DEFINE text = 'it''s; --';").unwrap();
    server.execute("CREATE STREAM o_${env} AS SELECT k, '${text} ${file:x}' AS s FROM a WHERE v > ${low};").unwrap();
    let statement = &server.catalog.sources()["O_DEV"].statement;
    assert_eq!(statement, "CREATE STREAM o_dev AS SELECT k, 'it''s; -- ${file:x}' AS s FROM a WHERE v > -1\n;");
    assert!(server.execute("SELECT ${text} FROM a").unwrap_err().message.contains("is not one name or literal"));
    assert!(server.execute("UNDEFINE env; SELECT ${env} FROM a").unwrap_err().message.contains("is not defined"));
}

#[test]
fn commands_are_passed_to_the_host() {
    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let config = vec![pair("tasks.max", "2"), pair("password", "${file:/p:k}")];
    let cases = [
        ("list all topics extended", Command::Show { listing: Listing::AllTopics, is_extended: true }),
        ("DESCRIBE a EXTENDED", Command::Describe { name: "A".to_owned(), is_extended: true }),
        ("DESCRIBE FUNCTION len", Command::DescribeFunction("LEN".to_owned())),
        (
            "PRINT Orders FROM BEGINNING LIMIT 2",
            Command::Print { topic: "Orders".to_owned(), from_beginning: true, interval: 1, limit: Some(2) },
        ),
        (
            "CREATE SINK CONNECTOR `to-db` WITH (\"tasks.max\"=2, 'password'='${file:/p:k}')",
            Command::CreateConnector { name: "to-db".to_owned(), is_source: false, if_not_exists: false, config },
        ),
        ("DROP CONNECTOR IF EXISTS c", Command::DropConnector { name: "C".to_owned(), if_exists: true }),
    ];
    for (script, expected) in cases {
        let Action::Command(command) = Server::with_sources().execute(script).unwrap() else { panic!("{script}") };
        assert_eq!(command, expected);
    }
}

#[test]
fn statements_beyond_the_limits_are_refused() {
    let select = |expression: String| error(&format!("SELECT {expression} FROM a"));
    assert!(select(format!("1{}", "+1".repeat(1_001))).contains("more than 1000 operators"));
    assert!(select(format!("'{}'", "x".repeat(1 << 20))).contains("longer than 1048576 bytes"));
    for nesting in ["(", "NOT ", "- ", "ABS(", "ARRAY[", "CASE WHEN ", "v[1]+v[", "(v OR v AND v = v || v + v * "] {
        assert!(select(nesting.repeat(60)).contains("nested more than 50 levels"), "{nesting}");
    }
    assert!(select(format!("v{}", "->f".repeat(60))).contains("nested more than 50 levels"));
    let doubling = (0..20).map(|level| format!("CREATE TYPE t{} AS STRUCT<a t{level}, b t{level}>;", level + 1));
    assert!(
        error(&format!("CREATE TYPE t0 AS INT; {}", doubling.collect::<String>())).contains("more than 10000 parts")
    );
}

#[test]
fn statements_at_the_limits_run_on_a_small_stack() {
    let long = format!("v{}", "+1".repeat(1_000));
    let deep = format!("{}v{}", "ABS(".repeat(49), ")".repeat(49));
    let nested = format!("{}v{}", "STRUCT(f := ".repeat(32), ")".repeat(32));
    let script = format!("{SOURCES} CREATE STREAM o AS SELECT k, {long} AS l, {deep} AS d, {nested} AS n FROM a;");
    let options = Options { restarts: true, ..Default::default() };
    let run = move || testing::run(&script, r#"{"topic":"a","value":{"v":-1}}"#, options).unwrap().output;
    let output = std::thread::Builder::new().stack_size(2 << 20).spawn(run).unwrap().join().unwrap();
    assert!(output[0].contains(r#"{"L":999,"D":1,"N":{"F":{"F":"#), "{output:?}");
}

/// `SQL_MUTATIONS` sets the number of scripts for a longer run.
#[test]
fn mutated_scripts_run_or_get_an_error_with_a_position() {
    let scripts: Vec<String> =
        SCRIPTS[..3].iter().flat_map(|script| script.split("=== ").skip(1)).map(statements).collect();
    let words = |script: &str| script.split_inclusive([' ', '(', ',', ')']).map(str::to_owned).collect::<Vec<_>>();
    let all: Vec<String> = scripts.iter().flat_map(|script| words(script)).collect();
    let server = Server::with_sources();
    let mut random = Random(1);
    for _ in 0..std::env::var("SQL_MUTATIONS").map_or(500, |count| count.parse().unwrap()) {
        let mut script = words(&scripts[random.below(scripts.len())]);
        script.push(String::new());
        let at = random.below(script.len());
        script.splice(
            at..at + random.below(2),
            (0..random.below(3)).map(|_| all[random.below(all.len())].clone()).collect::<Vec<_>>(),
        );
        let script = script.concat();
        match server.clone().execute(&script) {
            Err(error) => assert!(error.position.is_some() && error.hint.is_some(), "{script}: {error}"),
            Ok(_) => {
                let input =
                    ["t", "a", "b"].map(|topic| format!(r#"{{"topic":"{topic}","key":"x","value":{{"v":1,"w":1}}}}"#));
                drop(testing::run(&format!("{SOURCES}{script}"), &input.join("\n"), Options::default()));
            }
        }
    }
}
