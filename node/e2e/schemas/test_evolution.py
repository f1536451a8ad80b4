"""Each version of a drawn schema reads the records of all others, and SQL converts Debezium's types when declared.

The seeds are those of `test_differential`.
"""

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest

from .differential.node import Node
from .differential.samples import DEBEZIUM, DEBEZIUM_TIMES, difference
from .differential.versions import Field, Generator, Values
from .differential.ways import FORMATS, Topic
from .test_differential import SEEDS, VALUES, Failures

COLUMN_TYPES = dict.fromkeys(DEBEZIUM, "DECIMAL(13, 4)") | {name: it[1] for name, it in DEBEZIUM_TIMES.items()}
ZEROS = {"DATE": "1970-01-01", "TIME": "00:00", "TIMESTAMP": "1970-01-01T00:00:00.000"}

# With Avro, seed 35 renames a field twice while its record becomes a branch of a union.
pytestmark = [pytest.mark.parametrize("seed", sorted({*SEEDS, 35})), pytest.mark.parametrize("schema_type", FORMATS)]


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with Node() as node, node.worker:
        yield node
        node.assert_healthy()


def assert_same(expected: list[Any], found: list[Any], is_tabular: bool = True) -> None:
    assert len(found) == len(expected), "the number of records is wrong"
    problem = difference(expected, found, is_tabular, "records")
    assert not problem, problem


def debezium_columns(fields: list[Field]) -> str:
    return f"({', '.join(f'`{it.name.upper()}` {COLUMN_TYPES[it.type]}' for it in fields)})"


def debezium_rows(generator: Generator, fields: list[Field], records: list[Values]) -> list[Any]:
    def column(field: Field, record: Values) -> Any:
        if field.number not in record:
            return ZEROS[COLUMN_TYPES[field.type]] if generator.default(field) == 0 else None
        value = record[field.number][1]
        return value and value[1]

    rows = [{it.name.upper(): column(it, record) for it in fields} for record in records]
    return [{name: value for name, value in row.items() if value is not None} for row in rows]


def test_each_version_reads_the_records_of_all_versions(node: Node, schema_type: str, seed: int) -> None:
    generator = Generator(schema_type, seed)
    versions = [[generator.field(0) for _ in range(6)] + [generator.field(0, generator.random.choice(DEBEZIUM))]]
    for _ in range(generator.random.randint(1, 3)):
        versions.append(generator.evolve(versions[-1]))
    batches = [[generator.values(fields) for _ in range(VALUES)] for fields in versions]
    records = [it for batch in batches for it in batch]
    cases = [generator.case(fields, batch) for fields, batch in zip(versions, batches)]

    def as_written(form: str) -> list[Any]:
        return [generator.read(fields, it, form) for fields, batch in zip(versions, batches) for it in batch]

    topic = Topic(node, cases[0], "evolving_")
    failures = Failures()
    with contextlib.closing(topic.consumer), failures.of("serializer"):
        for number, case in enumerate(cases, 1):
            topic.use(case)
            topic.write_with_serializer()
            with failures.of(f"SQL at version {number}"):
                topic.declare(f"{topic.name}_{number}")
        for number, fields in enumerate(versions, 1):
            with failures.of(f"SQL at version {number}"):
                expected = [generator.read(fields, it, "sql") for it in records]
                assert_same(expected, topic.query(f"{topic.name}_{number}"))
            if declared := [it for it in fields if it.type in DEBEZIUM]:
                with failures.of(f"SQL with Debezium's types of version {number}"):
                    stream = f"{topic.name}_declared_{number}"
                    topic.declare(stream, debezium_columns(declared), semantics="ksqldb")
                    assert_same(debezium_rows(generator, declared, records), topic.query(stream))
        with failures.of("consume"):
            assert_same(as_written("plain"), topic.read_with_command("plain"), False)
        with failures.of("sink"):
            assert_same(as_written("connect"), topic.read_with_sink())
        with failures.of("sink with the latest version"):
            found = topic.sink(topic.name, len(records), {"value.converter.use.latest.version": True})
            assert_same([generator.read(versions[-1], it, "connect") for it in records], [it["value"] for it in found])
    texts = [f"Version {number}, from record {(number - 1) * VALUES}:\n{it.text}" for number, it in enumerate(cases, 1)]
    failures.report(replace(cases[0], text="\n".join(texts)))


def test_declared_columns_convert_the_types_of_debezium(node: Node, schema_type: str, seed: int) -> None:
    generator = Generator(schema_type, seed)
    fields = [generator.field(0, name) for name in DEBEZIUM]
    records = [generator.values(fields) for _ in range(VALUES)]
    rows = debezium_rows(generator, fields, records)
    topic = Topic(node, generator.case(fields, records), "debezium_")
    failures = Failures()
    with contextlib.closing(topic.consumer), failures.of("serializer"):
        topic.write_with_serializer()
        with failures.of("CREATE"):
            declared = topic.declare(topic.name, debezium_columns(fields), semantics="ksqldb")
            assert declared["warnings"], "nothing warns of the lost digits"
        with failures.of("SQL query"):
            assert_same(rows, topic.query(topic.name))
        with failures.of("SQL insert"):
            topic.insert(topic.name, rows)
            # With the same schema, equal rows show that the inserted ones have its units.
            assert topic.registry.get_versions(topic.subject) == [1], "the insert has registered a schema"
            assert_same(rows * 2, topic.query(topic.name))
    failures.report(topic.case)
