"""The polling source's modes, offsets and types."""

import contextlib
import json

import pytest
from confluent_kafka.admin import AdminClient, ConfigResource
from harness import DEAD_LETTERS, SCHEMALESS, TIMEOUT, wait_until
from harness.process import as_text
from sql_support import (
    AUTOMATIC,
    DATABASES,
    SERVERS,
    UPSERT,
    Database,
    expect_warning,
    ids,
    keyed,
    on,
    payloads,
    reasons,
)


def restart_after_commit(worker, **offset):
    wait_until(lambda: any(offset.items() <= it["offset"].items() for it in worker.offsets("in")), str(offset))
    worker.stop()
    worker.start()


@on(*DATABASES, quick="sqlite")
def test_incrementing_mode_resumes_and_finds_new_columns_and_tables(db, broker, worker):
    db(f"CREATE TABLE t (id {db.serial})", "INSERT INTO t VALUES (-5), (1)", "CREATE TABLE skipped (s text)")
    settings = {"topic.prefix": "db-", "table.blacklist": "skipped", "table.poll.interval.ms": 300, "tasks.max": 2}
    worker.create("in", db.source("incrementing") | settings)
    restart_after_commit(worker, incrementing=1)
    db("INSERT INTO t VALUES (2)")
    broker.consume("db-t", 3)
    db("ALTER TABLE t ADD s text", "INSERT INTO t VALUES (3, 'x')")
    db(f'CREATE TABLE "a b" (id {db.serial})', 'INSERT INTO "a b" VALUES (7)')
    assert payloads(broker.consume("db-t", 4)) == [{"id": -5}, {"id": 1}, {"id": 2}, {"id": 3, "s": "x"}]
    assert ids(broker.consume("db-a_b", 1)) == [7]


@on(*DATABASES, quick="postgres")
def test_equal_timestamps_are_neither_skipped_nor_repeated_across_a_restart(db, broker, worker):
    db(f"CREATE TABLE t (id {db.serial}, at {db.timestamp} NOT NULL)")
    db(*[f"INSERT INTO t VALUES ({n}, '2020-01-01 00:00:00.123456')" for n in range(1, 6)])
    config = db.source("timestamp+incrementing") | {"query.suffix": "LIMIT 2", "db.timezone": "Asia/Tokyo"}
    worker.create("in", config | {"poll.interval.ms": 3_600_000})
    worker.configs["in"]["poll.interval.ms"] = "100"
    restart_after_commit(worker, incrementing=2, timestamp=1577804400123)
    broker.consume("t", 5)
    db("UPDATE t SET at = '2020-01-01 00:00:01' WHERE id = 1")
    assert ids(broker.consume("t", 6)) == [1, 2, 3, 4, 5, 1]


@on(*DATABASES)
@pytest.mark.parametrize("mode", ["timestamp", "bulk"])
def test_a_read_resumes_by_key_among_rows_with_the_same_offset(db, broker, worker, mode):
    db(f"CREATE TABLE t (s varchar(9) NOT NULL, id int NOT NULL, at {db.timestamp} NOT NULL, PRIMARY KEY (s, id))")
    rows = [("b", 1), ("a", 10), ("a", 9), ("a", 2), ("b", 0)]
    db(*[f"INSERT INTO t VALUES ('{s}', {n}, '2020-01-01')" for s, n in rows])
    settings = {"table.names.qualify": False, "batch.max.rows": 2, "poll.interval.ms": 3_600_000}
    config = as_text(db.source(mode) | settings)
    worker.call("POST", "/connectors", {"name": "in", "config": config, "initial_state": "STOPPED"})
    offset = {"key": [{"s": "a"}, {"id": "2"}]} | ({"timestamp": 1577836800000} if mode == "timestamp" else {})
    stored = {"partition": {"protocol": "1", "table": "t"}, "offset": offset}
    worker.call("PATCH", "/connectors/in/offsets", {"offsets": [stored]})
    worker.call("PUT", "/connectors/in/resume")
    assert ids(broker.consume("t", 4)) == [9, 10, 0, 1]
    wait_until(lambda: "key" not in worker.offsets("in")[0]["offset"], "the end of the read")


