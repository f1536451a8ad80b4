"""A transactional load, and queries for the tests that change a cluster under it."""

import json
from collections.abc import Callable
from typing import Any

from confluent_kafka import KafkaException, Producer
from harness import TIMEOUT, Broker, wait_until
from harness.observer import COMMITTED, PARTITIONS, Observer, expect_same_records

SETTINGS = {"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}
COORDINATORS = ("__consumer_offsets", "__transaction_state")
RECORDS_PER_STEP = 5


class CopyLoop:
    """Writes to `input`, and copies that to `output` in transactions that include the consumer's offsets."""

    def __init__(self, observer: Observer) -> None:
        self.observer = observer
        self.writer = observer.producer({})
        self.written: list[str] = []
        self.copied = 0
        # After librdkafka has bootstrapped again, it waits forever for the group coordinator's former connection.
        self.copier: Producer = observer.producer({"transactional.id": "copier", "metadata.recovery.strategy": "none"})
        self.copier.init_transactions(TIMEOUT)
        self.consumer = observer.consumer(COMMITTED, "copier", "earliest")
        self.consumer.subscribe(["input"])

    def write(self) -> None:
        for _ in range(RECORDS_PER_STEP):
            self.written.append(str(len(self.written)))
            self.writer.produce("input", self.written[-1], partition=len(self.written) % PARTITIONS)
        assert self.writer.flush(TIMEOUT) == 0

    def copy(self) -> bool:
        """Runs one transaction, which must commit. Returns whether all input has been copied."""
        messages = [message for message in self.consumer.consume(1000, 0.2) if not message.error()]
        if messages:
            self.copier.begin_transaction()
            for message in messages:
                self.copier.produce("output", message.value(), partition=message.partition() or 0)
            positions = self.consumer.position(self.consumer.assignment())
            group = self.consumer.consumer_group_metadata()
            retried(lambda: self.copier.send_offsets_to_transaction(positions, group, TIMEOUT))
            retried(lambda: self.copier.commit_transaction(TIMEOUT))
            self.copied += len(messages)
        return self.copied >= len(self.written)

    def run_until(self, what: str, condition: Callable[[], object]) -> None:
        def step() -> object:
            self.write()
            self.copy()
            return condition()

        wait_until(step, what, timeout=3 * TIMEOUT)

    def assert_copied_once(self, observer: Observer) -> None:
        self.write()
        wait_until(self.copy, "the rest of the input")
        observer.await_stable("output")
        expect_same_records("output", self.written, observer.read("output", COMMITTED))


def retried(call: Callable[[], object]) -> None:
    def attempt() -> bool:
        try:
            call()
        except KafkaException as error:
            if not error.args[0].retriable():
                raise
            return False
        return True

    wait_until(attempt, "a retriable call")


def status(node: Broker) -> Any:
    return json.loads(node.cli("cluster", "status", "--json"))


def moves(node: Broker) -> list[Any]:
    return [json.loads(line) for line in node.cli("partition", "list", "--json").splitlines()]


def replicas(node: Broker, topic: str) -> list[list[int]]:
    described = json.loads(node.cli("topic", "describe", topic, "--json"))
    return [partition["replicas"] for partition in described["partitions"]]
