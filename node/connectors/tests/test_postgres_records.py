"""The contents of the Postgres source's records."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import DEAD_LETTERS, wait_until
from postgres_capture import ITEMS, Capture, insert
from postgres_workload import SCALARS, SETUP, fill
from servers.postgres import Postgres


@pytest.mark.quick
def test_snapshot_stream_and_arrays_convert_all_types_alike_whatever_the_server_defaults(capture):
    capture.sql(*SETUP)
    defaults = [
        "DateStyle = German",
        "TimeZone = 'Asia/Tokyo'",
        "IntervalStyle = sql_standard",
        "bytea_output = escape",
    ]
    capture.sql(*(f"ALTER DATABASE {capture.database} SET {default}" for default in defaults))
    capture.start({"include.unknown.datatypes": True, "table.include.list": "public.(scalars|arrays|extremes)"})
    capture.sql("SET TimeZone = UTC; SET IntervalStyle = postgres", *fill(11))
    rows = {}
    for table, count in ("scalars", 5), ("extremes", 5), ("arrays", 2):
        rows[table] = [list(value["after"].values())[1:] for value in capture.values(2 * count, table)]
        assert rows[table][:count] == rows[table][count:]
    for nth, values in enumerate(SCALARS.values()):
        assert rows["arrays"][0][nth] == [row[nth] for row in rows["scalars"][: len(values) + 1]]
    first = dict(zip(SCALARS, rows["scalars"][0], strict=True))
    assert None not in first.values()
    assert [first["date"], first["timestamptz(0)"], first["bytea"]] == [19782, "2024-02-29T10:34:56Z", "APv/EA=="]


@pytest.mark.parametrize("placeholder", [pytest.param(None, marks=pytest.mark.quick), "?"])
def test_unchanged_large_value_is_the_old_value_or_a_stated_placeholder(capture, placeholder):
    capture.sql(
        ITEMS, "ALTER TABLE items ALTER name SET STORAGE EXTERNAL", "INSERT INTO items VALUES (1, repeat('x', 9000))"
    )
    capture.start(placeholder and {"unavailable.value.placeholder": placeholder})
    capture.sql("UPDATE items SET id = 1")
    capture.values(2)
    capture.sql("ALTER TABLE items REPLICA IDENTITY FULL", "UPDATE items SET id = 2")
    capture.sql("TRUNCATE items")
    _, update, delete, tombstone, create, truncate = capture.values(6)
    assert update["after"] == {"id": 1, "name": placeholder or "x" * 9000}
    assert (delete["before"]["id"], tombstone, create["after"]) == (1, None, {"id": 2, "name": "x" * 9000})
    assert truncate["op"] == "t"


def test_changes_keep_the_columns_of_their_time_when_the_catalog_is_newer(capture):
    capture.sql(ITEMS, "ALTER TABLE items REPLICA IDENTITY FULL", "CREATE TYPE size AS ENUM ('s')")
    capture.sql("CREATE TABLE gone (id int PRIMARY KEY, size size)")
    capture.start()
    capture.stop()
    capture.sql(
        "INSERT INTO items VALUES (1, NULL)",
        "UPDATE items SET name = '7'; ALTER TABLE items ALTER name SET NOT NULL, ALTER name TYPE int USING name::int",
        "ALTER TABLE items RENAME id TO number; ALTER TABLE items ADD sold bool; INSERT INTO items VALUES (2, 8, true)",
        "INSERT INTO gone VALUES (1, 's'); DROP TABLE gone; DROP TYPE size",
    )
    capture.start({"tidelog.reread.tables": False})
    assert [
        (json.loads(it.key()), json.loads(it.value())["after"]) for it in capture.broker.consume("shop.public.items", 3)
    ] == [
        ({"id": 1}, {"id": 1, "name": None}),
        ({"id": 1}, {"id": 1, "name": "7"}),
        ({"number": 2}, {"number": 2, "name": 8, "sold": True}),
    ]
    assert capture.values(1, "gone")[0]["after"] == {"id": 1, "size": "s"}
    assert capture.changes(1, "gone") == [("c", 1)]


def test_bad_rows_become_dead_letters_that_name_table_and_key(capture):
    capture.sql(ITEMS, "ALTER TABLE items ADD price numeric, ADD card text")
    capture.sql("INSERT INTO items VALUES (1, 'a', 'NaN', 'secret')")
    capture.start({**DEAD_LETTERS, "column.mask.with.3.chars": "public.items.card", "database.sslmode": "disable"})
    large = "INSERT INTO items VALUES (3, repeat('x', 17000000)), (4, repeat('x', 34000000))"
    capture.sql("INSERT INTO items VALUES (2, 'a', 'NaN', 'secret')", large, insert(5, 5))
    assert capture.changes(5) == [("c", 5)]
    for id, letter in enumerate(capture.broker.consume("dead", 4), 1):
        reason = dict(letter.headers())["__connect.errors.exception.message"].decode()
        assert f'table public.items, key {{"id":{id}}}' in reason
        assert ("NaN" if id < 3 else "16 MiB") in reason
        assert b"secret" not in (letter.value() or b"")


@pytest.mark.parametrize("in_snapshot", [True, False])
def test_bad_row_fails_the_task_until_the_settings_allow_it(capture, in_snapshot):
    rows = "INSERT INTO items SELECT n, CASE n WHEN 999 THEN 'NaN' ELSE 1.0 END FROM generate_series(1, 1000) n"
    capture.sql("CREATE TABLE items (id int PRIMARY KEY, price numeric)")
    if not in_snapshot:
        capture.start()
    capture.sql(rows)
    capture.create()
    assert "decimal.handling.mode=string" in capture.worker.wait_for_state("shop", "FAILED")["trace"]
    capture.create({"event.converting.failure.handling.mode": "warn"})
    changes = capture.changes(1000)
    assert {id for _, id in changes} == set(range(1, 1001))
    assert capture.values(len(changes))[-2]["after"] == {"id": 999, "price": None}


def test_delete_without_its_key_is_a_bad_record(capture):
    capture.sql(ITEMS, insert(1, 1))
    capture.start({"message.key.columns": "public.items:name"})
    capture.sql("DELETE FROM items")
    capture.worker.wait_for_trace("shop", "omits the key column name: set REPLICA IDENTITY FULL")


def test_names_with_quotes_stay_names(capture):
    table = '''"a""; '\\b"'''
    capture.sql(f"CREATE TABLE {table} (id int PRIMARY KEY, {table} int)", f"INSERT INTO {table} VALUES (1, 1)")
    capture.start({"publication.name": table, "snapshot.locking.mode": "shared"})
    capture.sql(f"INSERT INTO {table} VALUES (2, 2)")
    assert [value["after"]["a\"; '\\b"] for value in capture.values(2, "a_____b")] == [1, 2]


@pytest.mark.parametrize("replaces", [None, True])
def test_default_replaces_null_only_on_request(capture, replaces):
    capture.sql(ITEMS, "ALTER TABLE items ALTER name SET DEFAULT 'x'", "INSERT INTO items VALUES (1, NULL)")
    capture.start(replaces and {"value.converter.replace.null.with.default": True})
    capture.sql("INSERT INTO items VALUES (2, NULL)")
    assert [value["after"]["name"] for value in capture.values(2)] == ["x" if replaces else None] * 2


@pytest.mark.parametrize("reselects", [True, False])
def test_change_of_the_key_reads_large_values_from_the_table(capture, reselects):
    capture.sql(ITEMS, "ALTER TABLE items ALTER id TYPE text, ALTER name SET STORAGE EXTERNAL")
    capture.sql("INSERT INTO items VALUES ('a', repeat('x', 9000))")
    capture.start({"tidelog.reselect.on.key.change": reselects})
    capture.sql("UPDATE items SET id = 'it''s'")
    name = "x" * 9000 if reselects else "__debezium_unavailable_value"
    assert capture.values(4)[3]["after"] == {"id": "it's", "name": name}


@pytest.mark.quick
def test_change_of_the_key_waits_for_the_privilege_to_read_large_values(capture):
    user = f"reader_{capture.database}"
    capture.sql(ITEMS, "ALTER TABLE items ALTER name SET STORAGE EXTERNAL", "CREATE PUBLICATION shop FOR TABLE items")
    capture.sql(f"CREATE USER {user} REPLICATION PASSWORD '0ther'", "INSERT INTO items VALUES (1, repeat('x', 9000))")
    login = {"database.user": user, "database.password": "0ther"}
    capture.start({**login, "snapshot.mode": "no_data", "publication.name": "shop"})
    capture.sql("UPDATE items SET id = 2")
    trace = capture.worker.wait_for_state("shop", "FAILED")["trace"]
    assert "permission denied for table items" in trace and "tidelog.reselect.on.key.change=false" in trace
    capture.sql(f"GRANT SELECT ON items TO {user}")
    capture.worker.request("POST", "/connectors/shop/tasks/0/restart")
    assert capture.values(3)[2]["after"] == {"id": 2, "name": "x" * 9000}


@pytest.mark.parametrize("removal", ["DROP TABLE items", "ALTER TABLE items DROP name"])
def test_change_of_the_key_is_sent_although_its_large_values_were_dropped(capture, removal):
    capture.sql(ITEMS, "ALTER TABLE items ALTER name SET STORAGE EXTERNAL")
    capture.sql("INSERT INTO items VALUES (1, repeat('x', 9000))")
    capture.start({"snapshot.mode": "no_data", "unavailable.value.placeholder": "?"})
    capture.sql(f"UPDATE items SET id = 2; {removal}")
    assert capture.values(3)[2]["after"] == {"id": 2, "name": "?"}


def test_unchanged_large_value_never_becomes_null(capture):
    capture.sql("CREATE TABLE items (id int PRIMARY KEY, f bool[])", "ALTER TABLE items ALTER f SET STORAGE EXTERNAL")
    capture.sql("INSERT INTO items VALUES (1, array_fill(true, '{9000}'))")
    capture.start({"event.converting.failure.handling.mode": "skip", "unavailable.value.placeholder": "?"})
    capture.sql("UPDATE items SET id = 1")
    capture.worker.wait_for_trace("shop", "the server omits the unchanged value")


def test_new_column_has_its_default_although_its_commit_is_streamed_before_it_is_visible(broker, worker):
    server = Postgres()
    server.settings |= {"synchronous_standby_names": "absent", "synchronous_commit": "local"}
    with ThreadPoolExecutor() as pool, server:
        capture = Capture(server, broker, worker)
        capture.sql(ITEMS)
        capture.start({"value.converter.schemas.enable": True})
        pool.submit(capture.sql, "SET synchronous_commit = on", f"ALTER TABLE items ADD n int DEFAULT 7; {insert(1, 1)}")
        lookup = "SELECT 1 FROM pg_stat_activity WHERE query ~ 'pg_[l]ocks' OR wait_event_type = 'Lock'"
        wait_until(lambda: capture.sql(lookup) or broker.count("shop.public.items"), "the connector's lookup")
        release = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
        wait_until(lambda: capture.sql(release), "the commit")
        assert capture.values(1)[0]["schema"]["fields"][1]["fields"][2].get("default") == 7
