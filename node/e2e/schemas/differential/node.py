"""Starts the servers that have a way into or out of a topic."""

import contextlib
import http.client
import json
import sys
from typing import Any

from confluent_kafka.schema_registry import SchemaRegistryClient
from harness import ROOT, TIMEOUT, Broker, SqlClient, Worker, free_address, run, scratch_directory


class Node(Broker):
    """A broker with a registry, a REST proxy and a SQL server, and a worker with the plugin of `connectors`."""

    def __init__(self) -> None:
        registry = free_address()
        self.registry = f"http://{registry}"
        self.proxy = free_address()
        self.sql = SqlClient(free_address())
        settings = {"transaction.state.log.num.partitions": 1, "offsets.topic.num.partitions": 1}
        flags = [f"--schema-registry={registry}", f"--rest-proxy={self.proxy}", f"--sql={self.sql.address}"]
        super().__init__(*flags, settings=settings | {"group.initial.rebalance.delay.ms": 0})

        plugin = scratch_directory()
        script = ROOT / "node/e2e/schemas/differential/connectors.py"
        command = [sys.executable, "-S", str(ROOT / "node/sdk/python/tidelog_connect.py"), str(script)]
        manifest = {"name": "test", "version": "0.0.0", "license": "Apache-2.0", "protocol": 1, "command": command}
        manifest["connectors"] = json.loads(run(*command, "--describe"))
        (plugin / "plugin.json").write_text(json.dumps(manifest))
        self.worker = Worker(self.address, {"key.converter": "StringConverter"})
        self.worker.environment["TIDELOG_PLUGIN_DIR"] = str(plugin)

    def client(self) -> Any:
        """Returns a client of the registry that has nothing in its cache."""
        return SchemaRegistryClient({"url": self.registry, "timeout": TIMEOUT})

    def call_proxy(self, line: str, body: str | None = None, embedded: str = "json") -> str:
        method, path = line.split()
        media_type = "application/json" if path.startswith("/v3") else f"application/vnd.kafka.{embedded}.v2+json"
        with contextlib.closing(http.client.HTTPConnection(self.proxy, timeout=TIMEOUT)) as connection:
            connection.request(method, path, body, {"Content-Type": media_type})
            response = connection.getresponse()
            text = response.read().decode()
        assert response.status < 300, text
        return text
