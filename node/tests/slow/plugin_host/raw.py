"""A source without an SDK, which sends one record. The setting `fault` or the first argument breaks the protocol."""

import fcntl
import json
import os
import struct
import subprocess
import sys
import time
from typing import Any

DESCRIPTOR = {"class": "test.Raw", "type": "source", "keys": [{"name": "fault"}], "capabilities": ["transactions"]}


def write(data: bytes) -> None:
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()


def send(message: dict[str, Any], body: bytes = b"") -> None:
    header = json.dumps(message).encode()
    write(struct.pack(">II", 4 + len(header) + len(body), len(header)) + header + body)


def send_record(number: int, value: bytes = b"raw", has_offset: bool = True) -> None:
    offset = struct.pack(">i2s", 2, b"{}") if has_offset else struct.pack(">i", -1)
    row = struct.pack(">IiqI", 0, -1, -1, 0) + offset + struct.pack(">BiiBii", 0, -1, -1, 1, -1, len(value))
    send({"type": "batch", "first": number, "count": 1, "topics": ["raw"], "sources": [{}]}, row + value + bytes(4))


def hold_lock() -> None:
    """Starts a child. The file `lock` stays locked as long as either process lives."""
    lock = os.open("lock.new", os.O_CREAT | os.O_WRONLY)
    fcntl.flock(lock, fcntl.LOCK_EX)
    subprocess.Popen(["sleep", "600"], pass_fds=[lock])
    os.rename("lock.new", "lock")


def after_open(fault: str | None) -> None:
    if fault == "exits":
        subprocess.Popen(["sleep", "600"])
        print("out of luck", file=sys.stderr)
        sys.exit(3)
    elif fault == "prints":
        write(b"Hello, world\n")
    elif fault == "huge-frame":
        write(struct.pack(">I", 1 << 31))
    elif fault == "no-json":
        write(struct.pack(">II3s", 7, 3, b"???"))
    elif fault == "wrong-message":
        send({"type": "flushed"})
    elif fault == "freezes":
        time.sleep(600)
    elif fault == "no-credit":
        send_record(0)
    elif fault in ("has-child", "floods-records"):
        hold_lock()
    elif fault == "floods-log":
        sys.stderr.write("first \x1b[2J line\n" + "noise\n" * 100_000 + "x" * 5_000_000)
        for _ in range(10_000):
            send({"type": "log", "level": "warning", "message": "noise"})


def serve(fault: str | None) -> None:
    connectors = [{**DESCRIPTOR, "max_tasks": 3} if fault == "outdated-manifest" else DESCRIPTOR]
    send({"type": "hello", "protocols": [2 if fault == "other-protocol" else 1], "connectors": connectors})
    has_sent = False
    while lengths := sys.stdin.buffer.read(8):
        message = json.loads(sys.stdin.buffer.read(struct.unpack(">II", lengths)[1]))
        if message["type"] == "ping":
            send({"type": "pong", "id": message["id"]})
        elif message["type"] == "validate":
            send({"type": "validated", "errors": []})
        elif message["type"] == "open":
            fault = message["config"].get("fault")
            send({"type": "opened"})
            after_open(fault)
        elif message["type"] == "credit" and not has_sent:
            for number in range(1000 if fault == "floods-records" else 0):
                send_record(number, bytes(500_000))
            send_record(1 if fault == "wrong-number" else 0, has_offset=fault != "no-offset")
            send({"type": "transaction_boundary"})
            has_sent = True
        elif message["type"] == "close":
            send({"type": "closed"})
            return
    if fault in ("ignores-end-of-input", "has-child"):
        time.sleep(600)


if __name__ == "__main__":
    if "--describe" in sys.argv:
        print(json.dumps([DESCRIPTOR]))
    else:
        serve(sys.argv[1] if len(sys.argv) > 1 else None)
