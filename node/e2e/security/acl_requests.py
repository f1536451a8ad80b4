"""The requests that the comparison of authorization sends under each set of ACLs.

A case is a generator of labelled requests. Each request is sent before the generator continues, so a case can prepare
and restore the broker's state around it.
"""

from collections.abc import Callable, Iterator, Sequence

from harness.wire import Message, batch

from .acl_fixture import ANY_ACL, MEMBER, QUEUES, TIMEOUT_MS, Fixture, acl, errors, version_3_fields

Requests = Iterator[tuple[str, Message]]
Case = Callable[[Fixture, int], Requests]

TOPICS = ("a-topic", "b-topic", "a-missing", "b-missing")
GROUPS = ("a-group", "b-group", "a-missing", "b-missing")
TRANSACTIONS = ("a-txn", "b-txn", "a-missing", "b-missing")
#: By API: the case, and the versions to send in addition to the oldest and the newest.
CASES: dict[str, tuple[Case, Sequence[int]]] = {}


def case(api: str, *versions: int) -> Callable[[Case], Case]:
    def register(function: Case) -> Case:
        CASES[api] = (function, versions)
        return function

    return register


def fixed(api: str, *versions: int, **requests: Message) -> None:
    """Registers requests that need no preparation."""
    case(api, *versions)(lambda _fixture, _version: iter(requests.items()))


def topics(key: str = "Name", names: Sequence[str] = TOPICS, **fields: object) -> list[Message]:
    return [{key: name, **fields} for name in names]


def with_ids(fixture: Fixture, items: list[Message], key: str = "Name") -> list[Message]:
    return [{**item, "TopicId": fixture.topic_ids[item[key]]} for item in items]


def each_group(**fields: object) -> dict[str, Message]:
    return {group: {"GroupId": group, **fields} for group in GROUPS}


@case("Produce", 11, 12)
def produce(fixture: Fixture, _version: int) -> Requests:
    def request(records: bytes, transactional_id: str | None = None) -> Message:
        data = with_ids(fixture, topics(PartitionData=[{"Records": records}]))
        return {"TransactionalId": transactional_id, "Acks": -1, "TimeoutMs": TIMEOUT_MS, "TopicData": data}

    yield "plain", request(batch())
    yield "idempotent", request(batch(fixture.producer(None)["ProducerId"], 0))
    producer = fixture.transaction("a-txn")
    records = batch(producer["ProducerId"], producer["ProducerEpoch"], transactional=True)
    yield "transactional batch without id", request(records)
    yield "transactional", request(records, "a-txn")


@case("Fetch", 12, 13)
def fetch(fixture: Fixture, version: int) -> Requests:
    partitions = [{"Partition": index, "PartitionMaxBytes": 100} for index in (0, 7)]
    request = {"Topics": with_ids(fixture, topics("Topic", Partitions=partitions), "Topic")}
    yield "consumer", request
    if version == 12:
        yield "replica", {**request, "ReplicaId": 5, "Topics": request["Topics"][:2]}


@case("Metadata", 1, 8, 10, 12)
def metadata(fixture: Fixture, version: int) -> Requests:
    flags = {"AllowAutoTopicCreation": False, "IncludeClusterAuthorizedOperations": True,
             "IncludeTopicAuthorizedOperations": True}
    if version not in (10, 12):
        yield "all", {**flags, "Topics": None if version else []}
    yield "by name", {**flags, "Topics": topics(names=TOPICS if version >= 4 else TOPICS[:2])}
    if version >= 12:
        yield "by id", {**flags, "Topics": [{"Name": None, "TopicId": fixture.topic_ids[it]} for it in TOPICS]}
    if version == 12:
        yield "invalid name", {"Topics": topics(names=["a-!", "b-!"])}
        yield "auto-creation", {"Topics": topics(names=[fixture.unused("a-new"), fixture.unused("b-new")])}


@case("DescribeTopicPartitions")
def describe_topic_partitions(_fixture: Fixture, _version: int) -> Requests:
    yield "all", {}
    yield "by name", {"Topics": topics(names=[*TOPICS, "a-topic", "a-!", "b-!"])}
    yield "limit 0", {"Topics": topics(), "ResponsePartitionLimit": 0}
    for name, index in (("a-topic", 1), ("b-missing", 3), ("b-topic", 0), ("a-topic", -1), ("other", 0)):
        cursor = {"TopicName": name, "PartitionIndex": index}
        yield f"from {name} {index}", {"Topics": topics(), "ResponsePartitionLimit": 1, "Cursor": cursor}


