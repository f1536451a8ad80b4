"""Measures a large group that forms, in tidelog and in Apache Kafka. benches/README.md gives the method."""

import argparse
import asyncio
import multiprocessing
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from multiprocessing.connection import Connection as Pipe
from pathlib import Path

from harness.report import positive, print_table

from benches.common import BenchmarkError
from benches.common.client import Topic
from benches.common.cluster import Cluster, System, named_systems, raise_open_file_limit, running
from benches.common.protocol import TIMEOUT, Connection, check, retry
from benches.common.report import KAFKA

from .members import Group

PROBE_INTERVAL = 0.005
TIME = "Until the group is stable, s"
WAIT = "Longest wait of another client, ms"


def find_coordinator(cluster: Cluster) -> None:
    """Makes the broker create its offsets topic."""
    with cluster.connect() as connection:
        check(connection.call("FindCoordinator", 0, {"Key": "any"})["ErrorCode"])


def probe(port: int, topic: str, pipe: Pipe) -> None:
    """Sends ListOffsets requests until the pipe has a message, and returns the longest wait through it."""
    longest = 0.0
    with Connection.to(port) as connection:
        pipe.send(None)
        while not pipe.poll(PROBE_INTERVAL):
            started = time.monotonic()
            connection.list_offset(topic, 0)
            longest = max(longest, time.monotonic() - started)
    pipe.send(longest)


def form_group(cluster: Cluster, topic: Topic, other: Topic, members: int) -> dict[str, float]:
    """The probe has its own process, so that it does not wait for the members' interpreter."""
    pipe, remote = multiprocessing.Pipe()
    process = multiprocessing.Process(target=probe, args=(cluster.ports[0], other.name, remote), daemon=True)
    process.start()
    remote.close()
    pipe.recv()
    group = Group(cluster.ports[0], topic.name, len(topic.partitions), members)
    cpu = cluster.cpu_seconds()
    try:
        seconds = asyncio.run(group.join(TIMEOUT))
    finally:
        pipe.send(None)
    cpu = cluster.cpu_seconds() - cpu
    return {TIME: seconds, WAIT: 1000 * pipe.recv(), "Heartbeats": group.heartbeats, "Broker CPU, s": cpu}


def measure(system: System, directory: Path, options: argparse.Namespace) -> Iterator[dict[str, float]]:
    with running(system, directory) as cluster:
        other = Topic(cluster, 1)
        topic = Topic(cluster, options.partitions)
        retry(lambda: find_coordinator(cluster))
        cluster.finish_writes()
        # The first group is a warm-up.
        retry(lambda: form_group(cluster, topic, other, options.members))
        for _ in range(options.rounds):
            yield form_group(cluster, topic, other, options.members)


def main(parser: argparse.ArgumentParser) -> int:
    add = parser.add_argument
    add("tidelog", type=Path, help="the executable to measure")
    add("--kafka", type=Path, metavar="DIR", help="also measure Apache Kafka, from the jars in this directory")
    add("--dir", type=Path, default=tempfile.gettempdir(), help="keep the data here")
    add("--members", type=positive(int), default=1000, help="start this many members at once")
    add("--partitions", type=positive(int), default=10_000, help="give their topic this many partitions")
    add("--rounds", type=positive(int), default=3, help="form this many groups, one after the other")
    options = parser.parse_args()
    raise_open_file_limit()
    # Kafka maps the indexes of every partition into memory.
    configs = [(KAFKA, "log.index.size.max.bytes=65536")] if options.kafka else []
    systems = named_systems([("tidelog", options.tidelog)], configs, options.kafka)
    columns: dict[str, dict[str, float]] = {system.name: {} for system in systems}
    with tempfile.TemporaryDirectory(prefix="tidelog-large-group-", dir=options.dir) as directory:
        for system in systems:
            try:
                rounds = list(measure(system, Path(directory), options))
            except (BenchmarkError, EOFError, OSError) as error:
                print(f"The measurement of {system.name} failed: {error}", file=sys.stderr)
                continue
            for row in rounds[0]:
                values = [figures[row] for figures in rounds]
                columns[system.name][row] = max(values) if row == WAIT else statistics.median(values)
    print_table("Measurement", columns, ("tidelog", KAFKA) if options.kafka else None)
    return 0 if all(columns.values()) else 1