@on("postgres")
@pytest.mark.parametrize("key", ["PRIMARY KEY", ""], ids=["keyed", "keyless"])
def test_a_kill_among_equal_timestamps_repeats_no_row(db, broker, worker, key):
    db(f"CREATE TABLE t (id int {key}, at timestamp NOT NULL)", "CREATE TABLE copy (id int, at timestamp)")
    db("INSERT INTO t SELECT n, '2020-01-01' FROM generate_series(1, 50000) n")
    worker.create("in", db.source("timestamp") | {"table.whitelist": "t", "batch.max.rows": 20})
    broker.consume("t", 1)
    worker.kill_and_restart()
    db("INSERT INTO t VALUES (0, '2020-01-02')")
    worker.create("out", db.sink() | {"table.name.format": "copy"})
    db.expect("SELECT count(*), count(DISTINCT id), min(id) FROM copy", [(50001, 50001, 0)])


@on(*DATABASES)
def test_timestamp_mode_reads_a_query_from_the_initial_time_up_to_the_delay(db, broker, worker):
    db(f"CREATE TABLE t (id int, made {db.timestamp}, at {db.timestamp})")
    db("INSERT INTO t VALUES (1, '2019-01-01', NULL), (2, '2020-01-01', NULL), (3, '2019-01-01', '2021-01-01T10:00')")
    db("INSERT INTO t VALUES (4, CURRENT_TIMESTAMP, NULL), (0, '2020-06-01', NULL)")
    settings = {"query": "SELECT id + 0 AS id, made, at FROM t WHERE id > 0;", "topic.prefix": "q"}
    settings |= {"timestamp.column.name": "at,made", "timestamp.initial": 1577836800000}
    settings |= {"timestamp.delay.interval.ms": 86_400_000, "transaction.isolation.mode": "READ_COMMITTED"}
    worker.create("in", db.source("timestamp") | settings)
    restart_after_commit(worker, timestamp=1609495200000)
    db("UPDATE t SET at = '2022-01-01' WHERE id = 1")
    assert ids(broker.consume("q", 3)) == [2, 3, 1]


@on(*SERVERS)
@pytest.mark.parametrize("mode", ["incrementing", "timestamp"])
def test_a_row_that_commits_late_is_not_skipped(db, broker, worker, mode):
    db(f"CREATE TABLE t (id {db.serial}, at {db.timestamp} NOT NULL)")
    with contextlib.closing(db.connect()) as slow:
        for statement in "BEGIN", "INSERT INTO t (at) VALUES ('2020-01-01')":
            slow.cursor().execute(statement)
        db("INSERT INTO t (at) VALUES ('2020-01-02')")
        worker.create("in", db.source(mode))
        wait_until(lambda: "open transaction" in worker.task("in").get("progress", ""), "the wait")
        slow.cursor().execute("COMMIT")
    assert ids(broker.consume("t", 2)) == [1, 2]


@on("sqlite")
def test_topic_of_bulk_mode_keeps_all_rows(db, broker, worker):
    db("CREATE TABLE t (id integer)", "INSERT INTO t VALUES (1)")
    worker.create("in", db.source("bulk"))
    broker.consume("t", 1)
    admin = AdminClient(broker.client_settings())
    topic = ConfigResource("topic", "t")
    assert admin.describe_configs([topic])[topic].result(TIMEOUT)["retention.ms"].value == "-1"


@on("sqlite")
def test_bulk_mode_repeats_a_view_whose_values_change_their_type(db, broker, worker):
    db("CREATE TABLE t (id)", "INSERT INTO t VALUES (1), (1.5), ('x'), (NULL)", "CREATE VIEW v AS SELECT * FROM t")
    worker.create("in", db.source("bulk") | {"table.types": "VIEW", "table.include.list": "[tv]"})
    assert ids(broker.consume("v", 8))[:8] == [1, 1.5, "x", None] * 2
    assert broker.count("t") == 0


@on(*DATABASES)
def test_types_survive_a_round_trip_and_the_time_zone_never_moves_a_date(db, broker, worker):
    blob, data = ("bytea", "'\\x00ff'") if db.kind == "postgres" else ("blob", "X'00ff'")
    columns = f"b boolean, f double precision, n decimal(9,2), s text, x {blob}, d date, tm time(3), at {db.timestamp}"
    db(f"CREATE TABLE t (id {db.serial}, {columns})", f"CREATE TABLE same (id int, {columns})")
    db(f"INSERT INTO t VALUES (1, true, 0.1, -0.01, 'é', {data}, '1970-01-02', '00:00:01.5', '1970-01-01 00:00:00.25')")
    db("INSERT INTO t (id, d) VALUES (2, '9999-12-31')")
    zone = {"db.timezone": "America/Los_Angeles"}
    worker.create("in", db.source("incrementing") | zone | {"table.whitelist": "t"})
    row = {"id": 1, "b": 1, "f": 0.1, "n": "/w==", "s": "é", "x": "AP8=", "d": 1, "tm": 1500}
    row |= {"at": "1970-01-01T08:00:00.25Z"}
    assert payloads(broker.consume("t", 2))[0] == row
    for table in ("same", "created"):
        worker.create(table, db.sink() | zone | AUTOMATIC | {"table.name.format": table})
        db.expect(f"SELECT id, b, f, n + 0, s, x, d, tm, at FROM {table} ORDER BY id", db("SELECT * FROM t"))


