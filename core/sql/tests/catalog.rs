//! The changes that statements make to the catalog.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use tidelog_sql::analyze::{Action, Change, Environment, Partitions, analyze};
use tidelog_sql::catalog::Edit;
use tidelog_sql::plan::{Plan, StoredError};
use tidelog_sql::syntax;

use crate::host::Server;

const COUNTS: &str =
    "TABLE o AS SELECT k, COUNT(*) AS n FROM a WINDOW TUMBLING (SIZE 1 HOUR, RETENTION 2 DAYS) GROUP BY k";

fn change(server: &mut Server, script: &str) -> Change {
    let Action::Change(change) = server.execute(script).unwrap() else { panic!("{script}") };
    change
}

#[test]
fn a_query_needs_a_topic_like_its_input() {
    let topic = change(&mut Server::with_sources(), &format!("CREATE {COUNTS}")).topic.unwrap();
    assert_eq!(topic.partitions, Partitions::Like("a".to_owned()));
    assert_eq!(
        topic.configs,
        [("cleanup.policy", "compact,delete".to_owned()), ("retention.ms", "172800000".to_owned())]
    );
    assert_eq!(topic.partitions_to_create(|name| (name == "a").then_some(6)), Ok(Some(6)));
    assert_eq!(topic.partitions_to_create(|_| Some(2)), Ok(None));
}

#[test]
fn a_declared_topic_must_exist_unless_it_has_partitions() {
    let topic = |more: &str| {
        let script = format!("CREATE STREAM s (x INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON'{more})");
        change(&mut Server::default(), &script).topic.unwrap()
    };
    assert!(topic("").partitions_to_create(|_| None).unwrap_err().message.contains("does not exist"));
    assert_eq!(topic(", PARTITIONS=3").partitions_to_create(|_| None), Ok(Some(3)));
    assert!(
        topic(", PARTITIONS=3").partitions_to_create(|_| Some(1)).unwrap_err().message.contains("has 1 partitions")
    );
}

#[test]
fn replacing_names_what_cannot_change() {
    let mut server = Server::with_sources();
    server.execute(&format!("CREATE {COUNTS}")).unwrap();
    assert_eq!(change(&mut server, &format!("create or replace\n{COUNTS}")).edits, []);
    for (old, new, part) in
        [("1 HOUR", "2 HOURS", "window"), ("COUNT(*)", "COUNT(v)", "aggregates"), ("FROM a", "FROM b", "inputs")]
    {
        let error = server.execute(&format!("CREATE OR REPLACE {}", COUNTS.replace(old, new))).unwrap_err();
        assert!(error.message.contains(&format!("its {part} would change from")), "{error}");
    }
    let other = format!("TERMINATE CTAS_O_0; CREATE OR REPLACE {}", COUNTS.replace("COUNT(*)", "COUNT(v)"));
    assert_eq!(change(&mut server, &other).query_id.unwrap(), "CTAS_O_1");
}

#[test]
fn a_join_may_change_only_the_columns_that_it_does_not_store() {
    let join =
        |columns: &str| format!("CREATE OR REPLACE STREAM o AS SELECT a.k, {columns} FROM a JOIN t ON a.k = t.k");
    let mut server = Server::with_sources();
    server.execute(&join("w")).unwrap();
    assert_eq!(change(&mut server, &join("w, v")).message, "Replaced query with ID CSAS_O_0");
    assert!(server.execute(&join("v")).unwrap_err().message.contains("its stored columns of T would change"));
}

#[test]
fn dropping_ends_the_own_query_but_no_other() {
    let mut server = Server::with_sources();
    server.execute("CREATE STREAM o WITH (VALUE_FORMAT='AVRO') AS SELECT * FROM a").unwrap();
    assert!(server.execute("DROP STREAM a").unwrap_err().message.ends_with("these queries use it: CSAS_O_0"));
    let dropped = change(&mut server, "DROP STREAM o DELETE TOPIC");
    assert_eq!(
        (dropped.deleted_topic.unwrap(), dropped.deleted_subjects),
        ("O".to_owned(), vec!["O-value".to_owned()])
    );
    assert!(server.catalog.queries().is_empty() && !server.catalog.sources().contains_key("O"));
}

#[test]
fn cycles_of_queries_are_refused() {
    let script = "CREATE STREAM o AS SELECT * FROM a; INSERT INTO b SELECT * FROM o; INSERT INTO a SELECT * FROM b";
    assert!(Server::with_sources().execute(script).unwrap_err().message.contains("would read its own results"));
}

#[test]
fn a_stored_plan_hides_its_literals_and_names_its_version() {
    let plan = Server::with_sources().plan("CREATE STREAM o AS SELECT k, '${file:/etc/x:y}' AS s, 0.1E0 AS d FROM a");
    let stored = plan.encode();
    assert!(!stored.contains('$'));
    assert_eq!(Plan::decode(&stored), Ok(plan));
    assert_eq!(Plan::decode(&stored.replacen("4:", "5:", 1)), Err(StoredError::UnsupportedVersion(5)));
}

#[test]
fn explain_shows_the_used_columns_and_the_lookups() {
    let mut server = Server::with_sources();
    let plan = server.plan("SELECT 1 FROM t WHERE (k = 'x' OR k = 'y') AND ROWTIME > 0");
    let expected = "Read table T (topic t; columns `K` STRING, `ROWTIME` BIGINT)\n\
        Keep rows where (((K = 'x') OR (K = 'y')) AND (ROWTIME > 0))\n\
        Return 1, looking up 2 keys";
    assert_eq!(plan.to_string(), expected);
    assert_eq!(server.plan("SELECT 1 FROM t WHERE k = 'x' OR w = 1").client().unwrap().lookups, None);
}

