"""The null sink: acknowledges the benchmark's requests and counts their records. It shows the client's own limit."""

import contextlib
import socket
import struct
import sys
import threading

from . import BenchmarkError, protocol
from .protocol import MIB, Reader, array, string

#: Holds several of the largest requests, which have about 1 MiB.
BUFFER_BYTES = 8 * MIB
LENGTH = struct.Struct(">i")
#: The API key, the correlation id and the length of the client id.
HEADER = struct.Struct(">h2x4sh")
#: The length of the topic's name in a Produce request for one topic, without a transactional id.
PRODUCE_START = struct.Struct(">12xh")
#: A partition, the length of its batch, and the batch's number of records.
PARTITION = struct.Struct(">ii57xi")
PARTITION_RESPONSE = struct.Struct(">ihqq")


class Sink:
    def __init__(self, port: int) -> None:
        self.port, self.lock = port, threading.Lock()
        self.end_offsets: dict[str, list[int]] = {}

    def serve(self, stream: socket.socket) -> None:
        """Reads all requests that have arrived with one system call, and responds to them with another."""
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        buffer = memoryview(bytearray(BUFFER_BYTES))
        start = end = 0
        with stream, contextlib.suppress(ConnectionError):
            while count := stream.recv_into(buffer[end:]):
                end += count
                responses = []
                while end - start >= 4 and (stop := start + 4 + LENGTH.unpack_from(buffer, start)[0]) <= end:
                    responses.append(self.handle(buffer[start + 4:stop]))
                    start = stop
                if responses:
                    stream.sendall(b"".join(responses))
                if start == end or end == BUFFER_BYTES:
                    buffer[:end - start] = buffer[start:end]
                    start, end = 0, end - start

    def handle(self, request: memoryview) -> bytes:
        api, correlation_id, client_id_bytes = HEADER.unpack_from(request)
        body = request[HEADER.size + max(client_id_bytes, 0):]
        with self.lock:
            response = self.acknowledge(body) if api == protocol.PRODUCE else self.respond(api, Reader(body))
        return b"".join([LENGTH.pack(4 + len(response)), correlation_id, response])

    def acknowledge(self, request: memoryview) -> bytes:
        """Does without a `Reader`, which would cost more than receiving a small batch."""
        name_end = PRODUCE_START.size + PRODUCE_START.unpack_from(request)[0]
        end_offsets = self.end_offsets[str(request[PRODUCE_START.size:name_end], "utf-8")]
        at = name_end + 4
        # The response starts like the request: the number of topics, the name and the number of partitions.
        parts = [bytes(request[8:at])]
        while at < len(request):
            partition, length, records = PARTITION.unpack_from(request, at)
            parts.append(PARTITION_RESPONSE.pack(partition, 0, end_offsets[partition], -1))
            end_offsets[partition] += records
            at += 8 + length
        return b"".join(parts) + bytes(4)

    def respond(self, api: int, request: Reader) -> bytes:
        match api:
            case protocol.API_VERSIONS:
                # librdkafka sends version 3 and the Java client version 4. Their responses are the same.
                versions = [struct.pack(">hhhx", key, it, it) for key, it in protocol.VERSIONS.items()]
                return struct.pack(">hB", 0, len(versions) + 1) + b"".join(versions) + bytes(5)
            case protocol.LIST_OFFSETS:
                request.take(4)
                topic, partition = request.topic(), request.number(">4xi")
                end = struct.pack(">ihqq", partition, 0, -1, self.end_offsets[topic][partition])
                return array([string(topic) + array([end])])
            case protocol.METADATA:
                broker = bytes(4) + string("127.0.0.1") + struct.pack(">ih", self.port, -1)
                topics = [self.describe(request.string()) for _ in range(request.number())]
                return bytes(4) + array([broker]) + bytes(6) + array(topics)
            case protocol.CREATE_TOPICS:
                topic = request.topic()
                self.end_offsets[topic] = [0] * request.number()
                return bytes(4) + array([string(topic) + bytes(4)])
            case protocol.DELETE_TOPICS:
                return bytes(4) + array([string(request.topic()) + bytes(2)])
            case protocol.INIT_PRODUCER_ID:
                return bytes(16)
        raise BenchmarkError(f"the null sink does not support API key {api}")

    def describe(self, topic: str) -> bytes:
        partitions = [struct.pack(">2xi20x", it) for it in range(len(self.end_offsets[topic]))]
        return bytes(2) + string(topic) + bytes(1) + array(partitions)


if __name__ == "__main__":
    sink = Sink(int(sys.argv[1]))
    with socket.create_server(("127.0.0.1", sink.port)) as listener:
        while True:
            threading.Thread(target=sink.serve, args=[listener.accept()[0]], daemon=True).start()
