"""A node ends on a signal, starts again after a kill, and refuses a data directory or a port that is in use."""

import signal
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import TIDELOG, Broker, attempt, free_address

pytestmark = pytest.mark.quick


@pytest.fixture(scope="module")
def node() -> Iterator[Broker]:
    with Broker() as broker:
        yield broker
        broker.assert_healthy()


def refusal(data: Path, address: str) -> str:
    """Returns the one line with which a node exits with status 1."""
    result = attempt(TIDELOG, "node", "--data-dir", data, "--listen", address, timeout=20)
    assert result.returncode == 1, result
    message = result.stderr.strip()
    assert "\n" not in message
    return message


def test_second_node_on_a_data_directory_is_refused(node: Broker) -> None:
    data = node.directory / "data"
    assert str(data) in refusal(data, free_address())
    node.assert_healthy()


def test_node_on_a_port_in_use_is_refused_before_it_creates_its_directory(node: Broker, tmp_path: Path) -> None:
    data = tmp_path / "data"
    assert node.address in refusal(data, node.address)
    assert not data.exists()


@pytest.mark.parametrize("name", ["SIGTERM", "SIGINT"])
def test_signal_ends_a_node_with_open_connections(node: Broker, name: str) -> None:
    with socket.create_connection(("127.0.0.1", node.port), timeout=20) as idle:
        node.send_signal(signal.Signals[name])
        assert node.wait(timeout=20) == 0
        assert idle.recv(1) == b""
    node.start()


def test_node_starts_after_each_of_ten_kills(node: Broker) -> None:
    for _ in range(10):
        node.kill_and_restart()
    node.assert_healthy()
