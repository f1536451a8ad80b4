"""The Postgres source reads the large values that the stream omits from an update."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import wait_until
from postgres_capture import Capture
from servers.postgres import Postgres

TABLE = """CREATE TABLE items (id int PRIMARY KEY, n int, body text NOT NULL, other text);
    ALTER TABLE items ALTER body SET STORAGE EXTERNAL, ALTER other SET STORAGE EXTERNAL"""
ROW = "INSERT INTO items VALUES (1, 0, repeat('x', 9000), repeat('y', 9000))"
BODY, OTHER = "x" * 9000, "y" * 9000
UPDATE = "UPDATE items SET n = 1"
LAST = "INSERT INTO items VALUES (99, 0, '')"


def events_after(capture, changes):
    """Makes the changes while the connector is stopped. Returns each event's operation and new row, up to row 99."""
    settings = {"snapshot.mode": "no_data", "tidelog.reread.tables": False}
    capture.sql(TABLE, ROW)
    capture.start(settings)
    capture.stop()
    capture.sql(*changes)
    capture.start(settings)
    messages = capture.broker.consume("shop.public.items", lambda all: all[-1].key() == b'{"id":99}')
    events = [json.loads(it.value()) for it in messages[:-1] if it.value()]
    return [(event["op"], event["after"]) for event in events]


def test_bulk_update_has_the_value_of_each_row(capture):
    # The later rows exceed the memory for one response.
    rows = "SELECT id, 0, repeat(id || ',', CASE WHEN id > 270 THEN 100000 ELSE 2000 END) FROM generate_series(1, 300) id"
    capture.sql(TABLE, f"INSERT INTO items {rows}")
    capture.start({"snapshot.mode": "no_data"})
    capture.sql(UPDATE)
    bodies = {value["after"]["id"]: value["after"]["body"] for value in capture.values(300)}
    assert bodies == dict(capture.sql("SELECT id, body FROM items"))


@pytest.mark.parametrize(
    "later, expected",
    [
        ("DELETE FROM items", [("d", None)]),
        ("TRUNCATE items", [("t", None)]),
        ("UPDATE items SET id = 2", [("d", None), ("c", {"id": 2, "n": 1, "body": BODY, "other": OTHER})]),
        ("UPDATE items SET id = 2; DELETE FROM items", [("d", None), ("d", None)]),
        ("UPDATE items SET other = NULL", [("u", {"id": 1, "n": 1, "body": BODY, "other": None})] * 2),
    ],
    ids=["deleted", "truncated", "moved", "moved-and-deleted", "changed"],
)
def test_update_has_only_values_of_the_row_although_it_has_changed_again(capture, later, expected):
    assert events_after(capture, [UPDATE, later, LAST]) == expected


@pytest.mark.parametrize(
    "later, columns",
    [
        ("ALTER TABLE items RENAME body TO text", {"body": BODY, "other": OTHER}),
        ("ALTER TABLE items RENAME TO goods", {"body": BODY, "other": OTHER}),
        ("ALTER TABLE items DROP body", {"other": OTHER}),
        ("ALTER TABLE items DROP body, ADD body text DEFAULT 'new'", {}),
        ("DROP TABLE items", {}),
    ],
)
def test_update_has_only_values_of_its_columns_although_the_table_was_altered(capture, later, columns):
    assert events_after(capture, [UPDATE, LAST, later])[0] == ("u", {"id": 1, "n": 1, **columns})


def test_value_is_found_by_a_key_whose_operators_are_in_another_schema(capture):
    capture.sql("CREATE SCHEMA extensions; CREATE EXTENSION ltree SCHEMA extensions")
    capture.sql(TABLE.replace("id int", "id extensions.ltree"), ROW.replace("(1,", "('a.b',"))
    capture.start({"snapshot.mode": "no_data"})
    capture.sql(UPDATE)
    assert capture.values(1)[0]["after"]["body"] == BODY


def test_value_is_read_only_once_its_transaction_is_visible(broker, worker):
    server = Postgres()
    server.settings |= {"synchronous_standby_names": "absent", "synchronous_commit": "local"}
    with ThreadPoolExecutor() as pool, server:
        capture = Capture(server, broker, worker)
        capture.sql(TABLE)
        capture.start()
        capture.sql(LAST)
        capture.values(1)
        pool.submit(capture.sql, "SET synchronous_commit = on", f"{ROW}; {UPDATE} WHERE id = 1")
        lookup = "SELECT 1 FROM pg_stat_activity WHERE query ~ 'pg_[c]urrent_snapshot' AND application_name = 'tidelog'"
        release = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
        try:
            wait_until(lambda: capture.sql(lookup), "the connector's wait")
        finally:
            wait_until(lambda: capture.sql(release), "the commit")
        assert capture.values(3)[2]["after"] == {"id": 1, "n": 1, "body": BODY, "other": OTHER}