@on("mariadb", "mysql")
def test_unsigned_integers_are_widened(db, broker, worker):
    columns = "id serial, a tinyint unsigned, b int unsigned, d date NOT NULL"
    db(f"CREATE TABLE t ({columns})", f"INSERT INTO t VALUES ({2**64 - 4}, 255, {2**32 - 1}, '0000-00-00')")
    url = db.url + "?zeroDateTimeBehavior=CONVERT_TO_NULL"
    worker.create("in", db.source("incrementing") | {"table.whitelist": "t", "connection.url": url})
    restart_after_commit(worker, incrementing=str(2**64 - 4))
    db(f"INSERT INTO t VALUES ({2**64 - 3}, 0, 0, '0000-00-00')")
    worker.create("out", db.sink() | AUTOMATIC | {"table.name.format": "copy"})
    db.expect("SELECT * FROM copy", [(2**64 - 4, 255, 2**32 - 1, None), (2**64 - 3, 0, 0, None)])


@on(*SERVERS)
def test_numeric_mapping_and_timestamp_granularity(db, broker, worker):
    zoned, utc = ("timestamptz", "Z") if db.kind == "postgres" else ("timestamp(6)", "")
    db(f"CREATE TABLE t (a numeric(2), b numeric(18), c numeric(5,2), d numeric(19), at {zoned} NOT NULL)")
    db(f"INSERT INTO t VALUES (1, 2, 3.5, 4, '1970-01-01 00:00:01.000001{utc}')")
    settings = {"numeric.mapping": "best_fit", "timestamp.granularity": "nanos_long", "db.timezone": "Asia/Tokyo"}
    worker.create("in", db.source("timestamp") | settings | {"timestamp.columns.mapping": ".*t:[at]"})
    value = json.loads(broker.consume("t", 1)[0].value())
    assert [field["type"] for field in value["schema"]["fields"]] == ["int8", "int64", "double", "bytes", "int64"]
    assert value["payload"] == {"a": 1, "b": 2, "c": 3.5, "d": "BA==", "at": 1_000_001_000}


@on("postgres")
def test_bad_and_oversized_rows_are_record_errors_that_name_table_and_key(db, broker, worker):
    db("CREATE TABLE t (id serial PRIMARY KEY, n numeric(3), s text, f float4 DEFAULT '-inf', u numeric DEFAULT 1.50)")
    db("INSERT INTO t (n, s) VALUES ('NaN', ''), (1, repeat('x', 17000000)), (1, '')")
    worker.create("in", db.source("incrementing") | DEAD_LETTERS)
    assert payloads(broker.consume("t", 1)) == [{"id": 3, "n": "AQ==", "s": "", "f": "-Infinity", "u": "1.50"}]
    for key, reason in enumerate(reasons(broker, 2), 1):
        assert f'table public.t, key {{"id":"{key}"}}' in reason


@on("sqlite")
def test_the_source_waits_for_a_table_and_refuses_a_nullable_column(db, broker, worker):
    worker.create("in", db.source("timestamp"))
    worker.wait_for_trace("in", "no table matches")
    db("CREATE TABLE t (id int, at timestamp(3))")
    worker.wait_for_trace("in", "validate.non.null")
    db("INSERT INTO t VALUES (3, '2020-09-14'), (2, 1600000001), (1, 1600000000500)")
    worker.create("in", db.source("timestamp") | {"validate.non.null": False})
    assert [row["at"] for row in payloads(broker.consume("t", 3))] == [1600000000500, 1600000001000, 1600041600000]


@on("postgres")
def test_a_start_at_the_current_time_is_kept_across_a_restart(db, broker, worker):
    db("CREATE TABLE t (id int, at timestamptz NOT NULL DEFAULT now())", "INSERT INTO t VALUES (1)")
    worker.create("in", db.source("timestamp") | {"timestamp.initial": -1})
    wait_until(lambda: worker.offsets("in"))
    worker.stop()
    db("INSERT INTO t VALUES (2)")
    worker.start()
    assert ids(broker.consume("t", 1)) == [2]


