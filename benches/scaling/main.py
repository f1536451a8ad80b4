"""Measures moves and a drain, in tidelog and in Apache Kafka. benches/README.md gives the method."""

import argparse
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from confluent_kafka import KafkaException
from harness.report import positive, print_table

from benches.common import BenchmarkError, disk
from benches.common.admin import await_assignment, reassign, throttle
from benches.common.arguments import pair
from benches.common.client import Producer, Topic
from benches.common.cluster import Cluster, System, named_systems, running
from benches.common.protocol import KIB, MIB, Assignment, Batch

from .latency import SteadyProducer

BROKERS = 4
MOVED_PARTITIONS = 6
#: What a broker without replicas may keep on its disk, for its journal and its metadata.
EMPTY_BROKER_BYTES = 1e9
DELETION_SECONDS = 30
WRITEBACK_BYTES = 64 * MIB
#: A row of the table, and its value.
Figures = Iterator[tuple[str, float]]


def filled_topic(cluster: Cluster, assignment: Assignment, batch: Batch, size: float) -> Topic:
    topic = Topic(cluster, len(assignment), assignment)
    with cluster.background_writeback():
        topic.records = Producer(topic, batch, size).run()
    await_assignment(topic, assignment)
    cluster.finish_writes()
    return topic


def with_follower(broker: int) -> Assignment:
    """Brokers 1 and 2 lead the partitions, so that a move of the third replica changes no leader."""
    return [(1 + it % 2, 2 - it % 2, broker) for it in range(MOVED_PARTITIONS)]


def await_deletion(cluster: Cluster, *nodes: int) -> None:
    """Waits until these brokers have freed the space of their replicas, which would disturb the next measurement."""
    directories = [cluster.brokers[node - 1].directory for node in nodes]
    deadline = time.monotonic() + DELETION_SECONDS
    while (left := max(map(disk.stored_bytes, directories))) > EMPTY_BROKER_BYTES and time.monotonic() < deadline:
        time.sleep(0.2)
    if left > EMPTY_BROKER_BYTES:
        print(f"Warning: a broker without replicas still has {left / 1e9:.1f} GB on its disk.", file=sys.stderr)
    cluster.finish_writes()


def p99(latencies: list[float]) -> float:
    return statistics.quantiles(latencies, n=100, method="inclusive")[98]


def moves(cluster: Cluster, options: argparse.Namespace) -> Figures:
    topic = filled_topic(cluster, with_follower(3), Batch(KIB, MIB), options.gb * 1e9)
    producer = SteadyProducer(topic, options.producer_rate)
    for seconds in options.seconds / 3, options.seconds:  # The first period is a warm-up.
        with producer.running() as latencies:
            time.sleep(seconds)
    normal = p99(latencies)
    yield "No move: producer's p99, ms", normal

    throttle(topic, int(options.throttle * 1e6))
    disk.evict(cluster.directory)
    with producer.running() as latencies:
        megabytes, started = topic.records * KIB / 1e6, time.monotonic()
        reassign(topic, with_follower(4))
        rate = megabytes / (await_assignment(topic, with_follower(4)) - started)
    yield f"Throttled to {options.throttle:g} MB/s: MB/s", rate
    yield "Throttled: share of the set rate, %", 100 * rate / options.throttle
    yield "Throttled: producer's p99, ms", p99(latencies)
    yield "Throttled: p99 / p99 without a move", p99(latencies) / normal
    throttle(topic, None)
    await_deletion(cluster, 3)

    disk.evict(cluster.directory)
    with cluster.background_writeback(), producer.running() as latencies:
        megabytes, cpu, started = topic.records * KIB / 1e6, cluster.cpu_seconds(), time.monotonic()
        reassign(topic, with_follower(3))
        ended = await_assignment(topic, with_follower(3))
        disk.sync(cluster.directory)
        synced = time.monotonic()
    yield "No throttle: MB/s until the move has ended", megabytes / (ended - started)
    yield "No throttle: MB/s until the copy is on disk", megabytes / (synced - started)
    yield "No throttle: broker CPU, s/GB", (cluster.cpu_seconds() - cpu) / megabytes * 1000
    yield "No throttle: producer's p99, ms", p99(latencies)
    topic.verify()
    topic.delete()
    await_deletion(cluster, 1, 2, 3, 4)


