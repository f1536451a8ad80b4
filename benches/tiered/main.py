"""Measures tiered storage, in tidelog and in Apache Kafka. benches/README.md gives the method."""

import argparse
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import harness
from confluent_kafka import KafkaException
from harness.report import positive, print_table
from harness.wire import batches

from benches.common import BenchmarkError
from benches.common.admin import await_assignment, reassign
from benches.common.client import Producer, Topic
from benches.common.cluster import System, running
from benches.common.protocol import KIB, MIB, TIMEOUT, Batch, retry

from .tiers import (
    ALL_REMOTE,
    EARLIEST_LOCAL,
    LATEST_TIERED,
    Store,
    await_offsets,
    configure,
    restart,
    tier_offsets,
    tiered,
)

PREVIOUS = "previous"
SEEKS = 5
SMOKE_SIZES = {"gb": 0.02, "rounds": 1, "partitions": 5, "partition_mib": 2, "segments": [20], "segment_mib": 2,
               "move_gb": 0.04, "move_local_gb": 0.01}
#: A row of the table, and its value.
Figures = Iterator[tuple[str, float]]


class DistinctBatch(Batch):
    """Differs between partitions, because tidelog downloads segments with the same content only once."""

    def encode(self, partition: int, producer_id: int, number: int) -> list[bytes]:
        # The last byte is the number of the last record's headers.
        self.records = self.records[:-5] + partition.to_bytes(4, "big") + self.records[-1:]
        return super().encode(partition, producer_id, number)


def fill(topic: Topic, batch: Batch, size: float, segment_bytes: int) -> None:
    """Writes records, and waits until only the store has them."""
    configure(topic, {**ALL_REMOTE, "segment.bytes": segment_bytes})
    topic.records = Producer(topic, batch, size).run()
    await_offsets(topic, EARLIEST_LOCAL, topic.records)


def delays(system: System, store: Store, options: argparse.Namespace) -> Iterator[str]:
    """Sets each delay that the system's store can have, and yields its label."""
    for milliseconds in dict.fromkeys([options.delay_ms, 0] if system.kind == "tidelog" else [0]):
        store.set_delay(milliseconds / 1000)
        yield f"{milliseconds:g} ms delay"


def produce(system: System, directory: Path, options: argparse.Namespace) -> Figures:
    with running(system, directory) as cluster:
        Producer(Topic(cluster, 6), Batch(KIB, MIB), options.gb * 1e8).run()  # A warm-up.
        topic = Topic(cluster, 6)
        cluster.finish_writes()
        cpu, started = cluster.cpu_seconds(), time.monotonic()
        megabytes = Producer(topic, Batch(KIB, MIB), options.gb * 1e9).run() * KIB / 1e6
        yield "Producing with tiering off, MB/s", megabytes / (time.monotonic() - started)
        cluster.finish_writes()
        yield "Producing with tiering off: broker CPU, s/GB", (cluster.cpu_seconds() - cpu) / megabytes * 1000


def upload(system: System, directory: Path, options: argparse.Namespace) -> Figures:
    with tiered(system, directory) as (cluster, store):
        topic = Topic(cluster, 1)
        configure(topic, {"segment.bytes": options.segment_mib * MIB})
        topic.records = Producer(topic, Batch(KIB, MIB), options.gb * 1e9).run()
        cluster.finish_writes()
        store.set_delay(options.delay_ms / 1000)
        cpu, started = cluster.cpu_seconds(), time.monotonic()
        configure(topic, ALL_REMOTE)
        await_offsets(topic, LATEST_TIERED, topic.records - 1)
        megabytes = topic.records * KIB / 1e6
        yield "Uploading: broker CPU, s/GB", (cluster.cpu_seconds() - cpu) / megabytes * 1000
        yield "Uploading one partition, MB/s", megabytes / (time.monotonic() - started)


def consume(topic: Topic) -> tuple[float, float]:
    """Reads the topic as Kafka's Java consumer does. Returns the MB/s, and the longest wait of a partition."""
    end = topic.records // len(topic.partitions)
    offsets, started = dict.fromkeys(topic.partitions, 0), time.monotonic()
    served, longest = dict.fromkeys(topic.partitions, started), 0.0
    with topic.cluster.connect() as connection:
        while offsets:
            for partition, data in retry(lambda: connection.fetch(topic.name, offsets)).items():
                for found, _ in batches(data):
                    # A partition that has returned records moves to the end of the next request.
                    if (offset := offsets.pop(partition)) != found.start:
                        raise BenchmarkError(f"expected offset {offset}, but received {found}")
                    if found.stop < end:
                        offsets[partition] = found.stop
                    longest = max(longest, time.monotonic() - served[partition])
                    served[partition] = time.monotonic()
            if time.monotonic() > max(served.values()) + TIMEOUT:
                raise BenchmarkError(f"{len(offsets)} partitions return no records")
    return topic.records * KIB / 1e6 / (time.monotonic() - started), longest


