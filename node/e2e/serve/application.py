"""The commands that test_serve.py runs under `tidelog-sim serve`: `copy CLIENT...` or `administer`."""

import os
import sys

from confluent_kafka import TopicPartition
from confluent_kafka.admin import (  # type: ignore[attr-defined]
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)
from confluent_kafka.cimpl import NewPartitions, NewTopic
from harness import TIMEOUT
from harness.observer import COMMITTED, UNCOMMITTED, Observer, expect_same_records, wait_for
from transactions.test_libraries import Client, ClientError

RECORDS = 70
BATCH = 10


def copy(observer: Observer, command: list[str]) -> None:
    """Copies a topic exactly once with one library, as a member of a group and in transactions."""
    values = [str(value) for value in range(RECORDS)]
    producer = observer.producer({})
    for value in values:
        producer.produce("source", value)
    assert producer.flush(TIMEOUT) == 0
    with Client(*command, observer.bootstrap) as client:
        while (observer.committed_offset("copier", "source", COMMITTED) or 0) < RECORDS:
            try:
                client.init("copier")
                client.request("copy", "copier", "source", "target", BATCH)
                client.request("commit")
            except ClientError as error:
                print("starting again after", error)
                # This ends the transaction, so that the group's offset is known.
                client.init("copier")
        observer.await_stable("target")
        expect_same_records("target", values, client.request("read", "target", COMMITTED, RECORDS))


def administer(observer: Observer) -> None:
    """Does to the topic of the file's own producer and consumer what the simulator's own clients never do."""
    admin = observer.admin
    compacted = NewTopic("own", 3, 3, config={"cleanup.policy": "compact", "segment.ms": "100"})
    admin.create_topics([compacted])["own"].result()
    for codec in ("gzip", "snappy", "lz4", "zstd", "none"):
        producer = observer.producer({"compression.type": codec, "client.id": codec})
        for number in range(30):
            producer.produce("own", os.urandom(10_000).hex(), f"{codec}-{number}")
            producer.produce("orders", number.to_bytes(8), f"record-{number}")
        assert producer.flush(TIMEOUT) == 0
    assert len(observer.read("own", UNCOMMITTED)) == 150
    # More client ids than the simulated network has addresses.
    for number in range(50):
        observer.producer({"client.id": f"client-{number}", "enable.idempotence": "false"}).list_topics(timeout=TIMEOUT)

    changes = [ConfigEntry("min.insync.replicas", "1", incremental_operation=AlterConfigOpType.SET)]
    topic = ConfigResource(ResourceType.TOPIC, "orders", incremental_configs=changes)
    admin.incremental_alter_configs([topic])[topic].result()
    admin.describe_configs([topic])[topic].result()
    admin.create_partitions([NewPartitions("orders", 5)])["orders"].result()
    for deletion in admin.delete_records([TopicPartition("orders", 0, 10)]).values():
        deletion.result()
    admin.describe_cluster().result()
    admin.list_consumer_groups().result()
    admin.describe_consumer_groups(["audit"])["audit"].result()
    for name in ("own", "orders"):
        admin.delete_topics([name])[name].result()
    wait_for("the deletion", lambda: "orders" not in admin.list_topics(timeout=TIMEOUT).topics)
    admin.create_topics([NewTopic("orders", 3, 1)])["orders"].result()


if __name__ == "__main__":
    cluster = Observer(os.environ["BOOTSTRAP_SERVERS"])
    if sys.argv[1] == "copy":
        copy(cluster, sys.argv[2:])
    else:
        administer(cluster)