@on(*DATABASES)
def test_an_offset_of_release_0_2_0_continues_and_then_does_not_apply_to_another_database(db, broker, worker):
    other = Database(db.kind, db.server)
    for database, values in (db, "(1), (2), (3)"), (other, "(-1), (9)"):
        database(f"CREATE TABLE t (id {db.serial})", f"INSERT INTO t VALUES {values}")
    config = as_text(db.source("incrementing") | {"table.names.qualify": False})
    worker.call("POST", "/connectors", {"name": "in", "config": config, "initial_state": "STOPPED"})
    old = {"partition": {"protocol": "1", "table": "t"}, "offset": {"incrementing": 2}}
    worker.call("PATCH", "/connectors/in/offsets", {"offsets": [old]})
    worker.call("PUT", "/connectors/in/resume")
    wait_until(lambda: worker.offsets("in")[0]["offset"]["incrementing"] == 3)
    worker.create("in", config | {"connection.url": other.url})
    assert ids(broker.consume("t", 3)) == [3, -1, 9]
    expect_warning(worker, "from the start")


@on("postgres")
def test_ids_that_start_again_are_read(db, broker, worker):
    def fill(count):
        return f"INSERT INTO t SELECT FROM generate_series(1, {count})"

    db("CREATE TABLE t (id serial)", fill(1))
    worker.create("in", db.source("incrementing"))
    broker.consume("t", 1)
    db("VACUUM FULL t", fill(1))
    broker.consume("t", 2)
    db(f"TRUNCATE t RESTART IDENTITY; {fill(3)}")
    broker.consume("t", 5)
    db(f"DROP TABLE t; CREATE TABLE t (id serial); {fill(4)}")
    assert ids(broker.consume("t", lambda all: ids(all)[-1] == 4))[:5] == [1, 2, 1, 2, 3]
    assert ids(broker.consume("t", 9))[-4:] == [1, 2, 3, 4]


@on("sqlite")
def test_an_id_is_read_again_after_its_row_was_deleted(db, broker, worker):
    db(f"CREATE TABLE t (id {db.serial})", "INSERT INTO t VALUES (1), (2)")
    worker.create("in", db.source("incrementing"))
    broker.consume("t", 2)
    db("DELETE FROM t WHERE id = 2")
    expect_warning(worker, "below its offset")
    db("INSERT INTO t DEFAULT VALUES")
    assert ids(broker.consume("t", 3)) == [1, 2, 2]


@on("mariadb", "mysql")
def test_the_time_zone_of_the_url_decides_when_local_times_are_due(db, broker, worker):
    db("CREATE TABLE t (id int, at datetime NOT NULL)", "INSERT INTO t VALUES (1, now() + INTERVAL 5 HOUR)")
    worker.create("silent", db.source("timestamp") | {"topic.prefix": "silent-"})
    expect_warning(worker, "time zone is UTC+05")
    expect_warning(worker, "in the future")
    worker.create("in", db.source("timestamp") | {"connection.url": db.url + "?serverTimezone=Asia/Karachi"})
    assert ids(broker.consume("t", 1)) == [1]


@on("postgres")
def test_rows_and_filters_that_are_left_out_are_reported(db, broker, worker):
    db(f"ALTER DATABASE {db.name} SET timezone = 'America/Phoenix'")
    db("CREATE TABLE t (at timestamp)", "INSERT INTO t VALUES (NULL), ('2020-01-01 00:00:00.000001')")
    worker.create("in", db.source("timestamp") | {"validate.non.null": False, "table.blacklist": "secrets"})
    for text in "never read", 'no table matches "secrets"', "time zone is UTC-07":
        expect_warning(worker, text)


@on(*DATABASES)
@pytest.mark.parametrize("settings", [{}, {"tidelog.lossless.types": True}], ids=["default", "lossless"])
def test_microseconds_are_kept(db, broker, worker, settings):
    db(f"CREATE TABLE t (id {db.serial}, n decimal(9,2), d date, tm time(6), at {db.timestamp})")
    db("INSERT INTO t VALUES (1, 1.25, '2020-01-02', '00:00:01.000001', '2020-01-02 03:04:05.000006')")
    worker.create("in", db.source("incrementing") | {"table.whitelist": "t"} | settings)
    worker.create("out", db.sink() | AUTOMATIC | {"table.name.format": "copy"})
    db.expect("SELECT id, n + 0, d, tm, at FROM copy", db("SELECT * FROM t"))


def joined(db, query, column):
    db("CREATE TABLE parcels (id int)", "CREATE TABLE events (id int, parcel int)")
    db("INSERT INTO parcels VALUES (7)", "INSERT INTO events VALUES (1, 7)")
    query += " FROM events e JOIN parcels p ON p.id = e.parcel"
    return db.source("incrementing") | {"query": query, "incrementing.column.name": column, "topic.prefix": "q"}


