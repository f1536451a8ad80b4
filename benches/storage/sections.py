"""The sections of the benchmark. Each starts new clusters, and puts load on one at a time in alternating order."""

import argparse
import contextlib
import dataclasses
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from benches.common import Figures, disk, measure
from benches.common.client import Topic, delete_topics, produce_latencies
from benches.common.cluster import NULL_SINK, Cluster, System
from benches.common.measure import Load
from benches.common.report import DISK, SINK

RESTARTS, LATENCY_SLICES, IDLE_PERIODS, REPLAYED_PARTITIONS, SEEKS, READ_RANGES = 3, 3, 3, 7, 21, 10
#: The default of five minutes would outlast the load. `--config` overrides this.
RETENTION_CHECK = "log.retention.check.interval.ms=1000"


@dataclasses.dataclass
class Section:
    options: argparse.Namespace
    systems: list[System]
    directory: Path
    stack: contextlib.ExitStack
    #: Stores the figures of a case and a system.
    record: Callable[[str, str, Figures], None]
    clusters: list[Cluster] = dataclasses.field(default_factory=list)

    @property
    def size(self) -> float:
        return float(self.options.gb) * 1e9

    def start(self, brokers: int) -> None:
        for system in [*self.systems, NULL_SINK]:
            cluster = Cluster(system, self.directory, 1 if system.kind == "sink" else brokers)
            self.stack.callback(cluster.close)
            cluster.start()
            self.clusters.append(cluster)
            if system.kind == "kafka":
                # The JVM compiles the request path only after thousands of requests.
                measure.produce(Topic(cluster, brokers), Load(brokers, 1), self.size / 100 / brokers)

    def write(self, case: str, load: Load, size: float, read: bool = False) -> list[Topic]:
        """Measures the disk, and then a load on a new topic of each cluster. Returns the topics that hold data."""
        replicas = max(len(it.ports) for it in self.clusters)
        self.record(case, DISK, disk.raw_rates(self.directory, size * replicas, read))
        topics = []
        for cluster in self.clusters:
            if cluster.system.kind != "sink":
                topics.append(load.create_topic(cluster))
                self.record(case, cluster.system.name, measure.produce(topics[-1], load, size))
            elif not load.consumer:
                self.record(case, SINK, measure.produce(Topic(cluster, load.partitions), load, size))
        self.clusters.reverse()
        return topics

    def first_write(self, partitions: int, size: float) -> list[Topic]:
        load = Load(partitions, 256)
        return self.write(f"{load}, first {size / 1e9:g} GB", load, size)

    def repeat(self, load: Load, size: float) -> None:
        for _ in range(self.options.rounds):
            delete_topics(self.write(str(load), load, size))


def alternate(topics: list[Topic], rounds: int) -> Iterator[tuple[int, str, Topic]]:
    for number in range(rounds):
        for topic in reversed(topics) if number % 2 else topics:
            yield number, topic.cluster.system.name, topic


def one(section: Section) -> None:
    section.start(1)
    delete_topics(section.first_write(6, section.size))
    for load in Load(1), Load(6), Load(1, producers=4), Load(6, producers=4):
        section.repeat(load, section.size)
    for load in Load(1, None), Load(6, None), Load(1, 256), Load(6, 256):
        section.repeat(load, section.size)
    for load in Load(6, 16), Load(6, 16, record_bytes=100):
        section.repeat(load, section.size / 4)
    # This load comes last, because recent reads make tidelog write through the page cache.
    section.repeat(Load(6, consumer=True), section.size / 2)


def three(section: Section) -> None:
    section.start(3)
    delete_topics(section.first_write(6, section.size * 0.4))
    for load in Load(1), Load(6):
        section.repeat(load, section.size * 0.4)


def replay(section: Section) -> None:
    section.start(1)
    for nth, batch_kib in enumerate(section.options.replay_kib):
        load = Load(100, batch_kib)
        case = f"{load}, first {section.options.gb:g} GB" if nth == 0 else str(load)
        topics = section.write(case, load, section.size, read=True)
        for number, name, topic in alternate(topics, REPLAYED_PARTITIONS):
            partition = 1 + number * load.partitions // REPLAYED_PARTITIONS
            section.record(case, name, measure.cold_read(topic, [partition], [measure.older_offsets(topic)]))
        if batch_kib == 16:
            for _, name, topic in alternate(topics, section.options.rounds):
                figures = measure.cold_read(topic, topic.partitions, [measure.older_offsets(topic)])
                section.record(f"{case}, all read at once", name, figures)
        delete_topics(topics)


