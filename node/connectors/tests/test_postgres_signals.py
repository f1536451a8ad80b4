"""Incremental and blocking snapshots that signals request from the Postgres source."""

import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import wait_until
from postgres_capture import ITEMS, SIGNALS, Capture, insert, signal
from servers.postgres import Postgres

SETTINGS = {
    "snapshot.mode": "no_data",
    "table.include.list": "public.items",
    "signal.data.collection": "public.signals",
    "incremental.snapshot.chunk.size": 10,
}
# The chunk that has row 25 waits while a session holds advisory lock 1.
GATE = """CREATE FUNCTION gate(id int) RETURNS bool LANGUAGE sql SET lock_timeout = 0
    AS 'SELECT id <> 25 OR pg_advisory_xact_lock_shared(1) IS NOT NULL'"""
AT_GATE = "SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"


def execute(condition=None, **data):
    if condition:
        data["additional-conditions"] = [{"data-collection": "public.items", "filter": condition}]
    return signal("execute-snapshot", {"data-collections": ["public.items"], **data})


def wait_for_snapshots(capture):
    capture.wait_for_confirmation()
    wait_until(lambda: "snapshots" not in capture.offset(), "the end of the snapshots")


def reads(first, last):
    return [("r", id) for id in range(first, last + 1)]


def test_incremental_snapshot_reads_a_composite_key_in_chunks_and_writes_nothing(capture):
    capture.sql("CREATE TABLE items (name text, id int, PRIMARY KEY (name, id))", SIGNALS)
    capture.sql("INSERT INTO items SELECT 'it''s \\' || n / 7, n FROM generate_series(1, 30) n")
    capture.start(SETTINGS)
    capture.sql(execute())
    assert capture.changes(30) == reads(1, 30)
    assert {value["source"]["snapshot"] for value in capture.values(30)} == {"incremental"}
    wait_for_snapshots(capture)
    assert capture.sql("SELECT count(*) FROM signals") == [(1,)]


@pytest.mark.parametrize(
    "request_",
    [
        execute("id > 27 -- the newest"),
        execute(**{"additional-condition": "id > 27"}),
        execute("id > 27", type="blocking"),
        execute("SELECT * FROM items WHERE id > 27", type="BLOCKING"),
    ],
    ids=["incremental", "older", "blocking", "query"],
)
def test_condition_limits_the_rows(capture, request_):
    capture.sql(ITEMS, SIGNALS, insert(1, 30))
    capture.start(SETTINGS)
    capture.sql(request_)
    assert capture.changes(30) == reads(28, 30)


def test_bad_signal_is_reported_and_stops_nothing(capture):
    capture.sql(ITEMS, SIGNALS, insert(1, 1))
    capture.start(SETTINGS)
    capture.sql(signal("execute-snapshot", {"data-collections": ["items"]}), signal("other"), execute("missing > 1"))
    capture.wait_for_warning("items in a signal matches no captured")
    capture.wait_for_warning("its type must be execute-snapshot")
    capture.wait_for_progress('column "missing" does not exist')
    capture.sql(execute("true); COMMIT; DELETE FROM items; SELECT (true"))
    capture.wait_for_progress("multiple commands")
    capture.sql(insert(2, 2), execute("id = 1"))
    assert capture.changes(1) == [("c", 2), ("r", 1)]


def test_table_without_a_key_is_read_at_once(capture):
    capture.sql("CREATE TABLE items (id int, name text); ALTER TABLE items REPLICA IDENTITY FULL", SIGNALS)
    capture.sql(insert(1, 30))
    capture.start(SETTINGS)
    capture.sql(execute())
    assert [value["after"]["id"] for value in capture.values(30)] == list(range(1, 31))


