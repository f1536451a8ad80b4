"""Runs brokers and distributed Connect workers, of tidelog and of Apache Kafka."""

import contextlib
import dataclasses
import http.client
import json
import pathlib
import signal
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from exactly_once import CONFIGS
from harness import Cluster, Node, free_port
from observer import TIMEOUT, Observer, wait_for

Settings = Mapping[str, object]
#: Checks by their titles. Each builds on those before it, and may return a note for the report.
Steps = Mapping[str, Callable[[], str | None]]

JAVA = ("java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.showDateTime=true")
PLAINTEXT_LISTENERS = ("PLAINTEXT:PLAINTEXT", "CONTROLLER:PLAINTEXT")
CONFIG_TOPIC = "connect-configs"
#: The settings of Kafka's config/connect-distributed.properties, except for `bootstrap.servers`.
SAMPLE: Settings = {
    "group.id": "connect-cluster",
    "key.converter": "org.apache.kafka.connect.json.JsonConverter",
    "value.converter": "org.apache.kafka.connect.json.JsonConverter",
    "key.converter.schemas.enable": "true",
    "value.converter.schemas.enable": "true",
    "offset.storage.topic": "connect-offsets",
    "offset.storage.replication.factor": 1,
    "config.storage.topic": CONFIG_TOPIC,
    "config.storage.replication.factor": 1,
    "status.storage.topic": "connect-status",
    "status.storage.replication.factor": 1,
    "offset.flush.interval.ms": 10_000,
}
#: The same, but the value of a record is the line itself.
STRING_VALUES: Settings = {
    **{key: value for key, value in SAMPLE.items() if not key.startswith("value.converter")},
    "value.converter": "org.apache.kafka.connect.storage.StringConverter",
}


def write_properties(path: pathlib.Path, settings: Settings) -> str:
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return str(path)


