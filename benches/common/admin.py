"""Reassigns and throttles partitions with the requests of Kafka's reassignment tool, and waits for the result."""

import struct
import time
from typing import Any

from confluent_kafka import admin

from . import BenchmarkError
from .client import Topic
from .protocol import TIMEOUT, Assignment, Reader, check, retry, string

ALTER_PARTITION_REASSIGNMENTS = 45
SIDES = ("leader", "follower")
#: How long the moves of one measurement may take, in seconds.
MOVE_TIMEOUT = 600
NO_TAGS = b"\0"


def compact(length: int) -> bytes:
    """Encodes the length of a string or an array in a flexible version."""
    rest, encoded = length + 1, bytearray()
    while rest > 127:
        encoded.append(rest & 127 | 128)
        rest >>= 7
    return bytes([*encoded, rest])


def read_compact(response: Reader) -> int:
    """Reads such a length, which is -1 for null."""
    number = shift = 0
    while (byte := response.number(">B")) > 127:
        number |= (byte & 127) << shift
        shift += 7
    return (number | byte << shift) - 1


def check_result(response: Reader) -> None:
    code, message = response.number(">h"), response.take(read_compact(response))
    if code and message:
        raise BenchmarkError(f"the reassignment was refused: {str(message, 'utf-8')}")
    check(code)


def reassign(topic: Topic, assignment: Assignment) -> None:
    """Starts the moves of all partitions with one request."""
    partitions = b"".join(struct.pack(">i", partition) + compact(len(it)) + struct.pack(f">{len(it)}i", *it) + NO_TAGS
                          for partition, it in enumerate(assignment))
    with topic.cluster.connect() as connection:
        connection.write_frame(
            struct.pack(">hhi", ALTER_PARTITION_REASSIGNMENTS, 0, 0) + string("bench") + NO_TAGS,
            struct.pack(">i", TIMEOUT * 1000) + compact(1) + compact(len(topic.name)) + topic.name.encode(),
            compact(len(assignment)) + partitions + NO_TAGS + NO_TAGS,
        )
        response = connection.read_frame()
        response.take(9)  # The header and the throttle time.
        check_result(response)
        read_compact(response)
        response.take(read_compact(response))  # The topic.
        for _ in range(read_compact(response)):
            response.take(4)
            check_result(response)
            response.take(len(NO_TAGS))


def await_assignment(topic: Topic, assignment: Assignment) -> float:
    """Returns the time at which Metadata first lists exactly these replicas, and all of them are in sync."""
    deadline = time.monotonic() + MOVE_TIMEOUT
    with topic.cluster.connect() as connection:
        while True:
            partitions = retry(lambda: connection.metadata(topic.name)[1])
            left = sum(not {*it.replicas} == {*it.in_sync} == {*assignment[nth]} for nth, it in partitions.items())
            if not left:
                return time.monotonic()
            if time.monotonic() > deadline:
                raise BenchmarkError(f"{left} partitions are not on their brokers after {MOVE_TIMEOUT} s")
            time.sleep(0.1)


def throttle(topic: Topic, rate: int | None) -> None:
    """Limits the bytes per second that each broker sends and receives for moves, or removes that limit."""
    api: Any = admin  # The package does not export these classes to type checkers.
    operation = api.AlterConfigOpType.SET if rate else api.AlterConfigOpType.DELETE
    client = admin.AdminClient({"bootstrap.servers": topic.cluster.brokers[0].address, "log_level": 0})
    changes = [("TOPIC", topic.name, "replicas", "*")]
    changes += [("BROKER", str(broker.node_id), "rate", str(rate)) for broker in topic.cluster.brokers]
    for kind, name, key, value in changes:
        entries = [api.ConfigEntry(f"{side}.replication.throttled.{key}", value, incremental_operation=operation)
                   for side in SIDES]
        resource = api.ConfigResource(kind, name, incremental_configs=entries)
        client.incremental_alter_configs([resource])[resource].result(TIMEOUT)
