"""Sends the same fetches to tidelog and to Apache Kafka, and compares their sizes and whether they waited.

FETCH_SEED selects the records and the fetches.
"""

import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import pytest
from harness import Broker, Kafka, wait_until
from harness.wire import Connection, Message, batch, batches

KIB, MIB = 1 << 10, 1 << 20
SEED = int(os.environ.get("FETCH_SEED", "1"))
FETCHES = 150
WAIT_MS = 4_000
#: The number of partitions, the size of each record, and the most records in a partition.
TOPICS = {"small": (40, 200, 20), "medium": (40, 16 * KIB, 12), "large": (6, 300 * KIB, 11)}
SEGMENTS = {"segment.bytes": MIB}


class Result(NamedTuple):
    has_waited: bool
    errors: list[tuple[str, int, int]]
    #: The number of complete batches of each partition.
    batches: dict[int, int]
    size: int


def fill(broker: Broker, topic: str, ends: list[int], records: bytes) -> None:
    connection = Connection(broker.port)

    def is_written(partition: int) -> bool:
        topics = [{"Name": topic, "PartitionData": [{"Index": partition, "Records": records}]}]
        response = connection.call("Produce", 9, {"Acks": -1, "TimeoutMs": 30_000, "TopicData": topics})
        return bool(response["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0)

    for partition, end in enumerate(ends):
        for _ in range(end):
            wait_until(lambda: is_written(partition), f"a leader of {topic}")  # noqa: B023


def draw(rng: random.Random, ends: dict[str, list[int]], sizes: dict[str, int], topic: str) -> Message:
    size, count = sizes[topic], len(ends[topic])
    limit = rng.choice([size, 3 * size + 50, MIB, 10 * MIB])
    lag = rng.choice([0, 1, 3, 100])
    partitions = [
        {"Partition": it, "FetchOffset": max(0, ends[topic][it] - rng.randint(0, lag)), "PartitionMaxBytes": limit}
        for it in rng.sample(range(count), rng.choice([1, 3, count]))
    ]
    topics = [{"Topic": topic, "Partitions": partitions}]
    if rng.random() < 0.3:
        topics.append({"Topic": "deleted", "Partitions": [{"Partition": 0, "PartitionMaxBytes": limit}]})
    return {
        "MaxWaitMs": WAIT_MS,
        "MinBytes": rng.choice([0, 1, 1, size + 1, limit, 5 * size, MIB]),
        "MaxBytes": rng.choice([1, 4 * size + 70, MIB, 50 * MIB, 50 * MIB]),
        "IsolationLevel": rng.randint(0, 1),
        "Topics": topics,
    }


def fetch(broker: Broker, request: Message) -> Result:
    connection = Connection(broker.port)
    started = time.monotonic()
    response = connection.call("Fetch", 12, request)
    has_waited = time.monotonic() - started > 0.9 * WAIT_MS / 1000
    results = [(topic["Topic"], it) for topic in response["Responses"] for it in topic["Partitions"]]
    errors = [(topic, it["PartitionIndex"], it["ErrorCode"]) for topic, it in results if it["ErrorCode"]]
    records = {it["PartitionIndex"]: it["Records"] or b"" for _, it in results if not it["ErrorCode"]}
    counts = {partition: len(list(batches(it))) for partition, it in records.items()}
    return Result(has_waited, errors, counts, sum(map(len, records.values())))


def is_as_good(request: Message, size: int, ours: Result, theirs: Result) -> bool:
    if (ours.has_waited, ours.errors) != (theirs.has_waited, theirs.errors) or ours.size > max(request["MaxBytes"], size):
        return False
    if theirs.size + size <= request["MaxBytes"] and ours.size + size <= request["MaxBytes"]:
        return all(ours.batches[partition] >= count for partition, count in theirs.batches.items())
    # The brokers visit the partitions in different orders, and the limit of each can cut a different batch.
    return sum(ours.batches.values()) >= max(1, 0.75 * sum(theirs.batches.values())) * bool(theirs.size)


@pytest.mark.parametrize("tier", ["memory", "disk", "store"])
def test_fetches_wait_when_kafkas_do_and_are_as_full(tier: str) -> None:
    rng = random.Random(f"{SEED} {tier}")
    ends = {topic: [rng.randint(0, most) for _ in range(count)] for topic, (count, _, most) in TOPICS.items()}
    records = {topic: batch(value=rng.randbytes(size)) for topic, (_, size, _) in TOPICS.items()}
    sizes = {topic: len(it) for topic, it in records.items()}
    with Broker(settings={"remote.log.storage.system.enable": True}) as node, Kafka() as kafka:
        for broker in node, kafka:
            is_tiered = broker is node and tier == "store"
            tiering = {"remote.storage.enable": True, "local.retention.bytes": 1} if is_tiered else {}
            for topic in TOPICS:
                broker.create_topic(topic, len(ends[topic]), {**SEGMENTS, **tiering})
                fill(broker, topic, ends[topic], records[topic])
        if tier == "store":
            wait_until(lambda: has_remote_records(node, ends["large"]), "the deletion of local segments")
        if tier != "memory":
            node.stop()
            node.start()
            for topic in TOPICS:
                wait_until(lambda: node.count(topic) == sum(ends[topic]), f"the leaders of {topic}")  # noqa: B023
        requests = [draw(rng, ends, sizes, rng.choice(list(TOPICS))) for _ in range(FETCHES)]
        with ThreadPoolExecutor(12) as first, ThreadPoolExecutor(12) as second:
            ours = first.map(lambda it: fetch(node, it), requests)
            theirs = second.map(lambda it: fetch(kafka, it), requests)
            results = list(zip(requests, ours, theirs, strict=True))
        node.assert_healthy()
    assert {it.has_waited for _, _, it in results} == {False, True}
    different = [it for it in results if not is_as_good(it[0], sizes[it[0]["Topics"][0]["Topic"]], it[1], it[2])]
    assert not different, f"{len(different)} fetches differ with FETCH_SEED={SEED}: {min(map(str, different), key=len)}"


def has_remote_records(node: Broker, ends: list[int]) -> bool:
    """Whether each partition of the topic `large` has only its last segment, of at most three batches, on the disk."""
    earliest_local = -4
    partitions = [{"PartitionIndex": it, "Timestamp": earliest_local} for it in range(len(ends))]
    request = {"ReplicaId": -1, "Topics": [{"Name": "large", "Partitions": partitions}]}
    starts = Connection(node.port).call("ListOffsets", 8, request)["Topics"][0]["Partitions"]
    return all(it["Offset"] >= ends[it["PartitionIndex"]] - 3 for it in starts)