def lag(section: Section) -> None:
    """Only tidelog caches batches itself. The idle partitions have filled that cache before."""
    section.systems = [it for it in section.systems if it.kind == "tidelog"]
    section.start(1)
    for topic in section.write("1,000 idle partitions", Load(1000, 16), section.size / 10):
        for _ in range(section.options.rounds):
            figures = measure.lagging_read(Topic(topic.cluster, 1), section.options.seconds)
            section.record("100 ms behind, beside 1,000 idle partitions", topic.cluster.system.name, figures)


def latency(section: Section) -> None:
    """Measures latency before and after a bulk load, then idle cost, then restarts."""
    section.start(1)
    seconds = section.options.seconds
    topics = [Topic(it, 1) for it in section.clusters if it.system.kind != "sink"]

    def measure_latency(case: str) -> None:
        section.record(case, DISK, measure.percentiles(disk.raw_latencies(section.directory)))
        for _, name, topic in alternate(topics, LATENCY_SLICES):
            section.record(case, name, measure.percentiles(produce_latencies(topic, 1000, seconds)))

    for topic in topics:
        produce_latencies(topic, 1000, seconds)  # Warm-up.
    measure_latency("1,000 records/s, new broker")
    filled = section.first_write(1, section.size)
    measure_latency("1,000 records/s, after a bulk load")

    clusters = [Topic(it.cluster, 100).cluster for it in topics]
    time.sleep(seconds)
    # The first period can include the checkpoints that follow the load.
    for _ in range(IDLE_PERIODS):
        before, started = [it.cpu_seconds() for it in clusters], time.monotonic()
        time.sleep(5 * seconds)
        for cluster, cpu in zip(clusters, before):
            share = (cluster.cpu_seconds() - cpu) / (time.monotonic() - started)
            figures = {"idle": share * 100, "memory": cluster.memory_mib()}
            section.record("102 idle partitions", cluster.system.name, figures)

    for number, name, topic in alternate(filled, RESTARTS):
        # Kafka restarts only once, because it takes many seconds.
        if number == 0 or topic.cluster.system.kind == "tidelog":
            section.record("Killed after a bulk load", name, measure.crash(topic, section.size / 5, cold=False))


def scale(section: Section) -> None:
    """Grows one partition to ten times its size. The systems run one after another, to need less space."""
    small, before_crash = 2 * section.size, section.size / 10
    for system in section.systems:
        with contextlib.closing(Cluster(system, section.directory, 1)) as cluster:
            cluster.start()
            topic = Topic(cluster, 1)
            for size in small, 10 * small:
                if topic.records:
                    measure.restart(topic, cold=True)  # Both sizes are written by a new process.
                case, missing = f"{size / 1e9:g} GB", size - topic.records * 1024 - RESTARTS * before_crash
                section.record(case, DISK, disk.raw_rates(section.directory, section.size, read=True))
                figures = measure.produce(topic, Load(1), missing)
                section.record(case, system.name, figures | {"memory": cluster.memory_mib()})
                for _ in range(RESTARTS):
                    section.record(case, system.name, measure.crash(topic, before_crash, cold=True))
                step = topic.records // SEEKS
                section.record(case, system.name, measure.cold_seeks(topic, range(step // 2, topic.records, step)))
                step = topic.records // READ_RANGES
                ranges = [range(it * step, it * step + int(step * small / size)) for it in range(READ_RANGES)]
                figures = measure.cold_read(topic, [0], ranges)
                section.record(case, system.name, figures | {"memory_read": cluster.memory_mib()})


def custom(section: Section) -> None:
    options = section.options
    if options.retention_mib:
        section.systems = [dataclasses.replace(it, settings=(RETENTION_CHECK, *it.settings)) for it in section.systems]
    section.start(options.brokers)
    for cluster in section.clusters:
        print(f"Process ids of {cluster.system.name}:", *cluster.pids, flush=True)
    load = Load(options.partitions, options.batch_kib, options.record_bytes, options.producers, options.consumer)
    if options.librdkafka:
        load = Load(options.partitions, None)
    section.repeat(dataclasses.replace(load, retention_bytes=options.retention_mib << 20), section.size)


SECTIONS = {it.__name__: it for it in (one, three, replay, lag, latency, scale, custom)}
