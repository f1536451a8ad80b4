"""Reassigns and throttles partitions with the requests of Kafka's reassignment tool, and waits for the result."""

import struct
import time
from collections.abc import Mapping
from typing import Any

from confluent_kafka import admin
from harness import Settings, as_text

from . import BenchmarkError
from .client import Topic
from .cluster import Cluster
from .protocol import NO_TAGS, TIMEOUT, Assignment, Reader, check, compact_length, compact_string, retry, string

ALTER_PARTITION_REASSIGNMENTS = 45
SIDES = ("leader", "follower")
#: How long the moves of one measurement may take, in seconds.
MOVE_TIMEOUT = 600


def check_result(response: Reader) -> None:
    code, message = response.number(">h"), response.take(response.compact_length())
    if code and message:
        raise BenchmarkError(f"the reassignment was refused: {str(message, 'utf-8')}")
    check(code)


def reassign(topic: Topic, assignment: Assignment) -> None:
    """Starts the moves of all partitions with one request."""
    partitions = b"".join(
        struct.pack(">i", partition) + compact_length(len(it)) + struct.pack(f">{len(it)}i", *it) + NO_TAGS
        for partition, it in enumerate(assignment)
    )
    with topic.cluster.connect() as connection:
        connection.write_frame(
            struct.pack(">hhi", ALTER_PARTITION_REASSIGNMENTS, 0, 0) + string("bench") + NO_TAGS,
            struct.pack(">i", TIMEOUT * 1000) + compact_length(1) + compact_string(topic.name),
            compact_length(len(assignment)) + partitions + NO_TAGS + NO_TAGS,
        )
        response = connection.read_frame()
        response.take(9)  # The header and the throttle time.
        check_result(response)
        response.compact_length()
        response.take(response.compact_length())  # The topic.
        for _ in range(response.compact_length()):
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


def alter_configs(cluster: Cluster, resources: Mapping[tuple[str, str], Settings], operation: str = "SET") -> None:
    """Changes the configs of each resource, which is a type such as TOPIC and a name."""
    api: Any = admin  # The package does not export these classes to type checkers.
    client = admin.AdminClient({"bootstrap.servers": cluster.brokers[0].address, "log_level": 0})
    for (kind, name), configs in resources.items():
        entries = [api.ConfigEntry(key, value, incremental_operation=api.AlterConfigOpType[operation])
                   for key, value in as_text(configs).items()]
        resource = api.ConfigResource(kind, name, incremental_configs=entries)
        client.incremental_alter_configs([resource])[resource].result(TIMEOUT)


def throttle(topic: Topic, rate: int | None) -> None:
    """Limits the bytes per second that each broker sends and receives for moves, or removes that limit."""
    def both_sides(key: str, value: object) -> Settings:
        return {f"{side}.replication.throttled.{key}": value for side in SIDES}

    resources = {("TOPIC", topic.name): both_sides("replicas", "*")}
    resources |= {("BROKER", str(broker.node_id)): both_sides("rate", rate) for broker in topic.cluster.brokers}
    alter_configs(topic.cluster, resources, "SET" if rate else "DELETE")
