"""The Postgres source loses no change across crashes, and does not make the server keep its log."""

import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import LARGE_ROWS, Worker, wait_until
from postgres_capture import ITEMS, Capture, insert, waiting_at
from servers.postgres import Postgres


def copy(connection, first, last):
    """COPY logs many rows under one LSN."""
    with connection.cursor().copy("COPY items (id) FROM STDIN") as rows:
        rows.write("".join(f"{id}\n" for id in range(first, last + 1)))


@pytest.mark.quick
def test_transaction_that_started_before_the_stored_offset_is_not_lost(capture):
    capture.sql(ITEMS)
    capture.start()
    with capture.postgres.connect(capture.database) as earlier, earlier.transaction():
        copy(earlier, 2, 500)
        capture.sql(insert(1, 1))
        capture.wait_for_confirmation()
        capture.worker.kill()
    capture.worker.start()
    assert capture.changes(500) == [("c", id) for id in range(1, 501)]


@pytest.mark.quick
def test_rows_written_during_the_snapshot_arrive_once(capture):
    capture.sql(ITEMS, insert(1, 100))
    is_streaming = threading.Event()

    def write():
        with capture.postgres.connect(capture.database) as connection:
            while not is_streaming.wait(0.002):
                connection.execute("INSERT INTO items SELECT max(id) + 1 FROM items")

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            capture.start()
        finally:
            is_streaming.set()
        writer.result()
    [(count,)] = capture.sql(insert(0, 0), "SELECT count(*) FROM items")
    assert sorted(id for _, id in capture.changes(0)) == list(range(count))


def test_interrupted_snapshot_resumes_and_keeps_the_deletes_in_between(capture):
    capture.sql(ITEMS, insert(1, 3), "CREATE TABLE last (id int PRIMARY KEY)")
    with capture.postgres.connect(capture.database) as lock:
        lock.execute("SELECT pg_advisory_lock(1)")
        capture.create(waiting_at("last"))
        capture.wait_for_progress("snapshot of public.last (table 2 of 2)")
        wait_until(lambda: capture.worker.offsets("shop"))
        capture.worker.kill()
    capture.sql("DELETE FROM items WHERE id = 1")
    capture.worker.start()
    capture.values(5)
    assert capture.changes(1) == [("r", 1), ("r", 2), ("r", 3), ("d", 1)]
    wait_until(lambda: not capture.worker.task("shop").get("progress"))


def test_table_that_is_rewritten_during_the_snapshot_is_not_taken_for_empty(capture):
    capture.sql(ITEMS, insert(1, 2), "CREATE TABLE first (id int PRIMARY KEY)")
    with capture.postgres.connect(capture.database) as lock:
        lock.execute("SELECT pg_advisory_lock(1)")
        capture.create(waiting_at("first"))
        capture.wait_for_progress("snapshot of public.first")
        capture.sql("ALTER TABLE items ALTER id TYPE int8")
    assert capture.changes(2) == [("r", 1), ("r", 2)]


def test_no_row_is_lost_when_worker_broker_and_server_are_killed(broker, worker):
    with Postgres() as postgres:
        capture = Capture(postgres, broker, worker)
        capture.sql(ITEMS)
        capture.start()
        for nth, victim in enumerate([worker, broker, postgres]):
            before = broker.count("shop.public.items")
            capture.sql(insert(nth * 10_000 + 1, (nth + 1) * 10_000))
            wait_until(lambda before=before: broker.count("shop.public.items") > before)
            victim.kill()
            if victim is postgres:
                worker.wait_for_trace("shop", f"PostgreSQL at {postgres.address}: cannot connect")
            victim.start()
        assert list(dict.fromkeys(id for _, id in capture.changes(30_000))) == list(range(1, 30_001))
        # A server shuts down only when its replication clients have confirmed everything.
        capture.wait_for_confirmation()
        postgres.process.send_signal(signal.SIGINT)
        assert postgres.process.wait(60) == 0


def test_stream_stays_open_and_confirms_nothing_while_the_broker_is_down(capture):
    capture.sql(ITEMS, f"ALTER DATABASE {capture.database} SET wal_sender_timeout = '3s'")
    capture.start()
    sender = capture.slot("pid")
    capture.broker.kill()
    rows = "INSERT INTO items SELECT n, repeat('x', 100000) FROM generate_series(1, 600) n"
    [(end, now)] = capture.sql(rows, "SELECT pg_current_wal_lsn(), now()")
    wait_until(lambda: capture.slot(f"reply_time > '{now}'::timestamptz + '7s'"), "status updates")
    assert capture.slot(f"pid = {sender} AND confirmed_flush_lsn < '{end}'")
    capture.broker.start()
    assert {id for _, id in capture.changes(600)} == set(range(1, 601))


@pytest.mark.parametrize("boundary", ["poll", "connector"])
def test_streamed_rows_arrive_exactly_once_when_the_task_is_killed_within_a_transaction(postgres, broker, boundary):
    with Worker(broker.address, {"group.id": "workers", "exactly.once.source.support": "enabled"}) as worker:
        capture = Capture(postgres, broker, worker)
        capture.sql(ITEMS)
        capture.start(
            {"exactly.once.support": "required", "snapshot.mode": "no_data", "transaction.boundary": boundary}
        )
        with postgres.connect(capture.database) as connection:
            copy(connection, 1, 30_000)
        wait_until(lambda: broker.count("shop.public.items") > 3000)
        os.kill(worker.pids()[-1], signal.SIGKILL)
        capture.sql(insert(30_001, 30_001))
        assert capture.changes(30_001) == [("c", id) for id in range(1, 30_002)]


def test_dropped_or_recreated_slot_fails_the_task_unless_a_snapshot_is_allowed(capture):
    capture.sql(ITEMS, insert(1, 1))
    capture.start()
    capture.stop()
    capture.sql(f"SELECT pg_drop_replication_slot('{capture.database}')", insert(2, 2))
    capture.create()
    capture.worker.wait_for_trace("shop", f"slot {capture.database} does not exist")
    capture.stop()
    capture.sql(f"SELECT pg_create_logical_replication_slot('{capture.database}', 'pgoutput')")
    capture.create()
    capture.worker.wait_for_trace("shop", "is already at")
    capture.start({"snapshot.mode": "when_needed"})
    assert capture.changes(2) == [("r", 1), ("t", None), ("r", 1), ("r", 2)]


def test_slot_advances_while_only_other_databases_change(capture):
    capture.sql(ITEMS)
    capture.start()
    capture.postgres.execute("postgres", "CREATE TABLE other AS SELECT generate_series(1, 1000); DROP TABLE other")
    capture.wait_for_confirmation()
    assert capture.slot("confirmed_flush_lsn - '0/0'") <= capture.worker.offsets("shop")[0]["offset"]["lsn_commit"]


@pytest.mark.large
def test_large_transaction_needs_little_memory(capture):
    capture.sql(ITEMS)
    capture.start({"producer.override.compression.type": "lz4"})
    capture.sql(insert(1, LARGE_ROWS))
    wait_until(lambda: capture.broker.count("shop.public.items") >= LARGE_ROWS, "all rows", 1800)
    capture.wait_for_confirmation()
    wait_until(lambda: capture.broker.count_committed("shop.public.items") == LARGE_ROWS, "the last transaction")
    assert capture.worker.peak_memory() < 200 << 20
