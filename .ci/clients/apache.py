"""Apache Kafka's own tools and its Connect worker, unmodified, against three nodes."""

import json
import sys

from harness import Cluster, JavaWorker, jars, java, run, wait_until, write_properties
from harness.checks import Checks, expect_equal

RECORDS = 300
GROUPS = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"
CONSOLE = "org.apache.kafka.tools.consumer.ConsoleConsumer"
CONFIGS = "org.apache.kafka.tools.ConfigCommand"
#: In seconds.
PATIENCE = 60


class Apache:
    def __init__(self, cluster):
        self.cluster = cluster

    def run(self, tool, *arguments):
        told = run(*java(jars("tools.xml")), tool, "--bootstrap-server", self.cluster.bootstrap, *arguments, timeout=PATIENCE)
        assert "Error" not in told, f"{arguments}: {told[-500:]}"
        return told

    def positions(self):
        """Where the group stands, as Kafka's tool prints it: {PARTITION: (POSITION, END, LAG)}."""
        rows = [line.split() for line in self.run(GROUPS, "--describe", "--group", "sailors").splitlines()]
        return {int(row[2]): tuple(map(int, row[3:6])) for row in rows if row and row[0] == "sailors"}


def made(apache, _):
    apache.cluster.cli("topic", "create", "tides", "--partitions", "3", "--replication-factor", "3")
    for partition in range(3):
        lines = "".join(f"{number}\n" for number in range(partition, RECORDS, 3))
        apache.cluster.cli("produce", "tides", "--partition", partition, stdin=lines)
    read = apache.run(CONSOLE, "--topic", "tides", "--group", "sailors", "--from-beginning", "--max-messages", str(RECORDS))
    expect_equal(list(range(RECORDS)), sorted(int(line) for line in read.split()))


def groups(apache, _):
    assert "sailors" in apache.run(GROUPS, "--list", "--state", "Empty")
    expect_equal({partition: (100, 100, 0) for partition in range(3)}, apache.positions())
    apache.run(GROUPS, "--reset-offsets", "--group", "sailors", "--topic", "tides", "--to-offset", "7", "--execute")
    apache.run(GROUPS, "--reset-offsets", "--group", "sailors", "--topic", "tides:2", "--shift-by", "-2", "--execute")
    apache.run(GROUPS, "--delete-offsets", "--group", "sailors", "--topic", "tides:1")
    expect_equal({0: (7, 100, 93), 2: (5, 100, 95)}, apache.positions())


def exported(apache, _):
    """What stands in __consumer_offsets, as Kafka reads it: the last word on each position of the group, and on the group."""
    of_group = lambda formatter: [row for row in formatted(apache, formatter) if row["key"]["data"]["group"] == "sailors"]
    last = {row["key"]["data"]["partition"]: row["value"] and row["value"]["data"]["offset"] for row in of_group("OffsetsMessageFormatter")}
    expect_equal({0: 7, 1: None, 2: 5}, last)
    group = of_group("GroupMetadataMessageFormatter")[-1]["value"]["data"]
    expect_equal(("consumer", []), (group["protocolType"], group["members"]))


def formatted(apache, formatter):
    """Objects that stand one behind the other, without lines."""
    text = apache.run(
        CONSOLE, "--topic", "__consumer_offsets", "--from-beginning", "--timeout-ms", "5000",
        "--formatter", f"org.apache.kafka.tools.consumer.{formatter}")
    while text := text.strip():
        row, end = json.JSONDecoder().raw_decode(text)
        yield row
        text = text[end:]


def deleted(apache, _):
    apache.run(GROUPS, "--delete", "--group", "sailors")
    assert "sailors" not in apache.run(GROUPS, "--list")


def defaults(apache, _):
    """Sets the codec for all topics. The later steps read what the brokers recompress."""
    cluster = ("--entity-type", "brokers", "--entity-default")
    apache.run(CONFIGS, *cluster, "--alter", "--add-config", "compression.type=zstd,log.retention.ms=3600000")
    apache.run(CONFIGS, *cluster, "--alter", "--delete-config", "log.retention.ms")
    described = apache.run(CONFIGS, "--entity-type", "brokers", "--describe")
    assert "compression.type=zstd" in described and "log.retention.ms" not in described, described
    described = apache.run(CONFIGS, "--entity-type", "topics", "--entity-name", "tides", "--describe", "--all")
    assert "DYNAMIC_DEFAULT_BROKER_CONFIG:compression.type=zstd" in described, described


class Worker(JavaWorker):
    """Connect in one process, with a file at each end."""

    def __init__(self, apache):
        super().__init__(apache.cluster.bootstrap, [jars("connect.xml")], {"offset.flush.interval.ms": 1000})
        self.source, self.sink = self.directory / "test.txt", self.directory / "test.sink.txt"
        self.source.touch()
        self.sink.touch()
        files = {
            "source": {
                "name": "local-file-source", "connector.class": "FileStreamSource", "tasks.max": 1, "file": self.source, "topic": "connect-test",
            },
            "sink": {
                "name": "local-file-sink", "connector.class": "FileStreamSink", "tasks.max": 1, "file": self.sink, "topics": "connect-test",
            },
        }
        self.files = [write_properties(self.directory / f"{name}.properties", settings) for name, settings in files.items()]

    def command(self):
        return [*super().command(), *self.files]

    def write(self, lines):
        with open(self.source, "a") as file:
            file.writelines(f"{line}\n" for line in lines)

    def await_lines(self, expected):
        def has_arrived():
            self.assert_running()
            return set(expected) <= set(self.sink.read_text().splitlines())

        wait_until(has_arrived, f"{len(expected)} lines", PATIENCE)


def connected(apache, seen):
    worker = Worker(apache)
    lines = []

    def write():
        more = [f"line {number}" for number in range(len(lines), len(lines) + 200)]
        worker.write(more)
        lines.extend(more)

    with worker:
        write()
        worker.await_lines(lines)
        for node in apache.cluster.nodes.values():
            write()
            node.kill()
            write()
            worker.await_lines(lines)
            node.start()
            write()
            worker.kill()
            write()
            worker.start()
            worker.await_lines(lines)
        worker.kill()
        arrived = worker.sink.read_text().splitlines()
    expect_equal(set(lines), set(arrived))
    seen.append(f"{len(lines)} lines, {len(arrived) - len(lines)} of them again after a kill")


STEPS = {
    "ConsoleConsumer reads in a group": made,
    "ConsumerGroupCommand lists, describes, sets back, forgets positions": groups,
    "__consumer_offsets is what Kafka's own formatters read": exported,
    "ConsumerGroupCommand deletes": deleted,
    "ConfigCommand changes the defaults of an existing topic": defaults,
    "ConnectStandalone, file to file; each node and the worker killed with -9 in turn: no line is lost": connected,
}


def main():
    checks = Checks()
    with Cluster() as cluster:
        apache = Apache(cluster)
        for step, act in STEPS.items():
            with checks.check(f"apache: {step}") as seen:
                act(apache, seen)
        with checks.check("apache: the nodes are alive and logged no error"):
            cluster.assert_healthy()
    sys.exit(1 if checks.failed else 0)


main()
