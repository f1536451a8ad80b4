"""Avro's container files. fastavro reads them."""

import io
import json
from decimal import Decimal

import fastavro
import pytest

from . import EVERYTHING, by_partition
from .test_storage_formats import SCHEMAS, TYPED, schema, store_and_restore, struct

AVRO = "io.confluent.connect.s3.format.avro.AvroFormat"


def readers(lake):
    return {name: fastavro.reader(io.BytesIO(content)) for name, content in lake.objects().items()}


@pytest.mark.parametrize("codec", ["null", "deflate", "snappy", "zstandard"])
def test_types_are_read_and_restored_from_several_blocks(lake, codec):
    large = {**TYPED[1], "payload": TYPED[1]["payload"] | {"string": "x" * 70_000}}
    fields = {"format.class": AVRO, "avro.codec": codec, "flush.size": 3, "tidelog.file.age.max.ms": 60_000}
    store_and_restore(lake, [TYPED[0], large, TYPED[1]], SCHEMAS | fields)
    ((name, content),) = lake.objects().items()
    assert name == "partition=0/t+0+0000000000.avro"
    blocks = list(fastavro.block_reader(io.BytesIO(content)))
    first = next(iter(blocks[0]))
    assert (first["int8"], first["binary"], first["decimal128_2838_2C_2_29"]) == (-128, b"\xff\0", Decimal("-123.45"))
    assert [(block.codec, block.num_records) for block in blocks] == [(codec, 2), (codec, 1)]


def test_enums_stay_enums_and_invalid_names_are_replaced(lake):
    enum = "io.confluent.connect.avro.Enum"
    state = schema("string", False, name="State", parameters={enum: "State", f"{enum}.NEW": "NEW"})
    price = schema("bytes", False, name="org.apache.kafka.connect.data.Decimal", parameters={"scale": "2"})
    payload = {"state": "NEW", "unit price": "AQ=="}
    envelope = {"schema": struct({"state": state, "unit price": price}, True), "payload": payload}
    store_and_restore(lake, [envelope], SCHEMAS | {"format.class": AVRO})
    (reader,) = readers(lake).values()
    assert json.loads(reader.metadata["avro.schema"])["fields"][0]["type"]["symbols"] == ["NEW"]
    assert list(reader) == [{"state": "NEW", "unit_price": Decimal("0.01")}]


def test_all_parts_without_schemas_are_restored(lake):
    records = [{"key": {"id": n}, "value": {"a": [n, None, "x"]}, "headers": [("h", b"\xff")]} for n in range(2)]
    lake.broker.produce_records("t", records)
    classes = {f"{part}format.class": AVRO for part in ("", "keys.", "headers.", "timestamps.")}
    lake.sink(EVERYTHING | classes | {"flush.size": 2, "tidelog.file.age.max.ms": 60_000})
    lake.wait_for_offsets(2)
    assert [len(list(reader)) for reader in readers(lake).values()] == [2] * 4
    lake.source()
    original, restored = (by_partition(lake.broker.consume(topic, 2)) for topic in ("t", "restored-t"))
    parsed = [[(json.loads(it[1]), json.loads(it[2]), *it[3:]) for it in records] for records in (original, restored)]
    assert parsed[0] == parsed[1]
