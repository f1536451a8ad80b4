"""A backup of a running cluster restores its records, offsets, transactions, users and queries from one instant."""

import collections
import contextlib
import itertools
import json
import random
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import KafkaException, Producer, TopicPartition
from harness import (
    TIDELOG,
    TIMEOUT,
    Broker,
    Cluster,
    Program,
    SqlClient,
    attempt,
    free_address,
    run,
    wait_until,
    write_properties,
)
from harness.observer import COMMITTED, PARTITIONS, UNCOMMITTED, Observer, expect_same_records
from security.secure_broker import AUTHORIZER, password

SMALL = {"transaction.state.log.num.partitions": 3, "offsets.topic.num.partitions": 3}


@pytest.fixture
def store(tmp_path: Path) -> Path:
    return tmp_path / "store"


def backup(command: str, store: Path, *flags: object) -> list[Any]:
    """Returns the objects that a successful `tidelog backup` prints."""
    output = run(TIDELOG, "backup", command, "--store", store, "--json", *flags)
    return [json.loads(line) for line in output.splitlines()]


def create(store: Path, bootstrap: str, *flags: object) -> Any:
    return backup("create", store, "--bootstrap-server", bootstrap, *flags)[0]


def target(node: Broker) -> list[str]:
    return [f"--node-id={node.node_id}", f"--data-dir={node.directory}/data"]


def restore(store: Path, node: Broker, *flags: object) -> Broker:
    backup("restore", store, *target(node), *flags)
    return node


def refusal(*arguments: object) -> str:
    result = attempt(TIDELOG, *arguments)
    assert result.returncode == 1, result
    return result.stderr


def records(node: Broker, topic: str, count: int) -> list[tuple[Any, ...]]:
    messages = node.consume(topic, count)
    return sorted((it.partition(), it.offset(), it.timestamp(), it.key(), it.value()) for it in messages)


def fill(node: Broker, count: int) -> None:
    """Appends records of 1 kB to `events`."""
    node.produce_records("events", ({"key": n, "value": random.randbytes(1000)} for n in range(count)))


def is_paused(node: Broker) -> bool:
    return json.loads(node.cli("cluster", "health", "--wait", "--json"))["paused"] is True


@pytest.mark.quick
def test_one_node_is_backed_up_restored_and_pruned(store: Path) -> None:
    settings = {**SMALL, "log.retention.check.interval.ms": 100}
    transactional = {"transactional.id": "payer", "transaction.timeout.ms": "600000"}
    with Broker(settings=settings) as original:
        observer = Observer(original.address)
        observer.create("events")
        observer.create("payments")
        fill(original, 1000)
        first = create(store, original.address)
        fill(original, 10)
        expected = records(original, "events", 1010)
        with contextlib.closing(observer.consumer(COMMITTED, "readers")) as consumer:
            consumer.commit(offsets=[TopicPartition("events", 0, 42)], asynchronous=False)
        producer = observer.producer(transactional)
        producer.init_transactions(TIMEOUT)
        producer.begin_transaction()
        producer.produce("payments", "committed", partition=0)
        producer.commit_transaction(TIMEOUT)
        producer.begin_transaction()
        producer.produce("payments", "open", partition=0)
        assert producer.flush(TIMEOUT) == 0
        second = create(store, original.address)
        assert first["new_bytes"] > 1_000_000 and 10_000 < second["new_bytes"] < 100_000
        assert [it["backup"] for it in backup("list", store)] == [first["backup"], second["backup"]]
        producer.commit_transaction(TIMEOUT)
        fill(original, 10)

        original.cli("topic", "delete", "events")
        original.cli("topic", "restore", "--store", store, "--backup", second["backup"], "--from", "events", "again")
        assert records(original, "again", 1010) == expected
        original.assert_healthy()

    # The second backup still needs the records that the first has copied.
    assert backup("prune", store, "--keep", "30d")[0]["deleted"] == []
    assert backup("prune", store, "--keep", "0s")[0]["deleted"] == [first["backup"]]
    assert [(it["backup"], it["problems"]) for it in backup("verify", store)] == [(second["backup"], [])]

    with restore(store, Broker(settings=settings)) as node:
        assert is_paused(node)
        node.cli("topic", "alter", "events", "--config", "retention.ms=1", "--accept-data-loss")
        observer = Observer(node.address)
        assert observer.committed_offset("readers", "events", COMMITTED) == 42
        assert not observer.is_stable("payments")
        observer.producer(transactional).init_transactions(TIMEOUT)
        observer.await_stable("payments")
        assert observer.read("payments", COMMITTED) == ["committed"]
        assert observer.read("payments", UNCOMMITTED) == ["committed", "open"]
        assert records(node, "events", 1010) == expected

        node.cli("backup", "resume")
        assert not is_paused(node)
        watermarks = observer.offset_readers[COMMITTED].get_watermark_offsets
        wait_until(lambda: watermarks(TopicPartition("events", 0), TIMEOUT)[0] > 0, "retention to continue")
        node.assert_healthy()