def test_snapshot_resumes_at_its_chunk_after_a_kill(capture):
    capture.sql(ITEMS, SIGNALS, GATE, insert(1, 40))
    capture.start(SETTINGS)
    with capture.postgres.connect(capture.database) as lock:
        lock.execute("SELECT pg_advisory_lock(1)")
        capture.sql(execute("gate(id)"))
        wait_until(lambda: '"after":["20"]' in capture.offset().get("snapshots", ""), "the cursor")
        capture.worker.kill()
    capture.worker.start()
    assert capture.changes(40) == reads(1, 40)


@pytest.mark.parametrize("kind", ["stop-snapshot", "pause-snapshot"])
def test_signal_interrupts_the_snapshot(capture, kind):
    capture.sql(ITEMS, SIGNALS, GATE, insert(1, 100))
    capture.start(SETTINGS)
    with capture.postgres.connect(capture.database) as lock:
        lock.execute("SELECT pg_advisory_lock(1)")
        capture.sql(execute("gate(id)"))
        wait_until(lambda: capture.sql(AT_GATE), "the third chunk")
        capture.sql(signal(kind))
    capture.wait_for_confirmation()
    capture.sql(insert(0, 0))
    changes = capture.changes(0)
    # The third chunk is discarded if the stream has the signal before the chunk is sent.
    sent = 20 if len(changes) == 21 else 30
    assert changes == [*reads(1, sent), ("c", 0)]
    capture.sql(signal("resume-snapshot"))
    wait_for_snapshots(capture)
    capture.sql(insert(101, 101))
    assert capture.changes(101)[sent + 1 : -1] == (reads(sent + 1, 100) if kind == "pause-snapshot" else [])


def test_snapshot_waits_for_a_streamed_commit_that_queries_do_not_see_yet(broker, worker):
    server = Postgres()
    server.settings |= {"synchronous_standby_names": "absent", "synchronous_commit": "local"}
    with ThreadPoolExecutor() as pool, server:
        capture = Capture(server, broker, worker)
        capture.sql(ITEMS, SIGNALS, insert(1, 1))
        capture.start(SETTINGS)
        pool.submit(capture.sql, "SET synchronous_commit = on", "UPDATE items SET name = 'new'")
        capture.values(1)
        capture.sql(execute())
        capture.wait_for_progress("waiting for open transactions")
        capture.sql("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
        assert [(value["op"], value["after"]["name"]) for value in capture.values(2)] == [("u", "new"), ("r", "new")]


def test_snapshot_beside_concurrent_changes_completes_the_copy_and_never_goes_back(capture):
    rows = 300
    capture.sql(ITEMS, SIGNALS, "ALTER TABLE items ADD version int, ALTER name SET STORAGE EXTERNAL")
    capture.sql(f"INSERT INTO items SELECT n, repeat(md5(n::text), 80), 0 FROM generate_series(1, {rows}) n")
    capture.start(SETTINGS)
    is_done = threading.Event()

    def write(seed):
        generator = random.Random(seed)
        with capture.postgres.connect(capture.database) as connection:
            while not is_done.wait(0.02):
                id = generator.randint(1, rows)
                if generator.random() < 0.05:
                    connection.execute(f"DELETE FROM items WHERE id = {id}")
                else:
                    ids = f"SELECT id FROM items WHERE id BETWEEN {id} AND {id + 9} ORDER BY id FOR UPDATE"
                    connection.execute(f"UPDATE items SET version = version + 1 WHERE id IN ({ids})")

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, seed) for seed in range(3)]
        try:
            capture.sql(execute())
            wait_for_snapshots(capture)
        finally:
            is_done.set()
        for writer in writers:
            writer.result()
    capture.sql("INSERT INTO items VALUES (0, '', 0)")
    copy, deleted = {}, set()
    for message in capture.broker.consume("shop.public.items", lambda all: all[-1].key() == b'{"id":0}'):
        id = json.loads(message.key())["id"]
        _, version = copy.pop(id, (None, 0))
        if row := message.value() and json.loads(message.value())["after"]:
            assert row["version"] >= version and id not in deleted
            copy[id] = (row["name"], row["version"])
        else:
            deleted.add(id)
    assert copy == {id: (name, version) for id, name, version in capture.sql("TABLE items")}
