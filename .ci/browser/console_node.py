"""Starts nodes for the console's browser tests, and fills one with the data of a small shop."""

import json
import random
import re
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer

SETTINGS = [
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "message.max.bytes=20000000",
]
WORKER = """listeners=http://127.0.0.1:0
key.converter=StringConverter
value.converter=JsonConverter
value.converter.schemas.enable=false
"""


@dataclass
class Node:
    program: Path
    directory: Path
    broker: str
    url: str

    def run(self, *arguments: str) -> str:
        command = [str(self.program), *arguments, "--bootstrap-server", self.broker]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    def records(self, topic: str) -> list[Any]:
        lines = self.run("consume", topic, "--from-beginning", "--exit-at-end", "--json").splitlines()
        return [json.loads(line) for line in lines]

    def producer(self, settings: dict[str, Any] | None = None) -> Producer:
        return Producer({"bootstrap.servers": self.broker, "message.max.bytes": 20_000_000, **(settings or {})})

    def produce(self, topic: str, records: Iterable[dict[str, Any]]) -> None:
        producer = self.producer()
        errors: list[object] = []
        for record in records:
            producer.produce(topic, on_delivery=lambda error, _: errors.append(error), **record)
        assert producer.flush(60) == 0 and not any(errors), errors

    def member(self, group: str, client: str, topic: str) -> Consumer:
        """Returns a consumer that has joined a group and committed its first record."""
        settings = {"group.id": group, "client.id": client, "auto.offset.reset": "earliest"}
        consumer = Consumer({"bootstrap.servers": self.broker, **settings})
        consumer.subscribe([topic])
        assert consumer.poll(60) is not None
        consumer.commit(asynchronous=False)
        return consumer


@contextmanager
def start(binaries: Path, *flags: str) -> Iterator[Node]:
    """Runs a node with a Connect worker on free ports, and reads the console's address from its startup message."""
    with tempfile.TemporaryDirectory() as name:
        directory, program = Path(name), binaries / "tidelog"
        (directory / "worker.properties").write_text(WORKER)
        command = [str(program), "node", "--listen=127.0.0.1:0", "--admin-listen=127.0.0.1:0", *flags]
        command += ["--connect=worker.properties", *(f"--config={setting}" for setting in SETTINGS)]
        with (directory / "log").open("w") as log:
            process = subprocess.Popen(command, cwd=name, stdout=subprocess.PIPE, stderr=log, text=True)
        try:
            banner = ""
            while not (found := re.search(r"listens on (\S+),.*Web console: (\S+)", banner, re.DOTALL)):
                line = process.stdout.readline() if process.stdout else ""
                assert line, (directory / "log").read_text()
                banner += line
            yield Node(program, directory, found[1], found[2])
        finally:
            process.kill()
            process.wait()
        assert "panicked" not in (text := (directory / "log").read_text()), text


def orders(count: int) -> Iterator[dict[str, Any]]:
    rng, now = random.Random(1), int(time.time() * 1000)
    for number in range(count):
        order = {
            "status": rng.choice(["placed", "paid", "shipped"]),
            "item": rng.choice(["tide table", "anchor", "compass", "sea chart", "life jacket"]),
            "total": rng.randrange(500, 30_000) / 100,
            "port": rng.choice(["Brest", "Bergen", "Halifax", "Hobart"]),
        }
        timestamp = now - (count - number) * 700 + rng.randrange(600)
        yield {"key": f"order-{48_000 + number}", "value": json.dumps(order), "timestamp": timestamp}


def fill_shop(node: Node) -> None:
    node.run("topic", "create", "orders", "--partitions=3")
    node.produce("orders", orders(1_200))
    node.run("group", "reset-offsets", "billing", "--topic=orders", "--to-offset=300", "--execute")
