"""Starts a SQL server in a process of its own."""

from collections.abc import Sequence
from typing import Any

from .broker import TIDELOG
from .process import Server, Settings, as_text, http_request, write_properties


class SqlServer(Server):
    """`tidelog sql server`, with these settings in its file."""

    def __init__(self, bootstrap: str, settings: Settings | None = None) -> None:
        super().__init__()
        self.url = f"http://{self.address}"
        write_properties(self.directory / "sql.properties", {"bootstrap.servers": bootstrap, **(settings or {})})

    def command(self) -> Sequence[object]:
        return [TIDELOG, "sql", "server", f"--listen={self.address}", "sql.properties"]

    def is_ready(self) -> bool:
        return http_request("GET", f"{self.url}/readyz")[0] == 200

    def request(self, statements: str, settings: Settings | None = None) -> tuple[int, Any]:
        body = {"ksql": statements, "streamsProperties": as_text(settings or {})}
        return http_request("POST", f"{self.url}/ksql", body)

    def execute(self, statements: str, settings: Settings | None = None) -> Any:
        """Returns the results of statements that must succeed."""
        status, results = self.request(statements, settings)
        assert status == 200, results
        return results

    def queries(self) -> dict[str, Any]:
        """Returns the persistent queries by the topics that they write."""
        return {query["sinkKafkaTopics"][0]: query for query in self.execute("SHOW QUERIES;")[0]["queries"]}
