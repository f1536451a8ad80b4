"""Compares `tidelog test-broker` with Apache Kafka as a broker for tests. benches/README.md gives the method."""

import argparse
import contextlib
import functools
import json
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import harness
from confluent_kafka import KafkaException
from harness import wire
from harness.broker import require_optimized
from harness.report import positive, print_table

from benches.common import BenchmarkError, Figures
from benches.common.cluster import named_systems
from benches.common.protocol import KIB, NO_PRODUCER_ID, Batch, Connection, RetriableError, retry
from benches.common.report import KAFKA
from benches.common.rounds import medians

from .suite import run_test

#: The harness already limits the replicas of the internal topics to the number of brokers.
KAFKA_SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "group.initial.rebalance.delay.ms": 0,
}
DECLARED_FILES = {
    "orders.properties": "topic=orders\npartitions=1\n",
    "orders-value.properties": "subject=orders-value\nschema.file=order.avsc\n",
    "order.avsc": '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}',
}


class TestBroker(harness.Program):
    """`with` waits for the JSON line."""

    def start(self) -> None:
        # The harness kills the process, and then removes this directory.
        self.environment["TMPDIR"] = str(self.directory)
        stdout = self.spawn(stdout=subprocess.PIPE).stdout
        if not stdout or not (line := stdout.readline()):
            raise BenchmarkError(f"`{self}` printed no JSON line")
        self.info: dict[str, str] = json.loads(line)
        self.ports = [int(address.rpartition(":")[2]) for address in self.info["bootstrap_servers"].split(",")]

    def reset(self) -> None:
        status, body = harness.http_request("POST", f"{self.info['control_url']}/reset")
        if status != 200:
            raise BenchmarkError(f"the reset failed with status {status}: {body}")


def write_first_record(ports: Sequence[int]) -> None:
    """Waits for all brokers, creates a topic with a replica on each, and writes a record. The topic must not exist."""
    def create_topic() -> None:
        for server in harness.Server.started:
            server.assert_running()
        with Connection.to(ports[0]) as connection:
            if connection.metadata(None)[0] < len(ports):
                raise RetriableError("some brokers have not joined the cluster")
            connection.create_topic("first", 1, len(ports))

    def produce() -> None:
        with Connection.to(ports[0]) as connection:
            leader = connection.metadata("first")[1][0]
        with Connection.to(leader.port) as connection:
            connection.send_produce("first", [Batch(KIB, KIB).encode(0, NO_PRODUCER_ID, 0)])
            connection.receive_produce()

    retry(create_topic)
    retry(produce)


def milliseconds_since(started: float) -> float:
    return (time.monotonic() - started) * 1000


def suite_seconds(port: int, tests: int, reset: Callable[[], None] | None = None) -> float:
    """With resets, all tests use one name, so a test fails if the previous one's topic has survived."""
    started = time.monotonic()
    for nth in range(tests):
        if reset:
            reset()
        run_test(port, "test" if reset else f"test-{nth}")
    return time.monotonic() - started


def reset_milliseconds(broker: TestBroker, resets: int) -> float:
    """Returns the median. The record after each reset checks that the cluster works and has lost its topic."""
    samples = []
    for _ in range(resets):
        started = time.monotonic()
        broker.reset()
        samples.append(milliseconds_since(started))
        write_first_record(broker.ports)
    return statistics.median(samples)


def measure_tidelog(options: argparse.Namespace, size: int) -> Figures:
    command = (options.binary, "test-broker", "--brokers", size)
    broker = TestBroker(*command)
    started = time.monotonic()
    with broker:
        figures = {"Launch to the JSON line, ms": milliseconds_since(started)}
        write_first_record(broker.ports)
        figures["Launch to the first record, ms"] = milliseconds_since(started)
        if size == 1:
            figures["Suite with unique names, s"] = suite_seconds(broker.ports[0], options.tests)
            figures["Suite with resets, s"] = suite_seconds(broker.ports[0], options.tests, broker.reset)
        figures["Reset with nothing declared, ms"] = reset_milliseconds(broker, options.resets)
    with tempfile.TemporaryDirectory() as directory:
        for name, text in DECLARED_FILES.items():
            Path(directory, name).write_text(text)
        with TestBroker(*command, "-f", directory) as broker:
            figures["Reset with a topic and a schema, ms"] = reset_milliseconds(broker, options.resets)
    return figures


def measure_kafka(options: argparse.Namespace, size: int) -> Figures:
    brokers = harness.Cluster(size, lambda: harness.Kafka(options.kafka, settings=KAFKA_SETTINGS)).brokers
    with contextlib.ExitStack() as cleanup:
        for broker in brokers:
            cleanup.push(broker)
        started = time.monotonic()
        # `spawn` waits until the storage is formatted, which the containers of a test set-up do at the same time.
        with ThreadPoolExecutor(size) as pool:
            list(pool.map(harness.Broker.spawn, brokers))
        write_first_record([broker.port for broker in brokers])
        figures = {"Launch to the first record, ms": milliseconds_since(started)}
        if size == 1:
            figures["Suite with unique names, s"] = suite_seconds(brokers[0].port, options.tests)
    return figures


def main(parser: argparse.ArgumentParser) -> int:
    add = parser.add_argument
    add("binary", help="measure this tidelog executable")
    add("--kafka", type=Path, metavar="DIR", help="also measure Apache Kafka, from the jars in this directory")
    add("--brokers", type=positive(int), nargs="+", default=[1, 3], help="measure clusters of these sizes")
    add("--rounds", type=positive(int), default=2, help="repeat everything with new brokers, and print medians")
    add("--tests", type=positive(int), default=100, help="run this many tests in each suite, on one broker")
    add("--resets", type=positive(int), default=5, help="time this many resets of each kind in a round")
    add("--smoke", action="store_true", help="only check the benchmark, with tiny sizes and any build; print no table")
    if parser.parse_args().smoke:
        parser.set_defaults(rounds=1, tests=2, resets=1)
    options = parser.parse_args()
    systems = named_systems([("tidelog", options.binary)], kafka=options.kafka)
    options.binary = str(systems[0].path)
    if not options.smoke:
        require_optimized(options.binary)
    # Loading them later would add to the time of the first start.
    wire.definitions()
    measures = {"tidelog": measure_tidelog, KAFKA: measure_kafka}
    try:
        for size in options.brokers:
            candidates = {it.name: functools.partial(measures[it.name], options, size) for it in systems}
            columns = medians(candidates, options.rounds)
            if not options.smoke:
                title = f"1 broker, {options.tests} tests" if size == 1 else f"{size} brokers"
                print_table(title, columns, (KAFKA, "tidelog") if options.kafka else None)
    except (AssertionError, KafkaException) as error:
        print(f"The measurement failed: {error}", file=sys.stderr)
        return 1
    return 0
