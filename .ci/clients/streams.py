"""Apache Kafka's own example of Kafka Streams, which counts words, unmodified, against three nodes whose logs are compacted all the time."""

import collections
import json
import random
import shutil
import sys
import time

from harness import TIDELOG, Broker, Cluster, Server, attempt, jars, java, write_properties
from harness.checks import Checks, expect_equal

#: In seconds.
PATIENCE = 120
#: Segments end soon, and what is new is compacted at once.
CONFIGS = ("log.retention.check.interval.ms=300", "log.roll.ms=500", "log.cleaner.min.cleanable.ratio=0.01")
INPUT, OUTPUT = "streams-plaintext-input", "streams-wordcount-output"
WORDS = "ebb flow moon sand salt wave wind".split()


class Counter(Server):
    """The application; its state is rebuilt from the topic that logs its changes whenever it is gone."""

    def __init__(self, cluster):
        super().__init__()
        self.cluster, self.state = cluster, self.directory / "state"
        settings = {
            "bootstrap.servers": cluster.bootstrap, "state.dir": self.state, "commit.interval.ms": 300, "replication.factor": 3,
            "session.timeout.ms": 6000, "heartbeat.interval.ms": 1000,
        }
        self.properties = write_properties(self.directory / "streams.properties", settings)
        self.words = collections.Counter()

    def command(self):
        return [*java(jars("tools.xml")), "org.apache.kafka.streams.examples.wordcount.WordCountDemo", self.properties]

    def lose_state(self):
        shutil.rmtree(self.state)

    def write(self, lines=200):
        words = [[random.choice(WORDS) for _ in range(5)] for _ in range(lines)]
        self.words.update(word for line in words for word in line)
        text = "".join(" ".join(line) + "\n" for line in words)
        self.cluster.cli("produce", INPUT, stdin=text)

    def counts(self):
        """What it says of each word."""
        told = attempt(TIDELOG, "consume", OUTPUT, "--table", "--json", "--bootstrap-server", self.cluster.bootstrap).stdout.splitlines()
        rows = [json.loads(line) for line in told]
        number = lambda value: bytes.fromhex(value["hex"]) if isinstance(value, dict) else value.encode()
        return {row["key"]: int.from_bytes(number(row["value"]), "big") for row in rows}

    def await_counts(self, fits):
        begin = time.monotonic()
        while not fits(self.counts()):
            self.assert_running()
            assert time.monotonic() - begin < PATIENCE, f"written: {dict(self.words)}, counted: {self.counts()}"
            time.sleep(0.5)


def exact(counter):
    counter.spawn()
    counter.write()
    counter.await_counts(lambda counts: counts == counter.words)
    for _ in range(2):
        counter.stop()
        counter.lose_state()
        counter.write()
        counter.spawn()
        counter.write()
        counter.await_counts(lambda counts: counts == counter.words)


def killed(counter, seen):
    """At least once: what was not committed is counted again."""
    enough = lambda counts: all(counts[word] >= count for word, count in counter.words.items())
    for node in counter.cluster.nodes.values():
        counter.write()
        counter.kill()
        counter.lose_state()
        node.kill()
        counter.write()
        counter.spawn()
        counter.await_counts(enough)
        node.start()
    seen.append(f"{sum(counter.words.values())} words, {sum(counter.counts().values()) - sum(counter.words.values())} counted again")


def compacted(cluster, seen):
    names = [json.loads(line)["topic"] for line in cluster.cli("topic", "list", "--json").splitlines()]
    logs = [name for name in names if name.endswith("-changelog")]
    expect_equal(1, len(logs))
    told = cluster.cli("consume", logs[0], "--from-beginning", "--exit-at-end", "--format", "%o\\n").split()
    written = int(told[-1]) + 1
    assert len(told) < written, f"{written} records written, and all are there"
    seen.append(f"{written} records written, {len(told)} left")


def main():
    checks = Checks()
    with Cluster(broker=lambda: Broker(*(f"--config={config}" for config in CONFIGS))) as cluster:
        counter = Counter(cluster)
        for topic in (INPUT, OUTPUT):
            cluster.cli("topic", "create", topic, "--partitions", "1", "--replication-factor", "3")
        with checks.check("streams: Kafka Streams counts words; stopped, its state lost and rebuilt: no word is lost, none counted twice"):
            exact(counter)
        with checks.check("streams: it and each node are killed with -9 in turn: no word is lost") as seen:
            killed(counter, seen)
        with checks.check("streams: the log of its changes is compacted meanwhile") as seen:
            compacted(cluster, seen)
        with checks.check("streams: the nodes are alive and logged no error"):
            cluster.assert_healthy()
    sys.exit(1 if checks.failed else 0)


main()
