"""Adds the logs of the running servers to the report of a failed test."""

from collections.abc import Generator

import pytest

from .process import Server


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        report.sections += [(f"Log of {server}", server.log_tail()) for server in Server.started]
    return report
