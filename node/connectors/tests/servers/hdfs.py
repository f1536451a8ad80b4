"""Hadoop's HDFS from Maven Central, and a proxy that lets tests observe and disturb its WebHDFS requests."""

import contextlib
import http.client
import json
import re
import subprocess
from collections.abc import Sequence
from typing import Any
from urllib.parse import quote, urlsplit

from harness import TIMEOUT, Server, free_port, java, wait_until
from harness.kafka import FAST_START, compile_java

from servers.object_store import Request, Response, StandIn

ROOT, USER = "/data lake", "lake_user"


def exception(status: int, name: str) -> Response:
    return status, {}, json.dumps({"RemoteException": {"exception": name, "message": "refused"}}).encode()


def exchange(port: int, method: str, target: str, body: bytes = b"") -> Response:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT)) as connection:
        connection.request(method, target, body, {"Content-Type": "application/octet-stream"})
        response = connection.getresponse()
        headers = {name: value for name in ("Location", "Content-Type") if (value := response.getheader(name))}
        return response.status, headers, response.read()


def url(port: int) -> str:
    return f"webhdfs://127.0.0.1:{port}{quote(ROOT)}"


class HdfsCluster(Server):
    """An active NameNode, a standby and a DataNode. Their attributes are their HTTP ports."""

    active: int
    standby: int
    data_node: int

    def command(self) -> Sequence[object]:
        # The JAXB library of Hadoop's web server needs this access.
        options = [*FAST_START, "-Xmx1G", "--add-opens=java.base/java.lang=ALL-UNNAMED"]
        launcher = java(*compile_java("hdfs/Hdfs.java", "hdfs.xml"), options=options)
        return [*launcher, "Hdfs", ROOT, USER, self.port, free_port()]

    def spawn(self, **streams: Any) -> subprocess.Popen[bytes]:
        return super().spawn(stdin=subprocess.PIPE, **streams)

    def reports(self) -> int:
        """Reads the ports from the last report, and returns the number of reports."""
        reports = re.findall(r"^ports: (\d+) (\d+) (\d+)\n", self.log(), re.MULTILINE)
        if reports:
            self.active, self.standby, self.data_node = map(int, reports[-1])
        return len(reports)

    def is_ready(self) -> bool:
        return self.reports() > 0

    def control(self, command: str) -> None:
        """Runs `enter-safe-mode`, `leave-safe-mode` or `fail-over`."""
        assert self.process and self.process.stdin
        before = self.reports()
        self.process.stdin.write(f"{command}\n".encode())
        wait_until(lambda: self.reports() > before, command)


class Hdfs(StandIn):
    """Forwards requests to the active NameNode or to the DataNode, and redirects clients to itself."""

    sink_class = "io.confluent.connect.hdfs.HdfsSinkConnector"
    source_class = "io.confluent.connect.hdfs3.Hdfs3SourceConnector"
    compression_key, poll_key = "hdfs.compression.type", "hdfs.poll.interval.ms"

    def __init__(self, cluster: HdfsCluster) -> None:
        super().__init__()
        self.cluster = cluster
        self.connection = {"hdfs.url": url(self.server.server_port), "hdfs.user": USER}

    def respond(self, request: Request) -> Response:
        port = self.cluster.data_node if "namenoderpcaddress" in request.query else self.cluster.active
        status, headers, body = exchange(port, request.method, request.target, request.body)
        if status == 307:
            headers["Location"] = re.sub("^http://[^/]*", self.url, headers["Location"])
        return status, headers, body

    def call(self, method: str, name: str, operation: str, content: bytes = b"") -> bytes | None:
        """Sends a request past the proxy. Returns None if the file does not exist."""
        target = f"/webhdfs/v1{quote(f'{ROOT}/{name}')}?op={operation}&user.name={USER}"
        status, headers, body = exchange(self.cluster.active, method, target)
        if status == 307:
            location = urlsplit(headers["Location"])
            status, _, body = exchange(self.cluster.data_node, method, f"{location.path}?{location.query}", content)
        assert status < 300 or status == 404, body
        return None if status == 404 else body

    def names(self, prefix: str) -> list[str]:
        listing = self.call("GET", prefix, "LISTSTATUS")
        names: list[str] = []
        for status in json.loads(listing)["FileStatuses"]["FileStatus"] if listing else []:
            name = prefix + status["pathSuffix"]
            names += self.names(f"{name}/") if status["type"] == "DIRECTORY" else [name]
        return names

    def read(self, name: str) -> bytes:
        content = self.call("GET", name, "OPEN")
        assert content is not None, f"{name} does not exist"
        return content

    def write(self, name: str, content: bytes) -> None:
        self.call("PUT", name, "CREATE&overwrite=true", content)
