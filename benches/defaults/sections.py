"""The sections of the benchmark. Those with the same number of brokers share their clusters."""

import argparse
import dataclasses
import functools
import statistics
from collections.abc import Callable, Iterator

from benches.common import Figures, measure
from benches.common.client import Topic, delete_topics
from benches.common.cluster import Cluster
from benches.common.measure import Load
from benches.common.report import KAFKA, Results, number, select
from benches.common.usage import wait_until_idle

from .connections import single_records
from .follow import FOLLOWED_PARTITIONS, follow_topic
from .java_clients import JavaClients

#: The partitions of every load that does not vary them.
PARTITIONS = 6
REPLAYED_PARTITIONS = (1, 3, 5)
#: The share of a size that is written, by the number of brokers. Slower loads are smaller, to take about as long.
SHARE_BY_BROKERS = {1: 1.0, 3: 0.4}
SHARE_OF_ONE_PARTITION = 0.4
#: The CPU seconds per GB below which Kafka's JIT compiler counts as settled.
SETTLED_JIT = 0.3


@dataclasses.dataclass
class Section:
    name: str
    options: argparse.Namespace
    java: JavaClients
    #: All running clusters, including those that this section does not measure.
    running: list[Cluster]
    clusters: list[Cluster]
    results: Results
    #: Stores the figures of a section, a case and a system.
    record: Callable[[str, str, str, Figures], None]

    def turns(self) -> Iterator[Cluster]:
        """Yields each cluster when all are idle. The next call has the opposite order."""
        for cluster in self.clusters:
            wait_until_idle(self.running)
            yield cluster
        self.clusters.reverse()

    def round(self, case: str, partitions: int, load: Callable[[Topic], Figures]) -> list[Topic]:
        """Puts a load on a new topic of each cluster."""
        topics = {cluster: Topic(cluster, partitions) for cluster in self.clusters}
        for cluster in self.turns():
            self.record(self.name, case, cluster.system.name, load(topics[cluster]))
        return list(topics.values())

    def repeat(self, case: str, partitions: int, load: Callable[[Topic], Figures]) -> None:
        for _ in range(self.options.rounds):
            delete_topics(self.round(case, partitions, load))


def warm_up(java: JavaClients, cluster: Cluster, gb: float) -> Topic:
    """Makes tidelog create its journal files."""
    topic = Topic(cluster, PARTITIONS)
    java.produce(topic, gb * 1e9 * SHARE_BY_BROKERS[len(cluster.ports)])
    return topic


def settle_jit(java: JavaClients, cluster: Cluster, gb: float, rounds_max: int) -> Iterator[str]:
    """Repeats Kafka's warm-up until its JIT compiler has settled. Yields a line for each round, and the outcome."""
    for nth in range(1, rounds_max + 1):
        topics = [Topic(cluster, it) for it in (PARTITIONS, 100)]
        jit = statistics.mean(java.produce(it, gb * 1e9 * SHARE_BY_BROKERS[len(cluster.ports)])["jit"] for it in topics)
        # Each broker compiles the same code.
        jit /= len(cluster.ports)
        delete_topics(topics)
        yield f"warm-up {nth}: the JIT compiler used {number(jit)} s/GB per broker"
        if jit < SETTLED_JIT:
            yield f"the JIT compiler has settled in round {nth}"
            return
    yield f"the JIT compiler has not settled by round {rounds_max}; raise --warm-up-rounds"


def throughput(section: Section, brokers: int, default_partitions: list[int]) -> None:
    for partitions in section.options.partitions or default_partitions:
        size = section.options.gb * 1e9 * SHARE_BY_BROKERS[brokers] * (SHARE_OF_ONE_PARTITION if partitions == 1 else 1)
        case = f"{partitions} partition{'s' * (partitions > 1)}"
        section.repeat(case, partitions, functools.partial(section.java.produce, size=size))


def one(section: Section) -> None:
    throughput(section, 1, [1, PARTITIONS, 100, 1000])


def three(section: Section) -> None:
    throughput(section, 3, [1, PARTITIONS, 100])


def connections(section: Section) -> None:
    count = section.options.connections
    load = functools.partial(single_records, count=count, seconds=section.options.seconds / 2)
    section.repeat(f"{count:,} connections", PARTITIONS, load)


def follow(section: Section) -> None:
    load = functools.partial(follow_topic, java=section.java, seconds=section.options.seconds)
    section.repeat(f"{FOLLOWED_PARTITIONS:,} partitions", FOLLOWED_PARTITIONS, load)


def replay(section: Section) -> None:
    """All writes come first, because recent reads make tidelog write through the page cache."""
    load = Load(PARTITIONS, 16)

    def write(topic: Topic) -> Figures:
        figures = measure.produce(topic, load, section.options.gb * 1e9)
        return {"rate": figures["acknowledged"], "cpu": figures["cpu"], "device": figures["device"]}

    rounds = [section.round(str(load), PARTITIONS, write) for _ in range(section.options.rounds)]
    for topics in rounds:
        by_cluster = {topic.cluster: topic for topic in topics}
        for partition in REPLAYED_PARTITIONS:
            for cluster in section.turns():
                topic = by_cluster[cluster]
                figures = measure.cold_read(topic, [partition], [measure.older_offsets(topic)])
                section.record(section.name, str(load), cluster.system.name, figures)
    delete_topics([topic for topics in rounds for topic in topics])


def latency(section: Section) -> None:
    rate = section.options.rate
    if not rate:
        rows = select(section.results, "three", "rate").values()
        rate = max(statistics.median(row[KAFKA]) for row in rows) / 2
    load = functools.partial(section.java.latency, megabytes_per_second=rate, seconds=section.options.seconds)
    section.repeat(f"{number(rate)} MB/s", PARTITIONS, load)


#: The sections in the order in which they run, by their number of brokers. Those that read come last.
GROUPS = {
    1: {it.__name__: it for it in (one, connections, follow, replay)},
    3: {it.__name__: it for it in (three, latency)},
}
