"""The null sink: acknowledges the benchmark's requests and counts their records. It shows the client's own limit."""

import socket
import struct
import sys
import threading

import protocol
from protocol import Connection, Reader, array, string


class Sink:
    def __init__(self, port: int) -> None:
        self.port, self.lock = port, threading.Lock()
        self.end_offsets: dict[str, list[int]] = {}

    def serve(self, stream: socket.socket) -> None:
        with Connection(stream) as connection:
            while stream.recv(1, socket.MSG_PEEK):
                request = connection.read_frame()
                api, correlation_id = request.fields(">h2x4s")
                request.string()
                with self.lock:
                    response = self.respond(api, request)
                connection.write_frame(correlation_id, response)

    def respond(self, api: int, request: Reader) -> bytes:
        match api:
            case protocol.API_VERSIONS:
                # Only librdkafka sends this request, in version 3.
                versions = [struct.pack(">hhhx", key, it, it) for key, it in protocol.VERSIONS.items()]
                return struct.pack(">hB", 0, len(versions) + 1) + b"".join(versions) + bytes(5)
            case protocol.PRODUCE:
                request.take(8)
                topic, partitions = request.topic(), []
                for _ in range(request.number()):
                    partition, length = request.fields(">ii")
                    partitions.append(struct.pack(">ihqq", partition, 0, self.end_offsets[topic][partition], -1))
                    self.end_offsets[topic][partition] += Reader(request.take(length)).number(">57xi")
                return array([string(topic) + array(partitions)]) + bytes(4)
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
        raise protocol.BenchmarkError(f"the null sink does not support API key {api}")

    def describe(self, topic: str) -> bytes:
        partitions = [struct.pack(">2xi20x", it) for it in range(len(self.end_offsets[topic]))]
        return bytes(2) + string(topic) + bytes(1) + array(partitions)


if __name__ == "__main__":
    sink = Sink(int(sys.argv[1]))
    with socket.create_server(("127.0.0.1", sink.port)) as listener:
        while True:
            threading.Thread(target=sink.serve, args=[listener.accept()[0]], daemon=True).start()
