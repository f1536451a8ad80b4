"""The ways into and out of a topic whose values have a schema."""

import contextlib
import copy
import http.client
import json
import re
from collections.abc import Callable, Iterator
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format  # type: ignore[import-untyped]
from harness import TIMEOUT, Settings, http_request, scratch_directory, wait_until

from . import protoc
from .node import Node
from .samples import Case, from_json, to_json

#: The name of each schema type in the proxy, in the classes of the converters, and in SQL.
FORMATS = {
    "AVRO": ("avro", "Avro", "AVRO"),
    "PROTOBUF": ("protobuf", "Protobuf", "PROTOBUF"),
    "JSON": ("jsonschema", "JsonSchema", "JSON_SR"),
}
#: Keeps the namespaces and the enums, which a source needs to write the types that a sink has read.
FULL_NAMES = {f"value.converter.enhanced.{name}.schema.support": True for name in ("avro", "protobuf")}


def comparable(native: Any) -> Any:
    """Turns a Protobuf message into a dictionary."""
    if isinstance(native, dict):
        return native
    return json_format.MessageToDict(native, always_print_fields_with_no_presence=True)


def with_references(registry: Any, case: Case, text: str) -> Schema:
    """Registers the references of a text."""
    references = []
    for name, referenced in case.references.items():
        if f'"{name}"' in text and referenced != text:
            subject = name if case.schema_type == "PROTOBUF" else f"{case.seed}-{name}"
            registry.register_schema(subject, with_references(registry, case, referenced))
            references.append(SchemaReference(name, subject, 1))
    return Schema(text, case.schema_type, references)


