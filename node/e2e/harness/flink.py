"""Starts a session cluster of Apache Flink with its SQL Gateway."""

from collections.abc import Sequence
from typing import Any

from .kafka import FAST_START, compile_java, java
from .process import Server, Settings, free_port, http_request


class Flink(Server):
    """The cluster and the gateway in one JVM. `url` is the gateway's, and `rest_url` that of Flink's REST API."""

    def __init__(self) -> None:
        super().__init__()
        self.rest_port = free_port()
        self.url = f"http://{self.address}"
        self.rest_url = f"http://127.0.0.1:{self.rest_port}"

    def command(self) -> Sequence[object]:
        hosts = ["rest.address", "rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"]
        hosts += ["sql-gateway.endpoint.rest.address", "sql-gateway.endpoint.rest.bind-address"]
        settings: Settings = {
            **dict.fromkeys(hosts, "127.0.0.1"),
            "rest.port": self.rest_port,
            "sql-gateway.endpoint.rest.port": self.port,
            "execution.target": "remote",
            "execution.checkpointing.dir": (self.directory / "checkpoints").as_uri(),
            "execution.checkpointing.savepoint-dir": (self.directory / "savepoints").as_uri(),
            "taskmanager.memory.network.min": "256m",
            "taskmanager.memory.network.max": "256m",
            "taskmanager.memory.managed.size": "2g",
            "web.refresh-interval": "200 ms",
            # CI shares its cores, so the JVM may not run for a while.
            "heartbeat.timeout": "10 min",
            "pekko.ask.timeout": "10 min",
        }
        options = [*FAST_START, "-Xmx3G", "-XX:ReservedCodeCacheSize=256m", f"-Djava.io.tmpdir={self.directory}"]
        options += ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
        command = java(*compile_java("sql/FlinkCluster.java", "flink-sql.xml"), options=options)
        return [*command, "FlinkCluster", *(f"{name}={value}" for name, value in settings.items())]

    def is_ready(self) -> bool:
        return "Flink is ready" in self.log(self.log_start)

    def jobs(self) -> list[dict[str, Any]]:
        """Returns the jobs that have run, the oldest first."""
        _, overview = http_request("GET", f"{self.rest_url}/jobs/overview")
        return sorted(overview["jobs"], key=lambda job: job["start-time"])
