"""The few Kafka requests that the benchmark sends, each in one version and for one topic."""

import os
import socket
import struct
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple, Self

from crc32c import crc32c

from . import BenchmarkError

KIB, MIB = 1 << 10, 1 << 20
#: How long any one step may take, in seconds.
TIMEOUT = 90
PRODUCE, FETCH, LIST_OFFSETS, METADATA, CREATE_TOPICS, DELETE_TOPICS, INIT_PRODUCER_ID = 0, 1, 2, 3, 19, 20, 22
API_VERSIONS, CREATE_PARTITIONS = 18, 37
VERSIONS = {
    PRODUCE: 3, FETCH: 4, LIST_OFFSETS: 1, METADATA: 7, CREATE_TOPICS: 2, DELETE_TOPICS: 1, INIT_PRODUCER_ID: 0,
    CREATE_PARTITIONS: 0,
}
#: The error codes of a missing or changing leader or coordinator, a timeout, and too few replicas.
RETRIABLE = {3, 5, 6, 7, 14, 15, 16, 19, 20, 78}
BATCH_HEADER_BYTES = 61
#: The most buffers that sendmsg(2) accepts.
IOV_MAX = 1024
#: The id of a producer without idempotence.
NO_PRODUCER_ID = -1
NO_TAGS = b"\0"
#: The brokers of each partition, with the preferred leader first.
Assignment = Sequence[Sequence[int]]


class RetriableError(BenchmarkError):
    """The request may succeed later."""


def check(code: int) -> None:
    if code:
        raise (RetriableError if code in RETRIABLE else BenchmarkError)(f"the broker returned error code {code}")


def retry[T](attempt: Callable[[], T]) -> T:
    started = time.monotonic()
    while True:
        try:
            return attempt()
        except (RetriableError, ConnectionError):
            if (waited := time.monotonic() - started) > TIMEOUT:
                raise
            time.sleep(0.002 + waited / 100)


def string(text: str) -> bytes:
    return struct.pack(">h", len(text.encode())) + text.encode()


def array(items: list[bytes]) -> bytes:
    return struct.pack(">i", len(items)) + b"".join(items)


def unsigned_varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + unsigned_varint(number >> 7)


def varint(number: int) -> bytes:
    return unsigned_varint(number << 1 ^ number >> 63)


def compact_length(length: int) -> bytes:
    """Encodes the length of a string or an array in a flexible version."""
    return unsigned_varint(length + 1)


def compact_string(text: str) -> bytes:
    return compact_length(len(text.encode())) + text.encode()


class Batch:
    """Random records that are encoded once. They fill at least `batch_bytes`, but never more than 1 MiB."""

    def __init__(self, record_bytes: int, batch_bytes: int) -> None:
        records, self.count = bytearray(), 0
        while BATCH_HEADER_BYTES + len(records) < batch_bytes:
            body = b"\0\0" + varint(self.count) + varint(-1) + varint(record_bytes) + os.urandom(record_bytes) + b"\0"
            record = varint(len(body)) + body
            if BATCH_HEADER_BYTES + len(records) + len(record) > MIB:
                break
            records += record
            self.count += 1
        self.records = bytes(records)
        self.size = BATCH_HEADER_BYTES + len(records)
        self.value_bytes = self.count * record_bytes

    def encode(self, partition: int, producer_id: int, number: int) -> list[bytes]:
        """Returns the partition's part of a Produce request. `number` counts the producer's earlier batches there."""
        now = int(time.time() * 1000)
        producer = (NO_PRODUCER_ID, -1, -1) if producer_id == NO_PRODUCER_ID else (producer_id, 0, number * self.count)
        header = struct.pack(">hiqqqhii", 0, self.count - 1, now, now, *producer, self.count)
        crc = crc32c(self.records, crc32c(header))
        return [struct.pack(">iiqiibI", partition, self.size, 0, self.size - 12, -1, 2, crc) + header, self.records]


def request_header(api: int) -> bytes:
    return struct.pack(">hhi", api, VERSIONS[api], 0) + string("bench")


def produce_request(topic: str, partitions: list[list[bytes]]) -> list[bytes]:
    """Returns the parts of a request with acks=all for results of `Batch.encode`."""
    start = struct.pack(">hhii", -1, -1, TIMEOUT * 1000, 1) + string(topic) + struct.pack(">i", len(partitions))
    return [request_header(PRODUCE), start, *(part for parts in partitions for part in parts)]


def batches(data: memoryview) -> Iterator[tuple[range, int]]:
    """Yields the offsets and the timestamp of each complete batch, and checks its CRC."""
    while len(data) >= BATCH_HEADER_BYTES:
        offset, length, crc, timestamp, count = struct.unpack_from(">qi5xI6xq22xi", data)
        if 12 + length > len(data):
            return
        if crc32c(data[21:12 + length]) != crc:
            raise BenchmarkError(f"the batch at offset {offset} has a wrong CRC")
        yield range(offset, offset + count), timestamp
        data = data[12 + length:]


class Leader(NamedTuple):
    port: int
    epoch: int
    replicas: tuple[int, ...]
    in_sync: tuple[int, ...]


class Reader:
    def __init__(self, data: memoryview) -> None:
        self.data = data

    def take(self, length: int) -> memoryview:
        taken, self.data = self.data[:max(length, 0)], self.data[max(length, 0):]
        return taken

    def fields(self, layout: str) -> tuple[Any, ...]:
        return struct.unpack(layout, self.take(struct.calcsize(layout)))

    def number(self, layout: str = ">i") -> int:
        return int(self.fields(layout)[0])

    def string(self) -> str:
        return str(self.take(self.number(">h")), "utf-8")

    def compact_length(self) -> int:
        """Reads the length of a string or an array in a flexible version, which is -1 for null."""
        number = shift = 0
        while (byte := self.number(">B")) > 127:
            number |= (byte & 127) << shift
            shift += 7
        return (number | byte << shift) - 1

    def topic(self) -> str:
        """Reads the start of an array with one topic."""
        if (count := self.number()) != 1:
            raise BenchmarkError(f"expected one topic, but the message has {count}")
        return self.string()