@case("CreateTopics")
def create_topics(fixture: Fixture, version: int) -> Requests:
    for validate in (True, False) if version >= 5 else (True,):
        names = ["a-topic", "b-topic", "a-!", "b-!", fixture.unused("a-new"), fixture.unused("b-new")]
        items = topics(names=names, NumPartitions=1, ReplicationFactor=1)
        yield "validate" if validate else "create", {"Topics": items, "validateOnly": validate}


@case("DeleteTopics")
def delete_topics(fixture: Fixture, version: int) -> Requests:
    for label in ("by name", "by id") if version >= 6 else ("by name",):
        names = [fixture.spare_topic("a"), fixture.spare_topic("b"), *TOPICS[2:]]
        items = [{"TopicId": fixture.topic_ids[name]} for name in names] if label == "by id" else topics(names=names)
        yield label, {"Topics": items, "TopicNames": names, "TimeoutMs": TIMEOUT_MS}
        for result in fixture.response["Responses"]:
            if result["ErrorCode"] == 0:
                del fixture.spare_topics[result["Name"][0]]


fixed("ListOffsets", latest={"ReplicaId": -1, "Topics": topics(Partitions=[{"Timestamp": -1}])})
fixed("OffsetForLeaderEpoch", mixed={"ReplicaId": -1, "Topics": topics("Topic", Partitions=[{}])})
fixed("DeleteRecords", mixed={"Topics": topics(Partitions=[{"Offset": 0}]), "TimeoutMs": TIMEOUT_MS})
fixed("DescribeProducers", mixed={"Topics": topics(PartitionIndexes=[0])})
fixed("CreatePartitions",
      mixed={"Topics": topics(Count=2, Assignments=None), "ValidateOnly": True, "TimeoutMs": TIMEOUT_MS})


def config_requests(**fields: object) -> dict[str, Message]:
    resources = {"topics": (2, TOPICS), "broker": (4, ["1"]), "logger": (8, ["1"]), "groups": (32, GROUPS[:2])}
    return {label: {"Resources": topics("ResourceName", names, ResourceType=kind, **fields)}
            for label, (kind, names) in resources.items()}


fixed("DescribeConfigs", **config_requests(ConfigurationKeys=["retention.ms", "num.partitions"]))
for alter in ("AlterConfigs", "IncrementalAlterConfigs"):
    fixed(alter, **{label: {**request, "ValidateOnly": True} for label, request in config_requests().items()})


@case("FindCoordinator", 3, 4)
def find_coordinator(_fixture: Fixture, version: int) -> Requests:
    for kind, names in enumerate([GROUPS[:2], TRANSACTIONS[:2]][:version + 1]):
        if version >= 4:
            yield " ".join(names), {"KeyType": kind, "CoordinatorKeys": names}
        else:
            yield from ((name, {"KeyType": kind, "Key": name}) for name in names)


@case("OffsetCommit", 9)
def offset_commit(fixture: Fixture, _version: int) -> Requests:
    for group in GROUPS[:2]:
        yield group, {"GroupId": group, "Topics": with_ids(fixture, topics(Partitions=[{"CommittedOffset": 1}]))}


@case("OffsetFetch", 2, 7, 8)
def offset_fetch(fixture: Fixture, version: int) -> Requests:
    named = topics(PartitionIndexes=[0])
    if version >= 8:
        yield "named", {"Groups": list(each_group(Topics=with_ids(fixture, named)).values())}
        yield "all", {"Groups": list(each_group(Topics=None).values())}
        return
    yield from each_group(Topics=named).items()
    if version >= 2:
        yield "all of a-group", {"GroupId": "a-group", "Topics": None}


@case("OffsetDelete")
def offset_delete(fixture: Fixture, _version: int) -> Requests:
    for group, request in each_group(Topics=topics(Partitions=[{}])).items():
        yield group, request
        if fixture.response["ErrorCode"] == 0:
            fixture.commit(group)


@case("DeleteGroups")
def delete_groups(fixture: Fixture, _version: int) -> Requests:
    yield "mixed", {"GroupsNames": GROUPS}
    for result in fixture.response["Results"]:
        if result["ErrorCode"] == 0:
            fixture.commit(result["GroupId"])


# The member is unknown, so an authorized request fails with another error and changes nothing.
fixed("JoinGroup", **each_group(MemberId="m", SessionTimeoutMs=30_000, RebalanceTimeoutMs=30_000,
                                ProtocolType="consumer", Protocols=[{"Name": "range"}]))