class KafkaBroker(Node):
    """A combined broker and controller of Apache Kafka."""

    def __init__(
        self, classpath: str, directory: pathlib.Path, protocol: str = "PLAINTEXT", settings: Settings | None = None
    ) -> None:
        """Clients use `protocol`. The broker always connects to itself in plaintext."""
        super().__init__("java", directory)
        internal = "" if protocol == "PLAINTEXT" else f",PLAINTEXT://127.0.0.1:{free_port()}"
        controller = f"127.0.0.1:{free_port()}"
        self.java = [*JAVA, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Xmx1g", "-cp", classpath]
        self.properties = write_properties(directory / "server.properties", {
            "process.roles": "broker,controller",
            "node.id": 1,
            "controller.quorum.voters": f"1@{controller}",
            "controller.listener.names": "CONTROLLER",
            "listeners": f"{protocol}://{self.address},CONTROLLER://{controller}{internal}",
            "listener.security.protocol.map": ",".join({f"{protocol}:{protocol}", *PLAINTEXT_LISTENERS}),
            "log.dirs": self.data,
            "offsets.topic.replication.factor": 1,
            "transaction.state.log.replication.factor": 1,
            "transaction.state.log.min.isr": 1,
            **(settings or {}),
        })
        arguments = ["format", "--cluster-id", "dGlkZWxvZy1jb25uZWN0cw", "--config", self.properties]
        subprocess.run([*self.java, "kafka.tools.StorageTool", *arguments], check=True, capture_output=True)

    def spawn(self) -> subprocess.Popen[bytes]:
        with open(self.directory / "log", "ab") as log:
            return subprocess.Popen([*self.java, "kafka.Kafka", self.properties], stdout=log, stderr=log)

    def await_ready(self) -> None:
        def listens() -> bool:
            with self.connect():
                return True

        wait_for("Kafka's broker to listen", listens)


class Worker:
    """A worker process. Its REST address, which is also its id, stays the same across restarts."""

    def __init__(self, command: Sequence[str], path: pathlib.Path, settings: Settings) -> None:
        self.id = f"127.0.0.1:{free_port()}"
        properties = write_properties(path.with_suffix(".properties"), {**settings, "listeners": f"http://{self.id}"})
        self.command, self.log_path = [*command, properties], path.with_suffix(".log")
        self.log_path.touch()
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def send(self, number: signal.Signals) -> None:
        assert self.process is not None
        self.process.send_signal(number)

    def wait(self) -> int:
        """Waits for the process to exit, and returns its status."""
        assert self.process is not None
        status = self.process.wait(TIMEOUT)
        self.process = None
        return status

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.wait()

    def log(self) -> str:
        return self.log_path.read_text(errors="replace")

    def assert_running(self) -> None:
        assert self.process is not None
        assert self.process.poll() is None, f"{self.id} exited with {self.process.returncode}: {self.log()[-500:]}"

    def request(self, method: str, path: str, body: object = None) -> tuple[int, str]:
        """Sends one REST request, and returns the status and the body of the response."""
        self.assert_running()
        with contextlib.closing(http.client.HTTPConnection(self.id, timeout=TIMEOUT)) as connection:
            text = None if body is None else json.dumps(body)
            connection.request(method, path, text, {"Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, response.read().decode()

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Sends one REST request that must succeed, and returns the parsed response."""
        status, text = self.request(method, path, body)
        assert status < 300, f"{method} {path} on {self.id} returned {status}: {text}"
        return json.loads(text) if text else None

    def await_ready(self) -> None:
        wait_for(f"the worker {self.id} to start", lambda: self.request("GET", "/health")[0] == 200)

    def statuses(self) -> dict[str, Any]:
        return {name: it["status"] for name, it in self.call("GET", "/connectors?expand=status").items()}

    def owners(self) -> dict[str, str]:
        """Returns the worker id of each running task of the cluster."""
        tasks = ((name, task) for name, status in self.statuses().items() for task in status["tasks"])
        return {f"{name}-{task['id']}": task["worker_id"] for name, task in tasks if task["state"] == "RUNNING"}

    def await_state(self, connector: str, state: str, tasks: int) -> None:
        """Waits until the connector is in this state, and has this many tasks that are in it too."""

        def has_state() -> bool:
            code, text = self.request("GET", f"/connectors/{connector}/status")
            if code != 200:
                return False
            status = json.loads(text)
            return [it["state"] for it in [status["connector"], *status["tasks"]]] == [state] * (tasks + 1)

        wait_for(f"{connector} to be {state} with {tasks} tasks", has_state)


def start_all(workers: Sequence[Worker]) -> None:
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.await_ready()


def stop_all(workers: Sequence[Worker], expected_status: int = 0) -> None:
    for worker in workers:
        worker.send(signal.SIGTERM)
    for worker in workers:
        status = worker.wait()
        assert status == expected_status, f"{worker.id} exited with {status}: {worker.log()[-500:]}"


def await_tasks(workers: Sequence[Worker], count: int) -> dict[str, str]:
    """Waits until the first of these workers reports `count` tasks that run on them. Returns the tasks' owners."""
    ids, owners = {worker.id for worker in workers}, dict[str, str]()

    def all_run() -> bool:
        nonlocal owners
        owners = workers[0].owners()
        return sum(owner in ids for owner in owners.values()) == count

    try:
        wait_for(f"{count} tasks to run on {sorted(ids)}", all_run, pause=0.2)
    except AssertionError as error:
        tasks = ((name, task) for name, status in workers[0].statuses().items() for task in status["tasks"])
        others = [(name, task) for name, task in tasks if task["state"] != "RUNNING" or task["worker_id"] not in ids]
        raise AssertionError(f"{error}; the other tasks include {str(others[:3])[:1000]}") from None
    return owners


@dataclasses.dataclass
class Environment:
    """Running brokers, and the means to create workers for them."""

    tidelog: str
    directory: pathlib.Path
    brokers: list[Node]
    observer: Observer
    workers: list[Worker] = dataclasses.field(default_factory=list)

    def tidelog_workers(self, count: int, settings: Settings) -> list[Worker]:
        return [self.add_worker("tidelog", [self.tidelog, "connect", "distributed"], settings) for _ in range(count)]

    def java_worker(self, classpath: str, settings: Settings) -> Worker:
        command = [*JAVA, "-cp", classpath, "org.apache.kafka.connect.cli.ConnectDistributed"]
        # A task fails for good if reading the config topic takes longer than `worker.sync.timeout.ms`, by default 3 s.
        own = {"plugin.discovery": "service_load", "worker.sync.timeout.ms": 60_000}
        return self.add_worker("java", command, {**settings, **own, "scheduled.rebalance.max.delay.ms": 0})

    def add_worker(self, kind: str, command: Sequence[str], settings: Settings) -> Worker:
        path = self.directory / f"{kind}-{len(self.workers)}"
        self.workers.append(Worker(command, path, {"bootstrap.servers": self.observer.bootstrap, **settings}))
        return self.workers[-1]


@contextlib.contextmanager
def running(tidelog: str, directory: pathlib.Path, brokers: int, kafka: str | None) -> Iterator[Environment]:
    """Starts tidelog's brokers, or one of Kafka's from the class path `kafka`. No process outlives the block."""
    directory.mkdir()
    nodes: list[Node] = [KafkaBroker(kafka, directory / "kafka")] if kafka else []
    nodes = nodes or list(Cluster(tidelog, directory, brokers, CONFIGS).nodes.values())
    workers: list[Worker] = []
    try:
        for node in nodes:
            node.process = node.spawn()
        for node in nodes:
            node.await_ready()
        yield Environment(tidelog, directory, nodes, Observer(",".join(node.address for node in nodes)), workers)
        for worker in workers:
            assert "panicked" not in worker.log(), f"{worker.id} panicked: see {worker.log_path}"
        for node in [] if kafka else nodes:
            node.is_fine()
    finally:
        for worker in workers:
            worker.kill()
        for node in nodes:
            if node.process is not None:
                node.kill()
