"""Members of the consumer protocol (KIP-848) that only send heartbeats, each on its own connection."""

import asyncio
import struct
import time
import uuid

from benches.common import BenchmarkError
from benches.common.protocol import NO_TAGS, Reader, check, compact_length, compact_string, string

CONSUMER_GROUP_HEARTBEAT = 68
REBALANCE_TIMEOUT_MS = 300_000
NULL = compact_length(-1)


class Group:
    """Members that subscribe to one topic, and the owner of each of its partitions."""

    def __init__(self, port: int, topic: str, partitions: int, size: int) -> None:
        self.port = port
        self.topic = topic
        self.partitions = partitions
        self.name = uuid.uuid4().hex
        self.members = [Member(self) for _ in range(size)]
        self.owners: dict[int, Member] = {}
        self.heartbeats = 0
        self.stable = asyncio.Event()

    def check_stable(self) -> None:
        if len(self.owners) < self.partitions:
            return
        epoch = self.members[0].epoch
        least = self.partitions // len(self.members)
        if all(it.epoch == epoch and it.has_confirmed and least <= len(it.owned) <= least + 1 for it in self.members):
            self.stable.set()

    async def join(self, timeout: float) -> float:
        """Starts all members at once. Returns the seconds until they have confirmed equal shares in one epoch."""
        streams = [await asyncio.open_connection("127.0.0.1", self.port) for _ in self.members]
        started = time.monotonic()
        pairs = zip(self.members, streams, strict=True)
        tasks: list[asyncio.Task[object]] = [asyncio.create_task(member.run(*stream)) for member, stream in pairs]
        tasks.append(asyncio.create_task(self.stable.wait()))
        done, _ = await asyncio.wait(tasks, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
        seconds = time.monotonic() - started
        for task in tasks:
            task.cancel()
        for _, writer in streams:
            writer.close()
        if not done:
            raise BenchmarkError(f"the group is not stable after {timeout} s")
        for task in done:
            task.result()
        return seconds


class Member:
    """Like Kafka's consumer, it confirms a new assignment at once, and otherwise waits for the heartbeat interval."""

    def __init__(self, group: Group) -> None:
        self.group = group
        self.id = uuid.uuid4().hex
        self.epoch = 0
        self.topic_id = b""
        self.owned: set[int] = set()
        self.has_confirmed = False

    def request(self) -> bytes:
        joins = self.epoch == 0
        header = struct.pack(">hhi", CONSUMER_GROUP_HEARTBEAT, 1, 0) + string("bench") + NO_TAGS
        names = compact_string(self.group.name) + compact_string(self.id)
        identity = names + struct.pack(">i", self.epoch) + NULL + NULL
        timeout = struct.pack(">i", REBALANCE_TIMEOUT_MS if joins else -1)
        topics = compact_length(1) + compact_string(self.group.topic) if joins else NULL
        owned = NULL if self.has_confirmed else compact_length(0)
        if self.owned and not self.has_confirmed:
            indexes = compact_length(len(self.owned)) + struct.pack(f">{len(self.owned)}i", *self.owned)
            owned = compact_length(1) + self.topic_id + indexes + NO_TAGS
        body = header + identity + timeout + topics + NULL + NULL + owned + NO_TAGS
        return struct.pack(">i", len(body)) + body

    def receive(self, response: Reader) -> float:
        """Returns the seconds until the next heartbeat."""
        check(response.number(">9xh"))
        for _ in "error message", "member id":
            response.take(response.compact_length())
        self.epoch, interval_ms, has_assignment = response.fields(">iib")
        assigned = self.owned
        if has_assignment > 0:
            assigned = set()
            if response.compact_length():
                self.topic_id = bytes(response.take(16))
                assigned = set(response.fields(f">{response.compact_length()}i"))
        self.has_confirmed = assigned == self.owned
        for partition in self.owned - assigned:
            del self.group.owners[partition]
        for partition in assigned - self.owned:
            if self.group.owners.setdefault(partition, self) is not self:
                raise BenchmarkError(f"partition {partition} has two owners")
        self.owned = assigned
        return float(interval_ms) / 1000 if self.has_confirmed else 0

    async def run(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while True:
            writer.write(self.request())
            frame = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
            pause = self.receive(Reader(memoryview(frame)))
            self.group.heartbeats += 1
            self.group.check_stable()
            await asyncio.sleep(pause)
