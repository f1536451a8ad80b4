"""Runs a stream processing framework in its exactly-once mode on three brokers, and counts every record.

Input arrives throughout. Each round kills a broker with SIGKILL, and then kills the application while it has an open
transaction. At the end, the committed output must be exactly what the input implies.
"""

import abc
import argparse
import collections
import contextlib
import functools
import json
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Mapping

from harness import Checks, Cluster, free_port
from observer import COMMITTED, TIMEOUT, UNCOMMITTED, Observer, wait_for

#: Segments roll and are compacted during the test, so applications restore their state from compacted logs.
CONFIGS = ("log.retention.check.interval.ms=1000", "log.roll.ms=3000", "log.cleaner.min.cleanable.ratio=0.01")
#: The time between two inputs, in seconds.
INPUT_INTERVAL = 0.02
INPUTS_PER_STEP = 10
#: The input pauses while an output topic is this many records behind, so that a slow machine can catch up.
BACKLOG_MAX = 300


class Application(abc.ABC):
    """A framework's processes, their input, and the output that they must produce."""

    description: str
    inputs: tuple[str, ...] = ()
    outputs: tuple[str, ...]

    def __init__(self, observer: Observer, directory: pathlib.Path, classpath: str, instances: int) -> None:
        self.observer, self.directory, self.classpath, self.instances = observer, directory, classpath, instances
        self.producer = observer.producer({})
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.expected: dict[str, list[str]] = {topic: [] for topic in self.outputs}

    @abc.abstractmethod
    def arguments(self, instance: int) -> list[str]:
        """Prepares a start, and returns the main class with its arguments."""

    @abc.abstractmethod
    def write(self, number: int) -> None:
        """Writes one input, and adds its results to `expected`."""

    def configure(self) -> None:
        """Runs once, after the first start."""
        return

    def properties(self, instance: int, settings: Mapping[str, object]) -> str:
        path = self.directory / f"application-{instance}.properties"
        lines = {"bootstrap.servers": self.observer.bootstrap, **settings}.items()
        path.write_text("".join(f"{key}={value}\n" for key, value in lines))
        return str(path)

    def start(self, instance: int) -> None:
        # A killed JVM leaves its native libraries in the temporary directory.
        java = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={self.directory}"]
        java.append("-Dorg.slf4j.simpleLogger.showDateTime=true")
        with open(self.directory / "application.log", "ab") as log:
            command = [*java, "-cp", self.classpath, *self.arguments(instance)]
            self.processes[instance] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self, instance: int) -> None:
        process = self.processes.pop(instance)
        process.kill()
        process.wait()

    def close(self) -> None:
        for instance in list(self.processes):
            self.kill(instance)

    def kill_if_in_transaction(self, instance: int) -> bool:
        """Pauses all instances, and kills this one if the output has an open transaction. Returns whether it did."""
        if not self.has_open_transaction():
            return False
        for process in self.processes.values():
            process.send_signal(signal.SIGSTOP)
        try:
            # Requests that were already sent may still end the transaction.
            time.sleep(0.3)
            if not self.has_open_transaction():
                return False
            self.kill(instance)
            return True
        finally:
            for process in self.processes.values():
                process.send_signal(signal.SIGCONT)

    def has_open_transaction(self) -> bool:
        return not all(self.observer.is_stable(topic) for topic in self.outputs)

    def assert_running(self) -> None:
        for process in self.processes.values():
            assert process.poll() is None, f"the application exited with status {process.returncode}"


class Streams(Application):
    description = "Kafka Streams with exactly_once_v2 counts words and joins two streams in a window"
    inputs = ("lines", "labels")
    outputs = ("counts", "joined")
    WORDS = ("ebb", "flow", "moon", "salt", "sand", "wave", "wind")

    def __init__(self, observer: Observer, directory: pathlib.Path, classpath: str, instances: int) -> None:
        super().__init__(observer, directory, classpath, instances)
        self.counts: collections.Counter[str] = collections.Counter()
        self.starts = 0

    def arguments(self, instance: int) -> list[str]:
        state = self.directory / f"state-{instance}"
        self.starts += 1
        if self.starts % 3 == 0:
            # The instance gets a new transactional id, so only the timeout ends its previous transaction.
            shutil.rmtree(state, ignore_errors=True)
        settings = {
            "application.id": "count-and-join",
            "processing.guarantee": "exactly_once_v2",
            "replication.factor": 3,
            "state.dir": state,
            # A static member resumes without waiting for its previous session to time out.
            "group.instance.id": f"instance-{instance}",
            # Without a cache, every word produces a record with its count.
            "statestore.cache.max.bytes": 0,
        }
        return ["CountAndJoin", self.properties(instance, settings)]

    def write(self, number: int) -> None:
        words = random.choices(self.WORDS, k=3)
        line = " ".join(words)
        self.producer.produce("lines", line, key=str(number))
        self.producer.produce("labels", f"line {number}", key=str(number))
        self.expected["joined"].append(f"line {number}: {line}")
        for word in words:
            self.counts[word] += 1
            self.expected["counts"].append(f"{word}={self.counts[word]}")


