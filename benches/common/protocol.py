"""The few Kafka requests that the benchmark sends, each in one version and for one topic."""

import functools
import os
import struct
import time
from collections.abc import Callable, Sequence
from typing import NamedTuple, Self

from harness import wire
from harness.wire import BATCH_HEADER_BYTES, INT32, Buffer, Message

from . import BenchmarkError

KIB, MIB = 1 << 10, 1 << 20
#: How long any one step may take, in seconds.
TIMEOUT = 90
TIMEOUT_MS = TIMEOUT * 1000
VERSIONS = {
    "Produce": 3, "Fetch": 4, "ListOffsets": 1, "Metadata": 7, "CreateTopics": 2, "DeleteTopics": 1,
    "InitProducerId": 0, "CreatePartitions": 0,
}
#: The error codes of a missing or changing leader or coordinator, a timeout, and too few replicas.
RETRIABLE = {3, 5, 6, 7, 14, 15, 16, 19, 20, 78}
# Produce repeats these fixed layouts without the codec, which would more than double the client's time for a request.
#: The partition, and the length of its batch.
PRODUCE_PARTITION = struct.Struct(">ii")
#: The number of topics, and the length of the first one's name.
PRODUCE_RESPONSE_START = struct.Struct(">4xih")
#: The partition, its error code, the base offset and the append time.
PRODUCE_RESULT = struct.Struct(">ihqq")
#: The id of a producer without idempotence.
NO_PRODUCER_ID = -1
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


def only(topics: list[Message]) -> Message:
    if len(topics) != 1:
        raise BenchmarkError(f"expected one topic, but the message has {len(topics)}")
    return topics[0]


class Batch:
    """Random records that are encoded once. They fill at least `batch_bytes`, but never more than 1 MiB."""

    def __init__(self, record_bytes: int, batch_bytes: int) -> None:
        records, self.count = bytearray(), 0
        while BATCH_HEADER_BYTES + len(records) < batch_bytes:
            record = wire.record(os.urandom(record_bytes), self.count)
            if BATCH_HEADER_BYTES + len(records) + len(record) > MIB:
                break
            records += record
            self.count += 1
        self.records = bytes(records)
        self.size = BATCH_HEADER_BYTES + len(records)
        self.value_bytes = self.count * record_bytes

    def encode(self, partition: int, producer_id: int, number: int) -> list[bytes]:
        """Returns the partition's part of a Produce request. `number` counts the producer's earlier batches there."""
        producer = (NO_PRODUCER_ID, -1, -1) if producer_id == NO_PRODUCER_ID else (producer_id, 0, number * self.count)
        header = wire.batch_header(self.records, self.count, producer=producer)
        return [PRODUCE_PARTITION.pack(partition, self.size) + header, self.records]


@functools.cache
def produce_start(topic: str) -> bytes:
    """Returns a Produce request with acks=all up to the number of its partitions."""
    request = {"Acks": -1, "TimeoutMs": TIMEOUT_MS, "TopicData": [{"Name": topic}]}
    return wire.encode_request("Produce", VERSIONS["Produce"], request)[:-INT32.size]


def produce_request(topic: str, partitions: list[list[bytes]]) -> list[bytes]:
    """Returns the parts of a request for results of `Batch.encode`."""
    return [produce_start(topic) + INT32.pack(len(partitions)), *(part for parts in partitions for part in parts)]


class Leader(NamedTuple):
    port: int
    epoch: int
    replicas: list[int]
    in_sync: list[int]


