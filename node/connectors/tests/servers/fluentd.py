"""Peers for Fluentd's forward protocol: two of the Fluent project's libraries, and a stand-in for Fluentd."""

import json
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from harness import CACHE, Server, scratch_directory

PEERS = Path(__file__).with_name("fluentd_peers")
# The logger needs version 2 of msgpack.
NODE_PACKAGES = ["@fluent-org/logger@1.0.10", "@msgpack/msgpack@2.8.0"]


def node_command(role: str, options: object) -> list[str]:
    """Returns the command for the `client` or the `server` of the library for Node.js."""
    directory = CACHE / "fluentd-js"
    marker = directory / "installed-from"
    if not marker.exists() or marker.read_text().split() != NODE_PACKAGES:
        install = ["npm", "install", "--silent", "--no-audit", "--ignore-scripts", "--prefix", str(directory)]
        subprocess.run(install + NODE_PACKAGES, check=True)
        marker.write_text(" ".join(NODE_PACKAGES))
    return ["env", f"NODE_PATH={directory}/node_modules", "node", str(PEERS / "peer.cjs"), role, json.dumps(options)]


def go_sender() -> Path:
    """Lints and builds the client for Go."""
    program = scratch_directory() / "sender"
    subprocess.run(["go", "vet"], cwd=PEERS, check=True)
    subprocess.run(["go", "build", "-buildvcs=false", "-o", program], cwd=PEERS, check=True)
    return program


class Receiver(Server):
    """Runs fluentd_receiver.py, which describes the options."""

    def __init__(self, **options: object) -> None:
        super().__init__()
        self.options = options

    def command(self) -> Sequence[object]:
        return [sys.executable, PEERS.with_name("fluentd_receiver.py"), self.port, json.dumps(self.options)]

    def events(self) -> list[Any]:
        """Returns the events of all runs. A line that a kill has cut was not acknowledged."""
        output = self.log()
        assert "Traceback" not in output, output[-2000:]
        return [json.loads(line) for line in output.split("\n") if line.endswith("}}")]


class NodeReceiver(Receiver):
    """Runs the server of the library for Node.js, with its options."""

    def command(self) -> Sequence[object]:
        return node_command("server", self.options | {"listenOptions": {"host": "127.0.0.1", "port": self.port}})
