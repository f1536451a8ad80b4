"""Runs commands and servers in the current directory."""

import contextlib
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

DEPLOY = Path(__file__).resolve().parents[2] / "node/deploy"
TIMEOUT_SECONDS = 120
running: dict[str, subprocess.Popen[bytes]] = {}


def attempt(*command: str | Path, stdin: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)


def run(*command: str | Path, stdin: str = "") -> str:
    """Returns the output of a command that must succeed."""
    result = attempt(*command, stdin=stdin)
    assert result.returncode == 0, f"{command} failed:\n{result.stdout}{result.stderr}"
    return result.stdout


def expect_failure(message: str, *command: str | Path, stdin: str = "") -> None:
    result = attempt(*command, stdin=stdin)
    assert result.returncode != 0 and message in result.stderr, f"Expected an error with {message!r}: {result}"


def wait_until(description: str, condition: Callable[[], object]) -> None:
    """Polls a condition. Fails early if a server exits."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        for name, process in running.items():
            assert process.poll() is None, f"{name} exited with status {process.returncode}"
        assert time.monotonic() < deadline, f"Timed out waiting for {description}"
        time.sleep(0.5)


def wait_for_success(*command: str) -> None:
    wait_until(" ".join(command), lambda: attempt(*command).returncode == 0)


@contextlib.contextmanager
def server(name: str, command: Sequence[str], environment: Mapping[str, str] | None = None) -> Iterator[None]:
    """Runs a server during the block, and prints the end of its log if the block fails."""
    log = Path(f"{name}.log")
    with log.open("w") as file:
        running[name] = subprocess.Popen(command, env={**os.environ, **(environment or {})}, stdout=file, stderr=file)
    try:
        yield
    except Exception:
        print(f"--- {log}", *log.read_text().splitlines()[-12:], sep="\n", file=sys.stderr)
        raise
    finally:
        process = running.pop(name)
        process.kill()
        process.wait()
