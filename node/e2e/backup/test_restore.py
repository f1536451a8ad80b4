"""A fault in a backup costs a restore only what it touches, and all nodes lose the same records."""

import contextlib
import json
import os
import shutil
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Producer, TopicPartition
from harness import TIMEOUT, Broker, Cluster
from harness.observer import COMMITTED, UNCOMMITTED, Observer

from .test_backup import SMALL, backup, create, fill, records, refusal, restore, target

#: The start of an index file that has aborted transactions.
INDEX_WITH_ABORTS = b"TLIX\0\0\0\2"


@pytest.fixture
def store(tmp_path: Path) -> Path:
    return tmp_path / "store"


def damage(store: Path, text: bytes) -> None:
    """Overwrites these bytes in every chunk."""
    chunks = [chunk for chunk in store.glob("backups/chunks/*/*") if text in chunk.read_bytes()]
    assert chunks
    for chunk in chunks:
        chunk.write_bytes(chunk.read_bytes().replace(text, bytes(len(text))))


def copy_of(store: Path, name: str) -> Path:
    return Path(shutil.copytree(store, store.with_name(name)))


def segments(node: Broker) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in node.directory.glob("data/segment-*")}


def commit(observer: Observer, group: str, topic: str, offset: int) -> None:
    with contextlib.closing(observer.consumer(COMMITTED, group)) as consumer:
        consumer.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)


def transactional(observer: Observer, name: str) -> Producer:
    producer = observer.producer({"transactional.id": name, "transaction.timeout.ms": "600000"})
    producer.init_transactions(TIMEOUT)
    return producer


def begin(producer: Producer, topic: str, value: str) -> None:
    producer.begin_transaction()
    producer.produce(topic, value, partition=0)
    assert producer.flush(TIMEOUT) == 0


def places(missing: list[Any]) -> list[tuple[Any, ...]]:
    return [(it["topic"], it["first_offset"], it["last_offset"]) for it in missing]


def test_all_nodes_lose_only_the_records_that_the_first_could_not_read(store: Path) -> None:
    with Cluster(3) as original:
        original.cli("topic", "create", "events", "--replication-factor=3")
        fill(original.brokers[0], 18_000)
        expected = records(original.brokers[0], "events", 18_000)
        commit(Observer(original.bootstrap), "readers", "events", 17_000)
        create(store, original.bootstrap)
    damaged, other = copy_of(store, "damaged"), copy_of(store, "other")
    damage(damaged, expected[12_000][-1])
    damage(other, expected[0][-1])

    cluster = Cluster(3)
    first, second, third = cluster.brokers
    message = refusal("backup", "restore", "--store", damaged, *target(first))
    first_token = (first.directory / "data/restored-from").read_text().split()[1]
    [restored] = backup("restore", damaged, *target(first), "--allow-partial")
    [(_, start, last)] = places(restored["missing"])
    assert 0 < start <= 12_000 <= last < 17_999
    assert f"offsets {start} to {last} of events-0" in message and "--allow-partial" in message
    # The nodes that were restored with the first token must not join this cluster.
    assert first_token.split(".")[2] != restored["token"].split(".")[2]

    token = ["--token", restored["token"]]
    assert "differ from the others" in refusal("backup", "restore", "--store", other, *target(second), *token)
    restore(damaged, second, *token)
    restore(store, third, *token)
    assert segments(first) == segments(second) == segments(third)
    kept = expected[:start] + expected[last + 1:]
    with cluster:
        cluster.cli("cluster", "health", "--wait")
        assert records(first, "events", len(kept)) == kept
        assert Observer(cluster.bootstrap).committed_offset("readers", "events", COMMITTED) == 17_000
        cluster.assert_healthy()