class Bank:
    """Each transfer is a transaction with a debit and a credit in different partitions of `ledger`."""

    def __init__(self, bootstrap: str) -> None:
        self.observer = Observer(bootstrap)
        self.observer.create("ledger")
        self.numbers = itertools.count()
        self.acknowledged: list[int] = []
        self.closed = threading.Event()

    def transfer(self, producer: Producer) -> None:
        number = next(self.numbers)
        amount = random.randint(1, 100)
        producer.begin_transaction()
        for account, change in zip(random.sample(range(PARTITIONS), 2), (-amount, amount), strict=True):
            producer.produce("ledger", json.dumps([number, change]), partition=account)
            # Most backups then fall inside a transaction, and the ledger grows more slowly than they copy it.
            producer.flush(5)
            self.closed.wait(0.03)
        if number % 10 == 0:
            producer.abort_transaction(10)
            return
        producer.commit_transaction(10)
        self.acknowledged.append(number)

    def work(self, name: str) -> None:
        while not self.closed.is_set():
            with contextlib.suppress(KafkaException):
                producer = self.observer.producer({"transactional.id": name, "transaction.timeout.ms": "10000"})
                producer.init_transactions(10)
                while not self.closed.is_set():
                    self.transfer(producer)

    @contextlib.contextmanager
    def working(self) -> Iterator[None]:
        with ThreadPoolExecutor() as pool:
            workers = [pool.submit(self.work, f"bank-{n}") for n in range(3)]
            try:
                yield
            finally:
                self.closed.set()
        for worker in workers:
            worker.result()

    def await_transfers(self, count: int) -> None:
        goal = len(self.acknowledged) + count
        wait_until(lambda: len(self.acknowledged) >= goal, f"{count} more transfers")


def balanced_transfers(observer: Observer) -> set[int]:
    """Returns the committed transfers, after the open ones have ended. Each must have one debit and its credit."""
    observer.await_stable("ledger")
    changes = collections.defaultdict(list)
    for number, change in map(json.loads, observer.read("ledger", COMMITTED)):
        changes[number].append(change)
    assert not {number: it for number, it in changes.items() if len(it) != 2 or sum(it) != 0}
    return set(changes)


def test_backups_taken_while_brokers_are_killed_restore_balanced_accounts(store: Path) -> None:
    rounds = 4
    #: The transfers that were acknowledged before each completed backup began.
    required: dict[str, set[int]] = {}
    failures: list[str] = []

    def try_backup(*flags: str) -> None:
        acknowledged = set(bank.acknowledged)
        result = attempt(TIDELOG, "backup", "create", "--store", store, "--json", "-b", original.bootstrap, *flags)
        if result.returncode == 0:
            required[json.loads(result.stdout)["backup"]] = acknowledged
        else:
            assert result.returncode == 1, result
            failures.append(result.stderr)

    with Cluster(3, lambda: Broker(settings={**SMALL, "log.roll.ms": 3000})) as original:
        original.cli("cluster", "config", "set", "log.retention.ms=987654321")
        bank = Bank(original.bootstrap)
        with bank.working(), ThreadPoolExecutor() as pool:
            for victim in itertools.islice(itertools.cycle(original.brokers), rounds):
                bank.await_transfers(50)
                # The low rate makes it likely that the broker dies during the copy.
                interrupted = pool.submit(try_backup, "--rate=40000")
                bank.await_transfers(random.randrange(20))
                victim.kill()
                try_backup()
                victim.start()
                interrupted.result()
        committed = balanced_transfers(bank.observer)
        original.assert_healthy()
    assert len(required) >= rounds, failures
    assert {it["backup"] for it in backup("list", store)} == set(required)

    for name, acknowledged in required.items():
        with restore(store, Broker(), name, "--nodes=1") as node:
            assert acknowledged <= balanced_transfers(Observer(node.address)) <= committed, name
            assert "987654321" in node.cli("cluster", "config", "get", "log.retention.ms", "--json")
            node.assert_healthy()

    name = random.choice(list(required))
    cluster = Cluster(3)
    first, *others = cluster.brokers
    [restored] = backup("restore", store, name, *target(first))
    for node in others:
        restore(store, node, "--token", restored["token"])
    with cluster:
        cluster.cli("cluster", "health", "--wait")
        observer = Observer(cluster.bootstrap)
        transfers = balanced_transfers(observer)
        assert required[name] <= transfers <= committed, name
        first.kill()
        assert balanced_transfers(observer) == transfers
        first.start()
        cluster.assert_healthy()


