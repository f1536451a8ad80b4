"""confluent-kafka's serializers in all three formats, with references and evolution.

Producers use the registry in the node and consumers a separate one, so that no client finds a schema in its own cache.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import (  # type: ignore[import-untyped]
    descriptor_pb2,
    descriptor_pool,
    message_factory,
    text_format,
    timestamp_pb2,
)
from harness import TIMEOUT, Broker, Registry, free_address, scratch_directory, write_properties


@dataclass
class Setup:
    broker: Broker
    producers: Any
    consumers: Any

    def send(self, topic: str, serializer: Any, value: object) -> None:
        headers: list[tuple[str, Any]] = []
        encoded = serializer(value, SerializationContext(topic, MessageField.VALUE, headers))
        self.broker.produce_records(topic, [{"value": encoded, "headers": headers}])

    def receive(self, topic: str, deserializer: Any, count: int) -> list[Any]:
        records = self.broker.consume(topic, count)
        contexts = [SerializationContext(topic, MessageField.VALUE, record.headers()) for record in records]
        return [deserializer(record.value(), context) for record, context in zip(records, contexts, strict=True)]

    def reference(self, name: str, schema_type: str, schema: object) -> SchemaReference:
        self.producers.register_schema(name, Schema(json.dumps(schema), schema_type))
        return SchemaReference(name, name, 1)

    def assert_refused(self, topic: str, serializer: Any, value: object, rule: str, path: str) -> None:
        with pytest.raises(SchemaRegistryError, match=f"{rule}', path:'{path}'") as refusal:
            self.send(topic, serializer, value)
        assert refusal.value.http_status_code == 409
        assert self.consumers.get_versions(f"{topic}-value") == [1, 2]


@pytest.fixture(scope="module")
def setup() -> Iterator[Setup]:
    address = free_address()
    file = write_properties(scratch_directory() / "registry.properties", {"tidelog.request.timeout.ms": 1000 * TIMEOUT})
    flags = [f"--schema-registry={address}", f"--schema-registry-config={file}"]
    broker = Broker(*flags, settings={"transaction.state.log.num.partitions": 1})
    with broker, Registry(broker.address) as separate:
        urls = (f"http://{address}", separate.url)
        yield Setup(broker, *(SchemaRegistryClient({"url": url, "timeout": TIMEOUT}) for url in urls))
        broker.assert_healthy()


def test_avro(setup: Setup) -> None:
    item = {"type": "record", "name": "shop.Item", "fields": [{"name": "sku", "type": "string"}]}
    references = [setup.reference("shop.Item", "AVRO", item)]

    def schema(*added: object) -> Schema:
        fields = [{"name": "item", "type": "shop.Item"}, *added]
        return Schema(json.dumps({"type": "record", "name": "shop.Order", "fields": fields}), "AVRO", references)

    order = {"item": {"sku": "größer"}}
    second = schema({"name": "count", "type": "long", "default": 1})
    setup.send("avro", AvroSerializer(setup.producers, schema()), order)
    in_header = {"schema.id.serializer": header_schema_id_serializer}
    setup.send("avro", AvroSerializer(setup.producers, second, conf=in_header), order | {"count": 5})
    assert setup.receive("avro", AvroDeserializer(setup.consumers), 2) == [order, order | {"count": 5}]
    assert [it["count"] for it in setup.receive("avro", AvroDeserializer(setup.consumers, second), 2)] == [1, 5]

    breaking = AvroSerializer(setup.producers, schema({"name": "due", "type": "int"}))
    setup.assert_refused("avro", breaking, order | {"due": 1}, "READER_FIELD_MISSING_DEFAULT_VALUE", "Order.due")


def test_json_schema(setup: Setup) -> None:
    references = [setup.reference("item.json", "JSON", {"type": "string", "minLength": 1})]

    def serializer(**added: object) -> Any:
        properties = {"item": {"$ref": "item.json"}, **added}
        schema = {"title": "Order", "type": "object", "properties": properties, "additionalProperties": False}
        return JSONSerializer(Schema(json.dumps(schema), "JSON", references), setup.producers)

    orders = [{"item": "a"}, {"item": "b", "count": 5}]
    setup.send("json", serializer(), orders[0])
    setup.send("json", serializer(count={"type": "integer"}), orders[1])
    assert setup.receive("json", JSONDeserializer(None, schema_registry_client=setup.consumers), 2) == orders
    setup.assert_refused("json", serializer(count={"type": "string"}), orders[0], "TYPE_CHANGED", "#/properties/count")


ITEM_FILE = """
    name: "shop/item.proto" package: "shop" syntax: "proto3"
    message_type { name: "Item" field { name: "sku" number: 1 type: TYPE_STRING } }"""
ORDER_FILE = """
    name: "shop/order.proto" package: "shop" syntax: "proto3" options { java_package: "shop" }
    dependency: "shop/item.proto" dependency: "google/protobuf/timestamp.proto"
    message_type { name: "First" }
    message_type {
        name: "Order"
        field { name: "items" number: 1 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".shop.Order.ItemsEntry" }
        field { name: "at" number: 2 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" }
        ADDED
        nested_type {
            name: "ItemsEntry" options { map_entry: true }
            field { name: "key" number: 1 type: TYPE_STRING }
            field { name: "value" number: 2 type: TYPE_MESSAGE type_name: ".shop.Item" }
        }
    }"""
ORDER_TEXT = """
    syntax = "proto3"; package shop; option java_package = "shop";
    import "google/protobuf/timestamp.proto"; import "shop/item.proto";
    message First {}
    message Order { map<string, Item> items = 1; google.protobuf.Timestamp at = 2; }"""


def order_class(count_type: str | None) -> Any:
    """Returns what `protoc` would generate, with a third field of this type."""
    added = f'field {{ name: "count" number: 3 type: TYPE_{count_type} }}' if count_type else ""
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    for file in (ITEM_FILE, ORDER_FILE.replace("ADDED", added)):
        pool.AddSerializedFile(text_format.Parse(file, descriptor_pb2.FileDescriptorProto()).SerializeToString())
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def test_protobuf(setup: Setup) -> None:
    first, second, breaking = (order_class(count_type) for count_type in (None, "INT64", "STRING"))
    values: dict[str, Any] = {"items": {"x": {"sku": "a"}}, "at": {"seconds": 9}}
    setup.send("proto", ProtobufSerializer(first, setup.producers), first(**values))
    setup.send("proto", ProtobufSerializer(second, setup.producers), second(**values, count=5))
    received = setup.receive("proto", ProtobufDeserializer(second, {}, setup.consumers), 2)
    assert received == [second(**values), second(**values, count=5)]

    # The serializer has sent a descriptor. Java's clients and people send text.
    as_text = Schema(ORDER_TEXT, "PROTOBUF", [SchemaReference("shop/item.proto", "shop/item.proto", 1)])
    assert setup.consumers.lookup_schema("proto-value", as_text).version == 1
    latest = ProtobufSerializer(second, setup.consumers, {"auto.register.schemas": False, "use.latest.version": True})
    setup.send("proto", latest, second(**values, count=5))
    assert len({it.value() for it in setup.broker.consume("proto", 3)[1:]}) == 1

    refused = ProtobufSerializer(breaking, setup.producers)
    setup.assert_refused("proto", refused, breaking(), "FIELD_SCALAR_KIND_CHANGED", "Order.count")
