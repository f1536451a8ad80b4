"""Runs the word count example of Kafka Streams against brokers that compact their logs all the time."""

import collections
import json
import operator
import random
import shutil
import time
from collections.abc import Callable, Sequence

from harness import TIDELOG, TIMEOUT, Cluster, Server, attempt, jars, java, write_properties

INPUT = "streams-plaintext-input"
OUTPUT = "streams-wordcount-output"
WORDS = ["ebb", "flow", "moon", "sand", "salt", "wave", "wind"]

Counts = collections.Counter[str]


class WordCount(Server):
    """The application. It rebuilds a lost state from its changelog topic."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        self.cluster = cluster
        self.written = Counts()

    def command(self) -> Sequence[object]:
        properties = write_properties(self.directory / "streams.properties", {
            "bootstrap.servers": self.cluster.bootstrap,
            "state.dir": self.directory / "state",
            "commit.interval.ms": 300,
            "replication.factor": 3,
            "session.timeout.ms": 6000,
            "heartbeat.interval.ms": 1000,
        })
        return [*java(jars("tools.xml")), "org.apache.kafka.streams.examples.wordcount.WordCountDemo", properties]

    def is_ready(self) -> bool:
        return True

    def lose_state(self) -> None:
        shutil.rmtree(self.directory / "state")

    def write(self) -> None:
        lines = [random.choices(WORDS, k=5) for _ in range(200)]
        self.written.update(word for line in lines for word in line)
        self.cluster.cli("produce", INPUT, stdin="".join(" ".join(line) + "\n" for line in lines))

    def counts(self) -> Counts:
        table = attempt(TIDELOG, "consume", OUTPUT, "--table", "--json", "--bootstrap-server", self.cluster.bootstrap)
        counts = Counts()
        for row in map(json.loads, table.stdout.splitlines()):
            value = row["value"]
            data = bytes.fromhex(value["hex"]) if isinstance(value, dict) else value.encode()
            counts[row["key"]] = int.from_bytes(data)
        return counts

    def await_counts(self, compare: Callable[[Counts, Counts], bool]) -> None:
        """Waits until `compare` accepts the counted and the written words."""
        deadline = time.monotonic() + TIMEOUT
        while not compare(counts := self.counts(), self.written):
            self.assert_running()
            assert time.monotonic() < deadline, f"written: {self.written}, counted: {counts}"
            time.sleep(0.5)


def assert_changelog_is_compacted(cluster: Cluster) -> None:
    topics = [json.loads(line)["topic"] for line in cluster.cli("topic", "list", "--json").splitlines()]
    (changelog,) = (name for name in topics if name.endswith("-changelog"))
    offsets = cluster.cli("consume", changelog, "--from-beginning", "--exit-at-end", "--format", r"%o\n").split()
    assert len(offsets) < int(offsets[-1]) + 1


def test_counts_are_exact_after_stops_and_lose_no_word_after_kills(compacting_cluster: Cluster) -> None:
    cluster = compacting_cluster
    for topic in (INPUT, OUTPUT):
        cluster.cli("topic", "create", topic, "--partitions", 1, "--replication-factor", 3)
    with WordCount(cluster) as application:
        application.write()
        application.await_counts(operator.eq)
        for _ in range(2):
            application.stop()
            application.lose_state()
            application.write()
            application.start()
            application.write()
            application.await_counts(operator.eq)
        for node in cluster.brokers:
            application.write()
            application.kill()
            application.lose_state()
            node.kill()
            application.write()
            application.start()
            # Words that were not committed are counted again.
            application.await_counts(operator.ge)
            node.start()
        assert_changelog_is_compacted(cluster)
