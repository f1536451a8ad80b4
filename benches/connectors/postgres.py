"""Compares the Postgres source with Debezium: rows per second in a snapshot and in the stream, and peak memory.

Each worker first runs a smaller round, which warms up the JVM. A rate is measured at the topic, from the first records
to the last. The stream reads a backlog, so that the writers do not compete for the CPU.
"""

import argparse
import contextlib
import time
from dataclasses import dataclass

from confluent_kafka import Consumer, TopicPartition
from harness import TIMEOUT, Broker, Settings, Worker, wait_until
from harness.kafka import DEBEZIUM, JSON_CONVERTER, JavaWorker
from postgres_capture import Capture
from servers.postgres import Postgres

TRANSACTION_ROWS = 1000
TABLE = """CREATE TABLE orders (id int8 PRIMARY KEY, customer int NOT NULL, item text, price numeric(10,2),
    is_paid bool, created timestamptz, token uuid, details jsonb)"""
INSERT = """INSERT INTO orders SELECT n, n % 1000, 'item ' || n, n % 10000 / 100.0, n % 2 = 0, clock_timestamp(),
    md5(n::text)::uuid, jsonb_build_object('size', n % 7) FROM generate_series({}, {}) n"""
WORKER: Settings = {"offset.flush.interval.ms": 1000}
#: Larger batches and shorter pauses than Debezium's and the producer's defaults.
TUNING: Settings = {
    "max.batch.size": 8192,
    "max.queue.size": 32768,
    "poll.interval.ms": 20,
    "producer.override.batch.size": 512 * 1024,
    "producer.override.linger.ms": 10,
}


@dataclass
class Result:
    snapshot: float
    streaming: float
    memory: int


def rate(capture: Capture, topic: str, before: int, total: int) -> float:
    """Runs the connector until the topic has grown from `before` to `total` records."""
    first: tuple[int, float] | None = None
    count, now = before, time.monotonic()
    with contextlib.closing(Consumer({**capture.broker.client_settings(), "group.id": "bench"})) as consumer:
        consumer.list_topics(topic, TIMEOUT)
        capture.create()
        while count < total:
            time.sleep(0.02)
            assert time.monotonic() < now + TIMEOUT, f"no progress: {capture.worker.task('shop')}"
            if (end := consumer.get_watermark_offsets(TopicPartition(topic, 0), TIMEOUT)[1]) > count:
                count, now = end, time.monotonic()
                first = first or (count, now)
    assert first and first[0] < total, "the run was too short to measure: raise --rows"
    return (total - first[0]) / (now - first[1])


def run_round(capture: Capture, settings: Settings, rows: int) -> Result:
    partition, topic = {"server": capture.database}, f"{capture.database}.public.orders"
    capture.config |= {**settings, "topic.prefix": capture.database}
    capture.broker.create_topic(topic)
    capture.sql(TABLE)

    def is_snapshot_stored() -> bool:
        offsets = (it["offset"] for it in capture.worker.offsets("shop") if it["partition"] == partition)
        return any(offset.get("snapshot_completed", True) for offset in offsets)

    def wait_for_rows(count: int) -> None:
        wait_until(lambda: capture.broker.count_committed(topic) == count, "each row once in the topic")

    rates, memory = [], 0
    for before, total in (0, rows), (rows, 2 * rows):
        starts = range(before, total, TRANSACTION_ROWS)
        inserts = (INSERT.format(start + 1, min(total, start + TRANSACTION_ROWS)) for start in starts)
        capture.sql("SET synchronous_commit = off", *inserts, "VACUUM ANALYZE orders", "CHECKPOINT")
        rates.append(rate(capture, topic, before, total))
        wait_until(is_snapshot_stored, "the offset")
        memory = max(memory, capture.worker.peak_memory())
        wait_for_rows(total)
        capture.stop()
    capture.postgres.execute("postgres", f"DROP DATABASE {capture.database} WITH (FORCE)")
    return Result(rates[0], rates[1], memory)


def measure(postgres: Postgres, is_java: bool, settings: Settings, rows: int) -> Result:
    with Broker() as broker:
        address = broker.address
        with (
            JavaWorker(address, [DEBEZIUM], WORKER, fast_start=False) if is_java else Worker(address, WORKER) as worker
        ):
            run_round(Capture(postgres, broker, worker), settings, rows // 2)
            return run_round(Capture(postgres, broker, worker), settings, rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=300_000, help="in the snapshot, and again in the stream")
    parser.add_argument("--schemas", action="store_true", help="write the schema into each key and value")
    parser.add_argument("--sides", nargs="+", default=["tidelog", "debezium", "debezium-tuned"])
    arguments = parser.parse_args()
    settings: dict[str, object] = {}
    for part in "key", "value":
        settings |= {f"{part}.converter": JSON_CONVERTER, f"{part}.converter.schemas.enable": arguments.schemas}
    sides = {"tidelog": settings, "debezium": settings, "debezium-tuned": {**settings, **TUNING}}
    with Postgres() as postgres:
        results = {name: measure(postgres, name != "tidelog", sides[name], arguments.rows) for name in arguments.sides}
    print(f"{arguments.rows:,} rows of 8 columns, as JSON {'with' if arguments.schemas else 'without'} schemas")
    print(f"{'':16}{'snapshot rows/s':>18}{'streaming rows/s':>18}{'peak MiB':>10}")
    for name, it in results.items():
        print(f"{name:16}{it.snapshot:18,.0f}{it.streaming:18,.0f}{it.memory >> 20:10}")
    if ours := results.pop("tidelog", None):
        for name, it in results.items():
            ratios = f"snapshot {ours.snapshot / it.snapshot:.2f}, streaming {ours.streaming / it.streaming:.2f}"
            print(f"ratios to {name}: {ratios}, memory {ours.memory / it.memory:.3f}")


if __name__ == "__main__":
    main()
