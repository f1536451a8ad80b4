"""Starts and stops the process of `tidelog test-broker`."""

import contextlib
import json
import os
import shlex
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from typing import IO, NamedTuple

from ._program import find_program

STOP_TIMEOUT_SECONDS = 30


class StartError(Exception):
    """The test broker did not start. The message has its stderr."""


class Process(NamedTuple):
    info: dict[str, str]
    stderr: IO[bytes]


def read_log(stderr: IO[bytes]) -> str:
    # The process writes at the file's offset, so reading must not move it.
    return os.pread(stderr.fileno(), os.fstat(stderr.fileno()).st_size, 0).decode(errors="replace")


@contextlib.contextmanager
def run(flags: Sequence[str], cwd: str | os.PathLike[str] | None) -> Iterator[Process]:
    """Yields when the broker is ready. The program itself gives up if that takes too long."""
    command = [find_program(), "test-broker", *flags]
    # A pipe for stderr would block the broker once it is full.
    with tempfile.TemporaryFile() as stderr:
        # In a session of its own, the broker gets no Ctrl-C, so interrupted tests can still tear down.
        child = subprocess.Popen(
            command, cwd=cwd, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=stderr, start_new_session=True
        )
        assert child.stdout
        try:
            line = child.stdout.readline()
            if not line.startswith(b"{"):
                stop(child)
                failure = f"`{shlex.join(command)}` started no broker (status {child.returncode})"
                raise StartError(f"{failure}:\n{read_log(stderr)}")
            yield Process(json.loads(line), stderr)
        finally:
            stop(child)
            child.stdout.close()


def stop(child: subprocess.Popen[bytes]) -> None:
    child.terminate()
    try:
        child.wait(STOP_TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        child.kill()
        child.wait()
