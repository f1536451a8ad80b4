"""What the object stores for tests have in common. Each gives connectors static credentials and a loopback address."""

import contextlib
import http.client
import http.server
import shutil
import ssl
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Self
from urllib.parse import parse_qsl, urlsplit

from harness import TIMEOUT, Certificates, Settings, scratch_directory

Response = tuple[int, dict[str, str], bytes]


def require(program: str, purpose: str) -> None:
    if not shutil.which(program):
        raise RuntimeError(f"The tests need {program} to {purpose}. Install it, and put it on the PATH.")


def fetch(address: str, method: str, target: str, headers: Mapping[str, str] | None = None, body: bytes = b"") -> bytes:
    with contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT)) as connection:
        connection.request(method, target, body or None, headers or {})
        response = connection.getresponse()
        if response.status >= 300:
            raise OSError(f"{response.status}: {response.read()!r}")
        return response.read()


class ObjectStore:
    sink_class: str
    source_class: str
    connection: Settings
    compression_key: str
    poll_key: str

    def names(self, prefix: str) -> list[str]:
        raise NotImplementedError

    def read(self, name: str) -> bytes:
        raise NotImplementedError

    def write(self, name: str, content: bytes) -> None:
        raise NotImplementedError


class Folder(ObjectStore):
    sink_class, source_class = "FolderSinkConnector", "FolderSourceConnector"
    compression_key, poll_key = "folder.compression.type", "folder.poll.interval.ms"

    def __init__(self) -> None:
        self.root = scratch_directory()
        self.connection = {"folder.path": self.root}

    def names(self, prefix: str) -> list[str]:
        return [str(path.relative_to(self.root)) for path in (self.root / prefix).rglob("*") if path.is_file()]

    def read(self, name: str) -> bytes:
        return (self.root / name).read_bytes()

    def write(self, name: str, content: bytes) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_bytes(content)


@dataclass
class Request:
    method: str
    #: The path and the query as they were sent.
    target: str
    #: Still percent-encoded.
    path: str
    query: dict[str, str]
    headers: dict[str, str]
    body: bytes


class StandIn(ObjectStore):
    """An HTTP server in this process. A failed assertion in `respond` is a violation of the protocol."""

    def __init__(self, certificates: Certificates | None = None) -> None:
        self.objects: dict[str, bytes] = {}
        self.requests: list[Request] = []
        self.violations: list[str] = []
        self.lock = threading.Lock()
        #: Sees each request first. It may block, or respond instead of the store.
        self.intercept: Callable[[Request], Response | None] = lambda _: None
        #: The connection breaks after so many bytes of a response's body.
        self.breaks_after: int | None = None
        serve = self.serve

        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def handle(self) -> None:
                with contextlib.suppress(OSError):
                    super().handle()

            def do_GET(self) -> None:
                serve(self)

            do_HEAD = do_PUT = do_POST = do_DELETE = do_GET

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"{'https' if certificates else 'http'}://127.0.0.1:{self.server.server_port}"
        if certificates:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificates["server.crt"], certificates["server.key"])
            self.server.socket = context.wrap_socket(self.server.socket, True, do_handshake_on_connect=False)

    def serve(self, handler: http.server.BaseHTTPRequestHandler) -> None:
        url, headers = urlsplit(handler.path), {name.lower(): value for name, value in handler.headers.items()}
        length = int(headers.get("content-length", 0))
        query = dict(parse_qsl(url.query, keep_blank_values=True))
        request = Request(handler.command, handler.path, url.path, query, headers, handler.rfile.read(length))
        if len(request.body) < length:
            return
        self.requests.append(request)
        response = self.intercept(request)
        try:
            with self.lock:
                status, headers, body = response or self.respond(request)
        except (AssertionError, KeyError) as error:
            self.violations.append(f"{handler.requestline}: {error!r}")
            status, headers, body = 400, {}, repr(error).encode()
        handler.send_response_only(status)
        for name, value in {**headers, "Content-Length": str(len(body))}.items():
            handler.send_header(name, value)
        handler.end_headers()
        sent = body[:self.breaks_after]
        handler.close_connection |= len(sent) < len(body)
        handler.wfile.write(b"" if request.method == "HEAD" else sent)

    def respond(self, request: Request) -> Response:
        raise NotImplementedError

    def names(self, prefix: str) -> list[str]:
        return [name for name in list(self.objects) if name.startswith(prefix)]

    def read(self, name: str) -> bytes:
        return self.objects[name]

    def write(self, name: str, content: bytes) -> None:
        with self.lock:
            self.objects[name] = content

    def __enter__(self) -> Self:
        threading.Thread(target=self.server.serve_forever, args=[0.1], daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.server.shutdown()
        self.server.server_close()
        assert not self.violations, self.violations[:3]
