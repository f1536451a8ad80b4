"""The Postgres source sends the rows that its stream has missed, and reports what it cannot capture."""

import json

import pytest
from harness import wait_until
from postgres_capture import ITEMS, PARTITIONED, SIGNALS, insert, signal

ALL_TABLES = {"publication.autocreate.mode": "all_tables"}
REPLACE = """CREATE TABLE rebuilt (id int8 PRIMARY KEY, name text); INSERT INTO rebuilt VALUES (2);
    DROP TABLE items; ALTER TABLE rebuilt RENAME TO items"""


@pytest.mark.parametrize("settings, is_stopped", [({}, True), ({}, False), (ALL_TABLES, True)])
def test_table_that_replaces_a_captured_one_is_read(capture, settings, is_stopped):
    settings = {"table.include.list": "public.items", **settings}
    capture.sql(ITEMS, insert(1, 1))
    capture.start(settings)
    if is_stopped:
        capture.stop()
    capture.sql(REPLACE)
    if is_stopped:
        capture.start(settings)
    assert capture.changes(2) == [("r", 1), ("t", None), ("r", 2)]
    capture.sql(insert(3, 3))
    assert capture.changes(3)[-1] == ("c", 3)


@pytest.mark.parametrize("settings", [{}, ALL_TABLES])
def test_newly_selected_table_is_read(capture, settings):
    capture.sql(ITEMS, insert(1, 1), "CREATE TABLE first (id int PRIMARY KEY)")
    capture.start({"table.include.list": "public.first", **settings})
    capture.create({"table.include.list": "public.first,public.items", **settings})
    assert capture.changes(1) == [("r", 1)]


def test_snapshot_of_a_new_table_waits_for_changes_from_before_its_publication(capture):
    capture.sql(ITEMS, insert(1, 1), "CREATE TABLE first (id int PRIMARY KEY)")
    capture.start({"table.include.list": "public.first"})
    with capture.postgres.connect(capture.database) as earlier, earlier.transaction():
        earlier.execute(insert(2, 2))
        capture.create()
        capture.wait_for_progress("snapshot of public.items: waiting for open transactions")
    assert capture.changes(2) == [("r", 1), ("r", 2)]


def test_missing_rows_are_reported_across_restarts_if_snapshots_are_off(capture):
    settings = {"snapshot.mode": "no_data", "signal.data.collection": "public.signals", "tidelog.reread.tables": False}
    capture.sql(ITEMS, SIGNALS)
    capture.start(settings)
    capture.sql(REPLACE)
    wait_until(lambda: "snapshots" in capture.offset())
    capture.stop()
    capture.start(settings)
    capture.wait_for_progress("the topics lack the earlier rows of public.items")
    capture.sql(signal("execute-snapshot", {"data-collections": ["public.items"]}))
    assert capture.changes(2) == [("r", 2)]
    wait_until(lambda: not capture.worker.task("shop").get("progress"))


def test_attached_partition_is_read_and_a_created_one_is_not(capture):
    capture.sql(*PARTITIONED)
    capture.start({"table.include.list": "public.items"})
    capture.sql(f"CREATE TABLE created PARTITION OF items FOR VALUES FROM (2) TO (3); {insert(2, 2)}")
    capture.sql("""CREATE TABLE loaded (name text, id int NOT NULL); INSERT INTO loaded VALUES ('a', 3);
        ALTER TABLE items ATTACH PARTITION loaded DEFAULT""")
    assert capture.changes(3) == [("r", 1), ("c", 2), ("r", 3)]
    assert capture.values(3)[2]["after"] == {"id": 3, "name": "a"}
    assert " WARN " not in capture.worker.log()


def test_changes_without_events_are_reported_if_truncates_are_skipped(capture):
    capture.sql(*PARTITIONED, "CREATE TABLE high PARTITION OF items DEFAULT")
    capture.sql(*(f"CREATE TABLE {name} AS SELECT 1 AS id; ALTER TABLE {name} ADD PRIMARY KEY (id)" for name in "abc"))
    capture.start({"skipped.operations": "t"})
    capture.sql("ALTER TABLE items DETACH PARTITION low", "TRUNCATE high", "TRUNCATE a")
    capture.sql("ALTER TABLE b ALTER id TYPE int USING id + 1", "ALTER TABLE c RENAME TO d")
    capture.wait_for_warning("public.items was replaced, has lost a partition")
    capture.wait_for_warning("a partition of public.items was truncated")
    capture.wait_for_warning("public.a was truncated")
    capture.wait_for_warning("a schema change has altered the rows of public.b")
    capture.wait_for_warning("public.d was renamed")
    assert capture.changes(1, "d") == [("r", 1)]


def test_rows_and_columns_that_the_user_leaves_out_are_reported(capture):
    capture.sql(
        "CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child () INHERITS (parent)",
        "CREATE TABLE partial (id int PRIMARY KEY, note text)",
        """CREATE PUBLICATION dbz_publication FOR TABLE ONLY parent, partial (id) WHERE (id > 0)
            WITH (publish = 'insert, update')""",
    )
    capture.start({"table.include.list": "public.(parent|partial)", "message.key.columns": "public.partial:note"})
    for text in [
        "not capturing public.child, which inherit",
        "the replica identity of public.partial lacks a part of the key",
        "omits public.partial.note",
        "only the rows of public.partial that match its row filter",
        "publication dbz_publication omits delete, truncate:",
    ]:
        capture.wait_for_warning(text)
    capture.wait_for_progress("more in the worker's log")