class Topic:
    """The topic of one case. A method `write_*` appends the samples in order, and `read_*` returns all values."""

    def __init__(self, node: Node, case: Case, prefix: str = "") -> None:
        self.node = node
        self.name = f"{prefix}{case.schema_type.lower()}{case.seed}"
        self.subject = f"{self.name}-value"
        self.embedded, self.converter, self.sql_format = FORMATS[case.schema_type]
        self.context = SerializationContext(self.name, MessageField.VALUE)
        self.registry = node.client()
        settings = {"group.id": "test-reader", "enable.auto.commit": False, "fetch.wait.max.ms": 10}
        self.consumer = Consumer(node.client_settings() | settings)
        self.use(case)
        node.create_topic(self.name)

    def use(self, case: Case) -> None:
        """Takes the schema and the samples to write from a case."""
        self.case = case
        self.natives = [sample.native for sample in case.samples]
        if case.schema_type == "PROTOBUF":
            self.pool = protoc.compile_text(case.text, case.references, has_json_names=case.seed % 4 > 1)
            assert self.pool, f"protoc refuses {case}"
            self.message = protoc.message_class(self.pool, case.message)
            self.natives = [json_format.ParseDict(it.standard, self.message()) for it in case.samples]
        self.expected = [comparable(native) for native in self.natives]

    def end(self) -> int:
        return int(self.consumer.get_watermark_offsets(TopicPartition(self.name, 0), TIMEOUT)[1])

    def schema(self) -> Schema:
        return with_references(self.registry, self.case, self.case.text)

    def schema_id(self) -> int:
        return int(self.registry.get_latest_version(self.subject).schema_id)

    def write_with_serializer(self) -> None:
        """Registers the schema. With an odd seed, a Protobuf serializer must find the text by its descriptor."""
        serializer: Any
        if self.case.schema_type == "PROTOBUF":
            # A text and a descriptor number the messages after a map differently, so a nested one registers its own.
            registers = self.case.seed % 2 == 0 or self.message.DESCRIPTOR.containing_type is not None
            if not registers:
                self.registry.register_schema(self.subject, self.schema())
            serializer = ProtobufSerializer(self.message, self.registry, {"auto.register.schemas": registers})
        elif self.case.schema_type == "AVRO":
            serializer = AvroSerializer(self.registry, self.schema())
        else:
            serializer = JSONSerializer(self.schema(), self.registry)
        producer = Producer(self.node.client_settings())
        for value in self.natives:
            producer.produce(self.name, serializer(copy.deepcopy(value), self.context))
        assert producer.flush(TIMEOUT) == 0

    def records(self) -> list[bytes | None]:
        self.consumer.assign([TopicPartition(self.name, 0, 0)])
        return [record.value() for record in self.consumer.consume(self.end(), TIMEOUT)]

    def deserializer(self) -> Callable[[bytes | None], Any]:
        deserializer: Any
        if self.case.schema_type == "PROTOBUF":
            deserializer = ProtobufDeserializer(self.message, {}, self.node.client())
        elif self.case.schema_type == "AVRO":
            deserializer = AvroDeserializer(self.node.client())
        else:
            deserializer = JSONDeserializer(None, schema_registry_client=self.node.client())
        return lambda value: comparable(deserializer(value, self.context))

    def write_with_proxy_v2(self) -> None:
        body = {"value_schema_id": self.schema_id(), "records": [{"value": it.standard} for it in self.case.samples]}
        self.node.call_proxy(f"POST /topics/{self.name}", to_json(body), self.embedded)

    def write_with_proxy_v3(self) -> None:
        cluster = json.loads(self.node.call_proxy("GET /v3/clusters"))["data"][0]["cluster_id"]
        for sample in self.case.samples:
            body = to_json({"value": {"data": sample.standard}})
            line = self.node.call_proxy(f"POST /v3/clusters/{cluster}/topics/{self.name}/records", body)
            assert json.loads(line)["error_code"] == 200, line

    def read_with_proxy(self) -> list[Any]:
        instance = f"/consumers/{self.name}/instances/one"
        settings = {"name": "one", "format": self.embedded, "auto.offset.reset": "earliest"}
        self.node.call_proxy(f"POST /consumers/{self.name}", to_json(settings))
        partitions = [{"topic": self.name, "partition": 0}]
        self.node.call_proxy(f"POST {instance}/assignments", to_json({"partitions": partitions}))
        records: list[Any] = []
        try:
            while len(records) < self.end():
                fetched = from_json(self.node.call_proxy(f"GET {instance}/records?timeout=60000"))
                assert fetched, f"the fetch has timed out after {len(records)} records"
                records += fetched
        finally:
            self.node.call_proxy(f"DELETE {instance}")
        return [record["value"] for record in records]

    def write_with_command(self, style: str) -> None:
        flags = [f"--schema-registry={self.node.registry}", f"--value-subject={self.subject}"]
        flags += [f"--json-style={style}"]
        flags += [f"--value-message={self.case.message}"] if self.case.message else []
        lines = "".join(to_json(getattr(sample, style)) + "\n" for sample in self.case.samples)
        self.node.cli("produce", self.name, *flags, stdin=lines)

    def read_with_command(self, style: str) -> list[Any]:
        flags = [f"--schema-registry={self.node.registry}", f"--json-style={style}", "--json"]
        lines = self.node.cli("consume", self.name, "--from-beginning", "--exit-at-end", *flags).split("\n")[:-1]
        return [from_json(line).get("value") for line in lines]

    @contextlib.contextmanager
    def connector(self, name: str, settings: Settings) -> Iterator[Callable[[Callable[[], bool]], object]]:
        """Runs a connector, and provides a function that waits for a condition unless the task fails."""

        def is_running() -> bool:
            trace = self.node.worker.task(name).get("trace")
            assert not trace, trace
            return True

        converter = {"value.converter": f"{self.converter}Converter"}
        converter["value.converter.schema.registry.url"] = self.node.registry
        self.node.worker.create(name, {**converter, **settings})
        try:
            yield lambda is_done: wait_until(lambda: is_done() or not is_running(), name, max_pause=0.05)
        finally:
            self.node.worker.delete(name)

    def sink(self, topic: str, count: int, settings: Settings) -> list[Any]:
        """Returns the first records of a topic, each with its `value` and Connect's `schema`."""
        file = scratch_directory() / "records"
        file.touch()
        settings = {"connector.class": "test.Recorder", "topics": topic, "file": file, **settings}
        with self.connector(f"sink-{file.parent.name}", settings) as wait:
            wait(lambda: file.read_text().count("\n") >= count)
        return [json.loads(line) for line in file.read_text().splitlines()[:count]]

    def source(self, topic: str, records: list[Any], settings: Settings) -> None:
        file = scratch_directory() / "records"
        file.write_text("".join(json.dumps(record | {"topic": topic}) + "\n" for record in records))
        partition = TopicPartition(topic, 0)
        end = self.consumer.get_watermark_offsets(partition, TIMEOUT)[1] + len(records)
        with self.connector(f"source-{topic}", {"connector.class": "test.Player", "file": file, **settings}) as wait:
            wait(lambda: self.consumer.get_watermark_offsets(partition, TIMEOUT)[1] >= end)

    def write_with_source(self) -> None:
        """Writes what a sink has read, with the registered schema."""
        settings = {"auto.register.schemas": False, "use.latest.version": True, "latest.compatibility.strict": False}
        records = self.sink(self.name, len(self.expected), FULL_NAMES)
        self.source(self.name, records, FULL_NAMES | {f"value.converter.{it}": settings[it] for it in settings})

    def read_with_sink(self) -> list[Any]:
        return [record["value"] for record in self.sink(self.name, self.end(), {})]

    def read_copy_with_sink(self) -> list[Any]:
        """Copies what the sink has read to another topic, with a schema that the converter derives, and reads that."""
        topic = f"{self.name}-copy"
        self.node.create_topic(topic)
        # A sink unrolls a recursive type as far as each record needs, so the records have different schemas.
        self.registry.set_compatibility(f"{topic}-value", "NONE")
        self.source(topic, self.sink(self.name, self.end(), FULL_NAMES), FULL_NAMES)
        if self.case.schema_type == "PROTOBUF":
            text = self.registry.get_latest_version(f"{topic}-value").schema.schema_str
            assert protoc.compile_served(text, {}), f"protoc refuses the schema of the converter:\n{text}"
        return [record["value"] for record in self.sink(topic, self.end(), {})]

    def write_with_sql(self) -> None:
        """Inserts what a query has read."""
        self.insert(self.name, self.read_with_sql()[: len(self.expected)])

    def insert(self, stream: str, rows: list[Any]) -> None:
        lines = "".join(to_json(line) + "\n" for line in [{"target": stream}, *rows])
        with contextlib.closing(http.client.HTTPConnection(self.node.sql.address, timeout=TIMEOUT)) as connection:
            connection.request("POST", "/inserts-stream", lines)
            results = connection.getresponse().read().decode()
        assert len(re.findall(r'"status": ?"ok"', results)) == len(rows), results

    def read_with_sql(self) -> list[Any]:
        message = f", VALUE_SCHEMA_FULL_NAME='{self.case.message}'" if self.case.message else ""
        self.declare(self.name, properties=f", VALUE_SCHEMA_ID={self.schema_id()}{message}")
        return self.query(self.name)

    def declare(self, stream: str, columns: str = "", properties: str = "", semantics: str = "standard") -> Any:
        return self.node.sql.run(f"""SET 'tidelog.semantics'='{semantics}';
            CREATE STREAM IF NOT EXISTS {stream} {columns} WITH (KAFKA_TOPIC='{self.name}',
            KEY_FORMAT='NONE', VALUE_FORMAT='{self.sql_format}'{properties});""")

    def query(self, stream: str) -> list[Any]:
        fields = self.node.sql.run(f"DESCRIBE {stream};")["sourceDescription"]["fields"]
        with self.node.sql.post("/query-stream", {"sql": f"SELECT * FROM {stream};"}) as response:
            events = [from_json(line) for line in response]
        problems = [event for event in events if "errorMessage" in event or "skipped" in event]
        assert not problems, problems
        rows = [event["row"]["columns"] for event in events if "row" in event]
        return [{field["name"]: value for field, value in zip(fields, row, strict=True)} for row in rows]

    def served_text(self) -> str:
        return str(http_request("GET", f"{self.node.registry}/subjects/{self.subject}/versions/latest")[1]["schema"])