fixed("SyncGroup", **each_group(MemberId="m", ProtocolType="consumer", ProtocolName="range"))
fixed("Heartbeat", **each_group(MemberId="m"))
fixed("LeaveGroup", **each_group(MemberId="m", Members=[{"MemberId": "m"}]))
for heartbeat in ("ConsumerGroupHeartbeat", "ShareGroupHeartbeat"):
    fixed(heartbeat, **{f"{group} {topic}": {"GroupId": group, "MemberId": "m", "MemberEpoch": 1,
                                             "SubscribedTopicNames": ["a-topic", topic]}
                        for group in GROUPS[2:] for topic in TOPICS[:2]})
fixed("DescribeGroups", 3, mixed={"Groups": GROUPS, "IncludeAuthorizedOperations": True})
fixed("ListGroups", all={})
fixed("ListConfigResources", groups={"ResourceTypes": [32]})


def describe_members(kind: str) -> None:
    @case(f"{kind}GroupDescribe")
    def describe(fixture: Fixture, _version: int) -> Requests:
        # Each group is assigned one of the two topics.
        groups = [f"{side}-{kind.lower()}-{topic}" for side, topic in ("aa", "ab", "ba")]
        for group in groups:
            fixture.join(kind, group, f"{group[-1]}-topic")
        yield "mixed", {"GroupIds": [*groups, "a-group", *GROUPS[2:]], "IncludeAuthorizedOperations": True}


describe_members("Consumer")
describe_members("Share")


@case("DescribeShareGroupOffsets")
def describe_share_offsets(fixture: Fixture, _version: int) -> Requests:
    fixture.set_share_offsets()
    for label, named in (("named", topics("TopicName", Partitions=[0])), ("all", None)):
        yield label, {"Groups": [{"GroupId": group, "Topics": named} for group in (*QUEUES, *GROUPS[2:])]}


@case("DeleteShareGroupOffsets")
def delete_share_offsets(fixture: Fixture, _version: int) -> Requests:
    for group in (*QUEUES, *GROUPS[2:]):
        yield group, {"GroupId": group, "Topics": topics("TopicName")}
    fixture.set_share_offsets()


fixed("AlterShareGroupOffsets", **{
    group: {"GroupId": group, "Topics": topics("TopicName", Partitions=[{"StartOffset": 0}])} for group in QUEUES})


@case("ShareFetch")
def share_fetch(fixture: Fixture, _version: int) -> Requests:
    # With an authorizer, Kafka fails the whole request with a server error if a topic id is unknown.
    partitions = [{"TopicId": fixture.topic_ids[name], "Partitions": [{}]} for name in TOPICS[:2]]
    for group in QUEUES:
        yield group, {"GroupId": group, "MemberId": MEMBER, "MaxRecords": 1, "BatchSize": 1, "Topics": partitions}


@case("ShareAcknowledge")
def share_acknowledge(fixture: Fixture, version: int) -> Requests:
    # The member does not hold this record. Version 1 continues the session of the case above, and version 2 closes it.
    batches = [{"FirstOffset": 10**9, "LastOffset": 10**9, "AcknowledgeTypes": [1]}]
    partitions = [{"TopicId": fixture.topic_ids[name], "Partitions": [{"AcknowledgementBatches": batches}]}
                  for name in TOPICS[:2]]
    for group in QUEUES:
        yield group, {"GroupId": group, "MemberId": MEMBER, "ShareSessionEpoch": 1 if version == 1 else -1,
                      "Topics": partitions}


@case("InitProducerId")
def init_producer_id(_fixture: Fixture, _version: int) -> Requests:
    for name in (None, *TRANSACTIONS[:2]):
        yield name or "idempotent", {"TransactionalId": name, "TransactionTimeoutMs": 600_000}


@case("AddPartitionsToTxn", 3)
def add_partitions(fixture: Fixture, _version: int) -> Requests:
    for name in ("a-txn", "b-missing"):
        producer = fixture.producer(name)
        for label, names in (("mixed", TOPICS), ("a-topic", TOPICS[:1])):
            transaction = {**producer, "Topics": topics(names=names, Partitions=[0])}
            yield f"{name} {label}", {"Transactions": [transaction], **version_3_fields(transaction)}


@case("AddOffsetsToTxn")
def add_offsets(fixture: Fixture, _version: int) -> Requests:
    for name in ("a-txn", "b-missing"):
        producer = fixture.producer(name)
        yield from ((f"{name} {group}", {**producer, "GroupId": group}) for group in GROUPS[:2])


