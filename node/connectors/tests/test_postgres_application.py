"""The Postgres source keeps neither the application nor the server from working."""

import signal

import pytest
from harness import wait_until
from postgres_capture import ITEMS, Capture, insert, waiting_at
from servers.postgres import Postgres

TWICE = "ALTER TABLE items ADD twice int GENERATED ALWAYS AS (id * 2)"
FULL = "ALTER TABLE items REPLICA IDENTITY FULL"
IS_PUBLISHED = "SELECT 1 FROM pg_publication_tables WHERE tablename = 'items'"


@pytest.fixture
def capture18(capture):
    if capture.postgres.version < 18:
        pytest.skip("needs PostgreSQL 18")
    return capture


def test_stored_generated_column_is_published(capture18):
    capture18.sql(ITEMS, f"{TWICE} STORED", FULL)
    capture18.start()
    capture18.sql(insert(1, 1), "UPDATE items SET name = 'a'")
    assert capture18.values(2)[1]["after"] == {"id": 1, "name": "a", "twice": 2}


def test_publication_of_an_earlier_release_gets_generated_columns(capture18):
    capture18.sql(ITEMS, FULL)
    capture18.start()
    capture18.sql("ALTER PUBLICATION dbz_publication SET (publish_generated_columns = none)", f"{TWICE} STORED")
    wait_until(lambda: capture18.sql("SELECT 1 FROM pg_publication WHERE pubgencols = 's'"))
    capture18.sql("UPDATE items SET name = 'a'")


def test_identity_with_a_virtual_column_is_neither_published_nor_set(capture18):
    capture18.sql(ITEMS, f"{TWICE} VIRTUAL", FULL)
    capture18.create()
    capture18.worker.wait_for_trace("shop", "without virtual generated columns")
    capture18.stop()
    capture18.sql("UPDATE items SET name = 'a'", "ALTER TABLE items REPLICA IDENTITY DEFAULT")
    capture18.start()
    capture18.start({"replica.identity.autoset.values": "public.items:FULL"})
    capture18.wait_for_warning("cannot run ALTER TABLE")
    capture18.sql("UPDATE items SET name = 'b'")


@pytest.mark.parametrize("tables, identity", [("items", "NOTHING"), ("items (id)", "FULL")])
def test_identity_that_would_break_updates_is_not_set(capture, tables, identity):
    capture.sql(ITEMS, f"CREATE PUBLICATION other FOR TABLE {tables}")
    capture.create({"replica.identity.autoset.values": f"public.items:{identity}"})
    capture.worker.wait_for_trace("shop", f"REPLICA IDENTITY {identity}")
    capture.sql("UPDATE items SET name = 'a'")


def test_new_partition_without_a_key_gets_the_identity_of_its_table(capture):
    capture.sql("CREATE TABLE items (id int, name text) PARTITION BY LIST (id)", FULL)
    capture.start()
    capture.wait_for_progress("UPDATE and DELETE fail on a new partition of public.items")
    capture.sql("CREATE TABLE rest PARTITION OF items DEFAULT", insert(1, 1))
    wait_until(lambda: capture.sql("SELECT 1 FROM pg_class WHERE relname = 'rest' AND relreplident = 'f'"))
    capture.sql("UPDATE items SET name = 'a'")
    assert [value["op"] for value in capture.values(2)] == ["c", "u"]


def test_table_leaves_the_publication_while_it_has_no_key(capture):
    capture.sql(ITEMS, insert(1, 1))
    capture.start()
    capture.sql("ALTER TABLE items DROP CONSTRAINT items_pkey")
    capture.wait_for_progress("not capturing public.items: publishing public.items would make UPDATE and DELETE fail")
    assert not capture.sql(IS_PUBLISHED)
    capture.sql("UPDATE items SET name = 'a'", "ALTER TABLE items ADD PRIMARY KEY (id)")
    assert [value["after"] for value in capture.values(3)[1:]] == [None, {"id": 1, "name": "a"}]


def test_status_names_the_tables_that_another_publication_breaks(capture):
    capture.sql(ITEMS, "CREATE PUBLICATION dbz_publication FOR ALL TABLES", "CREATE TABLE log (id int)")
    capture.start({"table.include.list": "public.items"})
    capture.wait_for_progress("UPDATE and DELETE fail on public.log")


def test_snapshot_releases_each_table_and_yields_to_a_schema_change(capture):
    capture.sql(ITEMS, insert(1, 1), "CREATE TABLE last (id int PRIMARY KEY)")
    with capture.postgres.connect(capture.database) as lock:
        lock.execute("SELECT pg_advisory_lock(1)")
        capture.create(waiting_at("last"))
        wait_until(lambda: capture.sql("SELECT 1 FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"))
        capture.sql("BEGIN; LOCK items NOWAIT; COMMIT")
        capture.sql("SET lock_timeout = '100s'", "ALTER TABLE last ADD note text")
    assert capture.changes(1, "last")[-1] == ("r", 1)


@pytest.mark.parametrize("rows, mode", [(1, signal.SIGINT), (60_000, signal.SIGINT), (1, signal.SIGTERM)])
def test_server_shuts_down_while_the_broker_is_down(broker, worker, rows, mode):
    with Postgres() as postgres:
        capture = Capture(postgres, broker, worker)
        capture.sql(ITEMS)
        capture.start()
        broker.kill()
        capture.sql(insert(1, rows))
        postgres.send_signal(mode)
        assert postgres.wait() == 0
        postgres.start()
        broker.start()
        assert {id for _, id in capture.changes(rows)} == set(range(1, rows + 1))


def test_status_reports_retained_log_and_commits_that_could_wait_for_the_connector(broker, worker):
    postgres = Postgres()
    postgres.settings |= {"min_wal_size": "32MB", "max_wal_size": "32MB"}
    postgres.settings |= {"synchronous_standby_names": "*", "synchronous_commit": "local"}
    with postgres:
        capture = Capture(postgres, broker, worker)
        capture.sql(ITEMS)
        capture.create({"lsn.flush.mode": "manual"})
        capture.wait_for_progress("synchronous_standby_names matches the connector")
        capture.sql(*["SELECT txid_current()", "SELECT pg_switch_wal()"] * 5)
        capture.wait_for_progress("retains more log than max_wal_size")


def test_first_snapshot_that_fails_at_once_leaves_no_slot(capture):
    capture.sql("CREATE TABLE items (id int PRIMARY KEY)")
    capture.create({"column.mask.with.3.chars": "public.items.id"})
    assert "cannot mask" in capture.worker.wait_for_state("shop", "FAILED")["trace"]
    assert not capture.slot("true")