def test_damage_is_listed_and_each_loss_has_its_own_line(store: Path) -> None:
    with Broker() as original:
        create(store, original.address)
        for topic in ("logs", "spans"):
            original.create_topic(topic)
            original.produce(topic, ["doomed-record"])
        create(store, original.address)
    damage(store, b"doomed-record")
    refusal("backup", "verify", "--store", store)
    assert [it["state"] for it in backup("list", store)] == ["complete", "damaged"]

    node = Broker()
    command = ["backup", "restore", "--store", store, *target(node)]
    heading, logs, spans, advice = refusal(*command).splitlines()[-4:]
    assert heading.endswith("would lack:") and "Add --allow-partial" in advice
    assert "offsets 0 to 0 of logs-0" in logs and "offsets 0 to 0 of spans-0" in spans
    restore(store, node, "--allow-partial")
    assert "is already restored" in refusal(*command)


def test_lost_markers_and_indexes_expose_no_aborted_record(store: Path) -> None:
    def fill_segment(name: str) -> None:
        original.produce_records("ledger", [{"value": name.ljust(700_000), "partition": 0}])

    def committed(node: Broker, topic: str = "ledger") -> str:
        return " ".join(value.strip() for value in Observer(node.address).read(topic, COMMITTED))

    with Broker(settings=SMALL) as original:
        original.create_topic("ledger", 3, {"segment.bytes": 1 << 20})
        aborter, committer = (transactional(Observer(original.address), name) for name in ("aborter", "committer"))
        begin(aborter, "ledger", "aborted")
        begin(committer, "ledger", "spanning")
        fill_segment("first")
        fill_segment("second-segment")
        aborter.abort_transaction(TIMEOUT)
        committer.commit_transaction(TIMEOUT)
        Observer(original.address).await_stable("ledger")
        fill_segment("third")
        begin(aborter, "ledger", "later")
        aborter.commit_transaction(TIMEOUT)
        Observer(original.address).await_stable("ledger")
        create(store, original.address)

    for name, texts, missing, expected in [
        ("index", [INDEX_WITH_ABORTS], [], "spanning first second-segment third later"),
        ("markers", [b"second-segment"], [("ledger", 3, 5)], "spanning first third later"),
        ("both", [INDEX_WITH_ABORTS, b"second-segment"], [("ledger", 0, 1), ("ledger", 3, 5)], "first third later"),
        ("end", [b"later"], [("ledger", 6, 8)], "spanning first second-segment"),
    ]:
        damaged = copy_of(store, name)
        for text in texts:
            damage(damaged, text)
        node = Broker(settings=SMALL)
        [restored] = backup("restore", damaged, *target(node), *(["--allow-partial"] if missing else []))
        assert places(restored["missing"]) == missing
        with node:
            assert committed(node) == expected
            assert Observer(node.address).ends("ledger", UNCOMMITTED) == [9, 0, 0]
            if not missing:
                node.cli("topic", "restore", "--store", damaged, "--backup=latest", "--from=ledger", "again")
                assert committed(node, "again") == expected
            node.assert_healthy()


def test_transactions_of_a_lost_coordinator_are_aborted(store: Path) -> None:
    name = "payer-" * 100
    with Broker(settings=SMALL) as original:
        observer = Observer(original.address)
        observer.create("payments")
        producer = transactional(observer, name)
        begin(producer, "payments", "committed")
        producer.commit_transaction(TIMEOUT)
        begin(producer, "payments", "open")
        create(store, original.address)
    damage(store, name.encode())

    node = Broker(settings=SMALL)
    [restored] = backup("restore", store, *target(node), "--allow-partial")
    kinds = {(it["topic"], it["kind"]) for it in restored["missing"]}
    assert kinds == {("__transaction_state", "partition"), ("payments", "transaction")}
    with node:
        observer = Observer(node.address)
        observer.await_stable("payments")
        producer = transactional(observer, name)
        begin(producer, "payments", "new")
        producer.commit_transaction(TIMEOUT)
        observer.await_stable("payments")
        assert observer.read("payments", COMMITTED) == ["committed", "new"]
        node.cli("topic", "restore", "--store", store, "--backup=latest", "--from=payments", "again")
        assert observer.read("again", COMMITTED) == ["committed"]
        node.assert_healthy()