def cold_reads(name: str, topic: Topic, store: Store, options: argparse.Namespace) -> Figures:
    for delay in delays(topic.cluster.system, store, options):
        restart(topic)
        _, before = store.downloads()
        rate, longest = consume(topic)
        yield f"{name}, {delay}: MB/s", rate
        yield f"{name}, {delay}: longest wait of a partition, s", longest
        if downloaded := store.settled_downloads()[1] - before:
            yield f"{name}, {delay}: bytes downloaded per byte", downloaded / (topic.records * KIB)


def read(system: System, directory: Path, options: argparse.Namespace) -> Figures:
    with tiered(system, directory) as (cluster, store):
        topic = Topic(cluster, 1)
        fill(topic, Batch(KIB, options.batch_kib * KIB), options.gb * 1e9, options.segment_mib * MIB)
        yield from cold_reads("Reading one partition", topic, store, options)
        for delay in delays(system, store, options) if system.kind == "tidelog" else ():
            yield f"Reading its objects directly, {delay}: MB/s", store.read_directly()


def read_many(system: System, directory: Path, options: argparse.Namespace) -> Figures:
    with tiered(system, directory) as (cluster, store):
        topic = Topic(cluster, options.partitions)
        size = options.partitions * options.partition_mib * MIB
        fill(topic, DistinctBatch(KIB, options.batch_kib * KIB), size, options.segment_mib * MIB)
        yield from cold_reads(f"Reading {options.partitions:,} partitions", topic, store, options)


def write_segments(topic: Topic, count: int) -> None:
    """Gives each record a segment of its own, and waits until only the store has them."""
    configure(topic, {**ALL_REMOTE, "segment.ms": 1})
    batch = Batch(KIB, KIB)
    with topic.cluster.connect() as connection:
        producer_id = retry(connection.init_producer_id)
        for number in range(count):
            time.sleep(0.002)
            connection.send_produce(topic.name, [batch.encode(0, producer_id, number)])
            connection.receive_produce()
    topic.records = count
    await_offsets(topic, EARLIEST_LOCAL, count)


def seeks(name: str, topic: Topic, store: Store) -> Figures:
    """Each seek follows a restart. One by time includes the fetch of the record that it has found."""
    results: dict[str, list[tuple[float, int]]] = {"offset": [], "time": []}
    for nth in range(SEEKS):
        offset, timestamp = topic.records * (2 * nth + 1) // (2 * SEEKS), 0
        for kind, result in results.items():
            restart(topic)
            (before, _), started = store.downloads(), time.monotonic()
            with topic.cluster.connect() as connection:
                if kind == "time" and connection.list_offset(topic.name, 0, timestamp)[0] != offset:
                    raise BenchmarkError(f"the search for time {timestamp} did not find offset {offset}")
                while not (found := list(batches(connection.fetch(topic.name, {0: offset})[0]))):
                    if time.monotonic() > started + TIMEOUT:
                        raise BenchmarkError(f"the broker does not return offset {offset}")
                result.append((time.monotonic() - started, store.settled_downloads()[0] - before))
                timestamp = found[0][1]
    for kind, result in results.items():
        yield f"{name}: cold seek by {kind}, ms", 1000 * statistics.median(seconds for seconds, _ in result)
        yield f"{name}: cold seek by {kind}, requests", max(requests for _, requests in result)


def segments(system: System, directory: Path, options: argparse.Namespace) -> Figures:
    for count in options.segments:
        with tiered(system, directory) as (cluster, store):
            name, topic = f"{count:,} remote segments", Topic(cluster, 1)
            restart(topic)
            time.sleep(2)
            empty = cluster.memory_mib()
            write_segments(topic, count)
            store.set_delay(options.delay_ms / 1000)
            # After a clean stop, no journal has to be replayed.
            cluster.brokers[0].stop()
            (before, _), started = store.downloads(), time.monotonic()
            restart(topic)
            yield f"{name}: start, s", time.monotonic() - started
            time.sleep(2)
            yield f"{name}: downloads at the start", store.downloads()[0] - before
            yield f"{name}: more memory than without any, MB", (cluster.memory_mib() - empty) * MIB / 1e6
            yield from seeks(name, topic, store)


def loopback_bytes() -> int:
    return int(Path("/sys/class/net/lo/statistics/rx_bytes").read_text())


