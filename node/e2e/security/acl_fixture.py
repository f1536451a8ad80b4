"""The state of a broker in the comparison of authorization, and the super user who prepares it.

The ACLs of the tested user cover names that start with `a-`, and not those with `b-`. Nothing named `a-missing` or
`b-missing` exists. A name that ends with a dot and a number is used for one creation or deletion only.
"""

import enum
import itertools
import time
from collections.abc import Iterator
from typing import Any

from harness import TIMEOUT
from harness.observer import wait_for
from harness.wire import Connection, Message, batch

Resource = enum.IntEnum("Resource", "Any Topic Group Cluster TransactionalId DelegationToken User")
Pattern = enum.IntEnum("Pattern", "Any Match Literal Prefixed")
Permission = enum.IntEnum("Permission", "Any Deny Allow")
Operation = enum.IntEnum("Operation", "Any All Read Write Create Delete Alter Describe ClusterAction DescribeConfigs "
                         "AlterConfigs IdempotentWrite CreateTokens DescribeTokens TwoPhaseCommit")

TIMEOUT_MS = TIMEOUT * 1000
#: The share groups without members.
QUEUES = ("a-queue", "b-queue")
#: Kafka reads the id of a share group's member as a UUID.
MEMBER = "bWVtYmVyLW9mLWEtZ3JvdQ"
#: NOT_LEADER_OR_FOLLOWER, the three errors of a coordinator that is not ready, and CONCURRENT_TRANSACTIONS.
TRANSIENT = {6, 14, 15, 16, 51}
ANY_ACL: Message = {"ResourceTypeFilter": Resource.Any, "ResourceNameFilter": None, "PatternTypeFilter": Pattern.Any,
                    "PrincipalFilter": None, "HostFilter": None, "Operation": Operation.Any,
                    "PermissionType": Permission.Any}


def acl(text: str, principal: str = "User:alice", host: str = "*") -> Message:
    """Parses `[Deny] OPERATION RESOURCE [NAME]`. The name defaults to `a-*`, which stands for the prefix `a-`."""
    operation, resource, *rest = text.removeprefix("Deny ").split()
    name = rest[0] if rest else "kafka-cluster" if resource == "Cluster" else "a-*"
    prefixed = name != "*" and name.endswith("*")
    return {"ResourceType": Resource[resource], "ResourceName": name[:-1] if prefixed else name,
            "ResourcePatternType": Pattern.Prefixed if prefixed else Pattern.Literal,
            "Principal": principal, "Host": host, "Operation": Operation[operation],
            "PermissionType": Permission.Deny if text.startswith("Deny ") else Permission.Allow}


def errors(message: Message) -> Iterator[int]:
    for key, value in message.items():
        if key.endswith("ErrorCode") and value:
            yield value
        for item in value if isinstance(value, list) else []:
            yield from errors(item) if isinstance(item, dict) else ()


def call_settled(connection: Connection, api: str, version: int, request: Message) -> Message:
    """Repeats a request while it fails with a transient error, for about 20 seconds."""
    for attempt in range(140):
        try:
            response = connection.call(api, version, request)
        except ConnectionError:
            # tidelog closes a connection whose transactional id has been used on a newer one.
            connection.connect()
            response = connection.call(api, version, request)
        if TRANSIENT.isdisjoint(errors(response)):
            return response
        time.sleep(0.002 * attempt)
    raise AssertionError(f"{api} version {version} keeps failing: {request}: {response}")


