"""Runs distributed Connect workers, and follows their tasks."""

import contextlib
import dataclasses
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from harness import Broker, Cluster, Kafka, Settings, Worker, scratch_directory
from harness.observer import COMPACTING, Observer, wait_for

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


def statuses(worker: Worker) -> dict[str, Any]:
    return {name: it["status"] for name, it in worker.call("GET", "/connectors?expand=status").items()}


def task_owners(worker: Worker) -> dict[str, str]:
    """Returns the worker id of each running task of the cluster."""
    tasks = ((name, task) for name, status in statuses(worker).items() for task in status["tasks"])
    return {f"{name}-{task['id']}": task["worker_id"] for name, task in tasks if task["state"] == "RUNNING"}


def await_state(worker: Worker, connector: str, state: str, tasks: int) -> None:
    """Waits until the connector is in this state, and has this many tasks that are in it too."""

    def has_state() -> bool:
        code, status = worker.request("GET", f"/connectors/{connector}/status")
        if code != 200:
            return False
        return [it["state"] for it in [status["connector"], *status["tasks"]]] == [state] * (tasks + 1)

    wait_for(f"{connector} to be {state} with {tasks} tasks", has_state)


def await_tasks(workers: Sequence[Worker], count: int) -> dict[str, str]:
    """Waits until the first of these workers reports `count` tasks that run on them. Returns the tasks' owners."""
    ids, owners = {worker.address for worker in workers}, dict[str, str]()

    def all_run() -> bool:
        nonlocal owners
        owners = task_owners(workers[0])
        return sum(owner in ids for owner in owners.values()) == count

    try:
        wait_for(f"{count} tasks to run on {sorted(ids)}", all_run, pause=0.2)
    except AssertionError as error:
        tasks = ((name, task) for name, status in statuses(workers[0]).items() for task in status["tasks"])
        others = [(name, task) for name, task in tasks if task["state"] != "RUNNING" or task["worker_id"] not in ids]
        raise AssertionError(f"{error}; the other tasks include {str(others[:3])[:1000]}") from None
    return owners


@dataclasses.dataclass
class Environment:
    """Running brokers, and the means to create workers for them."""

    directory: Path
    brokers: list[Broker]
    observer: Observer
    workers: list[Worker] = dataclasses.field(default_factory=list)

    def tidelog_workers(self, count: int, settings: Settings) -> list[Worker]:
        """Returns workers that have only these settings, and that are not started yet."""
        workers = [Worker(self.observer.bootstrap, settings) for _ in range(count)]
        for worker in workers:
            del worker.settings["tidelog.restart.pause.max.ms"]
        self.workers += workers
        return workers


@contextlib.contextmanager
def running(variant: str, brokers: int = 1) -> Iterator[Environment]:
    """Starts tidelog's brokers, or one of Kafka's if the name of the test's variant ends with `-on-kafka`."""
    on_kafka = variant.endswith("-on-kafka")
    cluster = Cluster(1, Kafka) if on_kafka else Cluster(brokers, lambda: Broker(settings=COMPACTING))
    with cluster, contextlib.ExitStack() as stack:
        environment = Environment(scratch_directory(), cluster.brokers, Observer(cluster.bootstrap))
        try:
            yield environment
        finally:
            for worker in environment.workers:
                stack.push(worker)
        for worker in environment.workers:
            assert "panicked" not in worker.log(), f"{worker} panicked"
        cluster.assert_healthy()


def variants(*names: str) -> list[str]:
    return [f"{name}{broker}" for name in names for broker in ("", "-on-kafka")]
