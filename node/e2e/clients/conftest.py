from collections.abc import Iterator

import pytest
from harness import Broker, stop_all


@pytest.fixture
def node() -> Iterator[Broker]:
    """A broker that must restart promptly, outlive the test, log no error, and exit with status 0."""
    with Broker() as broker:
        broker.start_timeout = 30
        yield broker
        broker.assert_running()
        stop_all([broker])
        assert not [line for line in broker.log().splitlines() if "ERROR" in line or "panicked" in line]
