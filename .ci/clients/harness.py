"""A node that is started, killed and started again, and checks that are counted: a line for each."""

import contextlib
import pathlib
import random
import signal
import socket
import subprocess
import sys
import textwrap
import time
import traceback
from collections.abc import Iterator, Sequence

# A part that is told to stop stops its nodes.
signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))


allocated_ports: set[int] = set()


def free_port() -> int:
    """A port that no outgoing connection is given: a client that tries again and again while its node is down could otherwise be
    given the node's own port, and talk to itself."""
    while True:
        with socket.socket() as it:
            try:
                port = random.randrange(15000, 32000)
                if port in allocated_ports:
                    continue
                it.bind(("127.0.0.1", port))
                allocated_ports.add(port)
                return port
            except OSError:
                continue


class Node:
    """A node process with its own data directory and port; both stay the same when it is started again."""

    def __init__(self, program: str, directory: pathlib.Path, *flags: str) -> None:
        self.program = program
        self.flags = flags
        self.directory = pathlib.Path(directory)
        self.directory.mkdir(parents=True)
        self.data = self.directory / "data"
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.process: subprocess.Popen[bytes] | None = None

    def spawn(self) -> subprocess.Popen[bytes]:
        """Starts the process and waits for nothing."""
        with open(self.directory / "stdout", "wb") as out, open(self.directory / "log", "ab") as log:
            command = [self.program, "node", "--data-dir", str(self.data), "--listen", self.address, *self.flags]
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=log)

    def start(self) -> None:
        self.process = self.spawn()
        self.await_ready()

    def await_ready(self) -> None:
        """Waits until it greets, which it does once it serves."""
        assert self.process is not None
        for _ in range(600):
            if "listens on" in (self.directory / "stdout").read_text():
                return
            if self.process.poll() is not None:
                break
            time.sleep(0.05)
        raise AssertionError(f"the node did not start: {self.log()[-500:]}")

    def kill(self) -> None:
        assert self.process is not None
        self.process.kill()
        self.process.wait()

    def kill_and_restart(self) -> None:
        self.kill()
        self.start()

    def log(self) -> str:
        return (self.directory / "log").read_text()

    def is_fine(self) -> None:
        """Asserts that it runs and logged no error."""
        assert self.process is not None
        assert self.process.poll() is None, f"the node ended with {self.process.returncode}: {self.log()[-500:]}"
        bad = [line for line in self.log().splitlines() if " ERROR " in line or "panicked" in line]
        assert not bad, bad[:5]

    def connect(self) -> socket.socket:
        connection = socket.create_connection(("127.0.0.1", self.port), timeout=20)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection


@contextlib.contextmanager
def running(program: str, directory: pathlib.Path) -> Iterator[Node]:
    """A node that does not outlive the block."""
    node = Node(program, directory)
    try:
        node.start()
        yield node
    finally:
        if node.process is not None and node.process.poll() is None:
            node.kill()


class Cluster:
    """One node, or several that form a cluster."""

    def __init__(self, program: str, directory: pathlib.Path, size: int = 3, configs: Sequence[str] = ()) -> None:
        peers = ",".join(f"{number}@127.0.0.1:{free_port()}" for number in range(1, size + 1))
        configured = tuple(part for config in configs for part in ("--config", config))

        def flags(number: int) -> tuple[str, ...]:
            return configured + (("--node-id", str(number), "--cluster", peers) if size > 1 else ())

        self.program = program
        self.nodes = {number: Node(program, directory / f"broker{number}", *flags(number)) for number in range(1, size + 1)}
        self.addresses = ",".join(node.address for node in self.nodes.values())

    def spawn(self) -> None:
        for node in self.nodes.values():
            node.process = node.spawn()

    def start(self) -> None:
        self.spawn()
        for node in self.nodes.values():
            node.await_ready()

    def end(self) -> None:
        for node in self.nodes.values():
            if node.process is not None and node.process.poll() is None:
                node.kill()

    def tidelog(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [self.program, *arguments, "--bootstrap-server", self.addresses]
        return subprocess.run(command, capture_output=True, timeout=30, text=True)


class Checks:
    """What passed and what failed."""

    def __init__(self) -> None:
        self.failed = 0

    @contextlib.contextmanager
    def check(self, what: str) -> Iterator[list[str]]:
        """A check is a block; it may add to what it says about itself by appending to the list that it is given."""
        seen: list[str] = []
        try:
            yield seen
        except Exception:
            self.failed += 1
            print(f"FAILED: {what}", flush=True)
            print(textwrap.indent(traceback.format_exc(limit=-3)[-2000:], "    "), file=sys.stderr, end="", flush=True)
        else:
            note = f" ({'; '.join(seen)})" if seen else ""
            print(f"ok: {what}{note}", flush=True)


def expect_equal(expected: object, got: object) -> None:
    assert expected == got, f"\nexpected: {str(expected)[:500]}\n     got: {str(got)[:500]}"
