"""Runs the share consumers of real client libraries, and counts what happens to every record.

Each library has a worker program with the arguments `SERVERS TOPIC GROUP`. A record's value is `KIND-NUMBER`, and the
kind decides what a worker does with it:

    accept, reject   Accepts or rejects it.
    retry            Releases it at the first delivery, and accepts it afterwards.
    slow             Renews its lock if the library can, and then accepts it.
    poison           Always releases it.

A worker prints `received VALUE COUNT` for each delivery, and `finished VALUE COUNT` once the broker has confirmed that
it accepted or rejected the record.
"""

import collections
import contextlib
import json
import re
import sys
from collections.abc import Callable, Iterable
from typing import Self

from confluent_kafka import Producer
from harness import TIMEOUT, Broker, Program, java, wait_until
from harness.install import CLIENTS, go_clients
from harness.kafka import compile_java

COMMANDS: dict[str, Callable[[], Iterable[object]]] = {
    "java": lambda: [*java(*compile_java("queues/QueueWorker.java", "pom.xml")), "QueueWorker"],
    "librdkafka": lambda: [sys.executable, CLIENTS / "python/queue_worker.py"],
    "franz-go": lambda: [go_clients(), "queue"],
}
SETTINGS = {
    "group.share.min.heartbeat.interval.ms": 500,
    "group.share.heartbeat.interval.ms": 500,
    "offsets.topic.num.partitions": 3,
}
KINDS = ("accept", "retry", "accept", "reject", "accept", "slow", "accept")


class Queue(contextlib.ExitStack):
    """A topic and a share group with the same name. `with` kills the workers."""

    def __init__(self, node: Broker, servers: str, name: str, *topic_flags: str) -> None:
        super().__init__()
        self.node = node
        self.servers = servers
        self.name = name
        self.values: list[str] = []
        self.workers: list[Program] = []
        node.cli("topic", "create", name, *topic_flags)
        self.configure("share.auto.offset.reset", "earliest")

    def __enter__(self) -> Self:
        return self

    def configure(self, name: str, value: object) -> None:
        self.node.cli("group", "alter", self.name, f"--config={name}={value}")

    def add(self, count: int, kinds: tuple[str, ...] = KINDS) -> None:
        """Writes records in batches of at most 20."""
        first = len(self.values)
        values = [f"{kinds[number % len(kinds)]}-{number}" for number in range(first, first + count)]
        settings = {"bootstrap.servers": self.servers, "enable.idempotence": True, "batch.num.messages": 20}
        producer = Producer({**self.node.client_settings(), **settings})
        errors: list[object] = []
        for value in values:
            producer.produce(self.name, value, value, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(TIMEOUT) == 0 and not any(errors), errors[:3]
        self.values += values

    def start_worker(self, library: str) -> Program:
        worker = self.enter_context(Program(*COMMANDS[library](), self.servers, self.name, self.name))
        self.workers.append(worker)
        return worker

    def counts(self, event: str) -> dict[str, list[int]]:
        """Returns the delivery counts with which the workers have printed `event` for each value."""
        counts = collections.defaultdict(list)
        for worker in self.workers:
            for value, count in re.findall(rf"^{event} (\S+) (\d+)\n", worker.log(), re.MULTILINE):
                counts[value].append(int(count))
        return {value: sorted(found) for value, found in counts.items()}

    def lag(self) -> int | None:
        """Returns the number of records that are neither acknowledged nor archived, once all partitions report it."""
        offsets = json.loads(self.node.cli("group", "describe", self.name, "--json"))["positions"]
        lags = [partition["lag"] for partition in offsets]
        return sum(lags) if lags and None not in lags else None

    def await_backlog(self, count: int) -> None:
        """Waits until at most that many records have never been delivered."""
        wait_until(lambda: len(self.values) - len(self.counts("received")) <= count, f"a backlog of {count} records")

    def await_empty(self) -> None:
        self.await_backlog(0)
        wait_until(lambda: self.lag() == 0, "a lag of zero", retry_on=(AssertionError,))
