"""Sends requests to a node, while a second client measures how long they hold it up."""

import contextlib
import dataclasses
import multiprocessing
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.connection import Connection as Pipe
from pathlib import Path

from harness import Broker
from harness.wire import Message, decode_response, encode_request, framed

from benches.common import BenchmarkError, Figures
from benches.common.protocol import Connection, check

VERSIONS = {
    "CreateTopics": 5, "DeleteGroups": 2, "DeleteRecords": 0, "DeleteTopics": 4, "DescribeConfigs": 4,
    "DescribeGroups": 4, "DescribeLogDirs": 4, "DescribeProducers": 0, "FindCoordinator": 4, "Heartbeat": 3,
    "JoinGroup": 5, "LeaveGroup": 4, "ListGroups": 3, "ListOffsets": 7, "Metadata": 9, "OffsetCommit": 8,
    "OffsetDelete": 0, "OffsetFetch": 8, "OffsetForLeaderEpoch": 4, "Produce": 9, "SyncGroup": 3,
}
PROBE_INTERVAL = 0.002
#: The seconds for which the probe keeps running after an ordinary request. They cover the node's next two ticks.
TICKS = 0.12
#: The same after a request whose work continues in the background.
BACKGROUND = 4.0


def driver_thread(broker: Broker) -> Path:
    for thread in Path(f"/proc/{broker.pids()[0]}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if (thread / "comm").read_text() == "driver\n":
                return thread
    raise BenchmarkError("the node has no thread named driver")


def cpu_seconds(thread: Path) -> float:
    return int((thread / "schedstat").read_text().split()[0]) / 1e9


def probe(port: int, driver: Path, pipe: Pipe) -> None:
    """Sends small Metadata requests until the pipe has a message, and returns its figures in seconds through it."""
    longest_wait = most_cpu = 0.0
    with Connection.to(port) as connection:
        cpu_at_start = cpu_seconds(driver)
        pipe.send(None)
        while not pipe.poll(PROBE_INTERVAL):
            cpu = cpu_seconds(driver)
            sent = time.monotonic()
            connection.metadata(None)
            longest_wait = max(longest_wait, time.monotonic() - sent)
            most_cpu = max(most_cpu, cpu_seconds(driver) - cpu)
    pipe.send({"cpu": cpu_seconds(driver) - cpu_at_start, "wait": longest_wait, "w. cpu": most_cpu})


def call_in_turn(connection: Connection, requests: Sequence[bytes]) -> list[bytes]:
    responses = []
    for request in requests:
        connection.write_frame(request)
        responses.append(bytes(connection.read_frame()))
    return responses


def call_at_once(connections: Sequence[Connection], requests: Sequence[bytes]) -> list[bytes]:
    """Sends one request on each connection, and then reads all responses."""
    for connection, request in zip(connections, requests, strict=True):
        connection.write_frame(request)
    return [bytes(connection.read_frame()) for connection in connections]


def call_pipelined(connection: Connection, requests: Sequence[bytes]) -> list[bytes]:
    """Sends all requests on one connection, without waiting for their responses."""
    frames = b"".join(map(framed, requests))
    with ThreadPoolExecutor() as pool:
        reading = pool.submit(lambda: [bytes(connection.read_frame()) for _ in requests])
        connection.socket.sendall(frames)
        return reading.result()


def count_items(message: Message, path: Sequence[str]) -> int:
    """Counts the items of the nested arrays that `path` names. Fails on an error code at any of their levels."""
    check(message.get("ErrorCode", 0))
    if not path:
        return 1
    return sum(count_items(item, path[1:]) for item in message[path[0]])


@dataclasses.dataclass
class Run:
    """A node, the size of the state to build on it, and the measurements so far.

    Python's codec is slow, so large requests are encoded before their measurement, and decoded after it.
    """

    broker: Broker
    partitions: int
    groups: int
    members: int
    #: The milliseconds of each measurement.
    rows: dict[str, Figures] = dataclasses.field(default_factory=dict)

    def connect(self) -> Connection:
        return Connection.to(self.broker.port)

    def encode(self, api: str, request: Message) -> bytes:
        return encode_request(api, VERSIONS[api], request)

    def decode(self, api: str, response: bytes) -> Message:
        return decode_response(api, VERSIONS[api], response)

    def expect(self, api: str, responses: Sequence[bytes], path: str, expected: int) -> None:
        """Checks that the responses have this many items at a path such as "Topics Partitions", and no error."""
        try:
            count = sum(count_items(self.decode(api, response), path.split()) for response in responses)
        except BenchmarkError as error:
            raise BenchmarkError(f"{api} failed: {error}") from None
        if count != expected:
            raise BenchmarkError(f"{api} returned {count} items instead of {expected}")

    @contextlib.contextmanager
    def measure(self, name: str, linger: float = 0) -> Iterator[None]:
        """Runs the probe during the block, and for `linger` seconds more.

        The probe has its own process, so that it does not wait for this interpreter.
        """
        pipe, remote = multiprocessing.Pipe()
        arguments = (self.broker.port, driver_thread(self.broker), remote)
        process = multiprocessing.Process(target=probe, args=arguments, daemon=True)
        process.start()
        remote.close()
        try:
            pipe.recv()
            started = time.monotonic()
            yield
            took = time.monotonic() - started
            time.sleep(linger)
            pipe.send(None)
            self.rows[name] = {column: 1000 * seconds for column, seconds in {"took": took, **pipe.recv()}.items()}
        except EOFError:
            raise BenchmarkError(f"the probe failed during {name}; see its error above") from None
        finally:
            process.kill()
            process.join()

    def request(self, name: str, request: Message, path: str, expected: int, linger: float = TICKS) -> None:
        """Measures one request, and checks its response with `expect`. `name` starts with the name of the API."""
        api = name.partition(",")[0]
        encoded = self.encode(api, request)
        with self.connect() as connection, self.measure(name, linger):
            responses = call_in_turn(connection, [encoded])
        self.expect(api, responses, path, expected)
