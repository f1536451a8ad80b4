"""Checks each client library's transactions against three brokers. Every library must meet the same expectations.

BOOTSTRAP_SERVER selects another, empty cluster instead, whose brokers are not killed.

Each library has a small program, which gets the bootstrap servers as its last argument. The program reads one request
per line, and responds with `ok [WORD...]` or `error TEXT`. A record's value is a decimal number, and its partition is
that number modulo 3.

    version                          Returns the library's version.
    init ID TIMEOUT_MS               Replaces the producer with a new one, and initializes its transactions.
    begin, commit, abort             Begins or ends a transaction.
    produce TOPIC VALUE...           Sends records, and waits for their acknowledgements.
    copy GROUP SOURCE TARGET COUNT   Joins the group and reads COUNT records from SOURCE, which has one partition.
                                     Begins a transaction with those records for TARGET and with the group's offset.
    read TOPIC ISOLATION COUNT       Returns the values from the start of the topic: at least COUNT, and any others that
                                     arrive in the next half second.
"""

import dataclasses
import os
import re
import select
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator

import pytest
from harness import TIMEOUT, Broker, Cluster, Program, java
from harness.install import CLIENTS, go_clients, node_js
from harness.kafka import compile_java
from harness.observer import COMMITTED, PARTITIONS, UNCOMMITTED, Observer

LONG_TIMEOUT_MS = 600_000
SHORT_TIMEOUT_MS = 5_000
#: Matches the libraries' messages for PRODUCER_FENCED and INVALID_PRODUCER_EPOCH.
FENCED = "fence|epoch"
OTHER_CLUSTER = os.environ.get("BOOTSTRAP_SERVER")
JAVA_CLIENT = "transactions/TransactionalClient.java"
COMMANDS: dict[str, Callable[[], Iterable[object]]] = {
    "java": lambda: [*java(*compile_java(JAVA_CLIENT, "pom.xml")), "TransactionalClient"],
    "java-3": lambda: [*java(*compile_java(JAVA_CLIENT, "clients-3.xml")), "TransactionalClient"],
    "librdkafka": lambda: [sys.executable, CLIENTS / "python/transactional.py", "librdkafka"],
    "aiokafka": lambda: [sys.executable, CLIENTS / "python/transactional.py", "aiokafka"],
    "franz-go": lambda: [go_clients(), "transactions", "franz-go"],
    "sarama": lambda: [go_clients(), "transactions", "sarama"],
    "kafkajs": lambda: node_js("transactional.js"),
}


class ClientError(Exception):
    """The library returned an error."""