@on("postgres", "mariadb", "sqlite", quick="sqlite")
def test_qualified_column_is_followed_under_its_name_in_the_result(db, broker, worker):
    worker.create("in", joined(db, "SELECT e.id AS event, p.id", "e.id"))
    broker.consume("q", 1)
    db("INSERT INTO events VALUES (2, 7)")
    assert payloads(broker.consume("q", 2)) == [{"event": 1, "id": 7}, {"event": 2, "id": 7}]
    assert " WARN " not in worker.log()


@on("sqlite")
def test_query_that_can_miss_rows_is_reported(db, worker):
    config = joined(db, "SELECT p.id", "e.id")
    db("INSERT INTO events VALUES (2, 7)")
    config["query"] += " LIMIT 5"
    worker.create("in", config)
    worker.wait_for_trace("in", "tidelog.allow.missed.rows=true")
    worker.create("in", config | {"tidelog.allow.missed.rows": True})
    for text in "the query does not select e.id", "beyond the query's LIMIT", "several rows of the query have the same":
        expect_warning(worker, text)


@on("postgres")
@pytest.mark.parametrize("column", ["int GENERATED ALWAYS AS IDENTITY (CACHE 20)", "int NOT NULL DEFAULT nextval('s')"])
def test_sequence_with_a_cache_stops_the_task(db, worker, column):
    db("CREATE SEQUENCE s CACHE 20", f"CREATE TABLE t (id {column})")
    worker.create("in", db.source("incrementing"))
    worker.wait_for_trace("in", 'the sequence of the column "id" of table public.t has a cache')


@on("postgres")
def test_row_level_security_is_reported(db, broker, worker):
    db("CREATE TABLE t (id int PRIMARY KEY)", "ALTER TABLE t ENABLE ROW LEVEL SECURITY")
    db(f"CREATE ROLE {db.name}_user", "GRANT ALL ON t TO PUBLIC")
    role = {"connection.options": f"-c role={db.name}_user"}
    worker.create("in", db.source("bulk") | role)
    broker.produce_records("t", keyed(1))
    worker.create("out", db.sink() | SCHEMALESS | UPSERT | role)
    worker.wait_for_trace("in", "row-level security may hide rows of table public.t")
    expect_warning(worker, "row-level security may keep deleted rows in table t")


@on("postgres")
def test_source_waits_for_a_writer_of_an_inheriting_table(db, broker, worker):
    db(f"CREATE TABLE t (id {db.serial})", "CREATE TABLE child () INHERITS (t)")
    with db.connect() as slow, slow.transaction():
        slow.execute("INSERT INTO child DEFAULT VALUES")
        db("INSERT INTO t DEFAULT VALUES")
        worker.create("in", db.source("incrementing") | {"table.whitelist": "t"})
        wait_until(lambda: "open transaction" in worker.task("in").get("progress", ""), "the wait")
    assert ids(broker.consume("t", 2)) == [1, 2]


@on("mariadb")
def test_session_defaults_neither_cut_results_nor_change_empty_strings(db, broker, worker):
    db("CREATE TABLE t (id int, s text)", "CREATE TABLE copy LIKE t", "INSERT INTO t VALUES (1, ''), (2, '')")
    session = {"connection.sessionVariables": "sql_select_limit=1,sql_mode='EMPTY_STRING_IS_NULL'"}
    worker.create("in", db.source("bulk") | session | {"table.whitelist": "t", "poll.interval.ms": 3_600_000})
    worker.create("out", db.sink() | session | {"table.name.format": "copy"})
    db.expect("SELECT * FROM copy ORDER BY id", [(1, ""), (2, "")])


@on("mariadb")
def test_a_replica_is_reported_and_an_invisible_column_is_read(db, broker, worker):
    db(f"CREATE TABLE t (id {db.serial}, note text INVISIBLE)", "INSERT INTO t VALUES (1)", "SET GLOBAL read_only = 1")
    try:
        worker.create("in", db.source("incrementing"))
        expect_warning(worker, "the server is a replica")
        assert payloads(broker.consume("t", 1)) == [{"id": 1, "note": None}]
    finally:
        db("SET GLOBAL read_only = 0")


@on("sqlite")
def test_a_near_miss_of_an_excluded_table_stops_the_task(db, worker):
    db("CREATE TABLE secrets (id int)", "INSERT INTO secrets VALUES (1)")
    worker.create("in", db.source("bulk") | {"table.blacklist": "Secret"})
    worker.wait_for_trace("in", "may be meant for secrets")
