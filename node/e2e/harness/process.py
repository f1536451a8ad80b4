"""Runs commands and servers on loopback.

A child gets default signal handling, and none of the caller's TIDELOG_*, KAFKA_* and proxy variables. Every wait has a
deadline. Servers are killed and their directories removed at exit; E2E_KEEP=1 keeps the directories.
"""

import atexit
import contextlib
import functools
import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.parse
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar, Self

#: How long any one step may take, in seconds. It is generous because CI shares its cores.
TIMEOUT = 120
START_TIMEOUT = 600
KEEP_DIRECTORIES = os.environ.get("E2E_KEEP") == "1"

Settings = Mapping[str, object]

_used_ports: set[int] = set()


def _handle_signals() -> None:
    """Makes stop signals run the cleanup. A child inherits an ignored or blocked signal, but not a handler."""
    signal.pthread_sigmask(signal.SIG_SETMASK, [])
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM):
        is_ignored = signal.getsignal(number) == signal.SIG_IGN
        signal.signal(number, (lambda *_: None) if is_ignored else signal.default_int_handler)


_handle_signals()


def clean_environment() -> dict[str, str]:
    def is_inherited(name: str) -> bool:
        return not name.startswith(("TIDELOG_", "KAFKA_")) and not name.lower().endswith("_proxy")

    inherited = {name: value for name, value in os.environ.items() if is_inherited(name)}
    # Keeps the profiles in the home directory from selecting a cluster.
    return {**inherited, "TIDELOG_CONFIG_DIR": os.devnull}


def free_port() -> int:
    """Returns a port below the ephemeral range, so that no client takes it while its server restarts."""
    while True:
        port = 20_000 + int.from_bytes(os.urandom(2)) % 12_000
        if port not in _used_ports:
            _used_ports.add(port)
            with socket.socket() as listener, contextlib.suppress(OSError):
                listener.bind(("127.0.0.1", port))
                return port


def free_address() -> str:
    return f"127.0.0.1:{free_port()}"


def scratch_directory() -> Path:
    """Creates a directory that other users can enter, and that is removed at exit."""
    directory = Path(tempfile.mkdtemp(prefix="tidelog-test-"))
    directory.chmod(0o755)
    if not KEEP_DIRECTORIES:
        atexit.register(shutil.rmtree, directory, ignore_errors=True)
    return directory


def wait_until[T](
    check: Callable[[], T | None],
    what: str = "the condition",
    timeout: float = TIMEOUT,
    retry_on: tuple[type[Exception], ...] = (),
    max_pause: float = 0.25,
) -> T:
    """Returns the first true result of `check`. An exception in `retry_on` counts as false."""
    deadline = time.monotonic() + timeout
    pause = 0.02
    last_error = ""
    while True:
        try:
            if result := check():
                return result
        except retry_on as error:
            last_error = f"; last error: {error}"
        assert time.monotonic() < deadline, f"timed out after {timeout} s waiting for {what}{last_error}"
        time.sleep(pause := min(max_pause, pause * 1.3))


def as_text(settings: Settings) -> dict[str, str]:
    return {key: str(value).lower() if isinstance(value, bool) else str(value) for key, value in settings.items()}


def write_properties(path: Path, settings: Settings) -> str:
    path.write_text("".join(f"{key}={value}\n" for key, value in as_text(settings).items()).replace("\\", "\\\\"))
    return str(path)


def attempt(
    *command: object, stdin: str = "", cwd: Path | None = None, timeout: float = TIMEOUT
) -> subprocess.CompletedProcess[str]:
    """Runs a command to its end, whatever its exit status."""
    return subprocess.run(
        [str(part) for part in command],
        input=stdin, cwd=cwd, env=clean_environment(), capture_output=True, text=True, timeout=timeout, check=False,
    )


def run(*command: object, stdin: str = "", cwd: Path | None = None, timeout: float = TIMEOUT) -> str:
    """Returns the output of a command that must succeed."""
    result = attempt(*command, stdin=stdin, cwd=cwd, timeout=timeout)
    assert result.returncode == 0, f"{result.args} failed:\n{result.stdout[-2000:]}{result.stderr[-2000:]}"
    return result.stdout


def http_request(method: str, url: str, body: object = None) -> tuple[int, Any]:
    """Sends `body` as JSON. Returns the status and the body of the response, which is parsed if it is JSON."""
    server = urllib.parse.urlsplit(url).netloc
    with contextlib.closing(http.client.HTTPConnection(server, timeout=TIMEOUT)) as connection:
        content = None if body is None else json.dumps(body)
        connection.request(method, url.partition(server)[2], content, {"Content-Type": "application/json"})
        response = connection.getresponse()
        text = response.read().decode()
        return response.status, json.loads(text or "null") if "json" in response.getheader("Content-Type", "") else text


