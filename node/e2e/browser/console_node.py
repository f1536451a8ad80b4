"""A node for the console's browser tests, with the data of a small shop."""

import json
import random
import time
from collections.abc import Iterator
from typing import Any

from confluent_kafka import Consumer
from harness import Broker, write_properties

SETTINGS = {
    "group.initial.rebalance.delay.ms": 0,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "message.max.bytes": 20_000_000,
}
WORKER = {
    "listeners": "http://127.0.0.1:0",
    "key.converter": "StringConverter",
    "value.converter": "JsonConverter",
    "value.converter.schemas.enable": False,
}


class Node(Broker):
    """A broker with a Connect worker in its process."""

    def __init__(self) -> None:
        super().__init__("--connect=worker.properties", settings=SETTINGS)
        write_properties(self.directory / "worker.properties", WORKER)
        self.url = f"http://{self.admin_address}"

    def is_ready(self) -> bool:
        return f"Web console: {self.url}" in self.log()

    def records(self, topic: str) -> list[Any]:
        lines = self.cli("consume", topic, "--from-beginning", "--exit-at-end", "--json").splitlines()
        return [json.loads(line) for line in lines]

    def member(self, group: str, client: str, topic: str) -> Consumer:
        """Returns a consumer that has joined a group and committed its first record."""
        settings = {"group.id": group, "client.id": client, "auto.offset.reset": "earliest"}
        consumer = Consumer({"bootstrap.servers": self.address, **settings})
        consumer.subscribe([topic])
        assert consumer.poll(60) is not None
        consumer.commit(asynchronous=False)
        return consumer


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
    node.cli("topic", "create", "orders", "--partitions=3")
    node.produce_records("orders", orders(1_200))
    node.cli("group", "reset-offsets", "billing", "--topic=orders", "--to-offset=300", "--execute")