class Client(Program):
    """The program around a library."""

    def start(self) -> None:
        self.spawn(stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def request(self, *words: object) -> list[str]:
        assert self.process and self.process.stdin and self.process.stdout
        self.process.stdin.write(f"{' '.join(map(str, words))}\n".encode())
        if not select.select([self.process.stdout], [], [], TIMEOUT)[0]:
            self.kill()
            raise AssertionError(f"no response to {words} in {TIMEOUT} s")
        status, _, rest = self.process.stdout.readline().decode().strip().partition(" ")
        if status == "error":
            raise ClientError(rest)
        assert status == "ok", f"unexpected response to {words}: {status} {rest}"
        return rest.split()

    def init(self, transactional_id: str, timeout_ms: int = LONG_TIMEOUT_MS) -> None:
        self.request("init", transactional_id, timeout_ms)

    def begin_with(self, topic: str, values: Iterable[int]) -> None:
        self.request("begin")
        self.request("produce", topic, *values)

    def commit_with(self, topic: str, values: Iterable[int]) -> None:
        self.begin_with(topic, values)
        self.request("commit")

    def expect_records(self, topic: str, isolation: str, expected: list[int]) -> None:
        """Asserts that the topic has exactly these values, in this order within each partition."""
        values = [int(word) for word in self.request("read", topic, isolation, len(expected))]
        assert by_partition(values) == by_partition(expected)

    def expect_error(self, pattern: str, *words: object) -> None:
        try:
            self.request(*words)
        except ClientError as error:
            assert re.search(pattern, str(error), re.IGNORECASE), f"{words} failed with another error: {error}"
        else:
            raise AssertionError(f"{words} succeeded")


def by_partition(values: list[int]) -> list[int]:
    return sorted(values, key=lambda value: value % PARTITIONS)


def tens(*numbers: int) -> list[int]:
    """Returns ten values for each number: 20 to 29 for 2."""
    return [10 * number + last for number in numbers for last in range(10)]


@dataclasses.dataclass
class Fixture:
    """Two programs around the same library, and a new topic whose name also serves as transactional id."""

    first: Client
    second: Client
    observer: Observer
    topic: str
    spare_topic: str
    retries_commit: bool

    def commit_after_failover(self) -> None:
        if not self.retries_commit:
            # Adding a partition makes the library find the new coordinator.
            self.first.request("produce", self.spare_topic, 0)
        self.first.request("commit")


@pytest.fixture(
    scope="module",
    params=[pytest.param(it, marks=[pytest.mark.busy] if it in ("java", "librdkafka") else []) for it in COMMANDS],
)
def library(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="module")
def cluster(library: str) -> Iterator[Cluster]:
    """Each library gets new brokers."""
    with Cluster(0 if OTHER_CLUSTER else 3, lambda: Broker("--config=group.initial.rebalance.delay.ms=0")) as cluster:
        yield cluster
        cluster.assert_healthy()


@pytest.fixture(scope="module")
def shared(library: str, cluster: Cluster) -> Iterator[Fixture]:
    observer = Observer(OTHER_CLUSTER or cluster.bootstrap)
    command = [*COMMANDS[library](), observer.bootstrap]
    with Client(*command) as first, Client(*command) as second:
        print("version:", *first.request("version"))
        # KafkaJS sends EndTxn only once.
        yield Fixture(first, second, observer, "", observer.create(f"{library}-spare", 1), library != "kafkajs")


@pytest.fixture
def fixture(shared: Fixture, library: str, request: pytest.FixtureRequest) -> Iterator[Fixture]:
    topic = shared.observer.create(f"{library}-{request.function.__name__}".replace("_", "-"))
    yield dataclasses.replace(shared, topic=topic)
    shared.observer.await_stable(topic)


def test_committed_transactions_are_read_once_and_in_order(fixture: Fixture) -> None:
    fixture.first.init(fixture.topic)
    for number in range(5):
        fixture.first.commit_with(fixture.topic, tens(number))
    fixture.first.expect_records(fixture.topic, COMMITTED, tens(0, 1, 2, 3, 4))


def test_only_read_uncommitted_returns_aborted_transactions(fixture: Fixture) -> None:
    fixture.first.init(fixture.topic)
    for number, outcome in enumerate(("abort", "commit", "abort", "abort", "commit")):
        fixture.first.begin_with(fixture.topic, tens(number))
        fixture.first.request(outcome)
    fixture.first.expect_records(fixture.topic, COMMITTED, tens(1, 4))
    fixture.first.expect_records(fixture.topic, UNCOMMITTED, tens(0, 1, 2, 3, 4))


def test_empty_transaction_can_commit_or_abort(fixture: Fixture) -> None:
    fixture.first.init(fixture.topic)
    for number, outcome in enumerate(("abort", "commit", "abort")):
        fixture.first.request("begin")
        fixture.first.request(outcome)
        fixture.first.commit_with(fixture.topic, tens(number))
    fixture.first.expect_records(fixture.topic, COMMITTED, tens(0, 1, 2))


def test_read_committed_waits_for_an_open_transaction(fixture: Fixture) -> None:
    fixture.first.init(fixture.topic)
    fixture.second.init(f"{fixture.topic}-other")
    fixture.second.commit_with(fixture.topic, tens(0))
    fixture.first.begin_with(fixture.topic, tens(1))
    fixture.second.commit_with(fixture.topic, tens(2))
    fixture.first.request("produce", fixture.topic, *tens(3))
    fixture.first.expect_records(fixture.topic, COMMITTED, tens(0))
    fixture.first.request("abort")
    fixture.first.expect_records(fixture.topic, COMMITTED, tens(0, 2))


def test_offsets_commit_and_abort_with_the_records(fixture: Fixture) -> None:
    source, group = fixture.observer.create(f"{fixture.topic}-source", 1), f"{fixture.topic}-group"
    producer = fixture.observer.producer({})
    for value in tens(0, 1):
        producer.produce(source, str(value))
    assert producer.flush(TIMEOUT) == 0
    before = None
    for outcome, after in (("abort", None), ("commit", 10), ("abort", 10), ("commit", 20)):
        fixture.first.init(fixture.topic)
        fixture.first.request("copy", group, source, fixture.topic, 10)
        assert fixture.observer.committed_offset(group, source, UNCOMMITTED) == before
        fixture.first.request(outcome)
        assert fixture.observer.committed_offset(group, source, COMMITTED) == after
        before = after
    fixture.first.expect_records(fixture.topic, COMMITTED, tens(0, 1))


def test_new_producer_aborts_the_transaction_of_a_zombie_and_fences_it(fixture: Fixture) -> None:
    fixture.first.init(fixture.topic)
    fixture.first.begin_with(fixture.topic, tens(0))
    fixture.second.init(fixture.topic)
    fixture.second.commit_with(fixture.topic, tens(1))
    fixture.first.expect_error(FENCED, "commit")
    fixture.second.begin_with(fixture.topic, tens(2))
    fixture.first.init(fixture.topic)
    fixture.second.expect_error(FENCED, "produce", fixture.topic, *tens(3))
    fixture.first.commit_with(fixture.topic, tens(4))
    fixture.first.expect_records(fixture.topic, COMMITTED, tens(1, 4))
    fixture.first.expect_records(fixture.topic, UNCOMMITTED, tens(0, 1, 2, 4))


def test_standby_that_connected_first_takes_over(library: str) -> None:
    if library != "kafkajs":
        pytest.skip("only kafkajs sends its first transaction on the connection that it opened at the start")
    # With one broker, the standby's first connection leads to both coordinators.
    with Broker("--config=group.initial.rebalance.delay.ms=0") as broker:
        observer = Observer(broker.address)
        source, target = observer.create("source", 1), observer.create("target")
        producer = observer.producer({})
        for value in tens(0, 1):
            producer.produce(source, str(value))
        assert producer.flush(TIMEOUT) == 0
        command = [*COMMANDS[library](), observer.bootstrap]
        with Client(*command) as active, Client(*command) as standby:
            standby.request("connect", "shared", LONG_TIMEOUT_MS)
            active.init("shared")
            for client in (active, standby):
                client.request("copy", "group", source, target, 10)
                client.request("commit")
            active.expect_records(target, COMMITTED, tens(0, 1))


def test_transaction_times_out_and_its_timeout_has_a_maximum(fixture: Fixture) -> None:
    fixture.first.expect_error("timeout", "init", fixture.topic, 3_600_000)
    fixture.first.init(fixture.topic, SHORT_TIMEOUT_MS)
    fixture.first.begin_with(fixture.topic, tens(0))
    fixture.observer.await_stable(fixture.topic)
    # With protocol version 2, Kafka returns INVALID_TXN_STATE.
    fixture.first.expect_error(f"{FENCED}|invalid state", "commit")
    fixture.first.init(fixture.topic)
    fixture.first.commit_with(fixture.topic, tens(1))
    fixture.first.expect_records(fixture.topic, COMMITTED, tens(1))


@pytest.mark.skipif(bool(OTHER_CLUSTER), reason="kills brokers")
def test_open_transaction_commits_after_its_coordinator_is_killed(fixture: Fixture, cluster: Cluster) -> None:
    fixture.first.init(fixture.topic)
    fixture.first.begin_with(fixture.topic, tens(0))
    coordinator = cluster.nodes[fixture.observer.coordinator(fixture.topic)]
    coordinator.kill()
    try:
        fixture.commit_after_failover()
        fixture.first.commit_with(fixture.topic, tens(1))
    finally:
        coordinator.start()
    fixture.first.expect_records(fixture.topic, COMMITTED, tens(0, 1))


@pytest.mark.skipif(bool(OTHER_CLUSTER), reason="kills brokers")
def test_transactions_survive_when_all_brokers_are_killed(fixture: Fixture, cluster: Cluster) -> None:
    fixture.first.init(fixture.topic)
    fixture.first.commit_with(fixture.topic, tens(0))
    fixture.first.begin_with(fixture.topic, tens(1))
    fixture.first.request("abort")
    fixture.first.begin_with(fixture.topic, tens(2))
    cluster.kill()
    cluster.start()
    fixture.commit_after_failover()
    fixture.first.commit_with(fixture.topic, tens(3))
    fixture.first.expect_records(fixture.topic, COMMITTED, tens(0, 2, 3))
