"""Runs the sinks that write over HTTP against strict servers, which fail every third request in some way."""

import contextlib
import http.server
import itertools
import json
import random
import re
import socket
import ssl
import threading
import time
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from harness import Broker, need, run

from .quick_start import REST, Worker, consume, until

#: As in introductions to Kafka Connect, without the address.
INDEX = {
    "connector.class": "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector",
    "topics": "my_topic",
    "type.name": "_doc",
    "key.ignore": "true",
    "schema.ignore": "true",
}
STRING_CONVERTER = "org.apache.kafka.connect.storage.StringConverter"
SETTINGS = f"""key.converter={STRING_CONVERTER}
value.converter.schemas.enable=false
offset.flush.interval.ms=200
{REST}"""
SECRET = "geheimnis"
RECORDS = 20_000
FAULTS = ("503", "429", "cut", "cut after", "partial")


class Server(http.server.ThreadingHTTPServer):
    def __init__(self, handler: type[Handler], has_faults: bool) -> None:
        super().__init__(("127.0.0.1", 0), handler)
        self.lock = threading.Lock()
        self.rng = random.Random(1)
        self.has_faults = has_faults
        self.requests = 0
        #: The field `n` of each document, by id.
        self.documents: dict[str, int] = {}
        self.lines: set[bytes] = set()
        self.invalid_requests: list[str] = []

    def next_fault(self) -> str | None:
        self.requests += 1
        return self.rng.choice(FAULTS) if self.has_faults and self.requests % 3 == 0 else None


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Server

    def store(self, body: bytes, fault: str | None) -> bytes:
        """Checks the request, and returns the body of the response."""
        raise NotImplementedError

    def log_message(self, *_: object) -> None:
        pass

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        response = b"{}"
        with self.server.lock:
            fault = self.server.next_fault()
            if fault not in ("503", "429", "cut"):
                try:
                    response = self.store(body, fault)
                except (AssertionError, KeyError, ValueError) as error:
                    self.server.invalid_requests.append(f"{error!r}: {body[:200]!r}")
        match fault:
            case "503":
                self.respond(503, {})
            case "429":
                self.respond(429, {"Retry-After": "0"})
            case "cut" | "cut after":
                self.connection.shutdown(socket.SHUT_RDWR)
                self.close_connection = True
            case _:
                self.respond(200, {"Content-Type": "application/json"}, response)

    def respond(self, status: int, headers: dict[str, str], body: bytes = b"") -> None:
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)


class Bulk(Handler):
    """Accepts `_bulk` as Elasticsearch 8 does, and nothing else."""

    def store(self, body: bytes, fault: str | None) -> bytes:
        assert self.path == "/_bulk"
        assert self.headers["Content-Type"] == "application/x-ndjson"
        assert body.endswith(b"\n")
        items: list[dict[str, Any]] = []
        for action, document in itertools.batched(map(json.loads, body.splitlines()), 2, strict=True):
            document_id = action["index"]["_id"]
            assert action == {"index": {"_index": "my_topic", "_id": document_id}}
            assert re.fullmatch(r"my_topic\+\d+\+\d+", document_id)
            if fault == "partial" and self.server.rng.random() < 0.1:
                error = {"type": "es_rejected_execution_exception", "reason": "queue is full"}
                items.append({"status": 429, "error": error})
            elif not isinstance(document, dict) or document.get("n") == "bad":
                items.append({"status": 400, "error": {"type": "document_parsing_exception", "reason": "no number"}})
            else:
                self.server.documents[document_id] = document["n"]
                items.append({"status": 201, "_id": document_id, "result": "created"})
        has_errors = any(item["status"] >= 300 for item in items)
        return json.dumps({"took": 1, "errors": has_errors, "items": [{"index": item} for item in items]}).encode()


class Lines(Handler):
    """Accepts lines from a client that knows the secret."""

    def store(self, body: bytes, fault: str | None) -> bytes:
        assert self.headers["Authorization"] == SECRET
        self.server.lines.update(body.splitlines())
        return b""


@contextlib.contextmanager
def serving(handler: type[Handler], tls: ssl.SSLContext | None = None) -> Iterator[tuple[Server, str]]:
    """Yields the server and its URL. With TLS, it injects no faults."""
    with Server(handler, has_faults=not tls) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server, f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
    assert server.invalid_requests == []


