"""Registries that have rules, or that are behind a gateway with passing trouble."""

import json
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlsplit

from harness import TIDELOG, Broker, Registry, Settings, Worker, attempt, http_request, run, wait_until

SMALL = {"transaction.state.log.num.partitions": 1}
CARD = json.dumps({"type": "record", "name": "Payment", "fields": [{"name": "card", "type": "string"}]})
ENCRYPT = {"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT", "tags": ["PII"]}

# A status and a body. The status 0 cuts the connection.
Fault = tuple[int, object]
STALE: Fault = (404, {"error_code": 40403, "message": "Schema not found"})
FAULTS: list[Fault] = [
    (0, ""), (429, {"error_code": 429}), (502, "<html>Bad Gateway</html>"), (408, ""), (401, {"error_code": 401}),
    (200, "<html>Maintenance</html>"), (404, {"message": "no route"}),
]


@contextmanager
def gateway(registry: Registry, faults: dict[str, list[Fault]]) -> Iterator[str]:
    """Forwards requests, but first responds to each path with its faults. Lists of names have pages of two."""
    counts: Counter[str] = Counter()

    class Handler(BaseHTTPRequestHandler):
        def forward(self) -> None:
            sent = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            path = urlsplit(self.path).path
            counts[path] += 1
            pending = faults.get(path, [])[counts[path] - 1:]
            url = registry.url + self.path
            status, body = pending[0] if pending else http_request(self.command, url, json.loads(sent or "null"))
            if status == 0:
                return
            if isinstance(body, list) and self.command == "GET":
                body = body[:2]
            data = (body if isinstance(body, str) else json.dumps(body)).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(data)))
            if status == 429:
                self.send_header("Retry-After", "1")
            self.end_headers()
            self.wfile.write(data)

        do_GET = do_POST = do_PUT = do_DELETE = forward

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def call(registry: Registry, line: str, body: object = None) -> object:
    method, path = line.split()
    status, response = http_request(method, registry.url + path, body)
    assert status == 200, response
    return response


def fixed(size: int) -> dict[str, str]:
    return {"schema": json.dumps({"type": "fixed", "name": "F", "size": size})}


def test_copy_through_a_troubled_gateway_loses_nothing() -> None:
    with (
        Broker(settings=SMALL) as broker,
        Registry(broker.address) as source,
        Registry(broker.address, settings={"kafkastore.topic": "copied"}) as target,
    ):
        call(source, "PUT /config/a", {"compatibility": "NONE"})
        for size, subject in enumerate(["a", "a", "a", "b", "renamed", "gone", ":.eu:gone"], 1):
            call(source, f"POST /subjects/{subject}/versions", fixed(size))
        for path in ("gone", "gone?permanent=true", ":.eu:gone", ":.eu:gone?permanent=true", "renamed"):
            call(source, f"DELETE /subjects/{path}")
        call(source, "PUT /config/renamed", {"alias": "b"})
        call(source, "PUT /config/planned", {"compatibility": "FULL"})
        call(source, "PUT /mode/a", {"mode": "READONLY"})

        faults = {"/config/a": FAULTS, "/subjects/a/versions": [STALE], "/subjects/b/versions/1": [STALE]}
        with gateway(source, faults) as url, gateway(target, {"/subjects/b/versions": FAULTS[:-1]}) as to:
            assert "copied: 5" in run(TIDELOG, "schema", "copy", f"--from={url}", f"--to={to}")
        call(source, "DELETE /mode/a")
        call(source, "DELETE /subjects/a/versions/1")
        call(source, "PUT /mode/a", {"mode": "READONLY"})
        assert "copied: 0" in run(TIDELOG, "schema", "copy", f"--from={source.url}", f"--to={target.url}")

        for path in ("/schemas?deleted=true&subjectPrefix=:*:", "/schemas", "/subjects?configuredOnly=true",
                     "/config/a", "/config/renamed", "/config/planned", "/mode/a"):
            assert call(target, f"GET {path}") == call(source, f"GET {path}")
        assert call(target, "POST /subjects/new/versions", fixed(9)) == {"id": 7}
        assert call(target, "POST /subjects/:.eu:new/versions", fixed(9)) == {"id": 2}


def test_copy_refuses_an_id_that_means_another_schema() -> None:
    with (
        Broker(settings=SMALL) as broker,
        Registry(broker.address) as source,
        Registry(broker.address, settings={"kafkastore.topic": "copied"}) as target,
    ):
        call(source, "POST /subjects/a/versions", fixed(1))
        call(target, "POST /subjects/a/versions", fixed(2))
        result = attempt(TIDELOG, "schema", "copy", f"--from={source.url}", f"--to={target.url}")
        assert "version 1 of a differs" in result.stderr


def sink(topic: str, file: Path, url: str) -> Settings:
    return {"connector.class": "FileStreamSink", "topics": topic, "file": file,
            "value.converter": "io.confluent.connect.avro.AvroConverter", "value.converter.schema.registry.url": url}


def test_readers_lose_no_record_to_passing_trouble(tmp_path: Path) -> None:
    with Broker(settings=SMALL) as broker, Registry(broker.address) as registry, Worker(broker.address) as worker:
        call(registry, "POST /subjects/t-value/versions", {"schema": CARD})
        broker.create_topic("t")
        broker.produce("t", [b"\0\0\0\0\x01\x02a"] * 3)
        with gateway(registry, {"/schemas/ids/1": [STALE, STALE, *FAULTS[:5]]}) as url:
            file = tmp_path / "out"
            worker.create("out", {**sink("t", file, url), "errors.tolerance": "all"})
            wait_until(lambda: file.exists() and file.read_text().count("card=a") == 3, "all records")
        with gateway(registry, {"/schemas/ids/1": [*FAULTS[:3], STALE, STALE]}) as url:
            lines = broker.cli("consume", "t", "--from-beginning", "--exit-at-end", f"--schema-registry={url}")
            assert lines.split() == ['{"card":"a"}'] * 3


def test_connectors_refuse_a_schema_whose_rule_they_cannot_run(tmp_path: Path) -> None:
    with Broker(settings=SMALL) as broker, Registry(broker.address) as registry, Worker(broker.address) as worker:
        call(registry, "PUT /mode/t-value", {"mode": "IMPORT"})
        rules = {"domainRules": [ENCRYPT]}
        call(registry, "POST /subjects/t-value/versions", {"schema": '"string"', "id": 1, "ruleSet": rules})
        call(registry, "DELETE /mode/t-value")
        broker.create_topic("t")
        broker.produce("t", [b"\0\0\0\0\x01\x02a"])
        (tmp_path / "in").write_text("secret\n")
        # Behind the gateway, a registration returns only the id.
        with gateway(registry, {}) as url:
            source = {**sink("t", tmp_path / "in", url), "connector.class": "FileStreamSource", "topic": "t"}
            del source["topics"]
            worker.create("in", source)
            worker.create("out", sink("t", tmp_path / "out", url))
            statuses = f"http://{worker.address}/connectors/%s/status"
            wait_until(lambda: all("rule hide of type ENCRYPT" in str(http_request("GET", statuses % name))
                                   for name in ("in", "out")), "both tasks to fail")
