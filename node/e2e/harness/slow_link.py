"""A relay on loopback whose connections share a limited rate."""

import contextlib
import socket
import threading
import time
from typing import Self

PIECE = 16 << 10


class SlowLink:
    """Forwards `address` to `target`. Both directions together carry `rate` bytes per second, once that is set."""

    def __init__(self, target: str) -> None:
        host, port = target.rsplit(":", 1)
        self.target = (host, int(port))
        self.rate: int | None = None
        #: The bytes so far.
        self.carried = 0
        self.free_at = 0.0
        self.lock = threading.Lock()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"

    def accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.relay, args=[self.listener.accept()[0]], daemon=True).start()

    def relay(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(self.target) as server:
            threading.Thread(target=self.carry, args=[client, server], daemon=True).start()
            self.carry(server, client)

    def carry(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while piece := source.recv(PIECE):
                with self.lock:
                    self.carried += len(piece)
                    self.free_at = max(self.free_at, time.monotonic()) + (len(piece) / self.rate if self.rate else 0)
                    due = self.free_at
                time.sleep(max(0, due - time.monotonic()))
                sink.sendall(piece)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def __enter__(self) -> Self:
        threading.Thread(target=self.accept, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        with self.listener, contextlib.suppress(OSError):
            self.listener.shutdown(socket.SHUT_RDWR)
