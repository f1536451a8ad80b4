"""Three of Apache Kafka's Connect workers that share their connectors, unmodified, against three nodes whose logs are compacted all the time."""

import sys

from harness import Broker, Cluster, JavaWorker, jars, scratch_directory, wait_until
from harness.checks import Checks, expect_equal

#: In seconds.
PATIENCE = 120
WORKERS = 3
#: Segments end soon, and what is new is compacted at once.
CONFIGS = ("log.retention.check.interval.ms=300", "log.roll.ms=500", "log.cleaner.min.cleanable.ratio=0.01")
INTERNAL = ("connect-configs", "connect-offsets", "connect-status")
SETTINGS = {
    "group.id": "connect",
    "config.storage.topic": INTERNAL[0], "offset.storage.topic": INTERNAL[1], "status.storage.topic": INTERNAL[2],
    "config.storage.replication.factor": 3, "offset.storage.replication.factor": 3, "status.storage.replication.factor": 3,
    "offset.storage.partitions": 2, "status.storage.partitions": 1,
    "offset.flush.interval.ms": 500,
    "session.timeout.ms": 6000, "heartbeat.interval.ms": 1000, "scheduled.rebalance.max.delay.ms": 2000,
}


def until(what, act):
    """Tries until it gives something."""
    return wait_until(act, what, PATIENCE, retry_on=(OSError, AssertionError))


class Files:
    """What goes in, and what comes out."""

    def __init__(self, directory):
        self.source, self.sink = directory / "test.txt", directory / "test.sink.txt"
        self.source.touch()
        self.sink.touch()
        self.lines = []

    def write(self):
        more = [f"line {number}" for number in range(len(self.lines), len(self.lines) + 300)]
        with open(self.source, "a") as file:
            file.writelines(f"{line}\n" for line in more)
        self.lines.extend(more)

    def has_arrived(self):
        return not set(self.lines) - set(self.sink.read_text().splitlines())


def run(cluster, workers, files, seen):
    for worker in workers:
        worker.spawn()
    connectors = {
        "source": {"connector.class": "FileStreamSource", "tasks.max": "1", "file": str(files.source), "topic": "lines"},
        "sink": {"connector.class": "FileStreamSink", "tasks.max": "1", "file": str(files.sink), "topics": "lines"},
    }
    for name, config in connectors.items():
        until(f"the {name} connector", lambda: workers[0].call("PUT", f"/connectors/{name}/config", config))
    files.write()
    until("the first lines", files.has_arrived)
    for round, node in enumerate(cluster.nodes.values()):
        # Where the task of the source runs.
        task = until("the state of the source", lambda: workers[round].call("GET", "/connectors/source/status")["tasks"])[0]
        victim = next(worker for worker in workers if task["worker_id"].endswith(f":{worker.port}"))
        files.write()
        victim.kill()
        files.write()
        until("the lines after a worker was killed", files.has_arrived)
        victim.spawn()
        node.kill()
        files.write()
        until("the lines after a node was killed", files.has_arrived)
        node.start()
    arrived = files.sink.read_text().splitlines()
    expect_equal(set(files.lines), set(arrived))
    seen.append(f"{len(files.lines)} lines, {len(arrived) - len(files.lines)} of them again after a kill")


def compacted(cluster, seen):
    """The topics of the workers have lost records, and hold one of most keys."""
    for topic in INTERNAL:
        whole = cluster.cli("consume", topic, "--from-beginning", "--exit-at-end", "--format", "%p %o\\n").split("\n")[:-1]
        table = cluster.cli("consume", topic, "--table", "--format", "%k\\n").split("\n")[:-1]
        ends = {}
        for line in whole:
            partition, offset = map(int, line.split())
            ends[partition] = offset + 1
        written = sum(ends.values())
        assert len(table) <= len(whole) < written or topic == INTERNAL[0], f"{topic}: {written} records written, {len(whole)} left"
        seen.append(f"{topic}: {written} records written, {len(whole)} left of {len(table)} keys")


def main():
    checks = Checks()
    with Cluster(broker=lambda: Broker(*(f"--config={config}" for config in CONFIGS))) as cluster:
        workers = [JavaWorker(cluster.bootstrap, [jars("connect.xml")], SETTINGS) for _ in range(WORKERS)]
        what = f"distributed: {WORKERS} of Kafka's Connect workers, file to file; each node and a worker killed with -9 in turn: no line is lost"
        with checks.check(what) as seen:
            run(cluster, workers, Files(scratch_directory()), seen)
        with checks.check("distributed: the workers' topics are compacted meanwhile") as seen:
            compacted(cluster, seen)
        with checks.check("distributed: the nodes are alive and logged no error"):
            cluster.assert_healthy()
    sys.exit(1 if checks.failed else 0)


main()
