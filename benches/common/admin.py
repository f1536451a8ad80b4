"""Reassigns and throttles partitions with the requests of Kafka's reassignment tool, and waits for the result."""

import time
from collections.abc import Mapping
from typing import Any

from confluent_kafka import admin
from harness import Settings, as_text
from harness.wire import Message

from . import BenchmarkError
from .client import Topic
from .cluster import Cluster
from .protocol import TIMEOUT, TIMEOUT_MS, Assignment, check, only, retry

SIDES = ("leader", "follower")
#: How long the moves of one measurement may take, in seconds.
MOVE_TIMEOUT = 600


def check_result(result: Message) -> None:
    if result["ErrorCode"] and result["ErrorMessage"]:
        raise BenchmarkError(f"the reassignment was refused: {result['ErrorMessage']}")
    check(result["ErrorCode"])


def reassign(topic: Topic, assignment: Assignment) -> None:
    """Starts the moves of all partitions with one request."""
    partitions = [{"PartitionIndex": index, "Replicas": it} for index, it in enumerate(assignment)]
    request = {"TimeoutMs": TIMEOUT_MS, "Topics": [{"Name": topic.name, "Partitions": partitions}]}
    with topic.cluster.connect() as connection:
        response = connection.call("AlterPartitionReassignments", 0, request)
    check_result(response)
    for result in only(response["Responses"])["Partitions"]:
        check_result(result)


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
