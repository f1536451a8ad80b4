"""Brokers with a short heartbeat interval."""

from collections.abc import Iterator

import pytest
from harness import Broker, Cluster, Server
from harness.observer import Observer

from .member import Member

SETTINGS = {
    # librdkafka also uses the interval as the timeout of a heartbeat, so it cannot be much shorter.
    "group.consumer.heartbeat.interval.ms": 2000,
    "group.consumer.min.heartbeat.interval.ms": 2000,
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
}


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """One broker, unless the test has another number as an indirect parameter. Kills the test's members at the end."""
    with Cluster(getattr(request, "param", 1), lambda: Broker(settings=SETTINGS)) as cluster:
        yield cluster
        for member in [it for it in Server.started if isinstance(it, Member)]:
            member.kill()
        cluster.assert_healthy()


@pytest.fixture
def observer(cluster: Cluster) -> Observer:
    return Observer(cluster.bootstrap)