def test_excluded_topics_continue_after_the_offsets_of_their_groups(store: Path) -> None:
    with Broker(settings=SMALL) as original:
        for topic in ("events", "logs", "spans", "traces"):
            original.create_topic(topic)
            original.produce(topic, [f"{topic}-record-{n}" for n in range(10)])
        observer = Observer(original.address)
        commit(observer, "readers", "traces", 7)
        # The first offset of this group is still pending.
        producer = transactional(observer, "copier")
        producer.begin_transaction()
        with contextlib.closing(observer.consumer(COMMITTED, "copiers")) as consumer:
            group = consumer.consumer_group_metadata()
            producer.send_offsets_to_transaction([TopicPartition("spans", 0, 5)], group, TIMEOUT)
        create(store, original.address, "--exclude=spans", "--exclude=traces")
    assert backup("verify", store)[0]["excluded"] == ["spans", "traces"]
    damage(store, b"logs-record-3")

    node = Broker(settings=SMALL)
    assert "offsets 0 to 9 of logs-0" in refusal("backup", "restore", "--store", store, *target(node))
    [restored] = backup("restore", store, *target(node), "--exclude=l.gs")
    assert (restored["missing"], restored["excluded"]) == ([], ["logs", "spans", "traces"])
    with node:
        assert len(records(node, "events", 10)) == 10
        for topic, offset in [("logs", 10), ("spans", 5), ("traces", 7)]:
            node.produce(topic, ["new"])
            assert [it.offset() for it in node.consume(topic, 1)] == [offset]
        node.assert_healthy()


def test_damaged_metadata_is_corrected_or_costs_only_its_backup(store: Path) -> None:
    topic = "long-name-" * 20
    with Broker() as original:
        original.create_topic("events")
        first = create(store, original.address)["backup"]
        original.create_topic(topic)
        create(store, original.address)
    flipped = copy_of(store, "flipped")
    [chunk] = [it for it in flipped.glob("backups/chunks/*/*") if topic.encode() in it.read_bytes()]
    chunk.write_bytes(chunk.read_bytes().replace(b"long-name", b"long.name", 1))
    assert "which a restore corrects" in refusal("backup", "verify", "--store", flipped)
    with restore(flipped, Broker()) as node:
        assert json.loads(node.cli("topic", "describe", topic, "--json"))["partitions"]

    damage(store, topic.encode())
    node = Broker()
    assert "choose another" in refusal("backup", "restore", "--store", store, *target(node), "--allow-partial")
    restore(store, node, first)


def test_repeated_restore_writes_new_files_without_downloading_them_again(store: Path) -> None:
    with Broker() as original:
        original.create_topic("events")
        fill(original, 1000)
        expected = records(original, "events", 1000)
        create(store, original.address)
    node = restore(store, Broker())
    (node.directory / "data/meta.json").unlink()
    damage(store, expected[0][-1])
    # A link keeps the old inode, whose pages may never have reached the device.
    segment = max(node.directory.glob("data/segment-*"), key=lambda it: it.stat().st_size)
    old = node.directory / "old"
    old.hardlink_to(segment)
    with restore(store, node):
        assert not old.samefile(segment)
        assert records(node, "events", 1000) == expected


@pytest.mark.skipif(os.geteuid() != 0, reason="the refusal applies only to root")
def test_root_restores_to_the_directory_of_another_user_only_if_it_grants_a_group(store: Path) -> None:
    with Broker() as original:
        create(store, original.address)
    node = Broker()
    data = node.directory / "data"
    data.mkdir(mode=0o700)
    os.chown(data, 4321, 4321)
    assert "sudo -u '#4321'" in refusal("backup", "restore", "--store", store, *target(node))
    assert not list(data.iterdir())

    data.chmod(0o2770)
    restore(store, node)
    assert {(it.stat().st_gid, it.stat().st_mode & 0o060) for it in data.iterdir()} == {(4321, 0o060)}