class Connect(Application):
    description = "Kafka's Connect worker with exactly.once.source.support=enabled reads a file"
    outputs = ("lines",)

    def __init__(self, observer: Observer, directory: pathlib.Path, classpath: str, instances: int) -> None:
        super().__init__(observer, directory, classpath, instances)
        self.ports = [free_port() for _ in range(instances)]
        self.file = directory / "lines.txt"
        self.file.touch()

    def arguments(self, instance: int) -> list[str]:
        settings = {
            "group.id": "connect",
            "exactly.once.source.support": "enabled",
            "config.storage.topic": "connect-configs",
            "offset.storage.topic": "connect-offsets",
            "status.storage.topic": "connect-status",
            "offset.storage.partitions": 2,
            "status.storage.partitions": 1,
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "org.apache.kafka.connect.storage.StringConverter",
            # A task fails for good if reading the config topic takes longer than this. The default is 3 s.
            "worker.sync.timeout.ms": 60_000,
            "scheduled.rebalance.max.delay.ms": 0,
            "listeners": f"http://127.0.0.1:{self.ports[instance]}",
            "plugin.discovery": "service_load",
        }
        return ["org.apache.kafka.connect.cli.ConnectDistributed", self.properties(instance, settings)]

    def configure(self) -> None:
        connector = {
            "connector.class": "FileStreamSource",
            "file": str(self.file),
            "topic": "lines",
            "exactly.once.support": "required",
            "transaction.boundary": "interval",
            "transaction.boundary.interval.ms": "2000",
        }
        url = f"http://127.0.0.1:{self.ports[0]}/connectors/source/config"
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(url, json.dumps(connector).encode(), headers, method="PUT")

        def create() -> bool:
            self.assert_running()
            with contextlib.suppress(OSError), urllib.request.urlopen(request, timeout=TIMEOUT):
                return True
            return False

        wait_for("the worker to accept the connector", create)

    def write(self, number: int) -> None:
        with open(self.file, "a") as file:
            file.write(f"line {number}\n")
        self.expected["lines"].append(f"line {number}")


class Flink(Application):
    description = "Flink copies a topic through two exactly-once Kafka sinks"
    inputs = ("input",)
    outputs = ("incrementing", "pooling")

    def arguments(self, instance: int) -> list[str]:
        checkpoints = self.directory / "checkpoints"
        complete = [metadata.parent for metadata in checkpoints.glob("*/chk-*/_metadata")]
        latest = sorted(complete, key=lambda path: int(path.name.removeprefix("chk-")))[-1:]
        return ["FlinkCopy", self.observer.bootstrap, checkpoints.as_uri(), *(path.as_uri() for path in latest)]

    def write(self, number: int) -> None:
        self.producer.produce("input", str(number), key=str(number))
        for values in self.expected.values():
            values.append(str(number))