@case("TxnOffsetCommit", 5)
def txn_offset_commit(fixture: Fixture, version: int) -> Requests:
    producer = fixture.producer("a-txn")
    items = with_ids(fixture, topics(Partitions=[{"CommittedOffset": 1}]))
    for group in GROUPS[:2]:
        fixture.admin("AddOffsetsToTxn", 3, **producer, GroupId=group)
        yield group, {**producer, "GroupId": group, "Topics": items}
    if version >= 3:
        yield "missing group", {**producer, "GroupId": "a-missing", "GenerationIdOrMemberEpoch": 1, "Topics": items}


@case("EndTxn")
def end_txn(fixture: Fixture, _version: int) -> Requests:
    for name in ("a-txn", "a-missing", "b-missing"):
        yield name, {**fixture.transaction(name), "Committed": True}


@case("DescribeTransactions")
def describe_transactions(fixture: Fixture, _version: int) -> Requests:
    fixture.transaction("a-txn")
    yield "mixed", {"TransactionalIds": TRANSACTIONS}


fixed("ListTransactions", all={})
fixed("WriteTxnMarkers", abort={"Markers": [{"ProducerId": 999_999, "Topics": topics(PartitionIndexes=[0])}]})


@case("CreateAcls")
def create_acls(fixture: Fixture, _version: int) -> Requests:
    yield "one", {"Creations": [acl("Read Group other", "User:other")]}
    if not any(errors(fixture.response)):
        fixture.await_metadata()
    yield "invalid", {"Creations": [acl("Read Cluster other", "User:other")]}


fixed("DescribeAcls", other={**ANY_ACL, "PrincipalFilter": "User:other"})
fixed("DeleteAcls", other={"Filters": [{**ANY_ACL, "PrincipalFilter": "User:other"}]})
fixed("DescribeClientQuotas", all={})
fixed("AlterClientQuotas", validate={"ValidateOnly": True, "Entries": [
    {"Entity": [{"EntityType": "user", "EntityName": "alice"}], "Ops": [{"Key": "producer_byte_rate", "Value": 1e6}]}]})
# Kafka never responds to a denied request whose list of users is null.
fixed("DescribeUserScramCredentials", all={"Users": []}, own={"Users": [{"Name": "alice"}]})
fixed("AlterUserScramCredentials", own={"Deletions": [{"Name": "alice", "Mechanism": 1}]})


@case("ApiVersions")
def api_versions(fixture: Fixture, _version: int) -> Requests:
    cluster = fixture.admin("DescribeCluster", 0)["ClusterId"]
    software = {"ClientSoftwareName": "wire", "ClientSoftwareVersion": "1"}
    ids = {"any broker": (None, -1), "this broker": (cluster, 1), "another broker": (cluster, 2),
           "another cluster": ("another", 1), "only a cluster": (cluster, -1), "only a broker": (None, 1)}
    for label, (cluster_id, node_id) in ids.items():
        yield label, {**software, "ClusterId": cluster_id, "NodeId": node_id}


fixed("DescribeCluster", brokers={"IncludeClusterAuthorizedOperations": True})
fixed("DescribeLogDirs", mixed={"Topics": topics("Topic", Partitions=[0])})
fixed("DescribeQuorum", metadata={"Topics": [{"TopicName": "__cluster_metadata", "Partitions": [{}]}]})
fixed("AlterReplicaLogDirs", missing={"Dirs": [{"Path": "/missing", "Topics": topics(Partitions=[0])}]})
fixed("ElectLeaders", mixed={"TopicPartitions": topics("Topic", Partitions=[0])})
fixed("AlterPartitionReassignments", cancel={"Topics": topics(Partitions=[{"Replicas": None}])})
fixed("ListPartitionReassignments", all={"Topics": None})
fixed("UpdateFeatures", unknown={"FeatureUpdates": [{"Feature": "unknown", "MaxVersionLevel": 1}]})
fixed("AddRaftVoter", invalid={"ClusterId": "another", "VoterId": -1, "TimeoutMs": TIMEOUT_MS})
fixed("RemoveRaftVoter", invalid={"ClusterId": "another", "VoterId": -1})
fixed("UnregisterBroker", unknown={"BrokerId": 99})
# The connection has logged in already.
fixed("SaslAuthenticate", again={"AuthBytes": b"x"})
fixed("SaslHandshake", again={"Mechanism": "PLAIN"})
