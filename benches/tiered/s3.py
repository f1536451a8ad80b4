"""A stand-in for S3 that delays each request, and counts what it serves. It checks no signature.

It computes no checksums and sends files with sendfile(2), so it leaves the cores to the broker.

    python3 s3.py PORT

`POST /SECONDS` sets the delay, and returns the counters.
"""

import bisect
import collections
import json
import os
import sys
import threading
import time
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlsplit
from xml.sax.saxutils import escape

#: A smaller object stays in memory.
FILE_BYTES_MIN = 64 * 1024
PAGE_OBJECTS = 1000


class Bucket(ThreadingHTTPServer):
    request_queue_size = 1024

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.lock = threading.Lock()
        self.delay = 0.0
        self.counters: collections.Counter[str] = collections.Counter()
        #: The size of each object, and its content or its file.
        self.objects: dict[str, tuple[int, bytes | Path]] = {}
        self.names: list[str] = []

    def replace(self, name: str, stored: tuple[int, bytes | Path] | None) -> None:
        with self.lock:
            if old := self.objects.pop(name, None):
                del self.names[bisect.bisect_left(self.names, name)]
                if isinstance(old[1], Path):
                    old[1].unlink()
            if stored:
                self.objects[name] = stored
                bisect.insort(self.names, name)

    def page(self, prefix: str, after: str) -> bytes:
        with self.lock:
            first = max(bisect.bisect_left(self.names, prefix), bisect.bisect_right(self.names, after))
            names = [it for it in self.names[first:first + PAGE_OBJECTS] if it.startswith(prefix)]
            rows = [f"<Contents><Key>{escape(it)}</Key><Size>{self.objects[it][0]}</Size>"
                    "<LastModified>2000-01-01T00:00:00Z</LastModified></Contents>" for it in names]
        if len(names) == PAGE_OBJECTS:
            rows.append(f"<NextContinuationToken>{escape(names[-1])}</NextContinuationToken>")
        return f"<ListBucketResult>{''.join(rows)}</ListBucketResult>".encode()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Bucket

    def log_message(self, *_: object) -> None:
        pass

    def begin(self) -> str:
        """Returns the object's name after the delay."""
        time.sleep(self.server.delay)
        return unquote(urlsplit(self.path).path).removeprefix("/").partition("/")[2]

    def respond(self, status: int, length: int = 0, headers: dict[str, str] | None = None) -> None:
        self.send_response(status)
        fixed = {"Content-Length": str(length), "ETag": '"0"', "Last-Modified": "Sat, 01 Jan 2000 00:00:00 GMT"}
        for name, value in (fixed | (headers or {})).items():
            self.send_header(name, value)
        self.end_headers()

    def send_body(self, body: bytes) -> None:
        self.respond(200, len(body))
        self.wfile.write(body)

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.delay = float(self.path[1:])
        with self.server.lock:
            counters = json.dumps(self.server.counters)
        self.send_body(counters.encode())

    def do_PUT(self) -> None:
        content = self.rfile.read(size := int(self.headers.get("Content-Length", 0)))
        name = self.begin()
        if size < FILE_BYTES_MIN:
            self.server.replace(name, (size, content))
        else:
            (file := Path(uuid.uuid4().hex)).write_bytes(content)
            self.server.replace(name, (size, file))
        self.respond(200)

    def do_DELETE(self) -> None:
        self.server.replace(self.begin(), None)
        self.respond(204)

    def do_GET(self) -> None:
        if not (name := self.begin()):
            query = dict(parse_qsl(urlsplit(self.path).query))
            after = query.get("continuation-token", query.get("start-after", ""))
            return self.send_body(self.server.page(query.get("prefix", ""), after))
        if not (stored := self.server.objects.get(name)):
            return self.respond(404)
        size, content = stored
        start, end = 0, size
        if wanted := self.headers.get("Range"):
            start, last = map(int, wanted.removeprefix("bytes=").split("-"))
            end = min(size, last + 1)
        if "/marker-" not in name and "!counter" not in name:
            with self.server.lock:
                self.server.counters.update(requests=1, bytes=end - start)
        if wanted:
            self.respond(206, end - start, {"Content-Range": f"bytes {start}-{end - 1}/{size}"})
        else:
            self.respond(200, size)
        if isinstance(content, bytes):
            self.wfile.write(content[start:end])
            return
        with content.open("rb") as file:
            while start < end:
                start += os.sendfile(self.connection.fileno(), file.fileno(), start, end - start)


if __name__ == "__main__":
    Bucket(int(sys.argv[1])).serve_forever()
