"""Runs Apache Kafka's TransactionsCommand against three brokers. The tests build on each other."""

import json
import re
from collections.abc import Iterator

import pytest
from confluent_kafka import KafkaException, Producer
from harness import TIMEOUT, Cluster, jars, java, run
from harness.observer import COMMITTED, PARTITIONS, UNCOMMITTED, Observer, wait_for

TOPIC = "orders"
TIMEOUT_MS = "600000"


class Fixture:
    """A topic with one committed transaction of the id `finished`, and then an open one of the id `running`."""

    def __init__(self, bootstrap: str) -> None:
        self.observer = Observer(bootstrap)
        self.observer.create(TOPIC)
        self.begin("finished").commit_transaction(TIMEOUT)
        self.observer.await_stable(TOPIC)
        self.running = self.begin("running")

    def begin(self, transactional_id: str) -> Producer:
        """Begins a transaction with one record in each partition."""
        producer = self.observer.producer({"transactional.id": transactional_id, "transaction.timeout.ms": TIMEOUT_MS})
        producer.init_transactions(TIMEOUT)
        producer.begin_transaction()
        for partition in range(PARTITIONS):
            producer.produce(TOPIC, transactional_id, partition=partition)
        assert producer.flush(TIMEOUT) == 0
        return producer

    def java(self, tool: str, *arguments: str) -> str:
        command = [*java(jars("tools.xml")), f"org.apache.kafka.tools.{tool}"]
        return run(*command, "--bootstrap-server", self.observer.bootstrap, *arguments)

    def table(self, *arguments: str) -> list[dict[str, str]]:
        """Runs the command, and returns the rows that it printed."""
        lines = self.java("TransactionsCommand", *arguments).splitlines()
        header, *rows = ([cell.strip() for cell in line.split("\t")] for line in lines)
        return [dict(zip(header, row, strict=True)) for row in rows]

    def states(self, *filters: str) -> dict[str, str]:
        return {row["TransactionalId"]: row["TransactionState"] for row in self.table("list", *filters)}

    def expect_aborted(self, producer: Producer) -> None:
        self.observer.await_stable(TOPIC)
        with pytest.raises(KafkaException, match="_FENCED"):
            producer.commit_transaction(TIMEOUT)
        assert self.observer.read(TOPIC, COMMITTED) == ["finished"] * PARTITIONS


@pytest.fixture(scope="module")
def fixture() -> Iterator[Fixture]:
    with Cluster() as cluster:
        yield Fixture(cluster.bootstrap)
        cluster.assert_healthy()


def test_list_shows_states_and_filters_by_duration_and_pattern(fixture: Fixture) -> None:
    expected = {"finished": "CompleteCommit", "running": "Ongoing"}
    wait_for(f"the states {expected}", lambda: fixture.states() == expected)
    assert fixture.states("--duration-filter", "3600000") == {}
    assert fixture.states("--transactional-id-pattern", "run.*") == {"running": "Ongoing"}


def test_describe_and_describe_producers_agree_about_an_open_transaction(fixture: Fixture) -> None:
    (transaction,) = fixture.table("describe", "--transactional-id", "running")
    assert (transaction["TransactionState"], transaction["TransactionTimeoutMs"]) == ("Ongoing", TIMEOUT_MS)
    assert transaction["CoordinatorId"] == str(fixture.observer.coordinator("running"))
    partitions = sorted(transaction["TopicPartitions"].split(","))
    assert partitions == [f"{TOPIC}-{index}" for index in range(PARTITIONS)]
    rows = fixture.table("describe-producers", "--topic", TOPIC, "--partition", "0")
    producers = {row["CurrentTransactionStartOffset"]: (row["ProducerId"], row["ProducerEpoch"]) for row in rows}
    # The committed record and its marker have offsets 0 and 1.
    assert sorted(producers) == ["2", "None"]
    assert producers["2"] == (transaction["ProducerId"], transaction["ProducerEpoch"])


def test_find_hanging_skips_an_open_transaction_that_its_coordinator_knows(fixture: Fixture) -> None:
    assert fixture.table("find-hanging", "--topic", TOPIC, "--max-transaction-timeout", "0") == []
    assert fixture.table("find-hanging", "--broker-id", "1", "--max-transaction-timeout", "0") == []


def test_abort_in_one_partition_ends_the_transaction_and_fences_its_producer(fixture: Fixture) -> None:
    fixture.java("TransactionsCommand", "abort", "--topic", TOPIC, "--partition", "0", "--start-offset", "2")
    fixture.expect_aborted(fixture.running)


def test_force_terminate_aborts_a_transaction_and_fences_its_producer(fixture: Fixture) -> None:
    producer = fixture.begin("terminated")
    fixture.java("TransactionsCommand", "forceTerminateTransaction", "--transactionalId", "terminated")
    fixture.expect_aborted(producer)


def test_formatter_reads_the_transaction_state_topic(fixture: Fixture) -> None:
    count = sum(fixture.observer.ends("__transaction_state", UNCOMMITTED))
    text = fixture.java(
        "consumer.ConsoleConsumer",
        *("--topic", "__transaction_state", "--from-beginning", "--max-messages", str(count)),
        *("--formatter", "org.apache.kafka.tools.consumer.TransactionLogMessageFormatter"),
    )
    # The formatter prints no separator between records.
    records = json.loads("[" + re.sub(r'}\s*{"key"', '},{"key"', text) + "]")
    last = {record["key"]["data"]["transactionalId"]: record["value"]["data"] for record in records}
    assert last["finished"]["transactionStatus"] == "CompleteCommit"
    assert last["running"]["transactionStatus"] == "CompleteAbort"
    assert last["finished"]["transactionTimeoutMs"] == int(TIMEOUT_MS)