class Traffic:
    """Writes the input, and follows the output with `read_committed` consumers as a downstream application would."""

    def __init__(self, application: Application, stack: contextlib.ExitStack) -> None:
        self.application = application
        assigned = application.observer.assigned
        self.consumers = {topic: stack.enter_context(assigned(topic, COMMITTED)) for topic in application.outputs}
        self.values: dict[str, list[str]] = {topic: [] for topic in application.outputs}
        self.written = 0
        self.input_ended = False

    def backlog(self) -> int:
        return max(len(values) - len(self.values[topic]) for topic, values in self.application.expected.items())

    def step(self) -> None:
        """Writes a few inputs, and reads the output that has arrived."""
        self.application.assert_running()
        for _ in range(INPUTS_PER_STEP):
            if not self.input_ended and self.backlog() < BACKLOG_MAX:
                self.application.write(self.written)
                self.written += 1
            time.sleep(INPUT_INTERVAL)
        for topic, consumer in self.consumers.items():
            records = (message for message in consumer.consume(10_000, 0) if message.error() is None)
            self.values[topic] += ((record.value() or b"").decode() for record in records)

    def run_until(self, what: str, condition: Callable[[], bool]) -> None:
        def attempt() -> bool:
            self.step()
            return condition()

        try:
            wait_for(what, attempt, pause=0)
        except AssertionError as error:
            counts = {topic: (len(self.values[topic]), len(it)) for topic, it in self.application.expected.items()}
            raise AssertionError(f"{error}; records read and expected: {counts}") from None

    def catch_up(self, when: str) -> None:
        """Runs until each topic has as many records as the input up to the next step implies."""
        self.step()
        counts = {topic: len(values) for topic, values in self.application.expected.items()}
        self.run_until(f"the output {when}", lambda: all(len(self.values[it]) >= counts[it] for it in counts))


def expect_same_records(topic: str, expected: list[str], actual: list[str]) -> None:
    missing = collections.Counter(expected) - collections.Counter(actual)
    surplus = collections.Counter(actual) - collections.Counter(expected)
    assert not missing and not surplus, (
        f"{topic}: {missing.total()} records are missing, such as {list(missing)[:5]}, "
        f"and {surplus.total()} are duplicated or wrong, such as {list(surplus)[:5]}"
    )


def run(application: Application, cluster: Cluster, rounds: int, notes: list[str]) -> None:
    observer = application.observer
    for topic in application.inputs + application.outputs:
        observer.create(topic)
    with contextlib.ExitStack() as stack:
        stack.callback(application.close)
        for instance in range(application.instances):
            application.start(instance)
        application.configure()
        traffic = Traffic(application, stack)
        traffic.catch_up("after the start")
        for number in range(rounds):
            broker, instance = cluster.nodes[number % len(cluster.nodes) + 1], number % application.instances
            traffic.step()
            broker.kill()
            traffic.catch_up(f"after a broker was killed in round {number}")
            traffic.run_until("an open transaction", functools.partial(application.kill_if_in_transaction, instance))
            application.start(instance)
            broker.start()
            traffic.catch_up(f"after the application was killed in round {number}")
        traffic.input_ended = True
        traffic.catch_up("at the end")
        for topic, expected in application.expected.items():
            observer.await_stable(topic)
            traffic.step()
            expect_same_records(topic, expected, traffic.values[topic])
            expect_same_records(topic, expected, observer.read(topic, COMMITTED))
            aborted = len(observer.read(topic, UNCOMMITTED)) - len(expected)
            notes.append(f"{topic}: {len(expected)} records, and {aborted} aborted")


def main() -> None:
    applications: dict[str, type[Application]] = {"streams": Streams, "connect": Connect, "flink": Flink}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("tidelog", help="the tidelog executable")
    parser.add_argument("directory", type=pathlib.Path, help="where to write data and logs")
    parser.add_argument("framework", choices=applications)
    parser.add_argument("classpath", help="the framework's jars and the compiled application")
    parser.add_argument("--rounds", type=int, default=3, help="how often to kill a broker and the application")
    parser.add_argument("--instances", type=int, default=1, help="how many processes of Streams or Connect to run")
    args = parser.parse_args()
    directory = args.directory.resolve() / f"exactly-once-{args.framework}-{args.instances}"
    directory.mkdir()
    checks, cluster = Checks(), Cluster(args.tidelog, directory, configs=CONFIGS)
    try:
        cluster.start()
        observer = Observer(cluster.addresses)
        application = applications[args.framework](observer, directory, args.classpath, args.instances)
        title = f"exactly once: {application.description}; {args.rounds} kills each of a broker and the application"
        with checks.check(title) as notes:
            run(application, cluster, args.rounds, notes)
        with checks.check(f"exactly once, {args.framework}: the brokers are running and logged no error"):
            for node in cluster.nodes.values():
                node.is_fine()
    finally:
        cluster.end()
    if checks.failed:
        print((directory / "application.log").read_text(errors="replace")[-5000:], file=sys.stderr)
    sys.exit(1 if checks.failed else 0)


if __name__ == "__main__":
    main()
