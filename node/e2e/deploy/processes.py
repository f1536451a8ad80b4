"""Waits for the servers of a check, and runs commands that must fail."""

from harness import ROOT, attempt, wait_while_running

DEPLOY = ROOT / "node/deploy"


def expect_failure(message: str, *command: object, stdin: str = "") -> None:
    result = attempt(*command, stdin=stdin)
    assert result.returncode != 0 and message in result.stderr, f"Expected an error with {message!r}: {result}"


def wait_for_success(*command: str) -> None:
    wait_while_running(lambda: attempt(*command).returncode == 0, " ".join(command))
