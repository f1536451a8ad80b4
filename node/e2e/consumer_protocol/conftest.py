"""Three brokers with short heartbeat intervals."""

from collections.abc import Iterator

import pytest
from harness import Broker, Cluster, Server
from harness.observer import Observer

from .member import Member

SETTINGS = {
    "group.consumer.heartbeat.interval.ms": 500,
    "group.consumer.min.heartbeat.interval.ms": 500,
    "group.initial.rebalance.delay.ms": 0,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
}


@pytest.fixture(scope="package")
def cluster() -> Iterator[Cluster]:
    with Cluster(broker=lambda: Broker(settings=SETTINGS)) as cluster:
        yield cluster
        cluster.assert_healthy()


@pytest.fixture
def observer(cluster: Cluster) -> Iterator[Observer]:
    """Also kills the members that a test leaves behind."""
    yield Observer(cluster.bootstrap)
    for member in [it for it in Server.started if isinstance(it, Member)]:
        member.kill()
