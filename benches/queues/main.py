"""Measures how fast a share group acknowledges the records of one partition. benches/README.md gives the method."""

import argparse
import re
import statistics
import tempfile
from collections.abc import Callable
from pathlib import Path

from harness import Broker, Cluster, Kafka, jars, java, run
from harness.kafka import BROKER_JVM
from harness.report import positive

from benches.common.report import spread

CLIENT = Path(__file__).with_name("Members.java")
CLIENT_JVM = ("-Xms1G", "-Xmx1G", "-XX:+UseParallelGC")
CLIENT_TIMEOUT = 3600


def parse_arguments(parser: argparse.ArgumentParser) -> argparse.Namespace:
    add = parser.add_argument
    add("binary", type=Path, help="benchmark this tidelog executable")
    add("--kafka", type=Path, metavar="DIR", help="also measure Apache Kafka from the jars in DIR")
    add("--brokers", type=positive(int), nargs="+", default=[1, 3], help="measure clusters of these sizes")
    add("--members", type=positive(int), default=100, help="run this many share consumers")
    add("--records", type=positive(int), default=300_000, help="write this many records in a round")
    add("--bytes", type=positive(int), default=100, help="send values of this size")
    add("--rounds", type=positive(int), default=3, help="measure this many rounds after the warm-up")
    add("--dir", type=Path, help="create the data directories here, on the disk to measure")
    return parser.parse_args()


def measure(arguments: argparse.Namespace, size: int, broker: Callable[[Path], Broker]) -> list[float]:
    """Returns the acknowledged records per second of each round but the first."""
    with (
        tempfile.TemporaryDirectory(dir=arguments.dir) as parent,
        Cluster(size, lambda: broker(Path(tempfile.mkdtemp(dir=parent)))) as cluster,
    ):
        sizes = (min(size, 3), arguments.members, arguments.records, arguments.bytes, 1 + arguments.rounds)
        command = [*java(jars("pom.xml"), options=CLIENT_JVM), CLIENT, cluster.bootstrap, *sizes]
        output = run(*command, timeout=CLIENT_TIMEOUT)
        cluster.assert_healthy()
    return [float(rate) for rate in re.findall(r"^rate (\S+)", output, re.MULTILINE)[1:]]


def compare(arguments: argparse.Namespace, size: int) -> str:
    """Returns the table's row for one cluster size."""
    ours = measure(arguments, size, lambda directory: Broker(program=arguments.binary, directory=directory))
    row = f"{size:<8}{spread(ours):>34}"
    if not arguments.kafka:
        return row
    replicas = min(size, 3)
    settings = {
        "share.coordinator.state.topic.replication.factor": replicas,
        "share.coordinator.state.topic.min.isr": replicas // 2 + 1,
    }
    theirs = measure(arguments, size, lambda it: Kafka(arguments.kafka, BROKER_JVM, settings=settings, directory=it))
    return f"{row}{spread(theirs):>34}{statistics.median(ours) / statistics.median(theirs):>8.2f}"


def main(parser: argparse.ArgumentParser) -> int:
    arguments = parse_arguments(parser)
    print(f"Acknowledged records per second with {arguments.members} members, median (range)")
    print(f"{'brokers':<8}{'tidelog':>34}{'Kafka':>34}{'ratio':>8}", flush=True)
    for size in arguments.brokers:
        print(compare(arguments, size), flush=True)
    return 0
