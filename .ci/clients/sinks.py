"""Sinks that write over HTTP, against servers that are strict and have their moods. `connect.py` runs them."""

import contextlib
import http.server
import json
import random
import re
import socket
import ssl
import subprocess
import threading
import time
import urllib.request

from harness import Broker, free_port
from harness.checks import expect_equal

#: As introductions to Kafka Connect have it, but for the address.
INDEX = {
    "connector.class": "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector",
    "topics": "my_topic",
    "connection.url": None,
    "type.name": "_doc",
    "key.ignore": "true",
    "schema.ignore": "true",
}
SECRET = "geheimnis"


class Cluster(http.server.BaseHTTPRequestHandler):
    """Takes `_bulk` as Elasticsearch 8 does, and nothing else. Every third request goes wrong in some way."""

    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def answer(self, code, body=b"", **headers):
        self.send_response(code)
        for name, value in headers.items():
            self.send_header(name.replace("_", "-"), value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        server = self.server
        with server.lock:
            server.requests += 1
            mood = server.rng.choice(("503", "429", "cut", "cut after", "partial")) if server.moods and server.requests % 3 == 0 else None
            if mood == "503":
                return self.answer(503)
            if mood == "429":
                return self.answer(429, Retry_After="0")
            if mood == "cut":
                return self.cut()
            done = self.take(body, mood)
            if mood == "cut after":
                return self.cut()
        self.answer(200, done, Content_Type="application/json")

    def cut(self):
        self.connection.shutdown(socket.SHUT_RDWR)
        self.close_connection = True

    def take(self, body, mood):
        try:
            return self.documents(body, mood)
        except (AssertionError, KeyError, ValueError) as wrong:
            self.server.wrong.append(f"{wrong!r}: {body[:200]!r}")
            return b"{}"

    def documents(self, body, mood):
        server = self.server
        expect_equal("/_bulk", self.path)
        expect_equal("application/x-ndjson", self.headers["Content-Type"])
        assert body.endswith(b"\n"), "the last line has no end"
        lines = body.splitlines()
        items = []
        for action, document in zip(lines[::2], lines[1::2], strict=True):
            ((verb, about),) = json.loads(action).items()
            document = json.loads(document)
            expect_equal("index", verb)
            assert set(about) == {"_index", "_id"}, about
            expect_equal("my_topic", about["_index"])
            assert re.fullmatch(r"my_topic\+\d+\+\d+", about["_id"]), about
            if mood == "partial" and server.rng.random() < 0.1:
                items.append({verb: {"status": 429, "error": {"type": "es_rejected_execution_exception", "reason": "queue is full"}}})
            elif not isinstance(document, dict) or document.get("n") == "bad":
                items.append({verb: {"status": 400, "error": {"type": "document_parsing_exception", "reason": "no number"}}})
            else:
                server.documents[about["_id"]] = document["n"]
                items.append({verb: {"status": 201, "_id": about["_id"], "result": "created"}})
        errors = any(item["index"]["status"] >= 300 for item in items)
        return json.dumps({"took": 1, "errors": errors, "items": items}).encode()


class Lines(Cluster):
    """Takes lines, from those who know the secret."""

    def documents(self, body, _mood):
        expect_equal(SECRET, self.headers["Authorization"])
        self.server.lines += body.splitlines()
        return b""


def certificates(directory):
    """Somebody who signs, as Elasticsearch makes one when it is started first, and what they signed: the names of files."""
    authority, key, own, chain = (directory / name for name in ("ca.pem", "ca.key", "server.key", "server.pem"))

    def openssl(*command):
        subprocess.run(["openssl", *map(str, command)], check=True, capture_output=True)

    openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", 2, "-subj", "/CN=us", "-keyout", key, "-out", authority)
    openssl("req", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=server", "-keyout", own, "-out", directory / "request")
    (directory / "more").write_text("subjectAltName=IP:127.0.0.1\n")
    openssl("x509", "-req", "-days", 2, "-in", directory / "request", "-CA", authority, "-CAkey", key, "-CAcreateserial", "-extfile", directory / "more", "-out", chain)
    return authority, chain, own


@contextlib.contextmanager
def serving(handler, moods=True, certificate=None):
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler)
    if certificate:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*certificate)
        server.socket = context.wrap_socket(server.socket, server_side=True)
    server.lock, server.rng, server.moods, server.requests = threading.Lock(), random.Random(1), moods, 0
    server.documents, server.lines, server.wrong = {}, [], []
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        yield server, f"{'https' if certificate else 'http'}://127.0.0.1:{server.server_address[1]}"
    finally:
        server.shutdown()


def put(port, name, config):
    data = json.dumps(config).encode()
    request = urllib.request.Request(f"http://127.0.0.1:{port}/connectors/{name}/config", method="PUT", data=data)
    request.add_header("Content-Type", "application/json")
    with urllib.request.urlopen(request, timeout=30) as answer:
        return json.load(answer)


