from collections.abc import Iterator

import pytest
from harness import Broker


@pytest.fixture
def node() -> Iterator[Broker]:
    with Broker() as broker:
        yield broker
