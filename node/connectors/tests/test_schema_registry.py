"""Postgres through a schema registry into the SQL sink, Parquet and Avro files, with configs of the usual shape."""

import io
from decimal import Decimal

import fastavro
import pyarrow
import pyarrow.parquet
import pytest
from harness import DEAD_LETTERS, Registry, wait_until
from postgres_capture import source_config
from postgres_workload import SETUP
from servers.object_store import Folder
from sql_support import Database, on

UNWRAP = {"transforms": "unwrap", "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState"}
# Protobuf has no place for the names of Debezium's logical types.
CLASSES = {
    "avro": "io.confluent.connect.avro.AvroConverter",
    "json": "io.confluent.connect.json.JsonSchemaConverter",
}


@pytest.fixture
def registry(broker):
    with Registry(broker.address) as server:
        yield server


@pytest.fixture
def origin(postgres):
    database = Database("postgres", postgres)
    yield database
    database.connection.close()


def converters(registry, name="avro"):
    own = {"": CLASSES[name], ".schema.registry.url": registry.url}
    return {f"{part}.converter{suffix}": value for part in ("key", "value") for suffix, value in own.items()}


def replica(db, topics):
    keys = {"insert.mode": "upsert", "pk.mode": "record_key", "delete.enabled": True}
    route = {"transforms": "route", "transforms.route.type": "org.apache.kafka.connect.transforms.RegexRouter"}
    route |= {"transforms.route.regex": r"shop\.public\.(.*)", "transforms.route.replacement": "$1"}
    return db.sink(topics) | keys | route | {"auto.create": True, "auto.evolve": True}


def lake(store, directory, format_class):
    sink = {"connector.class": store.sink_class, "topics": "shop.public.t", "topics.dir": directory, "flush.size": 1}
    return store.connection | sink | UNWRAP | {"format.class": f"io.confluent.connect.s3.format.{format_class}"}


def stored(store, directory, count):
    names = wait_until(lambda: len(it := sorted(store.names(f"{directory}/shop.public.t/"))) >= count and it, directory)
    return [store.read(name) for name in names]


def first_rows(store, directory, read):
    """Returns the first row of each of three keys, once all keys and the delete are stored."""

    def rows():
        found = [row for content in stored(store, directory, 4) for row in read(content)]
        return any(row["_kafka"]["deleted"] for row in found) and found

    return {row.pop("_kafka")["key"]["id"]: row for row in reversed(wait_until(rows, "the delete"))}


@on("sqlite", "postgres", quick="sqlite")
def test_avro_reaches_a_table_and_files_while_columns_are_added(db, origin, registry, worker):
    origin("CREATE TABLE t (id int PRIMARY KEY, name text, price numeric(8, 2))", "INSERT INTO t VALUES (1, 'a', 1.5)")
    avro, store = converters(registry), Folder()
    worker.create("in", source_config(origin.server, origin.name) | avro)
    worker.create("table", replica(db, "shop.public.t") | avro)
    worker.create("parquet", lake(store, "parquet", "parquet.ParquetFormat") | avro)
    worker.create("avro", lake(store, "avro", "avro.AvroFormat") | avro | {"avro.codec": "deflate"})
    db.expect("SELECT id, name FROM t", [(1, "a")])
    origin("ALTER TABLE t ADD note text", "INSERT INTO t VALUES (2, NULL, 2, 'new')")
    origin("ALTER TABLE t ADD rank int NOT NULL DEFAULT 7, ADD mark text DEFAULT 'm'")
    origin("INSERT INTO t VALUES (3, 'c', NULL, NULL, 8, NULL)")
    query = "SELECT id, name, note, rank FROM t ORDER BY id"
    db.expect(query, origin("DELETE FROM t WHERE id = 1", query))
    db.expect("SELECT mark FROM t WHERE id = 3", [(None,)])
    expected = {
        1: {"id": 1, "name": "a", "price": Decimal("1.50")},
        2: {"id": 2, "name": None, "price": Decimal("2.00"), "note": "new"},
        3: {"id": 3, "name": "c", "price": None, "note": None, "rank": 8, "mark": None},
    }
    readers = {
        "parquet": lambda it: pyarrow.parquet.ParquetFile(pyarrow.BufferReader(it)).read().to_pylist(),
        "avro": lambda it: list(fastavro.reader(io.BytesIO(it))),
    }
    for directory, read in readers.items():
        assert first_rows(store, directory, read) == expected


@on("postgres")
@pytest.mark.parametrize("name", CLASSES)
def test_column_types_arrive_unchanged(db, origin, broker, registry, worker, name):
    # Change events omit these types, or do not determine their values.
    lossy = ["box", "pair", "pg_lsn", "int4multirange"]
    for database in (origin, db):
        database(*SETUP, *[f'ALTER TABLE scalars DROP "{kind}"' for kind in lossy])
        names = database("SELECT quote_ident(attname) FROM pg_attribute WHERE attrelid = 'scalars'::regclass "
                         "AND attnum > 1 AND NOT attisdropped ORDER BY attnum")
        database(*[f"ALTER TABLE scalars RENAME {it} TO c{n}" for n, (it,) in enumerate(names)])
    db("TRUNCATE scalars")
    settings = converters(registry, name)
    captured = {"table.include.list": "public.scalars"}
    worker.create("in", source_config(origin.server, origin.name) | settings | captured)
    worker.create("out", replica(db, "shop.public.scalars") | settings | DEAD_LETTERS | {"errors.log.enable": True})
    query = "SELECT to_jsonb(t) FROM scalars t ORDER BY id"
    db.expect(query, origin(query))
    assert broker.count("dead") == 0


def test_incompatible_column_fails_the_source_with_the_registrys_reason(origin, broker, registry, worker):
    origin("CREATE TABLE t (id int PRIMARY KEY, n int)", "INSERT INTO t VALUES (1, 1)")
    worker.create("in", source_config(origin.server, origin.name) | converters(registry))
    broker.consume("shop.public.t", 1)
    origin("ALTER TABLE t ALTER n TYPE text", "INSERT INTO t VALUES (2, 'x')")
    assert "shop.public.t-value" in worker.wait_for_trace("in", "incompatible")
    assert broker.count_committed("shop.public.t") == 1
