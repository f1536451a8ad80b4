"""A restored cluster issues no id that its original, or another restore, has issued since the backup."""

import contextlib
import itertools
import json
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, KafkaException, Producer
from harness import TIDELOG, TIMEOUT, Broker, Registry, SqlClient, free_address, http_request, run, wait_until
from harness.observer import COMMITTED, Observer

SMALL = {"transaction.state.log.num.partitions": 1, "offsets.topic.num.partitions": 1}
SETTINGS = {**SMALL, "group.initial.rebalance.delay.ms": 0}
NAMES = (f"n{number}" for number in itertools.count())


def back_up(node: Broker, store: Path) -> str:
    name: str = json.loads(node.cli("backup", "create", "--store", store, "--json"))["backup"]
    return name


def restored(store: Path, backup: str, *flags: str) -> Broker:
    node = Broker(*flags, settings=SETTINGS)
    run(TIDELOG, "backup", "restore", "--store", store, backup, "--node-id=1", f"--data-dir={node.directory}/data")
    return node


def register(registry: Registry, context: str = "") -> int:
    """Returns the id of a new schema."""
    name = next(NAMES)
    schema = json.dumps({"type": "record", "name": name, "fields": []})
    status, body = http_request("POST", f"{registry.url}/subjects/{context}{name}/versions", {"schema": schema})
    assert status == 200, body
    return int(body["id"])


@pytest.mark.parametrize("has_schemas", [True, False])
def test_schema_ids_are_not_reused(tmp_path: Path, has_schemas: bool) -> None:
    issued: list[tuple[str, int]] = []

    def register_more(node: Broker) -> None:
        with Registry(node.address) as registry:
            first = register(registry)
            issued.extend([("", first), ("other", register(registry, ":.other:"))])
        # A registry skips only once for each restore.
        with Registry(node.address) as registry:
            assert register(registry) == first + 1
            issued.append(("", first + 1))

    with Broker(settings=SETTINGS) as original:
        if has_schemas:
            with Registry(original.address) as registry:
                assert register(registry) == 1
        earlier = back_up(original, tmp_path)
        register_more(original)
        later = back_up(original, tmp_path)
        register_more(original)

    with restored(tmp_path, later) as node:
        node.cli("backup", "resume")
        register_more(node)
        of_restored = back_up(node, tmp_path)
        register_more(node)
    for backup in (earlier, earlier, of_restored):
        with restored(tmp_path, backup) as node:
            register_more(node)
    assert len(set(issued)) == len(issued), issued


def transact(observer: Observer, statistics: list[Any]) -> Producer:
    """Returns a producer that has committed a record, and reports its id and epoch to `statistics`."""
    settings = observer.settings({"transactional.id": "payer", "statistics.interval.ms": "50"})
    producer = Producer({**settings, "stats_cb": lambda text: statistics.append(json.loads(text)["eos"])})
    producer.init_transactions(TIMEOUT)
    producer.begin_transaction()
    producer.produce("events", "paid", partition=0)
    producer.commit_transaction(TIMEOUT)
    statistics.clear()
    wait_until(lambda: producer.poll(0.1) and statistics, "the producer's statistics")
    return producer


def join(node: Broker, protocol: str) -> tuple[str, int]:
    """Returns the member id and the generation or epoch that a new consumer gets."""
    settings = {**node.client_settings(), "group.id": protocol, "group.protocol": protocol}
    with contextlib.closing(Consumer(settings)) as consumer:
        consumer.subscribe(["events"])
        wait_until(lambda: consumer.poll(0.1) is None and consumer.assignment(), "an assignment")
        # librdkafka serializes the generation after a magic string, which ends with a colon.
        generation = consumer.consumer_group_metadata().partition(b":")[2][:4]
        return str(consumer.memberid()), int.from_bytes(generation, "little")


def issue_ids(node: Broker, sql: SqlClient) -> dict[str, object]:
    """Makes the cluster issue one id or epoch of each kind."""
    name = next(NAMES)
    statistics: list[Any] = []
    transact(Observer(node.address), statistics)
    member, generation = join(node, "classic")
    sql.run(f"CREATE STREAM {name} AS SELECT * FROM events;")
    return {
        "topic": json.loads(node.cli("topic", "create", name, "--json"))["id"],
        "producer": (statistics[-1]["producer_id"], statistics[-1]["producer_epoch"]),
        "member": member,
        "generation": generation,
        "member epoch": join(node, "consumer")[1],
        "query": sql.queries()[name.upper()]["id"].rpartition("_")[2],
    }


def leader_epoch(node: Broker) -> int:
    return int(json.loads(node.cli("topic", "describe", "events", "--json"))["partitions"][0]["leader_epoch"])


def test_ids_and_epochs_of_clients_and_queries_are_not_reused(tmp_path: Path) -> None:
    sql = SqlClient(free_address())
    flag = f"--sql={sql.address}"
    with Broker(flag, settings=SETTINGS) as original:
        original.create_topic("events")
        sql.run("CREATE STREAM events (n INT) WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON');")
        issued = [issue_ids(original, sql)]
        backup = back_up(original, tmp_path)
        issued.append(issue_ids(original, sql))
        epochs = [leader_epoch(original)]

    for _ in range(2):
        with restored(tmp_path, backup, flag) as node:
            node.cli("backup", "resume")
            issued += [issue_ids(node, sql), issue_ids(node, sql)]
            epochs.append(leader_epoch(node))
            node.assert_healthy()
    for kind in issued[0]:
        values = [ids[kind] for ids in issued]
        assert len(set(values)) == len(values), f"{kind}: {values}"
    assert epochs[0] < min(epochs[1:]) and epochs[1] != epochs[2]


def test_surviving_producer_cannot_commit_a_transaction_that_the_backup_has_only_in_part(tmp_path: Path) -> None:
    with Broker(settings=SETTINGS) as original:
        Observer(original.address).create("events")
        producer = transact(Observer(original.address), [])
        producer.begin_transaction()
        producer.produce("events", "debit", partition=0)
        assert producer.flush(TIMEOUT) == 0
        backup = back_up(original, tmp_path)
        producer.produce("events", "credit", partition=0)
        assert producer.flush(TIMEOUT) == 0

    node = restored(tmp_path, backup)
    node.address = node.addresses["PLAINTEXT"] = original.address
    with node:
        with pytest.raises(KafkaException, match="(?i)fenced"):
            producer.commit_transaction(TIMEOUT)
        observer = Observer(node.address)
        transact(observer, [])
        observer.await_stable("events")
        assert observer.read("events", COMMITTED) == ["paid", "paid"]