def test_users_and_acls_are_restored_and_only_a_super_user_creates_a_backup(store: Path, tmp_path: Path) -> None:
    def login(user: str) -> str:
        settings = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user,
                    "sasl.password": password(user)}
        return f"--command-config={write_properties(tmp_path / f'{user}.properties', settings)}"

    for user in ("admin", "alice"):
        (tmp_path / user).write_text(password(user))
    settings = {**AUTHORIZER, "sasl.enabled.mechanisms": "SCRAM-SHA-512"}
    settings |= {"tidelog.bootstrap.user": "admin", "tidelog.bootstrap.password.file": tmp_path / "admin"}
    admin, alice = login("admin"), login("alice")
    with Broker(settings=settings, listeners=["SASL_PLAINTEXT"]) as original:
        original.cli("user", "create", "alice", "--password-file", tmp_path / "alice", admin)
        original.cli("acl", "add", "--allow-principal=User:alice", "--topic=open", "--cluster", admin)
        for topic in ("open", "private"):
            original.cli("topic", "create", topic, admin)
        acls = original.cli("acl", "list", admin)
        assert "super user" in refusal("backup", "create", "--store", store, "-b", original.address, alice)
        assert not [path for path in store.rglob("*") if path.is_file()]
        create(store, original.address, admin)

    with restore(store, Broker(settings=settings, listeners=["SASL_PLAINTEXT"])) as node:
        assert node.cli("acl", "list", admin) == acls
        node.cli("produce", "open", alice, stdin="allowed\n")
        assert "authoriz" in refusal("topic", "describe", "private", "-b", node.address, alice).lower()
        node.assert_healthy()


def test_queries_wait_for_the_resume_and_continue_exactly_once(store: Path) -> None:
    def produce(node: Broker, numbers: range) -> None:
        node.produce_records("events", ({"key": f"k{n % 5}", "value": {"n": n}} for n in numbers))

    sql = SqlClient(free_address())
    with Broker(f"--sql={sql.address}", settings=SMALL) as original:
        Observer(original.address).create("events")
        sql.run("""
            CREATE STREAM events (k STRING KEY, n INT) WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON');
            CREATE STREAM even AS SELECT * FROM events WHERE n % 2 = 0;
            CREATE TABLE counts AS SELECT k, COUNT(*) AS count FROM events GROUP BY k;
        """)
        produce(original, range(500))
        sql.await_rows("SELECT * FROM counts;", [[f"k{n}", 100] for n in range(5)])
        # The queries are still at work on these records during the backup.
        produce(original, range(500, 10_000))
        create(store, original.address)

    with restore(store, Broker(f"--sql={sql.address}", settings=SMALL)) as node:
        produce(node, range(10_000, 10_500))
        wait_until(lambda: "backup resume" in json.dumps(sql.queries()["EVEN"]), "the query to report the pause")
        observer = Observer(node.address)
        assert '{"N":10000}' not in observer.read("EVEN", UNCOMMITTED)
        node.cli("backup", "resume")
        sql.await_rows("SELECT * FROM counts;", [[f"k{n}", 2100] for n in range(5)])
        expected = [f'{{"N":{n}}}' for n in range(0, 10_500, 2)]
        wait_until(lambda: set(expected) <= set(observer.read("EVEN", COMMITTED)), "all results")
        observer.await_stable("EVEN")
        expect_same_records("EVEN", expected, observer.read("EVEN", COMMITTED))
        node.assert_healthy()


