"""Members of the consumer protocol (KIP-848) that only send heartbeats, each on its own connection."""

import asyncio
import time
import uuid

from harness.wire import Message, decode_response, encode_request, framed

from benches.common import BenchmarkError
from benches.common.protocol import check

HEARTBEAT = ("ConsumerGroupHeartbeat", 1)
REBALANCE_TIMEOUT_MS = 300_000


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
        owned = [{"TopicId": self.topic_id, "Partitions": self.owned}] if self.owned else []
        return framed(encode_request(*HEARTBEAT, {
            "GroupId": self.group.name,
            "MemberId": self.id,
            "MemberEpoch": self.epoch,
            "RebalanceTimeoutMs": REBALANCE_TIMEOUT_MS if joins else -1,
            "SubscribedTopicNames": [self.group.topic] if joins else None,
            "TopicPartitions": None if self.has_confirmed else owned,
        }))

    def receive(self, response: Message) -> float:
        """Returns the seconds until the next heartbeat."""
        check(response["ErrorCode"])
        self.epoch = response["MemberEpoch"]
        assigned = self.owned
        if response["Assignment"] is not None:
            assigned = set()
            for topic in response["Assignment"]["TopicPartitions"]:
                self.topic_id = topic["TopicId"]
                assigned = set(topic["Partitions"])
        self.has_confirmed = assigned == self.owned
        for partition in self.owned - assigned:
            del self.group.owners[partition]
        for partition in assigned - self.owned:
            if self.group.owners.setdefault(partition, self) is not self:
                raise BenchmarkError(f"partition {partition} has two owners")
        self.owned = assigned
        return float(response["HeartbeatIntervalMs"]) / 1000 if self.has_confirmed else 0

    async def run(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while True:
            writer.write(self.request())
            frame = await reader.readexactly(int.from_bytes(await reader.readexactly(4)))
            pause = self.receive(decode_response(*HEARTBEAT, frame))
            self.group.heartbeats += 1
            self.group.check_stable()
            await asyncio.sleep(pause)
