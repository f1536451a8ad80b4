"""Checks one client library's transactions against three brokers. Every library must meet the same expectations.

COMMAND starts a small program around the library, and gets the bootstrap servers as its last argument. The program
reads one request per line, and responds with `ok [WORD...]` or `error TEXT`. A record's value is a decimal number, and
its partition is that number modulo 3.

    version                          Returns the library's version.
    init ID TIMEOUT_MS               Replaces the producer with a new one, and initializes its transactions.
    begin, commit, abort             Begins or ends a transaction.
    produce TOPIC VALUE...           Sends records, and waits for their acknowledgements.
    copy GROUP SOURCE TARGET COUNT   Joins the group and reads COUNT records from SOURCE, which has one partition.
                                     Begins a transaction with those records for TARGET and with the group's offset.
    read TOPIC ISOLATION COUNT       Returns the values from the start of the topic: at least COUNT, and any others that
                                     arrive in the next half second.
"""

import argparse
import contextlib
import dataclasses
import pathlib
import re
import select
import subprocess
import sys
from collections.abc import Callable, Iterable

from harness import Checks, Cluster, expect_equal
from observer import COMMITTED, PARTITIONS, TIMEOUT, UNCOMMITTED, Observer

LONG_TIMEOUT_MS = 600_000
SHORT_TIMEOUT_MS = 5_000
#: Matches the libraries' messages for PRODUCER_FENCED and INVALID_PRODUCER_EPOCH.
FENCED = "fence|epoch"
CONFIGS = ("group.initial.rebalance.delay.ms=0",)


class ClientError(Exception):
    """The library returned an error."""


class Client:
    """The program around a library."""

    def __init__(self, command: list[str], log: pathlib.Path) -> None:
        with open(log, "ab") as stderr:
            self.process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=stderr, text=True, bufsize=1
            )

    def request(self, *words: object) -> list[str]:
        assert self.process.stdin is not None and self.process.stdout is not None
        print(*words, file=self.process.stdin, flush=True)
        if not select.select([self.process.stdout], [], [], TIMEOUT)[0]:
            self.close()
            raise AssertionError(f"no response to {words} in {TIMEOUT} s")
        status, _, rest = self.process.stdout.readline().strip().partition(" ")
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
        expect_equal(by_partition(expected), by_partition(values))

    def expect_error(self, pattern: str, *words: object) -> None:
        try:
            self.request(*words)
        except ClientError as error:
            assert re.search(pattern, str(error), re.IGNORECASE), f"{words} failed with another error: {error}"
        else:
            raise AssertionError(f"{words} succeeded")

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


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


def commits(test: Fixture) -> None:
    """committed transactions over three partitions are read once and in order"""
    test.first.init(test.topic)
    for number in range(5):
        test.first.commit_with(test.topic, tens(number))
    test.first.expect_records(test.topic, COMMITTED, tens(0, 1, 2, 3, 4))


def aborts(test: Fixture) -> None:
    """read_committed skips aborted transactions, and read_uncommitted returns them"""
    test.first.init(test.topic)
    for number, outcome in enumerate(("abort", "commit", "abort", "abort", "commit")):
        test.first.begin_with(test.topic, tens(number))
        test.first.request(outcome)
    test.first.expect_records(test.topic, COMMITTED, tens(1, 4))
    test.first.expect_records(test.topic, UNCOMMITTED, tens(0, 1, 2, 3, 4))


def empty_transactions(test: Fixture) -> None:
    """an empty transaction can commit or abort"""
    test.first.init(test.topic)
    for number, outcome in enumerate(("abort", "commit", "abort")):
        test.first.request("begin")
        test.first.request(outcome)
        test.first.commit_with(test.topic, tens(number))
    test.first.expect_records(test.topic, COMMITTED, tens(0, 1, 2))


def open_transaction(test: Fixture) -> None:
    """read_committed stops at an open transaction, and continues when it ends"""
    test.first.init(test.topic)
    test.second.init(f"{test.topic}-other")
    test.second.commit_with(test.topic, tens(0))
    test.first.begin_with(test.topic, tens(1))
    test.second.commit_with(test.topic, tens(2))
    test.first.request("produce", test.topic, *tens(3))
    test.first.expect_records(test.topic, COMMITTED, tens(0))
    test.first.request("abort")
    test.first.expect_records(test.topic, COMMITTED, tens(0, 2))


def offsets(test: Fixture) -> None:
    """offsets sent in a transaction commit and abort with its records"""
    source, group = test.observer.create(f"{test.topic}-source", 1), f"{test.topic}-group"
    producer = test.observer.producer({})
    for value in tens(0, 1):
        producer.produce(source, str(value))
    expect_equal(0, producer.flush(TIMEOUT))
    before = None
    for outcome, after in (("abort", None), ("commit", 10), ("abort", 10), ("commit", 20)):
        test.first.init(test.topic)
        test.first.request("copy", group, source, test.topic, 10)
        expect_equal(before, test.observer.committed_offset(group, source, UNCOMMITTED))
        test.first.request(outcome)
        expect_equal(after, test.observer.committed_offset(group, source, COMMITTED))
        before = after
    test.first.expect_records(test.topic, COMMITTED, tens(0, 1))