def over_http(checks, program, directory, worker_of, until):
    """`worker_of(name, address, settings)` gives a worker without connectors, and `until(what, done)` waits."""
    plain = "key.converter=org.apache.kafka.connect.storage.StringConverter\nvalue.converter.schemas.enable=false\n"
    with Broker() as node:
        server = ("--bootstrap-server", node.address)

        def produce(topic, lines):
            subprocess.run([program, "produce", topic, *server], input="".join(f"{line}\n" for line in lines), text=True, check=True, capture_output=True)

        port = free_port()
        settings = f"{plain}offset.flush.interval.ms=200\nlisteners=http://127.0.0.1:{port}\n"
        with checks.check("connect: the Elasticsearch sink as introductions have it, PUT as written, into a strict cluster with moods") as seen, serving(Cluster) as (cluster, url):
            produce("my_topic", (json.dumps({"n": number}) for number in range(20_000)))
            worker = worker_of("index", node.address, settings)
            worker.start(program, "connect", "standalone")
            until("REST", lambda: reachable(port))
            put(port, "index", {**INDEX, "connection.url": url})
            until("every document", lambda: cluster.wrong or len(cluster.documents) == 20_000)
            expect_equal([], cluster.wrong)
            expect_equal(list(range(20_000)), sorted(cluster.documents.values()))
            seen.append(f"{cluster.requests} requests, a third of which went wrong")
            with checks.check("connect: a document that the cluster refuses becomes a dead letter, if errors are tolerated"):
                letters = {"errors.tolerance": "all", "errors.deadletterqueue.topic.name": "refused", "errors.deadletterqueue.context.headers.enable": "true"}
                put(port, "index", {**INDEX, "connection.url": url, **letters})
                produce("my_topic", ('{"n":"bad"}', '{"n":20000}'))
                until("the one behind it", lambda: 20_000 in cluster.documents.values())
                command = [program, "consume", "refused", "--from-beginning", "--max-messages", "1", "--format", r"%s|%h\n", *server]
                letter = subprocess.run(command, capture_output=True, text=True, timeout=30, check=True).stdout
                assert letter.startswith('{"n":"bad"}|') and "TASK_PUT" in letter, letter
            worker.kill()
        with checks.check("connect: a cluster behind https is trusted if the worker knows who signed its certificate"):
            authority, *certificate = certificates(directory)
            with serving(Cluster, moods=False, certificate=certificate) as (cluster, url):
                worker = worker_of("safe", node.address, settings)
                worker.start(program, "connect", "standalone")
                until("REST", lambda: reachable(port))
                put(port, "safe", {**INDEX, "connection.url": url})
                until("a word about it", lambda: "certificate" in worker.log())
                expect_equal({}, cluster.documents)
                worker.kill()
                worker.start(program, "connect", "standalone", environment={"SSL_CERT_FILE": str(authority)})
                until("REST", lambda: reachable(port))
                put(port, "safe", {**INDEX, "connection.url": url})
                until("every document", lambda: cluster.wrong or len(cluster.documents) > 20_000)
                worker.kill()
        with checks.check("connect: the HTTP sink while its worker is killed with -9: every line arrives, and the secret is seen by the server alone") as seen, serving(Lines) as (lines, url):
            worker = worker_of("lines", node.address, settings)
            worker.start(program, "connect", "standalone")
            until("REST", lambda: reachable(port))
            config = {
                "connector.class": "HttpSink", "topics": "lines", "http.url": f"{url}/take", "batching.enabled": "true", "retry.backoff.ms": "50", "max.retries": "9",
                "http.authorization.type": "static", "http.headers.authorization": SECRET, "value.converter": "org.apache.kafka.connect.storage.StringConverter",
            }
            (worker.directory / "http.json").write_text(json.dumps({"name": "http", "config": config}))
            worker.kill()
            worker.files.append("http.json")
            worker.start(program, "connect", "standalone")
            for turn in range(4):
                produce("lines", (f"line {number}" for number in range(turn * 5_000, turn * 5_000 + 5_000)))
                time.sleep(0.3)
                worker.kill()
                worker.start(program, "connect", "standalone")
            wanted = {f"line {number}".encode() for number in range(20_000)}
            until("every line", lambda: lines.wrong or wanted <= set(lines.lines))
            expect_equal([], lines.wrong)
            expect_equal(set(), set(lines.lines) - wanted)
            seen.append(f"{len(lines.lines) - 20_000} of 20000 came twice")
            until("REST", lambda: reachable(port))
            shown = urllib.request.urlopen(f"http://127.0.0.1:{port}/connectors/http/config", timeout=10).read().decode()
            assert SECRET not in shown and SECRET not in worker.log(), shown
            worker.kill()


def reachable(port):
    try:
        return urllib.request.urlopen(f"http://127.0.0.1:{port}/connectors", timeout=10).status == 200
    except OSError:
        return False
