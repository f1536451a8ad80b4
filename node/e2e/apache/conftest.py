from collections.abc import Iterator

import pytest
from harness import Broker, Cluster

#: Segments roll soon, and new records are compacted at once.
COMPACTING = {"log.retention.check.interval.ms": 300, "log.roll.ms": 500, "log.cleaner.min.cleanable.ratio": 0.01}


@pytest.fixture
def compacting_cluster() -> Iterator[Cluster]:
    with Cluster(broker=lambda: Broker(settings=COMPACTING)) as cluster:
        yield cluster
        cluster.assert_healthy()