@contextlib.contextmanager
def grown_to_three(founder: Broker) -> Iterator[None]:
    """Starts the node and two others, and waits until every partition has three replicas in sync."""

    def has_grown() -> bool:
        topics = map(json.loads, founder.cli("topic", "describe", "--json").splitlines())
        return all(len(it["in_sync"]) == 3 for topic in topics for it in topic["partitions"])

    with founder.with_peer_port(1), Broker().with_peer_port(2, founder), Broker().with_peer_port(3, founder):
        wait_until(has_grown, "three replicas of every partition")
        yield


def test_replicas_that_a_restore_to_one_node_left_out_return_with_new_brokers(store: Path) -> None:
    with Cluster(3) as original:
        original.cli("topic", "create", "events", "--replication-factor=3")
        fill(original.brokers[0], 10)
        create(store, original.bootstrap)
    node = restore(store, Broker(), "--nodes=1")
    with grown_to_three(node):
        assert len(records(node, "events", 10)) == 10


def test_topics_of_queries_on_a_single_node_grow_after_a_restore(store: Path) -> None:
    sql = SqlClient(free_address())
    with Broker(f"--sql={sql.address}", settings=SMALL) as original:
        original.create_topic("events")
        sql.run("""
            CREATE STREAM events (k STRING KEY, n INT) WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON');
            CREATE TABLE counts AS SELECT k, COUNT(*) AS count FROM events GROUP BY k;
        """)
        create(store, original.address)
    node = restore(store, Broker(settings=SMALL))
    with grown_to_three(node):
        assert "-changelog" in node.cli("topic", "describe", "--json")


def test_killed_create_is_continued_by_the_next(store: Path) -> None:
    with Broker() as original:
        original.create_topic("events", PARTITIONS)
        fill(original, 10_000)
        expected = records(original, "events", 10_000)
        with Program(TIDELOG, "backup", "create", "--store", store, "-b", original.address, "--rate=50000"):
            wait_until(lambda: list(store.glob("backups/runs/*/1")), "the command to save its progress")
        assert "no complete backup" in refusal("backup", "list", "--store", store)
        [killed] = store.glob("backups/runs/*")
        created = create(store, original.address)
        assert created["new_bytes"] < created["bytes"]
        original.assert_healthy()

    assert backup("prune", store, "--delete", killed.name)[0]["deleted"] == [killed.name]
    with restore(store, Broker()) as node:
        assert records(node, "events", 10_000) == expected


def flip_a_bit(path: Path) -> None:
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)


@pytest.mark.parametrize("damage", [flip_a_bit, Path.unlink])
def test_damaged_chunk_is_named_and_not_restored(store: Path, damage: Callable[[Path], None]) -> None:
    node = Broker()
    with Broker() as original:
        original.create_topic("events")
        fill(original, 1000)
        create(store, original.address)
        damage(max(store.glob("backups/chunks/*/*"), key=lambda chunk: chunk.stat().st_size))
        for command in (["verify"], ["restore", *target(node)]):
            message = refusal("backup", *command, "--store", store)
            assert "offsets 0 to 999" in message and "events" in message
        assert not (node.directory / "data/meta.json").exists()
        create(store, original.address, "--full")
    assert backup("verify", store)[0]["problems"] == []


@pytest.mark.parametrize("damage", [Path.unlink, lambda chunk: chunk.write_bytes(bytes(chunk.stat().st_size))])
def test_prune_keeps_older_backups_if_the_latest_is_damaged(store: Path, damage: Callable[[Path], object]) -> None:
    with Broker() as original:
        original.create_topic("events")
        fill(original, 100)
        first, second = (create(store, original.address, "--full")["backup"] for _ in range(2))
    damage(max(store.glob(f"backups/chunks/{second}/*"), key=lambda chunk: chunk.stat().st_size))
    assert f"--delete {second}" in refusal("backup", "prune", "--store", store, "--keep", "0s")
    output = run(TIDELOG, "backup", "restore", "--store", store, first, "--nodes=1,2", *target(Broker()))
    assert output.splitlines()[1].startswith("restore each of the nodes")