class Server:
    """A process whose directory and port stay the same when it is started again.

    A subclass defines `command`, and `is_ready` if an open port is not enough. `with` starts and kills the process, and
    prints the end of its log if the block fails.
    """

    #: The servers that were started, and were not killed or waited for since.
    started: ClassVar[list[Server]] = []
    #: The account to run as, if the tests run as root.
    user: str | None = None
    #: The seconds in which the server must become ready.
    start_timeout = START_TIMEOUT

    def __init__(self, directory: Path | None = None) -> None:
        """Uses a scratch directory, unless the caller passes one of its own."""
        self.is_scratch = directory is None
        self.directory = self.working_directory = (directory or scratch_directory()).absolute()
        self.directory.mkdir(exist_ok=True)
        self.log_path = self.directory / "output"
        self.log_path.touch()
        #: The position in the log at which the latest process started.
        self.log_start = 0
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.environment = clean_environment()
        self.process: subprocess.Popen[bytes] | None = None
        self.user = self.user if os.geteuid() == 0 else None
        if self.user:
            shutil.chown(self.directory, self.user)

    def __str__(self) -> str:
        return f"{type(self).__name__} at {self.address}"

    def command(self) -> Sequence[object]:
        raise NotImplementedError

    def is_ready(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def spawn(self, **streams: Any) -> subprocess.Popen[bytes]:
        """Starts the process without waiting for it. `streams` replace Popen's `stdin`, `stdout` and `bufsize`."""
        self.log_start = self.log_path.stat().st_size
        with self.log_path.open("ab") as log:
            self.process = subprocess.Popen(
                [str(part) for part in self.command()],
                cwd=self.working_directory, env=self.environment, user=self.user, stderr=log,
                **{"stdin": subprocess.DEVNULL, "stdout": log, "bufsize": 0, **streams},
            )
        Server.started.append(self)
        atexit.register(self.kill)
        return self.process

    def wait_until_ready(self) -> None:
        def is_ready() -> bool:
            self.assert_running()
            return self.is_ready()

        wait_until(is_ready, f"{self} to start", self.start_timeout, retry_on=(ConnectionError,))

    def start(self) -> None:
        self.spawn()
        self.wait_until_ready()

    def assert_running(self) -> None:
        assert self.process is not None, f"{self} was not started"
        assert self.process.poll() is None, f"{self} exited with status {self.process.returncode}:\n{self.log_tail()}"

    def send_signal(self, number: int) -> None:
        assert self.process is not None, f"{self} was not started"
        self.process.send_signal(number)

    def wait(self, timeout: float = TIMEOUT) -> int:
        """Waits for the process to exit, and returns its status."""
        assert self.process is not None, f"{self} was not started"
        status = self.process.wait(timeout)
        while self in Server.started:
            Server.started.remove(self)
        return status

    def pids(self) -> list[int]:
        """Returns the process and its descendants."""
        found = [self.process.pid] if self.process and self.process.poll() is None else []
        for pid in found:
            with contextlib.suppress(OSError):
                for thread in Path(f"/proc/{pid}/task").iterdir():
                    with contextlib.suppress(OSError):
                        found.extend(map(int, (thread / "children").read_text().split()))
        return found

    def kill(self) -> None:
        """Sends SIGKILL to the process and its descendants, and waits until they have ended."""
        if self.process is None:
            return
        self.process.send_signal(signal.SIGSTOP)
        pids = self.pids()
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.wait()
        # The other threads of a zombie may still hold its port.
        stats = functools.partial(map, _stat, pids)
        wait_until(lambda: all(not it or (it[0], it[17]) == ("Z", "1") for it in stats()), "the processes to end")

    def stop(self) -> None:
        """Sends SIGTERM, and waits for the exit."""
        self.send_signal(signal.SIGTERM)
        self.wait()

    def kill_and_restart(self) -> None:
        self.kill()
        self.start()

    def log(self, start: int = 0) -> str:
        return self.log_path.read_bytes()[start:].decode(errors="replace")

    def log_tail(self) -> str:
        return self.log()[-3000:]

    def peak_memory(self) -> int:
        """Returns the sum of the peak resident sizes of the process and its descendants, in bytes."""
        lines = [line for pid in self.pids() for line in _proc(pid, "status").splitlines()]
        return sum(1024 * int(line.split()[1]) for line in lines if line.startswith("VmHWM:"))

    def cpu_seconds(self) -> float:
        """Returns the CPU time of the process and its descendants so far."""
        return sum(int(ticks) for pid in self.pids() for ticks in _stat(pid)[11:15]) / os.sysconf("SC_CLK_TCK")

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            self.start()
            on_failure.pop_all()
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        self.kill()
        if error:
            print(f"The log of {self} ends with:\n{self.log_tail()}", file=sys.stderr)
        if self.is_scratch and not KEEP_DIRECTORIES:
            shutil.rmtree(self.directory, ignore_errors=True)


class Program(Server):
    """A given command that runs in the current directory, and counts as ready at once."""

    def __init__(self, *arguments: object) -> None:
        super().__init__()
        self.arguments = list(arguments)
        self.working_directory = Path.cwd()

    def __str__(self) -> str:
        return " ".join(map(str, self.arguments))[:200]

    def command(self) -> Sequence[object]:
        return self.arguments

    def is_ready(self) -> bool:
        return True


def wait_while_running(check: Callable[[], object], what: str) -> None:
    """Like `wait_until`, but fails as soon as any started server exits."""

    def is_done() -> object:
        for server in Server.started:
            server.assert_running()
        return check()

    wait_until(is_done, what)


def start_all(servers: Sequence[Server]) -> None:
    """Starts servers that may need each other to become ready."""
    for server in servers:
        server.spawn()
    for server in servers:
        server.wait_until_ready()


def stop_all(servers: Sequence[Server], expected_status: int = 0, timeout: float = TIMEOUT) -> None:
    for server in servers:
        server.send_signal(signal.SIGTERM)
    for server in servers:
        status = server.wait(timeout)
        assert status == expected_status, f"{server} exited with status {status}:\n{server.log_tail()}"


def _proc(pid: int, name: str) -> str:
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/{name}").read_text()
    return ""


def _stat(pid: int) -> list[str]:
    return _proc(pid, "stat").rpartition(")")[2].split()
