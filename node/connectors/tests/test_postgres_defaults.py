"""With default settings, the Postgres source's topics equal their tables, or its task stops."""

import json

import pytest
from postgres_capture import ITEMS, PARTITIONED, insert

FULL = "ALTER TABLE items REPLICA IDENTITY FULL"
TWINS = 'CREATE TABLE "ä" (id int PRIMARY KEY); CREATE TABLE "ö" (id int PRIMARY KEY)'
# By a part of the error: the tables, the settings that fail, and those with which the task continues.
FAULTS = {
    "shop.public._ (public.ä, public.ö)": ([ITEMS, TWINS], {}, {"table.exclude.list": "public.ö"}),
    "omits the generated columns public.items.twice": (
        [
            ITEMS,
            "ALTER TABLE items ADD twice int GENERATED ALWAYS AS (id * 2) STORED",
            "CREATE PUBLICATION dbz_publication FOR TABLE items",
        ],
        {},
        {"column.exclude.list": "public.items.twice"},
    ),
    "the replica identity of public.items lacks a part of the key": (
        [
            "CREATE TABLE items (id int PRIMARY KEY, name text NOT NULL UNIQUE)",
            "ALTER TABLE items REPLICA IDENTITY USING INDEX items_name_key",
        ],
        {},
        {"replica.identity.autoset.values": "public.items:FULL"},
    ),
    "the key of public.items is deferrable": (
        ["CREATE TABLE items (id int PRIMARY KEY DEFERRABLE, name text)", FULL],
        {"snapshot.mode": "no_data"},
        {},
    ),
    "a deferrable key cannot be the replica identity": (
        ["CREATE TABLE items (id int PRIMARY KEY DEFERRABLE, name text)"],
        {},
        {"replica.identity.autoset.values": "public.items:FULL"},
    ),
    "not capturing the unlogged tables public.cache": (
        [ITEMS, "CREATE UNLOGGED TABLE cache (id int PRIMARY KEY)"],
        {"table.include.list": "public.items,public.cache"},
        {},
    ),
    "not capturing public.more: add the tables to publication": (
        [ITEMS, "CREATE TABLE more (id int PRIMARY KEY)", "CREATE PUBLICATION dbz_publication FOR TABLE items"],
        {"table.include.list": "public.items,public.more"},
        {},
    ),
}


@pytest.mark.parametrize("error", FAULTS)
def test_incomplete_copy_stops_the_task_until_its_cause_is_removed(capture, error):
    statements, failing, working = FAULTS[error]
    capture.sql(*statements)
    capture.create(failing)
    capture.worker.wait_for_trace("shop", error)
    capture.stop()
    capture.start(working)
    capture.sql(insert(1, 1))
    assert capture.changes(1) == [("c", 1)]


def test_new_table_without_a_key_stops_the_task_until_it_is_excluded(capture):
    capture.sql(ITEMS)
    capture.start()
    capture.sql("CREATE TABLE scratch (id int)")
    assert "not capturing public.scratch" in capture.worker.wait_for_trace("shop", "add them to table.exclude.list")
    capture.sql(insert(1, 1))
    capture.create({"table.exclude.list": "public.scratch"})
    assert capture.changes(1) == [("c", 1)]


def test_new_table_never_writes_to_the_topic_of_another(capture):
    capture.sql('CREATE TABLE "ä" (id int PRIMARY KEY)')
    capture.start({"publication.autocreate.mode": "all_tables"})
    capture.sql('INSERT INTO "ä" VALUES (1)')
    capture.values(1, "_")
    capture.sql('CREATE TABLE "ö" (id int PRIMARY KEY); INSERT INTO "ö" VALUES (1)')
    capture.worker.wait_for_trace("shop", "several tables would share a topic")
    assert len(capture.values(1, "_")) == 1


def test_row_with_a_null_in_its_key_is_bad_unless_the_key_is_chosen(capture):
    capture.sql("CREATE TABLE items (id int UNIQUE)", FULL, "INSERT INTO items VALUES (NULL), (NULL)")
    capture.create()
    capture.worker.wait_for_trace("shop", "the key has a null")
    capture.create({"message.key.columns": "public.items:id"})
    assert [value["after"] for value in capture.values(2)] == [{"id": None}] * 2


def test_truncate_reaches_the_topics_of_partitioned_and_referring_tables(capture):
    capture.sql(*PARTITIONED, "CREATE TABLE notes (id int PRIMARY KEY REFERENCES items)", "INSERT INTO notes VALUES (1)")
    capture.start()
    capture.sql("TRUNCATE items CASCADE")
    for table in "items", "notes":
        truncate = capture.broker.consume(f"shop.public.{table}", 2)[1]
        assert json.loads(truncate.value())["op"] == "t" and "__tidelog.truncate" in dict(truncate.headers())


@pytest.mark.parametrize("key, is_compacted", [("", True), ("public.items:name,id", True), ("public.items:name", False)])
def test_topic_is_compacted_only_if_the_key_identifies_the_row(capture, key, is_compacted):
    capture.sql(ITEMS, FULL, insert(1, 1))
    capture.start({"message.key.columns": key})
    capture.values(1)
    assert ("compact" in capture.broker.cli("topic", "describe", "shop.public.items")) == is_compacted


@pytest.mark.parametrize(
    "includes, columns",
    [(None, {"home": "(Brest)", "all": "{(a)}"}), (True, {"home": "KEJyZXN0KQ==", "all": ["KGEp"]}), (False, {})],
)
def test_unknown_type_arrives_as_text_unless_the_setting_is_stated(capture, includes, columns):
    capture.sql("CREATE TYPE place AS (town text)", 'CREATE TABLE items (id int PRIMARY KEY, home place, "all" place[])')
    capture.sql("INSERT INTO items VALUES (1, '(Brest)', '{(a)}')")
    capture.start({} if includes is None else {"include.unknown.datatypes": includes})
    capture.sql("UPDATE items SET id = 1")
    assert [value["after"] for value in capture.values(2)] == [{"id": 1, **columns}] * 2


@pytest.mark.parametrize(
    "kind, exact, lossy",
    [
        ("interval", "1 hour", "1 mon"),
        ("timetz", "10:00+00", "10:00+02"),
        ("varbit", "10", "01"),
        ("numeric[]", "{1.50}", "[0:0]={1}"),
    ],
)
def test_value_that_needs_the_missing_header_is_bad_unless_the_loss_is_accepted(capture, kind, exact, lossy):
    capture.sql(f"CREATE TABLE items (id int PRIMARY KEY, v {kind})")
    capture.start({"extended.headers.enabled": False})
    capture.sql(f"INSERT INTO items VALUES (1, '{exact}')", f"INSERT INTO items VALUES (2, '{lossy}')")
    assert 'key {"id":2}' in capture.worker.wait_for_trace("shop", "without the header __tidelog.exact")
    capture.create({"extended.headers.enabled": False, "tidelog.lossless.types": False})
    assert capture.changes(2)[-1] == ("c", 2)
