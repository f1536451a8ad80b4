"""Snapshots of the Postgres source count each row once, also after crashes, and follow changes without events."""

import json

import pytest
from harness import wait_until
from postgres_capture import ITEMS, PARTITIONED, insert, waiting_at

LAST = "CREATE TABLE last (id int PRIMARY KEY)"
END = "INSERT INTO items (id, name) VALUES ('0', 'end')"


def replay(capture):
    """Ends the topic with a row, and returns its events. They must add each row once, and result in the table."""
    capture.wait_for_confirmation()
    wait_until(lambda: not {"snapshot", "snapshots"} & capture.offset().keys(), "the end of the snapshots")
    capture.sql(END)
    messages = capture.broker.consume("shop.public.items", lambda all: b'"end"' in (all[-1].value() or b""))
    events = [json.loads(it.value()) for it in messages if it.value()]
    copy = {}
    for event in events:
        if event["op"] == "t":
            copy.clear()
            continue
        id = (event["after"] or event["before"])["id"]
        assert (copy.pop(id, None) is None) == (event["op"] in "rc"), event
        if event["after"]:
            copy[id] = {column: value for column, value in event["after"].items() if value is not None}
    assert copy == {row["id"]: row for (row,) in capture.sql("SELECT json_strip_nulls(to_json(items)) FROM items")}
    return events


def operations(events):
    return "".join(event["op"] for event in events)


def interrupt(capture, *statements):
    """For each statement, kills the worker while the last row of `items` is unsent, and then runs the statement."""
    with capture.postgres.connect(capture.database) as lock:
        lock.execute("SELECT pg_advisory_lock(1)")
        capture.create({**waiting_at("last"), "exactly.once.support": "required"})
        progress = None
        for statement in statements:
            wait_until(lambda before=progress: capture.offset().get("first_snapshot") != before, "an offset")
            progress = capture.offset()["first_snapshot"]
            capture.worker.kill()
            capture.sql(statement)
            capture.worker.start()
            capture.create({**waiting_at("last"), "exactly.once.support": "required"})


@pytest.mark.parametrize("kind", ["int", "text"])
def test_snapshot_resumes_by_key_and_the_stream_omits_what_it_has_seen(capture, kind):
    capture.sql(f"CREATE TABLE items (id {kind} PRIMARY KEY, name text)", insert(11, 15), LAST)
    interrupt(
        capture,
        f"""UPDATE items SET name = 'first'; DELETE FROM items WHERE id IN ('11', '15'); {insert(21, 25)};
        UPDATE items SET id = '20' WHERE id = '12'; UPDATE items SET id = '10' WHERE id = '21'""",
        f"""UPDATE items SET name = 'second'; DELETE FROM items WHERE id IN ('13', '22'); {insert(31, 32)};
        UPDATE items SET id = '30' WHERE id = '23'; UPDATE items SET id = '12' WHERE id = '25'""",
    )
    events = replay(capture)
    assert "t" not in operations(events)
    markers = [event["source"]["snapshot"] for event in events if event["op"] == "r"]
    assert markers == ["first", *["true"] * (len(markers) - 2), "last_in_data_collection"]
    wait_until(lambda: "snapshot_parts" not in capture.offset(), "the stream to pass the snapshot")


@pytest.mark.parametrize(
    "statement", [f"TRUNCATE items; {insert(2, 9)}", "ALTER TABLE items ADD n int DEFAULT 7"], ids=["truncate", "add"]
)
def test_table_that_changes_between_the_parts_of_a_snapshot_is_copied(capture, statement):
    capture.sql(ITEMS, insert(1, 5), LAST)
    interrupt(capture, statement)
    replay(capture)


