"""Values of drawn schemas are the same through each way in and out, as judged by Confluent's serializers and protoc.

Each format runs SCHEMA_SEEDS seeds, from SCHEMA_SEED on. A failure prints its seed and its schema.
"""

import contextlib
import difflib
import os
import re
from collections.abc import Callable, Iterator
from random import Random
from typing import Any

import pytest
from confluent_kafka.schema_registry import Schema
from confluent_kafka.schema_registry.error import SchemaRegistryError

from .differential import avro, json_schema, protobuf, protoc
from .differential.node import Node
from .differential.samples import Case, difference
from .differential.ways import Topic, with_references

FIRST_SEED = int(os.environ.get("SCHEMA_SEED", "2"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("SCHEMA_SEEDS", "2")))
VALUES = 4
GENERATORS = {"avro": avro.draw_case, "protobuf": protobuf.draw_case, "json": json_schema.draw_case}

WAYS_IN: dict[str, Callable[[Topic], None]] = {
    "proxy v2": Topic.write_with_proxy_v2,
    "proxy v3": Topic.write_with_proxy_v3,
    "produce, standard": lambda topic: topic.write_with_command("standard"),
    "produce, plain": lambda topic: topic.write_with_command("plain"),
    "source": Topic.write_with_source,
    "SQL insert": Topic.write_with_sql,
}
#: Each way out, with the form of the samples that it returns.
WAYS_OUT: dict[str, tuple[Callable[[Topic], list[Any]], str]] = {
    "proxy": (Topic.read_with_proxy, "standard"),
    "consume, standard": (lambda topic: topic.read_with_command("standard"), "standard"),
    "consume, plain": (lambda topic: topic.read_with_command("plain"), "plain"),
    "sink": (Topic.read_with_sink, "connect"),
    "sink after a source": (Topic.read_copy_with_sink, "connect"),
    "SQL query": (Topic.read_with_sql, "sql"),
}
#: The rules of protoc that docs/use/schemas.md lets a file break, by the damaged line and protoc's message.
LENIENCIES = (
    r"first enum value must be zero|was not found or had errors|uses reserved number|[Oo]ption"
    r"|(?s:^ *enum .*(is already defined|if you ignore case))|Enum value in map must define 0"
    r"|enum values are siblings of their type|was listed twice|only be specified for repeated primitive"
)


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with Node() as node, node.worker:
        yield node
        node.assert_healthy()


class Failures:
    """The first failure of each way."""

    def __init__(self) -> None:
        self.by_way: dict[str, str] = {}

    @contextlib.contextmanager
    def of(self, way: str) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # noqa: BLE001 - the other ways are still compared.
            self.by_way.setdefault(way, f"{type(error).__name__}: {error}".partition("\nassert ")[0])

    def report(self, case: Case) -> None:
        if self.by_way:
            pytest.fail("".join(f"[{way}] {text}\n" for way, text in self.by_way.items()) + str(case), pytrace=False)


def compare_ways(topic: Topic, failures: Failures) -> None:
    topic.write_with_serializer()
    # The way in and the number of the sample, by offset.
    written = {offset: ("serializer", offset) for offset in range(VALUES)}
    for way, write in WAYS_IN.items():
        start = topic.end()
        if way not in topic.case.limits:
            with failures.of(way):
                write(topic)
                assert topic.end() == start + VALUES, "the number of records is wrong"
        written |= {offset: (way, offset - start) for offset in range(start, topic.end())}

    deserialize = topic.deserializer()
    for offset, value in enumerate(topic.records()):
        way, number = written.pop(offset)
        with failures.of(way):
            found = difference(topic.expected[number], deserialize(value))
            assert not found, f"for the deserializer, {found}"
            written[offset] = way, number

    for way, (read, form) in WAYS_OUT.items():
        if way not in topic.case.limits:
            with failures.of(way):
                values = read(topic)
                assert len(values) == topic.end(), "the number of records is wrong"
                for offset, (way_in, number) in written.items():
                    expected = getattr(topic.case.samples[number], form)
                    found = difference(expected, values[offset], form in ("connect", "sql"))
                    assert not found, f"after [{way_in}], {found}"


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("name", GENERATORS)
def test_what_is_written_is_what_is_read(node: Node, name: str, seed: int, subtests: pytest.Subtests) -> None:
    case = GENERATORS[name](seed, VALUES)
    topic = Topic(node, case)
    failures = Failures()
    with contextlib.closing(topic.consumer), failures.of("serializer"):
        compare_ways(topic, failures)
    if name == "protobuf":
        with failures.of("text of the registry"):
            served = protoc.compile_served(text := topic.served_text(), case.references)
            assert served, f"protoc refuses it:\n{text}"
            changes = list(difflib.unified_diff(protoc.meaning(topic.pool), protoc.meaning(served), lineterm=""))
            assert not changes, "\n".join(changes)
    failures.report(case)
    for way, reason in case.limits.items():
        with subtests.test(way):
            pytest.skip(reason)


@pytest.mark.parametrize("seed", SEEDS)
def test_registry_and_protoc_agree_on_damaged_texts(node: Node, seed: int, capfd: pytest.CaptureFixture[str]) -> None:
    random = Random(seed)
    case = protobuf.draw_case(seed, 0)
    registry = node.client()
    references = with_references(registry, case, case.text).references
    tokens = list(re.finditer(r'"(?:\\.|[^"])*"|[\w.]+|\S', case.text))
    for number in range(20):
        token = random.choice(tokens)
        replacement = random.choice(["", random.choice(tokens)[0], random.choice(tokens)[0]])
        text = f"{case.text[: token.start()]} {replacement} {case.text[token.end() :]}"
        is_valid = protoc.compile_text(text, case.references) is not None
        line = text.splitlines()[case.text.count("\n", 0, token.start())]
        verdict = f"{line}\n{capfd.readouterr().err}"
        try:
            registry.register_schema(f"damaged-{seed}-{number}", Schema(text, "PROTOBUF", references))
            is_allowed = is_valid or re.search(LENIENCIES, verdict)
            assert is_allowed, f"SCHEMA_SEED={seed}: only protoc refuses: {verdict}{text}"
        except SchemaRegistryError as error:
            # protoc only warns of a reserved name that no field could have.
            is_invalid = not is_valid or "is not a valid identifier" in verdict
            assert is_invalid and error.http_status_code == 422, f"SCHEMA_SEED={seed}: {error}\n{text}"
