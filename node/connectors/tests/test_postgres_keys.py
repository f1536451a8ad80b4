"""The Postgres source finds rows by keys of types that PostgreSQL cannot compare with a plain literal."""

import json

import pytest
from postgres_capture import SIGNALS, signal

TYPES = "CREATE TYPE pair AS (a int, b text); CREATE TYPE mood AS ENUM ('sad'); CREATE DOMAIN feeling AS mood"
VALUES = {"pair": "(1,a)", "feeling": "sad", "regclass": "signals"}
SETTINGS = {
    "table.include.list": "public.items",
    "include.unknown.datatypes": True,
    "signal.data.collection": "public.signals",
    "incremental.snapshot.chunk.size": 2,
}

pytestmark = pytest.mark.parametrize("kind", VALUES)


def start(capture, kind, constraint="", identity="DEFAULT", snapshot="no_data"):
    """Captures five rows with a large value, and with a column of this type in their key."""
    capture.sql(
        TYPES,
        SIGNALS,
        f"CREATE TABLE items (part {kind}, id int, name text, PRIMARY KEY (part, id) {constraint})",
        f"ALTER TABLE items ALTER name SET STORAGE EXTERNAL, REPLICA IDENTITY {identity}",
        f"INSERT INTO items SELECT '{VALUES[kind]}', n, repeat('x', 9000) FROM generate_series(1, 5) n",
    )
    capture.start({**SETTINGS, "snapshot.mode": snapshot})


def test_change_of_the_key_reads_large_values(capture, kind):
    start(capture, kind)
    capture.sql("UPDATE items SET id = 6 WHERE id = 1")
    _, _, create = capture.values(3)
    assert create["after"]["name"] == "x" * 9000


def test_incremental_snapshot_reads_all_rows(capture, kind):
    start(capture, kind)
    capture.sql(signal("execute-snapshot", {"data-collections": ["public.items"]}))
    assert capture.changes(5) == [("r", id) for id in range(1, 6)]


def test_rows_that_have_shared_a_deferrable_key_are_read_again(capture, kind):
    start(capture, kind, constraint="DEFERRABLE", identity="FULL", snapshot="initial")
    capture.sql("UPDATE items SET id = id + 1")

    def is_copy(messages):
        latest = {json.loads(it.key())["id"]: it.value() and json.loads(it.value())["after"] for it in messages}
        return {id for id, row in latest.items() if row} == {2, 3, 4, 5, 6}

    capture.broker.consume("shop.public.items", is_copy)