def test_snapshot_without_a_key_commits_nothing_before_its_end(capture):
    capture.sql("CREATE TABLE items (id int, name text); ALTER TABLE items REPLICA IDENTITY FULL", LAST)
    capture.sql(insert(1, 3000))
    with capture.postgres.connect(capture.database) as lock:
        lock.execute("SELECT pg_advisory_lock(1)")
        capture.create(waiting_at("last"))
        wait_until(lambda: capture.worker.call("GET", "/connectors/shop/topics")["shop"]["topics"], "uncommitted rows")
        capture.worker.kill()
    capture.worker.start()
    capture.start(waiting_at("last"))
    assert operations(replay(capture)) == 3000 * "r" + "c"


def test_interrupted_snapshot_without_a_key_stops_the_task_until_it_may_truncate(capture):
    capture.sql("CREATE TABLE items (id int, name text); ALTER TABLE items REPLICA IDENTITY FULL", insert(1, 5), LAST)
    interrupt(capture, "SELECT")
    capture.worker.wait_for_trace("shop", "the snapshot of public.items was interrupted")
    capture.start({"snapshot.mode": "when_needed"})
    assert operations(replay(capture)) == "rrrrtrrrrrc"


def test_snapshot_on_an_existing_slot_counts_each_row_once(capture):
    capture.sql(ITEMS, insert(1, 2), "CREATE PUBLICATION dbz_publication FOR TABLE items")
    capture.sql(f"SELECT pg_create_logical_replication_slot('{capture.database}', 'pgoutput')")
    capture.sql(insert(3, 3), "DELETE FROM items WHERE id = 1")
    capture.start()
    assert operations(replay(capture)) == "rrc"
    headers = [dict(it.headers()).get("__tidelog.snapshot") for it in capture.broker.consume("shop.public.items", 3)]
    assert headers == [b"first", b"last", None]


def test_header_marks_the_only_row_of_the_first_table_as_its_last(capture):
    capture.sql(ITEMS, insert(1, 1), LAST, "INSERT INTO last VALUES (1)")
    capture.start()
    [message] = capture.broker.consume("shop.public.items", 1)
    assert json.loads(message.value())["source"]["snapshot"] == "first"
    assert dict(message.headers())["__tidelog.snapshot"] == b"last_in_data_collection"


def test_snapshot_after_a_reset_removes_the_rows_that_were_deleted_meanwhile(capture):
    capture.sql(ITEMS, insert(1, 2))
    capture.start()
    wait_until(lambda: capture.sql("SELECT 1 FROM pg_publication WHERE pubname ~ '^tidelog_captured_'"), "the mark")
    capture.worker.call("PUT", "/connectors/shop/stop")
    wait_until(lambda: not capture.slot("active") and not capture.worker.task("shop"))
    capture.worker.call("DELETE", "/connectors/shop/offsets")
    capture.sql(f"SELECT pg_drop_replication_slot('{capture.database}')", "DELETE FROM items WHERE id = 1")
    capture.worker.call("PUT", "/connectors/shop/resume")
    wait_until(lambda: capture.slot("flush_lsn"), "the stream")
    assert operations(replay(capture)) == "rrtrc"


def test_table_that_joins_with_changes_in_the_stream_counts_each_row_once(capture):
    settings = {"publication.autocreate.mode": "all_tables", "incremental.snapshot.chunk.size": 3}
    capture.sql(ITEMS, insert(1, 10), LAST)
    capture.start({"table.include.list": "public.last", **settings})
    capture.stop()
    capture.sql(insert(11, 12), "DELETE FROM items WHERE id = 1")
    capture.start(settings)
    assert operations(replay(capture)) == "r" * 11 + "c"