def test_settings_that_match_nothing_are_reported_until_they_do(capture):
    capture.sql(ITEMS)
    capture.start(
        {
            "schema.exclude.list": "no_schema",
            "table.include.list": "public.items,public.later",
            "message.key.columns": "public.items:id,number;public.orders:id",
            "snapshot.include.collection.list": "public.item",
            "replica.identity.autoset.values": "items:FULL",
            "signal.data.collection": "signals",
        }
    )
    for text in [
        "no_schema in schema.exclude.list",
        "public.later in table.include.list",
        "number in message.key.columns matches no column of public.items",
        "public.orders in message.key.columns",
        "public.item in snapshot.include.collection.list",
        "items in replica.identity.autoset.values",
        "signals in signal.data.collection",
    ]:
        capture.wait_for_warning(text)
    capture.create({"table.include.list": "public.items,public.later"})
    capture.wait_for_progress("public.later in table.include.list")
    capture.sql("CREATE TABLE later (id int PRIMARY KEY); INSERT INTO later VALUES (1)")
    assert capture.changes(1, "later") == [("r", 1)]
    wait_until(lambda: not capture.worker.task("shop").get("progress"))


@pytest.mark.parametrize("via_root, table, named", [(True, "items", "low"), (False, "low", "items")])
@pytest.mark.parametrize("key, name", [("column.exclude.list", None), ("column.mask.with.1.chars", "*")])
def test_column_stays_out_under_the_name_of_a_partition_or_its_table(capture, via_root, table, named, key, name):
    capture.sql(*PARTITIONED)
    capture.start({"publish.via.partition.root": via_root, key: f"public.{named}.name"})
    capture.sql("UPDATE items SET name = 'secret'")
    assert [value["after"].get("name") for value in capture.values(2, table)] == [name, name]


def test_excluded_partition_of_a_captured_table_is_reported(capture):
    capture.sql(*PARTITIONED)
    capture.start({"table.exclude.list": "public.low"})
    capture.wait_for_progress("the excluded partitions public.low are captured with their table")


def test_key_with_a_generated_column_is_whole_or_refused(capture):
    capture.sql("""CREATE TABLE items (id int, name text, folded text GENERATED ALWAYS AS (lower(name)) STORED,
        PRIMARY KEY (id, folded)); INSERT INTO items VALUES (1, 'A')""")
    if capture.postgres.version < 18:
        capture.create()
        capture.worker.wait_for_trace("shop", "the key of public.items has the generated column folded")
    else:
        capture.start()
        capture.sql("DELETE FROM items")
        assert {it.key() for it in capture.broker.consume("shop.public.items", 3)} == {b'{"id":1,"folded":"a"}'}


@pytest.mark.parametrize("rows", [3, 2000])
def test_rows_that_have_shared_a_deferrable_key_are_read_again(capture, rows):
    capture.sql("CREATE TABLE items (id int PRIMARY KEY DEFERRABLE, name text)", insert(1, rows))
    capture.sql("ALTER TABLE items REPLICA IDENTITY FULL")
    capture.start()
    capture.sql("UPDATE items SET id = id + 1")
    expected = dict(capture.sql("TABLE items"))

    def is_copy(messages):
        latest = {json.loads(it.key())["id"]: it.value() and json.loads(it.value())["after"] for it in messages}
        return {id: row["name"] for id, row in latest.items() if row} == expected

    capture.broker.consume("shop.public.items", is_copy)


def test_change_of_the_key_columns_stops_the_task(capture):
    capture.sql(ITEMS)
    capture.start()
    capture.sql(insert(1, 1), f"ALTER TABLE items DROP CONSTRAINT items_pkey, ADD PRIMARY KEY (name); {insert(2, 2)}")
    capture.worker.wait_for_trace("shop", "the key of public.items has other columns or names now")


def test_renamed_table_with_hidden_columns_fails_the_task_until_the_patterns_match(capture):
    capture.sql(ITEMS)
    capture.start({"column.exclude.list": "public.items.name"})
    capture.sql(insert(1, 1), "ALTER TABLE items RENAME TO goods", "INSERT INTO goods VALUES (2, 'secret')")
    capture.worker.wait_for_trace("shop", "public.items.name in column.exclude.list matches no")
    capture.create({"column.exclude.list": "public.(items|goods).name"})
    capture.wait_for_progress("the topics lack the earlier rows of public.goods")
    assert {str(value["after"]) for value in capture.values(1, "goods")} == {"{'id': 2}"}


@pytest.mark.parametrize("via_root, table", [(True, "items"), (False, "low")])
def test_partitions_get_the_configured_identity_of_their_table(capture, via_root, table):
    capture.sql(*PARTITIONED)
    capture.start({"replica.identity.autoset.values": "public.items:FULL", "publish.via.partition.root": via_root})
    capture.sql("UPDATE items SET name = 'new'", "DELETE FROM items")
    assert [value["before"]["name"] for value in capture.values(4, table)[1:3]] == ["private", "new"]
    assert " WARN " not in capture.worker.log()


def test_partitions_get_their_part_of_the_configured_identity_index(capture):
    capture.sql(*PARTITIONED, "ALTER TABLE items ALTER name SET NOT NULL", "CREATE UNIQUE INDEX i ON items (id, name)")
    capture.start({"replica.identity.autoset.values": "public.items:INDEX i"})
    capture.sql("DELETE FROM items")
    assert capture.values(3)[1]["before"] == {"id": 1, "name": "private"}


@pytest.mark.parametrize("change", ["UPDATE low SET name = 'new'", "DELETE FROM low"])
def test_partition_that_logs_less_than_its_table_is_reported(capture, change):
    capture.sql(*PARTITIONED, "ALTER TABLE items REPLICA IDENTITY FULL")
    capture.start({"table.include.list": "public.items"})
    capture.wait_for_progress("the partitions public.low lack their table's replica identity")
    capture.sql(f"{change}; ALTER TABLE low REPLICA IDENTITY FULL")
    capture.wait_for_progress("some events of public.items lack the old row")