def signed_by_new_authority(directory: Path) -> ssl.SSLContext:
    """Writes the authority to `ca.pem`. Like the one that Elasticsearch creates at its first start, it uses RSA."""
    need("need_openssl")
    (directory / "extensions").write_text("subjectAltName=IP:127.0.0.1\n")
    for arguments in (
        "req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=us -keyout ca.key -out ca.pem",
        "req -newkey rsa:2048 -nodes -subj /CN=server -keyout server.key -out request",
        "x509 -req -days 2 -in request -CA ca.pem -CAkey ca.key -CAcreateserial -extfile extensions -out server.pem",
    ):
        run("openssl", *arguments.split(), cwd=directory)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "server.pem", directory / "server.key")
    return context


def produce(node: Broker, topic: str, lines: Iterable[str]) -> None:
    node.cli("produce", topic, stdin="".join(f"{line}\n" for line in lines))


def produce_documents(node: Broker, values: Iterable[object]) -> None:
    produce(node, "my_topic", (json.dumps({"n": value}, separators=(",", ":")) for value in values))


def configure_index(worker: Worker, url: str, more: dict[str, str] | None = None) -> None:
    config = {**INDEX, "connection.url": url, **(more or {})}
    status, response = worker.request("PUT", "/connectors/index/config", config)
    assert status < 300, response


def test_elasticsearch_sink_indexes_every_document_and_makes_a_rejected_one_a_dead_letter(node: Broker) -> None:
    produce_documents(node, range(RECORDS))
    with serving(Bulk) as (server, url), Worker(node.address, SETTINGS, "", "") as worker:
        configure_index(worker, url)
        until("every document", lambda: server.invalid_requests or len(server.documents) == RECORDS)
        assert server.invalid_requests == []
        assert sorted(server.documents.values()) == list(range(RECORDS))

        configure_index(worker, url, {
            "errors.tolerance": "all",
            "errors.deadletterqueue.topic.name": "refused",
            "errors.deadletterqueue.context.headers.enable": "true",
        })
        produce_documents(node, ["bad", RECORDS])
        until("the document after the rejected one", lambda: RECORDS in server.documents.values())
        letter = consume(node, "refused", "--max-messages", 1)
        assert letter.startswith('{"n":"bad"}|') and "TASK_PUT" in letter


def test_elasticsearch_sink_trusts_only_a_known_authority(node: Broker, tmp_path: Path) -> None:
    produce_documents(node, range(RECORDS))
    tls = signed_by_new_authority(tmp_path)
    with serving(Bulk, tls) as (server, url), Worker(node.address, SETTINGS, "", "") as worker:
        configure_index(worker, url)
        until("a complaint about the certificate", lambda: "certificate" in worker.log())
        assert server.documents == {}
        worker.environment["SSL_CERT_FILE"] = str(tmp_path / "ca.pem")
        worker.kill_and_restart()
        configure_index(worker, url)
        until("every document", lambda: server.invalid_requests or len(server.documents) == RECORDS)


def test_http_sink_delivers_every_line_despite_kills_and_hides_its_secret(node: Broker) -> None:
    lines = [f"line {number}" for number in range(RECORDS)]
    with serving(Lines) as (server, url):
        worker = Worker(node.address, SETTINGS, "", "")
        worker.add_file("http.json", json.dumps({"name": "http", "config": {
            "connector.class": "HttpSink",
            "topics": "lines",
            "http.url": f"{url}/take",
            "batching.enabled": "true",
            "retry.backoff.ms": "50",
            "max.retries": "9",
            "http.authorization.type": "static",
            "http.headers.authorization": SECRET,
            "value.converter": STRING_CONVERTER,
        }}))
        with worker:
            for chunk in itertools.batched(lines, RECORDS // 4, strict=True):
                produce(node, "lines", chunk)
                time.sleep(0.3)
                worker.kill_and_restart()
            expected = {line.encode() for line in lines}
            until("every line", lambda: server.invalid_requests or expected <= server.lines)
            assert server.invalid_requests == []
            assert server.lines - expected == set()
            status, config = worker.request("GET", "/connectors/http/config")
            assert status == 200 and SECRET not in json.dumps(config)
            assert SECRET not in worker.log()
