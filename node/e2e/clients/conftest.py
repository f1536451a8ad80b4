from collections.abc import Callable, Iterator

import pytest
from harness import Broker, stop_all

#: The rows of the table in docs/use/clients.md.
versions: list[str] = []


@pytest.fixture
def node() -> Iterator[Broker]:
    """A broker that must restart promptly, outlive the test, log no error, and exit with status 0."""
    with Broker() as broker:
        broker.start_timeout = 30
        yield broker
        broker.assert_running()
        stop_all([broker])
        assert not [line for line in broker.log().splitlines() if "ERROR" in line or "panicked" in line]


@pytest.fixture(scope="session")
def report_version() -> Callable[[str, str, str], None]:
    """Adds a client, its language and its version to the table that follows the results."""
    return lambda *cells: versions.append(f"| {' | '.join(cells)} |")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if versions:
        terminalreporter.write_line("\n".join(["| Client | Language | Version |", "|---|---|---|", *versions]))