@pytest.mark.parametrize("is_running", [True, False])
@pytest.mark.parametrize(
    "statement, expected",
    [
        ("ALTER TABLE items ADD n int DEFAULT 7", "uu"),
        ("ALTER TABLE items ALTER name TYPE text USING upper(name)", "uu"),
        ("ALTER TABLE items DROP name; ALTER TABLE items ADD name text", "uu"),
        ("ALTER TABLE items ALTER id TYPE int USING id + 1", "trr"),
        ("VACUUM FULL items", ""),
        ("ALTER TABLE items ADD n int", ""),
        ("ALTER TABLE items ALTER name TYPE varchar", ""),
        ("ALTER TABLE items DROP id; ALTER TABLE items RENAME next TO id; ALTER TABLE items ADD PRIMARY KEY (id)", "trr"),
        ("ALTER TYPE mood RENAME VALUE 'calm' TO 'quiet'", "uu"),
        ("ALTER TYPE mood ADD VALUE 'glad' BEFORE 'calm'", ""),
    ],
)
def test_rows_that_change_without_events_are_read_again(capture, statement, expected, is_running):
    capture.sql(ITEMS, insert(1, 2), "CREATE TYPE mood AS ENUM ('calm')")
    capture.sql("ALTER TABLE items ADD moods mood[], ADD next int, ADD gone int")
    capture.sql("UPDATE items SET next = id + 1, moods = '{calm}'", "ALTER TABLE items DROP gone")
    capture.start()
    before = capture.offset()["columns"]
    if not is_running:
        capture.stop()
    capture.sql(statement)
    if not is_running:
        capture.start()
    wait_until(lambda: capture.offset()["columns"] != before, "the next check")
    assert operations(replay(capture)) == f"rr{expected}c"


@pytest.mark.parametrize(
    "statement, expected",
    [("DROP TABLE low", "tr"), ("TRUNCATE low", "tr"), ("TRUNCATE items", "t"), ("VACUUM FULL items", "")],
)
def test_rows_that_go_with_a_partition_are_removed(capture, statement, expected):
    capture.sql(*PARTITIONED, "CREATE TABLE high PARTITION OF items DEFAULT", insert(2, 2))
    capture.start()
    before = capture.offset()["tables"]
    capture.sql(statement)
    wait_until(lambda: capture.offset()["tables"] != before, "the next check")
    assert operations(replay(capture)) == f"rr{expected}c"


@pytest.mark.parametrize(
    "statement, expected",
    [("DROP TABLE low", "tr"), ("CREATE TABLE new PARTITION OF items FOR VALUES FROM (900) TO (901)", "")],
    ids=["dropped", "created"],
)
def test_change_during_a_stop_is_noticed_among_many_partitions(capture, statement, expected):
    ranges = {id: f"FROM ({id}) TO ({id + 1})" for id in [0, *range(2, 502)]}
    partitions = [f"CREATE TABLE p{id} PARTITION OF items FOR VALUES {bounds}" for id, bounds in ranges.items()]
    capture.sql(*PARTITIONED, *partitions, insert(2, 2))
    capture.start()
    before = capture.offset()["tables"]
    capture.stop()
    capture.sql(statement)
    capture.start()
    wait_until(lambda: capture.offset()["tables"] != before, "the next check")
    assert operations(replay(capture)) == f"rr{expected}c"


def test_renamed_column_has_its_former_names_from_its_first_event(capture):
    capture.sql(ITEMS, insert(1, 1))
    capture.start({"value.converter.schemas.enable": True})
    capture.sql("ALTER TABLE items RENAME name TO label; INSERT INTO items VALUES (2)")
    for value in capture.values(4)[1:]:
        label = value["schema"]["fields"][1]["fields"][1]
        assert (label["field"], label["parameters"]) == ("label", {"tidelog.former.names": '["name"]'})


def test_change_without_events_stops_the_task_if_snapshots_are_off(capture):
    capture.sql(ITEMS)
    capture.start({"snapshot.mode": "no_data"})
    capture.sql(insert(1, 1), "ALTER TABLE items ADD n int DEFAULT 7")
    capture.worker.wait_for_trace("shop", "the settings allow no snapshot of it")
    capture.create({"snapshot.mode": "no_data", "tidelog.reread.tables": False})
    capture.wait_for_progress("its topic may differ")
