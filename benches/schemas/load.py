"""An HTTP client that sends prepared requests, so that it needs less CPU time than the server."""

import contextlib
import re
import select
import socket
import time
from collections.abc import Iterator

from harness import TIMEOUT

CONTENT_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)


def encode(method: str, path: str, body: str = "", content_type: str = "application/json") -> bytes:
    content = body.encode()
    headers = f"Content-Type: {content_type}\r\nContent-Length: {len(content)}\r\n" if body else ""
    return f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n{headers}\r\n".encode() + content


def receive(connection: socket.socket) -> None:
    """Reads one response, which must have the status 200."""
    response, length = b"", None
    while length is None or len(response) < length:
        part = connection.recv(65536)
        assert part, f"the server closed the connection after {response[:300]!r}"
        response += part
        if length is None and (head_length := response.find(b"\r\n\r\n")) >= 0:
            header = CONTENT_LENGTH.search(response, 0, head_length)
            assert header, f"the response has no Content-Length: {response[:300]!r}"
            length = head_length + 4 + int(header[1])
    assert response.startswith(b"HTTP/1.1 200"), f"the request failed: {response[:600]!r}"


def send(port: int, requests: Iterator[bytes], connections: int, seconds: float) -> tuple[int, float]:
    """Keeps one request in flight on each connection, until the time or the requests end.

    Returns the number of responses, and the seconds until the last one.
    """
    with contextlib.ExitStack() as stack:
        poll, waiting, count = stack.enter_context(select.epoll()), {}, 0
        started = time.monotonic()
        for _, request in zip(range(connections), requests):
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", port)))
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connection.sendall(request)
            poll.register(connection, select.EPOLLIN)
            waiting[connection.fileno()] = connection
        while waiting:
            ready = poll.poll(TIMEOUT)
            assert ready, f"the server did not respond for {TIMEOUT} s"
            continues = time.monotonic() < started + seconds
            for descriptor, _ in ready:
                receive(waiting[descriptor])
                count += 1
                if continues and (request := next(requests, b"")):
                    waiting[descriptor].sendall(request)
                else:
                    poll.unregister(waiting.pop(descriptor))
        return count, time.monotonic() - started