class Connection:
    """A blocking connection. A received message is valid until the next one overwrites the buffer."""

    def __init__(self, stream: socket.socket) -> None:
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket, self.buffer = stream, bytearray()

    @classmethod
    def to(cls, port: int) -> Self:
        return cls(socket.create_connection(("127.0.0.1", port), TIMEOUT))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.socket.close()

    def read(self, length: int) -> Reader:
        if len(self.buffer) < length:
            self.buffer = bytearray(length)
        rest = whole = memoryview(self.buffer)[:length]
        while rest:
            if not (count := self.socket.recv_into(rest)):
                raise ConnectionError("the broker closed the connection")
            rest = rest[count:]
        return Reader(whole)

    def read_frame(self) -> Reader:
        return self.read(self.read(4).number())

    def write_frame(self, *parts: bytes) -> None:
        parts = (struct.pack(">i", sum(map(len, parts))), *parts)
        sent = self.socket.sendmsg(parts[:IOV_MAX])
        for part in parts:
            if sent < len(part):
                self.socket.sendall(memoryview(part)[max(sent, 0):])
            sent -= len(part)

    def send(self, api: int, *parts: bytes) -> None:
        self.write_frame(request_header(api), *parts)

    def call(self, api: int, *parts: bytes) -> Reader:
        """Returns the response after its correlation id and throttle time."""
        self.send(api, *parts)
        response = self.read_frame()
        response.take(4 if api == LIST_OFFSETS else 8)
        return response

    def create_topic(self, topic: str, partitions: int, replicas: int, assignment: Assignment = (),
                     configs: Sequence[tuple[str, int]] = ()) -> None:
        """An assignment takes the place of the two numbers."""
        lists = [struct.pack(f">ii{len(it)}i", partition, len(it), *it) for partition, it in enumerate(assignment)]
        numbers = (-1, -1) if assignment else (partitions, replicas)
        entries = [string(key) + string(str(value)) for key, value in configs]
        request = array([string(topic) + struct.pack(">ih", *numbers) + array(lists) + array(entries)])
        response = self.call(CREATE_TOPICS, request, struct.pack(">i?", TIMEOUT * 1000, False))
        response.topic()
        check(response.number(">h"))

    def add_partitions(self, topic: str, total: int) -> None:
        request = array([string(topic) + struct.pack(">ii", total, -1)])
        response = self.call(CREATE_PARTITIONS, request, struct.pack(">i?", TIMEOUT * 1000, False))
        response.topic()
        check(response.number(">h"))

    def delete_topic(self, topic: str) -> None:
        response = self.call(DELETE_TOPICS, array([string(topic)]), struct.pack(">i", TIMEOUT * 1000))
        response.topic()
        check(response.number(">h"))

    def metadata(self, topic: str | None) -> tuple[int, dict[int, Leader]]:
        """Returns the number of brokers, and each partition's leader."""
        response, ports, leaders = self.call(METADATA, array([string(topic)] if topic else []), b"\0"), {}, {}
        for _ in range(response.number()):
            node, _host, port, _rack = response.number(), response.string(), response.number(), response.string()
            ports[node] = port
        response.string()  # The cluster id.
        if topic:
            check(response.number(">8xh"))
            response.string()
            for _ in range(response.number(">xi")):
                partition, leader, epoch = response.fields(">2xiii")
                replicas, in_sync, _offline = (response.fields(f">{response.number()}i") for _ in range(3))
                if leader not in ports:
                    raise RetriableError(f"partition {partition} has no leader")
                leaders[partition] = Leader(ports[leader], epoch, replicas, in_sync)
        return len(ports), leaders

    def init_producer_id(self) -> int:
        response = self.call(INIT_PRODUCER_ID, struct.pack(">hi", -1, TIMEOUT * 1000))
        check(response.number(">h"))
        return response.number(">q")

    def send_produce(self, topic: str, partitions: list[list[bytes]]) -> None:
        self.write_frame(*produce_request(topic, partitions))

    def receive_produce(self) -> None:
        response = self.read_frame()
        response.take(4)
        response.topic()
        for (code,) in struct.iter_unpack(">4xh16x", response.take(22 * response.number())):
            check(code)

    def list_offset(self, topic: str, partition: int, timestamp: int = -1) -> tuple[int, int]:
        """Returns an offset and its timestamp. The default asks for the end of the partition."""
        partitions = array([struct.pack(">iq", partition, timestamp)])
        response = self.call(LIST_OFFSETS, struct.pack(">i", -1), array([string(topic) + partitions]))
        response.topic()
        code, found, offset = response.fields(">8xhqq")
        check(code)
        return offset, found

    def fetch(self, topic: str, offsets: dict[int, int], limit: int = MIB) -> dict[int, memoryview]:
        """Fetches up to `limit` bytes of each partition. The default limits are those of Kafka's Java consumer."""
        partitions = array([struct.pack(">iqi", partition, offset, limit) for partition, offset in offsets.items()])
        response = self.call(FETCH, struct.pack(">iiiib", -1, 500, 1, 50 * MIB, 0), array([string(topic) + partitions]))
        response.topic()
        records = {}
        for _ in range(response.number()):
            partition, code, aborted = response.fields(">ih16xi")
            check(code)
            response.take(16 * aborted)
            records[partition] = response.take(response.number())
        return records
