"""The share consumers of Java, librdkafka and franz-go work through queues, also while brokers and workers die."""

import json
import re
from collections.abc import Iterator

import pytest
from harness import Broker, Cluster, wait_until

from .workers import COMMANDS, SETTINGS, Queue

DELIVERY_LIMIT = 5


@pytest.fixture(scope="module")
def broker() -> Iterator[Broker]:
    with Broker(settings=SETTINGS) as started:
        yield started


@pytest.mark.parametrize("library", ["java", pytest.param("librdkafka", marks=pytest.mark.quick), "franz-go"])
def test_each_record_is_delivered_as_often_as_its_acknowledgements_demand(broker: Broker, library: str) -> None:
    with Queue(broker, broker.address, library, "--partitions=1") as queue:
        queue.add(1, ("poison",))
        queue.add(300)
        for _ in range(2):
            queue.start_worker(library)
        queue.await_empty()
        deliveries = {"retry": [1, 2], "poison": list(range(1, DELIVERY_LIMIT + 1))}
        expected = {value: deliveries.get(value.split("-")[0], [1]) for value in queue.values}
        assert queue.counts("received") == expected
        wait_until(lambda: len(queue.counts("finished")) == len(expected) - 1, "the last confirmation")
        assert queue.counts("finished") == {value: expected[value][-1:] for value in queue.values[1:]}
    assert re.search(rf"delivery limit.* group={library} partition={library}-0 offsets=0\n", broker.log())
    broker.assert_healthy()


def assert_no_record_is_lost_or_repeated(queue: Queue) -> None:
    """A killed process may have printed nothing, so delivery counts can have gaps and confirmations can be missing."""
    queue.await_empty()
    received = queue.counts("received")
    finished = queue.counts("finished")
    assert received.keys() == set(queue.values)
    for value, counts in received.items():
        assert len(counts) == len(set(counts)), f"{value} was delivered twice with the same count: {counts}"
        assert finished.get(value, counts[-1:]) == counts[-1:], f"{value} was delivered after it was finished: {counts}"
        assert not value.startswith("retry") or counts[-1] > 1, f"{value} was released and never delivered again"


def leader(node: Broker, topic: str) -> int:
    described = json.loads(node.cli("topic", "describe", topic, "--json"))
    return int(described["partitions"][0]["leader"])


def test_every_record_is_counted_while_brokers_and_workers_are_killed() -> None:
    with (
        Cluster(3, lambda: Broker(settings=SETTINGS)) as cluster,
        Queue(cluster.nodes[1], cluster.bootstrap, "jobs", "--partitions=2", "--replication-factor=3") as queue,
    ):
        queue.configure("share.record.lock.duration.ms", 15_000)
        queue.configure("share.delivery.count.limit", 10)
        queue.configure("share.partition.max.record.locks", 200)
        workers = {library: queue.start_worker(library) for library in COMMANDS}
        for library, worker in workers.items():
            queue.add(600)
            queue.await_backlog(500)
            victim = cluster.nodes[leader(queue.node, queue.name)]
            victim.kill()
            queue.node = next(node for node in cluster.brokers if node is not victim)
            queue.add(400)
            queue.await_backlog(300)
            worker.assert_running()
            worker.kill()
            queue.start_worker(library)
            victim.start()
        cluster.kill()
        cluster.start()
        queue.add(100)
        assert_no_record_is_lost_or_repeated(queue)
        for worker in queue.workers[len(workers) :]:
            worker.assert_running()
        cluster.assert_healthy()


@pytest.mark.parametrize("library", COMMANDS)
def test_workers_follow_a_partition_that_moves(library: str) -> None:
    with (
        Cluster(3, lambda: Broker(settings=SETTINGS)) as cluster,
        Queue(cluster.nodes[1], cluster.bootstrap, "jobs", "--partitions=1", "--replication-factor=1") as queue,
    ):
        queue.configure("share.record.lock.duration.ms", 15_000)
        workers = [queue.start_worker(library) for _ in range(2)]
        for _ in range(2):
            queue.add(600)
            queue.await_backlog(500)
            target = leader(queue.node, queue.name) % 3 + 1
            queue.node.cli("partition", "move", queue.name, f"--to={target}", "--wait")
        queue.add(100)
        assert_no_record_is_lost_or_repeated(queue)
        for worker in workers:
            worker.assert_running()
        cluster.assert_healthy()
