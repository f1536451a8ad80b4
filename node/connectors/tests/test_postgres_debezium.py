"""Runs Debezium and tidelog on the same database at once. `comparable` removes the differences in the manual."""

import json
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import Broker, Worker, wait_until
from harness.kafka import DEBEZIUM, JavaWorker
from postgres_capture import ITEMS, Capture, insert, source_config
from postgres_workload import PHASES, SETUP, VARIANTS

# Debezium omits these columns, or writes null for some of their values.
LOST_ARRAYS = [
    "money",
    "name",
    "bit(1)",
    "bit(10)",
    "varbit(20)",
    "varbit",
    "interval",
    "xml",
    "point",
    "box",
    "tsvector",
    "mood",
    "feeling",
    "positive",
    "price",
    "sale_price",
    "moment",
    "int4multirange",
    "pg_lsn",
    "pair",
]
DIFFERENT_COLUMNS = {"name", "box", *(f"{kind}[]" for kind in LOST_ARRAYS)}
# Debezium's defaults, where tidelog has others. Only snapshots would have the generated column.
DEBEZIUM_DEFAULTS = {
    "skipped.operations": "t",
    "include.unknown.datatypes": "false",
    "tidelog.reread.tables": "false",
    "unavailable.value.placeholder": "__debezium_unavailable_value",
    "column.exclude.list": r"public\.computed\.twice",
}


@pytest.fixture(scope="module")
def debezium():
    with Broker() as broker, JavaWorker(broker.address, [DEBEZIUM]) as worker:
        yield broker, worker
        print(
            *(line for line in worker.log().splitlines() if " ERROR " in line or line.startswith("Caused by")), sep="\n"
        )


def read_all(broker):
    """Returns the key, the value and the headers of each record, by topic."""
    topics = [json.loads(line)["topic"] for line in broker.cli("topic", "list", "--json").splitlines()]

    def read(topic):
        messages = broker.consume(topic, broker.count_committed(topic))
        return topic, [(it.key(), it.value(), it.headers() or []) for it in messages]

    with ThreadPoolExecutor(8) as pool:
        return dict(pool.map(read, (topic for topic in topics if "." in topic)))


def wait_for_snapshot(worker, name):
    def is_complete():
        assert (task := worker.task(name)).get("state") != "FAILED", task["trace"]
        return any(it["offset"].get("snapshot_completed", True) for it in worker.offsets(name))

    wait_until(is_complete, f"the snapshot of {name} in {type(worker).__name__}")


def run_workload(postgres, sides):
    database = postgres.create_database()
    for statement in SETUP:
        postgres.execute(database, statement)
    for nth, (_, worker) in enumerate(sides):
        for name, settings in VARIANTS.items():
            config = {**source_config(postgres, database), "topic.prefix": name, "slot.name": f"{name}{nth}"}
            config |= DEBEZIUM_DEFAULTS
            config["value.converter"] = "org.apache.kafka.connect.json.JsonConverter"
            worker.create(name, {**config, "value.converter.replace.null.with.default": name != "plain", **settings})
    for _, worker in sides:
        for name in VARIANTS:
            wait_for_snapshot(worker, name)
    for number, phase in enumerate(PHASES, 1):
        for statement in [*phase, f"INSERT INTO marker VALUES ({number})"]:
            postgres.execute(database, statement)
        for broker, _ in sides:
            for name in VARIANTS:
                broker.consume(f"{name}.public.marker", number + 1)
    for broker, worker in sides:
        broker.consume(
            "events.transaction", lambda all: sum(b"public.marker" in it.value() for it in all) == len(PHASES)
        )
        for name in VARIANTS:
            worker.delete(name)
    return [read_all(broker) for broker, _ in sides]


@pytest.fixture(scope="module")
def topics(postgres, debezium):
    with Broker() as broker, Worker(broker.address) as worker:
        return run_workload(postgres, [(broker, worker), debezium])


def blank(fields, *names):
    """Keeps only the types of values."""
    fields.update({name: type(fields[name]).__name__ for name in names if name in fields})


def comparable(topic, key, value, headers):
    headers = [(name, len(text) if name.endswith("runId") else text) for name, text in headers]
    headers = [header for header in headers if header[0] not in ("__tidelog.exact", "__tidelog.snapshot")]
    # A truncate has a header, and a key that survives compaction.
    if "__tidelog.truncate" in dict(headers):
        key, headers = None, [header for header in headers if header[0] != "__tidelog.truncate"]
    if value is None:
        return key, None, headers
    value = json.loads(value)
    payload, source = value["payload"], value["payload"].get("source", {})
    blank(source, "version")
    if "status" not in payload:
        blank(payload, "ts_ms", "ts_us", "ts_ns")
    if payload.get("op") == "r":
        blank(source, "ts_ms", "ts_us", "ts_ns", "lsn", "txId", "sequence")
        # With an include list, Debezium reads the tables in another order.
        if not topic.startswith("plain."):
            source["snapshot"] = source["snapshot"] == "true"
    if source.get("txId") is None:
        blank(source, "ts_ms", "ts_us", "ts_ns")
    if tables := payload.get("data_collections"):
        for table in tables:
            if "LogicalDecodingMessage" in table["data_collection"]:
                table["data_collection"] = "message"
        tables.sort(key=str)
    omitted = {"b"} if topic == "connect.public.toasted" else DIFFERENT_COLUMNS
    for row in value["schema"]["fields"][: 2 if "after" in payload else 0]:
        row["fields"] = [field for field in row["fields"] if field["field"] not in omitted]
        for field in row["fields"]:
            if field["field"] == "moods":
                blank(field["items"], "optional")
            if (parameters := field.get("parameters", {})).get("__debezium.source.column.length") == "131089":
                parameters["__debezium.source.column.length"] = "0"
                del parameters["__debezium.source.column.scale"]
        for column in omitted:
            (payload[row["field"]] or {}).pop(column, None)
    return key, value, headers


@pytest.mark.parametrize("variant", VARIANTS)
def test_topics_equal_those_of_debezium(topics, variant):
    ours, theirs = ({name: it for name, it in side.items() if variant in name.split(".")} for side in topics)
    assert ours.keys() == theirs.keys() and len(ours) >= 3
    for topic in ours:
        count = 1 if "heartbeat" in topic else None
        actual, expected = ([comparable(topic, *record) for record in side[topic][:count]] for side in (ours, theirs))
        assert actual == expected, topic


def test_connector_continues_with_the_slot_and_the_offsets_of_debezium(postgres, debezium):
    broker, java = debezium
    capture = Capture(postgres, broker, java)
    capture.config |= {f"{part}.converter": "org.apache.kafka.connect.json.JsonConverter" for part in ("key", "value")}
    capture.sql(ITEMS, insert(1, 1))
    capture.create()
    capture.changes(1)
    with postgres.connect(capture.database) as open_transaction, open_transaction.transaction():
        open_transaction.execute(insert(5, 5))
        capture.sql(insert(2, 2), insert(3, 4))
        lsn = capture.values(4)[3]["source"]["lsn"]
        wait_until(lambda: any(it["offset"]["lsn"] == lsn for it in java.offsets("shop")))
        capture.stop()
    capture.sql(insert(6, 6))
    capture.worker = Worker(broker.address)
    shutil.copy(java.directory / "offsets", capture.worker.directory)
    with capture.worker:
        capture.create()
        assert capture.changes(6) == [("r", 1), *(("c", id) for id in (2, 3, 4, 4, 5, 6))]
