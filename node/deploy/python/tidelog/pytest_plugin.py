"""Fixtures that run a test broker. No process starts until a test needs one, and each xdist worker has its own."""

import contextlib
import shlex
import warnings
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from ._broker import TestBroker
from ._control import ControlError


class _Brokers:
    """The session's test brokers, one for each list of flags, because a module may override `tidelog_args`."""

    def __init__(self, root: Path, cleanup: contextlib.ExitStack) -> None:
        self._root = root
        self._cleanup = cleanup
        self._running: dict[tuple[str, ...], TestBroker] = {}

    def get(self, args: Sequence[str], *, reset: bool) -> TestBroker:
        flags = tuple(shlex.split(args) if isinstance(args, str) else args)
        if reset and flags in self._running:
            try:
                self._running[flags].reset()
            except ControlError as error:
                warnings.warn(f"Starting a new test broker, because the reset has failed: {error}", stacklevel=1)
                self._running.pop(flags).__exit__()
        if flags not in self._running:
            self._running[flags] = self._cleanup.enter_context(TestBroker(*flags, cwd=self._root))
        return self._running[flags]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("tidelog_args", "Flags of `tidelog test-broker`. Relative paths start at the rootdir.", type="args")


@pytest.fixture(scope="session")
def _tidelog_brokers(pytestconfig: pytest.Config) -> Iterator[_Brokers]:
    with contextlib.ExitStack() as cleanup:
        yield _Brokers(pytestconfig.rootpath, cleanup)


@pytest.fixture(scope="session")
def tidelog_args(pytestconfig: pytest.Config) -> list[str]:
    """The flags of `tidelog test-broker`, from the ini option of this name. Override it to compute them."""
    return list(pytestconfig.getini("tidelog_args"))


@pytest.fixture
def tidelog_broker(_tidelog_brokers: _Brokers, tidelog_args: Sequence[str]) -> TestBroker:
    """The session's test broker, reset to its declared state for this test."""
    return _tidelog_brokers.get(tidelog_args, reset=True)


@pytest.fixture(scope="session")
def tidelog_session_broker(_tidelog_brokers: _Brokers, tidelog_args: Sequence[str]) -> TestBroker:
    """The session's test broker, as earlier tests have left it. A test that takes `tidelog_broker` resets it."""
    return _tidelog_brokers.get(tidelog_args, reset=False)
