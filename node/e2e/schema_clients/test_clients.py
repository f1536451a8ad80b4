"""Confluent's Java and JavaScript clients, kafkajs's and franz-go's, in each format that they have.

A client's program reads a list of commands. One with `data` deserializes it. Any other registers `schema` and its
`reference` for `topic`, and serializes `value`. `tidelog consume` then decodes the result, and the client reads what
`tidelog produce` has written.
"""

import json
from typing import Any

import pytest
from google.protobuf import descriptor_pb2, text_format  # type: ignore[import-untyped]
from harness import Broker, Registry, http_request

from .programs import execute

FORMATS = {
    "java": ["AVRO", "PROTOBUF"],
    "confluent": ["AVRO", "PROTOBUF", "JSON"],
    "kafkajs": ["AVRO", "PROTOBUF", "JSON"],
    "franz-go": ["AVRO", "PROTOBUF", "JSON"],
}
ITEM = {"item": {"sku": "größer"}}
#: The type of the field `count` in each version, and a value. The third version is not compatible.
VERSIONS: list[tuple[str | None, dict[str, Any]]] = [
    (None, ITEM),
    ("int", ITEM | {"count": 5}),
    ("string", ITEM | {"count": "five"}),
]
RULES = {"AVRO": "TYPE_MISMATCH", "PROTOBUF": "FIELD_SCALAR_KIND_CHANGED", "JSON": "TYPE_CHANGED"}
SKU = "größer".encode()


def avro(count: str | None, value: dict[str, Any]) -> dict[str, Any]:
    item = {"type": "record", "name": "Item", "namespace": "shop", "fields": [{"name": "sku", "type": "string"}]}
    added = [{"name": "count", "type": count, "default": 0 if count == "int" else ""}] if count else []
    order = {"type": "record", "name": "Order", "namespace": "shop"}
    return {
        "reference": {"name": "shop.Item", "schema": json.dumps(item)},
        "schema": json.dumps(order | {"fields": [{"name": "item", "type": "shop.Item"}, *added]}),
        "payload": (b"\x10" + SKU + (b"\x0a" if "count" in value else b"")).hex(),
    }


def json_schema(count: str | None, value: dict[str, Any]) -> dict[str, Any]:
    name = "https://shop.example/item"
    item = {"$id": name, "type": "object", "properties": {"sku": {"type": "string"}}}
    added = {"count": {"type": "integer" if count == "int" else count}} if count else {}
    order = {"type": "object", "properties": {"item": {"$ref": name}, **added}, "additionalProperties": False}
    return {
        "reference": {"name": name, "schema": json.dumps(item)},
        "schema": json.dumps(order),
        "payload": json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode().hex(),
    }


def protobuf(count: str | None, value: dict[str, Any]) -> dict[str, Any]:
    kind = "int32" if count == "int" else count
    added = f'field {{ name: "count" number: 2 label: LABEL_OPTIONAL type: TYPE_{kind.upper()} }}' if kind else ""
    files = f"""
        file {{ name: "item.proto" package: "shop" syntax: "proto3" message_type {{
            name: "Item" field {{ name: "sku" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING }} }} }}
        file {{ name: "order.proto" package: "shop" syntax: "proto3" dependency: "item.proto" message_type {{
            name: "Order"
            field {{ name: "item" number: 1 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".shop.Item" }}
            {added} }} }}"""
    start = 'syntax = "proto3"; package shop;'
    fields = "Item item = 1;" + (f" {kind} count = 2;" if kind else "")
    return {
        "reference": {"name": "item.proto", "schema": f"{start} message Item {{ string sku = 1; }}"},
        "schema": f'{start} import "item.proto"; message Order {{ {fields} }}',
        "descriptors": text_format.Parse(files, descriptor_pb2.FileDescriptorSet()).SerializeToString().hex(),
        "payload": (b"\x0a\x0a\x0a\x08" + SKU + (b"\x10\x05" if "count" in value else b"")).hex(),
    }


def commands_for(client: str, schema_type: str) -> list[dict[str, Any]]:
    describe = {"AVRO": avro, "JSON": json_schema, "PROTOBUF": protobuf}[schema_type]
    common = {"topic": f"{client}-{schema_type}", "type": schema_type}
    return [common | describe(count, value) | {"value": value} for count, value in VERSIONS]


def produce(broker: Broker, registry: Registry, command: dict[str, Any], version: int) -> str:
    """Returns the bytes that `tidelog produce` writes for the command's value."""
    topic = f"{command['topic']}-{version}"
    subject = f"--value-subject={command['topic']}-value:{version}"
    broker.cli("produce", topic, f"--schema-registry={registry.url}", subject, stdin=json.dumps(command["value"]))
    return bytes(broker.consume(topic, 1)[0].value()).hex()


@pytest.mark.parametrize("client", FORMATS)
def test_references_and_evolution(broker: Broker, registry: Registry, client: str) -> None:
    commands = [command for schema_type in FORMATS[client] for command in commands_for(client, schema_type)]
    results = execute(client, registry.url, commands)
    reads = []
    for index, schema_type in enumerate(FORMATS[client]):
        first, second, _ = commands[3 * index : 3 * index + 3]
        *written, refused = results[3 * index : 3 * index + 3]
        topic = first["topic"]
        assert all("data" in it for it in written), written
        assert RULES[schema_type] in refused["error"]
        assert http_request("GET", f"{registry.url}/subjects/{topic}-value/versions") == (200, [1, 2])
        assert http_request("GET", f"{registry.url}/subjects/{topic}-value/versions/2")[1]["references"]
        # This client leaves out the message indexes, so only it can read its Protobuf records, and no others.
        if (client, schema_type) == ("kafkajs", "PROTOBUF"):
            reads += [first | written[0], second | written[1]]
            continue
        broker.produce(topic, [bytes.fromhex(it["data"]) for it in written])
        lines = broker.cli("consume", topic, "--from-beginning", "--exit-at-end", f"--schema-registry={registry.url}")
        assert [json.loads(line) for line in lines.splitlines()] == [first["value"], second["value"]]
        reads += [it | {"data": produce(broker, registry, it, version)} for version, it in ((1, first), (2, second))]

    member = "payload" if client == "franz-go" else "value"
    assert execute(client, registry.url, reads) == [{member: it[member]} for it in reads]
