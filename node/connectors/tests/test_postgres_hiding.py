"""A column that the Postgres source is meant to hide reaches no topic, despite typing errors and renames."""

import pytest
from postgres_capture import ITEMS, Capture

ROW = "INSERT INTO items VALUES (1, 'secret')"


def assert_stops(capture: Capture, why: str) -> None:
    capture.worker.wait_for_trace("shop", why)
    assert "shop.public" not in capture.broker.cli("topic", "list")


@pytest.mark.parametrize(
    "key, pattern, why",
    [
        ("column.exclude.list", "items.name", "items.name in column.exclude.list matches no"),
        ("column.mask.hash.v2.SHA-256.with.salt.pepper", "public.items.nmae", "column.mask.hash.v2.SHA-256 matches no"),
        ("column.truncate.to.1.chars", "public.item.name", "column.truncate.to.1.chars matches no"),
        ("table.exclude.list", "items", "may be meant for public.items"),
        ("schema.exclude.list", "pubilc", "may be meant for public.items"),
    ],
)
def test_pattern_that_matches_nothing_stops_the_task_unless_optional(
    capture: Capture, key: str, pattern: str, why: str
) -> None:
    capture.sql(ITEMS, ROW)
    capture.create({key: pattern})
    assert_stops(capture, why)
    assert not capture.slot("true")
    capture.create({key: pattern, "tidelog.optional.patterns": pattern})
    assert capture.changes(1) == [("r", 1)]


@pytest.mark.parametrize("is_running", [True, False])
@pytest.mark.parametrize(
    "pattern, why",
    [("public.items.name", "matches no"), (r".*\.name", "public.items.label was excluded or masked")],
)
def test_renamed_column_stays_hidden(capture: Capture, is_running: bool, pattern: str, why: str) -> None:
    capture.sql(ITEMS, ROW, "CREATE TABLE others (id int PRIMARY KEY, name text)")
    capture.start({"column.exclude.list": pattern})
    capture.wait_for_confirmation()
    if not is_running:
        capture.stop()
    capture.sql(
        "INSERT INTO items VALUES (2, 'secret'); ALTER TABLE items RENAME name TO label;"
        "INSERT INTO items VALUES (3, 'secret')"
    )
    capture.create({"column.exclude.list": pattern})
    capture.worker.wait_for_trace("shop", why)
    # The change from before the rename is read under the new pattern.
    capture.create({"column.exclude.list": "public.items.label"})
    count = len(capture.changes(3))
    assert "secret" not in str(capture.values(count))


def test_renamed_table_that_was_excluded_stops_the_task(capture: Capture) -> None:
    capture.sql(ITEMS, ROW, "CREATE TABLE others (id int PRIMARY KEY)")
    capture.start({"table.exclude.list": "public.items"})
    capture.sql("ALTER TABLE items RENAME TO goods", "INSERT INTO goods VALUES (2, 'secret')")
    assert_stops(capture, "may be meant for public.goods")


def test_hidden_column_is_in_keys_only_by_choice(capture: Capture) -> None:
    capture.sql(ITEMS, ROW)
    capture.create({"column.exclude.list": "public.items.id"})
    assert_stops(capture, "the keys of records would have it")
    capture.create({"column.exclude.list": "public.items.id", "message.key.columns": "public.items:id"})
    assert capture.changes(1) == [("r", 1)]
