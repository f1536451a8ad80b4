"""The Postgres source resumes only in the log that its offset belongs to."""

import pytest
from harness import wait_until
from postgres_capture import ITEMS, Capture, insert
from servers.postgres import Postgres

OTHER_WORK = "CREATE TABLE IF NOT EXISTS other (n int); INSERT INTO other SELECT generate_series(1, {})"
ONLY_ITEMS = {"table.include.list": "public.items"}


@pytest.fixture
def capture(broker, worker):
    """A capture of row 1 on a server of its own."""
    with Postgres() as postgres:
        capture = Capture(postgres, broker, worker)
        capture.config |= ONLY_ITEMS
        capture.sql(ITEMS, insert(1, 1))
        capture.start()
        yield capture


def back_up(capture):
    """Returns a stopped server with a copy of the files, which include the slot."""
    copy = Postgres()
    capture.postgres.shut_down()
    copy.copy_files(capture.postgres)
    return copy


def switch(capture, copy, promotes):
    """Replaces the stopped server's files with the copy, and starts it."""
    capture.postgres.copy_files(copy)
    if promotes:
        (capture.postgres.data / "standby.signal").touch()
    capture.postgres.start()
    if promotes:
        assert capture.sql("SELECT pg_promote()") == [(True,)]


@pytest.mark.parametrize("promotes, cause", [(True, "left timeline 1"), (False, "restore from a backup")])
def test_server_that_lacks_a_part_of_the_log_fails_the_task(capture, promotes, cause):
    copy = back_up(capture)
    capture.postgres.start()
    capture.sql(OTHER_WORK.format(2000))
    capture.wait_for_confirmation()
    capture.stop()
    capture.postgres.kill()
    switch(capture, copy, promotes)
    capture.sql(insert(2, 2), OTHER_WORK.format(20_000))
    capture.create()
    capture.worker.wait_for_trace("shop", cause)
    capture.create({"offset.mismatch.strategy": "trust_slot"})
    assert capture.changes(2) == [("r", 1), ("c", 2)]
    capture.wait_for_progress("Changes may be missing")


@pytest.mark.parametrize("promotes", [True, False])
def test_stream_continues_on_a_server_that_has_the_whole_log_and_an_older_slot(capture, promotes):
    state = capture.postgres.data / "pg_replslot" / capture.database / "state"
    capture.sql("CHECKPOINT")
    older = state.read_bytes()
    capture.sql(insert(2, 2), OTHER_WORK.format(10))
    capture.wait_for_confirmation()
    capture.stop()
    copy = back_up(capture)
    (copy.data / state.relative_to(capture.postgres.data)).write_bytes(older)
    switch(capture, copy, promotes)
    capture.sql(insert(3, 3))
    capture.create()
    assert capture.changes(3) == [("r", 1), ("c", 2), ("c", 3)]
    wait_until(lambda: capture.offset()["timeline"] == 1 + promotes)
    assert " WARN " not in capture.worker.log()


@pytest.mark.parametrize("mode, cause", [("initial", "database system"), ("initial_only", "another database")])
def test_offset_of_another_server_fails_the_task(capture, mode, cause):
    capture.stop()
    with Postgres() as postgres:
        other = Capture(postgres, capture.broker, capture.worker)
        other.sql(ITEMS, "CREATE PUBLICATION dbz_publication FOR TABLE items")
        other.sql(f"SELECT pg_create_logical_replication_slot('{other.database}', 'pgoutput')", insert(2, 2))
        other.sql(OTHER_WORK.format(20_000))
        other.create({**ONLY_ITEMS, "snapshot.mode": mode})
        other.worker.wait_for_trace("shop", cause)


def test_offset_of_release_0_2_0_resumes_without_a_snapshot(capture):
    capture.worker.call("PUT", "/connectors/shop/stop")
    wait_until(lambda: not capture.slot("active") and not capture.worker.task("shop"))
    lsn = capture.offset()["lsn"]
    offsets = [{"partition": {"server": "shop"}, "offset": {"lsn": lsn, "lsn_commit": lsn}}]
    capture.worker.call("PATCH", "/connectors/shop/offsets", {"offsets": offsets})
    capture.sql(insert(2, 2))
    capture.worker.call("PUT", "/connectors/shop/resume")
    [(system,)] = capture.sql("SELECT system_identifier::text FROM pg_control_system()")
    wait_until(lambda: capture.offset().get("system_id") == system)
    assert "snapshots" not in capture.offset()
    capture.sql(insert(3, 3))
    assert capture.changes(3) == [("r", 1), ("c", 2), ("c", 3)]


def test_pause_keeps_a_slot_that_a_stop_drops(capture):
    capture.stop()
    capture.start({"slot.drop.on.stop": True})
    capture.worker.call("PUT", "/connectors/shop/pause")
    capture.worker.wait_for_state("shop", "PAUSED")
    capture.sql(insert(2, 2))
    capture.worker.call("PUT", "/connectors/shop/resume")
    assert capture.changes(2) == [("r", 1), ("c", 2)]
    capture.stop()
    wait_until(lambda: not capture.slot("true"), "the slot to be dropped")
