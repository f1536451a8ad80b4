"""Runs Apache Kafka's TransactionsCommand against three brokers: `transactions_command.py TIDELOG DIRECTORY JARS`."""

import json
import pathlib
import re
import subprocess
import sys

from confluent_kafka import KafkaException, Producer
from harness import Checks, Cluster, expect_equal
from observer import COMMITTED, PARTITIONS, TIMEOUT, UNCOMMITTED, Observer, wait_for

TOPIC = "orders"
TIMEOUT_MS = "600000"


class Fixture:
    """A topic with one committed transaction of the id `finished`, and then an open one of the id `running`."""

    def __init__(self, bootstrap: str, jars: str) -> None:
        self.observer, self.jars = Observer(bootstrap), jars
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
        expect_equal(0, producer.flush(TIMEOUT))
        return producer

    def java(self, tool: str, *arguments: str) -> str:
        command = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{self.jars}/*"]
        command += [f"org.apache.kafka.tools.{tool}", "--bootstrap-server", self.observer.bootstrap, *arguments]
        result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        assert result.returncode == 0, f"{arguments}: {result.stdout[-500:]} {result.stderr[-1500:]}"
        return result.stdout

    def table(self, *arguments: str) -> list[dict[str, str]]:
        """Runs the command, and returns the rows that it printed."""
        lines = self.java("TransactionsCommand", *arguments).splitlines()
        header, *rows = ([cell.strip() for cell in line.split("\t")] for line in lines)
        return [dict(zip(header, row, strict=True)) for row in rows]

    def states(self, *filters: str) -> dict[str, str]:
        return {row["TransactionalId"]: row["TransactionState"] for row in self.table("list", *filters)}

    def expect_aborted(self, producer: Producer) -> None:
        self.observer.await_stable(TOPIC)
        try:
            producer.commit_transaction(TIMEOUT)
        except KafkaException as error:
            expect_equal("_FENCED", error.args[0].name())
        else:
            raise AssertionError("the aborted transaction was committed")
        expect_equal(["finished"] * PARTITIONS, self.observer.read(TOPIC, COMMITTED))


def lists(test: Fixture) -> None:
    """list shows each id's state, and filters by duration and pattern"""
    expected = {"finished": "CompleteCommit", "running": "Ongoing"}
    wait_for(f"the states {expected}", lambda: test.states() == expected)
    expect_equal({}, test.states("--duration-filter", "3600000"))
    expect_equal({"running": "Ongoing"}, test.states("--transactional-id-pattern", "run.*"))


def describes(test: Fixture) -> None:
    """describe and describe-producers agree about an open transaction"""
    (transaction,) = test.table("describe", "--transactional-id", "running")
    expect_equal(("Ongoing", TIMEOUT_MS), (transaction["TransactionState"], transaction["TransactionTimeoutMs"]))
    expect_equal(str(test.observer.coordinator("running")), transaction["CoordinatorId"])
    partitions = sorted(transaction["TopicPartitions"].split(","))
    expect_equal([f"{TOPIC}-{index}" for index in range(PARTITIONS)], partitions)
    rows = test.table("describe-producers", "--topic", TOPIC, "--partition", "0")
    producers = {row["CurrentTransactionStartOffset"]: (row["ProducerId"], row["ProducerEpoch"]) for row in rows}
    # The committed record and its marker have offsets 0 and 1.
    expect_equal(["2", "None"], sorted(producers))
    expect_equal((transaction["ProducerId"], transaction["ProducerEpoch"]), producers["2"])


def finds_no_hanging(test: Fixture) -> None:
    """find-hanging does not report an open transaction that its coordinator knows"""
    expect_equal([], test.table("find-hanging", "--topic", TOPIC, "--max-transaction-timeout", "0"))
    expect_equal([], test.table("find-hanging", "--broker-id", "1", "--max-transaction-timeout", "0"))


def aborts(test: Fixture) -> None:
    """abort in one partition ends the transaction in all partitions, and fences its producer"""
    test.java("TransactionsCommand", "abort", "--topic", TOPIC, "--partition", "0", "--start-offset", "2")
    test.expect_aborted(test.running)


def terminates(test: Fixture) -> None:
    """forceTerminateTransaction aborts a transaction, and fences its producer"""
    producer = test.begin("terminated")
    test.java("TransactionsCommand", "forceTerminateTransaction", "--transactionalId", "terminated")
    test.expect_aborted(producer)


def formats(test: Fixture) -> None:
    """TransactionLogMessageFormatter reads __transaction_state"""
    count = sum(test.observer.ends("__transaction_state", UNCOMMITTED))
    text = test.java(
        "consumer.ConsoleConsumer",
        *("--topic", "__transaction_state", "--from-beginning", "--max-messages", str(count)),
        *("--formatter", "org.apache.kafka.tools.consumer.TransactionLogMessageFormatter"),
    )
    # The formatter prints no separator between records.
    records = json.loads("[" + re.sub(r'}\s*{"key"', '},{"key"', text) + "]")
    last = {record["key"]["data"]["transactionalId"]: record["value"]["data"] for record in records}
    complete_commit, complete_abort = 4, 5
    expect_equal(complete_commit, last["finished"]["transactionStatus"])
    expect_equal(complete_abort, last["running"]["transactionStatus"])
    expect_equal(int(TIMEOUT_MS), last["finished"]["transactionTimeoutMs"])


def main(tidelog: str, directory: str, jars: str) -> None:
    checks, cluster = Checks(), Cluster(tidelog, pathlib.Path(directory) / "transactions-command")
    try:
        cluster.start()
        test = Fixture(cluster.addresses, jars)
        for step in (lists, describes, finds_no_hanging, aborts, terminates, formats):
            with checks.check(f"Kafka's transaction tools: {step.__doc__}"):
                step(test)
        with checks.check("Kafka's transaction tools: the brokers are running and logged no error"):
            for node in cluster.nodes.values():
                node.is_fine()
    finally:
        cluster.end()
    sys.exit(1 if checks.failed else 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
