"""A broker with a registry for each test."""

from collections.abc import Iterator

import pytest
from harness import Broker, Registry

SMALL = {"transaction.state.log.num.partitions": 1}


@pytest.fixture(scope="package")
def broker() -> Iterator[Broker]:
    with Broker(settings=SMALL) as broker:
        yield broker
        broker.assert_healthy()


@pytest.fixture
def registry(broker: Broker, request: pytest.FixtureRequest) -> Iterator[Registry]:
    topic = "".join(letter if letter.isalnum() else "_" for letter in request.node.name)
    with Registry(broker.address, settings={"kafkastore.topic": topic}) as registry:
        yield registry
