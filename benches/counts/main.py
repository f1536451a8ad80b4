"""Counts what tidelog builds spend on Produce requests. benches/README.md gives the method."""

import argparse
import contextlib
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from harness.report import print_table

from benches.common import BenchmarkError, measure
from benches.common.arguments import pair, within
from benches.common.client import Producer, Topic
from benches.common.cluster import Cluster, System, named_systems, raise_open_file_limit
from benches.common.protocol import KIB, Batch
from benches.common.usage import produce_requests
from benches.defaults.connections import Connections

from .valgrind import CALLGRIND, DHAT, ValgrindCluster

BATCH_KIB = 16
#: The title of each count, and the name and the size of its unit per GB.
COUNTS = {
    "instructions": ("Instructions", "millions", 1e6),
    "driver": ("Instructions in steps", "millions", 1e6),
    "allocations": ("Allocations", "thousands", 1e3),
    "calls": ("System calls", "thousands", 1e3),
    "copied": ("Bytes copied in user space", "MB", 1e6),
    "device": ("Device bytes", "MB", 1e6),
}
#: A key of `COUNTS`, the count, and the Produce requests and the bytes of values that caused it.
Counts = Iterator[tuple[str, float, int, int]]


@contextlib.contextmanager
def new_topic(cluster: Cluster, options: argparse.Namespace) -> Iterator[Topic]:
    with contextlib.closing(cluster):
        cluster.start()
        topic = Topic(cluster, options.partitions)
        cluster.finish_writes()
        yield topic


@contextlib.contextmanager
def new_load(topic: Topic, options: argparse.Namespace) -> Iterator[Callable[[], None]]:
    """Connects the clients, and yields the function that writes the load."""
    def write_records() -> None:
        connections.run(options.seconds)
        topic.cluster.finish_writes()

    def write_batches() -> None:
        topic.records += producer.run()
        topic.cluster.finish_writes()
        if producer.attempts > 1:
            print(f"Warning: the counts include {producer.attempts - 1} retries of the producer.", file=sys.stderr)

    with contextlib.ExitStack() as stack:
        if options.connections:
            connections = Connections(topic, options.connections, stack)
            yield write_records
        else:
            producer = Producer(topic, Batch(KIB, BATCH_KIB * KIB), options.mb * 1e6)
            yield write_batches


def keep(cluster: Cluster, pattern: str, directory: Path | None) -> None:
    if directory:
        directory.mkdir(parents=True, exist_ok=True)
        for broker in cluster.brokers:
            for file in broker.directory.glob(pattern):
                shutil.copy(file, directory / f"{cluster.system.name}.{broker.node_id}.{file.name}")


def callgrind(system: System, directory: Path, options: argparse.Namespace) -> Counts:
    cluster = ValgrindCluster(system, directory, options.brokers, CALLGRIND)
    with new_topic(cluster, options) as topic, new_load(topic, options) as write:
        requests = produce_requests(cluster)
        records = topic.records
        cluster.monitor("instrumentation", "on")
        write()
        counts = cluster.callgrind_counts()
        keep(cluster, "callgrind.1-*", options.keep)
        topic.verify()
        requests = produce_requests(cluster) - requests
        yield from ((key, count, requests, (topic.records - records) * KIB) for key, count in counts.items())


def dhat(system: System, directory: Path, options: argparse.Namespace) -> Counts:
    """DHAT cannot reset its counts, so those of a run without the load are subtracted."""
    runs = []
    for has_load in False, True:
        cluster = ValgrindCluster(system, directory, options.brokers, DHAT)
        with new_topic(cluster, options) as topic, new_load(topic, options) as write:
            if has_load:
                write()
            topic.verify()
            requests = produce_requests(cluster)
            runs.append((cluster.copied_bytes(), requests, topic.records * KIB))
            keep(cluster, "dhat", options.keep)
    copied, requests, size = (loaded - idle for idle, loaded in zip(*runs))
    yield "copied", copied, requests, size


def device(system: System, directory: Path, options: argparse.Namespace) -> Counts:
    load = measure.Load(options.partitions, BATCH_KIB)
    with new_topic(Cluster(system, directory, options.brokers), options) as topic:
        # The warm-up creates the journal's files, which are filled with zeros before their first use.
        measure.produce(topic, load, options.device_mb * 1e6)
        requests = produce_requests(topic.cluster)
        records = topic.records
        per_byte = measure.produce(topic, load, options.device_mb * 1e6)["device"]
        size = (topic.records - records) * KIB
        yield "device", per_byte * size, produce_requests(topic.cluster) - requests, size


RUNS = {it.__name__: it for it in (callgrind, dhat, device)}


def parse_arguments(parser: argparse.ArgumentParser) -> argparse.Namespace:
    add = parser.add_argument
    add("builds", nargs="+", type=pair, metavar="NAME=EXECUTABLE", help="compare the first build with the second")
    add("--config", type=pair, action="append", default=[], metavar="NAME=KEY=VALUE", help="set a broker setting")
    add("--partitions", type=within(1, 1000), default=100, help="write to this many partitions")
    add("--brokers", type=int, choices=(1, 3), default=1, help="replicate to this many brokers")
    add("--mb", type=within(1, 100_000), default=500, help="write this many MB under valgrind")
    add("--connections", type=within(0, 10_000), default=0,
        help="send single records on this many connections instead, and leave out `device`")
    add("--seconds", type=within(1, 600), default=10, help="send single records for this long")
    add("--device-mb", type=within(1, 100_000), default=1000, help="write this many MB in `device`, twice")
    add("--only", nargs="+", choices=RUNS, default=list(RUNS), help="do only these runs")
    add("--keep", type=Path, metavar="DIR", help="copy the files of callgrind and DHAT to this directory")
    add("--dir", type=Path, default=tempfile.gettempdir(), help="keep the data here, on the disk to measure")
    return parser.parse_args()


def main(parser: argparse.ArgumentParser) -> int:
    options = parse_arguments(parser)
    systems = named_systems(options.builds, options.config)
    if set(options.only) != {"device"} and not (shutil.which("valgrind") and shutil.which("vgdb")):
        raise BenchmarkError("valgrind or its vgdb is not on the PATH; install valgrind, or pass --only device")
    if options.connections:
        options.only = [it for it in options.only if it != "device"]
    raise_open_file_limit()
    per_request: dict[str, dict[str, float]] = {it.name: {} for it in systems}
    per_gb: dict[str, dict[str, float]] = {it.name: {} for it in systems}
    with tempfile.TemporaryDirectory(prefix="tidelog-counts-", dir=options.dir) as directory:
        for system in systems:
            for run in options.only:
                print(f"{system.name}: {run}", file=sys.stderr)
                for key, count, requests, size in RUNS[run](system, Path(directory), options):
                    title, unit, unit_size = COUNTS[key]
                    per_request[system.name] |= {"KiB of values": size / KIB / requests, title: count / requests}
                    per_gb[system.name][f"{title}, {unit}"] = count / unit_size / (size / 1e9)
    ratio = (systems[0].name, systems[1].name) if len(systems) > 1 else None
    print_table("Per Produce request", per_request, ratio)
    print_table("Per GB", per_gb, ratio)
    return 0
