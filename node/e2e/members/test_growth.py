"""A single node grows to five brokers and then leaves, while a transactional loop copies a topic.

With PREVIOUS_TIDELOG, the program of an earlier release creates the cluster in a second run.
"""

import contextlib
import json
import os
from collections.abc import Callable
from typing import Any

import pytest
from confluent_kafka import KafkaException, Producer
from harness import TIDELOG, TIMEOUT, Broker, Certificates, wait_until
from harness.observer import COMMITTED, PARTITIONS, Observer, expect_same_records

SETTINGS = {"offsets.topic.num.partitions": 3, "transaction.state.log.num.partitions": 3}
RECORDS_PER_STEP = 5


class CopyLoop:
    """Writes to `input`, and copies that to `output` in transactions that include the consumer's offsets."""

    def __init__(self, observer: Observer) -> None:
        self.observer = observer
        self.writer = observer.producer({})
        self.written: list[str] = []
        self.copied = 0
        self.copier: Producer = observer.producer({"transactional.id": "copier"})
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

        wait_until(step, what, timeout=5 * TIMEOUT)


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


def internal_replication_factors(observer: Observer) -> set[int]:
    topics = observer.admin.list_topics(timeout=TIMEOUT).topics
    internal = [topics["__consumer_offsets"], topics["__transaction_state"]]
    return {len(partition.replicas) for topic in internal for partition in topic.partitions.values()}


@pytest.mark.parametrize("creator", ["current", "previous"])
def test_founder_leaves(creator: str) -> None:
    program = TIDELOG if creator == "current" else os.environ.get("PREVIOUS_TIDELOG")
    if program is None:
        pytest.skip("PREVIOUS_TIDELOG is not set")
    certificates = Certificates()
    settings = SETTINGS | {
        "tidelog.peer.tls": "required",
        "tidelog.peer.principals": "User:CN=server",
        "ssl.keystore.location": certificates["server.pem"],
        "ssl.truststore.location": certificates["ca.crt"],
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    founder = Broker(settings=settings, program=program)
    with contextlib.ExitStack() as stack:
        stack.enter_context(founder)
        observer = Observer(founder.address)
        for topic in ("input", "output"):
            observer.create(topic)
        loop = CopyLoop(observer)
        stack.callback(loop.consumer.close)
        loop.run_until("the first transaction", lambda: loop.copied)

        founder.stop()
        founder.program = TIDELOG
        founder.with_peer_port(1).start()
        founder.cli("cluster", "upgrade")
        others = [Broker(settings=settings).with_peer_port(node_id, founder) for node_id in range(2, 6)]
        for node in others:
            stack.push(node).spawn()
            loop.run_until(f"broker {node.node_id}", node.is_ready)
        loop.run_until("three replicas", lambda: internal_replication_factors(observer) == {3})
        assert {"input", "output"} <= set(status(founder)["single_replica_topics"])

        founder.cli("cluster", "decommission", 1)
        loop.run_until("the founder to stop", lambda: founder.process and founder.process.poll() is not None)
        assert founder.wait() == 0
        nodes = status(others[0])["nodes"]
        assert [node["node"] for node in nodes] == [2, 3, 4, 5]
        assert sum(node["voter"] for node in nodes) == 3

        loop.write()
        wait_until(loop.copy, "the rest of the input")
        observer = Observer(others[0].address)
        observer.await_stable("output")
        expect_same_records("output", loop.written, observer.read("output", COMMITTED))
        assert observer.committed_offset("copier", "input", COMMITTED) == observer.ends("input", COMMITTED)[0]
        for node in others:
            node.assert_healthy()
