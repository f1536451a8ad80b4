"""Many connections to one broker, each with one request of one record in flight."""

import contextlib
import select
import socket
import time

from harness.wire import framed

from benches.common import BenchmarkError, Figures
from benches.common.client import Topic
from benches.common.protocol import KIB, NO_PRODUCER_ID, TIMEOUT, Batch, check, produce_request
from benches.common.usage import Usage

#: A response for one partition has this many bytes besides the topic's name, and its error code is here.
RESPONSE_BYTES, ERROR_CODE = 44, slice(-22, -20)


class Connections:
    """Each connection repeats one encoded request, which is possible only without idempotence."""

    def __init__(self, topic: Topic, count: int, stack: contextlib.ExitStack) -> None:
        self.topic = topic
        self.poller = stack.enter_context(select.epoll())
        #: The socket and its request, by file descriptor.
        self.streams: dict[int, tuple[socket.socket, bytes]] = {}
        batch = Batch(KIB, KIB)
        for number in range(count):
            connection = stack.enter_context(topic.cluster.connect())
            partition = [batch.encode(number % len(topic.partitions), NO_PRODUCER_ID, 0)]
            # Waiting for a response keeps the broker's queue of new connections from overflowing.
            connection.send_produce(topic.name, partition)
            connection.receive_produce()
            topic.records += 1
            # With a timeout, Python would poll the socket before each call.
            connection.socket.settimeout(None)
            request = framed(*produce_request(topic.name, partition))
            self.streams[connection.socket.fileno()] = connection.socket, request
            self.poller.register(connection.socket, select.EPOLLIN)

    def run(self, seconds: float) -> int:
        """Sends for `seconds`, and returns the number of records once all are acknowledged."""
        response_bytes = RESPONSE_BYTES + len(self.topic.name)
        deadline = time.monotonic() + seconds
        for stream, request in self.streams.values():
            stream.sendall(request)
        in_flight = len(self.streams)
        records = 0
        while in_flight:
            if not (events := self.poller.poll(TIMEOUT)):
                raise BenchmarkError(f"{in_flight} requests got no response in {TIMEOUT} s")
            is_sending = time.monotonic() < deadline
            for descriptor, _ in events:
                stream, request = self.streams[descriptor]
                response = stream.recv(response_bytes, socket.MSG_WAITALL)
                if len(response) < response_bytes:
                    raise BenchmarkError("the broker closed a connection")
                check(int.from_bytes(response[ERROR_CODE], signed=True))
                if is_sending:
                    stream.sendall(request)
                else:
                    in_flight -= 1
            records += len(events)
        self.topic.records += records
        return records


def single_records(topic: Topic, count: int, seconds: float) -> Figures:
    """Measures `count` connections for `seconds`, after a warm-up of the same length."""
    with contextlib.ExitStack() as stack:
        connections = Connections(topic, count, stack)
        connections.run(seconds)
        topic.cluster.finish_writes()
        before = Usage.of(topic.cluster)
        started = time.monotonic()
        records = connections.run(seconds)
        rate = records / (time.monotonic() - started)
        figures = before.figures_until_now(topic.cluster, records * KIB)
    topic.verify()
    return {"records_per_cpu": 1e9 / KIB / figures["cpu"], "records": rate} | figures
