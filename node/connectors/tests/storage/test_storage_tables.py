"""The manual's query rebuilds a table from its files, and the source restores their records."""

import json
import re
from datetime import UTC, datetime
from decimal import Decimal

import duckdb
import fastavro
import pytest
from harness import ROOT

from . import by_partition
from .test_storage_formats import DEBEZIUM, PARQUET, SCHEMAS, schema, store_and_restore, struct, tables, unscaled

MANUAL = (ROOT / "docs/connect/connectors/object-stores.md").read_text()
MARKER = b'{"schema":null,"payload":"tidelog.truncate"}'
CONVERTERS = SCHEMAS | {"key.converter.schemas.enable": True}
NUMBER = schema("int32", False)


def change(number, row, is_event):
    """Returns the record of a row whose fields are all numbers, or a tombstone."""
    record = {"key": {"schema": struct({"id": NUMBER}), "payload": {"id": number}}, "partition": number % 2}
    if row is None:
        return record | {"value": None}
    payload = {"id": number} | row
    fields = dict.fromkeys(payload, NUMBER)
    if is_event:
        fields, payload = {"after": struct(fields, True), "op": schema("string", False)}, {"after": payload, "op": "u"}
    return record | {"value": {"schema": struct(fields), "payload": payload}}


def produce(lake, is_event):
    """Leaves the rows 2, 3 and 5, and returns the number of records."""
    truncate = {"key": MARKER, "value": MARKER, "headers": [("__tidelog.truncate", b"7/2")]}
    before = [(0, None), (0, {"a": 1}), (1, {"a": 1}), (2, {"a": 1})]
    after = [(2, {"a": 2}), (3, {"a": 2}), (4, {"a": 2}), (3, {"a": 3, "b": 3}), (4, None), (5, {"a": 3, "b": 3})]
    records = [change(*it, is_event) for it in before]
    records += [truncate | {"partition": partition} for partition in range(2)]
    records += [change(*it, is_event) for it in after]
    for topic in ("t", "restored-t"):
        lake.broker.create_topic(topic, partitions=2)
    lake.broker.produce_records("t", records)
    return len(records)


def rebuild(lake, extension):
    [query] = re.findall(r"```sql\n(.*?)```", MANUAL, re.DOTALL)
    query = query.replace("lake/topics/orders", f"{lake.store.root}/{lake.directory}/t").replace("parquet", extension)
    return sorted(duckdb.sql(query).fetchall())


def parsed(messages):
    return [(it[0], json.loads(it[1]), json.loads(it[2] or "null"), it[3]) for it in by_partition(messages)]


@pytest.mark.parametrize("is_event", [False, True])
@pytest.mark.parametrize("name", ["Parquet", "Json", "Avro"])
def test_table_is_rebuilt_and_restored(lake, broker, name, is_event):
    count = produce(lake, is_event)
    lake.sink(CONVERTERS | {"format.class": f"{name}Format"})
    lake.wait_for_offsets(count)
    if name == "Avro":
        with (lake.store.root / lake.directory / "t/partition=1/t+1+0000000000.avro").open("rb") as file:
            assert next(fastavro.reader(file))["_kafka"]["key"] == {"id": 1}
    else:
        assert rebuild(lake, name.lower()) == [(2, 2, None), (3, 3, 3), (5, 3, 3)]
    lake.source(CONVERTERS)
    assert parsed(broker.consume("restored-t", count)) == parsed(broker.consume("t", count))


@pytest.mark.parametrize("name", ["Parquet", "Json"])
def test_exact_values_of_rows_without_keys_are_restored(lake, broker, name):
    exact = [("__tidelog.exact", b'{"a":["1","P1M"]}')]
    values = [change(number, {"a": 1}, True)["value"] for number in range(3)]
    for topic in ("t", "restored-t"):
        broker.create_topic(topic, partitions=1)
    broker.produce_records("t", [{"value": values[0]}, *({"value": it, "headers": exact} for it in values[1:])])
    lake.sink(CONVERTERS | {"format.class": f"{name}Format"})
    lake.wait_for_offsets(3)
    assert rebuild(lake, name.lower()) == [(0, 1), (1, 1), (2, 1)]
    lake.source(CONVERTERS)
    assert [it.headers() or [] for it in broker.consume("restored-t", 3)] == [[], exact, exact]


@pytest.mark.parametrize("name", ["Parquet", "Json"])
def test_updates_and_deletes_without_keys_are_applied_or_fail_the_query(lake, broker, name):
    def event(before, after):
        row = struct({"a": NUMBER}, True)
        payload = {"before": before and {"a": before}, "after": after and {"a": after}}
        return {"value": {"schema": struct({"before": row, "after": row}), "payload": payload}}

    broker.create_topic("t", partitions=2)
    changes = [(None, 1), (None, 1), (None, 1), (None, 2), (1, 3), (2, None)]
    broker.produce_records("t", [event(*it) | {"partition": nth % 2} for nth, it in enumerate(changes)])
    lake.sink(CONVERTERS | {"format.class": f"{name}Format"})
    lake.wait_for_offsets(6)
    assert rebuild(lake, name.lower()) == [(1,), (1,), (3,)]
    broker.produce_records("t", [event(2, None)])
    lake.wait_for_offsets(7)
    with pytest.raises(duckdb.Error, match="matches no row"):
        rebuild(lake, name.lower())


def test_parquet_has_types_for_zoned_timestamps_and_numerics(lake):
    numeric = struct({"scale": NUMBER, "value": schema("bytes", False)})
    numeric["name"] = "io.debezium.data.VariableScaleDecimal"
    row = struct({"at": schema("string", name=DEBEZIUM + "ZonedTimestamp"), "weight": numeric})
    payload = {"at": "2026-01-05T10:00:00.000010+01:00", "weight": {"scale": 2, "value": unscaled(450)}}
    store_and_restore(lake, [{"schema": row, "payload": payload}], PARQUET)
    (table,) = tables(lake)
    assert [str(field.type) for field in table.schema] == ["timestamp[us, tz=UTC]", "decimal128(38, 18)"]
    assert table.to_pylist() == [{"at": datetime(2026, 1, 5, 9, 0, 0, 10, UTC), "weight": Decimal("4.5")}]