def move(system: System, directory: Path, options: argparse.Namespace) -> Figures:
    with tiered(system, directory, 2) as (cluster, store):
        topic, local = Topic(cluster, 1, [[1]]), options.move_local_gb * 1e9
        # The local retention is exceeded by up to one segment.
        segment = max(2 * MIB, int(local / 20))
        limits = {"local.retention.ms": -2, "local.retention.bytes": int(local), "segment.bytes": segment}
        configure(topic, {**ALL_REMOTE, **limits})
        topic.records = Producer(topic, Batch(KIB, MIB), options.move_gb * 1e9).run()
        await_offsets(topic, EARLIEST_LOCAL, topic.records - (local + segment) / KIB)
        cluster.finish_writes()
        store.set_delay(options.delay_ms / 1000)
        kept = (topic.records - tier_offsets(topic, EARLIEST_LOCAL)) * KIB
        before, started = loopback_bytes(), time.monotonic()
        reassign(topic, [[2]])
        name = f"Moving {options.move_gb:g} GB"
        yield f"{name}, s", await_assignment(topic, [[2]]) - started
        yield f"{name}: MB copied", (loopback_bytes() - before) / 1e6
        yield f"{name}: MB that were local", kept / 1e6
        topic.verify()


SECTIONS = {"produce": produce, "upload": upload, "read": read, "read-many": read_many, "segments": segments,
            "move": move}


def parse_arguments(parser: argparse.ArgumentParser) -> argparse.Namespace:
    add = parser.add_argument
    add("tidelog", type=Path, help="the executable to measure")
    add("--previous", type=Path, metavar="FILE", help="also run the section `produce` with this older executable")
    add("--kafka", type=Path, metavar="DIR", help="also measure Apache Kafka, from the jars in this directory")
    add("--only", choices=SECTIONS, nargs="+", default=list(SECTIONS), help="run these sections")
    add("--dir", type=Path, default=tempfile.gettempdir(), help="keep the data here, on the disk to measure")
    add("--delay-ms", type=float, default=50.0, help="add this to each request to tidelog's store")
    add("--gb", type=positive(float), default=1.0, help="produce, upload and read this much")
    add("--rounds", type=positive(int), default=3, help="take the median of this many runs of `produce`")
    add("--segment-mib", type=positive(int), default=128, help="upload and read segments of this size")
    add("--batch-kib", type=positive(int), default=256, help="read batches of this size")
    add("--partitions", type=positive(int), default=500, help="read this many partitions at once")
    add("--partition-mib", type=positive(int), default=4, help="write this much to each of them")
    add("--segments", type=positive(int), nargs="+", default=[100, 5000], help="start and seek with so many segments")
    add("--move-gb", type=positive(float), default=3.0, help="move a partition of this size")
    add("--move-local-gb", type=positive(float), default=0.15, help="keep this much of it on the disk")
    add("--smoke", action="store_true", help="only check the benchmark, with tiny sizes and any build; print no table")
    if parser.parse_args().smoke:
        parser.set_defaults(**SMOKE_SIZES)
    options = parser.parse_args()
    if missing := [it for it in (options.tidelog, options.previous, options.kafka) if it and not it.exists()]:
        parser.error(f"{missing[0]} does not exist")
    if options.kafka and not any(options.kafka.glob("kafka-storage-*-test.jar")):
        parser.error(f"{options.kafka} lacks the test jar of kafka-storage")
    if options.delay_ms < 0 or options.move_local_gb >= options.move_gb:
        parser.error("--delay-ms must not be negative, and --move-local-gb must be below --move-gb")
    return options


def main(parser: argparse.ArgumentParser) -> int:
    options = parse_arguments(parser)
    harness.Broker.is_measured = not options.smoke
    systems = [System("tidelog", "tidelog", options.tidelog.absolute())]
    systems += [System(PREVIOUS, "tidelog", options.previous.absolute())] if options.previous else []
    systems += [System("Kafka", "kafka", options.kafka)] if options.kafka else []
    # Kafka would be restarted twenty times for `segments`, and its store counts no requests.
    left_out = {PREVIOUS: set(SECTIONS) - {"produce"}, "Kafka": {"segments"}}
    values: dict[str, dict[str, list[float]]] = {system.name: {} for system in systems}
    started, status = time.monotonic(), 0
    runs = [(name, it) for name in options.only for it in systems * (options.rounds if name == "produce" else 1)]
    with tempfile.TemporaryDirectory(prefix="tidelog-tiered-", dir=options.dir) as directory:
        for name, system in (it for it in runs if it[0] not in left_out.get(it[1].name, ())):
            try:
                for row, value in SECTIONS[name](system, Path(directory), options):
                    values[system.name].setdefault(row, []).append(value)
                    print(f"{time.monotonic() - started:4.0f} s  {system.name}: {row}: {value:.2f}", file=sys.stderr)
            except (AssertionError, BenchmarkError, KafkaException, OSError) as error:
                print(f"The section {name} failed for {system.name}: {error}", file=sys.stderr)
                status = 1
    if not options.smoke:
        columns = {name: {row: statistics.median(it) for row, it in rows.items()} for name, rows in values.items()}
        print_table("Measurement", columns, ("tidelog", "Kafka") if options.kafka else None)
    return status
