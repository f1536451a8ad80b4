"""The null sink: acknowledges the benchmark's requests and counts their records. It shows the client's own limit."""

import contextlib
import socket
import struct
import sys
import threading

from harness.wire import Message, api_key, api_names, codec, framed

from . import BenchmarkError
from .protocol import MIB, PRODUCE_RESULT, VERSIONS, only

#: Holds several of the largest requests, which have about 1 MiB.
BUFFER_BYTES = 8 * MIB
LENGTH = struct.Struct(">i")
#: The API key, its version, the correlation id and the length of the client id.
HEADER = struct.Struct(">hh4sh")
#: The length of the topic's name in a Produce request for one topic, without a transactional id.
PRODUCE_START = struct.Struct(">12xh")
#: A partition, the length of its batch, and the batch's number of records.
PARTITION = struct.Struct(">ii57xi")


class Sink:
    def __init__(self, port: int) -> None:
        self.port, self.lock = port, threading.Lock()
        self.apis = api_names()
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
        key, version, correlation_id, client_id_bytes = HEADER.unpack_from(request)
        api = self.apis[key]
        body = request[HEADER.size + max(client_id_bytes, 0):]
        with self.lock:
            if api == "Produce":
                return framed(correlation_id, self.acknowledge(body))
            # Only ApiVersions arrives in a flexible version, and its request does not matter.
            fields = {} if api == "ApiVersions" else codec(f"{api}Request", version).decode(body)
            return framed(correlation_id, codec(f"{api}Response", version).encode(self.respond(api, fields)))

    def acknowledge(self, request: memoryview) -> bytes:
        """Does without the codec, which would cost more than receiving a small batch."""
        name_end = PRODUCE_START.size + PRODUCE_START.unpack_from(request)[0]
        end_offsets = self.end_offsets[str(request[PRODUCE_START.size:name_end], "utf-8")]
        at = name_end + 4
        # The response starts like the request: the number of topics, the name and the number of partitions.
        parts = [bytes(request[8:at])]
        while at < len(request):
            partition, length, records = PARTITION.unpack_from(request, at)
            parts.append(PRODUCE_RESULT.pack(partition, 0, end_offsets[partition], -1))
            end_offsets[partition] += records
            at += 8 + length
        return b"".join(parts) + bytes(4)

    def respond(self, api: str, request: Message) -> Message:
        match api:
            case "ApiVersions":
                keys = [{"ApiKey": api_key(name), "MinVersion": it, "MaxVersion": it} for name, it in VERSIONS.items()]
                return {"ApiKeys": keys}
            case "ListOffsets":
                topic = only(request["Topics"])
                partition = topic["Partitions"][0]["PartitionIndex"]
                end = {"PartitionIndex": partition, "Offset": self.end_offsets[topic["Name"]][partition]}
                return {"Topics": [{"Name": topic["Name"], "Partitions": [end]}]}
            case "Metadata":
                topics = [self.describe(it["Name"]) for it in request["Topics"] or []]
                brokers = [{"Host": "127.0.0.1", "Port": self.port}]
                return {"Brokers": brokers, "ClusterId": "", "ControllerId": 0, "Topics": topics}
            case "CreateTopics":
                topic = only(request["Topics"])
                self.end_offsets[topic["Name"]] = [0] * topic["NumPartitions"]
                return {"Topics": [{"Name": topic["Name"]}]}
            case "DeleteTopics":
                return {"Responses": [{"Name": name} for name in request["TopicNames"]]}
            case "InitProducerId":
                return {"ProducerId": 0}
        raise BenchmarkError(f"the null sink does not support {api}")

    def describe(self, topic: str) -> Message:
        partitions = [{"PartitionIndex": it, "LeaderEpoch": 0} for it in range(len(self.end_offsets[topic]))]
        return {"Name": topic, "Partitions": partitions}


if __name__ == "__main__":
    sink = Sink(int(sys.argv[1]))
    with socket.create_server(("127.0.0.1", sink.port)) as listener:
        while True:
            threading.Thread(target=sink.serve, args=[listener.accept()[0]], daemon=True).start()
