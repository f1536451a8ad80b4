"""Apache Kafka's own tools and its Connect worker, unmodified, against three nodes.

    apache.py PATH/TO/tidelog DIRECTORY JARS
"""

import json
import os
import pathlib
import subprocess
import sys
import time

from harness import Checks, Cluster, expect_equal, free_port

JAVA = ("java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
RECORDS = 300
GROUPS = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"
CONSOLE = "org.apache.kafka.tools.consumer.ConsoleConsumer"
CONFIGS = "kafka.admin.ConfigCommand"
#: In seconds.
PATIENCE = 60


class Apache:
    def __init__(self, cluster, directory, jars):
        self.cluster, self.directory = cluster, directory
        self.environment = {**os.environ, "CLASSPATH": f"{jars}/*"}

    def run(self, tool, *arguments):
        command = [*JAVA, tool, "--bootstrap-server", self.cluster.addresses, *arguments]
        told = subprocess.run(command, env=self.environment, capture_output=True, text=True, timeout=PATIENCE)
        assert told.returncode == 0 and "Error" not in told.stdout, f"{arguments}: {told.stdout[-500:]} {told.stderr[-500:]}"
        return told.stdout

    def positions(self):
        """Where the group stands, as Kafka's tool prints it: {PARTITION: (POSITION, END, LAG)}."""
        rows = [line.split() for line in self.run(GROUPS, "--describe", "--group", "sailors").splitlines()]
        return {int(row[2]): tuple(map(int, row[3:6])) for row in rows if row and row[0] == "sailors"}


def made(apache, _):
    made = apache.cluster.tidelog("topic", "create", "tides", "--partitions", "3", "--replication-factor", "3")
    assert made.returncode == 0, made.stderr
    for partition in range(3):
        lines = "".join(f"{number}\n" for number in range(partition, RECORDS, 3))
        command = [apache.cluster.program, "produce", "tides", "--partition", str(partition), "--bootstrap-server", apache.cluster.addresses]
        subprocess.run(command, input=lines, text=True, check=True, timeout=PATIENCE)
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


class Worker:
    """Connect in one process, with a file at each end."""

    def __init__(self, apache):
        self.apache = apache
        self.source, self.sink = apache.directory / "test.txt", apache.directory / "test.sink.txt"
        self.source.touch()
        self.sink.touch()
        files = {
            "worker": {
                "bootstrap.servers": apache.cluster.addresses,
                "key.converter": "org.apache.kafka.connect.json.JsonConverter",
                "value.converter": "org.apache.kafka.connect.json.JsonConverter",
                "offset.storage.file.filename": apache.directory / "connect.offsets",
                "offset.flush.interval.ms": 1000,
                "listeners": f"http://127.0.0.1:{free_port()}",
                "plugin.discovery": "service_load",
            },
            "source": {
                "name": "local-file-source", "connector.class": "FileStreamSource", "tasks.max": 1, "file": self.source, "topic": "connect-test",
            },
            "sink": {
                "name": "local-file-sink", "connector.class": "FileStreamSink", "tasks.max": 1, "file": self.sink, "topics": "connect-test",
            },
        }
        for name, settings in files.items():
            (apache.directory / f"{name}.properties").write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        self.process = None

    def start(self):
        arguments = [f"{self.apache.directory}/{name}.properties" for name in ("worker", "source", "sink")]
        with open(self.apache.directory / "worker.log", "ab") as log:
            command = [*JAVA, "org.apache.kafka.connect.cli.ConnectStandalone", *arguments]
            self.process = subprocess.Popen(command, env=self.apache.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def write(self, lines):
        with open(self.source, "a") as file:
            file.writelines(f"{line}\n" for line in lines)

    def await_lines(self, expected):
        begin = time.monotonic()
        while missing := set(expected) - set(self.sink.read_text().splitlines()):
            assert self.process.poll() is None, "the worker ended"
            assert time.monotonic() - begin < PATIENCE, f"{len(missing)} lines are missing: {sorted(missing)[:5]}"
            time.sleep(0.1)


def connected(apache, seen):
    worker = Worker(apache)
    lines = []

    def write():
        more = [f"line {number}" for number in range(len(lines), len(lines) + 200)]
        worker.write(more)
        lines.extend(more)

    try:
        worker.start()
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
    finally:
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
    program, directory, jars = sys.argv[1:]
    directory = pathlib.Path(directory) / "apache"
    directory.mkdir()
    checks = Checks()
    cluster = Cluster(program, directory)
    apache = Apache(cluster, directory, jars)
    try:
        cluster.start()
        for step, act in STEPS.items():
            with checks.check(f"apache: {step}") as seen:
                act(apache, seen)
        with checks.check("apache: the nodes are alive and logged no error"):
            for node in cluster.nodes.values():
                node.is_fine()
    finally:
        cluster.end()
    sys.exit(1 if checks.failed else 0)


main()
