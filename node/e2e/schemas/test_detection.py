"""The console, `tidelog consume` and PRINT show a schema only for bytes that were written with it."""

import json
import re
from collections.abc import Iterator

import pytest
from harness import TIDELOG, attempt, http_request

from .differential.node import Node

SCHEMAS = [
    ("AVRO", json.dumps({"type": "record", "name": "R", "fields": [{"name": "n", "type": "long"}]})),
    ("PROTOBUF", 'syntax = "proto3"; message M { int32 n = 1; }'),
    ("JSON", '{"type": "object"}'),
]
#: Each starts like a record of one of the schemas and would decode with it. The others have ids that do not exist.
NUMBERS = [0x1_00_00_2A, 0x2_00_10_01, 0x3_31_32_33, 1_800_000_000_000, *range(9 << 24, 40 << 24, 1 << 24)]
#: A record of the first schema that has the size of a number.
RECORD = b"\0\0\0\0\1\x80\x80\x01"


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with Node() as node:
        for schema_type, text in SCHEMAS:
            body = {"schemaType": schema_type, "schema": text}
            assert http_request("POST", f"{node.registry}/subjects/{schema_type}/versions", body)[0] == 200
        keys = [RECORD, *(number.to_bytes(8) for number in NUMBERS)]
        node.produce_records("numbers", ({"key": key, "value": RECORD} for key in keys))
        node.cli("consume", "numbers", "--group=readers", "--from-beginning", "--exit-at-end", "--json")
        yield node


def consume(node: Node, topic: str) -> list[dict[str, object]]:
    servers = [f"--bootstrap-server={node.address}", f"--schema-registry={node.registry}"]
    result = attempt(TIDELOG, "consume", topic, "--from-beginning", "--exit-at-end", "--json", *servers)
    assert (result.returncode, result.stderr) == (0, "")
    return [json.loads(line) for line in result.stdout.splitlines()]


def schemas_on_page(node: Node, path: str) -> list[str]:
    status, page = http_request("GET", f"http://{node.admin_address}{path}")
    assert status == 200 and "/topic/message" in page
    return re.findall(r"schema (?:with id )?(\d+)", page, re.IGNORECASE)


def test_consume_prints_binary_data_raw_without_a_warning(node: Node) -> None:
    assert [it.get("key_schema_id") for it in consume(node, "numbers")] == [1] + [None] * len(NUMBERS)
    assert consume(node, "__consumer_offsets")


def test_console_names_no_schema_for_binary_data(node: Node) -> None:
    assert schemas_on_page(node, "/topic?name=numbers") == ["1"] * (len(NUMBERS) + 2)
    for offset in range(1, 5):
        assert schemas_on_page(node, f"/topic/message?name=numbers&partition=0&offset={offset}") == ["1"]
    assert schemas_on_page(node, "/topic?name=__consumer_offsets") == []
    assert schemas_on_page(node, "/topic/message?name=__consumer_offsets&partition=0&offset=0") == []


def test_print_shows_binary_numbers_as_numbers(node: Node) -> None:
    text = "\n".join(node.sql.rows("PRINT numbers FROM BEGINNING LIMIT 5;"))
    assert re.findall(r"key: (.*?), value", text) == ['{"n":8192}', *map(str, NUMBERS[:4])]