class Connection(wire.Connection):
    """Raises BenchmarkError for an error code. Fetched records are valid until the next response."""

    @classmethod
    def to(cls, port: int) -> Self:
        return cls(port, timeout=TIMEOUT)

    def request(self, api: str, **fields: object) -> Message:
        self.write_frame(wire.encode_request(api, VERSIONS[api], fields))
        return wire.decode_response(api, VERSIONS[api], self.read_frame())

    def create_topic(self, topic: str, partitions: int, replicas: int, assignment: Assignment = (),
                     configs: Sequence[tuple[str, int]] = ()) -> None:
        """An assignment takes the place of the two numbers."""
        new = {
            "Name": topic,
            "NumPartitions": -1 if assignment else partitions,
            "ReplicationFactor": -1 if assignment else replicas,
            "Assignments": [{"PartitionIndex": index, "BrokerIds": it} for index, it in enumerate(assignment)],
            "Configs": [{"Name": key, "Value": str(value)} for key, value in configs],
        }
        check(only(self.request("CreateTopics", Topics=[new], timeoutMs=TIMEOUT_MS)["Topics"])["ErrorCode"])

    def add_partitions(self, topic: str, total: int) -> None:
        topics = [{"Name": topic, "Count": total, "Assignments": None}]
        check(only(self.request("CreatePartitions", Topics=topics, TimeoutMs=TIMEOUT_MS)["Results"])["ErrorCode"])

    def delete_topic(self, topic: str) -> None:
        check(only(self.request("DeleteTopics", TopicNames=[topic], TimeoutMs=TIMEOUT_MS)["Responses"])["ErrorCode"])

    def metadata(self, topic: str | None) -> tuple[int, dict[int, Leader]]:
        """Returns the number of brokers, and each partition's leader."""
        response = self.request("Metadata", Topics=[{"Name": topic}] if topic else [], AllowAutoTopicCreation=False)
        ports = {broker["NodeId"]: broker["Port"] for broker in response["Brokers"]}
        leaders = {}
        if topic:
            described = only(response["Topics"])
            check(described["ErrorCode"])
            for it in described["Partitions"]:
                partition = it["PartitionIndex"]
                if (port := ports.get(it["LeaderId"])) is None:
                    raise RetriableError(f"partition {partition} has no leader")
                leaders[partition] = Leader(port, it["LeaderEpoch"], it["ReplicaNodes"], it["IsrNodes"])
        return len(ports), leaders

    def init_producer_id(self) -> int:
        response = self.request("InitProducerId", TransactionalId=None, TransactionTimeoutMs=TIMEOUT_MS)
        check(response["ErrorCode"])
        return int(response["ProducerId"])

    def send_produce(self, topic: str, partitions: list[list[bytes]]) -> None:
        self.write_frame(*produce_request(topic, partitions))

    def receive_produce(self) -> None:
        response = self.read_frame()
        topics, name_bytes = PRODUCE_RESPONSE_START.unpack_from(response)
        if topics != 1:
            raise BenchmarkError(f"expected one topic, but the message has {topics}")
        # The number of partitions precedes their results, and the throttle time follows them.
        results = response[PRODUCE_RESPONSE_START.size + name_bytes + INT32.size:-INT32.size]
        for _, code, _, _ in PRODUCE_RESULT.iter_unpack(results):
            check(code)

    def list_offset(self, topic: str, partition: int, timestamp: int = -1) -> tuple[int, int]:
        """Returns an offset and its timestamp. The default asks for the end of the partition."""
        topics = [{"Name": topic, "Partitions": [{"PartitionIndex": partition, "Timestamp": timestamp}]}]
        (found,) = only(self.request("ListOffsets", ReplicaId=-1, Topics=topics)["Topics"])["Partitions"]
        check(found["ErrorCode"])
        return found["Offset"], found["Timestamp"]

    def fetch(self, topic: str, offsets: dict[int, int], limit: int = MIB) -> dict[int, Buffer]:
        """Fetches up to `limit` bytes of each partition. The default limits are those of Kafka's Java consumer."""
        partitions = [{"Partition": it, "FetchOffset": at, "PartitionMaxBytes": limit} for it, at in offsets.items()]
        topics = [{"Topic": topic, "Partitions": partitions}]
        response = self.request("Fetch", MaxWaitMs=500, MinBytes=1, MaxBytes=50 * MIB, Topics=topics)
        records = {}
        for partition in only(response["Responses"])["Partitions"]:
            check(partition["ErrorCode"])
            records[partition["PartitionIndex"]] = partition["Records"] or b""
        return records
