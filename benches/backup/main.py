"""Measures backups and restores, beside a period without a backup and a move. benches/README.md gives the method."""

import argparse
import contextlib
import dataclasses
import functools
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import harness
from confluent_kafka import KafkaException
from harness.report import positive, print_table

from benches.common import BenchmarkError, disk
from benches.common.admin import await_assignment, reassign
from benches.common.client import Producer, Topic
from benches.common.cluster import Cluster, System, named_systems, raise_open_file_limit, running
from benches.common.protocol import KIB, MIB, Batch
from benches.scaling.latency import SteadyProducer
from benches.tiered.main import loopback_bytes

SECTIONS = ("cut", "copy", "large")
#: The partitions that `scaling` moves. With so few, the cost of each partition does not decide a rate.
FEW_PARTITIONS = 6
NEW_SHARE = 0.01
#: How long one command may take, in seconds.
COMMAND_TIMEOUT = 3600
SMOKE_SIZES = {"gb": 0.05, "large_gb": 0.1, "partitions": 50, "cuts": 2, "seconds": 1.0}
#: A row of the table, and its value.
Figures = Iterator[tuple[str, float]]


@dataclasses.dataclass(frozen=True)
class Cost:
    """What one command has used. The time includes a sync of the file system."""

    seconds: float
    peak_memory_mb: float
    network_bytes: int
    disk_read_bytes: int
    stored_bytes: int


def cold_command(cluster: Cluster, store: Path, *arguments: object) -> Cost:
    """Runs `tidelog backup` after evicting the files of the cluster and the store from the page cache."""
    disk.evict(cluster.directory)
    disk.evict(store)
    stored = disk.stored_bytes(store)
    read = cluster.counter("io", "read_bytes")
    with tempfile.NamedTemporaryFile("r") as usage:
        # The peak memory that wait4(2) reports for a direct child is at least that of this process.
        timer = ["time", "--format=%M %I", f"--output={usage.name}"]
        network = loopback_bytes()
        started = time.monotonic()
        harness.run(*timer, cluster.system.path, "backup", *arguments, "--store", store, timeout=COMMAND_TIMEOUT)
        disk.sync(store)
        seconds = time.monotonic() - started
        network = loopback_bytes() - network
        peak_kib, read_blocks = map(int, usage.read().split())
    return Cost(
        seconds=seconds,
        peak_memory_mb=peak_kib * KIB / 1e6,
        network_bytes=network,
        disk_read_bytes=cluster.counter("io", "read_bytes") - read + 512 * read_blocks,
        stored_bytes=disk.stored_bytes(store) - stored,
    )


def cut(system: System, store: Path, options: argparse.Namespace) -> Figures:
    """Alternates between a period with a backup, and an equally long one without."""
    with running(system, store.parent, 3) as cluster:
        topic = Topic(cluster, options.partitions)
        producer = SteadyProducer(topic, options.producer_rate)
        with producer.running():  # A warm-up.
            time.sleep(options.seconds)
        during, without = [], []
        for _ in range(options.cuts):
            started = time.monotonic()
            with producer.running() as latencies:
                # Writes must be in flight when the cut begins.
                time.sleep(options.seconds / 4)
                cluster.brokers[0].cli("backup", "create", "--store", store)
                time.sleep(max(0, started + options.seconds - time.monotonic()))
                seconds = time.monotonic() - started
            during.append(max(latencies))
            with producer.running() as latencies:
                time.sleep(seconds)
            without.append(max(latencies))
        topic.verify()
    for name, waits in ("With a backup", during), ("Without a backup", without):
        yield f"{name}: longest wait in the median period, ms", statistics.median(waits)
        yield f"{name}: longest wait in any period, ms", max(waits)


def write(topic: Topic, size: float) -> int:
    """Divides about `size` bytes of values equally among the partitions. Returns the number of records."""
    batch = Batch(KIB, max(KIB, min(MIB, int(size / len(topic.partitions)))))
    records = Producer(topic, batch, size).run()
    topic.records += records
    topic.cluster.finish_writes()
    return records


def move_seconds(topic: Topic) -> float:
    """Adds a replica on broker 2. Like a backup, that copies the data once, and changes no leader."""
    assignment = [[1, 2]] * len(topic.partitions)
    disk.evict(topic.cluster.directory)
    started = time.monotonic()
    reassign(topic, assignment)
    await_assignment(topic, assignment)
    disk.sync(topic.cluster.directory)
    return time.monotonic() - started


