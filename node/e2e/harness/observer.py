"""An independent view of a cluster through confluent-kafka, for the tests of transactions and workers."""

import collections
import contextlib
import logging
from collections.abc import Callable, Iterator
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from .process import TIMEOUT, wait_until
from .wire import Connection

PARTITIONS = 3
COMMITTED, UNCOMMITTED = "read_committed", "read_uncommitted"
#: Broker settings that roll and compact segments during a test, so that clients restore state from compacted logs.
COMPACTING = {"log.retention.check.interval.ms": 1000, "log.roll.ms": 3000, "log.cleaner.min.cleanable.ratio": 0.01}

# The tests kill brokers, so connection errors are expected.
SILENT = logging.getLogger("librdkafka")
SILENT.disabled = True


def wait_for(what: str, condition: Callable[[], object], pause: float = 0.1) -> None:
    """Calls `condition` until it returns a true value. A Kafka or connection error counts as false."""
    wait_until(condition, what, retry_on=(KafkaException, ConnectionError), max_pause=pause)


def expect_same_records(topic: str, expected: list[str], actual: list[str]) -> None:
    missing = collections.Counter(expected) - collections.Counter(actual)
    surplus = collections.Counter(actual) - collections.Counter(expected)
    assert not missing and not surplus, (
        f"{topic}: {missing.total()} records are missing, such as {list(missing)[:5]}, "
        f"and {surplus.total()} are duplicated or wrong, such as {list(surplus)[:5]}"
    )


class Observer:
    """Creates topics, and reads records and offsets."""

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.admin = AdminClient(self.settings({}))
        self.offset_readers = {isolation: self.consumer(isolation) for isolation in (COMMITTED, UNCOMMITTED)}

    def settings(self, more: dict[str, str]) -> dict[str, Any]:
        return {
            "bootstrap.servers": self.bootstrap,
            "logger": SILENT,
            "reconnect.backoff.max.ms": 500,
            "topic.metadata.refresh.interval.ms": 1000,
            **more,
        }

    def producer(self, more: dict[str, str]) -> Producer:
        return Producer(self.settings({"enable.idempotence": "true", **more}))

    def consumer(self, isolation: str, group: str = "observer", reset: str = "error") -> Consumer:
        return Consumer(self.settings({
            "group.id": group,
            "isolation.level": isolation,
            "enable.auto.commit": "false",
            "enable.partition.eof": "true",
            "auto.offset.reset": reset,
            "fetch.wait.max.ms": "100",
        }))

    def create(self, topic: str, partitions: int = PARTITIONS) -> str:
        """Creates a topic with a replica on every broker, and returns its name."""
        replicas = len(self.bootstrap.split(","))
        self.admin.create_topics([NewTopic(topic, partitions, replicas)])[topic].result(TIMEOUT)
        wait_for(f"the leaders of {topic}", lambda: len(self.ends(topic, UNCOMMITTED)) == partitions)
        return topic

    def ends(self, topic: str, isolation: str) -> list[int]:
        """Returns each partition's last stable offset for `read_committed`, and otherwise its end offset."""
        reader = self.offset_readers[isolation]
        partitions = sorted(reader.list_topics(topic, timeout=5).topics[topic].partitions)
        return [reader.get_watermark_offsets(TopicPartition(topic, index), timeout=5)[1] for index in partitions]

    def is_stable(self, topic: str) -> bool:
        """Returns whether the topic has no open transaction."""
        return self.ends(topic, COMMITTED) == self.ends(topic, UNCOMMITTED)

    def await_stable(self, topic: str) -> None:
        wait_for(f"the last stable offsets of {topic} to reach the log end", lambda: self.is_stable(topic))

    @contextlib.contextmanager
    def assigned(self, topic: str, isolation: str) -> Iterator[Consumer]:
        """Provides a consumer that starts at the beginning of the topic's three partitions."""
        with contextlib.closing(self.consumer(isolation)) as consumer:
            consumer.assign([TopicPartition(topic, index, 0) for index in range(PARTITIONS)])
            yield consumer

    def read(self, topic: str, isolation: str) -> list[str]:
        """Returns the values of all readable records. Those of one partition are in order."""
        values: list[str] = []
        finished: set[int | None] = set()
        with self.assigned(topic, isolation) as consumer:

            def poll() -> bool:
                for message in consumer.consume(10_000, 0.1):
                    if (error := message.error()) is None:
                        values.append((message.value() or b"").decode())
                    elif error.name() == "_PARTITION_EOF":
                        finished.add(message.partition())
                    else:
                        raise KafkaException(error)
                return len(finished) == PARTITIONS

            wait_for(f"the end of {topic}", poll)
        return values

    def committed_offset(self, group: str, topic: str, isolation: str) -> int | None:
        """Returns the group's offset in partition 0. With `read_committed`, waits until no offset is pending."""
        with contextlib.closing(self.consumer(isolation, group)) as consumer:
            (found,) = consumer.committed([TopicPartition(topic, 0)], TIMEOUT)
        assert found.error is None, found.error
        return found.offset if found.offset >= 0 else None

    def coordinator(self, transactional_id: str) -> int:
        """Returns the id of the broker that coordinates a transactional id. confluent-kafka has no call for this."""
        host, port = self.bootstrap.split(",")[0].split(":")
        with Connection(int(port), host=host) as connection:
            response = connection.call("FindCoordinator", 1, {"Key": transactional_id, "KeyType": 1})
        assert response["ErrorCode"] == 0, f"FindCoordinator failed: {response}"
        return int(response["NodeId"])
