"""Requests for many topics, and for one topic with many partitions."""

from harness.wire import batch

from .run import BACKGROUND, Run, call_in_turn

#: The topic with many partitions.
WIDE = "wide"
TIMEOUT_MS = 300_000
TOPIC_RESOURCE = 2
#: The timestamp in ListOffsets, and the offset in DeleteRecords, that means the end of the log.
LATEST = -1


def create(run: Run, name: str, topics: list[str], partitions: int) -> None:
    created = [{"Name": topic, "NumPartitions": partitions, "ReplicationFactor": 1} for topic in topics]
    run.request(name, {"Topics": created, "timeoutMs": TIMEOUT_MS}, "Topics", len(topics))


def delete(run: Run, name: str, topics: list[str]) -> None:
    run.request(name, {"TopicNames": topics, "TimeoutMs": TIMEOUT_MS}, "Responses", len(topics), BACKGROUND)


def many_topics(run: Run) -> None:
    """Creates, describes and deletes topics with one partition each."""
    names = [f"topic-{number:05}" for number in range(run.partitions)]
    create(run, "CreateTopics, many", names, 1)
    run.request("Metadata, many topics", {"Topics": None}, "Topics Partitions", len(names))
    resources = [{"ResourceType": TOPIC_RESOURCE, "ResourceName": name, "ConfigurationKeys": None} for name in names]
    run.request("DescribeConfigs", {"Resources": resources}, "Results", len(names))
    delete(run, "DeleteTopics, many", names)


def produce(run: Run) -> None:
    """Writes a record to each partition. A request covers only some of them, as a producer's would."""
    records = batch(value=bytes(100))
    requests = []
    for first in range(0, run.partitions, 100):
        data = [{"Index": index, "Records": records} for index in range(first, first + 100)]
        topics = [{"Name": WIDE, "PartitionData": data}]
        requests.append(run.encode("Produce", {"Acks": -1, "TimeoutMs": TIMEOUT_MS, "TopicData": topics}))
    with run.connect() as connection, run.measure("Produce, 100 partitions at a time", BACKGROUND):
        responses = call_in_turn(connection, requests)
    run.expect("Produce", responses, "Responses PartitionResponses", run.partitions)


def many_partitions(run: Run) -> None:
    """Creates the wide topic, and sends requests for all of its partitions."""
    count = run.partitions
    indexes = list(range(count))
    create(run, "CreateTopics, one", [WIDE], count)
    run.request("Metadata, one topic", {"Topics": None}, "Topics Partitions", count)
    topics = [{"Topic": WIDE, "Partitions": indexes}]
    run.request("DescribeLogDirs", {"Topics": topics}, "Results Topics Partitions", count)
    produce(run)
    topics = [{"Name": WIDE, "PartitionIndexes": indexes}]
    run.request("DescribeProducers", {"Topics": topics}, "Topics Partitions", count)
    topics = [{"Name": WIDE, "Partitions": [{"PartitionIndex": it, "Timestamp": LATEST} for it in indexes]}]
    run.request("ListOffsets", {"ReplicaId": -1, "Topics": topics}, "Topics Partitions", count)
    topics = [{"Topic": WIDE, "Partitions": [{"Partition": it, "LeaderEpoch": 1} for it in indexes]}]
    run.request("OffsetForLeaderEpoch", {"ReplicaId": -1, "Topics": topics}, "Topics Partitions", count)
    topics = [{"Name": WIDE, "Partitions": [{"PartitionIndex": it, "Offset": LATEST} for it in indexes]}]
    run.request("DeleteRecords", {"Topics": topics, "TimeoutMs": TIMEOUT_MS}, "Topics Partitions", count, BACKGROUND)