class Fixture:
    def __init__(self, admin: Connection) -> None:
        self.connection = admin
        self.numbers = itertools.count()
        self.topic_ids = {"a-missing": b"a" * 16, "b-missing": b"b" * 16}
        self.spare_topics: dict[str, str] = {}
        #: The latest response to the tested user.
        self.response: Message = {}
        for side in "ab":
            self.create_topic(f"{side}-topic")
            data = [{"Name": f"{side}-topic", "PartitionData": [{"Records": batch()}]}]
            self.admin("Produce", 9, Acks=-1, TimeoutMs=TIMEOUT_MS, TopicData=data)
        for side in "ab":
            self.admin("FindCoordinator", 3, Key=f"{side}-group", KeyType=0)
            self.admin("FindCoordinator", 3, Key=f"{side}-txn", KeyType=1)
            self.commit(f"{side}-group")
            self.producer(f"{side}-txn")

    def admin(self, api: str, version: int, **request: Any) -> Message:
        """Sends a request as the super user. It must succeed."""
        response = call_settled(self.connection, api, version, request)
        assert not any(errors(response)), f"{api} failed for the super user: {request}: {response}"
        return response

    def await_metadata(self) -> None:
        """Waits until all earlier changes are visible. Kafka's controller responds before its broker applies them."""
        marker = {**ANY_ACL, "PrincipalFilter": "User:marker"}
        self.admin("CreateAcls", 3, Creations=[acl("Read Group marker", "User:marker")])
        wait_for("an ACL to appear", lambda: self.admin("DescribeAcls", 3, **marker)["Resources"], 0.002)
        self.admin("DeleteAcls", 3, Filters=[marker])
        wait_for("an ACL to disappear", lambda: not self.admin("DescribeAcls", 3, **marker)["Resources"], 0.002)

    def set_acls(self, acls: list[Message]) -> None:
        self.admin("DeleteAcls", 3, Filters=[ANY_ACL])
        if acls:
            self.admin("CreateAcls", 3, Creations=acls)
        self.await_metadata()

    def unused(self, name: str) -> str:
        return f"{name}.{next(self.numbers)}"

    def create_topic(self, name: str) -> str:
        topics = [{"Name": name, "NumPartitions": 1, "ReplicationFactor": 1}]
        (created,) = self.admin("CreateTopics", 7, Topics=topics, timeoutMs=TIMEOUT_MS)["Topics"]
        self.topic_ids[name] = created["TopicId"]
        self.await_metadata()
        return name

    def spare_topic(self, side: str) -> str:
        """Returns a topic that may be deleted. The caller then removes it from `spare_topics`."""
        if side not in self.spare_topics:
            self.spare_topics[side] = self.create_topic(self.unused(f"{side}-spare"))
        return self.spare_topics[side]

    def commit(self, group: str) -> None:
        topics = [{"Name": name, "Partitions": [{"CommittedOffset": 1}]} for name in ("a-topic", "b-topic")]
        self.admin("OffsetCommit", 8, GroupId=group, Topics=topics)

    def set_share_offsets(self) -> None:
        topics = [{"TopicName": name, "Partitions": [{"StartOffset": 0}]} for name in ("a-topic", "b-topic")]
        for group in QUEUES:
            self.admin("AlterShareGroupOffsets", 0, GroupId=group, Topics=topics)

    def join(self, kind: str, group: str, topic: str) -> None:
        """Adds a member to a group of the kind Consumer or Share, and waits until it is assigned the topic."""
        request: Message = {"GroupId": group, "MemberId": MEMBER, "SubscribedTopicNames": [topic]}
        if kind == "Consumer":
            request |= {"RebalanceTimeoutMs": 1000, "TopicPartitions": []}

        def assigned() -> Any:
            response = self.admin(f"{kind}GroupHeartbeat", 1, **request)
            return response["Assignment"] and response["Assignment"]["TopicPartitions"]

        wait_for("an assignment", assigned, 0.02)

    def producer(self, name: str | None) -> Message:
        """Starts a new producer, and returns the three fields that identify it in requests."""
        if name and name.endswith("missing"):
            return {"TransactionalId": name, "ProducerId": 999_999, "ProducerEpoch": 0}
        new = self.admin("InitProducerId", 4, TransactionalId=name, TransactionTimeoutMs=600_000)
        return {"TransactionalId": name, "ProducerId": new["ProducerId"], "ProducerEpoch": new["ProducerEpoch"]}

    def transaction(self, name: str) -> Message:
        """Like `producer`, and opens a transaction with both topics."""
        producer = self.producer(name)
        if not name.endswith("missing"):
            topics = [{"Name": topic, "Partitions": [0]} for topic in ("a-topic", "b-topic")]
            self.admin("AddPartitionsToTxn", 3, **version_3_fields({**producer, "Topics": topics}))
        return producer


def version_3_fields(transaction: Message) -> Message:
    return {f"V3AndBelow{key}": value for key, value in transaction.items()}