def fencing(test: Fixture) -> None:
    """a new producer aborts a zombie's transaction, and the zombie can neither commit nor produce"""
    test.first.init(test.topic)
    test.first.begin_with(test.topic, tens(0))
    test.second.init(test.topic)
    test.second.commit_with(test.topic, tens(1))
    test.first.expect_error(FENCED, "commit")
    test.second.begin_with(test.topic, tens(2))
    test.first.init(test.topic)
    test.second.expect_error(FENCED, "produce", test.topic, *tens(3))
    test.first.commit_with(test.topic, tens(4))
    test.first.expect_records(test.topic, COMMITTED, tens(1, 4))
    test.first.expect_records(test.topic, UNCOMMITTED, tens(0, 1, 2, 4))


def timeout(test: Fixture) -> None:
    """the coordinator aborts a transaction that times out, and rejects a timeout above its maximum"""
    test.first.expect_error("timeout", "init", test.topic, 3_600_000)
    test.first.init(test.topic, SHORT_TIMEOUT_MS)
    test.first.begin_with(test.topic, tens(0))
    test.observer.await_stable(test.topic)
    # With protocol version 2, Kafka returns INVALID_TXN_STATE.
    test.first.expect_error(f"{FENCED}|invalid state", "commit")
    test.first.init(test.topic)
    test.first.commit_with(test.topic, tens(1))
    test.first.expect_records(test.topic, COMMITTED, tens(1))


def coordinator_killed(test: Fixture, cluster: Cluster) -> None:
    """an open transaction commits after kill -9 of its coordinator"""
    test.first.init(test.topic)
    test.first.begin_with(test.topic, tens(0))
    coordinator = cluster.nodes[test.observer.coordinator(test.topic)]
    coordinator.kill()
    try:
        test.commit_after_failover()
        test.first.commit_with(test.topic, tens(1))
    finally:
        coordinator.start()
    test.first.expect_records(test.topic, COMMITTED, tens(0, 1))


def cluster_killed(test: Fixture, cluster: Cluster) -> None:
    """committed, aborted and open transactions survive kill -9 of all brokers"""
    test.first.init(test.topic)
    test.first.commit_with(test.topic, tens(0))
    test.first.begin_with(test.topic, tens(1))
    test.first.request("abort")
    test.first.begin_with(test.topic, tens(2))
    cluster.end()
    cluster.start()
    test.commit_after_failover()
    test.first.commit_with(test.topic, tens(3))
    test.first.expect_records(test.topic, COMMITTED, tens(0, 2, 3))


def run(args: argparse.Namespace, directory: pathlib.Path, cluster: Cluster | None, checks: Checks) -> None:
    bootstrap = cluster.addresses if cluster else args.bootstrap_server
    command, log = [*args.command, bootstrap], directory / "client.log"
    observer = Observer(bootstrap)
    spare_topic = observer.create(f"{args.name}-spare", 1)
    with contextlib.closing(Client(command, log)) as first, contextlib.closing(Client(command, log)) as second:
        print("version:", *first.request("version"), flush=True)

        def check(step: Callable[..., None], *more: Cluster) -> None:
            with checks.check(f"transactions, {args.name}: {step.__doc__}"):
                topic = observer.create(f"{args.name}-{step.__name__}".replace("_", "-"))
                step(Fixture(first, second, observer, topic, spare_topic, not args.no_commit_retry), *more)
                observer.await_stable(topic)

        for step in (commits, aborts, empty_transactions, open_transaction, offsets, fencing, timeout):
            check(step)
        if cluster:
            check(coordinator_killed, cluster)
            check(cluster_killed, cluster)
            with checks.check(f"transactions, {args.name}: the brokers are running and logged no error"):
                for node in cluster.nodes.values():
                    node.is_fine()
    if checks.failed:
        print(log.read_text(errors="replace")[-3000:], file=sys.stderr)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bootstrap-server", help="use this empty cluster instead, and kill no brokers")
    parser.add_argument("--no-commit-retry", action="store_true", help="the library sends EndTxn only once")
    parser.add_argument("tidelog", help="the tidelog executable")
    parser.add_argument("directory", type=pathlib.Path, help="where to write data and logs")
    parser.add_argument("name", help="the library's name")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    args = parser.parse_args()
    directory = args.directory / f"transactions-{args.name}"
    directory.mkdir()
    checks = Checks()
    cluster = None if args.bootstrap_server else Cluster(args.tidelog, directory, configs=CONFIGS)
    try:
        if cluster:
            cluster.start()
        run(args, directory, cluster, checks)
    finally:
        if cluster:
            cluster.end()
    sys.exit(1 if checks.failed else 0)


if __name__ == "__main__":
    main()