def copy(system: System, store: Path, partitions: int, gb: float, with_move: bool) -> Figures:
    with running(system, store.parent, 2) as cluster:
        topic = Topic(cluster, partitions, [[1]] * partitions)
        create = functools.partial(cold_command, cluster, store, "create", "-b", cluster.brokers[0].address)
        records = write(topic, gb * 1e9)
        first = create()
        create_rate = records * KIB / 1e6 / first.seconds
        yield "Create, MB/s", create_rate
        yield "Create: peak memory, MB", first.peak_memory_mb

        yield "Second backup: new records, %", 100 * write(topic, records * KIB * NEW_SHARE) / records
        second = create()
        yield "Second backup: read from brokers, % of the first", 100 * second.network_bytes / first.network_bytes
        if first.disk_read_bytes:  # A file system in memory has no such reads.
            yield "Second backup: read from disk, % of the first", 100 * second.disk_read_bytes / first.disk_read_bytes
        yield "Second backup: written, % of the first", 100 * second.stored_bytes / first.stored_bytes
        yield "Second backup: peak memory, MB", second.peak_memory_mb

        megabytes = topic.records * KIB / 1e6
        move_rate = megabytes / move_seconds(topic) if with_move else None

    # The original is deleted by now, so the disk never holds more than one cluster.
    with contextlib.closing(Cluster(system, store.parent, 1)) as restored:
        data = restored.brokers[0].directory / "data"
        restore = cold_command(restored, store, "restore", "--nodes=1", "--node-id=1", "--data-dir", data)
        restored.start()
        topic.cluster = restored
        topic.verify()
    restore_rate = megabytes / restore.seconds
    yield "Restore, MB/s", restore_rate
    yield "Restore: peak memory, MB", restore.peak_memory_mb
    if move_rate:
        yield "Move, MB/s", move_rate
        yield "Create / move", create_rate / move_rate
        yield "Restore / move", restore_rate / move_rate


def loads(system: System, options: argparse.Namespace) -> dict[str, Callable[[Path], Figures]]:
    """Returns the columns of the table. Each is measured with an empty store."""
    columns: dict[str, Callable[[Path], Figures]] = {}
    if "cut" in options.only:
        columns[f"Three brokers, {options.partitions:,} partitions"] = functools.partial(cut, system, options=options)
    for section, gb, partitions in [("copy", options.gb, FEW_PARTITIONS), ("copy", options.gb, options.partitions),
                                    ("large", options.large_gb, options.partitions)]:
        if section in options.only:
            measure = functools.partial(copy, system, partitions=partitions, gb=gb, with_move=section == "copy")
            columns.setdefault(f"{gb:g} GB, {partitions:,} partitions", measure)
    return columns


def parse_arguments(parser: argparse.ArgumentParser) -> argparse.Namespace:
    add = parser.add_argument
    add("tidelog", help="the executable to measure")
    add("--only", choices=SECTIONS, nargs="+", default=list(SECTIONS), help="run these sections")
    add("--rounds", type=positive(int), default=1, help="repeat everything with new brokers, and print medians")
    add("--dir", type=Path, default=tempfile.gettempdir(), help="keep the data here, on the disk to measure")
    add("--partitions", type=positive(int), default=1000, help="back up this many partitions")
    add("--gb", type=positive(float), default=2.0, help="back up, move and restore this much in `copy`")
    add("--large-gb", type=positive(float), default=20.0, help="back up and restore this much in `large`")
    add("--cuts", type=positive(int), default=3, help="create this many backups in `cut`")
    add("--seconds", type=positive(float), default=5.0, help="let each period of `cut` last at least this long")
    add("--producer-rate", type=positive(int), default=200, help="send this many records a second in `cut`")
    add("--smoke", action="store_true", help="only check the benchmark, with tiny sizes and any build; print no table")
    if parser.parse_args().smoke:
        parser.set_defaults(**SMOKE_SIZES)
    options = parser.parse_args()
    if not shutil.which("time"):
        parser.error("cannot measure the peak memory without GNU time: install the package `time`")
    # A broker and the store each have the data, and so has the target of a move. The rest is for the journals.
    needed_gb = max(3.1 * options.gb * ("copy" in options.only), 2.1 * options.large_gb * ("large" in options.only)) + 3
    if shutil.disk_usage(options.dir).free < needed_gb * 1e9:
        parser.error(f"{options.dir} needs {needed_gb:.0f} GB of free space: lower --large-gb or --gb, or change --dir")
    return options


def main(parser: argparse.ArgumentParser) -> int:
    options = parse_arguments(parser)
    harness.Broker.is_measured = not options.smoke
    raise_open_file_limit()
    [system] = named_systems([("tidelog", options.tidelog)])
    values: dict[str, dict[str, list[float]]] = {}
    started, status = time.monotonic(), 0
    for name, measure in list(loads(system, options).items()) * options.rounds:
        with tempfile.TemporaryDirectory(prefix="tidelog-backup-", dir=options.dir.absolute()) as directory:
            store = Path(directory, "store")
            store.mkdir()
            try:
                for row, value in measure(store):
                    values.setdefault(name, {}).setdefault(row, []).append(value)
                    print(f"{time.monotonic() - started:4.0f} s  {name}: {row}: {value:.2f}", file=sys.stderr)
            except (AssertionError, BenchmarkError, KafkaException, OSError) as error:
                print(f"The measurement with {name} failed: {error}", file=sys.stderr)
                status = 1
    if not options.smoke:
        columns = {name: {row: statistics.median(it) for row, it in rows.items()} for name, rows in values.items()}
        print_table("Measurement", columns)
    return status
