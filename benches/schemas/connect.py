"""Compares the Avro converter with the JSON converter with schemas, in a source and in a sink."""

import argparse
import contextlib
import functools
import itertools
import time
from collections.abc import Callable

from confluent_kafka import Consumer, TopicPartition
from harness import TIMEOUT, Broker, Settings, Worker, free_address, wait_until
from harness.report import print_table

from benches.common import Figures
from benches.common.rounds import medians

_topic_numbers = itertools.count()


def measure_task(worker: Worker, config: Settings, progress: Callable[[], int], total: int) -> tuple[float, float]:
    """Runs a connector until `progress` reaches `total`. Returns the records per second, and the CPU µs per record."""
    cpu, started = worker.cpu_seconds(), time.monotonic()
    worker.create("bench", config)
    done, changed = 0, started
    while done < total:
        time.sleep(0.02)
        if (now_done := progress()) > done:
            done, changed = now_done, time.monotonic()
        assert time.monotonic() < changed + TIMEOUT, f"the task stopped after {done} records: {worker.task('bench')}"
    return total / (changed - started), (worker.cpu_seconds() - cpu) / total * 1e6


def measure(broker: Broker, converter: Settings, total: int) -> Figures:
    topic = f"orders{next(_topic_numbers)}"
    broker.create_topic(topic)
    common = {"key.converter": "org.apache.kafka.connect.storage.StringConverter", **converter}
    consumer = Consumer({**broker.client_settings(), "group.id": "end-offsets"})
    with Worker(broker.address, {"offset.flush.interval.ms": 60_000}) as worker, contextlib.closing(consumer):
        source = {"connector.class": "DatagenSource", "kafka.topic": topic, "quickstart": "orders", "max.interval": 0}
        partition = TopicPartition(topic, 0)
        written = measure_task(worker, {**source, "iterations": total, **common},
                               lambda: consumer.get_watermark_offsets(partition, TIMEOUT)[1], total)
        # The end offset includes the markers of transactions.
        wait_until(lambda: broker.count_committed(topic) == total, "each record once in the topic")
        worker.delete("bench")
        path = worker.directory / "lines"
        path.touch()
        with path.open("rb") as file:
            lines = itertools.accumulate(file.read().count(b"\n") for _ in itertools.count())
            sink = {"connector.class": "FileStreamSink", "topics": topic, "file": path}
            read = measure_task(worker, {**sink, **common}, lambda: next(lines), total)
    broker.cli("topic", "delete", topic, "--accept-data-loss")
    return {
        "Source, records per second": written[0], "Source, worker CPU in µs per record": written[1],
        "Sink, records per second": read[0], "Sink, worker CPU in µs per record": read[1],
    }


def run(options: argparse.Namespace) -> None:
    registry = free_address()
    converters: dict[str, Settings] = {
        "Avro": {"value.converter": "io.confluent.connect.avro.AvroConverter",
                 "value.converter.schema.registry.url": f"http://{registry}"},
        "JSON": {"value.converter": "org.apache.kafka.connect.json.JsonConverter",
                 "value.converter.schemas.enable": True},
    }
    with Broker(f"--schema-registry={registry}", settings={"group.initial.rebalance.delay.ms": 0}) as broker:
        candidates = {name: functools.partial(measure, broker, it, options.records) for name, it in converters.items()}
        print_table("Converter", medians(candidates, options.rounds), ("Avro", "JSON"))
