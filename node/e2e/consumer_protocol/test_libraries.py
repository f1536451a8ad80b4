"""Checks each client library with `group.protocol=consumer`. Every library must meet the same expectations."""

import collections
import contextlib
import threading
from collections.abc import Iterator
from typing import Any

import pytest
from harness import TIMEOUT, Cluster, wait_while_running
from harness.observer import COMMITTED, Observer, expect_same_records, wait_for

from .member import LIBRARIES, Member, await_balance

PARTITIONS = 6
each_library = pytest.mark.parametrize("library", LIBRARIES)


@contextlib.contextmanager
def load(observer: Observer, topic: str) -> Iterator[list[str]]:
    """Writes numbers to all partitions while the block runs. The list has them afterwards."""
    producer = observer.producer({})
    written: list[str] = []
    errors: list[object] = []
    done = threading.Event()

    def write() -> None:
        while not done.wait(0.1):
            value = str(len(written))
            partition = len(written) % PARTITIONS
            producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
            written.append(value)
            producer.poll(0)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield written
    finally:
        done.set()
        thread.join()
    assert producer.flush(TIMEOUT) == 0 and not any(errors)


def describe(observer: Observer, group: str) -> Any:
    return observer.admin.describe_consumer_groups([group])[group].result(TIMEOUT)


def await_type(observer: Observer, group: str, expected: str) -> None:
    wait_for(f"{group} to be a {expected} group", lambda: describe(observer, group).type.name == expected)


def await_commits(members: list[Member]) -> None:
    """Waits until each member has committed another record."""
    before = [len(member.lines("committed")) for member in members]
    pairs = list(zip(members, before, strict=True))
    wait_while_running(lambda: all(len(it.lines("committed")) > count for it, count in pairs), "further commits")


def expect_each_record(members: list[Member], written: list[str]) -> None:
    """Every record is read. Only one whose commit has failed may be read again."""

    def read(*kinds: str) -> collections.Counter[str]:
        return collections.Counter(value for member in members for kind in kinds for value in member.lines(kind))

    wait_while_running(lambda: read("committed", "uncommitted").keys() == set(written), f"{len(written)} records")
    assert [value for value, count in read("committed").items() if count > 1] == []


@pytest.mark.quick
def test_libraries_share_a_group(observer: Observer) -> None:
    topic = observer.create("shared", PARTITIONS)
    with load(observer, topic) as written:
        members = [Member(library, observer.bootstrap, topic, topic) for library in ("java", "librdkafka")]
        await_balance(members, PARTITIONS)
        await_commits(members)
        await_type(observer, topic, "CONSUMER")
        members[0].leave()
        await_balance(members[1:], PARTITIONS)
    expect_each_record(members, written)


@each_library
def test_pattern_finds_new_topics(observer: Observer, library: str) -> None:
    name = f"pattern-{library}"
    observer.create(f"{name}-1", 1)
    observer.create(f"{name}-x", 1)
    member = Member(library, observer.bootstrap, name, f"^{name}-[0-9]+")
    await_balance([member], 1)
    observer.create(f"{name}-22", 1)
    await_balance([member], 2)
    assert member.owned() == {f"{name}-1:0", f"{name}-22:0"}
    await_type(observer, name, "CONSUMER")


@each_library
def test_static_member_restarts_without_a_rebalance(observer: Observer, library: str) -> None:
    topic = observer.create(f"static-{library}", PARTITIONS)
    first, other = (Member(library, observer.bootstrap, topic, topic, instance=it) for it in "ab")
    await_balance([first, other], PARTITIONS)
    owned = first.owned()
    history = other.log()
    first.leave()
    second = Member(library, observer.bootstrap, topic, topic, instance="a")
    await_balance([second, other], PARTITIONS)
    assert second.owned() == owned
    assert other.log() == history


@each_library
def test_transactions_copy_each_record_once_while_members_change(observer: Observer, library: str) -> None:
    source = observer.create(f"source-{library}", PARTITIONS)
    target = observer.create(f"target-{library}")
    with load(observer, source) as written:
        members = [Member(library, observer.bootstrap, source, source, target=target)]
        await_commits(members)
        members.append(Member(library, observer.bootstrap, source, source, target=target))
        await_balance(members, PARTITIONS)
        await_commits(members)
        members[0].leave()
        await_balance(members[1:], PARTITIONS)
    wait_while_running(lambda: len({it for one in members for it in one.lines("committed")}) == len(written), "copies")
    observer.await_stable(target)
    expect_same_records(target, written, observer.read(target, COMMITTED))


@each_library
def test_group_migrates_in_both_directions_under_load(observer: Observer, library: str) -> None:
    topic = observer.create(f"migration-{library}", PARTITIONS)
    with load(observer, topic) as written:
        members = [Member(library, observer.bootstrap, topic, topic, protocol="classic") for _ in range(2)]
        await_balance(members, PARTITIONS)
        steps = [("consumer", "CONSUMER"), ("consumer", "CONSUMER"), ("classic", "CONSUMER"), ("classic", "CLASSIC")]
        for protocol, group_type in steps:
            members.append(Member(library, observer.bootstrap, topic, topic, protocol=protocol))
            await_balance(members[-3:], PARTITIONS)
            members[-3].leave()
            await_balance(members[-2:], PARTITIONS)
            await_commits(members[-2:])
            await_type(observer, topic, group_type)
    expect_each_record(members, written)


@pytest.mark.parametrize("cluster", [3], indirect=True)
def test_failover_of_the_coordinator_causes_no_rebalance(cluster: Cluster, observer: Observer) -> None:
    topic = observer.create("failover", PARTITIONS)
    with load(observer, topic) as written:
        members = [Member(library, observer.bootstrap, topic, topic) for library in LIBRARIES]
        await_balance(members, PARTITIONS)
        wait_for("a stable group", lambda: describe(observer, topic).state.name == "STABLE")
        history = [(member.lines("assigned"), member.lines("revoked")) for member in members]
        coordinator = cluster.nodes[describe(observer, topic).coordinator.id]
        coordinator.kill()
        await_commits(members)
        coordinator.start()
        await_commits(members)
    expect_each_record(members, written)
    assert [(member.lines("assigned"), member.lines("revoked")) for member in members] == history