#[test]
fn a_statement_can_be_applied_again() {
    let mut server = Server::with_sources();
    let script = "CREATE STREAM o AS SELECT * FROM a JOIN t ON a.k = t.k";
    server.execute(script).unwrap();
    let mut statement = syntax::parse(&syntax::split(script).next().unwrap(), &server.session.variables).unwrap();
    assert_eq!((statement.creates(), statement.reads()), (Some("O"), vec!["A", "T"]));
    statement.allow_replacing();
    let Server { catalog, session, registry } = &mut server;
    let analysis = analyze(&statement, &mut Environment { catalog, session, registry, now: 0, seed: 0 }).unwrap();
    assert!(matches!(analysis.action, Action::Change(change) if change.edits.is_empty()));
}

#[test]
fn a_query_stores_only_the_settings_that_have_an_effect() {
    let mut server = Server::with_sources();
    server.execute("SET 'ksql.streams.auto.offset.reset'='Earliest'; SET 'ksql.streams.ssl.key.password'='x'").unwrap();
    server.execute("CREATE STREAM o AS SELECT * FROM a").unwrap();
    assert!(server.session.reads_from_start());
    assert_eq!(Vec::from_iter(server.catalog.queries()["CSAS_O_0"].settings.keys()), ["auto.offset.reset"]);
}

#[test]
fn a_replacement_only_appends_columns_even_after_terminate() {
    for before in ["", "TERMINATE ALL"] {
        let mut server = Server::with_sources();
        server.execute(&format!("CREATE STREAM o AS SELECT k, v AS x, -v AS y FROM a; {before}")).unwrap();
        let mut replace = |items| server.execute(&format!("CREATE OR REPLACE STREAM o AS SELECT {items} FROM a"));
        for items in ["k, v AS x", "k, v AS x, -v AS z", "k, -v AS y, v AS x", "k, v AS x, v * 1.0 AS y"] {
            assert!(replace(items).unwrap_err().message.contains("its value column"), "{items}");
        }
        replace("v AS x, v + 1 AS y, 1 AS z, k").unwrap();
    }
}

#[test]
fn a_replacement_keeps_the_encoding_and_the_headers() {
    let query = |with: &str| format!("CREATE OR REPLACE STREAM o WITH ({with}) AS SELECT * FROM a");
    let declared =
        |name| format!("CREATE OR REPLACE STREAM o (h BYTES HEADER('{name}')) WITH (KAFKA_TOPIC='o', FORMAT='JSON')");
    let cases = [
        (query("FORMAT='AVRO'"), query("FORMAT='AVRO', KEY_SCHEMA_FULL_NAME='Other'")),
        (
            query("FORMAT='PROTOBUF_NOSR'"),
            query("FORMAT='PROTOBUF_NOSR', VALUE_PROTOBUF_NULLABLE_REPRESENTATION='WRAPPER'"),
        ),
        (declared("from"), declared("to")),
    ];
    for (old, new) in cases {
        let error = Server::with_sources().execute(&format!("{old}; {new}")).unwrap_err();
        assert!(error.message.contains("cannot be replaced"), "{error}");
    }
}

#[test]
fn delimited_fields_are_added_only_while_their_readers_are_paused() {
    let query = |more| format!("CREATE OR REPLACE STREAM o WITH (VALUE_FORMAT='DELIMITED') AS SELECT *{more} FROM a");
    let mut server = Server::with_sources();
    server.execute(&format!("{}; CREATE STREAM p AS SELECT * FROM o", query(""))).unwrap();
    assert!(server.execute(&query(", 1")).unwrap_err().message.ends_with("these queries read it: CSAS_P_1"));
    server.execute(&format!("PAUSE CSAS_P_1; {}", query(", 1"))).unwrap();
    assert_eq!(change(&mut server, &query(", 1")).edits, []);
}

#[test]
fn a_stored_sum_keeps_its_type() {
    let query = "CREATE OR REPLACE TABLE o AS SELECT k, SUM(CAST(v AS DECIMAL(5, 2))) AS total FROM a GROUP BY k";
    let mut server = Server { session: tidelog_sql::Session::of_earlier_release(), ..Server::with_sources() };
    let edits = change(&mut server, query).edits;
    server.session = tidelog_sql::Session::default();
    assert_eq!(change(&mut server, query).edits, []);
    // Release 0.3.0 has stored these entries.
    for (key, value) in edits.iter().map(Edit::encode) {
        let json = String::from_utf8(BASE64_STANDARD.decode(&value.unwrap()[2..]).unwrap()).unwrap();
        let json = json.replace("[15,2]", "[5,2]").replace(r#","has_wide_sums":true"#, "");
        server.catalog.apply(Edit::decode(&key, Some(&format!("1:{}", BASE64_STANDARD.encode(json)))).unwrap());
    }
    assert_eq!(change(&mut server, query).edits, []);
    let plan = server.plan(&format!("TERMINATE ALL; {query}"));
    assert_eq!(plan.sink().unwrap().columns[1].field.ty.to_string(), "DECIMAL(5, 2)");
}

#[test]
fn a_setting_gives_the_partitions_of_a_new_result() {
    let script = "SET 'ksql.sink.partitions'='4'; CREATE STREAM o AS SELECT * FROM a";
    let topic = change(&mut Server::with_sources(), script).topic.unwrap();
    assert_eq!(topic.partitions_to_create(|name| (name == "a").then_some(6)), Ok(Some(4)));
    assert_eq!(topic.partitions_to_create(|_| Some(2)), Ok(None));
}