def drain(cluster: Cluster, options: argparse.Namespace) -> Figures:
    """Every partition has a replica on broker 4, which leads a third of them. Each has only one possible target."""
    before, after = [], []
    for partition in range(options.partitions):
        target, *others = (1 + (partition + nth) % 3 for nth in range(3))
        position = partition // 3 % 3
        before.append([*others[:position], BROKERS, *others[position:]])
        after.append([*others[:position], target, *others[position:]])
    topic = filled_topic(cluster, before, Batch(KIB, 16 * KIB), options.partitions * options.partition_kib * KIB)
    if cluster.system.kind == "tidelog":
        cluster.brokers[0].cli("partition", "balancer", "--disk-max-percent=100")
    started = time.monotonic()
    if cluster.system.kind == "tidelog":
        cluster.brokers[0].cli("cluster", "decommission", BROKERS)
    else:
        reassign(topic, after)
    yield f"Draining {options.partitions:,} partitions, s", await_assignment(topic, after) - started
    topic.verify()


SECTIONS = {"moves": moves, "drain": drain}


def measure(system: System, directory: Path, options: argparse.Namespace) -> Figures:
    with running(system, directory, BROKERS) as cluster:
        for name in [options.only] if options.only else SECTIONS:
            yield from SECTIONS[name](cluster, options)


def build(text: str) -> tuple[str, str]:
    return pair(text) if "=" in text and not Path(text).exists() else ("tidelog", text)


def main(parser: argparse.ArgumentParser) -> int:
    add = parser.add_argument
    add("builds", nargs="+", type=build, metavar="[NAME=]EXECUTABLE", help="measure these tidelog builds")
    add("--kafka", type=Path, metavar="DIR", help="also measure Apache Kafka, from the jars in this directory")
    add("--only", choices=SECTIONS, help="run one section")
    add("--rounds", type=positive(int), default=1, help="repeat everything with new brokers, and print medians")
    add("--dir", type=Path, default=tempfile.gettempdir(), help="keep the data here, on the disk to measure")
    add("--gb", type=positive(float), default=5.0, help="move this much; the run needs about 4.5 times the space")
    add("--throttle", type=positive(float), default=100.0, help="limit the first move to this many MB/s")
    add("--producer-rate", type=positive(int), default=200, help="send this many records a second during the moves")
    add("--seconds", type=positive(float), default=15.0, help="measure the latency without a move for this long")
    add("--partitions", type=positive(int), default=1000, help="drain this many partitions")
    add("--partition-kib", type=positive(int), default=96, help="write this much to each of them first")
    options = parser.parse_args()
    systems = named_systems(options.builds, kafka=options.kafka, writeback_bytes=WRITEBACK_BYTES)
    names = [it.name for it in systems]
    columns: dict[str, dict[str, list[float]]] = {name: {} for name in names}
    started, status = time.monotonic(), 0
    with tempfile.TemporaryDirectory(prefix="tidelog-scaling-", dir=options.dir) as directory:
        for system in (it for nth in range(options.rounds) for it in (reversed(systems) if nth % 2 else systems)):
            try:
                for row, value in measure(system, Path(directory), options):
                    columns[system.name].setdefault(row, []).append(value)
                    print(f"{time.monotonic() - started:4.0f} s  {system.name}: {row}: {value:.2f}", file=sys.stderr)
            except (AssertionError, BenchmarkError, KafkaException, OSError) as error:
                print(f"The measurement of {system.name} failed: {error}", file=sys.stderr)
                status = 1
    medians = {name: {row: statistics.median(it) for row, it in rows.items()} for name, rows in columns.items()}
    print_table("Measurement", medians, (names[0], names[-1]) if len(names) > 1 else None)
    return status
