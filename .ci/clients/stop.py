"""How a node ends: told by a signal, killed, or refused its data directory."""

import signal
import socket
import sys

from harness import TIDELOG, Broker, attempt, free_address, scratch_directory
from harness.checks import Checks, expect_equal


def refusal(data, address):
    result = attempt(TIDELOG, "node", "--data-dir", data, "--listen", address, timeout=20)
    expect_equal(1, result.returncode)
    return result.stderr.strip()


def main():
    checks = Checks()
    with Broker() as node:
        with checks.check("stop: a second node on the same data directory exits with 1 and one sentence"):
            data = node.directory / "data"
            said = refusal(data, free_address())
            assert said and "\n" not in said and str(data) in said, said
            node.assert_healthy()
        with checks.check("stop: a node on a port that is taken exits with 1 and one sentence"):
            data = scratch_directory() / "data"
            said = refusal(data, node.address)
            assert said and "\n" not in said and node.address in said, said
            assert not data.exists(), "it touched its data directory"
        for name in ("SIGTERM", "SIGINT"):
            with checks.check(f"stop: {name} ends it with exit code 0, also with connections open"):
                idle = socket.create_connection(("127.0.0.1", node.port), timeout=20)
                node.process.send_signal(getattr(signal, name))
                expect_equal(0, node.process.wait(timeout=20))
                expect_equal(b"", idle.recv(1))
                node.start()
        with checks.check("stop: kill -9 and start, ten times in a row"):
            for _ in range(10):
                node.kill_and_restart()
            node.assert_healthy()
    sys.exit(1 if checks.failed else 0)


main()
