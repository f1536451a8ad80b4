"""Words the summary of the results as `.ci/smoke` counts them."""

import pytest


def pytest_report_teststatus(report: pytest.TestReport) -> tuple[str, str, str] | None:
    if report.failed:
        return "failed", "F", "FAILED:"
    return ("passed", ".", "ok:") if report.passed and report.when == "call" else None
