"""Starts a schema registry in a process of its own."""

from collections.abc import Sequence

from .broker import TIDELOG
from .process import TIMEOUT, Server, Settings, write_properties


class Registry(Server):
    """`tidelog schema server`, with these settings in its file."""

    def __init__(self, bootstrap: str, *flags: str, settings: Settings | None = None) -> None:
        super().__init__()
        self.url = f"http://{self.address}"
        self.flags = flags
        own: Settings = {"bootstrap.servers": bootstrap, "tidelog.request.timeout.ms": 1000 * TIMEOUT}
        write_properties(self.directory / "registry.properties", {**own, **(settings or {})})

    def command(self) -> Sequence[object]:
        files = "--command-config=registry.properties"
        return [TIDELOG, "schema", "server", f"--listen={self.address}", files, *self.flags]

    def is_ready(self) -> bool:
        return "the schema registry has read" in self.log(self.log_start)
